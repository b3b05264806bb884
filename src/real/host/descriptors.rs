//! The process's open-file limit.

use std::fmt::Display;
use std::format;
use std::io;
use std::path::Path;
use std::string::String;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

use crate::base::limits::MEMBERS_MAX;

/// The number of file descriptors that a member may need for its files, its peer connections, and evicted clients.
const PER_MEMBER: u64 = 1024;
/// The incoming peer connections that [`PER_MEMBER`] includes.
const PEERS_MIN: usize = 256;
/// The open data files that [`PER_MEMBER`] includes.
const FILES_MIN: usize = 512;
/// The most data files that a member keeps open, enough for about 2 TB of tables.
const FILES_MAX: usize = 1 << 18;

static FILES: AtomicUsize = AtomicUsize::new(FILES_MIN);

/// Returns the number of data files that each member may keep open.
pub fn files_max() -> usize {
    FILES.load(Ordering::Relaxed)
}

/// The numbers of connections and files that the limit allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowed {
    pub clients: usize,
    /// The incoming peer connections of each member.
    pub peers: usize,
    /// The open data files of each member.
    pub files: usize,
}

/// Raises the limit to accommodate the given numbers of clients and members. With the common default of 1,024, clients
/// or idle connections to the peer port could use up all the descriptors and leave none for the node's next log.
pub fn reserve(clients: usize, members: u16) -> Allowed {
    let wanted = PER_MEMBER * u64::from(members) + clients as u64;
    let ample = wanted + (MEMBERS_MAX + FILES_MAX) as u64 * u64::from(members);
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let mut limit = current.unwrap_or(ample);
    if limit < ample {
        let raised = maximum.map_or(ample, |maximum| maximum.min(ample));
        limit =
            setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum }).map_or(limit, |()| raised);
    }
    let allowed = share(limit, clients, members);
    FILES.store(allowed.files, Ordering::Relaxed);
    if limit < wanted {
        warn!(
            "the open-file limit is {limit}, which allows only {} clients: raise the limit to {wanted} \
             (`ulimit -n`, or LimitNOFILE in systemd)",
            allowed.clients
        );
    }
    allowed
}

/// Divides `limit` descriptors among essential files, clients, peers and further files, in that order.
fn share(limit: u64, clients: usize, members: u16) -> Allowed {
    let rest = limit.saturating_sub(PER_MEMBER * u64::from(members));
    let spare = rest.saturating_sub(clients as u64) / u64::from(members.max(1));
    let granted = PER_MEMBER.min(limit / u64::from(members.max(1)));
    let [peers, files] =
        [PEERS_MIN, FILES_MIN].map(|least| (least as u64 * granted).div_ceil(PER_MEMBER) as usize);
    // The members of this process and of a few similar ones must still be able to connect.
    let peers = peers.max(PEERS_MIN.min(8 * usize::from(members)));
    Allowed {
        clients: clients.min(rest.max(limit / 4) as usize),
        peers: MEMBERS_MAX.min(peers.saturating_add(spare as usize)),
        files: FILES_MAX.min(files + (spare as usize).saturating_sub(MEMBERS_MAX)),
    }
}

/// The message for a file that could not be opened for lack of a descriptor.
pub const SHORTAGE: &str = "too many open files. This is not a disk failure: raise the open-file limit (`ulimit -n`, \
    LimitNOFILE in systemd, or `fs.file-max` for the whole system) and restart the node with the same data directory";

/// The causes of this process's disk errors. The limit applies to the whole process, so the members share the record.
pub static CAUSES: Causes = Causes::new();

/// Remembers why file operations failed, because the node sees only a generic I/O error.
#[derive(Debug)]
pub struct Causes {
    shortage: AtomicBool,
    /// The message for the first operation that a permission or another limit has prevented.
    denial: OnceLock<String>,
    other: AtomicBool,
}

impl Causes {
    const fn new() -> Causes {
        Causes { shortage: AtomicBool::new(false), denial: OnceLock::new(), other: AtomicBool::new(false) }
    }

    /// Records `error`. Logs the first error of each class, because the node keeps running if only reads fail.
    pub fn note(&self, error: &io::Error) {
        match Errno::from_io_error(error) {
            _ if is_shortage(error) => {
                if !self.shortage.swap(true, Ordering::Relaxed) {
                    warn!("cannot open a data file: {SHORTAGE}");
                }
            }
            Some(Errno::FBIG) => self.deny(error, "raise the limit on the size of files (`ulimit -f`)"),
            Some(Errno::NOMEM) => self.deny(error, "give the process more memory"),
            _ if self.other.swap(true, Ordering::Relaxed) => {}
            _ => warn!("an operation on a data file failed: {error}"),
        }
    }

    /// Records that access to `path` was denied.
    pub fn note_denial(&self, path: &Path) {
        let remedy =
            "let this user read and write the data directory and every file in it (`chown`, `chmod`)";
        self.deny(format_args!("permission denied for {}", path.display()), remedy);
    }

    fn deny(&self, cause: impl Display, remedy: &str) {
        self.denial.get_or_init(|| {
            let text = format!(
                "{cause}. This is not a disk failure: {remedy}, and restart the node with the same directory"
            );
            warn!("{text}");
            text
        });
    }

    /// Returns the message for a missing permission or a limit, unless the disk has failed too.
    pub fn denial(&self) -> Option<&str> {
        self.denial.get().filter(|_| !self.other.load(Ordering::Relaxed)).map(String::as_str)
    }

    /// Returns whether a lack of descriptors explains all the errors so far.
    pub fn is_only_shortage(&self) -> bool {
        self.shortage.load(Ordering::Relaxed) && !self.other.load(Ordering::Relaxed)
    }
}

/// Returns whether `error` means that the process or the system has run out of file descriptors.
pub fn is_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_does_not_hide_a_failed_disk() {
        let causes = Causes::new();
        assert!(!causes.is_only_shortage());
        for (errno, expected) in [(Errno::NFILE, true), (Errno::IO, false), (Errno::MFILE, false)] {
            causes.note(&errno.into());
            assert_eq!(causes.is_only_shortage(), expected, "{errno}");
        }
    }

    #[test]
    fn a_limit_on_the_size_of_files_is_not_a_failed_disk() {
        let causes = Causes::new();
        causes.note(&Errno::FBIG.into());
        assert!(causes.denial().is_some_and(|text| text.contains("ulimit -f")));
    }

    #[test]
    fn connections_leave_descriptors_for_files() {
        assert_eq!(
            share(65_536, 1_024, 2),
            Allowed { clients: 1_024, peers: MEMBERS_MAX, files: 31_744 - MEMBERS_MAX }
        );
        assert_eq!(share(4_096, 1_024, 1), Allowed { clients: 1_024, peers: 2_304, files: 512 });
        assert_eq!(share(1_024, 1_024, 1), Allowed { clients: 256, peers: 256, files: 512 });
        assert_eq!(share(4_096, 1_024, 36).peers, 256);
        assert_eq!(share(256, 1_024, 1), Allowed { clients: 64, peers: 64, files: 128 });
        assert_eq!(share(1_024, 1_024, 4), Allowed { clients: 256, peers: 64, files: 128 });
    }

    #[test]
    fn a_denial_names_its_path_and_does_not_hide_a_failed_disk() {
        let causes = Causes::new();
        causes.note_denial(Path::new("data/current"));
        assert!(causes.denial().is_some_and(|text| text.starts_with("permission denied for data/current.")));
        causes.note(&Errno::IO.into());
        assert_eq!(causes.denial(), None);
    }
}
