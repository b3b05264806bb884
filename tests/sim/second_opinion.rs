//! Cross-checks the simulator's linearizability checker against an independent one from the `todc-utils` crate. Both
//! check strong-key histories recorded during simulated node and link failures. The checkers must find these histories
//! linearizable and must reach the same verdict on randomly corrupted copies.
//!
//! This file specifies the behaviour of strong keys independently, using only `src/manual/replication.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim::base::bytes::Bytes;
use kvsim::base::id::{ClusterId, RequestId};
use kvsim::base::rng::Stream;
use kvsim::base::time::{Duration, Instant};
use kvsim::node::request::Rejection;
use kvsim::sim::judge::check::judgement::Held;
use kvsim::sim::judge::check::linear;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::world::World;
use kvsim::sim::world::operation::{Class, End, Kind, Operation};
use kvsim::sim::world::workload::plan::Pace;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

const SCENARIOS: [&str; 6] =
    ["strong-blackouts", "strong-duels", "strong-getset", "strong-keys", "strong-lost-disks", "strong-moves"];
/// The number of corrupted copies made of each history.
const COPIES: usize = 5;

/// A key's value and revision, as reported in a response. Revision 0 means that the key has no value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Seen {
    value: Option<Bytes>,
    revision: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    now: Seen,
    /// Whether the last update got no response. If so, the actual revision is unknown but higher than the one in `now`.
    is_higher: bool,
}

#[derive(Clone, Debug)]
enum Act {
    Read(Seen),
    /// A write that was rejected because the key had changed since the client last saw it.
    Refused(Seen),
    Write {
        change: Change,
        condition: Option<Seen>,
        /// The result of the update, or `None` if there was no response.
        after: Option<Seen>,
    },
}

#[derive(Clone, Debug)]
enum Change {
    Set(Option<Bytes>),
    Add(i64),
    /// A getset that reported the value `old`.
    Swap {
        old: Option<Bytes>,
        new: Option<Bytes>,
    },
}

impl State {
    fn is(&self, seen: &Seen) -> bool {
        let is_revision = match self.is_higher {
            true => seen.revision > self.now.revision,
            false => seen.revision == self.now.revision,
        };
        seen.value == self.now.value && is_revision
    }

    fn meets(&self, condition: &Seen) -> bool {
        if condition.revision == 0 { self.now.value.is_none() } else { self.is(condition) }
    }

    fn changed(&self, change: &Change) -> Option<Bytes> {
        let step = match change {
            Change::Set(value) | Change::Swap { new: value, .. } => return value.clone(),
            Change::Add(step) => step,
        };
        let sum = self.now.value.as_ref().map_or(0, number) + step;
        Some(Bytes::from(sum.to_string().as_str()))
    }
}

struct StrongKey;

impl Specification for StrongKey {
    type State = State;
    type Operation = Act;

    fn init() -> State {
        State { now: Seen { value: None, revision: 0 }, is_higher: false }
    }

    fn apply(act: &Act, state: &State) -> (bool, State) {
        let known = |seen: &Seen| State { now: seen.clone(), is_higher: false };
        match act {
            Act::Read(seen) => (state.is(seen), known(seen)),
            Act::Refused(condition) => {
                // The revision of a key without a value may change at any time.
                let is_certain = condition.revision == 0 || !state.is_higher && state.now.value.is_some();
                (!is_certain || !state.meets(condition), state.clone())
            }
            Act::Write { change, condition, after } => {
                let is_met = condition.as_ref().is_none_or(|condition| state.meets(condition));
                let is_met = is_met && !matches!(change, Change::Swap { old, .. } if *old != state.now.value);
                let value = state.changed(change);
                match after {
                    Some(after) => {
                        let is_right = after.value == value && after.revision > state.now.revision;
                        (is_met && is_right, known(after))
                    }
                    None if is_met => {
                        (true, State { now: Seen { value, ..state.now.clone() }, is_higher: true })
                    }
                    None => (true, state.clone()),
                }
            }
        }
    }
}

fn number(text: &Bytes) -> i64 {
    str::from_utf8(text).expect("ASCII").parse().expect("a number")
}

/// Returns the context and state reported in an operation's response.
fn seen(operation: &Operation) -> Option<(Bytes, Seen)> {
    let (context, value) = match &operation.result {
        End::Found { values, context, .. } => (context, values.first().cloned()),
        End::Written { context, result, .. } if operation.kind == Kind::Incr => {
            (context, Some(Bytes::from(result.to_string().as_str())))
        }
        End::Written { context, .. } => (context, operation.value.clone()),
        _ => return None,
    };
    let revision = if context.is_empty() { 0 } else { number(context) as u64 };
    Some((context.clone(), Seen { value, revision }))
}

/// Converts the operations on a key into calls and responses. `contexts` maps each context to its state.
fn translated(operations: &[Operation], contexts: &BTreeMap<Bytes, Seen>) -> History<Act> {
    // All attempts at a request count as a single update. Only the last attempt can have been acknowledged.
    let mut attempts: BTreeMap<RequestId, (Instant, usize)> = BTreeMap::new();
    for (place, operation) in operations.iter().enumerate() {
        if let Some(id) = operation.request.filter(|_| operation.class() != Class::Rejected) {
            attempts.entry(id).or_insert((operation.start, place)).1 = place;
        }
    }
    let mut events = Vec::new();
    for (place, operation) in operations.iter().enumerate() {
        let condition = operation.context.as_ref().map(|context| contexts[context].clone());
        let after = seen(operation).map(|(_, seen)| seen);
        let (mut start, mut end) = (operation.start, operation.end);
        let act = match (operation.kind, &operation.result) {
            (_, End::Rejected(Some(Rejection::Changed))) => Act::Refused(condition.expect("a condition")),
            (_, End::Rejected(_)) => continue,
            (Kind::Get, _) => match after {
                Some(found) => Act::Read(found),
                None => continue,
            },
            (kind, _) => {
                if let Some((first, last)) = operation.request.map(|id| attempts[&id]) {
                    if last != place {
                        continue;
                    }
                    start = first;
                }
                // A write that got no response may take effect at any later time or not at all. Taking effect after all
                // other operations is equivalent to never taking effect.
                end = end.filter(|_| after.is_some());
                let change = match (&operation.value, &operation.expected) {
                    (Some(step), _) if kind == Kind::Incr => Change::Add(number(step)),
                    (new, Some(old)) => Change::Swap { old: old.clone(), new: new.clone() },
                    (value, None) => Change::Set(value.clone()),
                };
                Act::Write { change, condition, after }
            }
        };
        events.push((start, false, place, Action::Call(act.clone())));
        events.push((end.unwrap_or(Instant(u64::MAX)), true, place, Action::Response(act)));
    }
    // If one operation starts at the instant another ends, the two overlap.
    events.sort_by_key(|&(time, is_end, ..)| (time, is_end));
    History::from_actions(events.into_iter().map(|(_, _, place, action)| (place, action)).collect())
}

/// Randomly corrupts a history: a read returns an earlier result, an acknowledged write is removed, or two results are
/// swapped.
fn corrupt(history: &mut Vec<Operation>, draws: &mut Stream) {
    loop {
        let one = draws.below(history.len() as u64) as usize;
        let earlier = draws.below(one as u64 + 1) as usize;
        let Operation { kind, request, ref result, .. } = history[one];
        let is_other = kind == history[earlier].kind && *result != history[earlier].result;
        let is_known = [one, earlier].iter().all(|&place| history[place].class() == Class::Ok);
        match draws.below(3) {
            0 if is_known && is_other && kind == Kind::Get => {
                history[one].result = history[earlier].result.clone();
            }
            1 if is_known && kind != Kind::Get => {
                history.remove(one);
                history.retain(|other| request.is_none() || other.request != request);
            }
            2 if is_known && is_other => {
                let result = history[one].result.clone();
                history[one].result = std::mem::replace(&mut history[earlier].result, result);
            }
            _ => continue,
        }
        return;
    }
}

/// Runs a scenario with only a few clients and returns the operations on each strong key. The independent checker is
/// slow if a key has many operations or many writes with unknown outcomes.
fn recorded(name: &str, seed: u64) -> BTreeMap<Bytes, Vec<Operation>> {
    let path = format!("{}/scenarios/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).expect("a scenario");
    let mut scenario = Scenario::read(&text, name).expect("a valid scenario");
    let clients = &mut scenario.clients[0];
    (clients.count, clients.keys) = (6, 4);
    clients.pace = Pace::Closed { min: Duration::from_millis(50), max: Duration::from_millis(350) };
    let end = Instant::ZERO + scenario.duration;
    let mut world = World::new(Arc::new(scenario), seed);
    while world.next_at().is_some_and(|at| at <= end) {
        world.step();
    }
    let mut keys: BTreeMap<Bytes, Vec<Operation>> = BTreeMap::new();
    for operation in world.history().iter().filter(|operation| operation.key.starts_with(b"strong:")) {
        keys.entry(operation.key.clone()).or_default().push(operation.clone());
    }
    keys
}

/// `KVSIM_OPINIONS` sets the number of seeds per scenario.
#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build")]
fn an_independent_checker_reaches_the_same_verdicts() {
    let seeds: u64 = std::env::var("KVSIM_OPINIONS").map_or(1, |text| text.parse().expect("a number"));
    let (mut histories, mut operations, mut copies, mut broken) = (0, 0, 0, 0);
    for (name, seed) in SCENARIOS.iter().flat_map(|name| (0..seeds).map(move |seed| (name, seed))) {
        let mut draws = Stream::new(seed, "errors", 0);
        for (key, history) in recorded(name, seed) {
            let mut contexts: BTreeMap<Bytes, Seen> = history.iter().filter_map(seen).collect();
            contexts.insert(Bytes::default(), StrongKey::init().now);
            let judge = |history: &[Operation], what: &str| {
                let theirs = WGLChecker::<StrongKey>::is_linearizable(translated(history, &contexts));
                let ours = linear::judge(ClusterId(0), history);
                let expected = if theirs { Held::Holds } else { Held::Broken };
                assert_eq!(ours.held, expected, "{name} with seed {seed}, {key:?}, {what}: {ours:?}");
                theirs
            };
            assert!(judge(&history, "as recorded"), "{name} with seed {seed}: {key:?} is not linearizable");
            (histories, operations) = (histories + 1, operations + history.len());
            for copy in 0..COPIES {
                let mut history = history.clone();
                corrupt(&mut history, &mut draws);
                copies += 1;
                broken += usize::from(!judge(&history, &format!("copy {copy}")));
            }
        }
    }
    println!(
        "{histories} histories with {operations} operations are linearizable; {broken} of {copies} copies are not"
    );
    assert!(broken * 4 > copies * 3, "only {broken} of {copies} corrupted histories were rejected");
}
