//! Tests for orders whose circumstances change before the members have decided on them.

use kvsim::base::id::NodeId;
use kvsim::base::time::Duration;
use kvsim::member::gossip::Join;
use kvsim::node::cluster::decision::DecisionStep;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::quorum::ballot::Ask;
use kvsim::ring::placement::Placement;

use crate::table::Table;

const A_WHILE: Duration = Duration::from_secs(12);

/// Returns a manually managed cluster of three members with data, and two more nodes that are ready to join.
fn cluster() -> Table {
    let mut table = Table::with(3, |config| config.join = Join::Manual);
    table.fill(20, "v");
    table.add(4);
    table.add(5);
    table.advance(A_WHILE);
    table
}

/// Orders one change through node 1, as `kvnode cluster commit` does.
fn commit(table: &mut Table, edits: &[(u64, Order)]) {
    let nodes = edits.iter().map(|&(node, order)| (NodeId(node), order)).collect();
    let basis = table.nodes[&1].look().placement().map(Placement::id);
    table.step(1, Input::Order(Orders { nodes, basis, ..Orders::default() }));
}

#[test]
fn a_commit_waits_until_all_its_edits_are_possible() {
    let mut table = cluster();
    let joiner = table.crash(4);
    table.advance(A_WHILE);
    commit(&mut table, &[(4, Order::Join), (2, Order::Leave)]);
    table.advance(A_WHILE);
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
    table.boot(joiner).expect("the node restarts");
    table.advance(A_WHILE);
    assert_eq!(table.members(1), Some(vec![1, 3, 4]));
}

#[test]
fn an_abort_lapses_if_the_change_ends_first() {
    let mut table = cluster();
    table.slow_disks.insert(5);
    commit(&mut table, &[(4, Order::Join), (5, Order::Join), (2, Order::Leave), (3, Order::Leave)]);
    table.advance(A_WHILE);
    let abort = table.nodes[&1].look().abort().expect("a change is in progress");
    // Without a majority, the abort cannot be decided before the change ends.
    table.cut.extend([(1, 4), (1, 5)]);
    table.step(1, Input::Order(abort));
    table.release_syncs(5, Ok(()));
    table.advance(A_WHILE);
    table.heal();
    table.advance(A_WHILE);
    assert!(!table.nodes[&1].look().has_orders());
    assert_eq!(table.members(1), Some(vec![1, 4, 5]));
}

#[test]
fn the_voters_finish_a_decision_whose_proposer_has_crashed() {
    let mut table = cluster();
    commit(&mut table, &[(4, Order::Join)]);
    let is_accept = |message: &Message| match message {
        Message::Decision(decision) => matches!(decision.step, DecisionStep::Ask(Ask::Accept(_))),
        _ => false,
    };
    let proposer = table.crash_after(1, is_accept);
    table.boot(proposer).expect("the node restarts");
    table.advance(Duration::from_secs(3));
    assert_eq!(table.members(2), Some(vec![1, 2, 3]));
    table.advance(A_WHILE);
    assert_eq!(table.members(2), Some(vec![1, 2, 3, 4]));
}

#[test]
fn a_sole_member_can_give_up_a_node_that_dies_while_leaving() {
    let mut table = cluster();
    table.crash(4);
    table.crash(5);
    commit(&mut table, &[(2, Order::Leave), (3, Order::Leave)]);
    let is_changing = |table: &Table| table.members(1).is_none();
    let has_begun = (0..5000).any(|_| {
        table.advance(Duration::from_millis(1));
        is_changing(&table)
    });
    assert!(has_begun);
    table.crash(2);
    table.crash(3);
    table.advance(A_WHILE);
    assert!(is_changing(&table));
    commit(&mut table, &[(2, Order::ForceLeave), (3, Order::ForceLeave)]);
    table.advance(A_WHILE);
    assert_eq!(table.members(1), Some(vec![1]));
}

#[test]
fn a_forced_removal_does_not_undo_an_abort_through_another_member() {
    let mut table = cluster();
    table.slow_disks.insert(4);
    commit(&mut table, &[(4, Order::Join), (3, Order::ForceLeave)]);
    table.advance(A_WHILE);
    let abort = table.nodes[&2].look().abort().expect("a change is in progress");
    table.step(2, Input::Order(abort));
    table.advance(A_WHILE);
    table.release_syncs(4, Ok(()));
    table.advance(A_WHILE);
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
}
