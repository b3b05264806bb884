//! [`Throttle`]: the delays that make transfers and large repairs yield to clients.

use crate::base::time::Duration;
use crate::node::context::Context;
use crate::node::fact::Fact;

/// The maximum delay after a page, as a multiple of the page's transfer time.
const REST_MAX: u64 = 15;
/// The delay after the first sign of strain, as a multiple of the page's transfer time.
const REST_FIRST: u64 = 7;

#[derive(Clone, Debug, Default, Hash)]
pub struct Throttle {
    /// The current delay after a page, as a multiple of the page's transfer time.
    rest: u64,
    /// Whether client requests on this node or a peer have slowed down during this round.
    is_strained: bool,
}

impl Throttle {
    /// Starts a round. If clients were unaffected in the previous round, the delays shrink a little.
    pub fn adapt(&mut self) {
        if !core::mem::take(&mut self.is_strained) {
            self.rest = self.rest * 3 / 4;
        }
    }

    /// Returns the delay after a page, given how long the page `took`. `is_strained` is true if the peer has requested
    /// a slower rate. The first sign of strain in a round increases the delays immediately.
    pub fn pause(&mut self, took: Duration, is_strained: bool, ctx: &mut Context) -> Duration {
        if (is_strained | ctx.clients.note_transfer()) && !core::mem::replace(&mut self.is_strained, true) {
            self.rest = (2 * self.rest + REST_FIRST).min(REST_MAX);
            ctx.fact(Fact::TransferSlowed);
        }
        took.saturating_mul(self.rest).min(ctx.config.gossip_every.divided(4))
    }
}
