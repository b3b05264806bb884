//! [`Allowance`]: how many bytes of hints, repairs or pages may be in flight to one node.
//!
//! They share a link with client requests. If they queue up on a narrow link, they delay those requests, and in the end
//! are sent again. The allowance therefore starts small and grows only while the data arrives promptly.

use crate::base::limits::BATCH_BYTES;
use crate::base::time::Duration;

/// Data counts as prompt if its queueing delay is at most the request timeout divided by this number.
pub const PROMPT: u64 = 8;

#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct Allowance {
    /// The number of bytes beyond the configured minimum.
    extra: usize,
    /// The shortest round trip so far, which reflects distance rather than queueing.
    fastest: Option<Duration>,
}

impl Allowance {
    /// Returns whether another value, of any size, may follow the bytes that are `in_flight`.
    pub fn admits(self, in_flight: usize, least: usize) -> bool {
        in_flight < self.bytes(least)
    }

    pub fn bytes(self, least: usize) -> usize {
        least + self.extra
    }

    /// Returns the shortest round trip so far, or zero if there has been none.
    pub fn distance(self) -> Duration {
        self.fastest.unwrap_or_default()
    }

    /// Gives up the part beyond `most` bytes. A sender that cannot use that part would otherwise be slow to react once
    /// its link narrows.
    pub fn limit(&mut self, least: usize, most: usize) {
        self.extra = self.extra.min(most.saturating_sub(least));
    }

    /// Records how long it took until `bytes` were confirmed. The allowance changes by half in each round trip.
    pub fn note(&mut self, bytes: usize, took: Duration, timeout: Duration) {
        let fastest = *self.fastest.insert(self.fastest.unwrap_or(took).min(took));
        self.extra = match Duration(took.0 - fastest.0) <= timeout.divided(PROMPT) {
            true => (self.extra + bytes / 2).min(BATCH_BYTES),
            false => self.extra.saturating_sub(bytes / 2),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowance_grows_unless_the_data_waits_in_a_queue() {
        let mut allowance = Allowance::default();
        let steps = [(200, 30, 100), (800, 40, 500), (400, 41, 300), (999, 41, 0), (1 << 30, 0, BATCH_BYTES)];
        for (bytes, took, extra) in steps {
            allowance.note(bytes, Duration(took), Duration(80));
            assert!(allowance.admits(6 + extra, 7) && !allowance.admits(7 + extra, 7), "{extra}");
        }
    }
}
