//! Messages between nodes. Every message is bounded in size, and the recipient validates it before using its contents
//! ([`Message::is_valid`]).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::codec::{Decode, Encode};
use crate::base::id::{NodeId, OpId};
use crate::base::limits::{KEY_MAX, MEMBERS_MAX, SIBLINGS_BYTES_MAX, VALUE_MAX};
use crate::base::time::{Duration, WallTime};
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::edits_are_valid;
use crate::member::gossip::Gossip;
use crate::member::notices::Notices;
use crate::node::clocks::{CLOCKS_SINCE, TimeQuestion};
use crate::node::cluster::decision::Decision;
use crate::node::cluster::testimony::Testimony;
use crate::node::forwarding::{ClockReading, Deadline, Forwarding};
use crate::node::listing::{KeyPage, ListRange};
use crate::node::request::{Command, Outcome, Request};
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::quorum::write::Ack;
use crate::repair::exchange::Exchange;
use crate::ring::history::History;

/// The operation ID for messages that need no reply.
pub const NO_REPLY: OpId = OpId(0);
/// The size from which repairs can hold up a link, in bytes.
const BULK_MIN: usize = 1_000;

/// A message. Messages are moved by value through queues, so large payloads are stored behind pointers. Messages that
/// carry the same write share a single copy of its data.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Message {
    /// Membership updates and the ID of the sender's newest layout.
    Gossip(Box<Gossip>),
    /// "Send me the layouts in force."
    LayoutWanted,
    Layouts(Box<History>),
    /// A step in reaching consensus on the next layout.
    Decision(Box<Decision>),
    /// A request for the recipient to coordinate. It has no deadline, so it goes only to a peer that is not known to
    /// support `ForwardUntil`.
    Forward(Box<Forwarding>),
    /// The outcome of a forwarded write, or `None` if the write was addressed to an earlier generation of the replica.
    /// In that case, the replica cannot tell whether that generation coordinated the write.
    Forwarded {
        op: OpId,
        outcome: Option<Box<Outcome>>,
    },
    /// "Merge this and reply once it is on your disk." If `early` is set, the recipient also replies as soon as the
    /// data is in memory. Writes, hand-offs and repairs all use this message, because merging is idempotent.
    Store {
        op: OpId,
        key: Bytes,
        siblings: Arc<Siblings>,
        early: bool,
    },
    /// The sender has merged the siblings or, if `ack` is `None`, has rejected them. If the sender had already stored
    /// data that these siblings do not cover, `beside` describes that data ([`Siblings::beside`]). A rejection with
    /// `beside` is final: a sweep has left the siblings behind, and `beside` holds its floor.
    Stored {
        op: OpId,
        ack: Option<Ack>,
        beside: Option<Box<Siblings>>,
    },
    /// "Keep this write for `target`, which I cannot reach."
    Hint {
        op: OpId,
        target: NodeId,
        key: Bytes,
        siblings: Arc<Siblings>,
    },
    /// The sender has the hint on disk or, if `durable` is false, has rejected it. If the sender's earlier hints for
    /// the key contain data that the new hint does not cover, `beside` describes that data ([`Siblings::beside`]).
    Hinted {
        op: OpId,
        durable: bool,
        beside: Option<Box<Siblings>>,
    },
    /// "Send me the data you have on disk for this key." If `digest` is set, a fingerprint is enough. A recipient that
    /// is not a replica replies with its hints for the key.
    Fetch {
        op: OpId,
        key: Bytes,
        digest: bool,
    },
    Fetched {
        op: OpId,
        held: Held,
    },
    /// A request to read or change a register. See [`quorum::register`](crate::quorum::register).
    Register {
        op: OpId,
        key: Bytes,
        ask: Box<RegisterAsk>,
    },
    Registered {
        op: OpId,
        answer: Box<RegisterAnswer>,
    },
    Exchange(Box<Exchange>),
    /// "Send me your keys in this range."
    List {
        op: OpId,
        range: Box<ListRange>,
    },
    /// The keys in the requested range; `None` if the sender could not read them.
    Listed {
        op: OpId,
        page: Option<Box<KeyPage>>,
    },
    /// "I am about to stop: do not forward any more writes to me."
    Stopping,
    /// The hot slots and the pause that the scaling policy must take into account.
    Notices(Notices),
    /// Gossip with testimony about the logs of its sender and its recipient.
    Attested(Box<Gossip>, Testimony),
    /// A request for the recipient to coordinate, unless it arrives after the deadline.
    ForwardUntil(Box<Forwarding>, Deadline),
    /// "This forwarded write may be late. If you are still waiting, send it again with a deadline by my clock."
    DeadlineWanted {
        op: OpId,
        asked: ClockReading,
    },
    /// "Reply at once." The reply shows that the sender's earlier frames are no longer queued.
    Ping(OpId),
    Pong(OpId),
    /// A request whose reply must carry the same tag, or that reply. Tags expose replies to earlier requests.
    Tagged(OpId, Box<Exchange>),
    /// "Your sweeps must wait for the hints of these former members, each of which has been silent for this long."
    Leavers(Vec<(NodeId, Duration)>),
    /// "What time does your wall clock show?"
    TimeWanted(TimeQuestion),
    Time(TimeQuestion, WallTime),
}

/// The data that one node holds for a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Held {
    Siblings(Arc<Siblings>),
    /// The fingerprint of the siblings (`replica::fingerprint`); `None` if the key was never written.
    Digest(Option<u128>),
    /// The node refuses to answer because its copy is damaged or incomplete, or because too many replies are waiting
    /// for the disk. A refusal does not mean "not found".
    Refused,
    /// The hints for the key, from a node that is not a replica. An empty set of hints does not mean "not found".
    Hints(Arc<Siblings>),
}

const _: () = assert!(size_of::<Message>() <= 64, "messages are moved by value, so they must be small");

impl Message {
    /// Returns gossip with an empty testimony.
    pub fn unattested(gossip: Box<Gossip>) -> Message {
        Message::Attested(gossip, Testimony::default())
    }

    /// Returns a message that is part of a Merkle comparison or refetch.
    pub fn exchange(exchange: Exchange) -> Message {
        Message::tagged(None, exchange)
    }

    /// Like [`Message::exchange`], with an optional tag.
    pub fn tagged(tag: Option<OpId>, exchange: Exchange) -> Message {
        debug_assert!(exchange.is_valid(), "an exchange must be valid, or the peer will reject it");
        match tag {
            Some(tag) => Message::Tagged(tag, Box::new(exchange)),
            None => Message::Exchange(Box::new(exchange)),
        }
    }

    /// Returns the protocol version that introduced this kind of message, or `None` if the message is older than
    /// version 18. A node running an earlier version closes the connection on receiving the message.
    ///
    /// The number is part of the frame header, so it stays even when every supported version knows the message.
    pub fn since(&self) -> Option<u8> {
        match self {
            Message::Notices(_) | Message::Attested(..) => Some(18),
            Message::ForwardUntil(..) | Message::DeadlineWanted { .. } => Some(20),
            Message::Ping(_) | Message::Pong(_) => Some(22),
            Message::Tagged(..) => Some(23),
            Message::Leavers(_) => Some(25),
            Message::TimeWanted(_) | Message::Time(..) => Some(CLOCKS_SINCE),
            Message::Exchange(page) => {
                matches!(**page, Exchange::TransferredWithFloor { .. } | Exchange::ContentWithFloor { .. })
                    .then_some(21)
            }
            _ => None,
        }
    }

    /// Returns the key that the message reads or writes for a waiting sender. Repairs have no such sender.
    pub fn requested_key(&self) -> Option<&Bytes> {
        match self {
            Message::Store { op, key, .. } | Message::Fetch { op, key, .. } if *op != NO_REPLY => Some(key),
            _ => self.forwarding().map(|forwarding| &forwarding.request.key),
        }
    }

    /// Returns the request that the message asks its recipient to coordinate, if any.
    pub fn forwarding(&self) -> Option<&Forwarding> {
        match self {
            Message::Forward(forwarding) | Message::ForwardUntil(forwarding, _) => Some(forwarding),
            _ => None,
        }
    }

    /// Returns the operation to which a request or a response belongs.
    pub fn op(&self) -> Option<OpId> {
        let op = match self {
            Message::Forward(forwarding) | Message::ForwardUntil(forwarding, _) => forwarding.op,
            Message::DeadlineWanted { op, .. }
            | Message::Forwarded { op, .. }
            | Message::Store { op, .. }
            | Message::Stored { op, .. }
            | Message::Hint { op, .. }
            | Message::Hinted { op, .. }
            | Message::Fetch { op, .. }
            | Message::Fetched { op, .. }
            | Message::Register { op, .. }
            | Message::Registered { op, .. }
            | Message::List { op, .. }
            | Message::Listed { op, .. }
            | Message::Ping(op)
            | Message::Pong(op) => *op,
            Message::Gossip(_)
            | Message::Attested(..)
            | Message::LayoutWanted
            | Message::Stopping
            | Message::Notices(_)
            | Message::Leavers(_)
            | Message::TimeWanted(_)
            | Message::Time(..)
            | Message::Layouts(_)
            | Message::Decision(_)
            | Message::Exchange(_)
            | Message::Tagged(..) => return None,
        };
        Some(op)
    }

    /// Returns the size of the values that the message asks its recipient to write, in bytes.
    pub fn value_bytes(&self) -> usize {
        match self {
            Message::Store { siblings, .. } | Message::Hint { siblings, .. } => siblings.value_bytes(),
            Message::Register { ask, .. } => match &**ask {
                RegisterAsk::Accept(state) => state.value_bytes(),
                RegisterAsk::Look | RegisterAsk::Promise(_) => 0,
            },
            _ => self.forwarding().map_or(0, |forwarding| forwarding.request.command.value_bytes()),
        }
    }

    /// Returns whether the message is a reply that normally waits for no sync.
    pub fn skips_sync(&self) -> bool {
        matches!(self, Message::Fetched { .. } | Message::Stored { ack: Some(Ack::InMemory), .. })
    }

    /// Returns whether the message carries data for a transfer, or a large value for a repair.
    pub fn is_bulk(&self) -> bool {
        match self {
            Message::Exchange(page) | Message::Tagged(_, page) => !page.entries().is_empty(),
            _ => matches!(self, Message::Store { op: NO_REPLY, .. }) && self.value_bytes() >= BULK_MIN,
        }
    }

    /// Returns whether the message is a response to a request from its recipient.
    pub fn is_response(&self) -> bool {
        matches!(
            self,
            Message::Forwarded { .. }
                | Message::DeadlineWanted { .. }
                | Message::Stored { .. }
                | Message::Hinted { .. }
                | Message::Fetched { .. }
                | Message::Registered { .. }
                | Message::Listed { .. }
        )
    }

    /// Returns the key if the message reads or writes a replica's data as part of a quorum operation. Such a message
    /// must not be answered if its sender does not know the key's current replicas.
    pub fn for_quorum(&self) -> Option<&Bytes> {
        match self {
            Message::Store { op, key, .. } if *op != NO_REPLY => Some(key),
            Message::Fetch { key, .. } | Message::Register { key, .. } => Some(key),
            _ => None,
        }
    }

    /// Returns whether a correct node could have sent this message. Every message is validated after decoding, and all
    /// downstream code relies on this check.
    pub fn is_valid(&self) -> bool {
        match self {
            Message::Gossip(gossip) | Message::Attested(gossip, _) => gossip.is_valid(),
            Message::Notices(notices) => notices.is_valid(),
            Message::Leavers(awaited) => awaited.len() <= MEMBERS_MAX,
            Message::Layouts(history) => history.is_valid(),
            Message::Decision(decision) => decision.is_valid(),
            Message::Forward(forwarding) | Message::ForwardUntil(forwarding, _) => {
                forwarding.zone.0.is_valid() && request_is_valid(&forwarding.request)
            }
            Message::Store { key, siblings, .. } | Message::Hint { key, siblings, .. } => {
                key_is_valid(key) && siblings.is_valid()
            }
            Message::Fetch { key, .. } => key_is_valid(key),
            Message::Register { key, ask, .. } => {
                let is_state = |state: &Siblings| state.is_valid() && state.ballot().is_some();
                key_is_valid(key) && !matches!(&**ask, RegisterAsk::Accept(state) if !is_state(state))
            }
            Message::Registered { answer, .. } => {
                !matches!(&**answer, RegisterAnswer::Holds { state, .. } if !state.is_valid())
            }
            Message::Fetched { held: Held::Siblings(siblings) | Held::Hints(siblings), .. } => {
                siblings.is_valid()
            }
            Message::Exchange(exchange) | Message::Tagged(_, exchange) => exchange.is_valid(),
            Message::List { range, .. } => range.is_valid(),
            Message::Listed { page, .. } => page.as_ref().is_none_or(|page| page.is_valid()),
            Message::Stored { beside, .. } | Message::Hinted { beside, .. } => {
                beside.as_ref().is_none_or(|beside| beside.is_valid())
            }
            Message::LayoutWanted
            | Message::Stopping
            | Message::Fetched { held: Held::Digest(_) | Held::Refused, .. }
            | Message::DeadlineWanted { .. }
            | Message::Ping(_)
            | Message::Pong(_)
            | Message::TimeWanted(_)
            | Message::Time(..)
            | Message::Forwarded { .. } => true,
        }
    }
}

/// Returns whether the key has a valid length.
pub fn key_is_valid(key: &[u8]) -> bool {
    (1..=KEY_MAX).contains(&key.len())
}

fn request_is_valid(request: &Request) -> bool {
    let command = match &request.command {
        Command::Put { .. } | Command::Alter(_) => request.command.value_bytes() <= VALUE_MAX,
        Command::Edit { edits } => edits_are_valid(edits, SIBLINGS_BYTES_MAX),
        Command::Get { .. } | Command::Delete { .. } => true,
    };
    key_is_valid(&request.key) && command && request.command.context_fits() && request.options.is_resolved()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::consistency::{Consistency, Options};

    #[test]
    fn a_forwarded_request_needs_a_valid_key_and_resolved_options() {
        let is_valid = |key: &str, options| {
            let command = Command::Delete { context: None };
            request_is_valid(&Request { key: key.into(), command, options, id: None })
        };
        assert!(is_valid("key", Consistency::default().into()));
        assert!(!is_valid("", Consistency::default().into()) && !is_valid("key", Options::default()));
    }

    #[test]
    fn a_forwarded_context_must_leave_room_in_its_frame() {
        let is_valid = [2 * VALUE_MAX, 2 * VALUE_MAX + 1].map(|length| {
            let command = Command::Get { context: Some(Bytes::from(alloc::vec![0; length])) };
            request_is_valid(&Request {
                key: "key".into(),
                command,
                options: Consistency::default().into(),
                id: None,
            })
        });
        assert_eq!(is_valid, [true, false]);
    }
}
