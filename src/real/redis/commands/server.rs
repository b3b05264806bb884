//! Server information commands.

use std::borrow::ToOwned;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::id::NodeId;
use crate::real::host::clock::wall;
use crate::real::host::inbox::{Answer, Event};
use crate::real::redis::action::Action;
use crate::real::redis::commands::wrong_number;
use crate::real::redis::resp::Value;
use crate::real::redis::spec::{NONE, Run, Spec};
use crate::real::redis::task::Task;
use crate::real::redis::word::{integer, quoted, upper};
use crate::real::redis::{info, parameters};

pub const TABLE: &[Spec] = &[
    Spec::new("INFO", -1, "loading stale", NONE, info)
        .differs("Returns some of the Redis sections, with extra lines, as well as `Node`, `Durations` and `Facts`. \
                  Describes the first member of the process, unless an extra argument names another member."),
    Spec { run: Run::Table, ..Spec::new("COMMAND", -1, "loading stale", NONE, |_| Ok(Action::okay())) }
        .differs("Lists the supported commands, without subcommands, categories, tips or key specifications. `INFO` \
                  and `DOCS` accept at most 512 names, and `DOCS` needs at least one."),
    Spec::new("CONFIG", -2, "admin noscript loading stale", NONE, config).differs(
        "`SET` accepts only the current value; other values must be set in `node.toml`. `RESETSTAT` resets nothing.",
    ),
    Spec::new("TIME", 1, "loading stale fast", NONE, |_| Ok(Action::Reply(time()))),
    Spec::new("ROLE", 1, "noscript loading stale fast", NONE, |_| {
        Ok(Action::Reply(Value::Array([Value::bulk("master"), Value::Integer(0), Value::Array(Vec::new())].into())))
    })
    .but("Every node is a master."),
    Spec::new("SLOWLOG", -2, "admin loading stale", NONE, slowlog).but("The slow log is always empty."),
];

fn info(words: &[&[u8]]) -> Result<Action, String> {
    let wanted: Vec<String> = words.iter().map(|word| upper(word)).collect();
    Ok(Action::Task(Task::new(None, Vec::new(), async move |node| {
        let is_named = |id: NodeId| wanted.contains(&id.to_string().to_ascii_uppercase());
        let node = node.members().into_iter().find(|&(id, _)| is_named(id)).map_or(node, |(_, named)| named);
        match node.question(|ticket| Event::Info { ticket }).await? {
            Answer::Info(text) => Ok(Value::bulk(&info::text(&text, &node.server, &wanted))),
            other => unreachable!("unexpected answer to INFO: {other:?}"),
        }
    })))
}

fn config(args: &[&[u8]]) -> Result<Action, String> {
    let verb = upper(args[0]);
    let (verb, words) = (verb.as_str(), args[1..].iter().map(|word| word.to_vec()).collect::<Vec<_>>());
    match (verb, words.len()) {
        ("GET", 1..) => Ok(Action::Task(Task::new(None, Vec::new(), async move |node| {
            let found = parameters::matching(&node.server, &words)?;
            let pair = |(name, value): (&str, String)| (Value::bulk(name), Value::bulk(&value));
            Ok(Value::Map(found.into_iter().map(pair).collect()))
        }))),
        ("SET", 2..) if words.len().is_multiple_of(2) => {
            Ok(Action::Task(Task::new(None, Vec::new(), async move |node| {
                parameters::confirm(&node.server, &words).map(|()| Value::Simple("OK"))
            })))
        }
        ("RESETSTAT", 0) => Ok(Action::okay()),
        ("GET" | "SET" | "RESETSTAT", _) => {
            Err(wrong_number(&format!("config|{}", verb.to_ascii_lowercase())))
        }
        _ => Err(format!("ERR unknown subcommand '{}'. Try CONFIG HELP.", quoted(args[0]))),
    }
}

pub fn time() -> Value {
    let now = std::time::Duration::from_nanos(wall().0);
    let parts = [now.as_secs().to_string(), now.subsec_micros().to_string()];
    Value::Array(parts.iter().map(|part| Value::bulk(part)).collect())
}

fn slowlog(args: &[&[u8]]) -> Result<Action, String> {
    let verb = upper(args[0]);
    match (verb.as_str(), &args[1..]) {
        ("GET", []) => Ok(Action::Reply(Value::Array(Vec::new()))),
        ("GET", [count]) if integer(count).is_ok_and(|count| count >= -1) => {
            Ok(Action::Reply(Value::Array(Vec::new())))
        }
        ("GET", [_]) => Err("ERR count should be greater than or equal to -1".to_owned()),
        ("LEN", []) => Ok(Action::Reply(Value::Integer(0))),
        ("RESET", []) => Ok(Action::okay()),
        ("GET" | "LEN" | "RESET", _) => Err(wrong_number(&format!("slowlog|{}", verb.to_ascii_lowercase()))),
        _ => Err(format!("ERR unknown subcommand '{}'. Try SLOWLOG HELP.", quoted(args[0]))),
    }
}
