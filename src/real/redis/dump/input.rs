//! [`Input`]: reads the numbers and strings of a payload.

use std::string::ToString;
use std::vec::Vec;

use crate::base::bytes::Bytes;

/// The reason why a payload cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    Checksum,
    Malformed,
    TooLarge,
    /// The store has no equivalent of this kind of value.
    Unsupported(&'static str),
}

/// A sequence of strings that is decoded on demand.
pub trait Strings: Iterator<Item = Result<Bytes, Flaw>> {}

impl<I: Iterator<Item = Result<Bytes, Flaw>>> Strings for I {}

/// The bytes that have not been read yet.
#[derive(Debug)]
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], Flaw> {
        self.0.split_off(..length).ok_or(Flaw::Malformed)
    }

    pub fn byte(&mut self) -> Result<u8, Flaw> {
        Ok(self.take(1)?[0])
    }

    /// Reads the last `width` bytes of a big-endian number that begins with the bits in `high`.
    pub fn big_endian(&mut self, high: u8, width: usize) -> Result<usize, Flaw> {
        Ok(self.take(width)?.iter().fold(high.into(), |number, &byte| number << 8 | usize::from(byte)))
    }

    pub fn little_endian(&mut self, width: usize) -> Result<usize, Flaw> {
        Ok(self.take(width)?.iter().rfold(0, |number, &byte| number << 8 | usize::from(byte)))
    }

    /// Reads a signed little-endian integer of 1 to 8 bytes, and returns it as text.
    pub fn integer(&mut self, width: usize) -> Result<Bytes, Flaw> {
        let mut bytes = [0; 8];
        bytes[8 - width..].copy_from_slice(self.take(width)?);
        Ok(decimal(i64::from_le_bytes(bytes) >> (64 - 8 * width)))
    }

    /// Reads the rest of a length whose `first` byte has been read.
    pub fn length_after(&mut self, first: u8) -> Result<usize, Flaw> {
        match first {
            0x00..0x80 => self.big_endian(first & 0x3f, (first >> 6).into()),
            0x80 => self.big_endian(0, 4),
            0x81 => self.big_endian(0, 8),
            _ => Err(Flaw::Malformed),
        }
    }

    fn length(&mut self) -> Result<usize, Flaw> {
        self.byte().and_then(|first| self.length_after(first))
    }

    /// Reads a string. A compressed one may expand to at most `max` bytes.
    pub fn string(&mut self, max: usize) -> Result<Bytes, Flaw> {
        match self.byte()? {
            first @ 0xc0..=0xc2 => self.integer(1 << (first & 3)),
            0xc3 => match (self.length()?, self.length()?) {
                (_, length) if length > max => Err(Flaw::TooLarge),
                (compressed, length) => Input(self.take(compressed)?).decompress(length),
            },
            first => self.length_after(first).and_then(|length| self.take(length)).map(Bytes::new),
        }
    }

    /// Reads a count, and then that many elements of `each` strings.
    pub fn strings(&mut self, max: usize, each: usize) -> Result<impl Strings, Flaw> {
        Ok((0..self.length()?.saturating_mul(each)).map(move |_| self.string(max)))
    }

    /// Decodes LZF, which consists of literal runs and references to earlier output. (The `lzf` crate is deprecated.)
    fn decompress(mut self, length: usize) -> Result<Bytes, Flaw> {
        let mut out = Vec::with_capacity(length);
        while out.len() < length {
            let control = self.byte()?;
            if control < 0x20 {
                out.extend_from_slice(self.take(usize::from(control) + 1)?);
                continue;
            }
            let extension = if control >> 5 == 7 { self.byte()? } else { 0 };
            let count = 2 + usize::from(control >> 5) + usize::from(extension);
            let start =
                out.len().checked_sub(self.big_endian(control & 0x1f, 1)? + 1).ok_or(Flaw::Malformed)?;
            // A reference may overlap the bytes that it produces.
            (start..start + count).for_each(|at| out.push(out[at]));
        }
        if out.len() == length && self.0.is_empty() { Ok(out.into()) } else { Err(Flaw::Malformed) }
    }
}

pub fn decimal(number: i64) -> Bytes {
    number.to_string().as_str().into()
}
