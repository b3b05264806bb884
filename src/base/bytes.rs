//! [`Bytes`]: an immutable, shared byte string. Sending one value to N replicas requires at most one allocation.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::Deref;

/// The length of the longest string that needs no allocation. Most keys, fields and set members are this short.
const INLINE_MAX: usize = 22;

/// Immutable bytes that are cheap to clone: a short string is stored inline, and a long one is shared.
#[derive(Clone, PartialEq, Eq)]
pub struct Bytes(Storage);

/// The length alone decides between the variants, and padding is zero, so equal strings have equal representations.
#[derive(Clone, PartialEq, Eq)]
enum Storage {
    Inline { len: u8, padded: [u8; INLINE_MAX] },
    Shared(Arc<[u8]>),
}

impl Bytes {
    #[inline]
    pub fn new(bytes: &[u8]) -> Bytes {
        let mut padded = [0; INLINE_MAX];
        let Some(used) = padded.get_mut(..bytes.len()) else {
            return Bytes(Storage::Shared(Arc::from(bytes)));
        };
        used.copy_from_slice(bytes);
        Bytes(Storage::Inline { len: bytes.len() as u8, padded })
    }
}

impl Default for Bytes {
    fn default() -> Bytes {
        Bytes::new(&[])
    }
}

impl Deref for Bytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Storage::Inline { len, padded } => &padded[..usize::from(*len).min(INLINE_MAX)],
            Storage::Shared(bytes) => bytes,
        }
    }
}

impl Ord for Bytes {
    #[inline]
    fn cmp(&self, other: &Bytes) -> Ordering {
        match (&self.0, &other.0) {
            // This takes a few instructions, whereas slices are compared by a library call.
            (Storage::Inline { len, padded }, Storage::Inline { len: other_len, padded: other }) => {
                (words(padded), len).cmp(&(words(other), other_len))
            }
            _ => (**self).cmp(other),
        }
    }
}

/// Returns integers that are ordered like the padded strings. The last two overlap.
#[inline]
fn words(padded: &[u8; INLINE_MAX]) -> (u64, u64, u64) {
    let word = |at: usize| u64::from_be_bytes(core::array::from_fn(|byte| padded[at + byte]));
    (word(0), word(8), word(INLINE_MAX - 8))
}

impl PartialOrd for Bytes {
    #[inline]
    fn partial_cmp(&self, other: &Bytes) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Bytes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

/// Allows a map keyed by `Bytes` to be queried with a `&[u8]`. Both types hash and compare identically.
impl core::borrow::Borrow<[u8]> for Bytes {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Bytes {
        Bytes::new(&bytes)
    }
}

impl From<&[u8]> for Bytes {
    fn from(bytes: &[u8]) -> Bytes {
        Bytes::new(bytes)
    }
}

impl From<&str> for Bytes {
    fn from(text: &str) -> Bytes {
        Bytes::new(text.as_bytes())
    }
}

/// Formats the bytes as a quoted string, escaping everything except printable ASCII.
impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_compare_like_slices_on_both_sides_of_the_inline_limit() {
        let lengths = 0..INLINE_MAX + 3;
        let marked = |len, mark| (0..len).map(|at| u8::from(at == mark)).collect();
        let all: Vec<Vec<u8>> =
            lengths.flat_map(|len| (0..=len).map(move |mark| marked(len, mark))).collect();
        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
            let (left, right) = (Bytes::new(one), Bytes::from(other.clone()));
            assert_eq!((&*left, left == right, left.cmp(&right)), (&one[..], one == other, one.cmp(other)));
        }
    }
}
