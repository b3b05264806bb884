//! Glob patterns for `KEYS`, `SCAN` and `CONFIG GET`. The syntax includes `*`, `?`, `[a-z]` and `[^a]`. A backslash
//! escapes a special character.

use std::format;
use std::string::String;
use std::sync::OnceLock;
use std::vec::Vec;

/// The maximum length of a pattern, in bytes.
const PATTERN_MAX: usize = 256;
const WORDS: usize = PATTERN_MAX / 64 + 1;

/// A set of positions in a pattern. Position n lies after the nth element that is not a `*`.
type Positions = [u64; WORDS];

/// A client's pattern. It is compiled when it is first used, so commands that are only parsed or queued stay cheap.
pub struct Pattern {
    text: Vec<u8>,
    matcher: OnceLock<Matcher>,
}

impl Pattern {
    pub fn new(text: &[u8]) -> Result<Pattern, String> {
        let error = || format!("ERR a pattern can be at most {PATTERN_MAX} bytes long");
        (text.len() <= PATTERN_MAX)
            .then(|| Pattern { text: text.to_vec(), matcher: OnceLock::new() })
            .ok_or_else(error)
    }

    pub fn matches(&self, text: &[u8]) -> bool {
        self.matcher.get_or_init(|| Matcher::new(&self.text)).matches(text)
    }
}

/// A compiled pattern. The node serves no other client while it matches, so the matcher follows all possible positions
/// at once (the Shift-And algorithm). Its running time is linear in the length of the text, whatever the pattern.
struct Matcher {
    /// For each byte, the positions that precede an element that matches it.
    before: Vec<Positions>,
    /// The positions of the `*`s.
    stars: Positions,
    end: usize,
}

impl Matcher {
    fn new(mut rest: &[u8]) -> Matcher {
        let mut pattern = Matcher { before: std::vec![[0; WORDS]; 256], stars: [0; WORDS], end: 0 };
        while let Some((element, length)) = element(rest) {
            let (word, bit) = (pattern.end / 64, 1 << (pattern.end % 64));
            if rest[0] == b'*' {
                pattern.stars[word] |= bit;
            } else {
                let taken = (0..=u8::MAX).filter(|&byte| element.takes(byte));
                taken.for_each(|byte| pattern.before[usize::from(byte)][word] |= bit);
                pattern.end += 1;
            }
            rest = &rest[length..];
        }
        pattern
    }

    fn matches(&self, text: &[u8]) -> bool {
        let mut reached: Positions = core::array::from_fn(|word| u64::from(word == 0));
        for &byte in text {
            let (before, mut carry) = (&self.before[usize::from(byte)], 0);
            for (word, reached) in reached.iter_mut().enumerate().take(self.end / 64 + 1) {
                let advancing = *reached & before[word];
                *reached = (advancing << 1) | carry | (*reached & self.stars[word]);
                carry = advancing >> 63;
            }
        }
        (reached[self.end / 64] >> (self.end % 64)) & 1 == 1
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

    fn matches(pattern: &[u8], text: &[u8]) -> bool {
        Pattern::new(pattern).expect("a short pattern").matches(text)
    }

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
    }

    #[test]
    fn positions_carry_over_between_words() {
        for length in [63, 64, 65, 128, 254] {
            let pattern = [b"*", &b"a".repeat(length)[..], b"b"].concat();
            let found = [length - 1, length, 100_000]
                .map(|count| matches(&pattern, &[&b"a".repeat(count)[..], b"b"].concat()));
            assert_eq!(found, [false, true, true], "{length}");
        }
        assert!(matches(&[b'?'; 256], &[0; 256]) && Pattern::new(&[b'?'; 257]).is_err());
    }
}
