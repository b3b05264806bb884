//! [`Stages`]: checks that a node completes a stage of a sweep only after all participants have reported the previous
//! one. A node that runs ahead loses data only if a hint is in flight at that very moment.

use std::format;

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::member::gossip::{News, SweepProgress};
use crate::ring::placement::Placement;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::world::fault::FaultKind;
use crate::sim::world::host::host_of;

const NAMES: [&str; 4] = ["numbered", "delivered", "compared", "known"];
/// How long a sweep must wait for a silent leaver, less a margin for clock drift.
const AWAITED: Duration = Duration::from_secs(3_000);

#[derive(Clone, Debug, Default, Hash)]
pub struct Stages {
    /// The highest floor that any node has reported. Other nodes may take it over without going through the stages.
    swept: u32,
    reports: SortedMap<NodeId, Reports>,
    /// What the node on each host has done since it started.
    sweepers: SortedMap<usize, Sweeper>,
}

/// The most that a node has ever claimed in its gossip.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Reports {
    stages: [u32; 4],
    /// The newest layout version under which the node has had no hints.
    hintless: u32,
}

#[derive(Clone, Debug, Default, Hash)]
struct Sweeper {
    placement: Option<Placement>,
    /// The node's last report under this placement.
    stages: Option<[u32; 4]>,
    /// The members that the node has seen leave in good order, each with the layout version and the time.
    leavers: SortedMap<NodeId, (u32, Instant)>,
}

impl Stages {
    pub fn started(&mut self, host: usize) {
        self.sweepers.remove(&host);
    }

    /// Records that the node on `host` has begun to use `placement`.
    pub fn adopted(&mut self, host: usize, placement: Option<&Placement>, now: Instant) {
        let sweeper = self.sweepers.entry(host).or_default();
        let before = core::mem::replace(&mut sweeper.placement, placement.cloned());
        sweeper.stages = None;
        let Some((before, after)) = before.zip(placement) else { return };
        // An outsider learns of the leavers when it joins.
        let is_informed = before.history().nodes().into_iter().any(|node| host_of(node) == Some(host));
        for node in
            before.layout().nodes().filter(|&node| is_informed && after.layout().member(node).is_none())
        {
            sweeper.leavers.insert(node, (after.id().version, now));
        }
        let layouts = || before.history().layouts().iter().chain(after.history().layouts());
        sweeper.leavers.retain(|&node, _| !layouts().any(|layout| layout.is_lost(node)));
    }

    /// Returns the leavers that may still have hints, and for which the node's sweeps must therefore wait.
    fn leavers(&self, node: &Subject) -> impl Iterator<Item = NodeId> {
        let leavers = self.sweepers.get(&node.host).into_iter().flat_map(|sweeper| &sweeper.leavers);
        leavers.filter_map(move |(&leaver, &(version, left))| {
            let may_have_hints = self.reports.get(&leaver).is_none_or(|reports| reports.hintless < version);
            (may_have_hints && node.world.now().since(left) < AWAITED && !node.may_suffer(FaultKind::Clock))
                .then_some(leaver)
        })
    }

    /// Checks that a node that has just adopted a layout is prepared for the next sweep.
    pub fn moved(&self, node: &Subject) -> Option<Finding> {
        let placement = node
            .node
            .placement()
            .filter(|_| node.has_lost_nothing() && !node.world.scenario().may_force())?;
        let SweepProgress { compared, known, .. } = node.node.sweep();
        let is_dropped = |&leaver: &NodeId| {
            leaver != node.node.id()
                && placement.layout().member(leaver).is_none()
                && !node.node.awaited_leavers().contains(&leaver)
        };
        let deed = if compared > known && placement.history().is_changing() {
            format!("still counted series {compared} as compared after the replicas had changed")
        } else {
            format!("did not await the hints of {}, which has left", self.leavers(node).find(is_dropped)?)
        };
        Some(node.finding("sweep-ran-ahead", None, &deed))
    }

    /// Checks what the node on `host` says of itself.
    pub fn gossiped(&mut self, host: usize, news: &News, node: Option<&Subject>) -> Option<Finding> {
        let SweepProgress { numbered, delivered, compared, known } = news.standing.sweep;
        let stages = [numbered, delivered, compared, known];
        let swept = self.swept;
        self.swept = swept.max(known);
        let reports = self.reports.entry(news.card.node).or_default();
        reports.stages = core::array::from_fn(|stage| reports.stages[stage].max(stages[stage]));
        if news.keeps_for.is_empty() {
            reports.hintless = reports.hintless.max(news.standing.whole.version);
        }
        let sweeper = self.sweepers.get_mut(&host)?;
        // Just after a start, a node has not published its floor yet.
        let before = sweeper.stages.replace(stages).filter(|&before| before != [0; 4])?;
        let stage = (1..NAMES.len()).rfind(|&stage| stages[stage] > before[stage].max(swept))?;
        let node = node.filter(|node| node.has_lost_nothing() && !node.world.scenario().may_force())?;
        let placement = node.node.placement().filter(|&it| sweeper.placement.as_ref() == Some(it))?;
        let reports = |other| self.reports.get(&other).copied().unwrap_or_default();
        let mut participants = placement.layout().nodes().chain(self.leavers(node));
        let is_behind =
            |&other: &NodeId| other != news.card.node && reports(other).stages[stage - 1] < stages[stage];
        let behind = participants.find(is_behind).filter(|_| !placement.history().is_changing())?;
        let deed = format!(
            "reported series {} as {}, but {behind} had never reported it as {}",
            stages[stage],
            NAMES[stage],
            NAMES[stage - 1]
        );
        Some(node.finding("sweep-ran-ahead", None, &deed).on([behind]))
    }
}
