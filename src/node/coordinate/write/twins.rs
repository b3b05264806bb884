//! [`Twins`]: the counters for which another coordinator has applied a request that this node has applied too.
//!
//! A counter subtracts such a request only while both actors remember its ID, and an actor keeps an old ID only if its
//! own copy shows the twin. A report of a twin therefore makes the next increment fetch the other copies,
//! including the reporter's.

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, RequestId};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::Edit;
use crate::causal::types::part::{PartContent, TypedPart};
use crate::node::consistency::Consistency;
use crate::node::context::Context;
use crate::node::replica::Replica;
use crate::node::request::{Command, Request};

/// Each further increment reports the twin again, so a key that is evicted soon returns.
const KEYS_MAX: usize = 64;

#[derive(Clone, Debug, Default, Hash)]
pub struct Twins(SortedMap<Bytes, Twin>);

#[derive(Clone, Copy, Debug, Hash)]
struct Twin {
    dot: Dot,
    /// The first node to report the twin, and thus the fastest that has it.
    reporter: NodeId,
}

impl Twins {
    /// Examines the data that `node` has `reported` beside the `own` siblings of a write to `key`.
    pub fn note(&mut self, node: NodeId, key: &Bytes, own: &Siblings, reported: &Siblings) {
        let has_twin = |theirs: &&TypedPart| {
            let ids: SortedSet<RequestId> = requests(theirs).collect();
            let others = own.parts().iter().filter(|it| it.dot.actor != theirs.dot.actor);
            !ids.is_empty() && others.flat_map(requests).any(|id| ids.contains(&id))
        };
        let mut unknown = reported.parts().iter().filter(|part| !own.clock().covers(part.dot));
        if let Some(part) = unknown.find(has_twin)
            && !self.0.contains_key(key)
        {
            if self.0.len() == KEYS_MAX {
                self.0.pop_first();
            }
            self.0.insert(key.clone(), Twin { dot: part.dot, reporter: node });
        }
    }

    /// Returns the node whose copy `request` should fetch, if any, and forgets the key. Only a sloppy increment does
    /// so, because a strict one would fail without the answers. With a majority, it fetches other copies anyway.
    pub fn take(
        &mut self,
        request: &Request,
        consistency: &Consistency,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<NodeId> {
        let counts = matches!(&request.command, Command::Edit { edits } if edits.iter().any(Edit::counts));
        let twin = (consistency.sloppy && counts).then(|| self.0.remove(&request.key))??;
        // A slow replica may report a twin that this node has fetched in the meantime.
        let is_known = replica.store.look_at(&request.key, ctx.disk, |held| held.clock().covers(twin.dot));
        (is_known != Ok(true)).then_some(twin.reporter)
    }
}

fn requests(part: &TypedPart) -> impl Iterator<Item = RequestId> {
    let steps = if let PartContent::Counted(counted) = &part.content { &counted.recent[..] } else { &[] };
    steps.iter().map(|step| step.id)
}
