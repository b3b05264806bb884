//! [`Watched`]: detects changes to a node's data for a key.

use std::string::String;
use std::vec::Vec;

use super::words;
use crate::base::bytes::Bytes;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::face::Core;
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
    /// The node's boot count and last write position when its data was last read. The data is reread only if either has
    /// changed.
    when: Option<(u32, Position)>,
    /// A description of the data, or `None` if it has not been read yet.
    data: Option<String>,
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
        for (number, (seen, host)) in self.nodes.iter_mut().zip(world.hosts()).enumerate() {
            let when = host.node.as_ref().map(|node| (host.boot, node.appended()));
            if when.is_some() && when != seen.when {
                let data = read(host, &self.key);
                let was = seen.data.replace(data.clone());
                if was.as_deref().unwrap_or("nothing") != data {
                    changed.push(number);
                }
            }
            seen.when = when;
        }
        changed
    }

    /// Describes a node's data as of the last call to [`Watched::changed`]. If the node was not running then, describes
    /// the data it held just before it stopped.
    pub fn data(&self, node: usize) -> &str {
        self.nodes.get(node).and_then(|seen| seen.data.as_deref()).unwrap_or("nothing")
    }
}

/// Describes a running node's data for a key.
pub fn read(host: &Host, key: &[u8]) -> String {
    let reader = host.node.as_ref().map(|node: &Core| node.reader(&host.disk));
    match reader.map(|mut reader| reader.read(key)) {
        Some(Ok(siblings)) => words::data(&siblings),
        Some(Err(_)) => "damaged data".into(),
        None => "nothing, because it is not running".into(),
    }
}
