//! States exactly what `kvsim shrink` has shown about the run that it saves.

use std::format;
use std::string::String;

use crate::sim::shrink::plan::REMOVABLE;
use crate::sim::shrink::shrinker::{Shrinker, TimeUp};

const LISTED: &str =
    "1-minimal: the failure disappears if any single operation, fault or timing entry is removed";
const GENERATED: &str = "1-minimal as a load: the failure disappears if any single fault, client group or listed \
    operation is removed, or if a generated group loses about a quarter of its clients or of its time. Generated \
    operations were not removed individually";
const WHOLE_LOAD: &str = "1-minimal under the original load: the failure disappears if any single fault or listed \
    operation is removed";
const CAVEAT: &str = " The limit in [expect] was chosen for the whole run, so even a correct store may exceed it in \
    this plan.";
const VETTED: &str = " A plan counts only if it passes on the good build, as this one does.";

/// `begun` is the result of [`Shrinker::begin`], and `minimal` says whether the search has finished. If `is_vetted`,
/// every plan has had to pass on a [good build](super::good).
pub(super) fn certificate(
    shrinker: &Shrinker,
    begun: Result<bool, TimeUp>,
    minimal: bool,
    is_vetted: bool,
) -> String {
    let reason = match begun {
        Ok(true) if minimal => return claim(shrinker, is_vetted),
        Ok(false) if is_vetted => {
            "this is the original run. No plan made from it both fails in the same way and passes on the good build."
        }
        Ok(true) => "this is the best so far, the smallest run found within the time limit.",
        Ok(false) if shrinker.failure.is_missed_deadline() => {
            "this is the original run, because it misses the deadline even without any one of its client groups or \
             faults. A smaller run might miss the deadline merely because it lacks the cause of the expected fact."
        }
        Ok(false) if shrinker.failure.needs_obstacle() => {
            "this is the original run. Once it is converted into a plan, it either no longer fails in the same way, \
             or fails even without any one of its faults."
        }
        Ok(false) => {
            "this is the original run, because it no longer fails in the same way once it is converted into a plan."
        }
        Err(TimeUp) => {
            "the best so far is the original run, because no smaller run was found within the time limit. Allow \
             more with --time."
        }
    };
    format!("Not 1-minimal: {reason}")
}

fn claim(shrinker: &Shrinker, is_vetted: bool) -> String {
    let Shrinker { failure, best, seen, .. } = shrinker;
    let vetted = if is_vetted { VETTED } else { "" };
    if !shrinker.keeps_settings() {
        return format!(
            "{LISTED}, or any single setting in [{}]. The settings in [run], [cluster] and [clients], and `idle`, were \
             not minimised.{vetted}",
            REMOVABLE.join("], [")
        );
    }
    let generated = if failure.needs_whole_load() { WHOLE_LOAD } else { GENERATED };
    let parts = if best.is_generated() { generated } else { LISTED };
    let reach = seen.obstacle.as_ref().map_or(String::new(), |obstacle| {
        format!(
            " A plan counts only if it meets the limit without one of its client groups or faults. This one meets it \
             without {obstacle}."
        )
    });
    let kept = failure.operations.map_or("", |_| {
        " The expected values depend on every operation on the key, so a plan counts only if all of them keep their \
         results."
    });
    let caveat = if failure.is_over_limit() && !is_vetted { CAVEAT } else { vetted };
    format!("{parts}.{reach}{kept} The settings were not minimised.{caveat}")
}
