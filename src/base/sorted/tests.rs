//! Compares the collections and the sort with the standard library's.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Included, Unbounded};

use proptest::collection::vec;
use proptest::prelude::*;

use super::{OrderBy, SortedMap, SortedSet, byte_order};
use crate::base::checksum::state_hash;

type Maps = (SortedMap<u16, u16>, BTreeMap<u16, u16>);

/// Changes a whole run of keys, because single keys would rarely fill or empty a chunk.
fn change((map, model): &mut Maps, kind: u8, from: u16, count: u16) {
    let keys = from..from + count;
    match kind {
        0 => keys.for_each(|key| assert_eq!(map.insert(key, count), model.insert(key, count))),
        1 => keys.rev().for_each(|key| assert_eq!(map.insert(key, from), model.insert(key, from))),
        2 | 3 => keys.map(|key| key * 37 % 600).for_each(|key| {
            let value = map.entry(key).and_modify(|value| *value += 1).or_insert(key);
            assert_eq!(value, model.entry(key).and_modify(|value| *value += 1).or_insert(key));
        }),
        4 => keys.for_each(|key| assert_eq!(map.remove(&key), model.remove(&key))),
        5 => keys.for_each(|_| assert_eq!(map.pop_first(), model.pop_first())),
        6 => {
            map.retain(|key, _| !keys.contains(key));
            model.retain(|key, _| !keys.contains(key));
        }
        _ => {
            let expected = model.extract_if(.., |key, _| *key >= from).map(|(key, _)| key);
            assert_eq!(map.remove_if(|key, _| *key >= from), expected.collect::<Vec<_>>());
        }
    }
}

fn compare_ranges((map, model): &Maps, from: u16, to: u16) {
    for start in [Included(from), Excluded(from), Unbounded] {
        for end in [Included(to), Excluded(to), Unbounded] {
            assert!(map.range((start, end)).eq(model.range((start, end))));
            let (mut found, mut expected) = (map.range((start, end)), model.range((start, end)));
            assert_eq!(found.next(), expected.next());
            assert!(found.rev().eq(expected.rev()));
        }
    }
    assert_eq!(map.range(to..from).next(), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_sorted_map_behaves_like_a_b_tree(changes in vec((0u8..8, 0u16..400, 1u16..200), 0..30)) {
        let mut maps = Maps::default();
        for (kind, from, count) in changes {
            compare_ranges(&maps, from, from + count);
            change(&mut maps, kind, from, count);
            let (map, model) = &mut maps;
            prop_assert_eq!((map.len(), map.get(&from)), (model.len(), model.get(&from)));
            prop_assert!(map.iter_mut().eq(model.iter_mut()));
        }
        let (map, model) = maps;
        prop_assert_eq!((state_hash(&map), format!("{map:?}")), (state_hash(&model), format!("{model:?}")));
        prop_assert_eq!(&map, &model.clone().into_iter().rev().collect());
        prop_assert!(map.into_iter().eq(model));
    }

    #[test]
    fn a_sorted_set_behaves_like_a_b_tree(items in [vec(0u8..5, 0..6), vec(0u8..5, 0..6)]) {
        let [one, other] = items.clone().map(SortedSet::from_iter);
        let [left, right] = items.map(BTreeSet::from_iter);
        prop_assert!(one.difference(&other).eq(left.difference(&right)));
        prop_assert_eq!((one.cmp(&other), one == other), (left.cmp(&right), left == right));
        prop_assert_eq!((state_hash(&one), format!("{one:?}")), (state_hash(&left), format!("{left:?}")));
    }

    #[test]
    fn the_sort_is_stable(mut items in vec((0u8..6, any::<u8>()), 0..40)) {
        let mut expected = items.clone();
        expected.sort_by_key(|item| item.0);
        items.order_by_key(|item| item.0);
        prop_assert_eq!(items, expected);
    }
}

proptest! {
    #[test]
    fn the_byte_order_is_that_of_a_stable_sort(prefix in 0..12usize, ends in vec(vec(0..2u8, 0..12), 0..40)) {
        let owned: Vec<Vec<u8>> = ends.iter().map(|end| [&[255; 12][..prefix], end].concat()).collect();
        let strings: Vec<&[u8]> = owned.iter().map(Vec::as_slice).collect();
        let mut expected: Vec<usize> = (0..strings.len()).collect();
        expected.order_by_key(|&at| strings[at]);
        prop_assert_eq!(byte_order(&strings), expected);
    }
}
