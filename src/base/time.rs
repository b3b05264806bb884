//! Instants and durations. Both are stored as an integer number of nanoseconds in a `u64`, which gives a range of 584
//! years and identical arithmetic on every machine.
//!
//! The core never reads a clock. Instead, the driver passes monotonic and wall-clock readings ([`Now`]) to every step,
//! which lets the simulator make each clock drift, jump or freeze independently.

use core::fmt;
use core::ops::{Add, AddAssign};

use crate::base::codec::{Decode, Encode};

/// A span of time, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Duration(pub u64);

impl Duration {
    pub const ZERO: Duration = Duration(0);
    pub const MAX: Duration = Duration(u64::MAX);

    pub const fn from_nanos(nanos: u64) -> Duration {
        Duration(nanos)
    }

    pub const fn from_micros(micros: u64) -> Duration {
        Duration(micros.saturating_mul(1_000))
    }

    pub const fn from_millis(millis: u64) -> Duration {
        Duration(millis.saturating_mul(1_000_000))
    }

    pub const fn from_secs(secs: u64) -> Duration {
        Duration(secs.saturating_mul(1_000_000_000))
    }

    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Parses a number with a unit, as described by [`SPANS`]. Returns `None` for any other input, for fractions of a
    /// nanosecond, and for durations that exceed [`Duration::MAX`].
    pub fn parse(text: &str) -> Option<Duration> {
        let digits = text.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
        let (number, unit) = text.split_at(digits);
        let unit: u64 = match unit {
            "ns" => 1,
            "us" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "d" => 86_400_000_000_000,
            _ => return None,
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
        let scale = 10u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        let scaled =
            fraction.parse::<u128>().ok()?.checked_mul(unit.into()).filter(|it| it.is_multiple_of(scale))?;
        whole.parse::<u64>().ok()?.checked_mul(unit)?.checked_add((scaled / scale) as u64).map(Duration)
    }

    pub const fn saturating_mul(self, factor: u64) -> Duration {
        Duration(self.0.saturating_mul(factor))
    }

    /// Divides the duration by `parts`. Panics if `parts` is zero.
    pub const fn divided(self, parts: u64) -> Duration {
        assert!(parts > 0, "cannot divide a duration by zero");
        Duration(self.0 / parts)
    }
}

/// The duration format used in files and on the command line, as described in error messages.
pub const SPANS: &str = "a number with a unit (ns, us, ms, s, m, h or d), such as 150ms or 2.5s";

/// Formats the duration in the largest suitable unit, up to seconds: `1.5s`, `20ms`, `350us`, `7ns`.
impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit, name) = match self.0 {
            n if n >= 1_000_000_000 => (1_000_000_000, "s"),
            n if n >= 1_000_000 => (1_000_000, "ms"),
            n if n >= 1_000 => (1_000, "us"),
            _ => return write!(f, "{}ns", self.0),
        };
        let whole = self.0 / unit;
        let hundredths = (self.0 % unit) * 100 / unit;
        match hundredths {
            0 => write!(f, "{whole}{name}"),
            h if h.is_multiple_of(10) => write!(f, "{whole}.{}{name}", h / 10),
            h => write!(f, "{whole}.{h:02}{name}"),
        }
    }
}

/// A point in time on a monotonic clock. It is meaningful only within one process, so it is never sent or stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

impl Instant {
    pub const ZERO: Instant = Instant(0);

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later than this instant.
    pub const fn since(self, earlier: Instant) -> Duration {
        Duration(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, span: Duration) -> Instant {
        Instant(self.0.saturating_add(span.0))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, span: Duration) {
        *self = *self + span;
    }
}

impl fmt::Display for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Duration(self.0).fmt(f)
    }
}

/// A wall-clock time, in nanoseconds since 1970-01-01 UTC. It is used for data stamps and lifetimes but never for
/// timeouts, because the wall clock can jump.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct WallTime(pub u64);

/// The monotonic and wall-clock readings at the start of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Now {
    pub mono: Instant,
    pub wall: WallTime,
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn a_duration_prints_in_the_largest_suitable_unit() {
        assert_eq!(Duration::from_millis(1500).to_string(), "1.5s");
        assert_eq!(Duration::from_micros(20_050).to_string(), "20.05ms");
        assert_eq!(Duration::from_nanos(7).to_string(), "7ns");
        assert_eq!(Duration::from_secs(60).to_string(), "60s");
    }

    #[test]
    fn a_duration_is_parsed_from_a_number_with_a_unit() {
        assert_eq!(Duration::parse("400us"), Some(Duration::from_micros(400)));
        assert_eq!(Duration::parse("2h"), Some(Duration::from_secs(7200)));
        assert_eq!(Duration::parse("1d"), Duration::parse("24h"));
        for bad in ["", "s", "20", "20 s", "-1s", "1w", "99999999999999999999s", "18446744074s"] {
            assert_eq!(Duration::parse(bad), None, "{bad}");
        }
        assert_eq!(Duration::parse("1.05s"), Some(Duration::from_millis(1_050)));
        for bad in ["1.s", ".5s", "1.2.3s", "1.5ns", "18446744073.9s"] {
            assert_eq!(Duration::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn arithmetic_saturates_on_overflow() {
        assert_eq!(Instant(u64::MAX) + Duration(1), Instant(u64::MAX));
        assert_eq!(Instant(1).since(Instant(2)), Duration::ZERO);
    }
}
