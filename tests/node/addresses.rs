//! Tests in which an address passes from one node to another.

use kvsim::base::id::NodeId;
use kvsim::base::time::Duration;
use kvsim::member::gossip::Join;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::config::Config;
use kvsim::node::input::Input;
use kvsim::sim::world::disk::SimDisk;

use crate::table::{self, Table};

const LONG: Duration = Duration::from_secs(30);

/// Stops the nodes at both addresses, and restarts the first at the address of the second.
fn displace(table: &mut Table, from: u64, to: u64) {
    let (config, Config { address, .. }) = (table.crash(from), table.crash(to));
    table.disks.insert(to, table.disks[&from].clone());
    table.boot(Config { address, ..config }).expect("the disk is intact");
    table.advance(LONG);
}

fn newest_members(table: &Table) -> Vec<u64> {
    let placement = table.nodes[&1].look().placement().expect("the cluster has formed");
    placement.layout().nodes().map(|node| node.0).collect()
}

#[test]
fn a_new_node_at_the_address_of_two_members_replaces_only_the_one_that_the_operator_names() {
    let mut table = Table::new(5);
    displace(&mut table, 5, 4);
    let config = table.crash(4);
    table.disks.insert(4, SimDisk::new());
    table.boot(Config { node: Some(NodeId(6)), ..config }).expect("a new node starts");
    table.advance(LONG);
    assert_eq!(newest_members(&table), [1, 2, 3, 4, 5]);
    let nodes = [(NodeId(5), Order::Leave), (NodeId(6), Order::Join)].into();
    table.step(1, Input::Order(Orders { nodes, ..Orders::default() }));
    table.advance(LONG);
    assert_eq!(newest_members(&table), [1, 2, 3, 4, 6]);
}

#[test]
fn a_dead_spare_does_not_replace_the_member_that_has_moved_to_its_address() {
    let mut table = Table::new(3);
    table.disks.insert(4, SimDisk::new());
    table.boot(Config { join: Join::Spare, ..table::config(4, 3) }).expect("a new node starts");
    table.advance(LONG);
    displace(&mut table, 3, 4);
    assert_eq!(newest_members(&table), [1, 2, 3]);
}
