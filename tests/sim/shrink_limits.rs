//! Tests for `kvsim shrink` on runs that violate a limit of their scenario.

use serde_json::Value;

use crate::command::{Folder, json, kvsim};
use crate::shrink::shrunk;

/// One client writes to a single node for half a second.
const WRITER: &str = "cluster.nodes = 1\nrun.duration = '1s'\n\
    clients = { count = 1, keys = 1, mix = { put = 1 } }\n";

fn count(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

fn certificate(object: &Value) -> &str {
    object["certificate"].as_str().expect("a sentence")
}

#[test]
fn a_percentile_becomes_the_number_of_slow_operations_that_it_allowed() {
    let scenario = format!("{WRITER}expect.latency.put.p90 = '1us'");
    let (object, text) = shrunk(&Folder::new("percentile"), &scenario, "5m");
    let allowed = count(&object["operations"][0]) / 10;
    assert!(allowed > 1 && count(&object["operations"][1]) == allowed + 1, "{object}");
    assert!(
        text.contains(&format!("latency = {{ put = {{ except = {allowed}, max = \"1us\" }} }}")),
        "{text}"
    );
}

#[test]
fn operations_that_wait_behind_a_slow_one_are_a_different_failure() {
    let kind = |except: u64| {
        let operations = ["1s", "1001ms", "1002ms"]
            .map(|at| format!("{{ at = '{at}', client = 0, op = 'get', key = 'k0', node = 'n1' }}"));
        let scenario = format!(
            "cluster.nodes = 1\nrun.duration = '2s'\nclients.operations = [{}]\n\
             expect.latency.get = {{ max = '20ms', except = {except} }}\n\
             [[fault]]\npause = {{ at = '990ms', for = '100ms', node = 'n1' }}",
            operations.join(", ")
        );
        shrunk(&Folder::new("queued"), &scenario, "5m").0["kind"].take()
    };
    assert_eq!([0, 1].map(kind), ["above-limit", "queued-in-client"]);
}

#[test]
fn a_deadline_that_is_out_of_reach_is_not_shrunk_to_a_run_in_which_nothing_happens() {
    let scenario = format!("{WRITER}expect.by.tombstone_removed = '1s'");
    let (object, _) = shrunk(&Folder::new("deadline"), &scenario, "5m");
    assert!(
        object["original"] == true && certificate(&object).contains("misses the deadline even"),
        "{object}"
    );
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn a_plan_for_a_missed_deadline_keeps_the_cause_of_the_fact_and_the_obstacle() {
    let scenario = "cluster = { nodes = 3, sweep_every = '1s' }\nrun = { duration = '20s', heal_every = '0s' }\n\
        expect.by.tombstone_removed = '19s'\nfault = [{ crash = { at = '1s', node = 'n3' } }]\n\
        [[clients]]\noperations = [{ at = '2s', client = 0, op = 'del', key = 'k9', node = 'n1' }]\n\
        [[clients]]\ncount = 1\nstop = '4s'\nmix = { get = 1 }";
    let (object, text) = shrunk(&Folder::new("obstacle"), scenario, "5m");
    assert_eq!([count(&object["operations"][1]), count(&object["faults"][1])], [1, 1], "{text}");
    assert!(text.contains("op = \"del\"") && text.contains("duration = \"19001ms\""), "{text}");
    assert!(certificate(&object).contains("meets it without fault 1"), "{object}");
}

#[test]
fn a_wrong_last_read_keeps_the_operations_on_its_key_and_nothing_else() {
    let scenario = "cluster.nodes = 1\nrun.duration = '1s'\nexpect.last_read = { A = [], a = ['1'], b = ['3'] }\n\
        fault = [{ pause = { at = '100ms', for = '10ms', node = 'n1' } }]\nclients.operations = [\n\
        { at = '500ms', client = 0, op = 'put', key = 'a', value = '1', node = 'n1' },\n\
        { at = '550ms', client = 0, op = 'put', key = 'b', value = '3', node = 'n1' },\n\
        { at = '600ms', client = 0, op = 'put', key = 'a', value = '2', node = 'n1' },\n\
        { at = '650ms', client = 0, op = 'get', key = 'b', node = 'n1' },\n\
        { at = '700ms', client = 0, op = 'get', key = 'a', node = 'n1' }]";
    let (object, text) = shrunk(&Folder::new("last-read"), scenario, "5m");
    assert_eq!([count(&object["operations"][1]), count(&object["faults"][1])], [3, 0], "{text}");
    assert!(text.contains("\n# last-read: get a by c0") && !text.contains("\"b\""), "{text}");
    assert!(object["met"].as_object().is_some_and(|met| met.keys().all(|it| !it.contains("other-values"))));
    let siblings = scenario.replace("a = ['1']", "a = ['1', '2']").replace("'100ms'", "'595ms'");
    let (object, text) = shrunk(&Folder::new("last-read-siblings"), &siblings, "5m");
    assert_eq!([count(&object["operations"][1]), count(&object["faults"][1])], [3, 1], "{text}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn a_plan_for_low_throughput_keeps_a_steady_load_and_the_fault_that_interrupts_it() {
    let scenario = "cluster.nodes = 1\nrun = { duration = '8s', heal_every = '0s' }\nexpect.throughput = '50%'\n\
        clients = { count = 4, keys = 5 }\n\
        fault = [{ pause = { at = '1s', for = '50ms', node = 'n1' } },\n\
        { pause = { at = '3s', for = '1500ms', node = 'n1' } }]";
    let (object, text) = shrunk(&Folder::new("throughput"), scenario, "5m");
    assert!(object["check"] == "throughput" && object["generated"] == true, "{object}");
    assert!(
        count(&object["faults"][1]) == 1 && text.contains("1500ms") && text.contains("count = 4"),
        "{text}"
    );
    assert!(certificate(&object).contains("meets it without fault 1"), "{object}");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn a_failure_that_needs_hundreds_of_operations_keeps_a_lighter_generated_load() {
    let folder = Folder::new("load");
    let scenario = "cluster.nodes = 1\nrun.duration = '2s'\nexpect.latency.put.p50 = '1us'\n\
        clients = [{ count = 8, mix = { put = 1 } }, { count = 2, mix = { get = 1 } }]";
    let (object, text) = shrunk(&folder, scenario, "5m");
    assert!(
        object["generated"] == true && certificate(&object).starts_with("1-minimal as a load"),
        "{object}"
    );
    assert!(count(&object["operations"][1]) < count(&object["operations"][0]) * 2 / 3, "{object}");
    assert!(!text.contains(", client = ") && !text.contains("get = 1"), "{text}");
    let plan = folder.0.join("small.toml");
    let explained = json(&kvsim(["explain", plan.to_str().expect("valid UTF-8"), "--json", "--time", "1us"]));
    assert!(explained["check"] == "latency" && explained["from"].is_null(), "a plan is not shrunk again");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn a_slowdown_becomes_a_fixed_latency_under_a_generated_load() {
    let scenario = "cluster = { nodes = 4, founders = 3, gossip_every = '200ms' }\n\
        run = { duration = '40s', heal_every = '0s' }\nexpect.slowdown = '50%'\n\
        clients = { count = 2, keys = 5, start = '1s', nodes = ['n1'] }\n\
        [[fault]]\nrestart = { at = '2s', node = 'n4' }\n\
        [[fault]]\ndelay = { at = '2s', for = '1s', by = { min = '20ms', max = '20ms' } }";
    let (object, text) = shrunk(&Folder::new("slowdown"), scenario, "5m");
    assert!(object["check"] == "slowdown" && object["generated"] == true, "{object}");
    assert!(text.contains("\nlatency_during_change = ") && !text.contains("\nslowdown = "), "{text}");
}
