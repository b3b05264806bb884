//! [`Model`]: the exact contents of some of the run's keys, and the client that goes on using them.

use core::ops::Range;
use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::checksum::{checksum, mix};
use crate::base::rng::Stream;
use crate::base::sorted::{OrderBy, SortedMap, SortedSet};
use crate::base::time::{Duration, Instant};
use crate::causal::siblings::Siblings;
use crate::node::consistency::Consistency;
use crate::node::fact::Fact;
use crate::node::request::Rejection;
use crate::sim::drive::casualty::survivors;
use crate::sim::drive::epilogue::contents::{Contents, Entry, PlannedWrite, lasting, until_of};
use crate::sim::drive::service;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::report::story;
use crate::sim::world::World;
use crate::sim::world::operation::{Class, End, Kind, Operation};
use crate::sim::world::workload::plan::{ClientPlan, is_expiring};
use crate::sim::world::workload::script::{Carried, Listed, Script};

/// The most keys that the model follows.
const KEYS_MAX: usize = 200;
/// The number of keys that the client reads, writes and reads again in one visit.
const KEYS_VISITED: usize = 8;
/// The timeout of each request. It is long enough for the slowest disks and links that a world may have.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The lifetime that the client sets. It outlasts any epilogue, so that no result depends on a clock.
const LIFETIME: Duration = Duration::from_secs(365 * 86_400);

#[derive(Clone, Debug, Default)]
pub struct Model {
    /// The entry of each key, or `None` while it depends on an unknown outcome or on an expiry time that the run set.
    keys: SortedMap<Bytes, Option<Entry>>,
    /// The results that the writes of the current visit must have.
    planned: SortedMap<Bytes, Contents>,
    /// The part of the history that the current visit will fill.
    visit: Range<usize>,
    /// The number of [`refusals`] before the current visit.
    refusals: u64,
}

/// Returns `count` of the keys. Each key has its own draw, so removing one from a run hardly changes the choice.
fn choose<'a>(keys: impl Iterator<Item = &'a Bytes>, count: usize, seed: u64) -> Vec<Bytes> {
    let mut keys = Vec::from_iter(keys.map(|key| (checksum(seed, key), key)));
    keys.order();
    keys.into_iter().take(count).map(|(_, key)| key.clone()).collect()
}

impl Model {
    /// Accepts whatever a settled cluster holds as correct. The other checks have judged how it came about.
    pub fn of(world: &World) -> Model {
        let used: SortedSet<&Bytes> = world.history().iter().map(|operation| &operation.key).collect();
        let chosen = choose(used.into_iter(), KEYS_MAX, world.seed());
        let mut model =
            Model { keys: chosen.into_iter().map(|key| (key, None)).collect(), ..Model::default() };
        let mut found = SortedMap::new();
        model.find_copy(world, |_, key, held| {
            let expires =
                held.until().is_some() || held.versions().iter().any(|it| held.version_until(it).is_some());
            found.entry(key.clone()).or_insert_with(|| (!expires).then(|| Entry::of(held)));
            None
        });
        model.keys = found;
        model
    }

    /// Shows `examine` each replica's copy of each key, until it returns a finding or a copy is unreadable.
    fn find_copy(
        &self,
        world: &World,
        mut examine: impl FnMut(usize, &Bytes, &Siblings) -> Option<Finding>,
    ) -> Option<Finding> {
        survivors(world).find_map(|(host, node)| {
            let mut reader = node.reader(&world.hosts()[host].disk);
            let mut own = self.keys.keys().filter(|key| node.replicas(key).contains(&node.id()));
            own.find_map(|key| match reader.read(key) {
                Ok(held) => examine(host, key, &held),
                Err(_) => {
                    let text = format!("n{} cannot read its copy of {}", host + 1, key.escape_ascii());
                    Some(Finding::new("unreadable", text).key(key).on_host(host).at(world.now()))
                }
            })
        })
    }

    /// Returns the first copy of a key that differs from the model.
    pub fn first_difference(&self, world: &World) -> Option<Finding> {
        self.find_copy(world, |host, key, held| {
            let (expected, found) = (self.keys[key].as_ref()?, Entry::of(held));
            (found != *expected).then(|| {
                let text =
                    format!("n{} has {found} for {} instead of {expected}", host + 1, key.escape_ascii());
                Finding::new("changed", text).key(key).on_host(host).at(world.now())
            })
        })
    }

    /// Starts a client that reads a few keys, writes them and reads them again, each time through a random member.
    pub fn begin_visit(&mut self, number: u32, world: &mut World) {
        let (seed, now) = (mix(world.seed(), number.into()), world.now());
        let members = Vec::from_iter(survivors(world).map(|(host, _)| host));
        let strong = world.scenario().nodes[0].strong.clone();
        let mut script = Vec::new();
        for key in choose(self.keys.keys(), KEYS_VISITED, seed) {
            let draws = &mut Stream::new(seed, "epilogue.key", checksum(0, &key));
            let (write, context) = self.plan(&key, strong.cover(&key), &format!("epilogue{number}"), draws);
            // The client would otherwise draw a short lifetime for a put to an expiring key.
            let expires = draws.below(3) > 0 || write.kind == Kind::Put && is_expiring(&key, &strong);
            let lasts = (expires && matches!(write.kind, Kind::Put | Kind::Expire)).then_some(LIFETIME);
            let steps =
                [(Kind::Get, None, None), (write.kind, write.operand, lasts), (Kind::Get, None, None)];
            script.extend(steps.map(|(kind, value, expires)| {
                let (node, key) = (members[draws.below(members.len() as u64) as usize], key.clone());
                Listed { at: now, node, retries: Vec::new(), kind, key, value, context, expires }
            }));
            self.planned.insert(key, write.result);
        }
        self.refusals = refusals(world);
        self.visit = world.history().len()..world.history().len() + script.len();
        world.employ(ClientPlan {
            count: 1,
            stop: Instant(u64::MAX / 2),
            timeout: TIMEOUT.saturating_mul(2),
            strong,
            options: Consistency { sloppy: false, timeout: TIMEOUT, ..Consistency::default() }.into(),
            script: Script::new([script].into()),
            ..service::plan(&members, now)
        });
    }

    /// Draws a write to `key`, and the context that it carries. No earlier write has used the value `fresh`.
    fn plan(&self, key: &Bytes, is_strong: bool, fresh: &str, draws: &mut Stream) -> (PlannedWrite, Carried) {
        let entry = self.keys[key].as_ref();
        let edit = entry.and_then(|entry| match draws.below(4) {
            0 => PlannedWrite::renewal(entry, fresh, draws),
            1 | 2 if !is_strong => PlannedWrite::edit(&entry.contents, fresh, draws),
            _ => None,
        });
        if let Some(edit) = edit {
            return (edit, Carried::Nothing);
        }
        let write = PlannedWrite::overwrite(fresh, draws);
        let has_context = match entry.map(|entry| &entry.contents) {
            // A sweep may change the revision of a deleted register at any time.
            Some(Contents::Strings(values)) => !values.is_empty() || !is_strong,
            Some(Contents::Typed(_)) => true,
            Some(Contents::Mixed(_)) | None => false,
        };
        (write, if has_context && draws.below(2) == 0 { Carried::Response } else { Carried::Nothing })
    }

    pub fn keys(&self) -> Vec<Bytes> {
        self.keys.keys().cloned().collect()
    }

    pub fn is_visiting(&self, world: &World) -> bool {
        world.history().len() < self.visit.end || world.waiting() > 0
    }

    /// Applies the writes of the visit that has ended. Returns the first wrong response.
    pub fn end_visit(&mut self, world: &World) -> Option<Finding> {
        let was_overloaded = refusals(world) > self.refusals;
        let visit = &world.history()[core::mem::take(&mut self.visit)];
        visit.iter().find_map(|operation| self.follow(operation, was_overloaded))
    }

    fn follow(&mut self, operation: &Operation, was_overloaded: bool) -> Option<Finding> {
        let Operation { key, result, context, .. } = operation;
        let found = |kind, text| Some(Finding::new(kind, text).by(operation));
        match (self.keys.get_mut(key)?, result) {
            (entry, _) if operation.is_write() && result.class() == Class::Ok => {
                // After a failed read, the write has an empty context and adds a sibling.
                let is_predictable = context.as_ref().is_none_or(|context| !context.is_empty());
                let contents = self.planned.remove(key).filter(|_| is_predictable);
                *entry = contents.map(|contents| Entry::after(operation, contents, entry.as_ref()));
                None
            }
            (Some(entry), _) if !operation.is_write() && entry.is_found_by(operation) => None,
            (Some(entry), End::Found { .. }) => {
                let (result, until) = (story::result(result), lasting(until_of(operation)));
                found("misread", format!("{operation} {result}{until} instead of {entry}"))
            }
            (None, End::Found { .. } | End::Rejected(Some(Rejection::Type { .. }))) => None,
            (_, End::Rejected(Some(Rejection::Large { .. }))) if operation.kind.is_edit() => None,
            (entry, End::Rejected(_) | End::Unknown) if was_overloaded => {
                entry.take_if(|_| *result == End::Unknown);
                None
            }
            _ => found("unserved", format!("{operation} failed: {}", story::result(result))),
        }
    }
}

/// Returns how often the nodes have reached a limit on their work. A world's limits can be so low that a single client
/// reaches them, because the slowest replica may still be storing its previous write.
fn refusals(world: &World) -> u64 {
    let is_overload = |fact| matches!(fact, Fact::BacklogFull | Fact::OperationsFull | Fact::WriteStalled);
    world.facts().filter(|&(fact, _)| is_overload(fact)).map(|(_, count)| count).sum()
}
