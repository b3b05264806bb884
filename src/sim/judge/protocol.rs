//! The protocol check: each node follows the rules on which the other nodes rely.
//!
//! A broken rule harms a client only if a fault strikes at just the right moment, and redundancy usually hides even
//! that. This check does not wait for the coincidence. It compares what each node says with what is on the node's disk:
//!
//! - [`replies`]: a node has on disk whatever it acknowledges, shows or promises.
//! - [`claims`]: a node's gossip tells the truth about its hints, and no node declares another down on its own.
//! - [`floors`]: a sweep ends only if every replica has every older write, and no replica then forgets one.
//! - [`losses`]: a node with a new disk waits for the data, and peers help a node to recognise an old disk.
//!
//! A node is exempt while its disk is damaged. All nodes are exempt once a second cluster has been founded, because
//! dots and series then lose their meaning.

pub mod claims;
pub mod floors;
pub mod losses;
pub mod replies;
pub mod subject;

use std::format;

use self::claims::Claims;
use self::floors::Floors;
use self::losses::Losses;
use self::replies::Replies;
use self::subject::Subject;
use crate::node::cluster::testimony::Testimony;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::inspect::Inspect;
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
    frames: u64,
    broken: u8,
    findings: Findings,
}

impl Protocol {
    pub fn new(hosts: usize) -> Protocol {
        let (floors, losses, findings) = Default::default();
        Protocol {
            replies: Replies::new(hosts),
            claims: Claims::new(hosts),
            floors,
            losses,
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
        let subject = |host| Subject::on(host, world, ghost, stable);
        let floor = |host: usize| world.hosts()[host].node.as_ref().map_or(0, Core::floor);
        let finding = match *observation {
            Observation::Sent { from, to, ref message, .. } => self.sent(from, to, message, subject(from)),
            Observation::Started { host } => {
                self.replies.started(host);
                self.floors.note(floor(host));
                subject(host).inspect(|subject| self.losses.started(subject));
                self.claims.begin_series(host, subject(host));
                None
            }
            Observation::Reached { host, fact: Fact::SeriesBegun, .. } => {
                self.claims.begin_series(host, subject(host));
                None
            }
            Observation::Reached { host, fact: Fact::SweepEnded, .. } => {
                let finding = subject(host).and_then(|subject| self.floors.raised(&subject));
                self.floors.note(floor(host));
                finding
            }
            Observation::ProposalArrived { host, ref key, ballot } => {
                self.replies.note_proposal(host, key, ballot);
                None
            }
            Observation::Believes { host } => {
                subject(host).and_then(|subject| self.claims.believes(&subject))
            }
            Observation::Adopted { host } => subject(host).and_then(|subject| replies::adopted(&subject)),
            _ => None,
        };
        self.report(finding);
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
                return finding.or_else(|| self.losses.showed(|| self.replies.shown(to, message), &sender));
            }
        };
        self.claims.note_accusations(from, gossip);
        self.losses
            .gossiped(to, gossip, testimony, sender.as_ref())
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

#[cfg(test)]
mod tests;
