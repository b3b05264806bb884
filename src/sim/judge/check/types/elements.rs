//! The rules for hashes, and for edited keys that have been overwritten or given a lifetime.
//!
//! Apart from numbers, which may be sums, a read returns only words that a write has supplied and that no delete or put
//! has removed. A set or hash lacks an element only if a removal or an expiry may have taken it away. A sum consists of
//! at most one assigned number and of increments, including each one that nothing may have removed.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::edits::{Edit, Edits, Known, Shown};
use super::removals::Removals;
use super::sums::{MAYBE_DELETED_MAX, Sums};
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
        self.judge_sums(key, values, (shown, &removals), stands, found);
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

    /// Checks the counters among `values`: either the key itself, or fields that have been incremented. `stands`
    /// returns whether the reader may still see the value of a put or an assignment.
    fn judge_sums(
        &self,
        key: &Edits,
        values: &[Bytes],
        (shown, removals): (&Shown, &Removals),
        stands: impl Fn(&&Edit) -> bool,
        found: &mut dyn FnMut(Finding),
    ) {
        let may_expire = may_expire(key, shown);
        let mut judge = |name: Option<&[u8]>, text: &[u8], writes: &[&Edit]| {
            let steps =
                || writes.iter().copied().filter(|edit| matches!(edit.kind, Kind::Incr | Kind::Hincr));
            // The `linearizable` check covers registers.
            let Some(value) = number(text).filter(|_| steps().any(|step| !step.first.is_strong)) else {
                return;
            };
            let resets = writes.iter().filter(|edit| matches!(edit.kind, Kind::Hset | Kind::Hdel));
            let reset =
                resets.filter(|it| it.known(shown.clock, shown.end) != Known::No).map(|it| it.ended()).max();
            let known = |step: &Edit| match removals.leave(step, shown) {
                Known::Yes if may_expire || reset >= Some(step.start) => Known::Maybe,
                known => known,
            };
            let sums = Sums::of(steps(), known, MAYBE_DELETED_MAX);
            let fits = |base: i64| sums.contains(value.saturating_sub(base));
            if !fits(0) && !writes.iter().rev().any(|it| assigned(it, name).is_some_and(fits) && stands(it)) {
                let field = name.map_or_else(String::new, |name| format!("{}=", name.escape_ascii()));
                found(sums.mismatch(&format!("{field}{value}, with or without an assigned number")));
            }
        };
        if let [only] = values {
            let writes: Vec<&Edit> =
                key.edits.iter().filter(|edit| !OF_HASHES.contains(&edit.kind)).collect();
            if !writes.iter().any(|edit| edit.kind == Kind::Sadd && edit.value == Some(only)) {
                judge(None, only, &writes);
            }
        }
        for pair in values.chunks_exact(2) {
            let Some(Element { adds, removes, .. }) = self.0.get(&pair[0][..]) else { continue };
            let writes = adds.iter().chain(removes).copied().filter(|edit| OF_HASHES.contains(&edit.kind));
            judge(Some(&pair[0]), &pair[1], &writes.collect::<Vec<_>>());
        }
    }
}

/// Returns the number that `edit` assigns to the field `name`, or to the key itself.
fn assigned(edit: &Edit, name: Option<&[u8]>) -> Option<i64> {
    match edit.kind {
        Kind::Put | Kind::KeepTtl => number(edit.value?),
        Kind::Hset => number(fields(edit.value?).find(|&(field, _)| Some(field) == name)?.1),
        _ => None,
    }
}

fn may_expire(key: &Edits, shown: &Shown) -> bool {
    let mut begun = key.edits.iter().filter(|edit| edit.tries > 0 && edit.start <= shown.end);
    begun.any(|edit| edit.first.lifetime.is_some_and(|it| it.sure_until_ns <= shown.end.0))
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
    let stride = if has_only(&OF_SETS) { 1 } else { has_only(&OF_HASHES).then_some(2)? };
    (!may_expire(key, shown)).then(|| values.iter().step_by(stride).map(|name| &name[..]).collect())
}
