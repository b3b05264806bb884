//! Tests in which two processes have the same node identity.

use kvsim::base::time::Duration;
use kvsim::node::config::Config;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::Message;
use kvsim::node::outbox::Halt;
use kvsim::node::request::{Outcome, Rejection};
use kvsim::sim::world::disk::SimDisk;

use crate::table::{self, Table};

const LONG: Duration = Duration::from_secs(20);
const NEVER: Duration = Duration::from_secs(100_000);

/// Starts a second process with node 3's identity, at address `n4`.
fn start_duplicate(table: &mut Table, disk: SimDisk) {
    table.disks.insert(4, disk);
    let address = table::config(4, 1).address;
    let config = Config { address, exchange_every: NEVER, ..table::config(3, 3) };
    table.boot(config).expect("the disk is intact");
}

/// Returns a cluster and a copy of node 3's disk that lacks the last write.
fn with_a_copy() -> (Table, SimDisk) {
    let mut table = Table::with(3, |config| config.exchange_every = NEVER);
    table.put(3, "key", "old");
    let copy = table.disks[&3].clone();
    table.put(3, "key", "new");
    (table, copy)
}

fn address_of_node_3(table: &Table) -> String {
    table.nodes[&1].look().status().members[2].address.to_string()
}

/// A supervisor restarts the duplicate, so its generation soon exceeds the original's.
#[test]
fn a_duplicate_halts_on_every_startup_and_does_not_disrupt_the_original() {
    for is_copy in [true, false] {
        let (mut table, copy) = with_a_copy();
        let (mut disk, original) = (if is_copy { copy } else { SimDisk::new() }, table.nodes[&3].sender());
        for _ in 0..3 {
            start_duplicate(&mut table, disk);
            assert_eq!(table.put(4, "key", "lost"), Some(Outcome::Rejected(Rejection::Forming)));
            table.advance(LONG);
            assert_eq!(std::mem::take(&mut table.halts), [(4, Halt::Duplicate)].into());
            assert_eq!((table.nodes[&3].sender(), address_of_node_3(&table)), (original, "n3".into()));
            table.crash(4);
            disk = table.disks[&4].clone();
        }
        assert!(table.facts.contains(&(3, Fact::DuplicateMet)));
        assert_eq!(table.get(3, "key").0, ["new"]);

        // The operator stops the original and keeps the duplicate. By now, the duplicate knows that its disk is missing
        // writes.
        table.crash(3);
        start_duplicate(&mut table, disk);
        table.advance(LONG);
        assert_eq!(table.peek(4, "key"), table.peek(1, "key"));
    }
}

#[test]
fn a_node_can_move_to_another_address_with_or_without_its_disk() {
    for has_disk in [true, false] {
        let (mut table, _) = with_a_copy();
        table.crash(3);
        let disk = if has_disk { table.disks[&3].clone() } else { SimDisk::new() };
        start_duplicate(&mut table, disk);
        table.advance(LONG);
        assert_eq!((table.halts.len(), address_of_node_3(&table)), (0, "n4".into()));
        assert_eq!(table.peek(4, "key"), table.peek(1, "key"));
        assert_eq!(table.count(Fact::GenerationRaised), usize::from(!has_disk));

        let config = table.crash(4);
        table.boot(config).expect("the disk is intact");
        assert_eq!(table.nodes[&4].look().duplicates().asking(), None, "the node forgot its new address");
    }
}

/// The cluster has been using the copy for some time, so the copy takes precedence, even though it is missing some of
/// the original's writes.
#[test]
fn a_partitioned_original_halts_and_its_copy_fetches_the_missing_writes() {
    let (mut table, _) = with_a_copy();
    table.advance(LONG);
    // The original is cut off before it can report the last write, so its peers cannot tell that the copy is old.
    let copy = table.disks[&3].clone();
    table.put(3, "key", "newer");
    start_duplicate(&mut table, copy);
    table.partition(&[3]);
    table.advance(Duration::from_secs(10));
    assert_eq!(address_of_node_3(&table), "n4");
    assert_ne!(table.peek(4, "key"), table.peek(1, "key"));
    table.heal();
    table.advance(LONG);
    assert_eq!(table.halts, [(3, Halt::Duplicate)].into());
    assert_eq!(table.peek(4, "key"), table.peek(1, "key"));
}

#[test]
fn a_duplicate_halts_if_the_original_is_its_only_seed() {
    let (mut table, _) = with_a_copy();
    let [own, seed] = [4, 3].map(|node| table::config(node, 1).address);
    table.disks.insert(4, SimDisk::new());
    table.boot(Config { address: own, seeds: vec![seed], ..table::config(3, 3) }).expect("a new node starts");
    table.advance(LONG);
    assert_eq!(table.halts, [(4, Halt::Duplicate)].into());
}

/// No probe can find a second process with the same address, but the peers keep reporting its generations.
#[test]
fn a_node_halts_if_it_is_outdated_again_and_again() {
    let mut table = Table::new(3);
    let (from, mut gossip) = loop {
        table.now += Duration::from_millis(100);
        table.step(1, Input::Wake);
        if let Some((.., from, Message::Gossip(gossip) | Message::Attested(gossip, _))) =
            table.wire.pop_front()
        {
            break (from, gossip);
        }
    };
    gossip.others.retain(|news| news.card.node.0 == 3);
    let reports = (1..100).find(|_| {
        gossip.others[0].card.generation.count = table.nodes[&3].sender().generation.count + 1;
        table.step(3, Input::Peer { from, message: Message::Gossip(gossip.clone()) });
        !table.halts.is_empty()
    });
    assert!(reports > Some(1));
    assert_eq!(table.halts, [(3, Halt::Superseded)].into());
}
