//! Frames from superseded processes. Such a frame must not change a node's state once the node knows of the newer
//! process.
//!
//! A stale frame may, for example, acknowledge a write that was on disk when the frame was sent but has since been
//! lost. The resulting damage is rarely visible from outside the node, so before delivering a stale frame, the world
//! clones the receiver and gives the clone a wake-up instead of the frame. If the receiver reports a stale frame, the
//! receiver and its clone must be in the same state and must have sent the same number of messages. Gossip messages are
//! excluded, because the receiver may respond to a stale frame with gossip. From that response, a node that has lost
//! its disk learns of its earlier, higher generation.

use std::boxed::Box;
use std::format;

use crate::base::checksum::state_hash;
use crate::node::fact::Fact;
use crate::node::input::Input;
use crate::node::message::Message;
use crate::node::outbox::Outbox;
use crate::sim::world::World;
use crate::sim::world::host::{Host, host_of};

impl World {
    /// Returns a clone of the receiver if `input` is a stale frame, and `None` otherwise.
    pub(super) fn before_stale(&self, node: usize, input: &Input) -> Option<Box<Host>> {
        let Input::Peer { from, .. } = input else { return None };
        let sender = self.hosts.get(host_of(from.node)?)?.sender?;
        let is_stale = sender.node == from.node && sender.generation.outdates(from.generation);
        is_stale.then(|| copy_of(&self.hosts[node]))
    }

    /// Compares the receiver with its clone before the effects of the receiver's step are applied.
    #[inline(never)]
    pub(super) fn after_stale(&mut self, node: usize, mut before: Box<Host>) {
        if !self.scratch.outbox().facts.contains(&Fact::StaleFrame) {
            return; // The receiver has not learned of the newer process yet.
        }
        let mut out = Outbox::default();
        before.step(Input::Wake, self.now, &mut out);
        let same_state = state_hash(&before.node) == state_hash(&self.hosts[node].node);
        let sends = |out: &Outbox| {
            out.sends
                .iter()
                .filter(|sent| !matches!(sent.message, Message::Gossip(_) | Message::Attested(..)))
                .count()
        };
        if !same_state || sends(&out) != sends(self.scratch.outbox()) {
            let (name, now) = (node + 1, self.now);
            let what =
                format!("n{name} acted at {now} on a frame that it knew came from a superseded process");
            self.unexplained(node, "outdated-frame", what);
        }
    }
}

/// A host is large. If this function were inlined, every step would have to probe the stack space for one.
#[inline(never)]
fn copy_of(host: &Host) -> Box<Host> {
    Box::new(host.clone())
}
