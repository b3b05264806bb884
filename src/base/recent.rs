//! Bounded maps: [`Recent`] keeps the most recently inserted entries, and [`keep_last`] keeps those with the highest
//! keys.

use core::borrow::Borrow;
use core::hash::Hash;

use crate::base::map::Map;
use crate::base::sorted::SortedMap;

/// A map that evicts old entries. Entries are kept in two generations; when the young generation fills up, it replaces
/// the old one. Unlike an exact LRU cache, the map needs no recency list, which would cost several cache misses per
/// access.
#[derive(Clone, Debug, Hash)]
pub struct Recent<K: Eq + Hash, V> {
    young: Map<K, V>,
    old: Map<K, V>,
}

impl<K: Eq + Hash, V> Default for Recent<K, V> {
    fn default() -> Recent<K, V> {
        Recent { young: Map::default(), old: Map::default() }
    }
}

impl<K: Eq + Hash, V> Recent<K, V> {
    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    pub fn remove<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let old = self.old.remove(key);
        self.young.remove(key).or(old)
    }

    /// Returns the number of entries in the young generation.
    pub fn young_len(&self) -> usize {
        self.young.len()
    }

    /// Evicts the old generation and starts a new one.
    pub fn age(&mut self) {
        self.old = core::mem::take(&mut self.young);
    }

    /// Inserts an entry. The map keeps at least the `count` most recent entries and at most twice that many.
    pub fn insert(&mut self, key: K, value: V, count: usize) {
        if self.young.len() >= count {
            self.age();
        }
        if count > 0 {
            self.young.insert(key, value);
        }
    }
}

/// Evicts the entries with the lowest keys until at most `count` remain. Returns the highest evicted key.
pub fn keep_last<K: Ord, V>(entries: &mut SortedMap<K, V>, count: usize) -> Option<K> {
    let excess = entries.len().saturating_sub(count);
    (0..excess).fold(None, |_, _| entries.pop_first().map(|(key, _)| key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_entries_are_kept_and_older_ones_are_evicted() {
        let mut recent = Recent::default();
        for number in 0..20 {
            recent.insert(number, (), 3);
            assert!((number.max(2) - 2..=number).all(|kept| recent.get(&kept).is_some()));
            assert!(recent.get(&(number - 6)).is_none());
        }
    }

    #[test]
    fn an_older_value_never_reappears() {
        let mut recent = Recent::default();
        recent.insert("key", 1, 1);
        recent.insert("key", 2, 1);
        assert_eq!(recent.get("key"), Some(&2));
        assert_eq!((recent.remove("key"), recent.get("key")), (Some(2), None));
    }
}
