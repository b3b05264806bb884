//! [`Form`]: how to build a command's reply from the outcomes of its requests.

use crate::node::request::Options;
use crate::real::redis::reply::Outcomes;
use crate::real::redis::resp::Value;
use crate::real::redis::shape::Shape;
use crate::real::redis::{full_reply, reply};

#[derive(Clone, Debug)]
pub struct Form {
    pub shape: Shape,
    /// Whether to reply with the map described in [`full_reply`].
    pub full: bool,
    /// The options that the command inherits from its connection.
    pub inherited: Options,
}

impl Form {
    /// Returns whether the reply to a successful command contains a context.
    pub fn shows_context(&self) -> bool {
        self.full || matches!(self.shape, Shape::KvGet | Shape::KvWrite)
    }

    /// Builds the reply from `outcomes`. If an inherited option caused an error, the message indicates where the option
    /// was set.
    pub fn reply(&self, outcomes: impl Outcomes) -> Value {
        let blamed =
            outcomes.as_ref().iter().find(|outcome| reply::is_caused_by(outcome, &self.inherited)).cloned();
        let reply = if self.full { full_reply::reply } else { reply::reply };
        match (reply(&self.shape, outcomes), blamed) {
            (Value::Error(error), Some(outcome)) => {
                Value::Error(reply::blame(error, &outcome, &self.inherited))
            }
            (value, _) => value,
        }
    }
}
