//! The process's open-file limit.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

use crate::base::limits::MEMBERS_MAX;

/// The number of file descriptors that a member may need for its files and peer connections.
const PER_MEMBER: u64 = 1024;

/// Raises the limit to accommodate the given numbers of clients and members. With the common default of 1,024, clients
/// could use up all the descriptors and leave none for the node's next log. Idle connections to the peer port could do
/// the same, so the function also makes room for them if the system allows it. Returns how many clients the limit
/// allows.
pub fn reserve(clients: usize, members: u16) -> usize {
    let own = PER_MEMBER * u64::from(members);
    let (wanted, Rlimit { current, maximum }) = (own + clients as u64, getrlimit(Resource::Nofile));
    let ample = wanted + MEMBERS_MAX as u64 * u64::from(members);
    let Some(current) = current.filter(|&current| current < ample) else { return clients };
    let raised = maximum.map_or(ample, |maximum| maximum.min(ample));
    let limit =
        setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum }).map_or(current, |()| raised);
    if limit >= wanted {
        return clients;
    }
    let allowed = clients.min(limit.saturating_sub(own).max(limit / 4) as usize);
    warn!(
        "the open-file limit is {limit}, which allows only {allowed} clients: raise the limit to {wanted} \
         (`ulimit -n`, or LimitNOFILE in systemd)"
    );
    allowed
}
