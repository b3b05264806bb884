//! [`Ballots`]: checks that the next layout change will outrank every ballot for a register. A ballot with a version
//! from another cluster does harm only if a change also overtakes an unfinished proposal.

use std::format;

use crate::base::sorted::SortedMap;
use crate::node::message::Message;
use crate::quorum::register::RegisterAsk;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::observation::Observation;

#[derive(Clone, Debug, Default, Hash)]
pub struct Ballots {
    /// The highest layout version that any node has adopted, by the founding of its cluster.
    versions: SortedMap<u32, u32>,
}

impl Ballots {
    pub fn observe(&mut self, seen: &Observation, world: &World) -> Option<Finding> {
        match *seen {
            Observation::Adopted { host } => self.newest_version(host, world).and(None),
            Observation::Sent { from, message: Message::Register { ref key, ref ask, .. }, .. } => {
                let RegisterAsk::Promise(ballot) = **ask else { return None };
                let newest = self.newest_version(from, world).filter(|&newest| newest < ballot.newest)?;
                let (now, used) = (world.now(), ballot.newest);
                let text = format!(
                    "at {now}, n{} used a ballot of layout {used} for {key:?}, but its cluster is at layout {newest}",
                    from + 1
                );
                Some(Finding::new("foreign-ballot", text).on_host(from).at(now))
            }
            _ => None,
        }
    }

    /// Notes the layout of the node on `host`, and returns the highest version that its cluster has reached.
    fn newest_version(&mut self, host: usize, world: &World) -> Option<u32> {
        let id = world.hosts()[host].node.as_ref()?.placement()?.id();
        let newest = self.versions.entry(id.founding).or_default();
        *newest = id.version.max(*newest);
        Some(*newest)
    }
}
