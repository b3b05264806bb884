//! Variations: worlds that differ from a given scenario in a few random [edits](edit).
//!
//! A scenario or a regression sets up a situation that random worlds may need days to reach, but then tries only one
//! way out of it. Bugs cluster, because a fix often covers the reported case and misses its neighbours. A variation
//! keeps the situation and changes what happens in it.
//!
//! An edit can defeat what the scenario was meant to show, so a variation has no expectations. Only the checks that
//! every run must pass apply.

mod changes;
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
use crate::file::{self, Problem, table_of};
use crate::member::gossip::Join;
use crate::node::config::Config;
use crate::sim::scenario::checked::MINUTE;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::scenario::{Regression, Scenario};
use crate::sim::world::fault::Action;

const EDITS_MAX: u64 = 7;
/// The number of edits that are tried. An edit is discarded if it changes nothing or makes the scenario invalid.
const TRIES: u64 = 32;
/// The number of actions to which a group of clients is slowed down. A light load keeps runs short, and it leaves lost
/// or resurrected values in place for the checks to find.
const ACTIONS_MAX: u64 = 1_500;

/// Returns the variation that `seed` selects for the scenario in `text`, which is called `name`. The variation begins
/// with a comment that lists the edits.
pub fn vary(text: &str, name: &str, seed: u64) -> Result<String, Problem> {
    let mut scenario = Scenario::read(text, name)?;
    let mut original: Table = file::read(text)?;
    prepare(&mut original, &scenario);
    // A sweep would otherwise try the same edits on all its scenarios.
    let mut draft = Draft::new(checksum(seed, original.to_string().as_bytes()), original.clone());
    if percent(&mut draft.stream("variation", "entropy", 0), 50) {
        draft.made.get_mut("run").and_then(Value::as_table_mut).map(|run| run.remove("entropy"));
    }
    let draws = &mut draft.stream("variation", "edits", 0);
    let mut wanted = log(draws, 1, EDITS_MAX);
    for _ in 0..TRIES {
        let mut edited = Draft::new(draws.below(u64::MAX), draft.made.clone());
        let is_changed =
            pick(draws, &EDITS)(&mut edited, &scenario, draws).is_some() && edited.made != draft.made;
        if is_changed
            && let Ok(valid) = Scenario::read(&edited.clone().text(), name)
            && keeps_members(&scenario, &valid)
        {
            (draft, scenario, wanted) = (edited, valid, wanted - 1);
        }
        if wanted == 0 {
            break;
        }
    }
    let comment = changes::comment(&original, &draft.made);
    if scenario.nodes[0].join == Join::Manual {
        // A member that has lost its disk does not vote on strong keys until an operator commits a layout.
        draft.push("fault", &format!("commit = {{ at = '{}ns', node = 'n1' }}", scenario.duration.0 - 1));
    }
    draft.check_thoroughly();
    draft.made.insert("name".into(), format!("{name}-varied").into());
    Ok(format!("{comment}\n{}", draft.text()))
}

/// Returns the reason why the variations of a scenario cannot be expected to pass, if there is one.
pub fn objection(scenario: &Scenario, regression: Option<&Regression>) -> Option<&'static str> {
    if regression.is_some_and(|known| known.verdict != Verdict::Pass) {
        return Some("known failures (after a fix, set verdict = \"pass\")");
    }
    let forces = scenario.faults.iter().any(|fault| matches!(fault.action, Action::Force { .. }));
    forces.then_some("scenarios with a `force` fault, which loses data unless it is timed with care")
}

/// Returns false if an edit removes a member that the clients' quorums may need.
fn keeps_members(before: &Scenario, after: &Scenario) -> bool {
    after.members() >= before.members().min(after.orders_of_n().max().map_or(1, usize::from))
}

/// Removes the expectations and lightens the load.
fn prepare(file: &mut Table, scenario: &Scenario) {
    file.retain(|key, _| !["name", "edition", "regression"].contains(&key));
    let mut expect = table_of([("idle".into(), true.into())]);
    expect.extend(scenario.expect.cleanup.map(|_| ("cleanup".into(), "600s".into())));
    file.insert("expect".into(), expect.into());
    if let Some(run) = file.get_mut("run").and_then(Value::as_table_mut) {
        run.insert("heal_every".into(), span(Duration::ZERO));
        run.insert("settle".into(), span(scenario.settle.max(Duration::from_secs(600))));
        run.insert("events_max".into(), number(20_000_000));
    }
    // An edit may remove the restart or the read that was meant to reveal damage or to repair a replica.
    if let Some(cluster) = file.get_mut("cluster").and_then(Value::as_table_mut) {
        let Config { scrub_every, exchange_every, .. } = scenario.nodes[0];
        cluster.insert("scrub_every".into(), span(scrub_every.min(Duration::from_secs(1))));
        cluster.insert("exchange_every".into(), span(exchange_every.min(Duration::from_secs(10))));
    }
    let clients = file.entry("clients").or_insert_with(|| Table::new().into());
    if clients.is_table() {
        *clients = Value::Array([clients.clone()].into());
    }
    let groups = file.get_mut("clients").and_then(Value::as_array_mut).into_iter().flatten();
    for (group, plan) in groups.filter_map(Value::as_table_mut).zip(&scenario.clients) {
        let pause = plan.stop.since(plan.start).divided(ACTIONS_MAX).saturating_mul(plan.count.into());
        if !group.contains_key("operations") && plan.pace.mean() < pause {
            group.remove("rate");
            let longest = pause.saturating_mul(2).min(MINUTE);
            group.insert("think".into(), between(span(Duration::ZERO), span(longest)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::sorted::SortedSet;

    const PARTITION: &str = include_str!("../../../../scenarios/partition.toml");
    const PLAN: &str = include_str!("../../../../sim-results/regressions/late-write-slips-past-a-fetch.toml");

    fn variations(text: &str) -> impl Iterator<Item = Scenario> {
        (0..40).map(|seed| {
            Scenario::read(&vary(text, "any", seed).expect("a valid file"), "varied").expect("valid")
        })
    }

    #[test]
    fn each_seed_selects_another_valid_scenario_without_expectations() {
        for text in [PARTITION, PLAN, "[cluster]\nnodes = 1\n[run]\nduration = '1ms'"] {
            assert!(variations(text).all(|it| it.regression.is_none() && it.expect.facts.is_empty()));
            assert_eq!(vary(text, "any", 7).ok(), vary(text, "any", 7).ok());
        }
        let texts: SortedSet<_> = (0..40).map(|seed| vary(PLAN, "any", seed).ok()).collect();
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
        for text in [PARTITION, "[cluster]\nnodes = 3\n[run]\nduration = '60s'"] {
            let original = pause(&Scenario::read(text, "busy").expect("a valid file"));
            assert!(variations(text).all(|it| pause(&it) > original.saturating_mul(10)));
        }
    }
}
