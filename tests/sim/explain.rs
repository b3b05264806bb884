//! Tests for `kvsim explain` and `kvsim debug`.

use std::assert_matches;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::command::{BROKEN, Folder, LIGHT, UNHEALED, code, command, json, kvsim, out};

const FAILURE: &str = "tests/sim/small-failure.toml";
const PASSES: &str = "\nwith the changes\nPASS: ";

/// Returns the debugger's output for the given commands.
fn debug(scenario: &str, seed: &str, commands: &str) -> String {
    let output = kvsim(["debug", scenario, "--seed", seed, "-x", commands]);
    assert_eq!(code(&output), 0, "{output:?}");
    out(&output)
}

#[test]
fn an_explanation_shows_the_events_required_for_a_failure() {
    let output = kvsim(["explain", FAILURE, "--seed", "1"]);
    assert_eq!(code(&output), 0, "{output:?}");
    insta::assert_snapshot!(out(&output));
}

/// Verifies the explanation: omitting any marked event, or adding any reported delay, makes the run pass.
#[test]
fn omitting_a_required_event_makes_the_run_pass() {
    let folder = Folder::new("explain");
    let drawing = folder.0.join("drawing.svg");
    let drawing = drawing.to_str().expect("valid UTF-8");
    let explained = json(&kvsim(["explain", FAILURE, "--seed", "1", "--json", "--svg", drawing]));
    let events = |name: &str, of: &str| -> Vec<u64> {
        let list = explained["needed"][name].as_array().expect("a list");
        list.iter()
            .map(|one| if of.is_empty() { one } else { &one[of] }.as_u64().expect("a number"))
            .collect()
    };
    let (frames, late, delays) = (events("frames", ""), events("late", "event"), events("late", "delay_ns"));
    let others = events("others", "");
    assert!(!late.is_empty() && others.len() == 3, "{explained}");
    let changes = frames.iter().chain(&others).map(|event| (event, "omit".into()));
    let delays = late.iter().zip(delays).map(|(event, delay)| (event, format!("delay {delay}ns")));
    for (event, change) in changes.chain(delays) {
        let told = debug(FAILURE, "1", &format!("goto #{}; {change}; verdict", event - 1));
        assert!(told.contains(PASSES), "{told}");
    }
    assert!(debug(FAILURE, "1", "verdict").contains("SAFETY: "));

    let text = fs::read_to_string(drawing).expect("the drawing");
    let drawing = roxmltree::Document::parse(&text).expect("XML");
    let texts: Vec<&str> = drawing.descendants().filter_map(|node| node.text()).collect();
    let rows = explained["rows"].as_array().expect("a list");
    assert!(rows.len() > 5);
    for row in rows {
        let what = row["what"].as_str().expect("a description");
        assert!(texts.iter().any(|text| text.contains(what)), "{row}");
    }
    let needed = drawing.descendants().filter(|node| node.attribute("class") == Some("needed")).count();
    assert_eq!(needed, explained["needed"]["marks"].as_object().expect("a map").len());
}

#[test]
fn an_explanation_follows_a_failure_into_the_healed_copy() {
    let folder = Folder::new("explain-healed");
    let path = folder.0.join("healed.toml");
    fs::write(&path, UNHEALED).expect("a file");
    let path = path.to_str().expect("valid UTF-8");
    let output = kvsim(["explain", path, "--seed", "1"]);
    let told = out(&output).split_whitespace().collect::<Vec<_>>().join(" ");
    for part in [
        "n3 has stopped",
        "in a copy of the world, clients stop and all faults end → n3 has started",
        " in the end ",
        "frames received after the last request or fault (#",
        "names a write",
    ] {
        assert!(told.contains(part), "{part}: {output:?}");
    }
    // The restart is attributed to the crash and has the same event number in the debugger as in the explanation.
    let explained = json(&kvsim(["explain", path, "--seed", "1", "--json"]));
    let last = explained["copied_after"].as_u64().expect("a number");
    assert_eq!(explained["needed"]["marks"][(last + 1).to_string()], "^", "{explained}");
    let stepped = debug(path, "1", &format!("goto {last}; calm; next"));
    let start = format!("#{} ", last + 1);
    assert!(stepped.lines().any(|line| line.starts_with(&start) && line.ends_with("calm")), "{stepped}");
}

#[test]
fn a_run_that_passes_cannot_be_explained() {
    let output = kvsim(["explain", LIGHT, "--seed", "42"]);
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(code(&output) == 2 && complaint.contains("the verdict is pass"), "{complaint}");
}

#[test]
fn a_question_gets_the_same_answer_as_in_the_debugger() {
    let ask =
        |question: &str| kvsim(["explain", FAILURE, "--seed", "1"].into_iter().chain(question.split(' ')));
    assert_eq!(json(&ask("why n1 k0 --json")), answer_at("end", "why n1 k0"));
    assert_eq!(json(&ask("--at 101ms --json why n1 k0")), answer_at("101ms", "why n1 k0"));
    assert!(out(&ask("why op 2")).contains("op 2: c1 put k0"));
    for wrong in ["why op 4", "why n9 k0", "omit", "--at end", "why op 2 --svg why.svg"] {
        assert_eq!(code(&ask(wrong)), 2, "{wrong}");
    }
}

#[test]
fn the_debugger_traces_data_and_suspicions_to_their_origin() {
    let told = debug(LIGHT, "42", "until n1 down n4; why n1 down n4; show n1");
    assert!(
        told.contains("suspects") && told.contains("partition") && told.contains("since event #"),
        "{told}"
    );
    let told = debug(LIGHT, "42", "until n3 has k1; next 300; why n3 has k1; show k1; why c0");
    assert!(told.contains("→ n3 has c") && told.contains("replica 1"), "{told}");
}

#[test]
fn the_debugger_rewinds_to_the_moment_an_event_occurred() {
    let told = debug(LIGHT, "42", "until fact hint_stored; goto 6s; since fact member_down; next n2; back 2");
    let moments: Vec<u64> =
        told.lines().filter_map(|line| line.strip_prefix('#')?.split(' ').next()?.parse().ok()).collect();
    let [stored, six, since, next, back] = moments[..] else { panic!("{told}") };
    assert!(stored < six && since <= six && since < next && back + 2 == next, "{told}");
}

#[test]
fn the_debugger_shows_the_members_of_the_layout() {
    let shown = debug("scenarios/two-nodes.toml", "1", "goto 5s; show");
    assert!(shown.contains(": n1 n2, N="), "{shown}");
}

#[test]
fn quit_ends_a_list_of_commands() {
    assert_eq!(debug(LIGHT, "42", "show; quit; next"), debug(LIGHT, "42", "show"));
}

#[test]
fn a_script_gets_each_answer_before_its_input_ends() {
    let mut debugger = command(["debug", FAILURE, "--seed", "1", "--json"]);
    let mut child = debugger.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    let (output, (sender, answers)) = (child.stdout.take().expect("a pipe"), mpsc::channel());
    thread::spawn(move || sender.send(BufReader::new(output).lines().next()));
    writeln!(child.stdin.as_mut().expect("a pipe"), "next").expect("the debugger reads its input");
    let answer = answers.recv_timeout(Duration::from_secs(60));
    // `wait` closes the debugger's input.
    assert!(child.wait().expect("it ends").success() && matches!(answer, Ok(Some(Ok(_)))), "{answer:?}");
}

#[test]
fn repeating_since_visits_earlier_occurrences() {
    let told = debug(LIGHT, "42", "goto 6s; since fact member_down; since fact member_down");
    let moments: Vec<u64> =
        told.lines().filter_map(|line| line.strip_prefix('#')?.split(' ').next()?.parse().ok()).collect();
    assert_matches!(moments[..], [_, last, earlier] if earlier < last, "{told}");
}

#[test]
fn the_debugger_explains_why_a_command_fails() {
    for (commands, complaint) in [
        ("dance", "unknown command: dance"),
        ("goto", "expected: goto #120, or goto 1.5s"),
        ("until n9 has k1", "n9 is not a node: expected a name from n1 to n5"),
        ("until fact magic", "unknown fact magic: expected one of cluster_founded"),
        ("fault crash = { node = \"n7\" }", "n7"),
        ("fault crash", "expected a fault such as"),
        ("goto yesterday", "expected #120, 1.5s or end"),
        ("since n1 down n2", "this has not happened before"),
        ("diff", "expected one or two moments"),
        ("back -9223372036854775808", "expected a number from 0 upwards"),
        ("why op 0", "numbered from 1"),
        ("undo", "there is no change to undo"),
        ("goto end; omit", "the run has ended"),
        ("goto 1s; calm; fault crash = { node = \"n2\" }", "no fault starts in the calm phase"),
        ("goto 5500ms; reboot n2", "not running"),
    ] {
        let output = kvsim(["debug", LIGHT, "--seed", "42", "-x", commands]);
        let told = String::from_utf8_lossy(&output.stderr);
        assert!(code(&output) == 1 && told.contains(complaint), "{commands}: {told}");
    }
    let output = kvsim(["debug", LIGHT, "--seed", "42", "--json", "-x", "next 5"]);
    let object: Value = json(&output);
    assert_eq!((&object["event"], &object["error"]), (&5.into(), &Value::Null));
}

/// A fault injected in the debugger has the same effect as one declared in the scenario.
#[test]
fn a_fault_injected_in_the_debugger_changes_the_run() {
    let told = debug(
        LIGHT,
        "42",
        "goto 2s; fault crash = { node = \"n3\", for = \"1s\" }; goto 2500ms; show; verdict",
    );
    assert!(told.contains("n3   not running") && told.contains(PASSES), "{told}");
}

#[test]
fn a_reboot_loses_only_unsynced_data() {
    let after =
        |event: &str| debug(FAILURE, "1", &format!("until event {event}; reboot n1; next; diff 99ms"));
    let (unsynced, synced) = (after("c1 to n1"), after("c1 to n1; until event synced n1"));
    assert!(unsynced.contains("recovered") && !unsynced.contains("k0 on n1"), "{unsynced}");
    assert!(synced.contains("recovered") && synced.contains("k0 on n1: nothing → 1"), "{synced}");
}

/// Debugs the small failing scenario, starting at `address`, and returns one command's output as JSON.
fn answer_at(address: &str, command: &str) -> Value {
    json(&kvsim(["debug", FAILURE, "--seed", "1", "--at", address, "--json", "-x", command]))
}

#[test]
fn a_script_gets_each_answer_as_data() {
    let commands = "until event c1 to n1; show; until event synced n1; show k0; show n1; diff 99ms; why n1 k0; \
                    omit; verdict";
    let output = kvsim(["debug", FAILURE, "--seed", "1", "--json", "-x", commands]);
    let parse = |line| serde_json::from_str::<Value>(line).expect("one object per line")["data"].take();
    let answers: Vec<Value> = out(&output).lines().map(parse).collect();
    let [moved, cluster, _, key, node, diff, why, _, verdict] = &answers[..] else { panic!("{output:?}") };
    assert!(text(&moved["last"]).contains("c1 to n1") && moved["next"]["at_ns"].is_u64(), "{moved}");
    let (copy, put) = (&key["nodes"][0]["copy"], &key["operations"][1]);
    assert_eq!((&cluster["waiting"][1], &put["number"]), (put, &2.into()));
    assert!(put["value"].is_string() && copy["versions"][0]["value"] == put["value"], "{key}");
    let log = &node["outlook"]["log"];
    assert!(log["durable"].as_u64() < log["appended"].as_u64(), "later writes await the next sync: {log}");
    assert_eq!((&diff["copies"][0]["node"], &diff["copies"][0]["new"]), (&1.into(), copy));
    assert_eq!(why["events"][1]["from"], "n2", "the other value arrived last");
    assert!(verdict["original"]["verdict"] != "pass" && verdict["changed"]["verdict"].is_string());
}

#[test]
fn a_fact_that_exceeds_its_limit_is_reported_with_its_node_and_time() {
    let folder = Folder::new("excess");
    let scenario =
        "[cluster]\nnodes = 3\n[run]\nduration = \"1s\"\n[expect]\nat_most = { write_acknowledged = 1 }\n";
    let path = folder.0.join("limit.toml");
    fs::write(&path, scenario).expect("a writable folder");
    let path = path.to_str().expect("valid UTF-8");
    let report = json(&kvsim(["run", path, "--seed", "1", "--json"]));
    let second = debug(path, "1", "until fact write_acknowledged; until fact write_acknowledged");
    let (node, at) = text(&report["summary"]["place"]).split_once(", at ").expect("a node and a time");
    let event = second.lines().rfind(|line| line.starts_with('#')).expect("an event");
    assert!(event.contains(at) && event.contains(node), "{event} is not on {node} at {at}");
    let story = json(&kvsim(["explain", path, "--seed", "1", "--json"]))["story"].to_string();
    assert!(story.contains("write_acknowledged exceeds its limit"), "{story}");
}

#[test]
fn a_fault_starts_at_the_time_given_to_goto_and_its_address_reopens_it() {
    let script = "goto 90ms; fault crash = { node = \"n2\", on = \"now\" }; goto 95ms; diff 90ms; address";
    let told = debug(FAILURE, "1", script);
    assert!(told.contains("→ not running") && told.contains("0.090000s"), "{told}");
    let address = told.rsplit('\'').nth(1).expect("a quoted address");
    assert_eq!(answer_at(address, "show n2")["data"]["running"], false);
    let past = "goto 150ms; fault crash = { node = \"n2\", at = \"1ms\" }";
    assert!(debug(FAILURE, "1", past).contains("that time has passed"));
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

#[test]
fn the_verdict_command_shows_both_outcomes_even_before_a_change_takes_effect() {
    let explained = json(&kvsim(["explain", FAILURE, "--seed", "1", "--json"]));
    let answer = answer_at(&format!("{}; 0", text(&explained["nearest"]["address"])), "verdict");
    let told = text(&answer["text"]);
    assert!(told.starts_with("without the changes\nSAFETY: ") && told.contains(PASSES), "{told}");
}

#[test]
fn an_address_reopens_the_same_moment_but_only_in_the_same_run() {
    let changes = "100ms; delay 1234567ns; omit; 101ms; fault crash = { node = 'n2', on = 'now', for = \"20ms\" }; 110ms";
    let there = answer_at(changes, "show");
    assert!(text(&there["text"]).contains("n2   not running"), "{there}");
    let line = answer_at(changes, "address");
    let line = text(&line["text"]).trim().replacen("kvsim", "\"$0\"", 1) + " --json -x show";
    let opened = Command::new("sh").args(["-c", &line, env!("CARGO_BIN_EXE_kvsim")]).output();
    assert_eq!(json(&opened.expect("a shell")), there);

    let other = kvsim(["debug", FAILURE, "--seed", "2", "--at", text(&there["address"])]);
    let complaint = String::from_utf8_lossy(&other.stderr);
    assert!(code(&other) == 2 && complaint.contains("from a different run"), "{complaint}");
}

#[test]
fn the_debugger_shows_what_changed_between_two_moments() {
    let answer = answer_at("150ms; fault crash = { node = 'n2', on = 'now' }; 3", "diff 99ms 160ms");
    let told = text(&answer["text"]);
    for change in ["→ not running", "k0 on n1: nothing → ", "→ 3 ok, 0 failed", "write_acknowledged: 0 → 2"]
    {
        assert!(told.contains(change), "{change}: {told}");
    }
    assert!(!told.contains("\n  n1:") && !told.contains("on n2") && answer["event"] == 3, "{answer}");
    assert_eq!(answer_at("120ms", "diff 120ms")["text"], "  no differences\n");
}

#[test]
fn a_frame_is_in_flight_until_it_arrives() {
    let frame = "n1 to n2: k0: asks to store 1";
    let told = debug(FAILURE, "1", &format!("until event {frame}; frames; back; frames n2"));
    let lists: Vec<&str> = told.split("\n> ").filter(|answer| answer.starts_with("frames")).collect();
    let is_in = |list: &str| list.lines().any(|line| line.ends_with(frame));
    assert!(!is_in(lists[0]) && is_in(lists[1]) && !lists[1].contains("wake"), "{told}");
}

#[test]
fn the_debugger_and_the_report_use_the_same_operation_numbers() {
    let report = json(&kvsim(["run", FAILURE, "--seed", "1", "--json"]));
    for place in 0..3 {
        let line = text(&report["summary"]["context"][place][1]);
        let [number, _, result] = line.split(": ").collect::<Vec<_>>()[..] else { panic!("{line}") };
        let answer = answer_at("0", &format!("why {number}"));
        let told = text(&answer["text"]);
        assert!(told.starts_with(line) && told.trim_end().ends_with(result), "{line}: {told}");
        assert_eq!(answer["event"], 0);
    }
    assert!(text(&answer_at("0", "why op 4")["error"]).contains("from 1 to 3"));
}

/// Runs the debugger on three nodes, of which n1 receives a put of A at 1 s and then `operation`.
fn debug_after_a_put(name: &str, operation: &str, rest: &str, commands: &str) -> String {
    let folder = Folder::new(name);
    let path = folder.0.join("run.toml");
    let operations = ["at = '1s', op = 'put', value = 'A'", operation]
        .map(|it| format!("{{ {it}, client = 0, key = 'k0', node = 'n1' }}"));
    let text = format!(
        "cluster.nodes = 3\nrun.duration = '8s'\nclients.operations = [{}]\n{rest}",
        operations.join(", ")
    );
    fs::write(&path, text).expect("a file");
    debug(path.to_str().expect("valid UTF-8"), "1", commands)
}

#[test]
fn a_proposal_for_a_strong_key_names_its_round() {
    let folder = Folder::new("round");
    let path = folder.0.join("run.toml");
    let text = "cluster.nodes = 3\nrun.duration = '2s'\n\
        clients.operations = [{ at = '1s', client = 0, op = 'put', key = 'strong:a', value = 'A', node = 'n1' }]";
    fs::write(&path, text).expect("a file");
    let commands = format!("until fact register_promised{}", "; next".repeat(20));
    let told = debug(path.to_str().expect("valid UTF-8"), "1", &commands);
    assert!(told.contains("asks to accept A for round 1 by n"), "{told}");
}

#[test]
fn a_delayed_value_is_traced_to_its_own_write() {
    let delay =
        "[[fault]]\ndelay = { at = '900ms', for = '1s', to = ['n3'], by = { min = '300ms', max = '300ms' } }";
    let told = debug_after_a_put(
        "delayed",
        "at = '1100ms', op = 'put', value = 'B'",
        delay,
        "until n3 has k0; why n3 k0",
    );
    assert!(told.contains("put k0 = A") && !told.contains("put k0 = B"), "{told}");
}

#[test]
fn the_debugger_shows_when_a_value_expires() {
    let told =
        debug_after_a_put("expiring", "at = '2s', op = 'expire', expires = '500ms'", "", "goto 3s; show k0");
    for expected in ["has A until 2.5s", "expire k0 until 2.5s", "expired on this node"] {
        assert!(told.contains(expected), "{told}");
    }
}

#[test]
fn the_debugger_can_restore_a_copy_that_is_yet_to_be_taken() {
    let commands = "goto 500ms; fault restore = { at = '3s', node = 'n2', age = '2200ms', for = '10ms' }";
    let told = debug_after_a_put(
        "restored",
        "at = '2s', op = 'get'",
        "",
        &format!("{commands}; until fact old_copy_noticed; show n2"),
    );
    assert!(told.contains("restoring its disk"), "{told}");
}

#[test]
fn an_explanation_admits_that_its_time_has_run_out() {
    let explained = json(&kvsim(["explain", FAILURE, "--seed", "1", "--json", "--time", "1us"]));
    assert!(explained["needed"]["tried"] == 0 && explained["needed"]["skipped"] != 0, "{explained}");
    let told = out(&kvsim(["explain", FAILURE, "--seed", "1", "--time", "1us"]));
    assert!(told.contains("found no passing run within the time limit"), "{told}");
}

#[test]
fn an_explanation_says_that_it_has_no_smaller_run_to_save() {
    let output = kvsim(["explain", FAILURE, "--seed", "1", "--time", "1us", "--out", "unused.toml"]);
    let notice = String::from_utf8_lossy(&output.stderr);
    assert!(code(&output) == 0 && notice.contains("unused.toml is not written"), "{output:?}");
}

#[test]
fn the_debugger_says_which_later_changes_it_discards() {
    let told = debug(FAILURE, "1", "goto 30; omit; goto 25; reboot n2");
    assert!(told.contains("discarded the later change `omit` after #30"), "{told}");
}

#[test]
fn going_back_gives_the_same_state_hash() {
    let output =
        kvsim(["debug", LIGHT, "--seed", "42", "--json", "-x", "g 1900; show; n 700; show; b 700; show"]);
    let answers = out(&output);
    let answers =
        answers.lines().skip(1).step_by(2).map(|line| serde_json::from_str(line).expect("an object"));
    let answers: Vec<Value> = answers.collect();
    let hashes: Vec<&str> = answers.iter().map(|answer| text(&answer["data"]["state_hash"])).collect();
    assert!(hashes[0] == hashes[2] && hashes[0] != hashes[1], "{hashes:?}");
    assert!(text(&answers[2]["text"]).contains(hashes[0]));
}

#[test]
fn the_debugger_says_that_a_node_no_longer_has_its_hint() {
    let script = "until fact hint_stored; show k0; show k1; show k2; show k3";
    let told = debug(LIGHT, "42", script);
    let shown = told.split("\n> show ").find(|shown| shown.contains("non-replica has nothing, holds a hint"));
    let (key, rest) = shown.and_then(|shown| shown.split_once('\n')).expect("a key with a hint");
    let line =
        rest.lines().find(|line| line.contains("non-replica has nothing, holds a hint")).expect("a node");
    let node = line.split_whitespace().next().expect("a name");
    let told = debug(LIGHT, "42", &format!("goto end; why {node} has {key}; since {node} has {key}"));
    let told = told.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in
        [&format!("no longer true: {node} now has nothing"), "deleted its hint", "it last became true here"]
    {
        assert!(told.contains(part), "{part}: {told}");
    }
}

/// Returns the nearest passing run for a single read that fails because of `settings`.
fn nearest_to_a_failed_read(name: &str, settings: &str) -> serde_json::Value {
    let folder = Folder::new(name);
    let path = folder.0.join("run.toml");
    let scenario = "cluster.nodes = 1\nrun.duration = '2s'\n\
        clients.operations = [{ at = '1s', client = 0, op = 'get', key = 'k0', node = 'n1' }]";
    fs::write(&path, format!("{scenario}\n{settings}")).expect("a file");
    let path = path.to_str().expect("valid UTF-8");
    json(&kvsim(["explain", path, "--seed", "1", "--json"]))["nearest"].take()
}

/// The run also passes without the read, but only the pause explains the failure.
#[test]
fn the_nearest_passing_run_does_not_merely_hide_the_failure() {
    let settings = "expect.latency.get.max = '100ms'\n\
        fault = [{ pause = { at = '900ms', for = '500ms', node = 'n1' } }]";
    let nearest = nearest_to_a_failed_read("explain-cause", settings);
    assert!(nearest["hides"] == false && text(&nearest["text"]).contains("(pause)"), "{nearest}");
}

/// Any read is too slow for this limit, so the only way to avoid the failure is to prevent the read.
#[test]
fn an_explanation_admits_that_a_change_may_only_hide_the_failure() {
    let nearest = nearest_to_a_failed_read("explain-hides", "expect.latency.get.max = '1us'");
    assert_eq!(nearest["hides"], true, "{nearest}");
    assert!(text(&nearest["text"]).contains("may only hide the failure"), "{nearest}");
}

/// Gossip has had no time to announce the hint.
#[test]
fn an_explanation_tells_what_a_coordinator_has_not_heard() {
    let folder = Folder::new("explain-beliefs");
    let path = folder.0.join("run.toml");
    let scenario = "cluster = { nodes = 3, n = 2 }\nrun.duration = '6s'\nexpect.latency.get.max = '1us'\n\
        fault = [{ crash = { at = '3s', node = 'n2' } }]\n\
        [clients]\ntimeout = '2s'\nr = 'one'\noperations = [\n\
        { at = '3100ms', client = 0, op = 'put', key = 'k7', value = '1', node = 'n1' },\n\
        { at = '3101ms', client = 0, op = 'get', key = 'k7', node = 'n1' }]";
    fs::write(&path, scenario).expect("a file");
    let path = path.to_str().expect("valid UTF-8");
    let told = json(&kvsim(["explain", path, "--seed", "1", "--json", "--time", "1ms"]));
    let setting = "3 nodes, N=2 R=quorum W=quorum, sloppy quorums. Client c0 sets r = one. \
        In the end, the replicas of k7 are n2 n1.";
    assert_eq!(told["setting"], setting);
    let story = told["story"].to_string();
    assert_eq!(story.matches("(n1 has not heard that n3 keeps a hint for n2)").count(), 1, "{story}");
}

/// Returns the explanation of a run with `fault`, in which a key is deleted after 3 s and read after 11 s.
fn explain_a_late_read(name: &str, fault: &str) -> Value {
    let folder = Folder::new(name);
    let path = folder.0.join("run.toml");
    let scenario = format!(
        "cluster = {{ nodes = 3, sweep_every = '1s', gossip_every = '100ms', exchange_every = '200ms' }}\n\
        run.duration = '12s'\nexpect.latency.get.max = '1us'\nfault = [{fault}]\nclients.operations = [\n\
        {{ at = '3100ms', client = 0, op = 'del', key = 'k7', node = 'n1' }},\n\
        {{ at = '11s', client = 0, op = 'get', key = 'k7', node = 'n1' }}]"
    );
    fs::write(&path, scenario).expect("a file");
    json(&kvsim(["explain", path.to_str().expect("valid UTF-8"), "--seed", "1", "--json", "--time", "1ms"]))
}

#[test]
fn an_explanation_tells_why_a_sweep_stands_still() {
    let stalls = |fault: &str| explain_a_late_read("explain-stalls", fault)["stalls"].to_string();
    let loss = |span, kind| {
        format!(
            "{{ loss = {{ at = '3s', for = '{span}', to = ['n2'], share = '100%', only = ['{kind}'] }} }}"
        )
    };
    assert_eq!(stalls(&loss("4s", "store")), "[]", "that stall has ended");
    for (fault, reason) in [
        ("{ crash = { at = '3s', node = 'n2' } }".into(), "it is waiting for n2."),
        (loss("9s", "store"), "it has not delivered its hints for n2."),
        (loss("9s", "exchange"), "its data matches that of n1 n3."),
    ] {
        let told = stalls(&fault);
        assert!(told.contains(reason), "{told}");
    }
}

#[test]
fn an_explanation_tells_of_wrong_suspicions_and_generations() {
    let wiped = "{ crash = { at = '4s', for = '100ms', node = 'n2', on = 'now' } }, \
        { partition = { at = '9s', for = '3s', groups = [['n2']] } }, { wipe = { at = '10s', for = '10ms', node = 'n2' } }";
    for (fault, mistake) in [
        ("{ partition = { at = '3s', for = '9s', groups = [['n3']] } }", "n1 wrongly believes n3 to be down"),
        (wiped, "n1 knows n2 as generation 2, but it runs as generation 1"),
    ] {
        let rows = explain_a_late_read("explain-mistakes", fault)["rows"].to_string();
        assert!(rows.contains(mistake), "{rows}");
    }
}

#[test]
fn an_explanation_tells_that_a_node_has_taken_the_address_of_another() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/sim-results/regressions/newcomer-takes-a-recycled-address.toml"
    );
    let told =
        out(&kvsim(["explain", path, "--time", "1ms"])).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(told.contains("at a former address of n3"), "{told}");
}

/// The expectation also fails without any one of the requests, but not in the same way.
#[test]
fn a_wrong_last_read_needs_the_read_and_the_writes_of_the_expected_and_the_returned_values() {
    let folder = Folder::new("explain-last-read");
    let path = folder.0.join("run.toml");
    let scenario = "cluster.nodes = 1\nrun.duration = '1s'\nexpect.last_read.k0 = ['A']\nclients.operations = [\n\
        { at = '100ms', client = 0, op = 'put', key = 'k1', value = 'X', node = 'n1' },\n\
        { at = '200ms', client = 1, op = 'put', key = 'k0', value = 'A', node = 'n1' },\n\
        { at = '300ms', client = 2, op = 'put', key = 'k0', value = 'B', node = 'n1' },\n\
        { at = '400ms', client = 3, op = 'get', key = 'k0', node = 'n1' }]";
    fs::write(&path, scenario).expect("a file");
    let explained = json(&kvsim(["explain", path.to_str().expect("valid UTF-8"), "--seed", "1", "--json"]));
    let needed = &explained["needed"];
    assert!(needed["tried"] == 4 && needed["others"].as_array().map(Vec::len) == Some(3), "{needed}");
}

#[test]
fn a_reply_names_the_key_of_its_own_request() {
    let folder = Folder::new("explain-keys");
    let path = folder.0.join("run.toml");
    let scenario = "cluster.nodes = 2\nrun.duration = '2s'\nexpect.at_most.write_acknowledged = 1\n\
        clients.operations = [{ at = '1s', client = 0, op = 'put', key = 'k0', value = 'A', node = 'n1' },\n\
        { at = '1s', client = 1, op = 'put', key = 'k1', value = 'B', node = 'n1' }]";
    fs::write(&path, scenario).expect("a file");
    let told = out(&kvsim(["explain", path.to_str().expect("valid UTF-8"), "--seed", "1"]));
    assert!(told.contains("k0: stored on disk") && told.contains("k1: stored on disk"), "{told}");
}

#[test]
fn an_explanation_fits_into_a_narrow_terminal() {
    let output =
        command(["explain", FAILURE, "--seed", "1"]).env("COLUMNS", "60").output().expect("it starts");
    let told = out(&output);
    assert!(told.contains('●') && told.lines().all(|line| line.chars().count() <= 60), "{told}");
}

#[test]
fn a_run_is_explained_even_if_there_is_no_time_to_shrink_it() {
    let folder = Folder::new("explain-late");
    fs::write(folder.0.join("broken.toml"), BROKEN).expect("a file");
    let mut command = command(["explain", "broken.toml", "--seed", "1", "--time", "1us"]);
    let output = command.current_dir(&folder.0).output().expect("it starts");
    assert!(code(&output) == 0 && out(&output).contains("\nwhat happened\n"), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("the best so far is the original run"));
}

#[test]
fn an_explanation_names_the_nodes_whose_replies_are_overdue() {
    let folder = Folder::new("explain-overdue");
    let path = folder.0.join("run.toml");
    let scenario = "cluster.nodes = 3\nrun.duration = '3s'\nexpect.latency.get.max = '100ms'\n\
        clients.operations = [{ at = '2s', client = 0, op = 'get', key = 'k0', node = 'n1' }]\n\
        fault = [{ loss = { at = '1990ms', for = '50ms', from = ['n2', 'n3'], share = '100%' } }]";
    fs::write(&path, scenario).expect("a file");
    let explained = json(&kvsim(["explain", path.to_str().expect("valid UTF-8"), "--seed", "1", "--json"]));
    assert!(explained["rows"].to_string().contains("the replies from n2 n3 are overdue"), "{explained}");
}

#[test]
fn an_explanation_lists_the_facts_that_only_the_passing_run_reports() {
    let explained =
        json(&kvsim(["explain", "sim-results/regressions/put-relies-on-an-unfinished-round.toml", "--json"]));
    let told = text(&explained["nearest"]["text"]);
    assert!(told.contains("Only the passing run reports [written_again"), "{told}");
    assert!(explained["glossary"].to_string().contains("written_again: "), "{explained}");
}

/// Saves a scenario in `folder` and returns its path.
fn saved(folder: &Folder, scenario: &str) -> String {
    let path = folder.0.join("run.toml");
    fs::write(&path, scenario).expect("a file");
    path.to_str().expect("valid UTF-8").into()
}

#[test]
fn a_closed_connection_can_be_a_required_event() {
    let folder = Folder::new("explain-closed");
    let path = saved(
        &folder,
        "cluster.nodes = 3\nrun = { duration = '2s', heal_every = '0s' }\n\
        clients.operations = [{ at = '1s', client = 0, op = 'put', key = 'k0', value = 'a', node = 'n1' }]\n\
        fault = [{ crash = { at = '900ms', for = '500ms', node = 'n2', lose = 'nothing', on = 'now' } }]\n\
        expect = { idle = true, never = ['hint_stored'] }",
    );
    let told = out(&kvsim(["explain", &path, "--seed", "1"]));
    assert!(told.contains("the connection closes"), "{told}");
    assert!(debug(&path, "1", "until event closed; back; frames").contains("  closed n2 -> "));
}

#[test]
fn the_tools_follow_a_failure_into_the_service_check() {
    let folder = Folder::new("explain-service");
    let path = saved(
        &folder,
        "cluster = { nodes = 2, request_timeout = '2ms' }\nnetwork.latency = { min = '5ms', max = '6ms' }\n\
        run = { duration = '1s', heal_every = '0s' }\nclients.operations = []\nexpect.idle = true",
    );
    let report = out(&kvsim(["run", &path, "--seed", "1"]));
    assert!(report.contains("--at 'end; service; "), "{report}");
    assert!(debug(&path, "1", "goto end; service; goto end; why op 1").contains(" get "));
    let told = out(&kvsim(["explain", &path, "--seed", "1", "--time", "2s"]));
    assert!(told.contains("an operation times out"), "{told}");
}

#[test]
fn a_long_key_with_odd_bytes_fits_into_the_report_and_can_be_typed_as_printed() {
    let (folder, key) = (Folder::new("explain-key"), format!("ü '{}", "k".repeat(400)));
    let operation = |rest| format!("{{ client = 0, key = \"{key}\", node = 'n1', {rest} }}");
    let operations =
        ["at = '1s', op = 'put', value = 'A'", "at = '1s', op = 'get'"].map(operation).join(", ");
    let scenario = format!(
        "cluster.nodes = 1\nrun.duration = '2s'\nclients.operations = [{operations}]\n\
        expect.last_read.\"{key}\" = ['B']"
    );
    let path = saved(&folder, &scenario);
    let report = out(&kvsim(["run", &path, "--seed", "1"]));
    assert!(report.lines().count() <= 25, "{report}");
    let typed = key.as_bytes().escape_ascii().to_string().replace(' ', "\\x20");
    assert!(!debug(&path, "1", &format!("goto end; show {typed}")).contains("has nothing"));
}

#[test]
fn no_output_replaces_the_scenario() {
    let folder = Folder::new("run-overwrite");
    let (path, text) = (folder.0.join("scenario.toml"), "cluster.nodes = 1\nrun.duration = '1s'");
    fs::write(&path, text).expect("a file");
    for options in ["--html scenario.toml", "--events ./scenario.toml", "--vary --out ."] {
        let mut run = command(["run", "scenario.toml", "--seed", "3"]);
        let output = run.args(options.split(' ')).current_dir(&folder.0).output().expect("it starts");
        assert!(String::from_utf8_lossy(&output.stderr).contains("is the scenario"), "{output:?}");
        assert_eq!(fs::read_to_string(&path).expect("the file"), text);
    }
}

#[test]
fn a_long_wait_counts_as_an_outage_even_if_the_operation_succeeds() {
    let folder = Folder::new("run-stall");
    let path = saved(
        &folder,
        "cluster.nodes = 3\nrun.duration = '6s'\n\
        clients = { count = 2, nodes = ['n2'], think = { min = '20ms', max = '60ms' }, mix = { get = 1 } }\n\
        fault = [{ partition = { at = '4s', for = '1s', groups = [['n1']] } },
        { pause = { at = '4s', for = '900ms', node = 'n2' } }]",
    );
    let partition = json(&kvsim(["run", &path, "--seed", "1", "--json"]))["partition"].take();
    assert!(partition["reads"] == 10_000 && partition["by_time"].as_u64() < Some(4_000), "{partition}");
}
