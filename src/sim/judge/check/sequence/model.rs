//! [`Model`]: one key of a Redis server. The model shares no code with the store's own types.

use core::fmt;
use std::string::ToString;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Instant;
use crate::sim::world::operation::{Kind, Lifetime, Operation, fields, number};

#[derive(Clone, Debug, Default)]
pub struct Model {
    content: Option<Content>,
    lifetime: Option<Lifetime>,
}

#[derive(Clone, Debug)]
enum Content {
    Text(Bytes),
    Set(SortedSet<Bytes>),
    Hash(SortedMap<Bytes, Bytes>),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Reply {
    /// A string, the members of a set, or the alternating fields and values of a hash.
    Value(Vec<Bytes>, Option<Lifetime>),
    Number(i64),
    WrongType,
}

impl Model {
    /// Returns the key after a put or a delete.
    pub fn after(write: &Operation) -> Model {
        Model { content: write.value.clone().map(Content::Text), lifetime: write.lifetime }
    }

    /// Returns the key as every node sees it between `start` and `end`, or `None` if the nodes may disagree.
    pub fn during(self, start: Instant, end: Instant) -> Option<Model> {
        match self.lifetime {
            Some(lifetime) if lifetime.over_from_ns <= start.0 => Some(Model::default()),
            Some(lifetime) if lifetime.sure_until_ns <= end.0 => None,
            _ => Some(self),
        }
    }

    /// Returns whether a sloppy edit may have another effect if its coordinator has missed a write.
    /// The edit may then fall under a past expiry time, give the key a second type, or leave an increment in a field.
    pub fn needs_latest_copy(&self, edit: &Operation) -> bool {
        let overwrites_number = || match (edit.kind, &self.content, &edit.value) {
            (Kind::Hset, Some(Content::Hash(hash)), Some(operand)) => fields(operand)
                .any(|(field, _)| hash.get(&Bytes::new(field)).is_some_and(|held| number(held).is_some())),
            _ => false,
        };
        // Even an `EXPIRE` counts, because it leaves the expired data in place for the next edit.
        edit.kind.is_edit() && self.lifetime.is_some_and(|lifetime| lifetime.over_from_ns <= edit.start.0)
            || matches!(edit.kind, Kind::Incr | Kind::Sadd | Kind::Hset | Kind::Hincr)
                && (self.clone().apply(edit) == Some(Reply::WrongType) || overwrites_number())
    }

    /// Applies an operation and returns the reply, or `None` if the operation applies only to registers.
    pub fn apply(&mut self, operation: &Operation) -> Option<Reply> {
        let existed = i64::from(self.content.is_some());
        let result = match operation.kind {
            Kind::Cas | Kind::GetSet => return None,
            Kind::Get => return Some(Reply::Value(self.values(), self.lifetime)),
            Kind::Put | Kind::Delete => {
                *self = Model::after(operation);
                Some(if operation.kind == Kind::Delete { existed } else { 0 })
            }
            Kind::KeepTtl => {
                self.content = operation.value.clone().map(Content::Text);
                Some(0)
            }
            Kind::Expire => {
                self.lifetime = operation.lifetime;
                Some(existed)
            }
            kind => self.edit(kind, operation.value.as_ref()?),
        };
        if self.values().is_empty() {
            *self = Model::default();
        }
        Some(result.map_or(Reply::WrongType, Reply::Number))
    }

    /// Applies an edit and returns its result, or `None` if the key or the field has a different type.
    fn edit(&mut self, kind: Kind, operand: &Bytes) -> Option<i64> {
        let zero = || Bytes::from("0");
        let content = self.content.get_or_insert_with(|| match kind {
            Kind::Incr => Content::Text(zero()),
            Kind::Sadd | Kind::Srem => Content::Set(SortedSet::new()),
            _ => Content::Hash(SortedMap::new()),
        });
        let fields = fields(operand).map(|(field, value)| (Bytes::new(field), Bytes::new(value)));
        match (kind, content) {
            (Kind::Incr, Content::Text(text)) => add(text, operand),
            (Kind::Sadd, Content::Set(set)) => Some(set.insert(operand.clone()).into()),
            (Kind::Srem, Content::Set(set)) => Some(set.remove(operand).into()),
            (Kind::Hset, Content::Hash(hash)) => {
                Some(fields.map(|(field, value)| i64::from(hash.insert(field, value).is_none())).sum())
            }
            (Kind::Hdel, Content::Hash(hash)) => {
                Some(fields.map(|(field, _)| i64::from(hash.remove(&field).is_some())).sum())
            }
            (Kind::Hincr, Content::Hash(hash)) => {
                fields.map(|(field, step)| add(hash.entry(field).or_insert_with(zero), &step)).last()?
            }
            _ => None,
        }
    }

    fn values(&self) -> Vec<Bytes> {
        match &self.content {
            None => Vec::new(),
            Some(Content::Text(text)) => [text.clone()].into(),
            Some(Content::Set(set)) => set.iter().cloned().collect(),
            Some(Content::Hash(hash)) => {
                hash.iter().flat_map(|(field, value)| [field, value]).cloned().collect()
            }
        }
    }
}

fn add(text: &mut Bytes, step: &[u8]) -> Option<i64> {
    let sum = number(text)?.wrapping_add(number(step)?);
    *text = Bytes::from(sum.to_string().as_str());
    Some(sum)
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (values, lifetime) = match self {
            Reply::Number(number) => return write!(f, "{number}"),
            Reply::WrongType => return f.write_str("a type error"),
            Reply::Value(values, _) if values.is_empty() => return f.write_str("nothing"),
            Reply::Value(values, lifetime) => (values, lifetime),
        };
        let shown = values.iter().map(|value| value.escape_ascii().to_string());
        let shown: Vec<_> = shown.map(|text| text.trim_end_matches('.').to_string()).collect();
        f.write_str(&shown.join(" "))?;
        lifetime.map_or(Ok(()), |lifetime| write!(f, " (valid until {})", Instant(lifetime.sure_until_ns)))
    }
}
