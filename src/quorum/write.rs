//! The tally for a single write: which nodes have the write and which replicas still need it.
//!
//! With a **sloppy** quorum, a stand-in with a hint on disk counts in place of the replica it stands in for. A replica
//! and its stand-in together count only once.
//!
//! A **strict** quorum, like PW, must share a replica with every earlier quorum, and that replica must remember what it
//! was told. A replica that has lost its disk has forgotten both its data and the layouts that it had adopted. It
//! therefore counts only once the other replicas have the write too.

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::NodeId;
use crate::quorum::need::{Demand, Demands, Knob, Mask, Replicas, Shortfall, shortfall};

/// The durability of a write on one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum Ack {
    /// The write has been merged in memory only, so it would be lost in a crash.
    InMemory,
    OnDisk,
    /// The write is on disk, but the replica lacks some earlier data for the key's slot (for example, because its old
    /// disk was lost). The replica therefore cannot tell which earlier versions the write does not cover.
    OnNewDisk,
}

/// The rules that determine which acknowledgements count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Counting {
    /// The weakest acknowledgement that counts: `InMemory` if DW is set, and `OnDisk` otherwise.
    pub least: Ack,
    /// Whether stand-ins count towards W. They never count towards PW, DW or zones.
    pub sloppy: bool,
}

/// The disks that must hold a write so that the coordinator does not reuse its dot after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Proof {
    /// The coordinator's own disk, or the disks of a majority of the replicas. After a crash, the coordinator queries
    /// all replicas.
    Either,
    /// The disk of the other node that assigned the dot, or the disks of a majority of the replicas.
    Foreign(NodeId),
}

/// A node that was sent a hint for a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct StandIn {
    node: NodeId,
    seat: Mask,
    state: HintState,
    /// Whether the node first stood in for another replica.
    has_moved: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum HintState {
    Asked,
    Stored,
    /// The stand-in has not responded in time, but may still do so.
    Late,
    Failed,
}

/// A count of the distinct nodes that have stored the write.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WriteTally {
    replicas: Replicas,
    demands: Demands,
    counting: Counting,
    coordinator: NodeId,
    record: Proof,
    /// Replicas that have the write, in memory or on disk.
    held: Mask,
    durable: Mask,
    /// Replicas that have the write, as well as their earlier data.
    intact: Mask,
    failed: Mask,
    excused: Mask,
    stand_ins: Vec<StandIn>,
}

impl WriteTally {
    /// Starts a tally for a write that is sent to all `replicas` and succeeds once every demand is met.
    pub fn new(
        replicas: Replicas,
        demands: Demands,
        counting: Counting,
        coordinator: NodeId,
        record: Proof,
    ) -> WriteTally {
        assert!(demands.iter().any(|demand| demand.need.count() > 0), "a write needs at least one response");
        WriteTally {
            replicas,
            demands,
            counting,
            coordinator,
            record,
            held: 0,
            durable: 0,
            intact: 0,
            failed: 0,
            excused: 0,
            stand_ins: Vec::new(),
        }
    }

    /// Starts a tally with the same demands for another write, whose dot the coordinator itself assigns.
    pub fn afresh(&self) -> WriteTally {
        let WriteTally { replicas, demands, counting, coordinator, .. } = self.clone();
        WriteTally::new(replicas, demands, counting, coordinator, Proof::Either)
    }

    /// Starts a tally for the same write on a different set of replicas.
    pub fn moved(&self, replicas: Replicas, demands: Demands) -> WriteTally {
        WriteTally::new(replicas, demands, self.counting, self.coordinator, self.record)
    }

    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// Returns whether a stand-in for `replica` would count towards W.
    pub fn seat_counts(&self, replica: NodeId) -> bool {
        self.replicas.seat_counts(replica, &self.demands)
    }

    pub fn counting(&self) -> Counting {
        self.counting
    }

    /// Returns whether a replica that has lost its earlier data has acknowledged the write.
    pub fn has_new_disk(&self) -> bool {
        self.held & !self.intact != 0
    }

    /// Returns whether any demand is for replicas that remember their earlier data.
    pub fn needs_intact_replicas(&self) -> bool {
        !self.counting.sloppy || self.demands.iter().any(|demand| demand.knob == Knob::Pw)
    }

    /// Records that `node`, which is not a replica, was sent a hint for `target`.
    pub fn stand_in(&mut self, node: NodeId, target: NodeId) {
        let seat = self.replicas.bit(target);
        assert!(self.replicas.bit(node) == 0, "a stand-in cannot be a replica of the key");
        assert!(seat != 0, "a stand-in must replace a replica of the key");
        if !self.stands_in(node) {
            self.stand_ins.push(StandIn { node, seat, state: HintState::Asked, has_moved: false });
        }
    }

    /// Moves a stand-in to `target` if the write needs that seat and can do without the stand-in's present one. Returns
    /// the stand-in, which needs a new hint. It moves only once, and never if it is the coordinator, whose hint is the
    /// record of the dot.
    pub fn move_stand_in(&mut self, target: NodeId, may_respond: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let seat = self.replicas.bit(target);
        if !(WriteTally { failed: self.failed | seat, ..self.clone() }).is_hopeless() {
            return None;
        }
        let can_move = |asked: &StandIn| {
            !asked.has_moved
                && asked.node != self.coordinator
                && matches!(asked.state, HintState::Asked | HintState::Stored)
        };
        let mut movable = self.stand_ins.iter().enumerate().filter(|(_, asked)| can_move(asked));
        let (node, moved) = movable.find_map(|(at, &StandIn { node, seat: vacated, .. })| {
            let mut moved = self.clone();
            moved.stand_ins[at] = StandIn { node, seat, state: HintState::Asked, has_moved: true };
            // The move may depend on the replica that it leaves only if the write has no other chance.
            let is_last_chance =
                self.is_hopeless() && !moved.is_hopeless() && self.nodes(vacated).all(&may_respond);
            (moved.expects_enough() || is_last_chance).then_some((node, moved))
        })?;
        *self = moved;
        Some(node)
    }

    /// Returns whether `node` is a stand-in that has [moved](WriteTally::move_stand_in).
    pub fn has_moved(&self, node: NodeId) -> bool {
        self.stand_ins.iter().any(|asked| asked.node == node && asked.has_moved)
    }

    /// Returns whether `node` was sent a hint.
    pub fn stands_in(&self, node: NodeId) -> bool {
        self.stand_ins.iter().any(|asked| asked.node == node)
    }

    /// Returns all replicas, plus the nodes that were sent hints.
    pub fn seated(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.replicas.nodes().iter().copied().chain(self.stand_ins.iter().map(|asked| asked.node))
    }

    /// Returns the replica that a node stands in for.
    pub fn target_of(&self, node: NodeId) -> Option<NodeId> {
        let asked = self.stand_ins.iter().find(|asked| asked.node == node)?;
        self.nodes(asked.seat).next()
    }

    /// Records that a replica needs no further hint: it is believed to be down, and an optional hint has been left
    /// for it. If the replica acknowledges the write after all, the acknowledgement counts.
    pub fn excuse(&mut self, node: NodeId) {
        self.excused |= self.replicas.bit(node);
    }

    /// Records that a replica has stored the write. The acknowledgement counts even if the replica was previously
    /// marked as failed.
    pub fn acked(&mut self, node: NodeId, ack: Ack) {
        let bit = self.replicas.bit(node);
        self.failed &= !bit;
        self.held |= bit;
        if ack >= Ack::OnDisk {
            self.durable |= bit;
        }
        if ack != Ack::OnNewDisk {
            self.intact |= bit;
        }
    }

    /// Records that a stand-in has stored its hint.
    pub fn hinted(&mut self, node: NodeId) {
        if let Some(asked) = self.stand_ins.iter_mut().find(|asked| asked.node == node) {
            asked.state = HintState::Stored;
        }
    }

    /// Records that a replica or a stand-in has refused the write or is unreachable. Has no effect if the node has
    /// already acknowledged the write.
    pub fn failed(&mut self, node: NodeId) {
        self.failed |= self.replicas.bit(node) & !self.held;
        self.give_up(node, HintState::Failed);
    }

    /// Records that a stand-in has not responded in time. Another node may take its seat, but if there is none, the
    /// write still has a chance.
    pub fn late(&mut self, stand_in: NodeId) {
        self.give_up(stand_in, HintState::Late);
    }

    fn give_up(&mut self, node: NodeId, state: HintState) {
        let asked = self.stand_ins.iter_mut().find(|asked| asked.node == node);
        if let Some(asked) = asked.filter(|asked| matches!(asked.state, HintState::Asked | HintState::Late)) {
            asked.state = state;
        }
    }

    /// Returns the number of acknowledgements that count: one for each replica that has stored the write or whose
    /// stand-in has stored a hint.
    pub fn acks(&self) -> u8 {
        (self.counted(self.held, self.durable) | self.seats(&[HintState::Stored])).count_ones() as u8
    }

    /// Returns how many of the counted acknowledgements came only from stand-ins.
    pub fn hints(&self) -> u8 {
        (self.seats(&[HintState::Stored]) & !self.counted(self.held, self.durable)).count_ones() as u8
    }

    /// Returns the number of acknowledgements that W requires.
    pub fn needed(&self) -> u8 {
        self.demands.first().map_or(0, |demand| demand.need.count())
    }

    /// Returns the number of replicas that have the write on disk. During a layout change, this is the minimum across
    /// the replica sets.
    pub fn durable(&self) -> u8 {
        self.replicas.fewest(self.durable)
    }

    /// Returns the first unmet demand.
    pub fn shortfall(&self) -> Option<Shortfall> {
        self.short(self.held, self.durable, &[HintState::Stored])
    }

    /// Returns whether the demands are met and the coordinator would still know of the write after a crash, either from
    /// its own disk or from the other replicas.
    pub fn is_met(&self) -> bool {
        self.shortfall().is_none() && self.is_known(self.held, self.durable, &[HintState::Stored])
    }

    /// Returns whether the demands can no longer be met.
    pub fn is_hopeless(&self) -> bool {
        let pending = self.replicas.all() & !self.failed;
        let (held, durable) = (self.held | pending, self.durable | pending);
        let states = [HintState::Stored, HintState::Asked, HintState::Late];
        self.short(held, durable, &states).is_some() || !self.is_known(held, durable, &states)
    }

    /// Returns whether PW needs one of the replicas that are `down`.
    pub fn pw_needs(&self, down: &[NodeId]) -> bool {
        let rest = self.trusted(self.replicas.mask(|node| !down.contains(&node)) & !self.failed, Knob::Pw);
        self.demands.iter().any(|demand| demand.knob == Knob::Pw && !demand.need.met(rest))
    }

    /// Returns whether the other replicas can meet the demands without a stand-in for `node`.
    pub fn can_spare(&self, node: NodeId) -> bool {
        let rest = self.replicas.all() & !self.replicas.bit(node);
        self.short(rest, rest, &[]).is_none()
    }

    /// Returns whether the demands will be met if every stand-in stores the hint that it was sent.
    pub fn expects_enough(&self) -> bool {
        self.short(self.held, self.durable, &[HintState::Stored, HintState::Asked]).is_none()
    }

    /// Returns the replicas that still need a hint: those that lack the write on disk, have no hint stored for them,
    /// and are not excused.
    pub fn missing(&self) -> impl Iterator<Item = NodeId> {
        let stored = self.stand_ins.iter().filter(|asked| asked.state == HintState::Stored);
        let provided = stored.fold(self.durable | self.excused, |mask, asked| mask | asked.seat);
        self.nodes(self.replicas.all() & !provided)
    }

    /// Returns the replicas that need a stand-in: those that have not acknowledged the write and for which no hint is
    /// stored or pending.
    pub fn vacant(&self) -> impl Iterator<Item = NodeId> {
        let standing =
            self.stand_ins.iter().filter(|asked| matches!(asked.state, HintState::Asked | HintState::Stored));
        let taken = standing.fold(self.counted(self.held, self.durable), |mask, asked| mask | asked.seat);
        self.nodes(self.replicas.all() & !taken)
    }

    /// Returns the stand-ins that have not stored their hints, each with the replica it stands in for.
    pub fn missing_stand_ins(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        let missing = self.stand_ins.iter().filter(|asked| asked.state != HintState::Stored);
        missing.filter_map(|asked| Some((asked.node, self.nodes(asked.seat).next()?)))
    }

    /// Returns the replicas that have not responded.
    pub fn waits_for(&self) -> impl Iterator<Item = NodeId> {
        self.nodes(self.replicas.all() & !self.held & !self.failed)
    }

    /// Returns whether a replica that is neither excused nor replaced by a stand-in has yet to respond.
    pub fn expects_replica(&self) -> bool {
        let replaced = self.stand_ins.iter().fold(self.excused, |mask, asked| mask | asked.seat);
        self.replicas.all() & !self.held & !self.failed & !replaced != 0
    }

    fn nodes(&self, mask: Mask) -> impl Iterator<Item = NodeId> {
        self.replicas.nodes().iter().copied().filter(move |&node| self.replicas.bit(node) & mask != 0)
    }

    /// Returns a mask of the replicas whose stand-ins are in one of the given states. The mask is empty if stand-ins do
    /// not count.
    fn seats(&self, states: &[HintState]) -> Mask {
        let standing = self.stand_ins.iter().filter(|asked| states.contains(&asked.state));
        if self.counting.sloppy { standing.fold(0, |mask, asked| mask | asked.seat) } else { 0 }
    }

    fn counted(&self, held: Mask, durable: Mask) -> Mask {
        match self.counting.least {
            Ack::InMemory => held,
            Ack::OnDisk | Ack::OnNewDisk => durable,
        }
    }

    /// Returns the `counted` replicas on which the strict quorum of `knob` may rely.
    fn trusted(&self, counted: Mask, knob: Knob) -> Mask {
        let forgetful = self.held & !self.intact;
        let is_partial = |demand: &Demand| demand.knob == knob && demand.need.members() & !counted != 0;
        if forgetful != 0 && self.demands.iter().any(is_partial) { counted & !forgetful } else { counted }
    }

    fn short(&self, held: Mask, durable: Mask, states: &[HintState]) -> Option<Shortfall> {
        let (counted, seats) = (self.counted(held, durable), self.seats(states));
        shortfall(&self.demands, |knob| match knob {
            Knob::Dw => durable,
            Knob::W if self.counting.sloppy => counted | seats,
            Knob::W | Knob::Pw => self.trusted(counted, knob),
            _ => counted,
        })
    }

    fn is_known(&self, held: Mask, durable: Mask, states: &[HintState]) -> bool {
        let own = self.replicas.bit(self.coordinator);
        let others = self.counted(held, durable) & !own;
        let is_hinted = |asked: &StandIn| asked.node == self.coordinator && states.contains(&asked.state);
        let is_own = durable & own != 0 || self.stand_ins.iter().any(is_hinted);
        match self.record {
            Proof::Either => is_own || self.replicas.is_majority(others, 0),
            Proof::Foreign(issuer) => {
                let as_stand_in = u8::from(is_own && own == 0);
                durable & self.replicas.bit(issuer) != 0
                    || self.replicas.is_majority(others | (durable & own), as_stand_in)
            }
        }
    }
}
