//! Chooses the [pins](super::pins) that keep a layout change from moving more data than it must.
//!
//! The ring decides how many slots each member holds. For a join or a leave, it also moves the fewest slots. Other
//! changes would make some members fetch slots while they give up others. Such a member *trades* with a partner: it
//! keeps a slot that the partner would have held, and the partner holds a slot that the member would have fetched.
//! Trades change neither the members' loads nor the number of zones per slot.
//!
//! Before any trade, pins also correct the slots with too many replicas [in one zone](Spread::surviving_a_zone).
//!
//! Each change starts again from the ring and stops trading just short of the minimum, so old pins gradually disappear.
//! Only the proposer of a layout runs this code, so a later version may choose its pins differently.

use core::ops::Range;

use alloc::vec;
use alloc::vec::Vec;

use crate::base::id::{NodeId, Slot};
use crate::base::limits::{PerReplica, SLOTS};
use crate::base::sorted::{OrderBy, SortedMap};
use crate::ring::layout::Layout;
use crate::ring::owners::Owners;
use crate::ring::pins::{Pin, Pins};
use crate::ring::placement::Placement;
use crate::ring::spread::{CAPPED_WIDTH_MIN, Spread};

mod cycles;

/// The needless moves that a change may make to avoid pins, as a percentage of the necessary ones.
const SLACK_PERCENT: usize = 5;
/// Bounds the planning time.
const ROUNDS_MAX: usize = 12;
/// Larger clusters trade only in pairs, because the search for longer cycles looks at every pair of members.
const CYCLE_MEMBERS_MAX: usize = 64;

/// Chooses the pins of `next`, a valid layout that is about to follow those of `placement`.
pub fn pinned(mut next: Layout, placement: &Placement, usable: impl Fn(NodeId) -> bool) -> Layout {
    next.pins = Pins::default();
    let inherited = placement.history().layouts().iter().rev().find_map(|earlier| inherited(earlier, &next));
    next.pins = inherited.unwrap_or_else(|| {
        // A change waits for each member that gains or loses a slot, so a needless move could stall it.
        // The copies of a dead member that leaves must not wait for such moves either.
        let slack_percent =
            if placement.layout().nodes().chain(next.nodes()).all(usable) { SLACK_PERCENT } else { 0 };
        // The replicas under any later layout may not have received the data yet.
        let mut market = Market::new(placement.oldest(), &Owners::of(&next), slack_percent);
        market.trade();
        market.pins()
    });
    next
}

/// Chooses the pins of a cluster's first layout.
pub fn pinned_first(mut first: Layout) -> Layout {
    if first.copies() >= CAPPED_WIDTH_MIN {
        let ring = Owners::of(&first);
        first.pins = Market::new(&ring, &ring, 0).pins();
    }
    first
}

/// Returns the pins of `earlier` if `next` has the same ring. A replacement thus gets exactly the slots of its
/// predecessor, and an abort returns every slot to the replicas that still have it.
fn inherited(earlier: &Layout, next: &Layout) -> Option<Pins> {
    if (earlier.copies(), earlier.members().len()) != (next.copies(), next.members().len()) {
        return None;
    }
    let seats: SortedMap<NodeId, usize> = next.members().iter().map(|member| member.seat).zip(0..).collect();
    let heirs: Vec<usize> =
        earlier.members().iter().map(|member| seats.get(&member.seat).copied()).collect::<Option<_>>()?;
    let in_order = || heirs.iter().map(|&heir| &next.members()[heir]);
    let is_same = in_order().zip(earlier.members()).all(|(heir, member)| heir.capacity == member.capacity)
        && Spread::new(in_order().map(|heir| &heir.site), next.copies()) == earlier.spread();
    let translated = |pin: &Pin| Pin {
        slots: pin.slots.clone(),
        members: pin.members.iter().map(|&member| heirs[member as usize] as u32).collect(),
    };
    is_same.then(|| earlier.pins.all().iter().map(translated).collect())
}

/// Consecutive slots that have the same replicas. A member is identified by its index in the next layout.
#[derive(Clone)]
struct Lot {
    slots: Range<u16>,
    /// The members that hold the slots now.
    old: PerReplica<u32>,
    /// The members that the ring chooses.
    ring: PerReplica<u32>,
    /// The members that will hold the slots.
    new: PerReplica<u32>,
}

/// Returns the members that are in `one` but not in `other`.
fn except<'a>(one: &'a [u32], other: &'a [u32]) -> impl Iterator<Item = u32> {
    one.iter().copied().filter(|member| !other.contains(member))
}

impl Lot {
    /// Returns how many fewer moves each slot needs if `to` replaces `from`.
    fn saving(&self, from: u32, to: u32) -> i8 {
        i8::from(self.old.contains(&to)) - i8::from(self.old.contains(&from))
    }

    fn replaced(&self, from: u32, to: u32) -> PerReplica<u32> {
        self.new.iter().map(|&member| if member == from { to } else { member }).collect()
    }
}

/// The lots that a member would fetch and those that it would give up, by index.
#[derive(Clone, Default)]
struct Turnover {
    gained: Vec<usize>,
    lost: Vec<usize>,
}

/// One side of a trade: `to` replaces `from` in some of the `lots`, which avoids `saving` moves per slot.
#[derive(Clone, Copy)]
struct Leg<'a> {
    lots: &'a [usize],
    from: u32,
    to: u32,
    saving: i8,
}

struct Market {
    lots: Vec<Lot>,
    spread: Spread,
    members: usize,
    /// The number of copies of slots that the change would make.
    moved: usize,
    /// The number of copies at which trading stops.
    goal: usize,
}

impl Market {
    fn new(before: &Owners, ring: &Owners, slack_percent: usize) -> Market {
        let members = ring.layout().members();
        let indexes = |owners: &Owners, slot| -> PerReplica<u32> {
            let index = |node| members.binary_search_by_key(node, |member| member.node).ok();
            owners.replicas(Slot(slot)).iter().filter_map(index).map(|index| index as u32).collect()
        };
        let mut borders = [before.boundaries(), ring.boundaries(), &[SLOTS]].concat();
        borders.order();
        borders.dedup();
        let spread = ring.layout().spread().surviving_a_zone();
        let corrected = ring.under(&spread);
        let lot = |pair: &[u16]| {
            let (old, ring) = (indexes(before, pair[0]), indexes(ring, pair[0]));
            let new = if spread.allows(&ring) { ring.clone() } else { corrected(Slot(pair[0])) };
            Lot { slots: pair[0]..pair[1], old, new, ring }
        };
        let lots = borders.windows(2).map(lot).collect();
        drop(corrected);
        let market = Market { lots, spread, members: members.len(), moved: 0, goal: 0 };
        let (mut moved, mut necessary) = (0, 0);
        for Turnover { gained, lost } in market.turnovers() {
            moved += market.size(&gained);
            necessary += market.size(&gained).saturating_sub(market.size(&lost));
        }
        Market { moved, goal: necessary * (100 + slack_percent) / 100, ..market }
    }

    fn size(&self, lots: &[usize]) -> usize {
        lots.iter().map(|&lot| self.lots[lot].slots.len()).sum()
    }

    fn turnovers(&self) -> Vec<Turnover> {
        let mut turnovers = vec![Turnover::default(); self.members];
        for (index, lot) in self.lots.iter().enumerate() {
            except(&lot.new, &lot.old).for_each(|member| turnovers[member as usize].gained.push(index));
            except(&lot.old, &lot.new).for_each(|member| turnovers[member as usize].lost.push(index));
        }
        turnovers
    }

    fn trade(&mut self) {
        for _ in 0..ROUNDS_MAX {
            if self.moved <= self.goal {
                return;
            }
            let before = self.moved;
            // The trades that save the most go first, because the others compete for the same lots.
            [(1, 1), (1, 0), (0, 1)].into_iter().for_each(|savings| self.trade_in_pairs(savings));
            // Cycles are slow to find, so they wait until pairs save less than one percent.
            if (before - self.moved) * 100 < before && self.members <= CYCLE_MEMBERS_MAX {
                self.trade_in_cycles();
            }
            if self.moved == before {
                return;
            }
        }
    }

    /// Groups `lots` by the members that will hold them.
    fn by_holder(&self, lots: &[usize]) -> SortedMap<u32, Vec<usize>> {
        let mut groups: SortedMap<u32, Vec<usize>> = SortedMap::new();
        for &lot in lots {
            self.lots[lot].new.iter().for_each(|&holder| groups.entry(holder).or_default().push(lot));
        }
        groups
    }

    /// Makes the trades with the given savings in the lots that a member keeps and in those that it passes on.
    fn trade_in_pairs(&mut self, (kept, passed): (i8, i8)) {
        for (member, own) in (0..).zip(self.turnovers()).filter(|(_, own)| !own.gained.is_empty()) {
            for (partner, lost) in self.by_holder(&own.lost) {
                self.settle(&[
                    Leg { lots: &lost, from: partner, to: member, saving: kept },
                    Leg { lots: &own.gained, from: member, to: partner, saving: passed },
                ]);
            }
        }
    }

    /// Makes the trades that need more than two members.
    fn trade_in_cycles(&mut self) {
        let held = self.by_holder(&Vec::from_iter(0..self.lots.len()));
        let mut savings = vec![vec![None; self.members]; self.members];
        for (lot, &from) in self.lots.iter().flat_map(|lot| lot.new.iter().map(move |from| (lot, from))) {
            for (to, best) in (0..).zip(&mut savings[from as usize]) {
                let saving = Some(lot.saving(from, to));
                if saving > *best && self.spread.allows(&lot.replaced(from, to)) {
                    *best = saving;
                }
            }
        }
        while self.moved > self.goal
            && let Some(cycle) = cycles::profitable(&savings)
        {
            let leg = |&(from, to): &(usize, usize)| {
                let saving = savings[from][to].expect("a cycle consists of edges");
                Leg { lots: &held[&(from as u32)], from: from as u32, to: to as u32, saving }
            };
            let (from, to) = cycle[self.settle(&Vec::from_iter(cycle.iter().map(leg)))];
            savings[from][to] = None;
        }
    }

    /// Trades the same number of slots on each of the `legs`, which form a cycle that saves moves. Returns the index of
    /// the leg that had the fewest slots to offer.
    fn settle(&mut self, legs: &[Leg]) -> usize {
        let saving = legs.iter().map(|leg| isize::from(leg.saving)).sum::<isize>().unsigned_abs();
        let mut count = self.moved.saturating_sub(self.goal).div_ceil(saving);
        let (mut offers, mut scarcest) = (Vec::new(), 0);
        for (at, &leg) in legs.iter().enumerate() {
            offers.push(self.offer(leg, count, &offers));
            (count, scarcest) = (count, scarcest).min((self.size(&offers[at]), at));
        }
        for (&leg, lots) in legs.iter().zip(&offers) {
            self.hand_over(Leg { lots, ..leg }, count);
        }
        self.moved -= count * saving;
        scarcest
    }

    /// Returns the first lots that suit a leg, up to `wanted` slots. A lot that is `taken` by another leg does not,
    /// because two replacements that are each allowed may not be allowed together.
    fn offer(&self, Leg { lots, from, to, saving }: Leg, wanted: usize, taken: &[Vec<usize>]) -> Vec<usize> {
        let (mut offered, mut count) = (Vec::new(), 0);
        for &index in lots {
            if count >= wanted {
                break;
            }
            let lot = &self.lots[index];
            if lot.saving(from, to) == saving
                && lot.new.contains(&from)
                && self.spread.allows(&lot.replaced(from, to))
                && taken.iter().all(|lots| lots.binary_search(&index).is_err())
            {
                offered.push(index);
                count += lot.slots.len();
            }
        }
        offered
    }

    /// Carries out a leg for its first `count` slots.
    fn hand_over(&mut self, Leg { lots, from, to, .. }: Leg, mut count: usize) {
        for &index in lots {
            let lot = &mut self.lots[index];
            let (new, taken) = (lot.replaced(from, to), count.min(lot.slots.len()));
            count -= taken;
            if taken == lot.slots.len() {
                lot.new = new;
            } else if taken > 0 {
                let front =
                    Lot { slots: lot.slots.start..lot.slots.start + taken as u16, new, ..lot.clone() };
                lot.slots.start = front.slots.end;
                self.lots.push(front);
            }
        }
    }

    fn pins(mut self) -> Pins {
        self.lots.retain(|lot| except(&lot.new, &lot.ring).next().is_some());
        self.lots.order_by_key(|lot| lot.slots.start);
        self.lots
            .into_iter()
            .map(|lot| Pin { slots: lot.slots, members: lot.new.into_iter().collect() })
            .collect()
    }
}
