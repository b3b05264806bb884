//! The [`Judge`] watches a [`World`] and decides whether the store keeps its promises. The world does not depend on the
//! judge.
//!
//! - The judge reads running nodes through [`inspect`] and their disks through [`remains`].
//! - The [`ghost`] determines which acknowledged versions a fault would destroy; the [`budget`] decides whether the
//!   fault may happen. A fault must also leave the members a [`majority`].
//! - The [`adversary`] uses the judge's global view of the cluster to choose fault targets.
//! - The judge tracks the contents of [`stable`] storage. The [`audit`] checks them against the [`promise`] made by
//!   each acknowledgement. The [`hint_ledger`] checks that no hint is lost.
//! - The [`protocol`] check compares what each node tells its peers with what is on its disk.
//! - A [`rehearsal`] puts a copy of one node through crashes and disk faults. A [`challenge`] sends it awkward frames.
//! - The [`vote_ledger`] checks that register replicas keep the promises that proposers rely on, and the [`chain`]
//!   check verifies that no register forks.
//! - The record of [`adoptions`] shows whether the nodes agree on each layout and stop using outdated ones.
//!   A layout that declares a member lost also gives up the writes that only this member holds ([`abandoned`]).
//! - The record of [`changes`] shows whether the data is in place when a layout change ends, and what it cost to move.
//!   The [`footprint`] shows whether the nodes need ever more space, and their [`spending`] what they send.
//! - The judge counts the votes behind all [`decisions`], and checks that late [`forwards`] have no effect.
//! - The [`membership`] record shows how news of failures spreads and which nodes are wrongly declared down.
//! - The [`status`] that a settled node shows an operator must match the truth, and its [`activity`] must be routine.
//! - While faults last, the [`endurance`] check demands all that the remaining nodes can still do.
//! - The errors of the [`clocks`] determine how early or late a value may expire.
//! - After the run, the [`history`] holds the client requests and their responses, while a [`probe`] holds the data
//!   stored on the nodes. Each [`check`] uses these records to verify one promise. [`expect`] compares the run with the
//!   scenario's expectations, and so does the [`cost`] of its layout changes. [`figures`] checks percentiles.

pub mod abandoned;
mod acknowledgement;
pub mod activity;
pub mod adoptions;
pub mod adversary;
pub mod audit;
pub mod budget;
pub mod chain;
pub mod challenge;
pub mod changes;
pub mod check;
pub mod clocks;
pub mod cost;
pub mod decisions;
pub mod endurance;
pub mod expect;
pub mod figures;
pub mod footprint;
pub mod forwards;
pub mod ghost;
pub mod hint_ledger;
pub mod history;
pub mod inspect;
pub mod majority;
pub mod membership;
pub mod probe;
pub mod promise;
pub mod protocol;
pub mod rehearsal;
pub mod remains;
pub mod renumberings;
pub mod spending;
pub mod stable;
pub mod status;
pub mod steady;
pub mod vote_ledger;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{OpId, Slot};
use crate::base::limits::SLOTS;
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::causal::dot::Dot;
use crate::node::cluster::decision::{Decision, DecisionStep};
use crate::node::fact::Fact;
use crate::node::message::{Message, NO_REPLY};
use crate::node::request::Outcome;
use crate::quorum::ballot::Answer;
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::quorum::write::Ack;
use crate::ring::token::slot_of;
use crate::sim::judge::abandoned::Abandoned;
use crate::sim::judge::adoptions::{Adoptions, Coordinator};
use crate::sim::judge::adversary::Adversary;
use crate::sim::judge::audit::Audit;
use crate::sim::judge::chain::Chains;
use crate::sim::judge::changes::Changes;
use crate::sim::judge::check::finding::{Check, Finding};
use crate::sim::judge::clocks::Clocks;
use crate::sim::judge::cost::ChangeCost;
use crate::sim::judge::decisions::Decisions;
use crate::sim::judge::endurance::Endurance;
use crate::sim::judge::footprint::Footprint;
use crate::sim::judge::forwards::Forwards;
use crate::sim::judge::ghost::{Ghost, Harm, Losses};
use crate::sim::judge::hint_ledger::{Drops, HintLedger};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::majority::Majority;
use crate::sim::judge::membership::Membership;
use crate::sim::judge::protocol::Protocol;
use crate::sim::judge::rehearsal::Rehearsals;
use crate::sim::judge::spending::Spending;
use crate::sim::judge::stable::StableStorage;
use crate::sim::judge::vote_ledger::VoteLedger;
use crate::sim::scenario::Scenario;
use crate::sim::world::World;
use crate::sim::world::disk::SimDisk;
use crate::sim::world::event::Event;
use crate::sim::world::face::Core;
use crate::sim::world::fault::Action;
use crate::sim::world::handlers::Destruction;
use crate::sim::world::host::host_of;
use crate::sim::world::observation::Observation;
use crate::sim::world::operation::{End, Operation};
use crate::storage::Position;

/// A judge that follows a single world, event by event.
#[derive(Clone, Debug, Hash)]
pub struct Judge {
    ghost: Ghost,
    adversary: Adversary,
    audit: Audit,
    /// The contents of stable storage, kept up to date until audits are disabled.
    stable: StableStorage,
    hint_ledger: HintLedger,
    protocol: Protocol,
    rehearsals: Rehearsals,
    vote_ledger: VoteLedger,
    chains: Chains,
    clocks: Clocks,
    decisions: Decisions,
    forwards: Forwards,
    adoptions: Adoptions,
    abandoned: Abandoned,
    changes: Changes,
    footprint: Footprint,
    spending: Spending,
    endurance: Option<Endurance>,
    /// The host whose sync will complete in the next event; `None` if there is no such host or its node is not running.
    syncing: Option<usize>,
    /// The end of each node's log after its latest step.
    appended: Vec<Position>,
    membership: Membership,
    cost: ChangeCost,
    /// Failures that no simulated fault explains.
    violations: Vec<Finding>,
}

impl Judge {
    pub fn new(scenario: &Scenario, seed: u64) -> Judge {
        let hosts = scenario.nodes.len();
        Judge {
            ghost: Ghost::default(),
            adversary: Adversary::default(),
            audit: Audit::new(seed, scenario.changes_layout()),
            stable: StableStorage::new(hosts),
            hint_ledger: HintLedger::new(hosts),
            protocol: Protocol::new(hosts),
            rehearsals: Rehearsals::new(scenario.rehearse, seed),
            vote_ledger: VoteLedger::default(),
            chains: Chains::default(),
            clocks: Clocks::default(),
            decisions: Decisions::default(),
            forwards: Forwards::default(),
            adoptions: Adoptions::new(hosts),
            abandoned: Abandoned::default(),
            changes: Changes::default(),
            footprint: Footprint::default(),
            spending: Spending::default(),
            endurance: scenario.expect.endurance.map(|grace| Endurance::new(grace, scenario.expect.idle)),
            syncing: None,
            appended: std::vec![Position::default(); hosts],
            membership: Membership::new(hosts),
            cost: ChangeCost::default(),
            violations: Vec::new(),
        }
    }

    /// Prepares for the next event in `world`. Returns false if the event is a fault that would exceed the budget and
    /// therefore must not be injected.
    pub fn allows_next(&mut self, world: &World) -> bool {
        let Some((at, event)) = world.next_event() else { return true };
        self.endurance.iter_mut().for_each(|it| it.follow(world, at, event));
        let changes_disks = match event {
            // Audit just before a targeted fault, when a premature promise is most likely to be exposed.
            Event::Fault { index } => {
                let fault = &world.faults()[*index];
                fault.aim.is_some() || fault.action.changes_disks()
            }
            Event::Calm => true,
            _ => false,
        };
        self.syncing = match event {
            // Syncs are ignored on a host whose node is down, because the host may contain another node's disk.
            Event::Synced { node, .. } => Some(*node as usize).filter(|host| world.hosts()[*host].is_up()),
            _ => None,
        };
        // The amount of unsynced data peaks just before a sync completes.
        if changes_disks || (self.syncing.is_some() && self.audit.is_due(at)) {
            self.audit.audit(world.hosts(), at);
        }
        let Event::Fault { index } = event else { return true };
        let action = &world.faults()[*index].action;
        world.next_destruction().is_none_or(|destruction| self.allows(world, at, &destruction, action))
    }

    fn allows(&mut self, world: &World, at: Instant, destruction: &Destruction, action: &Action) -> bool {
        let is_replaced = matches!(action, Action::Replace { .. });
        let is_damage = matches!(action, Action::Disk { .. } | Action::Damage { .. });
        let Destruction { host, disk, forgets, .. } = destruction;
        // A node may refuse to start from mixed files, and then gets an empty disk.
        let empty = (disk.is_mixed && restores_next(world)).then(SimDisk::new);
        let outcomes = || [disk].into_iter().chain(&empty);
        let lost = outcomes()
            .map(|disk| self.ghost.lost(world, Some((*host, disk))))
            .fold(Losses::default(), Losses::and);
        let majority = majority::after(world, &self.ghost, *host, is_replaced);
        // A forced layout voids the guarantees of quorums, just as an unnoticed loss of data does.
        let is_forcible = majority == Majority::Forcible && world.scenario().forces_takeovers();
        let node = disk_owner(world, *host);
        let harm = Harm { at, node, forgets: *forgets || is_forcible || !lost.versions.is_empty() };
        let scenario = world.scenario();
        let within = scenario.nodes[0].consistency.timeout;
        // A node cannot repair damage without another replica.
        let is_alone = scenario.orders_of_n().any(|n| n == 1)
            || ghost::newest_placement(world)
                .is_some_and(|placement| placement.layout().members().len() == 1);
        let allowed = budget::allows(scenario.unrestricted, &self.ghost, &harm, within, lost.versions.len())
            && (!is_alone || scenario.unrestricted && !is_damage)
            && (majority == Majority::Kept || is_forcible)
            // The loss of a single disk must be survivable, even that of a founder that has decided alone.
            && (is_damage || self.ghost.is_quiet() || !ghost::has_last_vote(world, *host))
            && !outcomes().any(|disk| ghost::loses_layout(world, *host, disk));
        if allowed {
            // Once the last copy of a vote is gone, no repair can restore it, even on replicas that were damaged
            // earlier.
            let is_excused =
                |other: &usize| !lost.versions.is_empty() || (*forgets || is_replaced) && other == host;
            (0..world.hosts().len()).filter(is_excused).for_each(|host| self.vote_ledger.excuse(host));
            self.vote_ledger.excuse_keys(&lost.forgotten);
            outcomes().for_each(|disk| self.excuse_last_votes(world, *host, disk));
            // A slot that moves before the node notices the loss may never receive the lost writes.
            let is_curable =
                restores_next(world) && !disk.is_mixed && lost.versions.is_empty() && !is_moving(world);
            self.ghost.note(harm, lost);
            if is_replaced {
                self.ghost.note_replacement(*host);
            }
            if is_curable {
                self.ghost.note_old_copy();
                if let Some(placement) = ghost::newest_placement(world).filter(|_| !scenario.changes_layout())
                {
                    let id = world.hosts()[node].id();
                    self.ghost.confine((0..SLOTS).map(Slot).filter(|&slot| placement.owns(id, slot)));
                }
            }
            self.ghost.note_bad_disk(node);
        }
        allowed
    }

    /// Excuses the votes for states that no disk would hold if `disk` replaced the disk of `host`. No client has seen
    /// such a state, and no repair can restore it, not even on a replica that was damaged earlier.
    fn excuse_last_votes(&mut self, world: &World, host: usize, disk: &SimDisk) {
        let mut stores = LazyCell::new(|| {
            let stores =
                world.hosts().iter().enumerate().filter_map(|(number, other)| match number == host {
                    true => remains::after_kill(other, disk.without_unreadable()),
                    false => remains::after_power_loss(other),
                });
            stores.collect::<Vec<_>>()
        });
        let mut survives = |key: &Bytes, ballot| {
            stores.iter_mut().any(|store| store.load(key).is_some_and(|state| state.ballot() >= Some(ballot)))
        };
        let damaged = world.hosts().iter().enumerate().filter(|&(number, it)| number == host || it.harmed);
        damaged.for_each(|(number, _)| self.vote_ledger.excuse_unless(number, &mut survives));
    }

    /// Records the observations from the last event in `world`.
    pub fn observe(&mut self, world: &World) {
        let now = world.now();
        if let Some(host) = self.syncing.take() {
            self.follow(world, host);
        }
        if world.scenario().expect.growth.is_some() {
            self.footprint.follow(world);
        }
        for observation in world.observations() {
            match observation {
                Observation::Started { host } => self.started(world, *host),
                &Observation::Stepped { host, dropped_hints } => self.stepped(world, host, dropped_hints),
                Observation::Stopped { host } => self.stopped(world, *host),
                Observation::Closed { host } => self.closed(world, *host),
                Observation::Believes { host } => self.believes(world, *host),
                &Observation::Answered { operation, replicas } => {
                    self.adversary.note_read(now, &world.history()[operation].key);
                    self.check_fence(world, operation, None, replicas);
                }
                Observation::Acknowledged { operation, dot, durable, hints } => {
                    self.acknowledged(world, *operation, *dot, (*durable, *hints));
                }
                &Observation::Sent { from, to, ref message, bytes, .. } => {
                    self.sent(world, (from, to), message, bytes);
                }
                &Observation::ForwardArrived { op, from, to } => self.forwards.arrived((op, from, to), now),
                Observation::Adopted { host } => self.adopted(world, *host),
                &Observation::Reached { host, fact: Fact::ActorRenewed, .. }
                    if world.hosts()[host].node.as_ref().is_some_and(|node| node.damaged_tables() > 0) =>
                {
                    self.ghost.note_preparation(host);
                }
                Observation::Lost { .. }
                | Observation::Unroutable
                | Observation::Reached { .. }
                | Observation::ProposalArrived { .. }
                | Observation::OrderDue { .. }
                | Observation::ReadBegan { .. }
                | Observation::Relays { .. }
                | Observation::Requested { .. }
                | Observation::Received { .. }
                | Observation::Heard { .. }
                | Observation::Replied { .. } => {}
                Observation::Replaced { host } => self.replaced(world, *host),
                Observation::RewriteStarted { host } => self.rewriting(world, *host),
                Observation::OldCopyNoticed { host } => self.noticed(*host, now),
                Observation::Reborn { host } => self.ghost.note_reborn(*host, now, world.history()),
                Observation::DamageShared { host } => self.vote_ledger.excuse(*host),
                Observation::Founded => self.ghost.note_founding(now),
                Observation::Swept => self.ghost.note_series_used(),
                Observation::Renumbered { host } => self.renumbered(*host, now),
                Observation::Yielded { host } => self.yielded(world, *host),
                Observation::Unexplained { host, kind, what } => {
                    self.violations.push(Finding::new(kind, what.clone()).on_host(*host).at(now));
                }
            }
            self.protocol.observe(observation, world, &self.ghost, &self.stable);
        }
        if !self.stable.is_stopped() {
            self.rehearsals.observe(world);
        }
    }

    fn replaced(&mut self, world: &World, host: usize) {
        let lost = self.ghost.lost(world, None);
        let forgets = !lost.versions.is_empty();
        self.ghost.note(Harm { at: world.now(), node: host, forgets }, lost);
        self.ghost.note_bad_disk(host);
        self.ghost.replaced += 1;
    }

    fn sent(&mut self, world: &World, (from, to): (usize, usize), message: &Message, bytes: usize) {
        let now = world.now();
        self.spending.note(message, bytes);
        match message {
            Message::Gossip(_) | Message::Attested(..) | Message::Notices(_) => {
                self.cost.gossiped(world, bytes);
            }
            Message::Register { op, key, ask } => {
                self.vote_ledger.asked(from, *op, key, ask);
                if let RegisterAsk::Accept(state) = &**ask {
                    self.chains.proposed(key, state, now);
                }
            }
            Message::Registered { op, answer } => self.voted(world, from, (to, *op), answer),
            Message::Decision(decision) => self.voted_on_layout(world, from, decision),
            Message::ForwardUntil(forwarding, _) => {
                let clock_error = world.scenario().clock_error();
                if let Some((timeout, clock_error)) = forwarding.request.options.timeout.zip(clock_error) {
                    self.forwards.sent((forwarding.op, from, to), now, timeout, clock_error);
                }
            }
            Message::Time(question, _) => self.clocks.answered(world, to, *question),
            Message::DeadlineWanted { op, .. } => self.forwards.questioned((*op, to, from), now),
            Message::Forwarded { op, outcome: Some(outcome) } => {
                if let Outcome::Written { dot, .. } | Outcome::Swapped { dot, .. } = **outcome {
                    let coordinator = self.coordinator(world, from, Some(dot));
                    self.adoptions.note_report((to, *op, dot), coordinator);
                    self.violations.extend(self.forwards.check((*op, to, from), now));
                }
            }
            // The replica's data is incomplete, so it cannot report what the write replaced.
            Message::Stored { ack: Some(Ack::OnNewDisk), .. } => self.ghost.note_blind_ack(now),
            Message::Store { op: NO_REPLY, key, siblings, .. } => {
                self.changes.note_sent(world, to, (key.len() + siblings.value_bytes()) as u64);
            }
            Message::Exchange(page) | Message::Tagged(_, page) if !page.entries().is_empty() => {
                let sizes = page.entries().iter().map(|(key, siblings)| key.len() + siblings.value_bytes());
                self.changes.note_sent(world, to, sizes.sum::<usize>() as u64);
            }
            _ => {}
        }
    }

    fn voted_on_layout(
        &mut self,
        world: &World,
        host: usize,
        &Decision { next, ballot, ref step }: &Decision,
    ) {
        match step {
            DecisionStep::Ask(_) | DecisionStep::Answer(Answer::Refused(_)) => return,
            DecisionStep::Answer(Answer::Accepted { .. }) => self.decisions.note_vote(host, next, ballot),
            DecisionStep::Answer(_) => {}
        }
        self.violations.extend(adoptions::check_vote(world, host, next, ballot));
    }

    /// If read errors have triggered a table repair, the rewrite itself destroys the unreadable data, which may include
    /// hints and last copies. The judge therefore audits the promises now, as it does before any other data loss.
    fn rewriting(&mut self, world: &World, host: usize) {
        self.audit.audit(world.hosts(), world.now());
        self.ghost.note_renewal(host);
        // A node must outwait brief errors. The margin allows for a clock that runs fast.
        let wait = Duration::from_millis(world.hosts()[host].config().limits.read_errors_millis / 2);
        if world.has_failed_reads(host, wait) {
            // The disk does not show which blocks have failed, so any write that only this node holds may be lost.
            let mut lost = self.ghost.lost(world, Some((host, &SimDisk::new())));
            // One of two replicas has to outwait its errors unless the other vouches for its own data, and the other
            // must not do so while it lacks a write that both have acknowledged.
            if world.scenario().replicas() == 2 && !world.scenario().unrestricted && !self.ghost.forgets() {
                let is_on_both =
                    |write: &&Operation| matches!(write.result, End::Written { durable: 2.., .. });
                let both: SortedSet<_> =
                    world.history().iter().filter(is_on_both).map(|it| (&it.key, it.dot())).collect();
                lost.versions.retain(|(key, dot)| !both.contains(&(key, Some(*dot))));
            }
            if !lost.versions.is_empty() {
                self.ghost.note(Harm { at: world.now(), node: host, forgets: true }, lost);
            }
        }
    }

    fn stopped(&mut self, world: &World, host: usize) {
        let (now, hosts) = (world.now(), world.hosts());
        self.ghost.steady.follow(world);
        self.ghost.note_stopped(host, now);
        self.membership.stopped(host, hosts, now);
        // Unsynced writes may have survived a crash, so the disk is reread.
        if !self.stable.is_stopped() {
            self.stable.read_again(host, hosts);
        }
    }

    #[inline(never)] // Every event would otherwise probe the stack space for a copy of the store.
    fn started(&mut self, world: &World, host: usize) {
        let (now, hosts) = (world.now(), world.hosts());
        self.stepped(world, host, 0);
        self.ghost.note_started(host, now);
        self.adopted(world, host);
        self.membership.started(host, hosts, now);
        // Reading all data is too slow for the copies of a large world, which has no epilogue.
        if (!self.stable.is_stopped() || world.scenario().epilogue > 0)
            && hosts[host].node.as_ref().is_some_and(|node| node.reader(&hosts[host].disk).has_wrong_trees())
        {
            let text = format!("n{} started at {now} with Merkle trees that differ from its data", host + 1);
            self.violations.push(Finding::new("wrong-trees", text).on_host(host).at(now));
        }
        if !self.stable.is_stopped() {
            self.stable.start(host, &hosts[host]);
            self.hint_ledger.start(host, &hosts[host], &mut self.stable);
        }
    }

    fn renumbered(&mut self, host: usize, now: Instant) {
        self.ghost.note_series_used();
        self.ghost.renumberings.begin(host, now);
        self.excuse_old_dots(now);
    }

    fn yielded(&mut self, world: &World, host: usize) {
        self.ghost.renumberings.end(world, host);
        self.excuse_old_dots(world.now());
    }

    fn excuse_old_dots(&mut self, now: Instant) {
        if !self.ghost.are_dots_comparable() {
            self.audit.note_renumbering(now);
        }
    }

    /// Checks that a node does not mistake an intact disk for an old copy.
    fn noticed(&mut self, host: usize, now: Instant) {
        if self.ghost.lives(host).is_some() {
            let text =
                format!("n{} took its disk for an old copy at {now}, but the disk is intact", host + 1);
            self.violations.push(Finding::new("false-alarm", text).on_host(host).at(now));
        }
    }

    /// Records the layouts that a node has just adopted or loaded from its disk.
    fn adopted(&mut self, world: &World, host: usize) {
        self.ghost.steady.follow(world);
        let Some(node) = &world.hosts()[host].node else { return };
        self.cost.adopted(world, node);
        self.stable.forget_removals(host, node.appended());
        if node.placement().is_some_and(|placement| placement.history().is_changing()) {
            self.ghost.note_moving();
        }
        let (placement, now) = (node.placement(), world.now());
        if let Some(placement) = placement {
            self.ghost.note_abandoned(self.abandoned.adopted(placement.history(), world));
            if !placement.history().newest().lost().is_empty() || world.scenario().may_force() {
                self.ghost.note_lost_member();
            }
        }
        let forces = world.faults().iter().any(|fault| matches!(fault.action, Action::Force { .. }));
        // A forced layout skips versions and abandons data.
        let is_orderly = !forces && !world.scenario().forces_takeovers() && !self.ghost.has_second_cluster();
        let is_intact = |host| !self.ghost.was_harmed(host) && self.ghost.lives(host) == Some(1);
        if is_orderly && is_intact(host) {
            self.violations.extend(self.adoptions.check_order(host, placement, now));
        }
        let is_whole = is_orderly && is_intact(host);
        self.vote_ledger
            .adopted(host, |key| is_whole && placement.is_some_and(|it| it.keeps(node.id(), slot_of(key))));
        self.violations
            .extend(placement.filter(|_| is_orderly).and_then(|it| abandoned::unjustified(it, world)));
        if let Some(current) =
            placement.filter(|_| is_orderly).and_then(|it| self.adoptions.before_new(it.id()))
        {
            self.violations.extend(self.decisions.check_layout(current, now));
        }
        let conflict = self.adoptions.note(host, placement, now);
        // Consensus fails if a voter silently forgets its vote.
        self.violations.extend(conflict.filter(|_| !self.ghost.forgets()));
        if let Some(after) = placement
            && let Some(before) = self.changes.note(after, now)
            && !self.stable.is_stopped()
        {
            let missed = self.changes.audit(&before, after, world);
            self.violations.extend(missed.filter(|_| is_orderly && (0..world.hosts().len()).all(is_intact)));
        }
    }

    /// Checks an operation that has just succeeded with responses from `replicas` replicas. A write has a `dot`.
    fn check_fence(&mut self, world: &World, index: usize, dot: Option<Dot>, replicas: u8) {
        let operation = &world.history()[index];
        if let Some(coordinator) = self.coordinator(world, operation.node as usize - 1, dot) {
            self.violations.extend(self.adoptions.check_answer(operation, replicas, coordinator));
        }
    }

    /// Returns the coordinator of the outcome that `host` has just sent. Returns `None` if the outcome is a relayed one
    /// whose origin is not on record.
    fn coordinator(&self, world: &World, host: usize, dot: Option<Dot>) -> Option<Coordinator> {
        let relayed = world.observations().iter().find_map(|observation| match *observation {
            Observation::Relays { host: relay, op } if relay == host => Some(op),
            _ => None,
        });
        match relayed {
            Some(op) => self.adoptions.coordinator((host, op, dot?)),
            None => Some(Coordinator { host, at: world.now() }),
        }
    }

    fn stepped(&mut self, world: &World, host: usize, dropped_hints: u64) {
        let node = world.hosts()[host].node.as_ref();
        let upto = node.map_or_default(Core::appended);
        self.stable.durable[host] = node.map_or_default(Core::durable);
        let after = core::mem::replace(&mut self.appended[host], upto);
        if dropped_hints > 0 {
            self.hint_ledger.dropped(host, Drops { after, upto, hints: dropped_hints });
        }
        self.changes.note_step(world, host);
    }

    fn believes(&mut self, world: &World, host: usize) {
        let Some(node) = &world.hosts()[host].node else { return };
        let down = node
            .down()
            .filter(|&other| !world.is_replaced(other))
            .filter_map(host_of)
            .filter(|&other| other < world.hosts().len());
        let down: SortedSet<usize> = down.collect();
        self.violations.extend(self.membership.check_served(host, &down, world));
        self.membership.heard(host, &down, world);
    }

    fn closed(&mut self, world: &World, host: usize) {
        let appended = world.hosts()[host].closed.as_ref().expect("the node has just shut down").appended();
        if let Some(why) = audit::broken_close(&world.hosts()[host], appended) {
            let text = format!("n{} closed at {}: {why}", host + 1, world.now());
            self.violations.push(Finding::new("closed-badly", text).on_host(host).at(world.now()));
        }
    }

    fn voted(&mut self, world: &World, host: usize, question: (usize, OpId), answer: &RegisterAnswer) {
        // The ballots of two clusters cannot be compared.
        if self.ghost.has_second_cluster() || *answer == RegisterAnswer::Unable {
            return;
        }
        let now = world.now();
        if matches!(answer, RegisterAnswer::Holds { state, .. } if state.is_empty() && state.clock().floor() > 0)
            && world.hosts()[host]
                .node
                .as_ref()
                .and_then(Core::placement)
                .is_some_and(|it| it.replicas(Slot(0)).len() == 1)
        {
            // A sole replica proposes a delete only to itself, so the ledger never sees the tombstone.
            let is_unseen =
                |write: &&Operation| write.is_strong && write.is_write() && write.leaves_key() != Some(true);
            let deleted: SortedSet<_> =
                world.history().iter().filter(is_unseen).map(|write| &write.key).collect();
            self.vote_ledger.excuse_unless(host, |key, _| !deleted.contains(key));
        }
        self.vote_ledger.answered(host, question, answer, now);
        // A node running on an old copy of its disk may discover its data loss between voting and replying.
        let node = world.hosts()[host].node.as_ref().filter(|_| !self.ghost.forgets());
        if node.is_some_and(Core::has_unlisted_disk) {
            let text = format!("n{} voted at {now}, but a layout lists it with a different disk", host + 1);
            self.violations.push(Finding::new("voted-on-a-new-disk", text).on_host(host).at(now));
        }
    }

    /// Records which data a sync has made durable. The node may already have halted, for example because its next sync
    /// failed.
    fn follow(&mut self, world: &World, host: usize) {
        if self.stable.is_stopped() {
            return;
        }
        let (now, hosts) = (world.now(), world.hosts());
        let (deleted_hints, setbacks) = self.stable.follow(host, &hosts[host]);
        for setback in setbacks {
            self.protocol.set_back(host, &setback, world, &self.ghost, &self.stable);
        }
        for deleted in deleted_hints {
            self.hint_ledger.close(host, &deleted, hosts, &mut self.stable, &self.ghost);
        }
        self.stable.catch_up(host, hosts);
        self.hint_ledger.count(host, &hosts[host], &mut self.stable);
        self.audit.synced(&hosts[host], self.stable.appended(host), now);
    }

    /// Returns the adversary, which chooses fault targets.
    pub fn adversary(&self) -> &Adversary {
        &self.adversary
    }

    /// Returns the history that the checks examine. Unlike [`World::history`], it allows for the errors of the clocks.
    pub fn history<'a>(&self, world: &'a World) -> Cow<'a, [Operation]> {
        self.clocks.history(world)
    }

    pub fn ghost(&self) -> &Ghost {
        &self.ghost
    }

    pub fn audit(&self) -> &Audit {
        &self.audit
    }

    pub fn hint_ledger(&self) -> &HintLedger {
        &self.hint_ledger
    }

    pub fn rehearsals(&self) -> &Rehearsals {
        &self.rehearsals
    }

    pub fn protocol(&self) -> &Protocol {
        &self.protocol
    }

    /// Returns the results of the audit, the protocol check and any rehearsals.
    pub fn node_checks(&self) -> impl Iterator<Item = Check> {
        [self.audit.check(), self.protocol.check()].into_iter().chain(self.rehearsals.check())
    }

    pub fn endurance(&self) -> Option<Check> {
        self.endurance.as_ref().map(Endurance::check)
    }

    pub fn spending(&self) -> &Spending {
        &self.spending
    }

    /// Returns the checks on the votes and proposals for strong keys.
    pub fn consensus_checks(&self) -> impl Iterator<Item = Check> {
        self.vote_ledger.check().into_iter().chain(self.chains.check())
    }

    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    pub fn footprint(&self) -> &Footprint {
        &self.footprint
    }

    /// Audits all promises made since the last audit. The judge also runs audits automatically; this method is for
    /// callers that need one at a specific moment.
    pub fn audit_now(&mut self, world: &World) {
        self.audit.audit(world.hosts(), world.now());
    }

    pub fn cost(&self) -> &ChangeCost {
        &self.cost
    }

    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the failures that no simulated fault explains.
    pub fn violations(&self) -> &[Finding] {
        &self.violations
    }

    /// Disables all further audits. Use this method to measure the cost of auditing, or on a simulation clone that is
    /// judged in another way.
    pub fn stop_audits(&mut self) {
        self.audit.stop();
        self.stable.stop();
    }
}

fn is_moving(world: &World) -> bool {
    ghost::newest_placement(world).is_none_or(|placement| placement.history().is_changing())
}

/// Returns whether the next event replaces a disk with an old copy.
fn restores_next(world: &World) -> bool {
    let is_restore = |index: usize| matches!(world.faults()[index].action, Action::Restore { .. });
    matches!(world.next_event(), Some((_, Event::Fault { index })) if is_restore(*index))
}

/// Returns the node whose disk is in `host`. If disks have been swapped, it is a different node.
fn disk_owner(world: &World, host: usize) -> usize {
    remains::owner(&world.hosts()[host]).and_then(host_of).unwrap_or(host)
}
