//! The on-disk form of a table part: uncompressed, or LZ4-compressed if that saves at least an eighth of the space.
//! Smaller savings are not worth the cost of decompressing on every read.
//!
//! ```text
//! plain:      bytes | 0 u8
//! compressed: LZ4 block | uncompressed length u32 | 1 u8
//! ```

use alloc::vec::Vec;

use crate::base::codec::Malformed;
use crate::storage::table::{BLOCK_MAX, lz4};

const PLAIN: u8 = 0;
const LZ4: u8 = 1;

/// Returns the on-disk form of `bytes`. The result is stored in either `bytes` or `scratch`.
pub fn pack<'a>(bytes: &'a mut Vec<u8>, compress: bool, scratch: &'a mut Vec<u8>) -> &'a [u8] {
    if compress {
        // The buffer is sized for the worst case and is longer than the input, so any worthwhile result leaves room for
        // the trailer.
        let scratch = room(scratch, lz4_flex::block::get_maximum_output_size(bytes.len()));
        if let Ok(len) = lz4_flex::block::compress_into(bytes, scratch)
            && len + 4 <= bytes.len() - bytes.len() / 8
        {
            scratch[len..len + 4].copy_from_slice(&(bytes.len() as u32).to_le_bytes());
            scratch[len + 4] = LZ4;
            return &scratch[..len + 5];
        }
    }
    bytes.push(PLAIN);
    bytes
}

/// Decodes a table part from its on-disk form. The result is stored in either `stored` or `scratch`. The scratch buffer
/// grows to at most [`BLOCK_MAX`] bytes.
pub fn unpack<'a>(stored: &'a [u8], scratch: &'a mut Vec<u8>) -> Result<&'a [u8], Malformed> {
    match stored.split_last() {
        Some((&PLAIN, bytes)) => Ok(bytes),
        Some((&LZ4, rest)) => {
            let (packed, len) = rest.split_last_chunk::<4>().ok_or(Malformed)?;
            let len = u32::from_le_bytes(*len);
            if len > BLOCK_MAX {
                return Err(Malformed);
            }
            let bytes = room(scratch, len as usize);
            lz4::decompress(packed, bytes).ok_or(Malformed)?;
            Ok(bytes)
        }
        _ => Err(Malformed),
    }
}

/// Returns a `len`-byte slice of a reusable buffer. The contents are unspecified.
pub fn room(scratch: &mut Vec<u8>, len: usize) -> &mut [u8] {
    if scratch.len() < len {
        // Blocks differ slightly in size, so the buffer gets some slack.
        *scratch = alloc::vec![0; len.next_multiple_of(512)];
    }
    &mut scratch[..len]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn unpack(stored: Vec<u8>) -> Result<Vec<u8>, Malformed> {
        super::unpack(&stored, &mut alloc::vec![0xff; 20]).map(<[u8]>::to_vec)
    }

    fn pack(mut bytes: Vec<u8>, compress: bool) -> Vec<u8> {
        super::pack(&mut bytes, compress, &mut alloc::vec![0xff; 20]).to_vec()
    }

    #[test]
    fn bytes_that_compress_poorly_are_stored_uncompressed() {
        let repeated: Vec<u8> = (0..4096u32).map(|n| (n % 50) as u8).collect();
        let random: Vec<u8> =
            (0..512u64).flat_map(|n| crate::base::checksum::mix(0, n).to_le_bytes()).collect();
        assert!(pack(repeated.clone(), true).len() < 300);
        assert_eq!(pack(repeated.clone(), false).len(), 4097);
        assert_eq!(pack(random.clone(), true).len(), 4097);
        for bytes in [repeated, random, Vec::new()] {
            assert_eq!(unpack(pack(bytes.clone(), true)), Ok(bytes.clone()));
            assert_eq!(unpack(pack(bytes.clone(), false)), Ok(bytes));
        }
    }

    /// Golden values: existing disks contain blocks in this format.
    #[test]
    fn block_encoding_matches_the_golden_values() {
        let packed = pack(b"kvsim kvsim kvsim kvsim kvsim kvsim ".to_vec(), true);
        assert_eq!(packed, *b"okvsim \x06\0\x05\x60kvsim \x24\0\0\0\x01");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        #[test]
        fn unpacking_never_panics(mut stored in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = unpack(stored.clone());
            stored.extend([40, 0, 0, 0, LZ4]);
            let _ = unpack(stored);
        }
    }
}
