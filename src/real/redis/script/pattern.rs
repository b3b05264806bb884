//! [`Search`]: rehearses a search for a Lua pattern, to learn whether Lua's own matcher would finish it in time.
//!
//! The rehearsal takes the same path as that matcher (Lua 5.1 reference manual, section 5.4.1), but it counts its steps
//! and records no captures. Every function returns `None` if the search is too long or too deep. A search that reaches
//! a back reference counts as too long, because its path depends on the captures.

/// The maximum number of steps in a search.
pub const STEPS_MAX: usize = 50_000_000;
/// The maximum depth of recursion. Each repeated or optional item in a pattern adds a level.
const DEPTH_MAX: usize = 100;

pub struct Search<'a> {
    text: &'a [u8],
    steps_left: usize,
}

/// The end of a match, or `None` if the pattern does not match.
type End = Option<usize>;

impl<'a> Search<'a> {
    pub fn new(text: &'a [u8]) -> Search<'a> {
        Search { text, steps_left: STEPS_MAX }
    }

    /// Searches for the first match. `from` counts from 1, or from the end if it is negative.
    pub fn first(&mut self, pattern: &[u8], from: i64) -> Option<()> {
        let length = self.text.len() as i64;
        let from = (if from < 0 { length + from } else { from - 1 }).clamp(0, length) as usize;
        if let Some(anchored) = pattern.strip_prefix(b"^") {
            return self.end(from, anchored, 0).map(drop);
        }
        for at in from..=self.text.len() {
            if self.end(at, pattern, 0)?.is_some() {
                break;
            }
        }
        Some(())
    }

    /// Searches for all matches. Each match costs `each` further steps.
    pub fn all(&mut self, pattern: &[u8], each: usize) -> Option<()> {
        let mut at = 0;
        while at <= self.text.len() {
            let end = self.end(at, pattern, 0)?;
            self.spend(end.map_or(0, |_| each))?;
            at = end.unwrap_or(0).max(at + 1);
        }
        Some(())
    }

    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps_left = self.steps_left.checked_sub(steps)?;
        Some(())
    }

    /// Matches `pattern` at position `at`.
    fn end(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> Option<End> {
        self.spend(if depth > DEPTH_MAX { usize::MAX } else { 1 })?;
        loop {
            self.spend(1)?;
            pattern = match pattern {
                [] => return Some(Some(at)),
                [b'$'] => return Some((at == self.text.len()).then_some(at)),
                [b'%', b'0'..=b'9', ..] => return None,
                [b'(' | b')', rest @ ..] => rest,
                [b'%', b'b', open, close, rest @ ..] => {
                    let Some(end) = self.balanced(at, *open, *close)? else { return Some(None) };
                    at = end;
                    rest
                }
                [b'%', b'f', class @ ..] if class.starts_with(b"[") => {
                    let (class, rest) = split_item(class);
                    self.spend(class.len())?;
                    let is_in = |at: usize| takes(class, self.text.get(at).copied().unwrap_or(0));
                    if is_in(at.wrapping_sub(1)) || !is_in(at) {
                        return Some(None);
                    }
                    rest
                }
                _ => match split_item(pattern) {
                    (item, [times @ (b'?' | b'*' | b'+' | b'-'), rest @ ..]) => {
                        return self.repeat(at, (item, *times), rest, depth + 1);
                    }
                    (item, rest) if self.takes(item, at)? => {
                        at += 1;
                        rest
                    }
                    _ => return Some(None),
                },
            }
        }
    }

    /// Matches an item as often as `times` allows, followed by `rest`.
    fn repeat(&mut self, at: usize, (item, times): (&[u8], u8), rest: &[u8], depth: usize) -> Option<End> {
        let mut last = at;
        if times == b'-' {
            loop {
                let end = self.end(last, rest, depth)?;
                if end.is_some() || !self.takes(item, last)? {
                    return Some(end);
                }
                last += 1;
            }
        }
        while (times != b'?' || last == at) && self.takes(item, last)? {
            last += 1;
        }
        for next in (at + usize::from(times == b'+')..=last).rev() {
            if let Some(end) = self.end(next, rest, depth)? {
                return Some(Some(end));
            }
        }
        Some(None)
    }

    fn takes(&mut self, item: &[u8], at: usize) -> Option<bool> {
        self.spend(item.len())?;
        Some(self.text.get(at).is_some_and(|&byte| takes(item, byte)))
    }

    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Option<End> {
        let mut unclosed = usize::from(self.text.get(at) == Some(&open));
        let mut end = at + 1;
        while unclosed > 0 && end < self.text.len() {
            self.spend(1)?;
            match self.text[end] {
                byte if byte == close && unclosed == 1 => return Some(Some(end + 1)),
                byte if byte == close => unclosed -= 1,
                byte => unclosed += usize::from(byte == open),
            }
            end += 1;
        }
        Some(None)
    }
}

/// Splits off the first item, which matches a single byte. The first character of a class may be `]`.
fn split_item(pattern: &[u8]) -> (&[u8], &[u8]) {
    let rest = match pattern {
        [b'[', b'^', class @ ..] | [b'[', class @ ..] => after_class(class),
        [b'%', _, rest @ ..] | [_, rest @ ..] | rest => rest,
    };
    pattern.split_at(pattern.len() - rest.len())
}

fn after_class(mut class: &[u8]) -> &[u8] {
    while let [b'%', _, rest @ ..] | [_, rest @ ..] = class {
        class = rest;
        if let [b']', rest @ ..] = class {
            return rest;
        }
    }
    class
}

fn takes(item: &[u8], byte: u8) -> bool {
    match item {
        [b'.'] => true,
        [b'%', name] => is_named(*name, byte),
        [b'[', b'^', class @ ..] => !is_listed(class, byte),
        [b'[', class @ ..] => is_listed(class, byte),
        _ => item == [byte],
    }
}

/// Returns whether a class contains `byte`. `class` includes its closing bracket.
fn is_listed(mut class: &[u8], byte: u8) -> bool {
    loop {
        let (is_in, rest) = match class {
            [] | [_] => return false,
            [b'%', name, rest @ ..] => (is_named(*name, byte), rest),
            [from, b'-', to, rest @ ..] if !rest.is_empty() => ((*from..=*to).contains(&byte), rest),
            [one, rest @ ..] => (*one == byte, rest),
        };
        if is_in {
            return true;
        }
        class = rest;
    }
}

/// Returns whether `%` followed by `name` matches `byte`.
fn is_named(name: u8, byte: u8) -> bool {
    let is_in = match name.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return name == byte,
    };
    is_in == name.is_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::rng::Stream;
    use std::string::String;

    /// If the rehearsal left Lua's path, it could finish quickly while Lua searched for hours.
    #[test]
    fn the_rehearsal_ends_where_lua_does() {
        let pieces = "a b . ] [ ^ - * + ? $ % ( ) %a %S %z %] [a-b] [^a] [a-%%] []a] %b() %baa %f[a]";
        let (pieces, letters) =
            (pieces.split(' ').collect::<std::vec::Vec<_>>(), ["a", "a", "b", "]", "(", ")", " ", "-"]);
        let (lua, mut stream, mut matched) = (mlua::Lua::new(), Stream::new(1, "patterns", 0), 0);
        let find: mlua::Function = lua.load("return string.find").eval().expect("the library is loaded");
        for round in 0..30_000 {
            let mut draw = |from: &[&str], count| {
                (0..count).filter_map(|_| stream.pick(from).copied()).collect::<String>()
            };
            let (pattern, text) = (draw(&pieces, 1 + round % 5), draw(&letters, round % 7));
            // Lua stops as soon as it finds that a pattern is malformed.
            let Ok((_, end)) = find.call::<(End, End)>((&*text, std::format!("^{pattern}"))) else {
                continue;
            };
            assert_eq!(
                Search::new(text.as_bytes()).end(0, pattern.as_bytes(), 0),
                Some(end),
                "{pattern:?} {text:?}"
            );
            matched += usize::from(end.is_some());
        }
        assert!(matched > 1_000, "{matched}");
    }
}
