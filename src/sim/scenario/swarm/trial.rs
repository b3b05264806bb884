//! Trials: worlds that ask what a mechanism costs, or how soon it finishes.
//!
//! Amid arbitrary faults, a world can only demand correct replies and an eventual recovery. A node that sends all its
//! data twice passes such a test. A trial therefore has only one difficulty, and expects what the manual promises for
//! it. The seed draws the cluster, the sizes, the speeds and the victims. Most timings keep their default values.
//! Some trials combine two difficulties; see [pairs]. Others only reach a rare state; see [extremes]. Yet others
//! span continents; see [regions].

mod changes;
mod extremes;
mod loads;
mod pairs;
mod regions;
mod setup;

use std::format;

use crate::base::rng::Stream;
use crate::file::Problem;
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::{percent, pick};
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

/// The first trial has several distinct cases, so it is listed twice.
const PAIRS: [fn(&mut Stream) -> TrialSetup; 9] = [
    pairs::ill_observers,
    pairs::ill_observers,
    pairs::reads_alone,
    pairs::cramped_stand_in,
    pairs::distant_rivals,
    pairs::hung_disk,
    pairs::wrong_clocks,
    pairs::long_schism,
    pairs::relayed_stragglers,
];

const EXTREMES: [fn(&mut Stream) -> TrialSetup; 5] = [
    extremes::oversized_key,
    extremes::unseen_contexts,
    extremes::wide_damage,
    extremes::forgotten_origin,
    extremes::overdue_sweep,
];

const REGIONS: [fn(&mut Stream) -> TrialSetup; 7] = [
    regions::healthy,
    regions::healthy,
    regions::failure,
    regions::failure,
    regions::longer_routes,
    regions::narrow_routes,
    regions::narrow_routes,
];

/// Returns whether the seed's world is one of the trials in [regions]. They get a share of all worlds, because no other
/// world has such long round trips.
pub fn is_regional(draft: &Draft) -> bool {
    percent(&mut draft.stream("trial", "regions", 0), 4)
}

/// Returns whether the seed's trial is one of the [extremes], unless the world has a casualty.
fn is_extreme(draft: &Draft) -> bool {
    percent(&mut draft.stream("trial", "extreme", 0), 12)
}

/// Returns whether the seed's trial is a [`loads::busy_hiccup`]. Its share is small, because it takes seconds to run.
fn is_busy(draft: &Draft) -> bool {
    percent(&mut draft.stream("trial", "busy", 0), 5)
}

/// Returns whether the seed's trial is one of the [pairs].
pub fn is_pair(draft: &Draft) -> bool {
    percent(&mut draft.stream("trial", "pair", 0), 15)
}

/// Returns whether the seed's world is a [`pairs::stale_coordinator`] trial. No other world checks the effects of
/// commands with the default consistency, so this one gets a share of all worlds.
pub fn is_sloppy(draft: &Draft) -> bool {
    percent(&mut draft.stream("trial", "sloppy", 0), 4)
}

/// Draws everything that the file leaves open.
pub fn draw(draft: &mut Draft, has_casualty: bool) -> Result<(), Problem> {
    draft.require_free_choice("a trial")?;
    let draws = &mut draft.stream("trial", "kind", 0);
    // A casualty would stop the clients before they have overwritten an oversized key.
    let trials: &[fn(&mut Stream) -> TrialSetup] = if is_sloppy(draft) {
        &[pairs::stale_coordinator]
    } else if is_regional(draft) {
        &REGIONS
    } else if is_extreme(draft) && !has_casualty {
        &EXTREMES
    } else if is_pair(draft) {
        &PAIRS
    } else if is_busy(draft) && !has_casualty {
        &[loads::busy_hiccup]
    } else {
        &TRIALS
    };
    let (trial, consistency) = (pick(draws, trials), pick(draws, &["available", "quorum"]));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::scenario::Scenario;

    #[test]
    fn every_pair_and_extreme_is_a_valid_scenario() {
        let drafts = (0..600).map(|seed| Draft::new(seed, toml::Table::new()));
        for mut draft in drafts
            .filter(|draft| is_pair(draft) || is_extreme(draft) || is_sloppy(draft) || is_regional(draft))
        {
            draw(&mut draft, false).expect("an empty file is valid");
            let text = draft.text();
            assert_eq!(Scenario::read(&text, "drawn").err().map(|it| it.render("drawn", &text)), None);
        }
    }
}
