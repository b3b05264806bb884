//! The faults that recur in a drill.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::stage::{FORMED, Stage};
use crate::base::rng::Stream;
use crate::base::sorted::OrderBy;
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::{ZONES, log, percent, pick};

/// The frames that carry a write to a replica.
const COPIES: [&str; 3] = ["store", "hint", "register"];
/// The replies to writes, to queries and to forwarded requests.
const REPLIES: [&[&str]; 3] = [&["stored", "hinted", "registered"], &["fetched"], &["forwarded"]];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Strike {
    /// Nothing happens.
    Rest,
    Crash,
    Stop,
    Blackout,
    /// All nodes stop cleanly, one after the other.
    Rollout,
    Pause,
    WrongClock,
    /// Up to half of the nodes are cut off from the others.
    Split,
    /// Every node is on its own.
    Shatter,
    /// Some nodes cannot reach each other, but each of them still reaches a majority.
    Rivalry,
    /// A node receives no copies, but seems healthy and keeps coordinating.
    MissedWrites,
    LostReplies,
    LateFrames,
    /// A node's copies spend seconds on their way, which is long enough for a sweep to overtake them.
    Stragglers,
    Stall,
    Full,
    ReadErrors,
    Rot,
    /// Both copies of the layout file are damaged.
    LostLayouts,
    Wipe,
    Replace,
    Restore,
    /// The sole founder loses its disk while it is cut off, and starts a second cluster.
    Secession,
    /// A node joins, or changes its capacity.
    Move,
    /// A node moves to another zone, which usually pins slots.
    Rezone,
    /// An operator changes the number of replicas.
    Resize,
    Abort,
    /// A running node is told to leave.
    Leave,
    /// A node is removed while it is down, and returns with its old data just before the end.
    Exile,
}

/// Returns the faults of all rounds as TOML, one per line.
pub fn draw(draft: &mut Draft, stage: &Stage, strikes: [Strike; 2]) -> Vec<String> {
    let draws = &mut draft.stream("drill", "strikes", 0);
    // A node on a shared host cannot change its zone.
    let has_hosts = draft.get("cluster", "hosts").is_some();
    let strikes =
        strikes.map(|strike| if has_hosts && strike == Strike::Rezone { Strike::Move } else { strike });
    let latecomers = u64::from(strikes.contains(&Strike::Move) && stage.nodes > 3);
    let early = stage.nodes - latecomers;
    let founders =
        draft.number("cluster", "founders", |_| if strikes.contains(&Strike::Secession) { 1 } else { early });
    let mut faults: Vec<String> =
        (founders + 1..=early).map(|node| format!("restart = {{ at = '50ms', node = 'n{node}' }}")).collect();
    let names = (1..=early.max(founders).min(stage.nodes)).map(|node| format!("n{node}")).collect();
    let mut round = Round { stage, names, has_removed: false };
    let (is_roaming, has_one_victim) = (percent(draws, 50), percent(draws, 50));
    for at in (stage.start..stage.end.saturating_sub(stage.beat)).step_by(stage.beat as usize) {
        match is_roaming {
            true => draws.shuffle(&mut round.names),
            false => round.names.order(),
        }
        let lasts = stage.beat * (30 + draws.below(40)) / 100;
        faults.push(round.describe(strikes[0], at, lasts, draws));
        if !has_one_victim {
            round.names.reverse();
        }
        // Just before the first strike ends, the most work is waiting to be done.
        let delay = if percent(draws, 50) { lasts - draws.below(50) } else { draws.below(lasts) };
        faults.push(round.describe(strikes[1], at + delay, lasts.min(stage.beat - delay), draws));
    }
    faults
}

/// Returns the faults of a single strike that lasts for a whole beat.
pub fn once(strike: Strike, stage: &Stage, names: Vec<String>, draws: &mut Stream) -> String {
    Round { stage, names, has_removed: false }.describe(strike, stage.start, stage.beat, draws)
}

struct Round<'a> {
    stage: &'a Stage,
    /// The nodes that have been started, with the victims first.
    names: Vec<String>,
    has_removed: bool,
}

impl Round<'_> {
    fn describe(&mut self, strike: Strike, start: u64, lasts: u64, draws: &mut Stream) -> String {
        let (at, victim, count) = (format!("at = '{start}ms'"), &self.names[0], self.names.len());
        let node = format!("node = '{victim}'");
        let (briefly, lasting) =
            (format!("{at}, for = '{}ms'", log(draws, 8, 63)), format!("{at}, for = '{lasts}ms'"));
        let power =
            format!("{briefly}, on = 'now', lose = '{}'", pick(draws, &["unsynced", "unsynced", "torn"]));
        let rot = |what| format!("rot = {{ {at}, {node}, {what} }}\ncrash = {{ {power}, {node} }}");
        let apart: Vec<&[String]> = self.names.chunks(1).collect();
        match strike {
            Strike::Rest => String::new(),
            Strike::Crash => format!("crash = {{ {power}, {node} }}"),
            Strike::Stop => format!("stop = {{ {briefly}, {node} }}"),
            Strike::Blackout => format!("rolling = {{ {power}, every = '1us' }}"),
            Strike::Rollout => {
                format!("rolling = {{ {briefly}, every = '{}ms', clean = true }}", 1 + lasts / count as u64)
            }
            Strike::Pause => format!("pause = {{ {lasting}, {node} }}"),
            Strike::WrongClock => {
                format!("clock = {{ {lasting}, {node}, offset = '{}' }}", pick(draws, &["+2s", "-2s"]))
            }
            Strike::Split => {
                format!("partition = {{ {lasting}, groups = [{:?}] }}", &self.names[..count / 2])
            }
            Strike::Shatter => format!("partition = {{ {lasting}, groups = {apart:?} }}"),
            Strike::Rivalry => format!(
                "partition = {{ {lasting}, groups = {:?}, partial = true }}",
                &apart[..count.div_ceil(2)]
            ),
            Strike::MissedWrites => {
                format!("loss = {{ {lasting}, to = ['{victim}'], only = {COPIES:?}, share = '100%' }}")
            }
            Strike::LostReplies => {
                format!("loss = {{ {lasting}, only = {:?}, share = '60%' }}", pick(draws, &REPLIES))
            }
            Strike::LateFrames => {
                format!("reordering = {{ {lasting}, share = '20%', by = '{}ms' }}", log(draws, 32, 4_000))
            }
            Strike::Stragglers => stragglers(&lasting, victim, draws),
            Strike::Stall => format!("stall = {{ {lasting}, {node} }}"),
            Strike::Full => {
                let (free, visible) = (log(draws, 0, 8_000), percent(draws, 50));
                format!("full = {{ {lasting}, {node}, free = {free}, visible = {visible} }}")
            }
            Strike::ReadErrors => format!(
                "error = {{ {lasting}, {node}, on = 'read', share = '{}%' }}",
                pick(draws, &[30, 100])
            ),
            Strike::Rot => rot("bits = 1, files = 'any'"),
            Strike::LostLayouts => rot("bits = 8, files = 'layouts'"),
            Strike::Wipe => format!("wipe = {{ {briefly}, {node} }}"),
            Strike::Restore => {
                format!("restore = {{ {briefly}, {node}, age = '{}ms' }}", log(draws, 256, start - FORMED))
            }
            Strike::Secession => {
                format!("partition = {{ {lasting}, groups = [['n1']] }}\nwipe = {{ {briefly}, node = 'n1' }}")
            }
            Strike::Move
            | Strike::Rezone
            | Strike::Resize
            | Strike::Abort
            | Strike::Replace
            | Strike::Leave
            | Strike::Exile => self.change_layout(strike, start, &briefly, draws),
        }
    }

    fn change_layout(&mut self, strike: Strike, start: u64, briefly: &str, draws: &mut Stream) -> String {
        let (at, node) = (format!("at = '{start}ms'"), format!("node = '{}'", self.names[0]));
        let configure =
            |edit: String| format!("configure = {{ {at}, {node}, {edit} }}\nstop = {{ {briefly}, {node} }}");
        let next = self.names.len() as u64 + 1;
        match strike {
            Strike::Move if next <= self.stage.nodes => {
                self.names.insert(0, format!("n{next}"));
                format!("restart = {{ {at}, node = 'n{next}' }}")
            }
            Strike::Move => configure(format!("capacity = {}", 1 + draws.below(4))),
            Strike::Rezone => configure(format!("zone = '{}'", pick(draws, &ZONES))),
            Strike::Resize => {
                format!("replicas = {{ {at}, n = {} }}", self.stage.nodes.min(2 + draws.below(3)))
            }
            Strike::Abort => format!("abort = {{ {at}, {node} }}"),
            Strike::Replace => format!("replace = {{ {briefly}, {node} }}"),
            Strike::Leave | Strike::Exile if self.has_removed => String::new(),
            Strike::Leave => {
                self.has_removed = true;
                format!("leave = {{ {at}, {node} }}")
            }
            Strike::Exile => {
                self.has_removed = true;
                let away = self.stage.end.saturating_sub(start + 600).max(1);
                let crash = format!("crash = {{ {at}, for = '{away}ms', {node}, on = 'now' }}");
                format!("{crash}\nleave = {{ {at}, {node} }}")
            }
            _ => unreachable!("the strike does not change the layout"),
        }
    }
}

fn stragglers(lasting: &str, victim: &str, draws: &mut Stream) -> String {
    let by = format!("by = {{ min = '500ms', max = '{}ms' }}", log(draws, 2_048, 6_000));
    format!("delay = {{ {lasting}, from = ['{victim}'], only = {COPIES:?}, {by} }}")
}
