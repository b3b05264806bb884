//! Parses the subset of Redis replies that the benchmark needs.

use std::io;

/// A reply to `SET`, `GET` or `AUTH`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply<'a> {
    Done,
    /// The key does not exist.
    Missing,
    /// An error reply. Holds the first word of the message.
    Error(&'a str),
}

/// Parses the first reply in `input`. Returns the reply and its length, or `None` if the reply is incomplete.
pub fn first(input: &[u8]) -> io::Result<Option<(Reply<'_>, usize)>> {
    let broken = || io::Error::other("the response is not a valid Redis reply");
    let Some(end) = input.iter().position(|&byte| byte == b'\n') else { return Ok(None) };
    let line = input[..end].strip_suffix(b"\r").ok_or_else(broken)?;
    let line = str::from_utf8(line).map_err(|_| broken())?;
    let length = end + 1;
    Ok(match line.split_at_checked(1).ok_or_else(broken)? {
        ("+" | ":", _) => Some((Reply::Done, length)),
        ("_", "") | ("$", "-1") => Some((Reply::Missing, length)),
        ("-", error) => Some((Reply::Error(error.split(' ').next().unwrap_or_default()), length)),
        ("$", value) => {
            let value: usize = value.parse().map_err(|_| broken())?;
            let length = value.checked_add(length + 2).ok_or_else(broken)?;
            (input.len() >= length).then_some((Reply::Done, length))
        }
        _ => return Err(broken()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_recognised_as_soon_as_it_is_complete() {
        let replies = [
            ("+OK\r\n", Reply::Done),
            (":1\r\n", Reply::Done),
            ("$4\r\na\r\nb\r\n", Reply::Done),
            ("$0\r\n\r\n", Reply::Done),
            ("$-1\r\n", Reply::Missing),
            ("_\r\n", Reply::Missing),
            ("-REJECTED w needs 2, but 1 can be reached\r\n", Reply::Error("REJECTED")),
        ];
        for (text, reply) in replies {
            for cut in 0..text.len() {
                assert_eq!(first(&text.as_bytes()[..cut]).expect("valid"), None, "{text:?} up to {cut}");
            }
            let more = std::format!("{text}+OK\r\n");
            assert_eq!(first(more.as_bytes()).expect("valid"), Some((reply, text.len())));
        }
        for broken in ["HTTP/1.1 400\r\n", "\r\n", "+OK\n", "$x\r\n", "$18446744073709551615\r\n"] {
            assert!(first(broken.as_bytes()).is_err(), "{broken:?}");
        }
    }
}
