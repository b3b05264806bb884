//! Trials in which a second difficulty takes away the usual remedy for the first.
//!
//! All times in this file are in milliseconds, unless they have a unit.

use std::string::String;
use std::vec::Vec;
use std::{format, vec};

use crate::base::rng::Stream;
use crate::sim::scenario::swarm::draws::{log, percent, pick};
use crate::sim::scenario::swarm::trial::setup::{BRISK, TrialSetup, mixed, names};

/// Returns between `fewest` and `most` nodes: their number, and their names in random order.
fn cast(fewest: u64, most: u64, draws: &mut Stream) -> (u64, Vec<String>) {
    let nodes = fewest + draws.below(most - fewest + 1);
    let mut names = names(1..=nodes);
    draws.shuffle(&mut names);
    (nodes, names)
}

/// The cluster does not declare a healthy node down when all its observers are paused, isolated or overloaded.
pub fn ill_observers(draws: &mut Stream) -> TrialSetup {
    let (at, lasts) = (8_000 + draws.below(1_000), 7_000 + draws.below(4_000));
    let when = format!("at = '{at}ms', for = '{lasts}ms'");
    let (nodes, settings, faults) = match draws.below(3) {
        0 => {
            let (nodes, names) = cast(3, 5, draws);
            let pause = |node| {
                format!(
                    "pause = {{ {when}, node = '{node}' }}\nqueue = {{ {when}, node = '{node}', limit = 1 }}\n"
                )
            };
            (nodes, "", names[1..].iter().map(pause).collect())
        }
        1 => {
            let (nodes, names) = cast(3, 4, draws);
            let apart = Vec::from_iter(names.chunks(1));
            let longer = format!("at = '{}ms', for = '{}ms'", at - 1_000, lasts + 3_500);
            let faults = format!(
                "partition = {{ {longer}, groups = {:?} }}\npartition = {{ {when}, groups = {apart:?} }}",
                &apart[..1]
            );
            (nodes, "expect.never = ['member_down']", faults)
        }
        _ => {
            let (node, factor) = (1 + draws.below(2), log(draws, 512, 1_500));
            (2, "cluster.step = '1ms'", format!("slow = {{ {when}, node = 'n{node}', factor = {factor} }}"))
        }
    };
    TrialSetup { nodes, seconds: 30, settings: settings.into(), clients: vec![mixed(15, draws)], faults }
}

/// Without hints and Merkle exchanges, reading every key brings a replica up to date.
pub fn reads_alone(draws: &mut Stream) -> TrialSetup {
    let ((nodes, names), keys, r) = (cast(3, 5, draws), log(draws, 32, 127), 1 + draws.below(2));
    let writers = "start = '1s'\nstop = '3s'\nmix = { put = 2, update = 1, add = 1, delete = 1 }";
    // A single client in a closed loop is certain to reach every key.
    let reader = "count = 1\nstart = '5500ms'\nchoice = 'sequential'\nthink = { min = '2ms', max = '10ms' }";
    TrialSetup {
        nodes,
        seconds: 8,
        settings: format!(
            "cluster = {{ {BRISK}, consistency = 'quorum', exchange_every = '24h' }}\nlimits.hints_bytes_max = 0"
        ),
        clients: vec![
            format!("{writers}\nkeys = {keys}\nrate = {keys}"),
            format!("{reader}\nkeys = {keys}\nr = {r}\nmix = {{ get = 1 }}"),
        ],
        faults: format!("partition = {{ at = '1500ms', for = '2s', groups = [['{}']] }}", names[0]),
    }
}

/// Clocks stay short during an outage, although the stand-in has no memory for them and may run out of disk space.
pub fn cramped_stand_in(draws: &mut Stream) -> TrialSetup {
    let ((nodes, names), n, keys) = (cast(4, 6, draws), 1 + draws.below(2), log(draws, 8, 15));
    let mut faults = format!("partition = {{ at = '2s', groups = [{:?}] }}\n", &names[..2]);
    if percent(draws, 50) {
        faults +=
            &format!("full = {{ at = '{}ms', node = '{}', free = 0 }}", 3_500 + draws.below(500), names[0]);
    }
    TrialSetup {
        nodes,
        seconds: 7,
        settings: format!(
            "cluster = {{ {BRISK}, consistency = 'available', n = {n} }}
             limits.stand_in_bytes = 0\nexpect.clock_entries = 12"
        ),
        clients: vec![format!(
            "count = 32\nkeys = {keys}\nnodes = ['{}']\nrate = 150\nmix = {{ put = 1 }}",
            names[0]
        )],
        faults,
    }
}

/// Every request is served although some links are cut and the others are slow.
pub fn distant_rivals(draws: &mut Stream) -> TrialSetup {
    let ((nodes, names), latency) = (cast(3, 5, draws), log(draws, 8, 40));
    let (mix, keys, think, cut) = match percent(draws, 50) {
        true => ("getset = 1", 3, 100, 1),
        false => ("get = 1, put = 1, incr = 1", 200, 600, 1 + draws.below(nodes - 2) as usize),
    };
    // A node that has lost several links may lack a majority.
    let serving = &names[usize::from(cut > 1)..];
    TrialSetup {
        nodes,
        seconds: 18,
        settings: format!(
            "network = {{ latency = {{ min = '{latency}ms', max = '{latency}ms' }}, tail = '0%' }}
             expect.served = {{ from = '13s', nodes = {serving:?} }}"
        ),
        clients: vec![format!(
            "count = 18\nkeys = {keys}\nstart = '5s'\nmix = {{ {mix} }}
             think = {{ min = '10ms', max = '{think}ms' }}"
        )],
        faults: format!(
            "partition = {{ at = '6s', groups = {:?}, partial = true }}",
            [&names[..1], &names[1..=cut]]
        ),
    }
}

/// A member whose disk hangs keeps serving its own clients, even after a crash or while the layout changes.
pub fn hung_disk(draws: &mut Stream) -> TrialSetup {
    let ((founders, names), at) = (cast(4, 5, draws), 5_000 + draws.below(1_000));
    let victim = &names[0];
    let (nodes, other) = match draws.below(3) {
        0 => (founders + 1, format!("restart = {{ at = '{at}ms', node = 'n{}' }}", founders + 1)),
        1 => (founders, format!("leave = {{ at = '{at}ms', node = '{}' }}", names[1])),
        _ => (founders, format!("crash = {{ at = '2s', for = '20ms', on = 'now', node = '{victim}' }}")),
    };
    let pace = "count = 4\nstart = '8s'\nthink = { min = '40ms', max = '120ms' }";
    TrialSetup {
        nodes,
        seconds: 22,
        settings: format!("cluster.founders = {founders}\nexpect.failures = 8"),
        clients: vec![format!("{pace}\nkeys = 2000\nnodes = ['{victim}']\nmix = {{ get = 1, put = 1 }}")],
        faults: format!("stall = {{ at = '4s', node = '{victim}' }}\n{other}"),
    }
}

/// Keys with long lifetimes survive clocks that are briefly wrong by hours, even if no correct clock remains.
pub fn wrong_clocks(draws: &mut Stream) -> TrialSetup {
    let most = pick(draws, &[1, 3, 5]);
    let (nodes, names) = cast(1, most, draws);
    let [mut writes, mut reads, mut settings, mut faults] = [const { String::new() }; 4];
    for key in 0..8 {
        let (who, node) = (format!("client = {key}, key = 'k{key}'"), 1 + draws.below(nodes));
        let value = format!("value = 'v{key}', expires = '{}m'", log(draws, 2, 4_000));
        writes += &format!("{{ at = '4s', {who}, node = 'n{node}', op = 'put', {value} }},");
        reads += &format!("{{ at = '18s', {who}, node = 'n1', op = 'get' }},");
        settings += &format!("expect.last_read.k{key} = ['v{key}']\n");
    }
    for node in &names[..=draws.below(nodes) as usize] {
        let when = format!("at = '{}ms', for = '{}ms'", 5_000 + draws.below(1_000), log(draws, 2_000, 8_000));
        let (sign, hours) = (if percent(draws, 75) { '+' } else { '-' }, log(draws, 1, 100));
        faults += &format!("clock = {{ {when}, node = '{node}', offset = '{sign}{hours}h' }}\n");
    }
    TrialSetup {
        nodes,
        seconds: 20,
        settings,
        clients: vec![format!("operations = [{writes}{reads}]")],
        faults,
    }
}

/// No write is lost when two clusters merge, even if they were apart for long enough to sweep.
pub fn long_schism(draws: &mut Stream) -> TrialSetup {
    let (nodes, lasts, sweep) =
        (3 + draws.below(3), log(draws, 5_000, 8_000), pick(draws, &[500, 500, 60_000]));
    let starts: String =
        (2..=nodes).map(|node| format!("restart = {{ at = '50ms', node = 'n{node}' }}\n")).collect();
    let mix = "get = 1, update = 1, put = 2, delete = 1";
    TrialSetup {
        nodes,
        seconds: 14,
        settings: format!(
            "cluster = {{ {BRISK}, founders = 1, exchange_every = '200ms', sweep_every = '{sweep}ms' }}"
        ),
        clients: vec![format!("keys = 300\nstart = '1s'\nrate = 50\nmix = {{ {mix} }}")],
        faults: format!(
            "{starts}partition = {{ at = '4s', for = '{lasts}ms', groups = [['n1']] }}
             wipe = {{ at = '4500ms', for = '50ms', node = 'n1' }}"
        ),
    }
}

/// Writes survive only in the delayed read repairs of a witness, and do no harm when they arrive after a sweep. Late
/// frames from their own coordinator would merely be rejected as those of a dead process.
pub fn relayed_stragglers(draws: &mut Stream) -> TrialSetup {
    let ((nodes, names), keys, retry) = (cast(4, 5, draws), log(draws, 32, 63), draws.below(2) as usize);
    let (witness, victim, others) = (&names[0], &names[1], &names[2..]);
    // Each phase uses every key about once.
    let phase = |nodes: &[String], start: u64, lasts: u64, mix: &str| {
        let (stop, rate) = (start + lasts, keys * 1_000 / lasts);
        format!(
            "count = 128\nkeys = {keys}\nchoice = 'sequential'\nnodes = {nodes:?}\nretry = {retry}
             start = '{start}ms'\nstop = '{stop}ms'\nrate = {rate}\nmix = {{ {mix} }}"
        )
    };
    TrialSetup {
        nodes,
        seconds: 11,
        settings: format!(
            "cluster = {{ {BRISK}, consistency = 'quorum', exchange_every = '300ms', sweep_every = '1s' }}
             limits.hints_bytes_max = 0\nclocks.offset = '2ms'"
        ),
        clients: vec![
            phase(others, 1_000, 1_000, "put = 1"),
            phase(&names[1..2 + retry], 3_000, 200, pick(draws, &["update = 1", "put = 1"])),
            phase(&names[..1], 3_200, 200, "get = 1"),
            phase(others, 7_000, 1_000, "add = 1, get = 1"),
            format!(
                "operations = [{{ at = '4s', client = 0, op = 'del', key = 'k99', node = '{}' }}]",
                others[0]
            ),
        ],
        faults: format!(
            "loss = {{ at = '3s', for = '500ms', from = ['{victim}'], only = {:?}, share = '100%' }}
             clog = {{ at = '3s', for = '{}ms', from = ['{witness}'], only = ['store'] }}
             wipe = {{ at = '3450ms', for = '50ms', node = '{victim}' }}",
            ["store", "hint", "exchange"],
            5_000 + draws.below(2_500)
        ),
    }
}

/// In the default mode, commands take effect although their coordinator has missed writes and briefly hears nothing.
/// All faults strike the same node, and no hiccup lasts long enough for a removal to give up on the other replicas.
pub fn stale_coordinator(draws: &mut Stream) -> TrialSetup {
    let (nodes, node) = (3 + draws.below(4), format!("'n{}'", 1 + draws.below(3)));
    let (mut at, mut faults) = (4_000, String::new());
    while at < 10_000 {
        let outages = [
            ("stop", format!("node = {node}")),
            ("crash", format!("node = {node}, on = 'now', lose = 'unsynced'")),
            ("loss", format!("to = [{node}], only = ['store'], share = '100%'")),
        ];
        let hiccups = [
            ("partition", format!("groups = [[{node}]]")),
            ("clog", format!("to = [{node}]")),
            ("pause", format!("node = {node}")),
            ("delay", format!("to = [{node}], by = {{ min = '150ms', max = '150ms' }}")),
        ];
        let (outage, hiccup) = (log(draws, 200, 2_000), 100 + draws.below(150));
        for (kinds, start, span) in [(&outages[..], at, outage), (&hiccups[..], at + outage, hiccup)] {
            let (kind, rest) = &kinds[draws.below(kinds.len() as u64) as usize];
            faults += &format!("{kind} = {{ at = '{start}ms', for = '{span}ms', {rest} }}\n");
        }
        at += outage + 1_000;
    }
    let change = if nodes > 3 { pick(draws, &["", "", "restart", "leave"]) } else { "" };
    if !change.is_empty() {
        faults += &format!("{change} = {{ at = '{}ms', node = 'n{nodes}' }}", 4_000 + draws.below(5_000));
    }
    let founders = nodes - u64::from(change == "restart");
    let pace = pick(draws, &["", ", gossip_every = '100ms', suspect_after = '1s', sweep_every = '500ms'"]);
    TrialSetup {
        nodes,
        seconds: 13,
        settings: format!(
            "cluster = {{ consistency = 'available', founders = {founders}{pace} }}
             clocks.offset = '1ms'
             expect.sloppy_sequence = true"
        ),
        clients: vec![
            "count = 60\nkeys = 4\nthink = { min = '10ms', max = '300ms' }\nmix = { own = 1 }".into(),
        ],
        faults,
    }
}
