//! Key comparisons. Most keys differ within their first 8 bytes, which can be compared in a single instruction.

use core::cmp::Ordering;

/// Returns the first 8 bytes of the key as a big-endian integer, padding a shorter key with zeros. If two prefixes
/// differ, they determine the order of the keys.
#[inline]
pub fn prefix(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => (0..).zip(key).fold(0, |prefix, (at, &byte)| prefix | (u64::from(byte) << (56 - 8 * at))),
    }
}

/// Compares two keys lexicographically.
#[inline]
pub fn compare(one: &[u8], other: &[u8]) -> Ordering {
    prefix(one).cmp(&prefix(other)).then_with(|| one.cmp(other))
}

/// Returns the length of the longest common prefix.
#[inline]
pub fn shared(one: &[u8], other: &[u8]) -> usize {
    let mut len = 0;
    for (a, b) in one.as_chunks().0.iter().zip(other.as_chunks().0) {
        match u64::from_be_bytes(*a) ^ u64::from_be_bytes(*b) {
            0 => len += 8,
            differing => return len + differing.leading_zeros() as usize / 8,
        }
    }
    len + one[len..].iter().zip(&other[len..]).take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn wordwise_comparison_matches_bytewise_comparison(
            stem in vec(0u8..2, 0..18),
            ends in [vec(0u8..2, 0..10), vec(0u8..2, 0..10)],
        ) {
            let [one, other] = ends.map(|end| [&stem[..], &end].concat());
            prop_assert_eq!(compare(&one, &other), one.cmp(&other));
            prop_assert_eq!(shared(&one, &other), one.iter().zip(&other).take_while(|(a, b)| a == b).count());
        }
    }
}
