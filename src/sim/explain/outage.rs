//! [`Outage`]: simulates an audit's hypothetical power failure in a copy of the world.
//!
//! An [audit](crate::sim::judge::audit) recovers copies of the disks outside any event, so the run itself never shows
//! the loss that the audit reports. In the copied world, the nodes actually lose power and restart.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::record::{Kind, Lane, Recorder, Row};
use super::trial::Trial;
use crate::base::bytes::Bytes;
use crate::base::time::Instant;
use crate::sim::drive::simulation::Simulation;
use crate::sim::judge::check::finding::Finding;
use crate::sim::world::event::Event;
use crate::sim::world::host::host_of;

pub struct Outage {
    /// The last event before the power fails.
    pub after: u64,
    /// The debugger commands that cause the power failure.
    pub commands: Vec<String>,
    /// The record of the run up to the audit, followed by the record of the copy.
    pub recorder: Recorder,
}

impl Outage {
    /// Reruns the simulation up to the audit that failed at `at`, then power-cycles all running nodes. Returns `None`
    /// if no audit fails at that time.
    pub fn act_out(trial: &Trial, key: Option<Bytes>, at: Instant) -> Option<Outage> {
        let mut simulation = Simulation::new(trial.scenario.clone(), trial.seed);
        let mut recorder = Recorder::new(key);
        while !has_failed(&simulation, at) {
            simulation.world.next_at().filter(|next| *next <= at)?;
            recorder.note(&simulation.world);
            simulation.step();
        }
        let world = &mut simulation.world;
        let after = world.events();
        let running: Vec<usize> =
            (0..world.hosts().len()).filter(|node| world.hosts()[*node].is_up()).collect();
        running.iter().for_each(|node| world.reboot_next(*node));
        recorder.note(world);
        while world.pending().any(|(_, event)| matches!(event, Event::Reboot { .. })) {
            world.step();
            recorder.note(world);
        }
        let commands = running.iter().map(|node| format!("reboot n{}", node + 1)).collect();
        Some(Outage { after, commands, recorder })
    }

    /// Returns the restarts in which a node loses its data for the key or loses writes that it considered durable.
    pub fn losses(&self, finding: &Finding) -> Vec<u64> {
        let mistaken = finding.nodes.first().filter(|_| finding.kind == "not-on-disk");
        let mistaken = mistaken.and_then(|&node| Some(Lane::Node(host_of(node)? as u32 + 1)));
        let restarts =
            self.recorder.rows.iter().filter(|row| row.event > self.after && row.kind == Kind::Fault);
        let loses = |row: &&Row| !row.changed.is_empty() || mistaken.is_some_and(|node| row.to == Some(node));
        restarts.filter(loses).map(|row| row.event).collect()
    }
}

/// Returns whether an audit has failed. An audit runs either just after an event or just before the next one.
fn has_failed(Simulation { world, judge }: &Simulation, at: Instant) -> bool {
    if world.next_at() != Some(at) {
        return world.now() == at && !judge.audit().check().ok;
    }
    let mut judge = judge.clone();
    judge.allows_next(world);
    !judge.audit().check().ok
}
