//! Tests for error messages about invalid scenario files. Each message gives the file, line and column, and states what
//! is allowed there.

use kvsim::sim::scenario::Scenario;

/// Replaces one string in the otherwise valid small scenario and returns the resulting error.
fn error(from: &str, to: &str) -> String {
    let good = std::fs::read_to_string(crate::file("small.toml")).expect("the scenario exists");
    assert!(Scenario::read(&good, "small").is_ok());
    let bad = good.replacen(from, to, 1);
    assert_ne!(bad, good, "{from} must occur in the scenario");
    let problem = Scenario::read(&bad, "small").expect_err("a mistake");
    problem.render("small.toml", &bad)
}

macro_rules! errors {
    ($($name:ident: $from:literal => $to:literal;)+) => {
        $(
            #[test]
            fn $name() {
                insta::assert_snapshot!(error($from, $to));
            }
        )+
    };
}

errors! {
    an_unknown_key: "nodes = 5" => "nodse = 5";
    an_unknown_key_in_a_fault: "lose = \"torn\"" => "loose = \"torn\"";
    an_unknown_fault: "restart = {" => "reboot = {";
    an_unknown_table: "[storage]" => "[store]";
    a_wrong_type: "nodes = 5" => "nodes = \"five\"";
    a_duration_without_a_unit: "duration = \"10s\"" => "duration = 10";
    an_invalid_duration: "duration = \"10s\"" => "duration = \"ten seconds\"";
    a_share_above_100_percent: "loss = \"0.5%\"" => "loss = \"101%\"";
    a_partition_of_an_unknown_node: "\"n5\"" => "\"n6\"";
    a_node_in_two_groups: "[[\"n4\", \"n5\"]]" => "[[\"n4\"], [\"n4\", \"n5\"]]";
    a_partition_that_separates_nothing: "[[\"n4\", \"n5\"]]" => "[]";
    a_crash_of_an_unknown_node: "node = \"n2\"" => "node = \"n0\"";
    a_read_quorum_above_the_replicas: "nodes = 5" => "nodes = 5\nr = 4";
    more_replicas_than_nodes: "nodes = 5" => "nodes = 2\nn = 3";
    an_unknown_consistency: "nodes = 5" => "nodes = 5\nconsistency = \"strong\"";
    a_consistency_that_does_not_exist_yet: "keys = 40" => "keys = 40\nconsistency = \"linearizable\"";
    clients_of_an_unknown_node: "keys = 40" => "keys = 40\nnodes = [\"n1\", \"n9\"]";
    clients_without_nodes: "keys = 40" => "keys = 40\nnodes = []";
    a_write_quorum_above_the_replicas: "keys = 40" => "keys = 40\nw = 4";
    writes_on_no_disk: "keys = 40" => "keys = 40\ndw = 0";
    more_zones_than_exist: "keys = 40" => "keys = 40\nzones = 2";
    clients_that_stop_before_they_start: "start = \"2s\"" => "start = \"5s\"\nstop = \"4s\"";
    an_unknown_edition: "[cluster]" => "edition = 3\n[cluster]";
    a_swarm_without_kinds: "[storage]" => "[swarm]\nkinds = []\n[storage]";
    a_reordering_by_nothing: "[storage]" => "[[fault]]\nreordering = { at = '6s', share = '9%', by = '0s' }\n[storage]";
    an_unknown_level: "nodes = 5" => "nodes = 5\nw = \"most\"";
    a_fault_after_the_end: "at = \"5s\"" => "at = \"11s\"";
    a_partition_that_outlasts_the_run: "for = \"3s\"" => "for = \"7s\"";
    bounds_in_the_wrong_order: "min = \"10ms\"" => "min = \"50ms\"";
    a_setting_that_the_core_rejects: "suspect_after = \"1500ms\"" => "suspect_after = \"100ms\"";
    an_unknown_fact: "[storage]" => "[expect]\nfacts = [\"tea_served\"]\n[storage]";
    a_fact_both_required_and_forbidden: "[storage]" =>
        "[expect]\nfacts = [\"repaired\"]\nnever = [\"repaired\"]\n[storage]";
    an_unknown_guarantee: "[storage]" => "[expect]\nholds = [\"causal\", \"strong\"]\n[storage]";
    a_guarantee_both_held_and_broken: "[storage]" =>
        "[expect]\nholds = [\"causal\"]\nbreaks = [\"causal\"]\n[storage]";
    a_latency_of_an_unknown_operation: "[storage]" => "[expect]\nlatency = { got = { p99 = \"1ms\" } }\n[storage]";
    clients_with_both_a_think_time_and_a_rate: "keys = 40" => "keys = 40\nrate = 100";
    more_hot_keys_than_keys: "keys = 40" => "keys = 40\nchoice = { hot = { keys = 40, share = \"90%\" } }";
    an_unknown_choice: "keys = 40" => "keys = 40\nchoice = \"normal\"";
    an_unknown_key_in_the_second_group: "[clients]" => "[[clients]]\n[[clients]]\nclosed = true";
    a_clock_fault_of_two_kinds:
        "restart = { at = \"6s\", node = \"n2\" }" =>
        "clock = { at = \"6s\", node = \"n2\", jump = \"+2s\", freeze = true }";
    a_jump_without_a_sign:
        "restart = { at = \"6s\", node = \"n2\" }" => "clock = { at = \"6s\", node = \"n2\", jump = \"2s\" }";
    a_monotonic_clock_that_goes_back:
        "restart = { at = \"6s\", node = \"n2\" }" =>
        "clock = { at = \"6s\", node = \"n2\", clock = \"mono\", jump = \"-2s\" }";
    a_swap_of_one_node:
        "restart = { at = \"6s\", node = \"n2\" }" => "swap = { at = \"6s\", nodes = [\"n2\", \"n2\"] }";
    a_copy_older_than_the_run:
        "restart = { at = \"6s\", node = \"n2\" }" => "restore = { at = \"6s\", node = \"n2\", age = \"7s\" }";
    a_rolling_restart_that_takes_too_long:
        "restart = { at = \"6s\", node = \"n2\" }" => "rolling = { at = \"6s\", every = \"2s\", for = \"1s\" }";
    a_clean_stop_that_loses_data:
        "restart = { at = \"6s\", node = \"n2\" }" =>
        "rolling = { at = \"6s\", every = \"400ms\", for = \"1s\", clean = true, on = \"job\" }";
    a_partition_of_an_unknown_zone:
        "groups = [[\"n4\", \"n5\"]]" => "zones = [[\"attic\"]]";
    a_rate_of_an_unknown_fault: "[storage]" => "[rates]\nearthquake = { every = \"10s\" }\n[storage]";
    an_unknown_aim: "[storage]" => "[adversary]\nevery = \"1s\"\naims = [\"moon\"]\n[storage]";
    an_adversary_without_means:
        "[storage]" => "[adversary]\nevery = \"1s\"\naims = [\"sync\"]\nkinds = [\"wipe\"]\n[storage]";
    an_unknown_shape: "[network]" => "[network]\nshape = \"round\"";
    an_unknown_limit: "[storage]" => "[limits]\nops = 1\n[storage]";
    a_limit_outside_its_range: "[storage]" => "[limits]\nexchange_keys = 0\n[storage]";
    a_limit_set_twice: "[storage]" => "[limits]\ntable_bytes = 4096\n[storage]";
    a_limit_of_another_layer_in_the_storage_table: "[storage]" => "[storage]\nops_max = 4";
    a_missing_key: "nodes = 5" => "";
    a_file_that_is_not_toml: "[cluster]" => "[cluster";
}
