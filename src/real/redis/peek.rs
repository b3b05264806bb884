//! The reply to `KV.PEEK`: the versions of a key stored on one node's disk.

use std::format;
use std::string::ToString;
use std::vec;

use crate::causal::siblings::{Siblings, Version};
use crate::causal::types::part::{PartContent, TypedPart};
use crate::node::request::Rejection;
use crate::real::redis::resp::Value;

/// Returns the reply to `KV.PEEK`.
pub fn reply(held: Result<Siblings, Rejection>) -> Result<Value, Rejection> {
    let siblings = held?;
    let versions = siblings.versions().iter().map(version);
    Ok(Value::Array(versions.chain(siblings.parts().iter().map(part)).collect()))
}

/// Returns one part of a convergent value, formatted much like a version: dot, stamp, field (if the part belongs to
/// one) and content.
fn part(part: &TypedPart) -> Value {
    let stamp = i64::try_from(part.stamp.0).unwrap_or(i64::MAX);
    let content = match &part.content {
        PartContent::Member(bytes) | PartContent::Assigned(bytes) => Value::Bulk(bytes.clone()),
        PartContent::Counted(counted) => Value::bulk(&format!("counted {}", counted.total)),
        PartContent::Expires(until) => match until {
            Some(until) => Value::bulk(&format!("expires at {}", until.0)),
            None => Value::bulk("does not expire"),
        },
        PartContent::Cleared(cleared) => Value::bulk(&format!("cleared for {} actors", cleared.len())),
    };
    let field = part.field.clone().map(Value::Bulk);
    let start = [Value::bulk(&part.dot.to_string()), Value::Integer(stamp)].into_iter();
    Value::Array(start.chain(field).chain([content]).collect())
}

fn version(version: &Version) -> Value {
    let stamp = i64::try_from(version.stamp.0).unwrap_or(i64::MAX);
    let value = version.value.clone().map_or(Value::Null, Value::Bulk);
    Value::Array(vec![Value::bulk(&version.dot.to_string()), Value::Integer(stamp), value])
}
