//! [`Shrinker`]: tries smaller plans and adopts any that still fail in the same way.
//!
//! The search starts with a few operations on the affected key, because small runs are fast. If those operations do not
//! reproduce the failure, the search tries random variants. It then proceeds in rounds. Each round shortens the run,
//! removes faults and operations, shortens pauses, removes nodes and settings, and makes the plan easier to read. Parts
//! are removed in progressively smaller chunks, down to a single part (Zeller, Hildebrandt: "Simplifying and Isolating
//! Failure-Inducing Input", 2002). The search ends when the plan is 1-minimal: removing any single part makes the
//! failure disappear.
//!
//! If a violated limit or a liveness failure needs too many operations to remove them one by one, the search continues
//! with the client groups that generated them, and lightens their [`load`].
//!
//! The shrinker neither spawns threads nor reads a clock. The caller runs the attempts ([`Search`]).

use core::mem;
use core::ops::RangeBounds;
use std::vec::Vec;

use toml::Table;

use super::attempt::{Miss, Runner, Seen, Tried, attempt};
use super::failure::Failure;
use super::focus::{Focus, story};
use super::haste::Haste;
use super::load;
use super::plan::{Part, Plan, Redraw};
use super::rewrite;
use super::variants::Variants;
use crate::base::sorted::SortedMap;
use crate::base::time::Duration;

/// The event budgets for reruns with different timings: one each for focusing on a few operations, removing parts, and
/// changing only times and names. The candidates of a step share its budget.
const EVENTS_TO_FOCUS: u64 = 600_000;
const EVENTS_TO_REMOVE: u64 = 60_000;
const EVENTS_TO_REWRITE: u64 = 10_000;
/// The event budgets for reproducing the failure in random variants: one for a large plan and one for a plan that has
/// already been reduced. The first is larger because shrinking a large plan piece by piece takes many long runs.
const EVENTS_TO_FIND: u64 = 3_000_000;
const EVENTS_TO_FIND_AGAIN: u64 = 400_000;
/// Until there is a first plan, each kind of guess may cost as much as this many whole runs. Guesses are meant to save
/// long runs, but the full budgets would pay for shrinking a short run piece by piece.
const RUNS_TO_GUESS: u64 = 32;
/// The number of random candidates tried between budget checks.
const BATCH: usize = 128;
/// Proposals with more operations than this are slow to run, so they are tried only after the random variants.
const SMALL: usize = 64;
/// Above this number of operations, shrinking piece by piece is so slow that the search first retries the variants
/// and then returns to generated operations, unless a safety promise is broken.
const LARGE: usize = 256;
/// If the timing choices are split into this many chunks and none can be removed, the failure depends on most of the
/// timing.
const CHUNKS_MAX: usize = 32;
/// If the operations are split into this many chunks and none can be removed, the failure depends on the load as a
/// whole.
const LOAD_CHUNKS: usize = 64;
/// The search for smaller variants ends once a plan has at most this many operations.
const TINY: usize = 8;
/// The maximum number of pauses that are shortened individually.
const PAUSES_MAX: usize = 40;

/// A function that runs attempts until one succeeds. The first argument is the maximum number of attempts, and the
/// second runs the attempt with a given zero-based index. Returns the results of all attempts up to and including the
/// first success, in order, or `None` if time has run out.
pub type Search<'a> = dyn Fn(usize, &(dyn Fn(usize) -> Tried + Sync)) -> Option<Vec<Tried>> + 'a;

/// The error returned when a search runs out of time.
#[derive(Debug)]
pub struct TimeUp;

type Progress<T> = Result<T, TimeUp>;

pub struct Shrinker<'a> {
    pub failure: Failure,
    pub best: Plan,
    pub seen: Seen,
    /// The identities of the runs that did not fail in the same way, each with its event count.
    missed: SortedMap<u64, u64>,
    /// The number of runs so far.
    pub runs: u64,
    /// The number of events in the runs that did not fail in the same way.
    events: u64,
    /// The number of random candidates generated so far.
    sampled: u64,
    /// The part of [`EVENTS_TO_FIND`] that is left to the next search among variants.
    deferred: u64,
    /// The other failures encountered during the search, with their counts.
    pub met: SortedMap<Failure, u64>,
    haste: Haste,
    runner: Runner,
    search: &'a Search<'a>,
    tell: &'a dyn Fn(&Plan, u64),
}

impl<'a> Shrinker<'a> {
    /// Creates a shrinker for a run with the given `failure`. `tell` is called with each smaller plan and the number of
    /// runs so far.
    pub fn new(
        (failure, seen): (Failure, Seen),
        runner: Runner,
        search: &'a Search<'a>,
        tell: &'a dyn Fn(&Plan, u64),
    ) -> Shrinker<'a> {
        let (missed, met) = Default::default();
        let best = Plan { table: Table::new(), timing: None, seed: 0, redraw: Redraw::Usual };
        Shrinker {
            failure,
            best,
            seen,
            missed,
            runs: 0,
            events: 0,
            sampled: 0,
            deferred: 0,
            met,
            haste: Haste::Misses,
            runner,
            search,
            tell,
        }
    }

    /// Finds the initial plan: part of the listed run if possible, otherwise the whole run. Returns false if even the
    /// whole run does not fail in the same way. `generated` is the same run with generated operations.
    pub fn begin(&mut self, listed: &Plan, generated: Option<&Plan>) -> Progress<bool> {
        if let Some(generated) = generated.filter(|_| self.failure.needs_steady_load()) {
            return self.generate(generated);
        }
        let whole = |number: usize| {
            Some(if number == 0 { listed.clone() } else { Plan { timing: None, ..listed.clone() } })
        };
        // If nothing brings the limit within reach of the whole run, the search ends at once.
        if self.failure.needs_obstacle() {
            return Ok(self.adopt(2, 0, &whole)?.is_some());
        }
        let focus = Focus::new(listed, &self.seen, &self.failure);
        let [to_focus, to_find] =
            [EVENTS_TO_FOCUS, EVENTS_TO_FIND].map(|most| most.min(RUNS_TO_GUESS * self.seen.events));
        if self.focus(&focus, ..=SMALL, to_focus)?
            || self.retell(listed, to_focus / 4)?
            || self.vary(listed, to_find)?
        {
            return Ok(true);
        }
        self.deferred = EVENTS_TO_FIND - to_find;
        Ok(self.focus(&focus, SMALL + 1.., to_focus)?
            || self.adopt(2, 0, &whole)?.is_some()
            || self.vary(listed, 0)?
            // A list does not record how long the operations of an open loop waited to start.
            || generated.map_or(Ok(false), |plan| self.generate(plan))?)
    }

    /// Shrinks the plan until it is 1-minimal. Even if time runs out, a complete run of the best plan has failed.
    pub fn shrink(&mut self, generated: Option<&Plan>) -> Progress<()> {
        let first = (self.best.clone(), self.seen.clone(), self.sampled, self.deferred);
        self.haste = Haste::All;
        let mut progress = self.minimise(generated);
        if self.best != first.0 && !self.confirm() {
            (self.best, self.seen, self.sampled, self.deferred) = first;
            self.haste = Haste::Misses;
            progress = progress.and_then(|()| self.minimise(generated));
        }
        progress.and_then(|()| self.certify())
    }

    /// Returns whether a complete run of the best plan fails in the same way.
    fn confirm(&self) -> bool {
        attempt(self.runner, self.best.clone(), 0, (&self.failure, Haste::None), &SortedMap::new())
            .found
            .is_some()
    }

    /// Repeats the removal of each single part with complete runs, so that 1-minimality does not rest on a look at an
    /// unrecovered cluster. Only the search for a broken safety promise takes such looks.
    fn certify(&mut self) -> Progress<()> {
        (self.haste, self.missed) = (Haste::None, SortedMap::new());
        while self.failure.survives_any_timing() {
            let best = self.best.clone();
            let parts =
                [best.choice_parts(), best.fault_parts(), best.operation_parts(), best.setting_parts()]
                    .concat();
            if self
                .adopt(parts.len(), 0, &|number| Some(best.keeping(&|part| *part != parts[number])))?
                .is_none()
            {
                break;
            }
        }
        Ok(())
    }

    fn minimise(&mut self, generated: Option<&Plan>) -> Progress<()> {
        if self.best.operations() > LARGE {
            self.vary(&self.best.clone(), EVENTS_TO_FIND)?;
        }
        if let Some(generated) = generated
            && self.needs_load()?
        {
            self.generate(generated)?;
        }
        let mut operations = usize::MAX;
        loop {
            self.reduce()?;
            let before = mem::replace(&mut operations, self.best.operations());
            let is_worthwhile = (TINY + 1..before).contains(&operations);
            if !(is_worthwhile && self.vary(&self.best.clone(), EVENTS_TO_FIND_AGAIN)?) {
                break;
            }
        }
        if self.roughen()? {
            self.reduce()?;
        }
        loop {
            let before = self.best.clone();
            self.lighten()?;
            for parts in [Plan::choice_parts, Plan::fault_parts, Plan::operation_parts] {
                self.remove(parts)?;
            }
            if !self.keeps_settings() {
                self.remove(Plan::setting_parts)?;
            }
            if self.best == before {
                return Ok(());
            }
        }
    }

    /// Returns whether the cluster, the settings and the start times must stay as they are. A limit applies only to
    /// them, and a generated load depends on them.
    pub fn keeps_settings(&self) -> bool {
        self.failure.is_over_limit() || self.best.is_generated()
    }

    /// Returns whether the failure still needs many listed operations after the removal of large chunks.
    fn needs_load(&mut self) -> Progress<bool> {
        if self.best.is_generated() || self.best.operations() <= LARGE {
            return Ok(false);
        }
        self.end_earlier()?;
        self.remove(Plan::fault_parts)?;
        self.remove_chunks(Plan::operation_parts, LOAD_CHUNKS)?;
        Ok(self.best.operations() > LARGE)
    }

    /// Adopts a plan that generates its operations. Returns false if the plan does not fail in the same way. The timing
    /// stays random: calm timing would add load, because clients that get faster responses send more requests.
    fn generate(&mut self, plan: &Plan) -> Progress<bool> {
        Ok(self.adopt(1, 0, &|_| Some(plan.clone()))?.is_some())
    }

    /// Lightens the generated load until every further cut loses the failure.
    fn lighten(&mut self) -> Progress<()> {
        let mut first = 0;
        while self.best.is_generated() && !self.failure.needs_whole_load() {
            let (best, count) = (self.best.clone(), load::cuts(&self.best));
            // A cut that has just worked is likely to work again, and the cuts before it are not.
            let cut = |number: usize| load::lighter(&best, (first + number) % count);
            let Some(number) = self.adopt(count, 0, &cut)? else { break };
            first += number;
        }
        Ok(())
    }

    /// Simplifies the plan in rounds, until a round removes no operation, fault or node.
    fn reduce(&mut self) -> Progress<()> {
        let size = |plan: &Plan| plan.operations() + plan.faults().len() + plan.nodes();
        loop {
            let before = size(&self.best);
            self.end_earlier()?;
            self.remove(Plan::fault_parts)?;
            self.lighten()?;
            self.remove(Plan::operation_parts)?;
            if !self.keeps_settings() {
                self.shorten_pauses()?;
                self.remove_nodes()?;
                self.remove(Plan::setting_parts)?;
                self.tidy()?;
            }
            if size(&self.best) == before {
                return Ok(());
            }
            self.focus(&Focus::new(&self.best, &self.seen, &self.failure), .., EVENTS_TO_FOCUS)?;
        }
    }

    /// Tries candidates 0 to `count - 1`, each with a `budget` of events, and adopts the first that fails in the same
    /// way. Returns that candidate's index.
    fn adopt(
        &mut self,
        count: usize,
        budget: u64,
        candidate: &(dyn Fn(usize) -> Option<Plan> + Sync),
    ) -> Progress<Option<usize>> {
        let Shrinker { best, missed, runner, .. } = &*self;
        let sought = (&self.failure, self.haste);
        let results = (self.search)(count, &|number| match candidate(number) {
            Some(plan) if plan.table != best.table => attempt(*runner, plan, budget, sought, missed),
            // This plan differs from the best one only in listing fewer timing choices. Redrawing the timing would undo
            // that reduction.
            Some(plan) if plan.choices().len() < best.choices().len() => {
                attempt(*runner, plan, 0, sought, missed)
            }
            _ => Tried::default(),
        });
        let mut adopted = None;
        for (number, Tried { misses, found }) in results.ok_or(TimeUp)?.into_iter().enumerate() {
            self.runs += misses.len() as u64 + u64::from(found.is_some());
            for Miss { identity, events, failure } in misses {
                self.missed.insert(identity, events);
                self.events += events;
                if let Some(other) = failure.filter(|other| !other.has_symptom_of(&self.failure)) {
                    *self.met.entry(Failure { operations: None, ..other }).or_default() += 1;
                }
            }
            if let Some(found) = found {
                ((self.best, self.seen), adopted) = (found, Some(number));
                (self.tell)(&self.best, self.runs);
            }
        }
        Ok(adopted)
    }

    /// Like [`Shrinker::adopt`], for rewritten copies of the best plan.
    fn rewrite(&mut self, count: usize, rewritten: &(dyn Fn(&Plan, usize) -> Plan + Sync)) -> Progress<()> {
        let best = self.best.clone();
        self.adopt(count, EVENTS_TO_REWRITE / count.max(1) as u64, &|number| Some(rewritten(&best, number)))?;
        Ok(())
    }

    /// Tries the proposals whose operation count is within `sizes`. Returns whether any of them fails in the same
    /// way.
    fn focus(&mut self, focus: &Focus, sizes: impl RangeBounds<usize>, budget: u64) -> Progress<bool> {
        let budget = (budget / focus.sized(..).len().max(1) as u64).min(EVENTS_TO_REWRITE * 3);
        let numbers = focus.sized(sizes);
        Ok(self.adopt(numbers.len(), budget, &|place| focus.plan(numbers[place]))?.is_some())
    }

    /// Tries the [`story`] of the finding with many seeds, because a fault may have to hit the right spot of much less
    /// data. Returns whether it fails in the same way. A limit applies only to the scenario's own schedule.
    fn retell(&mut self, plan: &Plan, budget: u64) -> Progress<bool> {
        let story = story(plan, &self.seen)
            .filter(|story| story.operations() <= SMALL && story.operations() < plan.operations());
        Ok(!self.failure.is_over_limit() && self.adopt(1, budget, &|_| story.clone())?.is_some())
    }

    /// Tries random variants of the plan. Returns whether any of them fails in the same way. If the failure is an
    /// exceeded limit, no variants are tried, because limits apply only to the scenario's own schedule.
    /// Any deferred events are added to the `budget`.
    fn vary(&mut self, plan: &Plan, budget: u64) -> Progress<bool> {
        if self.failure.is_over_limit() || plan.is_generated() {
            return Ok(false);
        }
        let variants = Variants::new(plan, &self.seen, &self.failure);
        let budget = budget + mem::take(&mut self.deferred);
        self.sample(budget, &|number| variants.plan(number))
    }

    /// Tries to reproduce the failure with a few lost or late frames instead of many small timing deviations. Returns
    /// true on success.
    fn roughen(&mut self) -> Progress<bool> {
        self.remove_chunks(Plan::choice_parts, CHUNKS_MAX)?;
        let best = self.best.clone();
        let rough = |seed| Some(Plan { timing: None, seed, redraw: Redraw::Rough, ..best.clone() });
        let is_worthwhile = best.choices().len() > CHUNKS_MAX
            && best.redraw != Redraw::Rough
            && self.failure.survives_any_timing();
        Ok(is_worthwhile && self.sample(EVENTS_TO_FIND_AGAIN, &rough)?)
    }

    /// Runs random candidates, once each, until one fails in the same way or `budget` events have been processed.
    /// Returns whether a candidate was adopted.
    fn sample(&mut self, budget: u64, candidate: &(dyn Fn(u64) -> Option<Plan> + Sync)) -> Progress<bool> {
        let end = self.events + budget;
        while self.events < end {
            let (first, runs) = (self.sampled, self.runs);
            self.sampled += BATCH as u64;
            if self.adopt(BATCH, 0, &|number| candidate(first + number as u64))?.is_some() {
                return Ok(true);
            }
            if self.runs == runs {
                break; // No candidate is valid.
            }
        }
        Ok(false)
    }

    /// Tries to end the run shortly after the failure. Also tries to disable healed copies of the world, because a
    /// failure found in a copy may also show up at the end of the run.
    fn end_earlier(&mut self) -> Progress<()> {
        let duration = self.best.duration().0;
        let found = self.seen.finding.as_ref().and_then(|finding| finding.at);
        let mut ends: Vec<u64> =
            found.into_iter().chain([self.seen.end]).map(|at| at.0 + 1_000_000).collect();
        ends.extend([duration / 4, duration / 2, duration / 4 * 3, duration]);
        // A run that ends before a deadline gives the store less time than the scenario does.
        let earliest =
            found.filter(|_| self.failure.is_missed_deadline()).map_or(1, |at| at.0.clamp(1, duration));
        ends.retain(|end| (earliest..=duration).contains(end));
        ends.sort_unstable();
        self.rewrite(2 * ends.len(), &|best, number| {
            let mut plan = rewrite::until(best, Duration(ends[number % ends.len()]));
            if number < ends.len() {
                plan.set("run", "heal_every", "0s".into());
            }
            plan
        })
    }

    fn shorten_pauses(&mut self) -> Progress<()> {
        let lengths = [1, 10, 100, 1_000].map(Duration::from_millis);
        let single = (1..rewrite::pauses(&self.best).min(PAUSES_MAX)).rev().map(Some);
        for pause in [None].into_iter().chain(single) {
            self.rewrite(lengths.len(), &|best, number| rewrite::with_pauses(best, lengths[number], pause))?;
        }
        Ok(())
    }

    fn remove_nodes(&mut self) -> Progress<()> {
        let (best, count) = (self.best.clone(), self.best.nodes() - 1);
        let budget = EVENTS_TO_REMOVE / count.max(1) as u64;
        self.adopt(count, budget, &|number| Some(rewrite::with_nodes(&best, number + 1)))?;
        Ok(())
    }

    /// Removes each part listed by `parts_of` unless the failure depends on it.
    fn remove(&mut self, parts_of: fn(&Plan) -> Vec<Part>) -> Progress<()> {
        self.remove_chunks(parts_of, usize::MAX)
    }

    /// Removes chunks of the parts that `parts_of` lists, working backwards from the end. The first chunk contains
    /// every part. The chunks shrink until each holds a single part or there are at least `most` chunks.
    fn remove_chunks(&mut self, parts_of: fn(&Plan) -> Vec<Part>, most: usize) -> Progress<()> {
        let mut size = parts_of(&self.best).len().max(1);
        loop {
            let mut end = usize::MAX;
            while end > 0 {
                let (best, parts) = (self.best.clone(), parts_of(&self.best));
                end = end.min(parts.len());
                let without = |number: usize| {
                    let end = end - number * size;
                    let chunk = &parts[end.saturating_sub(size)..end];
                    Some(best.keeping(&|part| chunk.binary_search(part).is_err()))
                };
                // Removing a chunk does not renumber the parts before it, so the search continues with those parts.
                let budget = EVENTS_TO_REMOVE / parts.len().div_ceil(size).max(4) as u64;
                match self.adopt(end.div_ceil(size), budget, &without)? {
                    Some(number) => end = end.saturating_sub((number + 1) * size),
                    None => break,
                }
            }
            if size == 1 || parts_of(&self.best).len() / size >= most {
                return Ok(());
            }
            size = size.min(parts_of(&self.best).len()).div_ceil(2).max(1);
        }
    }

    /// Makes the plan easier to read.
    fn tidy(&mut self) -> Progress<()> {
        self.rewrite(1, &|best, _| rewrite::padded(best, None))?;
        self.rewrite(2, &|best, number| rewrite::renamed(best, number == 0))?;
        let units = [100_000, 10_000, 1_000, 100, 10].map(Duration::from_micros);
        self.rewrite(units.len(), &|best, number| rewrite::rounded(best, units[number]))
    }
}

#[cfg(test)]
mod tests {
    use core::cell::RefCell;
    use std::assert_matches;

    use super::*;
    use crate::base::time::Instant;
    use crate::sim::scenario::verdict::Verdict;

    /// Returns the numbers of batches of variants before and after the whole run is tried, if nothing ever fails.
    fn batches(events: u64) -> Vec<usize> {
        let counts = RefCell::new(Vec::new());
        let search = |count: usize, _: &(dyn Fn(usize) -> Tried + Sync)| {
            counts.borrow_mut().push(count);
            let miss = Miss { identity: 0, events: EVENTS_TO_FIND / 10, failure: None };
            Some(Vec::from([Tried { misses: [miss].into(), found: None }]))
        };
        let failure = Failure::new(Verdict::Safety, "durable", "dropped");
        let seen = Seen {
            finding: None,
            end: Instant(1),
            events,
            is_in_copy: false,
            failed: Vec::new(),
            obstacle: None,
        };
        let mut shrinker = Shrinker::new((failure, seen), |_, _, _| unreachable!(), &search, &|_, _| {});
        let table = "cluster.nodes = 1\nrun.duration = '1s'\nclients = []\nfault = []".parse().expect("TOML");
        let listed = Plan { table, ..shrinker.best.clone() };
        assert_matches!(shrinker.begin(&listed, None), Ok(false));
        let batches = |counts: &[usize]| counts.iter().filter(|&&count| count == BATCH).count();
        counts.take().split(|&count| count == 2).map(batches).collect()
    }

    #[test]
    fn a_short_run_is_tried_as_a_whole_before_most_variants() {
        assert_eq!(batches(4_000), [1, 10]);
        assert_eq!(batches(1_000_000), [10, 0]);
    }
}
