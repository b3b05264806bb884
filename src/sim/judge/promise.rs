//! A [`Promise`] records what a write acknowledgement guarantees: how many disks hold the write and how those disks are
//! distributed across zones.
//!
//! The coordinator reports how many disks have the write. The client's request determines how these disks must be
//! distributed: `local-quorum` means a majority of the replicas in the coordinator's zone, and `each-quorum` means a
//! majority of the replicas in every zone. The judge computes these majorities itself, from the zones in the scenario.
//! It relies on the coordinator only for the list of the key's replicas, which the
//! [`placement`](crate::sim::judge::check::placement) check verifies.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::base::id::{NodeId, Zone};
use crate::base::site::Site;
use crate::base::sorted::{OrderBy, SortedSet};
use crate::base::time::Instant;
use crate::causal::dot::Dot;
use crate::node::config::Config;
use crate::node::consistency::{Durability, Options};
use crate::quorum::tally::Level;
use crate::ring::layout::Member;
use crate::sim::judge::ghost::newest_placement;
use crate::sim::judge::inspect::Inspect;
use crate::sim::scenario::Asked;
use crate::sim::world::World;
use crate::sim::world::host::{Host, host_of};

/// The durability guarantee implied by a write acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Promise {
    pub key: Bytes,
    pub dot: Dot,
    /// The number of nodes that have the write on disk, as data or as a hint.
    pub disks: u8,
    /// How the disks that hold the write must be spread across zones and quorums.
    pub places: Places,
    /// The replicas for which a stand-in may hold the write as a hint. Empty if no stand-in acknowledged the write.
    pub hinted: Vec<NodeId>,
    /// The zero-based index of the host that received the client's request.
    pub asked: usize,
    /// The ID that distinguishes the cluster of host `asked` from other clusters with the same name.
    pub founding: u32,
}

/// How the disks that hold a write must be spread across zones and quorums.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Places {
    /// The minimum number of distinct zones that the disks must span.
    pub zones: u8,
    /// The quorums, all of which must be satisfied.
    pub quorums: Vec<Quorum>,
}

/// A set of zero-based host indices. At least `enough` of these hosts must have the write on disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Quorum {
    pub hosts: Vec<usize>,
    pub enough: u8,
}

impl Places {
    /// Returns the placement requirements for a write sent to host `asked` with the given `options`. `replicas` lists
    /// the key's replicas, and `hints` is the number of hints that counted towards W.
    pub fn asked(
        nodes: &[&Config],
        asked: usize,
        options: &Options,
        replicas: &[NodeId],
        hints: u8,
    ) -> Places {
        let default = nodes[asked].consistency;
        let (levels, zones): (Few<Level, 2>, _) = match options.dw.unwrap_or(default.dw) {
            Durability::AsAcknowledged => {
                // Stand-ins can be in any zone, so W imposes no zone requirement if hints counted towards W.
                let w = (hints == 0).then(|| options.w.unwrap_or(default.w));
                let levels = w.into_iter().chain([options.pw.unwrap_or(default.pw)]);
                (levels.collect(), options.zones.unwrap_or(default.zones))
            }
            // With this setting, replicas that have the write only in memory also count towards W, PW and `zones`, so
            // only DW determines which disks must have the write.
            Durability::Replicas(level) => ([level].into(), 0),
        };
        let hosts = || replicas.iter().filter_map(|&id| host_of(id)).filter(|&host| host < nodes.len());
        let of_zone = |zone: &Zone| {
            let hosts: Vec<usize> = hosts().filter(|&host| nodes[host].site.zone == *zone).collect();
            let enough = (hosts.len() / 2 + 1) as u8;
            Quorum { hosts, enough }
        };
        let mut quorums = Vec::new();
        if levels.contains(&Level::LocalQuorum) {
            quorums.push(of_zone(&nodes[asked].site.zone));
        }
        if levels.contains(&Level::EachQuorum) {
            let zones: SortedSet<&Zone> = hosts().map(|host| &nodes[host].site.zone).collect();
            quorums.extend(zones.into_iter().map(of_zone));
        }
        Places { zones, quorums }
    }
}

/// Returns whether the configuration of one of the `replicas` names a zone that is not in the layout yet.
fn awaits_zone(world: &World, replicas: &[NodeId]) -> bool {
    let differs = |member: &Member| {
        let host = host_of(member.node).and_then(|host| world.hosts().get(host));
        replicas.contains(&member.node) && host.is_some_and(|host| host.site().zone != member.site.zone)
    };
    world.scenario().changes_layout()
        && newest_placement(world).is_some_and(|placement| placement.layout().members().iter().any(differs))
}

impl Promise {
    /// Returns the promise made by a write acknowledgement. `operation` is the write's index in the history.
    pub fn of(
        world: &World,
        operation: usize,
        dot: Dot,
        (disks, hints): (u8, u8),
        replicas: &[NodeId],
    ) -> Promise {
        let (scenario, operation) = (world.scenario(), &world.history()[operation]);
        let asked = operation.node as usize - 1;
        let options = &scenario.clients[world.clients[operation.client as usize].group].options;
        // Client options have no effect on registers.
        let places = match operation.is_strong || awaits_zone(world, replicas) {
            true => Places::default(),
            false => {
                let nodes: Vec<&Config> = world.hosts().iter().map(Host::config).collect();
                Places::asked(&nodes, asked, options, replicas, hints)
            }
        };
        let mut hinted = if hints > 0 { replicas } else { &[] }.to_vec();
        if hints > 0 && scenario.changes_layout() {
            // The coordinator may have other layouts than the node that the client contacted.
            let nodes = world.hosts().iter().filter_map(|host| host.node.as_ref());
            // A stand-in may have acknowledged a hint for a replica that has since been retired.
            hinted.extend(nodes.clone().flat_map(|node| node.hint_targets(&operation.key)));
            hinted.extend(nodes.flat_map(|node| node.replicas(&operation.key)));
            hinted.order();
            hinted.dedup();
        }
        let founding = world.hosts()[asked].node.as_ref().map_or(0, |node| node.sender().layout.founding);
        Promise { key: operation.key.clone(), dot, disks: disks + hints, places, hinted, asked, founding }
    }

    /// Returns the part of the promise that also holds during layout changes.
    ///
    /// During a layout change, more replicas than usual may have the write, and some of them will later discard it. In
    /// addition, the coordinator and the node that received the client's request may disagree about the replica set.
    /// The promise therefore covers at most as many copies as the client requested, or a majority for a register.
    pub fn across_changes(self, world: &World, operation: usize) -> Promise {
        let scenario = world.scenario();
        if !scenario.changes_layout() {
            return self;
        }
        let group = world.clients[world.history()[operation].client as usize].group;
        let config = Config { n: scenario.fewest_replicas(), ..scenario.nodes[self.asked].clone() };
        let copies = match world.history()[operation].is_strong {
            true => config.n / 2 + 1,
            false => Asked::of(&scenario.clients[group].options, &config).copies,
        };
        let disks = self.disks.min(copies).min(config.n);
        Promise { disks, places: Places::default(), ..self }
    }

    /// Returns a weakened promise that allows for the loss of the write from `harmed` disks.
    pub fn less(mut self, harmed: u8) -> Promise {
        let Places { zones, quorums } = &mut self.places;
        let counts = quorums.iter_mut().map(|quorum| &mut quorum.enough).chain([&mut self.disks, zones]);
        counts.for_each(|count| *count = count.saturating_sub(harmed));
        self
    }

    /// Explains how the promise would be broken if a power failure at `now` left the write only on the hosts in `left`.
    /// Returns `None` if the promise would be kept. `site` maps a host to its site. Nodes that share a machine count as
    /// one disk.
    pub fn broken<'a>(
        &self,
        now: Instant,
        left: &SortedSet<usize>,
        site: impl Fn(usize) -> &'a Site,
    ) -> Option<String> {
        let Promise { key, dot, disks, places, .. } = self;
        let told = |promised: String, found: usize| {
            format!(
                "write {dot} to {key:?} was promised {promised}; a power failure at {now} would leave it on {found}"
            )
        };
        let on = |count: u8| format!("on {count} {}", if count == 1 { "disk" } else { "disks" });
        let machines = Site::count_hosts(left.iter().map(|&host| site(host)));
        if machines < usize::from(*disks) {
            return Some(told(on(*disks), machines));
        }
        let zones = || left.iter().map(|&host| &site(host).zone).collect::<SortedSet<_>>().len();
        if places.zones > 0 && zones() < usize::from(places.zones) {
            return Some(told(format!("on disks in {} zones", places.zones), zones()));
        }
        let found = |quorum: &Quorum| quorum.hosts.iter().filter(|host| left.contains(host)).count();
        let short = places.quorums.iter().find(|quorum| found(quorum) < usize::from(quorum.enough))?;
        let hosts: Vec<String> = short.hosts.iter().map(|host| format!("n{}", host + 1)).collect();
        let among = if hosts.is_empty() { "no replicas".into() } else { hosts.join(" ") };
        Some(told(format!("{} among {among}", on(short.enough)), found(short)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::scenario::Scenario;
    use std::vec;

    /// Returns a write's placement requirements. n1 and n2 are in zone a, n3 is in zone b, and n4 is in zone c. The
    /// replicas are n1, n2 and n3.
    fn places(clients: &str, asked: usize) -> Places {
        places_with_hints(clients, asked, 0)
    }

    fn places_with_hints(clients: &str, asked: usize, hints: u8) -> Places {
        let cluster = "[cluster]\nnodes = 4\nzones = [\"a\", \"a\", \"b\", \"c\"]\n";
        let text = format!("{cluster}[run]\nduration = \"9s\"\n[clients]\n{clients}");
        let scenario = Scenario::read(&text, "places").expect("a valid scenario");
        let replicas = [NodeId(1), NodeId(2), NodeId(3)];
        Places::asked(&Vec::from_iter(&scenario.nodes), asked, &scenario.clients[0].options, &replicas, hints)
    }

    fn quorum(hosts: &[usize], enough: u8) -> Quorum {
        Quorum { hosts: hosts.into(), enough }
    }

    #[test]
    fn zone_based_levels_determine_which_disks_must_hold_a_write() {
        assert_eq!(places("w = 2", 0), Places::default());
        assert_eq!(places("w = \"local-quorum\"", 0).quorums, [quorum(&[0, 1], 2)]);
        assert_eq!(places("w = \"local-quorum\"", 2).quorums, [quorum(&[2], 1)]);
        assert_eq!(
            places("w = \"local-quorum\"", 3).quorums,
            [quorum(&[], 1)],
            "a local quorum should be unattainable in a zone without replicas"
        );
        assert_eq!(places("pw = \"each-quorum\"", 3).quorums, [quorum(&[0, 1], 2), quorum(&[2], 1)]);
        assert_eq!(places("zones = 2", 0).zones, 2);
        let of_memory = places("w = \"local-quorum\"\npw = \"each-quorum\"\nzones = 2\ndw = 1", 0);
        assert_eq!(of_memory, Places::default());
        assert_eq!(places("w = 1\ndw = \"local-quorum\"", 0).quorums, [quorum(&[0, 1], 2)]);
    }

    #[test]
    fn hints_relax_only_the_zone_requirements_of_w() {
        let local = "w = \"local-quorum\"";
        assert_eq!(places_with_hints(local, 0, 1), Places::default());
        let floor = format!("{local}\npw = \"each-quorum\"\nzones = 2");
        let places = places_with_hints(&floor, 0, 1);
        assert_eq!((places.quorums, places.zones), (vec![quorum(&[0, 1], 2), quorum(&[2], 1)], 2));
    }

    #[test]
    fn a_violation_of_any_part_of_a_promise_is_detected() {
        let zones = ["a", "a", "b", "c"].map(|name| Site::from(Zone(name.into())));
        let dot = Dot { actor: crate::causal::dot::Actor { node: NodeId(1), epoch: 0 }, counter: 1 };
        let promise = |disks, zones, quorums: &[Quorum]| Promise {
            key: Bytes::from("k"),
            dot,
            disks,
            places: Places { zones, quorums: quorums.into() },
            hinted: Vec::new(),
            asked: 0,
            founding: 0,
        };
        let broken = |promise: &Promise, left: &[usize]| {
            promise
                .broken(Instant(0), &left.iter().copied().collect(), |host| &zones[host])
                .unwrap_or_default()
        };
        for (promise, kept, not, told) in [
            (promise(2, 0, &[]), &[0, 1][..], &[1][..], "on 2 disks; "),
            (promise(2, 2, &[]), &[0, 2], &[0, 1], "in 2 zones; "),
            (promise(2, 0, &[quorum(&[0, 1], 2)]), &[0, 1], &[1, 2], "on 2 disks among n1 n2; "),
            (promise(1, 0, &[quorum(&[], 1)]).less(1), &[0], &[], ""),
        ] {
            assert_eq!(broken(&promise, kept), "", "{promise:?}");
            let found = broken(&promise, not);
            assert!(found.contains(told) && found.is_empty() == told.is_empty(), "{found}");
        }
        assert!(broken(&promise(1, 0, &[quorum(&[], 1)]), &[0]).contains("among no replicas"));
    }
}
