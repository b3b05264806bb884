//! The encodings in which Redis packs a small set or hash into a single string.

use super::input::{Flaw, Input, Strings, decimal};
use crate::base::bytes::Bytes;

const END: u8 = 0xff;

/// Decodes an array of integers that all have the same width.
pub fn intset(bytes: &[u8]) -> Result<impl Strings, Flaw> {
    let mut input = Input(bytes);
    let (width, count) = (input.little_endian(4)?, input.little_endian(4)?);
    if ![2, 4, 8].contains(&width) || count.checked_mul(width) != Some(input.0.len()) {
        return Err(Flaw::Malformed);
    }
    Ok((0..count).map(move |_| input.integer(width)))
}

/// Decodes the encoding of Redis 7 and later, in which each entry ends with its own length.
pub fn listpack(bytes: &[u8]) -> Result<impl Strings, Flaw> {
    entries(bytes, 2, |input| {
        let before = input.0.len();
        let entry = listpack_entry(input)?;
        let length = before - input.0.len();
        // The length takes one byte per seven bits. At the boundaries, some servers add a leading zero.
        let padding = usize::from(input.0.first() == Some(&0));
        input.take(padding + length.ilog2() as usize / 7 + 1)?;
        Ok(entry)
    })
}

fn listpack_entry(input: &mut Input<'_>) -> Result<Bytes, Flaw> {
    let first = input.byte()?;
    let length = match first {
        0x00..0x80 => return Ok(decimal(first.into())),
        0x80..0xc0 => usize::from(first & 0x3f),
        // The shifts extend the sign of a 13-bit integer.
        0xc0..0xe0 => return Ok(decimal((i16::from_be_bytes([first, input.byte()?]) << 3 >> 3).into())),
        0xe0..0xf0 => input.big_endian(first & 0x0f, 1)?,
        0xf0 => input.little_endian(4)?,
        0xf1..=0xf4 => return input.integer([2, 3, 4, 8][usize::from(first - 0xf1)]),
        _ => return Err(Flaw::Malformed),
    };
    input.take(length).map(Bytes::new)
}

/// Decodes the encoding of Redis 6 and earlier, in which each entry begins with the length of the previous one.
pub fn ziplist(bytes: &[u8]) -> Result<impl Strings, Flaw> {
    entries(bytes, 6, |input| {
        if input.byte()? == 0xfe {
            input.take(4)?;
        }
        match input.byte()? {
            0xfe => input.integer(1),
            0xc0 => input.integer(2),
            0xf0 => input.integer(3),
            0xd0 => input.integer(4),
            0xe0 => input.integer(8),
            first @ 0xf1..=0xfd => Ok(decimal((first - 0xf1).into())),
            first => input.length_after(first).and_then(|length| input.take(length)).map(Bytes::new),
        }
    })
}

/// Decodes a list that consists of its total length, `header` more bytes, its entries and an end marker.
fn entries(
    bytes: &[u8],
    header: usize,
    entry: fn(&mut Input<'_>) -> Result<Bytes, Flaw>,
) -> Result<impl Strings, Flaw> {
    let mut input = Input(bytes.strip_suffix(&[END]).ok_or(Flaw::Malformed)?);
    if input.little_endian(4)? != bytes.len() {
        return Err(Flaw::Malformed);
    }
    input.take(header)?;
    Ok(core::iter::from_fn(move || (!input.0.is_empty()).then(|| entry(&mut input))))
}
