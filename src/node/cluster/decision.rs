//! [`Decision`]: the messages that members exchange to decide on the next layout ([`decide`](super::decide)).

use crate::base::codec::{Decode, Encode};
use crate::quorum::ballot::{Answer, Ask, Ballot};
use crate::ring::layout::{Layout, LayoutId};

/// A consensus message about the next layout, whose ID is `next`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Decision {
    pub next: LayoutId,
    pub ballot: Ballot,
    pub step: DecisionStep,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum DecisionStep {
    Ask(Ask<Layout>),
    Answer(Answer<Layout>),
}

impl Decision {
    /// Returns whether a correct node could have sent this message.
    pub fn is_valid(&self) -> bool {
        let layout = match &self.step {
            DecisionStep::Ask(Ask::Accept(layout)) => Some(layout),
            DecisionStep::Answer(Answer::Promised { accepted, .. }) => {
                accepted.as_ref().map(|(_, layout)| layout)
            }
            DecisionStep::Ask(Ask::Promise)
            | DecisionStep::Answer(Answer::Accepted { .. } | Answer::Refused(_)) => None,
        };
        layout.is_none_or(|layout| layout.id() == self.next && layout.validate().is_ok())
    }
}
