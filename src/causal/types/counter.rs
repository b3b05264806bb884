//! The counter type: a PN counter. Each actor keeps one part, which holds the sum of all the increments (positive or
//! negative) that the actor has applied. The counter's value is the sum of these parts.
//!
//! *Deletes.* A delete cannot simply drop the parts, because an actor that has not yet received the delete keeps
//! incrementing. The actor's next part carries its entire running total, and the delete does not cover that part. The
//! deleted count would then reappear (the anomaly of embedded counters described by Baquero, Almeida and Lerche, PaPoC
//! 2016). To prevent this, a delete records the total that each actor had reached, and the value includes only what
//! each actor has counted since then. After several deletes, only each actor's most recently recorded total
//! matters. [`cleared`](crate::causal::types::cleared) describes how the records are removed.
//!
//! *Retries.* A client that receives no reply retries its request, possibly through a different coordinator that has
//! not seen the first attempt. Two actors then apply the same increment. To detect such duplicates, each actor keeps
//! the request IDs of its most recent increments, and an increment applied by several actors counts towards the value
//! only once. On its next increment, the actor with the larger identifier subtracts the duplicate from its own total.
//! Until then, both actors keep the request ID. A concurrent delete records the total that still includes the
//! duplicate, which would subtract it a second time. The actor therefore keeps its latest *withdrawn* steps, and the
//! value adds back those that a delete has recorded.
//!
//! *Limits.* An actor keeps IDs only for its last [`RECENT_MAX`] increments, so there are still two cases in which a
//! retried increment can be double-counted. In the first, the original coordinator applies [`RECENT_MAX`] more
//! increments before the client retries, and the coordinator of the retry has not learned of the first attempt. In the
//! second, the increment is applied on both sides of a partition, and one of the two actors applies [`RECENT_MAX`] more
//! increments before the partition heals.

use alloc::vec::Vec;

use crate::base::id::RequestId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::causal::dot::{Actor, Dot};
use crate::causal::types::part::{Cleared, Counted, PartContent, RECENT_MAX, Step, TOTAL_MAX, TypedPart};

/// The number of withdrawn steps that an actor keeps for deletes that it has not received yet.
const WITHDRAWN_MAX: usize = 32;

/// A counter, assembled from its parts.
#[derive(Debug, Default)]
pub struct Counter<'a> {
    counted: SortedMap<Actor, (u64, &'a Counted)>,
    cleared: SortedMap<Actor, Cleared>,
}

impl<'a> Counter<'a> {
    /// Assembles a counter from `parts`, which must all belong to the same field. Ignores parts of other types.
    pub fn of(parts: impl Iterator<Item = &'a TypedPart>) -> Counter<'a> {
        let mut counter = Counter::default();
        for part in parts {
            match &part.content {
                PartContent::Counted(counted) => {
                    let (actor, upto) = (part.dot.actor, part.dot.counter);
                    let held = counter.counted.entry(actor).or_insert((upto, counted));
                    if held.0 < upto {
                        *held = (upto, counted);
                    }
                }
                PartContent::Cleared(all) => {
                    all.iter().for_each(|&cleared| counter.clear(cleared));
                    // Renumbering leaves such a record as it is, but gives the deleted parts new dots.
                    if !part.dot.is_sweepable() {
                        all.iter().for_each(|cleared| counter.clear(cleared.with_dot(Dot::renumbered)));
                    }
                }
                PartContent::Member(_) | PartContent::Assigned(_) | PartContent::Expires(_) => {}
            }
        }
        counter
    }

    fn clear(&mut self, cleared: Cleared) {
        let held = self.cleared.entry(cleared.actor).or_insert(cleared);
        if held.upto < cleared.upto {
            *held = cleared;
        }
    }

    /// Returns the value, or `None` if nothing has been counted since the last delete.
    pub fn value(&self) -> Option<i64> {
        self.added_to(0)
    }

    /// Returns the value plus `base`. Coordinators reject an increment that would overflow an `i64`. The sum of
    /// concurrent increments can still overflow, in which case the result saturates.
    pub fn added_to(&self, base: i64) -> Option<i64> {
        let live: Vec<(&Actor, &Counted)> = self.live().collect();
        if live.is_empty() {
            return None;
        }
        let sum: i128 = live.iter().map(|(actor, counted)| counted.total - self.cleared_total(actor)).sum();
        let twice = self.counted_twice();
        let returned = live.iter().flat_map(|(actor, counted)| {
            counted.recent.iter().filter(|step| self.is_subtracted_twice(actor, step))
        });
        let returned: i128 = returned.map(|step| i128::from(step.by)).sum();
        let value = (i128::from(base) + sum - twice + returned).clamp(i64::MIN.into(), i64::MAX.into());
        Some(i64::try_from(value).expect("clamped"))
    }

    /// Returns the part that `dot.actor` contributes after one more increment, or `None` if its total would overflow.
    pub fn count(&self, dot: Dot, by: i64, id: Option<RequestId>) -> Option<Counted> {
        let own = self.counted.get(&dot.actor);
        let mut next = own.map_or_else(Counted::default, |(_, counted)| (*counted).clone());
        // If the actor's part was deleted, the new part resumes from the total recorded by the delete.
        if own.is_none() {
            next.total = self.cleared_total(&dot.actor);
        }
        let elsewhere = self.counted_by_others(&dot.actor);
        next.total -= elsewhere.iter().map(|step| i128::from(step.by)).sum::<i128>();
        for step in next.recent.iter_mut().filter(|step| elsewhere.contains(step)) {
            *step = step.withdrawn(dot.counter);
        }
        next.total += i128::from(by);
        next.recent.extend(id.map(|id| Step { counter: dot.counter, id, by }));
        self.forget(&dot.actor, &mut next.recent);
        (-TOTAL_MAX..=TOTAL_MAX).contains(&next.total).then_some(next)
    }

    /// Returns the totals that must be recorded when this counter's increments are deleted, sorted by actor.
    pub fn cleared(&self) -> Vec<Cleared> {
        let totals = self.counted.iter();
        totals.map(|(&actor, &(upto, counted))| Cleared { actor, upto, total: counted.total }).collect()
    }

    /// Returns the actors that have incremented the counter since the last delete, with their increments.
    fn live(&self) -> impl Iterator<Item = (&Actor, &Counted)> {
        let since =
            |actor: &Actor, upto: u64| self.cleared.get(actor).is_none_or(|cleared| cleared.upto < upto);
        let live = self.counted.iter().filter(move |(actor, (upto, _))| since(actor, *upto));
        live.map(|(actor, (_, counted))| (actor, *counted))
    }

    fn cleared_total(&self, actor: &Actor) -> i128 {
        self.cleared.get(actor).map_or(0, |cleared| cleared.total)
    }

    /// Returns `actor`'s increments since the last delete, excluding those whose IDs are no longer stored.
    fn steps(&self, actor: &Actor) -> impl Iterator<Item = &Step> {
        let since = self.cleared.get(actor).map_or(0, |cleared| cleared.upto);
        let recent = self.counted.get(actor).map_or(&[][..], |(_, counted)| &counted.recent);
        recent.iter().filter(move |step| step.counter > since && step.withdrawn_at().is_none())
    }

    /// Returns whether the last delete recorded a total that includes `step`, and the actor withdrew the step later.
    fn is_subtracted_twice(&self, actor: &Actor, step: &Step) -> bool {
        let both = step.withdrawn_at().zip(self.cleared.get(actor));
        both.is_some_and(|(at, cleared)| (step.counter..at).contains(&cleared.upto))
    }

    /// Returns the increments by `actor` that were also applied by an actor with a smaller identifier. To avoid
    /// double-counting, `actor` must subtract them from its total.
    fn counted_by_others(&self, actor: &Actor) -> Vec<Step> {
        let smaller = || self.counted.keys().take_while(|&other| other < actor);
        let elsewhere =
            |step: &&Step| smaller().any(|other| self.steps(other).any(|twin| twin.id == step.id));
        self.steps(actor).filter(elsewhere).copied().collect()
    }

    /// Returns the sum of [`Counter::counted_by_others`] over all actors, without comparing each pair of steps.
    fn counted_twice(&self) -> i128 {
        if self.counted.len() < 2 {
            return 0;
        }
        let mut first = SortedMap::new();
        let steps = self.live().flat_map(|(actor, _)| self.steps(actor).map(move |step| (actor, step)));
        let repeated = steps.filter(|&(actor, step)| *first.entry(step.id).or_insert(actor) != actor);
        repeated.map(|(_, step)| i128::from(step.by)).sum()
    }

    /// Evicts the oldest IDs if there are more than [`RECENT_MAX`]. Keeps the IDs of increments that another actor also
    /// applied, and the withdrawn steps that affect the value, as long as there are at most `2 * RECENT_MAX` in total.
    fn forget(&self, actor: &Actor, recent: &mut Vec<Step>) {
        let others = self.counted.keys().filter(|&other| other != actor);
        let twins: SortedSet<_> = others.flat_map(|other| self.steps(other)).map(|twin| twin.id).collect();
        let twice = |step: &Step| twins.contains(&step.id);
        let withdrawn = recent.iter().filter_map(Step::withdrawn_at).count();
        // Duplicates stay until the other actor increments again, so they must not displace the IDs of new requests.
        let kept = recent.iter().filter(|&step| twice(step)).count();
        let room = (2 * RECENT_MAX).saturating_sub(kept + withdrawn.min(WITHDRAWN_MAX)).min(RECENT_MAX);
        let mut ids = (recent.len() - withdrawn - kept).saturating_sub(room);
        let mut withdrawn = withdrawn.saturating_sub(WITHDRAWN_MAX);
        recent.retain(|step| {
            let surplus = if step.withdrawn_at().is_some() { &mut withdrawn } else { &mut ids };
            let goes = *surplus > 0 && !twice(step) && !self.is_subtracted_twice(actor, step);
            *surplus -= usize::from(goes);
            !goes
        });
        let beyond = recent.len().saturating_sub(2 * RECENT_MAX);
        recent.drain(..beyond);
    }
}
