//! Each test lets a correct cluster run, and shows several judges a distorted account of it.

use std::format;
use std::sync::Arc;
use std::vec::Vec;

use crate::base::id::{NodeId, RequestId};
use crate::base::time::{Duration, Instant, WallTime};
use crate::causal::dot::{Actor, Write, base_beyond_sweeps};
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::{Edit, Update};
use crate::node::message::{Held, Message};
use crate::node::request::{Command, Outcome, Rejection, Request};
use crate::node::wire::Sender;
use crate::sim::drive::simulation::Simulation;
use crate::sim::judge::protocol::Protocol;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::scenario::Scenario;
use crate::sim::world::observation::Observation;

/// A finding, and a distortion that must cause it.
type Distortion = (&'static str, fn(&mut Observation));

/// An observation that no rule takes into account.
const HIDDEN: Observation = Observation::Founded;

fn assert_found(cluster: &str, clients: &str, fault: &str, distortions: &[Distortion]) {
    let text = format!(
        "fault = [{fault}]\n[cluster]\ngossip_every = '100ms'\n{cluster}\n[run]\nduration = '5s'\n\
         transcripts = true\n\
         [clients]\ncount = 4\nkeys = 9\nstart = '1s'\nthink = {{ min = '1ms', max = '40ms' }}\n{clients}"
    );
    let mut simulation = Simulation::new(Scenario::read(&text, "test").expect("a valid scenario").into(), 7);
    let mut judges: Vec<_> =
        distortions.iter().enumerate().map(|(at, it)| (at, it, Protocol::new(5))).collect();
    while !judges.is_empty() && simulation.world.now() < Instant::ZERO + Duration::from_secs(5) {
        simulation.step();
        let Simulation { world, judge } = &simulation;
        judges.retain_mut(|(_, (kind, distort), protocol)| {
            let mut step = world.observations().to_vec();
            step.iter_mut().for_each(distort);
            step.iter().all(|seen| {
                let &Observation::Stepped { host, .. } = seen else {
                    protocol.observe(seen, world, &judge.ghost, &judge.stable);
                    return true;
                };
                let node = Subject::on(host, world, &judge.ghost, &judge.stable);
                protocol.stepped(host, &step, node).is_none_or(|finding| finding.kind != *kind)
            })
        });
    }
    assert_eq!(simulation.judge.protocol().check().findings, []);
    assert_eq!(judges.iter().map(|(at, it, _)| (at, it.0)).collect::<Vec<_>>(), [], "these went unnoticed");
}

/// Returns a write that no node has.
fn foreign() -> Siblings {
    let (mut siblings, actor) = (Siblings::default(), Actor::of_life(NodeId(99), 1));
    siblings.put(
        Write { actor, above: base_beyond_sweeps(1, 0), stamp: WallTime(0), id: None },
        None,
        Some("v".into()),
    );
    siblings
}

fn request(seen: &mut Observation, change: fn(&mut Request)) {
    if let Observation::Requested { request, .. } = seen {
        change(Arc::make_mut(request));
    }
}

fn outcome(seen: &mut Observation, change: fn(&mut Outcome)) {
    if let Observation::Replied { outcome, .. } = seen {
        change(outcome);
    }
}

fn hide_copies(seen: &mut Observation) {
    if matches!(seen, Observation::Received { from, message: Message::Fetched { .. } } if from.node != NodeId(2))
    {
        *seen = HIDDEN;
    }
}

fn hide_fetches(seen: &mut Observation) {
    if matches!(seen, Observation::Sent { message: Message::Fetch { .. }, .. }) {
        *seen = HIDDEN;
    }
}

/// Makes each write look as if it had replaced everything, including itself.
fn empty_writes(seen: &mut Observation) {
    if let Observation::Sent { message: Message::Store { siblings, .. }, .. } = seen {
        *siblings = Siblings::replaced(siblings.clock().clone()).into();
    }
}

#[test]
fn a_read_must_use_the_context_and_the_copies_that_it_receives() {
    fn find_nothing(outcome: &mut Outcome) {
        let (values, is_deleted, context, sources) = Default::default();
        *outcome = Outcome::Found { values, is_deleted, context, sources };
    }
    let distortions: [Distortion; 3] = [
        ("context-ignored", |seen| outcome(seen, find_nothing)),
        ("denied-without-a-replica", |seen| outcome(seen, find_nothing)),
        ("replica-not-repaired", |seen| {
            if let Observation::Received {
                from: Sender { node: NodeId(1), .. },
                message: Message::Fetched { held, .. },
            } = seen
            {
                *held = Held::Siblings(foreign().into());
            }
        }),
    ];
    assert_found("nodes = 3", "sessions = true\nmix = { get = 1, update = 1 }", "", &distortions);
}

#[test]
fn a_plain_write_must_reflect_its_request_and_the_reports() {
    let distortions: [Distortion; 4] = [
        ("write-altered", empty_writes),
        ("request-forgotten", |seen| request(seen, |it| it.id = Some(RequestId { client: 99, number: 1 }))),
        ("gave-up-early", |seen| outcome(seen, |it| *it = Outcome::Rejected(Rejection::Stopping))),
        ("report-ignored", |seen| {
            if let Observation::Received { message: Message::Stored { beside, .. }, .. } = seen {
                *beside = Some(foreign().into());
            }
        }),
    ];
    assert_found("nodes = 4", "mix = { put = 1 }", "", &distortions);
}

#[test]
fn a_rewrite_must_replace_every_value_of_its_coordinator() {
    let distortions: [Distortion; 1] = [("rewrite-outdated", |seen| {
        if let Observation::Sent { message: Message::Store { siblings, .. }, .. } = seen {
            std::sync::Arc::make_mut(siblings).merge(&foreign());
        }
    })];
    assert_found("nodes = 3", "mix = { rewrite = 1 }", "", &distortions);
}

#[test]
fn a_strict_increment_must_catch_up_in_time_and_keep_all_totals() {
    let distortions: [Distortion; 3] = [
        ("edited-a-stale-copy", hide_copies),
        ("applied-too-late", |seen| request(seen, |it| it.options.timeout = Some(Duration(1)))),
        ("total-dropped", |seen| {
            if matches!(seen, Observation::Sent { message: Message::Store { op, .. }, .. } if op.0 % 3 == 0) {
                empty_writes(seen);
            }
        }),
    ];
    assert_found("nodes = 3\nsloppy = false", "mix = { incr = 1 }", "", &distortions);
}

#[test]
fn a_sloppy_removal_must_ask_the_other_replicas() {
    let add_becomes_removal = |seen: &mut Observation| {
        request(seen, |it| {
            it.command = Command::Edit { edits: [Edit { field: None, update: Update::Clear }].into() }
        });
    };
    assert_found("nodes = 3", "mix = { sadd = 1 }", "", &[("edited-a-stale-copy", add_becomes_removal)]);
}

#[test]
fn all_replicas_must_confirm_an_expiry() {
    assert_found(
        "nodes = 3",
        "mix = { expire = 1 }\nstop = '1200ms'",
        "",
        &[("expiry-unconfirmed", hide_copies)],
    );
}

#[test]
fn a_crashed_node_must_fetch_a_key_before_it_continues_with_its_actor() {
    let crash = "{ crash = { at = '1500ms', for = '10ms', node = 'n1', on = 'now' } }";
    assert_found("nodes = 3", "mix = { put = 1 }", crash, &[("actor-resumed-early", hide_fetches)]);
}

#[test]
fn hints_must_be_read_and_must_reach_their_targets() {
    let distortions: [Distortion; 3] = [
        ("keeper-not-asked", |seen| {
            if matches!(seen, Observation::Sent { to: 1.., .. }) {
                hide_fetches(seen);
            }
        }),
        ("hint-misdirected", |seen| {
            if let Observation::Sent { meant, .. } = seen {
                *meant = Some(NodeId(99));
            }
        }),
        ("hint-deleted-early", |seen| {
            if let Observation::Received { from, .. } = seen {
                from.layout.version = 0;
            }
        }),
    ];
    // The node announces its stop, so the writes get stand-ins, whose hints the requests need.
    let stop = "{ stop = { at = '1100ms', for = '1s', node = 'n1' } }";
    assert_found("nodes = 4", "mix = { get = 1, put = 1 }", stop, &distortions);
}
