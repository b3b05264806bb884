//! The storage engine's keyspace. Sibling sets, hints and the node's own notes share the same log and tables, so a
//! single sync or recovery covers them all.
//!
//! ```text
//! 00 · slot (2, big-endian) · key            the siblings of a key; each slot is one contiguous range
//! 01 · target node (8, big-endian) · key     a hint: siblings that the target lacks
//! 02 · name                                  one of the node's own notes; the engine reserves the name `pin`
//! 03 · expiry time (8, big-endian) · key     an entry in the index of expiring keys
//! 04 · key                                   an entry in the index of keys that await a sweep
//! 05 · key                                   a promise for a register
//! ```
//!
//! Entries in the two indexes have empty values. Every other value begins with its format version, except for `pin` and
//! the pages of the [saved trees](crate::node::replica::saved_trees).

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{self, BorrowDecode, Encode, Malformed};
use crate::base::id::{NodeId, Slot};
use crate::base::limits::SLOTS;
use crate::base::time::WallTime;
use crate::causal::clock::Clock;
use crate::causal::siblings::Siblings;
use crate::repair::refetch::{Part, Place};
use crate::ring::token::slot_of;

const DATA: u8 = 0;
const HINT: u8 = 1;
const NOTE: u8 = 2;
const EXPIRY: u8 = 3;
const DELETED: u8 = 4;
const PROMISE: u8 = 5;
const FORMAT: u8 = 9;

/// The engine key of the note listing the slots that this node has received from other replicas.
pub const SENT: &[u8] = &[NOTE, b's', b'e', b'n', b't'];

/// The engine key of the note naming the newest layout for which this node has received all its slots.
pub const WHOLE: &[u8] = &[NOTE, b'w', b'h', b'o', b'l', b'e'];

/// The engine key of the note listing the slots that the floor must not cover yet.
pub const UNPROVEN: &[u8] = &[NOTE, b'u', b'n', b'p', b'r', b'o', b'v', b'e', b'n'];

/// The engine keys of the notes that no other replica can restore. Every log carries them, because damage to a table
/// could destroy them for good. A damaged log, by contrast, makes the node refetch all its data.
pub const IRREPLACEABLE: [&[u8]; 11] =
    [FLOOR, COMPARED, SWEPT_SERIES, SWEPT_BALLOT, FENCE, UNPROVEN, WHOLE, LEAVERS, SENT, RUNS, SERIES];

/// The engine key of the note holding the birth of the disk that has last used the store. Logs do not carry it, so that
/// it also reveals tables from another disk.
pub const OWNER: &[u8] = &[NOTE, b'o', b'w', b'n', b'e', b'r'];

/// The engine key of the note holding the [floor](crate::node::replica::floor).
pub const FLOOR: &[u8] = &[NOTE, b'f', b'l', b'o', b'o', b'r'];

/// The engine key of the note holding the highest series that this node may have reported as
/// [compared](crate::node::repair::tombstones).
pub const COMPARED: &[u8] = &[NOTE, b'c', b'o', b'm', b'p', b'a', b'r', b'e', b'd'];

/// The engine key of the note holding the highest ballot of any register whose tombstone has been removed.
pub const SWEPT_BALLOT: &[u8] = &[NOTE, b'b', b'a', b'l', b'l', b'o', b't'];

/// The engine key of the note holding the highest floor among the replicas that have sent slots to this node.
pub const SWEPT_SERIES: &[u8] = &[NOTE, b's', b'w', b'e', b'p', b't'];

/// The engine key of the note holding the [fence](crate::node::replica::fence).
pub const FENCE: &[u8] = &[NOTE, b'f', b'e', b'n', b'c', b'e'];

/// The engine key of the note listing this node's latest [generations](crate::node::cluster::witness).
pub const RUNS: &[u8] = &[NOTE, b'r', b'u', b'n', b's'];

/// The engine key of the note holding the latest series that this node has begun for a sweep.
pub const SERIES: &[u8] = &[NOTE, b's', b'e', b'r', b'i', b'e', b's'];

/// The engine key of the note recording that the indexes have to be [rebuilt](crate::node::repair::reindex).
pub const REINDEX: &[u8] = &[NOTE, b'i', b'n', b'd', b'e', b'x'];

/// The engine key of the note listing the [leavers](crate::node::repair::leavers).
pub const LEAVERS: &[u8] = &[NOTE, b'l', b'e', b'f', b't'];

/// The engine key of the note naming the [sweep](crate::node::repair::tombstones) whose tombstones are yet to be
/// removed, and when this node completed it.
pub const REMOVAL: &[u8] = &[NOTE, b'd', b'u', b'e'];

/// The key prefixes of the two journals that hold the [Merkle trees](crate::node::replica::saved_trees).
pub const TREES: [&[u8]; 2] = [&[NOTE, b't', 0], &[NOTE, b't', 1]];

const MARK: u8 = b'k';
const MEMBER: u8 = b'm';

/// Returns the engine key for the latest mark that a member has reported.
pub fn mark_key(node: NodeId) -> Vec<u8> {
    [&[NOTE, MARK][..], &node.0.to_be_bytes()].concat()
}

/// Returns the engine key range for all marks.
pub fn marks_range() -> (Vec<u8>, Vec<u8>) {
    (alloc::vec![NOTE, MARK], alloc::vec![NOTE, MARK + 1])
}

/// Returns the engine key for a member's description.
pub fn member_key(node: NodeId) -> [u8; 10] {
    let mut engine_key = [0; 10];
    (engine_key[0], engine_key[1]) = (NOTE, MEMBER);
    engine_key[2..].copy_from_slice(&node.0.to_be_bytes());
    engine_key
}

/// Returns the engine key range for all member descriptions.
pub fn members_range() -> (Vec<u8>, Vec<u8>) {
    (alloc::vec![NOTE, MEMBER], alloc::vec![NOTE, MEMBER + 1])
}

/// Appends to `buffer` the engine key for the data of `key` in `slot`.
pub fn data_key(slot: Slot, key: &[u8], buffer: &mut Vec<u8>) {
    buffer.push(DATA);
    buffer.extend_from_slice(&slot.0.to_be_bytes());
    buffer.extend_from_slice(key);
}

/// Returns the engine key range for one slot's data.
pub fn slot_range(slot: Slot) -> (Vec<u8>, Vec<u8>) {
    let start = |slot: u16| [&[DATA][..], &slot.to_be_bytes()].concat();
    match slot.0.checked_add(1) {
        Some(next) => (start(slot.0), start(next)),
        None => (start(slot.0), alloc::vec![HINT]),
    }
}

/// Returns the engine key range for the data of all slots.
pub fn data_range() -> (Vec<u8>, Vec<u8>) {
    (alloc::vec![DATA], alloc::vec![HINT])
}

/// Returns the engine key range for all promises.
pub fn promises_range() -> (Vec<u8>, Vec<u8>) {
    (alloc::vec![PROMISE], alloc::vec![PROMISE + 1])
}

/// Parses an engine key in the data range into its slot and key. Returns `None` for any other engine key.
pub fn parse_data_key(engine_key: &[u8]) -> Option<(Slot, &[u8])> {
    match engine_key {
        [DATA, high, low, key @ ..] => Some((Slot(u16::from_be_bytes([*high, *low])), key)),
        _ => None,
    }
}

/// Returns the data range covered by the engine keys `first..=last`, or `None` if that range cannot contain any data.
pub fn part(first: &[u8], last: &[u8]) -> Option<Part> {
    let end = (Slot(SLOTS), Bytes::default());
    let from = match parse_data_key(first) {
        Some((slot, key)) => (slot, Bytes::new(key)),
        None if *first < [DATA, 0, 0][..] => (Slot(0), Bytes::default()),
        None => return None,
    };
    let to = match parse_data_key(last) {
        // Appending a zero byte to a key yields its immediate successor.
        Some((slot, key)) => (slot, Bytes::from([key, &[0]].concat())),
        None if *last < [DATA, 0, 0][..] => return None,
        None => end.clone(),
    };
    let to = to.min(end);
    (from < to).then_some(Part { from, to })
}

/// Returns the engine key of a position in the keyspace, for use as a scan bound.
pub fn place(place: &Place) -> Vec<u8> {
    let mut engine_key = Vec::with_capacity(place.1.len() + 3);
    data_key(place.0, &place.1, &mut engine_key);
    engine_key
}

/// Returns the engine entry for a key's siblings: the engine key and the encoded value.
pub fn entry(key: &[u8], siblings: &Siblings) -> (Bytes, Bytes) {
    let mut value = Vec::new();
    encode_value(siblings, &mut value);
    (Bytes::from(place(&(slot_of(key), Bytes::new(key)))), Bytes::from(value))
}

/// Appends to `buffer` the engine key of the hint for `target` and `key`.
pub fn hint_key(target: NodeId, key: &[u8], buffer: &mut Vec<u8>) {
    buffer.push(HINT);
    buffer.extend_from_slice(&target.0.to_be_bytes());
    buffer.extend_from_slice(key);
}

/// Returns the engine key range for all hints.
pub fn hint_range() -> (Vec<u8>, Vec<u8>) {
    (alloc::vec![HINT], alloc::vec![NOTE])
}

/// Parses an engine key in the hint range into its target and key. Returns `None` for any other engine key.
pub fn parse_hint_key(engine_key: &[u8]) -> Option<(NodeId, &[u8])> {
    let (&HINT, rest) = engine_key.split_first()? else { return None };
    let (target, key) = rest.split_first_chunk::<8>()?;
    Some((NodeId(u64::from_be_bytes(*target)), key))
}

/// Returns the engine key of an expiry index entry.
pub fn expiry_key(until: WallTime, key: &[u8]) -> Vec<u8> {
    [&[EXPIRY][..], &until.0.to_be_bytes(), key].concat()
}

/// Parses an expiry index entry into its expiry time and key. Returns `None` for any other engine key.
pub fn parse_expiry_key(engine_key: &[u8]) -> Option<(WallTime, &[u8])> {
    let (&EXPIRY, rest) = engine_key.split_first()? else { return None };
    let (until, key) = rest.split_first_chunk::<8>()?;
    Some((WallTime(u64::from_be_bytes(*until)), key))
}

/// Appends to `buffer` the engine key of an entry in the deleted-key index.
pub fn deleted_key(key: &[u8], buffer: &mut Vec<u8>) {
    buffer.push(DELETED);
    buffer.extend_from_slice(key);
}

/// Returns the engine key range for the entire deleted-key index.
pub fn deleted_range() -> (Vec<u8>, Vec<u8>) {
    (alloc::vec![DELETED], alloc::vec![DELETED + 1])
}

/// Extracts the key from an entry in the deleted-key index. Returns `None` for any other engine key.
pub fn parse_deleted_key(engine_key: &[u8]) -> Option<&[u8]> {
    engine_key.split_first().filter(|(kind, _)| **kind == DELETED).map(|(_, key)| key)
}

/// Appends to `buffer` the engine key of the promise for register `key`.
pub fn promise_key(key: &[u8], buffer: &mut Vec<u8>) {
    buffer.push(PROMISE);
    buffer.extend_from_slice(key);
}

/// Extracts the key from the engine key of a promise. Returns `None` for any other engine key.
pub fn parse_promise_key(engine_key: &[u8]) -> Option<&[u8]> {
    engine_key.strip_prefix(&[PROMISE])
}

/// Returns whether the engine keys `first..=last` can include an index entry or the [`REINDEX`] note.
pub fn touches_indexes(first: &[u8], last: &[u8]) -> bool {
    (first..=last).contains(&REINDEX) || *first < [PROMISE][..] && *last >= [EXPIRY][..]
}

/// Appends the format version and the encoded value to `buffer`.
pub fn encode_value<T: Encode>(value: &T, buffer: &mut Vec<u8>) {
    buffer.push(FORMAT);
    codec::encode_into(value, buffer);
}

/// Decodes a value produced by [`encode_value`]. The result may borrow from `bytes`.
pub fn decode_value<'a, T: BorrowDecode<'a, ()>>(bytes: &'a [u8]) -> Result<T, Malformed> {
    match bytes.split_first() {
        Some((&FORMAT, body)) => codec::decode_borrowed(body),
        _ => Err(Malformed),
    }
}

/// Decodes only the clock of stored siblings, which is their first field.
pub fn decode_clock(bytes: &[u8]) -> Result<Clock, Malformed> {
    codec::decode_prefix(bytes.strip_prefix(&[FORMAT]).ok_or(Malformed)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_decoded_without_the_rest_of_the_siblings() {
        let siblings = crate::node::testing::written("value");
        assert_eq!(decode_clock(&entry(b"k", &siblings).1).as_ref(), Ok(siblings.clock()));
    }

    #[test]
    fn engine_keys_round_trip_and_fall_within_their_ranges() {
        for slot in [Slot(0), Slot(255), Slot(256), Slot(u16::MAX)] {
            let mut key = Vec::new();
            data_key(slot, b"k", &mut key);
            assert_eq!(parse_data_key(&key), Some((slot, &b"k"[..])));
            let ((from, to), (all_from, all_to)) = (slot_range(slot), data_range());
            assert!(from <= key && key < to && all_from <= key && key < all_to);
        }
        let mut key = Vec::new();
        hint_key(NodeId(7), b"k", &mut key);
        assert_eq!(parse_hint_key(&key), Some((NodeId(7), &b"k"[..])));
        assert!(hint_range().0 <= key && key < hint_range().1);
        assert_eq!(parse_data_key(&key), None);
    }

    #[test]
    fn an_engine_key_range_maps_to_the_data_range_it_covers() {
        let key = |slot: u16, key: &str| place(&(Slot(slot), Bytes::from(key)));
        let of = |first: &[u8], last: &[u8]| part(first, last).map(|part| (part.from, part.to));
        let at = |slot: u16, key: &str| (Slot(slot), Bytes::from(key));
        assert_eq!(of(&key(3, "a"), &key(9, "b")), Some((at(3, "a"), at(9, "b\0"))));
        assert_eq!(of(&[], &key(9, "b")), Some((at(0, ""), at(9, "b\0"))));
        assert_eq!(of(&key(3, "a"), SENT), Some((at(3, "a"), at(SLOTS, ""))));
        assert_eq!(of(&hint_range().0, SENT), None);
        // The data range contains every slot and nothing else.
        let all = part(&data_range().0, &data_range().1).expect("the range contains data");
        assert!(all.is_well_formed() && all.slots().count() == usize::from(SLOTS));
        assert_eq!(
            part(&key(3, "a"), &key(3, "a")).expect("the range contains a key").slots().collect::<Vec<_>>(),
            [Slot(3)]
        );
    }

    #[test]
    fn a_value_in_a_different_format_is_rejected() {
        let mut bytes = Vec::new();
        encode_value(&7u64, &mut bytes);
        assert_eq!(decode_value::<u64>(&bytes), Ok(7));
        bytes[0] += 1;
        assert_eq!(decode_value::<u64>(&bytes), Err(Malformed));
        assert_eq!(decode_value::<u64>(&[]), Err(Malformed));
    }
}
