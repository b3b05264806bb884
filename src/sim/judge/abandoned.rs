//! [`Abandoned`]: the acknowledged writes that a cluster gives up when it declares a member lost.
//!
//! A member that is removed while it is away keeps its data, but the cluster never merges it. The judge accepts the
//! loss of a write only if the disks of such members hold as many copies as the acknowledgement counted, and no other
//! disk holds one. In practice, the write was acknowledged at W = 1, either just before the removal or by a member that
//! had not yet learned of it.
//!
//! The hints of a node that is declared lost before its join has ended are no excuse, because the sweeps
//! [wait for them](crate::node::repair::leavers).

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::rng::Ppm;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::causal::clock::Clock;
use crate::causal::dot::Dot;
use crate::ring::history::History;
use crate::ring::layout::LayoutId;
use crate::ring::placement::Placement;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::ghost::Version;
use crate::sim::judge::remains::{self, Remains};
use crate::sim::judge::stable::disk_of;
use crate::sim::world::World;
use crate::sim::world::fault::FaultKind;

/// The highest frame loss at which a healthy node cannot seem to be down.
const LOSS_MAX: Ppm = Ppm(10_000);

#[derive(Clone, Debug, Default, Hash)]
pub struct Abandoned {
    /// The layouts that any node has adopted.
    layouts: SortedSet<LayoutId>,
    /// The history with the newest of those layouts.
    latest: Option<History>,
    /// The layouts that have been the oldest in force on any node.
    oldest: SortedSet<LayoutId>,
    /// The members of those layouts: the nodes whose joins have ended.
    joined: SortedSet<NodeId>,
    /// The nodes that have been declared lost and not admitted again.
    nodes: SortedSet<NodeId>,
    /// The acknowledged writes, each with the number of copies that its acknowledgement counted.
    writes: Vec<(Version, u8)>,
}

/// Reports a founder that `placement` declares lost although nothing but an operator has disturbed the cluster. The
/// declaration would excuse the loss of its writes.
pub fn unjustified(placement: &Placement, world: &World) -> Option<Finding> {
    use FaultKind::{Abort, Commit, Configure, Leave, Replicas, Restart};
    let founders = &world.hosts()[..world.scenario().founders];
    let is_running = |node: &&NodeId| founders.iter().any(|host| host.is_up() && host.id() == **node);
    let &node = placement.layout().lost().iter().find(is_running)?;
    let mut begun = world.faults().iter().zip(world.effects()).filter(|(_, effect)| effect.began.is_some());
    let is_quiet = begun.all(|(fault, _)| {
        [Abort, Commit, Configure, Leave, Replicas, Restart].contains(&fault.action.kind())
    });
    let is_reliable = world.scenario().network.loss <= LOSS_MAX;
    let text =
        || format!("{node} was declared lost at {}, although it has never been disturbed", world.now());
    (is_quiet && is_reliable && !world.have_faults_ended())
        .then(|| Finding::new("healthy-given-up", text()).on([node]).at(world.now()))
}

impl Abandoned {
    /// Records that a node has adopted `history`. Returns the versions that the cluster thereby gives up.
    pub fn adopted(&mut self, history: &History, world: &World) -> Vec<Version> {
        let (oldest, layout) = (&history.layouts()[0], history.newest());
        if self.oldest.insert(oldest.id()) {
            self.joined.extend(oldest.nodes());
        }
        if !self.layouts.insert(layout.id()) {
            return Vec::new();
        }
        self.nodes.retain(|&node| layout.member(node).is_none());
        let before = self.nodes.len();
        self.nodes.extend(layout.lost());
        if let Some(latest) = self.latest.take_if(|latest| layout.id().is_newer_than(latest.id()))
            && history.is_forced_since(&latest)
        {
            // The forcing node cannot list the nodes that have joined on the other side.
            self.nodes.extend(latest.newest().nodes().filter(|node| !history.nodes().contains(node)));
        }
        self.latest.get_or_insert_with(|| history.clone());
        if self.nodes.len() > before { self.given_up(&self.writes, world) } else { Vec::new() }
    }

    /// Records an acknowledgement. Returns the version if the cluster has already given up all its copies.
    pub fn acknowledged(&mut self, version: Version, copies: u8, world: &World) -> Vec<Version> {
        let is_late = self.nodes.contains(&version.1.actor.node);
        self.writes.push((version, copies.max(1)));
        if is_late { self.given_up(&self.writes[self.writes.len() - 1..], world) } else { Vec::new() }
    }

    fn given_up(&self, writes: &[(Version, u8)], world: &World) -> Vec<Version> {
        let hosts = world.hosts();
        let (gone, others): (Vec<usize>, Vec<usize>) =
            (0..hosts.len()).partition(|&host| self.nodes.contains(&hosts[host].id()));
        let mut opened = SortedMap::new();
        let mut evidence = |host: usize, version: &Version| {
            let open = || Holdings::of(host, gone.contains(&host), world);
            let with_hints = !gone.contains(&host) || self.joined.contains(&hosts[host].id());
            opened
                .entry(host)
                .or_insert_with(open)
                .as_mut()
                .and_then(|disk| disk.evidence(version, with_hints))
        };
        let lost = writes.iter().filter(|(version, copies)| {
            // A floor is all that remains of a delete that the lost nodes have swept among themselves.
            let mut is_only_on_lost = |least| {
                let mut has = |&host: &usize| evidence(host, version) >= Some(least);
                gone.iter().filter(|host| has(host)).count() >= usize::from(*copies)
                    && !others.iter().any(has)
            };
            gone.len() >= usize::from(*copies)
                && (is_only_on_lost(Evidence::Copy) || is_only_on_lost(Evidence::Floor))
        });
        lost.map(|(version, _)| version.clone()).collect()
    }
}

/// What a disk shows of a write, from the weakest evidence to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    Floor,
    Copy,
}

/// The data and the hints on a disk.
struct Holdings {
    store: Remains,
    hints: SortedMap<Bytes, Vec<Clock>>,
}

impl Holdings {
    /// A member's copy protects a write only if it would survive a power failure. A lost node may have acknowledged a
    /// write before syncing it.
    fn of(host: usize, is_lost: bool, world: &World) -> Option<Holdings> {
        let host = &world.hosts()[disk_of(host, world.hosts())];
        let mut store = match is_lost {
            true => remains::after_kill(host, host.disk.clone()),
            false => remains::after_power_loss(host),
        }?;
        let mut hints: SortedMap<Bytes, Vec<Clock>> = SortedMap::new();
        store.hints().into_iter().for_each(|(_, key, clock)| hints.entry(key).or_default().push(clock));
        Some(Holdings { store, hints })
    }

    fn evidence(&mut self, (key, dot): &Version, with_hints: bool) -> Option<Evidence> {
        let held = self.store.load(key).unwrap_or_default();
        let hints = self.hints.get(key).filter(|_| with_hints);
        let mut clocks = hints.into_iter().flatten().chain([held.clock()]);
        if held.holds(*dot) || clocks.any(|clock| has_seen(clock, *dot)) {
            return Some(Evidence::Copy);
        }
        held.clock().covers(*dot).then_some(Evidence::Floor)
    }
}

/// A clock's floor also covers writes that its node has never received.
fn has_seen(clock: &Clock, dot: Dot) -> bool {
    clock.covers(dot) && dot.series() >= clock.floor()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::{Duration, Instant};
    use crate::sim::drive::simulation::Simulation;
    use crate::sim::judge::ghost::newest_placement;
    use crate::sim::scenario::Scenario;
    use std::sync::Arc;

    #[test]
    fn only_a_fault_justifies_declaring_a_running_founder_lost() {
        let pause = "fault = [{ pause = { at = '900ms', for = '10ms', node = 'n3' } }]";
        for (faults, kind) in [("", Some("healthy-given-up")), (pause, None)] {
            let text =
                format!("cluster = {{ nodes = 3, n = 2 }}\nrun.duration = '9s'\nclients.count = 1\n{faults}");
            let mut simulation =
                Simulation::new(Arc::new(Scenario::read(&text, "lost").expect("a scenario")), 1);
            simulation.run_until(Instant::ZERO + Duration::from_secs(2));
            let placement = newest_placement(&simulation.world).expect("the cluster has formed");
            assert!(unjustified(placement, &simulation.world).is_none());
            let (layout, lost) = (placement.layout(), [NodeId(3)].into());
            let next = layout.next(2, layout.members()[..2].into(), lost).expect("a valid layout");
            let history = placement.history().followed_by(next).expect("there is room");
            let next = Placement::during(&history, None).expect("a placement");
            assert_eq!(unjustified(&next, &simulation.world).map(|finding| finding.kind), kind);
        }
    }
}
