//! [`Edit`]: one change to a value of a convergent type.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::id::RequestId;
use crate::base::limits::{EDITS_MAX, KEY_MAX, VALUE_MAX};
use crate::base::sorted::SortedSet;
use crate::base::time::WallTime;
use crate::causal::done::Replaced;
use crate::causal::dot::{Actor, Dot, Write};
use crate::causal::siblings::{Siblings, SiblingsOf, Value};
use crate::causal::types::counter::Counter;
use crate::causal::types::part::{Holds, Kind, PartContent, TypedPart};
use crate::causal::types::view::{Leaf, integer};

/// The number of edits from which it pays to set aside the parts that they do not affect.
const LONG_REQUEST: usize = 8;

/// A change to one field of a map. If `field` is `None`, the change applies to the key itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Edit {
    pub field: Option<Bytes>,
    pub update: Update,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Update {
    Count(i64),
    Add(Bytes),
    TakeOut(Bytes),
    Assign(Bytes),
    /// Deletes the field, regardless of its type.
    Clear,
    /// Sets the key's expiry time, or removes it if `None`. Also applies to keys with plain values.
    Expire(Option<WallTime>),
}

/// The result of an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Edited {
    pub dot: Dot,
    /// For an increment, the counter's new value. For any other edit, the number of members or fields that were added
    /// or removed.
    pub result: i64,
}

/// Why an edit was rejected. A rejected edit has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EditError {
    /// The key or field holds a different type.
    Type { holds: Holds },
    /// The counter would overflow an `i64`.
    Overflow,
}

impl Update {
    fn kind(&self) -> Option<Kind> {
        match self {
            Update::Count(_) => Some(Kind::Counter),
            Update::Add(_) | Update::TakeOut(_) => Some(Kind::Set),
            Update::Assign(_) => Some(Kind::Register),
            Update::Clear | Update::Expire(_) => None,
        }
    }

    /// Returns the size of the member or value, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Update::Add(bytes) | Update::TakeOut(bytes) | Update::Assign(bytes) => bytes.len(),
            Update::Count(_) | Update::Clear | Update::Expire(_) => 0,
        }
    }
}

impl Edit {
    /// Returns whether the edit is a counter increment.
    pub fn counts(&self) -> bool {
        matches!(self.update, Update::Count(_))
    }

    /// Returns whether the edit may add a member, a field or a counter.
    pub fn adds(&self) -> bool {
        matches!(self.update, Update::Count(_) | Update::Add(_) | Update::Assign(_))
    }

    /// Returns whether the edit removes a member or a field.
    pub fn removes(&self) -> bool {
        matches!(self.update, Update::TakeOut(_) | Update::Clear)
    }

    /// Returns the member that the edit adds or removes, if the key itself is the set.
    fn own_member(&self) -> Option<&Bytes> {
        let (Update::Add(member) | Update::TakeOut(member)) = &self.update else { return None };
        self.field.is_none().then_some(member)
    }

    /// Returns whether both edits apply to the same field and have the same type.
    fn is_like(&self, other: &Edit) -> bool {
        self.field == other.field && self.update.kind() == other.update.kind()
    }
}

/// Returns whether a correct node could have sent these edits, given that all nodes limit the total size of a key's
/// values to `bytes_max`.
pub fn edits_are_valid(edits: &[Edit], bytes_max: usize) -> bool {
    let fits = |edit: &Edit| {
        edit.update.bytes() <= VALUE_MAX
            && edit.field.as_ref().is_none_or(|field| field.len() <= KEY_MAX)
            && (edit.update != Update::Clear || edit.field.is_some())
            && (!matches!(edit.update, Update::Expire(_)) || edit.field.is_none())
    };
    let field = |edit: &Edit| edit.field.as_ref().map_or(0, |field| field.len());
    let bytes: usize = edits.iter().map(|edit| edit.update.bytes() + field(edit)).sum();
    (1..=EDITS_MAX).contains(&edits.len()) && edits.iter().all(fits) && bytes <= bytes_max
}

impl<V: Value> SiblingsOf<V> {
    /// Returns the dot of the write made by request `id`, or `None` if the key has no record of the request.
    pub fn coordinated(&self, id: RequestId) -> Option<Dot> {
        let counted = || self.parts().iter().find_map(|part| part.step(id));
        self.done().find(id).or_else(counted)
    }

    /// Returns the actors that have a total in one of the key's counters, including deleted counters. The result may
    /// contain duplicates.
    pub fn counting_actors(&self) -> Vec<Actor> {
        let mut actors = Vec::new();
        for part in self.parts() {
            match &part.content {
                PartContent::Counted(_) => actors.push(part.dot.actor),
                PartContent::Cleared(all) => actors.extend(all.iter().map(|cleared| cleared.actor)),
                PartContent::Member(_) | PartContent::Assigned(_) | PartContent::Expires(_) => {}
            }
        }
        actors
    }

    /// Returns the value of the counter targeted by `edit`, or zero if the edit does not target a counter.
    pub fn counted(&self, edit: &Edit) -> i64 {
        match edit.update {
            Update::Count(_) => self.integer_at(edit.field.as_ref()),
            _ => 0,
        }
    }

    /// Returns the result of `edit`, which produced `dot` and these siblings, including the increments that other
    /// replicas have `reported`. Later increments by the same actor are left out. Otherwise, two increments through one
    /// coordinator could return the same number. The reports do not count if they show that a later delete has removed
    /// the increment itself.
    pub fn counted_with(&self, reported: &Siblings, dot: Dot, edit: &Edit) -> i64 {
        let removes = |part: &TypedPart| match &part.content {
            PartContent::Cleared(all) => all.iter().any(|it| it.actor == dot.actor && it.upto >= dot.counter),
            _ => false,
        };
        if reported.field(edit.field.as_ref()).any(removes) {
            return self.counted(edit);
        }
        let mut merged = self.to_owned();
        merged.join_parts(reported);
        if let Some(own) = self.parts().iter().find(|part| part.dot == dot) {
            merged.rewind(own);
        }
        merged.counted(edit)
    }

    /// Returns the value that an increment starts from: either the counter's value or an integer assigned by a client.
    fn integer_at(&self, field: Option<&Bytes>) -> i64 {
        let numbers = self.leaves(field).into_iter().filter_map(|leaf| match leaf {
            Leaf::Counter(value) => Some(value),
            Leaf::Register(text) => integer(&text),
            Leaf::Set(_) => None,
        });
        let assigned = self.assigned().filter(|_| field.is_none()).and_then(integer);
        numbers.chain(assigned).next().unwrap_or(0)
    }
}

impl Siblings {
    /// Applies the edits atomically: either all of them take effect or none does. Edits replace only locally stored
    /// parts, so they need no context.
    pub fn edit(&mut self, write: Write, edits: &[Edit]) -> Result<Edited, EditError> {
        let mut next = self.clone();
        let edited = next.edit_in_place(write, edits)?;
        *self = next;
        Ok(edited)
    }

    /// Like [`Siblings::edit`], but makes no copy. After an error, the caller must discard the siblings.
    pub(in crate::causal) fn edit_in_place(
        &mut self,
        write: Write,
        edits: &[Edit],
    ) -> Result<Edited, EditError> {
        assert!(!edits.is_empty(), "a request must have at least one edit");
        let replaceable = self.parts().iter().filter(|part| !part.is_of_counter());
        let before: Vec<Dot> = replaceable.map(|part| part.dot).collect();
        self.drop_idle_expiry();
        let unaffected = self.take_unaffected(edits);
        edits.iter().filter(|edit| edit.counts()).for_each(|edit| self.renew_cleared(write, &edit.field));
        let mut dot = Dot::default();
        // A field that held only a counter already existed, so it must not count as an added field.
        let mut result = -self.clear_counters(write, edits);
        for (at, edit) in edits.iter().enumerate() {
            // An edit with the same field and type as the previous edit needs no separate check.
            if at == 0 || !edit.is_like(&edits[at - 1]) {
                self.admit(edit)?;
            }
            let (left, changed) = self.apply(write, edit)?;
            // A removal adds no part, but it still gets a dot, which is recorded only in the clock. As a result, the
            // nth dot corresponds to the nth edit every time the request is attempted.
            dot = left.unwrap_or_else(|| self.number(write));
            result = if edit.counts() { changed } else { result.saturating_add(changed) };
        }
        self.insert_all(unaffected);
        // The coordinator of the next edit may not know that this one has emptied the key.
        if edits.iter().any(Edit::removes) {
            self.drop_idle_expiry();
        }
        self.drop_superseded_records();
        self.drop_tombstones();
        // Both lists are sorted by dot, so one pass is enough.
        let mut after = self.parts().iter();
        let took = !before.iter().all(|&held| after.any(|part| part.dot == held));
        let replaced = if took { Replaced::Held } else { Replaced::Nothing };
        self.remember(write, dot, edits.len() as u64, replaced);
        Ok(Edited { dot, result })
    }

    /// Removes and returns the fields or members that a long request does not name, because each edit scans all
    /// remaining parts. They are of the type that all the edits require, so no type check depends on them.
    fn take_unaffected(&mut self, edits: &[Edit]) -> Vec<TypedPart> {
        if edits.len() < LONG_REQUEST {
            return Vec::new();
        }
        let fields: Option<SortedSet<_>> = edits.iter().map(|edit| edit.field.as_ref()).collect();
        if let Some(fields) = fields {
            return self.extract(|part| part.field.as_ref().is_some_and(|it| !fields.contains(it)));
        }
        let members: Option<SortedSet<_>> = edits.iter().map(Edit::own_member).collect();
        let Some(members) = members else { return Vec::new() };
        self.take_parts(&None, |part| part.member().is_some_and(|it| !members.contains(it)))
    }

    /// Drops the expiry time if the key does not exist, perhaps because its last set member was removed. The time must
    /// not carry over to a new value.
    fn drop_idle_expiry(&mut self) {
        if self.holds_all().is_empty() {
            self.take_parts(&None, |part| matches!(part.content, PartContent::Expires(_)));
        }
    }

    /// Deletes any counters that assignments in `edits` will overwrite. Returns the number of fields that held only a
    /// counter. Must be called before the first edit is applied, so that each edit still gets exactly one dot.
    fn clear_counters(&mut self, write: Write, edits: &[Edit]) -> i64 {
        let mut cleared = 0;
        for Edit { field, .. } in edits.iter().filter(|edit| matches!(edit.update, Update::Assign(_))) {
            if Counter::of(self.field(field.as_ref())).value().is_some() {
                let gone = self.take_parts(field, |part| matches!(part.content, PartContent::Counted(_)));
                self.leave_cleared(write, field, &gone);
                cleared += i64::from(self.leaves(field.as_ref()).is_empty());
            }
        }
        cleared
    }

    /// Rejects an edit that does not match the type of the key or field.
    pub fn admit(&self, edit: &Edit) -> Result<(), EditError> {
        let kind = match edit.update {
            Update::Expire(_) => return Ok(()),
            _ => edit.update.kind(),
        };
        let counts_on = |text: Option<&[u8]>| kind == Some(Kind::Counter) && text.and_then(integer).is_some();
        let wanted = match (&edit.field, kind) {
            (Some(_), _) | (None, None) => Holds::Map,
            (None, Some(kind)) => Holds::Leaf(kind),
        };
        let differs = |&holds: &Holds| {
            holds != wanted && !(holds == Holds::Plain && edit.field.is_none() && counts_on(self.assigned()))
        };
        if let Some(holds) = self.holds_all().into_iter().find(differs) {
            return Err(EditError::Type { holds });
        }
        if wanted == Holds::Leaf(Kind::Set) {
            // The key's types have just been checked, and assembling the set would be costly.
            return Ok(());
        }
        let differs = |leaf: &Leaf| match leaf {
            Leaf::Register(text) => kind != Some(Kind::Register) && !counts_on(Some(text)),
            _ => Some(leaf.kind()) != kind,
        };
        match self.leaves(edit.field.as_ref()).iter().find(|leaf| kind.is_some() && differs(leaf)) {
            Some(held) => Err(EditError::Type { holds: Holds::Leaf(held.kind()) }),
            None => Ok(()),
        }
    }

    /// Applies an edit. Returns the dot of the new part, if any, and the edit's [result](Edited::result).
    fn apply(&mut self, write: Write, edit: &Edit) -> Result<(Option<Dot>, i64), EditError> {
        let (field, by) = (&edit.field, write.actor);
        match &edit.update {
            Update::Count(step) => {
                let dot = self.clock().next_dot(by, write.above);
                self.integer_at(field.as_ref()).checked_add(*step).ok_or(EditError::Overflow)?;
                let counter = Counter::of(self.field(field.as_ref()));
                let counted = counter.count(dot, *step, write.id).ok_or(EditError::Overflow)?;
                let own = |part: &TypedPart| {
                    part.dot.actor == by && matches!(part.content, PartContent::Counted(_))
                };
                self.take_parts(field, own);
                let dot = self.leave(write, field, PartContent::Counted(counted));
                Ok((Some(dot), self.counted(edit)))
            }
            Update::Add(member) => {
                let known = self.take_parts(field, |part| part.member() == Some(member));
                let dot = self.leave(write, field, PartContent::Member(member.clone()));
                Ok((Some(dot), i64::from(known.is_empty())))
            }
            Update::TakeOut(member) => {
                let known = self.take_parts(field, |part| part.member() == Some(member));
                Ok((None, i64::from(!known.is_empty())))
            }
            Update::Assign(value) => {
                let known = self.take_parts(field, |part| matches!(part.content, PartContent::Assigned(_)));
                let dot = self.leave(write, field, PartContent::Assigned(value.clone()));
                Ok((Some(dot), i64::from(known.is_empty())))
            }
            Update::Clear => {
                let live = !self.leaves(field.as_ref()).is_empty();
                let known = self.take_parts(field, |part| !part.is_record());
                Ok((self.leave_cleared(write, field, &known), i64::from(live)))
            }
            Update::Expire(until) => {
                let live = !self.holds_all().is_empty();
                self.take_parts(field, |part| matches!(part.content, PartContent::Expires(_)));
                // The change applies only to versions with earlier stamps, and their coordinator's clock may be ahead.
                let above = self.versions().iter().map(|version| WallTime(version.stamp.0.saturating_add(1)));
                let stamp = above.fold(write.stamp, WallTime::max);
                let write = Write { stamp, ..write };
                let dot = live.then(|| self.leave(write, field, PartContent::Expires(*until)));
                Ok((dot, i64::from(live)))
            }
        }
    }

    /// Removes and returns the parts of `field` for which `meant` returns true.
    pub(in crate::causal) fn take_parts(
        &mut self,
        field: &Option<Bytes>,
        meant: impl Fn(&TypedPart) -> bool,
    ) -> Vec<TypedPart> {
        self.extract(|part| part.field == *field && meant(part))
    }
}

#[cfg(test)]
mod tests;
