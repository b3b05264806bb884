//! `kvnode top`: shows the activity on every node in a running cluster.
//!
//! Rates and latencies cover the interval between two samples. A sample consists of one node's view of the cluster and
//! the `INFO` output from every member that responds.

use std::collections::BTreeMap;
use std::format;
use std::io::{self, IsTerminal, Write};
use std::string::{String, ToString};
use std::thread;
use std::time::{Duration, Instant};
use std::vec::Vec;

use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::real::host::histogram::{BOUNDS, bounds};
use crate::real::host::info::{DURATIONS, KINDS};
use crate::real::tools::inquiry::ask;
use crate::real::tools::remote::Remote;

/// The sampling interval.
const EVERY: Duration = Duration::from_secs(1);
/// The `INFO` fields that count the keys sent or received during replica repair.
const REPAIRS: [&str; 3] = ["fact_hint_delivered", "fact_read_repaired", "fact_repaired"];

/// The output mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Show {
    /// Refresh the screen every second until the process is stopped.
    Live,
    Once,
    Json,
}

/// The `INFO` fields, keyed by name.
type Info = BTreeMap<String, String>;

#[derive(Debug)]
struct Sample {
    /// When the members were asked. Those that respond do so long before the others time out.
    at: Instant,
    /// The reply to `KV.CLUSTER STATUS`.
    cluster: Value,
    /// The `INFO` output of each member that responded, keyed by node ID.
    infos: BTreeMap<String, Info>,
    /// Why each of the other members did not respond, keyed by node ID.
    errors: BTreeMap<String, String>,
}

/// Displays the activity in the cluster that `node` belongs to.
pub fn run(node: &Remote, show: Show) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut before = sample(&runtime, core::slice::from_ref(node))?;
    let is_live = show == Show::Live && io::stdout().is_terminal();
    let mut out = io::stdout();
    loop {
        thread::sleep(EVERY.saturating_sub(before.at.elapsed()));
        // If `node` goes down, any other member can report the cluster state.
        let known = members(&before.cluster).filter_map(|member| member["clients"].as_str());
        let known: Vec<Remote> =
            [node.clone()].into_iter().chain(known.map(|other| node.at(other))).collect();
        let now = sample(&runtime, &known)?;
        let report = compare(&before, &now);
        match show {
            Show::Json => return writeln!(out, "{report}"),
            _ if !is_live => return out.write_all(text(&report).as_bytes()),
            // To avoid flicker, move the cursor to the top left, overwrite each line and clear its remainder, and then
            // clear the rest of the screen.
            _ => write!(out, "\x1b[H{}\x1b[J", text(&report).replace('\n', "\x1b[K\n"))?,
        }
        out.flush()?;
        before = now;
    }
}

fn members(cluster: &Value) -> impl Iterator<Item = &Value> {
    cluster["members"].as_array().into_iter().flatten()
}

/// Takes a sample via the first node in `known` that responds.
fn sample(runtime: &Runtime, known: &[Remote]) -> io::Result<Sample> {
    runtime.block_on(async {
        let mut cluster = Err(io::ErrorKind::NotFound.into());
        for node in known {
            cluster = ask(node, "KV.CLUSTER STATUS").await;
            if cluster.is_ok() {
                break;
            }
        }
        let cluster: Value = serde_json::from_str(&cluster?).map_err(io::Error::other)?;
        let (at, mut asked) = (Instant::now(), JoinSet::new());
        for member in members(&cluster) {
            let (Some(node), Some(clients)) = (member["node"].as_str(), member["clients"].as_str()) else {
                continue;
            };
            let (node, remote) = (String::from(node), known[0].at(clients));
            asked.spawn(async move {
                let info = ask(&remote, &format!("INFO DEFAULT {node}")).await;
                (node, info)
            });
        }
        let (mut infos, mut errors) = (BTreeMap::new(), BTreeMap::new());
        for (node, reply) in asked.join_all().await {
            match reply.map(|text| parse(&text)) {
                // A process that no longer runs this member describes another.
                Ok(info) if info.get("node") != Some(&node) => {
                    errors.extend([(node, "another member answers at this address".into())]);
                }
                Ok(info) => infos.extend([(node, info)]),
                Err(error) => errors.extend([(node, error.to_string())]),
            }
        }
        Ok(Sample { at, cluster, infos, errors })
    })
}

fn parse(info: &str) -> Info {
    let lines = info.lines().filter_map(|line| line.split_once(':'));
    lines.map(|(name, value)| (name.into(), value.into())).collect()
}

fn number(info: &Info, name: &str) -> u64 {
    info.get(name).and_then(|value| value.parse().ok()).unwrap_or(0)
}

/// The number of requests in each latency bucket.
type Counts = [u64; BOUNDS + 1];

/// Returns the number of requests in each latency bucket since the node started.
fn durations(info: &Info) -> Counts {
    let mut all = [0; BOUNDS + 1];
    for kind in KINDS {
        let counts = info.get(&format!("{DURATIONS}{kind}")).map_or_default(String::as_str);
        let counts = counts.split(',').map(|count| count.parse().unwrap_or(0));
        all.iter_mut().zip(counts).for_each(|(sum, count): (_, u64)| *sum += count);
    }
    all
}

/// Returns a percentile in milliseconds, rounded up to its bucket's upper bound. Returns `None` if there were no
/// requests or if the percentile exceeds the highest bound.
fn percentile(counts: &Counts, percent: u64) -> Option<f64> {
    let wanted = (counts.iter().sum::<u64>() * percent).div_ceil(100);
    let mut seen = 0;
    let mut buckets = bounds().zip(counts);
    let found = buckets.find(|(_, count)| {
        seen += **count;
        wanted > 0 && seen >= wanted
    });
    found.map(|(bound, _)| bound.as_secs_f64() * 1e3)
}

/// Summarises the activity between two samples.
fn compare(before: &Sample, now: &Sample) -> Value {
    let seconds = (now.at - before.at).as_secs_f64();
    let nothing = Info::new();
    let mut total = [0; BOUNDS + 1];
    let rows = members(&now.cluster).map(|member| {
        let mut row = json!({
            "node": member["node"], "clients": member["clients"], "state": member["state"], "slots": member["slots"],
            "moving": member["moving"],
        });
        let Some((node, info)) = member["node"].as_str().and_then(|node| now.infos.get_key_value(node)) else {
            row["error"] = json!(member["node"].as_str().and_then(|node| now.errors.get(node)));
            return row;
        };
        for name in ["uptime_in_seconds", "open_ops", "queue_events", "hints", "damaged_tables"] {
            row[name] = number(info, name).into();
        }
        row["rebuilding"] = (number(info, "rebuilding") > 0).into();
        // The rates of a node that missed the previous sample are unknown: its counters cover its whole life.
        let Some(old) = before.infos.get(node) else { return row };
        // A restart resets the counters to zero. In a container, the process ID stays the same.
        let old = if old.get("run_id") == info.get("run_id") { old } else { &nothing };
        let rate = |names: &[&str]| {
            let since = names.iter().map(|name| number(info, name).saturating_sub(number(old, name)));
            (since.sum::<u64>() as f64 / seconds).round()
        };
        let (mut counts, earlier) = (durations(info), durations(old));
        counts.iter_mut().zip(earlier).for_each(|(count, earlier)| *count = count.saturating_sub(earlier));
        total.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        row["requests_per_second"] = rate(&["ops_ok", "ops_rejected", "ops_unknown", "ops_refused"]).into();
        row["failures_per_second"] = rate(&["ops_rejected", "ops_unknown", "ops_refused"]).into();
        row["repairs_per_second"] = rate(&REPAIRS).into();
        row["p50_ms"] = percentile(&counts, 50).into();
        row["p99_ms"] = percentile(&counts, 99).into();
        row
    });
    let rows: Vec<Value> = rows.collect();
    json!({
        "layout": now.cluster["layout"], "replicas": now.cluster["replicas_now"],
        "changing": now.cluster["changing"], "slots_short": now.cluster["slots_short"],
        "p50_ms": percentile(&total, 50), "p99_ms": percentile(&total, 99), "members": rows,
    })
}

fn text(report: &Value) -> String {
    let sum =
        |name: &str| members(report).filter_map(|row| row[name].as_f64()).fold(0.0, |sum, rate| sum + rate);
    let ms = |value: &Value| value.as_f64().map_or_else(|| "-".into(), |ms| format!("{ms:.2}"));
    let mut out =
        format!("{} requests per second, {} failed", sum("requests_per_second"), sum("failures_per_second"));
    if report["p50_ms"].is_number() {
        let (p50, p99) = (ms(&report["p50_ms"]), ms(&report["p99_ms"]));
        out += &format!("; latency p50 {p50} ms, p99 {p99} ms");
    }
    out += &format!("\nlayout {}, replicas per key: {}", report["layout"], report["replicas"]);
    out += if report["changing"] == true { ", data is moving" } else { "" };
    if report["slots_short"].as_u64() > Some(0) {
        out += &format!(", {} of 16384 slots are short of copies", report["slots_short"]);
    }
    let heads = ["slots", "req/s", "failed", "p50 ms", "p99 ms", "open", "queue", "hints"].map(String::from);
    out += &format!("\n\n{}  repair\n", line("node", "clients", "state", heads));
    for row in members(report) {
        let word = |name: &str| row[name].as_str().unwrap_or("-");
        let count = |name: &str| row[name].as_f64().map_or_else(|| "-".into(), |count| count.to_string());
        let cells = [
            count("slots"),
            count("requests_per_second"),
            count("failures_per_second"),
            ms(&row["p50_ms"]),
            ms(&row["p99_ms"]),
            count("open_ops"),
            count("queue_events"),
            count("hints"),
        ];
        out += &format!("{}  {}\n", line(word("node"), word("clients"), word("state"), cells), repair(row));
    }
    let mut errors =
        members(report).filter(|row| row["state"] == "up").filter_map(|row| row["error"].as_str());
    if let Some(first) = errors.next() {
        let count = 1 + errors.count();
        out +=
            &format!("\nThe totals leave out {count} of the nodes that are up. The first error:\n{first}\n");
    }
    out
}

fn line(node: &str, clients: &str, state: &str, cells: [String; 8]) -> String {
    format!("{node:<16}  {clients:<21}  {state:<11}{}", cells.map(|cell| format!("{cell:>8}")).concat())
}

/// Describes the repairs in progress on a node.
fn repair(row: &Value) -> String {
    let rate = row["repairs_per_second"].as_f64().unwrap_or(0.0);
    let tables = row["damaged_tables"].as_u64().unwrap_or(0);
    let parts = [
        (row["rebuilding"] == true, "rebuilding its disk".to_string()),
        (row["moving"] == true, "fetching new slots".to_string()),
        (tables > 0, format!("{tables} damaged tables")),
        (rate > 0.0, format!("{rate} keys/s")),
    ];
    let parts: Vec<String> =
        parts.into_iter().filter_map(|(is_true, part)| is_true.then_some(part)).collect();
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_is_up_but_cannot_be_asked_is_explained() {
        let text =
            text(&json!({ "members": [{ "node": "n2", "state": "up", "error": "n2:6379: WRONGPASS" }] }));
        assert!(text.starts_with("0 requests per second, 0 failed"), "{text}");
        assert!(text.contains("leave out 1 of the nodes") && text.contains("WRONGPASS"), "{text}");
    }

    #[test]
    fn a_member_that_missed_the_previous_sample_has_no_rate() {
        let start = Instant::now();
        let sample = |at, info: Option<&str>| Sample {
            at,
            cluster: json!({ "members": [{ "node": "n1" }] }),
            infos: info.map(|text| ("n1".into(), parse(text))).into_iter().collect(),
            errors: BTreeMap::new(),
        };
        let now = sample(start + EVERY, Some("run_id:a\nops_ok:900"));
        let rates = [None, Some("run_id:a\nops_ok:880"), Some("run_id:b\nops_ok:5000")]
            .map(|info| compare(&sample(start, info), &now)["members"][0]["requests_per_second"].as_f64());
        assert_eq!(rates, [None, Some(20.0), Some(900.0)]);
    }

    #[test]
    fn a_percentile_is_rounded_up_to_its_bucket_boundary() {
        let mut counts = [0; BOUNDS + 1];
        assert_eq!(percentile(&counts, 50), None);
        (counts[0], counts[2]) = (99, 1);
        assert_eq!((percentile(&counts, 50), percentile(&counts, 99)), (Some(0.064), Some(0.064)));
        counts[2] = 2;
        assert_eq!(percentile(&counts, 99), Some(0.256));
        counts[BOUNDS] = 100;
        assert_eq!(percentile(&counts, 99), None, "a percentile above the highest bound should be `None`");
    }
}
