//! The cost of compaction in a scale model of a large store. The memtable is about 8,000 times smaller than a real
//! node's, so the 2.4 MB of data stand for 20 GB.

use kvsim::base::checksum::{fill_with_noise, mix};
use kvsim::sim::world::disk::SimDisk;
use kvsim::storage::Config;

use crate::driver::Store;

const KEYS: u64 = 20_000;
const VALUE_BYTES: usize = 100;

/// Writes or deletes a key, and returns the size of the tables that the resulting jobs have written.
fn write(store: &mut Store<SimDisk>, key: u64, is_delete: bool) -> u64 {
    let (mut value, mut bytes) = ([0; VALUE_BYTES], 0);
    fill_with_noise(key, &mut value);
    let value = (!is_delete).then_some(&value[..]);
    store.engine.put(&key.to_be_bytes(), value, &mut store.disk).expect("the write is accepted");
    loop {
        store.sync().expect("the disk works");
        let Some((id, job)) = store.engine.poll_job() else { return bytes };
        let before = store.disk.used();
        let result = job.run(&mut store.disk, u32::MAX);
        bytes += store.disk.used() - before;
        store.engine.job_done(id, result, &mut store.disk).expect("the disk works");
    }
}

/// Returns the write amplification of random writes, of which `percent` are deletes.
fn amplification(percent: u64) -> u64 {
    let config =
        Config { memtable_bytes: 8 << 10, table_bytes: 4 << 10, delete_age: 128, ..Config::default() };
    let mut store = Store::must_open(config, SimDisk::new());
    for key in 0..KEYS {
        write(&mut store, key, false);
    }
    let written: u64 =
        (0..KEYS / 2).map(|n| write(&mut store, mix(n, 1) % KEYS, mix(n, 2) % 100 < percent)).sum();
    written / (KEYS / 2 * VALUE_BYTES as u64)
}

#[test]
fn scattered_deletes_cost_hardly_more_than_other_writes() {
    let [none, few, many] = [0, 2, 30].map(amplification);
    println!("write amplification with no, 2% and 30% deletes: {none}, {few}, {many}");
    assert!(few.max(many) <= none * 3 / 2);
}
