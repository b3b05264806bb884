//! [`ServeError`]: the ways in which `kvnode serve` can fail.

use std::fmt;
use std::io;
use std::path::PathBuf;

use crate::base::id::NodeId;
use crate::node::open::OpenError;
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
        /// The node that owns the data in the directory, if it is known and can be named in the configuration.
        node: Option<NodeId>,
    },
    Ended(Ended),
    /// The operating system failed to provide a resource, such as a thread or random numbers.
    System(io::Error),
}

impl fmt::Display for ServeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServeError::Listen(error) => error.fmt(f),
            ServeError::Folder(error) => error.fmt(f),
            ServeError::Open { error, folder, node } => {
                write!(f, "cannot open the node in {}: {error}", folder.display())?;
                match (error, node) {
                    (OpenError::Storage(storage::OpenError::Corrupt { .. }), Some(node)) => write!(
                        f,
                        ".\nBefore starting with an empty directory, set node = \"{node}\" in the configuration; \
                         otherwise the node joins as a new member, and its data is not rebuilt"
                    ),
                    (OpenError::OtherCluster { .. }, _) => f.write_str(
                        ".\nSet `cluster` back to the name of that cluster, or use a different data directory",
                    ),
                    _ => Ok(()),
                }
            }
            ServeError::Ended(ended) => ended.fmt(f),
            ServeError::System(error) => error.fmt(f),
        }
    }
}

impl From<io::Error> for ServeError {
    fn from(error: io::Error) -> ServeError {
        ServeError::System(error)
    }
}
