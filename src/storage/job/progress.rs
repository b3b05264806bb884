//! The progress and results that a job reports to its driver and to the engine.

use alloc::vec::Vec;

use crate::disk::{DiskError, SyncTarget};
use crate::storage::error::{Operation, ReadError};
use crate::storage::table::TableMeta;

/// The result of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct JobOutput {
    /// The tables to add to the manifest. They are complete and durable.
    pub(in crate::storage) added: Vec<TableMeta>,
    /// The damaged blocks found, if the job was a scrub.
    pub(in crate::storage) damaged: Vec<ReadError>,
    /// Whether the job was a scrub that found the table's filter damaged or its name removed.
    pub(in crate::storage) needs_rewrite: bool,
}

impl JobOutput {
    /// Returns whether the job wrote or moved tables.
    pub fn has_tables(&self) -> bool {
        !self.added.is_empty()
    }

    /// Returns whether the job was a scrub that found damaged blocks.
    pub fn has_damage(&self) -> bool {
        !self.damaged.is_empty()
    }
}

/// Why a job failed. The output of a failed job is unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum JobError {
    /// The job could not read a table block. Client reads that need this block fail too, but the rest of the store is
    /// intact.
    Read(ReadError),
    /// A disk write failed.
    Write { operation: Operation, why: DiskError },
}

impl From<ReadError> for JobError {
    fn from(error: ReadError) -> JobError {
        JobError::Read(error)
    }
}

pub type JobResult = Result<JobOutput, JobError>;

/// What the driver must do after running a job slice.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Progress {
    /// Call [`Job::step`](crate::storage::Job::step) again.
    More,
    /// Sync this target, report the result with [`Job::synced`](crate::storage::Job::synced), then call `step` again.
    Sync(SyncTarget),
    /// Pass this result to the engine.
    Done(JobResult),
}
