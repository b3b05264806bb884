//! Plans the next layout: which nodes join, which members leave, and which member descriptions change.
//!
//! A live node that wants to join becomes a member. A node running at the address of a silent member replaces that
//! member, which is presumed to have lost its disk. If a member's configuration changes, its description in the layout
//! is updated to match. With `join = "manual"`, the layout changes only on an operator's orders, and each ordered
//! change includes the updated descriptions.
//!
//! If one change both adds and removes members, the new members take over the seats of the departing ones. Replacing a
//! machine therefore moves only that machine's slots.

use alloc::vec::Vec;

use crate::base::id::{Generation, NodeId};
use crate::base::site::Site;
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::member::gossip::{Card, Join};
use crate::member::view::ClusterView;
use crate::node::cluster::turn::Role;
use crate::node::config::DEFAULT_ZONE;
use crate::node::restoring::is_restoring;
use crate::ring::history::History;
use crate::ring::layout::{CAPACITY_SUM_MAX, Layout, LayoutError, LayoutId, Member};
use crate::ring::placement::Placement;
use crate::ring::trades;

/// Until a member has sent this many heartbeats, it may have yet to report that it has started on an old copy.
const STARTING_BEATS: u64 = 8;

/// A predicate that reports whether the given generation of a node has recently failed to respond to this node.
pub type IsSilent<'a> = &'a dyn Fn(NodeId, Option<Generation>) -> bool;

/// The change that an operator has ordered for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Order {
    Join,
    /// The member leaves, and its data moves to other members. While the member is merely suspected, it may still be
    /// running, so the order is deferred. If the member is down and the others may lack some of its data, the order is
    /// deferred until the member is back up.
    Leave,
    /// The member leaves. If it is down, or if it stops before the others have fetched its data, any writes not stored
    /// elsewhere are lost. This order also applies to a node that has left but whose data is still needed.
    ForceLeave,
}

impl Order {
    pub fn leaves(self) -> bool {
        self != Order::Join
    }
}

/// Orders that this node has received but not yet carried out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Orders {
    /// The per-node orders.
    pub nodes: SortedMap<NodeId, Order>,
    /// The new number of replicas per key.
    pub n: Option<u8>,
    /// The nodes to remove [without a majority](super::force), sorted. The order is cancelled if any of them comes
    /// back.
    pub gone: Vec<NodeId>,
    /// Whether to update the descriptions of the [`changed`] members even if nothing else changes.
    pub updates: bool,
    /// Whether these orders cancel all earlier pending orders.
    pub withdraws: bool,
    /// The layout on which the operator has based these orders. Such orders are carried out together or not at all, and
    /// they lapse if another layout takes effect first.
    pub basis: Option<LayoutId>,
    /// The nodes that were up when the operator's plan was checked. The orders lapse if one of them falls silent,
    /// because the change may then leave keys without a majority.
    pub relies_on: Vec<NodeId>,
    /// Whether these orders abort a change. They lapse if the change ends first.
    pub aborts: bool,
    /// Whether these orders come from the scaling policy alone, and so must not apply what waits for an operator.
    pub is_resize: bool,
}

impl Orders {
    pub fn of(node: NodeId, order: Order) -> Orders {
        Orders { nodes: [(node, order)].into(), ..Orders::default() }
    }

    /// Returns the orders that restore the membership and replica count of the oldest layout in force.
    pub fn abort(history: &History, usable: impl Fn(NodeId) -> bool) -> Orders {
        let (oldest, newest) = (&history.layouts()[0], history.newest());
        // Until the change ends, every write also needs a quorum of the old replicas, so a joining node has no write to
        // itself, apart from hints. The sweep waits for those.
        let leave = |node| (node, if usable(node) { Order::Leave } else { Order::ForceLeave });
        let joined = newest.nodes().filter(|&node| oldest.member(node).is_none()).map(leave);
        let left =
            oldest.nodes().filter(|&node| newest.member(node).is_none()).map(|node| (node, Order::Join));
        let n = (oldest.n != newest.n).then_some(oldest.n);
        let basis = Some(newest.id());
        Orders { nodes: joined.chain(left).collect(), n, basis, aborts: true, ..Orders::default() }
    }

    /// Adds newer orders, which supersede older orders for the same nodes.
    pub fn add(&mut self, newer: Orders) {
        self.is_resize &= newer.is_empty();
        // Orders issued before the majority was lost no longer apply, because the cluster has changed since then.
        if newer.withdraws || !newer.gone.is_empty() {
            *self = Orders::default();
        }
        self.nodes.extend(newer.nodes);
        self.n = newer.n.or(self.n);
        self.updates |= newer.updates;
        (self.gone, self.basis, self.aborts) = (newer.gone, newer.basis, newer.aborts);
        self.relies_on = newer.relies_on;
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.n.is_none() && self.gone.is_empty() && !self.updates
    }

    /// Returns the first per-node order that `layout` does not carry out.
    pub fn unmet(&self, layout: &Layout) -> Option<(NodeId, Order)> {
        let mut orders = self.nodes.iter().map(|(&node, &order)| (node, order));
        orders.find(|&(node, order)| layout.member(node).is_some() == order.leaves())
    }

    /// Returns whether `layout` would carry out only a part of orders that belong together.
    pub fn are_split_by(&self, layout: &Layout) -> bool {
        self.basis.is_some() && (self.unmet(layout).is_some() || self.n.is_some_and(|n| n != layout.n))
    }

    /// Removes orders that are already satisfied by the layouts in force, or that have lapsed.
    pub fn forget_done(&mut self, before: Option<&Placement>, placement: &Placement) {
        // An order to give up a leaver must not remove the node again after an abort has brought it back.
        let is_back =
            |node| before.is_some_and(|it| is_awaited(node, it)) && placement.layout().member(node).is_some();
        self.nodes.retain(|&node, _| !is_back(node));
        let is_too_late = self.aborts && !placement.history().is_changing();
        if is_too_late || self.basis.is_some_and(|basis| basis != placement.id()) {
            // A node that has left may yet have to be given up.
            self.nodes.retain(|&node, order| *order == Order::ForceLeave && is_awaited(node, placement));
            *self = Orders { nodes: core::mem::take(&mut self.nodes), ..Orders::default() };
        }
        let layout = placement.layout();
        self.nodes.retain(|&node, order| {
            layout.member(node).is_some() == order.leaves()
                || *order == Order::ForceLeave && is_awaited(node, placement)
        });
        self.n.take_if(|n| *n == layout.n);
    }
}

/// Returns whether `node` has left the cluster but may still have data that the new replicas need.
pub fn is_awaited(node: NodeId, placement: &Placement) -> bool {
    let layout = placement.layout();
    let is_in_force = || placement.history().layouts().iter().any(|layout| layout.member(node).is_some());
    layout.member(node).is_none() && is_in_force() && !layout.is_lost(node)
}

/// Returns whether the change in progress may be waiting for a report from a node that is down or has lost its disk.
/// Other members may have received that report and ended the change, which their gossip does not show. Its leavers are
/// then free to stop. If changes overlap, the other members may also have ended only the first one.
pub fn awaits_silent_node(placement: &Placement, view: &ClusterView) -> bool {
    let has_stopped = |node| is_awaited(node, placement) && !view.usable(node);
    let has_new_disk =
        |node| view.card(node).zip(placement.member(node)).is_some_and(|(card, it)| card.birth != it.birth);
    let is_unreported =
        |node| (view.is_down(node) || has_new_disk(node)) && view.standing(node).whole != placement.id();
    placement.history().is_changing()
        && (placement.history().layouts().len() > 2
            || placement.oldest().layout().nodes().any(has_stopped)
            || placement.fetchers().any(is_unreported))
}

/// Returns whether a change may be waiting for the news that a node has all its data under the layout `whole`: the node
/// is not a member, needs a new description, or has slots to fetch. The last condition cannot be checked if that layout
/// is too new.
pub fn waits_for(card: &Card, whole: LayoutId, placement: &Placement) -> bool {
    placement.layout().member(card.node).is_none_or(|member| *member != in_seat_of(member, card))
        || placement.slots_to_fetch(card.node) > 0
        || whole.is_newer_than(placement.id())
}

/// Returns the responsive members whose descriptions in `layout` no longer match their cards.
pub fn changed(me: NodeId, layout: &Layout, view: &ClusterView) -> Vec<NodeId> {
    let cards = view.members().into_iter().map(|(card, _)| card);
    let differs =
        |card: &Card| layout.member(card.node).is_some_and(|member| *member != in_seat_of(member, card));
    cards
        .filter(|card| (card.node == me || view.usable(card.node)) && differs(card))
        .map(|card| card.node)
        .collect()
}

/// Returns the layout that `me` should propose now, or `None` if no change is needed, the change has to wait, or
/// another node is responsible for proposing it.
pub fn next(
    me: NodeId,
    placement: &Placement,
    orders: &Orders,
    role: Role,
    view: &ClusterView,
    is_silent: IsSilent,
) -> Option<Result<Layout, LayoutError>> {
    let history = Some(placement.history()).filter(|history| history.room() > 0)?;
    let current = placement.layout();
    let usable = |node| node == me || view.usable(node);
    let is_ready = |node| usable(node) && view.standing(node).whole == current.id();
    let (mut n, mut updates, is_resize) = (orders.n.unwrap_or(current.n), orders.updates, orders.is_resize);
    let mut orders = orders.nodes.clone();
    orders.retain(|&node, &mut order| order != Order::Leave || usable(node) || view.is_down(node));
    let mut orders = ready(orders, placement, unproven(me, placement, view), usable);
    let mut lost = given_up(me, &orders, placement, view, is_silent);
    if lost.is_empty() && history.is_crowded() {
        (n, updates) = (current.n, false);
        orders.retain(|&node, order| !order.leaves() && is_ready(node) && takes_over(node, placement, view));
    }
    let leaves = |node| orders.get(&node).is_some_and(|order| order.leaves());
    // A new change waits for any ongoing change to complete, unless an operator ordered it or it replaces a member that
    // has lost its disk (the ongoing change may itself be waiting for that member).
    let is_automatic = role != Role::Manual;
    let is_ordered = !orders.is_empty() || n != current.n || updates;
    let only_replaces = history.is_changing() && !is_ordered;
    if !is_ordered && role != Role::Leads {
        return None;
    }
    let mut members = Vec::from_iter(current.members().iter().filter(|it| !leaves(it.node)).cloned());
    let known = view.members();
    for (card, _) in &known {
        let standing = view.standing(card.node);
        let is_outdated = standing.has_old_data && placement.member(card.node).is_none();
        if !is_ready(card.node) || is_outdated || leaves(card.node) {
            continue;
        }
        let is_ordered = orders.contains_key(&card.node);
        if let Some(member) = members.iter_mut().find(|member| member.node == card.node) {
            *member = updated(member, card, only_replaces.then_some(history));
        } else if (is_ordered || is_automatic && standing.join != Join::Manual)
            && !is_contested(card, placement, &known, usable)
        {
            // The newcomer may be running at the address of a member that this node has not heard of yet.
            let is_welcome = standing.join != Join::Spare && !view.has_unheard() && fits(card, &members);
            let is_clear = tenants(card, placement, &known) <= 1;
            match members.iter_mut().find(|member| is_clear && has_address(member, card, &known)) {
                Some(_) if !is_ordered && may_have_moved(card, view) => {}
                Some(member) if !is_ordered && !is_replaceable(member.node, history, view) => {}
                None if only_replaces || !(is_ordered || is_welcome && is_clear) => {}
                Some(member) => {
                    lost.push(member.node);
                    *member = in_seat_of(member, card);
                }
                None => members.push(seated(card, &members, placement)),
            }
        }
    }
    members.order_by_key(|member| member.node);
    let admits = |new: &Card, old| {
        orders.contains_key(&new.node)
            || is_automatic && may_succeed(new, view) && is_replaceable(old, history, view)
    };
    let succeeds = |new: &Card, old| is_ready(new.node) && !usable(old) && admits(new, old);
    lost.extend(succeeded(&members, placement, &known, succeeds));
    successor(placement, (n, members, lost), is_ordered && !is_resize, view)
}

/// Returns whether `node` belongs to a cluster that keeps one replica per key or has had only one host, so that no
/// other member has all its keys. A second replica or host does not count until it has fetched its data.
pub fn has_only_copy(node: NodeId, history: &History, view: &ClusterView) -> bool {
    is_only_holder(node, &history.layouts()[0]) && !is_copied(node, history, view)
}

/// Returns whether a new node at the last known address of `node` may take its place without an order. The directory
/// with an only copy may yet come back.
fn is_replaceable(node: NodeId, history: &History, view: &ClusterView) -> bool {
    !may_have_only_copy(node, history, view) && !view.is_outdated(node)
}

/// Like [`has_only_copy`], but allows for a change that has ended in this node's absence.
pub fn may_have_only_copy(node: NodeId, history: &History, view: &ClusterView) -> bool {
    history.layouts().iter().any(|layout| is_only_holder(node, layout)) && !is_copied(node, history, view)
}

/// Returns whether so few other members lack their data that every majority of a slot's replicas includes one that
/// has it. A transfer asks only a majority.
fn is_copied(node: NodeId, history: &History, view: &ClusterView) -> bool {
    let (me, newest) = (view.own_news().card.node, history.newest());
    let has_data = |other| (other == me || view.usable(other)) && view.standing(other).whole == history.id();
    let lacking = newest.nodes().filter(|&other| other != node && !has_data(other)).count();
    newest.copies() > 1 && 2 * lacking < newest.copies()
}

fn is_only_holder(node: NodeId, layout: &Layout) -> bool {
    layout.member(node).is_some() && layout.copies() == 1
}

/// Chooses the pins of `next`. A member that is unresponsive or out of space could not take part in a needless move.
pub fn pinned(next: Layout, me: NodeId, placement: &Placement, view: &ClusterView) -> Layout {
    trades::pinned(next, placement, |node| {
        (node == me || view.usable(node)) && view.standing(node).load.has_space()
    })
}

/// Returns a member's description for the next layout. A new zone or capacity waits for the `ongoing` change. A new
/// disk waits only if changes already overlap, because the member has no vote until a layout lists that disk.
fn updated(member: &Member, card: &Card, ongoing: Option<&History>) -> Member {
    match ongoing {
        None => in_seat_of(member, card),
        Some(history) if history.layouts().len() > 2 => member.clone(),
        Some(_) => Member { birth: card.birth, ..member.clone() },
    }
}

/// Keeps all members of a cluster without zones in the default zone while only some are configured with another. In a
/// rolling restart, the first member would otherwise be alone in its zone, and would receive a copy of every key.
fn defer_first_zones(members: &mut [Member], current: &Layout, known: &[(&Card, bool)]) {
    let is_default = |site: &Site| &*site.zone.0 == DEFAULT_ZONE;
    let stays =
        |node| current.member(node).is_some() && members.binary_search_by_key(&node, |it| it.node).is_ok();
    // A member that is not ready keeps its old zone in the plan, whatever its card says.
    let is_mixed = || {
        known.iter().any(|(card, _)| stays(card.node) && !is_default(&card.site))
            && members.iter().any(|member| stays(member.node) && is_default(&member.site))
    };
    if current.members().iter().all(|member| is_default(&member.site)) && is_mixed() {
        members.iter_mut().for_each(|member| member.site.zone.0 = DEFAULT_ZONE.into());
    }
}

/// Returns the next layout, or `None` if it would change nothing or has to wait. A change that would needlessly reduce
/// the number of copies is held back, because a mistake in the `host` settings must not do that on its own. So is a
/// change that [splits a host](splits_host).
fn successor(
    placement: &Placement,
    (n, mut members, lost): (u8, Vec<Member>, Vec<NodeId>),
    is_ordered: bool,
    view: &ClusterView,
) -> Option<Result<Layout, LayoutError>> {
    let (current, is_optional) = (placement.layout(), !is_ordered && lost.is_empty());
    let is_same = |members: &[Member]| members == current.members() && n == current.n && lost.is_empty();
    if is_same(&members) {
        return None;
    }
    let known = view.members();
    update_hosts(
        &mut members,
        known.iter().map(|(card, _)| *card).filter(|card| !view.is_outdated(card.node)),
    );
    if !is_ordered {
        defer_first_zones(&mut members, current, &known);
        // The last layout must replace all dead members, because the change may wait for the data of any of them.
        let blocks = |node| members.iter().any(|it| it.node == node);
        if is_same(&members) || placement.history().room() == 1 && view.silent().any(blocks) {
            return None;
        }
    }
    inherit_seats(&mut members, placement);
    let lost = all_lost(lost, &members, placement);
    let is_risky = |next: &Layout| next.copies() < current.copies() || splits_host(current, next);
    match current.next(n, members, lost) {
        Ok(next) if is_optional && is_risky(&next) => only_new_disks(&next, placement),
        next => Some(next),
    }
}

/// Returns whether `next` separates members that share a host in `current`. If a process restarts with a new address,
/// host or zone, the news about its members arrives one by one. A layout in between could put two replicas on that
/// machine, and its correction might then be held back for reducing the number of copies.
fn splits_host(current: &Layout, next: &Layout) -> bool {
    let mut new_sites = SortedMap::new();
    let hosted = current.members().iter().filter(|old| old.site.host.is_some());
    let mut moves = hosted.filter_map(|old| Some((&old.site, &next.member(old.node)?.site)));
    moves.any(|(old, new)| new_sites.insert(old, new).is_some_and(|other| other != new))
}

/// Returns a layout that takes nothing from `held_back` but the members' new disks, if there are any. A member has no
/// vote until a layout lists its disk, so that part must not wait for an operator.
fn only_new_disks(held_back: &Layout, placement: &Placement) -> Option<Result<Layout, LayoutError>> {
    let current = placement.layout();
    let renewed =
        |old: &Member| Member { birth: held_back.member(old.node).unwrap_or(old).birth, ..old.clone() };
    let members: Vec<Member> = current.members().iter().map(renewed).collect();
    let lost = all_lost(Vec::new(), &members, placement);
    (members != current.members()).then(|| current.next(current.n, members, lost))
}

/// Returns whether a new member would keep the total capacity within its limit. A node that does not fit must be left
/// out, because an invalid layout would block all other changes.
fn fits(card: &Card, members: &[Member]) -> bool {
    let taken: u64 = members.iter().map(|member| u64::from(member.capacity)).sum();
    taken + u64::from(card.capacity) <= CAPACITY_SUM_MAX
}

/// Returns whether a node at a leaver's address proves, without an operator's order, that the leaver's disk is lost.
fn may_succeed(card: &Card, view: &ClusterView) -> bool {
    let standing = view.standing(card.node);
    standing.join != Join::Manual && !standing.has_old_data && !may_have_moved(card, view)
}

/// Returns whether `card` describes a spare that has run before. Such a spare may have a member's address merely
/// because addresses have been reassigned.
fn may_have_moved(card: &Card, view: &ClusterView) -> bool {
    view.standing(card.node).join == Join::Spare && card.generation.count > 1
}

/// Returns whether a member or leaver that is not yet suspected has the same address as the newcomer in `card`. One of
/// the two has just stopped. It may be the newcomer, so the newcomer has to wait until the other node is suspected.
fn is_contested(
    card: &Card,
    placement: &Placement,
    known: &[(&Card, bool)],
    usable: impl Fn(NodeId) -> bool,
) -> bool {
    let mut others =
        known.iter().filter(|(other, _)| other.address == card.address && other.node != card.node);
    others.any(|(other, _)| placement.member(other.node).is_some() && usable(other.node))
}

/// Counts the nodes with data that were last seen at the address in `card`. If there are several, only an operator
/// knows which of them a new node replaces.
pub fn tenants(card: &Card, placement: &Placement, known: &[(&Card, bool)]) -> usize {
    let has_data = |node| placement.member(node).is_some() && !placement.layout().is_lost(node);
    known.iter().filter(|(other, _)| other.address == card.address && has_data(other.node)).count()
}

/// Returns whether `node` is running at the address of a member that is down.
fn takes_over(node: NodeId, placement: &Placement, view: &ClusterView) -> bool {
    let known = view.members();
    let Some((card, _)) = known.iter().find(|(card, _)| card.node == node) else { return false };
    let is_replaced = |member: &Member| view.is_down(member.node) && has_address(member, card, &known);
    tenants(card, placement, &known) == 1 && placement.layout().members().iter().any(is_replaced)
}

/// Gives the seats that this change vacates to the nodes that it admits. A node with its predecessor's zone and
/// capacity gains exactly the predecessor's slots, so such pairs are matched first. For any other node, a vacated seat
/// is as good as a new one and may still spare some slots a move.
fn inherit_seats(members: &mut [Member], placement: &Placement) {
    let seats = |members: &[Member]| members.iter().map(|member| member.seat).collect::<SortedSet<_>>();
    let current = placement.layout().members();
    let (before, after) = (seats(current), seats(members));
    let mut vacant: Vec<&Member> = current.iter().filter(|member| !after.contains(&member.seat)).collect();
    // A node that is still leaving keeps its own seat, because it has the data for that seat's slots.
    let is_new = |member: &Member| !before.contains(&member.seat) && placement.member(member.node).is_none();
    let distance =
        |old: &Member, new: &Member| (old.site.zone != new.site.zone, old.capacity != new.capacity);
    for allowed in [(false, false), (false, true), (true, false), (true, true)] {
        for new in members.iter_mut().filter(|member| is_new(member)) {
            if let Some(at) = vacant.iter().position(|old| distance(old, new) == allowed) {
                new.seat = vacant.remove(at).seat;
            }
        }
    }
}

/// Returns the departing nodes at whose addresses a new node is running. They have lost their disks, so a change that
/// waited for their data would never end. `members` lists the nodes that stay.
fn succeeded<'a>(
    members: &'a [Member],
    placement: &'a Placement,
    known: &'a [(&Card, bool)],
    is_successor: impl Fn(&Card, NodeId) -> bool + 'a,
) -> impl Iterator<Item = NodeId> + 'a {
    let cards = || known.iter().map(|(card, _)| *card);
    let departs = move |old: &&Card| {
        members.binary_search_by_key(&old.node, |member| member.node).is_err()
            && placement.member(old.node).is_some()
            && !placement.layout().is_lost(old.node)
    };
    let succeeds = move |new: &Card, old: &Card| {
        new.address == old.address
            && placement.member(new.node).is_none()
            && tenants(new, placement, known) == 1
            && is_successor(new, old.node)
    };
    cards().filter(departs).filter(move |old| cards().any(|new| succeeds(new, old))).map(|old| old.node)
}

/// Returns whether the `known` cards, which are sorted by node, list `member` at the address in `card`. The proposer
/// asks this for every member and every spare in each gossip round, so a scan of the cards would be too slow.
fn has_address(member: &Member, card: &Card, known: &[(&Card, bool)]) -> bool {
    let at = known.binary_search_by_key(&member.node, |(other, _)| other.node);
    at.is_ok_and(|at| known[at].0.address == card.address)
}

/// Copies each member's host from its card into the layout. This step also covers members that are down or behind.
/// Otherwise, the layout might not show that a new member shares its host with an existing member.
fn update_hosts<'a>(members: &mut [Member], cards: impl Iterator<Item = &'a Card>) {
    for card in cards.filter(|card| card.site.host.is_some()) {
        if let Ok(at) = members.binary_search_by_key(&card.node, |member| member.node) {
            members[at].site = card.site.clone();
        }
    }
}

/// Extends `lost` with the nodes whose data was previously abandoned, except those that are back in `members`.
fn all_lost(mut lost: Vec<NodeId>, members: &[Member], placement: &Placement) -> Vec<NodeId> {
    let in_force = placement.history().nodes();
    let earlier = placement.layout().lost().iter().copied();
    lost.extend(earlier.filter(|node| in_force.binary_search(node).is_ok()));
    lost.retain(|node| members.binary_search_by_key(node, |member| member.node).is_err());
    lost
}

/// Returns the departing nodes that are down and whose data has not yet been abandoned.
fn given_up(
    me: NodeId,
    orders: &SortedMap<NodeId, Order>,
    placement: &Placement,
    view: &ClusterView,
    is_silent: IsSilent,
) -> Vec<NodeId> {
    let is_given_up = |&node: &NodeId| {
        // Declaring a dead node down takes several seconds, so if an operator forces a node to leave, a recent failure
        // to respond is sufficient evidence.
        let is_gone = match orders.get(&node) {
            Some(Order::Leave) => !view.usable(node),
            // If a node has already left, the cluster abandons its data only when several observers agree that the node
            // is down. Otherwise, even a brief pause would lose that data. A sole member has no second observer.
            Some(Order::ForceLeave) if is_awaited(node, placement) => {
                view.is_down(node) || placement.layout().members().len() == 1 && !view.usable(node)
            }
            Some(Order::ForceLeave) => !view.usable(node) || is_silent(node, view.generation(node)),
            Some(Order::Join) | None => false,
        };
        node != me && is_gone && !placement.layout().is_lost(node)
    };
    placement.history().nodes().into_iter().filter(is_given_up).collect()
}

/// Returns the nodes that may lack writes that they have acknowledged: those whose data has been abandoned, and those
/// that are repairing a lost or damaged disk.
pub fn incomplete(placement: &Placement, view: &ClusterView) -> Vec<NodeId> {
    let is_repairing = |card: &&Card| {
        let (Some(member), standing) = (placement.member(card.node), view.standing(card.node)) else {
            return false;
        };
        match member.birth == card.birth {
            true => is_restoring(card.node, placement, view) || view.is_outdated(card.node),
            // The node has lost its disk, whether or not it also gains slots.
            false => standing.transfer.is_some() || standing.whole.version == 0,
        }
    };
    let repairing =
        view.members().into_iter().map(|(card, _)| card).filter(is_repairing).map(|card| card.node);
    repairing.chain(placement.layout().lost().iter().copied()).collect()
}

/// Returns the other members that have only just started.
pub fn starting(me: NodeId, placement: &Placement, view: &ClusterView) -> impl Iterator<Item = NodeId> {
    let others = placement.layout().nodes().filter(move |&node| node != me && view.usable(node));
    others.filter(|&node| view.heartbeat(node) < STARTING_BEATS)
}

/// Returns the nodes whose copies a removal must not rely on.
fn unproven(me: NodeId, placement: &Placement, view: &ClusterView) -> Vec<NodeId> {
    incomplete(placement, view).into_iter().chain(starting(me, placement, view)).collect()
}

/// Returns whether giving up `node`, which is down, may lose acknowledged writes. `lost` lists it and the
/// [`incomplete`] nodes. The writes are at risk if a slot loses a majority of its replicas, or if its other replicas
/// are down too, because they may return with empty disks.
pub fn needs_force(
    node: NodeId,
    lost: &[NodeId],
    placement: &Placement,
    usable: impl Fn(NodeId) -> bool,
) -> bool {
    placement.loses_majority(lost) || placement.lacks_standby(node, |it| usable(it) && !lost.contains(&it))
}

/// Returns the orders that can be carried out now. `lost` lists the [`unproven`] nodes.
fn ready(
    mut orders: SortedMap<NodeId, Order>,
    placement: &Placement,
    mut lost: Vec<NodeId>,
    usable: impl Fn(NodeId) -> bool,
) -> SortedMap<NodeId, Order> {
    orders.retain(|&node, &mut order| {
        let has_left = order.leaves() && placement.layout().member(node).is_none();
        if has_left || order != Order::Leave || usable(node) {
            return !has_left || is_awaited(node, placement) && !usable(node);
        }
        lost.push(node);
        let is_safe = !needs_force(node, &lost, placement, &usable);
        if !is_safe {
            lost.pop();
        }
        is_safe
    });
    orders
}

/// Returns a new member with a seat that none of `members` holds. A node that is still leaving gets its old seat back.
fn seated(card: &Card, members: &[Member], placement: &Placement) -> Member {
    let seat = placement.member(card.node).map_or(card.node, |former| former.seat);
    let others = (0..members.len() as u64).map(|step| NodeId(card.birth.wrapping_add(step)));
    let is_free = |seat: &NodeId| members.iter().all(|member| member.seat != *seat);
    Member { seat: [seat].into_iter().chain(others).find(is_free).unwrap_or(seat), ..described(card) }
}

fn in_seat_of(member: &Member, card: &Card) -> Member {
    Member { seat: member.seat, ..described(card) }
}

fn described(card: &Card) -> Member {
    Member::new(card.node, card.site.clone(), card.capacity, card.birth)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Zone;
    use crate::member::gossip::Standing;
    use crate::node::testing::{Bench, card, gossip};

    #[test]
    fn new_members_inherit_the_seats_of_the_most_similar_departing_members() {
        let member = |(node, zone, capacity): (u64, &str, u16)| {
            Member::new(NodeId(node), Zone(zone.into()), capacity, node)
        };
        let current = [(1, "a", 1), (2, "a", 2), (3, "b", 1), (4, "c", 1)].map(member);
        let placement = Placement::of(&Layout::new(1, 3, current.into()).expect("a valid layout"));
        let seats = |next: &[(u64, &str, u16)]| {
            let mut members: Vec<Member> = next.iter().copied().map(member).collect();
            inherit_seats(&mut members, &placement);
            members.iter().map(|member| member.seat.0).collect::<Vec<_>>()
        };
        assert_eq!(
            seats(&[(4, "c", 1), (5, "d", 1), (6, "b", 2), (7, "a", 2), (8, "a", 1)]),
            [4, 5, 3, 2, 1]
        );
        assert_eq!(
            seats(&[(1, "a", 1), (2, "a", 2), (3, "b", 1), (5, "d", 2), (6, "d", 2)]),
            [1, 2, 3, 4, 6]
        );
    }

    #[test]
    fn a_change_waits_only_for_newcomers_fetchers_and_changed_members() {
        let members = |count| (1..=count).map(|node| described(&card(node))).collect();
        let first = Layout::new(1, 3, members(3)).expect("a valid layout");
        let second = first.next(3, members(4), Vec::new()).expect("a valid layout");
        let history = History::from(first).followed_by(second).expect("there is room");
        let placement = Placement::during(&history, None).expect("a placement");
        let waits = |card: Card| waits_for(&card, placement.id(), &placement);
        assert_eq!([1, 4, 5].map(card).map(waits), [false, true, true]);
        assert!(
            waits(Card { capacity: 7, ..card(1) }) && waits_for(&card(1), placement.id().next(), &placement)
        );
    }

    #[test]
    fn a_member_that_is_down_leaves_only_if_the_other_replicas_have_its_acknowledged_writes() {
        let member = |node| Member::new(NodeId(node), card(node).site, 1, node);
        let members: Vec<Member> = (1..=3).map(member).collect();
        let placement = |n, lost: &[u64]| {
            let first = Layout::new(1, n, members.clone()).expect("a valid layout");
            let lost = lost.iter().copied().map(NodeId).collect();
            Placement::of(&first.next(n, members.clone(), lost).expect("a valid layout"))
        };
        let leaves = |placement: &Placement, order, down: &[u64]| {
            let orders = SortedMap::from([(NodeId(3), order)]);
            !ready(orders, placement, placement.layout().lost().to_vec(), |node| !down.contains(&node.0))
                .is_empty()
        };
        assert!(leaves(&placement(3, &[]), Order::Leave, &[3]));
        assert!(leaves(&placement(1, &[]), Order::Leave, &[]));
        assert!(!leaves(&placement(1, &[]), Order::Leave, &[3]), "the only replica must not leave");
        assert!(leaves(&placement(1, &[]), Order::ForceLeave, &[3]));
        assert!(!leaves(&placement(3, &[2]), Order::Leave, &[3]), "two of three replicas must not be lost");
        assert!(leaves(&placement(2, &[]), Order::Leave, &[3]));
        assert!(
            !leaves(&placement(2, &[]), Order::Leave, &[2, 3]),
            "the other replica may have lost its disk"
        );
    }

    #[test]
    fn an_ordered_join_leaves_the_last_layouts_for_emergencies() {
        let (mut bench, join) = (Bench::new(6), Orders::of(NodeId(6), Order::Join));
        let members = |count| (1..=count).map(|node| described(&card(node))).collect();
        let mut layout = Layout::new(1, 3, members(3)).expect("a valid layout");
        let mut history = History::from(layout.clone());
        let is_proposed = [4, 5].map(|count| {
            layout = layout.next(3, members(count), Vec::new()).expect("a valid layout");
            history = history.followed_by(layout.clone()).expect("there is room");
            bench.hear(NodeId(6), Standing { whole: layout.id(), ..Standing::default() });
            let placement = Placement::during(&history, None).expect("a placement");
            next(NodeId(1), &placement, &join, Role::Manual, &bench.view, &|_, _| false).is_some()
        });
        assert_eq!(is_proposed, [true, false]);
    }

    #[test]
    fn a_host_is_renamed_only_once_all_its_members_have_the_new_name() {
        let members = |hosts: [&str; 3]| {
            let site = |host: &str| Site { host: Some(host.into()), ..card(1).site };
            Vec::from_iter(
                (1..).zip(hosts).map(|(node, host)| Member::new(NodeId(node), site(host), 1, node)),
            )
        };
        let placement = Placement::of(&Layout::new(1, 3, members(["a"; 3])).expect("a valid layout"));
        let view = &Bench::new(3).view;
        let changes = |hosts, is_ordered| {
            successor(&placement, (3, members(hosts), Vec::new()), is_ordered, view).is_some()
        };
        assert!(!changes(["b", "b", "a"], false));
        assert!(changes(["b", "b", "b"], false) && changes(["b", "b", "a"], true));
    }

    #[test]
    fn a_member_of_the_only_host_has_the_only_copy_until_another_host_has_its_data() {
        let member = |(node, host): (u64, &str)| {
            Member::new(NodeId(node), Site { host: Some(host.into()), ..card(1).site }, 1, node)
        };
        let members = [(1, "a"), (2, "a"), (3, "b")].map(member);
        let first = Layout::new(1, 3, members[..2].into()).expect("a valid layout");
        let second = first.next(3, members.into(), Vec::new()).expect("a valid layout");
        assert!(!has_only_copy(NodeId(2), &second.clone().into(), &Bench::new(1).view));
        let history = History::from(first).followed_by(second).expect("there is room");
        assert_eq!(
            [2, 3].map(|node| has_only_copy(NodeId(node), &history, &Bench::new(1).view)),
            [true, false]
        );
    }

    #[test]
    fn a_sole_member_has_the_only_copy_until_a_new_member_has_fetched_it() {
        let members = [2, 3, 4, 5, 6].map(|node| Member::new(NodeId(node), card(1).site, 1, node));
        for (n, is_still_alone) in [(3, false), (5, true)] {
            let first = Layout::new(1, n, members[..1].into()).expect("a valid layout");
            let second = first.next(n, members[..n.into()].into(), Vec::new()).expect("a valid layout");
            let history = History::from(first).followed_by(second).expect("there is room");
            let mut bench = Bench::new(4);
            assert_eq!([2, 3].map(|node| has_only_copy(NodeId(node), &history, &bench.view)), [true, false]);
            bench.hear(NodeId(3), Standing { whole: history.id(), ..Standing::default() });
            assert_eq!(may_have_only_copy(NodeId(2), &history, &bench.view), is_still_alone, "N = {n}");
        }
    }

    #[test]
    fn with_one_replica_per_key_every_member_has_an_only_copy() {
        let members = || [1, 2].map(|node| Member::new(NodeId(node), card(1).site, 1, node)).into();
        let history = |n| History::from(Layout::new(1, n, members()).expect("a valid layout"));
        assert_eq!([1, 2].map(|n| has_only_copy(NodeId(2), &history(n), &Bench::new(1).view)), [true, false]);
        let lowered = history(2).newest().next(1, members(), Vec::new()).expect("a valid layout");
        let changing = history(2).followed_by(lowered).expect("there is room");
        let view = Bench::new(2).view;
        assert_eq!([history(2), changing].map(|it| is_replaceable(NodeId(2), &it, &view)), [true, false]);
    }

    #[test]
    fn a_node_asks_whether_a_change_has_ended_once_its_leaver_has_stopped() {
        let mut bench = Bench::new(2);
        let first = bench.placement.layout().clone();
        let second = first.next(first.n, first.members()[..1].into(), Vec::new()).expect("a valid layout");
        let history = History::from(first).followed_by(second).expect("there is room");
        let placement = Placement::during(&history, None).expect("a placement");
        assert!(!awaits_silent_node(&placement, &bench.view));
        while bench.view.usable(NodeId(2)) {
            bench.pass(bench.shared.config.gossip_every);
            bench.view.beat(bench.now.mono);
        }
        assert!(awaits_silent_node(&placement, &bench.view));
    }

    #[test]
    fn a_leaver_with_the_only_copy_is_not_given_up_for_a_new_node_at_its_address() {
        let is_given_up = |(hosts, n): ([&str; 2], u8)| {
            let site = |host: &str| Site { host: Some(host.into()), ..card(1).site };
            let members = [(1, hosts[0]), (2, hosts[1])]
                .map(|(node, host)| Member::new(NodeId(node), site(host), 1, 1));
            let first = Layout::new(1, n, members.clone().into()).expect("a valid layout");
            let second = first.next(n, members[..1].into(), Vec::new()).expect("a valid layout");
            let mut bench = Bench::new(2);
            while bench.view.usable(NodeId(2)) {
                bench.pass(bench.shared.config.gossip_every);
                bench.view.beat(bench.now.mono);
            }
            let mut news =
                gossip(3, 1, Standing { whole: second.id(), join: Join::Auto, ..Standing::default() });
            news.sender.card.address = card(2).address;
            bench.view.merge(NodeId(3), &news, bench.now.mono);
            let history = History::from(first).followed_by(second).expect("there is room");
            let placement = Placement::during(&history, None).expect("a placement");
            let next =
                next(NodeId(1), &placement, &Orders::default(), Role::Leads, &bench.view, &|_, _| false);
            next.and_then(Result::ok).is_some_and(|layout| layout.is_lost(NodeId(2)))
        };
        assert_eq!(
            [(["a", "a"], 2), (["a", "b"], 2), (["a", "b"], 1)].map(is_given_up),
            [false, true, false]
        );
    }

    #[test]
    fn any_change_records_the_hosts_of_the_existing_members() {
        let (mut bench, mut news) = (Bench::new(4), gossip(2, 1, Standing::default()));
        news.sender.card.generation.count += 1;
        news.sender.card.site.host = Some("machine".into());
        bench.view.merge(NodeId(2), &news, bench.now.mono);
        let change = (2, bench.placement.layout().members().to_vec(), Vec::new());
        let next = successor(&bench.placement, change, true, &bench.view).and_then(Result::ok);
        assert_eq!(next.expect("a layout").members()[1].site, news.sender.card.site);
    }
}
