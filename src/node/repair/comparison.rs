//! [`Comparison`]: proves for a [sweep](crate::node::repair::tombstones) that this node has every write that the other
//! replicas had when the comparison began.
//!
//! Equal hashes are the cheapest proof. However, if clients write to a group of slots more often than once per network
//! delay, its hashes never match. After a while, the node therefore fetches the slots that still differ.

use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::message::{Message, NO_REPLY};
use crate::node::repair::tag;
use crate::node::repair::transfer::Transfer;
use crate::node::replica::store::StoreError;
use crate::node::replica::{Replica, keyspace, note_error};
use crate::repair::exchange::{self, Exchange, TransferPage};
use crate::repair::merkle::{GROUPS, slots_of};
use crate::ring::placement::Placement;
use crate::ring::slots::SlotSet;
use crate::storage::Position;

/// The least number of exchange rounds before a fetch. Repair sends only the keys that differ, so it goes first.
const ROUNDS_BEFORE_FETCH: u64 = 8;
/// A fetch also waits for `sweep_every` divided by this number. A longer wait might not fit between two restarts.
const WAITS_PER_SWEEP: u64 = 4;

#[derive(Clone, Debug, Hash)]
pub struct Comparison {
    /// Distinguishes the replies from those to an earlier run, which may have compared data that it then lost.
    pub tag: OpId,
    pub series: u32,
    pub began: Instant,
    /// For each replica, the groups of slots whose data may still differ (one bit per group).
    left: SortedMap<NodeId, u128>,
    /// The time at which this node last sent its hashes to the remaining replicas.
    asked: Option<Instant>,
    /// The time of the first reply that reported a difference, since the start or since a fetch has failed.
    differs_since: Option<Instant>,
    fetch: Option<Box<Transfer>>,
    /// The replicas that lacked one of this node's old writes during the fetch.
    behind: SortedSet<NodeId>,
    /// The log position that covers the compared data.
    position: Position,
    /// Whether `position` also covers the note that this node has compared the series.
    is_recorded: bool,
}

impl Comparison {
    pub fn new(series: u32, placement: &Placement, replica: &Replica, ctx: &mut Context) -> Comparison {
        let left = placement.partners(ctx.me()).map(|node| (node, u128::MAX)).collect();
        let (tag, position) = (ctx.begin_question(), replica.store.appended());
        Comparison {
            tag,
            series,
            began: ctx.now.mono,
            left,
            asked: None,
            differs_since: None,
            fetch: None,
            behind: SortedSet::new(),
            position,
            is_recorded: false,
        }
    }

    /// Returns whether no differences remain and the result is on disk, along with the compared data.
    pub fn is_complete(&self, replica: &Replica) -> bool {
        self.is_recorded && self.position <= replica.store.engine.durable()
    }

    /// Sends the requests that are due. The node's trees must match its data.
    pub fn round(&mut self, placement: &Placement, replica: &mut Replica, ctx: &mut Context) {
        let (now, every) = (ctx.now.mono, ctx.config.retry_every());
        if !self.left.is_empty() && self.asked.is_none_or(|asked| now.since(asked) >= every) {
            self.send_hashes(placement, replica, ctx);
        }
        if self.left.is_empty() {
            return self.record(replica, ctx);
        }
        let patience =
            every.saturating_mul(ROUNDS_BEFORE_FETCH).max(ctx.config.sweep_every.divided(WAITS_PER_SWEEP));
        if self.fetch.is_none() && self.differs_since.is_some_and(|since| now.since(since) >= patience) {
            let me = ctx.me();
            let sources =
                self.left.iter().map(|(&node, &groups)| (node, shared_slots(groups, (node, me), placement)));
            self.fetch = Some(Box::new(Transfer::of_differences(sources, placement, ctx)));
            self.behind.clear();
            ctx.fact(Fact::SweepFetched);
        }
        self.fetch.iter_mut().for_each(|fetch| fetch.throttle.adapt());
        self.ask(replica, ctx);
    }

    /// Logs the result, because the node must keep [late frames](crate::node::repair::late_frames) out even after a
    /// restart. If the disk is full, the next round retries.
    fn record(&mut self, replica: &mut Replica, ctx: &mut Context) {
        if self.is_recorded {
            return;
        }
        let series = self.series.max(replica.store.note(keyspace::COMPARED, ctx.disk).unwrap_or(0));
        if let Ok((_, position)) = replica.store.write(keyspace::COMPARED, &series, ctx.disk) {
            (self.position, self.is_recorded) = (position, true);
        }
    }

    fn send_hashes(&mut self, placement: &Placement, replica: &Replica, ctx: &mut Context) {
        let (me, layout, series) = (ctx.me(), placement.id().number(), self.series);
        (self.asked, self.position) = (Some(ctx.now.mono), replica.store.appended());
        self.left.retain(|&node, left| {
            let hashes = exchange::hashes(&replica.store.forest, *left, &placement.shared(node, me));
            *left = hashes.iter().fold(0, |groups, &(group, _)| groups | 1 << group);
            if *left > 0 {
                ctx.send_tagged(
                    node,
                    tag::addressed(self.tag, node),
                    Exchange::Census { layout, series, hashes },
                );
            }
            *left > 0
        });
    }

    /// Requests the pages that are due.
    pub fn ask(&mut self, replica: &Replica, ctx: &mut Context) {
        if let (Some(fetch), Some(forest)) = (&mut self.fetch, replica.store.exact_forest()) {
            fetch.ask(Some(forest), &replica.store.ingestion, ctx);
        }
    }

    /// Records that a replica had the same data in the given groups as this node had when it sent its hashes.
    pub fn on_agreed(&mut self, from: NodeId, groups: u128, now: Instant) {
        let Some(left) = self.left.get_mut(&from) else { return };
        *left &= !groups;
        if *left == 0 {
            self.left.remove(&from);
            self.fetch.iter_mut().for_each(|fetch| fetch.give_up(from));
        } else {
            self.differs_since.get_or_insert(now);
        }
    }

    /// Records that this node's present data in the given groups includes a replica's.
    pub fn on_matched(&mut self, from: NodeId, groups: u128, replica: &Replica, now: Instant) {
        self.position = replica.store.appended();
        self.on_agreed(from, groups, now);
    }

    /// Returns the replicas whose data may still differ.
    pub fn left(&self) -> impl Iterator<Item = NodeId> {
        self.left.keys().copied()
    }

    /// Returns whether this node is fetching the slots that differ.
    pub fn fetches(&self) -> bool {
        self.fetch.is_some()
    }

    /// Merges a page of the fetch. If either node cannot read some of the data, or if the source lacks an old write, a
    /// later fetch starts over.
    pub fn on_page(&mut self, from: NodeId, page: TransferPage, replica: &mut Replica, ctx: &mut Context) {
        let (Some(fetch), is_intact) = (&mut self.fetch, page.content.unknown.is_empty()) else { return };
        let Some(entries) = fetch.take(from, page, replica.store.engine.delay(), ctx) else {
            return ctx.fact(Fact::ContentIgnored);
        };
        let is_last = fetch.compared().question(from).is_none();
        let merged =
            entries.iter().try_for_each(|(key, siblings)| self.reconcile(from, key, siblings, replica, ctx));
        let is_in_vain = is_last && self.behind.contains(&from);
        if merged.inspect_err(|&error| note_error(error, ctx)).is_err() || !is_intact || is_in_vain {
            (self.fetch, self.differs_since) = (None, None);
        } else if is_last {
            self.on_matched(from, u128::MAX, replica, ctx.now.mono);
        }
        self.ask(replica, ctx);
    }

    /// Merges a replica's copy of `key`, and sends back any old write that it lacks. That replica may have ended its
    /// own comparison before this node received the write in a [late frame](crate::node::repair::late_frames).
    fn reconcile(
        &mut self,
        from: NodeId,
        key: &Bytes,
        theirs: &Siblings,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), StoreError> {
        replica.merge(key, theirs, ctx)?;
        let unswept = replica.store.floor_of(key)..self.series;
        let is_missing = |&dot: &Dot| unswept.contains(&dot.series()) && !theirs.clock().covers(dot);
        let is_behind = replica.store.look_at(key, ctx.disk, |held| {
            held.ballot().is_none()
                && held.clock().entries().iter().chain(held.clock().cloud()).any(is_missing)
        })?;
        if is_behind {
            self.behind.insert(from);
            let siblings = Arc::new(replica.store.load(key, ctx.disk)?);
            if !replica.withholds(key, &siblings) {
                ctx.send(from, Message::Store { op: NO_REPLY, key: key.clone(), siblings, early: false });
            }
        }
        Ok(())
    }
}

/// Returns the slots in `groups` that both nodes replicate.
fn shared_slots(groups: u128, (one, other): (NodeId, NodeId), placement: &Placement) -> SlotSet {
    let (is_shared, mut slots) = (placement.shared(one, other), SlotSet::default());
    let all = (0..GROUPS).filter(|&group| groups >> group & 1 == 1).flat_map(slots_of);
    all.filter(|&slot| is_shared(slot)).for_each(|slot| slots.insert(slot));
    slots
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{Bench, written};
    use crate::repair::refetch::Content;
    use core::assert_matches;

    /// A reply without the tag would be ignored.
    #[test]
    fn a_request_has_a_tag_even_if_the_peer_has_sent_no_frame_yet() {
        let (mut bench, peer) = (Bench::new(2), NodeId(2));
        let placement = bench.placement.clone();
        bench.view.note_version(peer, None);
        let mut comparison = bench.act(|replica, ctx| Comparison::new(2, &placement, replica, ctx));
        bench.act(|replica, ctx| comparison.round(&placement, replica, ctx));
        let sent = bench.sent();
        assert_matches!(sent[..], [(_, Message::Tagged(tag, _))] if tag::is_for(tag, peer));
    }

    #[test]
    fn a_fetch_counts_once_it_is_durable_and_only_if_its_source_could_read_everything() {
        for is_intact in [true, false] {
            let (mut bench, peer) = (Bench::new(2), NodeId(2));
            let placement = bench.placement.clone();
            let mut comparison = bench.act(|replica, ctx| Comparison::new(2, &placement, replica, ctx));
            comparison.on_agreed(peer, 0, bench.now.mono);
            bench.pass(bench.shared.config.sweep_every);
            bench.act(|replica, ctx| comparison.round(&placement, replica, ctx));
            let Some((_, Message::Exchange(request))) = bench.sent().pop() else { panic!("no request") };
            let Exchange::Transfer { pass, part, .. } = *request else { panic!("{request:?}") };
            let unknown = (!is_intact).then(|| part.clone()).into_iter().collect();
            let entries = [("key".into(), written("value").into())].into();
            let content = Content { part, entries, unknown, next: None, may_pass: false };
            let page = TransferPage { pass, content, swept: 0, is_strained: false };
            bench.act(|replica, ctx| comparison.on_page(peer, page, replica, ctx));
            bench.act(|replica, ctx| comparison.round(&placement, replica, ctx));
            assert!(!comparison.is_complete(&bench.replica));
            bench.sync();
            assert_eq!(comparison.is_complete(&bench.replica), is_intact);
        }
    }
}
