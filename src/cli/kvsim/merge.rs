//! `kvsim merge`: combines the results from all shards of a sweep.

use std::string::String;
use std::vec::Vec;
use std::{eprintln, format};

use super::ci;
use super::ledger::{self, Head, Line};
use super::summary::Summary;
use super::typed::Merge;
use crate::base::sorted::SortedMap;
use crate::cli::BAD_INPUT;
use crate::sim::scenario::verdict::Verdict;

pub(super) fn merge(typed: &Merge) -> Result<u8, String> {
    let mut first: Option<Head> = None;
    let mut runs: SortedMap<(String, u64), Line> = SortedMap::new();
    for path in &typed.files {
        let (head, lines, _) = ledger::read(path)?;
        let first = first.get_or_insert_with(|| head.clone());
        if let Some(what) = ledger::difference(&head, first) {
            return Err(format!(
                "kvsim: {} cannot be merged with {}: {what}",
                path.display(),
                typed.files[0].display()
            ));
        }
        if head.build != first.build {
            eprintln!(
                "kvsim: {} and {} were written by different builds",
                path.display(),
                typed.files[0].display()
            );
        }
        lines.into_iter().for_each(|line| add(&mut runs, line));
    }
    let head = first.expect("at least one file is required");
    let planned = (head.seeds.end - head.seeds.start).saturating_mul(head.scenarios.len() as u64);
    let lines: Vec<Line> = runs.into_values().collect();
    let missing = planned - lines.len() as u64;
    let summary = Summary::new(&head, lines, planned);
    if typed.json {
        say!("{}", summary.json());
    } else {
        say!("{}", summary.text());
        ci::annotate(&summary);
    }
    if let Some(path) = &typed.junit {
        ci::write_junit(path, &summary)?;
    }
    let code = summary.worst().exit_code();
    if missing > 0 {
        eprintln!("kvsim: no results for {missing} of {planned} runs; a shard is missing or did not finish");
    }
    // If some runs failed and others are missing, the failures determine the exit code.
    Ok(if missing > 0 && code == 0 { BAD_INPUT } else { code })
}

/// Adds a run. If two files contain different results for the same run, the run's verdict becomes `nondeterminism`.
fn add(runs: &mut SortedMap<(String, u64), Line>, line: Line) {
    let run = (line.record.scenario.clone(), line.record.seed);
    match runs.get_mut(&run) {
        None => drop(runs.insert(run, line)),
        Some(Line { record, .. }) if *record != line.record => {
            record.verdict = Verdict::Nondeterminism;
            record.reason = "NONDETERMINISM: two shards got different results for this seed".into();
        }
        Some(_) => {}
    }
}
