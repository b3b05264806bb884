//! Random sampling for `SPOP`, `SRANDMEMBER`, `HRANDFIELD` and `RANDOMKEY`.

use std::format;
use std::string::String;
use std::vec::Vec;

use rand::rand_core::TryRng;
use rand::rngs::SysRng;

use crate::base::rng::Stream;
use crate::real::redis::word::integer;

/// The maximum number of elements returned when sampling with replacement. A client can pipeline many such commands,
/// and all their replies are in memory at once.
pub const REPEATED_MAX: i64 = 1 << 14;

/// Parses the `count` argument of [`pick`].
pub fn count(word: &[u8]) -> Result<i64, String> {
    match integer(word)? {
        i64::MIN => Err(format!("ERR value is out of range, value must between -{0} and {0}", i64::MAX)),
        count if count < -REPEATED_MAX => Err(too_many()),
        count => Ok(count),
    }
}

pub fn too_many() -> String {
    format!("ERR value is out of range: a negative count can return at most {REPEATED_MAX} elements")
}

/// Returns up to `count` distinct elements in random order. If `count` is negative, returns `-count` random elements,
/// which may include duplicates.
pub fn pick<T: Clone>(mut all: Vec<T>, count: i64) -> Vec<T> {
    // If the system cannot provide a random number, the sample is deterministic but still valid.
    let mut stream = Stream::new(SysRng.try_next_u64().unwrap_or_default(), "pick", 0);
    if count < 0 {
        return (count..0).filter_map(|_| stream.pick(&all).cloned()).collect();
    }
    stream.shuffle(&mut all);
    all.truncate(usize::try_from(count).unwrap_or(usize::MAX));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_distinct_unless_the_count_is_negative() {
        let all = Vec::from([1, 2, 3]);
        let mut some = pick(all.clone(), 9);
        some.sort_unstable();
        assert_eq!(some, all);
        assert_eq!((pick(all.clone(), 2).len(), pick(all, -7).len()), (2, 7));
        assert!(pick(Vec::<u8>::new(), -7).is_empty());
        assert_eq!((count(b"-16384"), count(b"-16385")), (Ok(-REPEATED_MAX), Err(too_many())));
        assert!(count(b"-9223372036854775808").is_err_and(|error| error.contains("between -922")));
    }
}
