//! Tests that apply planned overwrites to the copies of a key.

use std::format;
use std::ops::Range;

use super::*;
use crate::base::id::NodeId;
use crate::base::time::WallTime;
use crate::causal::dot::{Actor, Write};
use crate::causal::siblings::Siblings;
use crate::causal::types::view::View;

const VALUE: usize = 128 << 10;

fn names(numbers: Range<usize>, width: usize) -> impl Iterator<Item = Bytes> {
    numbers.map(move |number| format!("{number:0width$}").as_str().into())
}

fn set(numbers: Range<usize>, width: usize) -> Content {
    Content::Set(names(numbers, width).collect())
}

fn hash(numbers: Range<usize>, width: usize, leaf: &Leaf) -> Content {
    Content::Map(names(numbers, width).map(|name| (name, leaf.clone())).collect())
}

fn text(value: &str) -> Leaf {
    Leaf::Register(value.into())
}

fn plan(old: &Content, next: &Content) -> Vec<Vec<Edit>> {
    let Overwrite { early, requests } = Overwrite::plan(old, next, VALUE).expect("the value fits");
    [early, requests].concat()
}

fn apply(mut key: Siblings, node: u64, requests: &[Vec<Edit>]) -> Siblings {
    let actor = Actor { node: NodeId(node), epoch: 0 };
    for edits in requests {
        assert!(edits_are_valid(edits, 2 * VALUE));
        key.edit(Write { actor, above: 0, stamp: WallTime(node), id: None }, edits).expect("the types match");
        assert!(key.value_bytes() <= 2 * VALUE);
    }
    key
}

fn stored(content: &Content) -> Siblings {
    apply(Siblings::default(), 1, &plan(&Content::Nothing, content))
}

fn shown(key: &Siblings) -> Content {
    match key.holds_all().first().and_then(|&holds| key.view(holds)) {
        Some(View::Map(fields)) => Content::Map(fields),
        Some(View::Leaf(Leaf::Set(members))) => Content::Set(members),
        _ => Content::Nothing,
    }
}

fn has_all(key: &Siblings, content: &Content) -> bool {
    let held = elements(&shown(key));
    elements(content).keys().all(|name| held.contains_key(name))
}

#[test]
fn one_of_two_racing_overwrites_keeps_all_its_elements() {
    for [old, x, y] in [
        [0..2, 0..1, 1..2].map(|numbers| set(numbers, 3)),
        [0..2, 0..1, 1..2].map(|numbers| hash(numbers, 3, &text("1"))),
        [1..259, 0..130, 130..260].map(|numbers| set(numbers, 3)),
    ] {
        let (start, one, other) = (stored(&old), plan(&old, &x), plan(&old, &y));
        for at in 0..=one.len() {
            let key = apply(apply(apply(start.clone(), 2, &one[..at]), 3, &other), 2, &one[at..]);
            assert!(has_all(&key, &x) || has_all(&key, &y), "{at}");
        }
        let mut key = apply(start.clone(), 2, &one);
        key.merge(&apply(start, 3, &other));
        assert!(has_all(&key, &x) && has_all(&key, &y));
    }
}

#[test]
fn an_overwrite_is_complete_even_if_the_old_value_has_just_been_deleted() {
    let [old, next] = [0..2, 1..3].map(|numbers| hash(numbers, 1, &text("1")));
    assert_eq!(shown(&apply(Siblings::default(), 2, &plan(&old, &next))), next);
}

#[test]
fn concurrent_copies_of_a_counter_do_not_add_up() {
    let requests = plan(&Content::Nothing, &hash(0..1, 1, &Leaf::Counter(5)));
    let [mut key, other] = [2, 3].map(|node| apply(Siblings::default(), node, &requests));
    key.merge(&other);
    assert_eq!(shown(&key), hash(0..1, 1, &text("5")));
}

#[test]
fn readers_always_find_the_key_and_the_common_elements() {
    let (long, nested) = (text(&"x".repeat(2000)), |numbers| Leaf::Set(names(numbers, 3).collect()));
    let halves = |first: &Leaf, second: &Leaf| {
        let leaves = [first, second].into_iter().flat_map(|leaf| vec![leaf.clone(); 100]);
        Content::Map(names(0..200, 3).zip(leaves).collect())
    };
    for (old, next) in [
        (set(0..200, 3), set(200..400, 3)),
        (set(0..200, 1000), set(199..399, 1000)),
        (halves(&text("1"), &long), halves(&long, &text("1"))),
        (hash(0..200, 1000, &text("1")), hash(0..200, 1000, &Leaf::Counter(2))),
        (hash(0..1, 1, &nested(0..300)), hash(0..1, 1, &nested(1..301))),
        (hash(0..1, 1, &nested(0..2)), hash(0..1, 1, &text("1"))),
        (hash(0..1, 1, &text("1")), hash(0..1, 1, &nested(0..2))),
    ] {
        let (mut key, before, after) = (stored(&old), elements(&old), elements(&next));
        for request in plan(&old, &next).chunks(1) {
            key = apply(key, 2, request);
            let held = elements(&shown(&key));
            assert!(!held.is_empty());
            assert!(before.keys().all(|name| held.contains_key(name) || !after.contains_key(name)));
        }
        assert_eq!(shown(&key), next);
    }
}

#[test]
fn the_records_of_old_counters_need_room_only_beside_a_counter() {
    let old = hash(0..3000, 16, &Leaf::Counter(1));
    let fits = |numbers| Overwrite::plan(&old, &hash(numbers, 16, &text("v")), VALUE).is_ok();
    assert_eq!([fits(3000..4200), fits(2999..4200)], [true, false]);
}
