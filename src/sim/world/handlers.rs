//! The event handlers, grouped by topic:
//!
//! | file | handles |
//! |---|---|
//! | `clients` | operations: how they start, reach a node and complete |
//! | `frames` | messages between nodes: sending, network faults, delivery |
//! | `hosts` | nodes: startup, inputs, step effects, syncs and jobs, deadlines |
//! | `processes` | crashes, stops, restarts |
//! | `disks` | faults that change, replace or swap the contents of disks |
//! | `faults` | the start and end of every fault, and the calm phase |
//! | `maintenance` | restarts and new disks in a recovered cluster |
//! | `stale` | frames from superseded processes, which must have no effect |
//! | `watch` | observations of replies and messages, for the judge |

mod clients;
mod disks;
mod faults;
mod frames;
mod hosts;
mod maintenance;
mod processes;
mod stale;
mod watch;

pub use disks::Destruction;
pub use processes::CRASH_WITHIN;

use crate::sim::world::World;
use crate::sim::world::event::Event;
use crate::sim::world::fault::Action;

impl World {
    pub(super) fn happen(&mut self, event: Event) {
        let current = |world: &World, node: u32, boot: u32| world.hosts[node as usize].boot == boot;
        match event {
            Event::Start { node } => {
                // In a very short run, the calm phase may already have started the node.
                if !self.hosts[node as usize].is_up() {
                    self.start(node as usize);
                }
            }
            Event::Deliver { from, to, frame, .. } => self.deliver(from as usize, to as usize, &frame),
            Event::Closed { from, to } => self.closed(from as usize, to as usize),
            Event::Garbled { from, to, frame, .. } => self.refuse(from as usize, to as usize, &frame),
            Event::Ready { node, boot } if current(self, node, boot) => self.ready(node as usize),
            Event::Wake { node, boot } if current(self, node, boot) => self.wake(node as usize),
            Event::Synced { node, boot, sync } if current(self, node, boot) => {
                self.synced(node as usize, sync);
            }
            Event::Slice { node, boot, job } if current(self, node, boot) => self.slice(node as usize, job),
            Event::Supervise { node, boot } if current(self, node, boot) => self.supervise(node as usize),
            // The event belongs to an earlier boot of the node, so it has no effect.
            Event::Ready { .. }
            | Event::Wake { .. }
            | Event::Synced { .. }
            | Event::Slice { .. }
            | Event::Supervise { .. } => {}
            Event::Issue { client } => self.issue(client),
            Event::Request { client, ordinal } => self.request(client, ordinal),
            Event::Answer { client, ordinal, outcome } => self.answer(client, ordinal, outcome.map(|it| *it)),
            Event::Impatience { client } => self.impatience(client),
            Event::List => self.list(),
            // If the calm phase started early, some faults may still be queued. Skip them.
            Event::Fault { .. }
            | Event::Aim { .. }
            | Event::Strike { .. }
            | Event::Copy { .. }
            | Event::Heal { .. }
            | Event::Calm
                if self.have_faults_ended() => {}
            Event::Fault { index } => {
                self.troubled.extend(self.faults[index].action.hosts().into_iter().flatten());
                self.fault(index);
            }
            Event::Strike { index } => match self.faults[index].action {
                Action::Crash { node, .. }
                    if self.hosts[node].doomed.is_some_and(|doom| doom.fault == index) =>
                {
                    self.strike(node);
                }
                Action::Stop { node } => self.close(index, node),
                _ => {}
            },
            Event::Order { index } => self.order(index),
            Event::Aim { index } => self.waiting_aims.push(index),
            Event::Copy { index } => self.copy(index),
            Event::Heal { index } => self.heal(index),
            Event::Calm => self.begin_calm(),
            Event::Reboot { node } => self.reboot(node as usize),
            Event::Maintain { node, work } => self.maintain(node as usize, work),
        }
    }
}
