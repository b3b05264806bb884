//! [`Spread`]: the rule that the replicas of a slot are on distinct hosts and in as many zones as possible.

use alloc::vec::Vec;

use crate::base::limits::PerReplica;
use crate::base::site::Site;
use crate::base::sorted::SortedMap;

/// The fewest replicas for which [`Spread::surviving_a_zone`] adds a rule. With fewer, a minority is a single replica,
/// and the ring already prefers distinct zones.
pub const CAPPED_WIDTH_MIN: usize = 5;

/// The failure domains of a layout. A member is identified by its index in the layout.
#[derive(PartialEq, Eq)]
pub struct Spread {
    /// For each member, the first member in the same zone.
    zones: Vec<u32>,
    /// For each member, the first member on the same host.
    hosts: Vec<u32>,
    /// The number of replicas of a slot.
    width: usize,
    /// The number of zones that the replicas of a slot span.
    span: usize,
    /// The most replicas of a slot that one zone may hold.
    per_zone: usize,
}

impl Spread {
    pub fn new<'a>(sites: impl Iterator<Item = &'a Site>, width: usize) -> Spread {
        let (mut in_zone, mut on_host) = (SortedMap::new(), SortedMap::new());
        let number = |(index, site): (u32, &'a Site)| {
            let host = if site.host.is_some() { *on_host.entry(site).or_insert(index) } else { index };
            (*in_zone.entry(&site.zone).or_insert(index), host)
        };
        let (zones, hosts) = (0..).zip(sites).map(number).unzip();
        Spread { zones, hosts, width, span: width.min(in_zone.len()), per_zone: width }
    }

    /// Adds the rule that a majority of the replicas survives the loss of any zone. If there are too few zones or hosts
    /// for that, a zone holds as few replicas as they allow. The ring alone may put three of five replicas into one of
    /// three zones, or five of six into one of two.
    pub fn surviving_a_zone(self) -> Spread {
        if self.width < CAPPED_WIDTH_MIN {
            return self;
        }
        let (minority, mut hosts) = ((self.width - 1) / 2, SortedMap::<u32, usize>::new());
        for (_, &first) in (0..).zip(&self.hosts).filter(|&(member, &first)| member == first) {
            *hosts.entry(self.zones[first as usize]).or_default() += 1;
        }
        let room = |cap: usize| hosts.values().map(|&count| count.min(cap)).sum::<usize>();
        let per_zone = (minority..self.width).find(|&cap| room(cap) >= self.width).unwrap_or(self.width);
        Spread { per_zone, ..self }
    }

    /// Returns how many of the `others` are in the zone of `member`.
    fn neighbours(&self, member: u32, others: &[u32]) -> usize {
        others.iter().filter(|&&other| self.zones[other as usize] == self.zones[member as usize]).count()
    }

    /// Returns whether `members` may be the replicas of a slot.
    pub fn allows(&self, members: &[u32]) -> bool {
        let distinct = |domains| {
            (0..members.len()).filter(|&at| !is_represented(members[at], &members[..at], domains)).count()
        };
        members.len() == self.width
            && members.iter().all(|&member| (member as usize) < self.hosts.len())
            && distinct(&self.hosts) == self.width
            && distinct(&self.zones) == self.span
            && members.iter().all(|&member| self.neighbours(member, members) <= self.per_zone)
    }

    /// Returns the first members of `walk` that may be the replicas of a slot. Members in distinct zones come first.
    pub fn choose(&self, walk: impl Iterator<Item = u32>) -> PerReplica<u32> {
        let (mut chosen, mut sharing) = (PerReplica::new(), PerReplica::new());
        for member in walk {
            if chosen.len() == self.span && chosen.len() + sharing.len() >= self.width {
                break;
            }
            if is_represented(member, &chosen, &self.hosts) || is_represented(member, &sharing, &self.hosts) {
                continue;
            }
            if !is_represented(member, &chosen, &self.zones) {
                chosen.push(member);
            } else if sharing.len() < self.width && 1 + self.neighbours(member, &sharing) < self.per_zone {
                sharing.push(member);
            }
        }
        assert_eq!(chosen.len(), self.span, "the walk should find a member in each required zone");
        chosen.extend(sharing.into_iter().take(self.width - self.span));
        chosen
    }
}

/// Returns whether one of the `others` is in the same failure domain as `member`.
fn is_represented(member: u32, others: &[u32], domains: &[u32]) -> bool {
    others.iter().any(|&other| domains[other as usize] == domains[member as usize])
}
