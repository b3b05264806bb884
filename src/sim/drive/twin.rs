//! [`Twins`]: two identically seeded simulations that run in lockstep to verify that all randomness comes from the
//! seed.
//!
//! Trace hashes are compared after each event. At each checkpoint, full state hashes are compared and both simulations
//! are copied. If two hashes differ, the cause must be an event since the last checkpoint. A binary search then replays
//! from the copies to find the first event that caused any difference. That event may occur long before the traces
//! diverge.

use std::format;
use std::string::String;

use crate::base::time::{Duration, Instant};
use crate::sim::drive::difference;
use crate::sim::drive::simulation::Simulation;
use crate::sim::world::{Step, World};

/// The interval between checkpoints, in virtual time.
const EVERY: Duration = Duration::from_secs(10);

/// A simulation's twin, plus snapshots of both simulations from the last checkpoint.
#[derive(Debug)]
pub struct Twins {
    twin: Simulation,
    before: (Simulation, Simulation),
    next: Instant,
    /// A hook called after each of the twin's events. Tests use it to make the twin diverge; otherwise, it is a no-op.
    tamper: fn(&mut Simulation),
}

impl Twins {
    /// Pairs `one` with `twin`. Both must have been constructed in the same way, and neither may have processed any
    /// events.
    pub fn new(one: &Simulation, twin: Simulation) -> Twins {
        Twins { before: (one.clone(), twin.clone()), twin, next: Instant::ZERO, tamper: |_| {} }
    }

    /// Processes the next event in both simulations. If their traces diverge, describes the first event that caused a
    /// difference and the first field that differs.
    pub fn step(&mut self, one: &mut Simulation) -> Result<(), String> {
        one.step();
        self.twin.step();
        (self.tamper)(&mut self.twin);
        if one.world.trace_hash() == self.twin.world.trace_hash() { Ok(()) } else { Err(self.parting(one)) }
    }

    /// Returns whether the next checkpoint is due.
    pub fn is_due(&self, world: &World) -> bool {
        world.now() >= self.next
    }

    /// Compares the full states of both simulations. If the states match, they become the new checkpoint.
    pub fn compare(&mut self, one: &Simulation) -> Result<(), String> {
        self.next = one.world.now() + EVERY;
        if one.state_hash() != self.twin.state_hash() {
            return Err(self.parting(one));
        }
        self.before = (one.clone(), self.twin.clone());
        Ok(())
    }

    /// Describes the first event that made the simulations diverge, and the first field that differs.
    fn parting(&self, now: &Simulation) -> String {
        let (mut one, mut other) = self.before.clone();
        let began = one.world.now();
        if one.state_hash() != other.state_hash() {
            return format!("before the first event: {}", field(&one, &other));
        }
        let mut events = now.world.events() - one.world.events();
        let mut last = (None, None);
        while events > 0 {
            let part = events.div_ceil(2);
            let (mut ahead, mut other_ahead) = (one.clone(), other.clone());
            for _ in 0..part {
                last = (ahead.step(), other_ahead.step());
                (self.tamper)(&mut other_ahead);
            }
            if ahead.state_hash() == other_ahead.state_hash() {
                (one, other) = (ahead, other_ahead);
                events -= part;
            } else if part == 1 {
                let number = ahead.world.events();
                return format!("{}: {}", event(number, last), field(&ahead, &other_ahead));
            } else {
                events = part;
            }
        }
        // The divergence comes from something outside the simulation, such as a memory address, a thread or the wall
        // clock.
        let differs = field(now, &self.twin);
        let (event, at) = (now.world.events(), now.world.now());
        format!("at or before event {event} ({at}): {differs}; a replay from {began} showed no difference")
    }
}

/// Describes the point of divergence: either one event with two outcomes, or two different events.
fn event(number: u64, (ours, theirs): (Option<Step>, Option<Step>)) -> String {
    let name = |step: Option<Step>| match step {
        Some(Step { at, kind, whom }) => format!("{kind} {whom} at {at}"),
        None => "nothing".into(),
    };
    if ours == theirs {
        format!("event {number} ({}) had two outcomes", name(ours))
    } else {
        format!("event {number} was {} in one world and {} in its twin", name(ours), name(theirs))
    }
}

/// Describes the first field in which the simulations differ.
fn field(one: &Simulation, other: &Simulation) -> String {
    let parts = one.parts().into_iter().zip(other.parts());
    let differing = parts.into_iter().find(|(ours, theirs)| ours.1.state_hash() != theirs.1.state_hash());
    let told = differing.and_then(|((name, ours), (_, theirs))| {
        difference::first(&name, &ours, &theirs)
            .or(Some(format!("{name}, in a field that its `Debug` output omits")))
    });
    told.unwrap_or_else(|| "an unnamed field".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::ClientTag;
    use crate::disk::Disk;
    use crate::node::input::Input;
    use crate::node::outbox::Outbox;
    use crate::node::request::{Command, Options, Request};
    use crate::sim::scenario::Scenario;
    use std::sync::Arc;

    /// The tests tamper with the twin after this many events.
    const TAMPERED: u64 = 1_500;

    fn parting(tamper: fn(&mut Simulation)) -> String {
        let text =
            "[cluster]\nnodes = 5\n[run]\nduration = \"3s\"\n[clients]\ncount = 2\nstart = \"1500ms\"\n";
        let scenario = Arc::new(Scenario::read(text, "short").expect("a valid file"));
        let mut one = Simulation::new(scenario.clone(), 42);
        let mut twins = Twins { tamper, ..Twins::new(&one, Simulation::new(scenario, 42)) };
        loop {
            if let Err(parting) = twins.step(&mut one) {
                return parting;
            }
            if twins.is_due(&one.world)
                && let Err(parting) = twins.compare(&one)
            {
                return parting;
            }
        }
    }

    fn told(parting: &str, part: &str) {
        let event = format!("event {TAMPERED} (");
        assert!(parting.starts_with(&event) && parting.contains(part), "{parting}");
    }

    /// In one world, a client makes an extra random draw. The traces do not diverge until that client sends its next
    /// request.
    #[test]
    fn an_extra_random_draw_is_traced_to_its_event() {
        let parting = parting(|Simulation { world, .. }| {
            if world.events() == TAMPERED {
                world.clients[1].latency();
            }
        });
        told(&parting, "client 1 / latency / drawn: ");
    }

    /// In one world, a node processes an extra write. The traces do not diverge until the node sends a message that
    /// depends on the write.
    #[test]
    fn an_extra_write_is_traced_to_its_node() {
        let parting = parting(|Simulation { world, .. }| {
            if world.events() != TAMPERED {
                return;
            }
            let (now, host) = (world.now(), &mut world.hosts[2]);
            let command = Command::put("v".into(), None);
            let request = Request { key: "k1".into(), command, options: Options::default(), id: None };
            let input = Input::Client { tag: ClientTag(u64::MAX), request, wants_context: true };
            host.busy_until = now;
            host.step(input, now, &mut Outbox::default());
        });
        told(&parting, "node 3 / ");
    }

    /// The test flips a bit on one of the twin's disks. The change does not affect any frame or response.
    #[test]
    fn a_difference_outside_the_traces_is_found_at_a_checkpoint() {
        let parting = parting(|Simulation { world, .. }| {
            if world.events() == TAMPERED {
                let disk = &mut world.hosts[3].disk;
                let file = disk.list().expect("the disk works")[0];
                assert!(disk.flip_bit(file, 0));
            }
        });
        told(&parting, "node 4 / disk / inodes / ");
    }

    /// Nondeterminism from outside the simulation cannot be reproduced, but it is still detected.
    #[test]
    fn an_irreproducible_difference_is_reported_as_such() {
        use std::sync::atomic::{AtomicBool, Ordering};
        static DONE: AtomicBool = AtomicBool::new(false);
        let parting = parting(|Simulation { world, .. }| {
            if world.events() == TAMPERED && !DONE.swap(true, Ordering::Relaxed) {
                world.clients[1].latency();
            }
        });
        assert!(
            parting.starts_with("at or before event 1") && parting.ends_with("showed no difference"),
            "{parting}"
        );
    }
}
