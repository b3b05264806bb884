//! [`Keepers`]: tracks which members keep hints for which nodes.
//!
//! A read must also contact the members that keep hints for the key's replicas, because the hints may contain
//! acknowledged writes that these replicas lack. Every member therefore publishes the targets of its hints along with
//! its heartbeat, so a node learns of a member's hints as soon as it sees that the member is back up.
//!
//! Requests do not need a hint if no quorum has counted it and a replica has its write. Every lost frame leaves such a
//! hint, so nearly every member may have some. A member marks a target as [`optional`] if it has no other hints for it.

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::sorted::{SortedMap, SortedSet};

/// The maximum number of targets that a member publishes. A member that keeps hints for more nodes publishes only
/// [`MANY`].
pub const TARGETS_MAX: usize = 32;
/// A wildcard that matches any node.
pub const MANY: NodeId = NodeId(u64::MAX);

/// Returns the entry for a target whose hints only save repair work. It matches no node, so requests ignore it, even
/// those of a version that knows no such entries.
pub const fn optional(target: NodeId) -> NodeId {
    NodeId(!target.0)
}

/// A map from each target to the members that keep hints for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Keepers(SortedMap<NodeId, SortedSet<NodeId>>);

/// Returns the list to publish for a member that keeps `needed` hints for some targets, and only optional hints for
/// the `others`.
pub fn published(mut needed: Vec<NodeId>, others: &[NodeId]) -> Vec<NodeId> {
    let fits = needed.len() + others.len() <= TARGETS_MAX || others.is_empty();
    needed.extend(if fits { others } else { &[MANY] }.iter().copied().map(optional));
    if needed.len() > TARGETS_MAX { [MANY].into() } else { needed }
}

impl Keepers {
    /// Records that `keeper` now publishes the targets in `now` instead of those in `before`.
    pub fn change(&mut self, keeper: NodeId, before: &[NodeId], now: &[NodeId]) {
        for target in before {
            if let Some(keepers) = self.0.get_mut(target) {
                keepers.remove(&keeper);
                if keepers.is_empty() {
                    self.0.remove(target);
                }
            }
        }
        for &target in now {
            self.0.entry(target).or_default().insert(keeper);
        }
    }

    /// Returns whether `keeper` might have needed hints for `target`.
    pub fn keeps(&self, keeper: NodeId, target: NodeId) -> bool {
        [target, MANY].iter().any(|target| self.0.get(target).is_some_and(|all| all.contains(&keeper)))
    }

    /// Returns the members that might have hints for `target`, even optional ones. A member may appear twice.
    pub fn senders_to(&self, target: NodeId) -> impl Iterator<Item = NodeId> {
        let entries = [target, MANY, optional(target), optional(MANY)].into_iter();
        entries.filter_map(|entry| self.0.get(&entry)).flatten().copied()
    }

    /// Returns the members that might have needed hints for any of `targets`.
    pub fn of(&self, targets: impl IntoIterator<Item = NodeId>) -> SortedSet<NodeId> {
        let known = targets.into_iter().chain([MANY]).filter_map(|target| self.0.get(&target));
        known.flatten().copied().collect()
    }

    /// Like [`Keepers::of`] for a single target, but without an allocation and in no particular order.
    pub fn of_one(&self, target: NodeId) -> impl Iterator<Item = NodeId> {
        let (named, any) = (self.0.get(&target), self.0.get(&MANY));
        let others =
            any.into_iter().flatten().filter(move |&it| named.is_none_or(|named| !named.contains(it)));
        named.into_iter().flatten().chain(others).copied()
    }

    /// Returns the members that have hints. A member appears once for each of its targets.
    pub fn all(&self) -> impl Iterator<Item = NodeId> {
        self.0.values().flatten().copied()
    }

    /// Returns the first keeper of the first target, and that target.
    pub fn first(&self) -> Option<(NodeId, NodeId)> {
        let (&target, keepers) = self.0.first_key_value()?;
        Some((*keepers.first()?, target))
    }

    /// Returns whether `keeper` has any hints.
    pub fn includes(&self, keeper: NodeId) -> bool {
        self.0.values().any(|all| all.contains(&keeper))
    }

    /// Returns true if no member has any hints, which is the usual case.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keepers_are_indexed_by_their_latest_targets() {
        let mut keepers = Keepers::default();
        let targets = [NodeId(1), NodeId(2)];
        keepers.change(NodeId(9), &[], &targets);
        assert!(keepers.keeps(NodeId(9), NodeId(1)) && !keepers.keeps(NodeId(9), NodeId(3)));
        assert!(!keepers.keeps(NodeId(8), NodeId(1)));
        assert_eq!((keepers.of(targets), keepers.of([NodeId(3)])), ([NodeId(9)].into(), SortedSet::new()));
        keepers.change(NodeId(9), &targets, &[NodeId(3)]);
        assert!(!keepers.keeps(NodeId(9), NodeId(1)) && keepers.keeps(NodeId(9), NodeId(3)));
        keepers.change(NodeId(9), &[NodeId(3)], &[]);
        assert!(keepers.is_empty());
    }

    #[test]
    fn a_member_with_too_many_targets_might_have_hints_for_any_node() {
        let many: Vec<NodeId> = (1..=1 + TARGETS_MAX as u64).map(NodeId).collect();
        assert_eq!(published(many[1..].to_vec(), &[]), many[1..]);
        let mut keepers = Keepers::default();
        keepers.change(NodeId(9), &[], &published(many, &[]));
        assert!(keepers.keeps(NodeId(9), NodeId(1_000)) && keepers.of([]).contains(&NodeId(9)));
    }

    #[test]
    fn requests_ignore_optional_hints_however_many_targets_they_have() {
        let (keeper, target) = (NodeId(99), NodeId(50));
        for count in [1, TARGETS_MAX as u64] {
            let (mut keepers, others) = (Keepers::default(), Vec::from_iter((1..=count).map(NodeId)));
            keepers.change(keeper, &[], &published([target].into(), &others));
            assert!(keepers.keeps(keeper, target) && !keepers.keeps(keeper, NodeId(1)));
            assert!(keepers.senders_to(NodeId(1)).eq([keeper]));
        }
    }
}
