//! Convergent types: when a read returns a counter's value, each increment that the read observes counts exactly once.
//! A set contains every member that was added, unless a client saw the member and removed it. Neither type contains
//! anything else.
//!
//! A read observes an edit if its response context covers the edit's dot. The value must reflect every acknowledged
//! edit that the read observes and may reflect unanswered edits. The value may also reflect a retried edit if the read
//! misses the acknowledged attempt, because the read may observe a different attempt. All attempts at a request count
//! as one edit. Increments are large random numbers, so if one is counted twice, the sum is very unlikely to match any
//! combination of increments.
//!
//! If only one request added a member and a client then removes it, a retry of that request must not resurrect the
//! member. This rule applies as long as the store remembers the request ([`DONE_MAX`]).
//!
//! This check has a limitation: after a delete, or if too many increments have an unknown outcome, it verifies only
//! that the sum lies between a lower and an upper bound.

use std::collections::{BTreeMap, BTreeSet};
use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{ClusterId, RequestId};
use crate::base::limits::DONE_MAX;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::{Actor, Dot};
use crate::causal::types::counter::Counter;
use crate::causal::types::part::{PartContent, RECENT_MAX};
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::by_key;
use crate::sim::judge::probe::{Key, Probe};
use crate::sim::world::operation::{Class, End, Kind, Operation};

/// The check tries every subset of the uncertain increments if there are at most this many.
const MAYBE_MAX: usize = 16;

/// An edit request and all of its attempts.
pub(super) struct Edit<'a> {
    kind: Kind,
    value: Option<&'a Bytes>,
    pub start: Instant,
    pub tries: u32,
    /// The acknowledged attempt, with its dot and its result.
    pub acknowledged: Option<(Dot, &'a Operation, i64)>,
    first: &'a Operation,
    /// Whether several attempts may have been applied; see [`Edits::is_forgotten`].
    is_forgotten: bool,
}

/// Whether an edit is reflected in the value that a reader sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Known {
    Yes,
    Maybe,
    No,
}

/// The writes to one key, grouped by request, and the reads of the key.
#[derive(Default)]
pub(super) struct Edits<'a> {
    edits: Vec<Edit<'a>>,
    reads: Vec<&'a Operation>,
}

/// A value as observed by a reader.
struct Shown<'a> {
    clock: &'a Clock,
    end: Instant,
    sum: Option<i64>,
    members: Option<BTreeSet<&'a Bytes>>,
}

/// Checks the counter and set values that clients read. Returns `None` if the history has no edits.
pub fn check(cluster: ClusterId, history: &[Operation]) -> Option<Check> {
    let keys = keys(history);
    let mut findings = Findings::default();
    let mut reads = 0;
    for key in keys.values() {
        for read in &key.reads {
            let (End::Found { values, context, .. }, Some(end)) = (&read.result, read.end) else { continue };
            let Ok(clock) = context::open(cluster, &read.key, context) else { continue };
            reads += 1;
            let shown = Shown { clock: &clock, end, ..key.told(values) };
            key.judge(&shown, &mut |wrong| findings.add(|| wrong.found_by(read)));
        }
    }
    let looked_at = format!("{reads} reads of counters and sets, each with every known edit counted once");
    (!keys.is_empty()).then(|| findings.conclude("types", looked_at))
}

/// Checks the values stored on the nodes at the end of the run. Returns `None` if the history has no edits.
pub fn held(history: &[Operation], probe: &Probe) -> Option<Check> {
    let keys = keys(history);
    let mut findings = Findings::default();
    for (&name, key) in &keys {
        let Some(held) = probe.keys.get(name).map(Key::merged) else { continue };
        let members = held.parts().iter().filter_map(|part| match &part.content {
            PartContent::Member(member) => Some(member),
            _ => None,
        });
        let sum = Counter::of(held.parts().iter()).value();
        let (end, members) = (Instant(u64::MAX), Some(members.collect()));
        let shown = Shown { clock: held.clock(), end, sum: Some(sum.unwrap_or(0)), members };
        key.judge(&shown, &mut |wrong| findings.add(|| wrong.held_in(name)));
    }
    let looked_at =
        format!("{} counters and sets held at the end, each with every edit counted once", keys.len());
    (!keys.is_empty()).then(|| findings.conclude("types-held", looked_at))
}

/// Returns the operations on each counter or set that was never overwritten or given a lifetime.
pub(super) fn keys(history: &[Operation]) -> BTreeMap<&Bytes, Edits<'_>> {
    let edits = history.iter().filter(|operation| operation.kind.is_edit());
    let edited: BTreeSet<&Bytes> = edits.map(|edit| &edit.key).collect();
    let keys = by_key(history.iter().filter(|operation| edited.contains(&operation.key)));
    let mut keys: BTreeMap<&Bytes, Edits> =
        keys.into_iter().map(|(name, operations)| (name, Edits::of(operations))).collect();
    keys.retain(|_, key| {
        key.edits.iter().all(|edit| matches!(edit.kind, Kind::Incr | Kind::Sadd | Kind::Srem | Kind::Delete))
    });
    keys
}

impl<'a> Edit<'a> {
    fn try_out(&mut self, operation: &'a Operation) {
        self.tries += u32::from(operation.class() != Class::Rejected);
        if let End::Written { dot, result, rounds, .. } = operation.result {
            // A reader may have seen only the result of the first round, whose dot is not in any response. The second
            // round therefore counts as another attempt.
            self.tries += u32::from(rounds > 1);
            self.acknowledged = Some((dot, operation, result));
        }
    }

    /// Returns whether this edit is reflected in a value that was read with `clock` at time `end`.
    fn known(&self, clock: &Clock, end: Instant) -> Known {
        match self.acknowledged {
            _ if self.tries == 0 || self.start > end => Known::No,
            Some((dot, ..)) if clock.covers(dot) => Known::Yes,
            Some(_) if self.tries == 1 => Known::No,
            _ => Known::Maybe,
        }
    }

    fn step(&self) -> i64 {
        let text = self.value.and_then(|value| core::str::from_utf8(value).ok());
        text.and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// Returns whether this edit may have removed the member that `add` inserted.
    fn may_remove(&self, add: &Edit, clock: &Clock, end: Instant) -> bool {
        let is_over = |remove: &Operation| remove.end.is_some_and(|ended| ended < add.start);
        let is_meant = self.kind == Kind::Delete || (self.kind == Kind::Srem && self.value == add.value);
        is_meant
            && self.known(clock, end) != Known::No
            && match self.acknowledged {
                // A removal that found nothing to remove, or that completed before `add` started, cannot have affected
                // the member.
                Some((_, remove, removed)) => {
                    !(self.tries == 1 && (is_over(remove) || (self.kind == Kind::Srem && removed == 0)))
                }
                None => true,
            }
    }
}

impl<'a> Edits<'a> {
    fn of(operations: Vec<&'a Operation>) -> Edits<'a> {
        let (mut key, mut requests) = (Edits::default(), BTreeMap::<RequestId, usize>::new());
        for operation in operations {
            if !operation.is_write() {
                key.reads.push(operation);
                continue;
            }
            let known = operation.request.and_then(|request| requests.get(&request).copied());
            let at = known.unwrap_or_else(|| key.begin(operation));
            requests.extend(operation.request.map(|request| (request, at)));
            key.edits[at].try_out(operation);
        }
        for at in 0..key.edits.len() {
            key.edits[at].is_forgotten = key.edits[at].tries > 1 && key.is_forgotten(&key.edits[at]);
        }
        key
    }

    fn begin(&mut self, first: &'a Operation) -> usize {
        let Operation { kind, start, ref value, .. } = *first;
        self.edits.push(Edit {
            kind,
            value: value.as_ref(),
            start,
            tries: 0,
            acknowledged: None,
            first,
            is_forgotten: false,
        });
        self.edits.len() - 1
    }

    /// Returns whether there were few enough attempts (at most [`DONE_MAX`]) for the store to remember every request
    /// for this key.
    fn remembers(&self) -> bool {
        self.edits.iter().map(|edit| edit.tries).sum::<u32>() <= DONE_MAX as u32
    }

    /// Returns whether the store may have forgotten one attempt at an increment before applying another.
    fn is_forgotten(&self, edit: &Edit) -> bool {
        let end =
            |edit: &Edit| edit.acknowledged.and_then(|(_, write, _)| write.end).unwrap_or(Instant(u64::MAX));
        if edit.first.is_strong {
            let between =
                self.edits.iter().filter(|other| other.start < end(edit) && end(other) > edit.start);
            return between.count() > DONE_MAX;
        }
        // A paused node may hold an attempt long after its client has retried through another node.
        let answered = self.reads.iter().copied().chain(self.edits.iter().map(|other| other.first));
        let later = answered.filter(|other| other.node == edit.first.node && other.start >= edit.start);
        let resumed = later.filter_map(|other| other.end).min().unwrap_or(Instant(u64::MAX));
        let resumed = resumed.max(edit.acknowledged.and_then(|(_, write, _)| write.end).unwrap_or_default());
        let mut steps: BTreeMap<Actor, usize> = BTreeMap::new();
        for other in self.edits.iter().filter(|other| other.start < resumed && end(other) > edit.start) {
            other.acknowledged.iter().for_each(|(dot, ..)| *steps.entry(dot.actor).or_default() += 1);
        }
        steps.into_values().any(|steps| steps > RECENT_MAX)
    }

    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Edit<'a>> {
        self.edits.iter().filter(move |edit| edit.kind == kind)
    }

    /// Returns the sum or the members that a reader saw. If the key could be either a counter or a set, a non-numeric
    /// value counts as a member.
    fn told<'v>(&self, values: &'v [Bytes]) -> Shown<'v> {
        let number =
            |value: &Bytes| core::str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok());
        let counts = self.of_kind(Kind::Incr).next().is_some();
        let contains = self.edits.iter().any(|edit| matches!(edit.kind, Kind::Sadd | Kind::Srem));
        let sum = match values {
            [] => Some(0),
            [value] => number(value),
            _ => None,
        };
        let is_sum = counts && sum.is_some() && !(contains && values.is_empty());
        let members = (contains && !is_sum).then(|| values.iter().collect());
        let clock = const { &Clock::EMPTY };
        Shown { clock, end: Instant::ZERO, sum: sum.filter(|_| is_sum), members }
    }

    fn judge(&self, shown: &Shown, found: &mut dyn FnMut(Finding)) {
        if shown.sum.is_none() && shown.members.is_none() {
            found(Finding::new("not-a-counter", "something that is not a counter".into()));
        }
        if let Some(sum) = shown.sum {
            self.judge_sum(sum, |edit| edit.known(shown.clock, shown.end), found);
        }
        if let Some(members) = &shown.members {
            self.judge_members(members, shown, found);
        }
    }

    /// Checks a sum. `known` returns whether an increment is included in the sum.
    pub fn judge_sum(&self, sum: i64, known: impl Fn(&Edit) -> Known, found: &mut dyn FnMut(Finding)) {
        let of = |wanted: Known| {
            let steps = self.of_kind(Kind::Incr).filter(|step| known(step) == wanted);
            steps.map(Edit::step).collect::<Vec<i64>>()
        };
        let (sure, mut maybe) = (of(Known::Yes), of(Known::Maybe));
        let is_deleted = self.of_kind(Kind::Delete).any(|delete| known(delete) != Known::No);
        let mut least: i64 = sure.iter().sum();
        if is_deleted {
            maybe.extend(&sure);
            least = 0;
        }
        let twice = self.of_kind(Kind::Incr).filter(|step| step.is_forgotten && known(step) != Known::No);
        maybe.extend(twice.flat_map(|step| std::iter::repeat_n(step.step(), step.tries as usize - 1)));
        let missing = sum - least;
        let low: i64 = maybe.iter().filter(|step| **step < 0).sum();
        let high: i64 = maybe.iter().filter(|step| **step > 0).sum();
        let explained = (low..=high).contains(&missing)
            && (is_deleted || maybe.len() > MAYBE_MAX || sums(&maybe).contains(&missing));
        if !explained {
            let maybe = maybe.len();
            let text = format!(
                "{sum}: {least} is certain, and no subset of the uncertain increments ({maybe}) adds up to the rest"
            );
            found(Finding::new("wrong-sum", text));
        }
    }

    fn judge_members(&self, members: &BTreeSet<&Bytes>, shown: &Shown, found: &mut dyn FnMut(Finding)) {
        let mut added: BTreeMap<&Bytes, Vec<&Edit>> = BTreeMap::new();
        for add in self.of_kind(Kind::Sadd).filter(|add| add.known(shown.clock, shown.end) != Known::No) {
            added.entry(add.value.expect("a member")).or_default().push(add);
        }
        for member in members.iter().filter(|member| !added.contains_key(*member)) {
            let text = format!("{}, which was never added", member.escape_ascii());
            found(Finding::new("never-added", text));
        }
        for (member, adds) in added {
            let removes: Vec<&Edit> = self
                .edits
                .iter()
                .filter(|edit| {
                    edit.kind == Kind::Delete || (edit.kind == Kind::Srem && edit.value == Some(member))
                })
                .collect();
            let stays = |add: &&&Edit| {
                add.known(shown.clock, shown.end) == Known::Yes
                    && !removes.iter().any(|remove| remove.may_remove(add, shown.clock, shown.end))
            };
            let member_text = member.escape_ascii();
            match (members.contains(member), adds.iter().find(stays), adds.as_slice()) {
                (false, Some(add), _) => {
                    let text = format!("no {member_text}, although it was not removed: {}", add.first);
                    found(Finding::new("member-lost", text).by(add.first));
                }
                (true, _, [add]) if add.tries == 1 || (add.acknowledged.is_some() && self.remembers()) => {
                    if let Some(remove) = removes.iter().find(|remove| remove.took_out(shown.clock)) {
                        let text =
                            format!("{member_text}, but its clock covers the removal: {}", remove.first);
                        found(Finding::new("member-returned", text).by(remove.first));
                    }
                }
                _ => {}
            }
        }
    }
}

impl Edit<'_> {
    /// Returns whether this edit removed a member and is covered by `clock`.
    fn took_out(&self, clock: &Clock) -> bool {
        let removed = |(dot, _, removed): (Dot, &Operation, i64)| removed > 0 && clock.covers(dot);
        self.kind == Kind::Srem && self.acknowledged.is_some_and(removed)
    }
}

/// Returns the sum of each subset of `steps`.
fn sums(steps: &[i64]) -> BTreeSet<i64> {
    let mut sums = BTreeSet::from([0]);
    for step in steps {
        let with: Vec<i64> = sums.iter().map(|sum| sum + step).collect();
        sums.extend(with);
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::base::time::WallTime;
    use crate::causal::dot::{Actor, Write};
    use crate::causal::types::edit::{Edit as Change, Update};
    use crate::sim::judge::check::sample::{ACTOR, CLUSTER, Sample};

    const OTHER: Actor = Actor { node: NodeId(2), epoch: 0 };

    fn told(sample: &Sample) -> [Check; 2] {
        let (read, held) = (check(CLUSTER, &sample.history), held(&sample.history, &sample.probe()));
        [read.expect("the history has edits"), held.expect("the history has edits")]
    }

    fn passes(sample: &Sample) {
        told(sample).iter().for_each(|check| assert!(check.ok, "{check:?}"));
    }

    /// Asserts that both checks fail for the given reason.
    fn fails(sample: &Sample, why: &str) {
        told(sample)
            .iter()
            .for_each(|check| assert!(!check.ok && check.detail.contains(why), "{why}: {check:?}"));
    }

    fn edited(edits: &[(Kind, &str)]) -> Sample {
        let mut sample = Sample::default();
        edits.iter().for_each(|(kind, value)| sample.edit(*kind, value));
        sample
    }

    /// Returns a history in which clients received acknowledgements for the edits in `told`, but the store holds and
    /// returns the result of `edits`.
    fn shown(told: &[(Kind, &str)], edits: &[(Kind, &str)]) -> Sample {
        let mut sample = edited(told);
        sample.held = edited(edits).held;
        sample.read();
        sample
    }

    #[test]
    fn correct_counters_and_sets_pass() {
        let mut sample = edited(&[(Kind::Incr, "5"), (Kind::Incr, "-7")]);
        sample.read();
        passes(&sample);
        let mut sample =
            edited(&[(Kind::Sadd, "a"), (Kind::Sadd, "b"), (Kind::Srem, "a"), (Kind::Srem, "c")]);
        sample.read();
        passes(&sample);
        sample.edit(Kind::Sadd, "a");
        sample.read();
        passes(&sample);
    }

    #[test]
    fn a_missing_or_double_counted_increment_is_detected() {
        let good = [(Kind::Incr, "5"), (Kind::Incr, "30")];
        passes(&shown(&good, &good));
        fails(&shown(&good, &[(Kind::Incr, "5"), (Kind::Incr, "1"), (Kind::Incr, "1")]), "7: 35 is certain");
        fails(&shown(&good, &[(Kind::Incr, "35"), (Kind::Incr, "30")]), "65: 35 is certain");
    }

    #[test]
    fn an_increment_of_unknown_outcome_is_counted_at_most_once() {
        for (sum, ok) in [("5", true), ("35", true), ("65", false), ("20", false)] {
            let mut sample = edited(&[(Kind::Incr, "5"), (Kind::Incr, "30")]);
            sample.history[1].result = End::Unknown;
            sample.held = edited(&[(Kind::Incr, "0"), (Kind::Incr, sum)]).held;
            sample.read();
            if ok { passes(&sample) } else { fails(&sample, "no subset of the uncertain increments (1)") }
        }
    }

    #[test]
    fn a_retried_increment_is_counted_only_once() {
        let id = Some(RequestId { client: 1, number: 1 });
        let mut sample = Sample::default();
        sample.edit_by(OTHER, Kind::Incr, "30", id);
        sample.history[0].result = End::Silence;
        sample.edit_by(ACTOR, Kind::Incr, "30", id);
        sample.read();
        passes(&sample);
        // Without a request identifier, two attempts are two increments, and both count.
        let mut nameless = Sample::default();
        nameless.edit_by(OTHER, Kind::Incr, "30", None);
        nameless.edit_by(ACTOR, Kind::Incr, "30", None);
        nameless.read();
        passes(&nameless);
        nameless.history[0].result = End::Silence;
        (nameless.history[0].request, nameless.history[1].request) = (id, id);
        fails(&nameless, "60: 30 is certain");
    }

    #[test]
    fn a_lost_member_is_detected() {
        let two = [(Kind::Sadd, "a"), (Kind::Sadd, "b")];
        fails(&shown(&two, &[(Kind::Sadd, "a"), (Kind::Srem, "b")]), "no b, although it was not removed");
        // A client tried to remove b, and the node replied that there was nothing to remove.
        let mut tried = edited(&two);
        tried.held = edited(&[(Kind::Sadd, "a"), (Kind::Srem, "b")]).held;
        tried.edit(Kind::Srem, "b");
        tried.read();
        fails(&tried, "no b, although it was not removed");
        // A removal of unknown outcome may have taken effect.
        tried.history[2].result = End::Unknown;
        passes(&tried);
    }

    #[test]
    fn a_phantom_or_resurrected_member_is_detected() {
        let one = [(Kind::Sadd, "a")];
        fails(&shown(&one, &[(Kind::Sadd, "b")]), "b, which was never added");
        let gone = [(Kind::Sadd, "a"), (Kind::Srem, "a")];
        passes(&shown(&gone, &gone));
        fails(
            &shown(&gone, &[(Kind::Sadd, "x"), (Kind::Srem, "x"), (Kind::Sadd, "a")]),
            "a, but its clock covers the removal",
        );
    }

    /// The member added by the first attempt survives on the other side of a partition, and the store returns that
    /// member.
    #[test]
    fn a_member_resurrected_by_a_retry_is_detected_while_the_store_remembers_the_request() {
        let id = Some(RequestId { client: 1, number: 1 });
        let mut sample = Sample::default();
        sample.edit_by(OTHER, Kind::Sadd, "a", id);
        sample.history[0].result = End::Silence;
        let mut alone = sample.held.clone();
        sample.held = Default::default();
        sample.edit_by(ACTOR, Kind::Sadd, "a", id);
        sample.edit(Kind::Srem, "a");
        let mut honest = sample.clone();
        honest.held.merge(&alone);
        honest.read();
        passes(&honest);
        // This store cannot tell that the two attempts belong to the same request.
        let nameless = [Change { field: None, update: Update::Add(Bytes::from("a")) }];
        alone = Default::default();
        alone.edit(Write { actor: OTHER, above: 0, stamp: WallTime(0), id: None }, &nameless).expect("a set");
        sample.held.merge(&alone);
        sample.read();
        fails(&sample, "a, but its clock covers the removal");
        for _ in 0..DONE_MAX {
            sample.edit(Kind::Sadd, "b");
        }
        sample.read();
        let last = sample.history.split_off(3);
        sample.history.extend(last.into_iter().skip(1));
        passes(&sample);
    }

    #[test]
    fn a_counter_with_more_than_one_value_is_detected() {
        let mut sample = edited(&[(Kind::Incr, "5")]);
        let End::Found { values, .. } = &mut sample.read().result else { panic!("not a read") };
        values.push(Bytes::from("5"));
        let read = check(CLUSTER, &sample.history).expect("there are edits");
        assert!(!read.ok && read.detail.contains("something that is not a counter"), "{read:?}");
    }

    #[test]
    fn a_member_from_a_rejected_request_counts_as_never_added() {
        let mut sample = edited(&[(Kind::Sadd, "a"), (Kind::Sadd, "b")]);
        sample.history[1].result = End::Rejected(None);
        sample.read();
        fails(&sample, "b, which was never added");
    }
}
