//! [`Identifiers`]: checks that a node does not use one identifier for two things. A clash does harm only if a frame is
//! also late or misdirected, or if a lost write survives elsewhere.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::sorted::SortedMap;
use crate::causal::ballot::RegisterBallot;
use crate::disk::FileName;
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::quorum::register::RegisterAsk;
use crate::repair::exchange::Exchange;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::observation::Observation;

/// A restarted proposer counts from the start, so the judge follows only the ballots up to this round.
const ROUNDS_MAX: u64 = 32;

#[derive(Clone, Debug, Default, Hash)]
pub struct Identifiers {
    /// The boot of its host in which each ballot was first used for a key.
    ballots: SortedMap<(RegisterBallot, Bytes), u32>,
    /// The tag and the recipient of each host's latest request for a sweep's comparison.
    tags: SortedMap<usize, (OpId, NodeId)>,
    /// The last boot in which the node on each host has switched to new actors, and the table that it has begun to
    /// rewrite since. Each further table may hold writes of the new actors.
    renewed: SortedMap<usize, (u32, Option<FileName>)>,
}

impl Identifiers {
    pub fn observe(&mut self, seen: &Observation, world: &World) -> Option<Finding> {
        let boot = |host: usize| world.hosts()[host].boot;
        let (host, deed) = match *seen {
            Observation::Sent { from, message: Message::Register { ref key, ref ask, .. }, .. } => {
                let RegisterAsk::Promise(ballot @ RegisterBallot { round: ..=ROUNDS_MAX, .. }) = **ask else {
                    return None;
                };
                self.ballots
                    .insert((ballot, key.clone()), boot(from))
                    .filter(|&first| first != boot(from))?;
                (from, format!("used a ballot for {key:?} that it had used before a restart"))
            }
            Observation::Sent {
                from, meant: Some(to), message: Message::Tagged(tag, ref request), ..
            } if matches!(**request, Exchange::Census { .. }) => {
                let (_, other) =
                    self.tags.insert(from, (tag, to)).filter(|last| last.0 == tag && last.1 != to)?;
                (from, format!("gave the same tag to its comparisons with {other} and {to}"))
            }
            Observation::Reached { host, fact: Fact::ActorRenewed | Fact::GenerationRaised, .. } => {
                self.renewed.insert(host, (boot(host), None));
                return None;
            }
            Observation::Reached { host, fact: Fact::RewriteStarted, .. } => {
                let table = world.hosts()[host].node.as_ref()?.node().look().table_under_repair()?;
                let before = self.renewed.insert(host, (boot(host), Some(table)));
                if before.is_some_and(|(at, first)| at == boot(host) && first.is_none_or(|it| it == table)) {
                    return None;
                }
                (host, "gave up parts of a table but kept the actors whose writes may have been there".into())
            }
            _ => return None,
        };
        let text = format!("at {}, n{} {deed}", world.now(), host + 1);
        Some(Finding::new("identifier-reused", text).on_host(host).at(world.now()))
    }
}
