//! [`Scaling`]: adjusts the number of members to match the [load](crate::member::load).
//!
//! The store does not provision machines. Every node reports the target number of members so that an autoscaler can act
//! on it. In addition, nodes that are already running with `join = "spare"` join and leave automatically.

use alloc::collections::BTreeSet;

use crate::base::id::NodeId;
use crate::member::gossip::{Join, Standing};
use crate::member::load::{ClusterLoad, LoadMeter, Trend};
use crate::member::view::ClusterView;
use crate::node::cluster::plan::{Order, Orders};
use crate::node::config::Config;
use crate::node::input::Env;
use crate::ring::layout::{LayoutId, Member};
use crate::ring::placement::Placement;

#[derive(Clone, Debug, Default, Hash)]
pub struct Scaling {
    meter: LoadMeter,
    trend: Trend,
    /// The ID of the layout evaluated in the last round, and the target number of members for its successor.
    wanted: (LayoutId, usize),
}

impl Scaling {
    /// Publishes the load on node `me` and evaluates the cluster-wide load. Call this method in every gossip round.
    pub fn round(
        &mut self,
        me: NodeId,
        placement: &Placement,
        view: &mut ClusterView,
        config: &Config,
        env: &Env,
    ) {
        view.publish(Standing { load: self.meter.measure(env.usage, env.now.mono), ..view.own_standing() });
        let load = cluster_load(me, placement, view);
        self.wanted =
            (placement.id(), self.trend.follow(load, config.grow_after, config.shrink_after, env.now.mono));
    }

    /// Returns the target number of members, which is never less than the number of replicas per key.
    pub fn wanted(&self, placement: &Placement) -> usize {
        let (layout, (judged, wanted)) = (placement.layout(), self.wanted);
        usize::from(layout.n).max(if judged == layout.id() { wanted } else { layout.members().len() })
    }

    /// Returns the orders that add or remove spares to move the cluster towards its target size.
    pub fn orders(&self, placement: &Placement, view: &ClusterView) -> Orders {
        let (members, wanted) = (placement.layout().members(), self.wanted(placement));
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
        });
        let nodes = idle.take(wanted - members.len()).map(|node| (node, Order::Join)).collect();
        Orders { nodes, ..Orders::default() }
    }
}

/// Returns the cluster's load as seen by node `me`.
pub fn cluster_load(me: NodeId, placement: &Placement, view: &ClusterView) -> ClusterLoad {
    let layout = placement.layout();
    let mut total = ClusterLoad {
        members: layout.members().len(),
        is_disturbed: placement.history().is_changing(),
        has_hints: !view.keepers().is_empty(),
        ..ClusterLoad::default()
    };
    let mut zones = BTreeSet::new();
    for Member { node, site, .. } in layout.members() {
        let Standing { load, transfer, .. } = view.standing(*node);
        total.busy += usize::from(load.busy);
        total.fill += usize::from(load.fill);
        total.is_disturbed |= transfer.is_some() || *node != me && !view.usable(*node);
        zones.insert(&site.zone);
    }
    ClusterLoad { least: zones.len().max(layout.n.into()), ..total }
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
