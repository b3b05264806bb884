//! The `INFO` output: a node's state and counters, in the format that Redis tools parse.

use std::fmt::Write;
use std::string::{String, ToString};
use std::time;
use std::vec;
use std::vec::Vec;

use crate::base::time::Duration;
use crate::node::fact::Fact;
use crate::node::request::{Outcome, Rejection};
use crate::node::status::{Reachability, Status};
use crate::real::host::histogram::Histogram;
use crate::real::host::stall::Stall;

/// The kinds of request whose latency is tracked separately. Failed requests count as a kind of their own.
pub const KINDS: [&str; 4] = ["read", "write", "list", "failed"];

/// The prefix of the `INFO` fields that hold a [`Histogram`]'s per-bucket request counts. The request kind follows the
/// prefix.
pub const DURATIONS: &str = "durations_";

/// The driver's counters.
#[derive(Clone, Debug)]
pub struct Counters {
    /// The number of times each [`Fact`] has occurred, indexed by fact number.
    facts: Vec<u64>,
    /// Request latencies for each kind, in the order of [`KINDS`].
    pub requests: [Histogram; KINDS.len()],
    /// Sync latencies.
    pub sync_times: Histogram,
    pub stall: Stall,
    /// The number of reads that found a value.
    pub hits: u64,
    /// The number of reads that found no value.
    pub misses: u64,
    /// The number of successful requests, including conditional writes whose condition was false.
    pub ops_ok: u64,
    /// The number of requests that were rejected and had no effect.
    pub ops_rejected: u64,
    /// How many of those got `OVERLOADED`.
    pub ops_overloaded: u64,
    /// The number of writes with an unknown outcome.
    pub ops_unknown: u64,
    /// The number of frames queued for peers.
    pub frames_sent: u64,
    /// The number of syncs that the node requested.
    pub syncs: u64,
    /// The number of outgoing frames dropped because the peer's address was unknown or its queue was full.
    pub frames_dropped: u64,
    /// The number of client requests rejected with `OVERLOADED` because the inbox was full. No other counter includes
    /// these requests.
    pub ops_refused: u64,
    /// The number of incoming frames dropped because the inbox was full.
    pub frames_refused: u64,
    /// The number of requests and frames that were held back until the disk had loaded some data.
    pub inputs_parked: u64,
}

impl Default for Counters {
    fn default() -> Counters {
        Counters {
            facts: vec![0; Fact::ALL.len()],
            requests: Default::default(),
            sync_times: Histogram::default(),
            stall: Stall::default(),
            hits: 0,
            misses: 0,
            ops_ok: 0,
            ops_rejected: 0,
            ops_overloaded: 0,
            ops_unknown: 0,
            frames_sent: 0,
            syncs: 0,
            frames_dropped: 0,
            ops_refused: 0,
            frames_refused: 0,
            inputs_parked: 0,
        }
    }
}

impl Counters {
    pub fn fact(&mut self, fact: Fact) {
        self.facts[fact as usize] += 1;
    }

    /// Returns the number of times `fact` has occurred.
    pub fn times(&self, fact: Fact) -> u64 {
        self.facts[fact as usize]
    }

    /// Counts a request by outcome and records its latency.
    pub fn outcome(&mut self, outcome: &Outcome, took: Duration) {
        let kind = match outcome {
            Outcome::Found { .. } | Outcome::Typed { .. } => 0,
            // A false condition, such as a lock that is taken, is an ordinary answer.
            Outcome::Written { .. } | Outcome::Swapped { .. } | Outcome::Rejected(Rejection::Changed) => 1,
            Outcome::Listed(_) => 2,
            Outcome::Rejected(_) | Outcome::Unknown { .. } => 3,
        };
        self.requests[kind].add(time::Duration::from_nanos(took.as_nanos()));
        match outcome {
            Outcome::Found { values, is_deleted, .. } if *is_deleted || values.is_empty() => self.misses += 1,
            Outcome::Found { .. } | Outcome::Typed { .. } => self.hits += 1,
            _ => {}
        }
        match outcome {
            Outcome::Found { .. }
            | Outcome::Typed { .. }
            | Outcome::Listed(_)
            | Outcome::Written { .. }
            | Outcome::Swapped { .. }
            | Outcome::Rejected(Rejection::Changed) => {
                self.ops_ok += 1;
            }
            Outcome::Rejected(why) => {
                self.ops_rejected += 1;
                self.ops_overloaded += u64::from(*why == Rejection::Overloaded);
            }
            Outcome::Unknown { .. } => self.ops_unknown += 1,
        }
    }
}

/// The node's backlog of pending work.
#[derive(Clone, Copy, Debug, Default)]
pub struct Queue {
    pub events: usize,
    pub bytes: usize,
    /// The number of client requests in progress.
    pub requests: usize,
}

/// Returns the `INFO` output for a process that has been running for `uptime`.
pub fn text(status: &Status, counters: &Counters, uptime: Duration, queue: Queue) -> String {
    let mut out = String::new();
    section(&mut out, "Server");
    line(&mut out, "kvnode_version", env!("CARGO_PKG_VERSION"));
    line(&mut out, "process_id", std::process::id());
    line(&mut out, "uptime_in_seconds", uptime.as_millis() / 1000);
    line(&mut out, "uptime_in_days", uptime.as_millis() / 86_400_000);
    section(&mut out, "Node");
    line(&mut out, "node", status.node);
    line(&mut out, "generation", status.generation);
    line(&mut out, "hints", status.hints);
    line(&mut out, "open_ops", status.open_ops);
    line(&mut out, "damaged_tables", status.damaged_tables);
    line(&mut out, "rebuilding", u8::from(status.rebuilding));
    line(&mut out, "thread_busy_percent", status.signals.thread);
    line(&mut out, "disk_busy_percent", status.signals.disk);
    line(&mut out, "refusing_percent", status.signals.refusing);
    section(&mut out, "Cluster");
    line(&mut out, "layout", status.layout);
    line(&mut out, "members_up", status.count(Reachability::Up));
    line(&mut out, "members_unreachable", status.count(Reachability::Unreachable));
    line(&mut out, "members_down", status.count(Reachability::Down));
    line(&mut out, "slots_short", status.slots_short);
    line(&mut out, "nodes_wanted", status.nodes_wanted);
    line(&mut out, "mean_busy_percent", status.load.busy);
    line(&mut out, "mean_disk_percent", status.load.fill);
    let hot: Vec<String> = status.hot_slots.iter().map(|slot| slot.0.to_string()).collect();
    line(&mut out, "hot_slots", hot.join(","));
    line(&mut out, "scaling_paused_seconds", status.scaling_pause.as_millis() / 1000);
    line(&mut out, "sweep_wait_seconds", status.sweep_wait.span.as_millis() / 1000);
    line(&mut out, "clock_error_ms", status.clock_error_millis);
    for (number, member) in status.members.iter().enumerate() {
        let (state, slots) = (member.state.name(), member.slots.unwrap_or(0));
        let _infallible = write!(out, "member{number}:id={},address={}", member.node, member.address);
        let _infallible = write!(out, ",zone={},state={state},slots={slots}\r\n", member.site.zone);
    }
    section(&mut out, "Stats");
    line(&mut out, "keyspace_hits", counters.hits);
    line(&mut out, "keyspace_misses", counters.misses);
    line(&mut out, "expired_keys", counters.times(Fact::ExpiredDeleted));
    line(&mut out, "ops_ok", counters.ops_ok);
    line(&mut out, "ops_rejected", counters.ops_rejected);
    line(&mut out, "ops_unknown", counters.ops_unknown);
    line(&mut out, "ops_refused", counters.ops_refused);
    line(&mut out, "frames_sent", counters.frames_sent);
    line(&mut out, "frames_dropped", counters.frames_dropped);
    line(&mut out, "frames_refused", counters.frames_refused);
    line(&mut out, "syncs", counters.syncs);
    line(&mut out, "queue_events", queue.events);
    line(&mut out, "queue_bytes", queue.bytes);
    line(&mut out, "inputs_parked", counters.inputs_parked);
    section(&mut out, "Durations");
    for (kind, histogram) in KINDS.iter().zip(&counters.requests) {
        let counts: Vec<String> = histogram.counts.iter().map(ToString::to_string).collect();
        let _infallible = write!(out, "{DURATIONS}{kind}:{}\r\n", counts.join(","));
    }
    section(&mut out, "Facts");
    for &fact in Fact::ALL {
        let _infallible = write!(out, "fact_{}:{}\r\n", fact.name(), counters.facts[fact as usize]);
    }
    out
}

fn section(out: &mut String, name: &str) {
    let gap = if out.is_empty() { "" } else { "\r\n" };
    let _infallible = write!(out, "{gap}# {name}\r\n");
}

fn line(out: &mut String, key: &str, value: impl core::fmt::Display) {
    let _infallible = write!(out, "{key}:{value}\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Address, Generation, NodeId, Slot, Zone};
    use crate::node::request::Found;
    use crate::node::status::MemberStatus;

    fn member(id: u64, state: Reachability) -> MemberStatus {
        MemberStatus {
            version: None,
            node: NodeId(id),
            address: Address("a:1".into()),
            clients: None,
            site: Zone("z".into()).into(),
            state,
            has_broken_link: false,
            stores_late: false,
            lacks_layout: false,
            keeps_hints: false,
            accusers: Vec::new(),
            slots: Some(7),
            is_fetching: false,
            is_awaited: false,
            standing: Default::default(),
            hints: 0,
        }
    }

    #[test]
    fn a_false_condition_is_not_a_failure() {
        let mut counters = Counters::default();
        counters.outcome(&Outcome::Rejected(Rejection::Changed), Duration::ZERO);
        assert_eq!((counters.ops_ok, counters.ops_rejected, counters.requests[1].counts[0]), (1, 0, 1));
    }

    #[test]
    fn info_shows_members_and_every_fact() {
        let status = Status {
            node: NodeId(1),
            generation: Generation::nth(4),
            layout: 2,
            members: [member(1, Reachability::Up), member(2, Reachability::Down)].into(),
            slots_short: 0,
            hints: 0,
            open_ops: 0,
            damaged_tables: 3,
            rebuilding: true,
            nodes_wanted: 6,
            load: Default::default(),
            signals: Default::default(),
            hot_slots: [Slot(5), Slot(9)].into(),
            scaling_pause: Duration::ZERO,
            sweep_wait: Default::default(),
            clock_error_millis: 0,
        };
        let mut counters = Counters::default();
        counters.fact(Fact::ReadRepaired);
        counters.requests[1].add(time::Duration::from_micros(100));
        let found = |values| Outcome::Found {
            values,
            is_deleted: false,
            context: Default::default(),
            sources: Default::default(),
        };
        let value =
            Found { value: "v".into(), stamp: Default::default(), dot: Default::default(), until: None };
        for outcome in [found([value].into()), found(Default::default()), found(Default::default())] {
            counters.outcome(&outcome, Duration::ZERO);
        }
        let queue = Queue { events: 5, ..Queue::default() };
        let text = text(&status, &counters, Duration::from_secs(7), queue);
        for line in [
            "# Node",
            "generation:4",
            "layout:2",
            "damaged_tables:3",
            "rebuilding:1",
            "nodes_wanted:6",
            "hot_slots:5,9",
            "members_down:1",
            "member1:id=n2,address=a:1,zone=z,state=down,slots=7",
            "uptime_in_seconds:7",
            "keyspace_hits:1",
            "keyspace_misses:2",
            "fact_read_repaired:1",
            "fact_write_unknown:0",
            "queue_events:5",
            "durations_write:0,1,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0",
        ] {
            assert!(text.split("\r\n").any(|found| found == line), "{line} is missing from:\n{text}");
        }
        assert_eq!(text.matches("\r\nfact_").count(), Fact::ALL.len());
    }
}
