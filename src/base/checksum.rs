//! Platform-independent checksums and hashes.
//!
//! - [`checksum`]: 64-bit XXH3 seeded with a context. It detects accidental corruption, but not deliberate tampering.
//! - [`StableHasher`]: a hasher for `#[derive(Hash)]`. It hashes every integer as 64 bits, so state hashes are
//!   identical across builds and little-endian platforms. (They would differ on big-endian platforms, because integer
//!   slices are hashed as raw bytes.)
//! - [`Digest`]: BLAKE3 truncated to 128 bits, used for Merkle leaves, where a collision would hide a difference
//!   between replicas.

use alloc::boxed::Box;
use core::hash::{Hash, Hasher};

use arrayvec::ArrayVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Returns the XXH3-64 checksum of `bytes`, seeded with `context`. If the context is derived from, say, a file number
/// and an offset, misplaced data fails the check even though it is intact.
pub fn checksum(context: u64, bytes: &[u8]) -> u64 {
    xxh3_64_with_seed(bytes, context)
}

/// The maximum number of bytes that a [`Digest`] buffers before it creates a BLAKE3 hasher. Most inputs are shorter.
const GATHERED: usize = 256;

/// An incremental BLAKE3 hash, truncated to 128 bits. It buffers its input, because callers supply one small integer at
/// a time but BLAKE3 processes whole blocks.
#[derive(Clone, Debug, Default)]
pub struct Digest {
    gathered: ArrayVec<u8, GATHERED>,
    /// The hasher, which has processed all input that precedes the buffered bytes; `None` while the whole input fits in
    /// the buffer. The hasher is boxed because it takes up 2 KB and is rarely needed.
    before: Option<Box<blake3::Hasher>>,
}

impl Digest {
    #[inline]
    pub fn update(&mut self, bytes: &[u8]) {
        if self.gathered.try_extend_from_slice(bytes).is_err() {
            self.spill(bytes);
        }
    }

    #[cold]
    fn spill(&mut self, bytes: &[u8]) {
        self.before.get_or_insert_default().update(&self.gathered).update(bytes);
        self.gathered.clear();
    }

    pub fn finish(self) -> u128 {
        let hash = match self.before {
            Some(mut before) => before.update(&self.gathered).finalize(),
            None => blake3::hash(&self.gathered),
        };
        let mut head = [0u8; 16];
        head.copy_from_slice(&hash.as_bytes()[..16]);
        u128::from_le_bytes(head)
    }
}

/// Mixes one word into a running 64-bit hash by applying the SplitMix64 finaliser to the XOR of `state` and `word`, so
/// that every input bit affects every output bit.
pub const fn mix(state: u64, word: u64) -> u64 {
    let mut z = (state ^ word).wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Returns a hash of `state` that is stable across builds; see [`StableHasher`].
pub fn state_hash<T: Hash + ?Sized>(state: &T) -> u64 {
    let mut hasher = StableHasher::default();
    state.hash(&mut hasher);
    hasher.finish()
}

/// Byte strings of at least this length are hashed with a single XXH3 call.
const LONG: usize = 32;

/// A [`Hasher`] that produces the same result on every little-endian platform. Each integer is fed to [`mix`] as one
/// word; long byte strings are first reduced to one word with XXH3. At each checkpoint, a simulation hashes its entire
/// state, which consists mostly of small integers. A streaming XXH3 hasher would spend most of its time copying those
/// integers into its buffer.
#[derive(Default)]
pub struct StableHasher(u64);

impl Hasher for StableHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        if bytes.len() >= LONG {
            return self.write_u64(xxh3_64_with_seed(bytes, 0));
        }
        // Zero-padding is safe: callers that hash variable-length strings also hash the length.
        for part in bytes.chunks(8) {
            let mut word = [0u8; 8];
            word[..part.len()].copy_from_slice(part);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u8(&mut self, n: u8) {
        self.write_u64(n.into());
    }

    fn write_u16(&mut self, n: u16) {
        self.write_u64(n.into());
    }

    fn write_u32(&mut self, n: u32) {
        self.write_u64(n.into());
    }

    fn write_u64(&mut self, n: u64) {
        self.0 = mix(self.0, n);
    }

    fn write_u128(&mut self, n: u128) {
        self.write_u64(n as u64);
        self.write_u64((n >> 64) as u64);
    }

    fn write_usize(&mut self, n: usize) {
        self.write_u64(n as u64);
    }

    fn write_i8(&mut self, n: i8) {
        self.write_u64(n as u64);
    }

    fn write_i16(&mut self, n: i16) {
        self.write_u64(n as u64);
    }

    fn write_i32(&mut self, n: i32) {
        self.write_u64(n as u64);
    }

    fn write_i64(&mut self, n: i64) {
        self.write_u64(n as u64);
    }

    fn write_i128(&mut self, n: i128) {
        self.write_u128(n as u128);
    }

    fn write_isize(&mut self, n: isize) {
        self.write_u64(n as i64 as u64);
    }
}

/// Fills `bytes` with incompressible pseudorandom data derived from `seed`.
pub fn fill_with_noise(seed: u64, bytes: &mut [u8]) {
    // A cryptographic generator would account for half of the work in a short simulation, so this code uses a linear
    // congruential generator with the PCG64 multiplier. The low bits of its state are weak, so they are mixed with the
    // high bits.
    let mut state = u128::from(mix(1, seed));
    let mut next = || {
        state = state.wrapping_mul(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645).wrapping_add(1);
        (state ^ (state >> 64)).to_le_bytes()
    };
    let (blocks, rest) = bytes.as_chunks_mut();
    for block in blocks {
        *block = next();
    }
    rest.copy_from_slice(&next()[..rest.len()]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn noise_cannot_be_compressed() {
        let mut bytes = [0; 30_000];
        (0..).zip(bytes.chunks_mut(1_007)).for_each(|(seed, piece)| fill_with_noise(seed, piece));
        assert!(lz4_flex::block::compress(&bytes).len() >= bytes.len());
    }

    #[test]
    fn an_integer_has_the_same_hash_in_every_type_of_up_to_64_bits() {
        fn hash(value: impl core::hash::Hash) -> u64 {
            let mut hasher = StableHasher(1);
            value.hash(&mut hasher);
            hasher.finish()
        }
        assert_eq!([hash(7u8), hash(7u16), hash(7u32), hash(7u64), hash(7usize)], [mix(1, 7); 5]);
        assert_eq!([hash(7i8), hash(7i16), hash(7i32), hash(7i64), hash(7isize)], [mix(1, 7); 5]);
    }

    #[test]
    fn a_checksum_is_bound_to_its_context() {
        assert_ne!(checksum(1, b"block"), checksum(2, b"block"));
        assert_ne!(checksum(1, b"block"), checksum(1, b"blocl"));
    }

    /// Golden values: these hashes are embedded in files and frames, so the algorithms must never change.
    #[test]
    fn hashes_match_their_golden_values() {
        assert_eq!(checksum(0, b"kvsim"), 0xd2c0_f125_05f2_a177);
        let mut digest = Digest::default();
        digest.update(b"kv");
        digest.update(b"sim");
        assert_eq!(digest.finish(), 0x8b90_c343_9215_fe6d_8a27_d5b4_c187_7fd0);
        assert_eq!(mix(0, 1), 0x910a_2dec_8902_5cc1);
    }

    #[test]
    fn a_digest_does_not_depend_on_how_its_input_is_split() {
        let bytes: std::vec::Vec<u8> = (0..4 * GATHERED).map(|n| (n % 251) as u8).collect();
        for (size, len) in
            [(1, 700), (100, GATHERED), (GATHERED, 2 * GATHERED), (3 * GATHERED + 1, 4 * GATHERED)]
        {
            let mut digest = Digest::default();
            bytes[..len].chunks(size).for_each(|piece| digest.update(piece));
            let expected = blake3::hash(&bytes[..len]);
            assert_eq!(digest.finish().to_le_bytes(), expected.as_bytes()[..16], "{len} by {size}");
        }
    }

    #[test]
    fn every_field_affects_the_state_hash() {
        assert_ne!(state_hash(&(1u8, 2usize)), state_hash(&(1u8, 3usize)));
        assert_ne!(state_hash(&Some(1u8)), state_hash(&None::<u8>));
        assert_ne!(state_hash(&("a", "b")), state_hash(&("b", "a")));
        let bytes = [7u8; 3 * LONG];
        for len in 0..bytes.len() {
            let (whole, mut flipped) = (&bytes[..len], bytes);
            assert_ne!(state_hash(whole), state_hash(&bytes[..len + 1]), "{len}");
            flipped[len / 2] ^= 1;
            assert!(len == 0 || state_hash(whole) != state_hash(&flipped[..len]), "{len}");
        }
    }
}
