//! [`Awaited`]: the replies that each operation is waiting for.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::words;
use crate::base::id::OpId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::node::message::Message;
use crate::sim::world::observation::Observation;

/// For each operation and its host, the hosts that have been asked and whose replies have not arrived.
#[derive(Clone, Debug, Default)]
pub struct Awaited(SortedMap<(usize, OpId), SortedSet<usize>>);

impl Awaited {
    /// Records the requests that were sent during an event.
    pub fn note_requests(&mut self, observations: &[Observation]) {
        for observation in observations {
            if let Observation::Sent { from, to, message, .. } = observation
                && let Some((op, false)) = words::operation(message)
            {
                self.0.entry((*from, op.original())).or_default().insert(*to);
            }
        }
    }

    pub fn note_arrival(&mut self, from: usize, to: usize, message: &Message) {
        if let Some((op, true)) = words::operation(message)
            && let Some(hosts) = self.0.get_mut(&(to, op.original()))
        {
            hosts.remove(&from);
        }
    }

    /// Describes the missing replies of an operation, or returns `None` if it waits for no other node.
    pub fn overdue(&self, host: usize, op: OpId) -> Option<String> {
        let names: Vec<String> =
            self.0.get(&(host, op))?.iter().map(|host| format!("n{}", host + 1)).collect();
        match &names[..] {
            [] => None,
            [name] => Some(format!("the reply from {name} is overdue")),
            names => Some(format!("the replies from {} are overdue", names.join(" "))),
        }
    }
}
