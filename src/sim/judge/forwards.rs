//! [`Forwards`]: checks that no replica coordinates a forwarded write that arrives after its sender has given up.
//!
//! Such a write may undo later ones, but no history reveals it: to its client, a write with an unknown outcome can take
//! effect at any time.

use std::format;

use crate::base::id::OpId;
use crate::base::recent::keep_last;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::sim::judge::check::finding::Finding;

/// The number of forwarded writes that the judge follows at a time.
const FOLLOWED: usize = 1_024;

/// A forwarded write: its number on the sender, the sender's host and the recipient's host.
pub type Forwarded = (OpId, usize, usize);

#[derive(Clone, Debug, Default, Hash)]
pub struct Forwards(SortedMap<Forwarded, Followed>);

#[derive(Clone, Debug, Hash)]
struct Followed {
    /// The time by which the sender has certainly given up.
    due: Instant,
    /// The number of copies that arrived in time and that the recipient did not question.
    timely: u32,
}

impl Forwards {
    /// Records a forwarded write. `clock_error` is the largest error of any clock.
    pub fn sent(&mut self, write: Forwarded, at: Instant, timeout: Duration, clock_error: Duration) {
        // The recipient's timeout is somewhat shorter than the sender's.
        let due = at + timeout.saturating_mul(2) + clock_error.saturating_mul(2);
        let followed = self.0.entry(write).or_insert(Followed { due, timely: 0 });
        followed.due = followed.due.max(due);
        keep_last(&mut self.0, FOLLOWED);
    }

    pub fn arrived(&mut self, write: Forwarded, now: Instant) {
        self.0.entry(write).and_modify(|followed| followed.timely += u32::from(now <= followed.due));
    }

    pub fn questioned(&mut self, write: Forwarded, now: Instant) {
        self.0.entry(write).and_modify(|it| it.timely = it.timely.saturating_sub(u32::from(now <= it.due)));
    }

    /// Checks a write that its recipient has just acknowledged.
    pub fn check(&self, write: Forwarded, now: Instant) -> Option<Finding> {
        let Followed { due, .. } = self.0.get(&write).filter(|it| it.timely == 0 && it.due < now)?;
        let (sender, recipient) = (write.1 + 1, write.2 + 1);
        let text = format!(
            "n{recipient} applied a write that arrived after n{sender} had given up on it (by {due})"
        );
        Some(Finding::new("late-write", text).on_host(write.2).at(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_late_unless_a_timely_copy_went_unquestioned() {
        for (arrival, is_questioned, is_late) in [(26, false, false), (27, false, true), (5, true, true)] {
            let (mut forwards, write) = (Forwards::default(), (OpId(1), 0, 1));
            forwards.sent(write, Instant::ZERO, Duration(10), Duration(3));
            forwards.arrived(write, Instant(arrival));
            if is_questioned {
                forwards.questioned(write, Instant(arrival));
            }
            forwards.arrived(write, Instant(90));
            assert_eq!(forwards.check(write, Instant(99)).is_some(), is_late, "{arrival}");
        }
    }
}
