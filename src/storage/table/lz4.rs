//! A decoder for the LZ4 block format.
//!
//! `lz4_flex` handles compression, but its decoder takes more than twice as long for overlapping matches. Runs of
//! repeated bytes, such as padding, produce such matches, which then dominate the decoding time.
//!
//! ```text
//! sequence: token u8 | more literal length | literals | offset u16 | more match length
//! ```
//!
//! The token holds the number of literals in its high nibble and the match length in its low nibble. The last sequence
//! ends after its literals.

/// A token nibble with this value indicates that more length bytes follow.
const CONTINUED: u8 = 15;
const MATCH_MIN: usize = 4;
/// Literals and matches of up to this many bytes use a faster, fixed-length copy. Later sequences overwrite the excess
/// bytes.
const SHORT: usize = 32;

/// Decodes `input` into `output`. Returns `None` if the input is malformed or does not fill the output exactly.
pub fn decompress(mut input: &[u8], output: &mut [u8]) -> Option<()> {
    let mut at = 0;
    loop {
        let token = *input.split_off_first()?;
        let len = length(token >> 4, &mut input)?;
        let room = output.get_mut(at..)?;
        match (input.first_chunk::<SHORT>(), room.first_chunk_mut()) {
            (Some(from), Some(to)) if len <= SHORT => *to = *from,
            _ => room.get_mut(..len)?.copy_from_slice(input.get(..len)?),
        }
        (at, input) = (at + len, input.get(len..)?);
        if input.is_empty() {
            return (at == output.len()).then_some(());
        }

        let (offset, rest) = input.split_first_chunk()?;
        input = rest;
        let from = at.checked_sub(u16::from_le_bytes(*offset).into()).filter(|&from| from < at)?;
        let len = length(token & CONTINUED, &mut input)?.checked_add(MATCH_MIN)?;
        let end = at.checked_add(len).filter(|&end| end <= output.len())?;
        if len <= SHORT && from + len <= at && at + SHORT <= output.len() {
            output.copy_within(from..from + SHORT, at);
            at = end;
        }
        // If the match overlaps its output, each pass doubles the amount that the next pass can copy.
        while at < end {
            let count = (at - from).min(end - at);
            output.copy_within(from..from + count, at);
            at += count;
        }
    }
}

/// Decodes a length from the nibble `first` and any continuation bytes in `input`.
#[inline]
fn length(first: u8, input: &mut &[u8]) -> Option<usize> {
    let (mut len, mut continues) = (usize::from(first), first == CONTINUED);
    while continues {
        let byte = *input.split_off_first()?;
        (len, continues) = (len.checked_add(byte.into())?, byte == u8::MAX);
    }
    Some(len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn ours(input: &[u8], len: usize) -> Option<Vec<u8>> {
        let mut output = alloc::vec![0xee; len];
        decompress(input, &mut output).map(|()| output)
    }

    /// Returns data with literals and matches of many lengths and distances.
    fn data() -> impl Strategy<Value = Vec<u8>> {
        let pattern = prop_oneof![vec(0u8..3, 0..12), vec(any::<u8>(), 0..300)];
        let piece = (pattern, prop_oneof![1..3usize, 1..90usize]).prop_map(|(pattern, n)| pattern.repeat(n));
        vec(piece, 0..8).prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #[test]
        fn compressed_data_round_trips(data in data()) {
            let packed = lz4_flex::block::compress(&data);
            prop_assert_eq!(ours(&packed, data.len() + 1), None);
            prop_assert_eq!(ours(&packed, data.len()), Some(data));
        }

        #[test]
        fn the_decoder_matches_the_library_on_damaged_input(
            data in data(),
            (at, byte, cut) in (any::<usize>(), any::<u8>(), 0..3usize),
        ) {
            let mut packed = lz4_flex::block::compress(&data);
            let len = packed.len();
            packed[at % len] = byte;
            packed.truncate(len.saturating_sub(cut / 2));
            let theirs = lz4_flex::block::decompress(&packed, data.len()).ok();
            prop_assert_eq!(ours(&packed, data.len()), theirs.filter(|bytes| bytes.len() == data.len()));
        }
    }
}
