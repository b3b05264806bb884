//! `/metrics`: the node's state in the Prometheus text format.

use std::fmt::{Display, Write};
use std::string::String;

use crate::base::limits::SLOTS;
use crate::base::time::Instant;
use crate::node::fact::Fact;
use crate::node::status::{Reachability, Status};
use crate::real::admin::request::Response;
use crate::real::admin::snapshot::Snapshot;
use crate::real::host::histogram::{Histogram, bounds};
use crate::real::host::info::KINDS;
use crate::real::host::report::Report;

/// The name of each port and, if it has a certificate, when that expires, in seconds since 1970.
pub type Expiries = [(&'static str, Option<u64>); 2];

pub fn response(now: &Snapshot, expiries: Expiries) -> Response {
    let mut out = Metrics(String::new());
    state(&mut out, now);
    load(&mut out, &now.report.status);
    storage(&mut out, now);
    work(&mut out, now);
    certificates(&mut out, expiries);
    Response { status: "200 OK", kind: "text/plain; version=0.0.4; charset=utf-8", body: out.0 }
}

struct Metrics(String);

impl Metrics {
    /// Writes a metric's HELP and TYPE lines. The metric's samples must be written next.
    fn describe(&mut self, name: &str, kind: &str, help: &str) {
        let _infallible = writeln!(self.0, "# HELP kvnode_{name} {help}\n# TYPE kvnode_{name} {kind}");
    }

    fn value(&mut self, name: &str, labels: &str, value: impl Display) {
        let _infallible = writeln!(self.0, "kvnode_{name}{labels} {value}");
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.describe(name, "gauge", help);
        self.value(name, "", value);
    }

    /// Writes a gauge with one series per value of `label`.
    fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl Iterator<Item = (impl Display, u64)>,
    ) {
        self.describe(name, "gauge", help);
        self.series(name, label, values);
    }

    /// Writes a counter with one series per value of `label`.
    fn counters<'a>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (&'a str, u64)>,
    ) {
        self.describe(name, "counter", help);
        self.series(name, label, values.into_iter());
    }

    fn series(&mut self, name: &str, label: &str, values: impl Iterator<Item = (impl Display, u64)>) {
        for (of, value) in values {
            self.value(name, &std::format!("{{{label}=\"{of}\"}}"), value);
        }
    }

    /// Writes a histogram. `label` is empty or ends with a comma.
    fn histogram(&mut self, name: &str, label: &str, histogram: &Histogram) {
        let mut total = 0;
        let bounds = bounds().map(|bound| std::format!("{}", bound.as_secs_f64()));
        for (bound, count) in bounds.chain(["+Inf".into()]).zip(histogram.counts) {
            total += count;
            self.value(&std::format!("{name}_bucket"), &std::format!("{{{label}le=\"{bound}\"}}"), total);
        }
        let label = label.trim_end_matches(',');
        let label = if label.is_empty() { String::new() } else { std::format!("{{{label}}}") };
        self.value(&std::format!("{name}_sum"), &label, histogram.sum.as_secs_f64());
        self.value(&std::format!("{name}_count"), &label, total);
    }
}

/// Writes the metrics for node and cluster state.
fn state(out: &mut Metrics, now: &Snapshot) {
    let (report, status) = (&now.report, &now.report.status);
    out.describe("info", "gauge", "The program version and node ID.");
    let labels = std::format!("{{version=\"{}\",node=\"{}\"}}", env!("CARGO_PKG_VERSION"), status.node);
    out.value("info", &labels, 1);
    out.gauge("uptime_seconds", "The time since the node started.", report.uptime.as_millis() / 1000);
    let ready = u8::from(report.is_ready());
    out.gauge("ready", "Whether the node passes its readiness probe.", ready);
    out.describe("members", "gauge", "The number of members in each state, as seen by this node.");
    for state in [Reachability::Up, Reachability::Unreachable, Reachability::Down] {
        let count = status.count(state);
        out.value("members", &std::format!("{{state=\"{}\"}}", state.name()), count);
    }
    let moving = status.members.iter().filter(|member| member.is_fetching).count();
    out.gauge(
        "members_fetching",
        "The number of nodes that are still fetching data after a layout change.",
        moving,
    );
    out.gauge(
        "layout_version",
        "The version of the newest layout, or 0 while the cluster is forming.",
        status.layout,
    );
    let help = "A number that all nodes of one cluster share, or 0 while the cluster is forming.";
    out.gauge("founding_id", help, report.founding);
    slots(out, report);
    let age = report.repair_age.map_or(f64::NAN, |age| age.as_millis() as f64 / 1000.0);
    out.gauge("repair_age_seconds", "The time since the last full comparison with all other replicas.", age);
    let error = status.clock_error_millis as f64 / 1000.0;
    out.gauge("clock_error_seconds", "How far the clock is ahead of the others, or 0 if they agree.", error);
    let wait = status.sweep_wait;
    out.gauge(
        "sweep_wait_seconds",
        "How long the sweep of deleted keys has waited.",
        wait.span.as_millis() / 1000,
    );
    out.gauge("sweep_overdue", "Whether the sweep has waited for too long.", u8::from(wait.warnings > 0));
    out.gauge("hints", "The number of writes that this node is holding for other nodes.", status.hints);
    let hints = status.members.iter().map(|member| (member.node, member.hints));
    out.gauges(
        "target_hints",
        "The number of writes that this node is holding for each node.",
        "target",
        hints,
    );
    let rebuilding = u8::from(status.rebuilding);
    out.gauge("rebuilding", "Whether the node is fetching lost data from other nodes.", rebuilding);
    clients(out, now);
}

fn clients(out: &mut Metrics, now: &Snapshot) {
    out.gauge("clients", "The number of client connections.", now.clients);
    let help = "The connections that the process has closed to stay within limits.clients_bytes_max.";
    out.describe("clients_evicted_total", "counter", help);
    out.value("clients_evicted_total", "", now.evictions);
    let help = "The connections that the process has rejected, for example because of limits.clients_max.";
    out.describe("clients_rejected_total", "counter", help);
    out.value("clients_rejected_total", "", now.rejections);
}

fn certificates(out: &mut Metrics, expiries: Expiries) {
    let name = "certificate_expiry_timestamp_seconds";
    out.describe(name, "gauge", "When the certificate in use on each port expires, or NaN if there is none.");
    for (port, expiry) in expiries {
        out.value(name, &std::format!("{{port=\"{port}\"}}"), expiry.map_or(f64::NAN, |time| time as f64));
    }
}

fn slots(out: &mut Metrics, report: &Report) {
    let [wanted, now] = ["replicas", "replicas_now"].map(|name| report.cluster[name].as_u64().unwrap_or(0));
    out.gauge(
        "replicas_lacking",
        "The number of replicas per key for which there are too few hosts.",
        wanted.saturating_sub(now),
    );
    out.gauge("slots_short", "The number of slots that are short of copies.", report.status.slots_short);
    let unserved = u32::from(SLOTS) - report.slots_served;
    out.gauge(
        "slots_unserved",
        "The number of slots with too few nodes for the default consistency level.",
        unserved,
    );
    out.gauge("slots_unreadable", "The number of slots without any live replica.", report.outage.unreadable);
    out.gauge(
        "slots_without_majority",
        "The number of slots with too few live replicas that can vote on strong keys.",
        report.outage.without_majority,
    );
    out.gauge(
        "slots_majority_damaged",
        "The number of slots whose majority depends on a replica with a damaged table.",
        report.outage.majority_damaged,
    );
    out.gauge(
        "slots_majority_full",
        "The number of slots whose majority depends on a replica with a full disk.",
        report.outage.majority_full,
    );
}

/// Writes the metrics for the desired cluster size and the load behind it.
fn load(out: &mut Metrics, status: &Status) {
    out.gauge("nodes_wanted", "The cluster size that the load and the replicas need.", status.nodes_wanted);
    let ratio = |percent: u8| f64::from(percent) / 100.0;
    out.gauge(
        "mean_busy_ratio",
        "The mean fraction of time that the members are busy.",
        ratio(status.load.busy),
    );
    out.gauge(
        "mean_disk_ratio",
        "The mean utilisation of the members' file systems.",
        ratio(status.load.fill),
    );
    let me = status.members.iter().find(|member| member.node == status.node);
    let fill = me.map_or(f64::NAN, |me| ratio(me.standing.load.fill));
    out.gauge("disk_ratio", "The utilisation of this node's file system.", fill);
    out.describe("busy_ratio", "gauge", "The fraction of time that this node is busy, by signal.");
    let own = status.signals;
    for (signal, percent) in [("thread", own.thread), ("disk", own.disk), ("refusing", own.refusing)] {
        out.value("busy_ratio", &std::format!("{{signal=\"{signal}\"}}"), ratio(percent));
    }
    out.gauge(
        "hot_slots",
        "The number of slots that dominate a busy replica's load.",
        status.hot_slots.len(),
    );
    let pause = status.scaling_pause.as_millis() / 1000;
    out.gauge("scaling_paused_seconds", "The rest of the pause that follows an operator's change.", pause);
}

/// Writes the metrics for the node's use of disk and memory.
fn storage(out: &mut Metrics, now: &Snapshot) {
    let (status, storage) = (&now.report.status, &now.report.storage);
    out.gauge("disk_bytes", "The total size of the files in the data directory.", now.disk);
    out.gauge("damaged_tables", "The number of tables that contain damaged data.", status.damaged_tables);
    let tables = storage.levels.iter().map(|level| level.tables).enumerate();
    out.gauges("level_tables", "The number of tables in each level.", "level", tables);
    let bytes = storage.levels.iter().map(|level| level.bytes).enumerate();
    out.gauges("level_bytes", "The total size of the tables in each level.", "level", bytes);
    out.gauge("cache_bytes", "The total size of the blocks and filters in the cache.", storage.cache_bytes);
    let lookups = [("hit", storage.lookups.hits), ("miss", storage.lookups.misses)];
    out.counters(
        "cache_lookups_total",
        "The number of block lookups in the cache by result.",
        "result",
        lookups,
    );
    let memory = now.memory.map_or(f64::NAN, |bytes| bytes as f64);
    out.gauge("memory_bytes", "The resident memory of the process, which all its members share.", memory);
}

/// Writes the metrics for the node's completed and pending work.
fn work(out: &mut Metrics, now: &Snapshot) {
    let (report, counters) = (&now.report, &now.report.counters);
    out.gauge("open_operations", "The number of operations in progress.", report.status.open_ops);
    out.gauge("queue_events", "The number of inputs in the node's queue.", report.queue.events);
    out.gauge("queue_bytes", "The total size of the inputs in the node's queue.", report.queue.bytes);
    out.describe(
        "inputs_parked_total",
        "counter",
        "The requests and frames that have waited for a disk read.",
    );
    out.value("inputs_parked_total", "", report.counters.inputs_parked);
    out.gauge("requests_in_progress", "The number of client requests in progress.", report.queue.requests);
    out.describe("request_seconds", "histogram", "Request latency, from arrival to result.");
    for (kind, histogram) in KINDS.iter().zip(&counters.requests) {
        out.histogram("request_seconds", &std::format!("kind=\"{kind}\","), histogram);
    }
    out.describe("sync_seconds", "histogram", "The duration of each disk sync.");
    out.histogram("sync_seconds", "", &counters.sync_times);
    let stall = counters.stall.length(Instant::ZERO + now.report.uptime).as_millis() as f64 / 1000.0;
    out.gauge(
        "sync_wait_seconds",
        "How long the node has been waiting for the disk to complete a sync or a step of a background job.",
        stall,
    );
    let requests = [
        ("ok", counters.ops_ok),
        ("rejected", counters.ops_rejected - counters.ops_overloaded),
        ("unknown", counters.ops_unknown),
        ("overloaded", counters.ops_refused + counters.ops_overloaded),
    ];
    out.counters("requests_total", "The number of client requests by result.", "result", requests);
    let frames = [
        ("sent", counters.frames_sent),
        ("dropped", counters.frames_dropped),
        ("refused", counters.frames_refused),
    ];
    out.counters("frames_total", "The number of frames exchanged with peers.", "fate", frames);
    let facts = Fact::ALL.iter().map(|&fact| (fact.name(), counters.times(fact)));
    out.counters("facts_total", "The number of times each event has occurred on this node.", "fact", facts);
}
