//! [`Keys`]: the keys that a connection's commands are using.

use std::collections::HashMap;

use foldhash::fast::RandomState;

use crate::base::bytes::Bytes;
use crate::node::request::Request;

/// A command's access to a single key or to the entire keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Touch {
    /// The key, or `None` for the entire keyspace.
    key: Option<Bytes>,
    pub writes: bool,
}

impl Touch {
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
    /// Accesses to individual keys. Each request hashes its key four times, so the default hasher would be too slow.
    each: HashMap<Bytes, Use, RandomState>,
    /// All accesses, whether to a single key or to the entire keyspace.
    any: Use,
    /// Keyspace-wide accesses only, from commands such as `SCAN`.
    all: Use,
}

impl Keys {
    /// Returns whether a command that accesses these keys must wait, either because one of the keys is being written or
    /// because the command would write a key that is being read.
    pub fn conflict(&self, touches: &[Touch]) -> bool {
        touches.iter().any(|touch| match &touch.key {
            None => self.any.conflicts(touch.writes),
            Some(key) => {
                self.all.conflicts(touch.writes)
                    || self.each.get(key).is_some_and(|open| open.conflicts(touch.writes))
            }
        })
    }

    pub fn begin(&mut self, touches: &[Touch]) {
        for touch in touches {
            let open = match &touch.key {
                None => &mut self.all,
                Some(key) => self.each.entry(key.clone()).or_default(),
            };
            *open.count(touch.writes) += 1;
            *self.any.count(touch.writes) += 1;
        }
    }

    pub fn end(&mut self, touches: &[Touch]) {
        for touch in touches {
            *self.any.count(touch.writes) -= 1;
            let Some(key) = &touch.key else {
                *self.all.count(touch.writes) -= 1;
                continue;
            };
            let open = self.each.get_mut(key).expect("only a key in use can be released");
            *open.count(touch.writes) -= 1;
            if open.reads == 0 && open.writes == 0 {
                self.each.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_of_a_key_run_concurrently_but_writes_are_exclusive() {
        let touch = |key: &str, writes| [Touch { key: Some(key.into()), writes }];
        let mut keys = Keys::default();
        keys.begin(&touch("k", false));
        assert!(!keys.conflict(&touch("k", false)) && keys.conflict(&touch("k", true)));
        assert!(!keys.conflict(&touch("l", true)));
        keys.end(&touch("k", false));
        keys.begin(&touch("k", true));
        assert!(keys.conflict(&touch("k", false)) && keys.conflict(&touch("k", true)));
        keys.end(&touch("k", true));
        assert!(keys.each.is_empty(), "an idle connection must hold no keys");
    }

    #[test]
    fn a_keyspace_wide_access_conflicts_with_every_key() {
        let (key, all) = ("k".into(), |writes| [Touch::all(writes)]);
        let mut keys = Keys::default();
        keys.begin(&[Touch::read(&key)]);
        assert!(!keys.conflict(&all(false)) && keys.conflict(&all(true)));
        keys.end(&[Touch::read(&key)]);
        keys.begin(&all(false));
        assert!(!keys.conflict(&[Touch::read(&key)]) && keys.conflict(&[Touch::write(&key)]));
        keys.end(&all(false));
        keys.begin(&all(true));
        assert!(keys.conflict(&[Touch::read(&key)]) && keys.conflict(&all(false)));
        keys.end(&all(true));
        assert!(!keys.conflict(&all(true)));
    }
}
