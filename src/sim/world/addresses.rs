//! [`Addresses`]: the address of each host, and the addresses at which each node believes its peers to be.
//!
//! By default, a frame finds its recipient by ID. With an [`Addressing`], it travels as in the real runtime: to the
//! last address that its sender has learned, whichever node listens there now. The name of a host, such as `n2`, always
//! leads to that host, as a DNS name would. The seeds are such names.

use std::vec::Vec;
use std::{format, vec};

use schemars::JsonSchema;
use serde::Deserialize;

use crate::base::id::{Address, NodeId};
use crate::base::rng::Stream;
use crate::base::sorted::SortedMap;
use crate::node::outbox::Target;

/// The addresses that nodes advertise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Addressing {
    /// Each node advertises the name of its host.
    Fixed,
    /// A node gets an unused address whenever it restarts.
    Fresh,
    /// A founder that restarts may also get the former address of another node.
    Recycled,
}

#[derive(Clone, Debug, Hash)]
pub struct Addresses {
    /// The host that each name leads to.
    names: SortedMap<Address, usize>,
    /// Every address that has been leased, with the host that has it now.
    leases: SortedMap<Address, Option<usize>>,
    /// The peer addresses known to the process on each host.
    books: Vec<SortedMap<NodeId, Address>>,
}

impl Addresses {
    pub fn new(names: impl Iterator<Item = Address>) -> Addresses {
        let names: SortedMap<Address, usize> = names.zip(0..).collect();
        Addresses { books: vec![SortedMap::new(); names.len()], names, leases: SortedMap::new() }
    }

    /// Records the addresses that the node on `host` has learned or forgotten.
    pub fn learn(&mut self, host: usize, news: impl Iterator<Item = (NodeId, Option<Address>)>) {
        for (node, address) in news {
            match address {
                Some(address) => self.books[host].insert(node, address),
                None => self.books[host].remove(&node),
            };
        }
    }

    pub fn forget_all(&mut self, host: usize) {
        self.books[host].clear();
    }

    /// Returns the host that receives what `from` sends to `target`, if any.
    pub fn resolve(&self, from: usize, target: &Target) -> Option<usize> {
        let address = match target {
            Target::Node(node) => self.books[from].get(node)?,
            Target::Address(address) => address,
        };
        self.names.get(address).copied().or_else(|| *self.leases.get(address)?)
    }

    /// Moves `host` to a used address whose tenant passes `may_take`, or to an unused address if there is none.
    pub fn lease(
        &mut self,
        host: usize,
        may_take: impl Fn(Option<usize>) -> bool,
        draws: &mut Stream,
    ) -> Address {
        let free: Vec<_> =
            self.leases.iter().filter(|&(_, &tenant)| tenant != Some(host) && may_take(tenant)).collect();
        let address = match free.len() {
            0 => Address(format!("ip{}", self.leases.len() + 1).into()),
            count => free[draws.below(count as u64) as usize].0.clone(),
        };
        self.leases.values_mut().filter(|tenant| **tenant == Some(host)).for_each(|tenant| *tenant = None);
        self.leases.insert(address.clone(), Some(host));
        address
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_reaches_the_current_tenant_of_the_address_that_its_sender_knows() {
        let names = ["n1", "n2", "n3"].map(|name| Address(name.into()));
        let (mut addresses, draws) = (Addresses::new(names.iter().cloned()), &mut Stream::new(0, "test", 0));
        let (first, n2) = (addresses.lease(1, |_| false, draws), Target::Node(NodeId(2)));
        assert_eq!(addresses.resolve(0, &n2), None);
        addresses.learn(0, [(NodeId(2), Some(first.clone()))].into_iter());
        assert_eq!(addresses.resolve(0, &n2), Some(1));
        addresses.lease(1, |_| true, draws);
        assert_eq!(addresses.resolve(0, &n2), None);
        assert_eq!(addresses.resolve(0, &Target::Address(names[1].clone())), Some(1));
        assert_eq!(addresses.lease(2, |tenant| tenant.is_none(), draws), first);
        assert_eq!(addresses.resolve(0, &n2), Some(2));
        addresses.forget_all(0);
        assert_eq!(addresses.resolve(0, &n2), None);
    }
}
