//! Consistency levels: with W, PW, DW and `zones`, a client specifies how many nodes must acknowledge a write and how
//! many replicas must have the write on disk. Each acknowledgement must report at least these numbers. With R, PR and
//! `zones`, a client specifies how many replicas must have a read's result on disk. Each read response must report at
//! least that many replicas, and only a replica can tell that a key does not exist.
//!
//! This check trusts the coordinator's report. The [`audit`](crate::sim::judge::audit) checks that a write is actually
//! stored on the reported number of disks, and [`recency`](super::recency) checks what overlapping quorums guarantee.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::sorted::SortedMap;
use crate::causal::context;
use crate::node::config::Config;
use crate::node::consistency::{Consistency, Durability, Options};
use crate::node::request::Sources;
use crate::quorum::tally::Level;
use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::judge::steady::{Period, period_of};
use crate::sim::scenario::{Asked, Scenario};
use crate::sim::world::operation::{End, Operation};

/// Checks every acknowledged write and every successful read issued by the scenario's clients. `was_short` says whether
/// any node has lacked disk space.
pub fn check(scenario: &Scenario, history: &[Operation], periods: &[Period], was_short: bool) -> Check {
    let mut findings = Findings::default();
    // Levels such as `quorum` and `all` depend on the actual number of replicas, which can be less than N.
    let fewest = scenario.fewest_replicas();
    let mut by_n: SortedMap<u8, Vec<Asked>> = SortedMap::new();
    let (mut reads, mut writes) = (0u64, 0u64);
    // Consistency levels have no effect on registers.
    for operation in history.iter().filter(|operation| !operation.is_strong) {
        let n = period_of(periods, operation).map_or(fewest, |period| period.n);
        let asked = by_n.entry(n).or_insert_with(|| asked_by_clients(scenario, n, was_short));
        let Some(asked) = asked.get(operation.client as usize) else { continue };
        match operation.result {
            End::Written { .. } => writes += 1,
            End::Found { .. } => reads += 1,
            _ => {}
        }
        if let Some((kind, why)) = short(&operation.result, asked).or_else(|| denied(operation, scenario)) {
            findings.add(|| Finding::new(kind, format!("{operation}: {why}")).by(operation));
        }
    }
    findings.conclude("levels", format!("{writes} writes and {reads} reads, all at the requested level"))
}

/// Returns the levels that each client requests, assuming that every key has `n` replicas.
fn asked_by_clients(scenario: &Scenario, n: u8, was_short: bool) -> Vec<Asked> {
    let config = Config { n, ..scenario.nodes[0].clone() };
    // Clients are numbered group by group.
    let groups = scenario.clients.iter().map(|plan| {
        // During a layout change, the requested zone count applies only to the newest layout. However, the coordinator
        // counts the write's copies separately for each layout and reports the smallest count, which may be less than
        // requested. This check therefore ignores the zone count.
        let zones = if scenario.changes_layout() { Some(0) } else { plan.options.zones };
        let options = Options { zones, ..plan.options.clone() };
        let asked = Asked::of(&options, &config);
        if !scenario.changes_layout() {
            return (plan.count, Asked { sources: sources(scenario, &options, &config, was_short), ..asked });
        }
        // During a layout change, one of the layouts may also have no replica in the client's zone. A local quorum then
        // requires nothing under that layout, so this check applies local quorums only to the required number of
        // acknowledgements.
        let at_least = Asked::of(&without_local_quorums(&options, &config), &config);
        (plan.count, Asked { acks: asked.acks, ..at_least })
    });
    groups.flat_map(|(count, asked)| std::iter::repeat_n(asked, count as usize)).collect()
}

/// Returns the number of replicas that must have a read's result in a cluster whose layout never changes.
fn sources(scenario: &Scenario, options: &Options, config: &Config, was_short: bool) -> u8 {
    let all = options.resolve(&config.consistency);
    let has_one_zone = scenario.nodes.iter().all(|node| node.site.zone == config.site.zone);
    let plain = |level| match level {
        Level::LocalQuorum | Level::EachQuorum if has_one_zone => Some(Level::Quorum),
        level => Some(level),
    };
    // If every node is a replica, only a replica without disk space can stand in, namely for itself.
    let sloppy = Some(all.sloppy && (was_short || scenario.nodes.len() > usize::from(config.n)));
    Asked::of(&Options { r: plain(all.r), pr: plain(all.pr), sloppy, ..options.clone() }, config).sources
}

/// Returns the options with each local quorum replaced by 0.
fn without_local_quorums(options: &Options, config: &Config) -> Options {
    let free = |level| if level == Level::LocalQuorum { Level::Count(0) } else { level };
    let all = options.resolve(&config.consistency);
    let dw = match all.dw {
        Durability::Replicas(level) => Durability::Replicas(free(level)),
        Durability::AsAcknowledged => all.dw,
    };
    Consistency { r: free(all.r), pr: free(all.pr), w: free(all.w), pw: free(all.pw), dw, ..all }.into()
}

/// Returns the kind and text of a finding if a read found no trace of its key although no replica answered, or if it
/// lacks the context that every simulated client asks for. The other checks would skip such a read.
fn denied(read: &Operation, scenario: &Scenario) -> Option<(&'static str, String)> {
    if matches!(&read.result, End::Found { context, .. } if context.is_empty()) {
        return Some(("no-context", "returned no context".into()));
    }
    let End::Found { sources: Sources { replicas: 0, .. }, context, .. } = &read.result else { return None };
    let seen = context::open(scenario.nodes[0].cluster, &read.key, context).ok()?;
    seen.is_empty().then(|| ("denied-by-stand-ins", "found nothing, but no replica had answered".into()))
}

/// Returns the kind and text of a finding if the result falls short of the consistency level that the client requested.
fn short(result: &End, asked: &Asked) -> Option<(&'static str, String)> {
    match result {
        End::Written { acks, .. } if *acks < asked.acks => {
            let text = format!("acknowledgements: {acks}, requested: {}", asked.acks);
            Some(("too-few-nodes", text))
        }
        End::Written { durable, .. } if *durable < asked.disks => {
            let text = format!("replicas with the write on disk: {durable}, requested: {}", asked.disks);
            Some(("too-few-disks", text))
        }
        End::Written { hints, durable, .. } if durable + hints < asked.copies => {
            let text = format!("nodes with a copy on disk: {}, requested: {}", durable + hints, asked.copies);
            Some(("too-few-disks", text))
        }
        End::Found { sources, .. } if sources.replicas < asked.sources => {
            let (replicas, asked) = (sources.replicas, asked.sources);
            let text = format!("replicas with the result on disk: {replicas}, requested: {asked}");
            Some(("too-few-sources", text))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::clock::Clock;
    use crate::sim::judge::check::sample::{CLUSTER, Sample};
    use crate::sim::world::operation::Kind;
    use std::vec;

    /// Checks one write by `client`. `said` contains the counts reported by the coordinator: acknowledgements, replicas
    /// with the write on disk, and hints.
    fn checked(clients: &str, client: u32, said: (u8, u8, u8)) -> Check {
        let text = format!("[cluster]\nnodes = 3\n[run]\nduration = \"9s\"\n{clients}");
        let mut sample = Sample::default();
        sample.write(Kind::Put, Some(&Clock::EMPTY));
        let write = &mut sample.history[0];
        write.client = client;
        if let End::Written { acks, durable, hints, .. } = &mut write.result {
            (*acks, *durable, *hints) = said;
        }
        check(&Scenario::read(&text, "levels").expect("a valid scenario"), &sample.history, &[], false)
    }

    #[test]
    fn a_write_acknowledged_below_the_requested_level_is_detected() {
        for (clients, least) in [
            ("", (2, 2, 0)),
            ("", (2, 1, 1)),
            ("", (2, 0, 2)),
            ("[clients]\nsloppy = false", (2, 2, 0)),
            ("[clients]\nw = 3", (3, 1, 2)),
            ("[clients]\nw = 3\npw = 2", (3, 2, 1)),
            ("[clients]\nw = \"all\"\ndw = 1", (3, 1, 0)),
            ("[clients]\nw = 1\ndw = 2", (1, 2, 0)),
        ] {
            assert!(checked(clients, 0, least).ok, "{clients}: {least:?}");
            let (acks, durable, hints) = least;
            let mut fewer = vec![(acks - 1, durable, hints)];
            fewer.extend(durable.checked_sub(1).map(|durable| (acks, durable, hints)));
            fewer.extend(hints.checked_sub(1).map(|hints| (acks, durable, hints)));
            for said in fewer {
                assert!(!checked(clients, 0, said).ok, "{clients}: {said:?}");
            }
        }
    }

    #[test]
    fn only_a_replica_can_tell_that_a_key_does_not_exist() {
        let text = "[cluster]\nnodes = 5\n[run]\nduration = \"9s\"\n[clients]\ncount = 9";
        let mut scenario = Scenario::read(text, "levels").expect("a valid scenario");
        scenario.nodes[0].cluster = CLUSTER;
        for (is_written, replicas, is_ok) in [(false, 0, false), (false, 1, true), (true, 0, true)] {
            let mut sample = Sample::default();
            if is_written {
                sample.write(Kind::Put, Some(&Clock::EMPTY));
            }
            sample.read();
            let mut read = sample.history.pop().expect("the read");
            if let End::Found { sources, .. } = &mut read.result {
                sources.replicas = replicas;
            }
            assert_eq!(check(&scenario, &[read], &[], false).ok, is_ok, "{is_written} {replicas}");
        }
    }

    #[test]
    fn a_read_from_too_few_replicas_is_detected() {
        for (clients, least) in [
            ("consistency = \"quorum\"", 2),
            ("consistency = \"quorum\"\nr = 3", 3),
            ("pr = 2", 2),
            ("zones = 2", 2),
        ] {
            let cluster = "[cluster]\nnodes = 3\nzones = [\"a\", \"b\", \"c\"]\n[run]\nduration = \"9s\"";
            let text = format!("{cluster}\n[clients]\n{clients}");
            let scenario = Scenario::read(&text, "levels").expect("a valid scenario");
            let checked = |count: u8| {
                let mut sample = Sample::default();
                sample.read();
                if let End::Found { sources, .. } = &mut sample.history[0].result {
                    sources.replicas = count;
                }
                check(&scenario, &sample.history, &[], false).ok
            };
            assert!(checked(least) && !checked(least - 1), "{clients}");
        }
    }

    #[test]
    fn a_hint_does_not_count_if_the_level_requires_replicas() {
        for clients in ["sloppy = false", "consistency = \"quorum\"", "pw = 2", "dw = 2"] {
            let clients = format!("[clients]\n{clients}");
            assert!(!checked(&clients, 0, (2, 1, 1)).ok, "{clients}");
            assert!(checked(&clients, 0, (2, 2, 0)).ok, "{clients}");
        }
    }

    #[test]
    fn each_client_is_checked_against_the_level_of_its_own_group() {
        let clients = "[[clients]]\ncount = 2\nw = 1\n[[clients]]\nw = 3";
        assert!(checked(clients, 1, (1, 1, 0)).ok);
        let check = checked(clients, 2, (2, 2, 0));
        assert!(!check.ok && check.detail.contains("acknowledgements: 2, requested: 3"), "{check:?}");
    }
}
