//! [`Focus`]: proposes plans that keep only a few of a large plan's operations.
//!
//! Most failures can be reproduced with only a few operations, and the finding usually suggests which ones. A good
//! guess saves a lot of time, because removing operations chunk by chunk initially requires many long runs.

use std::collections::BTreeSet;
use std::vec::Vec;

use toml::Value;

use super::attempt::Seen;
use super::plan::{Part, Plan, span};
use super::rewrite;
use crate::base::time::Duration;
use crate::sim::judge::check::finding::Finding;

/// A plan with at most this many operations is also tried with [crowded](rewrite::crowded) memtables.
const CROWDED_MAX: usize = 64;
/// How far past the end of a shortened run the failed run's timing is kept.
const TIMED_AFTER: Duration = Duration::from_secs(1);

pub struct Focus {
    /// Variants of the plan with healed copies disabled: one truncated at the time of the finding and the other at the
    /// end of the failed run.
    bases: Vec<Plan>,
    /// The proposals, smallest first.
    proposals: Vec<Proposal>,
}

struct Proposal {
    base: usize,
    operations: BTreeSet<Part>,
    is_crowded: bool,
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
    pub fn new(plan: &Plan, seen: &Seen) -> Focus {
        let finding = seen.finding.as_ref();
        let ends = [finding.and_then(|finding| finding.at).unwrap_or(seen.end).min(seen.end), seen.end];
        let ends: BTreeSet<Duration> = ends.map(|at| Duration(at.0 + 1_000_000).min(plan.duration())).into();
        let (mut bases, mut proposals) = (Vec::new(), Vec::new());
        for (base, end) in ends.into_iter().enumerate() {
            let mut short = rewrite::until(plan, end);
            short.set("run", "heal_every", "0s".into());
            short.change_choices(|choice| (choice.at.0 < end.0 + TIMED_AFTER.0).then_some(choice));
            for operations in few(&by_time(&short), finding) {
                if operations.len() <= CROWDED_MAX {
                    proposals.push(Proposal { base, operations: operations.clone(), is_crowded: true });
                }
                proposals.push(Proposal { base, operations, is_crowded: false });
            }
            bases.push(short);
        }
        proposals.retain(|proposal| proposal.operations.len() < plan.operations());
        proposals.sort_by_key(|proposal| (proposal.operations.len(), proposal.is_crowded));
        Focus { bases, proposals }
    }

    pub fn count(&self) -> usize {
        self.proposals.len()
    }

    /// Returns the proposal at the given index, or `None` if it does not apply to the plan.
    pub fn plan(&self, number: usize) -> Option<Plan> {
        let Proposal { base, operations, is_crowded } = &self.proposals[number];
        let plan = self.bases[*base]
            .keeping(&|part| !matches!(part, Part::Operation(..)) || operations.contains(part));
        if *is_crowded { rewrite::crowded(&plan) } else { Some(plan) }
    }
}

/// Returns candidate sets of operations: those that the finding refers to, the most recent operations on the finding's
/// key, the most recent operations on any key, and all operations on the most recently used keys.
fn few(operations: &[Timed], finding: Option<&Finding>) -> BTreeSet<BTreeSet<Part>> {
    let set =
        |some: &[&Timed]| some.iter().map(|operation| operation.part.clone()).collect::<BTreeSet<Part>>();
    let named = finding.into_iter().flat_map(|finding| &finding.operations).filter_map(|one| {
        operations.iter().rfind(|operation| operation.client == one.client && operation.at <= one.start.0)
    });
    let mut few = BTreeSet::from([set(&named.collect::<Vec<_>>())]);
    let key = finding.and_then(|finding| finding.key.as_deref());
    let on_key = operations.iter().filter(|operation| Some(operation.key.as_bytes()) == key);
    for some in [on_key.collect::<Vec<&Timed>>(), operations.iter().collect()] {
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
