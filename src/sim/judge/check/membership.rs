//! Membership: whenever a node fails or recovers, the news reaches all nodes within the number of gossip rounds that
//! the scenario allows. In addition, no running, reachable node is ever declared down.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::time::Duration;
use crate::sim::judge::check::finding::{Check, Finding, Findings, NOT_MEASURED};
use crate::sim::judge::membership::Membership;

/// Checks that no undisturbed node was declared down. `within` is the maximum time for news to reach all nodes.
pub fn convictions(membership: &Membership, within: Duration) -> Check {
    let mut findings = Findings::default();
    for wrong in membership.wrong(within) {
        let (by, node, well) = (wrong.by + 1, wrong.node + 1, wrong.undisturbed);
        findings.add(|| {
            let text = format!(
                "n{by} declared n{node} down at {}, although n{node} had run undisturbed for {well}",
                wrong.at
            );
            Finding::new("wrongly-down", text).on_host(wrong.by).on_host(wrong.node).at(wrong.at)
        });
    }
    let excused = membership.excused(within);
    findings.conclude("convictions", format!("no undisturbed node was declared down; {excused} excused"))
}

/// Checks that news of every failure and recovery reached all nodes within `rounds_max` gossip rounds. `every` is the
/// gossip interval.
pub fn check(membership: &Membership, rounds_max: u32, every: Duration) -> Check {
    let mut findings = Findings::default();
    let mut told: Vec<String> = Vec::new();
    for news in membership.news() {
        let name = news.name();
        let finding = |kind, text| Finding::new(kind, text).on_host(news.node).at(news.at);
        match news.rounds(every) {
            None if !news.missed.is_empty() => findings.add(|| {
                let (count, one) = (news.missed.len(), news.missed[0] + 1);
                let text =
                    format!("{name} ended before n{one} learned of it; {count} of the nodes missed it");
                finding("news-missed", text)
            }),
            None => findings.add(|| finding("news-lost", format!("{name} never reached all nodes"))),
            Some(rounds) if rounds > u64::from(rounds_max) => {
                let text = || format!("{name} took {rounds} rounds to reach all nodes");
                findings.add(|| finding("news-late", text()));
            }
            Some(rounds) => {
                let after = news.first.unwrap_or(news.at).since(news.at);
                told.push(format!(
                    "{name} was noticed after {after} and was known to all nodes {rounds} rounds later"
                ));
            }
        }
    }
    if membership.news().is_empty() {
        findings.add(|| Finding::new(NOT_MEASURED, "no node failed, so there was no news".into()));
    }
    let nodes = membership.nodes();
    let log2 = usize::BITS - nodes.saturating_sub(1).leading_zeros();
    let told = told.join("; ");
    findings.conclude("membership", format!("{nodes} nodes (log2: {log2}); {told}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;
    use crate::sim::judge::membership::{Conviction, News};

    const EVERY: Duration = Duration(10);

    fn failure() -> News {
        let (first, all) = (Some(Instant(150)), Some(Instant(185)));
        News { node: 6, failed: true, at: Instant(100), first, all, missed: Vec::new() }
    }

    fn check_of(news: News) -> Check {
        check(&Membership::with(1000, std::vec![news], Vec::new()), 5, EVERY)
    }

    #[test]
    fn the_check_passes_if_news_spreads_quickly_enough() {
        let check = check_of(failure());
        let told = "1000 nodes (log2: 10); \
                    the failure of n7 was noticed after 50ns and was known to all nodes 4 rounds later";
        assert!(check.ok && check.detail == told, "{check:?}");
    }

    #[test]
    fn late_or_lost_news_is_detected() {
        for (news, told) in [
            (News { all: None, ..failure() }, "never reached all nodes"),
            (
                News { all: None, missed: std::vec![1], ..failure() },
                "ended before n2 learned of it; 1 of the nodes missed it",
            ),
            (News { all: Some(Instant(210)), ..failure() }, "took 6 rounds"),
        ] {
            let check = check_of(news);
            assert!(!check.ok && check.detail.contains(told), "{check:?}");
        }
        assert!(!check(&Membership::with(3, Vec::new(), Vec::new()), 5, EVERY).ok, "nothing was tested");
    }

    #[test]
    fn the_check_fails_if_a_running_node_is_declared_down() {
        let convicted =
            |undisturbed| Conviction { by: 1, node: 2, at: Instant(500), undisturbed: Duration(undisturbed) };
        let convictions_of = |convicted| {
            convictions(&Membership::with(3, Vec::new(), std::vec![convicted]), EVERY.saturating_mul(5))
        };
        let check = convictions_of(convicted(51));
        assert!(!check.ok && check.detail.contains("n2 declared n3 down"), "{check:?}");
        let stale = convictions_of(convicted(50));
        assert!(
            stale.ok && stale.detail.ends_with("1 excused"),
            "a conviction within the grace period should be excused: {stale:?}"
        );
    }
}
