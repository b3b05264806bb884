//! The clients of a drill, which all do the same kind of work.

use std::format;

use super::scripts;
use super::stage::{FORMED, Stage};
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::{log, pick};

/// The number of actions that the clients would complete if every reply were immediate.
const ACTIONS: u64 = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    Registers,
    Leases,
    /// Writes to one or two keys hardly ever replace anything.
    Siblings,
    Contexts,
    Sessions,
    Plain,
    /// Plain writes to a few keys.
    Overwrites,
    /// Clients retry their writes to a few keys long before the nodes time out.
    Impatient,
    /// Few keys are written twice, so a lost write stays lost.
    Cold,
    /// Keys are written at first and only deleted later, so a resurrected value stays.
    Deletes,
    Types,
    Commands,
    /// All clients send all kinds of command for the same few keys.
    Contended,
    Expiry,
    Scripts,
}

impl Workload {
    pub fn draw(self, draft: &mut Draft, stage: &Stage) {
        let draws = &mut draft.stream("drill", "clients", 0);
        let (mixes, fewest, most): (&[&str], _, _) = match self {
            Self::Registers => (&["strong = 1", "strong = 1", "strong = 2, lock = 1", "getset = 1"], 1, 7),
            Self::Leases => (&["lease = 1"], 2, 127),
            Self::Siblings => (&["add = 20, get = 1", "add = 200, get = 9, update = 1, put = 1"], 1, 2),
            Self::Contexts => (&["get = 1, update = 2", "get = 1, update = 2, add = 2, stale = 1"], 8, 63),
            Self::Sessions => (&["get = 6, update = 3, recreate = 1"], 2, 31),
            Self::Plain => (&["get = 1, put = 1", "get = 3, put = 4, delete = 1"], 64, 255),
            Self::Overwrites => (&["get = 1, put = 2"], 2, 15),
            Self::Impatient => (&["get = 2, put = 2, add = 1, delete = 1", "shared = 1"], 4, 15),
            Self::Cold => (&["add = 2, get = 1", "put = 2, get = 1"], 256, 1_023),
            Self::Deletes => (&["delete = 3, get = 1"], 32, 127),
            Self::Types => (&["incr = 1", "sadd = 3, srem = 2", "clash = 1"], 2, 15),
            Self::Commands => (&["own = 1", "shared = 1"], 4, 15),
            Self::Contended => (&["shared = 1"], 2, 7),
            Self::Expiry => (&["expire = 1"], 32, 127),
            Self::Scripts => return scripts::draw(draft, stage),
        };
        let (mix, keys) = (pick(draws, mixes), log(draws, fewest, most));
        let (retry, timeout) = if self == Self::Impatient { (3, 60) } else { (pick(draws, &[0, 3]), 500) };
        let mut habits = format!("keys = {keys}\nretry = {retry}");
        if self == Self::Sessions {
            habits.push_str("\nsessions = true\nr = 1\nw = 1");
            draft.suggest("expect.holds = ['read-your-writes', 'monotonic-reads']");
        }
        // Actions that consist of two requests cost twice as much.
        let actions = match self {
            Self::Registers | Self::Plain => 3 * ACTIONS / 2,
            Self::Contexts | Self::Sessions | Self::Types | Self::Deletes => ACTIONS / 2,
            _ => ACTIONS,
        };
        // With few clients, all of them would soon be waiting for the victim of a strike.
        let count = if matches!(self, Self::Registers | Self::Leases) { 16 } else { 64 };
        let think = 2 * count * stage.end / actions;
        let bytes = if self == Self::Siblings { pick(draws, &[64, 64, 64, 10_240]) } else { 64 };
        let mut push = |mix: &str, start: u64, stop: u64| {
            let group = format!(
                "{habits}
                 count = {count}
                 start = '{start}ms'
                 stop = '{stop}ms'
                 think = {{ min = '0ms', max = '{think}ms' }}
                 timeout = '{timeout}ms'
                 value_bytes = {{ min = 8, max = {bytes} }}
                 mix = {{ {mix} }}"
            );
            draft.push("clients", &group);
        };
        let mut start = FORMED.min(stage.end / 4);
        if self == Self::Deletes {
            push("put = 1", start, stage.end / 2);
            start = stage.end / 2;
        }
        push(mix, start, stage.end);
    }
}
