//! [`Watched`]: detects changes to a node's data for a key.

use std::mem::replace;
use std::string::String;
use std::vec::Vec;

use super::words;
use crate::base::bytes::Bytes;
use crate::base::sorted::SortedSet;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::causal::types::part::PartContent;
use crate::node::request::Rejection;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::host::Host;
use crate::storage::Position;

/// Every node's data for one key.
#[derive(Clone, Debug)]
pub struct Watched {
    key: Bytes,
    nodes: Vec<Seen>,
}

#[derive(Clone, Debug, Default)]
struct Seen {
    /// When the data was last read: the node's boot count, its last write position, the size of its tables (a transfer
    /// can bypass the log), and the number of faults that had taken effect.
    when: Option<(u32, Position, u64, usize)>,
    /// A description of the data, or `None` if it has not been read yet.
    data: Option<String>,
    held: Siblings,
    /// The data before it was last read.
    before: Siblings,
}

impl Watched {
    pub fn new(key: Bytes) -> Watched {
        Watched { key, nodes: Vec::new() }
    }

    /// Reads every node's data and returns the zero-based indices of the nodes whose data has changed since the last
    /// call. A stopped node does not count as changed.
    pub fn changed(&mut self, world: &World) -> Vec<usize> {
        self.nodes.resize(world.hosts().len(), Seen::default());
        let mut changed = Vec::new();
        let faults = world.effects().iter().filter(|effect| effect.effective).count();
        for (number, (seen, host)) in self.nodes.iter_mut().zip(world.hosts()).enumerate() {
            let when =
                host.node.as_ref().map(|node| (host.boot, node.appended(), node.table_bytes(), faults));
            if when.is_some() && when != seen.when {
                let copy = copy(host, &self.key);
                let data = describe(&copy);
                seen.before = replace(&mut seen.held, copy.and_then(Result::ok).unwrap_or_default());
                let was = seen.data.replace(data.clone());
                if was.as_deref().unwrap_or("nothing") != data {
                    changed.push(number);
                }
            }
            seen.when = when;
        }
        changed
    }

    /// Returns the dots that a node's latest change has added, oldest first.
    pub fn gained(&self, node: usize) -> Vec<Dot> {
        let (before, mut dots) = (words::dots(&self.nodes[node].before), words::dots(&self.nodes[node].held));
        dots.retain(|dot| !before.contains(dot));
        dots
    }

    /// Returns whether a node's latest change has removed a field, a member or its last value.
    pub fn has_shrunk(&self, node: usize) -> bool {
        !outline(&self.nodes[node].before).is_subset(&outline(&self.nodes[node].held))
    }

    /// Describes a node's data as of the last call to [`Watched::changed`]. If the node was not running then, describes
    /// the data it held just before it stopped.
    pub fn data(&self, node: usize) -> &str {
        self.nodes.get(node).and_then(|seen| seen.data.as_deref()).unwrap_or("nothing")
    }
}

/// Returns each pair of a field and a set member that holds data. A plain value has neither.
fn outline(held: &Siblings) -> SortedSet<(Option<&Bytes>, Option<&Bytes>)> {
    let parts = held.parts().iter().filter_map(|part| match &part.content {
        PartContent::Member(member) => Some((part.field.as_ref(), Some(member))),
        PartContent::Assigned(_) | PartContent::Counted(_) => Some((part.field.as_ref(), None)),
        PartContent::Cleared(_) | PartContent::Expires(_) => None,
    });
    parts
        .chain(held.versions().iter().any(|version| version.value.is_some()).then_some((None, None)))
        .collect()
}

/// Returns a node's copy of a key, or `None` if the node is not running.
pub fn copy(host: &Host, key: &[u8]) -> Option<Result<Siblings, Rejection>> {
    host.node.as_ref().map(|node| node.reader(&host.disk).read(key))
}

/// Describes a node's data for a key.
pub fn read(host: &Host, key: &[u8]) -> String {
    describe(&copy(host, key))
}

fn describe(copy: &Option<Result<Siblings, Rejection>>) -> String {
    match copy {
        Some(Ok(siblings)) => words::data(siblings),
        Some(Err(_)) => "damaged data".into(),
        None => "unknown data, because it is not running".into(),
    }
}
