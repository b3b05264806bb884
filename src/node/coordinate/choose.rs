//! Chooses the coordinator of a forwarded write.
//!
//! A forwarded write depends on one node, so a poor choice makes its outcome unknown even though a quorum is available.
//! The sender knows only its own link to each replica, and a replica knows only its own links to the others. Both
//! therefore have a say: the sender avoids replicas that are silent or overdue, and a replica hands the write back if
//! too many of the other replicas are overdue.
//!
//! Most requests can safely double as probes, because they also go to other nodes. A forwarded write cannot, so a node
//! that has been avoided is probed with a `Fetch`.

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::limits::PerReplica;
use crate::base::sorted::{OrderBy, SortedSet};
use crate::base::time::Duration;
use crate::node::consistency::{Consistency, Durability};
use crate::node::context::Context;
use crate::node::coordinate::route::{Route, all_write_demands};
use crate::node::fact::Fact;
use crate::node::message::Message;
use crate::node::replica::{Replica, votes};
use crate::node::request::{Command, Expiry, Rejection};
use crate::quorum::need::{Knob, shortfall};
use crate::quorum::tally::Level;
use crate::ring::preference::{self, Vicinity};

/// The number of round trips that a forwarded change to a busy register may take. It waits for an earlier round, and
/// needs two more whenever its home is outbid.
const CHANGE_TRIPS: u64 = 8;

/// Returns the first other replica, in preference order, that has not gone silent. If all have gone silent, falls back
/// to the first replica that is due for a retry or, failing that, the first usable one. Replicas that lag or are
/// overdue come last, followed only by those that have been `tried`.
pub fn nearest(route: &Route, key: &Bytes, tried: &[NodeId], ctx: &mut Context) -> Option<NodeId> {
    let order = preference::order(route.placement, route.slot, ctx.me(), route.zone, |node| ctx.usable(node));
    let others = order.iter().copied().filter(|&node| node != ctx.me() && ctx.usable(node));
    let mut usable: PerReplica<NodeId> = others.collect();
    let first = usable.first().copied();
    let overdue = probe_overdue(&usable, key, ctx);
    // Replicas that have only just been assigned the slot would only forward the write again.
    usable.order_by_key(|&node| {
        let gains = route.placement.gains(node, route.slot);
        let lag = ctx.responses.lag(node, ctx.now.mono);
        let is_unreliable = ctx.is_unreached(node) || loses_forwards(node, ctx);
        (tried.contains(&node), overdue.contains(&node), gains, is_unreliable, lag)
    });
    ctx.out.facts.extend((usable.first().copied() != first).then_some(Fact::LaggingAvoided));
    let &nearest = usable.first()?;
    // A replica that has only just fallen silent is more promising than one that has refused the write. So is any
    // replica, compared to one that lacks the data.
    let is_hopeful = !tried.contains(&nearest) && !overdue.contains(&nearest);
    usable.retain(|&mut node| {
        node == nearest || !(tried.contains(&node) && (is_hopeful || route.placement.gains(node, route.slot)))
    });
    let responding = usable.iter().copied().find(|&node| ctx.responds(node)).unwrap_or(nearest);
    let chosen = first_without_doubt(&usable, key, ctx).unwrap_or(responding);
    ctx.out.facts.extend((chosen != nearest).then_some(Fact::SilentAvoided));
    Some(chosen)
}

/// Returns the key's *home* for a write, unless it is this node. The home is the first replica that responds, so all
/// nodes usually choose the same one.
pub fn home(route: &Route, key: &Bytes, tried: &[NodeId], ctx: &mut Context) -> Option<NodeId> {
    let mut replicas: PerReplica<NodeId> = route.placement.replicas(route.slot).iter().copied().collect();
    let mut overdue = probe_overdue(&replicas, key, ctx);
    let is_ordinary = !route.placement.is_strong(key);
    let slow = if is_ordinary {
        replicas.iter().copied().filter(|&node| is_swamped(node, ctx)).collect()
    } else {
        overdue.retain(|&mut node| !ctx.is_equally_busy(node));
        slow_homes(&replicas, ctx)
    };
    replicas.order_by_key(|&node| {
        // Such a node may be unable to coordinate an edit, and frames for it queue up behind the data.
        let is_fetching = ctx.view.standing(node).transfer.is_some();
        (
            tried.contains(&node),
            overdue.contains(&node),
            is_fetching,
            ctx.is_unreached(node) || is_ordinary && loses_forwards(node, ctx),
            slow.contains(&node),
        )
    });
    first_without_doubt(&replicas, key, ctx)
        .filter(|home| *home != ctx.me() && !(is_ordinary && tried.contains(home)))
}

/// Returns the `replicas` that are too slow to be the home of a register, or have recently been so.
///
/// A node never finds itself slow. If the whole cluster is busy, each replica would therefore choose itself, and the
/// duels would double the cost of a change and keep the cluster overloaded.
fn slow_homes(replicas: &[NodeId], ctx: &mut Context) -> PerReplica<NodeId> {
    let minority = slow_minority(replicas, ctx);
    let mut slow: PerReplica<NodeId> = replicas.iter().copied().collect();
    slow.retain(|&mut node| {
        let is_slow = (minority.contains(&node) || is_swamped(node, ctx)) && !ctx.is_equally_busy(node);
        ctx.responses.relapses.avoids(node, is_slow, ctx.now.mono)
    });
    let responding = slow.iter().filter(|&&node| ctx.usable(node) && !ctx.is_in_doubt(node));
    if responding.count() > replicas.len() / 2 { PerReplica::new() } else { slow }
}

fn loses_forwards(node: NodeId, ctx: &Context) -> bool {
    ctx.responses.lost_forwards.avoids(node, ctx.now.mono)
}

fn is_swamped(node: NodeId, ctx: &Context) -> bool {
    ctx.responses.is_swamped(node, rival_distance(node, ctx), ctx.now.mono)
}

fn rival_distance(node: NodeId, ctx: &Context) -> Duration {
    ctx.remote_zone(node).map_or(Duration::ZERO, |zone| ctx.responses.distances.of_rival(zone))
}

/// Returns the `replicas` that are too slow to be the home of a register. Within a zone, it does not matter whether
/// they have ever been faster. If most replicas are slow, there are none, because each would otherwise choose itself.
fn slow_minority(replicas: &[NodeId], ctx: &Context) -> PerReplica<NodeId> {
    let limit = ctx.config.consistency.timeout.divided(CHANGE_TRIPS).max(ctx.responses.disk_patience());
    // A distant home would keep choosing itself, and duel with the nodes that avoid it.
    let distance = |node| {
        ctx.responses
            .distance(node)
            .filter(|_| ctx.is_remote(node))
            .unwrap_or_default()
            .max(rival_distance(node, ctx))
    };
    let took = |node| Duration(ctx.responses.latest(node, ctx.now.mono).0.saturating_sub(distance(node).0));
    let fast = || replicas.iter().filter(|&&node| ctx.usable(node) && took(node) <= limit.divided(2)).count();
    replicas.iter().copied().filter(|&node| took(node) > limit && fast() > replicas.len() / 2).collect()
}

/// Returns whether this node has to coordinate a write although it is not a replica, because no replica can.
/// Only a member may stand in: a sweep does not wait for non-members that are down, so writes held in a non-member's
/// hints could be treated as deleted.
pub fn must_stand_in(
    route: &Route,
    command: &Command,
    consistency: &Consistency,
    tried: &[NodeId],
    ctx: &mut Context,
) -> bool {
    let replicas = route.placement.replicas(route.slot);
    let is_absent =
        |&node: &NodeId| !ctx.responds(node) || ctx.responses.is_cut_off(node, ctx.view.generation(node));
    // A replica that has refused the write may still serve reads, so the result must not depend on the key's data.
    let is_blind =
        matches!(command, Command::Put { context: None, expiry: Expiry::Never | Expiry::At(_), .. });
    let is_out = |node| is_absent(node) || is_blind && tried.contains(node);
    // Replicas that turn out to be reachable would acknowledge a write without effect, and even count towards PW.
    let is_hopeful = |&node: &NodeId| ctx.may_respond_in_time(node);
    let needs_replica = consistency.pw != Level::Count(0)
        || consistency.zones > 0
        || matches!(consistency.dw, Durability::Replicas(level) if level != Level::Count(0));
    if !consistency.sloppy
        || !replicas.iter().all(is_out)
        || command.needs_latest() && (needs_replica || replicas.iter().any(is_hopeful))
        || route.placement.layout().member(ctx.me()).is_none()
    {
        return false;
    }
    let absent: PerReplica<NodeId> = replicas.iter().copied().filter(is_absent).collect();
    for &node in &absent {
        if ctx.responds(node) {
            ctx.note_absent(node, ctx.now.mono);
        }
    }
    // If every replica has refused, the client should learn why. Hints would only hide a full cluster.
    !absent.is_empty()
}

/// Returns an error if this node should hand a forwarded write back, because the write needs a replica that is overdue
/// or because this node's disk hangs. With such a disk, the node could not follow a layout change.
pub fn hand_back(
    route: &Route,
    key: &Bytes,
    is_last_resort: bool,
    consistency: &Consistency,
    replica: &Replica,
    ctx: &mut Context,
) -> Result<(), Rejection> {
    // If no other coordinator is left, a slow disk gets all the time that the client has allowed.
    let allowed = if is_last_resort { consistency.timeout } else { Duration::ZERO };
    let hangs = replica.sync_wait(ctx.now.mono) > allowed.max(ctx.config.consistency.timeout);
    if hangs && (!is_last_resort || consistency.dw == Durability::AsAcknowledged) {
        return Err(Rejection::NO_COORDINATOR);
    }
    if is_last_resort || probe_overdue(route.placement.replicas(route.slot), key, ctx).is_empty() {
        return Ok(());
    }
    let is_ailing = replica.is_out_of_space() || replica.store.engine.is_damaged();
    let is_strong = ctx.is_strong(key);
    let abstains = is_strong && (is_ailing || !votes::may_vote(route.slot, route.placement, replica, ctx));
    let (replicas, demands) = (route.replicas(), all_write_demands(route, consistency)?);
    // Another home would be just as busy, and would have to outbid this one.
    let is_excused = |node| is_strong && ctx.is_equally_busy(node);
    let is_prompt = |node| (ctx.is_prompt(node) || is_excused(node)) && !(abstains && node == ctx.me());
    let Some(mut short) = shortfall(&demands, |_| replicas.mask(is_prompt)) else { return Ok(()) };
    let needs_stand_in = |&node: &NodeId| !is_prompt(node) && replicas.seat_counts(node, &demands);
    let absent: PerReplica<NodeId> = replicas.nodes().iter().copied().filter(needs_stand_in).collect();
    let stand_ins =
        preference::stand_ins(route.placement, route.slot, Vicinity::ANYWHERE, is_prompt, &absent);
    let seats = replicas.mask(|node| is_prompt(node) || stand_ins.iter().any(|pair| pair.1 == node));
    if consistency.sloppy && shortfall(&demands, |_| seats).is_none() {
        // This tells the sender that only true replicas are lacking, so it can insist with good prospects.
        short.knob = Knob::Pw;
    }
    ctx.fact(Fact::CoordinatorCutOff);
    Err(Rejection::unavailable(short))
}

/// Returns whether the other replicas that respond promptly could complete a write without this node.
pub fn others_suffice(route: &Route, consistency: &Consistency, ctx: &Context) -> bool {
    let prompt = route.replicas().mask(|node| node != ctx.me() && ctx.is_prompt(node));
    all_write_demands(route, consistency).is_ok_and(|demands| shortfall(&demands, |_| prompt).is_none())
}

/// Returns the usable `nodes` that are overdue, and probes each of them once per gossip round.
fn probe_overdue(nodes: &[NodeId], key: &Bytes, ctx: &mut Context) -> PerReplica<NodeId> {
    let is_overdue = |&node: &NodeId| ctx.is_overdue(node) && ctx.usable(node);
    let overdue: PerReplica<NodeId> = nodes.iter().copied().filter(is_overdue).collect();
    for &node in &overdue {
        if ctx.responses.probed(node).is_none_or(|sent| ctx.now.mono.since(sent) >= ctx.config.gossip_every) {
            probe(node, key, ctx);
        }
    }
    overdue
}

/// Returns the first usable node, skipping any that went silent and have not responded since.
fn first_without_doubt(nodes: &[NodeId], key: &Bytes, ctx: &mut Context) -> Option<NodeId> {
    for &node in nodes {
        if ctx.usable(node) && !ctx.is_in_doubt(node) {
            return Some(node);
        }
        if ctx.responds(node) {
            ctx.note_absent(node, ctx.now.mono);
            probe(node, key, ctx);
        }
    }
    None
}

/// Probes the members that are silent or overdue, unless requests still test them. On a quiet cluster, one hiccup would
/// otherwise count as an outage until the next request, which would neither go to the replicas nor wait for them.
pub fn probe_untested(ctx: &mut Context) {
    let (timeout, now) = (ctx.config.consistency.timeout, ctx.now.mono);
    let is_doubted = |&node: &NodeId| {
        ctx.responses.is_worth_probing(node, ctx.view.generation(node), timeout, now)
            && node != ctx.me()
            && ctx.usable(node)
            && ctx.placement.is_some_and(|placement| placement.member(node).is_some())
    };
    for node in SortedSet::from_iter(ctx.responses.known().filter(is_doubted)) {
        ctx.plan_probes();
        if ctx.responses.is_untested(node, ctx.view.generation(node), ctx.config, now) {
            ctx.fact(Fact::PeerProbed);
            // Every node answers for any key, if only to say that it has no hints.
            probe(node, &Bytes::from("probe"), ctx);
        }
    }
}

/// Sends a probe, unless this step has already sent one.
pub fn probe(node: NodeId, key: &Bytes, ctx: &mut Context) {
    if ctx.responses.probed(node) != Some(ctx.now.mono) {
        let op = ctx.begin_question();
        ctx.responses.note_probe(node, op, ctx.now.mono);
        ctx.send(node, Message::Fetch { op, key: key.clone(), digest: true });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{Generation, Zone};
    use crate::base::time::{Duration, Instant};
    use crate::node::testing::{Bench, ME};
    use crate::ring::history::History;
    use crate::ring::layout::Layout;
    use crate::ring::placement::Placement;
    use crate::ring::token::slot_of;

    fn recipient(bench: &mut Bench, key: &Bytes) -> NodeId {
        bench.act(|_, ctx| {
            let placement = ctx.placement.expect("the cluster has formed");
            let route = Route { placement, slot: slot_of(key), zone: &Zone("z".into()) };
            nearest(&route, key, &[], ctx).expect("a replica is usable")
        })
    }

    #[test]
    fn a_slow_replica_is_no_home_only_if_most_replicas_are_much_faster() {
        for (millis, expected) in [([251, 125, 900], 2), ([250, 1, 1], 0), ([251, 126, 126], 0)] {
            let slow = Bench::new(5).act(|_, ctx| {
                for (node, took) in (2..).zip(millis) {
                    let started = ctx.now.mono;
                    ctx.responses.writes.note(NodeId(node), started, started + Duration::from_millis(took));
                }
                slow_minority(&[1, 2, 3, 4, 5].map(NodeId), ctx).len()
            });
            assert_eq!(slow, expected, "{millis:?}");
        }
    }

    /// Returns a cluster of three with a strong key, and the key's other replicas. This node is its last replica.
    fn strong_key() -> (Bench, Bytes, [NodeId; 2]) {
        let bench = Bench::new(3);
        let mut keys = (0..).map(|number| Bytes::from(alloc::format!("strong:{number}").as_bytes()));
        let key = keys.find(|key| bench.placement.replicas(slot_of(key))[2] == ME).expect("there is one");
        let others = bench.placement.replicas(slot_of(&key))[..2].try_into().expect("two replicas");
        (bench, key, others)
    }

    /// Returns the rank of a strong key's home, and whether this node would hand a change back. The first two replicas
    /// have just taken the given times, and this node's inputs have `waited`. All times are in milliseconds.
    fn judge(took: [u64; 2], waited: u64) -> (usize, bool) {
        let (mut bench, key, others) = strong_key();
        let (writes, now) = (&mut bench.shared.responses.writes, bench.now.mono);
        for (node, took) in others.into_iter().zip(took) {
            (0..100).for_each(|_| writes.note(node, Instant::ZERO, Instant::ZERO));
            writes.note(node, Instant(now.0 - Duration::from_millis(took).0), now);
        }
        bench.act(|replica, ctx| {
            ctx.waited = Duration::from_millis(waited);
            let placement = ctx.placement.expect("the cluster has formed");
            let route = Route { placement, slot: slot_of(&key), zone: &Zone("z".into()) };
            let home = home(&route, &key, &[], ctx);
            let rank = others.iter().position(|&node| Some(node) == home).unwrap_or(2);
            (rank, hand_back(&route, &key, false, &Consistency::default(), replica, ctx).is_err())
        })
    }

    #[test]
    fn a_home_is_not_slow_if_this_nodes_own_queue_explains_the_delay() {
        assert_eq!([25, 26].map(|waited| judge([200, 1], waited).0), [1, 0], "the home is swamped");
        assert_eq!([100, 101].map(|waited| judge([800, 1], waited).0), [1, 0], "the home is overdue");
        assert_eq!([100, 101].map(|waited| judge([800, 800], waited).1), [true, false]);
    }

    #[test]
    fn a_replica_chooses_itself_only_if_the_others_are_too_slow_for_a_forwarded_change() {
        assert_eq!([[200, 200], [800, 800]].map(|took| judge(took, 0).0), [0, 2]);
    }

    #[test]
    fn a_write_is_not_forwarded_to_a_lagging_replica() {
        let mut bench = Bench::new(5);
        let key = bench.key(false);
        let (nearest, started) = (recipient(&mut bench, &key), bench.now.mono);
        (0..100).for_each(|_| bench.shared.responses.writes.note(nearest, started, started));
        assert_eq!(recipient(&mut bench, &key), nearest);
        bench.pass(Duration::from_secs(1));
        bench.shared.responses.writes.note(nearest, started, bench.now.mono);
        assert_ne!(recipient(&mut bench, &key), nearest);
        assert!(bench.out.facts.contains(&Fact::LaggingAvoided));
    }

    /// If forwarded writes served as probes, a write would be lost whenever the probed node had just died.
    #[test]
    fn a_forwarded_write_is_never_the_first_request_to_a_node_that_was_silent() {
        let mut bench = Bench::new(5);
        let key = bench.key(false);
        let choose = |bench: &mut Bench| recipient(bench, &key);
        let nearest = choose(&mut bench);
        bench.act(|_, ctx| ctx.note_closed(nearest));
        let second = choose(&mut bench);
        assert!(second != nearest && bench.sent().is_empty());

        bench.pass(bench.shared.config.suspect_after);
        assert_eq!(choose(&mut bench), second);
        let sent = bench.sent();
        let [(node, Message::Fetch { op, digest: true, .. })] = sent[..] else { panic!("a probe: {sent:?}") };
        assert!(choose(&mut bench) == second && bench.sent().is_empty(), "only one probe should be sent");
        bench.shared.responses.heard(nearest, Generation::nth(1), bench.now.mono);
        assert!(bench.shared.responses.end_probe(node, op, bench.now.mono));
        assert_eq!(choose(&mut bench), nearest);
    }

    #[test]
    fn a_silent_replica_is_preferred_to_a_new_one_that_has_just_refused() {
        let (mut bench, key) = (Bench::new(3), Bytes::from("key"));
        let members = &bench.placement.layout().members()[1..];
        let first = Layout::new(1, 3, members[..1].into()).expect("a valid layout");
        let second = first.next(3, members.into(), [].into()).expect("a valid layout");
        let history = History::from(first).followed_by(second).expect("there is room");
        let placement = &Placement::during(&history, None).expect("a placement");
        let route = Route { placement, slot: slot_of(&key), zone: &Zone("z".into()) };
        bench.act(|_, ctx| {
            ctx.note_closed(NodeId(2));
            assert_eq!(nearest(&route, &key, &[], ctx), Some(NodeId(3)));
            assert_eq!(nearest(&route, &key, &[NodeId(3)], ctx), Some(NodeId(2)));
        });
    }

    fn hands_back(bench: &mut Bench, key: &Bytes) -> bool {
        bench.act(|replica, ctx| {
            let placement = ctx.placement.expect("the cluster has formed");
            let route = Route { placement, slot: slot_of(key), zone: &Zone("z".into()) };
            hand_back(&route, key, false, &Consistency::default(), replica, ctx).is_err()
        })
    }

    #[test]
    fn a_replica_hands_writes_back_until_a_quorum_responds_promptly() {
        let mut bench = Bench::new(3);
        let (key, started) = (bench.key(true), bench.now.mono);
        let others = bench.others(&key);
        bench.pass(Duration::from_secs(1));
        bench.shared.responses.writes.note_timeout(others[0], started, bench.now.mono);
        assert!(!hands_back(&mut bench, &key), "the other replica should be enough");
        bench.shared.responses.reads.note(others[1], started, bench.now.mono);
        assert!(hands_back(&mut bench, &key) && hands_back(&mut bench, &key));
        let sent = bench.sent();
        let [(node, Message::Fetch { op, .. }), _] = sent[..] else { panic!("one probe each: {sent:?}") };
        bench.pass(Duration::from_secs(1));
        assert!(bench.shared.responses.end_probe(node, op, bench.now.mono));
        assert!(hands_back(&mut bench, &key), "a late response should not count");
        let sent = bench.sent();
        let [(node, Message::Fetch { op, .. }), _] = sent[..] else {
            panic!("one more probe each: {sent:?}")
        };
        bench.pass(Duration::from_millis(1));
        assert!(bench.shared.responses.end_probe(node, op, bench.now.mono));
        assert!(!hands_back(&mut bench, &key));
    }

    #[test]
    fn a_write_is_not_forwarded_to_a_replica_whose_last_request_timed_out_long_ago() {
        let mut bench = Bench::new(5);
        let key = bench.key(false);
        let (nearest, started) = (recipient(&mut bench, &key), bench.now.mono);
        bench.pass(Duration::from_secs(5));
        for (millis, is_avoided) in [(1, false), (1_000, true)] {
            bench.shared.responses.reads.note_timeout(
                nearest,
                started,
                started + Duration::from_millis(millis),
            );
            assert_eq!(recipient(&mut bench, &key) != nearest, is_avoided, "a timeout of {millis} ms");
        }
    }
}
