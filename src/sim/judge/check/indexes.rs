//! Checks that each member's Merkle trees and indexes agree with its data.
//!
//! No client sees these structures. A wrong tree hides a difference between replicas, and a key without its index entry
//! occupies disk space for ever.

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::sorted::SortedSet;
use crate::causal::siblings::SiblingsRef;
use crate::node::replica::keyspace;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::host::Host;

/// The maximum number of members to examine.
const MEMBERS_MAX: usize = 16;

pub fn check(hosts: &[Host]) -> Check {
    let mut findings = Findings::default();
    let members =
        hosts.iter().filter_map(|host| Some((host, host.node.as_ref().filter(|it| it.is_member())?)));
    for (host, node) in members.take(MEMBERS_MAX) {
        let (mut reader, mut contents, id) = (node.reader(&host.disk), Contents::default(), node.id());
        // A full disk may have no room for the note that records the rebuild.
        contents.is_reindexing = node.node().look().is_reindexing();
        if reader.has_wrong_trees() {
            let text = format!("the Merkle trees of {id} differ from its data");
            findings.add(|| Finding::new("wrong-trees", text).on([id]));
        }
        if reader.visit(|engine_key, value| contents.add(engine_key, value)).is_ok() {
            for (key, index) in contents.unindexed() {
                let text = || format!("{id} has no entry for {} in its index of {index}", key.escape_ascii());
                findings.add(|| Finding::new("unindexed", text()).key(key).on([id]));
            }
        }
    }
    findings.conclude("indexes", "the Merkle trees and the indexes agree with the data".into())
}

/// A summary of one store.
#[derive(Default)]
struct Contents {
    registers: SortedSet<Bytes>,
    /// The keys that need an entry in each index, and the keys that have one.
    expiring: [SortedSet<Bytes>; 2],
    swept: [SortedSet<Bytes>; 2],
    is_reindexing: bool,
}

impl Contents {
    /// Adds the next entry. In key order, the data precedes the promises.
    fn add(&mut self, engine_key: &[u8], value: &[u8]) {
        if let Some((_, key)) = keyspace::parse_data_key(engine_key) {
            let Ok(held) = keyspace::decode_value::<SiblingsRef>(value) else { return };
            let key_if = |applies: bool| applies.then(|| Bytes::new(key));
            self.registers.extend(key_if(held.ballot().is_some()));
            self.expiring[0].extend(key_if(held.ends().is_some() && !held.holds_all().is_empty()));
            let is_removable = held.is_deleted() && held.is_sweepable();
            self.swept[0]
                .extend(key_if(is_removable || held.clock().is_long() || held.has_deleted_counters()));
        }
        let promised = keyspace::parse_promise_key(engine_key).map(Bytes::new);
        self.swept[0].extend(promised.filter(|key| !self.registers.contains(key)));
        self.swept[1].extend(keyspace::parse_deleted_key(engine_key).map(Bytes::new));
        self.expiring[1].extend(keyspace::parse_expiry_key(engine_key).map(|(_, key)| Bytes::new(key)));
        self.is_reindexing |= engine_key == keyspace::REINDEX && keyspace::decode_value(value) == Ok(true);
    }

    fn unindexed(&self) -> Vec<(&Bytes, &'static str)> {
        let indexes = [(&self.expiring, "expiring keys"), (&self.swept, "keys that await a sweep")];
        let complete = indexes.into_iter().filter(|_| !self.is_reindexing);
        complete
            .flat_map(|([needed, present], name)| needed.difference(present).map(move |key| (key, name)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promise_without_a_register_needs_an_index_entry() {
        let mut contents = Contents::default();
        for (encode, missing) in
            [(keyspace::promise_key as fn(&[u8], &mut Vec<u8>), 1), (keyspace::deleted_key, 0)]
        {
            let mut engine_key = Vec::new();
            encode(b"k", &mut engine_key);
            contents.add(&engine_key, &[]);
            assert_eq!(contents.unindexed().len(), missing);
        }
    }
}
