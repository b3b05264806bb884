//! Sweep coverage: the facts, the challenges and the (fact, fault kind) pairs that a sweep reached.
//!
//! If a sweep stops reaching a rare code path, it still passes but proves less. CI therefore runs a fixed range of
//! seeds and compares the resulting coverage with a checked-in baseline. The comparison fails if a fact or pair that is
//! common in the baseline no longer occurs at all.

use std::eprintln;
use std::format;
use std::path::Path;
use std::string::String;
use std::vec::Vec;

use serde::{Deserialize, Serialize};

use super::load;
use super::record::Record;
use crate::base::sorted::SortedMap;
use crate::node::fact::Fact;
use crate::sim::judge::challenge;
use crate::sim::world::fault::FaultKind;

/// A fact or pair is common if it occurred in at least this many runs. If a fact occurs in 16 runs per sweep on
/// average, the chance that a sweep misses it entirely is about one in ten million.
const COMMON: u64 = 16;
/// The maximum number of facts and pairs to print when reporting lost coverage.
const TOLD: usize = 20;

/// The number of runs in which each fact and each pair occurred.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Coverage {
    runs: u64,
    facts: SortedMap<String, u64>,
    /// The number of runs in which each pair occurred, keyed by fault kind and then by fact.
    pairs: SortedMap<String, SortedMap<String, u64>>,
    /// The number of runs in which each challenge reached a verdict, or `None` if no run has rehearsals.
    #[serde(skip_serializing_if = "Option::is_none")]
    challenges: Option<SortedMap<String, u64>>,
}

impl Coverage {
    pub fn of<'a>(records: impl Iterator<Item = &'a Record>) -> Coverage {
        let mut coverage = Coverage::default();
        for record in records {
            coverage.runs += 1;
            for fact in &record.facts {
                *coverage.facts.entry(fact.clone()).or_default() += 1;
            }
            if let Some(names) = &record.challenges {
                let counts = coverage.challenges.get_or_insert_default();
                names.iter().for_each(|name| *counts.entry(name.clone()).or_default() += 1);
            }
            for (kind, facts) in &record.met {
                let pairs = coverage.pairs.entry(kind.clone()).or_default();
                facts.iter().for_each(|fact| *pairs.entry(fact.clone()).or_default() += 1);
            }
        }
        coverage
    }

    pub fn facts_missed(&self) -> Vec<&'static str> {
        Fact::ALL.iter().map(|fact| fact.name()).filter(|name| !self.facts.contains_key(*name)).collect()
    }

    pub fn challenges_missed(&self) -> Vec<&'static str> {
        let Some(reached) = &self.challenges else { return Vec::new() };
        challenge::all()
            .into_iter()
            .map(|(name, _)| name)
            .filter(|name| !reached.contains_key(*name))
            .collect()
    }

    /// Returns, for each kind of fault, the facts that never coincided with it.
    pub fn pairs_missed(&self) -> SortedMap<&'static str, Vec<&'static str>> {
        let missed = |kind: FaultKind| {
            let met = self.pairs.get(kind.name());
            let is_missed = |name: &&str| met.is_none_or(|met| !met.contains_key(*name));
            (kind.name(), Fact::ALL.iter().map(|fact| fact.name()).filter(is_missed).collect())
        };
        FaultKind::DRAWN.into_iter().map(missed).collect()
    }

    /// Returns a summary of pair coverage, as lines of text.
    pub fn told(&self) -> Vec<String> {
        if self.pairs.is_empty() {
            return Vec::new();
        }
        let reached: usize = self.pairs.values().map(SortedMap::len).sum();
        let all = Fact::ALL.len() * FaultKind::DRAWN.len();
        Vec::from([format!("{reached} of {all} reached; use --json to list the rest")])
    }

    /// Returns the facts, challenges and pairs that are common in `self` but do not occur at all in `now`.
    fn lost(&self, now: &Coverage) -> Vec<String> {
        let common = |counts: &SortedMap<String, u64>| {
            counts
                .iter()
                .filter(|(_, count)| **count >= COMMON)
                .map(|(name, _)| name.clone())
                .collect::<Vec<_>>()
        };
        let facts = common(&self.facts).into_iter().filter(|fact| !now.facts.contains_key(fact));
        let pairs = self.pairs.iter().flat_map(|(kind, facts)| {
            let met = now.pairs.get(kind);
            let is_lost = move |fact: &String| met.is_none_or(|met| !met.contains_key(fact));
            common(facts).into_iter().filter(is_lost).map(move |fact| format!("{fact} during {kind}"))
        });
        let is_lost = |name: &String| now.challenges.as_ref().is_none_or(|now| !now.contains_key(name));
        let challenges = self.challenges.iter().flat_map(common).filter(is_lost);
        facts.chain(challenges.map(|name| format!("the challenge {name}"))).chain(pairs).collect()
    }
}

/// Compares a sweep's coverage with the baseline at `path`. Returns false if a fact or pair that is common in the
/// baseline no longer occurs. Creates the baseline file if it does not exist.
pub(super) fn compare(path: &Path, now: &Coverage) -> Result<bool, String> {
    let text = || serde_json::to_string_pretty(now).expect("all keys are strings") + "\n";
    let Some(before) = load::baseline::<Coverage>(path, text)? else { return Ok(true) };
    if before.runs != now.runs {
        let (path, before, now) = (path.display(), before.runs, now.runs);
        return Err(format!(
            "kvsim: {path} covers {before} runs, not {now}: use the same seeds or delete the file"
        ));
    }
    let lost = before.lost(now);
    if lost.is_empty() {
        return Ok(true);
    }
    eprintln!("Common facts and pairs that are no longer reached ({}):", lost.len());
    lost.iter().take(TOLD).for_each(|lost| eprintln!("  {lost}"));
    eprintln!("If this is expected, delete {} and rerun the sweep.", path.display());
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn coverage(count: u64) -> Coverage {
        let facts = SortedMap::from([(String::from("member_down"), count)]);
        Coverage {
            runs: 100,
            pairs: SortedMap::from([(String::from("crash"), facts.clone())]),
            facts,
            challenges: None,
        }
    }

    #[test]
    fn only_common_facts_and_pairs_count_as_lost() {
        let nothing = Coverage { runs: 100, ..Coverage::default() };
        assert_eq!(coverage(COMMON).lost(&nothing), ["member_down", "member_down during crash"]);
        assert!(coverage(COMMON - 1).lost(&nothing).is_empty());
        assert!(coverage(COMMON).lost(&coverage(1)).is_empty());
    }

    #[test]
    fn a_challenge_that_no_longer_applies_is_missed_and_lost() {
        let only = |name: &str| Coverage { challenges: Some([(name.into(), COMMON)].into()), ..coverage(1) };
        let (before, now) = (only("forwards.late"), only("disks.slow_log"));
        assert_eq!(before.lost(&now), ["the challenge forwards.late"]);
        let is_missed = |it: Coverage| it.challenges_missed().contains(&"forwards.late");
        assert_eq!([before, now, coverage(1)].map(is_missed), [false, true, false]);
    }

    #[test]
    fn every_pair_is_either_reached_or_missed() {
        let all = Fact::ALL.len() * FaultKind::DRAWN.len();
        let missed = coverage(1).pairs_missed();
        assert_eq!(missed.values().map(Vec::len).sum::<usize>(), all - 1);
        assert!(!missed["crash"].contains(&"member_down"));
    }
}
