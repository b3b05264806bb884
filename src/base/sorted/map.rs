//! [`SortedMap`]: the part of `BTreeMap`'s interface that this crate uses.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::iter::Map;
use core::ops::{Bound, Index, RangeBounds};

use crate::base::sorted::chunks::{Borrowed, BorrowedMut, ChunkIndex, Chunks, Owned};

/// A map that iterates in key order.
#[derive(Clone)]
pub struct SortedMap<K, V>(pub(super) Chunks<(K, V)>);

fn split<K, V>((key, value): &(K, V)) -> (&K, &V) {
    (key, value)
}

fn split_mut<K, V>((key, value): &mut (K, V)) -> (&K, &mut V) {
    (key, value)
}

impl<K, V> SortedMap<K, V> {
    pub const fn new() -> Self {
        SortedMap(Chunks::new())
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        self.0.iter().map(split)
    }

    pub fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = (&K, &mut V)> {
        self.0.iter_mut().map(split_mut)
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + Clone {
        self.0.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + Clone {
        self.0.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }

    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() { None } else { Some(self.0.remove((0, 0))) }
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain(&mut |(key, value)| keep(key, value));
    }

    /// Removes the entries that satisfy `is_removed` and returns their keys.
    pub fn remove_if(&mut self, is_removed: impl Fn(&K, &V) -> bool) -> Vec<K>
    where
        K: Copy,
    {
        let keys = self.iter().filter(|(key, value)| is_removed(key, value)).map(|(&key, _)| key).collect();
        self.retain(|key, value| !is_removed(key, value));
        keys
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// Returns the position of `key` or, if it is absent, the position at which it belongs.
    #[inline]
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<ChunkIndex, ChunkIndex>
    where
        K: Borrow<Q>,
    {
        // Most lookups ask about a rare condition, such as a member that is down.
        if self.is_empty() { Err((0, 0)) } else { self.0.search(|(other, _)| other.borrow().cmp(key)) }
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        Some(&self.0.get(self.find(key).ok()?)?.1)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        Some(&mut self.0.item_mut(self.find(key).ok()?).1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_ok()
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        Some(self.0.remove(self.find(key).ok()?).1)
    }

    pub fn get_key_value(&self, key: &K) -> Option<(&K, &V)> {
        self.0.get(self.find(key).ok()?).map(split)
    }

    pub fn remove_entry(&mut self, key: &K) -> Option<(K, V)> {
        Some(self.0.remove(self.find(key).ok()?))
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(at) => Some(core::mem::replace(&mut self.0.item_mut(at).1, value)),
            Err(at) => {
                self.0.insert(at, (key, value));
                None
            }
        }
    }

    pub fn entry(&mut self, key: K) -> MapEntry<'_, K, V> {
        MapEntry { at: self.find(&key), map: self, key }
    }

    /// Returns the entries within `range`. A reversed range is empty, whereas a `BTreeMap` would panic.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> MapIter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        // If the key is present, the border lies `past` entries after it.
        let border = |key, past: usize| match self.find::<Q>(key) {
            Ok((chunk, at)) => (chunk, at + past),
            Err(at) => at,
        };
        let from = match range.start_bound() {
            Bound::Included(key) => border(key, 0),
            Bound::Excluded(key) => border(key, 1),
            Bound::Unbounded => (0, 0),
        };
        let to = match range.end_bound() {
            Bound::Included(key) => border(key, 1),
            Bound::Excluded(key) => border(key, 0),
            Bound::Unbounded => self.0.end(),
        };
        self.0.between(from, to).map(split)
    }
}

/// The place of a key in a map, whether or not the key is present.
pub struct MapEntry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    key: K,
    at: Result<ChunkIndex, ChunkIndex>,
}

impl<'a, K, V> MapEntry<'a, K, V> {
    pub fn and_modify(self, modify: impl FnOnce(&mut V)) -> Self {
        if let Ok(at) = self.at {
            modify(&mut self.map.0.item_mut(at).1);
        }
        self
    }

    pub fn or_insert_with(self, default: impl FnOnce() -> V) -> &'a mut V {
        match self.at {
            Ok(at) => &mut self.map.0.item_mut(at).1,
            Err(at) => &mut self.map.0.insert(at, (self.key, default())).1,
        }
    }

    pub fn or_insert(self, default: V) -> &'a mut V {
        self.or_insert_with(|| default)
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

pub type MapIter<'a, K, V> = Map<Borrowed<'a, (K, V)>, fn(&(K, V)) -> (&K, &V)>;

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = MapIter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter().map(split)
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = Map<BorrowedMut<'a, (K, V)>, fn(&mut (K, V)) -> (&K, &mut V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter_mut().map(split_mut)
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = Owned<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_items()
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key should be present")
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

// Equal maps may be divided into different chunks, so the following traits cannot be derived.

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.0.iter().eq(other.0.iter())
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: Hash, V: Hash> Hash for SortedMap<K, V> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_usize(self.len());
        for entry in self.0.iter() {
            entry.hash(hasher);
        }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
