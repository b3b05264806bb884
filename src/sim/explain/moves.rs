//! [`Moves`]: notices when a node restarts with another ID or at another address.

use std::format;
use std::string::String;

use crate::base::id::{Address, NodeId};
use crate::base::sorted::SortedMap;
use crate::sim::world::World;

#[derive(Clone, Debug, Default)]
pub struct Moves {
    /// The ID and the address with which each host last ran.
    last: SortedMap<usize, (NodeId, Address)>,
    /// The host that last ran at each address.
    tenants: SortedMap<Address, usize>,
}

impl Moves {
    pub fn note(&mut self, world: &World) {
        for (number, host) in world.hosts().iter().enumerate().filter(|(_, host)| host.node.is_some()) {
            let (id, address) = (host.id(), &host.config().address);
            if self.last.get(&number).is_none_or(|last| (last.0, &last.1) != (id, address)) {
                self.last.insert(number, (id, address.clone()));
                self.tenants.insert(address.clone(), number);
            }
        }
    }

    /// Returns a remark such as `, as n1002, at a new address` for a host that has just restarted.
    pub fn describe(&self, world: &World, number: usize) -> String {
        let host = &world.hosts()[number];
        let Some((id, address)) = self.last.get(&number) else { return String::new() };
        let identity = if *id == host.id() { String::new() } else { format!(", as {}", host.id()) };
        match self.tenants.get(&host.config().address) {
            _ if *address == host.config().address => identity,
            Some(&tenant) => format!("{identity}, at a former address of n{}", tenant + 1),
            None => format!("{identity}, at a new address"),
        }
    }
}
