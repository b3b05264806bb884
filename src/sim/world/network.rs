//! The network between nodes: latency, loss, duplication, reordering and cuts.
//!
//! Each directed link has a separate random stream for each kind of decision. Every frame consumes one number from each
//! stream, whatever its fate. Changing one rate therefore does not change any other draw: if more frames are lost, the
//! surviving frames keep their latencies. Each frame has its own latency, so frames can overtake one another.

mod disturb;
mod shape;

use core::mem;
use std::boxed::Box;
use std::vec::Vec;

use crate::base::rng::{Ppm, Stream};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::sim::world::timing::{Course, Subject};

pub use disturb::LinkFault;
use disturb::{Disturbance, Passage};
pub use shape::{Shape, gap};

/// The ratio of tail latency to normal latency.
const TAIL_FACTOR: u64 = 10;

/// The network as configured by the scenario, without faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NetworkPlan {
    pub latency_min: Duration,
    pub latency_max: Duration,
    pub shape: Shape,
    /// The probability that a frame takes 10 times as long as usual.
    pub tail: Ppm,
    pub loss: Ppm,
    pub duplication: Ppm,
}

/// The outcome of sending a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fate {
    /// The frame is dropped because its link is cut.
    Cut,
    Lost,
    /// The frame arrives. `after` is its latency, and `again` is the latency of its duplicate, if any. For a corrupt
    /// frame, `garbled` is a random number that selects the bits to flip.
    Arrives {
        after: Duration,
        again: Option<Duration>,
        garbled: Option<u64>,
        /// The node that receives the frame in place of its addressee. This may be the sender.
        astray: Option<usize>,
    },
}

/// An intermittent cut: the link is down for `cut`, then up for `whole`, then down again, and so on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Flap {
    pub cut: Duration,
    pub whole: Duration,
}

#[derive(Clone, Debug, Hash)]
struct Link {
    latency: Stream,
    tail: Stream,
    loss: Stream,
    duplication: Stream,
    /// The random stream for the latency of duplicates.
    again: Stream,
}

impl Link {
    fn new(seed: u64, entity: u64) -> Link {
        Link {
            latency: Stream::new(seed, "net.latency", entity),
            tail: Stream::new(seed, "net.tail", entity),
            loss: Stream::new(seed, "net.loss", entity),
            duplication: Stream::new(seed, "net.duplication", entity),
            again: Stream::new(seed, "net.again", entity),
        }
    }
}

/// The links cut by one fault.
#[derive(Clone, Debug, Hash)]
struct Cut {
    fault: usize,
    /// Whether the fault cuts each link, indexed by [`Network::link`].
    links: Vec<bool>,
    since: Instant,
    flap: Option<Flap>,
}

impl Cut {
    fn stops(&self, link: usize, now: Instant) -> bool {
        let is_on =
            |flap: Flap| now.since(self.since).0 % flap.cut.0.saturating_add(flap.whole.0) < flap.cut.0;
        self.links[link] && self.flap.is_none_or(is_on)
    }
}

/// Frame counters. Only the `cut` counter includes the effects of faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Counts {
    pub offered: u64,
    pub lost: u64,
    pub duplicated: u64,
    /// The number of frames dropped by a cut, either at send time or in flight.
    pub cut: u64,
}

#[derive(Clone, Debug, Hash)]
pub struct Network {
    plan: NetworkPlan,
    seed: u64,
    nodes: usize,
    /// The links that have carried a frame. A thousand-node cluster has a million links but uses only a few of them.
    links: SortedMap<u64, Box<Link>>,
    cuts: Vec<Cut>,
    disturbances: Vec<Disturbance>,
    counts: Counts,
    /// The faults that have affected a frame since this list was last cleared.
    effective: Vec<usize>,
}

impl Network {
    pub fn new(plan: NetworkPlan, nodes: usize, seed: u64) -> Network {
        Network {
            plan,
            nodes,
            seed,
            links: SortedMap::new(),
            cuts: Vec::new(),
            disturbances: Vec::new(),
            counts: Counts::default(),
            effective: Vec::new(),
        }
    }

    /// Decides the fate of a frame of `len` bytes.
    pub fn send(&mut self, from: usize, to: usize, now: Instant, len: usize) -> Fate {
        self.send_as(Subject { from, to, kind: "store" }, now, len, |drawn| drawn)
    }

    /// Like [`Network::send`], but `choose` may override the frame's random latency, loss and duplication. Faults still
    /// apply.
    pub fn send_as(
        &mut self,
        Subject { from, to, kind }: Subject,
        now: Instant,
        len: usize,
        choose: impl FnOnce(Course) -> Course,
    ) -> Fate {
        let plan = self.plan;
        // Clock comparisons have their own streams, so that they leave the fates of a recorded run's frames unchanged.
        let (index, entity) = (self.link(from, to), entity(from, to) | u64::from(kind == "time") << 63);
        let link = self.links.entry(entity).or_insert_with(|| Box::new(Link::new(self.seed, entity)));
        let slow = |chance: bool| if chance { TAIL_FACTOR } else { 1 };
        let after = plan.shape.draw(&mut link.latency, plan.latency_min, plan.latency_max);
        let after = after.saturating_mul(slow(link.tail.chance(plan.tail)));
        let lost = link.loss.chance(plan.loss);
        let duplicated = link.duplication.chance(plan.duplication);
        let again = plan.shape.draw(&mut link.again, plan.latency_min, plan.latency_max);
        let course = choose(Course { takes: after, is_lost: lost, again: duplicated.then_some(again) });
        let (after, lost, duplicated) = (course.takes, course.is_lost, course.again.is_some());
        let again = course.again.unwrap_or(again);
        self.counts.offered += 1;
        if self.is_cut(from, to, now) {
            return Fate::Cut;
        }
        if lost {
            self.counts.lost += 1;
            return Fate::Lost;
        }
        let mut passage = Passage { again: duplicated, ..Passage::default() };
        for disturbance in self.disturbances.iter_mut().filter(|it| it.concerns(kind)) {
            if disturbance.meet(index, entity, now, len as u64, &mut passage) {
                self.effective.push(disturbance.fault);
            }
        }
        if passage.lost {
            return Fate::Lost;
        }
        self.counts.duplicated += u64::from(duplicated);
        let held = passage.not_before.since(now).0 + passage.delay.0;
        let after = Duration(after.0 + held);
        let again = passage.again.then_some(Duration(again.0 + held));
        let others = self.nodes as u64 - 1;
        let astray =
            passage.astray.and_then(|draw| Some((to + 1 + draw.checked_rem(others)? as usize) % self.nodes));
        Fate::Arrives { after, again, garbled: passage.garbled, astray }
    }

    /// Returns whether a cut would currently block a frame on this link.
    pub fn would_stop(&self, from: usize, to: usize, now: Instant) -> bool {
        let index = self.link(from, to);
        self.cuts.iter().any(|cut| cut.stops(index, now))
    }

    /// Returns whether a cut currently blocks a frame on this link. If so, counts the frame as dropped.
    pub fn is_cut(&mut self, from: usize, to: usize, now: Instant) -> bool {
        if self.cuts.is_empty() {
            return false;
        }
        let index = self.link(from, to);
        let stopping = self.cuts.iter().filter(|cut| cut.stops(index, now)).map(|cut| cut.fault);
        let before = self.effective.len();
        self.effective.extend(stopping);
        let stopped = self.effective.len() > before;
        self.counts.cut += u64::from(stopped);
        stopped
    }

    /// Cuts the links in `pairs`, each given as (from, to), until `fault` is healed.
    pub fn cut(&mut self, fault: usize, pairs: &[(usize, usize)], since: Instant, flap: Option<Flap>) {
        let links = self.marked(pairs);
        self.cuts.push(Cut { fault, links, since, flap });
    }

    /// Degrades the links in `pairs`, each given as (from, to), until `fault` is healed at time `until`. `ordinal` is
    /// the fault's index among faults of the same kind.
    pub fn disturb(
        &mut self,
        fault: usize,
        ordinal: u64,
        what: LinkFault,
        (pairs, only): (&[(usize, usize)], &[&'static str]),
        until: Instant,
    ) {
        let links = self.marked(pairs);
        self.disturbances.push(Disturbance::new(
            fault,
            what,
            links,
            only.into(),
            until,
            (self.seed, ordinal),
        ));
    }

    fn marked(&self, pairs: &[(usize, usize)]) -> Vec<bool> {
        let mut links = std::vec![false; self.nodes * self.nodes];
        for &(from, to) in pairs {
            links[self.link(from, to)] = true;
        }
        links
    }

    /// Heals `fault`. Links that are also cut by another fault stay down.
    pub fn heal(&mut self, fault: usize) {
        self.cuts.retain(|cut| cut.fault != fault);
        self.disturbances.retain(|disturbance| disturbance.fault != fault);
    }

    /// Heals all link faults and disables loss and duplication.
    pub fn calm(&mut self) {
        self.cuts.clear();
        self.disturbances.clear();
        self.plan.loss = Ppm::NEVER;
        self.plan.duplication = Ppm::NEVER;
    }

    /// Replaces the random streams of all links.
    pub fn reseed(&mut self, seed: u64) {
        self.seed = seed;
        self.links.clear();
    }

    pub fn is_whole(&self) -> bool {
        self.cuts.is_empty() && self.disturbances.is_empty()
    }

    /// Replaces the contents of `into` with the faults that have affected frames since the last call. A fault appears
    /// once per affected frame.
    pub fn take_effective(&mut self, into: &mut Vec<usize>) {
        mem::swap(&mut self.effective, into);
        self.effective.clear();
    }

    pub fn counts(&self) -> Counts {
        self.counts
    }

    fn link(&self, from: usize, to: usize) -> usize {
        assert!(from < self.nodes && to < self.nodes, "both ends of a link must exist");
        from * self.nodes + to
    }
}

/// Returns the ID that seeds a link's random streams. The ID is independent of the node count, so adding a node does
/// not change the draws for existing links.
fn entity(from: usize, to: usize) -> u64 {
    ((from as u64) << 32) | to as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: NetworkPlan = NetworkPlan {
        latency_min: Duration::from_micros(100),
        latency_max: Duration::from_millis(1),
        shape: Shape::Uniform,
        tail: Ppm(1_000),
        loss: Ppm::NEVER,
        duplication: Ppm::NEVER,
    };
    const NOW: Instant = Instant(1_000_000_000);

    #[test]
    fn changing_a_fault_rate_does_not_change_other_draws() {
        let mut clean = Network::new(PLAN, 3, 42);
        let lossy = NetworkPlan { loss: Ppm(200_000), duplication: Ppm(100_000), ..PLAN };
        let mut lossy = Network::new(lossy, 3, 42);
        for frame in 0..1000 {
            let (from, to) = (frame % 3, (frame + 1) % 3);
            let Fate::Arrives { after: expected, again: None, .. } = clean.send(from, to, NOW, 100) else {
                panic!("a healthy network lost a frame");
            };
            if let Fate::Arrives { after, .. } = lossy.send(from, to, NOW, 100) {
                assert_eq!(after, expected, "frame {frame}");
            }
        }
        let counts = lossy.counts();
        assert!(counts.lost > 150 && counts.duplicated > 50, "{counts:?}");
    }

    #[test]
    fn adding_a_node_does_not_change_the_draws_for_existing_links() {
        let mut three = Network::new(PLAN, 3, 42);
        let mut four = Network::new(PLAN, 4, 42);
        assert!((0..100).all(|_| three.send(2, 1, NOW, 9) == four.send(2, 1, NOW, 9)));
    }

    #[test]
    fn a_link_stays_cut_in_one_direction_until_all_its_faults_are_healed() {
        let mut network = Network::new(PLAN, 2, 1);
        network.cut(7, &[(0, 1)], NOW, None);
        network.cut(8, &[(0, 1)], NOW, None);
        assert_eq!(network.send(0, 1, NOW, 9), Fate::Cut);
        assert_ne!(network.send(1, 0, NOW, 9), Fate::Cut);
        network.heal(7);
        assert_eq!(network.send(0, 1, NOW, 9), Fate::Cut);
        network.heal(8);
        assert_ne!(network.send(0, 1, NOW, 9), Fate::Cut);
        let mut effective = Vec::new();
        network.take_effective(&mut effective);
        assert_eq!(effective, [7, 8, 8]);
        assert_eq!(network.counts().cut, 2);
    }

    #[test]
    fn only_tail_latencies_exceed_the_bounds() {
        let mut network = Network::new(PLAN, 2, 1);
        let mut tail = 0;
        for _ in 0..10_000 {
            let Fate::Arrives { after, .. } = network.send(0, 1, NOW, 9) else {
                panic!("a healthy network lost a frame")
            };
            assert!(after >= PLAN.latency_min && after <= PLAN.latency_max.saturating_mul(TAIL_FACTOR));
            tail += u32::from(after > PLAN.latency_max);
        }
        assert!((1..50).contains(&tail), "{tail}");
    }

    fn fates(network: &mut Network) -> Vec<Fate> {
        (0..1000u64).map(|frame| network.send(0, 1, NOW + Duration::from_millis(frame), 1000)).collect()
    }

    fn effective(network: &mut Network) -> usize {
        let mut effective = Vec::new();
        network.take_effective(&mut effective);
        assert!(effective.iter().all(|fault| *fault == 5), "{effective:?}");
        effective.len()
    }

    /// Compares a disturbed network with an undisturbed one for each kind of disturbance.
    #[test]
    fn each_disturbance_has_only_its_own_effect() {
        let (ten, share) = (Duration::from_millis(10), Ppm(300_000));
        for what in [
            LinkFault::Delay { min: ten, max: ten },
            LinkFault::Loss(share),
            LinkFault::Duplication(share),
            LinkFault::Corruption(share),
            LinkFault::Reordering { share, by: ten },
            LinkFault::Bandwidth(500_000),
            LinkFault::Clog,
        ] {
            let mut clean = Network::new(PLAN, 2, 42);
            let mut network = Network::new(PLAN, 2, 42);
            let until = NOW + Duration::from_secs(1);
            network.disturb(5, 0, what, (&[(0, 1)], &[]), until);
            let (expected, found) = (fates(&mut clean), fates(&mut network));
            let mut changed = 0;
            for (frame, (&expected, &found)) in expected.iter().zip(&found).enumerate() {
                changed += usize::from(expected != found);
                let Fate::Arrives { after: soon, again: None, garbled: None, .. } = expected else {
                    panic!("a healthy network altered a frame");
                };
                match (what, found) {
                    (LinkFault::Loss(_), Fate::Lost) => {}
                    (LinkFault::Delay { .. }, Fate::Arrives { after, .. }) => {
                        assert_eq!(after.0, soon.0 + ten.0);
                    }
                    (LinkFault::Reordering { .. }, Fate::Arrives { after, .. }) => {
                        assert!(after >= soon && after.0 <= soon.0 + ten.0);
                    }
                    // Transmitting a frame takes two milliseconds, and a new frame is sent every millisecond. Each
                    // frame therefore waits one millisecond longer than the previous one, until the fault ends.
                    (LinkFault::Bandwidth(_), Fate::Arrives { after, .. }) => {
                        let millis = (frame as u64 + 2).min(1000 - frame as u64);
                        assert_eq!(after.0, soon.0 + millis * 1_000_000);
                    }
                    (LinkFault::Clog, Fate::Arrives { after, .. }) => {
                        let sent = NOW + Duration::from_millis(frame as u64);
                        assert_eq!(after.0, soon.0 + until.since(sent).0);
                    }
                    (_, Fate::Arrives { after, .. }) => assert_eq!(after, soon, "{what:?}"),
                    (what, fate) => panic!("{what:?}: {fate:?}"),
                }
            }
            // The first frame finds the link idle. The bandwidth limit slows this frame too, but the delay does not
            // count as an effect.
            let slack = usize::from(matches!(what, LinkFault::Bandwidth(_)));
            assert_eq!(effective(&mut network) + slack, changed, "{what:?}");
            assert!(changed > 250, "{what:?}: {changed}");
            network.heal(5);
            clean.heal(5);
            assert_eq!(fates(&mut network), fates(&mut clean), "{what:?}");
        }
    }

    #[test]
    fn a_flapping_link_alternates_between_down_and_up() {
        let mut network = Network::new(PLAN, 2, 42);
        let flap = Flap { cut: Duration::from_millis(3), whole: Duration::from_millis(7) };
        network.cut(5, &[(0, 1)], NOW, Some(flap));
        let cut = fates(&mut network).into_iter().filter(|fate| *fate == Fate::Cut).count();
        assert_eq!((cut, effective(&mut network)), (300, 300));
    }
}
