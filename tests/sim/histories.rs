//! Runs the checks on small histories with known results. The header of each file in `histories/` states what the
//! checks must find and which guarantees the history violates.

use std::collections::BTreeSet;
use std::fs;

use kvsim::base::id::ClusterId;
use kvsim::sim::judge::check::guarantee::judge_all;
use kvsim::sim::judge::check::judgement::Held;
use kvsim::sim::judge::check::of_history;
use kvsim::sim::judge::check::recency::Quorums;
use kvsim::sim::judge::ghost::Ghost;
use kvsim::sim::judge::history::read;
use kvsim::sim::scenario::CLUSTER;

use crate::command::{Folder, code, json, kvsim};

/// Returns the words after `# title: `, or an empty set if the only word is `nothing`.
fn stated<'a>(text: &'a str, title: &str) -> BTreeSet<&'a str> {
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("# {title}: ")));
    line.expect("a stated answer").split(' ').filter(|word| *word != "nothing").collect()
}

#[test]
fn each_small_history_produces_its_expected_result() {
    let files = fs::read_dir(crate::file("histories")).expect("the directory exists");
    let mut count = 0;
    for path in files.map(|file| file.expect("a file").path()) {
        let text = fs::read_to_string(&path).expect("valid UTF-8");
        let cluster = ClusterId::of_name(CLUSTER);
        let history = read(cluster, &text).unwrap_or_else(|wrong| panic!("{}: {wrong:?}", path.display()));
        let checks = of_history(cluster, &history, Some(Quorums::Overlap), &Ghost::default());
        let findings = checks.iter().flat_map(|check| &check.findings);
        let found: BTreeSet<String> =
            findings.map(|finding| format!("{}:{}", finding.check, finding.kind)).collect();
        let judged = judge_all(cluster, &history);
        let broken = judged.iter().filter(|judged| judged.held == Held::Broken);
        let broken: BTreeSet<&str> = broken.map(|judged| judged.guarantee.name()).collect();
        assert!(
            found.iter().map(String::as_str).eq(stated(&text, "finds")),
            "{}: {found:?}, {checks:#?}",
            path.display()
        );
        assert_eq!(broken, stated(&text, "breaks"), "{}: {judged:#?}", path.display());
        count += 1;
    }
    assert!(count > 15, "only {count} histories");
}

#[test]
fn a_stale_read_of_a_strong_key_fails_the_check_command() {
    let folder = Folder::new("strong-history");
    let path = folder.0.join("history.jsonl");
    let line = |op: &str, value: Option<&str>, start: u64| {
        serde_json::json!({
            "client": 0, "op": op, "key": "strong:a", "strong": true, "value": value, "context": null, "node": 1,
            "start_ns": start, "end_ns": start + 1, "outcome": "ok", "values": [], "context_out": null, "dot": null,
            "acks": 2, "why": null,
        })
    };
    fs::write(&path, format!("{}\n{}\n", line("put", Some("1"), 1), line("get", None, 3))).expect("a file");
    let output = kvsim(["check", path.to_str().expect("valid UTF-8"), "--json"]);
    let object = json(&output);
    let registers = object["checks"].as_array().and_then(|checks| checks.last()).expect("a check");
    assert!(code(&output) == 1 && registers["findings"][0]["check"] == "registers", "{object}");
}
