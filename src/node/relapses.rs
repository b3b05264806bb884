//! [`Relapses`]: keeps this node from returning too early to a slow home of strong keys.
//!
//! A node that is too slow for its share of the changes recovers as soon as the others avoid it, and falls behind again
//! as soon as they return. Each of them switches at a different moment, so two homes would keep outbidding each other.

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};

/// How long a node is avoided after it was last seen to be slow, unless it has relapsed.
const PAUSE: Duration = Duration::from_millis(125);
/// How often relapses can double that time. A node never avoids itself, so its own clients' changes compete with the
/// others' for as long as the pause outlasts the slowness.
const DOUBLED_MAX: u32 = 3;
/// A node relapses if it becomes slow again within this time after its pause.
const PROBATION: Duration = Duration::from_secs(10);

/// For each node that has recently been slow, the end of its pause and the number of its relapses.
#[derive(Clone, Debug, Default, Hash)]
pub struct Relapses(SortedMap<NodeId, (Instant, u32)>);

impl Relapses {
    /// Records whether `node` is slow at present, and returns whether to avoid it.
    pub fn avoids(&mut self, node: NodeId, is_slow: bool, now: Instant) -> bool {
        self.0.retain(|_, &mut (until, _)| now < until + PROBATION);
        let known = self.0.get(&node).copied();
        if is_slow {
            let relapses =
                known.map_or(0, |(until, count)| (count + u32::from(until <= now)).min(DOUBLED_MAX));
            self.0.insert(node, (now + PAUSE.saturating_mul(1 << relapses), relapses));
        }
        is_slow || known.is_some_and(|(until, _)| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns for how many milliseconds a node is avoided after it has been slow at the given times.
    fn pause(slow: &[u64]) -> usize {
        let (mut relapses, at) = (Relapses::default(), |ms| Instant::ZERO + Duration::from_millis(ms));
        assert!(slow.iter().all(|&ms| relapses.avoids(NodeId(1), true, at(ms))));
        let last = *slow.last().expect("a time");
        assert!(!relapses.avoids(NodeId(2), false, at(last)));
        (last..).take_while(|&ms| relapses.avoids(NodeId(1), false, at(ms))).count()
    }

    #[test]
    fn only_a_relapse_doubles_the_pause() {
        assert_eq!(pause(&[0, 100, 200]), 125, "the node has been slow only once");
        assert_eq!(pause(&[0, 125]), 250);
        assert_eq!(pause(&[0, 10_124]), 250);
        assert_eq!(pause(&[0, 10_125]), 125, "the node had recovered");
        assert_eq!(pause(&[0, 200, 500, 1_000, 2_000]), 1_000);
    }
}
