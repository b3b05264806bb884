//! Tests for convergent types: examples, regressions, and checks of the merge laws on random edits.

use super::*;
use crate::base::id::NodeId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::WallTime;
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, last_before};
use crate::causal::types::part::{Cleared, Counted, RECENT_MAX, Step};
use crate::causal::types::view::{Leaf, View};
use alloc::string::ToString;
use alloc::vec;
use proptest::prelude::*;

fn actor(node: u64) -> Actor {
    Actor { node: NodeId(node), epoch: 0 }
}

fn by(node: u64) -> Write {
    Write { actor: actor(node), above: 0, stamp: WallTime(node), id: None }
}

fn top(update: Update) -> [Edit; 1] {
    [Edit { field: None, update }]
}

fn at(field: &str, update: Update) -> [Edit; 1] {
    [Edit { field: Some(Bytes::from(field)), update }]
}

fn edit(siblings: &mut Siblings, write: Write, edits: &[Edit]) -> i64 {
    siblings.edit(write, edits).expect("the edit should succeed").result
}

fn merged(a: &Siblings, b: &Siblings) -> Siblings {
    let mut merged = a.clone();
    merged.merge(b);
    merged
}

fn shown(siblings: &Siblings) -> Option<View> {
    let holds = siblings.holds_all();
    assert!(holds.len() <= 1, "{holds:?}");
    siblings.view(*holds.first()?)
}

fn set(members: &[&str]) -> Option<View> {
    Some(View::Leaf(Leaf::Set(members.iter().map(|&member| Bytes::from(member)).collect())))
}

fn counter(value: i64) -> Option<View> {
    Some(View::Leaf(Leaf::Counter(value)))
}

#[test]
fn a_deleted_count_stays_deleted_if_a_replica_sweeps_the_delete_before_the_next_increment_arrives() {
    let mut own = Siblings::default();
    edit(&mut own, by(1), &top(Update::Count(5)));
    own.put(by(2), None, None);
    let next_series = Write { above: last_before(1), ..by(1) };
    assert_eq!(edit(&mut own, next_series, &top(Update::Count(1))), 1);
    assert_eq!(shown(&merged(&own, &Siblings::missing(1))), counter(1));
}

#[test]
fn a_deleted_count_is_not_subtracted_from_a_count_that_began_after_a_sweep() {
    let later = |node| Write { above: last_before(1), ..by(node) };
    let mut own = Siblings::default();
    edit(&mut own, by(1), &at("count", Update::Count(5)));
    own.put(by(2), None, None);
    let mut unswept = own.clone();
    edit(&mut own, later(1), &at("other", Update::Assign(Bytes::from("x"))));
    own.merge(&Siblings::missing(1));
    edit(&mut own, later(1), &at("count", Update::Count(1)));
    unswept.put(later(2), None, None);
    assert_eq!(merged(&own, &unswept).counted(&at("count", Update::Count(0))[0]), 1);
}

#[test]
fn a_duplicate_is_subtracted_once_whether_a_delete_precedes_or_follows_its_withdrawal() {
    let request = |node, number| Write { id: Some(RequestId { client: 7, number }), ..by(node) };
    let [mut first, mut retry] = <[Siblings; 2]>::default();
    edit(&mut first, request(1, 0), &top(Update::Count(500)));
    edit(&mut retry, request(2, 0), &top(Update::Count(500)));
    retry.merge(&first);
    let mut deleted = retry.clone();
    deleted.put(by(3), None, None);
    assert_eq!(edit(&mut retry, by(2), &top(Update::Count(1))), 501);
    retry.merge(&deleted);
    assert_eq!(shown(&retry), counter(1));
    for number in 1..=3 * RECENT_MAX as u64 {
        assert_eq!(edit(&mut retry, request(2, number), &top(Update::Count(0))), 1);
    }
    deleted.merge(&retry);
    deleted.put(by(3), None, None);
    edit(&mut retry, by(2), &top(Update::Count(20)));
    assert_eq!(shown(&merged(&retry, &deleted)), counter(20));
}

#[test]
fn all_concurrent_increments_are_counted() {
    let mut a = Siblings::default();
    assert_eq!(edit(&mut a, by(1), &top(Update::Count(5))), 5);
    let mut b = a.clone();
    assert_eq!(edit(&mut a, by(1), &top(Update::Count(-2))), 3);
    assert_eq!(edit(&mut b, by(2), &top(Update::Count(10))), 15);
    assert_eq!(shown(&merged(&a, &b)), counter(13));
    assert_eq!(merged(&a, &b).parts().len(), 2, "each actor should have exactly one part");
}

#[test]
fn an_overflowing_increment_is_rejected_and_changes_nothing() {
    let mut a = Siblings::default();
    edit(&mut a, by(1), &top(Update::Count(i64::MAX)));
    let before = a.clone();
    assert_eq!(a.edit(by(2), &top(Update::Count(1))), Err(EditError::Overflow));
    assert_eq!(a, before);
}

/// Without a record of the deleted totals, the deleted count would reappear: an actor that has not received the delete
/// keeps incrementing and writes a part that carries its entire running total.
#[test]
fn a_delete_removes_observed_increments_and_keeps_concurrent_ones() {
    let mut a = Siblings::default();
    edit(&mut a, by(1), &top(Update::Count(10)));
    let mut deleted = a.clone();
    deleted.put(by(2), Some(a.clock()), None);
    assert_eq!(shown(&deleted), None);
    edit(&mut a, by(1), &top(Update::Count(1)));
    let both = merged(&a, &deleted);
    assert_eq!(shown(&both), counter(1));
    // Later increments, even those from the actor whose part was deleted, are added to the merged value.
    let mut next = both.clone();
    assert_eq!(edit(&mut next, by(1), &top(Update::Count(3))), 4);
    let mut restarted = deleted.clone();
    assert_eq!(edit(&mut restarted, by(1), &top(Update::Count(7))), 7);
    // Two concurrent deletes subtract the same total only once.
    let mut again = a.clone();
    again.put(by(3), Some(a.clock()), None);
    assert_eq!(shown(&merged(&again, &deleted)), None);
    assert_eq!(edit(&mut merged(&again, &deleted), by(2), &top(Update::Count(2))), 2);
}

#[test]
fn an_add_wins_over_a_concurrent_removal_and_a_removal_leaves_no_part() {
    let mut a = Siblings::default();
    let three = ["x", "y", "z"].map(|m| Edit { field: None, update: Update::Add(Bytes::from(m)) });
    assert_eq!(edit(&mut a, by(1), &three), 3);
    assert_eq!(edit(&mut a, by(1), &three[..1]), 0, "an existing member should not count as added");
    let mut b = a.clone();
    assert_eq!(edit(&mut b, by(2), &top(Update::TakeOut(Bytes::from("x")))), 1);
    assert_eq!(edit(&mut b, by(2), &top(Update::TakeOut(Bytes::from("y")))), 1);
    assert_eq!(b.parts().len(), 1);
    edit(&mut a, by(1), &top(Update::Add(Bytes::from("x"))));
    assert_eq!(shown(&merged(&a, &b)), set(&["x", "z"]));
    let old = merged(&b, &merged(&a, &b));
    assert_eq!(shown(&old), set(&["x", "z"]), "a removed member must not reappear");
}

#[test]
fn a_register_returns_the_last_write_and_a_new_write_replaces_all_values() {
    let mut a = Siblings::default();
    edit(&mut a, by(1), &top(Update::Assign(Bytes::from("first"))));
    let mut b = a.clone();
    edit(&mut a, by(1), &top(Update::Assign(Bytes::from("early"))));
    edit(&mut b, by(2), &top(Update::Assign(Bytes::from("late"))));
    let mut both = merged(&a, &b);
    assert_eq!(shown(&both), Some(View::Leaf(Leaf::Register(Bytes::from("late")))));
    edit(&mut both, by(1), &top(Update::Assign(Bytes::from("new"))));
    assert_eq!(both.parts().len(), 1);
}

#[test]
fn map_fields_of_all_three_types_can_be_added_and_deleted() {
    let mut map = Siblings::default();
    assert_eq!(edit(&mut map, by(1), &at("hits", Update::Count(2))), 2);
    assert_eq!(edit(&mut map, by(1), &at("tags", Update::Add(Bytes::from("new")))), 1);
    assert_eq!(edit(&mut map, by(1), &at("name", Update::Assign(Bytes::from("n")))), 1);
    assert_eq!(edit(&mut map, by(1), &at("name", Update::Assign(Bytes::from("m")))), 0);
    let fields = vec![
        (Bytes::from("hits"), Leaf::Counter(2)),
        (Bytes::from("name"), Leaf::Register(Bytes::from("m"))),
        (Bytes::from("tags"), Leaf::Set(vec![Bytes::from("new")])),
    ];
    assert_eq!(shown(&map), Some(View::Map(fields)));
    for field in ["hits", "tags", "name"] {
        assert_eq!(edit(&mut map, by(2), &at(field, Update::Clear)), 1);
        assert_eq!(edit(&mut map, by(2), &at(field, Update::Clear)), 0);
    }
    assert_eq!(shown(&map), None);
    assert_eq!(edit(&mut map, by(1), &at("hits", Update::Count(1))), 1, "the counter should start at zero");
}

#[test]
fn an_edit_of_the_wrong_type_is_rejected() {
    let mut a = Siblings::default();
    edit(&mut a, by(1), &top(Update::Count(1)));
    let holds = Holds::Leaf(Kind::Counter);
    assert_eq!(a.edit(by(1), &top(Update::Add(Bytes::from("m")))), Err(EditError::Type { holds }));
    assert_eq!(a.edit(by(1), &at("f", Update::Count(1))), Err(EditError::Type { holds }));
    let mut plain = Siblings::default();
    plain.put(by(2), Some(&Clock::EMPTY), Some(Bytes::from("v")));
    let holds = Holds::Plain;
    assert_eq!(plain.edit(by(2), &top(Update::Count(1))), Err(EditError::Type { holds }));
    let mut mixed = merged(&a, &plain);
    assert_eq!(mixed.holds_all().into_iter().collect::<Vec<_>>(), [Holds::Plain], "the text should win");
    assert!(mixed.edit(by(3), &top(Update::Count(1))).is_err());
    mixed.put(by(3), None, Some(Bytes::from("w")));
    assert_eq!(
        mixed.holds_all().into_iter().collect::<Vec<_>>(),
        [Holds::Plain],
        "a plain write should replace everything"
    );
    let mut map = Siblings::default();
    edit(&mut map, by(1), &at("f", Update::Add(Bytes::from("m"))));
    let holds = Holds::Leaf(Kind::Set);
    assert_eq!(map.edit(by(1), &at("f", Update::Assign(Bytes::from("v")))), Err(EditError::Type { holds }));
}

#[test]
fn a_counter_starts_from_an_assigned_integer() {
    let mut plain = Siblings::default();
    plain.put(by(1), None, Some(Bytes::from("5")));
    let mut other = plain.clone();
    assert_eq!(edit(&mut plain, by(1), &top(Update::Count(1))), 6);
    assert_eq!(edit(&mut other, by(2), &top(Update::Count(10))), 15);
    assert_eq!(shown(&merged(&plain, &other)), counter(16), "the integer should be counted once");
    plain.put(by(1), None, Some(Bytes::from("0")));
    assert_eq!(edit(&mut plain, by(1), &top(Update::Count(-1))), -1, "the put should replace the counter");
    plain.put(by(1), None, Some(Bytes::from(i64::MAX.to_string().as_str())));
    assert_eq!(plain.edit(by(1), &top(Update::Count(1))), Err(EditError::Overflow));

    let mut map = Siblings::default();
    let hits = |update: Update| at("hits", update);
    assert_eq!(edit(&mut map, by(1), &hits(Update::Assign(Bytes::from("7")))), 1);
    assert_eq!(edit(&mut map, by(2), &hits(Update::Count(1))), 8);
    assert_eq!(
        edit(&mut map, by(1), &hits(Update::Assign(Bytes::from("text")))),
        0,
        "an existing field should not count as added"
    );
    assert_eq!(
        shown(&map),
        Some(View::Map(vec![("hits".into(), Leaf::Register("text".into()))])),
        "the assignment should replace the counter"
    );
    let holds = Holds::Leaf(Kind::Register);
    assert_eq!(map.edit(by(2), &hits(Update::Count(1))), Err(EditError::Type { holds }));
}

fn request(write: Write, number: u64) -> Write {
    Write { id: Some(RequestId { client: 7, number }), ..write }
}

fn adds(members: &[&str]) -> Vec<Edit> {
    members.iter().map(|&member| Edit { field: None, update: Update::Add(Bytes::from(member)) }).collect()
}

/// Regression: the first attempt to add some members survived only on an isolated replica. The second attempt was
/// acknowledged, and one of the members was then removed.
#[test]
fn a_member_added_by_two_attempts_does_not_reappear_after_its_removal() {
    let mut alone = Siblings::default();
    let mut others = Siblings::default();
    edit(&mut alone, request(by(1), 1), &adds(&["x", "y", "z"]));
    edit(&mut others, request(by(2), 1), &adds(&["x", "y", "z"]));
    assert_eq!(shown(&merged(&alone, &others)), set(&["x", "y", "z"]));
    assert_eq!(edit(&mut others, by(2), &top(Update::TakeOut(Bytes::from("y")))), 1);
    let both = merged(&alone, &others);
    assert_eq!(shown(&both), set(&["x", "z"]), "each edit should be paired with its own duplicate");
    assert_eq!(both, merged(&others, &alone));
}

/// The first attempt replaced an earlier addition of the same member. Another replica coordinated both the second
/// attempt and the removal without having seen the earlier addition. The removal did not cover that addition, so the
/// member remains.
#[test]
fn an_attempt_that_replaced_an_unseen_addition_is_kept() {
    let mut alone = Siblings::default();
    let mut others = Siblings::default();
    edit(&mut alone, by(1), &adds(&["x"]));
    edit(&mut alone, request(by(1), 1), &adds(&["x"]));
    edit(&mut others, request(by(2), 1), &adds(&["x"]));
    edit(&mut others, by(2), &top(Update::TakeOut(Bytes::from("x"))));
    assert_eq!(shown(&merged(&alone, &others)), set(&["x"]));
}

/// The first coordinator applied the increment and was then cut off, so the client retried through another coordinator.
#[test]
fn an_increment_applied_by_two_actors_is_counted_once() {
    let mut a = Siblings::default();
    edit(&mut a, request(by(1), 1), &top(Update::Count(5)));
    let mut b = Siblings::default();
    edit(&mut b, request(by(2), 1), &top(Update::Count(5)));
    edit(&mut b, request(by(2), 2), &top(Update::Count(100)));
    let both = merged(&a, &b);
    assert_eq!(shown(&both), counter(105));
    // The actor with the larger identifier subtracts the increment from its total. The other actor keeps the increment.
    let (mut larger, mut smaller) = (both.clone(), both.clone());
    assert_eq!(edit(&mut larger, by(2), &top(Update::Count(1))), 106);
    assert_eq!(edit(&mut smaller, by(1), &top(Update::Count(1000))), 1105);
    assert_eq!(shown(&merged(&larger, &smaller)), counter(1106));
}

#[test]
fn an_actor_forgets_its_oldest_requests_unless_they_were_counted_twice() {
    let mut a = Siblings::default();
    let mut b = Siblings::default();
    edit(&mut b, request(by(2), 0), &top(Update::Count(1)));
    for number in 0..2 * RECENT_MAX as u64 {
        edit(&mut a, request(by(1), number), &top(Update::Count(1)));
        a.merge(&b);
    }
    assert_eq!(shown(&a), counter(2 * RECENT_MAX as i64));
    let id = |number| RequestId { client: 7, number };
    assert!(a.coordinated(id(0)).is_some() && a.coordinated(id(1)).is_none());
    assert!(a.is_valid());
}

fn edits() -> impl Strategy<Value = Edit> {
    let bytes = || (0u8..3).prop_map(|byte| Bytes::new(&[byte]));
    let update = prop_oneof![
        (-5i64..5).prop_map(Update::Count),
        bytes().prop_map(Update::Add),
        bytes().prop_map(Update::TakeOut),
        bytes().prop_map(Update::Assign),
    ];
    // Each field's name is the first letter of its type, except for `any`, which replicas may create with different
    // types.
    let field = |update: &Update| match update {
        Update::Count(_) => "c",
        Update::Add(_) | Update::TakeOut(_) => "s",
        _ => "r",
    };
    (update, 0u8..8).prop_map(move |(update, odd)| match odd {
        0 => Edit { field: Some(Bytes::from(field(&update))), update: Update::Clear },
        1 => Edit { field: Some(Bytes::from("any")), update },
        _ => Edit { field: Some(Bytes::from(field(&update))), update },
    })
}

#[derive(Clone, Debug)]
enum Act {
    Edit(usize, Edit, Option<u64>),
    Delete(usize),
    Merge(usize, usize),
}

fn acts() -> impl Strategy<Value = Vec<Act>> {
    let act = prop_oneof![
        4 => (0usize..3, edits(), proptest::option::of(0u64..6)).prop_map(|(at, edit, id)| Act::Edit(at, edit, id)),
        1 => (0usize..3).prop_map(Act::Delete),
        3 => (0usize..3, 0usize..3).prop_map(|(at, from)| Act::Merge(at, from)),
    ];
    proptest::collection::vec(act, 0..30)
}

fn replicas(acts: &[Act]) -> [Siblings; 3] {
    let mut replicas = [Siblings::default(), Siblings::default(), Siblings::default()];
    for (step, act) in acts.iter().enumerate() {
        let write = |at: usize, id: Option<u64>| Write {
            actor: actor(at as u64),
            above: 0,
            stamp: WallTime(step as u64 % 5),
            id: id.map(|number| RequestId { client: 1, number }),
        };
        match act {
            Act::Edit(at, edit, id) => {
                let _refused = replicas[*at].edit(write(*at, *id), core::slice::from_ref(edit));
            }
            Act::Delete(at) => {
                replicas[*at].put(write(*at, None), None, None);
            }
            Act::Merge(at, from) => {
                let source = replicas[*from].clone();
                replicas[*at].merge(&source);
            }
        }
    }
    replicas
}

/// Returns the edits of a long request for either a hash or a set. They leave most of its elements alone.
fn long_request() -> impl Strategy<Value = Vec<Edit>> {
    let of_member = |(member, adds): (&str, bool)| Edit {
        field: None,
        update: if adds { Update::Add(member.into()) } else { Update::TakeOut(member.into()) },
    };
    let members = (proptest::sample::select(&["a", "b"][..]), any::<bool>()).prop_map(of_member);
    let fields = edits().prop_filter("one field stays", |edit| edit.field != Some("r".into()));
    prop_oneof![
        proptest::collection::vec(members, LONG_REQUEST),
        proptest::collection::vec(
            fields.prop_filter("one type", |it| it.field != Some("any".into())),
            LONG_REQUEST
        ),
    ]
}

proptest! {
    #[test]
    fn a_long_request_has_the_same_effect_as_its_edits_one_by_one(
        acts in acts(),
        is_set: bool,
        request in long_request(),
    ) {
        let [mut whole, ..] = replicas(if is_set { &[] } else { &acts });
        for member in ["c", "a", "d", "b"].into_iter().filter(|_| is_set) {
            edit(&mut whole, by(2), &top(Update::Add(member.into())));
        }
        let mut stepwise = whole.clone();
        let results = request.chunks(1).map(|edit| stepwise.edit(by(1), edit).map(|edited| edited.dot));
        let expected = results.reduce(Result::and).expect("the request has edits");
        prop_assert_eq!(whole.edit(by(1), &request).map(|edited| edited.dot), expected);
        prop_assert!(expected.is_err() || whole == stepwise);
    }

    #[test]
    fn merge_is_commutative_associative_and_idempotent(acts in acts()) {
        let [a, b, c] = replicas(&acts);
        prop_assert_eq!(merged(&a, &b), merged(&b, &a));
        prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        prop_assert_eq!(merged(&a, &a), a.clone());
        let both = merged(&a, &b);
        prop_assert!(both.is_valid());
        prop_assert_eq!(a.knows(&b), both == a);
        let bytes = crate::base::codec::encode(&both);
        prop_assert_eq!(crate::base::codec::decode::<Siblings>(&bytes), Ok(both));
    }

    /// Without deletes, the value is the sum of all increments. Each request is counted once, regardless of merge
    /// order.
    #[test]
    fn a_counter_is_the_sum_of_its_increments(
        steps in proptest::collection::vec((0usize..3, 0u64..20, 0usize..3), 0..40),
    ) {
        let mut replicas = [Siblings::default(), Siblings::default(), Siblings::default()];
        let mut asked = crate::base::sorted::SortedMap::new();
        for (at, number, from) in steps {
            // All attempts at a request apply the same increment, so the amount depends only on the request number.
            let step = number as i64 * 7 - 60;
            let id = RequestId { client: 1, number };
            if replicas[at].coordinated(id).is_none() {
                let write = Write { actor: actor(at as u64), above: 0, stamp: WallTime(0), id: Some(id) };
                edit(&mut replicas[at], write, &top(Update::Count(step)));
            }
            asked.insert(number, step);
            let source = replicas[from].clone();
            replicas[at].merge(&source);
        }
        let [a, b, c] = replicas;
        let all = merged(&merged(&a, &b), &c);
        let sum: i64 = asked.values().sum();
        prop_assert_eq!(shown(&all), if asked.is_empty() { None } else { counter(sum) });
    }

    /// A member remains until every request that added it has been undone. A removal undoes a request if the removal's
    /// coordinator has seen either the request's part or a part that replaced it.
    #[test]
    fn no_member_disappears_unless_it_was_removed(
        acts in proptest::collection::vec((0usize..3, 0u64..5, any::<bool>(), 0usize..3), 0..40),
    ) {
        let member = Bytes::from("x");
        let mut replicas = [Siblings::default(), Siblings::default(), Siblings::default()];
        // `adds` maps each addition to the requests that its part represents. `removals` maps each removal to the
        // requests that it undid.
        let mut adds: SortedMap<Dot, SortedSet<u64>> = SortedMap::new();
        let mut removals: SortedMap<Dot, SortedSet<u64>> = SortedMap::new();
        for (at, number, takes_out, from) in acts {
            let replica = &mut replicas[at];
            let held: SortedSet<u64> = replica.parts().iter().flat_map(|part| adds[&part.dot].clone()).collect();
            if takes_out {
                let dot = replica.edit(by(at as u64), &top(Update::TakeOut(member.clone()))).expect("a set").dot;
                removals.insert(dot, held);
            } else if replica.coordinated(RequestId { client: 7, number }).is_none() {
                let write = request(by(at as u64), number);
                let dot = replica.edit(write, &top(Update::Add(member.clone()))).expect("a set").dot;
                adds.insert(dot, held.into_iter().chain([number]).collect());
            }
            let source = replicas[from].clone();
            replicas[at].merge(&source);
        }
        let [a, b, c] = replicas;
        let all = merged(&merged(&a, &b), &c);
        let known = |(dot, numbers): (&Dot, &SortedSet<u64>)| all.clock().covers(*dot).then(|| numbers.clone());
        let added: SortedSet<u64> = adds.iter().filter_map(known).flatten().collect();
        let removed: SortedSet<u64> = removals.iter().filter_map(known).flatten().collect();
        prop_assert!(added.is_subset(&removed) || !all.parts().is_empty(), "{:?}", all);
    }

    /// A part's weight is an upper bound on its encoded size.
    #[test]
    fn a_part_is_never_larger_than_its_weight(
        node in any::<u64>(), epoch in any::<u32>(), n in 1..u64::MAX, steps in 0usize..9, total in any::<i64>(),
    ) {
        let dot = Dot { actor: Actor { node: NodeId(node), epoch }, counter: n };
        let id = RequestId { client: node, number: u64::MAX - u64::from(epoch) };
        let step = Step { counter: n, id, by: total };
        let total = i128::from(total) << 36;
        let counted = Counted { total, recent: vec![step; steps] };
        let cleared = Cleared { actor: dot.actor, upto: n, total };
        for content in [PartContent::Counted(counted), PartContent::Cleared(vec![cleared; steps])] {
            let part = TypedPart { dot, stamp: WallTime(node), field: Some(Bytes::new(&[0; 300])), content };
            prop_assert!(crate::base::codec::encode(&part).len() <= part.weight());
        }
    }
}

#[test]
fn a_replica_reports_concurrent_increments_when_an_increment_arrives_out_of_order() {
    let (mut first, mut other) = (Siblings::default(), Siblings::default());
    edit(&mut first, by(1), &top(Update::Count(1)));
    edit(&mut other, by(2), &top(Update::Count(10)));
    let mut second = first.clone();
    edit(&mut second, by(1), &top(Update::Count(2)));
    let beside =
        merged(&other, &second).beside(&first).expect("the first increment has not seen the other actor");
    let result = first.counted_with(&beside, first.parts()[0].dot, &top(Update::Count(1))[0]);
    assert_eq!(result, 11, "the result must include the other actor's increment but not the later one");
}

#[test]
fn an_increment_returns_its_own_sum_although_a_delete_has_overtaken_its_acknowledgement() {
    let (mut first, increment) = (Siblings::default(), top(Update::Count(7)));
    edit(&mut first, by(1), &increment);
    let mut later = first.clone();
    later.put(by(1), None, None);
    edit(&mut later, by(1), &top(Update::Count(2)));
    assert_eq!(first.counted_with(&later, first.parts()[0].dot, &increment[0]), 7);
}
