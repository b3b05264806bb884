//! Replaces a key's entire value. Commands such as `COPY`, `RENAME` and `SUNIONSTORE` store their results this way.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{discriminant, take};
use std::slice;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::limits::{EDITS_MAX, SIBLINGS_BYTES_MAX, siblings_bytes_max};
use crate::base::time::WallTime;
use crate::causal::types::edit::{Edit, Update};
use crate::causal::types::part::OVERHEAD;
use crate::causal::types::view::Leaf;
use crate::node::request::{Command, Expiry, Outcome, Rejection};
use crate::real::redis::handle::Handle;
use crate::real::redis::held::{Content, Held};
use crate::real::redis::reply;

/// Sets `key` to `next`, with the expiry time `until`. When a set replaces a set or a hash replaces a hash, only the
/// differences are written, so other clients never see the key as missing. If the old value has a different type, or
/// if the key would outgrow its limit on the way, the old value is deleted first.
pub async fn replace(
    node: &Handle,
    key: &Bytes,
    next: Content,
    until: Option<WallTime>,
) -> Result<(), String> {
    let (value_max, all) = (node.server.node.value_max, edits(&Content::Nothing, &next));
    let max = siblings_bytes_max(value_max as usize);
    match next {
        Content::Nothing => return node.write(key, Command::Delete { context: None }).await.map(drop),
        Content::Text(value) => {
            let expiry = until.map_or(Expiry::Never, Expiry::At);
            return node.write(key, Command::Put { value, context: None, expiry }).await.map(drop);
        }
        _ if all.iter().any(|edit| edit.update.bytes() > value_max as usize) => {
            return Err(reply::error(&Outcome::Rejected(Rejection::ValueLength { max: value_max })));
        }
        _ if weight(&all) > max => {
            return Err(reply::error(&Outcome::Rejected(Rejection::Large { max: max as u32 })));
        }
        Content::Set(_) | Content::Map(_) => {}
    }
    let expire = |until| node.edit(key, Vec::from([Edit { field: None, update: Update::Expire(until) }]));
    let Held { content: mut old, until: old_until, .. } = node.read(key).await?;
    let (fits, records) = (peak_weight(&old, &next) <= max, records_weight(&old));
    if records + weight(&all) > (2 * max).min(SIBLINGS_BYTES_MAX) {
        return Err(reply::error(&Outcome::Rejected(Rejection::Large { max: max as u32 })));
    }
    if discriminant(&old) != discriminant(&next) || !fits {
        // A strong key holds only strings, so the first edit will be rejected.
        if old != Content::Nothing && !node.server.inbox.strong().cover(key) {
            node.write(key, Command::Delete { context: None }).await?;
        }
        old = Content::Nothing;
    } else if old_until.is_some() && expire(until).await? == 0 {
        // The old value has just expired. Had it expired later, it would have taken the unchanged members with it.
        old = Content::Nothing;
    }
    for some in edits(&old, &next).chunks(EDITS_MAX) {
        node.edit(key, some.to_vec()).await?;
    }
    if until.is_some() {
        expire(until).await?;
    }
    Ok(())
}

/// Returns the edits that turn `old` into the set or hash `next`. An old value of another type counts as empty.
fn edits(old: &Content, next: &Content) -> Vec<Edit> {
    match (old, next) {
        (Content::Set(old), Content::Set(next)) => set_edits(old, next),
        (Content::Map(old), Content::Map(next)) => map_edits(old, next),
        (_, Content::Set(next)) => set_edits(&[], next),
        (_, Content::Map(next)) => map_edits(&[], next),
        (_, Content::Nothing | Content::Text(_)) => Vec::new(),
    }
}

/// Returns how much the edits add to a key's size, ignoring what they remove.
fn weight(edits: &[Edit]) -> usize {
    let field = |edit: &Edit| edit.field.as_ref().map_or(0, |field| field.len());
    edits.iter().filter(|edit| !edit.removes()).map(|edit| OVERHEAD + field(edit) + edit.update.bytes()).sum()
}

/// Returns the least size of the records that deleting `old` leaves behind.
fn records_weight(old: &Content) -> usize {
    let mut counters = edits(&Content::Nothing, old);
    counters.retain(Edit::counts);
    weight(&counters) + counters.len() * OVERHEAD
}

/// Returns the largest size that a key reaches while the edits turn `old` into `next`.
fn peak_weight(old: &Content, next: &Content) -> usize {
    let mut fields: BTreeMap<Option<Bytes>, usize> = BTreeMap::new();
    let (mut size, mut peak) = (0, 0);
    for edit in edits(&Content::Nothing, old).into_iter().chain(edits(old, next)) {
        let (added, field) = (weight(slice::from_ref(&edit)), fields.entry(edit.field).or_default());
        if edit.update == Update::Clear {
            size -= take(field);
        }
        *field += added;
        size += added;
        peak = peak.max(size);
    }
    peak
}

/// Returns the edits that turn the set `old` into the set `next`. Additions come first, so that the set is never
/// temporarily empty.
fn set_edits(old: &[Bytes], next: &[Bytes]) -> Vec<Edit> {
    let edit = |update| Edit { field: None, update };
    let (before, after): (BTreeSet<&Bytes>, BTreeSet<&Bytes>) = (old.iter().collect(), next.iter().collect());
    let added = after.difference(&before).map(|&member| edit(Update::Add(member.clone())));
    let gone = before.difference(&after).map(|&member| edit(Update::TakeOut(member.clone())));
    added.chain(gone).collect()
}

/// Returns the values of one field in a hash that is `sorted` by field.
fn named<'a>(sorted: &'a [(Bytes, Leaf)], name: &Bytes) -> &'a [(Bytes, Leaf)] {
    &sorted[sorted.partition_point(|it| it.0 < *name)..sorted.partition_point(|it| it.0 <= *name)]
}

/// Returns the edits that turn the hash `old` into the hash `next`. A changed field is cleared and immediately set
/// again, and all other removals come last, so that the hash is never empty.
fn map_edits(old: &[(Bytes, Leaf)], next: &[(Bytes, Leaf)]) -> Vec<Edit> {
    let edit = |field: &Bytes, update| Edit { field: Some(field.clone()), update };
    let has = |fields, name: &Bytes| !named(fields, name).is_empty();
    let mut edits = Vec::new();
    for (field, leaf) in next.iter().filter(|pair| !named(old, &pair.0).contains(pair)) {
        edits.extend(has(old, field).then(|| edit(field, Update::Clear)));
        match leaf {
            Leaf::Counter(value) => edits.push(edit(field, Update::Count(*value))),
            Leaf::Register(value) => edits.push(edit(field, Update::Assign(value.clone()))),
            Leaf::Set(members) => {
                edits.extend(members.iter().map(|member| edit(field, Update::Add(member.clone()))));
            }
        }
    }
    let gone = old.iter().filter(|(field, _)| !has(next, field));
    edits.extend(gone.map(|(field, _)| edit(field, Update::Clear)));
    edits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_difference_between_two_sets_is_written() {
        let edits = set_edits(&["a".into(), "b".into()], &["b".into(), "c".into()]);
        let updates: Vec<Update> = edits.into_iter().map(|edit| edit.update).collect();
        assert_eq!(updates, [Update::Add("c".into()), Update::TakeOut("a".into())]);
    }

    #[test]
    fn unchanged_fields_are_not_written() {
        let (one, two) = (|| ("a".into(), Leaf::Counter(1)), || ("b".into(), Leaf::Register("v".into())));
        let edits = map_edits(&[one(), two()], &[one(), ("c".into(), Leaf::Counter(2))]);
        let field = |name: &str, update| Edit { field: Some(name.into()), update };
        assert_eq!(edits, [field("c", Update::Count(2)), field("b", Update::Clear)]);
        let edits = map_edits(&[one(), two()], &[("a".into(), Leaf::Counter(7)), two()]);
        assert_eq!(edits, [field("a", Update::Clear), field("a", Update::Count(7))]);
    }
}
