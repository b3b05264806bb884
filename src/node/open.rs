//! Starts a node from its disk and defines the errors that can prevent startup.

use alloc::collections::VecDeque;
use core::fmt;

use crate::base::id::Slot;
use crate::base::id::{ClusterId, NodeId};
use crate::base::rng::Stream;
use crate::causal::dot::SERIES_MAX;
use crate::disk::{Disk, DiskError, FileKind, FileName};
use crate::member::meter::LoadMeter;
use crate::node::arrivals::Arrivals;
use crate::node::clocks::PeerClocks;
use crate::node::cluster::Cluster;
use crate::node::cluster::founder::LAYOUT_AWAITED;
use crate::node::cluster::notes::Notes;
use crate::node::cluster::witness;
use crate::node::config::{Config, ConfigError};
use crate::node::context::{Context, OpNumbers, Shared};
use crate::node::coordinate::Coordinator;
use crate::node::duplicate::DuplicateCheck;
use crate::node::expiry::ExpiredKeys;
use crate::node::fact::Fact;
use crate::node::hints::Hints;
use crate::node::identity::{self, Identity, IdentityError, IdentityFlaw, Memory};
use crate::node::input::Env;
use crate::node::latency::Foreground;
use crate::node::mechanisms::Mechanisms;
use crate::node::origin::Origin;
use crate::node::repair::Repair;
use crate::node::repair::recount::Recount;
use crate::node::repair::reindex::Reindex;
use crate::node::repair::tombstones::Sweep;
use crate::node::replica::Replica;
use crate::node::replica::completeness::{self, Completeness};
use crate::node::replica::keyspace::{IRREPLACEABLE, SERIES};
use crate::node::replica::numbering::Numbering;
use crate::node::replica::store::Store;
use crate::node::responses::Responses;
use crate::node::timer::{Timer, Timers};
use crate::ring::placement::Placement;
use crate::storage::{self, Engine, Recovery};

/// Recovers a node's state from its disk and starts a new generation. All random choices are derived from `seed`.
pub fn open(config: Config, seed: u64, env: &mut Env) -> Result<(Shared, Cluster, Mechanisms), OpenError> {
    config.validate().map_err(OpenError::Config)?;
    let mut rng = Stream::new(seed, "node", 0);
    let mut identity = take_identity(&config, &mut rng, env).inspect_err(|error| {
        let is_damage = matches!(error, IdentityError::Flawed(IdentityFlaw::Damaged | IdentityFlaw::Missing));
        env.out.facts.extend(is_damage.then_some(Fact::StartRefused));
    })?;
    let (mut store, recovery) = open_store(&config, &identity, env)?;
    disown_foreign_store(&mut identity, &mut store, &mut rng, env)?;
    let hints = Hints::open(&mut store, env.disk)?;
    let notes = open_notes(&mut store, env).map_err(OpenError::Disk)?;
    let cluster = Cluster::open(notes, &config, &identity, &mut store, env);
    check_trees(&mut store, &recovery, &identity, &cluster, &config, env)?;
    let completeness = Completeness::open(&identity, cluster.layout(), &mut store, env.disk);
    env.out.facts.extend((!completeness.received().is_empty()).then_some(Fact::RebuildResumed));
    env.out.facts.extend(found(&recovery, &identity));
    let mut numbering = Numbering::new(&identity, seed);
    let has_crashed = !recovery.clean && identity.generation.count > 1;
    if has_crashed {
        numbering.crashed();
    }
    if cluster.placement().is_some_and(|placement| placement.history().is_joining(identity.node)) {
        numbering.admit(cluster.layout());
    }
    let sweep = Sweep::open(&mut store, env.now.mono, env.disk);
    let damage = store.engine.suspects(env.disk);
    let duplicates = DuplicateCheck::open(&cluster.view().own_news().card, &mut store, env.disk);
    let mut at = Mechanisms {
        origin: origin(&identity, &cluster, &completeness, env),
        replica: Replica::new(store, numbering, completeness),
        coordinator: Coordinator::default(),
        hints,
        repair: Repair::new(has_crashed, damage, sweep),
        expiry: ExpiredKeys::default(),
        duplicates,
        undissolved: None,
    };
    at.repair.table.reindex = Reindex::open(&mut at.replica.store, env.disk);
    let mut timers = Timers::first(&config, env.now.mono, &mut rng);
    if cluster.placement().is_some() {
        // The node gossips immediately to confirm with the other members that its disk is not an old copy.
        Timer::WITH_GOSSIP.into_iter().for_each(|timer| timers.replace(env.now.mono, timer));
    }
    if at.replica.store.is_counting() {
        timers.set(env.now.mono, Timer::Count);
    }
    let mut shared = Shared {
        timers,
        config,
        identity,
        rng,
        ops: OpNumbers::new(Stream::new(seed, "node.op", 0).next()),
        clients: Foreground::default(),
        meter: LoadMeter::default(),
        responses: Responses::default(),
        arrivals: Arrivals::default(),
        clocks: PeerClocks::new(env.now),
        own: VecDeque::new(),
    };
    restore_notes(&mut at, &mut shared.context(cluster.view(), cluster.placement(), env));
    at.replica.store.engine.log_kept_keys(env.disk);
    Ok((shared, cluster, at))
}

/// Loads the layouts and the vote, or returns `None` if they are lost. Layout files that are older than the store count
/// as lost. Under them, the node would remove the slots that it has gained since, and later vouch for the empty slots.
fn open_notes(store: &mut Store, env: &mut Env) -> Result<Option<Notes>, DiskError> {
    let Some(notes) = Notes::open(env.disk)? else { return Ok(None) };
    if notes.history.as_ref().is_some_and(|it| completeness::has_outlived(it.id(), store, env.disk)) {
        return Ok(None);
    }
    if notes.repair(env.disk)? {
        env.out.facts.push(Fact::LayoutCopyLost);
    }
    Ok(Some(notes))
}

/// Brings the notes in the log up to date with the data and the layouts.
fn restore_notes(at: &mut Mechanisms, ctx: &mut Context) {
    Recount::save(&mut at.replica, ctx);
    at.replica.completeness.restore_floor(&mut at.replica.store, ctx);
    if let Some(history) = ctx.placement.map(Placement::history).filter(|it| it.is_changing()) {
        // A layout is durable before the list of its leavers is, so a crash may have kept only the layout.
        at.repair.sweep.leavers.relocate(history, &mut at.replica.store, ctx);
    }
}

/// Returns the cluster to wait for if the node has lost its layouts.
fn origin(identity: &Identity, cluster: &Cluster, completeness: &Completeness, env: &Env) -> Origin {
    let received = completeness.whole().filter(|it| it.version > 0 && cluster.placement().is_none());
    let Some(received) = received else { return Origin::default() };
    let known = cluster.view().members().into_iter().map(|(card, _)| card.node);
    Origin::new(received, known.filter(|&node| node != identity.node), env.now.mono + LAYOUT_AWAITED)
}

fn open_store(config: &Config, identity: &Identity, env: &mut Env) -> Result<(Store, Recovery), OpenError> {
    let opened = check_store_exists(identity, env.disk)
        .and_then(|()| Engine::open_keeping(config.storage.clone(), &IRREPLACEABLE, env.disk));
    let (engine, recovery) = opened.map_err(|error| {
        let is_damage = matches!(error, storage::OpenError::Corrupt { .. });
        env.out.facts.extend(is_damage.then_some(Fact::StartRefused));
        OpenError::Storage(error)
    })?;
    let store = Store::new(engine, config.limits.counted_at_start, env.disk)?;
    Ok((store, recovery))
}

/// Refuses a directory in which only the node's own files are left. The engine would create an empty store, and the
/// node would vouch for it with its old identity: it would report its keys as missing and forget its votes.
fn check_store_exists(identity: &Identity, disk: &mut dyn Disk) -> Result<(), storage::OpenError> {
    let file = FileName::new(FileKind::Current, 0);
    if identity.memory == Memory::New || disk.list()?.contains(&file) {
        return Ok(());
    }
    Err(storage::OpenError::Corrupt { file, offset: 0, what: "the file is missing" })
}

/// Treats a store that belongs to another identity file, or to a later one, like a restored backup, so that the node
/// rebuilds its data.
fn disown_foreign_store(
    identity: &mut Identity,
    store: &mut Store,
    rng: &mut Stream,
    env: &mut Env,
) -> Result<(), OpenError> {
    let used = store.note::<u32>(SERIES, env.disk).unwrap_or_default();
    if witness::is_foreign(identity, store, env.disk) || (identity.series..SERIES_MAX).contains(&used) {
        env.out.facts.push(Fact::OldCopyNoticed);
        let (known, series) = (identity.generation, store.floor.series().max(used));
        identity::raise(identity, known, rng.next(), series, env.disk).map_err(OpenError::Disk)?;
    }
    Ok(())
}

/// Discards the saved trees after a crash during a transfer. Until an ingestion is pinned, damage to the end of the
/// manifest can undo it unnoticed, while the log keeps trees that include its keys. Later transfers would skip them.
fn check_trees(
    store: &mut Store,
    recovery: &Recovery,
    identity: &Identity,
    cluster: &Cluster,
    config: &Config,
    env: &mut Env,
) -> Result<(), OpenError> {
    let gains = |it: &Placement| it.runs().any(|run| it.gains(identity.node, Slot(run.start)));
    if !recovery.clean && (identity.loss().is_some() || cluster.placement().is_some_and(gains)) {
        store.discard_trees(config.limits.counted_at_start, env.disk)?;
    }
    env.out.facts.extend(store.saved.is_complete().then_some(Fact::TreesLoaded));
    Ok(())
}

/// Returns facts describing what recovery found on the disk.
fn found(recovery: &Recovery, identity: &Identity) -> impl Iterator<Item = Fact> {
    let found = [
        (identity.generation.count > 1, Fact::Recovered),
        (recovery.torn_bytes > 0, Fact::TornTailCut),
        (recovery.is_manifest_torn, Fact::TornEditCut),
        (recovery.logs > 1, Fact::LogsReplayed),
        (recovery.orphan_tables > 0, Fact::OrphansRemoved),
        (recovery.used_reserve, Fact::StartedFull),
    ];
    found.into_iter().filter_map(|(is_true, fact)| is_true.then_some(fact))
}

/// Advances the on-disk identity to its next generation. A full disk does not prevent a node from starting and serving
/// reads, because deleting the reserve file, or the output of an unfinished job that has taken its space, makes room
/// for the identity file.
fn take_identity(config: &Config, rng: &mut Stream, env: &mut Env) -> Result<Identity, IdentityError> {
    match identity::take(config.cluster, config.node, rng, env.disk) {
        Err(IdentityError::Disk(DiskError::Full)) if storage::make_room(env.disk) => {
            env.out.facts.push(Fact::StartedFull);
            identity::take(config.cluster, config.node, rng, env.disk)
        }
        taken => taken,
    }
}

/// An error that prevents a node from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenError {
    Config(ConfigError),
    /// The directory holds another cluster's data.
    OtherCluster {
        found: ClusterId,
    },
    /// The directory holds another node's data.
    OtherNode {
        found: NodeId,
    },
    /// The identity file cannot be used.
    Identity(IdentityFlaw),
    /// The disk failed while the identity or the layouts were being read or written.
    Disk(DiskError),
    Storage(storage::OpenError),
    /// The storage engine opened successfully, but the initial scan of its data failed.
    Scan(storage::ReadError),
}

impl From<IdentityError> for OpenError {
    fn from(error: IdentityError) -> OpenError {
        match error {
            IdentityError::Disk(error) => OpenError::Disk(error),
            IdentityError::OtherCluster { found } => OpenError::OtherCluster { found },
            IdentityError::OtherNode { found } => OpenError::OtherNode { found },
            IdentityError::Flawed(flaw) => OpenError::Identity(flaw),
        }
    }
}

impl From<storage::ReadError> for OpenError {
    fn from(error: storage::ReadError) -> OpenError {
        OpenError::Scan(error)
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Config(error) => write!(f, "{error}"),
            OpenError::OtherCluster { found } => {
                write!(f, "the data belongs to another cluster (ID {:016x})", found.0)
            }
            OpenError::OtherNode { found } => write!(f, "the data belongs to another node ({found})"),
            OpenError::Identity(flaw) => {
                let what = match flaw {
                    IdentityFlaw::Damaged => "it is damaged",
                    IdentityFlaw::Format => "it was written by a different version of this program",
                    IdentityFlaw::Missing => "it is missing, but the directory contains data",
                };
                write!(f, "the identity file cannot be used: {what}")
            }
            OpenError::Disk(error) => {
                write!(f, "cannot read or write the identity file or the layout file: {error}")
            }
            OpenError::Storage(error) => write!(f, "{error}"),
            OpenError::Scan(error) => write!(f, "cannot read the stored data: {error}"),
        }
    }
}
