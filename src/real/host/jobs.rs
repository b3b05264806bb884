//! The job threads, which do the node's background work: flushes, compactions, repairs and scrubs.

use std::io;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use crate::disk::Disk;
use crate::real::host::disk::behind::WriteBehind;
use crate::real::host::disk::traffic::LogTraffic;
use crate::real::host::inbox::{Event, Inbox};
use crate::real::host::stall::{Activity, Stall};
use crate::real::host::sync::Alarm;
use crate::storage::{Job, JobId, JobResult, Progress};

/// The number of job threads. With two threads, a flush does not have to wait for a long compaction.
const THREADS: usize = 2;
/// The maximum number of bytes that a job reads or writes per slice. A slice that never finishes indicates a
/// hung disk.
const SLICE: u32 = 256 << 10;

/// Starts the job threads, which exit when the returned sender is dropped.
pub fn spawn(
    disk: &(impl Disk + Clone + Send + 'static),
    traffic: &LogTraffic,
    inbox: &Inbox,
    stall: &mut Stall,
) -> io::Result<Sender<(JobId, Job)>> {
    let (sender, jobs) = mpsc::channel::<(JobId, Job)>();
    let jobs = Arc::new(Mutex::new(jobs));
    for _ in 0..THREADS {
        let (jobs, disk, traffic) = (jobs.clone(), disk.clone(), traffic.clone());
        let (alarm, activity) = (Alarm::new(inbox.clone(), "job"), stall.follow_job_thread());
        thread::Builder::new().name("job".into()).spawn(move || {
            while let Some((id, job)) = next(&jobs) {
                let result = run(job, &mut WriteBehind::new(disk.clone(), traffic.clone()), &activity);
                alarm.inbox.deliver(Event::JobDone { id, result });
            }
        })?;
    }
    Ok(sender)
}

/// Runs a job, and reports the start of each slice and sync. A whole compaction may legitimately take a long time.
fn run(mut job: Job, disk: &mut dyn Disk, activity: &Activity) -> JobResult {
    loop {
        match activity.during(|| job.step(disk, SLICE)) {
            Progress::More => {}
            Progress::Sync(target) => job.synced(activity.during(|| disk.sync(target))),
            Progress::Done(result) => return result,
        }
    }
}

/// Waits for the next job. One thread waits while holding the lock, and the other blocks on the lock.
fn next(jobs: &Mutex<Receiver<(JobId, Job)>>) -> Option<(JobId, Job)> {
    jobs.lock().unwrap_or_else(PoisonError::into_inner).recv().ok()
}
