//! Checks that a cluster works at the minimum and maximum values of every limit that can differ between nodes.

use std::fs;

use kvsim::base::chosen::Limit;
use kvsim::node::limits;
use kvsim::sim::scenario::Scenario;

use crate::command::{Folder, code, kvsim, out};

/// This test changes one limit at a time. Random worlds and `scenarios/small-limits.toml` combine several small limits.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes minutes in a debug build")]
fn a_cluster_works_with_each_limit_at_either_end_of_its_range() {
    let folder = Folder::new("limits");
    let usual = [("memtable_bytes", 16_384), ("table_bytes", 8_192), ("block_bytes", 1_024)];
    let storage = usual.map(|(name, value)| format!("{name} = {value}\n")).concat();
    let scenario = |name: &str, value: u64| {
        let others = usual.into_iter().filter(|(other, _)| *other != name).chain([(name, value)]);
        let table: String = others.map(|(name, value)| format!("{name} = {value}\n")).collect();
        let replaced = [
            (&*format!("[storage]\n{storage}"), &*format!("[limits]\n{table}")),
            ("[run]", "[run]\nheal_every = \"0s\""),
        ];
        folder.scenario(&format!("{name}-{value}.toml"), &replaced)
    };
    // Skip the default, because all other tests cover it.
    let ends =
        |&Limit { min, default, max, .. }: &Limit| [min, max].into_iter().filter(move |&end| end != default);
    let files = limits::all().flat_map(|limit| ends(limit).map(|end| scenario(limit.name, end)));
    let files: Vec<String> = files.map(|file| file.to_str().expect("valid UTF-8").into()).collect();
    assert!(files.len() > limits::all().count() / 2, "{files:?}");
    let ledger = folder.0.join("ledger.jsonl");
    let options = ["--seeds", "1..2", "--results", ledger.to_str().expect("valid UTF-8")];
    let output = kvsim(["sweep"].into_iter().chain(files.iter().map(String::as_str)).chain(options));
    assert_eq!(code(&output), 0, "{}", out(&output));
}

/// Each new limit must be added to `scenarios/small-limits.toml`.
#[test]
fn the_small_limits_scenario_contains_every_limit() {
    let text = fs::read_to_string("scenarios/small-limits.toml").expect("the scenario exists");
    let scenario = Scenario::read(&text, "small-limits").expect("a valid scenario");
    for (node, limit) in scenario.nodes.iter().flat_map(|node| limits::all().map(move |limit| (node, limit)))
    {
        assert_eq!(node.limit(limit.name), Some(limit.min), "{}", limit.name);
    }
}
