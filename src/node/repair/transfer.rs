//! [`Transfer`]: the requests that a node uses to fetch entire slots from their other replicas (the *sources*).
//!
//! Any source may have a write that the other sources lack, so the node has to query several sources. Most of the
//! sources' data is identical, though, so a transfer makes two passes:
//!
//! 1. The *copy* fetches each slot from one source. This pass does not guarantee completeness, so it may skip
//!    unresponsive sources.
//! 2. The *comparison* requests each slot from all sources.
//!
//! Every request lists the Merkle roots of the data that the node already has, and a source omits the slots whose roots
//! match ([`Wanted`]). The comparison therefore usually moves almost no data, and the same is true of a transfer that
//! restarts after a crash.
//!
//! A large copy [bypasses the log](Ingestion), so that the node writes most bytes to disk only once.
//!
//! The node keeps at most one request outstanding per source. If client requests slow down, it pauses between pages and
//! lets the sources take turns ([`Throttle`]). It also pauses if its own disk cannot keep up.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::base::limits::{PerReplica, SLOTS};
use crate::base::sorted::{OrderBy, SortedMap};
use crate::base::time::{Duration, Instant};
use crate::causal::siblings::Siblings;
use crate::member::gossip::TransferProgress;
use crate::node::context::Context;
use crate::node::message::Message;
use crate::node::repair::forecast::{Forecast, WHOLE};
use crate::node::repair::tag;
use crate::node::repair::throttle::{Throttle, page_bytes_max};
use crate::node::replica::ingest::Ingestion;
use crate::node::timer::Timer;
use crate::repair::exchange::{Exchange, TransferPage};
use crate::repair::merkle::Forest;
use crate::repair::refetch::{Part, Place, Refetch};
use crate::repair::wanted::Wanted;
use crate::ring::placement::Placement;
use crate::ring::slots::SlotSet;

/// The copy pass's share of the reported progress.
const COPY_SHARE: u64 = WHOLE / 100 * 95;
/// The number of consecutive slots that the copy pass tries to fetch from the same source. A source can skip a long
/// stretch of unwanted slots but has to read through a short one.
const STRETCH: u16 = 256;
/// The difference in load, in percentage points, up to which two sources count as equally busy.
const SIMILAR_LOAD: u8 = 25;
/// The size in bytes at which a transfer counts as large.
const LARGE: u64 = 1 << 20;
/// When the engine asks writers to wait, a full page counts as this many writes. At the longest delay, all sources
/// together send about 8 MB per second.
const DELAYS_PER_PAGE: u64 = 32;
/// A transfer starts to ingest once it has received this fraction of a batch.
const INGESTS_FROM: u64 = 16;
/// The approximate size of a key's clock, dots and timestamps, in bytes.
pub const ENTRY_OVERHEAD: usize = 64;
/// The longest wait for a page that is known to be slow, as a multiple of `suspect_after`.
const PATIENCE_MAX: u64 = 8;
/// The copy pass waits for silent sources for the time that it has run, divided by this number.
const GRACE_SHARE: u64 = 8;
const GRACE_MAX: Duration = Duration::from_secs(300);
/// The longest time for which a request holds up those to other sources, in case its source is distant or silent.
const TURN_MAX: Duration = Duration::from_millis(2);

#[derive(Clone, Debug, Hash)]
pub struct Transfer {
    /// The number of the layout that determines the sources.
    layout: u64,
    /// The copy pass, or `None` once it has completed.
    copy: Option<Pass>,
    comparison: Pass,
    /// The slots at which the copy pass switches from one source to another.
    borders: Vec<Slot>,
    /// Whether the next requests are waiting for an ingestion.
    pub is_held_back: bool,
    /// Whether the comparison may send requests. The copy proves nothing, so it never has to wait.
    pub may_compare: bool,
    pub throttle: Throttle,
    forecast: Forecast,
    began: Instant,
    /// The arrival time of the last page.
    advanced: Instant,
    bytes: u64,
}

#[derive(Clone, Debug, Hash)]
struct Pass {
    /// Identifies this pass's pages. A delayed page from another pass may omit different slots.
    id: OpId,
    sources: SortedMap<NodeId, TransferSource>,
    refetch: Refetch,
}

#[derive(Clone, Debug, Default, Hash)]
struct TransferSource {
    slots: SlotSet,
    asked: Instant,
    /// The time from the first request for the last page until that page arrived.
    waited: Duration,
    /// The latest value of `waited` that is known not to include a lost frame.
    took: Duration,
    /// The earliest time for the next request. If no page has arrived by then, the request is a retry.
    due: Instant,
    /// The time of the first request since the last page.
    awaited: Option<Instant>,
    /// Whether the last page was large enough to delay clients. If so, the next request needs a turn.
    is_heavy: bool,
}

impl TransferSource {
    /// Returns when the outstanding request gives up its turn, or `None` if it has none.
    fn turn_ends(&self, now: Instant) -> Option<Instant> {
        self.awaited.filter(|_| self.is_heavy).map(|since| since + TURN_MAX).filter(|&end| now < end)
    }

    /// Sets the time of the next retry. A source that cannot ping this node answers every retry with a whole page, so
    /// needless retries make the following pages slower still.
    fn await_page(&mut self, ctx: &Context) {
        let Some(awaited) = self.awaited else { return };
        let longest = ctx.config.suspect_after;
        let backoff = self.asked.since(awaited).max(ctx.config.gossip_every.divided(2)).min(longest);
        let usual = self.took.saturating_mul(2).min(longest.saturating_mul(PATIENCE_MAX));
        self.due = self.asked + usual.max(backoff);
    }
}

pub fn everything() -> Part {
    Part { from: (Slot(0), Bytes::default()), to: (Slot(SLOTS), Bytes::default()) }
}

/// Returns the source from which to copy the run of slots that begins at `first`. `able` lists the candidates and how
/// busy they are. The least busy ones take turns.
fn choose(mut able: PerReplica<(NodeId, u8)>, first: Slot) -> Option<NodeId> {
    let least = able.iter().map(|&(_, busy)| busy).min()?;
    able.retain(|&mut (_, busy)| busy - least <= SIMILAR_LOAD);
    able.sort_unstable();
    able.get(usize::from(first.0 / STRETCH) % able.len()).map(|&(node, _)| node)
}

impl Pass {
    fn new(sources: SortedMap<NodeId, TransferSource>, ctx: &mut Context) -> Pass {
        // Pages go straight to the store, so the refetch holds no data.
        let refetch = Refetch::new([everything()].into(), sources.keys().copied().collect(), 0);
        Pass { id: ctx.begin_question(), sources, refetch }
    }

    /// Returns the sources to ask now, each with its next part. The sources that have waited longest get the turns that
    /// are free, out of `turns`.
    fn due(&self, turns: usize, ctx: &mut Context) -> Vec<(NodeId, Part)> {
        let now = ctx.now.mono;
        let due = self.sources.iter().filter(|&(&node, source)| source.due <= now && ctx.usable(node));
        let mut due: Vec<_> =
            due.filter_map(|(&node, _)| Some((node, self.refetch.question(node)?))).collect();
        due.order_by(|one, other| self.sources[&one.0].due.cmp(&self.sources[&other.0].due));
        let mut taken: Vec<Instant> = self.sources.values().filter_map(|it| it.turn_ends(now)).collect();
        due.retain(|(node, _)| {
            let source = &self.sources[node];
            if !source.is_heavy || source.awaited.is_some() {
                return true;
            }
            let free_at = taken.iter().copied().min().filter(|_| taken.len() >= turns);
            match free_at {
                Some(at) => ctx.timers.set(at, Timer::Transfer),
                None => taken.push(now + TURN_MAX),
            }
            free_at.is_none()
        });
        due
    }

    /// Returns the fraction of `whole` that corresponds to this pass's progress.
    fn share_of(&self, whole: u64) -> u64 {
        let reached = |&node| self.refetch.question(node).map_or(SLOTS, |part| part.from.0.0);
        let sum: u64 = self.sources.keys().map(reached).map(u64::from).sum();
        (whole * sum).checked_div(self.sources.len() as u64 * u64::from(SLOTS)).unwrap_or(whole)
    }
}

impl Transfer {
    /// Prepares to transfer each of this node's slots for which `is_wanted` returns true.
    pub fn new(is_wanted: impl Fn(Slot) -> bool, placement: &Placement, ctx: &mut Context) -> Transfer {
        let [mut one, mut all] = [const { SortedMap::<NodeId, TransferSource>::new() }; 2];
        let (me, mut borders, mut previous) = (ctx.me(), Vec::new(), None);
        for run in placement.runs().filter(|run| placement.owns(me, Slot(run.start))) {
            let first = Slot(run.start);
            let others = placement
                .replicas(first)
                .iter()
                .copied()
                .filter(|&node| node != me && !placement.history().disowns(node));
            // A member that has just been replaced is lost, but may not be suspected yet.
            let has_data = |node| !placement.gains(node, first) && !placement.layout().is_lost(node);
            let among = |is_able: &dyn Fn(NodeId) -> bool| {
                let able = others.clone().filter(|&node| is_able(node) && has_data(node));
                choose(able.map(|node| (node, ctx.view.standing(node).load.busy)).collect(), first)
            };
            // A new node may not have heard of a slot's sources yet. If the copy left the slot out, all of them would
            // send it during the comparison.
            let chosen = among(&|node| ctx.usable(node)).or_else(|| among(&|node| !ctx.view.is_down(node)));
            let wanted: Vec<u16> = run.filter(|&slot| is_wanted(Slot(slot))).collect();
            for slots in wanted.chunk_by(|slot, next| slot + 1 == *next) {
                let run = slots[0]..slots[0] + slots.len() as u16;
                borders
                    .extend((core::mem::replace(&mut previous, chosen) != chosen).then_some(Slot(run.start)));
                chosen
                    .into_iter()
                    .for_each(|node| one.entry(node).or_default().slots.insert_run(run.clone()));
                others.clone().for_each(|node| all.entry(node).or_default().slots.insert_run(run.clone()));
            }
        }
        let copy = Some(Pass::new(one, ctx));
        let all = all.into_iter().map(|(node, source)| (node, source.slots));
        Transfer { copy, borders, ..Transfer::of_differences(all, placement, ctx) }
    }

    /// Prepares a transfer without a copy pass, for slots whose data this node mostly has.
    pub fn of_differences(
        sources: impl Iterator<Item = (NodeId, SlotSet)>,
        placement: &Placement,
        ctx: &mut Context,
    ) -> Transfer {
        let sources = sources.map(|(node, slots)| (node, TransferSource { slots, ..Default::default() }));
        Transfer {
            layout: placement.id().number(),
            copy: None,
            comparison: Pass::new(sources.collect(), ctx),
            borders: Vec::new(),
            is_held_back: false,
            may_compare: true,
            throttle: Throttle::default(),
            forecast: Forecast::new(ctx.now.mono),
            began: ctx.now.mono,
            advanced: ctx.now.mono,
            bytes: 0,
        }
    }

    /// Returns, for each source, the position up to which this node is known to have all of that source's data.
    pub fn compared(&self) -> &Refetch {
        &self.comparison.refetch
    }

    /// Returns whether the copy pass is in progress and has found data to transfer.
    pub fn is_copying(&self) -> bool {
        self.copy.is_some() && self.bytes > 0
    }

    /// Returns whether the copy pass is in progress, whether or not it has found data yet.
    pub fn may_copy(&self) -> bool {
        self.copy.is_some()
    }

    /// Returns whether the keys of the latest page should be ingested.
    pub fn ingests(&self, ctx: &Context) -> bool {
        self.copy.is_some() && self.bytes > ctx.config.limits.ingested_bytes / INGESTS_FROM
    }

    /// Returns the places at which the copy pass may yet deliver keys that do not adjoin the preceding ones.
    pub fn gaps(&self) -> impl Iterator<Item = Place> {
        let asked = self
            .copy
            .iter()
            .flat_map(|copy| copy.refetch.open().filter_map(|node| copy.refetch.question(node)));
        let borders = self.borders.iter().map(|&slot| (slot, Bytes::default()));
        asked.map(|part| part.from).chain(borders)
    }

    /// Returns whether a source is down or has left its requests unanswered for `suspect_after`. A source that this
    /// node cannot reach is never declared down if other members can reach it.
    pub fn is_absent(&self, node: NodeId, ctx: &Context) -> bool {
        !ctx.usable(node) || self.silence(node, ctx) > ctx.config.suspect_after
    }

    /// Returns whether a source is down or has been silent for longer than even a slow page may take.
    pub fn is_hopeless(&self, node: NodeId, ctx: &Context) -> bool {
        !ctx.usable(node) || self.silence(node, ctx) > ctx.config.suspect_after.saturating_mul(PATIENCE_MAX)
    }

    fn silence(&self, node: NodeId, ctx: &Context) -> Duration {
        let awaited = self.comparison.sources.get(&node).and_then(|source| source.awaited);
        awaited.map_or(Duration::ZERO, |since| ctx.now.mono.since(since))
    }

    /// Returns whether a page answers the comparison's outstanding request to `from`.
    pub fn compares(&self, from: NodeId, page: &TransferPage) -> bool {
        page.pass == tag::addressed(self.comparison.id, from)
            && self.compared().question(from).as_ref() == Some(&page.content.part)
    }

    /// Stops waiting for a source.
    pub fn give_up(&mut self, node: NodeId) {
        self.comparison.refetch.give_up(node);
    }

    /// Returns whether the copy pass has finished or stalled. The comparison would fetch the rest from every source and
    /// write it to the log, so a long copy waits out a restart or a brief partition.
    fn is_copy_over(&self, ctx: &Context) -> bool {
        let mut open = self.copy.iter().flat_map(|copy| copy.refetch.open());
        let grace = self.advanced.since(self.began).divided(GRACE_SHARE).min(GRACE_MAX);
        let is_long = grace > ctx.config.suspect_after;
        ctx.now.mono.since(self.advanced) > grace.max(ctx.config.suspect_after)
            || !open.any(|node| is_long || ctx.usable(node))
    }

    /// Sends the requests that are due. `held` is `None` if this node's trees may not match its data.
    pub fn ask(&mut self, held: Option<&Forest>, ingestion: &Ingestion, ctx: &mut Context) {
        let now = ctx.now.mono;
        if self.is_held_back {
            self.advanced = now;
        }
        if self.is_copy_over(ctx) {
            self.copy = None;
        }
        // The comparison must wait, or it would refetch the keys that have not reached the trees yet.
        self.is_held_back = ingestion.collected() >= ctx.config.limits.ingested_bytes
            || self.copy.is_none() && ingestion.is_pending();
        if self.is_held_back || self.copy.is_none() && !self.may_compare {
            return;
        }
        let pass = self.copy.as_mut().unwrap_or(&mut self.comparison);
        for (node, part) in pass.due(self.throttle.turns(), ctx) {
            let Some(source) = pass.sources.get_mut(&node) else { continue };
            source.asked = now;
            source.awaited.get_or_insert(now);
            source.await_page(ctx);
            let wanted =
                Wanted::new(source.slots.clone(), part.from.0, held, ctx.config.limits.transfer_roots);
            let pass = tag::addressed(pass.id, node);
            ctx.send(node, Message::exchange(Exchange::Transfer { layout: self.layout, pass, part, wanted }));
        }
    }

    /// Accepts a page and returns its entries, or `None` if the page does not answer the outstanding request to `from`.
    /// `delay` is the time that the engine asks writers to wait so that flushes and compactions can keep up.
    pub fn take(
        &mut self,
        from: NodeId,
        mut page: TransferPage,
        delay: Duration,
        ctx: &mut Context,
    ) -> Option<Vec<(Bytes, Arc<Siblings>)>> {
        let pass = self.copy.as_mut().unwrap_or(&mut self.comparison);
        let backlog = delay.saturating_mul(DELAYS_PER_PAGE * pass.sources.len() as u64);
        let (source, now) = (pass.sources.get_mut(&from)?, ctx.now.mono);
        let entries = core::mem::take(&mut page.content.entries);
        if page.pass != tag::addressed(pass.id, from) {
            return None;
        }
        if !pass.refetch.take(from, page.content) {
            // A second copy proves that the last page was slow rather than lost.
            source.took = source.took.max(source.waited);
            source.await_page(ctx);
            return None;
        }
        let bytes: usize = entries.iter().map(|(key, siblings)| key.len() + siblings.value_bytes()).sum();
        self.bytes += bytes as u64;
        self.advanced = now;
        let first = source.awaited.take().unwrap_or(source.asked);
        source.waited = now.since(first);
        if first == source.asked {
            source.took = source.waited;
        }
        let (size, full) = (bytes + ENTRY_OVERHEAD * entries.len(), page_bytes_max(ctx));
        source.is_heavy = size >= full / 16;
        let backlog = backlog.saturating_mul(size.min(full) as u64).divided(full as u64);
        let pause = self
            .throttle
            .pause(now.since(source.asked), page.is_strained, ctx)
            .max(backlog.min(ctx.config.gossip_every.divided(4)));
        source.due = if source.is_heavy { now + pause } else { now };
        if source.due > now {
            ctx.timers.set(source.due, Timer::Transfer);
        }
        self.forecast.note(self.done(), now);
        Some(entries)
    }

    /// Returns the progress, out of [`WHOLE`].
    fn done(&self) -> u64 {
        let copied = self.copy.as_ref().map_or(COPY_SHARE, |copy| copy.share_of(COPY_SHARE));
        copied + self.comparison.share_of(WHOLE - COPY_SHARE)
    }

    pub fn progress(&self, now: Instant) -> TransferProgress {
        let done = self.done();
        let seconds_left = self.forecast.seconds_left(done, now);
        TransferProgress { percent: (done * 100 / WHOLE) as u8, seconds_left }
    }

    /// Returns the rate at which keys and values have arrived, in bytes per second; `None` if there is too little data
    /// for an estimate.
    pub fn pace(&self) -> Option<u64> {
        (self.bytes * 1000)
            .checked_div(self.advanced.since(self.began).as_millis())
            .filter(|_| self.bytes >= LARGE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{Bench, written};
    use crate::repair::refetch::Content;

    #[test]
    fn the_least_busy_sources_take_turns() {
        let able = [(3, 30), (1, 90), (2, 10)].map(|(node, busy)| (NodeId(node), busy));
        let chosen = [0, 1, 2].map(|turn| choose(able.into_iter().collect(), Slot(turn * STRETCH)));
        assert_eq!(chosen, [2, 3, 2].map(|node| Some(NodeId(node))));
        assert_eq!(choose(PerReplica::new(), Slot(0)), None);
    }

    #[test]
    fn a_retry_waits_twice_as_long_as_the_last_page_took() {
        Bench::new(3).act(|_, ctx| {
            let (asked, took) = (ctx.now.mono, ctx.config.gossip_every);
            let mut source =
                TransferSource { asked, took, awaited: Some(asked), ..TransferSource::default() };
            source.await_page(ctx);
            assert_eq!(source.due, asked + took.saturating_mul(2));
        });
    }

    #[test]
    fn the_sources_of_large_pages_take_turns_unless_one_is_slow() {
        let mut bench = Bench::new(4);
        let mut transfer = bench.act(|_, ctx| {
            let sources = (2..=4).map(|node| (NodeId(node), SlotSet::default()));
            Transfer::of_differences(sources, ctx.placement.expect("the cluster has formed"), ctx)
        });
        for (node, source) in transfer.comparison.sources.iter_mut() {
            (source.is_heavy, source.due) = (true, Instant(10 - node.0));
        }
        bench.act(|_, ctx| transfer.throttle.pause(Duration::ZERO, true, ctx));
        let asked = [Duration::ZERO, TURN_MAX.divided(2), TURN_MAX.divided(2), TURN_MAX].map(|wait| {
            bench.pass(wait);
            bench.act(|_, ctx| transfer.ask(None, &Ingestion::default(), ctx));
            bench.sent().into_iter().map(|(node, _)| node.0).collect::<Vec<_>>()
        });
        assert_eq!(asked, [&[4][..], &[], &[3], &[2]]);
    }

    #[test]
    fn a_transfer_pauses_only_for_a_backlog_and_never_for_long() {
        Bench::new(2).act(|_, ctx| {
            let (peer, placement) = (NodeId(2), ctx.placement.expect("the cluster has formed"));
            let pauses = [0, 60].map(|seconds| {
                let mut transfer =
                    Transfer::of_differences([(peer, SlotSet::default())].into_iter(), placement, ctx);
                let entries =
                    [("key".into(), written(&"v".repeat(ctx.config.limits.refetch_bytes / 8)).into())].into();
                let content =
                    Content { part: everything(), entries, unknown: Vec::new(), next: None, may_pass: false };
                let pass = tag::addressed(transfer.comparison.id, peer);
                let page = TransferPage { pass, content, swept: 0, is_strained: false };
                assert!(transfer.take(peer, page, Duration::from_secs(seconds), ctx).is_some());
                transfer.comparison.sources[&peer].due.since(ctx.now.mono)
            });
            assert_eq!(pauses, [Duration::ZERO, ctx.config.gossip_every.divided(4)]);
        });
    }

    #[test]
    fn a_long_copy_waits_longer_for_its_sources() {
        let is_over = [(10, 4), (10, 6), (800, 99), (800, 101), (80_000, 301)].map(|(ran, silent)| {
            Bench::new(3).act(|_, ctx| {
                let mut transfer =
                    Transfer::new(|_| true, ctx.placement.expect("the cluster has formed"), ctx);
                transfer.advanced = transfer.began + Duration::from_secs(ran);
                ctx.now.mono = transfer.advanced + Duration::from_secs(silent);
                transfer.is_copy_over(ctx)
            })
        });
        assert_eq!(is_over, [false, true, false, true, true]);
    }
}
