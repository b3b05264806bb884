//! [`Handle`]: gives multi-step commands access to the node.

use std::collections::BTreeSet;
use std::format;
use std::string::String;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::vec::Vec;

use tokio::sync::Semaphore;
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::spawn_blocking;

use crate::base::bytes::Bytes;
use crate::base::id::NodeId;
use crate::base::time;
use crate::causal::types::edit::Edit;
use crate::causal::types::part::Holds;
use crate::causal::types::view::Leaf;
use crate::node::listing::Listed;
use crate::node::request::{Command, Options, Outcome, Rejection, Request, Sources};
use crate::quorum::need::Knob;
use crate::quorum::tally::Level;
use crate::real::host::inbox::{Answer, Asked, Event, Inbox, Origin, Replies, Ticket};
use crate::real::redis::budget::{Charge, EVICTED, SMALL};
use crate::real::redis::held::Held;
use crate::real::redis::server::Server;
use crate::real::redis::traffic::Later;
use crate::real::redis::turns::{Lane, Mode, Turn, Turns};
use crate::real::redis::users::User;
use crate::real::redis::{options, reply};
use crate::repair::refetch::Place;
use crate::ring::token::slot_of;

/// The maximum number of attempts per write. A write is retried if its context covers data that the coordinator does
/// not have.
const ATTEMPTS: usize = 3;
/// The maximum number of requests that a multi-step command may have in flight.
pub const TOGETHER: usize = 64;
/// The maximum total size of the values that a command or a transaction may read, in bytes. Without this limit, a short
/// command that names the same key many times could exhaust memory.
const READ_MAX: usize = 128 << 20;
/// The size of a read outcome in memory, in bytes, excluding its values.
const OUTCOME: usize = 256;
/// The total running time after which a command or a transaction starts no more scripts. It holds locks meanwhile.
const SCRIPTS_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a page of a listing waits for its turn.
const LISTING_WAIT_MAX: Duration = Duration::from_secs(5);

/// Limits the scripts that a process runs at once, because each needs a thread and megabytes of memory.
static SCRIPTS: Semaphore = Semaphore::const_new(8);
/// Stays below a node's limit on concurrent listings, so that further ones wait instead of failing.
static LISTINGS: Semaphore = Semaphore::const_new(32);

/// Shorter waits for a turn are normal on a busy key.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// A connection's handle to the node. Each request uses the command's options, falling back to the connection's.
#[derive(Clone, Debug)]
pub struct Handle {
    pub server: Server,
    pub user: Arc<User>,
    /// The connection's options.
    defaults: Options,
    /// The command's options.
    options: Options,
    /// The total size of the values that the command has read so far, in bytes.
    read: Arc<AtomicUsize>,
    /// Whether any of the command's writes may have been applied.
    written: Arc<AtomicBool>,
    /// The total running time of the command's scripts, in microseconds.
    scripted: Arc<AtomicU64>,
    /// Whether the command has exclusive turns for the keys that it writes. If not, each write takes a shared turn.
    has_turns: bool,
    /// The memory that the command holds.
    pub charge: Arc<Charge>,
    /// Tells the connection that a step has long been waiting for its turn.
    stuck: Later,
}

impl Handle {
    pub fn new(server: Server, user: Arc<User>, defaults: Options, charge: Charge, stuck: Later) -> Handle {
        let (options, read, written, scripted) = Default::default();
        Handle {
            server,
            user,
            defaults,
            options,
            read,
            written,
            scripted,
            has_turns: false,
            charge: charge.into(),
            stuck,
        }
    }

    /// Returns a handle for a command that has `lanes` to itself, and the future that takes these turns. The command
    /// must hold them while it runs. A step of a command that already has its turns takes no further ones.
    pub fn in_lanes(mut self, mut lanes: BTreeSet<Lane>) -> (Handle, impl Future<Output = Vec<Turn>>) {
        if self.has_turns {
            lanes.clear();
        }
        self.has_turns |= !lanes.is_empty();
        let turns = self.server.turns.clone();
        (self, async move { turns.take(lanes, Mode::Exclusive).await })
    }

    /// Waits for the `turns` of a step. A long wait counts as a standstill, although the command has begun.
    pub async fn wait_for<T>(&self, turns: impl Future<Output = T>) -> T {
        let report = async {
            tokio::time::sleep(STUCK_AFTER).await;
            let _stuck = self.stuck.begin();
            core::future::pending().await
        };
        tokio::select! {
            biased;
            turns = turns => turns,
            never = report => never,
        }
    }

    /// Reads a strong key after every `timeout`, and returns the first error. When the key has no quorum, each command
    /// that waits for its turn would otherwise wait for all those before it to time out.
    pub async fn until_unavailable(&self, key: Option<Bytes>, timeout: Option<time::Duration>) -> String {
        let Some(key) = key else { return core::future::pending().await };
        let pause = timeout.or(self.defaults.timeout).unwrap_or(self.server.node.consistency.timeout);
        loop {
            tokio::time::sleep(Duration::from_nanos(pause.as_nanos())).await;
            let probe = self.for_step().with(Options { timeout, ..Options::default() });
            // Few commands get this far, so the others should not carry the state of a read.
            if let Err(error) = std::boxed::Box::pin(probe.read(&key)).await {
                return error;
            }
        }
    }

    /// Returns the timeout of each of the command's requests.
    pub fn timeout(&self) -> Duration {
        let timeout = self.options.timeout.or(self.defaults.timeout);
        Duration::from_nanos(timeout.unwrap_or(self.server.node.consistency.timeout).as_nanos())
    }

    /// Returns a handle whose requests time out after at most `millis`.
    pub fn within(&self, millis: u64) -> Handle {
        let timeout = time::Duration::from_millis(millis.min(self.timeout().as_millis() as u64));
        Handle { options: Options { timeout: Some(timeout), ..self.options.clone() }, ..self.clone() }
    }

    /// Returns a handle for a step that drops what it has read. The memory is charged only while that handle exists,
    /// and the step has a read limit of its own.
    pub fn for_step(&self) -> Handle {
        Handle { charge: self.charge.account.charge().into(), read: Arc::default(), ..self.clone() }
    }

    /// Charges for keys that a listing keeps. Fails if the connection has been evicted.
    pub fn keep<'a>(&self, keys: impl IntoIterator<Item = &'a Bytes>) -> Result<(), String> {
        self.charge.add(keys.into_iter().map(|key| size_of::<(Bytes, Holds)>() + key.len()).sum());
        if self.charge.account.is_evicted() { Err(EVICTED.into()) } else { Ok(()) }
    }

    /// Returns a handle for a command with the given `options`.
    pub fn with(&self, options: Options) -> Handle {
        Handle { options, written: Arc::default(), ..self.clone() }
    }

    /// Returns the reply to a command that failed with `error`. Most errors promise that nothing was applied, which is
    /// no longer true once an earlier step has written.
    pub fn failure(&self, error: String) -> String {
        match self.written.load(Ordering::Relaxed) && !error.starts_with("UNKNOWN ") {
            true => format!("UNKNOWN the command may have been applied in part; for the rest: {error}"),
            false => error,
        }
    }

    /// Runs a script on a separate thread, so that the node can keep serving other clients.
    pub async fn run_script<T: Send + 'static>(
        &self,
        script: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        if Duration::from_micros(self.scripted.load(Ordering::Relaxed)) >= SCRIPTS_TIME_MAX {
            return Err(format!(
                "ERR the scripts of one request may run for {SCRIPTS_TIME_MAX:?} in total: split it up"
            ));
        }
        let permit = tokio::time::timeout(SCRIPTS_TIME_MAX, SCRIPTS.acquire()).await;
        let permit = permit.map_err(|_| "OVERLOADED too many slow scripts are running: try again later")?;
        let scripted = self.scripted.clone();
        let run = move || {
            let (_permit, began) = (permit, Instant::now());
            let result = script();
            scripted.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
            result
        };
        spawn_blocking(run).await.map_err(|_| "ERR the script crashed")?
    }

    /// Returns the ID of each member in the process, along with a handle that routes all requests to that member.
    pub fn members(&self) -> Vec<(NodeId, Handle)> {
        let only = |member: &(NodeId, Inbox)| {
            let server = Server { members: [member.clone()].into(), ..self.server.clone() };
            (member.0, Handle { server, ..self.clone() })
        };
        self.server.members.iter().map(only).collect()
    }

    /// Returns the options that a request inherits from the connection. `own` contains the request's own options.
    pub fn inherited(&self, own: &Options) -> Options {
        self.defaults.except(&own.or(&self.options))
    }

    /// Sends requests to the node and returns their outcomes in the same order. Fails if the command exceeds the read
    /// limit.
    pub async fn ask(&self, requests: Vec<Request>) -> Result<Vec<Outcome>, String> {
        self.user.admit(requests.iter().map(|request| &request.key))?;
        let mut outcomes = Vec::with_capacity(requests.len());
        let (inherited, strong) = (self.options.or(&self.defaults), self.server.inbox.strong());
        let mut requests = requests.into_iter().peekable();
        let mut held = 0;
        while requests.peek().is_some() {
            // An eviction stops only long reads, so that it does not leave a command like `RENAME` half done.
            if held > SMALL && self.charge.account.is_evicted() {
                return Err(EVICTED.into());
            }
            let some = requests.by_ref().take(self.server.depth(TOGETHER)).map(|mut request| {
                options::inherit(&mut request, &inherited, &strong);
                request
            });
            let some = self.ask_together(some.collect()).await;
            let has_written = some
                .iter()
                .any(|outcome| matches!(outcome, Outcome::Written { .. } | Outcome::Unknown { .. }));
            self.written.fetch_or(has_written, Ordering::Relaxed);
            self.server.traffic.steps.add(some.iter().any(|it| matches!(it, Outcome::Written { .. })).into());
            let bytes: usize = some.iter().map(read_bytes).sum();
            // A write that has been applied must not fail.
            if bytes > 0 && self.read.fetch_add(bytes, Ordering::Relaxed) + bytes > READ_MAX {
                return Err(format!(
                    "ERR the command would read more than {READ_MAX} bytes: request fewer keys"
                ));
            }
            held += bytes;
            self.charge.add(bytes);
            outcomes.extend(some);
        }
        Ok(outcomes)
    }

    async fn ask_together(&self, requests: Vec<Request>) -> Vec<Outcome> {
        let lanes = match self.has_turns {
            true => BTreeSet::new(),
            false => Turns::shared_lanes(&requests).collect(),
        };
        let _turns = self.server.turns.share(lanes).await;
        let writes: Vec<bool> = requests.iter().map(|request| request.command.is_write()).collect();
        let asked = (0..).zip(requests).map(|(seq, request)| Asked {
            origin: Origin { seq, part: 0 },
            request,
            wants_context: true,
        });
        let answers = self.collect(writes.len(), |replies| self.server.ask(asked.collect(), &replies)).await;
        let outcomes = answers.into_iter().zip(writes).map(|(answer, is_write)| match answer {
            Some(Answer::Outcome(outcome)) => outcome,
            // The node has stopped, but it may already have started the write.
            _ if is_write => Outcome::Unknown { acks: 0, needed: 1, unmet: Knob::W, write: None },
            _ => Outcome::Rejected(Rejection::Stopping),
        });
        outcomes.collect()
    }

    /// Calls `post` to send `count` requests to the node, and returns the answers by sequence number. An answer is
    /// `None` if the node stopped before responding.
    async fn collect(&self, count: usize, post: impl FnOnce(Replies)) -> Vec<Option<Answer>> {
        let _begun = Begun::new(&self.server.inbox, count);
        let mut answers: Vec<Option<Answer>> = core::iter::repeat_with(|| None).take(count).collect();
        let (replies, mut received) = unbounded_channel();
        // This function keeps no sender, so the channel closes once the node has dropped all of its senders.
        post(replies);
        while let Some(some) = received.recv().await {
            for (origin, answer) in some {
                answers[origin.seq as usize] = Some(answer);
            }
        }
        answers
    }

    async fn inquire(&self, event: impl FnOnce(Ticket) -> Event) -> Option<Answer> {
        let post = |replies| self.server.offer(event(Ticket { origin: Origin::default(), replies }));
        self.collect(1, post).await.pop().flatten()
    }

    /// Sends the node a query (neither a read nor a write) and returns the answer.
    pub async fn question(&self, event: impl FnOnce(Ticket) -> Event) -> Result<Answer, String> {
        match self.inquire(event).await {
            Some(Answer::Outcome(failure)) => Err(reply::error(&failure)),
            Some(Answer::Refused(error)) => Err(error),
            Some(answer) => Ok(answer),
            None => Err(reply::error(&Outcome::Rejected(Rejection::Stopping))),
        }
    }

    /// Returns a page of up to `max` keys, starting at `from`. Omits keys that the user is not allowed to access.
    pub async fn list(&self, from: Place, max: u16) -> Result<Listed, String> {
        let turn = tokio::time::timeout(LISTING_WAIT_MAX, LISTINGS.acquire()).await;
        let turn = turn.map_err(|_| reply::error(&Outcome::Rejected(Rejection::Overloaded)))?;
        let answer = self.inquire(|ticket| Event::List { from, max, ticket }).await;
        drop(turn);
        match answer.and_then(Answer::outcome) {
            Some(Outcome::Listed(mut listed)) => {
                listed.keys.retain(|(key, _)| self.user.may_use(key));
                listed.disputed.retain(|key| self.user.may_use(key));
                self.settle(&mut listed).await?;
                Ok(*listed)
            }
            Some(failure) => Err(reply::error(&failure)),
            None => Err(reply::error(&Outcome::Rejected(Rejection::Stopping))),
        }
    }

    /// Reads the keys about which the replicas disagree, and corrects the page. The guess stands for a key of
    /// mixed types, for values that exceed the read limit, and if the read has missed a majority or a keeper of hints.
    async fn settle(&self, listed: &mut Listed) -> Result<(), String> {
        let disputed = core::mem::take(&mut listed.disputed);
        if disputed.is_empty() {
            return Ok(());
        }
        // Only a sloppy read sees hints. It sets no PR, which would fail if the replicas have no room for repairs.
        let options = Options { r: Some(Level::Quorum), sloppy: Some(true), ..Options::default() };
        let inbox = &self.server.inbox;
        let knows_less = |key: &Bytes, Sources { replicas, unheard }| {
            (replicas <= inbox.copies() / 2 || unheard > 0) && !inbox.strong().cover(key)
        };
        for keys in disputed.chunks(TOGETHER) {
            let node = self.with(options.clone()).for_step();
            let get = |key: &Bytes| node.request(key, Command::Get { context: None });
            for (key, outcome) in
                keys.iter().zip(node.ask(keys.iter().map(get).collect()).await.unwrap_or_default())
            {
                let holds = match outcome {
                    Outcome::Found { sources, .. } | Outcome::Typed { sources, .. }
                        if knows_less(key, sources) =>
                    {
                        continue;
                    }
                    Outcome::Found { values, is_deleted, .. } => {
                        (!is_deleted && !values.is_empty()).then_some(Holds::Plain)
                    }
                    Outcome::Typed { view, .. } => Some(view.holds()),
                    Outcome::Rejected(Rejection::Type { .. }) => continue,
                    // A majority may have no room to complete a proposal, and a listing is how an operator makes room.
                    Outcome::Rejected(Rejection::Timeout { .. }) if inbox.strong().cover(key) => continue,
                    failure => return Err(reply::error(&failure)),
                };
                listed.keys.retain(|(other, _)| other != key);
                listed.keys.extend(holds.map(|holds| (key.clone(), holds)));
            }
        }
        listed.keys.sort_by_cached_key(|(key, _)| (slot_of(key), key.clone()));
        Ok(())
    }

    /// Reads a key.
    pub async fn read(&self, key: &Bytes) -> Result<Held, String> {
        let mut held = self.read_all(core::slice::from_ref(key)).await?;
        Ok(held.pop().expect("reading one key yields one result"))
    }

    /// Reads a key for a command that destroys data on the strength of the result. Unlike [`Handle::read`], it lets
    /// stand-ins answer for late replicas only after a first attempt has failed.
    pub async fn read_patiently(&self, key: &Bytes) -> Result<Held, String> {
        Ok(self.read_all_patiently(core::slice::from_ref(key)).await?.remove(0))
    }

    /// Like [`Handle::read_patiently`], but reads several keys concurrently.
    pub async fn read_all_patiently(&self, keys: &[Bytes]) -> Result<Vec<Held>, String> {
        let usual = self.options.or(&self.defaults).resolve(&self.server.node.consistency);
        let is_sloppy = |key: &Bytes| {
            usual.sloppy && usual.pr == Level::Count(0) && !self.server.inbox.strong().cover(key)
        };
        let get = |key: &Bytes| Request {
            options: Options { pr: is_sloppy(key).then_some(usual.r), ..Options::default() },
            ..self.request(key, Command::Get { context: None })
        };
        let mut outcomes = self.ask(keys.iter().map(get).collect()).await?;
        let is_late = |&at: &usize| {
            let outcome = &outcomes[at];
            matches!(outcome, Outcome::Rejected(Rejection::Unavailable { .. } | Rejection::Timeout { .. }))
                && is_sloppy(&keys[at])
        };
        let late: Vec<usize> = (0..keys.len()).filter(is_late).collect();
        let again = late.iter().map(|&at| self.request(&keys[at], Command::Get { context: None }));
        for (&at, outcome) in late.iter().zip(self.ask(again.collect()).await?) {
            outcomes[at] = outcome;
        }
        self.held(outcomes)
    }

    /// Reads several keys concurrently.
    pub async fn read_all(&self, keys: &[Bytes]) -> Result<Vec<Held>, String> {
        let get = |key: &Bytes| self.request(key, Command::Get { context: None });
        self.held(self.ask(keys.iter().map(get).collect()).await?)
    }

    fn held(&self, outcomes: Vec<Outcome>) -> Result<Vec<Held>, String> {
        outcomes
            .into_iter()
            .map(|outcome| Held::of(outcome).map_err(|failure| self.error(&failure)))
            .collect()
    }

    /// Executes `command`, a write to `key`, and returns the result.
    pub async fn write(&self, key: &Bytes, command: Command) -> Result<i64, String> {
        let changed = || self.error(&Outcome::Rejected(Rejection::Changed));
        self.write_if(key, command).await?.ok_or_else(changed)
    }

    /// Executes `command`, a write to `key`, and returns the result. Returns `None` if the write was refused because
    /// the key has changed since the write's context was issued.
    pub async fn write_if(&self, key: &Bytes, command: Command) -> Result<Option<i64>, String> {
        let request = self.request(key, command);
        let mut attempts = 1;
        loop {
            match self.ask(Vec::from([request.clone()])).await?.pop() {
                Some(Outcome::Written { result, .. }) => return Ok(Some(result)),
                Some(Outcome::Rejected(Rejection::Changed)) => return Ok(None),
                // Concurrent writes have turned the string into a counter or have filled the key.
                Some(Outcome::Rejected(Rejection::Type { .. } | Rejection::Large { .. }))
                    if matches!(request.command, Command::Put { context: Some(_), .. }) =>
                {
                    return Ok(None);
                }
                Some(Outcome::Rejected(Rejection::Unseen)) if attempts < ATTEMPTS => attempts += 1,
                Some(failure) => return Err(self.error(&failure)),
                None => unreachable!("every request must have an outcome"),
            }
        }
    }

    /// Applies edits to a key and returns the result. If there are no edits, nothing is written.
    pub async fn edit(&self, key: &Bytes, edits: Vec<Edit>) -> Result<i64, String> {
        if edits.is_empty() { Ok(0) } else { self.write(key, Command::Edit { edits }).await }
    }

    fn request(&self, key: &Bytes, command: Command) -> Request {
        Request { key: key.clone(), command, options: Options::default(), id: None }
    }

    fn error(&self, failure: &Outcome) -> String {
        reply::blame(reply::error(failure), failure, &self.inherited(&Options::default()))
    }
}

/// Returns the memory footprint of a read outcome, in bytes. Writes do not count towards the read limit, because
/// `FLUSHDB` may delete any number of keys.
pub fn read_bytes(outcome: &Outcome) -> usize {
    match outcome {
        Outcome::Found { values, .. } => {
            OUTCOME + values.iter().map(|found| found.value.len()).sum::<usize>()
        }
        Outcome::Typed { view, .. } => OUTCOME + view.bytes() + view.elements() * size_of::<(Bytes, Leaf)>(),
        _ => 0,
    }
}

/// A guard that counts requests as in flight until it is dropped.
struct Begun<'a> {
    inbox: &'a Inbox,
    requests: usize,
}

impl Begun<'_> {
    fn new(inbox: &Inbox, requests: usize) -> Begun<'_> {
        inbox.begun(requests);
        Begun { inbox, requests }
    }
}

impl Drop for Begun<'_> {
    fn drop(&mut self) {
        self.inbox.ended(self.requests);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::few::Few;

    #[test]
    fn only_reads_count_towards_the_byte_limit() {
        let found = Outcome::Found {
            values: Few::default(),
            is_deleted: false,
            context: Bytes::default(),
            sources: Default::default(),
        };
        assert_eq!(read_bytes(&found), OUTCOME);
        let (dot, context) = Default::default();
        let written = Outcome::Written { dot, acks: 2, hints: 0, durable: 2, rounds: 1, context, result: 1 };
        assert_eq!(read_bytes(&written), 0);
    }
}
