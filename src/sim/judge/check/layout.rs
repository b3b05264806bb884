//! Layout: at the end of a run with layout changes, the layout lists exactly the nodes that should be members, each
//! with its configured site and capacity.

use std::format;

use crate::ring::layout::{Layout, Member};
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::probe::Probe;

pub fn check(probe: &Probe) -> Check {
    let mut findings = Findings::default();
    for Member { node, site, capacity, .. } in probe.layout.iter().flat_map(Layout::members) {
        match probe.members.get(node) {
            None => findings.add(|| Finding::new("not-removed", format!("{node} is still a member")).on([*node])),
            Some(configured) if *configured != (site.clone(), *capacity) => findings.add(|| {
                let text = format!(
                    "the layout lists {node} in {site} with capacity {capacity} instead of in {} with capacity {}",
                    configured.0, configured.1
                );
                Finding::new("not-updated", text).on([*node])
            }),
            Some(_) => {}
        }
    }
    for &node in probe.members.keys() {
        if probe.layout.as_ref().is_none_or(|layout| layout.member(node).is_none()) {
            findings.add(|| Finding::new("not-admitted", format!("{node} is not a member")).on([node]));
        }
    }
    findings.conclude("layout", format!("{} members, all as configured", probe.members.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{NodeId, Zone};
    use std::vec::Vec;

    #[test]
    fn missing_superfluous_and_outdated_members_are_reported() {
        let member = |node, capacity| Member::new(NodeId(node), Zone("z".into()), capacity, 0);
        let layout = Layout::new(1, 1, [member(1, 1), member(2, 1), member(3, 1)].into()).ok();
        let members = [member(1, 1), member(2, 4), member(4, 1)].map(|it| (it.node, (it.site, it.capacity)));
        let check = check(&Probe { layout, members: members.into(), ..Probe::default() });
        let kinds: Vec<_> = check.findings.iter().map(|finding| (finding.kind, finding.nodes[0].0)).collect();
        assert_eq!(kinds, [("not-updated", 2), ("not-removed", 3), ("not-admitted", 4)]);
    }
}
