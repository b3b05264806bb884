//! [`Stall`]: how long the node has been waiting for its disk. A sync that never returns appears in no histogram.

use tracing::{info, warn};

use crate::base::time::{Duration, Instant};

/// The wait after which the node logs a warning.
const NOTICEABLE: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub struct Stall {
    /// The number of syncs in progress.
    syncs: usize,
    /// The time at which the disk last completed a sync or was given one while idle.
    since: Instant,
    is_logged: bool,
}

impl Stall {
    pub fn sync_began(&mut self, now: Instant) {
        if self.syncs == 0 {
            self.since = now;
        }
        self.syncs += 1;
    }

    pub fn sync_ended(&mut self, now: Instant) {
        if core::mem::take(&mut self.is_logged) {
            info!("the disk has completed a sync after {}", self.length(now));
        }
        (self.syncs, self.since) = (self.syncs.saturating_sub(1), now);
    }

    /// Returns how long syncs have been in progress without any of them completing.
    pub fn length(&self, now: Instant) -> Duration {
        if self.syncs == 0 { Duration::ZERO } else { now.since(self.since) }
    }

    /// Logs one warning per stall.
    pub fn watch(&mut self, now: Instant) {
        if !self.is_logged && self.length(now) >= NOTICEABLE {
            self.is_logged = true;
            warn!(
                "a sync has been hanging for {NOTICEABLE}, so this node cannot store writes: check the disk"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_lasts_from_the_last_sign_of_progress() {
        let (mut stall, at) = (Stall::default(), |seconds| Instant::ZERO + Duration::from_secs(seconds));
        let look = |stall: &mut Stall, seconds| {
            stall.watch(at(seconds));
            (stall.length(at(seconds)).as_millis() / 1000, stall.is_logged)
        };
        assert_eq!(look(&mut stall, 10), (0, false), "an idle disk is not stalled");
        stall.sync_began(at(10));
        stall.sync_began(at(12));
        assert_eq!([14, 15].map(|seconds| look(&mut stall, seconds)), [(4, false), (5, true)]);
        stall.sync_ended(at(16));
        assert_eq!(look(&mut stall, 17), (1, false));
        stall.sync_ended(at(17));
        assert_eq!(look(&mut stall, 30), (0, false));
    }
}
