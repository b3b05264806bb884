//! [`Overwrite`]: the requests that turn one set or hash into another.
//!
//! An overwrite first removes the elements that only the old value has, and then writes *every* element of the new
//! value. Of several concurrent overwrites, the one that finishes its removals last therefore keeps all its elements.
//! If they wrote only the differences, or removed last, each could remove what the others rely on.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::string::ToString;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::limits::{EDITS_MAX, SIBLINGS_BYTES_MAX, siblings_bytes_max};
use crate::causal::types::edit::{Edit, Update, edits_are_valid};
use crate::causal::types::part::OVERHEAD;
use crate::causal::types::view::Leaf;
use crate::node::request::Rejection;
use crate::real::redis::held::Content;

pub mod long_edit;

/// The field and the member that identify an element.
type ElementName = (Option<Bytes>, Option<Bytes>);
/// The edits that create a value.
type Elements = BTreeMap<ElementName, Edit>;

#[derive(Debug)]
pub struct Overwrite {
    /// Requests that add elements ahead of the removals, so that readers never find the key empty. They are optional.
    pub early: Vec<Vec<Edit>>,
    pub requests: Vec<Vec<Edit>>,
}

impl Overwrite {
    /// Plans the change from `old` to the set or hash `next`. The caller must delete an old value of another type.
    pub fn plan(old: &Content, next: &Content, value_max: usize) -> Result<Overwrite, Rejection> {
        let (max, is_alike) = (siblings_bytes_max(value_max), discriminant(old) == discriminant(next));
        let (old, next) = (elements(old), assign_counters(elements(next), max));
        let is_long = |edit: &Edit| edit.update.bytes() > value_max;
        if next.values().any(is_long) {
            return Err(Rejection::ValueLength { max: value_max as u32 });
        }
        let size = weight(next.values());
        if size > max || records(&old, &next) + size > (2 * max).min(SIBLINGS_BYTES_MAX) {
            return Err(Rejection::Large { max: max as u32 });
        }
        let old = if is_alike { old } else { Elements::new() };
        let (removals, writes) = (removals(&old, &next), writes(&old, &next));
        let all: Vec<Edit> = removals.iter().chain(writes.iter().flatten()).cloned().collect();
        if edits_are_valid(&all, max) && !all.iter().any(is_long) {
            return Ok(Overwrite { early: Vec::new(), requests: vec![all] });
        }
        let mut early = additions(&old, &next);
        if removals.is_empty() || weight(old.values().chain(&early)) > max {
            early.clear();
        }
        let mut requests = pack(removals.chunks(1), max);
        requests.extend(pack(writes.iter().map(Vec::as_slice), max));
        Ok(Overwrite { early: pack(early.chunks(1), max), requests })
    }
}

fn named(edit: Edit) -> (ElementName, Edit) {
    let member = if let Update::Add(member) = &edit.update { Some(member.clone()) } else { None };
    ((edit.field.clone(), member), edit)
}

fn elements(content: &Content) -> Elements {
    let mut all = Elements::new();
    let mut add =
        |field: Option<&Bytes>, update: Update| all.extend([named(Edit { field: field.cloned(), update })]);
    match content {
        Content::Nothing | Content::Text(_) => {}
        Content::Set(members) => members.iter().for_each(|it| add(None, Update::Add(it.clone()))),
        Content::Map(fields) => fields.iter().for_each(|(name, leaf)| match leaf {
            Leaf::Counter(value) => add(Some(name), Update::Count(*value)),
            Leaf::Register(value) => add(Some(name), Update::Assign(value.clone())),
            Leaf::Set(members) => members.iter().for_each(|it| add(Some(name), Update::Add(it.clone()))),
        }),
    }
    all
}

/// Turns counters into assigned integers, because the increments of concurrent overwrites would add up. Later
/// increments are stored beside such an integer, so a hash without room for both keeps its counters.
fn assign_counters(counted: Elements, max: usize) -> Elements {
    let mut assigned = counted.clone();
    for edit in assigned.values_mut() {
        if let Update::Count(value) = edit.update {
            edit.update = Update::Assign(value.to_string().as_str().into());
        }
    }
    let counters = counted.values().filter(|edit| edit.counts());
    if weight(assigned.values().chain(counters)) <= max { assigned } else { counted }
}

/// Returns the weight of the records that the old counters leave behind. Records count only beside a counter, so they
/// weigh nothing if the removals leave no counter and `next` adds none.
fn records(old: &Elements, next: &Elements) -> usize {
    let has_counters =
        next.iter().any(|(name, edit)| edit.counts() || old.get(name).is_some_and(Edit::counts));
    old.values().filter(|edit| has_counters && edit.counts()).map(|edit| weight([edit]) + OVERHEAD).sum()
}

/// Returns the edits for the new members and fields. Counters are left out, because rewriting one leaves a record.
fn additions(old: &Elements, next: &Elements) -> Vec<Edit> {
    let fields: BTreeSet<_> = old.keys().map(|(field, _)| field).filter(|field| field.is_some()).collect();
    let new = next.iter().filter(|(name, _)| !old.contains_key(name) && !fields.contains(&name.0));
    new.map(|(_, edit)| edit.clone()).filter(|edit| !edit.counts()).collect()
}

fn removals(old: &Elements, next: &Elements) -> Vec<Edit> {
    let sets: BTreeSet<_> = next.keys().filter(|name| name.1.is_some()).map(|name| &name.0).collect();
    let gone = old.keys().filter(|name| !next.contains_key(name)).map(|(field, member)| {
        let member = member.clone().filter(|_| field.is_none() || sets.contains(field));
        Edit { field: field.clone(), update: member.map_or(Update::Clear, Update::TakeOut) }
    });
    let mut edits: Vec<Edit> = gone.collect();
    edits.dedup();
    edits
}

/// Returns a group of edits for each element of `next`. Those that free space come first, so that the others fit.
fn writes(old: &Elements, next: &Elements) -> Vec<Vec<Edit>> {
    let mut pairs: Vec<_> = next.iter().map(|(name, edit)| (old.get(name), edit)).collect();
    pairs.sort_by_key(|&(old, edit)| weight([edit]).cmp(&weight(old)));
    let groups = pairs.into_iter().map(|(old, edit)| {
        // A removal makes the coordinator catch up, so it also replaces a value that it has missed.
        let clears = edit.counts() || old.is_some_and(|old| old != edit);
        let clear = clears.then(|| Edit { field: edit.field.clone(), update: Update::Clear });
        clear.into_iter().chain([edit.clone()]).collect()
    });
    groups.collect()
}

/// Packs groups of edits into requests without splitting a group.
fn pack<'a>(groups: impl Iterator<Item = &'a [Edit]>, max: usize) -> Vec<Vec<Edit>> {
    let (mut requests, mut size) = (Vec::<Vec<Edit>>::new(), 0);
    for group in groups {
        size += weight(group);
        match requests.last_mut() {
            Some(last) if last.len() + group.len() <= EDITS_MAX && size <= max => {
                last.extend_from_slice(group);
            }
            _ => {
                requests.push(group.to_vec());
                size = weight(group);
            }
        }
    }
    requests
}

/// Returns how much the elements that the edits name count towards a key's size.
fn weight<'a>(edits: impl IntoIterator<Item = &'a Edit>) -> usize {
    let field = |edit: &Edit| edit.field.as_ref().map_or(0, |field| field.len());
    edits.into_iter().map(|edit| OVERHEAD + field(edit) + edit.update.bytes()).sum()
}

#[cfg(test)]
mod tests;
