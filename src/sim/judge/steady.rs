//! [`SteadyPeriods`]: the parts of a run in which all running nodes use the same layout and no layout change is in
//! progress.
//!
//! During a layout change, a key has old and new replicas, so the replica counts in a reply do not show whether two
//! quorums overlap. Within a steady period, the checks can be as strict as in a cluster that never changes.

use std::vec::Vec;

use crate::base::id::Slot;
use crate::base::time::Instant;
use crate::ring::layout::{LayoutId, Member};
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::host::host_of;
use crate::sim::world::operation::Operation;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Period {
    pub from: Instant,
    /// The end of the period, or `None` if the period has not ended.
    pub to: Option<Instant>,
    /// The number of replicas per key.
    pub n: u8,
}

impl Period {
    /// Returns whether the operation lies entirely within this period. A pending operation is treated as ending now.
    pub fn contains(&self, operation: &Operation) -> bool {
        self.from < operation.start && self.to.is_none_or(|to| operation.end.is_some_and(|end| end < to))
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub struct SteadyPeriods {
    periods: Vec<Period>,
    /// The layout of the current period, and its number of replicas per key.
    current: Option<(LayoutId, u8)>,
}

impl SteadyPeriods {
    /// Updates the periods. Must be called whenever a node starts, stops or adopts a layout. Records nothing if the
    /// scenario has no layout changes, or if it forces a layout and thus voids the guarantees.
    pub fn follow(&mut self, world: &World) {
        if world.scenario().may_force() || !world.scenario().changes_layout() {
            return;
        }
        let placements = || world.hosts().iter().filter_map(|host| host.node.as_ref()?.placement());
        let mut layouts = placements().map(|placement| {
            let n = placement.replicas(Slot(0)).len() as u8;
            (!placement.history().is_changing()).then_some((placement.id(), n))
        });
        let common = layouts.next().flatten().filter(|first| layouts.all(|other| other == Some(*first)));
        // A member that has restarted in another zone keeps its old zone until the next layout.
        let has_moved = |member: &Member| {
            host_of(member.node).is_some_and(|host| *world.hosts()[host].site() != member.site)
        };
        let common =
            common.filter(|_| !placements().take(1).flat_map(|it| it.layout().members()).any(has_moved));
        if common != self.current {
            if let Some(last) = self.periods.last_mut() {
                last.to.get_or_insert(world.now());
            }
            self.periods.extend(common.map(|(_, n)| Period { from: world.now(), to: None, n }));
            self.current = common;
        }
    }

    pub fn all(&self) -> &[Period] {
        &self.periods
    }
}

/// Returns the period that contains the whole operation, if any.
pub fn period_of<'a>(periods: &'a [Period], operation: &Operation) -> Option<&'a Period> {
    periods.iter().rfind(|period| period.contains(operation))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Duration;
    use crate::sim::drive::simulation::Simulation;
    use crate::sim::scenario::Scenario;
    use std::sync::Arc;

    #[test]
    fn a_join_ends_one_period_and_begins_another_with_more_replicas() {
        let text = "[cluster]\nnodes = 3\nfounders = 2\n[run]\nduration = \"9s\"\n[clients]\ncount = 1\n\
                    [[fault]]\nrestart = { at = \"4s\", node = \"n3\" }\n";
        let mut simulation = Simulation::new(Arc::new(Scenario::read(text, "join").expect("a scenario")), 1);
        simulation.run_until(Instant::ZERO + Duration::from_secs(9));
        let [before, after] = simulation.judge.ghost().steady.all() else { panic!("expected two periods") };
        assert_eq!((before.n, after.n, after.to), (2, 3, None));
        assert!(before.to > Some(Instant::ZERO + Duration::from_secs(4)) && before.to < Some(after.from));
    }
}
