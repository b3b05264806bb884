//! `COMMAND` and `KV.HELP`, which expose the command table to clients.

use std::borrow::ToOwned;
use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::real::redis::commands::{refused, wrong_number};
use crate::real::redis::glob;
use crate::real::redis::resp::Value;
use crate::real::redis::spec::{Likeness, Spec};
use crate::real::redis::table;
use crate::real::redis::word::{SYNTAX, integer, is, quoted, upper};

const NAMES_MAX: usize = 512;

/// Returns the reply to `COMMAND`. Cluster clients use this reply to locate the keys in a command's arguments.
pub fn command(words: &[&[u8]]) -> Result<Value, String> {
    let Some((verb, words)) = words.split_first() else {
        return Ok(Value::Array(table::sorted().into_iter().map(row).collect()));
    };
    match upper(verb).as_str() {
        "COUNT" if words.is_empty() => Ok(Value::Integer(table::all().count() as i64)),
        // A row is far longer than a name, so repeated names could exhaust memory.
        "INFO" | "DOCS" if words.len() > NAMES_MAX => {
            Err(format!("ERR ask for at most {NAMES_MAX} commands at a time"))
        }
        "INFO" if words.is_empty() => command(&[]),
        "INFO" => Ok(Value::Array(words.iter().map(|word| find(word).map_or(Value::Null, row)).collect())),
        // After this error, `redis-cli` uses its built-in help, which also has syntax hints.
        "DOCS" if words.is_empty() => {
            Err("ERR name the commands to describe: COMMAND LIST shows them".into())
        }
        "DOCS" => {
            let specs = words.iter().filter_map(|word| find(word));
            Ok(Value::Map(specs.map(|spec| (name_of(spec), docs(spec))).collect()))
        }
        "LIST" => list(words),
        "GETKEYS" if words.len() > 1 => {
            let spec = find(words[0]).ok_or("ERR Invalid command specified")?;
            if !spec.takes(words.len()) {
                return Err("ERR Invalid number of arguments specified for command".to_owned());
            }
            let keys = keys(spec, words);
            // As in Redis, a script may declare no keys.
            if keys.is_empty() && !matches!(spec.name, "EVAL" | "EVALSHA") {
                return Err("ERR The command has no key arguments".to_owned());
            }
            Ok(Value::Array(keys.into_iter().map(|key| Value::Bulk(Bytes::new(key))).collect()))
        }
        verb @ ("COUNT" | "GETKEYS") => Err(wrong_number(&format!("command|{}", verb.to_ascii_lowercase()))),
        _ => Err(format!("ERR unknown subcommand '{}'. Try COMMAND HELP.", quoted(verb))),
    }
}

fn find(word: &[u8]) -> Option<&'static Spec> {
    table::find(&upper(word))
}

fn name_of(spec: &Spec) -> Value {
    Value::bulk(&spec.name.to_ascii_lowercase())
}

/// Describes a command in `COMMAND` format: name, arity, flags and key positions. The remaining elements (ACL
/// categories, tips, key specifications and subcommands) are always empty.
fn row(spec: &Spec) -> Value {
    let flags = spec.flags.split_whitespace().map(simple).collect();
    let (first, last, step) = spec.keys;
    let numbers = [first, last, step].map(Value::Integer);
    let none = || Value::Array(Vec::new());
    let start = [name_of(spec), Value::Integer(spec.arity), Value::Set(flags)];
    Value::Array(start.into_iter().chain(numbers).chain([none(), none(), none(), none()]).collect())
}

/// Returns a flag as a simple string, as Redis does.
fn simple(flag: &'static str) -> Value {
    Value::Simple(flag)
}

fn docs(spec: &Spec) -> Value {
    let summary = match spec.likeness {
        Likeness::Same => "As in Redis.",
        Likeness::Alike(how) | Likeness::Differs(how) => how,
        Likeness::Own(_, purpose) => purpose,
    };
    let text = |name: &str, value: &str| (Value::bulk(name), Value::bulk(value));
    Value::Map([text("summary", summary), text("since", "1.0.0"), text("group", "generic")].into())
}

fn list(words: &[&[u8]]) -> Result<Value, String> {
    let pattern: &[u8] = match words {
        [] => b"*",
        [filter, kind, pattern] if is(filter, "FILTERBY") && is(kind, "PATTERN") => pattern,
        // The server has no modules or ACL categories, so the list is empty.
        [filter, kind, _] if is(filter, "FILTERBY") && (is(kind, "MODULE") || is(kind, "ACLCAT")) => {
            return Ok(Value::Array(Vec::new()));
        }
        _ => return Err(SYNTAX.to_owned()),
    };
    let pattern = glob::Pattern::new(&pattern.to_ascii_lowercase())?;
    let is_meant = |spec: &&&Spec| pattern.matches(spec.name.to_ascii_lowercase().as_bytes());
    Ok(Value::Array(table::sorted().iter().filter(is_meant).map(|spec| name_of(spec)).collect()))
}

/// Returns the keys in `words`. The first word is the command name.
fn keys<'a>(spec: &Spec, words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    if spec.name == "KV.WITH" {
        let inner = words.splitn(2, |word| is(word, "DO")).nth(1).unwrap_or_default();
        let wrapped = inner.first().and_then(|name| find(name)).filter(|it| it.name != spec.name);
        return wrapped.map_or_default(|wrapped| keys(wrapped, inner));
    }
    // These commands take an argument that specifies how many keys follow.
    let counted = match spec.name {
        "SINTERCARD" => Some(1),
        "EVAL" | "EVALSHA" => Some(2),
        _ => None,
    };
    if let Some(at) = counted {
        let count = words.get(at).and_then(|word| usize::try_from(integer(word).ok()?).ok());
        return words.iter().skip(at + 1).take(count.unwrap_or(0)).copied().collect();
    }
    let (first, last, step) = spec.keys;
    let last = if last < 0 { words.len() as i64 + last } else { last };
    let step = usize::try_from(step).unwrap_or(0).max(1);
    let positions = (first..=last).step_by(step).filter(|&at| at > 0);
    positions.filter_map(|at| words.get(usize::try_from(at).ok()?).copied()).collect()
}

/// Returns the reply to `KV.HELP [command]`.
pub fn help(words: &[&[u8]]) -> Result<Value, String> {
    let lines: Vec<String> = match words {
        [] => {
            let own = table::all().filter_map(|spec| match spec.likeness {
                Likeness::Own(arguments, purpose) => Some(format!("{}: {purpose}", spec.usage(arguments))),
                _ => None,
            });
            let more =
                "KV.HELP SET shows how SET compares with its Redis counterpart; this works for any command.";
            own.chain([more.to_owned()]).collect()
        }
        [word] => Vec::from([about(word)?]),
        _ => return Err(wrong_number("kv.help")),
    };
    Ok(Value::Array(lines.iter().map(|line| Value::bulk(line)).collect()))
}

fn about(word: &[u8]) -> Result<String, String> {
    let name = upper(word);
    if let Some(refusal) = refused::find(&name) {
        return Ok(format!("{name} is refused. It {}: {}.", refusal.why, refusal.instead));
    }
    let spec = table::find(&name).ok_or_else(|| format!("ERR unknown command '{}'", quoted(word)))?;
    Ok(match spec.likeness {
        Likeness::Same => format!("{name} works as in Redis."),
        Likeness::Alike(how) => format!("{name} returns the same replies as in Redis. {how}"),
        Likeness::Differs(how) => format!("{name} differs from Redis. {how}"),
        Likeness::Own(arguments, purpose) => format!("{}: {purpose}", spec.usage(arguments)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_names_cannot_inflate_a_reply_without_bound() {
        let docs = |count| command(&[&[&b"DOCS"[..]][..], &[&b"GET"[..]].repeat(count)].concat());
        assert!(docs(table::all().count()).is_ok() && docs(NAMES_MAX + 1).is_err());
        assert!(docs(0).is_err(), "redis-cli would drop its syntax hints");
    }
}
