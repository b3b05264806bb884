//! Keyed randomness: every draw is a pure function of (seed, purpose, entity, ordinal).
//!
//! Each use of randomness has its own [`Stream`], keyed by the seed, the purpose and the entity (a link, a node or a
//! client). Adding a new kind of fault therefore does not perturb existing streams, and old seeds remain useful with
//! new code. The generator is ChaCha8 (Bernstein 2008), whose output is the same on every machine. Ranges and shuffles
//! are implemented here because libraries may change their algorithms between releases.

use core::fmt;
use core::hash::{Hash, Hasher};

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::base::time::Duration;

/// A probability in parts per million, stored as an integer so that rounding is the same on every machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ppm(pub u32);

impl Ppm {
    pub const NEVER: Ppm = Ppm(0);
    pub const ALWAYS: Ppm = Ppm(1_000_000);
}

/// Prints the probability as an exact percentage, with up to four decimal places.
impl fmt::Display for Ppm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decimals = alloc::format!("{:04}", self.0 % 10_000);
        match decimals.trim_end_matches('0') {
            "" => write!(f, "{}%", self.0 / 10_000),
            decimals => write!(f, "{}.{decimals}%", self.0 / 10_000),
        }
    }
}

/// An infinite sequence of random draws for one purpose and one entity.
#[derive(Clone)]
pub struct Stream(ChaCha8Rng);

impl Stream {
    /// Returns the stream for a seed, a purpose (a name such as `"net.loss"`) and an entity (a link, a node or a
    /// client).
    pub fn new(seed: u64, purpose: &str, entity: u64) -> Stream {
        let mut key = [0u8; 32];
        key[..8].copy_from_slice(&seed.to_le_bytes());
        key[8..16].copy_from_slice(&entity.to_le_bytes());
        key[16..24].copy_from_slice(&crate::base::checksum::checksum(0, purpose.as_bytes()).to_le_bytes());
        Stream(ChaCha8Rng::from_seed(key))
    }

    /// Returns the next 64 random bits.
    #[expect(clippy::should_implement_trait, reason = "an infinite stream is never collected or zipped")]
    pub fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Seeks to the draw at the given zero-based index and returns its 64 random bits. Subsequent calls to
    /// [`Stream::next`] continue from there.
    pub fn at(&mut self, ordinal: u64) -> u64 {
        self.0.set_word_pos(u128::from(ordinal) * 2);
        self.next()
    }

    /// Returns a random number in `0..bound`, with a bias of less than `bound / 2^64`. Panics if `bound` is zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "cannot draw from an empty range");
        ((u128::from(self.next()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns a random duration in `low..=high`. Panics if `low > high`.
    pub fn between(&mut self, low: Duration, high: Duration) -> Duration {
        assert!(low <= high, "`low` must not exceed `high`");
        Duration(low.0 + self.below((high.0 - low.0).saturating_add(1)))
    }

    /// Returns true with probability `chance`. Always consumes one draw, so that changing a probability does not affect
    /// later draws.
    pub fn chance(&mut self, chance: Ppm) -> bool {
        self.below(1_000_000) < u64::from(chance.0)
    }

    /// Returns a random element of `items`, or `None` (without consuming a draw) if it is empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() { None } else { items.get(self.below(items.len() as u64) as usize) }
    }

    /// Shuffles `items` with the Fisher-Yates algorithm.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
    }
}

/// Prints the position in the stream, in 32-bit words, and a hash of the key. The generator's own `Debug` output
/// includes neither.
impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = crate::base::checksum::checksum(0, &self.0.get_seed());
        f.debug_struct("Stream").field("drawn", &self.0.get_word_pos()).field("of", &of).finish()
    }
}

/// Hashes the key and position, which together make up the stream's entire state.
impl Hash for Stream {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write(&self.0.get_seed());
        hasher.write_u128(self.0.get_word_pos());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    /// A seed that revealed a bug years ago must still produce the same run.
    #[test]
    fn draws_match_their_golden_values() {
        let mut stream = Stream::new(42, "net.loss", 7);
        let draws: Vec<u64> = (0..3).map(|_| stream.next()).collect();
        assert_eq!(
            draws,
            [5_068_624_838_517_315_396, 16_859_308_905_815_076_339, 14_667_995_208_105_126_170]
        );
        assert_eq!(stream.at(1), draws[1]);
        assert_eq!(stream.next(), draws[2]);
    }

    #[test]
    fn streams_differ_by_seed_purpose_and_entity() {
        let first = |seed, purpose, entity| Stream::new(seed, purpose, entity).next();
        let base = first(1, "a", 1);
        assert_ne!(base, first(2, "a", 1));
        assert_ne!(base, first(1, "b", 1));
        assert_ne!(base, first(1, "a", 2));
    }

    #[test]
    fn draws_respect_the_given_range_or_probability() {
        let mut stream = Stream::new(1, "range", 0);
        assert!((0..1000).all(|_| stream.below(7) < 7));
        let hits = (0..100_000).filter(|_| stream.chance(Ppm(250_000))).count();
        assert!((24_000..26_000).contains(&hits), "{hits}");
        assert!((0..1000).all(|_| !stream.chance(Ppm::NEVER) && stream.chance(Ppm::ALWAYS)));
    }

    #[test]
    fn probabilities_print_as_percentages() {
        for (ppm, text) in
            [(0, "0%"), (5_000, "0.5%"), (1, "0.0001%"), (1_000_000, "100%"), (10_500, "1.05%")]
        {
            assert_eq!(alloc::string::ToString::to_string(&Ppm(ppm)), text);
        }
    }

    #[test]
    fn a_shuffle_is_a_permutation() {
        let mut items: Vec<u32> = (0..50).collect();
        Stream::new(3, "shuffle", 0).shuffle(&mut items);
        assert_ne!(items, (0..50).collect::<Vec<u32>>());
        items.sort_unstable();
        assert_eq!(items, (0..50).collect::<Vec<u32>>());
    }
}
