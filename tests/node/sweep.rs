//! Tests for sweeps: the cluster removes the tombstones of deleted keys, and no deleted value reappears.

use std::assert_matches;
use std::sync::Arc;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::{Address, NodeId};
use kvsim::base::time::Duration;
use kvsim::causal::types::edit::Update;
use kvsim::causal::types::view::{Leaf, View};
use kvsim::disk::{Disk, FileKind};
use kvsim::member::gossip::Join;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::{Message, NO_REPLY};
use kvsim::node::replica::keyspace;
use kvsim::node::request::{Command, Options, Outcome, Request};
use kvsim::quorum::tally::Level;
use kvsim::sim::world::disk::SimDisk;
use kvsim::storage::Engine;

use crate::table::{Table, at, edit, get, noise, put_with, strict};

const EVERY: Duration = Duration::from_secs(5);

/// Returns a three-node cluster that can start a sweep every five seconds.
fn table() -> Table {
    Table::with(3, |config| config.sweep_every = EVERY)
}

fn delete(table: &mut Table, node: u64, key: &str) {
    let Some(Outcome::Found { context, .. } | Outcome::Typed { context, .. }) = table.request(node, get(key))
    else {
        panic!("{key} is not readable");
    };
    let command = Command::Delete { context: Some(context) };
    let request = Request { key: Bytes::from(key), command, options: Options::default(), id: None };
    assert_matches!(table.request(node, request), Some(Outcome::Written { .. }));
}

/// Returns the nodes that store any data for the key.
fn storing(table: &mut Table, key: &str) -> Vec<u64> {
    let nodes: Vec<u64> = table.nodes.keys().copied().collect();
    nodes.into_iter().filter(|&node| !table.peek(node, key).is_empty()).collect()
}

#[test]
fn a_sweep_removes_every_trace_of_a_deleted_key() {
    let mut table = table();
    table.put(1, "key", "value");
    table.put(1, "other", "value");
    let (_, context) = table.get(1, "key");
    delete(&mut table, 1, "key");
    assert_eq!(storing(&mut table, "key"), [1, 2, 3]);
    table.advance(Duration::from_secs(30));
    assert_eq!((storing(&mut table, "key"), storing(&mut table, "other")), (vec![], vec![1, 2, 3]));
    assert!(table.count(Fact::TombstoneRemoved) > 0);

    // A client that has seen the deleted value can still read and write the key.
    let read = Request { command: Command::Get { context: Some(context.clone()) }, ..get("key") };
    let outcome = table.request(2, at(read, Level::One));
    assert_matches!(&outcome, Some(Outcome::Found { values, .. }) if values.is_empty());
    table.put(3, "key", "again");
    for node in 1..=3 {
        assert_eq!(table.get(node, "key").0, ["again"]);
    }
}

#[test]
fn a_node_of_the_previous_version_takes_part_in_a_sweep() {
    let mut table = table();
    table.old_builds.insert(3);
    table.put(1, "key", "value");
    delete(&mut table, 1, "key");
    table.advance(Duration::from_secs(30));
    assert!(storing(&mut table, "key").is_empty());
}

#[test]
fn a_quiet_node_frees_the_space_of_deleted_values() {
    let mut table = Table::with(3, |config| {
        (config.storage.memtable_bytes, config.scrub_every) = (200_000, Duration::from_secs(1));
    });
    let keys = table.fill(60, &"x".repeat(10_000));
    let stored = |table: &mut Table| -> u64 {
        let disk = table.disks.get_mut(&1).expect("the node has a disk");
        let files = disk.list().expect("the disk is readable").into_iter();
        let files = files.filter(|file| matches!(file.kind, FileKind::Table | FileKind::Wal));
        files.map(|file| disk.len(file).expect("the file exists")).sum()
    };
    table.advance(Duration::from_secs(2));
    assert!(stored(&mut table) > 500_000 && table.count(Fact::ReclamationStarted) == 0);
    keys[1..].iter().for_each(|key| delete(&mut table, 1, key));
    table.advance(Duration::from_secs(2));
    assert!(stored(&mut table) < 100_000, "{}", stored(&mut table));
    assert_eq!(table.get(1, &keys[0]).0[0].len(), 10_000);
}

#[test]
fn a_counter_that_rests_between_sweeps_keeps_one_part_per_replica() {
    let mut table = table();
    for turn in 0..9 {
        let outcome = table.request(1 + turn % 3, edit("counter", None, Update::Count(1)));
        assert_matches!(outcome, Some(Outcome::Written { result, .. }) if result == turn as i64 + 1);
        table.put(1, "key", "value");
        delete(&mut table, 1, "key");
        table.advance(Duration::from_secs(30));
    }
    let counter = table.peek(1, "counter");
    assert!(counter.clock().floor() > 8 && counter.parts().len() <= 3, "{counter:?}");
}

/// The increment is concurrent with the delete, so its part still includes the deleted count. Its coordinator restarts
/// from a snapshot, so it survives only in a hint that is too recent to hold up the sweep.
#[test]
fn a_deleted_count_does_not_return_with_a_hint_for_a_concurrent_increment() {
    let mut table = Table::with(4, |config| (config.sweep_every, config.hint_age_max) = (EVERY, EVERY));
    let (replicas, others) = table.replicas("counter");
    let (a, b, c, keeper) = (replicas[0], replicas[1], replicas[2], others[0]);
    let count = |by| edit("counter", None, Update::Count(by));
    let delete = Request { command: Command::Delete { context: None }, ..get("counter") };
    table.request(a, count(5));
    table.cut.extend([(a, b), (b, a), (a, c), (c, a)]);
    assert_matches!(table.request(b, strict(delete)), Some(Outcome::Written { .. }));
    // The hint for the delete expires, and the sweep proceeds until it has to compare `a` with the other replicas.
    table.advance(Duration::from_secs(60));

    let snapshot = table.disks[&a].clone();
    table.cut.extend([(keeper, b), (keeper, c)]);
    table.ask(a, count(1));
    table.advance(Duration::from_millis(300));
    let config = table.crash(a);
    table.disks.insert(a, snapshot);
    table.cut.retain(|&(from, _)| from == keeper);
    table.boot(config).expect("it starts");
    table.advance(Duration::from_secs(60));
    assert!(table.count(Fact::SweepEnded) > 0);
    assert!(table.peek(a, "counter").is_deleted());

    table.heal();
    table.advance(Duration::from_secs(30));
    let found = table.request(a, get("counter"));
    assert_matches!(found, Some(Outcome::Typed { view: View::Leaf(Leaf::Counter(1)), .. }));
}

/// The record of a deleted counter is larger than the counter was.
#[test]
fn a_key_that_is_full_of_counters_can_be_deleted_and_swept() {
    let mut table = table();
    let mut count = |field: usize| {
        let outcome = table.request(1, edit("map", Some(&format!("{field:01000}")), Update::Count(1)));
        matches!(outcome, Some(Outcome::Written { .. }))
    };
    assert!(count(0) && !(1..300).all(count));
    delete(&mut table, 1, "map");
    table.advance(Duration::from_secs(60));
    assert!(storing(&mut table, "map").is_empty());
}

#[test]
fn a_hash_whose_counter_fields_come_and_go_does_not_grow() {
    let mut table = table();
    let change = |table: &mut Table, node, field: &str, update| {
        let outcome = table.request(node, edit("map", Some(field), update));
        let Some(Outcome::Written { result, .. }) = outcome else { panic!("{outcome:?}") };
        result
    };
    for round in 1..=3 {
        assert_eq!(change(&mut table, 1, "lasting", Update::Count(1)), round);
        for field in ["returning".to_string(), format!("new {round}")] {
            assert_eq!(change(&mut table, round as u64, &field, Update::Count(7)), 7);
            assert_eq!(change(&mut table, 2, &field, Update::Clear), 1);
        }
        table.advance(Duration::from_secs(60));
        assert!((1..=3).all(|node| table.peek(node, "map").parts().len() == 1));
    }
    let sweeps = table.count(Fact::SweepEnded);
    table.advance(Duration::from_secs(60));
    assert_eq!(table.count(Fact::SweepEnded), sweeps, "nothing is left to sweep");
}

#[test]
fn a_field_can_be_deleted_from_a_key_that_is_full_of_counters() {
    let mut table = table();
    let mut change = |field: usize, update| {
        let outcome = table.request(1, edit("map", Some(&format!("{field:01000}")), update));
        matches!(outcome, Some(Outcome::Written { .. }))
    };
    assert!(!(0..300).all(|field| change(field, Update::Count(1))));
    assert!((0..100).all(|field| change(field, Update::Clear)));
}

/// `GETDEL` and `RENAME` delete a key in this way.
#[test]
fn a_delete_with_a_context_does_not_hide_a_value_that_it_has_not_seen() {
    let mut table = table();
    table.put(1, "key", "read");
    let (_, context) = table.get(1, "key");
    table.put(2, "key", "written meanwhile");
    table.request(1, Request { command: Command::Delete { context: Some(context) }, ..get("key") });
    let found = table.request(3, get("key"));
    assert_matches!(&found, Some(Outcome::Found { values, is_deleted: false, .. }) if values.len() == 1);
}

/// A node must preserve its floor, because it cannot restore the floor from another replica.
#[test]
fn the_floor_survives_a_crash_after_all_tables_are_lost() {
    let mut table =
        Table::with(3, |config| (config.sweep_every, config.storage.memtable_bytes) = (EVERY, 4096));
    table.put(1, "key", "value");
    delete(&mut table, 1, "key");
    table.advance(Duration::from_secs(30));
    let floor = table.nodes[&1].look().floor();
    table.fill(100, "value");
    assert!(floor > 0 && table.facts.contains(&(1, Fact::MemtableFlushed)));
    // The first restart also flushes the log to a table.
    for _ in 0..2 {
        table.advance(Duration::from_secs(1));
        let config = table.crash(1);
        let disk = table.disks.get_mut(&1).expect("a disk");
        for file in disk.list().expect("it works").into_iter().filter(|file| file.kind == FileKind::Table) {
            let last = 8 * disk.len(file).expect("it exists") - 1;
            assert!(disk.flip_bit(file, last));
        }
        table.boot(config).expect("it starts");
        assert!(table.nodes[&1].look().status().damaged_tables > 0);
        assert_eq!(table.nodes[&1].look().floor(), floor);
    }
}

/// No node starts a sweep if there is nothing to remove.
#[test]
fn a_cluster_without_deleted_keys_does_not_sweep() {
    let mut table = table();
    table.put(1, "key", "value");
    table.advance(Duration::from_secs(60));
    assert_eq!((table.count(Fact::SeriesBegun), table.count(Fact::SweepEnded)), (0, 0));
}

#[test]
fn a_member_that_is_down_blocks_the_sweep() {
    let mut table = table();
    table.put(1, "key", "value");
    let config = table.crash(3);
    delete(&mut table, 1, "key");
    table.advance(Duration::from_secs(60));
    assert_eq!(storing(&mut table, "key"), [1, 2]);
    table.boot(config).expect("it starts");
    table.advance(Duration::from_secs(60));
    assert_eq!((storing(&mut table, "key"), table.get(3, "key").0), (vec![], vec![]));
}

/// After a sweep, a key's clock no longer needs entries for older writes, so the next write to the key prunes those
/// entries.
#[test]
fn the_next_write_after_a_sweep_prunes_the_clock() {
    let mut table = table();
    for node in 1..=3 {
        table.put(node, "key", "value");
    }
    let before = table.peek(1, "key").clock().entries().len();
    table.put(1, "deleted", "value");
    delete(&mut table, 1, "deleted");
    table.advance(Duration::from_secs(30));
    table.put(1, "key", "value");
    let siblings = table.peek(1, "key");
    assert!(before == 3 && siblings.clock().entries().len() == 1, "{}", siblings.clock());
}

#[test]
fn a_sweep_shortens_a_long_clock_even_if_the_key_is_never_written_again() {
    let mut table = Table::with(7, |config| (config.n, config.sweep_every) = (7, EVERY));
    for (key, writers) in [("long", 7), ("short", 6)] {
        (1..=writers).for_each(|node| drop(table.put(node, key, "value")));
        assert_eq!(table.peek(1, key).clock().len() as u64, writers);
    }
    table.advance(Duration::from_secs(60));
    for node in 1..=7 {
        assert_eq!(["long", "short"].map(|key| table.peek(node, key).clock().len()), [0, 6]);
    }
    assert_eq!(table.count(Fact::SeriesBegun), 7, "one sweep should be enough");
    let (values, context) = table.get(2, "long");
    assert_eq!(values, ["value"]);
    table.request(3, put_with("long", "next", Some(context)));
    assert_eq!(table.get(4, "long").0, ["next"]);
}

/// After all nodes have removed a key's tombstone, one node's disk is restored from a copy taken before the delete.
#[test]
fn an_old_copy_of_a_disk_does_not_resurrect_a_deleted_value() {
    let mut table = table();
    table.put(1, "key", "value");
    table.advance(Duration::from_secs(2));
    let copy = table.disks[&3].clone();
    delete(&mut table, 1, "key");
    table.advance(Duration::from_secs(30));
    assert_eq!(storing(&mut table, "key"), [0u64; 0]);
    let config = table.crash(3);
    table.disks.insert(3, copy);
    table.boot(config).expect("it starts");
    assert_eq!(storing(&mut table, "key"), [3]);
    table.advance(Duration::from_secs(30));
    assert_eq!((storing(&mut table, "key"), table.get(3, "key").0), (vec![], vec![]));
    assert!(table.count(Fact::SweptReturned) > 0);
}

/// Returns a cluster that has grown from one node to three. Node 1 is cut off, and runs on a copy of its disk from the
/// time when it was alone.
fn with_a_restored_founder() -> Table {
    let mut table = Table::with(1, |config| config.sweep_every = EVERY);
    table.advance(Duration::from_secs(40));
    table.put(1, "deleted", "value");
    let copy = table.disks[&1].clone();
    (2..=3).for_each(|node| table.add(node));
    table.advance(Duration::from_secs(20));
    delete(&mut table, 2, "deleted");
    table.advance(Duration::from_secs(30));
    table.put(2, "newer", "value");
    let config = table.crash(1);
    table.disks.insert(1, copy);
    table.boot(config).expect("it starts");
    table.partition(&[1]);
    table
}

#[test]
fn the_sweeps_of_a_restored_founder_erase_no_key_on_the_other_members() {
    let mut table = with_a_restored_founder();
    for _ in 0..4 {
        table.put(1, "key", "value");
        delete(&mut table, 1, "key");
        table.advance(Duration::from_secs(30));
    }
    assert_eq!(storing(&mut table, "key"), [0u64; 0], "node 1 should have swept on its own");
    table.put(1, "apart", "value");
    table.heal();
    table.advance(Duration::from_secs(60));
    let held = ["newer", "apart", "deleted"].map(|key| storing(&mut table, key).len());
    assert_eq!(held, [3, 3, 0]);
}

#[test]
fn a_restored_founder_decides_on_no_layout_once_it_has_heard_of_a_newer_one() {
    let mut table = with_a_restored_founder();
    let decided = table.count(Fact::LayoutDecided);
    table.heal();
    for _ in 0..10 {
        table.now += Duration::from_secs(1);
        (1..=3).for_each(|node| table.step(node, Input::Wake));
        table.deliver_except(|message| matches!(message, Message::Layouts(_)));
    }
    assert_eq!(table.count(Fact::LayoutDecided), decided);
    table.advance(Duration::from_secs(30));
    assert_eq!((table.members(1), storing(&mut table, "newer")), (Some(vec![1, 2, 3]), vec![1, 2, 3]));
}

#[test]
fn a_sweep_that_waits_for_a_day_is_overdue_until_it_completes() {
    let mut table = table();
    let skip = |table: &mut Table, hours: u64| {
        table.now += Duration::from_secs(hours * 3600);
        table.advance(Duration::from_secs(30));
        let wait = table.nodes[&1].look().status().sweep_wait;
        (wait.span.as_millis() / 3_600_000, wait.warnings, table.count(Fact::SweepOverdue))
    };
    assert_eq!(skip(&mut table, 0), (0, 0, 0));
    let config = table.crash(3);
    assert_eq!(skip(&mut table, 25), (0, 0, 0), "there is nothing to sweep");
    table.put(1, "key", "value");
    delete(&mut table, 1, "key");
    assert_eq!(
        [0, 23, 1, 1].map(|hours| skip(&mut table, hours)),
        [(0, 0, 0), (23, 0, 0), (24, 1, 2), (25, 1, 2)]
    );
    table.boot(config).expect("the node restarts");
    assert_eq!(skip(&mut table, 0), (0, 0, 2));
}

/// Returns three nodes that write small files and watch their free space.
fn table_for_small_disks() -> Table {
    let mut table = Table::with(3, |config| {
        (config.storage.memtable_bytes, config.storage.table_bytes) = (20_000, 10_000);
        config.storage.reserve_bytes = 60_000;
    });
    table.measures_space = true;
    table
}

#[test]
fn a_cluster_that_has_filled_its_disks_recovers_once_clients_delete_keys() {
    let mut table = table_for_small_disks();
    table.disks.values_mut().for_each(|disk| disk.set_capacity(Some(900_000)));
    let write = |table: &mut Table, number: usize| {
        matches!(table.put(1, &format!("k{number}"), &noise(2_000, number)), Some(Outcome::Written { .. }))
    };
    let mut stored = 0;
    // Each pause lets the nodes compact their data, which makes room for a few more writes.
    for _ in 0..4 {
        stored += (stored..).take_while(|&number| write(&mut table, number)).count();
        table.advance(Duration::from_secs(5));
    }
    assert!(stored > 250 && !write(&mut table, stored), "{stored}");
    assert_eq!(table.nodes[&1].look().status().load.fill, 100);
    (0..stored).step_by(4).for_each(|number| delete(&mut table, 1, &format!("k{number}")));
    table.advance(Duration::from_secs(5));
    assert!((stored..stored + 20).all(|number| write(&mut table, number)));
    assert_eq!(table.count(Fact::ReserveReleased), 0);
}

#[test]
fn a_replica_that_is_short_of_space_refuses_values_from_coordinators_that_have_room() {
    let mut table = table_for_small_disks();
    table.disks.get_mut(&3).expect("three nodes").set_capacity(Some(400_000));
    for number in 0..300 {
        let outcome = table.put(1, &format!("k{number}"), &noise(2_000, number));
        assert_matches!(outcome, Some(Outcome::Written { .. }));
    }
    assert!(table.count(Fact::SpaceShort) > 0);
    assert_eq!(table.count(Fact::ReserveReleased), 0, "a full disk would have needed the reserve");
}

/// Node 1 coordinates an increment just before each frame that it receives, so no peer's hashes ever match on arrival.
#[test]
fn a_hot_counter_does_not_hold_up_the_sweep() {
    let mut table = table();
    let hot = (0..).map(|number| format!("hot{number}")).find(|key| table.replicas(key).0[0] == 1);
    let hot = hot.expect("node 1 is the home of some key");
    table.put(1, "key", "value");
    delete(&mut table, 1, "key");
    for _ in 0..150 {
        table.put_to_sleep(1);
        table.advance(Duration::from_millis(200));
        table.ask(1, edit(&hot, None, Update::Count(1)));
        table.wake(1);
        table.step(1, Input::Wake);
        table.deliver();
    }
    assert_eq!(storing(&mut table, "key"), [0; 0]);
    assert_eq!(table.count(Fact::SweepFetched), 0);
}

/// Node 2 is not sure of its own series after the power cut, so only its floor shows how far the cluster has swept.
#[test]
fn an_old_copy_of_a_disk_that_starts_beside_a_restarted_peer_loses_no_new_write() {
    let mut table = table();
    let copy = table.disks[&3].clone();
    for _ in 0..6 {
        table.put(1, "key", "value");
        delete(&mut table, 1, "key");
        table.advance(Duration::from_secs(30));
    }
    let configs = [2, 3, 1].map(|node| table.crash(node));
    table.disks.insert(3, copy);
    for config in configs {
        table.boot(Config { sweep_every: Duration::from_secs(600), ..config }).expect("it starts");
        table.advance(Duration::from_secs(5));
    }
    table.advance(Duration::from_secs(20));
    assert_matches!(table.put(3, "new", "value"), Some(Outcome::Written { .. }));
    assert_eq!(storing(&mut table, "new"), [1, 2, 3]);
}

#[test]
fn a_spare_that_has_missed_sweeps_starts_a_new_series_at_once() {
    let mut table = Table::with(4, |config| {
        let is_spare = config.node == Some(NodeId(4));
        config.founders = 3;
        (config.join, config.sweep_every) =
            if is_spare { (Join::Spare, Duration::from_secs(600)) } else { (Join::Auto, EVERY) };
    });
    table.advance(Duration::from_secs(5));
    table.partition(&[4]);
    for _ in 0..4 {
        table.put(1, "key", "value");
        delete(&mut table, 1, "key");
        table.advance(Duration::from_secs(30));
    }
    table.heal();
    table.advance(Duration::from_secs(10));
    let members = table.nodes[&4].look().status().members;
    assert!(members[3].standing.sweep.numbered >= members[0].standing.sweep.known, "{members:?}");
}

#[test]
fn a_lone_node_sweeps_although_its_clock_used_to_be_a_year_ahead() {
    let (mut table, year) = (Table::new(1), Duration::from_secs(365 * 86_400));
    let (mut config, now) = (Config { sweep_every: EVERY, ..table.crash(1) }, table.now);
    config.seeds.push(Address("n2".into()));
    table.disks.insert(1, SimDisk::new());
    table.now += year;
    table.boot(config.clone()).expect("it starts");
    table.advance(Duration::from_secs(5));
    table.crash(1);
    table.now = now;
    table.boot(config).expect("it starts");
    table.advance(Duration::from_secs(40));
    table.put(1, "key", "value");
    table.ahead.insert(1, year);
    delete(&mut table, 1, "key");
    table.ahead.clear();
    table.advance(Duration::from_secs(40));
    assert_eq!(storing(&mut table, "key"), [0; 0]);
}

#[test]
fn a_steady_trickle_of_hints_does_not_hold_up_the_sweep() {
    let mut table = table();
    table.put(1, "key", "value");
    table.put(1, "other", "value");
    delete(&mut table, 1, "key");
    let siblings = Arc::new(table.peek(1, "other"));
    for _ in 0..3_000 {
        let hint = Message::Hint {
            op: NO_REPLY,
            target: NodeId(3),
            key: "other".into(),
            siblings: siblings.clone(),
        };
        table.step(1, Input::Peer { from: table.nodes[&2].sender(), message: hint });
        table.advance(Duration::from_millis(10));
    }
    assert_eq!(storing(&mut table, "key"), [0; 0]);
}

#[test]
fn a_sole_member_does_not_wait_for_former_members_that_have_stopped() {
    let mut table = table();
    for node in [3, 2] {
        table.step(1, Input::Order(Orders::of(NodeId(node), Order::Leave)));
        table.advance(Duration::from_secs(10));
    }
    assert_eq!(table.members(1), Some(vec![1]));
    table.crash(2);
    table.crash(3);
    table.put(1, "k", "v");
    delete(&mut table, 1, "k");
    table.advance(Duration::from_secs(60));
    assert_eq!(storing(&mut table, "k"), [0; 0]);
}

#[test]
fn a_sweep_removes_a_key_that_a_founder_wrote_in_its_first_seconds() {
    let mut table = Table::with(1, |config| config.sweep_every = EVERY);
    table.put(1, "key", "value");
    delete(&mut table, 1, "key");
    table.advance(Duration::from_secs(80));
    assert_eq!(storing(&mut table, "key"), [0; 0]);
}

#[test]
fn a_tombstone_beyond_all_floors_does_not_keep_the_sweeps_running() {
    let mut table = table();
    table.put(1, "other", "value");
    let siblings = Arc::new(table.peek(1, "other").renumbered());
    let message = Message::Store { op: NO_REPLY, key: "key".into(), siblings, early: false };
    table.step(1, Input::Peer { from: table.nodes[&2].sender(), message });
    table.advance(EVERY);
    delete(&mut table, 1, "key");
    table.advance(Duration::from_secs(60));
    let sweeps = table.count(Fact::SweepEnded);
    table.advance(Duration::from_secs(60));
    assert_eq!((storing(&mut table, "key"), table.count(Fact::SweepEnded)), (vec![1, 2, 3], sweeps));
}

#[test]
fn a_restart_withdraws_the_floor_from_the_slots_that_have_moved_away() {
    let mut table = Table::with(4, |config| config.sweep_every = EVERY);
    table.put(1, "key", "value");
    delete(&mut table, 1, "key");
    table.advance(Duration::from_secs(30));
    let has_floor = |table: &Table| (0..20).any(|key| table.nodes[&4].look().floor_of(&[key]) > 0);
    assert!(has_floor(&table));
    // The layout has a file of its own, so the crash loses only the record of the smaller floor.
    table.slow_disks.insert(4);
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::Leave)));
    table.advance(Duration::from_secs(10));
    assert!(!has_floor(&table));
    let config = table.crash(4);
    table.boot(config).expect("the node starts");
    assert!(!has_floor(&table));
}

/// A later write to a strong key must outrank the tombstones that the sweep has removed.
#[test]
fn a_new_member_learns_how_far_its_sources_have_swept() {
    let mut table = table();
    table.put(1, "strong:key", "value");
    delete(&mut table, 1, "strong:key");
    table.advance(EVERY.saturating_mul(6));
    let swept = table.nodes[&1].look().floor();
    table.add(4);
    while table.members(4).is_none_or(|members| members.len() < 4) {
        table.advance(Duration::from_millis(100));
    }
    // A new member also adopts the floor, but other members cannot, so the test reads the note itself.
    let mut disk = table.disks[&4].clone();
    let (mut engine, _) = Engine::open(Default::default(), &mut disk).expect("the disk is intact");
    let note = engine.get(keyspace::SWEPT_SERIES, &mut disk).expect("the disk is intact").expect("a note");
    assert_eq!(keyspace::decode_value(&note), Ok(swept));
}
