//! [`Held`]: the value that a key holds, as a Redis client sees it.

use std::borrow::ToOwned;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::time::WallTime;
use crate::causal::types::view::{Leaf, View};
use crate::node::request::Outcome;

/// The error returned when a command is used on a key of the wrong type.
pub const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// The result of a read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Held {
    pub content: Content,
    /// The context covering the versions that were read. It may be empty if the request did not ask for a context.
    pub context: Bytes,
    /// The write timestamp, or `None` if the key does not exist or its value combines several writes.
    pub stamp: Option<WallTime>,
    /// The expiry time, or `None` if the key does not expire.
    pub until: Option<WallTime>,
}

/// The value of a key. To a Redis client, plain values, counters and registers are all strings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Content {
    #[default]
    Nothing,
    Text(Bytes),
    /// The members of a set, in byte order.
    Set(Vec<Bytes>),
    /// The fields of a hash with their values, sorted by field name.
    Map(Vec<(Bytes, Leaf)>),
}

impl Held {
    /// Returns the result of a successful read. Any other outcome is returned as an error. If the key has several
    /// siblings, the most recently written one wins.
    pub fn of(outcome: Outcome) -> Result<Held, Outcome> {
        match outcome {
            Outcome::Found { values, is_deleted, context, .. } => {
                let last = values.into_iter().next().filter(|_| !is_deleted);
                let stamp = last.as_ref().map(|found| found.stamp);
                let until = last.as_ref().and_then(|found| found.until);
                let content = last.map_or(Content::Nothing, |found| Content::Text(found.value));
                Ok(Held { content, context, stamp, until })
            }
            Outcome::Typed { view, until, context, .. } => {
                let content = match view {
                    View::Map(fields) => Content::Map(fields),
                    View::Leaf(Leaf::Set(members)) => Content::Set(members),
                    View::Leaf(leaf) => Content::Text(text_of(&leaf).unwrap_or_default()),
                };
                Ok(Held { content, context, stamp: None, until })
            }
            failure => Err(failure),
        }
    }

    pub fn exists(&self) -> bool {
        self.content != Content::Nothing
    }

    /// Returns the string, or `None` if the key does not exist.
    pub fn text(self) -> Result<Option<Bytes>, String> {
        match self.content {
            Content::Nothing => Ok(None),
            Content::Text(text) => Ok(Some(text)),
            Content::Set(_) | Content::Map(_) => Err(WRONG_TYPE.to_owned()),
        }
    }

    /// Returns the members of the set. A missing key is treated as an empty set.
    pub fn set(self) -> Result<Vec<Bytes>, String> {
        match self.content {
            Content::Nothing => Ok(Vec::new()),
            Content::Set(members) => Ok(members),
            Content::Text(_) | Content::Map(_) => Err(WRONG_TYPE.to_owned()),
        }
    }

    /// Returns the fields of the hash. A missing key is treated as an empty hash.
    pub fn map(self) -> Result<Vec<(Bytes, Leaf)>, String> {
        match self.content {
            Content::Nothing => Ok(Vec::new()),
            Content::Map(fields) => Ok(fields),
            Content::Text(_) | Content::Set(_) => Err(WRONG_TYPE.to_owned()),
        }
    }

    /// Like [`Held::map`], but lists each name once. A field that holds both a set and a string shows the string, which
    /// every Redis client can parse.
    pub fn distinct_fields(self) -> Result<Vec<(Bytes, Leaf)>, String> {
        let mut fields = self.map()?;
        fields.dedup_by(|next, kept| {
            let is_same = next.0 == kept.0;
            if is_same && matches!(kept.1, Leaf::Set(_)) {
                core::mem::swap(next, kept);
            }
            is_same
        });
        Ok(fields)
    }

    /// Returns the value of the field called `name`, or `None` if the hash has no such field.
    pub fn field(self, name: &[u8]) -> Result<Option<Leaf>, String> {
        field(&self.map()?, name).map(Option::<&Leaf>::cloned)
    }
}

/// Returns the value of the field called `name`. Fails if two clients concurrently created the field with different
/// types. Such a field cannot be read by name until it is deleted and recreated.
pub fn field<'a>(fields: &'a [(Bytes, Leaf)], name: &[u8]) -> Result<Option<&'a Leaf>, String> {
    let first = fields.partition_point(|(field, _)| **field < *name);
    let mut found = fields[first..].iter().take_while(|(field, _)| **field == *name).map(|(_, leaf)| leaf);
    match (found.next(), found.next()) {
        (Some(one), Some(other)) => {
            Err(format!("{WRONG_TYPE}: the field holds {} and {}", one.kind(), other.kind()))
        }
        (leaf, _) => Ok(leaf),
    }
}

/// Returns the value as a Redis string, or `None` for a set.
pub fn text_of(leaf: &Leaf) -> Option<Bytes> {
    match leaf {
        Leaf::Counter(value) => Some(Bytes::from(value.to_string().as_str())),
        Leaf::Register(value) => Some(value.clone()),
        Leaf::Set(_) => None,
    }
}
