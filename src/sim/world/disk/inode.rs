//! [`Inode`]: one simulated file, as readers see it and as a power failure would leave it.

use std::vec::Vec;

use super::content::Content;

/// The content of a file at an earlier moment.
#[derive(Clone, Debug, Hash)]
enum Earlier {
    /// The file has only grown since it had this length. A shared copy would force the next append to copy a chunk,
    /// and a log is synced after nearly every append.
    Prefix(u64),
    Copy(Content),
}

#[derive(Clone, Debug, Hash)]
pub struct Inode {
    content: Content,
    durable: Earlier,
    /// The syncs in progress, each with its sequence number and the content that it covers.
    syncing: Vec<(u64, Earlier)>,
    /// Whether a sync of this file has failed. As on Linux, the unwritten pages are then marked clean, so later syncs
    /// report success without writing those pages (Rebello et al. 2020).
    pub sync_failed: bool,
    /// Whether a fault has changed the contents.
    pub is_damaged: bool,
}

impl Default for Inode {
    fn default() -> Inode {
        let (content, syncing, sync_failed, is_damaged) = Default::default();
        Inode { content, durable: Earlier::Prefix(0), syncing, sync_failed, is_damaged }
    }
}

impl Inode {
    pub fn content(&self) -> &Content {
        &self.content
    }

    pub fn append(&mut self, data: &[u8]) {
        self.content.append(data);
    }

    pub fn append_zeros(&mut self, len: usize) {
        self.content.append_zeros(len);
    }

    pub fn truncate(&mut self, len: u64) {
        self.detach();
        self.content.truncate(len);
    }

    /// Flips one bit in both the visible and the durable content. Returns false if the bit does not exist.
    pub fn flip_bit(&mut self, bit: u64) -> bool {
        self.detach();
        if let Earlier::Copy(durable) = &mut self.durable {
            durable.flip_bit(bit);
        }
        let flipped = self.content.flip_bit(bit);
        self.is_damaged |= flipped;
        flipped
    }

    /// Copies the earlier contents before a change that is not an append.
    fn detach(&mut self) {
        for earlier in self.syncing.iter_mut().map(|sync| &mut sync.1).chain([&mut self.durable]) {
            *earlier = Earlier::Copy(earlier.to_content(&self.content));
        }
    }

    pub fn begin_sync(&mut self, ordinal: u64) {
        self.syncing.push((ordinal, Earlier::Prefix(self.content.len())));
    }

    /// Completes a sync. Has no effect if a later sync completed first.
    pub fn finish_sync(&mut self, ordinal: u64) {
        let Some(at) = self.syncing.iter().position(|sync| sync.0 == ordinal) else { return };
        let (_, covered) = self.syncing.drain(..=at).next_back().expect("the range is not empty");
        if !self.sync_failed {
            self.durable = covered;
        }
    }

    pub fn durable_len(&self) -> u64 {
        match &self.durable {
            Earlier::Prefix(len) => *len,
            Earlier::Copy(content) => content.len(),
        }
    }

    /// Like [`Content::read_at`], for the bytes that would survive a power failure.
    pub fn read_durable(&self, offset: u64, buffer: &mut [u8]) -> usize {
        match &self.durable {
            Earlier::Prefix(len) => {
                let readable = len.saturating_sub(offset).min(buffer.len() as u64);
                self.content.read_at(offset, &mut buffer[..readable as usize])
            }
            Earlier::Copy(content) => content.read_at(offset, buffer),
        }
    }

    /// Cuts the power. If the file is torn, `survives` decides for each unsynced sector ([`Content::torn`]).
    pub fn lose_power(&mut self, survives: Option<impl FnMut() -> bool>) {
        let durable = self.durable.to_content(&self.content);
        self.content = match survives.filter(|_| !self.sync_failed) {
            Some(survives) => self.content.torn(&durable, survives),
            None => durable,
        };
        (self.durable, self.sync_failed) = (Earlier::Prefix(self.content.len()), false);
        self.syncing.clear();
    }

    /// Appends durable zeros to a file that has just lost power.
    pub fn preallocate(&mut self, len: usize) {
        self.content.append_zeros(len);
        self.durable = Earlier::Prefix(self.content.len());
    }
}

impl Earlier {
    fn to_content(&self, present: &Content) -> Content {
        match self {
            Earlier::Prefix(len) => {
                let mut content = present.clone();
                content.truncate(*len);
                content
            }
            Earlier::Copy(content) => content.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn durable(inode: &Inode) -> Vec<u8> {
        let mut bytes = std::vec![0; 16];
        let read = inode.read_durable(0, &mut bytes);
        assert_eq!(read as u64, inode.durable_len());
        bytes[..read].to_vec()
    }

    #[test]
    fn a_sync_covers_the_content_at_its_start_even_if_the_file_is_rewritten() {
        let mut inode = Inode::default();
        inode.append(b"abc");
        inode.begin_sync(1);
        inode.append(b"de");
        inode.begin_sync(2);
        inode.finish_sync(1);
        assert_eq!(durable(&inode), b"abc");
        inode.truncate(1);
        inode.append(b"xyz");
        assert_eq!(durable(&inode), b"abc");
        inode.finish_sync(2);
        assert_eq!(durable(&inode), b"abcde");
    }

    #[test]
    fn an_overtaken_sync_has_no_effect() {
        let mut inode = Inode::default();
        inode.begin_sync(1);
        inode.append(b"ab");
        inode.begin_sync(2);
        inode.finish_sync(2);
        inode.finish_sync(1);
        assert_eq!(durable(&inode), b"ab");
    }
}
