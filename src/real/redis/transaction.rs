//! [`Transaction`]: the commands between `MULTI` and `EXEC`.

use core::future::ready;
use std::borrow::ToOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::format;
use std::string::String;
use std::sync::{Arc, Mutex, PoisonError};
use std::vec::Vec;

use tokio::task::JoinSet;

use crate::base::bytes::Bytes;
use crate::node::request::{Outcome, Rejection};
use crate::real::redis::action::Action;
use crate::real::redis::budget::Charge;
use crate::real::redis::change::change;
use crate::real::redis::command::interpret;
use crate::real::redis::commands::{hashes, scripts, sets};
use crate::real::redis::handle::{Handle, TOGETHER};
use crate::real::redis::keys::{KEY_OVERHEAD, Touch};
use crate::real::redis::one_key::OneKey;
use crate::real::redis::pending::{REPLY_MAX, fitted};
use crate::real::redis::perform::{perform, touches};
use crate::real::redis::reply;
use crate::real::redis::resp::{self, Value};
use crate::real::redis::server::Transactions;
use crate::real::redis::task::Task;
use crate::real::redis::turns::Turns;
use crate::real::redis::waves::waves;
use crate::real::redis::word::{is, is_command, quoted};
use crate::ring::strong::StrongPrefixes;

/// The maximum number of commands in a transaction.
const COMMANDS_MAX: usize = 10_000;
/// The maximum total size of the requests in a transaction, and of the replies that are known in advance, in bytes.
const BYTES_MAX: usize = 16 << 20;
/// The maximum total size of a transaction's replies, in bytes. The rest of the limit is left for the errors that
/// replace the replies that do not fit.
const REPLIES_MAX: usize = REPLY_MAX - BYTES_MAX;
/// The maximum number of keys that a client can watch.
const WATCHED_MAX: usize = 1_000;

const ONE_CHANGE: &str = "UNSUPPORTED nothing was run: a transaction on a strong key is a single change, so its \
                          commands cannot have their own options: use KV.DEFAULTS instead of KV.WITH";

/// The registers that a client is watching. A transaction fails if one of them has changed since `WATCH`.
#[derive(Clone, Debug, Default)]
pub struct Watches {
    keys: BTreeSet<Bytes>,
    /// The total length of the keys.
    held: usize,
    /// The context of each register at the time of `WATCH`.
    contexts: Arc<Mutex<BTreeMap<Bytes, Bytes>>>,
    /// Whether a `WATCH` was refused. A client that pipelines it may not notice, and must not commit unguarded.
    is_refused: bool,
}

impl Watches {
    /// Makes the next transaction fail.
    pub fn refuse(&mut self) {
        self.is_refused = true;
    }

    pub fn held(&self) -> usize {
        self.held
    }

    /// Starts watching the registers in `keys`. Returns the task that reads them.
    pub fn add(&mut self, keys: Vec<Bytes>) -> Task {
        if self.keys.len() + keys.iter().filter(|key| !self.keys.contains(*key)).count() > WATCHED_MAX {
            let error = format!("ERR a client can watch at most {WATCHED_MAX} keys: send UNWATCH first");
            self.refuse();
            return Task::new(None, Vec::new(), |_| ready(Err(error)));
        }
        self.keys.extend(keys.iter().cloned());
        self.held = self.keys.iter().map(|key| key.len()).sum();
        // A pipelined read must not overtake `WATCH`, or it could return a value older than the watched one.
        let (contexts, touches) = (self.contexts.clone(), keys.iter().map(Touch::write).collect());
        Task::new(None, touches, async move |node: Handle| {
            let held = node.read_all(&keys).await?;
            let mut contexts = contexts.lock().unwrap_or_else(PoisonError::into_inner);
            for (key, held) in keys.into_iter().zip(held) {
                // If a register is watched twice, the context from the first call is kept.
                contexts.entry(key).or_insert(held.context);
            }
            Ok(Value::Simple("OK"))
        })
    }
}

/// A command in a transaction.
#[derive(Debug)]
struct Queued {
    action: Action,
    /// The command's original arguments, kept only if the command accesses keys or reads the clock.
    words: Vec<Bytes>,
}

impl Queued {
    async fn run(self, handle: Handle, strong: &StrongPrefixes) -> Value {
        let words: Vec<&[u8]> = self.words.iter().map(|word| &**word).collect();
        // A relative expiry time counts from now, not from the time when the command was queued.
        let action = if words.is_empty() { self.action } else { interpret(&words, &handle.user, strong) };
        let lanes = match &action {
            Action::Task(task) => Turns::lanes(&task.touches),
            _ => BTreeSet::new(),
        };
        let (handle, turns) = handle.in_lanes(lanes);
        let _turns = handle.wait_for(turns).await;
        perform(action, &handle).await
    }
}

/// An open transaction.
#[derive(Debug, Default)]
pub struct Transaction {
    /// The prefixes of strong keys.
    strong: Arc<StrongPrefixes>,
    queue: Vec<Queued>,
    /// The total size of the requests and of the known replies, in bytes.
    bytes: usize,
    /// The memory that the queue uses beyond `bytes`: each command is kept both parsed and as words.
    overhead: usize,
    /// Whether any command was rejected. If so, `EXEC` runs no commands.
    is_wrong: bool,
    /// Whether any command may change the script cache.
    has_scripts: bool,
}

impl Transaction {
    pub fn new(strong: Arc<StrongPrefixes>) -> Transaction {
        Transaction { strong, ..Transaction::default() }
    }

    /// Queues a command and returns the reply: `QUEUED` or an error. `words` is the command as the client sent it, and
    /// `bytes` is the length of the request.
    pub fn add(&mut self, action: Action, words: &[&[u8]], bytes: usize) -> Value {
        self.bytes += bytes + if let Action::Reply(reply) = &action { resp::length(reply) } else { 0 };
        self.has_scripts |= is_command(words, "EVAL") || is_command(words, "SCRIPT");
        let error = match action {
            Action::Reply(Value::Error(error)) => error,
            // By the time the node rejected the write, a preceding `DEL` would already have been applied.
            _ if is_for_set_or_hash(words)
                && touches(&action).iter().any(|touch| touch.writes_strong(&self.strong)) =>
            {
                reply::error(&Outcome::Rejected(Rejection::Register))
            }
            _ if self.queue.len() == COMMANDS_MAX || self.bytes > BYTES_MAX => {
                format!("ERR a transaction can have at most {COMMANDS_MAX} commands and {BYTES_MAX} bytes")
            }
            Action::Reply(_) | Action::Ask { .. } | Action::Task(_) => {
                let keys = touches(&action).len();
                self.overhead += size_of::<Queued>() + bytes + keys * KEY_OVERHEAD;
                self.overhead += 2 * words.len() * size_of::<Bytes>();
                let is_parsed_again = keys > 0 || is_command(words, "TIME");
                let words = if is_parsed_again {
                    words.iter().map(|word| Bytes::new(word)).collect()
                } else {
                    Vec::new()
                };
                self.queue.push(Queued { action, words });
                return Value::Simple("QUEUED");
            }
            _ => "ERR Command not allowed inside a transaction".to_owned(),
        };
        // The queue is no longer needed, because none of its commands will run.
        self.is_wrong = true;
        (self.queue, self.overhead) = (Vec::new(), 0);
        Value::Error(error)
    }

    /// Returns the approximate memory that the queue uses, in bytes.
    pub fn held(&self) -> usize {
        if self.queue.is_empty() { 0 } else { self.bytes + self.overhead }
    }

    pub fn is_wrong(&self) -> bool {
        self.is_wrong
    }

    pub fn has_scripts(&self) -> bool {
        self.has_scripts
    }

    /// Returns the keys that the commands access. The watched registers are included, because they must be read before
    /// the transaction runs.
    pub fn touches(&self, watches: &Watches) -> Vec<Touch> {
        let watched = watches.keys.iter().map(Touch::write);
        self.queue.iter().flat_map(|queued| touches(&queued.action)).chain(watched).collect()
    }

    /// Runs the commands and returns all replies. If the commands all access the same register and can be combined,
    /// they are applied as a single atomic update. Otherwise, they run separately and may be interleaved with other
    /// clients' reads and writes.
    ///
    /// Unless the caller holds the turns for all keys, each command takes its own.
    pub async fn run(self, watches: Watches, handle: Handle) -> Result<Value, String> {
        let _running = handle.server.traffic.writers.begin();
        if watches.is_refused {
            return Err(format!(
                "EXECABORT nothing was run, because an earlier WATCH on this connection was refused: a client can \
                 watch up to {WATCHED_MAX} keys that begin with {}",
                self.strong
            ));
        }
        let watched = watches.contexts.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if watches.keys.iter().any(|key| !watched.contains_key(key)) {
            return Err("EXECABORT nothing was run, because a watched key could not be read".to_owned());
        }
        let all: Vec<Touch> = self.queue.iter().flat_map(|queued| touches(&queued.action)).collect();
        let key = register(&all, &self.strong).cloned();
        if all.is_empty() {
            let now = handle.read_all(&watched.keys().cloned().collect::<Vec<_>>()).await?;
            if !now.iter().map(|held| &held.context).eq(watched.values()) {
                return Ok(Value::NullArray);
            }
        } else if let Some(other) = watched.keys().find(|watched| Some(*watched) != key.as_ref()) {
            return Err(format!(
                "UNSUPPORTED nothing was run: a transaction that watches '{}' must not access any other key",
                quoted(other)
            ));
        }
        let charge = handle.charge.account.charge();
        if let Some(key) = key {
            if self.queue.iter().any(|queued| queued.words.first().is_some_and(|name| is(name, "KV.WITH"))) {
                return Err(ONE_CHANGE.to_owned());
            }
            let commands: Vec<Step> = self.queue.iter().map(Step::of).collect();
            let work = |copy| apply(&commands, copy, &handle, &charge);
            match change(&handle, &key, watched.get(&key), work).await {
                // The commands cannot be combined into a single update. A client that did not use `WATCH` might not
                // need isolation, so each command runs separately.
                Err(error) if watched.is_empty() && error.starts_with("UNSUPPORTED ") => {}
                result => return Ok(result?.map_or(Value::NullArray, Value::Array)),
            }
        }
        let (mut replies, mut room) = (std::vec![Value::Null; self.queue.len()], REPLIES_MAX);
        let mut record = |(place, reply): (usize, Value)| {
            replies[place] = kept(reply, &mut room, &charge);
            handle.server.traffic.steps.add(1);
        };
        if handle.server.settings.transactions == Transactions::Pipelined && !self.has_scripts {
            self.run_in_waves(&handle, record).await?;
        } else {
            for (place, queued) in self.queue.into_iter().enumerate() {
                record((place, queued.run(handle.for_step(), &self.strong).await));
            }
        }
        Ok(Value::Array(replies))
    }

    /// Runs the commands of each [wave](waves) concurrently. Passes each command's place and reply to `record`.
    async fn run_in_waves(
        self,
        handle: &Handle,
        mut record: impl FnMut((usize, Value)),
    ) -> Result<(), String> {
        let waves = waves(self.queue.iter().map(|queued| touches(&queued.action)), &self.strong);
        let mut commands: Vec<_> = self.queue.into_iter().enumerate().collect();
        commands.sort_by_key(|(place, _)| waves[*place]);
        let (mut commands, mut running, mut wave) = (commands.into_iter().peekable(), JoinSet::new(), 0);
        loop {
            let depth = handle.server.depth(TOGETHER);
            while let Some((place, queued)) = commands
                .next_if(|(place, _)| running.is_empty() || waves[*place] == wave && running.len() < depth)
            {
                wave = waves[place];
                let (step, strong) = (handle.for_step(), self.strong.clone());
                running.spawn(async move { (place, queued.run(step, &strong).await) });
            }
            let Some(ended) = running.join_next().await else { return Ok(()) };
            record(ended.map_err(|_| "UNKNOWN the transaction was interrupted")?);
        }
    }
}

/// Returns whether `words` is a set or hash command, possibly inside `KV.WITH`.
fn is_for_set_or_hash(words: &[&[u8]]) -> bool {
    let mut names =
        sets::TABLE.iter().chain(hashes::TABLE).map(|spec| spec.name).chain(["KV.HSADD", "KV.HSREM"]);
    names.any(|name| is_command(words, name))
}

/// Returns what a transaction keeps of a reply, and charges for it. The transaction of an evicted connection continues,
/// but its replies are never sent.
fn kept(reply: Value, room: &mut usize, charge: &Charge) -> Value {
    if charge.account.is_evicted() {
        return Value::Null;
    }
    let reply = fitted(reply, room);
    charge.set(REPLIES_MAX - *room);
    reply
}

/// The number of commands in a register update after which the node gets a turn. Each may copy the whole value.
const COMMANDS_PER_TURN: usize = 64;

/// A command within a register update.
enum Step {
    /// A command such as `PING`, whose reply is already known.
    Reply(Value),
    Call(Vec<Bytes>),
}

impl Step {
    fn of(queued: &Queued) -> Step {
        match &queued.action {
            Action::Reply(value) if queued.words.is_empty() => Step::Reply(value.clone()),
            _ => Step::Call(queued.words.clone()),
        }
    }
}

/// Executes commands on a copy of a register and returns all replies. Fails if any command is not allowed in a register
/// update.
async fn apply(
    commands: &[Step],
    mut copy: OneKey,
    node: &Handle,
    charge: &Charge,
) -> Result<(Vec<Value>, OneKey), String> {
    let (mut replies, mut room) = (Vec::with_capacity(commands.len()), REPLIES_MAX);
    for (done, command) in (1..).zip(commands) {
        if done % COMMANDS_PER_TURN == 0 {
            tokio::task::yield_now().await;
        }
        let words = match command {
            Step::Reply(value) => {
                replies.push(value.clone());
                continue;
            }
            Step::Call(words) if words.is_empty() => {
                return Err("UNSUPPORTED a keyless command cannot be part of an update".to_owned());
            }
            Step::Call(words) if is(&words[0], "EVAL") || is(&words[0], "EVALSHA") => {
                let (reply, changed) = scripts::apply(node, words, copy).await?;
                copy = changed;
                replies.push(kept(reply, &mut room, charge));
                continue;
            }
            Step::Call(words) => words.iter().map(|word| &**word).collect::<Vec<&[u8]>>(),
        };
        replies.push(match copy.call(&words) {
            Err(error) if error.starts_with("UNSUPPORTED ") => return Err(error),
            reply => kept(reply.unwrap_or_else(Value::Error), &mut room, charge),
        });
    }
    Ok((replies, copy))
}

/// Returns the key if `touches` refers to exactly one key and that key is a register.
fn register<'a>(touches: &'a [Touch], strong: &StrongPrefixes) -> Option<&'a Bytes> {
    let key = touches.first()?.key().filter(|key| strong.cover(key))?;
    touches.iter().all(|touch| touch.key() == Some(key)).then_some(key)
}
