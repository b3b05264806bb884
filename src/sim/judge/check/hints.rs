//! Hinted hand-off: at the end of the run, no node has any hints left.

use std::format;

use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::probe::Probe;

pub fn check(probe: &Probe) -> Check {
    let mut findings = Findings::default();
    for (node, &hints) in probe.hints.iter().filter(|(_, hints)| **hints > 0) {
        let finding = Finding::new("left", format!("hints left on {node}: {hints}")).on([*node]);
        findings.add(|| Finding { key: probe.hinted.get(node).cloned(), ..finding });
    }
    findings.conclude("hints", format!("{} nodes, no hints left", probe.hints.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::{REPLICAS, Sample};

    #[test]
    fn a_leftover_hint_is_detected() {
        let mut probe = Sample::default().probe();
        assert!(check(&probe).ok);
        probe.hints.insert(REPLICAS[1], 7);
        let check = check(&probe);
        assert!(!check.ok && check.detail == "hints left on n2: 7", "{check:?}");
    }
}
