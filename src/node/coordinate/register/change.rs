//! Applies requests to a register's state.

use alloc::string::ToString;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::base::id::RequestId;
use crate::base::time::WallTime;
use crate::causal::context;
use crate::causal::done::Replaced;
use crate::causal::dot::{Dot, Write, last_before};
use crate::causal::register::{ACTOR, revision, upto};
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::{Edit, Update};
use crate::causal::types::part::Holds;
use crate::causal::types::view::integer;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::replica::numbering::Numbering;
use crate::node::request::{Alteration, Command, Expiry, Found, Outcome, Rejection, Request, Sources};

/// Applies a request to `state` and returns the outcome that the client receives if the resulting state is chosen.
///
/// If the value has expired by `now`, it is deleted first, even by a read. No later read can then return the value,
/// regardless of the other nodes' clocks.
pub fn apply(
    state: &mut Siblings,
    request: &Request,
    now: WallTime,
    numbering: &mut Numbering,
    ctx: &mut Context,
) -> Outcome {
    if has_expired(state, now) {
        assign(state, None, None, None, 0, numbering, ctx);
    }
    change(state, request, numbering, ctx).unwrap_or_else(Outcome::Rejected)
}

/// Returns whether `state` holds a value whose lifetime has ended.
pub fn has_expired(state: &Siblings, now: WallTime) -> bool {
    state.until().is_some_and(|until| until <= now) && value(state).is_some()
}

/// Returns whether only this node's clock says that the value has expired. A lock that ends early is granted twice.
pub fn is_expiry_unconfirmed(state: &Siblings, ctx: &Context) -> bool {
    has_expired(state, ctx.now.wall) && !has_expired(state, ctx.clocks.confirmed(ctx.config, ctx.now))
}

/// Returns whether `command` sets an expiry time that has already passed according to this node's clock alone.
pub fn sets_unconfirmed_expiry(command: &Command, ctx: &Context) -> bool {
    let until = match command {
        Command::Put { expiry: Expiry::At(until), .. }
        | Command::Alter(Alteration::Swap { expiry: Expiry::At(until), .. }) => *until,
        Command::Edit { edits } => match edits[..] {
            [Edit { update: Update::Expire(Some(until)), .. }] => until,
            _ => return false,
        },
        _ => return false,
    };
    until <= ctx.now.wall && until > ctx.clocks.confirmed(ctx.config, ctx.now)
}

fn change(
    state: &mut Siblings,
    request: &Request,
    numbering: &mut Numbering,
    ctx: &mut Context,
) -> Result<Outcome, Rejection> {
    let Request { key, command, id, .. } = request;
    if let Some((dot, result)) = id.and_then(|id| state.done().find_change(id)) {
        ctx.fact(Fact::RequestRepeated);
        return Ok(written(dot, result));
    }
    let old = value(state);
    let (next, until, result) = match command {
        Command::Get { .. } => return Ok(found(state)),
        Command::Put { value, context, expiry } => {
            check(state, key, context.as_ref(), ctx)?;
            (Some(value.clone()), until(*expiry, state), 0)
        }
        Command::Delete { context } => {
            check(state, key, context.as_ref(), ctx)?;
            (None, None, i64::from(old.is_some()))
        }
        Command::Edit { edits } => match &edits[..] {
            [Edit { field: None, update: Update::Count(by) }] => {
                let number = old.as_ref().map_or(Some(0), |old| integer(old));
                let number = number.ok_or(Rejection::Type { holds: Holds::Plain })?;
                let sum = number.checked_add(*by).ok_or(Rejection::Overflow)?;
                (Some(Bytes::from(sum.to_string().as_str())), until(Expiry::Keep, state), sum)
            }
            // The revision must change, or a concurrent transaction would write the old expiry time back.
            [Edit { field: None, update: Update::Expire(until) }] if old.is_some() => {
                (old.clone(), *until, 1)
            }
            [Edit { field: None, update: Update::Expire(_) }] => {
                return Ok(written(state.versions().first().map_or_default(|version| version.dot), 0));
            }
            _ => return Err(Rejection::Register),
        },
        Command::Alter(Alteration::Swap { value, expiry, if_exists }) => match (if_exists, &old) {
            (Some(true), None) => return Err(Rejection::Changed),
            (Some(false), Some(_)) => return Ok(found(state)),
            _ => (value.clone(), until(*expiry, state), i64::from(old.is_some())),
        },
        Command::Alter(Alteration::Append(more)) => {
            let next = [old.as_deref().unwrap_or_default(), more].concat();
            if next.len() > ctx.config.value_max as usize {
                return Err(Rejection::ValueLength { max: ctx.config.value_max });
            }
            let length = next.len() as i64;
            (Some(next.into()), until(Expiry::Keep, state), length)
        }
    };
    let dot = assign(state, next, until, *id, result, numbering, ctx);
    Ok(match (command, old) {
        (Command::Alter(Alteration::Swap { .. }), Some(old)) => Outcome::Swapped { dot, acks: 0, old },
        _ => written(dot, result),
    })
}

/// Replaces a register's value and returns the new version's dot.
fn assign(
    state: &mut Siblings,
    value: Option<Bytes>,
    until: Option<WallTime>,
    id: Option<RequestId>,
    result: i64,
    numbering: &mut Numbering,
    ctx: &mut Context,
) -> Dot {
    let stamp = numbering.stamp(state.last_stamp(), ctx);
    let above = last_before(numbering.series());
    let write = Write { actor: ACTOR, above, stamp, id };
    let (next, dot) = state.after_replacing(write, None, Replaced::Only { result }, value);
    *state = next;
    state.expire_at(dot, until);
    dot
}

fn value(state: &Siblings) -> Option<Bytes> {
    state.versions().first()?.value.clone()
}

fn until(expiry: Expiry, state: &Siblings) -> Option<WallTime> {
    match expiry {
        Expiry::Never => None,
        Expiry::At(until) => Some(until),
        Expiry::Keep => state.until(),
    }
}

/// Checks the precondition of a write that carries a context: the register must still be at the revision that the
/// context names, or be empty if the context covers no version.
fn check(state: &Siblings, key: &[u8], token: Option<&Bytes>, ctx: &Context) -> Result<(), Rejection> {
    let Some(token) = token else { return Ok(()) };
    let seen = ctx.open_token(key, token)?;
    let is_met = match state.versions() {
        _ if seen.is_empty() => value(state).is_none(),
        [version] => revision(&seen) == version.dot.counter,
        _ => false,
    };
    if is_met { Ok(()) } else { Err(Rejection::Changed) }
}

/// Returns the outcome of a read. The sources are added when the read completes.
fn found(state: &Siblings) -> Outcome {
    let live = state.versions().iter().filter_map(|version| {
        let (value, until) = (version.value.clone()?, version.until);
        Some(Found { value, stamp: version.stamp, dot: version.dot, until })
    });
    let values: Few<Found, 1> = live.collect();
    let is_deleted = values.is_empty() && !state.versions().is_empty();
    let seen = match state.versions() {
        [version] => upto(version.dot.counter),
        _ => state.clock().clone(),
    };
    let context = context::seal_revision(&seen);
    Outcome::Found { values, is_deleted, context, sources: Sources::default() }
}

/// Returns the outcome of a change. The acknowledgement counts are added when the change completes.
fn written(dot: Dot, result: i64) -> Outcome {
    let context = context::seal_revision(&upto(dot.counter));
    Outcome::Written { dot, acks: 0, hints: 0, durable: 0, rounds: 1, context, result }
}
