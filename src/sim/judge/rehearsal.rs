//! Rehearsals: the judge copies one node at an interesting moment, and puts the copy through a series of mishaps.
//!
//! A world rarely has a disk fill up just as a flush ends, or a second crash strike during the recovery from the first.
//! A rehearsal draws nothing but such coincidences, and it is cheap because the copy is [isolated](understudy). Its
//! [script] consists of requests, [mishaps](mishap) and restarts. Whatever happens, the copy must meet its
//! [obligations]: it may refuse a request, but it must not lose or deny what it has acknowledged.

pub mod mishap;
pub mod obligations;
pub mod script;
pub mod understudy;

use std::format;

use crate::base::checksum::{checksum, mix};
use crate::base::rng::{Ppm, Stream};
use crate::base::sorted::SortedSet;
use crate::node::fact::Fact;
use crate::sim::judge::challenge;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::rehearsal::script::Rehearsal;
use crate::sim::judge::rehearsal::understudy::Cut;
use crate::sim::world::World;
use crate::sim::world::observation::Observation;

#[derive(Clone, Debug, Hash)]
pub struct Rehearsals {
    share: Ppm,
    seed: u64,
    completed: u64,
    challenges: SortedSet<&'static str>,
    /// The first failure, which ends the rehearsals.
    finding: Option<Finding>,
}

impl Rehearsals {
    pub fn new(share: Ppm, seed: u64) -> Rehearsals {
        Rehearsals { share, seed, completed: 0, challenges: SortedSet::new(), finding: None }
    }

    /// Holds a rehearsal if the last event has drawn one. Rare facts get nearly as many rehearsals as common ones. The
    /// draw depends only on the fact and its count, so it survives the removal of unrelated operations.
    pub fn observe(&mut self, world: &World) {
        if self.share == Ppm::NEVER || self.finding.is_some() {
            return;
        }
        let drawn = world.observations().iter().find_map(|seen| {
            let Observation::Reached { host, fact, before } = *seen else { return None };
            let draw = mix(checksum(self.seed, fact.name().as_bytes()), before);
            (draw % (1_000_000 * (before + 1)) < self.share.0.into()).then_some((host, fact, draw))
        });
        if let Some((host, fact, draw)) = drawn {
            self.hold(world, host, fact, draw);
        }
    }

    /// If this function were inlined, every event would have to probe the stack space for its copies of the host.
    #[inline(never)]
    fn hold(&mut self, world: &World, host: usize, fact: Fact, draw: u64) {
        let (name, result) = challenge::pose(world, host, Stream::new(draw, "challenge", 0));
        if result != Err(Cut::Excused) {
            self.challenges.insert(name);
        }
        if let Err(Cut::Failed(kind, deed)) = result {
            let text = format!("in a challenge, a copy of n{} at {} {deed}", host + 1, world.now());
            self.finding = Some(Finding::new(kind, text).on_host(host).at(world.now()));
            return;
        }
        let Some(mut script) = Rehearsal::new(world, host, Stream::new(draw, "rehearsal", 0)) else { return };
        match script.perform() {
            Ok(()) => self.completed += 1,
            Err(Cut::Excused) => {}
            Err(Cut::Failed(kind, deed)) => {
                let (name, now, fact, story) = (host + 1, world.now(), fact.name(), script.story());
                let text = format!("a copy of n{name} at {now} ({fact}) {deed} after these steps: {story}");
                self.finding = Some(Finding::new(kind, text).on_host(host).at(now));
            }
        }
    }

    /// Returns the challenges that have reached a verdict, or `None` if the scenario poses none.
    pub fn challenges(&self) -> Option<&SortedSet<&'static str>> {
        (self.share > Ppm::NEVER).then_some(&self.challenges)
    }

    pub fn check(&self) -> Option<Check> {
        let mut findings = Findings::default();
        self.finding.iter().for_each(|finding| findings.add(|| finding.clone()));
        let looked_at = format!("{} copies of nodes survived their mishaps", self.completed);
        (self.share > Ppm::NEVER).then(|| findings.conclude("rehearsals", looked_at))
    }
}

#[cfg(test)]
mod tests;
