//! The `KV.` commands, which are extensions to the Redis command set. They expose contexts, siblings and per-request
//! consistency settings. See [`command`](crate::real::redis::command) for their options.

use std::borrow::ToOwned;
use std::format;
use std::string::String;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::base::limits::EDITS_MAX;
use crate::node::request::{Command, Options, Request};
use crate::real::redis::action::{Action, Requests, request};
use crate::real::redis::options::{self, Taker, Wishes};
use crate::real::redis::resp::Value;
use crate::real::redis::shape::{Met, Shape};
use crate::real::redis::task::Task;
use crate::real::redis::word::{integer, quoted, upper};
use crate::ring::strong::StrongPrefixes;

/// Parses `KV.GET key [option...]`.
pub fn get(key: &[u8], words: &[&[u8]]) -> Result<Action, String> {
    let wishes = options::parse(Taker::KvGet, "KV.GET", words)?;
    grant(Shape::KvGet, Few::one(request(key, Command::Get { context: None })), wishes)
}

/// Parses `KV.PUT key value [option...]`.
pub fn put(key: &[u8], value: &[u8], words: &[&[u8]]) -> Result<Action, String> {
    let wishes = options::parse(Taker::KvWrite, "KV.PUT", words)?;
    let command = Command::put(Bytes::new(value), None);
    grant(Shape::KvWrite, Few::one(request(key, command)), wishes)
}

/// Parses `KV.DEL key [option...]`.
pub fn delete(key: &[u8], words: &[&[u8]]) -> Result<Action, String> {
    let wishes = options::parse(Taker::KvWrite, "KV.DEL", words)?;
    grant(Shape::KvWrite, Few::one(request(key, Command::Delete { context: None })), wishes)
}

/// Parses `KV.CAS key revision value [option...]`.
pub fn cas(args: &[&[u8]], strong: &StrongPrefixes) -> Result<Action, String> {
    let context = Some(condition(args[0], args[1], strong, "KV.CAS")?);
    compared(args[0], Command::put(Bytes::new(args[2]), context), "KV.CAS", &args[3..])
}

/// Parses `KV.CAD key revision [option...]`.
pub fn cad(args: &[&[u8]], strong: &StrongPrefixes) -> Result<Action, String> {
    let context = Some(condition(args[0], args[1], strong, "KV.CAD")?);
    compared(args[0], Command::Delete { context }, "KV.CAD", &args[2..])
}

/// Returns the context that covers the given `revision` of a register.
fn condition(key: &[u8], revision: &[u8], strong: &StrongPrefixes, name: &str) -> Result<Bytes, String> {
    if !strong.cover(key) {
        return Err(format!("UNSUPPORTED {name} needs a key that begins with {strong}"));
    }
    match integer(revision)? {
        0.. => Ok(Bytes::new(revision)),
        _ => Err("ERR a revision cannot be negative".to_owned()),
    }
}

fn compared(key: &[u8], command: Command, name: &str, words: &[&[u8]]) -> Result<Action, String> {
    let wishes = options::parse(Taker::Write, name, words)?;
    let request = Request { options: wishes.options, id: wishes.id, ..request(key, command) };
    Ok(Action::Ask { requests: Few::one(request), shape: Shape::If(Met::Revision), full: wishes.full })
}

/// Parses `KV.WITH [option...] DO command...`, which sets options for a single command. The inner command can be any
/// command that sends requests to the node. `interpret` parses the command after `DO`.
pub fn with(words: &[&[u8]], interpret: impl Fn(&[&[u8]]) -> Action) -> Result<Action, String> {
    let at =
        words.iter().position(|word| upper(word) == "DO").ok_or("ERR KV.WITH requires the DO keyword")?;
    let (words, command) = (&words[..at], &words[at + 1..]);
    if command.is_empty() {
        return Err("ERR KV.WITH requires a command after DO".to_owned());
    }
    let name = quoted(&upper(command[0]).into_bytes());
    // Nested KV.WITH commands would let a client trigger deep recursion.
    if name == "KV.WITH" {
        return Err("ERR KV.WITH cannot contain another KV.WITH".to_owned());
    }
    let (requests, shape) = match interpret(command) {
        Action::Ask { full: true, .. } => return Err(TWICE.to_owned()),
        Action::Ask { requests, shape, .. } => (requests, shape),
        Action::Task(Task { taker: Some(taker), touches, steps, .. }) => {
            let Wishes { options, id: None, .. } = options::parse(taker, &name, words)? else {
                return Err(format!(
                    "ERR ID covers one write of up to {EDITS_MAX} elements: split the command"
                ));
            };
            return Ok(Action::Task(Task { taker: Some(taker), touches, steps, options }));
        }
        Action::Reply(Value::Error(error)) => return Err(error),
        _ => return Err(format!("ERR '{name}' takes no options")),
    };
    let taker = shape.taker(requests.len());
    let called = if requests.len() > 1 { format!("{name} with several keys") } else { name };
    grant(shape, requests, options::parse(taker, &called, words)?)
}

/// Parses `KV.DEFAULTS [option...]` and `KV.DEFAULTS RESET`.
pub fn defaults(words: &[&[u8]]) -> Result<Action, String> {
    if let [word] = words
        && upper(word) == "RESET"
    {
        return Ok(Action::Defaults(None));
    }
    let wishes = options::parse(Taker::Connection, "KV.DEFAULTS", words)?;
    Ok(Action::Defaults(Some(wishes.options)))
}

const TWICE: &str = "ERR the command has its own options: specify all options in one place";

/// Applies the options in `wishes` to `requests`. Fails if a request already has its own options.
fn grant(shape: Shape, mut requests: Requests, wishes: Wishes) -> Result<Action, String> {
    // In a conditional request, the context represents the condition and does not count as an option.
    let is_conditional = matches!(shape, Shape::If(_));
    if requests.iter().any(|request| has_options(request) || !is_conditional && has_context(request)) {
        return Err(TWICE.to_owned());
    }
    for request in requests.iter_mut() {
        request.options = wishes.options.clone();
        request.id = wishes.id;
        match &mut request.command {
            _ if is_conditional => {}
            Command::Get { context } | Command::Put { context, .. } | Command::Delete { context } => {
                *context = wishes.context.clone();
            }
            Command::Edit { .. } | Command::Alter(_) => {
                assert!(wishes.context.is_none(), "an edit must not have a context");
            }
        }
    }
    Ok(Action::Ask { requests, shape, full: wishes.full })
}

fn has_options(request: &Request) -> bool {
    request.options != Options::default() || request.id.is_some()
}

fn has_context(request: &Request) -> bool {
    let context = match &request.command {
        Command::Get { context } | Command::Put { context, .. } | Command::Delete { context } => context,
        Command::Edit { .. } | Command::Alter(_) => &None,
    };
    context.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::RequestId;
    use crate::base::time::Duration;
    use crate::quorum::tally::Level;
    use crate::real::redis::command::tests::{error, of, single};
    use std::assert_matches;

    #[test]
    fn kv_commands_accept_options_and_a_context() {
        let (get, _) = single("kv.get k r ONE timeout 250");
        assert_eq!(get.options.r, Some(Level::One));
        assert_eq!(get.options.timeout, Some(Duration::from_millis(250)));
        let (get, _) = single("KV.GET k CONTEXT token");
        assert_eq!(get.command, Command::Get { context: Some(Bytes::from("token")) });
        let (put, shape) = single("KV.PUT k v CONTEXT token W 2 STRICT");
        assert_eq!(shape, Shape::KvWrite);
        let context = Some(Bytes::from("token"));
        assert_eq!(put.command, Command::put(Bytes::from("v"), context.clone()));
        assert_eq!((put.options.w, put.options.sloppy), (Some(Level::Count(2)), Some(false)));
        assert_eq!(single("KV.DEL k SLOPPY CONTEXT token").0.command, Command::Delete { context });
    }

    #[test]
    fn kv_with_sets_options_for_any_command() {
        let (step, shape) = single("KV.WITH W all ID 7 3 DO INCRBY k 5");
        assert!(matches!(shape, Shape::Count(..)) && step.options.w == Some(Level::All));
        assert_eq!(step.id, Some(RequestId { client: 7, number: 3 }));
        assert_eq!(single("KV.PUT k v ID 7 4").0.id, Some(RequestId { client: 7, number: 4 }));
        let (members, _) = single("kv.with r one do SMEMBERS k");
        assert_eq!(members.options, Options { r: Some(Level::One), ..Options::default() });
        let context = Some(Bytes::from("t"));
        assert_eq!(single("KV.WITH CONTEXT t DO SCARD k").0.command, Command::Get { context });
        assert_matches!(
            of("KV.WITH FULL DO INCR k"),
            Action::Ask { shape: Shape::Count(..), full: true, .. }
        );
        let (all, shape) = single("KV.WITH R 1 FULL DO KV.GET k");
        assert_eq!((shape, all.options.r), (Shape::KvGet, Some(Level::Count(1))));
        assert_eq!(error("KV.WITH ID 7 DO SADD k m"), "ERR ID takes two numbers: client and request");
        assert_eq!(error("KV.WITH W 1 DO PING"), "ERR 'PING' takes no options");
        assert_eq!(
            error("KV.WITH W 1 DO KV.WITH W 1 DO INCR k"),
            "ERR KV.WITH cannot contain another KV.WITH"
        );
        let twice = ["KV.PUT k v W 2", "KV.PUT k v ID 1 2", "KV.PUT k v CONTEXT t", "KV.PUT k v FULL"];
        for command in twice {
            let line = format!("KV.WITH W 1 DO {command}");
            assert_eq!(error(&line), "ERR the command has its own options: specify all options in one place");
        }
        assert_eq!(error("KV.WITH W 1 INCR k"), "ERR KV.WITH requires the DO keyword");
    }
}
