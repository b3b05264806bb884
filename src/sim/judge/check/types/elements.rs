//! The rules for hashes, and for edited keys that have been overwritten or given a lifetime.
//!
//! Apart from numbers, which may be sums, a read returns only words that a write has supplied and that no delete or put
//! has removed. A set or hash lacks an element only if a removal or an expiry may have taken it away.

use std::format;
use std::vec::Vec;

use super::edits::{Edit, Edits, Known, Shown};
use super::removals::Removals;
use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::sim::judge::check::finding::Finding;
use crate::sim::world::operation::{Kind, fields, number};

const OF_SETS: [Kind; 2] = [Kind::Sadd, Kind::Srem];
const OF_HASHES: [Kind; 3] = [Kind::Hset, Kind::Hincr, Kind::Hdel];

/// The edits of one key, indexed by the words in their operands.
pub(super) struct Elements<'a>(SortedMap<&'a [u8], Element<'a>>);

#[derive(Default)]
struct Element<'a> {
    /// The writes that name the word as a member, a field or the value of a put.
    adds: Vec<&'a Edit<'a>>,
    /// The writes that assign the word to a field.
    assignments: Vec<&'a Edit<'a>>,
    removes: Vec<&'a Edit<'a>>,
}

impl<'a> Elements<'a> {
    pub fn of(key: &'a Edits<'a>) -> Elements<'a> {
        let mut words = SortedMap::<_, Element>::new();
        for edit in &key.edits {
            for (name, value) in pairs(edit) {
                let element = words.entry(name).or_default();
                match edit.kind {
                    Kind::Srem | Kind::Hdel => element.removes.push(edit),
                    _ => element.adds.push(edit),
                }
                if edit.kind == Kind::Hset {
                    words.entry(value).or_default().assignments.push(edit);
                }
            }
        }
        Elements(words)
    }

    /// Checks the `values` that a read returned.
    pub fn judge(
        &self,
        cluster: ClusterId,
        key: &Edits,
        values: &[Bytes],
        shown: &Shown,
        found: &mut dyn FnMut(Finding),
    ) {
        let removals = Removals::of(cluster, key, shown);
        let stands = |add: &&Edit| {
            removals.leave(add, shown) != Known::No && !is_overwritten(cluster, add, key, shown)
        };
        for word in values.iter().filter(|word| number(word).is_none()) {
            if !self
                .0
                .get(&word[..])
                .is_some_and(|it| it.adds.iter().chain(&it.assignments).rev().any(stands))
            {
                let text = format!("{}, which was never written or has been deleted", word.escape_ascii());
                found(Finding::new("stray-element", text));
            }
        }
        let Some(names) = names(key, values, shown) else { return };
        for (name, Element { adds, removes, .. }) in self.0.iter().filter(|(name, _)| !names.contains(*name))
        {
            // A removal that may have undone the last addition may have undone the earlier ones too.
            if let Some(add) = adds.iter().rfind(|add| removals.leave(add, shown) == Known::Yes)
                && !removes.iter().any(|remove| remove.may_remove(add, shown.clock, shown.end))
            {
                let text = format!("no {}, although it was not removed: {}", name.escape_ascii(), add.first);
                found(Finding::new("element-lost", text).by(add.first));
            }
        }
    }
}

/// Returns whether `put` is a put that the reader knows to have been replaced.
fn is_overwritten(cluster: ClusterId, put: &Edit, key: &Edits, shown: &Shown) -> bool {
    let Some((dot, ..)) = put.acknowledged.filter(|_| put.tries == 1 && !put.kind.is_edit()) else {
        return false;
    };
    let mut others = key.edits.iter().filter(|other| !other.kind.is_edit() && !core::ptr::eq(*other, put));
    others.any(|other| {
        other.known(shown.clock, shown.end) == Known::Yes
            && other.replaced(cluster).is_some_and(|it| it.covers(dot))
    })
}

/// Returns the fields and values in an edit's operand. Any other operand counts as a field without a value.
fn pairs<'a>(edit: &Edit<'a>) -> Vec<(&'a [u8], &'a [u8])> {
    match edit.value {
        Some(operand) if OF_HASHES.contains(&edit.kind) => fields(operand).collect(),
        operand => operand.map(|operand| (&operand[..], &[][..])).into_iter().collect(),
    }
}

/// Returns the members or fields among `values`, or `None` if the key may have another type or may have expired.
fn names<'a>(key: &Edits, values: &'a [Bytes], shown: &Shown) -> Option<SortedSet<&'a [u8]>> {
    let begun = || key.edits.iter().filter(|edit| edit.tries > 0 && edit.start <= shown.end);
    let has_only =
        |kinds: &[Kind]| begun().all(|edit| kinds.contains(&edit.kind) || !edit.kind.has_operand());
    let may_expire =
        begun().any(|edit| edit.first.lifetime.is_some_and(|it| it.sure_until_ns <= shown.end.0));
    let stride = if has_only(&OF_SETS) { 1 } else { has_only(&OF_HASHES).then_some(2)? };
    (!may_expire).then(|| values.iter().step_by(stride).map(|name| &name[..]).collect())
}
