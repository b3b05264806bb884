//! The limits on what a write may leave under its key.

use crate::base::limits::{
    ACTORS_MERGED_MAX, SIBLINGS_BYTES_MAX, SIBLINGS_MAX, SIBLINGS_MERGED_BYTES_MAX, SIBLINGS_MERGED_MAX,
    siblings_bytes_max,
};
use crate::base::sorted::SortedSet;
use crate::causal::siblings::Siblings;
use crate::causal::types::part::{PartContent, TypedPart};
use crate::node::context::Context;
use crate::node::request::{Command, Rejection};

/// A key may exceed its size limit by this factor, because each of three replicas may have written the same data.
const COPIES: usize = 3;

/// What a write may leave behind even if that exceeds the limits. A key may be over them already, because another node
/// has a higher limit or because replicas have merged their data.
#[derive(Clone, Copy, Debug)]
pub struct Tolerance {
    bytes: usize,
    siblings: usize,
}

impl Tolerance {
    pub fn of_bytes(bytes: usize) -> Tolerance {
        Tolerance { bytes, siblings: SIBLINGS_MAX }
    }

    /// Returns the tolerance for applying `command` to a key that has `held` bytes.
    pub fn of(command: &Command, held: usize, ctx: &Context) -> Tolerance {
        // Like a delete, a removal or a new expiry time may make the key grow.
        if command.adds_no_data() {
            return Tolerance { bytes: SIBLINGS_MERGED_BYTES_MAX, siblings: SIBLINGS_MERGED_MAX };
        }
        if matches!(command, Command::Delete { .. }) {
            return Tolerance::of_bytes(held);
        }
        // Concurrent writes add up in a merge even if none of them enlarges the key, so the excess needs a cap.
        let most = COPIES * siblings_bytes_max(ctx.config.value_max as usize);
        Tolerance::of_bytes(held.min(most).min(SIBLINGS_BYTES_MAX))
    }
}

/// Rejects a result that mixes types, or exceeds both the per-key limits and what is `tolerated`.
pub fn check_bounds(siblings: &Siblings, tolerated: Tolerance, ctx: &Context) -> Result<(), Rejection> {
    if !siblings.parts().is_empty() {
        // Coordinators never mix types themselves. If the result has several types, a plain write has failed to replace
        // all parts of the key.
        let holds = siblings.holds_all();
        if holds.len() > 1 {
            return Err(Rejection::Type { holds: *holds.last().expect("there are several types") });
        }
    }
    if siblings.versions().len() > tolerated.siblings {
        return Err(Rejection::Siblings { max: SIBLINGS_MAX as u32 });
    }
    let max = siblings_bytes_max(ctx.config.value_max as usize);
    if siblings.value_bytes() > max.max(tolerated.bytes) && !fits(siblings, max) {
        return Err(Rejection::Large { max: max as u32 });
    }
    if siblings.clock().is_valid() {
        Ok(())
    } else {
        Err(Rejection::Actors { max: ACTORS_MERGED_MAX as u32 })
    }
}

/// Returns whether a key is within the size limit `max`. The record of a deleted counter is larger than the counter was
/// and stays until a sweep. Only counters lead to further records, so a key without any need not count its records.
/// An expiry time never counts, because clients cannot allow for it: removing one leaves a part too.
fn fits(siblings: &Siblings, max: usize) -> bool {
    let (bytes, parts) = (siblings.value_bytes(), siblings.parts());
    let has_counters = parts.iter().any(|part| matches!(part.content, PartContent::Counted(_)));
    let uncounted = parts.iter().filter(|part| !part.is_typed() || !has_counters && part.is_record());
    let free: usize = uncounted.map(TypedPart::weight).sum();
    let room = max + (bookkeeping(parts) - free).min((COPIES - 1) * max);
    bytes - free <= room.min(SIBLINGS_BYTES_MAX) && bytes <= SIBLINGS_MERGED_BYTES_MAX
}

/// Returns the weight of the parts that have room of their own: records, expiry times, and an element's parts beyond
/// its first. Otherwise, a deleted hash of counters would block its key until a sweep, and a large one could not fail
/// over. Likewise, a set would be full at a third of its limit if three coordinators added the same members at once.
fn bookkeeping(parts: &[TypedPart]) -> usize {
    let mut elements = SortedSet::new();
    let extra = parts.iter().filter(|part| match &part.content {
        PartContent::Cleared(_) | PartContent::Expires(_) => true,
        PartContent::Counted(_) | PartContent::Assigned(_) => !elements.insert((&part.field, None)),
        PartContent::Member(member) => !elements.insert((&part.field, Some(member))),
    });
    extra.map(TypedPart::weight).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::types::edit::{Edit, Update};
    use crate::node::testing::Bench;

    #[test]
    fn only_a_removal_may_keep_more_than_three_times_the_size_limit() {
        let edit = |update| Command::Edit { edits: [Edit { field: Some("field".into()), update }].into() };
        Bench::new(3).act(|_, ctx| {
            let max = siblings_bytes_max(ctx.config.value_max as usize);
            let tolerated = |update, held| Tolerance::of(&edit(update), held, ctx).bytes;
            assert_eq!([max + 1, 4 * max].map(|held| tolerated(Update::Count(1), held)), [max + 1, 3 * max]);
            assert!(tolerated(Update::Clear, 4 * max) >= 4 * max);
        });
    }
}
