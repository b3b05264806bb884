//! Keeps the store's records of the other nodes, which are their descriptions and their marks, in step with the view.

use super::Cluster;
use crate::disk::{Disk, FileName};
use crate::node::input::Env;
use crate::node::replica::acquaintances;
use crate::node::replica::store::Store;
use crate::ring::history::History;

impl Cluster {
    /// Persists what this node has learned about other nodes. Called in every gossip round.
    pub fn remember(&mut self, store: &mut Store, env: &mut Env) {
        self.recall(store, env);
        self.witness.round(store, env.disk);
        if self.placement.is_some() {
            self.remember_members(store, env.disk);
        }
    }

    /// Follows the log at the end of a step. When the repair of a `table` begins, writes the notes about this node and
    /// the others again, because the repair drops those in damaged blocks. Reading them would not tell which ones these
    /// are: the cache may still hold an intact copy of a block.
    pub fn follow(&mut self, table: Option<FileName>, store: &mut Store, disk: &mut dyn Disk) {
        if core::mem::replace(&mut self.repaired, table) != table && table.is_some() {
            self.witness.precede_repair(store);
            self.met.extend(self.view.members().into_iter().map(|(card, _)| (card.node, card.clone())));
            self.remember_members(store, disk);
        }
        self.witness.follow(store, disk);
    }

    /// Writes the descriptions of new or restarted members to the log.
    pub fn remember_members(&mut self, store: &mut Store, disk: &mut dyn Disk) {
        self.met.retain(|_, card| !acquaintances::save(card, store, disk));
    }

    /// Loads the records that read errors hid at startup, once the store is intact. A node that has moved may have no
    /// other way to find the members.
    fn recall(&mut self, store: &mut Store, env: &mut Env) {
        if !self.lacks_records || store.engine.is_damaged() {
            return;
        }
        let members = self.notes.history.as_ref().map(History::nodes);
        let is_member = |node| members.as_ref().is_none_or(|members| members.binary_search(&node).is_ok());
        self.witness.load_marks(is_member, store, env.disk);
        for card in acquaintances::load(store, |_| true, env.disk) {
            if is_member(card.node) && self.view.card(card.node).is_none() {
                let changes = self.view.restore(card, env.now.mono);
                self.note_changes(&changes, env.out);
            }
        }
        self.lacks_records = store.engine.is_damaged();
    }
}
