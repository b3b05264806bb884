//! Client operations: how they start, reach a node and complete.

use core::mem;
use std::format;
use std::sync::Arc;

use crate::base::id::ClientTag;
use crate::base::time::{Duration, Instant};
use crate::node::input::Input;
use crate::node::request::{Outcome, Rejection};
use crate::sim::scenario::Scenario;
use crate::sim::world::World;
use crate::sim::world::clock;
use crate::sim::world::event::Event;
use crate::sim::world::operation::{End, Kind, Lifetime, Operation};
use crate::sim::world::timing::Subject;
use crate::sim::world::workload::plan::ClientPlan;
use crate::sim::world::workload::{Client, LATENCY_MIN};

impl World {
    /// Adds a group of clients to a cloned world after its original clients have stopped and all faults have ended.
    pub fn employ(&mut self, plan: ClientPlan) {
        let (first, group) = (self.clients.len() as u32, self.scenario.clients.len());
        let client = |place| Client::new(first + place, group, place, &plan, self.seed);
        self.clients.extend((0..plan.count).map(client));
        let mut scenario = Scenario::clone(&self.scenario);
        if self.calm {
            // The calm may have begun early, and the clients that it has stopped must not resume.
            scenario.clients.iter_mut().for_each(|other| other.stop = other.stop.min(self.now));
        }
        scenario.clients.push(plan);
        self.scenario = Arc::new(scenario);
        (self.calm, self.has_new_clients) = (false, true);
        (first..self.clients.len() as u32).for_each(|number| self.think(number));
    }

    /// Returns the plan of the client that has sent `operation`.
    pub fn plan_of(&self, operation: &Operation) -> &ClientPlan {
        &self.scenario.clients[self.clients[operation.client as usize].group]
    }

    /// Returns the time at which the first listed operation that has not started was due.
    pub fn first_unstarted(&self) -> Option<Instant> {
        let listed =
            self.clients.iter().filter_map(|client| client.next_listed(&self.scenario.clients[client.group]));
        listed.map(|listed| listed.at).min()
    }

    pub(super) fn issue(&mut self, number: u32) {
        let index = self.history.len();
        let client = &mut self.clients[number as usize];
        let plan = &self.scenario.clients[client.group];
        if self.calm || self.now >= plan.stop {
            return;
        }
        let operation = client.begin(plan, index, self.now);
        let history = Arc::make_mut(&mut self.history);
        if history.len() == history.capacity() {
            // A long history is slow to move, whereas unused capacity costs only address space.
            history.reserve(history.len() * 3);
        }
        history.push(operation);
        let ordinal = client.open.as_ref().map_or(0, |open| open.ordinal);
        let impatient = (!mem::replace(&mut client.watched, true)).then_some(self.now + plan.timeout);
        let at = self.now + self.client_latency(number, "request");
        self.queue.schedule(at, Event::Request { client: number, ordinal });
        if let Some(at) = impatient {
            self.queue.schedule(at, Event::Impatience { client: number });
        }
    }

    pub(super) fn list(&mut self) {
        let Some(every) = self.scenario.list_every.filter(|_| !self.have_faults_ended()) else { return };
        let (host, request) = self.lister.ask(self.seed, self.hosts.len(), self.now);
        self.give(host, request);
        self.queue.schedule(self.now + every, Event::List);
    }

    /// Returns the latency of a client's request or response.
    pub(super) fn client_latency(&mut self, number: u32, kind: &'static str) -> Duration {
        let client = &mut self.clients[number as usize];
        let subject = Subject::on(client.open.as_ref().map_or(0, |open| open.node), kind);
        self.timing.span(subject, self.now, client.latency(), LATENCY_MIN)
    }

    pub(super) fn request(&mut self, number: u32, ordinal: u32) {
        let client = &mut self.clients[number as usize];
        let Some(open) = client.open.as_mut().filter(|open| open.ordinal == ordinal) else { return };
        let node = open.node;
        let Some(request) = open.request.take() else { return };
        if self.hosts[node].is_up() {
            let tag = ClientTag((u64::from(number) << 32) | u64::from(ordinal));
            self.give(node, Input::Client { tag, request, wants_context: true });
        } else {
            let at = self.now + self.client_latency(number, "response");
            self.queue.schedule(at, Event::Answer { client: number, ordinal, outcome: None });
        }
    }

    pub(super) fn answer(&mut self, number: u32, ordinal: u32, outcome: Option<Outcome>) {
        let client = &mut self.clients[number as usize];
        let Some(open) = client.open.as_ref().filter(|open| open.ordinal == ordinal) else {
            return; // The client has given up on this operation.
        };
        let operation = &mut Arc::make_mut(&mut self.history)[open.index];
        operation.end = Some(self.now);
        operation.expected = match &outcome {
            Some(Outcome::Swapped { old, .. }) => Some(Some(old.clone())),
            Some(Outcome::Written { result: 0, .. }) if operation.kind == Kind::GetSet => Some(None),
            _ => None,
        };
        let plan = &self.scenario.clients[client.group];
        let until = match &outcome {
            Some(Outcome::Found { values, .. }) => values.first().and_then(|found| found.until),
            Some(Outcome::Typed { until, .. }) => *until,
            _ => None,
        };
        if let Some(until) = until {
            operation.lifetime = Some(Lifetime::new(clock::virtual_time(until), Duration::ZERO));
        }
        let is_unsorted = match &outcome {
            Some(Outcome::Found { values, .. }) => !values.is_sorted_by(|one, next| one.stamp >= next.stamp),
            _ => false,
        };
        let end = match outcome {
            // The key had no value, so nothing was written, as with any other condition that is not met.
            Some(Outcome::Written { result: 0, .. })
                if operation.is_strong && operation.kind == Kind::Expire =>
            {
                End::Rejected(Some(Rejection::Changed))
            }
            outcome => outcome.map_or(End::Rejected(None), End::from),
        };
        client.end(plan, self.scenario.nodes[0].cluster, operation, &end);
        operation.result = end;
        if is_unsorted {
            let (node, what) =
                (operation.node as usize - 1, format!("{operation} did not list the newest sibling first"));
            self.unexplained(node, "unsorted", what);
        }
        self.think(number);
    }

    /// Makes a client abandon an operation that has timed out.
    pub(super) fn impatience(&mut self, number: u32) {
        let client = &mut self.clients[number as usize];
        client.watched = false;
        let Some(open) = &client.open else { return };
        let plan = &self.scenario.clients[client.group];
        let at = open.started + plan.timeout;
        if at > self.now {
            client.watched = true;
            self.queue.schedule(at, Event::Impatience { client: number });
            return;
        }
        let operation = &self.history[open.index];
        client.end(plan, self.scenario.nodes[0].cluster, operation, &End::Silence);
        self.think(number);
    }

    fn think(&mut self, number: u32) {
        if self.calm {
            return;
        }
        let client = &mut self.clients[number as usize];
        let at = client.next_at(&self.scenario.clients[client.group], self.now);
        self.queue.schedule(at, Event::Issue { client: number });
    }
}
