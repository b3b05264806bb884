//! [`OneKey`]: the working copy of a register in a script or a transaction. The copy supports the Redis string
//! commands.

use std::borrow::ToOwned;
use std::format;
use std::string::{String, ToString};

use crate::base::bytes::Bytes;
use crate::base::time::WallTime;
use crate::node::request::Expiry;
use crate::real::host::clock::wall;
use crate::real::redis::commands::expiry::{self, Conditions};
use crate::real::redis::commands::strings::SetOptions;
use crate::real::redis::commands::{server, strings};
use crate::real::redis::condition::Condition;
use crate::real::redis::held::Held;
use crate::real::redis::lifetime::{MILLIS, MILLIS_AT, SECONDS, SECONDS_AT, Unit, millis, rest};
use crate::real::redis::resp::Value;
use crate::real::redis::word::{integer, quoted, upper};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OneKey {
    pub key: Bytes,
    pub value: Option<Bytes>,
    pub until: Option<WallTime>,
    /// The length beyond which the value cannot grow, in bytes.
    pub value_max: usize,
    /// Whether a command has written the key. Even a write that changes nothing must fail other clients' `WATCH`.
    pub is_written: bool,
}

impl OneKey {
    /// Creates a working copy from the result of a read.
    pub fn of(key: &Bytes, held: Held, value_max: usize) -> Result<OneKey, String> {
        let until = held.until;
        Ok(OneKey { key: key.clone(), value: held.text()?, until, value_max, is_written: false })
    }

    /// Executes a command, given its name and arguments.
    pub fn call(&mut self, words: &[&[u8]]) -> Result<Value, String> {
        let [name, args @ ..] = words else {
            return Err("ERR Please specify at least one argument for this redis lib call".to_owned());
        };
        let name = upper(name);
        let [key, args @ ..] = args else {
            return if name == "TIME" { Ok(server::time()) } else { Err(unknown(&name)) };
        };
        if **key != *self.key {
            // The argument is not necessarily a key, as in `SELECT 0`.
            return Err(format!(
                "UNSUPPORTED an update of '{}' can run only string commands on that key, not '{name} {}'",
                quoted(&self.key),
                quoted(key)
            ));
        }
        let before = self.until;
        let reply = self.execute(&name, args);
        // As in Redis, a key does not expire in the middle of an update, unless the update sets a time in the past.
        if self.until != before && self.until.is_some_and(|until| until <= wall()) {
            self.take();
        }
        reply
    }

    /// Executes a command, given the arguments that follow the key.
    fn execute(&mut self, name: &str, args: &[&[u8]]) -> Result<Value, String> {
        let old = self.value.clone().unwrap_or_default();
        let is_repeated = args.iter().all(|key| **key == *self.key);
        match (name, args) {
            ("GET" | "GETEX", []) => Ok(self.shown()),
            ("MGET", _) if is_repeated => Ok(Value::Array(std::vec![self.shown(); 1 + args.len()])),
            ("EXISTS" | "TOUCH", _) if is_repeated => {
                Ok(Value::Integer(self.value.as_ref().map_or(0, |_| 1 + args.len() as i64)))
            }
            ("TYPE", []) => Ok(Value::Simple(if self.value.is_some() { "string" } else { "none" })),
            ("STRLEN", []) => Ok(Value::Integer(old.len() as i64)),
            ("GETRANGE" | "SUBSTR", [start, end]) => {
                Ok(Value::Bulk(strings::part(&old, integer(start)?, integer(end)?).into()))
            }
            ("SET", [value, options @ ..]) => self.set(value, options),
            ("MSET", [earlier @ .., value])
                if earlier.chunks(2).all(|pair| pair.get(1) == Some(&&*self.key)) =>
            {
                self.set(value, &[])
            }
            ("SETNX", [value]) => Ok(Value::Integer((self.set(value, &[b"NX"])? != Value::Null).into())),
            ("SETEX", [time, value]) => self.set(value, &[b"EX", time]),
            ("PSETEX", [time, value]) => self.set(value, &[b"PX", time]),
            ("GETSET", [value]) => self.set(value, &[b"GET"]),
            ("DEL" | "UNLINK", _) if is_repeated => Ok(Value::Integer(self.take().is_some().into())),
            ("DELEX", []) => Ok(self.delete_if(Condition::Exists(true))),
            ("DELEX", options) => Ok(self.delete_if(Condition::for_delete(options)?)),
            ("DELIFEQ", [value]) => Ok(self.delete_if(Condition::Equals(value))),
            ("GETDEL", []) => Ok(self.take().map_or(Value::Null, Value::Bulk)),
            ("APPEND", [more]) => self.patch(old.len(), more),
            ("SETRANGE", [offset, []]) => strings::offset(offset).map(|_| Value::Integer(old.len() as i64)),
            ("SETRANGE", [offset, patch]) => self.patch(strings::offset(offset)?, patch),
            ("INCR", []) => self.count(1),
            ("DECR", []) => self.count(-1),
            ("INCRBY", [by]) => self.count(integer(by)?),
            ("DECRBY", [by]) => self.count(integer(by)?.checked_neg().ok_or(OVERFLOW)?),
            ("INCRBYFLOAT", [by]) => {
                self.write(strings::sum(self.value.as_deref(), strings::increment(by)?)?);
                Ok(self.shown())
            }
            ("GETEX", options) => {
                let until = expiry::getex_option(options)?;
                self.until = until.filter(|_| self.value.is_some());
                Ok(self.shown())
            }
            ("EXPIRE", [time, options @ ..]) => self.expire(SECONDS, time, options),
            ("PEXPIRE", [time, options @ ..]) => self.expire(MILLIS, time, options),
            ("EXPIREAT", [time, options @ ..]) => self.expire(SECONDS_AT, time, options),
            ("PEXPIREAT", [time, options @ ..]) => self.expire(MILLIS_AT, time, options),
            ("PERSIST", []) => Ok(Value::Integer(self.until.take().is_some().into())),
            ("PTTL", []) => Ok(self.time(rest)),
            ("TTL", []) => Ok(self.time(|until| expiry::seconds(rest(until)))),
            ("PEXPIRETIME", []) => Ok(self.time(millis)),
            ("EXPIRETIME", []) => Ok(self.time(|until| expiry::seconds(millis(until)))),
            _ => Err(unknown(name)),
        }
    }

    fn shown(&self) -> Value {
        self.value.clone().map_or(Value::Null, Value::Bulk)
    }

    fn write(&mut self, value: Bytes) {
        (self.value, self.is_written) = (Some(value), true);
    }

    fn take(&mut self) -> Option<Bytes> {
        self.until = None;
        self.value.take()
    }

    fn delete_if(&mut self, condition: Condition<'_>) -> Value {
        Value::Integer((condition.holds(self.value.as_deref()) && self.take().is_some()).into())
    }

    /// Executes `SET` with its options.
    fn set(&mut self, value: &[u8], options: &[&[u8]]) -> Result<Value, String> {
        let SetOptions { only_if, gets, expiry } = SetOptions::parse(options)?;
        let old = self.shown();
        if only_if.is_some_and(|condition| !condition.holds(self.value.as_deref())) {
            return Ok(if gets { old } else { Value::Null });
        }
        let value = strings::patched(&[], 0, value, self.value_max)?;
        self.until = match expiry {
            Expiry::Never => None,
            Expiry::At(until) => Some(until),
            Expiry::Keep => self.until,
        };
        self.write(value);
        Ok(if gets { old } else { Value::Simple("OK") })
    }

    fn count(&mut self, by: i64) -> Result<Value, String> {
        let old = self.value.as_ref().map_or(Ok(0), |value| integer(value))?;
        let sum = old.checked_add(by).ok_or(OVERFLOW)?;
        self.write(Bytes::from(sum.to_string().as_str()));
        Ok(Value::Integer(sum))
    }

    fn patch(&mut self, offset: usize, patch: &[u8]) -> Result<Value, String> {
        let next =
            strings::patched(self.value.as_deref().unwrap_or_default(), offset, patch, self.value_max)?;
        let length = next.len() as i64;
        self.write(next);
        Ok(Value::Integer(length))
    }

    fn expire(&mut self, unit: Unit, time: &[u8], options: &[&[u8]]) -> Result<Value, String> {
        let (conditions, until) = (Conditions::parse(options)?, unit.time(time, "expire")?);
        let is_set = self.value.is_some() && conditions.allow(self.until, until);
        if is_set {
            (self.until, self.is_written) = (Some(until), true);
        }
        Ok(Value::Integer(is_set.into()))
    }

    fn time(&self, show: fn(WallTime) -> i64) -> Value {
        expiry::time(self.value.is_some(), self.until, show)
    }
}

const OVERFLOW: &str = "ERR increment or decrement would overflow";

fn unknown(name: &str) -> String {
    format!(
        "UNSUPPORTED this {name} call is not supported here: scripts and single-key transactions can use only valid \
         string commands"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::vec::Vec;

    #[test]
    fn setting_the_same_expiry_time_again_counts_as_a_write() {
        let (value, until) = (Some("v".into()), Some(WallTime(4_000_000_000_000_000_000)));
        let mut one = OneKey { key: "k".into(), value, until, value_max: 8, is_written: false };
        assert_eq!(one.call(&[b"EXPIREAT", b"k", b"4000000000"]), Ok(Value::Integer(1)));
        assert!(one.is_written && one.until == until);
    }

    #[test]
    fn the_commands_behave_like_their_redis_counterparts() {
        let mut one = OneKey { key: "k".into(), value: None, until: None, value_max: 8, is_written: false };
        let mut call = |line: &str| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            one.call(&words)
        };
        let number = |number| Ok(Value::Integer(number));
        assert_eq!(call("GET k"), Ok(Value::Null));
        assert_eq!(call("SET k 5 XX"), Ok(Value::Null));
        assert_eq!(call("set k 5 nx px 60000"), Ok(Value::Simple("OK")));
        assert_eq!(call("INCRBY k 3"), number(8));
        assert_eq!(call("TTL k"), number(60));
        assert_eq!((call("PERSIST k"), call("PTTL k")), (number(1), number(-1)));
        assert_eq!(call("SET k new GET"), Ok(Value::bulk("8")));
        assert_eq!((call("APPEND k !"), call("STRLEN k")), (number(4), number(4)));
        assert!(call("INCR k").is_err_and(|error| error.contains("not an integer")));
        assert_eq!((call("DEL k"), call("DEL k"), call("PTTL k")), (number(1), number(0), number(-2)));
        assert_eq!((call("SETRANGE k 1 ab"), call("GETRANGE k 1 1")), (number(3), Ok(Value::bulk("a"))));
        assert!(call("APPEND k 123456").is_err() && call("SET k v XX NX").is_err());
        assert!(call("SET k 123456789").is_err_and(|error| error.contains("value_max")));
        assert_eq!((call("EXPIREAT k 4000000000 NX"), call("EXPIRE k 5 NX")), (number(1), number(0)));
        assert_eq!((call("MSET k 1"), call("EXPIRETIME k")), (Ok(Value::Simple("OK")), number(-1)));
        assert_eq!(call("EXISTS k k"), number(2));
        assert!(call("EXISTS k other").is_err());
        assert_eq!(call("INCRBYFLOAT k 0.5"), Ok(Value::bulk("1.5")));
        assert_eq!((call("GETEX k PXAT 1"), call("EXISTS k")), (Ok(Value::bulk("1.5")), number(0)));
        assert_eq!(
            (call("SET k a IFEQ b"), call("SET k a IFNE b")),
            (Ok(Value::Null), Ok(Value::Simple("OK")))
        );
        assert_eq!((call("DELIFEQ k b"), call("DELEX k IFNE a")), (number(0), number(0)));
        assert_eq!((call("SET k b IFEQ a GET"), call("DELEX k IFEQ b")), (Ok(Value::bulk("a")), number(1)));
        assert_eq!(call("DELEX k IFNE a"), number(0));
        assert!(call("SET k v NX IFEQ a").is_err() && call("DELEX k XX").is_err());
        assert!(call("GET other").is_err() && call("SADD k m").is_err() && call("GET").is_err());
    }
}
