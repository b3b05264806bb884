//! Tests of the Merkle exchange between in-memory replicas.

use super::*;
use crate::base::codec::{decode, encode};
use crate::base::sorted::SortedMap;
use crate::repair::compare::{Difference, compare};
use crate::repair::merkle::leaf_of;
use crate::repair::page::Listing;
use alloc::collections::VecDeque;
use alloc::vec;
use proptest::prelude::*;

const LAYOUT: u64 = 4;

/// An in-memory replica that stores a digest for each key. When two digests are merged, the larger one wins.
#[derive(Clone, Debug, Default, PartialEq)]
struct Replica {
    stored: SortedMap<Bytes, u128>,
    forest: Forest,
}

impl Replica {
    fn holding(entries: impl IntoIterator<Item = (Bytes, u128)>) -> Replica {
        let mut replica = Replica::default();
        entries.into_iter().for_each(|(key, digest)| replica.put(key, digest));
        replica
    }

    fn put(&mut self, key: Bytes, digest: u128) {
        let old = self.stored.get(&key).copied();
        let new = old.map_or(digest, |old| old.max(digest));
        self.forest.update(slot_of(&key), &key, old, Some(new));
        self.stored.insert(key, new);
    }

    /// Lists at most two keys per page, to exercise pagination.
    fn list(&self, span: &Span) -> Listing {
        let mut entries: Vec<(Bytes, u128)> = self
            .stored
            .iter()
            .filter(|(key, _)| span.contains(key))
            .map(|(key, digest)| (key.clone(), *digest))
            .collect();
        let end = entries.len() <= 2;
        entries.truncate(2);
        Listing { entries, end }
    }
}

#[derive(Debug, Default, PartialEq)]
struct Cost {
    messages: usize,
    bytes: usize,
    keys: usize,
}

fn key(number: u32) -> Bytes {
    Bytes::from(alloc::format!("key-{number}").as_str())
}

fn rng() -> Stream {
    Stream::new(1, "test", 0)
}

fn answer(replica: &Replica, message: Exchange) -> Result<Response, Refused> {
    respond(&replica.forest, LAYOUT, &|_| true, COMPARED_SLOTS_MAX, &mut rng(), message)
}

/// Starts a round on the first replica and delivers messages until none remain.
fn round(replicas: &mut [Replica; 2], shared: &dyn Fn(Slot) -> bool, rng: &mut Stream) -> Cost {
    let mut cost = Cost::default();
    let mut queue: VecDeque<(usize, Exchange)> = VecDeque::new();
    queue.extend(open(&replicas[0].forest, LAYOUT, shared).map(|message| (1, message)));
    while let Some((to, message)) = queue.pop_front() {
        let bytes = encode(&message);
        assert_eq!(decode::<Exchange>(&bytes).as_ref(), Ok(&message));
        cost.messages += 1;
        cost.bytes += bytes.len();
        let from = 1 - to;
        let response = respond(&replicas[to].forest, LAYOUT, shared, COMPARED_SLOTS_MAX, rng, message)
            .expect("the message must be valid");
        queue.extend(response.messages.into_iter().map(|message| (from, message)));
        for action in response.actions {
            let (send, messages) = match action {
                Action::List(spans) => {
                    let page = |span| Exchange::Keys(Page { listing: replicas[to].list(&span), span });
                    (vec![], spans.into_iter().map(page).collect())
                }
                Action::Compare(page) => {
                    let mine = replicas[to].list(&page.span);
                    let Difference { send, messages } = compare(page, mine);
                    (send, messages)
                }
                Action::Send { keys, .. } => (keys, vec![]),
                Action::Postpone(_) => (vec![], vec![]),
                Action::Gather(_)
                | Action::Proceed { .. }
                | Action::Supply { .. }
                | Action::Receive(..)
                | Action::Take(..)
                | Action::Agree { .. } => {
                    panic!("unexpected action: no replica is damaged")
                }
            };
            queue.extend(messages.into_iter().map(|message| (from, message)));
            for key in send {
                cost.keys += 1;
                if let Some(&digest) = replicas[to].stored.get(&key) {
                    replicas[from].put(key, digest);
                }
            }
        }
        assert!(cost.messages < 100_000, "the round did not finish");
    }
    cost
}

fn everything(_: Slot) -> bool {
    true
}

#[test]
fn identical_replicas_exchange_only_one_message() {
    let replica = Replica::holding((0..500).map(|number| (key(number), 1)));
    let cost = round(&mut [replica.clone(), replica], &everything, &mut rng());
    assert_eq!((cost.messages, cost.keys), (1, 0));
    assert!(cost.bytes < 2_000, "{} bytes", cost.bytes);
    let empty = round(&mut [Replica::default(), Replica::default()], &everything, &mut rng());
    assert_eq!(empty.messages, 1);
}

#[test]
fn one_difference_costs_only_a_few_messages_regardless_of_data_size() {
    for stored in [100, 3_000] {
        let mut replicas = [0, 1].map(|_| Replica::holding((0..stored).map(|number| (key(number), 1))));
        replicas[1].put(key(5), 2);
        let cost = round(&mut replicas, &everything, &mut rng());
        assert_eq!(replicas[0], replicas[1]);
        // The messages are Groups, Slots, Leaves, Keys and Want. The key is sent in both directions.
        assert_eq!((cost.messages, cost.keys), (5, 2));
        assert!(cost.bytes < 4_000, "{} bytes", cost.bytes);
    }
}

#[test]
fn only_shared_slots_are_repaired() {
    let mut replicas = [Replica::holding((0..300).map(|number| (key(number), 1))), Replica::default()];
    let shared = |slot: Slot| slot.0.is_multiple_of(2);
    for _ in 0..10 {
        round(&mut replicas, &shared, &mut rng());
    }
    let expected = replicas[0].stored.keys().filter(|key| shared(slot_of(key)));
    assert!(replicas[1].stored.keys().eq(expected) && !replicas[1].stored.is_empty());
    assert_eq!(open(&replicas[0].forest, LAYOUT, &|_| false), None);
    let groups = Exchange::Groups { layout: LAYOUT, hashes: vec![(1, 0)] };
    let response = respond(&replicas[0].forest, LAYOUT, &shared, COMPARED_SLOTS_MAX, &mut rng(), groups)
        .expect("the message must be valid");
    let [Exchange::Slots(roots)] = response.messages.as_slice() else { panic!("{response:?}") };
    assert!(roots.len() == 64 && roots.iter().all(|&(slot, _)| shared(slot)));
}

#[test]
fn no_differing_slot_is_starved() {
    let mut replicas = [Replica::holding((0..400).map(|number| (key(number), 1))), Replica::default()];
    let mut rng = rng();
    let first = round(&mut replicas, &everything, &mut rng);
    assert!((COMPARED_SLOTS_MAX..2 * COMPARED_SLOTS_MAX).contains(&first.keys), "{first:?}");
    // Even if a replica cannot store any of the data it receives, the next round must move on to other slots.
    let differing: Vec<(Slot, u64)> = (0..SLOTS).map(|slot| (Slot(slot), 1)).collect();
    let mut offered = |_| {
        let message = Exchange::Slots(differing.clone());
        let response =
            respond(&replicas[0].forest, LAYOUT, &everything, COMPARED_SLOTS_MAX, &mut rng, message)
                .expect("the message must be valid");
        response.messages
    };
    assert_ne!(offered(1), offered(2));
    let mut rng = Stream::new(2, "test", 0);
    let rounds = (1..).find(|_| round(&mut replicas, &everything, &mut rng).messages == 1);
    assert!(rounds <= Some(400 / COMPARED_SLOTS_MAX + 2), "{rounds:?}");
    assert_eq!(replicas[0], replicas[1]);
}

#[test]
fn a_message_for_a_different_layout_is_rejected() {
    let replica = Replica::default();
    let part = Part { from: (Slot(0), Bytes::default()), to: (Slot(1), Bytes::default()) };
    let page =
        Content { part: part.clone(), entries: Vec::new(), unknown: Vec::new(), may_pass: false, next: None };
    let groups = open(&replica.forest, LAYOUT + 1, &everything).expect("all slots are shared");
    let wanted = Wanted::new(Default::default(), Slot(0), None, 1);
    let transfer = Exchange::Transfer { layout: LAYOUT + 1, pass: OpId(1), part: part.clone(), wanted };
    let refetch = Exchange::Refetch { layout: LAYOUT + 1, part };
    for message in [groups, transfer, refetch, Exchange::Content { layout: LAYOUT + 1, content: page }] {
        assert_eq!(answer(&replica, message), Err(Refused::OtherLayout { theirs: LAYOUT + 1 }));
    }
}

#[test]
fn forged_messages_are_rejected() {
    let replica = Replica::holding([(key(1), 1)]);
    let slot = slot_of(&key(1));
    let span = |slot, leaf| Span { slot, leaf, after: None };
    let listing = Listing { entries: vec![], end: true };
    let groups = |hashes| Exchange::Groups { layout: LAYOUT, hashes };
    for forged in [
        groups(vec![(GROUPS, 1)]),
        groups(vec![(1, 1), (1, 1)]),
        groups(vec![(2, 1), (1, 1)]),
        Exchange::Slots(vec![(Slot(SLOTS), 1)]),
        Exchange::Slots(vec![(Slot(1), 1), (Slot(1), 1)]),
        Exchange::Leaves(vec![(Slot(SLOTS), [1; LEAVES])]),
        Exchange::Leaves(vec![(slot, [1; LEAVES]); 2]),
        Exchange::Leaves((0..=COMPARED_SLOTS_MAX as u16).map(|slot| (Slot(slot), [1; LEAVES])).collect()),
        Exchange::More(span(Slot(SLOTS), 0)),
        Exchange::More(span(slot, LEAVES as u8)),
        Exchange::Keys(Page { span: span(Slot(SLOTS), 0), listing: listing.clone() }),
        Exchange::Keys(Page { span: span(slot, LEAVES as u8), listing }),
        Exchange::Want { slot: Slot(SLOTS), keys: vec![] },
        Exchange::Want { slot, keys: vec![key(2)] },
        Exchange::Want { slot, keys: vec![key(1), key(1)] },
        Exchange::Want { slot: slot_of(&[b'x'; KEY_MAX + 1]), keys: vec![Bytes::new(&[b'x'; KEY_MAX + 1])] },
    ] {
        assert_eq!(answer(&replica, forged.clone()), Err(Refused::Malformed), "{forged:?}");
    }
}

#[test]
fn requests_for_unshared_slots_are_ignored() {
    let replica = Replica::holding([(key(1), 1)]);
    let slot = slot_of(&key(1));
    let span = Span { slot, leaf: 0, after: None };
    let listing = Listing { entries: vec![], end: true };
    let all: Vec<(u8, u64)> = (0..GROUPS).map(|group| (group, 0)).collect();
    for nosy in [
        Exchange::Groups { layout: LAYOUT, hashes: all },
        Exchange::Slots(vec![(slot, 1)]),
        Exchange::Leaves(vec![(slot, [1; LEAVES])]),
        Exchange::More(span.clone()),
        Exchange::Keys(Page { span, listing }),
        Exchange::Want { slot, keys: vec![key(1)] },
    ] {
        let response =
            respond(&replica.forest, LAYOUT, &|_| false, COMPARED_SLOTS_MAX, &mut rng(), nosy.clone());
        assert_eq!(response, Ok(Response::default()), "{nosy:?}");
        assert_ne!(answer(&replica, nosy.clone()), Ok(Response::default()), "{nosy:?}");
    }
}

/// Generates keys in a few slots. One of these slots contains many keys that share a hash tag.
fn some_entries() -> impl Strategy<Value = Vec<(Bytes, u128)>> {
    let name = prop_oneof![
        (0u32..40).prop_map(|number| alloc::format!("{{tag}}{number}")),
        (0u32..40).prop_map(|number| alloc::format!("key-{number}")),
        Just(alloc::string::String::new()),
    ];
    let entry = (name, 1u128..3).prop_map(|(name, digest)| (Bytes::from(name.as_str()), digest));
    proptest::collection::vec(entry, 0..60)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// One round is enough, because only a few slots differ. The cost of the round is bounded by the number of
    /// differing keys.
    #[test]
    fn any_two_replicas_converge(one in some_entries(), two in some_entries()) {
        let mut replicas = [Replica::holding(one), Replica::holding(two)];
        let merged = Replica::holding(replicas.iter().flat_map(|replica| replica.stored.clone()));
        let differing = merged.stored.keys()
            .filter(|key| replicas[0].stored.get(*key) != replicas[1].stored.get(*key)).count();
        let cost = round(&mut replicas, &everything, &mut rng());
        prop_assert_eq!(&replicas[0], &merged);
        prop_assert_eq!(&replicas[1], &merged);
        prop_assert!(cost.keys <= 2 * differing, "{:?} for {} differing keys", cost, differing);
    }

    /// Corrupts one byte of a message from a real round.
    #[test]
    fn a_corrupted_message_is_harmless(which in 0usize..5, at in any::<prop::sample::Index>(), byte: u8) {
        let replica = Replica::holding([(key(1), 1), (key(2), 1)]);
        let slot = slot_of(&key(1));
        let span = Span { slot, leaf: leaf_of(&key(1)), after: None };
        let message = match which {
            0 => open(&replica.forest, LAYOUT, &everything).expect("all slots are shared"),
            1 => Exchange::Slots(vec![(slot, 1)]),
            2 => Exchange::Leaves(vec![(slot, [1; LEAVES])]),
            3 => Exchange::Keys(Page { listing: replica.list(&span), span }),
            _ => Exchange::Want { slot, keys: vec![key(1)] },
        };
        let mut bytes = encode(&message);
        bytes[at.index(encode(&message).len())] = byte;
        if let Ok(message) = decode::<Exchange>(&bytes)
            && let Ok(response) = answer(&replica, message)
        {
            for action in response.actions {
                if let Action::Compare(page) = action {
                    let mine = replica.list(&page.span);
                    compare(page, mine);
                }
            }
        }
    }
}

#[test]
fn a_transferred_page_and_its_floor_must_both_be_well_formed() {
    let is_well_formed = |(swept, series)| {
        let part = Part { from: (Slot(0), Bytes::default()), to: (Slot(1), Bytes::default()) };
        let content = Content { part, entries: vec![], unknown: vec![], may_pass: false, next: None };
        let page = TransferPage { pass: OpId(1), content, swept, is_strained: false };
        let floor = PageFloor::new(series, [Slot(0)].into_iter(), |_| true);
        Exchange::TransferredWithFloor { layout: LAYOUT, page, floor }.is_valid()
    };
    assert_eq!([(1, 1), (u32::MAX, 1), (1, u32::MAX)].map(is_well_formed), [true, false, false]);
}
