//! Tests for request options. Each option must have its documented effect wherever it can be set, and must never be
//! silently ignored.

use std::assert_matches;

use kvsim::base::time::Duration;
use kvsim::node::config::Config;
use kvsim::node::consistency::{Consistency, Durability, Options};
use kvsim::node::fact::Fact;
use kvsim::node::request::{Outcome, Rejection, Request};
use kvsim::quorum::need::Knob;
use kvsim::quorum::tally::{Impossible, Level};

use crate::table::{Table, get, is_unknown, put};

/// Where an option is set. A connection's options are sent to the node with each request, and the request's own options
/// take precedence.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    Nowhere,
    Node,
    Connection,
    Request,
    /// The option is set in the node's configuration, but the request overrides it with the opposite value.
    NodeOverruled,
    /// The option is set on the connection, but the request overrides it with the opposite value.
    ConnectionOverruled,
}

/// Returns a six-node cluster spread over three zones, so that the three replicas of a key are in different zones.
fn zoned(options: &Options) -> Table {
    Table::zoned(6, 3, |config| set(config, options))
}

fn set(config: &mut Config, options: &Options) {
    config.consistency = options.resolve(&config.consistency);
}

/// The result of a request.
#[derive(Debug)]
struct Seen {
    outcome: Outcome,
    /// Whether the request was answered within half a second.
    early: bool,
}

struct Case {
    knob: Options,
    /// Injects the fault that makes the option's effect visible. The second argument lists the key's replicas.
    trouble: fn(&mut Table, &[u64]),
    request: Request,
    without: fn(&Seen) -> bool,
    with: fn(&Seen) -> bool,
}

fn one_cut_off(table: &mut Table, replicas: &[u64]) {
    table.partition(&replicas[2..]);
}

fn two_cut_off(table: &mut Table, replicas: &[u64]) {
    table.partition(&replicas[1..]);
}

fn one_slow_disk(table: &mut Table, replicas: &[u64]) {
    table.slow_disks.insert(replicas[2]);
}

fn all_disks_slow(table: &mut Table, replicas: &[u64]) {
    table.slow_disks.extend(replicas);
}

fn is_written(seen: &Seen) -> bool {
    matches!(seen.outcome, Outcome::Written { acks: 2, durable: 2, .. })
}

fn is_found(seen: &Seen) -> bool {
    matches!(seen.outcome, Outcome::Found { .. })
}

fn lacks(seen: &Seen, knob: Knob) -> bool {
    match seen.outcome {
        Outcome::Unknown { acks, needed: 3, unmet, .. } => unmet == knob && acks == 2,
        Outcome::Rejected(Rejection::Timeout { knob: unmet, answers: 2, needed: 3 }) => unmet == knob,
        _ => false,
    }
}

fn is_by_stand_ins(seen: &Seen) -> bool {
    match seen.outcome {
        Outcome::Written { acks, hints, durable, .. } => (acks, hints, durable) == (2, 1, 1),
        Outcome::Found { sources, .. } => sources.replicas == 1,
        _ => false,
    }
}

#[rustfmt::skip]
fn cases() -> Vec<Case> {
    let none = Options::default;
    let (read, write) = (get("key"), put("key", "value"));
    vec![
        Case { knob: Options { r: Some(Level::All), ..none() }, request: read.clone(),
            trouble: one_cut_off, without: is_found, with: |seen| lacks(seen, Knob::R) },
        Case { knob: Options { r: Some(Level::EachQuorum), ..none() }, request: read.clone(),
            trouble: one_cut_off, without: is_found, with: |seen| lacks(seen, Knob::R) },
        Case { knob: Options { pr: Some(Level::All), ..none() }, request: read.clone(),
            trouble: one_cut_off, without: is_found, with: |seen| lacks(seen, Knob::Pr) },
        Case { knob: Options { zones: Some(3), ..none() }, request: read.clone(),
            trouble: one_cut_off, without: is_found, with: |seen| lacks(seen, Knob::Zones) },
        Case { knob: Options { w: Some(Level::All), ..none() }, request: write.clone(),
            trouble: one_cut_off, without: is_written, with: |seen| lacks(seen, Knob::W) },
        Case { knob: Options { pw: Some(Level::Count(3)), ..none() }, request: write.clone(),
            trouble: one_cut_off, without: is_written, with: |seen| lacks(seen, Knob::Pw) },
        Case { knob: Options { zones: Some(3), ..none() }, request: write.clone(),
            trouble: one_cut_off, without: is_written, with: |seen| lacks(seen, Knob::Zones) },
        Case { knob: Options { dw: Some(Durability::Replicas(Level::All)), ..none() }, request: write.clone(),
            trouble: one_slow_disk, without: is_written,
            with: |seen| matches!(seen.outcome, Outcome::Unknown { acks: 2, needed: 3, unmet: Knob::Dw, .. }) },
        Case { knob: Options { dw: Some(Durability::Replicas(Level::Count(0))), ..none() },
            request: write.clone(), trouble: all_disks_slow,
            without: |seen| matches!(seen.outcome, Outcome::Unknown { acks: 0, needed: 2, unmet: Knob::W, .. }),
            with: |seen| matches!(seen.outcome, Outcome::Written { acks: 3, durable: 0, .. }) },
        Case { knob: Options { sloppy: Some(false), ..none() }, request: write.clone(),
            trouble: two_cut_off, without: is_by_stand_ins,
            with: |seen| is_unknown(&seen.outcome, 1, 2) },
        Case { knob: Options { sloppy: Some(false), ..none() }, request: read.clone(),
            trouble: two_cut_off, without: is_by_stand_ins,
            with: |seen| matches!(seen.outcome,
                Outcome::Rejected(Rejection::Timeout { knob: Knob::R, answers: 1, needed: 2 })) },
        Case { knob: Options { timeout: Some(Duration::from_millis(100)), ..none() },
            request: write, trouble: all_disks_slow, without: |seen| !seen.early, with: |seen| seen.early },
        Case { knob: Options { timeout: Some(Duration::from_millis(100)), ..none() },
            request: read, trouble: |table, replicas| table.partition(&replicas[..1]),
            without: |seen| !seen.early, with: |seen| seen.early },
    ]
}

impl Case {
    /// Returns the options that accompany the option under test. They ensure that only replicas count towards R and W,
    /// unless the case tests `sloppy`.
    fn others(&self) -> Options {
        Options { sloppy: Some(self.knob.sloppy.is_some()), ..Options::default() }
    }
}

fn seen(mut table: Table, case: &Case, place: Place) -> Seen {
    let opposite = Options::from(case.others().resolve(&Consistency::default()));
    let (own, connection) = match place {
        Place::Nowhere | Place::Node => (Options::default(), Options::default()),
        Place::Connection => (Options::default(), case.knob.clone()),
        Place::Request => (case.knob.clone(), Options::default()),
        Place::NodeOverruled => (opposite, Options::default()),
        Place::ConnectionOverruled => (opposite, case.knob.clone()),
    };
    let (replicas, _) = table.replicas("key");
    (case.trouble)(&mut table, &replicas);
    let request = Request { options: own.or(&connection), ..case.request.clone() };
    let tag = table.ask(replicas[0], request);
    table.advance(Duration::from_millis(500));
    let early = table.replies.contains_key(&tag);
    table.advance(Duration::from_secs(2));
    Seen { outcome: table.replies[&tag].clone(), early }
}

#[test]
fn every_knob_takes_effect_wherever_it_is_set() {
    for (number, case) in cases().iter().enumerate() {
        let (plain, tuned) = (zoned(&case.others()), zoned(&case.knob.or(&case.others())));
        for place in [
            Place::Nowhere,
            Place::Node,
            Place::Connection,
            Place::Request,
            Place::NodeOverruled,
            Place::ConnectionOverruled,
        ] {
            let at_node = matches!(place, Place::Node | Place::NodeOverruled);
            let table = if at_node { &tuned } else { &plain };
            let seen = seen(table.clone(), case, place);
            let set = matches!(place, Place::Node | Place::Connection | Place::Request);
            let expected = if set { case.with } else { case.without };
            assert!(expected(&seen), "case {number}, {:?}, {place:?}: {seen:?}", case.knob);
        }
    }
}

/// The forwarding node is configured to require acknowledgements from all replicas, whereas the coordinating replica is
/// configured to require fewer.
#[test]
fn a_forwarded_write_keeps_the_options_of_the_forwarding_node() {
    let mut table = Table::with(5, |_| {});
    let (replicas, others) = table.replicas("key");
    let mut config = table.crash(others[0]);
    config.consistency = Consistency { w: Level::All, sloppy: false, ..config.consistency };
    table.boot(config).expect("it restarts");
    table.advance(Duration::from_secs(2));
    table.partition(&replicas[2..]);
    let tag = table.ask(others[0], put("key", "value"));
    table.advance(Duration::from_secs(3));
    let outcome = &table.replies[&tag];
    assert_matches!(outcome, Outcome::Unknown { needed: 3, unmet: Knob::W, .. });
}

#[test]
fn an_unsatisfiable_option_is_rejected_with_an_explanation() {
    let mut table = zoned(&Options::default());
    let (read, write) = (get("key"), put("key", "value"));
    let none = Options::default;
    let cases = [
        (&read, Options { r: Some(Level::Count(0)), ..none() }, Knob::R, Impossible::Zero),
        (&write, Options { w: Some(Level::Count(0)), ..none() }, Knob::W, Impossible::Zero),
        (
            &write,
            Options { pw: Some(Level::Count(4)), ..none() },
            Knob::Pw,
            Impossible::MoreThanReplicas { asked: 4, n: 3 },
        ),
        (
            &write,
            Options { dw: Some(Durability::Replicas(Level::Count(4))), ..none() },
            Knob::Dw,
            Impossible::MoreThanReplicas { asked: 4, n: 3 },
        ),
        (
            &write,
            Options { zones: Some(4), ..none() },
            Knob::Zones,
            Impossible::MoreThanZones { asked: 4, zones: 3 },
        ),
        (
            &read,
            Options { timeout: Some(Duration::from_secs(61)), ..none() },
            Knob::Timeout,
            Impossible::Timeout { max_ms: 60_000 },
        ),
    ];
    for (request, options, knob, why) in cases {
        let outcome = table.request(1, Request { options, ..request.clone() });
        assert_eq!(outcome, Some(Outcome::Rejected(Rejection::Impossible { knob, why })));
    }
    assert!(table.peek(1, "key").is_empty(), "a refused write was applied");
}

/// Acknowledgements from the coordinator and a stand-in satisfy W, but PW counts only replicas.
#[test]
fn pw_does_not_count_hints() {
    let mut table = Table::new(5);
    let (replicas, _) = table.replicas("key");
    table.partition(&replicas[2..]);
    table.advance(Duration::from_secs(8));
    table.slow_disks.insert(replicas[1]);
    let options = Options { pw: Some(Level::Count(2)), ..Options::default() };
    let tag = table.ask(replicas[0], Request { options, ..put("key", "value") });
    table.deliver();
    assert!(table.count(Fact::HintStored) > 0 && !table.replies.contains_key(&tag));
    table.release_syncs(replicas[1], Ok(()));
    let reply = &table.replies[&tag];
    assert_matches!(reply, Outcome::Written { acks: 3, hints: 1, durable: 2, .. });
}

/// All replicas acknowledge a write before syncing it and then lose it in a crash. The client has accepted that risk,
/// and the reply states that the write has not reached any disk.
#[test]
fn a_write_with_dw_0_can_be_lost_and_its_reply_says_so() {
    let mut table = Table::new(3);
    table.slow_disks.extend([1, 2, 3]);
    let dw = Some(Durability::Replicas(Level::Count(0)));
    let outcome =
        table.request(1, Request { options: Options { dw, ..Options::default() }, ..put("key", "v") });
    assert_matches!(outcome, Some(Outcome::Written { acks: 3, durable: 0, .. }));
    for node in 1..=3 {
        let config = table.crash(node);
        table.slow_disks.remove(&node);
        table.boot(config).expect("it restarts");
        assert!(table.peek(node, "key").is_empty());
    }
}
