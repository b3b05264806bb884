//! [`AdversaryPlan`]: how often the adversary strikes and what it may target.

use std::vec::Vec;

use crate::base::time::Duration;
use crate::sim::world::fault::{Aim, FaultKind};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AdversaryPlan {
    /// The mean time between the adversary's faults.
    pub every: Duration,
    pub lasts_min: Duration,
    pub lasts_max: Duration,
    /// The adversary's aims, each with its compatible fault kinds.
    pub aims: Vec<(Aim, Vec<FaultKind>)>,
}
