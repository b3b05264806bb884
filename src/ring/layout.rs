//! The layout: the members of the cluster and the number of replicas per key.

use core::fmt;

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::NodeId;
use crate::base::limits::{MEMBERS_MAX, N_MAX, NAME_MAX};
use crate::base::site::Site;
use crate::base::sorted::OrderBy;
use crate::base::time::WallTime;
use crate::ring::pins::Pins;
use crate::ring::spread::Spread;
use crate::ring::strong::StrongPrefixes;

/// The maximum total capacity, which caps the number of tokens at 2 million.
pub const CAPACITY_SUM_MAX: u64 = 4 * MEMBERS_MAX as u64;

/// A member of the layout.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Member {
    pub node: NodeId,
    pub site: Site,
    /// The node's share of the data, relative to the other members. The minimum is 1.
    pub capacity: u16,
    /// The birth number (a random identifier) of the node's disk when the node joined.
    pub birth: u64,
    /// The ID from which the member's ring positions are derived: its own ID or, if it replaced another member, that
    /// member's seat. A replacement thus inherits exactly the slots of its predecessor.
    pub seat: NodeId,
}

impl Member {
    /// Returns a member with its own seat.
    pub fn new(node: NodeId, site: impl Into<Site>, capacity: u16, birth: u64) -> Member {
        Member { node, site: site.into(), capacity, birth, seat: node }
    }
}

/// The identity of a cluster's first layout. It distinguishes clusters with the same name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Founding {
    pub at: WallTime,
    pub id: u32,
}

/// The ID of a layout: the cluster's [`Founding`] and the layout's version. Both are zero if there is no layout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct LayoutId {
    pub founding: u32,
    pub version: u32,
}

impl LayoutId {
    pub fn is_next_of(self, earlier: LayoutId) -> bool {
        earlier.next() == self
    }

    pub fn next(self) -> LayoutId {
        LayoutId { version: self.version.saturating_add(1), ..self }
    }

    /// Packs the ID into a single number, for messages whose recipients only need to compare IDs.
    pub fn number(self) -> u64 {
        u64::from(self.founding) << 32 | u64::from(self.version)
    }

    /// Returns whether this layout belongs to the same cluster as `other` and has a higher version. If `other` is zero
    /// (no layout), every layout is newer.
    pub fn is_newer_than(self, other: LayoutId) -> bool {
        let is_same_cluster = self.founding == other.founding || other.version == 0;
        is_same_cluster && self.version > other.version
    }
}

/// The members of the cluster and the number of replicas per key. The format version is stored in the enclosing record
/// or frame.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Layout {
    pub founding: Founding,
    /// The layout version. A cluster's first layout is version 1.
    pub version: u32,
    /// The exceptions to the ring. Their encoding relies on the next field, `n`, never being zero.
    pub pins: Pins,
    /// The number of replicas per key, in `1..=N_MAX`. If there are fewer hosts than `n`, every host has a replica of
    /// every key.
    pub n: u8,
    /// The prefixes of strong keys. The list is fixed for the lifetime of a cluster, because strong keys are stored
    /// differently from other keys.
    pub strong: StrongPrefixes,
    /// The members, sorted by node ID.
    members: Vec<Member>,
    /// The sorted IDs of former members whose data has been lost. No node waits for their data.
    lost: Vec<NodeId>,
}

/// The reason a layout is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum LayoutError {
    /// `n` is not in `1..=N_MAX`.
    Replicas(u8),
    NoMembers,
    TooManyMembers(usize),
    Duplicate(NodeId),
    /// Two members have the same positions on the ring.
    SharedSeat(NodeId),
    /// The decoded members are not sorted by node ID.
    Unsorted,
    NoCapacity(NodeId),
    /// The total capacity exceeds [`CAPACITY_SUM_MAX`].
    TooMuchCapacity(u64),
    /// The zone or host name of the given member is longer than `NAME_MAX` bytes.
    LongZone(NodeId),
    /// There are too many strong key prefixes, or the list is not in normal form.
    Prefixes,
    /// A pin names invalid slots or replicas.
    Pins,
}

impl fmt::Display for LayoutError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LayoutError::Replicas(n) => write!(f, "n = {n} is not valid; allowed: 1 to {N_MAX}"),
            LayoutError::NoMembers => f.write_str("the layout has no members"),
            LayoutError::TooManyMembers(count) => {
                write!(f, "the layout has {count} members; the limit is {MEMBERS_MAX}")
            }
            LayoutError::Duplicate(node) => write!(f, "{node} is listed twice"),
            LayoutError::SharedSeat(seat) => write!(f, "two members share the seat of {seat}"),
            LayoutError::Unsorted => f.write_str("the members are not sorted by node ID"),
            LayoutError::NoCapacity(node) => write!(f, "{node} has capacity 0"),
            LayoutError::TooMuchCapacity(sum) => {
                write!(f, "the total capacity of {sum} exceeds the limit of {CAPACITY_SUM_MAX}")
            }
            LayoutError::LongZone(node) => {
                write!(f, "the zone or host name of {node} is longer than {NAME_MAX} bytes")
            }
            LayoutError::Pins => f.write_str("the list of pinned slots is invalid"),
            LayoutError::Prefixes => f.write_str("the list of strong prefixes is invalid"),
        }
    }
}

impl Layout {
    /// Creates a layout, or returns an error if it would be invalid. `members` may be in any order.
    pub fn new(version: u32, n: u8, mut members: Vec<Member>) -> Result<Layout, LayoutError> {
        members.order_by_key(|member| member.node);
        let (founding, pins, strong, lost) = Default::default();
        let layout = Layout { founding, version, pins, n, strong, members, lost };
        layout.validate()?;
        Ok(layout)
    }

    /// Returns the layout that follows this one, without pins. `lost` lists the former members whose data is lost.
    pub fn next(&self, n: u8, members: Vec<Member>, mut lost: Vec<NodeId>) -> Result<Layout, LayoutError> {
        lost.sort_unstable();
        lost.dedup();
        let next = Layout::new(self.version.saturating_add(1), n, members)?;
        let next = Layout { founding: self.founding, strong: self.strong.clone(), lost, ..next };
        next.validate()?;
        Ok(next)
    }

    pub fn id(&self) -> LayoutId {
        LayoutId { founding: self.founding.id, version: self.version }
    }

    /// Returns whether a former member was declared lost along with all its data.
    pub fn is_lost(&self, node: NodeId) -> bool {
        self.lost.binary_search(&node).is_ok()
    }

    /// Validates the layout. Any layout received from a peer or read from disk must pass this check before use.
    pub fn validate(&self) -> Result<(), LayoutError> {
        if self.n == 0 || self.n > N_MAX {
            return Err(LayoutError::Replicas(self.n));
        }
        if self.members.is_empty() {
            return Err(LayoutError::NoMembers);
        }
        if self.members.len() > MEMBERS_MAX {
            return Err(LayoutError::TooManyMembers(self.members.len()));
        }
        for pair in self.members.windows(2) {
            match pair[0].node.cmp(&pair[1].node) {
                core::cmp::Ordering::Less => {}
                core::cmp::Ordering::Equal => return Err(LayoutError::Duplicate(pair[0].node)),
                core::cmp::Ordering::Greater => return Err(LayoutError::Unsorted),
            }
        }
        for member in &self.members {
            if member.capacity == 0 {
                return Err(LayoutError::NoCapacity(member.node));
            }
            let Site { zone, host } = &member.site;
            if host.iter().chain([&zone.0]).any(|name| name.len() > NAME_MAX) {
                return Err(LayoutError::LongZone(member.node));
            }
        }
        let mut seats: Vec<NodeId> = self.members.iter().map(|member| member.seat).collect();
        seats.sort_unstable();
        if let Some(pair) = seats.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(LayoutError::SharedSeat(pair[0]));
        }
        if self.lost.len() > MEMBERS_MAX || !self.lost.is_sorted() {
            return Err(LayoutError::Unsorted);
        }
        if !self.strong.is_valid() {
            return Err(LayoutError::Prefixes);
        }
        if !self.pins.all().is_empty() && !self.pins.are_valid(&self.spread()) {
            return Err(LayoutError::Pins);
        }
        let sum = self.members.iter().map(|member| u64::from(member.capacity)).sum();
        if sum > CAPACITY_SUM_MAX { Err(LayoutError::TooMuchCapacity(sum)) } else { Ok(()) }
    }

    /// Returns the former members whose data is lost.
    pub fn lost(&self) -> &[NodeId] {
        &self.lost
    }

    /// Returns the members, sorted by node ID.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the number of distinct hosts among the members.
    pub fn hosts(&self) -> usize {
        Site::count_hosts(self.members.iter().map(|member| &member.site))
    }

    /// Returns the effective number of replicas per key: `n`, or the number of hosts if that is smaller.
    pub fn copies(&self) -> usize {
        self.hosts().min(self.n.into())
    }

    pub fn spread(&self) -> Spread {
        Spread::new(self.members.iter().map(|member| &member.site), self.copies())
    }

    /// Returns the IDs of all members, sorted.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().map(|member| member.node)
    }

    pub fn member(&self, node: NodeId) -> Option<&Member> {
        let index = self.members.binary_search_by_key(&node, |member| member.node).ok()?;
        self.members.get(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::codec::{decode, encode};
    use crate::base::id::Zone;
    use alloc::vec;

    fn member(node: u64, capacity: u16) -> Member {
        Member::new(NodeId(node), Zone("z".into()), capacity, 0)
    }

    fn flat(count: u64) -> Vec<Member> {
        (1..=count).map(|node| member(node, 1)).collect()
    }

    #[test]
    fn an_invalid_layout_is_rejected() {
        let new = |n, members| Layout::new(1, n, members).map(drop);
        assert_eq!(new(0, flat(3)), Err(LayoutError::Replicas(0)));
        assert_eq!(new(1, flat(3)), Ok(()));
        assert_eq!(new(N_MAX, flat(3)), Ok(()));
        assert_eq!(new(N_MAX + 1, flat(3)), Err(LayoutError::Replicas(N_MAX + 1)));
        assert_eq!(new(3, vec![]), Err(LayoutError::NoMembers));
        assert_eq!(new(3, flat(MEMBERS_MAX as u64)), Ok(()));
        let count = MEMBERS_MAX + 1;
        assert_eq!(new(3, flat(count as u64)), Err(LayoutError::TooManyMembers(count)));
        let twice = vec![member(2, 1), member(1, 1), member(2, 1)];
        assert_eq!(new(3, twice), Err(LayoutError::Duplicate(NodeId(2))));
        assert_eq!(new(3, vec![member(1, 0)]), Err(LayoutError::NoCapacity(NodeId(1))));
        assert_eq!(new(3, vec![member(1, CAPACITY_SUM_MAX as u16)]), Ok(()));
        let sum = CAPACITY_SUM_MAX + 1;
        assert_eq!(new(3, vec![member(1, sum as u16)]), Err(LayoutError::TooMuchCapacity(sum)));
        let shared = vec![member(1, 1), Member { seat: NodeId(1), ..member(2, 1) }];
        assert_eq!(new(3, shared), Err(LayoutError::SharedSeat(NodeId(1))));
        let in_zone = |len| vec![Member { site: Zone("z".repeat(len).into()).into(), ..member(1, 1) }];
        assert_eq!(new(3, in_zone(NAME_MAX)), Ok(()));
        assert_eq!(new(3, in_zone(NAME_MAX + 1)), Err(LayoutError::LongZone(NodeId(1))));
    }

    #[test]
    fn a_decoded_layout_is_validated_by_the_same_rules() {
        let good = Layout::new(1, 3, flat(5)).expect("valid");
        let decoded: Layout = decode(&encode(&good)).expect("our own encoding");
        assert_eq!(decoded, good);
        assert_eq!(decoded.validate(), Ok(()));
        let forged = Layout { members: vec![member(2, 1), member(1, 1)], ..good.clone() };
        let decoded: Layout = decode(&encode(&forged)).expect("well-formed");
        assert_eq!(decoded.validate(), Err(LayoutError::Unsorted));
        let forged = Layout { strong: StrongPrefixes::new(["".into()]), ..good };
        assert_eq!(forged.validate(), Err(LayoutError::Prefixes));
    }
}
