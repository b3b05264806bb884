//! The rules for hashes, and for edited keys that have been overwritten or given a lifetime.
//!
//! Apart from sums, a read returns only words that a write has supplied and that no delete or put has removed. Each
//! field has a value that was assigned to that field. A key or an element is missing only if a removal or an expiry may
//! have taken it away, and an element that was added once does not survive its removal. A sum consists of at most one
//! assigned number and of increments, including each one that nothing may have removed.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::edits::{Edit, Edits, Known, Shown};
use super::removals::Removals;
use super::sums::{MAYBE_DELETED_MAX, Sums};
use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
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
        let has_sums = begun(key, shown).any(|edit| matches!(edit.kind, Kind::Incr | Kind::Hincr));
        let is_hash = stride(begun(key, shown)) == Some(2);
        if is_hash && !values.len().is_multiple_of(2) {
            found(Finding::new("stray-element", "a field without a value".into()));
        }
        let may_be_sum =
            |at: usize, word| has_sums && number(word).is_some() && !(is_hash && at.is_multiple_of(2));
        for (_, word) in values.iter().enumerate().filter(|&(at, word)| !may_be_sum(at, word)) {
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
        let Some(shape) = Shape::of(cluster, key, shown) else { return };
        let is_due = |add: &&Edit| {
            Some(add.start) > shape.since && removals.leave(add, shown) == Known::Yes && stands(add)
        };
        match shape.stride {
            Some(stride) => self.judge_names(values, stride, shown, is_due, found),
            None if values.is_empty() => judge_absence(key, shown, is_due, found),
            None => {}
        }
        if shape.stride == Some(2) && shape.since.is_none() {
            self.judge_fields(values, stands, found);
        }
    }

    /// Checks which members or fields are among `values`. `is_due` returns whether only a removal of the element can
    /// have undone an addition.
    fn judge_names(
        &self,
        values: &[Bytes],
        stride: usize,
        shown: &Shown,
        is_due: impl Fn(&&Edit) -> bool,
        found: &mut dyn FnMut(Finding),
    ) {
        let names: SortedSet<&[u8]> = values.iter().step_by(stride).map(|name| &name[..]).collect();
        for (name, Element { adds, removes, .. }) in &self.0 {
            let mut known = adds.iter().filter(|add| add.known(shown) != Known::No);
            if !names.contains(name) {
                // A removal that may have undone the last addition may have undone the earlier ones too.
                if let Some(add) = known.rfind(|add| is_due(add))
                    && !removes.iter().any(|remove| remove.may_remove(add, shown))
                {
                    let text =
                        format!("no {}, although it was not removed: {}", name.escape_ascii(), add.first);
                    found(Finding::new("element-lost", text).by(add.first));
                }
            } else if let (Some(add), None) = (known.next(), known.next())
                && add.tries == 1
                && let Some(remove) = removes.iter().find(|it| it.tries == 1 && it.took_out(shown.clock))
            {
                let text =
                    format!("{}, but its clock covers the removal: {}", name.escape_ascii(), remove.first);
                found(Finding::new("element-returned", text).by(remove.first));
            }
        }
    }

    /// Checks that each field of a hash has a value that was assigned to that field, unless it has been incremented.
    fn judge_fields(
        &self,
        values: &[Bytes],
        stands: impl Fn(&&Edit) -> bool,
        found: &mut dyn FnMut(Finding),
    ) {
        for pair in values.as_chunks::<2>().0 {
            let (name, value) = (&pair[0][..], &pair[1][..]);
            let explains = |add: &&Edit| {
                add.kind == Kind::Hincr && number(value).is_some() || pairs(add).contains(&(name, value))
            };
            if self
                .0
                .get(name)
                .is_some_and(|it| !it.adds.iter().rev().any(|add| explains(add) && stands(add)))
            {
                let text =
                    format!("{}={}, which was never assigned", name.escape_ascii(), value.escape_ascii());
                found(Finding::new("stray-value", text));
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
        let may_expire = begun(key, shown).any(|edit| may_expire(edit, shown));
        let mut judge = |name: Option<&[u8]>, text: &[u8], writes: &[&Edit]| {
            let steps =
                || writes.iter().copied().filter(|edit| matches!(edit.kind, Kind::Incr | Kind::Hincr));
            // The `linearizable` check covers registers.
            let Some(value) = number(text).filter(|_| steps().any(|step| !step.first.is_strong)) else {
                return;
            };
            let resets = writes.iter().filter(|edit| matches!(edit.kind, Kind::Hset | Kind::Hdel));
            let reset = resets.filter(|it| it.known(shown) != Known::No).map(|it| it.ended()).max();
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
        for pair in values.as_chunks::<2>().0 {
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

/// Reports a key that is missing although a write is due. Removing its last element also removes a key.
fn judge_absence(
    key: &Edits,
    shown: &Shown,
    is_due: impl Fn(&&Edit) -> bool,
    found: &mut dyn FnMut(Finding),
) {
    if !begun(key, shown).any(|edit| matches!(edit.kind, Kind::Srem | Kind::Hdel))
        && let Some(write) = key.edits.iter().rfind(|edit| edit.kind.has_operand() && is_due(edit))
    {
        let text = format!("nothing, although the key was not removed: {}", write.first);
        found(Finding::new("key-lost", text).by(write.first));
    }
}

/// Returns the writes that may have taken effect before the read ended.
fn begun<'k, 'a>(key: &'k Edits<'a>, shown: &Shown) -> impl Iterator<Item = &'k Edit<'a>> + Clone {
    let end = shown.end;
    key.edits.iter().filter(move |edit| edit.tries > 0 && edit.start <= end)
}

fn may_expire(edit: &Edit, shown: &Shown) -> bool {
    edit.first.lifetime.is_some_and(|it| it.sure_until_ns <= shown.end.0)
}

/// Returns whether `put` is a put that the reader knows to have been replaced.
fn is_overwritten(cluster: ClusterId, put: &Edit, key: &Edits, shown: &Shown) -> bool {
    let Some((dot, ..)) = put.acknowledged.filter(|_| put.tries == 1 && !put.kind.is_edit()) else {
        return false;
    };
    let mut others = key.edits.iter().filter(|other| !other.kind.is_edit() && !core::ptr::eq(*other, put));
    others.any(|other| {
        other.known(shown) == Known::Yes && other.replaced(cluster).is_some_and(|it| it.covers(dot))
    })
}

/// Returns the fields and values in an edit's operand. Any other operand counts as a field without a value.
fn pairs<'a>(edit: &Edit<'a>) -> Vec<(&'a [u8], &'a [u8])> {
    match edit.value {
        Some(operand) if OF_HASHES.contains(&edit.kind) => fields(operand).collect(),
        operand => operand.map(|operand| (&operand[..], &[][..])).into_iter().collect(),
    }
}

/// What a key may hold.
struct Shape {
    /// The number of words per element: 1 for a set and 2 for a hash. `None` if the key may have another type.
    stride: Option<usize>,
    /// The end of a delete that has removed all other types. The shape applies only to later writes.
    since: Option<Instant>,
}

impl Shape {
    /// Returns `None` if the key may have expired. Even a deleted lifetime counts, because a coordinator that has
    /// missed the delete still applies it.
    fn of(cluster: ClusterId, key: &Edits, shown: &Shown) -> Option<Shape> {
        if begun(key, shown).any(|edit| may_expire(edit, shown)) {
            return None;
        }
        let whole = Shape { stride: stride(begun(key, shown)), since: None };
        let deletes = key.of_kind(Kind::Delete).filter(|it| it.known(shown) == Known::Yes);
        let last = || deletes.filter_map(|it| Some((it.ended(), it.replaced(cluster)?))).last();
        let Some((ended, replaced)) = whole.stride.is_none().then(last).flatten() else { return Some(whole) };
        let is_gone =
            |edit: &Edit| edit.tries == 1 && edit.acknowledged.is_some_and(|it| replaced.covers(it.0));
        Some(Shape { stride: stride(begun(key, shown).filter(|edit| !is_gone(edit))), since: Some(ended) })
    }
}

fn stride<'a>(writes: impl Iterator<Item = &'a Edit<'a>> + Clone) -> Option<usize> {
    let has_only =
        |kinds: &[Kind]| writes.clone().all(|edit| kinds.contains(&edit.kind) || !edit.kind.has_operand());
    if has_only(&OF_SETS) { Some(1) } else { has_only(&OF_HASHES).then_some(2) }
}
