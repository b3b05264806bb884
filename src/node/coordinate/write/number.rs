//! Assigns a dot to a write. Also determines the write's stamp, the versions that it replaces, and the context returned
//! to the client.

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::limits::{ACTORS_MAX, N_MAX, SIBLINGS_MAX};
use crate::base::time::WallTime;
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::done::Replaced;
use crate::causal::dot::{Actor, Dot, Write};
use crate::causal::siblings::{Siblings, SiblingsOf, Value, Version};
use crate::causal::types::edit::{Edit, EditError, Update};
use crate::causal::types::part::{PartContent, TypedPart};
use crate::node::context::Context;
use crate::node::coordinate::route::Route;
use crate::node::coordinate::write::bounds::{Tolerance, check_bounds};
use crate::node::coordinate::write::state::{Source, WriteOp};
use crate::node::coordinate::write::{ask, rewrite};
use crate::node::fact::Fact;
use crate::node::replica::guest_writes::GuestWrite;
use crate::node::replica::hint_store;
use crate::node::replica::numbering::{Certainty, Numbering};
use crate::node::replica::store::{Previous, StoreError, Stored};
use crate::node::replica::{Replica, note_error};
use crate::node::request::{Command, Expiry, Rejection, Request};
use crate::storage::Position;

/// A write that has been assigned a dot.
pub struct Numbered {
    /// The key's siblings after the write. Every replica merges them with its own.
    pub siblings: Siblings,
    pub dot: Dot,
    /// The clock for the client's context. It covers this write and everything the client had already seen.
    pub seen: Clock,
    /// The result computed for the client. For a delete, this is 1 if the key existed.
    pub result: i64,
    /// Whether the request is a retry of a write that already has a dot and is already stored on this node.
    pub again: bool,
    /// The dot of this edit, or of the first one in its group, if that edit has restarted an expired counter.
    pub restart: Option<Dot>,
    /// The earlier edits of the [group](super::group) that ends with this one.
    pub earlier: Vec<Numbered>,
}

/// The existing data from which a write's dot is derived.
#[derive(Clone, Copy)]
enum Basis<'a> {
    /// The data that this node holds as one of the given replicas.
    Data(Certainty, &'a [NodeId]),
    /// The data as this actor has just written it, for a later edit of the same [group](super::group).
    Group(Certainty, Actor),
    Hints,
    /// The hints, for a write that replaces all that this actor has handed off.
    HandedOff(Actor),
}

impl Basis<'_> {
    /// Returns whether querying the other replicas would reveal nothing new.
    fn has_asked(self) -> bool {
        match self {
            Basis::Data(certainty, _) | Basis::Group(certainty, _) => {
                matches!(certainty, Certainty::Asked | Certainty::Alone)
            }
            Basis::Hints | Basis::HandedOff(_) => true,
        }
    }
}

/// Assigns a dot to a write that this node coordinates as a replica of the key, and stores the write. Returns the
/// numbered write and the position up to which the log must be durable for the write to survive a crash. Returns `None`
/// if the node must query the other replicas first. `swept` is the floor that such a query has revealed.
///
/// The `followers` are applied on top, until one fails or needs special care. The last write applied is returned.
pub fn number_and_store(
    request: &Request,
    followers: &[&Request],
    route: &Route,
    certainty: Certainty,
    swept: u32,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<Option<(Numbered, Position)>, Rejection> {
    let &Route { placement, slot, .. } = route;
    let stored = replica.store.read_out(slot, &request.key, ctx.disk).map_err(|error| refuse(error, ctx))?;
    let basis = Basis::Data(certainty, placement.replicas(slot));
    // A query may predate the followers, so they cannot rely on it.
    let unasked = if followers.is_empty() { certainty } else { ask::certainty(route, ctx) };
    let kept = store(&stored, request, (followers, unasked), basis, swept, replica, ctx);
    replica.store.put_back(stored);
    let is_frozen = replica.is_out_of_space();
    match kept {
        // These rejections are final, but rest on a copy that no repair can update. Another replica has to decide.
        Err(
            Rejection::Unseen
            | Rejection::Siblings { .. }
            | Rejection::Large { .. }
            | Rejection::Actors { .. },
        ) if is_frozen && placement.replicas(slot).len() > 1 => Err(refuse(StoreError::Full, ctx)),
        kept => kept,
    }
}

fn store(
    stored: &Stored,
    request: &Request,
    (followers, unasked): (&[&Request], Certainty),
    basis: Basis,
    swept: u32,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<Option<(Numbered, Position)>, Rejection> {
    if !matches!(request.command, Command::Delete { .. }) && replica.store.engine.is_short_of_space() {
        // Even an edit that only removes data needs a copy that is up to date, and this node cannot update its copy.
        return Err(refuse(StoreError::Full, ctx));
    }
    let mut before = stored.siblings().map_err(|error| refuse(error, ctx))?;
    let previous = Previous::of(&before);
    before.raise_floor(stored.floor);
    let is_plain =
        matches!(request.command, Command::Put { context: None, .. } | Command::Delete { context: None });
    if is_plain && stored.floor < replica.store.floor_series() {
        // The slot has no floor because this node may lack some old writes, which a plain write has to replace.
        match basis {
            _ if !basis.has_asked() => return Ok(None),
            Basis::Data(Certainty::Asked, _) => before.raise_floor(replica.store.floor_series()),
            _ => before.raise_floor(swept.min(replica.store.floor_series())),
        }
    }
    let Some(mut numbered) = number(&before, basis, request, &mut replica.numbering, ctx)? else {
        return Ok(None);
    };
    if numbered.again {
        // This node does not store the write again. It does resend the write to all replicas, because the first attempt
        // may not have reached any other node.
        ctx.fact(Fact::RequestRepeated);
        return Ok(Some((numbered, replica.store.appended())));
    }
    let (mut earlier, group) = (Vec::new(), Basis::Group(unasked, numbered.dot.actor));
    for follower in followers {
        match number(&numbered.siblings, group, follower, &mut replica.numbering, ctx) {
            Ok(Some(next)) if !next.again && next.dot.actor == numbered.dot.actor => {
                earlier.push(core::mem::replace(&mut numbered, next));
            }
            _ => break,
        }
    }
    numbered.restart = earlier.first().unwrap_or(&numbered).restart;
    numbered.earlier = earlier;
    replica.store.admit(&numbered.siblings).map_err(|error| refuse(error, ctx))?;
    let saved = replica.store.save(&request.key, previous, &numbered.siblings, ctx.disk);
    let position = saved.map_err(|error| refuse(error, ctx))?;
    replica.note_numbered(numbered.dot, position);
    if numbered.siblings.versions().len() > 1 {
        ctx.fact(Fact::SiblingCreated);
    }
    Ok(Some((numbered, position)))
}

/// Returns the reason why this node cannot store more data at present, if there is one.
pub fn obstacle(replica: &mut Replica) -> Option<StoreError> {
    if replica.is_out_of_space() {
        Some(StoreError::Full)
    } else {
        replica.store.engine.is_behind().then_some(StoreError::Overloaded)
    }
}

/// Returns the size of a key if other edits should wait for the query that `request` needs, or else zero. After an edit
/// of the wrong type or an expiry time for a missing key, the next such edit would need a query too.
pub fn bytes_held_up(request: &Request, replica: &mut Replica, ctx: &mut Context) -> usize {
    let Command::Edit { edits } = &request.command else { return 0 };
    let (held, now) = (replica.store.load(&request.key, ctx.disk).unwrap_or_default(), ctx.now.wall);
    let is_of_type = edits.first().is_some_and(|edit| held.admit(edit).is_ok());
    let settles_it =
        held.has_expired_data(now) || is_of_type && !depends_on_lifetime(&request.command, None, &held, now);
    if settles_it { held.value_bytes() } else { 0 }
}

/// Returns a key's size if this node can merge other replicas' copies. If it cannot, a delete proceeds without them,
/// because it may free the space that is missing. Any other write is rejected now, while it can still be passed on.
pub fn can_catch_up(
    request: &Request,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<Option<usize>, Rejection> {
    #[expect(clippy::redundant_closure_for_method_calls, reason = "the method has a fixed lifetime")]
    let size = obstacle(replica)
        .map_or_else(|| replica.store.look_at(&request.key, ctx.disk, |held| held.value_bytes()), Err);
    match size {
        Err(StoreError::Full) if matches!(request.command, Command::Delete { .. }) => Ok(None),
        Err(error) => Err(refuse(error, ctx)),
        Ok(bytes) => Ok(Some(bytes)),
    }
}

/// Assigns a dot to a write that this node coordinates as a stand-in. The dot is based on the hints that this node
/// keeps for the key's `replicas`.
pub fn number_hints(
    request: &Request,
    replicas: &[NodeId],
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<Numbered, Rejection> {
    let hints = hint_store::load_all(&mut replica.store, &request.key, replicas, ctx.disk);
    let mut hints = hints.map_err(|error| refuse(error, ctx))?;
    let basis =
        resume_actor(&mut hints, request, &replica.numbering, ctx).map_or(Basis::Hints, Basis::HandedOff);
    let numbered = number(&hints, basis, request, &mut replica.numbering, ctx)?;
    let numbered = numbered.expect("a stand-in can always fall back to a new actor");
    // Without its own hint, this node would need a new actor for every write, until no replica could merge them all.
    replica.admit_hint(&request.key, &numbered.siblings).map_err(|error| refuse(error, ctx))?;
    Ok(numbered)
}

/// Returns the actor of a stand-in's [previous write](crate::node::replica::guest_writes) if `request` replaces all of
/// that actor's writes. For a plain write, also adds their clock to the `hints`.
fn resume_actor(
    hints: &mut Siblings,
    request: &Request,
    numbering: &Numbering,
    ctx: &mut Context,
) -> Option<Actor> {
    let GuestWrite { dot, clock } = numbering.handed_off(&request.key)?;
    if let Some(token) = token(request) {
        ctx.open_token(&request.key, token).ok().filter(|seen| seen.contiguous(dot.actor) >= dot.counter)?;
    } else {
        let overwrites = matches!(
            request.command,
            Command::Delete { .. } | Command::Put { expiry: Expiry::Never | Expiry::At(_), .. }
        );
        // An attempt that has replaced anything can no longer be dropped along with its retry.
        if !overwrites || request.id.is_some() {
            return None;
        }
        hints.join(&Siblings::replaced(clock.clone()));
    }
    ctx.fact(Fact::StandInResumed);
    Some(dot.actor)
}

/// Assigns a second dot to the plain write `first` and stores the write again, because nodes have reported versions
/// that the first dot does not cover. Returns `None` if another plain write has since replaced `first` on this node, or
/// an edit has replaced its value. A delete is repeated even after an edit.
///
/// The stamp stays the same, because a client may already have read and overwritten the value without seeing the second
/// dot. In that case, the old and new values become siblings, and the client's value must have the later stamp. (A
/// delete with a context has no later stamp, so it may leave the second dot visible.)
pub fn number_again(
    first: &WriteOp,
    replica: &mut Replica,
    ctx: &mut Context,
) -> Result<Option<(Numbered, Position)>, Rejection> {
    let loaded = match first.source {
        Source::Data => replica.store.load(&first.key, ctx.disk),
        Source::Hints => {
            let replicas = first.tally.replicas().nodes();
            let hints = hint_store::load_all(&mut replica.store, &first.key, replicas, ctx.disk);
            // The hint with the first dot may already have been handed off, so its data is merged in again.
            hints.map(|mut hints| {
                hints.merge(&first.siblings);
                hints
            })
        }
    };
    let mut siblings = loaded.map_err(|error| refuse(error, ctx))?;
    let is_first = |version: &&Version| version.dot == first.dot;
    // An edit drops a tombstone without replacing the data that the delete has missed.
    let dropped = first.siblings.versions().iter().find(is_first);
    let dropped = dropped.filter(|version| version.value.is_none() && siblings.versions().is_empty());
    let Some(standing) = siblings.versions().iter().find(is_first).or(dropped) else {
        return Ok(None);
    };
    let (value, stamp, until) = (standing.value.clone(), standing.stamp, standing.until);
    let before = Previous::of(&siblings);
    let actor = match first.source {
        Source::Data => {
            let replicas = first.tally.replicas().nodes();
            // This node usually reuses the actor of the first dot. If another node assigned that dot, this node needs
            // an actor of its own. It may have to use a spare actor, because it has not asked the other replicas about
            // its earlier writes.
            unused(&siblings, || replica.numbering.actor(siblings.clock(), &[], Certainty::Alone, replicas))
        }
        Source::Hints => Some(replica.numbering.stand_in_actor(&first.key, siblings.clock())),
    };
    let actor = actor.expect("a spare actor is always available");
    let beside = first.beside.as_deref().expect("a write is repeated only if it missed some versions");
    siblings.join(beside);
    let mut met = beside.clock().clone();
    met.record(first.dot);
    let actor = replica.numbering.replace_exhausted_guest(actor, siblings.clock(), None);
    let before_clock = siblings.clock().clone();
    let write =
        Write { actor, above: replica.numbering.base_for(siblings.clock(), actor), stamp, id: first.id };
    let held = Tolerance::of_bytes(siblings.value_bytes());
    siblings.clear_continued(write, beside);
    let (mut siblings, dot) = siblings.after_replacing(write, Some(&met), Replaced::Held, value);
    siblings.expire_at(dot, until);
    check_bounds(&siblings, held, ctx)?;
    let position = match first.source {
        Source::Data => {
            let saved = replica.store.save(&first.key, before, &siblings, ctx.disk);
            saved.inspect(|&position| replica.note_numbered(dot, position))
        }
        Source::Hints => Ok(replica.store.appended()),
    };
    let position = position.map_err(|error| refuse(error, ctx))?;
    // The client's context covers only this write, the versions that were on this node when the write began, and the
    // versions that other nodes have reported since. A clock that exceeds the limits is omitted, because it would make
    // the context invalid.
    let mut seen = if first.seen.is_valid() { first.seen.clone() } else { Clock::EMPTY };
    seen.join(&met);
    seen.record_after(&before_clock, dot);
    Ok(Some((
        Numbered { siblings, dot, seen, result: 0, again: false, restart: None, earlier: Vec::new() },
        position,
    )))
}

/// Reports a failure of the local store and returns the rejection for the client. The write has had no effect.
fn refuse(error: StoreError, ctx: &mut Context) -> Rejection {
    note_error(error, ctx);
    match error {
        StoreError::Damaged => Rejection::Damaged,
        StoreError::Overloaded => Rejection::Overloaded,
        StoreError::Full => Rejection::DiskFull,
        StoreError::TooLarge => Rejection::Siblings { max: SIBLINGS_MAX as u32 },
        StoreError::Poisoned => Rejection::Stopping,
    }
}

/// Assigns a dot to the write in `request`, based on the siblings on this node (`before`) and on the versions that the
/// client has seen. Returns `None` if the node must query the other replicas first.
fn number<V: Value>(
    before: &SiblingsOf<V>,
    basis: Basis,
    request: &Request,
    numbering: &mut Numbering,
    ctx: &mut Context,
) -> Result<Option<Numbered>, Rejection> {
    let seen = match seen_by_client(before, request, numbering, ctx) {
        // The client has read the missing data from other replicas, so this node can fetch it too.
        Err(Rejection::Unseen) if !basis.has_asked() && is_typed(request, before) => return Ok(None),
        seen => seen?,
    };
    if seen.as_ref().is_some_and(|seen| !fits(seen, before.clock())) {
        // An honest context adds nothing to a clock that has its writes, and the other replicas may have them.
        return if basis.has_asked() { Err(Rejection::Unseen) } else { Ok(None) };
    }
    numbering.look_around(ctx);
    if let Some(dot) = request.id.and_then(|id| before.coordinated(id)) {
        // Only the replicas' full copies show whether a second round is due, and that it would undo no later write.
        if seen.is_none() && !basis.has_asked() && before.holds(dot) {
            return Ok(None);
        }
        return Ok(Some(repeated(before, request, seen.unwrap_or_default(), dot)));
    }
    let Some(actor) = choose_actor(before, basis, request, seen.as_ref(), numbering, ctx) else {
        return Ok(None);
    };
    let actor = numbering.replace_exhausted_guest(actor, before.clock(), seen.as_ref());
    let stamp = numbering.stamp(before.last_stamp(), ctx);
    let write = Write { actor, above: numbering.base_for(before.clock(), actor), stamp, id: request.id };
    let ((mut siblings, dot), result) = match &request.command {
        Command::Edit { edits } => {
            let mut siblings = before.to_owned();
            let edited = match siblings.edit_at(write, edits, ctx.now.wall) {
                // Another replica may know that the value of the wrong type has been deleted.
                Err(EditError::Type { .. }) if !basis.has_asked() => return Ok(None),
                edited => edited?,
            };
            ((siblings, edited.dot), edited.result)
        }
        Command::Put { value, expiry, .. } => (put(before, write, seen.as_ref(), value, *expiry, ctx)?, 0),
        Command::Delete { .. } => {
            (before.after_delete(write, seen.as_ref(), ctx.now.wall), i64::from(before.exists(ctx.now.wall)))
        }
        Command::Get { .. } | Command::Alter(_) => unreachable!("only writes to ordinary keys get here"),
    };
    note_overwritten(&mut siblings, request, ctx);
    debug_assert!(siblings.clock().descends(before.clock()), "the new clock must cover the old clock");
    check_bounds(&siblings, Tolerance::of(&request.command, before.value_bytes(), ctx), ctx).inspect_err(
        |why| {
            ctx.out.facts.extend(match why {
                Rejection::Actors { .. } => Some(Fact::ClockFull),
                Rejection::Siblings { .. } | Rejection::Large { .. } => Some(Fact::KeyFull),
                _ => None,
            });
        },
    )?;
    let seen = match &request.command {
        // Edits may replace versions that the client has not seen, so the context covers only the edits.
        Command::Edit { edits } => Clock::of_run(dot, edits.len()),
        _ => with_write(seen.unwrap_or_else(|| before.clock().clone()), before, dot),
    };
    let restart = restarts_counter(&request.command, before, ctx.now.wall).then_some(dot);
    Ok(Some(Numbered { siblings, dot, seen, result, again: false, restart, earlier: Vec::new() }))
}

/// Returns the siblings that result from a put, along with its dot.
fn put<V: Value>(
    before: &SiblingsOf<V>,
    write: Write,
    seen: Option<&Clock>,
    value: &Bytes,
    expiry: Expiry,
    ctx: &Context,
) -> Result<(Siblings, Dot), Rejection> {
    let (mut siblings, dot) = before.after_put(write, seen, Some(value.clone()));
    if let Some(holds) = siblings.holds_parts() {
        // The key would retain parts of a convergent value, because the write's context does not cover all of them.
        return Err(Rejection::Type { holds });
    }
    siblings.expire_at(dot, until(expiry, before, ctx.now.wall));
    if let (Some(seen), Expiry::Keep) = (seen, expiry) {
        siblings.restamp(dot, rewrite::stamp(seen, before, write.stamp, ctx));
    }
    Ok((siblings, dot))
}

fn restarts_counter<V: Value>(command: &Command, held: &SiblingsOf<V>, now: WallTime) -> bool {
    matches!(command, Command::Edit { .. })
        && held.has_expired_data(now)
        && !held.exists(now)
        && held.parts().iter().any(TypedPart::is_of_counter)
}

/// Chooses the actor for a write. Returns `None` if the node must query the other replicas first.
fn choose_actor<V: Value>(
    before: &SiblingsOf<V>,
    basis: Basis,
    request: &Request,
    seen: Option<&Clock>,
    numbering: &mut Numbering,
    ctx: &Context,
) -> Option<Actor> {
    let must_ask = || !basis.has_asked() && depends_on_lifetime(&request.command, seen, before, ctx.now.wall);
    let (certainty, replicas) = match basis {
        Basis::Data(certainty, replicas) => (certainty, replicas),
        Basis::Group(_, actor) => return (!must_ask()).then_some(actor),
        Basis::Hints => return Some(numbering.stand_in_actor(&request.key, before.clock())),
        Basis::HandedOff(actor) => return Some(actor),
    };
    let missing = seen.and_then(|seen| seen.ahead_of(before.clock(), numbering.life()));
    numbering.note_missing(missing);
    if missing.is_some() && certainty == Certainty::Stored || must_ask() {
        return None;
    }
    let certainty = ask::about_own_writes(certainty, numbering.has_used_spare(before.clock()), replicas, ctx);
    let counting = before.counting_actors();
    unused(before, || numbering.actor(before.clock(), &counting, certainty, replicas))
}

/// Returns whether a command would do lasting harm if `held` lacked the key's latest value or expiry time.
fn depends_on_lifetime<V: Value>(
    command: &Command,
    seen: Option<&Clock>,
    held: &SiblingsOf<V>,
    now: WallTime,
) -> bool {
    match command {
        // The edit would have no effect, so the key might never expire.
        Command::Edit { edits }
            if matches!(edits[..], [Edit { update: Update::Expire(_), .. }]) && !held.exists(now) =>
        {
            true
        }
        // The edit would remove the expired data, although a client may have extended its lifetime.
        Command::Edit { .. } => held.has_expired_data(now),
        Command::Put { expiry: Expiry::Keep, .. } => seen.is_none_or(|seen| !held.clock().descends(seen)),
        _ => false,
    }
}

/// Returns a client's context, `seen`, extended by the client's own write.
fn with_write<V: Value>(mut seen: Clock, before: &SiblingsOf<V>, dot: Dot) -> Clock {
    match is_retired(before, dot.actor) {
        true => seen.record(dot),
        false => seen.record_after(before.clock(), dot),
    }
    shortened(seen, before, dot)
}

/// Keeps the context of the write `dot` valid. A client that never reads cannot close the gap that an unseen sibling
/// leaves, so each write adds a dot. The client no longer needs the dots that earlier writes have replaced.
fn shortened<V: Value>(mut seen: Clock, before: &SiblingsOf<V>, dot: Dot) -> Clock {
    seen.shorten_cloud(|old| old != dot && before.is_replaced(old));
    seen
}

/// Returns whether a sweep has dropped `actor` from the key's clock, although the key still has a write or a total of
/// that actor.
fn is_retired<V: Value>(held: &SiblingsOf<V>, actor: Actor) -> bool {
    !held.clock().names(actor) && (held.has_actor(actor) || held.counting_actors().contains(&actor))
}

/// Returns the result of a retry whose first attempt already has `dot`.
fn repeated<V: Value>(before: &SiblingsOf<V>, request: &Request, mut seen: Clock, dot: Dot) -> Numbered {
    // Only the request's own dots are added to the context, because after a sweep, the clock no longer shows whether
    // earlier writes by the same actor are still siblings.
    match &request.command {
        // An increment may be remembered by its own dot, which need not be the request's last one.
        Command::Edit { edits } if !edits.iter().any(Edit::counts) => seen = Clock::of_run(dot, edits.len()),
        // After a second round, the value stands under another dot than the first.
        Command::Put { context: None, .. } | Command::Delete { context: None } => {
            let own = before.done().entries().iter().filter(|entry| Some(entry.id) == request.id);
            own.filter(|entry| before.holds(entry.dot)).for_each(|entry| seen.record(entry.dot));
            seen.record(dot);
        }
        _ => seen.record(dot),
    }
    let (siblings, result) = (before.to_owned(), current(before, &request.command));
    let seen = shortened(seen, before, dot);
    Numbered { siblings, dot, seen, result, again: true, restart: None, earlier: Vec::new() }
}

/// Calls `choose` to pick the actor for a new write to a key, and calls it again if the actor is [retired](is_retired).
/// A randomly drawn actor is thus replaced, because the node may not know all its writes. An actor that
/// continues a counter is chosen again.
fn unused<V: Value>(held: &SiblingsOf<V>, mut choose: impl FnMut() -> Option<Actor>) -> Option<Actor> {
    let chosen = choose();
    if chosen.is_some_and(|actor| is_retired(held, actor)) { choose() } else { chosen }
}

/// Returns the expiry time of a new value that replaces the value in `before`.
fn until<V: Value>(expiry: Expiry, before: &SiblingsOf<V>, now: WallTime) -> Option<WallTime> {
    match expiry {
        Expiry::Never => None,
        Expiry::At(until) => Some(until),
        Expiry::Keep => before.until().filter(|_| before.exists(now)),
    }
}

/// Records the requests that the client's context names.
fn note_overwritten(siblings: &mut Siblings, request: &Request, ctx: &Context) {
    if let Some(token) = token(request) {
        let requests = context::requests(ctx.identity.cluster, &request.key, token);
        siblings.note_overwritten(&requests, ctx.now.wall);
    }
}

fn token(request: &Request) -> Option<&Bytes> {
    match &request.command {
        Command::Put { context, .. } | Command::Delete { context } => context.as_ref(),
        _ => None,
    }
}

/// Returns whether the client or this node has seen a value of a convergent type under the key.
fn is_typed<V: Value>(request: &Request, held: &SiblingsOf<V>) -> bool {
    token(request).is_some_and(|token| context::is_typed(token)) || held.is_typed()
}

/// Returns the clock in the request's context token, or `None` if there is no token.
fn seen_by_client<V: Value>(
    before: &SiblingsOf<V>,
    request: &Request,
    numbering: &Numbering,
    ctx: &Context,
) -> Result<Option<Clock>, Rejection> {
    let Some(token) = token(request) else { return Ok(None) };
    let seen = ctx.open_token(&request.key, token)?;
    // A write that replaces a counter must cover the whole counter. Otherwise, an increment by an actor that the write
    // does not cover would make the counter reappear.
    if is_typed(request, before) && !before.clock().descends(&seen) {
        return Err(Rejection::Unseen);
    }
    // A later increment carries its actor's whole total, so the count that the client has seen would survive a delete.
    let is_later =
        |part: &TypedPart| matches!(part.content, PartContent::Counted(_)) && !seen.covers(part.dot);
    let is_delete = matches!(request.command, Command::Delete { .. });
    let is_retry = || request.id.is_some_and(|id| before.coordinated(id).is_some());
    if is_delete && context::is_typed(token) && before.parts().iter().any(is_later) && !is_retry() {
        return Err(Rejection::Changed);
    }
    if request.command.is_rewrite() && rewrite::is_outdated(&seen, before, ctx.now.wall) && !is_retry() {
        return Err(Rejection::Changed);
    }
    check_floor(&seen, before.clock(), numbering, ctx)?;
    Ok(Some(seen))
}

/// Rejects a context whose floor would cover writes that this node has yet to make. `held` is the key's clock.
fn check_floor(seen: &Clock, held: &Clock, numbering: &Numbering, ctx: &Context) -> Result<(), Rejection> {
    if seen.floor() <= ctx.identity.series.max(held.floor()) {
        return Ok(());
    }
    // No sweep passes a member by, so the floor comes from an earlier cluster with this name. A node that is cut off
    // cannot conclude this: it may have been removed without knowing it, and another node would accept the context.
    // Nor can a node that has yet to confirm its series, because its disk may be an old copy.
    let is_in_touch = ctx.placement.is_some_and(|placement| ctx.view.is_in_touch(placement.layout()));
    Err(if is_in_touch && numbering.is_current() { Rejection::Context } else { Rejection::Unseen })
}

/// Returns whether the key's clock, `held`, has room for a context. A context can be forged, and the replicas' clocks
/// must remain small enough to merge, or no sweep could ever end.
fn fits(seen: &Clock, held: &Clock) -> bool {
    let cloud_max = ACTORS_MAX / usize::from(N_MAX);
    if seen.len() + held.len() <= cloud_max {
        return true;
    }
    let joined = held.joined(seen);
    // Beyond a limit, a context may bring nothing new, not even in exchange for what it absorbs.
    (joined.entries().len() <= ACTORS_MAX || joined.entries().iter().all(|dot| held.names(dot.actor)))
        && (joined.cloud().len() <= cloud_max || joined.cloud().iter().all(|&dot| held.covers(dot)))
}

/// Returns the result of a retried edit request. The retry changes nothing, so the result is the current value for a
/// counter and zero for a set.
fn current<V: Value>(siblings: &SiblingsOf<V>, command: &Command) -> i64 {
    match command {
        Command::Edit { edits } => edits.last().map_or(0, |edit| siblings.counted(edit)),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::base::id::RequestId;
    use crate::node::testing::{Bench, written};

    #[test]
    fn a_retry_after_a_sweep_does_not_cover_an_unseen_sibling() {
        let mut siblings = written("unseen");
        let (unseen, id) = (siblings.versions()[0].dot, Some(RequestId::default()));
        let (value, context) = (Bytes::from("mine"), Some(Bytes::default()));
        let write = Write { actor: unseen.actor, above: 0, stamp: WallTime(0), id };
        siblings.put(write, Some(&Clock::EMPTY), Some(value.clone()));
        siblings.raise_floor(unseen.series() + 1);
        let command = Command::Put { value, context, expiry: Expiry::Never };
        let request = Request { key: Bytes::from("k"), command, options: Default::default(), id };
        Bench::new(3).act(|replica, ctx| {
            let basis = Basis::Data(Certainty::Asked, &[]);
            let retried = number(&siblings, basis, &request, &mut replica.numbering, ctx);
            let retried = retried.expect("the request is valid").expect("the request is known");
            let seen = retried.seen;
            assert!(retried.again && seen.covers(retried.dot) && !seen.covers(unseen), "{seen}");
        });
    }

    #[test]
    fn a_retry_returns_a_valid_context_even_if_the_request_had_the_longest_one() {
        let mut siblings = written("unseen");
        let (actor, mut seen) = (siblings.versions()[0].dot.actor, Clock::EMPTY);
        let command = Command::put(Bytes::from("mine"), Some(Bytes::default()));
        let request = Request { key: Bytes::from("k"), command, options: Default::default(), id: None };
        for _ in 0..=crate::base::limits::ACTORS_MAX {
            let dot = siblings.clock().next_dot(actor, 0);
            let write = Write { actor, above: 0, stamp: WallTime(0), id: None };
            siblings.put(write, Some(&seen), Some(Bytes::from("mine")));
            seen = repeated(&siblings, &request, seen, dot).seen;
            assert!(seen.is_valid() && seen.covers(dot));
        }
        assert_eq!(seen.cloud().len(), crate::base::limits::ACTORS_MAX);
    }

    #[test]
    fn the_context_of_a_write_by_a_retired_actor_does_not_cover_its_old_version() {
        let mut siblings = written("old");
        let old = siblings.versions()[0].dot;
        siblings.raise_floor(old.series() + 1);
        let dot = siblings.clock().next_dot(old.actor, 0);
        let seen = with_write(Clock::EMPTY, &siblings, dot);
        assert!(seen.covers(dot) && !seen.covers(old), "{seen}");
    }

    #[test]
    fn a_write_never_reuses_the_actor_of_an_old_version_dropped_from_the_clock() {
        let mut siblings = written("old");
        let old = siblings.versions()[0].dot.actor;
        let mut drawn = [old, old.spare()].into_iter();
        assert_eq!(unused(&siblings, || drawn.next()), Some(old), "an actor in the clock should be reused");
        siblings.raise_floor(siblings.versions()[0].dot.series() + 1);
        let mut drawn = [old, old.spare()].into_iter();
        assert_eq!(unused(&siblings, || drawn.next()), Some(old.spare()));
    }

    #[test]
    fn only_a_node_without_the_value_has_to_ask_before_it_sets_an_expiry_time() {
        let expire = Command::Edit { edits: [Edit { field: None, update: Update::Expire(None) }].into() };
        let asks = |held: Siblings| depends_on_lifetime(&expire, None, &held, WallTime(1));
        assert!(asks(Siblings::default()) && !asks(crate::node::testing::written("value")));
    }

    #[test]
    fn a_forged_context_cannot_exhaust_a_counter() {
        let actor = written("old").versions()[0].dot.actor;
        for (below, is_accepted) in
            [(1, false), (crate::base::limits::EDITS_MAX as u64, false), (1 << 24, true)]
        {
            let forged = Clock::of_run(Dot { actor, counter: u64::MAX - below }, 1);
            let token = context::seal(Default::default(), b"k", &forged);
            assert_eq!(context::open(Default::default(), b"k", &token).is_ok(), is_accepted);
        }
    }

    #[test]
    fn a_context_cannot_give_a_key_a_future_floor() {
        Bench::new(3).act(|_, ctx| {
            let [present, future] = [0, 1].map(|ahead| Clock::of_floor(ctx.identity.series + ahead));
            let mut numbering = Numbering::new(ctx.identity, 0);
            let unconfirmed = check_floor(&future, &Clock::EMPTY, &numbering, ctx);
            assert_eq!(unconfirmed, Err(Rejection::Unseen), "the series may be old");
            numbering.look_around(ctx);
            assert_eq!(check_floor(&future, &Clock::EMPTY, &numbering, ctx), Err(Rejection::Context));
            assert_eq!(check_floor(&present, &Clock::EMPTY, &numbering, ctx), Ok(()));
            assert_eq!(check_floor(&future, &future, &numbering, ctx), Ok(()));
        });
    }

    #[test]
    fn a_long_context_is_accepted_only_by_a_node_that_has_its_writes() {
        let mut seen = Clock::EMPTY;
        (0..=ACTORS_MAX as u64)
            .for_each(|node| seen.claim(Dot { actor: Actor::of_life(NodeId(node), 0), counter: 1 }));
        assert!(!fits(&seen, &Clock::EMPTY) && fits(&seen, &seen));
    }

    /// Each replica could otherwise trade the same merged dots for new ones, and the next merge would multiply them.
    #[test]
    fn a_context_cannot_trade_the_dots_of_a_crowded_clock_for_others() {
        let dots = |nodes: core::ops::Range<u64>, counter| {
            nodes.map(move |node| Dot { actor: Actor::of_life(NodeId(node), 0), counter })
        };
        let (mut held, mut seen) = (Clock::EMPTY, Clock::EMPTY);
        dots(0..400, 5).for_each(|dot| held.record(dot));
        dots(0..400, 5).for_each(|dot| seen.claim(dot));
        assert!(fits(&seen, &held));
        dots(400..800, 5).for_each(|dot| seen.record(dot));
        assert!(!fits(&seen, &held));
    }
}
