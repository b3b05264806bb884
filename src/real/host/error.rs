//! [`ServeError`]: the ways in which `kvnode serve` can fail.

use std::fmt;
use std::io;
use std::path::PathBuf;

use crate::disk::DiskError;
use crate::node::open::OpenError;
use crate::node::outbox::Halt;
use crate::real::host::advice::Prospects;
use crate::real::host::clock;
use crate::real::host::descriptors::{self, CAUSES, SHORTAGE};
use crate::real::host::folder::FolderError;
use crate::real::host::owner::Ended;
use crate::real::host::socket::ListenError;
use crate::storage;

/// The reason a node exited or failed to start.
#[derive(Debug)]
pub enum ServeError {
    Listen(ListenError),
    Folder(FolderError),
    Open {
        error: OpenError,
        folder: PathBuf,
        prospects: Prospects,
    },
    Ended(Ended),
    /// The system clock has not been set.
    Clock,
    /// The operating system failed to provide a resource, such as a thread or random numbers.
    System(io::Error),
}

impl ServeError {
    /// Returns whether the node stopped because of its identity, its data directory or its backup, none of which a
    /// restart would change.
    pub fn forbids_restart(&self) -> bool {
        matches!(
            self,
            ServeError::Ended(
                Ended::Halted(Halt::Duplicate | Halt::Superseded | Halt::DataMissing) | Ended::Misplaced
            )
        )
    }

    /// Returns the message for a node that ran into a limit or lacked a permission for a data file. The usual advice
    /// would have the operator replace an intact directory.
    fn harmless_cause(&self) -> Option<&'static str> {
        match self {
            ServeError::Folder(FolderError::Io { error, .. }) => {
                descriptors::is_shortage(error).then_some(SHORTAGE)
            }
            ServeError::Ended(Ended::Halted(Halt::Storage(DiskError::Io)))
            | ServeError::Open {
                error:
                    OpenError::Disk(DiskError::Io)
                    | OpenError::Storage(storage::OpenError::Disk(DiskError::Io))
                    | OpenError::Scan(_),
                ..
            } => CAUSES.is_only_shortage().then_some(SHORTAGE).or(CAUSES.denial()),
            _ => None,
        }
    }
}

impl fmt::Display for ServeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(cause) = self.harmless_cause() {
            return f.write_str(cause);
        }
        match self {
            ServeError::Listen(error) => error.fmt(f),
            ServeError::Folder(error) => error.fmt(f),
            ServeError::Clock => f.write_str(clock::UNSET),
            ServeError::Open { error, folder, prospects } => {
                write!(
                    f,
                    "cannot open the node in {}: {error}.\n{}.",
                    folder.display(),
                    prospects.after(error)
                )
            }
            ServeError::Ended(ended @ Ended::Died(_)) => {
                write!(f, "{ended}. Restart the node, and report the panic message that precedes this one")
            }
            ServeError::Ended(ended) => ended.fmt(f),
            ServeError::System(error) => write!(
                f,
                "the operating system refused a resource: {error}; check the limits on threads, open files and memory \
                 (`ulimit -a`)"
            ),
        }
    }
}

impl From<io::Error> for ServeError {
    fn from(error: io::Error) -> ServeError {
        ServeError::System(error)
    }
}
