//! [`GuestWrites`]: the clocks of the latest writes that this node has coordinated as a stand-in.
//!
//! A new dot covers all earlier writes by its actor, and a hand-off deletes those writes from the stand-in's disk. If
//! the stand-in therefore took a new actor after each hand-off, a flapping link would keep adding entries to the key's
//! clock, and no sweep removes them while a member is down. A write that replaces the earlier ones anyway needs only
//! their clock, so it can keep the actor. Forgetting a clock is always safe: it merely costs a new actor.
//!
//! Counters, sets and hashes do not qualify. An edit would have to carry its actor's earlier data, which the replicas
//! may have deleted long ago.

use crate::base::bytes::Bytes;
use crate::base::map::Map;
use crate::causal::clock::Clock;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;

/// The writes are kept in two generations. When the young one fills up, it replaces the old one.
#[derive(Clone, Debug, Default, Hash)]
pub struct GuestWrites {
    young: Map<Bytes, GuestWrite>,
    young_bytes: usize,
    old: Map<Bytes, GuestWrite>,
}

#[derive(Clone, Debug, Hash)]
pub struct GuestWrite {
    pub dot: Dot,
    /// The key's clock after the write.
    pub clock: Clock,
}

impl GuestWrites {
    /// Records a write in place of the key's previous one. All records together take about `bytes_max` at most.
    pub fn note(&mut self, key: &Bytes, dot: Dot, after: &Siblings, bytes_max: usize) {
        self.old.remove(key);
        self.young_bytes -= self.young.remove(key).map_or(0, |previous| size(key, &previous.clock));
        let bytes = size(key, after.clock());
        if bytes > bytes_max / 2 || !after.parts().is_empty() {
            return;
        }
        if self.young_bytes + bytes > bytes_max / 2 {
            (self.old, self.young_bytes) = (core::mem::take(&mut self.young), 0);
        }
        self.young_bytes += bytes;
        self.young.insert(key.clone(), GuestWrite { dot, clock: after.clock().clone() });
    }

    pub fn get(&self, key: &[u8]) -> Option<&GuestWrite> {
        self.young.get(key).or_else(|| self.old.get(key))
    }
}

/// Estimates the memory that a record takes. The estimate is the same on every platform.
fn size(key: &[u8], clock: &Clock) -> usize {
    256 + key.len() + 24 * clock.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::base::time::WallTime;
    use crate::causal::dot::Actor;
    use crate::node::testing::written;

    /// Records a write. Each generation has room for two short clocks.
    fn note(writes: &mut GuestWrites, key: &str, after: &Siblings) {
        writes.note(&key.into(), after.versions()[0].dot, after, 1_200);
    }

    #[test]
    fn only_new_keys_evict_old_ones() {
        let mut writes = GuestWrites::default();
        note(&mut writes, "cold", &written("v"));
        for (key, is_kept) in [("a", true); 9].into_iter().chain([("b", true), ("c", true), ("d", false)]) {
            note(&mut writes, key, &written("v"));
            assert_eq!(writes.get(b"cold").is_some(), is_kept, "after {key}");
        }
    }

    /// A write that continued from the earlier clock would reuse a dot.
    #[test]
    fn a_write_that_is_not_remembered_still_replaces_the_previous_one() {
        let mut long = written("v");
        (0..20)
            .for_each(|node| _ = long.write(Actor::guest(NodeId(node), 0), &Clock::EMPTY, WallTime(0), None));
        for others in [&[][..], &["a", "b"]] {
            let mut writes = GuestWrites::default();
            ["key"].iter().chain(others).for_each(|key| note(&mut writes, key, &written("v")));
            note(&mut writes, "key", &long);
            assert!(writes.get(b"key").is_none());
        }
    }
}
