//! The commands with which Redis and its tools move keys between servers.

use std::string::String;
use std::{format, vec};

use crate::base::bytes::Bytes;
use crate::base::limits::siblings_bytes_max;
use crate::base::time::WallTime;
use crate::real::host::clock::wall;
use crate::real::redis::action::Action;
use crate::real::redis::commands::check_field;
use crate::real::redis::commands::keys::{needs_replace, size};
use crate::real::redis::dump;
use crate::real::redis::dump::input::Flaw;
use crate::real::redis::held::{Content, Held};
use crate::real::redis::keys::Touch;
use crate::real::redis::lifetime::{MILLIS, MILLIS_AT};
use crate::real::redis::options::Taker;
use crate::real::redis::replace::replace;
use crate::real::redis::resp::Value;
use crate::real::redis::shape::Show;
use crate::real::redis::spec::{ONE, Spec};
use crate::real::redis::task::Task;
use crate::real::redis::word::{SYNTAX, integer, quoted_key, shortened, upper};

const RESTORES: &str =
    "Requires `REPLACE`. Accepts strings, sets and hashes, and ignores `IDLETIME` and `FREQ`.";

pub const TABLE: &[Spec] = &[
    Spec::new("DUMP", 2, "readonly", ONE, |args| Ok(Action::look(args[0], Show::new(payload)))).differs(
        "The payload is uncompressed and has an old version number, so that any Redis server can restore it.",
    ),
    Spec::new("RESTORE", -4, "write denyoom", ONE, restore).differs(RESTORES),
    Spec::new("RESTORE-ASKING", -4, "write denyoom asking", ONE, restore).differs(RESTORES),
];

fn payload(held: Held) -> Result<Value, String> {
    match dump::encode(&held.content) {
        Some(payload) => Ok(Value::Bulk(payload.into())),
        None if !held.exists() => Ok(Value::Null),
        None => {
            Err("UNSUPPORTED a field of this hash holds a set or several types, which Redis cannot store: \
                     read the hash with HGETALL"
                .into())
        }
    }
}

fn restore(args: &[&[u8]]) -> Result<Action, String> {
    let (key, payload) = (Bytes::new(args[0]), Bytes::new(args[2]));
    let until = expiry_time(args[1], &args[3..])?;
    Ok(Action::Task(Task::new(Taker::Steps, vec![Touch::write(&key)], async move |node| {
        let max = siblings_bytes_max(node.server.node.value_max as usize);
        // `MIGRATE` sends many keys but reports only the first error, so the error has to name its key.
        let with_key = |error| shortened(format!("{error} (key '{}')", quoted_key(&key)));
        let content = dump::decode(&payload, max).map_err(|flaw| match flaw {
            Flaw::Checksum => "ERR DUMP payload version or checksum are wrong".into(),
            Flaw::Malformed => "ERR Bad data format".into(),
            Flaw::TooLarge => {
                with_key("REJECTED the value is too large: split it, or raise limits.value_max".into())
            }
            Flaw::Unsupported(kind) => {
                with_key(format!("UNSUPPORTED cannot store {kind}: move only strings, sets and plain hashes"))
            }
        })?;
        node.charge.add(size(&content));
        if let Content::Map(fields) = &content {
            fields.iter().try_for_each(|(name, _)| check_field(name)).map_err(with_key)?;
        }
        let content = if until.is_some_and(|until| until <= wall()) { Content::Nothing } else { content };
        replace(&node, &key, content, until).await.map_err(|error| {
            // Clients expect a context at the end of an `UNKNOWN` error.
            if error.starts_with("UNKNOWN ") { shortened(error) } else { with_key(error) }
        })?;
        Ok(Value::Simple("OK"))
    })))
}

/// Checks the options of `RESTORE`, and returns the expiry time that `ttl` stands for.
fn expiry_time(ttl: &[u8], options: &[&[u8]]) -> Result<Option<WallTime>, String> {
    let (mut replaces, mut unit, mut options) = (false, MILLIS, options.iter());
    while let Some(option) = options.next() {
        match upper(option).as_str() {
            "REPLACE" => replaces = true,
            "ABSTTL" => unit = MILLIS_AT,
            "IDLETIME" | "FREQ" => _ = integer(options.next().ok_or(SYNTAX)?)?,
            _ => return Err(SYNTAX.into()),
        }
    }
    match integer(ttl)? {
        ..0 => Err("ERR Invalid TTL value, must be >= 0".into()),
        _ if !replaces => Err(needs_replace("RESTORE")),
        0 => Ok(None),
        _ => unit.time(ttl, "restore").map(Some),
    }
}
