//! [`TypedPart`]: one part of a value of a convergent type.

use alloc::vec::Vec;
use core::fmt;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::id::RequestId;
use crate::base::limits::{KEY_MAX, VALUE_MAX};
use crate::base::sorted::OrderBy;
use crate::base::time::WallTime;
use crate::causal::dot::{Actor, Dot};

/// The maximum number of request IDs that an actor normally keeps per counter. If other actors applied some of the same
/// increments, the actor keeps those IDs as well, up to twice this limit in total.
pub const RECENT_MAX: usize = 128;
/// The maximum magnitude of an actor's total. The limit is 2^37 times the largest increment, so no realistic sum comes
/// close. The sum of all actors' totals for a key fits in an `i128`.
pub(super) const TOTAL_MAX: i128 = 1 << 100;

/// One write's contribution to a value of a convergent type. The write's dot identifies the part.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct TypedPart {
    pub dot: Dot,
    /// The write's timestamp, from the coordinator's hybrid clock. It determines the winner among register assignments
    /// and among changes to the key's lifetime.
    pub stamp: WallTime,
    /// The map field that the part belongs to, or `None` if it belongs to the key itself.
    pub field: Option<Bytes>,
    pub content: PartContent,
}

/// The content of a part.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum PartContent {
    /// A set member.
    Member(Bytes),
    /// A register value.
    Assigned(Bytes),
    /// The increments that one actor has applied.
    Counted(Counted),
    /// The totals that the actors had reached when the counter was deleted, sorted by actor.
    Cleared(Vec<Cleared>),
    /// A change to the key's expiry time; `None` if the key no longer expires. This kind of part never belongs to a
    /// field.
    Expires(Option<WallTime>),
}

/// The increments that one actor has applied to a counter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Counted {
    /// The sum of all increments that the actor has applied, including deleted ones whose record has not been swept.
    pub total: i128,
    /// The actor's most recent increments that carried a request ID, oldest first.
    pub recent: Vec<Step>,
}

/// An increment that has been applied, with its request ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Step {
    /// The counter component of the increment's dot. The dot's actor is the same as the part's.
    pub counter: u64,
    pub id: RequestId,
    pub by: i64,
}

/// The client number that marks a step as withdrawn. Clients draw their numbers at random, so none has this one. To
/// builds before version 21, such a step looks like a request that is never retried.
const WITHDRAWN: u64 = u64::from_be_bytes(*b"withdraw");

impl Step {
    /// Returns the step as it is kept after the actor's write number `at` has subtracted it from the total again.
    pub(super) fn withdrawn(self, at: u64) -> Step {
        Step { id: RequestId { client: WITHDRAWN, number: at }, ..self }
    }

    /// Returns the counter of the write that has withdrawn the step, if any.
    pub(super) fn withdrawn_at(&self) -> Option<u64> {
        (self.id.client == WITHDRAWN).then_some(self.id.number)
    }
}

/// The total that an actor had reached when the counter was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Cleared {
    pub actor: Actor,
    /// The counter component of the deleted part's dot.
    pub upto: u64,
    pub total: i128,
}

impl Cleared {
    /// Returns the same total for the part whose dot `change` has replaced.
    pub(super) fn with_dot(self, change: impl Fn(Dot) -> Dot) -> Cleared {
        let dot = change(Dot { actor: self.actor, counter: self.upto });
        Cleared { actor: dot.actor, upto: dot.counter, ..self }
    }
}

/// The type of a map field, or of a key that is not a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum Kind {
    Counter,
    Set,
    Register,
}

/// The type of value that a key holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum Holds {
    /// Plain values, which only clients can merge.
    Plain,
    Leaf(Kind),
    Map,
}

/// The maximum number of bytes that a part needs for its dot, timestamp, tags and lengths, excluding its field and
/// content.
pub const OVERHEAD: usize = 64;

impl TypedPart {
    pub(super) fn member(&self) -> Option<&Bytes> {
        if let PartContent::Member(member) = &self.content { Some(member) } else { None }
    }

    pub(super) fn assigned(&self) -> Option<&Bytes> {
        if let PartContent::Assigned(value) = &self.content { Some(value) } else { None }
    }

    /// Returns whether the part belongs to a value, as opposed to setting the key's lifetime.
    pub fn is_typed(&self) -> bool {
        !matches!(self.content, PartContent::Expires(_))
    }

    /// Returns whether the part holds the totals of a counter or of a deleted counter.
    pub fn is_of_counter(&self) -> bool {
        matches!(self.content, PartContent::Counted(_) | PartContent::Cleared(_))
    }

    /// Returns the dot of the increment made by request `id`, if the part contains that increment.
    pub fn step(&self, id: RequestId) -> Option<Dot> {
        let PartContent::Counted(counted) = &self.content else { return None };
        let step = counted.recent.iter().find(|step| step.id == id)?;
        Some(Dot { actor: self.dot.actor, counter: step.counter })
    }

    /// Returns a copy in which `change` has been applied to every dot, including those in the content. A part that
    /// keeps its dot also keeps its content, because replicas compare only dots.
    pub(in crate::causal) fn with_dots(&self, change: impl Fn(Dot) -> Dot) -> TypedPart {
        let mut next = TypedPart { dot: change(self.dot), ..self.clone() };
        match &mut next.content {
            _ if next.dot == self.dot => {}
            PartContent::Counted(counted) => {
                for step in &mut counted.recent {
                    let changed = |counter| change(Dot { counter, ..self.dot }).counter;
                    step.counter = changed(step.counter);
                    *step = step.withdrawn_at().map_or(*step, |at| step.withdrawn(changed(at)));
                }
            }
            PartContent::Cleared(all) => {
                // A spare actor may have continued its count in a series that keeps its dots.
                let kept: Vec<Cleared> = all.iter().copied().filter(|it| it.actor.is_spare()).collect();
                all.iter_mut().for_each(|cleared| *cleared = cleared.with_dot(&change));
                all.extend(kept);
                all.order_by_key(|cleared| (cleared.actor, core::cmp::Reverse(cleared.upto)));
                all.dedup_by_key(|cleared| cleared.actor);
            }
            _ => {}
        }
        next
    }

    /// Returns an upper bound on the part's encoded size, in bytes. Every part's weight counts towards the key's size
    /// limits.
    pub fn weight(&self) -> usize {
        let content = match &self.content {
            PartContent::Member(bytes) | PartContent::Assigned(bytes) => bytes.len(),
            PartContent::Counted(counted) => counted.recent.len() * OVERHEAD,
            PartContent::Cleared(cleared) => cleared.len() * OVERHEAD,
            PartContent::Expires(_) => 0,
        };
        OVERHEAD + self.field.as_ref().map_or(0, |field| field.len()) + content
    }

    /// Returns whether a correct node could have created this part. Call this on every part decoded from untrusted
    /// bytes.
    pub fn is_valid(&self) -> bool {
        let content = match &self.content {
            PartContent::Member(bytes) | PartContent::Assigned(bytes) => bytes.len() <= VALUE_MAX,
            PartContent::Counted(counted) => counted.is_valid(self.dot),
            PartContent::Cleared(cleared) => {
                cleared.windows(2).all(|pair| pair[0].actor < pair[1].actor)
                    && cleared.iter().all(Cleared::is_valid)
            }
            PartContent::Expires(_) => self.field.is_none(),
        };
        self.dot.counter > 0 && self.field.as_ref().is_none_or(|field| field.len() <= KEY_MAX) && content
    }
}

impl Counted {
    fn is_valid(&self, dot: Dot) -> bool {
        (-TOTAL_MAX..=TOTAL_MAX).contains(&self.total)
            && self.recent.len() <= 2 * RECENT_MAX
            && self.recent.windows(2).all(|pair| pair[0].counter < pair[1].counter)
            && self.recent.iter().all(|step| (1..=dot.counter).contains(&step.counter))
    }
}

impl Cleared {
    fn is_valid(&self) -> bool {
        (-TOTAL_MAX..=TOTAL_MAX).contains(&self.total)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Counter => "a counter",
            Kind::Set => "a set",
            Kind::Register => "a register",
        })
    }
}

impl fmt::Display for Holds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Holds::Plain => f.write_str("a plain value"),
            Holds::Leaf(kind) => kind.fmt(f),
            Holds::Map => f.write_str("a map"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;

    #[test]
    fn renamed_actors_stay_sorted_and_keep_only_their_latest_cleared_total() {
        let actor = |node| Actor { node: NodeId(node), epoch: 1 };
        let cleared = |node, upto, total| Cleared { actor: actor(node), upto, total };
        let content =
            PartContent::Cleared(Vec::from([cleared(1, 4, 10), cleared(2, 5, 20), cleared(3, 6, 30)]));
        let dot = Dot { actor: actor(3), counter: 7 };
        let part = TypedPart { dot, stamp: WallTime(1), field: None, content };
        let renamed =
            part.with_dots(|dot| if dot.actor == actor(3) { Dot { actor: actor(1), ..dot } } else { dot });
        assert_eq!(renamed.content, PartContent::Cleared(Vec::from([cleared(1, 6, 30), cleared(2, 5, 20)])));
    }

    #[test]
    fn a_part_needs_a_valid_dot_field_and_content() {
        let is_valid = |counter, field: usize, member: usize| {
            let [field, member] = [field, member].map(|length| Bytes::from(alloc::vec![0; length]));
            let (dot, content) = (Dot { counter, ..Dot::default() }, PartContent::Member(member));
            TypedPart { dot, stamp: WallTime(1), field: Some(field), content }.is_valid()
        };
        assert!(is_valid(1, KEY_MAX, VALUE_MAX));
        assert!(!is_valid(0, 1, 1) && !is_valid(1, KEY_MAX + 1, 1) && !is_valid(1, 1, VALUE_MAX + 1));
    }

    #[test]
    fn the_steps_of_a_counter_need_valid_dots() {
        let is_valid = [0, 1, 2, 3].map(|counter| {
            let recent = [Step { counter, id: RequestId::default(), by: 1 }].into_iter().collect();
            Counted { total: 1, recent }.is_valid(Dot { counter: 2, ..Dot::default() })
        });
        assert_eq!(is_valid, [false, true, true, false]);
    }
}
