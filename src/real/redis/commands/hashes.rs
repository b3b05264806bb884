//! Hash commands. Each hash field holds a register, a counter or a set.

use std::borrow::ToOwned;
use std::string::{String, ToString};
use std::time::Duration;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::causal::types::edit::{Edit, Update};
use crate::causal::types::part::{Holds, Kind};
use crate::causal::types::view::Leaf;
use crate::real::redis::action::Action;
use crate::real::redis::attempts::is_soon;
use crate::real::redis::chance;
use crate::real::redis::commands::{BOTH, change, check_field, edit, numbers, owned, wrong_number};
use crate::real::redis::decimal::{Decimal, is_infinite};
use crate::real::redis::held::{WRONG_TYPE, field, text_of};
use crate::real::redis::keys::Touch;
use crate::real::redis::lifetime::rest;
use crate::real::redis::options::Taker;
use crate::real::redis::resp::Value;
use crate::real::redis::shape::{Shape, Show};
use crate::real::redis::spec::{ONE, Spec};
use crate::real::redis::task::Task;
use crate::real::redis::view::shown;
use crate::real::redis::word::{SYNTAX, integer, is};

type Fields = Vec<(Bytes, Leaf)>;

/// `HINCRBYFLOAT` waits for a hash that expires within this time. Its write would probably arrive too late and put the
/// old total into a new hash, where clients of other nodes could build on it.
const IMMINENT_MILLIS: i64 = 50;

const NO_LIFETIME: &str =
    "Fields have no expiry times of their own, so the result is -1, or -2 for a missing field.";

pub const TABLE: &[Spec] = &[
    Spec::new("HSET", -4, "write denyoom fast", ONE, |args| hset("hset", Shape::Result, args)).but(BOTH),
    Spec::new("HMSET", -4, "write denyoom fast", ONE, |args| hset("hmset", Shape::Set, args)),
    Spec::new("HGET", 3, "readonly fast", ONE, hget),
    Spec::new("HMGET", -3, "readonly fast", ONE, hmget),
    Spec::new("HDEL", -3, "write fast", ONE, hdel).but(BOTH),
    Spec::new("HGETALL", 2, "readonly", ONE, |args| {
        Ok(show_map(args[0], |fields| Ok(Value::Map(pairs(fields).collect()))))
    }),
    Spec::new("HKEYS", 2, "readonly", ONE, |args| {
        Ok(show_map(args[0], |fields| Ok(Value::Array(pairs(fields).map(|(name, _)| name).collect()))))
    }),
    Spec::new("HVALS", 2, "readonly", ONE, |args| {
        Ok(show_map(args[0], |fields| Ok(Value::Array(pairs(fields).map(|(_, value)| value).collect()))))
    }),
    Spec::new("HLEN", 2, "readonly fast", ONE, |args| {
        Ok(show_map(args[0], |fields| Ok(Value::Integer(fields.len() as i64))))
    }),
    Spec::new("HEXISTS", 3, "readonly fast", ONE, hexists),
    Spec::new("HSTRLEN", 3, "readonly fast", ONE, hstrlen),
    Spec::new("HINCRBY", 4, "write denyoom fast", ONE, |args| {
        let shape = Shape::Count(&[Holds::Leaf(Kind::Register)], "ERR hash value is not an integer");
        Ok(change(shape, args[0], vec![edit(Some(args[1]), Update::Count(integer(args[2])?))]))
    })
    .but(numbers::ANSWER),
    Spec::new("HINCRBYFLOAT", 4, "write denyoom fast", ONE, hincrbyfloat).but(
        "A concurrent change to the field through another node can be lost. It waits for a hash that \
         expires within 50 ms. If its write takes longer than that, the old total can outlive the hash. For \
         numeric limits, see `INCRBYFLOAT`.",
    ),
    Spec::new("HRANDFIELD", -2, "readonly", ONE, hrandfield),
    Spec::new("HTTL", -5, "readonly fast", ONE, field_lifetimes).but(NO_LIFETIME),
    Spec::new("HPTTL", -5, "readonly fast", ONE, field_lifetimes).but(NO_LIFETIME),
    Spec::new("HEXPIRETIME", -5, "readonly fast", ONE, field_lifetimes).but(NO_LIFETIME),
    Spec::new("HPEXPIRETIME", -5, "readonly fast", ONE, field_lifetimes).but(NO_LIFETIME),
    Spec::new("HPERSIST", -5, "write fast", ONE, field_lifetimes).but(NO_LIFETIME),
];

fn show_map(key: &[u8], show: impl Fn(Fields) -> Result<Value, String> + Send + Sync + 'static) -> Action {
    Action::look(key, Show::new(move |held| show(held.distinct_fields()?)))
}

/// Like [`show_map`], but keeps both values of a field with two types, so that [`field`] reports the conflict.
fn show_named(key: &[u8], show: impl Fn(Fields) -> Result<Value, String> + Send + Sync + 'static) -> Action {
    Action::look(key, Show::new(move |held| show(held.map()?)))
}

fn pairs(fields: Fields) -> impl Iterator<Item = (Value, Value)> {
    fields.into_iter().map(|(name, leaf)| (Value::Bulk(name), shown(leaf)))
}

pub(super) fn hset(name: &str, shape: Shape, args: &[&[u8]]) -> Result<Action, String> {
    let (key, pairs) = (args[0], &args[1..]);
    if !pairs.len().is_multiple_of(2) {
        return Err(wrong_number(name));
    }
    let assign = |pair: &[&[u8]]| edit(Some(pair[0]), Update::Assign(Bytes::new(pair[1])));
    Ok(change(shape, key, pairs.chunks(2).map(assign).collect()))
}

fn hget(args: &[&[u8]]) -> Result<Action, String> {
    let name = Bytes::new(args[1]);
    let show = move |fields: Fields| Ok(field(&fields, &name)?.cloned().map_or(Value::Null, shown));
    Ok(show_named(args[0], show))
}

fn hmget(args: &[&[u8]]) -> Result<Action, String> {
    let names = owned(&args[1..]);
    Ok(show_named(args[0], move |fields| {
        let leaves = names.iter().map(|name| field(&fields, name)).collect::<Result<Vec<_>, _>>()?;
        // A client can name a large set thousands of times.
        let held: usize = fields.iter().map(|(_, leaf)| leaf.members()).sum();
        let asked: usize = leaves.iter().flatten().map(|leaf| leaf.members()).sum();
        if asked > held + chance::REPEATED_MAX as usize {
            return Err("ERR the reply is too large: name each field that holds a set only once".to_owned());
        }
        Ok(Value::Array(leaves.into_iter().map(|leaf| leaf.cloned().map_or(Value::Null, shown)).collect()))
    }))
}

fn hdel(args: &[&[u8]]) -> Result<Action, String> {
    Ok(change(
        Shape::Result,
        args[0],
        args[1..].iter().map(|field| edit(Some(field), Update::Clear)).collect(),
    ))
}

fn hexists(args: &[&[u8]]) -> Result<Action, String> {
    let name = Bytes::new(args[1]);
    let exists = move |fields: Fields| fields.iter().any(|(field, _)| *field == name);
    Ok(show_map(args[0], move |fields| Ok(Value::Integer(exists(fields).into()))))
}

/// Answers a question about the expiry times of fields. Object mappers ask it before they overwrite a hash.
fn field_lifetimes(args: &[&[u8]]) -> Result<Action, String> {
    if !is(args[1], "FIELDS") {
        return Err("ERR Mandatory argument FIELDS is missing or not at the right position".to_owned());
    }
    let names = owned(&args[3..]);
    match integer(args[2]) {
        Ok(count) if count == names.len() as i64 => {}
        Ok(1..) => return Err("ERR The `numfields` parameter must match the number of arguments".to_owned()),
        _ => return Err("ERR Number of fields must be a positive integer".to_owned()),
    }
    Ok(show_map(args[0], move |fields| {
        let exists = |name| fields.binary_search_by(|(field, _)| field.cmp(name)).is_ok();
        Ok(Value::Array(
            names.iter().map(|name| Value::Integer(if exists(name) { -1 } else { -2 })).collect(),
        ))
    }))
}

fn hstrlen(args: &[&[u8]]) -> Result<Action, String> {
    let name = Bytes::new(args[1]);
    Ok(show_named(args[0], move |fields| {
        let text = field(&fields, &name)?.map_or_else(|| Some(Bytes::default()), text_of);
        text.map(|text| Value::Integer(text.len() as i64)).ok_or_else(|| WRONG_TYPE.to_owned())
    }))
}

fn hincrbyfloat(args: &[&[u8]]) -> Result<Action, String> {
    check_field(args[1])?;
    if is_infinite(args[2]) {
        return Err("ERR value is NaN or Infinity".to_owned());
    }
    let (key, name, by) = (Bytes::new(args[0]), Bytes::new(args[1]), Decimal::parse(args[2])?);
    let touches = vec![Touch::write(&key)];
    Ok(Action::Task(Task::new(Taker::Steps, touches, async move |node| {
        let mut held = node.read(&key).await?;
        if let Some(millis) = held.until.map(rest).filter(|&millis| millis < IMMINENT_MILLIS) {
            tokio::time::sleep(Duration::from_millis(millis.unsigned_abs() + 1)).await;
            held = node.read(&key).await?;
        }
        let until = held.until;
        let leaf = held.field(&name)?;
        let existed = leaf.is_some();
        let old = match leaf {
            Some(leaf) => Decimal::parse(&text_of(&leaf).ok_or(WRONG_TYPE)?)
                .map_err(|_| "ERR hash value is not a float".to_owned())?,
            None => Decimal::ZERO,
        };
        let assign = |value: &Bytes| node.edit(&key, vec![edit(Some(&name), Update::Assign(value.clone()))]);
        let mut next = Bytes::from(old.plus(by)?.to_string().as_str());
        if assign(&next).await? == 1 && existed && until.is_some_and(is_soon) {
            // The field was gone, so the hash may have expired since the read. Its total must not carry over.
            next = Bytes::from(Decimal::ZERO.plus(by)?.to_string().as_str());
            assign(&next).await?;
        }
        Ok(Value::Bulk(next))
    })))
}

fn hrandfield(args: &[&[u8]]) -> Result<Action, String> {
    let (count, with_values) = match &args[1..] {
        [] => {
            let first =
                |fields| chance::pick(fields, 1).pop().map_or(Value::Null, |(name, _)| Value::Bulk(name));
            return Ok(show_map(args[0], move |fields| Ok(first(fields))));
        }
        [count] => (chance::count(count)?, false),
        [count, word] if is(word, "WITHVALUES") => match chance::count(count)? {
            count if count.unsigned_abs() > i64::MAX as u64 / 2 => {
                return Err("ERR value is out of range".to_owned());
            }
            count => (count, true),
        },
        _ => return Err(SYNTAX.to_owned()),
    };
    Ok(show_map(args[0], move |fields| {
        let chosen = chance::pick(fields.iter().collect(), count);
        let members = |(_, leaf): &&(Bytes, Leaf)| leaf.members();
        if with_values && count < 0 && chosen.iter().map(members).sum::<usize>() as i64 > chance::REPEATED_MAX
        {
            return Err(chance::too_many());
        }
        Ok(match with_values {
            true => Value::Pairs(pairs(chosen.into_iter().cloned().collect()).collect()),
            false => Value::Array(chosen.iter().map(|(name, _)| Value::Bulk(name.clone())).collect()),
        })
    }))
}

/// Non-Redis commands. `KV.ASSIGN` writes a register; the others modify a set stored in a hash field.
pub const OWN: &[Spec] = &[
    Spec::new("KV.HSADD", -4, "write denyoom fast", ONE, |args| Ok(members(args, Update::Add)))
        .own("key field member...", "Adds members to a set stored in a hash field."),
    Spec::new("KV.HSREM", -4, "write fast", ONE, |args| Ok(members(args, Update::TakeOut)))
        .own("key field member...", "Removes members from a set stored in a hash field."),
    Spec::new("KV.ASSIGN", 3, "write denyoom fast", ONE, assign)
        .own("key value", "Like SET, but if writes are concurrent, the last writer wins."),
];

fn members(args: &[&[u8]], update: fn(Bytes) -> Update) -> Action {
    let field = Some(Bytes::new(args[1]));
    let members =
        args[2..].iter().map(|member| Edit { field: field.clone(), update: update(Bytes::new(member)) });
    change(Shape::Result, args[0], members.collect())
}

fn assign(args: &[&[u8]]) -> Result<Action, String> {
    Ok(change(Shape::Set, args[0], vec![edit(None, Update::Assign(Bytes::new(args[1])))]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::redis::held::{Content, Held};
    use std::assert_matches;

    #[test]
    fn a_field_with_two_types_is_listed_once() {
        let reply = |action| {
            let Ok(Action::Ask { shape: Shape::Look(show), .. }) = action else { panic!("expected a read") };
            let leaves = [Leaf::Set(vec!["m".into()]), Leaf::Register("v".into())];
            let content = Content::Map(leaves.map(|leaf| (Bytes::from("f"), leaf)).into());
            show.reply(Held { content, context: Bytes::default(), stamp: None, until: None })
        };
        let listed = reply(hrandfield(&[b"k", b"5", b"WITHVALUES"]));
        assert_eq!(listed, Value::Pairs(vec![(Value::bulk("f"), Value::bulk("v"))]));
        assert_matches!(reply(hget(&[b"k", b"f"])), Value::Error(_));
    }
}
