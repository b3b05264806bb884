//! [`OrderBy`]: a stable sort whose callers all share one copy of the standard algorithm.

use alloc::vec::Vec;
use core::cmp::Ordering;

/// A slice of at most this many items is sorted by insertion, which does not allocate.
const SHORT: usize = 12;

/// The counterparts of `sort`, `sort_by` and `sort_by_key`.
pub trait OrderBy<T> {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn order_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.order_by(|one, other| key(one).cmp(&key(other)));
    }

    fn order(&mut self)
    where
        T: Ord,
    {
        self.order_by(T::cmp);
    }
}

impl<T> OrderBy<T> for [T] {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        sort(self.len(), &mut (self, compare));
    }
}

/// Returns the positions of `strings` in the order of a stable sort.
///
/// Integers compare much faster than strings, so this function sorts by the eight bytes that follow the common prefix,
/// and compares whole strings only to break ties.
pub fn byte_order(strings: &[&[u8]]) -> Vec<usize> {
    let mut prefix = strings.first().copied().unwrap_or_default();
    for string in strings {
        if !string.starts_with(prefix) {
            prefix = &prefix[..prefix.iter().zip(*string).take_while(|(one, other)| one == other).count()];
        }
    }
    let key = |(at, string): (usize, &&[u8])| {
        let byte = |offset: usize| string.get(prefix.len() + offset).copied().unwrap_or(0);
        (u128::from(u64::from_be_bytes(core::array::from_fn(byte))) << 64) | at as u128
    };
    let position = |key: &u128| *key as u64 as usize;
    let mut keys: Vec<u128> = strings.iter().enumerate().map(key).collect();
    keys.sort_unstable();
    for tied in keys.chunk_by_mut(|one, next| one >> 64 == next >> 64).filter(|tied| tied.len() > 1) {
        tied.order_by_key(|key| strings[position(key)]);
    }
    keys.iter().map(position).collect()
}

/// A slice and its comparison, without their types.
trait Sortable {
    fn compare(&self, one: usize, other: usize) -> Ordering;
    fn swap(&mut self, one: usize, other: usize);
}

impl<T, F: Fn(&T, &T) -> Ordering> Sortable for (&mut [T], F) {
    fn compare(&self, one: usize, other: usize) -> Ordering {
        self.1(&self.0[one], &self.0[other])
    }

    fn swap(&mut self, one: usize, other: usize) {
        self.0.swap(one, other);
    }
}

fn sort(len: usize, items: &mut dyn Sortable) {
    if len <= SHORT {
        for mut at in 1..len {
            while at > 0 && items.compare(at - 1, at).is_gt() {
                items.swap(at - 1, at);
                at -= 1;
            }
        }
        return;
    }
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|&one, &other| items.compare(one, other));
    // Follow each cycle of the permutation. A position that has received its item becomes its own source.
    for start in 0..len {
        let mut at = start;
        while let source = core::mem::replace(&mut sources[at], at)
            && source != start
        {
            items.swap(at, source);
            at = source;
        }
    }
}
