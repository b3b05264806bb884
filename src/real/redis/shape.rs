//! [`Shape`]: the format of a command's reply.

use core::fmt;
use std::string::String;
use std::sync::Arc;

use crate::causal::types::part::Holds;
use crate::real::redis::held::Held;
use crate::real::redis::options::Taker;
use crate::real::redis::resp::Value;

/// The format of a command's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// The value, or nil if the key does not exist. If there are several siblings, only the most recently written one
    /// is returned.
    Get,
    /// `OK`.
    Set,
    /// The number of keys that existed before the deletion.
    Del,
    /// The number of keys that exist.
    Exists,
    /// The context, followed by all siblings, newest first.
    KvGet,
    /// The context, the write's dot, the number of acknowledgements, and how many of those are durable.
    KvWrite,
    /// The result of an edit command: the number of members or fields that were added or removed.
    Result,
    /// The value of the counter. If the key or field holds one of the listed types instead, the reply is the given
    /// error.
    Count(&'static [Holds], &'static str),
    /// The reply to a conditional write.
    If(Met),
    /// The previous value of a register, or nil if it had none.
    Old,
    /// The result of applying this function to the key's value.
    Look(Show),
    /// An array of the results of applying this function to each key's value.
    Each(Show),
}

/// The reply to a conditional write whose condition is met. If the condition is not met, the reply is nil or 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Met {
    /// `OK`.
    Okay,
    /// 1.
    One,
    /// The new revision of the key.
    Revision,
}

/// A function that turns a key's value into a reply or an error.
#[derive(Clone)]
pub struct Show(Arc<dyn Fn(Held) -> Result<Value, String> + Send + Sync>);

impl Show {
    pub fn new(show: impl Fn(Held) -> Result<Value, String> + Send + Sync + 'static) -> Show {
        Show(Arc::new(show))
    }

    pub fn reply(&self, held: Held) -> Value {
        (self.0)(held).unwrap_or_else(Value::Error)
    }
}

impl fmt::Debug for Show {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Show")
    }
}

impl PartialEq for Show {
    fn eq(&self, other: &Show) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Show {}

impl Shape {
    /// Returns the kind of command for this reply format and number of keys. The kind determines which options the
    /// command accepts.
    pub fn taker(&self, keys: usize) -> Taker {
        match self {
            Shape::KvGet => Taker::KvGet,
            Shape::Each(_) => Taker::Gets,
            Shape::Get | Shape::Exists | Shape::Look(_) if keys > 1 => Taker::Gets,
            Shape::Get | Shape::Exists | Shape::Look(_) => Taker::Get,
            Shape::KvWrite => Taker::KvWrite,
            Shape::Set | Shape::Del | Shape::Result | Shape::Count(..) if keys > 1 => Taker::Writes,
            Shape::Set | Shape::Del | Shape::Result | Shape::Count(..) | Shape::If(_) | Shape::Old => {
                Taker::Write
            }
        }
    }
}
