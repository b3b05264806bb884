//! [`TrialSetup`], and the parts that several trials use.

use std::format;
use std::ops::RangeInclusive;
use std::string::String;
use std::vec::Vec;

use crate::base::rng::Stream;
use crate::sim::scenario::swarm::draws::pick;

/// Timings for the trials that would otherwise have to simulate minutes of requests.
pub const BRISK: &str = "gossip_every = '100ms', suspect_after = '600ms', request_timeout = '500ms'";

/// One trial. The strings are TOML.
pub struct TrialSetup {
    pub nodes: u64,
    pub seconds: u64,
    /// Any other settings, including the expectations.
    pub settings: String,
    pub clients: Vec<String>,
    /// One fault per line.
    pub faults: String,
}

pub fn names(nodes: RangeInclusive<u64>) -> Vec<String> {
    nodes.map(|node| format!("n{node}")).collect()
}

pub fn sized(bytes: u64) -> String {
    format!("value_bytes = {{ min = {bytes}, max = {bytes} }}")
}

/// Returns clients that write about `keys` values through n1 in the given second.
pub fn fill(keys: u64, bytes: u64, second: u64) -> String {
    format!(
        "count = 32\nnodes = ['n1']\nkeys = {keys}\nchoice = 'sequential'\nrate = {keys}\nmix = {{ put = 1 }}
         start = '{second}s'\nstop = '{}s'\n{}",
        second + 1,
        sized(bytes)
    )
}

/// Returns clients that use one kind of value throughout the run.
pub fn mixed(rate: u64, draws: &mut Stream) -> String {
    let mix = pick(draws, &["get = 1, put = 1", "get = 1, update = 1", "incr = 1, sadd = 1", "strong = 1"]);
    format!("count = 10\nkeys = 200\nrate = {rate}\nmix = {{ {mix} }}")
}
