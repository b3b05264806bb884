//! Tests for failure domains: replica placement, and the consistency levels that remain available when a zone fails.

use std::assert_matches;

use kvsim::base::time::Duration;
use kvsim::node::request::{Outcome, Rejection};
use kvsim::quorum::need::Knob;
use kvsim::quorum::tally::{Impossible, Level};

use crate::table::{Table, at, get, put, strict, zone};

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Returns a six-node cluster spread over three zones.
fn three_zones() -> Table {
    Table::zoned(6, 3, |_| {})
}

fn in_zone(number: u64) -> Vec<u64> {
    (1..=6).filter(|&node| zone(node, 3) == zone(number, 3)).collect()
}

#[test]
fn the_replicas_of_a_key_are_in_distinct_zones() {
    let table = three_zones();
    for key in KEYS {
        let mut zones: Vec<_> = table.replicas(key).0.into_iter().map(|node| zone(node, 3)).collect();
        zones.sort();
        zones.dedup();
        assert_eq!(zones.len(), 3, "{key}");
    }
}

/// When a zone becomes unreachable, clients connected to nodes in other zones see no errors, either before or after the
/// failure is detected.
#[test]
fn quorum_and_local_quorum_stay_available_when_one_zone_fails() {
    let mut table = three_zones();
    let dark = in_zone(0);
    let alive: Vec<u64> = (1..=6).filter(|node| !dark.contains(node)).collect();
    table.partition(&dark);
    for noticed in [false, true] {
        for (&node, key) in alive.iter().flat_map(|node| KEYS.map(|key| (node, key))) {
            for level in [Level::Quorum, Level::LocalQuorum] {
                let value = format!("{key} by {node}");
                let written = table.request(node, at(put(key, &value), level));
                assert_matches!(written, Some(Outcome::Written { .. }), "{level}, {noticed}: {written:?}");
                let read = table.request(node, at(get(key), level));
                let Some(Outcome::Found { values, .. }) = read else {
                    panic!("{level}, {noticed}: {read:?}")
                };
                assert_eq!(values[0].value[..], *value.as_bytes());
            }
        }
        table.advance(Duration::from_secs(10));
    }
    table.heal();
    table.advance(Duration::from_secs(30));
    for key in KEYS {
        let (replicas, _) = table.replicas(key);
        let held: Vec<_> = replicas.iter().map(|&node| table.peek(node, key)).collect();
        assert!(!held[0].is_empty() && held.iter().all(|siblings| *siblings == held[0]), "{key}");
    }
}

/// A client contacts a node that cannot reach the only replica in the same zone. All other nodes can reach that
/// replica. A replica in another zone coordinates the write, but a quorum in the coordinator's zone does not satisfy
/// the request.
#[test]
fn local_quorum_applies_to_the_zone_of_the_client_not_of_the_coordinator() {
    let mut table = three_zones();
    let (mut acknowledged, mut refused) = (0, 0);
    for asked in 1..=6 {
        let near = in_zone(asked).into_iter().find(|&node| node != asked).expect("two nodes per zone");
        table.cut.extend([(asked, near), (near, asked)]);
        table.slow_disks.insert(near);
        let far = KEYS.into_iter().filter(|key| !table.replicas(key).0.contains(&asked));
        for key in far.collect::<Vec<_>>() {
            for _ in 0..2 {
                let tag = table.ask(asked, at(strict(put(key, "v")), Level::LocalQuorum));
                table.advance(Duration::from_secs(3));
                match &table.replies[&tag] {
                    Outcome::Written { .. } => acknowledged += 1,
                    _ => refused += 1,
                }
            }
        }
        table.release_syncs(near, Ok(()));
        table.heal();
        table.advance(Duration::from_secs(10));
    }
    assert!(refused > 6, "{refused}");
    assert_eq!(acknowledged, 0, "a write was acknowledged before the replica in the client's zone synced");
}

/// All zones are cut off from each other. Each zone still serves `local-quorum` requests, but not those that need
/// another zone.
#[test]
fn local_quorum_needs_no_other_zone() {
    let mut table = three_zones();
    (0..3).for_each(|number| table.partition(&in_zone(number)));
    for (number, key) in (0..3).flat_map(|number| KEYS.map(|key| (number, key))) {
        for node in in_zone(number) {
            let written = table.request(node, at(put(key, "v"), Level::LocalQuorum));
            assert_matches!(written, Some(Outcome::Written { acks: 1, .. }));
            assert!(table.request(node, at(get(key), Level::LocalQuorum)).is_some());
            assert!(table.request(node, at(get(key), Level::Quorum)).is_none());
        }
    }
}

/// Two replicas in other zones have a write on disk. That is a quorum, but not a local quorum.
#[test]
fn replicas_in_other_zones_do_not_count_towards_a_local_quorum() {
    let mut table = three_zones();
    let (replicas, _) = table.replicas("key");
    table.slow_disks.insert(replicas[0]);
    let tag = table.ask(replicas[0], at(put("key", "value"), Level::LocalQuorum));
    table.deliver();
    assert!(!table.replies.contains_key(&tag));
    table.release_syncs(replicas[0], Ok(()));
    assert_matches!(table.replies[&tag], Outcome::Written { acks: 3, .. });
}

#[test]
fn the_each_quorum_level_is_unavailable_when_one_zone_fails() {
    let mut table = three_zones();
    let (replicas, _) = table.replicas("key");
    assert_matches!(
        table.request(replicas[0], at(put("key", "before"), Level::EachQuorum)),
        Some(Outcome::Written { acks: 3, .. })
    );
    let dark =
        (0..3).map(in_zone).find(|zone| zone.contains(&replicas[2])).expect("the replica is in a zone");
    table.partition(&dark);
    table.advance(Duration::from_secs(10));
    for (request, knob) in [(put("key", "after"), Knob::W), (get("key"), Knob::R)] {
        let outcome = table.request(replicas[0], strict(at(request, Level::EachQuorum)));
        let rejection = Rejection::Unavailable { knob, usable: 2, needed: 3 };
        assert_eq!(outcome, Some(Outcome::Rejected(rejection)));
    }
    assert_eq!(table.get(replicas[0], "key").0, ["before"], "a refused write must not be applied");
}

#[test]
fn local_quorum_is_impossible_in_a_zone_without_replicas() {
    let mut table = Table::zoned(5, 5, |_| {});
    let (replicas, others) = table.replicas("key");
    let why = Impossible::NoLocalReplica;
    let reads = table.request(others[0], at(get("key"), Level::LocalQuorum));
    assert_eq!(reads, Some(Outcome::Rejected(Rejection::Impossible { knob: Knob::R, why })));
    let writes = table.request(others[0], at(put("key", "v"), Level::LocalQuorum));
    assert_eq!(writes, Some(Outcome::Rejected(Rejection::Impossible { knob: Knob::W, why })));
    assert!(table.request(replicas[0], at(get("key"), Level::LocalQuorum)).is_some());
}
