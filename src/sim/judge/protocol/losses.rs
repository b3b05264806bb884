//! [`Losses`]: checks the precautions against lost and outdated disks.
//!
//! A node with a new disk must not answer for a key until it has the other replicas' data, because it may be the only
//! node that two quorums share. A node on an old copy of its disk depends on its peers to tell it so.

use std::format;

use super::subject::Subject;
use crate::base::bytes::Bytes;
use crate::base::id::{Generation, NodeId};
use crate::base::sorted::SortedMap;
use crate::base::time::Duration;
use crate::causal::siblings::{Siblings, Version};
use crate::member::gossip::{Card, Gossip};
use crate::node::cluster::testimony::Testimony;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::ghost::newest_placement;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::stable::StableStorage;
use crate::sim::world::fault::FaultKind;
use crate::sim::world::host::host_of;
use crate::sim::world::observation::Observation;

#[derive(Clone, Debug, Default, Hash)]
pub struct Losses {
    /// For each host whose node has started on an empty disk, the placement and the other disks at that moment.
    wiped: SortedMap<usize, (Placement, StableStorage)>,
    /// The last generation of each node that has reported checking its disk against a mark.
    checked: SortedMap<NodeId, Generation>,
    /// For each host and peer, the last generation of the peer to which the host has replied.
    greeted: SortedMap<(usize, NodeId), Generation>,
    /// For each host and peer, the generation of the mark that the host last returned, and that of its recipient.
    returned: SortedMap<(usize, NodeId), (Generation, Generation)>,
}

impl Losses {
    pub fn started(&mut self, node: &Subject) {
        let Subject { world, stable, host, .. } = *node;
        if world.hosts()[host].replaced != Some(world.now()) {
            return;
        }
        self.wiped.remove(&host);
        // Only a new disk has no earlier generation. On an old copy, a node cannot know yet that data is missing.
        let placement = newest_placement(world).filter(|_| node.node.sender().generation.count == 1);
        if let Some(placement) =
            placement.filter(|it| !it.history().is_changing() && !world.scenario().may_force())
        {
            self.wiped.insert(host, (placement.clone(), stable.clone()));
        }
    }

    /// Checks that a node that has lost its disk shows every value that another replica has held ever since.
    pub fn showed<'a>(
        &self,
        reply: impl Fn() -> Option<(&'a Bytes, &'a Siblings)>,
        node: &Subject,
    ) -> Option<Finding> {
        let ((before, disks), (key, shown)) = (self.wiped.get(&node.host)?, reply()?);
        let replicas = before.replicas(slot_of(key));
        // The next layout records the new disk. After a further one, the slot may have been elsewhere.
        let is_unmoved = node.node.placement()?.id().version <= before.id().version + 1
            && replicas.contains(&node.node.id())
            && node.node.replicas(key) == replicas;
        let mut sources = replicas.iter().filter(|_| is_unmoved).filter_map(|&replica| host_of(replica));
        sources.find_map(|host| {
            let had = disks.clock(host, key).filter(|&had| !shown.clock().descends(had))?;
            let source =
                Subject::on(host, node.world, node.ghost, node.stable).filter(Subject::has_lost_nothing)?;
            let held = source.node.reader(&node.world.hosts()[host].disk).read(key).ok()?;
            // A register's state may yield to one with a higher ballot but a lower revision.
            let is_missing = |it: &&Version| {
                it.value.is_some()
                    && had.covers(it.dot)
                    && !shown.clock().covers(it.dot)
                    && shown.ballot().is_none()
            };
            let dot = held.versions().iter().find(is_missing)?.dot;
            let deed = format!(
                "answered for {key:?} on a new disk, but lacked the write {dot}, which n{} has",
                host + 1
            );
            Some(node.finding("answered-before-the-rebuild", Some(key), &deed).on_host(host))
        })
    }

    /// Checks that a node's first reply to a restarted peer returns the mark that it has stored for that peer.
    pub fn gossiped(
        &mut self,
        to: usize,
        gossip: &Gossip,
        testimony: Testimony,
        node: Option<&Subject>,
    ) -> Option<Finding> {
        let Card { node: sender, generation, .. } = gossip.sender.card;
        if testimony.has_checked {
            self.checked.insert(sender, generation);
        }
        let (node, asker) = (node?, &gossip.others.first().filter(|_| !gossip.wants_reply)?.card);
        if host_of(asker.node) != Some(to) || node.world.observations().iter().any(rules_out_a_mark) {
            return None;
        }
        let pair = (node.host, asker.node);
        self.returned.extend(testimony.earlier.map(|mark| (pair, (mark.generation, asker.generation))));
        let is_first = self.greeted.insert(pair, asker.generation) != Some(asker.generation);
        let is_due = is_first
            && asker.generation.count > 1
            && testimony.earlier.is_none()
            && self.checked.get(&asker.node) != Some(&asker.generation);
        // Read errors can hide a mark at startup, and an unsynced write may have deleted it.
        if !is_due || node.world.hosts()[node.host].hurt || !node.has_lost_nothing() || !node.is_synced() {
            return None;
        }
        let mark = node.after_kill()?.mark(asker.node)?;
        // A new disk or an old copy repeats generation numbers. Once another generation has checked the mark, the node
        // drops it from memory only, and a former member sends no new mark to replace the one on disk.
        let has_checked = |&it: &Generation| {
            it.count >= mark.generation.count && it != mark.generation
                || self.returned.get(&pair) == Some(&(mark.generation, it))
        };
        if self.checked.get(&asker.node).is_some_and(has_checked) {
            return None;
        }
        // If the asker has restarted again, its successor may have replaced its entry in `checked`.
        node.world.hosts()[to].node.as_ref().filter(|it| it.sender().generation == asker.generation)?;
        let deed = || format!("did not tell the restarted {} how far its log had been durable", asker.node);
        (mark.generation.count.checked_add(1) == Some(asker.generation.count))
            .then(|| node.finding("mark-withheld", None, &deed()).on([asker.node]))
    }
}

/// Returns whether `seen` shows that the gossip of the current step is not an ordinary reply.
fn rules_out_a_mark(seen: &Observation) -> bool {
    match seen {
        // A reply to a frame from an earlier process only tells that process to stop.
        Observation::Reached { fact, .. } => *fact == Fact::StaleFrame,
        // The step is a gossip round, whose messages to the node's watchers look like replies.
        Observation::Sent { message: Message::Gossip(gossip) | Message::Attested(gossip, _), .. } => {
            gossip.wants_reply
        }
        _ => false,
    }
}

/// Checks that a node on an intact disk outwaits read errors before it gives up the unreadable parts of a table.
pub fn rewrites(node: &Subject) -> Option<Finding> {
    // The margin allows for a clock that runs fast.
    let wait = Duration::from_millis(node.machine().config().limits.read_errors_millis / 2);
    let is_hasty = node.ghost.is_quiet()
        && !node.world.has_failed_reads(node.host, wait)
        && !node.may_suffer(FaultKind::Clock);
    let deed =
        format!("began to rewrite an intact table, although reads had not been failing for even {wait}");
    is_hasty.then(|| node.finding("rewritten-in-haste", None, &deed))
}
