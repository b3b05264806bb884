//! Helpers that parse the words of a request as keywords or numbers.

use std::borrow::ToOwned;
use std::string::{String, ToString};

use crate::base::limits::KEY_MAX;

pub const SYNTAX: &str = "ERR syntax error";

/// Returns the word in upper case, for comparison with a keyword. Keywords are ASCII, so a non-ASCII word never matches
/// one.
pub fn upper(word: &[u8]) -> String {
    String::from_utf8_lossy(word).to_ascii_uppercase()
}

/// Returns a printable prefix of the word, for error messages.
pub fn quoted(word: &[u8]) -> String {
    word.get(..32).unwrap_or(word).escape_ascii().to_string()
}

/// The maximum length of a number, as in Redis. Parsing any number of leading zeros would hold up the node.
pub const NUMBER_MAX: usize = 5119;

/// Parses an integer as strictly as Redis does: no plus sign, leading zeros or spaces.
pub fn integer(word: &[u8]) -> Result<i64, String> {
    let number = Some(word)
        .filter(|it| it.len() <= NUMBER_MAX)
        .and_then(|it| str::from_utf8(it).ok()?.parse::<i64>().ok());
    number
        .filter(|number| number.to_string().as_bytes() == word)
        .ok_or_else(|| "ERR value is not an integer or out of range".to_owned())
}

/// Returns whether the word matches `keyword`, ignoring case.
pub fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Returns whether `words` is the command `name`, possibly inside `KV.WITH`.
pub fn is_command(words: &[&[u8]], name: &str) -> bool {
    let found = match words {
        [first, rest @ ..] if is(first, "KV.WITH") => rest.iter().skip_while(|word| !is(word, "DO")).nth(1),
        _ => words.first(),
    };
    found.is_some_and(|found| is(found, name))
}

/// Like [`quoted`], but never shortens a valid key.
pub fn quoted_key(key: &[u8]) -> impl core::fmt::Display {
    key.get(..KEY_MAX).unwrap_or(key).escape_ascii()
}

/// The length at which [`shortened`] cuts an error, in bytes. It leaves room for the prefix of a partial failure.
const ERROR_MAX: usize = 900;

/// Shortens an error so that Redis's `MIGRATE` can read it. `MIGRATE` reads at most 1,023 bytes per reply and takes the
/// rest for the next reply, so it would delete a refused key from its source because of another key's `OK`.
pub fn shortened(mut error: String) -> String {
    if error.len() > ERROR_MAX {
        // Part of a context is useless.
        let context = error.find("; context ").unwrap_or(ERROR_MAX);
        error.truncate(error.floor_char_boundary(context.min(ERROR_MAX)));
        error.push_str("...");
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_error_is_cut_between_characters_and_before_its_context() {
        let unknown = |length| std::format!("UNKNOWN; context {}", "c".repeat(length));
        assert_eq!(shortened(unknown(100)), unknown(100));
        assert_eq!(shortened(unknown(ERROR_MAX)), "UNKNOWN...");
        assert_eq!(shortened(std::format!("x{}", "é".repeat(ERROR_MAX))).len(), ERROR_MAX + 2);
    }
}
