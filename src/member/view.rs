//! [`ClusterView`]: what one node believes about the cluster.
//!
//! The size and number of the messages that a node sends per round are bounded, regardless of cluster size. A node's
//! heartbeats go to the few members that watch it ([`crate::member::neighbours`]). Changes spread to all members as
//! rumours ([`crate::member::rumour`]). Each message also describes a few randomly chosen members, so every node's view
//! eventually converges even if all rumours are lost. In a cluster of a thousand, random sampling alone would take a
//! long time to cover the last few members, so a node explicitly requests the descriptions of any layout members it has
//! not yet heard of.

mod outgoing;

use alloc::vec::Vec;

use crate::base::id::{Generation, NodeId};
use crate::base::invariant::{Broken, holds};
use crate::base::limits::MEMBERS_MAX;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::member::belief::Belief;
use crate::member::detector::{Charges, ONE_CONVICTS, Sign};
use crate::member::gossip::{Accusation, Card, Gossip, GossipLimits, News, Standing};
use crate::member::health::{Health, Symptoms};
use crate::member::keepers::Keepers;
use crate::member::neighbours::{Ring, WATCHED};
use crate::member::roster::{Peer, PeerIndex, Roster};
use crate::member::rumour::{Rumours, doublings};
use crate::ring::layout::{Layout, LayoutId};

/// The largest cluster size at which every message describes the whole cluster.
const SMALL: usize = 24;
/// The largest cluster whose members a newcomer requests in one go. Beyond that, many newcomers would cause a burst.
const CATCH_UP_MAX: usize = 256;
/// The bit length of the largest cluster size at which heartbeats arrive in one hop. In larger clusters, the failure
/// detector waits longer.
const NEAR_DOUBLINGS: u32 = 4;

/// The number of members checked per call to [`ClusterView::invariants`].
const LOOKED_AT: usize = 4;

/// The maximum number of times a node raises its generation to supersede another incarnation of itself. Beyond that,
/// the node concludes that the other incarnation is still running.
const RAISES_MAX: u32 = 8;

/// The number of rounds for which a node waits for the description of a member's last run.
const DESCRIPTION_ROUNDS: u32 = 32;

/// A change in a node's view of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    /// A member has joined or restarted.
    Joined(Card),
    Up(NodeId),
    Down(NodeId),
    /// A message described a stale generation of the member.
    Refused(NodeId),
    /// This node is in poor health, so it is withholding an accusation against the member.
    Withheld(NodeId),
    /// A sign of life refuted an accusation against the member before the member was declared down.
    Cleared(NodeId),
    /// An accusation against the member has expired because it was not renewed in time.
    Lapsed(NodeId),
    /// The member now has all its data under another layout.
    Progressed(Card),
    /// Another member has accused this node.
    Accused,
    /// This node was paused, so it has reset its timeouts for the other members.
    Paused,
}

/// The recipient of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience<'a> {
    /// A member that watches this node. The two nodes watch many of the same members, so the message describes those
    /// members.
    Neighbour,
    /// A member that requested a reply or has missed news. The slice lists the members it asked about. The message also
    /// describes the recipient itself, because a node that has lost its disk is unaware of its previous incarnation.
    Asker(NodeId, &'a [NodeId]),
    /// An arbitrary member. The message requests a reply.
    Anybody,
}

/// What one node believes about the cluster. The node never stops contacting a member of the layouts, so the two
/// sides of a long partition eventually reconnect.
#[derive(Clone, Debug, Hash)]
pub struct ClusterView {
    me: News,
    members: Roster,
    /// The IDs of layout members whose descriptions this node has not yet received.
    unheard: SortedSet<NodeId>,
    /// All other members. The list is reshuffled whenever this node chooses whom to contact.
    deck: Vec<PeerIndex>,
    ring: Ring,
    watched: Vec<NodeId>,
    keepers: Keepers,
    charges: SortedMap<NodeId, Charges>,
    down: SortedSet<NodeId>,
    rumours: Rumours,
    health: Health,
    /// Whether any message has arrived since the last round.
    heard: bool,
    /// The number of consecutive rounds without a frame from any peer.
    pub deaf_rounds: u64,
    /// Whether this node has received an accusation against itself since the last round.
    accused: bool,
    /// How long this node's inputs were waiting when the current round began, if it had a backlog.
    pub backlog: Option<Duration>,
    /// Whether this node has been paused and has not completed a round since.
    is_resuming: bool,
    every: Duration,
    suspect_after: Duration,
    last_beat: Instant,
    /// The number of times this node has raised its own generation.
    raises: u32,
    limits: GossipLimits,
}

/// Returns news that describes a member but includes no sign of life.
fn lifeless(card: Card) -> News {
    News { card, heartbeat: 0, keeps_for: Vec::new(), standing: Standing::default() }
}

impl ClusterView {
    /// Creates the view of a node that has not yet discovered any other members. The node calls [`ClusterView::beat`]
    /// at intervals of `every` and suspects a watched member whose heartbeat has not advanced for `suspect_after`. This
    /// timeout is longer in clusters of 16 or more nodes.
    pub fn new(
        me: Card,
        every: Duration,
        suspect_after: Duration,
        limits: GossipLimits,
        now: Instant,
    ) -> ClusterView {
        assert!(suspect_after > every, "a member must have time to send a heartbeat before it is suspected");
        let mut ring = Ring::default();
        ring.insert(me.node);
        ClusterView {
            me: lifeless(me),
            members: Roster::default(),
            unheard: SortedSet::new(),
            deck: Vec::new(),
            ring,
            watched: Vec::new(),
            keepers: Keepers::default(),
            charges: SortedMap::new(),
            down: SortedSet::new(),
            rumours: Rumours::default(),
            health: Health::default(),
            heard: false,
            deaf_rounds: 0,
            accused: false,
            backlog: None,
            is_resuming: false,
            every,
            suspect_after,
            last_beat: now,
            raises: 0,
            limits,
        }
    }

    /// Returns all members, including this node, sorted by ID. Each is paired with a flag that is true if the member is
    /// believed to be up.
    pub fn members(&self) -> Vec<(&Card, bool)> {
        let others = self.members.by_node().into_iter().map(|member| &member.card);
        let mut members: Vec<_> = others.map(|card| (card, !self.is_down(card.node))).collect();
        let before = members.partition_point(|(card, _)| card.node < self.me.card.node);
        members.insert(before, (&self.me.card, true));
        members
    }

    /// Returns the number of members, including this node.
    pub fn count(&self) -> usize {
        self.members.len() + 1
    }

    /// Returns what this node believes about each of the other members, sorted by ID.
    pub fn beliefs(&self) -> impl Iterator<Item = Belief> {
        self.members.by_node().into_iter().map(|&Peer { card: Card { node, .. }, suspected, .. }| Belief {
            node,
            suspected: suspected || self.is_isolated(),
            down: self.is_down(node),
            accusers: self.accusers(node),
        })
    }

    /// Returns the observers known to have an unrefuted accusation against `node`, sorted by ID.
    pub fn accusers(&self, node: NodeId) -> Vec<NodeId> {
        self.charges.get(&node).map_or_default(Charges::voices)
    }

    /// Checks the view's invariants. The simulator calls this after every step, so each call checks only a few members,
    /// and the selection changes every round.
    pub fn invariants(&self) -> Result<(), Broken> {
        let (me, count) = (self.me.card.node, self.count());
        holds(self.members.index_of(me).is_none(), "a node does not list itself among the other members")?;
        holds(count <= MEMBERS_MAX + 1, "the number of members is within the limit")?;
        let listed = (self.deck.len() + 1, self.ring.len());
        holds(listed == (count, count), "the deck and the ring list every member")?;
        let mut unheard = self.unheard.iter().take(LOOKED_AT);
        let unknown = unheard.all(|&node| node != me && self.members.index_of(node).is_none());
        holds(unknown, "a node asks only about unknown members")?;
        let is_published = self.keepers.first().is_none_or(|(keeper, target)| {
            self.members.get(keeper).map_or(&self.me.keeps_for, |it| &it.keeps_for).contains(&target)
        });
        holds(is_published, "a member is listed as a keeper only for the targets that it publishes")?;
        let first = (self.me.heartbeat as usize).checked_rem(self.members.len()).unwrap_or(0);
        for index in self.members.around(first).take(LOOKED_AT) {
            let Peer { card, heartbeat, .. } = &self.members[index];
            holds(self.members.index_of(card.node) == Some(index), "each member is listed under its own ID")?;
            let charges = self.charges.get(&card.node);
            holds(
                self.down.contains(&card.node) == charges.is_some_and(|charges| charges.convict(count)),
                "a member is down if and only if enough observers accuse it",
            )?;
            holds(
                charges.is_none_or(|charges| charges.stand(card.node, (card.generation, *heartbeat))),
                "no accusation is refuted by a known heartbeat",
            )?;
        }
        Ok(())
    }

    /// Returns whether `node` is known and is neither down nor suspected by this node.
    pub fn usable(&self, node: NodeId) -> bool {
        !self.is_down(node)
            && self.members.get(node).is_some_and(|member| !member.suspected)
            && !self.is_isolated()
    }

    /// Returns whether no frame has arrived for the suspicion timeout. This node then suspects all members at once.
    /// Otherwise, it would discover their silence only a few at a time, which takes minutes in a large cluster.
    fn is_isolated(&self) -> bool {
        self.members.len() > WATCHED
            && self.deaf_rounds > 0
            && self.every.saturating_mul(self.deaf_rounds) > self.patience()
    }

    /// Returns whether any heartbeat of `node` has arrived. A member that is merely remembered has none.
    pub fn has_heard(&self, node: NodeId) -> bool {
        self.heartbeat(node) > 0
    }

    /// Returns whether no heartbeat of the peer `node` has arrived, although every gossip message would carry it. In a
    /// large cluster, a healthy node's heartbeat can take long to arrive.
    pub fn is_only_remembered(&self, node: NodeId) -> bool {
        self.members.len() <= SMALL && !self.has_heard(node)
    }

    /// Returns the latest heartbeat of the peer `node`, or zero if none has arrived.
    pub fn heartbeat(&self, node: NodeId) -> u64 {
        self.members.get(node).map_or(0, |member| member.heartbeat)
    }

    /// Returns whether `node` is down, that is, accused by enough observers.
    pub fn is_down(&self, node: NodeId) -> bool {
        self.down.contains(&node)
    }

    /// Returns whether this node has suspected `node` for so long that a second observer would have accused it by now.
    /// There is no such observer if only this node has heard of `node`.
    pub fn is_long_silent(&self, node: NodeId) -> bool {
        let limit = Health::WORST.stretch(self.patience());
        self.members.get(node).is_some_and(|it| it.suspected && self.last_beat.since(it.advanced) > limit)
    }

    /// Returns whether this node watches `node`. Watching is mutual if both nodes have the same view.
    pub fn watches(&self, node: NodeId) -> bool {
        self.watched.binary_search(&node).is_ok()
    }

    /// Returns the members that are down.
    pub fn down(&self) -> impl Iterator<Item = NodeId> {
        self.down.iter().copied()
    }

    /// Returns the members that are down or suspected.
    pub fn silent(&self) -> impl Iterator<Item = NodeId> {
        let suspected = self.watched.iter().filter(|&&node| !self.is_down(node) && !self.usable(node));
        self.down.iter().chain(suspected).copied()
    }

    /// Returns whether fewer than half of the members of `layout` are silent. If not, they may have agreed on newer
    /// layouts without this node.
    pub fn is_in_touch(&self, layout: &Layout) -> bool {
        2 * self.silent().filter(|&node| layout.member(node).is_some()).count() < layout.members().len()
    }

    /// Returns when the current gossip round began.
    pub fn last_beat(&self) -> Instant {
        self.last_beat
    }

    /// Returns the members known to keep hints, including this node if it keeps any.
    pub fn keepers(&self) -> &Keepers {
        &self.keepers
    }

    /// Sets the [list](crate::member::keepers::published) of this node's hint targets for the next heartbeat.
    pub fn keep_for(&mut self, targets: Vec<NodeId>) {
        self.keepers.change(self.me.card.node, &self.me.keeps_for, &targets);
        self.me.keeps_for = targets;
    }

    /// Adds a member remembered from a previous run. The member is assumed to be up until its heartbeats time out.
    pub fn restore(&mut self, card: Card, now: Instant) -> Vec<Change> {
        self.hear(&lifeless(card), now)
    }

    /// Sets the layout status that this node publishes. Changing the status increments the heartbeat, because nodes
    /// ignore news unless it carries a higher heartbeat.
    pub fn publish(&mut self, standing: Standing) {
        self.me.heartbeat += u64::from(self.me.standing != standing);
        self.me.standing = standing;
    }

    pub fn own_news(&self) -> &News {
        &self.me
    }

    pub fn own_standing(&self) -> Standing {
        self.me.standing
    }

    /// Returns the layout status published by `node`, which may be this node.
    pub fn standing(&self, node: NodeId) -> Standing {
        if node == self.me.card.node {
            return self.me.standing;
        }
        self.members.get(node).map_or_default(|member| member.standing)
    }

    /// Returns the generation of `node`, if known.
    pub fn generation(&self, node: NodeId) -> Option<Generation> {
        self.card(node).map(|card| card.generation)
    }

    /// Returns the card of another node. The result is `None` for this node itself.
    pub fn card(&self, node: NodeId) -> Option<&Card> {
        self.members.get(node).map(|member| &member.card)
    }

    /// Returns the build version that `node` is running, if known.
    pub fn version(&self, node: NodeId) -> Option<u8> {
        self.members.get(node)?.version
    }

    pub fn note_version(&mut self, node: NodeId, version: Option<u8>) {
        if let Some(member) = self.members.get_mut(node) {
            member.version = version;
        }
    }

    /// Searches `gossip` for another incarnation of this node: a later generation, a different generation with the same
    /// count, or a higher heartbeat in the same generation. Returns that incarnation's card and whether the incarnation
    /// appears to be still running. A terminated incarnation (one whose disk was lost or replaced by an old copy) is
    /// superseded once this node has raised its generation a few times, no matter how many peers still remember that
    /// incarnation. A node that has to keep raising its generation is competing with a running copy of itself.
    pub fn other_life<'a>(&self, gossip: &'a Gossip) -> Option<(&'a Card, bool)> {
        let (me, heartbeat) = (self.me.card.generation, self.me.heartbeat);
        let of_me = |news: &&News| news.card.node == self.me.card.node;
        let sign = |news: &&News| (news.card.generation, news.heartbeat);
        let told = gossip.others.iter().filter(of_me).max_by_key(sign)?;
        let is_other = told.card.generation.outdates(me) || sign(&told) > (me, heartbeat);
        is_other.then_some((&told.card, self.raises >= RAISES_MAX))
    }

    /// Returns whether the sender of `gossip` knows of this node and has not seen [another
    /// incarnation](ClusterView::other_life) of it.
    pub fn is_told_of(&self, gossip: &Gossip) -> bool {
        gossip.others.iter().any(|news| news.card.node == self.me.card.node)
            && self.other_life(gossip).is_none()
    }

    /// Switches to a higher generation and records the random number that identifies the node's current disk. That disk
    /// may lack data, so the node no longer reports it as whole.
    pub fn reborn(&mut self, generation: Generation, birth: u64) {
        assert!(generation > self.me.card.generation, "the generation must increase");
        (self.me.card.generation, self.me.card.birth) = (generation, birth);
        self.me.standing.whole = LayoutId::default();
        self.raises += 1;
    }

    /// Starts a round: increments this node's heartbeat and checks for watched members that have gone silent. The node
    /// calls this method at intervals of `every`. If a call comes far too late, the node was paused and cannot draw
    /// conclusions from other members' silence, so it resets their timeouts.
    pub fn beat(&mut self, now: Instant) -> Vec<Change> {
        let since = now.since(self.last_beat);
        let paused = self.was_paused(now);
        let late = since > self.every.saturating_mul(3).divided(2);
        (self.last_beat, self.is_resuming) = (now, paused);
        self.me.heartbeat += 1;
        self.health.note(Symptoms {
            late,
            deaf: !self.heard && self.members.len() - self.down.len() > 1,
            accused: self.accused,
        });
        self.deaf_rounds = if self.heard || paused { 0 } else { self.deaf_rounds + 1 };
        (self.heard, self.accused) = (false, false);
        self.choose_watched(now);
        let mut changes: Vec<Change> = paused.then_some(Change::Paused).into_iter().collect();
        for node in self.watched.clone() {
            changes.extend(self.look_at(node, (late, paused), now));
        }
        let (ttl, count) = (self.patience().saturating_mul(2), self.count());
        for (&node, charges) in &mut self.charges {
            changes.extend(charges.lapse(ttl, count, now).then_some(Change::Lapsed(node)));
            let is_outdated = charges.generation() > self.members.get(node).map(|it| it.card.generation);
            charges.outdated_rounds = if is_outdated { charges.outdated_rounds.saturating_add(1) } else { 0 };
        }
        self.charges.retain(|_, charges| !charges.is_empty());
        changes
    }

    /// Returns whether the next round is so late that this node must have been paused.
    fn was_paused(&self, now: Instant) -> bool {
        now.since(self.last_beat) > self.every.saturating_mul(3)
    }

    /// Returns how long a member's heartbeat may remain unchanged before the member is suspected. In a large cluster,
    /// heartbeats take more hops, and there are more opportunities for false positives. Both effects grow
    /// logarithmically with cluster size.
    fn patience(&self) -> Duration {
        let doublings = doublings(self.count()).max(NEAR_DOUBLINGS);
        self.suspect_after.saturating_mul(doublings.into()).divided(NEAR_DOUBLINGS.into())
    }

    fn choose_watched(&mut self, now: Instant) {
        let is_suspected = |node| self.members.get(node).is_none_or(|member| member.suspected);
        let watched = self.ring.neighbours(self.me.card.node, |node| self.is_down(node), is_suspected);
        for &node in watched.iter().filter(|node| self.watched.binary_search(node).is_err()) {
            if let Some(member) = self.members.get_mut(node) {
                member.advanced = now;
            }
        }
        for node in core::mem::take(&mut self.watched) {
            if watched.binary_search(&node).is_err() {
                self.believe(node);
            }
        }
        self.watched = watched;
    }

    /// Withdraws this node's suspicion of `node`. A member that is down stays down.
    fn believe(&mut self, node: NodeId) {
        if let Some(member) = self.members.get_mut(node) {
            member.suspected = false;
        }
        if !self.is_down(node)
            && let Some(charges) = self.charges.get_mut(&node)
        {
            charges.withdraw(self.me.card.node);
        }
    }

    fn look_at(&mut self, node: NodeId, (late, paused): (bool, bool), now: Instant) -> Option<Change> {
        let (patience, me) = (self.patience(), self.me.card.node);
        let index = self.members.index_of(node).expect("watched nodes are members");
        let member = &mut self.members[index];
        if paused {
            member.advanced = now;
        }
        let silent = now.since(member.advanced);
        let before = core::mem::replace(&mut member.suspected, silent > patience);
        if !member.suspected {
            self.believe(node);
            return None;
        }
        let last = (member.card.generation, member.heartbeat);
        // The heartbeats may be waiting in the queue of a busy node, and a sole observer convicts alone.
        let may_be_queued =
            |waited: Duration| silent.0.saturating_sub(waited.0) <= Health::WORST.stretch(patience).0;
        let is_busy = late || self.backlog.is_some_and(may_be_queued);
        if silent <= self.health.stretch(patience) || is_busy && self.count() <= ONE_CONVICTS {
            return (!before).then_some(Change::Withheld(node));
        }
        if self.charges.entry(node).or_default().hear(me, last, now) {
            self.rumours.start(index);
        }
        self.judge(index)
    }

    /// Sets the members of the layout. Subsequent messages request the descriptions of unknown members.
    pub fn expect(&mut self, members: impl Iterator<Item = NodeId>) {
        let unknown = |node: &NodeId| *node != self.me.card.node && self.members.index_of(*node).is_none();
        self.unheard = members.filter(unknown).collect();
    }

    /// Returns whether the layouts list a member whose description this node has not yet received.
    pub fn has_unheard(&self) -> bool {
        !self.unheard.is_empty()
    }

    /// Returns whether `node` has restarted and then fallen silent while this node was away. Its address, site or disk
    /// may have changed. Gossip omits silent members, so this node has to ask for the new description.
    fn lacks_description(&self, node: NodeId) -> bool {
        self.charges.get(&node).and_then(Charges::generation) > self.generation(node)
    }

    /// Returns whether a newer description of `node` is probably on its way. The wait is limited, because the nodes
    /// that had the description may have died too.
    pub fn is_outdated(&self, node: NodeId) -> bool {
        self.charges.get(&node).is_some_and(|it| it.outdated_rounds < DESCRIPTION_ROUNDS)
            && self.lacks_description(node)
    }

    /// Returns whether this node is outside `layout` and should ask for unknown members without a pause. It cannot
    /// serve requests without them.
    pub fn is_catching_up(&self, layout: &Layout) -> bool {
        self.has_unheard()
            && layout.members().len() <= CATCH_UP_MAX
            && layout.member(self.me.card.node).is_none()
    }

    /// Returns a member's last sign of life if this node accuses the member. A node makes an accusation if it has
    /// observed the silence first-hand or if enough other nodes have made the same accusation.
    fn vouched(&self, node: NodeId) -> Option<Sign> {
        let charges = self.charges.get(&node)?;
        if charges.has(self.me.card.node) || self.is_down(node) { charges.last() } else { None }
    }

    /// Merges a message from `from` and returns what changed.
    pub fn merge(&mut self, from: NodeId, gossip: &Gossip, now: Instant) -> Vec<Change> {
        let mut changes = Vec::new();
        if gossip.sender.card.node != from || from == self.me.card.node {
            return changes;
        }
        (self.heard, self.deaf_rounds) = (true, 0);
        // A node may answer the gossip that has queued up during a pause before it starts its next round.
        self.is_resuming |= self.was_paused(now);
        for news in gossip.others.iter().chain([&gossip.sender]) {
            changes.extend(self.hear(news, now));
        }
        self.note_repeated_heartbeat(&gossip.sender, now);
        for accusation in &gossip.accusations {
            changes.extend(self.hear_accusation(from, accusation, now));
        }
        changes
    }

    /// Handles a member's own message, whose heartbeat may not have advanced for several of this node's rounds.
    fn note_repeated_heartbeat(&mut self, news: &News, now: Instant) {
        let is_latest = |member: &&mut Peer| {
            (member.card.generation, member.heartbeat) == (news.card.generation, news.heartbeat)
        };
        let Some(member) = self.members.get_mut(news.card.node).filter(is_latest) else { return };
        member.beats_slowly |= now.since(member.advanced) > self.every.saturating_mul(2);
        if member.beats_slowly {
            (member.advanced, member.suspected) = (now, false);
        }
    }

    /// Merges a single member's description.
    fn hear(&mut self, news: &News, now: Instant) -> Vec<Change> {
        let (node, count) = (news.card.node, self.count());
        if node == self.me.card.node {
            return Vec::new();
        }
        let Some(index) = self.members.index_of(node) else {
            return if count < MEMBERS_MAX { self.join(news, now) } else { Vec::new() };
        };
        let member = &mut self.members[index];
        let generation = member.card.generation.merged(news.card.generation);
        if generation > member.card.generation {
            let news = news.in_generation(generation);
            if news.heartbeat == 0
                && let Some(charges) =
                    self.charges.get_mut(&node).filter(|it| it.generation() >= Some(generation))
            {
                // This describes a run that has already ended, so it is no sign of life.
                charges.extend_to(generation);
                (member.card, member.heartbeat) = (news.card.clone(), 0);
                member.standing = Standing { transfer: member.standing.transfer, ..Standing::default() };
                return [Change::Joined(news.card)].into();
            }
            self.keepers.change(node, &member.keeps_for, &news.keeps_for);
            *member = Peer::new(&news, now);
            self.rumours.start(index);
            let mut changes: Vec<Change> = [Change::Joined(news.card)].into();
            changes.extend(self.refute(index));
            return changes;
        }
        if generation != news.card.generation {
            return [Change::Refused(node)].into();
        }
        if news.heartbeat <= member.heartbeat {
            self.rumours.count(index, count);
            return Vec::new();
        }
        (member.heartbeat, member.advanced, member.suspected) = (news.heartbeat, now, false);
        let progress =
            (member.standing.whole != news.standing.whole).then(|| Change::Progressed(news.card.clone()));
        member.standing = news.standing;
        if member.keeps_for != news.keeps_for {
            self.keepers.change(node, &member.keeps_for, &news.keeps_for);
            member.keeps_for.clone_from(&news.keeps_for);
            self.rumours.start(index);
        }
        self.refute(index).into_iter().chain(progress).collect()
    }

    /// Starts a rumour about `node`.
    pub fn spread(&mut self, node: NodeId) {
        if let Some(index) = self.members.index_of(node) {
            self.rumours.start(index);
        }
    }

    fn join(&mut self, news: &News, now: Instant) -> Vec<Change> {
        let index = self.members.add(Peer::new(news, now));
        self.keepers.change(news.card.node, &[], &news.keeps_for);
        self.deck.push(index);
        self.ring.insert(news.card.node);
        self.unheard.remove(&news.card.node);
        self.rumours.introduce(index, self.count());
        assert_eq!(self.members.len(), self.deck.len(), "the deck must list each member exactly once");
        let mut changes = Vec::from([Change::Joined(news.card.clone())]);
        if self.count() == ONE_CONVICTS + 1 {
            // Once a third member joins, one observer is no longer enough to declare a member down.
            let down: Vec<PeerIndex> =
                self.down.iter().filter_map(|&node| self.members.index_of(node)).collect();
            changes.extend(down.into_iter().filter_map(|index| self.judge(index)));
        }
        changes
    }

    /// Removes a node from the view, as if this node had never heard of it.
    pub fn forget(&mut self, node: NodeId) -> Vec<Change> {
        let Some(index) = self.members.index_of(node) else { return Vec::new() };
        self.rumours.remove(index, self.members.len());
        self.keepers.change(node, &self.members.remove(index).keeps_for, &[]);
        self.deck.retain(|index| (index.0 as usize) < self.members.len());
        self.ring.remove(node);
        self.watched.retain(|&watched| watched != node);
        self.charges.remove(&node);
        self.down.remove(&node);
        // If only one other member is left, this node's own accusation now suffices.
        (self.count() == ONE_CONVICTS).then(|| self.judge(PeerIndex(0))).flatten().into_iter().collect()
    }

    /// Handles a sign of life from a member. If the member was accused, the refutation spreads as a rumour.
    fn refute(&mut self, index: PeerIndex) -> Option<Change> {
        let member = &self.members[index];
        let sign = (member.card.generation, member.heartbeat);
        let node = member.card.node;
        let is_cleared = self.charges.get_mut(&node)?.refute(sign);
        self.rumours.start(index);
        self.judge(index).or(is_cleared.then_some(Change::Cleared(node)))
    }

    fn hear_accusation(&mut self, from: NodeId, accusation: &Accusation, now: Instant) -> Option<Change> {
        let (node, last) = (accusation.accused, (accusation.generation, accusation.heartbeat));
        if node == self.me.card.node {
            let is_new = last >= (self.me.card.generation, 0) && !self.accused;
            self.accused |= is_new;
            return is_new.then_some(Change::Accused);
        }
        // A member cannot accuse itself. An accusation against an unknown member can safely be ignored, because the
        // accuser will repeat it.
        let index = self.members.index_of(node).filter(|_| node != from)?;
        let known = (self.members[index].card.generation, self.members[index].heartbeat);
        // An accuser does not pass on the member's last heartbeat, so an observer that has missed it never catches up.
        let is_accuser = self.charges.get(&node).is_some_and(|charges| charges.has(self.me.card.node));
        if last < known && !is_accuser {
            // `from` has missed a more recent sign of life from the accused member.
            if self.vouched(node).is_none() && !self.rumours.has(index) {
                self.rumours.start(index);
            }
            return None;
        }
        if self.vouched(node).is_some() {
            self.rumours.count(index, self.count());
        }
        self.charges.entry(node).or_default().hear(from, last.max(known), now);
        self.judge(index)
    }

    /// Re-evaluates the accusations against a member, updates its state, and returns any change.
    fn judge(&mut self, index: PeerIndex) -> Option<Change> {
        let (node, count) = (self.members[index].card.node, self.count());
        let down = self.charges.get(&node).is_some_and(|charges| charges.convict(count));
        let changed = if down { self.down.insert(node) } else { self.down.remove(&node) };
        if !changed {
            return None;
        }
        self.rumours.start(index);
        Some(if down { Change::Down(node) } else { Change::Up(node) })
    }
}

#[cfg(test)]
mod tests;
