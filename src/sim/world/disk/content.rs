//! The bytes of a simulated file, stored in chunks. Chunks are shared between clones and copied on write.

use core::fmt;
use core::hash::{Hash, Hasher};
use std::sync::Arc;
use std::vec::Vec;

use crate::base::checksum::checksum;

/// The sector size in bytes. In a crash, each sector is kept or lost as a whole.
pub const SECTOR: u64 = 512;
/// The size of every chunk except the last, in bytes. After a clone, the next append must copy the last chunk. Small
/// chunks keep this copy cheap.
const CHUNK: u64 = 4 << 10;
/// The number of chunks in every group except the last. Cloning a file copies one pointer per group.
const GROUP: usize = 64;

type Chunk = Arc<Vec<u8>>;

std::thread_local! {
    /// The chunk that stands for all appended zeros. Each thread has its own, so threads do not contend for its count.
    static ZEROS: Chunk = Arc::new(std::vec![0; CHUNK as usize]);
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Content {
    groups: Vec<Arc<Vec<Chunk>>>,
}

/// Computes the checksum only once for consecutive occurrences of the same chunk.
impl Hash for Content {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.len());
        let mut last: Option<(&Chunk, u64)> = None;
        for chunk in self.groups.iter().flat_map(|group| group.iter()) {
            let known = last.filter(|(last, _)| Arc::ptr_eq(last, chunk));
            let sum = known.map_or_else(|| checksum(0, chunk), |(_, sum)| sum);
            hasher.write_u64(sum);
            last = Some((chunk, sum));
        }
    }
}

/// Shows each chunk as its length and checksum.
impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let chunks = self.groups.iter().flat_map(|group| group.iter());
        f.debug_list().entries(chunks.map(|chunk| (chunk.len(), checksum(0, chunk)))).finish()
    }
}

impl Content {
    pub fn len(&self) -> u64 {
        let Some((group, last)) = self.groups.last().and_then(|group| Some((group, group.last()?))) else {
            return 0;
        };
        let before = (self.groups.len() - 1) * GROUP + group.len() - 1;
        before as u64 * CHUNK + last.len() as u64
    }

    /// Returns the chunk that contains the byte at `offset`, or `None` if the file is too short.
    fn chunk(&self, offset: u64) -> Option<&Chunk> {
        let index = (offset / CHUNK) as usize;
        self.groups.get(index / GROUP)?.get(index % GROUP)
    }

    fn chunk_mut(&mut self, offset: u64) -> Option<&mut Chunk> {
        let index = (offset / CHUNK) as usize;
        Arc::make_mut(self.groups.get_mut(index / GROUP)?).get_mut(index % GROUP)
    }

    /// Returns the last group. If that group is full, appends a new one and returns it instead.
    fn last_group(&mut self) -> &mut Vec<Chunk> {
        if self.groups.last().is_none_or(|group| group.len() == GROUP && is_full(&group[GROUP - 1])) {
            self.groups.push(Arc::new(Vec::with_capacity(GROUP)));
        }
        Arc::make_mut(self.groups.last_mut().expect("at least one group exists"))
    }

    /// Returns the last chunk. If that chunk is full, appends a new one and returns it instead.
    fn last_mut(&mut self) -> &mut Chunk {
        let group = self.last_group();
        if group.last().is_none_or(is_full) {
            group.push(Arc::new(Vec::with_capacity(if group.is_empty() { 0 } else { CHUNK as usize })));
        }
        group.last_mut().expect("the group has at least one chunk")
    }

    /// Reads `buffer.len()` bytes at `offset`, or fewer at the end of the file. Returns the number of bytes read.
    pub fn read_at(&self, offset: u64, buffer: &mut [u8]) -> usize {
        let mut read = 0;
        while read < buffer.len() {
            let at = offset.saturating_add(read as u64);
            let Some(chunk) = self.chunk(at) else { break };
            let Some(rest) = chunk.get((at % CHUNK) as usize..).filter(|rest| !rest.is_empty()) else {
                break;
            };
            let count = rest.len().min(buffer.len() - read);
            buffer[read..read + count].copy_from_slice(&rest[..count]);
            read += count;
        }
        read
    }

    pub fn append(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            let last = self.last_mut();
            let (now, later) = data.split_at(data.len().min(CHUNK as usize - last.len()));
            if let Some(own) = Arc::get_mut(last) {
                own.extend_from_slice(now);
            } else {
                // A cloned `Vec` would have no spare capacity for the appends that follow.
                let mut copy = Vec::with_capacity(CHUNK as usize);
                copy.extend_from_slice(last);
                copy.extend_from_slice(now);
                *last = Arc::new(copy);
            }
            data = later;
        }
    }

    /// Appends zeros. Chunks that consist entirely of appended zeros share a single allocation.
    pub fn append_zeros(&mut self, len: usize) {
        let zeros = ZEROS.with(Chunk::clone);
        let head = len.min((self.len().next_multiple_of(CHUNK) - self.len()) as usize);
        self.append(&zeros[..head]);
        for _ in 0..(len - head) / zeros.len() {
            self.last_group().push(zeros.clone());
        }
        self.append(&zeros[..(len - head) % zeros.len()]);
    }

    /// Truncates the file to `len` bytes if it is longer.
    pub fn truncate(&mut self, len: u64) {
        if len >= self.len() {
            return;
        }
        let chunks = len.div_ceil(CHUNK) as usize;
        self.groups.truncate(chunks.div_ceil(GROUP));
        if let Some(last) = self.groups.last_mut() {
            Arc::make_mut(last).truncate(chunks - (chunks - 1) / GROUP * GROUP);
        }
        if let Some(last) = self.chunk_mut(len.saturating_sub(1)) {
            Arc::make_mut(last).truncate((len - (len - 1) / CHUNK * CHUNK) as usize);
        }
    }

    pub fn flip_bit(&mut self, bit: u64) -> bool {
        let at = bit / 8;
        let Some(chunk) = self.chunk_mut(at).filter(|chunk| at % CHUNK < chunk.len() as u64) else {
            return false;
        };
        Arc::make_mut(chunk)[(at % CHUNK) as usize] ^= 1 << (bit % 8);
        true
    }

    fn to_vec(&self) -> Vec<u8> {
        let mut bytes = std::vec![0; self.len() as usize];
        self.read_at(0, &mut bytes);
        bytes
    }

    /// Returns the content after a crash. `self` is the content that readers saw before the crash, and `durable` is the
    /// content at the last sync. `survives` is called once per unsynced sector to decide whether the sector survives.
    /// If synced bytes were truncated or replaced, an extra initial call decides whether the truncation survives.
    pub fn torn(&self, durable: &Content, mut survives: impl FnMut() -> bool) -> Content {
        if self == durable {
            return self.clone();
        }
        let (now, then) = (self.to_vec(), durable.to_vec());
        let common = now.iter().zip(&then).take_while(|(a, b)| a == b).count();
        let mut bytes = then;
        if common < bytes.len() && survives() {
            bytes.truncate(common);
        }
        let mut start = common;
        while start < now.len() {
            let end = ((start as u64 / SECTOR + 1) * SECTOR).min(now.len() as u64) as usize;
            if survives() {
                bytes.resize(bytes.len().max(end), 0);
                bytes[start..end].copy_from_slice(&now[start..end]);
            }
            start = end;
        }
        let mut content = Content::default();
        content.append(&bytes);
        content
    }
}

fn is_full(chunk: &Chunk) -> bool {
    chunk.len() as u64 == CHUNK
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::checksum::state_hash;

    fn content(bytes: &[u8]) -> Content {
        let mut content = Content::default();
        content.append(bytes);
        content
    }

    #[test]
    fn appends_reads_and_truncations_work_across_chunk_boundaries() {
        let group = GROUP as u64 * CHUNK;
        let bytes: Vec<u8> = (0..group + 3 * CHUNK + 100).map(|n| (n % 251) as u8).collect();
        let mut written = Content::default();
        bytes.chunks(777).for_each(|part| written.append(part));
        assert_eq!(written.to_vec(), bytes);
        let whole = written.clone();
        let beyond = [group + 3 * CHUNK + 100, group + 2 * CHUNK, group + 1, group, group - 1];
        for len in beyond.into_iter().chain([3 * CHUNK + 1, 3 * CHUNK, 3 * CHUNK - 1, CHUNK, 1, 0]) {
            written.truncate(len);
            assert_eq!(written.len(), len);
            assert_eq!(written.to_vec(), bytes[..len as usize]);
            // Files with the same bytes compare equal, regardless of how they were written.
            assert_eq!(written, content(&bytes[..len as usize]));
            let mut grown = written.clone();
            grown.append(&bytes[len as usize..]);
            assert_eq!(grown, whole);
        }
        let mut buffer = [0; 10];
        assert_eq!(written.read_at(u64::MAX, &mut buffer), 0);
    }

    #[test]
    fn shared_zeros_behave_like_written_zeros() {
        let chunk = CHUNK as usize;
        for (before, len) in
            [(0, 0), (0, 3 * chunk), (5, 7), (5, (GROUP + 2) * chunk + 9), (chunk, chunk + 1)]
        {
            let mut padded = content(&std::vec![1; before]);
            let mut written = padded.clone();
            padded.append_zeros(len);
            written.append(&std::vec![0; len]);
            assert_eq!((&padded, state_hash(&padded)), (&written, state_hash(&written)));
            let (hash, bit) = (state_hash(&padded), (before + len / 2) as u64 * 8);
            assert_eq!(padded.flip_bit(bit), written.flip_bit(bit));
            assert!(padded == written && (len == 0 || state_hash(&padded) != hash), "{before} {len}");
        }
    }

    #[test]
    fn a_crash_keeps_synced_bytes_and_fills_lost_sectors_with_zeros() {
        let durable = content(&[1; 700]);
        let mut now = durable.clone();
        now.append(&[2; 1000]);
        let mut coins = [false, false, true, false].into_iter();
        let torn = now.torn(&durable, || coins.next().expect("only three sectors are unsynced")).to_vec();
        assert_eq!(coins.len(), 1);
        assert_eq!(torn[..700], [1; 700]);
        assert_eq!(torn[700..1024], [0; 324]);
        assert_eq!(torn[1024..1536], [0; 512]);
        assert_eq!(torn[1536..], [2; 164]);
        assert_eq!(now.torn(&durable, || false), durable);
        assert_eq!(now.torn(&durable, || true), now);
    }

    #[test]
    fn a_crash_may_undo_a_truncation_of_synced_bytes() {
        let durable = content(&[1; 700]);
        let now = content(&[1; 100]);
        assert_eq!(now.torn(&durable, || false), durable);
        assert_eq!(now.torn(&durable, || true), now);
    }
}
