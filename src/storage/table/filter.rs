//! A table's Bloom filter (Bloom 1970). It rules out most keys that are not in the table. The 7 probes for a key are
//! computed by double hashing (Kirsch and Mitzenmacher, "Less Hashing, Same Performance", 2006).
//!
//! The encoded filter consists of a one-byte probe count followed by the bit array.

use alloc::vec::Vec;

use crate::base::checksum::checksum;

/// The default filter size in bits per key, which gives a false positive rate of 0.8%.
pub const BITS_PER_KEY: usize = 10;
/// The size of a strict filter, which has a false positive rate of only 0.07%.
pub const BITS_PER_KEY_STRICT: usize = 16;
/// The number of probes per key: [`BITS_PER_KEY`] multiplied by ln 2, then rounded.
const PROBES: u8 = 7;
/// The number of probes that a lookup makes before it checks their results. These probes rule out most keys, and their
/// cache misses overlap.
const PROBES_AT_ONCE: usize = 3;
/// The hash seed. It is part of the on-disk format, because a different seed would set different bits.
const SEED: u64 = 0x6b76_666c_7472;

/// Returns the hash of a key. The filter needs only this hash, not the key.
pub fn hash(key: &[u8]) -> u64 {
    checksum(SEED, key)
}

/// Builds a filter from key hashes.
pub fn build(hashes: &[u64], bits_per_key: usize) -> Vec<u8> {
    let bytes = (hashes.len() * bits_per_key).div_ceil(8).max(8);
    let mut filter = alloc::vec![0u8; 1 + bytes];
    filter[0] = PROBES;
    for hash in hashes {
        for bit in probes(*hash, PROBES, bytes as u64 * 8) {
            filter[1 + (bit / 8) as usize] |= 1 << (bit % 8);
        }
    }
    filter
}

/// Returns whether the table may contain a key with the given hash. There are no false negatives.
pub fn may_contain(filter: &[u8], hash: u64) -> bool {
    let Some((probe_count, bits)) = filter.split_first() else { return true };
    let is_set = |bit: u64| bits.get((bit / 8) as usize).is_none_or(|byte| byte & (1 << (bit % 8)) != 0);
    let mut probes = probes(hash, *probe_count, bits.len() as u64 * 8);
    probes.by_ref().take(PROBES_AT_ONCE).fold(true, |all, bit| all & is_set(bit)) && probes.all(is_set)
}

/// Returns a key's bit positions, in `0..bits`.
fn probes(hash: u64, count: u8, bits: u64) -> impl Iterator<Item = u64> {
    let step = hash.rotate_left(32) | 1;
    (0..u64::from(count)).map(move |n| {
        let point = hash.wrapping_add(step.wrapping_mul(n));
        ((u128::from(point) * u128::from(bits)) >> 64) as u64
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(hashes: &[u64]) -> Vec<u8> {
        super::build(hashes, BITS_PER_KEY)
    }

    fn hashes(range: core::ops::Range<u64>) -> Vec<u64> {
        range.map(|n| hash(&n.to_le_bytes())).collect()
    }

    #[test]
    fn a_filter_has_no_false_negatives() {
        for count in [0, 1, 2, 100, 5_000] {
            let filter = build(&hashes(0..count));
            assert!(hashes(0..count).iter().all(|hash| may_contain(&filter, *hash)));
        }
    }

    #[test]
    fn the_false_positive_rate_is_at_most_one_percent() {
        let filter = build(&hashes(0..20_000));
        let passed = hashes(1_000_000..1_100_000).iter().filter(|hash| may_contain(&filter, **hash)).count();
        assert!(passed <= 1_000, "{passed} of 100,000");
        assert!(passed >= 500, "{passed} of 100,000: implausibly few for 10 bits per key");
        let strict = super::build(&hashes(0..20_000), BITS_PER_KEY_STRICT);
        assert!(hashes(0..20_000).iter().all(|hash| may_contain(&strict, *hash)));
        let passed = hashes(1_000_000..1_100_000).iter().filter(|hash| may_contain(&strict, **hash)).count();
        assert!(passed <= 100, "{passed} of 100,000");
    }

    #[test]
    fn a_missing_filter_matches_every_key_but_a_filter_without_keys_matches_none() {
        assert!(may_contain(&[], 7));
        assert!(!may_contain(&build(&[]), 7));
    }

    /// Golden values: existing disks contain filters in this format.
    #[test]
    fn filter_encoding_matches_the_golden_values() {
        assert_eq!(build(&[hash(b"kvsim")]), [7, 4, 64, 1, 16, 0, 1, 80, 0]);
    }
}
