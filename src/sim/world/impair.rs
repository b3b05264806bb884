//! Host impairments: a pause, a slow processor, a short input queue, stalled syncs or a slow disk.

use std::vec::Vec;

use crate::base::time::Duration;
use crate::sim::world::fault::FaultKind;
use crate::storage::JobId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Impairment {
    /// The process is suspended, like a virtual machine during live migration. The disk keeps working.
    Pause,
    /// Computation is slower by this factor.
    Slow(u32),
    /// At most this many inputs may be queued. Excess frames are dropped, and excess client requests are refused.
    Queue(u32),
    /// All syncs hang.
    Stall,
    /// Every disk operation is slower by this factor.
    Lag(u32),
}

impl Impairment {
    pub fn kind(&self) -> FaultKind {
        match self {
            Impairment::Pause => FaultKind::Pause,
            Impairment::Slow(_) => FaultKind::Slow,
            Impairment::Queue(_) => FaultKind::Queue,
            Impairment::Stall => FaultKind::Stall,
            Impairment::Lag(_) => FaultKind::Lag,
        }
    }
}

/// A host's active impairments and the work that they have suspended.
#[derive(Clone, Debug, Default, Hash)]
pub struct Impairments {
    active: Vec<(usize, Impairment)>,
    /// The jobs whose next slices are suspended until the pause ends.
    pub slices: Vec<JobId>,
    /// The syncs suspended until the stall ends.
    pub syncs: Vec<u64>,
    /// The faults that have taken effect since this list was last cleared. May contain duplicates.
    met: Vec<usize>,
}

impl Impairments {
    pub fn begin(&mut self, fault: usize, what: Impairment) {
        self.active.push((fault, what));
    }

    pub fn end(&mut self, fault: usize) {
        self.active.retain(|(active, _)| *active != fault);
    }

    /// Discards the suspended work of a process that has exited.
    pub fn forget(&mut self) {
        self.slices.clear();
        self.syncs.clear();
    }

    /// Returns whether the process is paused. This method marks the fault as effective, so call it only for work that a
    /// pause would delay.
    pub fn pauses(&mut self) -> bool {
        self.meet(|what| matches!(what, Impairment::Pause))
    }

    /// Returns whether the process is paused, without marking the fault as effective.
    pub fn is_paused(&self) -> bool {
        self.active.iter().any(|(_, what)| *what == Impairment::Pause)
    }

    /// Returns whether syncs are stalled. This method marks the fault as effective, so call it only for a sync that a
    /// stall would delay.
    pub fn stalls(&mut self) -> bool {
        self.meet(|what| matches!(what, Impairment::Stall))
    }

    /// Returns whether syncs are stalled, without marking the fault as effective.
    pub fn stalls_now(&self) -> bool {
        self.active.iter().any(|(_, what)| *what == Impairment::Stall)
    }

    /// Returns whether an input queue with `waiting` inputs is full.
    pub fn overflows(&mut self, waiting: usize) -> bool {
        self.meet(|what| matches!(what, Impairment::Queue(limit) if waiting >= *limit as usize))
    }

    /// Returns how long a computation takes on this host if it takes `span` on a healthy one. If several impairments
    /// slow the host down, only the worst applies: compounding three 1000x slowdowns would stall the host for hours.
    pub fn computing(&mut self, span: Duration) -> Duration {
        let mut factor = 1;
        self.meet(|what| matches!(what, Impairment::Slow(by) if { factor = factor.max(*by); true }));
        span.saturating_mul(factor.into())
    }

    /// Returns how long a disk operation takes on this host if it takes `span` on a healthy one.
    pub fn disk(&mut self, span: Duration) -> Duration {
        let mut factor = 1;
        let any = span > Duration::ZERO;
        self.meet(|what| matches!(what, Impairment::Lag(by) if { factor = factor.max(*by); any }));
        span.saturating_mul(factor.into())
    }

    /// Returns the faults that slow the disk down.
    pub fn lags(&self) -> impl Iterator<Item = usize> {
        self.active.iter().filter(|(_, what)| matches!(what, Impairment::Lag(_))).map(|&(fault, _)| fault)
    }

    pub fn met(&mut self) -> &mut Vec<usize> {
        &mut self.met
    }

    /// Returns whether any active impairment satisfies `is_it`, and marks each matching fault as effective.
    fn meet(&mut self, mut is_it: impl FnMut(&Impairment) -> bool) -> bool {
        let before = self.met.len();
        self.met.extend(self.active.iter().filter(|(_, what)| is_it(what)).map(|(fault, _)| *fault));
        self.met.len() > before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_impairment_has_only_its_own_effect() {
        let mut impairments = Impairments::default();
        let second = Duration::from_secs(1);
        for (fault, what) in [
            Impairment::Pause,
            Impairment::Slow(3),
            Impairment::Queue(2),
            Impairment::Stall,
            Impairment::Lag(5),
        ]
        .into_iter()
        .enumerate()
        {
            impairments.begin(fault, what);
        }
        assert!(!impairments.overflows(1) && impairments.met.is_empty());
        assert_eq!(impairments.disk(Duration::ZERO), Duration::ZERO);
        assert!(impairments.met.is_empty());
        assert!(impairments.pauses() && impairments.stalls() && impairments.overflows(2));
        assert_eq!(impairments.computing(second), Duration::from_secs(3));
        assert_eq!(impairments.disk(second), Duration::from_secs(5));
        assert_eq!(impairments.met, [0, 3, 2, 1, 4]);
        impairments.begin(5, Impairment::Slow(2));
        assert_eq!(impairments.computing(second), Duration::from_secs(3));
        impairments.end(5);
        impairments.end(1);
        assert_eq!(impairments.computing(second), second);
        impairments.end(0);
        assert!(!impairments.pauses() && !impairments.is_paused());
    }
}
