//! Simulated clients. Each client sends an operation to one node, waits for a response or a timeout, and then starts
//! the next operation.
//!
//! Each client draws its operations from its own random streams, so adding a client does not affect the others.
//! Alternatively, a scenario can list the operations in a [`script`]. No two puts write the same value, so whenever a
//! client reads a plain value, a checker can identify the put that wrote it. A group's [`plan`] specifies what its
//! clients do.
//!
//! The first letter of a key indicates its type: `k` for plain values, `e` for plain values that expire, `c` for
//! counters, `s` for sets, `m` for whatever type the first writer uses, and `p` or `q` for keys that receive every kind
//! of command. A `p` key belongs to one client. Register keys start with one of the cluster's strong prefixes instead.
//! Increments are large and random, so that a sum reveals which increments it contains.

mod commands;
pub mod plan;
pub mod script;

#[cfg(test)]
mod tests;

use std::format;
use std::string::{String, ToString};
use std::sync::Arc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{ClusterId, RequestId};
use crate::base::rng::{Ppm, Stream};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::causal::context;
use crate::node::request::{Options, Request};
use crate::sim::world::operation::{Class, End, Kind, Lifetime, Operation};

use self::commands::{command, draw_kind, draw_operand};
use self::plan::{ClientPlan, Coordinators, Pace, is_expiring};
use self::script::{Carried, Listed};

/// Bounds on request and response latency. Clients are close to the nodes, and requests and responses are never lost.
pub const LATENCY_MIN: Duration = Duration::from_micros(50);
const LATENCY_MAX: Duration = Duration::from_micros(200);

/// The largest counter increment.
const STEP_MAX: u64 = 1_000_000;
/// The fraction of increments that are negative.
const DOWN: Ppm = Ppm(250_000);
/// The fraction of set additions that re-add an existing member.
const ANEW: Ppm = Ppm(250_000);

/// The remaining operations of an action in progress.
#[derive(Clone, Debug, Hash)]
struct Next {
    kind: Kind,
    key: Bytes,
    /// The value, or `None` if it is generated when the operation starts.
    value: Option<Bytes>,
    context: Option<Bytes>,
    then: &'static [Kind],
    again: Option<Again>,
    /// The lifetime that the operation sets, if it has been decided already.
    expires: Option<Duration>,
}

impl Next {
    fn first(kind: Kind, key: Bytes, context: Option<Bytes>, then: &'static [Kind]) -> Next {
        Next { kind, key, value: None, context, then, again: None, expires: None }
    }
}

/// The retry state of a write.
#[derive(Clone, Copy, Debug, Hash)]
struct Again {
    id: RequestId,
    /// The node to which the last attempt was sent.
    node: usize,
    /// The number of retries left.
    left: u32,
    /// The value's expiry time, which is the same for all attempts.
    until: Option<Instant>,
}

/// A client's outstanding operation.
#[derive(Clone, Debug, Hash)]
pub struct Open {
    /// The index of this operation among the client's operations.
    pub ordinal: u32,
    /// The index of this operation in the history.
    pub index: usize,
    pub node: usize,
    pub started: Instant,
    /// The request, or `None` once it has reached the node.
    pub request: Option<Request>,
    /// The action's remaining operations, which the client performs once a response arrives. Plain writes carry the
    /// context from the preceding response.
    then: &'static [Kind],
    /// The number of retries left, if the request has an ID.
    left: u32,
    /// Whether an earlier attempt may have been applied.
    is_retry: bool,
    /// The expiry time of the value that this operation writes.
    until: Option<Instant>,
}

#[derive(Clone, Debug, Hash)]
pub struct Client {
    number: u32,
    /// The index of the client's group.
    pub group: usize,
    /// The client's index in its group.
    place: u32,
    actions: Stream,
    keys: Stream,
    nodes: Stream,
    thinking: Stream,
    sizes: Stream,
    latency: Stream,
    edits: Stream,
    ordinal: u32,
    values: u32,
    /// The number of writes issued with a request ID so far.
    requests: u64,
    /// The number of writes with an unknown outcome. After each, the client switches to new keys of its own, because
    /// it can no longer tell what the old ones hold.
    doubts: u32,
    /// The number of actions the client has started so far.
    turns: u64,
    /// The client's current node, for clients that switch nodes only on failure.
    home: Option<usize>,
    /// The time at which the next operation is due. In an open loop, the operation may start late.
    due: Instant,
    /// In an open loop, the time at which the latest action was due.
    arrival: Instant,
    /// For sessions: the context of everything the client has seen for each key. Clones of a world share this map
    /// (copy-on-write), as well as `told` and `written`.
    seen: Arc<SortedMap<Bytes, Bytes>>,
    /// For listed operations: the context from the last response for each key.
    told: Arc<SortedMap<Bytes, Bytes>>,
    next: Option<Next>,
    /// The context of the client's last write to each key, used for writes with stale contexts.
    written: Arc<SortedMap<Bytes, Bytes>>,
    /// One member of each set, as returned by the client's last read of that set.
    members: SortedMap<Bytes, Bytes>,
    pub open: Option<Open>,
    /// Whether a timeout check is scheduled.
    pub watched: bool,
}

impl Client {
    /// Creates a client. `number` is its index among all clients, and `place` is its index in its group.
    pub fn new(number: u32, group: usize, place: u32, plan: &ClientPlan, seed: u64) -> Client {
        let stream = |purpose| Stream::new(seed, purpose, u64::from(number));
        Client {
            number,
            group,
            place,
            actions: stream("client.action"),
            keys: stream("client.key"),
            nodes: stream("client.node"),
            thinking: stream("client.think"),
            sizes: stream("client.size"),
            latency: stream("client.latency"),
            edits: stream("client.edit"),
            ordinal: 0,
            values: 0,
            requests: 0,
            doubts: 0,
            turns: 0,
            home: None,
            due: plan.start,
            arrival: plan.start,
            seen: Arc::default(),
            told: Arc::default(),
            next: None,
            written: Arc::default(),
            members: SortedMap::new(),
            open: None,
            watched: false,
        }
    }

    /// Returns the time at which the client starts its next operation: after its think time or, in an open loop, when
    /// the operation is due. Returns `now` if that time has passed or if the operation continues an action in progress.
    pub fn next_at(&mut self, plan: &ClientPlan, now: Instant) -> Instant {
        match plan.pace {
            _ if self.next.is_some() => self.due = now,
            _ if plan.script.is_listed() => {
                self.due = plan.script.get(self.place, self.turns).map_or(plan.stop, |listed| listed.at);
            }
            Pace::Closed { min, max } => self.due = now.max(plan.start) + self.thinking.between(min, max),
            Pace::Open { every, catches_up } => {
                let previous = if catches_up { self.arrival } else { self.due };
                self.arrival = previous + exponential(&mut self.thinking, every);
                self.due = self.arrival;
            }
        }
        self.due.max(now)
    }

    /// Returns the first of the client's listed operations that has not started.
    pub fn next_listed<'a>(&self, plan: &'a ClientPlan) -> Option<&'a Listed> {
        plan.script.get(self.place, self.turns)
    }

    /// Replaces the client's random streams.
    pub fn reseed(&mut self, seed: u64) {
        let Client { actions, keys, nodes, thinking, sizes, latency, edits, .. } = self;
        for stream in [actions, keys, nodes, thinking, sizes, latency, edits] {
            *stream = Stream::new(seed, "client", stream.next());
        }
    }

    /// Draws the latency of a request or a response.
    pub fn latency(&mut self) -> Duration {
        self.latency.between(LATENCY_MIN, LATENCY_MAX)
    }

    /// Starts the next operation. `index` is the operation's index in the history.
    pub fn begin(&mut self, plan: &ClientPlan, index: usize, now: Instant) -> Operation {
        assert!(self.open.is_none(), "a client can have only one open operation");
        let Next { kind, key, value, context, then, again, expires } =
            self.next.take().unwrap_or_else(|| match plan.script.get(self.place, self.turns) {
                Some(listed) => self.follow(listed),
                None => self.draw(plan),
            });
        let value = value.or_else(|| self.value(plan, kind, &key));
        let id = again.map(|again| again.id).or_else(|| self.name(plan, kind));
        let node = match again {
            Some(again) => self.listed_retry(plan, again).unwrap_or_else(|| self.another(plan, again.node)),
            None => self.node(plan),
        };
        let is_strong = plan.strong.cover(&key);
        let must_expire = kind == Kind::Put && is_expiring(&key, &plan.strong);
        let until = match again {
            Some(again) => again.until,
            None => expires.or_else(|| must_expire.then(|| self.lifetime())).map(|lifetime| now + lifetime),
        };
        let command = command(kind, value.as_ref(), context.as_ref(), until);
        // Register requests ignore the group's consistency options, because a read at a lower level could return a
        // stale value.
        let options = match is_strong {
            true => Options { timeout: plan.options.timeout, ..Options::default() },
            false => plan.options.clone(),
        };
        let request = Some(Request { key: key.clone(), command, options, id });
        self.ordinal += 1;
        let left = again.map_or(plan.retry, |again| again.left);
        let (ordinal, is_retry) = (self.ordinal, again.is_some());
        self.open = Some(Open { ordinal, index, node, started: now, request, then, left, is_retry, until });
        let (client, node, request) = (self.number, node as u32 + 1, id);
        let (start, due, expected, result) = (now, self.due.min(now), None, End::Silence);
        Operation {
            client,
            kind,
            key,
            is_strong,
            value,
            expected,
            context,
            request,
            lifetime: until.map(|until| Lifetime::new(until, Duration::ZERO)),
            node,
            due,
            start,
            end: None,
            result,
        }
    }

    /// Completes the open operation and prepares the action's next operation, if any. A write with an unknown outcome
    /// is retried if it has a request ID and has not used up its retries.
    pub fn end(&mut self, plan: &ClientPlan, cluster: ClusterId, operation: &Operation, end: &End) -> Open {
        let open = self.open.take().expect("only an open operation can complete");
        if plan.coordinators == Coordinators::Failover && end.class() != Class::Ok {
            self.home = None;
        }
        self.doubts += u32::from(operation.is_write() && end.class() == Class::Unknown);
        let Operation { kind, key, .. } = operation;
        match end {
            End::Found { context, values, .. } => {
                if *kind == Kind::Get && key.first() == Some(&b's') && !operation.is_strong {
                    self.note_members(key, values);
                }
                self.answered(plan, cluster, key, context, open.then);
            }
            End::Written { context, .. } => {
                self.answered(plan, cluster, key, context, open.then);
                if plan.mix.stale > 0 || plan.script.is_listed() {
                    Arc::make_mut(&mut self.written).insert(key.clone(), context.clone());
                }
            }
            End::Done => {}
            // A rejected first attempt is final. A rejected retry is not, because an earlier attempt may have been
            // applied.
            End::Rejected(_) if !open.is_retry => {}
            End::Rejected(_) | End::Unknown | End::Silence => self.try_again(operation, &open),
        }
        open
    }

    fn answered(
        &mut self,
        plan: &ClientPlan,
        cluster: ClusterId,
        key: &Bytes,
        context: &Bytes,
        then: &'static [Kind],
    ) {
        if plan.sessions {
            self.remember(cluster, key, context);
        }
        if plan.script.is_listed() {
            Arc::make_mut(&mut self.told).insert(key.clone(), context.clone());
        }
        let Some((&kind, then)) = then.split_first() else { return };
        let value = if kind == Kind::Srem { self.members.get(key).cloned() } else { None };
        if kind == Kind::Srem && value.is_none() {
            return; // There was nothing to remove from the set.
        }
        let context = match kind {
            Kind::Get => self.seen.get(key).cloned(),
            kind if kind.is_edit() => None,
            _ => Some(context.clone()),
        };
        self.next = Some(Next { kind, key: key.clone(), value, context, then, again: None, expires: None });
    }

    fn try_again(&mut self, operation: &Operation, open: &Open) {
        let (Some(id), Some(left)) = (operation.request, open.left.checked_sub(1)) else { return };
        let Operation { kind, key, value, context, .. } = operation.clone();
        let again = Some(Again { id, node: open.node, left, until: open.until });
        self.next = Some(Next { kind, key, value, context, then: open.then, again, expires: None });
    }

    fn note_members(&mut self, key: &Bytes, values: &[Bytes]) {
        match values.len() as u64 {
            0 => self.members.remove(key),
            count => {
                let one = &values[self.edits.below(count) as usize];
                self.members.insert(key.clone(), one.clone())
            }
        };
    }

    /// Returns a new request ID, or `None` if the operation is a read or the plan allows no retries.
    fn name(&mut self, plan: &ClientPlan, kind: Kind) -> Option<RequestId> {
        if plan.retry == 0 || kind == Kind::Get {
            return None;
        }
        self.requests += 1;
        Some(RequestId { client: self.number.into(), number: self.requests })
    }

    /// Cancels the remaining operations of the current action.
    pub fn stop(&mut self) {
        self.next = None;
    }

    /// Merges a response's context into the session's accumulated context for the key.
    fn remember(&mut self, cluster: ClusterId, key: &Bytes, context: &Bytes) {
        let open = |token: &Bytes| context::open(cluster, key, token).unwrap_or_default();
        let mut all = self.seen.get(key).map_or_default(open);
        all.join(&open(context));
        let token = match context::is_revision(context) {
            true => context::seal_revision(&all),
            false => context::seal(cluster, key, &all),
        };
        Arc::make_mut(&mut self.seen).insert(key.clone(), token);
    }

    /// Switches the client to the listed operation's node and returns the operation.
    fn follow(&mut self, listed: &Listed) -> Next {
        self.turns += 1;
        self.home = Some(listed.node);
        let Listed { kind, key, value, expires, .. } = listed.clone();
        let context = match listed.context {
            _ if kind == Kind::Get => self.seen.get(&key).cloned(),
            Carried::Nothing => None,
            Carried::Empty => Some(Bytes::default()),
            Carried::Response => Some(self.told.get(&key).cloned().unwrap_or_default()),
            Carried::Write => Some(self.written.get(&key).cloned().unwrap_or_default()),
        };
        Next { kind, key, value, context, then: &[], again: None, expires }
    }

    fn draw(&mut self, plan: &ClientPlan) -> Next {
        let turn = u64::from(self.place) + self.turns * u64::from(plan.count);
        self.turns += 1;
        let number = plan.choice.draw(&mut self.keys, plan.keys, turn);
        let mut drawn = self.actions.below(plan.mix.total());
        let mut falls_on = |weight: u32| {
            let hit = drawn < u64::from(weight);
            drawn = drawn.saturating_sub(u64::from(weight));
            hit
        };
        let (mix, name) = (&plan.mix, tagged(plan, number));
        let mut key = Bytes::from(format!("k{name}").as_str());
        let mut typed = |letter: char| key = Bytes::from(format!("{letter}{name}").as_str());
        let (kind, context, then): (_, _, &[Kind]) = match () {
            () if falls_on(mix.get) => (Kind::Get, None, &[]),
            () if falls_on(mix.update) => (Kind::Get, None, &[Kind::Put]),
            () if falls_on(mix.put) => (Kind::Put, None, &[]),
            () if falls_on(mix.add) => (Kind::Put, Some(Bytes::default()), &[]),
            () if falls_on(mix.delete) => (Kind::Get, None, &[Kind::Delete]),
            () if falls_on(mix.stale) => {
                (Kind::Put, Some(self.written.get(&key).cloned().unwrap_or_default()), &[])
            }
            () if falls_on(mix.recreate) => (Kind::Get, None, &[Kind::Delete, Kind::Put]),
            () if falls_on(mix.incr) => {
                typed('c');
                (Kind::Incr, None, &[Kind::Get])
            }
            () if falls_on(mix.sadd) => {
                typed('s');
                (Kind::Sadd, None, &[])
            }
            () if falls_on(mix.expire) => {
                typed('e');
                let kind = if self.edits.below(2) == 0 { Kind::Put } else { Kind::Get };
                (kind, None, &[])
            }
            () if falls_on(mix.strong) => return self.draw_for_register(plan, number),
            () if falls_on(mix.getset) => {
                return Next::first(Kind::GetSet, register_key(plan, "", number), None, &[]);
            }
            () if falls_on(mix.lock) => return self.draw_for_lock(register_key(plan, "e", number)),
            () if falls_on(mix.lease) => return self.draw_for_lease(register_key(plan, "l", number)),
            () if falls_on(mix.own) => {
                return self.draw_command(&format!("p{name}-c{}-{}", self.number, self.doubts), number);
            }
            () if falls_on(mix.shared) => return self.draw_command(&format!("q{name}"), number),
            () if falls_on(mix.rewrite) => {
                typed('q');
                (Kind::Get, None, &[Kind::KeepTtl])
            }
            () if falls_on(mix.srem) => {
                typed('s');
                (Kind::Get, None, &[Kind::Srem])
            }
            () => {
                typed('m');
                match self.edits.below(4) {
                    0 => (Kind::Get, None, &[]),
                    1 => (Kind::Delete, None, &[]),
                    2 => (Kind::Incr, None, &[Kind::Get]),
                    _ => (Kind::Sadd, None, &[Kind::Get]),
                }
            }
        };
        let context = if kind == Kind::Get { self.seen.get(&key).cloned() } else { context };
        Next::first(kind, key, context, then)
    }

    fn draw_for_lock(&mut self, key: Bytes) -> Next {
        match self.edits.below(10) {
            0 | 1 => Next::first(Kind::Get, key, None, &[]),
            2 => Next::first(Kind::Put, key, Some(Bytes::default()), &[]),
            _ => Next::first(Kind::Put, key, Some(Bytes::default()), &[Kind::Delete]),
        }
    }

    fn draw_for_lease(&mut self, key: Bytes) -> Next {
        let lifetime = Some(Duration::from_millis(1 << self.edits.below(11)));
        let (kind, context, expires) = match self.edits.below(16) {
            0..4 => (Kind::Get, None, None),
            4..8 => (Kind::Put, Some(Bytes::default()), lifetime),
            8..13 => (Kind::Expire, None, lifetime),
            13 => (Kind::Expire, None, None),
            14 => (Kind::KeepTtl, None, None),
            _ => (Kind::Delete, None, None),
        };
        Next { expires, ..Next::first(kind, key, context, &[]) }
    }

    fn draw_for_register(&mut self, plan: &ClientPlan, number: u64) -> Next {
        let (kind, context, then): (_, _, &[Kind]) = match self.edits.below(8) {
            0 | 1 => (Kind::Get, None, &[]),
            2 => (Kind::Put, None, &[]),
            // This put requires the key to be absent; the next two writes require it to be unchanged.
            3 => (Kind::Put, Some(Bytes::default()), &[]),
            4 => (Kind::Get, None, &[Kind::Put]),
            5 => (Kind::Get, None, &[Kind::Delete]),
            _ => (Kind::Incr, None, &[Kind::Get]),
        };
        let key = register_key(plan, if kind == Kind::Incr { "c" } else { "" }, number);
        let context = if kind == Kind::Get { self.seen.get(&key).cloned() } else { context };
        Next::first(kind, key, context, then)
    }

    /// Draws a command of any kind for the key with the given number.
    fn draw_command(&mut self, key: &str, number: u64) -> Next {
        let kind = draw_kind(&mut self.edits, number);
        self.values += 1;
        let unique = (u64::from(self.number) + 1) * 1_000_000_000 + u64::from(self.values);
        let value = draw_operand(&mut self.edits, kind, unique);
        let expires = matches!(kind, Kind::Put | Kind::Expire) && self.edits.below(3) > 0;
        let expires = expires.then(|| self.lifetime());
        let key = Bytes::from(key);
        let context = self.seen.get(&key).filter(|_| kind == Kind::Get).cloned();
        Next { value, expires, ..Next::first(kind, key, context, &[]) }
    }

    /// Draws a lifetime: 10 ms times a random power of two, up to about 10 s.
    fn lifetime(&mut self) -> Duration {
        Duration::from_millis(10 << self.edits.below(11))
    }

    fn listed_retry(&self, plan: &ClientPlan, again: Again) -> Option<usize> {
        let listed = plan.script.get(self.place, self.turns.checked_sub(1)?)?;
        listed.retries.get((plan.retry - 1 - again.left) as usize).copied()
    }

    /// Picks one of the plan's nodes at random, excluding `than`. If there is no other node, returns `than`.
    fn another(&mut self, plan: &ClientPlan, than: usize) -> usize {
        let count = plan.nodes.len();
        match plan.nodes.iter().position(|node| *node == than) {
            Some(place) if count > 1 => {
                plan.nodes[(place + 1 + self.nodes.below(count as u64 - 1) as usize) % count]
            }
            _ => than,
        }
    }

    fn node(&mut self, plan: &ClientPlan) -> usize {
        let (draws, count) = (&mut self.nodes, plan.nodes.len());
        let place = match plan.coordinators {
            Coordinators::Any => draws.below(count as u64) as usize,
            Coordinators::Home => self.place as usize % count,
            Coordinators::Failover => *self.home.get_or_insert_with(|| draws.below(count as u64) as usize),
        };
        plan.nodes[place]
    }

    /// Returns the value that an operation of this kind writes.
    fn value(&mut self, plan: &ClientPlan, kind: Kind, key: &Bytes) -> Option<Bytes> {
        match kind {
            Kind::Put | Kind::KeepTtl | Kind::Cas | Kind::GetSet => Some(self.unique(plan)),
            Kind::Incr => {
                let step = 1 + self.edits.below(STEP_MAX) as i64;
                let step = if self.edits.chance(DOWN) { -step } else { step };
                Some(Bytes::from(step.to_string().as_str()))
            }
            Kind::Sadd => {
                let anew = self.edits.chance(ANEW);
                let known = self.members.get(key).filter(|_| anew).cloned();
                self.values += u32::from(known.is_none());
                Some(
                    known
                        .unwrap_or_else(|| Bytes::from(format!("c{}-{}", self.number, self.values).as_str())),
                )
            }
            Kind::Srem | Kind::Hset | Kind::Hdel | Kind::Hincr => {
                unreachable!("the operand is already known")
            }
            Kind::Get | Kind::Delete | Kind::Expire => None,
        }
    }

    /// Returns a unique value: the client's number and a sequence number, padded to a randomly chosen size.
    fn unique(&mut self, plan: &ClientPlan) -> Bytes {
        let sizes = u64::from(plan.value_max - plan.value_min) + 1;
        let more = plan.value_choice.draw(&mut self.sizes, sizes, u64::from(self.values));
        let size = plan.value_min as usize + more as usize;
        self.values += 1;
        let mut value = format!("c{}-{}.", self.number, self.values).into_bytes();
        value.resize(size.max(value.len()), b'.');
        Bytes::from(value)
    }
}

/// Returns a key's number, followed by its hash tag if it has one.
fn tagged(plan: &ClientPlan, number: u64) -> String {
    number
        .checked_rem(plan.tags.into())
        .map_or_else(|| number.to_string(), |tag| format!("{number}{{{tag}}}"))
}

/// Returns a register's key, which consists of one of the strong prefixes, a letter for the register's purpose, and a
/// number.
fn register_key(plan: &ClientPlan, letter: &str, number: u64) -> Bytes {
    let prefixes: Vec<&str> = plan.strong.all().collect();
    let prefix = prefixes[(number % prefixes.len() as u64) as usize];
    Bytes::from(format!("{prefix}{letter}{}", tagged(plan, number)).as_str())
}

/// Returns an exponentially distributed interval between actions, so that the actions form a Poisson process. Von
/// Neumann's method ("Various Techniques Used in Connection with Random Digits", 1951) needs only comparisons and so
/// avoids logarithms, whose rounding may vary between machines. The method works because a descending run of draws that
/// starts at x (as a fraction of the range) has an odd length with probability e^-x.
fn exponential(draws: &mut Stream, mean: Duration) -> Duration {
    for whole in 0.. {
        let first = draws.next();
        let (mut last, mut length) = (first, 1);
        loop {
            let next = draws.next();
            if next >= last {
                break;
            }
            (last, length) = (next, length + 1);
        }
        if length % 2 == 1 {
            let part = (u128::from(mean.0) * u128::from(first)) >> 64;
            return Duration(mean.saturating_mul(whole).0.saturating_add(part as u64));
        }
    }
    unreachable!("the loop exits only by returning")
}
