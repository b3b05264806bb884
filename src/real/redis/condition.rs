//! [`Condition`]: what a conditional `SET` or delete requires of the current value.

use std::string::String;

use crate::real::redis::word::{SYNTAX, is};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition<'a> {
    Exists(bool),
    Equals(&'a [u8]),
    DiffersFrom(&'a [u8]),
}

impl<'a> Condition<'a> {
    /// If `words` begins with a condition, removes and returns it.
    pub fn take(words: &mut &[&'a [u8]]) -> Result<Option<Condition<'a>>, String> {
        let [word, rest @ ..] = *words else { return Ok(None) };
        let (condition, rest) = match rest {
            _ if is(word, "NX") => (Condition::Exists(false), rest),
            _ if is(word, "XX") => (Condition::Exists(true), rest),
            [value, rest @ ..] if is(word, "IFEQ") => (Condition::Equals(value), rest),
            [value, rest @ ..] if is(word, "IFNE") => (Condition::DiffersFrom(value), rest),
            _ if is(word, "IFDEQ") || is(word, "IFDNE") => {
                return Err("UNSUPPORTED values cannot be compared by digest: use IFEQ or IFNE".into());
            }
            _ => return Ok(None),
        };
        *words = rest;
        Ok(Some(condition))
    }

    /// Parses the options of `DELEX`.
    pub fn for_delete(mut words: &[&'a [u8]]) -> Result<Condition<'a>, String> {
        let condition = Condition::take(&mut words)?.filter(|it| !matches!(it, Condition::Exists(_)));
        condition.filter(|_| words.is_empty()).ok_or_else(|| SYNTAX.into())
    }

    pub fn holds(self, current: Option<&[u8]>) -> bool {
        match self {
            Condition::Exists(exists) => current.is_some() == exists,
            Condition::Equals(value) => current == Some(value),
            Condition::DiffersFrom(value) => current != Some(value),
        }
    }
}
