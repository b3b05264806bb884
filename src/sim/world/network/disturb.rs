//! Faults that degrade links without cutting them.
//!
//! Each fault has its own random stream for each link. Every frame consumes the same number of values from its link's
//! stream, so adding or intensifying a fault does not change the draws for the network or for other faults.

use std::format;
use std::vec::Vec;

use crate::base::rng::{Ppm, Stream};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::sim::world::fault::FaultKind;

/// A fault that affects the frames on some links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LinkFault {
    /// Delays each frame by a random amount.
    Delay { min: Duration, max: Duration },
    /// Drops this fraction of frames.
    Loss(Ppm),
    /// Duplicates this fraction of frames.
    Duplication(Ppm),
    /// Flips bits in this fraction of frames. The receiver must detect the corruption.
    Corruption(Ppm),
    /// Delays this fraction of frames by up to `by`, so that later frames can overtake them.
    Reordering { share: Ppm, by: Duration },
    /// Limits each link to this many bytes per second. Excess frames wait in a queue, at most until the fault ends.
    Bandwidth(u64),
    /// Holds frames back until the fault ends.
    Clog,
    /// Delivers this fraction of frames to the wrong node, as a stale DNS record would.
    Misrouting(Ppm),
}

impl LinkFault {
    pub fn kind(&self) -> FaultKind {
        match self {
            LinkFault::Delay { .. } => FaultKind::Delay,
            LinkFault::Loss(_) => FaultKind::Loss,
            LinkFault::Duplication(_) => FaultKind::Duplication,
            LinkFault::Corruption(_) => FaultKind::Corruption,
            LinkFault::Reordering { .. } => FaultKind::Reordering,
            LinkFault::Bandwidth(_) => FaultKind::Bandwidth,
            LinkFault::Clog => FaultKind::Clog,
            LinkFault::Misrouting(_) => FaultKind::Misrouting,
        }
    }
}

/// The combined effect of all faults on one frame.
#[derive(Clone, Copy, Debug, Default)]
pub struct Passage {
    pub lost: bool,
    pub again: bool,
    /// A random number that selects the bits to flip.
    pub garbled: Option<u64>,
    /// A random number that selects the wrong recipient.
    pub astray: Option<u64>,
    pub delay: Duration,
    /// The time at which the frame leaves its link's queue.
    pub not_before: Instant,
}

#[derive(Clone, Debug, Hash)]
pub struct Disturbance {
    pub fault: usize,
    what: LinkFault,
    /// Whether the fault affects each link, indexed by link number.
    links: Vec<bool>,
    /// The frame types that the fault affects; empty if it affects all types.
    only: Vec<&'static str>,
    /// The time at which the fault ends and any frames that it has held back are released.
    until: Instant,
    seed: u64,
    /// The fault's index among faults of the same kind.
    ordinal: u64,
    streams: SortedMap<u64, Stream>,
    /// The time at which each link's queue will be empty.
    free_at: SortedMap<usize, Instant>,
}

impl Disturbance {
    pub fn new(
        fault: usize,
        what: LinkFault,
        links: Vec<bool>,
        only: Vec<&'static str>,
        until: Instant,
        (seed, ordinal): (u64, u64),
    ) -> Disturbance {
        let (streams, free_at) = (SortedMap::new(), SortedMap::new());
        Disturbance { fault, what, links, only, until, seed, ordinal, streams, free_at }
    }

    pub fn concerns(&self, kind: &str) -> bool {
        self.only.is_empty() || self.only.contains(&kind)
    }

    /// Applies the fault to a frame of `len` bytes on the link with index `link`. `entity` is the ID used to seed the
    /// link's random stream. Returns whether the fault affects the frame.
    pub fn meet(&mut self, link: usize, entity: u64, now: Instant, len: u64, passage: &mut Passage) -> bool {
        if !self.links[link] {
            return false;
        }
        let purpose = || format!("fault.{}.{}", self.what.kind(), self.ordinal);
        let stream = self.streams.entry(entity).or_insert_with(|| Stream::new(self.seed, &purpose(), entity));
        match self.what {
            LinkFault::Delay { min, max } => {
                passage.delay = Duration(passage.delay.0 + stream.between(min, max).0);
                true
            }
            LinkFault::Loss(share) => raise(&mut passage.lost, stream.chance(share)),
            LinkFault::Duplication(share) => raise(&mut passage.again, stream.chance(share)),
            LinkFault::Corruption(share) => draw(&mut passage.garbled, share, stream),
            LinkFault::Misrouting(share) => draw(&mut passage.astray, share, stream),
            LinkFault::Reordering { share, by } => {
                let (hit, late) = (stream.chance(share), stream.between(Duration::ZERO, by));
                passage.delay = Duration(passage.delay.0 + if hit { late.0 } else { 0 });
                hit
            }
            LinkFault::Bandwidth(bytes) => {
                let free_at = self.free_at.entry(link).or_default();
                let waits = *free_at > now;
                *free_at = (*free_at).max(now) + Duration(len * 1_000_000_000 / bytes);
                passage.not_before = passage.not_before.max((*free_at).min(self.until));
                waits
            }
            LinkFault::Clog => {
                passage.not_before = passage.not_before.max(self.until);
                self.until > now
            }
        }
    }
}

/// Fills `number` with the probability `share`, unless another fault has already done so.
fn draw(number: &mut Option<u64>, share: Ppm, stream: &mut Stream) -> bool {
    let (hit, drawn) = (stream.chance(share), stream.next());
    *number = number.or(hit.then_some(drawn));
    hit
}

fn raise(flag: &mut bool, hit: bool) -> bool {
    *flag |= hit;
    hit
}
