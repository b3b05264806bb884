//! Writes and reads the pages of the [journal](crate::storage::journal).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::scan::OnDamage;
use super::{Engine, EngineStatus};
use crate::disk::Disk;
use crate::storage::journal::{HEAD_LEN, Journal, parse_page};
use crate::storage::wal::Position;

impl Engine {
    /// Starts an empty journal whose keys begin with `prefix`. If a journal is open, the new one begins where that
    /// journal ends.
    pub fn begin_journal(&mut self, prefix: &[u8]) {
        self.write_page();
        let after = self.appended();
        self.journal = Some(Journal { prefix: prefix.to_vec(), after, last: after, ..Journal::default() });
    }

    /// Returns the extent of the stored journal with this prefix, if there is one. Reads only a few of its pages.
    pub fn find_journal(&mut self, prefix: &[u8], disk: &mut dyn Disk) -> Option<Journal> {
        let named = Journal { prefix: prefix.to_vec(), ..Journal::default() };
        let mut span = |page: u32| {
            let found = self.get_with(&named.key(page), disk, |value| parse_page(value).map(|page| page.0));
            found.ok().flatten().flatten()
        };
        let (after, mut last) = span(0)?;
        // The search doubles its step until it overshoots, and then halves it. Pages that are left over from an earlier
        // journal have lower positions.
        let (mut page, mut step, mut is_bounded) = (0u32, 1u32, false);
        while step > 0 {
            match span(page.checked_add(step)?).filter(|&(_, position)| position > last) {
                Some((_, position)) => (page, last) = (page + step, position),
                None => is_bounded = true,
            }
            step = if is_bounded { step / 2 } else { step.checked_mul(2)? };
        }
        Some(Journal { pages: page.checked_add(1)?, after, last, ..named })
    }

    /// Extends `read` by the next pages of the journal `stored`, and lends their bytes to `each`. Stops once `read` has
    /// gained `weight`. Returns false if a page is missing or unreadable, or if `each` rejects it.
    pub fn read_journal(
        &mut self,
        (read, stored): (&mut Journal, &Journal),
        weight: u64,
        disk: &mut dyn Disk,
        each: &mut dyn FnMut(&[u8]) -> bool,
    ) -> bool {
        let (from, to, enough) =
            (read.key(read.pages), read.key(stored.pages), read.weight.saturating_add(weight));
        let mut is_sound = true;
        let visited = self.visit(&from, &to, OnDamage::Fail, disk, &mut |key, value| {
            is_sound = read.take_page(key, value).is_some_and(&mut *each);
            is_sound && read.weight < enough
        });
        visited.is_ok() && is_sound && (read.weight >= enough || read.last == stored.last)
    }

    /// Reopens a stored journal, which must describe every write so far.
    pub fn resume_journal(&mut self, journal: Journal) {
        assert_eq!(journal.last, self.appended(), "a journal must have no gaps");
        self.journal = Some(journal);
    }

    /// Returns the open journal, if any.
    pub fn journal(&self) -> Option<&Journal> {
        self.journal.as_ref()
    }

    /// Adds bytes to the open journal. They become durable together with the preceding write.
    pub fn add_to_journal(&mut self, bytes: &[u8]) {
        if let Some(journal) = &mut self.journal {
            journal.pending.extend_from_slice(bytes);
        }
    }

    /// Returns whether any bytes of the journal are waiting for the next page.
    pub fn is_page_pending(&self) -> bool {
        self.journal.as_ref().is_some_and(|journal| !journal.pending.is_empty())
    }

    /// Closes the open journal, if any, and deletes the first page under `prefix`. Once the returned position is
    /// durable, no stored journal reaches the end of the log. Succeeds even while the engine is rejecting writes.
    pub fn abandon_journal(&mut self, prefix: &[u8]) -> Position {
        self.journal = None;
        self.forget_journal(prefix);
        self.appended()
    }

    /// Deletes the first page under `prefix`, so that the journal is no longer found.
    pub fn forget_journal(&mut self, prefix: &[u8]) {
        self.add_to_frame(&Journal { prefix: prefix.to_vec(), ..Journal::default() }.key(0), None);
    }

    /// Adds a page to the current frame, unless nothing has happened since the previous page.
    pub(super) fn write_page(&mut self) {
        let appended = self.appended();
        let is_due = |journal: &mut Journal| journal.last < appended || !journal.pending.is_empty();
        let Some(mut journal) = self.journal.take_if(is_due) else { return };
        let position = appended.next();
        let covered = u32::try_from(position.0 - journal.last.0).expect("a page covers only one frame");
        let mut value = Vec::with_capacity(HEAD_LEN + journal.pending.len());
        value.extend_from_slice(&position.0.to_le_bytes());
        value.extend_from_slice(&covered.to_le_bytes());
        value.append(&mut journal.pending);
        self.add_to_frame(&journal.key(journal.pages), Some(&value));
        journal.add_page(position, value.len() - HEAD_LEN);
        self.journal = Some(journal);
    }

    /// Adds a write to the current frame, even if that frame is full or the engine is rejecting writes.
    pub fn add_to_frame(&mut self, key: &[u8], value: Option<&[u8]>) {
        if matches!(self.status, EngineStatus::Open) {
            self.wal.append((key, value), usize::MAX);
            Arc::make_mut(&mut self.active).insert(key, value);
        }
    }
}
