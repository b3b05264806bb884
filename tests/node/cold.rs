//! Nodes whose tables are not in memory. No step may read anything that has not been prefetched.

use kvsim::base::bytes::Bytes;
use kvsim::base::id::{ClientTag, Slot};
use kvsim::base::time::{Duration, WallTime};
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::request::{Command, Expiry, Outcome, Request};
use kvsim::sim::world::disk::PageCache;

use crate::table::{Table, get, noise, put};

const KEYS: usize = 60;

/// Returns three nodes with several levels of tables, and with caches that hold little more than the filters.
fn filled() -> (Table, Vec<String>) {
    let mut table = Table::with(3, |config| {
        let storage = &mut config.storage;
        (storage.memtable_bytes, storage.table_bytes) = (8 << 10, 8 << 10);
        (storage.block_bytes, storage.cache_bytes) = (256, 512);
        (config.limits.hints_bytes_max, config.sweep_every) = (0, Duration::from_secs(5));
    });
    let keys = table.fill(KEYS, &noise(600, 1));
    (table, keys)
}

/// Moves all writes to tables by restarting the nodes. Their logs then no longer fill up, because a node that starts a
/// new log looks up its own notes without a prefetch.
fn flush(table: &mut Table) {
    for node in 1..=3 {
        let mut config = table.crash(node);
        config.storage.memtable_bytes = 1 << 20;
        table.boot(config).expect("an intact disk");
    }
    table.advance(Duration::from_secs(3));
}

/// Empties the page caches, and returns the number of reads that block during `act`.
fn blocking_reads(table: &mut Table, act: impl FnOnce(&mut Table)) -> u64 {
    table.disks.values_mut().for_each(|disk| disk.cache = Some(PageCache::default()));
    act(table);
    table.disks.values_mut().filter_map(|disk| disk.cache.take()).map(|cache| cache.blocking_reads).sum()
}

/// Checks that `fact` occurs within a few sweeps, and that no read blocks meanwhile.
fn occurs_without_blocking(table: &mut Table, fact: Fact) {
    table.facts.clear();
    let blocked = blocking_reads(table, |table| {
        let end = table.now + Duration::from_secs(60);
        while table.count(fact) == 0 {
            assert!(table.now < end, "{fact:?} should occur");
            table.advance(Duration::from_millis(200));
        }
    });
    assert_eq!(blocked, 0, "before {fact:?}");
}

#[test]
fn requests_do_not_block() {
    let (mut table, keys) = filled();
    table.put(1, "strong:lock", "old");
    flush(&mut table);
    assert!(blocking_reads(&mut table, |table| drop(table.peek(1, "k0"))) > 0, "the disk should be cold");
    let keys = keys.iter().map(String::as_str).chain(["missing", "strong:lock"]);
    for request in keys.flat_map(|key| [get(key), put(key, "new")]) {
        let blocked = blocking_reads(&mut table, |table| {
            let outcome = table.request(2, request.clone());
            assert!(!matches!(outcome, None | Some(Outcome::Rejected(_))), "{outcome:?}");
        });
        assert_eq!(blocked, 0, "{request:?}");
    }
}

#[test]
fn listings_do_not_block() {
    let (mut table, _) = filled();
    for (slot, max) in [(1_000, 1), (5_000, 10), (9_000, 1_000)] {
        let blocked = blocking_reads(&mut table, |table| {
            table.step(
                1,
                Input::List { tag: ClientTag(slot.into()), from: (Slot(slot), Bytes::default()), max },
            );
            table.deliver();
        });
        assert!(table.replies.contains_key(&slot.into()));
        assert_eq!(blocked, 0, "{max} keys");
    }
}

#[test]
fn expiry_and_the_removal_of_tombstones_do_not_block() {
    let (mut table, keys) = filled();
    let expiry = Expiry::At(WallTime((table.now + Duration::from_secs(5)).0));
    for key in &keys {
        let command = Command::Put { value: noise(600, 2).as_str().into(), context: None, expiry };
        table.request(1, Request { command, ..get(key) });
    }
    for fact in [Fact::ExpiredDeleted, Fact::TombstoneRemoved] {
        flush(&mut table);
        occurs_without_blocking(&mut table, fact);
    }
}

#[test]
fn merkle_repair_does_not_block() {
    let (mut table, _) = filled();
    table.partition(&[3]);
    table.fill(KEYS / 2, &noise(600, 2));
    table.advance(Duration::from_secs(3));
    table.heal();
    occurs_without_blocking(&mut table, Fact::Repaired);
}

#[test]
fn a_transfer_and_the_removal_of_moved_data_do_not_block() {
    let (mut table, _) = filled();
    table.add(4);
    for fact in [Fact::LayoutsEnded, Fact::SurplusRemoved] {
        occurs_without_blocking(&mut table, fact);
    }
}
