//! Listings: a page of keys includes every key that existed throughout the request, and no key that did not exist.
//!
//! A listing consults a majority of each key's replicas, so it observes every write that a majority has acknowledged.
//! Such a write is *final* for a page if it ended before the request began and has replaced every write that could
//! have the opposite effect. The check skips the keys without a final write, and those that the page marks as disputed.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::sorted::SortedSet;
use crate::base::time::Instant;
use crate::causal::context;
use crate::ring::token::slot_of;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::check::keys::by_key;
use crate::sim::judge::ghost::Ghost;
use crate::sim::judge::steady::period_of;
use crate::sim::world::World;
use crate::sim::world::lister::Listing;
use crate::sim::world::operation::{Class, End, Operation};

/// Checks the lister's pages, if the scenario has a lister.
pub fn check(world: &World, ghost: &Ghost) -> Option<Check> {
    let scenario = Some(world.scenario()).filter(|scenario| scenario.list_every.is_some())?;
    let strict = scenario.strict_clients();
    let is_observed = |write: &Operation, start, end| {
        let End::Written { durable, .. } = write.result else { return false };
        let n = period_of(ghost.steady.all(), write).map_or(scenario.replicas(), |period| period.n);
        let is_steady = !scenario.changes_layout() || period_of(ghost.steady.all(), write).is_some();
        (write.is_strong || strict[write.client as usize] || is_steady && 2 * durable > n)
            && !ghost.excuses(write)
            && !ghost.excuses(&Operation { start, end: Some(end), ..write.clone() })
    };
    let history = ghost.without_lost(world.history());
    Some(check_pages(scenario.nodes[0].cluster, &history, world.lister.listings(), is_observed))
}

/// `is_observed` returns whether a majority that responds between two later moments must know of a write.
fn check_pages(
    cluster: ClusterId,
    history: &[Operation],
    listings: &[Listing],
    is_observed: impl Fn(&Operation, Instant, Instant) -> bool,
) -> Check {
    let writes = by_key(history.iter().filter(|one| one.is_write() && one.class() != Class::Rejected));
    let (mut findings, mut compared) = (Findings::default(), 0);
    for Listing { host, from, start, reply } in listings {
        let Some((end, page)) = reply else { continue };
        let is_covered = |key: &Bytes| {
            let place = (slot_of(key), key.clone());
            *from <= place && page.next.as_ref().is_none_or(|next| place < *next)
        };
        let finding = |kind, key: &Bytes, what: &str| {
            let text = format!("a listing through n{} at {start} {what}", host + 1);
            Finding::new(kind, text).key(key).on_host(*host).at(*end)
        };
        let listed: SortedSet<&Bytes> = page.keys.iter().map(|(key, _)| key).collect();
        for key in listed.iter().filter(|&&key| !is_covered(key) || !writes.contains_key(key)) {
            findings
                .add(|| finding("stray-key", key, &format!("included {key:?}, which does not belong there")));
        }
        for (key, writes) in writes.iter().filter(|(key, _)| is_covered(key) && !page.disputed.contains(key))
        {
            let begun = &writes[..writes.partition_point(|write| write.start <= *end)];
            let has_ended = |write: &&&Operation| write.dot().is_some() && write.end < Some(*start);
            let Some(last) = begun.iter().rfind(has_ended).filter(|last| is_observed(last, *start, *end))
            else {
                continue;
            };
            let Some(exists) = final_effect(cluster, last, begun) else { continue };
            compared += 1;
            if exists != listed.contains(key) {
                let (kind, verb) =
                    if exists { ("key-missing", "omitted") } else { ("deleted-key", "included") };
                findings.add(|| finding(kind, key, &format!("{verb} {key:?} after {last}")).by(last));
            }
        }
    }
    findings.conclude("listing", format!("{compared} times, a page rightly included or omitted a key"))
}

/// Returns whether the key exists after `last`, or `None` if one of the other `writes` may have changed that.
fn final_effect(cluster: ClusterId, last: &Operation, writes: &[&Operation]) -> Option<bool> {
    let End::Written { context, .. } = &last.result else { return None };
    let (exists, seen) = (last.leaves_key()?, context::open(cluster, &last.key, context).ok()?);
    let is_harmless = |other: &&Operation| {
        other.leaves_key() == Some(exists)
            || other.dot().is_some_and(|dot| seen.covers(dot)) && !last.kind.is_relative()
    };
    writes.iter().all(is_harmless).then_some(exists)
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;
    use crate::base::id::Slot;
    use crate::causal::clock::Clock;
    use crate::causal::types::part::Holds;
    use crate::node::listing::Listed;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::world::operation::Kind;

    /// Returns the kinds of finding for a last page with `keys` that is requested after the sample's operations.
    fn findings(sample: &Sample, keys: &[&str]) -> Vec<&'static str> {
        let keys = keys.iter().map(|&key| (Bytes::from(key), Holds::Plain)).collect();
        let (start, page) = (Instant(u64::MAX), Listed { keys, ..Listed::default() });
        let listing =
            Listing { host: 0, from: (Slot(0), Bytes::default()), start, reply: Some((start, page.into())) };
        let check = check_pages(CLUSTER, &sample.history, &[listing], |_, _, _| true);
        check.findings.iter().map(|finding| finding.kind).collect()
    }

    #[test]
    fn a_page_must_agree_with_the_final_write() {
        let mut sample = Sample::default();
        assert_eq!(findings(&sample, &["k"]), ["stray-key"]);
        sample.write(Kind::Put, None);
        assert!(findings(&sample, &["k"]).is_empty());
        assert_eq!(findings(&sample, &[]), ["key-missing"]);
        sample.write(Kind::Delete, None);
        assert!(findings(&sample, &[]).is_empty());
        assert_eq!(findings(&sample, &["k"]), ["deleted-key"]);
    }

    #[test]
    fn a_delete_that_has_not_seen_the_value_decides_nothing() {
        let mut sample = Sample::default();
        sample.write(Kind::Put, None);
        sample.write(Kind::Delete, Some(&Clock::EMPTY));
        assert!(findings(&sample, &[]).is_empty() && findings(&sample, &["k"]).is_empty());
    }
}
