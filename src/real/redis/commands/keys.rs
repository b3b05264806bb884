//! Generic commands that work on keys of any type.

use core::future::ready;
use std::borrow::ToOwned;
use std::collections::HashSet;
use std::string::String;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::time::WallTime;
use crate::causal::types::view::Leaf;
use crate::node::request::{Command, Expiry};
use crate::real::host::clock::wall;
use crate::real::redis::action::{Action, get, request};
use crate::real::redis::attempts::{ATTEMPTS, BUSY};
use crate::real::redis::change::change;
use crate::real::redis::commands::connection::check_database;
use crate::real::redis::commands::strings::condition;
use crate::real::redis::commands::{BOTH, owned, wrong_number};
use crate::real::redis::condition::Condition;
use crate::real::redis::handle::Handle;
use crate::real::redis::held::{Content, Held, text_of};
use crate::real::redis::keys::Touch;
use crate::real::redis::options::Taker;
use crate::real::redis::replace::replace;
use crate::real::redis::resp::Value;
use crate::real::redis::shape::{Shape, Show};
use crate::real::redis::spec::{ALL, ONE, Spec, TWO};
use crate::real::redis::task::Task;
use crate::real::redis::word::{SYNTAX, integer, is, quoted, upper};
use crate::ring::strong::StrongPrefixes;

const BOTH_CHANGED: &str = "ERR both keys changed during the RENAME, so the old value was copied but \
                            the source was kept; do not use the new key before RENAME has replied";

pub const TABLE: &[Spec] = &[
    Spec::new("DEL", -2, "write", ALL, delete).but(BOTH),
    Spec::new("UNLINK", -2, "write fast", ALL, delete).but(BOTH),
    Spec::strong("DELEX", -2, "write fast", ONE, |args, strong| match args {
        [_] => delete(args),
        _ => Condition::for_delete(&args[1..]).and_then(|_| atomically("DELEX", args, strong)),
    })
    .differs(
        "This command comes from Redis 8.4. `IFEQ` and `IFNE` need a strong key; digests are not supported.",
    ),
    Spec::strong("DELIFEQ", 3, "write fast", ONE, |args, strong| atomically("DELIFEQ", args, strong))
        .differs("This command comes from Valkey 9. It needs a strong key."),
    Spec::new("EXISTS", -2, "readonly fast", ALL, exists),
    Spec::new("TOUCH", -2, "readonly fast", ALL, exists),
    Spec::new("TYPE", 2, "readonly fast", ONE, |args| {
        Ok(Action::look(args[0], Show::new(|held| Ok(Value::Simple(type_of(&held.content))))))
    }),
    Spec::new("COPY", -3, "write denyoom", TWO, copy)
        .differs("Requires `REPLACE`; otherwise, the result would depend on whether the target exists."),
    Spec::new("RENAME", 3, "write", TWO, rename).but(
        "The value briefly exists under both keys, and an `EXPIRE` on another node can be lost. Concurrent \
         renames of one key can each leave a copy; if the key is strong, only one gets `OK`. A rename that loses \
         to a delete also leaves its copy. If clients keep changing the source through other nodes, the command can \
         fail and keep both keys; drain a busy counter with `GETDEL` instead.",
    ),
    Spec::new("OBJECT", -2, "readonly", (2, 2, 1), object)
        .differs("`IDLETIME` is the time since the last write; `ENCODING` is what Redis 7.2 would choose."),
    Spec::new("MEMORY", -2, "readonly", (2, 2, 1), memory)
        .differs("Supports only `USAGE`, which returns the size of the key and value in bytes."),
];

fn delete(keys: &[&[u8]]) -> Result<Action, String> {
    // A key listed twice is deleted only once.
    let mut seen = HashSet::new();
    let keys = keys.iter().filter(|key| seen.insert(**key));
    let delete = |key: &&[u8]| request(key, Command::Delete { context: None });
    Ok(Action::ask(Shape::Del, keys.map(delete).collect()))
}

/// Returns an action that runs a command as a single change to a strong key.
fn atomically(name: &'static str, args: &[&[u8]], strong: &StrongPrefixes) -> Result<Action, String> {
    condition(args[0], strong)?;
    let args = owned(args);
    Ok(Action::Task(Task::new(Taker::Steps, vec![Touch::write(&args[0])], async move |node| {
        let words: Vec<&[u8]> = [name.as_bytes()].into_iter().chain(args.iter().map(|arg| &**arg)).collect();
        let reply =
            change(&node, &args[0], None, |mut copy| ready(copy.call(&words).map(|reply| (reply, copy))));
        Ok(reply.await?.unwrap_or(Value::Null))
    })))
}

fn exists(keys: &[&[u8]]) -> Result<Action, String> {
    Ok(Action::ask(Shape::Exists, keys.iter().map(|key| get(key)).collect()))
}

/// Returns the type name of `content`, as reported by `TYPE`.
fn type_of(content: &Content) -> &'static str {
    match content {
        Content::Nothing => "none",
        Content::Text(_) => "string",
        Content::Set(_) => "set",
        Content::Map(_) => "hash",
    }
}

pub fn needs_replace(name: &str) -> String {
    std::format!(
        "UNSUPPORTED {name} without REPLACE needs a single node to decide whether the key exists: add REPLACE"
    )
}

fn copy(args: &[&[u8]]) -> Result<Action, String> {
    let mut replaces = false;
    let mut options = args[2..].iter();
    while let Some(option) = options.next() {
        match upper(option).as_str() {
            "REPLACE" => replaces = true,
            "DB" => check_database(options.next().ok_or(SYNTAX)?)?,
            _ => return Err(SYNTAX.to_owned()),
        }
    }
    let (from, to) = (Bytes::new(args[0]), Bytes::new(args[1]));
    if !replaces && from != to {
        return Err(needs_replace("COPY"));
    }
    let touches = vec![Touch::read(&from), Touch::write(&to)];
    Ok(Action::Task(Task::new(Taker::Steps, touches, async move |node| {
        // As in Redis, this error does not abort a transaction.
        if from == to {
            return Err("ERR source and destination objects are the same".to_owned());
        }
        let held = node.read(&from).await?;
        if held.exists() {
            replace(&node, &to, held.content, held.until).await?;
            return Ok(Value::Integer(1));
        }
        Ok(Value::Integer(0))
    })))
}

fn rename(args: &[&[u8]]) -> Result<Action, String> {
    let (from, to) = (Bytes::new(args[0]), Bytes::new(args[1]));
    let touches = vec![Touch::write(&from), Touch::write(&to)];
    Ok(Action::Task(Task::new(Taker::Steps, touches, async move |node| {
        let mut copied = None;
        for _ in 0..ATTEMPTS {
            let Held { content, context, until, .. } = node.read_patiently(&from).await?;
            match (copied.replace(content.clone()), content) {
                // After the first attempt, another client has taken the key, and only that client may get `OK`.
                (_, Content::Nothing) => return Err("ERR no such key".to_owned()),
                _ if from == to => return Ok(Value::Simple("OK")),
                (None, content) => replace(&node, &to, content, until).await?,
                (Some(old), content) => update_copy(&node, &to, old, content, until).await?,
            }
            // The context limits the deletion to the versions that were read. Newer versions remain under the old key,
            // but a newer increment makes the deletion fail.
            if node.write_if(&from, Command::Delete { context: Some(context) }).await?.is_some() {
                return Ok(Value::Simple("OK"));
            }
        }
        Err(BUSY.to_owned())
    })))
}

/// Replaces the `old` copy that an earlier attempt at a `RENAME` has left under `key`, unless a client has changed or
/// taken it. A second copy would undo that change, or deliver the value twice. The source then has to stay even if
/// it looks unchanged, because a client may have moved the copy back.
async fn update_copy(
    node: &Handle,
    key: &Bytes,
    old: Content,
    next: Content,
    until: Option<WallTime>,
) -> Result<(), String> {
    let held = node.read(key).await?;
    let is_intact = without_counters(held.content) == without_counters(old);
    let is_updated = match next {
        _ if !is_intact => false,
        Content::Text(value) => {
            let (context, expiry) = (Some(held.context), until.map_or(Expiry::Never, Expiry::At));
            node.write_if(key, Command::Put { value, context, expiry }).await?.is_some()
        }
        _ => return replace(node, key, next, until).await,
    };
    if is_updated { Ok(()) } else { Err(BOTH_CHANGED.to_owned()) }
}

/// Turns the counters of a hash into strings, as a copy does.
fn without_counters(mut content: Content) -> Content {
    if let Content::Map(fields) = &mut content {
        for (_, leaf) in fields {
            if let Some(text) = text_of(leaf) {
                *leaf = Leaf::Register(text);
            }
        }
    }
    content
}

fn object(args: &[&[u8]]) -> Result<Action, String> {
    let verb = upper(args[0]);
    let show: fn(&Held) -> Result<Value, String> = match verb.as_str() {
        "ENCODING" => |held| Ok(Value::bulk(encoding(&held.content))),
        "REFCOUNT" => |_| Ok(Value::Integer(1)),
        "IDLETIME" => |held| Ok(Value::Integer(idle(held))),
        "FREQ" => |_| {
            Err("ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note \
                 that when switching between policies at runtime LRU and LFU data will take some time to adjust."
                .to_owned())
        },
        _ => return Err(std::format!("ERR unknown subcommand '{}'. Try OBJECT HELP.", quoted(args[0]))),
    };
    let [_, key] = args else {
        return Err(wrong_number(&std::format!("object|{}", verb.to_ascii_lowercase())));
    };
    let show = move |held: Held| if held.exists() { show(&held) } else { Ok(Value::Null) };
    Ok(Action::look(key, Show::new(show)))
}

/// Returns the number of seconds since the key was last written, or zero if unknown.
fn idle(held: &Held) -> i64 {
    let now = wall();
    let written = held.stamp.unwrap_or(now);
    i64::try_from(now.0.saturating_sub(written.0) / 1_000_000_000).unwrap_or(i64::MAX)
}

/// Returns the name of the encoding that Redis would choose for this content.
fn encoding(content: &Content) -> &'static str {
    let is_short = |bytes: &Bytes| bytes.len() <= 64;
    match content {
        Content::Nothing => "none",
        Content::Text(text) if integer(text).is_ok() => "int",
        Content::Text(text) if text.len() <= 44 => "embstr",
        Content::Text(_) => "raw",
        Content::Set(members) if members.len() <= 512 && members.iter().all(|one| integer(one).is_ok()) => {
            "intset"
        }
        Content::Set(members) if members.len() <= 128 && members.iter().all(is_short) => "listpack",
        Content::Map(fields)
            if fields.len() <= 512
                && fields
                    .iter()
                    .all(|(name, leaf)| is_short(name) && text_of(leaf).is_none_or(|v| is_short(&v))) =>
        {
            "listpack"
        }
        Content::Set(_) | Content::Map(_) => "hashtable",
    }
}

fn memory(args: &[&[u8]]) -> Result<Action, String> {
    match args {
        [verb, key] | [verb, key, _, _] if is(verb, "USAGE") => {
            let length = key.len();
            let usage = move |held: Held| match size(&held.content) {
                0 if !held.exists() => Value::Null,
                bytes => Value::Integer((bytes + length) as i64),
            };
            Ok(Action::look(key, Show::new(move |held| Ok(usage(held)))))
        }
        [verb, ..] if is(verb, "USAGE") => Err(wrong_number("memory|usage")),
        _ => Err(std::format!("ERR unknown subcommand '{}'. Try MEMORY HELP.", quoted(args[0]))),
    }
}

pub fn size(content: &Content) -> usize {
    let all = |bytes: &Vec<Bytes>| bytes.iter().map(|one| one.len()).sum::<usize>();
    match content {
        Content::Nothing => 0,
        Content::Text(text) => text.len(),
        Content::Set(members) => all(members),
        Content::Map(fields) => {
            let leaf = |leaf: &Leaf| match leaf {
                Leaf::Counter(_) => 8,
                Leaf::Register(value) => value.len(),
                Leaf::Set(members) => all(members),
            };
            fields.iter().map(|(name, value)| name.len() + leaf(value)).sum()
        }
    }
}
