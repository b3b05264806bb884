//! Tests for what `kvnode cluster status` and `kvnode cluster plan` tell an operator.

use std::assert_matches;

use kvsim::base::id::{NodeId, Slot, Zone};
use kvsim::base::limits::SLOTS;
use kvsim::base::time::Duration;
use kvsim::disk::{Disk, FileKind};
use kvsim::member::gossip::Join;
use kvsim::node::cluster::decision::{Decision, DecisionStep};
use kvsim::node::cluster::plan::{Order, Orders};
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::request::Outcome;
use kvsim::node::wire::Sender;
use kvsim::quorum::ballot::{self, Ballot};
use kvsim::quorum::tally::Level;
use kvsim::real::host::cluster::{Ask, answer};
use kvsim::real::host::orders::Change;
use kvsim::real::host::outage::Outage;
use kvsim::real::host::report::{Report, is_cut_off, is_refilling, slots_served};
use kvsim::real::tools::cluster::{Task, is_carried_out, render};
use kvsim::ring::history::History;
use kvsim::ring::layout::{Layout, Member};
use kvsim::sim::world::disk::SimDisk;
use serde_json::Value;

use crate::table::{Table, config, noise};

const A_WHILE: Duration = Duration::from_secs(12);

/// Returns the reply of node 1 as JSON and as text.
fn ask(table: &Table, ask: &Ask, task: &Task) -> (Value, String) {
    let (reply, _) = answer(table.nodes[&1].look(), ask, table.now).expect("the node answers");
    let text = render(task, &reply);
    (reply, text)
}

fn status(table: &Table) -> (Value, String) {
    ask(table, &Ask::Status, &Task::Status)
}

fn plan(table: &Table, order: Order, node: &str) -> (Value, String) {
    ask(table, &Ask::Plan(vec![Change::Member(order, node.into())]), &Task::Plan(String::new()))
}

#[test]
fn a_transfer_shows_its_progress_and_gives_later_plans_a_duration() {
    let mut table = Table::with(2, |config| config.join = Join::Manual);
    table.fill(120, &"v".repeat(10_000));
    table.add(3);
    table.disks.insert(4, SimDisk::new());
    table.boot(Config { capacity: 4, join: Join::Manual, ..config(4, 2) }).expect("a new node starts");
    table.advance(Duration::from_secs(4));
    let (_, text) = plan(&table, Order::Join, "n3");
    assert!(text.contains("duration unknown") && text.contains("16384 slots are short"), "{text}");

    // The transfer stalls halfway, because it needs both old replicas.
    table.cut.insert((2, 3));
    table.step(1, Input::Order(Orders::of(NodeId(3), Order::Join)));
    let (member, text) = (0..10)
        .find_map(|_| {
            table.advance(Duration::from_millis(500));
            let (reply, text) = status(&table);
            reply["members"][2]["seconds_left"].is_u64().then(|| (reply["members"][2].clone(), text))
        })
        .expect("the status estimates the remaining time");
    let (percent, left) = (member["fetched_percent"].as_u64().expect("a number"), &member["seconds_left"]);
    assert!((1..100).contains(&percent), "{text}");
    assert!(text.contains(&format!("fetching data: {percent}%, {left} s left")), "{text}");
    table.heal();
    table.advance(A_WHILE);

    let (reply, text) = plan(&table, Order::Join, "n4");
    let pace = table.nodes[&3].look().status().members[2].standing.pace;
    let seconds = reply["bytes"].as_u64().expect("a number").div_ceil(pace);
    assert!(seconds > 0 && text.contains(&format!("({seconds} s at the previous transfer rate)")), "{text}");
    assert_eq!(reply["slots_short"], 0);
    let slots = |node: usize| reply["nodes"][node - 1]["slots"].as_u64();
    let fullest = (1..=3).max_by_key(|&node| slots(node)).expect("there are members");
    assert!(slots(4) > slots(fullest), "n4 should have the most slots, but not for its capacity: {text}");
    assert!(text.contains(&format!("most loaded node afterwards: n{fullest} ")), "{text}");
}

#[test]
fn a_dead_member_leaves_its_slots_short_of_copies_until_they_have_moved() {
    let mut table = Table::new(4);
    table.crash(4);
    table.advance(A_WHILE);
    table.fill(20, "v");
    let look = table.nodes[&1].look();
    let short: Vec<u16> = (0..SLOTS).filter(|&at| look.replicas_of(Slot(at)).contains(&NodeId(4))).collect();
    let (_, text) = status(&table);
    assert!(text.contains(&format!("{} of 16384 slots are short of copies", short.len())), "{text}");
    assert!(
        look.hints() > 0 && text.contains(&format!("held on this node for n4: {}", look.hints())),
        "{text}"
    );

    let (reply, _) = plan(&table, Order::Leave, "n4");
    let ranges: Vec<[u16; 2]> = serde_json::from_value(reply["slots_short_ranges"].clone()).expect("ranges");
    assert!(ranges.iter().flat_map(|&[first, last]| first..=last).eq(short.iter().copied()));
    assert_eq!(reply["slots_short"], short.len());

    table.slow_disks.extend(1..=3);
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::Leave)));
    table.advance(Duration::from_secs(3));
    let (reply, _) = status(&table);
    assert_eq!((&reply["changing"], &reply["slots_short"]), (&true.into(), &short.len().into()));
    (1..=3).for_each(|node| table.release_syncs(node, Ok(())));
    table.advance(Duration::from_secs(4));
    assert_eq!(status(&table).0["slots_short"], 0);
}

#[test]
fn the_metrics_count_the_slots_that_stand_ins_cannot_serve() {
    let mut table = Table::new(5);
    for dead in 1..=3 {
        table.crash(dead);
        table.advance(A_WHILE);
        let look = table.nodes[&5].look();
        let missing = |slot| look.replicas_of(Slot(slot)).iter().filter(|node| node.0 <= dead).count();
        let [without_majority, unreadable] =
            [2, 3].map(|least| (0..SLOTS).filter(|&slot| missing(slot) >= least).count());
        assert_eq!(Outage::of(look), Outage { unreadable, without_majority, ..Outage::default() });
        assert_eq!((without_majority > 0, unreadable > 0), (dead > 1, dead > 2));
    }
}

#[test]
fn the_metrics_count_on_neither_an_empty_replica_nor_one_behind_a_broken_link() {
    for is_wiped in [true, false] {
        let mut table = Table::new(3);
        table.crash(2);
        if is_wiped {
            let config = table.crash(3);
            table.disks.insert(3, SimDisk::default());
            table.boot(config).expect("an empty disk");
        } else {
            table.cut.insert((1, 3));
        }
        table.advance(Duration::from_secs(30));
        assert_eq!(
            Outage::of(table.nodes[&1].look()),
            Outage { unreadable: 0, without_majority: SLOTS.into(), ..Outage::default() }
        );
    }
}

#[test]
fn the_status_warns_of_a_wrong_clock_until_it_is_corrected() {
    let mut table = Table::new(3);
    for (ahead, warns) in
        [([600, 0, 0], Some("10 min ahead of")), ([0, 600, 600], Some("10 min behind")), ([0, 0, 600], None)]
    {
        table.ahead = (1..).zip(ahead.map(Duration::from_secs)).collect();
        table.advance(Duration::from_secs(60));
        let text = status(&table).1;
        assert_eq!(text.contains(&format!("clock is {}", warns.unwrap_or(""))), warns.is_some(), "{text}");
    }
}

#[test]
fn a_node_does_not_ask_an_older_build_for_the_time() {
    let mut table = Table::new(3);
    table.old_builds.insert(3);
    table.advance(A_WHILE);
    table.delivered.clear();
    table.advance(Duration::from_secs(60));
    let is_asked =
        |node| table.delivered.iter().any(|it| it.1 == node && matches!(it.2, Message::TimeWanted(_)));
    assert_eq!([2, 3].map(is_asked), [true, false]);
}

/// Returns the error with which node 1 refuses a change.
fn refusal(table: &Table, change: Change) -> Option<String> {
    answer(table.nodes[&1].look(), &Ask::Order(vec![change]), table.now).err()
}

#[test]
fn a_change_is_refused_if_it_would_leave_keys_without_a_responsive_majority() {
    let mut table = Table::new(3);
    table.crash(3);
    table.advance(A_WHILE);
    for change in [Change::Member(Order::Leave, "n2".into()), Change::Replicas(2)] {
        let error = refusal(&table, change).expect("the change is refused");
        assert!(error.contains("would become unavailable") && error.ends_with("remove n3"), "{error}");
    }
    assert_eq!(refusal(&table, Change::Member(Order::Leave, "n3".into())), None);
    assert_eq!(refusal(&table, Change::Replicas(4)), None);
}

#[test]
fn a_change_is_refused_if_it_would_make_keys_depend_on_a_full_disk() {
    let mut table = Table::new(3);
    let disk = table.disks.get_mut(&3).expect("a disk");
    disk.set_capacity(Some(disk.used() + 100));
    table.fill(20, &noise(5_000, 1));
    table.advance(A_WHILE);
    for change in [Change::Member(Order::Leave, "n2".into()), Change::Replicas(2)] {
        let error = refusal(&table, change).expect("the change is refused");
        assert!(error.contains("would depend on n3"), "{error}");
    }
    assert_eq!(refusal(&table, Change::Member(Order::Leave, "n3".into())), None);
}

#[test]
fn a_plan_warns_if_a_numeric_default_stops_being_a_majority() {
    let warns = |nodes| {
        let table = Table::with(nodes, |config| config.consistency.w = Level::Count(2));
        let (_, text) = ask(&table, &Ask::Plan(vec![Change::Replicas(5)]), &Task::Plan(String::new()));
        text.contains("w = 2 is no longer a majority")
    };
    assert_eq!([3, 4].map(warns), [false, true]);
}

#[test]
fn a_dead_rack_must_be_removed_in_one_step_if_the_layouts_would_not_suffice() {
    let mut table = Table::zoned(18, 3, |_| {});
    let rack = [3, 6, 9, 12, 15, 18];
    let leaves = rack.map(|node| Change::Member(Order::Leave, format!("n{node}")));
    rack[..5].iter().for_each(|&node| drop(table.crash(node)));
    table.advance(A_WHILE);
    assert_eq!(refusal(&table, leaves[0].clone()), None);
    table.crash(rack[5]);
    table.advance(A_WHILE);
    let error = refusal(&table, leaves[0].clone()).expect("the change is refused");
    assert!(rack.iter().all(|node| error.contains(&format!("--remove n{node}"))), "{error}");
    assert_eq!(answer(table.nodes[&1].look(), &Ask::Order(leaves.into()), table.now).err(), None);
}

#[test]
fn a_restarted_node_is_not_ready_until_it_hears_from_its_peers() {
    let mut table = Table::new(3);
    table.put(1, "k", "v");
    table.partition(&[1]);
    let config = table.crash(1);
    table.boot(config).expect("the node starts");
    assert!(table.nodes[&1].look().is_usable(NodeId(2)));
    assert_eq!(slots_served(table.nodes[&1].look(), NodeId(1)), 0);
    table.heal();
    table.advance(Duration::from_secs(2));
    assert_eq!(slots_served(table.nodes[&1].look(), NodeId(1)), u32::from(SLOTS));
}

#[test]
fn a_node_is_cut_off_only_if_it_can_neither_read_nor_write() {
    for (r, expected) in [(Level::Quorum, true), (Level::One, false)] {
        let mut table = Table::new(3);
        let mut config = table.crash(1);
        config.consistency.r = r;
        table.boot(config).expect("the node starts");
        table.advance(A_WHILE);
        assert!(!is_cut_off(table.nodes[&1].look(), NodeId(1)));
        table.partition(&[1]);
        table.advance(A_WHILE);
        assert_eq!([1, 2].map(|node| is_cut_off(table.nodes[&node].look(), NodeId(node))), [expected, false]);
    }
}

#[test]
fn a_node_that_can_serve_only_strong_keys_is_not_cut_off() {
    let mut table = Table::new(3);
    let mut config = table.crash(1);
    (config.consistency.r, config.consistency.w) = (Level::All, Level::All);
    table.boot(config).expect("the node starts");
    table.partition(&[3]);
    table.advance(A_WHILE);
    let look = table.nodes[&1].look();
    assert!(slots_served(look, NodeId(1)) == 0 && !is_cut_off(look, NodeId(1)));
}

#[test]
fn clients_are_steered_away_from_a_member_that_receives_nothing() {
    let mut table = Table::new(3);
    table.cut.extend([(1, 3), (2, 3)]);
    table.advance(A_WHILE);
    let look = table.nodes[&1].look();
    assert!(look.is_usable(NodeId(3)));
    assert_eq!([2, 3].map(|node| look.responds(NodeId(node), table.now)), [true, false]);
}

#[test]
fn the_members_of_a_new_process_join_together() {
    let mut table = Table::new(3);
    for node in 4..=6 {
        let mut config = config(node, 3);
        config.site.host = Some("new".into());
        table.disks.insert(node, SimDisk::new());
        table.boot(config).expect("the node starts");
        table.advance(Duration::from_millis(1200));
    }
    table.advance(A_WHILE);
    assert_eq!((table.nodes[&1].look().status().layout, table.members(1)), (2, Some((1..=6).collect())));
}

#[test]
fn the_first_zones_take_effect_together_after_a_rolling_restart() {
    let mut table = Table::new(4);
    for node in 1..=4 {
        assert_eq!(table.nodes[&1].look().status().layout, 1);
        assert_eq!(ask(&table, &Ask::Status, &Task::Status).1.contains("first zones"), node > 1);
        let mut config = table.crash(node);
        config.site.zone = crate::table::zone(node, 2);
        table.boot(config).expect("the node starts");
        table.advance(A_WHILE);
    }
    let look = table.nodes[&1].look();
    assert_eq!((look.status().layout, look.changed_members()), (2, vec![]));
}

#[test]
fn of_two_changes_that_were_planned_at_the_same_time_only_one_takes_effect() {
    let mut table = Table::new(5);
    let plans = [(1, "n4"), (2, "n5")].map(|(by, node)| {
        let ask = Ask::Order(vec![Change::Member(Order::Leave, node.into())]);
        let (plan, input) = answer(table.nodes[&by].look(), &ask, table.now).expect("the order is accepted");
        table.step(by, input.expect("an order is an input"));
        plan
    });
    table.advance(A_WHILE);
    assert_eq!(table.members(1).map(|members| members.len()), Some(4));
    assert!(table.nodes.values().all(|node| !node.look().has_orders()));
    let (status, _) = status(&table);
    assert_ne!(is_carried_out(&plans[0], &status), is_carried_out(&plans[1], &status));
}

#[test]
fn a_forced_removal_completes_even_if_the_node_was_not_yet_known_to_be_dead() {
    let mut table = Table::new(4);
    table.crash(4);
    let ask = Ask::Order(vec![Change::Member(Order::ForceLeave, "n4".into())]);
    let (_, input) = answer(table.nodes[&1].look(), &ask, table.now).expect("the order is accepted");
    table.step(1, input.expect("an order is an input"));
    table.advance(A_WHILE.saturating_mul(2));
    assert_eq!(table.members(1), Some(vec![1, 2, 3]));
}

#[test]
fn the_status_suggests_force_if_a_plain_removal_would_be_refused() {
    let mut table = Table::new(5);
    table.crash(4);
    table.crash(5);
    table.advance(A_WHILE);
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::Leave)));
    table.advance(Duration::from_secs(3));
    assert!(refusal(&table, Change::Member(Order::Leave, "n5".into())).is_some());
    let (_, text) = status(&table);
    assert!(text.contains("kvnode cluster remove n5 --force"), "{text}");
    assert_eq!(refusal(&table, Change::Member(Order::ForceLeave, "n5".into())), None);
}

#[test]
fn the_status_tells_how_to_admit_the_successor_of_a_member_in_a_manual_cluster() {
    let mut table = Table::with(3, |config| config.join = Join::Manual);
    let config = table.crash(3);
    table.disks.insert(3, SimDisk::new());
    table.boot(Config { node: Some(NodeId(9)), ..config }).expect("a new node starts");
    table.advance(A_WHILE);
    let (_, text) = status(&table);
    assert!(text.contains("n9 has the address of n3") && text.contains("kvnode cluster add n9"), "{text}");
    table.step(1, Input::Order(Orders::of(NodeId(9), Order::Join)));
    table.advance(A_WHILE);
    assert_eq!(table.members(1), Some(vec![1, 2, 9]));
}

#[test]
fn the_status_explains_why_a_member_with_a_new_disk_does_not_count_towards_a_majority() {
    let mut table = Table::new(3);
    table.crash(3);
    table.crash(2);
    table.add(2);
    table.advance(A_WHILE);
    let (_, text) = status(&table);
    assert!(text.contains("restored their disks: n2.") && text.contains("cluster force n3"), "{text}");
}

#[test]
fn a_wiped_replica_counts_as_a_copy_only_once_it_has_its_data_back() {
    let mut table = Table::new(3);
    table.fill(5, "v");
    table.crash(3);
    table.slow_disks.insert(3);
    table.add(3);
    table.advance(A_WHILE);
    let (reply, text) = status(&table);
    assert!(reply["members"][2]["state"] == "up" && reply["slots_short"] == SLOTS, "{text}");
    table.release_syncs(3, Ok(()));
    table.advance(Duration::from_secs(4));
    assert_eq!(status(&table).0["slots_short"], 0);
}

#[test]
fn a_wiped_node_does_not_count_its_own_disk_during_a_change() {
    let mut table = Table::new(4);
    table.fill(5, "v");
    let config = table.crash(1);
    table.advance(A_WHILE);
    table.step(2, Input::Order(Orders::of(NodeId(4), Order::Leave)));
    table.advance(A_WHILE);
    table.disks.insert(1, SimDisk::new());
    // The node cannot finish without all other replicas.
    table.cut.insert((3, 1));
    table.boot(config).expect("an empty disk");
    table.advance(A_WHILE);
    let [own, other] = [1, 2].map(|node| table.nodes[&node].look().status().slots_short);
    assert!(own > 0 && own == other, "{own}, {other}: {}", status(&table).1);
}

#[test]
fn the_status_names_a_departed_node_whose_data_is_missing() {
    let mut table = Table::new(4);
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::Leave)));
    table.cut.extend((1..=3).map(|node| (node, 4)));
    table.advance(Duration::from_secs(1));
    table.crash(4);
    table.advance(A_WHILE);
    let (_, text) = status(&table);
    assert!(text.contains("waiting for data from n4") && text.contains("remove n4 --force"), "{text}");
    assert!(!text.contains("abort"), "a dead node cannot rejoin: {text}");
}

/// Node 1 learns of a change that replaces all seven replicas. It then votes for a layout with a fifteenth node.
#[test]
fn the_status_explains_a_layout_that_would_give_a_slot_too_many_replicas() {
    let mut table = Table::new(1);
    let first = table.nodes[&1].look().placement().expect("the cluster has formed").layout().clone();
    let next = |layout: &Layout, own: &[Member], others: std::ops::RangeInclusive<u64>| {
        let others = others.map(|node| Member::new(NodeId(node), Zone("z".into()), 1, node));
        layout.next(7, own.iter().cloned().chain(others).collect(), Vec::new()).expect("a valid layout")
    };
    let second = next(&first, &[], 2..=8);
    let third = next(&second, first.members(), 9..=14);
    let fourth = next(&third, first.members(), 10..=15);
    let from = Sender { node: NodeId(9), ..table.nodes[&1].sender() };
    let history = History::from(second).followed_by(third).expect("there is room");
    table.step(1, Input::Peer { from, message: Message::Layouts(Box::new(history)) });
    assert!(!status(&table).1.contains("more than 14 replicas"));

    let (next, ballot) = (fourth.id(), Ballot { round: 1, node: from.node });
    let decision = Decision { next, ballot, step: DecisionStep::Ask(ballot::Ask::Accept(fourth)) };
    table.step(1, Input::Peer { from, message: Message::Decision(Box::new(decision)) });
    let (_, text) = status(&table);
    assert!(text.contains("more than 14 replicas") && !text.contains("cluster abort"), "{text}");
}

#[test]
fn the_status_names_a_member_whose_link_is_broken_in_either_direction() {
    for (cut, is_named) in [((1, 2), true), ((2, 1), true), ((2, 3), false)] {
        let mut table = Table::new(3);
        table.cut.insert(cut);
        table.advance(A_WHILE);
        let (_, text) = status(&table);
        assert_eq!(text.contains("no replies from n2, although"), is_named, "{text}");
        table.heal();
        table.advance(Duration::from_secs(2));
        assert!(!status(&table).1.contains("no replies"));
    }
}

#[test]
fn an_abort_that_would_abandon_a_majority_of_the_new_replicas_must_be_forced() {
    let mut table = Table::with(3, |config| config.join = Join::Manual);
    [4, 5].into_iter().for_each(|node| table.add(node));
    table.advance(Duration::from_secs(4));
    table.partition(&[4, 5]);
    let nodes = [4, 5].map(|node| (NodeId(node), Order::Join)).into();
    table.step(1, Input::Order(Orders { nodes, ..Orders::default() }));
    table.advance(A_WHILE);
    let abort =
        |is_forced| answer(table.nodes[&1].look(), &Ask::Order(vec![Change::Abort { is_forced }]), table.now);
    assert!(abort(false).is_err_and(|error| error.contains("n4 n5 may have acknowledged writes")));
    assert!(abort(true).is_ok());
}

#[test]
fn the_status_names_a_member_whose_disk_hangs_or_cannot_store_a_layout() {
    let mut table = Table::new(3);
    table.fill(20, "v");
    let marked = |table: &Table, flag: &str| -> Vec<u64> {
        let (reply, _) = status(table);
        (1..=4).filter(|&node| reply["members"][node as usize - 1][flag] == true).collect()
    };
    assert_eq!(marked(&table, "stores_late"), [0; 0]);

    table.slow_disks.insert(2);
    table.fill(20, "w");
    table.advance(A_WHILE);
    let (_, text) = status(&table);
    assert_eq!(marked(&table, "stores_late"), [2], "{text}");
    assert!(text.contains("not stored in time by n2:"), "{text}");
    table.release_syncs(2, Ok(()));

    table.disks.get_mut(&3).expect("a disk").set_capacity(Some(0));
    table.add(4);
    table.advance(A_WHILE);
    let (_, text) = status(&table);
    assert_eq!(marked(&table, "lacks_layout"), [3], "{text}");
    assert!(text.contains("stored the new layout: n3."), "{text}");

    table.disks.get_mut(&3).expect("a disk").set_capacity(None);
    table.advance(A_WHILE);
    table.fill(20, "x");
    let (_, text) = status(&table);
    assert_eq!((marked(&table, "stores_late"), marked(&table, "lacks_layout")), (vec![], vec![]), "{text}");
}

#[test]
fn the_status_names_a_removed_node_that_still_keeps_hints() {
    let mut table = Table::with(5, |config| config.join = Join::Manual);
    let absent = table.crash(2);
    table.advance(A_WHILE);
    table.fill(40, "v");
    table.step(1, Input::Order(Orders::of(NodeId(5), Order::Leave)));
    table.advance(A_WHILE);
    let (_, text) = status(&table);
    assert!(text.contains("former members hold writes for other nodes: n5;"), "{text}");
    table.boot(absent).expect("the node restarts");
    table.advance(A_WHILE);
    let (_, text) = status(&table);
    assert!(!text.contains("former members"), "{text}");
}

#[test]
fn a_node_whose_rebuild_keeps_failing_is_not_counted_as_a_copy() {
    let mut table = Table::with(3, |config| config.storage.reserve_bytes = 4096);
    let mut copy = table.disks[&2].clone();
    table.fill(40, &noise(10_000, 1));
    table.advance(A_WHILE);
    copy.set_capacity(Some(copy.used() + 100_000));
    let config = table.crash(2);
    table.disks.insert(2, copy);
    table.boot(config).expect("it starts");
    table.advance(A_WHILE.saturating_mul(4));
    assert!(table.count(Fact::RebuildRestarted) > 1);
    let (reply, text) = status(&table);
    assert!(reply["slots_short"] == SLOTS && text.contains("missing or damaged on n2"), "{text}");
    assert_eq!(reply["layout"], 1, "no layout should list the new disk before it is complete");
}

#[test]
fn the_status_warns_while_a_stand_in_has_no_room_for_hints() {
    let mut table = Table::with(5, |config| config.limits.hints_bytes_max = 2500);
    let (replicas, others) = table.replicas("key");
    let warns = |table: &Table| {
        let (reply, _) =
            answer(table.nodes[&others[0]].look(), &Ask::Status, table.now).expect("the node answers");
        render(&Task::Status, &reply).contains("no room to hold more writes")
    };
    table.partition(&replicas[1..]);
    table.advance(Duration::from_secs(8));
    for number in 0..3 {
        assert!(!warns(&table));
        table.put(replicas[0], &format!("{{key}}{number}"), &"v".repeat(1000));
    }
    assert!(warns(&table));
    table.heal();
    table.advance(A_WHILE);
    assert!(!warns(&table));
}

/// Restarts node 3 on an empty disk, and stops node 2 once node 3 has its data back.
fn wipe_one_and_stop_another(table: &mut Table) {
    let config = table.crash(3);
    table.disks.insert(3, SimDisk::new());
    table.boot(config).expect("an empty disk");
    table.advance(A_WHILE);
    assert!(table.nodes[&3].look().is_complete());
    assert_eq!(Outage::of(table.nodes[&1].look()), Outage::default());
    table.crash(2);
    table.advance(A_WHILE);
}

#[test]
fn a_replica_without_a_vote_does_not_count_towards_the_majority_for_strong_keys() {
    let mut table = Table::with(3, |config| config.join = Join::Manual);
    wipe_one_and_stop_another(&mut table);
    for node in [1, 3] {
        assert_eq!(
            Outage::of(table.nodes[&node].look()),
            Outage { unreadable: 0, without_majority: SLOTS.into(), ..Outage::default() }
        );
    }
    let (_, text) = status(&table);
    assert!(text.contains("strong keys fail in 16384 of") && text.contains("n3 cannot vote"), "{text}");
    assert!(!matches!(table.put(1, "strong:k", "v"), Some(Outcome::Written { .. })));
}

#[test]
fn a_member_regains_its_vote_while_a_shared_host_is_held_back() {
    let mut table = Table::new(3);
    for node in [1, 2] {
        let mut config = table.crash(node);
        config.site.host = Some("box".into());
        table.boot(config).expect("the node starts");
    }
    table.advance(A_WHILE);
    wipe_one_and_stop_another(&mut table);
    let (reply, text) = status(&table);
    assert!(reply["replicas_now"] == 3 && !text.contains("cannot vote"), "{text}");
    assert_matches!(table.put(1, "strong:k", "v"), Some(Outcome::Written { .. }));
}

#[test]
fn a_removal_is_refused_if_too_few_replicas_would_remain_for_the_defaults() {
    let cluster = |w| Table::with(3, |config| config.consistency.w = Level::Count(w));
    let remove = |table: &Table, order| refusal(table, Change::Member(order, "n3".into()));
    assert_eq!(remove(&cluster(2), Order::Leave), None);
    let mut table = cluster(3);
    let error = remove(&table, Order::Leave).expect("the change is refused");
    assert!(error.contains("w = 3") && error.contains("too few hosts"), "{error}");
    assert_eq!(remove(&table, Order::ForceLeave), None);
    table.crash(3);
    table.advance(A_WHILE);
    assert_eq!(remove(&table, Order::Leave), None);
}

#[test]
fn the_metrics_count_the_slots_whose_majority_needs_a_damaged_replica() {
    let mut table = Table::new(3);
    table.fill(5, "v");
    for (node, majority_damaged) in [(2, 0), (3, SLOTS.into())] {
        let config = table.crash(node);
        table.boot(config).expect("recovery writes a table");
        let config = table.crash(node);
        let disk = table.disks.get_mut(&node).expect("a disk");
        for file in disk.list().expect("the disk works").into_iter().filter(|it| it.kind == FileKind::Table) {
            // The wrong length reveals the damage at startup, and the read errors defer its repair.
            let last = disk.len(file).expect("the file exists") - 1;
            disk.append(file, b"more").expect("the disk works");
            disk.fail_reads(file, last, None);
        }
        table.boot(config).expect("a node starts despite unreadable tables");
        table.advance(Duration::from_secs(5));
        assert_eq!(Outage::of(table.nodes[&1].look()), Outage { majority_damaged, ..Outage::default() });
    }
}

#[test]
fn the_status_and_a_plan_show_what_a_full_disk_prevents() {
    let mut table = Table::new(4);
    assert!(!plan(&table, Order::Leave, "n4").1.contains("free disk space"));
    table.disks.get_mut(&3).expect("a disk").set_capacity(Some(0));
    table.fill(20, "v");
    table.advance(A_WHILE);
    assert!(plan(&table, Order::Leave, "n4").1.contains("free disk space on n3"));
    assert!(!plan(&table, Order::Leave, "n3").1.contains("free disk space"));
    assert_eq!(Outage::of(table.nodes[&1].look()), Outage::default());
    table.crash(2);
    table.advance(A_WHILE);
    let look = table.nodes[&1].look();
    let has_both =
        |&slot: &u16| [2, 3].iter().all(|&node| look.replicas_of(Slot(slot)).contains(&NodeId(node)));
    let (slots, text) = ((0..SLOTS).filter(has_both).count(), status(&table).1);
    assert!(text.contains(&format!("strong writes fail in {slots} of")), "{text}");
}

#[test]
fn removing_a_dead_leaver_again_names_the_way_out() {
    let mut table = Table::new(4);
    table.fill(20, "v");
    table.cut.insert((4, 2));
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::Leave)));
    table.advance(Duration::from_secs(2));
    table.crash(4);
    let again = Ask::Order(vec![Change::Member(Order::Leave, "n4".into())]);
    let error = answer(table.nodes[&1].look(), &again, table.now).expect_err("n4 has been removed already");
    assert!(error.contains("already leaving") && error.contains("--force"), "{error}");
}

fn is_ready(table: &Table, node: u64) -> bool {
    let (look, status) = (table.nodes[&node].look(), table.nodes[&node].look().status());
    slots_served(look, status.node) > 0 && !is_refilling(look, &status)
}

/// The two nodes can stand in for any replica, but a read fails if it finds neither a replica nor a hint.
#[test]
fn a_small_minority_is_not_ready() {
    let mut table = Table::new(12);
    table.partition(&[1, 2]);
    table.advance(Duration::from_secs(60));
    let report = |node| {
        Report::new(table.nodes[&node].look(), &Default::default(), Duration::ZERO, Default::default())
    };
    assert_eq!(report(1).slots_served, u32::from(SLOTS));
    assert!(!report(1).is_ready() && report(3).is_ready());
}

#[test]
fn a_wiped_node_is_not_ready_until_it_has_its_data() {
    for (id, join) in [(3, Join::Auto), (9, Join::Auto), (9, Join::Manual)] {
        let mut table = Table::with(3, |config| config.join = join);
        let keys = table.fill(5, "v");
        let config = table.crash(3);
        table.disks.insert(3, SimDisk::new());
        // The node cannot finish without both other replicas.
        table.cut.insert((2, 3));
        table.boot(Config { node: Some(NodeId(id)), ..config }).expect("a new node starts");
        for _ in 0..30 {
            table.advance(Duration::from_millis(500));
            assert!(is_ready(&table, 1) && !is_ready(&table, 3), "n{id}, {join:?}: {}", status(&table).1);
        }
        table.heal();
        table.step(1, Input::Order(Orders::of(NodeId(id), Order::Join)));
        table.advance(A_WHILE);
        assert!(is_ready(&table, 3) && keys.iter().all(|key| !table.peek(3, key).is_empty()));
    }
}

#[test]
fn nodes_stay_ready_while_they_fetch_for_a_join_or_a_removal() {
    let mut table = Table::new(4);
    table.fill(20, "v");
    table.slow_disks.insert(5);
    table.add(5);
    table.advance(A_WHILE);
    assert!(status(&table).0["changing"] == true && (1..=5).all(|node| is_ready(&table, node)));
    table.crash(4);
    table.advance(A_WHILE);
    table.slow_disks.extend(1..=3);
    table.step(1, Input::Order(Orders::of(NodeId(4), Order::Leave)));
    table.advance(Duration::from_secs(3));
    assert!((1..=3).all(|node| is_ready(&table, node)));
}

#[test]
fn a_wiped_node_does_not_turn_clients_away_if_no_other_member_can_take_them() {
    let mut table = Table::new(3);
    table.crash(3);
    table.cut.insert((2, 3));
    table.add(3);
    table.advance(A_WHILE);
    table.crash(1);
    table.advance(A_WHILE);
    let look = table.nodes[&3].look();
    assert!(look.status().rebuilding && !is_refilling(look, &look.status()));
}

#[test]
fn a_member_without_space_leaves_its_slots_short_of_copies() {
    let mut table = Table::new(4);
    let disk = table.disks.get_mut(&4).expect("a disk");
    disk.set_capacity(Some(disk.used() + 100));
    table.fill(20, &noise(5_000, 1));
    table.advance(A_WHILE);
    let (reply, text) = status(&table);
    assert_eq!(reply["slots_short"], reply["members"][3]["slots"]);
    assert!(text.contains("delete keys, free up space"), "{text}");
    table.disks.get_mut(&4).expect("a disk").set_capacity(None);
    table.advance(A_WHILE);
    assert_eq!(status(&table).0["slots_short"], 0);
}

#[test]
fn a_wiped_member_that_has_no_layout_does_not_count_as_a_copy() {
    let mut table = Table::new(3);
    let config = table.crash(3);
    table.disks.insert(3, SimDisk::new());
    // Node 3 needs one exchange of gossip to learn its generation, and another to announce it.
    table.boot(config).expect("the node starts");
    for _ in 0..5 {
        table.now += Duration::from_secs(1);
        (1..=3).for_each(|node| table.step(node, Input::Wake));
        table.deliver_except(|message| matches!(message, Message::Layouts(_)));
    }
    let reply = status(&table).0;
    assert!(table.nodes[&3].look().placement().is_none() && reply["members"][2]["state"] == "up", "{reply}");
    assert_eq!(reply["slots_short"], SLOTS);
    table.advance(A_WHILE);
    assert_eq!(status(&table).0["slots_short"], 0);
}

#[test]
fn a_plan_warns_of_a_lost_zone_and_of_a_replica_that_is_down() {
    let table = Table::zoned(5, 3, |_| {});
    let warns = |node| plan(&table, Order::Leave, node).1.contains("16384 slots will span fewer zones");
    assert_eq!(["n1", "n2", "n3", "n4", "n5"].into_iter().filter(|node| warns(node)).count(), 1);
    let mut table = Table::zoned(6, 4, |config| config.n = 4);
    table.crash(4);
    table.advance(A_WHILE);
    let (reply, text) = ask(&table, &Ask::Plan(vec![Change::Replicas(3)]), &Task::Plan(String::new()));
    assert!(text.contains("cannot finish without n4") && !text.contains("fewer zones"), "{text}");
    assert_eq!(reply["slots_short"], reply["nodes"][3]["slots"]);
}
