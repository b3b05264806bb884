//! Prefetches the store's keys and ranges. Each function returns whether the corresponding read can go ahead without
//! waiting for the device, and does no work unless the disk [is cold](Disk::is_cold).

use alloc::vec::Vec;
use core::iter::once;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::disk::Disk;
use crate::node::context::Context;
use crate::node::replica::keyspace;
use crate::node::replica::store::{ENTRY_BYTES, Store, weight};
use crate::ring::token::slot_of;
use crate::storage::ScanSize;

/// A generous size for an entry of an index, in bytes.
const INDEX_ENTRY_BYTES: usize = 256;

/// Prefetches the data and the promises of `keys` in parallel, until their [`weight`] reaches `max`.
pub fn keys<'a>(
    keys: impl IntoIterator<Item = &'a Bytes>,
    max: usize,
    store: &mut Store,
    ctx: &mut Context,
) -> bool {
    if !ctx.disk.is_cold() {
        return true;
    }
    let (mut is_ready, mut done) = (true, 0);
    for key in keys {
        let bytes = entry(|buffer| keyspace::data_key(slot_of(key), key, buffer), store, ctx.disk);
        if ctx.is_strong(key) && store.promises.get(key).is_none() {
            is_ready &= entry(|buffer| keyspace::promise_key(key, buffer), store, ctx.disk).is_some();
        }
        is_ready &= bytes.is_some();
        done += weight(bytes.unwrap_or(0));
        if done >= max {
            break;
        }
    }
    is_ready
}

/// Prefetches the hint for `target` and `key`.
pub fn hint(target: NodeId, key: &[u8], store: &mut Store, disk: &mut dyn Disk) -> bool {
    !disk.is_cold() || entry(|buffer| keyspace::hint_key(target, key, buffer), store, disk).is_some()
}

/// Prefetches the start of a range of engine keys.
pub fn range(range: (Vec<u8>, Vec<u8>), size: ScanSize, store: &mut Store, disk: &mut dyn Disk) -> bool {
    !disk.is_cold() || store.engine.prefetch_scan(&mut once(range), (size, ScanSize::default()), disk)
}

/// Returns the size of a scan that ends at a [`weight`] of `max`. Weights are rounded up, so a scan never reads more.
pub fn data_size(max: usize) -> ScanSize {
    ScanSize { entries: max, bytes: max.saturating_mul(ENTRY_BYTES) }
}

/// Returns the size of a scan that reads `max` entries of an index.
pub fn index_size(max: usize) -> ScanSize {
    ScanSize { entries: max, bytes: max.saturating_mul(INDEX_ENTRY_BYTES) }
}

fn entry(encode: impl FnOnce(&mut Vec<u8>), store: &mut Store, disk: &mut dyn Disk) -> Option<usize> {
    store.with_key(encode, |store, engine_key| store.engine.prefetch(engine_key, disk))
}
