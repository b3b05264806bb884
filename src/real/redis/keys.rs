//! [`Keys`]: the keys that a connection's commands are using.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::BuildHasher;

use foldhash::fast::RandomState;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::node::request::Request;
use crate::ring::strong::StrongPrefixes;

/// The approximate memory that a parsed command needs for each key, in bytes, excluding the key's text.
pub const KEY_OVERHEAD: usize = size_of::<Request>() + size_of::<Touch>();

/// A command's access to a single key or to the entire keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Touch {
    /// The key, or `None` for the entire keyspace.
    key: Option<Bytes>,
    pub writes: bool,
}

impl Touch {
    /// Returns whether this is a write to a strong key.
    pub fn writes_strong(&self, strong: &StrongPrefixes) -> bool {
        self.writes && self.key().is_some_and(|key| strong.cover(key))
    }

    pub fn read(key: &Bytes) -> Touch {
        Touch { key: Some(key.clone()), writes: false }
    }

    pub fn write(key: &Bytes) -> Touch {
        Touch { key: Some(key.clone()), writes: true }
    }

    /// Returns a keyspace-wide access, for commands such as `SCAN` and `FLUSHDB`.
    pub fn all(writes: bool) -> Touch {
        Touch { key: None, writes }
    }

    /// Returns the key, or `None` if the command accesses the entire keyspace.
    pub fn key(&self) -> Option<&Bytes> {
        self.key.as_ref()
    }

    pub fn of(request: &Request) -> Touch {
        Touch { key: Some(request.key.clone()), writes: request.command.is_write() }
    }
}

/// An access that identifies its key by a hash instead of storing a copy. A hash collision merely makes a command wait
/// unnecessarily.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    hash: Option<u64>,
    pub writes: bool,
}

impl Claim {
    pub fn is_for_one_key(&self) -> bool {
        self.hash.is_some()
    }
}

/// The claims of one command.
pub type Claims = Few<Claim, 1>;

#[derive(Debug, Default)]
struct Use {
    reads: usize,
    writes: usize,
}

impl Use {
    fn count(&mut self, writes: bool) -> &mut usize {
        if writes { &mut self.writes } else { &mut self.reads }
    }

    /// Returns whether a new access must wait for those in progress. Two accesses conflict if either is a write.
    fn conflicts(&self, writes: bool) -> bool {
        self.writes > 0 || (writes && self.reads > 0)
    }
}

/// The keys in use, with read and write counts for each.
#[derive(Debug, Default)]
pub struct Keys {
    /// Accesses to individual keys, by hash.
    each: HashMap<u64, Use, RandomState>,
    /// All accesses, whether to a single key or to the entire keyspace.
    any: Use,
    /// Keyspace-wide accesses only, from commands such as `SCAN`.
    all: Use,
}

impl Keys {
    /// Returns the claim for an access to `key`, or to the entire keyspace if `key` is `None`.
    pub fn claim(&self, key: Option<&Bytes>, writes: bool) -> Claim {
        Claim { hash: key.map(|key| self.each.hasher().hash_one(key)), writes }
    }

    /// Returns the claims of a task. A task that `reads_late` claims the keys that it reads as if it wrote them.
    /// Otherwise, a later read would overtake it and could return an older value.
    pub fn claims(&self, touches: &[Touch], reads_late: bool) -> Claims {
        let is_exclusive = |touch: &Touch| touch.writes || reads_late && touch.key.is_some();
        touches.iter().map(|touch| self.claim(touch.key(), is_exclusive(touch))).collect()
    }

    /// Returns whether a command with the given `claims` must wait, either because one of its keys is being written or
    /// because it would write a key that is being read.
    pub fn conflict(&self, claims: &[Claim]) -> bool {
        claims.iter().any(|&Claim { hash, writes }| match hash {
            _ if !self.any.conflicts(writes) => false,
            None => true,
            Some(hash) => {
                self.all.conflicts(writes) || self.each.get(&hash).is_some_and(|open| open.conflicts(writes))
            }
        })
    }

    /// Releases all keys.
    pub fn clear(&mut self) {
        self.each.clear();
        (self.any, self.all) = Default::default();
    }

    pub fn begin(&mut self, claims: &[Claim]) {
        for &Claim { hash, writes } in claims {
            let open = match hash {
                None => &mut self.all,
                Some(hash) => self.each.entry(hash).or_default(),
            };
            *open.count(writes) += 1;
            *self.any.count(writes) += 1;
        }
    }

    pub fn end(&mut self, claims: &[Claim]) {
        for &Claim { hash, writes } in claims {
            *self.any.count(writes) -= 1;
            let Some(hash) = hash else {
                *self.all.count(writes) -= 1;
                continue;
            };
            let Entry::Occupied(mut open) = self.each.entry(hash) else {
                panic!("only a key in use can be released");
            };
            *open.get_mut().count(writes) -= 1;
            if !open.get().conflicts(true) {
                open.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a read claim and a write claim for `key`.
    fn claims(keys: &Keys, key: Option<&str>) -> [[Claim; 1]; 2] {
        [false, true].map(|writes| [keys.claim(key.map(Bytes::from).as_ref(), writes)])
    }

    #[test]
    fn reads_of_a_key_run_concurrently_but_writes_are_exclusive() {
        let mut keys = Keys::default();
        let ([read, write], [_, write_other]) = (claims(&keys, Some("k")), claims(&keys, Some("l")));
        keys.begin(&read);
        assert!(!keys.conflict(&read) && keys.conflict(&write));
        assert!(!keys.conflict(&write_other));
        keys.end(&read);
        keys.begin(&write);
        assert!(keys.conflict(&read) && keys.conflict(&write));
        keys.end(&write);
        assert!(keys.each.is_empty(), "an idle connection must hold no keys");
    }

    #[test]
    fn a_keyspace_wide_access_conflicts_with_every_key() {
        let mut keys = Keys::default();
        let ([read, write], [read_all, write_all]) = (claims(&keys, Some("k")), claims(&keys, None));
        keys.begin(&read);
        assert!(!keys.conflict(&read_all) && keys.conflict(&write_all));
        keys.end(&read);
        keys.begin(&read_all);
        assert!(!keys.conflict(&read) && keys.conflict(&write));
        keys.end(&read_all);
        keys.begin(&write_all);
        assert!(keys.conflict(&read) && keys.conflict(&read_all));
        keys.end(&write_all);
        assert!(!keys.conflict(&write_all));
    }
}
