//! Executes the actions that access keys. A connection runs an action in the background if the command has many keys or
//! is part of a transaction.

use std::vec::Vec;

use crate::real::redis::action::Action;
use crate::real::redis::form::Form;
use crate::real::redis::handle::Handle;
use crate::real::redis::keys::Touch;
use crate::real::redis::resp::Value;

/// Returns the keys that an action accesses.
pub fn touches(action: &Action) -> Vec<Touch> {
    match action {
        Action::Ask { requests, .. } => requests.iter().map(Touch::of).collect(),
        Action::Task(task) => task.touches.clone(),
        _ => Vec::new(),
    }
}

/// Executes an action and returns the reply.
pub async fn perform(action: Action, handle: &Handle) -> Value {
    match action.within_limits(handle.server.node.value_max) {
        Action::Reply(value) => value,
        Action::Ask { requests, shape, full } => {
            let inherited = handle.inherited(&requests[0].options);
            let outcomes = handle.ask(requests.into_iter().collect()).await;
            outcomes.map_or_else(Value::Error, |outcomes| Form { shape, full, inherited }.reply(outcomes))
        }
        Action::Task(task) => task.run(handle).await,
        other => unreachable!("{other:?} uses no keys"),
    }
}
