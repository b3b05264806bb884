//! The [`Judge`] watches a [`World`] and decides whether the store keeps its promises. The world does not depend on the
//! judge.
//!
//! - The [`ghost`] determines which acknowledged versions a fault would destroy; the [`budget`] decides whether the
//!   fault may happen.
//! - The [`adversary`] chooses the targets of faults. It uses the judge's knowledge of the whole cluster.
//! - The judge keeps track of what is on [`stable`] storage. The [`audit`] checks that this storage contains what each
//!   acknowledgement promised ([`promise`]). The [`hint_ledger`] checks that no hint is lost.
//! - The [`vote_ledger`] checks that the replicas of registers keep the promises on which proposers rely.
//! - The [`membership`] record shows how news of failures spreads, and which nodes are wrongly declared down.
//! - After the run, the [`history`] contains the clients' requests with their responses, and a [`probe`] contains the
//!   data that the nodes store. Each [`check`] uses this information to test one promise. [`expect`] compares the run
//!   with the expectations in the scenario.

pub mod adversary;
pub mod audit;
pub mod budget;
pub mod check;
pub mod expect;
pub mod ghost;
pub mod hint_ledger;
pub mod history;
pub mod membership;
pub mod probe;
pub mod promise;
pub mod stable;
pub mod vote_ledger;

use std::format;
use std::vec::Vec;

use crate::base::time::Instant;
use crate::sim::judge::adversary::Adversary;
use crate::sim::judge::audit::Audit;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::ghost::{Ghost, Harm};
use crate::sim::judge::hint_ledger::{Drops, HintLedger};
use crate::sim::judge::membership::Membership;
use crate::sim::judge::promise::Promise;
use crate::sim::judge::stable::{StableStorage, host_of};
use crate::sim::judge::vote_ledger::VoteLedger;
use crate::sim::scenario::Scenario;
use crate::sim::world::World;
use crate::sim::world::disk::{Asked, DiskFault};
use crate::sim::world::event::Event;
use crate::sim::world::fault::Action;
use crate::sim::world::handlers::Destruction;
use crate::sim::world::host::Host;
use crate::sim::world::observation::Observation;

/// A judge that follows a single world, event by event.
#[derive(Clone, Debug, Hash)]
pub struct Judge {
    ghost: Ghost,
    adversary: Adversary,
    audit: Audit,
    /// The contents of stable storage, kept up to date until audits are disabled.
    stable: StableStorage,
    hint_ledger: HintLedger,
    vote_ledger: VoteLedger,
    /// The host whose sync ends with the next event; `None` if there is no such host or its node is not running.
    syncing: Option<usize>,
    membership: Membership,
    /// Failures that no simulated fault explains.
    violations: Vec<Finding>,
}

impl Judge {
    pub fn new(scenario: &Scenario, seed: u64) -> Judge {
        let hosts = scenario.nodes.len();
        Judge {
            ghost: Ghost::default(),
            adversary: Adversary::default(),
            audit: Audit::new(seed),
            stable: StableStorage::new(hosts),
            hint_ledger: HintLedger::new(hosts),
            vote_ledger: VoteLedger::default(),
            syncing: None,
            membership: Membership::new(hosts),
            violations: Vec::new(),
        }
    }

    /// Prepares for the next event in `world`. Returns false if this event is a fault that would destroy more than the
    /// budget allows. Such a fault must not happen.
    pub fn allows_next(&mut self, world: &World) -> bool {
        let Some((at, event)) = world.next_event() else { return true };
        let changes_disks = match event {
            // An audit is most likely to reveal a premature promise if it takes place just before an aimed fault.
            Event::Fault { index } => {
                let fault = &world.faults()[*index];
                fault.aim.is_some() || fault.action.changes_disks()
            }
            Event::Calm => true,
            _ => false,
        };
        self.syncing = match event {
            // If a host's node is not running, the host may contain another node's disk, so syncs on this host are
            // ignored.
            Event::Synced { node, .. } => Some(*node as usize).filter(|host| world.hosts()[*host].is_up()),
            _ => None,
        };
        // The amount of unsynced data is largest just before a sync ends.
        if changes_disks || (self.syncing.is_some() && self.audit.is_due(at)) {
            self.audit.audit(world.hosts(), at);
        }
        let &Event::Fault { index } = event else { return true };
        // Read errors destroy nothing, but a node cannot tell them from damage if they occur several times in a row.
        if let Action::Disk { node, what: DiskFault::Error { on: Asked::Read, .. } } =
            world.faults()[index].action
        {
            self.note_bad_disk(world, node);
        }
        world.next_destruction().is_none_or(|destruction| self.allows(world, at, &destruction))
    }

    fn allows(&mut self, world: &World, at: Instant, destruction: &Destruction) -> bool {
        let Destruction { host, disk, forgets, .. } = destruction;
        let lost = self.ghost.lost(world, Some((*host, disk)));
        let harm = Harm { at, node: *host, forgets: *forgets || !lost.versions.is_empty() };
        let scenario = world.scenario();
        let within = scenario.nodes[0].consistency.timeout;
        // A single node cannot repair damage.
        let is_alone = scenario.nodes[0].n == 1
            || ghost::newest_placement(world)
                .is_some_and(|placement| placement.layout().members().len() == 1);
        let allowed = budget::allows(scenario.unrestricted, &self.ghost, &harm, within, lost.versions.len())
            && (scenario.unrestricted || !is_alone)
            && !ghost::loses_layout(world, *host, disk);
        if allowed {
            if *forgets {
                self.vote_ledger.excuse(*host);
            }
            self.ghost.note(harm, lost);
            self.note_bad_disk(world, *host);
        }
        allowed
    }

    /// Records a fault of the disk in `host`, which belongs to another node if the disks are swapped.
    fn note_bad_disk(&mut self, world: &World, host: usize) {
        self.ghost.note_bad_disk(world.hosts()[host].owner().and_then(host_of).unwrap_or(host));
    }

    /// Records what the last event in `world` revealed.
    pub fn observe(&mut self, world: &World) {
        let (now, hosts) = (world.now(), world.hosts());
        if let Some(host) = self.syncing.take() {
            self.follow(host, hosts, now);
        }
        for observation in world.observations() {
            match observation {
                Observation::Started { host } => {
                    self.membership.started(*host, hosts, now);
                    if !self.stable.is_stopped() {
                        self.stable.start(*host, &hosts[*host]);
                        self.hint_ledger.start(*host, &hosts[*host], &mut self.stable);
                    }
                }
                &Observation::HintsDropped { host, hints, after, upto } => {
                    self.hint_ledger.dropped(host, Drops { after, upto, hints });
                }
                Observation::Stopped { host } => {
                    self.membership.stopped(*host, hosts, now);
                    // Writes that were never synced may have survived a crash, so the disk is read again.
                    if !self.stable.is_stopped() {
                        self.stable.read_again(*host, hosts);
                    }
                }
                Observation::Closed { host, appended } => {
                    let broken = audit::broken_close(&hosts[*host], *appended);
                    let broken = broken.map(|why| format!("n{} closed at {now}: {why}", host + 1));
                    let finding = |text| Finding::new("closed-badly", text).on_host(*host).at(now);
                    self.violations.extend(broken.map(finding));
                }
                Observation::Believes { host, down } => self.membership.heard(*host, down, world),
                Observation::Answered { operation } => {
                    self.adversary.note_read(now, &world.history()[*operation].key);
                }
                Observation::Acknowledged { operation, dot, durable, hints, replicas } => {
                    self.adversary.note_write(world, &world.history()[*operation], *dot, durable + hints);
                    self.ghost.note_acknowledged(*operation, *dot, *durable, world.history());
                    // If a disk was damaged while the write was in flight, the acknowledgement may have counted that
                    // disk, so the promise is reduced by the number of such disks.
                    let timeout = world.scenario().nodes[0].consistency.timeout;
                    let harmed = self.ghost.harmed_within(now, timeout).count();
                    let promise = Promise::of(world, *operation, *dot, (*durable, *hints), replicas);
                    if !promise.hinted.is_empty() {
                        self.hint_ledger.seat(&promise.key, promise.dot);
                    }
                    let promise = promise.less(u8::try_from(harmed).unwrap_or(u8::MAX));
                    self.audit.acknowledged(&promise, replicas, hosts, &mut self.stable, now);
                    self.audit.promise(promise);
                }
                Observation::RegisterAsked { proposer, op, key, ask } => {
                    self.vote_ledger.asked(*proposer, *op, key, ask);
                }
                Observation::RegisterAnswered { replica, proposer, op, answer } => {
                    self.vote_ledger.answered(*replica, (*proposer, *op), answer, now);
                }
                Observation::Lost { .. } => {}
                Observation::Replaced { host } => {
                    let lost = self.ghost.lost(world, None);
                    let forgets = !lost.versions.is_empty();
                    self.ghost.note(Harm { at: now, node: *host, forgets }, lost);
                    self.ghost.replaced += 1;
                }
                Observation::Unexplained { host, kind, what } => {
                    self.violations.push(Finding::new(kind, what.clone()).on_host(*host).at(now));
                }
            }
        }
    }

    /// Records which data a sync has made durable. The node may already have halted, for example because its next sync
    /// failed.
    fn follow(&mut self, host: usize, hosts: &[Host], now: Instant) {
        if self.stable.is_stopped() {
            return;
        }
        for deleted in self.stable.follow(host, &hosts[host]) {
            self.hint_ledger.close(host, &deleted, hosts, &mut self.stable, &self.ghost);
        }
        self.stable.catch_up(host, hosts);
        self.hint_ledger.count(host, &hosts[host], &mut self.stable);
        self.audit.synced(&hosts[host], self.stable.appended(host), now);
    }

    /// Returns the adversary, which chooses the targets of faults.
    pub fn adversary(&self) -> &Adversary {
        &self.adversary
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

    pub fn vote_ledger(&self) -> &VoteLedger {
        &self.vote_ledger
    }

    /// Audits all promises made since the last audit. The judge also starts audits on its own; this method is for
    /// callers that need an audit at a particular moment.
    pub fn audit_now(&mut self, world: &World) {
        self.audit.audit(world.hosts(), world.now());
    }

    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the failures that no simulated fault explains.
    pub fn violations(&self) -> &[Finding] {
        &self.violations
    }

    /// Disables all further audits. Callers use this method for clones of a simulation that are judged in other ways,
    /// and to measure the cost of audits.
    pub fn stop_audits(&mut self) {
        self.audit.stop();
        self.stable.stop();
    }
}
