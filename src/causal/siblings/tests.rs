//! Tests for sibling sets: examples, regressions, and checks of the merge laws on random histories.

use super::*;
use crate::base::id::{NodeId, RequestId};
use crate::base::limits::VALUE_MAX;
use crate::causal::types::edit::{Edit, Update};
use alloc::string::ToString;
use proptest::prelude::*;

fn actor(node: u64) -> Actor {
    Actor { node: NodeId(node), epoch: 0 }
}

fn put(siblings: &Siblings, by: u64, context: &Clock, value: &str) -> Siblings {
    let mut next = siblings.clone();
    next.write(actor(by), context, WallTime(0), Some(Bytes::from(value)));
    next
}

fn merged(a: &Siblings, b: &Siblings) -> Siblings {
    let mut merged = a.clone();
    merged.merge(b);
    merged
}

fn values(siblings: &Siblings) -> Vec<&[u8]> {
    siblings.versions().iter().filter_map(|version| version.value.as_deref()).collect()
}

/// The example from the Dynamo paper (section 4.4, figure 3). The nodes Sx, Sy and Sz are called n1, n2 and n3 here.
#[test]
fn versions_evolve_as_in_the_dynamo_paper() {
    let (x, y, z) = (1, 2, 3);
    let d1 = put(&Siblings::default(), x, &Clock::EMPTY, "D1");
    assert_eq!(d1.clock().to_string(), "{n1/0:1}");
    let d2 = put(&d1, x, d1.clock(), "D2");
    assert_eq!(d2.clock().to_string(), "{n1/0:2}");
    let d3 = put(&d2, y, d2.clock(), "D3");
    assert_eq!(d3.clock().to_string(), "{n1/0:2 n2/0:1}");
    let d4 = put(&d2, z, d2.clock(), "D4");
    assert_eq!(d4.clock().to_string(), "{n1/0:2 n3/0:1}");
    assert_eq!(d3.clock().partial_cmp(d4.clock()), None, "D3 and D4 should conflict");

    let both = merged(&d3, &d4);
    assert_eq!(values(&both), [b"D3", b"D4"]);
    let d5 = put(&both, x, both.clock(), "D5");
    assert_eq!(d5.clock().to_string(), "{n1/0:3 n2/0:1 n3/0:1}");
    assert_eq!(values(&d5), [b"D5"]);
    assert_eq!(merged(&d5, &merged(&d3, &d4)), d5, "the reconciled version should replace both siblings");
}

/// Each client has seen only its own last write. With one version vector per value and one actor per server, siblings
/// would proliferate. With a clock that cannot distinguish "saw (a,3)" from "saw everything up to (a,3)", updates would
/// be lost.
#[test]
fn stale_contexts_do_not_multiply_siblings() {
    let mut stored = Siblings::default();
    let mut contexts = [Clock::EMPTY, Clock::EMPTY, Clock::EMPTY];
    for round in 0..50 {
        for (client, context) in contexts.iter_mut().enumerate() {
            let value = Bytes::from(client.to_string().as_str());
            let dot = stored.write(actor(1), context, WallTime(round), Some(value));
            context.record(dot);
        }
        let mut values = values(&stored);
        values.sort_unstable();
        assert_eq!(values, [b"0", b"1", b"2"], "each client's last write should survive");
    }
}

/// A replica compares its stored data with each incoming write.
#[test]
fn a_replica_returns_stored_data_not_covered_by_a_write() {
    let old = put(&Siblings::default(), 1, &Clock::EMPTY, "old");
    let write = put(&old, 1, old.clock(), "write");
    assert_eq!(old.beside(&write), None, "the write should cover the old value");
    assert_eq!(write.beside(&write), None, "a duplicate write should cover itself");
    let newer = put(&write, 2, write.clock(), "newer");
    assert_eq!(newer.beside(&write), None, "a superseded write should need no stored data");
    let unknown = put(&old, 2, old.clock(), "unknown");
    for stored in [unknown.clone(), merged(&unknown, &write)] {
        let beside = stored.beside(&write).expect("the write does not cover the unknown value");
        assert!(beside.versions().is_empty() && beside.clock() == stored.clock(), "{beside:?}");
    }
}

#[test]
fn a_superseded_write_needs_no_stored_data_although_the_key_used_to_be_a_counter() {
    let mut counter = Siblings::default();
    let write = Write { actor: actor(1), above: 0, stamp: WallTime(0), id: None };
    counter.edit(write, &[Edit { field: None, update: Update::Count(1) }]).expect("a new counter");
    let write = put(&counter, 1, counter.clock(), "write");
    assert_eq!(put(&write, 2, write.clock(), "newer").beside(&write), None);
}

#[test]
fn concurrent_writes_survive_a_delete() {
    let base = put(&Siblings::default(), 1, &Clock::EMPTY, "base");
    let mut deleted = base.clone();
    deleted.write(actor(1), base.clock(), WallTime(0), None);
    let written = put(&base, 2, base.clock(), "concurrent");
    assert_eq!(values(&merged(&deleted, &written)), [b"concurrent"]);
    assert_eq!(merged(&deleted, &written).versions().len(), 2);
    assert_eq!(values(&merged(&deleted, &base)), Vec::<&[u8]>::new(), "deleted values should stay deleted");
}

#[test]
fn the_winning_write_does_not_depend_on_merge_order() {
    let written = |by: u64, stamp: u64, value: Option<&str>| {
        let mut siblings = Siblings::default();
        let value = value.map(Bytes::from);
        siblings.write(actor(by), &Clock::EMPTY, WallTime(stamp), value);
        siblings
    };
    let (a, b) = (written(1, 7, Some("a")), written(2, 7, Some("b")));
    let last = |siblings: &Siblings| siblings.last_written().and_then(|version| version.value.clone());
    assert_eq!(last(&merged(&a, &b)), Some(Bytes::from("b")), "if stamps tie, the larger dot should win");
    assert_eq!(last(&merged(&b, &a)), Some(Bytes::from("b")));
    let later = merged(&b, &written(1, 8, Some("later")));
    assert_eq!(last(&later), Some(Bytes::from("later")), "the stamp should take precedence over the dot");
    assert_eq!(last(&merged(&later, &written(3, 9, None))), None, "the later delete should win");
}

#[test]
fn invalid_siblings_are_recognised() {
    let good = put(&Siblings::default(), 1, &Clock::EMPTY, "v");
    assert!(good.is_valid());
    let uncovered = Siblings { clock: Clock::EMPTY, ..good.clone() };
    assert!(!uncovered.is_valid());
    let doubled = [good.versions[0].clone(), good.versions[0].clone()].into();
    assert!(!Siblings { versions: doubled, ..good }.is_valid());
}

/// Before a merge, each replica may already have the maximum number of siblings.
#[test]
fn a_merged_set_may_hold_the_maximum_from_every_replica() {
    let with = |count: usize, value: &str| {
        let writes = (1..=count as u64).map(|by| put(&Siblings::default(), by, &Clock::EMPTY, value));
        writes.fold(Siblings::default(), |all, one| merged(&all, &one))
    };
    assert!(with(SIBLINGS_MERGED_MAX, "").is_valid() && !with(SIBLINGS_MERGED_MAX + 1, "").is_valid());
    let (large, count) = ("v".repeat(VALUE_MAX), SIBLINGS_MERGED_BYTES_MAX / VALUE_MAX);
    assert!(with(count, &large).is_valid() && !with(count + 1, &large).is_valid());
}

/// The decoder reserves memory for all parts at once. The smallest parts need the most memory relative to their encoded
/// size.
#[test]
fn the_largest_set_of_small_members_can_be_decoded() {
    let part = |counter| TypedPart {
        dot: Dot { actor: actor(1), counter },
        stamp: WallTime(0),
        field: None,
        content: PartContent::Member(Bytes::default()),
    };
    let count = SIBLINGS_MERGED_BYTES_MAX / part(1).weight();
    let all = Siblings { parts: (1..=count as u64).map(part).collect(), ..Siblings::default() };
    assert!(codec::decode::<Siblings>(&codec::encode(&all)).is_ok_and(|decoded| decoded == all));
}

fn named(node: u64, number: u64) -> Write {
    let id = Some(RequestId { client: 7, number });
    Write { actor: actor(node), above: 0, stamp: WallTime(0), id }
}

/// Regression: the first attempt at a write survived only on an isolated replica. The second attempt was acknowledged
/// and then overwritten.
#[test]
fn a_retried_write_does_not_reappear_after_it_was_replaced() {
    let value = |value: &str| Some(Bytes::from(value));
    let base = put(&Siblings::default(), 1, &Clock::EMPTY, "base");
    let (mut alone, mut others) = (base.clone(), base.clone());
    alone.put(named(0, 1), Some(base.clock()), value("twice"));
    others.put(named(2, 1), Some(base.clock()), value("twice"));
    let both = merged(&alone, &others);
    assert_eq!(both.versions().len(), 2, "both attempts should survive");
    let seen = others.clock().clone();
    others.write(actor(1), &seen, WallTime(0), value("newer"));
    assert_eq!(values(&merged(&alone, &others)), [b"newer"]);
    assert_eq!(merged(&alone, &others), merged(&others, &alone));
    // The result is the same if the replica holds both attempts but the client has seen only the second.
    let mut met = both;
    met.write(actor(1), &seen, WallTime(0), value("newer"));
    assert_eq!(values(&met), [b"newer"]);
}

#[test]
fn a_late_attempt_is_dropped_if_the_recipient_has_replaced_another_attempt() {
    let (mut late, mut held) = (Siblings::default(), Siblings::default());
    late.put(named(0, 1), Some(&Clock::EMPTY), Some("twice".into()));
    held.put(named(2, 1), Some(&Clock::EMPTY), Some("twice".into()));
    late.drop_retried(&held);
    assert_eq!(values(&late), [b"twice"]);
    late.drop_retried(&put(&held, 1, held.clock(), "newer"));
    assert!(late.versions().is_empty());
}

/// The client sent the first attempt's dot as the context of the second attempt, so the second replaced the first.
#[test]
fn a_retry_that_replaces_its_first_attempt_is_kept() {
    let mut alone = Siblings::default();
    let first = alone.put(named(0, 1), Some(&Clock::EMPTY), Some(Bytes::from("v")));
    let mut seen = Clock::EMPTY;
    seen.record(first);
    let mut others = Siblings::default();
    others.put(named(2, 1), Some(&seen), Some(Bytes::from("v")));
    assert_eq!(values(&merged(&alone, &others)), [b"v"]);
}

/// A newer value had replaced the first attempt. The retry's coordinator had not seen that attempt, so it applied the
/// retry. Because the retry had no context, it replaced the newer value. Dropping the retry along with the first
/// attempt would leave no value at all.
#[test]
fn a_retry_that_replaced_a_newer_value_is_kept() {
    let value = |value: &str| Some(Bytes::from(value));
    let mut alone = Siblings::default();
    let first = alone.put(named(0, 1), None, value("twice"));
    let mut seen = Clock::EMPTY;
    seen.record(first);
    let mut others = put(&Siblings::default(), 1, &seen, "newer");
    others.put(named(2, 1), None, value("twice"));
    assert_eq!(values(&merged(&alone, &others)), [b"twice"]);
}

/// An action at replica `at`. A `Write` uses the context of replica `from`. A `Blind` write has no context. A write
/// with a `number` is an attempt at the request with that number. All attempts at one request use the same context.
#[derive(Clone, Debug)]
enum Act {
    Write { at: usize, from: usize, number: Option<usize> },
    Blind { at: usize, number: Option<usize> },
    Merge { at: usize, from: usize },
}

fn acts() -> impl Strategy<Value = Vec<Act>> {
    let number = || proptest::option::of(0usize..4);
    let act = prop_oneof![
        3 => (0usize..3, 0usize..3, number()).prop_map(|(at, from, number)| Act::Write { at, from, number }),
        1 => (0usize..3, number()).prop_map(|(at, number)| Act::Blind { at, number }),
        2 => (0usize..3, 0usize..3).prop_map(|(at, from)| Act::Merge { at, from }),
    ];
    proptest::collection::vec(act, 0..30)
}

/// The result of a sequence of actions: the replicas and a record of each write. Each record contains the request
/// number, a clock covering the superseded writes, and whether the client sent that clock.
struct Played {
    replicas: [Siblings; 3],
    writes: SortedMap<Dot, (u64, Clock, bool)>,
}

fn played(acts: &[Act]) -> Played {
    let mut played = Played { replicas: Default::default(), writes: SortedMap::new() };
    let mut contexts: SortedMap<usize, Option<Clock>> = SortedMap::new();
    for (step, act) in acts.iter().enumerate() {
        let (at, number, context) = match *act {
            Act::Write { at, from, number } => (at, number, Some(played.replicas[from].clock().clone())),
            Act::Blind { at, number } => (at, number, None),
            Act::Merge { at, from } => {
                let source = played.replicas[from].clone();
                played.replicas[at].merge(&source);
                continue;
            }
        };
        let context = match number {
            Some(number) => contexts.entry(number).or_insert(context).clone(),
            None => context,
        };
        let mut write = named(at as u64, number.unwrap_or(100 + step) as u64);
        let replica = &mut played.replicas[at];
        if replica.coordinated(write.id.expect("the write should have an ID")).is_some() {
            continue;
        }
        let seen = context.clone().unwrap_or_else(|| replica.clock().clone());
        let request = write.id.expect("the write should have an ID").number;
        write.id = write.id.filter(|_| number.is_some());
        let dot = replica.put(write, context.as_ref(), Some(Bytes::from("v")));
        played.writes.insert(dot, (request, seen, context.is_some()));
    }
    played
}

impl Played {
    /// Returns whether `by` has seen a write that covered `dot` and belonged to a different request.
    fn is_replaced(&self, dot: Dot, by: &Siblings) -> bool {
        let request = self.writes[&dot].0;
        let known = self.writes.iter().filter(|(other, _)| by.clock().covers(**other));
        known.into_iter().any(|(_, (other, seen, _))| *other != request && seen.covers(dot))
    }
}

/// Generates three-replica histories. Each step either writes to one replica (with any replica's context) or merges one
/// replica into another.
fn histories() -> impl Strategy<Value = Vec<(bool, usize, usize)>> {
    proptest::collection::vec((any::<bool>(), 0usize..3, 0usize..3), 0..24)
}

fn replicas(history: &[(bool, usize, usize)]) -> [Siblings; 3] {
    let mut replicas = [Siblings::default(), Siblings::default(), Siblings::default()];
    for (step, &(write, at, from)) in history.iter().enumerate() {
        let source = replicas[from].clone();
        if write {
            let value = Bytes::from(step.to_string().as_str());
            replicas[at].write(actor(at as u64), source.clock(), WallTime(0), Some(value));
        } else {
            replicas[at].merge(&source);
        }
    }
    replicas
}

proptest! {
    #[test]
    fn merges_of_retried_writes_obey_the_merge_laws(acts in acts()) {
        let [a, b, c] = played(&acts).replicas;
        let both = merged(&a, &b);
        prop_assert_eq!(&both, &merged(&b, &a));
        prop_assert_eq!(merged(&both, &c), merged(&a, &merged(&b, &c)));
        prop_assert_eq!(merged(&a, &a), a.clone());
        prop_assert_eq!(a.knows(&b), both == a);
        prop_assert!(both.is_valid());
    }

    /// At least one attempt at a request survives until a write replaces any of the attempts. After that, if the client
    /// sent a context, no attempt survives.
    #[test]
    fn a_request_is_present_until_one_of_its_attempts_is_replaced(acts in acts()) {
        let played = played(&acts);
        let [a, b, c] = &played.replicas;
        let all = merged(&merged(a, b), c);
        prop_assert_eq!(all.versions().is_empty(), all.is_empty());
        let is_replaced = |request: u64| {
            let mut tries = played.writes.iter().filter(|(_, (own, ..))| *own == request);
            tries.any(|(dot, _)| played.is_replaced(*dot, &all))
        };
        for (request, _, is_told) in played.writes.values() {
            let tries = played.writes.iter().filter(|(_, (own, ..))| own == request);
            let stands = tries.filter(|(dot, _)| all.holds(**dot)).count() > 0;
            prop_assert!(stands || is_replaced(*request), "a request was lost: {}", request);
            prop_assert!(!(stands && *is_told && is_replaced(*request)), "a replaced request reappeared: {}", request);
        }
    }

    #[test]
    fn merge_is_commutative_associative_and_idempotent(history in histories()) {
        let [a, b, c] = replicas(&history);
        prop_assert_eq!(merged(&a, &b), merged(&b, &a));
        prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        prop_assert_eq!(merged(&a, &a), a);
    }

    /// Siblings behave identically whether they borrow or own their values.
    #[test]
    fn borrowed_siblings_behave_like_owned_ones(acts in acts(), number in 0usize..4) {
        let played = played(&acts);
        let [a, b, c] = &played.replicas;
        let bytes = codec::encode(a);
        let lying: SiblingsRef = codec::decode_borrowed(&bytes).expect("a valid encoding");
        prop_assert_eq!(&lying.to_owned(), a);
        prop_assert_eq!((lying.knows(b), b.knows(&lying)), (a.knows(b), b.knows(a)));
        prop_assert_eq!((lying.is_empty(), lying.is_valid()), (a.is_empty(), a.is_valid()));
        prop_assert_eq!((lying.value_bytes(), lying.last_stamp()), (a.value_bytes(), a.last_stamp()));
        let mut joined = b.clone();
        joined.join(&lying);
        prop_assert_eq!(joined, merged(a, b));
        for context in [None, Some(c.clock())] {
            let write = named(3, number as u64);
            let mut owned = a.clone();
            let dot = owned.put(write, context, Some(Bytes::from("next")));
            prop_assert_eq!(lying.after_put(write, context, Some(Bytes::from("next"))), (owned, dot));
        }
    }

    #[test]
    fn merge_returns_whether_anything_changed(history in histories()) {
        let [a, b, _] = replicas(&history);
        let mut merged = a.clone();
        let changed = merged.merge(&b);
        prop_assert_eq!(changed, merged != a);
        prop_assert_eq!(a.knows(&b), !changed);
        prop_assert!(merged.is_valid());
    }

    #[test]
    fn a_merge_never_loses_a_write_that_was_not_replaced(history in histories()) {
        let [a, b, _] = replicas(&history);
        let merged = merged(&a, &b);
        for version in a.versions() {
            let replaced = b.clock().covers(version.dot) && !b.holds(version.dot);
            prop_assert_eq!(merged.holds(version.dot), !replaced);
        }
    }
}
