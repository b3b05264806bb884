//! Selects the replicas from which a read requests a whole copy. The other replicas send only a fingerprint.
//!
//! Replicas usually agree, so one whole copy is enough, and the other replicas confirm it with a 16-byte fingerprint. A
//! coordinator that is a replica has a whole copy itself. Any other coordinator requests a copy from the first replica
//! in order of preference. If no copy arrives within the 99th percentile of recent response times, the coordinator also
//! requests a copy from the next replica, so that a single slow replica does not delay the read ("speculative retry",
//! as in Cassandra; see Dean and Barroso, "The Tail at Scale", 2013). For this second request, the coordinator prefers
//! a replica that has already sent its fingerprint, since such a replica is known to be fast.

use alloc::sync::Arc;

use crate::base::id::NodeId;
use crate::base::limits::PerReplica;
use crate::causal::siblings::Siblings;
use crate::node::replica::fingerprint::fingerprint;

/// The whole copy and the fingerprints that a read has collected.
#[derive(Clone, Debug, Default, Hash)]
pub struct Copies {
    /// The first whole copy.
    first: Option<Arc<Siblings>>,
    /// The fingerprint of `first`, once another fingerprint has been compared with it. Replicas send small values
    /// whole, so reads of such values never need it.
    fingerprint: Option<Option<u128>>,
    /// The replicas from which a whole copy was requested.
    asked: PerReplica<NodeId>,
    /// Fingerprints that arrived before any whole copy.
    early: PerReplica<(NodeId, Option<u128>)>,
}

/// The result of comparing a replica's fingerprint with that of the first whole copy.
#[derive(Debug, PartialEq)]
pub enum Compared {
    Equal(Arc<Siblings>),
    /// The fingerprints differ, so the replica has to send its whole copy.
    Different,
    /// There is no whole copy yet.
    Early,
}

impl Copies {
    /// Accepts a whole copy, and returns the fingerprints that arrived before it.
    pub fn found(&mut self, siblings: &Arc<Siblings>) -> PerReplica<(NodeId, Option<u128>)> {
        if self.first.is_none() {
            self.first = Some(siblings.clone());
        }
        core::mem::take(&mut self.early)
    }

    pub fn compare(&mut self, node: NodeId, digest: Option<u128>) -> Compared {
        match &self.first {
            Some(first) => match *self.fingerprint.get_or_insert_with(|| fingerprint(first)) == digest {
                true => Compared::Equal(first.clone()),
                false => Compared::Different,
            },
            None => {
                if self.early.iter().all(|early| early.0 != node) {
                    self.early.push((node, digest));
                }
                Compared::Early
            }
        }
    }

    /// Returns whether a whole copy has arrived.
    pub fn is_found(&self) -> bool {
        self.first.is_some()
    }

    /// Records that a whole copy is requested from `node`.
    pub fn ask(&mut self, node: NodeId) {
        self.asked.push(node);
    }

    /// Returns the replica from which to request a whole copy next. `replicas` must be in order of preference.
    pub fn next(&self, replicas: &[NodeId]) -> Option<NodeId> {
        let mut next = self.early.iter().map(|early| early.0).chain(replicas.iter().copied());
        next.find(|node| !self.asked.contains(node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_has_sent_its_fingerprint_is_asked_first() {
        let replicas = [NodeId(1), NodeId(2), NodeId(3)];
        let mut copies = Copies::default();
        copies.ask(NodeId(1));
        assert_eq!(copies.next(&replicas), Some(NodeId(2)));
        assert_eq!(copies.compare(NodeId(3), Some(7)), Compared::Early);
        assert_eq!(copies.next(&replicas), Some(NodeId(3)));
        replicas[1..].iter().for_each(|&node| copies.ask(node));
        assert_eq!(copies.next(&replicas), None);
    }

    #[test]
    fn early_fingerprints_are_compared_when_the_first_copy_arrives() {
        let mut copies = Copies::default();
        copies.compare(NodeId(2), None);
        copies.compare(NodeId(2), None);
        let empty = Arc::new(Siblings::default());
        assert_eq!(copies.found(&empty).as_slice(), [(NodeId(2), None)]);
        assert_eq!(copies.compare(NodeId(2), None), Compared::Equal(empty));
        assert_eq!(copies.compare(NodeId(3), Some(7)), Compared::Different);
    }
}
