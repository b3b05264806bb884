//! [`Footprint`]: how much disk space and memory the nodes use over the course of a run, and how long their clocks are.
//!
//! All three rise and fall with flushes, compactions and sweeps, so the judge takes many samples and compares averages.

use std::format;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::rng::Ppm;
use crate::base::sorted::SortedSet;
use crate::base::time::Instant;
use crate::causal::siblings::Siblings;
use crate::sim::judge::check::finding::{Check, Finding, Findings, NOT_MEASURED};
use crate::sim::judge::cost::state_bytes;
use crate::sim::judge::expect::exceeds;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::probe::Probe;
use crate::sim::world::World;

/// The number of samples per run.
const SAMPLES: u64 = 300;
/// What a sample measures: the kind of finding, and the unit.
const MEASURES: [(&str, &str); 3] =
    [("disk", "bytes on disk"), ("memory", "bytes of state"), ("clocks", "clock entries per 100 keys")];

#[derive(Clone, Debug, Default, Hash)]
pub struct Footprint {
    next: Instant,
    /// For each sample, the average of each measure over the running nodes.
    samples: Vec<[u64; 3]>,
}

impl Footprint {
    /// Takes a sample if one is due.
    pub fn follow(&mut self, world: &World) {
        if world.now() < self.next || world.is_calm() || world.history().is_empty() {
            return;
        }
        self.next = world.now() + world.scenario().duration.divided(SAMPLES);
        let keys: SortedSet<&Bytes> = world.history().iter().map(|operation| &operation.key).collect();
        let running = world.hosts().iter().filter_map(|host| {
            let node = host.node.as_ref()?;
            let mut reader = node.reader(&host.disk);
            let held = keys.iter().filter_map(|key| reader.read(key).ok());
            let entries: usize = held.map(|held| held.clock().len()).sum();
            Some([host.disk.used(), state_bytes(node), (100 * entries / keys.len()) as u64])
        });
        self.samples.extend(average(&running.collect::<Vec<_>>()));
    }

    /// Checks that no measure is more than `growth` higher in the last third of the run than in the first third.
    pub fn check(&self, growth: Ppm) -> Check {
        let (mut findings, mut found) = (Findings::default(), Vec::new());
        let third = self.samples.len() / 3;
        let thirds =
            average(&self.samples[..third]).zip(average(&self.samples[self.samples.len() - third..]));
        let Some((early, late)) = thirds else {
            findings.add(|| Finding::new(NOT_MEASURED, "there were too few samples".into()));
            return findings.conclude("growth", found.concat());
        };
        for ((kind, unit), (early, late)) in MEASURES.into_iter().zip(early.into_iter().zip(late)) {
            let text = format!("{early} {unit} at first, {late} in the end");
            if exceeds(late, early, growth) {
                findings.add(|| Finding::new(kind, format!("{text}: more than {growth} of growth")));
            }
            found.push(text);
        }
        findings.conclude("growth", found.join("; "))
    }
}

/// Checks that no clock has more than `most` entries at the end of the run.
pub fn clocks(most: usize, probe: &Probe) -> Check {
    let (mut findings, mut longest) = (Findings::default(), 0);
    for (name, key) in &probe.keys {
        let stored = key.held.iter().filter_map(|(_, held)| held.as_ref().ok());
        let Some(clock) = stored.map(Siblings::clock).max_by_key(|clock| clock.len()) else {
            continue;
        };
        longest = longest.max(clock.len());
        if clock.len() > most {
            let text = || format!("the clock of {name:?} has more than {most} entries: {clock}");
            findings.add(|| Finding::new("too-long", text()).key(name));
        }
    }
    findings.conclude("clocks", format!("at most {longest} entries in any clock"))
}

fn average(samples: &[[u64; 3]]) -> Option<[u64; 3]> {
    let mean = |at: usize| samples.iter().map(|sample| sample[at]).sum::<u64>() / samples.len() as u64;
    (!samples.is_empty()).then(|| [0, 1, 2].map(mean))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_measure_may_grow_up_to_the_limit() {
        let grown = |late: [u64; 3]| {
            let footprint = Footprint { next: Instant::ZERO, samples: [[100; 3], [900; 3], late].into() };
            footprint.check(Ppm(100_000)).findings.iter().map(|finding| finding.kind).collect::<Vec<_>>()
        };
        assert!(grown([110, 110, 0]).is_empty());
        assert_eq!(grown([111, 110, 111]), ["disk", "clocks"]);
        assert_eq!(grown([0, 111, 0]), ["memory"]);
        assert_eq!(Footprint::default().check(Ppm(0)).findings[0].kind, NOT_MEASURED);
    }
}
