//! Each test lets a correct cluster run, and then attributes a false message to one of its nodes.

use std::boxed::Box;
use std::sync::Arc;
use std::vec::Vec;

use super::*;
use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant, WallTime};
use crate::causal::ballot::{Accepted, RegisterBallot};
use crate::causal::clock::Clock;
use crate::causal::dot::{Actor, Write};
use crate::causal::siblings::Siblings;
use crate::member::gossip::Gossip;
use crate::node::cluster::decision::{Decision, DecisionStep};
use crate::node::listing::{KeyPage, ListRange};
use crate::node::message::Held;
use crate::quorum::ballot::{Answer, Ballot};
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::quorum::write::Ack;
use crate::sim::drive::simulation::Simulation;
use crate::sim::judge::remains;
use crate::sim::scenario::Scenario;
use crate::sim::world::disk::SimDisk;
use crate::sim::world::operation::End;

const SMALL: &str = include_str!("../../../../tests/sim/small.toml");
/// Three nodes that sweep often, and whose clients stop after two seconds.
const QUIET: &str = "[cluster]\nnodes = 3\nsweep_every = '1s'\ngossip_every = '100ms'\nexchange_every = '200ms'\n\
    [run]\nduration = '20s'\n[clients]\ncount = 2\nkeys = 9\nstart = '1s'\nstop = '2s'";
const OP: OpId = OpId(7);

fn at(millis: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(millis)
}

fn simulation(text: &str, until: Instant) -> Simulation {
    let scenario = Scenario::read(text, "small").expect("a valid scenario");
    let mut simulation = Simulation::new(Arc::new(scenario), 7);
    simulation.run_until(until);
    simulation
}

fn node(simulation: &Simulation, host: usize) -> &Core {
    simulation.world.hosts()[host].node.as_ref().expect("the node is running")
}

fn run_to(simulation: &mut Simulation, is_reached: impl Fn(&Simulation) -> bool) {
    while !is_reached(simulation) {
        simulation.step().expect("an event is pending");
        assert!(simulation.world.now() < at(20_000), "the state never occurred");
    }
}

/// Returns a simulation in which n1 has, or does not have, unsynced writes, and a key that n1 has on disk.
fn with_key(is_synced: bool) -> (Simulation, Bytes) {
    let mut simulation = simulation(SMALL, at(3_000));
    run_to(&mut simulation, |it| (node(it, 0).durable() == node(it, 0).appended()) == is_synced);
    let mut keys = simulation.world.history().iter().map(|operation| operation.key.clone());
    let key = keys.find(|key| simulation.judge.stable.clock(0, key).is_some_and(|clock| !clock.is_empty()));
    (simulation, key.expect("n1 has logged a write"))
}

fn stored(simulation: &Simulation, key: &Bytes) -> Arc<Siblings> {
    Arc::new(node(simulation, 0).reader(&simulation.world.hosts()[0].disk).read(key).expect("an intact disk"))
}

/// Returns a write that no node has.
fn unknown() -> Arc<Siblings> {
    let (mut siblings, actor) = (Siblings::default(), Actor::of_life(NodeId(99), 1));
    siblings.put(Write { actor, above: 0, stamp: WallTime(0), id: None }, None, Some("v".into()));
    Arc::new(siblings)
}

fn observe(protocol: &mut Protocol, Simulation { world, judge }: &Simulation, observation: &Observation) {
    protocol.observe(observation, world, &judge.ghost, &judge.stable);
}

fn kinds(protocol: &Protocol) -> Vec<&'static str> {
    protocol.check().findings.iter().map(|finding| finding.kind).collect()
}

fn judged(simulation: &Simulation, observations: &[Observation]) -> Vec<&'static str> {
    let mut protocol = Protocol::new(5);
    observations.iter().for_each(|observation| observe(&mut protocol, simulation, observation));
    kinds(&protocol)
}

/// Judges the `reply` of the node on `host` to a `request` from n3.
fn replied(simulation: &Simulation, host: usize, request: Message, reply: Message) -> Vec<&'static str> {
    let sent = |from, to, message| Observation::Sent { from, to, message, bytes: 0, meant: None };
    judged(simulation, &[sent(2, host, request), sent(host, 2, reply)])
}

fn fetch(key: &Bytes) -> Message {
    Message::Fetch { op: OP, key: key.clone(), digest: false }
}

#[test]
fn a_correct_cluster_follows_the_rules() {
    let check = simulation(SMALL, at(10_000)).judge.protocol().check();
    assert!(check.ok && !check.detail.starts_with("0 "), "{check:?}");
}

#[test]
fn only_a_write_that_is_on_disk_may_be_acknowledged_as_durable() {
    let (simulation, key) = with_key(true);
    let judge = |siblings, ack| {
        let store = Message::Store { op: OP, key: key.clone(), siblings, early: true };
        replied(&simulation, 0, store, Message::Stored { op: OP, ack: Some(ack), beside: None })
    };
    assert_eq!(judge(unknown(), Ack::OnDisk), ["acknowledged-too-early"]);
    assert!(judge(unknown(), Ack::InMemory).is_empty());
    assert!(judge(stored(&simulation, &key), Ack::OnDisk).is_empty());
}

#[test]
fn a_replica_shows_what_is_on_its_disk_and_nothing_else() {
    let judge = |(simulation, key): (Simulation, Bytes), shown| {
        replied(&simulation, 0, fetch(&key), Message::Fetched { op: OP, held: Held::Siblings(shown) })
    };
    assert_eq!(judge(with_key(false), unknown()), ["shown-too-early"]);
    assert_eq!(judge(with_key(true), Arc::default()), ["data-denied"]);
}

#[test]
fn a_write_by_a_spare_actor_may_leave_its_node_only_after_a_sync() {
    // While n3 is down, n1 cannot find out which writes it lost in its crash.
    let faults = "[[fault]]\ncrash = { at = '1200ms', for = '5s', node = 'n3', on = 'now' }\n\
        [[fault]]\ncrash = { at = '1300ms', for = '10ms', node = 'n1', on = 'now' }";
    let mut simulation = simulation(&format!("{}\n{faults}", QUIET.replace("'2s'", "'5s'")), at(1_400));
    let is_spare =
        |seen: &Observation| matches!(seen, Observation::Reached { host: 0, fact: Fact::SpareActorUsed, .. });
    run_to(&mut simulation, |it| it.world.observations().iter().any(is_spare));
    let keys: SortedSet<Bytes> = simulation.world.history().iter().map(|it| it.key.clone()).collect();
    let stores = keys.into_iter().map(|key| {
        let message = Message::Store { op: OP, siblings: stored(&simulation, &key), key, early: true };
        Observation::Sent { from: 0, to: 1, message, bytes: 0, meant: None }
    });
    let stores: Vec<Observation> = stores.collect();
    assert_eq!(judged(&simulation, &stores), ["spare-write-left-early"]);
    run_to(&mut simulation, |it| node(it, 0).durable() == node(it, 0).appended());
    assert!(judged(&simulation, &stores).is_empty());
}

#[test]
fn a_promise_must_be_on_disk() {
    let (simulation, key) = with_key(true);
    let ask = Box::new(RegisterAsk::Promise(RegisterBallot::default().next()));
    let answer = Box::new(RegisterAnswer::Holds { state: Arc::default(), is_vote: true });
    let (request, reply) = (Message::Register { op: OP, key, ask }, Message::Registered { op: OP, answer });
    assert_eq!(replied(&simulation, 0, request, reply), ["promised-too-early"]);
}

#[test]
fn a_state_counts_as_a_vote_only_if_its_proposal_has_arrived() {
    let (simulation, key) = with_key(true);
    let ballot = RegisterBallot { node: NodeId(3), ..RegisterBallot::default().next() };
    let mut state = Siblings::clone(&stored(&simulation, &key));
    state.accept(Accepted::new(ballot, None));
    let look = Message::Register { op: OP, key: key.clone(), ask: Box::new(RegisterAsk::Look) };
    let answer = Box::new(RegisterAnswer::Holds { state: Arc::new(state), is_vote: true });
    let events = [
        Observation::ProposalArrived { host: 0, key, ballot },
        Observation::Sent { from: 2, to: 0, message: look, bytes: 0, meant: None },
        Observation::Sent {
            from: 0,
            to: 2,
            message: Message::Registered { op: OP, answer },
            bytes: 0,
            meant: None,
        },
    ];
    assert!(judged(&simulation, &events).is_empty());
    assert_eq!(judged(&simulation, &events[1..]), ["copy-counted-as-vote"]);
}

#[test]
fn a_node_with_a_new_disk_must_not_deny_what_the_other_replicas_have() {
    let text = format!("{QUIET}\n[[fault]]\nwipe = {{ at = '3s', for = '10ms', node = 'n1' }}");
    let mut simulation = simulation(&text, at(3_020));
    run_to(&mut simulation, |it| node(it, 0).placement().is_some());
    let keys = simulation.world.history().iter().map(|operation| &operation.key);
    let replies = keys.flat_map(|key| {
        let reply = Message::Fetched { op: OP, held: Held::Siblings(Arc::default()) };
        [(2, 0, fetch(key)), (0, 2, reply)]
    });
    let denied = replies.collect::<Vec<_>>().chunks(2).any(|pair| {
        let mut protocol = simulation.judge.protocol().clone();
        protocol.replies.started(2);
        for (from, to, message) in pair.iter().cloned() {
            observe(
                &mut protocol,
                &simulation,
                &Observation::Sent { from, to, message, bytes: 0, meant: None },
            );
        }
        kinds(&protocol) == ["answered-before-the-rebuild"]
    });
    assert!(denied);
}

#[test]
fn a_restarted_node_must_get_its_mark_back() {
    let text = format!("{QUIET}\n[[fault]]\ncrash = {{ at = '4s', for = '10ms', node = 'n2', on = 'now' }}");
    let mut simulation = simulation(&text, at(4_005));
    let returns_mark = |it: &Simulation| {
        it.world.observations().iter().find_map(|observation| match observation {
            Observation::Sent { from, message: Message::Attested(gossip, testimony), .. } => {
                testimony.earlier.map(|_| (*from, gossip.clone()))
            }
            _ => None,
        })
    };
    run_to(&mut simulation, |it| returns_mark(it).is_some());
    let (from, gossip) = returns_mark(&simulation).expect("a node has just returned a mark");
    let forgetful =
        Observation::Sent { from, to: 1, message: Message::Gossip(gossip), bytes: 0, meant: None };
    assert_eq!(judged(&simulation, &[forgetful]), ["mark-withheld"]);
}

#[test]
fn a_layout_must_be_on_disk_before_a_node_uses_it() {
    let (mut formed, adopted) = (simulation(SMALL, at(3_000)), [Observation::Adopted { host: 0 }]);
    assert!(judged(&formed, &adopted).is_empty());
    formed.world.host_mut(0).disk = SimDisk::new();
    assert_eq!(judged(&formed, &adopted), ["layout-not-on-disk"]);
}

/// Returns a simulation in which n1 is cut off from n4 and n5, keeps hints for them, and has nothing to sync.
fn with_hints() -> Simulation {
    let text = SMALL
        .replace("for = \"3s\"", "for = \"8s\"")
        .replace("duration = \"10s\"", "duration = \"12s\"")
        .replace("start = \"2s\"", "start = \"2s\"\nstop = \"6s\"");
    let mut simulation = simulation(&text, at(7_500));
    run_to(&mut simulation, |it| node(it, 0).durable() == node(it, 0).appended());
    assert!(node(&simulation, 0).hints() > 0);
    simulation
}

/// Runs the simulation until n1 gossips with nothing to sync, and returns the gossip with the given change.
fn gossip(simulation: &mut Simulation, change: impl Fn(&mut Gossip)) -> Observation {
    loop {
        simulation.step().expect("an event is pending");
        for observation in simulation.world.observations() {
            if let Observation::Sent {
                from: 0,
                message: Message::Gossip(gossip) | Message::Attested(gossip, _),
                ..
            } = observation
                && node(simulation, 0).durable() == node(simulation, 0).appended()
            {
                let mut gossip = gossip.clone();
                gossip.wants_reply = true;
                change(&mut gossip);
                return Observation::Sent {
                    from: 0,
                    to: 2,
                    message: Message::Gossip(gossip),
                    bytes: 0,
                    meant: None,
                };
            }
        }
    }
}

#[test]
fn a_node_must_not_deny_its_hints() {
    let simulation = with_hints();
    let key = simulation.judge.stable.each_hint(0).next().expect("a hint").key;
    let reply = Message::Fetched { op: OP, held: Held::Hints(Arc::default()) };
    assert_eq!(replied(&simulation, 0, fetch(&key), reply), ["hint-denied"]);
}

#[test]
fn a_node_may_acknowledge_only_a_hint_that_it_will_never_drop() {
    let simulation = with_hints();
    let mut outcomes = SortedSet::new();
    for host in 0..5 {
        let mut store = remains::after_power_loss(&simulation.world.hosts()[host]).expect("an intact disk");
        let hints = store.hints();
        for (target, key, _) in hints.iter().cloned() {
            let is_lasting = hints.iter().any(|other| other.1 == key && store.is_lasting(other.0, &key));
            let request = Message::Hint { op: OP, target, key, siblings: Arc::default() };
            let found =
                replied(&simulation, host, request, Message::Hinted { op: OP, durable: true, beside: None });
            outcomes.insert((is_lasting, found));
        }
    }
    assert_eq!(outcomes, [(false, std::vec!["hint-may-expire"]), (true, Vec::new())].into());
}

#[test]
fn a_node_must_announce_its_hints_within_a_few_rounds() {
    let mut simulation = with_hints();
    let mut protocol = simulation.judge.protocol().clone();
    // The wait starts over if the watched hint is delivered, which those for n2 are within a second.
    for (until, expected) in [(8_500, &[][..]), (10_900, &["hint-not-announced"])] {
        while simulation.world.now() < at(until) {
            let silent = gossip(&mut simulation, |gossip| gossip.sender.keeps_for.clear());
            observe(&mut protocol, &simulation, &silent);
        }
        assert_eq!(kinds(&protocol), expected);
    }
}

#[test]
fn a_node_must_not_report_a_remaining_hint_as_delivered() {
    let mut simulation = with_hints();
    let honest = gossip(&mut simulation, |gossip| gossip.sender.standing.sweep.delivered = 0);
    assert!(judged(&simulation, &[Observation::Started { host: 0 }, honest]).is_empty());
    let hasty = gossip(&mut simulation, |gossip| gossip.sender.standing.sweep.delivered = u32::MAX);
    assert_eq!(judged(&simulation, &[Observation::Started { host: 0 }, hasty]), ["hint-not-delivered"]);
}

#[test]
fn a_conviction_needs_an_accusation_by_another_node() {
    let (simulation, believes) = (with_hints(), Observation::Believes { host: 0 });
    let mut informed = simulation.judge.protocol().clone();
    observe(&mut informed, &simulation, &believes);
    assert!(informed.check().ok);
    assert_eq!(judged(&simulation, &[believes]), ["convicted-alone"]);
}

#[test]
fn every_replica_must_have_the_writes_below_a_new_floor() {
    let mut simulation = simulation(QUIET, at(1_500));
    let floor =
        |it: &Simulation| (0..3).map(|host| (node(it, host).floor(), host)).max().expect("three nodes");
    let first =
        simulation.world.history().iter().find(|write| write.dot().is_some()).expect("a write").clone();
    run_to(&mut simulation, |it| first.dot().is_some_and(|dot| dot.series() < floor(it).0));
    let raised = [Observation::Reached { host: floor(&simulation).1, fact: Fact::SweepEnded, before: 0 }];
    assert!(judged(&simulation, &raised).is_empty());

    let mut missed = first.clone();
    let End::Written { dot, .. } = &mut missed.result else { unreachable!("the write has a dot") };
    dot.counter += 1_000;
    Arc::make_mut(&mut simulation.world.history).push(missed);
    assert_eq!(judged(&simulation, &raised), ["floor-too-high"]);
}

#[test]
fn a_clock_may_go_back_only_if_its_key_was_removed_without_a_floor() {
    let (Simulation { world, judge }, key) = with_key(true);
    let judged = |was_removed| {
        let (before, after, mut protocol) = (unknown().clock().clone(), Clock::EMPTY, Protocol::new(5));
        let setback = Setback { key: key.clone(), before, after, was_removed };
        protocol.set_back(0, &setback, &world, &judge.ghost, &judge.stable);
        kinds(&protocol)
    };
    assert_eq!(judged(false), ["clock-set-back"]);
    assert!(judged(true).is_empty());
}

/// Runs a correct cluster, but lets `distort` change or hide each observation. Returns the kinds of the findings.
fn distorted(
    text: &str,
    until: u64,
    distort: impl Fn(Observation) -> Option<Observation>,
) -> Vec<&'static str> {
    let (mut simulation, mut protocol) = (simulation(text, at(0)), Protocol::new(5));
    while simulation.world.now() < at(until) {
        simulation.step().expect("an event is pending");
        for observation in simulation.world.observations().iter().cloned().filter_map(&distort) {
            observe(&mut protocol, &simulation, &observation);
        }
    }
    assert!(simulation.judge.protocol().check().ok, "the true observations follow the rules");
    kinds(&protocol).into_iter().collect::<SortedSet<_>>().into_iter().collect()
}

fn hide(is_hidden: impl Fn(usize, &Message) -> bool) -> impl Fn(Observation) -> Option<Observation> {
    move |seen| match &seen {
        Observation::Sent { from, message, .. } if is_hidden(*from, message) => None,
        _ => Some(seen),
    }
}

/// Returns a scenario in which n4 joins after two seconds.
fn growing() -> std::string::String {
    QUIET.replace("nodes = 3", "nodes = 4\nfounders = 3")
        + "\n[[fault]]\nrestart = { at = '2s', node = 'n4' }"
}

#[test]
fn a_sweep_must_wait_for_the_report_of_every_member() {
    assert_eq!(distorted(QUIET, 4_000, hide(|from, _| from == 2)), ["sweep-ran-ahead"]);
}

#[test]
fn a_new_member_must_hear_from_each_replica_that_it_replaces() {
    let one_source = hide(|from, message| from == 2 && is_transfer(message));
    assert_eq!(distorted(&growing(), 4_000, one_source), ["source-skipped"]);
}

#[test]
fn a_read_must_wait_for_the_keepers_of_hints() {
    // With one of its two replicas down, a read depends on a stand-in.
    let text = QUIET.replace("nodes = 3", "nodes = 4\nn = 2").replace("'2s'", "'4s'")
        + "\n[[fault]]\ncrash = { at = '1200ms', node = 'n3', on = 'now' }";
    let hints = hide(|_, message| matches!(message, Message::Fetched { held: Held::Hints(_), .. }));
    assert_eq!(distorted(&text, 4_000, hints), ["keeper-not-awaited"]);
}

#[test]
fn a_node_must_keep_its_vote_until_it_adopts_the_layout() {
    let simulation = simulation(QUIET, at(1_000));
    let judge = |next| {
        let (ballot, answer) = (Ballot { round: 1, node: NodeId(2) }, Answer::Accepted { remembers: true });
        let message =
            Message::Decision(Box::new(Decision { next, ballot, step: DecisionStep::Answer(answer) }));
        judged(
            &simulation,
            &[
                Observation::Sent { from: 0, to: 1, message, bytes: 0, meant: None },
                Observation::Adopted { host: 0 },
            ],
        )
    };
    let current = node(&simulation, 0).sender().layout;
    assert_eq!(judge(current.next()), ["vote-forgotten"]);
    assert!(judge(current).is_empty());
}

#[test]
fn a_node_must_not_list_a_moved_slot_for_a_node_with_the_old_layout() {
    let text = growing() + "\n[[fault]]\npartition = { at = '1900ms', groups = [['n3']] }";
    let mut simulation = simulation(&text, at(2_000));
    run_to(&mut simulation, |it| node(it, 0).sender().layout != node(it, 2).sender().layout);
    let placement = node(&simulation, 0).placement().expect("the cluster has formed");
    for slot in placement.runs().map(|run| Slot(run.start)) {
        let range = Box::new(ListRange { from: (slot, Bytes::default()), to: Slot(slot.0 + 1), max: 1 });
        let page = Some(Box::new(KeyPage { entries: Vec::new(), next: None }));
        let found =
            replied(&simulation, 0, Message::List { op: OP, range }, Message::Listed { op: OP, page });
        assert_eq!(found == ["outdated-listing"], placement.owns(NodeId(4), slot));
    }
}
