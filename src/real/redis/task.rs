//! [`Task`]: a multi-step command, such as a read followed by a write.

use core::fmt;
use core::pin::Pin;
use std::boxed::Box;
use std::string::String;
use std::vec::Vec;

use crate::node::request::Options;
use crate::real::redis::handle::Handle;
use crate::real::redis::keys::Touch;
use crate::real::redis::options::Taker;
use crate::real::redis::resp::Value;

/// A function that runs the steps of a command, accessing the node through a [`Handle`].
pub type Steps = Box<dyn FnOnce(Handle) -> Running + Send>;
type Running = Pin<Box<dyn Future<Output = Result<Value, String>> + Send>>;

/// A multi-step command, which runs in the background. Like any other command, a task blocks a later command on the
/// same key unless both are reads. A task that [reads late](Task::reads_late) blocks reads too.
pub struct Task {
    pub touches: Vec<Touch>,
    /// The kind of command, or `None` if the command takes no options. The kind determines which options are accepted.
    pub taker: Option<Taker>,
    pub options: Options,
    pub steps: Steps,
}

impl Task {
    pub fn new<F>(
        taker: impl Into<Option<Taker>>,
        touches: Vec<Touch>,
        steps: impl FnOnce(Handle) -> F + Send + 'static,
    ) -> Task
    where
        F: Future<Output = Result<Value, String>> + Send + 'static,
    {
        let steps = Box::new(move |handle| -> Running { Box::pin(steps(handle)) });
        Task { touches, taker: taker.into(), options: Options::default(), steps }
    }

    /// Returns whether the task may wait for a turn or run other steps before it reads a key.
    pub fn reads_late(&self) -> bool {
        !matches!(self.taker, Some(Taker::Gets))
    }

    /// Calls the task's function at once, and returns a future that runs the steps and yields the reply.
    pub fn run(self, handle: &Handle) -> impl Future<Output = Value> + use<> {
        let handle = handle.with(self.options);
        let running = (self.steps)(handle.clone());
        async move { running.await.unwrap_or_else(|error| Value::Error(handle.failure(error))) }
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").field("touches", &self.touches).field("options", &self.options).finish()
    }
}

/// Two tasks are never equal, because their steps cannot be compared.
impl PartialEq for Task {
    fn eq(&self, _other: &Task) -> bool {
        false
    }
}
