//! [`Session`]: a run that can seek forwards or backwards to any moment.
//!
//! To go back, the session restores an earlier snapshot and replays from there. The simulation is deterministic, so it
//! reaches exactly the same state as before.

use core::mem;
use std::boxed::Box;
use std::format;
use std::panic::resume_unwind;
use std::string::String;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::vec::Vec;

use super::show;
use crate::base::sorted::SortedMap;
use crate::base::time::Instant;
use crate::sim::drive::conclude::is_undamaged;
use crate::sim::drive::epilogue;
use crate::sim::drive::heal::{ASK_EVERY, has_recovered};
use crate::sim::drive::run::{self, Ended, TELL_EVERY};
use crate::sim::drive::sequel::{Sequel, Underway};
use crate::sim::drive::simulation::Simulation;
use crate::sim::report::story;
use crate::sim::scenario::Scenario;
use crate::sim::world::fault::Fault;
use crate::sim::world::{Bookmark, Change, World};

/// The initial number of events between snapshots. The interval doubles whenever there are too many snapshots.
const COPY_EVERY: u64 = 2_000;
const COPIES_MAX: usize = 256;
/// The number of events between the `nearby` snapshot and the target of a jump.
const NEARBY: u64 = 500;

/// A change to the rest of a run.
#[derive(Clone, Debug)]
pub enum Edit {
    /// Changes the next event.
    Next(Change),
    /// Reseeds the random streams with the given value for the rest of the run.
    Reseed(u64),
    /// Stops the clients and ends all faults, as in a healed copy.
    Calm,
    /// Continues a run that has ended with the requests of a check.
    Sequel(Sequel),
    /// Lets a run that has ended continue until the given time, as the `cleanup` and `rest` checks do.
    Extend(Instant),
    /// Makes a node lose power and restart.
    Reboot(usize),
    /// Injects the faults that the user specified in `typed`.
    Faults { typed: String, faults: Vec<Fault> },
}

/// The state of the run at an earlier moment. A snapshot omits the history, which is rebuilt from the current world on
/// restore.
struct Snapshot {
    simulation: Simulation,
    history: Bookmark,
    sequel: Option<Underway>,
}

impl Snapshot {
    fn of(simulation: &Simulation, sequel: Option<&Underway>) -> Snapshot {
        let mut simulation = simulation.clone();
        let history = simulation.world.drop_history();
        Snapshot { simulation, history, sequel: sequel.cloned() }
    }

    fn world(&self) -> &World {
        &self.simulation.world
    }
}

/// The payload with which an interrupted [`Session::step`] unwinds.
pub struct Interrupted;

pub struct Session {
    /// Set by a signal handler to abandon the current command before its next event.
    pub interrupt: Arc<AtomicBool>,
    /// The scenario as it was before any change.
    scenario: Arc<Scenario>,
    now: Simulation,
    /// The sequel, if it has begun.
    sequel: Option<Underway>,
    /// A description of the last event.
    last: Option<String>,
    copies: SortedMap<u64, Snapshot>,
    copy_every: u64,
    /// A snapshot from shortly before the target of the last long jump. It is kept because the next move is often a
    /// small step back.
    nearby: Option<Snapshot>,
    /// The changes to the run, each with the number of events that precede it. Each change is reapplied whenever a
    /// replay passes that point.
    edits: Vec<(u64, Edit)>,
}

impl Session {
    pub fn new(scenario: Arc<Scenario>, seed: u64) -> Session {
        let now = begin(scenario.clone(), seed);
        let copies = SortedMap::from([(0, Snapshot::of(&now, None))]);
        Session {
            interrupt: Arc::default(),
            scenario,
            now,
            sequel: None,
            last: None,
            copies,
            copy_every: COPY_EVERY,
            nearby: None,
            edits: Vec::new(),
        }
    }

    pub fn simulation(&self) -> &Simulation {
        &self.now
    }

    pub fn world(&self) -> &World {
        &self.now.world
    }

    /// Returns the number of events processed so far.
    pub fn events(&self) -> u64 {
        self.world().events()
    }

    /// Describes the last event.
    pub fn last(&self) -> Option<&str> {
        self.last.as_deref()
    }

    /// Returns whether the run has ended, either because the cluster has recovered or because time has run out.
    pub fn is_over(&self) -> bool {
        if let Some(sequel) = &self.sequel {
            return sequel.is_over();
        }
        let (world, plan) = (self.world(), self.world().scenario());
        let calm = Instant::ZERO + plan.duration;
        let Some(next) = world.next_at() else { return true };
        if let Some(end) = self.extension() {
            return next > end;
        }
        if next > calm + plan.settle || world.events() >= plan.events_max {
            return true;
        }
        // Once the clients have stopped, the cluster is checked periodically for recovery.
        let first = Instant((calm + ASK_EVERY).0.next_multiple_of(TELL_EVERY.0));
        if next <= first {
            return false;
        }
        let last = first + ASK_EVERY.saturating_mul((next.0 - first.0 - 1) / ASK_EVERY.0);
        last >= world.now() && has_recovered(world) && is_undamaged(&self.now)
    }

    /// Returns the end of the latest extension that has begun.
    fn extension(&self) -> Option<Instant> {
        self.edits.iter().rev().find_map(|(at, edit)| match edit {
            Edit::Extend(end) if *at <= self.events() => Some(*end),
            _ => None,
        })
    }

    /// Processes the next event. Returns false if the run has ended.
    pub fn step(&mut self) -> bool {
        if self.interrupt.swap(false, Ordering::Relaxed) {
            resume_unwind(Box::new(Interrupted));
        }
        if self.is_over() {
            return false;
        }
        match &mut self.sequel {
            Some(sequel) => sequel.step(&mut self.now),
            None => drop(self.now.step()),
        }
        let events = self.events();
        for (_, edit) in self.edits.iter().filter(|(at, _)| *at == events) {
            self.sequel = self.sequel.take().or(enact(&mut self.now, edit));
        }
        if events.is_multiple_of(self.copy_every) && !self.copies.contains_key(&events) {
            self.copies.insert(events, self.snapshot());
            if self.copies.len() > COPIES_MAX {
                self.copy_every *= 2;
                self.copies.retain(|at, _| at.is_multiple_of(self.copy_every));
            }
        }
        true
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(&self.now, self.sequel.as_ref())
    }

    /// Moves to just after `event`, or to the end of the run if that comes first.
    pub fn go_to(&mut self, event: u64) {
        let before = event.saturating_sub(1);
        if self.events() > before {
            self.rewind(before);
        }
        while self.events() < before && self.step() {
            if self.events() + NEARBY == before {
                self.nearby = Some(self.snapshot());
            }
        }
        self.last = None;
        if self.events() < event {
            let line = self.world().next_event().map(|(at, event)| {
                format!(
                    "#{} {} {}",
                    self.events() + 1,
                    story::exact(at),
                    show::event(self.world(), at, event)
                )
            });
            self.last = line.filter(|_| self.step());
            if self.last.is_none() && self.events() > 0 {
                self.go_to(self.events());
            }
        }
    }

    /// Moves to just after the last event due at or before `at`.
    pub fn go_to_time(&mut self, at: Instant) {
        if self.world().now() > at {
            let earlier = self.copies.iter().rev().find(|(_, copy)| copy.world().now() <= at);
            self.rewind(earlier.map_or(0, |(event, _)| *event));
        }
        while self.world().next_at().is_some_and(|next| next <= at) && self.step() {}
        self.go_to(self.events());
    }

    /// Moves to the end of the run.
    pub fn go_to_end(&mut self) {
        while self.step() {}
        self.go_to(self.events());
    }

    /// Rewinds to the last snapshot taken at or before both `event` and the current moment.
    fn rewind(&mut self, event: u64) {
        let event = event.min(self.events());
        let copy = self.copies.range(..=event).next_back().expect("the initial snapshot is always kept");
        let nearby =
            self.nearby.as_ref().filter(|nearby| (*copy.0..=event).contains(&nearby.world().events()));
        let Snapshot { simulation, history, sequel } = nearby.unwrap_or(copy.1);
        self.sequel.clone_from(sequel);
        let later = mem::replace(&mut self.now, simulation.clone());
        self.now.world.restore_history(history, later.world);
    }

    /// Returns the event numbers of all snapshots up to the current moment, latest first.
    pub fn stretches(&self) -> Vec<u64> {
        self.copies.range(..self.events().max(1)).rev().map(|(at, _)| *at).collect()
    }

    /// Returns the changes to the run in order, each with the number of events that precede it.
    pub fn edits(&self) -> &[(u64, Edit)] {
        &self.edits
    }

    /// Returns the outcome of the run with `edits` applied. The run is replayed from the beginning, because the verdict
    /// also depends on the copies that are healed along the way.
    pub fn end_with(&self, edits: &[(u64, Edit)]) -> Ended {
        let mut edits = edits.iter().peekable();
        let mut tell = |world: &mut World| {
            while let Some((_, edit)) = edits.next_if(|(at, _)| *at == world.events()) {
                apply(world, edit);
            }
        };
        run::run_told(self.scenario.clone(), self.world().seed(), false, &mut |_| {}, &mut tell)
    }

    /// Returns the reason why `edit` would have no effect at the current moment, if there is one.
    pub fn obstacle(&self, edit: &Edit) -> Option<&'static str> {
        // The calm is an event of its own, so the world does not know of one that has only just been ordered.
        let is_ordered = |(at, edit): &(u64, Edit)| *at <= self.events() && matches!(edit, Edit::Calm);
        let is_calm = self.world().is_calm() || self.edits.iter().any(is_ordered);
        match *edit {
            _ if self.sequel.is_some() => {
                Some("a check's requests cannot be changed: go back to the run first")
            }
            Edit::Sequel(_) | Edit::Extend(_) if !self.is_over() => {
                Some("the run has not ended: use `goto end` first")
            }
            Edit::Extend(end) => {
                (end <= self.world().now()).then_some("that time has passed: give a later one")
            }
            _ if self.extension().is_some() => Some("an extension cannot be changed: `undo` it first"),
            Edit::Sequel(Sequel::Epilogue) if self.scenario.epilogue == 0 => {
                Some("this run has no epilogue: set `run.epilogue` in its scenario")
            }
            Edit::Sequel(Sequel::Epilogue) if !epilogue::applies(self.world()) => {
                Some("a run with more than 16 nodes, a casualty or a damaged disk has no epilogue")
            }
            Edit::Sequel(_) if !has_recovered(self.world()) => {
                Some("the cluster has not recovered, so the run has no such check")
            }
            Edit::Sequel(_) => None,
            _ if self.is_over() => Some("the run has ended, so nothing is left to change: go back first"),
            Edit::Faults { .. } if is_calm => {
                Some("no fault starts in the calm phase: go back first, or use `reboot`")
            }
            Edit::Calm if is_calm => Some("the calm phase has already begun"),
            Edit::Reboot(node) if !self.world().hosts()[node].is_up() => Some("that node is not running"),
            _ => None,
        }
    }

    /// Changes what happens after the current moment. Later changes are discarded and returned, because their event
    /// numbers lose their meaning.
    pub fn edit(&mut self, edit: Edit) -> Vec<(u64, Edit)> {
        let events = self.events();
        self.sequel = enact(&mut self.now, &edit);
        let discarded = self.edits.split_off(self.edits.partition_point(|(at, _)| *at <= events));
        self.edits.push((events, edit));
        self.copies.retain(|at, _| *at < events);
        self.nearby = None;
        if events == 0 {
            self.copies.insert(0, self.snapshot());
        }
        discarded
    }

    /// Undoes the last change and rewinds to the moment at which it was made. Returns false if there is nothing to
    /// undo.
    pub fn undo(&mut self) -> bool {
        let Some((at, _)) = self.edits.pop() else { return false };
        self.copies.retain(|copy, _| *copy < at);
        self.nearby = None;
        if at == 0 {
            (self.now, self.sequel) = (begin(self.scenario.clone(), self.world().seed()), None);
            self.edits.iter().for_each(|(_, edit)| apply(&mut self.now.world, edit));
            self.copies.insert(0, self.snapshot());
        }
        self.rewind(at);
        self.go_to(at);
        true
    }
}

/// Returns a simulation in its initial state. Audits are disabled to save time, because verdicts come from separate
/// runs ([`Session::end_with`]).
fn begin(scenario: Arc<Scenario>, seed: u64) -> Simulation {
    let mut simulation = Simulation::new(scenario, seed);
    simulation.judge.stop_audits();
    simulation
}

/// Applies an edit, and returns the sequel if the edit begins one.
fn enact(simulation: &mut Simulation, edit: &Edit) -> Option<Underway> {
    apply(&mut simulation.world, edit);
    let Edit::Sequel(sequel) = edit else { return None };
    Some(sequel.begin(simulation))
}

fn apply(world: &mut World, edit: &Edit) {
    match edit {
        Edit::Next(change) => world.change_next(*change),
        Edit::Reseed(salt) => world.reseed(*salt),
        Edit::Calm => world.calm_next(),
        // A complete run performs its sequels and its later checks in copies anyway.
        Edit::Sequel(_) | Edit::Extend(_) => {}
        Edit::Reboot(node) => world.reboot_next(*node),
        Edit::Faults { faults, .. } => faults.iter().for_each(|fault| world.add_fault(fault.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Duration;
    use crate::sim::drive::run::run;
    use crate::sim::world::event::Event;

    const SMALL: &str = include_str!("../../../tests/sim/small.toml");

    #[test]
    fn a_run_that_has_ended_can_be_extended() {
        let scenario = Scenario::read("cluster.nodes = 2\nrun.duration = '2s'\nclients.rate = 10", "tiny");
        let mut session = Session::new(Arc::new(scenario.expect("a scenario")), 1);
        assert!(session.obstacle(&Edit::Extend(Instant(u64::MAX))).is_some());
        session.go_to_end();
        let (ended, later) = (session.events(), session.world().now() + Duration::from_secs(5));
        assert_eq!(session.obstacle(&Edit::Extend(later)), None);
        session.edit(Edit::Extend(later));
        session.go_to(1);
        session.go_to_end();
        assert!(session.events() > ended && session.world().next_at() > Some(later));
        assert!(session.undo() && session.is_over() && session.events() == ended);
    }

    fn session() -> Session {
        Session::new(Arc::new(Scenario::read(SMALL, "small").expect("a scenario")), 42)
    }

    #[test]
    fn an_interrupt_abandons_one_move() {
        let mut session = session();
        session.interrupt.store(true, Ordering::Relaxed);
        let moved = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| session.go_to(9)));
        assert!(moved.is_err_and(|payload| payload.is::<Interrupted>()) && session.events() == 0);
        session.go_to(9);
        assert_eq!(session.events(), 9);
    }

    #[test]
    fn rewinding_and_replaying_reproduces_the_same_state() {
        let mut session = session();
        session.go_to(2_501);
        let (there, line) = (session.simulation().state_hash(), session.last().map(String::from));
        assert!(line.as_ref().is_some_and(|line| line.starts_with("#2501 ")), "{line:?}");
        session.go_to(4_100);
        session.go_to(12);
        assert_eq!(session.events(), 12);
        session.go_to(2_501);
        assert_eq!((session.simulation().state_hash(), session.last().map(String::from)), (there, line));
        let at = session.world().now();
        session.go_to_time(Instant::ZERO + Duration::from_secs(1));
        assert!(session.world().now() <= Instant::ZERO + Duration::from_secs(1));
        session.go_to_time(at);
        assert!(session.events() >= 2_501 && session.world().now() == at);
    }

    /// Snapshots do not contain the history, so restoring a snapshot must reopen the operations that have since ended.
    #[test]
    fn restoring_a_snapshot_also_rewinds_the_history() {
        let mut session = session();
        session.go_to(2_000);
        while session.world().waiting() == 0 {
            assert!(session.step());
        }
        let (events, there) = (session.events(), session.simulation().state_hash());
        session.copies.insert(events, session.snapshot());
        session.go_to(events + 500);
        session.rewind(events);
        assert_eq!((session.events(), session.simulation().state_hash()), (events, there));
    }

    #[test]
    fn seeking_past_the_end_stops_at_the_end_of_the_run() {
        // The 9100 ms duration is not a multiple of the check interval.
        let text = include_str!("../../../tests/sim/light.toml");
        let scenario = Scenario::read(&text.replace("duration = \"10s\"", "duration = \"9100ms\""), "light");
        let mut session = Session::new(Arc::new(scenario.expect("a scenario")), 42);
        session.go_to_end();
        let (end, last) = (session.events(), session.last().map(String::from));
        let ended = run(session.world().scenario().clone().into(), 42, false, &mut |_| {});
        assert_eq!(end, ended.world.events());
        session.go_to(end + 1_000_000);
        assert_eq!((session.events(), session.last().map(String::from)), (end, last));
        session.go_to_time(Instant::ZERO + Duration::from_secs(99_999));
        assert!(session.events() == end && session.is_over());
    }

    #[test]
    fn an_earlier_change_invalidates_the_nearby_snapshot() {
        let mut session = session();
        // Stepping does not take a new nearby snapshot, so a rewind would use the stale one if the change had not
        // discarded it.
        let revisit = |session: &mut Session| {
            while session.events() < 2 * NEARBY && session.step() {}
            let there = session.world().trace_hash();
            session.go_to(2 * NEARBY);
            assert_eq!(session.world().trace_hash(), there);
            assert!(session.nearby.is_some());
        };
        revisit(&mut session);
        session.go_to(100);
        session.edit(Edit::Next(Change::Omit));
        revisit(&mut session);
        session.undo();
        revisit(&mut session);
    }

    #[test]
    fn reseeding_changes_the_future_but_not_the_past() {
        let future = |salt: Option<u64>| {
            let mut session = session();
            session.go_to(1_000);
            if let Some(salt) = salt {
                session.edit(Edit::Reseed(salt));
            }
            let past = session.world().trace_hash();
            session.go_to(1_200);
            (past, session.world().trace_hash())
        };
        let [own, one, again, two] = [None, Some(1), Some(1), Some(2)].map(future);
        assert!(own.0 == one.0 && one == again && own != one && one != two, "{own:?} {one:?} {two:?}");
    }

    #[test]
    fn a_node_keeps_its_timers_after_one_is_omitted_or_delayed() {
        for change in [Change::Omit, Change::Delay(Duration::from_millis(1))] {
            let mut session = session();
            session.go_to(500);
            // If a second wake-up were scheduled for the same time, it would replace the first.
            let is_due = |world: &World| {
                let wakes = world.pending().filter(|(_, event)| matches!(event, Event::Wake { node: 0, .. }));
                let count = wakes.filter(|(at, _)| Some(*at) == world.next_at()).count();
                let is_next = matches!(world.next_event(), Some((_, Event::Wake { node: 0, .. })));
                is_next && count == 1 && world.hosts()[0].wake_at == world.next_at()
            };
            while !is_due(session.world()) {
                assert!(session.step());
            }
            session.edit(Edit::Next(change));
            session.go_to(session.events() + 500);
            assert!(session.world().hosts()[0].wake_at >= Some(session.world().now()), "{change:?}");
        }
    }

    #[test]
    fn a_change_persists_until_it_is_undone() {
        let mut session = session();
        session.go_to(1_500);
        let before = session.simulation().state_hash();
        session.go_to(2_200);
        let original = session.simulation().state_hash();
        session.go_to(1_500);
        session.edit(Edit::Next(Change::Omit));
        session.go_to(2_200);
        let changed = session.simulation().state_hash();
        assert_ne!(changed, original);
        session.go_to(10);
        session.go_to(2_200);
        assert_eq!(session.simulation().state_hash(), changed);
        assert!(session.undo());
        assert_eq!((session.events(), session.simulation().state_hash()), (1_500, before));
        session.go_to(2_200);
        assert_eq!(session.simulation().state_hash(), original);
        assert!(!session.undo());
        // Even a change before the first event survives a rewind to the start.
        session.go_to(0);
        let before = session.simulation().state_hash();
        session.edit(Edit::Next(Change::Omit));
        let changed = session.simulation().state_hash();
        session.go_to(50);
        session.go_to(0);
        assert_eq!(session.simulation().state_hash(), changed);
        assert!(session.undo());
        assert_eq!(session.simulation().state_hash(), before);
    }
}
