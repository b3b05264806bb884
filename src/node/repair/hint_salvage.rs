//! [`HintSalvage`]: keeps a [table repair](crate::node::repair::table) from deleting the intact hints in older tables.
//!
//! The repair deletes every key that the damaged blocks may have held, unless it has a replacement. No replica can
//! supply a hint, so the node uses the hint's newest readable version. If the damaged blocks held the hint's deletion,
//! the node delivers the hint a second time, which is harmless.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::node::context::Context;
use crate::node::replica::store::Store;
use crate::node::replica::{hint_store, keyspace, prefetch};
use crate::storage::{OnDamage, ReadError, ScanSize, Suspect};

/// A function that tells whether a hint for a target and a key awaits delivery. It returns `None` if it cannot know.
pub type IsPending<'a> = &'a dyn Fn(NodeId, &[u8]) -> Option<bool>;

#[derive(Clone, Debug, Default, Hash)]
pub struct HintSalvage {
    /// The damaged ranges of engine keys that have yet to be scanned.
    unread: Vec<(Vec<u8>, Vec<u8>)>,
    found: Vec<(Bytes, Bytes)>,
    /// The size of `found`.
    bytes: usize,
}

impl HintSalvage {
    pub fn new(suspect: &Suspect) -> HintSalvage {
        let (first, end) = keyspace::hint_range();
        let ranges = suspect.ranges.iter().map(|range| {
            (range.first.to_vec().max(first.clone()), [&range.last[..], &[0]].concat().min(end.clone()))
        });
        HintSalvage { unread: ranges.filter(|(from, to)| from < to).collect(), ..HintSalvage::default() }
    }

    pub fn is_complete(&self) -> bool {
        self.unread.is_empty()
    }

    /// Returns the engine keys and values of the hints that the new table has to include.
    pub fn entries(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.found.iter().cloned()
    }

    /// Scans one page. Returns false while the disk is loading it.
    pub fn scan(
        &mut self,
        suspect: &Suspect,
        is_pending: IsPending,
        store: &mut Store,
        ctx: &mut Context,
    ) -> Result<bool, ReadError> {
        let Some((from, to)) = self.unread.last().cloned() else { return Ok(true) };
        let limits = &ctx.config.limits;
        let size = ScanSize { entries: limits.refetch_entries, bytes: limits.refetch_bytes };
        if !prefetch::range((from.clone(), to.clone()), size, store, ctx.disk) {
            return Ok(false);
        }
        let floor = store.floor.series();
        let is_wanted = |engine_key: &[u8], value: &[u8]| {
            keyspace::parse_hint_key(engine_key).is_some_and(|(target, key)| {
                // A node delivers its older hints before it raises its floor.
                let is_recent = || hint_store::clock(value).is_some_and(|clock| !clock.is_before(floor));
                is_pending(target, key).unwrap_or_else(is_recent)
            })
        };
        let (mut page, mut seen, mut next) = (Vec::new(), ScanSize::default(), None);
        store.engine.visit_all(&from, &to, OnDamage::SkipBlocks, ctx.disk, &mut |engine_key, value| {
            if seen.entries >= size.entries || seen.bytes >= size.bytes {
                next = Some(engine_key.to_vec());
                return false;
            }
            seen.entries += 1;
            seen.bytes += engine_key.len() + value.map_or(0, <[u8]>::len);
            let value =
                value.filter(|value| suspect.may_have_had(engine_key) && is_wanted(engine_key, value));
            page.extend(value.map(|value| (Bytes::new(engine_key), Bytes::new(value))));
            true
        })?;
        self.bytes += page.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
        self.found.append(&mut page);
        self.unread.pop();
        self.unread.extend(next.map(|from| (from, to)));
        if self.bytes > limits.refetch_memory.max(limits.hints_bytes_max) {
            self.unread.clear();
        }
        Ok(true)
    }
}
