//! Deletes expired keys to reclaim their disk space.
//!
//! Each replica's storage engine indexes its keys by expiry time. An expired key is deleted by its first responsive
//! replica in layout order. That replica proceeds just as a client would: it first reads the key, and then deletes only
//! the versions that the read's context covers. As a result, a concurrent write survives, and the replicas need not
//! agree on the time.
//!
//! The read involves every replica, because a client may have extended the key's lifetime through one replica and a
//! stand-in. If a replica does not respond, the delete waits for it, but only for a [`TURN`] and only while the disk
//! has room. After that, a quorum is enough.
//!
//! The index entry of a key may be earlier than the key's expiry time. When such an entry is due, the node moves it. A
//! session whose lifetime is extended with every request therefore has only one entry.

mod backlog;
mod deferred;
mod steady_clock;
mod window;

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::sorted::{OrderBy, SortedMap};
use crate::base::time::{Duration, Instant, WallTime};
use crate::node::cleanup;
use crate::node::consistency::Word;
use crate::node::context::Context;
use crate::node::expiry::backlog::{ExpiryBacklog, answers_reads};
use crate::node::expiry::deferred::DeferredKeys;
use crate::node::expiry::steady_clock::SteadyClock;
use crate::node::expiry::window::{CHECK_EVERY, Success, Window};
use crate::node::fact::Fact;
use crate::node::replica::store::{rounded_expiry, weight};
use crate::node::replica::{Replica, keyspace, prefetch};
use crate::node::request::{Command, Options, Outcome, Request};
use crate::node::timer::Timer;
use crate::quorum::tally::Level;
use crate::ring::token::slot_of;

/// An operation is slow if it takes longer than its timeout divided by this number.
const SLOW: u64 = 8;
/// How long each replica leaves an expired key to the replica before it, which may be unable to delete the key.
const TURN: Duration = Duration::from_secs(3600);
/// The disk usage, in percent, from which expired keys no longer wait for all their replicas.
const CROWDED: u8 = 80;
/// The most index entries that a node counts in order to tell whether keys keep expiring.
const INFLOW_MAX: usize = 4096;
const READ: Command = Command::Get { context: None };

/// An entry in the expiry index.
type IndexEntry = (WallTime, Bytes);

/// The deletion of expired keys. In every gossip round, the node starts a pass over the index entries that are due,
/// unless it is still busy with the previous pass.
#[derive(Clone, Debug, Default, Hash)]
pub struct ExpiredKeys {
    /// The keys that are being read or deleted.
    open: SortedMap<OpId, ExpiryStep>,
    pass: Option<ExpiryPass>,
    backlog: ExpiryBacklog,
    deferred: DeferredKeys,
    clock: SteadyClock,
    /// The time at which this node last removed a key or an index entry.
    advanced: Instant,
    /// The limit on `open`.
    window: Window,
    /// Whether the pass is waiting for room in the window.
    is_blocked: bool,
}

/// A read or a delete of an expired key.
#[derive(Clone, Debug, Hash)]
struct ExpiryStep {
    key: Bytes,
    deadline: Instant,
    /// The number of replicas that must respond.
    level: Level,
    /// Whether a quorum is enough if a replica fails to respond.
    is_urgent: bool,
}

#[derive(Clone, Debug, Hash)]
struct ExpiryPass {
    /// The index entry at which the pass resumes.
    next: IndexEntry,
    /// The pass covers the index entries before this time. It is earlier than `due` in a pass over the backlog.
    end: WallTime,
    /// The keys that expired before this time may be deleted.
    due: WallTime,
    /// The time since which the pass has kept removing keys or index entries.
    began: Instant,
}

/// Returns the most keys that the node deletes at a time. Their operations count towards `ops_max`, as clients' do.
fn window_max(ctx: &Context) -> usize {
    ctx.config.limits.expired_deleted.min(ctx.config.limits.ops_max.div_ceil(4))
}

impl ExpiredKeys {
    /// Examines the next batch of index entries and returns read requests for the keys that this node should delete.
    /// The outcomes of these reads must be passed to [`ExpiredKeys::on_outcome`].
    pub fn round(&mut self, replica: &mut Replica, ctx: &mut Context) -> Vec<(OpId, Request)> {
        // No sweep would remove the tombstones of a node that is not sure of its series.
        if self.is_clock_ahead(ctx) || !replica.numbering.is_current() {
            return Vec::new();
        }
        if self.backlog.awaits_own_hints(ctx) && !is_crowded(replica, ctx) {
            return Vec::new();
        }
        let room = self.window.size(window_max(ctx)).saturating_sub(self.open.len());
        self.is_blocked = room == 0;
        if let Some(pass) = self.pass.as_ref().filter(|_| self.is_blocked) {
            let arrears = Duration(ctx.expiry_due().0.saturating_sub(pass.next.0.0));
            let (most, now) = (ctx.config.consistency.timeout.divided(2), ctx.now.mono);
            self.window.note_full(arrears, most, now, |entries| has_inflow(entries, replica, ctx));
        }
        // A former member keeps its data, but never has a turn to delete any.
        let may_begin = self.open.is_empty() && ctx.placement.is_none_or(|it| it.member(ctx.me()).is_some());
        if room == 0 || self.pass.is_none() && !may_begin || replica.store.engine.is_full() {
            return Vec::new();
        }
        let mut pass = self.pass.take().unwrap_or_else(|| self.next_pass(replica, ctx));
        let max = room.min(ctx.config.limits.expiries_examined);
        let Some((entries, mut rest)) = pass.entries(max, replica, ctx) else {
            self.pass = Some(pass);
            cleanup::wait_for_disk(Timer::Expiry, ctx);
            return Vec::new();
        };
        let (mut reads, mut done) = (Vec::new(), 0);
        for (until, key) in entries {
            let DueKey { ended, bytes, is_kept } = examine(&key, until, pass.due, replica, ctx);
            let absent = ended.and_then(|_| absent_replica(&key, ctx));
            let own = ended.filter(|&ended| has_turn(&key, ended, pass.due, ctx));
            if is_kept && (absent.is_some() || pass.end < pass.due) {
                self.backlog.add(until, absent);
            } else if is_kept && (own.is_some() || !self.deferred.add(until, pass.due)) {
                replica.store.expires_from = replica.store.expires_from.min(until);
            }
            // A key can have several index entries, but one read is enough.
            if let Some(ended) = own
                && !self.open.values().any(|open| open.key == key)
            {
                let is_urgent = is_crowded(replica, ctx) || ended <= overdue(pass.due);
                // Every change to a register reaches a majority of its replicas.
                let level = if absent.is_some() || ctx.is_strong(&key) { Level::Quorum } else { Level::All };
                if absent.is_none() || is_urgent {
                    reads.push(self.begin(key.clone(), READ, (level, is_urgent), ctx));
                }
            }
            if ended.is_none() {
                self.advanced = ctx.now.mono;
            }
            self.window.examined += 1;
            done += weight(bytes);
            if done >= max {
                rest = Some((until, [&key[..], &[0]].concat().into()));
                break;
            }
        }
        if let Some(next) = rest {
            pass.next = next;
            self.pass = Some(pass);
            self.resume_later(max, replica, ctx);
        }
        reads
    }

    /// Returns whether live values may appear to have expired, because the wall clock has recently jumped forwards or
    /// may be ahead of the peers' clocks.
    fn is_clock_ahead(&mut self, ctx: &mut Context) -> bool {
        let was_in_doubt = self.clock.is_in_doubt();
        let steady = self.clock.read(ctx.uncorrected, ctx.config.clock_skew_max);
        ctx.out.facts.extend((self.clock.is_in_doubt() && !was_in_doubt).then_some(Fact::ClockJumped));
        steady < ctx.uncorrected.wall || ctx.clocks.may_be_ahead(ctx.view, ctx.config, ctx.now)
    }

    /// Starts a pass. The pass lowers its bound again for each entry that it leaves in the index.
    fn next_pass(&mut self, replica: &mut Replica, ctx: &Context) -> ExpiryPass {
        let due = ctx.expiry_due();
        let released =
            [self.backlog.release(is_crowded(replica, ctx), ctx), self.deferred.release(ctx.now.mono)];
        for from in released.into_iter().flatten() {
            replica.store.expires_from = replica.store.expires_from.min(from);
        }
        let (from, end) = match self.backlog.take_before(overdue(due)) {
            Some(from) => (from, overdue(due)),
            None => (core::mem::replace(&mut replica.store.expires_from, due).min(due), due),
        };
        ExpiryPass { next: (from, Bytes::default()), end, due, began: ctx.now.mono }
    }

    /// Adapts the window to the outcome of a `step` that is no longer among the open ones.
    fn adapt(&mut self, step: &ExpiryStep, outcome: Option<&Outcome>, ctx: &Context) {
        if !matches!(outcome, Some(Outcome::Found { .. } | Outcome::Written { .. })) {
            return self.window.note_failure();
        }
        let (timeout, trips) = (ctx.config.consistency.timeout, round_trips(&step.key, ctx));
        let farthest = trips.last().copied().unwrap_or_default();
        // If a register's majority is distant, its deletion needs most of the timeout even on idle nodes.
        let majority = trips.get(trips.len() / 2).filter(|_| ctx.is_strong(&step.key));
        let needed =
            majority.map_or(Duration::ZERO, |&it| it.min(timeout.divided(SLOW).saturating_mul(SLOW - 1)));
        let success = Success {
            took: (ctx.now.mono + timeout).since(step.deadline),
            unloaded: farthest,
            limit: farthest.clamp(timeout.divided(SLOW), timeout.divided(2)).max(needed),
            needed_all: step.level == Level::All,
        };
        self.window.note_success(success, self.open.len() + 1, window_max(ctx));
    }

    fn begin(
        &mut self,
        key: Bytes,
        command: Command,
        (level, is_urgent): (Level, bool),
        ctx: &mut Context,
    ) -> (OpId, Request) {
        let deadline = ctx.now.mono + ctx.config.consistency.timeout;
        let op = ctx.begin_op(deadline);
        self.open.insert(op, ExpiryStep { key: key.clone(), deadline, level, is_urgent });
        let options = match level {
            // Only a sloppy read includes the nodes that keep hints.
            Level::All => Options { r: Some(level), pr: Some(level), ..Options::of(Word::Available) },
            _ => Options::of(Word::Quorum),
        };
        (op, Request { key, command, options, id: None })
    }

    /// Returns whether `op` is a read or a delete of an expired key.
    pub fn began(&self, op: OpId) -> bool {
        self.open.contains_key(&op)
    }

    /// Ends `op`. Returns a request to delete the key if `op` was a successful read that found no live value, or to
    /// read it from a quorum if the delete cannot wait for all replicas.
    pub fn on_outcome(
        &mut self,
        op: OpId,
        outcome: Option<Outcome>,
        replica: &Replica,
        ctx: &mut Context,
    ) -> Option<(OpId, Request)> {
        let step = self.open.remove(&op)?;
        ctx.end_op(op, step.deadline);
        self.adapt(&step, outcome.as_ref(), ctx);
        let ExpiryStep { key, level, is_urgent, .. } = step;
        if matches!(&outcome, Some(Outcome::Found { values, .. }) if values.is_empty())
            && !self.is_clock_ahead(ctx)
        {
            self.advanced = ctx.now.mono;
        }
        match outcome {
            _ if self.is_clock_ahead(ctx) || !replica.numbering.is_current() => None,
            // A register needs no delete request, because the read itself deletes an expired value.
            Some(Outcome::Found { values, context, .. }) if values.is_empty() && !ctx.is_strong(&key) => {
                ctx.fact(Fact::ExpiredDeleted);
                ctx.out.facts.extend((level != Level::All).then_some(Fact::ExpiredUnconfirmed));
                Some(self.begin(key, Command::Delete { context: Some(context) }, (Level::Quorum, false), ctx))
            }
            None | Some(Outcome::Rejected(_)) if level == Level::All && is_urgent => {
                Some(self.begin(key, READ, (Level::Quorum, false), ctx))
            }
            _ => {
                if core::mem::take(&mut self.is_blocked) {
                    self.resume_later(1, replica, ctx);
                }
                None
            }
        }
    }

    fn resume_later(&mut self, writes: usize, replica: &Replica, ctx: &mut Context) {
        let Some(pass) = &mut self.pass else { return };
        // Hurrying does not help a pass that removes nothing, for example because no quorum is available.
        if ctx.now.mono.since(self.advanced) > ctx.config.gossip_every {
            pass.began = ctx.now.mono;
            return cleanup::resume_slowly(Timer::Expiry, ctx);
        }
        cleanup::resume_later(Timer::Expiry, ctx.now.mono.since(pass.began), writes, replica, ctx);
    }
}

impl ExpiryPass {
    /// Returns up to `max` of the remaining index entries, earliest first. Stops early at a damaged block.
    /// If removed entries cut the scan short, also returns where to resume. Returns `None` while the disk is loading
    /// the entries or their keys.
    fn entries(
        &self,
        max: usize,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<(Vec<IndexEntry>, Option<IndexEntry>)> {
        let parse = |key: &[u8]| keyspace::parse_expiry_key(key).map(|(until, key)| (until, Bytes::new(key)));
        let (from, to) =
            (keyspace::expiry_key(self.next.0, &self.next.1), keyspace::expiry_key(self.end, b""));
        if !prefetch::range(
            (from.clone(), to.clone()),
            prefetch::index_size(max),
            &mut replica.store,
            ctx.disk,
        ) {
            return None;
        }
        let mut keys = Vec::new();
        let skipped_max = ctx.config.limits.removed_skipped;
        let scanned = replica.store.scan_index(&from, &to, skipped_max, ctx.disk, |engine_key| {
            keys.extend(parse(engine_key));
            keys.len() < max
        });
        if scanned.is_err() {
            replica.store.expires_from = replica.store.expires_from.min(self.next.0);
            ctx.fact(Fact::DamageRefused);
        }
        let is_ready = prefetch::keys(keys.iter().map(|(_, key)| key), max, &mut replica.store, ctx);
        is_ready.then(|| (keys, scanned.ok().flatten().and_then(|rest| parse(&rest))))
    }
}

/// The state of a key whose index entry is due.
struct DueKey {
    /// The time at which the key's local data expired, if that time is due.
    ended: Option<WallTime>,
    bytes: usize,
    /// Whether the entry is still in the index.
    is_kept: bool,
}

/// Examines the index entry for `key` and `until`. Unless the key has expired by `due`, moves the entry to the key's
/// current expiry time, if any.
fn examine(key: &Bytes, until: WallTime, due: WallTime, replica: &mut Replica, ctx: &mut Context) -> DueKey {
    let store = &mut replica.store;
    let held = store.look_at(key, ctx.disk, |held| {
        (held.ends().filter(|_| !held.holds_all().is_empty()), held.last_stamp(), held.value_bytes())
    });
    // If the data is damaged, treat the key as expired so that its index entry is kept.
    let (ends, written, bytes) = held.unwrap_or((Some(until), until, 0));
    // A node that is not a replica keeps the entry too, because it may gain the slot before it removes the data.
    let ended = ends.filter(|&ends| ends <= due);
    // If a key is in use, its entries merge only at a rounded time. Otherwise, the entry moves one last time.
    let next = |ends| Some(rounded_expiry(key, written, ends)).filter(|&at| at > until).unwrap_or(ends);
    let is_removed = ended.is_none()
        && ends.is_none_or(|ends| store.index_expiry(key, next(ends), ctx.disk).is_ok())
        && store.engine.put(&keyspace::expiry_key(until, key), None, ctx.disk).is_ok();
    DueKey { ended, bytes, is_kept: !is_removed }
}

/// Returns whether at least this many index `entries` have fallen due since the window's previous check. If the answer
/// would have to wait for the disk, assumes that they have.
fn has_inflow(entries: usize, replica: &mut Replica, ctx: &mut Context) -> bool {
    let (due, mut missing) = (ctx.expiry_due(), entries.clamp(1, INFLOW_MAX));
    let [from, to] =
        [WallTime(due.0.saturating_sub(CHECK_EVERY.0)), due].map(|at| keyspace::expiry_key(at, b""));
    let count = |_: &[u8]| {
        missing -= 1;
        missing > 0
    };
    ctx.disk.is_cold()
        || replica.store.scan_index(&from, &to, ctx.config.limits.removed_skipped, ctx.disk, count)
            != Ok(None)
        || missing == 0
}

/// Returns how long a step for `key` may take with each of its replicas if the nodes are idle, in ascending order.
/// Deleting a register takes up to three round trips.
fn round_trips(key: &Bytes, ctx: &Context) -> Vec<Duration> {
    let replicas = ctx.placement.map_or_default(|placement| placement.replicas(slot_of(key)));
    let distance = |&node| {
        ctx.responses
            .writes
            .distance(node)
            .max(ctx.responses.reads.distance(node))
            .max(ctx.zone_distance(node))
    };
    let mut trips: Vec<_> = replicas.iter().map(|node| distance(node).saturating_mul(4)).collect();
    trips.order();
    trips
}

/// Returns whether this node should delete a key that expired at `ended`. The first responsive replica does so at once.
fn has_turn(key: &Bytes, ended: WallTime, due: WallTime, ctx: &Context) -> bool {
    let slot = slot_of(key);
    let replicas = ctx.placement.map_or_default(|placement| placement.replicas(slot));
    // Turns only save work, so it is safe to pass over a replica that turns out to trust its clock.
    let can_delete = |node| {
        ctx.responds(node) && !ctx.gains(node, slot) && !ctx.clocks.is_peer_wrong(node, ctx.config, ctx.now)
    };
    let rank = replicas.iter().filter(|&&node| can_delete(node)).position(|&node| node == ctx.me());
    rank.is_some_and(|rank| due.0.saturating_sub(ended.0) >= TURN.saturating_mul(rank as u64).0)
}

/// Returns a replica that answers no reads, but may be the only one to know that the key's lifetime was extended.
fn absent_replica(key: &Bytes, ctx: &Context) -> Option<NodeId> {
    let replicas = ctx.placement.filter(|_| !ctx.is_strong(key))?.replicas(slot_of(key));
    replicas.iter().copied().find(|&node| !answers_reads(node, ctx))
}

/// Returns the expiry time up to which keys no longer wait for all their replicas.
fn overdue(due: WallTime) -> WallTime {
    WallTime(due.0.saturating_sub(TURN.0))
}

fn is_crowded(replica: &Replica, ctx: &Context) -> bool {
    ctx.view.own_standing().load.fill >= CROWDED || replica.store.engine.is_short_of_space()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::request::{Found, Sources};
    use crate::node::testing::{Bench, written};
    use crate::ring::layout::Member;
    use crate::ring::placement::Placement;

    /// Creates a single-node cluster whose node is sure of its series.
    fn sole_node() -> Bench {
        let mut bench = Bench::new(1);
        bench.act(|replica, ctx| replica.numbering.look_around(ctx));
        bench
    }

    /// Creates a single-node cluster and stores a value that expires immediately.
    fn expiring() -> (Bench, Found) {
        let (mut bench, mut siblings) = (sole_node(), written("value"));
        let (dot, until) = (siblings.versions()[0].dot, Some(bench.now.wall));
        siblings.expire_at(dot, until);
        assert!(bench.act(|replica, ctx| replica.merge(&"key".into(), &siblings, ctx)).is_ok());
        (bench, Found { value: "value".into(), stamp: WallTime(1), dot, until })
    }

    fn found(values: &[Found]) -> Option<Outcome> {
        let (values, sources) = (values.iter().cloned().collect(), Sources::default());
        Some(Outcome::Found { values, is_deleted: false, context: "seen".into(), sources })
    }

    #[test]
    fn a_key_is_not_read_until_it_has_expired_on_every_clock() {
        let ((mut bench, _), mut expiry) = (expiring(), ExpiredKeys::default());
        assert!(bench.act(|replica, ctx| expiry.round(replica, ctx)).is_empty());
        bench.pass(bench.shared.config.clock_skew_max.saturating_mul(2));
        assert_eq!(bench.act(|replica, ctx| expiry.round(replica, ctx)).len(), 1);
        assert!(bench.act(|replica, ctx| expiry.round(replica, ctx)).is_empty(), "the key was read twice");
    }

    #[test]
    fn a_disk_is_crowded_long_before_it_is_short_of_space() {
        let mut bench = sole_node();
        for (fill, expected) in [(CROWDED - 1, false), (CROWDED, true)] {
            let mut standing = bench.view.own_standing();
            standing.load.fill = fill;
            bench.view.publish(standing);
            assert_eq!(bench.act(|replica, ctx| is_crowded(replica, ctx)), expected);
        }
    }

    #[test]
    fn each_replica_waits_one_turn_longer_than_the_replica_before_it() {
        let mut bench = Bench::new(3);
        bench.act(|_, ctx| {
            let placement = ctx.placement.expect("the cluster has formed");
            for rank in 0..3 {
                let mut keys = (0u8..).map(|number| Bytes::new(&[number]));
                let key = keys.find(|key| placement.replicas(slot_of(key))[rank] == ctx.me()).expect("a key");
                let turns = [0, 1, 2].map(|turns| has_turn(&key, WallTime(0), WallTime(turns * TURN.0), ctx));
                assert_eq!(turns, [rank == 0, rank <= 1, true]);
            }
        });
    }

    #[test]
    fn the_inflow_consists_of_the_entries_that_have_just_fallen_due() {
        let (mut bench, _) = expiring();
        let mut after = |span| {
            bench.pass(span);
            [1, 2].map(|entries| bench.act(|replica, ctx| has_inflow(entries, replica, ctx)))
        };
        let skew = Bench::new(1).shared.config.clock_skew_max;
        assert_eq!([skew, CHECK_EVERY, CHECK_EVERY].map(&mut after), [[false; 2], [true, false], [false; 2]]);
    }

    #[test]
    fn a_former_member_starts_no_pass() {
        let ((mut bench, _), mut expiry) = (expiring(), ExpiredKeys::default());
        let layout = bench.placement.layout();
        let successor = Member { node: NodeId(2), ..layout.members()[0].clone() };
        bench.placement =
            Placement::of(&layout.next(1, [successor].into(), Vec::new()).expect("a valid layout"));
        bench.pass(TURN);
        assert!(bench.act(|replica, ctx| expiry.round(replica, ctx)).is_empty());
        assert_eq!(bench.replica.store.expires_from, WallTime(0));
    }

    #[test]
    fn a_key_with_several_index_entries_is_read_once() {
        let ((mut bench, _), mut expiry) = (expiring(), ExpiredKeys::default());
        let earlier = keyspace::expiry_key(WallTime(1), b"key");
        assert!(bench.act(|replica, ctx| replica.store.engine.put(&earlier, Some(&[]), ctx.disk)).is_ok());
        bench.pass(bench.shared.config.clock_skew_max.saturating_mul(2));
        assert_eq!(bench.act(|replica, ctx| expiry.round(replica, ctx)).len(), 1);
    }

    /// The writes alternately remove and set the lifetime, as `SET` and `EXPIRE` do.
    #[test]
    fn a_key_that_keeps_getting_a_new_lifetime_has_few_index_entries_and_still_expires() {
        let (mut bench, mut expiry) = (sole_node(), ExpiredKeys::default());
        let (mut siblings, lifetime) = (written("value"), TURN);
        let actor = siblings.versions()[0].dot.actor;
        for number in 0..1_000 {
            let now = bench.now.wall;
            siblings.write(actor, &siblings.clock().clone(), now, Some("value".into()));
            let until = (number % 2 == 1).then_some(WallTime(now.0 + lifetime.0));
            siblings.expire_at(siblings.versions()[0].dot, until);
            assert!(bench.act(|replica, ctx| replica.merge(&"key".into(), &siblings, ctx)).is_ok());
            assert!(bench.act(|replica, ctx| expiry.round(replica, ctx)).is_empty());
            bench.sync();
            bench.pass(lifetime.divided(200));
        }
        let [from, to] = [0, u64::MAX].map(|at| keyspace::expiry_key(WallTime(at), b""));
        let mut entries = 0;
        let count = |_: &[u8]| {
            entries += 1;
            true
        };
        assert_eq!(bench.replica.store.scan_index(&from, &to, usize::MAX, &mut bench.disk, count), Ok(None));
        assert!((1..=10).contains(&entries), "{entries}");
        bench.pass(lifetime.saturating_mul(2));
        assert_eq!(bench.act(|replica, ctx| expiry.round(replica, ctx)).len(), 1);
    }

    #[test]
    fn a_key_that_arrives_long_after_its_expiry_is_still_read() {
        let (mut bench, mut expiry) = (sole_node(), ExpiredKeys::default());
        let mut siblings = written("value");
        siblings.expire_at(siblings.versions()[0].dot, Some(bench.now.wall));
        bench.pass(bench.shared.config.clock_skew_max.saturating_mul(2));
        assert!(bench.act(|replica, ctx| expiry.round(replica, ctx)).is_empty());
        assert!(bench.act(|replica, ctx| replica.merge(&"key".into(), &siblings, ctx)).is_ok());
        assert_eq!(bench.act(|replica, ctx| expiry.round(replica, ctx)).len(), 1);
    }

    #[test]
    fn a_pass_works_in_batches_and_waits_while_too_many_deletes_are_open() {
        let (mut bench, mut expiry) = (sole_node(), ExpiredKeys::default());
        let limits = &mut bench.shared.config.limits;
        (limits.expiries_examined, limits.expired_deleted) = (2, 3);
        let mut siblings = written("value");
        siblings.expire_at(siblings.versions()[0].dot, Some(bench.now.wall));
        for key in ["a", "b", "c", "d", "e"] {
            assert!(bench.act(|replica, ctx| replica.merge(&key.into(), &siblings, ctx)).is_ok());
        }
        bench.pass(bench.shared.config.clock_skew_max.saturating_mul(2));
        let batches = [(); 3].map(|()| bench.act(|replica, ctx| expiry.round(replica, ctx)));
        assert_eq!(batches.each_ref().map(Vec::len), [2, 1, 0]);
        let read = batches[0][0].0;
        let delete = bench.act(|replica, ctx| expiry.on_outcome(read, found(&[]), replica, ctx));
        assert!(bench.act(|replica, ctx| expiry.round(replica, ctx)).is_empty());
        bench.act(|replica, ctx| expiry.on_outcome(delete.expect("a delete").0, None, replica, ctx));
        assert_eq!(bench.act(|replica, ctx| expiry.round(replica, ctx))[0].1.key, "d".into());
    }

    /// The read itself deletes a strong key, so no delete request follows that could count as progress.
    #[test]
    fn a_pass_keeps_its_pace_only_while_its_reads_delete_strong_keys() {
        let [deleting, failing] = [found(&[]), None].map(|outcome| {
            let (mut bench, mut expiry) = (sole_node(), ExpiredKeys::default());
            bench.shared.config.limits.expired_deleted = 1;
            let mut siblings = written("value");
            siblings.expire_at(siblings.versions()[0].dot, Some(bench.now.wall));
            let key = Bytes::from("strong:key");
            let saved =
                bench.act(|replica, ctx| replica.store.save(&key, Default::default(), &siblings, ctx.disk));
            assert!(saved.is_ok());
            bench.pass(bench.shared.config.clock_skew_max.saturating_mul(2));
            let (op, _) = bench.act(|replica, ctx| expiry.round(replica, ctx)).remove(0);
            assert!(bench.act(|replica, ctx| expiry.round(replica, ctx)).is_empty(), "the window is full");
            assert!(bench.act(|replica, ctx| expiry.on_outcome(op, outcome, replica, ctx)).is_none());
            bench.shared.timers.next().expect("the pass continues")
        });
        assert!(deleting < failing);
    }

    #[test]
    fn an_overdue_key_is_read_from_a_quorum_if_the_read_from_all_replicas_fails() {
        let ((mut bench, _), mut expiry) = (expiring(), ExpiredKeys::default());
        bench.pass(TURN.saturating_mul(2));
        let (op, first) = bench.act(|replica, ctx| expiry.round(replica, ctx)).remove(0);
        let second = bench.act(|replica, ctx| expiry.on_outcome(op, None, replica, ctx)).expect("a read").1;
        assert_eq!([first, second].map(|read| read.options.r), [Some(Level::All), Some(Level::Quorum)]);
    }

    #[test]
    fn a_key_is_deleted_only_if_the_read_finds_no_live_value() {
        let ((mut bench, live), mut expiry) = (expiring(), ExpiredKeys::default());
        bench.pass(bench.shared.config.clock_skew_max.saturating_mul(2));
        let commands = [None, found(&[live]), found(&[])].map(|outcome| {
            let (op, _) = bench.act(|replica, ctx| expiry.round(replica, ctx)).remove(0);
            let delete = bench.act(|replica, ctx| expiry.on_outcome(op, outcome, replica, ctx));
            delete.map(|(_, delete)| delete.command)
        });
        assert_eq!(commands, [None, None, Some(Command::Delete { context: Some("seen".into()) })]);
    }
}
