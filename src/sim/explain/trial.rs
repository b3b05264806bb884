//! Reruns a failing simulation with one event omitted or delayed.
//!
//! The rerun is identical to the original run up to that event, so the event has the same number in both.

use std::sync::Arc;

use super::record::Recorder;
use super::words;
use crate::base::bytes::Bytes;
use crate::node::wire;
use crate::sim::drive::epilogue::Epilogue;
use crate::sim::drive::heal;
use crate::sim::drive::run::{self, Ended};
use crate::sim::drive::simulation::Simulation;
use crate::sim::scenario::Scenario;
use crate::sim::shrink::failure::Failure;
use crate::sim::world::event::Event;
use crate::sim::world::{Change, World};

/// A failing run.
pub struct Trial {
    pub scenario: Arc<Scenario>,
    pub seed: u64,
    pub failure: Failure,
}

impl Trial {
    fn run(&self, tell: &mut dyn FnMut(&mut World)) -> Ended {
        run::run_told(self.scenario.clone(), self.seed, false, &mut |_| {}, tell)
    }

    /// Reruns the simulation with one event changed.
    pub fn changed(&self, event: u64, change: Change) -> Ended {
        let mut change = Some((event, change));
        self.run(&mut |world| apply(&mut change, world))
    }

    /// Returns whether a rerun has the failure. A change that only adds another failure has not prevented this one.
    fn fails_alike(&self, ended: &Ended) -> bool {
        Failure::all(ended).iter().any(|(found, _)| *found == self.failure)
    }

    /// Returns whether the run still fails in the same way when `event` is changed.
    pub fn fails_despite(&self, event: u64, change: Change) -> bool {
        self.fails_alike(&self.changed(event, change))
    }

    /// Returns whether the run still fails in the same way when every frame described by `what` is dropped from event
    /// `first` onwards.
    pub fn fails_without_all(&self, first: u64, what: &str) -> bool {
        let cluster = self.scenario.nodes[0].cluster;
        let is_alike =
            |frame: &[u8]| wire::decode(cluster, frame).is_ok_and(|(_, one)| words::message(&one) == what);
        let ended = self.run(&mut |world| {
            while world.events() + 1 >= first
                && matches!(world.next_event(), Some((_, Event::Deliver { frame, .. })) if is_alike(frame))
            {
                world.change_next(Change::Omit);
            }
        });
        self.fails_alike(&ended)
    }

    /// Reruns the simulation with at most one event changed and records the result. If the failure occurs in a healed
    /// copy or an epilogue, the copy's events are recorded after those of the run.
    pub fn record(&self, key: Option<Bytes>, mut change: Option<(u64, Change)>) -> (Ended, Recorder) {
        let (mut recorder, mut noted) = (Recorder::new(key), None);
        let ended = self.run(&mut |world| {
            apply(&mut change, world);
            // After a change, the driver may invoke this callback again for the same moment.
            if noted.replace(world.events()) != Some(world.events()) {
                recorder.note(world);
            }
        });
        let last = || Simulation { world: ended.world.clone(), judge: ended.judge.clone() };
        if ended.failed_in_copy() {
            heal::retell(&last(), &mut |world| recorder.note(world));
        } else if ended.failed_in_epilogue() {
            last().with_copy(|copy| Epilogue::begin(copy).finish(copy, &mut |world| recorder.note(world)));
        } else {
            recorder.note(&ended.world);
        }
        (ended, recorder)
    }
}

/// Applies the change if it targets the next event.
fn apply(change: &mut Option<(u64, Change)>, world: &mut World) {
    if let Some((_, change)) = change.take_if(|(event, _)| world.events() + 1 == *event) {
        world.change_next(change);
    }
}
