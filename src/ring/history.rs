//! [`History`]: the layouts in force.
//!
//! Normally, only one layout is in force. During a layout change, the next layout is also in force, and every operation
//! needs a quorum under both (as in "RAMBO", Lynch and Shvartsman, DISC 2002). The older layout stays in force until
//! the nodes that gain slots have received their data.

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode};
use crate::base::id::NodeId;
use crate::ring::layout::{Layout, LayoutId, Member};

/// The maximum number of layouts that can be in force at the same time.
pub const LIVE_MAX: usize = 6;
/// The number of layouts in force beyond which only a change that abandons a node's data may add one. The layouts in
/// force may be waiting for that very node, so such a change cannot wait for them to be retired.
pub const ORDINARY_MAX: usize = 3;
/// A forced layout's version is a multiple of this number. Forcing a layout skips at least this many versions.
const ERA: u32 = 1000;
/// Forcing gives different results for any two versions that are less than this far apart. A higher number would use up
/// the versions faster.
const ORIGINS: u32 = 100;

/// The layouts in force, oldest first. Their versions are consecutive unless a layout was forced.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct History(Vec<Layout>);

impl From<Layout> for History {
    fn from(layout: Layout) -> History {
        History([layout].into())
    }
}

impl History {
    /// Returns whether a correct node could have sent this history.
    pub fn is_valid(&self) -> bool {
        let follows = |(one, next): (&Layout, &Layout)| {
            next.version > one.version && next.founding == one.founding && next.strong == one.strong
        };
        (1..=LIVE_MAX).contains(&self.0.len())
            && self.0.iter().all(|layout| layout.validate().is_ok())
            && self.0.iter().zip(self.0.iter().skip(1)).all(follows)
    }

    /// Returns the layouts in force, oldest first.
    pub fn layouts(&self) -> &[Layout] {
        &self.0
    }

    pub fn newest(&self) -> &Layout {
        self.0.last().expect("a history is never empty")
    }

    /// Returns whether any layout so far may have been forced.
    pub fn may_have_been_forced(&self) -> bool {
        self.newest().version >= ERA
    }

    /// Returns the versions of the newest and oldest layouts in force.
    pub fn versions(&self) -> (u32, u32) {
        (self.newest().version, self.0.first().map_or(0, |oldest| oldest.version))
    }

    /// Returns whether more than one layout is in force.
    pub fn is_changing(&self) -> bool {
        self.0.len() > 1
    }

    /// Returns all members of the layouts in force, sorted and without duplicates.
    pub fn nodes(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.0.iter().flat_map(Layout::nodes).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Returns the history with `next` appended as the newest layout, or `None` if that would put too many layouts in
    /// force.
    pub fn followed_by(&self, next: Layout) -> Option<History> {
        assert!(next.id().is_next_of(self.newest().id()), "layouts must be decided one at a time");
        (self.room() > 0).then(|| History(self.0.iter().cloned().chain([next]).collect()))
    }

    /// Returns the history that results when member `by` forces `next` without a majority. The new version encodes
    /// the last digits of the current version and the rank of `by` among the current members. The two sides of a
    /// partition therefore force different versions, unless they start a multiple of [`ORIGINS`] versions apart.
    pub fn forced(&self, mut next: Layout, by: NodeId) -> Option<History> {
        // Departing members rank after the current ones.
        let (version, rank) =
            (self.newest().version, self.newest().nodes().chain(self.nodes()).position(|node| node == by)?);
        let era = (version / ERA / ORIGINS + 2 + rank as u32) * ORIGINS + version % ORIGINS;
        next.version = era.checked_mul(ERA)?;
        (self.room() > 0).then(|| History(self.0.iter().cloned().chain([next]).collect()))
    }

    /// Returns whether data is still moving because of a forced layout.
    pub fn is_forced(&self) -> bool {
        let (newest, oldest) = self.versions();
        newest - oldest >= ERA
    }

    /// Returns whether a layout has been forced since the same cluster's history was `earlier`.
    pub fn is_forced_since(&self, earlier: &History) -> bool {
        earlier.precedes_force(self.id())
    }

    /// Returns whether a layout of this cluster has been forced between this history and the layout `later`.
    pub fn precedes_force(&self, later: LayoutId) -> bool {
        let own = self.id();
        // Ordinary changes pass a multiple of `ERA` too, but in small steps.
        later.founding == own.founding
            && later.version / ERA > own.version / ERA
            && later.version - own.version >= ERA / 2
    }

    /// Returns how many more layouts the members can agree on before older ones must be retired.
    pub fn room(&self) -> usize {
        LIVE_MAX.saturating_sub(self.0.len())
    }

    /// Returns whether the remaining room is reserved for changes that abandon a node's data. A forced layout may have
    /// used up the ordinary share, so less is reserved after it. One layout that only lists a new disk is free, because
    /// it must not keep an operator from aborting the change.
    pub fn is_crowded(&self) -> bool {
        let lists_disk = |(one, next): (&Layout, &Layout)| {
            let ageless = |member: &Member| Member { birth: 0, ..member.clone() };
            let (before, after) = (one.members(), next.members());
            one.n == next.n && before != after && before.iter().map(ageless).eq(after.iter().map(ageless))
        };
        let free = usize::from(self.0.iter().zip(self.0.iter().skip(1)).any(lists_disk));
        self.0.len() >= if self.is_forced() { LIVE_MAX - 1 } else { ORDINARY_MAX + free }
    }

    /// Returns whether to ignore the data that `node` holds under an older layout. A node that was forcibly removed may
    /// have kept running with the majority, so its clocks can claim to cover writes that it has never seen.
    pub fn disowns(&self, node: NodeId) -> bool {
        self.is_forced() && self.newest().is_lost(node)
    }

    /// Returns whether the change in progress admits `node`.
    pub fn is_joining(&self, node: NodeId) -> bool {
        self.newest().member(node).is_some() && self.0[0].member(node).is_none()
    }

    /// Returns whether a forced layout has skipped `version`.
    pub fn skips(&self, version: u32) -> bool {
        let (newest, oldest) = self.versions();
        (oldest..newest).contains(&version) && self.0.iter().all(|layout| layout.version != version)
    }

    /// Returns the history that remains once all layouts except the newest have been retired.
    pub fn settled(&self) -> History {
        History::from(self.newest().clone())
    }

    /// Merges this history with another node's. The result omits every layout that either node has retired. Returns
    /// `None` if this node learns nothing new.
    pub fn merged(&self, other: &History) -> Option<History> {
        let (ours, theirs) = (self.0.first()?.version, other.0.first()?.version);
        let newer = if other.newest().version > self.newest().version { other } else { self };
        // Nodes that were declared lost may have moved data among themselves. Such moves do not retire any layout on
        // this node.
        let oldest = Some(ours.max(theirs)).filter(|&oldest| !newer.skips(oldest)).unwrap_or(0);
        let layouts = newer.0.iter().filter(|layout| layout.version >= oldest);
        let merged = History(layouts.cloned().collect());
        (!merged.0.is_empty() && merged != *self).then_some(merged)
    }

    /// Returns whether this node's cluster must yield to the cluster of `other`, which has the same name but was
    /// founded separately. Two such clusters can arise if the first seed node loses its disk and founds a new cluster.
    /// A cluster that has never had any member but its founder yields to any other; otherwise, the younger cluster
    /// yields.
    ///
    /// If the same node founded both clusters and was the only member of each, the older cluster yields, because it
    /// ceased to exist when that node lost its disk.
    pub fn yields_to(&self, other: &History) -> bool {
        let (ours, theirs) = (self.newest().founding, other.newest().founding);
        match (self.lone_founder(), other.lone_founder()) {
            (Some(one), Some(another)) if one.node == another.node => ours < theirs,
            (one, another) => (another.is_some(), theirs) < (one.is_some(), ours),
        }
    }

    /// Returns whether this cluster yields to `other`, but only on the word of one of its members. A spare or a former
    /// member can outlive its cluster, whose layout nobody could then change. A lone founder believes any node of a
    /// larger cluster, because it has probably lost its disk and must stop accepting writes.
    pub fn yields_only_to_members(&self, other: &History) -> bool {
        self.newest().founding != other.newest().founding
            && self.yields_to(other)
            && (self.lone_founder().is_none() || other.lone_founder().is_some())
    }

    /// Returns the founder if this history shows that the cluster has never had another member.
    pub fn lone_founder(&self) -> Option<&Member> {
        match self.newest().members() {
            [founder] if self.newest().version == 1 => Some(founder),
            _ => None,
        }
    }

    pub fn id(&self) -> LayoutId {
        self.newest().id()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::Zone;
    use crate::base::time::WallTime;
    use crate::ring::layout::{Founding, Member};

    fn layout(version: u32, members: u64) -> Layout {
        let member = |node| Member::new(NodeId(node), Zone("z".into()), 1, node);
        Layout::new(version, 3, (1..=members).map(member).collect()).expect("valid")
    }

    fn history(versions: core::ops::RangeInclusive<u32>) -> History {
        History(versions.map(|version| layout(version, 3)).collect())
    }

    #[test]
    fn a_history_has_a_bounded_length_and_ascending_versions() {
        assert!(history(3..=8).is_valid() && !history(3..=9).is_valid());
        assert!(!History(Vec::new()).is_valid());
        assert!(!History([layout(3, 3), layout(3, 3)].into()).is_valid());
        assert_eq!(history(1..=6).followed_by(layout(7, 3)), None);
        assert_eq!(history(2..=2).followed_by(layout(3, 3)), Some(history(2..=3)));
    }

    #[test]
    fn a_layout_that_only_lists_new_disks_leaves_room_for_an_abort() {
        let second = layout(2, 3);
        let reborn = second.members().iter().map(|member| Member { birth: 99, ..member.clone() });
        let third = Layout::new(3, 3, reborn.collect()).expect("valid");
        let listed = history(1..=2).followed_by(third).expect("there is room");
        assert!(history(1..=3).is_crowded() && !listed.is_crowded());
        assert!(listed.followed_by(layout(4, 3)).expect("there is room").is_crowded());
    }

    #[test]
    fn a_merge_keeps_the_newest_layouts_and_drops_retired_ones() {
        let merged = |one, other| history(one).merged(&history(other));
        assert_eq!(merged(1..=1, 1..=2), Some(history(1..=2)));
        assert_eq!(merged(1..=2, 2..=2), Some(history(2..=2)));
        assert_eq!(merged(1..=2, 2..=3), Some(history(2..=3)));
        assert_eq!(merged(2..=3, 1..=2), None);
        assert_eq!(merged(1..=1, 3..=4), Some(history(3..=4)));
        assert_eq!(merged(3..=4, 1..=1), None);
        assert_eq!(merged(2..=2, 2..=2), None);
    }

    #[test]
    fn a_version_skipped_by_a_forced_layout_retires_no_layouts() {
        let forced = history(1..=4).forced(layout(5, 3), NodeId(1)).expect("there is room");
        assert!(forced.is_valid() && forced.room() == 1);
        let versions = |own| history(own).merged(&forced).expect("news").versions();
        assert_eq!([versions(1..=4), versions(2..=4), versions(5..=6)], [1, 2, 1].map(|it| (204_000, it)));
    }

    #[test]
    fn the_thousandth_layout_does_not_count_as_forced() {
        let earlier = history(998..=999);
        let forced = earlier.forced(layout(1000, 3), NodeId(1)).expect("there is room");
        assert!(forced.is_forced_since(&earlier) && !history(999..=1001).is_forced_since(&earlier));
    }

    #[test]
    fn the_sides_of_a_partition_force_different_versions() {
        let mut seen = crate::base::sorted::SortedSet::new();
        // The members' IDs have the same last digits, and their ranks change from one layout to the next.
        for version in (1..=100).chain(999_950..1_000_050) {
            let nodes = (0..4).map(|rank| (u64::from(version) + rank) * 1000);
            let members = nodes.map(|node| Member::new(NodeId(node), Zone("z".into()), 1, node));
            let layout = Layout::new(version, 3, members.collect()).expect("valid");
            for by in layout.nodes() {
                let forced = History::from(layout.clone()).forced(layout.clone(), by).expect("there is room");
                assert!(forced.is_forced() && seen.insert(forced.newest().version), "{by} from {version}");
            }
        }
    }

    #[test]
    fn exactly_one_of_two_clusters_with_the_same_name_yields() {
        let founded = |at, members| {
            let mut layout = layout(1, members);
            layout.founding = Founding { at: WallTime(at), id: 1 };
            History::from(layout)
        };
        let (single, large, older) = (founded(5, 1), founded(9, 3), founded(8, 3));
        assert!(single.yields_to(&large) && !large.yields_to(&single));
        assert!(large.yields_to(&older) && !older.yields_to(&large));
        assert!(!large.yields_to(&large));
    }
}
