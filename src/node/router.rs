//! [`Node`]: a total function from inputs to effects. The node routes each message or timer to the mechanism that owns
//! it and passes results from one mechanism to the next.

use crate::base::time::Instant;
use crate::disk::DiskError;
use crate::member::view::Audience;
use crate::node::cluster::Cluster;
use crate::node::config::Config;
use crate::node::context::{Context, Shared};
use crate::node::coordinate::answer::Asker;
use crate::node::fact::Fact;
use crate::node::identity::Identity;
use crate::node::input::{Env, Input};
use crate::node::look::Look;
use crate::node::mechanisms::Mechanisms;
use crate::node::message::Message;
use crate::node::open::{self, OpenError};
use crate::node::outbox::{Halt, Reply};
use crate::node::replica::queue::Pending;
use crate::node::replica::store::Store;
use crate::node::request::{Outcome, Rejection};
use crate::node::timer::{Timer, Timers};
use crate::node::wire::{self, Sender};
use crate::node::{layouts, life};

/// A node's entire state, as a plain value.
#[derive(Clone, Debug, Hash)]
pub struct Node {
    pub(super) shared: Shared,
    pub(super) cluster: Cluster,
    pub(super) at: Mechanisms,
    /// Whether the node has halted permanently. A halted node ignores all input.
    pub(super) halted: bool,
}

impl Node {
    /// Starts a node: recovers its state from disk and durably records a new generation. `seed` determines all of the
    /// node's random choices and must differ between runs.
    pub fn open(config: Config, seed: u64, env: &mut Env) -> Result<Node, OpenError> {
        let (shared, cluster, at) = open::open(config, seed, env)?;
        Ok(Node { shared, cluster, at, halted: false })
    }

    /// Processes one input. Never fails, regardless of what a peer, a client or the disk does.
    pub fn step(&mut self, input: Input, env: &mut Env) {
        let (now, is_followed) = (env.now.mono, env.is_followed);
        self.fire(env, |timers| timers.pop_overdue(now));
        if self.halted {
            return;
        }
        let stepped = self.take(input, env).and_then(|()| {
            self.fire(env, |timers| timers.pop_due(now, is_followed));
            if self.halted { Ok(()) } else { self.settle(env) }
        });
        if let Err(error) = stepped {
            self.halt(Halt::Storage(error), env);
        }
    }

    fn fire(&mut self, env: &mut Env, next: impl Fn(&mut Timers) -> Option<Timer>) {
        while !self.halted
            && let Some(timer) = next(&mut self.shared.timers)
        {
            self.on_timer(timer, env);
        }
    }

    fn take(&mut self, input: Input, env: &mut Env) -> Result<(), DiskError> {
        match input {
            Input::Wake => {}
            Input::Client { tag, .. } | Input::List { tag, .. } if self.at.duplicates.is_asking() => {
                env.out.replies.push(Reply { tag, outcome: Outcome::Rejected(Rejection::Forming) });
            }
            Input::Peer { from, message } => self.on_peer(from, message, env),
            Input::PeerClosed { node, is_gone } => self.follow(env, life::on_closed(node, is_gone)),
            Input::Client { tag, request, wants_context } => {
                let asker = if wants_context { Asker::Client(tag) } else { Asker::PlainClient(tag) };
                self.act(env, |at, ctx| at.begin(asker, request, ctx));
            }
            Input::List { tag, from, max } => self.act(env, |at, ctx| at.list(tag, from, max, ctx)),
            Input::Stopping => self.cluster.announce_stop(self.shared.identity.node, env.out),
            Input::Order(orders) => self.cluster.order(orders),
            Input::Synced { ticket, result } => {
                self.act(env, |at, ctx| at.replica.synced(ticket, result, ctx))?;
            }
            Input::JobDone { id, result } => self.act(env, |at, ctx| at.replica.job_done(id, result, ctx))?,
        }
        Ok(())
    }

    /// Runs `act` on the mechanisms, then delivers any messages this node has sent to itself.
    fn act<T>(&mut self, env: &mut Env, act: impl FnOnce(&mut Mechanisms, &mut Context) -> T) -> T {
        let (view, placement) = (self.cluster.view(), self.cluster.placement());
        let result = act(&mut self.at, &mut self.shared.context(view, placement, env));
        self.deliver(env);
        result
    }

    /// Runs `follow` on all parts of the node, then delivers any messages this node has sent to itself.
    fn follow<T: Default, E: Into<Halt>>(
        &mut self,
        env: &mut Env,
        follow: impl FnOnce(&mut Shared, &mut Cluster, &mut Mechanisms, &mut Env) -> Result<T, E>,
    ) -> T {
        let result = follow(&mut self.shared, &mut self.cluster, &mut self.at, env).unwrap_or_else(|why| {
            self.halt(why.into(), env);
            T::default()
        });
        self.deliver(env);
        result
    }

    fn deliver(&mut self, env: &mut Env) {
        while let Some(message) = self.shared.own.pop_front() {
            self.on_message(self.sender(), message, env);
        }
    }

    fn on_peer(&mut self, from: Sender, message: Message, env: &mut Env) {
        if from.node == self.shared.identity.node {
            self.follow(env, |shared, cluster, at, env| {
                life::on_own_frame(&message, shared, cluster, at, env)
            });
        } else if life::admit(from, &message, &mut self.cluster, &mut self.at, env) {
            self.on_message(from, message, env);
        }
    }

    fn on_message(&mut self, sender: Sender, message: Message, env: &mut Env) {
        let from = sender.node;
        match message {
            Message::Gossip(gossip) => self.on_message(sender, Message::unattested(gossip), env),
            Message::Attested(gossip, testimony) => self.follow(env, |shared, cluster, at, env| {
                life::on_gossip(sender, (&gossip, &testimony), shared, cluster, at, env)
            }),
            Message::Notices(notices) => self.cluster.scaling.hear(&notices, &self.shared, env),
            Message::TimeWanted(question) => self.act(env, |_, ctx| ctx.tell_time(from, question)),
            Message::Time(question, wall) => self.act(env, |at, ctx| at.on_time(from, question, wall, ctx)),
            Message::LayoutWanted => self.cluster.on_layout_wanted(from, env.out),
            Message::Layouts(history) => self.follow(env, |shared, cluster, at, env| {
                layouts::on_layouts(from, &history, shared, cluster, at, env)
            }),
            Message::Decision(decision) => self.follow(env, |shared, cluster, at, env| {
                layouts::on_decision(from, *decision, shared, cluster, at, env)
            }),
            _ if from != self.shared.identity.node && self.cluster.disowns(from) => {}
            message => {
                let is_stale = message.forwarding().is_some_and(|it| it.life != self.sender().generation);
                self.act(env, |at, ctx| at.on_message(sender, message, ctx));
                if is_stale {
                    // Without this gossip, the sender might keep addressing this node's previous generation.
                    self.cluster.gossip_to(from, Audience::Asker(from, &[]), &mut self.shared.rng, env.out);
                }
            }
        }
    }

    fn on_timer(&mut self, timer: Timer, env: &mut Env) {
        match timer {
            _ if self.at.duplicates.is_asking() && timer.involves_peers() => {}
            Timer::Heartbeat => self.cluster.beat(self.look().announced_targets(), &mut self.shared, env),
            Timer::Proposal => {
                self.follow(env, layouts::look_after);
                self.follow(env, layouts::propose);
            }
            Timer::Gossip => {
                self.cluster.remember(&mut self.at.replica.store, env);
                let asked = self.cluster.gossip_round(&mut self.shared.rng, env.out);
                self.act(env, |_, ctx| Mechanisms::watch_peers(&asked, ctx));
            }
            Timer::Layout => {
                if self.follow(env, layouts::look_after) {
                    self.cluster.gossip_round(&mut self.shared.rng, env.out);
                }
            }
            Timer::Sweep => {
                self.follow(env, life::begin_due_series);
                self.act(env, Mechanisms::sweep);
            }
            Timer::Surplus => self.follow(env, layouts::remove_surplus),
            _ => self.act(env, |at, ctx| at.on_timer(timer, ctx)),
        }
        self.shared.timers.repeat(timer, &self.shared.config, env.now.mono);
    }

    /// Finishes a step: sends the replies whose data is now durable, and requests the next syncs and jobs. Checks the
    /// engine both before and after this work, because a write can fail without any sync or job reporting the failure.
    fn settle(&mut self, env: &mut Env) -> Result<(), DiskError> {
        self.at.replica.check()?;
        let durable = self.at.replica.note_durable();
        while let Some(Pending { to, reply }) = self.at.replica.next_durable(durable) {
            self.act(env, |_, ctx| ctx.send(to, reply));
        }
        life::settle(durable, &mut self.shared, &mut self.at, env)?;
        if !env.is_followed {
            self.cluster.follow(self.at.repair.table.file(), &mut self.at.replica.store, env.disk);
            self.act(env, Mechanisms::request_work)?;
        }
        self.at.replica.check()
    }

    /// Halts the node permanently. The outcomes of in-flight writes are reported as unknown, because the node may no
    /// longer be able to tell which data is durable.
    fn halt(&mut self, why: Halt, env: &mut Env) {
        if matches!(why, Halt::Duplicate | Halt::DataMissing) {
            self.close(env);
            env.out.halt.get_or_insert(why);
            return;
        }
        env.out.facts.extend(matches!(why, Halt::Storage(_)).then_some(Fact::DiskFailed));
        self.act(env, |at, ctx| at.coordinator.abandon(ctx));
        self.at.replica.halt();
        self.halted = true;
        env.out.halt = Some(why);
    }

    /// Shuts the node down cleanly, making the entire log durable so that there is nothing to repair after a restart.
    pub fn close(&mut self, env: &mut Env) {
        if self.halted {
            return;
        }
        self.act(env, Mechanisms::close);
        self.cluster.witness.save(&mut self.at.replica.store, env.disk);
        self.halted = true;
        let closed = life::close(&mut self.shared, &mut self.at.replica, env);
        env.out.halt = closed.err().map(Halt::Storage);
    }

    /// Returns the monotonic time at which the node next needs an `Input::Wake`.
    pub fn next_wake(&self) -> Option<Instant> {
        if self.halted { None } else { self.shared.timers.next() }
    }

    /// Returns the sender details for this node's frames.
    pub fn sender(&self) -> Sender {
        let Identity { node, generation, .. } = self.shared.identity;
        Sender { node, generation, layout: self.cluster.layout(), version: wire::VERSION }
    }

    /// Returns a read-only view of the node's state, for reports and checkers.
    pub fn look(&self) -> Look<'_> {
        Look { shared: &self.shared, cluster: &self.cluster, at: &self.at }
    }

    /// Returns this node's local store, for checkers and tools.
    pub fn store(&mut self) -> &mut Store {
        &mut self.at.replica.store
    }
}
