//! [`Deferred`]: the pipelined commands that are waiting for earlier commands on the same keys.
//!
//! A connection sets such a command aside and goes on to the next one. Otherwise, a pipeline of pairs such as `INCR`
//! and `EXPIRE` would need a separate round trip and disk sync for each key.

use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::real::redis::keys::{Claim, Claims, Keys};
use crate::real::redis::word::is;

/// The maximum total size of a connection's deferred commands, in bytes.
const BYTES_MAX: usize = 1 << 20;
/// The maximum number of keys in a deferred command. They are checked again after every response.
const KEYS_MAX: usize = 8;

/// A command is kept as words, so that a relative expiry time counts from the moment when the command starts.
#[derive(Debug)]
pub struct DeferredCommand {
    /// The command's place among the [replies](crate::real::redis::pending::Pending).
    pub seq: u64,
    pub claims: Claims,
    pub words: Vec<Bytes>,
    /// The memory that the words use.
    pub bytes: usize,
}

#[derive(Debug, Default)]
pub struct Deferred {
    /// The commands, oldest first.
    commands: Vec<DeferredCommand>,
    keys: Keys,
    bytes: usize,
}

impl Deferred {
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Returns the memory that the commands use, in bytes.
    pub fn held(&self) -> usize {
        self.bytes
    }

    /// Returns whether a command with these `claims` must wait for a deferred one.
    pub fn conflict(&self, claims: &[Claim]) -> bool {
        self.keys.conflict(claims)
    }

    /// Returns whether a command may be deferred. `EVAL` may not, because a later `EVALSHA` could need its script.
    pub fn admits(&self, words: &[&[u8]], claims: &[Claim], bytes: usize) -> bool {
        self.bytes + bytes <= BYTES_MAX
            && claims.len() <= KEYS_MAX
            && claims.iter().all(Claim::is_for_one_key)
            && !words.iter().any(|word| is(word, "EVAL"))
    }

    pub fn push(&mut self, command: DeferredCommand) {
        self.keys.begin(&command.claims);
        self.bytes += command.bytes;
        self.commands.push(command);
    }

    /// Offers each command to `start` unless it must wait for an earlier deferred command. Removes those that start.
    pub fn start_ready(&mut self, mut start: impl FnMut(&DeferredCommand) -> bool) {
        self.keys.clear();
        self.commands.retain(|command| {
            let stays = self.keys.conflict(&command.claims) || !start(command);
            match stays {
                true => self.keys.begin(&command.claims),
                false => self.bytes -= command.bytes,
            }
            stays
        });
    }
}
