//! Runs the syncs that the node requests.
//!
//! The sync thread runs them one at a time while the node keeps working. One thread is enough: the core has at most one
//! log sync in progress, and the next sync covers all writes that arrived in the meantime (group commit).
//!
//! On a fast disk, handing a sync to another thread and getting the result back costs almost as much as the sync
//! itself. If the node has nothing to do but wait for the log, it therefore syncs the log in an errand ([`Seat`]).

use std::io;
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::{Duration, Instant};

use crate::disk::{Disk, FileKind, SyncTarget};
use crate::real::host::disk::impatient::Impatient;
use crate::real::host::inbox::{Event, Inbox};
use crate::real::host::seat::Seat;
use crate::storage::SyncRequest;

/// The average sync duration up to which the node may sync in an errand. Any request that arrives during an errand has
/// to wait for it.
const FAST: Duration = Duration::from_millis(1);

/// Decides where each sync runs, and starts it there. The result arrives in the inbox either way.
#[derive(Debug)]
pub struct Syncs {
    thread: Sender<SyncRequest>,
    seat: Seat,
    disk: Impatient,
    inbox: Inbox,
    /// The moving average of the sync durations.
    usual: Duration,
    /// Whether the node has served reads or a full batch since the last log sync started.
    is_in_demand: bool,
}

impl Syncs {
    pub fn new(disk: Impatient, inbox: Inbox, seat: Seat) -> io::Result<Syncs> {
        let thread = spawn(disk.clone(), inbox.clone())?;
        Ok(Syncs { thread, seat, disk, inbox, usual: FAST, is_in_demand: false })
    }

    /// Records that the node is serving reads or has a backlog, so the next log sync must not hold it up.
    pub fn note_demand(&mut self) {
        self.is_in_demand = true;
    }

    pub fn is_in_demand(&self) -> bool {
        self.is_in_demand
    }

    /// Records how long a sync took.
    pub fn note_duration(&mut self, took: Duration) {
        self.usual = (self.usual * 7 + took) / 8;
    }

    pub fn start(&mut self, request: SyncRequest) {
        if self.takes_errand(request.target) {
            let (mut disk, inbox) = (self.disk.clone(), self.inbox.clone());
            self.seat.run_errand(move || sync(request, &mut disk, &inbox));
        } else {
            // The send fails only if the sync thread has panicked. Its alarm is then already in the inbox.
            let _died = self.thread.send(request);
        }
    }

    fn takes_errand(&mut self, target: SyncTarget) -> bool {
        let is_log = matches!(target, SyncTarget::File(file) if file.kind == FileKind::Wal);
        is_log && !core::mem::take(&mut self.is_in_demand) && self.usual < FAST
    }
}

/// Starts the sync thread, which exits when the returned sender is dropped.
pub fn spawn(mut disk: impl Disk + Send + 'static, inbox: Inbox) -> io::Result<Sender<SyncRequest>> {
    let (sender, requests) = mpsc::channel::<SyncRequest>();
    thread::Builder::new().name("sync".into()).spawn(move || {
        let alarm = Alarm::new(inbox, "sync");
        requests.into_iter().for_each(|request| sync(request, &mut disk, &alarm.inbox));
    })?;
    Ok(sender)
}

fn sync(request: SyncRequest, disk: &mut dyn Disk, inbox: &Inbox) {
    let begun = Instant::now();
    let result = disk.sync(request.target);
    inbox.deliver(Event::Synced { ticket: request.ticket, result, took: begun.elapsed() });
}

/// An alarm held by a thread. If the thread panics, the alarm notifies the owner. Without the alarm, a node whose sync
/// thread had panicked would appear to be running but would never acknowledge a write.
#[derive(Debug)]
pub struct Alarm {
    pub inbox: Inbox,
    thread: &'static str,
}

impl Alarm {
    pub fn new(inbox: Inbox, thread: &'static str) -> Alarm {
        Alarm { inbox, thread }
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        if thread::panicking() {
            self.inbox.deliver(Event::Died(self.thread));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::host::inbox;
    use std::assert_matches;

    #[test]
    fn only_a_panic_raises_the_alarm() {
        let (inbox, mut outlet) = inbox::new();
        let quiet = Alarm::new(inbox.clone(), "quiet");
        let loud = Alarm::new(inbox, "loud");
        thread::spawn(move || drop(quiet)).join().expect("this thread does not panic");
        let crashed = thread::spawn(move || {
            let _alarm = loud;
            std::panic::resume_unwind(std::boxed::Box::new(()));
        });
        assert!(crashed.join().is_err());
        assert_matches!(outlet.take(), Some(Event::Died("loud")));
        assert!(outlet.take().is_none());
    }
}
