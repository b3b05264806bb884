//! The journal: a byte stream in which the caller describes its writes. After a crash, the journal describes exactly
//! the writes that survived.
//!
//! Recovery keeps or discards each log frame as a whole. The engine therefore ends every frame with a *page*, which
//! holds the bytes added since the previous page. A page is an ordinary entry, so it needs no file or sync of its own.
//!
//! ```text
//! key:   prefix | page number u32 (big-endian)
//! value: position of the page u64 | positions since the previous page u32 | bytes        (little-endian)
//! ```
//!
//! The positions link each page to its predecessor. A reader can thus detect a missing page, a page left over from an
//! earlier journal with the same prefix, and writes made while no journal was open.

use alloc::vec::Vec;

use crate::storage::wal::Position;

/// The cost of reading a page, expressed in bytes, in addition to the page's content.
const PAGE_WEIGHT: u64 = 64;
/// The size of the positions at the start of a page, in bytes.
pub(super) const HEAD_LEN: usize = 12;

/// The extent of a journal.
#[derive(Clone, Debug, Default, Hash)]
pub struct Journal {
    pub(super) prefix: Vec<u8>,
    pub(super) pages: u32,
    /// The journal describes the writes after this position.
    pub after: Position,
    /// The position of the last page.
    pub last: Position,
    /// The size in bytes of the pages written or read through this value, including a fixed cost for each page.
    pub weight: u64,
    /// The bytes that are not in a page yet.
    pub(super) pending: Vec<u8>,
}

impl Journal {
    pub(super) fn key(&self, page: u32) -> Vec<u8> {
        [&self.prefix[..], &page.to_be_bytes()].concat()
    }

    pub(super) fn add_page(&mut self, position: Position, bytes: usize) {
        (self.pages, self.last) = (self.pages.saturating_add(1), position);
        self.weight += PAGE_WEIGHT + bytes as u64;
    }

    /// Returns an empty journal that begins where this one does, for use with `Engine::read_journal`.
    pub fn rewound(&self) -> Journal {
        Journal { prefix: self.prefix.clone(), after: self.after, last: self.after, ..Journal::default() }
    }

    /// Extends the journal by a stored page and returns the page's bytes, or `None` if the page is not the next one.
    pub(super) fn take_page<'a>(&mut self, key: &[u8], value: &'a [u8]) -> Option<&'a [u8]> {
        let ((after, position), bytes) = parse_page(value)?;
        if after != self.last || !key.ends_with(&self.pages.to_be_bytes()) {
            return None;
        }
        self.add_page(position, bytes.len());
        Some(bytes)
    }
}

/// Returns the positions of the previous page and of this page, and this page's bytes.
pub(super) fn parse_page(value: &[u8]) -> Option<((Position, Position), &[u8])> {
    let (position, rest) = value.split_first_chunk()?;
    let (covered, bytes) = rest.split_first_chunk()?;
    let position = u64::from_le_bytes(*position);
    let after = position.checked_sub(u32::from_le_bytes(*covered).into())?;
    Some(((Position(after), Position(position)), bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_needs_both_the_next_number_and_a_link_to_the_previous_page() {
        let journal = Journal { pages: 2, last: Position(7), ..Journal::default() };
        let is_taken = |number, covered: u32| {
            let value = [&10u64.to_le_bytes()[..], &covered.to_le_bytes(), b"page"].concat();
            journal.clone().take_page(&journal.key(number), &value).is_some()
        };
        assert!(is_taken(2, 3));
        assert!(!is_taken(3, 3) && !is_taken(2, 4));
    }
}
