//! [`Disputes`]: keeps the reads of a large, popular key cheap while a write is reaching its replicas.
//!
//! Every read that overlaps the write finds that the replicas differ. If each fetched a full copy and sent a repair,
//! that traffic would delay the next write, so the replicas would differ for longer and even more reads would join in.
//! The coordinator therefore recognises the fingerprints of states that it already has, and sends each repair once.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::recent::Recent;
use crate::base::time::Instant;
use crate::causal::siblings::Siblings;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::replica::Replica;
use crate::node::replica::fingerprint::fingerprint;
use crate::node::responses::prompt;

/// The minimum number of keys that are remembered. The maximum is twice as high.
const KEYS: usize = 4;
/// The number of states that are remembered for each key.
const STATES: usize = 4;

/// The large keys whose replicas have recently differed.
#[derive(Clone, Debug, Default, Hash)]
pub struct Disputes(Recent<Bytes, Dispute>);

#[derive(Clone, Debug, Default, Hash)]
struct Dispute {
    /// The latest states that reads have met, oldest first, each with its fingerprint.
    states: Vec<(Option<u128>, Arc<Siblings>)>,
    /// The latest repair for each replica.
    repairs: Vec<SentRepair>,
}

#[derive(Clone, Debug, Hash)]
struct SentRepair {
    to: NodeId,
    state: Arc<Siblings>,
    /// The time until which the repair may still be on its way.
    until: Instant,
}

impl Disputes {
    /// Remembers a state of a key whose replicas differ, unless the state is small.
    pub fn note(&mut self, key: &Bytes, state: &Arc<Siblings>, ctx: &Context) {
        if state.value_bytes() < ctx.config.limits.grouped_bytes {
            return;
        }
        let (mut dispute, print) = (self.0.remove(key).unwrap_or_default(), fingerprint(state));
        dispute.states.retain(|known| known.0 != print);
        dispute.states.push((print, state.clone()));
        dispute.states.drain(..dispute.states.len().saturating_sub(STATES));
        self.0.insert(key.clone(), dispute, KEYS);
    }

    /// Returns the state with the fingerprint `print`, if a recent read has met it or this node has stored it since.
    pub fn find(
        &mut self,
        key: &Bytes,
        print: Option<u128>,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<Arc<Siblings>> {
        let known = |disputes: &Disputes| {
            disputes.0.get(key)?.states.iter().find(|known| known.0 == print).map(|known| known.1.clone())
        };
        known(self).or_else(|| {
            self.0.get(key).filter(|_| ctx.is_replica(key))?;
            let own = replica.store.load(key, ctx.disk).ok()?;
            self.note(key, &Arc::new(own), ctx);
            known(self)
        })
    }

    /// Returns whether a repair that no quorum depends on has to be left out, because `to` has just been sent `state`.
    pub fn withholds(&self, key: &Bytes, state: &Arc<Siblings>, to: NodeId, ctx: &mut Context) -> bool {
        let is_same = |it: &SentRepair| it.to == to && ctx.now.mono < it.until && it.state.knows(state);
        let withholds = self.0.get(key).is_some_and(|dispute| dispute.repairs.iter().any(is_same));
        ctx.out.facts.extend(withholds.then_some(Fact::RepairWithheld));
        withholds
    }

    /// Records that `state` has been sent as a repair.
    pub fn note_repair(&mut self, key: &Bytes, state: &Arc<Siblings>, to: NodeId, ctx: &Context) {
        let Some(mut dispute) = self.0.remove(key) else { return };
        let until = ctx.now.mono + prompt(ctx.config.consistency.timeout);
        dispute.repairs.retain(|repair| repair.to != to && ctx.now.mono < repair.until);
        dispute.repairs.push(SentRepair { to, state: state.clone(), until });
        self.0.insert(key.clone(), dispute, KEYS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::WallTime;
    use crate::causal::dot::Write;
    use crate::node::testing::{Bench, written};

    /// Returns `count` successive states of a key. Each is large enough to be remembered.
    fn states(count: usize) -> Vec<Arc<Siblings>> {
        let (mut state, value) = (written("small"), Bytes::new(&[7; 4_096]));
        let actor = state.versions()[0].dot.actor;
        let next = |_| {
            state.put(Write { actor, above: 0, stamp: WallTime(1), id: None }, None, Some(value.clone()));
            Arc::new(state.clone())
        };
        (0..count).map(next).collect()
    }

    #[test]
    fn a_fingerprint_is_recognised_among_the_latest_states_and_the_own_copy() {
        let (mut bench, mut disputes, states) = (Bench::new(3), Disputes::default(), states(STATES + 3));
        let key = bench.key(true);
        bench.act(|replica, ctx| {
            states[..=STATES].iter().for_each(|state| disputes.note(&key, state, ctx));
            replica.merge(&key, &states[STATES + 1], ctx).expect("stored");
            let found = [1, STATES, 0, STATES + 1, STATES + 2].map(|at| {
                disputes.find(&key, fingerprint(&states[at]), replica, ctx).map(|found| found == states[at])
            });
            assert_eq!(found, [Some(true), Some(true), None, Some(true), None]);
        });
    }

    #[test]
    fn only_the_same_repair_of_a_large_key_is_withheld_and_only_for_a_while() {
        let (mut bench, mut disputes, states) = (Bench::new(3), Disputes::default(), states(2));
        let (small, large, to) = (Bytes::from("small"), Bytes::from("large"), NodeId(2));
        bench.act(|_, ctx| {
            disputes.note(&small, &Arc::new(written("value")), ctx);
            disputes.note(&large, &states[0], ctx);
            [&small, &large].into_iter().for_each(|key| disputes.note_repair(key, &states[0], to, ctx));
            let cases = [(&large, 0, to), (&large, 1, to), (&large, 0, NodeId(3)), (&small, 0, to)];
            let withheld = cases.map(|(key, at, to)| disputes.withholds(key, &states[at], to, ctx));
            assert_eq!(withheld, [true, false, false, false]);
            ctx.now.mono += prompt(ctx.config.consistency.timeout);
            assert!(!disputes.withholds(&large, &states[0], to, ctx));
        });
    }
}
