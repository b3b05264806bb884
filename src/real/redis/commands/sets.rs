//! Set commands.

use std::borrow::ToOwned;
use std::string::String;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::limits::EDITS_MAX;
use crate::causal::types::edit::Update;
use crate::node::request::{Command, Outcome};
use crate::real::redis::action::{Action, request};
use crate::real::redis::attempts::BUSY;
use crate::real::redis::commands::{bulks, change, edit, owned};
use crate::real::redis::handle::Handle;
use crate::real::redis::held::{Content, Held};
use crate::real::redis::keys::Touch;
use crate::real::redis::options::Taker;
use crate::real::redis::replace::{overwrite, replace};
use crate::real::redis::resp::Value;
use crate::real::redis::shape::{Shape, Show};
use crate::real::redis::spec::{ALL, NONE, ONE, Spec, TWO};
use crate::real::redis::task::Task;
use crate::real::redis::word::{SYNTAX, integer, is};
use crate::real::redis::{chance, reply};

/// `SPOP` retries if another client has already removed a chosen member. It gives up after this many attempts in a row
/// that have removed nothing.
const ATTEMPTS: usize = 4;
/// The number of writes into which `SPOP` divides the removal of many members.
const REMOVALS: usize = 10;

const MERGED: &str = "An addition wins over a concurrent removal. The returned count comes from a single replica: \
                      if two clients make the same change at the same moment, both replies can count it.";
const SEVERAL: &str = "The keys are read separately, not atomically.";
const STORE: &str = "The keys are read separately, and the result is written afterwards.";

pub const TABLE: &[Spec] = &[
    Spec::new("SADD", -3, "write denyoom fast", ONE, |args| Ok(edits(args, Update::Add))).but(MERGED),
    Spec::new("SREM", -3, "write fast", ONE, |args| Ok(edits(args, Update::TakeOut))).but(MERGED),
    Spec::new("SMEMBERS", 2, "readonly", ONE, |args| Ok(show_set(args[0], set_of))),
    Spec::new("SCARD", 2, "readonly fast", ONE, |args| {
        Ok(show_set(args[0], |members| Value::Integer(members.len() as i64)))
    }),
    Spec::new("SISMEMBER", 3, "readonly fast", ONE, |args| {
        let member = Bytes::new(args[1]);
        Ok(show_set(args[0], move |members| is_member(&members, &member)))
    }),
    Spec::new("SMISMEMBER", -3, "readonly fast", ONE, |args| {
        let wanted = owned(&args[1..]);
        let each = move |members: Vec<Bytes>| wanted.iter().map(|one| is_member(&members, one)).collect();
        Ok(show_set(args[0], move |members| Value::Array(each(members))))
    }),
    Spec::new("SRANDMEMBER", -2, "readonly", ONE, srandmember),
    Spec::new("SPOP", -2, "write fast", ONE, spop).but(
        "Concurrent clients on different nodes can get the same member, more often with a count above 10. If a \
         later step fails, the reply is short. If that step's outcome is unknown, the reply includes members that \
         may still be in the set. If other clients take the chosen members first four times in a row, the reply is \
         short too, or `OVERLOADED` if it would be empty.",
    ),
    Spec::new("SMOVE", 4, "write fast", TWO, smove).but(
        "The member is briefly in both sets. If two nodes move it at once, it can end up in both targets, \
         or be lost if the directions are opposite.",
    ),
    Spec::new("SINTER", -2, "readonly", ALL, |keys| Ok(combine(keys, inter))).but(SEVERAL),
    Spec::new("SUNION", -2, "readonly", ALL, |keys| Ok(combine(keys, union))).but(SEVERAL),
    Spec::new("SDIFF", -2, "readonly", ALL, |keys| Ok(combine(keys, diff))).but(SEVERAL),
    Spec::new("SINTERCARD", -3, "readonly movablekeys", NONE, sintercard).but(SEVERAL),
    Spec::new("SINTERSTORE", -3, "write denyoom", ALL, |args| Ok(store(args, inter))).but(STORE),
    Spec::new("SUNIONSTORE", -3, "write denyoom", ALL, |args| Ok(store(args, union))).but(STORE),
    Spec::new("SDIFFSTORE", -3, "write denyoom", ALL, |args| Ok(store(args, diff))).but(STORE),
];

fn edits(args: &[&[u8]], update: fn(Bytes) -> Update) -> Action {
    let each = args[1..].iter().map(|member| edit(None, update(Bytes::new(member))));
    change(Shape::Result, args[0], each.collect())
}

fn show_set(key: &[u8], show: impl Fn(Vec<Bytes>) -> Value + Send + Sync + 'static) -> Action {
    Action::look(key, Show::new(move |held| Ok(show(held.set()?))))
}

fn set_of(members: Vec<Bytes>) -> Value {
    Value::Set(members.into_iter().map(Value::Bulk).collect())
}

fn is_member(members: &[Bytes], member: &Bytes) -> Value {
    Value::Integer(members.binary_search(member).is_ok().into())
}

fn srandmember(args: &[&[u8]]) -> Result<Action, String> {
    match &args[1..] {
        [] => {
            let one = |members| chance::pick(members, 1).pop().map_or(Value::Null, Value::Bulk);
            Ok(show_set(args[0], one))
        }
        [count] => {
            let count = chance::count(count)?;
            Ok(show_set(args[0], move |members| bulks(chance::pick(members, count))))
        }
        _ => Err(SYNTAX.to_owned()),
    }
}

fn spop(args: &[&[u8]]) -> Result<Action, String> {
    let count = match &args[1..] {
        [] => None,
        [count] => match integer(count) {
            Ok(count) if count >= 0 => Some(count),
            _ => return Err("ERR value is out of range, must be positive".to_owned()),
        },
        _ => return Err(SYNTAX.to_owned()),
    };
    let key = Bytes::new(args[0]);
    let touches = vec![Touch::write(&key)];
    Ok(Action::Task(Task::new(Taker::Steps, touches, async move |node| {
        let mut taken = match pop(&node, &key, count.unwrap_or(1)).await {
            // The command's writes have removed nothing, so its outcome is not unknown.
            Err(error) if error == BUSY => return Ok(Value::Error(error)),
            taken => taken?,
        };
        Ok(match count {
            Some(_) => set_of(taken),
            None => taken.pop().map_or(Value::Null, Value::Bulk),
        })
    })))
}

/// Removes up to `count` random members and returns them. A write that removes nothing contributes nothing to the
/// result, because another client has taken its members.
async fn pop(node: &Handle, key: &Bytes, count: i64) -> Result<Vec<Bytes>, String> {
    let (mut taken, mut together, mut fruitless) = (Vec::new(), EDITS_MAX, 0);
    while fruitless < ATTEMPTS {
        let (before, missing) = (taken.len(), count - taken.len() as i64);
        let chosen = match node.read(key).await.and_then(Held::set) {
            Ok(members) => chance::pick(members, missing),
            Err(_) if !taken.is_empty() => break,
            Err(error) => return Err(error),
        };
        if chosen.is_empty() {
            return Ok(taken);
        }
        let mut is_exhausted = (chosen.len() as i64) < missing;
        // Each removal rewrites the set, but only the removal of a single member shows whether another client took it.
        for members in chosen.chunks(chosen.len().div_ceil(REMOVALS).min(together)) {
            let edits = members.iter().map(|member| edit(None, Update::TakeOut(member.clone()))).collect();
            match node.ask(vec![request(key, Command::Edit { edits })]).await?.remove(0) {
                Outcome::Written { result, .. } => {
                    taken.extend_from_slice(if result > 0 { members } else { &[] });
                    if members.len() > 1 && result < members.len() as i64 {
                        (together, is_exhausted) = (1, false);
                        break;
                    }
                }
                failure if taken.is_empty() => return Err(reply::error(&failure)),
                // A reply that is not an error must have every member that may no longer be in the set.
                Outcome::Unknown { .. } => return Ok([&taken, members].concat()),
                _ => return Ok(taken),
            }
        }
        // Clients take a short reply to mean that the set was empty. Members added since the read must not prolong the
        // command, though.
        if taken.len() as i64 >= count || is_exhausted && !taken.is_empty() {
            break;
        }
        fruitless = if taken.len() > before { 0 } else { fruitless + 1 };
    }
    // An empty reply would claim that the set is empty.
    if taken.is_empty() { Err(BUSY.into()) } else { Ok(taken) }
}

fn smove(args: &[&[u8]]) -> Result<Action, String> {
    let (from, to, member) = (Bytes::new(args[0]), Bytes::new(args[1]), Bytes::new(args[2]));
    let touches = vec![Touch::write(&from), Touch::write(&to)];
    Ok(Action::Task(Task::new(Taker::Steps, touches, async move |node| {
        let held = node.read_all(&[from.clone(), to.clone()]).await?;
        // As in Redis, the second key's type matters only if the first key exists.
        if !held[0].exists() {
            return Ok(Value::Integer(0));
        }
        let sets = held.into_iter().map(Held::set).collect::<Result<Vec<_>, _>>()?;
        if sets[0].binary_search(&member).is_err() {
            return Ok(Value::Integer(0));
        }
        if from != to {
            // The member is added to the new set before it is removed from the old one, so after a failure it may be in
            // both sets, but it is never lost.
            node.edit(&to, vec![edit(None, Update::Add(member.clone()))]).await?;
            node.edit(&from, vec![edit(None, Update::TakeOut(member))]).await?;
        }
        Ok(Value::Integer(1))
    })))
}

/// A function that combines several sets, each given as a sorted list of members.
type Combine = fn(Vec<Vec<Bytes>>) -> Vec<Bytes>;

fn inter(mut sets: Vec<Vec<Bytes>>) -> Vec<Bytes> {
    let Some(mut all) = sets.pop() else { return Vec::new() };
    sets.iter().for_each(|other| all.retain(|member| other.binary_search(member).is_ok()));
    all
}

fn union(sets: Vec<Vec<Bytes>>) -> Vec<Bytes> {
    let mut all = sets.concat();
    all.sort_unstable();
    all.dedup();
    all
}

fn diff(mut sets: Vec<Vec<Bytes>>) -> Vec<Bytes> {
    let others = union(sets.split_off(1.min(sets.len())));
    let first = sets.pop().unwrap_or_default();
    first.into_iter().filter(|member| others.binary_search(member).is_err()).collect()
}

async fn combined(node: &Handle, keys: &[Bytes], how: Combine) -> Result<Vec<Bytes>, String> {
    let held = node.read_all(keys).await?;
    Ok(how(held.into_iter().map(Held::set).collect::<Result<_, _>>()?))
}

fn combine(keys: &[&[u8]], how: Combine) -> Action {
    let keys = owned(keys);
    let touches = keys.iter().map(Touch::read).collect();
    Action::Task(Task::new(Taker::Gets, touches, async move |node| {
        Ok(set_of(combined(&node, &keys, how).await?))
    }))
}

fn sintercard(args: &[&[u8]]) -> Result<Action, String> {
    let count = integer(args[0]).ok().and_then(|count| usize::try_from(count).ok());
    let count = count.filter(|&count| count > 0).ok_or("ERR numkeys should be greater than 0")?;
    let keys = args.get(1..=count).ok_or("ERR Number of keys can't be greater than number of args")?;
    let limit = match &args[count + 1..] {
        [] => 0,
        [word, limit] if is(word, "LIMIT") => match integer(limit) {
            Ok(limit) if limit >= 0 => limit,
            _ => return Err("ERR LIMIT can't be negative".to_owned()),
        },
        _ => return Err(SYNTAX.to_owned()),
    };
    let keys = owned(keys);
    let touches = keys.iter().map(Touch::read).collect();
    Ok(Action::Task(Task::new(Taker::Gets, touches, async move |node| {
        let count = combined(&node, &keys, inter).await?.len() as i64;
        Ok(Value::Integer(if limit > 0 { count.min(limit) } else { count }))
    })))
}

fn store(args: &[&[u8]], how: Combine) -> Action {
    let (to, keys) = (Bytes::new(args[0]), owned(&args[1..]));
    let touches = keys.iter().map(Touch::read).chain([Touch::write(&to)]).collect();
    Action::Task(Task::new(Taker::Steps, touches, async move |node| {
        let own = keys.iter().position(|key| *key == to);
        let held =
            if own.is_some() { node.read_all_patiently(&keys).await? } else { node.read_all(&keys).await? };
        // If the destination is a source too, a member that this read has missed is not part of the result. Removing
        // it would lose it, so the write must not be based on a later read.
        let own = own.map(|at| held[at].clone());
        let members = how(held.into_iter().map(Held::set).collect::<Result<_, _>>()?);
        let count = members.len() as i64;
        match own {
            Some(old) => overwrite(&node, &to, old, Content::Set(members), None).await?,
            None if members.is_empty() => replace(&node, &to, Content::Nothing, None).await?,
            None => replace(&node, &to, Content::Set(members), None).await?,
        }
        Ok(Value::Integer(count))
    }))
}
