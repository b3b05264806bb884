//! [`Scaling`]: adjusts the number of members to match the [load](crate::member::load).
//!
//! The store does not provision machines. Every node reports the target number of members so that an autoscaler can act
//! on it. In addition, nodes that are already running with `join = "spare"` join and leave automatically.

use alloc::vec::Vec;

use crate::base::id::{NodeId, Slot, Zone};
use crate::base::limits::SLOTS;
use crate::base::site::Site;
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::base::time::{Duration, Instant, WallTime};
use crate::member::gossip::{Card, Join, Standing};
use crate::member::load::{ClusterLoad, Trend, URGENT, ZoneLoad, can_take_over, wanted_with};
use crate::member::notices::{Notices, Terms};
use crate::member::view::ClusterView;
use crate::node::cluster::plan::{Order, Orders, tenants};
use crate::node::context::Shared;
use crate::node::fact::Fact;
use crate::node::input::Env;
use crate::node::message::Message;
use crate::ring::layout::{Layout, LayoutId, Member};
use crate::ring::placement::Placement;

/// The number of gossip rounds that a member waits before proposing a resize, per live member ahead of it. Each
/// proposal costs every voter a sync, so on slow disks, many proposers would stop each other. The turns therefore
/// lengthen, up to [`TURN_MAX`].
const TURN: usize = 3;
const TURN_MAX: usize = 12;
/// The number of gossip rounds for which a slot counts as hot: enough for the notice to reach a thousand nodes.
const HOT_ROUNDS: u64 = 20;

#[derive(Clone, Debug, Default, Hash)]
pub struct Scaling {
    trend: Trend,
    last_round: Instant,
    /// The ID of the layout evaluated in the last round, and the target number of members for its successor.
    wanted: (LayoutId, usize),
    /// The number of members that each zone needs, as of the last round. Empty unless each of several zones holds a
    /// copy of every key.
    zones: SortedMap<Zone, usize>,
    /// The number of consecutive rounds in which this node has had a resize to propose.
    waited: usize,
    /// Whether an operator's order has arrived or taken effect since the last round. The policy then pauses, so that it
    /// does not undo the change.
    pub is_overruled: bool,
    notices: Notices,
    /// The rest of the pause, as of the last round.
    pause_left: Duration,
    /// The number of members in the last round.
    size: Option<usize>,
    /// Whether the last resize added members.
    has_grown: Option<bool>,
}

impl Scaling {
    /// Publishes this node's load and evaluates the cluster-wide load. Call this method in every gossip round.
    pub fn round(
        &mut self,
        placement: &Placement,
        view: &mut ClusterView,
        shared: &mut Shared,
        env: &mut Env,
    ) {
        let (me, terms) = (shared.identity.node, terms(shared, env));
        let Shared { config, meter, .. } = shared;
        let own = meter.measure(env.usage, env.now.mono);
        view.publish(Standing { load: own, ..view.own_standing() });
        self.notices.expire(terms);
        if core::mem::take(&mut self.is_overruled) {
            self.notices.pause(terms);
        }
        let hot = meter.slots.conclude().filter(|&slot| own.is_high() && placement.owns(me, slot));
        if hot.is_some_and(|slot| self.notices.report(slot, terms)) {
            env.out.facts.push(Fact::SlotHot);
        }
        self.pause_left = self.notices.pause_left(terms.now);
        // A node that was suspended does not know whether the load has lasted.
        let pause = env.now.mono.since(core::mem::replace(&mut self.last_round, env.now.mono));
        if self.wanted.0 != placement.id() || pause > config.suspect_after {
            (self.trend, self.waited) = (Trend::default(), 0);
        }
        let load = self.load(me, placement, view);
        env.out.facts.extend(self.reverses(load.members).then_some(Fact::ResizeReversed));
        let sizes = (load.members, wanted_with(load, &self.weigh_zones(load, placement, view)));
        let wanted = self.trend.follow(sizes, config.grow_after, config.shrink_after, env.now.mono);
        // A single lost frame causes a hint, so hints postpone a shrink without restarting its wait. They do not
        // prevent growth, because overload itself produces them.
        let least = if has_hints(placement, view) { load.members } else { 0 };
        self.wanted = (placement.id(), wanted.max(least));
    }

    /// Updates `zones`, and returns the load on each of them.
    fn weigh_zones(
        &mut self,
        cluster: ClusterLoad,
        placement: &Placement,
        view: &ClusterView,
    ) -> Vec<ZoneLoad> {
        self.zones.clear();
        let zones = zones_of(placement);
        if !(2..=placement.layout().n.into()).contains(&zones.len()) {
            return Vec::new();
        }
        let spares = idle_spares(placement, view);
        let weigh = |zone: &Zone| {
            let load = self.add_up(ClusterLoad { least: 1, ..cluster }, Some(zone), placement, view);
            self.zones.insert(zone.clone(), load.wanted());
            ZoneLoad { load, has_spares: spares.iter().any(|card| card.site.zone == *zone) }
        };
        zones.into_iter().map(weigh).collect()
    }

    /// Records the number of members. Returns whether the cluster has grown after shrinking, or the other way round.
    fn reverses(&mut self, members: usize) -> bool {
        let Some(before) = self.size.replace(members).filter(|&before| before != members) else {
            return false;
        };
        self.has_grown.replace(members > before) == Some(members < before)
    }

    pub fn pause_left(&self) -> Duration {
        self.pause_left
    }

    pub fn hot_slots(&self) -> impl Iterator<Item = Slot> {
        self.notices.hot_slots()
    }

    /// Returns the message that passes on this node's notices, if there are any and a peer's `version` can read them.
    pub fn tell(&self, version: Option<u8>) -> Option<Message> {
        let message = (!self.notices.is_empty()).then(|| Message::Notices(self.notices.clone()));
        message.filter(|message| message.since() <= version)
    }

    pub fn hear(&mut self, notices: &Notices, shared: &Shared, env: &Env) {
        self.notices.merge(notices, terms(shared, env));
    }

    /// Returns the target number of members, which is at least N. A shortage of hosts prevents a shrink but does not
    /// raise the number, because an autoscaler might keep adding members to the same hosts.
    pub fn wanted(&self, placement: &Placement) -> usize {
        let layout = placement.layout();
        let kept = if lacks_replicas(layout) { layout.members().len() } else { 0 };
        self.for_load(placement).max(layout.n.into()).max(kept)
    }

    /// Returns the target number of members, including those that must join on new hosts to give each key N replicas.
    fn needed(&self, placement: &Placement) -> usize {
        let layout = placement.layout();
        let shared = if lacks_replicas(layout) { layout.members().len() - layout.hosts() } else { 0 };
        self.wanted(placement).max(usize::from(layout.n) + shared)
    }

    /// Returns the number of members that the load alone calls for.
    fn for_load(&self, placement: &Placement) -> usize {
        let (judged, wanted) = self.wanted;
        if judged == placement.id() { wanted } else { placement.layout().members().len() }
    }

    /// Returns the orders that member `me` should propose in this round. The first live member proposes at once. The
    /// others follow one by one, in case that member cannot or will not.
    pub fn due(&mut self, me: NodeId, placement: &Placement, view: &ClusterView) -> Orders {
        let orders = Orders { is_resize: true, ..self.orders(placement, view) };
        self.waited = if orders.nodes.is_empty() { 0 } else { self.waited + 1 };
        let may_propose = |&node: &NodeId| view.usable(node) && view.standing(node).join != Join::Manual;
        let rank = placement.layout().nodes().take_while(|&node| node != me).filter(may_propose).count();
        if self.waited > rank * (TURN * rank).min(TURN_MAX) { orders } else { Orders::default() }
    }

    /// Returns the orders that add or remove spares to move the cluster towards its target size.
    fn orders(&self, placement: &Placement, view: &ClusterView) -> Orders {
        let (members, wanted) = (placement.layout().members(), self.needed(placement));
        // While data is moving, the load calls for more members only if the disks are almost full.
        let must_wait = placement.history().is_changing() && self.for_load(placement) <= members.len();
        if wanted == members.len() || must_wait {
            return Orders::default();
        }
        let size = |zone: &Zone| members.iter().filter(|member| member.site.zone == *zone).count();
        if wanted < members.len() {
            // Members that share a host count as one replica, so having N members does not guarantee N replicas.
            let has_room = placement.layout().hosts() > placement.layout().n.into();
            let is_surplus = |Member { node, site, .. }: &&Member| {
                view.standing(*node).join == Join::Spare
                    && size(&site.zone) > *self.zones.get(&site.zone).unwrap_or(&1)
            };
            let mut spares: Vec<&Member> = members.iter().filter(is_surplus).filter(|_| has_room).collect();
            spares.order_by_key(|it| (size(&it.site.zone), it.node));
            let leaver = spares.into_iter().rfind(|it| self.can_spare(it, placement, view));
            return leaver.map_or_default(|it| Orders::of(it.node, Order::Leave));
        }
        let mut sizes: SortedMap<&Zone, usize> = SortedMap::new();
        // A spare is of no use in a zone that has enough members, unless the cluster lacks replicas.
        let lacks_replicas = lacks_replicas(placement.layout());
        let mut spares = idle_spares(placement, view);
        if self.for_load(placement) <= members.len() {
            let mut taken: Vec<&Site> = members.iter().map(|member| &member.site).collect();
            spares.retain(|card| {
                let is_new = !taken.iter().any(|site| site.shares_host(&card.site));
                taken.push(&card.site);
                is_new
            });
        }
        let useful = spares.into_iter().filter_map(|card| {
            let members = sizes.entry(&card.site.zone).or_insert_with(|| size(&card.site.zone));
            *members += 1;
            let is_needed = self.zones.get(&card.site.zone).is_none_or(|wanted| *members <= *wanted);
            (lacks_replicas || is_needed).then_some((*members, card))
        });
        let mut useful: Vec<(usize, &Card)> = useful.collect();
        if lacks_replicas {
            // Each of these spares will hold a copy of every key, so the smallest zones go first.
            useful.order_by_key(|&(members, card)| (members, card.node));
        }
        let joiners =
            choose(useful.into_iter().map(|(_, card)| card).collect(), wanted - members.len(), placement);
        Orders { nodes: joiners.iter().map(|card| (card.node, Order::Join)).collect(), ..Orders::default() }
    }

    /// Returns whether the other members can take over the slots of `leaver`. The target size assumes an average share,
    /// but a member with a high capacity has many more slots.
    fn can_spare(&self, leaver: &Member, placement: &Placement, view: &ClusterView) -> bool {
        let mut slots: SortedMap<NodeId, usize> = SortedMap::new();
        for run in placement.runs() {
            placement
                .replicas(Slot(run.start))
                .iter()
                .for_each(|&it| *slots.entry(it).or_default() += run.len());
        }
        let share = slots.remove(&leaver.node).unwrap_or(0);
        let is_near = |it: &Member| self.zones.is_empty() || it.site.zone == leaver.site.zone;
        // A member that has every slot cannot take over any.
        let heirs = slots
            .iter()
            .filter(|&(&node, &slots)| slots < SLOTS.into() && placement.member(node).is_some_and(is_near));
        can_take_over(heirs.map(|(&node, &slots)| (view.standing(node).load, slots)), share)
    }

    /// Returns the cluster's load as seen by node `me`.
    pub fn load(&self, me: NodeId, placement: &Placement, view: &ClusterView) -> ClusterLoad {
        let layout = placement.layout();
        let is_troubled = |node| view.standing(node).transfer.is_some() || node != me && !view.usable(node);
        let state = ClusterLoad {
            least: zones_of(placement).len().max(layout.n.into()),
            is_disturbed: placement.history().is_changing() || layout.nodes().any(is_troubled),
            is_paused: self.pause_left > Duration::ZERO,
            ..ClusterLoad::default()
        };
        self.add_up(state, None, placement, view)
    }

    /// Returns `state` with the totals of the members in `zone`, or of all members.
    fn add_up(
        &self,
        state: ClusterLoad,
        zone: Option<&Zone>,
        placement: &Placement,
        view: &ClusterView,
    ) -> ClusterLoad {
        let (mut total, mut reports) =
            (ClusterLoad { members: 0, busy: 0, fill: 0, fullest: 0, hot: 0, ..state }, 0);
        for member in
            placement.layout().members().iter().filter(|it| zone.is_none_or(|zone| it.site.zone == *zone))
        {
            let standing = view.standing(member.node);
            reports += usize::from(standing != Standing::default());
            total.members += 1;
            total.busy += usize::from(standing.load.busy);
            total.fill += usize::from(standing.load.fill);
            total.fullest = total.fullest.max(standing.load.fill.into());
            if self.hot_slots().any(|slot| placement.owns(member.node, slot)) {
                total.hot += standing.load.excess();
            }
        }
        // A member that has been down since this node started is probably as full as the others.
        ClusterLoad { fill: total.fill * total.members / reports.max(1), ..total }
    }
}

/// Returns the first `count` of the `spares`. While there are fewer than N zones, each holds a copy of every key, so
/// the spares of a new zone are passed over if each would hold more than a member does now.
fn choose<'a>(mut spares: Vec<&'a Card>, count: usize, placement: &Placement) -> Vec<&'a Card> {
    let (zones, layout) = (zones_of(placement), placement.layout());
    let (n, members) = (usize::from(layout.n), layout.members().len());
    loop {
        let chosen = &spares[..count.min(spares.len())];
        let size = |zone: &Zone| chosen.iter().filter(|card| card.site.zone == *zone).count();
        let is_too_small =
            |zone: &&Zone| zones.len() < n && !zones.contains(zone) && size(zone) * n < members;
        let passed_over = chosen.iter().map(|card| &card.site.zone).rfind(is_too_small);
        // A cluster that lacks replicas needs every new host.
        let Some(zone) = passed_over.filter(|_| !lacks_replicas(layout)) else {
            return chosen.into();
        };
        spares.retain(|card| card.site.zone != *zone);
    }
}

/// Returns whether any node keeps hints. A former member that is down never reports that its hints are gone.
fn has_hints(placement: &Placement, view: &ClusterView) -> bool {
    view.keepers().all().any(|node| !view.is_down(node) || placement.layout().member(node).is_some())
}

fn lacks_replicas(layout: &Layout) -> bool {
    layout.copies() < layout.n.into()
}

fn zones_of(placement: &Placement) -> SortedSet<&Zone> {
    placement.layout().members().iter().map(|member| &member.site.zone).collect()
}

/// Returns the spares that are ready to join, sorted by ID.
fn idle_spares<'a>(placement: &Placement, view: &'a ClusterView) -> Vec<&'a Card> {
    let is_idle = |&&Card { node, .. }: &&Card| {
        let standing = view.standing(node);
        standing.join == Join::Spare
            && view.usable(node)
            && placement.member(node).is_none()
            && !standing.has_old_data
            // A spare that cannot store the layout or its share of the data must not keep the others waiting.
            && usize::from(standing.load.fill) <= URGENT
            && standing.whole == placement.id()
    };
    let known = view.members();
    // An order to admit a spare at a member's address would abandon that member's data.
    known
        .iter()
        .map(|(card, _)| *card)
        .filter(|card| is_idle(card) && tenants(card, placement, &known) == 0)
        .collect()
}

fn terms(Shared { config, clocks, .. }: &Shared, env: &Env) -> Terms {
    let now = clocks.median(env.now);
    // The margin keeps a notice alive on nodes whose clocks are ahead.
    let after =
        |span: Duration| WallTime(now.0.saturating_add(span.0).saturating_add(config.clock_skew_max.0));
    let (pause, hot) =
        (config.shrink_after.saturating_mul(2), config.gossip_every.saturating_mul(HOT_ROUNDS));
    Terms { now, pause: after(pause), hot: after(hot) }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::member::gossip::{Gossip, News};
    use crate::node::testing::{Bench, card};

    /// Returns the orders that shrink a cluster with three zones: nodes 1 to 3, nodes 4 and 5, and node 6.
    fn shrink(spares: &[u64], needed_in_a: usize) -> Orders {
        let member = |(node, zone): (u64, &str)| Member::new(NodeId(node), Zone(zone.into()), 1, node);
        let members = (1..).zip(["a", "a", "a", "b", "b", "c"]).map(member).collect();
        let placement = Placement::of(&Layout::new(1, 3, members).expect("a valid layout"));
        let (mut bench, layout) = (Bench::new(6), placement.id());
        for &node in spares {
            let standing = Standing { join: Join::Spare, ..Standing::default() };
            let sender = News { card: card(node), heartbeat: 2, keeps_for: Vec::new(), standing };
            let (others, accusations, wanted) = (Vec::new(), Vec::new(), Vec::new());
            let gossip = Gossip { sender, others, accusations, layout, wants_reply: false, wanted };
            bench.view.merge(NodeId(node), &gossip, bench.now.mono);
        }
        let zones = [(Zone("a".into()), needed_in_a)].into();
        Scaling { wanted: (layout, 5), zones, ..Scaling::default() }.orders(&placement, &bench.view)
    }

    #[test]
    fn shrinking_removes_a_spare_from_the_largest_zone_and_never_empties_a_zone() {
        assert_eq!(shrink(&[2, 5, 6], 2), Orders::of(NodeId(2), Order::Leave));
        assert_eq!(shrink(&[5, 6], 2), Orders::of(NodeId(5), Order::Leave));
        assert_eq!(shrink(&[6], 2), Orders::default());
    }

    #[test]
    fn spares_on_other_hosts_supply_the_replicas_that_a_shared_host_cannot_hold() {
        let site = Site { host: Some("shared".into()), ..card(1).site };
        let member =
            |node| Member { site: site.clone(), ..Member::new(NodeId(node), site.zone.clone(), 1, node) };
        let placement =
            Placement::of(&Layout::new(1, 3, [1, 2, 3, 8].map(member).into()).expect("a valid layout"));
        let (mut bench, layout) = (Bench::new(3), placement.id());
        let other = Site { host: Some("other".into()), zone: Zone("y".into()) };
        for card in [
            Card { site, ..card(4) },
            Card { site: other.clone(), ..card(5) },
            Card { site: other, ..card(6) },
            card(7),
        ] {
            let standing = Standing { join: Join::Spare, whole: layout, ..Standing::default() };
            let (node, sender) = (card.node, News { card, heartbeat: 2, keeps_for: Vec::new(), standing });
            let (others, accusations, wanted) = (Vec::new(), Vec::new(), Vec::new());
            let gossip = Gossip { sender, others, accusations, layout, wants_reply: false, wanted };
            bench.view.merge(node, &gossip, bench.now.mono);
        }
        let orders = Scaling::default().orders(&placement, &bench.view);
        assert_eq!(Vec::from_iter(orders.nodes.keys().map(|node| node.0)), [5, 7]);
        assert_eq!(Scaling::default().wanted(&placement), 4, "an autoscaler may not have another host");
    }

    #[test]
    fn a_zone_keeps_the_spares_that_its_own_load_requires() {
        assert_eq!(shrink(&[2, 5, 6], 3), Orders::of(NodeId(5), Order::Leave));
    }

    #[test]
    fn a_member_that_has_never_reported_does_not_count_as_empty() {
        let mut bench = Bench::new(3);
        bench.view.publish(Standing {
            load: crate::member::load::Load { busy: 0, fill: 95 },
            ..Standing::default()
        });
        assert_eq!(Scaling::default().load(NodeId(1), &bench.placement, &bench.view).fill, 3 * 95);
    }

    #[test]
    fn a_member_that_is_fetching_data_disturbs_the_cluster() {
        let mut bench = Bench::new(3);
        let load = |bench: &Bench| Scaling::default().load(NodeId(1), &bench.placement, &bench.view);
        assert!(!load(&bench).is_disturbed);
        bench.view.publish(Standing { transfer: Some(Default::default()), ..Standing::default() });
        assert!(load(&bench).is_disturbed);
    }
}
