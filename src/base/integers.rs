//! Variable-length integers, in the format of the [`codec`](crate::base::codec). Clocks consist of nothing else, and
//! every request encodes and decodes several clocks, so they bypass the general-purpose encoder.

use alloc::vec::Vec;

use crate::base::limits::DECODE_LIMIT;

/// An integer below `TWO_BYTES` takes a single byte. Any other integer is prefixed with one of these markers.
const TWO_BYTES: u8 = 251;
const FOUR_BYTES: u8 = 252;
const EIGHT_BYTES: u8 = 253;
/// The longest encoding of an integer, in bytes.
const LONGEST: usize = 9;

/// Collects encoded integers. The first few hundred bytes need no allocation.
pub struct IntegerWriter {
    earlier: Vec<u8>,
    /// An integer fits at every offset that `len` can hold, so no write needs a bounds check.
    latest: [u8; u8::MAX as usize + LONGEST],
    len: u8,
}

impl Default for IntegerWriter {
    #[inline(always)]
    fn default() -> IntegerWriter {
        IntegerWriter { earlier: Vec::new(), latest: [0; _], len: 0 }
    }
}

impl IntegerWriter {
    #[inline(always)]
    pub fn put<const K: usize>(&mut self, integers: [u64; K]) {
        const { assert!(K * LONGEST <= u8::MAX as usize) };
        if usize::from(self.len) + K * LONGEST > u8::MAX.into() {
            self.spill();
        }
        let mut len = self.len;
        for integer in integers {
            let (first, more) = match integer {
                _ if integer < TWO_BYTES.into() => (integer as u8, 0),
                ..=0xffff => (TWO_BYTES, 2),
                0x1_0000..=0xffff_ffff => (FOUR_BYTES, 4),
                _ => (EIGHT_BYTES, 8),
            };
            let at = usize::from(len);
            self.latest[at] = first;
            self.latest[at + 1..at + LONGEST].copy_from_slice(&integer.to_le_bytes());
            len += 1 + more;
        }
        self.len = len;
    }

    #[cold]
    fn spill(&mut self) {
        self.earlier.extend_from_slice(&self.latest[..self.len.into()]);
        self.len = 0;
    }

    /// Returns the encoding in two consecutive parts.
    #[inline(always)]
    pub fn bytes(&self) -> (&[u8], &[u8]) {
        (&self.earlier, &self.latest[..self.len.into()])
    }
}

/// Parses integers in place. Each function returns `None` if the input is malformed.
pub struct IntegerReader<'a> {
    bytes: &'a [u8],
    allocated: usize,
}

impl<'a> IntegerReader<'a> {
    #[inline(always)]
    pub fn new(bytes: &'a [u8]) -> IntegerReader<'a> {
        IntegerReader { bytes, allocated: 0 }
    }

    #[inline(always)]
    pub fn integer(&mut self) -> Option<u64> {
        Some(match self.take()? {
            [small @ ..TWO_BYTES] => small.into(),
            [TWO_BYTES] => u16::from_le_bytes(self.take()?).into(),
            [FOUR_BYTES] => u32::from_le_bytes(self.take()?).into(),
            [EIGHT_BYTES] => u64::from_le_bytes(self.take()?),
            _ => return None,
        })
    }

    /// Reads the length of a list of `T`. Rejects a length that exceeds the input or [`DECODE_LIMIT`], so the caller
    /// may allocate the list.
    #[inline(always)]
    pub fn length<T>(&mut self) -> Option<usize> {
        let len = usize::try_from(self.integer()?).ok().filter(|&len| len <= self.bytes.len())?;
        self.allocated = self.allocated.saturating_add(len.saturating_mul(size_of::<T>()));
        (self.allocated <= DECODE_LIMIT).then_some(len)
    }

    #[inline(always)]
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.bytes.split_first_chunk()?;
        self.bytes = rest;
        Some(*taken)
    }

    /// Returns the number of bytes that have not been read.
    #[inline(always)]
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the memory that the lists read so far need, in bytes.
    #[inline(always)]
    pub fn allocated(&self) -> usize {
        self.allocated
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::codec::encode;

    #[test]
    fn a_long_run_of_integers_keeps_its_order() {
        let integers: Vec<u64> = (0..200).map(|number| u64::MAX >> (number % 64)).collect();
        let mut writer = IntegerWriter::default();
        writer.put([integers.len() as u64]);
        integers.as_chunks::<5>().0.iter().for_each(|&five| writer.put(five));
        let (earlier, latest) = writer.bytes();
        assert_eq!([earlier, latest].concat(), encode(&integers));
    }

    #[test]
    fn a_list_cannot_be_longer_than_the_input_or_the_limit() {
        let with_padding = |len: usize, padding| [encode(&len), alloc::vec![0; padding]].concat();
        assert_eq!(IntegerReader::new(&with_padding(3, 3)).length::<u64>(), Some(3));
        assert_eq!(IntegerReader::new(&with_padding(4, 3)).length::<u64>(), None);
        let most = DECODE_LIMIT / 1024;
        assert_eq!(IntegerReader::new(&with_padding(most, most)).length::<[u8; 1024]>(), Some(most));
        assert_eq!(IntegerReader::new(&with_padding(most + 1, most + 1)).length::<[u8; 1024]>(), None);
    }
}
