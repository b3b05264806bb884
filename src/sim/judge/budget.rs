//! The budget: how much data damage a cluster must survive.
//!
//! By default, a fault may destroy data on a disk only if two conditions are met. First, a complete copy of every
//! acknowledged version must survive the fault. Second, no other disk may have been damaged shortly before this fault
//! (within the maximum duration of a request), because an in-flight acknowledgement may rely on both disks. A fault
//! that violates either condition is refused. The loss of an acknowledged write therefore always indicates a bug in the
//! store. Reports show how many faults were refused. If N is ever 1 or the cluster has a single member, no data may be
//! destroyed at all, because a node can repair damage only with data from another replica. The last copy of the
//! cluster's layout is always spared, even without a budget. After an old copy of a disk is restored, the node may
//! resume writing as its spare actor. Any write whose dot the node would then cover counts as destroyed.

use crate::base::time::Duration;
use crate::sim::judge::ghost::{Ghost, Harm};

/// Returns whether the budget allows `harm`. `lost` is the number of acknowledged versions whose last copies the harm
/// would destroy, and `within` is the maximum duration of a request.
pub fn allows(unrestricted: bool, ghost: &Ghost, harm: &Harm, within: Duration, lost: usize) -> bool {
    let soon = ghost.harmed_within(harm.at, within).any(|node| node != harm.node);
    unrestricted || (lost == 0 && !soon)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;
    use crate::sim::judge::ghost::Losses;

    fn harm(at: u64, node: usize) -> Harm {
        Harm { at: Instant(at * 1_000_000_000), node, forgets: true }
    }

    #[test]
    fn the_budget_forbids_destroying_the_last_copy_or_damaging_two_disks_at_once() {
        let second = Duration::from_secs(1);
        let mut ghost = Ghost::default();
        assert!(allows(false, &ghost, &harm(10, 1), second, 0));
        assert!(!allows(false, &ghost, &harm(10, 1), second, 1));
        ghost.note(harm(10, 1), Losses::default());
        assert!(!allows(false, &ghost, &harm(11, 2), second, 0));
        assert!(allows(false, &ghost, &harm(11, 1), second, 0));
        assert!(allows(false, &ghost, &harm(12, 2), second, 0));
    }

    #[test]
    fn without_a_budget_everything_is_allowed() {
        let mut ghost = Ghost::default();
        ghost.note(harm(10, 1), Losses::default());
        assert!(allows(true, &ghost, &harm(10, 2), Duration::from_secs(1), 9));
    }
}
