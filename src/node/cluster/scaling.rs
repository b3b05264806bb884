//! [`Scaling`]: adjusts the number of members to match the [load](crate::member::load).
//!
//! The store does not provision machines. Every node reports the target number of members so that an autoscaler can act
//! on it. In addition, nodes that are already running with `join = "spare"` join and leave automatically.

use alloc::collections::BTreeSet;

use crate::base::id::{NodeId, Slot};
use crate::base::time::{Duration, Instant, WallTime};
use crate::member::gossip::{Join, Standing};
use crate::member::load::{ClusterLoad, Trend};
use crate::member::meter::LoadMeter;
use crate::member::notices::{Notices, Terms};
use crate::member::view::ClusterView;
use crate::node::cluster::plan::{Order, Orders};
use crate::node::config::Config;
use crate::node::fact::Fact;
use crate::node::input::Env;
use crate::node::message::Message;
use crate::ring::layout::{LayoutId, Member};
use crate::ring::placement::Placement;

/// The number of gossip rounds that a member waits, per live member ahead of it, before proposing a resize.
const TURN: usize = 3;
/// The number of gossip rounds for which a slot counts as hot: enough for the notice to reach a thousand nodes.
const HOT_ROUNDS: u64 = 20;

#[derive(Clone, Debug, Default, Hash)]
pub struct Scaling {
    trend: Trend,
    last_round: Instant,
    /// The ID of the layout evaluated in the last round, and the target number of members for its successor.
    wanted: (LayoutId, usize),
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
    /// Publishes the load on node `me` and evaluates the cluster-wide load. Call this method in every gossip round.
    pub fn round(
        &mut self,
        me: NodeId,
        placement: &Placement,
        view: &mut ClusterView,
        meter: &mut LoadMeter,
        config: &Config,
        env: &mut Env,
    ) {
        let (own, terms) = (meter.measure(env.usage, env.now.mono), terms(config, env.now.wall));
        view.publish(Standing { load: own, ..view.own_standing() });
        self.notices.expire(terms);
        if core::mem::take(&mut self.is_overruled) {
            self.notices.pause(terms);
        }
        let hot = meter.slots.conclude().filter(|&slot| own.is_high() && placement.owns(me, slot));
        if hot.is_some_and(|slot| self.notices.report(slot, terms)) {
            env.out.facts.push(Fact::SlotHot);
        }
        self.pause_left = self.notices.pause_left(env.now.wall);
        // A node that was suspended does not know whether the load has lasted.
        let pause = env.now.mono.since(core::mem::replace(&mut self.last_round, env.now.mono));
        if self.wanted.0 != placement.id() || pause > config.suspect_after {
            (self.trend, self.waited) = (Trend::default(), 0);
        }
        let load = self.load(me, placement, view);
        env.out.facts.extend(self.reverses(load.members).then_some(Fact::ResizeReversed));
        self.wanted =
            (placement.id(), self.trend.follow(load, config.grow_after, config.shrink_after, env.now.mono));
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

    pub fn hear(&mut self, notices: &Notices, config: &Config, env: &Env) {
        self.notices.merge(notices, terms(config, env.now.wall));
    }

    /// Returns the target number of members, which is never less than the number of replicas per key.
    pub fn wanted(&self, placement: &Placement) -> usize {
        self.for_load(placement).max(placement.layout().n.into())
    }

    /// Returns the number of members that the load alone calls for.
    fn for_load(&self, placement: &Placement) -> usize {
        let (judged, wanted) = self.wanted;
        if judged == placement.id() { wanted } else { placement.layout().members().len() }
    }

    /// Returns the orders that member `me` should propose in this round. The first live member proposes at once. The
    /// others follow one by one, in case that member cannot or will not.
    pub fn due(&mut self, me: NodeId, placement: &Placement, view: &ClusterView) -> Orders {
        let orders = self.orders(placement, view);
        self.waited = if orders.nodes.is_empty() { 0 } else { self.waited + 1 };
        let before =
            placement.layout().nodes().take_while(|&node| node != me).filter(|&node| view.usable(node));
        if self.waited > 0 && self.waited > TURN * before.count() { orders } else { Orders::default() }
    }

    /// Returns the orders that add or remove spares to move the cluster towards its target size.
    fn orders(&self, placement: &Placement, view: &ClusterView) -> Orders {
        let (members, wanted) = (placement.layout().members(), self.wanted(placement));
        // While data is moving, the load calls for more members only if the disks are almost full.
        let must_wait = placement.history().is_changing() && self.for_load(placement) <= members.len();
        if wanted == members.len() || must_wait {
            return Orders::default();
        }
        let is_spare = |node| view.standing(node).join == Join::Spare;
        if wanted < members.len() {
            let in_zone =
                |member: &Member| members.iter().filter(|other| other.site.zone == member.site.zone).count();
            // Members that share a host count as one replica, so having N members does not guarantee N replicas.
            let has_room = placement.layout().hosts() > placement.layout().n.into();
            let spares = members.iter().filter(|member| has_room && is_spare(member.node));
            let leaver =
                spares.map(|member| (in_zone(member), member.node)).filter(|&(peers, _)| peers > 1).max();
            return leaver.map(|(_, node)| Orders::of(node, Order::Leave)).unwrap_or_default();
        }
        let idle = view.members().into_iter().map(|(card, _)| card.node).filter(|&node| {
            is_spare(node)
                && view.usable(node)
                && placement.member(node).is_none()
                && !view.standing(node).has_old_data
                // A spare that cannot store the layout must not keep the others waiting.
                && view.standing(node).whole == placement.id()
        });
        let nodes = idle.take(wanted - members.len()).map(|node| (node, Order::Join)).collect();
        Orders { nodes, ..Orders::default() }
    }

    /// Returns the cluster's load as seen by node `me`.
    pub fn load(&self, me: NodeId, placement: &Placement, view: &ClusterView) -> ClusterLoad {
        let layout = placement.layout();
        let mut total = ClusterLoad {
            members: layout.members().len(),
            is_disturbed: placement.history().is_changing(),
            // A former member that is down never reports that its hints are gone.
            has_hints: view.keepers().all().any(|node| !view.is_down(node) || layout.member(node).is_some()),
            is_paused: self.pause_left > Duration::ZERO,
            ..ClusterLoad::default()
        };
        let mut zones = BTreeSet::new();
        for Member { node, site, .. } in layout.members() {
            let Standing { load, transfer, .. } = view.standing(*node);
            total.busy += usize::from(load.busy);
            total.fill += usize::from(load.fill);
            if self.hot_slots().any(|slot| placement.owns(*node, slot)) {
                total.hot += load.excess();
            }
            total.is_disturbed |= transfer.is_some() || *node != me && !view.usable(*node);
            zones.insert(&site.zone);
        }
        ClusterLoad { least: zones.len().max(layout.n.into()), ..total }
    }
}

fn terms(config: &Config, now: WallTime) -> Terms {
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
    use crate::base::id::Zone;
    use crate::member::gossip::{Gossip, News};
    use crate::node::testing::{Bench, card};
    use crate::ring::layout::Layout;
    use alloc::vec::Vec;

    /// Returns the orders that shrink a cluster with three zones: nodes 1 to 3, nodes 4 and 5, and node 6.
    fn shrink(spares: &[u64]) -> Orders {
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
        Scaling { wanted: (layout, 5), ..Scaling::default() }.orders(&placement, &bench.view)
    }

    #[test]
    fn shrinking_removes_a_spare_from_the_largest_zone_and_never_empties_a_zone() {
        assert_eq!(shrink(&[2, 5, 6]), Orders::of(NodeId(2), Order::Leave));
        assert_eq!(shrink(&[5, 6]), Orders::of(NodeId(5), Order::Leave));
        assert_eq!(shrink(&[6]), Orders::default());
    }
}
