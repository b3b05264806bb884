//! Tests for data corruption: how a node behaves when its disk no longer returns the data written to it.

use std::assert_matches;
use std::collections::BTreeSet;

use kvsim::base::id::NodeId;
use kvsim::base::rng::{Ppm, Stream};
use kvsim::base::time::Duration;
use kvsim::disk::{Disk, DiskError, FileKind, FileName};
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::outbox::Halt;
use kvsim::node::replica::store::StoreError;
use kvsim::node::request::Outcome;
use kvsim::quorum::tally::Level;
use kvsim::repair::exchange::Exchange;
use kvsim::sim::world::disk::{Asked, DiskFault};

use crate::table::{Table, at, put, put_with};

const KEYS: u64 = 120;

fn key(number: u64) -> String {
    format!("key{number}")
}

/// Returns a cluster of three replicas with small blocks and almost no cache, so that reads go to disk.
fn table(memtable_bytes: u64) -> Table {
    table_with(memtable_bytes, |_| {})
}

fn table_with(memtable_bytes: u64, tweak: impl Fn(&mut Config)) -> Table {
    let mut table = Table::with(3, |config| {
        config.storage.memtable_bytes = memtable_bytes;
        config.storage.block_bytes = 256;
        config.storage.cache_bytes = 500;
        tweak(config);
    });
    for number in 0..KEYS {
        table.put(1 + number % 3, &key(number), "value");
    }
    table
}

/// Restarts `node`, which then flushes its log to a table.
fn restart(table: &mut Table, node: u64) {
    let config = table.crash(node);
    table.boot(config).expect("the disk is intact");
}

/// Flips one bit every `step` bytes in the first half of each of `node`'s tables. Returns the number of bits flipped.
fn rot(table: &mut Table, node: u64, step: usize) -> usize {
    let disk = table.disks.get_mut(&node).expect("a disk");
    let files: Vec<FileName> = disk.list().expect("the disk works");
    let mut flipped = 0;
    for file in files.into_iter().filter(|file| file.kind == FileKind::Table) {
        // The second half stays intact, because it contains the filter, the index and the footer.
        let data = disk.len(file).expect("the file exists") * 8 / 2;
        flipped += (400..data).step_by(step * 8).filter(|&bit| disk.flip_bit(file, bit)).count();
    }
    flipped
}

/// Returns the keys that are unreadable on `node` because of damage. Checks that the node has all other keys.
fn unknown(table: &mut Table, node: u64) -> BTreeSet<String> {
    let disk = table.disks.get_mut(&node).expect("a disk");
    let node = table.nodes.get_mut(&node).expect("it runs");
    let mut unknown = BTreeSet::new();
    for number in 0..KEYS {
        match node.store().load(key(number).as_bytes(), disk) {
            Ok(siblings) => assert!(!siblings.is_empty(), "{} reads as not found", key(number)),
            Err(StoreError::Damaged) => drop(unknown.insert(key(number))),
            Err(other) => panic!("{other:?}"),
        }
    }
    unknown
}

fn damaged_tables(table: &Table, node: u64) -> u64 {
    table.nodes[&node].look().status().damaged_tables
}

/// One replica has damaged tables, and another replica is unreachable. The unreachable replica may have the only intact
/// copy of a write, so the damaged keys stay unknown until that replica comes back and sends its data.
#[test]
fn a_damaged_range_stays_unknown_until_all_replicas_have_sent_their_data() {
    let mut table = table(8 << 20);
    restart(&mut table, 1);
    assert!(rot(&mut table, 1, 1000) > 0);
    // During this restart, the node builds its Merkle trees without the unreadable keys.
    restart(&mut table, 1);
    let lost = unknown(&mut table, 1);
    assert!(!lost.is_empty() && lost.len() < KEYS as usize, "{lost:?}");
    table.partition(&[3]);
    table.advance(Duration::from_secs(20));
    assert_eq!(unknown(&mut table, 1), lost);
    assert!(table.count(Fact::DamageFound) > 0 && table.count(Fact::DamageRepaired) == 0);
    table.heal();
    table.advance(Duration::from_secs(20));
    assert_eq!(unknown(&mut table, 1), BTreeSet::new());
    assert_eq!(damaged_tables(&table, 1), 0);
    assert!(table.count(Fact::DamageRefetched) > 0 && table.count(Fact::DamageRepaired) > 0);
    for number in 0..KEYS {
        assert_eq!(table.peek(1, &key(number)), table.peek(2, &key(number)), "{}", key(number));
    }
    // The Merkle trees match the stored data, so comparisons no longer find differences.
    table.facts.clear();
    table.advance(Duration::from_secs(20));
    assert_eq!(table.count(Fact::ExchangeDiffered), 0);
    restart(&mut table, 1);
    assert_eq!(unknown(&mut table, 1), BTreeSet::new());
}

/// A repair relies on three records in the log: that the saved trees are outdated, the fence, and the index entries of
/// the refetched keys. If the log loses them, the node must not start as if they had never been written.
#[test]
fn a_repaired_table_does_not_outlast_the_log_records_that_prepared_it() {
    let mut table = table(8 << 20);
    restart(&mut table, 1);
    table.advance(Duration::from_secs(3));
    let disk = table.disks.get_mut(&1).expect("a disk");
    let files = disk.list().expect("the disk works");
    let log = files.into_iter().find(|file| file.kind == FileKind::Wal).expect("a log");
    let before = disk.len(log).expect("the file exists");
    table.partition(&[1]);
    (0..KEYS).for_each(|number| drop(table.put(2, &key(number), "newer")));
    assert!(rot(&mut table, 1, 1000) > 0 && !unknown(&mut table, 1).is_empty());
    table.heal();
    table.advance(Duration::from_secs(20));
    assert!(table.count(Fact::DamageRepaired) > 0);

    let config = table.crash(1);
    table.disks.get_mut(&1).expect("a disk").truncate(log, before).expect("the disk works");
    match table.boot(config) {
        Err(error) => assert!(error.to_string().contains("lost its end"), "{error}"),
        Ok(()) => {
            table.advance(Duration::from_secs(20));
            table.facts.clear();
            table.advance(Duration::from_secs(20));
            assert_eq!(table.count(Fact::ExchangeDiffered), 0, "the trees do not match the data");
        }
    }
}

/// Matching Merkle roots do not prove that a remaining replica can still read its copy.
#[test]
fn undetected_damage_is_repaired_before_the_number_of_replicas_falls() {
    let mut table = table_with(8 << 20, |config| config.scrub_every = Duration::from_secs(1_000_000));
    restart(&mut table, 1);
    table.advance(Duration::from_secs(3));
    assert!(rot(&mut table, 1, 1000) > 0);
    table.step(1, Input::Order(Orders { n: Some(2), ..Orders::default() }));
    table.advance(Duration::from_secs(20));
    let first = |fact| table.facts.iter().position(|(_, other)| *other == fact).expect("the fact occurs");
    assert!(first(Fact::DamageRepaired) < first(Fact::LayoutsEnded));
}

/// A damaged block may have contained one of the node's own writes that no other replica has received yet. A delayed
/// frame can still deliver that write. If a new write had the same dot, the replicas would treat the two as the same
/// write and drop one.
#[test]
fn a_node_never_reuses_a_dot_after_repairing_a_damaged_table() {
    let mut table = table(8 << 20);
    restart(&mut table, 1);
    let actors = |table: &mut Table, key: &str| -> BTreeSet<u32> {
        let held = table.peek(1, key);
        let own = held.versions().iter().filter(|version| version.dot.actor.node.0 == 1);
        own.map(|version| version.dot.actor.epoch).collect()
    };
    table.advance(Duration::from_secs(3));
    // A write to another key shows which actor the node has been using since it restarted.
    table.put(1, "before", "value");
    let before = actors(&mut table, "before");
    assert!(rot(&mut table, 1, 1000) > 0);
    assert!(!unknown(&mut table, 1).is_empty());
    table.advance(Duration::from_secs(20));
    assert_eq!(unknown(&mut table, 1), BTreeSet::new());
    table.put(1, "after", "value");
    let after = actors(&mut table, "after");
    assert!(before.len() == 1 && after.len() == 1 && before != after, "{before:?} {after:?}");
}

/// A copy of a damaged write may survive in a hint without the node's knowledge. If a later write covered the damaged
/// write, the replicas would discard that hint as outdated.
#[test]
fn a_write_after_a_table_repair_never_covers_a_lost_write() {
    let mut table = table_with(8 << 20, |config| config.limits.hints_bytes_max = 0);
    table.advance(Duration::from_secs(3));
    table.partition(&[1]);
    let add = |table: &mut Table, number| match table
        .request(1, at(put_with(&key(number), "new", Some(Default::default())), Level::One))
    {
        Some(Outcome::Written { dot, .. }) => dot,
        other => panic!("{other:?}"),
    };
    let dots: Vec<_> = (0..KEYS).map(|number| add(&mut table, number)).collect();
    restart(&mut table, 1);
    assert!(rot(&mut table, 1, 1000) > 0);
    let damaged = unknown(&mut table, 1);
    table.heal();
    table.advance(Duration::from_secs(30));
    assert!(damaged.len() > 3 && unknown(&mut table, 1).is_empty());
    for number in (0..KEYS).filter(|&number| damaged.contains(&key(number))) {
        add(&mut table, number);
        assert!(!table.peek(1, &key(number)).clock().covers(dots[number as usize]), "{}", key(number));
    }
}

/// Two replicas have identical damage. Writes held only by these replicas are lost, so neither needs to wait for the
/// other. Both fetch the third replica's data and report the shared damage.
#[test]
fn two_replicas_with_the_same_damage_report_it_and_fetch_data_from_the_third() {
    let mut table = table(4096);
    for node in [1, 2] {
        assert!(rot(&mut table, node, 100) > 10);
    }
    assert!(!unknown(&mut table, 1).is_empty() && !unknown(&mut table, 2).is_empty());
    table.advance(Duration::from_secs(60));
    assert_eq!((unknown(&mut table, 1), unknown(&mut table, 2)), (BTreeSet::new(), BTreeSet::new()));
    assert!(table.count(Fact::DamageShared) > 0 && table.count(Fact::SourceDamaged) > 0);
    for number in 0..KEYS {
        assert_eq!(table.peek(1, &key(number)), table.peek(3, &key(number)));
    }
}

/// A key is intact in an older table, but a newer table is damaged in the range that covers the key. Only two replicas
/// have the key, and both have the same damage. If the two did not exchange their readable keys, their rewritten tables
/// would shadow the only copies.
#[test]
fn an_intact_older_copy_survives_the_repair_of_a_damaged_newer_table() {
    for seed in 0..8u64 {
        // Hints are disabled, because a hint would be another copy.
        let mut table = table_with(8 << 20, |config| config.limits.hints_bytes_max = 0);
        [1, 2].into_iter().for_each(|node| restart(&mut table, node));
        table.advance(Duration::from_millis(3_000 + 100 * seed));
        table.partition(&[3]);
        assert_matches!(table.put(1, "precious", "value"), Some(Outcome::Written { acks: 2, .. }));
        [1, 2].into_iter().for_each(|node| restart(&mut table, node));
        table.advance(Duration::from_secs(3));
        for number in 0..KEYS {
            table.put(1, &key(number), "newer");
        }
        // After its crash, n1 first waits for n3's copies of the keys.
        table.advance(Duration::from_secs(1));
        for node in [1, 2] {
            restart(&mut table, node);
            let disk = table.disks.get_mut(&node).expect("a disk");
            let files = disk.list().expect("the disk works");
            let newest = files.into_iter().rfind(|file| file.kind == FileKind::Table).expect("tables");
            let data = disk.len(newest).expect("the file exists") * 8 / 2;
            assert!((400..data).step_by(800).filter(|&bit| disk.flip_bit(newest, bit)).count() > 10);
            restart(&mut table, node);
            unknown(&mut table, node);
        }
        table.heal();
        table.advance(Duration::from_secs(60));
        assert_eq!(table.get(3, "precious").0, ["value"]);
        for node in [1, 2, 3] {
            assert!(!table.peek(node, "precious").is_empty(), "n{node}");
        }
    }
}

/// Some keys are unreadable on every replica. Read errors may be transient, so the keys stay unknown instead of being
/// reported as missing.
#[test]
fn keys_that_no_replica_can_read_stay_unknown_while_the_fault_may_be_temporary() {
    let mut table = table_with(4096, |config| config.limits.read_errors_millis = 1_000);
    for node in [1, 2, 3] {
        let fault = DiskFault::Error { on: Asked::Read, share: Ppm::ALWAYS };
        let disk = table.disks.get_mut(&node).expect("a disk");
        disk.begin_fault(0, fault, Stream::new(1, "error", node));
    }
    let lost = [1, 2, 3].map(|node| unknown(&mut table, node));
    assert!(lost.iter().all(|keys| !keys.is_empty()));
    table.advance(Duration::from_secs(10));
    // A flush may have moved further keys to an unreadable table.
    assert!((1..).zip(&lost).all(|(node, keys)| unknown(&mut table, node).is_superset(keys)));
    assert!(table.count(Fact::RefetchRepeated) > 0 && table.count(Fact::DamageRepaired) == 0);
    for node in [1, 2, 3] {
        table.disks.get_mut(&node).expect("a disk").end_fault(0);
    }
    table.advance(Duration::from_secs(30));
    assert_eq!([1, 2, 3].map(|node| unknown(&mut table, node)), [const { BTreeSet::new() }; 3]);
    assert!(table.count(Fact::DamagePassed) > 0);
}

/// A scrub finds damage that no read has encountered yet. The damaged keys stay unknown, because no other node has a
/// copy.
#[test]
fn irreparable_damage_persists_and_is_reported() {
    let mut table = Table::with(1, |config| {
        config.n = 1;
        config.scrub_every = Duration::from_secs(1);
        config.storage.cache_bytes = 0;
    });
    for number in 0..KEYS {
        table.put(1, &key(number), "value");
    }
    restart(&mut table, 1);
    assert!(rot(&mut table, 1, 1000) > 0);
    table.advance(Duration::from_secs(10));
    assert!(table.count(Fact::DamageScrubbed) > 0 && table.count(Fact::DamageRemains) > 0);
    assert_eq!(table.count(Fact::DamageFound), 0);
    assert!(!unknown(&mut table, 1).is_empty());
}

#[test]
fn a_sole_replica_can_abandon_its_damaged_keys() {
    let mut table = Table::with(1, |config| {
        (config.n, config.abandon_damage) = (1, true);
        config.scrub_every = Duration::from_secs(1);
        config.storage.cache_bytes = 0;
    });
    for number in 0..KEYS {
        table.put(1, &key(number), "value");
    }
    restart(&mut table, 1);
    assert!(rot(&mut table, 1, 1000) > 0);
    let lost = unknown(&mut table, 1);
    table.advance(Duration::from_secs(30));
    assert!(table.count(Fact::DamageRepaired) > 0 && !lost.is_empty());
    for key in (0..KEYS).map(key) {
        assert!(lost.contains(&key) || table.get(1, &key).0 == ["value"], "{key} was intact");
        table.put(1, &key, "later");
        assert_eq!(table.get(1, &key).0, ["later"]);
    }
}

/// Bits have flipped on every replica's disk, so some data is permanently lost. The nodes report the loss, and the keys
/// can be written again.
#[test]
fn keys_damaged_on_all_replicas_are_lost_but_can_be_written_again() {
    let mut table = table(4096);
    for node in [1, 2, 3] {
        assert!(rot(&mut table, node, 100) > 10);
    }
    let lost = unknown(&mut table, 1);
    table.advance(Duration::from_secs(60));
    assert!((1..=3).all(|node| damaged_tables(&table, node) == 0));
    assert!(table.count(Fact::DamageShared) > 0 && table.count(Fact::DamageRepaired) > 0);
    for key in lost {
        assert_matches!(table.put(1, &key, "again"), Some(Outcome::Written { .. }), "{key}");
        assert_eq!(table.get(2, &key).0, ["again"]);
    }
}

/// A restarted node's log ends with an invalid frame, or without the record of a clean shutdown. The cause is either a
/// crash or damage to synced writes. The node cannot tell which, so it compares data with every other replica in the
/// next round of exchanges.
#[test]
fn after_a_crash_a_node_compares_its_data_with_every_other_replica() {
    for torn in [false, true] {
        let mut table = Table::with(5, |config| config.exchange_every = Duration::from_secs(3));
        for number in 0..KEYS {
            table.put(1, &key(number), "value");
        }
        let config = table.crash(1);
        let disk = table.disks.get_mut(&1).expect("a disk");
        let log = disk.list().expect("the disk works").into_iter().rfind(|file| file.kind == FileKind::Wal);
        if torn {
            disk.append(log.expect("the node has a log"), b"half a frame").expect("the disk works");
        }
        table.facts.clear();
        table.boot(config).expect("a torn tail is truncated");
        table.delivered.clear();
        table.advance(Duration::from_secs(6));
        let opens = |exchange: &Exchange| matches!(exchange, Exchange::Groups { .. });
        let is_opening =
            |message: &Message| matches!(message, Message::Exchange(exchange) if opens(exchange));
        let openings = table.delivered.iter().filter(|sent| sent.0 == 1 && is_opening(&sent.2));
        let met: BTreeSet<u64> = openings.map(|sent| sent.1).collect();
        assert_eq!(met.len(), 4, "{met:?}");
        assert_eq!(
            (table.count(Fact::TornTailCut), table.count(Fact::TailExchanged)),
            (usize::from(torn), 1)
        );
    }
}

/// A failed append leaves half a frame in the log, and no sync is in progress to report the failure. Rather than reject
/// writes forever, the node responds to its pending requests and halts. It recovers the log when it restarts.
#[test]
fn a_node_whose_log_fails_halts_immediately() {
    let mut table = Table::new(3);
    table.put(1, "key", "value");
    table.disks.get_mut(&1).expect("a disk").fail_after(Some(0));
    let outcome = table.put(1, "key", "lost");
    assert!(!matches!(outcome, Some(Outcome::Written { acks: 3, .. })), "{outcome:?}");
    assert_eq!(table.halts.get(&1), Some(&Halt::Storage(DiskError::Io)), "{outcome:?}");
    assert_eq!(table.count(Fact::DiskFailed), 1);
}

/// Hints are not replicated, so a damaged hint cannot be restored. The node drops the hint and reports the loss. Repair
/// later delivers the write to the hint's target.
#[test]
fn a_hint_in_a_damaged_block_is_dropped_and_repair_delivers_its_write() {
    let mut table = table(8 << 20);
    table.partition(&[3]);
    table.advance(Duration::from_secs(10));
    for number in 0..KEYS {
        table.request(1, put(&key(number), "new"));
    }
    let hints = |table: &Table| table.nodes[&1].look().status().hints + table.nodes[&2].look().status().hints;
    assert!(hints(&table) > 0);
    // After this restart, node 1's hints and data are in the same table.
    restart(&mut table, 1);
    let own = table.nodes[&1].look().status().hints;
    rot(&mut table, 1, 140);
    table.advance(Duration::from_secs(2));
    table.heal();
    table.advance(Duration::from_secs(60));
    assert_eq!(hints(&table), 0);
    assert!(own == 0 || table.count(Fact::HintLost) > 0, "{own} hints, none dropped");
    for number in 0..KEYS {
        assert_eq!(table.peek(3, &key(number)), table.peek(2, &key(number)));
    }
    assert_eq!(unknown(&mut table, 1), BTreeSet::new());
}

/// A write that only the damaged replica and the missing one had acknowledged would not reach the new member.
#[test]
fn a_damaged_source_does_not_count_towards_the_majority_that_a_new_member_needs() {
    for is_damaged in [false, true] {
        let mut table = table(1 << 20);
        // This key belongs to slot 0, so that the table covers all slots.
        table.put(1, "{06S}", "value");
        restart(&mut table, 2);
        let config = table.crash(2);
        let disk = table.disks.get_mut(&2).expect("a disk");
        for file in disk.list().expect("the disk works") {
            if is_damaged && file.kind == FileKind::Table {
                disk.truncate(file, 10).expect("the file exists");
            }
        }
        let missing = table.crash(3);
        table.boot(config).expect("a node starts despite damaged tables");
        table.add(4);
        let before = table.count(Fact::SlotsRebuilt);
        table.advance(Duration::from_secs(30));
        assert_eq!(table.count(Fact::SlotsRebuilt) > before, !is_damaged);
        table.boot(missing).expect("the disk is intact");
        table.advance(Duration::from_secs(60));
        assert_eq!(table.members(1), Some(vec![1, 2, 3, 4]));
    }
}

/// A write that only the damaged replica and the missing one had acknowledged would be lost.
#[test]
fn a_member_that_is_down_is_not_removed_while_another_replica_is_damaged() {
    let mut table = table(1 << 20);
    restart(&mut table, 2);
    let (damaged, missing) = (table.crash(2), table.crash(3));
    let disk = table.disks.get_mut(&2).expect("a disk");
    for file in disk.list().expect("the disk works").into_iter().filter(|file| file.kind == FileKind::Table) {
        disk.truncate(file, 10).expect("the file exists");
    }
    table.boot(damaged).expect("a node starts despite damaged tables");
    table.advance(Duration::from_secs(15));
    table.step(1, Input::Order(Orders::of(NodeId(3), Order::Leave)));
    table.advance(Duration::from_secs(5));
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
    table.boot(missing).expect("the disk is intact");
    table.advance(Duration::from_secs(20));
    assert_eq!(table.members(1), Some(vec![1, 2]));
}

/// The newcomer has no data of its own, so its empty reply says nothing about the unreadable keys.
#[test]
fn a_joining_node_does_not_make_the_only_replica_give_up_an_unreadable_block() {
    let mut table =
        Table::with(1, |config| (config.storage.block_bytes, config.storage.cache_bytes) = (256, 0));
    (0..KEYS).for_each(|number| drop(table.put(1, &key(number), "value")));
    restart(&mut table, 1);
    table.advance(Duration::from_secs(2));
    let disk = table.disks.get_mut(&1).expect("a disk");
    let mut files = disk.list().expect("the disk works").into_iter();
    let file = files.rfind(|file| file.kind == FileKind::Table).expect("a table");
    disk.fail_reads(file, 1_000, None);
    assert!(!unknown(&mut table, 1).is_empty());
    table.add(2);
    table.advance(Duration::from_secs(80));
    let mut lasting = table.clone();
    lasting.now += Duration::from_secs(3_600);
    lasting.advance(Duration::from_secs(20));
    assert_eq!(lasting.members(1), Some(vec![1, 2]), "a lasting error must not block the change for ever");
    table.disks.get_mut(&1).expect("a disk").fail_reads(file, 1_000, Some(0));
    table.advance(Duration::from_secs(20));
    assert_eq!(table.members(1), Some(vec![1, 2]));
    assert!(unknown(&mut table, 1).is_empty() && unknown(&mut table, 2).is_empty());
}

/// If `current` has vanished too, the volume may only be away for a moment.
#[test]
fn a_deleted_table_is_repaired_at_once_unless_the_whole_volume_seems_to_be_gone() {
    let mut table = table(1 << 20);
    restart(&mut table, 2);
    let config = table.crash(2);
    let disk = table.disks.get_mut(&2).expect("a disk");
    for file in disk.list().expect("the disk works").into_iter().filter(|file| file.kind == FileKind::Table) {
        disk.remove(file).expect("the file exists");
    }
    table.boot(config).expect("a node starts without its tables");
    let mut away = table.clone();
    table.advance(Duration::from_secs(15));
    assert_eq!((damaged_tables(&table, 2), table.count(Fact::RepairDeferred)), (0, 0));
    assert!(unknown(&mut table, 2).is_empty());

    let disk = away.disks.get_mut(&2).expect("a disk");
    disk.remove(FileName::new(FileKind::Current, 0)).expect("the file exists");
    away.advance(Duration::from_secs(15));
    assert!(damaged_tables(&away, 2) > 0);
}
