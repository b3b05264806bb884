//! Tests for the epilogue, which continues a recovered cluster with maintenance and further requests.

use std::sync::Arc;

use kvsim::base::time::{Duration, Instant};
use kvsim::sim::debug::session::{Edit, Session};
use kvsim::sim::drive::epilogue::{self, Epilogue};
use kvsim::sim::drive::run::run;
use kvsim::sim::drive::sequel::Sequel;
use kvsim::sim::drive::simulation::Simulation;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::world::event::Maintenance;

fn scenario(n: u8, chores: u32) -> Arc<Scenario> {
    let text = format!(
        "[cluster]\nnodes = 3\nn = {n}\ngossip_every = '100ms'\nsuspect_after = '1s'\n\
         [run]\nduration = '2s'\nepilogue = {chores}\n\
         [clients]\ncount = 2\nkeys = 12\nstart = '1s'\nmix = {{ put = 2, incr = 1, sadd = 1, strong = 1 }}"
    );
    Arc::new(Scenario::read(&text, "epilogue").expect("a scenario"))
}

/// Runs an epilogue in which `work` secretly befalls n2 once `operations` of the epilogue's own have begun.
fn failure_after(operations: usize, n: u8, work: impl FnOnce(&mut Simulation)) -> (&'static str, bool) {
    let mut simulation = Simulation::new(scenario(n, 1), 1);
    simulation.run_until(Instant::ZERO + Duration::from_secs(4));
    let (due, mut epilogue) =
        (simulation.world.history().len() + operations, Epilogue::begin(&mut simulation));
    while simulation.world.history().len() < due || simulation.world.waiting() > 0 {
        epilogue.step(&mut simulation);
    }
    work(&mut simulation);
    let check = epilogue.finish(&mut simulation);
    (check.findings.first().map_or("none", |finding| finding.kind), epilogue::is_unsafe(&check))
}

#[test]
fn lost_data_is_a_safety_failure_and_a_dead_member_is_a_liveness_failure() {
    // A visit consists of 24 operations.
    let wipe = |it: &mut Simulation| it.world.schedule_maintenance(1, Maintenance::Wipe, Duration::ZERO);
    assert_eq!(failure_after(24, 3, wipe), ("none", false));
    assert_eq!(failure_after(24, 1, wipe), ("changed", true));
    assert_eq!(failure_after(24, 3, |it| it.world.host_mut(1).stop()), ("unsettled", false));
    let outage = |it: &mut Simulation| {
        it.world.host_mut(1).stop();
        it.world.schedule_maintenance(1, Maintenance::PowerCut, Duration::from_secs(10));
    };
    assert_eq!(failure_after(1, 1, outage), ("unserved", false));
}

#[test]
fn an_epilogue_leaves_the_run_unchanged() {
    let [without, with] = [0, 3].map(|chores| run(scenario(3, chores), 1, false, &mut |_| {}));
    assert_eq!(without.world.trace_hash(), with.world.trace_hash());
    let passed = [without, with].map(|it| it.checks.iter().any(|check| check.name == "epilogue" && check.ok));
    assert_eq!(passed, [false, true]);
}

#[test]
fn the_debugger_follows_the_same_epilogue_as_the_run_in_both_directions() {
    let ended = run(scenario(3, 2), 1, false, &mut |_| {});
    let mut last = (0, 0);
    Simulation { world: ended.world, judge: ended.judge }.with_copy(|copy| {
        Sequel::Epilogue.retell(copy, &mut |world| last = (world.events(), world.trace_hash()));
    });
    let mut session = Session::new(scenario(3, 2), 1);
    assert!(session.obstacle(&Edit::Sequel(Sequel::Epilogue)).is_some(), "the run has not ended");
    session.go_to_end();
    let end = session.events();
    session.edit(Edit::Sequel(Sequel::Epilogue));
    for back_to in [last.0, last.0 - 50, end, end - 50] {
        session.go_to(back_to);
        session.go_to_end();
        assert_eq!((session.events(), session.world().trace_hash()), last);
    }
    assert!(session.undo() && session.events() == end && session.is_over());
}
