//! Tests for a cluster that starts with one node and grows.

use std::assert_matches;

use kvsim::base::time::Duration;
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::request::{Outcome, Rejection};
use kvsim::quorum::need::Knob;
use kvsim::quorum::tally::Level;
use kvsim::sim::world::disk::SimDisk;

use crate::table::{Table, at, config, get, put};

/// Starts `node` with an empty disk and the given seeds, and lets four seconds pass.
fn start(table: &mut Table, node: u64, seeds: &[u64]) {
    let seeds = seeds.iter().map(|&seed| config(seed, 1).address).collect();
    table.disks.insert(node, SimDisk::new());
    table.boot(Config { seeds, ..config(node, 1) }).expect("a new node starts");
    table.advance(Duration::from_secs(4));
}

#[test]
fn with_fewer_members_than_replicas_named_levels_adapt_and_higher_numbers_are_refused() {
    let mut table = Table::forming(0);
    for members in 1..=2 {
        start(&mut table, members.into(), &[1]);
        for level in [Level::Quorum, Level::All, Level::Count(members)] {
            let written = table.request(1, at(put("k", "v"), level));
            assert_matches!(written, Some(Outcome::Written { acks, .. }) if acks == members);
            let read = table.request(1, at(get("k"), level));
            assert_matches!(read, Some(Outcome::Found { .. }), "{level:?}: {read:?}");
        }
        for (request, knob) in [(put("refused", "v"), Knob::W), (get("k"), Knob::R)] {
            let refusal = Rejection::Unavailable { knob, usable: members, needed: members + 1 };
            let outcome = table.request(1, at(request, Level::Count(members + 1)));
            assert_eq!(outcome, Some(Outcome::Rejected(refusal)));
        }
        assert!(table.peek(1, "refused").is_empty());
    }
}

#[test]
fn a_node_joins_through_a_seed_that_is_not_the_founder() {
    let mut table = Table::new(1);
    table.fill(1, "v");
    start(&mut table, 2, &[1]);
    start(&mut table, 3, &[2]);
    table.advance(Duration::from_secs(4));
    assert_eq!(table.members(3), Some(vec![1, 2, 3]));
    assert_eq!(table.peek(3, "k0"), table.peek(1, "k0"));
}

#[test]
fn five_nodes_with_two_seeds_that_start_four_seconds_apart_all_get_copies() {
    let mut table = Table::forming(0);
    start(&mut table, 1, &[1, 2]);
    let keys = table.fill(20, "v");
    (2..=5).for_each(|node| start(&mut table, node, &[1, 2]));
    table.advance(Duration::from_secs(4));
    for node in 1..=5 {
        assert_eq!(table.members(node), Some(vec![1, 2, 3, 4, 5]));
        let own: Vec<&String> = keys.iter().filter(|key| table.replicas(key).0.contains(&node)).collect();
        assert!(!own.is_empty() && own.iter().all(|key| !table.peek(node, key).is_empty()), "n{node}");
    }
}

#[test]
fn no_node_is_elected_while_the_first_seed_waits_for_its_founders() {
    let mut table = Table::forming(0);
    for (node, founders) in [(1, 1), (2, 3), (3, 1)] {
        assert_eq!(table.count(Fact::ClusterFounded), 0);
        table.disks.insert(node, SimDisk::new());
        table
            .boot(Config { seeds: vec![config(2, 1).address], founders, ..config(node, 1) })
            .expect("it starts");
        table.advance(Duration::from_secs(10));
    }
    assert_eq!((table.count(Fact::ClusterFounded), table.members(1)), (1, Some(vec![1, 2, 3])));
}
