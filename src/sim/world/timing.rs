//! [`Timing`]: how long each frame, sync, request and response takes, and whether a frame is lost or duplicated.
//!
//! Normally, these choices are drawn sequentially from the seed, so removing one frame from a run changes the latencies
//! of all later frames on its link. To avoid this, a scenario can list the choices explicitly. A listed [`Choice`] is
//! identified by its subject and approximate time, so it still applies when other parts of the run are removed.
//! Anything not listed is calm: it takes the minimum time and arrives exactly once.

use core::hash::{Hash, Hasher};
use std::sync::Arc;
use std::vec::Vec;

use crate::base::checksum::mix;
use crate::base::sorted::OrderBy;
use crate::base::time::{Duration, Instant};
use crate::node::message::Message;

/// The maximum difference between the time of a listed choice and the time of the event that it applies to.
pub const NEAR: Duration = Duration::from_millis(5);

/// The frame kinds, followed by the node-local choice kinds.
pub const KINDS: [&str; 20] = [
    "gossip",
    "layout",
    "decision",
    "stopping",
    "closed",
    "forward",
    "forwarded",
    "store",
    "stored",
    "hint",
    "hinted",
    "fetch",
    "fetched",
    "register",
    "registered",
    "exchange",
    "time",
    "sync",
    "request",
    "response",
];

/// Returns whether choices of this kind are local to one node.
pub fn is_local(kind: &str) -> bool {
    matches!(kind, "sync" | "request" | "response")
}

pub fn kind_of(message: &Message) -> &'static str {
    match message {
        Message::Gossip(_)
        | Message::Attested(..)
        | Message::Notices(_)
        | Message::Ping(_)
        | Message::Pong(_) => "gossip",
        Message::LayoutWanted | Message::Layouts(_) => "layout",
        Message::TimeWanted(_) | Message::Time(..) => "time",
        Message::Decision(_) => "decision",
        Message::Stopping => "stopping",
        Message::Forward(_) | Message::ForwardUntil(..) => "forward",
        Message::Forwarded { .. } | Message::DeadlineWanted { .. } => "forwarded",
        Message::Store { .. } => "store",
        Message::Stored { .. } => "stored",
        Message::Hint { .. } => "hint",
        Message::Hinted { .. } => "hinted",
        Message::Fetch { .. } | Message::List { .. } => "fetch",
        Message::Fetched { .. } | Message::Listed { .. } => "fetched",
        Message::Register { .. } => "register",
        Message::Registered { .. } => "registered",
        Message::Exchange(_) | Message::Tagged(..) | Message::Leavers(_) => "exchange",
    }
}

/// The subject of a timing choice. Nodes are numbered from 0. For a node-local choice, `from` and `to` are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject {
    pub kind: &'static str,
    pub from: usize,
    pub to: usize,
}

impl Subject {
    pub fn on(node: usize, kind: &'static str) -> Subject {
        Subject { from: node, to: node, kind }
    }
}

/// What happens to a frame, a sync, a request or a response. Only frames can be lost or duplicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Course {
    pub takes: Duration,
    pub is_lost: bool,
    /// The latency of the duplicate, if any.
    pub again: Option<Duration>,
}

impl Course {
    pub fn taking(takes: Duration) -> Course {
        Course { takes, is_lost: false, again: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Choice {
    pub subject: Subject,
    /// The time at which the frame, request or response is sent, or the sync starts.
    pub at: Instant,
    pub course: Course,
}

/// The source of a world's timing choices. By default, they are drawn from the seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timing {
    /// The listed choices, sorted by subject and then by time.
    listed: Option<Arc<[Choice]>>,
    /// Whether each listed choice has been used.
    used: Vec<bool>,
    /// The choices drawn so far, if recording is enabled. Each has a flag that indicates whether it is calm.
    drawn: Option<Vec<(Choice, bool)>>,
    /// See [`Timing::starved`].
    is_starved: bool,
    /// For a [rough](Timing::rough) source: the seed and the percentage of events to lose or delay.
    rough: Option<(u64, u64)>,
}

/// The hash excludes the recorded choices, because they have no effect on a run.
impl Hash for Timing {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        if let Some(listed) = &self.listed {
            (listed, &self.used, self.is_starved).hash(hasher);
        } else if self.is_starved || self.rough.is_some() {
            (self.is_starved, self.rough).hash(hasher);
        }
    }
}

impl Timing {
    pub fn listed(mut choices: Vec<Choice>) -> Timing {
        choices.order_by_key(|choice| (choice.subject, choice.at));
        Timing { used: std::vec![false; choices.len()], listed: Some(choices.into()), ..Timing::default() }
    }

    /// Returns a source that draws its choices from the seed and records them.
    pub fn recorded() -> Timing {
        Timing { drawn: Some(Vec::new()), ..Timing::default() }
    }

    /// Returns a source that loses or delays `percent` of all frames, syncs, requests and responses, and records its
    /// choices. The remaining events are calm. Gossip is always calm, because some checks assume that it spreads
    /// promptly.
    pub fn rough(seed: u64, percent: u64) -> Timing {
        Timing { rough: Some((seed, percent)), ..Timing::recorded() }
    }

    /// Makes a recording source drop every repair frame sent while no client is waiting. A few lost frames can thus
    /// mimic a long backlog.
    pub fn starved(self) -> Timing {
        Timing { is_starved: true, ..self }
    }

    /// Returns the frame's course if a [starved](Timing::starved) source drops the frame, and `None` otherwise.
    #[inline]
    pub fn starve(&mut self, subject: Subject, now: Instant, is_idle: impl Fn() -> bool) -> Option<Course> {
        if !(self.is_starved && matches!(subject.kind, "store" | "exchange") && is_idle()) {
            return None;
        }
        let course = Course { is_lost: true, ..Course::taking(Duration::ZERO) };
        self.drawn.as_mut()?.push((Choice { subject, at: now, course }, false));
        Some(course)
    }

    /// Returns whether the choices are known, because they are either listed in the scenario or being recorded.
    pub fn is_known(&self) -> bool {
        self.listed.is_some() || self.drawn.is_some()
    }

    /// Returns the listed choices, or `None` if choices are drawn from the seed.
    pub fn choices(&self) -> Option<Arc<[Choice]>> {
        self.listed.clone()
    }

    /// Returns the course of a frame, sync, request or response that starts now. `drawn` is the course drawn from the
    /// seed, and `shortest` is the duration of a calm course.
    #[inline]
    pub fn choose(&mut self, subject: Subject, now: Instant, drawn: Course, shortest: Duration) -> Course {
        if self.listed.is_some() {
            return self.take_nearest(subject, now).unwrap_or(Course::taking(shortest));
        }
        let Some(record) = &mut self.drawn else { return drawn };
        let course = match self.rough {
            Some((seed, percent)) => roughly(subject.kind, mix(seed, record.len() as u64), percent, shortest),
            None => drawn,
        };
        record.push((Choice { subject, at: now, course }, course == Course::taking(shortest)));
        course
    }

    /// Like [`Timing::choose`], for subjects that cannot be lost or duplicated.
    pub fn span(&mut self, subject: Subject, now: Instant, drawn: Duration, shortest: Duration) -> Duration {
        self.choose(subject, now, Course::taking(drawn), shortest).takes
    }

    fn take_nearest(&mut self, subject: Subject, now: Instant) -> Option<Course> {
        let listed = self.listed.as_deref()?;
        let earliest = Instant(now.0.saturating_sub(NEAR.0));
        let first = listed.partition_point(|choice| (choice.subject, choice.at) < (subject, earliest));
        let near = (first..listed.len())
            .take_while(|&place| listed[place].subject == subject && listed[place].at <= now + NEAR);
        let unused = near.filter(|&place| !self.used[place]);
        let place = unused.min_by_key(|&place| listed[place].at.0.abs_diff(now.0))?;
        self.used[place] = true;
        Some(listed[place].course)
    }

    /// Returns the recorded choices, or the listed choices that have been used. A scenario that lists these choices
    /// reproduces the run.
    pub fn made(&self) -> Vec<Choice> {
        let listed = self.listed.iter().flat_map(|listed| listed.iter().zip(&self.used));
        let used = listed.filter(|(_, is_used)| **is_used).map(|(choice, _)| choice);
        let mut made: Vec<(Choice, bool)> = used.map(|choice| (*choice, false)).collect();
        made.extend(self.drawn.iter().flatten());
        made.order_by_key(|(choice, _)| (choice.subject, choice.at));
        // A calm choice must be listed only if its event would otherwise consume the next listed choice.
        let mut kept: Vec<Choice> = Vec::new();
        for (choice, is_calm) in made.into_iter().rev() {
            let is_near = |next: &Choice| next.subject == choice.subject && next.at <= choice.at + NEAR;
            if !is_calm || kept.last().is_some_and(is_near) {
                kept.push(choice);
            }
        }
        kept.reverse();
        kept
    }
}

/// Returns a course for a [rough](Timing::rough) source. Delays range up to half a second, and short ones are as common
/// as long ones.
fn roughly(kind: &str, draw: u64, percent: u64, shortest: Duration) -> Course {
    let below = |purpose: u64, bound: u64| mix(draw, purpose) % bound;
    if kind == "gossip" || below(0, 100) >= percent {
        return Course::taking(shortest);
    }
    if !is_local(kind) && below(1, 2) == 0 {
        return Course { is_lost: true, ..Course::taking(Duration::ZERO) };
    }
    let delay = Duration::from_micros(100 * (1 + below(2, 10 << below(3, 10))));
    Course::taking(Duration(shortest.0 + delay.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_starved_source_records_the_repair_frames_that_it_drops() {
        let frame = |kind| Subject { kind, from: 0, to: 1 };
        let mut timing = Timing::recorded().starved();
        let mut is_lost = |kind, is_idle| timing.starve(frame(kind), Instant(7), || is_idle).is_some();
        assert!(is_lost("store", true) && !is_lost("store", false) && !is_lost("gossip", true));
        let mut replayed = Timing::listed(timing.made());
        assert_eq!(replayed.starve(frame("store"), Instant(7), || true), None);
        let calm = Course::taking(Duration(1));
        let lost = [(); 2].map(|()| replayed.choose(frame("store"), Instant(7), calm, calm.takes).is_lost);
        assert_eq!(lost, [true, false]);
    }

    /// The frames come in bursts, so a calm frame is often close enough to a later frame to consume that frame's
    /// choice.
    #[test]
    fn a_short_list_of_choices_reproduces_a_rough_source() {
        let (subject, calm) = (Subject { kind: "store", from: 0, to: 1 }, Course::taking(Duration(1)));
        let courses = |timing: &mut Timing| -> Vec<Course> {
            let at = |frame: u64| Instant::ZERO + Duration::from_millis(frame / 3 * 20 + frame % 3 * 4);
            (0..300).map(|frame| timing.choose(subject, at(frame), calm, calm.takes)).collect()
        };
        let mut rough = Timing::rough(1, 10);
        let drawn = courses(&mut rough);
        assert!(drawn.iter().any(|course| course.is_lost) && drawn.iter().any(|course| course.takes > NEAR));
        assert!(rough.made().len() < 100);
        assert_eq!(courses(&mut Timing::listed(rough.made())), drawn);
    }

    #[test]
    fn a_listed_choice_applies_once_to_an_event_near_its_time() {
        let ms = Duration::from_millis;
        let (sync, at) = (Subject::on(0, "sync"), |time| Instant::ZERO + ms(time));
        let choice = |time, takes| Choice { subject: sync, at: at(time), course: Course::taking(ms(takes)) };
        let mut timing = Timing::listed([choice(13, 3), choice(10, 2), choice(40, 4)].into());
        let mut span = |subject, time| timing.span(subject, at(time), ms(9), ms(1));
        assert_eq!([span(Subject::on(1, "sync"), 10), span(Subject::on(0, "request"), 10)], [ms(1); 2]);
        assert_eq!([4, 12, 12, 12, 46].map(|time| span(sync, time)), [1, 3, 2, 1, 1].map(ms));
        assert_eq!(timing.made(), [choice(10, 2), choice(13, 3)]);
    }
}
