//! Nodes: startup, inputs, step effects, deadlines, syncs and jobs.

use core::mem;
use std::format;
use std::string::String;

use crate::base::rng::Stream;
use crate::base::time::{Duration, Instant};
use crate::node::fact::Fact;
use crate::node::input::Input;
use crate::node::outbox::Reply;
use crate::ring::placement::Placement;
use crate::sim::scenario::edition::Edition;
use crate::sim::world::addresses::Addressing;
use crate::sim::world::disk::Blocking;
use crate::sim::world::event::Event;
use crate::sim::world::fault::{Action, Effect, Fault, Moment};
use crate::sim::world::host::{Then, supersedes};
use crate::sim::world::impair::Impairment;
use crate::sim::world::lister::LISTER;
use crate::sim::world::observation::Observation;
use crate::sim::world::timing::Subject;
use crate::sim::world::{Excess, World};
use crate::storage::JobId;

impl World {
    /// Starts a node that is not running. Returns whether it started successfully.
    pub(super) fn start(&mut self, node: usize) -> bool {
        if self.casualties.contains(&node) {
            return false;
        }
        self.apply_configuration(node);
        self.assign_address(node);
        if self.scenario.edition >= Edition::Second {
            let host = &mut self.hosts[node];
            host.clock.restart(self.now, host.boot == 0);
        }
        let opened = self.hosts[node].open(self.now, self.scratch.outbox());
        match &opened {
            Ok(()) => {
                if mem::take(&mut self.hosts[node].has_new_disk) {
                    self.hosts[node].replaced = Some(self.now);
                }
                self.observations.push(Observation::Started { host: node });
            }
            Err(error) => self.refused_to_start(node, error),
        }
        self.absorb(node);
        opened.is_ok()
    }

    /// Gives a node its address for the next start. A host with a `replace` fault keeps its first address, because the
    /// cluster recognises a replacement by it. For the same reason, only founders get used addresses.
    fn assign_address(&mut self, node: usize) {
        let Some(addresses) = &mut self.addresses else { return };
        addresses.forget_all(node);
        let moves = |host| {
            !self.faults.iter().any(|it| matches!(it.action, Action::Replace { node, .. } if node == host))
        };
        let (addressing, boot) = (self.scenario.addressing, self.hosts[node].boot);
        if addressing == Some(Addressing::Fixed) || boot > 0 && !moves(node) {
            return;
        }
        let recycles = addressing == Some(Addressing::Recycled) && boot > 0 && node < self.scenario.founders;
        let is_free =
            |tenant: Option<usize>| tenant.is_none_or(|host| !self.hosts[host].is_up() && moves(host));
        let draws = &mut Stream::new(self.seed, "host.address", (node as u64) << 32 | u64::from(boot));
        let address = addresses.lease(node, |tenant| recycles && is_free(tenant), draws);
        self.hosts[node].move_to(address);
    }

    /// Delivers an input to a node as soon as the node's processor is free.
    pub(super) fn give(&mut self, node: usize, input: Input) {
        let host = &mut self.hosts[node];
        if !host.is_up() {
            return;
        }
        if !host.is_busy(self.now) {
            return self.feed(node, input);
        }
        let foreign = matches!(input, Input::Peer { .. } | Input::Client { .. });
        if foreign && host.impairments.overflows(host.inbox.len()) {
            return self.turn_away(&input);
        }
        host.inbox.push_back((self.now, input));
        if host.turn.is_none() && !host.impairments.is_paused() {
            let (at, boot) = (host.busy_until, host.boot);
            host.turn = Some(at);
            self.queue.schedule(at, Event::Ready { node: node as u32, boot });
        }
    }

    /// Drops an input because the queue is full. A client gets a refusal, but a peer is not notified.
    fn turn_away(&mut self, input: &Input) {
        if let Input::Client { tag, .. } = input {
            let (client, ordinal) = ((tag.0 >> 32) as u32, tag.0 as u32);
            let at = self.now + self.client_latency(client, "response");
            self.queue.schedule(at, Event::Answer { client, ordinal, outcome: None });
        }
    }

    pub(super) fn ready(&mut self, node: usize) {
        let host = &mut self.hosts[node];
        if host.turn != Some(self.now) {
            return; // The speed of the host has changed since the event was scheduled.
        }
        host.turn = None;
        if host.impairments.is_paused() {
            return;
        }
        let Some((arrived, input)) = host.inbox.pop_front() else { return };
        host.waited = self.now.since(arrived);
        let more = !host.inbox.is_empty();
        host.turn = more.then_some(self.now);
        self.feed(node, input);
        // If the node halted during the step, its queue is now empty, so there is no next input.
        let host = &mut self.hosts[node];
        if more && host.is_up() {
            host.turn = Some(host.busy_until);
            self.queue.schedule(host.busy_until, Event::Ready { node: node as u32, boot: host.boot });
        }
    }

    fn feed(&mut self, node: usize, input: Input) {
        if self.dies(node, Moment::Event) {
            return self.strike(node);
        }
        self.note_input(node, &input);
        let stale = self.before_stale(node, &input);
        let drops = self.facts[Fact::HintDropped as usize];
        let losses =
            |world: &World| [Fact::GenerationRaised, Fact::ActorRenewed].map(|it| world.facts[it as usize]);
        let earlier_losses = losses(self);
        self.hosts[node].step(input, self.now, self.scratch.outbox());
        let blocking = self.hosts[node].disk.blocking.take();
        if self.hosts[node].is_struck() {
            return self.strike_within(node);
        }
        if let Some(before) = stale {
            self.after_stale(node, before);
        }
        self.absorb(node);
        // A node has to wait for its disk if it halts, or if it has lost data and needs a new identity.
        if let Some(call) = blocking.filter(|_| self.hosts[node].is_up() && losses(self) == earlier_losses) {
            self.report_freeze(node, call);
        }
        let dropped_hints = self.facts[Fact::HintDropped as usize] - drops;
        self.observations.push(Observation::Stepped { host: node, dropped_hints });
    }

    /// Reports a call that would have blocked a real node, unless the node has started during the stall. A real node
    /// would then still be starting.
    fn report_freeze(&mut self, node: usize, call: Blocking) {
        let was_running = |(fault, effect): (&Fault, &Effect)| {
            fault.action == Action::Host { node, what: Impairment::Stall }
                && effect.began.is_some()
                && effect.ended.is_none()
                && effect.boot == self.hosts[node].boot
        };
        if self.faults.iter().zip(&self.effects).any(was_running) {
            let what =
                format!("n{} would have frozen at {}: it {call} while its disk hung", node + 1, self.now);
            self.unexplained(node, "frozen", what);
        }
    }

    /// Shares a new placement among all nodes, because placements are slow to compute and separate copies would waste
    /// memory.
    pub fn share_placement(&mut self, placement: &Placement) {
        let shared = self.hosts.first().and_then(|host| host.placement.as_ref());
        if shared.is_none_or(|shared| supersedes(placement, shared)) {
            self.hosts.iter_mut().for_each(|host| host.placement = Some(placement.clone()));
        }
    }

    /// Records that a node behaved in a way that no injected fault explains.
    pub(super) fn unexplained(&mut self, host: usize, kind: &'static str, what: String) {
        self.observations.push(Observation::Unexplained { host, kind, what });
    }

    pub(super) fn slice(&mut self, node: usize, job: JobId) {
        if !self.hosts[node].is_up() {
            return;
        }
        if self.hosts[node].impairments.pauses() {
            return self.hosts[node].impairments.slices.push(job);
        }
        if self.dies(node, Moment::Job) {
            return self.strike(node);
        }
        let then = self.hosts[node].slice(job);
        // No other job may follow before the crash is due.
        let is_last_chance = matches!(then, Then::Input(_))
            && self.hosts[node].doomed.is_some_and(|doom| doom.moment == Moment::Job)
            && self.scenario.edition >= Edition::Second;
        if is_last_chance || self.hosts[node].is_struck() {
            return self.strike(node);
        }
        self.go_on(node, self.now, then);
    }

    pub(super) fn wake(&mut self, node: usize) {
        let now = self.now;
        let host = &mut self.hosts[node];
        if host.wake_at != Some(now) {
            return; // A wake-up for another deadline has replaced this event.
        }
        host.wake_at = None;
        let due = host.next_wake().is_some_and(|at| at <= now);
        if due && !host.is_busy(now) {
            self.feed(node, Input::Wake);
        } else {
            // The deadline has moved, or the node is still busy.
            self.arm(node);
        }
    }

    /// Schedules a wake-up for the node's next deadline, unless an earlier wake-up is already scheduled.
    pub(super) fn arm(&mut self, node: usize) {
        let host = &mut self.hosts[node];
        if host.impairments.is_paused() {
            return;
        }
        let Some(at) = host.next_wake() else { return };
        let at = at.max(host.busy_until).max(self.now);
        if host.wake_at.is_none_or(|scheduled| at < scheduled) {
            host.wake_at = Some(at);
            let boot = host.boot;
            self.queue.schedule(at, Event::Wake { node: node as u32, boot });
        }
    }

    /// Applies a step's results, which take effect when the step completes.
    pub(super) fn absorb(&mut self, node: usize) {
        let mut out = self.scratch.outbox.take().unwrap_or_default();
        let done = self.hosts[node].busy_until;
        out.facts.drain(..).for_each(|fact| self.note_fact(node, fact));
        for request in out.syncs.drain(..) {
            let then = self.hosts[node].sync(request);
            if self.hosts[node].is_struck() {
                return self.strike(node);
            }
            self.go_on(node, done, then);
        }
        for (id, job) in out.jobs.drain(..) {
            self.hosts[node].begin_job(id, job);
            self.go_on(node, done, Then::Slice(id, Duration::ZERO));
        }
        if let Some(addresses) = &mut self.addresses {
            addresses.learn(node, out.addresses.drain(..));
        }
        self.send(node, done, &mut out);
        for Reply { tag, outcome } in out.replies.drain(..) {
            let (client, ordinal) = ((tag.0 >> 32) as u32, tag.0 as u32);
            if client == LISTER {
                self.trace.value(&outcome);
                self.lister.answer(ordinal, outcome, done);
                continue;
            }
            self.note_reply(tag, &outcome);
            self.note_acknowledgement(client, ordinal, &outcome);
            let at = done + self.client_latency(client, "response");
            self.queue.schedule(at, Event::Answer { client, ordinal, outcome: Some(outcome.into()) });
        }
        out.addresses.clear();
        if let Some(halt) = out.halt.take() {
            self.halted(node, halt);
        }
        self.scratch.outbox = Some(out);
        self.arm(node);
    }

    fn note_fact(&mut self, node: usize, fact: Fact) {
        let before = self.facts[fact as usize];
        if self.scenario.expect.limit(fact) == Some(before) {
            self.excesses.push(Excess { fact, host: node, at: self.now });
        }
        if before == 0 {
            self.firsts.push((fact, self.now));
        }
        self.observations.push(Observation::Reached { host: node, fact, before });
        self.facts[fact as usize] += 1;
        self.coverage.note(fact, &self.faults, &self.effects, self.now);
        self.trace.word(fact as u64);
        match fact {
            Fact::MemberDown | Fact::MemberUp | Fact::NodeForgotten => {
                self.observations.push(Observation::Believes { host: node });
            }
            Fact::RewriteStarted => self.observations.push(Observation::RewriteStarted { host: node }),
            Fact::OldCopyNoticed => self.observations.push(Observation::OldCopyNoticed { host: node }),
            Fact::GenerationRaised => self.observations.push(Observation::Reborn { host: node }),
            Fact::DamageShared => self.observations.push(Observation::DamageShared { host: node }),
            Fact::ClusterFounded => self.observations.push(Observation::Founded),
            Fact::SweepEnded => self.observations.push(Observation::Swept),
            Fact::KeyRenumbered => self.observations.push(Observation::Renumbered { host: node }),
            Fact::ClusterYielded => self.observations.push(Observation::Yielded { host: node }),
            Fact::LayoutAdopted | Fact::LayoutsEnded => {
                self.observations.push(Observation::Adopted { host: node });
            }
            _ => {}
        }
    }

    pub(super) fn synced(&mut self, node: usize, sync: u64) {
        let host = &mut self.hosts[node];
        if host.is_up() && host.impairments.stalls() {
            return host.impairments.syncs.push(sync);
        }
        if host.doomed.is_some_and(|doom| doom.moment == Moment::Sync) && host.unsynced() > 0 {
            // This is the last moment before the data becomes durable, so a crash now exposes any premature
            // acknowledgement.
            self.strike(node);
        } else if host.is_up() {
            let then = host.synced(sync);
            self.go_on(node, self.now, then);
        }
    }

    /// Returns for how long a host's disk remains slow. A sync must not lag for minutes after the fault has ended.
    fn lag_left(&self, node: usize) -> Duration {
        let end = |fault: usize| match (self.effects[fault].began, self.faults[fault].lasts) {
            (Some(began), Some(lasts)) => began + lasts,
            _ => Instant::ZERO + self.scenario.duration,
        };
        self.hosts[node].impairments.lags().map(end).max().unwrap_or(self.now).since(self.now)
    }

    fn go_on(&mut self, node: usize, from: Instant, then: Then) {
        let boot = self.hosts[node].boot;
        let number = node as u32;
        match then {
            Then::Input(input) => self.give(node, input),
            Then::Slice(job, after) => {
                self.queue.schedule(from + after, Event::Slice { node: number, boot, job });
            }
            Then::Sync { sync, after, takes } => {
                let shortest = self.scenario.disk.sync_min;
                let takes = self.timing.span(Subject::on(node, "sync"), self.now, takes, shortest);
                let longest = Duration(takes.0.saturating_add(self.lag_left(node).0));
                let after = Duration(after.0 + self.hosts[node].impairments.disk(takes).min(longest).0);
                self.queue.schedule(from + after, Event::Synced { node: number, boot, sync });
            }
        }
    }
}
