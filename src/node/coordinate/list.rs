//! Coordinates key listings: asks the replicas of a range of slots for the keys in those slots and merges the returned
//! pages.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{ClientTag, NodeId, OpId, Slot};
use crate::base::limits::SLOTS;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::node::context::Context;
use crate::node::coordinate::answer::{Asker, answer};
use crate::node::coordinate::route::Route;
use crate::node::fact::Fact;
use crate::node::listing::{KeyPage, ListRange, Listed, PAGE_MAX};
use crate::node::message::Message;
use crate::node::request::{Outcome, Rejection};
use crate::quorum::need::{Demand, Knob, Shortfall, shortfall};
use crate::quorum::tally::Level;
use crate::repair::refetch::Place;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;

/// The maximum number of nodes queried for one page. This limit bounds the number of slots that a page covers. Without
/// the limit, every page of a listing could involve all the nodes in a large cluster.
const NODES_MAX: usize = 16;
/// A page may span this many times as many slots as the previous one suggests.
const MARGIN: u64 = 4;
/// The maximum number of concurrent listings per node. Each listing holds up to [`NODES_MAX`] pages in memory.
const OPEN_MAX: usize = 64;
/// The delay before a listing resends a request. A page takes much longer to read than a single key.
const REPEAT_AFTER: Duration = Duration::from_millis(100);

/// The listings that this node coordinates.
#[derive(Clone, Debug, Default, Hash)]
pub struct Listings {
    open: SortedMap<OpId, OpenListing>,
    /// The number of slots that the latest page spanned, and its size in keys; `None` if that page was not full.
    density: Option<(u16, u16)>,
}

#[derive(Clone, Debug, Hash)]
struct OpenListing {
    tag: ClientTag,
    range: ListRange,
    /// The nodes that have not replied yet.
    waits_for: SortedSet<NodeId>,
    /// The nodes that are known to keep hints.
    keepers: Vec<NodeId>,
    pages: SortedMap<NodeId, KeyPage>,
    started: Instant,
    deadline: Instant,
    late: Instant,
}

impl Listings {
    /// Starts collecting a page of up to `max` keys, beginning at `from`.
    pub fn begin(&mut self, tag: ClientTag, from: Place, max: u16, ctx: &mut Context) {
        if let Err(why) = self.ask(tag, from, max, ctx) {
            answer(Asker::Client(tag), Outcome::Rejected(why), ctx);
        }
    }

    fn ask(&mut self, tag: ClientTag, from: Place, max: u16, ctx: &mut Context) -> Result<(), Rejection> {
        let placement = ctx.placement.ok_or(Rejection::Forming)?;
        if self.open.len() >= OPEN_MAX {
            ctx.fact(Fact::OperationsFull);
            return Err(Rejection::Overloaded);
        }
        let max = max.clamp(1, PAGE_MAX);
        let (to, mut nodes) = reach(placement, from.0, self.horizon(from.0, max), ctx)?;
        let keepers = keepers(placement, from.0, to, ctx);
        nodes.extend(&keepers);
        let range = ListRange { from, to, max };
        debug_assert!(range.is_valid(), "the range must be valid, or replicas will reject it");
        let deadline = ctx.now.mono + ctx.config.consistency.timeout;
        let op = ctx.begin_op(deadline);
        let late = ctx.wait(op, ctx.responses.read_patience());
        let (pages, started) = (SortedMap::new(), ctx.now.mono);
        let listing = OpenListing { tag, range, waits_for: nodes, keepers, pages, started, deadline, late };
        listing.send(op, ctx);
        self.open.insert(op, listing);
        Ok(())
    }

    /// Returns a slot that a page of `max` keys will hardly reach. The replicas of later slots would read their pages
    /// in vain.
    fn horizon(&self, from: Slot, max: u16) -> Slot {
        let span = self.density.map_or(SLOTS.into(), |(slots, keys)| {
            (MARGIN * u64::from(slots) * u64::from(max)).div_ceil(keys.into())
        });
        Slot((u64::from(from.0) + span).min(SLOTS.into()) as u16)
    }

    /// Handles a page of keys from a node. The page is `None` if the node could not read its disk.
    pub fn on_listed(&mut self, op: OpId, node: NodeId, page: Option<KeyPage>, ctx: &mut Context) {
        let Some(listing) = self.open.get_mut(&op) else { return ctx.fact(Fact::FetchLate) };
        // Ignore a page that ends where it started; otherwise, the client would request the same page forever.
        let page = page.filter(|page| page.next.as_ref().is_none_or(|next| *next > listing.range.from));
        if listing.waits_for.remove(&node) {
            listing.pages.extend(page.map(|page| (node, page)));
        }
        let expects_more = listing.waits_for.iter().any(|&node| ctx.responds(node));
        if listing.waits_for.is_empty() || !expects_more && listing.check(ctx).is_ok() {
            self.end(op, ctx);
        }
    }

    /// If a majority of each slot's replicas have replied, completes the listing without waiting for late nodes,
    /// although a node that keeps hints gets a quarter of the timeout. Otherwise, resends the request to the late
    /// nodes, in case a frame was lost.
    pub fn hurry(&mut self, op: OpId, ctx: &mut Context) {
        let Some(listing) = self.open.get_mut(&op) else { return };
        let waited = ctx.now.mono.since(listing.started);
        let is_awaited = |node: &NodeId| listing.waits_for.contains(node) && ctx.responds(*node);
        let awaits_hints =
            waited < ctx.config.consistency.timeout.divided(4) && listing.keepers.iter().any(is_awaited);
        if !awaits_hints && listing.check(ctx).is_ok() {
            // The next page must not wait for the same keepers again.
            for node in
                Vec::from_iter(listing.keepers.iter().copied().filter(|it| *it != ctx.me() && is_awaited(it)))
            {
                ctx.note_absent(node, listing.started);
            }
            return self.end(op, ctx);
        }
        if waited >= REPEAT_AFTER {
            listing.send(op, ctx);
        }
        listing.late = ctx.wait(op, waited);
    }

    /// Completes a listing. The client receives the keys collected so far, or an error if too few replicas have
    /// replied.
    pub fn end(&mut self, op: OpId, ctx: &mut Context) {
        let Some(listing) = self.open.remove(&op) else { return };
        ctx.end_op(op, listing.deadline);
        ctx.end_wait(op, listing.late);
        let (asker, ListRange { from: (first, _), max, .. }) = (Asker::Client(listing.tag), &listing.range);
        self.density =
            listing.reached().map(|(last, _)| (last.0.saturating_sub(first.0).saturating_add(1), *max));
        let outcome = match listing.check(ctx) {
            Ok(()) => Outcome::Listed(Box::new(listing.merged(ctx))),
            Err(why) => Outcome::Rejected(why),
        };
        answer(asker, outcome, ctx);
    }

    /// Restarts all listings under a new layout. The nodes that were asked may have refused, or given up their slots.
    pub fn relocate(&mut self, ctx: &mut Context) {
        for (op, listing) in core::mem::take(&mut self.open) {
            ctx.end_op(op, listing.deadline);
            ctx.end_wait(op, listing.late);
            self.begin(listing.tag, listing.range.from, listing.range.max, ctx);
        }
    }

    /// Abandons all listings on shutdown.
    pub fn abandon(&mut self) -> impl Iterator<Item = (OpId, Asker, Outcome)> {
        let open = core::mem::take(&mut self.open).into_iter();
        open.map(|(op, listing)| (op, Asker::Client(listing.tag), Outcome::Rejected(Rejection::Stopping)))
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }
}

impl OpenListing {
    fn send(&self, op: OpId, ctx: &mut Context) {
        for &node in &self.waits_for {
            ctx.send(node, Message::List { op, range: Box::new(self.range.clone()) });
        }
    }

    /// Returns an error unless enough replicas of every slot have replied.
    fn check(&self, ctx: &Context) -> Result<(), Rejection> {
        let placement = ctx.placement.ok_or(Rejection::Forming)?;
        let short = runs(placement, self.range.from.0, self.range.to)
            .find_map(|slot| lacks_majority(placement, slot, |node| self.pages.contains_key(&node), ctx));
        short.map_or(Ok(()), |short| Err(Rejection::timeout(short)))
    }

    /// Returns whether a replica that should have a key has left it out of its page. The replica may merely be behind,
    /// but it may also have swept the key's tombstone.
    fn is_omitted(&self, (slot, key): &Place, ctx: &Context) -> bool {
        let Some(placement) = ctx.placement else { return false };
        let filled = placement.replicas(*slot).iter().filter(|&&node| !placement.gains(node, *slot));
        filled.filter_map(|node| self.pages.get(node)).any(|page| {
            page.entries
                .binary_search_by(|entry| (slot_of(&entry.key), &entry.key).cmp(&(*slot, key)))
                .is_err()
        })
    }

    /// Returns the earliest position at which a page is cut short.
    fn reached(&self) -> Option<Place> {
        self.pages.values().filter_map(|page| page.next.clone()).min()
    }

    /// Merges the pages up to the last position that all of them cover.
    fn merged(self, ctx: &Context) -> Listed {
        let end = (self.range.to, Bytes::default());
        let reached = self.reached().unwrap_or(end);
        let (mut last, mut disputed) = (SortedMap::<Place, _>::new(), SortedSet::new());
        for entry in self.pages.values().flat_map(|page| page.entries.iter().cloned()) {
            let (place, news) = ((slot_of(&entry.key), entry.key), (entry.stamp, entry.holds));
            if place < reached {
                let known = last.entry(place.clone()).or_insert(news);
                disputed.extend((known.1 != news.1).then_some(place.1));
                *known = (*known).max(news);
            }
        }
        for (place, _) in
            last.iter().filter(|(place, (_, holds))| holds.is_some() && self.is_omitted(place, ctx))
        {
            disputed.insert(place.1.clone());
        }
        let live = last.into_iter().filter_map(|((_, key), (_, holds))| Some((key, holds?)));
        Listed {
            keys: live.collect(),
            disputed: disputed.into_iter().collect(),
            next: Some(reached).filter(|(slot, _)| slot.0 < SLOTS),
        }
    }
}

/// Returns some of the nodes that keep hints for the replicas of slots `from..to`. The hints may contain acknowledged
/// writes that have not yet reached any replica.
fn keepers(placement: &Placement, from: Slot, to: Slot, ctx: &Context) -> Vec<NodeId> {
    let known = ctx.view.keepers();
    if known.is_empty() {
        return Vec::new();
    }
    let targets: SortedSet<NodeId> =
        runs(placement, from, to).flat_map(|slot| placement.replicas(slot).iter().copied()).collect();
    let keepers = known.of(targets).into_iter().filter(|&node| ctx.responds(node));
    keepers.take(ctx.config.limits.keepers_asked).collect()
}

/// Splits `from..to` into runs of slots with the same replicas and returns the first slot of each run.
pub fn runs(placement: &Placement, from: Slot, to: Slot) -> impl Iterator<Item = Slot> {
    let within = placement.runs().filter(move |run| run.end > from.0 && run.start < to.0);
    within.map(move |run| Slot(run.start).max(from))
}

/// Returns the shortfall if the eligible nodes do not form a majority of a slot's replicas under every layout in force.
fn lacks_majority(
    placement: &Placement,
    slot: Slot,
    counts: impl Fn(NodeId) -> bool,
    ctx: &Context,
) -> Option<Shortfall> {
    let replicas = Route { placement, slot, zone: ctx.zone() }.replicas();
    let need = replicas.need(Level::Quorum).expect("every set of replicas has a majority");
    shortfall(&[Demand { knob: Knob::R, need }], |_| replicas.mask(&counts))
}

/// Returns the end of the slot range that a page starting at `from` can cover, along with the range's usable replicas.
/// Silent replicas are included, because a single late reply is enough to mark a node as silent. The slots beyond the
/// `horizon` are included only as long as they need no further nodes.
fn reach(
    placement: &Placement,
    from: Slot,
    horizon: Slot,
    ctx: &Context,
) -> Result<(Slot, SortedSet<NodeId>), Rejection> {
    let mut nodes = SortedSet::new();
    for slot in runs(placement, from, Slot(SLOTS)) {
        if let Some(short) = lacks_majority(placement, slot, |node| ctx.usable(node), ctx) {
            // Keys in the preceding slots can still be listed.
            return if nodes.is_empty() { Err(Rejection::unavailable(short)) } else { Ok((slot, nodes)) };
        }
        let usable: Vec<NodeId> =
            placement.replicas(slot).iter().copied().filter(|&node| ctx.usable(node)).collect();
        let more = usable.iter().filter(|node| !nodes.contains(*node)).count();
        if !nodes.is_empty() && (nodes.len() + more > NODES_MAX || more > 0 && slot >= horizon) {
            return Ok((slot, nodes));
        }
        nodes.extend(usable);
    }
    Ok((Slot(SLOTS), nodes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{Bench, ME};

    #[test]
    fn a_node_that_keeps_hints_for_a_replica_is_also_queried() {
        let mut bench = Bench::new(40);
        let reaches = |bench: &mut Bench, slot| {
            bench
                .act(|_, ctx| reach(ctx.placement.expect("a layout exists"), slot, Slot(SLOTS), ctx))
                .expect("all nodes respond")
                .1
        };
        let slot = (0..SLOTS).map(Slot).find(|&slot| !reaches(&mut bench, slot).contains(&ME));
        let slot = slot.expect("a page covers at most 16 of the 40 nodes");
        let replica = bench.placement.replicas(slot)[0];
        let asks = |bench: &mut Bench| {
            bench.act(|_, ctx| Listings::default().begin(ClientTag(1), (slot, Bytes::default()), 10, ctx));
            bench.sent().iter().any(|(node, _)| *node == ME)
        };
        assert!(!asks(&mut bench));
        bench.view.keep_for(alloc::vec![replica]);
        assert!(asks(&mut bench));
    }

    #[test]
    fn after_a_full_page_only_the_replicas_of_the_next_slots_are_queried() {
        let (mut bench, mut listings) = (Bench::new(12), Listings::default());
        let mut asks = |next: Option<Place>| {
            bench.act(|_, ctx| listings.begin(ClientTag(1), (Slot(0), Bytes::default()), 10, ctx));
            let sent = bench.sent();
            for (node, message) in &sent {
                let (op, page) =
                    (message.op().expect("a request"), KeyPage { entries: Vec::new(), next: next.clone() });
                bench.act(|_, ctx| listings.on_listed(op, *node, Some(page), ctx));
            }
            sent.len()
        };
        assert_eq!([asks(Some((Slot(0), "key".into()))), asks(None), asks(None)], [12, 3, 12]);
    }
}
