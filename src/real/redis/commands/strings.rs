//! String commands.

use std::borrow::ToOwned;
use std::collections::HashSet;
use std::format;
use std::string::{String, ToString};
use std::time::Instant;
use std::vec;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::base::limits::VALUE_MAX;
use crate::node::request::{Alteration, Command, Expiry, Request};
use crate::real::redis::action::{Action, Requests, get, request};
use crate::real::redis::attempts::{ATTEMPTS, Attempts, BUSY};
use crate::real::redis::commands::wrong_number;
use crate::real::redis::condition::Condition;
use crate::real::redis::decimal::{Decimal, is_infinite};
use crate::real::redis::keys::Touch;
use crate::real::redis::lifetime::{self, MILLIS, SECONDS, Unit};
use crate::real::redis::options::Taker;
use crate::real::redis::resp::Value;
use crate::real::redis::shape::{Met, Shape, Show};
use crate::real::redis::spec::{ALL, ONE, Spec};
use crate::real::redis::task::Task;
use crate::real::redis::word::{SYNTAX, integer, is, quoted};
use crate::ring::strong::StrongPrefixes;

const RACE: &str = "If two clients use different nodes at the same time, both can get the same reply, and one \
                    change can be lost. (Keys that begin with `strong:` are not affected.)";
const ONLY_STRONG: &str = "The key must begin with `strong:`.";

pub const TABLE: &[Spec] = &[
    Spec::new("GET", 2, "readonly fast", ONE, |args| Ok(Action::ask(Shape::Get, Few::one(get(args[0]))))),
    Spec::strong("SET", -3, "write denyoom", ONE, set)
        .differs(
            "`NX` and `XX`, and the `IFEQ` and `IFNE` of Redis 8.4, work only for keys that begin with `strong:`. \
             Expiry times after the year 2554 are refused. For `GET`, see `GETSET`.",
        ),
    Spec::strong("SETNX", 3, "write denyoom fast", ONE, |args, strong| {
        condition(args[0], strong)?;
        Ok(Action::ask(Shape::If(Met::One), Few::one(create(args[0], args[1], Expiry::Never))))
    })
    .differs(ONLY_STRONG),
    Spec::new("SETEX", 4, "write denyoom", ONE, |args| setex(args, SECONDS, "setex")),
    Spec::new("PSETEX", 4, "write denyoom", ONE, |args| setex(args, MILLIS, "psetex")),
    Spec::new("MGET", -2, "readonly fast", ALL, mget),
    Spec::new("MSET", -3, "write denyoom", (1, -1, 2), mset)
        .but("Other clients can see some of the new values before all have been written. Concurrent commands can \
         each win some of the keys."),
    Spec::strong("GETSET", 3, "write denyoom fast", ONE, |args, strong| {
        Ok(exchange(args[0], args[1], Expiry::Never, strong))
    })
        .but(RACE),
    Spec::strong("GETDEL", 2, "write fast", ONE, getdel).but(RACE),
    Spec::strong("APPEND", 3, "write denyoom fast", ONE, append).but(
        "Unless the key is strong, a concurrent change through another node can occasionally be lost; see the \
         key points of the manual's page on Redis commands.",
    ),
    Spec::new("SETRANGE", 4, "write denyoom", ONE, setrange)
        .differs("The string length is limited by `limits.value_max`. See also `APPEND`."),
    Spec::new("INCRBYFLOAT", 3, "write denyoom fast", ONE, incrbyfloat)
        .differs(
            "Sums are exact, whereas Redis may round the last few digits. Numbers can have up to 38 digits before \
             the decimal point and 17 after it, and hexadecimal numbers must be integers. See also `APPEND`.",
        ),
    Spec::new("STRLEN", 2, "readonly fast", ONE, |args| {
        Ok(show_text(args[0], |text| Value::Integer(text.len() as i64)))
    }),
    Spec::new("GETRANGE", 4, "readonly", ONE, getrange),
    Spec::new("SUBSTR", 4, "readonly", ONE, getrange),
];

fn put(key: &[u8], value: &[u8], expiry: Expiry) -> Request {
    request(key, Command::Put { value: Bytes::new(value), context: None, expiry })
}

/// Returns a request that writes a value only if the key does not exist yet. The key must be strong.
fn create(key: &[u8], value: &[u8], expiry: Expiry) -> Request {
    // A key without a value has revision 0. If the key turns out not to be strong, the node rejects this context.
    let context = Some(Bytes::from("0"));
    request(key, Command::Put { value: Bytes::new(value), context, expiry })
}

/// The options of `SET`: `[NX | XX | IFEQ value | IFNE value] [GET] [EX | PX | EXAT | PXAT time | KEEPTTL]`.
#[derive(Debug)]
pub struct SetOptions<'a> {
    pub only_if: Option<Condition<'a>>,
    pub gets: bool,
    pub expiry: Expiry,
}

impl<'a> SetOptions<'a> {
    pub fn parse(mut words: &[&'a [u8]]) -> Result<SetOptions<'a>, String> {
        let (mut only_if, mut gets, mut expiry, mut unit) = (None, false, None, None);
        while let [word, rest @ ..] = words {
            if is(word, "GET") {
                (gets, words) = (true, rest);
            } else if let Some(next) = Condition::take(&mut words)? {
                if *only_if.get_or_insert(next) != next {
                    return Err(SYNTAX.to_owned());
                }
            } else if !unit.get_or_insert(word).eq_ignore_ascii_case(word) {
                // As in Redis, an expiry option may be repeated, but not combined with another.
                return Err(SYNTAX.to_owned());
            } else {
                let (set, rest) = lifetime::option(words, "set", KEEP)?;
                (expiry, words) = (Some(set), rest);
            }
        }
        Ok(SetOptions { only_if, gets, expiry: expiry.unwrap_or_default() })
    }
}

fn set(args: &[&[u8]], strong: &StrongPrefixes) -> Result<Action, String> {
    let SetOptions { only_if, gets, expiry } = SetOptions::parse(&args[2..])?;
    let exists = match only_if {
        None => None,
        Some(Condition::Exists(exists)) => condition(args[0], strong).map(|()| Some(exists))?,
        Some(test @ (Condition::Equals(other) | Condition::DiffersFrom(other))) => {
            condition(args[0], strong)?;
            let (value, other) = (Bytes::new(args[1]), Some(Bytes::new(other)));
            let must_match = matches!(test, Condition::Equals(_));
            return Ok(modify(args[0], expiry, move |old| {
                let next = ((old == other) == must_match).then(|| value.clone());
                let reply =
                    if gets { old.map(Value::Bulk) } else { next.as_ref().map(|_| Value::Simple("OK")) };
                Ok((next, reply.unwrap_or(Value::Null)))
            }));
        }
    };
    let (key, value) = (args[0], args[1]);
    Ok(match (exists, gets) {
        (None, false) => Action::ask(Shape::Set, Few::one(put(key, value, expiry))),
        (None, true) => exchange(key, value, expiry, strong),
        (Some(false), false) => Action::ask(Shape::If(Met::Okay), Few::one(create(key, value, expiry))),
        (Some(true), false) => {
            Action::ask(Shape::If(Met::Okay), Few::one(swap(key, Some(value), expiry, exists)))
        }
        (Some(_), true) => Action::ask(Shape::Old, Few::one(swap(key, Some(value), expiry, exists))),
    })
}

/// Returns a request that replaces or deletes the value of a register; see [`Alteration::Swap`].
fn swap(key: &[u8], value: Option<&[u8]>, expiry: Expiry, if_exists: Option<bool>) -> Request {
    request(key, Command::Alter(Alteration::Swap { value: value.map(Bytes::new), expiry, if_exists }))
}

const KEEP: (&str, Expiry) = ("KEEPTTL", Expiry::Keep);

/// Parses `SETEX key time value`, with the time in `unit`.
fn setex(args: &[&[u8]], unit: Unit, name: &str) -> Result<Action, String> {
    let expiry = Expiry::At(unit.positive_time(args[1], name)?);
    Ok(Action::ask(Shape::Set, Few::one(put(args[0], args[2], expiry))))
}

/// Returns an error unless conditional writes to `key` are allowed.
pub fn condition(key: &[u8], strong: &StrongPrefixes) -> Result<(), String> {
    if strong.cover(key) {
        return Ok(());
    }
    Err(format!(
        "UNSUPPORTED a conditional write to '{}' is unsafe, because two clients could both succeed: \
         use a key that begins with {strong} (the `strong` setting of a new cluster adds prefixes)",
        quoted(key)
    ))
}

fn mget(keys: &[&[u8]]) -> Result<Action, String> {
    // As in Redis, a key that holds the wrong type is treated as missing.
    let show = Show::new(|held| Ok(held.text().ok().flatten().map_or(Value::Null, Value::Bulk)));
    Ok(Action::ask(Shape::Each(show), keys.iter().map(|key| get(key)).collect()))
}

fn mset(pairs: &[&[u8]]) -> Result<Action, String> {
    if !pairs.len().is_multiple_of(2) {
        return Err(wrong_number("mset"));
    }
    // If a key appears more than once, only its last value is sent, because the requests run concurrently.
    let mut seen = HashSet::new();
    let last = pairs.chunks(2).rev().filter(|pair| seen.insert(pair[0]));
    let mut puts: Requests = last.map(|pair| put(pair[0], pair[1], Expiry::Never)).collect();
    puts.reverse();
    Ok(Action::ask(Shape::Set, puts))
}

/// Returns an action that reads a string, passes it to `show` and replies with the result. A missing key is treated as
/// an empty string.
fn show_text(key: &[u8], show: impl Fn(Bytes) -> Value + Send + Sync + 'static) -> Action {
    Action::look(key, Show::new(move |held| Ok(show(held.text()?.unwrap_or_default()))))
}

fn getrange(args: &[&[u8]]) -> Result<Action, String> {
    let (start, end) = (integer(args[1])?, integer(args[2])?);
    Ok(show_text(args[0], move |text| Value::Bulk(Bytes::new(part(&text, start, end)))))
}

/// Returns the bytes from `start` to `end`, inclusive. Negative positions count from the end of the string.
pub fn part(text: &[u8], start: i64, end: i64) -> &[u8] {
    let length = text.len() as i64;
    let place = |at: i64| if at < 0 { at.saturating_add(length).max(0) } else { at };
    if start < 0 && end < 0 && start > end {
        return &[];
    }
    let (start, end) = (place(start), place(end).min(length - 1));
    if start > end { &[] } else { &text[start as usize..=end as usize] }
}

/// Returns an action that performs a read-modify-write on a string. `step` takes the current string and returns the new
/// string (if any) and the reply. The write carries the context from the read. If the key is a register or a counter
/// and another client modifies it concurrently, the action is retried. With [`Expiry::Keep`], this applies to any key.
fn modify(
    key: &[u8],
    expiry: Expiry,
    step: impl Fn(Option<Bytes>) -> Result<(Option<Bytes>, Value), String> + Send + Sync + 'static,
) -> Action {
    let key = Bytes::new(key);
    let touches = vec![Touch::write(&key)];
    Action::Task(Task::new(Taker::Steps, touches, async move |node| {
        let mut attempts = Attempts::new(Instant::now() + node.timeout());
        for _ in 0..ATTEMPTS {
            let node = &node.for_step();
            let held = node.read(&key).await?;
            let (context, expiry) =
                (Some(held.context.clone()), attempts.next_expiry(expiry, &held, Instant::now()));
            // If the value expired before the write arrived, the new one would have no expiry time to keep.
            let until = held.until.filter(|_| expiry == Expiry::Keep);
            let hurried = until.map(|until| node.within(lifetime::rest(until).max(1) as u64));
            let node = hurried.as_ref().unwrap_or(node);
            let (next, reply) = step(held.text()?)?;
            let Some(value) = next else { return Ok(reply) };
            if node.write_if(&key, Command::Put { value, context, expiry }).await?.is_some() {
                return Ok(reply);
            }
            attempts.pause().await;
        }
        Err(BUSY.to_owned())
    }))
}

/// Returns an action that writes a value and replies with the previous value.
fn exchange(key: &[u8], next: &[u8], expiry: Expiry, strong: &StrongPrefixes) -> Action {
    if strong.cover(key) {
        return Action::ask(Shape::Old, Few::one(swap(key, Some(next), expiry, None)));
    }
    let next = Bytes::new(next);
    modify(key, expiry, move |old| Ok((Some(next.clone()), old.map_or(Value::Null, Value::Bulk))))
}

fn getdel(args: &[&[u8]], strong: &StrongPrefixes) -> Result<Action, String> {
    if strong.cover(args[0]) {
        return Ok(Action::ask(Shape::Old, Few::one(swap(args[0], None, Expiry::Never, Some(true)))));
    }
    let key = Bytes::new(args[0]);
    let touches = vec![Touch::write(&key)];
    Ok(Action::Task(Task::new(Taker::Steps, touches, async move |node| {
        for _ in 0..ATTEMPTS {
            let held = node.read(&key).await?;
            let context = Some(held.context.clone());
            let Some(value) = held.text()? else { return Ok(Value::Null) };
            if node.write_if(&key, Command::Delete { context }).await?.is_some() {
                return Ok(Value::Bulk(value));
            }
        }
        Err(BUSY.to_owned())
    })))
}

fn append(args: &[&[u8]], strong: &StrongPrefixes) -> Result<Action, String> {
    let more = Bytes::new(args[1]);
    if strong.cover(args[0]) {
        return Ok(Action::ask(
            Shape::Result,
            Few::one(request(args[0], Command::Alter(Alteration::Append(more)))),
        ));
    }
    Ok(modify(args[0], Expiry::Keep, move |old| {
        let next = [&*old.unwrap_or_default(), &*more].concat();
        let length = next.len() as i64;
        Ok((Some(next.into()), Value::Integer(length)))
    }))
}

fn setrange(args: &[&[u8]]) -> Result<Action, String> {
    let (offset, patch) = (offset(args[1])?, Bytes::new(args[2]));
    Ok(modify(args[0], Expiry::Keep, move |old| {
        let old = old.unwrap_or_default();
        let next = (!patch.is_empty()).then(|| patched(&old, offset, &patch, VALUE_MAX)).transpose()?;
        let length = next.as_ref().unwrap_or(&old).len() as i64;
        Ok((next, Value::Integer(length)))
    }))
}

pub fn offset(word: &[u8]) -> Result<usize, String> {
    usize::try_from(integer(word)?).map_err(|_| "ERR offset is out of range".to_owned())
}

/// Returns `text` with `patch` written at `offset`, unless the patch would end beyond `length_max`.
pub fn patched(text: &[u8], offset: usize, patch: &[u8], length_max: usize) -> Result<Bytes, String> {
    let end = offset.saturating_add(patch.len());
    if end > length_max {
        return Err(
            "ERR string exceeds maximum allowed size (proto-max-bulk-len); limits.value_max in the node's \
                    configuration sets the limit"
                .to_owned(),
        );
    }
    let mut next = text.to_vec();
    next.resize(next.len().max(end), 0);
    next[offset..end].copy_from_slice(patch);
    Ok(next.into())
}

fn incrbyfloat(args: &[&[u8]]) -> Result<Action, String> {
    let by = increment(args[1])?;
    Ok(modify(args[0], Expiry::Keep, move |old| {
        let next = sum(old.as_deref(), by)?;
        Ok((Some(next.clone()), Value::Bulk(next)))
    }))
}

/// Parses the argument of `INCRBYFLOAT`.
pub fn increment(word: &[u8]) -> Result<Decimal, String> {
    if is_infinite(word) {
        return Err("ERR increment would produce NaN or Infinity".to_owned());
    }
    Decimal::parse(word)
}

pub fn sum(old: Option<&[u8]>, by: Decimal) -> Result<Bytes, String> {
    let old = old.map_or(Ok(Decimal::ZERO), Decimal::parse)?;
    Ok(Bytes::from(old.plus(by)?.to_string().as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_behave_as_in_redis() {
        for (start, end, expected) in [
            (0, 3, "This"),
            (-3, -1, "ing"),
            (0, -1, "This is a string"),
            (10, 100, "string"),
            (-1, -5, ""),
            (5, 2, ""),
            (-100, 1, "Th"),
            (100, 200, ""),
            (i64::MIN, i64::MAX, "This is a string"),
        ] {
            assert_eq!(part(b"This is a string", start, end), expected.as_bytes(), "{start} {end}");
        }
        assert_eq!(part(b"", 0, -1), b"");
    }
}
