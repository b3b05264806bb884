//! Backoff for flushes and compactions while the disk is full.

use crate::base::time::Duration;
use crate::disk::DiskError;
use crate::node::context::Context;
use crate::node::fact::Fact;
use crate::node::timer::Timer;
use crate::storage::{JobError, JobResult};

/// The initial delay after a job fails on a full disk. The delay doubles with each consecutive failure, up to
/// [`DOUBLED_MAX`] times.
const PAUSE: Duration = Duration::from_millis(100);
const DOUBLED_MAX: u32 = 6;

/// The number of consecutive jobs that have failed because the disk was full.
///
/// As long as the disk is full, every job fails. Without a delay, the node would write and discard one table after
/// another, using up the space that a flush needs.
#[derive(Clone, Debug, Default, Hash)]
pub struct JobPace {
    failed: u32,
}

impl JobPace {
    /// Records the result of a job. Returns true if jobs must pause until [`Timer::Jobs`] fires.
    pub fn note(&mut self, result: &JobResult, ctx: &mut Context) -> bool {
        match result {
            Err(JobError::Write { why: DiskError::Full, .. }) => {
                let pause = PAUSE.saturating_mul(1 << self.failed.min(DOUBLED_MAX));
                self.failed += 1;
                ctx.timers.set(ctx.now.mono + pause, Timer::Jobs);
                ctx.fact(Fact::JobsPaused);
                return true;
            }
            Ok(output) if output.has_tables() => self.failed = 0,
            _ => {}
        }
        false
    }
}
