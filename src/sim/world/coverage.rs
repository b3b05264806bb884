//! [`Coverage`]: a record of which facts occurred together with which kinds of fault.
//!
//! Many bugs appear only when two rare conditions coincide. A fact and a fault in the same run may be far apart in
//! time, so they count as a pair only if the fact occurred during or shortly after the fault.

use std::vec::Vec;

use crate::base::time::{Duration, Instant};
use crate::node::fact::Fact;
use crate::sim::world::fault::{Effect, Fault, FaultKind};

/// How long facts are still attributed to a fault after it ends.
const AFTERMATH: Duration = Duration::from_secs(1);

/// A set of fault kinds, with one bit per kind.
type Kinds = u64;

#[derive(Clone, Debug, Hash)]
pub struct Coverage {
    /// The fault kinds with which each fact has coincided, indexed by [`Fact`].
    met: Vec<Kinds>,
    /// The kinds of the active and recently ended faults, and the time at which this cached set expires.
    now: Kinds,
    until: Instant,
}

impl Default for Coverage {
    fn default() -> Coverage {
        Coverage { met: std::vec![0; Fact::ALL.len()], now: 0, until: Instant::ZERO }
    }
}

impl Coverage {
    /// Records that `fact` occurred at `now`.
    pub fn note(&mut self, fact: Fact, faults: &[Fault], effects: &[Effect], now: Instant) {
        if now >= self.until {
            self.refresh(faults, effects, now);
        }
        self.met[fact as usize] |= self.now;
    }

    /// Invalidates the cached set of kinds. Must be called whenever a fault starts or ends.
    pub fn expire(&mut self) {
        self.until = Instant::ZERO;
    }

    fn refresh(&mut self, faults: &[Fault], effects: &[Effect], now: Instant) {
        (self.now, self.until) = (0, Instant(u64::MAX));
        for (fault, effect) in faults.iter().zip(effects) {
            let Some(began) = effect.began.filter(|_| !effect.refused) else { continue };
            // A crash is instantaneous, but it may be followed by a period of downtime.
            let lasts =
                fault.action.ends() || fault.action.kind() == FaultKind::Crash && fault.lasts.is_some();
            let over = effect.ended.or((!lasts).then_some(began)).map(|ended| ended + AFTERMATH);
            if over.is_none_or(|over| now < over) {
                self.now |= bit(fault.action.kind());
                self.until = self.until.min(over.unwrap_or(self.until));
            }
        }
    }

    /// Returns all (fact, fault kind) pairs that occurred together.
    pub fn pairs(&self) -> impl Iterator<Item = (Fact, FaultKind)> {
        Fact::ALL.iter().flat_map(|&fact| {
            let met = self.met[fact as usize];
            FaultKind::DRAWN
                .into_iter()
                .filter(move |kind| met & bit(*kind) != 0)
                .map(move |kind| (fact, kind))
        })
    }
}

fn bit(kind: FaultKind) -> Kinds {
    1 << kind as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::world::fault::Action;
    use crate::sim::world::impair::Impairment;

    #[test]
    fn a_fact_is_paired_with_active_and_recently_ended_faults() {
        let action = Action::Host { node: 0, what: Impairment::Pause };
        let faults = [Fault { at: Instant(0), lasts: None, action, drawn: false, aim: None }];
        let second = |number: u64| Instant(number * 1_000_000_000);
        let met = |ended: Option<Instant>, now| {
            let effect = Effect { began: Some(second(1)), ended, ..Effect::default() };
            let mut coverage = Coverage::default();
            coverage.note(Fact::Recovered, &faults, &[effect], now);
            coverage.pairs().collect::<Vec<_>>()
        };
        let pair = (Fact::Recovered, FaultKind::Pause);
        assert_eq!(met(None, second(9)), [pair]);
        assert_eq!(met(Some(second(2)), Instant(second(3).0 - 1)), [pair]);
        assert_eq!(met(Some(second(2)), second(3)), []);
    }

    #[test]
    fn the_active_faults_are_recomputed_when_a_fault_starts() {
        let action = Action::Host { node: 0, what: Impairment::Pause };
        let faults = [Fault { at: Instant(0), lasts: None, action, drawn: false, aim: None }];
        let mut effects = [Effect::default()];
        let mut coverage = Coverage::default();
        coverage.note(Fact::Recovered, &faults, &effects, Instant(1));
        effects[0].began = Some(Instant(2));
        coverage.expire();
        coverage.note(Fact::MemberUp, &faults, &effects, Instant(2));
        assert_eq!(coverage.pairs().collect::<Vec<_>>(), [(Fact::MemberUp, FaultKind::Pause)]);
    }
}
