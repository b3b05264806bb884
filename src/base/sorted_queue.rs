//! [`SortedQueue`]: a sorted map for entries that mostly arrive and leave in key order, such as operations and their
//! deadlines.

use alloc::collections::{VecDeque, vec_deque};
use core::fmt;

/// A map stored as a sorted ring buffer. At either end, inserting or removing an entry takes one or two comparisons,
/// whereas a `BTreeMap` needs hundreds of instructions. A change elsewhere shifts all entries between that position and
/// the nearer end, so keys and values should be small.
#[derive(Clone, Hash)]
pub struct SortedQueue<K, V>(VecDeque<(K, V)>);

impl<K, V> Default for SortedQueue<K, V> {
    fn default() -> SortedQueue<K, V> {
        SortedQueue(VecDeque::new())
    }
}

impl<K: Ord, V> SortedQueue<K, V> {
    /// Returns the index of `key` or, if it is absent, the index at which it belongs.
    #[inline(always)]
    fn find(&self, key: &K) -> Result<usize, usize> {
        match (self.0.front(), self.0.back()) {
            (Some((first, _)), _) if first == key => Ok(0),
            (_, Some((last, _))) if last == key => Ok(self.0.len() - 1),
            (_, Some((last, _))) if last > key => self.search(key),
            _ => Err(self.0.len()),
        }
    }

    #[inline(never)]
    fn search(&self, key: &K) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.cmp(key))
    }

    /// Adds an entry, or replaces the entry with the same key.
    pub fn insert(&mut self, key: K, value: V) {
        match self.find(&key) {
            Ok(at) => self.0[at].1 = value,
            Err(at) if at == self.0.len() => self.0.push_back((key, value)),
            Err(at) => self.0.insert(at, (key, value)),
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let removed = match self.find(key).ok()? {
            0 => self.0.pop_front(),
            at => self.0.remove(at),
        };
        removed.map(|(_, value)| value)
    }

    /// Keeps only the entries whose keys satisfy `keep`.
    pub fn retain(&mut self, keep: impl Fn(&K) -> bool) {
        self.0.retain(|(key, _)| keep(key));
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.find(key).ok().map(|at| &self.0[at].1)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.find(key).ok().map(|at| &mut self.0[at].1)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.find(key).is_ok()
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.0.front().map(|(key, value)| (key, value))
    }

    /// Returns the entries in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.iter().map(|(key, value)| (key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<K, V> IntoIterator for SortedQueue<K, V> {
    type Item = (K, V);
    type IntoIter = vec_deque::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for SortedQueue<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_sorted_queue_behaves_like_a_sorted_map(
            changes in proptest::collection::vec((0u8..12, any::<Option<u8>>()), 0..60),
        ) {
            let (mut queue, mut model) = (SortedQueue::default(), BTreeMap::new());
            for (key, value) in changes {
                prop_assert_eq!(queue.get(&key), model.get(&key));
                if let Some(value) = value {
                    queue.insert(key, value);
                    model.insert(key, value);
                } else {
                    prop_assert_eq!(queue.remove(&key), model.remove(&key));
                }
                prop_assert!(queue.iter().eq(&model));
            }
        }
    }
}
