//! Random distributions for generated values, and helpers that format those values for a scenario file.

use std::format;
use std::string::String;

use toml::Value;

use crate::base::rng::{Ppm, Stream};
use crate::base::time::Duration;
use crate::file::table_of;

pub const ZONES: [&str; 3] = ["a", "b", "c"];

/// Returns true with a probability of `share` percent.
pub fn percent(stream: &mut Stream, share: u32) -> bool {
    stream.chance(Ppm(share * 10_000))
}

/// Returns an approximately log-uniform number in `low..=high`. To avoid floating-point arithmetic, the function first
/// draws an octave (a range from one power of two to the next) and then a number within that octave. Zero forms an
/// octave of its own.
pub fn log(stream: &mut Stream, low: u64, high: u64) -> u64 {
    assert!(low <= high, "low must not exceed high");
    let octave = |number: u64| u64::BITS - number.leading_zeros();
    let drawn = octave(low) + stream.below(u64::from(octave(high) - octave(low)) + 1) as u32;
    let begin = if drawn == 0 { 0 } else { 1 << (drawn - 1) };
    let end = if drawn == 0 { 0 } else { begin + (begin - 1) };
    let (begin, end) = (begin.max(low), end.min(high));
    begin + stream.below(end - begin + 1)
}

/// Returns an approximately log-uniform duration in `low..=high`, rounded down to two significant digits.
pub fn log_span(stream: &mut Stream, low: Duration, high: Duration) -> Duration {
    let drawn = log(stream, low.0, high.0);
    let unit = 10u64.pow(drawn.checked_ilog10().unwrap_or(0).saturating_sub(1));
    Duration((drawn / unit * unit).max(low.0))
}

pub fn number(number: u64) -> Value {
    Value::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

/// Formats the duration in the largest unit that represents it exactly.
pub fn span(Duration(nanos): Duration) -> Value {
    let units = [(1_000_000_000, "s"), (1_000_000, "ms"), (1_000, "us"), (1, "ns")];
    let exact = units.into_iter().find(|(unit, _)| nanos > 0 && nanos.is_multiple_of(*unit));
    let (unit, name) = exact.unwrap_or((1, "ns"));
    Value::String(format!("{}{name}", nanos / unit))
}

/// Formats a percentage given in hundredths of a percent.
pub fn share(hundredths: u64) -> Value {
    Value::String(format!("{}", Ppm(hundredths as u32 * 100)))
}

pub fn between(min: Value, max: Value) -> Value {
    Value::Table(table_of([(String::from("min"), min), (String::from("max"), max)]))
}

/// Returns a random element of `items`, which must not be empty.
pub fn pick<T: Copy>(stream: &mut Stream, items: &[T]) -> T {
    items[stream.below(items.len() as u64) as usize]
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::vec::Vec;

    #[test]
    fn every_order_of_magnitude_is_equally_likely() {
        let mut stream = Stream::new(1, "log", 0);
        let drawn: Vec<u64> = (0..40_000).map(|_| log(&mut stream, 1, 65_535)).collect();
        for octave in 0..16 {
            let count = drawn.iter().filter(|number| number.ilog2() == octave).count();
            assert!((2_300..2_700).contains(&count), "octave {octave}: {count}");
        }
        assert!((0..1_000).all(|_| (3..=5).contains(&log(&mut stream, 3, 5))));
        assert!((0..100).any(|_| log(&mut stream, 0, 9) == 0));
    }

    #[test]
    fn durations_use_the_largest_exact_unit() {
        for (nanos, text) in [(0, "0ns"), (1_500, "1500ns"), (2_000, "2us"), (3_000_000_000, "3s")] {
            assert_eq!(span(Duration(nanos)).as_str(), Some(text));
        }
        let mut stream = Stream::new(1, "span", 0);
        let drawn = log_span(&mut stream, Duration::from_millis(100), Duration::from_secs(90));
        assert_eq!(drawn.0 % 10_000_000, 0, "{drawn}");
    }
}
