//! Tests for a member that starts with an empty disk, and first hears of the layouts from a node that is out of date.

use kvsim::base::id::NodeId;
use kvsim::base::time::Duration;
use kvsim::member::gossip::Join;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::config::Config;
use kvsim::node::input::Input;
use kvsim::node::outbox::Halt;
use kvsim::sim::world::disk::SimDisk;

use crate::table::Table;

const A_WHILE: Duration = Duration::from_secs(12);
const BYSTANDER: u64 = 4;

/// Carries out `orders` in a cluster with N = 1 while a bystander is down. Then stops all nodes, empties the disk of
/// `wiped`, and starts that node and the bystander before the others.
fn restart_after(orders: Orders, wiped: u64) -> Table {
    let mut table = Table::with(2, |config| (config.n, config.join) = (1, Join::Manual));
    table.fill(20, "v");
    table.add(3);
    table.add(BYSTANDER);
    table.advance(A_WHILE);
    let bystander = table.crash(BYSTANDER);
    table.step(1, Input::Order(orders));
    table.advance(A_WHILE);
    assert_eq!(table.nodes[&1].look().status().layout, 2);

    let mut configs = Vec::from([1, 2, 3].map(|node| table.crash(node)));
    let empty = Config { seeds: vec![bystander.address.clone()], ..configs.remove(wiped as usize - 1) };
    table.disks.insert(wiped, SimDisk::new());
    for wave in [vec![bystander, empty], configs] {
        wave.into_iter().for_each(|config| table.boot(config).expect("the node starts"));
        table.advance(A_WHILE);
    }
    table
}

#[test]
fn a_layout_from_before_its_admission_does_not_let_a_node_serve_without_its_only_copy() {
    let table = restart_after(Orders::of(NodeId(3), Order::Join), 3);
    assert_eq!(Vec::from_iter(table.halts), [(3, Halt::DataMissing)]);
}

#[test]
fn a_layout_from_before_n_was_raised_does_not_stop_a_node_that_can_rebuild() {
    let mut table = restart_after(Orders { n: Some(2), ..Orders::default() }, 2);
    assert!(table.halts.is_empty());
    assert!((0..20).all(|key| !table.peek(2, &format!("k{key}")).is_empty()));
}
