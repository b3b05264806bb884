//! Variations: worlds that differ from a given scenario in a few random [edits](edit).
//!
//! A scenario or a regression sets up a situation that random worlds may need days to reach, but then tries only one
//! way out of it. Bugs cluster, because a fix often covers the reported case and misses its neighbours. A variation
//! keeps the situation and changes what happens in it.
//!
//! An edit can defeat what the scenario was meant to show, so a variation has no expectations. Only the checks that
//! every run must pass apply.

mod edit;
mod timeline;

use std::format;
use std::string::{String, ToString};

use toml::{Table, Value};

use self::edit::EDITS;
use super::draft::Draft;
use super::draws::{between, log, number, percent, pick, span};
use crate::base::checksum::checksum;
use crate::base::time::Duration;
use crate::file::{self, Problem};
use crate::member::gossip::Join;
use crate::node::config::Config;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::scenario::{Regression, Scenario};
use crate::sim::world::fault::Action;

const EDITS_MAX: u64 = 7;
/// The number of edits that are tried. An edit is discarded if it changes nothing or makes the scenario invalid.
const TRIES: u64 = 32;
/// The number of actions to which a group of clients is slowed down. A light load keeps runs short, and it leaves lost
/// or resurrected values in place for the checks to find.
const ACTIONS_MAX: u64 = 1_500;

/// Returns the variation that `seed` selects for the scenario in `text`.
pub fn vary(text: &str, seed: u64) -> Result<String, Problem> {
    let mut scenario = Scenario::read(text, "variation")?;
    let file: Table = file::read(text)?;
    // A sweep would otherwise try the same edits on all its scenarios.
    let mut draft = Draft::new(checksum(seed, file.to_string().as_bytes()), file);
    prepare(&mut draft, &scenario);
    let draws = &mut draft.stream("variation", "edits", 0);
    let mut wanted = log(draws, 1, EDITS_MAX);
    for _ in 0..TRIES {
        let mut edited = Draft::new(draws.below(u64::MAX), draft.made.clone());
        let is_changed =
            pick(draws, &EDITS)(&mut edited, &scenario, draws).is_some() && edited.made != draft.made;
        if is_changed
            && let Ok(valid) = Scenario::read(&edited.clone().text(), "variation")
            && keeps_members(&scenario, &valid)
        {
            (draft, scenario, wanted) = (edited, valid, wanted - 1);
        }
        if wanted == 0 {
            break;
        }
    }
    if scenario.nodes[0].join == Join::Manual {
        // A member that has lost its disk does not vote on strong keys until an operator commits a layout.
        draft.push("fault", &format!("commit = {{ at = '{}ns', node = 'n1' }}", scenario.duration.0 - 1));
    }
    Ok(draft.text())
}

/// Returns whether the variations of a scenario are expected to pass. Those of a known failure would merely report it
/// again, and a forced layout loses data unless its timing has been chosen with care.
pub fn suits(scenario: &Scenario, regression: Option<&Regression>) -> bool {
    regression.is_none_or(|known| known.verdict == Verdict::Pass)
        && !scenario.faults.iter().any(|fault| matches!(fault.action, Action::Force { .. }))
}

/// Returns false if an edit removes a member that the clients' quorums may need.
fn keeps_members(before: &Scenario, after: &Scenario) -> bool {
    after.members() >= before.members().min(after.orders_of_n().max().map_or(1, usize::from))
}

/// Removes the expectations and lightens the load.
fn prepare(draft: &mut Draft, scenario: &Scenario) {
    let keeps_entropy = percent(&mut draft.stream("variation", "entropy", 0), 50);
    draft.made.remove("regression");
    let mut expect = Table::from_iter([("idle".into(), true.into())]);
    expect.extend(scenario.expect.cleanup.map(|_| ("cleanup".into(), "600s".into())));
    draft.made.insert("expect".into(), expect.into());
    if let Some(run) = draft.made.get_mut("run").and_then(Value::as_table_mut) {
        run.retain(|key, _| keeps_entropy || key != "entropy");
        run.insert("heal_every".into(), span(Duration::ZERO));
        run.insert("settle".into(), span(scenario.settle.max(Duration::from_secs(600))));
        run.insert("events_max".into(), number(20_000_000));
    }
    // An edit may remove the restart or the read that was meant to reveal damage or to repair a replica.
    if let Some(cluster) = draft.made.get_mut("cluster").and_then(Value::as_table_mut) {
        let Config { scrub_every, exchange_every, .. } = scenario.nodes[0];
        cluster.insert("scrub_every".into(), span(scrub_every.min(Duration::from_secs(1))));
        cluster.insert("exchange_every".into(), span(exchange_every.min(Duration::from_secs(10))));
    }
    if let Some(group) = draft.made.get_mut("clients").filter(|clients| clients.is_table()) {
        *group = Value::Array([group.clone()].into());
    }
    let groups = draft.made.get_mut("clients").and_then(Value::as_array_mut).into_iter().flatten();
    for (group, plan) in groups.filter_map(Value::as_table_mut).zip(&scenario.clients) {
        let pause = plan.stop.since(plan.start).divided(ACTIONS_MAX).saturating_mul(plan.count.into());
        if !group.contains_key("operations") && plan.pace.mean() < pause {
            group.remove("rate");
            group.insert("think".into(), between(span(Duration::ZERO), span(pause.saturating_mul(2))));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const PARTITION: &str = include_str!("../../../../scenarios/partition.toml");
    const PLAN: &str = include_str!("../../../../sim-results/regressions/late-write-slips-past-a-fetch.toml");

    fn variations(text: &str) -> impl Iterator<Item = Scenario> {
        (0..40).map(|seed| Scenario::read(&vary(text, seed).expect("a valid file"), "varied").expect("valid"))
    }

    #[test]
    fn each_seed_selects_another_valid_scenario_without_expectations() {
        for text in [PARTITION, PLAN, "[cluster]\nnodes = 1\n[run]\nduration = '1ms'"] {
            assert!(variations(text).all(|it| it.regression.is_none() && it.expect.facts.is_empty()));
            assert_eq!(vary(text, 7).ok(), vary(text, 7).ok());
        }
        let texts: BTreeSet<_> = (0..40).map(|seed| vary(PLAN, seed).ok()).collect();
        assert_eq!(texts.len(), 40);
    }

    #[test]
    fn a_variation_keeps_most_of_the_faults() {
        let original = Scenario::read(PLAN, "plan").expect("a valid file").faults;
        let kept =
            variations(PLAN).map(|it| original.iter().filter(|fault| it.faults.contains(fault)).count());
        let (kept, all) = (kept.sum::<usize>(), 40 * original.len());
        assert!((2 * all / 3..all).contains(&kept), "{kept} of {all}");
    }

    #[test]
    fn a_heavy_load_is_lightened() {
        let pause = |scenario: &Scenario| scenario.clients[0].pace.mean();
        let original = pause(&Scenario::read(PARTITION, "partition").expect("a valid file"));
        assert!(variations(PARTITION).all(|it| pause(&it) > original.saturating_mul(10)));
    }
}
