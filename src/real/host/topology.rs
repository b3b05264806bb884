//! [`Topology`]: the slot-to-node mapping, in the form that Redis cluster clients need.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::id::{NodeId, Slot};
use crate::base::sorted::OrderBy;
use crate::base::time::Instant;
use crate::node::look::Look;
use crate::real::host::report::is_cut_off;
use crate::ring::placement::Placement;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    pub me: NodeId,
    /// The layout version.
    pub epoch: u32,
    /// Whether this node can serve no key. It then lists all members as responsive and itself as the last replica,
    /// because a client may be able to reach the nodes that it cannot.
    pub is_cut_off: bool,
    /// The members whose client addresses are known. Only one member per process is listed.
    pub members: Vec<ClientEnd>,
    /// The ranges of consecutive slots with the same replicas, in ascending order.
    pub ranges: Vec<SlotRange>,
    /// The number of slots without a responsive replica. `ranges` cannot show this if a process has several members.
    pub silent_slots: u32,
}

/// The address at which clients reach a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientEnd {
    pub node: NodeId,
    pub host: String,
    pub port: u16,
    pub responds: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotRange {
    pub first: u16,
    pub last: u16,
    /// The replicas, as indices into [`Topology::members`]. A client sends its requests to the first replica, so
    /// responsive replicas come first.
    pub replicas: Vec<usize>,
}

impl Topology {
    pub fn of(look: Look, now: Instant) -> Topology {
        let status = look.status();
        let is_cut_off = is_cut_off(look, status.node);
        let ends = status.members.iter().filter_map(|member| {
            let address = member.clients.as_ref()?.to_string();
            let (host, port) = address.rsplit_once(':')?;
            Some(ClientEnd {
                node: member.node,
                host: host.trim_matches(['[', ']']).to_string(),
                port: port.parse().ok()?,
                responds: is_cut_off || look.responds(member.node, now),
            })
        });
        let (members, places) = merged(ends.collect());
        let own = places.get(&status.node).copied();
        let avoided = own.filter(|_| is_cut_off);
        let replicas = |slot| {
            let place = |node: &NodeId| places.get(node).copied();
            let mut replicas: Vec<usize> = look.replicas_of(slot).iter().filter_map(place).collect();
            // During a layout change, two members of the same process may be replicas of the same slot.
            let mut listed = BTreeSet::new();
            replicas.retain(|&place| listed.insert(place));
            // The sort is stable, so clients return to their original replica once it responds again.
            replicas.order_by_key(|&place| !members[place].responds || Some(place) == avoided);
            replicas
        };
        // Some clients ask for the topology on every web request, so the work is done per run instead of per slot.
        let runs = look.placement().into_iter().flat_map(Placement::runs);
        let mut ranges = ranges(runs.map(|run| (replicas(Slot(run.start)), run)));
        if let Some(place) = avoided {
            keep_one_slot(&mut ranges, place);
        }
        let me = own.map_or(status.node, |place| members[place].node);
        let is_silent = |run: &Range<u16>| {
            !look.replicas_of(Slot(run.start)).iter().any(|&node| look.responds(node, now))
        };
        let silent = look.placement().into_iter().flat_map(Placement::runs).filter(is_silent);
        let silent_slots = silent.map(|run| run.len() as u32).sum();
        Topology { me, epoch: status.layout, is_cut_off, members, ranges, silent_slots }
    }

    /// Returns the ranges whose first replica is `member`.
    pub fn led_by(&self, member: usize) -> impl Iterator<Item = &SlotRange> {
        self.ranges.iter().filter(move |range| range.replicas.first() == Some(&member))
    }
}

/// Deduplicates `ends` by address, because clients identify nodes by address. A responsive endpoint takes precedence.
/// Returns the remaining endpoints and, for each node, the index of the endpoint that represents it.
fn merged(ends: Vec<ClientEnd>) -> (Vec<ClientEnd>, BTreeMap<NodeId, usize>) {
    let (mut kept, mut places) = (Vec::<ClientEnd>::new(), BTreeMap::new());
    for end in ends {
        let same = kept.iter().position(|other| (other.port, &other.host) == (end.port, &end.host));
        places.insert(end.node, same.unwrap_or(kept.len()));
        match same {
            Some(place) if !kept[place].responds => kept[place] = end,
            Some(_) => {}
            None => kept.push(end),
        }
    }
    (kept, places)
}

/// Combines consecutive runs of slots with the same replicas into ranges. Slots without replicas are omitted.
fn ranges(runs: impl Iterator<Item = (Vec<usize>, Range<u16>)>) -> Vec<SlotRange> {
    let mut ranges: Vec<SlotRange> = Vec::new();
    for (replicas, run) in runs.filter(|(replicas, _)| !replicas.is_empty()) {
        let (first, last) = (run.start, run.end - 1);
        match ranges.last_mut() {
            Some(range) if range.last + 1 == first && range.replicas == replicas => range.last = last,
            _ => ranges.push(SlotRange { first, last, replicas }),
        }
    }
    ranges
}

/// Makes `member` the first replica of one slot. Clients forget a node without slots, although it may turn out to be
/// the only survivor.
fn keep_one_slot(ranges: &mut Vec<SlotRange>, member: usize) {
    let Some(at) = ranges.iter().position(|range| range.replicas.contains(&member)) else { return };
    let range = &mut ranges[at];
    let rest = SlotRange { first: range.first + 1, ..range.clone() };
    range.last = range.first;
    range.replicas.order_by_key(|&place| place != member);
    if rest.first <= rest.last {
        ranges.insert(at + 1, rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_off_node_keeps_the_first_of_its_slots() {
        let range = |first, last, replicas: [usize; 2]| SlotRange { first, last, replicas: replicas.into() };
        for (last, rest) in [(4, None), (5, Some(range(5, 5, [1, 0])))] {
            let mut ranges = Vec::from([range(0, 3, [1, 2]), range(4, last, [1, 0])]);
            keep_one_slot(&mut ranges, 0);
            assert_eq!(
                ranges,
                Vec::from_iter([range(0, 3, [1, 2]), range(4, 4, [0, 1])].into_iter().chain(rest))
            );
        }
    }

    #[test]
    fn consecutive_slots_with_the_same_replicas_form_a_range() {
        let (one, two, none) = (|| Vec::from([0, 1]), || Vec::from([1, 0]), Vec::new);
        let found = ranges([one(), one(), two(), none(), two(), two()].into_iter().zip([
            0..1,
            1..2,
            2..3,
            3..4,
            4..6,
            6..9,
        ]));
        let range = |first, last, replicas| SlotRange { first, last, replicas };
        assert_eq!(found, [range(0, 1, one()), range(2, 2, two()), range(4, 8, two())]);
    }
}
