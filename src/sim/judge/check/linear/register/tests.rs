use std::string::ToString;
use std::vec;

use super::*;
use crate::base::id::ClusterId;
use crate::base::time::Instant;
use crate::causal::dot::{Dot, last_before};
use crate::causal::register::ACTOR;
use crate::sim::judge::check::judgement::Held;
use crate::sim::judge::check::linear::judge;

/// An operation, its start and end times, and the revision in its response. The end time is 0 if there was no response.
///
/// An operation has one of these forms: `put a`, `del`, `incr 2 5` (adds 2 and returns 5), `get a`, or `get` (returns
/// nothing). It may have a condition (`del if 3`). The revision of a rejected operation is `NO`. `expire` and
/// `keepttl a` are also allowed, and an operation may end with an expiry time (`put a until 9`).
type Line = (&'static str, u64, u64, u64);

const NO: u64 = u64::MAX;

fn token(revision: u64) -> Bytes {
    if revision == 0 { Bytes::default() } else { Bytes::from(revision.to_string().as_str()) }
}

fn operation(&(what, start, end, revision): &Line) -> Operation {
    let (what, until) =
        what.split_once(" until ").map_or((what, None), |(what, time)| (what, time.parse().ok()));
    let (what, condition) = what.split_once(" if ").map_or((what, None), |(what, seen)| (what, Some(seen)));
    let words: Vec<&str> = what.split(' ').collect();
    let (kind, result) = match words[..] {
        ["put", _] => (Kind::Put, 0),
        ["expire"] => (Kind::Expire, 1),
        ["keepttl", _] => (Kind::KeepTtl, 0),
        ["del"] => (Kind::Delete, 1),
        ["incr", _, result] => (Kind::Incr, result.parse().expect("a number")),
        _ => (Kind::Get, 0),
    };
    let argument = words.get(1).map(|word| Bytes::from(*word));
    let context = token(revision);
    let result = match kind {
        _ if end == 0 => End::Silence,
        _ if revision == NO => End::Rejected(Some(Rejection::Changed)),
        Kind::Get => End::Found {
            values: argument.iter().cloned().collect(),
            context,
            sources: Default::default(),
            is_deleted: false,
        },
        _ => {
            let dot = Dot { actor: ACTOR, counter: revision };
            End::Written { dot, acks: 2, hints: 0, durable: 2, rounds: 1, context, result }
        }
    };
    Operation {
        client: 0,
        kind,
        key: Bytes::from("strong:k"),
        is_strong: true,
        value: argument.filter(|_| kind != Kind::Get),
        expected: None,
        context: condition.map(|seen| token(seen.parse().expect("a number"))),
        request: None,
        lifetime: until.map(|until| Lifetime::new(Instant(until), Default::default())),
        node: 1,
        due: Instant(start),
        start: Instant(start),
        end: (end > 0).then_some(Instant(end)),
        result,
    }
}

#[test]
fn histories_of_strong_keys_are_judged_correctly() {
    let swept = last_before(1);
    let stories: &[(&str, Held, &[Line])] = &[
        (
            "a write replaces the previous value",
            Held::Holds,
            &[("put a", 1, 2, 3), ("put b", 3, 4, 5), ("get b", 5, 6, 5)],
        ),
        (
            "a read returns an older revision",
            Held::Broken,
            &[("put a", 1, 2, 3), ("put b", 3, 4, 5), ("get a", 5, 6, 3)],
        ),
        ("a later write has a lower revision", Held::Broken, &[("put a", 1, 2, 5), ("put b", 3, 4, 3)]),
        ("two writes have the same revision", Held::Broken, &[("put a", 1, 9, 3), ("put b", 1, 9, 3)]),
        (
            "a condition is met",
            Held::Holds,
            &[("put a if 0", 1, 2, 3), ("del if 3", 3, 4, 5), ("put b if 0", 5, 6, 7)],
        ),
        (
            "a write ignores its condition",
            Held::Broken,
            &[("put a", 1, 2, 3), ("put b", 3, 4, 5), ("del if 3", 5, 6, 7)],
        ),
        ("a value is created twice", Held::Broken, &[("put a if 0", 1, 9, 3), ("put b if 0", 1, 9, 5)]),
        ("a write is correctly rejected", Held::Holds, &[("put a", 1, 9, 3), ("put b if 0", 1, 9, NO)]),
        ("a write is wrongly rejected", Held::Broken, &[("put a", 1, 2, 3), ("put b if 3", 3, 4, NO)]),
        (
            "an unanswered write explains a rejection",
            Held::Holds,
            &[("put a", 1, 2, 3), ("put x", 3, 0, 0), ("put b if 3", 4, 5, NO), ("put c", 6, 7, 9)],
        ),
        (
            "a later read shows that an unanswered write cannot explain a rejection",
            Held::Broken,
            &[("put a", 1, 2, 3), ("put x", 3, 0, 0), ("put b if 3", 4, 5, NO), ("get a", 6, 7, 3)],
        ),
        (
            "an unanswered delete takes effect twice",
            Held::Broken,
            &[("put a", 1, 2, 3), ("del", 1, 0, 0), ("get", 3, 4, 5), ("put b", 5, 6, 7), ("get", 7, 8, 9)],
        ),
        ("each number is issued once", Held::Holds, &[("incr 1 2", 1, 9, 5), ("incr 1 1", 1, 9, 3)]),
        ("a number is issued twice", Held::Broken, &[("incr 1 1", 1, 9, 5), ("incr 1 1", 1, 9, 3)]),
        (
            "an unanswered increment is included in the sum",
            Held::Holds,
            &[("incr 1 1", 1, 2, 3), ("incr 5 0", 3, 0, 0), ("incr 1 7", 4, 5, 9)],
        ),
        (
            "a tombstone is swept",
            Held::Holds,
            &[("put a", 1, 2, 3), ("del", 3, 4, 5), ("get", 5, 6, swept), ("put b if 5", 7, 8, NO)],
        ),
        ("a value is swept", Held::Broken, &[("put a", 1, 2, 3), ("get", 5, 6, swept)]),
    ];
    for (story, expected, lines) in stories {
        let history: Vec<Operation> = lines.iter().map(operation).collect();
        assert_eq!(judge(ClusterId(1), &history).held, *expected, "{story}");
    }
}

/// The first value expires and is swept unseen, so the tombstone that the last read returns is that of the second.
#[test]
fn an_expiry_need_not_create_the_next_known_revision() {
    let lines = [
        ("put a", 1, 2, 3),
        ("get", 5, 6, last_before(1)),
        ("put b", 7, 0, 0),
        ("get", 9, 10, last_before(1) + 9),
    ];
    let mut history: Vec<Operation> = lines.iter().map(operation).collect();
    let lifetime = Some(Lifetime { sure_until_ns: 3, over_from_ns: 4, spread_ns: 1 });
    (history[0].lifetime, history[2].lifetime) = (lifetime, lifetime);
    assert_eq!(judge(ClusterId(1), &history).held, Held::Holds);
    history.remove(2);
    assert_eq!(judge(ClusterId(1), &history).held, Held::Broken, "one value cannot expire twice");
}

/// A history from a different store may also contain keys with the strong prefix.
#[test]
fn a_strong_key_without_revisions_is_judged_as_an_ordinary_key() {
    let mut history = vec![operation(&("put a", 1, 2, 3)), operation(&("get a", 3, 4, 0))];
    history[0].result = End::Done;
    assert_eq!(judge(ClusterId(1), &history).held, Held::Holds);
}

#[test]
fn a_value_expires_at_the_time_that_was_set_last() {
    let (renewed, unanswered) = (("expire until 20", 3, 4, 5), ("expire until 20", 3, 0, 0));
    for (second, third, expected) in [
        (renewed, ("get a until 20", 15, 16, 5), Held::Holds),
        (renewed, ("get a until 10", 5, 6, 5), Held::Broken),
        (renewed, ("put b if 0", 15, 16, 9), Held::Broken),
        (renewed, ("put b if 0", 21, 22, 9), Held::Holds),
        (renewed, ("get a until 20", 21, 22, 5), Held::Broken),
        (renewed, ("expire", 15, 16, NO), Held::Broken),
        (renewed, ("expire", 21, 22, NO), Held::Holds),
        (unanswered, ("get a", 15, 16, 5), Held::Holds),
        (unanswered, ("get a until 20", 15, 16, 5), Held::Holds),
        (unanswered, ("get a until 20", 21, 22, 5), Held::Broken),
        (unanswered, ("get a until 99", 15, 16, 5), Held::Broken),
        (("get a until 10", 3, 4, 3), ("get a", 5, 6, 3), Held::Broken),
        (("get a until 10", 3, 4, 3), ("expire", 11, 12, 5), Held::Broken),
        (("get a until 10", 3, 4, 3), ("put b if 0", 11, 12, NO), Held::Broken),
        (unanswered, ("put b if 0", 15, 16, 9), Held::Holds),
        (("expire", 3, 4, 5), ("get", 21, 22, 7), Held::Broken),
        (("keepttl b", 3, 4, 5), ("get", 11, 12, 7), Held::Holds),
        (("keepttl b", 3, 4, 5), ("get b until 10", 11, 12, 5), Held::Broken),
        (("del", 3, 4, 5), ("expire", 5, 6, 7), Held::Broken),
    ] {
        let history = [("put a until 10", 1, 2, 3), second, third].map(|line| operation(&line));
        assert_eq!(judge(ClusterId(1), &history).held, expected, "{second:?}, {third:?}");
    }
}
