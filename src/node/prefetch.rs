//! Predicts which stored data an input will read.
//!
//! A step reads synchronously. If the data is not in memory, the whole node therefore waits, and the device gets only
//! one read at a time. A driver can avoid that by holding the input back until [`Node::prefetch`] returns true. To the
//! node, such an input is simply late. A wrong prediction costs time but never changes a result.
//!
//! Timers are not inputs, so each [cleanup](crate::node::cleanup) prefetches its own next batch.

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::limits::SLOTS;
use crate::node::context::Context;
use crate::node::input::{Env, Input};
use crate::node::mechanisms::Mechanisms;
use crate::node::message::Message;
use crate::node::repair::listings::LeafListings;
use crate::node::repair::throttle;
use crate::node::replica::store::Store;
use crate::node::replica::{keyspace, names, pages, prefetch};
use crate::node::router::Node;
use crate::repair::exchange::Exchange;
use crate::repair::page::Page;
use crate::repair::refetch::Place;
use crate::storage::ScanSize;

/// The [weight](crate::node::replica::store::weight) of the most data that one repair message prefetches.
const REPAIR_WEIGHT: usize = 1_024;

impl Node {
    /// Returns whether a step for `input` is expected to find its data in memory. If not, the disk has started to load
    /// that data, and the driver should ask again when the load has ended. Changes nothing but the caches.
    pub fn prefetch(&mut self, input: &Input, env: &mut Env) -> bool {
        let is_outdated = || matches!(input, Input::Peer { from, .. } if self.cluster.is_outdated(*from));
        if !env.disk.is_cold() || self.halted || is_outdated() {
            return true;
        }
        let ctx = &mut self.shared.context(self.cluster.view(), self.cluster.placement(), env);
        let store = &mut self.at.replica.store;
        match input {
            Input::List { from, max, .. } => listing(from, Slot(SLOTS), *max, store, ctx),
            Input::Peer { message: Message::List { range, .. }, .. } => {
                listing(&range.from, range.to, range.max, store, ctx)
            }
            Input::Peer { from, message: Message::Exchange(asked) | Message::Tagged(_, asked) } => {
                exchange(from.node, asked, &self.at.repair.merkle.listings, store, ctx)
            }
            _ => input.key().is_none_or(|asked| key(asked, &mut self.at, ctx)),
        }
    }
}

fn key(key: &Bytes, at: &mut Mechanisms, ctx: &mut Context) -> bool {
    let store = &mut at.replica.store;
    let mut is_ready = !ctx.is_replica(key) || prefetch::keys([key], 1, store, ctx);
    for target in at.hints.targets_of(key) {
        is_ready &= prefetch::hint(target, key, store, ctx.disk);
    }
    is_ready
}

fn listing(from: &Place, to: Slot, max: u16, store: &mut Store, ctx: &mut Context) -> bool {
    let range = (keyspace::place(from), keyspace::slot_range(to).0);
    prefetch::range(range, ScanSize { entries: max.into(), bytes: names::READ_MAX }, store, ctx.disk)
}

fn exchange(
    from: NodeId,
    exchange: &Exchange,
    listings: &LeafListings,
    store: &mut Store,
    ctx: &mut Context,
) -> bool {
    let Some(placement) = ctx.placement else { return true };
    let (shared, limits) = (placement.shared(from, ctx.me()), &ctx.config.limits);
    let page = ScanSize { entries: limits.refetch_entries, bytes: limits.refetch_bytes };
    // A leaf's keys are scattered over its slot, so listing a leaf also reads the other leaves.
    let slots = ScanSize { entries: usize::MAX, ..prefetch::data_size(REPAIR_WEIGHT) };
    match exchange {
        Exchange::Leaves(leaves) => {
            let mut ranges = leaves.iter().map(|&(slot, _)| keyspace::slot_range(slot));
            store.engine.prefetch_scan(&mut ranges, (slots, ScanSize::default()), ctx.disk)
        }
        Exchange::Keys(Page { span, .. }) | Exchange::More(span) => listings.prefetch(from, span, store, ctx),
        Exchange::Want { keys, .. } => prefetch::keys(keys, REPAIR_WEIGHT, store, ctx),
        Exchange::Refetch { part, .. } => pages::prefetch_page(store, part, &shared, page, ctx.disk),
        Exchange::Transfer { part, wanted, .. } => {
            let (_, supplied) = pages::supplied(store, wanted.clone());
            let is_sent = |slot| slot < wanted.end && supplied(slot) && shared(slot);
            let page = ScanSize { bytes: throttle::page_bytes(from, ctx), ..page };
            pages::prefetch_page(store, part, &is_sent, page, ctx.disk)
        }
        _ => prefetch::keys(exchange.entries().iter().map(|(key, _)| key), usize::MAX, store, ctx),
    }
}
