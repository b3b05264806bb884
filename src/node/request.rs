//! Client requests and their outcomes.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::few::Few;
use crate::base::id::RequestId;
use crate::base::limits::VALUE_MAX;
use crate::base::time::WallTime;
use crate::causal::dot::Dot;
use crate::causal::types::edit::{Edit, EditError, Update};
use crate::causal::types::part::Holds;
use crate::causal::types::view::View;
use crate::causal::{context, register};
use crate::node::listing::Listed;
use crate::quorum::need::{Knob, Shortfall};
use crate::quorum::tally::Impossible;

pub use crate::node::consistency::Options;

/// A client request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Request {
    pub key: Bytes,
    pub command: Command,
    pub options: Options,
    /// A client-supplied identifier for a write. As long as this identifier is stored with the key, a retried write is
    /// not applied again, no matter which node coordinates it ([`Done`](crate::causal::done::Done)).
    pub id: Option<RequestId>,
}

/// The operation to perform on the key.
///
/// A write without a context (`None`) replaces every version that was acknowledged before the write began, as Redis
/// clients expect of `SET`. A write with an empty context replaces nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Command {
    /// Reads the key. With a context, the read waits until the merged replies contain all writes that the context
    /// covers. The read therefore never returns data older than what the client has already seen (the session guarantee
    /// *monotonic reads*, Terry et al. 1994).
    Get {
        context: Option<Bytes>,
    },
    Put {
        value: Bytes,
        context: Option<Bytes>,
        expiry: Expiry,
    },
    /// Writes a tombstone with its own dot, so that a concurrent put survives.
    Delete {
        context: Option<Bytes>,
    },
    /// Atomically modifies a value of a convergent type. Edits replace only the versions stored on their coordinator.
    /// Other versions survive alongside the result, so edits need no context.
    Edit {
        edits: Vec<Edit>,
    },
    /// Changes a register based on its current value. The command is rejected if the key is not a register.
    Alter(Alteration),
}

/// A register change that needs no prior read. The change takes no longer than a put, and contention never forces the
/// client to retry it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Alteration {
    /// Replaces the value, or deletes it if `value` is `None`. If the register had a value, the outcome is
    /// [`Outcome::Swapped`].
    ///
    /// `if_exists` makes the swap conditional. If it is `Some(true)` and the register has no value, the request is
    /// rejected with [`Rejection::Changed`]. If it is `Some(false)` and the register has a value, the request merely
    /// reads that value.
    Swap { value: Option<Bytes>, expiry: Expiry, if_exists: Option<bool> },
    /// Appends to the value. The result is the new length.
    Append(Bytes),
}

/// The expiry policy for a written value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Expiry {
    #[default]
    Never,
    At(WallTime),
    /// Keeps the expiry time of the value being replaced.
    Keep,
}

impl Command {
    /// Returns a command that writes a value with no expiry time.
    pub fn put(value: Bytes, context: Option<Bytes>) -> Command {
        Command::Put { value, context, expiry: Expiry::Never }
    }

    /// Returns the length of the longest value that the command writes, in bytes.
    pub fn value_bytes(&self) -> usize {
        match self {
            Command::Put { value, .. } => value.len(),
            Command::Edit { edits } => edits.iter().map(|edit| edit.update.bytes()).max().unwrap_or(0),
            Command::Alter(Alteration::Swap { value, .. }) => value.as_ref().map_or(0, |value| value.len()),
            Command::Alter(Alteration::Append(more)) => more.len(),
            Command::Get { .. } | Command::Delete { .. } => 0,
        }
    }

    /// Returns whether the command consists of edits that only remove data or change the expiry time. Such edits must
    /// work on a key that is full, or that was written under a higher limit.
    pub fn adds_no_data(&self) -> bool {
        matches!(self, Command::Edit { edits } if !edits.iter().any(Edit::adds))
    }

    /// Returns whether the write misses its effect if its coordinator lacks the key's latest data: a removal finds
    /// nothing to remove, a new expiry time finds no value, and a put finds no expiry time to keep.
    pub fn needs_latest(&self) -> bool {
        match self {
            Command::Edit { edits } => {
                edits.iter().any(|edit| edit.removes() || matches!(edit.update, Update::Expire(_)))
            }
            _ => matches!(self, Command::Put { expiry: Expiry::Keep, .. }),
        }
    }

    /// Returns whether the command stores a value that the client has computed from the previous one. A put says so by
    /// having a context and keeping the expiry time.
    pub fn is_rewrite(&self) -> bool {
        matches!(self, Command::Put { context: Some(_), expiry: Expiry::Keep, .. })
    }

    pub fn is_write(&self) -> bool {
        !matches!(self, Command::Get { .. })
    }

    /// Returns whether the context, if any, leaves enough room in a frame for the request to be forwarded.
    pub fn context_fits(&self) -> bool {
        match self {
            Command::Get { context } | Command::Put { context, .. } | Command::Delete { context } => {
                context.as_ref().is_none_or(|token| token.len() <= 2 * VALUE_MAX)
            }
            Command::Edit { .. } | Command::Alter(_) => true,
        }
    }
}

/// The outcome of a request. Every request has exactly one outcome.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Outcome {
    /// The read met its quorum. If there are no values, the key does not exist. Multiple values are siblings, newest
    /// first. `is_deleted` means that the last write either deleted the key or wrote a value that has since expired. If
    /// this flag is set, a client that expects a single value gets none.
    Found { values: Few<Found, 1>, is_deleted: bool, context: Bytes, sources: Sources },
    /// The read met its quorum, and the key holds a convergent type. If `until` is set, the value expires at that time.
    Typed { view: View, until: Option<WallTime>, context: Bytes, sources: Sources },
    /// A page of a key listing.
    Listed(Box<Listed>),
    /// The write met its quorum. `acks` is the number of replicas that have the write, either directly or through a
    /// stand-in, and `hints` is the number that have it only through a stand-in. `durable` is the number of replicas
    /// that have the write on disk. For edits, `result` is the value computed by the coordinator
    /// ([`Edited`](crate::causal::types::edit::Edited)). For a delete, `result` is 1 if the key existed. `rounds` is 2
    /// if the coordinator repeated the write to replace versions that the first round missed.
    Written { dot: Dot, acks: u8, hints: u8, durable: u8, rounds: u8, context: Bytes, result: i64 },
    /// The request was rejected, and nothing was applied.
    Rejected(Rejection),
    /// The write may have been applied, or may still be applied later. At least `acks` nodes have the write. `unmet` is
    /// the first setting that was not satisfied, and `needed` is the number of nodes it requires. `write` contains the
    /// write's dot and context, if the replying node knows them.
    Unknown { acks: u8, needed: u8, unmet: Knob, write: Option<(Dot, Bytes)> },
    /// An [`Alteration::Swap`] replaced the value `old`, and `acks` replicas have the change on disk. The register does
    /// not keep `old`, so the outcome of a retry is [`Outcome::Written`] with a `result` of 1.
    Swapped { dot: Dot, acks: u8, old: Bytes },
}

impl Outcome {
    /// Returns a copy of the outcome. A swap becomes a plain write without the old value, as it would on a retry.
    pub fn without_old_value(&self) -> Outcome {
        let &Outcome::Swapped { dot, acks, .. } = self else { return self.clone() };
        let context = context::seal_revision(&register::upto(dot.counter));
        Outcome::Written { dot, acks, hints: 0, durable: acks, rounds: 1, context, result: 1 }
    }
}

/// How many replicas contributed to a read result, and how many nodes failed to send their hints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Sources {
    /// The number of replicas that contributed to the result and have the whole result on disk. If this number is less
    /// than R, stand-ins made up the difference, and the result may be missing writes held only by the absent replicas.
    /// During a layout change, this is the lowest number in any of the key's replica sets.
    pub replicas: u8,
    /// The number of nodes that keep hints for the key's replicas but are unresponsive or late.
    pub unheard: u8,
}

/// A single value returned by a read.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Found {
    pub value: Bytes,
    pub stamp: WallTime,
    pub dot: Dot,
    pub until: Option<WallTime>,
}

/// The reason a request was rejected. Nothing was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Rejection {
    /// The cluster is still forming, so the node has no layout.
    Forming,
    /// Too few of the replicas that count towards `knob` are reachable.
    Unavailable {
        knob: Knob,
        usable: u8,
        needed: u8,
    },
    /// Too few replies arrived in time to satisfy `knob`.
    Timeout {
        knob: Knob,
        answers: u8,
        needed: u8,
    },
    /// The replicas that responded are missing writes covered by the read's context.
    Behind,
    /// No set of replicas could satisfy `knob`.
    Impossible {
        knob: Knob,
        why: Impossible,
    },
    KeyLength {
        max: u32,
    },
    ValueLength {
        max: u32,
    },
    /// The context is corrupt, or belongs to a different key or cluster.
    Context,
    /// The key already has the maximum number of siblings. A client must read the key and then write with the returned
    /// context.
    Siblings {
        max: u32,
    },
    /// The total size of the key's values would exceed the limit.
    Large {
        max: u32,
    },
    /// The key's clock already contains the maximum number of actors.
    Actors {
        max: u32,
    },
    /// The request's edits are too numerous or too large.
    Edits {
        max: u32,
        bytes: u32,
    },
    /// The key or field does not hold the type that the command expects, or it holds several types.
    Type {
        holds: Holds,
    },
    /// The counter would overflow a 64-bit integer.
    Overflow,
    /// The context covers writes that the coordinator does not have yet. It needs them if the key holds a convergent
    /// type, if the context is very long, or if the context's floor is ahead of the coordinator's series.
    Unseen,
    /// The key is a register, and its current value does not match the context. For other keys, a delete has missed an
    /// increment, or a [rewrite](Command::is_rewrite) may have missed a write.
    Changed,
    /// The key is a register, which can hold only a single string.
    Register,
    /// This node has too much pending work.
    Overloaded,
    /// The coordinator's own copy of the key is damaged.
    Damaged,
    /// The coordinator has lost its disk and has not yet recovered this key's data.
    Rebuilding,
    /// The node is shutting down.
    Stopping,
    /// The coordinator's disk is full. The coordinator still serves reads and resumes accepting writes once space is
    /// available.
    DiskFull,
    /// The command works only on registers.
    NotRegister,
    /// The node has just resumed after a suspension, so the request may be very old. Only a node's own clients receive
    /// this rejection.
    Resumed,
}

impl Rejection {
    /// No replica is in a position to coordinate the write.
    pub const NO_COORDINATOR: Rejection = Rejection::Unavailable { knob: Knob::W, usable: 0, needed: 1 };

    /// Returns whether the rejection is due solely to the state of the coordinator's disk, in which case another
    /// replica may accept the request.
    pub(super) fn is_of_one_disk(&self) -> bool {
        matches!(
            self,
            Rejection::Damaged | Rejection::Rebuilding | Rejection::DiskFull | Rejection::Overloaded
        )
    }

    /// Returns whether the sender of a forwarded request should try another replica. An overloaded replica has already
    /// tried to pass the request on, and further attempts would only add to the load.
    pub(super) fn is_of_one_coordinator(&self) -> bool {
        use Rejection::{Damaged, DiskFull, Forming, Rebuilding, Stopping, Timeout, Unavailable};
        matches!(
            self,
            Damaged | DiskFull | Forming | Rebuilding | Stopping | Timeout { .. } | Unavailable { .. }
        )
    }

    /// Returns the rejection used when too few replicas can serve a request.
    pub(super) fn unavailable(short: Shortfall) -> Rejection {
        Rejection::Unavailable { knob: short.knob, usable: short.have, needed: short.needed }
    }

    /// Returns the rejection for a request that has received too few answers in time.
    pub(super) fn timeout(short: Shortfall) -> Rejection {
        Rejection::Timeout { knob: short.knob, answers: short.have, needed: short.needed }
    }
}

impl From<EditError> for Rejection {
    fn from(error: EditError) -> Rejection {
        match error {
            EditError::Type { holds } => Rejection::Type { holds },
            EditError::Overflow => Rejection::Overflow,
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rejection::Forming => f.write_str("the cluster is still forming"),
            Rejection::Unavailable { knob, usable, needed } => {
                write!(f, "{knob} needs {needed}, but {usable} can be reached")
            }
            // A strong key's replicas may have replied after making a promise to another proposer.
            Rejection::Timeout { answers, needed, .. } if answers >= needed => {
                f.write_str("enough replicas replied, but they did not agree in time")
            }
            Rejection::Timeout { knob, answers, needed } => {
                write!(f, "{knob} needs {needed}, but {answers} replied in time")
            }
            Rejection::Behind => {
                f.write_str("the replicas that replied lack writes that the context covers; try again")
            }
            Rejection::Impossible { knob, why } => write!(f, "{knob} is not valid: {why}"),
            Rejection::KeyLength { max } => write!(f, "a key must be 1 to {max} bytes long"),
            Rejection::ValueLength { max } => write!(f, "a value cannot exceed {max} bytes"),
            Rejection::Context => f.write_str("the context does not belong to this key and cluster"),
            Rejection::Siblings { max } => {
                write!(f, "the key has {max} siblings; read it, then write with the returned context")
            }
            Rejection::Large { max } => {
                write!(f, "the total size of this key's values cannot exceed {max} bytes")
            }
            Rejection::Actors { max } => {
                write!(f, "this key's clock is full: it contains {max} actors")
            }
            Rejection::Edits { max, bytes } => {
                write!(f, "a request must contain 1 to {max} edits, totalling at most {bytes} bytes")
            }
            Rejection::Type { holds } => write!(f, "the key holds {holds}"),
            Rejection::Overflow => f.write_str("the counter would overflow a 64-bit integer"),
            Rejection::Unseen => f.write_str("this node lacks writes that the context covers; try again"),
            Rejection::Changed => f.write_str("the key's current value does not match the context"),
            Rejection::Register => f.write_str(
                "a strong key holds a single string; use a key that does not begin with a strong prefix",
            ),
            Rejection::NotRegister => {
                f.write_str("this command needs a key that begins with a strong prefix")
            }
            Rejection::Overloaded => {
                f.write_str("too much work is queued; try again later, or try another node")
            }
            Rejection::Damaged => {
                f.write_str("this node's copy of the key is damaged; try again, or try another node")
            }
            Rejection::Rebuilding => {
                f.write_str("a replica is still fetching the key's data; try again, or try another node")
            }
            Rejection::Resumed => {
                f.write_str("this node has just resumed after a suspension; try again, or try another node")
            }
            Rejection::Stopping => f.write_str("the node is stopping"),
            Rejection::DiskFull => f.write_str(
                "a disk is full (`kvnode cluster status` shows where); delete keys or free up space",
            ),
        }
    }
}
