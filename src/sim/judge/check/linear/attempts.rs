//! Merges the attempts of a request. If a client retries a write with the same request identifier, the store applies
//! the write at most once. The store may apply the first attempt and then acknowledge a retry much later.

use std::vec::Vec;

use crate::base::id::RequestId;
use crate::base::limits::DONE_MAX;
use crate::base::sorted::SortedMap;
use crate::sim::world::operation::{Class, Operation};

/// The interval in which an operation takes effect. If the end is `None`, the operation may take effect at any time
/// after the start, or never.
pub type Window = (u64, Option<u64>);

/// Returns the window of each operation on a key. A request's last attempt stands for the whole request, and its other
/// attempts yield `None`. However, if the store may have forgotten the request, each attempt has its own window.
pub fn windows(operations: &[&Operation]) -> Vec<Option<Window>> {
    let mut windows: Vec<_> = operations.iter().map(|one| Some((one.start.0, known_end(one)))).collect();
    let mut requests: SortedMap<RequestId, Vec<usize>> = SortedMap::new();
    for (place, operation) in operations.iter().enumerate() {
        if let Some(request) = operation.request.filter(|_| operation.class() != Class::Rejected) {
            requests.entry(request).or_default().push(place);
        }
    }
    for attempts in requests.values() {
        let [first, .., last] = attempts[..] else { continue };
        let (start, end) = (operations[first].start.0, known_end(operations[last]));
        let is_remembered = overlapping(operations, start, end) <= DONE_MAX;
        for &place in attempts {
            // If the store has forgotten the request, each attempt may have taken effect.
            windows[place] = (!is_remembered).then_some((operations[place].start.0, None));
        }
        // The last attempt's response may report the first attempt's effect, even if the request was forgotten.
        windows[last] = Some((start, end));
    }
    windows
}

fn known_end(operation: &Operation) -> Option<u64> {
    operation.end.filter(|_| operation.class() != Class::Unknown).map(|end| end.0)
}

/// Returns the number of attempts that may have taken effect between `start` and `end`.
fn overlapping(operations: &[&Operation], start: u64, end: Option<u64>) -> usize {
    let is_within = |one: &&&Operation| {
        one.request.is_some()
            && one.class() != Class::Rejected
            && end.is_none_or(|end| one.start.0 <= end)
            && known_end(one).is_none_or(|end| end >= start)
    };
    operations.iter().filter(is_within).count()
}
