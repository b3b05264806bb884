//! Lifecycles: worlds that compress years of a cluster's life into a few seconds.
//!
//! A storm is too short for a node to miss a whole layout change or several sweeps, and its clients soon overwrite
//! whatever a bug has destroyed. In a lifecycle, gossip, repair and sweeps run so fast that each *episode* can start
//! from the outcome of the previous one: a join, a departure, a long absence, a restore from an old snapshot. Most keys
//! are written in the beginning and only read afterwards, so a key that is lost or resurrected stays that way.
//!
//! All times in this file are in milliseconds.

use std::format;
use std::string::String;
use std::vec::Vec;

use toml::Value;

use super::cluster::{self, Size};
use super::draft::Draft;
use super::draws::{between, log, log_span, number, percent, pick, span};
use super::{clients, faults, selective};
use crate::base::rng::Stream;
use crate::base::time::Duration;

/// The time by which the cluster has formed and the first keys have been written.
const FILLED: u64 = 1_200;

/// The kinds of workload. Each has the actions that create keys, those that change them, and those that read them.
const WORKLOADS: [[&str; 3]; 6] = [
    ["add = 1", "delete = 3, update = 2, recreate = 1", "get = 1"],
    ["put = 1", "delete = 3, update = 1, put = 1, stale = 1", "get = 1"],
    ["add = 2, expire = 1", "delete = 2, add = 1, expire = 2", "get = 3, expire = 1"],
    ["getset = 1", "strong = 3, lock = 1", "strong = 1"],
    ["incr = 1, sadd = 1", "srem = 1, clash = 3, incr = 1", "incr = 1, srem = 1"],
    ["shared = 1", "shared = 1", "own = 1"],
];

/// The clients' further settings. A read from one replica shows stale data that a quorum would hide.
const HABITS: [&str; 6] = ["", "", "", "sessions = true", "r = 1\nw = 'all'", "r = 1\nw = 1"];

#[derive(Clone, Copy, Debug)]
enum Episode {
    Leave,
    Capacity,
    Replicas,
    Abort,
    Replace,
    Wipe,
    Restore,
    Outage,
    Isolation,
    Suspension,
    Blackout,
    ReadErrors,
    /// A node returns from an old snapshot after a blackout, so no running process remembers its later life.
    ColdRestore,
    /// The first node loses its disk while it is cut off. If it was the sole founder, it starts a second cluster.
    Secession,
    Machine(Trouble),
}

#[derive(Clone, Copy, Debug)]
enum Trouble {
    HungDisk,
    LateFrames,
    WrongClock,
    Rot,
    FullDisk,
    ShakyStart,
    BadSectors,
    DamageAtRest,
}

/// Each kind of episode, with the percentage of lifecycles that use it.
const EPISODES: [(Episode, u32); 22] = [
    (Episode::Leave, 50),
    (Episode::Capacity, 50),
    (Episode::Replicas, 30),
    (Episode::Abort, 15),
    (Episode::Replace, 25),
    (Episode::Wipe, 35),
    (Episode::Restore, 45),
    (Episode::Outage, 35),
    (Episode::Isolation, 50),
    (Episode::Suspension, 20),
    (Episode::Blackout, 20),
    (Episode::ReadErrors, 20),
    (Episode::ColdRestore, 15),
    (Episode::Secession, 15),
    (Episode::Machine(Trouble::Rot), 20),
    (Episode::Machine(Trouble::FullDisk), 15),
    (Episode::Machine(Trouble::HungDisk), 15),
    (Episode::Machine(Trouble::LateFrames), 25),
    (Episode::Machine(Trouble::WrongClock), 10),
    (Episode::Machine(Trouble::ShakyStart), 25),
    (Episode::Machine(Trouble::BadSectors), 15),
    (Episode::Machine(Trouble::DamageAtRest), 20),
];

/// Draws everything that the file leaves open.
pub fn draw(draft: &mut Draft) {
    draw_settings(draft);
    let end = cluster::draw_run(draft).as_millis();
    let size = cluster::draw_cluster(draft);
    cluster::draw_machines(draft, &size);
    if !draft.made.contains_key("clients") {
        draw_clients(draft, end);
        clients::draw_tags(draft);
    }
    if !draft.made.contains_key("fault") && end > 2 * FILLED && size.nodes > 1 {
        draw_episodes(draft, end, &size);
        selective::draw(draft, end, size.nodes, 50);
    }
    faults::draw_ambushes(draft, 60);
    draft.set("expect", "idle", |_| Some(Value::Boolean(true)));
}

fn draw_settings(draft: &mut Draft) {
    let (micros, millis) = (Duration::from_micros, Duration::from_millis);
    for (table, key, low, high) in [
        ("run", "duration", 6_000, 16_000),
        ("run", "list_every", 50, 500),
        ("cluster", "gossip_every", 50, 100),
        ("cluster", "exchange_every", 100, 1_000),
        ("cluster", "sweep_every", 100, 1_000),
        ("cluster", "scrub_every", 100, 2_000),
        ("cluster", "request_timeout", 200, 400),
        ("clocks", "offset", 1, 100),
    ] {
        draft.set(table, key, |draws| Some(span(log_span(draws, millis(low), millis(high)))));
    }
    draft.set("run", "heal_every", |_| Some(span(Duration::ZERO)));
    draft.set("run", "unrestricted", |_| Some(Value::Boolean(false)));
    let nodes = draft.number("cluster", "nodes", |draws| pick(draws, &[3, 4, 4, 5, 5, 6]));
    draft.set("cluster", "n", |draws| Some(number(pick(draws, &[2, 3, 3, 3]).min(nodes))));
    draft.set("cluster", "sloppy", |draws| Some(Value::Boolean(percent(draws, 50))));
    // Most faults of a disk affect only its tables, so even the few keys of a lifecycle have to leave the memtable.
    draft.set("storage", "memtable_bytes", |draws| Some(number(log(draws, 4_096, 32_767))));
    draft.set("network", "latency", |draws| {
        let min = log_span(draws, micros(50), millis(2));
        Some(between(span(min), span(min.saturating_mul(log(draws, 1, 7)))))
    });
}

/// Draws one group of clients that fills the store, one that changes some of the keys, and one that visits them all.
fn draw_clients(draft: &mut Draft, end: u64) {
    let draws = &mut draft.stream("lifecycle", "clients", 0);
    let ([creates, changes, reads], keys) = (pick(draws, &WORKLOADS), log(draws, 16, 127));
    let (start, filled) = (FILLED.min(end) / 2, FILLED.min(end));
    let habits = format!("retry = {}\n{}", draws.below(2), pick(draws, &HABITS));
    let groups = [
        (creates, keys, "sequential", filled, keys),
        (changes, keys / log(draws, 1, 7), "uniform", end, log(draws, 32, 255)),
        (reads, keys, "uniform", end, log(draws, 64, 255)),
    ];
    for (mix, keys, choice, stop, actions) in groups {
        let rate = (actions * 1_000 / (stop - start).max(1)).max(1);
        let pace =
            format!("count = 4\nstart = '{start}ms'\nstop = '{stop}ms'\nrate = {rate}\ntimeout = '600ms'");
        draft.push(
            "clients",
            &format!("{pace}\n{habits}\nkeys = {keys}\nchoice = '{choice}'\nmix = {{ {mix} }}"),
        );
    }
}

fn draw_episodes(draft: &mut Draft, end: u64, size: &Size) {
    // Most real clusters grow from one node.
    let is_grown = percent(&mut draft.stream("lifecycle", "grown", 0), 20);
    draft.set("cluster", "founders", |_| is_grown.then(|| number(1)));
    let founders =
        draft.number("cluster", "founders", |draws| size.nodes.saturating_sub(draws.below(3)).max(2));
    let is_used = |&(kind, share): &(Episode, u32)| {
        percent(&mut draft.stream("lifecycle", &format!("{kind:?}"), 0), share)
    };
    let kinds: Vec<Episode> = EPISODES.into_iter().filter(is_used).map(|(kind, _)| kind).collect();
    let draws = &mut draft.stream("lifecycle", "episodes", 0);
    let mut plot = Plot { at: FILLED / 10, end, started: founders.clamp(1, size.nodes), left: 0, node: 1 };
    while founders == 1 && plot.started < size.nodes.min(3) {
        draft.push("fault", &plot.join());
    }
    plot.at = FILLED;
    while plot.at + FILLED < end {
        // Trouble often returns to the same node, while it is still dealing with the previous episode.
        if percent(draws, 70) {
            plot.node = 1 + draws.below(plot.started);
        }
        let text = match draws.pick(&kinds) {
            _ if plot.started < size.nodes && percent(draws, 25) => plot.join(),
            Some(&kind) => plot.describe(kind, draws),
            None => String::new(),
        };
        text.lines().for_each(|fault| draft.push("fault", fault));
        plot.at += if percent(draws, 50) { log(draws, 16, 511) } else { log(draws, 512, 2_047) };
    }
}

/// The state of a lifecycle at the start of an episode.
struct Plot {
    at: u64,
    end: u64,
    /// The number of nodes that have been started.
    started: u64,
    /// The number of orders to leave.
    left: u64,
    /// The node that the episode is about.
    node: u64,
}

impl Plot {
    fn join(&mut self) -> String {
        self.started += 1;
        self.node = self.started;
        format!("restart = {{ at = '{}ms', node = 'n{}' }}", self.at, self.node)
    }

    /// Returns an episode's faults as TOML, one per line.
    fn describe(&mut self, kind: Episode, draws: &mut Stream) -> String {
        let (at, node) = (format!("at = '{}ms'", self.at), format!("node = 'n{}'", self.node));
        let briefly = format!("{at}, for = '{}ms'", log(draws, 8, 500));
        let lasting = format!("{at}, for = '{}ms'", log(draws, 256, 4_000).min(self.end - self.at));
        match kind {
            Episode::Leave if self.started - self.left <= 2 => String::new(),
            Episode::Leave => {
                self.left += 1;
                format!("leave = {{ {at}, {node} }}")
            }
            Episode::Capacity => {
                let capacity = 1 + draws.below(3);
                format!(
                    "configure = {{ {at}, {node}, capacity = {capacity} }}\nstop = {{ {briefly}, {node} }}"
                )
            }
            Episode::Replicas => {
                format!("replicas = {{ {at}, n = {} }}", 2 + draws.below(self.started.clamp(2, 4) - 1))
            }
            Episode::Abort => format!("abort = {{ {at}, {node}, percent = {} }}", 1 + draws.below(99)),
            Episode::Replace => format!("replace = {{ {briefly}, {node} }}"),
            Episode::Wipe => format!("wipe = {{ {briefly}, {node} }}"),
            Episode::Restore => {
                format!("restore = {{ {briefly}, {node}, age = '{}ms' }}", log(draws, 512, self.at - 512))
            }
            Episode::Outage => format!("crash = {{ {lasting}, {node}, on = 'now' }}"),
            Episode::Isolation => {
                let other = 1 + draws.below(self.started);
                match other != self.node && percent(draws, 40) {
                    true => format!(
                        "partition = {{ {lasting}, groups = [['n{}'], ['n{other}']], partial = true }}",
                        self.node
                    ),
                    false => format!("partition = {{ {lasting}, groups = [['n{}']] }}", self.node),
                }
            }
            Episode::Suspension => format!("pause = {{ {lasting}, {node} }}"),
            Episode::Blackout => format!("rolling = {{ {briefly}, every = '1us', on = 'now' }}"),
            Episode::ColdRestore => {
                [Episode::Restore, Episode::Blackout].map(|part| self.describe(part, draws)).join("\n")
            }
            Episode::Secession => {
                format!("partition = {{ {lasting}, groups = [['n1']] }}\nwipe = {{ {briefly}, node = 'n1' }}")
            }
            Episode::ReadErrors => {
                format!("error = {{ {lasting}, {node}, on = 'read', share = '{}%' }}", log(draws, 16, 100))
            }
            Episode::Machine(kind) => describe_trouble(kind, self.node, [&at, &briefly, &lasting], draws),
        }
    }
}

/// Describes an episode that concerns only one machine. `times` holds its start, a brief period and a lasting one.
fn describe_trouble(kind: Trouble, number: u64, times: [&str; 3], draws: &mut Stream) -> String {
    let ([at, briefly, lasting], node) = (times, format!("node = 'n{number}'"));
    let restart = format!("crash = {{ {briefly}, {node}, on = 'now' }}");
    match kind {
        // A node reads most of its notes only once, when it starts.
        Trouble::ShakyStart => {
            let share = 10 + draws.below(30);
            format!("{restart}\nerror = {{ {lasting}, {node}, on = 'read', share = '{share}%' }}")
        }
        Trouble::BadSectors => {
            format!("unreadable = {{ {lasting}, {node}, sectors = {} }}", log(draws, 1, 8))
        }
        Trouble::DamageAtRest => {
            let (fault, unit) = pick(draws, &[("rot", "bits"), ("lost_write", "sectors")]);
            format!("{restart}\n{fault} = {{ {at}, {node}, {unit} = 1, files = 'any' }}")
        }
        Trouble::HungDisk => format!("stall = {{ {lasting}, {node} }}"),
        // The other frames keep the node in the cluster, so sweeps and changes can overtake the late ones.
        Trouble::LateFrames => {
            format!("reordering = {{ {lasting}, from = ['n{number}'], share = '30%', by = '4s' }}")
        }
        Trouble::WrongClock => format!(
            "clock = {{ {lasting}, {node}, offset = '{}' }}",
            pick(draws, &["+2s", "-2s", "+1m", "-1m"])
        ),
        Trouble::Rot => {
            format!("rot = {{ {at}, {node}, bits = {}, files = 'tables' }}", log(draws, 1, 16))
        }
        Trouble::FullDisk => format!("full = {{ {lasting}, {node}, free = {} }}", log(draws, 0, 4_000)),
    }
}
