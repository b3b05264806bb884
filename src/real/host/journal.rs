//! Log messages for facts that an operator should know about.

use std::string::{String, ToString};
use std::vec::Vec;

use tracing::{error, info, warn};

use crate::base::id::NodeId;
use crate::member::gossip::Join;
use crate::node::fact::Fact;
use crate::node::look::Look;
use crate::real::host::advice::MAKE_ROOM;
use crate::ring::history::History;
use crate::ring::layout::Layout;

/// Logs the notable facts from one step. `generation` is the node's generation number after the step.
pub fn log(facts: &[Fact], generation: u32, look: Look) {
    let dropped = facts.iter().filter(|&&fact| fact == Fact::MisfitDropped).count();
    if dropped > 0 {
        warn!(
            dropped,
            "dropping values that two clusters cannot merge: strong keys written in both, or strong in only one"
        );
    }
    if facts.iter().any(|fact| matches!(fact, Fact::MemberDown | Fact::MemberUp)) {
        let is_member =
            |node: &NodeId| look.placement().is_some_and(|it| it.layout().member(*node).is_some());
        let down: Vec<String> = look.down().filter(is_member).map(|node| node.to_string()).collect();
        match down.is_empty() {
            true => info!("no member is down"),
            false => warn!(nodes = %down.join(" "), "members are down"),
        }
    }
    for fact in facts {
        match fact {
            Fact::ClusterYielded => warn!(
                "this node's cluster is being dissolved: joining the surviving cluster and handing over data"
            ),
            Fact::LayoutsEnded => info!("the data has moved, and the layout change is complete"),
            Fact::LayoutForced => {
                warn!("an operator has forced a new layout without a majority of the members");
            }
            Fact::LayoutLost => warn!(
                "the layout file is damaged or missing: waiting up to an hour for any other members to send the \
                 layouts; check the health of the disk"
            ),
            Fact::OriginAwaited => warn!(
                "ignoring a second cluster of the same name for up to an hour: start or reconnect a member of the \
                 cluster that this node's data came from"
            ),
            Fact::LayoutCopyLost => {
                warn!("one of the two copies of the layout file was unusable; check the health of the disk");
            }
            Fact::SpareJoined => info!("this spare has become a member"),
            Fact::SpareReleased => {
                info!(
                    "this node is a spare again and will delete its data after handing it over; if it was removed \
                     while it was down, it cannot rejoin until its data directory is emptied"
                );
            }
            Fact::SlotHot => warn!(
                slots = ?look.status().hot_slots.iter().map(|slot| slot.0).collect::<Vec<_>>(),
                "one slot accounts for most of this node's load; more members will not help: spread it over more keys"
            ),
            Fact::ClockJumped => {
                warn!(
                    "the system clock has jumped: if it is wrong, correct it, because expiry times depend on it"
                );
            }
            Fact::ClockWrong => warn!(
                ahead_ms = look.status().clock_error_millis,
                "this machine's clock differs from the others: synchronise them, because expiry times depend on it"
            ),
            Fact::SweepOverdue => warn!(
                waits_for = %look.sweep_waits_for().iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
                "deleted keys have not been swept for a day or more: see `kvnode cluster status`"
            ),
            Fact::GenerationRaised if !facts.contains(&Fact::ClusterYielded) => log_rebuild(generation, look),
            _ => log_disk(*fact, look),
        }
    }
}

fn log_rebuild(generation: u32, look: Look) {
    if look.placement().map_or(look.config().n.into(), |placement| placement.oldest().layout().copies()) == 1
    {
        warn!(
            generation,
            "this node has also run with a different data directory or a newer copy of this one. No other \
             node has the writes that were stored there, if any"
        );
    } else {
        info!(
            generation,
            "the data directory is new or outdated: rebuilding this node's data from its peers"
        );
    }
}

fn log_disk(fact: Fact, look: Look) {
    match fact {
        Fact::ReserveReleased => warn!(
            "the disk is full, so this node cannot store writes: free up more space than its `reserve` file needs \
             (at most 320 MiB by default), or expand the file system"
        ),
        Fact::ReserveRestored if look.is_short_of_space() => {
            warn!("the disk has space for deletes again, but not for other writes: {MAKE_ROOM}");
        }
        Fact::ReserveRestored => info!("the disk has space again"),
        Fact::SpaceShort => warn!("the disk is almost full, so this node stores only deletes: {MAKE_ROOM}"),
        Fact::SpaceRegained => info!("the disk is no longer almost full: all writes resume"),
        Fact::DamageTooLarge if is_only_replica(look) => {
            error!(
                "the damage is too extensive to give up, and no other replica has the data: restore a backup"
            );
        }
        Fact::DamageFound if is_only_replica(look) && look.config().abandon_damage => error!(
            file = look.table_under_repair().map(tracing::field::display),
            "a table is damaged, and `storage.abandon_damage` is set: giving up its damaged keys for good"
        ),
        Fact::DamageTooLarge if look.placement().is_some_and(|it| it.oldest().layout().copies() == 1) => {
            warn!(
                "the damage is too extensive to repair, and no other replica has all the intact keys yet: keep this \
                 node running until the layout change has ended, and only then replace its data directory"
            );
        }
        Fact::DamageTooLarge => warn!(
            "the damage is too extensive to repair: stop this node, move its data directory aside, and start it \
             at the same address with an empty one, apart from any `member-N` subdirectories"
        ),
        Fact::DamageFound => {
            warn!(
                file = look.table_under_repair().map(tracing::field::display),
                "a table is damaged: fetching its keys from the other replicas; check the health of the disk"
            );
        }
        Fact::RepairDeferred => warn!(
            "a table is unreadable: it will be repaired if the errors persist; check the health of the disk"
        ),
        Fact::DamageRemains => warn!(
            "a table is damaged, and no other replica has its keys: check the health of the disk; if reads keep \
             failing, restore a backup, or give up the damaged keys by restarting with `storage.abandon_damage = true`"
        ),
        Fact::FileDeleted => error!(
            "another program has deleted or replaced the log, manifest or identity file: rewriting the data from \
             memory and open files; a crash now would lose it. Never delete files in the data directory, not \
             even `wal-*`"
        ),
        Fact::OldCopyNoticed => warn!(
            "this data directory lacks some of the node's writes, so it is an old copy or a mixture of two: if most \
             members have been rolled back, start all members before clients write"
        ),
        Fact::TreesCounted => info!("the Merkle trees have been recomputed"),
        Fact::DamageRepaired => info!("a damaged table has been repaired"),
        _ => {}
    }
}

fn is_only_replica(look: Look) -> bool {
    look.placement().is_some_and(|it| it.layout().copies() == 1 && !it.history().is_changing())
}

/// Logs a warning if the cluster of `theirs` ignores this node, which seems to have outlived its own cluster. Returns
/// whether it has done so.
pub fn log_leftover(theirs: &History, me: NodeId, look: Look) -> bool {
    let is_leftover = look.placement().is_some_and(|own| {
        theirs.yields_only_to_members(own.history())
            && own.history().nodes().into_iter().all(|node| node != me && !look.view().usable(node))
    });
    if is_leftover {
        warn!(
            "another cluster of the same name ignores this node, which is not a member of its own cluster and reaches \
             none of its members: if that cluster is gone, stop this node and empty its data directory"
        );
    }
    is_leftover
}

/// Logs the layout with which the node has started, or which it has just adopted.
pub fn log_layout(look: Look) {
    let Some(placement) = look.placement() else { return };
    let (layout, oldest) = (placement.layout(), &placement.history().layouts()[0]);
    if placement.loses_majority(layout.lost()) {
        warn!(
            "most replicas of some slots are lost, so acknowledged writes may be missing: keep any old disks and \
             backups, and replace no more disks until the change is complete"
        );
    }
    let only_in = |one: &Layout, other: &Layout| {
        let nodes = one.nodes().filter(|&node| other.member(node).is_none());
        nodes.map(|node| node.to_string()).collect::<Vec<_>>()
    };
    info!(
        members = layout.members().len(),
        replicas = layout.copies(),
        joining = ?only_in(layout, oldest),
        leaving = ?only_in(oldest, layout),
        "layout {} is in force",
        layout.version
    );
    if look.has_left() && look.config().join != Join::Spare {
        warn!(
            "this node has been removed from the cluster: stop it once `kvnode cluster status` shows no change \
             and no hints on it. If its process has other members, see \"Many cores\" in the operations manual"
        );
    }
}
