//! Checks that a recovered cluster serves clients again.
//!
//! Identical replicas prove only that the nodes can talk to each other. A cluster that fails every request could still
//! appear to have recovered, and its history would show no broken promise. To detect such a cluster, new clients send
//! requests to a copy of the recovered world. Each node gets its own client, which must successfully complete at least
//! one read and one write.
//!
//! If the run used registers, the clients must also be able to change the first few of them. A register can be stuck
//! even if its replicas agree, for example because of a promise that no proposer can outbid. Each change also
//! returns the old value, which may be the only evidence that a repair or a transfer has brought back an older one.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::node::consistency::Options;
use crate::ring::strong::StrongPrefixes;
use crate::sim::drive::casualty;
use crate::sim::drive::simulation::Simulation;
use crate::sim::judge::check;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::report::story;
use crate::sim::world::World;
use crate::sim::world::operation::{Class, Kind, Operation};
use crate::sim::world::workload::plan::{Choice, ClientPlan, Coordinators, Mix, Pace};
use crate::sim::world::workload::script::{Carried, Listed, Script};

pub const NAME: &str = "service";
/// The time within which every node must serve a read and a write. Nodes may need most of this time to detect that
/// another node is back.
const WITHIN: Duration = Duration::from_secs(60);
/// The interval, in virtual time, at which the check examines the responses.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The maximum number of nodes to test.
const NODES_MAX: usize = 100;
/// The number of registers to test.
const REGISTERS: usize = 16;
const WRONG_REGISTER: &str = "wrong-register";

/// Checks that the nodes of a recovered cluster serve reads and writes.
pub fn check(recovered: &mut Simulation) -> Check {
    recovered.with_copy(|copy| {
        let mut service = Service::begin(copy);
        while !service.is_over() {
            service.step(copy);
        }
        service.conclude(copy)
    })
}

/// The check in progress.
#[derive(Clone)]
pub struct Service {
    began: Instant,
    /// The time at which the check next examines the responses, unless it is over.
    next_look: Option<Instant>,
    /// The numbers of operations and violations that the run itself has produced.
    earlier: usize,
    known: usize,
    had_kept_votes: bool,
    nodes: Vec<usize>,
    registers: SortedSet<Bytes>,
}

impl Service {
    pub fn begin(simulation: &mut Simulation) -> Service {
        let Simulation { world, judge } = simulation;
        let (began, earlier) = (world.now(), world.history().len());
        let nodes: Vec<usize> = match world.has_casualties() {
            true => casualty::survivors(world).map(|(host, _)| host).take(NODES_MAX).collect(),
            false => (0..world.hosts().len()).take(NODES_MAX).collect(),
        };
        let registers = last_registers(world.history());
        let plan = ClientPlan { strong: world.scenario().nodes[0].strong.clone(), ..plan(&nodes, began) };
        world.employ(plan.clone());
        if !registers.is_empty() {
            let script =
                Script::new(registers.iter().zip(0..).map(|(key, rank)| changes(key, rank, &plan)).collect());
            world.employ(ClientPlan { count: registers.len() as u32, script, ..plan });
        }
        let (known, had_kept_votes) =
            (judge.violations().len(), judge.consensus_checks().all(|check| check.ok));
        Service {
            began,
            next_look: Some(began + LOOK_EVERY),
            earlier,
            known,
            had_kept_votes,
            nodes,
            registers,
        }
    }

    pub fn is_over(&self) -> bool {
        self.next_look.is_none()
    }

    /// Processes the next event, and examines the responses if it was the last one before the next look.
    pub fn step(&mut self, simulation: &mut Simulation) {
        simulation.step();
        let world = &simulation.world;
        while let Some(look) = self.next_look.filter(|&look| world.next_at().is_none_or(|at| at > look)) {
            let is_changed = |key: &Bytes| self.successes(world).any(|one| one.key == *key);
            let is_served = self.unserved(world).is_empty() && self.registers.iter().all(is_changed);
            self.next_look = (!is_served && look < self.began + WITHIN).then(|| look + LOOK_EVERY);
        }
    }

    fn successes<'a>(&self, world: &'a World) -> impl Iterator<Item = &'a Operation> + use<'a> {
        world.history()[self.earlier..].iter().filter(|one| one.class() == Class::Ok)
    }

    /// Returns each node that has not served a write (`true`) or a read (`false`).
    fn unserved(&self, world: &World) -> SortedSet<(usize, bool)> {
        let mut unserved: SortedSet<_> =
            self.nodes.iter().flat_map(|&node| [(node, false), (node, true)]).collect();
        for operation in self.successes(world).filter(|one| !one.is_strong || has_only_strong_keys(world)) {
            unserved.remove(&(operation.node as usize - 1, operation.is_write()));
        }
        unserved
    }

    fn conclude(&self, simulation: &Simulation) -> Check {
        let (Simulation { world, judge }, mut findings) = (simulation, Findings::default());
        let (attempts, now) = (&world.history()[self.earlier..], world.now());
        for (node, is_write) in self.unserved(world) {
            let what = if is_write { "write" } else { "read" };
            let has_failed = |one: &&Operation| {
                (one.node as usize, one.is_write(), one.is_strong)
                    == (node + 1, is_write, has_only_strong_keys(world))
            };
            let last = last_result(attempts.iter().filter(has_failed));
            let text = format!("no {what} through n{} succeeded within {WITHIN} of recovery{last}", node + 1);
            findings.add(|| Finding::new("unserved", text).on([NodeId(node as u64 + 1)]).at(now));
        }
        find_stuck(attempts, &self.registers, now, &mut findings);
        if self.had_kept_votes && !world.has_casualties() {
            let broken =
                judge.consensus_checks().chain(old_values(simulation, &self.registers, self.earlier));
            for Finding { text, key, .. } in broken.flat_map(|check| check.findings) {
                findings.add(|| Finding { key, ..Finding::new(WRONG_REGISTER, text).at(now) });
            }
        }
        let violations = judge.violations()[self.known..].iter();
        violations.filter(|it| casualty::counts(it, world)).for_each(|it| findings.add(|| it.clone()));
        findings.conclude(
            NAME,
            format!("{} nodes each served a read and a write after recovery", self.nodes.len()),
        )
    }
}

fn has_only_strong_keys(world: &World) -> bool {
    world.scenario().nodes[0].strong.cover(b"k")
}

/// Reports the `registers` on which all of the `attempts` have failed.
fn find_stuck(attempts: &[Operation], registers: &SortedSet<Bytes>, now: Instant, findings: &mut Findings) {
    for key in registers.iter() {
        let own = attempts.iter().filter(|attempt| attempt.key == *key);
        if own.clone().next().is_some() && own.clone().all(|attempt| attempt.class() != Class::Ok) {
            let text =
                format!("no change to {key:?} succeeded within {WITHIN} of recovery{}", last_result(own));
            findings.add(|| Finding::new("register-stuck", text).key(key).at(now));
        }
    }
}

/// Checks the history of the `registers`, unless its `earlier` operations already fail the check.
fn old_values(simulation: &Simulation, registers: &SortedSet<Bytes>, earlier: usize) -> Option<Check> {
    let Simulation { world, judge } = simulation;
    registers.first()?;
    let history = judge.history(world);
    let check = |operations: &[Operation]| {
        let own: Vec<Operation> =
            operations.iter().filter(|it| registers.contains(&it.key)).cloned().collect();
        check::registers(world.scenario().nodes[0].cluster, &own, judge.ghost())
    };
    Some(check(&history)).filter(|whole| !whole.ok && check(&history[..earlier]).ok)
}

/// Returns whether a check has found a wrong register, rather than a lack of progress.
pub fn is_unsafe(check: &Check) -> bool {
    check.findings.iter().any(|finding| finding.kind == WRONG_REGISTER)
}

/// Returns the strong keys that the clients have used last. A fault is most likely to have left these stuck.
fn last_registers(history: &[Operation]) -> SortedSet<Bytes> {
    let mut keys = SortedSet::new();
    for operation in history.iter().rev().filter(|operation| operation.is_strong) {
        if keys.insert(operation.key.clone()) && keys.len() == REGISTERS {
            break;
        }
    }
    keys
}

/// Returns changes to `key` at growing intervals, through the plan's nodes in turn. The key's `rank` staggers them,
/// because a node may admit only one operation at a time.
fn changes(key: &Bytes, rank: usize, plan: &ClientPlan) -> Vec<Listed> {
    let ticks = (0..).map(|turn| REGISTERS * turn * turn + rank * (2 * turn + 1));
    let times =
        ticks.map(|ticks| plan.start + LOOK_EVERY.saturating_mul(ticks as u64).divided(REGISTERS as u64));
    let times = times.take_while(|&at| at < plan.stop);
    let change = |(at, &node)| Listed {
        at,
        node,
        retries: Vec::new(),
        kind: Kind::GetSet,
        key: key.clone(),
        value: None,
        context: Carried::Nothing,
        expires: None,
    };
    times.zip(plan.nodes.iter().cycle().skip(rank)).map(change).collect()
}

/// Returns a remark on the last of the `attempts` that has ended, or an empty string.
fn last_result<'a>(mut attempts: impl DoubleEndedIterator<Item = &'a Operation>) -> String {
    let last = attempts.rfind(|one| one.end.is_some());
    last.map_or_default(|one| format!(" (the last result: {})", story::result(&one.result)))
}

/// Returns a plan with one client per node. Each client repeatedly reads a key and then writes to it. The key space is
/// so large that nearly every write creates a new key.
pub fn plan(nodes: &[usize], start: Instant) -> ClientPlan {
    ClientPlan {
        count: nodes.len() as u32,
        keys: 1 << 40,
        choice: Choice::Uniform,
        start,
        stop: start + WITHIN,
        pace: Pace::Closed { min: Duration::from_millis(1), max: Duration::from_millis(200) },
        tags: 0,
        value_min: 1,
        value_max: 16,
        value_choice: Choice::Uniform,
        timeout: Duration::from_secs(5),
        mix: Mix { update: 1, ..Mix::default() },
        nodes: nodes.into(),
        coordinators: Coordinators::Home,
        strong: StrongPrefixes::default(),
        options: Options::default(),
        sessions: false,
        retry: 0,
        script: Script::default(),
    }
}
