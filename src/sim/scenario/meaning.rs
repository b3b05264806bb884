//! Interprets a scenario file: applies defaults and validates the result.

use std::string::{String, ToString};
use std::vec::Vec;
use std::{format, vec};

use super::checked::{Checked, MINUTE, between, refuse, value, within, word};
use super::edition::Edition;
use super::faults::{Stage, adversary, rates, swarm};
use super::file::{self, File};
use super::limits;
use super::place::Spanned;
use super::text::As;
use super::{CLUSTER, Entropy, Recorded, Regression, Scenario};
use crate::base::id::{Address, ClusterId, NodeId, Zone};
use crate::base::limits::N_MAX;
use crate::base::name::Name;
use crate::base::rng::Ppm;
use crate::base::site::Site;
use crate::base::time::{Duration, Instant};
use crate::file::Problem;
use crate::member::gossip::Join;
use crate::node::config::{Config, ConfigError};
use crate::node::consistency::Options;
use crate::ring::strong::StrongPrefixes;
use crate::sim::scenario::ScenarioName;
use crate::sim::scenario::heal::HealPlan;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::clock::{ClockPlan, DRIFT_MAX};
use crate::sim::world::fault::{Action, Fault};
use crate::sim::world::host::{DiskPlan, HOSTS_MAX};
use crate::sim::world::link_sets::links_of;
use crate::sim::world::network::{LinkFault, NetworkPlan, Shape};
use crate::sim::world::workload::plan::{ClientPlan, Pace};

const HEAL_EVERY: Duration = Duration::from_secs(20);
const OFFSET_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Returns the scenario that the file describes.
pub(super) fn check(file: File, name: &str) -> Checked<Scenario> {
    if file.draw.is_some_and(|draw| draw != super::file::Draw::Any(false)) {
        let message = "a file with draw = true describes a different scenario for each seed".into();
        return Err(Problem {
            message,
            span: None,
            allowed: Some("generate the scenario for a specific seed first".into()),
        });
    }
    let (nodes, founders) = nodes(&file)?;
    let duration = value(&file.run.duration);
    if duration == Duration::ZERO || duration > MINUTE.saturating_mul(24 * 60) {
        return refuse(
            file.run.duration.span(),
            format!("a run cannot last {duration}"),
            "more than 0s, at most 24h",
        );
    }
    let (casualties, edition) = (file.run.casualties.as_ref(), Edition::of(file.edition.as_ref())?);
    let dying = casualties.iter().flat_map(|it| &it.nodes);
    let scenario = Scenario {
        founders,
        name: ScenarioName(file.name.unwrap_or_else(|| name.into())),
        duration: casualties.and_then(|it| it.at).map_or(duration, |at| at.0.clamp(Duration(1), duration)),
        casualties: dying.map(|name| Stage { nodes: &nodes, duration }.node(name)).collect::<Checked<_>>()?,
        settle: file.run.settle.map_or(MINUTE, |settle| settle.0),
        events_max: file.run.events_max.unwrap_or(1_000_000_000),
        heal: HealPlan { every: file.run.heal_every.map_or(HEAL_EVERY, |every| every.0) },
        list_every: file.run.list_every.map(|every| every.0).filter(|&every| every > Duration::ZERO),
        rehearse: file.run.rehearse.map_or(Ppm::NEVER, |share| share.0),
        transcripts: file.run.transcripts.unwrap_or(false),
        epilogue: file.run.epilogue.unwrap_or(0),
        network: network(&file.network)?,
        addressing: file.cluster.addresses,
        random_ids: file.cluster.random_ids,
        disk: disk(&file.disk)?,
        timing: super::timing::check(file.run.timing.as_deref(), &Stage { nodes: &nodes, duration })?,
        entropy: Entropy(file.run.entropy.map(|entropy| entropy.0.0)),
        step: file.cluster.step.as_ref().map(step).transpose()?,
        clocks: clocks(&file.clocks)?,
        clients: paced(super::clients::check(&file.clients, &Stage { nodes: &nodes, duration })?, edition),
        faults: {
            let mut faults = Stage { nodes: &nodes, duration }.faults(file.fault)?;
            faults.extend(link_faults(&file.network, nodes.len())?);
            faults
        },
        rates: rates(&file.rates, &Stage { nodes: &nodes, duration })?,
        swarm: swarm(&file.swarm)?,
        adversary: file.adversary.as_ref().map(adversary).transpose()?,
        unrestricted: file.run.unrestricted,
        edition,
        expect: super::expect::check(file.expect, &Stage { nodes: &nodes, duration })?,
        regression: file.regression.map(regression).transpose()?,
        nodes,
    };
    if let Some(first) = casualties.and_then(|it| it.nodes.first())
        && !scenario.expect.outlasts_casualties()
    {
        let message = "a run with casualties cannot check all of these expectations".into();
        return refuse(first.span(), message, "cleanup, facts, at_least and idle in [expect]");
    }
    Ok(scenario)
}

fn paced(mut plans: Vec<ClientPlan>, edition: Edition) -> Vec<ClientPlan> {
    for plan in &mut plans {
        if let Pace::Open { catches_up, .. } = &mut plan.pace {
            *catches_up = edition >= Edition::Second;
        }
    }
    plans
}

fn nodes(file: &File) -> Checked<(Vec<Config>, usize)> {
    let cluster = &file.cluster;
    let count = within("nodes", &Some(cluster.nodes.clone()), 0, 1, HOSTS_MAX)?;
    let regular = count - within("spares", &cluster.spares, 0, 0, count - 1)?;
    let founders = within("founders", &cluster.founders, regular, 1, regular)?;
    let n_max = N_MAX.min(u8::try_from(count).unwrap_or(N_MAX));
    let n = within("n", &cluster.n, n_max.min(3), 1, n_max)?;
    let zones = list("zones", &cluster.zones, count)?.unwrap_or_else(|| vec!["zone".into(); count.into()]);
    let hosts = list("hosts", &cluster.hosts, count)?;
    let capacities = list("capacities", &cluster.capacities, count)?.unwrap_or_else(|| vec![1; count.into()]);
    let join = join(&cluster.join, regular < count)?;
    let address = |number: u16| Address(format!("n{number}").into());
    let defaults = limits::Chosen::new();
    let config = |number: u16| -> Checked<Config> {
        let index = usize::from(number) - 1;
        let mut config = Config::new(ClusterId::of_name(CLUSTER), address(number));
        config.node = Some(NodeId(number.into()));
        config.site.zone = Zone(zones[index].as_str().into());
        config.site.host = hosts.as_ref().map(|hosts| hosts[index].as_str().into());
        config.capacity = capacities[index];
        config.seeds = (1..=count.min(3)).map(address).collect();
        config.join = if number > regular { Join::Spare } else { join };
        config.n = n;
        let strong = cluster.strong.iter().flat_map(Spanned::get_ref);
        config.strong = StrongPrefixes::new(strong.map(|prefix| Name::from(prefix.as_str())));
        let asked = &mut config.consistency;
        if let Some(spanned) = &cluster.consistency {
            *asked = Options::of(word(spanned)?).resolve(asked);
        }
        asked.r = cluster.r.as_ref().map_or(asked.r, value);
        asked.w = cluster.w.as_ref().map_or(asked.w, value);
        asked.sloppy = cluster.sloppy.unwrap_or(asked.sloppy);
        asked.timeout = cluster.request_timeout.as_ref().map_or(asked.timeout, value);
        let set = |to: &mut Duration, from: &Option<Spanned<As<Duration>>>| {
            *to = from.as_ref().map_or(*to, value);
        };
        set(&mut config.gossip_every, &cluster.gossip_every);
        set(&mut config.suspect_after, &cluster.suspect_after);
        set(&mut config.exchange_every, &cluster.exchange_every);
        set(&mut config.scrub_every, &cluster.scrub_every);
        set(&mut config.sweep_every, &cluster.sweep_every);
        set(&mut config.hint_age_max, &cluster.hint_age_max);
        set(&mut config.grow_after, &cluster.grow_after);
        set(&mut config.shrink_after, &cluster.shrink_after);
        let is_exempt = cluster.mixed_limits && number.is_multiple_of(2);
        limits::set(&mut config, if is_exempt { &defaults } else { &file.limits }, &file.storage)?;
        config.validate().map_err(|error| misfit(cluster, error))?;
        Ok(config)
    };
    let mut nodes = (1..=count).map(config).collect::<Checked<Vec<_>>>()?;
    let machines = Site::count_hosts(nodes.iter().take(founders.into()).map(|node| &node.site));
    nodes.iter_mut().for_each(|node| node.founders = machines as u16);
    Ok((nodes, founders.into()))
}

/// Returns the join mode of the nodes that are not spares.
fn join(join: &Option<Spanned<String>>, has_spares: bool) -> Checked<Join> {
    let Some(spanned) = join else { return Ok(Join::Auto) };
    match spanned.get_ref().as_str() {
        "auto" => Ok(Join::Auto),
        "manual" if has_spares => refuse(spanned.span(), "spares rely on automatic joins".into(), "auto"),
        "manual" => Ok(Join::Manual),
        other => refuse(spanned.span(), format!("unknown join mode {other}"), "auto, manual"),
    }
}

/// Returns the error for a setting that the core rejects. The error points to the setting's position in the file.
fn misfit(cluster: &file::Cluster, error: ConfigError) -> Problem {
    let span = |name| match name {
        "r" => cluster.r.as_ref().map(Spanned::span),
        "w" => cluster.w.as_ref().map(Spanned::span),
        "strong" => cluster.strong.as_ref().map(Spanned::span),
        "timeout" => cluster.request_timeout.as_ref().map(Spanned::span),
        "gossip_every" => cluster.gossip_every.as_ref().map(Spanned::span),
        // If the file does not set `suspect_after`, the error is attributed to `gossip_every`.
        "suspect_after" => {
            cluster.suspect_after.as_ref().or(cluster.gossip_every.as_ref()).map(Spanned::span)
        }
        "exchange_every" => cluster.exchange_every.as_ref().map(Spanned::span),
        "scrub_every" => cluster.scrub_every.as_ref().map(Spanned::span),
        "sweep_every" => cluster.sweep_every.as_ref().map(Spanned::span),
        "host" => cluster.hosts.as_ref().map(Spanned::span),
        _ => cluster.zones.as_ref().map(Spanned::span),
    };
    let ConfigError { field, message, allowed } = error;
    let span = span(field).unwrap_or_else(|| cluster.nodes.span());
    Problem::at(span, message, allowed)
}

fn list<T: Clone>(name: &str, list: &Option<Spanned<Vec<T>>>, count: u16) -> Checked<Option<Vec<T>>> {
    let Some(spanned) = list else { return Ok(None) };
    let len = spanned.get_ref().len();
    if len != usize::from(count) {
        let message = format!("wrong number of entries in {name}: expected {count}, found {len}");
        return refuse(spanned.span(), message, "one entry per node");
    }
    Ok(Some(spanned.get_ref().clone()))
}

fn network(network: &file::Network) -> Checked<NetworkPlan> {
    let default = (Duration::from_micros(200), Duration::from_millis(2));
    let (latency_min, latency_max) = between("latency", &network.latency, default)?;
    Ok(NetworkPlan {
        latency_min,
        latency_max,
        shape: shape(&network.shape)?,
        tail: network.tail.map_or(Ppm(1_000), |tail| tail.0),
        loss: network.loss.map_or(Ppm::NEVER, |loss| loss.0),
        duplication: network.duplication.map_or(Ppm::NEVER, |duplication| duplication.0),
    })
}

/// Returns the faults that implement the corruption, reordering and bandwidth limit configured in `[network]`. These
/// faults affect all links throughout the run.
fn link_faults(network: &file::Network, nodes: usize) -> Checked<Vec<Fault>> {
    let all: Vec<usize> = (0..nodes).collect();
    let mut faults = Vec::new();
    let mut add = |what: LinkFault| {
        let (links, ends) = (links_of(&all, &all), "all".to_string());
        let action = Action::Link { links, ends, only: Vec::new(), what };
        faults.push(Fault { at: Instant::ZERO, lasts: None, action, drawn: false, aim: None });
    };
    if let Some(As(share)) = network.corruption.filter(|share| share.0 > Ppm::NEVER) {
        add(LinkFault::Corruption(share));
    }
    if let Some(reordering) =
        network.reordering.filter(|it| it.share.0 > Ppm::NEVER && it.by.0 > Duration::ZERO)
    {
        add(LinkFault::Reordering { share: reordering.share.0, by: reordering.by.0 });
    }
    if network.bytes_per_second.is_some() {
        let bytes = within("bytes_per_second", &network.bytes_per_second, 0, 1, u64::MAX >> 1)?;
        add(LinkFault::Bandwidth(bytes));
    }
    Ok(faults)
}

fn shape(shape: &Option<Spanned<String>>) -> Checked<Shape> {
    let Some(spanned) = shape else { return Ok(Shape::default()) };
    let found = Shape::ALL.into_iter().find(|shape| shape.name() == spanned.get_ref());
    let wrong = || format!("unknown shape {}", spanned.get_ref());
    let allowed = || Shape::ALL.map(Shape::name).join(", ");
    found.map_or_else(|| refuse(spanned.span(), wrong(), allowed()), Ok)
}

fn step(spanned: &Spanned<As<Duration>>) -> Checked<Duration> {
    let step = value(spanned);
    if step == Duration::ZERO || step > Duration::from_millis(100) {
        return refuse(spanned.span(), format!("step = {step} is not valid"), "more than 0s, at most 100ms");
    }
    Ok(step)
}

fn disk(disk: &file::Disk) -> Checked<DiskPlan> {
    let default = (Duration::from_micros(100), Duration::from_micros(400));
    let (sync_min, sync_max) = between("sync", &disk.sync, default)?;
    let bytes = disk.bytes.is_some().then(|| within("bytes", &disk.bytes, 0, 1, 1 << 40)).transpose()?;
    let slow = disk.slow.map_or(Ppm(5_000), |slow| slow.0);
    Ok(DiskPlan { sync_min, sync_max, slow, bytes, is_cold: disk.cold.unwrap_or(false) })
}

fn clocks(clocks: &file::Clocks) -> Checked<ClockPlan> {
    let offset = clocks.offset.as_ref().map_or(Duration::from_millis(250), value);
    if let Some(spanned) = clocks.offset.as_ref().filter(|_| offset > OFFSET_MAX) {
        return refuse(spanned.span(), format!("offset = {offset} is not valid"), "at most 365d");
    }
    Ok(ClockPlan { offset, drift: within("drift_ppm", &clocks.drift_ppm, 100, 0, DRIFT_MAX)? })
}

fn regression(table: file::Regression) -> Checked<Regression> {
    let Some(verdict) = Verdict::parse(table.verdict.get_ref()) else {
        let allowed = Verdict::ALL.map(|verdict| verdict.name().to_string()).join(", ");
        return refuse(table.verdict.span(), format!("unknown verdict {}", table.verdict.get_ref()), allowed);
    };
    Ok(Regression {
        seed: table.seed,
        verdict,
        trace_hash: table.trace_hash.map(|hash| hash.0.0),
        state_hash: table.state_hash.map(|hash| hash.0.0),
        recorded: table.recorded.map(|table| {
            let file::Recorded { events, ok, rejected, unknown, failed } = table;
            Recorded { events, ok, rejected, unknown, failed }
        }),
        story: table.story,
    })
}
