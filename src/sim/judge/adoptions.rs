//! [`Adoptions`]: which layouts each node has used, and when. The judge checks the following promises.
//!
//! - **One layout per version.** No two nodes adopt different layouts with the same ID.
//! - **One sequence.** A node's layouts in force are a section of that sequence, without gaps. The section only moves
//!   forward, even across restarts.
//! - **Durable votes.** A vote on the next layout is on the voter's disk before it is sent.
//! - **The fence.** Once a replica has adopted a layout that moves a slot, it no longer counts for a coordinator that
//!   lacks that layout. In particular, after a majority of an old replica set has adopted the layout, such a
//!   coordinator cannot complete a new operation that needs a quorum of that set.
//!
//! A broken fence rarely shows in the history, because the old replicas keep receiving writes until the change ends.

use std::format;
use std::vec::Vec;

use crate::base::id::{NodeId, OpId, Slot};
use crate::base::sorted::SortedMap;
use crate::base::time::Instant;
use crate::causal::dot::Dot;
use crate::quorum::ballot::Ballot;
use crate::ring::layout::{Layout, LayoutId};
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::remains;
use crate::sim::world::World;
use crate::sim::world::host::host_of;
use crate::sim::world::operation::Operation;

/// The host that counted the replicas of an operation, and the time at which it found them sufficient.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Coordinator {
    pub host: usize,
    pub at: Instant,
}

/// The acknowledgement of a forwarded write: the host that forwarded the write, its number there, and its dot.
type Report = (usize, OpId, Dot);

#[derive(Clone, Debug, Hash)]
pub struct Adoptions {
    /// Every layout adopted so far, along with the first host that adopted it.
    layouts: SortedMap<LayoutId, (Layout, usize)>,
    /// The highest version in `layouts`.
    newest: u32,
    /// For each host, the placements that its node has used, in order, each with the time it took effect. A node that
    /// has lost its disk may go back to an older placement or to none.
    used: Vec<Vec<(Instant, Option<Placement>)>>,
    /// The origin of each acknowledgement of a forwarded write.
    reports: SortedMap<Report, Option<Coordinator>>,
}

impl Adoptions {
    pub fn new(hosts: usize) -> Adoptions {
        let used = std::vec![Vec::new(); hosts];
        Adoptions { layouts: SortedMap::new(), newest: 0, used, reports: SortedMap::new() }
    }

    /// Returns a finding if `placement`, which the node on `host` is about to use, skips a version or is older than the
    /// node's previous placement.
    pub fn check_order(&self, host: usize, placement: Option<&Placement>, now: Instant) -> Option<Finding> {
        let versions = |placement: Option<&Placement>| -> Vec<u32> {
            placement.iter().flat_map(|it| it.history().layouts()).map(|layout| layout.version).collect()
        };
        let before = versions(self.used[host].last().and_then(|(_, last)| last.as_ref()));
        let after = versions(placement);
        let kind = if after.windows(2).any(|pair| pair[0] + 1 != pair[1]) {
            "layout-skipped"
        } else if after.first() < before.first() || after.last() < before.last() {
            "layout-forgotten"
        } else {
            return None;
        };
        let text = format!("n{} went from the layouts {before:?} to {after:?} at {now}", host + 1);
        Some(Finding::new(kind, text).on_host(host).at(now))
    }

    /// Records that the node on `host` now uses `placement`. Returns a finding if one of its layouts differs from an
    /// earlier layout with the same ID.
    pub fn note(&mut self, host: usize, placement: Option<&Placement>, now: Instant) -> Option<Finding> {
        if self.used[host].last().and_then(|(_, last)| last.as_ref()) == placement {
            return None;
        }
        self.used[host].push((now, placement.cloned()));
        placement?.history().layouts().iter().find_map(|layout| {
            self.newest = self.newest.max(layout.version);
            let (known, first) = self.layouts.entry(layout.id()).or_insert_with(|| (layout.clone(), host));
            (known != layout).then(|| {
                let (one, other, version) = (host + 1, *first + 1, layout.version);
                let text = format!(
                    "n{one} adopted layout {version} at {now}, but n{other} had a different layout {version}"
                );
                Finding::new("two-layouts", text).on_host(host).on_host(*first).at(now)
            })
        })
    }

    /// Records the origin of an acknowledgement, unless a node is only repeating it.
    pub fn note_report(&mut self, report: Report, coordinator: Option<Coordinator>) {
        // No coordinator can be outdated before the first change.
        if self.newest > 1 {
            self.reports.entry(report).or_insert(coordinator);
        }
    }

    /// Returns the placement that a coordinator used, unless it changed at or after `start`.
    pub fn placement_since(&self, by: Coordinator, start: Instant) -> Option<&Placement> {
        let (since, placement) = self.used[by.host].iter().rfind(|(since, _)| *since <= by.at)?;
        placement.as_ref().filter(|_| *since < start)
    }

    /// Returns the predecessor of the layout `id`, unless a node has already adopted that layout.
    pub fn before_new(&self, id: LayoutId) -> Option<&Layout> {
        let (last, (layout, _)) = self.layouts.last_key_value()?;
        (last.next() == id).then_some(layout)
    }

    pub fn coordinator(&self, report: Report) -> Option<Coordinator> {
        *self.reports.get(&report)?
    }

    /// Checks a successful operation whose coordinator claims to have responses from `replicas` replicas. Returns a
    /// finding if fewer replicas were allowed to respond.
    pub fn check_answer(&self, operation: &Operation, replicas: u8, by: Coordinator) -> Option<Finding> {
        let Coordinator { host, at } = by;
        let (since, Some(own)) = self.used[host].iter().rfind(|(since, _)| *since <= at)? else {
            return None;
        };
        // If the node changed its placement in that very step, it may have counted replicas under the previous one.
        if own.id().version == self.newest || *since == at {
            return None;
        }
        let (slot, version) = (slot_of(&operation.key), own.id().version);
        let all = own.replicas(slot);
        let fenced = all.iter().filter(|&&node| self.refuses(node, own, slot, operation.start)).count();
        (fenced > 0 && usize::from(replicas) + fenced > all.len()).then(|| {
            let text = format!(
                "{operation}: the coordinator counted {replicas} of {} replicas under layout {version}, but {fenced} \
                 had already adopted a layout that moves the key",
                all.len()
            );
            Finding::new("outdated-quorum", text).by(operation).on_host(host).at(at)
        })
    }

    /// Returns whether, ever since some time before `start`, `node` has had a layout that is newer than `theirs` and
    /// assigns different replicas to `slot`.
    fn refuses(&self, node: NodeId, theirs: &Placement, slot: Slot, start: Instant) -> bool {
        let Some(used) = host_of(node).and_then(|host| self.used.get(host)) else { return false };
        let has_moved =
            |own: &Placement| own.id().is_newer_than(theirs.id()) && !own.has_same_replicas(theirs, slot);
        let first = used.iter().rposition(|(since, _)| *since < start);
        first.is_some_and(|first| used[first..].iter().all(|(_, own)| own.as_ref().is_some_and(has_moved)))
    }
}

/// Checks a vote on the layout `next` that the node on `host` has just sent. Returns a finding if a power failure would
/// make the node forget that it has ruled out the ballots below `ballot`.
pub fn check_vote(world: &World, host: usize, next: LayoutId, ballot: Ballot) -> Option<Finding> {
    let notes = remains::notes(&world.hosts()[host])?;
    // A node that has since adopted a newer layout no longer needs its vote.
    let is_open = notes.history.is_some_and(|history| history.id().next() == next);
    (is_open && notes.vote.promised() < ballot).then(|| {
        let (name, version, now) = (host + 1, next.version, world.now());
        let text = format!("n{name} voted on layout {version} at {now}, but the vote is not on its disk");
        Finding::new("vote-not-on-disk", text).on_host(host).at(now)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Zone;
    use crate::causal::dot::Actor;
    use crate::ring::layout::Member;
    use crate::sim::world::operation::{End, Kind};

    fn placement(version: u32, nodes: &[u64]) -> Placement {
        let members = nodes.iter().map(|&node| Member::new(NodeId(node), Zone("z".into()), 1, node));
        Placement::of(&Layout::new(version, 3, members.collect()).expect("a valid layout"))
    }

    fn read_through_n1(start: Instant) -> Operation {
        Operation {
            client: 0,
            kind: Kind::Get,
            key: "k".into(),
            is_strong: false,
            value: None,
            expected: None,
            context: None,
            request: None,
            lifetime: None,
            node: 1,
            due: start,
            start,
            end: None,
            result: End::Silence,
        }
    }

    #[test]
    fn two_different_layouts_with_one_version_are_reported() {
        let mut adoptions = Adoptions::new(3);
        let mut adopt = |host, nodes| adoptions.note(host, Some(&placement(2, nodes)), Instant(1)).is_some();
        assert_eq!([adopt(0, &[1, 2]), adopt(1, &[1, 2]), adopt(2, &[1, 3])], [false, false, true]);
    }

    #[test]
    fn a_node_that_goes_back_to_an_older_layout_is_reported() {
        let mut adoptions = Adoptions::new(1);
        adoptions.note(0, Some(&placement(2, &[1])), Instant(1));
        let is_reported = |version: Option<u32>| {
            adoptions.check_order(0, version.map(|it| placement(it, &[1])).as_ref(), Instant(2)).is_some()
        };
        assert_eq!([None, Some(1), Some(2), Some(5)].map(is_reported), [true, true, false, false]);
    }

    #[test]
    fn a_forwarded_write_is_judged_by_the_layout_that_its_coordinator_had_at_the_time() {
        let (old, new, mut adoptions) =
            (placement(1, &[2, 3, 4]), placement(2, &[3, 4, 5]), Adoptions::new(4));
        for (host, placement, at) in [(1, &old, 1), (0, &new, 2), (2, &new, 2), (3, &new, 2), (1, &new, 20)] {
            assert!(adoptions.note(host, Some(placement), Instant(at)).is_none());
        }
        let report = (0, OpId(7), Dot { actor: Actor::default(), counter: 1 });
        for at in [10, 30] {
            adoptions.note_report(report, Some(Coordinator { host: 1, at: Instant(at) }));
        }
        let write = Operation { kind: Kind::Put, ..read_through_n1(Instant(5)) };
        let by = adoptions.coordinator(report).expect("the report is on record");
        assert!(adoptions.check_answer(&write, 2, by).is_some());
    }

    #[test]
    fn a_quorum_of_old_replicas_is_reported_once_a_majority_of_them_has_moved_on() {
        let (old, new, mut adoptions) =
            (placement(1, &[1, 2, 3]), placement(2, &[2, 3, 4]), Adoptions::new(4));
        for (host, placement, at) in [(0, &old, 1), (1, &old, 1), (2, &old, 1), (1, &new, 10), (2, &new, 20)]
        {
            assert!(adoptions.note(host, Some(placement), Instant(at)).is_none());
        }
        let is_reported = |adoptions: &Adoptions, start, replicas| {
            let by = Coordinator { host: 0, at: Instant(40) };
            adoptions.check_answer(&read_through_n1(Instant(start)), replicas, by).is_some()
        };
        assert!(is_reported(&adoptions, 25, 2));
        assert!(!is_reported(&adoptions, 25, 1), "the coordinator is itself a replica");
        assert!(!is_reported(&adoptions, 15, 2), "n3 may have responded before it adopted the layout");
        adoptions.note(2, Some(&old), Instant(30));
        assert!(
            !is_reported(&adoptions, 25, 2),
            "n3 may have responded after it was restored from an old copy"
        );
    }
}
