//! [`Timing`]: how long each frame, sync, request and response takes, and whether a frame is lost or duplicated.
//!
//! Usually, these choices are drawn from the seed, one after another. If one frame is removed from such a run, all
//! later frames on its link get other latencies. A scenario can therefore list the choices instead. A listed [`Choice`]
//! is identified by what it concerns and by its approximate time, so it survives the removal of other things.
//! Everything that is not listed is calm: it takes the shortest possible time, and arrives exactly once.

use core::hash::{Hash, Hasher};
use std::sync::Arc;
use std::vec::Vec;

use crate::base::time::{Duration, Instant};
use crate::node::message::Message;

/// The largest distance between the time of a listed choice and the moment to which the choice applies.
pub const NEAR: Duration = Duration::from_millis(5);

/// The kinds of frames, followed by the kinds of choices that concern a single node.
pub const KINDS: [&str; 19] = [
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
    "sync",
    "request",
    "response",
];

/// Returns whether choices of this kind concern a single node.
pub fn is_local(kind: &str) -> bool {
    matches!(kind, "sync" | "request" | "response")
}

pub fn kind_of(message: &Message) -> &'static str {
    match message {
        Message::Gossip(_) => "gossip",
        Message::LayoutWanted | Message::Layouts(_) => "layout",
        Message::Decision(_) => "decision",
        Message::Stopping => "stopping",
        Message::Forward { .. } => "forward",
        Message::Forwarded { .. } => "forwarded",
        Message::Store { .. } => "store",
        Message::Stored { .. } => "stored",
        Message::Hint { .. } => "hint",
        Message::Hinted { .. } => "hinted",
        Message::Fetch { .. } | Message::List { .. } => "fetch",
        Message::Fetched { .. } | Message::Listed { .. } => "fetched",
        Message::Register { .. } => "register",
        Message::Registered { .. } => "registered",
        Message::Exchange(_) => "exchange",
    }
}

/// What a choice concerns. Nodes are numbered from 0. If the choice concerns a single node, `from` and `to` are equal.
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
    /// The latency of the duplicate, if there is one.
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
    /// The time at which the frame, request or response is sent, or at which the sync begins.
    pub at: Instant,
    pub course: Course,
}

/// The source of a world's choices. By default, they are drawn from the seed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timing {
    /// The listed choices, sorted by subject and then by time.
    listed: Option<Arc<[Choice]>>,
    /// For each listed choice, whether it has been used.
    used: Vec<bool>,
    /// The choices that have been drawn, if they are being recorded.
    drawn: Option<Vec<Choice>>,
}

/// Leaves out the record of drawn choices, because the record has no effect on a run.
impl Hash for Timing {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        if let Some(listed) = &self.listed {
            (listed, &self.used).hash(hasher);
        }
    }
}

impl Timing {
    pub fn listed(mut choices: Vec<Choice>) -> Timing {
        choices.sort_by_key(|choice| (choice.subject, choice.at));
        Timing { used: std::vec![false; choices.len()], listed: Some(choices.into()), drawn: None }
    }

    /// Returns a source that draws its choices from the seed, and records them.
    pub fn recorded() -> Timing {
        Timing { drawn: Some(Vec::new()), ..Timing::default() }
    }

    /// Returns whether the choices are listed or recorded.
    pub fn is_known(&self) -> bool {
        self.listed.is_some() || self.drawn.is_some()
    }

    /// Returns the course of something that begins now. `drawn` is the course that the seed provides, and `shortest`
    /// is the time that a calm course takes.
    #[inline]
    pub fn choose(&mut self, subject: Subject, now: Instant, drawn: Course, shortest: Duration) -> Course {
        if self.listed.is_some() {
            return self.take_nearest(subject, now).unwrap_or(Course::taking(shortest));
        }
        if let Some(record) = &mut self.drawn {
            record.push(Choice { subject, at: now, course: drawn });
        }
        drawn
    }

    /// Like [`Timing::choose`], for things that can be neither lost nor duplicated.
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

    /// Returns the recorded choices, or the listed choices that have been used. If a scenario lists these choices, the
    /// run takes the same course again.
    pub fn made(&self) -> Vec<Choice> {
        let listed = self.listed.iter().flat_map(|listed| listed.iter().zip(&self.used));
        let used = listed.filter(|(_, is_used)| **is_used).map(|(choice, _)| choice);
        let mut made: Vec<Choice> = used.chain(self.drawn.iter().flatten()).copied().collect();
        made.sort_by_key(|choice| (choice.subject, choice.at));
        made
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listed_choice_applies_once_to_something_near_its_time() {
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
