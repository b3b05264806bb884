//! Tests for node startup: data directory checks, and restarts with an intact, empty or full disk.

use std::assert_matches;

use kvsim::base::id::{Address, ClusterId, NodeId};
use kvsim::base::time::Duration;
use kvsim::causal::types::edit::Update;
use kvsim::causal::types::view::{Leaf, View};
use kvsim::disk::{Disk, FileKind, FileName};
use kvsim::member::gossip::Join;
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::identity;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::open::OpenError;
use kvsim::node::request::{Command, Outcome, Rejection, Request};
use kvsim::node::status::Reachability;
use kvsim::ring::strong::StrongPrefixes;
use kvsim::sim::world::disk::SimDisk;
use kvsim::storage::RESERVE;

use crate::table::{Table, config, edit, get};

#[test]
fn a_restarted_node_keeps_its_layout_data_and_actor() {
    let mut table = Table::new(3);
    let Some(Outcome::Written { dot: before, .. }) = table.put(1, "key", "value") else { panic!() };
    let config = table.crash(1);
    table.boot(config).expect("it restarts");
    assert_eq!(table.nodes[&1].look().status().layout, 1);
    assert_eq!(table.nodes[&1].look().status().generation.count, 2);
    assert_eq!(table.peek(1, "key").versions().len(), 1);
    assert!(table.count(Fact::Recovered) > 0);
    table.advance(Duration::from_secs(2));
    let Some(Outcome::Written { dot: after, .. }) = table.put(1, "key", "again") else { panic!() };
    assert_eq!(before.actor, after.actor);
    assert_eq!((before.series(), after.series()), (1, 2));
}

const LAYOUT_FILES: [FileName; 2] = [FileName::new(FileKind::Layout, 0), FileName::LAYOUT_MIRROR];

#[test]
fn each_copy_of_the_layout_file_restores_the_other() {
    let mut table = Table::new(3);
    for (round, file) in LAYOUT_FILES.repeat(3).into_iter().enumerate() {
        let config = table.crash(1);
        let disk = table.disks.get_mut(&1).expect("n1 has a disk");
        match round {
            2 | 3 => disk.remove(file).expect("the copy exists"),
            _ => assert!(disk.flip_bit(file, 99)),
        }
        table.boot(config).expect("it restarts");
        assert_eq!(table.nodes[&1].look().status().layout, 1, "round {round}");
    }
    // A missing mirror is normal after an upgrade.
    assert_eq!((table.count(Fact::LayoutCopyLost), table.count(Fact::LayoutLost)), (5, 0));
}

/// Under the first layout, the node would remove all its data as surplus.
#[test]
fn a_node_that_has_lost_its_layout_file_ignores_layouts_from_before_it_received_its_slots() {
    let mut table = Table::new(3);
    let (from, first) = (table.nodes[&1].sender(), table.nodes[&1].look().placement().cloned());
    table.add(4);
    table.advance(Duration::from_secs(12));
    let config = table.crash(4);
    LAYOUT_FILES
        .into_iter()
        .for_each(|file| table.disks.get_mut(&4).expect("a disk").remove(file).expect("a file"));
    table.boot(config).expect("it restarts");
    let message = Message::Layouts(first.expect("a layout").history().clone().into());
    table.step(4, Input::Peer { from, message });
    assert_eq!(table.nodes[&4].look().status().layout, 0);
}

/// If the founder treated a read error as the loss of its layouts, it could found a second cluster.
#[test]
fn a_node_does_not_start_while_its_layout_file_is_unreadable() {
    let mut table = Table::new(3);
    let config = table.crash(1);
    table.disks.get_mut(&1).expect("n1 has a disk").fail_reads(LAYOUT_FILES[0], 0, Some(1));
    assert_matches!(table.boot(config.clone()), Err(OpenError::Disk(_)));
    table.boot(config).expect("the error was transient");
    assert_eq!(table.nodes[&1].look().status().layout, 1);
}

/// A node that loses its disk also loses its generation, but its new dots must still differ from its old ones.
/// Otherwise, replicas would mistake a new write for one they already have.
#[test]
fn a_node_that_lost_its_disk_never_reuses_a_dot() {
    let mut table = Table::new(3);
    let Some(Outcome::Written { dot: before, .. }) = table.put(1, "key", "value") else { panic!() };
    let config = table.crash(1);
    table.disks.insert(1, kvsim::sim::world::disk::SimDisk::new());
    table.boot(config).expect("the node starts with an empty disk");
    table.advance(Duration::from_secs(12));
    let Some(Outcome::Written { dot: after, .. }) = table.put(1, "other", "value") else { panic!() };
    assert_ne!(before.actor, after.actor);
    assert_eq!(table.get(2, "key").0, ["value"], "the other replicas should still have the key");
}

/// After losing its disk, a node receives its own old writes from the other replicas. It must not resume numbering from
/// those writes. Otherwise, the replicas would mistake its next write for one they already have.
#[test]
fn a_node_that_recovers_its_old_writes_from_peers_never_reuses_a_dot() {
    let mut table = Table::new(3);
    let Some(Outcome::Written { dot: before, .. }) = table.put(1, "key", "old") else { panic!() };
    let config = table.crash(1);
    table.disks.insert(1, kvsim::sim::world::disk::SimDisk::new());
    table.boot(config).expect("the node starts with an empty disk");
    table.advance(Duration::from_secs(12));
    assert!(table.peek(1, "key").clock().covers(before), "n1 did not receive its old write");
    let Some(Outcome::Written { dot: after, .. }) = table.put(1, "key", "new") else { panic!() };
    assert_ne!(before.actor, after.actor);
    assert!((1..=3).all(|node| table.get(node, "key").0 == ["new"]));
}

/// A peer rejects a message if it has already seen a higher generation from the same sender. A node with a new disk
/// starts at the first generation, and a node restored from an old copy of its disk starts at a stale generation. In
/// both cases, the node learns from its peers which generation to resume from.
#[test]
fn a_node_with_a_new_or_restored_disk_rejoins_and_never_reuses_a_dot() {
    for copy in [false, true] {
        let mut table = Table::new(3);
        table.crash(1);
        table.boot(config(1, 3)).expect("the node restarts");
        let old = table.disks[&1].clone();
        table.crash(1);
        table.boot(config(1, 3)).expect("the node restarts again");
        table.advance(Duration::from_secs(5));
        let Some(Outcome::Written { dot: before, .. }) = table.put(1, "key", "value") else { panic!() };
        table.crash(1);
        table.disks.insert(1, if copy { old } else { kvsim::sim::world::disk::SimDisk::new() });
        table.boot(config(1, 3)).expect("it starts");
        table.advance(Duration::from_secs(12));
        assert!(table.count(Fact::GenerationRaised) > 0, "copy: {copy}");
        assert!(table.nodes[&1].look().status().generation.count > 3);
        let up = |of: u64| {
            table.nodes[&of].look().status().members.iter().all(|member| member.state != Reachability::Down)
        };
        assert!(up(1) && up(2) && up(3), "copy: {copy}");
        let Some(Outcome::Written { dot: after, .. }) = table.put(1, "other", "value") else { panic!() };
        assert_ne!(before.actor, after.actor, "copy: {copy}");
    }
}

/// A node starts from a disk copy taken just before its previous run. The copy has no record of that run, so the new
/// run gets the same generation count. The node does not contact its peers until its uptime exceeds that of the
/// previous run, so its heartbeat does not reveal the missing run either.
#[test]
fn a_node_started_from_an_old_disk_copy_detects_its_missing_incarnation() {
    let mut table = Table::new(3);
    let copy = table.disks[&1].clone();
    let config = table.crash(1);
    table.boot(config.clone()).expect("the node restarts");
    table.advance(Duration::from_secs(5));
    let lost = table.nodes[&1].look().status().generation;
    table.crash(1);
    table.disks.insert(1, copy);
    table.partition(&[1]);
    table.boot(config).expect("it starts");
    table.advance(Duration::from_secs(30));
    let restored = table.nodes[&1].look().status().generation;
    assert!(restored.count == lost.count && restored != lost);
    assert_eq!(table.count(Fact::GenerationRaised), 0);
    table.heal();
    table.advance(Duration::from_secs(10));
    assert_eq!(table.count(Fact::GenerationRaised), 1);
    assert_eq!(table.nodes[&1].look().status().generation.count, lost.count + 1);
}

#[test]
fn data_from_another_cluster_or_node_is_rejected_and_left_unchanged() {
    let mut table = Table::new(3);
    let mine = table.crash(1);
    let before = table.disks[&1].clone();
    let mut foreign = mine.clone();
    foreign.cluster = ClusterId::of_name("another");
    assert_eq!(table.boot(foreign), Err(OpenError::OtherCluster { found: mine.cluster }));
    let disk = table.disks[&1].clone();
    table.disks.insert(2, disk);
    table.nodes.remove(&2);
    assert_eq!(table.boot(config(2, 3)), Err(OpenError::OtherNode { found: NodeId(1) }));
    for node in [1, 2] {
        let files = |disk: &mut kvsim::sim::world::disk::SimDisk| disk.list().expect("the disk works");
        assert_eq!(
            files(&mut table.disks.get_mut(&node).expect("a disk").clone()),
            files(&mut before.clone())
        );
    }
    table.boot(mine).expect("the owner can still open the data");
}

#[test]
fn a_node_with_a_damaged_or_missing_identity_refuses_to_start() {
    let mut table = Table::new(3);
    let mine = table.crash(1);
    let whole = table.disks[&1].clone();
    let identity = FileName::new(FileKind::Identity, 0);
    let bits = whole.clone().len(identity).expect("the file exists") * 8;
    for bit in 0..bits {
        let mut disk = whole.clone();
        disk.flip_bit(identity, bit);
        table.disks.insert(1, disk);
        assert_matches!(table.boot(mine.clone()), Err(OpenError::Identity(_)), "bit {bit}");
    }
    let mut disk = whole.clone();
    disk.remove(identity).expect("the file exists");
    table.disks.insert(1, disk);
    assert_matches!(table.boot(mine), Err(OpenError::Identity(_)));
}

#[test]
fn a_member_that_has_lost_its_store_but_not_its_identity_refuses_to_start() {
    let mut table = Table::new(3);
    table.fill(3, "value");
    let config = table.crash(1);
    let disk = table.disks.get_mut(&1).expect("a disk");
    for file in disk.list().expect("the disk works") {
        if !matches!(file.kind, FileKind::Identity | FileKind::Layout) {
            disk.remove(file).expect("the file exists");
        }
    }
    for _ in 0..2 {
        assert_matches!(table.boot(config.clone()), Err(OpenError::Storage(_)));
    }
}

#[test]
fn a_frame_from_a_stale_generation_is_rejected() {
    let mut table = Table::new(3);
    let old = table.nodes[&1].sender();
    let config = table.crash(1);
    table.boot(config).expect("it restarts");
    table.advance(Duration::from_secs(4));
    let before = table.count(Fact::StaleFrame);
    let message = Message::LayoutWanted;
    table.step(2, kvsim::node::input::Input::Peer { from: old, message });
    assert_eq!(table.count(Fact::StaleFrame), before + 1);
}

/// A cluster's founder has lost its disk. It learns that a layout exists but cannot fetch it yet. If the founder
/// created a new initial layout from the live members, the other nodes would not find the keys stored under that
/// layout.
#[test]
fn a_founder_that_lost_its_disk_does_not_found_a_second_cluster() {
    let mut table = Table::new(3);
    assert_eq!(table.count(Fact::ClusterFounded), 1);
    let config = table.crash(1);
    table.disks.insert(1, kvsim::sim::world::disk::SimDisk::new());
    table.cut.extend([(1, 2), (1, 3)]);
    table.boot(config).expect("the node starts with an empty disk");
    table.advance(Duration::from_secs(10));
    assert_eq!(table.nodes[&1].look().status().members.len(), 3, "n1 should know all members");
    assert_eq!(table.nodes[&1].look().status().layout, 0);
    assert_eq!(table.count(Fact::ClusterFounded), 1);
    table.heal();
    table.advance(Duration::from_secs(10));
    assert_eq!(table.nodes[&1].look().status().layout, 2, "the next layout should record the new disk");
    assert_eq!(table.count(Fact::ClusterFounded), 1);
}

/// A node with a full disk rejects writes with an explanatory error but otherwise works normally. It resumes accepting
/// writes once space is available. (Here the node is the only replica, so no other node can take the writes.)
#[test]
fn a_node_with_a_full_disk_serves_reads_but_refuses_writes_until_space_is_freed() {
    let mut table = Table::with(1, |config| config.n = 1);
    assert_matches!(table.put(1, "key", "value"), Some(Outcome::Written { .. }));
    let config = table.crash(1);
    let used = table.disks[&1].used();
    table.disks.get_mut(&1).expect("a disk").set_capacity(Some(used));
    table.boot(config).expect("the node starts using its reserve file");
    assert!(table.count(Fact::StartedFull) > 0);
    table.advance(Duration::from_secs(2));
    let refused = Some(Outcome::Rejected(Rejection::DiskFull));
    // The first writes use up the reserve space left over from startup.
    let filled = (0..200).any(|n| table.put(1, "filler", &"x".repeat(10_000 - n)) == refused);
    assert!(filled, "no write was refused");
    assert_eq!(table.put(1, "key", &"y".repeat(10_000)), refused);
    assert!(table.count(Fact::DiskFull) >= 2);
    assert_eq!(table.get(1, "key").0, ["value"]);
    assert!(table.halts.is_empty());
    table.disks.get_mut(&1).expect("a disk").set_capacity(None);
    let resumed = (0..100).any(|_| matches!(table.put(1, "key", "again"), Some(Outcome::Written { .. })));
    assert!(resumed, "writes must resume without a restart");
    assert!(table.count(Fact::ReserveReleased) > 0 && table.count(Fact::ReserveRestored) > 0);
}

/// One replica's disk is full. The other replicas have space, so one of them coordinates each write and the client is
/// unaffected.
#[test]
fn a_node_with_a_full_disk_forwards_writes_to_another_replica() {
    let mut table = Table::new(3);
    let config = table.crash(1);
    let used = table.disks[&1].used();
    table.disks.get_mut(&1).expect("a disk").set_capacity(Some(used));
    table.boot(config).expect("the node starts using its reserve file");
    table.advance(Duration::from_secs(2));
    let mut by_others = 0;
    for n in 0..200 {
        let outcome = table.put(1, "filler", &"x".repeat(10_000 - n));
        let Some(Outcome::Written { dot, acks, .. }) = outcome else { panic!("{outcome:?}") };
        by_others += usize::from(dot.actor.node != NodeId(1) && acks == 2);
    }
    assert!(by_others > 0 && table.count(Fact::DiskFull) > 0);
    assert_eq!(table.count(Fact::WritePassedOn), by_others);
    // When all disks are full, the reply explains why the write was rejected.
    for node in [2, 3] {
        let disk = table.disks.get_mut(&node).expect("a disk");
        disk.set_capacity(Some(disk.used()));
    }
    let refused = Some(Outcome::Rejected(Rejection::DiskFull));
    assert!((0..200).any(|n| table.put(1, "filler", &"x".repeat(10_000 - n)) == refused));
}

/// Gossip omits members that are down, and peers reject messages from a stale generation. Even so, a restarted node
/// that was declared down must be able to learn the highest generation that its peers have recorded for it.
#[test]
fn a_node_that_was_declared_down_and_lost_its_disk_rejoins() {
    for old_copy in [false, true] {
        let mut table = Table::new(5);
        let first = table.crash(1);
        table.boot(first).expect("it restarts");
        table.advance(Duration::from_secs(5));
        let copy = table.disks[&1].clone();
        for _ in 0..3 {
            let config = table.crash(1);
            table.boot(config).expect("it restarts");
            table.advance(Duration::from_secs(5));
        }
        table.put(2, "key", "value");
        let config = table.crash(1);
        table.disks.insert(1, if old_copy { copy } else { kvsim::sim::world::disk::SimDisk::new() });
        table.advance(Duration::from_secs(20));
        assert!(table.nodes.values().all(|node| node.look().down().any(|down| down == NodeId(1))));
        table.boot(config).expect("it starts");
        table.advance(Duration::from_secs(10));
        assert!(table.count(Fact::GenerationRaised) > 0, "old copy: {old_copy}");
        assert!(table.nodes.values().all(|node| node.look().down().next().is_none()));
        let status = table.nodes[&1].look().status();
        assert!(status.layout == 2 && !status.rebuilding && table.count(Fact::DiskRebuilt) > 0);
    }
}

/// A seed node moves to a different address. Its old address no longer belongs to a known member, so other nodes keep
/// contacting that address as a seed.
#[test]
fn the_old_address_of_a_seed_that_moved_is_still_contacted() {
    let mut table = Table::new(3);
    table.advance(Duration::from_secs(5));
    let moved = Config { address: Address("n9".into()), ..table.crash(2) };
    table.disks.insert(9, table.disks[&2].clone());
    table.boot(moved).expect("it starts");
    table.advance(Duration::from_secs(5));
    // A new node at the old address knows no peers, and only node 1 can reach it.
    table.cut.extend([(3, 2), (9, 2)]);
    table.disks.insert(2, SimDisk::new());
    let own = config(2, 3);
    table.boot(Config { node: Some(NodeId(7)), seeds: vec![own.address.clone()], ..own }).expect("it starts");
    table.advance(Duration::from_secs(5));
    assert!(table.nodes[&1].look().knows(NodeId(7)), "n1 stopped contacting the old address");
}

/// While the disk is full, flushes and compactions are retried with exponential backoff. Retrying immediately would
/// repeatedly write and discard the same bytes.
#[test]
fn a_job_that_fails_on_a_full_disk_is_retried_with_backoff() {
    let mut table = Table::with(1, |config| {
        config.n = 1;
        config.storage.memtable_bytes = 40_000;
        // The flush must not fit even in the space of the reserve.
        config.storage.reserve_bytes = 2_000;
    });
    let disk = table.disks.get_mut(&1).expect("a disk");
    disk.set_capacity(Some(disk.used() + 70_000));
    let refused = Some(Outcome::Rejected(Rejection::DiskFull));
    // Clients keep writing for 20 seconds.
    let mut refusals = 0;
    for n in 0..2_000 {
        refusals += usize::from(table.put(1, &format!("key-{}", n % 50), &"x".repeat(1_000)) == refused);
        table.advance(Duration::from_millis(10));
    }
    let pauses = table.count(Fact::JobsPaused);
    assert!(refusals > 500, "{refusals}");
    // The retry delay doubles from 100 ms up to 6.4 s, which allows 8 or 9 attempts in 20 s.
    assert!((2..=10).contains(&pauses), "{pauses} attempts");
    table.disks.get_mut(&1).expect("a disk").set_capacity(None);
    let before = table.count(Fact::MemtableFlushed);
    for n in 0..1_000 {
        table.put(1, &format!("key-{}", n % 50), &"y".repeat(1_000));
        table.advance(Duration::from_millis(10));
    }
    assert!(table.count(Fact::MemtableFlushed) > before, "flushes must resume without a restart");
    assert_matches!(table.put(1, "key", "again"), Some(Outcome::Written { .. }));
}

/// A single corrupt block must not prevent a node from starting. Only the keys in that block are affected, and the
/// other replicas still have them.
#[test]
fn a_node_with_a_damaged_table_starts_and_serves_data_from_other_replicas() {
    let mut table = Table::new(3);
    for n in 0..50 {
        let put = table.put(1, &format!("key-{n}"), "value");
        assert_matches!(put, Some(Outcome::Written { .. }));
    }
    let config = table.crash(1);
    table.boot(config).expect("the node starts and writes the recovered data to a table");
    let config = table.crash(1);
    let disk = table.disks.get_mut(&1).expect("a disk");
    let found = disk.list().expect("the disk works").into_iter().find(|file| file.kind == FileKind::Table);
    assert!(disk.flip_bit(found.expect("the node wrote a table"), 4000));
    table.boot(config).expect("it starts");
    let unknown = (0..50).filter(|n| {
        table
            .nodes
            .get_mut(&1)
            .expect("it runs")
            .store()
            .load(format!("key-{n}").as_bytes(), table.disks.get_mut(&1).expect("a disk"))
            .is_err()
    });
    assert!(unknown.count() > 0, "the damage must affect some keys");
    table.advance(Duration::from_secs(2));
    for n in 0..50 {
        assert_eq!(table.get(1, &format!("key-{n}")).0, ["value"], "key-{n}");
    }
}

/// The founder's only peer never became a member and knows only the first layout, which later layouts may have
/// superseded.
#[test]
fn a_wiped_founder_does_not_revert_to_its_single_member_layout() {
    for is_cut_off in [false, true] {
        let mut table = Table::new(1);
        table.disks.insert(2, SimDisk::new());
        table.boot(Config { join: Join::Manual, ..config(2, 1) }).expect("the node starts");
        table.advance(Duration::from_secs(5));
        let founding = |table: &Table, node| table.nodes[&node].sender().layout.founding;
        let (first, config) = (founding(&table, 2), table.crash(1));
        table.disks.insert(1, SimDisk::new());
        table.partition(if is_cut_off { &[2] } else { &[] });
        table.boot(config).expect("the node starts with an empty disk");
        table.advance(Duration::from_secs(5));
        table.heal();
        table.advance(Duration::from_secs(20));
        assert!(first != 0 && founding(&table, 1) != first && founding(&table, 2) == founding(&table, 1));
        assert_matches!(table.put(2, "key", "value"), Some(Outcome::Written { .. }));
    }
}

#[test]
fn a_dissolved_cluster_hands_over_a_slot_larger_than_the_hint_size_limit() {
    let mut table = Table::with(3, |config| config.limits.hints_bytes_max = 1);
    let config = table.crash(1);
    table.disks.insert(1, SimDisk::new());
    table.partition(&[1]);
    table.boot(Config { founders: 1, ..config }).expect("the node starts with an empty disk");
    table.advance(Duration::from_secs(40));
    let keys = ["{slot}a", "{slot}b", "other"];
    keys.iter().for_each(|key| assert_matches!(table.put(1, key, "v"), Some(Outcome::Written { .. })));
    table.heal();
    table.advance(Duration::from_secs(120));
    assert!(table.count(Fact::ClusterYielded) > 0 && !table.nodes[&1].look().hands_over());
    assert!(keys.iter().all(|key| table.get(2, key).0 == ["v"]));
}

#[test]
fn a_node_that_needs_many_attempts_to_yield_continues_where_it_stopped() {
    let mut table = Table::with(3, |config| config.storage.memtable_bytes = 16 << 10);
    let config = table.crash(1);
    table.disks.insert(1, SimDisk::new());
    table.partition(&[1]);
    table.boot(Config { founders: 1, ..config }).expect("the node starts with an empty disk");
    table.advance(Duration::from_secs(40));
    let keys = table.fill(200, &"v".repeat(1000));
    table.heal();
    table.advance(Duration::from_secs(120));
    assert!(table.count(Fact::RenumberingResumed) > 3 && table.count(Fact::KeyRenumbered) == keys.len());
    assert!(keys.iter().all(|key| table.get(2, key).0.len() == 1));
}

/// Both clusters complete a sweep before they meet, so each has a floor above the other's writes.
#[test]
fn merging_two_swept_clusters_loses_no_writes() {
    fn write_and_sweep(table: &mut Table, node: u64, value: &str) {
        let count = |by| edit("count", None, Update::Count(by));
        let delete = |key| Request { command: Command::Delete { context: None }, ..get(key) };
        for key in ["both", value, "gone", "strong:both", &format!("strong:{value}")] {
            assert_matches!(table.put(node, key, value), Some(Outcome::Written { .. }), "{key}");
        }
        for request in [count(100), delete("count"), count(2), delete("gone")] {
            assert_matches!(table.request(node, request), Some(Outcome::Written { .. }));
        }
        let sweeps = table.count(Fact::TombstoneRemoved);
        table.advance(Duration::from_secs(60));
        assert!(table.count(Fact::TombstoneRemoved) > sweeps);
        // A write stores the floor in the key's clock.
        assert_matches!(table.put(node, "both", value), Some(Outcome::Written { .. }));
    }
    let mut table = Table::with(3, |config| config.sweep_every = Duration::from_secs(5));
    write_and_sweep(&mut table, 2, "first");
    let mut config = table.crash(1);
    table.disks.insert(1, kvsim::sim::world::disk::SimDisk::new());
    table.partition(&[1]);
    config.founders = 1;
    table.boot(config).expect("the node starts with an empty disk");
    table.advance(Duration::from_secs(40));
    write_and_sweep(&mut table, 1, "second");
    table.heal();
    while table.count(Fact::ClusterYielded) == 0 {
        table.advance(Duration::from_millis(10));
    }
    let config = table.crash(1);
    table.boot(config).expect("the node restarts");
    table.advance(Duration::from_secs(120));
    for node in 1..=3 {
        assert_eq!(table.get(node, "first").0, ["first"]);
        assert_eq!(table.get(node, "second").0, ["second"]);
        assert_eq!(table.get(node, "both").0, ["second", "first"]);
        let count = table.request(node, get("count"));
        assert_matches!(count, Some(Outcome::Typed { view: View::Leaf(Leaf::Counter(4)), .. }));
        assert!(table.get(node, "gone").0.is_empty());
        for (key, value) in [("strong:first", "first"), ("strong:second", "second"), ("strong:both", "first")]
        {
            assert_eq!(table.get(node, key).0, [value], "{key}");
        }
    }
    assert!(table.count(Fact::MisfitDropped) > 0, "the lost value should be reported");
    assert_matches!(table.put(2, "strong:second", "again"), Some(Outcome::Written { .. }));
    assert_eq!(table.get(3, "strong:second").0, ["again"]);
}

/// The founder loses its disk and, while isolated, founds a second cluster. The founder's configured strong prefixes
/// now differ from those in the first cluster's layout. Keys that are strong in only one of the two clusters cannot be
/// merged.
#[test]
fn a_yielding_cluster_adopts_the_strong_prefixes_of_the_other_cluster() {
    let strong = |prefix: &str| StrongPrefixes::new([prefix.into()]);
    let mut table = Table::with(3, |config| config.strong = strong("lock:"));
    assert_matches!(table.put(2, "lock:a", "old"), Some(Outcome::Written { .. }));
    let mut config = table.crash(1);
    table.disks.insert(1, kvsim::sim::world::disk::SimDisk::new());
    table.partition(&[1]);
    (config.founders, config.strong) = (1, strong("cfg:"));
    table.boot(config).expect("the node starts with an empty disk");
    table.advance(Duration::from_secs(4));
    for key in ["a", "strong:a", "lock:a", "cfg:a"] {
        assert_matches!(table.put(1, key, "new"), Some(Outcome::Written { .. }), "{key}");
    }
    table.heal();
    table.advance(Duration::from_secs(60));
    for node in 1..=3 {
        assert_eq!(table.nodes[&node].look().placement().expect("a layout").layout().strong, strong("lock:"));
        for (key, value) in
            [("a", Some("new")), ("strong:a", Some("new")), ("lock:a", Some("old")), ("cfg:a", None)]
        {
            assert_eq!(table.get(node, key).0, Vec::from_iter(value), "{key} through node {node}");
        }
        assert!(table.peek(node, "cfg:a").is_empty());
    }
    assert_eq!(table.count(Fact::MisfitDropped), 2);
}

#[test]
fn a_node_uses_its_reserve_to_record_that_its_disk_is_an_old_copy() {
    let mut table = Table::new(3);
    let copy = table.disks[&3].clone();
    for _ in 0..2 {
        let config = table.crash(3);
        table.boot(config).expect("it starts");
        table.advance(Duration::from_secs(3));
    }
    let config = table.crash(3);
    table.disks.insert(3, copy);
    table.partition(&[3]);
    table.boot(config).expect("it starts");
    table.advance(Duration::from_secs(3));
    let disk = table.disks.get_mut(&3).expect("a disk");
    disk.set_capacity(Some(disk.used()));
    table.heal();
    table.advance(Duration::from_secs(10));
    assert!(table.halts.is_empty(), "{:?}", table.halts);
    assert_eq!([Fact::GenerationRaised, Fact::DiskRebuilt].map(|fact| table.count(fact)), [1, 1]);
}

#[test]
fn a_store_that_was_rebuilt_on_a_full_disk_does_not_look_foreign() {
    let mut table = Table::new(3);
    table.fill(3, "value");
    let config = table.crash(3);
    // `kvnode backup` marks its copy in the same way.
    let disk = table.disks.get_mut(&3).expect("a disk");
    let mut restored = identity::read(disk).expect("it is readable").expect("it exists");
    let known = restored.generation;
    identity::raise(&mut restored, known, 7, 0, disk).expect("the disk works");
    disk.remove(RESERVE).expect("the file exists");
    disk.set_capacity(Some(disk.used() + 200_000));
    table.boot(config).expect("it starts");
    table.advance(Duration::from_secs(10));
    assert!(table.nodes[&3].look().is_full() && table.count(Fact::DiskRebuilt) == 1);
    let config = table.crash(3);
    table.boot(config).expect("it starts");
    assert!(table.nodes[&3].look().is_complete());
}
