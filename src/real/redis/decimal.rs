//! [`Decimal`]: a decimal number, for `INCRBYFLOAT` and `HINCRBYFLOAT`. Sums are exact, so 0.1 + 0.2 is 0.3.

use core::fmt;
use std::borrow::ToOwned;
use std::format;
use std::string::String;

use crate::real::redis::word::NUMBER_MAX;

/// The number of decimal places, which matches the precision that Redis prints.
const DIGITS: u32 = 17;
const ONE: i128 = 10_i128.pow(DIGITS);
/// The exclusive upper bound on the absolute value of the integer part.
const MAX: i128 = 10_i128.pow(38);

/// A fixed-point number with 17 decimal places and up to 38 integer digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decimal {
    /// The value, rounded down to an integer.
    whole: i128,
    /// The fractional part, in units of the last decimal place. It is non-negative and less than [`ONE`].
    part: i128,
}

impl Decimal {
    pub const ZERO: Decimal = Decimal { whole: 0, part: 0 };

    /// Parses a number such as `-3`, `10.5`, `5.0e3` or `0x10`. Digits beyond the seventeenth decimal place are
    /// truncated.
    pub fn parse(text: &[u8]) -> Result<Decimal, String> {
        let number =
            Some(text).filter(|it| it.len() <= NUMBER_MAX).and_then(|it| read(str::from_utf8(it).ok()?));
        number.ok_or_else(|| "ERR value is not a valid float".to_owned())
    }

    pub fn plus(self, other: Decimal) -> Result<Decimal, String> {
        let part = self.part + other.part;
        let sum = self.whole.checked_add(other.whole).and_then(|whole| whole.checked_add(part / ONE));
        let sum = sum
            .filter(|whole| whole.unsigned_abs() < MAX.unsigned_abs())
            .map(|whole| Decimal { whole, part: part % ONE });
        sum.ok_or_else(|| "ERR increment would produce NaN or Infinity".to_owned())
    }

    fn negative(self) -> Decimal {
        match self.part {
            0 => Decimal { whole: -self.whole, part: 0 },
            part => Decimal { whole: -self.whole - 1, part: ONE - part },
        }
    }
}

/// Returns whether Redis would parse `text` as infinity. Redis reports a separate error for infinite values.
pub fn is_infinite(text: &[u8]) -> bool {
    let text = text.strip_prefix(b"-").or(text.strip_prefix(b"+")).unwrap_or(text);
    text.eq_ignore_ascii_case(b"inf") || text.eq_ignore_ascii_case(b"infinity")
}

fn read(text: &str) -> Option<Decimal> {
    let (is_negative, digits) = match text.as_bytes().first()? {
        b'-' => (true, &text[1..]),
        b'+' => (false, &text[1..]),
        _ => (false, text),
    };
    let size = match digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
        Some(digits) if digits.starts_with(['+', '-']) => None,
        Some(digits) => i128::from_str_radix(digits, 16).ok().map(|whole| Decimal { whole, part: 0 }),
        None => decimal(digits),
    };
    let size = size.filter(|size| size.whole < MAX)?;
    Some(if is_negative { size.negative() } else { size })
}

/// Parses an unsigned number.
fn decimal(text: &str) -> Option<Decimal> {
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i16>().ok()?),
        None => (text, 0),
    };
    let (whole, part) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = whole.bytes().chain(part.bytes());
    if whole.len() + part.len() == 0 || !digits.clone().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    // Places are counted from the last retained digit, which is place 0. At the start of each iteration, `place` is one
    // greater than the place of the next digit.
    let mut place = i64::try_from(whole.len()).ok()? + i64::from(exponent) + i64::from(DIGITS);
    let mut number = Decimal::ZERO;
    for byte in digits {
        place -= 1;
        let digit = i128::from(byte - b'0');
        if digit > 0 && place >= 0 {
            let place = u32::try_from(place).ok()?;
            match place.checked_sub(DIGITS) {
                Some(place) => {
                    let value = digit.checked_mul(10_i128.checked_pow(place)?)?;
                    number.whole = number.whole.checked_add(value)?;
                }
                None => number.part += digit * 10_i128.pow(place),
            }
        }
    }
    Some(number)
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, size) = if self.whole < 0 { ("-", self.negative()) } else { ("", *self) };
        let part = format!("{:017}", size.part);
        let part = part.trim_end_matches('0');
        let point = if part.is_empty() { "" } else { "." };
        write!(f, "{sign}{}{point}{part}", size.whole)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::string::ToString;

    #[test]
    fn sums_are_exact_and_printed_without_trailing_zeros() {
        let sum = |a: &str, b: &str| {
            let (a, b) = (Decimal::parse(a.as_bytes()), Decimal::parse(b.as_bytes()));
            a.and_then(|a| a.plus(b?)).map(|sum| sum.to_string())
        };
        for (a, b, expected) in [
            ("0.1", "0.2", "0.3"),
            ("10.50", "0.1", "10.6"),
            ("10.6", "-5", "5.6"),
            ("5.0e3", "2.0e2", "5200"),
            ("-0.5", "0.25", "-0.25"),
            ("3", "-3", "0"),
            ("1e-17", "0", "0.00000000000000001"),
            ("-1e-17", "-1.5", "-1.50000000000000001"),
            ("1", "5e-324", "1"),
            ("-1.25", "1.25", "0"),
            ("9000000000000000000", "9000000000000000000", "18000000000000000000"),
            ("1e20", "0.5", "100000000000000000000.5"),
            ("0x10", "-0XfF", "-239"),
        ] {
            assert_eq!(sum(a, b).as_deref(), Ok(expected));
        }
        for wrong in
            ["", "x", "1 ", ".", "1e", "nan", "1e99", "1e30000", "1.2.3", "0x", "0x+1", "0x-1", "--1", "-"]
        {
            assert!(sum(wrong, "0").is_err(), "{wrong}");
        }
        let most = "99999999999999999999999999999999999999";
        assert_eq!(sum(most, "0").as_deref(), Ok(most));
        for one in ["1", "9e37"] {
            assert!(sum(most, one).is_err_and(|error| error.contains("Infinity")));
        }
        assert!(sum("1e38", "0").is_err() && sum("-0x7fffffffffffffffffffffffffffffff", "0").is_err());
    }
}
