//! [`Round`]: the requests for one register that this node processes as a batch.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::base::id::{OpId, Slot};
use crate::base::time::{Duration, Instant, Now, WallTime};
use crate::causal::ballot::RegisterBallot;
use crate::causal::dot::Dot;
use crate::causal::siblings::Siblings;
use crate::node::context::Context;
use crate::node::coordinate::answer::Asker;
use crate::node::coordinate::register::evictions::EvictionBatch;
use crate::node::message::NO_REPLY;
use crate::node::pace::{PATIENCE_MAX, Pace};
use crate::node::request::{Outcome, Request, Sources};
use crate::node::responses::Responses;
use crate::quorum::register::{Poll, RegisterAsk};

/// A register request.
#[derive(Clone, Debug, Hash)]
pub struct RegisterTask {
    pub asker: Asker,
    pub request: Request,
    /// How long the request had been on its way when it `started` on this node.
    pub age: Duration,
    pub started: Instant,
    pub deadline: Instant,
    /// Whether a state containing the requested change has been sent to the replicas. If so, the outcome is unknown
    /// until a state is chosen.
    pub is_sent: bool,
}

impl RegisterTask {
    /// Returns when the request reached its first node, by this node's wall clock.
    pub fn began(&self, now: Now) -> WallTime {
        WallTime(now.wall.0.saturating_sub(now.mono.since(self.started).0).saturating_sub(self.age.0))
    }
}

/// The current phase of a round.
#[derive(Clone, Debug, Hash)]
pub enum RoundPhase {
    /// Queries the replicas for their accepted states. This phase is sufficient if the round changes nothing.
    Look,
    /// Resolves a disagreement among the replicas by asking them to accept the newest state again.
    Repeat(Arc<Siblings>),
    /// Asks the replicas to ignore lower ballots.
    Promise,
    /// Asks the replicas to accept a new state.
    Accept(Arc<Siblings>),
    /// Backs off briefly, because another proposer is active.
    Pause,
}

#[derive(Clone, Debug, Hash)]
pub struct Round {
    /// The tasks that the round processes.
    pub tasks: Vec<OpId>,
    /// Tasks that arrived after the round started, queued for the next round.
    pub next: Vec<OpId>,
    pub phase: RoundPhase,
    /// The operation number of the query sent to the replicas.
    pub question: OpId,
    pub asked: Instant,
    /// The time at which to resend the query.
    pub late: Instant,
    pub poll: Poll,
    /// The ballot that the replicas have promised or are being asked to promise.
    pub ballot: RegisterBallot,
    /// The changes that the round has proposed. At most one of them ever takes effect.
    pub proposed: Vec<ProposedChange>,
    /// The outcomes to report if the tasks change nothing or if the chosen state already includes their changes. A new
    /// proposal carries its own outcomes.
    pub outcomes: Vec<(OpId, Outcome)>,
    /// Whether the tasks were last applied to an expired value. A round may apply its tasks several times.
    pub deletes_expired: bool,
    /// Whether the round is collecting a majority's answers a second time.
    pub is_confirming: bool,
    /// Whether this node has refused the current query or has been unable to answer it at some point.
    pub lacked_copy: bool,
    /// The records of earlier requests that the tasks evicted when they were last applied.
    pub evicted: EvictionBatch,
    /// The number of times other proposers have outbid the round.
    pub disturbed: u32,
    /// The highest ballot that has outbid the round.
    pub outbid: RegisterBallot,
    /// The shortest backoff that lets a slow rival finish its two round trips.
    pub rival_needs: Duration,
}

/// A new state that a round has proposed.
#[derive(Clone, Debug, Hash)]
pub struct ProposedChange {
    pub ballot: RegisterBallot,
    /// The dot of the version in the proposed state.
    pub dot: Dot,
    /// The outcomes to report if the state takes effect.
    pub outcomes: Vec<(OpId, Outcome)>,
}

/// What a later state of the register reveals about the changes that a round has proposed.
pub enum Fate {
    /// The state includes one of the changes. The payload holds the tasks' outcomes.
    Included(Vec<(OpId, Outcome)>),
    /// The state includes none of the changes. Once a successor to this state is chosen, none of them can take effect.
    Missing,
    /// It is impossible to tell whether the state includes any of the changes.
    Unclear,
}

impl Round {
    pub fn new(tasks: Vec<OpId>, poll: Poll, now: Instant) -> Round {
        Round {
            tasks,
            next: Vec::new(),
            phase: RoundPhase::Pause,
            question: NO_REPLY,
            asked: now,
            late: now,
            poll,
            ballot: RegisterBallot::default(),
            proposed: Vec::new(),
            outcomes: Vec::new(),
            deletes_expired: false,
            is_confirming: false,
            lacked_copy: false,
            evicted: EvictionBatch::default(),
            disturbed: 0,
            outbid: RegisterBallot::default(),
            rival_needs: Duration::ZERO,
        }
    }

    /// Queues a task for the next round. If this round has a long timeout, its resends may have become so rare that the
    /// task would time out after the replicas have returned, so the next resend is brought forward.
    pub fn enqueue(&mut self, op: OpId, slot: Slot, ctx: &mut Context) {
        self.next.push(op);
        let wait = self.late.since(ctx.now.mono);
        if wait > PATIENCE_MAX && !matches!(self.phase, RoundPhase::Pause) {
            let patience = ctx.patience(slot, self.write_patience(ctx)).max(PATIENCE_MAX);
            ctx.end_wait(self.question, self.late);
            self.late = ctx.wait(self.question, wait.min(patience));
        }
    }

    /// Looks for the round's proposals in the newest state reported by the replicas.
    pub fn fate(&self, state: &Siblings) -> Fate {
        for proposal in &self.proposed {
            let is_included = match state.accepted() {
                Some(accepted) => accepted.includes(proposal.ballot),
                // The register may have been changed, deleted and swept since the proposal.
                None => (!state.clock().covers(proposal.dot)).then_some(false),
            };
            match is_included {
                Some(true) => return Fate::Included(proposal.outcomes.clone()),
                Some(false) => {}
                None => return Fate::Unclear,
            }
        }
        Fate::Missing
    }

    /// Removes and returns the tasks' outcomes at the end of the round.
    pub fn take_outcomes(&mut self) -> Vec<(OpId, Outcome)> {
        match self.proposed.pop() {
            Some(chosen) if self.outcomes.is_empty() => chosen.outcomes,
            _ => core::mem::take(&mut self.outcomes),
        }
    }

    /// Returns how long the round waits for replies before resending its query.
    pub fn write_patience(&self, ctx: &Context) -> Duration {
        let (RoundPhase::Repeat(state) | RoundPhase::Accept(state)) = &self.phase else {
            return ctx.responses.write_patience(0);
        };
        ctx.responses.write_patience(state.value_bytes())
    }

    /// Returns the response-time statistics for the type of query that the current phase sends.
    pub fn pace<'a>(&self, responses: &'a mut Responses) -> &'a mut Pace {
        if matches!(self.phase, RoundPhase::Look) { &mut responses.reads } else { &mut responses.writes }
    }

    /// Returns the query to send to the replicas in the current phase.
    pub fn ask(&self) -> Option<RegisterAsk> {
        Some(match &self.phase {
            RoundPhase::Look => RegisterAsk::Look,
            RoundPhase::Promise => RegisterAsk::Promise(self.ballot),
            RoundPhase::Repeat(state) | RoundPhase::Accept(state) => RegisterAsk::Accept(state.clone()),
            RoundPhase::Pause => return None,
        })
    }
}

/// Adds the number of participating replicas to an outcome.
pub fn with_replicas(outcome: Outcome, replicas: u8) -> Outcome {
    match outcome {
        Outcome::Found { values, is_deleted, context, .. } => {
            Outcome::Found { values, is_deleted, context, sources: Sources { replicas, unheard: 0 } }
        }
        Outcome::Written { dot, hints, rounds, context, result, .. } => {
            Outcome::Written { dot, acks: replicas, hints, durable: replicas, rounds, context, result }
        }
        Outcome::Swapped { dot, old, .. } => Outcome::Swapped { dot, acks: replicas, old },
        other => other,
    }
}
