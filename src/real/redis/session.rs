//! [`Session`]: the state of one client connection, excluding its socket. A session converts client input into requests
//! and converts the node's responses into replies.
//!
//! Replies are sent in command order, although the node may respond in any order. Commands on a connection run
//! concurrently, but two commands on the same key run in order if either is a write. Thus, as in Redis, a `GET k`
//! pipelined after a `SET k` returns the new value, and pipelined writes to the same key are serialised. A command
//! that has to wait is [deferred](Deferred), so that commands on other keys can overtake it.
//!
//! Requests that can start together are sent to the node as one [`Batch`](crate::real::host::inbox::Batch).
//!
//! The number of commands that run concurrently depends on the total load across all connections
//! ([`depth`](crate::real::host::inbox::Inbox::depth)). A deep pipeline advances as its own responses arrive, so its
//! commands are never rejected just because other connections are busy.

use std::borrow::ToOwned;
use std::collections::BTreeSet;
use std::format;
use std::string::String;
use std::sync::Arc;
use std::time::Duration;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::node::request::Options;
use crate::real::host::inbox::{Answer, Answers, Asked, Origin, Replies, Ticket};
use crate::real::redis::action::{Acl, Action, Requests, Step};
use crate::real::redis::budget::{Account, Charge};
use crate::real::redis::clients::{About, Ends};
use crate::real::redis::command::interpret;
use crate::real::redis::commands::connection::ONE_DATABASE;
use crate::real::redis::commands::owned;
use crate::real::redis::commands::refused::has_subcommands;
use crate::real::redis::deferred::{Deferred, DeferredCommand};
use crate::real::redis::form::Form;
use crate::real::redis::handle::Handle;
use crate::real::redis::keys::{Claim, Claims, KEY_OVERHEAD, Keys, Touch};
use crate::real::redis::pending::{Pending, Waiting};
use crate::real::redis::perform::{perform, touches};
use crate::real::redis::resp::{self, Dialect, Parsed, ProtocolError, Value};
use crate::real::redis::server::{Server, Transactions};
use crate::real::redis::shape::Shape;
use crate::real::redis::task::Task;
use crate::real::redis::traffic::Running;
use crate::real::redis::transaction::{Transaction, Watches};
use crate::real::redis::turns::{Lane, Turns};
use crate::real::redis::users::{Login, Right, User};
use crate::real::redis::word::is_command;
use crate::real::redis::{info, options};
use crate::ring::strong::StrongPrefixes;

/// The per-connection limit on both in-flight commands and in-flight requests. At this limit, the session stops reading
/// commands. (A `DEL` of a hundred keys may start below the limit and then exceed it.)
const OPEN_MAX: usize = 128;
/// The number of keys that a connection's concurrent tasks may access together. A task keeps what it has read in memory
/// until it ends. A larger task runs alone.
const TOUCHED_MAX: usize = 512;
/// The number of input bytes after which the session sends its batch of requests. The inbox accepts or rejects a batch
/// as a whole, so a batch must be small relative to the inbox's capacity.
const BATCH_BYTES: usize = 64 << 10;
/// The maximum size of the output buffer for a slow client, in bytes. At this limit, the session stops reading the
/// client's commands.
const OUTPUT_MAX: usize = 1 << 20;
/// The maximum request length and output buffer size for an unauthenticated client, in bytes.
pub const STRANGER_MAX: usize = 16 << 10;
/// The number of bytes that a client may send without authenticating.
const UNAUTHENTICATED_MAX: usize = 4 * STRANGER_MAX;
/// The maximum delay imposed on a client, regardless of how many writes it sends in one batch.
const REST_MAX: Duration = Duration::from_millis(250);
/// The maximum number of [`Turns`] lanes that a transaction holds from start to end. A transaction with more would keep
/// many other commands waiting.
const LANES_HELD_MAX: usize = 16;
/// How long a command continues to wait for its turn after its client has gone.
const ORPHAN_WAIT: Duration = Duration::from_secs(1);

/// The state of a connection.
#[derive(Debug)]
pub struct Session {
    server: Server,
    /// The connection's ID.
    number: u64,
    /// The memory that the connection holds, excluding that of its tasks.
    charge: Charge,
    /// The size of the command or transaction that is being started, in bytes.
    starting: usize,
    /// The reserved place of the command that is being started, if it was deferred.
    reserved: Option<u64>,
    user: Arc<User>,
    /// Whether the client has ever logged in. `RESET` does not clear this.
    has_logged_in: bool,
    /// The number of bytes consumed without a user since the last login.
    unauthenticated: usize,
    replies: Replies,
    dialect: Dialect,
    /// The options set with `KV.DEFAULTS`.
    defaults: Options,
    pending: Pending,
    deferred: Deferred,
    keys: Keys,
    /// The number of requests in flight to the node.
    open: usize,
    /// The number of keys accessed by the tasks that have started since the session last had no request in flight.
    touched: usize,
    /// The input consumed since the session last had no request in flight, in bytes.
    consumed: usize,
    /// The requests that the current call to [`Session::feed`] has started but not yet sent.
    batch: Vec<Asked>,
    /// The number of requests in the previous batch. The next batch is likely to be the same size.
    batched: usize,
    /// A lower bound on the length of the next command, in bytes.
    needed: usize,
    /// Whether the next command must wait for all in-flight requests to complete.
    waits_for_all: bool,
    /// The multi-step commands that are no longer waiting for their turn.
    working: Running,
    /// The steps of these tasks that have long been waiting for a busy key.
    stuck: Running,
    /// The number of writes started since the last call to [`Session::rest`].
    writes: u32,
    /// The name of the last command, for `CLIENT LIST`.
    called: Vec<u8>,
    /// The current transaction, if any. `MULTI` opens it, and `EXEC` or `DISCARD` closes it.
    transaction: Option<Transaction>,
    watches: Watches,
    /// Whether the client has selected a database other than 0. Some clients ignore the error, and would then write to
    /// or flush the wrong database.
    is_astray: bool,
    /// Whether the session has stopped reading. If so, the connection closes after the last reply.
    closing: bool,
}

impl Session {
    /// Creates the session for a new connection. The node sends its responses through `replies`.
    pub fn new(server: Server, ends: Ends, replies: Replies) -> Session {
        let number = server.roll.enter(ends);
        Session {
            number,
            charge: server.budget.open(number).charge(),
            starting: 0,
            reserved: None,
            user: server.users.newcomer(),
            has_logged_in: false,
            unauthenticated: 0,
            server,
            replies,
            dialect: Dialect::default(),
            defaults: Options::default(),
            pending: Pending::default(),
            deferred: Deferred::default(),
            keys: Keys::default(),
            open: 0,
            touched: 0,
            consumed: 0,
            batch: Vec::new(),
            batched: 0,
            needed: 1,
            waits_for_all: false,
            working: Running::default(),
            stuck: Running::default(),
            writes: 0,
            called: Vec::new(),
            transaction: None,
            watches: Watches::default(),
            is_astray: false,
            closing: false,
        }
    }

    /// Starts as many commands from the front of `input` as possible and returns the number of bytes consumed. The
    /// caller retries with the remaining input when more data arrives, the node responds, or replies are sent.
    pub fn feed(&mut self, input: &[u8], output_waiting: usize) -> usize {
        self.start_deferred();
        let (mut used, mut commands) = (0, 0);
        let (mut sent, mut depth) = (0, self.server.depth(OPEN_MAX));
        let mut strong = None;
        let output_max = if self.is_known() { OUTPUT_MAX } else { STRANGER_MAX };
        while !self.closing && self.pending.len() < OPEN_MAX && output_waiting < output_max {
            if used - sent >= BATCH_BYTES {
                self.send_batch();
                (sent, depth) = (used, self.server.depth(OPEN_MAX));
            }
            if self.open >= depth || self.pending.is_heavy() || self.waits_for_all && self.open > 0 {
                break;
            }
            if self.open == 0 {
                self.consumed = 0;
            } else if self.consumed >= self.window() {
                break;
            }
            self.waits_for_all = false;
            let rest = &input[used..];
            if rest.len() < self.needed {
                break;
            }
            let mut text = Vec::new();
            match resp::parse(rest, &mut text) {
                Ok(Parsed::Incomplete { needed }) if needed > STRANGER_MAX && !self.is_known() => {
                    self.done(Value::error("ERR Protocol error: unauthenticated bulk length"));
                    self.closing = true;
                }
                Ok(Parsed::Incomplete { needed }) => {
                    assert!(needed > rest.len(), "an incomplete request should need more input");
                    self.needed = needed;
                }
                Ok(Parsed::Request { args, used: bytes }) => {
                    if !args.is_empty() {
                        self.call(&args);
                        self.starting = bytes + args.len() * size_of::<Bytes>();
                        let strong = strong.get_or_insert_with(|| self.server.inbox.strong());
                        if !self.accept(&args, bytes, strong) {
                            // Parsing a long command again after each reply would take quadratic time.
                            self.waits_for_all |= args.len() > OPEN_MAX;
                            break;
                        }
                        commands += 1;
                    }
                    used += bytes;
                    self.unauthenticated = if self.is_known() { 0 } else { self.unauthenticated + bytes };
                    self.closing |= self.unauthenticated > UNAUTHENTICATED_MAX;
                    self.consumed = self.consumed.saturating_add(bytes);
                    self.needed = 1;
                }
                Err(ProtocolError(why)) => {
                    self.done(Value::Error(format!("ERR Protocol error: {why}")));
                    self.closing = true;
                }
            }
        }
        if commands > 0 {
            self.send_batch();
            self.server.traffic.commands.add(commands);
            self.show();
        }
        used
    }

    /// Starts or defers a command. Returns false if the command has to stay in the input.
    fn accept(&mut self, words: &[&[u8]], bytes: usize, strong: &StrongPrefixes) -> bool {
        let action = self.in_database(interpret(words, &self.user, strong));
        let claims = match &action {
            _ if self.transaction.is_some() => Claims::new(),
            Action::Ask { requests, .. } => self.claims(requests),
            Action::Task(task) => self.keys.claims(&task.touches, task.reads_late()),
            _ => Claims::new(),
        };
        if !self.keys.conflict(&claims) && !self.deferred.conflict(&claims) {
            // A command such as `AUTH` or `KV.DEFAULTS` would change the meaning of the deferred commands.
            let may_overtake = !claims.is_empty() || matches!(action, Action::Reply(_));
            return (may_overtake || self.deferred.is_empty()) && self.begin(action, words, bytes, strong);
        }
        if !self.deferred.admits(words, &claims, self.starting) {
            return false;
        }
        let (seq, words) = (self.pending.reserve(self.dialect), owned(words));
        self.deferred.push(DeferredCommand { seq, claims, words, bytes: self.starting });
        true
    }

    /// Starts the deferred commands whose keys have become free.
    fn start_deferred(&mut self) {
        if self.deferred.is_empty() {
            return;
        }
        let (depth, strong) = (self.server.depth(OPEN_MAX), self.server.inbox.strong());
        let (mut deferred, mut unsent) = (core::mem::take(&mut self.deferred), 0);
        deferred.start_ready(|command| {
            // The first command must start in any case, because no other reply can be written before its own.
            let is_heavy = self.pending.is_heavy() && !self.pending.is_first(command.seq);
            if is_heavy || self.open >= depth || self.keys.conflict(&command.claims) {
                return false;
            }
            if unsent >= BATCH_BYTES {
                self.send_batch();
                unsent = 0;
            }
            unsent += command.bytes;
            let words: Vec<&[u8]> = command.words.iter().map(|word| &**word).collect();
            (self.reserved, self.starting) = (Some(command.seq), command.bytes);
            let has_begun =
                self.begin(interpret(&words, &self.user, &strong), &words, command.bytes, &strong);
            self.server.traffic.steps.add(has_begun.into());
            has_begun
        });
        (self.deferred, self.reserved) = (deferred, None);
        self.send_batch();
    }

    fn claims(&self, requests: &Requests) -> Claims {
        let mut claims = Claims::new();
        for request in requests.iter() {
            claims.push(self.keys.claim(Some(&request.key), request.command.is_write()));
        }
        claims
    }

    fn send_batch(&mut self) {
        if !self.batch.is_empty() {
            self.batched = self.batch.len();
            self.server.inbox.begun(self.batched);
            self.server.ask(core::mem::take(&mut self.batch), &self.replies);
        }
    }

    /// Records a command's name and subcommand, if any.
    fn call(&mut self, args: &[&[u8]]) {
        fn start(word: &[u8]) -> &[u8] {
            word.get(..32).unwrap_or(word)
        }
        self.called.clear();
        self.called.extend_from_slice(start(args[0]));
        if let [name, verb, ..] = args
            && has_subcommands(name)
        {
            self.called.push(b'|');
            self.called.extend_from_slice(start(verb));
        }
    }

    /// Updates this connection's entry in `CLIENT LIST`.
    fn show(&self) {
        self.server.roll.note(self.number, &self.called, &self.user, self.dialect);
    }

    /// See [`Budget::window`](crate::real::redis::budget::Budget::window).
    pub fn window(&self) -> usize {
        self.server.budget.window()
    }

    pub fn account(&self) -> &Arc<Account> {
        &self.charge.account
    }

    /// Charges the account for the session's memory and for `buffers` more bytes.
    pub fn charge(&self, buffers: usize) {
        let queued = self.transaction.as_ref().map_or(0, Transaction::held);
        self.charge.set(buffers + self.pending.held() + self.deferred.held() + queued + self.watches.held());
    }

    /// Stops reading. The connection closes once all pending commands have been answered.
    pub fn close(&mut self) {
        self.closing = true;
    }

    /// Returns how long to wait before reading more input from this client. The delay is zero as long as the node's
    /// disk keeps up. Otherwise, it is proportional to the number of writes started since the last call.
    pub fn rest(&mut self) -> Duration {
        let writes = core::mem::take(&mut self.writes);
        if writes == 0 { Duration::ZERO } else { self.server.rest().saturating_mul(writes).min(REST_MAX) }
    }

    /// Returns whether the session has stopped reading.
    pub fn is_closing(&self) -> bool {
        self.closing
    }

    /// Returns whether the client has authenticated or does not need to.
    pub fn is_known(&self) -> bool {
        self.user.right > Right::Greet
    }

    /// Returns whether the client is known, or was known before a `RESET`.
    pub fn has_been_known(&self) -> bool {
        self.has_logged_in || self.is_known()
    }

    /// Returns a lower bound on the length of the next command, in bytes.
    pub fn needed(&self) -> usize {
        self.needed
    }

    /// Returns whether no replies are pending. If so, any remaining input is an incomplete command.
    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Handles responses from the node.
    pub fn answer(&mut self, answers: Answers) {
        self.open -= answers.len();
        self.server.inbox.ended(answers.len());
        for (origin, answer) in answers {
            if let Some(claims) = self.pending.answer(origin, answer) {
                self.keys.end(&claims);
            }
        }
    }

    /// Appends replies to `out` in command order, up to the first reply that is not ready.
    pub fn write(&mut self, out: &mut Vec<u8>) {
        self.pending.write(out, OUTPUT_MAX);
    }

    /// Starts the command in `words`. `bytes` is the size of its request. Returns false if the command must wait for an
    /// earlier one.
    fn begin(&mut self, action: Action, words: &[&[u8]], bytes: usize, strong: &StrongPrefixes) -> bool {
        let action = if self.transaction.is_none() {
            action.within_limits(self.server.node.value_max)
        } else {
            action
        };
        match (action, &mut self.transaction) {
            (Action::Quit(value), _) => {
                self.done(value);
                self.closing = true;
            }
            (Action::Reset, _) => self.reset(),
            (Action::Transaction(step), _) => return self.transact(step),
            (Action::Reply(Value::Error(why)), Some(_)) if is_command(words, "EXEC") => self.abort(&why),
            (Action::Watch(_), Some(_)) => self.done(Value::error("ERR WATCH inside MULTI is not allowed")),
            (Action::Watch(Err(error)), None) => {
                self.watches.refuse();
                self.done(Value::Error(error));
            }
            (Action::Watch(Ok(keys)), None) => return self.watch(keys),
            (Action::Unwatch, Some(transaction)) => {
                let reply = transaction.add(Action::okay(), words, bytes);
                self.done(reply);
            }
            (Action::Unwatch, None) => {
                self.watches = Watches::default();
                self.done(Value::Simple("OK"));
            }
            (action, Some(transaction)) => {
                let reply = transaction.add(action, words, bytes);
                self.done(reply);
            }
            (Action::Reply(value), _) => self.reply_to(words, value),
            (Action::Hello { login, dialect, name }, _) => {
                let reply = self.greet(login, dialect, name).unwrap_or_else(Value::Error);
                self.done(reply);
            }
            (Action::Login(login), _) => {
                let reply = self.log_in(&login).map_or_else(Value::Error, |()| Value::Simple("OK"));
                self.done(reply);
            }
            (Action::Acl(question), _) => self.done(self.who(question)),
            (Action::Defaults(change), _) => {
                let reply = self.set_defaults(change).unwrap_or_else(Value::Error);
                self.done(reply);
            }
            (Action::Client(About::List(_)), _) if !self.user.prefixes.is_empty() => {
                self.done(Value::Error(self.user.refusal("CLIENT|LIST")));
            }
            (Action::Client(about), _) => {
                self.show();
                self.done(self.server.roll.answer(self.number, about));
            }
            (Action::Ask { requests, shape, full }, _)
                if requests.len() == 1 || requests.len() <= self.server.depth(OPEN_MAX) =>
            {
                return self.ask(requests, shape, full, strong);
            }
            // A command with more keys than the node has room for sends its requests in batches. Such commands can use
            // a lot of memory, so only one runs at a time. A waiting command is not reparsed.
            (Action::Ask { .. }, _) if self.open > 0 => {
                self.waits_for_all = true;
                return false;
            }
            (action @ Action::Ask { .. }, _) => return self.ask_in_background(action),
            (Action::Task(task), _) => return self.run(task),
            (Action::Select(_), _) => unreachable!("`SELECT` has been replaced by its reply"),
        }
        true
    }

    /// Gives a command the reply that its parser has decided on.
    fn reply_to(&mut self, words: &[&[u8]], value: Value) {
        // A `WATCH` can also be refused for its user's rights, its arity or its options.
        if self.is_known() && is_command(words, "WATCH") {
            self.watches.refuse();
        }
        self.done(value);
    }

    /// Executes `SELECT`, and refuses access to keys in a database that does not exist. Returns any other action as is.
    fn in_database(&mut self, action: Action) -> Action {
        if let Action::Select(number) = action {
            // Inside a transaction, `SELECT` changes nothing, because the client may still send `DISCARD`.
            self.is_astray = if self.transaction.is_some() { self.is_astray } else { number != 0 };
            return if number != 0 { Action::Reply(Value::error(ONE_DATABASE)) } else { Action::okay() };
        }
        if self.is_astray && !touches(&action).is_empty() {
            return Action::Reply(Value::Error(format!(
                "{ONE_DATABASE}, and configure the client for database 0"
            )));
        }
        action
    }

    /// Executes `WATCH`. Returns false if the command must wait for an earlier one.
    fn watch(&mut self, keys: Vec<Bytes>) -> bool {
        let mut watches = self.watches.clone();
        let has_begun = self.run_in(BTreeSet::new(), watches.add(keys));
        if has_begun {
            self.watches = watches;
        }
        has_begun
    }

    fn log_in(&mut self, login: &Login) -> Result<(), String> {
        self.user = self.server.users.find(login)?;
        self.has_logged_in = true;
        Ok(())
    }

    /// Executes `HELLO`. If the password is wrong, nothing changes. If the client name is invalid, the dialect stays
    /// the same.
    fn greet(
        &mut self,
        login: Option<Login>,
        dialect: Option<Dialect>,
        name: Option<Bytes>,
    ) -> Result<Value, String> {
        if let Some(login) = login {
            self.log_in(&login)?;
        }
        if !self.is_known() {
            return Err("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> \
                        AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol \
                        version at the same time"
                .to_owned());
        }
        let named = name.map(|name| self.server.roll.answer(self.number, About::SetName(name)));
        if let Some(Value::Error(error)) = named {
            return Err(error);
        }
        self.dialect = dialect.unwrap_or(self.dialect);
        Ok(info::introduction(self.dialect, self.number))
    }

    fn who(&self, question: Acl) -> Value {
        let (name, texts) = match question {
            Acl::WhoAmI => return Value::bulk(&self.user.name),
            Acl::List => ("ACL|LIST", self.server.users.lines()),
            Acl::Users => ("ACL|USERS", self.server.users.names()),
        };
        match self.user.right {
            Right::Admin => Value::Array(texts.iter().map(|text| Value::bulk(text)).collect()),
            _ => Value::Error(self.user.refusal(name)),
        }
    }

    /// Resets the connection to its initial state.
    fn reset(&mut self) {
        self.user = self.server.users.newcomer();
        (self.watches, self.is_astray) = Default::default();
        (self.dialect, self.defaults, self.transaction) = (Dialect::default(), Options::default(), None);
        self.server.roll.answer(self.number, About::SetName(Default::default()));
        self.done(Value::Simple("RESET"));
    }

    /// Starts or ends a transaction. Returns false if the transaction must wait for an earlier command.
    fn transact(&mut self, step: Step) -> bool {
        let is_refused = self.server.settings.transactions == Transactions::Refused;
        // Ending a transaction also unwatches all keys.
        let ends = step != Step::Multi && self.transaction.is_some();
        let reply = match (step, &self.transaction) {
            (Step::Multi, Some(_)) => Value::error("ERR MULTI calls can not be nested"),
            (Step::Exec, None) => Value::error("ERR EXEC without MULTI"),
            (Step::Discard, None) => Value::error("ERR DISCARD without MULTI"),
            // `EXEC` is rejected rather than `MULTI`, because a client may pipeline a whole transaction. If `MULTI`
            // were rejected, the subsequent commands would run immediately, yet the error from `EXEC` would suggest
            // that none had run.
            (Step::Exec, Some(_)) if is_refused => {
                self.transaction = None;
                Value::error(
                    "EXECABORT this node refuses transactions (redis.transactions), so nothing was run: \
                     send the commands without MULTI",
                )
            }
            (Step::Exec, Some(transaction)) if transaction.is_wrong() => {
                self.transaction = None;
                Value::error("EXECABORT Transaction discarded because of previous errors.")
            }
            (Step::Exec, Some(_)) if self.server.budget.has_many_orphans() => {
                self.transaction = None;
                Value::error(
                    "OVERLOADED this node is still running the transactions of clients that have disconnected, so \
                     nothing was run: try again later",
                )
            }
            (Step::Exec, Some(transaction)) => {
                let touches = transaction.touches(&self.watches);
                if !self.has_room(weight(&touches)) || self.keys.conflict(&self.keys.claims(&touches, true)) {
                    return false;
                }
                let transaction = self.transaction.take().expect("the transaction is open");
                let watches = core::mem::take(&mut self.watches);
                self.starting = transaction.held() + watches.held();
                let lanes = Some(Turns::lanes(&touches)).filter(|lanes| lanes.len() <= LANES_HELD_MAX);
                let has_scripts = transaction.has_scripts();
                let steps = move |handle| transaction.run(watches, handle);
                let has_begun = self.run_in(lanes.unwrap_or_default(), Task::new(None, touches, steps));
                // A pipelined `EVALSHA` must find the scripts that the transaction caches.
                self.waits_for_all |= has_scripts;
                return has_begun;
            }
            (Step::Multi, None) => {
                self.transaction = Some(Transaction::new(self.server.inbox.strong()));
                Value::Simple("OK")
            }
            (Step::Discard, Some(_)) => {
                self.transaction = None;
                Value::Simple("OK")
            }
        };
        if ends {
            self.watches = Watches::default();
        }
        self.done(reply);
        true
    }

    /// Discards the transaction because its `EXEC` was rejected. The client assumes that any `EXEC` ends a transaction.
    fn abort(&mut self, why: &str) {
        (self.transaction, self.watches) = Default::default();
        let why = why.strip_prefix("ERR ").unwrap_or(why);
        self.done(Value::Error(format!("EXECABORT Transaction discarded because of: {why}")));
    }

    /// Applies `change` to the connection's options, or resets them if `change` is `None`. Options that would make
    /// every request fail are rejected up front, so that the client gets one error now rather than one for every later
    /// request.
    fn set_defaults(&mut self, change: Option<Options>) -> Result<Value, String> {
        let defaults = change.map_or_else(Options::default, |change| change.or(&self.defaults));
        let replicas = match self.server.inbox.replicas() {
            0 => self.server.node.n,
            replicas => replicas,
        };
        options::admit(&defaults, &self.server.node, replicas)?;
        self.defaults = defaults;
        Ok(options::shown(&self.defaults))
    }

    fn ask(&mut self, mut requests: Requests, shape: Shape, full: bool, strong: &StrongPrefixes) -> bool {
        let Some(turns) = self.server.turns.try_share(Turns::shared_lanes(&requests)) else {
            return self.ask_in_background(Action::Ask { requests, shape, full });
        };
        let claims = self.claims(&requests);
        if !self.reserve(&claims, claims.iter().filter(|claim| claim.writes).count()) {
            return false;
        }
        let mut form = Form { shape, full, inherited: Options::default() };
        if self.defaults != Options::default() {
            // All of a command's requests have the same options.
            form.inherited = self.defaults.except(&requests[0].options);
            requests.iter_mut().for_each(|request| options::inherit(request, &self.defaults, strong));
        }
        let wants_context = form.shows_context();
        self.open += requests.len();
        // The node counts only the requests, but a view keeps its arguments, such as the names of fields.
        let bytes = if matches!(form.shape, Shape::Look(..)) { self.starting } else { 0 };
        let waiting = Waiting::new(claims, turns, Some(form), requests.len()).holding(bytes);
        let seq = self.pending.wait(self.reserved, self.dialect, waiting);
        if self.batch.is_empty() {
            self.batch.reserve_exact(self.batched);
        }
        for (part, request) in (0..).zip(requests.drain(..)) {
            self.batch.push(Asked { origin: Origin { seq, part }, request, wants_context });
        }
        true
    }

    /// Starts a single-step command whose requests cannot all be sent now.
    fn ask_in_background(&mut self, action: Action) -> bool {
        let touches = touches(&action);
        let steps = async move |handle: Handle| Ok(perform(action, &handle).await);
        self.run_in(BTreeSet::new(), Task::new(None, touches, steps))
    }

    /// Starts a multi-step command, which runs in the background. Returns false if the command must wait for an earlier
    /// command.
    fn run(&mut self, task: Task) -> bool {
        self.run_in(Turns::lanes(&task.touches), task)
    }

    /// Starts a task that must first lock `lanes`. The lanes are shared with tasks on other connections.
    fn run_in(&mut self, lanes: BTreeSet<Lane>, mut task: Task) -> bool {
        let touches = core::mem::take(&mut task.touches);
        let claims = self.keys.claims(&touches, task.reads_late());
        let writes = touches.iter().filter(|touch| touch.writes).count();
        if !self.has_room(weight(&touches)) || !self.reserve(&claims, writes) {
            return false;
        }
        self.touched += weight(&touches);
        self.open += 1;
        self.server.inbox.begun(1);
        let seq = self.pending.wait(self.reserved, self.dialect, Waiting::new(claims, Few::new(), None, 1));
        let (charge, bytes) = (self.account().charge(), self.starting + touches.len() * KEY_OVERHEAD);
        let handle = Handle::new(
            self.server.clone(),
            self.user.clone(),
            self.defaults.clone(),
            charge,
            self.stuck.later(),
        );
        let strong = self.server.inbox.strong();
        let register =
            touches.iter().find(|touch| touch.writes_strong(&strong)).and_then(Touch::key).cloned();
        let timeout = task.options.timeout;
        let ticket = Ticket { origin: Origin { seq, part: 0 }, replies: self.replies.clone() };
        let (counted, working) = (self.server.traffic.tasks.begin(), self.working.later());
        let writer = touches.iter().any(|touch| touch.writes).then(|| self.server.traffic.writers.begin());
        tokio::spawn(async move {
            let _counted = (counted, writer);
            // By now, the session no longer charges for the same bytes.
            handle.charge.add(bytes);
            let (handle, turns) = handle.in_lanes(lanes);
            let running = task.run(&handle);
            let is_orphaned = async {
                ticket.replies.closed().await;
                tokio::time::sleep(ORPHAN_WAIT).await;
            };
            let _turns = tokio::select! {
                biased;
                turns = turns => turns,
                () = is_orphaned => return,
                error = handle.until_unavailable(register, timeout) => {
                    return ticket.answer(Answer::Reply(Value::Error(error)));
                }
            };
            let _working = working.begin();
            ticket.answer(Answer::Reply(running.await));
        });
        true
    }

    /// Returns a function that tells whether a task has begun and is not waiting for other connections.
    pub fn is_working(&self) -> impl Fn() -> bool {
        let (working, stuck) = (&self.working, &self.stuck);
        move || working.any() && !stuck.any()
    }

    /// Returns whether a task that accesses this many keys may start. If not, it waits for all earlier commands.
    fn has_room(&mut self, touches: usize) -> bool {
        if self.open == 0 {
            self.touched = 0;
        }
        self.waits_for_all = self.touched > 0 && self.touched + touches > TOUCHED_MAX;
        !self.waits_for_all
    }

    /// Reserves a command's keys and counts its `writes`. Returns false if it must wait for an earlier command.
    fn reserve(&mut self, claims: &[Claim], writes: usize) -> bool {
        if self.keys.conflict(claims) {
            return false;
        }
        self.keys.begin(claims);
        self.writes = self.writes.saturating_add(writes as u32);
        true
    }

    fn done(&mut self, value: Value) {
        self.pending.done(self.reserved, self.dialect, value);
    }
}

impl Drop for Session {
    /// Removes a closed connection and its requests from the node's counts. The requests are still executed, but their
    /// responses are discarded.
    fn drop(&mut self) {
        self.server.inbox.ended(self.open - self.batch.len());
        self.server.roll.leave(self.number);
        self.charge.set(0);
        self.account().close();
    }
}

/// Returns how much a task counts towards [`TOUCHED_MAX`]. Listings run one at a time: their replies can be huge.
fn weight(touches: &[Touch]) -> usize {
    touches.iter().map(|touch| if touch.key().is_some() { 1 } else { TOUCHED_MAX }).sum()
}

#[cfg(test)]
mod tests;
