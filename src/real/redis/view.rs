//! Formats convergent values for replies.

use std::string::ToString;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::causal::types::view::{Leaf, View};
use crate::real::redis::resp::Value;

/// Returns the elements that follow the context in a `KV.GET` reply: the value of a counter or register, the members of
/// a set, or the alternating fields and values of a map.
pub fn flat(view: View) -> Vec<Value> {
    match view {
        View::Leaf(Leaf::Set(members)) => members.into_iter().map(Value::Bulk).collect(),
        View::Leaf(leaf) => vec![shown(leaf)],
        View::Map(fields) => {
            fields.into_iter().flat_map(|(field, leaf)| [Value::Bulk(field), shown(leaf)]).collect()
        }
    }
}

/// Returns the view as a single value. A map becomes a [`Value::Map`] from field names to values.
pub fn whole(view: View) -> Value {
    match view {
        View::Leaf(leaf) => shown(leaf),
        View::Map(fields) => {
            Value::Map(fields.into_iter().map(|(field, leaf)| (Value::Bulk(field), shown(leaf))).collect())
        }
    }
}

/// Returns the value of a counter, a register or a set.
pub fn shown(leaf: Leaf) -> Value {
    match leaf {
        Leaf::Counter(value) => Value::bulk(&value.to_string()),
        Leaf::Register(value) => Value::Bulk(value),
        Leaf::Set(members) => list(members),
    }
}

fn list(members: Vec<Bytes>) -> Value {
    Value::Array(members.into_iter().map(Value::Bulk).collect())
}
