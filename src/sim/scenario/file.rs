//! The structure of a scenario file. The scenario reference in the manual documents each key, and the JSON Schema for
//! editors (`schema.rs`) is generated from these types.
//!
//! Values that must be consistent with other values carry their file positions (`Spanned`) for use in error messages.

use std::collections::BTreeMap;
use std::string::String;
use std::vec::Vec;

use schemars::JsonSchema;
use serde::Deserialize;

use super::faults::typed;
use super::limits::Chosen;
use super::place::Spanned;
use super::text::{As, Hash64, Spans};
use crate::base::rng::Ppm;
use crate::base::time::Duration;
use crate::quorum::tally::Level;
use crate::sim::world::addresses::Addressing;

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "expected true, false, \"siege\", \"lifecycle\", \"drill\", \"trial\", \"volley\" or \"all\""
)]
pub(super) enum Draw {
    Any(bool),
    Only(Family),
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Family {
    Siege,
    Standoff,
    Lifecycle,
    Drill,
    Trial,
    Volley,
    Casualty,
    Mixup,
    All,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    pub name: Option<String>,
    pub edition: Option<Spanned<u8>>,
    /// Set only until [`swarm`](super::swarm) has generated the values that the file omits.
    pub draw: Option<Draw>,
    pub cluster: Cluster,
    pub run: Run,
    #[serde(default)]
    #[schemars(schema_with = "super::limits::of_storage")]
    pub storage: Chosen,
    #[serde(default)]
    #[schemars(schema_with = "super::limits::all")]
    pub limits: Chosen,
    #[serde(default)]
    pub network: Network,
    #[serde(default)]
    pub disk: Disk,
    #[serde(default)]
    pub clocks: Clocks,
    #[serde(default)]
    pub clients: super::clients::Groups,
    #[serde(default)]
    pub fault: Vec<typed::Fault>,
    #[serde(default)]
    pub rates: BTreeMap<Spanned<String>, typed::Rate>,
    pub swarm: Option<typed::Swarm>,
    pub adversary: Option<typed::Adversary>,
    #[serde(default)]
    pub expect: super::expect::File,
    pub regression: Option<Regression>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Cluster {
    pub nodes: Spanned<u16>,
    pub founders: Option<Spanned<u16>>,
    pub step: Option<Spanned<As<Duration>>>,
    pub spares: Option<Spanned<u16>>,
    #[schemars(extend("enum" = ["auto", "manual"]))]
    pub join: Option<Spanned<String>>,
    pub n: Option<Spanned<u8>>,
    #[schemars(extend("enum" = ["available", "quorum"]))]
    pub consistency: Option<Spanned<String>>,
    pub r: Option<Spanned<As<Level>>>,
    pub w: Option<Spanned<As<Level>>>,
    pub sloppy: Option<bool>,
    pub addresses: Option<Addressing>,
    #[serde(default)]
    pub random_ids: bool,
    #[serde(default)]
    pub mixed_limits: bool,
    pub strong: Option<Spanned<Vec<String>>>,
    pub zones: Option<Spanned<Vec<String>>>,
    pub hosts: Option<Spanned<Vec<String>>>,
    pub capacities: Option<Spanned<Vec<u16>>>,
    pub request_timeout: Option<Spanned<As<Duration>>>,
    pub gossip_every: Option<Spanned<As<Duration>>>,
    pub suspect_after: Option<Spanned<As<Duration>>>,
    pub exchange_every: Option<Spanned<As<Duration>>>,
    pub scrub_every: Option<Spanned<As<Duration>>>,
    pub sweep_every: Option<Spanned<As<Duration>>>,
    pub hint_age_max: Option<Spanned<As<Duration>>>,
    pub grow_after: Option<Spanned<As<Duration>>>,
    pub shrink_after: Option<Spanned<As<Duration>>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Run {
    pub duration: Spanned<As<Duration>>,
    pub settle: Option<As<Duration>>,
    pub casualties: Option<Casualties>,
    pub heal_every: Option<As<Duration>>,
    pub list_every: Option<As<Duration>>,
    pub rehearse: Option<As<Ppm>>,
    pub transcripts: Option<bool>,
    pub epilogue: Option<u32>,
    pub events_max: Option<u64>,
    #[serde(default)]
    pub unrestricted: bool,
    pub entropy: Option<As<Hash64>>,
    pub timing: Option<Vec<super::timing::ListedChoice>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Casualties {
    pub nodes: Vec<Spanned<String>>,
    pub at: Option<As<Duration>>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Network {
    pub latency: Option<Spans>,
    pub tail: Option<As<Ppm>>,
    pub loss: Option<As<Ppm>>,
    pub duplication: Option<As<Ppm>>,
    pub shape: Option<Spanned<String>>,
    pub corruption: Option<As<Ppm>>,
    pub reordering: Option<Reordering>,
    pub bytes_per_second: Option<Spanned<u64>>,
}

/// Delays the given fraction of frames by up to `by`.
#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Reordering {
    pub share: As<Ppm>,
    pub by: As<Duration>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Disk {
    pub sync: Option<Spans>,
    pub slow: Option<As<Ppm>>,
    pub cold: Option<bool>,
    pub bytes: Option<Spanned<u64>>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Clocks {
    pub offset: Option<Spanned<As<Duration>>>,
    pub drift_ppm: Option<Spanned<u32>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Regression {
    #[serde(default)]
    pub seed: u64,
    pub verdict: Spanned<String>,
    pub trace_hash: Option<As<Hash64>>,
    pub state_hash: Option<As<Hash64>>,
    pub recorded: Option<Recorded>,
    pub story: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Recorded {
    pub events: u64,
    pub ok: u64,
    pub rejected: u64,
    pub unknown: u64,
    pub failed: Vec<String>,
}
