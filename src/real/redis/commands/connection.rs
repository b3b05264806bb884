//! Connection management commands.

use std::borrow::ToOwned;
use std::format;
use std::string::String;

use crate::base::bytes::Bytes;
use crate::base::limits::KEY_MAX;
use crate::real::redis::action::{Acl, Action, Step};
use crate::real::redis::clients::{self, About};
use crate::real::redis::commands::wrong_number;
use crate::real::redis::resp::{Dialect, Value};
use crate::real::redis::spec::{ALL, NONE, Spec};
use crate::real::redis::users::{DEFAULT, Login};
use crate::real::redis::word::{SYNTAX, integer, is, quoted, upper};
use crate::ring::strong::StrongPrefixes;

/// The error returned for any database other than 0.
pub const ONE_DATABASE: &str = "ERR DB index is out of range: there is only one database, number 0. Use key prefixes \
                                to separate applications";

/// The number of databases that Redis has by default.
const DATABASES_OF_REDIS: u8 = 16;

const NO_TRACKING: &str = "UNSUPPORTED CLIENT TRACKING needs a server that sees every write, but every node \
                           accepts writes: turn off client-side caching in the client library";
const ALWAYS_REPLIES: &str = "UNSUPPORTED CLIENT REPLY could hide failed writes: read the replies, or use a \
                              pipeline, which does not wait for each reply";

pub const TABLE: &[Spec] = &[
    Spec::new("PING", -1, "fast", NONE, ping),
    Spec::new("ECHO", 2, "loading stale fast", NONE, |args| Ok(Action::Reply(Value::Bulk(Bytes::new(args[0]))))),
    Spec::new("HELLO", -1, "noscript loading stale fast no_auth", NONE, hello),
    Spec::new("AUTH", -2, "noscript loading stale fast no_auth", NONE, auth).differs(
        "If the node has no password, `AUTH` always fails, so that no client relies on protection that does not \
         exist.",
    ),
    Spec::new("ACL", -2, "noscript loading stale", NONE, acl)
        .differs("Only `WHOAMI`, `LIST` and `USERS` are supported. Users and their rights are defined in `node.toml`."),
    Spec::new("SELECT", 2, "loading stale fast", NONE, select).differs(
        "There is only one database, number 0. After `SELECT 1` to `SELECT 15`, the connection refuses to access keys \
         until it selects database 0, because some clients ignore the error.",
    ),
    Spec::new("CLIENT", -2, "noscript loading stale", NONE, client)
        .differs(
            "`KILL`, `PAUSE`, `TRACKING`, `REPLY OFF` and `REPLY SKIP` are refused. `LIST` and `INFO` do not show \
             how much memory a connection uses.",
        ),
    Spec::new("RESET", 1, "noscript loading stale fast no_auth", NONE, |_| Ok(Action::Reset)),
    Spec::new("QUIT", -1, "noscript loading stale fast no_auth", NONE, |_| Ok(Action::Quit(Value::Simple("OK")))),
    Spec::new("MULTI", 1, "noscript loading stale fast", NONE, |_| Ok(Action::Transaction(Step::Multi)))
        .differs(
            "The commands run in order at `EXEC`, but without isolation: other clients can read and write between \
             them. The transaction is a single, isolated change if it runs only string commands on one key, \
             which must begin with `strong:`. An invalid option aborts the transaction, as does a command that \
             concerns the connection, such as `HELLO` or `CLIENT SETNAME`. With \
             `redis.transactions = \"refused\"`, `EXEC` fails instead; `\"pipelined\"` keeps the order only per key.",
        ),
    Spec::new("EXEC", 1, "noscript loading stale", NONE, |_| Ok(Action::Transaction(Step::Exec)))
        .but("See `MULTI`."),
    Spec::new("DISCARD", 1, "noscript loading stale fast", NONE, |_| Ok(Action::Transaction(Step::Discard))),
    Spec::strong("WATCH", -2, "readonly noscript loading stale fast", ALL, watch).differs(
        "The key must begin with `strong:`. The transaction may access only the watched key.",
    ),
    Spec::new("UNWATCH", 1, "noscript loading stale fast", NONE, |_| Ok(Action::Unwatch)),
];

fn watch(args: &[&[u8]], strong: &StrongPrefixes) -> Result<Action, String> {
    Ok(Action::Watch(match args.iter().find(|key| !strong.cover(key)) {
        Some(key) => Err(format!(
            "UNSUPPORTED WATCH needs a key that begins with {strong}, not '{}', and it can hold only a string: \
             all nodes accept writes to other keys, so two clients could both succeed",
            quoted(key)
        )),
        None if args.iter().any(|key| key.len() > KEY_MAX) => {
            Err(format!("ERR a key must be 1 to {KEY_MAX} bytes long"))
        }
        None => Ok(args.iter().map(|key| Bytes::new(key)).collect()),
    }))
}

fn ping(args: &[&[u8]]) -> Result<Action, String> {
    match args {
        [] => Ok(Action::Reply(Value::Simple("PONG"))),
        [message] => Ok(Action::Reply(Value::Bulk(Bytes::new(message)))),
        _ => Err(wrong_number("ping")),
    }
}

fn select(args: &[&[u8]]) -> Result<Action, String> {
    let number = u8::try_from(integer(args[0])?).ok().filter(|&number| number < DATABASES_OF_REDIS);
    number.map(Action::Select).ok_or_else(|| ONE_DATABASE.to_owned())
}

/// Returns an error unless `number` is 0, the only database.
pub fn check_database(number: &[u8]) -> Result<(), String> {
    if integer(number)? == 0 { Ok(()) } else { Err(ONE_DATABASE.to_owned()) }
}

/// Parses `AUTH [user] password`.
fn auth(words: &[&[u8]]) -> Result<Action, String> {
    match words {
        [password] => Ok(Action::Login(login(DEFAULT.as_bytes(), password))),
        [name, password] => Ok(Action::Login(login(name, password))),
        _ => Err(SYNTAX.to_owned()),
    }
}

fn login(name: &[u8], password: &[u8]) -> Login {
    Login { name: Bytes::new(name), password: Bytes::new(password) }
}

fn acl(words: &[&[u8]]) -> Result<Action, String> {
    match (upper(words[0]).as_str(), words.len()) {
        ("WHOAMI", 1) => Ok(Action::Acl(Acl::WhoAmI)),
        ("LIST", 1) => Ok(Action::Acl(Acl::List)),
        ("USERS", 1) => Ok(Action::Acl(Acl::Users)),
        (verb @ ("WHOAMI" | "LIST" | "USERS"), _) => {
            Err(wrong_number(&format!("acl|{}", verb.to_ascii_lowercase())))
        }
        _ => Err(format!("ERR unknown subcommand '{}'. Try ACL HELP.", quoted(words[0]))),
    }
}

/// Parses `HELLO [version [AUTH user password] [SETNAME name]]`.
fn hello(words: &[&[u8]]) -> Result<Action, String> {
    let (dialect, mut rest) = match words {
        [] => return Ok(Action::Hello { login: None, dialect: None, name: None }),
        [b"2", rest @ ..] => (Dialect::Resp2, rest),
        [b"3", rest @ ..] => (Dialect::Resp3, rest),
        [version, ..] => {
            integer(version).map_err(|_| "ERR Protocol version is not an integer or out of range")?;
            return Err("NOPROTO unsupported protocol version".to_owned());
        }
    };
    let (mut called, mut known) = (None, None);
    while let [option, more @ ..] = rest {
        rest = match more {
            [name, more @ ..] if is(option, "SETNAME") => {
                called = Some(Bytes::new(name));
                more
            }
            [name, password, more @ ..] if is(option, "AUTH") => {
                known = Some(login(name, password));
                more
            }
            _ => return Err(format!("ERR Syntax error in HELLO option '{}'", quoted(option))),
        }
    }
    Ok(Action::Hello { login: known, dialect: Some(dialect), name: called })
}

fn client(args: &[&[u8]]) -> Result<Action, String> {
    let verb = upper(args[0]);
    let about = match (verb.as_str(), &args[1..]) {
        ("ID", []) => About::Id,
        ("INFO", []) => About::Info,
        ("LIST", filter) => About::List(clients::filter(filter)?),
        ("GETNAME", []) => About::Name,
        ("SETNAME", [name]) => About::SetName(Bytes::new(name)),
        ("SETINFO", [what, text]) if is(what, "LIB-NAME") => About::SetLibrary(Bytes::new(text)),
        ("SETINFO", [what, text]) if is(what, "LIB-VER") => About::SetVersion(Bytes::new(text)),
        ("SETINFO", [what, _]) => return Err(format!("ERR Unrecognized option '{}'", quoted(what))),
        // Nothing is evicted, and reads do not update access times, so neither setting has any effect.
        ("NO-EVICT" | "NO-TOUCH", [word]) if is(word, "ON") || is(word, "OFF") => return Ok(Action::okay()),
        ("REPLY", [word]) if is(word, "ON") => return Ok(Action::okay()),
        ("REPLY", [word]) if is(word, "OFF") || is(word, "SKIP") => return Err(ALWAYS_REPLIES.to_owned()),
        ("TRACKING", [word]) if is(word, "OFF") => return Ok(Action::okay()),
        ("TRACKING", [word, ..]) if is(word, "ON") => return Err(NO_TRACKING.to_owned()),
        ("NO-EVICT" | "NO-TOUCH" | "REPLY", [_]) | ("TRACKING", [_, ..]) => return Err(SYNTAX.to_owned()),
        (
            "ID" | "INFO" | "GETNAME" | "SETNAME" | "SETINFO" | "NO-EVICT" | "NO-TOUCH" | "REPLY"
            | "TRACKING",
            _,
        ) => {
            return Err(wrong_number(&format!("client|{}", verb.to_ascii_lowercase())));
        }
        _ => return Err(format!("ERR unknown subcommand '{}'. Try CLIENT HELP.", quoted(args[0]))),
    };
    Ok(Action::Client(about))
}
