//! Counter commands.

use std::borrow::ToOwned;
use std::string::String;
use std::vec;

use crate::causal::types::edit::Update;
use crate::causal::types::part::{Holds, Kind};
use crate::real::redis::action::Action;
use crate::real::redis::commands::{change, edit};
use crate::real::redis::shape::Shape;
use crate::real::redis::spec::{ONE, Spec};
use crate::real::redis::word::integer;

pub const ANSWER: &str = "No update is lost. The replies are exact while one replica handles all increments of the \
                          key. During a fault or a layout change, or if `W` is zoned or less than a majority, clients \
                          can get the same number or skip one. An increment that races with `DEL` or `SET` may be \
                          deleted although its reply counts from the new value, and a reply can miss a `SET` that has \
                          not reached that replica yet. If concurrent increments add up to more than 64 bits can \
                          hold, the counter shows the nearest limit. Keys that begin with `strong:` are always \
                          exact.";

pub const TABLE: &[Spec] = &[
    Spec::new("INCR", 2, "write denyoom fast", ONE, |args| Ok(count(args[0], 1))).but(ANSWER),
    Spec::new("DECR", 2, "write denyoom fast", ONE, |args| Ok(count(args[0], -1))).but(ANSWER),
    Spec::new("INCRBY", 3, "write denyoom fast", ONE, |args| Ok(count(args[0], integer(args[1])?)))
        .but(ANSWER),
    Spec::new("DECRBY", 3, "write denyoom fast", ONE, decrby).but(ANSWER),
];

pub fn count(key: &[u8], by: i64) -> Action {
    const TEXTS: &[Holds] = &[Holds::Plain, Holds::Leaf(Kind::Register)];
    let shape = Shape::Count(TEXTS, "ERR value is not an integer or out of range");
    change(shape, key, vec![edit(None, Update::Count(by))])
}

fn decrby(args: &[&[u8]]) -> Result<Action, String> {
    let by = integer(args[1])?.checked_neg();
    Ok(count(args[0], by.ok_or_else(|| "ERR decrement would overflow".to_owned())?))
}
