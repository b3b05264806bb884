//! Tests for dot assignment: a replica keeps its actor for a key across crashes, so the key's clock stays small. The
//! replica never assigns the same dot twice, even though any crash may lose some of its own writes.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use kvsim::base::bytes::Bytes;
use kvsim::base::id::NodeId;
use kvsim::base::rng::Stream;
use kvsim::base::time::Duration;
use kvsim::causal::clock::Clock;
use kvsim::causal::dot::Dot;
use kvsim::causal::types::edit::Update;
use kvsim::causal::types::view::{Leaf, View};
use kvsim::node::fact::Fact;
use kvsim::node::message::Message;
use kvsim::node::request::{Outcome, Request};
use kvsim::quorum::tally::Level;

use crate::table::{Table, at, edit, get, put_with};

const CRASHES: u64 = 250;

/// Increments the counter through `node` and returns the write's dot.
fn count(table: &mut Table, node: u64, level: Level) -> Dot {
    let request: Request = at(edit("key", None, Update::Count(1)), level);
    let tag = table.ask(node, request);
    table.advance(Duration::from_millis(300));
    match table.replies.get(&tag) {
        Some(Outcome::Written { dot, .. }) => *dot,
        other => panic!("through n{node}: {other:?}"),
    }
}

fn counted(table: &mut Table, node: u64) -> i64 {
    match table.request(node, get("key")) {
        Some(Outcome::Typed { view: View::Leaf(Leaf::Counter(value)), .. }) => value,
        other => panic!("{other:?}"),
    }
}

/// Returns the largest number of actors that any one node has in `clock`.
fn most_actors(clock: &Clock) -> usize {
    let mut actors: BTreeMap<NodeId, usize> = BTreeMap::new();
    clock.actors().iter().for_each(|actor| *actors.entry(actor.node).or_default() += 1);
    actors.into_values().max().unwrap_or(0)
}

fn restart(table: &mut Table, node: u64) {
    let config = table.crash(node);
    table.boot(config).expect("it restarts");
}

/// The silent replica may hold later writes by the usual actor, whose dots must not be assigned again.
#[test]
fn after_a_crash_an_unanswered_query_leads_to_the_spare_actor() {
    for is_silent in [false, true] {
        let mut table = Table::new(3);
        count(&mut table, 1, Level::Quorum);
        restart(&mut table, 1);
        table.advance(Duration::from_secs(1));
        if is_silent {
            table.put_to_sleep(3);
        }
        assert_eq!(count(&mut table, 1, Level::Quorum).actor.is_spare(), is_silent);
        assert_eq!(table.count(Fact::OwnWritesAsked), 1);
    }
}

/// After a crash, a node's disk may be an old copy. Writes that are missing from the copy may survive only on one
/// replica or in a hint.
#[test]
fn after_a_crash_the_first_write_by_a_spare_actor_waits_for_responsive_replicas_and_keepers() {
    let mut table = Table::new(4);
    let (replicas, others) = table.replicas("key");
    table.partition(&[replicas[2]]);
    let write_and_list_queries = |table: &mut Table| {
        table.advance(Duration::from_secs(12));
        table.delivered.clear();
        let outcome = table.request(replicas[0], put_with("key", "value", Some(Bytes::default())));
        assert_matches!(outcome, Some(Outcome::Written { .. }));
        let queries = table.delivered.iter().filter(|(.., message)| matches!(message, Message::Fetch { .. }));
        queries.map(|&(_, to, _)| to).collect::<Vec<u64>>()
    };
    write_and_list_queries(&mut table);
    restart(&mut table, replicas[0]);
    assert_eq!(write_and_list_queries(&mut table), [0; 0], "a new spare actor should need no queries");
    restart(&mut table, replicas[0]);
    assert_eq!(write_and_list_queries(&mut table), [replicas[1], others[0]]);
    assert_eq!(write_and_list_queries(&mut table), [0; 0]);
}

/// The counter's value reveals any increment that was lost or counted twice. Before some crashes, a replica
/// acknowledges an increment that only the other replicas have on disk. After some crashes, the restarted replica
/// cannot reach the others to learn what it has lost.
#[test]
fn pitfall_7_a_clock_stays_small_no_matter_how_often_replicas_crash() {
    let mut table = Table::new(3);
    let mut draws = Stream::new(1, "names", 0);
    // These first writes ensure that each replica has persisted its actor before the first crash.
    let mut dots: BTreeSet<Dot> = (1..=3).map(|node| count(&mut table, node, Level::All)).collect();
    for crash in 1..=CRASHES {
        let node = 1 + draws.below(3);
        let mut written = Vec::new();
        if draws.below(2) == 0 {
            // Just after a peer's restart, the node may use its spare actor, whose write would wait for the slow disk.
            table.advance(Duration::from_secs(5));
            table.slow_disks.insert(node);
            written.push(count(&mut table, node, Level::Quorum));
            table.slow_disks.remove(&node);
        }
        restart(&mut table, node);
        if draws.below(4) == 0 {
            table.partition(&[node]);
            written.push(count(&mut table, node, Level::One));
            table.heal();
        }
        // Give the node's peers a second to learn of its restart.
        table.advance(Duration::from_secs(1));
        written.push(count(&mut table, node, Level::Quorum));
        for dot in written {
            assert!(dots.insert(dot), "crash {crash}: {dot} was used twice");
        }
        let held = table.peek(node, "key");
        assert!(most_actors(held.clock()) <= 2, "crash {crash}: {}", held.clock());
    }
    table.advance(Duration::from_secs(30));
    for node in 1..=3 {
        assert_eq!(counted(&mut table, node), dots.len() as i64, "through n{node}");
    }
    assert!(table.count(Fact::OwnWritesAsked) > 100 && table.count(Fact::SpareActorUsed) > 30);
    assert_eq!(table.count(Fact::ActorRenewed), 0, "crashes should account for every lost write");
}

/// A replica loses its first write to a key, but the other replicas have that write. While cut off from them, the
/// replica considers the key new, so it does not use its spare actor until after the next crash.
#[test]
fn a_replica_that_lost_its_first_write_to_a_key_uses_at_most_two_actors() {
    let mut table = Table::new(3);
    table.slow_disks.insert(1);
    count(&mut table, 1, Level::Quorum);
    table.slow_disks.remove(&1);
    for _ in 0..2 {
        restart(&mut table, 1);
        table.partition(&[1]);
        count(&mut table, 1, Level::One);
        table.heal();
    }
    table.advance(Duration::from_secs(30));
    let held = table.peek(2, "key");
    assert!(most_actors(held.clock()) <= 2, "{}", held.clock());
}

/// The node could not store the answers, and could no longer pass the write on after the query.
#[test]
fn a_node_whose_disk_has_stalled_passes_a_write_on_without_a_query() {
    let mut table = Table::with(3, |config| config.storage.memtable_bytes = 4096);
    restart(&mut table, 1);
    table.advance(Duration::from_secs(1));
    table.slow_disks.insert(1);
    for number in 0..30 {
        table.put(2, &format!("filler{number}"), &"v".repeat(1000));
    }
    table.ask(1, put_with("key", "value", None));
    assert_eq!(table.count(Fact::OwnWritesAsked), 0);
    table.advance(Duration::from_millis(500));
    assert_eq!(table.get(2, "key").0, ["value"]);
}
