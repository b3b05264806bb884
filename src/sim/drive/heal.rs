//! Fork and heal: checks whether the cluster would recover if all faults ended now.
//!
//! Recovery at the end of a run proves little: the cluster may have been stuck earlier, until a later write, crash or
//! restart unblocked it. To catch such cases, the simulation is cloned periodically and whenever a fault starts or
//! ends. In the clone, clients stop, all faults end, and all stopped nodes are restarted. The clone must recover within
//! the scenario's `settle` time without losing an acknowledged write. It is then discarded. A test compares hashes to
//! verify that the original is unaffected.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::checksum::{mix, state_hash};
use crate::base::time::{Duration, Instant};
use crate::sim::drive::simulation::Simulation;
use crate::sim::drive::{casualty, stuck};
use crate::sim::judge::check;
use crate::sim::judge::check::finding::{Check, Finding, failed, texts};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::probe::probe;
use crate::sim::scenario::heal::HealPlan;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;

/// The interval at which a calm cluster is checked for recovery, in virtual time.
pub const ASK_EVERY: Duration = Duration::from_millis(500);
/// The maximum rate of fault-triggered clones, as a multiple of the regular rate. Without this limit, flapping links
/// would trigger far too many clones.
const SHARE_BETWEEN: u64 = 10;

/// The verdict on a clone that failed to recover or lost an acknowledged write.
#[derive(Clone, Debug)]
pub struct Unhealed {
    pub verdict: Verdict,
    pub reasons: Vec<String>,
    pub findings: Vec<Finding>,
}

/// The cloning schedule and the results so far.
#[derive(Clone, Debug)]
pub struct Heals {
    every: Duration,
    last: Instant,
    /// The number of times a fault had started or ended when the last clone was made.
    turns: usize,
    clones: u64,
    events: u64,
    slowest: Duration,
    /// The time at which the last clone was judged.
    pub judged: Instant,
    /// The creation time of the clone that is being healed.
    underway: Option<Instant>,
}

impl Heals {
    pub fn new(plan: HealPlan) -> Heals {
        Heals {
            every: plan.every,
            last: Instant::ZERO,
            turns: 0,
            clones: 0,
            events: 0,
            slowest: Duration::ZERO,
            judged: Instant::ZERO,
            underway: None,
        }
    }

    /// Returns whether a clone is due now.
    pub fn is_due(&self, world: &World) -> bool {
        let since = world.now().since(self.last);
        let turned = turns(world) != self.turns && since >= self.every.divided(SHARE_BETWEEN);
        self.every > Duration::ZERO && (since >= self.every || turned)
    }

    /// Clones the simulation, heals the clone, and checks that it recovers.
    pub fn heal(&mut self, simulation: &mut Simulation) -> Result<(), Unhealed> {
        simulation.with_copy(|clone| self.heal_clone(clone))
    }

    fn heal_clone(&mut self, clone: &mut Simulation) -> Result<(), Unhealed> {
        let (began, events) = (clone.world.now(), clone.world.events());
        (self.last, self.turns, self.underway) = (began, turns(&clone.world), Some(began));
        // The run itself reports what has happened before.
        let had_kept_votes = clone.judge.consensus_checks().all(|check| check.ok);
        clone.calm_down();
        let recovered = recover(clone, began + clone.world.scenario().settle);
        let Simulation { world, judge } = &*clone;
        self.clones += 1;
        self.events += world.events() - events;
        self.slowest = self.slowest.max(world.now().since(began));
        (self.underway, self.judged) = (None, world.now());
        let healed = |reasons: Vec<String>| -> Vec<String> {
            reasons.into_iter().map(|reason| format!("healed at {began}: {reason}")).collect()
        };
        let (found, ghost) = (probe(world), judge.ghost());
        if !recovered && world.events() >= world.scenario().events_max && judge.violations().is_empty() {
            let reasons = healed([format!("the limit of {} events was reached", world.events())].into());
            return Err(Unhealed { verdict: Verdict::Budget, reasons, findings: Vec::new() });
        }
        if !recovered {
            let checks = check::liveness(world.scenario(), &found);
            let why = [judge.violations(), &stuck::explain(world)].concat();
            let reasons = healed([failed(&checks), texts(&why)].concat());
            let findings = checks.into_iter().flat_map(|check| check.findings).chain(why).collect();
            return Err(Unhealed { verdict: Verdict::Liveness, reasons, findings });
        }
        let mut checks =
            check::of_world(world.scenario(), &judge.history(world), &found, judge.violations(), ghost);
        checks.extend(judge.consensus_checks().filter(|_| had_kept_votes));
        let broken = failed(&checks);
        if broken.is_empty() {
            return Ok(());
        }
        let findings = checks.into_iter().flat_map(|check| check.findings).collect();
        Err(Unhealed { verdict: Verdict::Safety, reasons: healed(broken), findings })
    }

    /// Returns a passing check that describes the clones, or `None` if there were no clones. Call this only if no clone
    /// has failed.
    pub fn check(&self) -> Option<Check> {
        let Heals { clones, slowest, events, .. } = self;
        let detail = format!(
            "{clones} healed copies recovered, the slowest within {slowest} ({events} events in total)"
        );
        (self.clones > 0).then(|| Check::passed("heal", detail))
    }

    pub fn underway(&self) -> Option<Instant> {
        self.underway
    }

    /// Returns the number of clones and the number of events they processed.
    pub fn effort(&self) -> (u64, u64) {
        (self.clones, self.events)
    }
}

/// Heals a fresh clone of `simulation` and calls `tell` before each event and after the last one. The first event ends
/// the faults.
pub fn retell(simulation: &Simulation, tell: &mut dyn FnMut(&World)) {
    let mut clone = simulation.clone();
    clone.judge.stop_audits();
    clone.world.calm_next();
    recover_told(&mut clone, simulation.world.now() + simulation.world.scenario().settle, tell);
    tell(&clone.world);
}

/// Returns the number of times a fault has started or ended.
fn turns(world: &World) -> usize {
    let effects = world.effects().iter();
    effects.map(|effect| usize::from(effect.began.is_some()) + usize::from(effect.ended.is_some())).sum()
}

/// Runs a calm simulation until the cluster has recovered. Returns false if `end` or the event limit is reached first.
fn recover(simulation: &mut Simulation, end: Instant) -> bool {
    recover_told(simulation, end, &mut |_| {})
}

fn recover_told(simulation: &mut Simulation, end: Instant, tell: &mut dyn FnMut(&World)) -> bool {
    let (mut ask, mut recovery) = (simulation.world.now(), Recovery::default());
    loop {
        ask = (ask + ASK_EVERY).min(end);
        while simulation.world.next_at().is_some_and(|at| at <= ask) {
            if simulation.world.events() >= simulation.world.scenario().events_max {
                return false;
            }
            tell(&simulation.world);
            simulation.step();
        }
        if recovery.is_complete(&simulation.world, ask == end) {
            return true;
        }
        if ask == end {
            return false;
        }
    }
}

/// Polls a calm cluster for recovery.
#[derive(Default)]
pub struct Recovery {
    /// The value of [`progress`] when a full key scan last found that the cluster had not recovered.
    stuck_at: Option<u64>,
}

impl Recovery {
    /// Returns whether the cluster has fully recovered. A full key scan is slow, so it is repeated only if a node has
    /// made progress or this is the last check.
    pub fn is_complete(&mut self, world: &World, is_last: bool) -> bool {
        if world.has_casualties() {
            return casualty::obstacle(world).is_none();
        }
        if !stuck::is_at_rest(world) || (!is_last && self.stuck_at == Some(progress(world))) {
            return false;
        }
        let is_complete = check::liveness(world.scenario(), &probe(world)).iter().all(|check| check.ok);
        self.stuck_at = (!is_complete).then(|| progress(world));
        is_complete
    }
}

/// Returns a number that changes whenever a node starts, writes to its disk, or adopts a layout.
fn progress(world: &World) -> u64 {
    let hosts = world.hosts().iter().map(|host| {
        let node = host.node.as_ref().map(|node| (node.appended(), node.placement(), node.floor()));
        state_hash(&(host.boot, host.disk.used(), node))
    });
    hosts.fold(0, mix)
}

/// Returns whether the cluster has fully recovered.
pub fn has_recovered(world: &World) -> bool {
    Recovery::default().is_complete(world, true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::scenario::Scenario;
    use crate::sim::world::link_sets::links_between;
    use crate::sim::world::operation::End;
    use std::sync::Arc;

    const SMALL: &str = include_str!("../../../tests/sim/small.toml");

    fn simulation(text: &str, until: Duration) -> Simulation {
        simulation_of(text, until, 42)
    }

    fn simulation_of(text: &str, until: Duration, seed: u64) -> Simulation {
        let scenario = Scenario::read(text, "small").expect("a valid file");
        let mut simulation = Simulation::new(Arc::new(scenario), seed);
        while simulation.world.now() < Instant::ZERO + until {
            simulation.step().expect("an event should be pending");
        }
        simulation
    }

    fn heals() -> Heals {
        Heals::new(HealPlan { every: Duration::from_secs(1) })
    }

    fn said(reasons: &[String], part: &str) -> bool {
        reasons.iter().any(|reason| reason.contains(part))
    }

    /// A partition isolates n4 and n5, and the other nodes store hints for them. After the partition heals, the test
    /// isolates n5 again, this time permanently.
    #[test]
    fn an_undeliverable_hint_is_reported_with_the_membership_views() {
        let mut cut = simulation(SMALL, Duration::from_millis(6_500));
        cut.calm_down();
        let end = cut.world.now() + Duration::from_secs(30);
        let mut well = cut.clone();
        assert!(recover(&mut well, end), "{:?}", stuck::explain(&well.world));
        let links = links_between(&[std::vec![4]], 5, false, false);
        let now = cut.world.now();
        cut.world.network.cut(0, &links, now, None);
        assert!(!recover(&mut cut, end));
        let reasons = texts(&stuck::explain(&cut.world));
        assert!(said(&reasons, "hints for n5: ") && said(&reasons, "first key \"k"), "{reasons:#?}");
        assert!(said(&reasons, "n5 down (accused by n"), "{reasons:#?}");
        assert!(said(&reasons, "n5 believes: layout 1; n1 down (accused by n4 n5)"), "{reasons:#?}");
        assert!(said(&reasons, "slot "), "{reasons:#?}");
    }

    /// With no hints and an hour between Merkle exchanges, a replica that missed a write does not receive it in time.
    #[test]
    fn an_unrepaired_slot_is_reported_with_its_keys_and_clocks() {
        let text = SMALL
            .replace("gossip_every", "sloppy = false\nexchange_every = \"60m\"\ngossip_every")
            .replace("loss = \"0.5%\"", "loss = \"20%\"");
        // The test tries several seeds and times until a coordinator crashes before its write reaches all replicas.
        let moments = (0..40).map(|at| (at / 4, Duration::from_millis(5_100 + at % 4 * 200)));
        let unhealed =
            { moments }.find_map(|(seed, at)| heals().heal(&mut simulation_of(&text, at, seed)).err());
        let Unhealed { verdict, reasons, .. } = unhealed.expect("one of the clones should get stuck");
        assert_eq!(verdict, Verdict::Liveness);
        assert!(reasons.iter().all(|reason| reason.starts_with("healed at ")), "{reasons:#?}");
        assert!(said(&reasons, "their trees disagree in ") && said(&reasons, "\" is {n"), "{reasons:#?}");
    }

    #[test]
    fn a_waiting_client_is_reported() {
        let mut simulation = simulation(SMALL, Duration::from_secs(3));
        while simulation.world.waiting() == 0 {
            simulation.step();
        }
        simulation.calm_down();
        let end = simulation.world.now() + Duration(1);
        assert!(!recover(&mut simulation.clone(), end));
        let reasons = texts(&stuck::explain(&simulation.world));
        assert!(said(&reasons, "still open: "), "{reasons:?}");
    }

    /// The disk on n2 fails while the clone is healing, so a pending disk write never completes.
    #[test]
    fn a_node_that_fails_during_healing_is_reported() {
        let mut simulation = simulation(SMALL, Duration::from_secs(3));
        let unhealed = (0..50).find_map(|_| {
            (0..10).for_each(|_| assert!(simulation.step().is_some()));
            let mut failing = simulation.clone();
            failing.world.host_mut(1).disk.fail_after(Some(0));
            heals().heal(&mut failing).err()
        });
        let Unhealed { reasons, .. } = unhealed.expect("one of the clones should get stuck");
        assert!(said(&reasons, "n2"), "{reasons:#?}");
    }

    /// The clone retains every acknowledged write except one that the test fabricated.
    #[test]
    fn a_clone_that_loses_an_acknowledged_write_violates_safety() {
        let mut simulation = simulation(SMALL, Duration::from_millis(2_500));
        assert!(heals().heal(&mut simulation).is_ok());
        let made_up = simulation.world.history().iter().find_map(|operation| match &operation.result {
            End::Written { .. } => {
                let mut made_up = operation.clone();
                let End::Written { dot, .. } = &mut made_up.result else { unreachable!("a copy") };
                dot.counter += 1000;
                Some(made_up)
            }
            _ => None,
        });
        Arc::make_mut(&mut simulation.world.history).push(made_up.expect("the history must contain a write"));
        let Unhealed { verdict, reasons, .. } =
            heals().heal(&mut simulation).expect_err("the lost write must be reported");
        assert_eq!(verdict, Verdict::Safety);
        assert!(said(&reasons, "durable: ") && said(&reasons, "lost"), "{reasons:#?}");
    }

    #[test]
    fn clones_are_due_after_faults_and_at_regular_intervals() {
        let mut simulation = simulation(include_str!("../../../tests/sim/light.toml"), Duration::ZERO);
        let mut heals = Heals::new(HealPlan { every: Duration::from_secs(20) });
        let mut due = Vec::new();
        while simulation.world.now() < Instant::ZERO + Duration::from_secs(10) {
            simulation.step();
            if heals.is_due(&simulation.world) {
                heals.heal(&mut simulation).expect("the clone should recover");
                due.push(simulation.world.now().0 / 1_000_000_000);
            }
        }
        // The partition at 4 s triggers the first clone. The crash at 5 s comes too soon after that clone, so the
        // second clone, at 6 s, covers both the crash and the restart. The end of the partition at 7 s comes too soon
        // after the second clone, so the third clone is made at 8 s.
        assert_eq!(due, [4, 6, 8]);
        assert!(!Heals::new(HealPlan { every: Duration::ZERO }).is_due(&simulation.world));
    }
}
