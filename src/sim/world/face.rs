//! [`Core`]: the world's only interface to a node.
//!
//! The world opens a node, steps it, asks for its next deadline and closes it. The world never reads the node's state;
//! the judge has a separate interface for that.

use crate::base::time::Instant;
use crate::node::Node;
use crate::node::config::Config;
use crate::node::input::{Env, Input};
use crate::node::open::OpenError;
use crate::node::wire::Sender;

/// A node that runs on a simulated host. Each method that fills the outbox also returns the sender details for the
/// outgoing frames.
#[derive(Clone, Debug, Hash)]
pub struct Core(pub(in crate::sim) Node);

impl Core {
    pub fn open(config: Config, seed: u64, env: &mut Env) -> Result<(Core, Sender), OpenError> {
        let node = Node::open(config, seed, env)?;
        let sender = node.sender();
        Ok((Core(node), sender))
    }

    pub fn step(&mut self, input: Input, env: &mut Env) -> Sender {
        // A load takes no time here. To a node, a held-back input looks like one that the network has delayed.
        while !self.0.prefetch(&input, env) {}
        self.0.step(input, env);
        self.0.sender()
    }

    /// Returns the node's next deadline, as a reading of its own monotonic clock.
    pub fn next_wake(&self) -> Option<Instant> {
        self.0.next_wake()
    }

    /// Shuts down the node, as the real runtime does before the process exits.
    pub fn close(&mut self, env: &mut Env) -> Sender {
        self.0.close(env);
        self.0.sender()
    }
}
