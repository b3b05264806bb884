//! Durability: no acknowledged write is lost.
//!
//! An acknowledged write's version may be missing at the end of the run only if it was replaced by a write that could
//! have seen it. The check has two parts. The replicas' clocks must cover the dot of every acknowledged write, and the
//! replicas must hold the write's version unless another write to the key may have replaced that version:
//!
//! - A write with a context replaces the versions that the context covers. If it received no response, it counts only
//!   if it may still stand. Otherwise, it may have vanished along with those versions.
//! - A write without a context replaces everything that its coordinator holds. Its response context covers the replaced
//!   versions. If such a write received no response and [may still stand](may_stand), it may have replaced anything.
//! - A write that was acknowledged before another began cannot have seen it, whatever the contexts say.
//!
//! A retried request may have a second, unknown dot. A write that replaces the version with that dot also replaces the
//! acknowledged version. The acknowledged version may therefore be missing if the contexts of later writes cover
//! everything that a read of its value observed. The same applies if another request wrote to the key without a
//! context, because such a write can replace a version that no client has read. The check is imprecise here: a write
//! without a context excuses the loss of more versions than it could have replaced. [`Sightings`] narrow these
//! excuses, and also protect the unacknowledged values that clients have read.
//!
//! If a fault destroys the last copy of a write, the [`ghost`](crate::sim::judge::ghost) predicts the loss. Such a loss
//! is counted but not reported as a finding. The same applies to a write that the cluster has
//! [given up](crate::sim::judge::abandoned) along with a member.
//!
//! Sweeps remove tombstones, so a tombstone may be absent if the floor of the replicas' clocks is above the delete's
//! series. If a sweep removes a tombstone too early, the [`visibility`](super::visibility) check detects any deleted
//! value that reappears.
//!
//! Nodes delete expired values, so a version may be absent once its expiry time may have passed.
//!
//! For edits of convergent types, and for deletes of edited keys, only the clock is checked here;
//! [`types`](super::types) checks the values. A floor covers any old write, and a write may vanish along with the
//! versions that it replaced. Every key must therefore also still exist unless a write may have removed it.
//!
//! Clocks are exact sets of writes, so "covers" has neither false positives nor false negatives. No two requests for a
//! key may share a dot.

use core::cell::OnceCell;
use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::map::Map;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::recency::Quorums;
use crate::sim::judge::check::sightings::Sightings;
use crate::sim::judge::check::writes::{keys, may_stand};
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::probe::{Key, Probe};
use crate::sim::world::operation::{Class, End, Operation};

/// The kind of finding reported when two requests have the same dot. Not even a lost disk excuses a duplicate dot.
const TWICE: &str = "same-dot";

/// Checks the nodes' final data against the history.
pub fn check(
    cluster: ClusterId,
    history: &[Operation],
    probe: &Probe,
    quorums: Quorums,
    ghost: &Ghost,
) -> Check {
    let mut findings = Findings::default();
    let (mut acknowledged, mut predicted) = (0, 0);
    for key in keys(cluster, history) {
        let found = probe.keys.get(key.name);
        let held = found.map_or_default(Key::merged);
        let hinted = found.map_or(&[][..], |key| &key.hinted);
        let judge = |write: &Operation, kind: &'static str, why: &dyn Fn() -> String| {
            if kind != TWICE && ghost.predicted(write) {
                predicted += 1;
            } else {
                findings.add(|| Finding::new(kind, format!("{write}: {}", why())).by(write));
            }
        };
        acknowledged += check_key(cluster, key.name, &key.operations, (&held, hinted, probe.at), judge);
        // The `visibility` check reports the values that have vanished from a read.
        Sightings::of(&key, quorums, ghost, &mut Findings::default()).check_held(
            &held,
            hinted,
            probe.at,
            &mut findings,
        );
    }
    let looked_at = match predicted {
        0 => format!("{acknowledged} acknowledged writes, all present or knowingly replaced"),
        lost => {
            format!(
                "{acknowledged} acknowledged writes; {lost} lost, as predicted when the last copy was destroyed"
            )
        }
    };
    findings.conclude("durable", looked_at)
}

/// Checks the writes to one key against the merged data of its replicas. Returns the number of acknowledged writes. A
/// write that exists only in hints is delayed, not lost.
fn check_key(
    cluster: ClusterId,
    key: &Bytes,
    operations: &[&Operation],
    (held, hinted, now): (&Siblings, &[Clock], Instant),
    mut judge: impl FnMut(&Operation, &'static str, &dyn Fn() -> String),
) -> u64 {
    let writes: Vec<&Operation> = operations.iter().copied().filter(|one| one.is_write()).collect();
    let mut acknowledged = 0;
    let mut dots: Map<Dot, &Operation> = Map::default();
    let (mut known, mut is_reported) = (None, false);
    // A write to a register replaces the current version, regardless of what its client has seen. The `types` check
    // examines the values of edited keys.
    let replaces_all = writes.iter().any(|write| write.is_strong || write.kind.is_relative());
    // A node deletes an expired value by itself. If it missed a client's delete, its tombstone replaces that one.
    let is_of_a_client =
        |own: Dot| writes.iter().any(|write| matches!(write.result, End::Written { dot, .. } if dot == own));
    let has_expired = writes.iter().any(|write| write.lifetime.is_some())
        && held.versions().iter().any(|version| version.value.is_none() && !is_of_a_client(version.dot));
    for &write in &writes {
        let End::Written { dot, .. } = write.result else { continue };
        acknowledged += 1;
        let other = dots.insert(dot, write);
        if other.is_some_and(|other| write.request.is_none() || other.request != write.request) {
            judge(write, TWICE, &|| format!("another write has the same dot {dot}"));
        }
        let is_cleared = write.put().is_none() && (dot.series() < held.clock().floor() || has_expired);
        let may_have_expired = write.lifetime.is_some_and(|lifetime| lifetime.sure_until_ns <= now.0);
        if !held.clock().covers(dot) {
            if hinted.iter().any(|clock| clock.covers(dot)) {
                continue;
            }
            is_reported |= !replaces_all;
            judge(write, "lost", &|| format!("lost; no replica has seen {dot}"));
        } else if !held.holds(dot) && !replaces_all && !is_cleared && !may_have_expired {
            let known = known.get_or_insert_with(|| Known::of(cluster, key, &writes, held));
            if !known.to_another(dot, || first_try(write, &writes).start)
                && !known.by_another_try(write, operations)
            {
                let why = || format!("lost; it was not replaced by any write that could have seen {dot}");
                is_reported = true;
                judge(write, "dropped", &why);
            }
        }
    }
    if !is_reported
        && held.is_deleted()
        && hinted.is_empty()
        && let Some(write) = never_removed(&writes)
    {
        judge(write, "vanished", &|| "lost; the key is gone, although no later write removed it".into());
    }
    acknowledged
}

/// Returns an acknowledged write that leaves the key in existence and began after every possible removal had ended.
fn never_removed<'a>(writes: &[&'a Operation]) -> Option<&'a Operation> {
    let last = writes.iter().copied().rfind(|write| write.dot().is_some())?;
    let began = first_try(last, writes).start;
    let is_harmless = |other: &&Operation| match other.class() {
        _ if other.leaves_key() == Some(true) => true,
        Class::Ok => other.lifetime.is_none() && other.end < Some(began),
        class => class == Class::Rejected,
    };
    writes.iter().all(is_harmless).then_some(last)
}

fn first_try<'a>(write: &'a Operation, writes: &[&'a Operation]) -> &'a Operation {
    write.request.and_then(|id| writes.iter().copied().find(|one| one.request == Some(id))).unwrap_or(write)
}

/// What the writes to a key could have seen when they replaced earlier versions.
struct Known<'a> {
    cluster: ClusterId,
    key: &'a Bytes,
    /// The contexts that the writes carried.
    told: Vec<Token<'a>>,
    /// For each acknowledged write without a context, its dot and its response context. The context covers the writes
    /// that the coordinator had seen.
    found: Vec<(Dot, Token<'a>)>,
    /// Whether a write with neither a context nor a response may have replaced anything.
    anything: bool,
}

/// A write and one of its contexts, which is decoded on demand. The last few contexts usually explain every missing
/// version.
type Token<'a> = (&'a Operation, &'a Bytes, OnceCell<Clock>);

impl<'a> Known<'a> {
    fn of(cluster: ClusterId, key: &'a Bytes, writes: &[&'a Operation], held: &Siblings) -> Known<'a> {
        let values: Vec<Bytes> = held.versions().iter().filter_map(|version| version.value.clone()).collect();
        // Attempts at one request replace each other without a trace in any context.
        let has_ids = writes.iter().any(|write| write.request.is_some());
        let mut known = Known { cluster, key, told: Vec::new(), found: Vec::new(), anything: false };
        for write in writes.iter().filter(|write| write.class() != Class::Rejected) {
            match (&write.context, &write.result) {
                (Some(_), _) if write.dot().is_none() && !has_ids && !may_stand(write, &values) => {}
                (Some(token), _) => known.told.push((write, token, OnceCell::new())),
                (None, End::Written { dot, context, .. }) => {
                    known.found.push((*dot, (write, context, OnceCell::new())));
                }
                (None, _) => known.anything |= has_ids || may_stand(write, &values),
            }
        }
        known
    }

    fn open<'t>(&self, (_, token, clock): &'t Token) -> &'t Clock {
        clock.get_or_init(|| context::open(self.cluster, self.key, token).unwrap_or_default())
    }

    /// Returns whether a version written by a different attempt of the same request may have been replaced. `write` is
    /// the acknowledged attempt.
    fn by_another_try(&self, write: &Operation, operations: &[&Operation]) -> bool {
        let is_try = |one: &&&Operation| one.request == write.request && one.class() != Class::Rejected;
        let tries = operations.iter().filter(is_try);
        let Some(first) = tries.clone().map(|one| one.start).min().filter(|_| write.request.is_some()) else {
            return false;
        };
        if tries.count() < 2 {
            return false;
        }
        let told = self.told.iter().fold(Clock::EMPTY, |all, token| all.joined(self.open(token)));
        let is_read = |read: &&Operation| match &read.result {
            // A delete has no value by which to identify it.
            End::Found { values, context, .. }
                if read.end > Some(first) && write.put().is_none_or(|value| values.contains(value)) =>
            {
                context::open(self.cluster, &read.key, context).is_ok_and(|seen| told.descends(&seen))
            }
            _ => false,
        };
        self.found.iter().any(|(own, _)| Some(*own) != write.dot()) || operations.iter().any(is_read)
    }

    /// Returns whether another write may have replaced the write `dot`, whose first attempt started at `began`.
    fn to_another(&self, dot: Dot, began: impl Fn() -> Instant) -> bool {
        let is_earlier = |other: &Operation| other.class() == Class::Ok && other.end < Some(began());
        let covers = |token: &Token| self.open(token).covers(dot) && !is_earlier(token.0);
        self.anything
            || self.told.iter().rev().any(covers)
            || self.found.iter().rev().any(|(own, seen)| *own != dot && covers(seen))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::world::operation::Kind;

    fn checked(sample: &Sample) -> Check {
        check(CLUSTER, &sample.history, &sample.probe(), Quorums::Overlap, &Ghost::default())
    }

    #[test]
    fn a_write_that_is_still_stored_or_was_knowingly_replaced_is_not_lost() {
        let mut sample = Sample::default();
        let context = sample.write(Kind::Put, Some(&Clock::EMPTY));
        sample.write(Kind::Put, Some(&context));
        sample.write(Kind::Put, None);
        sample.write(Kind::Put, Some(&Clock::EMPTY));
        assert_eq!(sample.held.versions().len(), 2);
        let check = checked(&sample);
        assert!(check.ok, "{check:?}");
    }

    #[test]
    fn a_write_that_no_replica_has_seen_is_lost() {
        let mut sample = Sample::default();
        let before = sample.held.clone();
        sample.write(Kind::Put, None);
        sample.held = before;
        let check = checked(&sample);
        assert!(!check.ok && check.detail.contains("no replica has seen"), "{check:?}");
    }

    #[test]
    fn a_write_is_lost_if_its_dot_is_covered_but_its_version_is_missing() {
        let mut sample = Sample::default();
        let first = sample.write(Kind::Put, Some(&Clock::EMPTY));
        sample.write(Kind::Put, Some(&Clock::EMPTY));
        assert!(checked(&sample).ok);
        // The store drops the first version even though the second write has not seen it.
        sample.replace_held(&first);
        let check = checked(&sample);
        assert!(!check.ok && check.detail.contains("could have seen"), "{check:?}");
    }

    #[test]
    fn a_write_cannot_replace_a_later_one() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.write(Kind::Put, None);
        assert!(checked(&sample).ok);
        (sample.history[0].start, sample.history[0].end) = (Instant(20), Some(Instant(21)));
        (sample.history[1].start, sample.history[1].end) = (Instant(10), Some(Instant(11)));
        let check = checked(&sample);
        assert!(!check.ok && check.detail.contains("could have seen"), "{check:?}");
    }

    #[test]
    fn two_writes_with_the_same_dot_are_detected() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.history.push(sample.history[0].clone());
        assert!(!checked(&sample).ok);
    }

    /// Checks histories in which a client reads and replaces the version from a request's first attempt. The
    /// acknowledged version from the second attempt then disappears too.
    fn replaced_between_tries(kind: Kind) {
        let mut sample = Sample::default();
        let first = sample.write(kind, Some(&Clock::EMPTY));
        sample.read();
        sample.write(Kind::Put, Some(&first));
        let second = sample.write(kind, Some(&Clock::EMPTY));
        let mut only_second = Clock::EMPTY;
        only_second.record(sample.history[3].dot().expect("the write was acknowledged"));
        assert!(second.descends(&only_second));
        sample.replace_held(&only_second);
        assert!(!checked(&sample).ok, "a separate request should not excuse the loss");
        sample.history[0].result = End::Unknown;
        sample.history[3].value = sample.history[0].value.clone();
        let request = Some(crate::base::id::RequestId { client: 1, number: 1 });
        (sample.history[0].request, sample.history[3].request) = (request, request);
        let check = checked(&sample);
        assert!(check.ok, "{check:?}");
        sample.history.remove(1);
        assert!(!checked(&sample).ok, "the loss of an unread value should be reported");
    }

    #[test]
    fn a_write_is_not_lost_if_another_attempt_was_replaced() {
        replaced_between_tries(Kind::Put);
        replaced_between_tries(Kind::Delete);
    }

    #[test]
    fn a_blind_write_does_not_excuse_its_own_loss() {
        let mut sample = Sample::default();
        let context = sample.write(Kind::Put, None);
        sample.replace_held(&context);
        let check = checked(&sample);
        assert!(!check.ok, "{check:?}");
    }

    #[test]
    fn a_floor_does_not_hide_the_loss_of_an_edited_key() {
        let mut sample = Sample::default();
        let is_kept = |sample: &Sample| {
            let swept = Sample { held: Siblings::missing(1), ..sample.clone() };
            check(CLUSTER, &sample.history, &swept.probe(), Quorums::Overlap, &Ghost::default()).ok
        };
        sample.edit(Kind::Incr, "1");
        assert!(!is_kept(&sample));
        sample.write(Kind::Delete, None);
        assert!(is_kept(&sample));
        sample.edit(Kind::Incr, "2");
        assert!(!is_kept(&sample));
    }
}
