//! [`ClientPlan`]: the workload of a group of clients.

use std::vec::Vec;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::base::rng::{Ppm, Stream};
use crate::base::time::{Duration, Instant};
use crate::node::consistency::Options;
use crate::ring::strong::StrongPrefixes;
use crate::sim::world::workload::script::Script;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClientPlan {
    pub count: u32,
    pub keys: u64,
    /// The number of hash tags that the keys share, or zero if they have none.
    pub tags: u16,
    /// The key distribution.
    pub choice: Choice,
    /// The time at which the clients start. By then, the cluster should have formed.
    pub start: Instant,
    /// The time after which the clients issue no more operations.
    pub stop: Instant,
    pub pace: Pace,
    pub value_min: u32,
    pub value_max: u32,
    /// The distribution of value sizes. Its first item corresponds to the smallest size.
    pub value_choice: Choice,
    /// How long a client waits for a response.
    pub timeout: Duration,
    pub mix: Mix,
    /// The nodes that the clients use, numbered from 0.
    pub nodes: Vec<usize>,
    pub coordinators: Coordinators,
    /// The key prefixes that identify registers in this cluster.
    pub strong: StrongPrefixes,
    /// The consistency options for each request. Unset options fall back to the node's defaults.
    pub options: Options,
    /// Whether a get carries a context covering everything its client has seen for the key, so that the client never
    /// reads older data.
    pub sessions: bool,
    /// The maximum number of retries for a write with an unknown outcome. Each retry reuses the first attempt's ID and
    /// goes to a different node. If the limit is nonzero, every write has an ID.
    pub retry: u32,
    /// The operations that the scenario lists, if any. Clients with a script generate no operations of their own and
    /// ignore `keys`, `choice`, `pace` and `mix`.
    pub script: Script,
}

/// Determines when a client starts its next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Pace {
    /// A closed loop: after each action, the client waits for a time between `min` and `max`, so slow responses reduce
    /// the load.
    Closed { min: Duration, max: Duration },
    /// An open loop: actions become due independently of responses, following a Poisson process with a mean interval of
    /// `every`. An action that becomes due while another is in progress starts late, and its latency is measured from
    /// its due time. Unless the client `catches_up`, the later operations of an action restart its schedule.
    Open { every: Duration, catches_up: bool },
}

impl Pace {
    /// Returns the mean time between two actions of a client whose requests take no time.
    pub fn mean(self) -> Duration {
        match self {
            Pace::Closed { min, max } => Duration(min.0.midpoint(max.0)),
            Pace::Open { every, .. } => every,
        }
    }
}

/// A distribution for choosing one of several numbered items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Choice {
    Uniform,
    /// Chooses the nth item (counting from 1) with probability proportional to 1/n.
    Zipf,
    /// Chooses one of the first `keys` items with probability `share`, and one of the remaining items otherwise.
    Hot {
        keys: u64,
        share: Ppm,
    },
    /// Chooses the items in order. All clients in a group share one sequence.
    Sequential,
}

impl Choice {
    /// Chooses a number below `count`. `turn` is the number of previous choices.
    pub fn draw(self, draws: &mut Stream, count: u64, turn: u64) -> u64 {
        match self {
            Choice::Zipf => zipf(draws, count),
            Choice::Hot { keys, share } if keys < count => {
                if draws.chance(share) {
                    draws.below(keys)
                } else {
                    keys + draws.below(count - keys)
                }
            }
            Choice::Uniform | Choice::Hot { .. } => draws.below(count),
            Choice::Sequential => turn % count,
        }
    }
}

/// Samples exactly from a Zipf distribution with exponent 1, without tables or logarithms. The function draws k
/// uniformly, then draws n uniformly from the range 2^k <= n < 2^(k+1), and accepts n with probability 2^k / n. The
/// probability of each n is therefore proportional to 1 / n. More than half of the draws are accepted.
fn zipf(draws: &mut Stream, count: u64) -> u64 {
    let octaves = u64::from(count.ilog2()) + 1;
    loop {
        let low = 1u64 << draws.below(octaves);
        let number = low + draws.below(low);
        let taken = draws.below(number) < low;
        if taken && number <= count {
            return number - 1;
        }
    }
}

/// The relative frequencies of client actions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Mix {
    pub get: u32,
    /// A get, followed by a put with the returned context.
    pub update: u32,
    /// A put without a context, which overwrites everything its coordinator holds for the key.
    pub put: u32,
    /// A put with an empty context, which overwrites nothing.
    pub add: u32,
    /// A get, followed by a delete with the returned context.
    pub delete: u32,
    /// A get, a delete with the get's context, and then a put with the delete's context.
    pub recreate: u32,
    /// A put with the context of the client's own last write to the key, regardless of that context's age or any later
    /// writes by other clients.
    pub stale: u32,
    /// A counter increment, followed by a get.
    pub incr: u32,
    /// An addition to a set. The member is usually new but may be one that the client has read from the set.
    pub sadd: u32,
    /// A get of a set, followed by the removal of one of the returned members.
    pub srem: u32,
    /// A get, a delete without a context, an increment, or an addition to a set. Other clients may use the same key for
    /// a value of a different type.
    pub clash: u32,
    /// A put of a short-lived value, or a get. These actions use separate keys.
    pub expire: u32,
    /// A get, put or delete of a register, with or without a condition, or an increment. Registers use separate keys.
    pub strong: u32,
    /// Replaces the value of a register and returns the previous one. Uses the same keys as `strong`.
    pub getset: u32,
    /// Acquires a lock by writing a short-lived value if the key is absent. The holder then releases the lock with a
    /// conditional delete or lets it expire. Sometimes the action only reads the lock.
    pub lock: u32,
    /// Acquires, renews, persists, rewrites, deletes or reads a short-lived register. These actions use separate keys.
    pub lease: u32,
    /// Any Redis command on a string, counter, set or hash, or on its lifetime. Each client has its own keys.
    pub own: u32,
    /// Like `own`, but all clients use the same keys.
    pub shared: u32,
    /// A get, followed by a put that has the returned context and keeps the expiry time, as `APPEND` sends it. Uses the
    /// same keys as `shared`.
    pub rewrite: u32,
}

impl Mix {
    /// Returns the name and weight of each action.
    pub fn weights(&self) -> [(&'static str, u32); 19] {
        [
            ("get", self.get),
            ("update", self.update),
            ("put", self.put),
            ("add", self.add),
            ("delete", self.delete),
            ("recreate", self.recreate),
            ("stale", self.stale),
            ("incr", self.incr),
            ("sadd", self.sadd),
            ("srem", self.srem),
            ("clash", self.clash),
            ("expire", self.expire),
            ("strong", self.strong),
            ("getset", self.getset),
            ("lock", self.lock),
            ("lease", self.lease),
            ("own", self.own),
            ("shared", self.shared),
            ("rewrite", self.rewrite),
        ]
    }

    pub fn total(&self) -> u64 {
        self.weights().into_iter().map(|(_, weight)| u64::from(weight)).sum()
    }
}

/// Returns whether simulated clients write expiring values to this key.
pub fn is_expiring(key: &[u8], strong: &StrongPrefixes) -> bool {
    let name = strong.all().find_map(|prefix| key.strip_prefix(prefix.as_bytes())).unwrap_or(key);
    name.first() == Some(&b'e')
}

/// How a client chooses the node for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Coordinators {
    /// A random node for each operation.
    Any,
    /// Always the same node.
    Home,
    /// The same node until an operation fails, at which point the client picks a node at random.
    Failover,
}
