//! [`Forgery`]: a store whose files can be modified without invalidating their checksums.

use std::collections::BTreeMap;
use std::ops::Range;

use kvsim::base::checksum::{checksum, mix};
use kvsim::disk::{Disk, FileKind, FileName, read_all};
use kvsim::sim::world::disk::SimDisk;
use kvsim::storage::inspect::inspect;
use kvsim::storage::{Config, OnDamage, Poisoned};

use crate::driver::{Store, small};

const FRAME_HEADER: usize = 56;

#[derive(Clone)]
pub struct Forgery {
    pub files: Vec<(FileName, Vec<u8>)>,
    /// The parts of all tables, in file order. A part's checksum is stored in a later part or in the manifest.
    pub parts: Vec<Part>,
}

/// A data block, a filter, an index or a footer.
#[derive(Clone)]
pub struct Part {
    /// The table's index in [`Forgery::files`].
    pub file: usize,
    pub bytes: Range<usize>,
    /// The original checksum, and the file index and offset of each copy.
    sum: [u8; 8],
    copies: Vec<(usize, usize)>,
}

/// Returns the checksum of `bytes`, bound to `offset` in `file`.
fn sum(file: FileName, offset: usize, bytes: &[u8]) -> [u8; 8] {
    checksum(mix(checksum(file.number, file.kind.stem().as_bytes()), offset as u64), bytes).to_le_bytes()
}

/// Returns the range of each frame in a file, without its padding.
pub fn frames(content: &[u8]) -> Vec<Range<usize>> {
    let (mut frames, mut at) = (Vec::new(), 0);
    while let Some(length) = content.get(at + 32..).and_then(<[u8]>::first_chunk) {
        let end = at + FRAME_HEADER + u32::from_le_bytes(*length) as usize;
        if end.next_multiple_of(8) > content.len() {
            break;
        }
        frames.push(at..end);
        at = end.next_multiple_of(8);
    }
    frames
}

impl Forgery {
    /// Returns an intact store with a manifest, a log, a table in level 0, and compressed tables in a deeper level.
    pub fn new() -> Forgery {
        let mut store = Store::must_open(config(), SimDisk::new());
        for n in 0..280 {
            store.put(&format!("key-{:02}", n * 7 % 100), (n % 9 > 0).then_some("valuevaluevalue"));
            if n % 10 == 9 {
                store.pump().expect("the disk works");
            }
        }
        let names = store.disk.list().expect("the disk works").into_iter();
        let files =
            names.map(|file| (file, read_all(&mut store.disk, file, 1 << 20).expect("the disk works")));
        let files: Vec<_> = files.collect();
        let mut forgery = Forgery { parts: parts(&files), files: files.clone() };
        let is_compressed = |part: &Part| files[part.file].1[part.bytes.end - 1] == 1;
        assert!(forgery.parts.iter().any(is_compressed), "the LZ4 decoder must have something to decode");
        forgery.seal();
        assert!(forgery.files == files, "the file formats have changed");
        forgery
    }

    /// Recomputes all checksums, except for any in a table's handles that have themselves been modified.
    pub fn seal(&mut self) {
        for part in &self.parts {
            let (name, content) = &self.files[part.file];
            let new = sum(*name, part.bytes.start, &content[part.bytes.clone()]);
            for &(file, at) in &part.copies {
                let stored = &mut self.files[file].1[at..at + 8];
                if *stored == part.sum {
                    stored.copy_from_slice(&new);
                }
            }
        }
        for (name, content) in self.files.iter_mut().filter(|(name, _)| name.kind != FileKind::Table) {
            for Range { start, end } in frames(content) {
                let new = sum(*name, start, &content[start + 8..end.next_multiple_of(8)]);
                content[start..start + 8].copy_from_slice(&new);
            }
        }
    }

    pub fn disk(&self) -> SimDisk {
        let mut disk = SimDisk::new();
        for (name, content) in &self.files {
            disk.append(*name, content).expect("the disk works");
        }
        disk
    }
}

/// Finds the parts of all tables without parsing them: a part ends where its checksum occurs in some file.
fn parts(files: &[(FileName, Vec<u8>)]) -> Vec<Part> {
    let mut places = BTreeMap::<&[u8], Vec<_>>::new();
    for (file, (_, content)) in files.iter().enumerate() {
        content
            .windows(8)
            .enumerate()
            .for_each(|(at, word)| places.entry(word).or_default().push((file, at)));
    }
    let mut parts = Vec::new();
    for (file, (name, content)) in
        files.iter().enumerate().filter(|(_, (name, _))| name.kind == FileKind::Table)
    {
        let mut start = 0;
        for end in 1..=content.len() {
            let sum = sum(*name, start, &content[start..end]);
            if let Some(copies) = places.get(&sum[..]) {
                parts.push(Part { file, bytes: start..end, sum, copies: copies.clone() });
                start = end;
            }
        }
        assert_eq!(start, content.len(), "every byte of a table has a checksum");
    }
    parts
}

fn config() -> Config {
    Config { reserve_bytes: 0, ..small() }
}

/// Inspects and opens a store, then reads, compacts, scrubs, repairs and writes it. Any of these steps may fail, but
/// none may panic.
pub fn exercise(mut disk: SimDisk) {
    let _ = inspect(true, &mut disk);
    if let Ok(mut store) = Store::open(Config { memtable_bytes: 500, ..config() }, disk) {
        let _ = work(&mut store);
    }
}

fn work(store: &mut Store<SimDisk>) -> Result<(), Poisoned> {
    // The reads use a copy, because the compaction would avoid any damage that they found.
    let (mut reader, mut disk) = (store.engine.clone(), store.disk.clone());
    for key in (0..100).step_by(9) {
        let _ = reader.get(format!("key-{key:02}").as_bytes(), &mut disk);
    }
    let _ = reader.visit(b"key-33", b"\xff", OnDamage::SkipKeys, &mut disk, &mut |_, _| true);
    let _ = reader.size();
    for round in 0..3 {
        store.engine.scrub();
        store.pump()?;
        if let Some(suspect) = store.engine.suspects(&mut store.disk).first() {
            let entries = suspect.ranges.iter().map(|range| (range.last.clone(), "fetched".into()));
            let _ = store.engine.repair(suspect, &entries.collect::<Vec<_>>(), &mut store.disk);
        }
        for n in 0..20 {
            let _ =
                store.engine.put(format!("key-{n}{round}").as_bytes(), Some(b"a new value"), &mut store.disk);
        }
    }
    store.pump()?;
    store.engine.invariants().expect("the invariants hold");
    Ok(())
}
