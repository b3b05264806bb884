//! Trials in which the zones are continents apart, with round trips of up to a quarter of the default timeout.
//!
//! Every wait that a node derives from a local round trip is too short here, and a request that needs an extra round
//! trip may time out. Changes last until the end of the run, so the nodes have to adapt instead of waiting them out.

use std::string::String;
use std::vec::Vec;
use std::{format, vec};

use crate::base::rng::Stream;
use crate::sim::scenario::swarm::draws::{log, percent, pick};
use crate::sim::scenario::swarm::trial::setup::{TrialSetup, names, sized};

/// The second in which the clients start, and the one in which the cluster or its routes change.
const START: u64 = 15;
const CHANGE: u64 = 30;
/// The seconds that the nodes may take to adapt to a failure, and to a longer route.
const NOTICE: u64 = 15;
const REROUTE: u64 = 200;
/// The seconds for which the clients continue once every request has to succeed.
const SERVED: u64 = 30;
/// The seconds that a layout change may take apart from its transfer, and the bytes per second that one page per round
/// trip moves at the longest distance.
const AGREE: u64 = 25;
const PAGED: u64 = 500_000;

/// The zones of a cluster, which all have the same size.
struct Regions {
    zones: u64,
    size: u64,
    /// The one-way delay between the farthest zones, in milliseconds.
    farthest: u64,
}

impl Regions {
    fn draw(draws: &mut Stream) -> Regions {
        let (zones, size) = pick(draws, &[(2, 2), (2, 3), (3, 1), (3, 1), (3, 2), (3, 2), (5, 1)]);
        Regions { zones, size, farthest: 60 + draws.below(161) }
    }

    fn nodes(&self) -> u64 {
        self.zones * self.size
    }

    /// Returns the faults that delay the frames between zones. `when` gives their start and their duration.
    fn routes(&self, when: &str, farthest: u64, draws: &mut Stream) -> String {
        let all = names(1..=self.nodes());
        let zones = Vec::from_iter(all.chunks(self.size as usize));
        let mut faults = String::new();
        for (place, one) in zones.iter().enumerate() {
            for other in &zones[..place] {
                let max = farthest - draws.below(farthest / 2 + 1);
                let by =
                    format!("{{ min = '{}ms', max = '{max}ms' }}", max - max / pick(draws, &[10, 1_000]));
                for (from, to) in [(one, other), (other, one)] {
                    faults += &format!("delay = {{ {when}, from = {from:?}, to = {to:?}, by = {by} }}\n");
                }
            }
        }
        faults
    }

    /// Returns a trial in which every request through `servers` succeeds from the second `served` on.
    fn trial(&self, servers: &[String], served: u64, faults: String, draws: &mut Stream) -> TrialSetup {
        let zones = Vec::from_iter((0..self.nodes()).map(|node| format!("z{}", node / self.size)));
        let (sync, sweep) = (log(draws, 1, 15), pick(draws, &[10, 30, 600]));
        let settings = format!(
            "cluster.zones = {zones:?}\ncluster.sweep_every = '{sweep}s'
             disk = {{ sync = {{ min = '{}us', max = '{sync}ms' }}, slow = '0%' }}
             expect.served = {{ from = '{served}s', nodes = {servers:?} }}\n",
            300 * sync
        );
        let seconds = served + SERVED;
        TrialSetup { nodes: self.nodes(), seconds, settings, clients: clients(seconds, draws), faults }
    }
}

/// Returns clients that share some ordinary keys, and one that uses strong keys. At these distances, a second one could
/// make a request time out without any fault.
fn clients(seconds: u64, draws: &mut Stream) -> Vec<String> {
    let writes = [
        "update = 1",
        "delete = 1",
        "recreate = 1",
        "incr = 1",
        "sadd = 1, srem = 1",
        "expire = 1",
        "shared = 1",
    ];
    let (writes, strong) = (pick(draws, &writes), pick(draws, &["strong", "getset"]));
    let habits =
        format!("start = '{START}s'\ntimeout = '5s'\nthink = {{ min = '0ms', max = '{}ms' }}", 5 * seconds);
    vec![
        format!("{habits}\ncount = 8\nkeys = {}\nmix = {{ get = 2, put = 1, {writes} }}", log(draws, 1, 63)),
        format!("{habits}\ncount = 1\nkeys = {}\nmix = {{ {strong} = 1 }}", log(draws, 1, 15)),
    ]
}

/// Distance is not a fault, so no request fails and no read is stale, even while a node leaves or N changes.
pub fn healthy(draws: &mut Stream) -> TrialSetup {
    let regions = Regions::draw(draws);
    let (nodes, mut faults) = (regions.nodes(), regions.routes("at = '0s'", regions.farthest, draws));
    match draws.below(4) {
        0 if nodes > 3 => {
            faults += &format!("leave = {{ at = '{CHANGE}s', node = 'n{}' }}", 1 + draws.below(nodes));
        }
        1 if nodes > 3 => faults += &format!("replicas = {{ at = '{CHANGE}s', n = {} }}", nodes.min(5)),
        _ => {}
    }
    let mut trial = regions.trial(&names(1..=nodes), START, faults, draws);
    trial.seconds += CHANGE;
    trial.settings += "expect.staleness.versions.max = 0";
    trial
}

/// The other nodes serve every request soon after a node or a whole zone has failed.
pub fn failure(draws: &mut Stream) -> TrialSetup {
    let regions = Regions::draw(draws);
    let (mut servers, mut faults) =
        (names(1..=regions.nodes()), regions.routes("at = '0s'", regions.farthest, draws));
    if regions.zones > 2 && percent(draws, 30) {
        servers.drain(..regions.size as usize);
        faults += &format!("partition = {{ at = '{CHANGE}s', zones = [['z0']] }}");
    } else {
        let node = servers.remove(draws.below(regions.nodes()) as usize);
        let (kind, lasts) =
            pick(draws, &[("crash", ""), ("pause", ""), ("stop", ", for = '10s'"), ("wipe", ", for = '5s'")]);
        faults += &format!("{kind} = {{ at = '{CHANGE}s', node = '{node}'{lasts} }}");
    }
    regions.trial(&servers, CHANGE + NOTICE, faults, draws)
}

/// Some minutes after the routes have become longer, the nodes no longer pass over healthy replicas.
pub fn longer_routes(draws: &mut Stream) -> TrialSetup {
    let regions = Regions::draw(draws);
    let before = regions.routes(&format!("at = '0s', for = '{CHANGE}s'"), log(draws, 2, 30), draws);
    let after = regions.routes(&format!("at = '{CHANGE}s'"), regions.farthest, draws);
    let mut trial = regions.trial(&names(1..=regions.nodes()), CHANGE + REROUTE, before + &after, draws);
    trial.settings += "expect.never = ['member_down']";
    trial
}

/// Megabytes cross narrow routes about once and in time, while the other nodes serve every request. The last node
/// joins, leaves, loses its disk, is replaced, or returns after it has missed all the data.
pub fn narrow_routes(draws: &mut Stream) -> TrialSetup {
    let regions = Regions::draw(draws);
    let (nodes, speed) = (regions.nodes(), log(draws, 200_000, 5_000_000));
    let (stored, bytes) = (log(draws, 1_000_000, 8_000_000), log(draws, 2_000, 10_000));
    let (last, deadline) = (format!("node = 'n{nodes}'"), CHANGE + AGREE + 2 * stored / speed.min(PAGED));
    let moved = |fact| format!("expect.overhead = '10%'\nexpect.by.{fact} = '{deadline}s'\n");
    let briefly = |kind| format!("{kind} = {{ at = '{CHANGE}s', {last}, for = '50ms' }}");
    let (change, settings) = match draws.below(5) {
        0 => (briefly("wipe"), moved("disk_rebuilt")),
        1 => (briefly("replace"), moved("layouts_ended")),
        2 if nodes > 3 => (format!("leave = {{ at = '{CHANGE}s', {last} }}"), moved("layouts_ended")),
        3 => (format!("crash = {{ at = '{START}s', {last}, for = '{}s' }}", CHANGE - START), String::new()),
        _ => (
            format!("restart = {{ at = '{CHANGE}s', {last} }}"),
            format!("cluster.founders = {}\n{}", nodes - 1, moved("layouts_ended")),
        ),
    };
    let narrow = format!("bandwidth = {{ at = '{}s', bytes_per_second = {speed} }}\n", CHANGE - 1);
    let faults = regions.routes("at = '0s'", regions.farthest, draws) + &narrow + &change;
    let mut trial = regions.trial(&names(1..=nodes - 1), CHANGE + NOTICE, faults, draws);
    trial.seconds = trial.seconds.max(deadline + 1);
    trial.settings += &settings;
    trial.clients.push(format!(
        "count = 200\nnodes = ['n1']\nkeys = {}\nchoice = 'sequential'\nrate = {}\nmix = {{ put = 1 }}
         start = '{}s'\nstop = '{}s'\ntimeout = '5s'\n{}",
        stored / bytes,
        stored / bytes / 10,
        START + 2,
        START + 12,
        sized(bytes)
    ));
    trial
}
