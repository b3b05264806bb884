//! [`Errand`]: why a node is waiting for replies. Checkers use it to attribute frames to requests.

use crate::base::id::NodeId;
use crate::node::coordinate::answer::Asker;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Errand {
    Read(Asker),
    /// The [query](crate::node::coordinate::write::ask) that precedes some writes.
    Query(Asker),
    Write(Asker),
    Forward(Asker),
    /// The delivery of a hint that this node keeps for `target`.
    Handoff {
        target: NodeId,
    },
}

impl Errand {
    pub fn asker(self) -> Option<Asker> {
        match self {
            Errand::Read(asker) | Errand::Query(asker) | Errand::Write(asker) | Errand::Forward(asker) => {
                Some(asker)
            }
            Errand::Handoff { .. } => None,
        }
    }
}
