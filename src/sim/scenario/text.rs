//! Values with their own text format in scenario files: durations, shares, consistency levels and hashes.

use core::any::type_name;
use core::fmt;
use core::marker::PhantomData;
use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde::de::{Deserializer, Error, Unexpected, Visitor};

use super::place::Spanned;
use crate::base::rng::Ppm;
use crate::base::time::{Duration, SPANS};
use crate::quorum::tally::Level;

/// A value that has its own text format in scenario files.
pub(super) trait Text: Sized {
    /// The allowed values, as described in error messages.
    const ALLOWED: &str;

    /// An optional regular expression that text editors can use to validate the format.
    const PATTERN: Option<&str> = None;

    fn parse(text: &str) -> Option<Self>;

    /// Returns the value that an unquoted integer represents, or `None` if integers are not allowed.
    fn from_number(_: u64) -> Option<Self> {
        None
    }
}

/// A value of type `T` that is parsed from its text format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct As<T>(pub T);

impl<'de, T: Text> Deserialize<'de> for As<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<As<T>, D::Error> {
        struct Reader<T>(PhantomData<T>);

        impl<T: Text> Visitor<'_> for Reader<T> {
            type Value = As<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(T::ALLOWED)
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<As<T>, E> {
                T::parse(text).map(As).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
            }

            fn visit_i64<E: Error>(self, number: i64) -> Result<As<T>, E> {
                let value = u64::try_from(number).ok().and_then(T::from_number);
                value.map(As).ok_or_else(|| E::invalid_type(Unexpected::Signed(number), &self))
            }
        }

        deserializer.deserialize_any(Reader(PhantomData))
    }
}

impl<T: Text> JsonSchema for As<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        let name = type_name::<T>();
        name.rsplit("::").next().unwrap_or(name).into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let mut text = json_schema!({ "type": "string", "description": T::ALLOWED });
        if let Some(pattern) = T::PATTERN {
            text.insert("pattern".into(), pattern.into());
        }
        // Editors apply the pattern to strings but not to integers.
        if T::from_number(1).is_some() {
            text.insert("type".into(), std::vec!["string", "integer"].into());
        }
        text
    }
}

impl Text for Duration {
    const ALLOWED: &str = SPANS;
    const PATTERN: Option<&str> = Some(r"^[0-9]+(\.[0-9]+)?(ns|us|ms|s|m|h|d)$");

    fn parse(text: &str) -> Option<Duration> {
        Duration::parse(text)
    }
}

impl Text for Ppm {
    const ALLOWED: &str = r#"a share from "0%" to "100%", such as "0.5%", with at most 4 decimal places"#;
    const PATTERN: Option<&str> = Some(r"^[0-9]{1,3}(\.[0-9]{1,4})?%$");

    fn parse(text: &str) -> Option<Ppm> {
        let number = text.strip_suffix('%')?;
        let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number(whole) || !is_number(decimals) || decimals.len() > 4 {
            return None;
        }
        let scale = 10u32.pow(4 - decimals.len() as u32);
        let ppm = whole.parse::<u32>().ok()?.checked_mul(10_000)? + decimals.parse::<u32>().ok()? * scale;
        (ppm <= Ppm::ALWAYS.0).then_some(Ppm(ppm))
    }
}

impl Text for Level {
    const ALLOWED: &str = r#"a number of replicas, "one", "quorum", "all", "local-quorum" or "each-quorum""#;
    const PATTERN: Option<&str> = Some("^(one|quorum|all|local-quorum|each-quorum)$");

    /// Returns `None` for a quoted number, because replica counts are written without quotes.
    fn parse(text: &str) -> Option<Level> {
        text.parse().ok().filter(|level| !matches!(level, Level::Count(_)))
    }

    fn from_number(number: u64) -> Option<Level> {
        u8::try_from(number).ok().map(Level::Count)
    }
}

/// From `min` to `max`, inclusive.
#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a range, as in { min = ..., max = ... }")]
pub(super) struct Between<T> {
    pub min: T,
    pub max: T,
}

pub(super) type Spans = Spanned<Between<As<Duration>>>;

/// A hash as printed in reports: 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hash64(pub u64);

impl Text for Hash64 {
    const ALLOWED: &str = "16 hexadecimal digits";
    const PATTERN: Option<&str> = Some("^[0-9a-fA-F]{16}$");

    fn parse(text: &str) -> Option<Hash64> {
        let is_hash = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_hash.then(|| u64::from_str_radix(text, 16).ok().map(Hash64)).flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_have_a_precision_of_one_part_per_million() {
        assert_eq!(Ppm::parse("0.5%"), Some(Ppm(5_000)));
        assert_eq!(Ppm::parse("100%"), Some(Ppm::ALWAYS));
        assert_eq!(Ppm::parse("0.0001%"), Some(Ppm(1)));
        for bad in ["", "%", "1", "-1%", "101%", "100.0001%", "0.00001%", "1.%", ".5%", "999999%"] {
            assert_eq!(Ppm::parse(bad), None, "{bad}");
        }
    }
}
