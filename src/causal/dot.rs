//! [`Dot`]: the identifier of one write.

use core::fmt;

use crate::base::codec::{Decode, Encode, encode_as_integers};
use crate::base::id::{NodeId, RequestId};
use crate::base::integers::{IntegerReader, IntegerWriter};
use crate::base::time::WallTime;

/// The identity under which a node numbers its writes to a key.
///
/// A node keeps its actor for a key across restarts and crashes, so that clocks do not grow with every restart. If the
/// node may have lost some of its writes without noticing (see `node::identity`), it starts a new *life*, with
/// different actors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Actor {
    pub node: NodeId,
    pub epoch: u32,
}

/// The bit fields of an actor's epoch.
const KEY_BITS: u32 = 16;
const LIFE_BITS: u32 = 14;
const SPARE: u32 = 1 << (KEY_BITS + LIFE_BITS);
const GUEST: u32 = 2 << (KEY_BITS + LIFE_BITS);

impl Actor {
    /// Returns the actor for one life of `node`. The random number `chance` identifies the life.
    pub fn of_life(node: NodeId, chance: u64) -> Actor {
        Actor { node, epoch: (chance as u32 & low(LIFE_BITS)) << KEY_BITS }
    }

    /// Returns an actor in the same life, for a key with no known writes from this life. `chance` makes the actor
    /// different each time. This matters if the node wrote to the key earlier in this life and then silently lost its
    /// copy: with a different actor, the new writes do not reuse the old writes' identifiers. (There is a one-in-65,536
    /// chance of drawing the old actor again.)
    pub fn for_key(self, chance: u64) -> Actor {
        Actor { node: self.node, epoch: self.epoch & !low(KEY_BITS) | chance as u32 & low(KEY_BITS) }
    }

    /// Returns the spare actor. The node uses this actor while it cannot determine which writes it lost in a crash. A
    /// write by a spare actor is not acknowledged until it is on the node's own disk, so the node always has all of
    /// that actor's acknowledged writes.
    pub fn spare(self) -> Actor {
        Actor { node: self.node, epoch: self.epoch | SPARE }
    }

    pub fn is_spare(self) -> bool {
        self.epoch & SPARE != 0
    }

    /// Returns an actor for `node` to use when it coordinates a write but is not a replica of the key.
    pub fn guest(node: NodeId, chance: u64) -> Actor {
        Actor { node, epoch: GUEST | chance as u32 & low(KEY_BITS + LIFE_BITS) }
    }

    pub fn is_guest(self) -> bool {
        self.epoch & GUEST != 0
    }

    /// Returns whether the two actors belong to the same life of the same node and have the same role.
    pub fn shares_life(self, other: Actor) -> bool {
        self.node == other.node && self.epoch >> KEY_BITS == other.epoch >> KEY_BITS
    }
}

fn low(bits: u32) -> u32 {
    (1 << bits) - 1
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:x}", self.node, self.epoch)
    }
}

/// The identifier of one write to one key. An actor numbers its writes in ascending order.
///
/// The upper bits of a counter hold a *series* number and a random number. A node opens a new series on every startup,
/// so its counters keep increasing across restarts. All nodes also open a new series when the cluster starts sweeping
/// deleted keys (see `node::repair::tombstones`). Counters are unique even if the node has forgotten some of its writes
/// or has been started from two copies of the same disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    pub actor: Actor,
    pub counter: u64,
}

/// The fields of a counter, from least to most significant: the write's sequence number within the series, the random
/// bits, and the series number. If the sequence number overflows its field, it carries into the random bits.
const COUNT_BITS: u32 = 24;
const CHANCE_BITS: u32 = 16;
/// The number of series reserved at the top of the range, beyond the reach of any sweep.
const SERIES_BEYOND_SWEEPS: u32 = 1 << 14;
/// The highest series number that a sweep can reach.
pub const SERIES_MAX: u32 = (1 << (64 - CHANCE_BITS - COUNT_BITS)) - 2 - SERIES_BEYOND_SWEEPS;

/// Returns the base counter for `series`. Every counter that a node assigns in the series is greater than the base.
pub fn base_of_series(series: u32, chance: u64) -> u64 {
    base(series.min(SERIES_MAX), chance)
}

/// Returns a base in a series that no sweep ever reaches. The base increases with `series`, but wraps around after
/// thousands of series.
pub fn base_beyond_sweeps(series: u32, chance: u64) -> u64 {
    base(SERIES_MAX + 1 + series % SERIES_BEYOND_SWEEPS, chance)
}

fn base(series: u32, chance: u64) -> u64 {
    (u64::from(series) << CHANCE_BITS | chance & ((1 << CHANCE_BITS) - 1)) << COUNT_BITS
}

/// Returns the boundary counter for `series`: writes in lower series have counters at or below it, and all other writes
/// have counters above it.
pub fn last_before(series: u32) -> u64 {
    base_of_series(series, 0)
}

/// Returns a new base that is higher than every counter assigned while `base` was in use.
pub fn next_base(base: u64) -> u64 {
    base + (1 << COUNT_BITS)
}

/// The bit that [`Dot::renumbered`] sets in a counter. A cluster that sweeps every minute would take 16 years to reach
/// a series with this bit set.
const RENUMBERED: u64 = 1 << 63;

impl Dot {
    /// Returns whether a floor can ever cover this dot.
    pub fn is_sweepable(self) -> bool {
        self.counter & RENUMBERED == 0
    }

    /// Returns whether the actor may soon run out of counters. No node opens the very last series, so only a forged
    /// context takes an actor there.
    pub fn is_exhausted(self) -> bool {
        self.series() > SERIES_MAX + SERIES_BEYOND_SWEEPS
    }

    /// Returns the dot under which another cluster [takes over](crate::causal::renumber) this write. The new dot's
    /// actor is both a guest and a spare, so no node ever writes as that actor.
    pub fn renumbered(self) -> Dot {
        let actor = Actor { epoch: self.actor.epoch | GUEST | SPARE, ..self.actor };
        if self.is_sweepable() { Dot { actor, counter: self.counter | RENUMBERED } } else { self }
    }

    /// Returns the series in which the node assigned this dot.
    pub fn series(self) -> u32 {
        (self.counter >> (CHANCE_BITS + COUNT_BITS)) as u32
    }

    /// Returns the write's sequence number within its series, and an identifier for the series.
    pub fn in_series(self) -> (u64, u64) {
        (self.counter & ((1 << COUNT_BITS) - 1), self.counter >> COUNT_BITS)
    }
}

impl Dot {
    /// Encodes the dot. The counter's fields are small numbers, so encoding them separately takes fewer bytes than
    /// encoding the whole counter.
    #[inline(always)]
    pub fn write_integers(self, writer: &mut IntegerWriter) {
        let (Actor { node, epoch }, (count, series)) = (self.actor, self.in_series());
        writer.put([node.0, epoch.into(), series >> CHANCE_BITS, series % (1 << CHANCE_BITS), count]);
    }

    #[inline(always)]
    pub(super) fn read_integers(reader: &mut IntegerReader) -> Option<Dot> {
        let (node, epoch) = (reader.integer()?, reader.integer()?);
        let (series, chance, count) = (reader.integer()?, reader.integer()?, reader.integer()?);
        if series >> (64 - CHANCE_BITS - COUNT_BITS) != 0
            || chance >> CHANCE_BITS != 0
            || count >> COUNT_BITS != 0
        {
            return None;
        }
        let actor = Actor { node: NodeId(node), epoch: epoch.try_into().ok()? };
        Some(Dot { actor, counter: (series << CHANCE_BITS | chance) << COUNT_BITS | count })
    }
}

encode_as_integers!(Dot);

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.in_series() {
            (count, 0) => write!(f, "{}:{count}", self.actor),
            (count, series) => write!(f, "{}:{}.{:x}.{count}", self.actor, self.series(), series as u16),
        }
    }
}

/// The origin of a write: its actor, a lower bound on the counters of its dots, its timestamp, and the client-assigned
/// request ID.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub actor: Actor,
    pub above: u64,
    pub stamp: WallTime,
    pub id: Option<RequestId>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::codec::{decode, encode};
    use alloc::string::ToString;
    use proptest::prelude::*;

    #[test]
    fn each_key_has_its_own_actor_within_a_life() {
        let life = Actor::of_life(NodeId(1), 0xabcdef);
        let (one, other) = (life.for_key(1), life.for_key(2));
        assert_ne!(one, other);
        assert!(one.shares_life(other) && one.shares_life(life));
        assert_eq!(one.epoch, 0x0def_0001);
        assert_eq!(life.for_key(u64::MAX).for_key(1), one);
        assert!(!life.shares_life(Actor::of_life(NodeId(2), 0xabcdef)));
        assert!(!life.shares_life(Actor::of_life(NodeId(1), 0xabcdee)));
    }

    #[test]
    fn spare_actors_and_guests_have_distinct_roles() {
        let life = Actor::of_life(NodeId(1), 7);
        let (spare, guest) = (life.spare().for_key(3), Actor::guest(NodeId(1), u64::MAX));
        assert!(spare.is_spare() && !spare.is_guest() && !life.is_spare());
        assert!(guest.is_guest() && !guest.is_spare());
        assert!(!spare.shares_life(life) && spare.shares_life(life.spare()) && !guest.shares_life(life));
    }

    #[test]
    fn later_series_have_higher_counters() {
        let base = base_of_series;
        assert!(base(2, 0) > base(1, u64::MAX) + (1 << COUNT_BITS) - 1);
        assert!(
            last_before(2) < base(2, 0) + 1 && last_before(2) > base(1, u64::MAX) + (1 << COUNT_BITS) - 1
        );
        assert_eq!(last_before(0), 0);
        assert!(base(u32::MAX, u64::MAX) < u64::MAX - (1 << COUNT_BITS));
        let dot = Dot { actor: Actor { node: NodeId(1), epoch: 0 }, counter: base(3, 0x1a) + 5 };
        assert_eq!((dot.series(), dot.to_string().as_str()), (3, "n1/0:3.1a.5"));
        assert_eq!(Dot { counter: 5, ..dot }.to_string(), "n1/0:5");
    }

    #[test]
    fn a_dot_with_an_oversized_field_is_malformed() {
        let largest = [u64::MAX, u32::MAX.into(), (1 << 24) - 1, (1 << 16) - 1, (1 << 24) - 1];
        assert_eq!(decode::<Dot>(&encode(&largest)).map(|dot| dot.counter), Ok(u64::MAX));
        for field in 1..largest.len() {
            let mut integers = largest;
            integers[field] += 1;
            assert!(decode::<Dot>(&encode(&integers)).is_err(), "field {field}");
        }
    }

    proptest! {
        #[test]
        fn every_dot_round_trips((node, epoch, counter) in any::<(u64, u32, u64)>()) {
            let dot = Dot { actor: Actor { node: NodeId(node), epoch }, counter };
            prop_assert_eq!(decode::<Dot>(&encode(&dot)), Ok(dot));
        }
    }
}
