//! RESP, the Redis protocol: a request parser and a reply encoder. Both operate on plain buffers.
//!
//! A request is an array of bulk strings (`*2\r\n$3\r\nGET\r\n$1\r\nk\r\n`) or, for interactive use, a single line of
//! words. Requests are never nested, so the parser does not recurse. The parser never preallocates memory based on a
//! declared length. Replies use RESP2 until the client switches to RESP3 with `HELLO 3`.
//!
//! Source: the Redis serialization protocol specification (RESP2 and RESP3).

use std::borrow::ToOwned;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::real::redis::inline;

/// The maximum number of arguments in a request, including the command name.
const ARGS_MAX: usize = 1 << 16;
/// The memory used by an item in a reply, in bytes, excluding the item's text.
const ITEM: usize = size_of::<Value>();
/// The minimum encoded length of an argument, including its header and line endings.
const ARG_MIN: usize = 6;
/// The maximum length of a request, in bytes. The limit is generous because caching libraries write thousands of values
/// in one request.
pub const REQUEST_MAX: usize = 16 << 20;
/// The maximum length of an inline request, in bytes. Redis has the same limit.
const INLINE_MAX: usize = 64 << 10;
/// The maximum length of a `*<count>` or `$<length>` line, in bytes, including the line ending.
const HEADER_MAX: usize = 16;

/// The result of parsing the start of the input.
#[derive(Debug, PartialEq, Eq)]
pub enum Parsed<'a> {
    /// The request is incomplete. Its total length is at least `needed` bytes.
    Incomplete { needed: usize },
    /// A complete request that occupies `used` bytes. An empty line or array has no arguments and is skipped.
    Request { args: Few<&'a [u8], 4>, used: usize },
}

/// The reason the input is not valid RESP. The parser cannot recover, so the connection is closed after this error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolError(pub String);

/// Parses the request at the start of `input`. Never panics, whatever the input. The words of an inline request may
/// need unquoting, so they are stored in `text`.
pub fn parse<'a>(input: &'a [u8], text: &'a mut Vec<u8>) -> Result<Parsed<'a>, ProtocolError> {
    match input.first() {
        None => Ok(Parsed::Incomplete { needed: 1 }),
        Some(b'*') => parse_array(input),
        Some(_) => parse_inline(input, text),
    }
}

fn parse_array(input: &[u8]) -> Result<Parsed<'_>, ProtocolError> {
    let Some((count, mut at)) = header(input, 0, b'*')? else { return Ok(more(input)) };
    if count > ARGS_MAX as i64 {
        return refuse(&format!("invalid multibulk length: at most {ARGS_MAX} arguments are allowed"));
    }
    // As in Redis, arrays of zero or negative length are skipped.
    let count = usize::try_from(count).unwrap_or(0);
    let mut args = Few::new();
    while args.len() < count {
        let Some((length, start)) = header(input, at, b'$')? else {
            // A long request arrives in many chunks, so it is not reparsed until the input is long enough to hold all
            // its arguments.
            let needed = (at + (count - args.len()) * ARG_MIN).max(input.len() + 1);
            return Ok(Parsed::Incomplete { needed });
        };
        let Ok(length) = usize::try_from(length) else { return refuse("invalid bulk length") };
        let end = start.saturating_add(length);
        if end > REQUEST_MAX - 2 {
            return refuse(&format!(
                "invalid bulk length: the request exceeds {REQUEST_MAX} bytes: split it up"
            ));
        }
        let Some(tail) = input.get(end..end + 2) else {
            let needed = end + 2 + (count - args.len() - 1) * ARG_MIN;
            return Ok(Parsed::Incomplete { needed });
        };
        if tail != b"\r\n" {
            return refuse("bulk string exceeds its declared length");
        }
        args.push(&input[start..end]);
        at = end + 2;
    }
    assert!(args.len() == count && at <= input.len());
    Ok(Parsed::Request { args, used: at })
}

/// Returns the number on the line that starts at `at`, and the position of the next line. The line must begin with
/// `sigil`. Returns `None` if the line is incomplete.
#[inline(always)]
fn header(input: &[u8], at: usize, sigil: u8) -> Result<Option<(i64, usize)>, ProtocolError> {
    // Nearly every header is complete and has only a few digits.
    if let Some([first, rest @ ..]) = input.get(at..)
        && *first == sigil
    {
        let mut number = 0;
        for (digits, &byte) in rest.iter().take(HEADER_MAX - 2).enumerate() {
            match byte {
                b'0'..=b'9' => number = 10 * number + i64::from(byte - b'0'),
                b'\r' if digits > 0 && rest.get(digits + 1) == Some(&b'\n') => {
                    return Ok(Some((number, at + digits + 3)));
                }
                _ => break,
            }
        }
    }
    unusual_header(input, at, sigil)
}

/// Like [`header`], but handles incomplete lines, invalid lines and negative numbers.
#[cold]
fn unusual_header(input: &[u8], at: usize, sigil: u8) -> Result<Option<(i64, usize)>, ProtocolError> {
    let Some(line) = input.get(at..).filter(|line| !line.is_empty()) else { return Ok(None) };
    if line[0] != sigil {
        let got = line[..1].escape_ascii();
        return refuse(&format!("expected '{}', got '{got}'", char::from(sigil)));
    }
    let head = &line[..line.len().min(HEADER_MAX)];
    let Some(end) = head.iter().position(|&byte| byte == b'\r') else {
        return if head.len() == HEADER_MAX { refuse("length has too many digits") } else { Ok(None) };
    };
    match head.get(end + 1) {
        None if head.len() == HEADER_MAX => return refuse("length has too many digits"),
        None => return Ok(None),
        Some(b'\n') => {}
        Some(_) => return refuse("line does not end in CRLF"),
    }
    let (sign, digits) = head[1..end].strip_prefix(b"-").map_or((1, &head[1..end]), |digits| (-1, digits));
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return refuse(if sigil == b'*' { "invalid multibulk length" } else { "invalid bulk length" });
    }
    // The header length limit prevents the number from overflowing.
    let number = digits.iter().fold(0, |number, digit| 10 * number + i64::from(digit - b'0'));
    Ok(Some((sign * number, at + end + 2)))
}

fn parse_inline<'a>(input: &'a [u8], text: &'a mut Vec<u8>) -> Result<Parsed<'a>, ProtocolError> {
    let head = &input[..input.len().min(INLINE_MAX)];
    let Some(end) = head.iter().position(|&byte| byte == b'\n') else {
        return if head.len() == INLINE_MAX { refuse("too big inline request") } else { Ok(more(input)) };
    };
    match inline::split(&input[..end], text) {
        Some(args) => Ok(Parsed::Request { args: args.into_iter().collect(), used: end + 1 }),
        None => refuse("unbalanced quotes in request"),
    }
}

fn more(input: &[u8]) -> Parsed<'_> {
    Parsed::Incomplete { needed: input.len() + 1 }
}

fn refuse<T>(why: &str) -> Result<T, ProtocolError> {
    Err(ProtocolError(why.to_owned()))
}

/// The protocol version that a connection uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    #[default]
    Resp2,
    Resp3,
}

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A short status string without line breaks, such as `OK`.
    Simple(&'static str),
    /// A status string returned by a script.
    Status(String),
    /// An error: an upper-case error code, followed by a space and a message.
    Error(String),
    Integer(i64),
    Bulk(Bytes),
    /// A null value.
    Null,
    /// A null array. RESP3 encodes it like any other null.
    NullArray,
    Array(Vec<Value>),
    /// A set of values. RESP2 encodes it as an array.
    Set(Vec<Value>),
    /// Key-value pairs. RESP2 encodes them as an array of alternating keys and values.
    Map(Vec<(Value, Value)>),
    /// A list of pairs, which may include duplicates. RESP2 encodes them as a flat array, and RESP3 as an array of
    /// arrays.
    Pairs(Vec<(Value, Value)>),
}

impl Value {
    pub fn bulk(text: &str) -> Value {
        Value::Bulk(Bytes::from(text))
    }

    pub fn error(text: &str) -> Value {
        Value::Error(text.to_owned())
    }
}

/// Returns the total length of all strings in `value`, in bytes, plus a small per-item overhead.
pub fn length(value: &Value) -> usize {
    let pair = |(key, item): &(Value, Value)| length(key) + length(item);
    match value {
        Value::Bulk(bytes) => ITEM + bytes.len(),
        Value::Status(text) | Value::Error(text) => ITEM + text.len(),
        Value::Array(items) | Value::Set(items) => ITEM + items.iter().map(length).sum::<usize>(),
        Value::Map(pairs) | Value::Pairs(pairs) => ITEM + pairs.iter().map(pair).sum::<usize>(),
        Value::Simple(_) | Value::Integer(_) | Value::Null | Value::NullArray => ITEM,
    }
}

/// Encodes `value` in `dialect` and appends it to `out`.
pub fn write(value: &Value, dialect: Dialect, out: &mut Vec<u8>) {
    match value {
        Value::Simple(text) => line(b'+', text, out),
        Value::Status(text) => line(b'+', &text.replace(char::is_control, " "), out),
        // An error may echo client input. A line break in that input would terminate the reply early, and the rest
        // would be parsed as the next reply.
        Value::Error(text) => line(b'-', &text.replace(char::is_control, " "), out),
        Value::Integer(number) => line(b':', &number.to_string(), out),
        Value::Bulk(bytes) => {
            counted(b'$', bytes.len(), out);
            out.extend_from_slice(bytes);
            out.extend_from_slice(b"\r\n");
        }
        Value::Null if dialect == Dialect::Resp2 => line(b'$', "-1", out),
        Value::NullArray if dialect == Dialect::Resp2 => line(b'*', "-1", out),
        Value::Null | Value::NullArray => line(b'_', "", out),
        Value::Array(items) | Value::Set(items) => {
            let is_set = matches!(value, Value::Set(_)) && dialect == Dialect::Resp3;
            counted(if is_set { b'~' } else { b'*' }, items.len(), out);
            items.iter().for_each(|item| write(item, dialect, out));
        }
        Value::Map(pairs) | Value::Pairs(pairs) => {
            let is_map = matches!(value, Value::Map(_));
            match dialect {
                Dialect::Resp2 => counted(b'*', pairs.len() * 2, out),
                Dialect::Resp3 => counted(if is_map { b'%' } else { b'*' }, pairs.len(), out),
            }
            for (key, item) in pairs {
                if !is_map && dialect == Dialect::Resp3 {
                    line(b'*', "2", out);
                }
                write(key, dialect, out);
                write(item, dialect, out);
            }
        }
    }
}

/// Appends a header line containing `count`. Unlike `to_string`, this function does not allocate.
fn counted(sigil: u8, count: usize, out: &mut Vec<u8>) {
    fn digits(number: usize, out: &mut Vec<u8>) {
        if number >= 10 {
            digits(number / 10, out);
        }
        out.push(b'0' + (number % 10) as u8);
    }
    out.push(sigil);
    digits(count, out);
    out.extend_from_slice(b"\r\n");
}

fn line(sigil: u8, text: &str, out: &mut Vec<u8>) {
    out.push(sigil);
    out.extend_from_slice(text.as_bytes());
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::vec;

    fn request<'a>(args: &[&'a [u8]], used: usize) -> Result<Parsed<'a>, ProtocolError> {
        Ok(Parsed::Request { args: args.iter().copied().collect(), used })
    }

    fn encoded(args: &[Vec<u8>]) -> Vec<u8> {
        let items = args.iter().map(|arg| Value::Bulk(Bytes::new(arg))).collect();
        let mut out = Vec::new();
        write(&Value::Array(items), Dialect::Resp2, &mut out);
        out
    }

    #[test]
    fn both_array_and_inline_requests_are_parsed() {
        let input = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\nPING\r\n";
        assert_eq!(parse(input, &mut Vec::new()), request(&[b"GET", b"k"], 20));
        assert_eq!(parse(&input[20..], &mut Vec::new()), request(&[b"PING"], 6));
        assert_eq!(parse(b"  SET k  v \n", &mut Vec::new()), request(&[b"SET", b"k", b"v"], 12));
        assert_eq!(parse(b"*1\r\n$0\r\n\r\n", &mut Vec::new()), request(&[b""], 10));
    }

    #[test]
    fn empty_requests_are_skipped() {
        assert_eq!(parse(b"\r\nPING", &mut Vec::new()), request(&[], 2));
        assert_eq!(parse(b"*0\r\n", &mut Vec::new()), request(&[], 4));
        assert_eq!(parse(b"*-1\r\n", &mut Vec::new()), request(&[], 5));
    }

    #[test]
    fn an_invalid_length_is_rejected() {
        for input in [
            "*65537\r\n",
            "*9999999999999\r\n",
            "*99999999999999999999\r\n",
            "*1\r\n$-1\r\n",
            "*1\r\n$16777216\r\n",
            "*1\r\n$9223372036854775807\r\n",
        ] {
            assert!(parse(input.as_bytes(), &mut Vec::new()).is_err(), "{input:?}");
        }
        assert_eq!(parse(b"*65536\r\n", &mut Vec::new()), Ok(Parsed::Incomplete { needed: 8 + (6 << 16) }));
        assert_eq!(
            parse(b"*1\r\n$1114112\r\n", &mut Vec::new()),
            Ok(Parsed::Incomplete { needed: 14 + 1_114_112 + 2 })
        );
    }

    #[test]
    fn an_oversized_request_is_rejected_before_it_is_complete() {
        let mut input = b"*17\r\n".to_vec();
        for _ in 0..15 {
            input.extend_from_slice(format!("${}\r\n", 1 << 20).as_bytes());
            input.resize(input.len() + (1 << 20), b'v');
            input.extend_from_slice(b"\r\n");
        }
        input.extend_from_slice(b"$1048576\r\n");
        let long = "invalid bulk length: the request exceeds 16777216 bytes: split it up";
        assert_eq!(parse(&input, &mut Vec::new()), Err(ProtocolError(long.into())));
    }

    #[test]
    fn nested_arrays_and_malformed_input_are_rejected() {
        for input in [
            "*1\r\n*1\r\n",
            "*1\r\n:1\r\n",
            "*x\r\n",
            "*+1\r\n",
            "*1\n$1\r\nk\r\n",
            "*1\rx",
            "*000000000000000001\r\n",
            "*1\r\n$1\r\nkk\r\n",
        ] {
            assert!(parse(input.as_bytes(), &mut Vec::new()).is_err(), "{input:?}");
        }
        assert!(parse(&[b'x'; INLINE_MAX], &mut Vec::new()).is_err());
        assert_eq!(
            parse(&[b'x'; INLINE_MAX - 1], &mut Vec::new()),
            Ok(Parsed::Incomplete { needed: INLINE_MAX })
        );
    }

    #[test]
    fn a_length_that_is_not_a_number_gets_the_same_error_as_in_redis() {
        for (input, error) in
            [("*x\r\n", "invalid multibulk length"), ("*1\r\n$x\r\n", "invalid bulk length")]
        {
            assert_eq!(parse(input.as_bytes(), &mut Vec::new()), Err(ProtocolError(error.into())));
        }
    }

    #[test]
    fn reply_encoding_depends_on_the_dialect() {
        let hello =
            Value::Map(vec![(Value::bulk("proto"), Value::Integer(3)), (Value::bulk("x"), Value::Null)]);
        let mut out = Vec::new();
        write(&hello, Dialect::Resp2, &mut out);
        assert_eq!(out, b"*4\r\n$5\r\nproto\r\n:3\r\n$1\r\nx\r\n$-1\r\n");
        out.clear();
        write(&hello, Dialect::Resp3, &mut out);
        assert_eq!(out, b"%2\r\n$5\r\nproto\r\n:3\r\n$1\r\nx\r\n_\r\n");
        let pairs = Value::Pairs(vec![(Value::Integer(1), Value::Integer(2)); 2]);
        out.clear();
        write(&pairs, Dialect::Resp2, &mut out);
        assert_eq!(out, b"*4\r\n:1\r\n:2\r\n:1\r\n:2\r\n");
        out.clear();
        write(&pairs, Dialect::Resp3, &mut out);
        assert_eq!(out, b"*2\r\n*2\r\n:1\r\n:2\r\n*2\r\n:1\r\n:2\r\n");
    }

    #[test]
    fn an_error_is_a_single_line() {
        let mut out = Vec::new();
        write(&Value::error("ERR unknown command 'a\r\n+OK'"), Dialect::Resp2, &mut out);
        assert_eq!(out, b"-ERR unknown command 'a  +OK'\r\n");
    }

    proptest! {
        #[test]
        fn the_parser_never_panics(input in proptest::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(Parsed::Request { used, .. }) = parse(&input, &mut Vec::new()) {
                prop_assert!(used > 0 && used <= input.len());
            }
        }

        #[test]
        fn a_request_can_be_split_at_any_byte(
            args in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..40), 1..6),
            cut in any::<proptest::sample::Index>(),
        ) {
            let whole = encoded(&args);
            let cut = cut.index(whole.len());
            match parse(&whole[..cut], &mut Vec::new()) {
                Ok(Parsed::Incomplete { needed }) => prop_assert!(needed > cut && needed <= whole.len()),
                other => prop_assert!(false, "parsing the first {cut} bytes returned {other:?}"),
            }
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            let mut text = Vec::new();
            prop_assert_eq!(parse(&whole, &mut text), request(&args, whole.len()));
        }
    }
}
