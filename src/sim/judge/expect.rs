//! Checks a run against its scenario's expectations.
//!
//! A scenario's expectations consist of *promises* and *demonstrations*. There are three kinds of promise: limits on
//! availability, throughput, latency, staleness and the cost of layout changes; guarantees that must hold; and limits
//! on how often and how late a fact may occur. Demonstrations are facts that must occur and guarantees that must be
//! broken. A broken promise yields a `safety` verdict, and a missing demonstration yields `vacuous`.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::id::ClusterId;
use crate::base::rng::Ppm;
use crate::base::sorted::{OrderBy, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::node::fact::Fact;
use crate::node::request::Rejection;
use crate::sim::judge::changes::{Changes, Traffic};
use crate::sim::judge::check::finding::{Check, Finding, Findings, NOT_MEASURED};
use crate::sim::judge::check::guarantee;
use crate::sim::judge::check::judgement::Held;
use crate::sim::judge::figures::Figures;
use crate::sim::report::stats::{self, SlowestSecond};
use crate::sim::report::story;
use crate::sim::scenario::expectation::{Availability, Expect, Limits, Served};
use crate::sim::scenario::guarantee::Guarantee;
use crate::sim::world::Excess;
use crate::sim::world::operation::{Class, End, Operation};

fn nanos(nanos: u64) -> String {
    Duration(nanos).to_string()
}

fn last_read(expect: &Expect, history: &[Operation]) -> Check {
    let mut findings = Findings::default();
    let mut unread = Vec::new();
    for (key, wanted) in &expect.last_read {
        let Some(read) = history.iter().rfind(|one| !one.is_write() && *one.key == *key.as_bytes()) else {
            unread.push(key);
            continue;
        };
        let wanted_bytes: SortedSet<&[u8]> = wanted.iter().map(String::as_bytes).collect();
        let is_right = match &read.result {
            End::Found { values, .. } => wanted_bytes == values.iter().map(|value| &**value).collect(),
            _ => false,
        };
        if !is_right {
            let text = format!("{read} did not return {wanted:?}: {}", story::result(&read.result));
            findings.add(|| Finding::new("other-values", text).by(read));
        }
    }
    // A wrong read comes first, because reports and searches follow the first finding.
    for key in unread {
        findings.add(|| Finding::new(NOT_MEASURED, format!("no client read {key}")));
    }
    findings.conclude("last-read", format!("{} keys, each with the expected values", expect.last_read.len()))
}

/// Checks the promises that can be judged from the history of clients that were active until `stop`.
pub fn promises(expect: &Expect, cluster: ClusterId, history: &[Operation], stop: Instant) -> Vec<Check> {
    let mut checks = Vec::new();
    if let Some(limit) = expect.availability {
        checks.push(available(limit, history));
    }
    checks.extend(expect.served.as_ref().map(|wanted| served(wanted, history)));
    checks.extend((!expect.last_read.is_empty()).then(|| last_read(expect, history)));
    checks.extend(expect.throughput.map(|least| throughput(least, history, stop)));
    if !expect.latency.is_empty() {
        let mut findings = Findings::default();
        for (kind, limits) in &expect.latency {
            let figures = Figures::latencies(history.iter().filter(|one| one.kind == *kind));
            figures.hold(limits, &format!("{} latency", kind.name()), nanos, &mut findings);
        }
        checks.push(findings.conclude("latency", "all within the limits".into()));
    }
    if expect.stale_versions != Limits::default() || expect.stale_time != Limits::default() {
        let ([versions, time], mut findings) = (Figures::staleness(cluster, history), Findings::default());
        versions.hold(
            &expect.stale_versions,
            "staleness in versions",
            |count| count.to_string(),
            &mut findings,
        );
        time.hold(&expect.stale_time, "staleness in time", nanos, &mut findings);
        checks.push(findings.conclude("staleness", format!("{} reads as fresh as expected", time.count())));
    }
    let has_reads = history.iter().any(|operation| matches!(operation.result, End::Found { .. }));
    checks.extend(expect.holds.iter().map(|&guarantee| {
        let mut judged = guarantee::judge(guarantee, cluster, history);
        if judged.held == Held::Holds && !has_reads && !expect.idle {
            let mut findings = Findings::default();
            findings.add(|| Finding::new(NOT_MEASURED, "no read succeeded".into()));
            return findings.conclude(guarantee.name(), String::new());
        }
        if judged.held == Held::Undecided {
            judged.check.findings.iter_mut().for_each(|finding| finding.kind = NOT_MEASURED);
        }
        let detail = format!("{}: {}", judged.held, judged.check.detail);
        Check { ok: judged.held == Held::Holds, detail, ..judged.check }
    }));
    checks
}

/// Checks the limits on the cost of layout changes.
pub fn costs(expect: &Expect, changes: &Changes, history: &[Operation]) -> Vec<Check> {
    let overhead = expect.overhead.map(|most| overhead(&changes.traffic, most));
    let slowdown = expect.slowdown.map(|most| {
        let found = p99s(changes, history).map(|(during, usual)| {
            (during, usual, format!("p99 is {} during changes, usually {}", nanos(during), nanos(usual)))
        });
        above("slowdown", found, most)
    });
    let latency = expect.latency_during_change.0.map(|limits| {
        let mut findings = Findings::default();
        Figures::during(changes, history).hold(&limits, "latency during changes", nanos, &mut findings);
        findings.conclude("slowdown", "the latency during changes is within the limits".into())
    });
    overhead.into_iter().chain(slowdown).chain(latency).collect()
}

/// Returns the p99 latency during layout changes, and that of the same clients at other times.
pub fn p99s(changes: &Changes, history: &[Operation]) -> Option<(u64, u64)> {
    // Clients that only filled the cluster beforehand would distort the comparison.
    let active = history.iter().filter(|operation| changes.covers(operation.start));
    let clients: SortedSet<u32> = active.map(|operation| operation.client).collect();
    let p99 = |is_changing: bool| {
        let operations = history.iter().filter(|operation| changes.covers(operation.start) == is_changing);
        Some(stats::latency(operations.filter(|operation| clients.contains(&operation.client)))?.p99)
    };
    p99(true).zip(p99(false))
}

/// Checks the change or rebuild that sent the most needless data, relative to the data in the fetched slots.
fn overhead(traffic: &[Traffic], most: Ppm) -> Check {
    let measured = traffic.iter().filter(|it| it.held > 0);
    let each = measured.clone().map(|it| format!("{} for {}", it.sent, it.held - it.kept));
    let text = format!("bytes sent for bytes gained: {}", each.collect::<Vec<_>>().join(", "));
    let worst = measured.max_by_key(|it| u128::from(it.sent + it.kept) * 1_000_000 / u128::from(it.held));
    above("overhead", worst.map(|it| (it.sent + it.kept, it.held, text)), most)
}

/// Checks that a figure is at most `most` above its baseline. `found` holds both, followed by their description.
fn above(name: &'static str, found: Option<(u64, u64, String)>, most: Ppm) -> Check {
    let mut findings = Findings::default();
    match &found {
        None => findings.add(|| Finding::new(NOT_MEASURED, format!("no {name} was measured"))),
        Some((figure, baseline, text)) if exceeds(*figure, *baseline, most) => {
            findings.add(|| Finding::new("above-limit", format!("{text}: more than {most} of {name}")));
        }
        Some(_) => {}
    }
    findings.conclude(name, found.map_or_default(|(_, _, text)| text))
}

/// Returns whether `figure` is more than the share `by` above `baseline`.
pub fn exceeds(figure: u64, baseline: u64, by: Ppm) -> bool {
    u128::from(figure.saturating_sub(baseline)) * 1_000_000 > u128::from(baseline) * u128::from(by.0)
}

/// Checks that no fact occurred more often than the scenario allows. Returns `None` if the scenario sets no such
/// limits.
pub fn absent(
    expect: &Expect,
    facts: impl Iterator<Item = (Fact, u64)>,
    excesses: &[Excess],
) -> Option<Check> {
    let limited: Vec<_> =
        facts.filter_map(|(fact, count)| Some((fact, count, expect.limit(fact)?))).collect();
    let mut findings = Findings::default();
    let mut exceeded: Vec<_> = limited.iter().filter(|(_, count, most)| count > most).collect();
    exceeded.order_by_key(|limit| excesses.iter().position(|excess| excess.fact == limit.0));
    for (fact, count, most) in exceeded {
        let text = format!("the count of {} is {count}, above the limit of {most}", fact.name());
        findings.add(|| match excesses.iter().find(|excess| excess.fact == *fact) {
            Some(excess) => Finding::new("reached", text).on_host(excess.host).at(excess.at),
            None => Finding::new("reached", text),
        });
    }
    let found: Vec<String> =
        limited.iter().map(|(fact, count, _)| format!("{} {count}", fact.name())).collect();
    let looked_at = format!("no more often than expected: {}", found.join(", "));
    (!limited.is_empty()).then(|| findings.conclude("never", looked_at))
}

/// Checks that facts occurred in time. `first` returns the time of a fact's first occurrence. Returns `None` if the
/// scenario sets no deadlines.
pub fn deadlines(expect: &Expect, first: impl Fn(Fact) -> Option<Instant>) -> Option<Check> {
    let (mut findings, mut found) = (Findings::default(), Vec::new());
    for &(fact, span) in &expect.by {
        let (name, deadline) = (fact.name(), Instant::ZERO + span);
        match first(fact).filter(|&at| at <= deadline) {
            Some(at) => found.push(format!("{name} at {at}")),
            None => findings
                .add(|| Finding::new("missed", format!("{name} did not occur by {deadline}")).at(deadline)),
        }
    }
    (!expect.by.is_empty()).then(|| findings.conclude("deadline", found.join(", ")))
}

/// Checks that the history violates the guarantees that the scenario expects to be broken.
pub fn demonstrations(expect: &Expect, cluster: ClusterId, history: &[Operation]) -> Vec<Check> {
    let check = |&guarantee: &Guarantee| {
        let judged = guarantee::judge(guarantee, cluster, history);
        let ok = judged.held == Held::Broken;
        let word = if ok { "broken, as expected" } else { "expected to be broken, but was not" };
        Check { ok, ..Check::passed(guarantee.name(), format!("{word}: {}", judged.check.detail)) }
    };
    expect.breaks.iter().map(check).collect()
}

fn available(limit: Availability, history: &[Operation]) -> Check {
    let mut findings = Findings::default();
    let ok = history.iter().filter(|operation| operation.class() == Class::Ok).count() as u64;
    let all = history.len() as u64;
    let least = match limit {
        Availability::Share(least) => least.to_string(),
        Availability::Failures(most) => all.saturating_sub(most).to_string(),
    };
    if all == 0 {
        findings.add(|| Finding::new(NOT_MEASURED, "there were no operations".into()));
    } else if all - ok > limit.failures_max(all) {
        let failed = history.iter().find(|operation| operation.class() != Class::Ok).expect("some failed");
        let why: Vec<String> = stats::failures(history)
            .into_iter()
            .take(2)
            .map(|(why, count)| format!("{count} {why}"))
            .collect();
        let text = format!("{ok} of {all} operations succeeded, less than {least} ({})", why.join(", "));
        findings.add(|| Finding::new("too-low", text).by(failed));
    }
    findings
        .conclude("availability", format!("{ok} of {all} operations succeeded, at least {least} expected"))
}

fn served(Served { from, hosts }: &Served, history: &[Operation]) -> Check {
    let mut findings = Findings::default();
    let covered = history.iter().filter(|one| one.start >= *from && hosts.contains(&(one.node as usize - 1)));
    if covered.clone().next().is_none() {
        findings
            .add(|| Finding::new(NOT_MEASURED, format!("no operation reached these nodes from {from} on")));
    }
    for operation in covered.clone().filter(|one| !is_served(&one.result)) {
        let text = || format!("{operation} was not served: {}", story::result(&operation.result));
        findings.add(|| Finding::new("unserved", text()).by(operation));
    }
    findings.conclude("served", format!("all {} operations from {from} on were served", covered.count()))
}

/// Returns whether the operation succeeded or was rejected because of what its key holds. A healthy cluster would
/// reject such an operation too.
pub fn is_served(result: &End) -> bool {
    use Rejection::{Changed, Large, Overflow, Siblings, Type};
    result.class() == Class::Ok
        || matches!(
            result,
            End::Rejected(Some(Changed | Large { .. } | Overflow | Siblings { .. } | Type { .. }))
        )
}

fn throughput(least: Ppm, history: &[Operation], stop: Instant) -> Check {
    let mut findings = Findings::default();
    let Some(slowest) = stats::slowest_second(history, stop).filter(|slowest| slowest.usual > 0) else {
        let text =
            "there is no usual throughput: operations must succeed in most of two or more full seconds";
        findings.add(|| Finding::new(NOT_MEASURED, text.into()));
        return findings.conclude("throughput", String::new());
    };
    let SlowestSecond { from, succeeded, usual } = slowest;
    let found =
        format!("{succeeded} operations succeeded in the second starting at {from} (usually {usual})");
    if u128::from(succeeded) * 1_000_000 < u128::from(usual) * u128::from(least.0) {
        findings.add(|| {
            Finding::new("too-low", format!("{found}: less than {least}")).at(from + Duration::from_secs(1))
        });
    }
    findings.conclude("throughput", found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::world::operation::{End, Kind};

    /// Returns a history of 100 writes and 100 reads. One read takes 900 ns, and all other operations take 5 ns. One
    /// read misses a write, and another is rejected.
    fn history() -> Vec<Operation> {
        let mut sample = Sample::default();
        let mut behind = sample.held.clone();
        for number in 0..100 {
            sample.write(Kind::Put, None);
            let now = sample.held.clone();
            if number == 50 {
                sample.held = behind;
            }
            sample.read();
            sample.held = now.clone();
            behind = now;
        }
        let last = sample.history.last_mut().expect("200 operations");
        last.end = Some(Instant(last.start.0 + 900));
        sample.history[7].result = End::Rejected(None);
        sample.history
    }

    fn failed(expect: Expect) -> Vec<String> {
        let history = history();
        let kept = promises(&expect, CLUSTER, &history, Instant(u64::MAX));
        let shown = demonstrations(&expect, CLUSTER, &history);
        assert!(!kept.is_empty() || !shown.is_empty(), "nothing was checked");
        let all = kept.into_iter().chain(shown);
        all.filter(|check| !check.ok).map(|check| format!("{}: {}", check.name, check.detail)).collect()
    }

    #[test]
    fn a_cheap_change_does_not_make_up_for_a_wasteful_one() {
        let is_ok = |sent, kept| {
            let cheap = Traffic { sent: 1_000, held: 1_000, kept: 0 };
            overhead(&[cheap, Traffic { sent, held: 100, kept }, cheap], Ppm(100_000)).ok
        };
        assert!(is_ok(110, 0) && !is_ok(111, 0));
        assert!(is_ok(10, 100) && !is_ok(11, 100), "a node needs none of the data that it keeps");
    }

    #[test]
    fn a_forbidden_fact_that_occurs_is_reported() {
        let expect = Expect { never: [Fact::MemberDown].into(), ..Expect::default() };
        let check = |count, excesses: &[Excess]| {
            let facts = [(Fact::MemberUp, 7), (Fact::MemberDown, count)];
            absent(&expect, facts.into_iter(), excesses).expect("one fact is forbidden")
        };
        assert!(check(0, &[]).ok);
        let failed = check(2, &[Excess { fact: Fact::MemberDown, host: 0, at: Instant(5) }]);
        assert!(!failed.ok && failed.detail.contains("the count of member_down is 2"), "{failed:?}");
        assert_eq!(absent(&Expect::default(), [(Fact::MemberDown, 1)].into_iter(), &[]), None);
    }

    #[test]
    fn each_limit_passes_at_its_boundary_and_fails_just_beyond_it() {
        let limits = |p50, max| Limits { p50: Some(p50), max: Some(max), ..Limits::default() };
        let latency = |kind, max| Expect { latency: [(kind, limits(5, max))].into(), ..Expect::default() };
        let available =
            |ppm| Expect { availability: Some(Availability::Share(Ppm(ppm))), ..Expect::default() };
        let failures =
            |most| Expect { availability: Some(Availability::Failures(most)), ..Expect::default() };
        let versions = |max| Expect { stale_versions: limits(0, max), ..Expect::default() };
        let time = |max| Expect { stale_time: limits(0, max), ..Expect::default() };
        for (good, bad, told) in [
            (
                available(995_000),
                available(995_001),
                "succeeded, less than 99.5001% (1 rejected: connection refused)",
            ),
            (failures(1), failures(0), "199 of 200 operations succeeded, less than 200"),
            (latency(Kind::Get, 900), latency(Kind::Get, 899), "max is 900ns, above 899ns"),
            (latency(Kind::Put, 5), latency(Kind::Put, 4), "put latency: max is 5ns, above 4ns"),
            (latency(Kind::Put, 5), latency(Kind::Delete, 5), "no del latency was measured"),
            (versions(1), versions(0), "staleness in versions: max is 1, above 0"),
            (time(5), time(4), "staleness in time: max is 5ns, above 4ns"),
        ] {
            assert_eq!(failed(good), Vec::<String>::new());
            let told_of = failed(bad);
            assert!(told_of.len() == 1 && told_of[0].contains(told), "{told}: {told_of:?}");
        }
    }

    #[test]
    fn throughput_in_every_second_must_reach_a_fraction_of_the_median() {
        let mut sample = Sample::default();
        for (second, count) in [(0, 9), (1, 4), (2, 2), (3, 4), (4, 1)] {
            for _ in 0..count {
                sample.write(Kind::Put, None);
                let written = sample.history.last_mut().expect("just written");
                written.start = Instant(second * 1_000_000_000 + 5);
                written.end = Some(written.start);
            }
        }
        let check = |least| super::throughput(Ppm(least), &sample.history, Instant(u64::MAX));
        assert!(check(500_000).ok && !check(500_001).ok);
        let detail = "2 operations succeeded in the second starting at 2s (usually 4): less than 60%";
        assert!(check(600_000).detail.contains(detail), "{}", check(600_000).detail);
        // The last operation now waits until the clients stop.
        sample.history.last_mut().expect("there are operations").end = None;
        let finding = |seconds: u64| {
            let check = super::throughput(Ppm(1), &sample.history, Instant(seconds * 1_000_000_000));
            check.findings.first().map(|finding| finding.kind)
        };
        assert_eq!(
            [1, 5, 6, 60].map(finding),
            [Some(NOT_MEASURED), None, Some("too-low"), Some(NOT_MEASURED)]
        );
    }

    #[test]
    fn a_guarantee_cannot_be_reported_as_both_held_and_broken() {
        for guarantee in [Guarantee::Linearizable, Guarantee::ReadYourWrites] {
            let holds = failed(Expect { holds: [guarantee].into(), ..Expect::default() });
            let breaks = failed(Expect { breaks: [guarantee].into(), ..Expect::default() });
            assert!(breaks.is_empty() && holds.len() == 1, "{holds:?} {breaks:?}");
        }
        let guarantee = Guarantee::MonotonicWrites;
        assert_eq!(failed(Expect { holds: [guarantee].into(), ..Expect::default() }), Vec::<String>::new());
        let breaks = failed(Expect { breaks: [guarantee].into(), ..Expect::default() });
        assert!(breaks[0].contains("but was not"), "{breaks:?}");
    }

    #[test]
    fn only_the_named_nodes_must_serve_and_only_from_the_given_time() {
        let history = history();
        let failed = history.iter().find(|one| one.class() != Class::Ok).expect("one read is rejected");
        let host = failed.node as usize - 1;
        let later = Operation { start: failed.start + Duration(1), ..history[0].clone() };
        let elsewhere = Operation { node: failed.node + 1, ..later.clone() };
        let history = [failed.clone(), Operation { node: failed.node, ..later.clone() }, elsewhere];
        let passes = |from, host| served(&Served { from, hosts: [host].into() }, &history).ok;
        assert!(!passes(failed.start, host));
        assert!(passes(later.start, host) && passes(failed.start, host + 1));
        assert!(!passes(failed.start, host + 2), "an expectation that covers no operation should fail");
    }
}
