//! The replies to `KV.CLUSTER`. A reply describes either the cluster's state or the effect of an operator's order.
//! Replies use JSON so that `kvnode cluster` and other tools can parse them.

use std::collections::BTreeSet;
use std::string::{String, ToString};
use std::vec::Vec;

use serde_json::{Value, json};

use crate::base::id::{NodeId, Slot};
use crate::base::limits::SLOTS;
use crate::base::time::Instant;
use crate::node::cluster::plan::{Order, Orders, has_only_copy, may_have_only_copy};
use crate::node::input::Input;
use crate::node::look::Look;
use crate::node::repair::holdup::Holdup;
use crate::node::restoring::is_rebuilding;
use crate::node::status::{MemberStatus, Status};
use crate::real::host::orders::{self, Change};
use crate::real::host::outage::Outage;
use crate::ring::placement::Placement;

/// A query or change request that an operator sends to the cluster through any node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    Status,
    /// A dry run that reports how much data the changes would move.
    Plan(Vec<Change>),
    Order(Vec<Change>),
}

/// Returns the answer to `ask`. If `ask` is an order, also returns the input that makes the node execute it.
pub fn answer(look: Look, ask: &Ask, now: Instant) -> Result<(Value, Option<Input>), String> {
    let status = look.status();
    let (Ask::Plan(changes) | Ask::Order(changes)) = ask else {
        return Ok((describe(look, &status, Outage::of(look), now), None));
    };
    let is_abort = matches!(changes[..], [Change::Abort { .. }]);
    // Repeating an abort that has timed out must not cancel it.
    let has_other_plan = look.has_plan() && !(is_abort && look.is_aborting());
    if has_other_plan && is_abort {
        let input = matches!(ask, Ask::Order(_))
            .then(|| Input::Order(Orders { withdraws: true, ..Orders::default() }));
        return Ok((json!({ "withdraws": true }), input));
    }
    let placement = look.placement().ok_or("ERR the cluster is still forming")?;
    let (orders, is_order) = (orders::of(changes, look, placement, &status)?, matches!(ask, Ask::Order(_)));
    if is_order && has_other_plan && orders.gone.is_empty() {
        return Err(
            "ERR another change is pending on this node: wait for it, or run `kvnode cluster abort`".into()
        );
    }
    if is_order || !orders.gone.is_empty() {
        orders::check_authority(&orders, look, placement, &status)?;
    }
    let next = orders::outcome(&orders, look, &status)?;
    let after = Placement::of(&look.pinned(next, placement));
    if is_order && *changes == [Change::Abort { is_forced: false }] {
        orders::check_abort(&orders, placement, look.config().consistency.w)?;
    }
    orders::check_availability(&orders, look, placement, &after)?;
    orders::check_copies(&orders, look, placement.layout(), after.layout())?;
    if changes.iter().all(|change| matches!(change, Change::Member(..))) {
        orders::check_room(&orders, look, placement, &after)?;
    }
    let plan = plan(&orders, look, (placement, &after), &status);
    // Two changes that are each harmless could add up to one that neither operator has seen.
    let is_relied_on =
        |&node: &NodeId| node != status.node && look.view().usable(node) && orders.gone.is_empty();
    let relies_on = after.layout().nodes().filter(is_relied_on).collect();
    let orders = Orders { basis: Some(placement.id()), relies_on, ..orders };
    Ok((plan, is_order.then_some(Input::Order(orders))))
}

/// Returns whether every known node at `address` is down and outside the layouts. Another cluster may use the address
/// now, and must not be mistaken for a misconfigured part of this one.
pub fn is_abandoned(look: Look, address: &str) -> bool {
    let is_member = |node| look.placement().is_none_or(|placement| placement.member(node).is_some());
    let members = look.view().members();
    let mut users = members.iter().filter(|(card, _)| *card.address.0 == *address).peekable();
    users.peek().is_some()
        && users.all(|&(card, is_up)| !is_up && !is_member(card.node))
        && look.config().seeds.iter().all(|seed| *seed.0 != *address)
}

/// Returns the cluster's members and state, as seen by this node.
pub fn describe(look: Look, status: &Status, outage: Outage, now: Instant) -> Value {
    let placement = look.placement();
    let (abort, w) = (look.abort().zip(placement), look.config().consistency.w);
    let members: Vec<Value> =
        status.members.iter().map(|member| describe_member(member, status.node, look)).collect();
    json!({
        "node": status.node.to_string(),
        "generation": status.generation.count,
        "layout": status.layout,
        "founders": look.config().founders,
        "replicas": placement.map(|placement| placement.layout().n),
        "replicas_now": placement.map(|placement| placement.layout().copies()),
        "strong": placement.map(|placement| placement.layout().strong.all().collect::<Vec<_>>()),
        "strong_ignored": placement.is_some_and(|placement| placement.layout().strong != look.config().strong),
        "changing": placement.is_some_and(|placement| placement.history().is_changing()),
        "members": members,
        "slots_short": status.slots_short,
        "slots_unreadable": outage.unreadable,
        "slots_without_majority": outage.without_majority,
        "slots_majority_full": outage.majority_full,
        "hints": status.hints,
        "hints_full": look.is_full_of_hints(),
        "rebuilding": status.rebuilding,
        "damaged_tables": status.damaged_tables,
        "pending": look.has_plan(),
        "abortable": look.abort().is_some_and(|abort| orders::outcome(&abort, look, status).is_ok()),
        "abort_needs_force": abort.is_some_and(|(abort, it)| orders::check_abort(&abort, it, w).is_err()),
        "layouts_full": look.has_no_room(),
        "replicas_full": look.has_too_many_replicas(),
        "nodes_wanted": status.nodes_wanted,
        "hot_slots": status.hot_slots.iter().map(|slot| slot.0).collect::<Vec<_>>(),
        "scaling_paused_seconds": status.scaling_pause.as_millis() / 1000,
        "repair_age_seconds": look.repair_age(now).map(|age| age.as_millis() / 1000),
        "missing_majority": names(&look.missing_majority()),
        "may_force": look.may_force(),
        "without_vote": names(&look.without_vote()),
        "without_strong_vote": names(&look.without_strong_vote()),
        "changed_members": names(&look.changed_members()),
        "clock_error_ms": status.clock_error_millis,
        "sweep_waits_for": names(&look.sweep_waits_for()),
        "sweep_holdup": own_holdup(look),
        "sweep_wait_seconds": status.sweep_wait.span.as_millis() / 1000,
        "sweep_overdue": status.sweep_wait.warnings > 0,
    })
}

/// Returns why this node holds up the sweep of deleted keys, unless it only waits for other nodes.
fn own_holdup(look: Look) -> Option<String> {
    look.sweep_holdup().filter(|it| !matches!(it, Holdup::Peers(_))).map(|it| it.to_string())
}

fn describe_member(member: &MemberStatus, me: NodeId, look: Look) -> Value {
    json!({
        "node": member.node.to_string(),
        "address": member.address.to_string(),
        "clients": member.clients.as_ref().map(ToString::to_string),
        "zone": member.site.zone.to_string(),
        "host": member.site.host.as_ref().map(ToString::to_string),
        "state": member.state.name(),
        "unheard": member.node != me && !look.view().has_heard(member.node),
        "broken_link": member.has_broken_link,
        "stores_late": member.stores_late,
        "lacks_layout": member.lacks_layout,
        "keeps_hints": member.keeps_hints,
        "accused_by": names(&member.accusers),
        "version": member.version,
        "slots": member.slots,
        "moving": member.is_fetching,
        "rebuilding": look.placement().is_some_and(|it| is_rebuilding(member.node, it, look.view())),
        "awaited": member.is_awaited,
        "needs_force": look.needs_force(member.node),
        "only_copy": look.placement().is_some_and(|it| may_have_only_copy(member.node, it.history(), look.view())),
        "join": member.standing.join.name(),
        "old_data": member.standing.has_old_data,
        "busy_percent": member.standing.load.busy,
        "disk_percent": member.standing.load.fill,
        "bytes": member.standing.stored_kib.saturating_mul(1024),
        "hints": member.hints,
        "fetched_percent": member.standing.transfer.map(|transfer| transfer.percent),
        "seconds_left": member.standing.transfer.and_then(|it| it.seconds_left.filter(|_| it.percent > 0)),
    })
}

fn names(nodes: &[NodeId]) -> Vec<String> {
    nodes.iter().map(ToString::to_string).collect()
}

/// Returns the first and last slot of each run of consecutive `wanted` slots.
fn ranges(wanted: impl Fn(Slot) -> bool) -> Vec<[u16; 2]> {
    let mut ranges: Vec<[u16; 2]> = Vec::new();
    for slot in (0..SLOTS).filter(|&slot| wanted(Slot(slot))) {
        match ranges.last_mut() {
            Some([_, last]) if *last + 1 == slot => *last = slot,
            _ => ranges.push([slot, slot]),
        }
    }
    ranges
}

/// Returns the number of zones that hold a copy of `slot` under the newest layout.
fn zones(placement: &Placement, slot: Slot) -> usize {
    let replicas = placement.zoned_sets(slot).take(1).flatten();
    replicas.map(|(_, zone)| zone).collect::<BTreeSet<_>>().len()
}

/// Returns what each node would gain and lose if the changes in `orders` were applied. The sizes assume that all slots
/// hold the same amount of data.
fn plan(orders: &Orders, look: Look, (before, after): (&Placement, &Placement), status: &Status) -> Value {
    let count =
        |wanted: &dyn Fn(Slot) -> bool| (0..SLOTS).map(Slot).filter(|&slot| wanted(slot)).count() as u64;
    let sizes = status.members.iter().filter(|member| look.is_usable(member.node));
    let sizes = sizes
        .filter_map(|member| Some((member.standing.stored_kib as f64 * 1024.0, f64::from(member.slots?))));
    let (stored, copies) = sizes.fold((0.0, 0.0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    let bytes = |slots: u64| (slots as f64 * stored / f64::max(copies, 1.0)) as u64;
    let (mut moves, mut moved, mut most) = (Vec::new(), 0, 0);
    for node in before.layout().nodes().chain(after.layout().nodes()).collect::<BTreeSet<_>>() {
        // A node that is still handing over a slot already has that slot's data.
        let gains = count(&|slot| after.keeps(node, slot) && !before.owns(node, slot));
        let loses = count(&|slot| before.keeps(node, slot) && !after.keeps(node, slot));
        let slots = count(&|slot| after.keeps(node, slot));
        let is_source = look.is_usable(node) || !after.layout().is_lost(node);
        (moved, most) = (moved + gains, gains.max(most));
        // Even a replica that gains no slot has to fetch the writes that only the departing replicas have.
        let fetches = gains > 0 || slots > 0 && after.layout().copies() < before.layout().copies();
        moves.push(json!({
            "node": node.to_string(),
            "gains": gains,
            "loses": loses,
            "hands_over": loses > 0 && after.member(node).is_none() && is_source,
            "lacks_space": fetches && !look.view().standing(node).load.has_space(),
            "awaited": fetches && !look.is_usable(node),
            "slots": slots,
            "bytes": bytes(slots),
            "capacity": after.layout().member(node).map(|member| member.capacity),
        }));
    }
    let up = |set: &[NodeId]| set.iter().filter(|&&node| look.is_usable(node)).count();
    let holders = |slot| before.older_sets(slot).next().unwrap_or(before.replicas(slot));
    let staying = status.members.iter().filter(|member| after.member(member.node).is_some());
    let pace = staying.map(|member| member.standing.pace).filter(|&pace| pace > 0).min();
    let ordered = |leaves: bool| {
        let nodes = orders.nodes.iter().filter(|(_, order)| order.leaves() == leaves);
        nodes.map(|(node, _)| node.to_string()).collect::<Vec<_>>()
    };
    let is_forced = !orders.gone.is_empty()
        || orders.nodes.values().any(|order| *order == Order::ForceLeave)
        || after.layout().lost().iter().any(|&node| has_only_copy(node, before.history(), look.view()));
    let short = ranges(|slot| look.copies(slot).min(up(after.replicas(slot))) < after.replicas(slot).len());
    json!({
        "layout": after.layout().version,
        "replicas_before": before.layout().copies(),
        "replicas": after.layout().copies(),
        "replicas_wanted": after.layout().n,
        "minorities": orders::minorities(look, before.layout(), after.layout()),
        "moved": moved,
        "bytes": bytes(moved),
        "seconds": pace.map(|pace| bytes(most).div_ceil(pace)),
        "slots_short": short.iter().map(|[first, last]| last - first + 1).sum::<u16>(),
        "slots_short_ranges": short,
        "slots_without_majority": count(&|slot| 2 * up(holders(slot)) <= holders(slot).len()),
        "slots_failing": orders.gone.is_empty().then(|| Outage::of(look).without_majority),
        "slots_without_replica": count(&|slot| up(holders(slot)) == 0),
        "slots_losing_a_zone": count(&|slot| zones(after, slot) < zones(before, slot).min(after.layout().copies())),
        "forced": is_forced,
        "added": ordered(false),
        "removed": ([ordered(true), names(&orders.gone)].concat()),
        "nodes": moves,
    })
}
