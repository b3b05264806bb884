//! [`Report`]: everything that the HTTP port shows about a node.

use std::boxed::Box;
use std::collections::BTreeMap;
use std::string::{String, ToString};
use std::vec::Vec;

use serde_json::Value;

use crate::base::id::{NodeId, Slot};
use crate::base::limits::{PerReplica, SLOTS};
use crate::base::time::{Duration, Instant};
use crate::node::consistency::{Consistency, Durability};
use crate::node::coordinate::route::{Route, all_write_demands};
use crate::node::look::Look;
use crate::node::status::Status;
use crate::quorum::need::{Knob, shortfall};
use crate::real::host::cluster;
use crate::real::host::info::{Counters, Queue};
use crate::real::host::outage::Outage;
use crate::ring::placement::Placement;
use crate::ring::preference::{Vicinity, stand_ins};
use crate::storage::Statistics;

/// The number of slots shown in the status page's ring diagram.
const SHOWN: usize = 256;

#[derive(Clone, Debug)]
pub struct Report {
    pub status: Status,
    /// The reply to `KV.CLUSTER STATUS`.
    pub cluster: Value,
    /// The first replica of each sampled slot. There are [`SHOWN`] samples, evenly spaced around the ring.
    pub ring: Vec<String>,
    /// The number of slots for which this node can serve requests at its default consistency level.
    pub slots_served: u32,
    /// See [`is_isolated`].
    is_isolated: bool,
    /// See [`is_refilling`].
    pub is_refilling: bool,
    pub outage: Outage,
    /// The ID of the cluster's [`Founding`](crate::ring::layout::Founding), or 0 if the node has no layout.
    pub founding: u32,
    pub repair_age: Option<Duration>,
    pub storage: Statistics,
    pub counters: Counters,
    pub uptime: Duration,
    pub queue: Queue,
}

impl Report {
    pub fn new(look: Look, counters: &Counters, uptime: Duration, queue: Queue) -> Box<Report> {
        let (status, now) = (look.status(), Instant::ZERO + uptime);
        let slots = (0..SLOTS).step_by(usize::from(SLOTS) / SHOWN);
        let first = |slot| look.replicas_of(Slot(slot)).first().map(ToString::to_string);
        let outage = Outage::of(look);
        Box::new(Report {
            cluster: cluster::describe(look, &status, outage, now),
            repair_age: look.repair_age(now),
            ring: slots.filter_map(first).collect(),
            slots_served: slots_served(look, status.node),
            is_isolated: is_isolated(look),
            is_refilling: is_refilling(look, &status),
            outage,
            founding: look.placement().map_or(0, |placement| placement.layout().founding.id),
            status,
            storage: look.storage(),
            counters: counters.clone(),
            uptime,
            queue,
        })
    }

    /// Returns whether this node should receive requests. A slot that lacks a quorum because its replicas are down
    /// lacks it on every node, so requiring all slots would take the whole cluster out of service at once. However, a
    /// node is not ready if it can serve fewer than half of the slots, for example because it is on the minority side
    /// of a partition.
    pub fn is_ready(&self) -> bool {
        self.slots_served >= u32::from(SLOTS) / 2 && !self.is_isolated && !self.is_refilling
    }
}

/// Returns whether this node is in a minority of the members that has no replica of most slots. Stand-ins can then take
/// all writes, but a read fails if it finds neither a replica nor a hint.
fn is_isolated(look: Look) -> bool {
    let Some(placement) = look.placement() else { return false };
    let members = placement.layout().members();
    let is_reached = |start| look.replicas_of(Slot(start)).iter().any(|&node| look.reaches(node));
    let slots: usize = placement.runs().filter(|run| is_reached(run.start)).map(|run| run.len()).sum();
    2 * slots < SLOTS.into() && 2 * members.iter().filter(|it| look.reaches(it.node)).count() < members.len()
}

/// Returns whether this node has yet to restore the copies of a lost disk, while another member can take its clients.
///
/// Such a node can serve requests, but must not report that it is ready. An orchestrator would go on to replace the
/// next disks, which may hold the last copies.
pub fn is_refilling(look: Look, status: &Status) -> bool {
    let Some(placement) = look.placement() else { return false };
    let (oldest, newest, me) = (&placement.history().layouts()[0], placement.layout(), status.node);
    let known = |node| status.members.iter().find(|member| member.node == node);
    let lacks_data = match newest.member(me) {
        None => {
            let may_be_predecessor = |node| known(node).is_none_or(|it| it.address == look.config().address);
            newest.members().iter().any(|member| may_be_predecessor(member.node))
        }
        Some(_) => {
            let is_successor =
                oldest.member(me).is_none() && oldest.members().iter().any(|it| newest.is_lost(it.node));
            status.rebuilding || is_successor && known(me).is_some_and(|it| it.is_fetching)
        }
    };
    let has_data = |node| node != me && newest.member(node).is_some() && look.answers_reads(node);
    lacks_data && oldest.members().iter().any(|member| has_data(member.node))
}

/// Returns the number of slots for which node `me` can serve requests.
pub fn slots_served(look: Look, me: NodeId) -> u32 {
    let Some(placement) = look.placement().filter(|_| !look.duplicates().is_asking()) else { return 0 };
    service(look, placement, me).filter(|&(_, both)| both == [true; 2]).map(|(slots, _)| slots).sum()
}

/// Returns whether node `me` reaches too few members for any strong key, and for any other key at its default
/// consistency level.
pub fn is_cut_off(look: Look, me: NodeId) -> bool {
    look.placement().is_some_and(|placement| {
        let is_majority =
            |set: &[NodeId]| set.iter().filter(|&&node| look.reaches(node)).count() > set.len() / 2;
        !placement.runs().any(|run| is_majority(placement.replicas(Slot(run.start))))
            && service(look, placement, me).all(|(_, both)| both == [false; 2])
    })
}

/// Returns the length of each run of slots, and whether node `me` can serve its reads and its writes.
fn service<'a>(
    look: Look<'a>,
    placement: &'a Placement,
    me: NodeId,
) -> impl Iterator<Item = (u32, [bool; 2])> {
    let write = look.config().consistency;
    // A read has the same requirements as a write whose w and pw equal the read's r and pr.
    let read = Consistency { w: write.r, pw: write.pr, dw: Durability::AsAcknowledged, ..write };
    let zone = placement.member(me).map_or(&look.config().site.zone, |member| &member.site.zone);
    // Many slots have the same replicas, so the result is computed only once per replica set.
    let mut known = BTreeMap::new();
    placement.runs().map(move |run| {
        let slot = Slot(run.start);
        let both = *known.entry((placement.replicas(slot), placement.sets(slot))).or_insert_with(|| {
            let route = Route { placement, slot, zone };
            [&read, &write].map(|consistency| is_served(look, &route, consistency))
        });
        (run.len() as u32, both)
    })
}

/// Returns whether the live nodes can serve a request.
fn is_served(look: Look, route: &Route, consistency: &Consistency) -> bool {
    let Ok(demands) = all_write_demands(route, consistency) else { return false };
    let replicas = route.replicas();
    let usable = replicas.mask(|node| look.reaches(node));
    let absent = replicas.nodes().iter().copied().filter(|&node| consistency.sloppy && !look.reaches(node));
    let absent: PerReplica<_> = absent.filter(|&node| replicas.seat_counts(node, &demands)).collect();
    let seats =
        stand_ins(route.placement, route.slot, Vicinity::ANYWHERE, |node| look.reaches(node), &absent);
    let filled = usable | replicas.mask(|node| seats.iter().any(|&(_, replica)| replica == node));
    let have = |knob| if knob == Knob::W { filled } else { usable };
    shortfall(&demands, have).is_none()
}
