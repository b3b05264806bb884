//! Reaches consensus on the next layout. A proposed layout is chosen once a majority of the current layout's members
//! have accepted it ([`ballot`](crate::quorum::ballot)), so two operators, or the two sides of a partition, can never
//! create different layouts with the same version.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::base::id::{Generation, NodeId};
use crate::base::rng::Stream;
use crate::node::cluster::decision::{Decision, DecisionStep};
use crate::node::message::Message;
use crate::quorum::ballot::{Answer, Ask, Ballot, Next, Proposal};
use crate::ring::layout::{Layout, LayoutId};

/// The maximum number of gossip rounds that a proposer waits between attempts, unless replies arrive too late.
const PAUSE_MAX: u64 = 4;
/// The maximum number of extra rounds that it waits for slow voters.
const SLACK_MAX: u64 = 256;
/// After this many defeats, a proposer assumes that it keeps interrupting a slow rival, and backs off exponentially.
const DEFEATS_FREE: u64 = 1;
/// The number of ballot rounds per attempt. The proposer's generation selects one of them, because a proposer that
/// could not store its own vote would otherwise reuse a ballot for another layout after a restart.
const ROUNDS_PER_ATTEMPT: u64 = 1 << 20;

/// Outgoing messages, each paired with its recipient.
pub type Messages = Vec<(NodeId, Message)>;

/// The component that proposes new layouts to the voters.
#[derive(Clone, Debug, Default, Hash)]
pub struct Proposer {
    proposal: Option<(LayoutId, Proposal<Layout>)>,
    /// The nodes whose data would be abandoned under this node's latest proposal.
    lost: Vec<NodeId>,
    /// The highest ballot round this node has seen.
    round: u64,
    /// The number of gossip rounds remaining until the next attempt.
    pause: u64,
    /// The number of attempts since the last decision. The backoff grows with this number, because replies may take
    /// several gossip rounds to arrive.
    attempts: u64,
    /// The extra rounds allowed for an attempt. Two round trips and their syncs can take far longer than a round.
    slack: u64,
    /// The layout whose members the latest attempt has asked, and the attempt's ballot.
    latest: Option<(LayoutId, Ballot)>,
    /// Whether a reply to an earlier attempt has arrived during the latest one.
    was_hasty: bool,
    /// The number of attempts on the same layout that a rival has outbid.
    defeats: u64,
}

impl Proposer {
    /// Starts an attempt to make `next` the successor of the `current` layout, unless this proposer is backing off.
    /// Call this method in every gossip round until a decision is reached.
    pub fn propose(
        &mut self,
        me: NodeId,
        life: Generation,
        current: &Layout,
        next: impl FnOnce() -> Layout,
    ) -> Messages {
        if self.latest.take_if(|(voters, _)| *voters != current.id()).is_some() {
            (self.pause, self.slack, self.defeats, self.was_hasty) = (self.pause.min(PAUSE_MAX), 0, 0, false);
        }
        if self.pause > 0 {
            self.pause -= 1;
            return Messages::new();
        }
        let first = (self.round / ROUNDS_PER_ATTEMPT + 1).saturating_mul(ROUNDS_PER_ATTEMPT);
        self.round = first.saturating_add(u64::from(life.count) % ROUNDS_PER_ATTEMPT);
        if core::mem::take(&mut self.was_hasty) && self.attempts > PAUSE_MAX {
            self.double_slack();
        }
        self.pause = self.attempts.min(PAUSE_MAX) + self.slack;
        self.attempts += 1;
        let ballot = Ballot { round: self.round, node: me };
        self.latest = Some((current.id(), ballot));
        let next = next();
        let id = next.id();
        self.lost = next.lost().to_vec();
        self.proposal = Some((id, Proposal::new(ballot, current.members().len(), next)));
        ask(current, id, ballot, &Ask::Promise)
    }

    fn double_slack(&mut self) {
        self.slack = (2 * self.slack).clamp(PAUSE_MAX, SLACK_MAX);
    }

    /// Lets a gossip round pass in which there is nothing to propose, so that a long pause cannot delay a later order.
    /// Unless this node `has_accepted` a layout, a late promise must not revive a change that is no longer needed.
    pub fn rest(&mut self, has_accepted: bool) -> Messages {
        self.proposal.take_if(|_| !has_accepted);
        self.pause -= u64::from(self.pause > PAUSE_MAX);
        Messages::new()
    }

    /// Withdraws the current attempt, so that late replies cannot complete it.
    pub fn withdraw(&mut self) {
        self.proposal = None;
    }

    /// Withdraws the current attempt if it would abandon the data of `node`, which has turned out to be running.
    pub fn spare(&mut self, node: NodeId) {
        self.proposal.take_if(|_| self.lost.contains(&node));
    }

    /// Handles a voter's reply. Returns the messages to send and, if consensus has now been reached, the next layout.
    pub fn on_reply(
        &mut self,
        from: NodeId,
        current: &Layout,
        (next, ballot, reply): (LayoutId, Ballot, Answer<Layout>),
        rng: &mut Stream,
    ) -> (Option<Layout>, Messages) {
        self.was_hasty |= self.latest.is_some_and(|(_, latest)| ballot < latest);
        let Some((id, proposal)) = &mut self.proposal else { return Default::default() };
        if *id != next || proposal.ballot != ballot || current.member(from).is_none() {
            return Default::default();
        }
        match proposal.take(from, reply) {
            Next::Wait => Default::default(),
            Next::Ask(value) => (None, ask(current, next, ballot, &Ask::Accept(value))),
            Next::Decided(layout) => {
                (self.proposal, self.attempts) = (None, 0);
                (Some(layout), Messages::new())
            }
            Next::Outbid(other) => {
                self.round = self.round.max(other.round);
                self.defeats += 1;
                if self.defeats > DEFEATS_FREE {
                    self.double_slack();
                }
                (self.proposal, self.pause) = (None, self.slack + rng.below(PAUSE_MAX + self.slack));
                Default::default()
            }
        }
    }
}

fn ask(voters: &Layout, next: LayoutId, ballot: Ballot, ask: &Ask<Layout>) -> Messages {
    let message = |node| {
        let decision = Decision { next, ballot, step: DecisionStep::Ask(ask.clone()) };
        (node, Message::Decision(Box::new(decision)))
    };
    voters.nodes().map(message).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::Bench;

    #[test]
    fn a_restarted_proposer_never_reuses_a_ballot() {
        let layout = Bench::new(3).placement.layout().clone();
        let rounds = [1, 2].map(|life| {
            let mut proposer = Proposer { round: 7, ..Proposer::default() };
            proposer.propose(NodeId(1), Generation::nth(life), &layout, || layout.clone());
            proposer.round
        });
        assert!(7 < rounds[0] && rounds[0] < rounds[1], "{rounds:?}");
    }

    #[test]
    fn attempts_get_more_time_only_while_replies_arrive_too_late_for_the_same_layout() {
        let (layout, mut rng) = (Bench::new(3).placement.layout().clone(), Stream::new(0, "test", 0));
        for (replies, longest) in [(false, PAUSE_MAX), (true, PAUSE_MAX + SLACK_MAX)] {
            let (mut proposer, mut pause) = (Proposer::default(), 0);
            for _ in 0..600 {
                proposer.propose(NodeId(1), Generation::nth(1), &layout, || layout.clone());
                pause = pause.max(proposer.pause);
                let promise = Answer::Promised { accepted: None, remembers: true };
                if replies {
                    let late = (layout.id(), Ballot { round: 1, node: NodeId(1) }, promise);
                    proposer.on_reply(NodeId(2), &layout, late, &mut rng);
                }
            }
            assert_eq!(pause, longest);
            let next = Layout::new(9, 3, layout.members().into()).expect("a valid layout");
            proposer.propose(NodeId(1), Generation::nth(1), &next, || next.clone());
            assert!(proposer.pause <= PAUSE_MAX && proposer.slack == 0);
        }
    }

    #[test]
    fn votes_count_only_for_the_ballot_and_the_layout_that_they_answer() {
        let (layout, mut rng) = (Bench::new(3).placement.layout().clone(), Stream::new(0, "test", 0));
        let mut proposer = Proposer::default();
        let [old, new] = [(); 2].map(|()| {
            proposer.propose(NodeId(1), Generation::nth(1), &layout, || layout.clone());
            Ballot { round: proposer.round, node: NodeId(1) }
        });
        let other = LayoutId { version: 9, ..layout.id() };
        let proceeds = |(next, ballot)| {
            let promise = || (next, ballot, Answer::Promised { accepted: None, remembers: true });
            (1..=3).any(|node| !proposer.on_reply(NodeId(node), &layout, promise(), &mut rng).1.is_empty())
        };
        assert_eq!(
            [(layout.id(), old), (other, new), (layout.id(), new)].map(proceeds),
            [false, false, true]
        );
    }
}
