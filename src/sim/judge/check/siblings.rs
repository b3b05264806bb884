//! Siblings: only versions from truly concurrent writes are siblings, and a replaced version never reappears.
//!
//! If a response context covers a write's dot, the response must not contain a version that the write replaced
//! ([`writes`](super::writes)). The same holds for the replicas' data at the end of the run.
//!
//! A write *has seen* a version V if the write's context covers V's dot, or if the response that supplied the context
//! contained either V or a later version whose write had seen V. A write's version must never appear alongside a
//! version that the write has seen, even if the write went unanswered.
//!
//! The check computes what a write has seen only when a response contains a version that the write may have replaced.
//! This saves time, because most replaced versions are never read again and each run checks many clones of the
//! simulation.
//!
//! A write with neither a context nor a response proves nothing, because what it replaced is unknown.
//!
//! A retried request may have a second, unknown dot. A write that replaces the version with the known dot also replaces
//! the version with the unknown dot, so neither version may appear afterwards. The store guarantees this only for
//! writes with a context, and only as long as it remembers the request. The check therefore skips a retried request if
//! it has no context or if later requests to the key may have caused the store to forget it. Finally, a replica can
//! link two attempts to the same request only if it has received both, so the first attempt's version may appear unless
//! the read reaches one of the replicas that acknowledged the retry.

use std::format;
use std::string::ToString;
use std::vec::Vec;

use crate::base::few::Few;
use crate::base::id::ClusterId;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::recency::Quorums;
use crate::sim::judge::check::writes::{KeyCheck, Write, Writes, keys};
use crate::sim::judge::probe::{Key, Probe};
use crate::sim::world::operation::{End, Operation};

/// Checks the siblings that reads returned.
pub fn check(cluster: ClusterId, history: &[Operation], quorums: Quorums) -> Check {
    SiblingsCheck::new(quorums).run(cluster, history)
}

pub struct SiblingsCheck {
    quorums: Quorums,
    findings: Findings,
    values: usize,
    /// The number of reads that found siblings.
    reads: u64,
    most: usize,
}

impl SiblingsCheck {
    pub fn new(quorums: Quorums) -> SiblingsCheck {
        SiblingsCheck { quorums, findings: Findings::default(), values: 0, reads: 0, most: 0 }
    }
}

impl KeyCheck for SiblingsCheck {
    fn examine(&mut self, key: &Writes) {
        if !key.is_plain() {
            return;
        }
        let SiblingsCheck { quorums, findings, values, reads, most } = self;
        let (mut responses, no_clock) = (key.responses().peekable(), Clock::EMPTY);
        for &read in &key.operations {
            let clock = responses.next_if(|response| core::ptr::eq(response.0, read));
            let End::Found { values: found, .. } = &read.result else { continue };
            (*values, *most) = (*values + found.len(), found.len().max(*most));
            *reads += u64::from(found.len() > 1);
            if key.remembers && (1..found.len()).any(|at| found[..at].contains(&found[at])) {
                findings.add(|| Finding::new("twice", "the same value twice".into()).found_by(read));
            }
            let shown: Few<usize, 4> = found.iter().filter_map(|value| key.putter(value)).collect();
            let clock = clock.and_then(|(_, clock)| clock).unwrap_or(&no_clock);
            let end = read.end.unwrap_or(Instant(u64::MAX));
            let is_exempt = |write: &Write| write.is_retried && !quorums.is_known(write.operation, read);
            key.judge(&shown, &is_exempt, end, clock, &mut |wrong| findings.add(|| wrong.found_by(read)));
        }
    }

    fn conclude(self) -> Check {
        let SiblingsCheck { findings, values, reads, most, .. } = self;
        let looked_at = format!(
            "{values} values read, none of them replaced earlier; {reads} reads found siblings, at most {most}, all \
             concurrent"
        );
        findings.conclude("siblings", looked_at)
    }
}

/// Checks the values stored on the nodes at the end of the run.
pub fn held(cluster: ClusterId, history: &[Operation], probe: &Probe) -> Check {
    let mut findings = Findings::default();
    let (mut values, mut most) = (0, 0);
    for key in keys(cluster, history).filter(Writes::is_plain) {
        let Some(held) = probe.keys.get(key.name).map(Key::merged) else { continue };
        let standing = || held.versions().iter().filter(|version| version.value.is_some());
        (values, most) = (values + standing().count(), most.max(standing().count()));
        let writes = standing()
            .filter_map(|version| key.by_dot(version.dot).or_else(|| key.putter(version.value.as_ref()?)));
        let shown: Vec<usize> = writes.collect();
        key.judge(&shown, &|_| false, Instant(u64::MAX), held.clock(), &mut |wrong| {
            findings.add(|| wrong.held_in(key.name));
        });
    }
    let looked_at =
        format!("{values} values held at the end, none of them replaced earlier; at most {most} siblings");
    findings.conclude("replaced", looked_at)
}

impl Writes<'_> {
    /// Checks the versions in `shown`, which a response returned as siblings at time `end`. `clock` is the clock in
    /// that response's context.
    fn judge(
        &self,
        shown: &[usize],
        is_exempt: &dyn Fn(&Write) -> bool,
        end: Instant,
        clock: &Clock,
        found: &mut dyn FnMut(Finding),
    ) {
        let name = |write: &Write| match &write.operation.value {
            Some(value) => value.escape_ascii().to_string().trim_end_matches('.').to_string(),
            None => "a delete".into(),
        };
        for &number in shown {
            let write = &self.writes[number];
            let returned = |by: &Operation| {
                let text = format!("{}, but its clock covers the write that replaced it: {by}", name(write));
                Finding::new("returned", text).by(write.operation).by(by)
            };
            // A single attempt with a context has one dot, even if no response has revealed it.
            if write.dot.is_none()
                && !write.is_retried
                && write.operation.context.is_some()
                && let Some(by) = self.overwritten_by(number, clock)
            {
                found(returned(by));
            }
            let Some(dot) = write.dot.filter(|_| !is_exempt(write)) else { continue };
            let replacers = self.replacers(number, dot).iter().map(|by| self.writes[*by].operation);
            let known = replacers
                .take_while(|by| by.start < end)
                .find(|by| by.dot().is_some_and(|by| clock.covers(by)));
            let mut others = shown.iter().copied().filter(|other| *other != number);
            // A write with two rounds or several attempts may have created several versions with the same value, so the
            // returned version might not be the one whose dot is known.
            let is_it = |other: &Write| {
                let is_anonymous_retry = other.is_retried && other.operation.context.is_none();
                let is_certain = !other.is_again && !is_anonymous_retry;
                is_certain || other.operation.dot().is_some_and(|dot| clock.covers(dot))
            };
            let beside = others.find(|&other| {
                let write = &self.writes[other];
                // If a client has read only the first version of a write, the client's next write does not replace the
                // second version, which may therefore remain as a sibling.
                let has_read = || !self.writes[number].is_again && self.descends(other, number);
                (is_it(write) && self.has_seen(write, dot)) || has_read()
            });
            if let Some(by) = known {
                found(returned(by));
            } else if let Some(by) = beside {
                let by = self.writes[by].operation;
                let text = format!("{} alongside a write that had seen it: {by}", name(write));
                found(Finding::new("false-sibling", text).by(write.operation).by(by));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::base::id::RequestId;
    use crate::base::limits::DONE_MAX;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::world::operation::Kind;

    /// Returns a history with two concurrent writes and a read that returns both versions.
    fn beside() -> Sample {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.write(Kind::Put, Some(&Clock::EMPTY));
        sample.read();
        sample
    }

    /// Returns the same history as [`beside`], except that the second write's context covers the first.
    fn risen() -> Sample {
        let mut sample = beside();
        if let End::Written { context, .. } = sample.history[0].result.clone() {
            sample.history[1].context = Some(context);
        }
        sample
    }

    #[test]
    fn concurrent_versions_may_be_siblings() {
        let sample = beside();
        let (read, held) = (
            check(CLUSTER, &sample.history, Quorums::Overlap),
            held(CLUSTER, &sample.history, &sample.probe()),
        );
        assert!(read.ok && read.detail.contains("1 reads found siblings, at most 2"), "{read:?}");
        assert!(held.ok && held.detail.contains("at most 2 siblings"), "{held:?}");
    }

    #[test]
    fn a_false_sibling_is_detected_in_reads_and_in_final_data() {
        let sample = risen();
        let read = check(CLUSTER, &sample.history, Quorums::Overlap);
        assert!(
            !read.ok
                && read.detail.contains("get k")
                && read.detail.contains("covers the write that replaced it"),
            "{read:?}"
        );
        let held = held(CLUSTER, &sample.history, &sample.probe());
        assert!(!held.ok && held.detail.contains("k holds v0") && !held.detail.contains("get k"), "{held:?}");
    }

    /// The second write received no response, but its context covers the first write, so their versions must not be
    /// siblings.
    #[test]
    fn an_unanswered_write_must_not_be_a_sibling_of_a_version_it_had_seen() {
        let mut sample = risen();
        sample.history[1].result = End::Unknown;
        let read = check(CLUSTER, &sample.history, Quorums::Overlap);
        assert!(!read.ok && read.detail.contains("v0 alongside a write that had seen it: put k"), "{read:?}");
        assert!(!held(CLUSTER, &sample.history, &sample.probe()).ok);
    }

    /// A retried request created two versions. A later write replaced the acknowledged version, but the unacknowledged
    /// one remains as a sibling.
    #[test]
    fn a_leftover_version_of_a_retried_request_is_detected_while_the_store_remembers_the_request() {
        let mut sample = risen();
        let request = Some(RequestId { client: 1, number: 1 });
        let mut first = sample.history[0].clone();
        first.result = End::Silence;
        sample.history.insert(0, first);
        let named = |told: Option<Bytes>, others: u64| {
            let mut sample = sample.clone();
            for at in [0, 1] {
                (sample.history[at].request, sample.history[at].context) = (request, told.clone());
            }
            for number in 0..others {
                let mut other = sample.history[0].clone();
                other.request = Some(RequestId { client: 2, number });
                other.value = Some(Bytes::from(format!("other{number}").as_str()));
                sample.history.push(other);
            }
            check(CLUSTER, &sample.history, Quorums::Overlap)
        };
        let told = Some(Bytes::default());
        let found = named(told.clone(), DONE_MAX as u64 - 2);
        assert!(!found.ok && found.detail.contains("covers the write that replaced it"), "{found:?}");
        assert!(named(told, DONE_MAX as u64 - 1).ok, "a forgotten request should be exempt");
        assert!(named(None, 0).ok, "a retried write without a context should be exempt");
    }

    #[test]
    fn a_value_returned_twice_is_detected() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, Some(&Clock::EMPTY));
        let End::Found { values, .. } = &mut sample.read().result else { panic!("not a read") };
        values.extend(values.clone());
        let check = check(CLUSTER, &sample.history, Quorums::Overlap);
        assert!(!check.ok && check.detail.contains("twice"), "{check:?}");
    }

    #[test]
    fn a_resurrected_value_is_detected() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        let alive = sample.held.clone();
        sample.write(Kind::Delete, None);
        let mut risen = sample.clone();
        sample.read();
        assert!(check(CLUSTER, &sample.history, Quorums::Overlap).ok);
        // The read observes the delete but still returns the value.
        risen.read();
        let value = alive.versions()[0].value.clone();
        if let End::Found { values, .. } = &mut risen.history[2].result {
            values.extend(value);
        }
        let check = check(CLUSTER, &risen.history, Quorums::Overlap);
        assert!(!check.ok && check.detail.contains("del k"), "{check:?}");
    }
}
