//! Coordinates reads and updates of registers, which are single-valued keys ([`quorum::register`]).
//!
//! Any node can propose a change. To keep proposers from interfering with each other, changes are forwarded to the
//! register's *home*: the first of its replicas that is responsive and not lagging. The home usually holds a promise
//! for the register, so a change takes one round trip and one sync. If the home fails, the next replica takes over as
//! soon as it receives a request: there is no election and no need to wait for a lease to expire.
//!
//! A node processes the requests for one register in rounds. Requests that arrive during a round wait for the next one,
//! which processes them as a batch. As a result, even a heavily contended register needs only one sync per round.
//!
//! When a node is outbid, it requests promises again and looks for its own proposal in the newest state that the
//! replicas report. The state lists the changes it builds on, so the proposal is found even if other nodes have changed
//! the register since. If the proposal is missing, the node retries the change in a new proposal. Another node may
//! later complete the first proposal, but in that case the new proposal can no longer be chosen, so no change is
//! applied twice.
//!
//! [`quorum::register`]: crate::quorum::register

pub mod change;
mod confirmation;
pub mod contention;
pub mod evictions;
pub mod hand;
pub mod round;
mod space;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId};
use crate::base::invariant::{Broken, holds};
use crate::base::sorted::SortedMap;
use crate::base::time::Duration;
use crate::causal::ballot::{Accepted, RegisterBallot};
use crate::causal::siblings::Siblings;
use crate::node::consistency::Consistency;
use crate::node::context::Context;
use crate::node::coordinate::answer::{Asker, answer, note_success, note_timeout};
use crate::node::coordinate::forward::Way;
use crate::node::coordinate::register::contention::Contention;
use crate::node::coordinate::register::evictions::{EvictionBatch, Evictions};
use crate::node::coordinate::register::hand::Hand;
use crate::node::coordinate::register::round::{
    Fate, ProposedChange, RegisterTask, Round, RoundPhase, with_replicas,
};
use crate::node::coordinate::route::Route;
use crate::node::fact::Fact;
use crate::node::latency::Access;
use crate::node::message::Message;
use crate::node::replica::Replica;
use crate::node::request::{Outcome, Rejection, Request};
use crate::node::responses::prompt;
use crate::quorum::need::Knob;
use crate::quorum::register::{Poll, RegisterAnswer};
use crate::quorum::tally::Level;
use crate::ring::token::slot_of;

/// The number of times an outbid read refetches the newest state before requesting promises.
const REPEATS_MAX: u32 = 2;
/// The number of timeouts without a change after which a register counts as idle.
const DORMANT_AFTER: u64 = 5;
/// The ratio of the usual resend timeout to the initial backoff limit. The limit doubles each time the round is outbid,
/// up to [`DOUBLED_MAX`] times.
const PAUSES_PER_PATIENCE: u64 = 16;
const DOUBLED_MAX: u32 = 5;
/// The number of ballots that a proposer skips after a backoff. A busy rival uses a ballot for each change, so the
/// ballot after the last known one would always be refused.
const LEAP: u64 = 4096;
/// A proposer that a leap has interrupted backs off as if it had been outbid this often, so that its rival can finish.
const YIELDS_LIKE: u32 = 4;
/// A refusal that is this many rounds ahead stems from a [fence](crate::node::replica::fence), not from a rival's leap.
const OUT_OF_REACH: u64 = 1 << 30;

/// The register requests that this node coordinates.
#[derive(Clone, Debug, Default, Hash)]
pub struct Registers {
    tasks: SortedMap<OpId, RegisterTask>,
    rounds: SortedMap<Bytes, Box<Round>>,
    /// A map from each outstanding query to its register's key.
    questions: SortedMap<OpId, Bytes>,
    hand: Hand,
    evictions: Evictions,
    pub(super) contention: Contention,
    /// The highest ballot round that this node has used or learned of.
    highest: u64,
}

impl Registers {
    /// Returns whether the register's home should process a request that has not been forwarded to this node.
    pub fn is_for_home(&mut self, asker: Asker, request: &Request, way: &Way, ctx: &Context) -> bool {
        if request.command.is_write() {
            self.contention.note_change(&request.key, ctx.now.mono);
            return true;
        }
        if !way.tried.is_empty() {
            self.contention.forget(&request.key);
        }
        !asker.is(ctx.me())
            && self.contention.covers(&request.key, ctx.now.mono)
            && contention::has_time(request, ctx)
    }

    /// Starts or queues a request that reached its first node `age` ago.
    pub fn begin(
        &mut self,
        asker: Asker,
        request: Request,
        age: Duration,
        consistency: &Consistency,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Result<(), Rejection> {
        let knob = if request.command.is_write() { Knob::W } else { Knob::R };
        let poll = poll(&request.key, ctx)?;
        let (usable, needed) = poll.usable(|node| ctx.usable(node));
        if usable < needed {
            return Err(Rejection::Unavailable { knob, usable, needed });
        }
        if space::is_lacking(&request, &poll, &mut replica.store, ctx) {
            ctx.fact(Fact::DiskFull);
            return Err(Rejection::DiskFull);
        }
        let (started, deadline) = (ctx.now.mono, ctx.now.mono + consistency.timeout);
        let op = ctx.begin_op(deadline);
        // The request may have waited through a suspension of this node.
        let age = age.max(ctx.timers.suspension(ctx.now.mono, ctx.waited).unwrap_or_default());
        let key = request.key.clone();
        self.tasks.insert(op, RegisterTask { asker, request, age, started, deadline, is_sent: false });
        match self.rounds.get_mut(&key) {
            Some(round) => round.enqueue(op, slot_of(&key), ctx),
            None => self.start(&key, [op].into(), replica, ctx),
        }
        Ok(())
    }

    /// Starts a round with the given tasks.
    fn start(&mut self, key: &Bytes, tasks: Vec<OpId>, replica: &mut Replica, ctx: &mut Context) {
        let Ok(poll) = poll(key, ctx) else { return };
        let changes = self.has_write(&tasks);
        self.rounds.insert(key.clone(), Box::new(Round::new(tasks, poll, ctx.now.mono)));
        if !changes {
            return self.ask(key, RoundPhase::Look, ctx);
        }
        // Replicas that have swept a deletion would refuse its ballot, and leave the outcome of the change unclear.
        // Even an old value may have been deleted since, through another node.
        let is_swept = |state: &Siblings| state.clock().is_before(replica.store.floor_series());
        let Some((ballot, state)) = self.hand.take(key).filter(|(_, state)| !is_swept(state)) else {
            return self.ask_for_promises(key, ctx);
        };
        if let Some(round) = self.rounds.get_mut(key) {
            round.ballot = ballot;
        }
        if self.is_expiry_in_doubt(key, &state, ctx) {
            return self.ask(key, RoundPhase::Look, ctx);
        }
        match self.apply(key, &state, replica, ctx) {
            Some(next) => self.propose(key, &state, next, ctx),
            // The cached state may be stale, so it cannot prove that a request's precondition has failed.
            None => self.ask(key, RoundPhase::Look, ctx),
        }
    }

    /// Starts a phase and sends the phase's query to each replica whose answer is not known yet.
    fn ask(&mut self, key: &Bytes, phase: RoundPhase, ctx: &mut Context) {
        let (Ok(mut poll), Some(round)) = (poll(key, ctx), self.rounds.get_mut(key)) else { return };
        if let (RoundPhase::Repeat(state), RoundPhase::Look) = (&phase, &round.phase) {
            poll.inherit_votes(&round.poll, state);
        }
        self.questions.remove(&round.question);
        ctx.end_wait(round.question, round.late);
        (round.question, round.asked) = (ctx.begin_question(), ctx.now.mono);
        (round.phase, round.poll, round.is_confirming, round.lacked_copy) = (phase, poll, false, false);
        self.questions.insert(round.question, key.clone());
        let slot = slot_of(key);
        let patience = match round.phase {
            RoundPhase::Look => ctx.patience(slot, ctx.responses.read_patience()),
            RoundPhase::Pause => {
                let longest =
                    ctx.patience(slot, ctx.responses.write_patience(0)).divided(PAUSES_PER_PATIENCE);
                let doubled = longest.saturating_mul(1 << round.disturbed.min(DOUBLED_MAX));
                ctx.rng.between(round.rival_needs, Duration(round.rival_needs.0 + doubled.0))
            }
            _ => ctx.patience(slot, round.write_patience(ctx)),
        };
        round.late = ctx.wait(round.question, patience);
        send(key, round, ctx);
    }

    fn ask_for_promises(&mut self, key: &Bytes, ctx: &mut Context) {
        let (Some(placement), Some(round)) = (ctx.placement, self.rounds.get_mut(key)) else { return };
        // Discard any cached state that a read-only round left in place. The new ballot may be the one that was
        // promised along with that state, and a ballot must never be used twice.
        self.hand.take(key);
        // A ballot from a dissolved cluster may have kept its higher versions, for example in an unreadable block. The
        // register would be stuck unless the new ballot adopted those versions.
        let (newest, oldest) = placement.history().versions().max((round.outbid.newest, round.outbid.oldest));
        let step = if round.disturbed > 0 && matches!(round.phase, RoundPhase::Pause) { LEAP } else { 1 };
        self.highest = self.highest.max(round.outbid.round).saturating_add(step);
        let (node, start) = (ctx.me(), ctx.identity.generation.chance);
        round.ballot = RegisterBallot { newest, oldest, round: self.highest, node, start };
        ctx.fact(Fact::RegisterPromised);
        self.ask(key, RoundPhase::Promise, ctx);
    }

    /// Applies a round's tasks to a state. Returns the state to propose, or `None` if no proposal is needed.
    fn apply(
        &mut self,
        key: &Bytes,
        base: &Siblings,
        replica: &mut Replica,
        ctx: &mut Context,
    ) -> Option<Siblings> {
        let round = self.rounds.get_mut(key)?;
        // Without a recent reply, either the expiry is beyond doubt or there was no other machine to ask.
        let has_reply = ctx.clocks.has_reply_since(round.asked);
        let now = if has_reply { ctx.clocks.confirmed(ctx.config, ctx.now) } else { ctx.now.wall };
        round.deletes_expired = change::has_expired(base, now);
        let mut state = base.clone();
        round.outcomes.clear();
        round.evicted = self.evictions.batch(key, base, ctx);
        let mut may_be_retry = false;
        for &op in &round.tasks {
            let Some(task) = self.tasks.get(&op) else { continue };
            let id = task.request.id.filter(|_| task.request.command.is_write());
            if id.is_some_and(|id| {
                self.evictions.may_hide(key, &state, &round.evicted, id, task.began(ctx.now))
            }) {
                ctx.fact(Fact::StaleRequest);
                round.outcomes.push((op, unknown(&round.poll)));
                continue;
            }
            let outcome = change::apply(&mut state, &task.request, now, &mut replica.numbering, ctx);
            round.outcomes.push((op, outcome));
            round.evicted.note(&state);
            may_be_retry |= id.is_some_and(|id| state.done().find(id).is_none());
        }
        // A request that is refused here may have succeeded in an earlier proposal that only a minority has accepted.
        // Proposing the value again rules that proposal out. Replicas may have swept a deletion, and would refuse it.
        (state != *base || may_be_retry && !base.is_deleted()).then_some(state)
    }

    /// Asks the replicas to accept `next` under the ballot that they have promised. `base` is the state before the
    /// round.
    fn propose(&mut self, key: &Bytes, base: &Siblings, mut next: Siblings, ctx: &mut Context) {
        let Some(round) = self.rounds.get_mut(key) else { return };
        let ballot = round.ballot;
        self.highest = self.highest.max(ballot.round);
        match base.accepted().filter(|_| next == *base) {
            Some(accepted) => next.accept(accepted.repeated(ballot)),
            None => {
                next.accept(Accepted::new(ballot, base.accepted()));
                let dot = next.versions().first().map_or_default(|version| version.dot);
                round.proposed.push(ProposedChange {
                    ballot,
                    dot,
                    outcomes: core::mem::take(&mut round.outcomes),
                });
            }
        }
        for op in &round.tasks {
            if let Some(task) = self.tasks.get_mut(op) {
                task.is_sent = true;
            }
        }
        self.ask(key, RoundPhase::Accept(Arc::new(next)), ctx);
    }

    /// Returns the key and ballot of each state that a read is asking the replicas to accept again.
    pub fn repeats(&self) -> Vec<(Bytes, RegisterBallot)> {
        let repeat = |key: &Bytes| match &self.rounds.get(key)?.phase {
            RoundPhase::Repeat(state) => Some((key.clone(), state.ballot()?)),
            _ => None,
        };
        self.questions.values().filter_map(repeat).collect()
    }

    /// Handles a replica's reply.
    pub fn on_answer(
        &mut self,
        op: OpId,
        node: NodeId,
        mut answer: RegisterAnswer,
        replica: &mut Replica,
        ctx: &mut Context,
    ) {
        let Some(key) = self.questions.get(&op).cloned() else {
            ctx.responses.reads.note_late(node, op, ctx.now.mono);
            ctx.responses.writes.note_late(node, op, ctx.now.mono);
            return ctx.fact(Fact::StoreLate);
        };
        let Some(round) = self.rounds.get_mut(&key) else { return };
        if node != ctx.me() && answer != RegisterAnswer::Unable {
            round.pace(ctx.responses).note(node, round.asked, ctx.now.mono);
            ctx.note_round_trip(node, round.asked);
        }
        // Earlier builds vouch for a missing key even if they are still fetching its slot.
        if let RegisterAnswer::Holds { state, is_vote } = &mut answer
            && state.is_empty()
        {
            *is_vote &= ctx.placement.is_some_and(|placement| !placement.gains(node, slot_of(&key)));
        }
        round.lacked_copy |=
            node == ctx.me() && matches!(answer, RegisterAnswer::Unable | RegisterAnswer::Refused(_));
        round.poll.take(node, answer);
        self.advance(&key, false, replica, ctx);
    }

    /// Advances a round that has received a reply or has waited longer than usual.
    fn advance(&mut self, key: &Bytes, is_late: bool, replica: &mut Replica, ctx: &mut Context) {
        let Some(round) = self.rounds.get(key) else { return };
        // After a refusal, the round retries with a higher ballot instead of waiting for an overdue replica.
        if let Some(ballot) = round.poll.outbid(|node| !is_late && ctx.responds(node)) {
            return self.disturbed(key, ballot, ctx);
        }
        if self.must_confirm(key, round, &mut replica.store, ctx) {
            self.ask(key, round.phase.clone(), ctx);
            return self.rounds.get_mut(key).into_iter().for_each(|round| round.is_confirming = true);
        }
        match &round.phase {
            RoundPhase::Look => match round.poll.agreed().or_else(|| handed_over(&round.poll)) {
                Some(state) => self.looked(key, &state, replica, ctx),
                None if is_late || round.poll.waits_for().iter().all(|&node| !ctx.responds(node)) => {
                    // The replicas disagree, so at least one of them has a state, and the newest state has a ballot.
                    let newest = round.poll.newest().and_then(|newest| Some((newest.ballot()?, newest)));
                    match newest {
                        Some((ballot, _)) if is_outdated(ballot, ctx) => self.ask_for_promises(key, ctx),
                        Some((_, newest)) => {
                            ctx.fact(Fact::RegisterRepeated);
                            self.ask(key, RoundPhase::Repeat(newest), ctx);
                        }
                        None => {}
                    }
                }
                None => {}
            },
            RoundPhase::Repeat(state) if round.poll.is_chosen() => {
                self.looked(key, &state.clone(), replica, ctx);
            }
            RoundPhase::Promise => {
                if let Some(newest) = round.poll.newest().filter(|it| !self.waits_for_time(key, it, ctx)) {
                    self.promised(key, &newest, replica, ctx);
                }
            }
            RoundPhase::Accept(state) if round.poll.is_chosen() => {
                let (state, replicas) = (state.clone(), round.poll.acks());
                self.evictions.keep(key, &round.evicted, ctx.now.wall);
                // A fenced replica would refuse all further changes too, so the next one starts above its fence.
                let refusal = round.poll.highest_refusal().round;
                if refusal.saturating_sub(round.ballot.round) > OUT_OF_REACH {
                    self.highest = self.highest.max(refusal);
                } else {
                    self.hand.put(key, state, &ctx.config.limits);
                }
                self.finish(key, replicas, replica, ctx);
            }
            RoundPhase::Repeat(_) | RoundPhase::Accept(_) | RoundPhase::Pause => {}
        }
    }

    /// Resumes the rounds that may have been waiting for the time that a peer has just reported.
    pub fn on_time(&mut self, replica: &mut Replica, ctx: &mut Context) {
        let answered = self.rounds.iter().filter(|(_, round)| ctx.clocks.has_reply_since(round.asked));
        for key in answered.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.advance(&key, false, replica, ctx);
        }
    }

    /// Returns whether a round would end a value by this node's clock alone: either the value in `state`, or one that a
    /// task writes and the next task finds.
    fn is_expiry_in_doubt(&self, key: &Bytes, state: &Siblings, ctx: &Context) -> bool {
        let followed = self.rounds.get(key).into_iter().flat_map(|round| round.tasks.iter().rev().skip(1));
        let mut tasks = followed.filter_map(|op| self.tasks.get(op));
        change::is_expiry_unconfirmed(state, ctx)
            || tasks.any(|task| change::sets_unconfirmed_expiry(&task.request.command, ctx))
    }

    /// Asks the replicas for the time if an expiry is in doubt. Returns whether the round has to wait.
    fn waits_for_time(&self, key: &Bytes, state: &Siblings, ctx: &mut Context) -> bool {
        let waits = self.is_expiry_in_doubt(key, state, ctx)
            && self.rounds.get(key).is_some_and(|round| {
                !ctx.clocks.has_reply_since(round.asked) && ctx.ask_for_time(&round.poll.heard())
            });
        ctx.out.facts.extend(waits.then_some(Fact::ExpiryQuestioned));
        waits
    }

    /// Completes a round if its tasks do not change the chosen `state`. Otherwise, goes on to propose a new state.
    fn looked(&mut self, key: &Bytes, state: &Arc<Siblings>, replica: &mut Replica, ctx: &mut Context) {
        if self.waits_for_time(key, state, ctx) {
            return;
        }
        let next = self.apply(key, state, replica, ctx);
        let Some(round) = self.rounds.get(key) else { return };
        // The ballot is already promised if the round began with a cached state and no other node has since changed the
        // register.
        let is_promised =
            round.proposed.is_empty() && state.ballot().map(RegisterBallot::next) == Some(round.ballot);
        match next {
            Some(next) if is_promised => self.propose(key, state, next, ctx),
            Some(_) => self.ask_for_promises(key, ctx),
            None => {
                if is_promised {
                    self.hand.put(key, state.clone(), &ctx.config.limits);
                }
                // No replica has voted for a state that was handed over.
                let replicas =
                    Some(round.poll.acks()).filter(|&acks| acks > 0).unwrap_or(round.poll.count().0);
                self.finish(key, replicas, replica, ctx);
            }
        }
    }

    /// Proposes the state that follows `base`, the newest state that the replicas reported with their promises.
    fn promised(&mut self, key: &Bytes, base: &Siblings, replica: &mut Replica, ctx: &mut Context) {
        let Some(round) = self.rounds.get_mut(key) else { return };
        // Unless this node proposes again, an earlier proposal with different outcomes could still be chosen.
        let mut is_settled = round.proposed.is_empty();
        let next = match round.fate(base) {
            Fate::Included(outcomes) => {
                ctx.fact(Fact::RegisterRecognised);
                // The last batch need not be the one that was chosen.
                (round.outcomes, round.evicted) = (outcomes, EvictionBatch::default());
                is_settled = true;
                None
            }
            Fate::Missing => self.apply(key, base, replica, ctx),
            Fate::Unclear => {
                self.give_up_changes(key, base, ctx);
                if !self.has_open_task(key) {
                    return self.finish(key, 0, replica, ctx);
                }
                self.apply(key, base, replica, ctx)
            }
        };
        let Some(round) = self.rounds.get(key) else { return };
        match next {
            // During a layout change, a majority may agree on a state older than `base`.
            None if is_settled && round.poll.agreed().is_some_and(|it| it.ballot() == base.ballot()) => {
                let replicas = round.poll.acks();
                self.finish(key, replicas, replica, ctx);
            }
            // An earlier proposal could still be chosen, and there is no state to propose in its place.
            None if !is_settled && base.ballot().is_none() => {
                self.give_up_changes(key, base, ctx);
                self.promised(key, base, replica, ctx);
            }
            next => self.propose(key, base, next.unwrap_or_else(|| base.clone()), ctx),
        }
    }

    /// Abandons the changes that this round has already proposed, because this node cannot tell whether any proposal
    /// was chosen.
    fn give_up_changes(&mut self, key: &Bytes, base: &Siblings, ctx: &mut Context) {
        let Some(round) = self.rounds.get_mut(key) else { return };
        round.proposed.clear();
        round.outcomes.clear();
        for &op in &round.tasks {
            let is_lost = |task: &RegisterTask| {
                let is_known = task.request.id.is_some_and(|id| base.done().find(id).is_some());
                task.request.command.is_write() && !is_known
            };
            if self.tasks.get(&op).is_some_and(is_lost)
                && let Some(task) = self.tasks.remove(&op)
            {
                let outcome = unknown(&round.poll);
                end(op, &task, outcome, ctx);
            }
        }
    }

    /// Returns whether any of the `tasks` that are still open is a write.
    fn has_write(&self, tasks: &[OpId]) -> bool {
        tasks.iter().filter_map(|op| self.tasks.get(op)).any(|task| task.request.command.is_write())
    }

    /// Returns whether any client is still waiting for a register's current round. The search starts at the end,
    /// because thousands of tasks may be timing out from the front.
    fn has_open_task(&self, key: &Bytes) -> bool {
        self.rounds
            .get(key)
            .is_some_and(|round| round.tasks.iter().rev().any(|op| self.tasks.contains_key(op)))
    }

    /// Returns whether a task of a register's current round has used up a good part of its timeout.
    fn is_short_of_time(&self, key: &Bytes, ctx: &Context) -> bool {
        let ops = self.rounds.get(key).into_iter().flat_map(|round| &round.tasks);
        let mut tasks = ops.filter_map(|op| self.tasks.get(op));
        tasks.any(|task| ctx.now.mono.since(task.started) > prompt(task.deadline.since(task.started)))
    }

    /// Resumes a round that another proposer has outbid.
    fn disturbed(&mut self, key: &Bytes, ballot: RegisterBallot, ctx: &mut Context) {
        let is_short_of_time = self.is_short_of_time(key, ctx);
        let only_reads = self.rounds.get(key).is_some_and(|round| !self.has_write(&round.tasks));
        let Some(round) = self.rounds.get_mut(key) else { return };
        ctx.fact(Fact::RegisterOutbid);
        let has_leapt = ballot.round.saturating_sub(round.ballot.round) > LEAP / 2;
        let yields = has_leapt && matches!(round.phase, RoundPhase::Accept(_));
        round.disturbed = (round.disturbed + 1).max(if yields { YIELDS_LIKE } else { 0 });
        round.outbid = round.outbid.max(ballot);
        let trip =
            if yields { ctx.responses.writes.latest(ballot.node, ctx.now.mono) } else { Duration::ZERO };
        round.rival_needs = trip.saturating_mul(2).min(prompt(ctx.config.consistency.timeout));
        let is_competing = is_short_of_time
            || round.disturbed > REPEATS_MAX
            || !matches!(round.phase, RoundPhase::Repeat(_));
        if only_reads && is_competing && ballot.node != ctx.me() {
            self.contention.note(key, ctx.now.mono);
        }
        match round.phase {
            // No rival is at work: an earlier round of this node has left the promise behind.
            RoundPhase::Repeat(_) if ballot.node == ctx.me() => self.ask_for_promises(key, ctx),
            // The promise is probably a fence, or its rival has given up. Further looks would leave no time to compete.
            RoundPhase::Repeat(ref state) if is_short_of_time && is_dormant(state, ctx) => {
                self.ask_for_promises(key, ctx);
            }
            RoundPhase::Repeat(_) if round.disturbed <= REPEATS_MAX => self.ask(key, RoundPhase::Look, ctx),
            _ if round.disturbed > 1 => self.ask(key, RoundPhase::Pause, ctx),
            _ => self.ask_for_promises(key, ctx),
        }
    }

    /// Sends a round's outcomes and starts the next round if tasks are waiting.
    fn finish(&mut self, key: &Bytes, replicas: u8, replica: &mut Replica, ctx: &mut Context) {
        let Some(mut round) = self.close(key, ctx) else { return };
        ctx.out.facts.extend(round.deletes_expired.then_some(Fact::ExpiredDeleted));
        let me = ctx.me();
        for node in round.poll.waits_for().into_iter().filter(|&node| node != me) {
            round.pace(ctx.responses).note_straggler(node, round.question, round.asked);
        }
        for (op, outcome) in round.take_outcomes() {
            if let Some(task) = self.tasks.remove(&op) {
                let access = if task.request.command.is_write() { Access::Write } else { Access::Read };
                note_success(task.asker, access, task.started, ctx);
                end(op, &task, with_replicas(outcome, replicas), ctx);
            }
        }
        if !round.next.is_empty() {
            self.start(key, round.next, replica, ctx);
        }
    }

    fn close(&mut self, key: &Bytes, ctx: &mut Context) -> Option<Box<Round>> {
        let round = self.rounds.remove(key)?;
        self.questions.remove(&round.question);
        ctx.end_wait(round.question, round.late);
        Some(round)
    }

    /// Resends the query to the replicas that have not replied, in case a frame was lost.
    pub fn hurry(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(key) = self.questions.get(&op).cloned() else { return };
        let Some(round) = self.rounds.get_mut(&key) else { return };
        if matches!(round.phase, RoundPhase::Pause) {
            return self.ask_for_promises(&key, ctx);
        }
        let me = ctx.me();
        for node in round.poll.waits_for().into_iter().filter(|&node| node != me) {
            ctx.note_absent(node, round.asked);
        }
        queries(&key, round, ctx).for_each(|(node, query)| ctx.resend(node, query));
        let waited = ctx.now.mono.since(round.asked).max(round.write_patience(ctx));
        round.late = ctx.wait_again(op, waited);
        self.advance(&key, true, replica, ctx);
    }

    /// Times out a request.
    pub fn expire(&mut self, op: OpId, replica: &mut Replica, ctx: &mut Context) {
        let Some(task) = self.tasks.remove(&op) else { return };
        note_timeout(task.asker, task.started, ctx);
        let key = &task.request.key;
        let Some(round) = self.rounds.get_mut(key) else {
            // No round could start, because a majority is undefined until the cluster has a layout.
            return answer(task.asker, Outcome::Rejected(Rejection::Forming), ctx);
        };
        answer(task.asker, failed(&task, &round.poll), ctx);
        if let Some(queued) = round.next.iter().position(|&queued| queued == op) {
            round.next.remove(queued);
        }
        // The queued tasks get a round of their own, because this round resends its query less and less often.
        if !self.has_open_task(key)
            && let Some(round) = self.close(key, ctx)
            && !round.next.is_empty()
        {
            self.start(key, round.next, replica, ctx);
        }
    }

    /// Resends every round's query after a layout change, because promises made under the old layout are invalid.
    pub fn relocate(&mut self, ctx: &mut Context) {
        self.hand.clear();
        for key in self.rounds.keys().cloned().collect::<Vec<_>>() {
            let Some(round) = self.rounds.get_mut(&key) else { continue };
            ctx.fact(Fact::RequestMoved);
            round.ballot = RegisterBallot::default();
            match round.phase {
                RoundPhase::Look | RoundPhase::Repeat(_) => self.ask(&key, RoundPhase::Look, ctx),
                _ => self.ask_for_promises(&key, ctx),
            }
        }
    }

    /// Starts the current phase over in every round that involves `node`, which has lost its disk.
    pub fn forget_answers(&mut self, node: NodeId, ctx: &mut Context) {
        let Some(placement) = ctx.placement else { return };
        let rounds = self.rounds.iter().filter(|(key, _)| placement.owns(node, slot_of(key)));
        let phases: Vec<_> = rounds.map(|(key, round)| (key.clone(), round.phase.clone())).collect();
        for (key, phase) in phases {
            ctx.fact(Fact::RequestMoved);
            self.ask(&key, phase, ctx);
        }
    }

    /// Abandons all requests on shutdown and returns an outcome for each waiting client.
    pub fn abandon(&mut self) -> impl Iterator<Item = (OpId, Asker, Outcome)> {
        let rounds = core::mem::take(&mut self.rounds);
        self.questions.clear();
        core::mem::take(&mut self.tasks).into_iter().map(move |(op, task)| {
            let outcome = match rounds.get(&task.request.key).filter(|_| is_open_change(&task)) {
                Some(round) => unknown(&round.poll),
                None => Outcome::Rejected(Rejection::Stopping),
            };
            (op, task.asker, outcome)
        })
    }

    pub fn len(&self) -> usize {
        self.tasks.len()
    }

    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Checks the invariants that hold between steps.
    pub fn invariants(&self) -> Result<(), Broken> {
        holds(self.rounds.len() <= self.tasks.len(), "every register round has a task")?;
        holds(self.questions.len() == self.rounds.len(), "every register round has a query")
    }
}

/// Returns whether a ballot predates the latest change to the layouts in force. Replicas reject such ballots.
fn is_outdated(ballot: RegisterBallot, ctx: &Context) -> bool {
    ctx.placement.is_some_and(|placement| ballot.is_outdated(placement.history().versions()))
}

/// Returns the newest state if it stems from a dissolved cluster, in which case this cluster has chosen none. A read
/// must not propose such a state, or it would outrank a later one that has yet to be handed over.
fn handed_over(poll: &Poll) -> Option<Arc<Siblings>> {
    poll.newest().filter(|state| state.ballot().is_some_and(RegisterBallot::is_dissolved))
}

/// Returns whether `state` is so old that no rival seems to be changing the register.
fn is_dormant(state: &Siblings, ctx: &Context) -> bool {
    ctx.now.wall.0.saturating_sub(state.last_stamp().0)
        > ctx.config.consistency.timeout.saturating_mul(DORMANT_AFTER).0
}

/// Returns an empty poll of a register's replicas.
fn poll(key: &[u8], ctx: &Context) -> Result<Poll, Rejection> {
    let placement = ctx.placement.ok_or(Rejection::Forming)?;
    let replicas = Route { placement, slot: slot_of(key), zone: ctx.zone() }.replicas();
    let need = replicas.need(Level::Quorum).map_err(|why| Rejection::Impossible { knob: Knob::W, why })?;
    Ok(Poll::new(replicas, need))
}

/// Sends a round's query to the replicas that have not replied yet.
fn send(key: &Bytes, round: &Round, ctx: &mut Context) {
    queries(key, round, ctx).for_each(|(node, query)| ctx.send(node, query));
}

fn queries<'a>(
    key: &'a Bytes,
    round: &'a Round,
    ctx: &Context,
) -> impl Iterator<Item = (NodeId, Message)> + use<'a> {
    let (op, ask) = (round.question, round.ask());
    let query =
        move |node| Some((node, Message::Register { op, key: key.clone(), ask: Box::new(ask.clone()?) }));
    let mut recipients = round.poll.waits_for();
    recipients.retain(|&mut node| !ctx.is_gone(node));
    recipients.into_iter().filter_map(query)
}

/// Cancels a task's deadline timer and sends its outcome.
fn end(op: OpId, task: &RegisterTask, outcome: Outcome, ctx: &mut Context) {
    ctx.end_op(op, task.deadline);
    answer(task.asker, outcome, ctx);
}

/// Returns whether a change may have been chosen or could still be chosen.
fn is_open_change(task: &RegisterTask) -> bool {
    task.is_sent && task.request.command.is_write()
}

fn unknown(poll: &Poll) -> Outcome {
    Outcome::Unknown { acks: poll.acks(), needed: poll.count().1, unmet: Knob::W, write: None }
}

/// Returns the outcome of a task that has timed out.
fn failed(task: &RegisterTask, poll: &Poll) -> Outcome {
    if is_open_change(task) {
        return unknown(poll);
    }
    let (answers, needed) = poll.count();
    let knob = if task.request.command.is_write() { Knob::W } else { Knob::R };
    Outcome::Rejected(Rejection::Timeout { knob, answers, needed })
}

#[cfg(test)]
mod tests;
