//! Decodes the contexts in the responses for one key.

use std::rc::Rc;

use crate::base::id::ClusterId;
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::sim::world::operation::{End, Operation};

/// An operation and the clock in its response's context. The clock is `None` if the context is invalid.
pub type Response<'a> = (&'a Operation, Option<Rc<Clock>>);

/// Returns the responses that have a context, given the operations on one key. Decoding is slow, so a run of equal
/// contexts shares one clock.
pub fn responses<'a>(
    cluster: ClusterId,
    operations: impl Iterator<Item = &'a Operation>,
) -> impl Iterator<Item = Response<'a>> {
    let (mut token, mut clock) = (None, None);
    operations.filter_map(move |operation| {
        let (End::Found { context, .. } | End::Written { context, .. }) = &operation.result else {
            return None;
        };
        if !context.is_empty() && token.replace(context) != Some(context) {
            clock = context::open(cluster, &operation.key, context).ok().map(Rc::new);
        }
        (!context.is_empty()).then(|| (operation, clock.clone()))
    })
}
