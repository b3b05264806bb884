//! [`Context`]: everything available to a node's mechanisms during one step.
//!
//! A mechanism can access the replica, which stores the node's data, but not the node or any other mechanism.
//! One mechanism invokes another by sending a message to the local node, which handles it like a message from a peer.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::id::{Generation, NodeId, OpId, Slot, Zone};
use crate::base::rng::Stream;
use crate::base::time::{Duration, Instant, Now, WallTime};
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::disk::Disk;
use crate::member::meter::LoadMeter;
use crate::member::view::ClusterView;
use crate::node::arrivals::Arrivals;
use crate::node::clocks::{PeerClocks, TimeQuestion, Voters, can_tell_time};
use crate::node::config::Config;
use crate::node::congestion::QUEUES_PER_WRITE;
use crate::node::fact::Fact;
use crate::node::identity::Identity;
use crate::node::input::Env;
use crate::node::latency::Foreground;
use crate::node::message::{Message, NO_REPLY};
use crate::node::outbox::{Outbox, Send, Target};
use crate::node::pace::PATIENCE_MAX;
use crate::node::request::Rejection;
use crate::node::responses::{Absence, Responses, probe_period, prompt};
use crate::node::timer::{Timer, Timers};
use crate::repair::exchange::Exchange;
use crate::ring::placement::Placement;
use crate::ring::token::slot_of;

/// A node is not silent before a request has lasted this many times as long as this node's own inputs wait. The
/// response may be among those inputs, and the other node is probably just as busy.
const QUEUES: u64 = 4;

/// The number of waits that fit into the timeout once the waits have stopped growing.
const WAITS_MIN: u64 = 8;

/// The state shared by all of a node's mechanisms.
#[derive(Clone, Debug, Hash)]
pub struct Shared {
    pub config: Config,
    pub identity: Identity,
    pub rng: Stream,
    pub timers: Timers,
    pub ops: OpNumbers,
    pub clients: Foreground,
    pub meter: LoadMeter,
    pub responses: Responses,
    pub arrivals: Arrivals,
    pub clocks: PeerClocks,
    /// Messages from this node to itself. The queue is always empty between steps.
    pub own: VecDeque<Message>,
}

impl Shared {
    /// Builds the context for one step from the shared state, this node's view of the cluster, and the driver's `env`.
    pub fn context<'a>(
        &'a mut self,
        view: &'a ClusterView,
        placement: Option<&'a Placement>,
        env: &'a mut Env,
    ) -> Context<'a> {
        let Shared { config, identity, rng, timers, ops, clients, meter, responses, arrivals, clocks, own } =
            self;
        let (now, disk, out) = (clocks.corrected(env.now), &mut *env.disk, &mut *env.out);
        Context {
            config,
            identity,
            view,
            placement,
            rng,
            timers,
            ops,
            clients,
            meter,
            responses,
            arrivals,
            clocks,
            own,
            now,
            uncorrected: env.now,
            waited: env.waited,
            awaits_members: env.awaits_members,
            disk,
            out,
        }
    }
}

/// The state shared by all mechanisms, this node's view of the cluster, and the current step's time, disk and outbox.
pub struct Context<'a> {
    pub config: &'a Config,
    pub identity: &'a Identity,
    pub view: &'a ClusterView,
    /// The replicas of every slot; `None` while the cluster is forming.
    pub placement: Option<&'a Placement>,
    pub rng: &'a mut Stream,
    pub timers: &'a mut Timers,
    pub ops: &'a mut OpNumbers,
    /// The latencies of the requests that this node coordinates.
    pub clients: &'a mut Foreground,
    pub meter: &'a mut LoadMeter,
    /// Tracks each peer's response time and whether the peer has stopped responding.
    pub responses: &'a mut Responses,
    /// The writes that other nodes have forwarded to this node.
    pub arrivals: &'a mut Arrivals,
    pub clocks: &'a mut PeerClocks,
    /// Messages from this node to itself.
    pub own: &'a mut VecDeque<Message>,
    /// The time, according to the peers if they have outvoted this machine's wall clock.
    pub now: Now,
    /// The machine's own time. Unlike a correction, it survives a restart, so stored local times rely on it.
    pub uncorrected: Now,
    /// How long the step's input has waited in the driver's queue.
    pub waited: Duration,
    /// See [`Env::awaits_members`].
    pub awaits_members: bool,
    pub disk: &'a mut dyn Disk,
    pub out: &'a mut Outbox,
}

impl<'a> Context<'a> {
    pub fn me(&self) -> NodeId {
        self.identity.node
    }

    /// Returns whether `node` is expected to respond. This is true of the local node and of every member that is
    /// neither suspected nor down.
    pub fn usable(&self, node: NodeId) -> bool {
        node == self.me() || self.view.usable(node)
    }

    /// Returns whether this node is a replica of the key. While the cluster is forming, every node is considered a
    /// replica of every key.
    pub fn is_replica(&self, key: &[u8]) -> bool {
        self.placement.is_none_or(|placement| placement.owns(self.me(), slot_of(key)))
    }

    /// Returns whether a layout change is giving `slot` to `node`.
    pub fn gains(&self, node: NodeId, slot: Slot) -> bool {
        self.placement.is_some_and(|placement| placement.gains(node, slot))
    }

    /// Returns the placement, unless the cluster is forming or its layout is changing.
    pub fn settled_placement(&self) -> Option<&'a Placement> {
        self.placement.filter(|placement| !placement.history().is_changing())
    }

    /// Returns whether the key is a register.
    pub fn is_strong(&self, key: &[u8]) -> bool {
        self.placement.is_some_and(|placement| placement.is_strong(key))
    }

    /// Returns the clock encoded in a client's context token for the key.
    pub fn open_token(&self, key: &[u8], token: &[u8]) -> Result<Clock, Rejection> {
        if !token.is_empty() && context::is_revision(token) != self.is_strong(key) {
            return Err(Rejection::Context);
        }
        context::open(self.identity.cluster, key, token).map_err(|_| Rejection::Context)
    }

    /// Returns whether requests should rely on `node`: it must be usable and must not have stopped responding to this
    /// node.
    pub fn responds(&self, node: NodeId) -> bool {
        let is_silent = || self.responses.is_silent(node, self.view.generation(node), self.now.mono);
        node == self.me() || self.view.usable(node) && !is_silent()
    }

    /// Returns whether `node` responds or has only just fallen silent. A request that cannot succeed without such a
    /// node waits for it.
    pub fn may_respond(&self, node: NodeId) -> bool {
        self.responds(node) || self.is_prompt(node) && !self.is_stopping(node)
    }

    /// Returns whether `node` has been given up for good. Its successor usually has the same address and gets each
    /// write anyway, so a frame or a hint for `node` would only slow the successor's transfer down.
    pub fn is_gone(&self, node: NodeId) -> bool {
        self.placement.is_some_and(|placement| placement.layout().is_lost(node)) && !self.usable(node)
    }

    /// Returns whether `node` has announced its shutdown.
    pub fn is_stopping(&self, node: NodeId) -> bool {
        self.responses.is_stopping(node, self.view.generation(node))
    }

    /// Returns whether `node` is usable and not overdue.
    pub fn is_prompt(&self, node: NodeId) -> bool {
        self.usable(node) && !self.is_overdue(node)
    }

    /// Returns whether `node` [may respond](Context::may_respond), and is likely to do so before a request times out.
    pub fn may_respond_in_time(&self, node: NodeId) -> bool {
        self.may_respond(node) && !self.is_overdue(node)
    }

    /// Returns whether `node` went silent and has not responded since, or was last seen at this node's own address, as
    /// the predecessor of a wiped node is. Requests with a single recipient avoid such nodes.
    pub fn is_in_doubt(&self, node: NodeId) -> bool {
        let is_displaced = || self.view.card(node).is_some_and(|card| card.address == self.config.address);
        node != self.me() && (self.responses.is_in_doubt(node, self.view.generation(node)) || is_displaced())
    }

    /// Returns whether hints may still arrive for `target`. A former member that is down never reports that its hints
    /// are gone.
    pub fn awaits_hints(&self, target: NodeId) -> bool {
        let is_member = |node| self.placement.is_some_and(|placement| placement.member(node).is_some());
        let may_deliver = |node| !self.view.is_down(node) || is_member(node);
        self.view.keepers().senders_to(target).any(may_deliver)
    }

    /// Returns whether `node` has restarted but has [not answered](Responses::is_unreached) since, or this node merely
    /// remembers it from before its own restart.
    pub fn is_unreached(&self, node: NodeId) -> bool {
        self.responses.is_unreached(node, self.view.generation(node))
            || node != self.me() && self.view.is_only_remembered(node)
    }

    /// Pings the unreached nodes. Waiting for a request would leave the nodes in disagreement about each key's home.
    pub fn ping_unreached(&mut self) {
        let nodes = self.responses.once_silent().filter(|&node| self.is_unreached(node) && self.usable(node));
        for node in Vec::from_iter(nodes) {
            self.ping(node);
        }
    }

    /// Returns whether `node` is unlikely to respond in time. The configured timeout applies rather than a request's
    /// own, so that all requests agree on a key's home.
    pub fn is_overdue(&self, node: NodeId) -> bool {
        let timeout = self.config.consistency.timeout;
        node != self.me()
            && self.responses.is_overdue(node, self.view.generation(node), timeout, self.now.mono)
    }

    /// Records that `node` failed to respond in time to a request sent at `asked`.
    pub fn note_absent(&mut self, node: NodeId, asked: Instant) -> Absence {
        // A stand-in may be waiting for its own disk. No reply would end that silence.
        if node == self.me() || self.queueing() > self.now.mono.since(asked) && !self.is_in_doubt(node) {
            return Absence::Late;
        }
        self.plan_probes();
        let retry = self.retry_silent();
        self.responses.absent(node, self.view.generation(node), asked, retry)
    }

    /// Makes sure that the peers that may have become silent or overdue are tested again, even without requests.
    pub fn plan_probes(&mut self) {
        self.timers.set_once(self.now.mono + probe_period(self.config.consistency.timeout), Timer::Probe);
    }

    /// Records that the usable peer `node` has closed its connection and accepts no new one.
    pub fn note_closed(&mut self, node: NodeId) {
        let retry = self.retry_silent();
        self.responses.closed(node, self.view.generation(node), self.now.mono, retry);
    }

    /// Returns whether `node` is silent only because its connection has closed. Unless a ping shows that it is still
    /// running, writes will soon go to stand-ins instead.
    pub fn is_presumed_gone(&self, node: NodeId) -> bool {
        self.usable(node) && self.responses.is_presumed_gone(node, self.view.generation(node))
    }

    /// Records that the given generation (`life`) of `node` is about to stop.
    pub fn note_stopping(&mut self, node: NodeId, life: Generation) {
        let retry = self.retry_silent();
        if self.view.generation(node) == Some(life) {
            self.responses.stopping(node, life, self.now.mono, retry);
        }
    }

    /// Records that some member may not have heard of generation `life` of `node`.
    pub fn note_unannounced(&mut self, node: NodeId, life: Generation) {
        let now = self.now.mono;
        self.responses.note_unannounced(node, life, now, now + self.config.suspect_after);
    }

    /// Returns when to retry a node that has just gone silent. Until that time, requests skip the node; then one
    /// request is sent as a probe.
    fn retry_silent(&self) -> Instant {
        self.now.mono + self.config.suspect_after
    }

    /// Returns this node's zone. The zone in the layout overrides the configured zone, because other nodes rely on the
    /// layout.
    pub fn zone(&self) -> &Zone {
        let member = self.placement.and_then(|placement| placement.layout().member(self.me()));
        member.map_or(&self.config.site.zone, |member| &member.site.zone)
    }

    /// Sends a message to a node, which may be this node itself.
    pub fn send(&mut self, to: NodeId, message: Message) {
        if to == self.me() {
            self.own.push_back(message);
        } else {
            if let Message::Fetch { op, .. } = message {
                self.responses.queues.note_query(to, op, self.now.mono);
            }
            if message.for_quorum().is_some() {
                self.responses.note_request(to, self.now.mono);
            }
            self.out.sends.push(Send { to: Target::Node(to), message });
        }
    }

    /// Sends a request whose reply must carry `tag`.
    pub fn send_tagged(&mut self, to: NodeId, tag: OpId, request: Exchange) {
        self.send(to, Message::tagged(Some(tag), request));
    }

    /// Sends a request again in case it was lost, unless it [may still be queued](crate::node::resends).
    pub fn resend(&mut self, to: NodeId, request: Message) {
        let (op, now) = (request.op().map_or(NO_REPLY, OpId::original), self.now.mono);
        if to != self.me() && !self.can_ping(to) {
            self.responses.resends.unlimited = Some(op);
        }
        let burst = self.config.limits.resends_burst;
        if !self.can_ping(to) || self.responses.resends.allow(to, op, request.value_bytes(), burst, now) {
            return self.send(to, request);
        }
        self.fact(Fact::ResendWithheld);
        if self.responses.resends.take_ping(to, op, now) {
            let ping = self.ping(to);
            self.responses.resends.note_ping(to, ping, now);
        }
    }

    /// Returns whether `node` is a peer that has sent a frame since it last closed its connection.
    pub fn can_ping(&self, node: NodeId) -> bool {
        self.view.version(node).is_some()
    }

    pub fn ping(&mut self, node: NodeId) -> OpId {
        let op = self.begin_question();
        self.send(node, Message::Ping(op));
        op
    }

    /// Pings the members whose [idle links](crate::node::idle_links) seem slow, and starts to time the replies of the
    /// members that this node has just `asked` for gossip. Also compares clocks with those members, and pings the
    /// members that are [presumed gone](Context::is_presumed_gone).
    pub fn watch_links(&mut self, asked: &[NodeId]) {
        let now = self.now.mono;
        for node in Vec::from_iter(self.responses.once_silent().filter(|&node| self.is_presumed_gone(node))) {
            self.ping(node);
        }
        for node in self.responses.late_links(self.view, self.config.consistency.timeout, now) {
            let op = self.ping(node);
            self.out.facts.extend(self.responses.idle.note_ping(node, op, now).then_some(Fact::LinkOverdue));
        }
        for &node in asked {
            self.responses.idle.note_gossip(node, self.view.generation(node), now);
        }
        self.compare_clocks(asked);
    }

    pub fn voters(&self) -> Voters<'a> {
        Voters { view: self.view, placement: self.placement }
    }

    /// Asks this round's gossip `partners` for the time if a comparison is due.
    fn compare_clocks(&mut self, partners: &[NodeId]) {
        if self.clocks.round(self.voters(), self.config, self.uncorrected) {
            self.out.facts.extend(self.clocks.is_newly_wrong().then_some(Fact::ClockWrong));
            self.ask_for_time(partners);
        }
        // The first notice of a jump may have been lost.
        if self.clocks.has_news(self.config, self.uncorrected) {
            self.clocks.peers().into_iter().for_each(|peer| self.tell_time(peer, TimeQuestion::unasked()));
        }
    }

    /// Compares clocks at once after a jump, because requests use the new time until the peers have replied. The
    /// peers must compare again too, because the jump may have left one of them with the only wrong clock.
    pub fn watch_clock(&mut self) {
        let is_large = self.clocks.jump(self.uncorrected) > self.config.clock_skew_max;
        let peers = self.clocks.note_jump(self.voters(), self.config, self.uncorrected);
        self.ask_for_time(&peers);
        for &peer in peers.iter().filter(|_| is_large) {
            self.tell_time(peer, TimeQuestion::unasked());
        }
    }

    /// Asks those of `nodes` that can tell the time. Returns whether there are any.
    pub fn ask_for_time(&mut self, nodes: &[NodeId]) -> bool {
        let mut has_asked = false;
        for &node in nodes.iter().filter(|&&node| can_tell_time(node, self.view, self.config)) {
            self.send(node, Message::TimeWanted(TimeQuestion::new(self.view, self.uncorrected)));
            has_asked = true;
        }
        has_asked
    }

    pub fn tell_time(&mut self, to: NodeId, question: TimeQuestion) {
        self.send(to, Message::Time(question, self.uncorrected.wall));
    }

    /// Requests the layouts of a replica that has denied being one. Unlike a newer layout, the end of a change does not
    /// show in a node's frames.
    pub fn ask_whether_change_ended(&mut self, node: NodeId) {
        if self.placement.is_some_and(|placement| placement.history().is_changing()) {
            self.send(node, Message::LayoutWanted);
        }
    }

    /// Returns the expiry time up to which keys may be deleted. Deleting can wait until both of this node's times
    /// agree.
    pub fn expiry_due(&self) -> WallTime {
        WallTime(self.now.wall.min(self.uncorrected.wall).0.saturating_sub(self.config.clock_skew_max.0))
    }

    pub fn fact(&mut self, fact: Fact) {
        self.out.facts.push(fact);
    }

    /// Assigns a number to an operation that will wait for other nodes, and sets a timer for its `deadline`.
    pub fn begin_op(&mut self, deadline: Instant) -> OpId {
        let op = self.ops.next();
        self.timers.set(deadline, Timer::Op(op));
        op
    }

    /// Assigns a number to a query issued on behalf of in-flight operations. The query has no deadline of its own.
    pub fn begin_question(&mut self) -> OpId {
        self.ops.next()
    }

    /// Returns whether `node` is a member in another zone.
    pub fn is_remote(&self, node: NodeId) -> bool {
        self.remote_zone(node).is_some()
    }

    /// Returns the zone of `node` if it is a member in another zone.
    pub fn remote_zone(&self, node: NodeId) -> Option<&'a Zone> {
        Some(&self.placement?.member(node)?.site.zone).filter(|&zone| zone != self.zone())
    }

    /// Returns the current round trip to the zone of `node`, or zero if that zone is this node's own or is unmeasured.
    pub fn zone_distance(&self, node: NodeId) -> Duration {
        self.remote_zone(node).map_or(Duration::ZERO, |zone| self.responses.distances.of(zone))
    }

    /// Records that `node` has answered a question that this node asked at `asked`. A late answer makes the
    /// node overdue until it is tested again.
    pub fn note_round_trip(&mut self, node: NodeId, asked: Instant) {
        if self.now.mono.since(asked) > prompt(self.config.consistency.timeout) {
            self.plan_probes();
        }
        // No time seems to pass while the clock is frozen.
        let took = Duration(self.now.mono.since(asked).0.saturating_sub(self.waited.0));
        let zone = self.remote_zone(node).or(self.view.card(node).map(|card| &card.site.zone));
        if let Some(zone) = zone.filter(|&zone| took > Duration::ZERO && zone != self.zone()) {
            self.responses.distances.note(zone, took, self.now.mono);
        }
    }

    /// Returns how long to wait for the replicas of `slot`, their stand-ins and the keepers of their hints: the `usual`
    /// time, or longer if slow disks, distant zones or queues require it. Otherwise, stand-ins would keep replacing
    /// healthy replicas, and reads would miss writes.
    pub fn patience(&self, slot: Slot, usual: Duration) -> Duration {
        let Some(placement) = self.placement else { return usual };
        let (replicas, known) = (placement.replicas(slot), self.view.keepers());
        let absent = replicas.iter().filter(|&&node| !self.responds(node)).count();
        let stand_ins =
            (absent > 0).then(|| placement.fallbacks(slot).filter(|&it| self.usable(it)).take(absent));
        let keepers =
            replicas.iter().flat_map(|&node| known.of_one(node).take(self.config.limits.keepers_asked));
        let nodes = replicas.iter().copied().chain(stand_ins.into_iter().flatten()).chain(keepers);
        let remote =
            nodes.filter_map(|node| Some((node, self.remote_zone(node)?))).filter(|it| self.usable(it.0));
        let timeout = self.config.consistency.timeout;
        usual.max(self.queueing().min(prompt(timeout))).max(self.responses.least_patience(remote, timeout))
    }

    /// Records that a request that began at `started` has timed out or is left with only the rest of its timeout.
    pub fn note_delay(&mut self, started: Instant) {
        let (now, timeout) = (self.now.mono, self.config.consistency.timeout);
        // A client's own short timeout is no sign of congestion.
        if now.since(started) >= timeout.divided(2) {
            self.responses.congestion.note_timeout(now, self.waited, timeout);
        }
    }

    /// Returns how long a request may take merely because the nodes are busy.
    fn queueing(&self) -> Duration {
        self.waited.saturating_mul(QUEUES)
    }

    /// Returns whether a forwarded write could take the given `time` if all nodes were as busy as this one.
    pub fn load_explains(&self, time: Duration) -> bool {
        time < self.waited.saturating_mul(QUEUES_PER_WRITE)
    }

    /// Returns whether `node` responds, and this node's own load explains the time that it last took.
    pub fn is_equally_busy(&self, node: NodeId) -> bool {
        let took = self.responses.latest(node, self.now.mono);
        took > Duration::ZERO && self.load_explains(took) && self.usable(node) && !self.is_in_doubt(node)
    }

    /// Returns whether `node` responds, and another query would not add to its [congestion](super::queues).
    pub fn keeps_up(&self, node: NodeId) -> bool {
        self.responds(node) && self.responses.queues.blockage(node, self.now.mono).is_none()
    }

    /// Sets a timer that fires if an operation is still pending after `patience`. Returns the timer's expiry time.
    pub fn wait(&mut self, op: OpId, patience: Duration) -> Instant {
        let late = self.now.mono + patience;
        self.timers.set(late, Timer::Late(op));
        late
    }

    /// Like [`Context::wait`], for an operation that has `waited` already. Each wait is as long as all earlier ones
    /// combined, but the waits stop growing while the budget limits the resends.
    pub fn wait_again(&mut self, op: OpId, waited: Duration) -> Instant {
        let longest = self.config.consistency.timeout.divided(WAITS_MIN).max(PATIENCE_MAX);
        let backs_off = self.responses.resends.unlimited.take() == Some(op);
        self.wait(op, if backs_off { waited } else { waited.min(longest) })
    }

    /// Cancels a completed operation's deadline timer.
    pub fn end_op(&mut self, op: OpId, deadline: Instant) {
        self.timers.cancel(deadline, Timer::Op(op));
    }

    /// Cancels a timer set by [`Context::wait`].
    pub fn end_wait(&mut self, op: OpId, late: Instant) {
        self.timers.cancel(late, Timer::Late(op));
    }
}

/// Generates a node's operation numbers, which are unique across all mechanisms.
#[derive(Clone, Debug, Hash)]
pub struct OpNumbers(u64);

impl OpNumbers {
    /// Creates a generator with a random starting point, so that a late reply to an operation from a previous run
    /// cannot be matched to an operation from this run. `chance` is a random number; only its upper 48 bits are used.
    pub fn new(chance: u64) -> OpNumbers {
        OpNumbers((chance >> 16).max(1))
    }

    /// Returns the next operation number.
    pub fn peek(&self) -> OpId {
        OpId(self.0)
    }

    fn next(&mut self) -> OpId {
        let op = OpId(self.0);
        self.0 += 1;
        op
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::{Bench, ME};

    #[test]
    fn a_node_never_takes_itself_for_silent() {
        let mut bench = Bench::new(3);
        let asked = bench.now.mono;
        bench.pass(Duration::from_millis(300));
        bench.act(|_, ctx| {
            let is_doubted = |node| {
                ctx.note_absent(node, asked);
                ctx.responses.is_in_doubt(node, ctx.view.generation(node))
            };
            assert_eq!([ME, NodeId(2)].map(is_doubted), [false, true]);
        });
    }
}
