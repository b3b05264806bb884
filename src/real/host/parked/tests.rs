use super::*;
use crate::base::id::{Generation, Zone};
use crate::disk::{FileKind, FileName};
use crate::node::forwarding::Forwarding;
use crate::node::request::{Command, Options, Request};
use crate::node::wire::{Sender, VERSION};
use crate::ring::token::slot_of;

const TIMEOUT: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_millis(500);

/// A queue in front of a disk on which each key in `cold` needs one load.
struct Rig {
    parked: Parked,
    cold: Vec<&'static str>,
    now: Instant,
}

fn range(key: &str) -> FileRange {
    FileRange { file: FileName::new(FileKind::Table, 1), offset: key.as_bytes()[0].into(), len: 1 }
}

fn loading(cold: &[&str], input: &Input) -> Option<FileRange> {
    cold.iter().find(|&&key| input.key() == Some(&key.into())).map(|key| range(key))
}

fn frame(node: u64, message: Message) -> Input {
    let (generation, layout) = (Generation::nth(1), Default::default());
    Input::Peer { from: Sender { node: NodeId(node), generation, layout, version: VERSION }, message }
}

fn fetch(op: u64, key: &str) -> Input {
    frame(2, Message::Fetch { op: OpId(op), key: key.into(), digest: false })
}

fn forward(op: u64, key: &str, bytes: usize) -> Input {
    let command = Command::put(std::vec![0; bytes].into(), None);
    let request = Request { key: key.into(), command, options: Options::default(), id: None };
    let forwarding =
        Forwarding { op: OpId(op), life: Generation::nth(1), hops: 1, zone: Zone("z".into()), request };
    frame(2, Message::Forward(forwarding.into()))
}

impl Rig {
    fn new() -> Rig {
        let parked = Parked { timeout: TIMEOUT, overtakers_max: 2, ..Parked::default() };
        Rig { parked, cold: ["a", "b"].into(), now: Instant::ZERO + Duration::from_secs(10) }
    }

    fn passes(&mut self, input: Input) -> bool {
        self.parked.admit(input, Duration::ZERO, self.now, &mut |input| loading(&self.cold, input)).is_some()
    }

    /// Returns the operation of each input that goes ahead, or 0 for an input that has none.
    fn released(&mut self) -> Vec<u64> {
        let inputs =
            std::iter::from_fn(|| self.parked.release(self.now, &mut |input| loading(&self.cold, input)));
        let op = |input| if let Input::Peer { message, .. } = input { message.op() } else { None };
        inputs.map(|(input, _)| op(input).map_or(0, |op| op.0)).collect()
    }

    fn load(&mut self, key: &str) -> Vec<u64> {
        self.cold.retain(|&cold| cold != key);
        self.parked.note_loaded(range(key), self.now);
        self.released()
    }
}

#[test]
fn a_request_overtakes_only_those_for_other_keys() {
    let mut rig = Rig::new();
    assert_eq!(
        [fetch(1, "a"), fetch(2, "b"), fetch(3, "warm")].map(|it| rig.passes(it)),
        [false, false, true]
    );
    assert_eq!(rig.load("b"), [2]);
    // The data has arrived, but its notification is still in the inbox.
    rig.cold.clear();
    assert!(!rig.passes(fetch(4, "a")));
    assert_eq!(rig.load("a"), [1, 4]);
    assert!(rig.parked.lanes.is_empty() && rig.parked.blocked.is_empty() && rig.parked.bytes == 0);
}

#[test]
fn a_ping_or_a_close_follows_all_frames_from_its_peer() {
    let mut rig = Rig::new();
    let closed = Input::PeerClosed { node: NodeId(2), is_gone: true };
    for input in [fetch(1, "a"), fetch(2, "b"), frame(2, Message::Ping(OpId(3))), closed] {
        assert!(!rig.passes(input));
    }
    assert!(rig.passes(frame(3, Message::Ping(OpId(4)))) && rig.passes(frame(2, Message::Pong(OpId(5)))));
    assert_eq!(rig.load("b"), [2]);
    assert_eq!(rig.load("a"), [1, 3, 0]);
}

#[test]
fn only_an_exact_copy_of_a_waiting_frame_is_dropped() {
    let mut rig = Rig::new();
    let other = frame(2, Message::Fetch { op: OpId(1), key: "a".into(), digest: true });
    assert_eq!([fetch(1, "a"), fetch(1, "a"), other].map(|it| rig.passes(it)), [false; 3]);
    assert_eq!(rig.load("a"), [1, 1]);
}

#[test]
fn an_input_waits_for_further_loads_unless_the_disk_hangs() {
    let (mut rig, cold) = (Rig::new(), &mut |_: &Input| Some(range("a")));
    assert!(rig.parked.admit(fetch(1, "a"), Duration::from_secs(1), rig.now, cold).is_none());
    rig.parked.note_loaded(range("a"), rig.now);
    assert_eq!(rig.parked.deadline(), Some(Instant::ZERO));
    assert!(rig.released().is_empty());
    assert_eq!(rig.parked.deadline(), Some(rig.now + PATIENCE));
    let (_, waited) = rig.parked.release(rig.now + PATIENCE, cold).expect("an overdue input");
    assert_eq!(waited.as_millis(), 1_500);
    assert!(rig.load("a").is_empty());
}

#[test]
fn the_oldest_input_goes_ahead_at_each_limit() {
    let many = (1..=INPUTS_MAX as u64 + 1).map(|op| fetch(op, "a")).collect();
    let large = (1..=2).map(|op| forward(op, "a", BYTES_MAX / 2)).collect();
    let overtaken: Vec<_> = (1..=4).map(|op| forward(op, if op == 1 { "a" } else { "warm" }, 0)).collect();
    for inputs in [many, large, overtaken] {
        let mut rig = Rig::new();
        for input in inputs {
            assert!(rig.released().is_empty());
            rig.passes(input);
        }
        assert_eq!(rig.released(), [1]);
    }
}

#[test]
fn a_slow_disk_sheds_the_pages_of_a_comparison() {
    let mut rig = Rig::new();
    let want = Exchange::Want { slot: slot_of(b"a"), keys: ["a".into()].into() };
    let (page, prefetch) = (frame(2, Message::Exchange(want.into())), &mut |_: &Input| Some(range("a")));
    assert!(rig.parked.admit(page, Duration::ZERO, rig.now, prefetch).is_none());
    for _ in 0..4 {
        rig.now += PATIENCE;
        assert_eq!(rig.load("other"), [0; 0]);
    }
    assert!(rig.parked.is_empty());
}

#[test]
fn a_slow_disk_sheds_only_the_requests_whose_coordinators_have_given_up() {
    let mut rig = Rig::new();
    assert_eq!([fetch(1, "a"), forward(2, "a", 0)].map(|it| rig.passes(it)), [false; 2]);
    assert!(rig.parked.admit(fetch(3, "b"), TIMEOUT, rig.now, &mut |_| panic!("a needless load")).is_none());
    for released in [&[][..], &[], &[], &[2]] {
        rig.now += PATIENCE;
        assert_eq!(rig.load("other"), released);
    }
    assert!(rig.parked.is_empty());
}
