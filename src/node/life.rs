//! The life of a node: how its identity, numbering and data change when it learns that its disk is missing writes
//! ([`identity`]).

use crate::base::id::Generation;
use crate::disk::DiskError;
use crate::node::cluster::Cluster;
use crate::node::context::Shared;
use crate::node::fact::Fact;
use crate::node::identity;
use crate::node::input::Env;
use crate::node::mechanisms::Mechanisms;
use crate::node::replica::Replica;
use crate::node::replica::numbering::OwnLoss;
use crate::node::replica::saved_trees::SavedTrees;
use crate::storage::{self, Position};

/// Begins a new life with a generation above `known`, because this node's disk may be missing writes that it has
/// acknowledged. `newest` is the newest write series that the node has just learned of.
pub fn begin_after_loss(
    known: Generation,
    newest: u32,
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    let (life, series) = (at.replica.numbering.draw_life(), cluster.newest_series().max(newest));
    identity::raise(&mut shared.identity, known, life, series, env.disk)?;
    at.replica.numbering.renew(&shared.identity);
    // In-flight operations may still send writes from the earlier series, so the sweep has to wait for them.
    at.repair.sweep.begin_series(shared.ops.peek(), env.now.mono);
    cluster.reborn(&shared.identity);
    at.repair.rebuild.restart();
    at.replica.completeness.clear(&mut at.replica.store, env.disk);
    env.out.facts.push(Fact::GenerationRaised);
    Ok(())
}

/// Starts a new write series if the cluster has started a sweep or the next sweep is due.
pub fn begin_due_series(
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    let ctx = &mut shared.context(cluster.view(), cluster.placement(), env);
    match at.repair.sweep.next_series(cluster.newest_series(), &mut at.replica, ctx) {
        Some(series) => begin_series(series, shared, at, env),
        None => Ok(()),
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
    at.replica.numbering.begin_series(&shared.identity);
    at.repair.sweep.begin_series(shared.ops.peek(), env.now.mono);
    env.out.facts.push(Fact::SeriesBegun);
    Ok(())
}

/// Updates the identity file if this step has revealed a loss of this node's own writes, or has completed the rebuild
/// of the node's disk. `durable` is the position up to which the log is durable.
pub fn settle(
    durable: Position,
    shared: &mut Shared,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    if !at.replica.store.engine.is_full() {
        note_loss(shared, &mut at.replica, env)?;
    }
    if at.repair.rebuild.has_ended(durable) {
        complete(shared, &mut at.replica, env)?;
        env.out.facts.push(Fact::Recalled);
    }
    Ok(())
}

/// Records that this node's data is complete. From now on, the node serves reads for all its slots.
pub fn complete(shared: &mut Shared, replica: &mut Replica, env: &mut Env) -> Result<(), DiskError> {
    identity::settle(&mut shared.identity, env.disk)?;
    replica.completeness.clear(&mut replica.store, env.disk);
    Ok(())
}

/// Records any known or possible loss of this node's own writes in the identity file.
fn note_loss(shared: &mut Shared, replica: &mut Replica, env: &mut Env) -> Result<(), DiskError> {
    let (identity, numbering) = (&mut shared.identity, &mut replica.numbering);
    let Some(loss) = numbering.loss() else { return Ok(()) };
    let recorded = match loss {
        OwnLoss::Certain => identity::renew(identity, numbering.draw_life(), env.disk),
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
/// the disk, even though it may be missing some of those writes.
pub fn close(shared: &mut Shared, replica: &mut Replica, env: &mut Env) -> Result<(), DiskError> {
    if replica.numbering.loss().is_some() && replica.store.engine.is_full() {
        storage::release_reserve(env.disk);
    }
    note_loss(shared, replica, env)?;
    if replica.numbering.loss().is_some() {
        return Err(DiskError::Full);
    }
    replica.close(env.disk)?;
    SavedTrees::save(&replica.store, &shared.identity, env.disk);
    Ok(())
}
