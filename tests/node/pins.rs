//! Layout changes move hardly more slots than they must.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use kvsim::base::codec;
use kvsim::base::id::{NodeId, Slot, Zone};
use kvsim::base::limits::SLOTS;
use kvsim::ring::history::History;
use kvsim::ring::layout::{Layout, LayoutError, Member};
use kvsim::ring::owners::Owners;
use kvsim::ring::pins::{Pin, Pins};
use kvsim::ring::placement::Placement;
use kvsim::ring::trades::{pinned, pinned_first};

use crate::optimum;

fn member(node: u64, zone: u64, capacity: u16) -> Member {
    Member::new(NodeId(node), Zone(format!("z{zone}").into()), capacity, 0)
}

fn changed(layout: &Layout, n: u8, members: Vec<Member>) -> Layout {
    pinned(layout.next(n, members, Vec::new()).expect("a valid layout"), &Placement::of(layout), |_| true)
}

/// Returns the first slot and the length of each run in which none of the `owners` changes the replicas.
fn runs(owners: &[&Owners]) -> Vec<(Slot, i64)> {
    let mut borders: Vec<u16> =
        owners.iter().flat_map(|it| it.boundaries()).copied().chain([SLOTS]).collect();
    borders.sort();
    borders.dedup();
    borders.windows(2).map(|pair| (Slot(pair[0]), (pair[1] - pair[0]).into())).collect()
}

fn loads(owners: &Owners) -> BTreeMap<NodeId, i64> {
    let mut loads = BTreeMap::new();
    for (slot, count) in runs(&[owners]) {
        owners.replicas(slot).iter().for_each(|&node| *loads.entry(node).or_default() += count);
    }
    loads
}

fn moved(before: &Owners, after: &Owners) -> i64 {
    let gains =
        |slot| after.replicas(slot).iter().filter(|node| !before.replicas(slot).contains(node)).count();
    runs(&[before, after]).into_iter().map(|(slot, count)| count * gains(slot) as i64).sum()
}

fn unpinned(layout: &Layout) -> Owners {
    let mut layout = layout.clone();
    layout.pins = Pins::default();
    Owners::of(&layout)
}

/// Returns how many copies of slots a change makes, and the fewest that lead to the loads of the ring.
fn moved_and_least(before: &Layout, next: &Layout) -> (i64, i64) {
    let (before, after, mut held) = (Owners::of(before), Owners::of(next), BTreeMap::new());
    assert_eq!(loads(&after), loads(&unpinned(next)), "pins must not change any member's load");
    for (slot, count) in runs(&[&before]) {
        let mut replicas = before.replicas(slot).to_vec();
        replicas.sort();
        *held.entry(replicas).or_default() += count;
    }
    (moved(&before, &after), optimum::least(&held, next, &loads(&after)))
}

/// A cluster that undergoes random changes, each of up to three edits.
struct Evolution {
    rng: ChaCha8Rng,
    zones: u64,
    shares_hosts: bool,
    /// The cluster stays between half this size and this size.
    size: usize,
}

impl Evolution {
    fn begin(seed: u64, size: usize) -> (Evolution, Layout) {
        let rng = ChaCha8Rng::seed_from_u64(seed);
        let mut evolution = Evolution { rng, zones: 1 + seed % 4, shares_hosts: seed % 3 == 2, size };
        let members = (1..size).map(|_| evolution.newcomer()).collect();
        (evolution, Layout::new(1, 3, members).expect("a valid layout"))
    }

    fn newcomer(&mut self) -> Member {
        let rng = &mut self.rng;
        let mut member = member(rng.random(), rng.random_range(0..self.zones), rng.random_range(1..=2));
        member.site.host =
            self.shares_hosts.then(|| format!("h{}", rng.random_range(0..self.size / 2)).into());
        member
    }

    fn next(&mut self, layout: &Layout) -> Layout {
        let (mut n, mut members) = (layout.n, layout.members().to_vec());
        for _ in 0..self.rng.random_range(1..=3) {
            let (at, new) = (self.rng.random_range(0..members.len()), self.newcomer());
            match self.rng.random_range(0..8) {
                0 | 1 if members.len() < self.size => members.push(new),
                2 | 3 if members.len() > self.size / 2 => drop(members.remove(at)),
                4 => members[at].node = new.node,
                5 => members[at].site = new.site,
                6 => n = self.rng.random_range(2..=4),
                _ => members[at].capacity = 3 - members[at].capacity,
            }
        }
        changed(layout, n, members)
    }
}

/// Returns the moved and the fewest copies for each change of a cluster, and the size of its pins in bytes.
fn evolve(seed: u64, size: usize, changes: usize) -> Vec<(i64, i64, usize)> {
    let (mut evolution, mut layout) = Evolution::begin(seed, size);
    let change = |_| {
        let next = evolution.next(&layout);
        let (moved, least) = moved_and_least(&layout, &next);
        assert!(moved >= least, "the optimum is wrong");
        layout = next;
        (moved, least, codec::encode(&layout.pins).len())
    };
    (0..changes).map(change).collect()
}

#[test]
fn random_changes_move_at_most_a_tenth_more_than_they_must() {
    for seed in 0..6 {
        for (moved, least, _) in evolve(seed, 6, 8) {
            assert!(moved * 10 <= least * 11, "seed {seed}: {moved} copies instead of {least}");
        }
    }
}

#[test]
#[ignore = "prints the manual's figures: run `just bench-placement`"]
fn survey() {
    for (size, clusters) in [(6, 48), (10, 48), (16, 6)] {
        let all: Vec<_> = (100..100 + clusters).flat_map(|seed| evolve(seed, size, 40)).collect();
        let (moved, least, bytes) =
            all.iter().fold((0, 0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1, it.2.max(sum.2)));
        let over: Vec<_> = all.iter().map(|it| (it.0, it.1)).filter(|it| it.0 * 10 > it.1 * 11).collect();
        println!(
            "up to {size} members, {} changes: {moved} copies, of which {least} were necessary",
            all.len()
        );
        println!("    over a tenth too many: {over:?}; at most {bytes} bytes of pins");
    }
    for size in [10, 64, 200, 1000] {
        let (mut slowest, mut bytes) = (0, 0);
        for seed in 0..4 {
            let (mut evolution, mut layout) = Evolution::begin(seed, size);
            for _ in 0..40 {
                let began = std::time::Instant::now();
                layout = evolution.next(&layout);
                slowest = began.elapsed().as_millis().max(slowest);
                bytes = codec::encode(&layout.pins).len().max(bytes);
            }
        }
        println!("up to {size} members, 160 changes: at most {slowest} ms and {bytes} bytes of pins");
    }
}

/// Returns a layout of nine members.
fn nine(zones: u64) -> Layout {
    Layout::new(1, 3, (1..=9).map(|node| member(node, node % zones, 1)).collect()).expect("a valid layout")
}

fn edited(layout: &Layout, removed: &[u64], added: Vec<Member>) -> Vec<Member> {
    layout.members().iter().filter(|member| !removed.contains(&member.node.0)).cloned().chain(added).collect()
}

/// The manual quotes these figures. They are percentages of the optimum, rounded up, without and with pins, for one
/// zone and for three.
#[test]
fn only_changes_that_the_ring_handles_badly_need_pins() {
    let mut improved = Vec::new();
    for zones in [1, 3] {
        let (before, node) = (nine(zones), |node, capacity| member(node, node % zones, capacity));
        let heir = Member { seat: NodeId(1), ..node(10, 1) };
        let changes = [
            ("a join", 3, vec![], vec![node(10, 1)]),
            ("three joins", 3, vec![], (10..=12).map(|id| node(id, 1)).collect()),
            ("a leave", 3, vec![1], vec![]),
            ("three leaves", 3, vec![1, 2, 3], vec![]),
            ("a replacement", 3, vec![1], vec![heir.clone()]),
            ("a higher capacity", 3, vec![1], vec![node(1, 2)]),
            ("a higher N", 4, vec![], vec![]),
            ("a lower N", 2, vec![], vec![]),
            ("a new zone", 3, vec![1], vec![member(1, 7, 1)]),
            ("another zone", 3, vec![1], vec![member(1, 2, 1)]),
            ("a replacement, a join and a higher N", 4, vec![1], vec![heir, node(11, 1)]),
            ("a leave and a higher capacity", 3, vec![1, 4], vec![node(4, 2)]),
        ];
        for (name, n, removed, added) in changes {
            let next = changed(&before, n, edited(&before, &removed, added));
            let (with, least) = moved_and_least(&before, &next);
            if next.pins.all().is_empty() {
                assert_eq!(with, least, "{name} in {zones} zones");
            } else {
                let without = moved(&Owners::of(&before), &unpinned(&next));
                improved.push((name, zones, [without, with].map(|moved| (100 * moved + least - 1) / least)));
            }
        }
    }
    let expected = [
        ("a leave and a higher capacity", 1, [133, 103]),
        ("another zone", 3, [128, 105]),
        ("a replacement, a join and a higher N", 3, [111, 105]),
        ("a leave and a higher capacity", 3, [129, 105]),
    ];
    assert_eq!(improved, expected);
}

/// Returns the most replicas of any slot in one zone.
fn most_in_a_zone(layout: &Layout) -> Option<usize> {
    let (owners, mut counts) = (Owners::of(layout), BTreeMap::new());
    for (slot, _) in runs(&[&owners]) {
        for member in owners.replicas(slot).iter().filter_map(|&node| layout.member(node)) {
            *counts.entry((slot, &member.site.zone)).or_default() += 1;
        }
    }
    counts.into_values().max()
}

#[test]
fn a_majority_of_five_replicas_survives_any_zone_if_there_are_enough_hosts() {
    let ring = Layout::new(1, 5, nine(3).members().to_vec()).expect("a valid layout");
    let (founded, raised) = (pinned_first(ring.clone()), changed(&nine(3), 5, ring.members().to_vec()));
    let mixed = changed(&raised, 5, edited(&raised, &[1, 4], vec![member(4, 0, 2)]));
    let lopsided = changed(&mixed, 5, edited(&mixed, &[2, 5], Vec::new()));
    assert_eq!([&ring, &founded, &raised, &mixed, &lopsided].map(most_in_a_zone), [3, 2, 2, 2, 3].map(Some));
    assert_eq!(moved(&Owners::of(&nine(3)), &Owners::of(&raised)), 2 * i64::from(SLOTS));
}

#[test]
fn two_zones_share_five_or_more_replicas_as_evenly_as_their_hosts_allow() {
    let raised = |n, members| most_in_a_zone(&changed(&nine(2), n, members));
    assert_eq!([5, 6, 7].map(|n| raised(n, nine(2).members().to_vec())), [3, 3, 4].map(Some));
    assert_eq!(raised(6, edited(&nine(2), &[2, 4], Vec::new())), Some(4));
}

fn with_pins() -> Layout {
    changed(&nine(3), 3, edited(&nine(3), &[1], vec![member(1, 2, 1)]))
}

#[test]
fn a_replacement_gets_exactly_the_slots_of_its_predecessor() {
    let before = with_pins();
    let heir = Member { seat: NodeId(1), ..member(10, 2, 1) };
    let after = Owners::of(&changed(&before, 3, edited(&before, &[1], vec![heir])));
    assert_eq!(moved(&Owners::of(&before), &after), loads(&after)[&NodeId(10)]);
}

/// Returns the layout that follows `second` while `first` is still in force.
fn overlapping(first: &Layout, second: Layout, members: Vec<Member>) -> Layout {
    let next = second.next(3, members, Vec::new()).expect("a valid layout");
    let history = History::from(first.clone()).followed_by(second).expect("there is room");
    pinned(next, &Placement::during(&history, None).expect("few replicas"), |_| true)
}

#[test]
fn no_slot_is_pinned_to_a_member_that_is_still_fetching_it() {
    let mistake = changed(&nine(1), 3, edited(&nine(1), &[1], vec![]));
    assert!(overlapping(&nine(1), mistake, edited(&nine(1), &[2], vec![])).pins.all().is_empty());
}

#[test]
fn a_change_in_one_zone_does_not_involve_a_member_that_is_down_in_another() {
    let before = Placement::of(&with_pins());
    for (removed, added) in [(vec![3], vec![]), (vec![], vec![member(12, 0, 1)])] {
        let next = before.layout().next(3, edited(before.layout(), &removed, added), Vec::new());
        let next = next.expect("a valid layout");
        let involves_other_zones = |all_are_up| {
            let after = Owners::of(&pinned(next.clone(), &before, |node| all_are_up || node != NodeId(2)));
            runs(&[before.oldest(), &after]).into_iter().any(|(slot, _)| {
                after.replicas(slot).iter().any(|&node| node.0 % 3 != 0 && !before.owns(node, slot))
            })
        };
        assert_eq!([true, false].map(involves_other_zones), [true, false]);
    }
}

#[test]
fn the_removal_of_a_dead_member_moves_no_slot_needlessly() {
    let before = with_pins();
    let next = before.next(3, edited(&before, &[3], vec![]), vec![NodeId(3)]).expect("a valid layout");
    let next = pinned(next, &Placement::of(&before), |node| node != NodeId(3));
    let (moved, least) = moved_and_least(&before, &next);
    assert_eq!(moved, least);
}

#[test]
fn an_abort_restores_the_earlier_pins() {
    for before in [nine(3), with_pins()] {
        let aborted = changed(&before, 3, edited(&before, &[2, 5], vec![member(5, 2, 3)]));
        assert_ne!(aborted.pins, before.pins);
        assert_eq!(overlapping(&before, aborted, before.members().to_vec()).pins, before.pins);
    }
}

#[test]
fn pins_disappear_as_members_come_and_go() {
    let mut layout = with_pins();
    for node in 10..40 {
        layout = changed(&layout, 3, edited(&layout, &[], vec![member(node, 2, 1)]));
        layout = changed(&layout, 3, edited(&layout, &[node], vec![]));
        if layout.pins.all().is_empty() {
            return;
        }
    }
    panic!("{} pins remain", layout.pins.all().len());
}

#[test]
fn pins_survive_encoding_and_take_no_space_when_absent() {
    for layout in [nine(3), with_pins()] {
        assert_eq!(codec::decode(&codec::encode(&layout)), Ok(layout));
    }
    assert!(codec::encode(&Pins::default()).is_empty());
    let pins = Pins::from_iter([Pin { slots: 7..300, members: [2, 0].into_iter().collect() }]);
    assert_eq!(codec::encode(&pins), [0, 1, 7, 251, 44, 1, 2, 2, 0], "the format must never change");
}

#[test]
fn a_layout_with_an_impossible_pin_is_invalid() {
    let mut members =
        vec![member(1, 0, 1), member(2, 0, 1), member(3, 0, 1), member(4, 0, 1), member(5, 1, 1)];
    members[..2].iter_mut().for_each(|member| member.site.host = Some("shared".into()));
    let mut layout = Layout::new(1, 3, members).expect("a valid layout");
    let mut validate = |slots, members: &[u32]| {
        let pin = |slots, members: &[u32]| Pin { slots, members: members.iter().copied().collect() };
        layout.pins = [pin(2..5, &[2, 3, 4]), pin(slots, members)].into_iter().collect();
        layout.validate()
    };
    assert_eq!(validate(5..SLOTS, &[0, 2, 4]), Ok(()));
    for slots in [0..1, 4..6, 6..6, 6..SLOTS + 1] {
        assert_eq!(validate(slots, &[0, 2, 4]), Err(LayoutError::Pins));
    }
    for members in [&[0, 4][..], &[0, 0, 2, 4], &[0, 4, 4], &[0, 4, 5], &[0, 1, 4], &[0, 2, 3]] {
        assert_eq!(validate(5..6, members), Err(LayoutError::Pins), "{members:?}");
    }
}
