//! Lists the differences between two worlds in terms of nodes, faults, operations, data and facts.
//!
//! A field-by-field comparison, like the one used for twins, would bury these differences in noise from timers and
//! buffers.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use super::show;
use crate::base::bytes::Bytes;
use crate::base::sorted::SortedSet;
use crate::sim::explain::watched;
use crate::sim::report::stats::Classes;
use crate::sim::report::story;
use crate::sim::world::World;

/// The maximum number of data differences to print, one per line.
const DATA_MAX: usize = 20;

/// Returns one line per difference.
pub fn worlds(old: &World, new: &World) -> String {
    let both = |name: &str, of: &dyn Fn(&World) -> String| line(name, &of(old), &of(new));
    let mut lines = Vec::new();
    lines.extend(both("moment", &|world| format!("#{} {}", world.events(), story::exact(world.now()))));
    for node in 0..old.hosts().len() {
        lines.extend(both(&format!("n{}", node + 1), &|world| show::state(&world.hosts()[node])));
    }
    lines.extend(both("faults", &|world| {
        show::faults(world).reduce(|all, one| format!("{all}, {one}")).unwrap_or("none".into())
    }));
    lines.extend(both("operations", &|world| {
        let (classes, open) = (Classes::of(world.history()), world.waiting() as u64);
        format!("{} ok, {} failed, {open} open", classes.ok, classes.total() - classes.ok - open)
    }));
    lines.extend(data(old, new));
    for ((fact, was), (_, is)) in old.facts().zip(new.facts()) {
        lines.extend(line(&format!("fact {}", fact.name()), &was.to_string(), &is.to_string()));
    }
    if lines.is_empty() { "  no differences\n".into() } else { lines.concat() }
}

fn line(name: &str, old: &str, new: &str) -> Option<String> {
    (old != new).then(|| format!("  {name}: {old} → {new}\n"))
}

/// Compares the data for every key that clients have accessed. Only nodes running in both worlds are compared.
fn data(old: &World, new: &World) -> Vec<String> {
    let keys: SortedSet<&Bytes> = old.history().iter().chain(new.history()).map(|one| &one.key).collect();
    let hosts =
        (1..).zip(old.hosts().iter().zip(new.hosts())).filter(|(_, (old, new))| old.is_up() && new.is_up());
    let changes = keys.into_iter().flat_map(|key| {
        hosts.clone().filter_map(move |(number, (old, new))| {
            line(
                &format!("{} on n{number}", key.escape_ascii()),
                &watched::read(old, key),
                &watched::read(new, key),
            )
        })
    });
    let mut lines: Vec<String> = changes.take(DATA_MAX + 1).collect();
    if let Some(last) = lines.get_mut(DATA_MAX) {
        *last = "  further differences omitted: use `show KEY` to inspect a key\n".into();
    }
    lines
}
