//! Sieges: worlds in which one node suffers a single, lasting fault, and every request to the other nodes must succeed.
//!
//! The other random worlds check that nothing is lost and that the cluster recovers once all faults have ended. A store
//! that fails requests throughout a fault passes those checks. A siege therefore stays within what the store promises
//! to tolerate: at least three replicas, majority quorums, and one faulty node in an otherwise healthy cluster. Most of
//! the faults are *grey*: the node keeps running and appears healthy to some of its peers.
//!
//! A lasting fault also gives the others time to remove the node and to sweep without it. Some sieges add a second
//! fault to such states, and then allow requests to fail.

use std::format;
use std::string::String;
use std::vec::Vec;

use toml::{Table, Value};

use super::cluster::Size;
use super::draft::Draft;
use super::draws::{between, log, log_span, number, percent, pick, share, span};
use super::storm::is_level;
use crate::base::id::{Address, ClusterId};
use crate::base::rng::Stream;
use crate::base::sorted::OrderBy;
use crate::base::time::Duration;
use crate::file::table_of;
use crate::node::config::Config;

/// The earliest start of the fault, in milliseconds. The cluster has formed by then.
const FORMED: u64 = 2_500;
/// The shortest time for which a siege expects service, in milliseconds. In less time, no request might be sent.
const SERVED_MIN: u64 = 1_000;
/// The faults under which a node that has just responded promptly may take a whole timeout for the next request. No
/// sender can foresee this, so these sieges allow requests to fail.
const UNSTEADY: [&str; 2] = ["lag", "bandwidth"];

/// Draws the settings that keep the healthy nodes healthy. The ordinary draws supply the rest.
pub fn draw_settings(draft: &mut Draft) {
    let (micros, millis) = (Duration::from_micros, Duration::from_millis);
    if percent(&mut draft.stream("siege", "defaults", 0), 15) {
        use_default_timings(draft);
    }
    draft.set("run", "duration", |draws| Some(span(log_span(draws, millis(12_000), millis(30_000)))));
    draft.set("run", "heal_every", |_| Some(span(Duration::ZERO)));
    draft.set("run", "unrestricted", |_| Some(Value::Boolean(false)));
    let nodes = draft.number("cluster", "nodes", |draws| pick(draws, &[3, 3, 4, 4, 5, 5, 6, 7]));
    draft.set("cluster", "n", |draws| Some(number(pick(draws, &[3, 3, 3, 3, 4, 5]).min(nodes))));
    draft.set("cluster", "gossip_every", |draws| Some(span(log_span(draws, millis(50), millis(400)))));
    draft
        .set("cluster", "request_timeout", |draws| Some(span(log_span(draws, millis(1_000), millis(2_000)))));
    draft.set("cluster", "sweep_every", |draws| Some(span(log_span(draws, millis(200), millis(8_000)))));
    draft.set("network", "latency", |draws| {
        let min = log_span(draws, micros(10), millis(1));
        Some(between(span(min), span(min.saturating_mul(log(draws, 1, 5)))))
    });
    draft.set("network", "loss", |draws| Some(share(if percent(draws, 25) { log(draws, 1, 50) } else { 0 })));
    draft.set("disk", "sync", |draws| {
        let min = log_span(draws, micros(50), millis(1));
        Some(between(span(min), span(min.saturating_mul(log(draws, 1, 5)))))
    });
    draft.set("clocks", "offset", |draws| Some(span(log_span(draws, Duration::ZERO, millis(250)))));
    draft.set("storage", "memtable_bytes", |draws| Some(number(log(draws, 65_536, 262_144))));
}

/// Sets the timings of a node that has no settings. They are slower than the drawn ones, so the run is longer.
fn use_default_timings(draft: &mut Draft) {
    let config = Config::new(ClusterId(0), Address("n1".into()));
    let timings = [
        ("gossip_every", config.gossip_every),
        ("suspect_after", config.suspect_after),
        ("exchange_every", config.exchange_every),
        ("request_timeout", config.consistency.timeout),
    ];
    timings.into_iter().for_each(|(key, value)| draft.set("cluster", key, |_| Some(span(value))));
    draft.set("run", "duration", |draws| Some(span(Duration::from_secs(log(draws, 30, 60)))));
}

/// Adds the faults and the expectation. All times from here on are in milliseconds.
pub fn draw(draft: &mut Draft, duration: Duration, size: &Size) {
    let (mut draws, end) = (draft.stream("siege", "fault", 0), duration.as_millis().max(2 * FORMED));
    let is_movable = draft.get("cluster", "hosts").is_none();
    let joins = size.nodes > size.n && is_movable && percent(&mut draws, 30);
    let founders = size.nodes - u64::from(joins);
    draft.set("cluster", "founders", |_| joins.then(|| number(founders)));
    let mut nodes: Vec<String> = (1..=founders).map(|node| format!("n{node}")).collect();
    draws.shuffle(&mut nodes);
    let at = FORMED + draws.below(end / 8);
    let lasts = if percent(&mut draws, 50) { (end - at) * 3 / 4 } else { end - at };
    let mut faults = Vec::from([fault(&nodes, at, lasts, &mut draws)]);
    let mut must_serve = !UNSTEADY.iter().any(|kind| faults[0].starts_with(kind));

    let when = format!("at = '{}ms'", at + draws.below(end / 2) - 500);
    if joins {
        faults.push(format!("restart = {{ {when}, node = 'n{}' }}", size.nodes));
    } else if size.nodes > size.n && percent(&mut draws, 60) {
        faults.push(format!("leave = {{ {when}, node = '{}' }}", nodes[pick(&mut draws, &[0, 0, 1])]));
    } else if is_movable && percent(&mut draws, 20) {
        faults.push(format!("replicas = {{ {when}, n = {} }}", 3 + draws.below(size.nodes.min(5) - 2)));
    }
    if percent(&mut draws, 30) {
        let (mut order, at) = (nodes.clone(), at + draws.below(lasts));
        draws.shuffle(&mut order);
        faults.push(fault(&order, at, log(&mut draws, 200, 8_000).min(end - at), &mut draws));
        must_serve = false;
    }
    let parse = |line: &String| Value::Table(line.parse::<Table>().expect("a drawn fault is valid TOML"));
    draft.made.entry("fault").or_insert(Value::Array(faults.iter().map(parse).collect()));

    nodes[1..].order();
    temper_clients(draft, duration, &nodes[1..]);
    draft.set("expect", "idle", |_| Some(Value::Boolean(true)));
    if must_serve {
        expect_service(draft, &nodes, at, end);
    }
}

/// Expects all but the first of `nodes` to serve every request once they have noticed the fault that starts at `at`.
fn expect_service(draft: &mut Draft, nodes: &[String], at: u64, end: u64) {
    let [timeout, suspect] = ["request_timeout", "suspect_after"]
        .map(|key| draft.span("cluster", key, |_| Duration::ZERO).as_millis());
    let noticed = at + 2 * timeout + suspect;
    if noticed + SERVED_MIN > end {
        return;
    }
    let from = span(Duration::from_millis(noticed));
    if let Some(Value::Array(groups)) = draft.made.get_mut("clients") {
        groups.extend([&nodes[1..], &nodes[..1]].map(|nodes| scouts(nodes, at, &from)));
    }
    let served = table_of([("from".into(), from), ("nodes".into(), nodes[1..].to_vec().into())]);
    draft.set("expect", "served", |_| Some(served.into()));
}

/// Limits the clients to majority quorums and a moderate load. The first group contacts only the `healthy` nodes.
pub fn temper_clients(draft: &mut Draft, duration: Duration, healthy: &[String]) {
    let mut draws = draft.stream("siege", "clients", 0);
    let Some(Value::Array(groups)) = draft.made.get_mut("clients") else { return };
    for (place, group) in groups.iter_mut().filter_map(Value::as_table_mut).enumerate() {
        group.retain(|key, _| !is_level(key) && !["rate", "nodes", "start", "stop"].contains(&key));
        let clients = log(&mut draws, 2, 8);
        let think = duration.saturating_mul(2 * clients).divided(log(&mut draws, 200, 1_500));
        let settings = [
            ("start", span(Duration::from_secs(1))),
            ("count", number(clients)),
            ("think", between(span(Duration::ZERO), span(think))),
            ("timeout", span(Duration::from_secs(3))),
            ("value_bytes", between(number(0), number(log(&mut draws, 16, 2_048)))),
            ("consistency", pick(&mut draws, &["available", "quorum"]).into()),
        ];
        group.extend(settings.map(|(key, value)| (String::from(key), value)));
        match place {
            0 => group.insert("nodes".into(), healthy.to_vec().into()),
            // A session rightly fails if its last write has not left the faulty node.
            _ => group.remove("sessions"),
        };
    }
}

/// Returns a group that reads through `nodes` from `at` until `from`. A node learns of a broken link only by using it,
/// so without these clients, the first write on each link could still fail much later.
fn scouts(nodes: &[String], at: u64, from: &Value) -> Value {
    let text = format!(
        "start = '{at}ms'\nstop = {from}\ncount = {}\nnodes = {nodes:?}\ncoordinators = 'home'\ntimeout = '50ms'\n\
         think = {{ min = '20ms', max = '80ms' }}\nmix = {{ get = 1 }}",
        nodes.len()
    );
    Value::Table(text.parse().expect("a drawn group is valid TOML"))
}

/// Returns a fault of the first of `nodes` as TOML. The other nodes must be in random order.
fn fault(nodes: &[String], at: u64, lasts: u64, draws: &mut Stream) -> String {
    let (victim, others) = (&nodes[0], &nodes[1..]);
    let when = format!("at = '{at}ms', for = '{lasts}ms'");
    let (own, far) = ([victim], &others[..1 + draws.below(others.len() as u64) as usize]);
    let (from, to) = match percent(draws, 50) {
        true => (format!("{own:?}"), format!("{far:?}")),
        false => (format!("{far:?}"), format!("{own:?}")),
    };
    let (node, links) = (format!("node = '{victim}'"), format!("from = {from}, to = {to}"));
    let cut = format!("groups = [{from}, {to}], partial = true");
    let choices = [
        ("crash", node.clone()),
        ("stop", node.clone()),
        ("pause", node.clone()),
        ("wipe", node.clone()),
        ("replace", node.clone()),
        ("restore", format!("{node}, age = '{}ms'", log(draws, 64, at))),
        ("clock", format!("{node}, offset = '{}{}s'", pick(draws, &["+", "-"]), log(draws, 1, 7_200))),
        ("error", format!("{node}, on = 'read', share = '100%'")),
        ("stall", node.clone()),
        // A sync that starts during the fault must end within the time allowed for recovery.
        ("lag", format!("{node}, factor = {}", log(draws, 10, 500))),
        ("slow", format!("{node}, factor = {}", log(draws, 100, 10_000))),
        ("full", format!("{node}, free = {}, visible = {}", log(draws, 0, 20_000), percent(draws, 50))),
        ("unreadable", format!("{node}, sectors = {}", log(draws, 1, 64))),
        ("partition", cut.clone()),
        ("partition", format!("{cut}, one_way = true")),
        ("clog", links.clone()),
        ("delay", format!("{links}, by = {{ min = '{0}ms', max = '{0}ms' }}", log(draws, 20, 4_000))),
        ("bandwidth", format!("{links}, bytes_per_second = {}", log(draws, 1_000, 50_000))),
    ];
    let (kind, details) = &choices[draws.below(choices.len() as u64) as usize];
    format!("{kind} = {{ {when}, {details} }}")
}
