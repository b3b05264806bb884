//! Cursors for `SCAN`.
//!
//! A cursor is a number that any node can interpret, so nodes keep no state between calls. The cursor encodes the slot
//! where the next call starts and how much of that slot has already been returned. A call normally returns whole slots.
//! However, a slot may be too large for a single call, because all keys with the same hash tag map to the same slot.
//! Such a slot is returned in hash order, and the cursor holds the lowest hash whose keys have not been returned yet.

use std::collections::BTreeMap;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::checksum;
use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::causal::types::part::Holds;
use crate::node::listing::{Listed, PAGE_MAX};
use crate::real::redis::handle::Handle;
use crate::repair::refetch::Place;
use crate::ring::token::slot_of;

/// A key and its type.
pub type Entry = (Bytes, Holds);

/// The number of cursor bits reserved for the hash. A cursor is limited to 53 bits in total, because JavaScript clients
/// lose precision on larger integers.
const HASH_BITS: u32 = 53 - SLOTS.ilog2();
/// Slots with up to this many keys are never split, even if the client asked for fewer keys.
const WHOLE_MAX: usize = 5000;
/// The minimum number of keys that a call requests per page. With the Redis default of 10 keys per page, a scan would
/// need many requests to other nodes.
const PAGE_MIN: u16 = 100;
/// The maximum number of pages fetched per call, regardless of how few keys they contain.
const PAGES_MAX: u32 = 16;

/// The starting position of a scan call: a slot, and the lowest key hash to return from that slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    slot: u16,
    hash: u64,
}

impl Cursor {
    /// Parses a cursor. As in Redis, a negative number is valid and wraps around. A number larger than any valid cursor
    /// points past the last key.
    pub fn parse(word: &[u8]) -> Result<Cursor, String> {
        let (is_negative, digits) = word.strip_prefix(b"-").map_or((false, word), |digits| (true, digits));
        let number = str::from_utf8(digits).ok().filter(|digits| !is_negative || !digits.starts_with('+'));
        let number: u64 = number.and_then(|digits| digits.parse().ok()).ok_or("ERR invalid cursor")?;
        let number = if is_negative { number.wrapping_neg() } else { number };
        Ok(match u16::try_from(number >> HASH_BITS) {
            Ok(slot) if slot < SLOTS => Cursor { slot, hash: number & ((1 << HASH_BITS) - 1) },
            _ => Cursor { slot: SLOTS, hash: 0 },
        })
    }

    pub fn number(self) -> u64 {
        (u64::from(self.slot) << HASH_BITS) | self.hash
    }

    fn at(slot: Slot) -> Cursor {
        Cursor { slot: slot.0, hash: 0 }
    }
}

fn hash_of(key: &[u8]) -> u64 {
    checksum(0, key) >> (u64::BITS - HASH_BITS)
}

/// Returns about `count` keys from `cursor` onwards, and the cursor for the next call. There is no next cursor once the
/// scan is complete.
pub async fn next(
    node: &Handle,
    cursor: Cursor,
    count: usize,
) -> Result<(Vec<Entry>, Option<Cursor>), String> {
    if cursor.slot == SLOTS {
        return Ok((Vec::new(), None));
    }
    if cursor.hash > 0 {
        return part_of_slot(node, cursor, count).await;
    }
    let size = u16::try_from(count).unwrap_or(PAGE_MAX).clamp(PAGE_MIN, PAGE_MAX);
    let mut found: Vec<Entry> = Vec::new();
    let mut from: Place = (Slot(cursor.slot), Bytes::default());
    for page in 1.. {
        let Listed { keys, next, .. } = node.list(from, size).await?;
        node.keep(keys.iter().map(|(key, _)| key))?;
        found.extend(keys);
        let Some(place) = next else { return Ok((found, None)) };
        // If the pages cover only part of a slot, that slot is deferred to the next call.
        let whole = found.partition_point(|(key, _)| slot_of(key) < place.0);
        if whole >= count || found.len() - whole > WHOLE_MAX || page == PAGES_MAX {
            if place.0.0 == cursor.slot {
                return part_of_slot(node, cursor, count).await;
            }
            found.truncate(whole);
            return Ok((found, Some(Cursor::at(place.0))));
        }
        from = place;
    }
    unreachable!("the loop exits after PAGES_MAX pages")
}

/// Returns up to `max` keys that satisfy `is_wanted`, and whether the list is complete.
pub async fn all(
    node: &Handle,
    max: usize,
    is_wanted: impl Fn(&Entry) -> bool,
) -> Result<(Vec<Entry>, bool), String> {
    let mut found = Vec::new();
    let mut from = Some((Slot(0), Bytes::default()));
    while let Some(place) = from.filter(|_| found.len() <= max) {
        let Listed { mut keys, next, .. } = node.list(place, PAGE_MAX).await?;
        keys.retain(&is_wanted);
        node.keep(keys.iter().map(|(key, _)| key))?;
        found.extend(keys);
        from = next;
    }
    let is_all = found.len() <= max;
    found.truncate(max);
    Ok((found, is_all))
}

/// Returns keys from the current slot in hash order, starting at `cursor`, along with the next cursor.
async fn part_of_slot(
    node: &Handle,
    cursor: Cursor,
    count: usize,
) -> Result<(Vec<Entry>, Option<Cursor>), String> {
    let max = count.max(WHOLE_MAX);
    let mut lowest: BTreeMap<u64, Vec<Entry>> = BTreeMap::new();
    let (mut kept, mut dropped) = (0, None::<u64>);
    let mut from: Option<Place> = Some((Slot(cursor.slot), Bytes::default()));
    while let Some(place) = from.filter(|(slot, _)| slot.0 == cursor.slot) {
        let Listed { keys, next, .. } = node.list(place, PAGE_MAX).await?;
        for entry in keys.into_iter().filter(|(key, _)| slot_of(key).0 == cursor.slot) {
            let hash = hash_of(&entry.0);
            if hash >= cursor.hash && dropped.is_none_or(|dropped| hash < dropped) {
                // Once the list is full, each new key replaces another.
                node.keep(dropped.is_none().then_some(&entry.0))?;
                lowest.entry(hash).or_default().push(entry);
                kept += 1;
            }
            if kept > max
                && let Some((hash, last)) = lowest.pop_last()
            {
                (kept, dropped) = (kept - last.len(), Some(hash));
            }
        }
        from = next;
    }
    let next = match dropped {
        Some(hash) => Some(Cursor { slot: cursor.slot, hash }),
        None if cursor.slot + 1 < SLOTS => Some(Cursor::at(Slot(cursor.slot + 1))),
        None => None,
    };
    Ok((lowest.into_values().flatten().collect(), next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::string::ToString;

    /// Regression: node-redis 4 parses cursors as JavaScript numbers, so large cursors were rounded and the scan never
    /// finished.
    #[test]
    fn every_cursor_is_exactly_representable_in_javascript() {
        let last = Cursor { slot: SLOTS - 1, hash: (1 << HASH_BITS) - 1 };
        assert!(last.number() < 1 << 53);
        assert_eq!(Cursor::parse(last.number().to_string().as_bytes()), Ok(last));
    }

    #[test]
    fn an_out_of_range_cursor_is_past_the_last_key() {
        let end = Cursor { slot: SLOTS, hash: 0 };
        for number in [&(1_u64 << 53).to_string(), "-1", "18446744073709551615"] {
            assert_eq!(Cursor::parse(number.as_bytes()), Ok(end), "{number}");
        }
        assert_eq!(Cursor::parse(b"+5"), Cursor::parse(b"5"));
        for wrong in ["", "-", "--1", "-+1", "++1", "x", "1x", " 1", "18446744073709551616"] {
            assert!(Cursor::parse(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
