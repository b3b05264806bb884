//! [`Twins`]: the counters for which another coordinator has applied a request that this node has applied too.
//!
//! A counter subtracts such a request only while both actors remember its ID, and an actor keeps an old ID only if its
//! own copy shows the twin. A report of a twin therefore makes the next increment fetch the other copies.

use crate::base::bytes::Bytes;
use crate::base::id::RequestId;
use crate::base::sorted::SortedSet;
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::Edit;
use crate::causal::types::part::{PartContent, TypedPart};
use crate::node::consistency::Consistency;
use crate::node::request::{Command, Request};

/// Each further increment reports the twin again, so a key that is evicted soon returns.
const KEYS_MAX: usize = 64;

#[derive(Clone, Debug, Default, Hash)]
pub struct Twins(SortedSet<Bytes>);

impl Twins {
    /// Examines the data that a node has `reported` beside the `own` siblings of a write to `key`.
    pub fn note(&mut self, key: &Bytes, own: &Siblings, reported: &Siblings) {
        let has_twin = |theirs: &TypedPart| {
            let ids: SortedSet<RequestId> = requests(theirs).collect();
            let others = own.parts().iter().filter(|it| it.dot.actor != theirs.dot.actor);
            !ids.is_empty() && others.flat_map(requests).any(|id| ids.contains(&id))
        };
        let mut unknown = reported.parts().iter().filter(|part| !own.clock().covers(part.dot));
        if unknown.any(has_twin) {
            if self.0.len() == KEYS_MAX {
                self.0.pop_first();
            }
            self.0.insert(key.clone());
        }
    }

    /// Returns whether `request` should fetch the other copies, and if so, forgets its key. Only a sloppy increment
    /// does, because a strict one would fail without the answers. With a majority, it fetches them anyway.
    pub fn take(&mut self, request: &Request, consistency: &Consistency) -> bool {
        consistency.sloppy
            && matches!(&request.command, Command::Edit { edits } if edits.iter().any(Edit::counts))
            && self.0.remove(&request.key)
    }
}

fn requests(part: &TypedPart) -> impl Iterator<Item = RequestId> {
    let steps = if let PartContent::Counted(counted) = &part.content { &counted.recent[..] } else { &[] };
    steps.iter().map(|step| step.id)
}
