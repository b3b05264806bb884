//! Trials: worlds that ask what a mechanism costs, or how soon it finishes.
//!
//! Amid arbitrary faults, a world can only demand correct replies and an eventual recovery. A node that sends all its
//! data twice passes such a test. A trial therefore has only one difficulty, and expects what the manual promises for
//! it. The seed draws the cluster, the sizes, the speeds and the victims. Most timings keep their default values.

mod changes;
mod loads;
mod setup;

use std::format;

use crate::base::rng::Stream;
use crate::file::Problem;
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::pick;
use crate::sim::scenario::swarm::trial::setup::TrialSetup;

/// The first trial has by far the most cases, so it is listed three times.
const TRIALS: [fn(&mut Stream) -> TrialSetup; 20] = [
    changes::data_moves_once,
    changes::data_moves_once,
    changes::data_moves_once,
    changes::narrow_links,
    changes::busy_links,
    changes::broken_link,
    changes::disabled_member,
    changes::forming,
    changes::idle_transfer,
    loads::returning_replica,
    loads::distant_zones,
    loads::narrow_handoff,
    loads::weak_member,
    loads::burst,
    loads::lost_frames,
    loads::repeated_outages,
    loads::hot_keys,
    loads::power_cuts,
    loads::healthy,
    loads::lost_zone,
];

/// Draws everything that the file leaves open.
pub fn draw(draft: &mut Draft) -> Result<(), Problem> {
    if draft.get("cluster", "nodes").is_some()
        || draft.made.values().any(toml::Value::is_array)
        || draft.made.contains_key("clients")
    {
        let message = "a trial chooses its own nodes, clients and faults".into();
        return Err(Problem {
            message,
            span: None,
            allowed: Some("other settings, or `draw = true`".into()),
        });
    }
    let draws = &mut draft.stream("trial", "kind", 0);
    let (trial, consistency) = (pick(draws, &TRIALS), pick(draws, &["available", "quorum"]));
    let TrialSetup { nodes, seconds, settings, clients, faults } = trial(draws);
    draft.suggest(&settings);
    draft.suggest(&format!(
        "run = {{ duration = '{seconds}s', heal_every = '0s', settle = '600s' }}
         cluster = {{ nodes = {nodes}, consistency = '{consistency}' }}
         expect.idle = true"
    ));
    clients.iter().for_each(|group| draft.push("clients", group));
    faults.lines().for_each(|fault| draft.push("fault", fault));
    Ok(())
}
