//! Gossip messages: heartbeat counters (van Renesse, Minsky and Hayden, "A Gossip-Style Failure Detection Service",
//! 1998) and accusations against silent members.

use alloc::vec::Vec;

use crate::base::chosen::chosen_limits;
use crate::base::codec::{Decode, Encode};
use crate::base::id::{Address, Generation, NodeId};
use crate::base::limits::CAPACITY_MAX;
use crate::base::site::Site;
use crate::member::keepers::TARGETS_MAX;
use crate::member::load::Load;
use crate::ring::layout::LayoutId;

/// The maximum number of members that one message can describe in addition to its sender. This limit bounds the cost of
/// gossip, regardless of cluster size.
pub const NEWS_MAX: usize = 64;
/// The maximum number of member descriptions that one message can request.
pub const WANTED_MAX: usize = 16;
/// The maximum number of accusations in one message.
pub const ACCUSATIONS_MAX: usize = 64;

chosen_limits! {
    /// Limits on outgoing messages.
    GossipLimits:
    /// Members described in a gossip message, excluding the sender.
    gossip_news: usize = NEWS_MAX, 16 to NEWS_MAX;
    /// Members whose descriptions a gossip message requests.
    gossip_wanted: usize = WANTED_MAX, 8 to WANTED_MAX;
    /// Accusations in a gossip message.
    gossip_accusations: usize = ACCUSATIONS_MAX, 1 to ACCUSATIONS_MAX;
}

/// A member's published description of itself, which is constant within a generation.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Card {
    pub node: NodeId,
    pub generation: Generation,
    /// A random number that identifies the node's disk.
    pub birth: u64,
    pub address: Address,
    /// The address at which clients reach the node, if any.
    pub clients: Option<Address>,
    pub site: Site,
    pub capacity: u16,
}

/// News about a member: its card and its latest state, as known to the sender.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct News {
    pub card: Card,
    pub heartbeat: u64,
    /// The nodes for which the member keeps hints ([`keepers`](crate::member::keepers)).
    pub keeps_for: Vec<NodeId>,
    pub standing: Standing,
}

/// The layout that a founder reports while it waits for the other founding members. No real layout has version 0.
pub const FOUNDING: LayoutId = LayoutId { founding: 1, version: 0 };

/// The layout-related status that a node publishes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Standing {
    /// The ID of the newest layout under which the node has all the data for its slots on disk, or [`FOUNDING`].
    pub whole: LayoutId,
    pub join: Join,
    /// Whether the node has left the cluster but still has its data. The node must not rejoin with this data, because
    /// the cluster may since have deleted some of the keys and purged their tombstones.
    pub has_old_data: bool,
    /// Whether the node may have lost the record of its vote on the next layout, even though it still has its disk.
    pub has_lost_vote: bool,
    pub sweep: SweepProgress,
    pub load: Load,
    /// The size of the node's tables and log, in KiB (1,024 bytes).
    pub stored_kib: u64,
    /// The progress of the node's incoming transfer, or `None` if it is not missing any data. A node with a damaged
    /// table reports a transfer that has not advanced.
    pub transfer: Option<TransferProgress>,
    /// The throughput of the node's most recent large incoming transfer, in bytes per second, or zero if no such
    /// transfer has occurred.
    pub pace: u64,
}

/// Determines when a node becomes a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Join {
    /// The node becomes a member when an operator adds it.
    #[default]
    Manual,
    /// The node becomes a member immediately.
    Auto,
    /// The node is a member only while the [load](crate::member::load) requires additional members.
    Spare,
}

impl Join {
    pub const ALL: [Join; 3] = [Join::Auto, Join::Manual, Join::Spare];

    pub const fn name(self) -> &'static str {
        match self {
            Join::Auto => "auto",
            Join::Manual => "manual",
            Join::Spare => "spare",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct TransferProgress {
    pub percent: u8,
    /// The estimated time remaining, based on the rate so far; `None` while the transfer is stalled.
    pub seconds_left: Option<u32>,
}

impl TransferProgress {
    /// What a node reports while it has a damaged table. No transfer has an estimate at 0%.
    pub const DAMAGED: TransferProgress = TransferProgress { percent: 0, seconds_left: Some(0) };
}

/// A node's progress through its cluster's [sweeps](crate::node::repair::tombstones). Each field is a write series
/// number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct SweepProgress {
    /// The series to which the node assigns its new writes. All operations that the node started in earlier series have
    /// completed.
    pub numbered: u32,
    /// The newest series that all nodes have reached in `numbered`, once this node has delivered the hints that it held
    /// at that point and has synced its log.
    pub delivered: u32,
    /// The newest series that all nodes had reached in `delivered` before this node verified its data against every
    /// other replica.
    pub compared: u32,
    /// The newest series that all nodes have reached in `compared`, as recorded on this node's disk.
    pub known: u32,
}

impl SweepProgress {
    /// Returns the newest series that the node is known to have reached. After a restart, a node publishes no
    /// `numbered` until it is sure of its series, but its floor shows how far the cluster has swept.
    pub fn series(self) -> u32 {
        self.numbered.max(self.known)
    }

    /// Returns the series of each stage, earliest stage first.
    pub fn stages(self) -> [u32; 4] {
        [self.numbered, self.delivered, self.compared, self.known]
    }

    /// Returns the field-wise minimum, that is, the progress that both nodes have made.
    pub fn least(self, other: SweepProgress) -> SweepProgress {
        SweepProgress {
            numbered: self.numbered.min(other.numbered),
            delivered: self.delivered.min(other.delivered),
            compared: self.compared.min(other.compared),
            known: self.known.min(other.known),
        }
    }
}

/// An accusation: the sender claims that the heartbeat of `accused` has been stuck at `heartbeat` for too long. The
/// sender has either observed this silence itself or learned of it from enough observers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Accusation {
    pub accused: NodeId,
    pub generation: Generation,
    pub heartbeat: u64,
}

/// A gossip message.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Gossip {
    pub sender: News,
    pub others: Vec<News>,
    pub accusations: Vec<Accusation>,
    /// The ID of the newest layout known to the sender.
    pub layout: LayoutId,
    /// Whether the sender expects a reply.
    pub wants_reply: bool,
    /// The members that the sender knows only by ID or from an earlier run. The reply should describe them.
    pub wanted: Vec<NodeId>,
}

impl Gossip {
    /// Returns a message that describes only its sender and does not request a reply.
    pub fn of(sender: News, layout: LayoutId) -> Gossip {
        let (others, accusations, wanted) = (Vec::new(), Vec::new(), Vec::new());
        Gossip { sender, others, accusations, layout, wants_reply: false, wanted }
    }

    /// Returns whether this message is a reply to `node`. A reply begins by describing the node that asked for it.
    pub fn answers(&self, node: NodeId) -> bool {
        !self.wants_reply && self.others.first().is_some_and(|news| news.card.node == node)
    }

    /// Returns whether a correct node could have sent this message.
    pub fn is_valid(&self) -> bool {
        self.others.len() <= NEWS_MAX
            && self.accusations.len() <= ACCUSATIONS_MAX
            && self.wanted.len() <= if self.wants_reply { WANTED_MAX } else { 0 }
            && self.others.iter().chain([&self.sender]).all(News::is_valid)
    }

    /// Returns the newest write series published by any node described in this message.
    pub fn newest_series(&self) -> u32 {
        let news = self.others.iter().chain([&self.sender]);
        news.map(|news| news.standing.sweep.series()).max().unwrap_or_default()
    }
}

impl News {
    /// Returns the news as it applies to `generation`. If the news is from a different generation (for example, because
    /// two incarnations have the same generation count), the heartbeat is ignored, and the described member must
    /// republish its layout status.
    pub fn in_generation(&self, generation: Generation) -> News {
        if self.card.generation == generation {
            return self.clone();
        }
        let card = Card { generation, ..self.card.clone() };
        News { card, heartbeat: 0, keeps_for: self.keeps_for.clone(), standing: Standing::default() }
    }

    fn is_valid(&self) -> bool {
        self.card.is_valid() && self.keeps_for.len() <= TARGETS_MAX
    }
}

impl Card {
    pub fn is_valid(&self) -> bool {
        (1..=CAPACITY_MAX).contains(&self.capacity)
            && self.address.0.is_valid()
            && self.clients.as_ref().is_none_or(|clients| clients.0.is_valid())
            && self.site.is_valid()
    }
}
