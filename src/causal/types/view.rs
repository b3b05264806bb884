//! [`View`]: the value computed from a key's parts.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::sorted::{OrderBy, SortedSet, byte_order};
use crate::causal::siblings::{SiblingsOf, Value};
use crate::causal::types::counter::Counter;
use crate::causal::types::part::{Holds, Kind, TypedPart};

/// The value of a map field, or of a key that is not a map.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Leaf {
    Counter(i64),
    /// The members of a set, in byte order.
    Set(Vec<Bytes>),
    Register(Bytes),
}

/// The value of a key with a convergent type.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum View {
    Leaf(Leaf),
    /// The fields of a map, sorted by name. If clients concurrently created a field with two different types, the field
    /// appears once per type.
    Map(Vec<(Bytes, Leaf)>),
}

impl Leaf {
    /// Returns the number of members if the leaf is a set, and zero otherwise.
    pub fn members(&self) -> usize {
        if let Leaf::Set(members) = self { members.len() } else { 0 }
    }

    fn bytes(&self) -> usize {
        match self {
            Leaf::Counter(_) => size_of::<i64>(),
            Leaf::Set(members) => members.iter().map(|member| member.len()).sum(),
            Leaf::Register(value) => value.len(),
        }
    }
}

impl View {
    /// Returns the total size of all fields and values, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            View::Leaf(leaf) => leaf.bytes(),
            View::Map(fields) => fields.iter().map(|(name, leaf)| name.len() + leaf.bytes()).sum(),
        }
    }

    /// Returns the total number of fields and members.
    pub fn elements(&self) -> usize {
        match self {
            View::Leaf(leaf) => leaf.members(),
            View::Map(fields) => fields.iter().map(|(_, leaf)| 1 + leaf.members()).sum(),
        }
    }

    pub fn holds(&self) -> Holds {
        match self {
            View::Map(_) => Holds::Map,
            View::Leaf(leaf) => Holds::Leaf(leaf.kind()),
        }
    }
}

impl Leaf {
    pub fn kind(&self) -> Kind {
        match self {
            Leaf::Counter(_) => Kind::Counter,
            Leaf::Set(_) => Kind::Set,
            Leaf::Register(_) => Kind::Register,
        }
    }

    /// Returns the values computed from the parts of one field, or of the key itself. In the latter case, `assigned` is
    /// the key's plain value.
    ///
    /// If a client increments an assigned integer, the stored integer does not change; the value is the sum of that
    /// integer and the counter. If one client assigns text while another increments the counter, the text wins.
    fn all(parts: &[&TypedPart], assigned: Option<&[u8]>) -> Vec<Leaf> {
        let parts = || parts.iter().copied();
        let members: Vec<&Bytes> = parts().filter_map(TypedPart::member).collect();
        let mut all = Vec::new();
        if !members.is_empty() {
            let names: Vec<&[u8]> = members.iter().map(|member| &member[..]).collect();
            let mut sorted: Vec<Bytes> =
                byte_order(&names).into_iter().map(|at| members[at].clone()).collect();
            // Each concurrent addition of the same member leaves its own part.
            sorted.dedup();
            all.push(Leaf::Set(sorted));
        }
        let register = parts().filter_map(|part| Some((part.stamp, part.dot, part.assigned()?))).max();
        let register = register.map(|(_, _, value)| value);
        let base = register.map(|value| &**value).or(assigned);
        let count = base.map_or(Some(0), integer).and_then(|base| Counter::of(parts()).added_to(base));
        all.extend(count.map(Leaf::Counter).or_else(|| register.cloned().map(Leaf::Register)));
        all
    }
}

/// Parses `text` as an integer. Accepts only the canonical form used to print counters.
pub fn integer(text: &[u8]) -> Option<i64> {
    let number: i64 = core::str::from_utf8(text).ok()?.parse().ok()?;
    let is_plain = match text {
        [b'-', digits @ ..] | digits => number == 0 && text == b"0" || matches!(digits, [b'1'..=b'9', ..]),
    };
    is_plain.then_some(number)
}

impl<V: Value> SiblingsOf<V> {
    /// Returns the parts of a field.
    pub(super) fn field(&self, field: Option<&Bytes>) -> impl Iterator<Item = &TypedPart> {
        self.parts().iter().filter(move |part| part.field.as_ref() == field)
    }

    /// Returns the most recently written plain value, ignoring deletes.
    pub(in crate::causal) fn assigned(&self) -> Option<&[u8]> {
        let values = self.versions().iter().filter(|version| version.value.is_some());
        let last = values.max_by_key(|version| (version.stamp, version.dot))?;
        last.value.as_deref()
    }

    /// Returns all of the key's types: none if the key does not exist, and several if clients concurrently created it
    /// with different types.
    pub fn holds_all(&self) -> SortedSet<Holds> {
        let (assigned, mut all) = (self.assigned(), SortedSet::new());
        // Every edit asks for the types, so neither a set nor a hash is assembled here.
        let mut own: Vec<&TypedPart> = self.field(None).filter(|part| part.member().is_none()).collect();
        own.extend(self.field(None).find(|part| part.member().is_some()));
        all.extend(Leaf::all(&own, assigned).iter().map(|leaf| Holds::Leaf(leaf.kind())));
        let mut fields =
            self.parts().iter().filter(|part| !part.is_record()).filter_map(|part| part.field.as_ref());
        all.extend(fields.any(|field| !self.leaves(Some(field)).is_empty()).then_some(Holds::Map));
        // If a client has incremented an assigned integer, the integer is treated as part of the counter rather than as
        // a plain value.
        if assigned.is_some() && !all.contains(&Holds::Leaf(Kind::Counter)) {
            all.insert(Holds::Plain);
        }
        all
    }

    /// Returns the key's convergent type, ignoring any plain values.
    pub fn holds_parts(&self) -> Option<Holds> {
        let sorted = self.sorted_by_field();
        let live = fields(&sorted).filter_map(|(field, parts)| {
            let leaf = Leaf::all(parts, None).pop()?;
            Some(if field.is_some() { Holds::Map } else { Holds::Leaf(leaf.kind()) })
        });
        live.max()
    }

    /// Returns the values of a field.
    pub(super) fn leaves(&self, field: Option<&Bytes>) -> Vec<Leaf> {
        let assigned = self.assigned().filter(|_| field.is_none());
        Leaf::all(&self.field(field).collect::<Vec<_>>(), assigned)
    }

    /// Returns the value of a key whose only type is `holds`. Returns `None` for plain values.
    pub fn view(&self, holds: Holds) -> Option<View> {
        match holds {
            Holds::Plain => None,
            Holds::Leaf(_) => self.leaves(None).into_iter().next().map(View::Leaf),
            Holds::Map => Some(View::Map(self.map_entries())),
        }
    }

    fn map_entries(&self) -> Vec<(Bytes, Leaf)> {
        let named = self.parts().iter().filter_map(|part| Some((part.field.as_deref()?, part)));
        let (names, parts): (Vec<&[u8]>, Vec<&TypedPart>) = named.unzip();
        let sorted: Vec<&TypedPart> = byte_order(&names).into_iter().map(|at| parts[at]).collect();
        let mut entries = Vec::with_capacity(sorted.len());
        for (field, parts) in fields(&sorted).filter_map(|(field, parts)| Some((field?, parts))) {
            // Nearly every field is a single assignment, which leaves nothing to resolve.
            if let [only] = parts
                && let Some(value) = only.assigned()
            {
                entries.push((field.clone(), Leaf::Register(value.clone())));
            } else {
                entries.extend(Leaf::all(parts, None).into_iter().map(|leaf| (field.clone(), leaf)));
            }
        }
        entries
    }

    fn sorted_by_field(&self) -> Vec<&TypedPart> {
        let mut parts: Vec<&TypedPart> = self.parts().iter().collect();
        parts.order_by_key(|&part| &part.field);
        parts
    }
}

/// Groups parts that are `sorted` by field.
fn fields<'a>(sorted: &'a [&'a TypedPart]) -> impl Iterator<Item = (Option<&'a Bytes>, &'a [&'a TypedPart])> {
    sorted.chunk_by(|one, next| one.field == next.field).map(|parts| (parts[0].field.as_ref(), parts))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_integers_in_canonical_form_are_accepted() {
        for (text, number) in [("0", 0), ("-7", -7), ("9223372036854775807", i64::MAX)] {
            assert_eq!(integer(text.as_bytes()), Some(number));
        }
        for text in ["", "+5", "05", "-0", "-05", " 5", "5 ", "5.0", "9223372036854775808", "x"] {
            assert_eq!(integer(text.as_bytes()), None, "{text:?}");
        }
    }
}
