//! [`Pending`]: the unanswered commands on one connection. The node may respond in any order, but replies are sent in
//! command order.

use std::collections::VecDeque;
use std::vec;
use std::vec::Vec;

use crate::base::few::Few;
use crate::real::host::inbox::{Answer, Origin};
use crate::real::redis::form::Form;
use crate::real::redis::handle::read_bytes;
use crate::real::redis::keys::Claims;
use crate::real::redis::resp::{self, Dialect, Value};
use crate::real::redis::turns::Turn;

/// The maximum length of a reply, in bytes.
pub const REPLY_MAX: usize = 128 << 20;
/// The total length of finished replies at which a connection starts no further commands.
const FINISHED_MAX: usize = 16 << 20;

/// The unanswered commands, oldest first.
#[derive(Debug, Default)]
pub struct Pending {
    slots: VecDeque<Slot>,
    /// The sequence number of the oldest command.
    first: u64,
    /// The total length of the finished replies.
    bytes: usize,
    /// The memory that unfinished commands hold.
    partial: usize,
}

#[derive(Debug)]
struct Slot {
    dialect: Dialect,
    state: State,
}

#[derive(Debug)]
enum State {
    /// The reply and its length.
    Done(Value, usize),
    Waiting(Waiting),
    /// The command has been [deferred](crate::real::redis::deferred).
    Reserved,
}

/// A command that is waiting for responses from the node.
#[derive(Debug)]
pub struct Waiting {
    claims: Claims,
    /// The shared turns of a single-step write, which end with its last response.
    _turns: Few<Turn, 1>,
    /// The reply format, or `None` for a [`Task`](crate::real::redis::task::Task), which builds its own reply.
    form: Option<Form>,
    /// One entry per request: the response, or `None` if it has not arrived yet. Empty if the command has only one
    /// request, because a single response needs no buffering.
    answers: Vec<Option<Answer>>,
    /// The total size of these responses and of the arguments that `form` keeps.
    bytes: usize,
}

impl Waiting {
    pub fn new(claims: Claims, turns: Few<Turn, 1>, form: Option<Form>, requests: usize) -> Waiting {
        assert!(requests > 0, "a waiting command must have at least one request");
        let answers = if requests == 1 { Vec::new() } else { vec![None; requests] };
        Waiting { claims, _turns: turns, form, answers, bytes: 0 }
    }

    pub fn holding(self, bytes: usize) -> Waiting {
        Waiting { bytes, ..self }
    }

    /// Records the response to request `part`. Returns the reply if no other response is outstanding.
    fn answer(&mut self, part: u16, answer: Answer) -> Option<Value> {
        match (&self.form, answer) {
            (None, Answer::Reply(value)) => Some(value),
            (None, other) => unreachable!("a task should produce its own reply, but it produced {other:?}"),
            (Some(form), Answer::Outcome(outcome)) if self.answers.is_empty() => Some(form.reply([outcome])),
            (Some(form), answer) => {
                let before = self.answers[usize::from(part)].replace(answer);
                assert!(before.is_none(), "part {part} has already been answered");
                self.answers.iter().all(Option::is_some).then(|| {
                    form.reply(
                        self.answers.drain(..).flatten().filter_map(Answer::outcome).collect::<Vec<_>>(),
                    )
                })
            }
        }
    }
}

/// Returns the state for a reply, or for an error if the reply is too long, and adds its length to `total`. A reply can
/// be very large, because it may repeat the same value many times.
fn finished(value: Value, total: &mut usize) -> State {
    let mut room = REPLY_MAX;
    let value = fitted(value, &mut room);
    *total += REPLY_MAX - room;
    State::Done(value, REPLY_MAX - room)
}

/// Returns `value` and subtracts its length from `room`, or returns an error if it does not fit.
pub fn fitted(value: Value, room: &mut usize) -> Value {
    let Some(left) = room.checked_sub(resp::length(&value)) else {
        return Value::error("ERR the reply is too large: request less data at a time");
    };
    *room = left;
    value
}

impl Pending {
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns whether too many bytes of replies are waiting, for example behind a slow command.
    pub fn is_heavy(&self) -> bool {
        self.bytes >= FINISHED_MAX
    }

    /// Returns the memory that the replies and their parts use, in bytes.
    pub fn held(&self) -> usize {
        self.bytes + self.partial
    }

    /// Returns whether all earlier replies have been written.
    pub fn is_first(&self, seq: u64) -> bool {
        seq == self.first
    }

    /// Reserves a place for a command that starts later, and returns its sequence number.
    pub fn reserve(&mut self, dialect: Dialect) -> u64 {
        self.put(None, Slot { dialect, state: State::Reserved })
    }

    /// Adds a command whose reply is already known.
    pub fn done(&mut self, reserved: Option<u64>, dialect: Dialect, value: Value) {
        let state = finished(value, &mut self.bytes);
        self.put(reserved, Slot { dialect, state });
    }

    /// Adds a command that is awaiting responses and returns its sequence number.
    pub fn wait(&mut self, reserved: Option<u64>, dialect: Dialect, waiting: Waiting) -> u64 {
        self.partial += waiting.bytes;
        self.put(reserved, Slot { dialect, state: State::Waiting(waiting) })
    }

    /// Puts a command in its `reserved` place, or else at the end.
    fn put(&mut self, reserved: Option<u64>, slot: Slot) -> u64 {
        match reserved {
            Some(seq) => self.slots[(seq - self.first) as usize] = slot,
            None => self.slots.push_back(slot),
        }
        reserved.unwrap_or(self.first + self.slots.len() as u64 - 1)
    }

    /// Records the response to a request. If the response completes a command, returns that command's claims.
    pub fn answer(&mut self, Origin { seq, part }: Origin, answer: Answer) -> Option<Claims> {
        let at = seq.checked_sub(self.first).and_then(|at| usize::try_from(at).ok());
        let slot = at.and_then(|at| self.slots.get_mut(at)).expect("the node answers each request once");
        let State::Waiting(waiting) = &mut slot.state else {
            panic!("command {seq} has already been answered");
        };
        if let Answer::Outcome(outcome) = &answer
            && !waiting.answers.is_empty()
        {
            let bytes = read_bytes(outcome);
            waiting.bytes += bytes;
            self.partial += bytes;
        }
        let reply = waiting.answer(part, answer)?;
        self.partial -= waiting.bytes;
        let claims = core::mem::take(&mut waiting.claims);
        slot.state = finished(reply, &mut self.bytes);
        Some(claims)
    }

    /// Appends replies to `out` in command order. Stops at the first reply that is not ready, or once `out` contains at
    /// least `bytes_max` bytes.
    pub fn write(&mut self, out: &mut Vec<u8>, bytes_max: usize) {
        while out.len() < bytes_max
            && let Some(Slot { dialect, state: State::Done(value, bytes) }) = self.slots.front()
        {
            // Growing step by step would leave several copies of a large reply with the allocator.
            out.reserve(*bytes);
            resp::write(value, *dialect, out);
            self.bytes -= bytes;
            self.slots.pop_front();
            self.first += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_count_until_they_are_written() {
        let mut pending = Pending::default();
        for is_heavy in [false, true] {
            pending.done(None, Dialect::default(), Value::Bulk(vec![0; FINISHED_MAX / 2].into()));
            assert_eq!(pending.is_heavy(), is_heavy);
        }
        pending.write(&mut Vec::new(), 1);
        assert!(!pending.is_heavy());
    }
}
