//! What all the parts of a drill share.

use toml::Table;

use crate::sim::scenario::swarm::draft::Draft;

/// The time by which the cluster has formed, and the clients start.
pub const FORMED: u64 = 500;

/// The properties of a drill that all its parts depend on.
pub struct Stage {
    pub nodes: u64,
    /// The time of the first strike.
    pub start: u64,
    /// The time between two rounds of strikes.
    pub beat: u64,
    pub end: u64,
}

/// Applies settings, given as TOML, unless the file or an earlier part has already set them.
pub fn suggest(draft: &mut Draft, settings: &str) {
    for (table, entries) in &settings.parse::<Table>().expect("drawn settings are valid TOML") {
        for (key, value) in entries.as_table().expect("each setting belongs to a table") {
            draft.set(table, key, |_| Some(value.clone()));
        }
    }
}
