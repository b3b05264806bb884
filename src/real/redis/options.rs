//! The options that a client can set per request or per connection. Most are consistency settings. An option that has
//! no effect on the command is rejected.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::RequestId;
use crate::node::config::Config;
use crate::node::consistency::{Options, Word};
use crate::node::request::{Rejection, Request};
use crate::real::redis::resp::Value;
use crate::real::redis::word::{quoted, upper};
use crate::ring::strong::StrongPrefixes;

/// A kind of command. Commands of the same kind accept the same options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taker {
    /// `KV.GET`, which returns all siblings.
    KvGet,
    /// `GET` and other single-key reads.
    Get,
    /// Multi-key reads.
    Gets,
    /// `KV.PUT` and `KV.DEL`.
    KvWrite,
    /// `SET`, single-key `DEL`, and edits. These commands take no context.
    Write,
    /// Multi-key writes.
    Writes,
    /// Read-modify-write commands.
    Steps,
    /// `KV.DEFAULTS`, which sets options for later commands on the connection.
    Connection,
}

use Taker::{Connection, Get, Gets, KvGet, KvWrite, Steps, Write, Writes};

/// Maps each option to the kinds of command that accept it.
const EFFECTS: [(&str, &[Taker]); 13] = [
    ("CONSISTENCY", &[KvGet, Get, Gets, KvWrite, Write, Writes, Steps, Connection]),
    // A context is specific to one key, so multi-key commands do not accept `CONTEXT`. Nor do they accept `FULL`,
    // because a full reply contains a context.
    ("CONTEXT", &[KvGet, Get, KvWrite]),
    ("FULL", &[KvGet, Get, KvWrite, Write]),
    ("R", &[KvGet, Get, Gets, Steps, Connection]),
    ("PR", &[KvGet, Get, Gets, Steps, Connection]),
    ("W", &[KvWrite, Write, Writes, Steps, Connection]),
    ("PW", &[KvWrite, Write, Writes, Steps, Connection]),
    ("DW", &[KvWrite, Write, Writes, Steps, Connection]),
    ("ZONES", &[KvGet, Get, Gets, KvWrite, Write, Writes, Steps, Connection]),
    ("SLOPPY", &[KvGet, Get, Gets, KvWrite, Write, Writes, Steps, Connection]),
    ("STRICT", &[KvGet, Get, Gets, KvWrite, Write, Writes, Steps, Connection]),
    ("TIMEOUT", &[KvGet, Get, Gets, KvWrite, Write, Writes, Steps, Connection]),
    ("ID", &[KvWrite, Write, Writes]),
];

/// The parsed options of one command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wishes {
    pub options: Options,
    pub context: Option<Bytes>,
    pub id: Option<RequestId>,
    /// Whether to reply with the map described in [`full_reply`](crate::real::redis::full_reply).
    pub full: bool,
}

/// Parses a command's options from `words`. `name` is the command's name, and `taker` is its kind.
pub fn parse(taker: Taker, name: &str, words: &[&[u8]]) -> Result<Wishes, String> {
    let mut wishes = Wishes::default();
    let (mut full, mut consistency) = (None, None);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let option = upper(word);
        let Some((_, takers)) = EFFECTS.iter().find(|entry| entry.0 == option) else {
            return Err(format!("ERR unknown option '{}'; allowed: {}", quoted(word), all(taker)));
        };
        if !takers.contains(&taker) {
            return Err(format!("ERR option '{option}' has no effect on {name}; allowed: {}", all(taker)));
        }
        match option.as_str() {
            "CONTEXT" => {
                let token = words.next().ok_or("ERR CONTEXT needs a token")?;
                once(&mut wishes.context, Bytes::new(token), word)?;
            }
            "ID" => once(&mut wishes.id, request_id(&mut words)?, word)?,
            "FULL" => once(&mut full, (), word)?,
            "CONSISTENCY" => {
                let value = words.next().ok_or("ERR CONSISTENCY needs a value")?;
                once(&mut consistency, one_word(value)?, word)?;
            }
            _ => knob(&mut wishes.options, &option, word, &mut words)?,
        }
    }
    wishes.full = full.is_some();
    // Individual options, such as `W`, override the `CONSISTENCY` level.
    if let Some(word) = consistency {
        wishes.options = wishes.options.or(&Options::of(word));
    }
    Ok(wishes)
}

/// Merges the `inherited` options into a request's own options. A read of a register never inherits R: each request
/// must explicitly opt in to stale reads.
pub fn inherit(request: &mut Request, inherited: &Options, strong: &StrongPrefixes) {
    let own = request.options.r;
    request.options = request.options.or(inherited);
    if request.options.r != own && strong.cover(&request.key) {
        request.options.r = own;
    }
}

/// Returns the names of all options that apply to commands of kind `taker`.
fn all(taker: Taker) -> String {
    let reset = (taker == Connection).then_some("RESET");
    let options = EFFECTS.iter().filter(|entry| entry.1.contains(&taker)).map(|entry| entry.0);
    reset.into_iter().chain(options).collect::<Vec<_>>().join(", ")
}

/// Applies an `option` that changes a single setting. The new value is the next word in `words`, except for `SLOPPY`
/// and `STRICT`, which take none.
fn knob<'a>(
    options: &mut Options,
    option: &str,
    word: &[u8],
    words: &mut impl Iterator<Item = &'a &'a [u8]>,
) -> Result<(), String> {
    let (name, value): (String, &[u8]) = match option {
        "SLOPPY" => ("sloppy".into(), b"true"),
        "STRICT" => ("sloppy".into(), b"false"),
        _ => {
            let value = words.next().ok_or_else(|| format!("ERR {option} needs a value"))?;
            (option.to_ascii_lowercase(), value)
        }
    };
    if options.sets(&name) {
        return Err(repeated(word));
    }
    let wrong = |allowed| format!("ERR invalid value '{}' for {option}; allowed: {allowed}", quoted(value));
    let value = &String::from_utf8_lossy(value).to_ascii_lowercase();
    options.set(&name, value).map_err(wrong)
}

fn one_word(value: &[u8]) -> Result<Word, String> {
    let text = String::from_utf8_lossy(value).to_ascii_lowercase();
    let wrong =
        |allowed| format!("ERR invalid value '{}' for CONSISTENCY; allowed: {allowed}", quoted(value));
    Word::parse(&text).map_err(wrong)
}

/// Parses a client-supplied request ID, which consists of two numbers.
fn request_id<'a>(words: &mut impl Iterator<Item = &'a &'a [u8]>) -> Result<RequestId, String> {
    let mut number = || words.next().and_then(|word| str::from_utf8(word).ok()?.parse().ok());
    match (number(), number()) {
        (Some(client), Some(number)) => Ok(RequestId { client, number }),
        _ => Err("ERR ID takes two numbers: client and request".into()),
    }
}

/// Fails if a connection's `options` cannot be satisfied with `n` replicas per key. `node` supplies the defaults for
/// unset options.
pub fn admit(options: &Options, node: &Config, n: u8) -> Result<(), String> {
    options.resolve(&node.consistency).validate(n).map_err(|error| format!("ERR {error}"))
}

/// Returns whether `options` contains the setting that caused `rejection`.
pub fn cause(options: &Options, rejection: &Rejection) -> bool {
    match rejection {
        Rejection::Impossible { knob, .. }
        | Rejection::Unavailable { knob, .. }
        | Rejection::Timeout { knob, .. } => options.sets(&knob.to_string()),
        _ => false,
    }
}

/// Returns a connection's options as name-value pairs.
pub fn shown(options: &Options) -> Value {
    let pairs = options.values().map(|(name, value)| (Value::bulk(name), Value::bulk(&value)));
    Value::Map(pairs.collect::<Vec<_>>())
}

fn once<T>(slot: &mut Option<T>, value: T, option: &[u8]) -> Result<(), String> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(repeated(option)),
    }
}

fn repeated(option: &[u8]) -> String {
    format!("ERR option '{}' repeats or contradicts an earlier one", quoted(option))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Duration;
    use crate::node::consistency::Durability;
    use crate::quorum::tally::Level;
    use crate::real::redis::action::Action;
    use crate::real::redis::command::tests::{error, of, single};

    #[test]
    fn every_knob_has_an_option() {
        for name in Options::NAMES {
            assert!(EFFECTS.iter().any(|(option, _)| option.eq_ignore_ascii_case(name)), "{name}");
        }
    }

    #[test]
    fn every_setting_can_be_set_per_request_and_per_connection() {
        let reads = Options {
            r: Some(Level::LocalQuorum),
            pr: Some(Level::Count(0)),
            zones: Some(2),
            sloppy: Some(true),
            timeout: Some(Duration::from_millis(9)),
            ..Options::default()
        };
        let writes = Options {
            w: Some(Level::EachQuorum),
            pw: Some(Level::One),
            dw: Some(Durability::Replicas(Level::Count(1))),
            zones: Some(3),
            sloppy: Some(false),
            timeout: Some(Duration::from_secs(60)),
            ..Options::default()
        };
        let (read, write) = (
            "R local-quorum PR 0 ZONES 2 SLOPPY TIMEOUT 9",
            "W each-quorum PW one DW 1 ZONES 3 STRICT TIMEOUT 60000",
        );
        assert_eq!(single(&format!("KV.GET k {read}")).0.options, reads);
        assert_eq!(single(&format!("KV.PUT k v {write}")).0.options, writes);
        assert_eq!(single(&format!("KV.DEL k {write}")).0.options, writes);
        assert_eq!(of(&format!("KV.DEFAULTS {write} R local-quorum PR 0")), {
            Action::Defaults(Some(Options { r: reads.r, pr: reads.pr, ..writes }))
        });
        assert_eq!(of("KV.DEFAULTS reset"), Action::Defaults(None));
        assert_eq!(single("KV.PUT k v DW w").0.options.dw, Some(Durability::AsAcknowledged));
    }

    #[test]
    fn individual_options_override_the_consistency_level_regardless_of_order() {
        let (available, quorum) = (Options::of(Word::Available), Options::of(Word::Quorum));
        assert_eq!(single("KV.GET k CONSISTENCY available").0.options, available);
        assert_eq!(single("KV.WITH consistency QUORUM DO SET k v").0.options, quorum);
        assert_eq!(of("KV.DEFAULTS CONSISTENCY quorum"), Action::Defaults(Some(quorum.clone())));
        let refined = Options { w: Some(Level::All), ..quorum };
        assert_eq!(single("KV.PUT k v W all CONSISTENCY quorum").0.options, refined);
        assert_eq!(single("KV.PUT k v CONSISTENCY quorum W all").0.options, refined);
    }

    #[test]
    fn an_invalid_option_is_an_error() {
        let options = "CONSISTENCY, CONTEXT, FULL, R, PR, ZONES, SLOPPY, STRICT, TIMEOUT";
        assert_eq!(error("KV.GET k NX"), format!("ERR unknown option 'NX'; allowed: {options}"));
        let levels = "one, quorum, all, local-quorum, each-quorum or a number from 0 to 7";
        assert_eq!(error("KV.GET k R most"), format!("ERR invalid value 'most' for R; allowed: {levels}"));
        assert_eq!(
            error("KV.PUT k v DW most"),
            format!("ERR invalid value 'most' for DW; allowed: w, {levels}")
        );
        assert_eq!(error("KV.GET k ZONES 8"), "ERR invalid value '8' for ZONES; allowed: 0 to 7");
        let options = "RESET, CONSISTENCY, R, PR, W, PW, DW, ZONES, SLOPPY, STRICT, TIMEOUT";
        assert_eq!(error("KV.DEFAULTS RESET R 1"), format!("ERR unknown option 'RESET'; allowed: {options}"));
        let words = "ERR invalid value 'strong' for CONSISTENCY; allowed: available or quorum";
        assert_eq!(error("KV.GET k CONSISTENCY strong"), words);
        let refused = error("KV.DEFAULTS CONSISTENCY linearizable");
        assert!(refused.contains("available or quorum") && refused.contains("strong:"), "{refused}");
        assert_eq!(error("KV.GET k CONSISTENCY"), "ERR CONSISTENCY needs a value");
        assert_eq!(
            error("KV.GET k CONSISTENCY quorum CONSISTENCY quorum"),
            "ERR option 'CONSISTENCY' repeats or contradicts an earlier one"
        );
        assert_eq!(error("KV.GET k R"), "ERR R needs a value");
        assert_eq!(
            error("KV.PUT k v SLOPPY STRICT"),
            "ERR option 'STRICT' repeats or contradicts an earlier one"
        );
        assert_eq!(
            error("KV.PUT k v TIMEOUT 0"),
            "ERR invalid value '0' for TIMEOUT; allowed: 1 to 60000 milliseconds"
        );
        assert_eq!(error("KV.PUT k v CONTEXT"), "ERR CONTEXT needs a token");
    }

    /// Tests every option against a range of commands. An option that has no effect on the command must be rejected
    /// with an explanatory error.
    #[test]
    fn an_option_that_has_no_effect_is_rejected() {
        type Words = &'static [&'static str];
        const BOTH: Words = &["CONSISTENCY quorum", "FULL", "ZONES 1", "SLOPPY", "STRICT", "TIMEOUT 9"];
        const READ: Words = &["CONTEXT t", "R 1", "PR 1"];
        const WRITE: Words = &["W 1", "PW 1", "DW 1", "ID 1 2"];
        const LONE: Words = &["CONTEXT t", "FULL"];
        let cases: [(&str, &[Words], Words); 19] = [
            ("GET k", &[READ], &[]),
            ("EXISTS k", &[READ], &[]),
            ("EXISTS k l", &[READ], LONE),
            ("KV.GET k", &[READ], &[]),
            ("SMEMBERS k", &[READ], &[]),
            ("SCARD k", &[READ], &[]),
            ("SISMEMBER k m", &[READ], &[]),
            ("HGET k f", &[READ], &[]),
            ("HGETALL k", &[READ], &[]),
            ("KV.PUT k v", &[WRITE, &["CONTEXT t"]], &[]),
            ("KV.DEL k", &[WRITE, &["CONTEXT t"]], &[]),
            ("SET k v", &[WRITE], &[]),
            ("DEL k", &[WRITE], &[]),
            ("DEL k l", &[WRITE], LONE),
            ("INCR k", &[WRITE], &[]),
            ("SADD k m", &[WRITE], &[]),
            ("HSET k f v", &[WRITE], &[]),
            ("HDEL k f", &[WRITE], &[]),
            ("KV.ASSIGN k v", &[WRITE], &[]),
        ];
        let every: Vec<&str> = [BOTH, READ, WRITE].concat();
        for (command, with, but) in cases {
            let name = command.split(' ').next().expect("a name");
            for option in &every {
                let effect = [BOTH, &with.concat()].concat().contains(option) && !but.contains(option);
                let line = format!("KV.WITH {option} DO {command}");
                match of(&line) {
                    Action::Ask { .. } => assert!(effect, "{line} should have been rejected"),
                    Action::Reply(Value::Error(error)) => {
                        let word = option.split(' ').next().expect("a word");
                        let start = format!("ERR option '{word}' has no effect on {name}");
                        assert!(!effect && error.starts_with(&start), "{line}: {error}");
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
        let text = "ERR option 'W' has no effect on SMEMBERS; allowed: \
                    CONSISTENCY, CONTEXT, FULL, R, PR, ZONES, SLOPPY, STRICT, TIMEOUT";
        assert_eq!(error("KV.WITH W 1 DO SMEMBERS k"), text);
        let text = "ERR option 'FULL' has no effect on DEL with several keys; allowed: ";
        assert!(error("KV.WITH FULL DO DEL k l").starts_with(text));
        for option in ["CONTEXT t", "FULL", "ID 1 2"] {
            let line = format!("KV.DEFAULTS {option}");
            assert!(
                error(&line).contains("has no effect on KV.DEFAULTS; allowed: RESET, CONSISTENCY, R,"),
                "{line}"
            );
        }
    }
}
