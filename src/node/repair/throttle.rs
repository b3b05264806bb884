//! [`Throttle`]: the delays and page sizes that make transfers and large repairs yield to clients.

use crate::base::id::NodeId;
use crate::base::time::Duration;
use crate::node::context::Context;
use crate::node::fact::Fact;

/// The maximum delay after a page, as a multiple of the page's transfer time.
const REST_MAX: u64 = 15;
/// The delay after the first sign of strain, as a multiple of the page's transfer time.
const REST_FIRST: u64 = 7;
/// A source sends full pages if its clients usually wait at least this long, because they hardly notice the delay.
const UNNOTICED: Duration = Duration::from_millis(32);
/// The smallest page, as a fraction of a full one.
const SHARE_MIN: u64 = 8;
/// A memtable has room for at least this many pages, unless they would be smaller than [`WORTHWHILE_BYTES`].
const PAGES_PER_MEMTABLE: u64 = 8;
const WORTHWHILE_BYTES: u64 = 8 << 10;

/// Returns the size of the largest transfer page, in bytes. The recipient stores each page at once, so pages that
/// filled its memtable would make it reject its clients' writes. Members usually have memtables of a similar size.
pub fn page_bytes_max(ctx: &Context) -> usize {
    let room = (ctx.config.storage.memtable_bytes / PAGES_PER_MEMTABLE).max(WORTHWHILE_BYTES);
    ctx.config.limits.refetch_bytes.min(room as usize)
}

/// Returns the size of a transfer page for `node`, in bytes. A page delays every frame behind it on the same link, and
/// pauses make that happen less often but not less severely. While this node has clients, it therefore scales the page
/// to their usual latency. A distant node gets larger pages, because each page costs a round trip.
pub fn page_bytes(node: NodeId, ctx: &Context) -> usize {
    let (full, usual) = (ctx.config.limits.refetch_bytes as u64, ctx.clients.usual().unwrap_or(UNNOTICED));
    let usual = usual.max(ctx.responses.writes.distance(node)).max(ctx.zone_distance(node)).min(UNNOTICED);
    let scaled = (full * usual.as_nanos() / UNNOTICED.as_nanos()).max(full.div_ceil(SHARE_MIN));
    page_bytes_max(ctx).min(scaled as usize)
}

/// Records how long a page took to arrive.
pub fn note_page(took: Duration, ctx: &mut Context) {
    ctx.clients.has_slow_pages |= took.saturating_mul(REST_MAX) > pause_max(ctx);
}

fn pause_max(ctx: &Context) -> Duration {
    ctx.config.gossip_every.divided(4)
}

#[derive(Clone, Debug, Default, Hash)]
pub struct Throttle {
    /// The current delay after a page, as a multiple of the page's transfer time.
    rest: u64,
    /// Whether client requests on this node or a peer have slowed down during this round.
    is_strained: bool,
    /// The number of peers that may work on a page at the same time, or `None` if there has been no strain.
    turns: Option<usize>,
}

impl Throttle {
    /// Starts a round. If clients were unaffected in the previous round, the delays shrink a little. Once they are
    /// gone, one more peer may work at the same time.
    pub fn adapt(&mut self) {
        if !core::mem::take(&mut self.is_strained) {
            self.turns = self.turns.map(|turns| turns.saturating_add(usize::from(self.rest == 0)));
            self.rest = self.rest * 3 / 4;
        }
    }

    /// Returns how many peers may work on a page at the same time. Pages that arrive together delay the recipient's
    /// clients by the sum of their costs, however long the pauses in between.
    pub fn turns(&self) -> usize {
        self.turns.unwrap_or(usize::MAX)
    }

    /// Returns the delay after a page, given how long the page `took`. `is_strained` is true if the peer has requested
    /// a slower rate. The first sign of strain in a round increases the delays immediately.
    pub fn pause(&mut self, took: Duration, is_strained: bool, ctx: &mut Context) -> Duration {
        if (is_strained | ctx.clients.note_transfer()) && !core::mem::replace(&mut self.is_strained, true) {
            self.rest = (2 * self.rest + REST_FIRST).min(REST_MAX);
            self.turns = Some(1);
            ctx.fact(Fact::TransferSlowed);
        }
        note_page(took, ctx);
        took.saturating_mul(self.rest).min(pause_max(ctx))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    #[test]
    fn more_peers_work_at_once_only_after_the_pauses_have_ended() {
        Bench::new(2).act(|_, ctx| {
            let mut throttle = Throttle::default();
            throttle.adapt();
            assert_eq!(throttle.turns(), usize::MAX, "without strain, there is no limit");
            throttle.pause(Duration(1), true, ctx);
            let rounds = [(); 8].map(|()| {
                throttle.adapt();
                (throttle.pause(Duration(1), false, ctx).0, throttle.turns())
            });
            assert_eq!(rounds, [(7, 1), (5, 1), (3, 1), (2, 1), (1, 1), (0, 1), (0, 2), (0, 3)]);
            throttle.pause(Duration(1), true, ctx);
            assert_eq!(throttle.turns(), 1);
        });
    }
}
