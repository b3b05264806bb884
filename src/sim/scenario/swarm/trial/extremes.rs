//! Trials that reach a limit or a rare state that other worlds never reach. They expect only correct replies and a
//! recovery.

use std::string::String;
use std::vec::Vec;
use std::{format, vec};

use crate::base::rng::Stream;
use crate::base::sorted::OrderBy;
use crate::sim::scenario::swarm::draws::pick;
use crate::sim::scenario::swarm::trial::setup::{BRISK, TrialSetup, fill, mixed, names, sized};

/// Isolated nodes give a key more siblings than a replica can merge. Only the final writes let the cluster recover.
pub fn oversized_key(draws: &mut Stream) -> TrialSetup {
    let nodes = 9 + draws.below(2);
    let (names, victim) = (names(1..=nodes), 1 + draws.below(nodes));
    let strike = pick(draws, &["crash = { for = '500ms',", "wipe = { for = '500ms',", "leave = {"]);
    let remedy = pick(draws, &["put", "update", "delete"]);
    TrialSetup {
        nodes,
        seconds: 10,
        settings: format!(
            "cluster = {{ {BRISK}, consistency = 'available', sweep_every = '1s', exchange_every = '500ms' }}"
        ),
        clients: vec![
            format!(
                "count = {nodes}\nkeys = 1\nw = 1\ncoordinators = 'home'\nstart = '2500ms'\nstop = '3500ms'
                 think = {{ min = '5ms', max = '15ms' }}\nmix = {{ add = 1 }}\n{}",
                sized(8)
            ),
            "count = 2\nkeys = 1\nrate = 5\nstart = '4s'\nmix = { get = 1 }".into(),
            format!("count = 4\nkeys = 1\nrate = 10\nstart = '7s'\nmix = {{ {remedy} = 1 }}"),
        ],
        faults: format!(
            "partition = {{ at = '1s', for = '3s', groups = {:?} }}\n{strike} at = '5s', node = 'n{victim}' }}",
            Vec::from_iter(names.chunks(1))
        ),
    }
}

/// Clients read a counter, set or hash through one node and delete it through another, which may have missed writes.
pub fn unseen_contexts(draws: &mut Stream) -> TrialSetup {
    let nodes = 3 + draws.below(3);
    let mut operations: Vec<(u64, String)> = Vec::new();
    for key in 0..100 {
        let (mut at, edit) = (1_000 + draws.below(2_500), pick(draws, &["incr", "sadd", "hincr"]));
        for (step, op) in [edit, edit, "get", "del", edit, "get"].into_iter().enumerate() {
            let (node, amount) = (1 + draws.below(nodes), 1 + draws.below(1_000_000));
            let operands = match op {
                "incr" => format!(", value = '{amount}'"),
                "sadd" => format!(", value = 'm{step}'"),
                "hincr" => format!(", value = 'a={amount}'"),
                "del" => ", context = 'response'".into(),
                _ => String::new(),
            };
            let who = format!("at = '{at}ms', client = {key}, node = 'n{node}'");
            operations.push((at, format!("{{ {who}, key = 'x{key}', op = '{op}'{operands} }}")));
            at += 20 + draws.below(300);
        }
    }
    operations.order();
    let listed = Vec::from_iter(operations.into_iter().map(|(_, text)| text)).join(", ");
    let (victim, flap) = (1 + draws.below(nodes), "flap = { cut = '700ms', whole = '300ms' }");
    TrialSetup {
        nodes,
        seconds: 6,
        settings: format!("cluster = {{ {BRISK} }}"),
        clients: vec![format!("timeout = '1s'\noperations = [{listed}]")],
        faults: format!("partition = {{ at = '1s', for = '4s', groups = [['n{victim}']], {flap} }}"),
    }
}

/// A node starts with so much damage that it needs several rounds to restore its Merkle trees.
pub fn wide_damage(draws: &mut Stream) -> TrialSetup {
    let nodes = 3 + draws.below(2);
    // The node outwaits the shorter fault, and rewrites its tables during the longer one.
    let (victim, millis) = (1 + draws.below(nodes), pick(draws, &[700, 3_000]));
    TrialSetup {
        nodes,
        seconds: 6,
        settings: format!(
            "cluster = {{ {BRISK}, exchange_every = '300ms', scrub_every = '200ms' }}
             limits = {{ recount_entries = 1024, read_errors_millis = 1500 }}
             storage = {{ memtable_bytes = 65536, cache_bytes = 0 }}"
        ),
        clients: vec![fill(2_000, 16, 1), mixed(50, draws)],
        faults: format!(
            "unreadable = {{ at = '2500ms', for = '{millis}ms', node = 'n{victim}', sectors = 1000 }}
             crash = {{ at = '2600ms', for = '100ms', node = 'n{victim}', on = 'now', lose = 'nothing' }}"
        ),
    }
}

/// A node loses both layout files, and at first hears only from a wiped founder's second cluster.
pub fn forgotten_origin(draws: &mut Stream) -> TrialSetup {
    let crash = |at| format!("crash = {{ at = '{at}ms', for = '200ms', node = 'n2', on = 'now' }}\n");
    let crashes = String::from_iter([6_000, 7_500].into_iter().take(pick(draws, &[1, 2])).map(crash));
    TrialSetup {
        nodes: 3,
        seconds: 11,
        settings: format!(
            "cluster = {{ {BRISK}, founders = 1, sweep_every = '1s', exchange_every = '500ms' }}"
        ),
        clients: vec![mixed(30, draws)],
        faults: format!(
            "restart = {{ at = '500ms', node = 'n2' }}
             restart = {{ at = '500ms', node = 'n3' }}
             wipe = {{ at = '4s', for = '200ms', node = 'n1' }}
             partition = {{ at = '4s', for = '{}ms', groups = [['n1']] }}
             rot = {{ at = '5900ms', node = 'n2', bits = 32, files = 'layouts' }}
             {crashes}partition = {{ at = '6s', for = '3s', groups = [['n3']] }}",
            2_500 + draws.below(500)
        ),
    }
}

/// A day passes on one node's monotonic clock while a sweep waits for a member that is down.
pub fn overdue_sweep(draws: &mut Stream) -> TrialSetup {
    let nodes = 3 + draws.below(3);
    let (victim, at) = (2 + draws.below(nodes - 1), 5_000 + draws.below(1_000));
    let deletes = "count = 4\nkeys = 50\nrate = 20\nstart = '500ms'\nmix = { put = 1, delete = 1 }";
    TrialSetup {
        nodes,
        seconds: 9,
        settings: format!("cluster = {{ {BRISK}, sweep_every = '500ms', exchange_every = '300ms' }}"),
        clients: vec![mixed(20, draws), deletes.into()],
        faults: format!(
            "crash = {{ at = '2s', for = '5s', node = 'n{victim}' }}
             clock = {{ at = '{at}ms', node = 'n1', clock = 'mono', jump = '+25h' }}"
        ),
    }
}
