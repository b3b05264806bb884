//! [`Variants`]: random small plans that resemble a large one.
//!
//! If a failure depends on a race, almost any removal changes the schedule and makes the failure disappear. It is then
//! much cheaper to reproduce the failure in a small run than to shrink the large run. Each variant keeps a few
//! operations from around the failure or a fault, and makes races more likely: it may move all operations to one key,
//! fill memtables faster, crash nodes at other moments, cut a link, or lose and delay more frames. As in swarm testing
//! (Groce et al., 2012), these choices are made independently, because the conditions that trigger the failure are
//! unknown. Half of the variants stay close to the original: they keep the last operations on the affected key.

use std::vec::Vec;

use super::attempt::{EVENTS_OF_START, Seen};
use super::failure::Failure;
use super::focus::{self, Timed};
use super::plan::{Part, Plan, Redraw};
use super::rewrite;
use crate::base::rng::Stream;
use crate::base::sorted::SortedSet;
use crate::base::time::Duration;

/// The maximum number of operations in a variant, not counting those that the finding refers to.
const OPERATIONS_MAX: usize = 128;
/// The lengths to which a variant may shorten its pauses. The time after the last operation also counts as a pause.
const PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(500), Duration::from_secs(2)];
/// Variants that cost at most this many events are never skipped.
const EVENTS_CHEAP: u64 = 800;

pub struct Variants<'a> {
    /// The plan without its operations and its timing.
    empty: Plan,
    operations: Vec<Timed<'a>>,
    /// The key named in the finding or, failing that, the key of the last operation before the failure.
    key: &'a str,
    /// Three pools of operation indices: operations on `key`, operations on keys of the same type, and all operations.
    pools: [Vec<usize>; 3],
    /// The indices of the operations that the finding refers to.
    named: Vec<usize>,
    failed_at: Duration,
    is_in_copy: bool,
    /// Whether a correct store avoids the failure regardless of how frames are lost or delayed.
    is_safety: bool,
    most: usize,
}

impl<'a> Variants<'a> {
    /// Creates a generator of variants that have at most half as many operations as `plan`.
    pub fn new(plan: &'a Plan, seen: &Seen, failure: &Failure) -> Variants<'a> {
        let operations = focus::by_time(plan);
        let finding = seen.finding.as_ref();
        let failed_at = Duration(finding.and_then(|finding| finding.at).unwrap_or(seen.end).min(seen.end).0);
        let key = finding.and_then(|finding| finding.key.as_deref());
        let on_key = operations.iter().find(|one| Some(one.key.as_bytes()) == key);
        let key = on_key.or(operations.iter().rfind(|one| one.at <= failed_at.0)).map_or("", |one| one.key);
        let pool = |is_in: &dyn Fn(&str) -> bool| -> Vec<usize> {
            (0..operations.len()).filter(|place| is_in(operations[*place].key)).collect()
        };
        let pools = [pool(&|one| one == key), pool(&|one| type_of(one) == type_of(key)), pool(&|_| true)];
        let empty = Plan { timing: None, ..plan.clone() };
        Variants {
            empty: empty.keeping(&|part| !matches!(part, Part::Operation(..))),
            named: focus::named(&operations, seen),
            most: (operations.len() / 2).clamp(2, OPERATIONS_MAX),
            operations,
            key,
            pools,
            failed_at,
            is_in_copy: seen.is_in_copy,
            is_safety: failure.survives_any_timing(),
        }
    }

    /// Returns the variant with the given number, or `None` if it is skipped. The more a variant costs, the more likely
    /// it is to be skipped, so that a few long runs do not crowd out many short ones.
    pub fn plan(&self, number: u64) -> Option<Plan> {
        let draws = &mut Stream::new(number, "shrink.variant", 0);
        let redraws = [Redraw::Usual, Redraw::Usual, Redraw::Rough, Redraw::Rough, Redraw::Starved];
        let redraw = if self.is_safety { *draws.pick(&redraws)? } else { Redraw::Usual };
        let mut plan = Plan { seed: number, redraw, ..self.empty.clone() };
        let is_close = toss(draws) && !self.pools[0].is_empty();
        let pool = if is_close { 0 } else { draws.below(3) as usize };
        let (mut places, around) = self.window(&self.pools[pool], is_close, draws);
        if toss(draws) {
            places.extend(&self.named);
        }
        for one in places.iter().map(|place| &self.operations[*place]) {
            let (Part::Operation(group, _), mut entry) = (&one.part, one.entry.clone()) else { continue };
            if pool == 1 && type_of(one.key) == type_of(self.key) {
                entry.as_table_mut()?.insert("key".into(), self.key.into());
            }
            plan.groups_mut().nth(*group)?.push(entry);
        }
        let [first, last] = [places.first()?, places.last()?].map(|place| self.operations[*place].at);
        let (first, last) = (Duration(first).min(around), Duration(last).max(around));
        plan = match draws.below(4) {
            0 | 1 => rewrite::without_faults_before(&plan, first),
            2 if !is_close => plan.keeping(&|part| !matches!(part, Part::Fault(_))),
            _ => plan,
        };
        let pause = *draws.pick(&PAUSES)?;
        plan = rewrite::until(&plan, Duration(last.0 + pause.0).min(plan.duration()));
        if self.is_safety && toss(draws) {
            let at = draws.between(Duration(first.0.saturating_sub(pause.0)), last);
            let nodes = [(); 2].map(|()| draws.below(plan.nodes() as u64) as usize);
            plan = rewrite::with_cut(&plan, nodes, at, draws.between(at, last));
        }
        if draws.below(8) > 0 {
            plan = rewrite::with_pauses(&rewrite::with_pauses(&plan, pause, None), pause, Some(1));
        }
        if draws.below(cost(&plan)) >= EVENTS_CHEAP {
            return None;
        }
        if !is_close && toss(draws) {
            plan = rewrite::with_crashes_on(&plan, draws.pick(&["sync", "event", "disk", "job"])?);
        }
        // A healed copy of the world is judged differently from the run itself, so some failures occur only in a copy.
        let has_copies = self.is_in_copy && toss(draws);
        plan.set("run", "heal_every", if has_copies { "1s" } else { "0s" }.into());
        let crowded = toss(draws).then(|| rewrite::crowded(&plan)).flatten();
        Some(crowded.unwrap_or(plan))
    }

    /// Picks evenly spaced operations from `pool`, either before the failure or around the start of a fault. Returns
    /// the operations and the time of that failure or fault. The last fault before the failure is picked most often.
    fn window(&self, pool: &[usize], is_close: bool, draws: &mut Stream) -> (SortedSet<usize>, Duration) {
        // Doubling the number of operations makes a race several times as likely, so small counts are rarely picked.
        let [one, other] = [(); 2].map(|()| draws.below(self.most.ilog2().into()));
        let count = 2usize << one.max(other);
        let mut starts = self.empty.fault_starts();
        starts.retain(|start| *start <= self.failed_at);
        starts.sort_unstable();
        let fault = match draws.below(3) {
            _ if is_close => None,
            0 => None,
            1 => starts.last().copied(),
            _ => draws.pick(&starts).copied(),
        };
        let (around, before) = match fault {
            Some(start) => (start, draws.below(count as u64 + 1) as usize),
            None => (self.failed_at, count),
        };
        let stride = if is_close { 1 } else { 1usize << (2 * draws.below(4)) };
        let next = pool.partition_point(|place| self.operations[*place].at <= around.0);
        let first = next.saturating_sub(before * stride);
        (pool[first..].iter().copied().step_by(stride).take(count).collect(), around)
    }
}

/// Estimates the cost of running a plan, in events. A fault often involves a recovery, and an idle node still compares
/// hashes, so faults and idle time are both expensive compared with an operation.
fn cost(plan: &Plan) -> u64 {
    let idle = plan.nodes() as u64 * plan.duration().0 / Duration::from_millis(50).0;
    EVENTS_OF_START + 4 * plan.operations() as u64 + 200 * plan.faults().len() as u64 + idle
}

fn toss(draws: &mut Stream) -> bool {
    draws.below(2) == 0
}

/// Returns the part of a key that determines the type of its values.
fn type_of(key: &str) -> &str {
    key.trim_end_matches(|letter: char| letter.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::sim::drive::run;
    use crate::sim::scenario::Scenario;
    use crate::sim::scenario::verdict::Verdict;
    use crate::sim::shrink::listing;

    /// Returns the variants of a fault-free run, as if that run had ended with the given verdict.
    fn variants(verdict: Verdict) -> Vec<Plan> {
        let text =
            "[cluster]\nnodes = 3\n[run]\nduration = \"2s\"\n[clients]\ncount = 2\nkeys = 50\nrate = 100\n";
        let scenario = Scenario::read(text, "calm").expect("a scenario");
        let ended = run::run(Arc::new(scenario.clone()), 1, false, &mut |_| {});
        let failure = Failure::new(verdict, "any", "any");
        let plan = listing::of(&scenario, text, &ended, &failure);
        let seen = Seen {
            events: 0,
            finding: None,
            end: ended.world.now(),
            is_in_copy: false,
            failed: Vec::new(),
            obstacle: None,
        };
        let variants = Variants::new(&plan, &seen, &failure);
        let variants: Vec<Plan> = (0..200).filter_map(|number| variants.plan(number)).collect();
        assert!(variants.len() > 100 && variants.iter().all(|one| one.operations() <= plan.operations() / 2));
        variants
    }

    /// Even a correct store may fail to recover if a variant drops frames that the original scenario would have
    /// delivered.
    #[test]
    fn only_the_variants_of_a_safety_failure_lose_more_frames() {
        let is_rough = |plan: &Plan| plan.redraw != Redraw::Usual;
        let is_cut = |plan: &Plan| !plan.faults().is_empty();
        assert!(!variants(Verdict::Liveness).iter().any(|plan| is_rough(plan) || is_cut(plan)));
        let safety = variants(Verdict::Safety);
        assert!(safety.iter().any(is_rough));
        assert!(safety.iter().any(|plan| is_cut(plan) && Scenario::read(&plan.text(), "variant").is_ok()));
    }
}
