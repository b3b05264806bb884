//! Tests for operator interventions: forced layouts, aborted changes, and clean shutdowns.

use kvsim::base::id::NodeId;
use kvsim::base::time::Duration;
use kvsim::member::gossip::Join;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::wire::Sender;
use kvsim::ring::layout::LayoutId;
use kvsim::sim::world::disk::SimDisk;

use crate::table::Table;

const A_WHILE: Duration = Duration::from_secs(12);

fn force(table: &mut Table, by: u64, gone: &[u64]) {
    let gone = gone.iter().copied().map(NodeId).collect();
    table.step(by, Input::Order(Orders { gone, ..Orders::default() }));
}

fn order(table: &mut Table, by: u64, node: u64, order: Order) {
    table.step(by, Input::Order(Orders::of(NodeId(node), order)));
    table.advance(A_WHILE);
}

#[test]
fn forcing_a_layout_requires_a_lost_majority_and_the_exact_set_of_missing_nodes() {
    let mut table = Table::new(3);
    table.fill(1, "v");
    table.put(1, "strong:k", "v");
    for dead in [1, 2] {
        table.crash(dead);
        table.advance(A_WHILE);
        force(&mut table, 3, &[1]);
        table.advance(Duration::from_secs(2));
        assert_eq!(table.count(Fact::LayoutForced), 0);
    }
    force(&mut table, 3, &[1, 2]);
    table.advance(A_WHILE);
    assert_eq!((table.members(3), table.count(Fact::LayoutForced)), (Some(vec![3]), 1));
    assert_eq!([table.get(3, "k0").0, table.get(3, "strong:k").0], [["v"]; 2]);
}

/// The operator wrongly declares the majority lost. In fact, the majority is merely cut off by a partition and has
/// removed the nodes on the other side. The partition heals while data is still moving under the forced layout.
#[test]
fn a_forced_layout_prevails_over_later_layouts_from_a_returning_majority() {
    let mut table = Table::new(5);
    let mut keys = table.fill(50, "v");
    keys.retain(|key| table.replicas(key).0.iter().any(|&node| node > 3));
    table.partition(&[4, 5]);
    table.advance(A_WHILE);
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::ForceLeave)));
    order(&mut table, 1, 5, Order::ForceLeave);
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
    keys.iter().for_each(|key| drop(table.put(1, key, "of the majority")));
    table.slow_disks.insert(5);
    force(&mut table, 4, &[1, 2, 3]);
    table.advance(Duration::from_secs(2));
    table.heal();
    table.advance(A_WHILE);
    assert!((1..=5).all(|node| table.members(node).is_none()), "the change should wait for n5's data");
    table.release_syncs(5, Ok(()));
    table.advance(A_WHILE);
    assert!((1..=5).all(|node| table.members(node) == Some(vec![4, 5])));
    assert!(keys.iter().all(|key| table.get(1, key).0 == ["v"]));
}

#[test]
fn one_layout_prevails_if_both_sides_of_a_partition_force_a_layout() {
    let mut table = Table::new(4);
    table.partition(&[1, 2]);
    table.advance(A_WHILE);
    force(&mut table, 1, &[3, 4]);
    force(&mut table, 3, &[1, 2]);
    table.advance(A_WHILE);
    assert_eq!(table.members(2), Some(vec![1, 2]));
    table.heal();
    table.advance(A_WHILE);
    assert!((1..=4).all(|node| table.members(node) == Some(vec![3, 4])));
}

#[test]
fn a_join_can_be_aborted_after_the_new_nodes_have_died() {
    let mut table = Table::new(3);
    let keys = table.fill(50, "v");
    table.slow_disks.extend([4, 5]);
    (4..=5).for_each(|node| table.add(node));
    table.advance(A_WHILE);
    (4..=5).for_each(|node| drop(table.crash(node)));
    table.advance(A_WHILE);
    let abort = table.nodes[&2].look().abort().expect("a change is in progress");
    table.step(2, Input::Order(abort));
    table.advance(A_WHILE);
    assert_eq!((table.members(1), table.nodes[&2].look().abort()), (Some(vec![1, 2, 3]), None));
    assert!(keys.iter().all(|key| table.get(1, key).0 == ["v"]));
    assert_eq!(table.nodes[&1].look().awaited_leavers(), [4, 5].map(NodeId), "they may have hints");
}

/// No member suspects the new node at the time of the abort, so the abort waits for its data until it is given up.
#[test]
fn sweeps_wait_for_a_new_node_that_is_given_up_after_an_abort() {
    let mut table = Table::new(3);
    table.fill(50, "v");
    table.slow_disks.insert(4);
    table.add(4);
    table.advance(A_WHILE);
    table.partition(&[4]);
    let abort = table.nodes[&2].look().abort().expect("a change is in progress");
    table.step(2, Input::Order(abort));
    table.advance(A_WHILE);
    assert_eq!(table.members(1), None);
    order(&mut table, 2, 4, Order::ForceLeave);
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
    assert_eq!(table.nodes[&1].look().awaited_leavers(), [NodeId(4)]);
    table.heal();
    table.release_syncs(4, Ok(()));
    table.advance(A_WHILE);
    assert_eq!(table.nodes[&1].look().awaited_leavers(), [], "it has reported that it has no hints");
}

#[test]
fn sweeps_wait_neither_for_a_member_that_left_without_hints_nor_for_one_that_was_given_up() {
    let mut table = Table::new(5);
    order(&mut table, 1, 5, Order::Leave);
    (4..=5).for_each(|node| drop(table.crash(node)));
    table.advance(A_WHILE);
    order(&mut table, 1, 4, Order::Leave);
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
    assert!(table.nodes.values().all(|node| node.look().awaited_leavers().is_empty()));
}

#[test]
fn a_removal_can_be_aborted_but_a_former_member_cannot_rejoin_with_its_old_data() {
    let mut table = Table::new(4);
    table.fill(50, "v");
    table.slow_disks.insert(3);
    order(&mut table, 1, 4, Order::Leave);
    let abort = table.nodes[&2].look().abort().expect("a change is in progress");
    table.step(2, Input::Order(abort));
    table.advance(A_WHILE);
    table.release_syncs(3, Ok(()));
    table.advance(A_WHILE);
    assert_eq!(table.members(1), Some(vec![1, 2, 3, 4]));
    order(&mut table, 1, 4, Order::Leave);
    order(&mut table, 1, 4, Order::Join);
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
}

#[test]
fn a_member_that_is_merely_suspected_is_not_removed() {
    let mut table = Table::new(4);
    table.crash(4);
    let observer = loop {
        match (1..=3).find(|node| !table.nodes[node].look().is_usable(NodeId(4))) {
            Some(node) => break node,
            None => table.advance(Duration::from_millis(1)),
        }
    };
    let next =
        |table: &Table| table.nodes[&observer].look().after_orders(&Orders::of(NodeId(4), Order::Leave));
    assert_eq!(table.nodes[&observer].look().down().count(), 0);
    assert!(next(&table).is_none());
    table.advance(A_WHILE);
    assert!(next(&table).is_some_and(|next| next.is_ok_and(|next| next.is_lost(NodeId(4)))));
}

/// The departing member's vote may reach the proposer before any gossip does.
#[test]
fn a_member_that_votes_on_its_own_removal_hands_over_its_data() {
    for tenths in 0..10 {
        let mut table = Table::new(2);
        table.partition(&[2]);
        table.advance(A_WHILE);
        table.step(1, Input::Order(Orders::of(NodeId(2), Order::Leave)));
        table.advance(Duration::from_millis(100 * tenths));
        table.heal();
        while table.members(1) != Some(vec![1]) {
            table.advance(Duration::from_millis(1));
        }
        let placement = table.nodes[&1].look().placement().expect("the cluster has formed");
        assert_eq!(placement.layout().lost(), [], "the partition healed after {tenths}/10 s");
    }
}

#[test]
fn no_write_is_forwarded_to_a_node_that_is_about_to_stop() {
    let mut table = Table::new(5);
    let is_forwarded_to = |table: &mut Table| {
        table.delivered.clear();
        for key in table.fill(30, "v") {
            table.put(1, &format!("strong:{key}"), "v");
        }
        table.delivered.iter().any(|(_, to, message)| *to == 2 && message.forwarding().is_some())
    };
    table.step(2, Input::Stopping);
    table.deliver();
    assert!(!is_forwarded_to(&mut table));
    let config = table.crash(2);
    table.boot(config).expect("it starts");
    table.advance(Duration::from_secs(3));
    assert!(is_forwarded_to(&mut table));
}

#[test]
fn a_spare_deletes_its_data_only_after_handing_it_over() {
    for is_given_up in [false, true] {
        let mut table = Table::new(4);
        table.fill(20, "v");
        let config = table.crash(4);
        table.boot(Config { join: Join::Spare, ..config }).expect("it starts");
        if is_given_up {
            table.partition(&[4]);
        }
        table.advance(A_WHILE);
        order(&mut table, 1, 4, Order::Leave);
        table.heal();
        table.advance(A_WHILE);
        assert_eq!(table.members(4), Some(vec![1, 2, 3]));
        assert_eq!(table.nodes[&4].look().slots().count() > 0, is_given_up);
    }
}

#[test]
fn orders_awaiting_a_majority_can_be_withdrawn_and_do_not_survive_a_forced_layout() {
    let mut table = Table::new(3);
    (1..=2).for_each(|node| drop(table.crash(node)));
    let fewer = Input::Order(Orders { n: Some(1), ..Orders::default() });
    table.step(3, fewer.clone());
    table.advance(A_WHILE);
    assert!(table.nodes[&3].look().has_orders());
    table.step(3, Input::Order(Orders { withdraws: true, ..Orders::default() }));
    assert!(!table.nodes[&3].look().has_orders());
    table.step(3, fewer);
    force(&mut table, 3, &[1, 2]);
    table.advance(A_WHILE);
    assert_eq!(table.nodes[&3].look().placement().map(|placement| placement.layout().n), Some(3));
}

/// The lost nodes come back with empty disks and form a new cluster before they can reach the survivor.
#[test]
fn a_rescued_single_node_cluster_does_not_yield_to_a_newer_cluster() {
    let mut table = Table::new(3);
    let lost = [1, 2].map(|node| table.crash(node));
    table.advance(A_WHILE);
    force(&mut table, 3, &[1, 2]);
    table.partition(&[3]);
    for (node, config) in (1..).zip(lost) {
        table.disks.insert(node, SimDisk::new());
        table.boot(Config { founders: 1, ..config }).expect("it starts");
    }
    table.advance(A_WHILE);
    assert_eq!(table.members(1), Some(vec![1, 2]));
    table.heal();
    table.advance(Duration::from_secs(30));
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
    assert!(!table.facts.contains(&(3, Fact::ClusterYielded)));
}

#[test]
fn a_restarted_node_remembers_the_members_that_joined_after_it() {
    let mut table = Table::with(3, |config| config.join = Join::Manual);
    table.add(4);
    table.advance(A_WHILE);
    order(&mut table, 1, 4, Order::Join);
    let config = table.crash(2);
    table.boot(config).expect("it starts");
    assert!(table.nodes[&2].look().knows(NodeId(4)));
}

#[test]
fn a_replacement_at_a_new_address_moves_only_the_slots_of_its_predecessor() {
    let mut table = Table::with(6, |config| config.join = Join::Manual);
    let keys = table.fill(50, "v");
    let replicas = |table: &Table| keys.iter().map(|key| table.replicas(key).0).collect::<Vec<_>>();
    let mut expected = replicas(&table);
    expected.iter_mut().flatten().filter(|node| **node == 2).for_each(|node| *node = 7);
    table.add(7);
    table.advance(A_WHILE);
    let nodes = [(NodeId(7), Order::Join), (NodeId(2), Order::Leave)].into();
    table.step(1, Input::Order(Orders { nodes, ..Orders::default() }));
    table.advance(A_WHILE);
    assert_eq!((table.members(1), replicas(&table)), (Some(vec![1, 3, 4, 5, 6, 7]), expected));
    assert!(keys.iter().all(|key| table.get(7, key).0 == ["v"]));
}

#[test]
fn with_manual_joins_a_changed_capacity_takes_effect_only_on_an_order() {
    let mut table = Table::with(3, |config| config.join = Join::Manual);
    let capacity =
        |table: &Table| table.nodes[&1].look().placement().map(|it| it.layout().members()[1].capacity);
    let update = Orders { updates: true, ..Orders::default() };
    for (new, orders) in [(2, update), (3, Orders { n: Some(2), ..Orders::default() })] {
        let config = table.crash(2);
        table.boot(Config { capacity: new, ..config }).expect("it starts");
        table.advance(A_WHILE);
        assert_eq!(
            (capacity(&table), table.nodes[&1].look().changed_members()),
            (Some(new - 1), vec![NodeId(2)])
        );
        table.step(1, Input::Order(orders));
        table.advance(A_WHILE);
        assert_eq!((capacity(&table), table.nodes[&1].look().has_orders()), (Some(new), false));
    }
}

/// Node 5 is dead, so no change can end. Meanwhile, the machine at the address of node 4 loses its disk three times.
fn with_three_takeovers() -> (Table, Vec<String>, Config) {
    // Node 3 plays the previous version, in which only the first member proposes automatic changes.
    let mut table = Table::with(5, |config| {
        config.join = if config.node == Some(NodeId(3)) { Join::Manual } else { Join::Auto };
    });
    let keys = table.fill(50, "v");
    let dead = table.crash(5);
    for n in [4, 5] {
        table.step(1, Input::Order(Orders { n: Some(n), ..Orders::default() }));
        table.advance(A_WHILE);
    }
    for successor in [14, 24, 34] {
        let config = table.crash(4);
        start_empty(&mut table, 4, successor, config);
    }
    (table, keys, dead)
}

fn start_empty(table: &mut Table, at: u64, node: u64, config: Config) {
    table.disks.insert(at, SimDisk::new());
    table.boot(Config { node: Some(NodeId(node)), ..config }).expect("a new node starts");
    table.advance(A_WHILE.saturating_mul(2));
}

#[test]
fn an_automatic_takeover_leaves_the_last_layout_for_the_dead_member() {
    let (mut table, keys, dead) = with_three_takeovers();
    start_empty(&mut table, 5, 15, dead);
    assert_eq!(table.members(1), Some(vec![1, 2, 3, 15, 34]), "{:?}", table.nodes[&1].look().status());
    assert!(keys.iter().all(|key| table.get(5, key).0 == ["v"]));
}

#[test]
fn a_change_without_room_for_a_takeover_ends_when_an_empty_node_assumes_the_lost_identity() {
    let (mut table, keys, dead) = with_three_takeovers();
    table.step(1, Input::Order(Orders::of(NodeId(34), Order::Join)));
    table.advance(A_WHILE);
    let in_force = |table: &Table| table.nodes[&1].look().placement().map(|it| it.history().layouts().len());
    start_empty(&mut table, 5, 15, dead);
    assert_eq!((in_force(&table), table.nodes[&1].look().has_no_room()), (Some(6), true));

    let config = table.crash(5);
    // As long as node 15 seems to be up, it is entitled to replace node 5.
    table.advance(A_WHILE);
    start_empty(&mut table, 5, 5, config);
    assert_eq!(table.members(1), Some(vec![1, 2, 3, 5, 34]), "{:?}", table.nodes[&1].look().status());
    assert!(keys.iter().all(|key| table.get(5, key).0 == ["v"]));
}

#[test]
fn a_member_learns_that_a_change_has_ended_even_if_the_newcomer_has_died_since() {
    let mut table = Table::new(4);
    table.fill(20, "value");
    table.slow_disks.insert(5);
    table.add(5);
    table.advance(Duration::from_secs(8));
    assert_eq!(table.members(1), None);
    table.partition(&[1]);
    table.release_syncs(5, Ok(()));
    table.advance(Duration::from_secs(20));
    assert!(table.members(2).is_some() && table.members(1).is_none());
    table.crash(5);
    table.advance(Duration::from_secs(20));
    table.heal();
    table.advance(Duration::from_secs(30));
    assert_eq!(table.members(1), Some(vec![1, 2, 3, 4, 5]));
}

#[test]
fn a_forced_layout_does_not_wait_for_a_layout_that_only_a_dead_member_had() {
    let mut table = Table::new(3);
    let sender = table.nodes[&1].sender();
    let from = Sender { layout: LayoutId { version: 2, ..sender.layout }, ..sender };
    table.step(3, Input::Peer { from, message: Message::LayoutWanted });
    table.crash(1);
    table.crash(2);
    table.advance(Duration::from_secs(20));
    force(&mut table, 3, &[1, 2]);
    table.advance(Duration::from_secs(10));
    assert_eq!(table.members(3), Some(vec![3]));
}

/// The layout is synced at once, but the list of leavers waits for the log.
#[test]
fn a_node_derives_the_leavers_again_if_a_power_failure_has_kept_only_the_layout() {
    let mut table = Table::new(4);
    table.fill(50, "v");
    table.slow_disks.insert(1);
    order(&mut table, 2, 4, Order::Leave);
    let config = table.crash(1);
    table.partition(&[1]);
    table.boot(config).expect("it starts");
    assert_eq!(table.nodes[&1].look().awaited_leavers(), [NodeId(4)]);
}
