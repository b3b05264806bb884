//! The tally for a single read. It determines when the coordinator has enough responses to reply to the client and when
//! it can start read repair.
//!
//! A read with a **sloppy** quorum also queries *keepers*: nodes that are not replicas of the key but may keep hints
//! for some of its replicas. Keepers' responses affect the count in two ways:
//!
//! - A replica counts only after every node known to keep hints for it has responded or failed, because the hints may
//!   contain writes that the replica is missing.
//! - If too few replicas respond in time, a keeper that stands in for a missing replica counts in its place.
//!
//! A replica that has responded, but has no space to store the result, counts as its own stand-in.
//!
//! A replica is *doubted* if it may have missed writes whose hints the read cannot see. Another replica may have those
//! writes, so the read waits for enough undoubted replicas unless the remaining ones are late.

use alloc::vec::Vec;

use crate::base::id::NodeId;
use crate::quorum::need::{Demands, Knob, Mask, Replicas, Shortfall, shortfall};

/// A count of the distinct replicas that have responded. A replica counts even if it does not have the key, so a "not
/// found" reply needs as many responses as any other reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReadTally {
    replicas: Replicas,
    demands: Demands,
    answered: Mask,
    failed: Mask,
    /// Replicas that are responding to other requests but have not responded to this read in time.
    late: Mask,
    /// Replicas that have not responded to any request recently.
    silent: Mask,
    /// New replicas that keep hints, perhaps because they were stand-ins for this key.
    promoted: Mask,
    /// Replicas that have responded but have no space for the result.
    full: Mask,
    doubted: Mask,
    /// The doubted replicas for which the read has chosen not to ask all keepers.
    unasked: Mask,
    keepers: Vec<Keeper>,
    /// The number of keepers that were not asked because they do not respond.
    skipped: u8,
}

/// A node that may keep hints for the key's replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Keeper {
    node: NodeId,
    /// The replica that the node stands in for. The mask is empty if the node is queried only for hints it already
    /// holds.
    seat: Mask,
    /// The replicas for which the node is known to keep hints.
    hints_for: Mask,
    state: KeeperState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum KeeperState {
    Asked,
    Answered,
    Gone,
    /// The keeper cannot read its hints. Unlike a keeper that is gone, it is not asked again.
    Refused,
}

impl ReadTally {
    /// Starts a tally for a read that is sent to all `replicas` and succeeds once every demand is met.
    pub fn new(replicas: Replicas, demands: Demands) -> ReadTally {
        assert!(demands.iter().any(|demand| demand.need.count() > 0), "a read needs at least one response");
        ReadTally {
            replicas,
            demands,
            answered: 0,
            failed: 0,
            late: 0,
            silent: 0,
            promoted: 0,
            full: 0,
            doubted: 0,
            unasked: 0,
            keepers: Vec::new(),
            skipped: 0,
        }
    }

    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// Returns whether a stand-in for `replica` would count towards R.
    pub fn seat_counts(&self, replica: NodeId) -> bool {
        self.replicas.seat_counts(replica, &self.demands)
    }

    /// Records that `node`, which is not a replica, has been asked for its hints. `seat` is the replica that the node
    /// stands in for, if any. `hints_for` returns whether the node is known to keep hints for a replica.
    pub fn ask_keeper(&mut self, node: NodeId, seat: Option<NodeId>, hints_for: impl Fn(NodeId) -> bool) {
        assert!(self.replicas.bit(node) == 0, "a keeper cannot be a replica of the key");
        let seat = seat.map_or(0, |replica| self.replicas.bit(replica));
        let hints_for = self.replicas.mask(hints_for);
        match self.keepers.iter_mut().find(|keeper| keeper.node == node) {
            Some(keeper) => keeper.seat |= if keeper.seat == 0 { seat } else { 0 },
            None => self.keepers.push(Keeper { node, seat, hints_for, state: KeeperState::Asked }),
        }
    }

    /// Records that a node is not asked, although it may keep hints for the replicas that `hints_for` selects.
    pub fn skip_keeper(&mut self, hints_for: impl Fn(NodeId) -> bool) {
        let targets = self.replicas.mask(hints_for);
        self.doubted |= targets;
        self.skipped = self.skipped.saturating_add(u8::from(targets != 0));
    }

    /// Records the replica, if any, for which the read asks only some keepers because it expects not to need it.
    pub fn skip_hints_for(&mut self, replica: Option<NodeId>) {
        self.unasked = replica.map_or(0, |replica| self.replicas.bit(replica));
        self.doubted |= self.unasked;
    }

    /// Returns whether the read has left keepers out, and the responses of the other replicas are not enough.
    pub fn needs_skipped_hints(&self) -> bool {
        let others = self.answered & !self.unasked;
        self.unasked != 0 && !self.demands.iter().all(|demand| demand.need.met(others))
    }

    /// Returns whether the read has left keepers out because it expects `replica`, among others, to respond.
    pub fn trusts(&self, replica: NodeId) -> bool {
        self.unasked != 0 && self.replicas.bit(replica) & !self.unasked != 0
    }

    /// Records that `replica` may have refused writes whose hints have not been announced yet.
    pub fn doubt(&mut self, replica: NodeId) {
        self.doubted |= self.replicas.bit(replica);
    }

    /// Returns whether a replica that is still expected may have a write that the doubted replicas have missed.
    pub fn awaits_undoubted(&self) -> bool {
        if self.needs_skipped_hints() && self.pending() & !self.unasked != 0 {
            // Even a late replica is worth waiting for, unless the read asks the remaining keepers.
            return true;
        }
        if self.replicas.fewest(self.answered) == 0 {
            // Stand-ins and new replicas alone can meet R, but the hints may date from an earlier outage.
            return self.pending() & !self.late != 0;
        }
        let doubted = self.unheard_keepers().fold(self.doubted, |mask, keeper| mask | keeper.hints_for);
        let is_enough = self.demands.iter().all(|demand| demand.need.met(self.answered & !doubted));
        self.answered & doubted != 0 && !is_enough && self.pending() & !self.late != 0
    }

    /// Records that `replica` is new and keeps hints. Stand-ins do not count until it responds, fails or is late.
    pub fn promote(&mut self, replica: NodeId) {
        self.promoted |= self.replicas.bit(replica);
    }

    /// Returns whether `node` is one of the replicas.
    pub fn asks(&self, node: NodeId) -> bool {
        self.replicas.bit(node) != 0
    }

    /// Returns the replicas, their stand-ins, and the keepers that cannot stand in because they have refused the read.
    pub fn seated(&self) -> impl Iterator<Item = NodeId> + Clone {
        let taken =
            self.keepers.iter().filter(|keeper| keeper.seat != 0 || keeper.state == KeeperState::Refused);
        self.replicas.nodes().iter().copied().chain(taken.map(|keeper| keeper.node))
    }

    /// Returns whether `node` was asked for its hints.
    pub fn asks_keeper(&self, node: NodeId) -> bool {
        self.keepers.iter().any(|keeper| keeper.node == node)
    }

    /// Records a response. The response counts even if the node was previously marked as failed, because the read still
    /// merges late responses.
    pub fn answered(&mut self, node: NodeId) {
        let bit = self.replicas.bit(node);
        self.failed &= !bit;
        self.answered |= bit;
        self.set_keeper(node, KeeperState::Answered);
    }

    /// Records that a node has refused the request or is unreachable. Has no effect if the node has already responded.
    pub fn failed(&mut self, node: NodeId) {
        self.failed |= self.replicas.bit(node) & !self.answered;
        self.set_keeper(node, KeeperState::Gone);
        self.move_stand_ins();
    }

    pub fn keeper_refused(&mut self, node: NodeId) {
        self.set_keeper(node, KeeperState::Refused);
        self.move_stand_ins();
    }

    /// Gives the seats of failed replicas to the stand-ins of other replicas, if the read would otherwise fail. A
    /// stand-in returns its hints for all replicas, so its reply is good for any seat.
    fn move_stand_ins(&mut self) {
        for at in 0..self.keepers.len() {
            let Keeper { seat, state, .. } = self.keepers[at];
            let is_spare =
                seat & !self.failed != 0 && matches!(state, KeeperState::Asked | KeeperState::Answered);
            if is_spare && self.is_hopeless() {
                let counted = self.vacant().filter(|&node| self.seat_counts(node));
                let lost = counted.map(|node| self.replicas.bit(node)).find(|bit| bit & self.failed != 0);
                self.keepers[at].seat = lost.unwrap_or(seat);
            }
        }
    }

    /// Records that a reachable replica has not responded in time. Stand-ins may count in its place, but the read still
    /// waits for the replica before reporting that the key does not exist.
    pub fn late(&mut self, replica: NodeId) {
        self.late |= self.replicas.bit(replica);
    }

    /// Records that a replica has not responded to any request recently. A stand-in may count in its place, as for a
    /// [`late`](ReadTally::late) replica. However, the read does not wait for a silent replica before reporting that
    /// the key does not exist.
    pub fn silent(&mut self, replica: NodeId) {
        self.late(replica);
        self.silent |= self.replicas.bit(replica);
    }

    /// Records that a replica has responded but has not stored the read result in time.
    pub fn stalled(&mut self, replica: NodeId) {
        self.answered &= !self.replicas.bit(replica);
        self.silent(replica);
    }

    /// Lets a replica that has responded, but has no space for the result, stand in for itself. Another stand-in would
    /// not store the result either, and a small or completely full cluster has none.
    pub fn full(&mut self, replica: NodeId) {
        self.full |= self.replicas.bit(replica);
    }

    fn set_keeper(&mut self, node: NodeId, state: KeeperState) {
        if let Some(keeper) = self.keepers.iter_mut().find(|keeper| keeper.node == node)
            && keeper.state != KeeperState::Answered
        {
            keeper.state = state;
        }
    }

    /// Returns the replicas that have neither responded nor failed.
    pub fn waits_for(&self) -> impl Iterator<Item = NodeId> {
        let pending = self.pending();
        self.replicas.nodes().iter().copied().filter(move |&node| self.replicas.bit(node) & pending != 0)
    }

    /// Returns whether a replica's response is outstanding but not late.
    pub fn expects(&self, replica: NodeId) -> bool {
        self.pending() & !self.late & self.replicas.bit(replica) != 0
    }

    /// Returns the keepers that have neither responded nor failed.
    pub fn waits_for_keepers(&self) -> impl Iterator<Item = NodeId> {
        self.keepers.iter().filter(|keeper| keeper.state == KeeperState::Asked).map(|keeper| keeper.node)
    }

    /// Returns the keepers that have not responded, including those that were unreachable.
    pub fn missing_keepers(&self) -> impl Iterator<Item = NodeId> {
        self.keepers
            .iter()
            .filter(|keeper| matches!(keeper.state, KeeperState::Asked | KeeperState::Gone))
            .map(|keeper| keeper.node)
    }

    /// Returns whether a replica is silent, meaning that it has not responded to any recent request.
    pub fn is_silent(&self, replica: NodeId) -> bool {
        self.silent & self.replicas.bit(replica) != 0
    }

    /// Returns the replicas that need a stand-in: those that are not expected to respond in time and have no stand-in
    /// yet. The result is empty if the other replicas suffice.
    pub fn vacant(&self) -> impl Iterator<Item = NodeId> {
        let standing = self
            .keepers
            .iter()
            .filter(|keeper| matches!(keeper.state, KeeperState::Asked | KeeperState::Answered));
        let taken = standing.fold(self.full, |mask, keeper| mask | keeper.seat);
        let absent = (self.failed | self.pending() & self.late) & !taken;
        let vacant = if self.replicas_suffice() { 0 } else { absent };
        self.replicas.nodes().iter().copied().filter(move |&node| self.replicas.bit(node) & vacant != 0)
    }

    /// Returns the first demand not met by the responses so far.
    pub fn shortfall(&self) -> Option<Shortfall> {
        self.lacking(|node| self.answered & self.replicas.bit(node) != 0)
    }

    /// Returns the first unmet demand, counting only the replicas for which `holds` returns true. Stand-ins count only
    /// once every node that is known to keep hints has responded or failed.
    pub fn lacking(&self, holds: impl Fn(NodeId) -> bool) -> Option<Shortfall> {
        let waiting = self.keepers.iter().filter(|keeper| keeper.state == KeeperState::Asked);
        let waiting = waiting.fold(0, |mask, keeper| mask | keeper.hints_for);
        let has_all_hints = waiting == 0 && self.promoted & self.pending() & !self.late == 0;
        let stand_ins: &[_] = if has_all_hints { &[KeeperState::Answered] } else { &[] };
        self.short(self.replicas.mask(holds) & !waiting, stand_ins)
    }

    /// Returns whether the demands can no longer be met.
    pub fn is_hopeless(&self) -> bool {
        let possible = self.answered | self.pending();
        self.short(possible, &[KeeperState::Asked, KeeperState::Answered]).is_some()
    }

    /// Returns whether a demand that stand-ins cannot meet depends on replicas that have no space for the result.
    pub fn depends_on_full(&self) -> bool {
        let others = self.replicas.all() & !self.full;
        self.full != 0 && self.demands.iter().any(|demand| demand.knob != Knob::R && !demand.need.met(others))
    }

    /// Returns whether the responses so far can prove that the key does not exist. Such a proof requires responses
    /// either from enough replicas or from all reachable replicas. Responses from keepers alone prove nothing.
    pub fn can_deny(&self) -> bool {
        let is_enough = self.demands.iter().all(|demand| demand.need.met(self.answered));
        let has_begun = self.replicas.fewest(self.answered) > 0;
        is_enough || (has_begun && self.pending() & !self.silent == 0)
    }

    /// Returns whether every node has responded or failed.
    pub fn complete(&self) -> bool {
        self.pending() == 0 && self.waits_for_keepers().next().is_none()
    }

    /// Returns whether read repair can start because every node has responded, failed or fallen silent.
    pub fn settled(&self) -> bool {
        self.pending() & !self.silent == 0 && self.waits_for_keepers().next().is_none()
    }

    /// Returns the number of nodes that are known to keep hints for the key's replicas but have not responded. The
    /// keepers that were left out count as one if the read has had to rely on their replica after all.
    pub fn unheard(&self) -> u8 {
        let has_relied = self.answered & self.unasked != 0 && self.needs_skipped_hints();
        let count = self.unheard_keepers().count() + usize::from(has_relied);
        u8::try_from(count).unwrap_or(u8::MAX).saturating_add(self.skipped)
    }

    fn unheard_keepers(&self) -> impl Iterator<Item = &Keeper> {
        self.keepers.iter().filter(|one| one.hints_for != 0 && one.state != KeeperState::Answered)
    }

    fn pending(&self) -> Mask {
        assert!(self.answered & self.failed == 0, "a replica cannot have both responded and failed");
        self.replicas.all() & !self.answered & !self.failed
    }

    /// Returns whether the replicas expected to respond in time can meet R.
    fn replicas_suffice(&self) -> bool {
        let in_time = self.answered | self.pending() & !self.late;
        self.demands.iter().all(|demand| demand.knob != Knob::R || demand.need.met(in_time))
    }

    fn short(&self, replicas: Mask, states: &[KeeperState]) -> Option<Shortfall> {
        let seats = match self.replicas_suffice() {
            true => 0,
            false if states.is_empty() => 0,
            false => {
                let standing = self.keepers.iter().filter(|keeper| states.contains(&keeper.state));
                standing.fold(self.full, |mask, keeper| mask | keeper.seat)
            }
        };
        shortfall(&self.demands, |knob| if knob == Knob::R { replicas | seats } else { replicas })
    }
}
