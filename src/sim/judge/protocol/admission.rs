//! [`Admission`]: checks that a joining node hears from an earlier member before it trusts its series. Sweeps may have
//! passed the node by while it was waiting, and other newcomers know no better.

use crate::sim::judge::check::finding::Finding;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::protocol::subject::Subject;
use crate::sim::world::observation::Observation;

/// What the judge knows about one process.
#[derive(Clone, Debug, Default, Hash)]
pub struct Admission {
    /// The versions of the layouts in force after the last step, and whether they listed the node.
    last: Option<((u32, u32), bool)>,
    /// Whether the node has yet to hear from an earlier member.
    is_unconfirmed: bool,
}

impl Admission {
    /// Returns the state for a process that may have been admitted and confirmed in steps that the judge has missed.
    pub fn unobserved() -> Admission {
        Admission { last: Some(((0, 0), true)), is_unconfirmed: false }
    }

    pub fn step(&mut self, step: &[Observation], node: &Subject) -> Option<Finding> {
        let (me, placement) = (node.node.id(), node.node.placement()?);
        let history = placement.history();
        if self.last.is_none_or(|last| last.0 != history.versions()) {
            let before = self.last.replace((history.versions(), placement.member(me).is_some()));
            let is_new = history.is_joining(me) && !before.is_some_and(|before| before.1);
            let mut elders = history.layouts()[0].nodes();
            self.is_unconfirmed = is_new && elders.any(|elder| !placement.layout().is_lost(elder));
        }
        let is_elder = |from| history.layouts()[0].member(from).is_some();
        self.is_unconfirmed = self.is_unconfirmed
            && !step.iter().any(|seen| matches!(*seen, Observation::Heard { from } if is_elder(from)));
        let deed = "trusted its series while joining, although it had not heard from any earlier member";
        (self.is_unconfirmed && node.node.sweep().numbered > 0)
            .then(|| node.finding("series-unconfirmed", None, deed))
    }
}
