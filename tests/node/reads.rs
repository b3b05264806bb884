//! Tests for read guarantees: a read never returns anything that a later read could miss, or anything older than what
//! its client has already seen.

use std::assert_matches;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::ClusterId;
use kvsim::base::time::Duration;
use kvsim::causal::clock::Clock;
use kvsim::causal::context;
use kvsim::node::fact::Fact;
use kvsim::node::input::Input;
use kvsim::node::message::{Held, Message};
use kvsim::node::request::{Command, Options, Outcome, Rejection, Request};
use kvsim::node::wire;
use kvsim::quorum::tally::Level;
use proptest::prelude::*;

use crate::table::{CLUSTER, Table, at, get, put, strict};

fn get_with(key: &str, token: &Bytes) -> Request {
    Request { command: Command::Get { context: Some(token.clone()) }, ..get(key) }
}

fn values(outcome: Option<&Outcome>) -> Option<Vec<&[u8]>> {
    match outcome {
        Some(Outcome::Found { values, .. }) => Some(values.iter().map(|found| &found.value[..]).collect()),
        _ => None,
    }
}

/// Returns a cluster and a key's replicas. All replicas have stored "old". Only the first replica has since stored
/// "new", because it was cut off from the others when it coordinated that write.
fn with_a_failed_write() -> (Table, Vec<u64>) {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    table.put(replicas[0], "key", "old");
    table.partition(&replicas[..1]);
    let one = strict(at(put("key", "new"), Level::One));
    assert_matches!(table.request(replicas[0], one), Some(Outcome::Written { acks: 1, .. }));
    table.heal();
    (table, replicas)
}

/// The coordinator sends a strict read only to replicas. Responses from other nodes do not count, however many there
/// are.
#[test]
fn a_read_ignores_responses_from_nodes_that_are_not_replicas() {
    let mut table = Table::new(12);
    let (replicas, others) = table.replicas("key");
    table.put(replicas[0], "key", "value");
    let foreign = table.peek(replicas[0], "key");
    table.partition(&replicas[1..]);
    let tag = table.ask(replicas[0], strict(get("key")));
    table.deliver();
    // The coordinator has a local copy but cannot reach the other replicas.
    let op = table.open_read(replicas[0]);
    for &other in &others {
        for held in [Held::Digest(None), Held::Siblings(std::sync::Arc::new(foreign.clone())), Held::Refused]
        {
            let from = table.nodes[&other].sender();
            table.step(replicas[0], Input::Peer { from, message: Message::Fetched { op, held } });
        }
    }
    assert!(!table.replies.contains_key(&tag), "one of three replicas should not form a quorum");
    table.heal();
    table.advance(Duration::from_millis(100));
    assert_eq!(values(table.replies.get(&tag)), Some(vec![&b"value"[..]]), "the request should be resent");
}

/// Only one replica has "new". If the read returned this value immediately, a crash of that replica could roll the
/// result back: the next quorum read would reach only the other two replicas and return "old".
#[test]
fn a_quorum_read_never_returns_data_that_a_later_read_could_miss() {
    let (mut table, replicas) = with_a_failed_write();
    table.partition(&replicas[2..]);
    table.slow_disks.insert(replicas[1]);
    let tag = table.ask(replicas[0], get("key"));
    table.deliver();
    assert!(!table.replies.contains_key(&tag), "the read should wait until the value is durable on a quorum");
    table.release_syncs(replicas[1], Ok(()));
    assert_eq!(values(table.replies.get(&tag)), Some(vec![&b"new"[..]]));
    table.heal();
    table.partition(&replicas[..1]);
    assert_eq!(table.get(replicas[2], "key").0, ["new"]);
}

/// The coordinating replica has only the value "old", while another replica has "new".
#[test]
fn a_stale_coordinator_persists_the_newer_value_before_replying() {
    let (mut table, replicas) = with_a_failed_write();
    table.partition(&replicas[2..]);
    table.slow_disks.insert(replicas[1]);
    let tag = table.ask(replicas[1], get("key"));
    table.deliver();
    assert!(!table.replies.contains_key(&tag));
    table.release_syncs(replicas[1], Ok(()));
    assert_eq!(values(table.replies.get(&tag)), Some(vec![&b"new"[..]]));
}

#[test]
fn a_read_is_rejected_when_its_value_does_not_become_durable_in_time() {
    let (mut table, replicas) = with_a_failed_write();
    table.partition(&replicas[2..]);
    table.slow_disks.insert(replicas[1]);
    let tag = table.ask(replicas[0], get("key"));
    table.advance(Duration::from_secs(3));
    let Outcome::Rejected(Rejection::Timeout { answers: 1, needed: 2, .. }) = table.replies[&tag] else {
        panic!("{:?}", table.replies[&tag])
    };
}

/// A client must not see a value that is only in memory and could still be lost in a crash.
#[test]
fn a_replica_returns_only_durable_data() {
    let mut table = Table::new(3);
    table.slow_disks.extend([1, 2, 3]);
    table.ask(1, put("key", "value"));
    table.deliver();
    let tags: Vec<u64> = (1..=3).map(|node| table.ask(node, at(get("key"), Level::One))).collect();
    table.deliver();
    assert!(tags.iter().all(|tag| !table.replies.contains_key(tag)), "reads should wait for a sync");
    let other = table.request(1, get("other"));
    assert!(other.is_some(), "a read of a different key must not wait for the sync");
    table.release_syncs(2, Ok(()));
    assert!(tags.iter().all(|tag| values(table.replies.get(tag)) == Some(vec![&b"value"[..]])));
}

#[test]
fn a_replica_that_responds_late_is_still_repaired() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    table.slow_disks.insert(replicas[2]);
    table.put(replicas[0], "key", "old");
    table.partition(&replicas[2..]);
    table.request(replicas[0], strict(put("key", "new")));
    table.heal();
    assert_eq!(table.get(replicas[0], "key").0, ["new"], "two replicas should be enough for the read");
    assert_eq!(table.peek(replicas[2], "key").versions()[0].value, Some(Bytes::from("old")));
    assert_eq!(table.count(Fact::ReadRepaired), 0);
    table.release_syncs(replicas[2], Ok(()));
    assert_eq!(table.peek(replicas[2], "key"), table.peek(replicas[0], "key"));
    assert_eq!(table.count(Fact::ReadRepaired), 1);
}

#[test]
fn a_read_never_returns_data_older_than_its_context() {
    let (mut table, replicas) = with_a_failed_write();
    table.partition(&replicas[..1]);
    let one = table.request(replicas[0], at(get("key"), Level::One));
    let Some(Outcome::Found { context: seen, .. }) = one else { panic!("{one:?}") };
    // The client has seen "new" and now contacts a node that cannot reach the only replica with this value.
    let request = at(get_with("key", &seen), Level::One);
    let tag = table.ask(replicas[1], request.clone());
    table.advance(Duration::from_secs(3));
    assert_eq!(table.replies[&tag], Outcome::Rejected(Rejection::Behind));
    assert_eq!(
        values(table.request(replicas[1], at(get("key"), Level::One)).as_ref()),
        Some(vec![&b"old"[..]])
    );
    // Once that replica is reachable, the read waits for it, even though a single response would satisfy R.
    table.heal();
    assert_eq!(values(table.request(replicas[1], strict(request)).as_ref()), Some(vec![&b"new"[..]]));
}

/// Only one replica has the value that the client has seen. The coordinator considers that replica silent, but the
/// replica is now reachable again and responds immediately.
#[test]
fn a_read_waits_for_a_silent_replica_if_no_other_can_satisfy_its_context() {
    let (mut table, replicas) = with_a_failed_write();
    table.partition(&replicas[..1]);
    let one = table.request(replicas[0], at(get("key"), Level::One));
    let Some(Outcome::Found { context: seen, .. }) = one else { panic!("{one:?}") };
    let request = at(get_with("key", &seen), Level::One);
    table.ask(replicas[1], request.clone());
    table.advance(Duration::from_secs(3));
    table.heal();
    assert_eq!(values(table.request(replicas[1], request).as_ref()), Some(vec![&b"new"[..]]));
}

#[test]
fn a_floor_that_no_replica_has_needs_all_replicas_and_a_known_series() {
    let mut table = Table::new(3);
    let (cluster, series) = (ClusterId::of_name(CLUSTER), table.nodes[&1].look().series());
    let read = |table: &mut Table, floor| {
        let tag =
            table.ask(1, strict(get_with("key", &context::seal(cluster, b"key", &Clock::of_floor(floor)))));
        table.advance(Duration::from_secs(3));
        table.replies[&tag].clone()
    };
    let Outcome::Found { context: seen, .. } = read(&mut table, series) else {
        panic!("the read should succeed")
    };
    assert_eq!(context::open(cluster, b"key", &seen), Ok(Clock::of_floor(series)));
    assert_eq!(read(&mut table, series + 1), Outcome::Rejected(Rejection::Behind));
    table.partition(&[3]);
    assert_eq!(read(&mut table, series), Outcome::Rejected(Rejection::Behind));
}

#[test]
fn a_read_that_no_replica_can_satisfy_is_rejected_immediately() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    table.slow_disks.extend(&replicas);
    let options = Options { dw: Some("0".parse().expect("a level")), ..Options::default() };
    let lost = table.request(replicas[0], Request { options, ..put("key", "lost") });
    let Some(Outcome::Written { context, .. }) = lost else { panic!("{lost:?}") };
    for &node in &replicas {
        let config = table.crash(node);
        table.slow_disks.remove(&node);
        table.boot(config).expect("it restarts");
    }
    table.advance(Duration::from_secs(2));
    let outcome = table.request(replicas[0], get_with("key", &context));
    assert_eq!(outcome, Some(Outcome::Rejected(Rejection::Behind)));
    assert_eq!(
        table.request(replicas[0], get_with("other", &context)),
        Some(Outcome::Rejected(Rejection::Context))
    );
}

/// Returns the total size, in bytes, of all frames sent for reads.
fn bytes_read(table: &Table) -> usize {
    let sender = table.nodes[&1].sender();
    let reads = table
        .delivered
        .iter()
        .filter(|(_, _, message)| matches!(message, Message::Fetch { .. } | Message::Fetched { .. }));
    reads.fold(0, |sum, (_, _, message)| {
        let mut frame = Vec::new();
        wire::encode(ClusterId::of_name(CLUSTER), sender, message, &mut frame);
        sum + frame.len()
    })
}

/// With a 1 KiB value and N = 3, a read's frames total about 280 bytes if a replica coordinates the read, and 1.4 KiB
/// if another node does. Even for a one-byte value, a fingerprint is shorter than the full copy.
#[test]
fn replicas_that_agree_with_the_coordinator_send_no_values() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    let mut cost = |node, value: &str| {
        table.put(replicas[0], "key", value);
        table.delivered.clear();
        assert_eq!(table.get(node, "key").0, [value]);
        bytes_read(&table)
    };
    let value = "v".repeat(1024);
    let (near, far) = (cost(replicas[1], &value), cost(others[0], &value));
    assert!(near < 290 && (1024..1500).contains(&far), "{near} {far}");
    let (near, far) = (cost(replicas[1], "v"), cost(others[0], "v"));
    assert!(near < far, "{near} {far}");
}

#[test]
fn a_replica_sends_its_full_copy_after_a_fingerprint_mismatch() {
    let mut table = Table::new(3);
    let (replicas, _) = table.replicas("key");
    let (old, new) = ("o".repeat(1000), "n".repeat(1000));
    table.put(replicas[0], "key", &old);
    table.partition(&replicas[..1]);
    table.request(replicas[0], strict(at(put("key", &new), Level::One)));
    table.heal();
    table.delivered.clear();
    assert_eq!(table.get(replicas[0], "key").0, [new]);
    let told = |held: fn(&Held) -> bool| {
        let messages = table.delivered.iter().filter_map(|(_, _, message)| match message {
            Message::Fetched { held, .. } => Some(held),
            _ => None,
        });
        messages.filter(|&answer| held(answer)).count()
    };
    assert_eq!(told(|held| matches!(held, Held::Digest(_))), 2);
    assert_eq!(told(|held| matches!(held, Held::Siblings(_))), 2);
}

/// A read requests a full copy from one replica and fingerprints from the others. If the full copy does not arrive, the
/// fingerprints are useless, so the coordinator must request a full copy from another replica.
#[test]
fn a_read_queries_another_replica_when_the_first_is_slow() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    let value = "v".repeat(1000);
    table.put(replicas[0], "key", &value);
    let asked = |table: &Table| {
        let whole = |message: &Message| matches!(message, Message::Fetch { digest: false, .. });
        table.delivered.iter().filter(|sent| whole(&sent.2)).map(|sent| sent.1).collect::<Vec<u64>>()
    };
    table.delivered.clear();
    table.get(others[0], "key");
    let first = asked(&table);
    assert_eq!((first.len(), table.count(Fact::ReadSpeculated)), (1, 0));
    table.cut.insert((first[0], others[0]));
    table.delivered.clear();
    let tag = table.ask(others[0], get("key"));
    table.deliver();
    assert!(!table.replies.contains_key(&tag), "fingerprints alone should not complete a read");
    table.advance(Duration::from_millis(60));
    assert_eq!(values(table.replies.get(&tag)), Some(vec![value.as_bytes()]));
    assert_eq!((asked(&table).len(), table.count(Fact::ReadSpeculated)), (2, 1));
    assert_ne!(asked(&table)[1], first[0]);
}

/// After about a hundred immediate responses, a coordinator waits only briefly before also requesting a full copy from
/// the next replica.
#[test]
fn past_response_times_determine_how_long_a_read_waits() {
    let mut table = Table::new(5);
    let (_, others) = table.replicas("key");
    table.put(others[0], "key", &"v".repeat(1000));
    (0..40).for_each(|_| drop(table.get(others[0], "key")));
    let (replicas, _) = table.replicas("key");
    table.cut.extend(replicas.iter().map(|&node| (node, others[0])));
    table.delivered.clear();
    table.ask(others[0], get("key"));
    table.advance(Duration::from_millis(1));
    assert_eq!(table.count(Fact::ReadSpeculated), 2, "both other replicas should be queried");
}

/// For a small value, a fingerprint saves too few bytes to justify waiting for a particular replica.
#[test]
fn all_replicas_send_small_values_in_full() {
    let mut table = Table::new(5);
    let (replicas, others) = table.replicas("key");
    table.put(replicas[0], "key", "small");
    table.cut.extend(replicas[..1].iter().map(|&node| (node, others[0])));
    assert_eq!(table.get(others[0], "key").0, ["small"], "the read should not need the first replica");
    assert_eq!(table.count(Fact::ReadSpeculated), 0);
}

/// A write, a read, a crash and another read. Each tuple names the node that receives the request and the node that is
/// cut off at the time (0 for none). Syncs on node `slow` stall until the end of the episode, unless that node crashes.
#[derive(Clone, Copy, Debug)]
struct Episode {
    slow: u64,
    put: (u64, u64),
    get: (u64, u64),
    crash: u64,
    get_again: (u64, u64),
}

fn episodes() -> impl Strategy<Value = Vec<Episode>> {
    let at = || (1u64..=3, 0u64..=3);
    let episode = (0u64..=3, at(), at(), 0u64..=3, at())
        .prop_map(|(slow, put, get, crash, get_again)| Episode { slow, put, get, crash, get_again });
    proptest::collection::vec(episode, 1..5)
}

/// Returns a three-replica cluster in which read repair is the only repair mechanism.
fn alone() -> Table {
    Table::with(3, |config| {
        config.exchange_every = Duration::from_secs(100_000);
        config.consistency.sloppy = false;
        config.limits.hints_bytes_max = 0;
    })
}

/// The reads in a history, and a clock covering everything they have returned.
#[derive(Default)]
struct Reader {
    shown: Clock,
    /// The tag of each in-flight read, paired with the value of `shown` when that read started.
    open: Vec<(u64, Clock)>,
}

impl Reader {
    fn ask(&mut self, table: &mut Table, node: u64) {
        self.open.push((table.ask(node, get("key")), self.shown.clone()));
        table.deliver();
    }

    /// Collects any new replies and checks that each one covers `shown` as it was when the read started.
    fn check(&mut self, table: &Table) {
        for (tag, before) in std::mem::take(&mut self.open) {
            match table.replies.get(&tag) {
                None => self.open.push((tag, before)),
                Some(Outcome::Found { context: token, .. }) => {
                    let cluster = ClusterId::of_name(CLUSTER);
                    let clock = context::open(cluster, b"key", token).expect("our own token");
                    assert!(clock.descends(&before), "{clock} after {before}");
                    self.shown.join(&clock);
                }
                Some(_) => {}
            }
        }
    }
}

fn cut_off(table: &mut Table, node: u64) {
    table.heal();
    table.partition(&[node]);
}

fn play(table: &mut Table, reader: &mut Reader, episode: Episode, value: &str) {
    table.slow_disks.insert(episode.slow);
    cut_off(table, episode.put.1);
    table.request(episode.put.0, at(put("key", value), Level::One));
    cut_off(table, episode.get.1);
    reader.ask(table, episode.get.0);
    reader.check(table);
    if episode.crash > 0 {
        table.heal();
        let config = table.crash(episode.crash);
        table.slow_disks.remove(&episode.crash);
        table.boot(config).expect("it restarts");
        table.advance(Duration::from_millis(1500));
        reader.check(table);
    }
    cut_off(table, episode.get_again.1);
    reader.ask(table, episode.get_again.0);
    reader.check(table);
    table.release_syncs(episode.slow, Ok(()));
    reader.check(table);
}

/// Despite failed writes, partitions, slow disks and crashes, a quorum read never misses a write that an earlier quorum
/// read observed.
#[test]
fn quorum_reads_are_monotonic() {
    let start = alone();
    proptest!(ProptestConfig::with_cases(40), |(episodes in episodes())| {
        let (mut table, mut reader) = (start.clone(), Reader::default());
        for (number, episode) in episodes.into_iter().enumerate() {
            play(&mut table, &mut reader, episode, &number.to_string());
        }
    });
}

/// `RENAME` tries such a read first, so a wait for the deadline would delay each one.
#[test]
fn a_read_with_pr_fails_at_once_if_full_replicas_refuse_its_result() {
    let mut table = Table::new(3);
    for node in [2, 3] {
        table.disks.get_mut(&node).expect("a disk").set_capacity(Some(0));
    }
    for _ in 0..20 {
        table.put(1, "filler", "v");
    }
    table.advance(Duration::from_secs(10));
    assert_matches!(table.request(1, at(put("key", "value"), Level::One)), Some(Outcome::Written { .. }));
    let mut read = get("key");
    read.options.pr = Some(Level::Quorum);
    assert_matches!(table.request(1, read), Some(Outcome::Rejected(Rejection::Timeout { .. })));
    assert_eq!(table.get(1, "key").0, ["value"]);
}
