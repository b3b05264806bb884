//! Runs random schedules against one register while its replica set changes. Messages may be delayed, lost or
//! duplicated, and proposers may give up at any time. Each change to the register appends its own number to the value,
//! so every state shows which changes it contains.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use super::*;
use crate::base::bytes::Bytes;
use crate::base::id::Zone;
use crate::base::rng::Stream;
use crate::base::time::WallTime;
use crate::causal::ballot::Accepted;
use crate::causal::dot::{Write, last_before};
use crate::causal::register::ACTOR;
use crate::quorum::tally::Level;

const SCHEDULES: u64 = 1_000;

/// The replica sets before and after the layout change.
const CHANGES: [(&[u64], &[u64]); 6] = [
    (&[0, 1, 2], &[1, 2, 3]),
    (&[0, 1, 2], &[2, 3, 4]),
    (&[0, 1, 2], &[3, 4, 5]),
    (&[0, 1, 2], &[0, 1, 2]),
    (&[0, 1, 2], &[0, 1, 2, 3]),
    (&[0, 1, 2, 3], &[1, 2, 3]),
];

#[derive(Clone, Default)]
struct Replica {
    held: Arc<Siblings>,
    promise: Promise,
    /// The replica's view of the layouts in force: 0 for the first, 1 for both, 2 for the second.
    layouts: u32,
}

#[derive(Clone)]
enum Phase {
    Look,
    Promise,
    /// The state to accept: either the proposer's new state or an existing state that a read re-proposes.
    Accept(Arc<Siblings>),
}

struct Open {
    number: u64,
    is_write: bool,
    /// The changes that had been acknowledged when the operation began.
    must: BTreeSet<String>,
    question: u64,
    phase: Phase,
    poll: Poll,
    ballot: RegisterBallot,
    /// The ballots under which the change was proposed.
    proposed: Vec<RegisterBallot>,
}

#[derive(Default)]
struct Proposer {
    layouts: u32,
    round: u64,
    open: Option<Open>,
    /// This proposer's most recently chosen state. The replicas that accepted it have also made a promise for the next
    /// ballot.
    hand: Option<Arc<Siblings>>,
}

#[derive(Clone)]
enum Flight {
    RegisterAsk { proposer: usize, question: u64, node: u64, layouts: u32, ask: RegisterAsk },
    RegisterAnswer { proposer: usize, question: u64, node: u64, layouts: u32, answer: RegisterAnswer },
    Copy { to: u64, from: u64, state: Arc<Siblings> },
}

struct Run {
    rng: Stream,
    sets: (&'static [u64], &'static [u64]),
    replicas: Vec<Replica>,
    proposers: Vec<Proposer>,
    flights: Vec<Flight>,
    questions: u64,
    numbers: u64,
    acknowledged: BTreeSet<String>,
    results: Vec<String>,
    /// For each new replica, the old replicas that have sent it their state.
    sent: BTreeMap<u64, BTreeSet<u64>>,
    is_decided: bool,
}

fn text(state: &Siblings) -> String {
    let value = state.versions().first().and_then(|version| version.value.clone()).unwrap_or_default();
    String::from_utf8(value.to_vec()).expect("the value consists of numbers")
}

fn numbers(text: &str) -> BTreeSet<String> {
    text.split_whitespace().map(ToString::to_string).collect()
}

impl Run {
    fn new(seed: u64) -> Run {
        let mut rng = Stream::new(seed, "register", 0);
        let sets = CHANGES[rng.below(CHANGES.len() as u64) as usize];
        let gained = sets.1.iter().filter(|node| !sets.0.contains(node));
        Run {
            sets,
            replicas: vec![Replica::default(); 6],
            proposers: (0..3).map(|_| Proposer::default()).collect(),
            flights: Vec::new(),
            questions: 0,
            numbers: 0,
            acknowledged: BTreeSet::new(),
            results: Vec::new(),
            sent: gained.map(|&node| (node, BTreeSet::new())).collect(),
            is_decided: rng.below(100) >= 85,
            rng,
        }
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.rng.below(100) < percent
    }

    fn poll(&self, layouts: u32) -> Poll {
        let zone = Zone("z".into());
        let (old, new) = self.sets;
        let set = |nodes: &'static [u64]| nodes.iter().map(|&node| (NodeId(node), &zone));
        let replicas = Replicas::new(3, &zone, set(if layouts == 0 { old } else { new }));
        let replicas = if layouts == 1 { replicas.with_set(&zone, set(old)) } else { replicas };
        let need = replicas.need(Level::Quorum).expect("a quorum is achievable");
        Poll::new(replicas, need)
    }

    fn ask(&mut self, at: usize, phase: Phase) {
        self.questions += 1;
        let mut poll = self.poll(self.proposers[at].layouts);
        let proposer = &mut self.proposers[at];
        let (layouts, question) = (proposer.layouts, self.questions);
        if matches!(phase, Phase::Promise) {
            proposer.hand = None;
            proposer.round += 1;
        }
        let open = proposer.open.as_mut().expect("an operation is in progress");
        if matches!(phase, Phase::Promise) {
            let (newest, oldest) = [(1, 1), (2, 1), (2, 2)][layouts as usize];
            open.ballot =
                RegisterBallot { newest, oldest, round: proposer.round, node: NodeId(at as u64), start: 0 };
        }
        let ask = match &phase {
            Phase::Look => RegisterAsk::Look,
            Phase::Promise => RegisterAsk::Promise(open.ballot),
            Phase::Accept(state) => RegisterAsk::Accept(state.clone()),
        };
        if let (Phase::Look, Phase::Accept(state)) = (&open.phase, &phase) {
            poll.inherit_votes(&open.poll, state);
        }
        (open.question, open.phase, open.poll) = (question, phase, poll);
        for node in open.poll.waits_for() {
            let ask = ask.clone();
            self.flights.push(Flight::RegisterAsk { proposer: at, question, node: node.0, layouts, ask });
        }
    }

    fn begin(&mut self, at: usize) {
        self.numbers += 1;
        let (is_write, poll) = (self.chance(60), self.poll(self.proposers[at].layouts));
        let proposer = &mut self.proposers[at];
        proposer.open = Some(Open {
            number: self.numbers,
            is_write,
            must: self.acknowledged.clone(),
            question: 0,
            phase: Phase::Look,
            poll,
            ballot: RegisterBallot::default(),
            proposed: Vec::new(),
        });
        match proposer.hand.take() {
            Some(state) if is_write => {
                let ballot = state.ballot().expect("the state has a ballot").next();
                proposer.round = ballot.round;
                proposer.open.as_mut().expect("an operation is in progress").ballot = ballot;
                self.propose(at, &state);
            }
            _ => self.ask(at, if is_write { Phase::Promise } else { Phase::Look }),
        }
    }

    /// Proposes the state that follows `base`. A retry does not reapply its change.
    fn propose(&mut self, at: usize, base: &Siblings) {
        let open = self.proposers[at].open.as_mut().expect("an operation is in progress");
        let (number, ballot) = (open.number.to_string(), open.ballot);
        let is_included = numbers(&text(base)).contains(&number);
        let includes = |ballot| base.accepted().is_some_and(|base| base.includes(ballot) == Some(true));
        assert!(!open.is_write || open.proposed.iter().any(|&ballot| includes(ballot)) == is_included);
        let mut next = base.clone();
        match base.accepted().filter(|_| !open.is_write || is_included) {
            Some(accepted) => next.accept(accepted.repeated(ballot)),
            None => {
                let value = if open.is_write { [text(base), number].join(" ") } else { String::new() };
                let write = Write { actor: ACTOR, above: 0, stamp: WallTime(0), id: None };
                next.put(write, None, Some(Bytes::from(value.as_str())));
                next.accept(Accepted::new(ballot, base.accepted()));
                open.proposed.push(ballot);
            }
        }
        self.ask(at, Phase::Accept(Arc::new(next)));
    }

    fn finish(&mut self, at: usize, state: &Arc<Siblings>) {
        let open = self.proposers[at].open.take().expect("an operation is in progress");
        let result = text(state);
        let found = numbers(&result);
        assert!(open.must.is_subset(&found), "lost: {:?} of {found:?}", open.must.difference(&found));
        for earlier in &self.results {
            let (short, long) =
                if earlier.len() <= result.len() { (earlier, &result) } else { (&result, earlier) };
            assert!(long.starts_with(short.as_str()), "divergent histories: {short} and {long}");
        }
        assert_eq!(found.len(), result.split_whitespace().count(), "a change was applied twice: {result}");
        self.acknowledged.extend(found);
        self.results.push(result);
    }

    fn answered(&mut self, at: usize, question: u64, node: u64, answer: RegisterAnswer) {
        let proposer = &mut self.proposers[at];
        let Some(open) = proposer.open.as_mut().filter(|open| open.question == question) else { return };
        if let RegisterAnswer::Refused(ballot) = &answer {
            proposer.round = proposer.round.max(ballot.round);
        }
        let poll = &mut open.poll;
        poll.take(NodeId(node), answer);
        match open.phase.clone() {
            _ if poll.outbid(|_| true).is_some() => self.ask(at, Phase::Promise),
            Phase::Look => match (poll.agreed(), poll.newest()) {
                (Some(state), _) => self.finish(at, &state),
                (None, Some(newest)) if poll.waits_for().is_empty() && newest.ballot().is_some() => {
                    self.ask(at, Phase::Accept(newest));
                }
                _ => {}
            },
            Phase::Promise => {
                if let Some(base) = poll.newest() {
                    self.propose(at, &base);
                }
            }
            Phase::Accept(state) => {
                if poll.is_chosen() {
                    let is_own = state.ballot() == Some(open.ballot);
                    proposer.hand = is_own.then(|| state.clone());
                    self.finish(at, &state);
                }
            }
        }
    }

    fn learn(&mut self, at: usize, layouts: u32) {
        let proposer = &mut self.proposers[at];
        if layouts > proposer.layouts {
            (proposer.layouts, proposer.hand) = (layouts, None);
            if proposer.open.is_some() {
                self.ask(at, Phase::Promise);
            }
        }
    }

    fn deliver(&mut self, flight: Flight) {
        match flight {
            Flight::RegisterAsk { proposer, question, node, layouts, ask } => {
                let replica = &mut self.replicas[node as usize];
                if layouts < replica.layouts {
                    let (layouts, answer) = (replica.layouts, RegisterAnswer::Unable);
                    return self.flights.push(Flight::RegisterAnswer {
                        proposer,
                        question,
                        node,
                        layouts,
                        answer,
                    });
                }
                replica.layouts = layouts;
                let answer = replica.promise.reply(&replica.held, &ask);
                if let (RegisterAnswer::Accepted, RegisterAsk::Accept(state)) = (&answer, ask) {
                    replica.held = state;
                }
                self.flights.push(Flight::RegisterAnswer { proposer, question, node, layouts, answer });
            }
            Flight::RegisterAnswer { proposer, question, node, layouts, answer } => {
                self.learn(proposer, layouts);
                self.answered(proposer, question, node, answer);
            }
            Flight::Copy { to, from, state } => {
                let replica = &mut self.replicas[to as usize];
                replica.layouts = replica.layouts.max(1);
                if state.ballot() > replica.held.ballot() {
                    replica.promise.copied = state.ballot().expect("the state has a ballot");
                    replica.held = state;
                }
                self.sent.get_mut(&to).expect("the recipient is a new replica").insert(from);
            }
        }
    }

    /// Performs one random step.
    fn step(&mut self) {
        let at = self.rng.below(3) as usize;
        match self.rng.below(100) {
            0..6 if self.proposers[at].open.is_none() => self.begin(at),
            0..2 => (self.proposers[at].open, self.proposers[at].hand) = (None, None),
            2..6 => self.ask(at, Phase::Promise),
            6..8 => self.is_decided = true,
            8..10 if self.is_decided => {
                let majority = self.sets.0.len() / 2 + 1;
                let is_over = self.sent.values().all(|sent| sent.len() >= majority);
                self.learn(at, if is_over { 2 } else { 1 });
            }
            10..16 if self.is_decided && !self.sent.is_empty() => {
                let new: Vec<u64> = self.sent.keys().copied().collect();
                let to = new[self.rng.below(new.len() as u64) as usize];
                let from = self.sets.0[self.rng.below(self.sets.0.len() as u64) as usize];
                // A replica sends its data only after it has adopted the new layout.
                let source = &mut self.replicas[from as usize];
                source.layouts = source.layouts.max(1);
                self.flights.push(Flight::Copy { to, from, state: source.held.clone() });
            }
            _ if !self.flights.is_empty() => {
                let at = self.rng.below(self.flights.len() as u64) as usize;
                let flight = self.flights.swap_remove(at);
                if self.chance(7) {
                    self.flights.push(flight.clone());
                }
                if !self.chance(5) {
                    self.deliver(flight);
                }
            }
            _ => {}
        }
    }
}

#[test]
fn no_acknowledged_change_is_lost_or_applied_twice() {
    let mut results = 0;
    for seed in 0..SCHEDULES {
        let mut run = Run::new(seed);
        (0..400).for_each(|_| run.step());
        results += run.results.len();
    }
    assert!(results > SCHEDULES as usize * 5, "only {results} operations completed");
}

#[test]
fn a_state_that_predates_a_sweep_is_refused() {
    let ballot = RegisterBallot { round: 3, ..RegisterBallot::default() };
    let proposed_in = |series| {
        let (mut state, above) = (Siblings::default(), last_before(series));
        state.put(Write { actor: ACTOR, above, stamp: WallTime(0), id: None }, None, Some(Bytes::from("1")));
        state.accept(Accepted::new(ballot, None));
        RegisterAsk::Accept(Arc::new(state))
    };
    let mut swept = Siblings::default();
    swept.raise_floor(2);
    let reply = |series| Promise::default().reply(&Arc::new(swept.clone()), &proposed_in(series));
    assert_eq!(reply(1), RegisterAnswer::Refused(ballot));
    assert_eq!(reply(2), RegisterAnswer::Accepted);
}

#[test]
fn a_state_from_a_later_layout_is_newer_regardless_of_its_round() {
    let state = |layout, round| {
        let mut state = Siblings::default();
        state.accept(Accepted::new(
            RegisterBallot { newest: layout, round, ..RegisterBallot::default() },
            None,
        ));
        Arc::new(state)
    };
    let mut poll = Run::new(1).poll(0);
    for (node, (layout, round)) in poll.waits_for().into_iter().zip([(1, 9), (2, 1), (1, 9)]) {
        poll.take(node, RegisterAnswer::Holds { state: state(layout, round), is_vote: true });
    }
    assert_eq!(poll.newest(), Some(state(2, 1)));
}

/// The reply to the client reports how many replicas have the write on disk.
#[test]
fn only_replicas_that_have_the_agreed_state_count_as_acknowledgements() {
    let state = |round| {
        let ballot = RegisterBallot { round, ..RegisterBallot::default() };
        let mut state = Siblings::default();
        state.accept(Accepted::new(ballot, None));
        Arc::new(state)
    };
    let mut poll = Run::new(1).poll(0);
    let nodes: Vec<NodeId> = poll.waits_for().into_iter().collect();
    for (&node, round) in nodes.iter().zip([7, 3, 7]) {
        poll.take(node, RegisterAnswer::Holds { state: state(round), is_vote: true });
    }
    assert_eq!(poll.agreed(), Some(state(7)));
    assert_eq!(poll.acks(), 2);
}

#[test]
fn a_state_needs_a_majority_of_each_replica_set_during_a_layout_change() {
    let mut poll = Run { sets: (&[0, 1, 2], &[3, 4, 5]), ..Run::new(0) }.poll(1);
    for node in [0, 1, 2, 3] {
        poll.take(NodeId(node), RegisterAnswer::Accepted);
    }
    assert!(!poll.is_chosen(), "four replicas out of six should not be enough");
    poll.take(NodeId(4), RegisterAnswer::Accepted);
    assert!(poll.is_chosen());
}

/// Replicas remove a tombstone at different times, and one that has removed it refuses to accept it again.
#[test]
fn a_deletion_that_a_replica_has_swept_counts_as_agreed() {
    let agreed = |value: Option<&str>, floor, is_sure| {
        let mut state = Siblings::default();
        let write = Write { actor: ACTOR, above: last_before(3), stamp: WallTime(0), id: None };
        state.put(write, None, value.map(Bytes::from));
        state.accept(Accepted::new(RegisterBallot { round: 7, ..RegisterBallot::default() }, None));
        let mut poll = Run::new(1).poll(0);
        for (node, state) in poll.waits_for().into_iter().zip([state, Siblings::missing(floor)]) {
            let is_vote = is_sure || !state.is_empty();
            poll.take(node, RegisterAnswer::Holds { state: Arc::new(state), is_vote });
        }
        poll.agreed().map(|state| (state.is_deleted(), poll.acks()))
    };
    assert_eq!(agreed(None, 4, true), Some((true, 2)));
    assert_eq!(agreed(None, 3, true), None, "the other replica may simply have missed the deletion");
    assert_eq!(agreed(Some("value"), 4, true), Some((true, 2)), "the value comes from a stale disk");
    assert_eq!(agreed(Some("value"), 4, false), None, "the other replica may still be fetching the slot");
}
