//! The protocol check: each node follows the rules on which the other nodes rely.
//!
//! A broken rule harms a client only if a fault strikes at just the right moment, and redundancy usually hides even
//! that. This check does not wait for the coincidence. It compares what each node says with what is on the node's disk:
//!
//! - [`replies`]: a node has on disk whatever it acknowledges, shows or promises.
//! - [`claims`]: a node's gossip tells the truth about its hints, and no node declares another down on its own.
//! - [`floors`]: a sweep ends only if every replica has every older write, and no replica then forgets one.
//! - [`losses`]: a node with a new disk waits for the data, and peers help a node to recognise an old disk.
//! - [`identifiers`]: a node reuses no ballot or tag, and no actor whose writes it may have lost.
//! - [`ballots`]: a ballot contains no layout version from another cluster.
//!
//! It also compares what a node does with what the other nodes have told it:
//!
//! - [`stages`]: no node runs ahead in a sweep.
//! - [`transfers`]: a slot is complete only once its sources have sent their data.
//! - [`layouts`]: a node stands by its vote, and lists no keys for a node with an old layout.
//! - [`sloppy_reads`]: a read waits for the nodes that keep hints.
//!
//! If the scenario asks for [transcripts](transcript), the check also sees what each node receives:
//!
//! - [`admission`]: a joining node hears from an earlier member before it trusts its series.
//! - [`own_writes`]: a restarted node consults the other replicas before it continues with an actor.
//! - [`requests`]: the outcome of a request follows from the responses that its coordinator has received.
//!
//! A node is exempt while its disk is damaged. All nodes are exempt once a second cluster has been founded, because
//! dots and series then lose their meaning.

pub mod admission;
pub mod ballots;
pub mod claims;
pub mod counters;
pub mod floors;
pub mod handoffs;
pub mod identifiers;
pub mod layouts;
pub mod losses;
pub mod own_writes;
pub mod reads;
pub mod replies;
pub mod requests;
pub mod retries;
pub mod sloppy_reads;
pub mod stages;
pub mod subject;
pub mod transcript;
pub mod transfers;
pub mod writes;

use std::format;
use std::vec::Vec;

use self::admission::Admission;
use self::claims::Claims;
use self::floors::Floors;
use self::identifiers::Identifiers;
use self::losses::Losses;
use self::replies::Replies;
use self::subject::Subject;
use crate::node::cluster::testimony::Testimony;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::repair::exchange::Exchange;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::ballots::Ballots;
use crate::sim::judge::protocol::layouts::LayoutRules;
use crate::sim::judge::protocol::own_writes::OwnWrites;
use crate::sim::judge::protocol::requests::Requests;
use crate::sim::judge::protocol::sloppy_reads::SloppyReads;
use crate::sim::judge::protocol::stages::Stages;
use crate::sim::judge::protocol::transfers::Transfers;
use crate::sim::judge::stable::{Setback, StableStorage};
use crate::sim::world::World;
use crate::sim::world::face::Core;
use crate::sim::world::observation::Observation;

/// The check stops after this many findings. By then, the run has failed, and confirming each finding is slow.
const FINDINGS_MAX: u8 = 8;

#[derive(Clone, Debug, Hash)]
pub struct Protocol {
    replies: Replies,
    claims: Claims,
    floors: Floors,
    losses: Losses,
    identifiers: Identifiers,
    ballots: Ballots,
    stages: Stages,
    transfers: Transfers,
    layouts: LayoutRules,
    reads: SloppyReads,
    own_writes: Vec<OwnWrites>,
    requests: Requests,
    admissions: Vec<Admission>,
    frames: u64,
    broken: u8,
    findings: Findings,
}

impl Protocol {
    pub fn new(hosts: usize) -> Protocol {
        let (floors, losses, stages, transfers, layouts, reads, findings) = Default::default();
        Protocol {
            replies: Replies::new(hosts),
            claims: Claims::new(hosts),
            floors,
            losses,
            identifiers: Identifiers::default(),
            ballots: Ballots::default(),
            stages,
            transfers,
            layouts,
            reads,
            own_writes: std::vec![OwnWrites::default(); hosts],
            requests: Requests::new(hosts),
            admissions: std::vec![Admission::default(); hosts],
            frames: 0,
            broken: 0,
            findings,
        }
    }

    pub fn observe(
        &mut self,
        observation: &Observation,
        world: &World,
        ghost: &Ghost,
        stable: &StableStorage,
    ) {
        if stable.is_stopped() || self.broken >= FINDINGS_MAX {
            return;
        }
        let reused = self.identifiers.observe(observation, world);
        self.report(reused);
        let foreign = self.ballots.observe(observation, world);
        self.report(foreign);
        self.apply_rules(observation, world, ghost, stable);
    }

    /// Applies the rules from which a node with a damaged disk is exempt.
    fn apply_rules(
        &mut self,
        observation: &Observation,
        world: &World,
        ghost: &Ghost,
        stable: &StableStorage,
    ) {
        let subject = |host| Subject::on(host, world, ghost, stable);
        let floor = |host: usize| world.hosts()[host].node.as_ref().map_or(0, Core::floor);
        let placement = |host: usize| world.hosts()[host].node.as_ref().and_then(Core::placement);
        self.reads.observe(observation, world.observations());
        let finding = match *observation {
            Observation::Sent { from, to, ref message, .. } => {
                if is_transfer(message) {
                    self.transfers.note_page(from, to, world);
                }
                self.sent(from, to, message, subject(from))
            }
            Observation::Stepped { host, .. } if world.scenario().transcripts => {
                self.stepped(host, world.observations(), subject(host))
            }
            Observation::Stopped { host } => return self.own_writes[host].stopped(host, world),
            Observation::ReadBegan { host, operation } => {
                subject(host).inspect(|subject| self.reads.began(operation, subject));
                None
            }
            Observation::Answered { operation, .. } => subject(world.history()[operation].node as usize - 1)
                .and_then(|subject| self.reads.answered(operation, &subject)),
            Observation::Reborn { host } => {
                self.transfers.reborn(host, placement(host), world.now());
                None
            }
            Observation::Started { host } => return self.started(host, world, subject(host)),
            Observation::Reached { host, fact: Fact::SeriesBegun, .. } => {
                self.claims.begin_series(host, subject(host));
                None
            }
            Observation::Reached { host, fact: Fact::SweepEnded, .. } => {
                let finding = subject(host).and_then(|subject| self.floors.raised(&subject));
                self.floors.note(floor(host));
                finding
            }
            Observation::Reached { host, fact: Fact::HintDelivered, .. } => {
                return self.replies.delivered_hint(host);
            }
            Observation::ProposalArrived { host, ref key, ballot } if !replies::refuses(world) => {
                return self.replies.note_proposal(host, key, ballot);
            }
            // No frame carries the proposal if the node's own vote is the only one missing.
            Observation::Reached { host, fact: Fact::RegisterRepeated, .. } => {
                let repeats = world.hosts()[host].node.iter().flat_map(Core::repeats);
                return repeats.for_each(|(key, ballot)| self.replies.note_proposal(host, &key, ballot));
            }
            Observation::RewriteStarted { host } => subject(host).and_then(|it| losses::rewrites(&it)),
            Observation::Believes { host } => {
                subject(host).and_then(|subject| self.claims.believes(&subject))
            }
            Observation::Adopted { host } => {
                self.transfers.adopted(host, placement(host));
                self.stages.adopted(host, placement(host), world.now());
                subject(host).and_then(|it| {
                    replies::adopted(&it)
                        .or_else(|| self.layouts.adopted(&it))
                        .or_else(|| self.stages.moved(&it))
                })
            }
            _ => None,
        };
        self.report(finding);
    }

    fn started(&mut self, host: usize, world: &World, subject: Option<Subject>) {
        let node = world.hosts()[host].node.as_ref();
        let placement = node.and_then(Core::placement);
        self.replies.started(host);
        self.requests.forget(host);
        self.admissions[host] = Admission::default();
        self.transfers.started(host);
        self.stages.started(host);
        self.transfers.adopted(host, placement);
        self.stages.adopted(host, placement, world.now());
        self.floors.note(node.map_or(0, Core::floor));
        self.own_writes[host].started(subject.as_ref().filter(|_| world.scenario().transcripts));
        subject.iter().for_each(|subject| self.losses.started(subject));
        self.claims.begin_series(host, subject);
    }

    /// Checks the rules that relate the input of a `step` to its effects.
    fn stepped(&mut self, host: usize, step: &[Observation], node: Option<Subject>) -> Option<Finding> {
        let Some(node) = node else {
            self.requests.forget(host);
            self.own_writes[host] = OwnWrites::default();
            self.admissions[host] = Admission::unobserved();
            return None;
        };
        // A node ignores the members that a forced layout has removed, but does not report that it does.
        let finding = self
            .requests
            .step(step, self.floors.highest(), &node)
            .filter(|_| !node.world.scenario().may_force());
        let finding = self.admissions[host].step(step, &node).or(finding);
        self.own_writes[host].step(step, &node).or(finding)
    }

    fn sent(
        &mut self,
        from: usize,
        to: usize,
        message: &Message,
        sender: Option<Subject>,
    ) -> Option<Finding> {
        self.frames += 1;
        let (gossip, testimony) = match message {
            Message::Gossip(gossip) => (gossip, Testimony::default()),
            Message::Attested(gossip, testimony) => (gossip, *testimony),
            _ => {
                self.replies.note_request(from, message);
                let sender = sender?;
                let finding = self.replies.check(to, message, &sender);
                let shown = || self.replies.shown(to, message);
                return finding
                    .or_else(|| self.losses.showed(shown, &sender))
                    .or_else(|| self.transfers.showed(|| Some(shown()?.0), &sender))
                    .or_else(|| self.layouts.sent(to, message, &sender));
            }
        };
        self.claims.note_accusations(from, gossip);
        let ahead = self.stages.gossiped(from, &gossip.sender, sender.as_ref());
        self.losses
            .gossiped(to, gossip, testimony, sender.as_ref())
            .or(ahead)
            .or_else(|| self.transfers.claimed(gossip.sender.standing.whole, sender.as_ref()?))
            .or_else(|| self.claims.relayed(gossip, sender.as_ref()?))
            .or_else(|| self.claims.check(gossip, &sender?))
    }

    /// Checks a write that may have set the clock of a key on `host` back.
    pub fn set_back(
        &mut self,
        host: usize,
        setback: &Setback,
        world: &World,
        ghost: &Ghost,
        stable: &StableStorage,
    ) {
        self.report(
            Subject::on(host, world, ghost, stable).and_then(|subject| floors::set_back(setback, &subject)),
        );
    }

    fn report(&mut self, finding: Option<Finding>) {
        if let Some(finding) = finding {
            self.broken = self.broken.saturating_add(1);
            self.findings.add(|| finding);
        }
    }

    pub fn check(&self) -> Check {
        let looked_at =
            format!("{} frames and {} sweeps followed the rules", self.frames, self.floors.checked());
        self.findings.clone().conclude("protocol", looked_at)
    }
}

fn is_transfer(message: &Message) -> bool {
    let (Message::Exchange(page) | Message::Tagged(_, page)) = message else { return false };
    matches!(**page, Exchange::Transferred { .. } | Exchange::TransferredWithFloor { .. })
}

#[cfg(test)]
mod tests;
