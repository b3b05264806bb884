//! Faults and their effects. The [`handlers`](crate::sim::world::handlers) inject and heal them.
//!
//! A fault is *effective* if it changed something: for example, a partition dropped a frame, a crash hit a running
//! node, or a pause delayed an input. If a declared fault has no effect, the run does not test what it was meant to
//! test, so the verdict is `vacuous`.

mod aim;
mod kind;

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::id::Zone;
use crate::base::time::{Duration, Instant};
pub use aim::Aim;
pub use kind::FaultKind;

use crate::sim::world::clock::{ClockFault, Which};
use crate::sim::world::disk::mixture::Mixture;
use crate::sim::world::disk::{Damage, DiskFault, Files, Unsynced};
use crate::sim::world::impair::Impairment;
use crate::sim::world::link_sets::{links_between, sides};
use crate::sim::world::network::{Flap, LinkFault};

/// The maximum number of joining or leaving nodes that a report lists by name.
const NAMED_MAX: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Fault {
    pub at: Instant,
    /// The duration of the fault, or of the downtime that it causes. If unset, the fault lasts until the clients stop.
    pub lasts: Option<Duration>,
    pub action: Action,
    /// Whether this fault was drawn from the seed (by a fault rate, swarm testing or the adversary). All other faults
    /// are declared in the scenario.
    pub drawn: bool,
    /// The kind of target that the adversary is looking for, or `None` if the adversary did not create this fault.
    /// Until a targeted fault starts, the target in `action` is meaningless.
    pub aim: Option<Aim>,
}

/// The point in a node's execution at which a crash occurs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Moment {
    /// Just before a sync of pending data completes. A crash at this moment exposes premature acknowledgements.
    #[default]
    Sync,
    /// Between two steps of the node.
    Event,
    /// Within a step or a job slice, between two disk operations.
    Disk,
    /// Between two slices of a job.
    Job,
    /// Immediately.
    Now,
}

/// What a fault does. Nodes are numbered from 0.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Cuts links, each given as (from, to).
    Partition { links: Vec<(usize, usize)>, sides: String, flap: Option<Flap> },
    /// Degrades links. If `only` lists any frame types, other frames pass unaffected.
    Link { links: Vec<(usize, usize)>, ends: String, only: Vec<&'static str>, what: LinkFault },
    /// A node crashes. `lose` determines what happens to its unsynced data.
    Crash { node: usize, lose: Unsynced, on: Moment },
    /// A crashed or stopped node restarts from its own disk.
    Restart { node: usize },
    /// Degrades a host with the given impairment.
    Host { node: usize, what: Impairment },
    /// Injects a clock fault.
    Clock { node: usize, which: Which, what: ClockFault },
    /// Makes disk operations fail temporarily. The data is unaffected.
    Disk { node: usize, what: DiskFault },
    /// Corrupts data on disk.
    Damage { node: usize, what: Damage, files: Files },
    /// Two nodes crash and restart with each other's disks.
    Swap { nodes: (usize, usize) },
    /// A node crashes and restarts with an empty disk.
    Wipe { node: usize },
    /// A node crashes and restarts with a copy of its disk taken `age` earlier, or with a mixture of files.
    Restore { node: usize, age: Duration, mixture: Option<Mixture> },
    /// A node shuts down cleanly, as in the real runtime, and its process exits.
    Stop { node: usize },
    /// An operator removes a node from the cluster. The node's process keeps running.
    Leave { node: usize },
    /// An operator changes the replication factor.
    Replicas { n: u8 },
    /// An operator tells a node to roll back the layout change in progress, once each new replica has fetched `percent`
    /// percent of its data.
    Abort { node: usize, percent: u8 },
    /// An operator tells a node to continue without the missing members, even though they form a majority.
    Force { node: usize },
    /// A node crashes, and a node with an empty disk and a new identity starts at its address. With `force`, the
    /// operator forces a layout if the members then lack a majority.
    Replace { node: usize, force: bool },
    /// An operator edits a node's configuration. The edit takes effect when the node next starts.
    Configure { node: usize, zone: Option<Zone>, capacity: Option<u16> },
    /// An operator tells a member to make several edits in one layout change.
    Commit { node: usize, join: Vec<usize>, leave: Vec<usize>, n: Option<u8> },
}

impl Action {
    pub fn kind(&self) -> FaultKind {
        match self {
            Action::Partition { .. } => FaultKind::Partition,
            Action::Link { what, .. } => what.kind(),
            Action::Crash { .. } => FaultKind::Crash,
            Action::Restart { .. } => FaultKind::Restart,
            Action::Host { what, .. } => what.kind(),
            Action::Clock { .. } => FaultKind::Clock,
            Action::Disk { what, .. } => what.kind(),
            Action::Damage { what, .. } => what.kind(),
            Action::Swap { .. } => FaultKind::Swap,
            Action::Wipe { .. } => FaultKind::Wipe,
            Action::Restore { .. } => FaultKind::Restore,
            Action::Stop { .. } => FaultKind::Stop,
            Action::Leave { .. } => FaultKind::Leave,
            Action::Replicas { .. } => FaultKind::Replicas,
            Action::Abort { .. } => FaultKind::Abort,
            Action::Force { .. } => FaultKind::Force,
            Action::Replace { .. } => FaultKind::Replace,
            Action::Configure { .. } => FaultKind::Configure,
            Action::Commit { .. } => FaultKind::Commit,
        }
    }

    /// Returns the nodes that this action orders to join the cluster.
    pub fn joiners(&self) -> &[usize] {
        if let Action::Commit { join, .. } = self { join } else { &[] }
    }

    /// Returns the nodes that this action orders to leave the cluster.
    pub fn leavers(&self) -> &[usize] {
        match self {
            Action::Leave { node } => core::slice::from_ref(node),
            Action::Commit { leave, .. } => leave,
            _ => &[],
        }
    }

    /// Returns the replication factor that this action orders.
    pub fn replicas(&self) -> Option<u8> {
        match *self {
            Action::Replicas { n } => Some(n),
            Action::Commit { n, .. } => n,
            _ => None,
        }
    }

    /// Returns the hosts that this action targets. Link faults and cluster-wide changes target none.
    pub fn hosts(&self) -> [Option<usize>; 2] {
        match self {
            Action::Partition { .. } | Action::Link { .. } | Action::Replicas { .. } => [None; 2],
            Action::Swap { nodes: (one, other) } => [Some(*one), Some(*other)],
            Action::Crash { node, .. }
            | Action::Restart { node }
            | Action::Host { node, .. }
            | Action::Clock { node, .. }
            | Action::Disk { node, .. }
            | Action::Damage { node, .. }
            | Action::Wipe { node }
            | Action::Restore { node, .. }
            | Action::Stop { node }
            | Action::Abort { node, .. }
            | Action::Force { node }
            | Action::Replace { node, .. }
            | Action::Configure { node, .. }
            | Action::Commit { node, .. }
            | Action::Leave { node } => [Some(*node), None],
        }
    }

    /// Directs the action at one node: a partition isolates the node, and a crash cuts its power immediately.
    pub fn aim_at(&mut self, target: usize, nodes: usize) {
        match self {
            Action::Partition { links, sides: ends, .. } => {
                let group = [std::vec![target]];
                *links = links_between(&group, nodes, false, false);
                *ends = sides(&group, nodes, false, false);
            }
            Action::Crash { node, lose, on } => {
                (*node, *on) = (target, Moment::Now);
                // Killing only the process would lose no data, so cut the power instead.
                *lose = if *lose == Unsynced::Kept { Unsynced::Lost } else { *lose };
            }
            Action::Restart { node }
            | Action::Host { node, .. }
            | Action::Clock { node, .. }
            | Action::Disk { node, .. }
            | Action::Damage { node, .. }
            | Action::Wipe { node }
            | Action::Restore { node, .. }
            | Action::Stop { node }
            | Action::Abort { node, .. }
            | Action::Force { node }
            | Action::Replace { node, .. }
            | Action::Configure { node, .. }
            | Action::Commit { node, .. }
            | Action::Leave { node } => *node = target,
            Action::Link { .. } | Action::Swap { .. } | Action::Replicas { .. } => {}
        }
    }

    /// Returns the nodes or links involved, for the timeline.
    pub fn whom(&self) -> String {
        match (self, self.hosts()) {
            (Action::Link { ends, only, .. }, _) if !only.is_empty() => {
                format!("{ends} ({})", only.join(", "))
            }
            (Action::Partition { sides: ends, .. } | Action::Link { ends, .. }, _) => ends.clone(),
            (Action::Replicas { n }, _) => format!("N={n}"),
            (Action::Restore { node, mixture: Some(_), .. }, _) => format!("n{} (some files)", node + 1),
            (Action::Configure { node, zone, capacity }, _) => {
                let zone = zone.as_ref().map_or_default(|zone| format!(" zone={zone}"));
                let capacity = capacity.map_or_default(|capacity| format!(" capacity={capacity}"));
                format!("n{}{zone}{capacity}", node + 1)
            }
            (Action::Commit { node, join, leave, n }, _) => {
                let signed = |sign: char, nodes: &[usize]| match nodes.len() {
                    ..=NAMED_MAX => nodes.iter().map(|node| format!(" {sign}n{}", node + 1)).collect(),
                    count => format!(" {sign}{count} nodes"),
                };
                let n = n.map_or_default(|n| format!(" N={n}"));
                format!("at n{}{}{}{n}", node + 1, signed('+', join), signed('-', leave))
            }
            (_, [Some(one), Some(other)]) => format!("n{} and n{}", one + 1, other + 1),
            (_, [one, _]) => one.map_or_default(|node| format!("n{}", node + 1)),
        }
    }

    /// Returns whether `node` may look unhealthy to other nodes because of this fault. A link fault may affect every
    /// node, because it can delay information bound for any of them.
    fn disturbs(&self, node: usize) -> bool {
        matches!(self, Action::Partition { .. } | Action::Link { .. }) || self.hosts().contains(&Some(node))
    }

    /// Returns whether the judge audits earlier promises before this fault starts. Always true for a fault that may
    /// change data on disk. Such faults include read errors, because a node replaces data that it cannot read, and
    /// hints have no replicas. Also true for a stop, which makes everything durable and would mask a premature promise.
    pub fn changes_disks(&self) -> bool {
        !matches!(
            self,
            Action::Link { .. }
                | Action::Host { .. }
                | Action::Clock { .. }
                | Action::Disk { what: DiskFault::Full { .. }, .. }
                | Action::Leave { .. }
                | Action::Abort { .. }
                | Action::Force { .. }
                | Action::Configure { .. }
                | Action::Commit { .. }
                | Action::Replicas { .. }
        )
    }

    /// Returns whether anything needs to be undone when the fault ends. False for a crash or a stop: the node's restart
    /// is scheduled separately, once the node is down.
    pub fn ends(&self) -> bool {
        match self {
            Action::Crash { .. }
            | Action::Stop { .. }
            | Action::Restart { .. }
            | Action::Damage { .. }
            | Action::Leave { .. }
            | Action::Abort { .. }
            | Action::Force { .. }
            | Action::Configure { .. }
            | Action::Commit { .. }
            | Action::Replicas { .. } => false,
            Action::Clock { what, .. } => !matches!(what, ClockFault::Jump(_)),
            _ => true,
        }
    }
}

/// The effect of one fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Effect {
    pub began: Option<Instant>,
    pub ended: Option<Instant>,
    /// The boot of the fault's first host when the fault began.
    pub boot: u32,
    /// When the operator last delivered this fault's order.
    pub ordered: Option<Instant>,
    pub effective: bool,
    /// Whether the fault was refused, usually because the judge found that it would destroy too much data.
    pub refused: bool,
    /// The size of the effect in a fault-specific unit, such as frames dropped or bytes lost.
    pub amount: u64,
}

/// Returns the start and end times of each fault that has started. An active fault is treated as ending at `now`.
pub fn spans(faults: &[Fault], effects: &[Effect], now: Instant) -> impl Iterator<Item = (Instant, Instant)> {
    faults.iter().zip(effects).filter_map(move |(fault, effect)| span(fault, effect, now))
}

/// Returns the time at which a fault last disturbed `node`: `now` if one is still active, or zero if there has been
/// none.
pub fn disturbed(faults: &[Fault], effects: &[Effect], node: usize, now: Instant) -> Instant {
    let disturbing = faults.iter().zip(effects).filter(|(fault, _)| fault.action.disturbs(node));
    let spans = disturbing.filter_map(|(fault, effect)| span(fault, effect, now));
    spans.map(|(_, ended)| ended).max().unwrap_or_default()
}

/// Returns the start of `node`'s current impairment, or `now` if it is healthy. An impaired node may lag behind events.
/// Successive faults on the node count as one impairment if the gaps between them are at most `close`. The last fault
/// counts only if it ended at most `close` before `now`.
pub fn ill_since(
    faults: &[Fault],
    effects: &[Effect],
    node: usize,
    close: Duration,
    now: Instant,
) -> Instant {
    let own = faults.iter().zip(effects).filter(|(fault, _)| fault.action.hosts().contains(&Some(node)));
    let mut spans: Vec<_> = own.filter_map(|(fault, effect)| span(fault, effect, now)).collect();
    spans.sort_unstable_by_key(|(_, ended)| core::cmp::Reverse(*ended));
    spans.into_iter().fold(
        now,
        |since, (began, ended)| {
            if since.since(ended) <= close { since.min(began) } else { since }
        },
    )
}

/// Returns the start and end times of a fault. An active fault is treated as ending at `now`.
fn span(fault: &Fault, effect: &Effect, now: Instant) -> Option<(Instant, Instant)> {
    let began = effect.began?;
    Some((began, effect.ended.unwrap_or(if fault.action.ends() { now } else { began })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_disturbed_by_its_own_faults_and_by_link_faults() {
        let fault = |action| Fault { at: Instant(3), lasts: None, action, drawn: false, aim: None };
        let links = Action::Partition { links: Vec::new(), sides: String::new(), flap: None };
        let faults = [fault(Action::Host { node: 1, what: Impairment::Pause }), fault(links)];
        let mut effects = [Effect::default(); 2];
        let disturbed =
            |effects: &[Effect]| [0, 1].map(|node| disturbed(&faults, effects, node, Instant(9)).0);
        assert_eq!(disturbed(&effects), [0, 0]);
        effects[0].began = Some(Instant(3));
        assert_eq!(disturbed(&effects), [0, 9]);
        effects[0].ended = Some(Instant(5));
        assert_eq!(disturbed(&effects), [0, 5]);
        effects[1].began = Some(Instant(6));
        assert_eq!(disturbed(&effects), [9, 9]);
    }

    #[test]
    fn faults_in_quick_succession_count_as_one_impairment() {
        let pause = |node| Fault {
            at: Instant(0),
            lasts: None,
            action: Action::Host { node, what: Impairment::Pause },
            drawn: false,
            aim: None,
        };
        let faults = [pause(0), pause(1), pause(0), pause(0)];
        let effect = |(began, ended): (u64, Option<u64>)| Effect {
            began: Some(Instant(began)),
            ended: ended.map(Instant),
            ..Effect::default()
        };
        let ill = |spans: [(u64, Option<u64>); 4], now| {
            ill_since(&faults, &spans.map(effect), 0, Duration(5), Instant(now)).0
        };
        let spans = [(10, Some(20)), (1, Some(100)), (40, Some(50)), (54, Some(60))];
        assert_eq!(
            ill(spans, 65),
            40,
            "only the last two faults should count: the first is too old, and the second hit another node"
        );
        assert_eq!(ill(spans, 66), 66, "the node should have had time to catch up");
        assert_eq!(
            ill([(10, Some(20)), (1, None), (40, None), (54, Some(60))], 90),
            40,
            "the node should still be impaired"
        );
    }
}
