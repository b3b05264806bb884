use super::*;
use crate::base::bytes::Bytes;
use crate::base::id::{ClientTag, Generation};
use crate::base::time::Duration;
use crate::causal::types::edit::Update;
use crate::node::identity::Memory;
use crate::node::message::{Held, Message};
use crate::node::request::Options;
use crate::node::testing::{Bench, written};
use crate::ring::history::History;
use crate::ring::layout::Layout;
use crate::ring::placement::Placement;
use alloc::sync::Arc;
use core::assert_matches;

const CLIENT: Asker = Asker::Client(ClientTag(1));

fn begin(coordinator: &mut Coordinator, bench: &mut Bench, key: &Bytes, command: Command) {
    let request = Request { key: key.clone(), command, options: Options::default(), id: None };
    bench.act(|replica, ctx| {
        let zone = ctx.zone().clone();
        coordinator.begin(CLIENT, Way::default(), &zone, request, replica, ctx);
    });
}

fn put() -> Command {
    Command::put(Bytes::from("value"), None)
}

fn outcomes(bench: &mut Bench) -> Vec<Outcome> {
    bench.out.replies.drain(..).map(|reply| reply.outcome).collect()
}

fn op_of(message: &Message) -> OpId {
    match message {
        Message::Store { op, .. } | Message::Fetch { op, .. } => *op,
        Message::ForwardUntil(forwarding, _) => forwarding.op,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_write_succeeds_once_two_of_three_replicas_have_it_on_disk() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    let key = bench.key(true);
    begin(&mut coordinator, &mut bench, &key, put());
    let sent = bench.sent();
    assert_eq!(sent.len(), 2);
    let (op, peer) = (op_of(&sent[0].1), sent[0].0);
    bench.act(|replica, ctx| coordinator.on_stored(op, peer, Some(Ack::OnDisk), None, replica, ctx));
    assert!(outcomes(&mut bench).is_empty());
    for (node, reply) in bench.sync() {
        let Message::Stored { op, ack, beside } = reply else { panic!("{reply:?}") };
        bench.act(|replica, ctx| coordinator.on_stored(op, node, ack, beside.as_deref(), replica, ctx));
    }
    assert_matches!(outcomes(&mut bench).as_slice(), [Outcome::Written { acks: 2, .. }]);
    assert_eq!(coordinator.len(), 1, "the write must stay open for the third replica");
}

/// The error message for an unknown outcome shows the context, even to a client that sent a plain `SET`.
#[test]
fn a_plain_client_receives_a_context_only_if_the_outcome_is_unknown() {
    for asker in [CLIENT, Asker::PlainClient(ClientTag(1))] {
        let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(1));
        let key = bench.key(true);
        for command in [put(), Command::Get { context: None }, put()] {
            for (node, reply) in bench.sync() {
                let Message::Stored { op, ack, .. } = reply else { panic!("{reply:?}") };
                bench.act(|replica, ctx| coordinator.on_stored(op, node, ack, None, replica, ctx));
            }
            let request = Request { key: key.clone(), command, options: Options::default(), id: None };
            bench.act(|replica, ctx| {
                coordinator.begin(asker, Way::default(), &ctx.zone().clone(), request, replica, ctx);
            });
        }
        bench.act(|_, ctx| coordinator.abandon(ctx));
        let has_context = outcomes(&mut bench).into_iter().map(|outcome| match outcome {
            Outcome::Written { context, .. }
            | Outcome::Found { context, .. }
            | Outcome::Unknown { write: Some((_, context)), .. } => !context.is_empty(),
            other => panic!("{other:?}"),
        });
        assert_eq!(has_context.collect::<Vec<_>>(), [asker == CLIENT, asker == CLIENT, true]);
    }
}

#[test]
fn a_timed_out_write_has_an_unknown_outcome_and_leaves_hints() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    let key = bench.key(true);
    begin(&mut coordinator, &mut bench, &key, put());
    let op = op_of(&bench.sent()[0].1);
    let half = bench.shared.config.consistency.timeout.divided(2);
    // An early deadline ends the client's wait, but not the replicas' time.
    bench.pass(half);
    bench.act(|replica, ctx| coordinator.expire(op, replica, ctx));
    assert_matches!(outcomes(&mut bench).as_slice(), [Outcome::Unknown { acks: 0, .. }]);
    assert_eq!(bench.sent(), []);
    bench.pass(half);
    bench.act(|replica, ctx| coordinator.expire(op, replica, ctx));
    let kept = bench.sent();
    assert!(kept.len() == 3 - 1 && kept.iter().all(|(_, sent)| matches!(sent, Message::Hint { .. })));
    assert!(coordinator.is_empty());
}

/// If the coordinator crashed before the sync, it would have no record of a write that other nodes had received,
/// and its next write to the key would need another spare actor.
#[test]
fn a_write_with_a_spare_actor_is_sent_only_after_a_local_sync() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    bench.shared.identity.generation = Generation::nth(2);
    let key = bench.key(true);
    begin(&mut coordinator, &mut bench, &key, put());
    let op = op_of(&bench.sent()[0].1);
    // No other replica answers the query about earlier writes.
    bench.act(|replica, ctx| coordinator.hurry(op, replica, ctx));
    assert!(bench.out.facts.contains(&Fact::SpareActorUsed));
    assert_eq!(bench.sent(), [], "a write that is only in memory must not be sent");
    for (node, reply) in bench.sync() {
        let Message::Stored { op, ack, beside } = reply else { panic!("{reply:?}") };
        bench.act(|replica, ctx| coordinator.on_stored(op, node, ack, beside.as_deref(), replica, ctx));
    }
    let sent = bench.sent();
    assert_eq!(sent.iter().filter(|(_, sent)| matches!(sent, Message::Store { .. })).count(), 2, "{sent:?}");
}

/// The client must not receive a value that could be lost if a single replica crashed.
#[test]
fn a_read_repairs_a_stale_replica_before_it_answers() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    let key = bench.key(true);
    begin(&mut coordinator, &mut bench, &key, Command::Get { context: None });
    let asked = bench.sent();
    let (op, fresh) = (op_of(&asked[0].1), asked[0].0);
    let held = Held::Siblings(Arc::new(written("value")));
    bench.act(|replica, ctx| coordinator.reads.on_fetched(op, fresh, held, replica, ctx));
    assert!(outcomes(&mut bench).is_empty(), "the client must wait until a second replica has the value");
    for (node, reply) in bench.sync() {
        let Message::Stored { op, ack, beside } = reply else { panic!("{reply:?}") };
        bench.act(|replica, ctx| coordinator.on_stored(op, node, ack, beside.as_deref(), replica, ctx));
    }
    let outcomes = outcomes(&mut bench);
    assert_matches!(outcomes.as_slice(), [Outcome::Found { values, .. }] if values.len() == 1);
}

/// Node 4 is replacing node 3. The read has the responses of nodes 1, 3 and 4, and node 4 has no data yet.
#[test]
fn a_read_repairs_a_new_replica_only_if_the_quorum_depends_on_it() {
    let (kept, leaving, new) = (NodeId(2), NodeId(3), NodeId(4));
    let (value, key) = (Held::Siblings(Arc::new(written("value"))), Bytes::from("key"));
    for (last, is_repaired) in [(Some(value.clone()), false), (Some(Held::Refused), true), (None, true)] {
        let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(4));
        let without = |version, node| {
            let members = bench.placement.layout().members().iter().filter(|it| it.node != node);
            Layout::new(version, 3, members.cloned().collect()).expect("a valid layout")
        };
        let history = History::from(without(1, new)).followed_by(without(2, leaving));
        bench.placement = Placement::during(&history.expect("two layouts"), None).expect("a valid change");
        bench.act(|replica, ctx| assert!(replica.merge(&key, &written("value"), ctx).is_ok()));
        bench.sync();
        begin(&mut coordinator, &mut bench, &key, Command::Get { context: None });
        let op = op_of(&bench.sent()[0].1);
        for (node, held) in [(new, Held::Siblings(Arc::default())), (leaving, value.clone())] {
            bench.act(|replica, ctx| coordinator.reads.on_fetched(op, node, held, replica, ctx));
        }
        assert!(bench.sent().is_empty() && outcomes(&mut bench).is_empty(), "node 2 is about to respond");

        // Node 2 answers other requests, so it can be late without being silent.
        bench.pass(Duration::from_millis(1));
        bench.shared.responses.heard(kept, Generation::nth(1), bench.now.mono);
        bench.act(|replica, ctx| match last {
            Some(held) => coordinator.reads.on_fetched(op, kept, held, replica, ctx),
            None => coordinator.reads.hurry(op, replica, ctx),
        });
        let is_repair = |(to, sent): &(NodeId, Message)| *to == new && matches!(sent, Message::Store { .. });
        assert_eq!(bench.sent().iter().any(is_repair), is_repaired);
        assert_eq!(outcomes(&mut bench).is_empty(), is_repaired, "the client must wait for a quorum");
        bench.act(|replica, ctx| coordinator.reads.on_repaired(op, new, Some(Ack::OnDisk), replica, ctx));
        assert_eq!(matches!(outcomes(&mut bench)[..], [Outcome::Found { .. }]), is_repaired);
    }
}

#[test]
fn a_write_received_by_a_non_replica_is_forwarded_once() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(5));
    let key = bench.key(false);
    begin(&mut coordinator, &mut bench, &key, put());
    let sent = bench.sent();
    assert_eq!(sent.len(), 1);
    assert!(bench.others(&key).contains(&sent[0].0));
    let (op, other) = (op_of(&sent[0].1), bench.others(&key).into_iter().find(|&node| node != sent[0].0));
    let answer = Outcome::Rejected(Rejection::Overflow);
    for node in [other.expect("three replicas"), sent[0].0] {
        assert!(outcomes(&mut bench).is_empty());
        let answer = Some(answer.clone());
        bench.act(|_, ctx| coordinator.forwards.on_forwarded(op, node, answer, ctx));
    }
    assert_eq!(outcomes(&mut bench), [answer]);
}

/// Without a limit, nodes with different layouts could forward a request in a loop forever.
/// The recipient would find the frame invalid and close the connection.
#[test]
fn a_context_that_is_too_long_to_forward_is_rejected_at_once() {
    let checked = [2 * VALUE_MAX, 2 * VALUE_MAX + 1].map(|length| {
        let command = Command::Delete { context: Some(Bytes::from(alloc::vec![0; length])) };
        check_sizes(&Request { key: "key".into(), command, options: Options::default(), id: None }, 1)
    });
    assert_eq!(checked, [Ok(()), Err(Rejection::Context)]);
}

#[test]
fn a_write_is_forwarded_a_bounded_number_of_times() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(5));
    let key = bench.key(false);
    for hops in [HOPS_MAX - 1, HOPS_MAX] {
        let request = Request { key: key.clone(), command: put(), options: Options::default(), id: None };
        bench.act(|replica, ctx| {
            let zone = ctx.zone().clone();
            coordinator.begin(CLIENT, Way::forwarded(hops), &zone, request, replica, ctx);
        });
        assert_eq!(bench.sent().len(), usize::from(hops < HOPS_MAX));
    }
    let refused = Rejection::NO_COORDINATOR;
    assert_eq!(outcomes(&mut bench), [Outcome::Rejected(refused)]);
}

#[test]
fn a_full_coordinator_evicts_answered_operations() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    bench.shared.config.limits.ops_max = 1;
    let key = bench.key(true);
    begin(&mut coordinator, &mut bench, &key, Command::Get { context: None });
    let asked = bench.sent();
    let (op, alive, dead) = (op_of(&asked[0].1), asked[0].0, asked[1].0);
    bench.act(|replica, ctx| coordinator.on_fetched(op, alive, Held::Digest(None), replica, ctx));
    assert_eq!((outcomes(&mut bench).len(), coordinator.len()), (1, 1));

    begin(&mut coordinator, &mut bench, &key, put());
    assert_eq!(outcomes(&mut bench), [], "the read should be evicted to make room for the write");
    let op = op_of(&bench.sent()[0].1);
    begin(&mut coordinator, &mut bench, &key, put());
    assert_eq!(
        outcomes(&mut bench),
        [Outcome::Rejected(Rejection::Overloaded)],
        "no operation should be evicted"
    );
    for node in [alive, bench.shared.identity.node] {
        bench.act(|replica, ctx| coordinator.on_stored(op, node, Some(Ack::OnDisk), None, replica, ctx));
    }
    begin(&mut coordinator, &mut bench, &key, put());
    assert_matches!(outcomes(&mut bench).as_slice(), [Outcome::Written { .. }]);
    let is_hint = |sent: &Message| matches!(sent, Message::Hint { target, .. } if *target == dead);
    assert!(bench.sent().iter().any(|(_, sent)| is_hint(sent)), "the write must leave a hint");
    assert!(!bench.shared.timers.has_op_before(OpId(op.0 + 1)), "the deadlines must be cancelled");
}

#[test]
fn a_hung_replica_ties_up_a_limited_amount_of_data() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    bench.shared.config.limits.answered_bytes = 2_500;
    let (key, me) = (bench.key(true), bench.shared.identity.node);
    let (alive, mut hints, mut stored) = (bench.others(&key)[0], 0, Arc::default());
    for _ in 0..6 {
        begin(&mut coordinator, &mut bench, &key, Command::put(Bytes::new(&[0; 1_000]), None));
        for (to, message) in bench.sent() {
            hints += usize::from(matches!(message, Message::Hint { .. }));
            if to == alive
                && let Message::Store { op, siblings, .. } = message
            {
                stored = siblings;
                for node in [alive, me] {
                    bench.act(|replica, ctx| {
                        coordinator.on_stored(op, node, Some(Ack::OnDisk), None, replica, ctx);
                    });
                }
            }
        }
        bench.sync();
        assert_matches!(outcomes(&mut bench)[..], [Outcome::Written { .. }]);
    }
    assert_eq!((coordinator.len(), hints), (3, 3), "each evicted write must leave a hint");
    for _ in 0..6 {
        begin(&mut coordinator, &mut bench, &key, Command::Get { context: None });
        let op = op_of(&bench.sent().iter().find(|(to, _)| *to == alive).expect("a fetch").1);
        bench.act(|replica, ctx| {
            coordinator.on_fetched(op, alive, Held::Siblings(stored.clone()), replica, ctx);
        });
        assert_eq!(
            (outcomes(&mut bench).len(), coordinator.reads.len(), coordinator.writes.len()),
            (1, 1, 2)
        );
    }
}

#[test]
fn a_stopping_node_answers_every_client() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    let key = bench.key(true);
    begin(&mut coordinator, &mut bench, &key, put());
    begin(&mut coordinator, &mut bench, &key, Command::Get { context: None });
    bench.act(|_, ctx| coordinator.abandon(ctx));
    let outcomes = outcomes(&mut bench);
    assert_matches!(outcomes[0], Outcome::Unknown { .. });
    assert_eq!((&outcomes[1..], coordinator.len()), (&[Outcome::Rejected(Rejection::Stopping)][..], 0));
}

/// Each further stand-in would cost a sync and a later hand-off.
#[test]
fn a_write_asks_only_as_many_stand_ins_as_its_quorum_needs() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(5));
    let key = bench.key(true);
    begin(&mut coordinator, &mut bench, &key, put());
    let op = op_of(&bench.sent()[0].1);
    bench.act(|replica, ctx| coordinator.on_stored(op, ctx.me(), Some(Ack::OnDisk), None, replica, ctx));
    bench.pass(Duration::from_millis(200));
    bench.act(|replica, ctx| coordinator.hurry(op, replica, ctx));
    assert_eq!(bench.sent().iter().filter(|(_, sent)| matches!(sent, Message::Hint { .. })).count(), 1);
}

#[test]
fn a_silent_node_stands_in_only_for_a_write_that_would_fail_otherwise() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(4));
    let key = bench.key(true);
    let others = bench.others(&key);
    let silent = (2..=4).map(NodeId).find(|node| !others.contains(node)).expect("one node is no replica");
    bench.act(|_, ctx| ctx.note_absent(silent, ctx.now.mono));
    bench.pass(Consistency::default().timeout);
    begin(&mut coordinator, &mut bench, &key, put());
    let op = op_of(&bench.sent()[0].1);
    bench.act(|replica, ctx| coordinator.on_stored(op, ctx.me(), Some(Ack::OnDisk), None, replica, ctx));
    bench.act(|replica, ctx| coordinator.on_stored(op, others[0], None, None, replica, ctx));
    assert_eq!(bench.sent(), []);
    bench.act(|replica, ctx| coordinator.on_stored(op, others[1], None, None, replica, ctx));
    let sent = bench.sent();
    assert_matches!(sent[..], [(to, Message::Hint { .. })] if to == silent);
    assert_eq!(outcomes(&mut bench), []);
    bench.pass(Duration::from_millis(200));
    bench.act(|replica, ctx| coordinator.hurry(op, replica, ctx));
    assert_matches!(outcomes(&mut bench)[..], [Outcome::Unknown { .. }], "it gets only one chance");
}

fn forward(coordinator: &mut Coordinator, bench: &mut Bench, op: u64, life: Generation) -> Vec<Message> {
    let (key, options) = (bench.key(true), Options::from(Consistency::default()));
    let request = Request { key, command: put(), options, id: None };
    let forwarding = Forwarding { op: OpId(op), life, hops: 1, zone: Zone("z".into()), request };
    let (generation, layout) = (Generation::nth(1), bench.placement.id());
    let sender = Sender { node: NodeId(2), generation, layout, version: crate::node::wire::VERSION };
    bench.act(|replica, ctx| coordinator.on_forward(sender, forwarding, None, replica, ctx));
    bench.sent().into_iter().map(|(_, message)| message).collect()
}

#[test]
fn a_process_that_has_raised_its_generation_still_takes_writes_for_the_previous_one() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    let earlier = Generation::nth(0);
    let sent = forward(&mut coordinator, &mut bench, 1, earlier);
    assert_matches!(sent[..], [Message::Forwarded { outcome: None, .. }]);
    bench.shared.arrivals.previous = Some(earlier);
    let sent = forward(&mut coordinator, &mut bench, 2, earlier);
    assert_matches!(sent[..], [Message::Store { .. }, Message::Store { .. }]);
}

#[test]
fn a_replica_whose_disk_hangs_hands_writes_back() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    let life = bench.shared.identity.generation;
    assert_eq!(forward(&mut coordinator, &mut bench, 1, life).len(), 2);
    bench.act(Replica::request_syncs).expect("the disk works");
    bench.pass(Consistency::default().timeout.saturating_mul(2));
    let outcome = Some(Box::new(Outcome::Rejected(Rejection::NO_COORDINATOR)));
    assert_eq!(forward(&mut coordinator, &mut bench, 2, life), [Message::Forwarded { op: OpId(2), outcome }]);
}

#[test]
fn a_late_coordinator_is_probed_only_during_an_outage() {
    for (running, has_hung, probes) in [(4, false, 0), (3, false, 1), (4, true, 1)] {
        let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(running));
        bench.placement = Bench::new(4).placement;
        let key = bench.key(false);
        begin(&mut coordinator, &mut bench, &key, put());
        let (to, forward) = bench.sent().remove(0);
        let other = bench.others(&key).into_iter().find(|&node| node != to).expect("another replica");
        let (op, asked) = (op_of(&forward), bench.act(|_, ctx| ctx.now.mono));
        bench.pass(Duration::from_millis(500));
        if has_hung {
            bench.act(|_, ctx| ctx.responses.writes.note_timeout(other, asked, ctx.now.mono));
        }
        for _ in 0..2 {
            bench.pass(Duration::from_millis(100));
            bench.act(|replica, ctx| coordinator.hurry(op, replica, ctx));
        }
        assert_eq!(
            bench.sent().iter().filter(|(_, sent)| matches!(sent, Message::Fetch { .. })).count(),
            probes
        );
    }
}

/// Such a timeout comes from a query that precedes the write, so nothing has been applied.
#[test]
fn a_forwarded_write_that_is_rejected_with_a_timeout_goes_to_each_replica_once() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(5));
    let (key, mut asked) = (bench.key(false), Vec::new());
    begin(&mut coordinator, &mut bench, &key, put());
    let timeout = Outcome::Rejected(Rejection::Timeout { knob: Knob::W, answers: 1, needed: 2 });
    while let [(node, message)] = &bench.sent()[..] {
        asked.push(*node);
        let outcome = Some(timeout.clone());
        bench.act(|replica, ctx| coordinator.on_forwarded(op_of(message), *node, outcome, replica, ctx));
    }
    assert_eq!((asked.len(), outcomes(&mut bench)), (3, [timeout].into()));
    assert!(bench.others(&key).iter().all(|node| asked.contains(node)));
}

/// Begins a strict delete, which first queries the other replicas. Returns the query and those replicas.
fn query(coordinator: &mut Coordinator, bench: &mut Bench, key: &Bytes) -> (OpId, Vec<NodeId>) {
    let options = Options { sloppy: Some(false), ..Options::default() };
    let request = Request { key: key.clone(), command: Command::Delete { context: None }, options, id: None };
    bench.act(|replica, ctx| {
        coordinator.begin(CLIENT, Way::default(), &ctx.zone().clone(), request, replica, ctx);
    });
    let sent = bench.sent();
    (op_of(&sent[0].1), sent.iter().map(|(node, _)| *node).collect())
}

#[test]
fn an_edit_is_passed_on_instead_of_parked_once_its_slot_is_incomplete() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    (bench.shared.config.limits.grouped_bytes, bench.shared.config.limits.edits_in_flight) = (0, 1);
    let key = bench.key(true);
    let add = || Command::Edit { edits: [Edit { field: None, update: Update::Add("member".into()) }].into() };
    begin(&mut coordinator, &mut bench, &key, add());
    assert_eq!(bench.sent().len(), 2);
    bench.shared.identity.memory = Memory::Less { since: bench.shared.identity.generation };
    begin(&mut coordinator, &mut bench, &key, add());
    assert_matches!(bench.sent()[..], [(_, Message::ForwardUntil(..))]);
}

#[test]
fn a_replica_that_does_not_know_its_slot_yet_is_queried_again() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(3));
    let key = bench.key(true);
    let (op, replicas) = query(&mut coordinator, &mut bench, &key);
    for (node, held) in [(replicas[0], Held::Hints(Arc::default())), (replicas[1], Held::Refused)] {
        bench.act(|replica, ctx| coordinator.on_fetched(op, node, held, replica, ctx));
    }
    bench.act(|replica, ctx| coordinator.hurry(op, replica, ctx));
    assert_matches!(bench.sent()[..], [(node, Message::Fetch { .. })] if node == replicas[0]);
    assert_eq!(outcomes(&mut bench), []);
}

#[test]
fn a_write_is_forwarded_if_its_slot_moves_away_during_the_query() {
    let (mut coordinator, mut bench) = (Coordinator::default(), Bench::new(5));
    let key = bench.key(true);
    let (op, replicas) = query(&mut coordinator, &mut bench, &key);
    let others = bench.placement.layout().members()[1..].to_vec();
    bench.placement = Placement::of(&Layout::new(2, 3, others).expect("a valid layout"));
    let held = Held::Siblings(Arc::default());
    bench.act(|replica, ctx| coordinator.on_fetched(op, replicas[0], held, replica, ctx));
    assert_matches!(bench.sent()[..], [(_, Message::ForwardUntil(..))]);
    assert_eq!(outcomes(&mut bench), []);
}
