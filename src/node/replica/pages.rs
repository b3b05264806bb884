//! Pages of stored data for other replicas.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::disk::Disk;
use crate::node::limits::Limits;
use crate::node::replica::store::{Store, StoreError, weight};
use crate::node::replica::{keyspace, prefetch};
use crate::repair::refetch::{Content, Part};
use crate::repair::wanted::Wanted;
use crate::ring::slots::SlotSet;
use crate::storage::{OnDamage, ReadError, ScanSize};

/// The [`weight`] of consecutive unwanted entries after which a scan skips ahead to the next wanted slot.
const JUMP_AFTER: usize = 16;
/// The maximum number of seeks per page. Each seek searches every table level again.
const JUMPS_MAX: usize = 32;

/// Returns the `wanted` slots that differ from this node's, and a function that selects those worth reading. A search
/// for the keys of an empty slot would read the data around it.
pub fn supplied(store: &Store, wanted: Wanted) -> (SlotSet, impl Fn(Slot) -> bool + use<>) {
    let forest = store.current_forest().cloned();
    let lacking = wanted.lacking(forest.as_ref());
    (lacking.clone(), move |slot| {
        lacking.contains(slot) && forest.as_ref().is_none_or(|forest| forest.has_keys(slot))
    })
}

/// Returns the keys in `part`, and deducts their [`weight`] from `budget` until it is used up.
pub fn keys(
    store: &mut Store,
    part: &Part,
    on_damage: OnDamage,
    budget: &mut usize,
    disk: &mut dyn Disk,
) -> Result<Vec<Bytes>, ReadError> {
    let (from, to, mut keys) = (keyspace::place(&part.from), keyspace::place(&part.to), Vec::new());
    store.scan_with(on_damage, &from, &to, disk, |engine_key, value| {
        keys.extend(keyspace::parse_data_key(engine_key).map(|(_, key)| Bytes::new(key)));
        *budget = budget.saturating_sub(weight(value.len()));
        *budget > 0
    })?;
    Ok(keys)
}

/// Returns the ranges within `part` that are known to be damaged.
pub fn damaged(store: &mut Store, part: &Part, disk: &mut dyn Disk) -> Vec<Part> {
    let suspects = store.engine.suspects(disk);
    let ranges = suspects.iter().flat_map(|suspect| &suspect.ranges);
    ranges.filter_map(|range| keyspace::part(&range.first, &range.last)?.within(part)).collect()
}

/// Reads a page of `part`, restricted to the slots `shared` with the requesting node. The page also lists any ranges in
/// those slots that are damaged on this node.
pub fn gather(
    store: &mut Store,
    part: Part,
    shared: &dyn Fn(Slot) -> bool,
    limits: &Limits,
    disk: &mut dyn Disk,
) -> Result<Content, StoreError> {
    let mut content = Content { part, entries: Vec::new(), unknown: Vec::new(), may_pass: false, next: None };
    fill(&mut content, store, shared, limits, disk)?;
    // The damaged ranges must be listed after the scan, because the scan itself may find damage.
    content.unknown = damaged(store, &content.covered(), disk);
    content.unknown.retain(|part| part.slots().any(shared));
    content.may_pass = !content.unknown.is_empty() && store.engine.may_pass(disk);
    content.limit_unknown(limits.refetch_unknown);
    Ok(content)
}

/// Prefetches the page that [`gather`] would read. Returns false while the disk is loading.
pub fn prefetch_page(
    store: &mut Store,
    part: &Part,
    shared: &dyn Fn(Slot) -> bool,
    size: ScanSize,
    disk: &mut dyn Disk,
) -> bool {
    let mut slots = part.slots();
    let runs = core::iter::from_fn(|| {
        let from = (slots.find(|&slot| shared(slot))?, Bytes::default()).max(part.from.clone());
        let to = slots
            .find(|&slot| !shared(slot))
            .map_or_else(|| part.to.clone(), |slot| (slot, Bytes::default()));
        Some((keyspace::place(&from), keyspace::place(&to)))
    });
    store.engine.prefetch_scan(&mut runs.take(JUMPS_MAX + 1), (size, prefetch::data_size(JUMP_AFTER)), disk)
}

/// Fills an empty page with entries, skipping slots that are not `shared`.
fn fill(
    content: &mut Content,
    store: &mut Store,
    shared: &dyn Fn(Slot) -> bool,
    limits: &Limits,
    disk: &mut dyn Disk,
) -> Result<(), StoreError> {
    let next_shared = |slot: Slot| (slot.0..SLOTS).map(Slot).find(|&next| shared(next));
    let next_place = |slot: Slot| next_shared(slot).map(|next| (next, Bytes::default()));
    let mut start = next_place(content.part.from.0).map(|next| next.max(content.part.from.clone()));
    let to = keyspace::place(&content.part.to);
    let (mut seen, mut bytes, mut jumps, mut removed, mut is_damaged) = (0, 0, 0, 0, false);
    while let Some(from) = start.take().filter(|from| *from < content.part.to) {
        let (from, mut passed) = (keyspace::place(&from), 0);
        let scanned =
            store.engine.visit_all(&from, &to, OnDamage::SkipBlocks, disk, &mut |engine_key, value| {
                let Some((slot, key)) = keyspace::parse_data_key(engine_key) else { return true };
                let is_full =
                    bytes >= limits.refetch_bytes || seen >= limits.refetch_entries || jumps >= JUMPS_MAX;
                if is_full && value.is_some() || removed >= limits.removed_skipped {
                    content.next = Some((slot, Bytes::new(key)));
                    return false;
                }
                let Some(value) = value else {
                    removed += 1;
                    return true;
                };
                passed = if shared(slot) { 0 } else { passed + weight(value.len()) };
                if passed >= JUMP_AFTER {
                    (start, jumps) = (next_place(slot), jumps + 1);
                }
                if passed > 0 {
                    return passed < JUMP_AFTER;
                }
                match keyspace::decode_value(value) {
                    Ok(siblings) => content.entries.push((Bytes::new(key), Arc::new(siblings))),
                    Err(_) => is_damaged = true,
                }
                seen += 1;
                bytes += key.len() + value.len();
                true
            });
        if scanned.is_err() || is_damaged {
            return Err(StoreError::Damaged);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    /// Without the limit, a single step could search the entire store without finding anything to send.
    #[test]
    fn a_page_ends_after_a_limited_number_of_seeks() {
        let Bench { mut replica, mut disk, shared, .. } = Bench::new(1);
        let end = 2 * (JUMPS_MAX as u16 + 1);
        for slot in (2..=end).step_by(2).map(Slot) {
            for number in 0..JUMP_AFTER as u8 {
                let mut key = Vec::new();
                keyspace::data_key(slot, &[number], &mut key);
                replica.store.engine.put(&key, Some(&b"value"[..]), &mut disk).expect("the disk has space");
            }
        }
        let part = Part { from: (Slot(0), Bytes::default()), to: (Slot(end + 2), Bytes::default()) };
        let is_odd = |slot: Slot| slot.0 % 2 == 1;
        let page = gather(&mut replica.store, part, &is_odd, &shared.config.limits, &mut disk);
        let Ok(page) = page else { panic!("the store should be readable") };
        assert!(page.entries.is_empty());
        assert_eq!(page.next, Some((Slot(end), Bytes::new(&[0]))));
    }

    #[test]
    fn a_page_ends_within_a_long_run_of_removed_keys() {
        let Bench { mut replica, mut disk, .. } = Bench::new(1);
        for slot in (0..100).map(Slot) {
            let key = keyspace::place(&(slot, "key".into()));
            replica.store.engine.put(&key, None, &mut disk).expect("the disk has space");
        }
        let part = Part { from: (Slot(0), Bytes::default()), to: (Slot(SLOTS), Bytes::default()) };
        let limits = Limits { removed_skipped: 64, ..Limits::default() };
        let page = gather(&mut replica.store, part, &|_| true, &limits, &mut disk);
        assert_eq!(page.ok().and_then(|page| page.next), Some((Slot(64), "key".into())));
    }
}
