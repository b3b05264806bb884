//! The arguments of `kvnode bench`.

use std::io;
use std::string::String;
use std::thread::available_parallelism;
use std::time::Duration;
use std::vec::Vec;

use clap::Args;

use crate::base::time::{self, SPANS};
use crate::cli::kvnode::settings::host;
use crate::real::tools::bench::Plan;
use crate::real::tools::bench::mix::Mix;
use crate::real::tools::remote::Tls;

#[derive(Debug, Args)]
pub struct Bench {
    /// The mix of requests to send.
    #[arg(long, value_enum, default_value = "a")]
    mix: Mix,
    /// The host and port of a node, or of a Redis server. Can be repeated to spread the connections across several
    /// nodes.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6379", value_parser = host)]
    node: Vec<String>,
    #[command(flatten)]
    tls: Tls,
    /// The number of connections.
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    connections: u64,
    /// The number of requests that each connection sends before waiting for a reply.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pipeline: u16,
    /// Send this many requests per second, regardless of how quickly replies arrive. Latency is measured from each
    /// request's scheduled send time [default: send the next request after each reply].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    rate: Option<u64>,
    /// How long to run the benchmark.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = span)]
    duration: Duration,
    /// The number of distinct keys to use.
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,
    /// The size of each value, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 100)]
    value_bytes: u32,
    /// The number of threads [default: half the number of cores].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    threads: Option<u64>,
    /// Skip preloading the keys. Use this if an earlier run has already written them.
    #[arg(long)]
    loaded: bool,
    /// Print a single JSON object instead of a table.
    #[arg(long)]
    pub json: bool,
}

fn span(text: &str) -> Result<Duration, &'static str> {
    let span = time::Duration::parse(text).filter(|span| *span > time::Duration::ZERO).ok_or(SPANS)?;
    Ok(Duration::from_nanos(span.as_nanos()))
}

impl Bench {
    pub fn plan(&self) -> io::Result<Plan> {
        let cores = available_parallelism().map_or(1, |cores| cores.get() as u64);
        Ok(Plan {
            nodes: self.node.iter().map(|node| self.tls.remote(node)).collect::<io::Result<_>>()?,
            mix: self.mix,
            connections: self.connections,
            pipeline: self.pipeline.into(),
            rate: self.rate,
            duration: self.duration,
            keys: self.keys,
            value_bytes: self.value_bytes as usize,
            threads: self.threads.unwrap_or(cores.div_ceil(2)),
            is_loaded: self.loaded,
        })
    }
}
