//! Tests for the `kvsim` command line.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::LazyLock;

use serde_json::Value;

/// A temporary directory for one test, deleted when the test ends.
pub struct Folder(pub PathBuf);

impl Folder {
    pub fn new(name: &str) -> Folder {
        let path = std::env::temp_dir().join(format!("kvsim-{}-{name}", std::process::id()));
        fs::create_dir_all(&path).expect("a temporary directory");
        Folder(path)
    }

    /// Writes the light scenario to a file, applying the given substitutions.
    pub fn scenario(&self, name: &str, replaced: &[(&str, &str)]) -> PathBuf {
        self.variant(LIGHT, name, replaced)
    }

    /// Copies the scenario file `original`, applying the given substitutions.
    fn variant(&self, original: &str, name: &str, replaced: &[(&str, &str)]) -> PathBuf {
        let mut text = fs::read_to_string(original).expect("the scenario exists");
        for (from, to) in replaced {
            assert!(text.contains(from), "{from}");
            text = text.replacen(from, to, 1);
        }
        let path = self.0.join(name);
        fs::write(&path, text).expect("a file");
        path
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).expect("the directory can be removed");
    }
}

pub fn kvsim<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Output {
    command(arguments).output().expect("kvsim can be started")
}

pub fn command<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.current_dir(env!("CARGO_MANIFEST_DIR")).args(arguments).env_remove("GITHUB_ACTIONS");
    command.env_remove("COLUMNS").env_remove("CLICOLOR_FORCE");
    command
}

/// In `kvsim list | head -1`, for example, `head` closes the pipe early.
#[test]
fn a_closed_pipe_is_not_a_failure() {
    for arguments in [&["list"][..], &["schema"], &["run", LIGHT, "--seed", "42"]] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut command = command(arguments.iter().copied());
        let output = command.stdout(writer).stderr(std::process::Stdio::piped()).output().expect("it starts");
        assert!(output.status.success() && output.stderr.is_empty(), "{arguments:?}: {output:?}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn output_that_cannot_be_written_is_a_failure() {
    let full = fs::File::create("/dev/full").expect("the device exists");
    let output = command(["schema"]).stdout(full).output().expect("it starts");
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(code(&output) == 2 && complaint.contains("standard output"), "{output:?}");
}

pub fn run(scenario: &Path, more: &[&str]) -> Output {
    let scenario = scenario.to_str().expect("valid UTF-8");
    kvsim(["run", scenario, "--seed", "42"].into_iter().chain(more.iter().copied()))
}

pub fn code(output: &Output) -> i32 {
    output.status.code().expect("kvsim must return an exit code")
}

pub fn out(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).expect("valid UTF-8")
}

pub fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).expect("one JSON object")
}

pub const SMALL: &str = "tests/sim/small.toml";
pub const LIGHT: &str = "tests/sim/light.toml";

/// A replica misses a write, and the healed copy of the world ends before that replica is repaired.
pub const UNHEALED: &str = r#"
    cluster = { nodes = 3, exchange_every = "60m" }
    clients.operations = [{ at = "1900ms", client = 0, op = "put", key = "k0", node = "n1" }]
    fault = [{ crash = { at = "1800ms", node = "n3", on = "now" } }]
    run = { duration = "3s", heal_every = "2s", settle = "1ms", timing = [] }
"#;
/// A scenario that fails because it expects linearizability, which quorums do not provide. The store is not at fault.
pub const BROKEN: &str = "[cluster]\nnodes = 3\nconsistency = \"quorum\"\n\n[run]\nduration = \"3s\"\n\n\
                          [network]\nloss = \"0.1%\"\n\n\
                          [clients]\ncount = 4\nkeys = 2\nthink = { min = \"1ms\", max = \"10ms\" }\n\
                          mix = { get = 50, put = 50 }\n\n\
                          [expect]\nholds = [\"linearizable\"]\n\n\
                          [[fault]]\npause = { at = \"2s\", for = \"100ms\", node = \"n3\" }\n";

/// The substitution that switches a scenario to strict quorums, in which only replicas count.
const QUORUM: (&str, &str) = ("nodes = 5", "nodes = 5\nconsistency = \"quorum\"");

/// Patterns for machine-dependent values, and their replacements.
const WALL_CLOCK: [(&str, &str); 2] = [
    (r"simulated in \S+ \(\d+ : 1\), \d+ events/s", "simulated in [wall clock]"),
    (r#""wall_ns": \d+"#, r#""wall_ns": "[wall clock]""#),
];

#[test]
fn the_verbose_report_of_a_passing_run_matches_its_snapshot() {
    let output = run(Path::new(SMALL), &["--verbose"]);
    assert_eq!(code(&output), 0);
    insta::with_settings!({ filters => WALL_CLOCK }, { insta::assert_snapshot!(out(&output)) });
}

#[test]
fn the_report_for_a_failed_run_starts_with_what_went_wrong() {
    let folder = Folder::new("failed");
    let scenario = folder.0.join("broken.toml");
    fs::write(&scenario, BROKEN).expect("a file");
    let output = run(&scenario, &[]);
    let page = out(&output);
    assert_eq!(code(&output), 1, "{page}");
    assert!(page.starts_with("SAFETY: scenario broken, seed 42\n"), "{page}");
    let order = [
        "promised    All operations on a key",
        "seen        linearizable: get k",
        "where       key k",
        "next\n",
    ];
    let places: Vec<usize> = order.iter().filter_map(|part| page.find(part)).collect();
    assert!(places.len() == order.len() && places.is_sorted(), "{page}");
    assert!(
        page.matches(" put k").count() >= 2 && page.contains(" found c"),
        "the operations are not listed: {page}"
    );
    assert!(page.contains("kvsim shrink ") && page.lines().count() <= 25, "{page}");
    let whole = out(&run(&scenario, &["--verbose"]));
    assert!(page.lines().take(2).all(|line| whole.contains(line)) && whole.contains("\nCHECKS\n"), "{whole}");
}

#[test]
fn a_short_report_fits_on_the_screen_and_uses_colour() {
    let folder = Folder::new("screen");
    let pauses: String = (10..30)
        .map(|at| {
            format!("[[fault]]\npause = {{ at = \"{}ms\", for = \"200ms\", node = \"n1\" }}\n", at * 300)
        })
        .collect();
    folder.scenario("busy.toml", &[("[[fault]]", &(pauses + "[[fault]]"))]);
    fs::write(folder.0.join("broken.toml"), BROKEN).expect("a file");
    for (file, beginning, part) in [
        ("busy.toml", "\x1b[32m\x1b[1mPASS: ", "From 4s to 7s, the network was partitioned"),
        ("broken.toml", "\x1b[31m\x1b[1mSAFETY: ", "kvsim debug broken.toml --seed 42 --at "),
    ] {
        let mut command = command(["run", file, "--seed", "42"]);
        command.current_dir(&folder.0).env("COLUMNS", "60").env("CLICOLOR_FORCE", "1");
        let report = out(&command.output().expect("it starts"));
        assert!(report.starts_with(beginning) && report.contains(part), "{report}");
        let fits = |line| console::measure_text_width(line) <= 60;
        assert!(report.lines().count() <= 25 && report.lines().all(fits), "{report}");
    }
}

/// A scenario whose clients wait for seconds during a partition.
const WAITING: &str = "cluster = { nodes = 5, consistency = 'quorum' }\nrun.duration = '8s'\n\
    clients = { count = 4, keys = 20, think = { min = '20ms', max = '110ms' } }\nexpect.availability = '100%'\n\
    fault = [{ partition = { at = '4s', for = '3s', groups = [['n4', 'n5']] } }]\n";

#[test]
fn a_failure_is_reported_with_its_partition_and_timeline_at_any_width() {
    let folder = Folder::new("narrow");
    let name = "a-scenario-whose-name-is-so-long-that-no-command-fits-into-one-line.toml";
    fs::write(folder.0.join(name), WAITING).expect("a file");
    let report = |width: usize, more: &[&str]| {
        let mut command = command(["run", name, "--seed", "1"].iter().chain(more).copied());
        command.current_dir(&folder.0).env("COLUMNS", width.to_string()).output().expect("it starts")
    };
    for width in [40, 80] {
        let (short, whole) = (out(&report(width, &[])), out(&report(width, &["--verbose"])));
        assert!(
            short.lines().chain(whole.lines()).all(|line| line.chars().count() <= width),
            "{short}{whole}"
        );
        assert!(
            short.lines().count() <= 25 && short.contains("From 4s to 7s") && short.contains('✗'),
            "{short}"
        );
    }
    // Few operations fail, but they keep their clients waiting for most of the partition.
    let partition = &json(&report(80, &["--json"]))["partition"];
    let [reads, by_time] = ["reads", "by_time"].map(|name| partition[name].as_u64().expect("a share"));
    assert!(by_time < 5_000 && reads > 5_000, "{partition}");
    let story = partition["story"].as_str().expect("a story");
    assert!(story.contains(&format!("{}.{:02}%", by_time / 100, by_time % 100)), "{story}");
}

#[test]
fn a_failure_in_a_healed_copy_is_reported_with_an_address_in_that_copy() {
    let folder = Folder::new("healed");
    let path = folder.0.join("healed.toml");
    fs::write(&path, UNHEALED).expect("a file");
    let page = out(&run(&path, &[]));
    let words = page.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("s in a copy of the run that was healed at "), "{page}");
    let address = page.split('\'').rfind(|part| part.contains("; calm; ")).expect("an address");
    let path = path.to_str().expect("valid UTF-8");
    let shown = out(&kvsim(["debug", path, "--seed", "42", "--at", address, "-x", "show"]));
    assert!(shown.contains("n3   running"), "{shown}");
}

#[test]
fn a_failure_in_the_final_data_is_dated_at_the_end_and_names_the_replicas() {
    for (name, fault) in [
        ("founder-dies-as-a-member-yields", "faults not shown"),
        ("both-layout-files-lost-beside-an-old-copy", "restore"),
    ] {
        let page = out(&kvsim(["run", name]));
        let words = page.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in [", replicas n", "s, the end of the run", "--at end", fault] {
            assert!(words.contains(part), "{part}: {page}");
        }
    }
}

/// With strict quorums, there are times during the partition when all clients are waiting and no new operation starts.
#[test]
fn the_availability_row_has_no_gaps_while_clients_wait() {
    let folder = Folder::new("gaps");
    let report = out(&run(&folder.variant(SMALL, "quorum.toml", &[QUORUM]), &[]));
    let has_gap = |name: &str| {
        let row = report.lines().find_map(|line| line.strip_prefix(name)).expect("the row");
        row.rsplit_once(" █ ").expect("a legend").0.trim().contains(' ')
    };
    assert!(has_gap("operations") && !has_gap("available"), "{report}");
}

#[test]
fn a_scenario_can_be_run_by_name_without_specifying_a_seed() {
    let folder = Folder::new("named");
    fs::create_dir(folder.0.join("scenarios")).expect("a directory");
    folder.scenario("scenarios/little.toml", &[]);
    let output = command(["run", "little", "--json"]).current_dir(&folder.0).output().expect("it starts");
    let object = json(&output);
    assert_eq!(object["replay"], format!("kvsim run scenarios/little.toml --seed {}", object["seed"]));
}

static SMALL_AS_JSON: LazyLock<Output> =
    LazyLock::new(|| run(Path::new(SMALL), &["--json", "--check-determinism"]));

#[test]
fn the_same_seed_gives_the_same_json_output() {
    let output = SMALL_AS_JSON.clone();
    assert_eq!(code(&output), 0);
    insta::with_settings!({ filters => WALL_CLOCK }, { insta::assert_snapshot!(out(&output)) });
}

#[test]
fn every_field_that_tools_rely_on_exists() {
    let object = json(&SMALL_AS_JSON);
    for field in ["scenario", "verdict", "trace_hash", "state_hash", "replay"] {
        assert!(object[field].is_string(), "{field}");
    }
    for field in ["seed", "events", "messages", "sim_ns", "wall_ns", "nodes"] {
        assert!(object[field].is_u64(), "{field}");
    }
    for field in ["ok", "rejected", "unknown"] {
        assert!(object["ops"][field].is_u64(), "ops.{field}");
    }
    for (operation, percentile) in ["get", "put", "del"].iter().zip(["p50", "p99", "p999"]) {
        assert!(object["latency_ns"][operation][percentile].is_u64(), "{operation} {percentile}");
    }
    for kind in ["partition", "crash", "restart", "loss", "duplication"] {
        let faults = object["faults"].as_array().expect("a list");
        let fault = faults.iter().find(|fault| fault["kind"] == kind).expect(kind);
        assert!(fault["attempted"].as_u64() >= Some(1) && fault["effective"].as_u64() >= Some(1), "{fault}");
    }
    assert!(object["staleness"]["reads"].as_u64() > Some(100) && object["staleness"]["ns"]["p999"].is_u64());
    assert!(object["facts"]["read_answered"].is_u64());
    assert!(object["checks"].as_array().is_some_and(|checks| checks.iter().all(|check| check["ok"] == true)));
    assert_eq!(object["replay"], format!("kvsim run {SMALL} --seed 42"));
}

#[test]
fn each_verdict_maps_to_the_correct_exit_code() {
    let folder = Folder::new("verdicts");
    let short = ("duration = \"10s\"", "duration = \"10s\"\nevents_max = 1000");
    // The partition lasts until the end of the run, and the cluster has no time to recover.
    let hasty = [("settle = \"30s\"", "settle = \"1ms\""), ("for = \"3s\", ", "")];
    let idle = ("restart = { at = \"6s\", node = \"n2\" }", "restart = { at = \"6s\", node = \"n3\" }");
    let promised = ("[storage]", "[expect]\navailability = \"100%\"\n\n[storage]");
    let unbroken = ("[storage]", "[expect]\nbreaks = [\"causal\"]\n\n[storage]");
    let unreached = ("[storage]", "[expect]\nfacts = [\"damage_refused\"]\n\n[storage]");
    for (name, replaced, expected, verdict) in [
        ("liveness.toml", &hasty[..], 1, "liveness"),
        ("vacuous.toml", &[idle], 4, "vacuous"),
        ("unreached.toml", &[unreached], 4, "vacuous"),
        ("budget.toml", &[short], 5, "budget"),
        ("promised.toml", &[promised], 1, "safety"),
        ("unbroken.toml", &[QUORUM, unbroken], 4, "vacuous"),
    ] {
        let output = run(&folder.scenario(name, replaced), &["--json"]);
        let object = json(&output);
        assert_eq!(
            (code(&output), object["verdict"].as_str()),
            (expected, Some(verdict)),
            "{name}: {object}"
        );
        assert_ne!(object["reasons"], serde_json::json!([]), "{name}");
        if verdict == "liveness" {
            // Depending on the run, the `heal` check finds either diverged replicas or outstanding requests.
            let is_located = |finding: &Value| {
                ["converge", "stuck"].iter().any(|check| finding["check"] == *check)
                    && finding["nodes"][0].is_u64()
            };
            assert!(found(&object, "heal").iter().any(is_located), "{object}");
        }
    }
}

/// The partition lasts until the end of the run, so some acknowledged writes exist only as hints.
#[test]
fn a_write_that_exists_only_as_hints_is_delayed_but_not_lost() {
    let folder = Folder::new("late");
    let hasty = [("settle = \"30s\"", "settle = \"1ms\"\nheal_every = \"0s\""), ("for = \"3s\", ", "")];
    let object = json(&run(&folder.variant(SMALL, "late.toml", &hasty), &["--json"]));
    assert!(object["facts"]["stood_in"].as_u64() > Some(0), "{object}");
    assert_eq!(object["verdict"], "liveness", "{object}");
}

#[test]
fn invalid_arguments_and_files_cause_exit_code_2_and_an_explanation() {
    let folder = Folder::new("usage");
    let bad = folder.scenario("bad.toml", &[("nodes = 5", "nodes = 5\nr = 4")]);
    let bad = bad.to_str().expect("valid UTF-8");
    let empty = folder.0.join("history.jsonl");
    fs::write(&empty, "{}\n").expect("a file");
    for (arguments, told) in [
        (&["run", bad, "--seed", "1"][..], "bad.toml:5:5"),
        (&["run", "missing.toml", "--seed", "1"], "missing.toml"),
        (&["run", "no-such-scenario"], "kvsim list"),
        (&["shrink", SMALL], "--seed 42"),
        (&["run", SMALL, "--seed", "1", "--frobnicate"], "--frobnicate"),
        (&["sweep", SMALL, "--seeds", "7..3"], "7..3"),
        (&["sweep", SMALL, "--seeds", "3..7", "--shard", "3/2"], "3/2"),
        (&["sweep", SMALL, "--seeds", "3..4", "--shard", "2/2"], "shard 2/2 has no seeds"),
        (&["sweep", SMALL, "--seeds", "3..7", "--time", "10"], "150ms"),
        (&["merge", SMALL], "small.toml:1"),
        (&["replay", SMALL], "[regression]"),
        (&["check", empty.to_str().expect("valid UTF-8")], "history.jsonl:1"),
        (&["dance"], "dance"),
        (&[], "Usage"),
    ] {
        let output = kvsim(arguments.iter().copied());
        let complaint = String::from_utf8(output.stderr.clone()).expect("valid UTF-8");
        assert_eq!(code(&output), 2, "{arguments:?}: {complaint}");
        assert!(complaint.contains(told), "{arguments:?}: {complaint}");
    }
}

#[test]
fn the_result_is_printed_even_if_a_file_cannot_be_written() {
    for verb in ["run", "explain"] {
        let output =
            kvsim([verb, "tests/sim/small-failure.toml", "--seed", "1", "--html", "missing/page.html"]);
        assert!(code(&output) == 2 && out(&output).starts_with("SAFETY"), "{output:?}");
    }
}

#[test]
fn a_saved_history_passes_its_check_and_a_forged_one_fails() {
    let folder = Folder::new("history");
    let target = folder.0.join("out");
    let scenario = folder.variant(SMALL, "quorum.toml", &[QUORUM]);
    let output = run(&scenario, &["--verbose", "--out", target.to_str().expect("valid UTF-8")]);
    assert_eq!(code(&output), 0);
    let report = fs::read_to_string(target.join("report.txt")).expect("the report");
    assert_eq!(report, out(&output));
    assert!(fs::read_to_string(target.join("run.json")).expect("the object").contains("\"pass\""));

    let path = target.join("history.jsonl");
    let history = fs::read_to_string(&path).expect("the history");
    let check = || kvsim(["check", path.to_str().expect("valid UTF-8")]);
    let checked = check();
    assert_eq!(code(&checked), 0, "{}", out(&checked));
    assert_eq!(out(&kvsim(["check", target.to_str().expect("valid UTF-8")])), out(&checked));
    let lines = history.lines().count();
    assert!(lines > 500 && out(&checked).contains(&format!("{lines} operations")), "{}", out(&checked));

    // The forged history omits client 0's puts, but other clients still read the values from those puts.
    let is_put = |line: &&str| line.starts_with(r#"{"client":0,"op":"put""#);
    let doctored: Vec<&str> = history.lines().filter(|line| !is_put(line)).collect();
    fs::write(&path, doctored.join("\n")).expect("a file");
    let checked = check();
    assert_eq!(code(&checked), 1, "{}", out(&checked));
    assert!(out(&checked).contains("FAIL      provenance"), "{}", out(&checked));
    let object = json(&kvsim(["check", path.to_str().expect("valid UTF-8"), "--json"]));
    let finding = &found(&object, "provenance")[0];
    assert_eq!((&finding["kind"], &finding["check"]), (&"never-written".into(), &"provenance".into()));
    assert_eq!(finding["operations"][0]["op"], "get", "{finding}");
    assert!(finding["key"].is_string() && finding["at_ns"].is_u64() && finding["nodes"][0].is_u64());
    assert!(finding["text"].as_str().is_some_and(|text| text.ends_with("which was never written")));
}

/// During the partition, clients on both sides read and write, so reads on one side miss writes on the other.
/// `kvsim check` finds the scenario in the history's directory, and that scenario allows such stale reads.
#[test]
fn a_history_is_checked_against_the_guarantees_of_its_scenario() {
    let folder = Folder::new("sloppy");
    let output = run(Path::new(LIGHT), &["--out", folder.0.to_str().expect("valid UTF-8")]);
    assert_eq!(code(&output), 0);
    let path = folder.0.join("history.jsonl");
    let path = path.to_str().expect("valid UTF-8");
    assert_eq!(code(&kvsim(["check", path])), 0);
    fs::remove_file(folder.0.join("scenario.toml")).expect("the run wrote this file");
    assert_eq!(code(&kvsim(["check", path, "--eventual"])), 0);
    let object = json(&kvsim(["check", path, "--json"]));
    assert_eq!(found(&object, "recency")[0]["kind"], "stale-read");
}

/// Extracts a failed check's findings from a JSON report.
fn found<'a>(object: &'a Value, check: &str) -> &'a Vec<Value> {
    let mut checks = object["checks"].as_array().expect("a list").iter();
    let check = checks.find(|of| of["name"] == check).expect("this check was run");
    assert!(check["ok"] != true && check["count"].as_u64() > Some(0), "{check}");
    check["findings"].as_array().expect("a list")
}

/// The history was recorded against a register in another store, so it contains no contexts or nodes.
#[test]
fn a_history_from_another_store_can_be_checked() {
    let folder = Folder::new("elsewhere");
    let path = folder.0.join("history.jsonl");
    let good = [
        r#"{"client":0,"op":"put","key":"x","value":"1","start_ns":0,"end_ns":10,"outcome":"ok"}"#,
        r#"{"client":1,"op":"cas","key":"x","expected":"1","value":"2","start_ns":5,"end_ns":20,"outcome":"ok"}"#,
        r#"{"client":2,"op":"get","key":"x","values":["1"],"start_ns":6,"end_ns":15,"outcome":"ok"}"#,
        r#"{"client":0,"op":"put","key":"x","value":"3","start_ns":30,"end_ns":null,"outcome":"unknown"}"#,
    ];
    let stale =
        r#"{"client":2,"op":"get","key":"x","values":["1"],"start_ns":21,"end_ns":25,"outcome":"ok"}"#;
    let check = |lines: &[&str], more: &[&str]| {
        fs::write(&path, lines.join("\n")).expect("a file");
        let path = path.to_str().expect("valid UTF-8");
        let output = kvsim(["check", path, "--json"].into_iter().chain(more.iter().copied()));
        let object = json(&output);
        let result = |name| {
            let all = object["guarantees"].as_array().expect("a list");
            let one = all.iter().find(|one| one["name"] == name).expect("every guarantee is judged");
            one["result"].as_str().map(String::from).expect("a string")
        };
        (code(&output), result("linearizable"), result("monotonic-reads"))
    };
    let told = |code, linear: &str| (code, linear.to_string(), "undecided".to_string());
    assert_eq!(check(&good, &["--holds", "linearizable"]), told(0, "holds"));
    let bad = [&good[..], &[stale]].concat();
    assert_eq!(check(&bad, &[]), told(0, "broken"));
    assert_eq!(check(&bad, &["--holds", "linearizable"]), told(1, "broken"));
    // The verdict is `vacuous` if the check cannot decide whether the guarantee holds.
    assert_eq!(check(&good, &["--holds", "monotonic-reads"]), told(4, "holds"));
    let output = kvsim(["check", "x", "--holds", "strong"]);
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("monotonic-writes"),
        "the error must list the allowed values"
    );
}

/// The HTML page works offline and has the same content as the report.
#[test]
fn the_page_is_self_contained_and_well_formed_and_shows_every_fault() {
    let folder = Folder::new("page");
    // Healed copies are disabled, because the first copy that failed to recover would end the run.
    let hasty = [("settle = \"30s\"", "settle = \"1ms\"\nheal_every = \"0s\""), ("for = \"3s\", ", "")];
    let failing = folder.scenario("hasty <&>.toml", &[&[QUORUM], &hasty[..]].concat());
    for (scenario, verdict) in [(PathBuf::from(LIGHT), "pass"), (failing, "liveness")] {
        let path = folder.0.join("page.html");
        let output = run(&scenario, &["--json", "--html", path.to_str().expect("valid UTF-8")]);
        let (object, page) = (json(&output), fs::read_to_string(&path).expect("the page"));
        assert_eq!(object["verdict"], verdict);
        for foreign in ["<script", "src=", "href=", "@import", "url("] {
            assert!(!page.contains(foreign), "{foreign}");
        }
        let svg = &page[page.find("<svg").expect("a drawing")..page.find("</svg>").expect("its end") + 6];
        let svg = roxmltree::Document::parse(svg).expect("well-formed");
        let bars: Vec<&str> = svg
            .descendants()
            .filter(|node| node.attribute("class").is_some_and(|class| class.starts_with("bar ")))
            .map(|node| node.first_element_child().and_then(|title| title.text()).expect("a title"))
            .collect();
        // The diagram shows the partition, the period during which n2 is down, and the calm phase if there is one.
        assert!(bars[0].starts_with("partition 4.0s to ") && bars[1].starts_with("n2 down "), "{bars:?}");
        let calm = bars.iter().filter(|bar| bar.starts_with("calm ")).count();
        let failures = bars.iter().filter(|bar| bar.starts_with("failure at ")).count();
        assert_eq!(failures, usize::from(verdict != "pass"), "{bars:?}");
        assert!(bars.len() == 2 + calm + failures && (calm == 1 || verdict != "pass"), "{bars:?}");
        let strings = ["trace_hash", "state_hash"].map(|field| object[field].as_str().expect("a string"));
        let reasons = object["reasons"].as_array().expect("a list").iter().filter_map(Value::as_str);
        let checks = object["checks"].as_array().expect("a list").iter().filter_map(|c| c["detail"].as_str());
        let told: Vec<&str> = strings.into_iter().chain(reasons).chain(checks).collect();
        assert!(told.len() > 8);
        for told in told {
            let escaped = told.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            let escaped = escaped.replace('"', "&quot;").replace('\'', "&#x27;").replace('/', "&#x2f;");
            assert!(page.contains(&escaped), "{told}");
        }
        assert_eq!(page.contains("hasty &lt;&amp;&gt;"), verdict == "liveness");
    }
}

#[test]
fn shipped_scenarios_are_found_from_any_directory() {
    let folder = Folder::new("elsewhere");
    for arguments in [&["run", "two-nodes", "--seed", "42"][..], &["list"]] {
        let output = command(arguments.iter().copied()).current_dir(&folder.0).output().expect("it starts");
        assert!(output.status.success(), "{output:?}");
    }
}
