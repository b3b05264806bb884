//! Splits an inline request (a line of words) the way Redis does.
//!
//! A word can contain quoted parts. In double quotes, `\n`, `\r`, `\t`, `\b`, `\a` and `\xHH` stand for single bytes,
//! and a backslash followed by any other byte stands for that byte. In single quotes, only `\'` is special.

use std::vec::Vec;

/// Returns the words of `line`, or `None` if a quote is unterminated or a closing quote is followed by anything but
/// whitespace. The words are stored in `text`.
pub fn split<'a>(line: &[u8], text: &'a mut Vec<u8>) -> Option<Vec<&'a [u8]>> {
    let (mut words, mut rest) = (Vec::new(), line.trim_ascii_start());
    while !rest.is_empty() {
        let start = text.len();
        rest = take_word(rest, text)?.trim_ascii_start();
        words.push(start..text.len());
    }
    Some(words.into_iter().map(|word| &text[word]).collect())
}

/// Appends the first word to `text` and returns the rest of the line.
fn take_word<'a>(line: &'a [u8], text: &mut Vec<u8>) -> Option<&'a [u8]> {
    let mut rest = line;
    while let Some((&byte, after)) = rest.split_first() {
        match byte {
            b'"' | b'\'' => {
                rest = take_quoted(after, byte, text)?;
                return rest.first().is_none_or(u8::is_ascii_whitespace).then_some(rest);
            }
            _ if byte.is_ascii_whitespace() => break,
            _ => text.push(byte),
        }
        rest = after;
    }
    Some(rest)
}

/// Appends everything before the closing `quote` to `text` and returns the rest of the line.
fn take_quoted<'a>(line: &'a [u8], quote: u8, text: &mut Vec<u8>) -> Option<&'a [u8]> {
    let mut rest = line;
    loop {
        let (&byte, after) = rest.split_first()?;
        rest = after;
        match (byte, after.first()) {
            (b'\\', Some(&next)) if quote == b'"' => {
                let (escaped, length) = escape(after).unwrap_or((next, 1));
                text.push(escaped);
                rest = &after[length..];
            }
            (b'\\', Some(b'\'')) => {
                text.push(b'\'');
                rest = &after[1..];
            }
            _ if byte == quote => return Some(rest),
            _ => text.push(byte),
        }
    }
}

/// Decodes an escape sequence. Returns the byte and the length of the sequence, excluding the backslash.
fn escape(text: &[u8]) -> Option<(u8, usize)> {
    let byte = match text.first()? {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 8,
        b'a' => 7,
        b'x' => {
            let digit = |at: usize| char::from(*text.get(at)?).to_digit(16);
            return Some(((digit(1)? * 16 + digit(2)?) as u8, 3));
        }
        _ => return None,
    };
    Some((byte, 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected results come from Redis 7.0.
    #[test]
    fn words_are_split_as_in_redis() {
        for (line, words) in [
            ("  SET k  v \r", &["SET", "k", "v"][..]),
            (r#"a "b c" 'd e'"#, &["a", "b c", "d e"]),
            (r#""\x41\n\"\q" '\'\n'"#, &["A\n\"q", "'\\n"]),
            (r#"a"b c" \n"#, &["ab c", "\\n"]),
            (r#""" ''"#, &["", ""]),
            (r#""\x4" "\xzz""#, &["x4", "xzz"]),
            ("", &[]),
        ] {
            let expected: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
            assert_eq!(split(line.as_bytes(), &mut Vec::new()), Some(expected), "{line}");
        }
        for line in [r#"SET k "v"#, "SET k 'v", r#""a"b"#, "'it''s'", r#""a\"#] {
            assert_eq!(split(line.as_bytes(), &mut Vec::new()), None, "{line}");
        }
    }
}
