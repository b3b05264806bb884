//! [`Spec`]: one row of the command table. The table is the source of the `COMMAND` and `KV.HELP` replies, the arity
//! errors, and the command list in the manual.

use std::string::String;

use crate::real::redis::action::Action;
use crate::real::redis::users::Right;
use crate::ring::strong::StrongPrefixes;

/// The key positions within a command, as reported by `COMMAND`: first key, last key and step. A negative position
/// counts from the end. All three are zero for a command without keys.
pub type Positions = (i64, i64, i64);

pub const NONE: Positions = (0, 0, 0);
/// A single key, immediately after the command name.
pub const ONE: Positions = (1, 1, 1);
pub const TWO: Positions = (1, 2, 1);
/// Every word after the command name is a key.
pub const ALL: Positions = (1, -1, 1);

/// A command.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// The command name in upper case.
    pub name: &'static str,
    /// The number of words, including the command name. A negative number indicates a minimum: -2 means two or more
    /// words.
    pub arity: i64,
    /// The space-separated flags reported by `COMMAND`.
    pub flags: &'static str,
    pub keys: Positions,
    /// The permission level required to run the command. By default, the level is derived from the flags.
    pub right: Right,
    pub run: Run,
    pub likeness: Likeness,
}

/// How a command is parsed.
#[derive(Clone, Copy, Debug)]
pub enum Run {
    /// Parsed by this function.
    Parse(fn(&[&[u8]]) -> Result<Action, String>),
    /// Parsed by this function, which also needs to know which keys are strong.
    ParseStrong(fn(&[&[u8]], &StrongPrefixes) -> Result<Action, String>),
    /// Parsed by the [`command`](crate::real::redis::command) module, because the parser needs the command table.
    Table,
}

/// How a command compares with its Redis counterpart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Likeness {
    Same,
    /// The replies match those of Redis, but the command has a hidden limitation, which the string describes.
    Alike(&'static str),
    /// The command differs from Redis. The string explains how and why.
    Differs(&'static str),
    /// An extension that does not exist in Redis. The two strings describe its arguments and its purpose.
    Own(&'static str, &'static str),
}

impl Spec {
    /// Describes a command that behaves as it does in Redis.
    pub const fn new(
        name: &'static str,
        arity: i64,
        flags: &'static str,
        keys: Positions,
        parse: fn(&[&[u8]]) -> Result<Action, String>,
    ) -> Spec {
        let right = right(flags);
        Spec { name, arity, flags, keys, right, run: Run::Parse(parse), likeness: Likeness::Same }
    }

    /// Documents a limitation that is not apparent from the replies.
    pub const fn but(self, limitation: &'static str) -> Spec {
        Spec { likeness: Likeness::Alike(limitation), ..self }
    }

    /// Describes a command that is fully supported only for strong keys.
    pub const fn strong(
        name: &'static str,
        arity: i64,
        flags: &'static str,
        keys: Positions,
        parse: fn(&[&[u8]], &StrongPrefixes) -> Result<Action, String>,
    ) -> Spec {
        let (right, run) = (right(flags), Run::ParseStrong(parse));
        Spec { name, arity, flags, keys, right, run, likeness: Likeness::Same }
    }

    /// Documents how the command differs from Redis.
    pub const fn differs(self, how: &'static str) -> Spec {
        Spec { likeness: Likeness::Differs(how), ..self }
    }

    /// Describes a non-Redis command.
    pub const fn own(self, arguments: &'static str, purpose: &'static str) -> Spec {
        Spec { likeness: Likeness::Own(arguments, purpose), ..self }
    }

    /// Returns the command name followed by its `arguments`.
    pub fn usage(&self, arguments: &str) -> String {
        std::format!("{} {arguments}", self.name).trim_end().into()
    }

    /// Returns whether the command accepts this number of words, including the command name.
    pub fn takes(&self, words: usize) -> bool {
        let words = i64::try_from(words).unwrap_or(i64::MAX);
        if self.arity < 0 { words >= -self.arity } else { words == self.arity }
    }
}

const fn right(flags: &str) -> Right {
    match () {
        () if has(flags, "no_auth") => Right::Greet,
        () if has(flags, "admin") => Right::Admin,
        () if has(flags, "write") => Right::Write,
        () => Right::Read,
    }
}

/// Returns whether `word` occurs in `text`. (The standard library has no `const` function for substring search.)
const fn has(text: &str, word: &str) -> bool {
    let (text, word) = (text.as_bytes(), word.as_bytes());
    let (mut start, mut same) = (0, 0);
    while start + word.len() <= text.len() && same < word.len() {
        same = 0;
        while same < word.len() && text[start + same] == word[same] {
            same += 1;
        }
        start += 1;
    }
    same == word.len()
}
