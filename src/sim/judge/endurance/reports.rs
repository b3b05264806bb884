//! What the status of a sound member must say about lasting faults.

use std::format;
use std::string::String;

use super::health::Health;
use crate::base::id::{NodeId, Slot};
use crate::base::sorted::SortedSet;
use crate::base::time::Duration;
use crate::node::status::{MemberStatus, Reachability};
use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::face::Core;

pub fn false_report(node: &Core, health: &Health) -> Option<Finding> {
    let text = format!("the status of {} {}", node.id(), error(node, health)?);
    Some(Finding::new("wrong-status", text).on([node.id()]))
}

/// The cut links that a member has reported, each as that member and its peer. A peer whose heartbeats take a detour
/// may look healthy now and then, so one report is enough.
#[derive(Clone, Debug, Default, Hash)]
pub struct NoticedCuts(SortedSet<(NodeId, NodeId)>);

impl NoticedCuts {
    /// Records the present reports, and returns the first cut that has never been reported.
    pub fn update(&mut self, health: &Health) -> Option<Finding> {
        let mut hidden = None;
        for node in health.members() {
            let (me, members) = (node.id(), node.placement().into_iter().flat_map(|it| it.layout().nodes()));
            for peer in members.filter(|&peer| health.is_cut(me, peer)) {
                self.0.extend((!node.node().look().reaches(peer)).then_some((me, peer)));
                hidden = hidden.or(Some((me, peer)).filter(|link| !self.0.contains(link)));
            }
        }
        let (me, peer) = hidden?;
        Some(
            Finding::new("wrong-status", format!("{me} has never reported its broken link to {peer}"))
                .on([me]),
        )
    }
}

fn error(node: &Core, health: &Health) -> Option<String> {
    let (me, look) = (node.id(), node.node().look());
    let (status, placement) = (look.status(), look.placement()?);
    for member in status.members.iter().filter(|it| it.slots.is_some()) {
        if let Some(error) = error_about(member, me, health) {
            return Some(format!("wrongly says that {} {error}", member.node));
        }
    }
    let shown = |node| status.members.iter().find(|it| it.node == node).map(|it| it.hints);
    if let Some(kept) =
        node.outlook().hints.iter().find(|it| shown(it.target).is_some_and(|hints| hints != it.hints as u64))
    {
        return Some(format!("miscounts its hints for {}", kept.target));
    }
    let count = |is_missing: &dyn Fn(NodeId) -> bool| -> u32 {
        let is_short =
            |slot| placement.replicas(slot).iter().any(|&it| placement.keeps(it, slot) && is_missing(it));
        placement.runs().filter(|run| is_short(Slot(run.start))).map(|run| run.len() as u32).sum()
    };
    let is_changing = placement.history().is_changing();
    let least = count(&|other| {
        health.running(other).is_none_or(|it| it.is_full() || it.is_rebuilding() && !is_changing)
    });
    let most = count(&|other| is_changing || !health.connects(me, other));
    if !(least..=most).contains(&status.slots_short) {
        return Some(format!(
            "counts {} slots that are short of copies instead of {least} to {most}",
            status.slots_short
        ));
    }
    let lacks_majority = |has: &dyn Fn(NodeId) -> bool| {
        placement.layout().nodes().filter(|&it| has(it)).count() <= placement.layout().members().len() / 2
    };
    if lacks_majority(&|it| health.running(it).is_some()) && look.missing_majority().is_empty() {
        return Some("does not report that the majority is lost".into());
    }
    let dead = look.sweep_waits_for().into_iter().find(|&it| health.running(it).is_none())?;
    (status.sweep_wait.span == Duration::ZERO)
        .then(|| format!("does not say how long the sweep has waited for {dead}"))
}

fn error_about(member: &MemberStatus, observer: NodeId, health: &Health) -> Option<&'static str> {
    let is_up = member.state == Reachability::Up;
    let Some(actual) = health.running(member.node) else { return is_up.then_some("is up") };
    if !health.connects(observer, member.node) {
        return None;
    }
    let claims = [
        (!is_up, "is unresponsive"),
        (member.has_broken_link, "has a broken link"),
        (member.lacks_layout && (member.node == observer || !member.is_fetching), "lacks the layout"),
        (member.keeps_hints != (actual.hints() > 0), "has hints, or has none"),
    ];
    claims.into_iter().find_map(|(holds, text)| holds.then_some(text))
}
