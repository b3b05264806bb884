//! Challenges about the disk: a node keeps the room to delete data, and what it needs in order to restart.

use crate::causal::siblings::Siblings;
use crate::causal::types::edit::Update;
use crate::disk::{Disk, FileKind};
use crate::node::input::Input;
use crate::node::replica::keyspace::IRREPLACEABLE;
use crate::node::replica::saved_trees::SavedTrees;
use crate::quorum::tally::Level;
use crate::sim::judge::challenge::candidate::{Candidate, Challenge, VALUE, demand, edit, given, written};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::rehearsal::understudy::Cut;
use crate::sim::judge::remains;
use crate::sim::scenario::swarm::draws::percent;
use crate::sim::world::disk::{DiskFault, Unsynced};
use crate::sim::world::host::Host;
use crate::storage::{self, Engine};

pub const ALL: [Challenge; 3] = [
    ("disks.short_of_space", short_of_space),
    ("disks.slow_log", slow_log),
    ("disks.torn_group", torn_group),
];

/// The largest memtable that a challenge fills, in bytes.
const MEMTABLE_MAX: u64 = 32 << 10;

fn short_of_space(it: &mut Candidate) -> Result<(), Cut> {
    // This is far too little for a compaction, without which a delete frees nothing.
    let free = it.node().table_bytes().min(it.look().config().storage.table_bytes) / 8;
    it.copy.host.disk.begin_fault(0, DiskFault::Full { free, is_visible: true }, it.draws.clone());
    it.give(Input::Wake)?;
    given(free > 0 && !it.node().is_full())?;
    let (key, (siblings, _)) = (it.own_key()?, written(it.write()));
    if percent(&mut it.draws, 50) {
        it.stores(it.peer, &key, siblings)?;
    } else {
        it.submit(edit(&key, Update::TakeOut(VALUE.into()), Level::One))?;
    }
    demand(
        it.is_unwritten(&key)?,
        "disk-mismanaged",
        "accepted a value or an edit without room for a compaction",
    )
}

/// Returns the floor that would survive the loss of both the power and all tables.
fn lasting_floor(host: &Host) -> Result<u32, Cut> {
    let mut disk = host.without_power(host.disk.clone());
    let mut tables = disk.list().unwrap_or_default().into_iter().filter(|file| file.kind == FileKind::Table);
    given(tables.all(|file| disk.remove(file).is_ok()))?;
    Ok(remains::after_kill(host, disk).ok_or(Cut::Excused)?.floor())
}

/// The candidate fills a memtable, and all other disk work overtakes each sync of the log.
fn slow_log(it: &mut Candidate) -> Result<(), Cut> {
    let bytes = it.look().config().storage.memtable_bytes;
    given(bytes <= MEMTABLE_MAX && it.node().floor() > 0)?;
    let (floor, tables) = (lasting_floor(&it.copy.host)?, it.node().table_bytes());
    for _ in 0..8 {
        let (key, mut siblings) = (it.own_key()?, Siblings::default());
        siblings.put(it.write(), None, Some(std::vec![1; bytes as usize / 4].into()));
        let store = it.store(&key, siblings);
        it.tell(it.peer, store)?;
        for _ in 0..4 {
            it.copy.overtake_log()?;
            given(it.copy.host.is_up())?;
            if it.node().table_bytes() != tables {
                let is_kept = lasting_floor(&it.copy.host)? >= floor;
                return demand(is_kept, "disk-mismanaged", "had its floor only in a table after a flush");
            }
            it.copy.work(1, &mut it.draws)?;
        }
    }
    Err(Cut::Excused)
}

/// Returns whether a start after a crash would find a journal of the Merkle trees that reaches the last write.
fn keeps_trees(it: &mut Candidate, unsynced: Unsynced) -> Result<bool, Cut> {
    let mut disk = it.copy.host.disk.clone();
    disk.crash(unsynced, &mut it.draws);
    let config = storage::Config { reserve_bytes: 0, ..it.look().config().storage.clone() };
    let (mut engine, _) =
        Engine::open_keeping(config, &IRREPLACEABLE, &mut disk).map_err(|_| Cut::Excused)?;
    given(!engine.is_damaged())?;
    Ok(SavedTrees::open(&mut engine, &mut disk).is_loading())
}

fn torn_group(it: &mut Candidate) -> Result<(), Cut> {
    // A transfer, or a journal that proves incomplete, makes a node abandon its saved trees.
    given(
        !it.placement.history().is_changing() && !it.node().is_counting() && keeps_trees(it, Unsynced::Lost)?,
    )?;
    for _ in 0..16 {
        let (key, (siblings, _)) = (it.own_key()?, written(it.write()));
        let store = it.store(&key, siblings);
        it.tell(it.peer, store)?;
    }
    // The end of the first write's sync sends the others to the log as one group.
    it.copy.work(2, &mut it.draws)?;
    given(it.copy.host.is_up())?;
    let is_kept = keeps_trees(it, Unsynced::Torn)? || !keeps_trees(it, Unsynced::Kept)?;
    demand(is_kept, "disk-mismanaged", "lost its saved Merkle trees to a torn write")
}
