//! Scripts that cache libraries run on ordinary keys. A script needs a strong key to be atomic, but these ones do
//! little harm as separate commands, and their libraries are useless or lose data without them.

use std::string::String;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::real::redis::commands::expiry::{expire_in, expire_in_millis};
use crate::real::redis::commands::hashes::hset;
use crate::real::redis::commands::numbers::count;
use crate::real::redis::handle::Handle;
use crate::real::redis::perform::perform;
use crate::real::redis::resp::Value;
use crate::real::redis::script::scripts::sha1_hex;
use crate::real::redis::shape::Shape;
use crate::real::redis::word::integer;

const INCREMENT: &str = "return redis.call('INCRBY', KEYS[1], ARGV[1])";
const INCREMENT_EXISTING: &str = "local exists = redis.call('EXISTS', KEYS[1]) if (exists == 1) then \
                                  return redis.call('INCRBY', KEYS[1], ARGV[1]) else return false end";
/// `cashews` sends this script by its hash, so the white space matters.
const INCREMENT_EXPIRING: &str = " local current_count = redis.call(\"INCRBY\", KEYS[1], ARGV[1]) \
                                  if current_count == 1 then     redis.call(\"PEXPIRE\", KEYS[1], ARGV[2]) end \
                                  return current_count ";
/// The index of the argument that holds a cache entry's lifetime in seconds, or -1.
const LIFETIME: usize = 2;
/// An entry's first argument is -1 or an absolute expiry time in .NET ticks. This is the start of 1970.
const TICKS_MIN: i64 = 621_355_968_000_000_000;
/// Each field is a copy of an argument, so a long script could otherwise multiply a request's size.
const FIELDS_MAX: usize = 8;

/// A recognised script and its arguments.
#[derive(Debug, PartialEq, Eq)]
pub enum Idiom {
    /// An increment by `django-redis`. If it is refused, the library silently falls back to `GET` and `SET`, which lose
    /// concurrent increments.
    Increment { by: Bytes, must_exist: bool },
    /// An increment by `cashews` that starts a period of `millis`. If it is refused, the library's rate limits silently
    /// let every call pass.
    Tally { by: Bytes, millis: Bytes },
    /// An entry of ASP.NET Core's distributed cache: a hash with an optional lifetime. The library's later versions
    /// send the same commands without a script.
    Entry { pairs: Vec<Bytes>, lifetime: Bytes },
}

impl Idiom {
    pub fn of(code: &[u8], args: &[Bytes]) -> Option<Idiom> {
        let code = str::from_utf8(code).ok()?;
        let is = |script: &str| script.split_whitespace().eq(code.split_whitespace());
        match args {
            [by] if is(INCREMENT) || is(INCREMENT_EXISTING) => {
                Some(Idiom::Increment { by: by.clone(), must_exist: is(INCREMENT_EXISTING) })
            }
            [by, millis] if is(INCREMENT_EXPIRING) => {
                Some(Idiom::Tally { by: by.clone(), millis: millis.clone() })
            }
            _ if fit_an_entry(args) => entry(&without_spaces(code), args),
            _ => None,
        }
    }

    /// Runs the equivalent commands on `key`, and returns the script's reply.
    pub async fn run(self, key: &Bytes, node: &Handle) -> Result<Value, String> {
        match self {
            Idiom::Increment { must_exist: true, .. } if !node.read(key).await?.exists() => Ok(Value::Null),
            Idiom::Increment { by, .. } => Ok(perform(count(key, integer(&by)?), node).await),
            Idiom::Tally { by, millis } => {
                // The script sets the time only at a total of 1, which concurrent first increments can skip.
                let by = integer(&by)?;
                let is_first = by == 1 && !node.read(key).await?.exists();
                let total = perform(count(key, by), node).await;
                if !matches!(total, Value::Integer(total) if total == 1 || is_first) {
                    return Ok(total);
                }
                match perform(expire_in_millis(&[key, &millis, b"NX"])?, node).await {
                    Value::Error(error) => Err(error),
                    _ => Ok(total),
                }
            }
            Idiom::Entry { pairs, lifetime } => {
                let words: Vec<&[u8]> = [key].into_iter().chain(&pairs).map(|word| &**word).collect();
                let mut steps = vec![hset("hset", Shape::Set, &words)?];
                if *lifetime != *b"-1" {
                    steps.push(expire_in(&[key, &lifetime])?);
                }
                for step in steps {
                    if let Value::Error(error) = perform(step, node).await {
                        return Err(error);
                    }
                }
                Ok(Value::Integer(1))
            }
        }
    }
}

/// Returns whether the script with this hash may turn out to be an idiom. The test is narrow, because `EVALSHA` refuses
/// such a script too late to abort a transaction.
pub fn may_be_idiom(hash: &[u8], args: &[Bytes]) -> bool {
    fit_an_entry(args) || hash.eq_ignore_ascii_case(sha1_hex(INCREMENT_EXPIRING.as_bytes()).as_bytes())
}

/// Returns whether these could be the arguments of a script that writes a cache entry.
fn fit_an_entry(args: &[Bytes]) -> bool {
    args.len() > LIFETIME + 1
        && integer(&args[0]).is_ok_and(|end| end == -1 || end >= TICKS_MIN)
        && integer(&args[LIFETIME]).is_ok()
}

/// Removes all white space, except within strings.
fn without_spaces(code: &str) -> String {
    let mut is_quoted = false;
    let stays = |&letter: &char| {
        is_quoted ^= letter == '\'';
        is_quoted || !letter.is_ascii_whitespace()
    };
    code.chars().filter(stays).collect()
}

/// Parses a script that assigns arguments to fields, sets an expiry time unless the lifetime is -1, and returns 1.
fn entry(code: &str, args: &[Bytes]) -> Option<Idiom> {
    let call = code.strip_prefix("redis.call('HSET'").or_else(|| code.strip_prefix("redis.call('HMSET'"))?;
    let (mut rest, mut pairs) = (call.strip_prefix(",KEYS[1]")?, Vec::new());
    while let Some(pair) = rest.strip_prefix(",'").filter(|_| pairs.len() < 2 * FIELDS_MAX) {
        let (field, pair) =
            pair.split_once("',ARGV[").filter(|it| it.0.chars().all(char::is_alphanumeric))?;
        let (number, next) = pair.split_once(']')?;
        let value = args.get(number.parse::<usize>().ok()?.checked_sub(1)?)?;
        pairs.extend([Bytes::from(field), value.clone()]);
        rest = next;
    }
    let expiry = rest.strip_prefix(")ifARGV[3]~='-1'then")?.strip_suffix("endreturn1")?;
    let is_entry = !pairs.is_empty() && expiry == "redis.call('EXPIRE',KEYS[1],ARGV[3])";
    is_entry.then(|| Idiom::Entry { pairs, lifetime: args[LIFETIME].clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCRIPT: &str = "redis.call('HSET', KEYS[1], 'a', ARGV[1], 'b', ARGV[4])\r\n\
                          if ARGV[3] ~= '-1' then redis.call('EXPIRE', KEYS[1], ARGV[3]) end return 1";

    fn idiom(code: &str) -> Option<Idiom> {
        Idiom::of(code.as_bytes(), &["-1", "y", "60", "z"].map(Bytes::from))
    }

    #[test]
    fn an_entry_takes_its_values_from_the_arguments() {
        let pairs = ["a", "-1", "b", "z"].map(Bytes::from).into();
        assert_eq!(idiom(SCRIPT), Some(Idiom::Entry { pairs, lifetime: "60".into() }));
        assert_eq!(idiom(&SCRIPT.replace("HSET", "HMSET")), idiom(SCRIPT));
    }

    #[test]
    fn the_arguments_of_a_rate_limiter_do_not_fit_an_entry() {
        let fits = |first| fit_an_entry(&[first, "1", "60", "5"].map(Bytes::from));
        assert_eq!(["-1", "639400000000000000", "1799000000000"].map(fits), [true, true, false]);
    }

    #[test]
    fn a_script_that_does_anything_else_is_not_an_entry() {
        let many = std::format!("ARGV[1]{}", ", 'c', ARGV[4]".repeat(FIELDS_MAX));
        for (from, to) in [
            ("return 1", "return 2"),
            ("'EXPIRE'", "'PEXPIRE'"),
            ("'a'", "'a a'"),
            ("'a'", "'\\97'"),
            ("ARGV[4]", "ARGV[5]"),
            ("ARGV[4]", "ARGV[0]"),
            ("ARGV[4]", "ARGV[4] .. 's'"),
            (", 'a', ARGV[1], 'b', ARGV[4]", ""),
            ("ARGV[1]", &many),
        ] {
            assert_eq!(idiom(&SCRIPT.replace(from, to)), None, "{to}");
        }
    }
}
