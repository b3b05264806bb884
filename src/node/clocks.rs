//! [`PeerClocks`]: how this node's wall clock compares with those of other machines.
//!
//! A node that starts with a clock that is days ahead would delete keys on all replicas long before they expire, and
//! only its peers can reveal the error. The node therefore asks its gossip partners for the time now and then. A reply
//! is uncertain by its round trip, and only the difference beyond that counts, so a slow network never makes a correct
//! clock look wrong. Replies are kept relative to the monotonic clock, so a local jump or correction shows at once.
//!
//! Any replica may coordinate a key, so clients cannot avoid a node with a wrong clock. A node that is outvoted by its
//! peers therefore uses their time: see [`ClockCorrection`].

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::{Generation, NodeId};
use crate::base::time::{Duration, Instant, Now, WallTime};
use crate::member::view::ClusterView;
use crate::node::config::Config;
use crate::ring::placement::Placement;

/// The protocol version that introduced [`TimeQuestion`].
pub const CLOCKS_SINCE: u8 = 28;
/// The number of machines whose replies count.
pub const PEERS_MAX: usize = 6;
/// The number of gossip rounds between questions while the clocks agree.
const ASK_EVERY: u64 = 32;
/// The number of gossip rounds for which a reply counts. Monotonic clocks drift apart, and peers leave.
const REPLY_LASTS: u64 = 4 * ASK_EVERY;
/// The number of gossip rounds for which a node keeps asking before it trusts or blames its clock. The first replies
/// may have come from the only wrong clocks.
const CONFIRMED_AFTER: u64 = 8;
/// A smaller lead does less harm than leaving expired keys on disk would.
const HARMFUL_LEAD: Duration = Duration::from_secs(60);
/// The wall clock has jumped if it has gained or lost more than this against the monotonic clock.
pub const JUMP: Duration = Duration::from_millis(100);

/// A request for the time. The reply repeats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct TimeQuestion {
    /// The asker's run, because a monotonic time means nothing to any other.
    run: Generation,
    asked: Duration,
}

impl TimeQuestion {
    pub fn new(view: &ClusterView, now: Now) -> TimeQuestion {
        TimeQuestion { run: view.own_news().card.generation, asked: now.mono.since(Instant::ZERO) }
    }

    /// Returns the question with which a node volunteers its time after a jump. It belongs to no run, so the message
    /// is no reply: the recipient has to ask.
    pub fn unasked() -> TimeQuestion {
        TimeQuestion { run: Generation::default(), asked: Duration::ZERO }
    }

    /// Returns whether this node has asked the question in its present run.
    pub fn is_current(&self, view: &ClusterView) -> bool {
        self.run == view.own_news().card.generation
    }

    /// Returns when the question was asked, by the asker's monotonic clock.
    pub fn asked(&self) -> Instant {
        Instant(self.asked.0)
    }
}

#[derive(Clone, Copy, Debug, Hash)]
struct TimeReply {
    from: NodeId,
    asked: Instant,
    arrived: Now,
    wall: WallTime,
}

impl TimeReply {
    /// Returns the time closest to this node's that the peer's clock may show now.
    fn closest(&self, now: Now) -> WallTime {
        now.wall.min(self.if_read_at(self.asked, now)).max(self.if_read_at(self.arrived.mono, now))
    }

    /// Returns the time that the peer's clock shows now, if the peer read it at the moment `at`.
    fn if_read_at(&self, at: Instant, now: Now) -> WallTime {
        WallTime(self.wall.0.saturating_add(now.mono.since(at).0))
    }
}

/// The difference between this machine's wall clock and the time on which most machines agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClockCorrection {
    measured: Now,
    /// The agreed time at that moment.
    agreed: WallTime,
}

impl ClockCorrection {
    /// Returns the agreed time, or `None` if the clock has jumped since the measurement. The clock may then have been
    /// set, or the machine may have been suspended while its monotonic clock stood still.
    pub fn apply(&self, now: Now) -> Option<WallTime> {
        let elapsed = now.wall.0.saturating_sub(self.measured.wall.0);
        (!has_jumped(self.measured, now)).then_some(WallTime(self.agreed.0.saturating_add(elapsed)))
    }
}

fn has_jumped(before: Now, now: Now) -> bool {
    without_jump(before, now).0.abs_diff(now.wall.0) > JUMP.0
}

fn without_jump(before: Now, now: Now) -> WallTime {
    WallTime(before.wall.0.saturating_add(now.mono.since(before.mono).0))
}

#[derive(Clone, Debug, Default, Hash)]
pub struct PeerClocks {
    /// The latest reply from each machine, oldest first.
    replies: VecDeque<TimeReply>,
    /// The number of consecutive rounds in which this node's clock has been off by more than `clock_skew_max`.
    wrong_for: u64,
    /// The number of consecutive rounds in which this node has had any replies.
    compared_for: u64,
    /// The lead of this node's clock in the last round, in milliseconds.
    lead: i64,
    correction: Option<ClockCorrection>,
    voted: Now,
    /// When a vote last noticed a jump. The reply to an earlier question may have waited through a suspension.
    steady_since: Instant,
    /// The time that this node used just before that jump.
    before_jump: Option<Now>,
    /// When the clock last jumped by more than `clock_skew_max`.
    large_jump: Option<Instant>,
    /// The last round in which the clock seemed right. Older replies cannot start a correction, because their senders
    /// may since have been stopped or have had their clocks set.
    trusted: Instant,
    /// The latest time that both this node and another machine have reached. It advances with the monotonic clock.
    shared: Option<Now>,
}

/// The nodes that may have a say in the time, and the layouts that show which of them are members.
#[derive(Clone, Copy)]
pub struct Voters<'a> {
    pub view: &'a ClusterView,
    pub placement: Option<&'a Placement>,
}

impl PeerClocks {
    pub fn new(now: Now) -> PeerClocks {
        PeerClocks { voted: now, ..PeerClocks::default() }
    }

    /// Starts a gossip round. Returns whether to ask this round's partners for the time.
    pub fn round(&mut self, voters: Voters, config: &Config, now: Now) -> bool {
        let is_within = |rounds, reply: &TimeReply| {
            now.mono.since(reply.arrived.mono) < config.gossip_every.saturating_mul(rounds)
        };
        self.replies.retain(|reply| is_within(REPLY_LASTS, reply));
        self.compared_for = if self.replies.is_empty() { 0 } else { self.compared_for + 1 };
        self.vote(voters, config, now);
        let median = self.median(self.corrected(now));
        self.lead = Duration(now.wall.0).as_millis() as i64 - Duration(median.0).as_millis() as i64;
        let is_wrong = median.0.abs_diff(now.wall.0) > config.clock_skew_max.0;
        self.wrong_for = if is_wrong { self.wrong_for + 1 } else { 0 };
        self.trusted = if is_wrong { self.trusted } else { now.mono };
        if now.mono.since(self.steady_since) >= config.gossip_every.saturating_mul(CONFIRMED_AFTER) {
            self.before_jump = None;
        }
        is_wrong
            || self.before_jump.is_some() && self.steady_replies().count() < self.replies.len()
            || !self.has_enough(voters.view)
            || !self.replies.back().is_some_and(|reply| is_within(ASK_EVERY, reply))
    }

    /// Returns whether the first comparison is incomplete and lacks a reply from `peer`.
    pub fn awaits(&self, peer: NodeId, view: &ClusterView) -> bool {
        !self.has_enough(view) && self.replies.iter().all(|reply| reply.from != peer)
    }

    /// Returns the peers to ask again if the clock has jumped since the last vote.
    pub fn note_jump(&mut self, voters: Voters, config: &Config, now: Now) -> Vec<NodeId> {
        if !has_jumped(self.voted, now) {
            return Vec::new();
        }
        self.vote(voters, config, now);
        self.peers()
    }

    /// Returns whether the clock has jumped so far and so recently that a peer may still rely on an earlier reply.
    pub fn has_news(&self, config: &Config, now: Now) -> bool {
        self.large_jump.is_some_and(|at| now.mono.since(at) < config.gossip_every.saturating_mul(ASK_EVERY))
    }

    /// Returns the peers whose replies count at present.
    pub fn peers(&self) -> Vec<NodeId> {
        self.replies.iter().map(|reply| reply.from).collect()
    }

    /// Returns how far the clock has jumped since the last vote.
    pub fn jump(&self, now: Now) -> Duration {
        Duration(without_jump(self.voted, now).0.abs_diff(now.wall.0))
    }

    /// Returns whether another machine agrees with the time that this node uses.
    pub fn has_support(&self, config: &Config, now: Now) -> bool {
        let own = self.corrected(now);
        self.replies.iter().any(|reply| reply.closest(own).0.abs_diff(own.wall.0) <= config.clock_skew_max.0)
    }

    /// Returns the replies to the questions that this node has asked since its clock last jumped.
    fn steady_replies(&self) -> impl Iterator<Item = &TimeReply> {
        self.replies.iter().filter(|reply| reply.asked >= self.steady_since)
    }

    /// Returns this node's time, but at most `clock_skew_max` more than another machine has confirmed.
    pub fn confirmed(&self, config: &Config, now: Now) -> WallTime {
        let limit = |shared| without_jump(shared, now).0.saturating_add(config.clock_skew_max.0);
        now.wall.min(WallTime(self.shared.map_or(0, limit)))
    }

    /// Returns whether a peer has answered a question that was asked at `since` or later.
    pub fn has_reply_since(&self, since: Instant) -> bool {
        self.replies.iter().any(|reply| reply.asked >= since)
    }

    /// Records a reply, unless it was meant for another run than this node's present one.
    pub fn hear(
        &mut self,
        from: NodeId,
        question: TimeQuestion,
        wall: WallTime,
        view: &ClusterView,
        now: Now,
    ) {
        let asked = question.asked();
        let is_old = self.replies.iter().any(|reply| reply.from == from && reply.asked >= asked);
        if question.is_current(view) && asked <= now.mono && !is_old {
            let shares_host = |node| {
                view.card(node)
                    .zip(view.card(from))
                    .is_some_and(|(one, other)| one.site.shares_host(&other.site))
            };
            self.replies.retain(|reply| reply.from != from && !shares_host(reply.from));
            self.replies.push_back(TimeReply { from, asked, arrived: now, wall });
            self.replies.drain(..self.replies.len().saturating_sub(PEERS_MAX));
        }
    }

    /// Adopts the time of the peers if a majority of machines agree with each other, but not with this one.
    pub fn vote(&mut self, voters: Voters, config: &Config, now: Now) {
        self.large_jump =
            if self.jump(now) > config.clock_skew_max { Some(now.mono) } else { self.large_jump };
        let before = core::mem::replace(&mut self.voted, now);
        if has_jumped(before, now) {
            (self.steady_since, self.before_jump) = (now.mono, Some(self.corrected(before)));
        }
        let current = self.correction.and_then(|it| it.apply(now));
        // One peer may undo a jump forwards. After a jump back, it may be wrong, and its time would delete keys.
        let steady = self.before_jump.map(|before| without_jump(before, now));
        let established = current.or(steady.filter(|&steady| steady < now.wall));
        let skew = config.clock_skew_max.0;
        let agree = |one: WallTime, other: WallTime| one.0.abs_diff(other.0) <= skew;
        // With a single threshold, an error close to it would switch the correction on and off.
        let ignored = if current.is_some() { skew / 2 } else { skew };
        let since =
            if established.is_some() { self.steady_since } else { self.steady_since.max(self.trusted) };
        let dissent = self.replies.iter().filter(|reply| reply.asked >= since).filter_map(|reply| {
            let correction =
                ClockCorrection { measured: reply.arrived, agreed: reply.closest(reply.arrived) };
            let time = correction.apply(now).filter(|time| time.0.abs_diff(now.wall.0) > ignored)?;
            Some((reply.arrived.mono.since(reply.asked), time))
        });
        // A reply that has waited for a paused peer allows a range of times. It seconds only an earlier time than its
        // closest one, which deletes nothing.
        let allows = |(took, closest): (Duration, WallTime), time: WallTime| {
            let is_earlier = time < closest && closest < now.wall;
            agree(time, closest) || is_earlier && closest.0 - time.0 <= skew.saturating_add(took.0)
        };
        let has_majority = |time| {
            let votes = dissent.clone().filter(|&reply| allows(reply, time)).count();
            // The peers that still reply can uphold the established time while the others are down.
            // The earlier time wins a tie, because it deletes nothing, unless most machines side with this one.
            let others = self.steady_replies().count().saturating_sub(votes);
            let allies = self.steady_replies().filter(|reply| agree(reply.closest(now), now.wall)).count();
            let is_minority = voters.placement.is_some_and(|it| 2 * (allies + 1) <= it.layout().hosts());
            let is_upheld = votes > others || votes == others && time < now.wall && is_minority;
            established.is_some_and(|it| agree(time, it)) && is_upheld
                || votes >= self.votes_needed(time < now.wall, since, voters, config)
        };
        // The shortest round trip gives the most precise time.
        let best = dissent.clone().filter(|&(_, time)| has_majority(time)).min();
        self.correction = best.map(|(_, agreed)| ClockCorrection { measured: now, agreed });
        let own = self.corrected(now);
        // The result is kept for ever, so a reply that waited for a paused peer must not get the benefit of the doubt.
        let reached = self.replies.iter().map(|reply| reply.if_read_at(reply.arrived.mono, now));
        let latest = reached.chain(self.shared.map(|shared| without_jump(shared, now))).max();
        self.shared = latest.map(|latest| Now { wall: latest.min(own.wall), ..now });
    }

    /// Returns how many peers can outvote this node: a majority of the machines, or a full sample of a large cluster.
    /// A machine that is down does not count if it has been replaced or is no member, or if the vote `turns_back` the
    /// time, which deletes nothing. It does count if it has answered a question asked at `since` or later.
    fn votes_needed(
        &self,
        turns_back: bool,
        since: Instant,
        Voters { view, placement }: Voters,
        config: &Config,
    ) -> usize {
        let (members, mut machines) = (view.members(), Vec::from([&config.site]));
        for &(card, is_up) in members.iter().filter(|(card, _)| card.node != view.own_news().card.node) {
            let has_voted = |reply: &TimeReply| reply.from == card.node && reply.asked >= since;
            let is_absent = !is_up && !self.replies.iter().any(has_voted);
            let is_replaced = || members.iter().any(|&(other, is_up)| is_up && other.address == card.address);
            let is_gone = || placement.is_some_and(|it| it.member(card.node).is_none()) || is_replaced();
            let is_new = || !machines.iter().any(|site| site.shares_host(&card.site));
            if machines.len() < 2 * PEERS_MAX && !(is_absent && (turns_back || is_gone())) && is_new() {
                machines.push(&card.site);
            }
        }
        (machines.len() / 2 + 1).clamp(2, PEERS_MAX)
    }

    pub fn correction(&self) -> Option<ClockCorrection> {
        self.correction
    }

    /// Returns the time that the node uses when the machine's clocks show `now`.
    pub fn corrected(&self, now: Now) -> Now {
        Now { wall: self.correction.and_then(|it| it.apply(now)).unwrap_or(now.wall), ..now }
    }

    /// Returns the median time of this node and its peers. The earlier time wins a tie, because it deletes nothing.
    pub fn median(&self, now: Now) -> WallTime {
        let mut times: Vec<_> =
            self.replies.iter().map(|reply| reply.closest(now)).chain([now.wall]).collect();
        *times.select_nth_unstable(self.replies.len() / 2).1
    }

    /// Returns whether this node's clock is far ahead, or has yet to be compared although a peer is available.
    pub fn may_be_ahead(&self, view: &ClusterView, config: &Config, now: Now) -> bool {
        if self.replies.is_empty() {
            return view
                .members()
                .iter()
                .any(|(card, _)| view.usable(card.node) && can_tell_time(card.node, view, config));
        }
        !self.has_enough(view)
            || now.wall.0.saturating_sub(self.median(now).0) > HARMFUL_LEAD.max(config.clock_skew_max).0
    }

    /// Returns whether the clock of `peer` is known to be so wrong that the peer may delete expired keys late or not
    /// at all. Half the harmful lead is enough, because the peer judges by a median of its own.
    pub fn is_peer_wrong(&self, peer: NodeId, config: &Config, now: Now) -> bool {
        let error = |reply: &TimeReply| reply.closest(now).0.abs_diff(self.median(now).0);
        let limit = HARMFUL_LEAD.max(config.clock_skew_max).divided(2);
        self.replies.iter().any(|reply| reply.from == peer && error(reply) > limit.0)
    }

    fn has_enough(&self, view: &ClusterView) -> bool {
        self.compared_for >= CONFIRMED_AFTER
            || self.replies.len() >= PEERS_MAX.min(view.count().saturating_sub(1)).max(1)
    }

    /// Returns how many milliseconds this node's clock is ahead, or zero unless it has been wrong for a while.
    pub fn error_millis(&self) -> i64 {
        if self.wrong_for >= CONFIRMED_AFTER { self.lead } else { 0 }
    }

    /// Returns whether the last round was the first to confirm an error.
    pub fn is_newly_wrong(&self) -> bool {
        self.wrong_for == CONFIRMED_AFTER
    }
}

/// Returns whether `node` is a peer that understands the question and has a clock of its own.
pub fn can_tell_time(node: NodeId, view: &ClusterView, config: &Config) -> bool {
    view.version(node) >= Some(CLOCKS_SINCE)
        && view.card(node).is_some_and(|card| !card.site.shares_host(&config.site))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::gossip::{Accusation, Gossip};
    use crate::node::testing::{Bench, card, gossip};

    const SECOND: u64 = 1_000_000_000;

    fn all(view: &ClusterView) -> Voters<'_> {
        Voters { view, placement: None }
    }

    fn at(mono: u64, wall: u64) -> Now {
        Now { mono: Instant(mono * SECOND), wall: WallTime(wall * SECOND) }
    }

    /// Returns the state after the peers have reported `times`, with a round trip from second 10 to second 12.
    fn told(times: &[u64], asker: u32) -> PeerClocks {
        let question = TimeQuestion { run: Generation::nth(asker), asked: Duration::from_secs(10) };
        let (mut clocks, view) = (PeerClocks::new(at(10, 498)), Bench::new(3).view);
        for (node, &time) in (2..).zip(times) {
            clocks.hear(NodeId(node), question, at(0, time).wall, &view, at(12, 500));
        }
        clocks
    }

    #[test]
    fn the_majority_decides_and_the_round_trip_counts_in_favour_of_the_own_clock() {
        let median = |times: &[u64]| told(times, 1).median(at(22, 510)).0 / SECOND;
        assert_eq!([497, 498, 500, 501].map(|time| median(&[time, time])), [509, 510, 510, 511]);
        assert_eq!([median(&[100, 500]), median(&[100]), median(&[900])], [510, 112, 510]);
        assert_eq!(median(&[1, 1, 1, 1, 1, 500, 500, 500]), 510, "only the latest replies should count");
        assert_eq!(told(&[100, 100], 7).median(at(22, 510)), at(22, 510).wall, "another run asked");
    }

    fn voted(clocks: &mut PeerClocks, now: Now) -> u64 {
        let bench = Bench::new(3);
        clocks.vote(all(&bench.view), &bench.shared.config, now);
        clocks.corrected(now).wall.0 / SECOND
    }

    #[test]
    fn only_a_majority_that_agrees_corrects_the_clock() {
        let time = |times: &[u64]| voted(&mut told(times, 1), at(22, 510));
        assert_eq!([time(&[100, 100]), time(&[900, 901])], [112, 910]);
        for times in [&[100][..], &[100, 200], &[100, 500], &[501, 502]] {
            assert_eq!(time(times), 510, "{times:?}");
        }
        let needed = [1, 3, 4, 7, 30].map(Bench::new).map(|it| {
            PeerClocks::default().votes_needed(false, Instant::ZERO, all(&it.view), &it.shared.config)
        });
        assert_eq!(needed, [2, 2, 3, 4, 6]);
    }

    #[test]
    fn a_machine_that_is_down_counts_against_a_later_time_unless_it_has_been_replaced_or_removed() {
        let needed = |(address_of, members): (u64, u64)| {
            let (mut bench, mut dead) = (Bench::new(3), gossip(4, 1, Default::default()));
            dead.sender.card.address = card(address_of).address;
            bench.view.merge(NodeId(4), &dead, bench.now.mono);
            let accusation = Accusation { accused: NodeId(4), generation: Generation::nth(1), heartbeat: 1 };
            for observer in [2, 3] {
                let report =
                    Gossip { accusations: [accusation].into(), ..gossip(observer, 2, Default::default()) };
                bench.view.merge(NodeId(observer), &report, bench.now.mono);
            }
            let voters = Voters { view: &bench.view, placement: Some(&Bench::new(members).placement) };
            // The last reply of node 4 is too old to be a vote.
            let (clocks, since) = (told(&[500; 3], 1), at(11, 0).mono);
            [true, false].map(|back| clocks.votes_needed(back, since, voters, &bench.shared.config))
        };
        assert_eq!([(4, 4), (1, 4), (2, 4), (4, 3)].map(needed), [[2, 3], [2, 2], [2, 2], [2, 2]]);
    }

    #[test]
    fn a_reply_from_a_paused_peer_supports_a_precise_earlier_one() {
        let time = |precise, late| {
            let (mut clocks, view) = (PeerClocks::new(at(10, 498)), Bench::new(3).view);
            for (node, time, asked) in [(2, late, 10), (3, precise, 20)] {
                let question = TimeQuestion::new(&view, at(asked, 0));
                clocks.hear(NodeId(node), question, at(0, time).wall, &view, at(20, 508));
            }
            voted(&mut clocks, at(20, 508))
        };
        assert_eq!([time(100, 100), time(98, 100), time(900, 890)], [100, 508, 508]);
    }

    #[test]
    fn a_time_has_support_if_a_peer_shares_it_or_has_corrected_it() {
        let has_support = |times: &[u64]| {
            let mut clocks = told(times, 1);
            voted(&mut clocks, at(22, 510));
            clocks.has_support(&Bench::new(3).shared.config, at(22, 510))
        };
        assert_eq!([&[][..], &[100], &[500], &[100, 100]].map(has_support), [false, false, true, true]);
    }

    #[test]
    fn a_correction_outlasts_the_loss_of_a_peer_but_not_a_jump() {
        let mut clocks = told(&[900, 900], 1);
        voted(&mut clocks, at(12, 500));
        clocks.replies.pop_front();
        assert_eq!(voted(&mut clocks, at(22, 510)), 910);
        assert_eq!(clocks.corrected(at(23, 911)), at(23, 911), "the clock has been set");
        assert_eq!(voted(&mut told(&[500, 500], 1), at(13, 800)), 800, "the machine has been suspended");
        let mut clocks = PeerClocks { voted: at(10, 100), ..told(&[100, 100], 1) };
        assert_eq!(voted(&mut clocks, at(12, 500)), 500, "the replies have waited through a suspension");
    }

    #[test]
    fn one_peer_can_undo_a_jump_forwards_but_cannot_impose_any_other_time() {
        let bench = Bench::new(3);
        for (jumped, reply, time) in [(900, 501, 501), (900, 100, 900), (100, 501, 100)] {
            let (mut clocks, now) = (told(&[500, 500], 1), at(13, jumped));
            let mut asked = || clocks.note_jump(all(&bench.view), &bench.shared.config, now).len();
            assert_eq!([asked(), asked()], [2, 0]);
            clocks.hear(NodeId(2), TimeQuestion::new(&bench.view, now), at(0, reply).wall, &bench.view, now);
            assert_eq!(voted(&mut clocks, now), time);
        }
    }

    #[test]
    fn a_time_is_confirmed_once_a_second_machine_has_reached_it() {
        let config = Config { clock_skew_max: Duration::from_secs(3), ..Bench::new(3).shared.config };
        let confirmed = |times: &[u64], now| {
            let mut clocks = told(times, 1);
            voted(&mut clocks, at(12, 500));
            clocks.replies.clear();
            voted(&mut clocks, now);
            clocks.confirmed(&config, now).0 / SECOND
        };
        let times = [&[][..], &[100], &[100, 498], &[900]].map(|times| confirmed(times, at(22, 510)));
        assert_eq!(times, [0, 113, 510, 510]);
        assert_eq!([100, 900].map(|jumped| confirmed(&[500], at(12, jumped))), [100, 503]);
    }

    #[test]
    fn an_old_reply_cannot_start_a_correction() {
        let (mut clocks, bench) = (told(&[900, 500], 1), Bench::new(3));
        clocks.round(all(&bench.view), &bench.shared.config, at(12, 500));
        let question = TimeQuestion { run: Generation::nth(1), asked: Duration::from_secs(12) };
        for (node, time) in [(3, 500), (2, 900)] {
            clocks.hear(NodeId(node), question, at(0, 900).wall, &bench.view, at(12, 500));
            assert_eq!(voted(&mut clocks, at(12, 500)), time);
        }
    }

    #[test]
    fn a_peer_is_wrong_only_if_it_is_far_from_the_median() {
        let config = Bench::new(3).shared.config;
        let is_wrong = |times: [u64; 2]| told(&times, 1).is_peer_wrong(NodeId(2), &config, at(12, 500));
        assert_eq!([[560, 500], [440, 500]].map(is_wrong), [true; 2]);
        assert_eq!([[510, 500], [500, 560], [560, 560], [440, 440]].map(is_wrong), [false; 4]);
    }

    #[test]
    fn a_node_asks_in_every_round_while_its_clock_is_wrong_or_has_just_jumped_and_rarely_otherwise() {
        let config = Config { gossip_every: Duration::from_secs(1), ..Bench::new(3).shared.config };
        let (mut clocks, view) = (told(&[500, 500], 1), Bench::new(3).view);
        let mut round = |now| (clocks.round(all(&view), &config, now), clocks.error_millis());
        assert!((1..CONFIRMED_AFTER).all(|_| round(at(12, 400)) == (true, 0)));
        let rounds = [at(12, 400), at(12, 499), at(43, 530), at(44, 531)].map(&mut round);
        assert_eq!(rounds, [(true, -100_000), (true, 0), (false, 0), (true, 0)]);
        round(at(12 + REPLY_LASTS, 0));
        assert!(clocks.replies.is_empty());
    }
}
