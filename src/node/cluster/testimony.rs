//! [`Testimony`]: the addition to gossip with which members [detect an old copy](super::witness) of a disk.

use crate::base::codec::{Decode, Encode};
use crate::base::id::Generation;
use crate::storage::Position;

/// A position in a node's log, and the generation in which the node reached it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Mark {
    pub generation: Generation,
    pub position: Position,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Testimony {
    /// The position of the sender's latest durable write in its current generation.
    pub reached: Option<Position>,
    /// The last mark that the recipient reported to the sender in an earlier generation.
    pub earlier: Option<Mark>,
    /// Whether the sender has checked its disk against the recipient's `earlier` mark.
    pub has_checked: bool,
}
