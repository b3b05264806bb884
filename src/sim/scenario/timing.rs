//! The `run.timing` key, which lists the frames, syncs, requests and responses that deviate from the default (calm)
//! timing.

use std::format;
use std::string::String;
use std::vec::Vec;

use schemars::JsonSchema;
use serde::Deserialize;

use super::checked::{Checked, refuse};
use super::faults::Stage;
use super::place::Spanned;
use super::text::As;
use crate::base::time::{Duration, Instant};
use crate::sim::world::timing::{self, Choice, Course, KINDS, Subject, Timing};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListedChoice {
    at: As<Duration>,
    #[schemars(extend("enum" = KINDS))]
    what: Spanned<String>,
    node: Spanned<String>,
    to: Option<Spanned<String>>,
    /// If this key is omitted, the frame is lost.
    takes: Option<As<Duration>>,
    again: Option<As<Duration>>,
}

pub(super) fn check(typed: Option<&[ListedChoice]>, stage: &Stage) -> Checked<Timing> {
    let Some(typed) = typed else { return Ok(Timing::default()) };
    typed.iter().map(|one| choice(one, stage)).collect::<Checked<Vec<Choice>>>().map(Timing::listed)
}

fn choice(typed: &ListedChoice, stage: &Stage) -> Checked<Choice> {
    let ListedChoice { at, what, node, to, takes, again } = typed;
    let Some(kind) = KINDS.into_iter().find(|kind| kind == what.get_ref()) else {
        return refuse(what.span(), format!("unknown kind {}", what.get_ref()), KINDS.join(", "));
    };
    if timing::is_local(kind) && (to.is_some() || takes.is_none() || again.is_some()) {
        return refuse(
            what.span(),
            format!("a {kind} is not a frame"),
            "exactly the keys at, what, node and takes",
        );
    }
    if !timing::is_local(kind) && to.is_none() {
        return refuse(what.span(), "this frame has no recipient".into(), "a node, such as to = \"n2\"");
    }
    let subject = Subject { from: stage.node(node)?, to: stage.node(to.as_ref().unwrap_or(node))?, kind };
    let course = Course {
        takes: takes.map_or(Duration::ZERO, |takes| takes.0),
        is_lost: takes.is_none(),
        again: again.map(|again| again.0),
    };
    Ok(Choice { subject, at: Instant::ZERO + at.0, course })
}
