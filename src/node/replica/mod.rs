//! The replica stores this node's data on disk, serves reads and writes, and assigns identifiers to new writes.
//!
//! Every part of the node stores its data through this module. A single log sync covers a group of writes. A reply that
//! depends on unsynced bytes waits in the [`queue`].

pub mod acquaintances;
pub mod completeness;
pub mod fence;
pub mod fingerprint;
pub mod floor;
pub mod guest_writes;
pub mod hint_store;
pub mod ingest;
pub mod jobs;
pub mod keyspace;
pub mod names;
pub mod numbering;
pub mod pages;
pub mod prefetch;
pub mod promises;
pub mod queue;
pub mod saved_trees;
pub mod store;
pub mod surplus;
pub mod unsynced;
pub mod votes;

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::base::invariant::Broken;
use crate::base::limits::ACTORS_MAX;
use crate::base::time::{Duration, Instant};
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::disk::{Disk, DiskError};
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::message::{Held, Message, NO_REPLY};
use crate::node::replica::completeness::Completeness;
use crate::node::replica::fingerprint::fingerprint;
use crate::node::replica::jobs::JobPace;
use crate::node::replica::numbering::Numbering;
use crate::node::replica::queue::{DurableQueue, Pending};
use crate::node::replica::store::{Merged, Store, StoreError};
use crate::node::timer::Timer;
use crate::quorum::write::Ack;
use crate::repair::exchange::Exchange;
use crate::ring::token::slot_of;
use crate::storage::{JobError, JobId, JobResult, Position, ReadEvents, SyncTicket};

/// The delay between attempts to restore the reserved space on a full disk.
const SPACE_AGAIN: Duration = Duration::from_secs(3);
/// The delay between chunks within one attempt to restore the reserved space.
const NEXT_PIECE: Duration = Duration::from_millis(1);
/// The least interval between reclamations while the disk is short of space.
const RECLAIM_AGAIN: Duration = Duration::from_secs(1);

/// A single node's data.
#[derive(Clone, Debug, Hash)]
pub struct Replica {
    pub(in crate::node) store: Store,
    pub(in crate::node) numbering: Numbering,
    pub(in crate::node) completeness: Completeness,
    /// The size of the smallest hint that has exceeded a limit on hints since room was last freed.
    pub(in crate::node) refused_hint: Option<usize>,
    queue: DurableQueue,
    jobs: JobPace,
    /// The log position of the latest write by this node's spare actor.
    last_spare: Position,
    /// The log position for which the latest withheld page had to wait.
    waiting_page: Position,
    /// Whether the disk was full after the last step.
    was_full: bool,
    /// Whether the disk was short of space after the last step.
    was_short: bool,
    /// The syncs in flight, each with the time of its request. The oldest comes first.
    syncs: Vec<(SyncTicket, Instant)>,
}

impl Replica {
    pub fn new(store: Store, numbering: Numbering, completeness: Completeness) -> Replica {
        let (queue, jobs) = (DurableQueue::default(), JobPace::default());
        let (last_spare, waiting_page) = Default::default();
        Replica {
            store,
            numbering,
            completeness,
            refused_hint: None,
            queue,
            jobs,
            last_spare,
            waiting_page,
            was_full: false,
            was_short: false,
            syncs: Vec::new(),
        }
    }

    /// Merges a sibling set from a peer and replies once the set is on disk. If `early` is set, the node also replies
    /// as soon as the set is in memory.
    pub fn on_store(
        &mut self,
        from: NodeId,
        op: OpId,
        key: &Bytes,
        siblings: &Siblings,
        early: bool,
        ctx: &mut Context,
    ) {
        // A request that needs no reply is never refused here: it takes up no space in the queue, and the engine limits
        // its own pending work.
        let refused = op != NO_REPLY
            && (self.is_backlogged(from, ctx) || self.must_await_sweep(from, key, siblings, ctx));
        if refused && self.queue.will_acknowledge(from, op) {
            // The coordinator has resent a write that is waiting for the disk. A refusal would overtake its reply.
            return;
        }
        let merged = if refused { Err(StoreError::Overloaded) } else { self.merge(key, siblings, ctx) };
        match merged {
            Ok(Merged { position, changed, beside, .. }) if op != NO_REPLY => {
                ctx.out.facts.extend((!changed).then_some(Fact::DataKnown));
                let is_complete = self.is_complete_for(key, ctx);
                if early && is_complete && !beside.as_ref().is_some_and(|held| self.withholds(key, held)) {
                    ctx.send(from, Message::Stored { op, ack: Some(Ack::InMemory), beside: beside.clone() });
                }
                // The reply is deferred even if nothing has changed, because the stored data may not be durable yet.
                let ack = Some(if is_complete { Ack::OnDisk } else { Ack::OnNewDisk });
                let reply = Message::Stored { op, ack, beside };
                self.reply_when_durable(position, from, reply);
            }
            Ok(Merged { changed, swept, .. }) => {
                ctx.fact(if changed { Fact::Repaired } else { Fact::DataKnown });
                if let Some(siblings) = swept.filter(|_| from != ctx.me()) {
                    ctx.fact(Fact::SweptReturned);
                    let (op, key, siblings) = (NO_REPLY, key.clone(), Arc::new(siblings));
                    ctx.send(from, Message::Store { op, key, siblings, early: false });
                }
            }
            Err(error) => {
                if !refused {
                    note_error(error, ctx);
                }
                if op != NO_REPLY {
                    ctx.send(from, Message::Stored { op, ack: None, beside: None });
                }
            }
        }
    }

    /// Returns whether `news` would add a stand-in's actor to a full clock while an absent member blocks all sweeps. A
    /// stand-in keeps its actor for as long as it keeps its hint, so a refusal stops hand-offs from growing the clock.
    fn must_await_sweep(&mut self, from: NodeId, key: &[u8], news: &Siblings, ctx: &mut Context) -> bool {
        let guests =
            || news.clock().entries().iter().map(|entry| entry.actor).filter(|actor| actor.is_guest());
        let must_wait = guests().next().is_some()
            && ctx.placement.is_some_and(|placement| {
                !placement.owns(from, slot_of(key))
                    && !placement.layout().nodes().all(|node| ctx.usable(node))
            })
            && self.store.look_at(key, ctx.disk, |held| {
                held.clock().len() >= ACTORS_MAX && !guests().all(|actor| held.clock().names(actor))
            }) == Ok(true);
        ctx.out.facts.extend(must_wait.then_some(Fact::ClockFull));
        must_wait
    }

    /// Replies with a key's stored siblings. If `digest` is set and the values are large, the reply contains only the
    /// siblings' fingerprint.
    ///
    /// A replica returns only data that is on its disk. Otherwise, a client could read a write that is later lost in a
    /// crash.
    pub fn on_fetch(&mut self, from: NodeId, op: OpId, key: &Bytes, digest: bool, ctx: &mut Context) {
        let whole_bytes = ctx.config.limits.whole_bytes;
        let held = self.read(slot_of(key), ctx, |store, disk| match digest {
            true => store.look_at(key, disk, |siblings| match siblings.value_bytes() {
                bytes if bytes <= whole_bytes => Held::Siblings(Arc::new(siblings.to_owned())),
                _ => Held::Digest(fingerprint(siblings)),
            }),
            false => store.load(key, disk).map(|siblings| Held::Siblings(Arc::new(siblings))),
        });
        if let Some(held) = self.tell_when_durable(key, from, op, held.unwrap_or(Held::Refused), ctx) {
            ctx.send(from, Message::Fetched { op, held });
        }
    }

    /// If the key's latest state is on disk, returns `held` for the caller to send immediately. Otherwise, queues a
    /// reply containing `held` and returns `None`. If node `to` has reached its limit of queued replies, queues nothing
    /// and returns a refusal.
    pub fn tell_when_durable(
        &mut self,
        key: &Bytes,
        to: NodeId,
        op: OpId,
        held: Held,
        ctx: &mut Context,
    ) -> Option<Held> {
        if self.store.is_durable(key) {
            Some(held)
        } else if self.is_backlogged(to, ctx) {
            Some(Held::Refused)
        } else {
            self.reply_when_durable(self.store.appended(), to, Message::Fetched { op, held });
            None
        }
    }

    /// Applies `read` to a slot's data unless this node may have lost acknowledged writes to that slot. Returns `None`
    /// if the read is refused or fails. A coordinator never treats `None` as "not found".
    pub fn read<T>(
        &mut self,
        slot: Slot,
        ctx: &mut Context,
        read: impl FnOnce(&mut Store, &mut dyn Disk) -> Result<T, StoreError>,
    ) -> Option<T> {
        // Without its layouts, the node cannot tell whether the slot has moved.
        if ctx.placement.is_none() || !self.completeness.is_readable(slot, ctx.identity) {
            ctx.fact(Fact::SlotRefused);
            return None;
        }
        let found = read(&mut self.store, ctx.disk).ok();
        ctx.out.facts.extend(found.is_none().then_some(Fact::DamageRefused));
        found
    }

    /// Returns whether this node is a replica of `key` and has complete data for the key's slot.
    pub fn is_complete_for(&self, key: &[u8], ctx: &Context) -> bool {
        ctx.is_replica(key) && self.completeness.is_complete(slot_of(key), ctx)
    }

    /// Returns whether the disk holds complete data for every slot that this node owns under the newest layout.
    pub fn is_whole(&self, ctx: &Context) -> bool {
        let (Some(placement), None) = (ctx.placement, ctx.identity.loss()) else { return false };
        let (needed, sent) = (placement.slots_to_fetch(ctx.me()), self.completeness.received());
        if needed == 0 || sent.len() < needed || self.completeness.whole() != Some(placement.id()) {
            return needed == 0;
        }
        self.completeness.is_durable(self.store.engine.durable())
            && placement.fetched_by(ctx.me()).all(|slot| sent.contains(slot))
    }

    /// Merges the incoming siblings, `news`, into a key's stored siblings.
    pub fn merge(&mut self, key: &Bytes, news: &Siblings, ctx: &mut Context) -> Result<Merged, StoreError> {
        self.merge_if(self.store.admit(news), key, news, ctx)
    }

    /// Merges this node's own hints, even if the disk is short of space. Requests would otherwise miss their writes.
    pub fn merge_hints(
        &mut self,
        key: &Bytes,
        kept: &Siblings,
        ctx: &mut Context,
    ) -> Result<Merged, StoreError> {
        self.merge_if(Ok(()), key, kept, ctx)
    }

    fn merge_if(
        &mut self,
        admitted: Result<(), StoreError>,
        key: &Bytes,
        news: &Siblings,
        ctx: &mut Context,
    ) -> Result<Merged, StoreError> {
        // The record of a copy would cancel this replica's vote, so it must not precede a merge that is refused.
        if admitted.is_ok() {
            promises::note_copy(key, news, &mut self.store, ctx.disk)?;
        }
        if news.ballot().is_some() && self.store.look_at(key, ctx.disk, |held| held.clashes_with(news))? {
            ctx.fact(Fact::MisfitDropped);
        }
        let mut missing = None;
        let merged = self.store.merge(key, news, admitted, self.numbering.life(), &mut missing, ctx.disk);
        // If this node has just gained the slot or no longer owns it, a missing write does not mean that the disk has
        // lost data.
        if missing.is_some() && self.is_complete_for(key, ctx) {
            self.numbering.note_missing(missing);
        }
        merged
    }

    /// Returns an error if this node is known to be unable to store `siblings` as a hint.
    pub fn admit_hint(&mut self, key: &[u8], siblings: &Siblings) -> Result<(), StoreError> {
        let exceeds_limit = self.refused_hint.is_some_and(|size| key.len() + siblings.value_bytes() >= size);
        if self.store.engine.is_full() {
            Err(StoreError::Full)
        } else if exceeds_limit || self.store.engine.is_behind() {
            Err(StoreError::Overloaded)
        } else {
            self.store.admit(siblings)
        }
    }

    /// Records that this node has assigned `dot` to a write and logged the write at `position`.
    pub fn note_numbered(&mut self, dot: Dot, position: Position) {
        if dot.actor.is_spare() {
            self.last_spare = position;
        }
    }

    /// Returns whether a key's `siblings` may include a write by this node's spare actor that is not on disk yet. Such
    /// a write must not leave the node. Otherwise, a crash could leave the node with no record of a write that other
    /// nodes have. The node's next write to the key would then either need another spare actor or wrongly claim to
    /// replace the lost write.
    pub fn withholds(&self, key: &[u8], siblings: &Siblings) -> bool {
        self.last_spare > self.store.engine.durable()
            && !self.store.is_durable(key)
            && siblings.clock().of_life(self.numbering.life().spare()).next().is_some()
    }

    /// Sends a page of stored data. If the replica [withholds](Replica::withholds) one of the entries, the page waits
    /// for the disk. Pages are large and their requests are retried, so the page is dropped if another is waiting.
    pub fn send_page(&mut self, to: NodeId, tag: Option<OpId>, page: Exchange, ctx: &mut Context) {
        if !page.entries().iter().any(|(key, siblings)| self.withholds(key, siblings)) {
            ctx.send(to, Message::tagged(tag, page));
        } else if self.waiting_page <= self.store.engine.durable() {
            self.waiting_page = self.store.appended();
            self.reply_when_durable(self.waiting_page, to, Message::tagged(tag, page));
        }
    }

    /// Sends `reply` once the log is durable up to `position`.
    pub fn reply_when_durable(&mut self, position: Position, to: NodeId, reply: Message) {
        self.queue.push(position, to, reply);
    }

    /// Acknowledges this node's own operation `op` once the log is durable up to `position`.
    pub fn acknowledge_own(&mut self, op: OpId, position: Position, ctx: &Context) {
        self.reply_when_durable(
            position,
            ctx.me(),
            Message::Stored { op, ack: Some(Ack::OnDisk), beside: None },
        );
    }

    /// Returns whether `node` has reached its limit of queued replies, in which case the caller must refuse the
    /// request.
    pub fn is_backlogged(&self, node: NodeId, ctx: &mut Context) -> bool {
        let is_full = self.queue.share(node) >= ctx.config.limits.backlog_max;
        ctx.out.facts.extend(is_full.then_some(Fact::BacklogFull));
        is_full
    }

    /// Returns whether the acknowledgement of `node`'s request `op` is waiting for the disk.
    pub fn will_acknowledge(&self, node: NodeId, op: OpId) -> bool {
        self.queue.will_acknowledge(node, op)
    }

    /// Returns the number of replies waiting for the disk.
    pub fn waiting(&self) -> usize {
        self.queue.len()
    }

    /// Handles a completed sync. On error, the node must halt.
    pub fn synced(
        &mut self,
        ticket: SyncTicket,
        result: Result<(), DiskError>,
        ctx: &mut Context,
    ) -> Result<(), DiskError> {
        for (_, since) in self.syncs.extract_if(.., |(other, _)| *other == ticket) {
            ctx.responses.note_sync(ctx.now.mono.since(since));
        }
        let before = self.store.engine.durable();
        self.store.engine.synced(ticket, result, ctx.disk).map_err(|poisoned| poisoned.why)?;
        let Store { ingestion, engine, forest, .. } = &mut self.store;
        if let Some(overtaken) = ingestion.note_sync(engine, forest) {
            ctx.fact(Fact::BatchIngested);
            ctx.out.facts.extend((overtaken > 0).then_some(Fact::IngestionOvertaken));
        }
        // A single write takes two positions, because the journal adds a page to it.
        if self.store.engine.durable().0 > before.0 + 2 {
            ctx.fact(Fact::GroupCommitted);
        }
        Ok(())
    }

    /// Handles a completed flush, compaction or scrub. On error, the node must halt.
    pub fn job_done(&mut self, id: JobId, result: JobResult, ctx: &mut Context) -> Result<(), DiskError> {
        let engine = &self.store.engine;
        ctx.out.facts.extend(match &result {
            Ok(_) if engine.is_flush(id) => Some(Fact::MemtableFlushed),
            Ok(_) if engine.is_compaction(id) => Some(Fact::TablesCompacted),
            Ok(scrub) => scrub.has_damage().then_some(Fact::DamageScrubbed),
            Err(JobError::Read(_)) => Some(Fact::CompactionFailed),
            Err(JobError::Write { .. }) => None,
        });
        if self.jobs.note(&result, ctx) {
            self.store.engine.pause_jobs(true);
        }
        let done = self.store.engine.job_done(id, result, ctx.disk);
        self.store.ingestion.note_job(&self.store.engine);
        done.map_err(|poisoned| poisoned.why)
    }

    /// Records and returns the log's durable position. [`Replica::next_durable`] then yields the replies that were
    /// waiting for that position.
    pub fn note_durable(&mut self) -> Position {
        let durable = self.store.engine.durable();
        self.store.note_durable(durable);
        durable
    }

    /// Removes and returns the next queued reply whose log position is at most `durable`.
    pub fn next_durable(&mut self, durable: Position) -> Option<Pending> {
        self.queue.pop(durable)
    }

    /// Asks the driver to run any syncs that are due.
    pub fn request_syncs(&mut self, ctx: &mut Context) -> Result<(), DiskError> {
        while let Some(request) = self.store.engine.poll_sync(ctx.disk).map_err(|poisoned| poisoned.why)? {
            self.syncs.push((request.ticket, ctx.now.mono));
            ctx.out.syncs.push(request);
        }
        Ok(())
    }

    /// Returns how long the oldest sync has been in flight.
    pub fn sync_wait(&self, now: Instant) -> Duration {
        self.syncs.first().map_or(Duration::ZERO, |&(_, since)| now.since(since))
    }

    /// Records the fence if an earlier attempt has failed.
    pub fn record_fence(&mut self, disk: &mut dyn Disk) {
        if self.store.fence.is_unrecorded && !self.store.engine.is_full() {
            fence::load(&mut self.store, disk).ok();
        }
    }

    /// Asks the driver to run any jobs that are due.
    pub fn request_jobs(&mut self, ctx: &mut Context) {
        while let Some(job) = self.store.engine.poll_job() {
            ctx.out.jobs.push(job);
        }
        let engine = &self.store.engine;
        assert!(engine.appended() >= engine.durable(), "only appended data should be durable");
    }

    /// Returns whether this replica refuses new values for lack of space.
    pub fn is_out_of_space(&self) -> bool {
        self.store.engine.is_full() || self.store.engine.is_short_of_space()
    }

    /// Checks whether a full disk has space again. Without this check, the disk would be treated as full until the node
    /// had rejected one write for each chunk of the reserved space.
    pub fn restore_reserve(&mut self, ctx: &mut Context) {
        let pause = if self.store.engine.restore_reserve(ctx.disk) { NEXT_PIECE } else { SPACE_AGAIN };
        if self.store.engine.is_full() {
            ctx.timers.set(ctx.now.mono + pause, Timer::Reserve);
        }
        // The disk may fill up again in this very step, which has to count as a new shortage and restart the timer.
        self.note_events(ctx);
    }

    /// Frees the space of deleted values while the disk is short of space.
    pub fn reclaim_urgently(&mut self, ctx: &mut Context) {
        ctx.out.facts.extend(self.store.engine.reclaim_urgently().then_some(Fact::ReclamationStarted));
        if self.store.engine.is_short_of_space() {
            ctx.timers.set(ctx.now.mono + RECLAIM_AGAIN, Timer::Reclaim);
        }
        self.note_events(ctx);
    }

    /// Reports any rare engine events that have occurred since the last step.
    pub fn note_events(&mut self, ctx: &mut Context) {
        let ReadEvents { evicted, retried, filter_lost } = self.store.engine.take_events();
        let is_full = self.store.engine.is_full();
        let was_full = core::mem::replace(&mut self.was_full, is_full);
        if is_full && !was_full {
            ctx.timers.replace(ctx.now.mono + SPACE_AGAIN, Timer::Reserve);
        }
        let is_short = self.store.engine.is_short_of_space();
        let was_short = core::mem::replace(&mut self.was_short, is_short);
        if is_short && !was_short {
            ctx.timers.replace(ctx.now.mono + RECLAIM_AGAIN, Timer::Reclaim);
        }
        ctx.meter.is_out_of_space = is_full || is_short;
        let events = [
            (evicted, Fact::CacheEvicted),
            (retried, Fact::ReadRetried),
            (filter_lost, Fact::FilterLost),
            (is_full && !was_full, Fact::ReserveReleased),
            (was_full && !is_full, Fact::ReserveRestored),
            (is_short && !was_short, Fact::SpaceShort),
            (was_short && !is_short, Fact::SpaceRegained),
        ];
        ctx.out.facts.extend(events.into_iter().filter_map(|(is_true, fact)| is_true.then_some(fact)));
    }

    /// Returns an error if a disk write has failed, in which case the node cannot tell which data is durable.
    pub fn check(&self) -> Result<(), DiskError> {
        self.store.engine.poisoned().map_or(Ok(()), |poisoned| Err(poisoned.why))
    }

    /// Makes all appended data durable and closes the engine.
    pub fn close(&mut self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        self.store.engine.shorten_log(disk).map_err(|poisoned| poisoned.why)?;
        if self.store.floor.series() > 0
            && !self.store.engine.is_full()
            && self.store.engine.pin_ingestions(disk)
        {
            // The floor may cover more slots than its last record does.
            let _optional = self.store.floor.record(&mut self.store.engine, disk);
        }
        self.store.engine.close(disk).map_err(|poisoned| poisoned.why)
    }

    /// Drops all queued replies, because the node cannot tell which data is durable after a failed sync.
    pub fn halt(&mut self) {
        self.queue.clear();
    }

    /// Checks the invariants that hold between steps.
    pub fn invariants(&self) -> Result<(), Broken> {
        self.store.invariants()?;
        self.queue.invariants(self.store.engine.durable(), self.store.engine.appended())
    }
}

/// Reports an error that an operator should know about.
pub fn note_error(error: StoreError, ctx: &mut Context) {
    match error {
        StoreError::Damaged => ctx.fact(Fact::DamageRefused),
        StoreError::Full => ctx.fact(Fact::DiskFull),
        StoreError::Overloaded => ctx.fact(Fact::WriteStalled),
        StoreError::TooLarge => ctx.fact(Fact::MergeTooLarge),
        StoreError::Poisoned => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Generation;
    use crate::node::identity::Memory;
    use crate::node::testing::{Bench, written};

    const PEER: NodeId = NodeId(2);
    const OP: OpId = OpId(5);

    #[test]
    fn a_write_is_acknowledged_once_it_is_on_disk() {
        let mut bench = Bench::new(3);
        let (key, siblings) = (bench.key(true), written("value"));
        bench.act(|replica, ctx| replica.on_store(PEER, OP, &key, &siblings, false, ctx));
        assert_eq!(bench.sent(), []);
        assert_eq!(bench.sync(), [(PEER, Message::Stored { op: OP, ack: Some(Ack::OnDisk), beside: None })]);
    }

    #[test]
    fn an_early_acknowledgement_indicates_that_the_write_is_in_memory() {
        let mut bench = Bench::new(3);
        let (key, siblings) = (bench.key(true), written("value"));
        bench.act(|replica, ctx| replica.on_store(PEER, OP, &key, &siblings, true, ctx));
        assert_eq!(
            bench.sent(),
            [(PEER, Message::Stored { op: OP, ack: Some(Ack::InMemory), beside: None })]
        );
    }

    #[test]
    fn a_read_waits_until_the_data_is_durable() {
        let mut bench = Bench::new(3);
        let (key, siblings) = (bench.key(true), written("value"));
        bench.act(|replica, ctx| {
            replica.on_store(PEER, NO_REPLY, &key, &siblings, false, ctx);
            replica.on_fetch(PEER, OP, &key, false, ctx);
        });
        assert_eq!(bench.sent(), []);
        let told = Message::Fetched { op: OP, held: Held::Siblings(Arc::new(siblings)) };
        assert_eq!(bench.sync(), [(PEER, told.clone())]);
        bench.act(|replica, ctx| replica.on_fetch(PEER, OP, &key, false, ctx));
        assert_eq!(bench.sent(), [(PEER, told)]);
    }

    #[test]
    fn a_node_with_an_incomplete_disk_refuses_reads_but_accepts_writes() {
        let mut bench = Bench::new(3);
        bench.shared.identity.memory = Memory::Less { since: Generation::nth(2) };
        let (key, siblings) = (bench.key(true), written("value"));
        bench.act(|replica, ctx| {
            replica.on_fetch(PEER, OP, &key, false, ctx);
            replica.on_store(PEER, OP, &key, &siblings, false, ctx);
        });
        assert_eq!(bench.sent(), [(PEER, Message::Fetched { op: OP, held: Held::Refused })]);
        let ack = Some(Ack::OnNewDisk);
        assert_eq!(bench.sync(), [(PEER, Message::Stored { op: OP, ack, beside: None })]);
    }

    #[test]
    fn a_peer_that_floods_the_node_is_refused_and_does_not_crowd_out_others() {
        let mut bench = Bench::new(3);
        bench.shared.config.limits.backlog_max = 1;
        let (key, siblings, next) = (bench.key(true), written("value"), OpId(OP.0 + 1));
        bench.act(|replica, ctx| {
            // The second write is a duplicate of the first, so it must not be refused.
            for (peer, op) in [(PEER, OP), (PEER, OP), (PEER, next), (NodeId(3), OP)] {
                replica.on_store(peer, op, &key, &siblings, false, ctx);
            }
        });
        assert_eq!(bench.sent(), [(PEER, Message::Stored { op: next, ack: None, beside: None })]);
        assert_eq!(bench.sync().len(), 2);
    }
}
