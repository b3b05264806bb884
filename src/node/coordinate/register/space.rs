//! Rejects changes for which a majority has no disk space. Once a change has been proposed, its client could only be
//! told, after the timeout, that the outcome is unknown.

use crate::node::context::Context;
use crate::node::replica::store::Store;
use crate::node::request::{Alteration, Command, Request};
use crate::quorum::register::Poll;

/// Returns whether the replicas with space for `request` are too few for a majority, although enough are usable.
/// Deletes are always attempted, because gossip does not tell a full disk from one that still stores them.
pub fn is_lacking(request: &Request, poll: &Poll, store: &mut Store, ctx: &mut Context) -> bool {
    let is_full = store.engine.is_full();
    let (with_space, needed) = poll.usable(|node| match node == ctx.me() {
        true => !is_full && !store.engine.is_short_of_space(),
        false => ctx.usable(node) && ctx.view.standing(node).load.has_space(),
    });
    if with_space >= needed {
        return false;
    }
    // A disk that is almost full still accepts a value that does not grow, such as a renewed lock.
    match &request.command {
        Command::Put { value, .. } | Command::Alter(Alteration::Swap { value: Some(value), .. }) => {
            is_full || store.load(&request.key, ctx.disk).is_ok_and(|held| held.value_bytes() < value.len())
        }
        Command::Alter(Alteration::Append(_)) => true,
        Command::Edit { .. } => is_full && !request.command.adds_no_data(),
        Command::Get { .. } | Command::Delete { .. } | Command::Alter(Alteration::Swap { .. }) => false,
    }
}
