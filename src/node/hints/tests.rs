//! Tests of hinted hand-off.

use core::assert_matches;

use super::*;
use crate::base::limits::SIBLINGS_MERGED_MAX;
use crate::base::sorted::SortedSet;
use crate::base::time::WallTime;
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, Dot};
use crate::member::keepers::optional;
use crate::node::testing::{Bench, ME, written};
use crate::ring::history::History;
use crate::ring::layout::Layout;

const PEER: NodeId = NodeId(2);
const OP: OpId = OpId(5);

fn hints(bench: &mut Bench) -> Hints {
    Hints::open(&mut bench.replica.store, &mut bench.disk).expect("an empty store is readable")
}

fn keep(hints: &mut Hints, bench: &mut Bench, target: NodeId, key: &Bytes) {
    bench.act(|replica, ctx| hints.on_hint((PEER, OP), target, key, &written("value"), replica, ctx));
}

#[test]
fn a_hint_is_acknowledged_only_after_a_sync_and_survives_a_restart() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let target = bench.others(&key)[0];
    keep(&mut hints, &mut bench, target, &key);
    assert_eq!((bench.sent(), hints.len()), (alloc::vec::Vec::new(), 1));
    assert_eq!(bench.sync(), [(PEER, Message::Hinted { op: OP, durable: true, beside: None })]);
    assert_eq!(self::hints(&mut bench).len(), 1);
}

#[test]
fn a_read_waits_for_a_sync_only_if_it_returns_a_hint_that_is_not_on_disk_yet() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let target = bench.others(&key)[0];
    keep(&mut hints, &mut bench, target, &key);
    let mut is_answered_at_once = |bench: &mut Bench, key: &Bytes| {
        bench.act(|replica, ctx| hints.on_fetch(PEER, OP, key, replica, ctx));
        matches!(bench.sent()[..], [(PEER, Message::Fetched { .. })])
    };
    assert!(is_answered_at_once(&mut bench, &Bytes::from("another key")));
    assert!(!is_answered_at_once(&mut bench, &key));
    assert_matches!(bench.sync()[..], [_, (PEER, Message::Fetched { .. })]);
    let write = |replica: &mut Replica, ctx: &mut Context| replica.merge(&"other".into(), &written("v"), ctx);
    bench.act(write).expect("the disk works");
    assert!(is_answered_at_once(&mut bench, &key));
}

#[test]
fn reads_of_an_unsynced_hint_do_not_pile_up_while_the_disk_hangs() {
    let mut bench = Bench::new(5);
    bench.shared.config.limits.backlog_max = 2;
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let target = bench.others(&key)[0];
    keep(&mut hints, &mut bench, target, &key);
    for op in [OpId(6), OpId(7)] {
        bench.act(|replica, ctx| hints.on_fetch(PEER, op, &key, replica, ctx));
    }
    assert_eq!(bench.sent(), [(PEER, Message::Fetched { op: OpId(7), held: Held::Refused })]);
    assert_eq!(bench.replica.waiting(), 2);
}

#[test]
fn a_handoff_is_not_reported_as_slowed_while_clients_are_unaffected() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let target = bench.others(&key)[0];
    keep(&mut hints, &mut bench, target, &key);
    bench.sync();
    for _ in 0..2 {
        bench.act(|replica, ctx| hints.round(replica, ctx));
        assert!(hints.index.is_moving());
    }
    assert!(!bench.out.facts.contains(&Fact::HandoffSlowed));
}

#[test]
fn a_full_backlog_does_not_refuse_the_duplicate_of_a_waiting_hint() {
    let mut bench = Bench::new(5);
    bench.shared.config.limits.backlog_max = 1;
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let target = bench.others(&key)[0];
    (0..2).for_each(|_| keep(&mut hints, &mut bench, target, &key));
    assert_eq!(bench.sent(), []);
    assert_eq!(bench.sync(), [(PEER, Message::Hinted { op: OP, durable: true, beside: None })]);
}

#[test]
fn hints_that_are_too_large_to_merge_are_not_sent() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    for target in bench.others(&key).into_iter().take(2) {
        let mut siblings = Siblings::default();
        for epoch in 1..=SIBLINGS_MERGED_MAX as u32 {
            siblings.write(Actor { node: target, epoch }, &Clock::EMPTY, WallTime(1), Some("v".into()));
        }
        bench.act(|replica, ctx| hints.on_hint((ME, NO_REPLY), target, &key, &siblings, replica, ctx));
    }
    bench.sync();
    bench.act(|replica, ctx| hints.on_fetch(PEER, OP, &key, replica, ctx));
    assert_eq!(
        (hints.len(), bench.sent()),
        (2, [(PEER, Message::Fetched { op: OP, held: Held::Refused })].into())
    );
}

#[test]
fn a_hint_that_does_not_fit_is_rejected() {
    let mut bench = Bench::new(5);
    bench.shared.config.limits.hints_bytes_max = 3;
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let target = bench.others(&key)[0];
    keep(&mut hints, &mut bench, target, &key);
    assert_eq!(bench.sent(), [(PEER, Message::Hinted { op: OP, durable: false, beside: None })]);
    assert!(hints.is_empty());
}

#[test]
fn at_the_limit_on_their_number_hints_are_only_displaced_or_overwritten() {
    // The long key counts twice.
    for (key, hints_max) in [(Bytes::from("key"), 1), (Bytes::new(&[b'k'; 128]), 2)] {
        let mut bench = Bench::new(5);
        bench.shared.config.limits.hints_max = hints_max;
        let mut hints = hints(&mut bench);
        bench.act(|replica, ctx| hints.on_hint((ME, NO_REPLY), PEER, &key, &written("value"), replica, ctx));
        for (target, durable) in [(NodeId(3), true), (NodeId(4), false), (NodeId(3), true)] {
            keep(&mut hints, &mut bench, target, &key);
            let replies: Vec<_> = bench.sent().into_iter().chain(bench.sync()).collect();
            assert_eq!(replies, [(PEER, Message::Hinted { op: OP, durable, beside: None })]);
            assert_eq!((hints.targets(ME, None), hints.index.weight()), ([NodeId(3)].into(), hints_max));
        }
        assert!(bench.replica.refused_hint.is_some() && !bench.act(|_, ctx| hints.has_room(ctx)));
    }
}

/// A coordinator may have acknowledged a write on the strength of a requested hint, whereas an unrequested hint
/// merely saves repair work.
#[test]
fn a_requested_hint_displaces_only_unrequested_hints() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let targets = bench.others(&key);
    bench.act(|replica, ctx| {
        hints.on_hint((ME, NO_REPLY), targets[0], &key, &written("value"), replica, ctx);
    });
    bench.shared.config.limits.hints_bytes_max = hints.index.bytes();
    for (target, durable) in [(targets[1], true), (targets[2], false)] {
        keep(&mut hints, &mut bench, target, &key);
        let replies: Vec<_> = bench.sent().into_iter().chain(bench.sync()).collect();
        assert_eq!(replies, [(PEER, Message::Hinted { op: OP, durable, beside: None })]);
        assert_eq!(hints.targets(ME, None), [targets[1]]);
    }
}

/// The coordinator of a plain write must know about all hints for the key so that it can replace their versions.
#[test]
fn the_reply_to_a_hint_describes_the_other_hints_for_the_key() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let targets = bench.others(&key);
    keep(&mut hints, &mut bench, targets[0], &key);
    bench.sync();
    let mut other = Siblings::default();
    let actor = Actor { node: PEER, epoch: 7 };
    other.write(actor, &Clock::EMPTY, WallTime(9), Some(Bytes::from("other")));
    bench.act(|replica, ctx| hints.on_hint((PEER, OP), targets[1], &key, &other, replica, ctx));
    let replies = bench.sync();
    let [(PEER, Message::Hinted { durable: true, beside: Some(beside), .. })] = replies.as_slice() else {
        panic!("{replies:?}");
    };
    assert_eq!(beside.clock(), written("value").clock());
    assert!(beside.versions().is_empty(), "the reply must not contain any values");
}

#[test]
fn a_hint_is_deleted_once_its_target_has_persisted_it() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let target = bench.others(&key)[0];
    keep(&mut hints, &mut bench, target, &key);
    bench.act(|replica, ctx| hints.round(replica, ctx));
    let sent = bench.sent();
    let [(to, Message::Store { op, .. })] = sent.as_slice() else { panic!("{sent:?}") };
    assert_eq!(*to, target);
    for (ack, left) in [(Ack::InMemory, 1), (Ack::OnDisk, 0)] {
        bench.act(|replica, ctx| hints.on_stored(*op, target, Some(ack), replica, ctx));
        assert_eq!(hints.len(), left, "{ack:?}");
    }
    assert_eq!(self::hints(&mut bench).len(), 0);
}

#[test]
fn a_hint_lost_with_a_damaged_table_is_forgotten() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let target = bench.others(&key)[0];
    let dot = Dot { actor: Actor { node: ME, epoch: 7 }, counter: 1 };
    bench.replica.numbering.numbered_as_stand_in(&key, dot);
    keep(&mut hints, &mut bench, target, &key);
    hint_store::remove(&mut bench.replica.store, target, &key, &mut bench.disk).expect("writable");
    bench.act(|replica, ctx| hints.round(replica, ctx));
    assert!(hints.is_empty());
    assert_eq!(bench.replica.numbering.invariants(hints.len()), Ok(()));
}

/// A newer layout may have made this node a replica of the key.
#[test]
fn a_hint_for_a_key_that_moved_here_is_delivered_locally() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(true));
    let replicas = bench.others(&key);
    let stranger = (2..=5)
        .map(NodeId)
        .find(|node| !replicas.contains(node))
        .expect("two of five nodes are not replicas");
    keep(&mut hints, &mut bench, stranger, &key);
    bench.act(|replica, ctx| hints.round(replica, ctx));
    assert_matches!(bench.sent().as_slice(), [(ME, Message::Store { .. })]);
}

/// A node that loses a slot may already have sent the slot's data to other nodes. The node removes its own copy
/// when the layout change completes, so a hint that arrives in the meantime would be lost.
#[test]
fn hints_for_nodes_that_lose_the_slot_go_to_all_new_replicas() {
    let mut bench = Bench::new(9);
    let before = bench.placement.layout().clone();
    let members = before.members().iter().filter(|member| member.node.0 != 2 && member.node.0 != 3);
    let mut after = Layout::new(2, 3, members.cloned().collect()).expect("a valid layout");
    after.founding = before.founding;
    let history = History::from(before).followed_by(after).expect("two layouts");
    bench.placement = Placement::during(&history, None).expect("no slot has too many replicas");
    let loses = |key: &Bytes, node| {
        !bench.placement.keeps(node, slot_of(key)) && bench.placement.owns(node, slot_of(key))
    };
    let key = (0..100_000)
        .map(|number| Bytes::from(alloc::format!("key-{number}").as_str()))
        .find(|key| !bench.placement.owns(ME, slot_of(key)) && loses(key, NodeId(2)) && loses(key, NodeId(3)))
        .expect("some slot moves away from both nodes");
    let mut hints = hints(&mut bench);
    keep(&mut hints, &mut bench, NodeId(2), &key);
    keep(&mut hints, &mut bench, NodeId(3), &key);
    bench.act(|replica, ctx| hints.round(replica, ctx));
    let to: SortedSet<NodeId> = bench.sent().into_iter().map(|(to, _)| to).collect();
    assert!(to.len() == 3 && to.iter().all(|&node| bench.placement.keeps(node, slot_of(&key))), "{to:?}");
}

#[test]
fn a_hint_waits_for_the_successor_of_its_target() {
    let mut bench = Bench::new(4);
    let first = bench.placement.layout().clone();
    let (stranger, target) = (NodeId(9), first.members()[3].node);
    let mut members = first.members().to_vec();
    members[3].node = stranger;
    let next = first.next(3, members, Vec::new()).expect("a valid layout");
    let history = History::from(first).followed_by(next).expect("two layouts");
    bench.placement = Placement::during(&history, None).expect("no slot has too many replicas");
    let placement = bench.placement.clone();
    let mut keys = (0..100).map(|number| Bytes::from(alloc::format!("k{number}").as_str()));
    let key = keys.find(|key| placement.gains(stranger, slot_of(key))).expect("one of 100");
    assert_eq!(bench.act(|_, ctx| heirs(target, &key, &placement, ctx)), None, "the successor is unknown");
}

#[test]
fn a_hint_never_goes_to_a_node_that_gains_the_slot_and_then_loses_it() {
    let mut bench = Bench::new(9);
    let first = bench.placement.layout().clone();
    let next = |version, n| {
        let mut layout = Layout::new(version, n, first.members().to_vec()).expect("a valid layout");
        layout.founding = first.founding;
        layout
    };
    let history = History::from(first.clone()).followed_by(next(2, 4)).expect("two layouts");
    let history = history.followed_by(next(3, 1)).expect("three layouts");
    bench.placement = Placement::during(&history, None).expect("no slot has too many replicas");
    let placement = bench.placement.clone();
    let mut keys = (0..1000).map(|number| Bytes::from(alloc::format!("key-{number}").as_str()));
    let key = keys
        .find(|key| placement.gains(ME, slot_of(key)) && !placement.keeps(ME, slot_of(key)))
        .expect("one of 1000");
    for &target in placement.replicas(slot_of(&key)) {
        let to = bench.act(|_, ctx| heirs(target, &key, &placement, ctx)).expect("all nodes are up");
        assert!(to.iter().all(|&to| placement.keeps(to, slot_of(&key))), "{target}: {to:?}");
    }
}

/// Any one of the replicas may have the write already.
#[test]
fn a_hint_without_a_successor_goes_to_every_replica() {
    let mut bench = Bench::new(5);
    let (key, placement) = (bench.key(false), bench.placement.clone());
    let to = bench.act(|_, ctx| heirs(NodeId(77), &key, &placement, ctx)).expect("all nodes are up");
    assert_eq!(to.to_vec(), bench.others(&key));
}

#[test]
fn a_sweep_waits_for_hints_that_were_unreadable_at_startup() {
    let mut bench = Bench::new(5);
    let key = bench.key(false);
    let target = bench.others(&key)[0];
    keep(&mut hints(&mut bench), &mut bench, target, &key);
    let table = bench.restart_without_table();
    let mut hints = hints(&mut bench);
    bench.return_table(table);
    assert!(hints.is_empty() && !hints.has_delivered(2));
    bench.act(|replica, ctx| hints.find(replica, ctx));
    assert!(hints.len() == 1 && !hints.has_delivered(2));
    bench.act(|replica, ctx| hints.forget(target, &key, replica, ctx));
    assert!(hints.has_delivered(2));
}

#[test]
fn an_unreadable_hint_is_neither_listed_nor_reported_as_absent() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let (target, slot) = (bench.others(&key)[0], slot_of(&key));
    keep(&mut hints, &mut bench, target, &key);
    bench.sync();
    let range = ListRange { from: (slot, Bytes::default()), to: crate::base::id::Slot(slot.0 + 1), max: 9 };
    let listed = |bench: &mut Bench| {
        bench.act(|replica, ctx| hints.list(&range, replica, ctx)).map(|page| page.entries.len())
    };
    assert_eq!(listed(&mut bench), Some(1));
    bench.restart_without_table();
    assert_eq!(listed(&mut bench), Some(0));
    bench.act(|replica, ctx| hints.on_fetch(PEER, OP, &key, replica, ctx));
    assert_eq!(bench.sent(), [(PEER, Message::Fetched { op: OP, held: Held::Refused })]);
}

#[test]
fn a_replica_notices_that_its_own_hint_is_unreadable() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(true));
    keep(&mut hints, &mut bench, NodeId(77), &key);
    let table = bench.restart_without_table();
    assert!(!bench.act(|replica, ctx| hints.absorb(&key, replica, ctx)));
    bench.return_table(table);
    assert!(bench.act(|replica, ctx| hints.absorb(&key, replica, ctx)));
}

#[test]
fn a_rerouted_hint_stays_until_every_recipient_has_stored_it() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    keep(&mut hints, &mut bench, NodeId(77), &key);
    bench.sync();
    bench.act(|replica, ctx| hints.round(replica, ctx));
    let left = bench.sent().into_iter().map(|(node, store)| {
        let op = store.op().expect("a hand-off expects a reply");
        bench.act(|replica, ctx| hints.on_stored(op, node, Some(Ack::OnDisk), replica, ctx));
        hints.len()
    });
    assert_eq!(left.collect::<Vec<_>>(), [1, 1, 0]);
}

/// Stores a hint for `key`, and delivers it.
fn deliver(hints: &mut Hints, bench: &mut Bench, key: &Bytes) {
    let target = bench.others(key)[0];
    keep(hints, bench, target, key);
    bench.sync();
    bench.act(|replica, ctx| hints.round(replica, ctx));
    let sent = bench.sent();
    let [(_, Message::Store { op, .. })] = sent.as_slice() else { panic!("{sent:?}") };
    bench.act(|replica, ctx| hints.on_stored(*op, target, Some(Ack::OnDisk), replica, ctx));
    bench.sync();
}

fn reports(hints: &mut Hints, bench: &mut Bench, key: &Bytes) -> bool {
    bench.act(|replica, ctx| hints.on_fetch(PEER, OP, key, replica, ctx));
    matches!(&bench.sent()[..], [(_, Message::Fetched { held: Held::Hints(kept), .. })] if !kept.is_empty())
}

#[test]
fn a_delivered_hint_is_reported_for_one_request_timeout() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    deliver(&mut hints, &mut bench, &key);
    for is_reported in [true, true, false] {
        bench.act(|replica, ctx| hints.round(replica, ctx));
        assert_eq!((hints.len(), reports(&mut hints, &mut bench, &key)), (0, is_reported));
        bench.pass(bench.shared.config.consistency.timeout.divided(2));
    }
}

#[test]
fn the_oldest_delivered_hints_make_room_for_others() {
    let mut bench = Bench::new(5);
    bench.shared.config.limits.delivered_bytes = 1_500;
    let (mut hints, keys) = (hints(&mut bench), ["a", "b", "c"].map(Bytes::from));
    keys.iter().for_each(|key| deliver(&mut hints, &mut bench, key));
    assert_eq!(keys.map(|key| reports(&mut hints, &mut bench, &key)), [false, true, true]);
}

#[test]
fn a_target_is_optional_until_a_quorum_may_rely_on_one_of_its_hints() {
    let mut bench = Bench::new(5);
    let (mut hints, key) = (hints(&mut bench), bench.key(false));
    let target = bench.others(&key)[0];
    for (op, listed) in [(NO_REPLY, optional(target)), (OP, target), (NO_REPLY, target)] {
        bench.act(|replica, ctx| hints.on_hint((PEER, op), target, &key, &written("value"), replica, ctx));
        assert_eq!(hints.targets(ME, None), [listed]);
    }
}

#[test]
fn a_required_hint_evicts_as_many_optional_ones_as_it_needs_unless_it_can_never_fit() {
    for size in [1_500, 3_000] {
        let mut bench = Bench::new(5);
        let limits = &mut bench.shared.config.limits;
        (limits.hints_bytes_max, limits.hints_dropped) = (2_000, 1);
        let (mut hints, since) = (hints(&mut bench), bench.now.wall);
        let mut keep = |key: u8, size: usize, since| {
            let (key, siblings) = (Bytes::from(&[key][..]), written(&"v".repeat(size)));
            bench.act(|replica, ctx| hints.keep(PEER, &key, &siblings, since, replica, ctx)).is_some()
        };
        let optional = (0..99).take_while(|&key| keep(key, 100, since)).count();
        assert_eq!(keep(99, size, LASTING), size < 2_000);
        assert!(if size < 2_000 { (2..optional).contains(&hints.len()) } else { hints.len() == optional });
    }
}
