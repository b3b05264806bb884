//! The faults in a storm. They come in bursts, which tend to start when the layout changes.

use std::format;
use std::string::String;
use std::vec::Vec;

use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::sim::scenario::swarm::cluster::Size;
use crate::sim::scenario::swarm::draft::Draft;
use crate::sim::scenario::swarm::draws::{log, percent, pick};

/// The minimum duration of a run with a storm, in milliseconds.
const SHORTEST: u64 = 1_000;

#[derive(Clone, Copy, Debug)]
enum Blow {
    Partition,
    Crash,
    /// All nodes lose power at the same time.
    Blackout,
    Rolling,
    Stop,
    Pause,
    Clog,
    Loss,
    Bandwidth,
    Lag,
    Wipe,
    Restore,
    Rot,
    Replicas,
}

/// Each kind of blow (a fault or a group of related faults), with the percentage of storms that use it.
const BLOWS: [(Blow, u32); 14] = [
    (Blow::Partition, 70),
    (Blow::Crash, 35),
    (Blow::Blackout, 25),
    (Blow::Rolling, 20),
    (Blow::Stop, 15),
    (Blow::Pause, 15),
    (Blow::Clog, 20),
    (Blow::Loss, 15),
    (Blow::Bandwidth, 10),
    (Blow::Lag, 20),
    (Blow::Wipe, 25),
    (Blow::Restore, 12),
    (Blow::Rot, 10),
    (Blow::Replicas, 6),
];

/// Adds a storm's faults to the draft, alongside its layout changes. All times in this file are in milliseconds.
pub fn draw(draft: &mut Draft, duration: Duration, size: &Size) {
    let end = duration.as_millis();
    let is_used =
        |&(blow, share): &(Blow, u32)| percent(&mut draft.stream("storm", &format!("{blow:?}"), 0), share);
    let mut blows: Vec<Blow> = BLOWS.into_iter().filter(is_used).map(|(blow, _)| blow).collect();
    // Unrestricted runs never change N, because N could fall to 1, making lost data unrecoverable.
    blows.retain(|blow| !matches!(blow, Blow::Replicas) || draft.get("run", "unrestricted").is_none());
    if blows.is_empty() || end < SHORTEST || size.nodes < 2 {
        return;
    }
    let mut draws = draft.stream("storm", "faults", 0);
    let changes = draft.fault_starts();
    // Some storms end early, because certain checks apply only to requests that no fault can have affected.
    let (first, last) = (end / 6, end * pick(&mut draws, &[2, 4, 5, 5]) / 6);
    let mut at = first;
    for number in 0..log(&mut draws, 3, 20) {
        at = match draws.below(4) {
            0 if !changes.is_empty() => pick(&mut draws, &changes).saturating_sub(100) + draws.below(300),
            2.. if number > 0 => at + log(&mut draws, 8, 1_000),
            _ => first + draws.below(last - first),
        }
        .clamp(first, last);
        let text = describe(pick(&mut draws, &blows), at, end - at, size.nodes, &mut draws);
        text.lines().for_each(|fault| draft.push("fault", fault));
    }
}

/// Returns a blow's faults as TOML, one per line. `left` is the time from `at` to the end of the run.
fn describe(blow: Blow, at: u64, left: u64, nodes: u64, draws: &mut Stream) -> String {
    let mut order: Vec<String> = (1..=nodes).map(|node| format!("n{node}")).collect();
    draws.shuffle(&mut order);
    let (some, others) = order.split_at(1 + draws.below(nodes - 1) as usize);
    // Nodes restart quickly, while their earlier frames are still in flight. Other faults last long enough to be
    // detected.
    let (brief, long) = (log(draws, 8, 1_000).min(left), log(draws, 128, 4_000).min(left));
    let briefly = format!("at = '{at}ms', for = '{brief}ms'");
    let (lasting, node) = (format!("at = '{at}ms', for = '{long}ms'"), format!("node = '{}'", order[0]));
    let lose = pick(draws, &["unsynced", "unsynced", "torn"]);
    match blow {
        Blow::Partition => match draws.below(6) {
            0 | 1 => format!(
                "partition = {{ {lasting}, groups = [{:?}, {:?}], partial = true }}",
                &some[..1],
                &others[..1]
            ),
            2 => format!("partition = {{ {lasting}, groups = [{some:?}, {others:?}], one_way = true }}"),
            _ => format!("partition = {{ {lasting}, groups = [{some:?}] }}"),
        },
        Blow::Crash => {
            let on = pick(draws, &["sync", "sync", "now", "event", "disk"]);
            format!("crash = {{ {briefly}, {node}, lose = '{lose}', on = '{on}' }}")
        }
        Blow::Blackout => format!("rolling = {{ {briefly}, every = '1us', lose = '{lose}', on = 'now' }}"),
        Blow::Rolling => {
            let every = log(draws, 8, 500).min(left / nodes).max(1);
            format!("rolling = {{ {briefly}, every = '{every}ms', nodes = {some:?}, lose = '{lose}' }}")
        }
        Blow::Stop => format!("stop = {{ {briefly}, {node} }}"),
        Blow::Pause => format!("pause = {{ {lasting}, {node} }}"),
        Blow::Clog => format!("clog = {{ {lasting}, from = {some:?}, to = {others:?} }}"),
        Blow::Loss => format!("loss = {{ {lasting}, share = '{}%' }}", 5 + draws.below(50)),
        Blow::Bandwidth => {
            let bytes = log(draws, 8_192, 200_000);
            format!("bandwidth = {{ {lasting}, to = {some:?}, bytes_per_second = {bytes} }}")
        }
        Blow::Lag => format!("lag = {{ {lasting}, {node}, factor = {} }}", log(draws, 4, 100)),
        Blow::Wipe => format!("wipe = {{ {briefly}, {node} }}"),
        Blow::Restore => format!("restore = {{ {briefly}, {node}, age = '{}ms' }}", log(draws, 64, at)),
        Blow::Rot => {
            let rot = format!("rot = {{ at = '{}ms', {node}, bits = {}", at - 1, log(draws, 1, 16));
            match percent(draws, 50) {
                true => format!("{rot}, files = 'tables' }}"),
                // A node reads its logs and its manifest only when it starts.
                false => format!("{rot}, files = 'any' }}\ncrash = {{ {briefly}, {node}, on = 'now' }}"),
            }
        }
        Blow::Replicas => format!("replicas = {{ at = '{at}ms', n = {} }}", 1 + draws.below(nodes.min(5))),
    }
}
