//! Checks the lock's history with the independent linearizability checker in `todc-utils`.

use std::time::Instant;

use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

/// The minimum number of operations in each part of the history. The checker's memory use is quadratic in this number.
const PART: usize = 500;

/// An operation on the lock, with its result. A result of `None` means that the outcome is unknown.
#[derive(Clone, Debug)]
pub enum Act {
    Acquire(String, Option<bool>),
    Release(String, Option<bool>),
    /// A read and the holder that it returned.
    Read(Option<String>),
}

impl Act {
    fn holder(&self) -> Option<&String> {
        match self {
            Act::Acquire(token, _) | Act::Release(token, _) => Some(token),
            Act::Read(holder) => holder.as_ref(),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Record {
    pub act: Act,
    pub start: Instant,
    /// The time of the response, or `None` if the operation may take effect at any time after its start.
    pub end: Option<Instant>,
}

struct Lock;

impl Specification for Lock {
    type State = Option<String>;
    type Operation = Act;

    fn init() -> Option<String> {
        None
    }

    fn apply(act: &Act, holder: &Option<String>) -> (bool, Option<String>) {
        let (result, succeeds, next) = match act {
            Act::Read(seen) => return (seen == holder, holder.clone()),
            Act::Acquire(token, result) => (result, holder.is_none(), Some(token.clone())),
            Act::Release(token, result) => (result, holder.as_ref() == Some(token), None),
        };
        (result.is_none_or(|result| result == succeeds), if succeeds { next } else { holder.clone() })
    }
}

/// Returns whether the history is linearizable. The history is checked in parts, each of which ends with a successful
/// acquisition that overlaps no other completed operation. An operation with an unknown outcome belongs to every part
/// that it could affect, up to the time `horizon(start)`.
pub fn is_linearizable(mut records: Vec<Record>, horizon: impl Fn(Instant) -> Instant) -> bool {
    records.sort_by_key(|record| record.start);
    let (known, unknown): (Vec<_>, Vec<_>) = records.into_iter().partition(|record| record.end.is_some());
    let (mut first, mut latest) = (0, None);
    (0..known.len()).all(|at| {
        let (record, next) = (&known[at], known.get(at + 1));
        let is_alone = latest < Some(record.start) && next.is_some_and(|next| record.end < Some(next.start));
        latest = latest.max(record.end);
        let is_cut = at - first >= PART && is_alone && matches!(record.act, Act::Acquire(_, Some(true)));
        if !is_cut && next.is_some() {
            return true;
        }
        // The last acquisition is also the first operation of the next part.
        let part = &known[std::mem::replace(&mut first, at)..=at];
        let open =
            unknown.iter().filter(|one| Some(one.start) <= latest && horizon(one.start) >= part[0].start);
        // Each operation with an unknown outcome can double the search space, so first try only those whose token
        // appears in this part. If an operation takes effect, its token usually appears in another operation.
        let seen = open.clone().filter(|one| part.iter().any(|other| other.act.holder() == one.act.holder()));
        is_part_linearizable(part.iter().chain(seen)) || is_part_linearizable(part.iter().chain(open))
    })
}

fn is_part_linearizable<'a>(records: impl Iterator<Item = &'a Record>) -> bool {
    let mut events = Vec::new();
    for (number, Record { act, start, end }) in records.enumerate() {
        events.push(((false, Some(*start), false), number, Action::Call(act.clone())));
        events.push(((end.is_none(), *end, true), number, Action::Response(act.clone())));
    }
    events.sort_by_key(|event| event.0);
    let actions = events.into_iter().map(|(_, number, action)| (number, action));
    WGLChecker::<Lock>::is_linearizable(History::from_actions(actions.collect()))
}

#[test]
fn a_second_holder_is_detected_in_any_part_of_a_long_history() {
    let began = Instant::now();
    let at = |tick: u64| began + std::time::Duration::from_micros(tick);
    let pass =
        |pass: u64| [Act::Acquire(pass.to_string(), Some(true)), Act::Release(pass.to_string(), Some(true))];
    let acts = (0..600).flat_map(pass).zip(0..);
    let records: Vec<_> =
        acts.map(|(act, n)| Record { act, start: at(2 * n), end: Some(at(2 * n + 1)) }).collect();
    assert!(is_linearizable(records.clone(), |start| start));
    for release in [1, 501, 1_001] {
        let mut broken = records.clone();
        broken.remove(release);
        assert!(!is_linearizable(broken, |start| start), "{release}");
    }
}
