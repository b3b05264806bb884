//! [`Throttle`]: the pauses with which transfers and large repairs make way for clients.

use crate::base::time::Duration;
use crate::node::context::Context;
use crate::node::fact::Fact;

/// The longest pause after a page, as a multiple of the time that the page took.
const REST_MAX: u64 = 15;

#[derive(Clone, Debug, Default, Hash)]
pub struct Throttle {
    /// The pause after a page, as a multiple of the time that the page took.
    rest: u64,
    /// Whether clients have slowed down in this round, here or on a peer.
    is_strained: bool,
}

impl Throttle {
    /// Adapts the pauses to the last round: they grow quickly, and shrink slowly.
    pub fn adapt(&mut self, ctx: &mut Context) {
        if core::mem::take(&mut self.is_strained) {
            self.rest = (2 * self.rest + 3).min(REST_MAX);
            ctx.fact(Fact::TransferSlowed);
        } else {
            self.rest = self.rest * 3 / 4;
        }
    }

    /// Returns the pause after a page that `took` so long. `is_strained` is the peer's request to slow down.
    pub fn pause(&mut self, took: Duration, is_strained: bool, ctx: &mut Context) -> Duration {
        self.is_strained |= is_strained | ctx.clients.note_transfer();
        took.saturating_mul(self.rest).min(ctx.config.gossip_every.divided(4))
    }
}
