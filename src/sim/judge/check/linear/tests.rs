use std::format;
use std::string::String;
use std::vec;
use std::vec::Vec;

use proptest::prelude::*;

use super::search::{Answer, Object, Span, search};
use super::*;
use crate::base::id::{NodeId, RequestId};
use crate::base::limits::DONE_MAX;
use crate::base::rng::Stream;
use crate::base::sorted::OrderBy;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::{Actor, Dot};
use crate::sim::judge::check::judgement::Held;
use crate::sim::world::operation::Kind;

const CLUSTER: ClusterId = ClusterId(1);

/// Returns an operation by `client` that starts at `start` and ends at `end`. An `end` of 0 means no response.
///
/// `what` describes the operation in one of these forms: `put 1`, `del`, `get` (returns nothing), `get 1 2`, `cas 1 2`,
/// or `cas - 1` (expects no value).
fn operation(client: u32, what: &str, start: u64, end: u64) -> Operation {
    let words: Vec<&str> = what.split(' ').collect();
    let value = |word: &&str| Bytes::from(*word);
    let (kind, written, expected, result) = match words[..] {
        ["put", new] => (Kind::Put, Some(new), None, End::Done),
        ["del"] => (Kind::Delete, None, None, End::Done),
        ["cas", "-", new] => (Kind::Cas, Some(new), Some(None), End::Done),
        ["cas", old, new] => (Kind::Cas, Some(new), Some(Some(old)), End::Done),
        _ => {
            let values = words[1..].iter().map(value).collect();
            (
                Kind::Get,
                None,
                None,
                End::Found {
                    values,
                    context: Bytes::default(),
                    sources: Default::default(),
                    is_deleted: false,
                },
            )
        }
    };
    Operation {
        lifetime: None,
        client,
        kind,
        key: Bytes::from("k"),
        is_strong: false,
        value: written.map(Bytes::from),
        expected: expected.map(|old| old.map(Bytes::from)),
        context: None,
        request: None,
        node: 1,
        due: Instant(start),
        start: Instant(start),
        end: (end > 0).then_some(Instant(end)),
        result: if end > 0 { result } else { End::Silence },
    }
}

fn held(history: &[Operation]) -> Held {
    judge(CLUSTER, history).held
}

fn held_of(lines: &[Line]) -> Held {
    let history: Vec<Operation> =
        lines.iter().map(|&(client, what, start, end)| operation(client, what, start, end)).collect();
    held(&history)
}

/// A client, its operation, and the operation's start and end times.
type Line = (u32, &'static str, u64, u64);

/// Histories with known verdicts. The first two are from the introduction to the Porcupine checker (Athalye); the
/// others are classic test cases.
const KNOWN: &[(&str, Held, &[Line])] = &[
    (
        "only one of two concurrent reads sees the write",
        Held::Holds,
        &[(0, "put 0", 1, 2), (0, "put 100", 10, 110), (1, "get 100", 35, 85), (2, "get 0", 40, 70)],
    ),
    (
        "a read returns an older value than an earlier read",
        Held::Broken,
        &[(0, "put 0", 1, 2), (0, "put 200", 10, 110), (1, "get 200", 20, 40), (2, "get 0", 50, 100)],
    ),
    ("an empty history", Held::Holds, &[]),
    ("a stale read", Held::Broken, &[(0, "put 1", 1, 2), (0, "put 2", 3, 4), (1, "get 1", 5, 6)]),
    (
        "a stale read during the second write",
        Held::Holds,
        &[(0, "put 1", 1, 2), (0, "put 2", 3, 6), (1, "get 1", 5, 6)],
    ),
    (
        "a write that completes just as a read starts does not precede the read",
        Held::Holds,
        &[(0, "put 1", 1, 2), (0, "put 2", 3, 5), (1, "get 1", 5, 6)],
    ),
    ("a value out of thin air", Held::Broken, &[(0, "get 7", 1, 2)]),
    ("a value from the future", Held::Broken, &[(0, "get 7", 1, 2), (0, "put 7", 3, 4)]),
    (
        "two readers disagree about the order of two writes",
        Held::Broken,
        &[
            (0, "put 1", 1, 10),
            (1, "put 2", 1, 10),
            (2, "get 1", 11, 12),
            (2, "get 2", 13, 14),
            (3, "get 1", 15, 16),
        ],
    ),
    (
        "a read returns siblings even though the second write replaced the first",
        Held::Broken,
        &[(0, "put 1", 1, 2), (1, "put 2", 3, 4), (2, "get 1 2", 5, 6)],
    ),
    (
        "a deleted value that reappears",
        Held::Broken,
        &[(0, "put 1", 1, 2), (0, "del", 3, 4), (1, "get", 5, 6), (1, "get 1", 7, 8)],
    ),
    (
        "a write without a response that takes effect late",
        Held::Holds,
        &[(0, "put 1", 1, 0), (1, "put 2", 3, 4), (2, "get 2", 5, 6), (2, "get 1", 7, 8)],
    ),
    (
        "a write without a response that takes effect twice",
        Held::Broken,
        &[
            (0, "put 1", 1, 0),
            (1, "put 2", 3, 4),
            (2, "get 1", 5, 6),
            (1, "put 3", 7, 8),
            (2, "get 1", 9, 10),
        ],
    ),
    (
        "a write without a response that never takes effect",
        Held::Holds,
        &[(0, "put 1", 1, 0), (1, "get", 3, 4), (1, "get", 5, 6)],
    ),
    ("a delete without a response", Held::Holds, &[(0, "put 1", 1, 2), (1, "del", 3, 0), (2, "get", 5, 6)]),
    (
        "two swaps from the same value",
        Held::Broken,
        &[(0, "put 1", 1, 2), (1, "cas 1 2", 3, 9), (2, "cas 1 3", 3, 9)],
    ),
    (
        "a chain of swaps in reverse order",
        Held::Holds,
        &[(1, "cas 2 3", 1, 9), (2, "cas 1 2", 1, 9), (0, "cas - 1", 1, 9), (0, "get 3", 10, 11)],
    ),
    (
        "a read returns a value that a swap has replaced",
        Held::Broken,
        &[(0, "put 1", 1, 2), (1, "cas 1 2", 3, 4), (2, "get 1", 5, 6)],
    ),
    // The next two histories verify that the search distinguishes configurations that differ only in their state or
    // only in which operations have taken effect.
    (
        "a concurrent delete and put, followed by a read of the value",
        Held::Holds,
        &[(0, "put 1", 1, 9), (1, "del", 1, 10), (2, "get 1", 11, 12)],
    ),
    (
        "a concurrent delete and put, after which a read and a swap that expects no value both succeed",
        Held::Holds,
        &[(0, "put 1", 1, 9), (1, "del", 1, 8), (3, "get 1", 1, 20), (2, "cas - 5", 10, 12)],
    ),
];

#[test]
fn histories_with_known_verdicts_are_judged_correctly() {
    for (story, expected, lines) in KNOWN {
        assert_eq!(held_of(lines), *expected, "{story}");
    }
}

/// With contexts, concurrent versions coexist as siblings, and the single-copy model returns all of them.
#[test]
fn contexts_determine_what_a_write_replaces() {
    let dot = |counter| Dot { actor: Actor { node: NodeId(1), epoch: 0 }, counter };
    let clock = |counters: &[u64]| {
        let mut clock = Clock::EMPTY;
        counters.iter().for_each(|&counter| clock.record(dot(counter)));
        context::seal(CLUSTER, b"k", &clock)
    };
    let written = |what: &str, counter: u64, context: Option<Bytes>| {
        let result = End::Written {
            dot: dot(counter),
            acks: 2,
            hints: 0,
            durable: 2,
            rounds: 1,
            context: clock(&[counter]),
            result: 0,
        };
        Operation { context, result, ..operation(0, what, counter * 10, counter * 10 + 5) }
    };
    let history = |second: Option<Bytes>, third: Option<Bytes>, found: &str| {
        let writes = [written("put a", 1, None), written("put b", 2, second), written("put c", 3, third)];
        held(&[&writes[..], &[operation(1, found, 90, 91)]].concat())
    };
    for (second, third, right) in [
        (Some(Bytes::default()), Some(Bytes::default()), "get a b c"),
        (Some(clock(&[1])), Some(Bytes::default()), "get b c"),
        (Some(clock(&[1])), Some(clock(&[1])), "get b c"),
        (Some(Bytes::default()), Some(clock(&[1, 2])), "get c"),
        (Some(Bytes::default()), None, "get c"),
    ] {
        for found in ["get a b c", "get b c", "get a c", "get c", "get b", "get"] {
            let expected = if found == right { Held::Holds } else { Held::Broken };
            assert_eq!(history(second.clone(), third.clone(), found), expected, "{right}: {found}");
        }
    }
}

/// Generates a history in which `clients` clients run `operations` operations on one key. Each operation takes effect
/// at some point between its start and its end.
fn busy(clients: u32, operations: u32, seed: u64) -> Vec<Operation> {
    let mut draws = Stream::new(seed, "test", 0);
    let mut timed = Vec::new();
    for client in 0..clients {
        let mut now = 1 + draws.below(1000);
        for number in 0..operations / clients {
            let (wait, rest) = (1 + draws.below(500), 1 + draws.below(500));
            let what = if draws.below(2) == 0 { format!("put {client}-{number}") } else { "get".into() };
            let end = if draws.below(50) == 0 && what != "get" { 0 } else { now + wait + rest };
            timed.push((now + wait, operation(client, &what, now, end)));
            now += wait + rest + 1 + draws.below(500);
        }
    }
    timed.order_by_key(|(at, operation)| (*at, operation.client));
    let mut current: Option<Bytes> = None;
    for (_, operation) in &mut timed {
        match &mut operation.result {
            End::Found { values, .. } => values.extend(current.clone()),
            // About half of the unanswered operations never take effect.
            End::Silence if operation.start.0 % 2 == 0 => {}
            _ => current = operation.value.clone(),
        }
    }
    timed.into_iter().map(|(_, operation)| operation).collect()
}

#[test]
fn ten_thousand_operations_by_sixteen_clients_on_one_key_get_a_verdict() {
    let mut history = busy(16, 10_000, 1);
    assert_eq!(held(&history), Held::Holds);
    // A read in the last quarter of the history returns a value that was overwritten much earlier.
    let is_get = |operation: &&mut Operation| operation.kind == Kind::Get;
    let old =
        history.iter().find_map(|operation| operation.value.clone().filter(|_| operation.end.is_some()));
    let read = history[7_500..].iter_mut().find(is_get).expect("half the operations are reads");
    read.result = End::Found {
        values: old.into_iter().collect(),
        context: Bytes::default(),
        sources: Default::default(),
        is_deleted: false,
    };
    let told = format!("{read}");
    let judged = judge(CLUSTER, &history);
    assert_eq!(judged.held, Held::Broken);
    assert!(judged.check.detail.contains(&told), "{} does not contain {told}", judged.check.detail);
}

#[test]
fn a_history_that_exceeds_a_limit_is_reported_as_undecided_with_the_reason() {
    let mut all: Vec<Operation> =
        (0..1100u32).map(|number| operation(number, &format!("put {number}"), 1, 0)).collect();
    all.push(operation(0, "get 7", 2, 3));
    let judged = judge(CLUSTER, &all);
    assert!(judged.held == Held::Undecided && judged.check.detail.contains("1101 operations"), "{judged:?}");

    // Twelve compare-and-sets and twelve puts are all concurrent: there are many configurations, and no valid order.
    let mut spans = Vec::new();
    let history: Vec<Operation> = (0..12u32)
        .map(|number| operation(number, &format!("cas {number} {}", number + 100), 1, 9))
        .chain((0..12).map(|number| operation(20 + number, &format!("put {number}"), 1, 9)))
        .chain([operation(50, "get x", 10, 11)])
        .collect();
    let (mut copy, read) = copy::read(CLUSTER, &history.iter().collect::<Vec<_>>());
    spans.extend(read);
    assert_eq!(search(&mut copy, &spans, 1000), Answer::TooManyPlaces { places: 1000 });
}

/// The unanswered delete must have erased the value 3, even though no read ever returned that value. If 3 had still
/// existed alongside 0, the compare-and-set that expects only 0 would have failed.
#[test]
fn a_delete_without_a_response_may_have_erased_a_value_that_was_never_read() {
    let beside = Operation {
        context: Some(context::seal(CLUSTER, b"k", &Clock::EMPTY)),
        ..operation(0, "put 0", 6, 7)
    };
    let delete = Operation { end: None, result: End::Silence, ..operation(1, "del", 1, 1) };
    let mut history = vec![beside, delete, operation(2, "cas 0 2", 13, 13), operation(3, "put 3", 2, 7)];
    assert_eq!(held(&history), Held::Holds);
    history.remove(1);
    assert_eq!(held(&history), Held::Broken);
}

/// Tries every order of every subset of the operations. This approach is slow, but it follows directly from the
/// definition of linearizability.
fn tried<O: Object>(object: &mut O, spans: &[Span<O::Op>], state: O::State, taken: &mut Vec<bool>) -> bool {
    let open = |taken: &[bool], number: usize| !taken[number] && spans[number].end.is_some();
    if !(0..spans.len()).any(|number| open(taken, number)) {
        return true;
    }
    for number in 0..spans.len() {
        let is_first = !taken[number]
            && !(0..spans.len())
                .any(|other| !taken[other] && spans[other].end.is_some_and(|end| end < spans[number].start));
        if !is_first {
            continue;
        }
        let Some(after) = object.apply(&spans[number].op, state) else { continue };
        taken[number] = true;
        let found = tried(object, spans, after, taken);
        taken[number] = false;
        if found {
            return true;
        }
    }
    false
}

/// Generates short histories with contexts, siblings, deletes and swaps. Some of them are linearizable by chance.
fn small() -> impl Strategy<Value = Vec<Operation>> {
    let one = (0u8..9, 0u64..20, 0u64..8, any::<u8>(), any::<u8>(), 0u8..10);
    proptest::collection::vec(one, 1..8).prop_map(|drawn| {
        let dot = |counter: u64| Dot { actor: Actor { node: NodeId(1), epoch: 0 }, counter };
        let clock = |mask: u8| {
            let mut clock = Clock::EMPTY;
            (0..8).filter(|bit| mask & (1 << bit) != 0).for_each(|bit| clock.record(dot(bit + 1)));
            clock
        };
        let names = |mask: u8| -> String {
            let chosen = (0..8).filter(|bit| mask & (1 << bit) != 0 && mask.count_ones() < 4);
            chosen.map(|bit| format!(" {bit}")).collect()
        };
        let mut history = Vec::new();
        for (number, &(kind, start, length, mask, sparse, luck)) in drawn.iter().enumerate() {
            let what = match kind {
                0 | 1 => format!("put {number}"),
                2 | 3 => format!("put {number} with context"),
                4 => "del".into(),
                5 => format!("cas {} {number}", mask % 4),
                6 => format!("get{}", names(mask & sparse)),
                _ => format!("get {}", mask % 6),
            };
            let mut one = operation(0, what.trim_end_matches(" with context"), start + 1, start + length + 1);
            if what.ends_with("context") {
                one.context = Some(context::seal(CLUSTER, b"k", &clock(mask & sparse)));
            }
            if one.kind == Kind::Put && luck > 1 {
                let context = context::seal(CLUSTER, b"k", &Clock::EMPTY);
                one.result = End::Written {
                    dot: dot(number as u64 + 1),
                    acks: 1,
                    hints: 0,
                    durable: 1,
                    rounds: 1,
                    context,
                    result: 0,
                };
            }
            if luck == 0 {
                (one.end, one.result) = (None, End::Silence);
            }
            history.push(one);
        }
        history
    })
}

/// Returns a history in which all `put 1` attempts share a request identifier.
fn with_retries(lines: &[Line]) -> Vec<Operation> {
    let request = Some(RequestId { client: 1, number: 1 });
    let operations = lines.iter().map(|&(client, what, start, end)| {
        let request = request.filter(|_| what == "put 1");
        Operation { request, ..operation(client, what, start, end) }
    });
    operations.collect()
}

#[test]
fn a_retried_request_takes_effect_only_once() {
    let after = |what| {
        [(0, "put 1", 1, 0), (1, "get 1", 2, 3), (1, "put 2", 4, 5), (0, "put 1", 6, 7), (1, what, 8, 9)]
    };
    assert_eq!(held(&with_retries(&after("get 2"))), Held::Holds);
    assert_eq!(held(&with_retries(&after("get 1"))), Held::Broken);
    assert_eq!(held_of(&after("get 1")), Held::Holds, "puts without an ID should be separate requests");
}

#[test]
fn a_request_may_take_effect_again_after_the_store_has_forgotten_it() {
    let twice = [(0, "put 1", 1, 0), (1, "get 1", 2, 3), (0, "put 1", 900, 901), (1, "get 1", 902, 903)];
    let mut history = with_retries(&twice);
    // The two put attempts also count towards `DONE_MAX`.
    for number in 0..DONE_MAX as u64 - 1 {
        assert_eq!(held(&history), if number == 0 { Held::Holds } else { Held::Broken });
        let delete = operation(2, "del", 10 + 2 * number, 11 + 2 * number);
        history.push(Operation { request: Some(RequestId { client: 2, number }), ..delete });
    }
    assert_eq!(held(&history), Held::Holds);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases.max(4000),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]
    #[test]
    fn the_search_agrees_with_brute_force(history in small()) {
        let all: Vec<&Operation> = history.iter().collect();
        let (mut object, spans) = copy::read(CLUSTER, &all);
        let start = object.start();
        let expected = tried(&mut object, &spans, start, &mut vec![false; spans.len()]);
        let found = search(&mut object, &spans, 1 << 20);
        prop_assert_eq!(found == Answer::Linearizable, expected, "{:?}", found);
    }
}
