//! The `[expect]` table in a scenario file.

use std::collections::BTreeMap;
use std::format;
use std::string::String;
use std::vec::Vec;

use schemars::JsonSchema;
use serde::Deserialize;

use super::checked::{Checked, refuse, within};
use super::faults::{self, Stage};
use super::place::Spanned;
use super::text::As;
use crate::base::rng::Ppm;
use crate::base::time::{Duration, Instant};
use crate::node::fact::Fact;
use crate::sim::scenario::expectation::{self, Availability, Expect, Unhashed};
use crate::sim::scenario::guarantee::Guarantee;
use crate::sim::world::operation::Kind;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct File {
    facts: Vec<Spanned<String>>,
    never: Vec<Spanned<String>>,
    at_most: BTreeMap<Spanned<String>, u64>,
    at_least: BTreeMap<Spanned<String>, u64>,
    by: BTreeMap<Spanned<String>, As<Duration>>,
    layouts: usize,
    during_change: Vec<Spanned<String>>,
    overhead: Option<As<Ppm>>,
    slowdown: Option<As<Ppm>>,
    latency_during_change: Option<Limits<As<Duration>>>,
    growth: Option<As<Ppm>>,
    clock_entries: Option<usize>,
    cleanup: Option<As<Duration>>,
    news_rounds: Option<Spanned<u32>>,
    holds: Vec<Spanned<String>>,
    breaks: Vec<Spanned<String>>,
    availability: Option<As<Ppm>>,
    failures: Option<Spanned<u64>>,
    served: Option<Served>,
    endurance: Option<As<Duration>>,
    last_read: BTreeMap<String, Vec<String>>,
    sloppy_sequence: bool,
    throughput: Option<As<Ppm>>,
    latency: BTreeMap<Spanned<String>, Limits<As<Duration>>>,
    staleness: Staleness,
    gossip_bytes: Option<u64>,
    state_bytes: Option<u64>,
    same_placement: bool,
    idle: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Served {
    from: As<Duration>,
    nodes: Option<Spanned<Vec<Spanned<String>>>>,
}

impl Served {
    fn check(self, stage: &Stage) -> Checked<expectation::Served> {
        Ok(expectation::Served { from: Instant::ZERO + self.from.0, hosts: stage.nodes_or_all(&self.nodes)? })
    }
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct Staleness {
    versions: Limits<u64>,
    time: Limits<As<Duration>>,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Limits<T> {
    p50: Option<T>,
    p90: Option<T>,
    p99: Option<T>,
    p999: Option<T>,
    max: Option<T>,
    except: Option<u64>,
}

impl<T> Default for Limits<T> {
    fn default() -> Limits<T> {
        Limits { p50: None, p90: None, p99: None, p999: None, max: None, except: None }
    }
}

impl<T> Limits<T> {
    fn mean(self, number: impl Fn(T) -> u64) -> expectation::Limits {
        let Limits { p50, p90, p99, p999, max, except } = self;
        let [p50, p90, p99, p999, max] = [p50, p90, p99, p999, max].map(|limit| limit.map(&number));
        expectation::Limits { p50, p90, p99, p999, max, except: Unhashed(except.unwrap_or(0)) }
    }
}

/// Validates the `[expect]` table and converts it to an [`Expect`].
pub(super) fn check(file: File, stage: &Stage) -> Checked<Expect> {
    let holds = file.holds.iter().map(guarantee).collect::<Checked<Vec<Guarantee>>>()?;
    let breaks = file.breaks.iter().map(guarantee).collect::<Checked<Vec<Guarantee>>>()?;
    if let Some(both) =
        file.breaks.iter().find(|name| file.holds.iter().any(|held| held.get_ref() == name.get_ref()))
    {
        let message = format!("{} cannot both hold and be broken", both.get_ref());
        return refuse(both.span(), message, "each guarantee in only one of the two lists");
    }
    let never = file.never.iter().map(fact).collect::<Checked<Vec<Fact>>>()?;
    let facts = file.facts.iter().map(fact).collect::<Checked<Vec<Fact>>>()?;
    if let Some(both) = file.never.iter().zip(&never).find(|(_, fact)| facts.contains(fact)) {
        let message = format!("{} cannot be both required and forbidden", both.0.get_ref());
        return refuse(both.0.span(), message, "each fact in only one of the two lists");
    }
    let is_exceeded = |&(name, least): &(&Spanned<String>, &u64)| {
        file.at_most.iter().any(|(other, most)| other.get_ref() == name.get_ref() && most < least)
    };
    if let Some((name, _)) = file.at_least.iter().find(is_exceeded) {
        let message = format!("at_least is higher than at_most for {}", name.get_ref());
        return refuse(name.span(), message, "a count up to the one in at_most");
    }
    let availability = match (file.availability, &file.failures) {
        (Some(_), Some(most)) => {
            let message = "availability and failures cannot both be set".into();
            return refuse(most.span(), message, "only one of the two");
        }
        (Some(least), None) => Some(Availability::Share(least.0)),
        (None, most) => most.as_ref().map(|most| Availability::Failures(*most.get_ref())),
    };
    let nanos = |As(span): As<Duration>| span.0;
    let rounds = &file.news_rounds;
    let news_rounds = rounds.is_some().then(|| within("news_rounds", rounds, 1, 1, 1000)).transpose()?;
    Ok(Expect {
        news_rounds,
        facts,
        never,
        at_most: counts(&file.at_most)?,
        at_least: counts(&file.at_least)?,
        by: file.by.iter().map(|(name, at)| Ok((fact(name)?, at.0))).collect::<Checked<_>>()?,
        layouts: file.layouts,
        during_change: file.during_change.iter().map(faults::any_kind).collect::<Checked<_>>()?,
        overhead: file.overhead.map(|share| share.0),
        slowdown: file.slowdown.map(|share| share.0),
        latency_during_change: Unhashed(file.latency_during_change.map(|limits| limits.mean(nanos))),
        growth: file.growth.map(|share| share.0),
        clock_entries: file.clock_entries,
        cleanup: file.cleanup.map(|span| span.0),
        holds,
        breaks,
        availability,
        served: file.served.map(|served| served.check(stage)).transpose()?,
        endurance: file.endurance.map(|span| span.0),
        last_read: file.last_read.into_iter().collect(),
        sloppy_sequence: Unhashed(file.sloppy_sequence),
        throughput: file.throughput.map(|share| share.0),
        latency: file
            .latency
            .iter()
            .map(|(name, limits)| Ok((kind(name)?, limits.mean(nanos))))
            .collect::<Checked<Vec<(Kind, expectation::Limits)>>>()?,
        stale_versions: file.staleness.versions.mean(|count| count),
        stale_time: file.staleness.time.mean(nanos),
        gossip_bytes: file.gossip_bytes,
        state_bytes: file.state_bytes,
        same_placement: file.same_placement,
        idle: file.idle,
    })
}

fn counts(facts: &BTreeMap<Spanned<String>, u64>) -> Checked<Vec<(Fact, u64)>> {
    facts.iter().map(|(name, count)| Ok((fact(name)?, *count))).collect()
}

fn fact(name: &Spanned<String>) -> Checked<Fact> {
    named("fact", name, Fact::ALL.iter().copied(), Fact::name)
}

fn guarantee(name: &Spanned<String>) -> Checked<Guarantee> {
    named("guarantee", name, Guarantee::ALL.into_iter(), Guarantee::name)
}

pub(super) fn kind(name: &Spanned<String>) -> Checked<Kind> {
    named("operation", name, Kind::ALL.into_iter(), Kind::name)
}

/// Returns the element of `all` with the given name.
fn named<T: Copy>(
    what: &str,
    name: &Spanned<String>,
    all: impl Iterator<Item = T> + Clone,
    name_of: fn(T) -> &'static str,
) -> Checked<T> {
    let found = all.clone().find(|one| name_of(*one) == name.get_ref());
    let allowed = || all.map(name_of).collect::<Vec<&str>>().join(", ");
    found.map_or_else(|| refuse(name.span(), format!("unknown {what} {}", name.get_ref()), allowed()), Ok)
}
