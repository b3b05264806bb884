//! [`Causes`]: the cause of each event in a run.
//!
//! The cause of an event is the event during which it was scheduled. There is one exception: if a node's CPU is busy
//! when an input arrives, the input is queued. The input's effects are then attributed to the event that delivered it,
//! not to the event that kept the CPU busy.

use std::collections::VecDeque;
use std::vec::Vec;

use crate::base::sorted::{SortedMap, SortedSet};
use crate::sim::world::World;
use crate::sim::world::event::Event;

/// The causes of all events so far. Events are numbered from 1.
#[derive(Clone, Debug, Default)]
pub struct Causes {
    /// For each event, the number of events already scheduled when it occurred.
    scheduled: Vec<u64>,
    causes: Vec<Option<u64>>,
    /// The events that start a causal chain: client requests and node deadlines.
    origins: SortedSet<u64>,
    /// For each host, the events that delivered the inputs in its queue.
    waiting: Vec<VecDeque<u64>>,
    /// Maps each event whose input was queued to the event in which the node processed that input.
    steps: SortedMap<u64, u64>,
}

impl Causes {
    /// Records the cause of the next event. Must be called before each event.
    pub fn note(&mut self, world: &World) {
        self.waiting.resize(world.hosts().len(), VecDeque::new());
        for (waiting, host) in self.waiting.iter_mut().zip(world.hosts()) {
            // The last event may have queued or dequeued inputs.
            waiting.drain(..waiting.len().saturating_sub(host.inbox.len()));
            waiting.resize(host.inbox.len(), world.events());
        }
        let Some((at, event)) = world.next_event() else { return };
        let delivered = match *event {
            Event::Ready { node, boot } => {
                let host = &world.hosts()[node as usize];
                let takes = host.boot == boot && host.turn == Some(at) && !host.impairments.is_paused();
                if takes { self.waiting[node as usize].pop_front() } else { None }
            }
            _ => None,
        };
        if matches!(event, Event::Request { .. } | Event::Wake { .. }) {
            self.origins.insert(world.events() + 1);
        }
        self.steps.extend(delivered.map(|arrival| (arrival, world.events() + 1)));
        let place = world.next_place().unwrap_or_default();
        let by = self.scheduled.partition_point(|&before| before <= place) as u64;
        self.causes.push(delivered.or((by > 0).then_some(by)));
        self.scheduled.push(world.scheduled());
    }

    /// Returns the number of the last event whose cause was recorded.
    pub fn noted(&self) -> u64 {
        self.causes.len() as u64
    }

    /// Returns the number of the event that caused `event`, or `None` if `event` was scheduled before the run.
    pub fn of(&self, event: u64) -> Option<u64> {
        *self.causes.get(usize::try_from(event.checked_sub(1)?).ok()?)?
    }

    /// Returns the event in which a node processed the input delivered by `event`.
    pub fn step_of(&self, event: u64) -> u64 {
        self.steps.get(&event).copied().unwrap_or(event)
    }

    /// Returns the causal chain from `event` back to a client request or a node deadline: the event itself, its cause,
    /// and so on. Events before that request or deadline are unrelated to `event`.
    pub fn chain(&self, event: u64) -> impl Iterator<Item = u64> {
        std::iter::successors(
            Some(event),
            |event| {
                if self.origins.contains(event) { None } else { self.of(*event) }
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::sim::drive::run::run_told;
    use crate::sim::scenario::Scenario;

    /// A lone node answers each read immediately, so each response is caused by its request. Many requests are queued
    /// until the node's CPU is free.
    #[test]
    fn a_queued_request_is_still_the_cause_of_its_response() {
        let text = "[cluster]\nnodes = 1\nn = 1\n[run]\nduration = \"600ms\"\n[clients]\ncount = 30\n\
                    start = \"570ms\"\nmix = { get = 1 }\nthink = { min = \"0us\", max = \"50us\" }\n\
                    [expect]\nidle = true\n";
        let scenario = Arc::new(Scenario::read(text, "busy").expect("a scenario"));
        let mut causes = Causes::default();
        let (mut requests, mut answers, mut waited) = (SortedMap::new(), 0, 0);
        run_told(scenario, 3, false, &mut |_| {}, &mut |world| {
            causes.note(world);
            let number = world.events() + 1;
            match world.next_event() {
                Some((_, Event::Request { client, ordinal })) => {
                    requests.insert((*client, *ordinal), number);
                }
                Some((_, Event::Answer { client, ordinal, .. })) => {
                    let request = requests[&(*client, *ordinal)];
                    let chain: Vec<u64> = causes.chain(number).take(3).collect();
                    assert!(chain.contains(&request), "#{number}: {chain:?} without {request}");
                    answers += 1;
                    waited += u32::from(chain[1] != request);
                }
                _ => {}
            }
        });
        assert!(answers > 100 && waited > 10, "{answers} {waited}");
    }
}
