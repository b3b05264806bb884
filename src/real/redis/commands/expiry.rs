//! Commands that get or set key expiry times.

use std::format;
use std::string::String;
use std::vec;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::base::time::WallTime;
use crate::causal::types::edit::Update;
use crate::node::request::{Command, Expiry};
use crate::real::host::clock::wall;
use crate::real::redis::action::{Action, get, request};
use crate::real::redis::attempts::{ATTEMPTS, BUSY, is_soon};
use crate::real::redis::commands::edit;
use crate::real::redis::handle::Handle;
use crate::real::redis::held::{Content, Held};
use crate::real::redis::keys::Touch;
use crate::real::redis::lifetime::{self, MILLIS, MILLIS_AT, SECONDS, SECONDS_AT, Unit, millis, rest};
use crate::real::redis::options::Taker;
use crate::real::redis::resp::Value;
use crate::real::redis::shape::{Shape, Show};
use crate::real::redis::spec::{ONE, Spec};
use crate::real::redis::task::Task;
use crate::real::redis::word::{SYNTAX, quoted, upper};

const CLOCK: &str = "The responding node's clock determines whether a key has expired. `NX`, `XX`, `GT` and `LT` \
                     are checked before the write, so unless the key is strong, two concurrent clients can both \
                     succeed, the shorter of two `GT` extensions can win, and the new time can apply to a \
                     concurrent `SET`. Times after the year 2554 are refused.";

pub const TABLE: &[Spec] = &[
    Spec::new("EXPIRE", -3, "write fast", ONE, expire_in).but(CLOCK),
    Spec::new("PEXPIRE", -3, "write fast", ONE, expire_in_millis).but(CLOCK),
    Spec::new("EXPIREAT", -3, "write fast", ONE, |args| expire(args, SECONDS_AT, "expireat")).but(CLOCK),
    Spec::new("PEXPIREAT", -3, "write fast", ONE, |args| expire(args, MILLIS_AT, "pexpireat")).but(CLOCK),
    Spec::new("TTL", 2, "readonly fast", ONE, |args| Ok(show_time(args[0], |until| seconds(rest(until))))),
    Spec::new("PTTL", 2, "readonly fast", ONE, |args| Ok(show_time(args[0], rest))),
    Spec::new("EXPIRETIME", 2, "readonly fast", ONE, |args| {
        Ok(show_time(args[0], |until| seconds(millis(until))))
    }),
    Spec::new("PEXPIRETIME", 2, "readonly fast", ONE, |args| Ok(show_time(args[0], millis))),
    Spec::new("PERSIST", 2, "write fast", ONE, |args| Ok(limit(args[0], None, |old| old.is_some()))).but(
        "Unless the key is strong, a concurrent `SET KEEPTTL` on another node can undo it. So can `APPEND`, \
              if the key was about to expire.",
    ),
    Spec::new("GETEX", -2, "write fast", ONE, getex).but(
        "Unless the key is strong, the new expiry time can apply to a concurrent `SET` on another node.",
    ),
];

/// Rounds milliseconds to the nearest second.
pub fn seconds(millis: i64) -> i64 {
    millis.saturating_add(500) / 1000
}

/// Returns a key's expiry time, as converted by `show`. The result is -1 if the key does not expire, and -2 if the key
/// does not exist.
pub fn time(exists: bool, until: Option<WallTime>, show: fn(WallTime) -> i64) -> Value {
    Value::Integer(if exists { until.map_or(-1, show) } else { -2 })
}

fn show_time(key: &[u8], show: fn(WallTime) -> i64) -> Action {
    Action::look(key, Show::new(move |held| Ok(time(held.exists(), held.until, show))))
}

/// The `EXPIRE` options. The expiry time is set only if every specified condition is met.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    nx: bool,
    xx: bool,
    gt: bool,
    lt: bool,
}

impl Conditions {
    pub fn parse(words: &[&[u8]]) -> Result<Conditions, String> {
        let mut all = Conditions::default();
        for word in words {
            match upper(word).as_str() {
                "NX" => all.nx = true,
                "XX" => all.xx = true,
                "GT" => all.gt = true,
                "LT" => all.lt = true,
                _ => return Err(format!("ERR Unsupported option {}", quoted(word))),
            }
        }
        match all {
            Conditions { nx: true, xx, gt, lt } if xx || gt || lt => {
                Err("ERR NX and XX, GT or LT options at the same time are not compatible".into())
            }
            Conditions { gt: true, lt: true, .. } => {
                Err("ERR GT and LT options at the same time are not compatible".into())
            }
            all => Ok(all),
        }
    }

    /// Returns whether the expiry time may change from `old` to `new`. A key with no expiry time is treated as expiring
    /// later than any other key.
    pub fn allow(self, old: Option<WallTime>, new: WallTime) -> bool {
        !(self.nx && old.is_some()
            || self.xx && old.is_none()
            || self.gt && old.is_none_or(|old| new <= old)
            || self.lt && old.is_some_and(|old| new >= old))
    }
}

/// Implements `EXPIRE`.
pub(super) fn expire_in(args: &[&[u8]]) -> Result<Action, String> {
    expire(args, SECONDS, "expire")
}

/// Implements `PEXPIRE`.
pub(super) fn expire_in_millis(args: &[&[u8]]) -> Result<Action, String> {
    expire(args, MILLIS, "pexpire")
}

fn expire(args: &[&[u8]], unit: Unit, name: &str) -> Result<Action, String> {
    let conditions = Conditions::parse(&args[2..])?;
    let until = unit.time(args[1], name)?;
    if args.len() == 2 {
        return Ok(Action::ask(Shape::Result, Few::one(request(args[0], expiry_command(Some(until))))));
    }
    Ok(limit(args[0], Some(until), move |old| conditions.allow(old, until)))
}

/// Returns the command that sets a key's expiry time. A time that has passed deletes the key, as in Redis. Otherwise, a
/// coordinator whose clock is behind would let the next edit inherit that time.
fn expiry_command(until: Option<WallTime>) -> Command {
    match until {
        Some(until) if until <= wall() => Command::Delete { context: None },
        _ => Command::Edit { edits: vec![edit(None, Update::Expire(until))] },
    }
}

/// Reads a key and sets its expiry time if the key exists and meets `condition`. Returns what the read found, and the
/// result of the write or zero. For a strong key, the two steps are atomic.
async fn set_expiry_if(
    node: &Handle,
    key: &Bytes,
    until: Option<WallTime>,
    condition: impl Fn(&Held) -> bool,
) -> Result<(Held, i64), String> {
    for _ in 0..ATTEMPTS {
        let held = node.read(key).await?;
        if !held.exists() || !condition(&held) {
            return Ok((held, 0));
        }
        let (Content::Text(value), true) = (&held.content, node.server.inbox.strong().cover(key)) else {
            return Ok((held, node.write(key, expiry_command(until)).await?));
        };
        let (context, expiry) = (Some(held.context.clone()), until.map_or(Expiry::Never, Expiry::At));
        if node.write_if(key, Command::Put { value: value.clone(), context, expiry }).await?.is_some() {
            return Ok((held, 1));
        }
    }
    Err(BUSY.into())
}

/// Returns an action that sets a key's expiry time to `until` if the key exists and its current expiry time meets
/// `condition`. The reply is 1 if the expiry time was set, and 0 otherwise.
fn limit(
    key: &[u8],
    until: Option<WallTime>,
    condition: impl Fn(Option<WallTime>) -> bool + Send + Sync + 'static,
) -> Action {
    let key = Bytes::new(key);
    Action::Task(Task::new(Taker::Steps, vec![Touch::write(&key)], async move |node| {
        let (_, result) = set_expiry_if(&node, &key, until, |held| condition(held.until)).await?;
        Ok(Value::Integer(result))
    }))
}

fn getex(args: &[&[u8]]) -> Result<Action, String> {
    let [key, options @ ..] = args else { return Err(SYNTAX.into()) };
    if options.is_empty() {
        return Ok(Action::ask(Shape::Get, Few::one(get(key))));
    }
    let (key, until) = (Bytes::new(key), getex_option(options)?);
    Ok(Action::Task(Task::new(Taker::Steps, vec![Touch::write(&key)], async move |node| {
        let is_due = |held: &Held| matches!(held.content, Content::Text(_)) && held.until != until;
        let (held, result) = set_expiry_if(&node, &key, until, is_due).await?;
        if is_due(&held) && result == 0 && held.until.is_some_and(is_soon) {
            // The value expired before the write arrived, so the client must not take it for renewed.
            return Ok(Value::Null);
        }
        Ok(held.text()?.map_or(Value::Null, Value::Bulk))
    })))
}

/// Parses the option of `GETEX` and returns the new expiry time.
pub fn getex_option(words: &[&[u8]]) -> Result<Option<WallTime>, String> {
    match lifetime::option(words, "getex", ("PERSIST", Expiry::Never))? {
        (Expiry::At(until), []) => Ok(Some(until)),
        (_, []) => Ok(None),
        _ => Err(SYNTAX.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::redis::command::tests::error;
    use std::assert_matches;

    #[test]
    fn an_expiry_time_that_has_passed_deletes_the_key() {
        assert_eq!(expiry_command(Some(wall())), Command::Delete { context: None });
        assert_matches!(expiry_command(Some(WallTime(u64::MAX))), Command::Edit { .. });
    }

    #[test]
    fn options_are_validated_before_the_expiry_time() {
        assert_eq!(error("EXPIRE k x 0"), "ERR Unsupported option 0");
        assert_eq!(error("EXPIRE k x NX"), "ERR value is not an integer or out of range");
        let met = |words: &[&[u8]], old: Option<u64>| {
            Conditions::parse(words).map(|all| all.allow(old.map(WallTime), WallTime(5)))
        };
        for (words, expected) in [
            (&[&b"xx"[..], b"GT"][..], [false, true, false]),
            (&[b"XX", b"LT"], [false, false, true]),
            (&[b"LT", b"lt"], [true, false, true]),
            (&[b"NX"], [true, false, false]),
        ] {
            assert_eq!([None, Some(4), Some(6)].map(|old| met(words, old)), expected.map(Ok), "{words:?}");
        }
        assert!(met(&[b"XX", b"GT", b"LT"], None).is_err() && met(&[b"XX", b"NX"], None).is_err());
    }
}
