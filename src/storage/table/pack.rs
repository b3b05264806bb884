//! The on-disk form of a table part: uncompressed, or LZ4-compressed if that saves at least an eighth of the space.
//! Smaller savings are not worth the cost of decompressing on every read.
//!
//! ```text
//! plain:      bytes | 0 u8
//! compressed: LZ4 block | uncompressed length u32 | 1 u8
//! ```

use alloc::vec::Vec;

use crate::base::codec::Malformed;
use crate::storage::table::BLOCK_MAX;

const PLAIN: u8 = 0;
const LZ4: u8 = 1;

/// Returns the on-disk form of `bytes`.
pub fn pack(mut bytes: Vec<u8>, compress: bool) -> Vec<u8> {
    if compress {
        let mut packed = lz4_flex::block::compress(&bytes);
        if packed.len() + 4 <= bytes.len() - bytes.len() / 8 {
            packed.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
            packed.push(LZ4);
            return packed;
        }
    }
    bytes.push(PLAIN);
    bytes
}

/// Decodes a table part from its on-disk form. Allocates at most [`BLOCK_MAX`] bytes.
pub fn unpack(mut stored: Vec<u8>) -> Result<Vec<u8>, Malformed> {
    match stored.pop() {
        Some(PLAIN) => Ok(stored),
        Some(LZ4) => {
            let (packed, len) = stored.split_last_chunk::<4>().ok_or(Malformed)?;
            let len = u32::from_le_bytes(*len);
            if len > BLOCK_MAX {
                return Err(Malformed);
            }
            let bytes = lz4_flex::block::decompress(packed, len as usize).map_err(|_| Malformed)?;
            if bytes.len() == len as usize { Ok(bytes) } else { Err(Malformed) }
        }
        _ => Err(Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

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
