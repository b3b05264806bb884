//! [`Pending`]: the unanswered commands on one connection. The node may respond in any order, but replies are sent in
//! command order.

use std::collections::VecDeque;
use std::format;
use std::vec::Vec;

use crate::real::host::inbox::Answer;
use crate::real::redis::form::Form;
use crate::real::redis::keys::Touch;
use crate::real::redis::resp::{self, Dialect, Value};

/// The maximum length of a reply, in bytes.
const REPLY_MAX: usize = 128 << 20;

/// The unanswered commands, oldest first.
#[derive(Debug, Default)]
pub struct Pending {
    slots: VecDeque<Slot>,
    /// The sequence number of the oldest command.
    first: u64,
}

#[derive(Debug)]
struct Slot {
    dialect: Dialect,
    state: State,
}

#[derive(Debug)]
enum State {
    Done(Value),
    Waiting(Waiting),
}

/// A command that is waiting for responses from the node.
#[derive(Debug)]
pub struct Waiting {
    pub touches: Vec<Touch>,
    /// The reply format, or `None` for a [`Task`](crate::real::redis::task::Task), which builds its own reply.
    pub form: Option<Form>,
    /// One entry per request: the response, or `None` if it has not arrived yet.
    pub answers: Vec<Option<Answer>>,
}

impl Waiting {
    /// Returns the reply. Every request must already have a response.
    fn reply(&mut self) -> Value {
        let mut answers = core::mem::take(&mut self.answers).into_iter().flatten();
        match &self.form {
            Some(form) => form.reply(answers.filter_map(Answer::outcome).collect()),
            None => match answers.next() {
                Some(Answer::Reply(value)) => value,
                other => unreachable!("expected the task's own reply, got {other:?}"),
            },
        }
    }
}

/// Returns `value`, or an error if it is too long. A reply can be very large, because it may repeat the same value many
/// times.
fn limited(value: Value) -> Value {
    match resp::length(&value) {
        length if length <= REPLY_MAX => value,
        _ => Value::Error(format!("ERR the reply exceeds {REPLY_MAX} bytes: request less data at a time")),
    }
}

impl Pending {
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Adds a command whose reply is already known.
    pub fn done(&mut self, dialect: Dialect, value: Value) {
        self.slots.push_back(Slot { dialect, state: State::Done(limited(value)) });
    }

    /// Adds a command that is awaiting responses and returns its sequence number.
    pub fn wait(&mut self, dialect: Dialect, waiting: Waiting) -> u64 {
        assert!(!waiting.answers.is_empty(), "a waiting command has at least one request");
        self.slots.push_back(Slot { dialect, state: State::Waiting(waiting) });
        self.first + self.slots.len() as u64 - 1
    }

    /// Records the response to request `part` of command `seq`. If no other response is outstanding, returns the keys
    /// that the command accessed.
    pub fn answer(&mut self, seq: u64, part: u16, answer: Answer) -> Option<Vec<Touch>> {
        let at = seq.checked_sub(self.first).and_then(|at| usize::try_from(at).ok());
        let slot = at.and_then(|at| self.slots.get_mut(at)).expect("the node answers each request once");
        let State::Waiting(waiting) = &mut slot.state else {
            panic!("command {seq} has already been answered");
        };
        let before = waiting.answers[usize::from(part)].replace(answer);
        assert!(before.is_none(), "part {part} of command {seq} has already been answered");
        if waiting.answers.iter().any(Option::is_none) {
            return None;
        }
        let touches = core::mem::take(&mut waiting.touches);
        slot.state = State::Done(limited(waiting.reply()));
        Some(touches)
    }

    /// Appends replies to `out` in command order. Stops at the first reply that is not ready, or once `out` contains at
    /// least `bytes_max` bytes.
    pub fn write(&mut self, out: &mut Vec<u8>, bytes_max: usize) {
        while out.len() < bytes_max
            && let Some(Slot { dialect, state: State::Done(value) }) = self.slots.front()
        {
            resp::write(value, *dialect, out);
            self.slots.pop_front();
            self.first += 1;
        }
    }
}
