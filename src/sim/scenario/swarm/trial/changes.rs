//! Trials of layout changes and rebuilds. All times in this file are in milliseconds.

use std::string::String;
use std::vec::Vec;
use std::{format, vec};

use crate::base::rng::Stream;
use crate::sim::scenario::swarm::draws::{ZONES, log, percent, pick};
use crate::sim::scenario::swarm::trial::setup::{TrialSetup, fill, mixed, names};

/// The time that one change may take before the next begins.
const APART: u64 = 15_000;

#[derive(Clone, Copy)]
enum Upheaval {
    Join,
    Leave,
    Replace,
    Wipe,
    MoreReplicas,
    Rezone,
    Reweigh,
}

use Upheaval::{Join, Leave, MoreReplicas, Replace, Reweigh, Rezone, Wipe};

/// The nodes of a changing cluster. The first two are never disturbed, because clients use them.
struct Roster {
    started: u64,
    victims: Vec<String>,
}

impl Roster {
    fn of(founders: u64) -> Roster {
        Roster { started: founders, victims: names(3..=founders) }
    }

    /// Returns the faults of a change in the second after `from`. A cluster that is too small grows instead.
    fn change(&mut self, kinds: &[Upheaval], from: u64, draws: &mut Stream) -> String {
        draws.shuffle(&mut self.victims);
        let at = format!("at = '{}ms'", from + draws.below(1_000));
        let victim = format!("{at}, node = '{}'", self.victims[0]);
        let briefly = |kind| format!("{kind} = {{ {victim}, for = '50ms' }}\n");
        let configure = |edit: String| format!("configure = {{ {victim}, {edit} }}\n{}", briefly("stop"));
        match pick(draws, kinds) {
            Replace => briefly("replace"),
            Wipe => briefly("wipe"),
            Rezone => configure(format!("zone = '{}'", pick(draws, &ZONES))),
            Reweigh => configure(format!("capacity = {}", 2 + draws.below(2))),
            MoreReplicas if self.victims.len() > 1 => format!("replicas = {{ {at}, n = 4 }}\n"),
            Leave if self.victims.len() > 1 => {
                self.victims.remove(0);
                format!("leave = {{ {victim} }}\n")
            }
            Join | Leave | MoreReplicas => {
                self.started += 1;
                self.victims.push(format!("n{}", self.started));
                format!("restart = {{ {at}, node = 'n{}' }}\n", self.started)
            }
        }
    }
}

/// Each of several changes takes one layout, and sends at most a tenth more data than the new replicas gain.
pub fn data_moves_once(draws: &mut Stream) -> TrialSetup {
    let (founders, earlier) = (3 + draws.below(5), draws.below(3));
    let mut roster = Roster::of(founders);
    let kinds = [Join, Leave, Replace, MoreReplicas, Rezone, Rezone, Reweigh];
    let mut faults: String =
        (0..earlier).map(|turn| roster.change(&kinds, 6_000 + turn * APART, draws)).collect();
    // The last change is certain to move data, so the check has something to measure.
    faults += &roster.change(&[Join, Leave, Replace, Wipe], 6_000 + earlier * APART, draws);
    let zones: Vec<_> = (0..roster.started).map(|_| pick(draws, &ZONES)).collect();
    let settings = format!(
        "cluster = {{ founders = {founders}, zones = {zones:?} }}
         limits.ingested_bytes = {}
         network.latency = {{ min = '100us', max = '{}us' }}
         expect = {{ overhead = '10%', at_most = {{ layout_decided = {} }} }}",
        log(draws, 4 << 10, 1 << 20),
        log(draws, 200, 20_000),
        earlier + 1,
    );
    let clients = vec![fill(log(draws, 256, 600), log(draws, 64, 4_000), 4)];
    TrialSetup {
        nodes: roster.started,
        seconds: 6 + (earlier + 1) * APART / 1_000,
        settings,
        clients,
        faults,
    }
}

/// A link that needs seconds for a full page does not cause a flood of repeated pages.
pub fn narrow_links(draws: &mut Stream) -> TrialSetup {
    let (founders, speed, bytes) =
        (3 + draws.below(3), log(draws, 50_000, 400_000), log(draws, 4_000, 10_000));
    let mut roster = Roster::of(founders);
    let change = roster.change(&[Join, Leave, Replace, Wipe, MoreReplicas], 7_000, draws);
    TrialSetup {
        nodes: roster.started,
        seconds: 60,
        settings: format!("cluster.founders = {founders}\nexpect.overhead = '30%'"),
        clients: vec![fill(1_600_000 / bytes, bytes, 4)],
        faults: format!("{change}bandwidth = {{ at = '6s', bytes_per_second = {speed} }}"),
    }
}

/// A transfer that shares its links with requests raises their p99 latency by at most half.
pub fn busy_links(draws: &mut Stream) -> TrialSetup {
    let (founders, speed) = (3 + draws.below(3), log(draws, 10_000_000, 30_000_000));
    let mut roster = Roster::of(founders);
    let change = roster.change(&[Join, Leave], 7_000, draws);
    let requests =
        "keys = 20\nstart = '5500ms'\nnodes = ['n1', 'n2']\nrate = 500\nmix = { get = 3, put = 2 }";
    TrialSetup {
        nodes: roster.started,
        seconds: 13,
        settings: format!("cluster.founders = {founders}\nexpect = {{ slowdown = '50%', failures = 0 }}"),
        clients: vec![fill(1_000, 10_000, 4), requests.into()],
        faults: format!("{change}bandwidth = {{ at = '5400ms', bytes_per_second = {speed} }}"),
    }
}

/// A member can leave although two others cannot reach each other.
pub fn broken_link(draws: &mut Stream) -> TrialSetup {
    let nodes = 4 + draws.below(3);
    let mut names = names(1..=nodes);
    draws.shuffle(&mut names);
    let faults = format!(
        "partition = {{ at = '4s', groups = {:?}, partial = true, one_way = {} }}
         leave = {{ at = '{}ms', node = '{}' }}",
        [&names[..1], &names[1..2]],
        percent(draws, 50),
        5_000 + draws.below(5_000),
        names[2],
    );
    let settings = "expect.by = { layouts_ended = '39s' }".into();
    TrialSetup { nodes, seconds: 40, settings, clients: vec![mixed(10, draws)], faults }
}

/// The members admit a node although one of them, which is never declared down, can neither propose nor vote.
pub fn disabled_member(draws: &mut Stream) -> TrialSetup {
    let founders = 3 + draws.below(3);
    let victim = 1 + draws.below(founders);
    let fault = match draws.below(3) {
        0 => format!("loss = {{ at = '4s', to = ['n{victim}'], share = '100%' }}"),
        1 => format!("stall = {{ at = '4s', node = 'n{victim}' }}"),
        _ => format!("full = {{ at = '4s', node = 'n{victim}', free = 0 }}"),
    };
    TrialSetup {
        nodes: founders + 1,
        seconds: 40,
        settings: format!("cluster.founders = {founders}\nexpect.by = {{ layout_decided = '39s' }}"),
        clients: vec![mixed(10, draws)],
        faults: Roster::of(founders).change(&[Join], 5_000 + draws.below(4_000), draws) + &fault,
    }
}

/// The first node serves every request while the others join, whenever they start.
pub fn forming(draws: &mut Stream) -> TrialSetup {
    let nodes = 2 + draws.below(8);
    let start = |node| format!("restart = {{ at = '{}ms', node = 'n{node}' }}\n", log(draws, 1, 15_000));
    TrialSetup {
        nodes,
        seconds: 25,
        settings: "cluster.founders = 1\nexpect = { served = { from = '3s' }, never = ['accused'] }".into(),
        faults: (2..=nodes).map(start).collect(),
        clients: vec![mixed(30, draws) + "\nnodes = ['n1']"],
    }
}

/// Without clients, a transfer of several hundred pages never pauses, so gossip takes most of a change's time.
pub fn idle_transfer(draws: &mut Stream) -> TrialSetup {
    let (founders, bytes) = (3 + draws.below(3), log(draws, 256, 4_000));
    let mut roster = Roster::of(founders);
    let faults = roster.change(&[Join, Leave], 8_000, draws);
    let settings = format!(
        "cluster.founders = {founders}\nlimits.refetch_bytes = {bytes}\nexpect.by.layouts_ended = '20s'"
    );
    TrialSetup { nodes: roster.started, seconds: 21, settings, clients: vec![fill(600, bytes, 4)], faults }
}
