//! The state of one write: its dot and the nodes that have stored the write.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{ClusterId, NodeId, OpId, RequestId, Slot, Zone};
use crate::base::limits::PerReplica;
use crate::base::time::{Duration, Instant};
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::Dot;
use crate::causal::siblings::{Siblings, Version};
use crate::causal::types::edit::Edit;
use crate::causal::types::part::{PartContent, TypedPart};
use crate::node::consistency::Consistency;
use crate::node::context::Context;
use crate::node::coordinate::answer::Asker;
use crate::node::coordinate::write::ask::DOUBT_SHARE;
use crate::node::message::Message;
use crate::node::request::Outcome;
use crate::quorum::need::Knob;
use crate::quorum::write::{Ack, WriteTally};

/// A replica that has been silent for less than the timeout divided by this number may just have a hiccup.
const HICCUP_SHARE: u64 = 8;

/// An in-flight write.
#[derive(Clone, Debug, Hash)]
pub struct WriteOp {
    pub asker: Asker,
    pub consistency: Consistency,
    /// The zone of the node that the client contacted.
    pub zone: Zone,
    pub started: Instant,
    /// The start of the current round.
    pub sent: Instant,
    pub deadline: Instant,
    /// The time at which the write stops waiting for nodes that have not responded.
    pub late: Instant,
    pub key: Bytes,
    pub slot: Slot,
    /// The key's siblings after the write. Every replica merges them with its own.
    pub siblings: Arc<Siblings>,
    pub dot: Dot,
    /// The clock for the client's context. It covers this write and everything the client had seen before.
    pub seen: Clock,
    /// The result computed for the client. For a delete, this is 1 if the key existed.
    pub result: i64,
    /// The dot of the edit that has restarted an expired counter, if any. It may be a rider's.
    pub restart: Option<Dot>,
    pub id: Option<RequestId>,
    pub source: Source,
    pub kind: WriteKind,
    pub tally: WriteTally,
    /// The nodes that have not yet answered a query about the hints they keep for the key's replicas.
    pub keepers: Vec<NodeId>,
    /// The replica whose report does not count, because the write has not asked for all of its hints.
    pub doubted: Option<NodeId>,
    /// The replicas that have the write, but are doubted or have lost earlier data from the key's slot.
    pub forgetful: Vec<NodeId>,
    /// The replicas that have acknowledged the write before they had the layout.
    pub premature: Vec<NodeId>,
    /// Whether this is the retry of a plain write whose first attempt this replica has recognised.
    pub is_plain_retry: bool,
    /// Whether the key's replicas have changed since the write began.
    pub has_moved: bool,
    /// Whether the write has stopped waiting for nodes to report the versions that it does not cover.
    pub is_hasty: bool,
    /// Whether the write is held back from the other nodes until it is durable on this node.
    pub is_held_back: bool,
    /// The hints that wait until a replica has the write on disk, or `None` if hints need not wait.
    pub unsent_hints: Option<Vec<(NodeId, Message)>>,
    /// The versions that were already stored on the responding nodes and are not covered by the write.
    pub beside: Option<Box<Siblings>>,
    pub replied: bool,
    pub riders: Vec<Rider>,
}

/// An earlier edit in a write's [group](super::group). It succeeds if the write does.
#[derive(Clone, Debug, Hash)]
pub struct Rider {
    pub asker: Asker,
    pub dot: Dot,
    pub seen: Clock,
    pub result: i64,
    /// For an increment, the edit and the key's siblings directly after it.
    pub count: Option<(Edit, Siblings)>,
}

/// The existing data from which a write's dot is derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Source {
    /// The data that this node stores as a replica. If the client has seen writes that this node coordinated but no
    /// longer stores, the node has lost data.
    Data,
    /// The hints that this node keeps. A write that the client has seen may be missing from these hints. Such a write
    /// is not considered lost, because it may have been handed off.
    Hints,
}

impl Source {
    /// Returns the initial value of [`WriteOp::unsent_hints`].
    ///
    /// After a crash, a replica keeps its actor once the other replicas have answered, and its next dot would cover a
    /// write that survives only in a hint. When that hint arrived, it would remove the data that the write has
    /// replaced, and nothing would take its place. A stand-in never keeps its actor through a crash.
    pub fn unsent_hints(self) -> Option<Vec<(NodeId, Message)>> {
        (self == Source::Data).then(Vec::new)
    }
}

/// The kind of write, which determines what happens to versions that the coordinator had not seen.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum WriteKind {
    /// A write without a context. It replaces every version that was acknowledged before the write began.
    Plain,
    /// The second round of a plain write. Its new dot covers the versions that nodes reported in the first round.
    Again,
    /// A write with a context. It replaces only the versions that the context covers.
    WithContext,
    /// A counter update. The result returned to the client accounts for the versions that other nodes report.
    Count(Edit),
    Edit,
}

impl WriteOp {
    /// Returns whether the client is still waiting for its reply or the coordinator is still waiting for an
    /// acknowledgement.
    pub fn is_open(&self) -> bool {
        !self.replied || self.tally.missing().next().is_some()
    }

    /// Returns how long the write waits for replies before skipping unresponsive nodes.
    pub fn patience(&self, ctx: &Context) -> Duration {
        ctx.responses.write_patience(self.siblings.value_bytes())
    }

    /// Returns whether enough nodes have stored the write and enough have reported the versions that the write does not
    /// cover.
    pub fn is_met(&self) -> bool {
        let told = usize::from(self.tally.acks()).saturating_sub(self.forgetful.len());
        // A stand-in knows nothing of the key, so it counts only if no replica is left that could report instead.
        let hints = usize::from(self.tally.hints());
        let told = if hints > 0 && self.tally.expects_replica() { told.saturating_sub(hints) } else { told };
        let is_told =
            self.kind != WriteKind::Plain || self.is_hasty || told >= usize::from(self.tally.needed());
        // If the quorum includes a replica that is still fetching its data, too few nodes may be able to report.
        let all_have_replied =
            || self.tally.waits_for().next().is_none() && self.tally.missing_stand_ins().next().is_none();
        (is_told || all_have_replied()) && self.keepers.is_empty() && self.tally.is_met()
    }

    /// Returns whether a plain write still waits for a majority of the replicas, although stand-ins or a replica with a
    /// new disk have met W. These cannot report the data that the write has missed, and neither a tombstone nor a
    /// value hides a counter, set or hash. The write waits as long as a removal would, but only if its timer ends the
    /// wait in good time. Stand-ins are meant to keep puts fast, so a put waits despite them only if its coordinator
    /// knows that it lacks data.
    pub fn awaits_reports(&self, ctx: &Context) -> bool {
        let hints = self.tally.hints();
        let reports = self.tally.acks().saturating_sub(hints).saturating_sub(self.forgetful.len() as u8);
        let majority = ctx.placement.map_or(0, |placement| placement.layout().n / 2 + 1);
        let insists = || hints > 0 && (self.source == Source::Hints || self.is_plain_delete());
        // Every lost frame leaves a hint, so on a lossy network, each crash would hold up the puts to its keys.
        let is_hiccup = |node| {
            let silence = ctx.responses.silent_for(node, ctx.view.generation(node), ctx.now.mono);
            !ctx.is_in_doubt(node)
                || silence.is_some_and(|silence| silence < self.consistency.timeout.divided(HICCUP_SHARE))
        };
        // These conditions can last for hours, so they must not make every write wait for a disk that hangs.
        let prefers = |node| {
            (self.tally.has_new_disk() || hints > 0 && ctx.awaits_hints(ctx.me()) && is_hiccup(node))
                && !ctx.responses.ignores_writes(node, ctx.config, ctx.now.mono)
        };
        let is_awaited =
            |node| node != ctx.me() && (insists() || prefers(node)) && ctx.may_respond_in_time(node);
        self.kind == WriteKind::Plain
            && reports < self.tally.needed().min(majority)
            && self.tally.waits_for().any(is_awaited)
            && self.has_time_to_spare(ctx)
    }

    pub fn is_plain_delete(&self) -> bool {
        let is_delete = |version: &Version| version.dot == self.dot && version.value.is_none();
        self.kind == WriteKind::Plain && self.siblings.versions().iter().any(is_delete)
    }

    /// Returns whether the write can afford to wait for reports until its timer fires.
    pub fn has_time_to_spare(&self, ctx: &Context) -> bool {
        ctx.now.mono.since(self.started) < self.consistency.timeout.divided(DOUBT_SHARE)
            && self.late.since(self.started) <= self.consistency.timeout.divided(2)
    }

    /// Counts a replica's acknowledgement.
    pub fn count(&mut self, node: NodeId, ack: Ack, ctx: &Context) {
        // A new replica has forgotten nothing: the write also needs a quorum of the old ones.
        let ack = if ack == Ack::OnNewDisk && ctx.gains(node, self.slot) { Ack::OnDisk } else { ack };
        self.tally.acked(node, ack);
        if ack == Ack::OnNewDisk {
            // The write may now need every replica, and must not wait out its timeout for one that is down.
            let down: PerReplica<NodeId> = self.tally.waits_for().filter(|&it| !ctx.usable(it)).collect();
            if !self.consistency.sloppy || self.tally.pw_needs(&down) {
                down.into_iter().for_each(|it| self.tally.failed(it));
            }
        }
    }

    /// Records the versions that a node already stores and that the write does not cover.
    pub fn note_beside(&mut self, beside: Option<&Siblings>) {
        if let Some(beside) = beside.filter(|beside| !self.would_undo(beside)) {
            self.beside.get_or_insert_default().merge(beside);
        }
    }

    /// Returns the number under which write `op` asks `node` for a hint. An acknowledgement does not name the hint's
    /// target, so a stand-in that has moved must not get the same number again.
    pub fn hint_op(&self, op: OpId, node: NodeId) -> OpId {
        if self.tally.has_moved(node) { op.alias() } else { op }
    }

    /// Returns the message that asks `node` to keep a hint for `target`.
    pub fn hint(&self, node: NodeId, target: NodeId, op: OpId) -> Message {
        let op = self.hint_op(op, node);
        Message::Hint { op, target, key: self.key.clone(), siblings: self.siblings.clone() }
    }

    /// Sends `node` a hint for `target`, as soon as [that is safe](Source::unsent_hints).
    pub fn send_hint(&mut self, node: NodeId, target: NodeId, op: OpId, ctx: &mut Context) {
        let hint = self.hint(node, target, op);
        match &mut self.unsent_hints {
            Some(unsent) => unsent.push((node, hint)),
            None => ctx.send(node, hint),
        }
    }

    /// Sends the waiting hints if a replica's `ack` shows that the write is on its disk.
    pub fn release_hints(&mut self, op: OpId, ack: Ack, ctx: &mut Context) {
        let hints = self.unsent_hints.take_if(|_| ack >= Ack::OnDisk).unwrap_or_default();
        if !hints.is_empty() && !self.replied {
            // The stand-ins get the usual time to respond.
            ctx.end_wait(op, self.late);
            self.late = ctx.wait(op, ctx.patience(self.slot, self.patience(ctx)));
        }
        hints.into_iter().for_each(|(node, hint)| ctx.send(node, hint));
    }

    /// Returns the stand-ins that were sent hints but have not stored them, each with the replica it stands in for.
    pub fn late_stand_ins(&self) -> Vec<(NodeId, NodeId)> {
        self.tally.missing_stand_ins().filter(|_| self.unsent_hints.is_none()).collect()
    }

    /// Resends the write after the first premature acknowledgement of `node`, which has requested the layout by then.
    pub fn resend_once(&mut self, op: OpId, node: NodeId, ctx: &mut Context) {
        if !self.premature.contains(&node) {
            self.premature.push(node);
            let (key, siblings) = (self.key.clone(), self.siblings.clone());
            ctx.send(node, Message::Store { op, key, siblings, early: false });
        }
    }

    /// Returns whether a retry's second round over a node's `report` might erase writes that came after the first
    /// attempt.
    fn would_undo(&self, report: &Siblings) -> bool {
        let own = || self.siblings.versions().iter().find(|version| version.dot == self.dot);
        // A report omits plain values, so only its parts can be shown to be older.
        let is_new = |part: &TypedPart| !part.is_record() && !self.siblings.clock().covers(part.dot);
        let is_older = || {
            report.parts().iter().any(is_new)
                && own().is_some_and(|own| report.last_stamp().max(self.siblings.last_stamp()) <= own.stamp)
        };
        self.is_plain_retry && report.clock().covers(self.dot) && !is_older()
    }

    /// Returns the context token for the client.
    fn context(&self, cluster: ClusterId) -> Bytes {
        // The context may cover a deleted counter. A coordinator that lacks its record would erase the wrong amount.
        let has_counter = self.siblings.parts().iter().any(TypedPart::is_of_counter);
        match has_counter || matches!(self.kind, WriteKind::Count(_) | WriteKind::Edit) {
            true => context::seal_typed(cluster, &self.key, &self.seen),
            false => context::seal(cluster, &self.key, &self.seen),
        }
    }

    /// Returns the outcome of a write that has not met its quorum.
    pub fn unknown(&self, cluster: ClusterId) -> Outcome {
        let acks = self.tally.acks();
        let (unmet, acks, needed) = match self.tally.shortfall() {
            // A node may have the write and yet not count, such as a stand-in or a replica that has lost its disk.
            Some(short) if acks >= short.needed => (short.knob, short.have, short.needed),
            Some(short) => (short.knob, acks, short.needed),
            // The write is not on its coordinator's disk yet.
            None => (Knob::W, acks, acks + 1),
        };
        let write = Some((self.dot, self.context(cluster)));
        Outcome::Unknown { acks, needed, unmet, write }
    }

    /// Returns the asker whose request started this write and any query before it.
    pub fn leader(&self) -> Asker {
        self.riders.first().map_or(self.asker, |rider| rider.asker)
    }

    /// Returns the reported data that counts towards the result of the increment `dot`.
    ///
    /// A rate limiter sets an expiry time only when `INCR` returns 1. If two nodes restarted its counter and counted
    /// each other's increments, the counter would never expire again. A sloppy restart therefore ignores the reports,
    /// unless they show that a client has already set the next expiry time.
    fn reported_for(&self, dot: Dot) -> Option<&Siblings> {
        let is_restart = self.consistency.sloppy && self.restart == Some(dot);
        let is_new_expiry = |part: &TypedPart| {
            matches!(part.content, PartContent::Expires(_)) && !self.siblings.clock().covers(part.dot)
        };
        self.beside.as_deref().filter(|beside| !is_restart || beside.parts().iter().any(is_new_expiry))
    }

    /// Returns a rider's outcome, given that of the write.
    pub fn outcome_for(&self, rider: &Rider, mut outcome: Outcome, cluster: ClusterId) -> Outcome {
        let seal = || context::seal_typed(cluster, &self.key, &rider.seen);
        match &mut outcome {
            Outcome::Written { dot, context, result, .. } => {
                (*dot, *context) = (rider.dot, rider.asker.context(seal));
                *result = match (&rider.count, self.reported_for(rider.dot)) {
                    (Some((edit, siblings)), Some(beside)) => siblings.counted_with(beside, rider.dot, edit),
                    _ => rider.result,
                };
            }
            Outcome::Unknown { write, .. } => *write = Some((rider.dot, seal())),
            _ => unreachable!("a stored write either succeeds or has an unknown outcome"),
        }
        outcome
    }

    pub fn written(&self, cluster: ClusterId) -> Outcome {
        let result = match (&self.kind, self.reported_for(self.dot)) {
            (WriteKind::Count(edit), Some(beside)) => self.siblings.counted_with(beside, self.dot, edit),
            _ => self.result,
        };
        Outcome::Written {
            dot: self.dot,
            acks: self.tally.acks(),
            hints: self.tally.hints(),
            durable: self.tally.durable(),
            rounds: if self.kind == WriteKind::Again { 2 } else { 1 },
            context: self.asker.context(|| self.context(cluster)),
            result,
        }
    }
}
