//! Contexts: a context covers what its client has learned from responses, and nothing else. If a context covers more,
//! the client's next write replaces values that the client never saw. If the context covers less, the next write fails
//! to replace a value that the client did see, and that value remains as a false sibling.
//!
//! The rule is recursive, so the check needs only the history and does not have to trust the node that issued the
//! context:
//!
//! - If a write request includes a context, the response context covers exactly the write itself and whatever the
//!   request context covers. This rule also applies to each attempt of a retried request. The only exception is a full
//!   cloud, which may omit some dots of the request context's cloud.
//! - An edit's response context covers only the edit, because the response reveals nothing else to the client.
//! - A write without a context replaces the data that its coordinator holds. The response context covers that data and
//!   the write itself.
//! - A read's response context covers the writes that the queried replicas have seen. At a minimum, it covers the
//!   writes that produced the returned values.
//!
//! The history does not show which writes the replicas have seen, so the last two cases cannot be checked exactly. Even
//! so, the context must not cover writes that started after the response, and the context's dots of unknown origin must
//! not outnumber the writes of unknown outcome. The [`visibility`](super::visibility) check verifies that a read
//! returns the values covered by its context.

use std::format;
use std::string::String;

use crate::base::id::ClusterId;
use crate::base::limits::ACTORS_MAX;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::context::open;
use crate::sim::judge::check::dots::Dots;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::writes::{KeyCheck, Writes};
use crate::sim::world::operation::Operation;

pub fn check(cluster: ClusterId, history: &[Operation]) -> Check {
    ContextCheck::default().run(cluster, history)
}

#[derive(Default)]
pub struct ContextCheck {
    findings: Findings,
    contexts: u64,
}

impl KeyCheck for ContextCheck {
    fn examine(&mut self, key: &Writes) {
        // Some dots belong to no write in the history: deleting a counter uses more than one dot, and nodes delete
        // expired values automatically.
        let edits = key.writes.iter().filter(|write| write.operation.kind.is_edit());
        let exact_until = edits.map(|edit| edit.began).fold(key.first_expiry(), Instant::min);
        for (operation, clock) in key.responses() {
            self.contexts += 1;
            let Some(clock) = clock else {
                let text = || format!("{operation} returned an invalid context");
                self.findings.add(|| Finding::new("forged", text()).by(operation));
                continue;
            };
            let wrong = wrong_dot(key.cluster, operation, clock, key.dots())
                .or_else(|| unwritten(operation, clock, key.dots(), exact_until));
            if let Some(wrong) = wrong {
                self.findings.add(|| wrong);
            }
        }
    }

    fn conclude(self) -> Check {
        let looked_at = format!("{} contexts, each covering what its client has seen", self.contexts);
        self.findings.conclude("context", looked_at)
    }
}

/// Compares a write's response context with the context that the write carried.
fn wrong_dot(cluster: ClusterId, write: &Operation, clock: &Clock, dots: &Dots) -> Option<Finding> {
    let own = write.dot()?;
    let given = match &write.context {
        Some(token) => open(cluster, &write.key, token).ok(),
        None => write.kind.is_edit().then_some(Clock::EMPTY),
    };
    let finding =
        |kind, text: String| Finding::new(kind, format!("{write} returned a context that {text}")).by(write);
    if let Some(dot) = given.as_ref().and_then(|given| dots.beyond(clock, given).find(|dot| *dot != own)) {
        return Some(finding(
            "covers-too-much",
            format!("covers {dot}, which the client's own context did not cover"),
        ));
    }
    let is_full = clock.cloud().len() >= ACTORS_MAX;
    let lost = given.and_then(|given| {
        dots.beyond(&given, clock).find(|dot| !is_full || given.cloud().binary_search(dot).is_err())
    });
    let lost = lost.or_else(|| Some(own).filter(|own| !clock.covers(*own)));
    lost.map(|dot| finding("covers-too-little", format!("does not cover {dot}")))
}

/// Returns a finding if a response context covers writes that did not exist when the context was issued.
fn unwritten(operation: &Operation, clock: &Clock, dots: &Dots, exact_until: Instant) -> Option<Finding> {
    let end = operation.end.unwrap_or(Instant(u64::MAX));
    if let Some((_, later)) = dots.latest(clock).filter(|(began, _)| *began > end) {
        let text = format!("{operation} returned a context that covers a later write: {later}");
        return Some(Finding::new("from-the-future", text).by(operation).by(later));
    }
    let (anonymous, unknown) = (dots.anonymous(clock), dots.unknown(end));
    (anonymous > unknown && end < exact_until).then(|| {
        let text = format!(
            "{operation} returned a context covering more unacknowledged writes ({anonymous}) than exist ({unknown})"
        );
        Finding::new("never-written", text).by(operation)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::causal::context::seal;
    use crate::causal::dot::Dot;
    use crate::sim::judge::check::sample::{ACTOR, CLUSTER, Sample};
    use crate::sim::world::operation::{End, Kind};

    fn clock(counters: &[u64]) -> Clock {
        let mut clock = Clock::EMPTY;
        counters.iter().for_each(|&counter| clock.record(Dot { actor: ACTOR, counter }));
        clock
    }

    /// Returns the kind of finding for a history of three acknowledged writes and a read. The last write carries a
    /// context that covers only the first write. The response context of operation `at` covers the writes with the
    /// given `counters`.
    fn kind(at: usize, counters: &[u64]) -> Option<&'static str> {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.write(Kind::Put, Some(&clock(&[])));
        sample.write(Kind::Put, Some(&clock(&[1])));
        sample.read();
        let forged = seal(CLUSTER, &sample.history[at].key, &clock(counters));
        let (End::Found { context, .. } | End::Written { context, .. }) = &mut sample.history[at].result
        else {
            panic!("the operation should have a response");
        };
        *context = forged;
        let check = check(CLUSTER, &sample.history);
        assert!(check.findings.len() < 2, "{check:?}");
        check.findings.first().map(|finding| finding.kind)
    }

    #[test]
    fn a_context_covers_exactly_what_its_client_has_seen() {
        for (at, counters, expected) in [
            (0, &[1][..], None),
            (1, &[2], None),
            (2, &[1, 3], None),
            (3, &[1, 2, 3], None),
            (1, &[1, 2], Some("covers-too-much")),
            (2, &[1, 2, 3], Some("covers-too-much")),
            (2, &[3], Some("covers-too-little")),
            (2, &[1], Some("covers-too-little")),
            (0, &[1, 2], Some("from-the-future")),
            (0, &[], Some("covers-too-little")),
            (3, &[1, 2, 3, 4], Some("never-written")),
            (3, &[1, 2, 3, 9], Some("never-written")),
        ] {
            assert_eq!(kind(at, counters), expected, "operation {at}, {counters:?}");
        }
    }

    #[test]
    fn a_context_may_cover_a_write_of_unknown_outcome() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.read();
        sample.history[0].result = End::Unknown;
        assert!(check(CLUSTER, &sample.history).ok);
        sample.history[0].result = End::Rejected(None);
        assert!(!check(CLUSTER, &sample.history).ok);
    }

    #[test]
    fn the_context_of_an_edit_covers_only_the_edit() {
        let mut sample = Sample::default();
        sample.edit(Kind::Incr, "1");
        sample.edit(Kind::Incr, "2");
        assert!(check(CLUSTER, &sample.history).ok);
        let all = seal(CLUSTER, &sample.history[1].key, sample.held.clock());
        let End::Written { context, .. } = &mut sample.history[1].result else { panic!("not a write") };
        *context = all;
        assert_eq!(check(CLUSTER, &sample.history).findings[0].kind, "covers-too-much");
    }

    #[test]
    fn an_invalid_context_is_detected() {
        let mut sample = Sample::default();
        sample.read().result = End::Found {
            values: std::vec![],
            context: Bytes::from("forged"),
            sources: Default::default(),
            is_deleted: false,
        };
        assert_eq!(check(CLUSTER, &sample.history).findings[0].kind, "forged");
    }
}
