//! [`Quarantine`]: keeps a restored node from merging its cluster with another cluster of the same name.
//!
//! The core merges such clusters, because it assumes that a founder has lost its disk. After a restore, the likely
//! cause is a wrong backup or a freshly deployed cluster, and a merge would destroy data. `kvnode restore` therefore
//! leaves a marker file. While the marker exists, this filter stands between the node and its peers:
//!
//! - A frame from another cluster stops the node before the core sees the frame.
//! - An address that has not yet gossiped with this node gets no layouts, without which no cluster can yield. Nor does
//!   it hear of the other members, whose IDs may be in use in its own cluster.
//!
//! The one exception is a lone founder, if the backup's cluster has other members. It is taken for the first seed
//! without its data, and it yields.
//!
//! The marker also makes the node [wait for members](Quarantine::awaits_members) that have joined since the backup. The
//! node cannot ask them, because it does not know them, but they keep trying to reach it.

use std::boxed::Box;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use tracing::{info, warn};

use crate::base::id::Address;
use crate::base::time::{Duration, Instant};
use crate::member::gossip::{Gossip, Join, News, Standing};
use crate::node::look::Look;
use crate::node::message::Message;
use crate::node::outbox::{Send, Target};
use crate::node::wire::Sender;
use crate::real::host::disk::directory::Directory;
use crate::real::peers::link::RECONNECT;
use crate::ring::layout::LayoutId;
use crate::ring::placement::Placement;

/// The marker's name. Older builds refuse a directory with unknown entries, but accept any name with this prefix.
pub const MARKER: &str = "member-restored";
/// The number of gossip rounds for which the quarantine outlasts the first contact with the node's own cluster. Two
/// restored nodes may meet each other before either meets the wrong cluster.
const ROUNDS: u64 = 30;
/// The content of the marker, unless the operator has confirmed that no other node has newer data.
const MAY_HAVE_GROWN: &[u8] = b"other members may have joined since the backup\n";
/// The number of gossip rounds for which a restored node waits for such members. A running member needs a few rounds to
/// reconnect, and longer if it has cached an old IP address. The wait must not outlast [`ROUNDS`].
const WAIT_ROUNDS: u64 = 30;
/// How long another cluster has to show that it consists of a lone founder.
const PATIENCE: Duration = Duration::from_millis(5_000);

/// Returns the length of `count` gossip rounds, but at least the time that a member needs to reconnect.
fn rounds(count: u64, look: Look) -> Duration {
    look.config().gossip_every.saturating_mul(count).max(Duration::from_secs(RECONNECT.as_secs()))
}

pub const ADVICE: &str = "this node was restored from a backup, but has met a different cluster with the same name. \
    It has stopped so that the two are not merged.\n\
    - If the backup is the wrong one, first cut its cluster off from this address, which it may have learned. Then \
    move this node's data directory aside, and restore the right backup or none.\n\
    - If the backups are to replace the running cluster, stop ALL its nodes, and restore or empty each one before you \
    start any. Give each empty node a restored node as its first seed.\n\
    - To merge the clusters, which can overwrite or lose keys, delete every `member-restored` file under the data \
    directory";

/// What to do with an incoming frame.
#[derive(Debug)]
pub enum Verdict {
    Pass,
    Ignore,
    /// Ignore the frame, and ask the node at this address for its layouts.
    Ask(Address),
    Stop,
}

#[derive(Debug, Default)]
pub struct Quarantine {
    /// The directory that has the marker, or `None` if the node is not in quarantine.
    marker: Option<Arc<Directory>>,
    /// Whether the process has other members, from which a node without a layout may get the restored one.
    has_siblings: bool,
    /// The addresses whose gossip has been passed to the node.
    cleared: BTreeSet<Address>,
    /// Since when the node has been in contact with its own cluster and no other.
    at_home: Option<Instant>,
    /// When this node first asked another cluster for its layouts.
    asked: Option<Instant>,
    /// The founding ID of a first seed that has founded anew.
    excused: Option<u32>,
    /// The layout with which the node started, if it waits for newer members.
    waits_under: Option<LayoutId>,
    /// The time of the node's first step. No member can reach it earlier, while its process is opening other members.
    waits_since: Option<Instant>,
}

/// Durably marks a member's directory as restored.
pub fn mark(folder: &Path, is_whole_cluster: bool) -> io::Result<()> {
    let mut marker = File::create(folder.join(MARKER))?;
    if !is_whole_cluster {
        marker.write_all(MAY_HAVE_GROWN)?;
    }
    marker.sync_all()?;
    File::open(folder)?.sync_all()
}

impl Quarantine {
    pub fn open(directory: Arc<Directory>, has_siblings: bool, look: Look) -> io::Result<Quarantine> {
        let marker = directory.path().join(MARKER);
        if !marker.try_exists()? {
            return Ok(Quarantine::default());
        }
        let may_have_grown = marker.metadata()?.len() > 0;
        let span = rounds(WAIT_ROUNDS, look);
        let waits_under = look.placement().filter(|_| may_have_grown).map(Placement::id);
        if waits_under.is_some() {
            info!(
                "this restored node waits up to {span} for members that have joined since its backup; until then, it \
                 may be unable to vote on strong keys"
            );
        }
        Ok(Quarantine { marker: Some(directory), has_siblings, waits_under, ..Quarantine::default() })
    }

    /// Returns whether the node still waits for members that have joined since the backup. A newer layout ends the
    /// wait: it lists those members, or else it comes from an operator or from a node whose own wait is over.
    pub fn awaits_members(&mut self, look: Look, now: Instant) -> bool {
        self.waits_since.get_or_insert(now);
        self.wait_left(look, now).is_some()
    }

    /// Returns how much longer the node [waits for members](Quarantine::awaits_members), if it does.
    pub fn wait_left(&self, look: Look, now: Instant) -> Option<Duration> {
        self.waits_under.filter(|&layout| look.placement().is_some_and(|own| own.id() == layout))?;
        let end = self.waits_since.unwrap_or(now) + rounds(WAIT_ROUNDS, look);
        (now < end).then(|| end.since(now))
    }

    pub fn is_active(&self) -> bool {
        self.marker.is_some()
    }

    /// Judges an incoming frame. Call this method only while the quarantine is active.
    pub fn judge(&mut self, from: Sender, message: &Message, look: Look, now: Instant) -> Verdict {
        let Some(own) = look.placement() else {
            // Without a layout, the node brings no cluster with it, unless a sibling supplies one.
            if !self.has_siblings {
                self.lift();
            } else if let Message::Gossip(gossip) | Message::Attested(gossip, _) = message
                && gossip.sender.card.site.shares_host(&look.config().site)
            {
                self.cleared.insert(gossip.sender.card.address.clone());
            }
            return Verdict::Pass;
        };
        if own.is_of_other_cluster(from.layout) && self.excused != Some(from.layout.founding) {
            self.at_home = None;
            return self.judge_foreign(from, message, own, now);
        }
        if let Message::Gossip(gossip) | Message::Attested(gossip, _) = message {
            let (card, me) = (&gossip.sender.card, &look.view().own_news().card);
            self.cleared.insert(card.address.clone());
            // The other members of this process come from the same backup, so they prove nothing.
            let is_witness = card.node != me.node && !card.site.shares_host(&me.site);
            if is_witness && from.layout.founding == own.id().founding {
                let since = *self.at_home.get_or_insert(now);
                if now.since(since) >= rounds(ROUNDS, look) {
                    info!("this restored node has rejoined its own cluster");
                    self.lift();
                }
            }
        }
        Verdict::Pass
    }

    fn judge_foreign(&mut self, from: Sender, message: &Message, own: &Placement, now: Instant) -> Verdict {
        match message {
            Message::Gossip(gossip) | Message::Attested(gossip, _) => {
                let address = &gossip.sender.card.address;
                let has_had_peers = own.layout().members().len() > 1 || own.history().may_have_been_forced();
                let may_be_founder = from.layout.version == 1 && has_had_peers;
                if may_be_founder && now.since(*self.asked.get_or_insert(now)) < PATIENCE {
                    return Verdict::Ask(address.clone());
                }
                warn!("the node at {address} belongs to a different cluster");
                Verdict::Stop
            }
            Message::Layouts(theirs) if self.asked.is_some() => {
                if theirs.lone_founder().is_none() || own.history().yields_to(theirs) {
                    warn!("node {} belongs to a different cluster", from.node);
                    return Verdict::Stop;
                }
                (self.excused, self.asked) = (Some(from.layout.founding), None);
                Verdict::Ignore
            }
            // Gossip will follow, and only gossip tells the sender's address.
            _ => Verdict::Ignore,
        }
    }

    /// Removes from an outgoing message whatever could affect another cluster. Returns false if nothing is left.
    pub fn censor(&self, send: &mut Send, look: Look) -> bool {
        let address = match &send.to {
            Target::Address(address) => Some(address),
            Target::Node(node) => look.view().card(*node).map(|card| &card.address),
        };
        if address.is_some_and(|address| self.cleared.contains(address)) {
            return true;
        }
        match &send.message {
            Message::Gossip(gossip) | Message::Attested(gossip, _) => {
                send.message = Message::Gossip(Box::new(probe(gossip)));
                true
            }
            Message::Layouts(_) | Message::Decision(_) | Message::Notices(_) => false,
            // In a large cluster, requests cannot wait for gossip with each replica.
            _ => self.at_home.is_some(),
        }
    }

    fn lift(&mut self) {
        let Some(directory) = core::mem::take(self).marker else { return };
        // A disk that hangs must not block the node's thread.
        tokio::task::spawn_blocking(move || {
            if let Err(error) = directory.remove(MARKER) {
                warn!("cannot delete {}: {error}", directory.path().join(MARKER).display());
            }
        });
    }
}

/// Returns gossip that only asks for a reply. Its sender does not apply for membership, and any heartbeat outdates it.
fn probe(gossip: &Gossip) -> Gossip {
    let standing = Standing { join: Join::Manual, sweep: Default::default(), ..gossip.sender.standing };
    let sender = News { heartbeat: 0, standing, ..gossip.sender.clone() };
    Gossip { wants_reply: true, ..Gossip::of(sender, gossip.layout) }
}
