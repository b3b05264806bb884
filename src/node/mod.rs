//! Layer 3: the node, a pure state machine. A driver passes inputs to the node and carries out the requested effects.
//!
//! [`Node`] only routes inputs to its mechanisms. Each mechanism owns its state, messages and timers. In every step, a
//! mechanism receives a [`context::Context`]. A mechanism that stores data also has access to the [`replica`]. The
//! mechanisms are:
//!
//! - [`replica`]: the data on this node's disk and the identifiers of new writes
//! - [`coordinate`]: client requests, executed against the key's replicas
//! - [`hints`]: writes kept for replicas that are down
//! - [`expiry`]: the deletion of expired keys
//! - [`repair`]: Merkle tree comparisons, and the repair of damaged tables and lost disks
//! - [`cluster`]: the members, the layouts and the seeds
//! - [`duplicate`]: the check for a second process with this node's identity
//!
//! Three procedures span several mechanisms. After a layout change, [`layouts`] adapts the mechanisms to the new
//! layout. If the disk has lost writes, [`life`] starts a new incarnation of the node. If the node's cluster yields to
//! another cluster, [`dissolve`] prepares the node's data for hand-over.
//!
//! [`cleanup`] sets the pace for the mechanisms that remove data.

pub mod arrivals;
pub mod cleanup;
pub mod clocks;
pub mod cluster;
pub mod config;
pub mod congestion;
pub mod consistency;
pub mod context;
pub mod coordinate;
pub mod dissolve;
pub mod distances;
pub mod duplicate;
pub mod errand;
pub mod expiry;
pub mod fact;
pub mod forwarding;
pub mod hints;
pub mod identity;
pub mod idle_links;
pub mod input;
pub mod latency;
pub mod layouts;
pub mod life;
pub mod limits;
pub mod listing;
pub mod look;
pub mod lost_forwards;
pub mod mechanisms;
pub mod message;
pub mod open;
pub mod origin;
pub mod outbox;
pub mod outlook;
pub mod pace;
pub mod probe_results;
pub mod queues;
pub mod relapses;
pub mod repair;
pub mod replica;
pub mod request;
pub mod resends;
pub mod responses;
pub mod restoring;
pub mod setting;
pub mod status;
pub mod timer;
pub mod whole_file;
pub mod wire;

mod prefetch;
mod router;

pub use router::Node;

#[cfg(test)]
mod testing;
