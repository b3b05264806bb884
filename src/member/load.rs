//! The scaling policy: derives the required cluster size from the members' [loads](crate::member::meter).
//!
//! Latency is not used as a signal, because it also rises when a single key is hot, in which case adding members does
//! not help.

use core::cmp::Ordering;

use crate::base::codec::{Decode, Encode};
use crate::base::time::{Duration, Instant};

/// The target mean load, in percent, after a cluster grows.
const TARGET: usize = 60;
/// The mean load above which a cluster grows.
const BUSY: usize = 70;
const FULL: usize = 80;
/// The mean disk usage above which a cluster grows even if a member is down or data is moving.
pub const URGENT: usize = 90;
/// A cluster shrinks if the load on the remaining members would stay below this threshold.
const IDLE: usize = 50;
/// A lull cancels this many times its length of high load. If it cancelled all of it, a member that keeps restarting
/// under the load would prevent growth, because it reports no load at first.
const LULL_COST: u64 = 8;

/// The load that a node publishes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Load {
    /// The node's highest [signal](crate::member::meter::Signals), in percent.
    pub busy: u8,
    /// File system usage, in percent. A node that rejects writes for lack of space reports 100.
    pub fill: u8,
}

impl Load {
    pub fn is_high(self) -> bool {
        usize::from(self.busy) > BUSY
    }

    pub fn has_space(self) -> bool {
        self.fill < 100
    }

    /// Returns how far the node's load exceeds the policy's target.
    pub fn excess(self) -> usize {
        usize::from(self.busy).saturating_sub(TARGET)
    }
}

/// The inputs that determine the desired cluster size.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClusterLoad {
    pub members: usize,
    /// The total load across all members.
    pub busy: usize,
    pub fill: usize,
    /// The highest disk usage of any member.
    pub fullest: usize,
    /// The part of `busy` that more members would not relieve: the [excess](Load::excess) on the replicas of hot slots.
    pub hot: usize,
    /// The minimum number of members required by the replica count and the zones.
    pub least: usize,
    /// Whether a member is down or data is moving. Both cause transient load.
    pub is_disturbed: bool,
    /// Whether an operator has recently changed the layout.
    pub is_paused: bool,
}

impl ClusterLoad {
    /// Returns the desired cluster size for this load. In one step, a cluster can at most double in size or shrink by
    /// one member.
    pub fn wanted(self) -> usize {
        let ClusterLoad { members, busy, fill, fullest, hot, least, is_disturbed, is_paused } = self;
        let (divisible, fewer) = (busy.saturating_sub(hot), members.saturating_sub(1));
        let is_strained = divisible > BUSY * members || fill > FULL * members;
        // Every member fetches a share of the leaver's data, and the change waits for one that runs out of space.
        let has_room = fullest * members <= FULL * fewer;
        if is_paused {
            members
        } else if is_strained && !is_disturbed || fill > URGENT * members {
            divisible.max(fill).div_ceil(TARGET).min(2 * members)
        } else if busy.max(fill) < IDLE * fewer && fewer >= least && has_room && !is_disturbed {
            fewer
        } else {
            members
        }
    }
}

/// The load on the members in a zone that holds a copy of every key. Members in other zones cannot relieve them.
#[derive(Clone, Copy, Debug)]
pub struct ZoneLoad {
    pub load: ClusterLoad,
    pub has_spares: bool,
}

/// Returns the desired size of a cluster in which each of the `zones` has to carry its own load.
pub fn wanted_with(cluster: ClusterLoad, zones: &[ZoneLoad]) -> usize {
    let strained = zones.iter().filter(|zone| zone.load.wanted() > zone.load.members);
    if strained.clone().next().is_some() {
        // An autoscaler may keep adding nodes to the wrong zones, so it gets no more than an even spread would need.
        let curable =
            strained.filter(|zone| zone.has_spares || cluster.members < zones.len() * zone.load.wanted());
        return cluster.members + curable.map(|zone| zone.load.wanted() - zone.load.members).sum::<usize>();
    }
    match zones.is_empty() || zones.iter().any(|zone| zone.load.wanted() < zone.load.members) {
        true => cluster.wanted(),
        false => cluster.members,
    }
}

/// Returns whether the `heirs`, each given as its load and its number of slots, can take over another `share` of slots
/// without any of them filling up, and without becoming so busy that the cluster would grow again.
pub fn can_take_over(heirs: impl Iterator<Item = (Load, usize)>, share: usize) -> bool {
    let (mut members, mut held, mut busy, mut fullest) = (0, 0, 0, 0);
    for (load, slots) in heirs {
        (members, held) = (members + 1, held + slots);
        (busy, fullest) = (busy + usize::from(load.busy), fullest.max(usize::from(load.fill)));
    }
    fullest * (held + share) <= FULL * held && busy * (held + share) <= BUSY * members * held
}

/// Defers resizing until the load has been high or low for a sustained period.
#[derive(Clone, Debug, Default, Hash)]
pub struct Trend {
    /// The member count, the resize direction, and the time at which either last changed.
    steady: Option<((usize, Ordering), Instant)>,
    /// For how long the load had been high when `steady` began, less the cost of the lulls since.
    credit: Duration,
}

impl Trend {
    /// Returns the current target size of the cluster.
    pub fn follow(
        &mut self,
        (members, wanted): (usize, usize),
        grow_after: Duration,
        shrink_after: Duration,
        now: Instant,
    ) -> usize {
        let state = (members, wanted.cmp(&members));
        if let Some(((before, direction), since)) = self.steady.take_if(|(steady, _)| *steady != state) {
            self.credit.0 = match direction {
                _ if before != members => 0,
                Ordering::Greater => self.credit.0.saturating_add(now.since(since).0).min(grow_after.0),
                _ => self.credit.0.saturating_sub(now.since(since).0.saturating_mul(LULL_COST)),
            };
        }
        let (_, since) = *self.steady.get_or_insert((state, now));
        let wait = if wanted > members { grow_after.0.saturating_sub(self.credit.0) } else { shrink_after.0 };
        if now.since(since).0 >= wait { wanted } else { members }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn load(members: usize, busy: usize, fill: usize) -> ClusterLoad {
        ClusterLoad {
            members,
            busy: busy * members,
            fill: fill * members,
            least: 3,
            ..ClusterLoad::default()
        }
    }

    #[test]
    fn the_cluster_size_tracks_cpu_and_disk_usage() {
        for (load, wanted) in [
            (load(5, 70, 80), 5),
            (load(5, 71, 0), 6),
            (load(5, 100, 0), 9),
            (load(5, 0, 81), 7),
            (load(5, 40, 0), 5),
            (load(5, 0, 40), 5),
            (load(5, 39, 39), 4),
            (ClusterLoad { fullest: 64, ..load(5, 0, 30) }, 4),
            (ClusterLoad { fullest: 65, ..load(5, 0, 30) }, 5),
            (load(3, 0, 0), 3),
            (ClusterLoad { is_disturbed: true, ..load(5, 0, 0) }, 5),
            (ClusterLoad { is_disturbed: true, ..load(5, 100, 90) }, 5),
            (ClusterLoad { is_disturbed: true, ..load(5, 0, 91) }, 8),
            (ClusterLoad { hot: 3 * 40, ..load(3, 100, 0) }, 3),
            (ClusterLoad { hot: 3 * 40, ..load(3, 100, 81) }, 5),
            (ClusterLoad { hot: 3 * 30, ..load(30, 90, 0) }, 44),
            (ClusterLoad { hot: 3 * 40, ..load(7, 50, 0) }, 7),
            (ClusterLoad { is_paused: true, ..load(5, 100, 91) }, 5),
            (ClusterLoad { is_paused: true, ..load(5, 0, 0) }, 5),
        ] {
            assert_eq!(load.wanted(), wanted, "{load:?}");
        }
    }

    #[test]
    fn each_zone_is_sized_for_its_own_load() {
        // Each zone holds all the data, which would fill one disk to the given percentage.
        let wanted = |sizes: [usize; 3], fill, has_spares| {
            let zone = |members| ClusterLoad { members, fill, least: 1, ..ClusterLoad::default() };
            let cluster = ClusterLoad { fill: 3 * fill, least: 3, ..zone(sizes.iter().sum()) };
            wanted_with(cluster, &sizes.map(|members| ZoneLoad { load: zone(members), has_spares }))
        };
        assert_eq!([wanted([1, 1, 1], 81, false), wanted([2, 2, 1], 81, false)], [6, 6]);
        assert_eq!([wanted([3, 2, 1], 81, false), wanted([3, 2, 1], 81, true)], [6, 7]);
        assert_eq!([wanted([2, 2, 2], 50, false), wanted([2, 2, 2], 49, false)], [6, 5]);
    }

    #[test]
    fn only_sustained_load_resizes_the_cluster() {
        let mut trend = Trend::default();
        let mut follow =
            |busy, at| trend.follow((5, load(5, busy, 0).wanted()), Duration(10), Duration(100), Instant(at));
        assert_eq!(
            [follow(90, 0), follow(60, 8), follow(90, 10), follow(90, 19), follow(90, 20)],
            [5, 5, 5, 5, 8]
        );
        assert_eq!([follow(10, 30), follow(10, 129), follow(10, 130)], [5, 5, 4]);
    }

    #[test]
    fn a_brief_lull_only_postpones_growth() {
        let mut trend = Trend::default();
        let mut follow = |busy, at| {
            trend.follow((5, load(5, busy, 0).wanted()), Duration(100), Duration(999), Instant(at))
        };
        assert_eq!(
            [follow(90, 0), follow(60, 90), follow(90, 91), follow(90, 108), follow(90, 109)],
            [5, 5, 5, 5, 8]
        );
    }

    proptest! {
        #[test]
        fn load_noise_of_ten_percent_never_reverses_a_resize(
            members in 3..200usize, busy in 0..=100usize, noise in 90..=110usize
        ) {
            let before = load(members, busy, 0);
            let after = ClusterLoad { members: before.wanted(), busy: before.busy * noise / 100, ..before };
            let (first, second) = (after.members.cmp(&members), after.wanted().cmp(&after.members));
            prop_assert!(first.is_eq() || second != first.reverse());
        }
    }

    #[test]
    fn heirs_take_over_only_a_share_that_leaves_them_neither_full_nor_busy() {
        for (load, most) in [(Load { busy: 0, fill: 40 }, 200), (Load { busy: 70, fill: 0 }, 200)] {
            let heirs = [(load, 100), (Load::default(), 100)];
            assert_eq!([most, most + 1].map(|share| can_take_over(heirs.into_iter(), share)), [true, false]);
        }
        assert!(can_take_over(core::iter::empty(), 1));
    }
}
