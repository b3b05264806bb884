//! Reads pages of key names from this node's disk to serve key listings.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::causal::siblings::SiblingsRef;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::listing::{KeyEntry, KeyPage, ListRange};
use crate::node::replica::{Replica, keyspace};
use crate::storage::OnDamage;

/// The maximum number of key and value bytes read for one page. Reading stops at this limit even if the page is not
/// full.
pub const READ_MAX: usize = 1 << 20;
/// The number of bytes that a removed entry counts as until compaction has dropped it.
const DELETION: usize = 128;

/// Reads a page of key names from disk. Returns `None` if data in `range` is damaged or if the disk may be missing
/// writes.
pub fn read(range: &ListRange, replica: &mut Replica, ctx: &mut Context) -> Option<KeyPage> {
    let placement = ctx.placement.filter(|_| ctx.identity.loss().is_none())?;
    let (me, now) = (ctx.me(), ctx.now.wall);
    let (from, to) = (keyspace::place(&range.from), keyspace::place(&(range.to, Bytes::default())));
    let mut page = KeyPage { entries: Vec::new(), next: None };
    let mut bytes = 0;
    let scanned =
        replica.store.engine.visit_all(&from, &to, OnDamage::Fail, ctx.disk, &mut |engine_key, value| {
            let Some((slot, key)) = keyspace::parse_data_key(engine_key) else { return true };
            if page.entries.len() >= range.max.into() || bytes >= READ_MAX {
                page.next = Some((slot, Bytes::new(key)));
                return false;
            }
            bytes += key.len() + value.map_or(DELETION, <[u8]>::len);
            let Some(value) = value else { return true };
            // Data for a slot that has moved to other nodes may be stale, so its keys are not listed.
            let siblings =
                placement.owns(me, slot).then(|| keyspace::decode_value::<SiblingsRef>(value).ok());
            page.entries.extend(siblings.flatten().map(|siblings| KeyEntry::new(key, &siblings, now)));
            true
        });
    ctx.out.facts.extend(scanned.is_err().then_some(Fact::DamageRefused));
    scanned.ok().map(|()| page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Slot;
    use crate::base::limits::SLOTS;
    use crate::node::testing::Bench;

    #[test]
    fn a_page_ends_within_a_long_run_of_removed_keys() {
        Bench::new(3).act(|replica, ctx| {
            for number in 0..READ_MAX / 1000 {
                let key = keyspace::place(&(Slot(0), alloc::format!("{number:01000}").as_str().into()));
                replica.store.engine.put(&key, None, ctx.disk).expect("the disk has room");
            }
            let mut next = |from| {
                read(&ListRange { from, to: Slot(SLOTS), max: 10 }, replica, ctx).expect("a page").next
            };
            let second = next((Slot(0), Bytes::default())).expect("the first page is cut short");
            assert_eq!(next(second), None);
        });
    }
}
