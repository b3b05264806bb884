//! Measures the speed of the simulator. Rates are per second of CPU time rather than wall-clock time, so they are
//! largely unaffected by other load on the machine.
//!
//! ```text
//! cargo bench --bench simulator -- [part] [number]
//! ```
//!
//! - `loop [messages]` measures only the event loop: a world's queue, network, events and trace. Each of five nodes
//!   keeps one request in flight to every other node and sends a new request if no reply arrives within 100 ms. The
//!   network has a latency of 1 to 10 ms and drops 1% of messages.
//! - `scenarios [seeds]` runs each shipped scenario with all faults and checks enabled. Each scenario runs in its own
//!   process so that its peak memory usage can be measured separately.
//! - `oracles [seeds]` measures the time spent on audits, on copies of the world in which all faults are lifted, and on
//!   final checks. It also measures a run with a twin, which is a second world with the same seed.
//! - `small [seeds]` measures the `partition` scenario at 1,000 actions per second. It also measures a tiny world (3
//!   nodes, 1 key, 100 ms of requests), because search speed depends on how fast such worlds run.
//! - `back` measures how long the debugger takes to rewind to random points in `partition`.
//! - `clone` measures how long it takes to copy a world with five nodes and 10,000 keys.
//! - `jobs [seeds]` compares performance with one thread and with two.
//!
//! By default, the benchmark runs all parts.

#![allow(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::collections::BTreeSet;
use std::fs;
use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant as RealInstant;

use kvsim::base::checksum::checksum;
use kvsim::base::rng::{Ppm, Stream};
use kvsim::base::time::{Duration, Instant};
use kvsim::sim::debug::session::Session;
use kvsim::sim::drive::run;
use kvsim::sim::drive::simulation::Simulation;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::scenario::verdict::Verdict;
use kvsim::sim::world::World;
use kvsim::sim::world::event::Event;
use kvsim::sim::world::network::{Fate, Network, NetworkPlan, Shape};
use kvsim::sim::world::queue::Queue;
use kvsim::sim::world::trace::Trace;

/// The allocator used by `kvsim`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let part = arguments.first().map(String::as_str);
    let number = |default: u64| {
        arguments.get(1).map_or(default, |text| text.parse().expect("the second argument must be a number"))
    };
    match part {
        Some("loop") => event_loop(number(1_000_000)),
        Some("scenarios") => scenarios(number(5)),
        Some("scenario") => scenario(Path::new(&arguments[2]), number(5)),
        Some("oracles") => oracles(number(5)),
        Some("small") => small(number(1_000)),
        Some("back") => back(),
        Some("clone") => clone(),
        Some("jobs") => jobs(number(12)),
        Some(other) => {
            panic!("unknown part {other}; expected loop, scenarios, oracles, small, back, clone or jobs")
        }
        None => {
            (0..3).for_each(|_| event_loop(1_000_000));
            scenarios(5);
            oracles(5);
            small(1_000);
            back();
            clone();
            jobs(12);
        }
    }
}

/// Returns the CPU time used by this thread, in seconds. Falls back to elapsed wall-clock time on systems other than
/// Linux.
fn processor_time() -> f64 {
    static BEGAN: std::sync::OnceLock<RealInstant> = std::sync::OnceLock::new();
    let began = *BEGAN.get_or_init(RealInstant::now);
    let text = fs::read_to_string("/proc/thread-self/schedstat").ok();
    let nanos = text.and_then(|text| text.split_whitespace().next()?.parse::<f64>().ok());
    nanos.map_or_else(|| began.elapsed().as_secs_f64(), |nanos| nanos / 1e9)
}

/// Runs `work` and returns its result along with the CPU time it took, in seconds.
fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let began = processor_time();
    let result = work();
    (result, processor_time() - began)
}

fn shipped() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    let mut paths: Vec<PathBuf> =
        fs::read_dir(folder).expect("scenarios").map(|entry| entry.expect("readable").path()).collect();
    paths.retain(|path| path.is_file());
    paths.sort();
    paths
}

fn read(path: &Path) -> Arc<Scenario> {
    let text = fs::read_to_string(path).expect("a scenario");
    let name = path.file_stem().expect("a name").to_string_lossy();
    Arc::new(Scenario::read(&text, &name).expect("a valid scenario"))
}

// --- The bare event loop ---

const NODES: usize = 5;
const RETRY: Duration = Duration::from_millis(100);

/// A node in the event loop, with one pending request and one deadline per peer.
#[derive(Clone, Default)]
struct Pinger {
    next: u64,
    pending: [(u64, Instant); NODES],
    /// The time of the scheduled wake event, if any.
    wake_at: Option<Instant>,
}

struct Loop {
    now: Instant,
    queue: Queue<Event>,
    network: Network,
    trace: Trace,
    nodes: Vec<Pinger>,
}

impl Loop {
    fn send(&mut self, from: usize, to: usize, kind: u8, id: u64) {
        let mut frame = [0u8; 32];
        frame[0] = kind;
        frame[8..16].copy_from_slice(&id.to_le_bytes());
        let Fate::Arrives { after, .. } = self.network.send(from, to, self.now, frame.len()) else {
            return;
        };
        let (sum, frame) = (checksum(0, &frame), Arc::from(frame.as_slice()));
        let event = Event::Deliver { from: from as u32, to: to as u32, sum, frame };
        self.queue.schedule(self.now + after, event);
    }

    fn request(&mut self, from: usize, to: usize) {
        let node = &mut self.nodes[from];
        node.next += 1;
        let id = node.next;
        node.pending[to] = (id, self.now + RETRY);
        self.send(from, to, 0, id);
    }

    /// Schedules a wake event for the next deadline, unless one is already scheduled for that time or earlier.
    /// [`World`] uses the same rule.
    fn arm(&mut self, me: usize) {
        let node = &mut self.nodes[me];
        let others = node.pending.iter().enumerate().filter(|&(to, _)| to != me);
        let at = others.map(|(_, pending)| pending.1).min().expect("another node");
        if node.wake_at.is_none_or(|scheduled| at < scheduled) {
            node.wake_at = Some(at);
            self.queue.schedule(at, Event::Wake { node: me as u32, boot: 0 });
        }
    }

    /// Handles the next event and returns whether it delivered a message.
    fn step(&mut self) -> bool {
        let (at, event) = self.queue.pop().expect("a deadline is always pending");
        self.now = at;
        event.trace(at, &mut self.trace);
        match event {
            Event::Deliver { from, to, frame, .. } => {
                let (from, to) = (from as usize, to as usize);
                let id = u64::from_le_bytes(frame[8..16].try_into().expect("eight bytes"));
                if frame[0] == 0 {
                    self.send(to, from, 1, id);
                } else if self.nodes[to].pending[from].0 == id {
                    self.request(to, from);
                    self.arm(to);
                }
                true
            }
            Event::Wake { node, .. } => {
                let me = node as usize;
                self.nodes[me].wake_at = None;
                for to in (0..NODES).filter(|&to| to != me) {
                    if self.nodes[me].pending[to].1 <= at {
                        self.request(me, to);
                    }
                }
                self.arm(me);
                false
            }
            _ => unreachable!("no other kind of event is scheduled"),
        }
    }
}

fn event_loop(messages: u64) {
    let plan = NetworkPlan {
        latency_min: Duration::from_millis(1),
        latency_max: Duration::from_millis(10),
        tail: Ppm::NEVER,
        loss: Ppm(10_000),
        duplication: Ppm::NEVER,
        shape: Shape::Uniform,
    };
    let mut world = Loop {
        now: Instant::ZERO,
        queue: Queue::default(),
        network: Network::new(plan, NODES, 1),
        trace: Trace::default(),
        nodes: vec![Pinger::default(); NODES],
    };
    let ((delivered, events), seconds) = timed(|| {
        for from in 0..NODES {
            (0..NODES).filter(|&to| to != from).for_each(|to| world.request(from, to));
            world.arm(from);
        }
        let (mut delivered, mut events) = (0, 0);
        while delivered < messages {
            delivered += u64::from(world.step());
            events += 1;
        }
        (delivered, events)
    });
    let rate = delivered as f64 / seconds;
    println!(
        "loop: {delivered} messages and {events} events in {seconds:.3} s, {rate:.0} messages/s, {:.0} : 1, trace {:016x}",
        world.now.0 as f64 / 1e9 / seconds,
        world.trace.hash()
    );
}

// --- Scenarios ---

fn scenarios(seeds: u64) {
    println!(
        "\n{:<22}{:>10}{:>12}{:>9}{:>8}{:>10}{:>9}",
        "scenario", "events/s", "messages/s", "ops/s", "seeds/s", "simulated", "peak MB"
    );
    for path in shipped() {
        let bench = std::env::current_exe().expect("the executable path should be known");
        let status = Command::new(bench)
            .args(["scenario", &seeds.to_string()])
            .arg(path)
            .status()
            .expect("the benchmark should start");
        assert!(status.success());
    }
}

/// Runs one scenario and prints its table row. Called in a separate process for each scenario.
fn scenario(path: &Path, seeds: u64) {
    let scenario = read(path);
    let (mut events, mut messages, mut operations, mut simulated) = (0, 0, 0, 0);
    let ((), seconds) = timed(|| {
        for seed in 1..=seeds {
            let ended = run::run(scenario.clone(), seed, false, &mut |_| {});
            events += ended.world.events() + ended.heals.effort().1;
            messages += ended.world.network().counts().offered;
            operations += ended.world.history().len();
            simulated += ended.world.now().0;
        }
    });
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let peak = peak.and_then(|text| text.split_whitespace().next()?.parse::<f64>().ok()).unwrap_or(f64::NAN);
    println!(
        "{:<22}{:>10.0}{:>12.0}{:>9.0}{:>8.2}{:>7.0} : 1{:>7.0}",
        scenario.name,
        events as f64 / seconds,
        messages as f64 / seconds,
        operations as f64 / seconds,
        seeds as f64 / seconds,
        simulated as f64 / 1e9 / seconds,
        peak / 1024.0
    );
}

/// Prints the time spent on the world itself, on audits, on copies in which all faults are lifted, and on final checks,
/// as well as the time taken by a run with a twin. All figures are percentages of a normal run's duration.
fn oracles(seeds: u64) {
    println!("\n{:<22}{:>9}{:>9}{:>9}{:>9}{:>9}", "scenario", "world", "audits", "heals", "checks", "twin");
    for path in shipped() {
        let scenario = read(&path);
        let unhealed = {
            let mut scenario = Scenario::clone(&scenario);
            scenario.heal.every = Duration::ZERO;
            Arc::new(scenario)
        };
        let mut sums = [0.0; 5];
        for seed in 1..=seeds {
            let run = |scenario: &Arc<Scenario>, twin| run::run(scenario.clone(), seed, twin, &mut |_| {});
            let (ended, whole) = timed(|| run(&scenario, false));
            let (_, unhealed) = timed(|| run(&unhealed, false));
            let (_, twins) = timed(|| run(&scenario, true));
            let advance = |mut simulation: Simulation| simulation.run_until(ended.world.now());
            let mut unaudited = Simulation::new(scenario.clone(), seed);
            unaudited.judge.stop_audits();
            let ((), bare) = timed(|| advance(unaudited));
            let ((), audited) = timed(|| advance(Simulation::new(scenario.clone(), seed)));
            let parts = [bare, audited - bare, whole - unhealed, unhealed - audited, twins];
            sums.iter_mut().zip(parts).for_each(|(sum, part)| *sum += part);
        }
        let whole = sums[..4].iter().sum::<f64>();
        let [world, audits, heals, checks, twin] = sums.map(|sum| sum / whole * 100.0);
        let name = &scenario.name;
        println!("{name:<22}{world:>7.0} %{audits:>7.1} %{heals:>7.1} %{checks:>7.1} %{twin:>7.0} %");
    }
}

// --- Small runs and the debugger ---

const PARTITION: &str = include_str!("../scenarios/partition.toml");
/// A minimal scenario whose clients start once the cluster has formed.
const TINY: &str =
    "[cluster]\nnodes = 3\n[run]\nduration = \"3100ms\"\n[clients]\ncount = 2\nkeys = 1\nstart = \"3s\"\n";

/// Runs a scenario with all checks enabled. Returns the mean CPU time, simulated time and number of events per run.
fn mean_run(text: &str, seeds: u64) -> [f64; 3] {
    let scenario = Arc::new(Scenario::read(text, "small").expect("a scenario"));
    let (mut simulated, mut events) = (0, 0);
    let ((), seconds) = timed(|| {
        for seed in 1..=seeds {
            let ended = run::run(scenario.clone(), seed, false, &mut |_| {});
            assert_eq!(ended.verdict, Verdict::Pass, "seed {seed}: {:?}", ended.reasons);
            simulated += ended.world.now().0;
            events += ended.world.events();
        }
    });
    [seconds, simulated as f64 / 1e9, events as f64].map(|sum| sum / seeds as f64)
}

fn small(seeds: u64) {
    let [seconds, _, events] = mean_run(TINY, seeds);
    println!("\ntiny world: {:.2} ms and {events:.0} events per run", seconds * 1e3);
    let open = |line| if str::starts_with(line, "think = ") { "rate = 1000" } else { line };
    let [seconds, simulated, events] =
        mean_run(&PARTITION.lines().map(open).collect::<Vec<_>>().join("\n"), 2);
    println!(
        "partition with rate = 1000: {:.1} times as fast as real time, {seconds:.2} s and {events:.0} events per run",
        simulated / seconds
    );
}

fn back() {
    const JUMPS: u32 = 200;
    let mut session = Session::new(Arc::new(Scenario::read(PARTITION, "partition").expect("a scenario")), 42);
    session.go_to_end();
    let (events, mut draws) = (session.events(), Stream::new(1, "moments", 0));
    let (mut jumps, mut steps) = (Vec::new(), Vec::new());
    let mut moments: Vec<u64> = (0..JUMPS).map(|_| 1 + draws.below(events)).collect();
    moments.sort_unstable();
    for moment in moments.into_iter().rev() {
        jumps.push(timed(|| session.go_to(moment)).1 * 1e3);
        steps.push(timed(|| session.go_to(moment - 1)).1 * 1e3);
    }
    println!();
    for (what, mut times) in [("jumping back", jumps), ("stepping back one more event", steps)] {
        times.sort_by(f64::total_cmp);
        let (mean, most) = (times.iter().sum::<f64>() / f64::from(JUMPS), times[times.len() - 1]);
        println!("{what} in a run of {events} events: {mean:.1} ms on average, at most {most:.0} ms");
    }
}

// --- Copies and threads ---

/// Returns a world with five nodes and at least 10,000 keys.
fn large() -> World {
    let text = "[cluster]\nnodes = 5\n[run]\nduration = \"60s\"\n[clients]\ncount = 64\nkeys = 40000\n\
                think = { min = \"1ms\", max = \"5ms\" }\nmix = { put = 1 }\n";
    let mut world = World::new(Arc::new(Scenario::read(text, "large").expect("a scenario")), 1);
    let keys = |world: &World| {
        world.history().iter().map(|operation| operation.key.clone()).collect::<BTreeSet<_>>().len()
    };
    while keys(&world) < 10_000 {
        (0..50_000).for_each(|_| assert!(world.step().is_some()));
    }
    world
}

fn clone() {
    let world = large();
    // The kernel reports CPU time with a resolution of a few milliseconds, which is too coarse to time a single copy.
    const COPIES: u32 = 2_000;
    let (_, together) = timed(|| (0..COPIES).for_each(|_| drop(black_box(world.clone()))));
    // A copy shares data with its original until one of them modifies that data, so the copy's first events are slower.
    let events = |mut world: World| timed(|| (0..1000).for_each(|_| assert!(world.step().is_some()))).1 * 1e3;
    let (alone, copied) = (events(large()), (0..50).map(|_| events(world.clone())).sum::<f64>() / 50.0);
    println!(
        "\nclone: {:.3} ms, including the drop; the first 1,000 events take {copied:.1} ms in a copy, and {alone:.1} \
         ms in a world that shares nothing",
        together * 1e3 / f64::from(COPIES)
    );
}

fn jobs(seeds: u64) {
    let scenario = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/partition.toml"));
    let sweep = |jobs: usize| {
        let next = AtomicU64::new(0);
        let began = RealInstant::now();
        let work = || {
            timed(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds {
                        break;
                    }
                    black_box(run::run(scenario.clone(), seed, false, &mut |_| {}));
                }
            })
            .1
        };
        let processor: f64 = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
            threads.into_iter().map(|thread| thread.join().expect("no thread should panic")).sum()
        });
        (began.elapsed().as_secs_f64(), processor)
    };
    println!();
    for round in 1..=3 {
        let ((alone, alone_cpu), (together, together_cpu)) = (sweep(1), sweep(2));
        println!(
            "jobs, round {round}: {seeds} seeds in {alone:.1} s with one thread and {together:.1} s with two: {:.2} of \
             linear speedup, {:.2} by CPU time",
            alone / together / 2.0,
            alone_cpu / together_cpu
        );
    }
}
