//! [`Groups`]: group commit for the edits of a large key, such as a hash or a set.
//!
//! Every write stores and sends its whole key, so hundreds of concurrent edits would all miss their deadlines. Once a
//! few are in flight, further edits are therefore [parked](Questions::park). The next edit to proceed takes others
//! along. Each has its own dot and result, but only the last state is stored and sent, and its acknowledgements count
//! for the whole group.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::OpId;
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::causal::types::edit::Edit;
use crate::node::consistency::Consistency;
use crate::node::context::Context;
use crate::node::coordinate::route::Route;
use crate::node::coordinate::write::ask::{Question, Questions, must_catch_up};
use crate::node::request::{Command, Request};

/// Edits are parked only if those in flight add up to this multiple of `limits.grouped_bytes`. Waiting can cost a round
/// trip, which smaller amounts do not justify.
const IN_FLIGHT_FACTOR: usize = 64;
/// The shortest time for which an overdue edit is postponed.
const PAUSE: Duration = Duration::from_millis(1);

/// The large keys that are being edited.
#[derive(Clone, Debug, Default, Hash)]
pub struct Groups(SortedMap<Bytes, Vec<Edits>>);

/// The edits of one key that have the same consistency settings. They never wait for others, which may be much slower.
#[derive(Clone, Debug, Default, Hash)]
struct Edits {
    consistency: Consistency,
    /// The size of the key.
    bytes: usize,
    /// The queries and the unanswered writes.
    active: Vec<OpId>,
    /// The parked edits, oldest first. Those behind the first may have left already.
    parked: VecDeque<OpId>,
    /// When an overdue edit last went ahead although there was no room for it.
    overtaken: Option<Instant>,
}

impl Edits {
    fn are_like(&self, other: &Consistency) -> bool {
        Consistency { timeout: other.timeout, ..self.consistency } == *other
    }

    fn is_full(&self, ctx: &Context) -> bool {
        let (active, limits) = (self.active.len(), &ctx.config.limits);
        active >= limits.edits_in_flight
            && active.saturating_mul(self.bytes) / IN_FLIGHT_FACTOR >= limits.grouped_bytes
    }
}

impl Groups {
    /// Records a query or a write for a key that holds `bytes` bytes.
    pub fn note(
        &mut self,
        op: OpId,
        (request, consistency): (&Request, &Consistency),
        bytes: usize,
        ctx: &Context,
    ) {
        if bytes < ctx.config.limits.grouped_bytes || last_edit(request).is_none() {
            return;
        }
        let all = self.0.entry(request.key.clone()).or_default();
        if let Some(edits) = all.iter_mut().find(|edits| edits.are_like(consistency)) {
            edits.bytes = bytes;
            edits.active.push(op);
        } else {
            all.push(Edits { consistency: *consistency, bytes, active: [op].into(), ..Edits::default() });
        }
    }

    /// Returns the queue that a new request has to join, if any.
    pub fn queue_for(
        &mut self,
        request: &Request,
        consistency: &Consistency,
        ctx: &Context,
    ) -> Option<&mut VecDeque<OpId>> {
        let all = last_edit(request).and_then(|_| self.0.get_mut(&request.key))?;
        let edits = all.iter_mut().find(|edits| edits.are_like(consistency))?;
        (edits.is_full(ctx) || !edits.parked.is_empty()).then_some(&mut edits.parked)
    }

    fn get(&self, key: &Bytes, consistency: &Consistency) -> Option<&Edits> {
        self.0.get(key)?.iter().find(|edits| edits.are_like(consistency))
    }

    /// Decides for how long an overdue edit stays parked, if at all. It waits for an open query that it can share;
    /// otherwise, each edit would fetch and write the whole key by itself after a stall. It also waits for a later step
    /// if another one has just gone ahead: a whole burst is overdue at once, and would freeze the node.
    pub fn postpone(&mut self, edit: &Question, questions: &Questions, ctx: &Context) -> Option<Duration> {
        let edits = self.0.get_mut(&edit.request.key)?.iter_mut().find(|it| it.are_like(&edit.consistency));
        let edits = edits.filter(|edits| edit.is_parked && edits.is_full(ctx))?;
        if edits.active.iter().any(|&op| op > edit.op && questions.has(op)) {
            return Some(edit.consistency.timeout.divided(16).max(PAUSE));
        }
        (edits.overtaken.replace(ctx.now.mono) == Some(ctx.now.mono)).then_some(PAUSE)
    }

    /// Tells the next parked edits that the `leader`'s `query` covers them. Those that do not join its write, for
    /// example because the key is full, would otherwise each fetch the whole key.
    pub fn inform(
        &self,
        query: OpId,
        (leader, shared): (&Request, &Consistency),
        route: &Route,
        questions: &mut Questions,
        ctx: &Context,
    ) {
        let Some(edits) = self.get(&leader.key, shared) else { return };
        let parked = edits.parked.iter().filter_map(|&op| questions.get(op));
        let covered = parked
            .take(ctx.config.limits.edits_grouped)
            .filter(|edit| edit.zone == *route.zone && covers(query, (leader, shared), edit));
        let covered: Vec<OpId> = covered.map(|edit| edit.op).collect();
        covered.into_iter().for_each(|op| questions.inform(op, query));
    }

    /// Returns the parked edits that may share the write for `leader`, which starts now.
    pub fn followers<'a>(
        &self,
        (leader, shared): (&Request, &Consistency),
        route: &Route,
        questions: &'a Questions,
        ctx: &Context,
    ) -> Vec<&'a Question> {
        let Some(edits) = self.get(&leader.key, shared) else { return Vec::new() };
        let (timeout, deadline) = (shared.timeout, ctx.now.mono + shared.timeout);
        let is_informed = |edit: &Question| {
            edit.informed_by.is_some() || must_catch_up(&edit.request.command, route, shared, ctx).is_none()
        };
        // Only the write for an increment collects the other nodes' counts.
        let counts = |request| last_edit(request).map(Edit::counts);
        let may_follow = |edit: &&'a Question| {
            edit.zone == *route.zone
                && (deadline..=deadline + timeout).contains(&edit.deadline)
                && counts(&edit.request) == counts(leader)
                && is_informed(edit)
        };
        let parked = edits.parked.iter().filter_map(|&op| questions.get(op));
        parked.take(ctx.config.limits.edits_grouped).filter(may_follow).collect()
    }

    /// Records that operation `op` on `key` has ended. Wakes the oldest parked edit if there is room for it.
    pub fn end(&mut self, op: OpId, key: &Bytes, questions: &mut Questions, ctx: &mut Context) {
        let Some(all) = self.0.get_mut(key) else { return };
        all.retain_mut(|edits| {
            edits.active.retain(|&active| active != op);
            while edits.parked.pop_front_if(|op| !questions.has(*op)).is_some() {}
            if let Some(&next) = edits.parked.front().filter(|_| !edits.is_full(ctx)) {
                questions.wake(next, Duration::ZERO, ctx);
            }
            !edits.active.is_empty() || !edits.parked.is_empty()
        });
        if all.is_empty() {
            self.0.remove(key);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns whether the answers to the `leader`'s `query` suffice for `edit`. They are recent enough only for an edit
/// that had arrived before the query.
fn covers(query: OpId, (leader, shared): (&Request, &Consistency), edit: &Question) -> bool {
    // Any other query may have given up on the replicas sooner than a removal would.
    let was_patient = !shared.sloppy || leader.command.needs_latest();
    edit.op < query && (was_patient || !edit.request.command.needs_latest())
}

fn last_edit(request: &Request) -> Option<&Edit> {
    if let Command::Edit { edits } = &request.command { edits.last() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{ClientTag, Zone};
    use crate::causal::types::edit::Update;
    use crate::node::coordinate::answer::Asker;
    use crate::node::request::Options;
    use crate::node::testing::Bench;
    use crate::quorum::tally::Level;
    use crate::ring::token::slot_of;

    #[test]
    fn an_edit_follows_only_a_write_that_gives_it_the_same_guarantees() {
        let (mut bench, mut questions, mut edits) = (Bench::new(3), Questions::default(), Edits::default());
        let (key, strict) = (bench.key(true), Consistency { sloppy: false, ..Consistency::default() });
        let [count, assign] = [Update::Count(1), Update::Assign("v".into())].map(|update| {
            let command = Command::Edit { edits: [Edit { field: Some("f".into()), update }].into() };
            Request { key: key.clone(), command, options: Options::default(), id: None }
        });
        bench.act(|_, ctx| {
            let placement = ctx.placement.expect("the cluster has formed");
            let zones = ["here", "there"].map(|name| Zone(name.into()));
            let [here, there] = zones.each_ref().map(|zone| Route { placement, slot: slot_of(&key), zone });
            let mut park = |route, request, consistency, ctx: &mut Context| {
                let op = questions.park(Asker::Client(ClientTag(1)), route, request, &consistency, ctx);
                edits.parked.push_back(op);
                op
            };
            park(&there, &count, strict, ctx);
            park(&here, &assign, strict, ctx);
            for timeout in [strict.timeout.divided(2), strict.timeout.saturating_mul(3)] {
                park(&here, &count, Consistency { timeout, ..strict }, ctx);
            }
            let alike = park(&here, &count, strict, ctx);
            let query = ctx.begin_question();
            park(&here, &count, strict, ctx);
            let groups = Groups([(key.clone(), [Edits { consistency: strict, ..edits }].into())].into());
            groups.inform(query, (&count, &strict), &here, &mut questions, ctx);
            let followers = groups.followers((&count, &strict), &here, &questions, ctx);
            assert_eq!(followers.iter().map(|edit| edit.op).collect::<Vec<_>>(), [alike]);
            let all = Consistency { w: Level::All, ..strict };
            assert!(groups.followers((&count, &all), &here, &questions, ctx).is_empty());
        });
    }
}
