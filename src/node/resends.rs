//! [`Resends`]: decides whether a late request may be sent again.
//!
//! A request may be late because its frame was lost, or because it is waiting in a queue. If a coordinator resent every
//! late request, a brief delay would multiply the load, make the next requests late too, and keep the queue full for
//! ever. A request is therefore resent freely only once its recipient has answered a later one. Without such evidence,
//! a small budget applies. When that is used up, the coordinator sends a ping, whose reply provides the evidence.

use crate::base::id::{NodeId, OpId};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};

/// The time in which the budget recovers from one resend.
const COST: Duration = Duration::from_millis(250);
/// A request counts as one more resend for each multiple of this size, in bytes.
const LARGE: usize = 4 << 10;
const PING_EVERY: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default, Hash)]
pub struct Resends {
    recipients: SortedMap<NodeId, Recipient>,
    /// The operation that has just resent a request free of charge. Only its backoff limits such resends.
    pub unlimited: Option<OpId>,
}

#[derive(Clone, Debug, Default, Hash)]
struct Recipient {
    /// The newest operation that the node has answered.
    answered: Option<OpId>,
    /// The time at which the budget will be full again.
    recovered: Instant,
    next_ping: Instant,
    /// The first operation that began after the last reply; `None` if a ping has followed that reply.
    quiet_from: Option<OpId>,
}

impl Resends {
    /// Records a reply to `op`. `next` is the first operation that has not begun yet.
    pub fn note_answer(&mut self, node: NodeId, op: OpId, next: OpId, now: Instant) {
        if let Some(recipient) = self.recipients.get_mut(&node) {
            recipient.answered = recipient.answered.max(Some(op));
            (recipient.next_ping, recipient.quiet_from) = (now + PING_EVERY, Some(next));
        }
    }

    /// Returns whether a request with `bytes` of values may be resent, and charges the budget if necessary. A full
    /// budget allows `burst` resends.
    pub fn allow(&mut self, node: NodeId, op: OpId, bytes: usize, burst: u64, now: Instant) -> bool {
        let recipient = self.recipients.entry(node).or_default();
        if recipient.answered > Some(op) {
            self.unlimited = Some(op);
            return true;
        }
        let has_budget = recipient.recovered.since(now) < COST.saturating_mul(burst);
        if has_budget {
            recipient.recovered =
                recipient.recovered.max(now) + COST.saturating_mul(1 + (bytes / LARGE) as u64);
        }
        has_budget
    }

    /// Returns whether a ping on behalf of `op` is due, and if so, assumes that the caller sends it. A node that is
    /// still answering earlier requests needs no ping.
    pub fn take_ping(&mut self, node: NodeId, op: OpId, now: Instant) -> bool {
        let Some(recipient) = self.recipients.get_mut(&node) else { return false };
        let is_idle = recipient.quiet_from.is_some_and(|first| first <= op || recipient.answered == Some(op));
        let is_due = is_idle || recipient.next_ping <= now;
        if is_due {
            (recipient.next_ping, recipient.quiet_from) = (now + PING_EVERY, None);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);

    fn allowed(resends: &mut Resends, bytes: usize, second: u64) -> usize {
        let now = Instant::ZERO + Duration::from_secs(second);
        (0..99).filter(|_| resends.allow(NODE, OpId(7), bytes, 16, now)).count()
    }

    #[test]
    fn the_budget_recovers_with_time_and_large_requests_use_more_of_it() {
        let mut resends = Resends::default();
        assert_eq!([0, 0, 1, 100].map(|second| allowed(&mut resends, 0, second)), [16, 0, 4, 16]);
        assert_eq!(allowed(&mut resends, LARGE, 200), 8);
        assert!(resends.allow(NodeId(3), OpId(7), 1 << 20, 16, Instant::ZERO));
    }

    #[test]
    fn only_the_answer_to_a_later_request_lifts_the_limit() {
        let mut resends = Resends::default();
        allowed(&mut resends, 0, 0);
        let pings = [0, 99, 100]
            .map(|at| resends.take_ping(NODE, OpId(7), Instant::ZERO + Duration::from_millis(at)));
        assert_eq!(pings, [true, false, true]);
        for (answered, expected) in [(7, 0), (8, 99), (6, 99)] {
            resends.note_answer(NODE, OpId(answered), OpId(9), Instant::ZERO);
            assert_eq!(allowed(&mut resends, 0, 0), expected);
        }
    }

    #[test]
    fn a_reply_postpones_the_ping_only_for_requests_that_may_be_queued_behind_it() {
        let mut resends = Resends::default();
        allowed(&mut resends, 0, 0);
        for (op, expected) in [(5, true), (6, false), (7, true)] {
            resends.note_answer(NODE, OpId(5), OpId(7), Instant::ZERO);
            assert_eq!([0; 2].map(|_| resends.take_ping(NODE, OpId(op), Instant::ZERO)), [expected, false]);
        }
    }
}
