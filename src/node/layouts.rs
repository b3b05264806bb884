//! Layout changes: how a node's mechanisms and identity adapt to the layouts that its cluster adopts.

use alloc::boxed::Box;

use crate::base::id::{NodeId, Slot};
use crate::base::time::Instant;
use crate::disk::{Disk, DiskError};
use crate::member::gossip::{Standing, TransferProgress};
use crate::node::cluster::decide::Messages;
use crate::node::cluster::decision::{Decision, DecisionStep};
use crate::node::cluster::plan::has_only_copy;
use crate::node::cluster::{Adopted, Cluster};
use crate::node::context::Shared;
use crate::node::fact::Fact;
use crate::node::input::Env;
use crate::node::life;
use crate::node::mechanisms::Mechanisms;
use crate::node::message::Message;
use crate::node::outbox::Halt;
use crate::node::replica::surplus::Surplus;
use crate::node::replica::{Replica, promises};
use crate::node::timer::Timer;
use crate::quorum::ballot::Ask;
use crate::ring::history::History;
use crate::ring::layout::{Layout, LayoutId};
use crate::ring::placement::Placement;

/// The number of times per gossip round that a node checks the progress of a layout change.
const LOOKS: u64 = 16;

/// Handles the layouts that `from` has sent.
pub fn on_layouts(
    from: NodeId,
    history: &History,
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), Halt> {
    if cluster.is_hearsay(from, history) {
        return Ok(());
    }
    if lacks_only_copy(history, shared, cluster) {
        // A node that is not a member may have been down since before the keys got more replicas. Its word counts only
        // if no member could confirm it.
        let members = history.nodes();
        return if members.contains(&from) || members.len() == 1 { Err(Halt::DataMissing) } else { Ok(()) };
    }
    Ok(adopt(history, shared, cluster, at, env)?)
}

/// Adopts the layouts in `history` if any are new to this node.
pub fn adopt(
    history: &History,
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    if cluster.ignores(history, &shared.identity) || predates_data(history, cluster, at) {
        return Ok(());
    }
    let before = cluster.placement().cloned();
    let newest = cluster.newest_series();
    if before.is_none() && newest > 1 && newest >= shared.identity.series {
        // This node may be new to the cluster. If its first writes belonged to a series that had already been swept,
        // other nodes would treat those writes as deleted.
        if !env.disk.responds() {
            return Ok(());
        }
        life::begin_series(newest.saturating_add(1), shared, at, env)?;
    }
    remember_newcomers(history.newest(), shared, cluster, at, env);
    let yields = cluster.yields_to(history) && env.placement_during(history, None).is_some();
    if yields && !prepare_to_yield(history, shared, cluster, at, env)? {
        // The next gossip from the other cluster triggers another attempt.
        return Ok(());
    }
    if before.as_ref().is_some_and(|before| has_missed_transfer(before, history, shared, cluster, at, env)) {
        // The loss must be on disk before the layout is. Otherwise, the floor would extend to slots that this node has
        // never received, and repair would delete their keys from the other replicas.
        let is_certain = at.replica.completeness.whole().is_some();
        env.out.facts.push(if is_certain { Fact::OldCopyNoticed } else { Fact::ReceiptUnreadable });
        life::begin_after_loss(shared.identity.generation, newest, shared, cluster, at, env)?;
    }
    if !prepare_for_older_layouts(history, newest, shared, cluster, at, env)? {
        return Ok(());
    }
    match cluster.adopt(history, &shared.identity, env)? {
        Adopted::Nothing => return Ok(()),
        Adopted::Unsaved => {
            // The end of a change keeps the layout's ID, but outdates this node's ballots all the same.
            if before.is_some_and(|it| history.id() == it.id() || history.id().is_newer_than(it.id())) {
                // The node tries again in every gossip round, as long as another node has the layout.
                at.coordinator.outdated_until = env.now.mono + shared.config.suspect_after;
            }
            return Ok(());
        }
        // This node may have belonged to the other cluster and then lost its disk, so it starts a new incarnation.
        Adopted::OtherCluster => {
            at.coordinator.suspended_until = None;
            life::begin_after_loss(shared.identity.generation, newest, shared, cluster, at, env)?;
        }
        Adopted::News if shared.identity.joins(history.newest()) => {
            life::complete(shared, &mut at.replica, env)?;
        }
        Adopted::News => {}
    }
    after_adoption(before, shared, cluster, at, env);
    if yields {
        // The hand-over cannot tell this node's own writes from those that the rebuild is about to fetch.
        remove_surplus(shared, cluster, at, env)?;
    }
    Ok(())
}

/// Returns whether `history` lists this node with an earlier disk whose keys no other member can supply. The volume may
/// merely be unmounted. A node that adopted the layouts would report those keys as missing, and would acknowledge
/// writes that vanish when the volume comes back. The layout of a lone founder is [ignored](Cluster::ignores) instead.
fn lacks_only_copy(history: &History, shared: &Shared, cluster: &Cluster) -> bool {
    let identity = &shared.identity;
    // The new disk already counts as complete if it has founded a second cluster or adopted an outdated layout.
    let is_new = match cluster.placement().map(Placement::history) {
        None => identity.loss().is_some(),
        Some(own) => cluster.yields_to(history) || !own.nodes().contains(&identity.node),
    };
    is_new
        && has_only_copy(identity.node, history, cluster.view())
        && !identity.is_known_to(&history.layouts()[0])
        && !history.newest().is_lost(identity.node)
        && history.lone_founder().is_none()
        && !shared.config.abandon_damage
}

/// Adapts the mechanisms to the layouts that have replaced those of `before`.
fn after_adoption(
    before: Option<Placement>,
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) {
    at.coordinator.outdated_until = Instant::ZERO;
    let is_member =
        |placement: Option<&Placement>| placement.and_then(|it| it.member(shared.identity.node)).is_some();
    if cluster.layout().version > 1 && !is_member(before.as_ref()) && is_member(cluster.placement()) {
        at.replica.numbering.admit(cluster.layout());
        at.repair.sweep.doubt_series();
        cluster.gossip_round(&mut shared.rng, env.out);
    } else if before.is_none()
        && cluster.placement().is_some_and(|it| cluster.view().is_catching_up(it.layout()))
    {
        cluster.gossip_round(&mut shared.rng, env.out);
    }
    if let Some(before) = before {
        at.relocate(&before, &mut shared.context(cluster.view(), cluster.placement(), env));
    }
    look_again(shared, env);
}

/// Returns whether this node has lost its layout file, and `history` is older than the last layout under which it
/// received slots. Under that history, the node would remove those slots as surplus.
fn predates_data(history: &History, cluster: &Cluster, at: &Mechanisms) -> bool {
    cluster.placement().is_none() && at.replica.completeness.has_outlived(history.id())
}

/// Discards what this node has learned under layouts that `history` leaves out. `series` is the newest known series.
/// Returns false if the disk is full or hangs.
///
/// A node that may be given back slots that it has removed has to rebuild its data. If a forced layout has declared it
/// lost, it does so only once it is readmitted: no member would answer it before, and an abort needs it to be ready.
fn prepare_for_older_layouts(
    history: &History,
    series: u32,
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<bool, DiskError> {
    let (me, own) = (shared.identity.node, cluster.placement().map(Placement::history));
    let goes_back = may_go_back(history, shared, cluster);
    // Even a node that is not a member follows the sweeps, and would extend its floor to the slots that it gains later.
    let is_left_out = own.is_some_and(|own| history.is_forced_since(own))
        && (history.newest().is_lost(me) || !history.nodes().contains(&me));
    if (goes_back || is_left_out) && !reset_sweep(own.is_some(), at, env) {
        return Ok(false);
    }
    let Replica { completeness, store, .. } = &mut at.replica;
    if let Some(own) = own.filter(|_| goes_back && history.disowns(me)) {
        return Ok(completeness.note_retired(own.layouts()[0].id(), store, env.disk).is_ok());
    }
    let is_readmitted = own.is_some_and(|own| own.disowns(me) && history.id().is_newer_than(own.id()))
        && !history.newest().is_lost(me);
    let has_gone_back = || completeness.whole().is_some_and(|whole| history.skips(whole.version));
    if goes_back || is_readmitted && has_gone_back() && shared.identity.loss().is_none() {
        life::begin_after_loss(shared.identity.generation, series, shared, cluster, at, env)?;
    }
    Ok(true)
}

/// Returns whether `history` may contain a layout that this node has retired, and with it slots that it has removed:
/// either it has lost its layout file, or a forced layout builds on an older one.
fn may_go_back(history: &History, shared: &Shared, cluster: &Cluster) -> bool {
    let me = shared.identity.node;
    let Some(own) = cluster.placement().map(Placement::history) else {
        return shared.identity.loss().is_none() && history.nodes().into_iter().any(|node| node != me);
    };
    own.id().founding == history.id().founding
        && own.merged(history).is_some_and(|merged| merged.versions().1 < own.versions().1)
}

/// Starts the sweep over. After a forced layout, the floor goes too, because its sweeps may have left out the other
/// survivors. Returns false if the disk is full or hangs.
fn reset_sweep(is_forced: bool, at: &mut Mechanisms, env: &mut Env) -> bool {
    let store = &mut at.replica.store;
    let mut discard = |disk: &mut dyn Disk| {
        promises::forget_swept_series(store, disk).and_then(|()| store.discard_floor(disk))
    };
    if !env.disk.responds() || is_forced && discard(env.disk).is_err() {
        return false;
    }
    at.repair.sweep.reset(at.replica.store.floor_series(), env.now.mono);
    true
}

/// Prepares this node's data and identity for the cluster of `history`. Returns false if the disk is full, slow or
/// unreadable.
fn prepare_to_yield(
    history: &History,
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<bool, DiskError> {
    let me = shared.identity.node;
    let drops_data = cluster.has_stale_data(me) && history.nodes().contains(&me);
    let ctx = &mut shared.context(cluster.view(), cluster.placement(), env);
    if !ctx.disk.responds() || at.dissolve(&history.newest().strong, drops_data, ctx).is_err() {
        return Ok(false);
    }
    if shared.identity.loss().is_some() {
        return Ok(true);
    }
    // A crash just after the adoption must not leave a member that believes it has the other cluster's data.
    match life::begin_after_loss(
        shared.identity.generation,
        cluster.newest_series(),
        shared,
        cluster,
        at,
        env,
    ) {
        Err(DiskError::Full) => Ok(false),
        begun => begun.map(|()| true),
    }
}

/// Makes the members' descriptions durable if `next` admits a node. A layout does not contain addresses. If a crash
/// erased the description of a member that this node has only just met, the node could never recognise that member's
/// replacement.
fn remember_newcomers(
    next: &Layout,
    shared: &Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) {
    let is_new = |node| cluster.placement().is_none_or(|placement| placement.member(node).is_none());
    let admits = next.id().is_newer_than(cluster.layout()) && next.nodes().any(is_new);
    if admits && next.member(shared.identity.node).is_some() && env.disk.responds() {
        cluster.remember_members(&mut at.replica.store, env.disk);
        at.replica.store.engine.sync_now(env.disk).ok();
    }
}

/// Returns whether `history` shows that this node has completed a layout change that its disk knows nothing of. The
/// disk must then be an old copy, unless its record of the transfer is unreadable.
fn has_missed_transfer(
    before: &Placement,
    history: &History,
    shared: &mut Shared,
    cluster: &Cluster,
    at: &Mechanisms,
    env: &mut Env,
) -> bool {
    let (me, oldest) = (shared.identity.node, history.versions().1);
    let has_retired = !before.is_of_other_cluster(history.id()) && oldest > before.history().versions().1;
    if !has_retired || shared.identity.loss().is_some() {
        return false;
    }
    let Some(after) = env.placement_during(history, Some(before)) else { return false };
    // No change can end without the sole member.
    let was_alone = before.history().nodes().into_iter().eq([me]) && oldest > before.id().version;
    let ctx = &shared.context(cluster.view(), Some(before), env);
    let completeness = &at.replica.completeness;
    let is_missing = |slot| !before.owns(me, slot) || !completeness.is_complete(slot, ctx);
    let owned = after.runs().filter(|run| after.owns(me, Slot(run.start))).flatten().map(Slot);
    let mut missing =
        owned.filter(|&slot| !after.gains(me, slot) && (was_alone || is_missing(slot))).peekable();
    // An overlapping change may have voided the record of slots that this node had received in full.
    let whole = completeness.whole().unwrap_or_default();
    let was_whole = whole.founding == before.id().founding && whole.version >= oldest;
    if was_whole || missing.peek().is_none() {
        return false;
    }
    let is_whole = |layout: &&Layout| LayoutId { version: layout.version, ..before.id() } == whole;
    let whole = before.history().layouts().iter().find(is_whole).map(Placement::of);
    was_alone || missing.any(|slot| !whole.as_ref().is_some_and(|whole| whole.owns(me, slot)))
}

/// Publishes whether this node has all its data. Also founds the cluster or retires the older layouts as soon as
/// possible, and continues a hand-over. Returns whether there is news for the other nodes.
pub fn look_after(
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<bool, DiskError> {
    let ctx = &mut shared.context(cluster.view(), cluster.placement(), env);
    let is_complete = at.replica.is_whole(ctx);
    let is_whole = is_complete && !at.repair.verification.needs_others(&mut at.replica, ctx);
    let (before, store) = (cluster.view().own_standing(), &at.replica.store);
    let whole = match cluster.placement() {
        _ if is_whole => cluster.layout(),
        // Damage that shows up after the report must still keep the other replicas from deleting their copies.
        Some(placement) if is_complete && before.whole == placement.id() && store.engine.is_damaged() => {
            LayoutId { version: placement.history().versions().1, ..placement.id() }
        }
        _ => before.whole,
    };
    let transfer = at.repair.rebuild.progress(env.now.mono).filter(|_| !is_whole);
    // A rebuild that keeps failing may have no progress to report between its attempts.
    let is_rebuilding = shared.identity.loss().is_some()
        && cluster.placement().is_some_and(|placement| placement.member(shared.identity.node).is_some());
    let standing = Standing {
        whole,
        has_old_data: cluster.has_left()
            && store.exact_forest().is_none_or(|forest| forest.slots().next().is_some()),
        sweep: at.repair.sweep.progress(),
        stored_kib: store.engine.size() >> 10,
        transfer: match store.engine.is_damaged() {
            true => Some(TransferProgress::DAMAGED),
            false => transfer.or(is_rebuilding.then(Default::default)),
        },
        pace: at.repair.rebuild.pace,
        ..before
    };
    let mut is_news = cluster.publish(standing, &shared.config);
    let Shared { identity, config, rng, .. } = shared;
    if let Some(history) = cluster.found(identity, config, rng, env).or(cluster.settled()) {
        adopt(&history, shared, cluster, at, env)?;
        is_news |= cluster.placement().is_some_and(|placement| *placement.history() == history);
    }
    if cluster.placement().is_some_and(|placement| placement.history().is_changing()) {
        look_again(shared, env);
    } else if cluster.surplus() == Some(Surplus::Unknown) {
        // A dissolved cluster's data is invisible until it is handed over, so it must not wait for an exchange round.
        remove_surplus(shared, cluster, at, env)?;
    }
    Ok(is_news)
}

/// Schedules another layout check before the next gossip round, because other nodes may be waiting for this node's
/// progress.
fn look_again(shared: &mut Shared, env: &Env) {
    shared.timers.replace(env.now.mono + shared.config.gossip_every.divided(LOOKS), Timer::Layout);
}

/// Participates in consensus on the next layout and adopts that layout once it is decided.
pub fn on_decision(
    from: NodeId,
    decision: Decision,
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    if let DecisionStep::Ask(Ask::Accept(next)) = &decision.step {
        remember_newcomers(next, shared, cluster, at, env);
    }
    let (decided, mut messages) =
        cluster.on_decision(from, decision, &shared.identity, &mut shared.rng, env)?;
    if let Some(history) = decided {
        adopt(&history, shared, cluster, at, env)?;
        if cluster.layout() != history.id() && from != shared.identity.node {
            // This node cannot store the layout, so the last voter has to spread it.
            messages.push((from, Message::Layouts(Box::new(history))));
        }
    }
    send(messages, shared, cluster, env);
    Ok(())
}

/// Removes the data for slots that have moved to other nodes.
pub fn remove_surplus(
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    if let Some(surplus) = cluster.surplus()
        && at.remove_surplus(surplus, &mut shared.context(cluster.view(), cluster.placement(), env))
    {
        cluster.surplus_removed(env.disk);
    }
    Ok(())
}

/// Proposes the next layout if a change is needed.
pub fn propose(
    shared: &mut Shared,
    cluster: &mut Cluster,
    at: &mut Mechanisms,
    env: &mut Env,
) -> Result<(), DiskError> {
    if let Some(history) = cluster.forced(shared.identity.node) {
        adopt(&history, shared, cluster, at, env)?;
        env.out.facts.extend((cluster.layout() == history.id()).then_some(Fact::LayoutForced));
    }
    cluster.weigh_load(shared, env);
    if env.awaits_members && !cluster.has_orders() {
        return Ok(());
    }
    let is_silent = |node, life| shared.responses.is_silent(node, life, env.now.mono);
    let messages = cluster.propose(&shared.identity, &shared.config, &is_silent);
    // The voters learn of a pause along with the change, because this node may stop right after the decision.
    let notice = |&(to, _): &(NodeId, _)| Some((to, cluster.scaling.tell(cluster.view().version(to))?));
    send(messages.iter().filter_map(notice).collect(), shared, cluster, env);
    send(messages, shared, cluster, env);
    Ok(())
}

fn send(messages: Messages, shared: &mut Shared, cluster: &Cluster, env: &mut Env) {
    let mut ctx = shared.context(cluster.view(), cluster.placement(), env);
    messages.into_iter().for_each(|(to, message)| ctx.send(to, message));
}
