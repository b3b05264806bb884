//! [`Understudy`]: a copy of a host that runs outside the world. Its frames go nowhere.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::rng::Stream;
use crate::base::time::{Duration, Instant};
use crate::disk::{FileKind, SyncTarget};
use crate::node::fact::Fact;
use crate::node::input::Input;
use crate::node::message::Message;
use crate::node::open::OpenError;
use crate::node::outbox::{Outbox, Reply};
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::disk::Unsynced;
use crate::sim::world::host::{Host, Then};

/// The number of syncs and job slices after which the copy counts as idle, even if it is not.
const ACTIONS_MAX: u64 = 500;

/// Why a rehearsal ends early.
#[derive(Debug, PartialEq)]
pub enum Cut {
    /// The node's obligations have changed, for example because it has decided on a new layout.
    Excused,
    /// The kind of finding, and what the node did.
    Failed(&'static str, String),
}

pub struct Understudy {
    pub host: Host,
    /// The frames that the node has sent since the list was last emptied.
    pub sent: Vec<Message>,
    pub replies: Vec<Reply>,
    pending: Vec<Then>,
    out: Outbox,
}

impl Understudy {
    /// Copies a host without its faults and without the requests in its queue.
    pub fn of(host: &Host, now: Instant) -> Understudy {
        let (mut pending, mut host) = (host.pending(), host.clone());
        let own = host
            .inbox
            .drain(..)
            .map(|(_, input)| input)
            .filter(|input| matches!(input, Input::Synced { .. } | Input::JobDone { .. }));
        pending.extend(own.map(Then::Input));
        (host.impairments, host.doomed) = Default::default();
        host.busy_until = host.busy_until.max(now);
        let mut copy =
            Understudy { host, sent: Vec::new(), replies: Vec::new(), pending, out: Outbox::default() };
        copy.end_faults();
        copy
    }

    pub fn end_faults(&mut self) {
        // An error that is still on its way to the node explains a later halt.
        self.host.hurt = self.host.is_hurt();
        self.host.disk.end_faults();
        self.host.disk.fail_after(None);
    }

    pub fn give(&mut self, input: Input) -> Result<(), Cut> {
        self.host.step(input, self.host.busy_until, &mut self.out);
        if let Some(broken) =
            self.host.node.as_ref().filter(|_| self.out.halt.is_none()).and_then(Inspect::violated)
        {
            return Err(Cut::Failed("invariant", format!("violated an invariant ({broken})")));
        }
        self.absorb()
    }

    /// Performs up to `count` of the pending actions, in random order.
    pub fn work(&mut self, count: u64, draws: &mut Stream) -> Result<(), Cut> {
        for _ in 0..count.min(ACTIONS_MAX) {
            if self.pending.is_empty() {
                break;
            }
            self.perform(draws.below(self.pending.len() as u64) as usize)?;
        }
        Ok(())
    }

    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    fn is_log_sync(&self, action: &Then) -> bool {
        let Then::Sync { sync, .. } = *action else { return false };
        matches!(self.host.sync_target(sync), Some(SyncTarget::File(file)) if file.kind == FileKind::Wal)
    }

    pub fn syncs_log(&self) -> bool {
        self.pending.iter().any(|action| self.is_log_sync(action))
    }

    /// Performs all actions except the sync of the log.
    pub fn overtake_log(&mut self) -> Result<(), Cut> {
        for _ in 0..ACTIONS_MAX {
            let Some(at) = self.pending.iter().position(|action| !self.is_log_sync(action)) else { break };
            self.perform(at)?;
        }
        Ok(())
    }

    fn perform(&mut self, at: usize) -> Result<(), Cut> {
        match self.pending.swap_remove(at) {
            Then::Input(input) => self.give(input)?,
            Then::Slice(job, _) => self.pending.push(self.host.slice(job)),
            Then::Sync { sync, .. } => self.pending.push(self.host.synced(sync)),
        }
        Ok(())
    }

    /// Lets `span` pass on the node's clock without running the node.
    pub fn suspend(&mut self, span: Duration) -> Result<(), Cut> {
        let Host { clock, busy_until, .. } = &mut self.host;
        *busy_until = clock.when(clock.read(*busy_until).mono + span).ok_or(Cut::Excused)?;
        Ok(())
    }

    /// Lets `span` pass on the node's clock in one leap, and completes the work that has become due.
    pub fn sleep(&mut self, span: Duration, draws: &mut Stream) -> Result<(), Cut> {
        self.suspend(span)?;
        self.give(Input::Wake)?;
        self.work(ACTIONS_MAX, draws)
    }

    pub fn crash(&mut self, unsynced: Unsynced) {
        self.pending.clear();
        self.host.crash(unsynced);
    }

    /// Shuts the node down, and returns whether that has succeeded.
    pub fn close(&mut self) -> Result<bool, Cut> {
        self.host.close(self.host.busy_until, &mut self.out);
        self.absorb()?;
        let is_clean = self.host.is_up();
        self.crash(Unsynced::Kept);
        Ok(is_clean)
    }

    pub fn open(&mut self) -> Result<(), OpenError> {
        self.sent.clear();
        self.host.open(self.host.busy_until, &mut self.out).inspect_err(|_| self.out.clear())
    }

    fn absorb(&mut self) -> Result<(), Cut> {
        let mut out = core::mem::take(&mut self.out);
        if out
            .facts
            .iter()
            .any(|it| matches!(it, Fact::LayoutAdopted | Fact::LayoutsEnded | Fact::RewriteStarted))
        {
            return Err(Cut::Excused);
        }
        // As in a world, a step that the power failure has interrupted sends nothing.
        if self.host.disk.is_failing() {
            self.crash(Unsynced::Torn);
            return Ok(());
        }
        self.replies.append(&mut out.replies);
        self.sent.extend(out.sends.drain(..).map(|send| send.message));
        self.pending.extend(out.syncs.drain(..).map(|request| self.host.sync(request)));
        for (id, job) in out.jobs.drain(..) {
            self.host.begin_job(id, job);
            self.pending.push(Then::Slice(id, Duration::ZERO));
        }
        let Some(halt) = out.halt else { return Ok(()) };
        if !self.host.explains(halt) {
            return Err(Cut::Failed("halted", format!("halted ({halt:?})")));
        }
        self.crash(Unsynced::Kept);
        Ok(())
    }
}
