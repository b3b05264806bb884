//! [`Verification`]: a node verifies its tables before the number of replicas falls.
//!
//! Afterwards, the only intact copy of a damaged block's data may be gone. Fetching the slots does not expose the
//! damage, because the Merkle trees describe what the node has written, not what it can still read.

use crate::node::context::Context;
use crate::node::repair::table;
use crate::node::replica::Replica;
use crate::ring::layout::LayoutId;

#[derive(Clone, Debug, Default, Hash)]
pub struct Verification {
    /// The layout for which this node has begun to verify its tables.
    layout: LayoutId,
}

impl Verification {
    /// Returns whether this node still needs the other replicas of the older layouts, because it has yet to verify its
    /// tables or to repair one of them.
    pub fn needs_others(&mut self, replica: &mut Replica, ctx: &mut Context) -> bool {
        let Some(placement) = ctx.placement.filter(|it| it.slots_to_fetch(ctx.me()) > 0) else {
            return false;
        };
        let layouts = placement.history().layouts();
        if layouts.iter().all(|layout| layout.copies() <= placement.layout().copies()) {
            return false;
        }
        let engine = &mut replica.store.engine;
        if core::mem::replace(&mut self.layout, placement.id()) != placement.id() {
            engine.scrub_all();
        }
        let is_repairable = |suspect| table::has_sources(suspect, ctx.identity.node, placement);
        engine.is_scrubbing() || engine.suspects(ctx.disk).first().is_some_and(is_repairable)
    }
}
