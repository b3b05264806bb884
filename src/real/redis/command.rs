//! Turns the words of a request into an [`Action`]. [`table`] lists the commands.
//!
//! Most commands are Redis commands. `KV.WITH` and a few other non-Redis commands take these options:
//!
//! ```text
//! read options:  CONSISTENCY word, R level, PR level, ZONES count, SLOPPY, STRICT, TIMEOUT ms, FULL
//! write options: CONSISTENCY word, W level, PW level, DW level|w, ZONES count, SLOPPY, STRICT, TIMEOUT ms, FULL,
//!                ID client number
//! ```
//!
//! `CONSISTENCY` takes `available` or `quorum` ([`Word`](crate::node::consistency::Word)). Most clients need no other
//! option. A level is `one`, `quorum`, `all`, `local-quorum`, `each-quorum` or a number;
//! [`Consistency`](crate::node::consistency::Consistency) explains each option. With `FULL`, the reply is a map with
//! all available details ([`full_reply`](crate::real::redis::full_reply)).
//!
//! A context is a token from an earlier reply. A write replaces the versions that its context covers. A write with an
//! empty context replaces nothing. A write without a context replaces all previously acknowledged versions. A read with
//! a context reflects every write that the context covers. `ID` makes a write safe to retry through any node. It takes
//! two numbers chosen by the client: a client ID and a request number. Unknown arguments cause an error.

use std::collections::BTreeSet;
use std::format;
use std::string::String;
use std::sync::Mutex;

use tracing::warn;

use crate::base::limits::{SIBLINGS_BYTES_MAX, VALUE_MAX};
use crate::real::redis::action::Action;
use crate::real::redis::commands::refused;
use crate::real::redis::keys::Touch;
use crate::real::redis::resp::Value;
use crate::real::redis::spec::{Run, Spec};
use crate::real::redis::users::User;
use crate::real::redis::word::{quoted, quoted_key, shortened, upper};
use crate::real::redis::{catalogue, kv, table};
use crate::ring::strong::StrongPrefixes;

/// The maximum length of an argument, in bytes. It is above the limits for values, context tokens and the payloads of
/// `RESTORE`, so that those can have their own errors.
const ARGUMENT_MAX: usize = SIBLINGS_BYTES_MAX + (64 << 10);

/// Returns the action for `args`, which contains the command name and arguments. If `user` may not run the command, the
/// action is an error reply. `strong` contains the strong-key prefixes.
pub fn interpret(args: &[&[u8]], user: &User, strong: &StrongPrefixes) -> Action {
    assert!(!args.is_empty(), "the caller should skip empty requests");
    // Every command name is shorter than 32 bytes, so a long first word need not be copied in full.
    let name = || upper(args[0].get(..32).unwrap_or(args[0]));
    // Most clients send names in upper case, so usually no copy is needed.
    let found = str::from_utf8(args[0]).ok().and_then(table::find).or_else(|| table::find(&name()));
    let action = match found {
        Some(spec) if spec.takes(args.len()) && user.right < spec.right => Err(user.refusal(spec.name)),
        Some(spec) if spec.takes(args.len()) => run(spec, &args[1..], user, strong)
            .or_else(|error| subcommand(spec, &args[1..]).unwrap_or(Err(error))),
        Some(_) => {
            Err(format!("ERR wrong number of arguments for '{}' command", name().to_ascii_lowercase()))
        }
        None => unknown(&name(), args),
    };
    let admitted = action.and_then(|action| admit(&action, user).map(|()| action));
    if let Err(error) | Ok(Action::Watch(Err(error))) = &admitted {
        log_refusal(args[0], error);
    }
    admitted.unwrap_or_else(|error| Action::Reply(Value::Error(shortened(error))))
}

/// Warns the first time that each command is refused as unsupported. Some libraries hide the error and fall back to
/// commands that are not atomic. The error itself is not logged, because it may contain a key.
fn log_refusal(name: &[u8], error: &str) {
    static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if error.starts_with("UNSUPPORTED ") && LOGGED.lock().is_ok_and(|mut logged| logged.insert(upper(name))) {
        warn!("refused an unsupported use of {0}; `KV.HELP {0}` explains what works", upper(name));
    }
}

/// Returns an error if the action names a key that `user` may not access. Key-listing commands take no key arguments;
/// instead, the [`Handle`](crate::real::redis::handle::Handle) omits inaccessible keys from the results.
fn admit(action: &Action, user: &User) -> Result<(), String> {
    match action {
        Action::Ask { requests, .. } => user.admit(requests.iter().map(|request| &request.key)),
        Action::Task(task) => user.admit(task.touches.iter().filter_map(Touch::key)),
        Action::Watch(Ok(keys)) => user.admit(keys.iter()),
        _ => Ok(()),
    }
}

fn run(spec: &Spec, args: &[&[u8]], user: &User, strong: &StrongPrefixes) -> Result<Action, String> {
    if args.iter().any(|arg| arg.len() > ARGUMENT_MAX) {
        let error = format!(
            "REJECTED no value can exceed {VALUE_MAX} bytes: split the one in {} '{}'",
            spec.name,
            quoted_key(args[0])
        );
        return if spec.name == "WATCH" { Ok(Action::Watch(Err(error))) } else { Err(error) };
    }
    match (spec.run, spec.name) {
        (Run::Parse(parse), _) => parse(args),
        (Run::ParseStrong(parse), _) => parse(args, strong),
        (Run::Table, "COMMAND") => catalogue::command(args).map(Action::Reply),
        (Run::Table, "KV.HELP") => catalogue::help(args).map(Action::Reply),
        (Run::Table, _) => kv::with(args, |args| interpret(args, user, strong)),
    }
}

/// Handles the subcommands that no parser recognises: `HELP`, and those that exist only in Redis.
fn subcommand(spec: &Spec, args: &[&[u8]]) -> Option<Result<Action, String>> {
    let (name, verb) = (spec.name, upper(args.first().filter(|verb| verb.len() < 32)?));
    if verb == "HELP" && refused::has_subcommands(name.as_bytes()) {
        return Some(catalogue::help(&[name.as_bytes()]).map(Action::Reply));
    }
    let instead = refused::instead_of(name, &verb)?;
    Some(Err(format!("UNSUPPORTED {name} {verb} is not supported: {instead}")))
}

fn unknown(name: &str, args: &[&[u8]]) -> Result<Action, String> {
    // A web page can make a browser send an HTTP request to this port. Such a request contains the words `POST` and
    // `Host:`. As in Redis, the server closes the connection if a line starts with either word.
    if name == "POST" || name == "HOST:" {
        return Ok(Action::Quit(Value::error("ERR this port speaks the Redis protocol, not HTTP")));
    }
    if let Some(refusal) = refused::find(name) {
        return Err(format!("UNSUPPORTED {name} {}: {}", refusal.why, refusal.instead));
    }
    let begins: String = args[1..].iter().take(8).map(|arg| format!("'{}' ", quoted(arg))).collect();
    Err(format!("ERR unknown command '{}', with args beginning with: {begins}", quoted(args[0])))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::node::request::{Command, Options, Request};
    use crate::real::redis::clients::About;
    use crate::real::redis::commands::connection::ONE_DATABASE;
    use crate::real::redis::resp::Dialect;
    use crate::real::redis::shape::Shape;
    use crate::real::redis::users::{Login, Users};
    use std::vec::Vec;

    pub fn of(line: &str) -> Action {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        interpret(&words, &Users::default().newcomer(), &StrongPrefixes::default())
    }

    pub fn error(line: &str) -> String {
        match of(line) {
            Action::Reply(Value::Error(error)) | Action::Watch(Err(error)) => error,
            other => panic!("{other:?}"),
        }
    }

    pub fn single(line: &str) -> (Request, Shape) {
        match of(line) {
            Action::Ask { mut requests, shape, .. } if requests.len() == 1 => (requests.remove(0), shape),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn plain_redis_commands_use_the_nodes_default_options() {
        let (request, shape) = single("set k v");
        assert_eq!(shape, Shape::Set);
        assert_eq!(request.command, Command::put(Bytes::from("v"), None));
        assert_eq!(request.options, Options::default());
        assert_eq!(single("GET k").0.command, Command::Get { context: None });
        let Action::Ask { requests, shape: Shape::Del, .. } = of("DEL a b c a") else {
            panic!("expected a delete")
        };
        assert_eq!(requests.len(), 3);
        let Action::Ask { requests, .. } = of("MSET a 1 b 2 a 3") else { panic!("expected a write") };
        let values = requests.into_iter().map(|request| match request.command {
            Command::Put { value, .. } => value,
            other => panic!("{other:?}"),
        });
        assert_eq!(
            values.collect::<Vec<_>>(),
            [Bytes::from("2"), Bytes::from("3")],
            "the last value should win"
        );
    }

    #[test]
    fn the_number_of_arguments_is_checked_for_every_command() {
        for spec in table::all() {
            let words = usize::try_from(spec.arity.unsigned_abs()).expect("the arity is small");
            let name = spec.name.to_ascii_lowercase();
            let wrong = format!("ERR wrong number of arguments for '{name}' command");
            if words > 1 {
                assert_eq!(error(&[spec.name].repeat(words - 1).join(" ")), wrong);
            }
            if spec.arity > 0 {
                assert_eq!(error(&[spec.name].repeat(words + 1).join(" ")), wrong);
            }
            // Invalid arguments must not cause a panic.
            for word in ["x", "0", "-1", "9223372036854775807"] {
                for more in 0..4 {
                    let line = [&[spec.name][..], &[word].repeat(words - 1 + more)].concat().join(" ");
                    let _any = of(&line);
                }
            }
        }
    }

    #[test]
    fn clients_can_identify_themselves() {
        let hello = |dialect, name, login| Action::Hello { login, dialect: Some(dialect), name };
        assert_eq!(of("HELLO 3"), hello(Dialect::Resp3, None, None));
        assert_eq!(of("HELLO 2 SETNAME a"), hello(Dialect::Resp2, Some("a".into()), None));
        let login = Login { name: "u".into(), password: "p".into() };
        assert_eq!(of("HELLO 3 AUTH u p"), hello(Dialect::Resp3, None, Some(login.clone())));
        assert_eq!(of("AUTH u p"), Action::Login(login));
        assert_eq!(
            of("CLIENT SETINFO LIB-NAME redis-py"),
            Action::Client(About::SetLibrary("redis-py".into()))
        );
        assert!(matches!(of("POST / HTTP/1.1"), Action::Quit(Value::Error(_))));
    }

    #[test]
    fn an_invalid_command_returns_an_error() {
        assert_eq!(error("SET k v YX 10"), "ERR syntax error");
        assert_eq!(error("NOPE a b"), "ERR unknown command 'NOPE', with args beginning with: 'a' 'b' ");
        assert_eq!(error("CLIENT SETNAME"), "ERR wrong number of arguments for 'client|setname' command");
        assert_eq!(error("SELECT 16"), ONE_DATABASE);
        assert_eq!(error("INCRBY k 1.5"), "ERR value is not an integer or out of range");
    }

    #[test]
    fn a_huge_argument_fails_its_command_and_a_watched_transaction() {
        let huge = "x".repeat(ARGUMENT_MAX + 1);
        assert!(error(&format!("SET k {huge}")).ends_with("split the one in SET 'k'"));
        assert!(error(&format!("RESTORE {} 0 {huge}", "é".repeat(500))).len() < 1000);
        assert!(matches!(of(&format!("WATCH strong:{huge}")), Action::Watch(Err(_))));
    }

    #[test]
    fn commands_that_require_consensus_are_refused() {
        for line in [
            "SET k v NX",
            "SETNX k v",
            "MSETNX k v",
            "HSETNX k f v",
            "WATCH k",
            "EVAL s 0",
            "COPY a b",
            "SET k v IFEQ w",
            "DELIFEQ k v",
            "DELEX k IFNE v",
            "DELEX strong:k IFDEQ 0",
        ] {
            let error = error(line);
            assert!(error.starts_with("UNSUPPORTED "), "{line}: {error}");
            assert!(error.contains(": "), "{line} must suggest an alternative: {error}");
        }
        assert!(refused::TABLE.iter().flat_map(|all| all.names).all(|name| table::find(name).is_none()));
    }
}
