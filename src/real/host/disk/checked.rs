//! [`Checked`]: the stretches of tables that a scan has just found in the page cache.
//!
//! Checking the page cache copies the data, and each step of a scan prefetches far more than it reads. Without this
//! record, a scan would copy each byte five to twenty times.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::base::recent::Recent;
use crate::disk::{FileName, FileRange};

/// A shorter range is probably a single block, which must not displace the stretch of a scan.
const LEN_MIN: u64 = 32 << 10;
/// The time after which a stretch is checked again, because the kernel may have evicted it.
const LIFETIME: Duration = Duration::from_millis(250);
const FILES_MAX: usize = 128;

#[derive(Clone, Debug, Default)]
pub struct Checked(Recent<FileName, (Range<u64>, Instant)>);

impl Checked {
    /// Returns whether `range` is cached. Calls `check` only for the part that has not just passed a check.
    pub fn is_cached(&mut self, range: FileRange, check: impl FnOnce(FileRange) -> bool) -> bool {
        if range.len < LEN_MIN {
            return check(range);
        }
        let (now, end) = (Instant::now(), range.offset.saturating_add(range.len));
        let known = self
            .0
            .get(&range.file)
            .filter(|(known, at)| known.contains(&range.offset) && now - *at < LIFETIME);
        let (known, at) = known.cloned().unwrap_or((range.offset..range.offset, now));
        let is_cached =
            end <= known.end || check(FileRange { offset: known.end, len: end - known.end, ..range });
        if is_cached {
            self.0.insert(range.file, (known.start..known.end.max(end), at), FILES_MAX);
        }
        is_cached
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FileKind;

    const FILE: FileName = FileName::new(FileKind::Table, 1);

    /// Returns the offset and the length that a request has checked. All numbers are in KiB.
    fn ask(checked: &mut Checked, (offset, len): (u64, u64), is_cached: bool) -> Option<(u64, u64)> {
        let mut asked = None;
        checked.is_cached(FileRange { file: FILE, offset: offset << 10, len: len << 10 }, |range| {
            asked = Some((range.offset >> 10, range.len >> 10));
            is_cached
        });
        asked
    }

    /// Returns a record in which the second hundred KiB were checked `at` that time.
    fn checked(at: Instant) -> Checked {
        let mut checked = Checked::default();
        checked.0.insert(FILE, (100 << 10..200 << 10, at), FILES_MAX);
        checked
    }

    #[test]
    fn a_scan_checks_only_its_new_bytes() {
        let checked = &mut checked(Instant::now() + Duration::from_secs(3_600));
        assert_eq!(ask(checked, (900, 4), true), Some((900, 4)));
        let asked = [false, true, true].map(|is_cached| ask(checked, (110, 100), is_cached));
        assert_eq!(asked, [Some((200, 10)), Some((200, 10)), None]);
        assert_eq!(ask(checked, (90, 100), true), Some((90, 100)));
    }

    #[test]
    fn an_old_check_does_not_count() {
        assert_eq!(ask(&mut checked(Instant::now() - LIFETIME), (100, 100), true), Some((100, 100)));
    }
}
