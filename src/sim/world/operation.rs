//! [`Operation`]: what a client requested and what it learned about the outcome.

use std::string::ToString;
use std::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::base::bytes::Bytes;
use crate::base::id::RequestId;
use crate::base::time::{Duration, Instant};
use crate::causal::dot::Dot;
use crate::causal::types::view::{Leaf, View};
use crate::node::request::{Outcome, Rejection, Sources};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Get,
    Put,
    #[serde(rename = "del")]
    Delete,
    /// Compare-and-set by value. Nodes do not support it, but histories from other stores may contain it.
    Cas,
    /// Adds a number to a counter.
    Incr,
    /// Adds a member to a set.
    Sadd,
    /// Removes a member from a set.
    Srem,
    /// Replaces the value of a register and returns the previous one.
    GetSet,
    /// A put that keeps the key's expiry time.
    KeepTtl,
    /// Sets the key's expiry time, or removes it if the operation has no lifetime.
    Expire,
    /// Assigns values to the [`fields`] of a hash.
    Hset,
    /// Removes [`fields`] from a hash.
    Hdel,
    /// Adds a number to one of the [`fields`] of a hash.
    Hincr,
}

impl Kind {
    /// The operations that nodes support.
    pub const ALL: [Kind; 12] = {
        use Kind::{Delete, Expire, Get, GetSet, Hdel, Hincr, Hset, Incr, KeepTtl, Put, Sadd, Srem};
        [Get, Put, Delete, Incr, Sadd, Srem, GetSet, KeepTtl, Expire, Hset, Hdel, Hincr]
    };

    pub fn name(self) -> &'static str {
        match self {
            Kind::Get => "get",
            Kind::Put => "put",
            Kind::Delete => "del",
            Kind::Cas => "cas",
            Kind::Incr => "incr",
            Kind::Sadd => "sadd",
            Kind::Srem => "srem",
            Kind::GetSet => "getset",
            Kind::KeepTtl => "keepttl",
            Kind::Expire => "expire",
            Kind::Hset => "hset",
            Kind::Hdel => "hdel",
            Kind::Hincr => "hincr",
        }
    }

    /// Returns whether the operation edits a value of a convergent type or the key's lifetime.
    pub fn is_edit(self) -> bool {
        matches!(
            self,
            Kind::Incr | Kind::Sadd | Kind::Srem | Kind::Expire | Kind::Hset | Kind::Hdel | Kind::Hincr
        )
    }

    /// Returns whether the operation builds on what the key holds. After such an operation, the puts alone no longer
    /// determine the key's values and their lifetimes.
    pub fn is_relative(self) -> bool {
        self.is_edit() || self == Kind::KeepTtl
    }

    pub fn has_operand(self) -> bool {
        !matches!(self, Kind::Get | Kind::Delete | Kind::Expire)
    }

    /// Returns whether `operand` is valid. Only increments restrict their operands.
    pub fn accepts(self, operand: &[u8]) -> bool {
        match self {
            Kind::Incr => number(operand).is_some(),
            Kind::Hincr => {
                fields(operand).count() == 1 && fields(operand).all(|(_, step)| number(step).is_some())
            }
            _ => true,
        }
    }
}

/// Splits the operand of a hash operation into fields and values: `a=1 b=2`, or `a b` if there are no values.
pub fn fields(operand: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    operand.split(|&byte| byte == b' ').map(|pair| match pair.iter().position(|&byte| byte == b'=') {
        Some(at) => (&pair[..at], &pair[at + 1..]),
        None => (pair, &[][..]),
    })
}

pub fn number(text: &[u8]) -> Option<i64> {
    core::str::from_utf8(text).ok()?.parse().ok()
}

/// The outcome of an operation, as far as the client knows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum End {
    Found {
        values: Vec<Bytes>,
        context: Bytes,
        sources: Sources,
        /// Whether the newest sibling is deleted or expired, in which case a Redis client sees none of the values.
        is_deleted: bool,
    },
    Written {
        dot: Dot,
        acks: u8,
        /// The number of acknowledgements from stand-ins.
        hints: u8,
        /// The number of acknowledging replicas that have the write on disk.
        durable: u8,
        /// The number of rounds that the write took. A second round is needed if the coordinator has to rewrite the
        /// value under a new dot.
        rounds: u8,
        context: Bytes,
        /// The result of an edit: the counter's value, or the number of members added or removed.
        result: i64,
    },
    /// The write succeeded. The history records no further details.
    Done,
    /// Nothing was applied. The reason is `None` if the node refused the connection.
    Rejected(Option<Rejection>),
    /// The node reported that it could not tell whether the write was applied.
    Unknown,
    /// No response arrived. The write may have been applied.
    Silence,
}

impl End {
    pub fn class(&self) -> Class {
        match self {
            End::Found { .. } | End::Written { .. } | End::Done => Class::Ok,
            End::Rejected(_) => Class::Rejected,
            End::Unknown | End::Silence => Class::Unknown,
        }
    }
}

impl From<Outcome> for End {
    fn from(outcome: Outcome) -> End {
        match outcome {
            Outcome::Found { values, context, sources, is_deleted } => End::Found {
                values: values.into_iter().map(|found| found.value).collect(),
                context,
                sources,
                is_deleted,
            },
            Outcome::Typed { view, context, sources, .. } => {
                End::Found { values: shown(&view), context, sources, is_deleted: false }
            }
            Outcome::Written { dot, acks, hints, durable, rounds, context, result } => {
                End::Written { dot, acks, hints, durable, rounds, context, result }
            }
            Outcome::Swapped { .. } => End::from(outcome.without_old_value()),
            Outcome::Rejected(why) => End::Rejected(Some(why)),
            Outcome::Unknown { .. } => End::Unknown,
            Outcome::Listed(_) => unreachable!("only the lister lists keys"),
        }
    }
}

/// Formats a convergent value as text: the value of a counter or register, the members of a set, or the alternating
/// fields and values of a map.
pub fn shown(view: &View) -> Vec<Bytes> {
    let leaf = |leaf: &Leaf| match leaf {
        Leaf::Counter(value) => [Bytes::from(value.to_string().as_str())].into(),
        Leaf::Register(value) => [value.clone()].into(),
        Leaf::Set(members) => members.clone(),
    };
    match view {
        View::Leaf(one) => leaf(one),
        View::Map(fields) => {
            fields.iter().flat_map(|(field, of)| [field.clone()].into_iter().chain(leaf(of))).collect()
        }
    }
}

/// The three classes of outcome that a client must distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Class {
    Ok,
    Rejected,
    Unknown,
}

/// The window of virtual time within which a value expires. A world records the exact time, and the judge widens it by
/// the errors of the nodes' clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Lifetime {
    /// The time until which every node is guaranteed to return the value.
    pub sure_until_ns: u64,
    /// The time from which no node returns the value.
    pub over_from_ns: u64,
    /// The most that any two clocks have differed during the run.
    #[serde(default)]
    pub spread_ns: u64,
}

impl Lifetime {
    /// Returns the lifetime of a value that expires at `until`, if clocks are always off by up to `error`.
    pub fn new(until: Instant, error: Duration) -> Lifetime {
        let (sure_until_ns, over_from_ns) = (until.0.saturating_sub(error.0), (until + error).0);
        Lifetime { sure_until_ns, over_from_ns, spread_ns: error.0.saturating_mul(2) }
    }

    /// Returns how far apart two writes must be for their timestamps to show their order.
    pub fn margin(&self) -> u64 {
        self.spread_ns.max(self.over_from_ns.saturating_sub(self.sure_until_ns))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Operation {
    pub client: u32,
    pub kind: Kind,
    pub key: Bytes,
    /// Whether the key is a register.
    pub is_strong: bool,
    /// The operand: the value of a put, the amount of an increment, a set member, or [`fields`].
    pub value: Option<Bytes>,
    /// For a `cas`: the expected value, or `Some(None)` if the key must have no value. For a `getset`: the previous
    /// value, if the response included it.
    pub expected: Option<Option<Bytes>>,
    pub context: Option<Bytes>,
    /// The client's ID for the write, shared by all attempts.
    pub request: Option<RequestId>,
    /// The window within which the key expires, as set by a put or an `expire`, or as reported by a get.
    pub lifetime: Option<Lifetime>,
    /// The coordinator, numbered from 1.
    pub node: u32,
    /// The time at which the operation was due. Latency is measured from this time. In an open loop, the operation
    /// starts late if its client is still waiting for an earlier response.
    pub due: Instant,
    pub start: Instant,
    pub end: Option<Instant>,
    pub result: End,
}

impl Operation {
    pub fn class(&self) -> Class {
        self.result.class()
    }

    pub fn is_write(&self) -> bool {
        self.kind != Kind::Get
    }

    /// Returns whether a write leaves its key in existence, or `None` if that depends on the key's contents or on time.
    pub fn leaves_key(&self) -> Option<bool> {
        match self.kind {
            Kind::Delete => Some(false),
            Kind::Get | Kind::Srem | Kind::Hdel | Kind::Expire | Kind::KeepTtl => None,
            _ => self.lifetime.is_none().then_some(true),
        }
    }

    /// Returns whether the operation can give its key a value that no put has written. An `expire` on a strong key
    /// cannot, because such a key is never a convergent value.
    pub fn edits_value(&self) -> bool {
        self.kind.is_edit() && !(self.is_strong && self.kind == Kind::Expire)
    }

    /// Returns the value that a put writes, or `None` for edits.
    pub fn put(&self) -> Option<&Bytes> {
        self.value.as_ref().filter(|_| !self.kind.is_edit())
    }

    /// Returns the dot of the write, if the client learned it.
    pub fn dot(&self) -> Option<Dot> {
        if let End::Written { dot, .. } = self.result { Some(dot) } else { None }
    }
}

/// Formats an operation in the form `put k17 by c3 through n2 at 12.5s`.
impl core::fmt::Display for Operation {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let key = self.key.escape_ascii();
        write!(f, "{} {key} by c{} through n{} at {}", self.kind.name(), self.client, self.node, self.start)
    }
}
