//! `kvnode bench`: measures the throughput and latency of a running cluster, or of any Redis server.
//!
//! By default, each connection sends its next request as soon as it gets a reply (a closed loop). A slow server
//! therefore throttles the benchmark, and the results omit the requests that the server would have delayed. If a fixed
//! rate is set, each request has a due time, and its latency is measured from that time.

pub mod connection;
pub mod mix;
pub mod reply;
pub mod tally;

use std::cell::RefCell;
use std::format;
use std::io::{self, IsTerminal, Write};
use std::pin::pin;
use std::rc::Rc;
use std::string::{String, ToString};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};
use std::vec::Vec;

use clap::ValueEnum;
use serde_json::{Map, Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;
use tokio::time::timeout;

use crate::real::host::signal;
use crate::real::tools::bench::connection::{Connection, Run};
use crate::real::tools::bench::mix::{Mix, Requests};
use crate::real::tools::bench::tally::Tally;
use crate::real::tools::inquiry::ask;
use crate::real::tools::remote::Remote;

/// The interval between progress checks.
const GLANCE: Duration = Duration::from_millis(100);
/// The time limit for loading the initial values before measurement starts.
const LOADING: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug)]
pub struct Plan {
    /// The nodes across which the connections are spread.
    pub nodes: Vec<Remote>,
    pub mix: Mix,
    pub connections: u64,
    /// The maximum number of outstanding requests per connection.
    pub pipeline: usize,
    /// The target rate in requests per second across all connections, or `None` for no limit.
    pub rate: Option<u64>,
    pub duration: Duration,
    pub keys: u64,
    pub value_bytes: usize,
    pub threads: u64,
    /// Whether the keys have already been loaded.
    pub is_loaded: bool,
}

/// Runs `plan` and returns the text to print.
pub fn run(plan: &Plan, as_json: bool) -> io::Result<String> {
    let runtime = runtime()?;
    for node in &plan.nodes {
        // This request catches a wrong address or a missing password early.
        runtime.block_on(ask(node, "ECHO ready"))?;
    }
    let stop = {
        let _context = runtime.enter();
        signal::stop(false)
    };
    let (mut stop, mut is_stopped) = (pin!(stop), false);
    let mut is_interrupted = |wait| {
        is_stopped = is_stopped || runtime.block_on(async { timeout(wait, &mut stop).await }).is_ok();
        is_stopped
    };
    if plan.mix.reads() && !plan.is_loaded {
        let loading = Plan { rate: None, duration: LOADING, ..plan.clone() };
        let (tally, run) =
            measure(&loading, Requests::load(plan.keys), "writing the keys", &mut is_interrupted)?;
        if run.interrupted.get().is_some() {
            return Err(io::Error::other("interrupted while writing the keys; try again with fewer --keys"));
        }
        if let Some((word, count)) = tally.errors.first_key_value() {
            let advice = match word.as_str() {
                "REJECTED" => "check --value-bytes against limits.value_max, and see `kvnode cluster status`",
                _ => "try again with fewer --connections",
            };
            let what = format!("{count} of {} keys could not be written: {word}; {advice}", plan.keys);
            return Err(io::Error::other(what));
        }
    }
    let (tally, run) =
        measure(plan, Requests::endless(plan.mix, plan.keys), "measuring", &mut is_interrupted)?;
    let seconds = (run.end() - run.begin).as_secs_f64();
    if !as_json {
        return Ok(tally.text(seconds));
    }
    let mut all = settings(plan);
    all.extend(tally.json(seconds));
    Ok(Value::Object(all).to_string())
}

fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

fn settings(plan: &Plan) -> Map<String, Value> {
    let nodes: Vec<String> = plan.nodes.iter().map(ToString::to_string).collect();
    let mix = plan.mix.to_possible_value().expect("no mix is hidden");
    let fields = json!({
        "mix": mix.get_name(), "nodes": nodes, "connections": plan.connections, "pipeline": plan.pipeline,
        "rate": plan.rate, "keys": plan.keys, "value_bytes": plan.value_bytes,
    });
    let Value::Object(fields) = fields else { unreachable!("the value above is an object") };
    fields
}

/// Sends `requests` according to `plan`, or until Ctrl-C. `is_interrupted` waits for that signal for the given time.
fn measure(
    plan: &Plan,
    mut requests: Requests,
    what: &str,
    is_interrupted: &mut dyn FnMut(Duration) -> bool,
) -> io::Result<(Tally, Arc<Run>)> {
    let shape = (plan.connections, plan.pipeline);
    let run = Run::new(&plan.nodes, shape, plan.rate, plan.duration, (plan.value_bytes, &mut requests));
    let run = Arc::new(run);
    let threads = plan.threads.min(plan.connections);
    let threads: Vec<_> = (0..threads)
        .map(|first| {
            let numbers = (first..plan.connections).step_by(threads as usize);
            let (run, requests) = (run.clone(), requests.clone());
            thread::spawn(move || drive(&run, &requests, numbers))
        })
        .collect();
    let clock = run.clone();
    thread::spawn(move || clock.keep_time());
    let (mut shown, mut done) = (Instant::now(), 0);
    while !threads.iter().all(thread::JoinHandle::is_finished) {
        if run.interrupted.get().is_some() {
            thread::sleep(GLANCE);
        } else if is_interrupted(GLANCE) {
            run.interrupted.get_or_init(Instant::now);
        }
        if shown.elapsed() >= Duration::from_secs(1) && io::stderr().is_terminal() {
            let now = run.done.load(Ordering::Relaxed);
            let rate = (now - done) as f64 / shown.elapsed().as_secs_f64();
            let seconds = run.begin.elapsed().as_secs();
            let _closed = write!(io::stderr(), "\r{what}: {seconds} s, {rate:.0} requests per second   ");
            (shown, done) = (Instant::now(), now);
        }
    }
    if done > 0 {
        let _closed = write!(io::stderr(), "\r\x1b[K");
    }
    let mut all = Tally::default();
    for thread in threads {
        all.add(&thread.join().expect("a benchmark thread panicked")?);
    }
    Ok((all, run))
}

/// Runs the given connections on the current thread.
fn drive(run: &Arc<Run>, requests: &Requests, numbers: impl Iterator<Item = u64>) -> io::Result<Tally> {
    let (tally, tasks) = (Rc::new(RefCell::new(Tally::default())), LocalSet::new());
    for number in numbers {
        let requests = requests.of_connection(number);
        tasks.spawn_local(Connection::new(run.clone(), number, requests, tally.clone()).run());
    }
    runtime()?.block_on(tasks);
    Ok(tally.take())
}
