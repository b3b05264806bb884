//! Scripting commands.

use std::borrow::ToOwned;
use std::string::String;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::real::redis::action::Action;
use crate::real::redis::change::change;
use crate::real::redis::commands::idioms::{Idiom, may_be_idiom};
use crate::real::redis::commands::{owned, wrong_number};
use crate::real::redis::handle::Handle;
use crate::real::redis::keys::Touch;
use crate::real::redis::one_key::OneKey;
use crate::real::redis::options::Taker;
use crate::real::redis::resp::Value;
use crate::real::redis::script::lua;
use crate::real::redis::spec::{NONE, Spec};
use crate::real::redis::task::Task;
use crate::real::redis::users::Right;
use crate::real::redis::word::{integer, is, quoted, upper};
use crate::ring::strong::StrongPrefixes;

const ONE_KEY: &str = "A script can run only string commands on one key, which must begin with `strong:`. It \
                       runs as a single change to that key. Errors do not include the script's hash. A few scripts of \
                       cache libraries also work on ordinary keys, as separate commands.";

pub const TABLE: &[Spec] = &[
    Spec::strong("EVAL", -3, "write noscript movablekeys", NONE, |args, strong| {
        let code = Bytes::new(args[0]);
        let is_idiom = |words: &[Bytes]| Idiom::of(args[0], words).is_some();
        run(&args[1..], strong, is_idiom, move |node| node.server.scripts.add(&code).map(|_| code))
    })
    .differs(ONE_KEY),
    Spec::strong("EVALSHA", -3, "write noscript movablekeys", NONE, |args, strong| {
        let hash = Bytes::new(args[0]);
        let find = move |node: &Handle| node.server.scripts.find(&hash).ok_or_else(|| MISSING.to_owned());
        run(&args[1..], strong, |words| may_be_idiom(args[0], words), find)
    })
    .differs(ONE_KEY),
    Spec::new("SCRIPT", -2, "noscript", NONE, script)
        .differs("`DEBUG` is not supported. Scripts always terminate, so `KILL` has nothing to stop."),
];

/// Parses the key count, keys and arguments, then runs the script that `find` returns. An ordinary key is refused at
/// once, unless the script `may_be_idiom`, given its arguments.
fn run(
    args: &[&[u8]],
    strong: &StrongPrefixes,
    may_be_idiom: impl FnOnce(&[Bytes]) -> bool,
    find: impl FnOnce(&Handle) -> Result<Bytes, String> + Send + 'static,
) -> Result<Action, String> {
    let count = usize::try_from(integer(args[0])?).map_err(|_| "ERR Number of keys can't be negative")?;
    let (keys, args) = args[1..].split_at_checked(count).ok_or(TOO_FEW)?;
    let [key] = keys else { return Err(SEVERAL.to_owned()) };
    let refusal = (!strong.cover(key)).then(|| {
        std::format!(
            "UNSUPPORTED a script needs a key that begins with {strong}, not '{}', and can use only string commands",
            quoted(key))
    });
    let (key, args) = (Bytes::new(key), owned(args));
    if let Some(refusal) = refusal.as_ref().filter(|_| !may_be_idiom(&args)) {
        return Err(refusal.clone());
    }
    let touches = vec![Touch::write(&key)];
    Ok(Action::Task(Task::new(Taker::Steps, touches, move |node| {
        // `EVAL` caches its script before it waits for its turn, because a pipelined `EVALSHA` may not have to wait.
        let code = find(&node);
        async move {
            let code = code?;
            if let Some(refusal) = refusal {
                return Idiom::of(&code, &args).ok_or(refusal)?.run(&key, &node).await;
            }
            let reply = change(&node, &key, None, |mut copy| {
                let (code, args) = (code.clone(), args.clone());
                node.run_script(move || lua::run(&code, &args, &mut copy).map(|reply| (reply, copy)))
            });
            Ok(reply.await?.unwrap_or(Value::Null))
        }
    })))
}

/// Runs a queued `EVAL` or `EVALSHA` on a transaction's copy of its key. A script's own error becomes its reply and
/// undoes only its own changes. Fails if the node cannot run the script now.
pub async fn apply(node: &Handle, words: &[Bytes], copy: OneKey) -> Result<(Value, OneKey), String> {
    let [name, script, _count, _key, args @ ..] = words else { return Err(SEVERAL.to_owned()) };
    let code = match is(name, "EVAL") {
        true => node.server.scripts.add(script).map(|_| script.clone()),
        false => node.server.scripts.find(script).ok_or_else(|| MISSING.to_owned()),
    };
    let (args, mut changed) = (args.to_vec(), copy.clone());
    let run = move || match code.and_then(|code| lua::run(&code, &args, &mut changed)) {
        Ok(reply) => Ok((reply, changed)),
        Err(error) => Ok((Value::Error(error), copy)),
    };
    node.run_script(run).await
}

const MISSING: &str = "NOSCRIPT No matching script. Please use EVAL.";
const TOO_FEW: &str = "ERR Number of keys can't be greater than number of args";
const SEVERAL: &str = "UNSUPPORTED a script can use exactly one key, because each key has its own replicas: send \
                       the commands without a script, or keep the data in one key and pass it as KEYS[1]";

fn script(args: &[&[u8]]) -> Result<Action, String> {
    let (verb, args) = (upper(args[0]), owned(&args[1..]));
    match (verb.as_str(), args.as_slice()) {
        ("LOAD", [_]) | ("EXISTS", [_, ..]) | ("FLUSH", []) => {}
        ("FLUSH", [word]) if is(word, "SYNC") || is(word, "ASYNC") => {}
        ("FLUSH", _) => return Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option".to_owned()),
        ("KILL", []) => return Err("NOTBUSY No scripts in execution right now.".to_owned()),
        ("LOAD" | "EXISTS" | "KILL", _) => {
            return Err(wrong_number(&std::format!("script|{}", verb.to_ascii_lowercase())));
        }
        _ => {
            return Err(std::format!(
                "ERR unknown subcommand '{}'. Try SCRIPT HELP.",
                quoted(verb.as_bytes())
            ));
        }
    }
    Ok(Action::Task(Task::new(None, Vec::new(), async move |node| {
        let scripts = &node.server.scripts;
        let known = |hash: &Bytes| Value::Integer(scripts.find(hash).is_some().into());
        // All users share the script cache.
        let may_load = node.user.right >= Right::Write;
        if verb == "LOAD" && !may_load || verb == "FLUSH" && !(may_load && node.user.prefixes.is_empty()) {
            return Err(node.user.refusal(&std::format!("SCRIPT|{verb}")));
        }
        Ok(match verb.as_str() {
            "LOAD" => Value::bulk(&scripts.add(&args[0])?),
            "EXISTS" => Value::Array(args.iter().map(known).collect()),
            _ => {
                scripts.clear();
                Value::Simple("OK")
            }
        })
    })))
}
