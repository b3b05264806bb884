//! Commands that operate on the entire keyspace, and commands that list the members of a set or the fields of a hash.

use std::borrow::ToOwned;
use std::string::{String, ToString};
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::Slot;
use crate::base::limits::SLOTS;
use crate::causal::types::part::{Holds, Kind};
use crate::node::listing::{Listed, PAGE_MAX};
use crate::node::request::{Command, Outcome};
use crate::real::redis::action::{Action, request};
use crate::real::redis::handle::Handle;
use crate::real::redis::keys::Touch;
use crate::real::redis::resp::Value;
use crate::real::redis::scan::{self, Cursor, Entry};
use crate::real::redis::shape::Show;
use crate::real::redis::spec::{NONE, ONE, Spec};
use crate::real::redis::task::Task;
use crate::real::redis::view::shown;
use crate::real::redis::word::{SYNTAX, integer, is};
use crate::real::redis::{chance, glob, reply};

/// The maximum number of keys that `KEYS` returns.
const KEYS_MAX: usize = 1_000_000;

pub const TABLE: &[Spec] = &[
    Spec::new("SCAN", -2, "readonly", NONE, scan).but(
        "Lists keys across the entire cluster. `COUNT` is a minimum, because a call returns whole slots.",
    ),
    Spec::new("SSCAN", -3, "readonly", ONE, |args| scan_members(args, false))
        .but("Returns everything in one call."),
    Spec::new("HSCAN", -3, "readonly", ONE, |args| scan_members(args, true))
        .but("Returns everything in one call."),
    Spec::new("KEYS", 2, "readonly", NONE, keys).but("Lists up to a million keys from the entire cluster."),
    Spec::new("DBSIZE", 1, "readonly", NONE, |_| Ok(dbsize()))
        .but("Counts keys across the entire cluster by listing them, which can be slow."),
    Spec::new("RANDOMKEY", 1, "readonly", NONE, |_| Ok(randomkey())).but(
        "Not all keys are equally likely. It slows down if most keys have recently expired or been deleted.",
    ),
    Spec::new("FLUSHDB", -1, "write", NONE, flush)
        .but("Deletes every key in the cluster, one by one. Keys written in the meantime may survive."),
    Spec::new("FLUSHALL", -1, "write", NONE, flush).but("See `FLUSHDB`."),
];

/// The options for `SCAN`, `SSCAN` and `HSCAN`.
struct Filter {
    pattern: Option<glob::Pattern>,
    count: usize,
    kind: Option<String>,
    has_values: bool,
}

impl Filter {
    fn parse(mut words: &[&[u8]]) -> Result<Filter, String> {
        let mut filter = Filter { pattern: None, count: 10, kind: None, has_values: true };
        loop {
            words = match words {
                [] => return Ok(filter),
                [word, pattern, rest @ ..] if is(word, "MATCH") => {
                    filter.pattern = Some(glob::Pattern::new(pattern)?);
                    rest
                }
                [word, count, rest @ ..] if is(word, "COUNT") => {
                    let count = usize::try_from(integer(count)?).ok().filter(|&count| count > 0);
                    filter.count = count.ok_or(SYNTAX)?;
                    rest
                }
                [word, kind, rest @ ..] if is(word, "TYPE") => {
                    filter.kind = Some(String::from_utf8_lossy(kind).to_ascii_lowercase());
                    rest
                }
                [word, rest @ ..] if is(word, "NOVALUES") => {
                    filter.has_values = false;
                    rest
                }
                _ => return Err(SYNTAX.to_owned()),
            }
        }
    }

    fn matches(&self, name: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| pattern.matches(name))
    }

    fn takes(&self, (key, holds): &Entry) -> bool {
        self.kind.as_ref().is_none_or(|kind| kind == type_of(*holds)) && self.matches(key)
    }
}

/// Returns the name of a type, as reported by `TYPE`.
fn type_of(holds: Holds) -> &'static str {
    match holds {
        Holds::Plain | Holds::Leaf(Kind::Counter | Kind::Register) => "string",
        Holds::Leaf(Kind::Set) => "set",
        Holds::Map => "hash",
    }
}

fn names(found: Vec<Entry>) -> Value {
    Value::Array(found.into_iter().map(|(key, _)| Value::Bulk(key)).collect())
}

/// Returns an action that runs `steps` with read access to the entire keyspace.
fn over_all<F>(steps: impl FnOnce(Handle) -> F + Send + 'static) -> Action
where
    F: Future<Output = Result<Value, String>> + Send + 'static,
{
    Action::Task(Task::new(None, vec![Touch::all(false)], steps))
}

fn scan(args: &[&[u8]]) -> Result<Action, String> {
    let cursor = Cursor::parse(args[0])?;
    let filter = Filter::parse(&args[1..])?;
    Ok(over_all(async move |node| {
        let (mut found, next) = scan::next(&node, cursor, filter.count).await?;
        found.retain(|entry| filter.takes(entry));
        let next = next.map_or(0, Cursor::number).to_string();
        Ok(Value::Array(vec![Value::bulk(&next), names(found)]))
    }))
}

fn scan_members(args: &[&[u8]], is_hash: bool) -> Result<Action, String> {
    Cursor::parse(args[1])?;
    let filter = Filter::parse(&args[2..])?;
    let show = Show::new(move |held| {
        let found = if is_hash {
            let fields = held.distinct_fields()?.into_iter().filter(|(name, _)| filter.matches(name));
            let value = |leaf| filter.has_values.then(|| shown(leaf));
            fields.flat_map(|(name, leaf)| [Some(Value::Bulk(name)), value(leaf)]).flatten().collect()
        } else {
            held.set()?.into_iter().filter(|member| filter.matches(member)).map(Value::Bulk).collect()
        };
        Ok(Value::Array(vec![Value::bulk("0"), Value::Array(found)]))
    });
    Ok(Action::look(args[0], show))
}

fn keys(args: &[&[u8]]) -> Result<Action, String> {
    let pattern = glob::Pattern::new(args[0])?;
    Ok(over_all(async move |node| {
        let found = scan::all(&node, KEYS_MAX, |(key, _)| pattern.matches(key)).await?;
        match found {
            (found, true) => Ok(names(found)),
            (_, false) => Err(std::format!("ERR more than {KEYS_MAX} keys match: use SCAN")),
        }
    }))
}

fn dbsize() -> Action {
    over_all(async |node| {
        let (mut count, mut from) = (0, Some((Slot(0), Bytes::default())));
        while let Some(place) = from {
            let Listed { keys, next, .. } = node.list(place, PAGE_MAX).await?;
            (count, from) = (count + keys.len() as i64, next);
        }
        Ok(Value::Integer(count))
    })
}

/// Returns an action that lists a few keys, starting from a random slot, and replies with one of them.
fn randomkey() -> Action {
    over_all(async |node| {
        let slot = chance::pick((0..SLOTS).collect(), 1).pop().unwrap_or(0);
        let mut size = 100;
        for (start, end) in [(slot, SLOTS), (0, slot)] {
            let mut from = Some((Slot(start), Bytes::default()));
            while let Some(place) = from.filter(|(slot, _)| slot.0 < end) {
                let Listed { keys, next, .. } = node.list(place, size).await?;
                if let Some((key, _)) = chance::pick(keys, 1).pop() {
                    return Ok(Value::Bulk(key));
                }
                // A page without keys may be the start of a long run of tombstones.
                (from, size) = (next, PAGE_MAX);
            }
        }
        Ok(Value::Null)
    })
}

fn flush(args: &[&[u8]]) -> Result<Action, String> {
    match args {
        [] => {}
        [word] if is(word, "ASYNC") || is(word, "SYNC") => {}
        _ => return Err(SYNTAX.to_owned()),
    }
    Ok(Action::Task(Task::new(None, vec![Touch::all(true)], async move |node| {
        let mut from = Some((Slot(0), Bytes::default()));
        while let Some(place) = from {
            let Listed { keys, next, .. } = node.list(place, PAGE_MAX).await?;
            let delete = |(key, _): &Entry| request(key, Command::Delete { context: None });
            let outcomes = node.ask(keys.iter().map(delete).collect()).await?;
            if let Some(failure) = outcomes.iter().find(|outcome| !matches!(outcome, Outcome::Written { .. }))
            {
                return Err(reply::error(failure));
            }
            from = next;
        }
        Ok(Value::Simple("OK"))
    })))
}
