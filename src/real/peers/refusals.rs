//! [`Refusals`]: the peers that are running but reject this node, for example because the secrets differ.

use std::collections::{BTreeMap, BTreeSet};
use std::string::String;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::base::id::Address;

/// How long a failure is reported. A link without frames makes no attempts, so an older failure proves nothing.
const RECENT: Duration = Duration::from_secs(10);

/// The results of the links' latest connection attempts. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Refusals(Arc<Mutex<Attempts>>);

#[derive(Debug, Default)]
struct Attempts {
    reasons: BTreeMap<String, String>,
    accepted_by: BTreeSet<String>,
    /// The time and the reason of the latest failure, for each address that repeatedly fails without a refusal.
    failures: BTreeMap<String, (Instant, String)>,
}

impl Refusals {
    fn attempts(&self) -> MutexGuard<'_, Attempts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn note_refused(&self, address: &str, reason: String) {
        let mut attempts = self.attempts();
        attempts.failures.remove(address);
        attempts.reasons.insert(address.into(), reason);
    }

    pub fn note_failed(&self, address: &str, reason: String, now: Instant) {
        self.forget(address);
        self.attempts().failures.insert(address.into(), (now, reason));
    }

    pub fn note_connected(&self, address: &str) {
        self.forget(address);
        self.attempts().accepted_by.insert(address.into());
    }

    pub fn forget(&self, address: &str) {
        let mut attempts = self.attempts();
        attempts.reasons.remove(address);
        attempts.accepted_by.remove(address);
        attempts.failures.remove(address);
    }

    /// Returns the reason for each address that refuses this node.
    pub fn reasons(&self) -> BTreeMap<String, String> {
        self.attempts().reasons.clone()
    }

    /// Returns the reason for each address at which this node has recently found no peer.
    pub fn failures(&self, now: Instant) -> BTreeMap<String, String> {
        let attempts = self.attempts();
        let recent = attempts.failures.iter().filter(|(_, (at, _))| now.duration_since(*at) < RECENT);
        recent.map(|(address, (_, reason))| (address.clone(), reason.clone())).collect()
    }

    /// Returns whether a node refuses this one's credentials and none accepts them, apart from the process's `own`
    /// members. A firewall or another kind of server does not count.
    pub fn is_shut_out(&self, own: &[Address]) -> bool {
        let attempts = self.attempts();
        attempts.accepted_by.iter().all(|peer| own.iter().any(|own| *own.0 == **peer))
            && attempts
                .reasons
                .values()
                .any(|reason| reason.contains("secret") || reason.contains("certificate"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::peers::greeting::Refusal;
    use std::string::ToString;

    #[test]
    fn a_failure_is_reported_until_it_is_old_or_the_link_connects() {
        let (refusals, now) = (Refusals::default(), Instant::now());
        refusals.note_failed("a:1", "timed out".into(), now);
        assert!(refusals.failures(now).keys().eq(["a:1"]) && refusals.reasons().is_empty());
        assert!(refusals.failures(now + RECENT).is_empty());
        refusals.note_connected("a:1");
        assert!(refusals.failures(now).is_empty());
    }

    #[test]
    fn a_node_is_shut_out_only_while_peers_refuse_it_and_none_has_accepted_it() {
        let (refusals, own) = (Refusals::default(), [Address("own:2".into())]);
        refusals.note_connected("own:2");
        refusals.note_refused("web:80", Refusal::Protocol.to_string());
        assert!(!refusals.is_shut_out(&own));
        refusals.note_refused("a:1", Refusal::Secrets.to_string());
        assert!(refusals.is_shut_out(&own));
        refusals.note_connected("b:1");
        assert!(!refusals.is_shut_out(&own));
        refusals.note_connected("a:1");
        assert!(refusals.reasons().keys().eq(["web:80"]));
    }
}
