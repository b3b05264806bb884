//! Renders a run's options (everything that was decided before the run started) as text.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::time::Duration;
use crate::node::consistency::Consistency;
use crate::sim::scenario::Scenario;
use crate::sim::world::World;
use crate::sim::world::network::Shape;
use crate::sim::world::workload::plan::{Choice, ClientPlan, Coordinators, Pace};

/// Describes everything that the scenario, the defaults and the seed determined before the run. Each line starts with a
/// label, such as `cluster`.
pub fn options(world: &World) -> String {
    let scenario = world.scenario();
    let (network, disk) = (&scenario.network, &scenario.disk);
    let mut lines = std::vec![
        format!("cluster   {}", cluster(scenario)),
        format!(
            "run       {}, then up to {} to recover{}",
            scenario.duration,
            scenario.settle,
            heal(scenario)
        ),
        format!(
            "network   {} to {} per frame{}, {} take ten times as long; {} lost, {} duplicated",
            network.latency_min,
            network.latency_max,
            shape(network.shape),
            network.tail,
            network.loss,
            network.duplication
        ),
        format!(
            "disk      {} to {} per sync, {} take twenty times as long",
            disk.sync_min, disk.sync_max, disk.slow
        ),
    ];
    for group in &scenario.clients {
        let [clients, mix] = clients(group);
        lines.push(format!("clients   {clients}"));
        lines.push(format!("mix       {mix}"));
    }
    for (number, host) in world.hosts().iter().enumerate() {
        lines.push(format!(
            "drawn     n{}: {} per step, wall clock {} off, monotonic clock {:+} ppm",
            number + 1,
            host.cpu(),
            signed(host.clock.wall_offset()),
            host.clock.mono_drift()
        ));
    }
    for drawn in world.drawn() {
        lines.push(format!("drawn     {:<14}{}", drawn.name, drawn.value));
    }
    lines.join("\n")
}

/// Describes the size of the cluster and its default quorums.
pub fn cluster(scenario: &Scenario) -> String {
    let (count, node) = (scenario.nodes.len(), &scenario.nodes[0]);
    let Consistency { r, w, sloppy, .. } = node.consistency;
    let nodes = if count == 1 { "node" } else { "nodes" };
    format!("{count} {nodes}, N={} R={r} W={w}, {} quorums", node.n, if sloppy { "sloppy" } else { "strict" })
}

/// Returns a sentence for each client group that overrides the default options.
pub fn overrides(scenario: &Scenario) -> impl Iterator<Item = String> {
    let mut next = 0;
    scenario.clients.iter().filter_map(move |plan| {
        let first = next;
        next += plan.count;
        let asked: Vec<String> =
            plan.options.values().map(|(name, value)| format!("{name} = {value}")).collect();
        let who = match plan.count {
            0 => return None,
            1 => format!("Client c{first} sets"),
            _ => format!("Clients c{first} to c{} set", next - 1),
        };
        (!asked.is_empty()).then(|| format!("{who} {}.", asked.join(", ")))
    })
}

fn heal(scenario: &Scenario) -> String {
    match scenario.heal.every {
        Duration::ZERO => "; no copies are healed".into(),
        every => format!("; copies are healed after faults and at least every {every}"),
    }
}

/// Returns a comma followed by the name of a latency distribution, or an empty string for the uniform distribution.
fn shape(shape: Shape) -> String {
    if shape == Shape::Uniform { String::new() } else { format!(", {}", shape.name()) }
}

fn signed(nanos: i64) -> String {
    format!("{}{}", if nanos < 0 { '-' } else { '+' }, Duration(nanos.unsigned_abs()))
}

/// Describes a client group in two parts: its behaviour and its mix of actions.
fn clients(plan: &ClientPlan) -> [String; 2] {
    let name = |choice| match choice {
        Choice::Uniform => "uniformly".into(),
        Choice::Zipf => "by Zipf's law".into(),
        Choice::Sequential => "in sequence".into(),
        Choice::Hot { keys, share } => format!("({share} of requests use the first {keys})"),
    };
    let pace = match plan.pace {
        Pace::Closed { min, max } => format!("thinking {min} to {max}"),
        Pace::Open { every, .. } => format!("one request every {every} on average"),
    };
    let sizes = if plan.value_choice == Choice::Uniform { "" } else { " by Zipf's law" };
    let coordinators = match plan.coordinators {
        Coordinators::Any => "",
        Coordinators::Home => ", each pinned to one node",
        Coordinators::Failover => ", each using one node until an operation fails",
    };
    let until = format!("{} to {}", plan.start, plan.stop);
    let sessions = if plan.sessions { ", reading with the session's context" } else { "" };
    let keys = if plan.choice == Choice::Uniform { String::new() } else { format!(" {}", name(plan.choice)) };
    let used = plan.mix.weights().into_iter().filter(|(_, weight)| *weight > 0);
    let mix: Vec<String> = used.map(|(name, weight)| format!("{weight} {name}")).collect();
    let retries = match plan.retry {
        0 => String::new(),
        tries => format!(", retries per write: up to {tries}"),
    };
    let values = format!("values of {} to {} bytes{sizes}", plan.value_min, plan.value_max);
    let asked: String = plan.options.values().map(|(name, value)| format!(", {name} = {value}")).collect();
    if plan.script.is_listed() {
        let list = format!("{} listed operations", plan.script.count());
        return [format!("{}{asked}{sessions}{retries}", plan.count), list];
    }
    let habits = format!("{coordinators}{asked}{sessions}{retries}");
    [
        format!("{} from {until}, {} keys{keys}, {values}, {pace}{habits}", plan.count, plan.keys),
        mix.join(", "),
    ]
}
