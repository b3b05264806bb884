use proptest::prelude::*;

use super::*;
use crate::base::bytes::Bytes;
use crate::node::testing::{Bench, written};
use crate::repair::merkle::leaf_of;
use crate::ring::token::slot_of;

const PEER: NodeId = NodeId(2);

fn key(number: usize) -> Bytes {
    alloc::format!("{{tag}}{number:05}").as_str().into()
}

fn span(leaf: u8, after: Option<Bytes>) -> Span {
    Span { slot: slot_of(b"tag"), leaf, after }
}

fn write(bench: &mut Bench, key: &Bytes, bytes: usize) {
    assert!(bench.act(|replica, ctx| replica.merge(key, &written(&"v".repeat(bytes)), ctx)).is_ok());
}

fn bench(keys: usize, bytes: usize, page: usize) -> Bench {
    let mut bench = Bench::new(2);
    bench.shared.config.limits.exchange_keys = page;
    (0..keys).for_each(|number| write(&mut bench, &key(number), bytes));
    bench
}

fn read(listings: &mut LeafListings, span: &Span, bench: &mut Bench) -> (Vec<Bytes>, bool) {
    let read =
        bench.act(|replica, ctx| listings.read(PEER, core::slice::from_ref(span), &mut replica.store, ctx));
    let Listing { entries, end } = read.expect("the disk works").remove(0);
    (entries.into_iter().map(|(key, _)| key).collect(), end)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_page_starts_where_its_span_does_and_skips_no_key_in_any_order_of_requests(
        page in 1..8usize,
        bytes in 0..2_000usize,
        requests in prop::collection::vec((0..3u8, prop::option::of(0..160usize)), 60),
    ) {
        let (mut bench, mut listings) = (bench(150, bytes, page), LeafListings::default());
        for (leaf, after) in requests {
            let span = span(leaf, after.map(key));
            let all: Vec<Bytes> = (0..150).map(key).filter(|key| span.contains(key)).collect();
            let (keys, end) = read(&mut listings, &span, &mut bench);
            let is_right = if end { keys == all } else { !keys.is_empty() && all.starts_with(&keys) };
            prop_assert!(is_right && keys.len() <= page, "{span:?}: {keys:?}");
        }
    }
}

#[test]
fn all_pages_of_all_leaves_take_only_two_scans() {
    let (mut bench, mut listings) = (bench(2_000, 1, 32), LeafListings::default());
    let (mut spans, mut pages, mut listed): (VecDeque<_>, _, _) =
        ((0..16).map(|leaf| span(leaf, None)).collect(), 0, 0);
    while let Some(asked) = spans.pop_front() {
        let (mut keys, end) = read(&mut listings, &asked, &mut bench);
        (pages, listed) = (pages + 1, listed + keys.len());
        spans.extend((!end).then(|| span(asked.leaf, keys.pop())));
    }
    let reused = bench.out.facts.iter().filter(|&&fact| fact == Fact::SlotScanReused).count();
    assert_eq!((listed, pages - reused), (2_000, 2));
}

#[test]
fn a_new_comparison_sees_the_latest_write() {
    let (mut bench, mut listings) = (bench(50, 1, 32), LeafListings::default());
    for is_written in [false, true] {
        let (keys, _) = read(&mut listings, &span(leaf_of(&key(50)), None), &mut bench);
        assert_eq!(keys.contains(&key(50)), is_written);
        write(&mut bench, &key(50), 1);
    }
}

#[test]
fn only_a_large_slot_is_read_in_parts_and_then_pauses() {
    for (keys, is_small) in [(100, true), (600, false)] {
        let (mut bench, mut listings) = (bench(keys, 10_000, 1_024), LeafListings::default());
        let ((mut keys, end), now) = (read(&mut listings, &span(0, None), &mut bench), bench.now.mono);
        listings.round(now);
        assert_eq!((end, listings.admits(&span(1, None), now)), (is_small, is_small));
        assert!(listings.admits(&span(0, keys.pop()), now));
        assert!(listings.admits(&span(1, None), now + Duration::from_millis(100)));
    }
}
