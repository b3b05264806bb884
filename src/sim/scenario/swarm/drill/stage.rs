//! What all the parts of a drill share.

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
