//! Compares what each node would show an operator with the true state of a settled cluster.

use std::format;
use std::string::String;

use crate::base::id::{NodeId, Slot};
use crate::base::time::Duration;
use crate::node::look::Look;
use crate::node::status::{MemberStatus, Reachability, Status};
use crate::ring::placement::Placement;
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::host::Host;

/// Returns the first false statement of any node. The cluster must have recovered, but nodes may have stopped since.
pub fn first_error(world: &World) -> Option<Finding> {
    world.hosts().iter().find_map(|host| {
        let node = host.node.as_ref()?;
        let error = error_of(node.node().look(), host, world)?;
        let text = format!("the status of {} {error}", node.id());
        Some(Finding::new("wrong-status", text).on([node.id()]).at(world.now()))
    })
}

/// Returns the first node that would still route a request around a healthy member. Any network or disk that is slow
/// enough to make a response late excuses that.
pub fn first_stale_doubt(world: &World) -> Option<Finding> {
    let (scenario, timeout) = (world.scenario(), world.scenario().nodes[0].consistency.timeout);
    let is_fast =
        scenario.network.latency_max < timeout.divided(100) && scenario.disk.sync_max < timeout.divided(8);
    world.hosts().iter().filter(|_| is_fast).find_map(|host| {
        let (look, now) = (host.node.as_ref()?.node().look(), host.clock.read(world.now()).mono);
        // A simulated stop is called off if its fault ends while the node is still finishing its requests.
        let mut peers =
            look.placement()?.layout().nodes().filter(|&node| node != host.id() && !look.is_stopping(node));
        let peer = peers.find(|&node| look.is_in_doubt(node) || look.is_overdue(node, now))?;
        let text = format!("{} still expects no timely response from {peer}", host.id());
        Some(Finding::new("stale-doubt", text).on([host.id(), peer]).at(world.now()))
    })
}

fn error_of(look: Look, own: &Host, world: &World) -> Option<String> {
    let (status, placement) = (look.status(), look.placement()?);
    let running = |node| world.hosts().iter().find(|host| host.is_up() && host.id() == node);
    let mut expected =
        world.hosts().iter().filter(|it| it.is_up()).map(Host::id).chain(placement.layout().nodes());
    if let Some(missing) = expected.find(|&node| status.members.iter().all(|member| member.node != node)) {
        return Some(format!("omits {missing}"));
    }
    // A death can start a change, for example by making a spare join. Only the deaths themselves are certain then.
    let is_changing = placement.history().is_changing();
    let short = count_slots(placement, |node| running(node).is_none());
    for member in &status.members {
        let error = match running(member.node) {
            None => (member.state == Reachability::Up).then_some("is up"),
            Some(host) => error_about(member, host, placement, world).filter(|_| !is_changing),
        };
        if let Some(error) = error {
            return Some(format!("wrongly says that {} {error}", member.node));
        }
    }
    if status.slots_short != short && !is_changing {
        return Some(format!(
            "counts {} slots that are short of copies instead of {short}",
            status.slots_short
        ));
    }
    if world.hosts().iter().all(Host::is_up) {
        let warning = warning(&status, look).map(|warning| format!("still warns of {warning}"));
        return warning.or_else(|| clock_error(status.clock_error_millis, own, world));
    }
    let dead = placement.partners(status.node).find(|&node| running(node).is_none())?;
    let age = look.repair_age(own.clock.read(world.now()).mono)?;
    (age < own.config().gossip_every).then(|| format!("claims a recent comparison with {dead}"))
}

/// Checks the `reported` lead of a clock, if at least two other machines exist and all of them agree.
fn clock_error(reported: i64, own: &Host, world: &World) -> Option<String> {
    let millis = |host: &Host| Duration(host.clock.read(world.now()).wall.0).as_millis() as i64;
    let others = world.hosts().iter().filter(|host| host.id() != own.id());
    let leads = others.clone().map(|host| millis(own) - millis(host));
    let (least, most) = (leads.clone().min()?, leads.max()?);
    let skew = own.config().clock_skew_max.as_millis() as i64;
    let is_clear = most - least < skew && others.filter(|host| host.site().host.is_none()).count() >= 2;
    (is_clear && (reported - least).abs() > 3 * skew)
        .then(|| format!("gives its clock a lead of {reported} ms instead of {least}"))
}

/// Returns the number of slots with a replica that `matches`.
fn count_slots(placement: &Placement, matches: impl Fn(NodeId) -> bool) -> u32 {
    let runs =
        placement.runs().filter(|run| placement.replicas(Slot(run.start)).iter().any(|&it| matches(it)));
    runs.map(|run| run.len() as u32).sum()
}

fn error_about(
    member: &MemberStatus,
    host: &Host,
    placement: &Placement,
    world: &World,
) -> Option<&'static str> {
    // Expiry causes writes even without clients. Two slow syncs can make one late, that is, take a quarter of the
    // timeout.
    let has_fast_disk = world.scenario().disk.sync_max < host.config().consistency.timeout.divided(8);
    let slots =
        placement.layout().member(member.node).map(|_| count_slots(placement, |it| it == member.node));
    first_true([
        (member.state != Reachability::Up || !member.accusers.is_empty(), "is unresponsive"),
        (member.address != host.config().address, "has another address"),
        (member.site != *host.site(), "is at another site"),
        (member.slots != slots, "has another number of slots"),
        (member.has_broken_link, "has a broken link"),
        (member.stores_late && has_fast_disk, "is slow to store writes"),
        (member.lacks_layout, "lacks the layout"),
        (member.keeps_hints != host.node.as_ref().is_some_and(|it| it.hints() > 0), "has hints, or has none"),
        (member.is_fetching || member.standing.transfer.is_some(), "is fetching data"),
        (member.is_awaited, "has data to hand over"),
    ])
}

fn warning(status: &Status, look: Look) -> Option<&'static str> {
    first_true([
        (status.hints > 0, "undelivered hints"),
        (status.open_ops > 0 || look.owes_outcomes(), "open operations"),
        (status.damaged_tables > 0, "damaged tables"),
        (look.placement().is_some_and(|it| it.history().is_changing()), "a layout change"),
        (status.rebuilding, "a lost disk"),
        (!status.hot_slots.is_empty(), "hot slots"),
        (!look.missing_majority().is_empty(), "a lost majority"),
    ])
}

fn first_true(claims: impl IntoIterator<Item = (bool, &'static str)>) -> Option<&'static str> {
    claims.into_iter().find_map(|(holds, text)| holds.then_some(text))
}
