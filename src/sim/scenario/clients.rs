//! A scenario file's `[clients]` table or `[[clients]]` tables.

use core::fmt;
use core::ops::Range;
use std::borrow::Cow;
use std::format;
use std::string::{String, ToString};
use std::vec;
use std::vec::Vec;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};

use super::checked::{Checked, MINUTE, before_end, between, refuse, value, within, word};
use super::faults::Stage;
use super::operations::{self, Operation};
use super::place::Spanned;
use super::text::{As, Between, Spans};
use crate::base::id::Zone;
use crate::base::limits::VALUE_DEFAULT_MAX;
use crate::base::rng::Ppm;
use crate::base::sorted::SortedSet;
use crate::base::time::{Duration, Instant};
use crate::node::consistency::{ConfigError, Options};
use crate::quorum::tally::Level;
use crate::sim::world::workload::plan::{self, ClientPlan, Mix, Pace};
use crate::sim::world::workload::script::{Listed, Script};

const CLIENTS_MAX: u32 = 10_000;
const KEYS_MAX: u64 = 1_000_000;
const RATE_MAX: u32 = 1_000_000;
const RETRY_MAX: u32 = 10;

/// One or more client groups.
pub(super) struct Groups(Vec<Group>);

/// A file that configures no clients gets a single group with default settings.
impl Default for Groups {
    fn default() -> Groups {
        Groups(vec![Group::default()])
    }
}

/// Implemented by hand because an untagged enum would lose the values' positions in the file.
impl<'de> Deserialize<'de> for Groups {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Groups, D::Error> {
        struct Reader;

        impl<'de> Visitor<'de> for Reader {
            type Value = Groups;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a [clients] table, or several [[clients]] tables")
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Groups, A::Error> {
                Group::deserialize(MapAccessDeserializer::new(map)).map(|group| Groups(vec![group]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Groups, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list)).map(Groups)
            }
        }

        deserializer.deserialize_any(Reader)
    }
}

impl JsonSchema for Groups {
    fn schema_name() -> Cow<'static, str> {
        "Clients".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let group = generator.subschema_for::<Group>();
        json_schema!({ "anyOf": [group, { "type": "array", "items": group }] })
    }
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct Group {
    count: Option<Spanned<u32>>,
    keys: Option<Spanned<u64>>,
    choice: Option<Spanned<Choice>>,
    start: Option<Spanned<As<Duration>>>,
    stop: Option<Spanned<As<Duration>>>,
    think: Option<Spans>,
    rate: Option<Spanned<u32>>,
    tags: Option<u16>,
    value_bytes: Option<Spanned<Between<u32>>>,
    value_choice: Option<ValueChoice>,
    timeout: Option<Spanned<As<Duration>>>,
    mix: Option<Spanned<Mix>>,
    nodes: Option<Spanned<Vec<Spanned<String>>>>,
    coordinators: Option<Coordinators>,
    #[schemars(extend("enum" = ["available", "quorum"]))]
    consistency: Option<Spanned<String>>,
    r: Option<Spanned<As<Level>>>,
    w: Option<Spanned<As<Level>>>,
    pr: Option<Spanned<As<Level>>>,
    pw: Option<Spanned<As<Level>>>,
    dw: Option<Spanned<As<Level>>>,
    zones: Option<Spanned<u8>>,
    sloppy: Option<Spanned<bool>>,
    sessions: bool,
    retry: Option<Spanned<u32>>,
    operations: Option<Spanned<Vec<Operation>>>,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Choice {
    Uniform,
    Zipf,
    Sequential,
    Hot { keys: u64, share: As<Ppm> },
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum ValueChoice {
    Uniform,
    Zipf,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Coordinators {
    Any,
    Home,
    Failover,
}

/// Validates the groups and returns their plans.
pub(super) fn check(groups: &Groups, stage: &Stage) -> Checked<Vec<ClientPlan>> {
    let mut written = SortedSet::new();
    let listed = |group: &Group| {
        let plan = plan(group, stage)?;
        match &group.operations {
            None => Ok(plan),
            Some(typed) => {
                refuse_random(group, typed.span())?;
                let operations = operations::check(typed.get_ref(), stage, &mut written)?;
                Ok(follow(operations, plan, stage))
            }
        }
    };
    groups.0.iter().map(listed).collect()
}

/// Rejects random-workload settings if the group lists its operations explicitly.
fn refuse_random(group: &Group, span: Range<usize>) -> Checked<()> {
    let random = [
        ("count", group.count.is_some()),
        ("keys", group.keys.is_some()),
        ("choice", group.choice.is_some()),
        ("start", group.start.is_some()),
        ("stop", group.stop.is_some()),
        ("think", group.think.is_some()),
        ("rate", group.rate.is_some()),
        ("tags", group.tags.is_some()),
        ("value_bytes", group.value_bytes.is_some()),
        ("value_choice", group.value_choice.is_some()),
        ("mix", group.mix.is_some()),
        ("nodes", group.nodes.is_some()),
        ("coordinators", group.coordinators.is_some()),
    ];
    match random.into_iter().find(|(_, is_set)| *is_set) {
        None => Ok(()),
        Some((name, _)) => {
            let message = format!("{name} and operations are mutually exclusive");
            refuse(span, message, "settings for random operations, or a list of operations")
        }
    }
}

/// Returns the plan for a group with an explicit list of operations.
fn follow(operations: Vec<Vec<Listed>>, plan: ClientPlan, stage: &Stage) -> ClientPlan {
    let start = operations.iter().flatten().map(|listed| listed.at).min().unwrap_or_default();
    ClientPlan {
        count: operations.len() as u32,
        start,
        stop: Instant::ZERO + stage.duration,
        // In failover mode, each operation goes to the node specified in the list.
        coordinators: plan::Coordinators::Failover,
        script: Script::new(operations),
        ..plan
    }
}

fn plan(group: &Group, stage: &Stage) -> Checked<ClientPlan> {
    let duration = stage.duration;
    let start = group.start.as_ref().map_or(Duration::from_secs(3).min(duration.divided(2)), value);
    if let Some(spanned) = group.start.as_ref().filter(|_| start >= duration) {
        return refuse(spanned.span(), format!("clients cannot start at {start}"), before_end(duration));
    }
    let stop = group.stop.as_ref().map_or(duration, value);
    if let Some(spanned) = group.stop.as_ref().filter(|_| stop <= start || stop > duration) {
        let allowed = format!("a time after the clients start at {start}, within the {duration} run");
        return refuse(spanned.span(), format!("clients cannot stop at {stop}"), allowed);
    }
    let timeout = group.timeout.as_ref().map_or(Duration::from_secs(3), value);
    if let Some(spanned) = group.timeout.as_ref().filter(|_| timeout == Duration::ZERO || timeout > MINUTE) {
        return refuse(
            spanned.span(),
            format!("timeout = {timeout} is not valid"),
            "more than 0s, at most 60s",
        );
    }
    let (value_min, value_max) = value_bytes(&group.value_bytes)?;
    let count = within("count", &group.count, 16, 1, CLIENTS_MAX)?;
    let keys = within("keys", &group.keys, 1000, 1, KEYS_MAX)?;
    Ok(ClientPlan {
        count,
        keys,
        choice: choice(&group.choice, keys)?,
        start: Instant::ZERO + start,
        stop: Instant::ZERO + stop,
        pace: pace(group, count)?,
        value_min,
        value_max,
        tags: group.tags.unwrap_or(0),
        value_choice: match group.value_choice {
            None | Some(ValueChoice::Uniform) => plan::Choice::Uniform,
            Some(ValueChoice::Zipf) => plan::Choice::Zipf,
        },
        timeout,
        mix: mix(&group.mix)?,
        coordinators: match group.coordinators {
            None | Some(Coordinators::Any) => plan::Coordinators::Any,
            Some(Coordinators::Home) => plan::Coordinators::Home,
            Some(Coordinators::Failover) => plan::Coordinators::Failover,
        },
        nodes: stage.nodes_or_all(&group.nodes)?,
        strong: stage.nodes[0].strong.clone(),
        options: options(group, stage)?,
        sessions: group.sessions,
        retry: within("retry", &group.retry, 0, 0, RETRY_MAX)?,
        script: Script::default(),
    })
}

/// An option set by the group: its name, its value as text, and its position in the file.
type Knob = (&'static str, String, Range<usize>);

fn knobs(group: &Group) -> Vec<Knob> {
    let level = |name, knob: &Option<Spanned<As<Level>>>| {
        knob.as_ref().map(|knob| (name, value(knob).to_string(), knob.span()))
    };
    let zones = group.zones.as_ref().map(|zones| ("zones", zones.get_ref().to_string(), zones.span()));
    let sloppy = group.sloppy.as_ref().map(|sloppy| ("sloppy", sloppy.get_ref().to_string(), sloppy.span()));
    let levels = [("r", &group.r), ("w", &group.w), ("pr", &group.pr), ("pw", &group.pw), ("dw", &group.dw)];
    levels.into_iter().filter_map(|(name, knob)| level(name, knob)).chain(zones).chain(sloppy).collect()
}

/// Returns the consistency options for the group's requests.
fn options(group: &Group, stage: &Stage) -> Checked<Options> {
    let config = &stage.nodes[0];
    let knobs = knobs(group);
    let mut options = Options::default();
    for (name, value, span) in &knobs {
        options
            .set(name, value)
            .or_else(|allowed| refuse(span.clone(), format!("{name} = {value} is not valid"), allowed))?;
    }
    if let Some(spanned) = &group.consistency {
        options = options.or(&Options::of(word(spanned)?));
    }
    options.resolve(&config.consistency).validate(config.n).or_else(
        |ConfigError { field, message, allowed }| {
            let culprit = knobs.iter().find(|knob| knob.0 == field).or(knobs.last());
            let (_, _, span) = culprit.expect("the nodes' own settings are valid");
            refuse(span.clone(), message, allowed)
        },
    )?;
    if let Some(spanned) = group.dw.as_ref().filter(|dw| value(dw) == Level::Count(0)) {
        let message = "dw = 0 is not valid: a crash may lose writes that are only in memory, \
                       and every scenario checks that acknowledged writes survive";
        return refuse(spanned.span(), message.into(), "1 or more");
    }
    // A key's replicas cannot span more zones than the cluster has.
    let zones: SortedSet<&Zone> = stage.nodes.iter().map(|node| &node.site.zone).collect();
    let zones_max = config.n.min(u8::try_from(zones.len()).unwrap_or(u8::MAX));
    within("zones", &group.zones, 1, 1, zones_max)?;
    Ok(options)
}

fn pace(group: &Group, count: u32) -> Checked<Pace> {
    let (min, max) = between("think", &group.think, (Duration::from_millis(1), Duration::from_millis(20)))?;
    let Some(spanned) = &group.rate else { return Ok(Pace::Closed { min, max }) };
    if group.think.is_some() {
        let message = "think and rate are mutually exclusive".into();
        return refuse(spanned.span(), message, "think (a closed loop) or rate (an open loop)");
    }
    let rate = within("rate", &group.rate, 1, 1, RATE_MAX)?;
    let every = Duration::from_secs(1).saturating_mul(count.into()).divided(rate.into());
    Ok(Pace::Open { every, catches_up: true })
}

fn choice(choice: &Option<Spanned<Choice>>, keys: u64) -> Checked<plan::Choice> {
    let Some(spanned) = choice else { return Ok(plan::Choice::Uniform) };
    Ok(match *spanned.get_ref() {
        Choice::Uniform => plan::Choice::Uniform,
        Choice::Zipf => plan::Choice::Zipf,
        Choice::Sequential => plan::Choice::Sequential,
        Choice::Hot { keys: hot, share: As(share) } if (1..keys).contains(&hot) => {
            plan::Choice::Hot { keys: hot, share }
        }
        Choice::Hot { keys: hot, .. } => {
            let message = format!("cannot have {hot} hot keys with only {keys} keys");
            return refuse(spanned.span(), message, "at least 1, and fewer than the number of keys");
        }
    })
}

fn value_bytes(bytes: &Option<Spanned<Between<u32>>>) -> Checked<(u32, u32)> {
    let Some(spanned) = bytes else { return Ok((16, 256)) };
    let &Between { min, max } = spanned.get_ref();
    if min > max || max as usize > VALUE_DEFAULT_MAX {
        let allowed = format!("min no greater than max, and max at most {VALUE_DEFAULT_MAX}");
        return refuse(spanned.span(), format!("value_bytes cannot range from {min} to {max}"), allowed);
    }
    Ok((min, max))
}

fn mix(mix: &Option<Spanned<Mix>>) -> Checked<Mix> {
    let Some(spanned) = mix else {
        return Ok(Mix { get: 50, update: 25, put: 15, add: 5, delete: 5, ..Mix::default() });
    };
    let mix = *spanned.get_ref();
    if mix.total() == 0 {
        return refuse(spanned.span(), "mix cannot be all zeros".into(), "at least one weight above 0");
    }
    Ok(mix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_can_set_every_knob() {
        // A group's `timeout` is how long its clients wait, so it is not passed on to the nodes.
        let names = || Options::NAMES.iter().copied().filter(|name| *name != "timeout");
        let line = |name| format!("{name} = {}\n", if name == "sloppy" { "true" } else { "1" });
        let group: Group =
            crate::file::read(&names().map(line).collect::<String>()).expect("every knob is a key");
        assert!(names().all(|name| knobs(&group).iter().any(|knob| knob.0 == name)));
    }
}
