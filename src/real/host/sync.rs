//! The sync thread, which runs requested syncs one at a time while the node keeps working.
//!
//! One thread is enough. The core has at most one log sync in progress, and the next sync covers all writes that
//! arrived in the meantime (group commit). A second thread would only make syncs compete for the same device.

use std::io;
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::Instant;

use crate::disk::Disk;
use crate::real::host::disk::RealDisk;
use crate::real::host::inbox::{Event, Inbox};
use crate::storage::SyncRequest;

/// Starts the sync thread, which exits when the returned sender is dropped.
pub fn spawn(mut disk: RealDisk, inbox: Inbox) -> io::Result<Sender<SyncRequest>> {
    let (sender, requests) = mpsc::channel::<SyncRequest>();
    thread::Builder::new().name("sync".into()).spawn(move || {
        let alarm = Alarm::new(inbox, "sync");
        for request in requests {
            let begun = Instant::now();
            let result = disk.sync(request.target);
            alarm.inbox.deliver(Event::Synced { ticket: request.ticket, result, took: begun.elapsed() });
        }
    })?;
    Ok(sender)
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
        assert!(matches!(outlet.take(), Some(Event::Died("loud"))));
        assert!(outlet.take().is_none());
    }
}
