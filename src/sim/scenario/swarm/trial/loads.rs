//! Trials in which the members stay the same.

use std::string::String;
use std::vec::Vec;
use std::{format, vec};

use crate::base::rng::Stream;
use crate::sim::scenario::swarm::draws::{log, percent, pick};
use crate::sim::scenario::swarm::trial::setup::{BRISK, TrialSetup, fill, mixed, names, sized};

/// On a narrow link, the average hint times out less than once.
pub fn narrow_handoff(draws: &mut Stream) -> TrialSetup {
    let (speed, keys) = (log(draws, 100_000, 400_000), log(draws, 100, 250));
    TrialSetup {
        nodes: 3 + draws.below(3),
        seconds: 60,
        settings: format!("expect.at_most = {{ handoff_expired = {keys} }}"),
        clients: vec![fill(keys, 1_000_000 / keys, 12)],
        faults: format!(
            "partition = {{ at = '4s', for = '14s', groups = [['n3']] }}
             bandwidth = {{ at = '17s', bytes_per_second = {speed} }}"
        ),
    }
}

/// Five seconds after a member's processor or disk has become too slow, the other members serve every request.
pub fn weak_member(draws: &mut Stream) -> TrialSetup {
    let nodes = 4 + draws.below(3);
    let (kind, factor) =
        if percent(draws, 70) { ("slow", log(draws, 4, 30)) } else { ("lag", log(draws, 100, 1_000)) };
    TrialSetup {
        nodes,
        seconds: 13,
        settings: "cluster.step = '1ms'\nexpect.served = { from = '10s' }".into(),
        clients: vec![format!("{}\nnodes = {:?}", mixed(30 * nodes, draws), names(2..=nodes))],
        faults: format!("{kind} = {{ at = '5s', node = 'n1', factor = {factor} }}"),
    }
}

/// A burst fills the queues of links that are normally a third full. The resends must not keep them full.
pub fn burst(draws: &mut Stream) -> TrialSetup {
    let bytes = log(draws, 1_000, 10_000);
    let mix = pick(draws, &["put = 1", "update = 1", "put = 1, get = 1", "getset = 1"]);
    let habits = format!("nodes = ['n1']\nmix = {{ {mix} }}\n{}", sized(bytes));
    TrialSetup {
        nodes: 3 + draws.below(3),
        seconds: 40,
        settings: format!("network.bytes_per_second = {}\nexpect.served = {{ from = '35s' }}", 60 * bytes),
        clients: vec![
            format!("{habits}\ncount = 100\nrate = {}", 15 + draws.below(6)),
            format!(
                "{habits}\ncount = {}\nrate = 4000\nstart = '6s'\nstop = '6100ms'",
                100 + draws.below(200)
            ),
        ],
        faults: String::new(),
    }
}

/// A hiccup leaves a backlog in a cluster that is about three quarters busy. The remedies for slow nodes must not make
/// requests so expensive that the backlog never ends.
pub fn busy_hiccup(draws: &mut Stream) -> TrialSetup {
    // Each mix comes with the number of steps that all nodes together spend on one action.
    let (mix, steps) = pick(draws, &[("getset", 9), ("lease", 10), ("own", 10), ("put", 8)]);
    let (nodes, busy, millis) = (3 + draws.below(3), 700 + draws.below(100), log(draws, 1_000, 2_000));
    let (kind, victim) =
        if percent(draws, 60) { ("clog", "") } else { (pick(draws, &["pause", "crash"]), ", node = 'n2'") };
    TrialSetup {
        nodes,
        seconds: 50,
        settings: "cluster.step = '1ms'\nexpect.served = { from = '46s' }".into(),
        clients: vec![format!(
            "count = 1000\nkeys = 300\nrate = {}\nmix = {{ {mix} = 1 }}\n{}",
            nodes * busy / steps,
            sized(16)
        )],
        faults: format!("{kind} = {{ at = '6s', for = '{millis}ms'{victim} }}"),
    }
}

/// A lost frame is soon resent, even if no other request reveals the loss.
pub fn lost_frames(draws: &mut Stream) -> TrialSetup {
    let (loss, w, bytes) = (1 + draws.below(2), pick(draws, &["all", "quorum"]), log(draws, 4_000, 10_000));
    let writer =
        "count = 1\nkeys = 20\nstart = '5s'\nnodes = ['n1']\nthink = { min = '100us', max = '200us' }";
    TrialSetup {
        nodes: 3 + draws.below(3),
        seconds: 14,
        settings: format!("network.loss = '{loss}%'\nexpect.latency.put = {{ p99 = '150ms', except = 3 }}"),
        clients: vec![format!("{writer}\nmix = {{ put = 1 }}\nw = '{w}'\n{}", sized(bytes))],
        faults: String::new(),
    }
}

/// Stand-ins do not lengthen the clocks with every outage, even though a dead member prevents sweeps.
pub fn repeated_outages(draws: &mut Stream) -> TrialSetup {
    let (nodes, keys) = (5 + draws.below(3), log(draws, 4, 15));
    TrialSetup {
        nodes,
        seconds: 30,
        settings: format!("cluster = {{ {BRISK}, consistency = 'available' }}\nexpect.clock_entries = 12"),
        clients: vec![format!(
            "count = 4\nkeys = {keys}\nnodes = ['n1', 'n2']\nrate = 40\nmix = {{ update = 1, put = 4 }}"
        )],
        faults: format!(
            "crash = {{ at = '3s', node = 'n{nodes}' }}
             partition = {{ at = '4s', groups = [['n1', 'n2']], flap = {{ cut = '1s', whole = '1s' }} }}"
        ),
    }
}

/// A sweep ends although some keys never stay the same for a whole round trip.
pub fn hot_keys(draws: &mut Stream) -> TrialSetup {
    let (latency, keys, action) =
        (log(draws, 10, 40), 1 + draws.below(2), pick(draws, &["put", "incr", "strong"]));
    TrialSetup {
        nodes: 3 + draws.below(3),
        seconds: 10,
        settings: format!(
            "cluster = {{ {BRISK}, sweep_every = '500ms', exchange_every = '300ms' }}
             network.latency = {{ min = '{latency}ms', max = '{latency}ms' }}
             expect.by = {{ tombstone_removed = '9900ms' }}"
        ),
        clients: vec![
            "operations = [{ at = '1500ms', client = 0, op = 'del', key = 'k9', node = 'n1' }]".into(),
            format!("keys = {keys}\nstart = '1500ms'\nr = 1\nw = 1\nrate = 150\nmix = {{ {action} = 1 }}"),
        ],
        faults: String::new(),
    }
}

/// After a power cut, a node loads its Merkle trees instead of reading all its data.
pub fn power_cuts(draws: &mut Stream) -> TrialSetup {
    let (nodes, memtable, frame) = (3 + draws.below(2), log(draws, 4_096, 65_535), log(draws, 16, 4_095));
    let crash = |at| {
        let (node, on) = (1 + draws.below(nodes), pick(draws, &["now", "sync", "disk"]));
        format!("crash = {{ at = '{at}ms', for = '100ms', node = 'n{node}', lose = 'torn', on = '{on}' }}\n")
    };
    TrialSetup {
        nodes,
        seconds: 8,
        settings: format!(
            "limits = {{ counted_at_start = 0, memtable_bytes = {memtable}, frame_bytes = {frame} }}
             disk.sync = {{ min = '2ms', max = '20ms' }}
             expect.never = ['trees_counted']"
        ),
        faults: (4_000..7_800).step_by(400).map(crash).collect(),
        clients: vec![mixed(200, draws)],
    }
}

/// A replica catches up within half a minute, with or without hints, and needs at most three deliveries per key.
pub fn returning_replica(draws: &mut Stream) -> TrialSetup {
    let (keys, hints) = (log(draws, 100, 1_500), pick(draws, &["", "limits.hints_bytes_max = 0"]));
    TrialSetup {
        nodes: 3 + draws.below(4),
        seconds: 46,
        settings: format!("{hints}\nrun.settle = '2s'\nexpect.at_most = {{ data_known = {} }}", 2 * keys),
        clients: vec![fill(keys, 100, 12)],
        faults: "stop = { at = '4s', for = '14s', node = 'n3' }".into(),
    }
}

/// Returns the zone of each node, with `size` nodes per zone, and the faults that delay the frames between zones.
fn zones_apart(nodes: u64, size: u64, millis: u64) -> (Vec<String>, String) {
    let all = names(1..=nodes);
    let distance = |from: &[String]| {
        let to: Vec<_> = all.iter().filter(|node| !from.contains(node)).collect();
        let by = format!("{{ min = '{millis}ms', max = '{millis}ms' }}");
        format!("delay = {{ at = '4s', from = {from:?}, to = {to:?}, by = {by} }}\n")
    };
    let zones = (0..nodes).map(|node| format!("z{}", node / size)).collect();
    (zones, all.chunks(size as usize).map(distance).collect())
}

/// Slow disks and distant zones are not faults, so they cause neither failures nor stale reads.
pub fn healthy(draws: &mut Stream) -> TrialSetup {
    let (nodes, sync, keys) = (3 + draws.below(6), log(draws, 2, 100), log(draws, 1, 20));
    let (zones, faults) = zones_apart(nodes, 1 + draws.below(nodes - 1), log(draws, 1, 45));
    let writes = pick(draws, &["update = 1", "delete = 1", "sadd = 1, srem = 1", "incr = 2", "getset = 2"]);
    TrialSetup {
        nodes,
        seconds: 20,
        settings: format!(
            "cluster.zones = {zones:?}\ndisk = {{ sync = {{ min = '{}ms', max = '{sync}ms' }}, slow = '0%' }}
             expect = {{ failures = 0, staleness.versions.max = 0 }}",
            sync / 2
        ),
        clients: vec![format!(
            "count = 8\nkeys = {keys}\nstart = '9s'\nmix = {{ get = 4, put = 1, {writes} }}"
        )],
        faults,
    }
}

/// Two of three zones serve every request, with three replicas or with five.
pub fn lost_zone(draws: &mut Stream) -> TrialSetup {
    let (size, n) = (2 + draws.below(2), pick(draws, &[3, 5]));
    let ((zones, faults), rest) = (zones_apart(3 * size, size, log(draws, 1, 30)), names(1..=2 * size));
    TrialSetup {
        nodes: 3 * size,
        seconds: 22,
        settings: format!("cluster = {{ zones = {zones:?}, n = {n} }}\nexpect.served.from = '18s'"),
        clients: vec![format!("{}\nnodes = {rest:?}\nstart = '5s'", mixed(40, draws))],
        faults: faults + "partition = { at = '8s', zones = [['z2']] }",
    }
}

/// Between three distant zones, nine requests in ten take a single round trip.
pub fn distant_zones(draws: &mut Stream) -> TrialSetup {
    let (nodes, delay) = (pick(draws, &[3, 6]), log(draws, 20, 150));
    let (zones, faults) = zones_apart(nodes, nodes / 3, delay);
    let limit = format!("{{ p90 = '{}ms' }}", 3 * delay);
    TrialSetup {
        nodes,
        seconds: 16,
        settings: format!(
            "cluster.zones = {zones:?}\nexpect = {{ failures = 0, latency = {{ get = {limit}, put = {limit} }} }}"
        ),
        clients: vec!["count = 10\nkeys = 5000\nstart = '9s'\nmix = { get = 1, put = 1 }".into()],
        faults,
    }
}
