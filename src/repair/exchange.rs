//! The Merkle exchange, which compares the data on two replicas. It drills down from groups of slots to slots, leaves
//! and keys. If the replicas are identical, one message is enough; otherwise, the cost is proportional to the size of
//! the difference.
//!
//! ```text
//! one                                   two
//!   Groups: hash of every group  ----->
//!                                <-----   Slots: roots of the groups that differ
//!   Leaves of slots that differ  ----->
//!                                <-----   Keys: one page per leaf that differs
//!   Want keys; send keys; More   ----->   send the wanted keys; the next page
//!                                <-----   Compared: after the keys of many leaves
//!   Leaves of further slots      ----->
//! ```
//!
//! The only state kept between messages is the list of slots still to be compared, and each round rebuilds that list. A
//! restart, a lost message or a duplicate therefore costs at most one round. Writes that arrive during a round can look
//! like differences. Repairing such a spurious difference is harmless: one node sends a value, and the other node's
//! merge is a no-op.
//!
//! Every message is bounded in size; whatever does not fit is deferred to the next round.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::id::{OpId, Slot};
use crate::base::limits::{KEY_MAX, SLOTS};
use crate::base::rng::Stream;
use crate::causal::dot::SERIES_MAX;
use crate::causal::siblings::Siblings;
use crate::repair::merkle::{Forest, GROUPS, LEAVES, slots_of};
use crate::repair::page::{KEYS_MAX, Page, Span};
use crate::repair::page_floor::PageFloor;
use crate::repair::refetch::{Content, Part};
use crate::repair::wanted::Wanted;
use crate::ring::token::slot_of;

/// The maximum number of slots whose leaves can be listed in one message.
pub const COMPARED_SLOTS_MAX: usize = 64;

/// A message between two replicas.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Exchange {
    /// The hashes of all groups that contain slots replicated by both nodes. `layout` is the layout version to which
    /// the hashes apply.
    Groups { layout: u64, hashes: Vec<(u8, u64)> },
    /// The Merkle roots of all shared slots in the groups that differ.
    Slots(Vec<(Slot, u64)>),
    /// The leaves of the slots that differ.
    Leaves(Vec<(Slot, [u64; LEAVES])>),
    /// One page of keys from a leaf that differs between the replicas.
    Keys(Page),
    /// Requests the keys in this span.
    More(Span),
    /// Requests the siblings stored under these keys.
    Want { slot: Slot, keys: Vec<Bytes> },
    /// Requests all data in one part of the keyspace, but only for slots that both nodes replicate under this layout
    /// version ([`crate::repair::refetch`]).
    Refetch { layout: u64, part: Part },
    /// One page of the response to `Refetch`, for the same layout version.
    Content { layout: u64, content: Content },
    /// Asks the peer which of these group hashes match its own. `series` identifies the sweep that needs this
    /// comparison.
    Census { layout: u64, series: u32, hashes: Vec<(u8, u64)> },
    /// The response to `Census`: a bitmap of the groups whose hashes match.
    Agreed { layout: u64, series: u32, groups: u128 },
    /// Like `Refetch`, but requests only the slots that the sender is missing. `pass` identifies that set of slots.
    Transfer { layout: u64, pass: OpId, part: Part, wanted: Wanted },
    /// One page of the response to `Transfer`. No supported version sends it, but it holds its place in the encoding.
    Transferred { layout: u64, page: TransferPage },
    /// Requests the leaves of more slots. A node sends this request once it has answered a `Leaves` message with its
    /// keys. `last` is the final slot in that `Leaves` message. `is_strained` asks the recipient to back off first.
    Compared { last: Slot, is_strained: bool },
    /// Like `Transferred`, but also shows which of the missing keys have been deleted.
    TransferredWithFloor { layout: u64, page: TransferPage, floor: PageFloor },
    /// Like `Content`, but also shows which of the missing keys have been deleted.
    ContentWithFloor { layout: u64, content: Content, floor: PageFloor },
}

/// A page of a transfer, and the state of the replica that sent it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct TransferPage {
    pub pass: OpId,
    pub content: Content,
    /// Tombstones below this series may have been swept and may therefore be missing from the page.
    pub swept: u32,
    /// Whether client latency on the sender is much higher than it was before the transfer.
    pub is_strained: bool,
}

impl TransferPage {
    fn is_well_formed(&self) -> bool {
        self.content.is_well_formed() && self.swept <= SERIES_MAX
    }
}

/// A storage operation that the node must perform in response to a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// List the keys in each span and send each list to the peer as [`Exchange::Keys`]. The spans differ only in their
    /// leaves.
    List(Vec<Span>),
    /// List this node's keys in the page's span, and pass the page and the list to
    /// [`compare`](crate::repair::compare::compare).
    Compare(Page),
    /// Send the peer the siblings stored under these keys.
    Send { slot: Slot, keys: Vec<Bytes> },
    /// Send the peer all data in this key range, but only for slots that both nodes replicate.
    Gather(Part),
    /// Collect the peer's data for a key range that is damaged on this node.
    Take(Content, PageFloor),
    /// Record that the peer's data in these groups matches this node's.
    Agree { series: u32, groups: u128 },
    /// Send the peer a page of data from its missing slots.
    Supply { pass: OpId, part: Part, wanted: Wanted },
    /// Store a page of a transfer.
    Receive(TransferPage, PageFloor),
    /// Save the peer's roots for the differing slots that did not fit in the message. [`next_leaves`] uses these roots
    /// later.
    Postpone(Vec<(Slot, u64)>),
    /// Compare more of the postponed slots.
    Proceed { last: Slot, is_strained: bool },
}

/// The response to a message: replies to the peer, and work for the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Response {
    pub messages: Vec<Exchange>,
    pub actions: Vec<Action>,
}

/// Why a message was rejected. A rejected message has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refused {
    /// The two nodes have different layouts. One of them must adopt the newer layout first.
    OtherLayout { theirs: u64 },
    /// The message is malformed: a correct peer would never send it.
    Malformed,
}

/// Returns the first message of a round, or `None` if the two nodes share no slots. `shared` returns whether both nodes
/// are replicas of a slot under `layout`.
pub fn open(forest: &Forest, layout: u64, shared: &dyn Fn(Slot) -> bool) -> Option<Exchange> {
    let hashes = hashes(forest, u128::MAX, shared);
    (!hashes.is_empty()).then_some(Exchange::Groups { layout, hashes })
}

/// Returns the hashes of the `groups` that contain shared slots. `groups` is a bitmap with one bit per group.
pub fn hashes(forest: &Forest, groups: u128, shared: &dyn Fn(Slot) -> bool) -> Vec<(u8, u64)> {
    let groups = (0..GROUPS).filter(|&group| groups >> group & 1 == 1);
    groups.filter_map(|group| forest.group(group, shared).map(|hash| (group, hash))).collect()
}

/// Responds to a message. Regardless of what the peer sends, only slots for which `shared` returns true are affected.
/// If more than `slots_max` slots differ, `rng` chooses which ones to compare first, so that an irreparable difference
/// does not starve the other slots.
pub fn respond(
    forest: &Forest,
    layout: u64,
    shared: &dyn Fn(Slot) -> bool,
    slots_max: usize,
    rng: &mut Stream,
    message: Exchange,
) -> Result<Response, Refused> {
    message.is_valid().then_some(()).ok_or(Refused::Malformed)?;
    let mut response = Response::default();
    match message {
        Exchange::Groups { layout: theirs, .. }
        | Exchange::Refetch { layout: theirs, .. }
        | Exchange::ContentWithFloor { layout: theirs, .. }
        | Exchange::Content { layout: theirs, .. }
        | Exchange::Census { layout: theirs, .. }
        | Exchange::Agreed { layout: theirs, .. }
        | Exchange::Transfer { layout: theirs, .. }
        | Exchange::Transferred { layout: theirs, .. }
        | Exchange::TransferredWithFloor { layout: theirs, .. }
            if theirs != layout =>
        {
            return Err(Refused::OtherLayout { theirs });
        }
        Exchange::Groups { hashes, .. } => {
            response.messages.extend(roots_of_differing(forest, shared, &hashes));
        }
        Exchange::Slots(roots) => {
            let mut left = differing_slots(forest, shared, rng, roots);
            response.messages.extend(next_leaves(forest, slots_max, &mut left));
            response.actions.extend((!left.is_empty()).then_some(Action::Postpone(left)));
        }
        Exchange::Compared { last, is_strained } => {
            response.actions.push(Action::Proceed { last, is_strained });
        }
        Exchange::Leaves(theirs) => {
            let spans =
                theirs.iter().filter(|&&(slot, _)| shared(slot)).map(|it| differing_leaves(forest, it));
            response.actions.extend(spans.filter(|spans| !spans.is_empty()).map(Action::List));
        }
        Exchange::Keys(page) if shared(page.span.slot) => response.actions.push(Action::Compare(page)),
        Exchange::More(span) if shared(span.slot) => response.actions.push(Action::List([span].into())),
        Exchange::Want { slot, keys } if shared(slot) => response.actions.push(Action::Send { slot, keys }),
        Exchange::Keys(_) | Exchange::More(_) | Exchange::Want { .. } => {}
        Exchange::Refetch { part, .. } => response.actions.push(Action::Gather(part)),
        Exchange::Content { content, .. } => {
            response.actions.push(Action::Take(content, PageFloor::default()));
        }
        Exchange::ContentWithFloor { content, floor, .. } => {
            response.actions.push(Action::Take(content, floor));
        }
        Exchange::Transfer { pass, part, wanted, .. } => {
            response.actions.push(Action::Supply { pass, part, wanted });
        }
        Exchange::Transferred { page, .. } => {
            response.actions.push(Action::Receive(page, PageFloor::default()));
        }
        Exchange::TransferredWithFloor { page, floor, .. } => {
            response.actions.push(Action::Receive(page, floor));
        }
        Exchange::Census { series, hashes, .. } => {
            let groups = equal_groups(forest, shared, &hashes);
            response.messages.push(Exchange::Agreed { layout, series, groups });
        }
        Exchange::Agreed { series, groups, .. } => response.actions.push(Action::Agree { series, groups }),
    }
    assert!(response.messages.len() <= 1 && response.actions.len() <= COMPARED_SLOTS_MAX);
    Ok(response)
}

fn differing_leaves(forest: &Forest, &(slot, theirs): &(Slot, [u64; LEAVES])) -> Vec<Span> {
    let pairs = (0u8..).zip(forest.leaves(slot).into_iter().zip(theirs));
    pairs
        .filter(|(_, (ours, theirs))| ours != theirs)
        .map(|(leaf, _)| Span { slot, leaf, after: None })
        .collect()
}

/// Returns a bitmap of the groups whose hashes match.
fn equal_groups(forest: &Forest, shared: &dyn Fn(Slot) -> bool, hashes: &[(u8, u64)]) -> u128 {
    let equal = hashes.iter().filter(|&&(group, hash)| forest.group(group, shared) == Some(hash));
    equal.fold(0, |groups, &(group, _)| groups | 1 << group)
}

fn roots_of_differing(
    forest: &Forest,
    shared: &dyn Fn(Slot) -> bool,
    hashes: &[(u8, u64)],
) -> Option<Exchange> {
    let differs = |&(group, theirs): &(u8, u64)| forest.group_hash(group, shared) != theirs;
    let slots = hashes.iter().copied().filter(differs).flat_map(|(group, _)| slots_of(group));
    // The list includes slots that are empty on this node, because the peer may have data in them.
    let roots: Vec<(Slot, u64)> =
        slots.filter(|&slot| shared(slot)).map(|slot| (slot, forest.root(slot))).collect();
    (!roots.is_empty()).then_some(Exchange::Slots(roots))
}

/// Returns the peer's `roots` that differ from the local roots. The list is rotated by a random offset.
fn differing_slots(
    forest: &Forest,
    shared: &dyn Fn(Slot) -> bool,
    rng: &mut Stream,
    mut roots: Vec<(Slot, u64)>,
) -> Vec<(Slot, u64)> {
    roots.retain(|&(slot, theirs)| shared(slot) && forest.root(slot) != theirs);
    if !roots.is_empty() {
        let start = rng.below(roots.len() as u64) as usize;
        roots.rotate_left(start);
    }
    roots
}

/// Pops entries off the end of the peer's `roots` and returns the leaves of up to `max` slots that still differ.
pub fn next_leaves(forest: &Forest, max: usize, roots: &mut Vec<(Slot, u64)>) -> Option<Exchange> {
    let differing = core::iter::from_fn(|| roots.pop()).filter(|&(slot, theirs)| forest.root(slot) != theirs);
    let mut leaves: Vec<_> = differing.take(max).map(|(slot, _)| (slot, forest.leaves(slot))).collect();
    leaves.sort_unstable_by_key(|&(slot, _)| slot);
    (!leaves.is_empty()).then_some(Exchange::Leaves(leaves))
}

impl Action {
    /// Returns the number of leaves that this action lists.
    pub fn leaves(&self) -> usize {
        if let Action::List(spans) = self { spans.len() } else { 0 }
    }
}

impl Exchange {
    /// Returns the stored data in a page, or nothing for any other message.
    pub fn entries(&self) -> &[(Bytes, Arc<Siblings>)] {
        match self {
            Exchange::Content { content, .. } | Exchange::ContentWithFloor { content, .. } => {
                &content.entries
            }
            _ => self.transferred().map_or(&[], |page| &page.content.entries),
        }
    }

    /// Returns the page of a transfer, or `None` for any other message.
    pub fn transferred(&self) -> Option<&TransferPage> {
        match self {
            Exchange::Transferred { page, .. } | Exchange::TransferredWithFloor { page, .. } => Some(page),
            _ => None,
        }
    }

    /// Returns the last slot in a `Leaves` message, or `None` for any other message.
    pub fn last_slot(&self) -> Option<Slot> {
        self.batch().map(|(_, last)| last)
    }

    /// Returns the number of slots in a `Leaves` message and the last of them.
    pub fn batch(&self) -> Option<(usize, Slot)> {
        let Exchange::Leaves(leaves) = self else { return None };
        leaves.last().map(|&(slot, _)| (leaves.len(), slot))
    }

    /// Returns whether the recipient needs its Merkle trees to respond.
    pub fn needs_trees(&self) -> bool {
        matches!(
            self,
            Exchange::Groups { .. } | Exchange::Slots(_) | Exchange::Leaves(_) | Exchange::Census { .. }
        )
    }

    /// Returns whether a correct peer could have sent this message. The message must be within all limits, and every
    /// list in it must be strictly ascending. The strict order also bounds the length of the lists and prevents
    /// duplicate work.
    pub fn is_valid(&self) -> bool {
        match self {
            Exchange::Groups { hashes, .. } | Exchange::Census { hashes, .. } => {
                hashes.is_sorted_by(|left, right| left.0 < right.0)
                    && hashes.iter().all(|&(group, _)| group < GROUPS)
            }
            Exchange::Slots(roots) => {
                roots.is_sorted_by(|left, right| left.0 < right.0)
                    && roots.iter().all(|(slot, _)| slot.0 < SLOTS)
            }
            Exchange::Leaves(leaves) => {
                leaves.len() <= COMPARED_SLOTS_MAX
                    && leaves.is_sorted_by(|left, right| left.0 < right.0)
                    && leaves.iter().all(|(slot, _)| slot.0 < SLOTS)
            }
            Exchange::Keys(page) => page.span.slot.0 < SLOTS && page.is_well_formed(),
            Exchange::More(span) => span.slot.0 < SLOTS && span.is_well_formed(),
            Exchange::Want { slot, keys } => {
                slot.0 < SLOTS
                    && keys.len() <= KEYS_MAX
                    && keys.is_sorted_by(|left, right| left < right)
                    && keys.iter().all(|key| key.len() <= KEY_MAX && slot_of(key) == *slot)
            }
            Exchange::Refetch { part, .. } => part.is_well_formed(),
            Exchange::Content { content, .. } => content.is_well_formed(),
            Exchange::ContentWithFloor { content, floor, .. } => {
                content.is_well_formed() && floor.is_well_formed()
            }
            Exchange::Agreed { .. } | Exchange::Compared { .. } => true,
            Exchange::Transfer { part, wanted, .. } => {
                part.is_well_formed() && wanted.is_well_formed(part.from.0)
            }
            Exchange::Transferred { page, .. } => page.is_well_formed(),
            Exchange::TransferredWithFloor { page, floor, .. } => {
                page.is_well_formed() && floor.is_well_formed()
            }
        }
    }
}

#[cfg(test)]
mod tests;
