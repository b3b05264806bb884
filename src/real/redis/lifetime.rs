//! Parses expiry times in command arguments.

use std::format;
use std::string::String;

use crate::base::time::WallTime;
use crate::node::request::Expiry;
use crate::real::host::clock::wall;
use crate::real::redis::word::{SYNTAX, integer, is, upper};

const NANOS_PER_MILLI: u64 = 1_000_000;

/// The unit of a time argument, and whether the time is relative to now or to the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unit {
    millis: i64,
    is_absolute: bool,
}

pub const SECONDS: Unit = Unit { millis: 1000, is_absolute: false };
pub const MILLIS: Unit = Unit { millis: 1, is_absolute: false };
pub const SECONDS_AT: Unit = Unit { millis: 1000, is_absolute: true };
pub const MILLIS_AT: Unit = Unit { millis: 1, is_absolute: true };

impl Unit {
    /// Returns the unit for a `SET` or `GETEX` option.
    fn of_option(option: &str) -> Option<Unit> {
        match option {
            "EX" => Some(SECONDS),
            "PX" => Some(MILLIS),
            "EXAT" => Some(SECONDS_AT),
            "PXAT" => Some(MILLIS_AT),
            _ => None,
        }
    }

    /// Parses `word` as a time. A time before the Unix epoch is clamped to the epoch. Error messages include the
    /// command's `name`.
    pub fn time(self, word: &[u8], name: &str) -> Result<WallTime, String> {
        let now = if self.is_absolute { 0 } else { millis(wall()) };
        let time = integer(word)?.checked_mul(self.millis).and_then(|time| time.checked_add(now));
        let time = time.ok_or_else(|| invalid(name))?;
        // The latest representable timestamp is in the year 2554.
        let nanos = time.max(0).unsigned_abs().checked_mul(NANOS_PER_MILLI);
        nanos.map(WallTime).ok_or_else(|| invalid(name))
    }

    /// Like [`Unit::time`], but rejects zero and negative numbers, as Redis does for `SET`, `SETEX`, `PSETEX` and
    /// `GETEX`.
    pub fn positive_time(self, word: &[u8], name: &str) -> Result<WallTime, String> {
        if integer(word)? <= 0 { Err(invalid(name)) } else { self.time(word, name) }
    }
}

fn invalid(name: &str) -> String {
    format!("ERR invalid expire time in '{name}' command")
}

/// Converts a time to the Redis representation: milliseconds since the Unix epoch.
pub fn millis(time: WallTime) -> i64 {
    i64::try_from(time.0 / NANOS_PER_MILLI).unwrap_or(i64::MAX)
}

/// Parses the expiry option at the start of `words` and returns it along with the remaining words. `keeps` is the
/// option that takes no time argument: `KEEPTTL` (keep the expiry time) for `SET`, or `PERSIST` (remove it) for
/// `GETEX`.
pub fn option<'a, 'b>(
    words: &'a [&'b [u8]],
    name: &str,
    keeps: (&str, Expiry),
) -> Result<(Expiry, &'a [&'b [u8]]), String> {
    match words {
        [word, rest @ ..] if is(word, keeps.0) => Ok((keeps.1, rest)),
        [word, time, rest @ ..] => {
            let unit = Unit::of_option(&upper(word)).ok_or(SYNTAX)?;
            Ok((Expiry::At(unit.positive_time(time, name)?), rest))
        }
        _ => Err(SYNTAX.into()),
    }
}

/// Returns the number of milliseconds remaining until the given time, or zero if that time has passed.
pub fn rest(until: WallTime) -> i64 {
    (millis(until) - millis(wall())).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_times_are_relative_to_now_or_to_the_epoch() {
        assert_eq!(SECONDS_AT.time(b"5", "x"), Ok(WallTime(5_000_000_000)));
        assert_eq!(MILLIS_AT.time(b"-5", "x"), Ok(WallTime(0)));
        assert!(
            SECONDS_AT.time(b"18446744073", "x").is_ok() && SECONDS_AT.time(b"18446744074", "x").is_err()
        );
        let (now, soon) = (wall(), SECONDS.time(b"60", "x").expect("a time"));
        assert!((59_000..=60_001).contains(&(millis(soon) - millis(now))));
        for number in ["0", "-1", "100000000000", "9223372036854775807"] {
            let error = SECONDS.positive_time(number.as_bytes(), "set");
            assert_eq!(error, Err("ERR invalid expire time in 'set' command".into()), "{number}");
        }
    }
}
