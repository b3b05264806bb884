//! This node's view of the cluster: the members (learned through gossip), the layouts in force, and the seeds.
//!
//! The founder creates the first layout. Other nodes can then join without an order from an operator ([`plan`]), and a
//! majority of the members decides on each new layout ([`decide`]). Gossip spreads the ID of the newest layout. A node
//! that does not have that layout requests it from a peer.
//!
//! During a layout change, several layouts are in force, and every operation needs a quorum under each of them. Nodes
//! that gain slots fetch the corresponding data and report when it is all on disk ([`Standing::whole`]). A member stops
//! using the older layouts once it learns that all of these nodes have finished. The member need not wait for its peers
//! to drop the older layouts, because a quorum under all layouts intersects every quorum under the newest one.

pub mod decide;
pub mod decision;
pub mod force;
pub mod founder;
pub mod notes;
pub mod plan;
mod records;
pub mod scaling;
pub mod seed;
pub mod testimony;
pub mod turn;
pub mod unfinished;
pub mod witness;

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::base::id::{Address, NodeId};
use crate::base::invariant::{Broken, holds};
use crate::base::rng::Stream;
use crate::base::sorted::SortedMap;
use crate::base::time::Duration;
use crate::disk::{Disk, DiskError, FileName};
use crate::member::departed::Departed;
use crate::member::gossip::{Card, Gossip, Join, Standing};
use crate::member::links::Links;
use crate::member::view::{Audience, Change, ClusterView};
use crate::node::cluster::decide::{Messages, Proposer};
use crate::node::cluster::decision::{Decision, DecisionStep};
use crate::node::cluster::founder::Founder;
use crate::node::cluster::notes::Notes;
use crate::node::cluster::plan::{IsSilent, Order, Orders};
use crate::node::cluster::scaling::Scaling;
use crate::node::cluster::seed::Seed;
use crate::node::cluster::turn::{Role, Turn};
use crate::node::cluster::unfinished::Unfinished;
use crate::node::cluster::witness::Witness;
use crate::node::config::Config;
use crate::node::context::Shared;
use crate::node::fact::Fact;
use crate::node::identity::{Identity, Memory};
use crate::node::input::Env;
use crate::node::message::Message;
use crate::node::outbox::{Outbox, Send, Target};
use crate::node::replica::acquaintances;
use crate::node::replica::store::Store;
use crate::node::replica::surplus::Surplus;
use crate::node::wire::Sender;
use crate::quorum::ballot::{Ask, Ballot};
use crate::ring::history::History;
use crate::ring::layout::{Layout, LayoutId, Member};
use crate::ring::placement::Placement;

/// The number of random members contacted per gossip round. Each of them replies.
const FANOUT: usize = 2;
/// The number of members contacted in the first round after a restart. Until a member has heard of the new generation,
/// the writes that it forwards to this node fail.
const FIRST_FANOUT: usize = 16;
/// The number of watchers (members that watch this node) that receive this node's heartbeat in each gossip round. In a
/// small cluster, all members watch each other, so the random contacts suffice.
const WATCHERS: usize = 2;
/// A node that [cannot end a change](plan::awaits_silent_node) requests the layouts after one in this many gossip
/// messages.
const ASK_ONE_IN: u64 = 16;

#[derive(Clone, Debug, Hash)]
pub struct Cluster {
    view: ClusterView,
    pub(in crate::node) witness: Witness,
    pub(in crate::node) links: Links,
    departed: Departed,
    /// The configured seeds, excluding this node's own address.
    seeds: Vec<Seed>,
    /// The replicas of every slot; `None` while the cluster is forming.
    placement: Option<Placement>,
    notes: Notes,
    /// The ID of the newest layout reported by any member.
    layout_heard: LayoutId,
    /// The node that last reported `layout_heard`, unless that node has since reported another layout.
    reporter: Option<NodeId>,
    founder: Founder,
    proposer: Proposer,
    turn: Turn,
    unfinished: Unfinished,
    pub(in crate::node) orders: Orders,
    pub scaling: Scaling,
    /// The descriptions of new or restarted members, held until they are written to disk.
    met: SortedMap<NodeId, Card>,
    /// The table under repair, for which the notes have been written again.
    repaired: Option<FileName>,
    /// Whether damage may have hidden stored descriptions or marks at startup.
    lacks_records: bool,
    /// Whether this node has restarted with a layout and has not gossiped yet.
    is_returning: bool,
}

/// The result of [`Cluster::adopt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Adopted {
    Nothing,
    /// The disk is full or does not respond, so the node keeps its old layouts.
    Unsaved,
    News,
    /// This node's cluster has yielded to another cluster, and the node has adopted that cluster's layouts.
    OtherCluster,
}

impl Cluster {
    /// Restores the state of a previous run. If its `notes` are corrupt, the node has to fetch the layouts from peers.
    pub fn open(
        notes: Option<Notes>,
        config: &Config,
        identity: &Identity,
        store: &mut Store,
        env: &mut Env,
    ) -> Cluster {
        // A disk becomes whole only under a layout, so a whole disk without one has lost its layout file.
        let notes = notes.filter(|notes| notes.history.is_some() || identity.memory != Memory::Whole);
        let is_lost = notes.is_none();
        env.out.facts.extend(is_lost.then_some(Fact::LayoutLost));
        let notes = notes.unwrap_or(Notes { has_lost_vote: true, ..Notes::default() });
        let card = Card {
            node: identity.node,
            generation: identity.generation,
            birth: identity.birth,
            address: config.address.clone(),
            clients: config.clients.clone(),
            site: config.site.clone(),
            capacity: config.capacity,
        };
        let (every, suspect_after) = (config.gossip_every, config.suspect_after);
        let mut view = ClusterView::new(card, every, suspect_after, config.gossip.clone(), env.now.mono);
        let members: Vec<NodeId> = notes.history.iter().flat_map(History::nodes).collect();
        view.expect(members.iter().copied());
        let is_member = |node| is_lost || node == identity.node || members.binary_search(&node).is_ok();
        // An accepted layout may still be decided. If one of its newcomers has lost its disk by then, only the
        // newcomer's stored address identifies its successor.
        let proposed: Vec<NodeId> = notes.vote.accepted().into_iter().flat_map(Layout::nodes).collect();
        let mut cluster = Cluster {
            view,
            witness: Witness::open(identity, is_member, store, env.disk),
            seeds: Seed::all(config),
            placement: notes.history.as_ref().and_then(|history| env.placement_during(history, None)),
            layout_heard: notes.history.as_ref().map_or_default(History::id),
            reporter: None,
            founder: Founder::default(),
            is_returning: notes.history.is_some(),
            notes,
            proposer: Proposer::default(),
            turn: Turn::default(),
            unfinished: Unfinished::default(),
            orders: Orders::default(),
            scaling: Scaling::default(),
            met: SortedMap::new(),
            repaired: None,
            lacks_records: false,
            links: Links::default(),
            departed: Departed::default(),
        };
        for card in acquaintances::load(store, |node| is_member(node) || proposed.contains(&node), env.disk) {
            let changes = cluster.view.restore(card, env.now.mono);
            cluster.note_changes(&changes, env.out);
        }
        if is_lost && (cluster.view.members().len() > 1 || store.engine.is_damaged()) {
            cluster.founder.await_layout(env.now.mono);
        }
        cluster.met.clear();
        cluster.lacks_records = store.engine.is_damaged();
        cluster.publish(Standing::default(), config);
        cluster
    }

    /// Returns this node's view of the members.
    pub fn view(&self) -> &ClusterView {
        &self.view
    }

    /// Returns the replicas of every slot under the layouts in force, or `None` while the cluster is forming.
    pub fn placement(&self) -> Option<&Placement> {
        self.placement.as_ref()
    }

    /// Returns the ID of the newest layout known to this node, or an all-zero ID if there is none.
    pub fn layout(&self) -> LayoutId {
        self.placement.as_ref().map_or_default(Placement::id)
    }

    /// Returns the ID of the newest layout reported by any member.
    pub fn layout_heard(&self) -> LayoutId {
        self.layout_heard
    }

    /// Advances this node's heartbeat and checks for members whose heartbeats have stopped. The heartbeat also carries
    /// `hints_for`, the nodes for which this node keeps hints.
    pub fn beat(&mut self, hints_for: Vec<NodeId>, shared: &mut Shared, env: &mut Env) {
        self.forget_former(shared, env);
        self.view.keep_for(hints_for);
        // The last step of a batch is never followed, however long the queue is.
        let is_backlogged = env.is_followed || env.waited > shared.config.gossip_every;
        self.view.backlog = is_backlogged.then_some(env.waited);
        let changes = self.view.beat(env.now.mono);
        self.note_changes(&changes, env.out);
        // If the only holder of a layout dies, an ordinary version is decided again, but a forced one is not.
        if self.notes.history.as_ref().is_some_and(|history| history.precedes_force(self.layout_heard))
            && self.reporter.is_none_or(|node| self.view.is_down(node))
        {
            self.layout_heard = self.layout();
        }
    }

    /// Forgets the nodes that have been silent and outside the layouts for a long time.
    fn forget_former(&mut self, shared: &mut Shared, env: &mut Env) {
        let Some(history) = &self.notes.history else { return };
        let patience = Duration::from_millis(shared.config.limits.former_millis);
        let layouts = || history.layouts().iter().chain(self.notes.vote.accepted());
        let absent = self.view.silent().filter(|&node| layouts().all(|layout| layout.member(node).is_none()));
        // A node that is cut off from most members may have an old layout, and would forget the newer members.
        let is_in_touch = self.view.is_in_touch(history.newest());
        for node in self.departed.round(absent.filter(|_| is_in_touch), patience, env.now.mono) {
            let changes = self.view.forget(node);
            self.note_changes(&changes, env.out);
            self.links.clear(node);
            shared.arrivals.forget(node);
            shared.responses.forget(node);
            self.seeds.iter_mut().for_each(|seed| seed.forget(node));
            env.out.addresses.push((node, None));
            env.out.facts.push(Fact::NodeForgotten);
        }
    }

    /// Returns whether this node has been removed from the cluster.
    pub fn has_left(&self) -> bool {
        self.notes.has_left
    }

    /// Returns whether this node has left, and the members have fetched its data or given it up.
    pub fn has_stale_data(&self, me: NodeId) -> bool {
        self.has_left()
            && self.notes.surplus != Surplus::Unknown
            && self.placement().is_some_and(|placement| placement.member(me).is_none())
    }

    /// Publishes `standing` along with this node's join mode. Returns whether the update might unblock a layout change.
    pub fn publish(&mut self, standing: Standing, config: &Config) -> bool {
        let before = self.view.own_standing();
        let join = if self.has_left() && config.join == Join::Auto { Join::Manual } else { config.join };
        self.view.publish(Standing { join, has_lost_vote: self.notes.has_lost_vote, ..standing });
        (standing.whole, join) != (before.whole, before.join)
    }

    /// Gossips with random members, with some of the members that watch this node, and with each seed whose address
    /// does not match a known member. Contacting such seeds in every round lets a cluster form. It also reconnects two
    /// halves of a cluster that have forgotten each other. Returns the members that are expected to reply.
    pub fn gossip_round(&mut self, rng: &mut Stream, out: &mut Outbox) -> Vec<NodeId> {
        let fanout = if core::mem::take(&mut self.is_returning) { FIRST_FANOUT } else { FANOUT };
        let is_member =
            |node| self.placement.as_ref().is_none_or(|placement| placement.member(node).is_some());
        let mut targets = self.view.targets(rng, fanout, is_member);
        for &node in &targets {
            if self.view.usable(node) {
                self.links.asked(node);
            } else {
                self.links.clear(node);
            }
            self.gossip_to(node, Audience::Anybody, rng, out);
        }
        for node in self.view.watchers(WATCHERS) {
            self.gossip_to(node, Audience::Neighbour, rng, out);
        }
        let is_gone =
            |node| self.view.is_down(node) && self.placement().is_some_and(|it| it.member(node).is_none());
        let strangers: Vec<Address> =
            self.seeds.iter().filter_map(|seed| seed.stranger(is_gone)).cloned().collect();
        for address in strangers {
            let gossip = Box::new(self.gossip(Audience::Anybody, rng, out));
            out.sends.push(Send { to: Target::Address(address), message: Message::Gossip(gossip) });
        }
        targets.retain(|&node| self.view.usable(node));
        targets
    }

    fn gossip(&mut self, audience: Audience, rng: &mut Stream, out: &mut Outbox) -> Gossip {
        let layout = self.layout();
        let gossip = self.view.tell(rng, audience, layout);
        out.facts.extend(self.view.is_full(&gossip).then_some(Fact::GossipFull));
        gossip
    }

    pub fn gossip_to(&mut self, node: NodeId, audience: Audience, rng: &mut Stream, out: &mut Outbox) {
        let gossip = Box::new(self.gossip(audience, rng, out));
        let message = match self.witness.tell(node, audience, &self.view) {
            Some(testimony) => Message::Attested(gossip, testimony),
            None => Message::Gossip(gossip),
        };
        out.sends.push(Send { to: Target::Node(node), message });
    }

    /// Handles a peer's gossip and returns how it has changed the view.
    pub fn on_gossip(
        &mut self,
        sender: Sender,
        gossip: &Gossip,
        rng: &mut Stream,
        env: &mut Env,
    ) -> Vec<Change> {
        let (from, known) = (sender.node, self.view.count());
        let changes = self.view.merge(from, gossip, env.now.mono);
        self.note_version(sender);
        if gossip.answers(self.view.own_news().card.node) {
            self.links.clear(from);
            if self.view.count() > known
                && self.placement().is_some_and(|it| self.view.is_catching_up(it.layout()))
            {
                self.gossip_to(from, Audience::Anybody, rng, env.out);
            }
        }
        self.note_changes(&changes, env.out);
        if gossip.layout.is_newer_than(self.layout_heard) && gossip.layout != self.founder.ignored {
            self.layout_heard = gossip.layout;
        }
        self.reporter = match gossip.layout == self.layout_heard {
            true => Some(from),
            false => self.reporter.filter(|&node| node != from),
        };
        let is_other_cluster = gossip.layout.version > 0 && gossip.layout.founding != self.layout().founding;
        let may_have_ended = gossip.layout == self.layout()
            && self.placement.as_ref().is_some_and(|it| plan::awaits_silent_node(it, &self.view))
            && rng.below(ASK_ONE_IN) == 0;
        if gossip.layout.is_newer_than(self.layout()) || is_other_cluster || may_have_ended {
            env.out.sends.push(Send { to: Target::Node(from), message: Message::LayoutWanted });
        }
        if gossip.wants_reply || self.witness.unchecked(from, &self.view).is_some() {
            self.gossip_to(from, Audience::Asker(from, &gossip.wanted), rng, env.out);
        }
        if gossip.wants_reply
            && let Some(message) = self.scaling.tell(Some(sender.version))
        {
            env.out.sends.push(Send { to: Target::Node(from), message });
        }
        changes
    }

    /// Forgets the version of a node that has closed its connection. The node may return with an older build, which
    /// would close this node's connection on receiving a new kind of message.
    pub fn on_closed(&mut self, node: NodeId) {
        self.view.note_version(node, None);
    }

    /// Learns a peer's version and layout from the header of one of its frames.
    pub fn on_header(&mut self, from: Sender, out: &mut Outbox) {
        self.view.deaf_rounds = 0;
        self.note_version(from);
        self.hear_of(from.layout, from.node, out);
    }

    fn note_version(&mut self, from: Sender) {
        if self.view.version(from.node) != Some(from.version) {
            self.view.note_version(from.node, Some(from.version));
        }
    }

    /// Asks `from` for the layouts in force if its reported `layout` is the newest so far.
    pub fn hear_of(&mut self, layout: LayoutId, from: NodeId, out: &mut Outbox) {
        if layout.is_newer_than(self.layout_heard) && layout != self.founder.ignored {
            (self.layout_heard, self.reporter) = (layout, Some(from));
            out.sends.push(Send { to: Target::Node(from), message: Message::LayoutWanted });
        }
    }

    /// Returns whether this node regards itself as the only member, although another node has the newer layout
    /// `theirs`. Only this node could have decided on the next layout, so its disk is an old copy.
    pub fn is_wrongly_alone(&self, theirs: LayoutId) -> bool {
        theirs.is_newer_than(self.layout())
            && self.placement().is_some_and(|it| it.history().nodes() == [self.view.own_news().card.node])
    }

    /// Returns whether a frame comes from a stale generation of its sender.
    pub fn is_outdated(&self, from: Sender) -> bool {
        self.view.generation(from.node).is_some_and(|known| known.outdates(from.generation))
    }

    /// Handles a frame from a stale generation of its sender. Either the frame was delayed in the network, or the
    /// sender has a new disk or an old copy of its disk and is unaware of its own later generation. The payload is
    /// ignored, but if the frame requests gossip, this node replies with the sender's later generation. Otherwise, the
    /// sender might never learn of that generation, and its frames would be rejected forever. The reply goes to the
    /// address in the request, because the later generation may have had a different address.
    pub fn on_stale(&self, from: NodeId, message: &Message, out: &mut Outbox) {
        out.facts.push(Fact::StaleFrame);
        if let Message::Gossip(request) | Message::Attested(request, _) = message
            && request.wants_reply
            && let Some(gossip) = self.view.tell_of_itself(from, self.layout())
        {
            let to = Target::Address(request.sender.card.address.clone());
            out.sends.push(Send { to, message: Message::Gossip(Box::new(gossip)) });
        }
    }

    /// Returns the newest write series published by any known node.
    pub fn newest_series(&self) -> u32 {
        let nodes = self.view.members().into_iter().map(|(card, _)| card.node);
        nodes.map(|node| self.view.standing(node).sweep.series()).max().unwrap_or_default()
    }

    /// Records that this node is now running under a higher generation.
    pub fn reborn(&mut self, identity: &Identity) {
        self.view.reborn(identity.generation, identity.birth);
    }

    fn note_changes(&mut self, changes: &[Change], out: &mut Outbox) {
        for change in changes {
            match change {
                Change::Joined(card) => {
                    self.met.insert(card.node, card.clone());
                    self.turn.meet(card, self.placement.as_ref());
                    self.seeds.iter_mut().for_each(|seed| seed.hear_of(card));
                    out.addresses.push((card.node, Some(card.address.clone())));
                }
                // Every node reports progress after a layout change. As rumours, all these reports would crowd out the
                // few that matter.
                Change::Progressed(card) => {
                    let whole = self.view.standing(card.node).whole;
                    if self
                        .placement
                        .as_ref()
                        .is_some_and(|placement| plan::waits_for(card, whole, placement))
                    {
                        self.view.spread(card.node);
                    }
                }
                Change::Withheld(_) => out.facts.push(Fact::AccusationWithheld),
                Change::Up(_) => out.facts.push(Fact::MemberUp),
                Change::Down(_) => out.facts.push(Fact::MemberDown),
                Change::Refused(_) => out.facts.push(Fact::StaleGeneration),
                Change::Cleared(_) => out.facts.push(Fact::AccusationRefuted),
                Change::Lapsed(_) => out.facts.push(Fact::AccusationLapsed),
                Change::Accused => out.facts.push(Fact::Accused),
                Change::Paused => out.facts.push(Fact::PauseNoticed),
            }
        }
    }

    /// Returns the cluster's initial layout if this node is the founder and enough nodes are up.
    pub fn found(
        &mut self,
        identity: &Identity,
        config: &Config,
        rng: &mut Stream,
        env: &mut Env,
    ) -> Option<History> {
        if self.layout_heard.version > 0 || self.placement.is_some() {
            return None;
        }
        self.founder.round(identity.node, config, &self.seeds, &mut self.view, rng, env)
    }

    /// Returns whether this node must ignore `news`, which is the case if `news` describes a cluster whose only member
    /// was this node before it lost its disk. That cluster may since have grown, so adopting its layout could make this
    /// node decide on the same layout versions a second time. Instead, the node founds a new cluster, which yields to
    /// any surviving members of the old one.
    pub fn ignores(&mut self, news: &History, identity: &Identity) -> bool {
        let is_lost = |founder: &Member| founder.node == identity.node && founder.birth != identity.birth;
        let is_ignored = news.lone_founder().is_some_and(is_lost) && news.id() != self.layout();
        if is_ignored {
            self.founder.ignored = news.id();
        }
        if is_ignored && self.layout_heard == news.id() {
            self.layout_heard = self.layout();
        }
        is_ignored
    }

    /// Returns whether `news` comes from another cluster to which this node's cluster must yield.
    pub fn yields_to(&self, news: &History) -> bool {
        let own = self.notes.history.as_ref();
        own.is_some_and(|own| own.newest().founding != news.newest().founding && own.yields_to(news))
    }

    /// Returns whether `news` would dissolve this node's cluster on the word of a node that is not a member of the
    /// other one, [although it takes a member](History::yields_only_to_members).
    pub fn is_hearsay(&self, from: NodeId, news: &History) -> bool {
        self.notes.history.as_ref().is_some_and(|own| own.yields_only_to_members(news))
            && !news.nodes().contains(&from)
    }

    /// Adopts any layouts in `news` that this node does not yet have. A layout takes effect only once it is on disk.
    pub fn adopt(
        &mut self,
        news: &History,
        identity: &Identity,
        env: &mut Env,
    ) -> Result<Adopted, DiskError> {
        let history = match &self.notes.history {
            None => Some(news.clone()),
            Some(own) if own.newest().founding == news.newest().founding => own.merged(news),
            Some(own) => own.yields_to(news).then(|| news.clone()),
        };
        let Some(history) = history else { return Ok(Adopted::Nothing) };
        let Some(placement) = env.placement_during(&history, self.placement.as_ref()) else {
            return Ok(Adopted::Nothing);
        };
        let is_member = |layout: &Layout| layout.member(identity.node).is_some();
        let mut notes = self.notes.after(history, identity.node);
        let is_other = self.layout().version > 0 && self.layout().founding != placement.id().founding;
        // A former member's data is stale: the members have it, and may since have deleted and swept its keys.
        let is_former =
            notes.has_left && self.placement().is_some_and(|it| it.member(identity.node).is_none());
        if is_other && !is_former {
            notes.surplus = Surplus::Unknown;
        }
        match notes.save(env.disk) {
            Ok(()) => {}
            // The node requests the new layouts again when gossip next mentions them.
            Err(DiskError::Full) => return Ok(Adopted::Unsaved),
            Err(error) => return Err(error),
        }
        env.out.facts.extend(is_other.then_some(Fact::ClusterYielded));
        let was_member = self.may_vote(identity);
        if self.view.own_standing().join == Join::Spare && was_member != is_member(placement.layout()) {
            env.out.facts.push(if was_member { Fact::SpareReleased } else { Fact::SpareJoined });
        }
        self.notes = notes;
        // A forced layout writes off the nodes that have reported a higher version. A live one will report it again.
        let is_forced = placement.id() != self.layout() && placement.history().is_forced();
        if is_forced
            || placement.id().is_newer_than(self.layout_heard)
            || placement.id().founding != self.layout_heard.founding
        {
            self.layout_heard = placement.id();
        }
        self.view.expect(placement.history().nodes().into_iter());
        let pending = self.orders.clone();
        self.orders.forget_done(self.placement.as_ref(), &placement);
        if !pending.is_empty() && self.orders != pending {
            self.scaling.is_overruled = true;
            self.proposer.withdraw();
        }
        env.out.facts.push(match placement.id() == self.layout() {
            true => Fact::LayoutsEnded,
            false => Fact::LayoutAdopted,
        });
        self.placement = Some(placement);
        Ok(if is_other { Adopted::OtherCluster } else { Adopted::News })
    }

    /// Returns a history containing only the newest layout, if every node that had to fetch slots has finished doing
    /// so. Returns `None` if the older layouts are still needed or if there are none.
    pub fn settled(&self) -> Option<History> {
        let placement = self.placement.as_ref().filter(|placement| placement.history().is_changing())?;
        // A report for a newer layout proves nothing about this one, because the newer layout may exclude the node.
        let is_done = |node: NodeId| self.view.standing(node).whole == placement.id();
        placement.fetchers().all(is_done).then(|| placement.history().settled())
    }

    /// Returns whether other nodes are known to hold this node's surplus data (data for slots it does not replicate).
    /// Returns `None` until this node has the newest layout, because that layout may assign it those slots, and it may
    /// already have acknowledged writes to them.
    pub fn surplus(&self) -> Option<Surplus> {
        (!self.layout_heard.is_newer_than(self.layout())).then_some(self.notes.surplus)
    }

    /// Records that this node no longer holds data for slots it does not replicate.
    pub fn surplus_removed(&mut self, disk: &mut dyn Disk) {
        if self.notes.surplus == Surplus::Unknown {
            let notes = Notes { surplus: Surplus::Known, ..self.notes.clone() };
            if notes.save(disk).is_ok() {
                self.notes = notes;
            }
        }
    }

    /// Sends the layouts in force to a node that lacks them.
    pub fn on_layout_wanted(&self, from: NodeId, out: &mut Outbox) {
        if let Some(placement) = &self.placement {
            let history = Box::new(placement.history().clone());
            out.sends.push(Send { to: Target::Node(from), message: Message::Layouts(history) });
        }
    }

    /// Accepts an operator's orders. This node keeps trying to carry them out until the layout has changed accordingly.
    /// If the node shuts down first, the orders are lost.
    pub fn order(&mut self, orders: Orders) {
        if orders.withdraws {
            self.proposer.withdraw();
        }
        self.orders.add(orders);
        // An order that sets N to its current value must not linger, because it would undo a later change.
        let current = self.placement.as_ref().map(|placement| placement.layout().n);
        self.orders.n.take_if(|n| Some(*n) == current);
        self.scaling.is_overruled |= self.has_orders();
    }

    /// Returns whether this node has orders that are still awaiting the members' decision.
    pub fn has_orders(&self) -> bool {
        !self.orders.is_empty()
    }

    /// Returns whether an operator's orders are waiting for the next layout, and will lapse once it is decided.
    pub fn has_plan(&self) -> bool {
        self.has_orders() && self.orders.basis.is_some()
    }

    /// Returns the layout that this node has accepted as the next one, if any.
    pub fn accepted(&self) -> Option<&Layout> {
        self.notes.vote.accepted().filter(|next| next.id().is_next_of(self.layout()))
    }

    /// Returns the layouts forced by an operator, if such an order is pending and still justified.
    pub fn forced(&mut self, me: NodeId) -> Option<History> {
        // A newer layout is worth waiting for only if a node that has it is still running.
        let is_current = !self.layout_heard.is_newer_than(self.layout())
            || self.reporter.is_none_or(|node| !self.view.usable(node));
        let forced = force::without(&self.orders.gone, me, self.placement.as_ref()?, &self.view);
        if forced.is_none() {
            self.orders.gone.clear();
        }
        forced.filter(|_| is_current)
    }

    /// See [`History::disowns`].
    pub fn disowns(&self, node: NodeId) -> bool {
        self.placement.as_ref().is_some_and(|placement| placement.history().disowns(node))
    }

    /// Measures the load and determines the target cluster size.
    pub fn weigh_load(&mut self, shared: &mut Shared, env: &mut Env) {
        if let Some(placement) = &self.placement {
            self.scaling.round(placement, &mut self.view, shared, env);
        }
    }

    /// Returns the target number of members, or zero while the cluster is forming.
    pub fn nodes_wanted(&self) -> usize {
        self.placement.as_ref().map_or(0, |placement| self.scaling.wanted(placement))
    }

    /// Notifies all live peers that node `me` is about to stop.
    pub fn announce_stop(&self, me: NodeId, out: &mut Outbox) {
        let others = self.view.members().into_iter().filter(|(card, is_up)| *is_up && card.node != me);
        out.sends
            .extend(others.map(|(card, _)| Send { to: Target::Node(card.node), message: Message::Stopping }));
    }

    /// Proposes the next layout if a change is needed.
    pub fn propose(&mut self, identity: &Identity, config: &Config, is_silent: IsSilent) -> Messages {
        let is_outdated = !self.orders.relies_on.iter().all(|&node| self.view.usable(node));
        if is_outdated && self.has_plan() && self.accepted().is_none() {
            self.order(Orders { withdraws: true, ..Orders::default() });
        }
        let may_propose = self.may_vote(identity) && !self.is_wrongly_alone(self.layout_heard);
        let Some(placement) = self.placement.as_ref().filter(|_| may_propose) else {
            return Messages::new();
        };
        let (me, is_automatic) = (identity.node, config.join != Join::Manual);
        self.orders.updates =
            self.orders.updates && !plan::changed(me, placement.layout(), &self.view).is_empty();
        let resize =
            if is_automatic { self.scaling.due(me, placement, &self.view) } else { Orders::default() };
        let mut orders = resize.clone();
        orders.add(self.orders.clone());
        let next = |orders: &Orders, role| plan::next(me, placement, orders, role, &self.view, is_silent);
        let is_due = || next(&Orders::default(), Role::Leads).is_some_and(|next| next.is_ok());
        let role =
            if is_automatic { self.turn.round(me, placement, &self.view, is_due) } else { Role::Manual };
        let wanted = match next(&orders, role).and_then(Result::ok) {
            Some(layout) if self.orders.are_split_by(&layout) => next(&resize, role).and_then(Result::ok),
            wanted => wanted,
        };
        let unfinished = self.unfinished.round(me, placement.layout(), &self.notes.vote, &self.view);
        let (life, current) = (identity.generation, placement.layout());
        match (wanted, unfinished) {
            (Some(next), _) => {
                self.proposer.propose(me, life, current, || plan::pinned(next, me, placement, &self.view))
            }
            (None, Some(next)) => self.proposer.propose(me, life, current, || next),
            (None, None) => self.proposer.rest(self.accepted().is_some()),
        }
    }

    /// Returns whether this node is eligible to vote on the next layout.
    fn may_vote(&self, identity: &Identity) -> bool {
        self.placement.as_ref().is_some_and(|placement| placement.layout().member(identity.node).is_some())
    }

    /// Returns whether this node remembers its earlier votes on the next layout.
    fn remembers_votes(&self, identity: &Identity) -> bool {
        let is_known =
            self.placement.as_ref().is_some_and(|placement| identity.is_known_to(placement.layout()));
        is_known && !self.notes.has_lost_vote
    }

    /// Handles a consensus message about the next layout. Returns the messages to send and, if consensus has now been
    /// reached, the layouts in force.
    pub fn on_decision(
        &mut self,
        from: NodeId,
        decision: Decision,
        identity: &Identity,
        rng: &mut Stream,
        env: &mut Env,
    ) -> Result<(Option<History>, Messages), DiskError> {
        let Some(placement) = &self.placement else { return Ok(Default::default()) };
        let Decision { next, ballot, step } = decision;
        if next != placement.id().next() {
            if !next.is_newer_than(placement.id()) {
                // The message concerns a decision that has already been made, so the sender needs the newer layouts.
                self.on_layout_wanted(from, env.out);
            }
            return Ok(Default::default());
        }
        match step {
            DecisionStep::Ask(ask) => {
                self.vote(from, (next, ballot, ask), identity, env).map(|reply| (None, reply))
            }
            DecisionStep::Answer(reply) => {
                // After a partition, a member's vote can arrive before gossip reports that the member is up.
                // An accepted layout may already be decided, however, so it has to be completed.
                let order = self.orders.nodes.get(&from);
                if order == Some(&Order::Leave) || order.is_none() && self.accepted().is_none() {
                    self.proposer.spare(from);
                }
                let (decided, messages) =
                    self.proposer.on_reply(from, placement.layout(), (next, ballot, reply), rng);
                env.out.facts.extend(decided.is_some().then_some(Fact::LayoutDecided));
                let has_pins = decided.as_ref().is_some_and(|layout| !layout.pins.all().is_empty());
                env.out.facts.extend(has_pins.then_some(Fact::SlotsPinned));
                Ok((decided.and_then(|layout| placement.history().followed_by(layout)), messages))
            }
        }
    }

    /// Votes on the next layout. The vote is written to disk before it is sent.
    fn vote(
        &mut self,
        from: NodeId,
        (next, ballot, ask): (LayoutId, Ballot, Ask<Layout>),
        identity: &Identity,
        env: &mut Env,
    ) -> Result<Messages, DiskError> {
        if !self.may_vote(identity) {
            return Ok(Messages::new());
        }
        let mut notes = self.notes.clone();
        let reply = notes.vote.reply(ballot, ask, self.remembers_votes(identity));
        if notes != self.notes {
            match notes.save(env.disk) {
                Ok(()) => self.notes = notes,
                Err(DiskError::Full) => return Ok(Messages::new()),
                Err(error) => return Err(error),
            }
        }
        let decision = Decision { next, ballot, step: DecisionStep::Answer(reply) };
        Ok([(from, Message::Decision(Box::new(decision)))].into())
    }

    /// Checks the invariants that hold between steps.
    pub fn invariants(&self) -> Result<(), Broken> {
        self.view.invariants()?;
        holds(
            !self.layout().is_newer_than(self.layout_heard),
            "the current layout is no newer than the newest reported layout",
        )
    }
}

#[cfg(test)]
mod tests;
