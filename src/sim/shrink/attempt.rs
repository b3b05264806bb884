//! An attempt runs one plan with different timings until a run reproduces the original failure.

use core::cmp::Reverse;
use std::format;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::string::String;
use std::sync::Arc;
use std::vec::Vec;

use super::failure::Failure;
use super::haste::{AFTER_RECOVERY, Haste, Lookout};
use super::load;
use super::plan::{Part, Plan, Redraw};
use crate::base::checksum::{checksum, mix, state_hash};
use crate::base::sorted::{OrderBy, SortedMap};
use crate::base::time::Instant;
use crate::sim::drive::run::{Ended, Shortcut};
use crate::sim::judge::check::finding::Finding;
use crate::sim::scenario::Scenario;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::operation::Class;
use crate::sim::world::timing::Timing;

/// The overhead of starting and judging a run, expressed in events.
pub const EVENTS_OF_START: u64 = 300;
/// The maximum number of additional seeds to try per plan.
const SEEDS_MAX: u64 = 24;
/// The percentages of frames, syncs, requests and responses that a rough timing may disturb.
const ROUGHNESS: [u64; 3] = [4, 10, 25];

/// A function that runs a scenario with a seed. Tests supply one that panics, because a correct core never does.
pub type Runner = fn(Arc<Scenario>, u64, Shortcut<'_>) -> Ended;

/// The details of a run that reproduces the failure.
#[derive(Clone, Debug)]
pub struct Seen {
    pub finding: Option<Finding>,
    /// The time at which the run ended.
    pub end: Instant,
    /// The cost of the run, in events.
    pub events: u64,
    /// Whether a healed copy failed, rather than the run itself.
    pub is_in_copy: bool,
    /// The client and start time of each operation that did not succeed.
    pub failed: Vec<(u32, Instant)>,
    /// If the failure [needs one](Failure::needs_obstacle): the name of a client group or a fault without which the
    /// plan passes.
    pub obstacle: Option<String>,
}

impl Seen {
    /// Returns the details of a run, or `None` if the run does not exhibit `failure` or a different check failed first.
    pub fn of(ended: &Ended, failure: &Failure) -> Option<Seen> {
        let all = Failure::all(ended);
        let is_main = all.first().is_some_and(|(first, _)| first.check == failure.check);
        let (_, finding) = all.into_iter().find(|(found, _)| is_main && found == failure)?;
        let failed = ended.world.history().iter().filter(|operation| operation.class() != Class::Ok);
        let failed = failed.map(|operation| (operation.client, operation.start)).collect();
        Some(Seen {
            finding,
            end: ended.world.now(),
            events: cost(ended),
            is_in_copy: ended.failed_in_copy(),
            failed,
            obstacle: None,
        })
    }
}

/// A run that either passed or failed in a different way.
pub struct Miss {
    /// A number that identifies the plan, the timing and the seed.
    pub identity: u64,
    pub events: u64,
    pub failure: Option<Failure>,
}

/// The result of an attempt.
#[derive(Default)]
pub struct Tried {
    pub misses: Vec<Miss>,
    /// The plan that reproduces the failure, including its timing and seed.
    pub found: Option<(Plan, Seen)>,
}

/// Returns the seeds and timings to try for a plan, in order: the plan's own timing, then calm timing, then new random
/// timings. A plan that generates its operations gets only its own timing, because another seed would give it another
/// load, and a search among loads would favour one that even a correct store cannot bear.
fn timings(plan: &Plan) -> impl Iterator<Item = (u64, Timing)> {
    let drawn = |seed: u64| match plan.redraw {
        Redraw::Usual => (seed, Timing::recorded()),
        Redraw::Starved => (seed, Timing::recorded().starved()),
        // Keeping the seed preserves the times at which the nodes' timers expire.
        Redraw::Rough => {
            let seed = mix(mix(plan.seed, 0), seed);
            (plan.seed, Timing::rough(seed, ROUGHNESS[(seed % ROUGHNESS.len() as u64) as usize]))
        }
    };
    let listed = plan.timing.as_deref().map(|choices| Timing::listed(choices.into()));
    let own = [
        Some(listed.unwrap_or_else(|| drawn(plan.seed).1)),
        (plan.redraw == Redraw::Starved).then(|| Timing::rough(0, 0).starved()),
        Some(Timing::listed(Vec::new())),
    ];
    let own = own.into_iter().flatten().map(|timing| (plan.seed, timing));
    let all = own.chain([plan.seed].into_iter().chain(0..SEEDS_MAX).map(drawn));
    all.take(if plan.is_generated() { 1 } else { usize::MAX })
}

fn cost(ended: &Ended) -> u64 {
    EVENTS_OF_START + ended.world.events() + ended.heals.effort().1
}

/// Returns the name of a client group or a fault without which the plan passes. Such an obstacle shows that the limit
/// is still within reach. Adds the cost of the runs to `events`.
fn obstacle(runner: Runner, plan: &Plan, failure: &Failure, events: &mut u64) -> Option<String> {
    // The run without the largest group is the cheapest, and the most likely to pass.
    let mut groups: Vec<_> = plan.groups().map(<[_]>::len).enumerate().collect();
    groups.order_by_key(|&(index, operations)| (Reverse(operations), index));
    let groups = groups.into_iter().filter(|_| !failure.needs_whole_load()).filter_map(|(index, _)| {
        Some((format!("client group {}", index + 1), load::without_group(plan, index)?))
    });
    let faults = (0..plan.faults().len())
        .map(|index| (format!("fault {}", index + 1), plan.keeping(&|part| *part != Part::Fault(index))));
    let mut passes = |control: &Plan| {
        let scenario = Scenario::read(&control.text_without_timing(), "control").ok()?;
        let (seed, timing) = timings(control).next()?;
        let run = || runner(Arc::new(Scenario { timing, ..scenario }), seed, &mut |_, _| None);
        let ended = catch_unwind(AssertUnwindSafe(run)).ok()?;
        *events += cost(&ended);
        Some(ended.verdict == Verdict::Pass)
    };
    groups.chain(faults).find(|(_, control)| passes(control) == Some(true)).map(|(name, _)| name)
}

/// Runs a plan with one timing after another. Starts no further runs once `budget` events have been processed. `missed`
/// contains the event counts of earlier misses; those runs are not repeated.
pub fn attempt(
    runner: Runner,
    plan: Plan,
    budget: u64,
    (failure, haste): (&Failure, Haste),
    missed: &SortedMap<u64, u64>,
) -> Tried {
    let (text, mut tried) = (plan.text_without_timing(), Tried::default());
    // A rewritten plan may be invalid: for example, one side of a partition may be empty.
    let Ok(scenario) = Scenario::read(&text, "plan") else { return tried };
    let run = |seed, timing| {
        let (scenario, mut lookout) = (Scenario { timing, ..scenario.clone() }, Lookout::new(failure, haste));
        runner(Arc::new(scenario), seed, &mut |simulation, stage| lookout.look(simulation, stage))
    };
    let (mut spent, mut identities) = (0, Vec::new());
    for (seed, timing) in timings(&plan) {
        if spent > budget {
            break;
        }
        let identity = checksum(state_hash(&(seed, &timing)), text.as_bytes());
        if identities.contains(&identity) {
            continue;
        }
        identities.push(identity);
        if let Some(events) = missed.get(&identity) {
            spent += events;
            continue;
        }
        // If the final checks panic, the run has no verdict.
        let Ok(ended) = catch_unwind(AssertUnwindSafe(|| run(seed, timing))) else { break };
        let Some(mut seen) = Seen::of(&ended, failure) else {
            let events = cost(&ended);
            let failure = Failure::all(&ended).into_iter().next().map(|(other, _)| other);
            tried.misses.push(Miss { identity, events, failure });
            spent += events;
            continue;
        };
        // Timing choices made in copies of the world are not recorded in the plan. If the failure depends on those
        // choices, the plan keeps its random timing.
        let made = ended.world.timing().made();
        let has_copies = ended.heals.effort().0 > 0 || AFTER_RECOVERY.contains(&failure.check.as_str());
        let is_enough =
            || !has_copies || Seen::of(&run(seed, Timing::listed(made.clone())), failure).is_some();
        let timing = match ended.world.scenario().timing.choices() {
            listed if plan.is_generated() => listed,
            _ if is_enough() => Some(made.into()),
            None if plan.redraw != Redraw::Usual => {
                spent += ended.world.events();
                continue;
            }
            listed => listed,
        };
        let found = Plan { timing, seed, ..plan.clone() };
        if failure.needs_obstacle() {
            let mut events = cost(&ended);
            seen.obstacle = obstacle(runner, &found, failure, &mut events);
            if seen.obstacle.is_none() {
                // The plan probably lacks something that the limit assumes, and no other timing would bring it back.
                tried.misses.push(Miss { identity, events, failure: None });
                break;
            }
        }
        tried.found = Some((found, seen));
        break;
    }
    tried
}
