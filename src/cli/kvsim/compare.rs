//! Compares the costs and facts of a sweep's runs with those of the same runs before a change.
//!
//! A bug that wastes work or disables a fallback breaks no guarantee, so every run still passes. Nor can one run reveal
//! it: after any change, a run takes another course, and its figures rise or fall by chance. Chance is as likely to
//! lower a figure as to raise it, though. The comparison therefore counts, for each figure, the runs in which it has
//! risen and those in which it has fallen (a sign test), and reports a figure only if one direction clearly prevails.

use std::path::Path;
use std::string::String;
use std::vec::Vec;
use std::{eprintln, format};

use serde::{Deserialize, Serialize};

use super::load;
use super::record::Record;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::sim::scenario::verdict::Verdict;

/// A figure has risen or fallen in a run only if one value exceeds the other by this percentage.
const STEP_PERCENT: u128 = 5;
/// How far the counts of rises and falls must be apart, in standard deviations. By chance, a figure that has not
/// changed rises this far in about one sweep in 30,000.
const DEVIATIONS: usize = 4;

/// Each figure's value in each run of a sweep.
type Columns = SortedMap<String, Vec<u64>>;

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Profile {
    seeds: Vec<u64>,
    costs: Columns,
    /// How often each fact occurred. More is neither better nor worse.
    facts: Columns,
}

/// A figure that has moved in one direction far more often than in the other.
#[derive(Debug, PartialEq, Eq)]
struct Shift<'a> {
    name: &'a str,
    rises: usize,
    falls: usize,
}

impl Profile {
    pub fn of<'a>(records: impl Iterator<Item = &'a Record>) -> Profile {
        let records: Vec<&Record> = records.collect();
        let columns = |figures: fn(&Record) -> &SortedMap<String, u64>| {
            let names: SortedSet<&String> =
                records.iter().flat_map(|record| figures(record).keys()).collect();
            let column =
                |name| records.iter().map(|it| figures(it).get(name).copied().unwrap_or(0)).collect();
            names.into_iter().map(|name| (name.clone(), column(name))).collect()
        };
        let seeds = records.iter().map(|record| record.seed).collect();
        Profile { seeds, costs: columns(|record| &record.costs), facts: columns(|record| &record.counts) }
    }

    /// Returns JSON with one line for each figure.
    fn text(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings").replace("],", "],\n") + "\n"
    }
}

fn shifts<'a>(before: &'a Columns, now: &'a Columns) -> Vec<Shift<'a>> {
    let exceeds = |one: u64, other: u64| u128::from(one) * 100 > u128::from(other) * (100 + STEP_PERCENT);
    let shift = |name: &'a String| {
        let [before, now] = [before, now].map(|columns| columns.get(name).map_or(&[][..], Vec::as_slice));
        let value = |column: &[u64], run: usize| column.get(run).copied().unwrap_or(0);
        let pairs = || (0..before.len().max(now.len())).map(|run| (value(before, run), value(now, run)));
        let rises = pairs().filter(|&(before, now)| exceeds(now, before)).count();
        let falls = pairs().filter(|&(before, now)| exceeds(before, now)).count();
        let is_clear = rises != falls && rises.abs_diff(falls).pow(2) >= DEVIATIONS.pow(2) * (rises + falls);
        is_clear.then_some(Shift { name, rises, falls })
    };
    before.keys().chain(now.keys()).collect::<SortedSet<_>>().into_iter().filter_map(shift).collect()
}

fn tell(title: &str, shifts: &[Shift]) {
    if !shifts.is_empty() {
        eprintln!("{title}");
    }
    for Shift { name, rises, falls } in shifts {
        eprintln!("  {name}: higher in {rises} runs, lower in {falls}");
    }
}

/// Compares a sweep with the baseline at `path`, which is created if it does not exist. The verdict is `safety` if a
/// cost has risen, as for a limit in a scenario, and `vacuous` if the runs no longer do the same things.
pub(super) fn compare(path: &Path, now: &Profile) -> Result<Verdict, String> {
    let Some(before) = load::baseline::<Profile>(path, || now.text())? else { return Ok(Verdict::Pass) };
    let path = path.display();
    if before.seeds != now.seeds {
        return Err(format!("kvsim: {path} covers other runs: use the same seeds or delete the file"));
    }
    let (worse, better): (Vec<_>, Vec<_>) =
        shifts(&before.costs, &now.costs).into_iter().partition(|shift| shift.rises > shift.falls);
    let facts = shifts(&before.facts, &now.facts);
    tell("Costs that have risen:", &worse);
    tell("Costs that have fallen:", &better);
    tell("Facts whose frequency has changed:", &facts);
    if worse.is_empty() && facts.is_empty() {
        eprintln!("No cost has risen and no fact has changed its frequency since {path} was written.");
        return Ok(Verdict::Pass);
    }
    eprintln!("If this is expected, delete {path} and rerun the sweep.");
    Ok(if worse.is_empty() { Verdict::Vacuous } else { Verdict::Safety })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares runs with a value of 100 with runs that have the given values, each repeated some number of times.
    fn shift(now: &[(u64, usize)]) -> Option<(usize, usize)> {
        let now: Vec<u64> = now.iter().flat_map(|&(value, runs)| std::vec![value; runs]).collect();
        let [before, now] =
            [std::vec![100; now.len()], now].map(|column| Columns::from([("syncs".into(), column)]));
        shifts(&before, &now).first().map(|shift| (shift.rises, shift.falls))
    }

    #[test]
    fn a_figure_has_shifted_only_if_one_direction_clearly_prevails() {
        assert_eq!(shift(&[(106, 16), (100, 200)]), Some((16, 0)));
        assert_eq!(shift(&[(106, 15), (100, 200)]), None, "too few runs");
        assert_eq!(shift(&[(105, 200)]), None, "too small a change");
        assert_eq!(shift(&[(1_000, 120), (90, 80)]), None, "could be chance");
        assert_eq!(shift(&[(1_000, 60), (90, 140)]), Some((60, 140)));
    }

    #[test]
    fn a_figure_that_one_sweep_lacks_counts_as_zero() {
        let (none, some) = (Columns::new(), Columns::from([("hint frames".into(), std::vec![1; 20])]));
        assert_eq!(shifts(&none, &some), [Shift { name: "hint frames", rises: 20, falls: 0 }]);
        assert_eq!(shifts(&some, &none), [Shift { name: "hint frames", rises: 0, falls: 20 }]);
    }
}
