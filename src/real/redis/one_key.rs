//! [`OneKey`]: the working copy of a register in a script or a transaction. The copy supports the Redis string
//! commands.

use std::borrow::ToOwned;
use std::format;
use std::string::{String, ToString};

use crate::base::bytes::Bytes;
use crate::base::time::WallTime;
use crate::node::request::Expiry;
use crate::real::host::clock::wall;
use crate::real::redis::held::Held;
use crate::real::redis::lifetime::{self, MILLIS, MILLIS_AT, SECONDS, SECONDS_AT, Unit, millis};
use crate::real::redis::resp::Value;
use crate::real::redis::word::{SYNTAX, integer, is, quoted, upper};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OneKey {
    pub key: Bytes,
    pub value: Option<Bytes>,
    pub until: Option<WallTime>,
}

impl OneKey {
    /// Creates a working copy from the result of a read.
    pub fn of(key: &Bytes, held: Held) -> Result<OneKey, String> {
        let until = held.until;
        Ok(OneKey { key: key.clone(), value: held.text()?, until })
    }

    /// Executes a command, given its name and arguments.
    pub fn call(&mut self, words: &[&[u8]]) -> Result<Value, String> {
        let [name, args @ ..] = words else { return Err("ERR missing command name".to_owned()) };
        let name = upper(name);
        let [key, args @ ..] = args else { return Err(unknown(&name)) };
        if **key != *self.key {
            return Err(format!(
                "UNSUPPORTED an update of '{}' cannot access other keys, such as '{}'",
                quoted(&self.key),
                quoted(key)
            ));
        }
        match (name.as_str(), args) {
            ("GET", []) => Ok(self.shown()),
            ("EXISTS", []) => Ok(Value::Integer(self.value.is_some().into())),
            ("TYPE", []) => Ok(Value::Simple(if self.value.is_some() { "string" } else { "none" })),
            ("STRLEN", []) => Ok(Value::Integer(self.value.as_ref().map_or(0, |value| value.len() as i64))),
            ("SET", [value, options @ ..]) => self.set(value, options),
            ("SETNX", [value]) => match self.set(value, &[b"NX"])? {
                Value::Null => Ok(Value::Integer(0)),
                _ => Ok(Value::Integer(1)),
            },
            ("SETEX", [time, value]) => self.set(value, &[b"EX", time]),
            ("PSETEX", [time, value]) => self.set(value, &[b"PX", time]),
            ("GETSET", [value]) => self.set(value, &[b"GET"]),
            ("DEL" | "UNLINK", []) => Ok(Value::Integer(self.take().is_some().into())),
            ("GETDEL", []) => Ok(self.take().map_or(Value::Null, Value::Bulk)),
            ("APPEND", [more]) => {
                let next = [&*self.value.clone().unwrap_or_default(), *more].concat();
                let length = next.len() as i64;
                self.value = Some(next.into());
                Ok(Value::Integer(length))
            }
            ("INCR", []) => self.count(1),
            ("DECR", []) => self.count(-1),
            ("INCRBY", [by]) => self.count(integer(by)?),
            ("DECRBY", [by]) => self.count(integer(by)?.checked_neg().ok_or(OVERFLOW)?),
            ("EXPIRE", [time]) => self.expire(SECONDS, time),
            ("PEXPIRE", [time]) => self.expire(MILLIS, time),
            ("EXPIREAT", [time]) => self.expire(SECONDS_AT, time),
            ("PEXPIREAT", [time]) => self.expire(MILLIS_AT, time),
            ("PERSIST", []) => Ok(Value::Integer(self.until.take().is_some().into())),
            ("PTTL", []) => Ok(Value::Integer(self.rest())),
            ("TTL", []) => Ok(Value::Integer(match self.rest() {
                rest @ ..0 => rest,
                rest => (rest + 500) / 1000,
            })),
            _ => Err(unknown(&name)),
        }
    }

    fn shown(&self) -> Value {
        self.value.clone().map_or(Value::Null, Value::Bulk)
    }

    fn take(&mut self) -> Option<Bytes> {
        self.until = None;
        self.value.take()
    }

    /// Executes `SET` with its options.
    fn set(&mut self, value: &[u8], mut options: &[&[u8]]) -> Result<Value, String> {
        let (mut expiry, mut gets, mut exists) = (None, false, None);
        while let [word, rest @ ..] = options {
            let set = match word {
                word if is(word, "GET") => {
                    gets = true;
                    rest
                }
                word if is(word, "NX") || is(word, "XX") => {
                    exists = Some(is(word, "XX"));
                    rest
                }
                _ => {
                    let (set, rest) = lifetime::option(options, "set", ("KEEPTTL", Expiry::Keep))?;
                    if expiry.replace(set).is_some() {
                        return Err(SYNTAX.to_owned());
                    }
                    rest
                }
            };
            options = set;
        }
        let old = self.shown();
        if exists.is_some_and(|exists| exists != self.value.is_some()) {
            return Ok(if gets { old } else { Value::Null });
        }
        self.until = match expiry.unwrap_or_default() {
            Expiry::Never => None,
            Expiry::At(until) => Some(until),
            Expiry::Keep => self.until,
        };
        self.value = Some(Bytes::new(value));
        Ok(if gets { old } else { Value::Simple("OK") })
    }

    fn count(&mut self, by: i64) -> Result<Value, String> {
        let old = self.value.as_ref().map_or(Ok(0), |value| integer(value))?;
        let sum = old.checked_add(by).ok_or(OVERFLOW)?;
        self.value = Some(Bytes::from(sum.to_string().as_str()));
        Ok(Value::Integer(sum))
    }

    fn expire(&mut self, unit: Unit, time: &[u8]) -> Result<Value, String> {
        let until = unit.time(time, "expire")?;
        if self.value.is_none() {
            return Ok(Value::Integer(0));
        }
        self.until = Some(until);
        if until <= wall() {
            self.take();
        }
        Ok(Value::Integer(1))
    }

    /// Returns the time to live in milliseconds, as `PTTL` does.
    fn rest(&self) -> i64 {
        match (&self.value, self.until) {
            (None, _) => -2,
            (Some(_), None) => -1,
            (Some(_), Some(until)) => (millis(until) - millis(wall())).max(0),
        }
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
    fn the_commands_behave_like_their_redis_counterparts() {
        let mut one = OneKey { key: "k".into(), value: None, until: None };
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
        assert!(call("GET other").is_err() && call("SADD k m").is_err() && call("GET").is_err());
    }
}
