//! [`Failure`]: what is wrong with a run. Two runs fail in the same way if their failures are equal.

use core::fmt;
use std::string::String;
use std::vec::Vec;

use crate::sim::drive::run::Ended;
use crate::sim::judge::check::finding::Finding;
use crate::sim::scenario::verdict::Verdict;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Failure {
    pub verdict: Verdict,
    /// The name of the check that failed, or `panic`.
    pub check: String,
    /// The kind of finding or, for a panic, the panic message with digits removed.
    pub kind: String,
}

impl Failure {
    /// Returns all failures in a run, each with the first finding that exhibits it. The primary failure comes first.
    /// The list is empty unless the verdict is `safety` or `liveness`.
    pub fn all(ended: &Ended) -> Vec<(Failure, Option<Finding>)> {
        let verdict = ended.verdict;
        if !matches!(verdict, Verdict::Safety | Verdict::Liveness) {
            return Vec::new();
        }
        let mut all: Vec<(Failure, Option<Finding>)> = Vec::new();
        for check in ended.checks.iter().filter(|check| !check.ok) {
            for finding in &check.findings {
                // If a copy of the world did not recover, a single check contains the findings of several checks, and
                // each finding names the check that produced it.
                let check = if finding.check.is_empty() { check.name } else { finding.check };
                let failure = Failure { verdict, check: check.into(), kind: finding.kind.into() };
                if !all.iter().any(|(known, _)| *known == failure) {
                    all.push((failure, Some(finding.clone())));
                }
            }
        }
        if ended.checks.is_empty() {
            let reason = ended.reasons.first().map_or("", |reason| reason.as_str());
            let message = reason.split_once(": ").map_or(reason, |(_, message)| message);
            let kind = message.chars().filter(|letter| !letter.is_ascii_digit()).collect();
            all.push((Failure { verdict, check: "panic".into(), kind }, None));
        }
        all
    }
}

/// Formats a failure as, for example, `safety, recency: stale-read`.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { verdict, check, kind } = self;
        write!(f, "{verdict}, {check}: {kind}")
    }
}
