//! [`Config`]: a node's settings, taken from a configuration file or a scenario.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::base::id::{Address, ClusterId, NodeId, Zone};
use crate::base::limits::{CAPACITY_MAX, N_MAX, NAME_MAX, PREFIXES_MAX, VALUE_DEFAULT_MAX, VALUE_MAX};
use crate::base::site::Site;
use crate::base::time::Duration;
use crate::member::gossip::{GossipLimits, Join};
pub use crate::node::consistency::ConfigError;
use crate::node::consistency::Consistency;
use crate::node::limits::{self, Limits};
use crate::ring::strong::StrongPrefixes;
use crate::storage;

/// The zone of a node whose configuration names none.
pub const DEFAULT_ZONE: &str = "default";

/// The default of [`Config::hint_age_max`].
pub const HINT_AGE_MAX: Duration = Duration::from_secs(3 * 3600);

/// The minimum interval between runs of a periodic task.
const EVERY_MIN: Duration = Duration::from_millis(1);

/// A node's settings.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The cluster this node belongs to. Frames from other clusters are rejected.
    pub cluster: ClusterId,
    /// This node's ID. If `None`, the node generates one on first startup.
    pub node: Option<NodeId>,
    /// The address at which peers reach this node.
    pub address: Address,
    /// The address at which clients reach this node. The node advertises this address to its peers but does not
    /// otherwise use it.
    pub clients: Option<Address>,
    /// This node's failure domains. A key's replicas are placed on distinct hosts and, as far as possible, in distinct
    /// zones.
    pub site: Site,
    /// The weight that determines this node's share of the data, from 1 to [`CAPACITY_MAX`]. A node with twice the
    /// weight stores about twice as much data.
    pub capacity: u16,
    /// The addresses of the peers to contact first. A node founds the cluster if its own address comes first in this
    /// list.
    pub seeds: Vec<Address>,
    /// The number of hosts, including the founder's, that must be up before the founder creates the cluster.
    pub founders: u16,
    /// Controls when the node becomes a member. With [`Join::Manual`], the node also refrains from proposing automatic
    /// layout changes.
    pub join: Join,
    /// How long the load must stay high before the cluster raises its target size.
    pub grow_after: Duration,
    /// How long the load must stay low before the cluster reduces its target size by one member. An operator's
    /// change pauses scaling for twice as long.
    pub shrink_after: Duration,
    /// The number of replicas per key.
    pub n: u8,
    /// The strong-key prefixes. The founder's setting applies permanently to the whole cluster; on any other node, the
    /// setting has no effect.
    pub strong: StrongPrefixes,
    /// The default consistency settings, which a request or its connection can override.
    pub consistency: Consistency,
    /// The age at which a hint is dropped, unless an acknowledged write may depend on it. After a longer outage, a
    /// replica catches up through Merkle repair, which is cheaper than delivering a large number of hints.
    pub hint_age_max: Duration,
    /// How far a version's stamp may be ahead of this node's wall clock. A stamp that is further ahead does not advance
    /// the stamps of later writes.
    pub clock_skew_max: Duration,
    /// The number of gossip rounds for which the node probes the address of a possible duplicate.
    pub probe_rounds: u64,
    /// The maximum size of a value in bytes, from 1 to [`VALUE_MAX`].
    pub value_max: u32,
    /// The interval at which this node gossips and advances its heartbeat.
    pub gossip_every: Duration,
    /// How long a member may go without a new heartbeat before this node suspects it.
    pub suspect_after: Duration,
    /// The interval at which this node compares Merkle trees with a peer.
    pub exchange_every: Duration,
    /// The interval at which this node scrubs one of its tables to detect corruption in data that is never read. At one
    /// 8 MB table per minute, scrubbing 100 GB takes about nine days.
    pub scrub_every: Duration,
    /// Whether the node gives up damaged or missing data of which it is the only replica, so that the keys can be
    /// written again. An older value may take the place of a lost value or delete.
    pub abandon_damage: bool,
    /// The minimum interval between sweeps, which remove the tombstones of deleted keys. Tombstones are retained for at
    /// least this long, because a client may retry an older write. Zero disables sweeps. The setting must be the same
    /// on all nodes.
    pub sweep_every: Duration,
    pub limits: Limits,
    pub gossip: GossipLimits,
    pub storage: storage::Config,
}

impl Config {
    /// Returns the default settings for a node at `address` that founds `cluster` on its own.
    pub fn new(cluster: ClusterId, address: Address) -> Config {
        Config {
            cluster,
            node: None,
            site: Zone(DEFAULT_ZONE.into()).into(),
            capacity: 1,
            seeds: alloc::vec![address.clone()],
            address,
            clients: None,
            founders: 1,
            join: Join::Auto,
            grow_after: Duration::from_secs(120),
            shrink_after: Duration::from_secs(900),
            n: 3,
            strong: StrongPrefixes::default(),
            consistency: Consistency::default(),
            hint_age_max: HINT_AGE_MAX,
            clock_skew_max: Duration::from_secs(1),
            probe_rounds: 2,
            value_max: VALUE_DEFAULT_MAX as u32,
            gossip_every: Duration::from_secs(1),
            suspect_after: Duration::from_secs(5),
            exchange_every: Duration::from_secs(1),
            scrub_every: Duration::from_secs(60),
            abandon_damage: false,
            sweep_every: Duration::from_secs(600),
            limits: Limits::default(),
            gossip: GossipLimits::default(),
            storage: storage::Config::default(),
        }
    }

    /// Rejects settings that are invalid, either individually or in combination. The error identifies the offending
    /// field.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let refuse =
            |field, message, allowed: &str| Err(ConfigError { field, message, allowed: allowed.into() });
        if self.n == 0 || self.n > N_MAX {
            return refuse("n", format!("n = {} is not valid", self.n), "1 to 7");
        }
        self.consistency.validate(self.n)?;
        if !self.strong.is_valid() {
            let allowed = format!("up to {PREFIXES_MAX} prefixes of 1 to {NAME_MAX} bytes");
            return refuse("strong", "invalid strong-key prefixes".into(), &allowed);
        }
        if !(1..=CAPACITY_MAX).contains(&self.capacity) {
            return refuse("capacity", format!("capacity = {} is not valid", self.capacity), "1 to 1000");
        }
        if self.seeds.is_empty() {
            return refuse("seeds", "no seeds are configured".into(), "at least one address");
        }
        let names = self.seeds.iter().map(|seed| ("seeds", &seed.0));
        let names = names.chain([("address", &self.address.0), ("zone", &self.site.zone.0)]);
        let names = names.chain(self.site.host.iter().map(|host| ("host", host)));
        let mut names = names.chain(self.clients.iter().map(|clients| ("clients", &clients.0)));
        if let Some((field, _)) = names.find(|(_, name)| !name.is_valid()) {
            return refuse(field, format!("invalid name in {field}"), "names of 1 to 256 bytes");
        }
        if self.value_max == 0 || self.value_max as usize > VALUE_MAX {
            let message = format!("value_max = {} is not valid", self.value_max);
            return refuse("value_max", message, "1 byte to 1 MiB");
        }
        if self.founders == 0 {
            return refuse("founders", "founders = 0 is not valid".into(), "at least 1");
        }
        for limit in limits::all() {
            let value = self.limit(limit.name).unwrap_or_default();
            if !limit.allows(value) {
                let message = format!("{} = {value} is not valid", limit.name);
                return refuse(limit.name, message, &limit.allowed());
            }
        }
        let Config { gossip_every, suspect_after, exchange_every, scrub_every, .. } = *self;
        for (field, span) in
            [("gossip_every", gossip_every), ("exchange_every", exchange_every), ("scrub_every", scrub_every)]
        {
            if span < EVERY_MIN {
                return refuse(field, format!("{field} = {span} is not valid"), "1ms or more");
            }
        }
        if suspect_after <= gossip_every {
            let message =
                format!("suspect_after = {suspect_after} is not valid with gossip_every = {gossip_every}");
            return refuse("suspect_after", message, "longer than gossip_every");
        }
        Ok(())
    }

    /// Returns the interval at which the node resumes the chores that a sweep waits for. If Merkle exchanges are rare,
    /// a restart or a lost frame must not hold up the sweep for days.
    pub fn retry_every(&self) -> Duration {
        self.exchange_every.min(Duration::from_secs(60))
    }

    /// Returns the value of the limit called `name`, or `None` if there is no such limit.
    pub fn limit(&self, name: &str) -> Option<u64> {
        self.limits.get(name).or_else(|| self.gossip.get(name)).or_else(|| self.storage.get(name))
    }

    /// Sets the limit called `name`. If the name or value is invalid, the error lists what is allowed.
    pub fn set_limit(&mut self, name: &str, value: u64) -> Result<(), String> {
        let names = || limits::all().map(|limit| limit.name).collect::<Vec<_>>().join(", ");
        let limit = limits::all().find(|limit| limit.name == name).ok_or_else(names)?;
        if !limit.allows(value) {
            return Err(limit.allowed());
        }
        let is_set =
            self.limits.set(name, value) || self.gossip.set(name, value) || self.storage.set(name, value);
        assert!(is_set, "every limit must be in one of the tables");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Address, ClusterId};
    use crate::base::sorted::SortedSet;

    fn config() -> Config {
        Config::new(ClusterId(1), Address("n1".into()))
    }

    #[test]
    fn every_limit_has_a_unique_name_and_a_default_within_its_range() {
        let names: SortedSet<&str> = limits::all().map(|limit| limit.name).collect();
        assert_eq!(names.len(), limits::all().count());
        for limit in limits::all() {
            assert!(limit.allows(limit.default) && !limit.about.is_empty(), "{limit:?}");
            assert_eq!(config().limit(limit.name), Some(limit.default), "{limit:?}");
        }
    }

    #[test]
    fn setting_a_limit_within_its_range_changes_no_other_limit() {
        for limit in limits::all() {
            for value in [limit.min, limit.max] {
                let mut config = config();
                assert_eq!(config.set_limit(limit.name, value), Ok(()), "{limit:?}");
                assert_eq!(config.validate(), Ok(()), "{limit:?}");
                for other in limits::all() {
                    let expected = if other.name == limit.name { value } else { other.default };
                    assert_eq!(config.limit(other.name), Some(expected), "{limit:?}, {other:?}");
                }
            }
            assert_eq!(config().set_limit(limit.name, limit.max + 1), Err(limit.allowed()));
        }
        assert!(config().set_limit("ops", 1).is_err_and(|names| names.contains("ops_max, backlog_max")));
        assert_eq!(config().limit("ops"), None);
    }

    #[test]
    fn the_error_for_an_out_of_range_limit_states_the_allowed_range() {
        let mut config = config();
        config.storage.level0_tables = 0;
        let error = config.validate().expect_err("a compaction threshold of 0 is invalid");
        assert_eq!((error.field, &*error.allowed), ("level0_tables", "1 to 100"));
    }
}
