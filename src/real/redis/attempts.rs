//! [`Attempts`]: decides for how long a command that reads and then writes a key keeps starting over.

use std::time::{Duration, Instant};

use crate::base::bytes::Bytes;
use crate::base::time::WallTime;
use crate::node::coordinate::write::rewrite::HICCUP_MAX;
use crate::node::request::Expiry;
use crate::real::redis::held::Held;
use crate::real::redis::lifetime::rest;

/// The maximum number of attempts per command. An attempt fails if another client changes the key concurrently.
pub const ATTEMPTS: usize = 100;
/// The error of a command that has used up its attempts.
pub const BUSY: &str = "OVERLOADED too much contention on this key: try again later";
/// The number of attempts that may be [rewrites](crate::node::request::Command::is_rewrite). The rest are for a
/// counter, which can reject any put.
const REWRITES_MAX: usize = ATTEMPTS - 10;
/// If the reads return the same context for this long, they keep missing a write that the coordinator has. This is
/// longer than a rewrite waits for a silent home.
const STALE_MAX: Duration = Duration::from_nanos(2 * HICCUP_MAX.0);
/// The pause after an attempt that has found the key unchanged.
const PAUSE: Duration = Duration::from_millis(5);
/// A value that expires within this time may expire between the read and the write of a command.
const SOON_MILLIS: i64 = 2_000;

/// The attempts that one command has made. An ordinary key has to stay available, so a command whose rewrites keep
/// failing resorts to a put that ignores concurrent changes.
pub struct Attempts {
    made: usize,
    deadline: Instant,
    /// The context that the latest read returned, and when a read first returned it.
    context: Option<(Bytes, Instant)>,
    /// Whether the latest two reads returned the same context.
    is_stale: bool,
}

impl Attempts {
    pub fn new(deadline: Instant) -> Attempts {
        Attempts { made: 0, deadline, context: None, is_stale: false }
    }

    /// Waits before the next attempt if it would probably fail in the same way.
    pub async fn pause(&self) {
        if self.is_stale {
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Records an attempt that has read `held`, and returns the expiry policy for its write.
    pub fn next_expiry(&mut self, wanted: Expiry, held: &Held, now: Instant) -> Expiry {
        self.context.take_if(|(context, _)| *context != held.context);
        (self.made, self.is_stale) = (self.made + 1, self.context.is_some());
        let &mut (_, since) = self.context.get_or_insert_with(|| (held.context.clone(), now));
        let is_overdue = self.made > 1 && now >= self.deadline;
        let gives_up = is_overdue || self.made > REWRITES_MAX || now >= since + STALE_MAX;
        match wanted {
            // If the value expires before the write arrives, `Keep` would leave the new value without an expiry time.
            Expiry::Keep if gives_up || held.until.is_some_and(is_soon) => {
                held.until.map_or(Expiry::Never, Expiry::At)
            }
            _ => wanted,
        }
    }
}

pub fn is_soon(until: WallTime) -> bool {
    rest(until) < SOON_MILLIS
}

#[cfg(test)]
mod tests {
    use std::string::ToString;

    use super::*;

    /// Returns how many rewrites a command tries if its nth read finds revision `revision(n)`.
    fn rewrites(timeout: Duration, revision: fn(u32) -> u32) -> usize {
        let start = Instant::now();
        let mut attempts = Attempts::new(start + timeout);
        let held = |read| Held { context: revision(read).to_string().as_str().into(), ..Held::default() };
        let expiry = |read| attempts.next_expiry(Expiry::Keep, &held(read), start + PAUSE * read);
        (0..ATTEMPTS as u32).map(expiry).take_while(|&expiry| expiry == Expiry::Keep).count()
    }

    #[test]
    fn a_command_insists_on_a_rewrite_while_its_reads_advance_and_it_has_time() {
        let long = Duration::from_secs(3600);
        assert_eq!(rewrites(long, |read| read), REWRITES_MAX);
        assert_eq!(rewrites(long, |read| read / 30), REWRITES_MAX);
        assert_eq!(rewrites(long, |_| 0), 40, "the last rewrite should follow the wait for a silent home");
        assert_eq!(rewrites(Duration::ZERO, |read| read), 1);
    }
}
