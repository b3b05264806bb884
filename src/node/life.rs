//! The node lifecycle: how a node's identity, numbering and data change when the node learns that its disk is missing
//! writes ([`identity`]).

use crate::base::id::{Generation, NodeId};
use crate::disk::{Disk, DiskError};
use crate::member::gossip::{Card, Gossip};
use crate::member::view::Change;
use crate::node::cluster::Cluster;
use crate::node::cluster::testimony::Testimony;
use crate::node::context::{Context, Shared};
use crate::node::duplicate::Encounter;
use crate::node::fact::Fact;
use crate::node::identity::{self, Loss, Memory};
use crate::node::input::Env;
use crate::node::mechanisms::Mechanisms;
use crate::node::message::Message;
use crate::node::outbox::Halt;
use crate::node::replica::numbering::OwnLoss;
use crate::node::replica::{Replica, acquaintances, keyspace};
use crate::node::responses::prompt;
use crate::node::wire::Sender;
use crate::ring::placement::Placement;
use crate::storage::{self, Position};

/// Handles a frame that carries this node's own identity. Only gossip from another address points to a second process.
/// Any other frame may come from an earlier run, whose generation can even be higher if the disk has been replaced.
pub fn on_own_frame(
    message: &Message,
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), Halt> {
    let (Message::Gossip(gossip) | Message::Attested(gossip, _)) = message else { return Ok(()) };
    if gossip.sender.card.address == shared.config.address {
        return Ok(());
    }
    let own = shared.identity.generation;
    let encounter = at.duplicates.meet(gossip, &mut shared.context(cluster.view(), cluster.placement(), env));
    if encounter != Encounter::Continue && own.count < u32::MAX {
        // This disk lacks writes that the other process acknowledged.
        begin_after_loss(own, gossip.newest_series(), shared, cluster, at, env)?;
    }
    if encounter == Encounter::Halt {
        // Saving the sender's card ensures that this node repeats the check after a restart.
        acquaintances::save(&gossip.sender.card, &mut at.replica.store, env.disk);
        return Err(Halt::Duplicate);
    }
    Ok(())
}

/// Returns the handler for the end of a connection from `node`. The reply to a ping shows that the peer is running, and
/// which version it runs. A node that may be a duplicate sends none. The ping may close another connection, so the
/// peer must have been heard since the previous one.
pub fn on_closed(
    node: NodeId,
    is_gone: bool,
) -> impl FnOnce(&mut Shared, &mut Cluster, &mut Mechanisms, &mut Env) -> Result<(), DiskError> {
    move |shared, cluster, at, env| {
        let was_heard = cluster.view().version(node).is_some();
        cluster.on_closed(node);
        let ctx = &mut shared.context(cluster.view(), cluster.placement(), env);
        if node == ctx.me() || !ctx.usable(node) {
            return Ok(());
        }
        let is_news = !ctx.is_in_doubt(node) && (is_gone || was_heard);
        if is_gone {
            ctx.note_closed(node);
        }
        if is_news && !at.duplicates.is_asking() {
            ctx.ping(node);
        }
        Ok(())
    }
}

/// Handles gossip from a peer, which may know of another incarnation of this node or of writes that its disk lacks.
pub fn on_gossip(
    sender: Sender,
    (gossip, testimony): (&Gossip, &Testimony),
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), Halt> {
    match cluster.view().other_life(gossip) {
        Some((_, true)) => return Err(Halt::Superseded),
        Some((other, false)) => {
            at.duplicates.doubt(other, &cluster.view().own_news().card);
            if at.duplicates.is_asking() {
                return Ok(());
            }
            // The highest possible generation is ignored, because only a faulty sender would report it.
            if other.generation.count < u32::MAX {
                begin_after_loss(other.generation, gossip.newest_series(), shared, cluster, at, env)?;
            }
        }
        None => {
            // An accusation can outlast every description of the run that it names, and only a later run refutes it.
            let accused = gossip.accusations.iter().find(|it| it.accused == shared.identity.node);
            if let Some(later) = accused.map(|it| it.generation)
                && later.outdates(shared.identity.generation)
                && later.count < u32::MAX
            {
                begin_after_loss(later, gossip.newest_series(), shared, cluster, at, env)?;
            }
        }
    }
    let (from, own) = (sender.node, shared.identity.generation);
    // A stale DNS record can bring this node a mark that was meant for another. Answering with a mark of its own could
    // start an endless chain of misrouted replies.
    if testimony.earlier.is_some() && !gossip.answers(shared.identity.node) {
        return Ok(());
    }
    if cluster.witness.is_old_copy(testimony) && own.count < u32::MAX {
        env.out.facts.push(Fact::OldCopyNoticed);
        begin_after_loss(own, gossip.newest_series(), shared, cluster, at, env)?;
    }
    cluster.witness.hear(from, sender.generation, testimony);
    if cluster.view().is_told_of(gossip) {
        at.replica.numbering.confirm_by_gossip(from, gossip.layout);
    }
    let changes = cluster.on_gossip(sender, gossip, &mut shared.rng, env);
    note_restarts(&changes, &mut shared.context(cluster.view(), cluster.placement(), env));
    note_new_disks(gossip, &changes, at, &mut shared.context(cluster.view(), cluster.placement(), env));
    if gossip.answers(shared.identity.node) {
        shared.responses.note_reached(from, sender.generation);
        shared.responses.idle.note_reply(from, None, prompt(shared.config.consistency.timeout), env.now.mono);
    }
    shared.context(cluster.view(), cluster.placement(), env).ping_unreached();
    at.replica.numbering.note_sweep(gossip.sender.standing.sweep);
    let was_newcomer = at.replica.numbering.is_newcomer();
    if !at.replica.numbering.is_current() {
        begin_due_series(shared, cluster, at, env)?;
    }
    if was_newcomer {
        let ctx = &mut shared.context(cluster.view(), cluster.placement(), env);
        at.replica.numbering.look_around(ctx);
        at.repair.rebuild.round(&mut at.replica, ctx);
    }
    if shared.clocks.awaits(from, cluster.view()) {
        shared.context(cluster.view(), cluster.placement(), env).ask_for_time(&[from]);
    }
    Ok(())
}

/// Records the restarts that are news to this node, and therefore perhaps to others.
fn note_restarts(changes: &[Change], ctx: &mut Context) {
    for change in changes {
        if let Change::Joined(card) = change
            && card.generation.count > 1
        {
            ctx.note_unannounced(card.node, card.generation);
        }
    }
}

/// Handles what `gossip` reveals about new disks, either those of other members or this node's own. Passing on the news
/// of a disk promises that [the answers of its predecessor](crate::node::repair::old_answers) no longer count.
fn note_new_disks(gossip: &Gossip, changes: &[Change], at: &mut Mechanisms, ctx: &mut Context) {
    for change in changes {
        if let Change::Joined(card) = change
            && ctx.placement.and_then(|it| it.member(card.node)).is_some_and(|it| it.birth != card.birth)
        {
            at.coordinator.forget_answers(card.node, &mut at.replica, ctx);
        }
    }
    let is_own = |card: &Card| card.node == ctx.me() && card.generation == ctx.identity.generation;
    let is_informed = ctx.identity.loss().is_some() && gossip.others.iter().any(|news| is_own(&news.card));
    if is_informed && at.repair.rebuild.old_answers.note_informed(gossip.sender.card.node) {
        at.repair.rebuild.ask(&at.replica, ctx);
    }
}

/// Starts a new incarnation with a generation above `known`, because this node's disk may be missing acknowledged
/// writes. `newest` is the newest write series reported in the message being handled.
pub fn begin_after_loss(
    known: Generation,
    newest: u32,
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    let (life, series) = (at.replica.numbering.draw_life(), cluster.newest_series().max(newest));
    shared.arrivals.previous = Some(shared.identity.generation);
    let raise = |disk: &mut dyn Disk| identity::raise(&mut shared.identity, known, life, series, disk);
    let loss = (Loss::raised(known, life), cluster.placement().map_or_default(Placement::id));
    at.replica.completeness.lose(loss, &mut at.replica.store, env.disk, raise)?;
    at.replica.numbering.renew(&shared.identity);
    // In-flight operations may still send writes from the earlier series, so the sweep must wait for those operations
    // to finish.
    at.repair.sweep.begin_series(shared.ops.peek(), env.now.mono);
    cluster.witness.reborn(&shared.identity, &mut at.replica.store, env.disk);
    cluster.reborn(&shared.identity);
    at.repair.rebuild.restart();
    // The rebuild overwrites the record of any floor that the sweep is about to adopt. The present floor stays, because
    // it is true of this disk and keeps out the stale values of another old copy.
    at.repair.sweep.compare_again(&mut at.replica.store);
    env.out.facts.push(Fact::GenerationRaised);
    Ok(())
}

/// Returns whether the node may act on a frame from a peer.
pub fn admit(
    from: Sender,
    message: &Message,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> bool {
    if at.duplicates.is_asking() {
        return false; // The frame is dropped, as if this node had not started yet.
    }
    if cluster.is_outdated(from) {
        cluster.on_stale(from.node, message, env.out);
        return false;
    }
    meet(from, cluster, at, env)
}

/// Takes note of a frame's header. If the header shows that this node is [wrongly alone](Cluster::is_wrongly_alone),
/// discards the outcome of its sweeps, because its floor would declare every key deleted that only the other members
/// have. Returns false if the node must ignore the frame: either the disk is full or hangs, or the node is waiting for
/// [its own cluster](crate::node::origin).
fn meet(from: Sender, cluster: &mut Cluster, at: &mut Mechanisms, env: &mut Env) -> bool {
    cluster.on_header(from, env.out);
    if cluster.placement().is_none() && at.origin.excludes(from.node, from.layout, env.now.mono) {
        env.out.facts.extend(at.origin.report());
        return false;
    }
    if !cluster.is_wrongly_alone(from.layout) {
        return true;
    }
    at.repair.sweep.reset(0, env.now.mono);
    env.disk.responds() && at.replica.store.discard_floor(env.disk).is_ok()
}

/// Starts a new write series if the cluster has started a sweep or if the next sweep is due, unless the disk hangs.
pub fn begin_due_series(
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    let ctx = &mut shared.context(cluster.view(), cluster.placement(), env);
    let is_stalled = at.repair.agreement.is_stalled(ctx.now.mono);
    match at.repair.sweep.next_series(cluster.newest_series(), is_stalled, &mut at.replica, ctx) {
        Some(series) if env.disk.responds() => begin_series(series, shared, at, env),
        _ => Ok(()),
    }
}

/// Starts a new write series and records it in the identity file. If the disk is full, the old series stays in use.
pub fn begin_series(
    series: u32,
    shared: &mut Shared,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    match identity::begin_series(&mut shared.identity, series, env.disk) {
        Ok(()) => {}
        Err(DiskError::Full) => return Ok(()),
        Err(error) => return Err(error),
    }
    // The note exposes an older identity file, whose series the node would use again.
    let _optional = at.replica.store.write(keyspace::SERIES, &shared.identity.series, env.disk);
    at.replica.numbering.begin_series(&shared.identity);
    at.repair.sweep.begin_series(shared.ops.peek(), env.now.mono);
    env.out.facts.push(Fact::SeriesBegun);
    Ok(())
}

/// Tells the engine how much disk space is free. Updates the identity file if this step has completed a disk rebuild or
/// revealed that this node lost some of its own writes. `durable` is the last durable log position.
pub fn settle(
    durable: Position,
    shared: &mut Shared,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    at.replica.store.engine.note_free(env.usage.free, env.usage.other_members);
    let may_have_room = !at.replica.store.engine.is_full() || at.repair.table.needs_new_life();
    // A certain loss cannot wait for a disk that hangs, because each write would need an actor of its own meanwhile.
    let is_due = |loss| loss == OwnLoss::Certain || env.disk.responds();
    if may_have_room && at.replica.numbering.loss().is_some_and(is_due) {
        note_loss(shared, &mut at.replica, env)?;
    }
    at.replica.completeness.settle(&mut at.replica.store, env.disk);
    if at.repair.rebuild.has_ended(durable, env.disk) && complete(shared, &mut at.replica, env)? {
        env.out.facts.push(Fact::DiskRebuilt);
    }
    Ok(())
}

/// Records that this node's data is complete. From now on, the node serves reads for all its slots. Returns false if
/// the disk is full, in which case the next rebuild makes another attempt.
pub fn complete(shared: &mut Shared, replica: &mut Replica, env: &mut Env) -> Result<bool, DiskError> {
    // The store's record of this run must be durable first, or a crash would make the store look foreign.
    if shared.identity.memory == Memory::New && replica.store.engine.sync_with_reserve(env.disk).is_err() {
        return Ok(false);
    }
    match replica.store.engine.with_reserve(env.disk, |disk| identity::settle(&mut shared.identity, disk)) {
        Ok(()) => replica.completeness.clear(&mut replica.store, env.disk),
        Err(DiskError::Full) => return Ok(false),
        Err(error) => return Err(error),
    }
    Ok(true)
}

/// Updates the identity file to record any known or possible loss of this node's own writes.
fn note_loss(shared: &mut Shared, replica: &mut Replica, env: &mut Env) -> Result<(), DiskError> {
    let (identity, numbering) = (&mut shared.identity, &mut replica.numbering);
    let Some(loss) = numbering.loss() else { return Ok(()) };
    let recorded = match loss {
        OwnLoss::Certain => {
            let life = numbering.draw_life();
            replica.store.engine.with_reserve(env.disk, |disk| identity::renew(identity, life, disk))
        }
        OwnLoss::Possible => identity::doubt(identity, numbering.sure_since(), env.disk),
    };
    match recorded {
        Ok(()) if loss == OwnLoss::Certain => {
            numbering.renew(identity);
            env.out.facts.push(Fact::ActorRenewed);
            Ok(())
        }
        Ok(()) => {
            numbering.recorded();
            Ok(())
        }
        // A later step retries. Until then, the node behaves as if the identity file already recorded the loss.
        Err(DiskError::Full) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Shuts the node down cleanly, syncing the entire log so that there is nothing to repair after a restart. If a loss of
/// this node's own writes cannot be recorded, the shutdown must not count as clean. Otherwise, the next run would trust
/// the disk, which may be missing some of those writes.
pub fn close(shared: &mut Shared, replica: &mut Replica, env: &mut Env) -> Result<(), DiskError> {
    note_loss(shared, replica, env)?;
    if replica.numbering.loss().is_some() && storage::release_reserve(env.disk) {
        note_loss(shared, replica, env)?;
    }
    if replica.numbering.loss().is_some() {
        return Err(DiskError::Full);
    }
    replica.close(env.disk)?;
    identity::replace_if_deleted(&shared.identity, env.disk).unwrap_or(Ok(()))
}
