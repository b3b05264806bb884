//! Turns an operator's requested changes into orders for the node, or explains why the changes cannot be made.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::base::id::{NodeId, Slot};
use crate::base::limits::SLOTS;
use crate::node::cluster::plan::{Order, Orders};
use crate::node::config::ConfigError;
use crate::node::consistency::Consistency;
use crate::node::look::Look;
use crate::node::status::{MemberStatus, Status};
use crate::quorum::tally::Level;
use crate::ring::layout::{Layout, LayoutError};
use crate::ring::placement::Placement;

/// A change requested by an operator. Nodes are specified by identifier or address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Member(Order, String),
    /// The new number of replicas per key.
    Replicas(u8),
    /// Applies the zones and capacities that the members are now configured with. Other changes also apply them.
    Update,
    /// Rolls back the change in progress. Only a forced abort may abandon acknowledged writes.
    Abort {
        is_forced: bool,
    },
    /// Forcibly removes these nodes, without the agreement of a majority of the members.
    Force(Vec<String>),
}

const UNCHANGED: &str =
    "ERR there is nothing to change: the layout matches every responsive member's configuration";

/// Converts the given changes into orders that are applied in a single step.
pub fn of(changes: &[Change], look: Look, placement: &Placement, status: &Status) -> Result<Orders, String> {
    let mut orders = Orders::default();
    for change in changes {
        orders.add(match change {
            Change::Member(order, name) => Orders::of(subject(name, *order, status)?, *order),
            Change::Replicas(n) if placement.layout().n == *n => {
                return Err(format!("ERR the cluster already keeps {n} replicas of each key"));
            }
            Change::Replicas(n) => {
                check_defaults(*n, look)?;
                Orders { n: Some(*n), ..Orders::default() }
            }
            Change::Update if look.changed_members().is_empty() => {
                return Err(UNCHANGED.into());
            }
            Change::Update => Orders { updates: true, ..Orders::default() },
            Change::Abort { .. } => look.abort().ok_or(
                "ERR there is no change to abort: to undo a change that has finished, make the reverse change; \
                 to undo a new zone or capacity, revert the node's configuration",
            )?,
            Change::Force(names) => Orders { gone: confirmed(names, look, status)?, ..Orders::default() },
        });
    }
    Ok(orders)
}

/// Returns an error if `n` replicas could not satisfy the requests that use this node's defaults.
fn check_defaults(n: u8, look: Look) -> Result<(), String> {
    look.config().consistency.validate(n).map_err(|ConfigError { message, .. }| {
        format!("ERR this node's default {message}: first lower it in every node's configuration")
    })
}

/// Returns this node's numeric defaults, such as `w = 2`, that are a majority of the replicas only `before` a change.
pub fn minorities(look: Look, before: &Layout, after: &Layout) -> Vec<String> {
    let [before, after] = [before, after].map(|layout| layout.copies() as u8);
    let Consistency { r, w, .. } = look.config().consistency;
    let levels = [("r", r), ("w", w)].into_iter().filter(|(_, level)| matches!(level, Level::Count(_)));
    let weakened = levels.filter(|(_, level)| level.is_majority(before) && !level.is_majority(after));
    weakened.map(|(name, level)| format!("{name} = {level}")).collect()
}

fn is_named(member: &MemberStatus, name: &str) -> bool {
    member.node.to_string() == name || member.address.to_string() == name
}

fn subject(name: &str, order: Order, status: &Status) -> Result<NodeId, String> {
    // A node that has lost its disk has the same address as its former identity.
    let named = status.members.iter().filter(|member| is_named(member, name));
    let fits = |member: &&MemberStatus| {
        (member.slots.is_some() == order.leaves(), member.is_awaited == order.leaves())
    };
    let Some(found) = named.clone().max_by_key(fits) else {
        return Err(format!(
            "ERR unknown node {name}: give its ID or its peer address, as listed by `kvnode cluster status`"
        ));
    };
    let is_candidate = |it: &&MemberStatus| order.leaves() && (it.slots.is_some() || it.is_awaited);
    let rivals: Vec<NodeId> =
        named.filter(|it| is_candidate(it) && fits(it) == fits(&found)).map(|it| it.node).collect();
    if rivals.len() > 1 {
        return Err(format!("ERR several members have used {name}: give one of the IDs {}", spaced(&rivals)));
    }
    match (order, found.slots) {
        (Order::Join, Some(_)) => Err(format!("ERR {name} is already a member")),
        (Order::ForceLeave, None) if found.is_awaited => Ok(found.node),
        (Order::Leave, None) if found.is_awaited => Err(format!(
            "ERR {name} is already leaving, and the change needs its data: if the node is running, just wait. If it \
             is down, restart it, or add --force to abandon the writes that no other node has"
        )),
        (Order::Leave | Order::ForceLeave, None) => Err(format!("ERR {name} is not a member")),
        _ => Ok(found.node),
    }
}

fn spaced(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// Returns the unresponsive nodes, provided that the operator has listed exactly those nodes.
fn confirmed(names: &[String], look: Look, status: &Status) -> Result<Vec<NodeId>, String> {
    let missing = look.missing_majority();
    if missing.is_empty() {
        return Err(
            "ERR a majority of the members is up, so force is not needed: use `kvnode cluster remove` \
                    (a node that has just died counts as up for a few seconds)"
                .into(),
        );
    }
    let is_confirmed = |&node: &NodeId| {
        let member = status.members.iter().find(|member| member.node == node);
        names
            .iter()
            .any(|name| *name == node.to_string() || member.is_some_and(|member| is_named(member, name)))
    };
    if names.len() == missing.len() && missing.iter().all(is_confirmed) {
        return Ok(missing);
    }
    Err(format!(
        "ERR if the unresponsive nodes are gone for good, list exactly those nodes: kvnode cluster force {}",
        spaced(&missing)
    ))
}

/// Returns an error if this node cannot get the members to agree on the orders.
pub fn check_authority(
    orders: &Orders,
    look: Look,
    placement: &Placement,
    status: &Status,
) -> Result<(), String> {
    if placement.layout().member(status.node).is_none() && !look.may_force() {
        return Err("ERR this node is not a member and cannot change the cluster: ask a member; \
                    KV.CLUSTER STATUS shows which nodes have slots"
            .into());
    }
    lost_majority(look).filter(|_| orders.gone.is_empty()).map_or(Ok(()), Err)
}

/// Returns the error for a cluster whose members cannot agree on any change, or `None` if they can.
fn lost_majority(look: Look) -> Option<String> {
    let missing = Some(spaced(&look.missing_majority())).filter(|missing| !missing.is_empty())?;
    Some(format!(
        "ERR a majority of the members must agree on a change, but too few can vote: restart the missing nodes \
         or, if they are gone for good, run `kvnode cluster force {missing}`"
    ))
}

/// Returns the layout that the orders would produce, or an error if any order cannot currently be executed.
pub fn outcome(orders: &Orders, look: Look, status: &Status) -> Result<Layout, String> {
    let next = look.after_orders(orders).transpose().map_err(|error| match error {
        LayoutError::NoMembers => "ERR a cluster needs at least one member".into(),
        error => format!("ERR {error}"),
    })?;
    let first = orders.nodes.first_key_value().map(|(&node, &order)| (node, order));
    if let Some((node, order)) = next.as_ref().map_or(first, |next| orders.unmet(next)) {
        return Err(obstacle(node, order, look, status));
    }
    next.ok_or_else(|| lost_majority(look).unwrap_or_else(|| BUSY.into()))
}

/// Returns whether the orders only remove members that are unresponsive or that the operator forces out.
fn is_repair(orders: &Orders, look: Look) -> bool {
    let is_gone = |(&node, &order): (&NodeId, &Order)| {
        order == Order::ForceLeave || order == Order::Leave && !look.is_usable(node)
    };
    !orders.gone.is_empty() || orders.n.is_none() && !orders.updates && orders.nodes.iter().all(is_gone)
}

/// Returns an error if too few hosts would remain for this node's defaults. Repairs and aborts are always allowed,
/// because they may be the only way to end a change.
pub fn check_copies(orders: &Orders, look: Look, before: &Layout, after: &Layout) -> Result<(), String> {
    if after.copies() >= before.copies() || orders.aborts || is_repair(orders, look) {
        return Ok(());
    }
    check_defaults(after.copies() as u8, look)
        .map_err(|error| format!("{error}, or add a member, because this change would leave too few hosts"))
}

/// Returns an error if slots that have a working majority would lose it, because their keys would become
/// unavailable. The members might then be unable to undo the change, too. Removing a dead member is always allowed.
pub fn check_availability(
    orders: &Orders,
    look: Look,
    before: &Placement,
    after: &Placement,
) -> Result<(), String> {
    if is_repair(orders, look) {
        return Ok(());
    }
    let is_up = |node| look.is_usable(node);
    if let Some((slots, silent)) = lost_majorities(before, after, &is_up) {
        return Err(format!(
            "ERR the keys in {slots} slots would become unavailable, because too few of their replicas would be up: \
             first restart or remove {silent}"
        ));
    }
    let is_fit = |node| look.answers_reads(node) && look.view().standing(node).load.has_space();
    match lost_majorities(before, after, &is_fit).filter(|_| !orders.aborts) {
        None => Ok(()),
        Some((slots, unfit)) => Err(format!(
            "ERR requests for the keys in {slots} slots would fail, because they would depend on {unfit}, which \
             cannot serve them now: first free up disk space, wait for a rebuild to end, or restore the connection \
             (`kvnode cluster status` shows which applies)"
        )),
    }
}

/// Returns the number of slots that have a majority of working replicas only `before` a change, and the members that do
/// not work. Returns `None` if there are no such slots.
fn lost_majorities(
    before: &Placement,
    after: &Placement,
    works: &dyn Fn(NodeId) -> bool,
) -> Option<(usize, String)> {
    let has_majority = |set: &[NodeId]| 2 * set.iter().filter(|&&node| works(node)).count() > set.len();
    let is_available = |slot| {
        let newest: Vec<NodeId> =
            before.replicas(slot).iter().copied().filter(|&node| before.keeps(node, slot)).collect();
        has_majority(&newest) && before.older_sets(slot).all(has_majority)
    };
    let slots = (0..SLOTS)
        .map(Slot)
        .filter(|&slot| !has_majority(after.replicas(slot)) && is_available(slot))
        .count();
    let faulty: Vec<NodeId> = after.layout().nodes().filter(|&node| !works(node)).collect();
    (slots > 0).then(|| (slots, spaced(&faulty)))
}

/// Returns an error if a change would wait for more dead members than could still be removed one at a time. Each
/// removal adds a layout, and none is retired while a dead member has slots to fetch or to hand over.
pub fn check_room(orders: &Orders, look: Look, before: &Placement, after: &Placement) -> Result<(), String> {
    let gains = |node| (0..SLOTS).map(Slot).any(|slot| after.owns(node, slot) && !before.keeps(node, slot));
    let dead: Vec<NodeId> = look.down().filter(|&node| after.member(node).is_some()).collect();
    let removes_dead = orders.nodes.iter().any(|(&node, order)| order.leaves() && !look.is_usable(node));
    let waits = || dead.iter().any(|&node| before.history().is_changing() || gains(node));
    if !removes_dead && before.history().room() == 1 && waits() {
        return Err(format!(
            "ERR only one more layout fits: restart {}, or remove or replace them in the same step \
             (`kvnode cluster commit --add NODE --remove NODE ...`)",
            spaced(&dead)
        ));
    }
    if !removes_dead || dead.len() < before.history().room() || !waits() {
        return Ok(());
    }
    let all = orders.nodes.iter().chain(dead.iter().map(|node| (node, &Order::Leave)));
    let options: Vec<String> = all
        .map(|(node, order)| format!("--{} {node}", if order.leaves() { "remove" } else { "add" }))
        .collect();
    Err(format!(
        "ERR data would move to members that are also down, and they are too many to remove one at a time: restart \
         them, or remove them together with `kvnode cluster commit {}`; add `--force` to that command to \
         abandon any data that only they have",
        options.join(" ")
    ))
}

/// Returns an error if an abort would abandon a majority of a slot's new replicas. If those nodes are merely cut off,
/// they may have completed the change among themselves and acknowledged writes since. If the default `w` is no
/// majority, fewer nodes suffice for that.
pub fn check_abort(orders: &Orders, placement: &Placement, w: Level) -> Result<(), String> {
    let forced = orders.nodes.iter().filter(|(_, order)| **order == Order::ForceLeave);
    let forced: Vec<NodeId> = forced.map(|(&node, _)| node).collect();
    let is_safe = forced.is_empty() || w == Level::EachQuorum || w.is_majority(placement.layout().n);
    if is_safe && !placement.loses_majority(&forced) {
        return Ok(());
    }
    Err(format!(
        "ERR {} may have acknowledged writes that no other node has, if they are cut off rather than stopped: restart \
         or reconnect them, or abandon such writes with ABORT FORCE (`kvnode cluster abort --force`)",
        spaced(&forced)
    ))
}

const BUSY: &str =
    "ERR earlier changes are still in progress: try again once `kvnode cluster status` shows none";

/// Explains why an order cannot currently be executed and what the operator can do about it.
fn obstacle(node: NodeId, order: Order, look: Look, status: &Status) -> String {
    let member = status.members.iter().find(|member| member.node == node);
    let is_awaited = member.is_some_and(|member| member.is_awaited);
    let has_old_data = !is_awaited && member.is_some_and(|member| member.standing.has_old_data);
    let rival = status.members.iter().find(|other| {
        let has_data = other.slots.is_some() || other.is_awaited;
        let has_address = member.is_some_and(|member| member.address == other.address);
        other.node != node && has_data && has_address && look.is_usable(other.node)
    });
    match order {
        _ if look.placement().is_some_and(|placement| placement.history().room() == 0) => BUSY.into(),
        Order::ForceLeave if is_awaited => {
            format!("ERR {node} has already left, and the other nodes are still fetching its data")
        }
        Order::Leave if !look.is_usable(node) && look.down().all(|down| down != node) => format!(
            "ERR {node} is not responding, but the other members have not confirmed that it is down: try again in a \
             few seconds, or ask another member"
        ),
        Order::Leave if !look.is_usable(node) && !look.needs_force(node) && look.has_starting_members() => {
            format!(
                "ERR {node} is down, and another member has only just started: try again in a few seconds"
            )
        }
        Order::Leave if !look.is_usable(node) => format!(
            "ERR {node} is down and may have data that no other node has: restart it, or abandon that data with \
             REMOVE {node} FORCE (`kvnode cluster remove {node} --force`)"
        ),
        Order::Join if !look.is_usable(node) => format!("ERR {node} is not up: start it first"),
        Order::Join if has_old_data && member.is_some_and(|member| member.keeps_hints) => format!(
            "ERR {node} cannot rejoin with its old data, but still holds writes for other nodes: keep it running \
             until it has delivered them, and then try again"
        ),
        Order::Join if has_old_data => format!(
            "ERR {node} still has data from before its removal, which could resurrect deleted keys: stop it, \
             move its files aside, and start it again. Leave any `member-N` subdirectories, which belong to other \
             members"
        ),
        Order::Join if let Some(rival) = rival => format!(
            "ERR {node} has the address of {}, which still counts as up: try again in a few seconds, or correct \
             `advertise` if both are running",
            rival.node
        ),
        Order::Join if member.is_some_and(|member| member.standing.whole.version != status.layout) => {
            format!("ERR {node} has not confirmed the newest layout yet: try again in a few seconds")
        }
        _ => BUSY.into(),
    }
}
