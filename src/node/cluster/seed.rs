//! Seeds: configured addresses at which members of the cluster can be reached.

use alloc::vec::Vec;

use crate::base::id::{Address, NodeId};
use crate::member::gossip::Card;
use crate::node::config::Config;

#[derive(Clone, Debug, Hash)]
pub struct Seed {
    address: Address,
    /// The member known to be at this address, or `None` if there is none.
    member: Option<NodeId>,
}

impl Seed {
    /// Returns the configured seeds, excluding this node's own address.
    pub fn all(config: &Config) -> Vec<Seed> {
        let others = config.seeds.iter().filter(|seed| **seed != config.address);
        others.map(|address| Seed { address: address.clone(), member: None }).collect()
    }

    pub fn hear_of(&mut self, card: &Card) {
        if self.address == card.address {
            self.member = Some(card.node);
        } else {
            self.forget(card.node);
        }
    }

    pub fn forget(&mut self, node: NodeId) {
        self.member.take_if(|member| *member == node);
    }

    pub fn member(&self) -> Option<NodeId> {
        self.member
    }

    /// Returns this seed's address if no known node has that address, or only one that `is_gone`. A new node at the
    /// address of a seed must hear from the cluster before it founds another.
    pub fn stranger(&self, is_gone: impl Fn(NodeId) -> bool) -> Option<&Address> {
        self.member.is_none_or(is_gone).then_some(&self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Generation, Zone};

    fn card(node: u64, address: &str) -> Card {
        Card {
            node: NodeId(node),
            generation: Generation::nth(1),
            birth: 1,
            address: Address(address.into()),
            clients: None,
            site: Zone("z".into()).into(),
            capacity: 1,
        }
    }

    #[test]
    fn a_seed_becomes_a_stranger_again_when_its_member_changes_address() {
        let mut seed = Seed { address: Address("a".into()), member: None };
        seed.hear_of(&card(1, "b"));
        assert!(seed.stranger(|_| false).is_some());
        seed.hear_of(&card(1, "a"));
        assert!(seed.stranger(|_| false).is_none());
        seed.hear_of(&card(2, "b"));
        assert!(seed.stranger(|_| false).is_none());
        seed.hear_of(&card(1, "c"));
        assert!(seed.stranger(|_| false).is_some());
    }
}
