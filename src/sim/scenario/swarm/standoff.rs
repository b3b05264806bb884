//! Standoffs: worlds in which several faults last, and the rest of the cluster has to carry on without help.
//!
//! A siege has one faulty node, so that every request must succeed. A standoff combines any faults, and leaves it to
//! the `endurance` check to work out what the remaining nodes can still do. All times are in milliseconds.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::draft::Draft;
use super::draws::{ZONES, log, percent, pick};
use crate::base::rng::Stream;

/// The time that the nodes get to adapt, in gossip rounds.
const ADAPTATION: u64 = 40;

pub fn draw(draft: &mut Draft) {
    let draws = &mut draft.stream("standoff", "cluster", 0);
    let nodes = draft.number("cluster", "nodes", |draws| pick(draws, &[3, 4, 4, 5, 5, 5, 6, 7])).max(2);
    let founders = nodes - u64::from(nodes > 3 && percent(draws, 25));
    let (n, round) = (pick(draws, &[2, 3, 3, 3, 3, 5]).min(founders), pick(draws, &[200, 500, 1_000]));
    // The faults begin between rounds 10 and 20. The clients outlast the adaptation, and then the cluster is idle.
    let [start, struck, stop, end] = [6, 22, 40 + ADAPTATION, 60 + 2 * ADAPTATION].map(|it| it * round);
    draft.suggest(&format!(
        "run = {{ duration = '{end}ms', heal_every = '0s', settle = '300s', list_every = '{start}ms' }}
         storage.memtable_bytes = {}
         expect = {{ idle = true, endurance = '{}ms' }}
         [cluster]
         founders = {founders}\nn = {n}\ngossip_every = '{round}ms'\nexchange_every = '{round}ms'
         scrub_every = '{round}ms'\nsuspect_after = '{}ms'\nrequest_timeout = '{}ms'\nsweep_every = '{}ms'",
        log(draws, 4_096, 65_536),
        ADAPTATION * round,
        log(draws, 4, 8) * round,
        log(draws, 1_000, 2_000),
        log(draws, 2, 60) * round,
    ));
    if percent(draws, 30) {
        draft.suggest(&format!(
            "cluster.zones = {:?}",
            Vec::from_iter((0..nodes as usize).map(|it| ZONES[it % 3]))
        ));
    }
    let (keys, pause) = (log(draws, 8, 200), log(draws, round / 2, 4 * round));
    let mix = "get = 3, put = 3, delete = 1, incr = 1, sadd = 1, expire = 1";
    for (count, stop, pause, consistency, mix) in [
        (4, struck, round / 2, "available", mix),
        (3, stop, pause, "available", mix),
        (2, stop, pause, "quorum", mix),
        // A second client could make a change to a strong key fail without any fault.
        (1, stop, pause / 2, "quorum", "strong = 1"),
    ] {
        let group = format!(
            "count = {count}\nkeys = {keys}\nstart = '{start}ms'\nstop = '{stop}ms'\nconsistency = '{consistency}'
             think = {{ min = '0ms', max = '{pause}ms' }}\nmix = {{ {mix} }}"
        );
        draft.push("clients", &group);
    }
    let draws = &mut draft.stream("standoff", "faults", 0);
    let mut names = Vec::from_iter((1..=founders).map(|node| format!("n{node}")));
    let mut faults = Vec::from_iter((founders < nodes).then(|| ("restart", format!("node = 'n{nodes}'"))));
    for _ in 0..pick(draws, &[1, 2, 2, 2, 3, 4]) {
        draws.shuffle(&mut names);
        faults.push(lasting(&names, draws));
    }
    if percent(draws, 50) {
        draws.shuffle(&mut names);
        faults.push(incident(&names, round, draws));
    }
    if founders > n.max(3) {
        draw_former_member(draft, founders, round);
    }
    for (kind, details) in faults {
        draft.push(
            "fault",
            &format!("{kind} = {{ at = '{}ms', {details} }}", 10 * round + draws.below(10 * round)),
        );
    }
}

/// For some seeds, lets the last founder leave and stop before a clock jumps. Its peers remember it for a long time.
fn draw_former_member(draft: &mut Draft, founders: u64, round: u64) {
    let draws = &mut draft.stream("standoff", "former member", 0);
    if !percent(draws, 20) {
        return;
    }
    let (victim, offset) = (1 + draws.below(founders - 1), pick(draws, &["+10m", "-10m"]));
    for (kind, at, details) in [
        ("leave", 7, format!("node = 'n{founders}'")),
        ("stop", 25, format!("node = 'n{founders}'")),
        ("clock", 35, format!("node = 'n{victim}', offset = '{offset}'")),
    ] {
        draft.push("fault", &format!("{kind} = {{ at = '{}ms', {details} }}", at * round));
    }
}

/// Returns a fault that lasts. It strikes the first of `nodes`, which must be in random order.
fn lasting(nodes: &[String], draws: &mut Stream) -> (&'static str, String) {
    let node = format!("node = '{}'", nodes[0]);
    let involved = &nodes[..2 + draws.below(nodes.len() as u64 - 1) as usize];
    let (near, far) = involved.split_at(1 + draws.below(involved.len() as u64 - 1) as usize);
    let cut = format!("groups = [{near:?}, {far:?}], partial = true");
    let choices = [
        ("crash", node.clone()),
        ("stop", node.clone()),
        ("pause", node.clone()),
        ("stall", node.clone()),
        ("full", format!("{node}, free = {}, visible = {}", log(draws, 0, 5_000), percent(draws, 50))),
        ("error", format!("{node}, on = 'read', share = '100%'")),
        ("clock", format!("{node}, offset = '{}{}s'", pick(draws, &["+", "-"]), log(draws, 1, 7_200))),
        ("partition", format!("groups = [{near:?}]")),
        ("partition", cut.clone()),
        ("partition", format!("{cut}, one_way = true")),
    ];
    choices[draws.below(choices.len() as u64) as usize].clone()
}

/// Returns a brief fault or an order, whose consequences the lasting faults may prolong.
fn incident(nodes: &[String], round: u64, draws: &mut Stream) -> (&'static str, String) {
    let node = format!("node = '{}'", nodes[0]);
    let briefly = format!("{node}, for = '{}ms'", log(draws, 10, 4 * round));
    let choices = [
        ("crash", briefly.clone()),
        ("wipe", briefly.clone()),
        ("replace", briefly),
        ("rot", format!("{node}, bits = {}, files = 'tables'", log(draws, 1, 8))),
        ("leave", node),
        ("replicas", format!("n = {}", 2 + draws.below(nodes.len().min(5) as u64 - 1))),
    ];
    choices[draws.below(choices.len() as u64) as usize].clone()
}
