//! Reruns a failing simulation with one event omitted or delayed.
//!
//! The rerun is identical to the original run up to that event, so the event has the same number in both.

use std::sync::Arc;

use super::record::Recorder;
use super::words;
use crate::base::bytes::Bytes;
use crate::base::sorted::SortedSet;
use crate::node::wire;
use crate::sim::drive::heal;
use crate::sim::drive::run::{self, Ended};
use crate::sim::drive::simulation::Simulation;
use crate::sim::scenario::Scenario;
use crate::sim::shrink::failure::Failure;
use crate::sim::world::event::Event;
use crate::sim::world::operation::{Class, End};
use crate::sim::world::{Change, World};

/// A failing run.
pub struct Trial {
    pub scenario: Arc<Scenario>,
    pub seed: u64,
    pub failure: Failure,
    /// For a `last-read` failure, what the read has got wrong.
    misread: Option<Misread>,
}

/// How the last read of a key departs from `expect.last_read`. The check alone cannot tell whether a rerun fails in the
/// same way, because it also fails in a correct store if the read or an expected write is omitted.
struct Misread {
    key: Bytes,
    /// The values that the read returned, or `None` if the read failed.
    found: Option<SortedSet<Bytes>>,
    /// The values of the acknowledged writes that justify the expectation. A delete has no value.
    written: SortedSet<Option<Bytes>>,
}

impl Misread {
    fn of(world: &World, key: &Bytes) -> Option<Misread> {
        let (_, wanted) =
            world.scenario().expect.last_read.iter().find(|(name, _)| *name.as_bytes() == **key)?;
        let mut operations = world.history().iter().filter(|one| one.key == *key);
        let is_wanted = |value: &Option<Bytes>| match value {
            Some(value) => wanted.iter().any(|one| *one.as_bytes() == **value),
            None => wanted.is_empty(),
        };
        let writes = operations.clone().filter(|one| one.is_write() && one.class() == Class::Ok);
        let written = writes.map(|write| write.value.clone()).filter(is_wanted).collect();
        let found = match &operations.rfind(|one| !one.is_write())?.result {
            End::Found { values, .. } => Some(values.iter().cloned().collect()),
            _ => None,
        };
        Some(Misread { key: key.clone(), found, written })
    }

    fn recurs_in(&self, world: &World) -> bool {
        let again = Misread::of(world, &self.key);
        again.is_some_and(|again| again.found == self.found && self.written.is_subset(&again.written))
    }
}

impl Trial {
    /// Prepares reruns of `ended`, whose `failure` concerns `key`.
    pub fn new(ended: &Ended, failure: Failure, key: Option<&Bytes>) -> Trial {
        let misread =
            key.filter(|_| failure.check == "last-read").and_then(|key| Misread::of(&ended.world, key));
        Trial { scenario: Arc::new(ended.world.scenario().clone()), seed: ended.seed, failure, misread }
    }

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
        Failure::all(ended).iter().any(|(found, _)| found.has_symptom_of(&self.failure))
            && self.misread.as_ref().is_none_or(|misread| misread.recurs_in(&ended.world))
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
    /// copy or a sequel, the copy's events are recorded after those of the run.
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
        } else if let Some(sequel) = ended.failed_sequel() {
            last().with_copy(|copy| sequel.retell(copy, &mut |world| recorder.note(world)));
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
