//! Generates random faults from the seed, for the `[rates]`, `[swarm]` and `[adversary]` tables.
//!
//! These faults are generated before the run and then treated like the scenario's explicit faults. Each fault kind has
//! one random stream per node, except that kinds affecting links or pairs of nodes have one stream for the whole
//! cluster. A swarm also randomises which kinds are enabled, because omitting some kinds lets a run reach states that
//! never arise when every kind is enabled (Groce et al., "Swarm testing", 2012).

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::rng::{Ppm, Stream};
use crate::base::time::{Duration, Instant};
use crate::sim::scenario::Scenario;
use crate::sim::scenario::adversary::AdversaryPlan;
use crate::sim::scenario::rates::Rate;
use crate::sim::world::clock::{ClockFault, Which};
use crate::sim::world::disk::{Asked, Damage, DiskFault, Files, Unsynced};
use crate::sim::world::fault::{Action, Aim, Fault, FaultKind, Moment};
use crate::sim::world::impair::Impairment;
use crate::sim::world::link_sets::{ends, links_between, links_of, sides};
use crate::sim::world::network::{Flap, LinkFault, gap};

/// A random choice derived from the seed, as shown in reports.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Drawn {
    pub name: String,
    pub value: String,
}

/// A run's faults and the random choices that produced them.
pub struct Plan {
    /// The scenario's explicit faults, followed by the generated ones.
    pub faults: Vec<Fault>,
    pub drawn: Vec<Drawn>,
}

/// The range, in seconds, from which a swarm draws the mean time between faults of the same kind.
const SELDOM: u64 = 60;
const OFTEN: u64 = 8;

/// Returns the faults that occur when `scenario` runs with `seed`.
pub fn plan(scenario: &Scenario, seed: u64) -> Plan {
    let mut plan = Plan { faults: scenario.faults.clone(), drawn: Vec::new() };
    for rate in &scenario.rates {
        draw_rate(rate, scenario, seed, &mut plan.faults);
    }
    for &kind in &scenario.swarm {
        let mut stream = Stream::new(seed, &format!("swarm.{kind}"), 0);
        let (on, often) = (stream.chance(Ppm(500_000)), stream.below(SELDOM - OFTEN));
        let value = if on {
            let every = Duration::from_secs(OFTEN + often);
            let (lasts_min, lasts_max) = (Duration::from_millis(200), Duration::from_secs(4));
            let rate = Rate { kind, every, lasts_min, lasts_max, start: None, stop: None, nodes: None };
            let before = plan.faults.len();
            draw_rate(&rate, scenario, seed, &mut plan.faults);
            format!("one every {every}, {} in total", plan.faults.len() - before)
        } else {
            "off".to_string()
        };
        plan.drawn.push(Drawn { name: kind.to_string(), value });
    }
    // The adversary's faults come last so that they do not shift the indices of the other faults.
    if let Some(adversary) = &scenario.adversary {
        for (aim, kinds) in &adversary.aims {
            let before = plan.faults.len();
            draw_aimed(*aim, kinds, adversary, scenario, seed, &mut plan.faults);
            let value = format!("{} faults aimed at it", plan.faults.len() - before);
            plan.drawn.push(Drawn { name: aim.to_string(), value });
        }
    }
    plan
}

/// Draws the times and kinds of the adversary's faults for one aim. The adversary chooses each fault's target during
/// the run.
fn draw_aimed(
    aim: Aim,
    kinds: &[FaultKind],
    plan: &AdversaryPlan,
    scenario: &Scenario,
    seed: u64,
    faults: &mut Vec<Fault>,
) {
    let (begin, end) = window(scenario);
    let every = plan.every.saturating_mul(plan.aims.len() as u64);
    // If only one replica of a key lost power, the others would repair its data. An attack with the `Sync` aim
    // therefore consists of one fault per replica.
    let volley = if aim == Aim::Sync { scenario.nodes[0].n } else { 1 };
    let mut stream = Stream::new(seed, &format!("adversary.{aim}"), 0);
    let mut at = begin + gap(&mut stream, every);
    while at < end {
        let kind = *stream.pick(kinds).expect("every aim has a fault kind");
        for _ in 0..volley {
            let lasts = stream.between(plan.lasts_min, plan.lasts_max);
            if let Some(action) = draw_action(kind, 0, scenario.nodes.len(), &mut stream) {
                faults.push(Fault { at, lasts: Some(lasts), action, drawn: true, aim: Some(aim) });
            }
        }
        at += gap(&mut stream, every);
    }
}

/// Returns the time window in which random faults may start. The window excludes the last tenth of the run so that
/// every fault has time to take effect.
fn window(scenario: &Scenario) -> (Instant, Instant) {
    let begin = scenario.clients.iter().map(|group| group.start).min().unwrap_or(Instant::ZERO);
    (begin, Instant(scenario.duration.0 / 10 * 9))
}

fn draw_rate(rate: &Rate, scenario: &Scenario, seed: u64, faults: &mut Vec<Fault>) {
    let nodes = scenario.nodes.len();
    let entities = if rate.kind.is_of_cluster() { 1 } else { nodes };
    let (begin, end) = window(scenario);
    let (begin, end) = (rate.start.unwrap_or(begin), rate.stop.unwrap_or(end).min(end));
    for entity in (0..entities).filter(|node| rate.nodes.as_ref().is_none_or(|nodes| nodes.contains(node))) {
        let mut stream = Stream::new(seed, &format!("rate.{}", rate.kind), entity as u64);
        let mut at = begin + gap(&mut stream, rate.every);
        while at < end {
            let lasts = stream.between(rate.lasts_min, rate.lasts_max);
            if let Some(action) = draw_action(rate.kind, entity, nodes, &mut stream) {
                let left = (Instant::ZERO + scenario.duration).since(at);
                faults.push(Fault { at, lasts: Some(lasts.min(left)), action, drawn: true, aim: None });
            }
            at = at + lasts + gap(&mut stream, rate.every);
        }
    }
}

/// Generates a fault of the given kind. A single-node fault affects `node`; a fault on links or pairs of nodes may
/// affect any part of the cluster. Returns `None` if the cluster is too small for the fault or if `kind` is never
/// generated randomly.
fn draw_action(kind: FaultKind, node: usize, nodes: usize, stream: &mut Stream) -> Option<Action> {
    let mut number = |low: u64, high: u64| low + stream.below(high - low + 1);
    let span = |millis: u64| Duration::from_millis(millis);
    let share = |percent: u64| Ppm(percent as u32 * 10_000);
    let host = |what: Impairment| Some(Action::Host { node, what });
    let disk = |what: DiskFault| Some(Action::Disk { node, what });
    let damage = |what: Damage| Some(Action::Damage { node, what, files: Files::Tables });
    match kind {
        FaultKind::Partition => draw_partition(nodes, stream),
        FaultKind::Delay => {
            let low = number(1, 100);
            let high = low + number(0, 400);
            draw_links(nodes, LinkFault::Delay { min: span(low), max: span(high) }, stream)
        }
        FaultKind::Loss => draw_links(nodes, LinkFault::Loss(share(number(1, 60))), stream),
        FaultKind::Duplication => draw_links(nodes, LinkFault::Duplication(share(number(1, 60))), stream),
        FaultKind::Corruption => draw_links(nodes, LinkFault::Corruption(share(number(1, 30))), stream),
        FaultKind::Reordering => {
            let what = LinkFault::Reordering { share: share(number(1, 60)), by: span(number(1, 300)) };
            draw_links(nodes, what, stream)
        }
        FaultKind::Bandwidth => draw_links(nodes, LinkFault::Bandwidth(number(20_000, 500_000)), stream),
        FaultKind::Clog => draw_links(nodes, LinkFault::Clog, stream),
        FaultKind::Crash => {
            let lose = [Unsynced::Lost, Unsynced::Torn, Unsynced::Kept][number(0, 2) as usize];
            let on = [Moment::Sync, Moment::Event, Moment::Disk, Moment::Job][number(0, 3) as usize];
            Some(Action::Crash { node, lose, on })
        }
        FaultKind::Pause => host(Impairment::Pause),
        FaultKind::Slow => host(Impairment::Slow(number(10, 1000) as u32)),
        FaultKind::Queue => host(Impairment::Queue(number(0, 8) as u32)),
        FaultKind::Stall => host(Impairment::Stall),
        FaultKind::Lag => host(Impairment::Lag(number(5, 200) as u32)),
        FaultKind::Error => {
            let on = [Asked::Read, Asked::Write, Asked::Sync][number(0, 2) as usize];
            disk(DiskFault::Error { on, share: share(number(1, 20)) })
        }
        FaultKind::Full => disk(DiskFault::Full { free: number(0, 65_536), is_visible: false }),
        FaultKind::Unreadable => disk(DiskFault::Unreadable { sectors: number(1, 8) as u32 }),
        FaultKind::Rot => damage(Damage::Rot { bits: number(1, 16) as u32 }),
        FaultKind::LostWrite => damage(Damage::LostWrite { sectors: number(1, 4) as u32 }),
        FaultKind::Misdirect => damage(Damage::Misdirect),
        FaultKind::Wipe => Some(Action::Wipe { node }),
        FaultKind::Restore => Some(Action::Restore { node, age: span(number(1_000, 15_000)), mixture: None }),
        FaultKind::Swap if nodes < 2 => None,
        FaultKind::Swap => {
            let one = number(0, nodes as u64 - 1) as usize;
            let other = (one + number(1, nodes as u64 - 1) as usize) % nodes;
            Some(Action::Swap { nodes: (one, other) })
        }
        FaultKind::Clock => Some(draw_clock(node, stream)),
        FaultKind::Stop => Some(Action::Stop { node }),
        FaultKind::Misrouting
        | FaultKind::Restart
        | FaultKind::Leave
        | FaultKind::Replicas
        | FaultKind::Abort
        | FaultKind::Force
        | FaultKind::Replace
        | FaultKind::Configure
        | FaultKind::Commit => None,
    }
}

fn draw_clock(node: usize, stream: &mut Stream) -> Action {
    let (kind, size, back) = (stream.below(4), stream.below(60_000_000_000) as i64, stream.below(2) == 0);
    let which = if stream.below(2) == 0 { Which::Wall } else { Which::Mono };
    let signed = if back { -size } else { size };
    let what = match (kind, which) {
        (0, Which::Wall) => ClockFault::Offset(signed),
        (1, Which::Wall) => ClockFault::Jump(signed),
        // A monotonic clock can only jump forward, for example after a virtual machine is migrated.
        (0 | 1, Which::Mono) => ClockFault::Jump(size / 20),
        (2, _) => ClockFault::Drift((signed / 600_000) as i32),
        _ => ClockFault::Freeze,
    };
    Action::Clock { node, which, what }
}

/// Picks one of five kinds of partition: one node isolated, all nodes isolated from each other, two nodes cut off only
/// from each other, a one-way cut, or a split into two sides.
fn draw_partition(nodes: usize, stream: &mut Stream) -> Option<Action> {
    let (kind, flaps, period) = (stream.below(5), stream.below(3) == 0, stream.below(400));
    let mut order: Vec<usize> = (0..nodes).collect();
    stream.shuffle(&mut order);
    let middle = 1 + stream.below(nodes.max(2) as u64 - 1) as usize;
    if nodes < 2 {
        return None;
    }
    let (one, other) = order.split_at(middle);
    let groups: Vec<Vec<usize>> = match kind {
        0 => std::vec![std::vec![order[0]]],
        1 => order.iter().map(|node| std::vec![*node]).collect(),
        2 => std::vec![std::vec![order[0]], std::vec![order[1]]],
        _ => std::vec![one.to_vec(), other.to_vec()],
    };
    let (one_way, partial) = (kind == 3, kind == 2);
    let links = links_between(&groups, nodes, one_way, partial);
    let span = Duration::from_millis(50 + period);
    let flap = flaps.then_some(Flap { cut: span, whole: span });
    let sides = sides(&groups, nodes, one_way, partial);
    (!links.is_empty()).then_some(Action::Partition { links, sides, flap })
}

fn draw_links(nodes: usize, what: LinkFault, stream: &mut Stream) -> Option<Action> {
    let (all, node, out) = (stream.below(2) == 0, stream.below(nodes as u64) as usize, stream.below(2) == 0);
    let everybody: Vec<usize> = (0..nodes).collect();
    let (from, to) = match (all, out) {
        (true, _) => (everybody.clone(), everybody),
        (false, true) => (std::vec![node], everybody),
        (false, false) => (everybody, std::vec![node]),
    };
    let links = links_of(&from, &to);
    (!links.is_empty()).then(|| Action::Link { ends: ends(&from, &to, nodes), links, only: Vec::new(), what })
}
