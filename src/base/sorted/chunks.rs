//! [`Chunks`]: a sequence in which an insertion or a removal moves only a few items.

use alloc::vec::{self, Vec};
use core::cmp::Ordering;
use core::slice;

/// A sequence that is divided into short vectors. A short sequence needs only one allocation.
#[derive(Clone)]
pub struct Chunks<T> {
    /// All chunks but the last. None of them is empty.
    earlier: Vec<Vec<T>>,
    /// Empty only if the whole sequence is.
    last: Vec<T>,
    len: usize,
}

/// The index of a chunk and an index within that chunk. Any insertion or removal invalidates it.
pub type ChunkIndex = (usize, usize);

impl<T> Chunks<T> {
    /// The maximum length of a chunk. Longer chunks make each change move more items; shorter ones make each split
    /// move more chunks.
    const CHUNK_MAX: usize = if size_of::<T>() <= 64 { 64 } else { 32 };

    pub const fn new() -> Chunks<T> {
        Chunks { earlier: Vec::new(), last: Vec::new(), len: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the position just past the last item.
    pub fn end(&self) -> ChunkIndex {
        (self.earlier.len(), self.last.len())
    }

    fn chunk(&self, chunk: usize) -> &Vec<T> {
        self.earlier.get(chunk).unwrap_or(&self.last)
    }

    fn chunk_mut(&mut self, chunk: usize) -> &mut Vec<T> {
        self.earlier.get_mut(chunk).unwrap_or(&mut self.last)
    }

    pub fn get(&self, (chunk, at): ChunkIndex) -> Option<&T> {
        self.chunk(chunk).get(at)
    }

    pub fn item_mut(&mut self, (chunk, at): ChunkIndex) -> &mut T {
        &mut self.chunk_mut(chunk)[at]
    }

    /// Returns the position of the item for which `compare` returns `Equal`, or else the position at which it belongs.
    #[inline(never)]
    pub fn search(&self, compare: impl Fn(&T) -> Ordering + Copy) -> Result<ChunkIndex, ChunkIndex> {
        let chunk = if self.earlier.is_empty() { 0 } else { self.find_chunk(compare) };
        self.chunk(chunk).binary_search_by(compare).map(|at| (chunk, at)).map_err(|at| (chunk, at))
    }

    #[cold]
    #[inline(never)]
    fn find_chunk(&self, compare: impl Fn(&T) -> Ordering) -> usize {
        self.earlier.partition_point(|chunk| chunk.last().is_some_and(|last| compare(last).is_lt()))
    }

    #[inline(never)]
    pub fn insert(&mut self, (mut chunk, mut at): ChunkIndex, item: T) -> &mut T {
        let items = self.chunk_mut(chunk);
        if items.len() == Self::CHUNK_MAX {
            // Ascending insertions leave full chunks behind.
            let cut = if at == Self::CHUNK_MAX { at } else { Self::CHUNK_MAX / 2 };
            let upper = items.split_off(cut);
            let lower = core::mem::replace(items, upper);
            self.earlier.insert(chunk, lower);
            if at >= cut {
                (chunk, at) = (chunk + 1, at - cut);
            }
        }
        self.len += 1;
        self.chunk_mut(chunk).insert_mut(at, item)
    }

    #[inline(never)]
    pub fn remove(&mut self, (chunk, at): ChunkIndex) -> T {
        let item = self.chunk_mut(chunk).remove(at);
        self.len -= 1;
        self.release(chunk);
        item
    }

    pub fn retain(&mut self, keep: &mut dyn FnMut(&mut T) -> bool) {
        self.len = 0;
        for chunk in 0..self.earlier.len() + 1 {
            self.chunk_mut(chunk).retain_mut(&mut *keep);
            self.len += self.chunk(chunk).len();
        }
        for chunk in (0..self.earlier.len()).rev() {
            self.release(chunk);
        }
        self.release(self.earlier.len());
    }

    /// Drops a chunk if it is empty, and shrinks it if it is sparse, so that a few old items cannot pin much memory.
    #[inline(never)]
    fn release(&mut self, chunk: usize) {
        match self.earlier.get_mut(chunk) {
            Some(items) if items.is_empty() => drop(self.earlier.remove(chunk)),
            Some(items) if items.len() < items.capacity() / 4 => items.shrink_to_fit(),
            None if self.last.is_empty() && chunk > 0 => self.last = self.earlier.remove(chunk - 1),
            _ => {}
        }
    }

    pub fn iter(&self) -> Borrowed<'_, T> {
        ChunkWalk { front: [].iter(), middle: self.earlier.iter(), back: self.last.iter() }
    }

    pub fn iter_mut(&mut self) -> BorrowedMut<'_, T> {
        ChunkWalk { front: [].iter_mut(), middle: self.earlier.iter_mut(), back: self.last.iter_mut() }
    }

    pub fn into_items(self) -> Owned<T> {
        ChunkWalk {
            front: Vec::new().into_iter(),
            middle: self.earlier.into_iter(),
            back: self.last.into_iter(),
        }
    }

    /// Returns the items from `from` up to but excluding `to`. There are none if `to` precedes `from`.
    pub fn between(&self, from: ChunkIndex, to: ChunkIndex) -> Borrowed<'_, T> {
        let to = to.max(from);
        let back = &self.chunk(to.0)[..to.1];
        if from.0 == to.0 {
            return ChunkWalk { front: [].iter(), middle: [].iter(), back: back[from.1..].iter() };
        }
        let (front, middle) = (&self.earlier[from.0][from.1..], &self.earlier[from.0 + 1..to.0]);
        ChunkWalk { front: front.iter(), middle: middle.iter(), back: back.iter() }
    }
}

pub type Borrowed<'a, T> = ChunkWalk<slice::Iter<'a, Vec<T>>, slice::Iter<'a, T>>;
pub type BorrowedMut<'a, T> = ChunkWalk<slice::IterMut<'a, Vec<T>>, slice::IterMut<'a, T>>;
pub type Owned<T> = ChunkWalk<vec::IntoIter<Vec<T>>, vec::IntoIter<T>>;

/// Equivalent to `front.chain(middle.flatten()).chain(back)`, which would inline a loop's body five times.
#[derive(Clone, Debug)]
pub struct ChunkWalk<C, I> {
    front: I,
    middle: C,
    back: I,
}

impl<C: ExactSizeIterator<Item: IntoIterator<IntoIter = I>>, I: ExactSizeIterator> Iterator
    for ChunkWalk<C, I>
{
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        if self.front.len() == 0 {
            let Some(chunk) = self.middle.next() else { return self.back.next() };
            self.front = chunk.into_iter();
        }
        self.front.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.front.len() + self.middle.len() + self.back.len(), None)
    }
}

impl<C, I> DoubleEndedIterator for ChunkWalk<C, I>
where
    C: DoubleEndedIterator<Item: IntoIterator<IntoIter = I>> + ExactSizeIterator,
    I: DoubleEndedIterator + ExactSizeIterator,
{
    fn next_back(&mut self) -> Option<I::Item> {
        if self.back.len() == 0 {
            let Some(chunk) = self.middle.next_back() else { return self.front.next_back() };
            self.back = chunk.into_iter();
        }
        self.back.next_back()
    }
}
