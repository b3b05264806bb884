//! Work on the machines of a recovered cluster. Unlike a fault, it needs no permission from the judge.

use crate::base::time::Duration;
use crate::node::input::Input;
use crate::sim::world::World;
use crate::sim::world::disk::Unsynced;
use crate::sim::world::event::{Event, Maintenance};
use crate::sim::world::handlers::processes::CLOSE_AGAIN;

/// How long a node stays down.
const DOWNTIME: Duration = Duration::from_millis(50);

impl World {
    /// Schedules maintenance on a host. Its node stops `after` a delay, and soon starts again.
    pub fn schedule_maintenance(&mut self, node: usize, work: Maintenance, after: Duration) {
        if work == Maintenance::Restart {
            self.give(node, Input::Stopping);
        }
        self.queue.schedule(self.now + after, Event::Maintain { node: node as u32, work });
    }

    pub(super) fn maintain(&mut self, node: usize, work: Maintenance) {
        match work {
            Maintenance::Restart if !self.hosts[node].is_idle(self.now) => {
                let again = Event::Maintain { node: node as u32, work };
                return self.queue.schedule(self.now + CLOSE_AGAIN, again);
            }
            Maintenance::Restart => self.shut_down(node),
            _ => self.crash(node, Unsynced::Lost),
        }
        let host = &mut self.hosts[node];
        match work {
            Maintenance::Restart | Maintenance::PowerCut => {}
            Maintenance::Restore => host.restore_snapshot(),
            Maintenance::Wipe => {
                host.disk.wipe();
                host.is_emptied = true;
            }
            Maintenance::Replace => {
                host.disk.wipe();
                host.renew_identity();
            }
        }
        self.queue.schedule(self.now + DOWNTIME, Event::Start { node: node as u32 });
    }
}
