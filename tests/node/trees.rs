//! Tests for Merkle trees after a restart: the node serves requests without scanning its data.

use kvsim::base::id::Slot;
use kvsim::base::time::Duration;
use kvsim::disk::{Disk, FileKind, FileName, read_all};
use kvsim::node::fact::Fact;
use kvsim::repair::merkle::LEAVES;

use crate::table::Table;

fn table() -> Table {
    let mut table = Table::with(3, |config| {
        (config.limits.counted_at_start, config.limits.counted_at_once) = (10, 1);
    });
    table.fill(100, "v");
    table
}

fn trees(table: &Table, node: u64) -> Vec<(Slot, [u64; LEAVES])> {
    let look = table.nodes[&node].look();
    look.slots().map(|slot| (slot, look.tree(slot))).collect()
}

#[test]
fn saved_trees_are_used_only_on_the_next_startup() {
    let (mut table, file) = (table(), FileName::new(FileKind::Trees, 0));
    table.close(3);
    let saved = read_all(table.disks.get_mut(&3).expect("the disk exists"), file, 1 << 20)
        .expect("the trees are saved");
    let config = table.crash(3);
    table.boot(config).expect("the node starts");
    assert!(!table.nodes[&3].look().is_counting());
    assert_eq!(trees(&table, 3), trees(&table, 1));

    table.advance(Duration::from_secs(2));
    table.fill(5, "later");
    let config = table.crash(3);
    let disk = table.disks.get_mut(&3).expect("a disk");
    let _missing = disk.remove(file);
    disk.append(file, &saved).expect("the disk has space");
    table.boot(config).expect("the node starts");
    assert_eq!(table.count(Fact::TreesLoaded), 1);
}

#[test]
fn after_a_crash_the_trees_are_rebuilt_while_clients_are_writing() {
    let mut table = table();
    let mut config = table.crash(3);
    config.exchange_every = Duration::from_millis(20);
    table.boot(config).expect("the node starts");
    table.advance(Duration::from_millis(40));
    table.fill(120, "later");
    assert_eq!(table.get(3, "k7").0, ["later"]);
    assert!(table.nodes[&3].look().is_counting());
    table.advance(Duration::from_millis(150));
    assert_eq!(trees(&table, 3), trees(&table, 1));
    assert_eq!(table.count(Fact::ExchangeDiffered), 0, "incomplete trees were compared");
}
