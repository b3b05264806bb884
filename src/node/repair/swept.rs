//! Keeps a transfer or a table repair from resurrecting keys whose tombstones have been swept.
//!
//! One source may still hold a deleted value, while another proves with its [`PageFloor`] that the value is gone. Their
//! pages arrive in any order:
//!
//! - If the value arrives first, or was on this node's own disk, [`purge`] removes it when the proof arrives.
//! - If the proof arrives first, [`SourceFloors`] remembers it, and the value is never stored.
//!
//! In both cases, the node merely merges the source's state for the key: an empty set with the source's floor. A table
//! repair collects all pages before it stores any, and then does the same with their [`Absences`].

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, Slot};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::causal::siblings::Siblings;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::replica::floor::Floor;
use crate::node::replica::store::StoreError;
use crate::node::replica::{Replica, pages};
use crate::repair::page_floor::PageFloor;
use crate::repair::refetch::{Content, Part, Place};
use crate::ring::slots::SlotSet;
use crate::ring::token::slot_of;
use crate::storage::OnDamage;

/// Returns what a source with the given `floor` can claim about its page. The recipient has `asked` for some slots, and
/// the page has the keys of the `listed` ones.
pub fn claim(page: &Content, mut asked: SlotSet, listed: &SlotSet, floor: &Floor) -> PageFloor {
    let covered = page.covered();
    page.unknown.iter().flat_map(Part::slots).for_each(|slot| asked.remove(slot));
    let slots = covered.slots().filter(|&slot| asked.contains(slot) && floor.of(slot) > 0);
    PageFloor::new(floor.series(), slots, |slot| listed.contains(slot))
}

/// Removes the local values that a page proves to be deleted. This node may have far more keys in the page's range than
/// the source has. The page is then cut short, which keeps the step short too.
pub fn purge(
    page: &mut Content,
    floor: &PageFloor,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<(), StoreError> {
    let (covered, mut budget) = (page.covered(), 2 * ctx.config.limits.refetch_entries);
    let parts: Vec<Part> = match replica.store.current_forest() {
        Some(forest) => {
            let slots = forest.slots_from(covered.from.0).take_while(|&slot| covered.touches(slot));
            slots.filter_map(|slot| Part::rest_of_slot((slot, Bytes::default())).within(&covered)).collect()
        }
        // The trees may omit keys, so they cannot show which slots are empty.
        None => [covered].into(),
    };
    let is_claimed = |part: &Part| part.slots().any(|slot| floor.proves_absence(slot));
    for part in parts.into_iter().filter(is_claimed) {
        let store = &mut replica.store;
        let keys = pages::keys(store, &part, OnDamage::SkipKeys, &mut budget, ctx.disk)
            .map_err(|_| StoreError::Damaged)?;
        // A table repair replaces corrupt keys, but a stale value would return once read errors pass.
        if pages::damaged(store, &part, ctx.disk).iter().any(is_claimed) && store.engine.may_pass(ctx.disk) {
            return Err(StoreError::Damaged);
        }
        for key in &keys {
            let slot = slot_of(key);
            let listed =
                page.entries.binary_search_by(|(other, _)| (slot_of(other), other).cmp(&(slot, key)));
            if listed.is_err()
                && floor.proves_absence(slot)
                && replica.store.look_at(key, ctx.disk, |held| held.has_data_before(floor.series))?
            {
                replica.merge(key, &Siblings::missing(floor.series), ctx)?;
                ctx.fact(Fact::SweptDropped);
            }
        }
        if let Some(last) = keys.last().filter(|_| budget == 0) {
            page.end_at((slot_of(last), [&last[..], &[0]].concat().into()));
            break;
        }
    }
    Ok(())
}

/// The claims that the sources have made about the pages that this node has stored in one pass.
#[derive(Clone, Debug, Default, Hash)]
pub struct SourceFloors(SortedMap<NodeId, SourceFloor>);

#[derive(Clone, Debug, Hash)]
struct SourceFloor {
    /// The lowest series that the source has claimed.
    series: u32,
    slots: SlotSet,
    /// The end of the source's last page.
    reached: Place,
}

impl SourceFloors {
    /// Records the claim for the next page from `node`, which has `covered` part of the keyspace.
    pub fn note(&mut self, node: NodeId, covered: &Part, floor: &PageFloor) {
        let new = || SourceFloor { series: u32::MAX, slots: SlotSet::default(), reached: Place::default() };
        let (source, (first, key), slots) =
            (self.0.entry(node).or_insert_with(new), &covered.from, covered.range());
        // A slot that spans several pages needs a claim on each of them.
        let is_unbroken = floor.covers(*first) && (key.is_empty() || source.slots.contains(*first));
        for run in floor.runs() {
            source.slots.insert_run(run.start.max(slots.start)..run.end.min(slots.end));
            source.series = source.series.min(floor.series);
        }
        if !is_unbroken {
            source.slots.remove(*first);
        }
        source.reached = covered.to.clone();
    }

    /// Returns the slots in `part` for which `node` has sent every write below `series`.
    pub fn proven(&self, node: NodeId, part: &Part, series: u32) -> impl Iterator<Item = Slot> {
        let source = self.0.get(&node).filter(|source| source.series >= series);
        source.into_iter().flat_map(|source| {
            part.slots().filter(|&slot| slot < source.reached.0 && source.slots.contains(slot))
        })
    }

    /// Returns `news` without the writes that an earlier page has proved to be deleted, or `None` if it has no such
    /// writes.
    #[expect(clippy::redundant_closure_for_method_calls, reason = "only a closure accepts every lifetime")]
    pub fn screen(
        &self,
        key: &Bytes,
        news: &Siblings,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<Option<Siblings>, StoreError> {
        let has_passed = |source: &&SourceFloor| {
            source.slots.contains(slot_of(key)) && (slot_of(key), key) < (source.reached.0, &source.reached.1)
        };
        let Some(series) = self.0.values().filter(has_passed).map(|source| source.series).max() else {
            return Ok(None);
        };
        // If that source had sent the key, this node would have it.
        if !news.has_data_before(series) || !replica.store.look_at(key, ctx.disk, |held| held.is_empty())? {
            return Ok(None);
        }
        ctx.fact(Fact::SweptDropped);
        Ok(Some(above(series, news)))
    }
}

/// Returns what is left of `siblings` once the writes below `series` are known to be deleted.
fn above(series: u32, siblings: &Siblings) -> Siblings {
    let mut left = Siblings::missing(series);
    left.join(siblings);
    left
}

/// The pages of a table repair that have come with a claim, each with its range and its keys. A repair can have
/// thousands of pages, so they are kept in ascending runs, about one per source.
#[derive(Clone, Debug, Default, Hash)]
pub struct Absences(Vec<Vec<(Part, PageFloor, SortedSet<Bytes>)>>);

impl Absences {
    pub fn note(&mut self, page: &Content, floor: PageFloor) {
        if !floor.runs().is_empty() {
            let new = (page.covered(), floor, page.entries.iter().map(|(key, _)| key.clone()).collect());
            match self.0.iter_mut().find(|run| run.last().is_some_and(|last| last.0.to <= new.0.from)) {
                Some(run) => run.push(new),
                None => self.0.push([new].into()),
            }
        }
    }

    /// Returns `found` without the writes that a page proves to be deleted, or `None` if it has no such writes.
    pub fn screen(&self, key: &Bytes, found: &Siblings) -> Option<Siblings> {
        let slot = slot_of(key);
        let place = (slot, key.clone());
        let pages = self.0.iter().filter_map(|run| run.get(run.partition_point(|page| page.0.to <= place)));
        let proofs = pages.filter(|(part, floor, keys)| {
            floor.proves_absence(slot) && !keys.contains(key) && part.contains(key)
        });
        let series = proofs.map(|(_, floor, _)| floor.series).max()?;
        found.has_data_before(series).then(|| above(series, found))
    }
}

#[cfg(test)]
mod tests {
    use alloc::sync::Arc;

    use super::*;
    use crate::node::repair::transfer::everything;
    use crate::node::testing::{Bench, written};

    const SOURCE: NodeId = NodeId(2);
    /// Keys that share a slot.
    const KEYS: [&str; 3] = ["{t}a", "{t}b", "{t}c"];

    fn page(part: Part, keys: &[&str]) -> Content {
        let entries = keys.iter().map(|&key| (key.into(), Arc::new(written("value")))).collect();
        Content { part, entries, unknown: Vec::new(), may_pass: false, next: None }
    }

    fn floor(is_listed: bool) -> PageFloor {
        PageFloor::new(2, everything().slots(), |_| is_listed)
    }

    /// Returns the keys that remain on a node that had all of them and may examine `2 * entries` keys per page.
    fn purged(page: &mut Content, floor: &PageFloor, entries: usize) -> Vec<&'static str> {
        let mut bench = Bench::new(3);
        bench.shared.config.limits.refetch_entries = entries;
        bench.act(|replica, ctx| {
            assert!(KEYS.iter().all(|&key| replica.merge(&key.into(), &written("value"), ctx).is_ok()));
            purge(page, floor, replica, ctx).expect("the disk works");
            KEYS.into_iter()
                .filter(|key| !replica.store.load(key.as_bytes(), ctx.disk).expect("intact").is_empty())
                .collect()
        })
    }

    #[test]
    fn a_key_goes_only_if_the_page_would_have_listed_it() {
        assert_eq!(purged(&mut page(everything(), &["{t}b"]), &floor(true), 9), ["{t}b"]);
        assert_eq!(purged(&mut page(everything(), &[]), &floor(false), 9), KEYS);
        assert_eq!(purged(&mut page(everything(), &[]), &PageFloor::default(), 9), KEYS);
        let mut short = Content { next: Some((slot_of(b"t"), "{t}b".into())), ..page(everything(), &[]) };
        assert_eq!(purged(&mut short, &floor(true), 9), KEYS[1..]);
    }

    #[test]
    fn a_long_purge_continues_with_the_next_page() {
        let mut page = page(everything(), &[]);
        assert_eq!(purged(&mut page, &floor(true), 1), ["{t}c"]);
        assert!(page.covered().contains(b"{t}b") && !page.covered().contains(b"{t}c"));
    }

    #[test]
    fn a_source_claims_only_intact_slots_under_its_floor() {
        let (mut asked, unknown) = (SlotSet::default(), [Part::rest_of_slot((Slot(2), "k".into()))].into());
        asked.insert_run(1..9);
        let (page, own) = (Content { unknown, ..page(everything(), &[]) }, Floor::new(2, (0..5).map(Slot)));
        assert_eq!(claim(&page, asked.clone(), &asked, &own).runs(), [1..2, 3..5]);
    }

    #[test]
    fn a_slot_is_proven_once_all_its_pages_have_had_a_claim() {
        let (slot, middle) = (slot_of(b"t"), (slot_of(b"t"), Bytes::from("{t}b")));
        let (head, tail) =
            (Part { to: middle.clone(), ..everything() }, Part { from: middle, ..everything() });
        for claims in [[true, true], [true, false], [false, true]] {
            let [first, second] =
                claims.map(|claims| if claims { floor(true) } else { PageFloor::default() });
            let mut floors = SourceFloors::default();
            floors.note(SOURCE, &head, &first);
            assert!(floors.proven(SOURCE, &head, 2).all(|proven| proven < slot));
            let screened = Bench::new(3).act(|replica, ctx| {
                KEYS.map(|key| floors.screen(&key.into(), &written("value"), replica, ctx))
            });
            assert_eq!(screened, [claims[0].then(|| Siblings::missing(2)), None, None].map(Ok));
            floors.note(SOURCE, &tail, &second);
            assert_eq!(floors.proven(SOURCE, &tail, 2).any(|proven| proven == slot), claims == [true, true]);
            assert_eq!(floors.proven(SOURCE, &tail, 3).next(), None);
        }
    }

    #[test]
    fn a_purge_does_not_skip_a_key_that_may_become_readable_again() {
        let mut bench = Bench::new(3);
        assert!(bench.act(|replica, ctx| replica.merge(&KEYS[0].into(), &written("value"), ctx).is_ok()));
        let table = bench.restart_without_table();
        let attempt = |bench: &mut Bench| {
            bench.act(|replica, ctx| purge(&mut page(everything(), &[]), &floor(true), replica, ctx))
        };
        assert_eq!(attempt(&mut bench), Err(StoreError::Damaged));
        bench.return_table(table);
        assert_eq!(attempt(&mut bench), Ok(()));
        assert!(bench.out.facts.contains(&Fact::SweptDropped), "the key is not in the trees yet");
    }

    #[test]
    fn a_repair_drops_only_the_values_that_a_page_with_a_claim_omits() {
        let mut absences = Absences::default();
        absences.note(&page(everything(), &[]), PageFloor::default());
        let short = Content { next: Some((slot_of(b"t"), "{t}c".into())), ..page(everything(), &["{t}b"]) };
        absences.note(&short, floor(true));
        assert_eq!(
            KEYS.map(|key| absences.screen(&key.into(), &written("value"))),
            [Some(Siblings::missing(2)), None, None]
        );
    }
}
