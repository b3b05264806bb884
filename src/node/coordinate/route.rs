//! Determines a key's replicas and derives a request's quorum requirements from its consistency settings. If no set of
//! replies could meet these requirements, or if too few usable nodes remain, the request is rejected before anything is
//! sent.

use crate::base::id::{Slot, Zone};
use crate::base::limits::PerReplica;
use crate::node::consistency::{Consistency, Durability};
use crate::node::context::Context;
use crate::node::request::Rejection;
use crate::quorum::need::{Demand, Demands, Knob, Need, Replicas, shortfall};
use crate::quorum::read::ReadTally;
use crate::quorum::tally::Impossible;
use crate::quorum::write::{Ack, Counting};
use crate::ring::placement::Placement;
use crate::ring::preference::{Vicinity, stand_ins};

/// A request's slot, together with the information needed to determine which replicas count towards its quorum.
#[derive(Clone, Copy)]
pub struct Route<'a> {
    pub placement: &'a Placement,
    pub slot: Slot,
    /// The zone of the node that the client contacted.
    pub zone: &'a Zone,
}

impl Route<'_> {
    /// Returns the key's replicas. A replica counts as local if it shares a zone with the node that the client
    /// contacted, even if the coordinator is in another zone.
    pub fn replicas(&self) -> Replicas {
        let mut sets = self.placement.zoned_sets(self.slot);
        let newest = sets.next().expect("a history is never empty");
        let replicas = Replicas::new(self.placement.layout().n, self.zone, newest);
        sets.fold(replicas, |replicas, older| replicas.with_set(self.zone, older))
    }
}

/// Returns the rules that determine which acknowledgements count towards a write's quorum.
pub fn counting(consistency: &Consistency) -> Counting {
    let least = match consistency.dw {
        Durability::AsAcknowledged => Ack::OnDisk,
        Durability::Replicas(_) => Ack::InMemory,
    };
    Counting { least, sloppy: consistency.sloppy }
}

/// Returns an empty tally for a read, or an error if the usable nodes cannot meet the read's quorum requirements.
pub fn read_tally(route: &Route, consistency: &Consistency, ctx: &Context) -> Result<ReadTally, Rejection> {
    let replicas = route.replicas();
    let demands = demands([
        (Knob::R, replicas.need(consistency.r).map(Some)),
        (Knob::Pr, replicas.floor(consistency.pr)),
        (Knob::Zones, replicas.distinct_zones(consistency.zones)),
    ])?;
    refuse_hopeless(&demands, route, &replicas, consistency.sloppy, ctx)?;
    Ok(ReadTally::new(replicas, demands))
}

/// Returns a write's quorum requirements on the route's `replicas`, or an error if the usable nodes cannot meet them.
pub fn write_demands(
    route: &Route,
    replicas: &Replicas,
    consistency: &Consistency,
    ctx: &Context,
) -> Result<Demands, Rejection> {
    let demands = write_demands_on(replicas, consistency)?;
    refuse_hopeless(&demands, route, replicas, consistency.sloppy, ctx)?;
    Ok(demands)
}

/// Returns a write's quorum requirements without checking whether the usable nodes can meet them. The W requirement
/// comes first.
pub fn all_write_demands(route: &Route, consistency: &Consistency) -> Result<Demands, Rejection> {
    write_demands_on(&route.replicas(), consistency)
}

fn write_demands_on(replicas: &Replicas, consistency: &Consistency) -> Result<Demands, Rejection> {
    let disks = match consistency.dw {
        Durability::AsAcknowledged => Ok(None),
        Durability::Replicas(level) => replicas.floor(level),
    };
    demands([
        (Knob::W, replicas.need(consistency.w).map(Some)),
        (Knob::Pw, replicas.floor(consistency.pw)),
        (Knob::Dw, disks),
        (Knob::Zones, replicas.distinct_zones(consistency.zones)),
    ])
}

/// Rejects a request that the usable nodes cannot satisfy. For the client, an immediate error is better than a timeout
/// with an unknown outcome. If the request is `sloppy`, stand-ins count towards R and W.
fn refuse_hopeless(
    demands: &[Demand],
    route: &Route,
    replicas: &Replicas,
    sloppy: bool,
    ctx: &Context,
) -> Result<(), Rejection> {
    let usable = replicas.mask(|node| ctx.usable(node));
    if shortfall(demands, |_| usable).is_none() {
        return Ok(());
    }
    let absent = replicas.nodes().iter().copied();
    let absent = absent.filter(|&node| !ctx.usable(node) && replicas.seat_counts(node, demands));
    let absent = if sloppy { absent.collect() } else { PerReplica::new() };
    let stand_ins =
        stand_ins(route.placement, route.slot, Vicinity::ANYWHERE, |node| ctx.may_respond(node), &absent);
    let seats = replicas.mask(|node| stand_ins.iter().any(|(_, replica)| *replica == node));
    let have = |knob| if matches!(knob, Knob::R | Knob::W) { usable | seats } else { usable };
    match shortfall(demands, have) {
        Some(short) => Err(Rejection::unavailable(short)),
        None => Ok(()),
    }
}

/// Returns the applicable quorum requirements, or an error that names the first unsatisfiable one.
fn demands<const K: usize>(
    needs: [(Knob, Result<Option<Need>, Impossible>); K],
) -> Result<Demands, Rejection> {
    let mut demands = Demands::new();
    for (knob, need) in needs {
        let need = need.map_err(|why| Rejection::Impossible { knob, why })?;
        demands.extend(need.map(|need| Demand { knob, need }));
    }
    assert!(!demands.is_empty(), "R and W must be at least 1");
    Ok(demands)
}
