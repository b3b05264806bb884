//! [`OldAnswers`]: keeps a rebuild from overtaking the requests that count an answer from the lost disk.
//!
//! Suppose that a replica reports a value, loses its disk, and rebuilds from a second replica just before the value
//! arrives there. A coordinator that counted both replicas would rely on two copies, although only one exists. A node
//! that hears of a new disk therefore [asks again](crate::node::coordinate::Coordinator::forget_answers), and the
//! rebuild's comparison waits until every node has either heard of the disk or had time to end its requests. Any quorum
//! that includes the lost disk is then complete before the comparison, which finds the value on the other replicas.

use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::base::time::Instant;
use crate::node::context::Context;

/// What a node knows about the answers that it gave before it lost its disk.
#[derive(Clone, Debug, Default, Hash)]
pub struct OldAnswers {
    /// The nodes that have heard of the new disk.
    informed: SortedSet<NodeId>,
    /// The time by which the requests from before the loss have timed out; `None` until the rebuild begins.
    expiry: Option<Instant>,
}

impl OldAnswers {
    /// Records that `node` has heard of the new disk. Returns whether this is news.
    pub fn note_informed(&mut self, node: NodeId) -> bool {
        self.informed.insert(node)
    }

    /// Returns whether any node may still count an old answer. Even a node that seems to be down may be serving reads.
    pub fn may_count(&mut self, ctx: &Context) -> bool {
        // The extra round allows for clocks that run at different rates.
        let expiry = ctx.now.mono + ctx.config.consistency.timeout + ctx.config.gossip_every;
        let expiry = *self.expiry.get_or_insert(expiry);
        let is_informed = |node: NodeId| node == ctx.me() || self.informed.contains(&node);
        ctx.now.mono < expiry
            && (ctx.view.has_unheard() || !ctx.view.members().iter().all(|(card, _)| is_informed(card.node)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    #[test]
    fn old_answers_count_until_every_node_is_informed_or_the_requests_have_timed_out() {
        for is_reachable in [true, false] {
            let (mut bench, mut answers) = (Bench::new(3), OldAnswers::default());
            answers.note_informed(NodeId(2));
            assert!(bench.act(|_, ctx| answers.may_count(ctx)));
            bench.pass(bench.shared.config.consistency.timeout);
            assert!(bench.act(|_, ctx| answers.may_count(ctx)));
            if is_reachable {
                answers.note_informed(NodeId(3));
            } else {
                bench.pass(bench.shared.config.gossip_every);
            }
            assert!(!bench.act(|_, ctx| answers.may_count(ctx)));
        }
    }
}
