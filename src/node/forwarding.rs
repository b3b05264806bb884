//! [`Forwarding`]: a request that one node asks another to coordinate, and its [`Deadline`].
//!
//! A frame can wait in the network, or in the queue of a suspended process, for any length of time. If the recipient
//! then coordinated the write, it could undo later writes or apply a request whose retry the key no longer records. A
//! forwarded write therefore carries the time at which its sender gives up.
//!
//! The sender first states that time by its wall clock, which costs no round trip. If the write appears to be late, the
//! clocks may merely differ, so the recipient asks the sender and includes a reading of its own monotonic clock. A
//! sender that is still waiting adds its remaining time to that reading and sends the write again. Wall clocks that
//! disagree thus cost only a round trip. If the sender's clock is *ahead*, the recipient
//! can accept a write that is late by up to the difference.

use crate::base::codec::{Decode, Encode};
use crate::base::id::{Generation, OpId, Zone};
use crate::base::time::{Duration, Instant, Now, WallTime};
use crate::node::request::Request;

/// "You are a replica of this key: coordinate this request for me."
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Forwarding {
    pub op: OpId,
    /// The recipient's generation. A later generation cannot tell which writes have already been coordinated.
    pub life: Generation,
    /// The number of times that the request has been forwarded. The count is capped so that nodes with different
    /// layouts cannot forward a request in an endless loop.
    pub hops: u8,
    /// The zone of the node that the client contacted. It counts as the local zone for `local-quorum`.
    pub zone: Zone,
    pub request: Request,
}

/// The time at which the sender of a forwarded write gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Deadline {
    /// A time on the sender's wall clock.
    Wall(WallTime),
    /// A reading of the recipient's monotonic clock.
    Confirmed(ClockReading),
}

/// A reading of a node's monotonic clock. Other nodes can only add to it and send it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct ClockReading(u64);

impl ClockReading {
    pub fn of(now: Instant) -> ClockReading {
        ClockReading(now.0)
    }
}

impl Deadline {
    /// Returns the deadline of a write for which the sender will wait another `remaining`.
    pub fn after(remaining: Duration, now: Now) -> Deadline {
        Deadline::Wall(WallTime(now.wall.0.saturating_add(remaining.0)))
    }

    /// Returns the answer to a recipient that asked at `asked`. The answer errs on the early side by the time that the
    /// question took to arrive.
    pub fn confirmed(asked: ClockReading, remaining: Duration) -> Deadline {
        Deadline::Confirmed(ClockReading(asked.0.saturating_add(remaining.0)))
    }
}

/// Returns the timeout of a forwarded request. It is shorter than the sender's, so that the recipient's reply can still
/// arrive in time. That reply is more informative than a local timeout.
pub fn recipients_timeout(timeout: Duration) -> Duration {
    timeout.saturating_mul(7).divided(8).max(Duration(1))
}

impl Forwarding {
    /// Returns how long ago the sender first forwarded the request. Its timeout and its deadline reveal this.
    pub fn age(&self, deadline: Option<Deadline>, now: Now) -> Duration {
        let remaining = match deadline {
            Some(Deadline::Wall(wall)) => wall.0.saturating_sub(now.wall.0),
            Some(Deadline::Confirmed(reading)) => reading.0.saturating_sub(now.mono.0),
            None => return Duration::ZERO,
        };
        let senders_timeout = self.request.options.timeout.unwrap_or_default().saturating_mul(8).divided(7);
        Duration(senders_timeout.0.saturating_sub(remaining))
    }

    /// Returns whether the sender may have given up. `suspension` is the time for which the recipient has just been
    /// suspended, if any. It reveals a late write even if the sender's clock is ahead or there is no deadline.
    pub fn may_be_late(&self, deadline: Option<Deadline>, suspension: Option<Duration>, now: Now) -> bool {
        match deadline {
            Some(Deadline::Confirmed(reading)) => now.mono.0 > reading.0,
            Some(Deadline::Wall(wall)) if now.wall > wall => true,
            _ => suspension > self.request.options.timeout,
        }
    }
}
