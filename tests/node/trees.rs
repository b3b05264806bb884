//! Tests for Merkle trees after a restart: the node serves requests without scanning its data.

use kvsim::base::id::Slot;
use kvsim::base::time::Duration;
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::replica::keyspace;
use kvsim::repair::merkle::LEAVES;
use kvsim::storage::Engine;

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

/// Crashes node 3 and deletes `key` from its disk without updating the saved trees, as the previous version would.
fn crash_and_delete(table: &mut Table, key: &str) -> Config {
    let (engine_key, _) = keyspace::entry(key.as_bytes(), &table.peek(3, key));
    let config = table.crash(3);
    let disk = table.disks.get_mut(&3).expect("a disk");
    let (mut engine, _) = Engine::open(config.storage.clone(), disk).expect("an intact store");
    engine.put(&engine_key, None, disk).expect("the disk has space");
    engine.close(disk).expect("the disk works");
    config
}

/// The writes fill several journals, so the crashes occur both during and between the copies of the forest. Clients
/// write while the trees are being loaded, and some crashes interrupt the loading.
#[test]
fn the_trees_survive_a_crash_or_a_shutdown_at_any_time() {
    let mut table = table();
    for round in 0..16 {
        table.fill(61, "later");
        if round % 4 == 0 {
            table.close(3);
        }
        let config = table.crash(3);
        table.boot(config).expect("the node starts");
        table.fill(7, "meanwhile");
        assert!(table.nodes[&3].look().is_counting(), "round {round}");
        if round % 3 != 1 {
            table.advance(Duration::from_secs(1));
            assert_eq!(trees(&table, 3), trees(&table, 1), "round {round}");
        }
    }
    assert_eq!((table.count(Fact::TreesLoaded), table.count(Fact::TreesCounted)), (11, 0));
}

#[test]
fn saved_trees_that_miss_a_write_are_replaced() {
    let mut table = table();
    let config = crash_and_delete(&mut table, "k7");
    table.boot(config).expect("the node starts");
    assert_eq!(table.count(Fact::TreesLoaded), 0);
    table.advance(Duration::from_secs(5));
    assert!(!table.peek(3, "k7").is_empty(), "a comparison should have found the missing key");
    let config = table.crash(3);
    table.boot(config).expect("the node starts");
    table.advance(Duration::from_secs(1));
    assert_eq!((table.count(Fact::TreesLoaded), trees(&table, 3)), (1, trees(&table, 1)));
}

#[test]
fn missing_trees_are_computed_while_clients_are_writing() {
    let mut table = table();
    let mut config = crash_and_delete(&mut table, "absent");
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
