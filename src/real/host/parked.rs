//! [`Parked`]: the inputs that wait for the disk to [load their data](crate::node::Node::prefetch).
//!
//! The protocol tolerates any order of inputs, but two orders save work and are therefore kept. The requests for one
//! key do not overtake each other. A message that serves flow control, such as a ping, does not overtake any frame from
//! its sender, and neither does the end of a connection.
//!
//! If the disk falls behind, the requests whose coordinators have given up are dropped, as if the network had lost
//! them. So are the pages of a comparison, which arrive by the hundred. Any other input that cannot wait longer goes
//! ahead without its data, and the node blocks. A node whose disk hangs therefore falls silent, so its peers pass it
//! over.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::time::{Duration, Instant};
use crate::disk::FileRange;
use crate::node::config::Config;
use crate::node::input::Input;
use crate::node::message::Message;
use crate::node::responses::prompt;
use crate::real::host::inbox::payload;
use crate::repair::exchange::Exchange;

const INPUTS_MAX: usize = 4_096;
const BYTES_MAX: usize = 16 << 20;
/// The assumed size of a repair message apart from its values, in bytes. Such a message can list many keys or hashes.
const EXCHANGE_BYTES: usize = 16 << 10;

/// A function that prefetches an input's data, and returns a range that is still loading, if any.
pub type Prefetch<'a> = &'a mut dyn FnMut(&Input) -> Option<FileRange>;

#[derive(Debug, Default)]
pub struct Parked {
    /// The inputs, numbered in the order of their arrival.
    inputs: BTreeMap<u64, Waiter>,
    lanes: BTreeSet<(Lane, u64)>,
    blocked: HashMap<Blocker, Vec<u64>>,
    /// The inputs whose blockers have gone.
    woken: BTreeSet<u64>,
    bytes: usize,
    next: u64,
    /// The usual timeout of a request.
    timeout: Duration,
    /// The time at which the latest load ended.
    loaded: Instant,
    /// The number of forwarded requests that have arrived.
    forwards: u64,
    /// The maximum number of forwarded requests that may overtake a parked input. The node tracks a limited window of
    /// recent forwards and ignores older ones as duplicates.
    overtakers_max: u64,
}

#[derive(Debug)]
struct Waiter {
    input: Input,
    /// The time at which the input entered the inbox.
    arrived: Instant,
    parked: Instant,
    /// The value of [`Parked::forwards`] when the input was parked.
    forwards: u64,
}

/// A property by which inputs are looked up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Key(Bytes),
    Peer(NodeId),
    Op(OpId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Blocker {
    Load(FileRange),
    Input(u64),
}

impl Parked {
    pub fn new(config: &Config) -> Parked {
        let overtakers_max = config.limits.forwards_remembered as u64 / 2;
        Parked { timeout: config.consistency.timeout, overtakers_max, ..Parked::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.inputs.is_empty()
    }

    /// Returns whether a request that a peer has forwarded is waiting.
    pub fn has_forwards(&self) -> bool {
        self.inputs.values().any(|waiter| is_forward(&waiter.input))
    }

    /// Returns a new input if it can go ahead, and parks it otherwise. It has already `waited` in the inbox.
    pub fn admit(
        &mut self,
        input: Input,
        waited: Duration,
        now: Instant,
        prefetch: Prefetch,
    ) -> Option<Input> {
        if !self.is_empty() && self.is_abandoned(&input, waited) {
            return None;
        }
        let number = self.next;
        self.forwards += u64::from(is_forward(&input));
        let Some(blocker) = self.blocker(number, &input, prefetch) else { return Some(input) };
        if !self.is_resend(&input) {
            self.blocked.entry(blocker).or_default().push(number);
            self.lanes.extend(lanes(&input).map(|lane| (lane, number)));
            self.bytes += size(&input);
            let arrived = Instant(now.0.saturating_sub(waited.0));
            self.inputs.insert(number, Waiter { input, arrived, parked: now, forwards: self.forwards });
            self.next += 1;
        }
        None
    }

    /// Records that the load of `range` has ended.
    pub fn note_loaded(&mut self, range: FileRange, now: Instant) {
        self.loaded = now;
        self.wake(Blocker::Load(range));
    }

    /// Returns the time from which [`Parked::release`] may return an input even if no further load ends.
    pub fn deadline(&self) -> Option<Instant> {
        let oldest = self.inputs.values().next()?;
        // If the wait in the inbox counted, a backlog would make every read block, and would never clear.
        let hangs = oldest.parked.max(self.loaded) + prompt(self.timeout);
        Some(if self.woken.is_empty() { hangs.min(oldest.parked + self.timeout) } else { Instant::ZERO })
    }

    /// Returns whether inputs have to leave before more may be admitted.
    pub fn is_full(&self) -> bool {
        let overtakers = self.inputs.values().next().map_or(0, |oldest| self.forwards - oldest.forwards);
        self.inputs.len() > INPUTS_MAX || self.bytes > BYTES_MAX || overtakers > self.overtakers_max
    }

    /// Returns the next input that can or must go ahead, and how long it has waited in all.
    pub fn release(&mut self, now: Instant, prefetch: Prefetch) -> Option<(Input, Duration)> {
        while self
            .inputs
            .values()
            .next()
            .is_some_and(|it| self.is_abandoned(&it.input, now.since(it.arrived)))
        {
            self.take_oldest(now);
        }
        while let Some(number) = self.woken.pop_first() {
            let Some(waiter) = self.inputs.get(&number) else { continue };
            match self.blocker(number, &waiter.input, prefetch) {
                Some(blocker) => self.blocked.entry(blocker).or_default().push(number),
                None => return self.remove(number, now),
            }
        }
        if self.is_full() || self.deadline()? <= now { self.take_oldest(now) } else { None }
    }

    /// Like [`Parked::release`], but returns the oldest input whether or not its data has arrived.
    pub fn take_oldest(&mut self, now: Instant) -> Option<(Input, Duration)> {
        self.remove(*self.inputs.keys().next()?, now)
    }

    fn blocker(&self, number: u64, input: &Input, prefetch: Prefetch) -> Option<Blocker> {
        let earlier = || self.last_before(number, followed_lane(input)?).map(Blocker::Input);
        prefetch(input).map(Blocker::Load).or_else(earlier)
    }

    fn last_before(&self, number: u64, lane: Lane) -> Option<u64> {
        self.lanes.range((lane.clone(), 0)..(lane, number)).next_back().map(|&(_, earlier)| earlier)
    }

    /// Returns whether a coordinator has probably given up on `input`. One with a longer timeout sends it again, and a
    /// later comparison finds the same differences.
    fn is_abandoned(&self, input: &Input, waited: Duration) -> bool {
        let Input::Peer { message, .. } = input else { return false };
        waited >= self.timeout && (message.for_quorum().is_some() || is_page_of_comparison(message))
    }

    /// Returns whether the same frame is waiting already. A coordinator resends requests that are overtaken.
    fn is_resend(&self, input: &Input) -> bool {
        let Input::Peer { from, message } = input else { return false };
        let earlier =
            message.op().and_then(|op| self.inputs.get(&self.last_before(self.next, Lane::Op(op))?));
        earlier.is_some_and(|earlier| {
            matches!(&earlier.input, Input::Peer { from: sender, message: first } if (sender, first) == (from, message))
        })
    }

    fn remove(&mut self, number: u64, now: Instant) -> Option<(Input, Duration)> {
        let Waiter { input, arrived, .. } = self.inputs.remove(&number)?;
        for lane in lanes(&input) {
            self.lanes.remove(&(lane, number));
        }
        self.bytes -= size(&input);
        self.wake(Blocker::Input(number));
        Some((input, now.since(arrived)))
    }

    fn wake(&mut self, blocker: Blocker) {
        self.woken.extend(self.blocked.remove(&blocker).unwrap_or_default());
    }
}

fn is_forward(input: &Input) -> bool {
    matches!(input, Input::Peer { message, .. } if message.forwarding().is_some())
}

/// A batch of leaves does not count. If the disk could never load one in time, nothing would ever be repaired.
fn is_page_of_comparison(message: &Message) -> bool {
    use Exchange::{Keys, More, Want};
    matches!(message, Message::Exchange(it) if matches!(**it, Keys(_) | More(_) | Want { .. }))
}

/// Returns the lanes that `input` belongs to.
fn lanes(input: &Input) -> impl Iterator<Item = Lane> {
    let of_frame = match input {
        Input::Peer { from, message } => [Some(Lane::Peer(from.node)), message.op().map(Lane::Op)],
        _ => [None, None],
    };
    of_frame.into_iter().flatten().chain(input.key().cloned().map(Lane::Key))
}

/// Returns the lane whose earlier inputs `input` must not overtake.
fn followed_lane(input: &Input) -> Option<Lane> {
    match input {
        Input::PeerClosed { node, .. } => Some(Lane::Peer(*node)),
        Input::Peer { from, message: Message::Ping(_) } => Some(Lane::Peer(from.node)),
        Input::Peer { from, message: Message::Exchange(exchange) } => {
            matches!(**exchange, Exchange::Compared { .. }).then_some(Lane::Peer(from.node))
        }
        _ => input.key().cloned().map(Lane::Key),
    }
}

fn size(input: &Input) -> usize {
    let values = match input {
        Input::Client { request, .. } => payload(&request.command),
        Input::Peer { message: Message::Exchange(exchange) | Message::Tagged(_, exchange), .. } => {
            let entries = exchange.entries().iter().map(|(key, siblings)| key.len() + siblings.value_bytes());
            EXCHANGE_BYTES + entries.sum::<usize>()
        }
        Input::Peer { message, .. } => {
            message.forwarding().map_or_else(|| message.value_bytes(), |it| payload(&it.request.command))
        }
        _ => 0,
    };
    values + input.key().map_or(0, |key| key.len())
}

#[cfg(test)]
mod tests;
