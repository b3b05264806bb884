//! [`SentPages`]: fits the pages of transfers and table repairs to the link that carries them.
//!
//! A page that takes seconds to arrive delays the heartbeats behind it, and its recipient requests it again in the
//! meantime. A ping therefore follows each large page. The source does not repeat the page until the reply shows that
//! the page has left the link, and the reply's delay determines the size of later pages.

use crate::base::id::{NodeId, OpId};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::repair::throttle;
use crate::node::repair::transfer::ENTRY_OVERHEAD;
use crate::node::replica::Replica;
use crate::repair::allowance::Allowance;
use crate::repair::exchange::Exchange;
use crate::repair::refetch::Part;

const MEMORY: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, Hash)]
pub struct SentPages(SortedMap<NodeId, PageRecipient>);

#[derive(Clone, Debug, Default, Hash)]
struct PageRecipient {
    /// The part that the node requested last.
    asked: Option<Part>,
    /// The unanswered ping behind the last page, with its time and the size of that page.
    ping: Option<(OpId, Instant, usize)>,
    allowance: Allowance,
    /// The time of the last request.
    heard: Instant,
}

impl SentPages {
    /// Returns the largest size for a page of `part`, or `None` if that page may still be on its way.
    pub fn room(&mut self, to: NodeId, part: &Part, ctx: &mut Context) -> Option<usize> {
        if !ctx.can_ping(to) {
            self.0.remove(&to);
            return Some(usize::MAX);
        }
        let recipient = self.0.entry(to).or_default();
        recipient.heard = ctx.now.mono;
        if recipient.ping.is_some() && recipient.asked.as_ref() == Some(part) {
            ctx.fact(Fact::PageWithheld);
            // The first ping or its reply may have been lost.
            ctx.ping(to);
            return None;
        }
        // A node requests the next page before it reads the ping.
        recipient.confirm(ctx);
        recipient.asked = Some(part.clone());
        Some(recipient.allowance.bytes(ctx.config.limits.in_flight_bytes))
    }

    pub fn send(
        &mut self,
        to: NodeId,
        tag: Option<OpId>,
        page: Exchange,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let sizes = page.entries().iter().map(|(key, siblings)| key.len() + siblings.value_bytes());
        let bytes = sizes.map(|size| size + ENTRY_OVERHEAD).sum();
        replica.send_page(to, tag, page, ctx);
        if let Some(recipient) =
            self.0.get_mut(&to).filter(|_| bytes >= ctx.config.limits.in_flight_bytes / 4)
        {
            recipient.ping = Some((ctx.ping(to), ctx.now.mono, bytes));
        }
    }

    pub fn on_pong(&mut self, from: NodeId, op: OpId, ctx: &mut Context) {
        if let Some(recipient) = self.0.get_mut(&from)
            && recipient.ping.is_some_and(|ping| ping.0 <= op)
        {
            recipient.confirm(ctx);
        }
    }

    /// Forgets the nodes that are down or no longer request pages. They may return over another link.
    pub fn round(&mut self, ctx: &Context) {
        self.0.retain(|&node, it| !ctx.view.is_down(node) && ctx.now.mono.since(it.heard) < MEMORY);
    }
}

impl PageRecipient {
    fn confirm(&mut self, ctx: &mut Context) {
        if let Some((_, at, bytes)) = self.ping.take() {
            self.allowance.note(bytes, ctx.now.mono.since(at), ctx.config.consistency.timeout);
            self.allowance.limit(ctx.config.limits.in_flight_bytes, ctx.config.limits.refetch_bytes);
            throttle::note_page(ctx.now.mono.since(at), ctx);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::repair::transfer::everything;
    use crate::node::testing::Bench;
    use crate::node::wire::VERSION;

    #[test]
    fn a_promptly_confirmed_page_makes_room_for_a_larger_one() {
        let (mut bench, mut pages, peer) = (Bench::new(3), SentPages::default(), NodeId(2));
        bench.view.note_version(peer, Some(VERSION));
        bench.act(|_, ctx| {
            let first = pages.room(peer, &everything(), ctx).expect("no page is on its way");
            pages.0.entry(peer).or_default().ping = Some((OpId(1), ctx.now.mono, first));
            pages.on_pong(peer, OpId(1), ctx);
            assert!(pages.room(peer, &everything(), ctx) > Some(first));
        });
    }

    #[test]
    fn one_late_page_shrinks_the_next_however_many_were_prompt() {
        let (mut bench, mut recipient) = (Bench::new(3), PageRecipient::default());
        let (least, full) =
            (bench.shared.config.limits.in_flight_bytes, bench.shared.config.limits.refetch_bytes);
        for delay in [[Duration::ZERO; 100].as_slice(), &[Duration::from_secs(1)]].concat() {
            recipient.ping = Some((OpId(1), bench.now.mono, full));
            bench.pass(delay);
            bench.act(|_, ctx| recipient.confirm(ctx));
        }
        assert_eq!(recipient.allowance.bytes(least), full / 2);
    }
}
