//! Storage integrity: at the end of the run, all tables, logs and manifests on every disk match their checksums and are
//! consistent with each other ([`inspect`]). Any damage caused by faults must have been repaired by then.

use std::format;

use crate::sim::judge::check::finding::{Check, Finding, Findings};
use crate::sim::world::disk::SimDisk;
use crate::storage::inspect::inspect;

/// Checks the integrity of a copy of each node's disk. The first disk belongs to n1.
pub fn check<'a>(disks: impl IntoIterator<Item = &'a SimDisk>) -> Check {
    let mut findings = Findings::default();
    let (mut count, mut bytes) = (0, 0);
    for disk in disks {
        count += 1;
        match inspect(true, &mut disk.clone()) {
            Ok(found) => {
                bytes += found.verified_bytes;
                for damage in found.findings {
                    let (file, offset, what) = (damage.file, damage.offset, damage.what);
                    let text = || format!("n{count}: {file} at {offset}: {what}");
                    findings.add(|| Finding::new("damaged", text()).on_host(count - 1));
                }
            }
            Err(error) => {
                findings.add(|| Finding::new("unreadable", format!("n{count}: {error}")).on_host(count - 1));
            }
        }
    }
    findings.conclude("storage", format!("{bytes} bytes on {count} disks, all intact"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, FileKind};
    use crate::sim::scenario::Scenario;
    use crate::sim::world::World;
    use std::sync::Arc;
    use std::vec::Vec;

    #[test]
    fn a_single_flipped_bit_is_detected() {
        let text = include_str!("../../../../tests/sim/small.toml");
        let mut world = World::new(Arc::new(Scenario::read(text, "small").expect("a valid scenario")), 7);
        // The simulation runs until some node has flushed a memtable to a durable table.
        let table = |disk: &SimDisk| {
            let files = disk.clone().list().expect("the disk works");
            files.into_iter().find(|file| file.kind == FileKind::Table)
        };
        while world.jobs() > 0 || !world.hosts().iter().any(|host| table(&host.disk).is_some()) {
            world.step().expect("client writes eventually fill a memtable");
        }
        let mut disks: Vec<SimDisk> = world.hosts().iter().map(|host| host.disk.clone()).collect();
        let sound = check(&disks);
        assert!(sound.ok && sound.detail.ends_with("on 5 disks, all intact"), "{sound:?}");
        let (number, table) = disks
            .iter()
            .enumerate()
            .find_map(|(number, disk)| Some((number, table(disk)?)))
            .expect("at least one disk contains a table");
        assert!(disks[number].flip_bit(table, 800), "the table is too short");
        let damaged = check(&disks);
        assert!(
            !damaged.ok && damaged.detail.starts_with(&format!("n{}: {table} at", number + 1)),
            "{damaged:?}"
        );
    }
}
