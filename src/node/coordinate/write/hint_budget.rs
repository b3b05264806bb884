//! [`HintBudget`]: keeps a long outage of one replica from using up the stand-ins' space.
//!
//! A stand-in never drops a hint that it has acknowledged. While only one replica is down, most writes reach their
//! quorum without that hint. If such hints filled every stand-in, writes would fail as soon as a second replica did.

use crate::base::checksum::state_hash;
use crate::base::id::NodeId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::node::context::Context;
use crate::node::coordinate::seats::only_dead_replica;
use crate::node::coordinate::write::state::WriteOp;
use crate::node::limits::Limits;
use crate::repair::hint::weight_of;

/// The approximate size of a stored hint without its key and values, in bytes.
const OVERHEAD: usize = 96;

/// The hints that this node has asked stand-ins to acknowledge although its writes did not need them.
#[derive(Clone, Debug, Default, Hash)]
pub struct HintBudget {
    /// The [`cost`] of each hint, by the hash of its key. An overwrite merges into the existing hint.
    sizes: SortedMap<u64, usize>,
    spent: usize,
    targets: SortedSet<NodeId>,
}

impl HintBudget {
    /// Charges `write` to the budget if it needs no stand-in. Returns true if it does not fit, in which case it must
    /// leave only an optional hint. The budgets of all members add up to half of one node's space.
    pub fn declines(&mut self, write: &WriteOp, ctx: &Context) -> bool {
        let Some(placement) = ctx.placement else { return false };
        let dead = only_dead_replica(placement, write.slot, ctx);
        let Some(target) = dead.filter(|&dead| write.tally.can_spare(dead)) else { return false };
        self.targets.insert(target);
        let budget = ctx.config.limits.hints_bytes_max / (2 * placement.layout().members().len()).max(1);
        !self.charge(
            state_hash(&write.key),
            cost(&write.key, write.siblings.value_bytes(), &ctx.config.limits),
            budget,
        )
    }

    fn charge(&mut self, key: u64, size: usize, budget: usize) -> bool {
        let spent = self.spent - self.sizes.get(&key).unwrap_or(&0) + size;
        if spent <= budget {
            self.sizes.insert(key, size);
            self.spent = spent;
        }
        spent <= budget
    }

    /// Restores the budget once the hints have been delivered.
    pub fn refill(&mut self, ctx: &Context) {
        let has_hints = |&target: &NodeId| ctx.awaits_hints(target);
        if !self.targets.is_empty() && !self.targets.iter().any(has_hints) {
            *self = HintBudget::default();
        }
    }
}

/// Returns the space that a hint uses up, in bytes. A small hint takes a larger share of `hints_max` than of
/// `hints_bytes_max`, and is charged for that share, so that one budget covers both limits.
fn cost(key: &[u8], value_bytes: usize, limits: &Limits) -> usize {
    let least = limits.hints_bytes_max.div_ceil(limits.hints_max.max(1)).saturating_mul(weight_of(key));
    least.max(key.len() + value_bytes + OVERHEAD)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::gossip::Accusation;
    use crate::node::testing::{Bench, gossip};

    #[test]
    fn a_hint_costs_its_share_of_the_tighter_limit() {
        let limits = Limits { hints_bytes_max: 10_000, hints_max: 10, ..Limits::default() };
        assert_eq!([1, 2_000].map(|bytes| cost(b"k", bytes, &limits)), [1_000, 2_001 + OVERHEAD]);
    }

    #[test]
    fn an_overwrite_costs_only_its_growth_and_delivery_restores_the_budget() {
        let mut budget = HintBudget::default();
        let charges = [(1, 60), (1, 60), (2, 50), (2, 40), (1, 61), (1, 60)];
        assert_eq!(
            charges.map(|(key, size)| budget.charge(key, size, 100)),
            [true, true, false, true, false, true]
        );
        budget.targets.insert(NodeId(2));
        Bench::new(3).act(|_, ctx| budget.refill(ctx));
        assert!(budget.charge(3, 100, 100));
    }

    #[test]
    fn the_hints_of_a_dead_former_member_do_not_tie_up_the_budget() {
        let (mut bench, mut budget, former) = (Bench::new(3), HintBudget::default(), NodeId(4));
        (budget.spent, budget.targets) = (100, [NodeId(2)].into_iter().collect());
        let mut news = gossip(4, 1, Default::default());
        news.sender.keeps_for = [NodeId(2)].into();
        bench.view.merge(former, &news, bench.now.mono);
        bench.act(|_, ctx| budget.refill(ctx));
        assert_eq!(budget.spent, 100);
        for observer in [2, 3] {
            let mut report = gossip(observer, 2, Default::default());
            report.accusations.push(Accusation {
                accused: former,
                generation: news.sender.card.generation,
                heartbeat: 1,
            });
            bench.view.merge(NodeId(observer), &report, bench.now.mono);
        }
        assert!(bench.view.is_down(former));
        bench.act(|_, ctx| budget.refill(ctx));
        assert_eq!(budget.spent, 0);
    }
}
