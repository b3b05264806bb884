//! The four session guarantees (Terry et al.: "Session Guarantees for Weakly Consistent Replicated Data", 1994) and
//! causal consistency (Ahamad et al.: "Causal Memory", 1995). Each client is a session.
//!
//! A read *observes* the writes that its response context covers; the checks infer nothing from values. Each guarantee
//! defines which writes a read must observe:
//!
//! - *read your writes*: its own session's earlier acknowledged writes to the key;
//! - *monotonic reads*: everything observed by its own session's earlier reads of the key;
//! - *monotonic writes*: for each write to the key that it observes, the writing session's earlier writes to the key;
//! - *writes follow reads*: for each write to the key that it observes, everything observed by the writing session's
//!   earlier reads of the key;
//! - *causal*: the acknowledged writes to the key in the read's causal past, and everything observed by reads of the
//!   key in that past. The causal past spans all keys: it consists of the earlier steps of the read's session, the
//!   causal pasts of the writes that those steps observed, and so on.
//!
//! Causal consistency implies the other four guarantees, each of which considers only one key at a time. A write with
//! an unknown outcome has no dot in the history, so no read is required to observe it unless an earlier read did.

use std::format;
use std::string::String;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::ClusterId;
use crate::base::sorted::{OrderBy, SortedMap};
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::Dot;
use crate::sim::judge::check::dense::Dense;
use crate::sim::judge::check::finding::{Finding, Findings};
use crate::sim::judge::check::judgement::Judgement;
use crate::sim::judge::check::keys::by_key;
use crate::sim::scenario::guarantee::Guarantee;
use crate::sim::world::operation::{End, Operation};

/// The judge skips the causal consistency check if the product of the session and step counts exceeds this limit. The
/// check stores one number per session for each write.
const PASTS_MAX: usize = 1 << 28;

pub fn judge(guarantee: Guarantee, cluster: ClusterId, history: &[Operation]) -> Judgement {
    let (mut broken, mut undecided) = (Findings::default(), Findings::default());
    let order = Order::of(cluster, history);
    for operation in &order.mute {
        let text = || format!("{operation} has neither a context nor a dot");
        undecided.add(|| Finding::new("no-context", text()).by(operation));
    }
    let reads = order.reads();
    match guarantee {
        Guarantee::ReadYourWrites | Guarantee::MonotonicReads => order.own(guarantee, &mut broken),
        Guarantee::MonotonicWrites | Guarantee::WritesFollowReads => order.others(guarantee, &mut broken),
        Guarantee::Causal if order.sessions * order.steps.len() > PASTS_MAX => {
            let text = || format!("too large: {} sessions with {} steps", order.sessions, order.steps.len());
            undecided.add(|| Finding::new("too-large", text()));
        }
        Guarantee::Causal => order.causal(&mut broken),
        Guarantee::Linearizable | Guarantee::Siblings => unreachable!("not a session guarantee"),
    }
    let looked_at = format!("{reads} reads in {} sessions", order.sessions);
    Judgement::of(guarantee, broken, undecided, looked_at)
}

/// An operation whose response shows what it observed or wrote.
struct Step<'a> {
    operation: &'a Operation,
    session: usize,
    key: usize,
    what: What,
}

enum What {
    /// A read, with the clock that it observed.
    Read(Clock),
    /// A write, with its dot if known.
    Write(Option<Dot>),
}

/// What a session has done to a key up to and including one of its steps.
#[derive(Clone, Default)]
struct Done {
    step: usize,
    /// The session's acknowledged writes.
    written: Clock,
    /// The writes that the session's reads observed.
    read: Clock,
}

/// A write with a known dot, and what preceded it in its session.
type Named<'a> = (Dot, &'a Operation, Clock);

struct Order<'a> {
    sessions: usize,
    keys: usize,
    /// The steps, sorted by start time. This is also their order within each session.
    steps: Vec<Step<'a>>,
    /// Successful operations whose responses do not show what they observed or wrote.
    mute: Vec<&'a Operation>,
}

impl<'a> Order<'a> {
    fn of(cluster: ClusterId, history: &'a [Operation]) -> Order<'a> {
        let mut order = Order { sessions: 0, keys: 0, steps: Vec::new(), mute: Vec::new() };
        let (mut sessions, mut keys) = (SortedMap::new(), SortedMap::<&Bytes, usize>::new());
        let mut in_order: Vec<&Operation> = history.iter().collect();
        in_order.order_by_key(|operation| operation.start);
        let dense: SortedMap<&Bytes, Dense> = by_key(history)
            .into_iter()
            .map(|(key, operations)| (key, Dense::of_key(cluster, &operations)))
            .collect();
        for operation in in_order {
            let dense = &dense[&operation.key];
            let what = match &operation.result {
                End::Found { context, .. } if context.is_empty() => None,
                End::Found { context, .. } => {
                    let seen = context::open(cluster, &operation.key, context).ok();
                    seen.map(|seen| What::Read(dense.clock(&seen)))
                }
                End::Written { dot, .. } => Some(What::Write(Some(dense.dot(*dot)))),
                End::Done => None,
                End::Rejected(_) => continue,
                End::Unknown | End::Silence if !operation.is_write() => continue,
                End::Unknown | End::Silence => Some(What::Write(None)),
            };
            let Some(what) = what else {
                order.mute.push(operation);
                continue;
            };
            let next = sessions.len();
            let session = *sessions.entry(operation.client).or_insert(next);
            let next = keys.len();
            let key = *keys.entry(&operation.key).or_insert(next);
            order.steps.push(Step { operation, session, key, what });
        }
        (order.sessions, order.keys) = (sessions.len(), keys.len());
        order
    }

    fn reads(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step.what, What::Read(_))).count()
    }

    /// Adds a finding unless the read in `step` has `seen` all `required` writes. `why` describes those writes.
    fn require(
        &self,
        step: &Step,
        seen: &Clock,
        required: &Clock,
        why: impl FnOnce() -> String,
        findings: &mut Findings,
    ) {
        if seen.descends(required) {
            return;
        }
        let read = step.operation;
        let is_missed = |other: &&Step| {
            other.key == step.key
                && matches!(other.what, What::Write(Some(dot)) if required.covers(dot) && !seen.covers(dot))
        };
        findings.add(|| match self.steps.iter().find(is_missed).map(|other| other.operation) {
            Some(write) => Finding::new("stale-read", format!("{read} missed a write {}: {write}", why()))
                .by(read)
                .by(write),
            // A write with an unknown outcome is known only by its dot.
            None => Finding::new(
                "stale-read",
                format!("{read} observed {seen}, but not all of {required} {}", why()),
            )
            .by(read),
        });
    }

    /// Checks *read your writes* or *monotonic reads*: a read must observe what its own session previously wrote or
    /// read.
    fn own(&self, guarantee: Guarantee, findings: &mut Findings) {
        let mut done: SortedMap<(usize, usize), Done> = SortedMap::new();
        for step in &self.steps {
            let own = done.entry((step.session, step.key)).or_default();
            if let What::Read(seen) = &step.what {
                let (required, why) = match guarantee {
                    Guarantee::ReadYourWrites => (&own.written, "from its own session"),
                    _ => (&own.read, "that its session had already read"),
                };
                self.require(step, seen, required, || why.into(), findings);
            }
            own.take(step);
        }
    }

    /// Checks *monotonic writes* or *writes follow reads*: a read must observe what preceded the writes that it
    /// observes.
    fn others(&self, guarantee: Guarantee, findings: &mut Findings) {
        let mut done: SortedMap<(usize, usize), Done> = SortedMap::new();
        // For each key and session, the writes with a known dot.
        let mut writes: Vec<SortedMap<usize, Vec<Named>>> =
            (0..self.keys).map(|_| SortedMap::new()).collect();
        for step in &self.steps {
            let own = done.entry((step.session, step.key)).or_default();
            if let What::Write(Some(dot)) = step.what {
                let before = if guarantee == Guarantee::MonotonicWrites { &own.written } else { &own.read };
                let of_session = writes[step.key].entry(step.session).or_default();
                of_session.push((dot, step.operation, before.clone()));
            }
            own.take(step);
        }
        for step in &self.steps {
            let (What::Read(seen), Some(end)) = (&step.what, step.operation.end) else { continue };
            for of_session in writes[step.key].values() {
                let begun = of_session.partition_point(|(_, write, _)| write.start <= end);
                // The set of earlier operations grows over the course of a session, so only the last write that the
                // read observes needs to be examined.
                let known = of_session[..begun].iter().rfind(|(dot, ..)| seen.covers(*dot));
                if let Some((dot, write, before)) = known {
                    let told = || format!("that came before {dot}, {write}");
                    self.require(step, seen, before, told, findings);
                }
            }
        }
    }

    /// Checks causal consistency. Visits writes when they start and reads when they complete, so that each step comes
    /// after its causes.
    fn causal(&self, findings: &mut Findings) {
        let mut walk: Vec<(u64, usize)> = Vec::with_capacity(self.steps.len());
        for (number, step) in self.steps.iter().enumerate() {
            let is_read = matches!(step.what, What::Read(_));
            let end = step.operation.end.map_or(u64::MAX, |end| end.0);
            walk.push((if is_read { end } else { step.operation.start.0 }, number));
        }
        // A write often starts at the moment the previous read in its session completes. In that case, the read sorts
        // first because it has the lower index.
        walk.sort_unstable();
        let mut past = Past::new(self);
        for (_, number) in walk {
            past.walk(number, findings);
        }
    }
}

impl Done {
    fn take(&mut self, step: &Step) {
        match &step.what {
            What::Read(seen) => self.read.join(seen),
            What::Write(Some(dot)) => self.written.record(*dot),
            What::Write(None) => {}
        }
    }
}

/// Tracks each session's causal past as the check traverses the steps.
struct Past<'a> {
    order: &'a Order<'a>,
    /// The steps of session `b` with numbers below `sessions[a][b]` are in the causal past of session `a`. Steps are
    /// numbered across all sessions.
    sessions: Vec<Vec<usize>>,
    /// For each key, the writes with a known dot and their causal pasts. A write's causal past includes the write
    /// itself.
    writes: Vec<SortedMap<Dot, Vec<usize>>>,
    /// For each key and session, what the session had done to the key after each step on that key.
    done: Vec<SortedMap<usize, Vec<Done>>>,
    /// For each session and key, what the session's reads observed. The check examines only the writes that a read adds
    /// to this clock.
    met: SortedMap<(usize, usize), Clock>,
}

impl<'a> Past<'a> {
    fn new(order: &'a Order<'a>) -> Past<'a> {
        Past {
            order,
            sessions: vec![vec![0; order.sessions]; order.sessions],
            writes: vec![SortedMap::new(); order.keys],
            done: vec![SortedMap::new(); order.keys],
            met: SortedMap::new(),
        }
    }

    fn walk(&mut self, number: usize, findings: &mut Findings) {
        let step = &self.order.steps[number];
        if let What::Read(seen) = &step.what {
            self.learn(step, seen);
            let required = self.required(step);
            self.order.require(step, seen, &required, || "in its causal past".into(), findings);
        }
        let of_session = self.done[step.key].entry(step.session).or_default();
        let mut done = of_session.last().cloned().unwrap_or_default();
        done.take(step);
        of_session.push(Done { step: number, ..done });
        let own = &mut self.sessions[step.session];
        own[step.session] = own[step.session].max(number + 1);
        if let What::Write(Some(dot)) = step.what {
            let past = own.clone();
            self.writes[step.key].insert(dot, past);
        }
    }

    /// For each write that the read observes, merges the write's causal past into the session's. Skips writes that the
    /// session has already observed.
    fn learn(&mut self, step: &Step, seen: &Clock) {
        let met = self.met.entry((step.session, step.key)).or_default();
        let own = &mut self.sessions[step.session];
        let mut take = |past: &Vec<usize>| {
            own.iter_mut().zip(past).for_each(|(ours, theirs)| *ours = (*ours).max(*theirs));
        };
        let writes = &self.writes[step.key];
        for &Dot { actor, counter } in seen.entries() {
            let before = met.contiguous(actor);
            let (first, last) = (Dot { actor, counter: before + 1 }, Dot { actor, counter });
            if before < counter {
                writes.range(first..=last).for_each(|(_, past)| take(past));
            }
        }
        for dot in seen.cloud() {
            writes.get(dot).into_iter().for_each(&mut take);
        }
        met.join(seen);
    }

    /// Returns what a read of the step's key must observe, given the session's causal past.
    fn required(&self, step: &Step) -> Clock {
        let past = &self.sessions[step.session];
        let mut required = Clock::EMPTY;
        for (session, done) in &self.done[step.key] {
            let begun = done.partition_point(|done| done.step < past[*session]);
            if let Some(done) = begun.checked_sub(1).map(|last| &done[last]) {
                required.join(&done.written);
                required.join(&done.read);
            }
        }
        required
    }
}

#[cfg(test)]
mod tests;
