//! [`Mixture`]: a restore that goes wrong and leaves a directory with files from two moments or two disks.

use std::vec::Vec;

use crate::disk::{FileKind, FileName};
use crate::sim::world::disk::SimDisk;

/// The files of a directory that serve one purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Part {
    Identity,
    Layouts,
    /// The manifests and the pointer to the newest.
    Manifest,
    Logs,
    Tables,
}

impl Part {
    pub const ALL: [Part; 5] = [Part::Identity, Part::Layouts, Part::Manifest, Part::Logs, Part::Tables];

    pub fn name(self) -> &'static str {
        match self {
            Part::Identity => "identity",
            Part::Layouts => "layouts",
            Part::Manifest => "manifest",
            Part::Logs => "logs",
            Part::Tables => "tables",
        }
    }

    fn of(file: FileName) -> Option<Part> {
        match file.kind {
            FileKind::Identity => Some(Part::Identity),
            FileKind::Layout => Some(Part::Layouts),
            FileKind::Current | FileKind::Manifest => Some(Part::Manifest),
            FileKind::Wal => Some(Part::Logs),
            FileKind::Table => Some(Part::Tables),
            FileKind::Temp | FileKind::Reserve | FileKind::Trees => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Mixture {
    /// The parts that come from the copy. The others stay as they are.
    pub only: Vec<Part>,
    /// The parts that are missing afterwards.
    pub without: Vec<Part>,
    /// Whether the copy's files overwrite only those of the same name, as `cp` does, so that newer files remain.
    pub overlay: bool,
    /// The host whose disk was copied, if it is another one.
    pub from: Option<usize>,
}

impl Mixture {
    /// Returns whether the node may have forgotten something without being able to tell from its own files. An old log
    /// looks like a crash, nothing else records a vote on a layout, and the log may have lost the record of a run.
    pub fn may_pass_unnoticed(&self) -> bool {
        let is_copied = |part| self.only.contains(&part) && !self.without.contains(&part);
        is_copied(Part::Logs) && self.from.is_none() || is_copied(Part::Layouts) || is_copied(Part::Identity)
    }
}

impl SimDisk {
    /// Returns this disk with files from `copy`. Neither disk may have unsynced changes.
    pub fn mixed_with(mut self, copy: &SimDisk, mixture: &Mixture) -> SimDisk {
        let is_in = |parts: &[Part], file| Part::of(file).is_some_and(|part| parts.contains(&part));
        self.names.retain(|&file, _| mixture.overlay || !is_in(&mixture.only, file));
        for (&file, inode) in copy.names.iter().filter(|&(&file, _)| is_in(&mixture.only, file)) {
            self.next_inode += 1;
            self.inodes.insert(self.next_inode, copy.inodes[inode].clone());
            self.names.insert(file, self.next_inode);
        }
        self.names.retain(|&file, _| !is_in(&mixture.without, file));
        (self.durable_names, self.is_mixed) = (self.names.clone(), true);
        self.forget_unnamed();
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, SyncTarget, read_all};
    use std::string::String;

    fn disk(content: &str, log: u64) -> SimDisk {
        let mut disk = SimDisk::new();
        for (kind, number) in [(FileKind::Identity, 0), (FileKind::Wal, log), (FileKind::Table, 1)] {
            let file = FileName::new(kind, number);
            disk.append(file, content.as_bytes()).expect("there is space");
            disk.sync(SyncTarget::File(file)).expect("a healthy disk");
        }
        disk.sync(SyncTarget::Directory).expect("a healthy disk");
        disk
    }

    fn mix(only: &[Part], without: &[Part], overlay: bool) -> Vec<String> {
        let mixture = Mixture { only: only.into(), without: without.into(), overlay, from: None };
        let mut disk = disk("new", 3).mixed_with(&disk("old", 2), &mixture);
        let files = disk.list().expect("a healthy disk");
        let describe = |file: FileName| {
            let content = read_all(&mut disk, file, 9).expect("readable");
            std::format!("{} {}", String::from_utf8_lossy(&content), file.kind.stem())
        };
        files.into_iter().map(describe).collect()
    }

    #[test]
    fn only_the_named_parts_are_replaced_or_removed() {
        assert_eq!(mix(&[Part::Logs], &[], false), ["new identity", "old wal", "new table"]);
        assert_eq!(mix(&[Part::Identity], &[Part::Tables], false), ["old identity", "new wal"]);
    }

    #[test]
    fn an_overlay_keeps_the_files_that_the_copy_lacks() {
        assert_eq!(mix(&Part::ALL, &[], true), ["old identity", "old wal", "new wal", "old table"]);
    }
}
