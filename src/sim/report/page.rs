//! The report as a single, self-contained HTML page with no external resources or scripts.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use minijinja::syntax::SyntaxConfig;
use minijinja::{Environment, UndefinedBehavior, Value, context};

use super::chart::Chart;
use super::failure::{self, Suggestion, Summary};
use super::series::slices;
use super::stats::{self, OfKind};
use super::{Setting, json, options, text, timeline};
use crate::base::time::Duration;
use crate::sim::drive::run::Ended;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;

/// The maximum number of time slices in the chart.
const SLICES: u64 = 160;

/// A label and the text shown next to it.
type Named = (String, String);

/// Renders the page, with a trailing newline.
pub fn render(ended: &Ended, setting: &Setting) -> String {
    render_with(ended, setting, Value::from(()), &failure::suggestions(ended, setting))
}

/// Renders the page with the given failure explanation and suggested commands.
pub fn render_with(ended: &Ended, setting: &Setting, explanation: Value, next: &[Suggestion]) -> String {
    let world = &ended.world;
    let slices = slices(world.history(), world.now(), SLICES, |one| stats::waited_until(world, one));
    let spans = timeline::spans(ended);
    let chart = Chart { end: world.now(), spans: &spans, slices: &slices };
    let (reached, missed): (Vec<_>, Vec<_>) = world.facts().partition(|(_, count)| *count > 0);
    let kinds = stats::by_kind(world);
    let context = context! {
        scenario => world.scenario().name.0.as_str(),
        seed => ended.seed,
        verdict => ended.verdict.name(),
        passed => ended.verdict == Verdict::Pass,
        reasons => ended.reasons.clone(),
        summary => Summary::of(ended).map(|of| context! {
            parts => std::vec![
                ("promised", of.promised), ("seen", of.seen), ("where", of.place),
                ("also failed", of.also_failed.join(", ")),
            ],
            context => of.context,
        }),
        explanation => explanation,
        next => next.to_vec(),
        figures => figures(world, setting),
        slice => slices[0].span().to_string(),
        chart => chart.draw(),
        spans => spans.iter().map(|span| [span.label.clone(), span.note.clone()]).collect::<Vec<_>>(),
        checks => ended.checks.iter().map(|check| context! {
            name => check.name, ok => check.ok, detail => check.detail.as_str(),
        }).collect::<Vec<_>>(),
        parted => kinds.iter().any(|of| of.phases.is_some()),
        operations => kinds.iter().map(operations).collect::<Vec<_>>(),
        failures => stats::failures(world.history()),
        faults => stats::faults(world).iter().map(|count| context! {
            kind => count.kind.name(), attempted => count.attempted, effective => count.effective,
        }).collect::<Vec<_>>(),
        facts => reached.iter().map(|(fact, count)| (fact.name(), *count)).collect::<Vec<_>>(),
        missed => missed.iter().map(|(fact, _)| fact.name()).collect::<Vec<_>>(),
        options => named_options(world),
        trace_hash => json::hash(world.trace_hash()),
        state_hash => json::hash(ended.state_hash()),
        replay => setting.replay.as_str(),
    };
    fill(context)
}

/// Renders the template. The template is compiled into the binary, so tests can catch any errors in it.
fn fill(context: Value) -> String {
    let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
    let mut environment = Environment::new();
    environment.set_syntax(syntax.expect("only whitespace handling differs from the default syntax"));
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    let page = environment.render_named_str("page.html", include_str!("page.html"), context);
    page.expect("every template variable is supplied") + "\n"
}

/// Returns a run's key figures, such as the number of operations.
fn figures(world: &World, setting: &Setting) -> Vec<Named> {
    let classes = stats::Classes::of(world.history());
    let latency = |writes| {
        let latency =
            stats::latency(world.history().iter().filter(|operation| operation.is_write() == writes));
        latency.map_or("none".into(), |of| format!("{} / {}", Duration(of.p50), Duration(of.p99)))
    };
    let share = classes.availability().map_or("none".into(), stats::percent);
    let per_second = u128::from(world.events()) * 1_000_000_000 / u128::from(setting.wall_ns.max(1));
    let figures = [
        ("operations", classes.total().to_string()),
        ("succeeded", share),
        ("reads, p50 / p99", latency(false)),
        ("writes, p50 / p99", latency(true)),
        ("simulated", world.now().to_string()),
        ("took", Duration(setting.wall_ns).to_string()),
        ("events", world.events().to_string()),
        ("events per second", per_second.to_string()),
        ("messages", world.network().counts().offered.to_string()),
    ];
    figures.map(|(name, text)| (name.into(), text)).into()
}

/// Returns the statistics for one kind of operation as a table row.
fn operations(of: &OfKind) -> Vec<String> {
    let classes = of.classes;
    let counts = [classes.ok, classes.rejected, classes.unknown].map(|count| count.to_string());
    let latency = match of.latency {
        Some(of) => [of.p50, of.p90, of.p99, of.p999, of.max].map(|span| Duration(span).to_string()),
        None => [const { "–" }; 5].map(String::from),
    };
    let shares = of.phases.iter().flatten().map(text::available);
    [String::from(of.kind.name())].into_iter().chain(counts).chain(latency).chain(shares).collect()
}

/// Returns the options shown in the text report, each with its label.
fn named_options(world: &World) -> Vec<Named> {
    let lines = options::options(world);
    let named = lines.lines().map(|line| line.split_once(' ').unwrap_or((line, "")));
    named.map(|(name, text)| (name.into(), text.trim().into())).collect()
}
