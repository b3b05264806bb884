//! [`Recent`]: a cache of the most recently inserted entries.

use core::borrow::Borrow;
use core::hash::Hash;

use crate::base::map::Map;

/// A map that forgets old entries. It has two generations: once the young one is full, it replaces the old one. Unlike
/// an exact LRU cache, it needs no list of the entries, which would cost several cache misses per access.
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

    /// Inserts an entry. The cache keeps at least the last `count` entries, and at most twice as many.
    pub fn insert(&mut self, key: K, value: V, count: usize) {
        if self.young.len() >= count {
            self.old = core::mem::take(&mut self.young);
        }
        if count > 0 {
            self.young.insert(key, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_entries_are_kept_and_older_ones_are_forgotten() {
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
