//! Selects the replicas from which a read requests a full copy. The other replicas send only a fingerprint.
//!
//! Replicas usually agree, so one full copy is enough. The other replicas confirm it with a 16-byte fingerprint. A
//! coordinator that is itself a replica already has a full copy. Any other coordinator requests one from the first
//! replica in preference order. If no copy arrives within the 99th percentile of recent response times, the coordinator
//! also requests one from the next replica, so that a single slow replica does not delay the read ("speculative retry",
//! as in Cassandra; see Dean and Barroso, "The Tail at Scale", 2013). If possible, the second request goes to a replica
//! that has already sent its fingerprint and is therefore known to be fast.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::limits::PerReplica;
use crate::causal::siblings::Siblings;
use crate::node::replica::fingerprint::fingerprint;

/// The full copy and fingerprints collected by a read.
#[derive(Clone, Debug, Default, Hash)]
pub struct Copies {
    /// The first full copy to arrive.
    first: Option<Arc<Siblings>>,
    /// The fingerprint of `first`, computed lazily when a comparison needs it. Reads of small values never need it,
    /// because replicas send such values in full.
    fingerprint: Option<Option<u128>>,
    /// The replicas from which a full copy has been requested.
    asked: PerReplica<NodeId>,
    /// Fingerprints that arrived before any full copy.
    early: Vec<(NodeId, Option<u128>)>,
    is_disputed: bool,
}

/// The result of comparing a replica's fingerprint with that of the first full copy.
#[derive(Debug, PartialEq)]
pub enum Compared {
    Equal(Arc<Siblings>),
    /// The fingerprint differs from that of this full copy.
    Different(Arc<Siblings>),
    /// No full copy has arrived yet.
    Early,
}

impl Copies {
    /// Records a full copy and returns the fingerprints that arrived before it.
    pub fn found(&mut self, siblings: &Arc<Siblings>) -> Vec<(NodeId, Option<u128>)> {
        if self.first.is_none() {
            self.first = Some(siblings.clone());
        }
        core::mem::take(&mut self.early)
    }

    pub fn compare(&mut self, node: NodeId, digest: Option<u128>) -> Compared {
        match &self.first {
            Some(first) => match *self.fingerprint.get_or_insert_with(|| fingerprint(first)) == digest {
                true => Compared::Equal(first.clone()),
                false => {
                    self.is_disputed = true;
                    Compared::Different(first.clone())
                }
            },
            None => {
                if self.early.iter().all(|early| early.0 != node) {
                    self.early.push((node, digest));
                }
                Compared::Early
            }
        }
    }

    /// Returns whether a full copy has arrived.
    pub fn is_found(&self) -> bool {
        self.first.is_some()
    }

    /// Returns whether a fingerprint has differed from that of the first full copy.
    pub fn is_disputed(&self) -> bool {
        self.is_disputed
    }

    /// Records that a full copy has been requested from `node`.
    pub fn ask(&mut self, node: NodeId) {
        self.asked.push(node);
    }

    /// Returns the next replica to ask for a full copy. `replicas` must be in preference order.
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
        assert_eq!(copies.compare(NodeId(2), None), Compared::Equal(empty.clone()));
        assert_eq!(copies.compare(NodeId(3), Some(7)), Compared::Different(empty));
    }
}
