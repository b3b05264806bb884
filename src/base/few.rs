//! [`Few`]: a list that is almost always short.

use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};

use smallvec::SmallVec;

/// A list that stores up to `K` entries inline, so that cloning or decoding a short list requires no allocation. Longer
/// lists spill to the heap. The encoding is always that of a `Vec`.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Few<T, const K: usize>(SmallVec<T, K>);

impl<T, const K: usize> Few<T, K> {
    pub const fn new() -> Few<T, K> {
        Few(SmallVec::new())
    }

    /// Returns a list of `len` copies of `entry`.
    pub fn filled(entry: T, len: usize) -> Few<T, K>
    where
        T: Copy,
    {
        Few(if len <= K {
            SmallVec::inline_with_length([entry; K], len)
        } else {
            smallvec::from_elem(entry, len)
        })
    }

    #[inline]
    pub fn with_capacity(capacity: usize) -> Few<T, K> {
        if capacity <= K { Few::new() } else { Few(SmallVec::from_vec(Vec::with_capacity(capacity))) }
    }
}

impl<T> Few<T, 1> {
    pub const fn one(entry: T) -> Few<T, 1> {
        Few(SmallVec::inline([entry]))
    }
}

/// `SmallVec` clones through a general iterator, which takes longer than copying a short list does.
impl<T: Clone, const K: usize> Clone for Few<T, K> {
    #[inline]
    fn clone(&self) -> Few<T, K> {
        let mut few = Few::with_capacity(self.len());
        self.iter().for_each(|entry| few.push(entry.clone()));
        few
    }
}

impl<T, const K: usize> Default for Few<T, K> {
    fn default() -> Few<T, K> {
        Few::new()
    }
}

impl<T, const K: usize> Deref for Few<T, K> {
    type Target = SmallVec<T, K>;

    fn deref(&self) -> &SmallVec<T, K> {
        &self.0
    }
}

impl<T, const K: usize> DerefMut for Few<T, K> {
    fn deref_mut(&mut self) -> &mut SmallVec<T, K> {
        &mut self.0
    }
}

impl<T, const K: usize> FromIterator<T> for Few<T, K> {
    #[inline]
    fn from_iter<I: IntoIterator<Item = T>>(entries: I) -> Few<T, K> {
        let entries = entries.into_iter();
        let mut few = Few::with_capacity(entries.size_hint().0);
        entries.for_each(|entry| few.push(entry));
        few
    }
}

impl<T, const K: usize, const N: usize> From<[T; N]> for Few<T, K> {
    fn from(entries: [T; N]) -> Few<T, K> {
        entries.into_iter().collect()
    }
}

impl<T, const K: usize> IntoIterator for Few<T, K> {
    type Item = T;
    type IntoIter = smallvec::IntoIter<T, K>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::codec::{self, Malformed};
    use alloc::vec::Vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_list_is_encoded_like_a_vec(entries in proptest::collection::vec(any::<u32>(), 0..6)) {
            let few: Few<u32, 2> = entries.iter().copied().collect();
            prop_assert_eq!(few.spilled(), entries.len() > 2);
            prop_assert_eq!(codec::encode(&few), codec::encode(&entries));
            prop_assert_eq!(codec::decode::<Few<u32, 2>>(&codec::encode(&entries)), Ok(few));
        }
    }

    #[test]
    fn a_forged_length_is_rejected_without_allocating() {
        let forged = codec::encode(&u64::MAX);
        assert_eq!(codec::decode::<Few<u64, 1>>(&forged), Err(Malformed));
        let cut = codec::encode(&3u64);
        assert_eq!(codec::decode::<Few<u64, 1>>(&cut), Err(Malformed));
        assert_eq!(codec::decode::<Vec<u64>>(&cut), Err(Malformed));
    }
}
