//! Restates a limit on a share of the operations as a limit on their number.
//!
//! In a short enough run, one failed or slow operation decides any percentage, so even a correct store would violate
//! the limit. A plan therefore allows as many such operations as the original run was allowed.

use toml::{Table, Value};

use crate::base::time::Duration;
use crate::file::table_of;
use crate::sim::drive::run::Ended;
use crate::sim::judge::expect;
use crate::sim::judge::figures::{Counted, Figures};
use crate::sim::scenario::expectation::Limits;
use crate::sim::scenario::swarm::draws;

/// Restates the limits in `table`, the `[expect]` table of the run's scenario, that `check` enforces.
pub fn restate(table: &mut Table, ended: &Ended, check: &str) {
    let (expect, history) = (&ended.world.scenario().expect, ended.world.history());
    let restated = match check {
        "availability" => expect.availability.map(|limit| {
            table.remove("availability");
            ("failures", draws::number(limit.failures_max(history.len() as u64)))
        }),
        "latency" => latency(ended).map(|limit| ("latency", limit)),
        "staleness" => staleness(ended).map(|limit| ("staleness", limit)),
        "slowdown" => slowdown(ended).map(|limit| {
            table.remove("slowdown");
            ("latency_during_change", limit)
        }),
        "last-read" => misread(table, ended).map(|expected| ("last_read", expected)),
        _ => None,
    };
    table.extend(restated.map(|(key, limit)| (key.into(), limit)));
}

/// Keeps only the expectation for the first key with a wrong last read, so that the operations on other keys can go.
fn misread(table: &Table, ended: &Ended) -> Option<Value> {
    let check = ended.checks.iter().find(|check| check.name == "last-read")?;
    let key = str::from_utf8(check.findings.first()?.key.as_deref()?).ok()?;
    Some(under(key, table.get("last_read")?.get(key)?.clone()))
}

fn latency(ended: &Ended) -> Option<Value> {
    ended.world.scenario().expect.latency.iter().find_map(|(kind, limits)| {
        let figures = Figures::latencies(ended.world.history().iter().filter(|one| one.kind == *kind));
        Some(under(kind.name(), entry(figures.counted(limits)?, nanoseconds)))
    })
}

fn staleness(ended: &Ended) -> Option<Value> {
    let scenario = ended.world.scenario();
    let [versions, time] = Figures::staleness(scenario.nodes[0].cluster, ended.world.history());
    match versions.counted(&scenario.expect.stale_versions) {
        Some(counted) => Some(under("versions", entry(counted, draws::number))),
        None => Some(under("time", entry(time.counted(&scenario.expect.stale_time)?, nanoseconds))),
    }
}

/// A lighter load lowers the usual latency and would thus tighten a relative limit. The plan therefore states the
/// latency that the limit allowed in the original run.
fn slowdown(ended: &Ended) -> Option<Value> {
    let (expect, history) = (&ended.world.scenario().expect, ended.world.history());
    let changes = ended.judge.changes();
    let relative = expect.slowdown.zip(expect::p99s(changes, history)).map(|(most, (_, usual))| {
        let allowance = u128::from(usual) * u128::from(most.0) / 1_000_000;
        Limits { p99: Some(usual + allowance as u64), ..Limits::default() }
    });
    let figures = Figures::during(changes, history);
    let mut all = relative.into_iter().chain(expect.latency_during_change.0);
    Some(entry(all.find_map(|limits| figures.counted(&limits))?, nanoseconds))
}

fn entry(Counted { max, except }: Counted, unit: fn(u64) -> Value) -> Value {
    let mut table = table_of([("max".into(), unit(max))]);
    table.extend((except > 0).then(|| ("except".into(), draws::number(except))));
    table.into()
}

fn under(key: &str, value: Value) -> Value {
    table_of([(key.into(), value)]).into()
}

fn nanoseconds(count: u64) -> Value {
    draws::span(Duration(count))
}
