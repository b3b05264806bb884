//! Decides whether this node founds the cluster, and creates the first layout if it does.

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::base::rng::Stream;
use crate::base::time::{Duration, Instant};
use crate::member::gossip::{Card, FOUNDING, Join, Standing};
use crate::member::view::ClusterView;
use crate::node::cluster::seed::Seed;
use crate::node::config::Config;
use crate::node::fact::Fact;
use crate::node::input::Env;
use crate::ring::history::History;
use crate::ring::layout::{Founding, Layout, LayoutId, Member};
use crate::ring::trades;

/// The number of gossip rounds a node waits for its first seed to found the cluster.
pub const PATIENCE: u32 = 5;
/// How long a member that has lost its layout file waits for the other members before it may found a cluster. When a
/// second cluster yields, its data counts as new writes, which would double counters and resurrect deleted keys.
pub const LAYOUT_AWAITED: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, Default, Hash)]
pub struct Founder {
    /// The ID of the last layout that this node ignored, because it belonged to this node's lost disk.
    pub ignored: LayoutId,
    /// The number of consecutive gossip rounds in which this node has been the one to found the cluster.
    rounds: u32,
    /// The earliest time at which this node may found a cluster.
    earliest: Instant,
}

impl Founder {
    /// Postpones the founding by [`LAYOUT_AWAITED`].
    pub fn await_layout(&mut self, now: Instant) {
        self.earliest = now + LAYOUT_AWAITED;
    }

    /// Returns the first layout if this node is the founder and enough nodes are up. Called in every gossip round until
    /// the node hears of a layout.
    pub fn round(
        &mut self,
        me: NodeId,
        config: &Config,
        seeds: &[Seed],
        view: &mut ClusterView,
        rng: &mut Stream,
        env: &mut Env,
    ) -> Option<History> {
        if env.now.mono < self.earliest {
            return None;
        }
        let is_founder = config.seeds.first() == Some(&config.address) || self.ignored.version > 0;
        self.rounds = if is_founder || is_elected(me, seeds, view) { self.rounds + 1 } else { 0 };
        // A first seed may hang while it stores its layout. Its heartbeat gets past `PATIENCE` only after it has either
        // done so or published `FOUNDING`, because a heartbeat rises by at most two per round until then.
        let is_undecided = |node| view.heartbeat(node) <= u64::from(PATIENCE);
        let mut known = seeds.iter().filter_map(Seed::member);
        if !is_founder && (self.rounds < PATIENCE || known.any(is_undecided)) {
            return None;
        }
        let up = view
            .members()
            .into_iter()
            .filter(|(card, up)| *up && view.standing(card.node).join != Join::Spare || card.node == me);
        let members = up.map(|(card, _)| {
            let &Card { node, capacity, birth, .. } = card;
            Member::new(node, card.site.clone(), capacity, birth)
        });
        let members: Vec<Member> = members.collect();
        let mut layout = Layout::new(1, config.n, members).ok()?;
        if layout.hosts() < usize::from(config.founders) {
            if is_founder && self.rounds > PATIENCE / 2 {
                view.publish(Standing { whole: FOUNDING, ..view.own_standing() });
            }
            return None;
        }
        layout.founding = Founding { at: env.now.wall, id: (rng.next() >> 32) as u32 };
        layout.strong = config.strong.clone();
        env.out.facts.push(Fact::ClusterFounded);
        Some(History::from(trades::pinned_first(layout)))
    }
}

/// Returns whether this node should found the cluster even though it is not its own first seed. This fallback
/// applies when no node is its own first seed, for example because each node lists only the others. The node with
/// the lowest ID then founds the cluster after several gossip rounds. Every seed must be up, because a seed that
/// has gone silent may have founded a cluster in the meantime.
fn is_elected(me: NodeId, seeds: &[Seed], view: &ClusterView) -> bool {
    let mut up = view.members().into_iter().filter(|(_, up)| *up).map(|(card, _)| card.node);
    up.clone().all(|node| view.standing(node).whole != FOUNDING)
        && seeds.iter().all(|seed| seed.member().is_some_and(|node| view.usable(node)))
        && up.next() == Some(me)
}
