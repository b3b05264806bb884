//! Write identifiers. This module chooses the actor and stamp for each write that this node coordinates. A write's dot
//! consists of the actor and a counter that increases each time that actor writes to the key.
//!
//! A dot must never be reused for another write, and a key's clock must stay short no matter how often the node
//! restarts. The node therefore keeps its actor for a key for as long as it keeps its disk. After each restart, it
//! assigns higher counters than any it has used before ([`base_of_series`]). The key's clock also covers the counters
//! skipped at each restart, which amounts to a claim that the node knows of all its own earlier writes to the key. That
//! claim holds after a clean shutdown. After a crash, the node first queries the other replicas ([`Certainty`]) and
//! uses a spare actor until all of them have responded.
//!
//! The disk may also be an old copy, and the cluster may have swept the series to which the node would assign its new
//! writes. The other nodes would then treat these writes as deleted. Until its peers confirm that they know of no later
//! run, the node therefore uses a spare actor and assigns its writes to a series that no sweep ever reaches.

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::invariant::{Broken, holds};
use crate::base::rng::Stream;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant, WallTime};
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, Dot, SERIES_MAX, base_beyond_sweeps, base_of_series, next_base};
use crate::member::gossip::SweepProgress;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::identity::Identity;
use crate::node::replica::guest_writes::{GuestWrite, GuestWrites};
use crate::ring::layout::{LayoutId, Member};

/// The number of gossip rounds for which a cluster's founder waits to hear from an older cluster.
const FOUNDING_ROUNDS: u64 = 32;

#[derive(Clone, Debug, Hash)]
pub struct Numbering {
    /// The source of randomness for actors and counters.
    epochs: Stream,
    life: Actor,
    /// A lower bound on the counters of new writes.
    base: u64,
    /// A lower bound on the counters of all writes since this node started or since the last call to
    /// [`Numbering::doubt`].
    run_base: u64,
    /// The counter above which the node is guaranteed to have all its own writes.
    sure_above: u64,
    /// The node is guaranteed to have all its own writes from this series onwards.
    sure_since: u32,
    /// The nodes that know of neither a later run of this node nor another run with the same generation count. If this
    /// set contains all other replicas of a key, this node's disk cannot be an old copy that lacks writes to the key.
    confirmed_by: SortedSet<NodeId>,
    /// The nodes in `confirmed_by` that have also sent gossip.
    heard_from: SortedSet<NodeId>,
    /// The layout that has just admitted this node; `None` once the node is sure of its series again.
    admitted: Option<LayoutId>,
    /// Whether enough nodes have confirmed the current run to prove that the node's series has not been swept.
    is_current: bool,
    /// The time of the first call to [`Numbering::look_around`] that found a layout.
    looks_since: Option<Instant>,
    /// The lower bound on the counters of new writes while `is_current` is false.
    interim_base: u64,
    /// Whether this node may have dropped the data of a reassigned slot, in this run or an earlier one. If the node
    /// regains such a slot, it may not know of all its own earlier writes to the slot.
    has_dropped: bool,
    /// `None` unless the node's first writes to some keys may have been lost in a crash; otherwise, the replicas whose
    /// keys the node has since received in full. Unless the node queries the other replicas before its next write to
    /// such a key, the key gets a second actor, which is safe but lengthens the key's clock.
    restored_by: Option<SortedSet<NodeId>>,
    loss: Option<OwnLoss>,
    /// The last stamp that this node assigned to a write.
    last_stamp: WallTime,
    /// For each key, the last dot that this node assigned as a stand-in. An entry is removed when the node no longer
    /// keeps a hint for the key.
    as_stand_in: SortedMap<Bytes, Dot>,
    pub(in crate::node) guest_writes: GuestWrites,
}

/// A loss of the node's own writes, not yet recorded in the identity file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OwnLoss {
    /// Some writes may be missing, for example after a crash.
    Possible,
    /// A write that the disk should contain is missing or damaged, so the node cannot tell what else it has lost.
    Certain,
}

/// How much a node knows about its own earlier writes to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Certainty {
    /// The node knows only of the writes on its own disk.
    Stored,
    /// All replicas have responded, so the node knows of every write that any of them has on disk.
    Asked,
    /// Some replicas are not responding, and the node has not queried the others.
    Partial,
    /// Some replicas are not responding, and the node has queried the rest, if any. The node may not know of all its
    /// earlier writes.
    Alone,
}

impl Numbering {
    /// Creates the write numbering state for one run of the node. `seed` is the run's random seed.
    pub fn new(identity: &Identity, seed: u64) -> Numbering {
        let mut epochs = Stream::new(seed, "node.epoch", 0);
        let base = base_of_series(identity.series, epochs.next());
        let interim_base = base_beyond_sweeps(identity.series, epochs.next());
        Numbering {
            life: identity.actor(),
            base,
            run_base: base,
            sure_above: base_of_series(identity.sure_since, 0),
            sure_since: identity.sure_since,
            epochs,
            confirmed_by: SortedSet::new(),
            heard_from: SortedSet::new(),
            admitted: None,
            is_current: false,
            looks_since: None,
            interim_base,
            has_dropped: identity.generation.count > 1,
            restored_by: (identity.sure_since > 1).then(SortedSet::new),
            loss: None,
            last_stamp: WallTime::default(),
            as_stand_in: SortedMap::new(),
            guest_writes: GuestWrites::default(),
        }
    }

    /// Returns this node's current life, which supplies the actors in the dots of new writes.
    pub fn life(&self) -> Actor {
        self.life
    }

    /// Returns a lower bound on the counters of new writes.
    pub fn base(&self) -> u64 {
        if self.is_current { self.base } else { self.interim_base }
    }

    /// Returns a lower bound on the counter of `actor`'s next write to a key with the clock `known`. Once an actor has
    /// written in a series that no sweep reaches, it stays in series of that kind and must still skip any counters that
    /// an earlier run may have used.
    pub fn base_for(&self, known: &Clock, actor: Actor) -> u64 {
        if is_beyond_sweeps(known, actor) { self.interim_base } else { self.base() }
    }

    /// Records that `node` knows of no later run of this node.
    pub fn confirm(&mut self, node: NodeId) {
        self.confirmed_by.insert(node);
    }

    /// Like [`Numbering::confirm`], but for a confirmation by gossip, which also carries the sender's current series.
    /// `layout` is the sender's newest layout.
    pub fn confirm_by_gossip(&mut self, node: NodeId, layout: LayoutId) {
        self.confirm(node);
        if !self.admitted.is_some_and(|admitted| admitted.is_newer_than(layout)) {
            self.heard_from.insert(node);
        }
    }

    /// Records that this node has become a member. Sweeps may have passed it by while it was waiting, so it needs the
    /// series of a node that knows of the admission.
    pub fn admit(&mut self, layout: LayoutId) {
        (self.admitted, self.is_current) = (Some(layout), false);
        self.heard_from.clear();
    }

    /// Determines whether this node can be sure that its series has not been swept. Every member must take part in a
    /// sweep, so this node needs to learn the current series only from a majority of the members, or from one member
    /// that is certain of its own series. A founder needs no confirmation during its first run, because no earlier copy
    /// of its disk exists. A node that is not yet a member does need confirmation: it may have learned of the cluster
    /// from a member that is running on an old copy of its disk.
    ///
    /// A founder that has lost its disk may found a second cluster, which yields to the first once their nodes meet.
    /// The sole node of a new cluster therefore waits before trusting its series, so that its first writes need not be
    /// [renumbered](crate::causal::renumber). A node without other seeds does not wait: it may well stay alone, and a
    /// bulk load would leave keys whose tombstones no sweep removes.
    pub fn look_around(&mut self, ctx: &Context) {
        let Some(placement) = ctx.placement.filter(|_| !self.is_current) else { return };
        let members = placement.layout().members();
        // The wall clock may have been set back since the cluster was founded.
        let waited = ctx.now.mono.since(*self.looks_since.get_or_insert(ctx.now.mono));
        let age =
            Duration(ctx.uncorrected.wall.0.saturating_sub(placement.layout().founding.at.0)).max(waited);
        let expects_peers =
            members.len() == 1 && ctx.config.seeds.iter().any(|seed| *seed != ctx.config.address);
        if expects_peers && age < ctx.config.gossip_every.saturating_mul(FOUNDING_ROUNDS) {
            return;
        }
        // Newcomers must not vouch for each other, unless no earlier member is left. A majority that counted lost
        // members might never be reached.
        let is_left = |member: &&Member| !placement.layout().is_lost(member.node);
        let elders = placement.history().layouts()[0].members();
        let has_elders = elders.iter().any(|elder| is_left(&elder));
        let members = if self.is_newcomer() && has_elders { elders } else { members };
        let voters = || members.iter().filter(is_left).map(|member| member.node);
        let progress = |node| ctx.view.standing(node).sweep;
        let is_known = |node| node == ctx.me() || self.heard_from.contains(&node) && progress(node).known > 0;
        let known = voters().filter(|&node| is_known(node)).count();
        // Sweeps go on without a spare that is cut off, so its certainty proves nothing.
        let is_certain = |node| self.heard_from.contains(&node) && progress(node).numbered > 0;
        let is_first = ctx.identity.generation.count == 1
            && self.admitted.is_none()
            && ctx.identity.is_known_to(placement.layout());
        let is_enough =
            is_first || members.iter().any(|it| is_certain(it.node)) || 2 * known > voters().count();
        self.is_current =
            is_enough && self.heard_from.iter().all(|&node| progress(node).series() <= self.series());
        self.admitted.take_if(|_| self.is_current);
    }

    /// Returns whether this node has just been admitted and has yet to confirm its series.
    pub fn is_newcomer(&self) -> bool {
        self.admitted.is_some()
    }

    /// Records a peer's progress. A sweep does not wait for a spare that is down, so it may have passed this node's
    /// series.
    pub fn note_sweep(&mut self, progress: SweepProgress) {
        self.is_current &= progress.delivered <= self.series();
    }

    /// Returns whether this node's series is known not to have been swept.
    pub fn is_current(&self) -> bool {
        self.is_current
    }

    /// Returns whether all other `replicas` of a key have confirmed that they know of no later run of this node. Every
    /// replica must confirm, because any one of them could have formed a write quorum with a later run of this node.
    fn is_confirmed(&self, replicas: &[NodeId]) -> bool {
        replicas.iter().all(|node| *node == self.life.node || self.confirmed_by.contains(node))
    }

    /// Decides whether the current life must end. `missing`, if present, is the dot of a write that this node
    /// coordinated in its current life but no longer has on disk. If the write predates the last crash, the crash may
    /// explain its loss. Otherwise, the life must end.
    pub fn note_missing(&mut self, missing: Option<Dot>) {
        if missing.is_some_and(|dot| dot.counter > self.sure_above) {
            self.loss = Some(OwnLoss::Certain);
        }
    }

    /// Ends the current life, because the disk may have lost acknowledged writes that no other replica has.
    pub fn end_life(&mut self) {
        self.loss = Some(OwnLoss::Certain);
    }

    /// Records that the last run ended in a crash, so the disk may be missing some of the node's own earlier writes.
    pub fn crashed(&mut self) {
        (self.sure_above, self.sure_since) = (self.base, self.series());
        self.restored_by = Some(SortedSet::new());
        self.loss = self.loss.max(Some(OwnLoss::Possible));
    }

    /// Records that the disk may have lost some of the node's own writes during this run. Before its next write to each
    /// key, the node queries the other replicas again.
    fn doubt(&mut self) {
        self.base = next_base(self.base);
        self.run_base = self.base;
        (self.sure_above, self.sure_since) = (self.base, self.series() + 1);
        self.interim_base = base_beyond_sweeps(self.series(), self.epochs.next());
        self.loss = self.loss.max(Some(OwnLoss::Possible));
    }

    /// Records that this node has dropped a slot's data.
    pub fn has_dropped(&mut self) {
        self.has_dropped = true;
    }

    /// Records that this node is gaining slots, some of which it may have owned before.
    pub fn gain(&mut self) {
        if core::mem::take(&mut self.has_dropped) {
            self.doubt();
        }
    }

    /// Returns the series for new writes.
    pub fn series(&self) -> u32 {
        Dot { actor: self.life, counter: self.base }.series()
    }

    /// Starts the series recorded in `identity`.
    pub fn begin_series(&mut self, identity: &Identity) {
        self.base = base_of_series(identity.series, self.epochs.next()).max(next_base(self.base));
        self.guest_writes = GuestWrites::default();
    }

    /// Returns the loss, if any, that has yet to be recorded in the identity file.
    pub fn loss(&self) -> Option<OwnLoss> {
        self.loss
    }

    /// Returns a series number. The node is guaranteed to have all its own writes from that series onwards.
    pub fn sure_since(&self) -> u32 {
        self.sure_since
    }

    /// Clears the [loss](Numbering::loss) now that the identity file records it.
    pub fn recorded(&mut self) {
        self.loss = None;
    }

    /// Switches to the node's new life.
    pub fn renew(&mut self, identity: &Identity) {
        self.life = identity.actor();
        self.begin_series(identity);
        self.run_base = self.base;
        (self.sure_above, self.sure_since) = (self.base, identity.sure_since);
        self.confirmed_by.clear();
        self.heard_from.clear();
        self.is_current = false;
        self.restored_by = None;
        self.loss = None;
    }

    /// Generates a random number for a new life.
    pub fn draw_life(&mut self) -> u64 {
        self.epochs.next()
    }

    /// Returns the actor for the next write to a key. `known` is the key's clock on this node, and `replicas` are the
    /// key's replicas. Returns `None` if the node must query the other replicas first.
    ///
    /// `counting` lists the actors that have a total in one of the key's counters. The node returns to such an actor
    /// even if a sweep has dropped it from the clock, because every new actor would add a total to the counter.
    pub fn actor(
        &mut self,
        known: &Clock,
        counting: &[Actor],
        certainty: Certainty,
        replicas: &[NodeId],
    ) -> Option<Actor> {
        if self.loss == Some(OwnLoss::Certain) {
            // The current life has ended, and a new life begins at the end of this step.
            return Some(Actor::guest(self.life.node, self.epochs.next()));
        }
        if !self.is_current {
            return self.spare_actor(known, &[], certainty);
        }
        let is_confirmed = self.is_confirmed(replicas);
        // An old copy of the disk may lack the later writes of an actor that is no longer in the clock, so the node
        // returns to such an actor only if the other replicas have confirmed this run.
        let confirmed = if is_confirmed { counting } else { &[] };
        let own = last_used(self.life, known, confirmed);
        match (own, certainty) {
            (None, Certainty::Stored) if last_used(self.life, known, counting).is_some() => None,
            (None, _) if !self.may_lack_keys(replicas) => Some(self.life.for_key(self.epochs.next())),
            (None, Certainty::Asked) => Some(self.life.for_key(self.epochs.next())),
            (Some(actor), Certainty::Asked) if is_confirmed => Some(actor),
            (Some(actor), _) if self.is_sure(known, actor, is_confirmed) => Some(actor),
            _ => self.spare_actor(known, confirmed, certainty),
        }
    }

    /// Returns the spare actor for a key, or `None` if the node must query the other replicas first. An old copy of a
    /// disk may lack writes by the spare actor too, so the spare actor's first write in each run also waits for the
    /// responsive replicas.
    fn spare_actor(&mut self, known: &Clock, counting: &[Actor], certainty: Certainty) -> Option<Actor> {
        let spare = self.life.spare();
        let held = last_used(spare, known, counting);
        let must_ask = match certainty {
            Certainty::Stored => true,
            Certainty::Partial => held.is_some_and(|actor| self.is_from_earlier_run(known, actor)),
            Certainty::Asked | Certainty::Alone => false,
        };
        (!must_ask).then(|| held.unwrap_or_else(|| spare.for_key(self.epochs.next())))
    }

    /// Returns whether this run has already written to a key as its spare actor.
    pub fn has_used_spare(&self, known: &Clock) -> bool {
        last_used(self.life.spare(), known, &[]).is_some_and(|actor| !self.is_from_earlier_run(known, actor))
    }

    fn is_from_earlier_run(&self, known: &Clock, actor: Actor) -> bool {
        let last = last_dot(known, actor);
        if !is_beyond_sweeps(known, actor) {
            return last.counter <= self.run_base;
        }
        // The series beyond sweeps wrap around, so an earlier run may have used a higher one.
        last.counter <= self.interim_base
            || last.series() != Dot { actor, counter: self.interim_base }.series()
    }

    /// Records that this node has every key that `node` had at some point in this run. `partners` are all the nodes
    /// with which this node shares a slot.
    pub fn has_keys_of(&mut self, node: NodeId, mut partners: impl Iterator<Item = NodeId>) {
        self.restored_by.take_if(|nodes| {
            nodes.insert(node);
            partners.all(|partner| nodes.contains(&partner))
        });
    }

    /// Returns whether one of `replicas` may have a key whose first write by this node is missing here.
    fn may_lack_keys(&self, replicas: &[NodeId]) -> bool {
        let Some(nodes) = &self.restored_by else { return false };
        replicas.iter().any(|node| *node != self.life.node && !nodes.contains(node))
    }

    /// Returns whether this node is guaranteed to have every write that `actor` made to a key. `known` is the key's
    /// clock on this node.
    fn is_sure(&self, known: &Clock, actor: Actor, is_confirmed: bool) -> bool {
        let last = known.highest(actor);
        last > self.run_base || (is_confirmed && last > self.sure_above)
    }

    /// Returns this node's latest write to a key as a stand-in, if the write's hint is gone. The write must belong to
    /// the present series, because a sweep retires the actors of earlier ones.
    pub fn handed_off(&self, key: &Bytes) -> Option<&GuestWrite> {
        let is_wanted = self.is_current && !self.as_stand_in.contains_key(key);
        self.guest_writes.get(key).filter(|last| is_wanted && last.dot.series() == self.series())
    }

    /// Returns the actor for the next write to a key that this node does not replicate. `known` is the clock of this
    /// node's hints for the key.
    ///
    /// The node deletes a hint after handing it off, so `known` may be missing dots that have already been used.
    /// The node reuses its last actor only if it still holds a hint for the key and if `known` includes that actor and
    /// covers all its writes, because the new dot will cover them too. The last dot alone may come from a client's
    /// context. Otherwise, the write gets a new actor. (Two such actors collide with probability 2^-30. Even then,
    /// their counters differ unless both actors were chosen during the same run.)
    pub fn stand_in_actor(&mut self, key: &Bytes, known: &Clock) -> Actor {
        match self.as_stand_in.get(key) {
            Some(&last) if known.contiguous(last.actor) >= last.counter && known.names(last.actor) => {
                last.actor
            }
            _ => Actor::guest(self.life.node, self.epochs.next()),
        }
    }

    /// Returns `actor`, unless it is a guest whose counters a forged context has used up in the key's clock, `known`,
    /// or in the client's, `seen`. Such an actor would block the key, so a new guest takes its place.
    pub fn replace_exhausted_guest(&mut self, actor: Actor, known: &Clock, seen: Option<&Clock>) -> Actor {
        let exhausts = |clock: &Clock| last_dot(clock, actor).is_exhausted();
        let is_blocked = actor.is_guest() && (exhausts(known) || seen.is_some_and(exhausts));
        if is_blocked { Actor::guest(self.life.node, self.epochs.next()) } else { actor }
    }

    /// Records the dot of a write that this node is about to keep as a hint.
    pub fn numbered_as_stand_in(&mut self, key: &Bytes, dot: Dot) {
        self.as_stand_in.insert(key.clone(), dot);
    }

    /// Records that this node no longer keeps a hint for the key. The node's next write to that key gets a new actor,
    /// unless it replaces the write that was [handed off](Numbering::handed_off). A new actor is always safe.
    pub fn hint_gone(&mut self, key: &Bytes) {
        self.as_stand_in.remove(key);
    }

    /// Returns a stamp that is higher than both `seen` and every stamp that this node has assigned. The stamp is the
    /// wall-clock time or the highest previous stamp plus one, whichever is greater. (This is a hybrid logical clock
    /// stored in a single 64-bit number; see Kulkarni et al., "Logical Physical Clocks", 2014.)
    ///
    /// As an exception, a stamp more than `clock_skew_max` ahead of the wall clock is ignored. Without this rule, one
    /// node with a fast clock would drag every node's stamps forward. With the rule, only that node's writes have high
    /// stamps, and those writes win every tie until the other nodes' wall clocks catch up. However, stamps merely break
    /// ties between concurrent versions, so a write with a lower stamp still replaces the versions that its client has
    /// seen.
    pub fn stamp(&mut self, seen: WallTime, ctx: &mut Context) -> WallTime {
        let ceiling = WallTime(ctx.now.wall.0.saturating_add(ctx.config.clock_skew_max.0));
        if seen > ceiling {
            ctx.fact(Fact::StampRefused);
        }
        // The same limit applies to this node's last stamp, because the wall clock may have been set back since that
        // stamp was assigned.
        ctx.out.facts.extend((self.last_stamp > ceiling).then_some(Fact::ClockSetBack));
        let adopted = [seen, self.last_stamp].into_iter().filter(|&stamp| stamp <= ceiling).max();
        let floor = adopted.map_or(0, |stamp| stamp.0.saturating_add(1));
        self.last_stamp = WallTime(floor.max(ctx.now.wall.0));
        self.last_stamp
    }

    /// Checks the invariant that holds between steps: the node never tracks more stand-in dots than `hints`, the number
    /// of hints that it keeps.
    pub fn invariants(&self, hints: usize) -> Result<(), Broken> {
        holds(
            self.as_stand_in.len() <= hints,
            "a stand-in remembers the last dot for a key only while it keeps a hint",
        )
    }
}

/// Returns the dot of the last write by `actor` that the clock `known` covers.
fn last_dot(known: &Clock, actor: Actor) -> Dot {
    Dot { actor, counter: known.highest(actor) }
}

/// Returns whether the last write by `actor` belongs to a series that no sweep reaches.
fn is_beyond_sweeps(known: &Clock, actor: Actor) -> bool {
    last_dot(known, actor).series() > SERIES_MAX
}

/// Returns the actor of `life` that a key's next write should continue with. An exhausted actor would block the key.
fn last_used(life: Actor, known: &Clock, counting: &[Actor]) -> Option<Actor> {
    let has_room = |&actor: &Actor| !last_dot(known, actor).is_exhausted();
    let counted = || counting.iter().copied().filter(|actor| actor.shares_life(life)).filter(has_room).max();
    known.of_life(life).filter(has_room).max().or_else(counted)
}

#[cfg(test)]
mod tests;
