//! Groups a history by key.

use std::rc::Rc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::map::Map;
use crate::base::preload::preload;
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::Dot;
use crate::sim::judge::check::dense::{self, Dense};
use crate::sim::world::operation::{Class, End, Kind, Operation};

/// Groups operations by key, preserving history order within each key.
pub fn by_key<'a>(
    history: impl IntoIterator<Item = &'a Operation>,
) -> SortedMap<&'a Bytes, Vec<&'a Operation>> {
    let (mut numbers, mut keys) = (Map::default(), Vec::new());
    for operation in history {
        let number = *numbers.get_or_insert_with(&operation.key, || {
            keys.push((&operation.key, Vec::new()));
            keys.len() - 1
        });
        keys[number].1.push(operation);
    }
    keys.into_iter().collect()
}

/// Loads the responses of one key's operations into the CPU cache. They are scattered all over a long history.
pub fn preload_responses(operations: &[&Operation]) {
    let ends = |bytes: &Bytes| u64::from(bytes.first().unwrap_or(&0) ^ bytes.last().unwrap_or(&0));
    preload(operations.iter().map(|operation| operation.start.0 ^ u64::from(operation.client)));
    preload(operations.iter().map(|operation| match &operation.result {
        End::Found { context, .. } | End::Written { context, .. } => ends(context),
        _ => 0,
    }));
}

/// The information extracted from the responses for one key. The dots and clocks are renumbered so that only known
/// writes are counted ([`Dense`]).
#[derive(Debug, Default)]
pub struct Answers<'a> {
    /// The acknowledged writes, each with its end time and dot, sorted by end time.
    pub writes: Vec<(Instant, Dot, &'a Operation)>,
    /// Reads, sorted by start time, each with a clock covering the writes it observed. A read observes a write if its
    /// response context covers the write's dot.
    pub reads: Vec<(&'a Operation, Rc<Clock>)>,
    /// Plain writes, each with a clock that covers the writes whose versions it replaced. A plain write has no context,
    /// so it replaces everything that its coordinator holds. A plain write is omitted if it overlaps another write,
    /// which may have replaced the plain write's version before the plain write completed. A write that a stand-in
    /// coordinated after a delete is also omitted: if the key has been swept, no replica has a version to report, and a
    /// stand-in has no floor that would cover the earlier writes.
    pub plain: Vec<(&'a Operation, Rc<Clock>)>,
}

impl<'a> Answers<'a> {
    pub fn of(cluster: ClusterId, operations: &[&'a Operation]) -> Answers<'a> {
        preload_responses(operations);
        let mut answers = Answers { reads: dense::reads(cluster, operations), ..Answers::default() };
        let alone = alone(operations);
        let deletes = operations.iter().filter(|one| one.kind == Kind::Delete || one.lifetime.is_some());
        let first_delete = deletes.map(|delete| delete.start).min();
        // An edit that leaves nothing behind gives a plain write nothing to replace, so no replica reports its dot.
        let has_removals =
            operations.iter().any(|one| matches!(one.kind, Kind::Srem | Kind::Hdel | Kind::Expire));
        let dense = Dense::with_reads(operations, &answers.reads);
        for same in answers.reads.chunk_by_mut(|one, next| Rc::ptr_eq(&one.1, &next.1)) {
            let renumbered = Rc::new(dense.clock(&same[0].1));
            same.iter_mut().for_each(|(_, seen)| *seen = renumbered.clone());
        }
        for &operation in operations {
            let (End::Written { dot, context, .. }, Some(end)) = (&operation.result, operation.end) else {
                continue;
            };
            answers.writes.push((end, dense.dot(*dot), operation));
            if operation.context.is_none()
                && !operation.kind.is_edit()
                && !has_removals
                // If the value expires during the write, a node may delete it and leave nothing to write again.
                && operation.lifetime.is_none_or(|lifetime| end.0 < lifetime.sure_until_ns)
                && alone.binary_search(&operation.start).is_ok()
                && !(dot.actor.is_guest() && first_delete.is_some_and(|first| first < operation.start))
                && let Ok(seen) = context::open(cluster, &operation.key, context)
            {
                answers.plain.push((operation, Rc::new(dense.clock(&seen))));
            }
        }
        answers.writes.order_by_key(|write| (write.0, write.1));
        answers.reads.order_by_key(|read| read.0.start);
        answers
    }
}

/// Returns the sorted start times of the writes that did not overlap another write and were not retried.
fn alone(operations: &[&Operation]) -> Vec<Instant> {
    // The response to a retry does not show what the first attempt replaced, so retried writes are omitted.
    let mut tries = SortedMap::new();
    for request in operations.iter().filter_map(|operation| operation.request) {
        *tries.entry(request).or_insert(0) += 1;
    }
    let mut writes: Vec<(Instant, Instant)> = operations
        .iter()
        .filter(|operation| operation.is_write() && operation.class() != Class::Rejected)
        .map(|write| (write.start, write.end.unwrap_or(Instant(u64::MAX))))
        .collect();
    writes.sort_unstable();
    let retried = operations.iter().filter(|one| one.request.is_some_and(|request| tries[&request] > 1));
    let retried: SortedSet<Instant> = retried.map(|operation| operation.start).collect();
    let (mut alone, mut latest) = (Vec::new(), Instant::ZERO);
    for (at, &(start, end)) in writes.iter().enumerate() {
        if latest <= start && !retried.contains(&start) && writes.get(at + 1).is_none_or(|next| next.0 >= end)
        {
            alone.push(start);
        }
        latest = latest.max(end);
    }
    alone
}
