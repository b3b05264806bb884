//! Tests for disk copies taken while the node was running: the node's peers reveal that writes are missing.

use kvsim::base::id::NodeId;
use kvsim::base::time::Duration;
use kvsim::disk::{Disk, FileKind, FileName, read_all};
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::request::{Command, Request};
use kvsim::sim::world::disk::SimDisk;
use kvsim::storage::Engine;

use crate::table::{Table, get};

/// Restores node 1 from a copy that lacks the latest writes. Returns the configuration with which to start the node.
fn restore(table: &mut Table) -> Config {
    let copy = table.disks[&1].clone();
    table.fill(40, "new");
    table.advance(Duration::from_secs(10));
    let config = table.crash(1);
    table.disks.insert(1, copy);
    config
}

fn restart(table: &mut Table, node: u64) {
    let config = table.crash(node);
    table.boot(config).expect("the node starts");
}

#[test]
fn a_snapshot_is_noticed_even_if_every_node_has_restarted_since() {
    let mut table = Table::new(3);
    let config = restore(&mut table);
    [2, 3].into_iter().for_each(|node| restart(&mut table, node));
    table.partition(&[1]);
    table.boot(config).expect("the node starts");
    restart(&mut table, 1);
    table.advance(Duration::from_secs(1));
    assert!(table.nodes[&1].look().is_complete());
    table.heal();
    table.advance(Duration::from_secs(10));
    assert_eq!((table.count(Fact::OldCopyNoticed), table.count(Fact::DiskRebuilt)), (1, 1));
}

#[test]
fn a_snapshot_is_noticed_in_a_cluster_in_which_only_neighbours_keep_marks() {
    let mut table = Table::new(14);
    let config = restore(&mut table);
    table.boot(config).expect("the node starts");
    table.advance(Duration::from_secs(3));
    assert_eq!(table.count(Fact::OldCopyNoticed), 1);
}

/// The copy has every write of a key, but it could not tell that the key is deleted once its tombstone is gone.
#[test]
fn a_snapshot_that_lacks_only_a_sweep_is_noticed() {
    let mut table = Table::with(3, |config| config.sweep_every = Duration::from_secs(5));
    table.put(2, "key", "value");
    table.request(2, Request { command: Command::Delete { context: None }, ..get("key") });
    let copy = table.disks[&1].clone();
    table.advance(Duration::from_secs(30));
    let swept = table.peek(1, "key");
    assert!(swept.is_empty());
    let config = table.crash(1);
    table.disks.insert(1, copy);
    table.boot(config).expect("the node starts");
    table.advance(Duration::from_secs(3));
    assert_eq!((table.count(Fact::OldCopyNoticed), table.peek(1, "key")), (1, swept));
}

#[test]
fn writes_lost_before_their_sync_cause_no_alarm() {
    let mut table = Table::new(3);
    table.put(2, "synced", "value");
    table.slow_disks.insert(1);
    table.put(2, "unsynced", "value");
    table.advance(Duration::from_secs(3));
    table.slow_disks.clear();
    restart(&mut table, 1);
    table.advance(Duration::from_secs(5));
    assert_eq!(table.count(Fact::GenerationRaised), 0);
}

#[test]
fn marks_cost_no_syncs_in_a_busy_or_an_idle_cluster() {
    let mut table = Table::new(3);
    let before = table.syncs;
    for _ in 0..20 {
        table.put(1, "key", "value");
        table.advance(Duration::from_secs(1));
    }
    assert_eq!(table.syncs - before, 3 * 20);
    table.advance(Duration::from_secs(10));
    let before = table.syncs;
    table.advance(Duration::from_secs(30));
    assert_eq!(table.syncs, before);
}

/// Node 3 may return with the previous build, so node 1 must assume nothing until node 3 gossips again.
#[test]
fn a_peer_that_has_closed_its_connection_receives_no_testimony_until_it_gossips() {
    let mut table = Table::new(3);
    table.put(1, "key", "value");
    let told = |table: &mut Table| {
        table.delivered.clear();
        table.advance(Duration::from_secs(2));
        let sent = table.delivered.iter().filter(|(from, to, _)| (*from, *to) == (1, 3));
        let gossip =
            sent.filter(|(.., message)| matches!(message, Message::Gossip(_) | Message::Attested(..)));
        gossip.map(|(.., message)| matches!(message, Message::Attested(..))).max()
    };
    assert_eq!(told(&mut table), Some(true));
    table.cut.insert((3, 1));
    table.step(1, Input::PeerClosed { node: NodeId(3), is_gone: true });
    assert_eq!(told(&mut table), Some(false));
    table.heal();
    assert_eq!(told(&mut table), Some(true));
}

#[test]
fn an_identity_file_from_an_earlier_run_is_noticed_without_a_peer() {
    let (mut table, file) = (Table::new(3), FileName::new(FileKind::Identity, 0));
    let old = read_all(table.disks.get_mut(&1).expect("a disk"), file, u64::MAX).expect("the file exists");
    restart(&mut table, 1);
    table.advance(Duration::from_secs(10));
    let config = table.crash(1);
    let disk = table.disks.get_mut(&1).expect("a disk");
    disk.remove(file).and_then(|()| disk.append(file, &old)).expect("the disk works");
    table.partition(&[1]);
    table.boot(config).expect("the node starts");
    assert!(!table.nodes[&1].look().is_complete());
}

#[test]
fn a_node_does_not_vouch_for_a_store_that_has_never_been_used() {
    let (mut table, mut unused) = (Table::new(3), SimDisk::new());
    Engine::open(table.nodes[&1].look().config().storage.clone(), &mut unused).expect("the disk works");
    for file in
        [FileName::new(FileKind::Identity, 0), FileName::new(FileKind::Layout, 0), FileName::LAYOUT_MIRROR]
    {
        unused.append(file, b"placeholder").expect("the disk works");
    }
    table.partition(&[1]);
    replace_store(&mut table, unused);
    assert!(!table.nodes[&1].look().is_complete());
}

/// Gives node 1 the store of `disk`, but leaves it its identity and layouts.
fn replace_store(table: &mut Table, mut disk: SimDisk) {
    let config = table.crash(1);
    let own = table.disks.get_mut(&1).expect("a disk");
    for file in own.list().expect("the disk works") {
        if matches!(file.kind, FileKind::Identity | FileKind::Layout) {
            let bytes = read_all(own, file, u64::MAX).expect("the file exists");
            disk.remove(file).and_then(|()| disk.append(file, &bytes)).expect("the disk works");
        }
    }
    *own = disk;
    table.boot(config).expect("the node starts");
}

#[test]
fn an_old_store_is_noticed_even_after_a_restart_without_writes() {
    let mut table = Table::new(3);
    let copy = table.disks[&1].clone();
    table.fill(40, "new");
    table.advance(Duration::from_secs(10));
    restart(&mut table, 1);
    table.advance(Duration::from_secs(10));
    replace_store(&mut table, copy);
    table.advance(Duration::from_secs(10));
    assert_eq!((table.count(Fact::OldCopyNoticed), table.count(Fact::DiskRebuilt)), (1, 1));
}

#[test]
fn a_node_does_not_vouch_for_the_store_of_another_node() {
    let mut table = Table::new(3);
    table.fill(40, "new");
    let foreign = table.disks[&2].clone();
    replace_store(&mut table, foreign);
    assert!(!table.nodes[&1].look().is_complete());
    table.advance(Duration::from_secs(10));
    assert_eq!((table.count(Fact::OldCopyNoticed), table.count(Fact::DiskRebuilt)), (1, 1));
}
