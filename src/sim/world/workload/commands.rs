//! The commands that clients send to the core, and the draws of the `own` and `shared` actions, which use the whole
//! range of Redis commands.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::rng::Stream;
use crate::base::time::Instant;
use crate::causal::types::edit::{Edit, Update};
use crate::node::request::{Alteration, Command, Expiry};
use crate::sim::world::clock;
use crate::sim::world::operation::{Kind, fields, number};

const OF_STRINGS: &[Kind] = &[Kind::Put, Kind::Put, Kind::KeepTtl, Kind::Incr, Kind::Incr];
const OF_SETS: &[Kind] = &[Kind::Sadd, Kind::Sadd, Kind::Srem];
const OF_HASHES: &[Kind] = &[Kind::Hset, Kind::Hset, Kind::Hdel, Kind::Hincr];
const TYPES: [&[Kind]; 3] = [OF_STRINGS, OF_SETS, OF_HASHES];
/// The members of sets and the fields of hashes. There are few of them, so that most commands affect an existing one.
const NAMES: [&str; 3] = ["a", "b", "c"];

/// Draws a command for the key with the given number. Three out of four keys keep to one type.
pub fn draw_kind(draws: &mut Stream, key: u64) -> Kind {
    let any = TYPES[draws.below(3) as usize];
    let writes = TYPES.get((key % 4) as usize).copied().unwrap_or(any);
    match draws.below(16) {
        0..5 => Kind::Get,
        5 => Kind::Delete,
        6 | 7 => Kind::Expire,
        _ => writes[draws.below(writes.len() as u64) as usize],
    }
}

/// Draws the operand of a command. `unique` is a number that no other command of the run has used.
pub fn draw_operand(draws: &mut Stream, kind: Kind, unique: u64) -> Option<Bytes> {
    let first = draws.below(3) as usize;
    let names = NAMES.iter().cycle().skip(first).take(1 + draws.below(2) as usize);
    let value = if draws.below(2) == 0 { format!("{unique}") } else { format!("v{unique}") };
    let step = 1 + draws.below(1_000_000);
    let text = match kind {
        Kind::Put | Kind::KeepTtl => value,
        Kind::Incr => format!("{step}"),
        Kind::Sadd | Kind::Srem => NAMES[first].into(),
        Kind::Hincr => format!("{}={step}", NAMES[first]),
        Kind::Hset => names.map(|name| format!("{name}={value}")).collect::<Vec<_>>().join(" "),
        Kind::Hdel => names.map(|&name| String::from(name)).collect::<Vec<_>>().join(" "),
        Kind::Get | Kind::Delete | Kind::Expire | Kind::Cas | Kind::GetSet => return None,
    };
    Some(Bytes::from(text.as_str()))
}

/// Returns the command for an operation. `until` is the expiry time that a put or an `expire` sets.
pub fn command(
    kind: Kind,
    value: Option<&Bytes>,
    context: Option<&Bytes>,
    until: Option<Instant>,
) -> Command {
    let (value, context, until) = (value.cloned(), context.cloned(), until.map(clock::true_time));
    let expiry = until.map_or(Expiry::Never, Expiry::At);
    let edit = |update: Update| Command::Edit { edits: Vec::from([Edit { field: None, update }]) };
    let edit_fields = |text: &[u8], update: fn(&[u8]) -> Update| {
        let edit = |(field, value)| Edit { field: Some(Bytes::new(field)), update: update(value) };
        Command::Edit { edits: fields(text).map(edit).collect() }
    };
    fn count(step: &[u8]) -> Update {
        Update::Count(number(step).expect("an increment is always a valid number"))
    }
    match (kind, value) {
        (Kind::Put | Kind::Cas, Some(value)) => Command::Put { value, context, expiry },
        (Kind::KeepTtl, Some(value)) => Command::Put { value, context, expiry: Expiry::Keep },
        (Kind::GetSet, value @ Some(_)) => {
            Command::Alter(Alteration::Swap { value, expiry, if_exists: None })
        }
        (Kind::Incr, Some(step)) => edit(count(&step)),
        (Kind::Sadd, Some(member)) => edit(Update::Add(member)),
        (Kind::Srem, Some(member)) => edit(Update::TakeOut(member)),
        (Kind::Hset, Some(text)) => edit_fields(&text, |value| Update::Assign(Bytes::new(value))),
        (Kind::Hdel, Some(text)) => edit_fields(&text, |_| Update::Clear),
        (Kind::Hincr, Some(text)) => edit_fields(&text, count),
        (Kind::Expire, _) => edit(Update::Expire(until)),
        (Kind::Delete, _) => Command::Delete { context },
        (Kind::Get, _) => Command::Get { context },
        (_, None) => unreachable!("this kind of write always has a value"),
    }
}
