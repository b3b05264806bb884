//! [`Belief`]: a summary of one member's state in a [view](crate::member::view), for reports.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::fmt;

use crate::base::id::NodeId;

/// What this node believes about another member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Belief {
    pub node: NodeId,
    /// Whether this node has gone too long without a new heartbeat from the member.
    pub suspected: bool,
    /// Whether the member is considered down because enough observers have accused it.
    pub down: bool,
    /// The observers known to have an unrefuted accusation against the member.
    pub accusers: Vec<NodeId>,
}

impl fmt::Display for Belief {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = match (self.down, self.suspected) {
            (true, _) => "down",
            (false, true) => "suspected",
            (false, false) => "up",
        };
        write!(f, "{} {word}", self.node)?;
        let accusers: Vec<_> = self.accusers.iter().map(ToString::to_string).collect();
        if accusers.is_empty() { Ok(()) } else { write!(f, " (accused by {})", accusers.join(" ")) }
    }
}
