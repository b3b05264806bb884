//! [`DamageAge`]: how long each damaged table has had its present damage.
//!
//! A network volume that fails over rejects every read for some seconds and is intact afterwards. Only time tells such
//! an outage from a bad sector. A repair during the outage would destroy everything that the other replicas cannot
//! send: hints, promises, and writes that they have not received yet.

use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::storage::Suspect;

/// How long a node waits for read errors to pass before it gives up the only copy of a block. The transfer to the new
/// replicas waits for that block too.
pub const READ_ERRORS_PASS: Duration = Duration::from_secs(3600);

/// The damage of each table and the time at which it was first seen, by table number.
#[derive(Clone, Debug, Default, Hash)]
pub struct DamageAge(SortedMap<u64, (Suspect, Instant)>);

impl DamageAge {
    /// Records the present damage. A table's age restarts whenever its damage changes, so that a new outage does not
    /// inherit the age of an old bad sector.
    pub fn note(&mut self, suspects: &[Suspect], now: Instant) {
        let mut known = core::mem::take(&mut self.0);
        for suspect in suspects {
            let same = known.remove(&suspect.table).filter(|(known, _)| known == suspect);
            self.0.insert(suspect.table, same.unwrap_or_else(|| (suspect.clone(), now)));
        }
    }

    pub fn of(&self, table: u64, now: Instant) -> Duration {
        self.0.get(&table).map_or(Duration::ZERO, |&(_, since)| now.since(since))
    }
}
