//! Identifier types. Each kind of identifier has its own type, so one cannot be mistaken for another.

use core::fmt;

use crate::base::codec::{Decode, Encode};
use crate::base::name::Name;

/// A node's permanent ID. It is generated on first startup, stored in the data directory, and never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct NodeId(pub u64);

/// Formats small IDs (used in simulations) in the form `n3`, and generated IDs as 16 hex digits.
impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 < 1_000_000 { write!(f, "n{}", self.0) } else { write!(f, "{:016x}", self.0) }
    }
}

/// A cluster's ID: the checksum of its name. Nodes reject frames from other clusters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct ClusterId(pub u64);

impl ClusterId {
    pub fn of_name(name: &str) -> ClusterId {
        ClusterId(crate::base::checksum::checksum(0x636c_7573_7465_7221, name.as_bytes()))
    }
}

/// The ID of one incarnation of a node, from startup to exit. Peers reject all messages from
/// [outdated](Generation::outdates) generations.
///
/// A count alone does not identify an incarnation: a node restored from an older copy of its disk resumes from the
/// count in that copy and therefore reuses some counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Generation {
    /// The incarnation number, which increases with every restart.
    pub count: u32,
    /// A random number that distinguishes incarnations with the same count. The value [`Generation::SHARED`] represents
    /// all incarnations with that count.
    pub chance: u32,
}

impl Generation {
    /// The `chance` value that represents all incarnations with the same count. A node uses it after seeing two such
    /// incarnations. No incarnation ever draws this value.
    const SHARED: u32 = u32::MAX;

    /// Returns the lowest generation with this count.
    pub const fn nth(count: u32) -> Generation {
        Generation { count, chance: 0 }
    }

    /// Returns the generation for the next incarnation. `chance` holds 64 random bits; only the upper half is used.
    pub fn next(self, chance: u64) -> Generation {
        let chance = ((chance >> 32) as u32).min(Generation::SHARED - 1);
        Generation { count: self.count.saturating_add(1), chance }
    }

    /// Returns whether a node that has seen this generation must reject messages from `other`. This is the case if
    /// `other` has a lower count, or the same count but a different random number. Two incarnations with the same count
    /// outdate each other, because each may lack writes made by the other. A node whose own generation is outdated must
    /// raise its count.
    pub fn outdates(self, other: Generation) -> bool {
        other.count <= self.count && other != self
    }

    /// Merges two known generations, returning the one with the higher count. If they have the same count but belong to
    /// different incarnations, returns the generation that represents all incarnations with that count. Each input is
    /// either equal to the result or outdated by it. The result is independent of merge order.
    pub fn merged(self, other: Generation) -> Generation {
        if self.count == other.count && self != other {
            return Generation { count: self.count, chance: Generation::SHARED };
        }
        self.max(other)
    }

    /// Packs the generation into a single integer, preserving sort order.
    pub fn to_bits(self) -> u64 {
        u64::from(self.count) << 32 | u64::from(self.chance)
    }

    pub fn from_bits(bits: u64) -> Generation {
        Generation { count: (bits >> 32) as u32, chance: bits as u32 }
    }
}

/// Formats a list of nodes as `n1 n4 n5`.
pub struct Names<'a>(pub &'a [NodeId]);

impl fmt::Display for Names<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, node) in self.0.iter().enumerate() {
            write!(f, "{}{node}", if place > 0 { " " } else { "" })?;
        }
        Ok(())
    }
}

/// Prints only the count; the random number means nothing to a human reader.
impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.count)
    }
}

/// The address at which peers reach a node: `host:port` in the real runtime, and the node's name in the simulator. The
/// core only stores and forwards addresses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Address(pub Name);

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The name of a failure domain, such as a rack, a room or a data centre.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Zone(pub Name);

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A key-space slot, in `0..SLOTS`: the unit of ownership, transfer and comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Slot(pub u16);

/// The ID of an in-flight request, unique within one incarnation of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct OpId(pub u64);

impl OpId {
    /// The bit that marks an alias. Operation numbers never reach it.
    const ALIAS: u64 = 1 << 63;

    /// Returns a second number for the same operation, so that the replies to two of its requests can be told apart.
    pub fn alias(self) -> OpId {
        OpId(self.0 | OpId::ALIAS)
    }

    /// Returns the operation for which this number, or its [alias](OpId::alias), stands.
    pub fn original(self) -> OpId {
        OpId(self.0 & !OpId::ALIAS)
    }
}

/// A driver's tag for a client request. The tag is echoed in the reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientTag(pub u64);

/// A client-assigned request ID, which stays the same across retries. It consists of the client's permanent random
/// number and the request's sequence number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct RequestId {
    pub client: u64,
    pub number: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns a strategy that draws counts and random numbers from small ranges, so that generations often share a
    /// count or a random number.
    fn generation() -> impl Strategy<Value = Generation> {
        (0..3_u32, prop_oneof![0..3_u32, Just(Generation::SHARED)])
            .prop_map(|(count, chance)| Generation { count, chance })
    }

    proptest! {
        /// Gossip can arrive out of order and more than once.
        #[test]
        fn generations_merge_in_any_order(one in generation(), two in generation(), three in generation()) {
            prop_assert_eq!(one.merged(one), one);
            prop_assert_eq!(one.merged(two), two.merged(one));
            prop_assert_eq!(one.merged(two).merged(three), one.merged(two.merged(three)));
        }

        #[test]
        fn a_merged_generation_equals_or_outdates_each_input(one in generation(), two in generation()) {
            let merged = one.merged(two);
            prop_assert!([one, two].into_iter().all(|part| part == merged || merged.outdates(part)));
            prop_assert!(merged >= one.max(two) && merged.next(0) > merged && !merged.outdates(merged.next(0)));
            prop_assert_eq!(Generation::from_bits(one.to_bits()), one);
            prop_assert_eq!(one.to_bits() < two.to_bits(), one < two);
        }
    }

    #[test]
    fn generations_with_the_same_count_outdate_each_other() {
        let (lost, restored) = (Generation::nth(4).next(7 << 32), Generation::nth(4).next(9 << 32));
        assert!(lost.outdates(restored) && restored.outdates(lost) && !lost.outdates(lost));
        assert!(!lost.outdates(restored.next(0)));
        assert_ne!(Generation::nth(4).next(u64::MAX).chance, Generation::SHARED);
    }
}
