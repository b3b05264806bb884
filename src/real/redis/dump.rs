//! The format in which Redis serialises a value for `DUMP`, `RESTORE` and `MIGRATE`.
//!
//! A payload consists of a type byte, the value as it would appear in an RDB file, a version and a checksum.

pub mod input;
mod packed;

use std::vec;
use std::vec::Vec;

use crc::{CRC_64_REDIS, Crc};

use crate::base::bytes::Bytes;
use crate::causal::types::part::OVERHEAD;
use crate::causal::types::view::{Leaf, integer};
use crate::real::redis::held::{Content, text_of};
use input::{Flaw, Input, Strings};

const STRING: u8 = 0;
const SET: u8 = 2;
const HASH: u8 = 4;
const SET_INTSET: u8 = 11;
const HASH_ZIPLIST: u8 = 13;
const HASH_LISTPACK: u8 = 16;
const SET_LISTPACK: u8 = 20;
/// The version of Redis 2.6, which introduced `RESTORE`. Every later server accepts it.
const VERSION: u16 = 6;
/// The length of the longest integer, `i64::MIN`.
const DIGITS_MAX: usize = 20;

static CRC: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);

/// Returns the payload for a value, or `None` if Redis has no such value, as with a hash that contains a set.
pub fn encode(content: &Content) -> Option<Vec<u8>> {
    let (kind, count, strings) = match content {
        Content::Nothing => return None,
        Content::Text(text) => (STRING, None, vec![text.clone()]),
        Content::Set(members) => (SET, Some(members.len()), members.clone()),
        Content::Map(fields) if !fields.is_sorted_by(|one, next| one.0 < next.0) => return None,
        Content::Map(fields) => {
            let strings = fields.iter().flat_map(|(name, leaf)| [Some(name.clone()), text_of(leaf)]);
            (HASH, Some(fields.len()), strings.collect::<Option<_>>()?)
        }
    };
    let mut body = vec![kind];
    if let Some(count) = count {
        put_length(&mut body, count);
    }
    for string in strings {
        put_length(&mut body, string.len());
        body.extend_from_slice(&string);
    }
    Some(seal(body))
}

fn put_length(out: &mut Vec<u8>, length: usize) {
    match length {
        0..0x40 => out.push(length as u8),
        0x40..0x4000 => out.extend((0x4000 | length as u16).to_be_bytes()),
        _ => out.extend([0x80].into_iter().chain((length as u32).to_be_bytes())),
    }
}

fn seal(mut body: Vec<u8>) -> Vec<u8> {
    body.extend(VERSION.to_le_bytes());
    body.extend(CRC.checksum(&body).to_le_bytes());
    body
}

/// Returns the value in a payload. Stops as soon as the value exceeds `max` bytes, because compression can hide a huge
/// value in a short payload.
///
/// The version is ignored: Redis and Valkey give each new encoding its own type byte.
pub fn decode(payload: &[u8], max: usize) -> Result<Content, Flaw> {
    let mut input = match payload.split_last_chunk() {
        Some((covered @ [body @ .., _, _], sum)) if CRC.checksum(covered).to_le_bytes() == *sum => {
            Input(body)
        }
        _ => return Err(Flaw::Checksum),
    };
    let content = match input.byte()? {
        STRING => Content::Text(input.string(max)?),
        SET => set(input.strings(max, 1)?, max)?,
        HASH => hash(input.strings(max, 2)?, max)?,
        SET_INTSET => set(packed::intset(&input.string(max)?)?, max)?,
        SET_LISTPACK => set(packed::listpack(&input.string(max)?)?, max)?,
        HASH_LISTPACK => hash(packed::listpack(&input.string(max)?)?, max)?,
        HASH_ZIPLIST => hash(packed::ziplist(&input.string(max)?)?, max)?,
        1 | 10 | 14 | 18 => return Err(Flaw::Unsupported("a list")),
        3 | 5 | 12 | 17 => return Err(Flaw::Unsupported("a sorted set")),
        15 | 19 | 21 => return Err(Flaw::Unsupported("a stream")),
        22..=25 => return Err(Flaw::Unsupported("a hash whose fields expire")),
        _ => return Err(Flaw::Unsupported("this type of value")),
    };
    if input.0.is_empty() { Ok(content) } else { Err(Flaw::Malformed) }
}

fn set(strings: impl Strings, max: usize) -> Result<Content, Flaw> {
    Ok(Content::Set(elements(strings, max)?.into_iter().map(|[member]| member).collect()))
}

/// Returns a hash. If it is too large as text, its integers become counters, whose digits take up no room. Otherwise,
/// a large hash of counters could be dumped but not restored.
fn hash(strings: impl Strings, max: usize) -> Result<Content, Flaw> {
    let fields = elements(strings, max + max / OVERHEAD * DIGITS_MAX)?;
    let mut size: usize = fields.iter().map(|[name, value]| OVERHEAD + name.len() + value.len()).sum();
    let is_large = size > max;
    let leaf = |[name, value]: [Bytes; 2]| match integer(&value).filter(|_| is_large) {
        Some(number) => {
            size -= value.len();
            (name, Leaf::Counter(number))
        }
        None => (name, Leaf::Register(value)),
    };
    let fields = fields.into_iter().map(leaf).collect();
    if size <= max { Ok(Content::Map(fields)) } else { Err(Flaw::TooLarge) }
}

/// Groups strings into elements and sorts those. The first string of an element is its name, which must be unique.
fn elements<const N: usize>(strings: impl Strings, mut room: usize) -> Result<Vec<[Bytes; N]>, Flaw> {
    let mut all = Vec::new();
    for string in strings {
        let string = string?;
        room = room.checked_sub(string.len() + OVERHEAD / N).ok_or(Flaw::TooLarge)?;
        all.push(string);
    }
    let (elements @ [_, ..], []) = all.as_chunks_mut::<N>() else { return Err(Flaw::Malformed) };
    elements.sort_unstable();
    elements.is_sorted_by(|one, next| one[0] < next[0]).then(|| elements.to_vec()).ok_or(Flaw::Malformed)
}

#[cfg(test)]
mod tests;
