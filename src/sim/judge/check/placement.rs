//! Placement: the replicas of each key are on distinct hosts in as many zones as possible, both in the layout and on
//! the disks.

use std::format;
use std::vec::Vec;

use crate::base::id::{Names, NodeId, Zone};
use crate::base::site::Site;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::probe::{Key, Probe};

/// Checks that each key has `replicas` replicas and that they span enough zones. `sites` maps each node to its site.
pub fn check(replicas: usize, sites: &SortedMap<NodeId, Site>, probe: &Probe) -> Check {
    let mut findings = Findings::default();
    let there_are = sites.values().map(|site| &site.zone).collect::<SortedSet<&Zone>>().len();
    let wanted = (replicas, replicas.min(there_are));
    for (name, key) in &probe.keys {
        let layouts = key.replicas.iter().map(|nodes| ("in the layout", nodes.clone()));
        for (whose, nodes) in layouts.chain([("on disk", holders(key))]) {
            let found = spread(&nodes, sites);
            // A key that was never written is not on any disk.
            if found != wanted && !(whose == "on disk" && nodes.is_empty()) {
                findings.add(|| {
                    let text = format!(
                        "{}: the replicas {whose} are {}; distinct nodes: {} (expected {}), zones: {} (expected {})",
                        name.escape_ascii(),
                        Names(&nodes),
                        found.0,
                        wanted.0,
                        found.1,
                        wanted.1
                    );
                    Finding::new("misplaced", text).key(name).on(nodes.iter().copied())
                });
            }
        }
    }
    let looked_at = format!("{} keys, each on {} nodes in {} zones", probe.keys.len(), wanted.0, wanted.1);
    findings.conclude("placement", looked_at)
}

fn holders(key: &Key) -> Vec<NodeId> {
    let holds = key.held.iter().filter(|(_, held)| held.as_ref().is_ok_and(|held| !held.is_empty()));
    holds.map(|(node, _)| *node).collect()
}

/// Counts the distinct nodes and the zones they span. Nodes that share a host count as one.
fn spread(nodes: &[NodeId], sites: &SortedMap<NodeId, Site>) -> (usize, usize) {
    let shared = |node| sites.get(node).filter(|site| site.host.is_some());
    let distinct: SortedSet<_> = nodes.iter().map(|node| shared(node).ok_or(node)).collect();
    let zones: SortedSet<Option<&Zone>> =
        nodes.iter().map(|node| sites.get(node).map(|site| &site.zone)).collect();
    (distinct.len(), zones.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::siblings::Siblings;
    use crate::sim::judge::check::sample::{REPLICAS, Sample};
    use crate::sim::world::operation::Kind;

    fn zones(names: [&str; 4]) -> SortedMap<NodeId, Site> {
        names
            .into_iter()
            .enumerate()
            .map(|(at, name)| (NodeId(at as u64 + 1), Zone(name.into()).into()))
            .collect()
    }

    fn placed(names: [&str; 4], how: impl FnOnce(&mut Key)) -> Check {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        let mut probe = sample.probe();
        probe.keys.values_mut().for_each(|key| assert_eq!(key.held.len(), 3));
        how(probe.keys.values_mut().next().expect("one key"));
        check(3, &zones(names), &probe)
    }

    #[test]
    fn a_placement_that_spans_as_many_zones_as_possible_passes() {
        assert!(placed(["a", "b", "c", "d"], |_| ()).ok);
        assert!(placed(["a", "b", "a", "b"], |_| ()).ok);
        assert!(placed(["a", "a", "a", "a"], |_| ()).ok);
    }

    #[test]
    fn every_bad_placement_is_detected() {
        let [first, second, _] = REPLICAS;
        for (check, told) in [
            (placed(["a", "b", "b", "c"], |_| ()), "in the layout"),
            (
                placed(["a"; 4], |key| key.replicas = [[first, second, second].into()].into()),
                "distinct nodes: 2 ",
            ),
            (placed(["a"; 4], |key| key.held[2].1 = Ok(Siblings::default())), "on disk"),
        ] {
            assert!(!check.ok && check.detail.contains(told), "{check:?}");
        }
    }
}
