//! [`Script`]: operations that are listed in a scenario rather than generated from the seed.

use core::hash::{Hash, Hasher};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::time::{Duration, Instant};
use crate::sim::world::operation::Kind;

/// A group's listed operations, or `None` if they are generated from the seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Script(Option<Vec<Vec<Listed>>>);

/// An absent script does not affect the hash, so that worlds without scripts keep the hashes they had before scripts
/// were introduced.
impl Hash for Script {
    fn hash<H: Hasher>(&self, state: &mut H) {
        if let Some(operations) = &self.0 {
            operations.hash(state);
        }
    }
}

impl Script {
    /// Creates a script from one list of operations per client. Each list is in execution order.
    pub fn new(operations: Vec<Vec<Listed>>) -> Script {
        Script(Some(operations))
    }

    pub fn is_listed(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the number of listed operations.
    pub fn count(&self) -> usize {
        self.0.iter().flatten().map(Vec::len).sum()
    }

    /// Returns operation `turn` of the client at index `place` in the group. Both indices are 0-based.
    pub fn get(&self, place: u32, turn: u64) -> Option<&Listed> {
        self.0.as_ref()?.get(place as usize)?.get(usize::try_from(turn).ok()?)
    }
}

/// An operation listed in a scenario.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Listed {
    /// The time at which the operation is due. The operation starts late if its client is still waiting for an earlier
    /// response.
    pub at: Instant,
    /// The 0-based index of the node that receives the operation.
    pub node: usize,
    /// The nodes that receive the first retries. Further retries go to random nodes.
    pub retries: Vec<usize>,
    pub kind: Kind,
    pub key: Bytes,
    /// The value, or `None` if the operation writes no value or leaves the choice to the client.
    pub value: Option<Bytes>,
    pub context: Carried,
    /// The lifetime that a put or an `expire` sets. Without one, a put to an expiring key draws a lifetime.
    pub expires: Option<Duration>,
}

/// The context that a write carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Carried {
    #[default]
    Nothing,
    /// An empty context, so the write overwrites nothing.
    Empty,
    /// The context of the last response that the client received for the key.
    Response,
    /// The context of the client's own last write to the key.
    Write,
}
