//! Rumours: news that spreads quickly. Most gossip describes randomly chosen members. With random gossip alone, the
//! number of rounds needed for a change to reach every node would be linear in the cluster size. Each node therefore
//! sends recent changes first and repeats them O(log n) times in a cluster of n nodes. As a result, a change reaches
//! every node within a logarithmic number of rounds (Demers et al., "Epidemic Algorithms for Replicated Database
//! Maintenance", 1987; SWIM, 2002, uses the same technique).

use alloc::vec::Vec;

use crate::member::roster::PeerIndex;

/// The number of times that a rumour is repeated for each doubling of the cluster size.
const TOLD_PER_DOUBLING: u8 = 3;
/// The sentinel count that marks a member with no active rumour.
const NOTHING: u8 = u8::MAX;

/// Tracks the active rumours and how many times this node has sent each one or received a duplicate of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Rumours {
    /// The count for each member, by index. For most members, the count is [`NOTHING`]. When a large cluster forms,
    /// every node has a rumour about every member and updates the counts with each message, so the counts are stored in
    /// a flat byte array.
    counts: Vec<u8>,
    /// The number of active rumours.
    running: usize,
}

/// Returns the bit length of `members`, that is, how many times 1 must be doubled to exceed it.
pub fn doublings(members: usize) -> u32 {
    usize::BITS - members.leading_zeros()
}

/// Returns how many times a rumour is repeated in a cluster of size `members`: `per_doubling` times for each doubling
/// of the cluster size.
fn times(per_doubling: u8, members: usize) -> u8 {
    per_doubling * u8::try_from(doublings(members)).expect("the bit length of a usize is at most 64")
}

impl Rumours {
    /// Starts a rumour about a member whose state has changed.
    pub fn start(&mut self, member: PeerIndex) {
        self.start_at(member, 0);
    }

    /// Starts a rumour about a new member. This rumour is repeated only a third as often as other rumours. That is
    /// enough because every node introduces all the other members when a cluster forms, and a node that misses an
    /// introduction soon learns of the member from random gossip.
    pub fn introduce(&mut self, member: PeerIndex, members: usize) {
        self.start_at(member, times(TOLD_PER_DOUBLING - 1, members));
    }

    fn start_at(&mut self, member: PeerIndex, count: u8) {
        let index = member.0 as usize;
        if self.counts.len() <= index {
            self.counts.resize(index + 1, NOTHING);
        }
        self.running += usize::from(self.counts[index] == NOTHING);
        self.counts[index] = count;
    }

    /// Follows [`Roster::remove`](crate::member::roster::Roster::remove) on a roster that had `len` members.
    pub fn remove(&mut self, member: PeerIndex, len: usize) {
        self.counts.resize(len, NOTHING);
        self.running -= usize::from(self.counts.swap_remove(member.0 as usize) != NOTHING);
    }

    /// Returns whether there is a rumour about `member`.
    pub fn has(&self, member: PeerIndex) -> bool {
        self.counts.get(member.0 as usize).is_some_and(|&count| count != NOTHING)
    }

    /// Selects up to `limit` members to describe in the next message. The newest rumours take precedence. The selected
    /// rumours are counted as sent.
    pub fn take(&mut self, limit: usize, members: usize) -> Vec<PeerIndex> {
        if self.running == 0 {
            return Vec::new();
        }
        let mut with_count = [0usize; NOTHING as usize + 1];
        self.counts.iter().for_each(|&count| with_count[usize::from(count)] += 1);
        // All rumours whose count is less than `below` fit in the message, as do some whose count equals `below`.
        let (mut below, mut room) = (0, limit);
        while below < NOTHING && with_count[usize::from(below)] <= room {
            room -= with_count[usize::from(below)];
            below += 1;
        }
        let mut newest = Vec::with_capacity(limit.min(self.running));
        for (index, &count) in (0..).zip(&self.counts) {
            let is_last = count == below && count != NOTHING && room > 0;
            room -= usize::from(is_last);
            if count < below || is_last {
                newest.push(PeerIndex(index));
            }
        }
        assert_eq!(newest.len(), limit.min(self.running), "`running` must equal the number of rumours");
        newest.iter().for_each(|&member| self.count(member, members));
        newest
    }

    /// Records one repetition of a rumour: this node has either sent the rumour or learned that another node already
    /// knows it.
    pub fn count(&mut self, member: PeerIndex, members: usize) {
        let Some(count) = self.counts.get_mut(member.0 as usize).filter(|count| **count != NOTHING) else {
            return;
        };
        *count += 1;
        if *count >= times(TOLD_PER_DOUBLING, members) {
            *count = NOTHING;
            self.running -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_rumour_is_sent_first_and_expires_on_time() {
        let mut rumours = Rumours::default();
        rumours.start(PeerIndex(1));
        assert_eq!(rumours.take(1, 1000), [PeerIndex(1)]);
        rumours.start(PeerIndex(2));
        assert_eq!(rumours.take(1, 1000), [PeerIndex(2)]);
        let told = (0..1000).take_while(|_| !rumours.take(2, 1000).is_empty()).count();
        assert_eq!(told, 29, "expected three repetitions for each of ten doublings, minus one already sent");
    }

    /// If one message cannot hold all rumours of the same age, the rest are sent in the next message.
    #[test]
    fn a_rumour_that_does_not_fit_is_sent_in_the_next_message() {
        let mut rumours = Rumours::default();
        (0..5).for_each(|index| rumours.start(PeerIndex(index)));
        assert_eq!(rumours.take(3, 1000), [0, 1, 2].map(PeerIndex));
        assert_eq!(rumours.take(3, 1000), [0, 3, 4].map(PeerIndex));
        assert_eq!(rumours.take(9, 1000).len(), 5);
    }

    #[test]
    fn an_introduction_is_repeated_fewer_times_than_news_of_a_failure() {
        let mut rumours = Rumours::default();
        rumours.introduce(PeerIndex(1), 1000);
        let told = (0..1000).take_while(|_| !rumours.take(2, 1000).is_empty()).count();
        assert_eq!(told, 10, "expected one repetition for each of ten doublings");
    }

    #[test]
    fn receiving_a_duplicate_counts_as_a_repetition() {
        let mut rumours = Rumours::default();
        rumours.start(PeerIndex(1));
        (0..29).for_each(|_| rumours.count(PeerIndex(1), 1000));
        assert!(rumours.has(PeerIndex(1)));
        rumours.count(PeerIndex(1), 1000);
        assert!(!rumours.has(PeerIndex(1)) && rumours.take(9, 1000).is_empty());
    }
}
