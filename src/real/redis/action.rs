//! [`Action`]: what a connection does in response to a command.

use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::node::coordinate::check_sizes;
use crate::node::request::{Command, Options, Outcome, Request};
use crate::real::redis::clients::About;
use crate::real::redis::reply;
use crate::real::redis::resp::{Dialect, Value};
use crate::real::redis::shape::{Shape, Show};
use crate::real::redis::task::Task;
use crate::real::redis::users::Login;

/// The requests of one command.
pub type Requests = Few<Request, 1>;

/// The action that a connection takes in response to a command.
#[derive(Debug, PartialEq)]
pub enum Action {
    /// Reply immediately.
    Reply(Value),
    /// Reply and close the connection.
    Quit(Value),
    /// Log in, switch dialect, and set the connection name. Each step is optional. The reply describes the server.
    Hello {
        login: Option<Login>,
        dialect: Option<Dialect>,
        name: Option<Bytes>,
    },
    /// Log in with this username and password.
    Login(Login),
    /// Execute `ACL`.
    Acl(Acl),
    /// Send all requests to the node and combine the outcomes into a single reply.
    Ask {
        requests: Requests,
        shape: Shape,
        /// Whether the reply is the map described in [`full_reply`](crate::real::redis::full_reply).
        full: bool,
    },
    /// Run a multi-step command.
    Task(Task),
    Transaction(Step),
    /// Watch these registers until the next transaction ends, or reply with this error. Inside a transaction, `WATCH`
    /// always fails.
    Watch(Result<Vec<Bytes>, String>),
    /// Stop watching.
    Unwatch,
    /// Set these options for all subsequent commands on the connection. `None` resets all options.
    Defaults(Option<Options>),
    /// Execute `CLIENT`.
    Client(About),
    /// Execute `SELECT` with this database number.
    Select(u8),
    /// Reset the connection state.
    Reset,
}

impl Action {
    /// Rejects a write to several keys as a whole if one of its parts can never succeed. `DEL` skips such keys instead.
    pub fn within_limits(self, value_max: u32) -> Action {
        let Action::Ask { requests, shape, .. } = &self else { return self };
        let is_batch = requests.len() > 1 && *shape != Shape::Del;
        let mut writes = requests.iter().filter(|request| is_batch && request.command.is_write());
        match writes.find_map(|request| check_sizes(request, value_max).err()) {
            Some(why) => Action::Reply(Value::Error(reply::error(&Outcome::Rejected(why)))),
            None => self,
        }
    }

    /// Returns an action that sends `requests` to the node. The reply has the same format as in Redis.
    pub fn ask(shape: Shape, requests: Requests) -> Action {
        Action::Ask { requests, shape, full: false }
    }

    /// Returns an action that reads a key, passes its value to `show`, and replies with the result.
    pub fn look(key: &[u8], show: Show) -> Action {
        Action::ask(Shape::Look(show), Requests::one(get(key)))
    }

    /// Returns an action that replies with `OK`.
    pub fn okay() -> Action {
        Action::Reply(Value::Simple("OK"))
    }
}

/// Returns a request with no options.
pub fn request(key: &[u8], command: Command) -> Request {
    Request { key: Bytes::new(key), command, options: Options::default(), id: None }
}

/// Returns a read request for a key, with no options.
pub fn get(key: &[u8]) -> Request {
    request(key, Command::Get { context: None })
}

/// A command that starts or ends a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Multi,
    Exec,
    Discard,
}

/// An ACL query about the node's users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acl {
    WhoAmI,
    List,
    Users,
}
