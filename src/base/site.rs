//! [`Site`]: the failure domains of a node.

use alloc::borrow::Cow;
use core::fmt;

use crate::base::codec::{Malformed, encode_as_bytes};
use crate::base::id::Zone;
use crate::base::name::Name;
use crate::base::sorted::SortedSet;

/// The byte that separates the zone from the host in an encoded site. This byte never occurs in UTF-8, so a build
/// without host support rejects any site that has a host instead of computing a different placement.
const SEPARATOR: u8 = 0xff;

/// A node's zone and the machine it runs on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Site {
    pub zone: Zone,
    /// The machine's name within its zone, or `None` if the node has a machine to itself. Nodes on the same host fail
    /// together, so at most one of them serves as a replica or stand-in for any given key.
    pub host: Option<Name>,
}

impl Site {
    /// Returns whether the nodes at these two sites share a host. The nodes must be distinct.
    pub fn shares_host(&self, other: &Site) -> bool {
        self.host.is_some() && self == other
    }

    /// Returns whether the zone and host names have valid lengths.
    pub fn is_valid(&self) -> bool {
        self.zone.0.is_valid() && self.host.as_ref().is_none_or(Name::is_valid)
    }

    /// Returns the number of distinct hosts among the given sites.
    pub fn count_hosts<'a>(sites: impl Iterator<Item = &'a Site>) -> usize {
        let mut named = SortedSet::new();
        sites.filter(|site| site.host.is_none() || named.insert(*site)).count()
    }

    fn to_bytes(&self) -> Cow<'_, [u8]> {
        match &self.host {
            Some(host) => [self.zone.0.as_bytes(), host.as_bytes()].join(&SEPARATOR).into(),
            None => self.zone.0.as_bytes().into(),
        }
    }

    fn from_bytes(bytes: &[u8]) -> Result<Site, Malformed> {
        let name = |bytes| core::str::from_utf8(bytes).map(Name::from).map_err(|_| Malformed);
        let mut names = bytes.splitn(2, |&byte| byte == SEPARATOR).map(name);
        Ok(Site { zone: Zone(names.next().ok_or(Malformed)??), host: names.next().transpose()? })
    }
}

encode_as_bytes!(Site);

impl From<Zone> for Site {
    fn from(zone: Zone) -> Site {
        Site { zone, host: None }
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Some(host) => write!(f, "{} on {host}", self.zone),
            None => self.zone.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::codec::{decode, encode};

    fn site(zone: &str, host: Option<&str>) -> Site {
        Site { zone: Zone(zone.into()), host: host.map(Name::from) }
    }

    #[test]
    fn a_site_without_a_host_is_encoded_like_its_zone() {
        let (alone, shared) = (site("west", None), site("west", Some("box")));
        assert_eq!(encode(&alone), encode(&alone.zone));
        assert_eq!(decode::<Zone>(&encode(&shared)), Err(Malformed));
        assert_eq!([&alone, &shared].map(|site| decode(&encode(site))), [Ok(alone), Ok(shared)]);
    }

    #[test]
    fn nodes_share_a_host_only_if_they_name_the_same_zone_and_host() {
        let sites = [("a", Some("x")), ("a", Some("x")), ("b", Some("x")), ("a", None), ("a", None)];
        let sites = sites.map(|(zone, host)| site(zone, host));
        assert_eq!(Site::count_hosts(sites.iter()), 4);
        let shared = [1, 2].map(|other| sites[0].shares_host(&sites[other]));
        assert_eq!((shared, sites[3].shares_host(&sites[4])), ([true, false], false));
    }
}
