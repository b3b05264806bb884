//! Glob patterns for `KEYS`, `SCAN` and `CONFIG GET`. The syntax includes `*`, `?`, `[a-z]` and `[^a]`. A backslash
//! escapes a special character.

use std::format;
use std::string::String;
use std::vec::Vec;

/// The maximum length of a pattern, in bytes. The node serves no other client while it matches a pattern.
const PATTERN_MAX: usize = 256;

/// Returns a copy of a client's pattern, or an error if matching it could take too long.
pub fn pattern(word: &[u8]) -> Result<Vec<u8>, String> {
    let error = || format!("ERR a pattern can be at most {PATTERN_MAX} bytes long");
    (word.len() <= PATTERN_MAX).then(|| word.to_vec()).ok_or_else(error)
}

/// Returns whether `text` matches `pattern`. The worst-case running time is proportional to the product of the two
/// lengths.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut at, mut seen) = (0, 0);
    // The backtracking point: the pattern position after the last `*`, and the position of the next text byte that the
    // `*` may consume.
    let mut retry = None;
    loop {
        if pattern.get(at) == Some(&b'*') {
            at += 1;
            retry = Some((at, seen));
            continue;
        }
        match (element(&pattern[at..]), text.get(seen)) {
            (None, None) => return true,
            (Some((element, length)), Some(&byte)) if element.takes(byte) => {
                (at, seen) = (at + length, seen + 1);
            }
            _ => match retry {
                Some((after, from)) if from < text.len() => {
                    retry = Some((after, from + 1));
                    (at, seen) = (after, from + 1);
                }
                _ => return false,
            },
        }
    }
}

/// One element of a pattern. Each element matches exactly one byte.
enum Element<'a> {
    Any,
    Byte(u8),
    /// A character class: the text between the brackets, without `^`, and whether the class is negated.
    Class(&'a [u8], bool),
}

/// Returns the first element of `pattern` and the element's length.
fn element(pattern: &[u8]) -> Option<(Element<'_>, usize)> {
    match pattern {
        [] => None,
        [b'?', ..] => Some((Element::Any, 1)),
        [b'\\', byte, ..] => Some((Element::Byte(*byte), 2)),
        [b'[', rest @ ..] => {
            let is_negated = rest.first() == Some(&b'^');
            let start = usize::from(is_negated);
            let mut end = start;
            while rest.get(end).is_some_and(|&byte| byte != b']') {
                end += if rest[end] == b'\\' { 2 } else { 1 };
            }
            let end = end.min(rest.len());
            Some((Element::Class(&rest[start..end], is_negated), (end + 2).min(pattern.len())))
        }
        [byte, ..] => Some((Element::Byte(*byte), 1)),
    }
}

impl Element<'_> {
    fn takes(&self, byte: u8) -> bool {
        match *self {
            Element::Any => true,
            Element::Byte(wanted) => wanted == byte,
            Element::Class(mut class, is_negated) => {
                let mut is_in = false;
                while let [first, rest @ ..] = class {
                    class = match (first, rest) {
                        (b'\\', [quoted, rest @ ..]) => {
                            is_in |= *quoted == byte;
                            rest
                        }
                        (from, [b'-', to, rest @ ..]) => {
                            is_in |= (*from.min(to)..=*from.max(to)).contains(&byte);
                            rest
                        }
                        (one, rest) => {
                            is_in |= *one == byte;
                            rest
                        }
                    }
                }
                is_in != is_negated
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_matching_follows_the_redis_rules() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*llo", "heeeello", true),
            ("h[ae]llo", "hallo", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hello", false),
            ("h[a-c]llo", "hbllo", true),
            ("a\\*b", "a*b", true),
            ("a\\*b", "axb", false),
            ("user:*:name", "user:5:name:name", true),
            ("*a*b", "xxaxxbxx", false),
            ("", "a", false),
            ("a", "", false),
            ("[", "[", false),
            ("\\", "\\", true),
        ] {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), expected, "{pattern} {text}");
        }
        // Matching is fast even with a long pattern.
        let (pattern, text) = (b"*a".repeat(500), b"a".repeat(400));
        assert!(!matches(&pattern, &text), "400 bytes must not match a pattern that needs 500");
    }
}
