//! [`Focus`]: proposes plans that keep only a few of a large plan's operations.
//!
//! Most failures can be reproduced with only a few operations, and the finding usually suggests which ones. A good
//! guess saves a lot of time, because removing operations chunk by chunk initially requires many long runs.

use core::ops::RangeBounds;
use std::vec::Vec;

use toml::Value;

use super::attempt::Seen;
use super::failure::Failure;
use super::plan::{Part, Plan, Redraw, span};
use super::rewrite;
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};

/// A plan with at most this many operations is also tried with [crowded](rewrite::crowded) memtables.
const CROWDED_MAX: usize = 64;
/// A plan with at most this many operations is also tried with starved timing. Starved variants come after all other
/// variants with up to [`CROWDED_MAX`] operations, because a failure that needs no lost frames is easier to understand.
const STARVED_MAX: usize = 16;
/// The numbers of operations to keep before a fault or around an operation.
const NEIGHBOURS: [usize; 3] = [1, 4, 16];
/// A shortened plan keeps the failed run's timing for this long after the cutoff.
const TIMED_AFTER: Duration = Duration::from_secs(1);

pub struct Focus {
    /// Variants of the plan with healed copies disabled: one truncated at the time of the finding and the other at the
    /// end of the failed run. If a healed copy failed, the list also includes the unchanged plan, because copies are
    /// judged differently from runs.
    bases: Vec<Plan>,
    /// The proposals, smallest first.
    proposals: Vec<Proposal>,
}

struct Proposal {
    base: usize,
    operations: SortedSet<Part>,
    pressure: Pressure,
}

/// The substitute for the load that a proposal removes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pressure {
    None,
    Crowded,
    Starved,
}

/// An operation in a plan.
pub struct Timed<'a> {
    pub at: u64,
    /// The client's index across all groups.
    client: u32,
    pub key: &'a str,
    pub part: Part,
    pub entry: &'a Value,
}

impl Focus {
    pub fn new(plan: &Plan, seen: &Seen, failure: &Failure) -> Focus {
        let finding = seen.finding.as_ref();
        let ends = [finding.and_then(|finding| finding.at).unwrap_or(seen.end).min(seen.end), seen.end];
        let ends: SortedSet<Duration> = ends.map(|at| Duration(at.0 + 1_000_000).min(plan.duration())).into();
        let shorten = |end: Duration| {
            let mut short = rewrite::until(plan, end);
            short.set("run", "heal_every", "0s".into());
            short.change_choices(|choice| (choice.at.0 < end.0 + TIMED_AFTER.0).then_some(choice));
            short
        };
        let bases: Vec<Plan> =
            ends.into_iter().map(shorten).chain(seen.is_in_copy.then(|| plan.clone())).collect();
        let mut proposals = Vec::new();
        let mut pressures = std::vec![(Pressure::None, usize::MAX)];
        if !failure.is_over_limit() {
            pressures.push((Pressure::Crowded, CROWDED_MAX));
        }
        pressures.extend(failure.survives_any_timing().then_some((Pressure::Starved, STARVED_MAX)));
        for (base, short) in bases.iter().enumerate() {
            for operations in few(&by_time(short), &short.fault_starts(), seen) {
                for (pressure, _) in pressures.iter().filter(|(_, most)| operations.len() <= *most) {
                    proposals.push(Proposal { base, operations: operations.clone(), pressure: *pressure });
                }
            }
        }
        proposals.retain(|proposal| proposal.operations.len() < plan.operations());
        proposals.order_by_key(|Proposal { operations, pressure, .. }| {
            (operations.len() + if *pressure == Pressure::Starved { CROWDED_MAX } else { 0 }, *pressure)
        });
        Focus { bases, proposals }
    }

    /// Returns, in order, the indices of the proposals whose operation count is within `sizes`.
    pub fn sized(&self, sizes: impl RangeBounds<usize>) -> Vec<usize> {
        let is_within = |number: &usize| sizes.contains(&self.proposals[*number].operations.len());
        (0..self.proposals.len()).filter(is_within).collect()
    }

    /// Returns the proposal at the given index, or `None` if it does not apply to the plan.
    pub fn plan(&self, number: usize) -> Option<Plan> {
        let Proposal { base, operations, pressure } = &self.proposals[number];
        let plan = self.bases[*base]
            .keeping(&|part| !matches!(part, Part::Operation(..)) || operations.contains(part));
        match pressure {
            Pressure::None => Some(plan),
            Pressure::Crowded => rewrite::crowded(&plan),
            Pressure::Starved => Some(Plan { timing: Some([].into()), redraw: Redraw::Starved, ..plan }),
        }
    }
}

/// Returns the plan with only the story of the last operation that the finding refers to: everything on its key up to
/// the last write, and then the reads through its node. A read through another node might repair the faulty replica.
pub fn story(plan: &Plan, seen: &Seen) -> Option<Plan> {
    let operations = by_time(plan);
    let place = named(&operations, seen).into_iter().max()?;
    let last = &operations[place];
    let on_key = || operations[..=place].iter().filter(|one| one.key == last.key);
    let written = on_key().rfind(|one| one.entry.get("op").and_then(Value::as_str) != Some("get"))?.at;
    let kept = on_key().filter(|one| one.at <= written || one.entry.get("node") == last.entry.get("node"));
    let kept: SortedSet<&Part> = kept.map(|one| &one.part).collect();
    let short = plan.keeping(&|part| !matches!(part, Part::Operation(..)) || kept.contains(&part));
    let end = seen.finding.as_ref()?.at.unwrap_or(seen.end);
    let mut short = rewrite::until(&short, Duration(end.0 + 1_000_000).min(plan.duration()));
    short.set("run", "heal_every", "0s".into());
    Some(Plan { timing: None, ..rewrite::with_early_stops(short) })
}

/// Returns candidate sets of operations:
///
/// - the operations that the finding refers to: alone, with their neighbours, or with the operations just before each
///   of the `faults`;
/// - the operations that did not succeed;
/// - the most recent operations on the finding's key, on all keys that the finding involves, or on any key;
/// - all operations on the most recently used keys.
fn few(operations: &[Timed], faults: &[Duration], seen: &Seen) -> SortedSet<SortedSet<Part>> {
    let set =
        |some: &[&Timed]| some.iter().map(|operation| operation.part.clone()).collect::<SortedSet<Part>>();
    let set_at = |places: &[usize]| places.iter().map(|place| operations[*place].part.clone()).collect();
    let finding = seen.finding.as_ref();
    let (named, failed) = (named(operations, seen), places(operations, seen.failed.iter().copied()));
    let mut few = SortedSet::from([set_at(&named), set_at(&failed)]);
    for count in NEIGHBOURS {
        let around = named
            .iter()
            .flat_map(|place| place.saturating_sub(count)..operations.len().min(place + count + 1));
        few.insert(set_at(&around.collect::<Vec<_>>()));
        let faults = faults.iter().map(|at| operations.partition_point(|one| one.at <= at.0));
        let before = faults.flat_map(|place| place.saturating_sub(count)..place);
        few.insert(set_at(&before.chain(named.iter().copied()).collect::<Vec<_>>()));
    }
    let key = finding.and_then(|finding| finding.key.as_deref());
    let is_on_key = |one: &&Timed| Some(one.key.as_bytes()) == key;
    let is_involved =
        |one: &&Timed| is_on_key(one) || named.iter().any(|place| operations[*place].key == one.key);
    let all = operations.iter();
    for some in [
        all.clone().filter(is_on_key).collect::<Vec<_>>(),
        all.clone().filter(is_involved).collect(),
        all.collect(),
    ] {
        few.extend(sizes(some.len()).map(|size| set(&some[some.len() - size..])));
    }
    let mut known = SortedSet::new();
    let keys: Vec<&str> =
        operations.iter().rev().map(|one| one.key).filter(|key| known.insert(*key)).collect();
    for size in sizes(keys.len()) {
        let kept: SortedSet<&str> = keys[..size].iter().copied().collect();
        few.insert(set(&operations.iter().filter(|one| kept.contains(one.key)).collect::<Vec<_>>()));
    }
    few
}

/// Returns the indices of the operations that the finding refers to.
pub fn named(operations: &[Timed], seen: &Seen) -> Vec<usize> {
    let named = seen.finding.iter().flat_map(|finding| &finding.operations);
    places(operations, named.map(|one| (one.client, one.start)))
}

/// Returns the indices of the operations that the given clients started at the given times.
fn places(operations: &[Timed], starts: impl Iterator<Item = (u32, Instant)>) -> Vec<usize> {
    let places: SortedMap<(u32, u64), usize> =
        operations.iter().enumerate().map(|(place, one)| ((one.client, one.at), place)).collect();
    // An operation starts after its listed time if its client is busy, and a retry is not listed at all.
    let place_of =
        |(client, start): (u32, Instant)| Some(*places.range((client, 0)..=(client, start.0)).next_back()?.1);
    starts.filter_map(place_of).collect()
}

/// Returns the sizes to try: 1, 4, 16 and so on, ending with `all`.
fn sizes(all: usize) -> impl Iterator<Item = usize> {
    (0..).map(|power| 4usize.pow(power)).take_while(move |size| size * 2 <= all).chain([all])
}

/// Returns all operations in a plan, sorted by time.
pub fn by_time(plan: &Plan) -> Vec<Timed<'_>> {
    let mut all = Vec::new();
    let mut first = 0;
    for (group, operations) in plan.groups().enumerate() {
        let client = |operation: &Value| {
            let client = operation.get("client").and_then(Value::as_integer);
            client.and_then(|client| u32::try_from(client).ok()).unwrap_or_default()
        };
        for (index, operation) in operations.iter().enumerate() {
            let at = operation.as_table().and_then(|table| span(table, "at")).unwrap_or_default().0;
            let key = operation.get("key").and_then(Value::as_str).unwrap_or_default();
            let client = first + client(operation);
            all.push(Timed { at, client, key, part: Part::Operation(group, index), entry: operation });
        }
        first += operations.iter().map(|operation| client(operation) + 1).max().unwrap_or_default();
    }
    all.order_by_key(|operation| operation.at);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::drive::run;
    use crate::sim::judge::check::finding::Finding;
    use crate::sim::scenario::Scenario;

    #[test]
    fn a_story_omits_other_keys_and_reads_that_might_repair_and_keeps_stops_on_time() {
        let text = "cluster.nodes = 2\nrun.duration = '2s'\nfault = [{ stop = { at = '1300ms', node = 'n1' } }]\n\
            [[clients]]\noperations = [\
            { at = '1100ms', client = 0, op = 'put', key = 'k0', value = '1', node = 'n1' },\
            { at = '1200ms', client = 0, op = 'get', key = 'k0', node = 'n1' },\
            { at = '1250ms', client = 0, op = 'get', key = 'k1', node = 'n2' },\
            { at = '1400ms', client = 0, op = 'get', key = 'k0', node = 'n2' }]";
        let scenario = Scenario::read(text, "story").expect("a scenario");
        let world = run::run(scenario.into(), 1, false, &mut |_| {}).world;
        let finding = Some(Finding::new("any", "".into()).by(&world.history()[3]));
        let seen = Seen {
            finding,
            end: world.now(),
            events: 0,
            is_in_copy: false,
            failed: Vec::new(),
            obstacle: None,
        };
        let plan = Plan { table: text.parse().expect("TOML"), timing: None, seed: 1, redraw: Redraw::Usual };
        let story = story(&plan, &seen).expect("the finding names an operation");
        assert_eq!(by_time(&story).iter().map(|one| one.at / 1_000_000).collect::<Vec<_>>(), [1_100, 1_400]);
        assert_eq!(story.fault_starts(), [Duration::from_millis(300)]);
    }
}
