//! [`Focus`]: proposes plans that keep only a few of a large plan's operations.
//!
//! Most failures can be reproduced with only a few operations, and the finding usually suggests which ones. A good
//! guess saves a lot of time, because removing operations chunk by chunk initially requires many long runs.

use std::collections::{BTreeMap, BTreeSet};
use std::vec::Vec;

use toml::Value;

use super::attempt::Seen;
use super::failure::Failure;
use super::plan::{Part, Plan, span};
use super::rewrite;
use crate::base::time::{Duration, Instant};
use crate::sim::scenario::verdict::Verdict;

/// A plan with at most this many operations is also tried with [crowded](rewrite::crowded) memtables.
const CROWDED_MAX: usize = 64;
/// The maximum number of operations for which starved timing is also tried. These variants come after all other
/// variants with up to [`CROWDED_MAX`] operations, because a failure that needs no lost frames is easier to understand.
const STARVED_MAX: usize = 16;
/// The numbers of operations to keep before a fault or around an operation.
const NEIGHBOURS: [usize; 3] = [1, 4, 16];
/// How far past the end of a shortened run the failed run's timing is kept.
const TIMED_AFTER: Duration = Duration::from_secs(1);

pub struct Focus {
    /// Variants of the plan with healed copies disabled: one truncated at the time of the finding and the other at the
    /// end of the failed run. If a healed copy failed, the unchanged plan follows, because copies are judged
    /// differently from runs.
    bases: Vec<Plan>,
    /// The proposals, smallest first.
    proposals: Vec<Proposal>,
}

struct Proposal {
    base: usize,
    operations: BTreeSet<Part>,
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
struct Timed<'a> {
    at: u64,
    /// The client's index across all groups.
    client: u32,
    key: &'a str,
    part: Part,
}

impl Focus {
    pub fn new(plan: &Plan, seen: &Seen, failure: &Failure) -> Focus {
        let finding = seen.finding.as_ref();
        let ends = [finding.and_then(|finding| finding.at).unwrap_or(seen.end).min(seen.end), seen.end];
        let ends: BTreeSet<Duration> = ends.map(|at| Duration(at.0 + 1_000_000).min(plan.duration())).into();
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
            // Even a correct store may fail to recover if its repair frames are lost.
            pressures
                .extend((failure.verdict == Verdict::Safety).then_some((Pressure::Starved, STARVED_MAX)));
        }
        for (base, short) in bases.iter().enumerate() {
            for operations in few(&by_time(short), &short.fault_starts(), seen) {
                for (pressure, _) in pressures.iter().filter(|(_, most)| operations.len() <= *most) {
                    proposals.push(Proposal { base, operations: operations.clone(), pressure: *pressure });
                }
            }
        }
        proposals.retain(|proposal| proposal.operations.len() < plan.operations());
        proposals.sort_by_key(|Proposal { operations, pressure, .. }| {
            (operations.len() + if *pressure == Pressure::Starved { CROWDED_MAX } else { 0 }, *pressure)
        });
        Focus { bases, proposals }
    }

    /// Returns the number of proposals that keep at most `most` operations.
    pub fn count(&self, most: usize) -> usize {
        self.proposals.iter().take_while(|proposal| proposal.operations.len() <= most).count()
    }

    /// Returns the proposal at the given index, or `None` if it does not apply to the plan.
    pub fn plan(&self, number: usize) -> Option<Plan> {
        let Proposal { base, operations, pressure } = &self.proposals[number];
        let plan = self.bases[*base]
            .keeping(&|part| !matches!(part, Part::Operation(..)) || operations.contains(part));
        match pressure {
            Pressure::None => Some(plan),
            Pressure::Crowded => rewrite::crowded(&plan),
            Pressure::Starved => Some(Plan { timing: Some([].into()), is_starved: true, ..plan }),
        }
    }
}

/// Returns candidate sets of operations:
///
/// - those that the finding refers to: alone, with their neighbours, or with those just before each of the `faults`;
/// - those that did not succeed;
/// - the most recent ones on the finding's key, on all keys that the finding involves, or on any key;
/// - all operations on the most recently used keys.
fn few(operations: &[Timed], faults: &[Duration], seen: &Seen) -> BTreeSet<BTreeSet<Part>> {
    let set =
        |some: &[&Timed]| some.iter().map(|operation| operation.part.clone()).collect::<BTreeSet<Part>>();
    let set_at = |places: &[usize]| places.iter().map(|place| operations[*place].part.clone()).collect();
    let places: BTreeMap<(u32, u64), usize> =
        operations.iter().enumerate().map(|(place, one)| ((one.client, one.at), place)).collect();
    // An operation starts after its listed time if its client is busy, and a retry is not listed at all.
    let place_of =
        |(client, start): (u32, Instant)| Some(*places.range((client, 0)..=(client, start.0)).next_back()?.1);
    let finding = seen.finding.as_ref();
    let named = finding.into_iter().flat_map(|finding| &finding.operations);
    let named: Vec<usize> = named.filter_map(|one| place_of((one.client, one.start))).collect();
    let failed: Vec<usize> = seen.failed.iter().copied().filter_map(place_of).collect();
    let mut few = BTreeSet::from([set_at(&named), set_at(&failed)]);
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
    let mut known = BTreeSet::new();
    let keys: Vec<&str> =
        operations.iter().rev().map(|one| one.key).filter(|key| known.insert(*key)).collect();
    for size in sizes(keys.len()) {
        let kept: BTreeSet<&str> = keys[..size].iter().copied().collect();
        few.insert(set(&operations.iter().filter(|one| kept.contains(one.key)).collect::<Vec<_>>()));
    }
    few
}

/// Returns the sizes to try: 1, 4, 16 and so on, ending with `all`.
fn sizes(all: usize) -> impl Iterator<Item = usize> {
    (0..).map(|power| 4usize.pow(power)).take_while(move |size| size * 2 <= all).chain([all])
}

/// Returns all operations in a plan, sorted by time.
fn by_time(plan: &Plan) -> Vec<Timed<'_>> {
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
            all.push(Timed { at, client, key, part: Part::Operation(group, index) });
        }
        first += operations.iter().map(|operation| client(operation) + 1).max().unwrap_or_default();
    }
    all.sort_by_key(|operation| operation.at);
    all
}
