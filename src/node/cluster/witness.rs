//! [`Witness`]: detects that a node has been started from a copy of its disk that was taken while the node was running.
//!
//! Such a copy looks like a disk after a crash. The difference is that a crash never loses a durable write:
//!
//! 1. In its gossip, a node tells the members that watch it the position of its latest durable write. Each of these
//!    members keeps the latest [`Mark`] and stores it on disk.
//! 2. At startup, a node records the position up to which it has recovered its log.
//! 3. A member that meets a new generation of the node returns the mark, and repeats it until the node has checked it.
//! 4. If the mark lies beyond the recovered position, the disk lacks durable writes, and the node
//!    [rebuilds](crate::node::repair::rebuild) its data.
//!
//! A mark counts only writes of keys and the floor of each sweep. If it counted the stored marks too, idle members
//! would keep each other writing.
//!
//! Limitation: a copy goes undetected if the node reported none of the missing writes, or if every member that received
//! such a report crashed before storing it.

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::{Generation, NodeId};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::disk::Disk;
use crate::member::view::{Audience, ClusterView};
use crate::node::cluster::testimony::{Mark, Testimony};
use crate::node::identity::Identity;
use crate::node::replica::keyspace;
use crate::node::replica::store::Store;
use crate::storage::{OnDamage, Position};

/// The number of its own generations that a node remembers. Marks from older generations are ignored, so the number
/// must outlast a crash loop.
const RUNS_MAX: usize = 256;
/// The number of gossip rounds for which a new mark waits to share a sync with another write.
const QUIET_ROUNDS: u8 = 4;

#[derive(Clone, Debug, Hash)]
pub struct Witness {
    runs: Runs,
    /// The start of this generation, if the earlier ones were missing or unreadable then.
    blind_start: Option<Mark>,
    /// The log position of the note that holds `runs`; `None` if the note could not be written yet.
    recorded: Option<Position>,
    /// The position that this node reports.
    reached: Option<Position>,
    /// The members that have yet to learn that this node has checked their marks.
    checked: SortedSet<NodeId>,
    /// The latest mark of each member that reports to this node.
    marks: SortedMap<NodeId, Mark>,
    /// The latest generation of each member that has checked its mark. The mark stays until a newer one replaces it,
    /// because an idle generation reports none.
    cleared: SortedMap<NodeId, Generation>,
    /// The members whose latest marks are not in the log.
    unsaved: SortedSet<NodeId>,
    /// The number of gossip rounds for which `unsaved` has been waiting.
    waited: u8,
}

/// This node's latest generations, oldest first, each with the position at which it began.
#[derive(Clone, Debug, Default, Hash, Encode, Decode)]
struct Runs {
    /// The disk's birth number. The number changes when a loss is detected, and the ensuing rebuild makes up for
    /// anything that earlier generations lost.
    birth: u64,
    starts: Vec<Mark>,
}

impl Runs {
    fn begin(&mut self, identity: &Identity, position: Position) {
        let kept = if self.birth == identity.birth { RUNS_MAX - 1 } else { 0 };
        self.starts.drain(..self.starts.len().saturating_sub(kept));
        self.starts.push(Mark { generation: identity.generation, position });
        self.birth = identity.birth;
    }

    /// Returns whether the disk lacks the write at `mark`.
    fn lack(&self, mark: Mark) -> bool {
        let is_next = |runs: &&[Mark]| runs[1].generation.count > mark.generation.count;
        let Some([run, next]) = self.starts.windows(2).find(is_next) else { return false };
        run.generation.count <= mark.generation.count
            && (run.generation != mark.generation || next.position < mark.position)
    }
}

/// Returns the mark that a store holds for `node`, or `None` if there is no readable one.
pub fn stored_mark(node: NodeId, store: &mut Store, disk: &mut dyn Disk) -> Option<Mark> {
    let bytes = store.engine.get(&keyspace::mark_key(node), disk).ok()??;
    keyspace::decode_value::<(NodeId, Mark)>(&bytes).ok().map(|(_, mark)| mark)
}

/// Returns whether a store was never used, or last used with another disk's identity, although `identity` vouches for
/// it; or whether it has already seen the generation that is now beginning. Someone has then mixed files.
pub fn is_foreign(identity: &Identity, store: &mut Store, disk: &mut dyn Disk) -> bool {
    let Ok(runs) = store.note::<Runs>(keyspace::RUNS, disk) else { return false };
    let owner = store.note::<Option<u64>>(keyspace::OWNER, disk).unwrap_or_default();
    let is_own = runs.birth == identity.birth && owner.is_none_or(|birth| birth == identity.birth);
    match runs.starts.last().filter(|_| is_own) {
        Some(last) => last.generation.count >= identity.generation.count,
        None => identity.loss().is_none(),
    }
}

/// Logs a note even while the store rejects writes.
fn force_note(engine_key: &[u8], note: &impl Encode, store: &mut Store) {
    let mut value = Vec::new();
    keyspace::encode_value(note, &mut value);
    store.engine.add_to_frame(engine_key, Some(&value));
}

impl Witness {
    /// Records the start of a generation in a newly opened store, and [loads the marks](Witness::load_marks).
    pub fn open(
        identity: &Identity,
        is_member: impl Fn(NodeId) -> bool,
        store: &mut Store,
        disk: &mut dyn Disk,
    ) -> Witness {
        let mut runs = store.note::<Runs>(keyspace::RUNS, disk).unwrap_or_default();
        let start = Mark { generation: identity.generation, position: store.appended() };
        let blind_start = runs.starts.is_empty().then_some(start);
        runs.begin(identity, store.appended());
        let (recorded, reached, checked, marks, cleared, unsaved, waited) = Default::default();
        let mut witness =
            Witness { runs, blind_start, recorded, reached, checked, marks, cleared, unsaved, waited };
        witness.load_marks(is_member, store, disk);
        witness.record_start(store, disk);
        witness
    }

    /// Loads the readable marks of the nodes for which `is_member` returns true, and deletes the rest. A mark that is
    /// already in memory takes precedence.
    pub fn load_marks(&mut self, is_member: impl Fn(NodeId) -> bool, store: &mut Store, disk: &mut dyn Disk) {
        let ((from, to), mut stored) = (keyspace::marks_range(), Vec::new());
        let _optional = store.scan_with(OnDamage::SkipKeys, &from, &to, disk, |_, value| {
            stored.extend(keyspace::decode_value::<(NodeId, Mark)>(value).ok());
            true
        });
        for (node, mark) in stored {
            if is_member(node) {
                self.marks.entry(node).or_insert(mark);
            } else {
                let _optional = store.engine.put(&keyspace::mark_key(node), None, disk);
            }
        }
    }

    /// Records that this node has begun a new generation after a loss.
    pub fn reborn(&mut self, identity: &Identity, store: &mut Store, disk: &mut dyn Disk) {
        self.runs.begin(identity, store.appended());
        (self.reached, self.blind_start) = (None, None);
        self.record_start(store, disk);
    }

    /// Logs a new birth even on a full disk. A rebuild can end there, after which the store would look
    /// [foreign](is_foreign).
    fn record_start(&mut self, store: &mut Store, disk: &mut dyn Disk) {
        let owner = Some(self.runs.birth);
        if store.note(keyspace::OWNER, disk).is_ok_and(|stored: Option<u64>| stored != owner) || self.is_new()
        {
            force_note(keyspace::OWNER, &owner, store);
        }
        self.record(store, disk);
        if self.recorded.is_none() && self.is_new() {
            force_note(keyspace::RUNS, &self.runs, store);
        }
    }

    /// Returns whether this is the first generation since the disk's birth.
    fn is_new(&self) -> bool {
        self.runs.starts.len() == 1
    }

    fn record(&mut self, store: &mut Store, disk: &mut dyn Disk) {
        self.recorded = store.write(keyspace::RUNS, &self.runs, disk).ok().map(|(_, position)| position);
    }

    /// Returns whether a member's testimony proves that this node's disk lacks durable writes.
    pub fn is_old_copy(&self, testimony: &Testimony) -> bool {
        testimony.earlier.is_some_and(|mark| {
            let is_behind = |start: Mark| {
                mark.generation.count.checked_add(1) == Some(start.generation.count)
                    && start.position < mark.position
            };
            self.runs.lack(mark) || self.blind_start.is_some_and(is_behind)
        })
    }

    /// Records testimony from the given generation of `from`. The caller must act on [`Witness::is_old_copy`] first.
    pub fn hear(&mut self, from: NodeId, generation: Generation, testimony: &Testimony) {
        self.checked.extend(testimony.earlier.map(|_| from));
        if self.marks.get(&from).is_some_and(|kept| kept.generation != generation) {
            if testimony.has_checked {
                self.cleared.insert(from, generation);
            } else if self.cleared.get(&from) != Some(&generation) {
                return;
            }
        }
        let kept = self.marks.get(&from).filter(|kept| kept.generation == generation);
        if let Some(position) = testimony.reached
            && kept.is_none_or(|kept| kept.position < position)
        {
            self.marks.insert(from, Mark { generation, position });
            self.unsaved.insert(from);
        }
    }

    /// Returns the mark that the current generation of `node` has yet to check, if the node is in contact.
    pub fn unchecked(&self, node: NodeId, view: &ClusterView) -> Option<Mark> {
        let is_current = |generation: &Generation| view.generation(node) == Some(*generation);
        let is_due =
            |mark: &Mark| !is_current(&mark.generation) && !self.cleared.get(&node).is_some_and(is_current);
        self.marks.get(&node).copied().filter(|mark| is_due(mark) && view.version(node).is_some())
    }

    /// Returns the testimony for the next gossip message to `node`, or `None` if there is nothing to report.
    pub fn tell(&mut self, node: NodeId, audience: Audience, view: &ClusterView) -> Option<Testimony> {
        let reached = self.reached.filter(|_| view.watches(node));
        // Only a reply names its recipient. Another node at the same address would mistake the mark for its own.
        let earlier = self.unchecked(node, view).filter(|_| matches!(audience, Audience::Asker(..)));
        let has_checked = self.checked.remove(&node);
        let testimony = Testimony { reached, earlier, has_checked };
        (testimony != Testimony::default() && view.version(node).is_some()).then_some(testimony)
    }

    /// Follows the log at the end of a step. If a sync is due anyway, it also covers the new marks.
    pub fn follow(&mut self, store: &mut Store, disk: &mut dyn Disk) {
        // A generation that a crash could erase from `runs` must leave no marks, or they would cause a false alarm.
        self.reached = store.last_durable().filter(|&last| self.recorded.is_some_and(|note| note < last));
        if !self.unsaved.is_empty() && store.engine.written() < store.appended() {
            self.save(store, disk);
        }
    }

    /// Writes the notes that have waited long enough. Called in every gossip round.
    pub fn round(&mut self, store: &mut Store, disk: &mut dyn Disk) {
        if self.recorded.is_none() && !store.engine.is_full() {
            self.record(store, disk);
        }
        self.waited += u8::from(!self.unsaved.is_empty());
        if self.waited >= QUIET_ROUNDS {
            self.save(store, disk);
        }
    }

    /// Writes the owner and all marks again, because a table repair may drop them.
    pub fn precede_repair(&mut self, store: &mut Store) {
        force_note(keyspace::OWNER, &Some(self.runs.birth), store);
        self.unsaved.extend(self.marks.keys().copied());
    }

    /// Writes the new marks to the log. If a write fails, a later call retries it.
    pub fn save(&mut self, store: &mut Store, disk: &mut dyn Disk) {
        self.waited = 0;
        if !store.engine.is_full() {
            self.unsaved.retain(|&node| {
                let failed = |&mark| store.write(&keyspace::mark_key(node), &(node, mark), disk).is_err();
                self.marks.get(&node).is_some_and(failed)
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    fn mark(count: u32, chance: u32, position: u64) -> Mark {
        Mark { generation: Generation { count, chance }, position: Position(position) }
    }

    #[test]
    fn a_mark_is_compared_with_the_end_of_its_own_generation() {
        // Generation 5 crashed before its record was durable.
        let runs = Runs { birth: 1, starts: [mark(3, 0, 10), mark(4, 0, 20), mark(6, 0, 30)].into() };
        assert!(!runs.lack(mark(3, 0, 20)) && runs.lack(mark(3, 0, 21)));
        assert!(!runs.lack(mark(4, 0, 30)) && runs.lack(mark(4, 0, 31)));
        assert!(
            runs.lack(mark(4, 7, 21)) && runs.lack(mark(5, 0, 21)),
            "these ran on another copy of the disk"
        );
        assert!(!runs.lack(mark(2, 0, 99)), "nothing is known about a forgotten generation");
    }

    #[test]
    fn tables_from_another_disk_are_foreign_even_beside_the_own_log() {
        let Bench { shared, mut replica, mut disk, .. } = Bench::new(3);
        Witness::open(&shared.identity, |_| true, &mut replica.store, &mut disk);
        let next = Identity { generation: Generation::nth(2), ..shared.identity };
        assert!(!is_foreign(&next, &mut replica.store, &mut disk));
        force_note(keyspace::OWNER, &Some(next.birth + 1), &mut replica.store);
        assert!(is_foreign(&next, &mut replica.store, &mut disk));
    }

    #[test]
    fn a_loss_is_detected_only_once() {
        let mut identity = Bench::new(3).shared.identity;
        let mut runs = Runs::default();
        for count in 1..=400 {
            identity.generation = Generation::nth(count);
            runs.begin(&identity, Position(count.into()));
        }
        assert!(runs.starts.len() == RUNS_MAX && runs.lack(mark(399, 0, 999)));
        (identity.generation, identity.birth) = (Generation::nth(401), identity.birth + 1);
        runs.begin(&identity, Position(401));
        assert!(!runs.lack(mark(399, 0, 999)));
    }
}
