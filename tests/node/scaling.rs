//! Tests for the scaling policy. The table reports no thread usage, so a cluster is idle unless it refuses requests.

use kvsim::base::id::NodeId;
use kvsim::base::time::Duration;
use kvsim::member::gossip::Join;
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::wire::{OLDEST, VERSION};
use kvsim::ring::token::slot_of;
use kvsim::sim::world::disk::SimDisk;

use crate::table::{Table, get};

const SHRINK_AFTER: Duration = Duration::from_secs(20);

/// Returns a cluster of three members and one spare, node 4. Node 1 has the given join mode.
fn table(first: Join) -> Table {
    Table::with(4, |config| {
        let node = config.node.expect("test nodes have IDs").0 as usize;
        config.join = [first, Join::Auto, Join::Auto, Join::Spare][node - 1];
        (config.grow_after, config.shrink_after) = (Duration::from_secs(3), SHRINK_AFTER);
        (config.founders, config.limits.ops_max) = (3, 1);
    })
}

/// Makes every member refuse requests for fifteen seconds.
fn overload(table: &mut Table, key: impl Fn(u64) -> String) {
    for _ in 0..15 {
        for number in 0..600 {
            table.ask(1 + number % 3, get(&key(number)));
        }
        table.advance(Duration::from_secs(1));
    }
}

fn size(table: &Table) -> Option<usize> {
    table.members(2).map(|members| members.len())
}

#[test]
fn refused_requests_add_a_member_even_if_the_first_member_never_proposes() {
    for (first, proposer) in [(Join::Auto, 1), (Join::Manual, 2)] {
        let mut table = table(first);
        overload(&mut table, |number| format!("key{number}"));
        assert_eq!(size(&table), Some(4));
        table.advance(Duration::from_secs(40));
        assert_eq!(size(&table), Some(3));
        let decided = table.facts.iter().filter(|(_, fact)| *fact == Fact::LayoutDecided);
        assert!(decided.map(|(node, _)| *node).eq([proposer; 2]));
        assert_eq!((table.count(Fact::SlotHot), table.count(Fact::ResizeReversed)), (0, 4));
    }
}

#[test]
fn a_hot_slot_is_reported_to_every_node_and_adds_no_member() {
    let mut table = table(Join::Auto);
    table.old_builds.insert(3);
    table.advance(Duration::from_secs(5));
    let version = |node: usize| table.nodes[&1].look().status().members[node - 1].version;
    assert_eq!((version(3), version(2)), (Some(OLDEST), Some(VERSION)));
    let notified = |table: &Table| {
        let notices = table.delivered.iter().filter(|(.., message)| matches!(message, Message::Notices(_)));
        notices.map(|(_, to, _)| *to).collect::<std::collections::BTreeSet<u64>>()
    };
    overload(&mut table, |number| format!("{{hot}}{number}"));
    let status = table.nodes[&4].look().status();
    assert!(status.load.busy > 90, "{status:?}");
    assert_eq!((status.hot_slots, status.nodes_wanted, size(&table)), (vec![slot_of(b"hot")], 3, Some(3)));
    assert_eq!(notified(&table), [1, 2, 3, 4].into());

    table.advance(Duration::from_secs(30));
    table.delivered.clear();
    table.advance(Duration::from_secs(5));
    assert!(table.nodes[&4].look().status().hot_slots.is_empty() && notified(&table).is_empty());
}

#[test]
fn a_suspension_does_not_count_as_a_period_of_steady_load() {
    let mut table = table(Join::Auto);
    overload(&mut table, |number| format!("k{number}"));
    table.advance(Duration::from_secs(10));
    assert_eq!(size(&table), Some(4));
    // The cluster is now idle. All nodes are suspended together, so none of them suspects another.
    table.now += SHRINK_AFTER;
    table.advance(Duration::from_secs(10));
    assert_eq!(size(&table), Some(4));
    table.advance(SHRINK_AFTER.saturating_mul(2));
    assert_eq!(size(&table), Some(3));
}

#[test]
fn an_operators_change_pauses_the_policy_even_if_every_node_restarts() {
    let mut table = table(Join::Auto);
    table.step(3, Input::Order(Orders::of(NodeId(4), Order::Join)));
    let ordered = table.now;
    while table.nodes[&3].look().has_orders() {
        table.advance(Duration::from_millis(1));
    }
    for node in [3, 1, 2, 4] {
        let config = table.crash(node);
        table.boot(config).expect("the node restarts");
        table.advance(Duration::from_secs(2));
    }
    // The pause lasts twice as long as `SHRINK_AFTER`, and only then does the wait for a low load begin.
    table.advance((ordered + SHRINK_AFTER.saturating_mul(3)).since(table.now));
    assert_eq!(size(&table), Some(4));
    table.advance(Duration::from_secs(10));
    assert_eq!(size(&table), Some(3));
}

#[test]
fn the_hints_of_a_dead_former_member_do_not_keep_the_cluster_from_shrinking() {
    let mut table = Table::with(6, |config| config.shrink_after = SHRINK_AFTER);
    let key = (0..).map(|number| format!("k{number}")).find(|key| table.replicas(key).0[..2] == [6, 1]);
    table.partition(&[1]);
    table.put(6, &key.expect("a key of nodes 6 and 1"), "value");
    table.advance(Duration::from_secs(5));
    let keeper = (2..=6).find(|node| table.nodes[node].look().status().hints > 0).expect("a keeper");
    table.crash(keeper);
    table.heal();
    table.advance(Duration::from_secs(15));
    table.step(
        1,
        Input::Order(Orders { nodes: [(NodeId(keeper), Order::ForceLeave)].into(), ..Orders::default() }),
    );
    table.advance(SHRINK_AFTER.saturating_mul(5));
    for node in table.nodes.values() {
        assert!(node.look().status().nodes_wanted < 5, "{:?}", node.look().status());
    }
}

#[test]
fn a_spare_that_restarts_at_the_address_of_a_member_does_not_evict_that_member() {
    let mut table = table(Join::Auto);
    let (member, mut spare) = (table.crash(3), table.crash(4));
    // The table identifies a process and its disk by its address.
    let disk = table.disks.remove(&4).expect("a disk");
    table.disks.insert(3, disk);
    spare.address = member.address;
    table.boot(spare).expect("the spare starts");
    table.advance(Duration::from_secs(30));
    assert!(table.nodes[&1].look().knows(NodeId(4)));
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
}

#[test]
fn a_silent_node_is_forgotten_only_after_it_has_left_and_can_introduce_itself_again() {
    let (mut table, wait) =
        (Table::with(3, |config| config.limits.former_millis = 20_000), Duration::from_secs(30));
    let knows = |table: &Table| [1, 3].map(|node| table.nodes[&node].look().knows(NodeId(2)));
    let former = table.crash(2);
    table.advance(wait);
    table.step(
        1,
        Input::Order(Orders { nodes: [(NodeId(2), Order::ForceLeave)].into(), ..Orders::default() }),
    );
    table.advance(Duration::from_secs(15));
    assert_eq!(knows(&table), [true; 2]);
    table.advance(wait);
    assert_eq!((knows(&table), table.count(Fact::NodeForgotten)), ([false; 2], 2));

    // One observer is enough again.
    let peer = table.crash(3);
    table.advance(wait);
    assert_eq!(table.nodes[&1].look().down().collect::<Vec<_>>(), [NodeId(3)]);

    for config in [peer, former] {
        table.boot(config).expect("it restarts");
    }
    table.advance(wait);
    assert_eq!((knows(&table), table.members(2)), ([true; 2], Some(vec![1, 3])));
}

#[test]
fn a_node_that_is_cut_off_from_most_members_forgets_nobody() {
    let mut table = Table::with(4, |config| config.limits.former_millis = 10_000);
    table.step(1, Input::Order(Orders { nodes: [(NodeId(4), Order::Leave)].into(), ..Orders::default() }));
    table.advance(Duration::from_secs(15));
    table.partition(&[3]);
    table.crash(4);
    table.advance(Duration::from_secs(30));
    assert_eq!([1, 3].map(|node| table.nodes[&node].look().knows(NodeId(4))), [false, true]);
}

#[test]
fn a_manual_node_at_the_address_of_a_leaver_does_not_write_off_its_data() {
    let mut table = Table::new(5);
    table.crash(4);
    table.step(1, Input::Order(Orders { nodes: [(NodeId(5), Order::Leave)].into(), ..Orders::default() }));
    table.advance(Duration::from_secs(5));
    let mut newcomer = table.crash(5);
    (newcomer.node, newcomer.join) = (Some(NodeId(6)), Join::Manual);
    table.disks.insert(5, SimDisk::new());
    table.boot(newcomer).expect("it starts");
    table.advance(Duration::from_secs(30));
    let placement = table.nodes[&1].look().placement().expect("the cluster has formed");
    assert_eq!(placement.history().versions(), (2, 1));
}

#[test]
fn hints_postpone_a_shrink_until_they_are_delivered() {
    let mut table = Table::with(6, |config| config.shrink_after = SHRINK_AFTER);
    let key = (0..).map(|number| format!("k{number}")).find(|key| table.replicas(key).0[..2] == [6, 1]);
    table.slow_disks.insert(1);
    table.put(6, &key.expect("a key of nodes 6 and 1"), "value");
    table.advance(SHRINK_AFTER.saturating_mul(2));
    assert_eq!(table.nodes[&2].look().status().nodes_wanted, 6);
    table.slow_disks.clear();
    table.end_syncs(1);
    table.advance(SHRINK_AFTER);
    assert_eq!(table.nodes[&2].look().status().nodes_wanted, 5);
}

#[test]
fn a_spare_with_a_high_capacity_stays_while_its_share_would_fill_a_member() {
    let mut table = Table::with(6, |config| {
        (config.founders, config.shrink_after) = (5, SHRINK_AFTER);
        config.join = Join::Auto;
        if config.node == Some(NodeId(6)) {
            (config.join, config.capacity) = (Join::Spare, 8);
        }
    });
    table.step(1, Input::Order(Orders::of(NodeId(6), Order::Join)));
    for (fill, members) in [(60, 6), (50, 5)] {
        table.fills.insert(1, fill);
        table.advance(SHRINK_AFTER.saturating_mul(4));
        assert_eq!(size(&table), Some(members), "{fill}");
    }
}
