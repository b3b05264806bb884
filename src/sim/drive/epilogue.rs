//! [`Epilogue`]: checks that a recovered cluster is as good as a new one.
//!
//! Faults can leave a mark that does no harm until much later: a key that ignores further writes, a floor that makes
//! the next transfer drop a value, a member that never votes again. A run ends too soon to show it. Moreover, the other
//! checks have to excuse a great deal once a fault has destroyed data.
//!
//! An epilogue needs no such excuses, because its requests never overlap anything else. In a copy of the recovered
//! world, a client visits the run's own keys, and an operator performs a [`chore`] between any two visits. The
//! [`model`] predicts every response, and what each replica holds whenever the cluster has settled.

pub mod chore;
pub mod contents;
pub mod model;

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::rng::Stream;
use crate::base::time::{Duration, Instant};
use crate::ring::placement::Placement;
use crate::sim::drive::casualty::{self, survivors};
use crate::sim::drive::simulation::Simulation;
use crate::sim::drive::{cleanup, stuck};
use crate::sim::judge::check::finding::{Check, Finding, Findings, texts};
use crate::sim::judge::check::storage;
use crate::sim::judge::ghost::newest_placement;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::status;
use crate::sim::world::event::Event;
use crate::sim::world::face::Core;
use crate::sim::world::{Change, World};

use self::chore::Chore;
use self::model::Model;

pub const NAME: &str = "epilogue";
/// The time within which the cluster must settle after a visit or a chore, unless `run.settle` is longer.
const WITHIN: Duration = Duration::from_secs(600);
/// The most events to wait for. A storm can all but stop virtual time.
const EVENTS_MAX: u64 = 2_000_000;
/// The shortest interval at which the operator looks at the cluster.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The number of reasons that a finding gives for a cluster that does not settle.
const REASONS_SHOWN: usize = 4;
/// Larger clusters are exempt, because their gossip is too slow to simulate.
const NODES_MAX: usize = 16;

/// What the cluster is settling from.
#[derive(Clone, Copy, Debug)]
enum Phase {
    Run,
    Visit,
    Chore(Chore),
    /// The nodes clear away what the chores and the visits have left behind.
    End,
}

/// An epilogue in progress. It is a plain value, so that the debugger can step through it in both directions.
#[derive(Clone, Debug)]
pub struct Epilogue {
    phase: Phase,
    /// The time and the number of events at which the phase began.
    began: (Instant, u64),
    next_look: Instant,
    model: Model,
    /// The number of visits that have begun.
    visits: u32,
    /// The chores and their interruptions.
    chores: Vec<(Instant, Chore)>,
    /// The number of violations that the run itself has produced.
    known: usize,
    verdict: Option<Result<(), Finding>>,
}

/// Runs the epilogue on a copy of a recovered cluster. Returns `None` if there is none.
pub fn check(recovered: &mut Simulation) -> Option<Check> {
    applies(&recovered.world).then(|| recovered.with_copy(|copy| Epilogue::begin(copy).finish(copy)))
}

/// Returns whether the recovered cluster in `world` has an epilogue. A casualty may have taken the last intact copy.
pub fn applies(world: &World) -> bool {
    world.scenario().epilogue > 0
        && world.hosts().len() <= NODES_MAX
        && casualty::excuse(world).is_none()
        && storage::check(survivors(world).map(|(host, _)| &world.hosts()[host].disk)).ok
}

/// Returns whether a check has found wrong data in an epilogue, rather than a lack of progress.
pub fn is_unsafe(check: &Check) -> bool {
    check.name == NAME && check.findings.iter().any(|it| !["unsettled", "unserved"].contains(&it.kind))
}

impl Epilogue {
    pub fn begin(simulation: &mut Simulation) -> Epilogue {
        let world = &mut simulation.world;
        (0..world.hosts().len()).for_each(|host| world.host_mut(host).enlarge_disk());
        // A frame that a fault has delayed may still apply a write with an unknown outcome.
        let frames = world.pending().filter(|(_, event)| matches!(event, Event::Deliver { .. }));
        let next_look = frames.map(|(at, _)| at).fold(world.now(), Instant::max);
        omit_orders(world);
        Epilogue {
            phase: Phase::Run,
            began: (next_look, world.events()),
            next_look,
            model: Model::default(),
            visits: 0,
            chores: Vec::new(),
            known: simulation.judge.violations().len(),
            verdict: None,
        }
    }

    /// Runs the rest of the epilogue.
    pub fn finish(mut self, simulation: &mut Simulation) -> Check {
        while !self.is_over() {
            self.step(simulation);
        }
        let mut findings = Findings::default();
        if let Some(Err(finding)) = self.verdict.take() {
            findings.add(|| Finding { text: format!("{}{}", finding.text, self.story()), ..finding });
        }
        findings.conclude(NAME, format!("the keys stayed correct and usable{}", self.story()))
    }

    pub fn is_over(&self) -> bool {
        self.verdict.is_some()
    }

    /// Processes the next event, and lets the operator or the client continue if the cluster has settled.
    pub fn step(&mut self, simulation: &mut Simulation) {
        let is_idle = simulation.step().is_none();
        let Simulation { world, judge } = simulation;
        // The judge has not been told of the chores, so only what it finds within a single node counts.
        let violation = judge.violations()[self.known..].iter().find(|it| casualty::is_within_a_node(it));
        self.known = judge.violations().len();
        let is_exhausted = is_idle || world.events() >= self.began.1 + EVENTS_MAX;
        if let Some(violation) = violation {
            self.verdict = Some(Err(violation.clone()));
        } else if world.now() >= self.next_look || is_exhausted {
            self.verdict = self.look(world, is_exhausted);
        }
        omit_orders(world);
    }

    /// Examines the cluster and acts on what it finds. Returns the verdict if the epilogue has ended.
    fn look(&mut self, world: &mut World, is_exhausted: bool) -> Option<Result<(), Finding>> {
        let waited = world.now().since(self.began.0);
        self.next_look = world.now() + LOOK_EVERY.max(waited.divided(8));
        match self.obstacle(world) {
            None => self.proceed(world),
            Some(obstacle) if is_exhausted || waited > WITHIN.max(world.scenario().settle) => {
                let reasons = [obstacle].into_iter().chain(texts(&stuck::explain(world)));
                let reasons = Vec::from_iter(reasons.take(REASONS_SHOWN)).join("; ");
                let text = format!("the cluster has not settled after {waited}: {reasons}");
                Some(Err(Finding::new("unsettled", text).at(world.now())))
            }
            Some(_) => {
                chore::give_orders(
                    if let Phase::Chore(chore) = self.phase { Some(chore) } else { None },
                    world,
                );
                None
            }
        }
    }

    /// Returns the reason why the phase has not ended yet.
    fn obstacle(&self, world: &World) -> Option<String> {
        let Some(newest) = newest_placement(world) else { return Some("no node knows a layout".into()) };
        match self.phase {
            Phase::Visit if self.model.is_visiting(world) => Some("the client is still waiting".into()),
            _ if self.chores.last().is_some_and(|(at, _)| *at >= world.now()) => {
                Some("a chore is due".into())
            }
            Phase::Chore(Chore::Pause(span)) if world.now() < self.began.0 + span => {
                Some("it is idling".into())
            }
            Phase::Chore(chore) if !chore.is_reflected_in(newest.layout(), world) => {
                Some(format!("layout {} does not reflect the last chore", newest.layout().version))
            }
            _ => unsettled_member(world, newest)
                .or_else(|| (!stuck::is_at_rest(world)).then(|| "work remains".into()))
                .or_else(|| matches!(self.phase, Phase::End).then(|| self.leftover(world))?),
        }
    }

    /// Describes a false status, or data that the members should remove.
    fn leftover(&self, world: &World) -> Option<String> {
        let wrong_status = (!world.has_casualties()).then(|| status::first_error(world)).flatten();
        let garbage = || cleanup::first_leftover(world, &self.model.keys(), world.scenario().expect.cleanup?);
        wrong_status.or_else(garbage).map(|finding| finding.text)
    }

    /// Judges the phase that has ended, and begins the next one unless there is a verdict.
    fn proceed(&mut self, world: &mut World) -> Option<Result<(), Finding>> {
        if let Some(finding) = self.model.end_visit(world).or_else(|| self.model.first_difference(world)) {
            return Some(Err(finding));
        }
        self.began = (world.now(), world.events());
        self.phase = match self.phase {
            Phase::End => return Some(Ok(())),
            Phase::Visit if self.visits > world.scenario().epilogue => Phase::End,
            Phase::Visit => Phase::Chore(self.begin_chore(world)),
            Phase::Run | Phase::Chore(_) => {
                if self.visits == 0 {
                    self.model = Model::of(world);
                }
                (0..world.hosts().len()).for_each(|host| world.host_mut(host).take_snapshot());
                self.visits += 1;
                self.model.begin_visit(self.visits, world);
                Phase::Visit
            }
        };
        None
    }

    fn begin_chore(&mut self, world: &mut World) -> Chore {
        let layout = newest_placement(world).expect("a settled cluster has a layout").layout();
        let draws = &mut Stream::new(world.seed(), "epilogue.chore", self.visits.into());
        let chore = Chore::draw(world, layout, draws);
        let interruption = Chore::draw_interruption(world, draws);
        for (chore, after) in [(chore, Duration::ZERO)].into_iter().chain(interruption) {
            chore.begin(after, world);
            self.chores.push((world.now() + after, chore));
        }
        chore
    }

    fn story(&self) -> String {
        let chores = Vec::from_iter(self.chores.iter().map(|(at, chore)| format!("{at} {chore}")));
        if chores.is_empty() {
            String::new()
        } else {
            format!(" (after these chores: {})", chores.join(", "))
        }
    }
}

/// Describes the first member that is not ready to serve and to vote under the `newest` layout.
fn unsettled_member(world: &World, newest: &Placement) -> Option<String> {
    newest.layout().nodes().find_map(|id| {
        let what = match survivors(world).map(|(_, node)| node).find(|node| node.id() == id) {
            None => "is not running",
            Some(node) if node.placement() != Some(newest) => "has other layouts",
            Some(node) if node.has_unlisted_disk() => "has a disk that the layout does not list",
            Some(node) if node.is_full() || node.node().look().is_short_of_space() => "lacks disk space",
            Some(node) if node.seeks_duplicates() => "is looking for a duplicate of itself",
            Some(node) if !newest.layout().nodes().all(|it| it == id || node.is_usable(it)) => {
                "doubts another member"
            }
            Some(node) if survivors(world).any(|(_, it)| has_missed_restart(node, it)) => {
                "has missed a restart"
            }
            Some(node) if node.node().look().status().open_ops > 0 => "has open operations",
            Some(_) => return None,
        };
        Some(format!("{id} {what}"))
    })
}

fn has_missed_restart(observer: &Core, node: &Core) -> bool {
    let known = observer.node().look().view().generation(node.id());
    known.is_some_and(|known| known != node.sender().generation)
}

/// Keeps the scenario's operator from repeating its orders, which would undo the chores.
fn omit_orders(world: &mut World) {
    while matches!(world.next_event(), Some((_, Event::Order { .. }))) {
        world.change_next(Change::Omit);
    }
}
