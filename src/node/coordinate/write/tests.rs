//! Tests of write coordination.

use core::assert_matches;

use super::*;
use crate::base::bytes::Bytes;
use crate::base::id::{ClientTag, Generation, Zone};
use crate::base::time::{Duration, WallTime};
use crate::causal::dot::{Actor, Dot, Write};
use crate::causal::types::edit::{Edit, Update};
use crate::causal::types::part::PartContent;
use crate::node::hints::Hints;
use crate::node::message::NO_REPLY;
use crate::node::replica::numbering::Certainty;
use crate::node::request::{Command, Options};
use crate::node::testing::{Bench, ME, written};
use crate::quorum::tally::Level;
use crate::ring::placement::Placement;

/// Starts a plain write while none of the key's replicas is responding, and stores this node's hint for the write.
/// Returns the write's operation number and dot.
fn stand_in(bench: &mut Bench, writes: &mut Writes, hints: &mut Hints, key: &Bytes) -> (OpId, Dot) {
    let (command, replicas) = (Command::put(Bytes::from("new"), None), bench.others(key));
    let request = Request { key: key.clone(), command, options: Options::default(), id: None };
    bench
        .act(|replica, ctx| {
            replicas.iter().for_each(|&node| {
                ctx.note_closed(node);
            });
            let placement = ctx.placement.expect("the cluster has formed");
            let route = Route { placement, slot: slot_of(key), zone: &Zone("z".into()) };
            let asker = Asker::Client(ClientTag(1));
            writes.begin_as_stand_in(asker, &route, &request, &Consistency::default(), replica, ctx)
        })
        .expect("a sloppy write succeeds without any replica");
    let sent = bench.sent();
    let own = sent.iter().find_map(|(to, message)| match message {
        Message::Hint { op, target, siblings, .. } if *to == ME && *op != NO_REPLY => {
            Some((*op, *target, siblings.clone()))
        }
        _ => None,
    });
    let (op, target, siblings) = own.expect("this node keeps a hint");
    bench.act(|replica, ctx| hints.on_hint((ME, op), target, key, &siblings, replica, ctx));
    (op, siblings.versions()[0].dot)
}

#[test]
fn a_coordinator_that_remains_a_replica_acknowledges_its_write_again_after_a_layout_change() {
    let (mut bench, mut writes) = (Bench::new(3), Writes::default());
    let (key, command) = (bench.key(true), Command::put(Bytes::from("new"), None));
    let request = Request { key: key.clone(), command, options: Options::default(), id: None };
    let begun = bench.act(|replica, ctx| {
        let placement = ctx.placement.expect("the cluster has formed");
        let route = Route { placement, slot: slot_of(&key), zone: &Zone("z".into()) };
        let (asker, consistency) = (Asker::Client(ClientTag(1)), Consistency::default());
        writes.begin_if_sure(
            asker,
            &route,
            &request,
            &consistency,
            Some(Learned::Own(Certainty::Asked, 0)),
            replica,
            ctx,
        )
    });
    begun.expect("all replicas are up");
    let own = bench.sync();
    assert_matches!(own[..], [(ME, Message::Stored { .. })]);
    let layout = bench.placement.layout();
    let next = layout.next(2, layout.members()[..2].to_vec(), Vec::new()).expect("a valid layout");
    bench.placement = Placement::of(&next);
    bench.act(|replica, ctx| writes.relocate(replica, ctx));
    assert!(bench.sync().into_iter().chain(bench.sent()).any(|message| message == own[0]));
}

/// Ends the first round of a stand-in's write: all replicas respond again and report a different value. Returns the
/// second round's operation number and dot.
fn second_round(bench: &mut Bench, writes: &mut Writes, op: OpId, key: &Bytes) -> (OpId, Dot) {
    let replicas = bench.others(key);
    bench.act(|replica, ctx| {
        replicas.iter().for_each(|&node| ctx.responses.heard(node, Generation::nth(1), ctx.now.mono));
        writes.on_hinted(op, ME, true, None, replica, ctx);
        for keeper in (2..=5).map(NodeId) {
            writes.on_fetched(op, keeper, &Held::Hints(Arc::default()), replica, ctx);
        }
        for &node in &replicas {
            writes.on_stored(op, node, Some(Ack::OnDisk), Some(&written("other")), replica, ctx);
        }
    });
    let again = bench.sent().into_iter().find_map(|(_, message)| match message {
        Message::Store { op, siblings, .. } => Some((op, siblings.versions()[0].dot)),
        _ => None,
    });
    again.expect("a second round")
}

/// Returns the recipient, number and target of each hint that this node has requested since the last call.
fn requested_hints(bench: &mut Bench) -> Vec<(NodeId, OpId, NodeId)> {
    let hints = bench.sent().into_iter().filter_map(|(to, message)| match message {
        Message::Hint { op, target, .. } if op != NO_REPLY => Some((to, op, target)),
        _ => None,
    });
    hints.collect()
}

/// The hint from the first round does not contain the second round's dot.
#[test]
fn a_stand_in_does_not_reuse_a_dot_that_is_missing_from_its_hint() {
    let (mut bench, mut writes) = (Bench::new(5), Writes::default());
    let mut hints = Hints::open(&mut bench.replica.store, &mut bench.disk).expect("an empty store");
    let key = bench.key(false);
    let (op, _) = stand_in(&mut bench, &mut writes, &mut hints, &key);
    let (_, again) = second_round(&mut bench, &mut writes, op, &key);
    let (_, next) = stand_in(&mut bench, &mut writes, &mut hints, &key);
    assert_ne!(next, again);
}

#[test]
fn a_coordinator_without_a_hint_of_its_own_is_the_first_stand_in() {
    let (mut bench, mut writes) = (Bench::new(5), Writes::default());
    let mut hints = Hints::open(&mut bench.replica.store, &mut bench.disk).expect("an empty store");
    let mut keys = (0..1000).map(|number| Bytes::from(alloc::format!("key-{number}").as_str()));
    let key = keys.find(|key| bench.placement.fallbacks(slot_of(key)).nth(1) == Some(ME));
    let key = key.expect("this node is the second choice for one of 1000 keys");
    let (op, _) = stand_in(&mut bench, &mut writes, &mut hints, &key);
    let (op, _) = second_round(&mut bench, &mut writes, op, &key);
    let refusing = bench.others(&key)[0];
    bench.act(|replica, ctx| writes.on_stored(op, refusing, None, None, replica, ctx));
    assert_eq!(requested_hints(&mut bench), [(ME, op, refusing)]);
}

/// Starts a plain write of a key that this node replicates, and lets it reach this node's disk.
fn begin_put(writes: &mut Writes, key: &Bytes, w: Level, replica: &mut Replica, ctx: &mut Context) -> OpId {
    let command = Command::put(Bytes::from("new"), None);
    let request = Request { key: key.clone(), command, options: Options::default(), id: None };
    let placement = ctx.placement.expect("the cluster has formed");
    let route = Route { placement, slot: slot_of(key), zone: &Zone("z".into()) };
    let consistency = Consistency { w, ..Consistency::default() };
    let (asker, learned) = (Asker::Client(ClientTag(1)), Some(Learned::Own(Certainty::Asked, 0)));
    writes.begin_if_sure(asker, &route, &request, &consistency, learned, replica, ctx).expect("a quorum");
    let (&op, _) = writes.open.first_key_value().expect("an open write");
    writes.on_stored(op, ME, Some(Ack::OnDisk), None, replica, ctx);
    op
}

#[test]
fn a_write_that_all_replicas_refuse_tries_a_stand_in_that_has_long_been_silent() {
    let (mut bench, mut writes) = (Bench::new(4), Writes::default());
    let key = bench.key(true);
    let (others, silent) = (bench.others(&key), bench.placement.fallbacks(slot_of(&key)).next());
    bench.act(|_, ctx| ctx.note_closed(silent.expect("one node is no replica")));
    bench.pass(bench.shared.config.consistency.timeout);
    bench.act(|replica, ctx| {
        let op = begin_put(&mut writes, &key, Level::Quorum, replica, ctx);
        others.iter().for_each(|&node| writes.on_stored(op, node, None, None, replica, ctx));
    });
    assert_eq!(requested_hints(&mut bench).first().map(|&(to, ..)| to), silent);
}

#[test]
fn a_stand_in_that_has_moved_counts_only_once_it_has_the_second_hint() {
    let (mut bench, mut writes) = (Bench::new(4), Writes::default());
    let key = bench.key(true);
    let [silent, refusing] = bench.others(&key)[..] else { panic!("the key has three replicas") };
    let op = bench.act(|replica, ctx| {
        ctx.note_closed(silent);
        let op = begin_put(&mut writes, &key, Level::Count(3), replica, ctx);
        writes.on_stored(op, silent, Some(Ack::OnDisk), None, replica, ctx);
        writes.on_stored(op, refusing, None, None, replica, ctx);
        op
    });
    let [(stand_in, first, _), (again, second, target)] = requested_hints(&mut bench)[..] else {
        panic!("the write must ask for two hints");
    };
    assert_eq!((again, target), (stand_in, refusing));
    let acks = [first, second].map(|hint_op| {
        bench.act(|replica, ctx| writes.on_hinted(hint_op, stand_in, true, None, replica, ctx));
        writes.open.get(&op).map_or(3, |write| write.tally.acks())
    });
    assert_eq!(acks, [2, 3]);
}

/// Returns the siblings that this node has sent to other nodes since the last call.
fn sent(bench: &mut Bench) -> Vec<Arc<Siblings>> {
    let messages = bench.sent().into_iter().filter_map(|(_, message)| match message {
        Message::Store { siblings, .. } | Message::Hint { siblings, .. } => Some(siblings),
        _ => None,
    });
    messages.collect()
}

/// Stores a plain write on two stand-ins. One of them reports a hint for an earlier write, which the new write has
/// to replace. Returns the siblings from both rounds of the new write.
fn two_rounds(earlier: &Siblings) -> [Arc<Siblings>; 2] {
    let (mut bench, mut writes) = (Bench::new(5), Writes::default());
    let mut hints = Hints::open(&mut bench.replica.store, &mut bench.disk).expect("an empty store");
    let key = bench.key(false);
    let (op, _) = stand_in(&mut bench, &mut writes, &mut hints, &key);
    let (first, replicas) =
        (writes.open.get(&op).expect("an open write").siblings.clone(), bench.others(&key));
    let other = (2..=5).map(NodeId).find(|node| !replicas.contains(node)).expect("a second stand-in");
    bench.pass(Duration::from_secs(1));
    bench.act(|replica, ctx| {
        writes.on_hinted(op, ME, true, None, replica, ctx);
        for keeper in (2..=5).map(NodeId) {
            writes.on_fetched(op, keeper, &Held::Hints(Arc::default()), replica, ctx);
        }
        writes.on_hinted(op, other, true, Some(earlier), replica, ctx);
    });
    [first, sent(&mut bench).pop().expect("a second round")]
}

#[test]
fn a_plain_write_replaces_the_versions_reported_by_a_stand_in() {
    let earlier = written("earlier");
    let [first, second] = two_rounds(&earlier);
    let ([before], [after]) = (first.versions(), second.versions()) else { panic!("{second:?}") };
    assert!(before.dot != after.dot && second.clock().descends(earlier.clock()));
    assert_eq!(after.stamp, before.stamp, "the second round must not change the stamp");
}

/// If a replica that missed the write keeps incrementing the counter, the other replicas need to know which total
/// the write replaced.
#[test]
fn a_plain_write_records_the_totals_of_a_counter_that_it_replaces() {
    let mut counter = Siblings::default();
    let actor = Actor { node: NodeId(99), epoch: 1 };
    let write = Write { actor, above: 0, stamp: WallTime(1), id: None };
    counter.edit(write, &[Edit { field: None, update: Update::Count(5) }]).expect("a new counter");
    let [_, second] = two_rounds(&counter);
    let [part] = second.parts() else { panic!("{second:?}") };
    assert_matches!(&part.content, PartContent::Cleared(all) if all[0].total == 5, "{part:?}");
}

#[test]
fn concurrent_edits_of_a_large_key_share_a_write_and_keep_their_own_results() {
    let (mut bench, mut writes) = (Bench::new(3), Writes::default());
    let key = bench.key(true);
    let assign = Edit {
        field: Some(Bytes::from("large")),
        update: Update::Assign(Bytes::new(&alloc::vec![0; 1 << 16])),
    };
    let count = Edit { field: Some(Bytes::from("count")), update: Update::Count(1) };
    bench.act(|replica, ctx| {
        let placement = ctx.placement.expect("the cluster has formed");
        let route = Route { placement, slot: slot_of(&key), zone: &Zone("z".into()) };
        let command = Command::Edit { edits: [assign, count].into() };
        let request = Request { key: key.clone(), command, options: Options::default(), id: None };
        for tag in 1..=20 {
            let asker = Asker::Client(ClientTag(tag));
            writes.begin(asker, &route, &request, &Consistency::default(), replica, ctx).expect("all are up");
        }
        let oldest =
            writes.groups.queue_for(&request, &Consistency::default(), ctx).expect("edits are parked")[0];
        assert!(writes.hurry_query(oldest, replica, ctx).is_none());
        assert_eq!(writes.len(), 5);
        for op in writes.open.iter().map(|(&op, _)| op).collect::<Vec<_>>() {
            for &node in placement.replicas(route.slot) {
                writes.on_stored(op, node, Some(Ack::OnDisk), None, replica, ctx);
            }
        }
    });
    assert_eq!(bench.out.replies.len(), 20);
    for reply in &bench.out.replies {
        assert_matches!(reply.outcome, Outcome::Written { result, .. } if result as u64 == reply.tag.0);
    }
}

#[test]
fn the_replicas_get_a_whole_timeout_even_if_the_client_has_less_time_left() {
    let (mut bench, mut writes) = (Bench::new(3), Writes::default());
    let (key, command) = (bench.key(true), Command::put(Bytes::from("new"), None));
    let request = Request { key: key.clone(), command, options: Options::default(), id: None };
    let timeout = bench.shared.config.consistency.timeout.divided(2);
    let begun = bench.act(|replica, ctx| {
        let placement = ctx.placement.expect("the cluster has formed");
        let route = Route { placement, slot: slot_of(&key), zone: &Zone("z".into()) };
        let (asker, consistency) =
            (Asker::Client(ClientTag(1)), Consistency { timeout, ..Consistency::default() });
        let learned = Some(Learned::Own(Certainty::Asked, 0));
        writes.begin_if_sure(asker, &route, &request, &consistency, learned, replica, ctx)
    });
    begun.expect("all replicas are up");
    let op = *writes.open.keys().next().expect("the write is open");
    bench.act(|replica, ctx| writes.on_stored(op, ME, Some(Ack::OnDisk), None, replica, ctx));
    for expected in [0, 2] {
        bench.pass(timeout);
        bench.act(|replica, ctx| writes.on_deadline(op, replica, ctx));
        let hints = bench.sent().into_iter().filter(|(_, message)| matches!(message, Message::Hint { .. }));
        assert_eq!(hints.count(), expected);
    }
}
