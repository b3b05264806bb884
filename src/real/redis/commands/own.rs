//! Commands that do not exist in Redis.

use std::format;
use std::string::String;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::limits::N_MAX;
use crate::node::cluster::plan::Order;
use crate::node::request::Outcome;
use crate::real::host::cluster::Ask;
use crate::real::host::inbox::{Answer, Event, Ticket};
use crate::real::host::orders::Change;
use crate::real::redis::action::Action;
use crate::real::redis::handle::Handle;
use crate::real::redis::keys::Touch;
use crate::real::redis::resp::Value;
use crate::real::redis::spec::{NONE, ONE, Run, Spec};
use crate::real::redis::task::Task;
use crate::real::redis::users::Right;
use crate::real::redis::word::{integer, upper};
use crate::real::redis::{kv, peek, reply};

const CLUSTER_USAGE: &str = "STATUS | [PLAN] (ADD node | REMOVE node [FORCE] | REPLICAS n | UPDATE)... \
     | [PLAN] ABORT [FORCE] | [PLAN] FORCE node...";

pub const TABLE: &[Spec] = &[
    Spec::new("KV.GET", -2, "readonly fast", ONE, |args| kv::get(args[0], &args[1..]))
        .own("key [CONTEXT token] [read option...]", "Returns a context and all concurrent values."),
    Spec::new("KV.PUT", -3, "write denyoom fast", ONE, |args| kv::put(args[0], args[1], &args[2..])).own(
        "key value [CONTEXT token] [write option...]",
        "Replaces the versions that the context covers. Returns the new context, dot and acknowledgement counts.",
    ),
    Spec::new("KV.DEL", -2, "write fast", ONE, |args| kv::delete(args[0], &args[1..]))
        .own("key [CONTEXT token] [write option...]", "Deletes the versions that the context covers."),
    Spec::strong("KV.CAS", -4, "write denyoom fast", ONE, kv::cas).own(
        "key revision value [write option...]",
        "Writes a key that begins with `strong:` if its revision still matches. Returns the new revision, or nil. \
         Revision 0 means that the key has no value. `KV.GET` returns the revision in place of a context.",
    ),
    Spec::strong("KV.CAD", -3, "write fast", ONE, kv::cad).own(
        "key revision [write option...]",
        "Deletes a key that begins with `strong:` if its revision still matches. Returns the new revision, or nil.",
    ),
    table(Spec::new("KV.WITH", -3, "write movablekeys", NONE, unreached))
        .own("[option...] DO command...", "Runs any command with the given consistency options."),
    Spec::new("KV.DEFAULTS", -1, "fast", NONE, kv::defaults)
        .own("[option...] | RESET", "Sets options for subsequent commands on the connection."),
    Spec::new("KV.PEEK", 2, "readonly fast", ONE, look_at)
        .own("key", "Shows the versions of a key on this node's local disk."),
    Spec::new("KV.CLUSTER", -2, "admin", NONE, |args| {
        cluster(args).map(|ask| question(move |ticket| Event::Cluster { ask, ticket }))
    })
    .own(
        CLUSTER_USAGE,
        "Shows or changes cluster membership, or sets the number of replicas per key.",
    ),
    Spec::new("KV.BACKUP", 1, "admin", NONE, |_| Ok(describe_files()))
        .own("", "Describes the node's current files so that `kvnode backup` can copy them."),
    table(Spec::new("KV.HELP", -1, "fast", NONE, unreached))
        .own("[command]", "Lists these commands, or shows how a command differs from its Redis counterpart."),
];

/// Returns the spec of a command that wraps or describes another command. The outer command needs only read access,
/// because the inner command is authorised separately.
const fn table(spec: Spec) -> Spec {
    Spec { run: Run::Table, right: Right::Read, ..spec }
}

fn unreached(_: &[&[u8]]) -> Result<Action, String> {
    unreachable!("command::interpret handles this command")
}

fn look_at(args: &[&[u8]]) -> Result<Action, String> {
    let key = Bytes::new(args[0]);
    Ok(Action::Task(Task::new(None, vec![Touch::read(&key)], async move |node| {
        match node.question(|ticket| Event::Peek { key, ticket }).await? {
            Answer::Peek(held) => peek::reply(*held).map_err(|why| reply::error(&Outcome::Rejected(why))),
            other => unreachable!("unexpected answer to KV.PEEK: {other:?}"),
        }
    })))
}

/// Returns the action for `KV.BACKUP`. The reply has one line per member of the process.
fn describe_files() -> Action {
    Action::Task(Task::new(None, Vec::new(), async move |node: Handle| {
        let mut lines = Vec::new();
        for (_, member) in node.members() {
            lines.push(text(member.question(|ticket| Event::Backup { ticket }).await?));
        }
        Ok(Value::bulk(&lines.join("\n")))
    }))
}

/// Returns an action that posts an event to the inbox and replies with the text that the node returns.
fn question(event: impl FnOnce(Ticket) -> Event + Send + 'static) -> Action {
    Action::Task(Task::new(None, Vec::new(), async move |node| {
        Ok(Value::bulk(&text(node.question(event).await?)))
    }))
}

fn text(answer: Answer) -> String {
    match answer {
        Answer::Info(text) => text,
        other => unreachable!("expected a string, got {other:?}"),
    }
}

/// Parses the arguments of `KV.CLUSTER`. A node can be specified by identifier or address.
fn cluster(words: &[&[u8]]) -> Result<Ask, String> {
    let is = |word: &[u8], name: &str| upper(word) == name;
    let text = |word: &&[u8]| String::from_utf8_lossy(word).into_owned();
    let (ask, mut words): (fn(Vec<Change>) -> Ask, _) = match words {
        [verb] if is(verb, "STATUS") => return Ok(Ask::Status),
        [plan, words @ ..] if is(plan, "PLAN") => (Ask::Plan, words),
        words => (Ask::Order, words),
    };
    let mut changes = Vec::new();
    while changes.is_empty() || !words.is_empty() {
        let (change, rest): (_, &[&[u8]]) = match words {
            [verb] if is(verb, "ABORT") && changes.is_empty() => (Change::Abort { is_forced: false }, &[]),
            [verb, force] if is(verb, "ABORT") && is(force, "FORCE") && changes.is_empty() => {
                (Change::Abort { is_forced: true }, &[])
            }
            [verb, names @ ..] if is(verb, "FORCE") && changes.is_empty() => {
                (Change::Force(names.iter().map(text).collect()), &[])
            }
            [verb, name, rest @ ..] if is(verb, "ADD") => (Change::Member(Order::Join, text(name)), rest),
            [verb, name, force, rest @ ..] if is(verb, "REMOVE") && is(force, "FORCE") => {
                (Change::Member(Order::ForceLeave, text(name)), rest)
            }
            [verb, name, rest @ ..] if is(verb, "REMOVE") => (Change::Member(Order::Leave, text(name)), rest),
            [verb, n, rest @ ..] if is(verb, "REPLICAS") => (Change::Replicas(replicas(n)?), rest),
            [verb, rest @ ..] if is(verb, "UPDATE") => (Change::Update, rest),
            _ => return Err(format!("ERR KV.CLUSTER takes {CLUSTER_USAGE}")),
        };
        changes.push(change);
        words = rest;
    }
    Ok(ask(changes))
}

fn replicas(word: &[u8]) -> Result<u8, String> {
    let n = integer(word).ok().and_then(|n| u8::try_from(n).ok()).filter(|n| (1..=N_MAX).contains(n));
    n.ok_or_else(|| format!("ERR a cluster can keep 1 to {N_MAX} replicas of each key"))
}
