//! [`LastCopy`]: a node verifies its tables before it becomes the only replica of its slots.
//!
//! Afterwards, no other node could supply the data for a damaged block. Fetching the slots does not expose all damage,
//! because a read stops at the newest version of a key and skips the blocks that hold older ones.

use crate::node::context::Context;
use crate::node::repair::table;
use crate::node::replica::Replica;
use crate::ring::layout::LayoutId;

#[derive(Clone, Debug, Default, Hash)]
pub struct LastCopy {
    /// The layout for which this node has begun to verify its tables.
    layout: LayoutId,
}

impl LastCopy {
    /// Returns whether this node still needs the other replicas of the older layouts, because it has yet to verify its
    /// tables or to repair one of them.
    pub fn needs_others(&mut self, replica: &mut Replica, ctx: &mut Context) -> bool {
        let Some(placement) = ctx.placement.filter(|it| it.slots_to_fetch(ctx.me()) > 0) else {
            return false;
        };
        let layouts = placement.history().layouts();
        if placement.layout().copies() > 1 || layouts.iter().all(|layout| layout.copies() == 1) {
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
