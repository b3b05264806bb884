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
//! member. This rule applies as long as the store remembers the request.
//!
//! A plain delete removes exactly the edits that its response covers ([`Removals`]). Hashes, and keys that have been
//! overwritten or given a lifetime, are subject to the weaker rules of [`elements`].
//!
//! This check has a limitation: if too many increments are uncertain, it verifies only that the sum lies between a
//! lower and an upper bound.

pub(super) mod edits;
mod elements;
mod removals;
mod sums;

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::types::counter::Counter;
use crate::causal::types::part::PartContent;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::by_key;
use crate::sim::judge::check::types::edits::{Edit, Edits, Known, Shown};
use crate::sim::judge::check::types::elements::Elements;
use crate::sim::judge::check::types::removals::Removals;
use crate::sim::judge::check::types::sums::{MAYBE_DELETED_MAX, MAYBE_MAX, Sums};
use crate::sim::judge::probe::{Key, Probe};
use crate::sim::world::operation::{self, End, Kind, Operation};

/// Checks the values that clients read from edited keys. Returns `None` if the history has no edits.
pub fn check(cluster: ClusterId, history: &[Operation]) -> Option<Check> {
    let keys = edited(history);
    let mut findings = Findings::default();
    let mut reads = 0;
    for key in keys.values() {
        let elements = (!key.is_simple()).then(|| Elements::of(key));
        for read in &key.reads {
            let (End::Found { values, context, .. }, Some(end)) = (&read.result, read.end) else { continue };
            let Ok(clock) = context::open(cluster, &read.key, context) else { continue };
            reads += 1;
            let shown = key.told(values, key.reader(&clock, end));
            let found = &mut |wrong: Finding| findings.add(|| wrong.found_by(read));
            match &elements {
                None => key.judge(cluster, &shown, found),
                Some(elements) => elements.judge(cluster, key, values, &shown, found),
            }
        }
    }
    let looked_at = format!("{reads} reads of edited keys, each with every known edit counted once");
    (!keys.is_empty()).then(|| findings.conclude("types", looked_at))
}

/// Checks the values stored on the nodes at the end of the run. Returns `None` if the history has no edits.
pub fn held(cluster: ClusterId, history: &[Operation], probe: &Probe) -> Option<Check> {
    let keys = edited(history);
    let mut findings = Findings::default();
    for (&name, key) in &keys {
        let Some(held) = probe.keys.get(name).map(Key::merged) else { continue };
        let members = held.parts().iter().filter_map(|part| match &part.content {
            PartContent::Member(member) => Some(member),
            _ => None,
        });
        let sum = Counter::of(held.parts().iter()).value();
        let (sum, members) = (Some(sum.unwrap_or(0)), Some(members.collect()));
        let shown = Shown { sum, members, ..key.reader(held.clock(), Instant(u64::MAX)) };
        let found = &mut |wrong: Finding| findings.add(|| wrong.held_in(name));
        if key.is_simple() {
            key.judge(cluster, &shown, found);
        } else {
            let view = held.holds_parts().and_then(|holds| held.view(holds));
            let values = view.as_ref().map(operation::shown).filter(|values| !values.is_empty());
            let strings = || held.versions().iter().filter_map(|version| version.value.clone()).collect();
            Elements::of(key).judge(cluster, key, &values.unwrap_or_else(strings), &shown, found);
        }
    }
    let looked_at = format!("{} edited keys held at the end, each with every edit counted once", keys.len());
    (!keys.is_empty()).then(|| findings.conclude("types-held", looked_at))
}

/// Checks the counters that clients have only incremented, without relying on dots. An acknowledged increment must
/// count if its first attempt `is_safe`. Each attempt may count, because the attempts may have reached different
/// clusters. Returns the number of counters.
pub(super) fn merged_counters(
    history: &[Operation],
    probe: &Probe,
    is_safe: impl Fn(&Operation) -> bool,
    findings: &mut Findings,
) -> usize {
    let mut counters = edited(history);
    counters.retain(|_, key| key.edits.iter().all(|edit| edit.kind == Kind::Incr && !edit.first.is_strong));
    for (&name, key) in &mut counters {
        key.edits.iter_mut().for_each(|edit| edit.is_forgotten = true);
        let known = |edit: &Edit| match edit.acknowledged {
            Some((_, write, _)) if is_safe(edit.first) && is_safe(write) => Known::Yes,
            _ if edit.tries == 0 => Known::No,
            _ => Known::Maybe,
        };
        let held = probe.keys.get(name).map_or_default(Key::merged);
        let sum = Counter::of(held.parts().iter()).value().unwrap_or(0);
        key.judge_steps(sum, known, MAYBE_MAX, &mut |wrong| findings.add(|| wrong.held_in(name)));
    }
    counters.len()
}

/// Returns the operations on each counter or set that was never overwritten or given a lifetime.
pub(super) fn keys(history: &[Operation]) -> SortedMap<&Bytes, Edits<'_>> {
    let mut keys = edited(history);
    keys.retain(|_, key| key.is_simple());
    keys
}

fn edited(history: &[Operation]) -> SortedMap<&Bytes, Edits<'_>> {
    let keeps_lifetime = |operation: &Operation| operation.kind == Kind::KeepTtl && !operation.is_strong;
    let edits = history.iter().filter(|operation| operation.edits_value() || keeps_lifetime(operation));
    let edited: SortedSet<&Bytes> = edits.map(|edit| &edit.key).collect();
    let keys = by_key(history.iter().filter(|operation| edited.contains(&operation.key)));
    keys.into_iter().map(|(name, operations)| (name, Edits::of(operations))).collect()
}

/// Returns whether a sweep may have removed the emptied key, and with it the ID of `add`, before a retry arrived.
fn is_retried_after_a_sweep(add: &Edit, remove: &Edit, clock: &Clock) -> bool {
    let (Some((added, ..)), Some((removed, ..))) = (add.acknowledged, remove.acknowledged) else {
        return false;
    };
    add.tries > 1 && removed.series() < added.series().min(clock.floor())
}

impl Edits<'_> {
    /// Returns the sum or the members that a reader saw. If the key could be either a counter or a set, a non-numeric
    /// value counts as a member.
    fn told<'v>(&self, values: &'v [Bytes], reader: Shown<'v>) -> Shown<'v> {
        let number =
            |value: &Bytes| core::str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok());
        let counts = self.of_kind(Kind::Incr).next().is_some();
        let mut of_sets = self.edits.iter().filter(|edit| matches!(edit.kind, Kind::Sadd | Kind::Srem));
        let contains = of_sets.any(|edit| !counts || edit.known(&reader) != Known::No);
        let sum = match values {
            [] => Some(0),
            [value] => number(value),
            _ => None,
        };
        let is_sum = counts && sum.is_some() && !(contains && values.is_empty());
        let members = (contains && !is_sum).then(|| values.iter().collect());
        Shown { sum: sum.filter(|_| is_sum), members, ..reader }
    }

    fn judge(&self, cluster: ClusterId, shown: &Shown, found: &mut dyn FnMut(Finding)) {
        let removals = Removals::of(cluster, self, shown);
        if shown.sum.is_none() && shown.members.is_none() {
            found(Finding::new("not-a-counter", "something that is not a counter".into()));
        }
        if let Some(sum) = shown.sum {
            let tried_max = if removals.is_empty() { MAYBE_MAX } else { MAYBE_DELETED_MAX };
            self.judge_steps(sum, |step| removals.leave(step, shown), tried_max, found);
        }
        if let Some(members) = &shown.members {
            self.judge_members(members, shown, &removals, found);
        }
    }

    /// Checks the sum that the increment `own` returned. `known` returns whether it reflects another edit. A delete may
    /// have removed any other increment that began before the delete had ended.
    pub fn judge_sum(
        &self,
        own: &Edit,
        sum: i64,
        known: impl Fn(&Edit) -> Known,
        found: &mut dyn FnMut(Finding),
    ) {
        let deletes = self.of_kind(Kind::Delete).filter(|delete| known(delete) != Known::No);
        let ended = deletes.map(Edit::ended).max();
        let left = |step: &Edit| match known(step) {
            _ if core::ptr::eq(step, own) => Known::Yes,
            Known::Yes if ended >= Some(step.start) => Known::Maybe,
            known => known,
        };
        self.judge_steps(sum, left, if ended.is_some() { MAYBE_DELETED_MAX } else { MAYBE_MAX }, found);
    }

    /// Checks a sum exactly if at most `tried_max` increments are uncertain, and otherwise checks its bounds.
    fn judge_steps(
        &self,
        sum: i64,
        known: impl Fn(&Edit) -> Known,
        tried_max: usize,
        found: &mut dyn FnMut(Finding),
    ) {
        let sums = Sums::of(self.of_kind(Kind::Incr), known, tried_max);
        if !sums.contains(sum) {
            found(sums.mismatch(&format!("{sum}")));
        }
    }

    fn judge_members(
        &self,
        members: &SortedSet<&Bytes>,
        shown: &Shown,
        removals: &Removals,
        found: &mut dyn FnMut(Finding),
    ) {
        let is_known = |add: &&Edit| add.known(shown) != Known::No;
        let is_added = |edits: &Vec<usize>| self.among(edits, Kind::Sadd).any(|add| is_known(&add));
        for member in members.iter().filter(|member| !self.members.get(*member).is_some_and(is_added)) {
            let text = format!("{}, which was never added", member.escape_ascii());
            found(Finding::new("never-added", text));
        }
        let remembers = self.remembers();
        for (member, edits) in &self.members {
            let mut adds = self.among(edits, Kind::Sadd).filter(is_known);
            let mut removes = self.among(edits, Kind::Srem);
            let Some(first) = adds.clone().next() else { continue };
            let stays = |add: &&Edit| {
                removals.leave(add, shown) == Known::Yes
                    && !removes.clone().any(|remove| remove.may_remove(add, shown))
            };
            let member_text = member.escape_ascii();
            if !members.contains(member) {
                if let Some(add) = adds.find(stays) {
                    let text = format!("no {member_text}, although it was not removed: {}", add.first);
                    found(Finding::new("member-lost", text).by(add.first));
                }
            } else if adds.clone().all(|add| removals.leave(add, shown) == Known::No) {
                let text =
                    format!("{member_text}, but its clock covers a delete that had seen {}", first.first);
                found(Finding::new("member-returned", text).by(first.first));
            } else if adds.count() == 1
                && (first.tries == 1 || first.acknowledged.is_some() && remembers)
                && let Some(remove) = removes.find(|remove| remove.took_out(shown.clock))
                && !is_retried_after_a_sweep(first, remove, shown.clock)
            {
                let text = format!("{member_text}, but its clock covers the removal: {}", remove.first);
                found(Finding::new("member-returned", text).by(remove.first));
            }
        }
    }
}

impl Edit<'_> {
    /// Returns whether this edit removed each member or field that it names, and is covered by `clock`.
    fn took_out(&self, clock: &Clock) -> bool {
        let named = match (self.kind, self.value) {
            (Kind::Srem, _) => 1,
            (Kind::Hdel, Some(operand)) => operation::fields(operand).count() as i64,
            _ => return false,
        };
        self.acknowledged.is_some_and(|(dot, _, removed)| removed >= named && clock.covers(dot))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{NodeId, RequestId};
    use crate::base::limits::DONE_MAX;
    use crate::base::time::WallTime;
    use crate::causal::dot::{Actor, Write};
    use crate::causal::types::edit::{Edit as Change, Update};
    use crate::sim::judge::check::sample::{ACTOR, CLUSTER, Sample};

    const OTHER: Actor = Actor { node: NodeId(2), epoch: 0 };

    fn told(sample: &Sample) -> [Check; 2] {
        let (read, held) = (check(CLUSTER, &sample.history), held(CLUSTER, &sample.history, &sample.probe()));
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

    /// Returns whether a read may return `sum` after a put of 7, perhaps a delete, and increments by 5 and 30.
    fn explains(sum: &str, is_deleted: bool) -> bool {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.write(Kind::Delete, None);
        sample.history[0].value = Some(Bytes::from("7"));
        sample.history.truncate(1 + usize::from(is_deleted));
        ["5", "30"].into_iter().for_each(|step| sample.edit(Kind::Incr, step));
        let End::Found { values, .. } = &mut sample.read().result else { panic!("not a read") };
        *values = [Bytes::from(sum)].into();
        check(CLUSTER, &sample.history).expect("there are edits").ok
    }

    #[test]
    fn an_overwritten_counter_is_the_sum_of_a_standing_put_and_the_later_increments() {
        assert!(explains("42", false) && explains("35", true));
        assert!(!explains("42", true), "the put has been deleted");
        assert!(!explains("37", false), "an increment is missing");
        assert!(!explains("-65", true), "no increment is negative");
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
