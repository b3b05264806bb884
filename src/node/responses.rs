//! [`Responses`]: how quickly the other nodes respond to this node, and which of them have stopped responding.
//!
//! It takes several seconds for two observers to agree that a node is down, and a request cannot wait that long. What
//! matters for a request is whether a node responds to the coordinator, not whether it responds to other nodes (Dynamo,
//! section 4.8.3). A coordinator therefore uses the following rules to bypass a node that does not respond in time:
//!
//! - The timeout is based on the median of recent response times. With a fixed timeout, every node in a busy cluster
//!   would appear late, and the extra load on stand-ins would make the cluster even busier.
//! - A node that misses the timeout is **silent** if it has not answered any other request in the meantime. Until the
//!   node responds again or restarts, later requests bypass it without waiting. An occasional request probes the node
//!   to see whether it has recovered. A coordinator whose own inputs queue up waits longer before it calls a node
//!   silent.
//! - A node that has responded to other requests in the meantime is merely **late**. It is bypassed only if the
//!   coordinator has a token to spend. Each write earns only a small fraction of a token, so a slow disk creates little
//!   additional work for the other nodes.
//! - A node is **overdue** if its latest response took a large part of a request's timeout, or if a request has timed
//!   out since then. The node stays overdue until it responds promptly. A write that depends on a single coordinator
//!   avoids both overdue coordinators and coordinators whose replicas are overdue.

use alloc::vec::Vec;

use crate::base::id::{Generation, NodeId, OpId, Zone};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::member::view::ClusterView;
use crate::node::config::Config;
use crate::node::congestion::Congestion;
use crate::node::distances::Distances;
use crate::node::idle_links::IdleLinks;
use crate::node::lost_forwards::LostForwards;
use crate::node::pace::{PATIENCE_MAX, Pace};
use crate::node::probe_results::ProbeResults;
use crate::node::queues::Queues;
use crate::node::relapses::Relapses;
use crate::node::resends::Resends;

/// The value size, in bytes, at which the write timeout doubles. The timeout triples at twice this size, and so on,
/// because large values take longer to send and store. Resending a large value too early would delay all other writes.
const LARGE: usize = 128 << 10;
/// How long a read waits for a full copy when there are too few samples to compute a percentile.
const COPY_PATIENCE: Duration = Duration::from_millis(50);
/// The number of round trips that must fit into a request's timeout: a query, the write, and its second round.
const ROUND_TRIPS: u64 = 3;
/// The assumed round trip to a node in another zone until it has been measured.
const DISTANCE_UNKNOWN: Duration = Duration::from_millis(80);
/// The number of usual syncs that a request waits for. A replica may have to finish one sync before it starts the next,
/// and a change to a register takes two such steps.
const SYNCS: u64 = 6;
/// The number of gossip rounds for which the status reports a late write. No further write may come to clear it.
const LATE_ROUNDS: u64 = 30;
/// The number of writes needed to earn one token.
const WRITES_PER_TOKEN: u32 = 20;
/// The maximum number of tokens that a coordinator can accumulate.
const TOKENS_MAX: u32 = 20;

/// Returns the longest response time that counts as prompt, given the request `timeout`. Forwarding a write adds one
/// round trip to the coordinator's own.
pub fn prompt(timeout: Duration) -> Duration {
    timeout.divided(ROUND_TRIPS + 1)
}

/// Returns how often a node considers [probing](crate::node::coordinate::choose::probe_untested) the peers that it
/// doubts. Two probes fit into the time after which a silent peer is overdue.
pub fn probe_period(timeout: Duration) -> Duration {
    prompt(timeout).divided(2)
}

/// The state of a node that has not responded to a request in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// The node has not responded to any request since the given time.
    Silent { since: Instant },
    /// The node has responded to another request in the meantime, but not to the overdue one.
    Late,
}

#[derive(Clone, Debug, Hash)]
pub struct Responses {
    pub reads: Pace,
    pub writes: Pace,
    pub queues: Queues,
    pub distances: Distances,
    pub resends: Resends,
    pub idle: IdleLinks,
    pub congestion: Congestion,
    pub relapses: Relapses,
    pub lost_forwards: LostForwards,
    /// When each node last responded to a request.
    last: SortedMap<NodeId, Instant>,
    /// When a page or a repair last arrived from each node.
    supplied: SortedMap<NodeId, Instant>,
    silent: SortedMap<NodeId, Silence>,
    /// The latest unanswered probe of each node, and when it was sent.
    probes: SortedMap<NodeId, (OpId, Instant)>,
    probe_results: ProbeResults,
    /// The new generations that some member may not have heard of, and until when each is remembered.
    unannounced: SortedMap<NodeId, (Generation, Instant)>,
    /// The credit available for bypassing late nodes. Each write adds 1, and a token costs [`WRITES_PER_TOKEN`].
    credit: u32,
    /// How long this node's syncs usually take. Its peers probably have similar disks.
    usual_sync: Duration,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Silence {
    /// The node's last known generation when it fell silent. Later generations are not considered silent.
    life: Option<Generation>,
    since: Instant,
    /// When this node last sent the node a request.
    asked: Instant,
    /// The time until which requests bypass the node.
    retry: Instant,
    /// Whether this generation of the node has announced its shutdown, in which case its last responses do not end the
    /// silence.
    is_stopping: bool,
    /// Whether the node's connection has closed, so its process has probably exited.
    is_closed: bool,
    /// Whether the closed connection is the only evidence. A proxy or a firewall may have reset it.
    is_presumed: bool,
    /// The generation that has most recently shown that it receives this node's frames.
    reached: Option<Generation>,
}

impl Default for Responses {
    fn default() -> Responses {
        Responses {
            reads: Pace::default(),
            writes: Pace::default(),
            queues: Queues::default(),
            distances: Distances::default(),
            resends: Resends::default(),
            idle: IdleLinks::default(),
            congestion: Congestion::default(),
            relapses: Relapses::default(),
            lost_forwards: LostForwards::default(),
            last: SortedMap::new(),
            supplied: SortedMap::new(),
            silent: SortedMap::new(),
            probes: SortedMap::new(),
            probe_results: ProbeResults::default(),
            unannounced: SortedMap::new(),
            credit: WRITES_PER_TOKEN * TOKENS_MAX,
            usual_sync: Duration::ZERO,
        }
    }
}

impl Responses {
    /// Drops the measurements of a node that the cluster has forgotten. A new machine may reuse its ID.
    pub fn forget(&mut self, node: NodeId) {
        self.reads.forget(node);
        self.writes.forget(node);
        self.queues.forget(node);
        self.resends.forget(node);
        self.last.remove(&node);
        self.supplied.remove(&node);
        self.silent.remove(&node);
        self.probes.remove(&node);
        self.probe_results.forget(node);
    }

    /// Records that generation `life` of `node` has responded to a request of any kind. The response does not end the
    /// silence of an earlier generation, because this node keeps addressing requests to the old generation until it
    /// learns of the restart.
    pub fn heard(&mut self, node: NodeId, life: Generation, now: Instant) {
        self.last.insert(node, now);
        self.note_reached(node, life);
        if let Some(&Silence { since, is_stopping: false, .. }) = self.silence(node, Some(life)) {
            self.silent.remove(&node);
            self.reads.note_silence(node, now.since(since), self.writes.punctuality(node));
        }
    }

    /// Records that a page or a repair has arrived from `node`.
    pub fn note_supply(&mut self, node: NodeId, now: Instant) {
        self.supplied.insert(node, now);
    }

    /// Returns whether `node` has sent a page or a repair within `timeout`. On a narrow link, its responses then arrive
    /// in bursts, between which it looks silent.
    pub fn is_supplying(&self, node: NodeId, timeout: Duration, now: Instant) -> bool {
        self.supplied.get(&node).is_some_and(|&at| now.since(at) < timeout)
    }

    /// Records that gossip may have yet to announce generation `life` of `node` to some member. The record ends at
    /// `until`, because a node that loses its disk may resume with a lower generation.
    pub fn note_unannounced(&mut self, node: NodeId, life: Generation, now: Instant, until: Instant) {
        self.unannounced.retain(|_, known| now < known.1);
        if !self.is_overtaken(node, life, now) {
            self.unannounced.insert(node, (life, until));
        }
    }

    /// Returns whether some member may still accept frames from an earlier run of `node`.
    pub fn is_unannounced(&self, node: NodeId, now: Instant) -> bool {
        self.unannounced.get(&node).is_some_and(|&(_, until)| now < until)
    }

    /// Returns whether a later generation of `node` than `life` has just appeared.
    pub fn is_overtaken(&self, node: NodeId, life: Generation, now: Instant) -> bool {
        self.unannounced.get(&node).is_some_and(|&(later, until)| now < until && later.outdates(life))
    }

    /// Returns how long a read waits before bypassing a node.
    pub fn read_patience(&self) -> Duration {
        self.reads.patience()
    }

    /// Returns how long a write of `bytes` bytes waits before bypassing a node.
    pub fn write_patience(&self, bytes: usize) -> Duration {
        self.writes.patience().saturating_mul(1 + (bytes / LARGE) as u64)
    }

    /// Records the duration of one of this node's own syncs. The small steps make the estimate follow the median.
    pub fn note_sync(&mut self, took: Duration) {
        let (usual, step) = (self.usual_sync.0, self.usual_sync.0.div_ceil(8));
        self.usual_sync =
            if usual == 0 { took } else { Duration(took.0.clamp(usual - step, usual.saturating_add(step))) };
    }

    /// Returns the time that healthy nodes may need, of which the `remote` ones are in other zones. The median
    /// response time does not show it: only some reads wait for a sync, or take a second round trip for a full copy.
    pub fn least_patience<'a>(
        &self,
        remote: impl Iterator<Item = (NodeId, &'a Zone)>,
        timeout: Duration,
    ) -> Duration {
        let network = remote
            .map(|(node, zone)| self.distance(node).unwrap_or(DISTANCE_UNKNOWN).max(self.distances.of(zone)))
            .max()
            .unwrap_or_default()
            .saturating_mul(ROUND_TRIPS);
        Duration(network.0.saturating_add(self.disk_patience().0)).min(timeout.divided(ROUND_TRIPS))
    }

    /// Returns the fastest response time of `node` to any request, if one has been measured.
    pub fn distance(&self, node: NodeId) -> Option<Duration> {
        [self.reads.distance(node), self.writes.distance(node)].into_iter().filter(|it| it.0 > 0).min()
    }

    /// Returns the time that a healthy replica may spend on its syncs.
    pub fn disk_patience(&self) -> Duration {
        self.usual_sync.saturating_mul(SYNCS)
    }

    /// Returns how long a read waits for a full copy before requesting one from another replica.
    pub fn copy_patience(&self) -> Duration {
        self.reads.p99().unwrap_or(COPY_PATIENCE)
    }

    /// Returns how far `node` lags behind on reads or writes, or zero if it is keeping up.
    pub fn lag(&self, node: NodeId, now: Instant) -> Duration {
        self.reads.lag(node, now).max(self.writes.lag(node, now))
    }

    /// Returns how long `node` took for its latest read or write, or zero if it has not responded recently.
    pub fn latest(&self, node: NodeId, now: Instant) -> Duration {
        self.reads.latest(node, now).max(self.writes.latest(node, now))
    }

    /// Returns whether `node` is so far behind that it should not be the home of a register. `distance` is the round
    /// trip to its zone.
    pub fn is_swamped(&self, node: NodeId, distance: Duration, now: Instant) -> bool {
        let is_behind = self.reads.is_swamped(node, now) || self.writes.is_swamped(node, now);
        let explained = Duration(distance.0.saturating_add(PATIENCE_MAX.0));
        is_behind && self.lag(node, now) > self.disk_patience().max(explained)
    }

    /// Returns whether `node` has responded to any request since the given time.
    pub fn has_responded(&self, node: NodeId, since: Instant) -> bool {
        self.last.get(&node).is_some_and(|&last| last >= since)
    }

    /// Returns whether generation `life` of `node` is unlikely to respond in time for a request with this `timeout`.
    pub fn is_overdue(
        &self,
        node: NodeId,
        life: Option<Generation>,
        timeout: Duration,
        now: Instant,
    ) -> bool {
        let limit = timeout.divided(ROUND_TRIPS);
        let punctuality = self.reads.punctuality(node).join(self.writes.punctuality(node));
        self.silence(node, life).is_some_and(|silence| now.since(silence.since) > limit)
            || punctuality.exceeds(prompt(timeout))
            || self.idle.overdue(node, life).is_some_and(|pinged| !punctuality.is_newer_than(pinged))
    }

    /// Returns for how long generation `life` of `node` has been silent, unless it responds or seems to have exited.
    pub fn silent_for(&self, node: NodeId, life: Option<Generation>, now: Instant) -> Option<Duration> {
        self.silence(node, life)
            .filter(|silence| !silence.is_stopping && !silence.is_closed)
            .map(|silence| now.since(silence.since))
    }

    /// Returns the members whose [idle links](IdleLinks) need a ping. A link that carries requests needs none, and
    /// neither does one to a member that is no longer up.
    pub fn late_links(&mut self, view: &ClusterView, timeout: Duration, now: Instant) -> Vec<NodeId> {
        self.idle.retain(|node, life, asked| {
            let punctuality = self.reads.punctuality(node).join(self.writes.punctuality(node));
            view.usable(node) && view.generation(node) == life && !punctuality.is_newer_than(asked)
        });
        self.idle.late(prompt(timeout), now)
    }

    /// Returns whether `node` took too long for its latest write or never answered it, or keeps losing forwarded
    /// writes, unless that was long ago.
    pub fn stores_late(&self, node: NodeId, config: &Config, now: Instant) -> bool {
        let (latest, timeout) = (self.writes.punctuality(node), config.consistency.timeout);
        let late = latest.exceeds(timeout.divided(ROUND_TRIPS)).then(|| latest.measured() + timeout);
        late.max(self.lost_forwards.relapsed(node))
            .is_some_and(|at| now.since(at) < config.gossip_every.saturating_mul(LATE_ROUNDS))
    }

    /// Returns whether the latest write to `node` has timed out, unless that was long ago.
    pub fn ignores_writes(&self, node: NodeId, config: &Config, now: Instant) -> bool {
        self.writes.punctuality(node).has_timed_out() && self.stores_late(node, config, now)
    }

    /// Returns when the unanswered probe of `node` was sent, if there is one.
    pub fn probed(&self, node: NodeId) -> Option<Instant> {
        self.probes.get(&node).map(|&(_, sent)| sent)
    }

    pub fn note_probe(&mut self, node: NodeId, op: OpId, now: Instant) {
        self.probes.insert(node, (op, now));
    }

    /// Records the response time if `op` is the latest probe of `node`. Returns whether it is.
    pub fn end_probe(&mut self, node: NodeId, op: OpId, now: Instant) -> bool {
        let Some(&(_, sent)) = self.probes.get(&node).filter(|probe| probe.0 == op) else { return false };
        self.probes.remove(&node);
        self.reads.note(node, sent, now);
        self.probe_results.note(node, now.since(sent), self.writes.punctuality(node), now);
        true
    }

    /// Classifies generation `life` of `node` as silent or merely late. `asked` is when the overdue request was sent.
    /// Later requests bypass a silent node until `retry`.
    pub fn absent(
        &mut self,
        node: NodeId,
        life: Option<Generation>,
        asked: Instant,
        retry: Instant,
    ) -> Absence {
        if self.has_responded(node, asked) {
            return Absence::Late;
        }
        Absence::Silent { since: self.note_silence(node, life, asked, retry) }
    }

    fn note_silence(
        &mut self,
        node: NodeId,
        life: Option<Generation>,
        since: Instant,
        retry: Instant,
    ) -> Instant {
        let new = Silence {
            life,
            since,
            asked: since,
            retry,
            is_stopping: false,
            is_closed: false,
            is_presumed: false,
            reached: None,
        };
        let silence = self.silent.entry(node).or_insert(new);
        if silence.life != life {
            *silence = new;
        }
        (silence.retry, silence.is_presumed) = (retry, false);
        silence.reached.take_if(|reached| Some(*reached) == life);
        silence.since
    }

    /// Records that a request is being sent to `node`.
    pub fn note_request(&mut self, node: NodeId, now: Instant) {
        if let Some(silence) = self.silent.get_mut(&node) {
            silence.asked = now;
        }
    }

    /// Returns the nodes that have responded to a request or missed one. A node can appear twice.
    pub fn known(&self) -> impl Iterator<Item = NodeId> {
        let missed = self.once_silent().chain(self.reads.timed_out()).chain(self.writes.timed_out());
        self.last.keys().copied().chain(missed)
    }

    /// Returns whether `node` is silent or overdue, and a probe could show that it has recovered.
    pub fn is_worth_probing(
        &self,
        node: NodeId,
        life: Option<Generation>,
        timeout: Duration,
        now: Instant,
    ) -> bool {
        let is_doubted = match self.is_in_doubt(node, life) {
            true => self.silent_for(node, life, now).is_some(),
            // An idle link that is overdue gets pings, which would set off probes for ever on an erratic network.
            false => {
                self.reads.punctuality(node).join(self.writes.punctuality(node)).exceeds(prompt(timeout))
                    && !self.probe_results.are_slow(node, prompt(timeout), now)
            }
        };
        is_doubted && !self.probe_results.are_misleading(node, self.writes.punctuality(node), now)
    }

    /// Returns whether nothing has tested `node` for long enough to justify a probe. The pauses double while the node
    /// does not even answer gossip.
    pub fn is_untested(&self, node: NodeId, life: Option<Generation>, config: &Config, now: Instant) -> bool {
        let least = probe_period(config.consistency.timeout).divided(2);
        let Some(silence) = self.silence(node, life) else {
            // A new probe would discard the measurement of one that is merely slow.
            let is_awaited =
                self.probed(node).is_some_and(|sent| now.since(sent) < config.consistency.timeout);
            return !is_awaited && self.last.get(&node).is_none_or(|&last| now.since(last) >= least);
        };
        let pause = silence.asked.since(silence.since);
        let pause = if silence.reached == life { pause.min(config.gossip_every) } else { pause };
        now.since(silence.asked) >= pause.max(least)
    }

    /// Records that the process on `node` has probably exited. Requests bypass the node until `retry`.
    pub fn closed(&mut self, node: NodeId, life: Option<Generation>, now: Instant, retry: Instant) {
        let is_presumed = self.silence(node, life).is_none_or(|silence| silence.is_presumed);
        self.note_silence(node, life, now, retry);
        self.silent.entry(node).and_modify(|it| (it.is_closed, it.is_presumed) = (true, is_presumed));
    }

    /// Returns whether generation `life` of `node` is silent only because its connection has closed.
    pub fn is_presumed_gone(&self, node: NodeId, life: Option<Generation>) -> bool {
        self.silence(node, life).is_some_and(|silence| silence.is_presumed)
    }

    /// Records that generation `life` of `node` is about to shut down.
    pub fn stopping(&mut self, node: NodeId, life: Generation, now: Instant, retry: Instant) {
        let silence = Silence {
            life: Some(life),
            since: now,
            asked: now,
            retry,
            is_stopping: true,
            is_closed: false,
            is_presumed: false,
            reached: None,
        };
        self.silent.insert(node, silence);
    }

    pub fn is_stopping(&self, node: NodeId, life: Option<Generation>) -> bool {
        self.silence(node, life).is_some_and(|silence| silence.is_stopping)
    }

    /// Returns whether requests bypass generation `life` of `node`.
    pub fn is_silent(&self, node: NodeId, life: Option<Generation>, now: Instant) -> bool {
        self.silence(node, life).is_some_and(|silence| now < silence.retry)
    }

    /// Returns whether generation `life` of `node` fell silent and has not responded since, even if requests no longer
    /// bypass it.
    pub fn is_in_doubt(&self, node: NodeId, life: Option<Generation>) -> bool {
        self.silence(node, life).is_some()
    }

    /// Returns whether generation `life` of `node` has not even answered gossip since it last missed a request.
    pub fn is_cut_off(&self, node: NodeId, life: Option<Generation>) -> bool {
        self.silence(node, life).is_some_and(|silence| silence.reached != life)
    }

    /// Records that generation `life` of `node` has answered a request, a ping or gossip.
    pub fn note_reached(&mut self, node: NodeId, life: Generation) {
        if self.is_presumed_gone(node, Some(life)) {
            self.silent.remove(&node);
        }
        self.silent.entry(node).and_modify(|silence| silence.reached = Some(life));
    }

    /// Returns whether `node` fell silent, has restarted as generation `life`, and has not answered since. Its own
    /// frames prove nothing about the link to it: its name may still resolve to its previous IP address.
    pub fn is_unreached(&self, node: NodeId, life: Option<Generation>) -> bool {
        self.silent.get(&node).is_some_and(|silence| silence.life != life && silence.reached != life)
    }

    /// Returns the nodes that are silent, or were silent in an earlier generation.
    pub fn once_silent(&self) -> impl Iterator<Item = NodeId> {
        self.silent.keys().copied()
    }

    fn silence(&self, node: NodeId, life: Option<Generation>) -> Option<&Silence> {
        self.silent.get(&node).filter(|silence| silence.life == life)
    }

    /// Adds the credit earned by coordinating one write.
    pub fn earn(&mut self) {
        self.credit = (self.credit + 1).min(WRITES_PER_TOKEN * TOKENS_MAX);
    }

    /// Spends a token to bypass a late node. Returns false if no token is available.
    pub fn spend(&mut self) -> bool {
        let can = self.credit >= WRITES_PER_TOKEN;
        self.credit -= if can { WRITES_PER_TOKEN } else { 0 };
        can
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::pace::{PATIENCE_MAX, PATIENCE_MIN};

    const NODE: NodeId = NodeId(7);
    const LIFE: Generation = Generation::nth(1);

    fn at(millis: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(millis)
    }

    #[test]
    fn patience_allows_for_slow_disks_and_distant_zones_but_not_for_a_single_stall() {
        let (mut responses, millis) = (Responses::default(), Duration::from_millis);
        responses.reads.note(NodeId(2), Instant::ZERO, Instant::ZERO + millis(70));
        let zone = Zone("far".into());
        let mut after = |sync, remote: Option<NodeId>, timeout| {
            responses.note_sync(millis(sync));
            responses
                .least_patience(remote.into_iter().map(|node| (node, &zone)), millis(timeout))
                .as_millis()
        };
        assert_eq!([16, 9000, 0].map(|sync| after(sync, None, 2000)), [96, 108, 94]);
        assert_eq!([2000, 300].map(|timeout| after(16, Some(NodeId(2)), timeout)), [306, 100]);
    }

    #[test]
    fn an_unresponsive_node_is_silent_until_its_next_response() {
        let mut responses = Responses::default();
        responses.heard(NODE, LIFE, at(10));
        assert_eq!(responses.absent(NODE, Some(LIFE), at(5), at(500)), Absence::Late);
        assert!(!responses.is_silent(NODE, Some(LIFE), at(20)));
        for asked in [20, 30] {
            assert_eq!(
                responses.absent(NODE, Some(LIFE), at(asked), at(500)),
                Absence::Silent { since: at(20) }
            );
        }
        assert!(
            responses.is_silent(NODE, Some(LIFE), at(499)) && !responses.is_silent(NODE, Some(LIFE), at(500)),
            "the node must be probed again at the retry time"
        );
        responses.heard(NODE, LIFE, at(30));
        assert!(!responses.is_silent(NODE, Some(LIFE), at(31)));
    }

    #[test]
    fn a_response_after_a_restart_does_not_end_the_silence_of_the_earlier_generation() {
        let (mut responses, later) = (Responses::default(), Generation::nth(2));
        responses.closed(NODE, Some(LIFE), at(0), at(500));
        assert!(responses.is_unreached(NODE, Some(later)));
        responses.heard(NODE, later, at(10));
        assert!(!responses.is_unreached(NODE, Some(later)));
        assert!(
            responses.is_silent(NODE, Some(LIFE), at(20)) && !responses.is_silent(NODE, Some(later), at(20))
        );
        assert!(responses.is_in_doubt(NODE, Some(LIFE)) && !responses.is_in_doubt(NODE, Some(later)));
        responses.closed(NODE, Some(later), at(30), at(500));
        assert!(responses.is_in_doubt(NODE, Some(later)) && !responses.is_in_doubt(NODE, Some(LIFE)));
    }

    #[test]
    fn a_long_silence_leaves_a_node_overdue_until_it_is_known_to_respond_promptly() {
        let is_overdue = |responses: &Responses, millis| {
            responses.is_overdue(NODE, Some(LIFE), Duration::from_secs(1), at(millis))
        };
        let mut responses = Responses::default();
        responses.absent(NODE, Some(LIFE), at(10), at(500));
        let mut brief = responses.clone();
        brief.heard(NODE, LIFE, at(200));
        responses.heard(NODE, LIFE, at(3_000));
        assert!(is_overdue(&responses, 3_000) && !is_overdue(&brief, 3_000));
        responses.absent(NODE, Some(LIFE), at(3_010), at(3_500));
        responses.heard(NODE, LIFE, at(3_020));
        assert!(is_overdue(&responses, 3_020), "a short silence should not undo a long one");
        responses.writes.note(NODE, at(3_019), at(3_020));
        assert!(!is_overdue(&responses, 3_020));
    }

    #[test]
    fn the_timeout_tracks_the_median_response_time_within_limits() {
        let mut responses = Responses::default();
        assert_eq!(responses.write_patience(100), PATIENCE_MAX, "the timeout should start at the maximum");
        (0..100).for_each(|_| responses.writes.note(NODE, at(0), at(0) + Duration::from_millis(4)));
        assert!((32..=40).contains(&responses.write_patience(100).as_millis()));
        (0..1_000).for_each(|_| responses.writes.note(NODE, at(0), at(0) + Duration::from_micros(50)));
        assert_eq!(responses.write_patience(100), PATIENCE_MIN);
        (0..10_000).for_each(|_| responses.writes.note(NODE, at(0), at(0) + Duration::from_secs(1)));
        assert_eq!(responses.write_patience(100), PATIENCE_MAX);
        assert_eq!(responses.read_patience(), PATIENCE_MAX, "write samples should not affect reads");
        assert_eq!(responses.write_patience(1 << 20), PATIENCE_MAX.saturating_mul(9));
    }

    #[test]
    fn twenty_writes_earn_one_token() {
        let mut responses = Responses::default();
        assert_eq!((0..100).filter(|_| responses.spend()).count(), 20);
        (0..19).for_each(|_| responses.earn());
        assert!(!responses.spend());
        responses.earn();
        assert!(responses.spend() && !responses.spend());
        (0..100_000).for_each(|_| responses.earn());
        assert_eq!((0..100).filter(|_| responses.spend()).count(), 20);
    }

    #[test]
    fn slow_writes_alone_make_a_node_swamped() {
        let mut responses = Responses::default();
        (0..100).for_each(|_| responses.writes.note(NodeId(1), at(0), at(2)));
        responses.writes.note(NODE, at(0), at(300));
        responses.writes.note(NODE, at(300), at(750));
        assert!(responses.is_swamped(NODE, Duration::ZERO, at(750)));
    }
}
