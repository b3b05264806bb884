//! [`Attempts`]: decides for how long a command that reads and then writes a key keeps starting over.

use std::time::{Duration, Instant};

use crate::base::bytes::Bytes;
use crate::base::time::WallTime;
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
/// The number of repeated reads that show that the reads keep missing a write which the coordinator has.
const STALE_READS_MAX: usize = 3;
/// A value that expires within this time may expire between the read and the write of a command.
const SOON_MILLIS: i64 = 2_000;

/// The attempts that one command has made. An ordinary key has to stay available, so a command whose rewrites keep
/// failing resorts to a put that ignores concurrent changes.
pub struct Attempts {
    made: usize,
    deadline: Instant,
    /// The context that the latest read returned.
    context: Option<Bytes>,
    /// The number of reads in a row that have returned `context` again.
    stale_reads: usize,
}

impl Attempts {
    pub fn new(timeout: Duration) -> Attempts {
        Attempts { made: 0, deadline: Instant::now() + timeout, context: None, stale_reads: 0 }
    }

    /// Records an attempt that has read `held`, and returns the expiry policy for its write.
    pub fn next_expiry(&mut self, wanted: Expiry, held: &Held) -> Expiry {
        let is_stale = self.context.replace(held.context.clone()) == self.context;
        self.stale_reads = if is_stale { self.stale_reads + 1 } else { 0 };
        self.made += 1;
        let is_overdue = self.made > 1 && Instant::now() >= self.deadline;
        let gives_up = is_overdue || self.made > REWRITES_MAX || self.stale_reads >= STALE_READS_MAX;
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
    fn rewrites(timeout: Duration, revision: fn(usize) -> usize) -> usize {
        let mut attempts = Attempts::new(timeout);
        let held = |read| Held { context: revision(read).to_string().as_str().into(), ..Held::default() };
        (0..ATTEMPTS)
            .take_while(|&read| attempts.next_expiry(Expiry::Keep, &held(read)) == Expiry::Keep)
            .count()
    }

    #[test]
    fn a_command_insists_on_a_rewrite_while_its_reads_advance_and_it_has_time() {
        let long = Duration::from_secs(3600);
        assert_eq!(rewrites(long, |read| read), REWRITES_MAX);
        assert_eq!(rewrites(long, |read| read / 2), REWRITES_MAX);
        assert_eq!(rewrites(long, |_| 0), STALE_READS_MAX);
        assert_eq!(rewrites(Duration::ZERO, |read| read), 1);
    }
}
