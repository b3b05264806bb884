//! The gossip that a node sends: whom it contacts in each round, and what each message describes.

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::rng::Stream;
use crate::member::gossip::{Accusation, Gossip, GossipLimits, WANTED_MAX};
use crate::member::neighbours::WATCHED;
use crate::member::roster::{Peer, PeerIndex};
use crate::member::view::{Audience, ClusterView, SMALL, lifeless};
use crate::ring::layout::LayoutId;

/// The number of randomly chosen members in each message when the cluster is too large to describe in full.
const SAMPLE: usize = 8;
/// The average number of nodes that contact a silent member per round.
const SILENT_CONTACTS: usize = 8;

impl ClusterView {
    /// Returns a random sample of the members whose descriptions are missing or outdated.
    fn wanted(&self, rng: &mut Stream) -> Vec<NodeId> {
        let all =
            self.unheard.iter().chain(self.charges.keys().filter(|&&node| self.lacks_description(node)));
        let all: Vec<NodeId> = all.copied().collect();
        let (count, max) = (all.len(), self.limits.gossip_wanted);
        let first = if count > max { rng.below(count as u64) as usize } else { 0 };
        all.iter().cycle().skip(first).take(count.min(max)).copied().collect()
    }

    /// Builds a message that describes this node, the members that the recipient asked about, members with news, and
    /// some random members. The message also includes this node's accusations against any of those members.
    pub fn tell(&mut self, rng: &mut Stream, audience: Audience, layout: LayoutId) -> Gossip {
        let (asker, wanted) = match audience {
            Audience::Asker(node, wanted) => (self.members.index_of(node), wanted),
            Audience::Neighbour | Audience::Anybody => (None, &[][..]),
        };
        let asked = wanted.iter().take(WANTED_MAX).filter_map(|&node| self.members.index_of(node));
        let news = self.rumours.take(self.limits.gossip_news.div_ceil(2), self.count());
        let near = if audience == Audience::Neighbour { &self.watched[..] } else { &[] };
        let near = near.iter().filter_map(|&node| self.members.index_of(node));
        let (len, sampled) = (self.members.len(), if self.members.len() <= SMALL { SMALL } else { SAMPLE });
        let first = if len > 0 { rng.below(len as u64) as usize } else { 0 };
        let mut told: Vec<PeerIndex> = Vec::new();
        for index in asked.chain(news).chain(near).chain(self.members.around(first).take(sampled)) {
            if !told.contains(&index) {
                told.push(index);
            }
        }
        let mut gossip = Gossip {
            sender: self.me.clone(),
            others: Vec::with_capacity(told.len() + 1),
            accusations: Vec::new(),
            layout,
            wants_reply: audience == Audience::Anybody,
            wanted: if audience == Audience::Anybody { self.wanted(rng) } else { Vec::new() },
        };
        gossip.others.extend(asker.map(|index| self.members[index].news()));
        for index in told.into_iter().filter(|&index| asker != Some(index)) {
            let member = &self.members[index];
            // The asker needs the address of a silent member in order to recognise that member's replacement.
            let is_asked = !self.usable(member.card.node) && wanted.contains(&member.card.node);
            if is_asked && gossip.others.len() < self.limits.gossip_news {
                gossip.others.push(lifeless(member.card.clone()));
            }
            self.tell_of(member, &mut gossip);
        }
        gossip
    }

    /// Returns whether an outgoing message has reached one of its limits and may therefore omit some news.
    pub fn is_full(&self, gossip: &Gossip) -> bool {
        let GossipLimits { gossip_news, gossip_accusations, .. } = self.limits;
        gossip.others.len() >= gossip_news || gossip.accusations.len() >= gossip_accusations
    }

    /// Builds a message that tells `node` about a later incarnation of itself. The message describes no other members.
    pub fn tell_of_itself(&self, node: NodeId, layout: LayoutId) -> Option<Gossip> {
        Some(Gossip {
            others: [self.members.get(node)?.news()].into(),
            ..Gossip::of(self.me.clone(), layout)
        })
    }

    fn tell_of(&self, member: &Peer, gossip: &mut Gossip) {
        let node = member.card.node;
        // The member may have returned during the pause, and a node that has just started could not tell. Its last
        // heartbeat is omitted too, because it would pass for a sign of life without the accusation.
        if self.is_resuming && self.vouched(node).is_some() {
            return;
        }
        if let Some((generation, heartbeat)) = self.vouched(node)
            && gossip.accusations.len() < self.limits.gossip_accusations
        {
            gossip.accusations.push(Accusation { accused: node, generation, heartbeat });
        }
        // A silent member is omitted, because any recipient that missed its last heartbeat would mistake that heartbeat
        // for a sign of life. Suspicion is enough: an isolated node accuses late and cannot convict a member alone.
        if self.usable(node) && gossip.others.len() < self.limits.gossip_news {
            gossip.others.push(member.news());
        }
    }

    /// Chooses the members to contact in this round: `count` random members, and occasionally a silent member. Across
    /// the whole cluster, each silent member is contacted only a few times per round. Without this limit, a member
    /// whose replies are lost would receive messages from every other member in every round.
    pub fn targets(
        &mut self,
        rng: &mut Stream,
        count: usize,
        is_in_layout: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let mut targets = Vec::with_capacity(count + 1);
        let mut at = 0;
        while at < self.deck.len() && targets.len() < count {
            let other = at + rng.below((self.deck.len() - at) as u64) as usize;
            self.deck.swap(at, other);
            let node = self.members[self.deck[at]].card.node;
            targets.extend(Some(node).filter(|&node| self.usable(node)));
            at += 1;
        }
        for &node in &self.watched {
            let is_due = self.members.get(node).is_some_and(|it| it.beats_slowly || self.is_fading(it));
            if is_due && self.usable(node) && !targets.contains(&node) {
                targets.push(node);
            }
        }
        // There may be many former members, and they must not delay the healing of a partition.
        let (listed, former): (Vec<NodeId>, Vec<NodeId>) =
            self.silent().partition(|&node| is_in_layout(node));
        for (silent, nodes) in [(&listed, self.members.len() - former.len()), (&former, self.members.len())] {
            let contacts = silent.len() * SILENT_CONTACTS;
            if !silent.is_empty() && (contacts >= nodes || rng.below(nodes as u64) < contacts as u64) {
                targets.extend(rng.pick(silent));
            }
        }
        targets
    }

    /// Returns whether the next round would suspect a member of a small cluster. All contacts in such a cluster are
    /// random, so two nodes may miss each other for several rounds while no third node can relay their heartbeats.
    fn is_fading(&self, member: &Peer) -> bool {
        self.members.len() <= WATCHED
            && (self.last_beat + self.every).since(member.advanced) > self.patience()
    }

    /// Returns this node's next `count` watchers in round-robin order, or an empty list if all members watch each
    /// other.
    pub fn watchers(&self, count: usize) -> Vec<NodeId> {
        if self.members.len() <= WATCHED {
            return Vec::new();
        }
        let up: Vec<NodeId> = self.watched.iter().copied().filter(|&node| self.usable(node)).collect();
        let first = (self.me.heartbeat as usize).wrapping_mul(count);
        let turns = first..first + count.min(up.len());
        turns.map(|turn| up[turn % up.len()]).collect()
    }
}
