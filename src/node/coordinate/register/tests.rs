use core::assert_matches;

use super::*;
use crate::base::id::{ClientTag, RequestId, Zone};
use crate::causal::dot::Write;
use crate::causal::register::ACTOR;
use crate::causal::types::edit::{Edit, Update};
use crate::member::gossip::Standing;
use crate::member::load::Load;
use crate::node::replica::store::Previous;
use crate::node::request::{Command, Expiry, Options};
use crate::node::testing::{self, Bench};
use crate::quorum::register::RegisterAsk;
use crate::ring::layout::Member;
use crate::ring::placement::Placement;

/// The proposer on node 1. The test plays the role of replicas 1, 2 and 3.
struct Proposer {
    bench: Bench,
    registers: Registers,
    key: Bytes,
    /// The ID attached to subsequent requests.
    id: Option<RequestId>,
    /// How long subsequent requests have been on their way.
    age: Duration,
}

impl Proposer {
    fn new() -> Proposer {
        let (bench, registers) = (Bench::new(3), Registers::default());
        Proposer { bench, registers, key: Bytes::from("strong:k"), id: None, age: Duration::ZERO }
    }

    fn begin(&mut self, tag: u64, command: Command) {
        let request = Request { key: self.key.clone(), command, options: Options::default(), id: self.id };
        let Proposer { bench, registers, age, .. } = self;
        bench.act(|replica, ctx| {
            let (asker, consistency) = (Asker::Client(ClientTag(tag)), Consistency::default());
            registers.begin(asker, request, *age, &consistency, replica, ctx).expect("all replicas are up");
        });
    }

    fn add(&mut self, tag: u64) {
        let edits = Vec::from([Edit { field: None, update: Update::Count(1) }]);
        self.begin(tag, Command::Edit { edits });
    }

    /// Returns the query that the replicas have received since the last call.
    fn asked(&mut self) -> (OpId, RegisterAsk) {
        match self.bench.sent().pop() {
            Some((_, Message::Register { op, ask, .. })) => (op, *ask),
            other => panic!("{other:?}"),
        }
    }

    fn answer(&mut self, op: OpId, node: u64, answer: RegisterAnswer) {
        let Proposer { bench, registers, .. } = self;
        bench.act(|replica, ctx| registers.on_answer(op, NodeId(node), answer, replica, ctx));
    }

    /// Delivers promises from a majority and returns the proposed state.
    fn promise(&mut self, held: &Arc<Siblings>) -> (OpId, Arc<Siblings>) {
        let (op, RegisterAsk::Promise(_)) = self.asked() else {
            panic!("the proposer must request promises")
        };
        let holds = RegisterAnswer::Holds { state: held.clone(), is_vote: true };
        (1..=2).for_each(|node| self.answer(op, node, holds.clone()));
        self.proposed()
    }

    fn proposed(&mut self) -> (OpId, Arc<Siblings>) {
        let (op, RegisterAsk::Accept(state)) = self.asked() else { panic!("no state was proposed") };
        (op, state)
    }

    fn accept(&mut self, op: OpId) {
        (1..=2).for_each(|node| self.answer(op, node, RegisterAnswer::Accepted));
    }

    fn outcomes(&mut self) -> Vec<Outcome> {
        self.bench.out.replies.drain(..).map(|reply| reply.outcome).collect()
    }

    fn results(&mut self) -> Vec<i64> {
        let result = |outcome| match outcome {
            Outcome::Written { result, acks: 2, durable: 2, .. } => result,
            other => panic!("{other:?}"),
        };
        self.outcomes().into_iter().map(result).collect()
    }
}

#[test]
fn a_second_change_takes_one_round_trip_and_queued_changes_are_batched() {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let (op, _) = proposer.promise(&Arc::default());
    proposer.add(2);
    proposer.add(3);
    assert!(proposer.results().is_empty(), "there must be no outcome without a majority");
    proposer.accept(op);
    assert_eq!(proposer.results(), [1]);
    let (op, _) = proposer.proposed();
    proposer.accept(op);
    assert_eq!(proposer.results(), [2, 3]);
    assert!(proposer.registers.is_empty() && proposer.registers.invariants().is_ok());
}

#[test]
fn a_refused_read_competes_at_once_only_with_its_own_nodes_promise() {
    for (promised_to, competes) in [(1, true), (2, false)] {
        let mut proposer = Proposer::new();
        proposer.add(1);
        let (op, state) = proposer.promise(&Arc::default());
        proposer.accept(op);
        proposer.begin(2, Command::Get { context: None });
        let (look, _) = proposer.asked();
        let newer = changed(&state, 2, "2");
        for (node, state) in [(3, state), (2, newer.clone()), (1, changed(&newer, 3, "3"))] {
            proposer.answer(look, node, RegisterAnswer::Holds { state, is_vote: true });
        }
        let (repeat, state) = proposer.proposed();
        let ballot = state.ballot().expect("a ballot");
        let promise = RegisterBallot { round: ballot.round + 5, node: NodeId(promised_to), ..ballot };
        (2..=3).for_each(|node| proposer.answer(repeat, node, RegisterAnswer::Refused(promise)));
        assert_eq!(matches!(proposer.asked().1, RegisterAsk::Promise(_)), competes);
    }
}

#[test]
fn a_proposer_collects_the_votes_twice_only_if_it_has_no_copy_of_its_change() {
    for (has_copy, polls) in [(true, 1), (false, 2)] {
        let mut proposer = Proposer::new();
        proposer.add(1);
        let (mut op, state) = proposer.promise(&Arc::default());
        if has_copy {
            let Proposer { bench, key, .. } = &mut proposer;
            let before = Previous::of(&Siblings::default());
            bench.replica.store.save(key, before, &state, &mut bench.disk).expect("the disk has space");
        }
        for poll in 1..=polls {
            (2..=3).for_each(|node| proposer.answer(op, node, RegisterAnswer::Accepted));
            if poll < polls {
                assert_eq!(proposer.outcomes(), []);
                op = proposer.proposed().0;
            }
        }
        assert_eq!(proposer.results(), [1]);
    }
}

/// Queues an increment for each request number, and returns the state after two rounds.
fn add_with_ids(proposer: &mut Proposer, numbers: impl Iterator<Item = u64>) -> Arc<Siblings> {
    for number in numbers {
        proposer.id = Some(RequestId { client: 1, number });
        proposer.add(number);
    }
    let (op, _) = proposer.promise(&Arc::default());
    proposer.accept(op);
    let (op, state) = proposer.proposed();
    proposer.accept(op);
    state
}

#[test]
fn a_hot_key_applies_each_queued_request_once() {
    let mut proposer = Proposer::new();
    proposer.age = Duration::from_secs(1);
    add_with_ids(&mut proposer, (0..200).chain([5]));
    let mut outcomes = proposer.outcomes();
    assert_matches!(outcomes.pop(), Some(Outcome::Unknown { .. }), "its own batch has evicted the request");
    assert!(outcomes.len() == 200 && outcomes.iter().all(|it| matches!(it, Outcome::Written { .. })));
    for number in [200, 6, 201] {
        proposer.id = Some(RequestId { client: 1, number });
        proposer.add(number);
    }
    for _ in 0..2 {
        let (op, _) = proposer.proposed();
        proposer.accept(op);
    }
    let outcomes = proposer.outcomes();
    assert_matches!(outcomes[..], [_, Outcome::Unknown { .. }, Outcome::Written { result: 202, .. }]);
}

#[test]
fn a_new_home_refuses_only_the_attempts_that_predate_the_oldest_record() {
    let state = add_with_ids(&mut Proposer::new(), 0..100);
    for (number, age, is_refused) in [(5, 2, true), (99, 2, false), (100, 0, false)] {
        let mut proposer = Proposer::new();
        proposer.bench.pass(Duration::from_secs(1));
        (proposer.id, proposer.age) = (Some(RequestId { client: 1, number }), Duration::from_secs(age));
        proposer.add(1);
        let (op, _) = proposer.asked();
        let holds = RegisterAnswer::Holds { state: state.clone(), is_vote: true };
        (1..=2).for_each(|node| proposer.answer(op, node, holds.clone()));
        let is_unknown = matches!(proposer.outcomes()[..], [Outcome::Unknown { .. }]);
        assert_eq!(is_unknown, is_refused, "request {number}");
    }
}

/// Stores a value that expires at once, and starts a read that finds it. Returns the stored state.
fn read_expired_value(proposer: &mut Proposer) -> Arc<Siblings> {
    let expiry = Expiry::At(proposer.bench.now.wall);
    proposer.begin(1, Command::Put { value: Bytes::from("7"), context: None, expiry });
    let (op, state) = proposer.promise(&Arc::default());
    proposer.accept(op);
    proposer.begin(2, Command::Get { context: None });
    let (op, _) = proposer.asked();
    (1..=2).for_each(|node| {
        proposer.answer(op, node, RegisterAnswer::Holds { state: state.clone(), is_vote: true });
    });
    state
}

/// The read has to delete an expired value but times out after its proposal has been sent.
#[test]
fn a_change_does_not_reuse_the_ballot_of_a_read() {
    let mut proposer = Proposer::new();
    let state = read_expired_value(&mut proposer);
    let (_, deleted) = proposer.promise(&state);
    let Proposer { bench, registers, .. } = &mut proposer;
    let read = *registers.tasks.keys().next().expect("the read is still open");
    bench.act(|replica, ctx| registers.expire(read, replica, ctx));
    proposer.add(3);
    assert!(proposer.asked().1.ballot() > deleted.ballot());
}

/// The read is applied twice: to the state that it finds, and to the state that comes with the promises.
#[test]
fn an_expired_value_is_counted_once() {
    let mut proposer = Proposer::new();
    let state = read_expired_value(&mut proposer);
    let (op, _) = proposer.promise(&state);
    proposer.accept(op);
    assert_eq!(proposer.bench.out.facts.iter().filter(|&&fact| fact == Fact::ExpiredDeleted).count(), 1);
}

/// Node 3 has the newest state. A vote for that state counts towards the majority, but a mere copy does not.
#[test]
fn a_read_does_not_ask_again_for_a_vote_that_it_has_seen() {
    for is_vote in [true, false] {
        let mut proposer = Proposer::new();
        proposer.add(1);
        let (op, oldest) = proposer.promise(&Arc::default());
        proposer.accept(op);
        assert_eq!(proposer.results(), [1]);
        let newer = changed(&oldest, 2, "2");
        let newest = changed(&newer, 3, "3");
        proposer.begin(2, Command::Get { context: None });
        let (op, _) = proposer.asked();
        for (node, state, is_vote) in [(1, oldest, true), (2, newer, true), (3, newest, is_vote)] {
            proposer.answer(op, node, RegisterAnswer::Holds { state, is_vote });
        }
        let (op, _) = proposer.proposed();
        proposer.answer(op, 1, RegisterAnswer::Accepted);
        assert_eq!(proposer.outcomes().len(), usize::from(is_vote));
    }
}

/// If the second reply contained the current value, two clients would receive the same number.
#[test]
fn a_retried_request_gets_the_result_of_its_first_attempt() {
    let mut proposer = Proposer::new();
    let id = Some(RequestId { client: 7, number: 3 });
    proposer.id = id;
    proposer.add(1);
    let (op, _) = proposer.promise(&Arc::default());
    proposer.accept(op);
    proposer.id = None;
    proposer.add(2);
    let (op, state) = proposer.proposed();
    proposer.accept(op);
    assert_eq!(proposer.results(), [1, 2]);
    proposer.id = id;
    proposer.add(3);
    let holds = RegisterAnswer::Holds { state, is_vote: true };
    // This proposer has no copy of the state, so it asks twice.
    for _ in 0..2 {
        let (op, RegisterAsk::Look) = proposer.asked() else { panic!("the proposer must query the state") };
        (1..=2).for_each(|node| proposer.answer(op, node, holds.clone()));
    }
    assert_eq!(proposer.results(), [1]);
}

/// Sets up a change that builds on a stale state. Returns the proposer, the operation and the newer state.
fn outdated() -> (Proposer, OpId, Arc<Siblings>) {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let (op, state) = proposer.promise(&Arc::default());
    proposer.accept(op);
    assert_eq!(proposer.results(), [1]);
    let newer = changed(&state, 2, "41");
    proposer.add(2);
    let (op, _) = proposer.proposed();
    (proposer, op, newer)
}

/// Returns a state in which another node has set the register to `value`.
fn changed(state: &Siblings, node: u64, value: &str) -> Arc<Siblings> {
    let mut newer = state.clone();
    let stamp = state.last_stamp();
    newer.put(Write { actor: ACTOR, above: 0, stamp, id: None }, None, Some(Bytes::from(value)));
    let ballot = state.ballot().expect("a register");
    let ballot = RegisterBallot { round: ballot.round + 100, node: NodeId(node), ..ballot };
    newer.accept(Accepted::new(ballot, state.accepted()));
    Arc::new(newer)
}

#[test]
fn a_proposal_missing_from_the_newest_state_is_retried() {
    let (mut proposer, op, newer) = outdated();
    let refused = RegisterAnswer::Refused(newer.ballot().expect("a register").next());
    proposer.answer(op, 3, RegisterAnswer::Accepted);
    (1..=2).for_each(|node| proposer.answer(op, node, refused.clone()));
    let (op, _) = proposer.promise(&newer);
    proposer.accept(op);
    assert_eq!(proposer.results(), [42]);
    assert!(proposer.registers.is_empty() && proposer.registers.invariants().is_ok());
}

#[test]
fn a_proposal_that_another_node_has_built_on_is_recognised() {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let (op, own) = proposer.promise(&Arc::default());
    let newer = changed(&own, 2, "77");
    let refused = RegisterAnswer::Refused(newer.ballot().expect("a register").next());
    (1..=2).for_each(|node| proposer.answer(op, node, refused.clone()));
    let (op, RegisterAsk::Promise(_)) = proposer.asked() else { panic!("the proposer must retry") };
    for (node, state) in [(1, &newer), (2, &own)] {
        proposer.answer(op, node, RegisterAnswer::Holds { state: state.clone(), is_vote: true });
    }
    let (op, repeated) = proposer.proposed();
    assert_eq!(repeated.versions(), newer.versions(), "the change must not be applied twice");
    proposer.accept(op);
    assert_eq!(proposer.results(), [1]);
}

/// Node 1 leaves the cluster before any other replica has accepted its proposal. The other replicas form a majority
/// under both layouts and still agree on the state that preceded the proposal.
#[test]
fn a_proposal_is_retried_if_a_majority_agrees_on_an_earlier_state() {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let (op, first) = proposer.promise(&Arc::default());
    proposer.accept(op);
    assert_eq!(proposer.results(), [1]);
    proposer.add(2);
    let (op, second) = proposer.proposed();
    proposer.answer(op, 1, RegisterAnswer::Accepted);

    let members = (2..=4).map(|node| Member::new(NodeId(node), Zone("z".into()), 1, node)).collect();
    let older = proposer.bench.placement.history().clone();
    let next = older.newest().next(3, members, Vec::new()).expect("a valid layout");
    let changing = older.followed_by(next).expect("two layouts");
    proposer.bench.placement = Placement::during(&changing, None).expect("few replicas");
    let Proposer { bench, registers, .. } = &mut proposer;
    bench.act(|_, ctx| registers.relocate(ctx));
    let (op, RegisterAsk::Promise(_)) = proposer.asked() else { panic!("the proposer must retry") };
    for (node, state) in [(1, &second), (2, &first), (3, &first)] {
        proposer.answer(op, node, RegisterAnswer::Holds { state: state.clone(), is_vote: true });
    }
    assert_eq!(proposer.outcomes(), []);
    let (_, repeated) = proposer.proposed();
    assert_eq!(repeated.versions(), second.versions());
}

#[test]
fn the_outcome_is_unknown_if_the_register_was_swept_after_the_proposal() {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let (op, own) = proposer.promise(&Arc::default());
    let refused = RegisterAnswer::Refused(own.ballot().expect("a register").next());
    (1..=2).for_each(|node| proposer.answer(op, node, refused.clone()));
    let (op, RegisterAsk::Promise(_)) = proposer.asked() else { panic!("the proposer must retry") };
    let swept = Arc::new(Siblings::missing(own.versions()[0].dot.series() + 1));
    let holds = RegisterAnswer::Holds { state: swept, is_vote: true };
    (1..=2).for_each(|node| proposer.answer(op, node, holds.clone()));
    assert_matches!(proposer.outcomes().as_slice(), [Outcome::Unknown { .. }]);
    assert!(proposer.registers.is_empty() && proposer.registers.invariants().is_ok());
}

#[test]
fn a_condition_is_checked_against_a_majority() {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let (op, state) = proposer.promise(&Arc::default());
    proposer.accept(op);
    assert_eq!(proposer.results(), [1]);
    proposer.begin(2, Command::put(Bytes::from("new"), Some(Bytes::default())));
    let (op, RegisterAsk::Look) = proposer.asked() else { panic!("the proposer must query the state") };
    let holds = RegisterAnswer::Holds { state, is_vote: true };
    (1..=2).for_each(|node| proposer.answer(op, node, holds.clone()));
    assert_eq!(proposer.outcomes(), [Outcome::Rejected(Rejection::Changed)]);
    proposer.add(3);
    let (op, _) = proposer.proposed();
    proposer.accept(op);
    assert_eq!(proposer.results(), [2], "the promise must still be valid");
}

/// Replicas reject the ballot of a state that predates a layout change. Merely asking them to accept that state again
/// would make the request time out.
#[test]
fn a_read_reproposes_a_state_from_before_a_layout_change() {
    let (mut proposer, _, newer) = outdated();
    let next = proposer.bench.placement.layout();
    let next = next.next(3, next.members().to_vec(), Vec::new()).expect("a valid layout");
    proposer.bench.placement = Placement::of(&next);
    proposer.registers = Registers::default();
    proposer.begin(3, Command::Get { context: None });
    let (op, RegisterAsk::Look) = proposer.asked() else { panic!("a read must begin with `Look`") };
    let holds = |state| RegisterAnswer::Holds { state, is_vote: true };
    let (mut older, ballot) = ((*newer).clone(), newer.ballot().expect("a register"));
    older.accept(Accepted::new(RegisterBallot { round: 1, ..ballot }, None));
    let older = Arc::new(older);
    for (node, state) in [(1, newer.clone()), (2, older.clone()), (3, Arc::default())] {
        proposer.answer(op, node, holds(state));
    }
    let (op, RegisterAsk::Promise(ballot)) = proposer.asked() else {
        panic!("the proposer must request new promises")
    };
    assert_eq!(ballot.newest, 2);
    [(1, newer), (2, older)].into_iter().for_each(|(node, state)| proposer.answer(op, node, holds(state)));
    let (op, _) = proposer.proposed();
    proposer.accept(op);
    assert_matches!(proposer.outcomes().last(), Some(Outcome::Found { values, .. }) if values.len() == 1);
}

/// A single proposal contains both a delete and a put-if-absent. Only replica 3 accepts the proposal. The delete then
/// times out, so the put has to fail. However, the proposal could still be chosen, in which case the put would succeed
/// after all. To rule this out, the proposer first asks the replicas to accept an older state again.
#[test]
fn a_change_does_not_fail_while_an_earlier_proposal_could_still_apply_it() {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let (op, state) = proposer.promise(&Arc::default());
    proposer.begin(2, Command::Delete { context: None });
    proposer.begin(3, Command::put(Bytes::from("new"), Some(Bytes::default())));
    proposer.accept(op);
    assert_eq!(proposer.results(), [1]);
    let (op, both) = proposer.proposed();
    assert_eq!(both.versions().len(), 1);
    proposer.answer(op, 3, RegisterAnswer::Accepted);
    let refused = RegisterAnswer::Refused(both.ballot().expect("a register").next());
    (1..=2).for_each(|node| proposer.answer(op, node, refused.clone()));
    let is_delete = |task: &RegisterTask| matches!(task.request.command, Command::Delete { .. });
    let (&delete, _) =
        proposer.registers.tasks.iter().find(|(_, task)| is_delete(task)).expect("the delete is waiting");
    let Proposer { bench, registers, .. } = &mut proposer;
    bench.act(|replica, ctx| registers.expire(delete, replica, ctx));
    assert_matches!(proposer.outcomes().as_slice(), [Outcome::Unknown { .. }]);

    let (op, repeated) = proposer.promise(&state);
    assert_eq!((proposer.outcomes(), repeated.versions()), (Vec::new(), state.versions()));
    proposer.accept(op);
    assert_eq!(proposer.outcomes(), [Outcome::Rejected(Rejection::Changed)]);
}

/// The proposer still holds a tombstone that the replicas have swept.
#[test]
fn a_rejected_proposal_for_a_swept_key_is_not_retried_with_an_empty_state() {
    let mut proposer = Proposer::new();
    proposer.begin(1, Command::Delete { context: None });
    let (op, _) = proposer.promise(&Arc::default());
    proposer.accept(op);
    let Some(Outcome::Written { context, .. }) = proposer.outcomes().pop() else { panic!("not deleted") };
    proposer.begin(2, Command::put(Bytes::from("new"), Some(context)));
    let (op, state) = proposer.proposed();
    let refused = RegisterAnswer::Refused(state.ballot().expect("a register").next());
    (1..=2).for_each(|node| proposer.answer(op, node, refused.clone()));
    let (op, _) = proposer.asked();
    let swept = RegisterAnswer::Holds { state: Arc::default(), is_vote: true };
    (1..=2).for_each(|node| proposer.answer(op, node, swept.clone()));
    assert_matches!(proposer.outcomes().as_slice(), [Outcome::Unknown { .. }]);
    assert_eq!(proposer.bench.sent(), []);
}

#[test]
fn an_unanswered_query_is_resent_at_doubling_intervals() {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let query = proposer.asked();
    let mut waits = Vec::new();
    for _ in 0..4 {
        let Proposer { bench, registers, key, .. } = &mut proposer;
        let wait = registers.rounds[&*key].late.since(bench.now.mono);
        bench.pass(wait);
        bench.act(|replica, ctx| registers.hurry(query.0, replica, ctx));
        assert_eq!(proposer.asked(), query);
        waits.push(wait);
    }
    assert_eq!(waits, [1, 1, 2, 4].map(|times| waits[0].saturating_mul(times)));
}

/// Replica 2 has raised its fence, and replica 3 never replies.
#[test]
fn a_proposer_outbids_a_refusal_instead_of_waiting_for_an_overdue_replica() {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let (op, _) = proposer.asked();
    let fence = RegisterBallot { newest: 1, oldest: 1, round: 1_000, ..RegisterBallot::default() };
    proposer.answer(op, 1, RegisterAnswer::Holds { state: Arc::default(), is_vote: true });
    proposer.answer(op, 2, RegisterAnswer::Refused(fence));
    let Proposer { bench, registers, .. } = &mut proposer;
    bench.act(|replica, ctx| registers.hurry(op, replica, ctx));
    assert!(proposer.asked().1.ballot() > Some(fence));
}

#[test]
fn queued_requests_get_a_new_round_once_the_requests_of_the_current_round_have_timed_out() {
    let mut proposer = Proposer::new();
    proposer.add(1);
    let (first, _) = proposer.asked();
    proposer.add(2);
    let Proposer { bench, registers, .. } = &mut proposer;
    let oldest = *registers.tasks.keys().next().expect("two open tasks");
    bench.act(|replica, ctx| registers.expire(oldest, replica, ctx));
    assert_ne!(proposer.asked().0, first);
}

/// Node 3 is leaving, so nodes 1 and 3 are a majority only under the old layout.
#[test]
fn a_proposer_waits_for_a_majority_of_the_new_replicas_too() {
    let mut proposer = Proposer::new();
    let history = proposer.bench.placement.history();
    let next = history.newest().next(3, history.newest().members()[..2].to_vec(), Vec::new());
    let history = history.followed_by(next.expect("a valid layout")).expect("there is room");
    proposer.bench.placement = Placement::during(&history, None).expect("a valid change");
    proposer.add(1);
    let (op, _) = proposer.asked();
    let holds = RegisterAnswer::Holds { state: Arc::default(), is_vote: true };
    [1, 3].into_iter().for_each(|node| proposer.answer(op, node, holds.clone()));
    assert_eq!(proposer.bench.sent(), []);
    proposer.answer(op, 2, holds);
    proposer.proposed();
}

#[test]
fn a_growing_value_is_rejected_unsent_if_no_majority_has_space() {
    let put = |value: &str| Command::put(Bytes::from(value), None);
    for (fill, command, is_rejected) in [
        (100, put("longer"), true),
        (99, put("longer"), false),
        (100, put("new"), false),
        (100, Command::Delete { context: None }, false),
    ] {
        let Proposer { mut bench, mut registers, key, id, .. } = Proposer::new();
        let (before, held) = (Previous::of(&Siblings::default()), testing::written("old"));
        bench.replica.store.save(&key, before, &held, &mut bench.disk).expect("the disk has space");
        bench.sync();
        bench.replica.store.engine.note_free(Some(0), 0);
        bench.hear(NodeId(2), Standing { load: Load { busy: 0, fill }, ..Standing::default() });
        let request = Request { key, command, options: Options::default(), id };
        let asker = Asker::Client(ClientTag(1));
        let begun = bench.act(|replica, ctx| {
            registers.begin(asker, request, Duration::ZERO, &Consistency::default(), replica, ctx)
        });
        assert_eq!(begun.err(), is_rejected.then_some(Rejection::DiskFull));
        assert_eq!(bench.sent().is_empty(), is_rejected);
    }
}
