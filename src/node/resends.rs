//! [`Resends`]: decides whether a late request may be sent again.
//!
//! A request may be late because its frame was lost, or because it is waiting in a queue. If a coordinator resent every
//! late request, a brief delay would multiply the load, make the next requests late too, and keep the queue full for
//! ever. A request is therefore resent freely only once its recipient has answered a later one. Without such evidence,
//! a small budget applies. When that is used up, the coordinator sends a ping, whose reply provides the evidence.
//!
//! A reply that waits for a sync can be overtaken, and the end of that sync may have to pass through the same queue as
//! the request did. A reply that [skips the sync](super::message::Message::skips_sync) is therefore evidence only if
//! it is prompt, and a slow ping counts only once a second ping has made the same trip.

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
    /// The ping that is being timed, and when it was sent.
    timed: Option<(OpId, Instant)>,
    /// The previous timed ping, if it was slow.
    slow_ping: Option<OpId>,
    /// The first operation of the previous period, the first of the current period, and the start of the latter.
    periods: (Option<OpId>, Option<OpId>, Instant),
}

impl Resends {
    pub fn forget(&mut self, node: NodeId) {
        self.recipients.remove(&node);
    }

    /// Records a reply to `op`. `next` is the first operation that has not begun yet.
    pub fn note_answer(&mut self, node: NodeId, op: OpId, next: OpId, now: Instant) {
        if let Some(recipient) = self.recipients.get_mut(&node) {
            recipient.answered = recipient.answered.max(Some(op));
            (recipient.next_ping, recipient.quiet_from) = (now + PING_EVERY, Some(next));
        }
    }

    /// Returns false if `op`, which `node` has just answered, is known to have begun more than `limit` ago. Operations
    /// are numbered in order, so it is enough to remember the first one of each period of that length.
    pub fn time_answer(&mut self, node: NodeId, op: OpId, next: OpId, limit: Duration, now: Instant) -> bool {
        let Some(Recipient { periods: (previous, current, since), .. }) = self.recipients.get_mut(&node)
        else {
            return true;
        };
        if now.since(*since) > limit {
            (*previous, *current, *since) = (*current, Some(next), now);
        }
        Some(op) >= *previous
    }

    /// Times the ping `op`, unless an earlier one is still being timed.
    pub fn note_ping(&mut self, node: NodeId, op: OpId, now: Instant) {
        if let Some(recipient) = self.recipients.get_mut(&node) {
            recipient.timed.get_or_insert((op, now));
        }
    }

    /// Records the reply to the ping `op`. A ping is slow if it takes longer than `limit`.
    pub fn note_pong(&mut self, node: NodeId, op: OpId, next: OpId, limit: Duration, now: Instant) {
        let Some(recipient) = self.recipients.get_mut(&node) else { return };
        if let Some((timed, sent)) = recipient.timed.take_if(|(timed, _)| *timed <= op) {
            recipient.answered = recipient.answered.max(recipient.slow_ping);
            // If the timed ping was lost, its age says nothing about the queue.
            recipient.slow_ping = (timed == op && now.since(sent) > limit).then_some(op);
        }
        if recipient.slow_ping.is_none() {
            self.note_answer(node, op, next, now);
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
    fn an_answer_is_slow_if_its_operation_began_before_the_previous_period() {
        let mut resends = Resends::default();
        allowed(&mut resends, 0, 0);
        // One operation begins in each millisecond.
        let is_prompt = |(began, now): (u64, u64)| {
            let at = Instant::ZERO + Duration::from_millis(now);
            resends.time_answer(NODE, OpId(began), OpId(now), Duration::from_millis(100), at)
        };
        let answers = [(190, 200), (195, 290), (199, 301), (200, 302), (300, 402), (401, 403)];
        assert_eq!(answers.map(is_prompt), [true, true, false, true, false, true]);
    }

    #[test]
    fn a_slow_ping_counts_only_after_a_second_one() {
        let at = |millis| Instant::ZERO + Duration::from_millis(millis);
        // Each case lists the pongs, as the ping and the time of its reply, and the resends that they allow.
        for (pongs, expected) in [
            (&[(8, 100)][..], 99),
            (&[(8, 101)], 0),
            (&[(8, 101), (9, 102)], 0),
            (&[(8, 101), (10, 500)], 99),
            (&[(9, 101)], 99),
        ] {
            let mut resends = Resends::default();
            allowed(&mut resends, 0, 0);
            resends.note_ping(NODE, OpId(8), at(0));
            resends.note_ping(NODE, OpId(9), at(1));
            for &(op, millis) in pongs {
                resends.note_pong(NODE, OpId(op), OpId(11), Duration::from_millis(100), at(millis));
                resends.note_ping(NODE, OpId(10), at(millis));
            }
            assert_eq!(allowed(&mut resends, 0, 0), expected, "{pongs:?}");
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
