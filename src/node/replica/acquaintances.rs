//! The persistent record of the members this node has discovered. After a restart, the node can contact them
//! immediately, even if no seed responds. The record also holds the members' generations, without which the node could
//! not detect that another member had been started from an old copy of its disk.
//!
//! The node's own description records the address that the node last used with this disk
//! ([`duplicate`](crate::node::duplicate)).

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::disk::Disk;
use crate::member::gossip::Card;
use crate::node::replica::keyspace;
use crate::node::replica::store::Store;
use crate::storage::OnDamage;

/// Loads the readable descriptions of the nodes for which `is_member` returns true, and deletes the rest.
pub fn load(store: &mut Store, is_member: impl Fn(NodeId) -> bool, disk: &mut dyn Disk) -> Vec<Card> {
    let (from, to) = keyspace::members_range();
    let (mut known, mut gone) = (Vec::new(), Vec::new());
    let scanned = store.scan_with(OnDamage::SkipKeys, &from, &to, disk, |engine_key, value| {
        match keyspace::decode_value::<Card>(value) {
            Ok(card) if card.is_valid() && is_member(card.node) => known.push(card),
            _ => gone.push(engine_key.to_vec()),
        }
        true
    });
    if scanned.is_ok() {
        for engine_key in gone {
            let _ = store.engine.put(&engine_key, None, disk);
        }
    }
    known
}

/// Returns the stored description of `node`, if it is readable.
pub fn find(node: NodeId, store: &mut Store, disk: &mut dyn Disk) -> Option<Card> {
    let value = store.engine.get(&keyspace::member_key(node), disk).ok()??;
    keyspace::decode_value(&value).ok().filter(Card::is_valid)
}

/// Persists a member's description. Returns whether the write succeeded.
pub fn save(card: &Card, store: &mut Store, disk: &mut dyn Disk) -> bool {
    store.write(&keyspace::member_key(card.node), card, disk).is_ok()
}
