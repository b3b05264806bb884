//! [`Callers`]: the connections that are waiting for outcomes from the node.

use std::vec::Vec;

use crate::base::few::Few;
use crate::base::id::ClientTag;
use crate::base::map::Map;
use crate::base::time::Instant;
use crate::node::outbox::Reply;
use crate::real::host::inbox::{Answer, Origin, Replies};
use crate::real::host::info::Counters;

/// The width of a request's index within its batch. A tag holds this index in its low bits and the batch number in the
/// remaining bits.
const INDEX_BITS: u32 = 16;

/// The batches that have unanswered requests, keyed by batch number.
#[derive(Debug, Default)]
pub struct Callers {
    batches: Map<u64, Caller>,
    next: u64,
}

#[derive(Debug)]
struct Caller {
    replies: Replies,
    origins: Few<Origin, 1>,
    /// The time at which the batch entered the node's inbox.
    since: Instant,
    unanswered: usize,
}

impl Callers {
    /// Records where to send the outcomes of a batch, and returns a tag for each of its requests.
    pub fn enter(
        &mut self,
        origins: Few<Origin, 1>,
        replies: Replies,
        since: Instant,
    ) -> impl Iterator<Item = ClientTag> + use<> {
        let (number, count) = (self.next, origins.len());
        assert!(
            (1..=1 << INDEX_BITS).contains(&count),
            "a batch must be non-empty and small enough for each request to get a tag"
        );
        self.next = (number + 1) % (1 << (u64::BITS - INDEX_BITS));
        self.batches.insert(number, Caller { replies, origins, since, unanswered: count });
        (0..count as u64).map(move |index| ClientTag(number << INDEX_BITS | index))
    }

    /// Counts and sends all outcomes in `replies`. Consecutive outcomes for the same batch travel as one message.
    pub fn answer(&mut self, replies: &mut Vec<Reply>, now: Instant, counters: &mut Counters) {
        let number_of = |reply: &Reply| reply.tag.0 >> INDEX_BITS;
        let mut replies = replies.drain(..);
        while let Some(number) = replies.as_slice().first().map(number_of) {
            let count = replies.as_slice().iter().take_while(|reply| number_of(reply) == number).count();
            let caller = self.batches.get_mut(&number).expect("each request gets exactly one reply");
            let answers = replies.by_ref().take(count).map(|Reply { tag, outcome }| {
                counters.outcome(&outcome, now.since(caller.since));
                (caller.origins[(tag.0 % (1 << INDEX_BITS)) as usize], Answer::Outcome(outcome))
            });
            // The connection may have closed in the meantime.
            let _gone = caller.replies.send(answers.collect());
            caller.unanswered -= count;
            if caller.unanswered == 0 {
                self.batches.remove(&number);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::request::{Outcome, Rejection};
    use std::vec;
    use tokio::sync::mpsc::unbounded_channel;

    #[test]
    fn each_outcome_reaches_its_request_regardless_of_order() {
        let (mut callers, mut counters) = (Callers::default(), Counters::default());
        let mut enter = |seqs: &[u64]| {
            let (replies, answers) = unbounded_channel();
            let origins = seqs.iter().map(|&seq| Origin { seq, part: 0 }).collect();
            (callers.enter(origins, replies, Instant::ZERO).collect::<Vec<_>>(), answers)
        };
        let ((one, to_one), (other, to_other)) = (enter(&[10, 11, 12]), enter(&[20]));
        let reply = |tag| Reply { tag, outcome: Outcome::Rejected(Rejection::Stopping) };
        callers.answer(&mut [one[2], one[0], other[0]].map(reply).into(), Instant::ZERO, &mut counters);
        assert_eq!(callers.batches.len(), 1, "only the unfinished batch should remain");
        let overloaded = Reply { tag: one[1], outcome: Outcome::Rejected(Rejection::Overloaded) };
        callers.answer(&mut vec![overloaded], Instant::ZERO, &mut counters);
        let received = [to_one, to_other].map(|mut answers| {
            let messages = std::iter::from_fn(|| answers.try_recv().ok());
            messages.map(|all| all.iter().map(|(origin, _)| origin.seq).collect()).collect::<Vec<Vec<u64>>>()
        });
        assert_eq!(received, [vec![vec![12, 10], vec![11]], vec![vec![20]]]);
        assert_eq!((callers.batches.len(), counters.ops_rejected, counters.ops_overloaded), (0, 4, 1));
    }
}
