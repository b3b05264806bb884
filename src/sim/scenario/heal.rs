//! [`HealPlan`]: how often the simulator copies a running world and checks that the copy can recover.

use core::hash::{Hash, Hasher};

use crate::base::time::Duration;

/// The maximum interval between successive copies of a running world. If the interval is zero, no copies are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealPlan {
    pub every: Duration,
}

/// Hashes exclude the heal plan. Copies do not affect the original world, so worlds that differ only in this setting
/// must have equal hashes.
impl Hash for HealPlan {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
