//! A [`Finding`] describes one broken promise. A [`Check`] contains a limited number of findings and a summary of the
//! first few.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::time::Instant;
use crate::sim::world::operation::{Kind, Operation};

/// The maximum number of findings in a check's summary.
const SHOWN: usize = 3;
/// The maximum number of findings that a check keeps. Additional findings are counted but not stored.
const KEPT: usize = 100;
/// The kind of finding reported for an expectation that could not be checked. A run with such a finding proves nothing.
pub const NOT_MEASURED: &str = "not-measured";

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Finding {
    /// The name of the check that produced the finding.
    pub check: &'static str,
    /// A short, stable identifier for the problem. Each check defines its own kinds.
    pub kind: &'static str,
    pub key: Option<Bytes>,
    /// The operation that reveals the problem, followed by the operations that explain it.
    pub operations: Vec<Involved>,
    pub nodes: Vec<NodeId>,
    pub at: Option<Instant>,
    /// The complete finding, as a sentence.
    pub text: String,
}

/// An operation involved in a finding. A client runs one operation at a time, so the client and start time uniquely
/// identify an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Involved {
    pub client: u32,
    pub kind: Kind,
    /// The coordinator's node number, starting from 1.
    pub node: u32,
    pub start: Instant,
}

impl Finding {
    pub fn new(kind: &'static str, text: String) -> Finding {
        let (key, operations, nodes, at) = Default::default();
        Finding { check: "", kind, key, operations, nodes, at, text }
    }

    /// Adds an operation. The first operation determines the key, the node and the time, unless they are already set.
    pub fn by(mut self, operation: &Operation) -> Finding {
        let Operation { client, kind, node, start, end, ref key, .. } = *operation;
        if self.operations.is_empty() {
            self.key.get_or_insert_with(|| key.clone());
            self.at.get_or_insert(end.unwrap_or(start));
            if self.nodes.is_empty() && node > 0 {
                self.nodes.push(NodeId(node.into()));
            }
        }
        self.operations.push(Involved { client, kind, node, start });
        self
    }

    pub fn key(self, key: &Bytes) -> Finding {
        Finding { key: Some(key.clone()), ..self }
    }

    pub fn on(mut self, nodes: impl IntoIterator<Item = NodeId>) -> Finding {
        self.nodes.extend(nodes);
        self
    }

    /// Adds the node that runs on `host`, a zero-based index.
    pub fn on_host(self, host: usize) -> Finding {
        self.on([NodeId(host as u64 + 1)])
    }

    pub fn at(self, at: Instant) -> Finding {
        Finding { at: Some(at), ..self }
    }

    /// Converts a description of an incorrect value into a finding stating that `read` returned the value.
    pub fn found_by(self, read: &Operation) -> Finding {
        let found = Finding::new(self.kind, format!("{read} found {}", self.text)).by(read);
        Finding { operations: [found.operations, self.operations].concat(), ..found }
    }

    /// Converts a description of an incorrect value into a finding stating that the replicas of `key` hold the value at
    /// the end of the run.
    pub fn held_in(self, key: &Bytes) -> Finding {
        let text = format!("{} holds {}", key.escape_ascii(), self.text);
        Finding { key: Some(key.clone()), text, nodes: Vec::new(), at: None, ..self }
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub name: &'static str,
    pub ok: bool,
    /// What was examined or, if the check failed, what was found.
    pub detail: String,
    /// The first few findings of a failed check.
    pub findings: Vec<Finding>,
    /// The total number of findings, including those that were not kept.
    pub count: u64,
}

impl Check {
    pub fn passed(name: &'static str, detail: String) -> Check {
        Check { name, ok: true, detail, findings: Vec::new(), count: 0 }
    }

    /// Returns a failed check with the given `reasons` as its detail.
    pub fn failed(name: &'static str, reasons: &[String], findings: Vec<Finding>) -> Check {
        Check { name, ok: false, detail: reasons.join("; "), count: findings.len() as u64, findings }
    }
}

/// A check's findings so far.
#[derive(Clone, Debug, Default, Hash)]
pub struct Findings {
    kept: Vec<Finding>,
    count: u64,
}

impl Findings {
    pub fn add(&mut self, finding: impl FnOnce() -> Finding) {
        if self.kept.len() < KEPT {
            self.kept.push(finding());
        }
        self.count += 1;
    }

    /// Returns the result of the check. If there are no findings, its detail is `looked_at`.
    pub fn conclude(self, name: &'static str, looked_at: String) -> Check {
        let Findings { kept: mut findings, count } = self;
        if count == 0 {
            return Check::passed(name, looked_at);
        }
        findings.iter_mut().for_each(|finding| finding.check = name);
        let shown: Vec<&str> = findings.iter().take(SHOWN).map(|finding| finding.text.as_str()).collect();
        let more = count - shown.len() as u64;
        let mut detail = shown.join("; ");
        if more > 0 {
            detail.push_str(&format!("; and {more} more"));
        }
        Check { name, ok: false, detail, findings, count }
    }
}

/// Returns one description for each failed check.
pub fn failed(checks: &[Check]) -> Vec<String> {
    checks.iter().filter(|check| !check.ok).map(|check| format!("{}: {}", check.name, check.detail)).collect()
}

pub fn texts(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(|finding| finding.text.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::judge::check::sample::Sample;

    #[test]
    fn a_check_lists_its_first_findings_but_counts_them_all() {
        let mut findings = Findings::default();
        (0..KEPT + 5).for_each(|number| findings.add(|| Finding::new("odd", format!("odd {number}"))));
        let check = findings.conclude("numbers", "nothing odd".into());
        assert_eq!((check.ok, check.findings.len(), check.count), (false, KEPT, KEPT as u64 + 5));
        assert_eq!(check.detail, format!("odd 0; odd 1; odd 2; and {} more", KEPT + 2));
        assert!(check.findings.iter().all(|finding| finding.check == "numbers"));
        let passed = Findings::default().conclude("numbers", "nothing odd".into());
        assert_eq!(passed, Check::passed("numbers", "nothing odd".into()));
    }

    #[test]
    fn a_finding_takes_its_key_node_and_time_from_the_offending_read() {
        let mut sample = Sample::default();
        sample.edit(Kind::Incr, "1");
        sample.read();
        let [write, read] = &sample.history[..] else { panic!("expected two operations") };
        let finding = Finding::new("odd", "a 1".into()).by(write).found_by(read);
        assert_eq!(finding.text, format!("{read} found a 1"));
        let starts: Vec<Instant> = finding.operations.iter().map(|involved| involved.start).collect();
        assert_eq!((starts, finding.at), ([read.start, write.start].into(), read.end));
        assert_eq!((finding.key, finding.nodes), (Some(read.key.clone()), [NodeId(1)].into()));
    }
}
