//! Validation of individual values in a scenario file.

use core::fmt::Display;
use core::ops::Range;
use std::format;
use std::string::String;

use super::place::Spanned;
use super::text::{As, Between, Spans};
use crate::base::time::Duration;
use crate::file::Problem;
use crate::node::consistency::Word;

pub(super) const MINUTE: Duration = Duration::from_secs(60);

pub(super) type Checked<T> = Result<T, Problem>;

pub(super) fn refuse<T>(span: Range<usize>, message: String, allowed: impl Into<String>) -> Checked<T> {
    Err(Problem::at(span, message, allowed))
}

pub(super) fn value<T: Copy>(spanned: &Spanned<As<T>>) -> T {
    spanned.get_ref().0
}

/// Returns `number`, which must be in `low..=high`, or `default` if the file omits it.
pub(super) fn within<T>(name: &str, number: &Option<Spanned<T>>, default: T, low: T, high: T) -> Checked<T>
where
    T: Copy + PartialOrd + Display,
{
    let Some(spanned) = number else { return Ok(default) };
    let number = *spanned.get_ref();
    if number < low || number > high {
        let message = format!("{name} = {number} is not valid");
        return refuse(spanned.span(), message, format!("{low} to {high}"));
    }
    Ok(number)
}

/// Returns the lower and upper bounds of a range, or `default` if the file omits it.
pub(super) fn between(
    name: &str,
    spans: &Option<Spans>,
    default: (Duration, Duration),
) -> Checked<(Duration, Duration)> {
    let Some(spanned) = spans else { return Ok(default) };
    let &Between { min: As(min), max: As(max) } = spanned.get_ref();
    if min > max || max > MINUTE {
        let message = format!("{name} cannot range from {min} to {max}");
        return refuse(spanned.span(), message, "min no greater than max, and max at most 60s");
    }
    Ok((min, max))
}

/// Parses the value of `consistency`, which is a single word.
pub(super) fn word(spanned: &Spanned<String>) -> Checked<Word> {
    let text = spanned.get_ref();
    Word::parse(text).or_else(|allowed| {
        let allowed = format!("{allowed}; `r` and `w` set other levels");
        refuse(spanned.span(), format!("invalid value \"{text}\" for consistency"), allowed)
    })
}

/// Describes the range of valid times in a run, for use in error messages.
pub(super) fn before_end(duration: Duration) -> String {
    format!("a time within the {duration} run")
}
