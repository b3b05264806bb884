//! Compares a three-node `kvnode` cluster with a three-node etcd cluster. Both sync every write, and the same
//! closed-loop client drives each in turn, with one request in flight per connection, 10,000 keys and 100-byte values.
//! The benchmark then suspends one server at a time and measures how long the others take to accept writes again.
//!
//!     cargo bench --features compare --bench against_etcd -- [ROUNDS] [SECONDS]
//!
//! The benchmark requires Linux and `etcd`. To measure a different build of `kvnode`, set `KVNODE` to its path.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{env, fs};

use bytes::Bytes;
use h2::client::SendRequest;
use kvsim::ring::token::slot_of;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const KEYS: u64 = 10_000;
const VALUE: [u8; 100] = [b'x'; 100];
/// The first client port of each cluster. The peer ports are ten higher.
const ETCD_PORT: u16 = 17_370;
const KVNODE_PORT: u16 = 17_470;
/// How long a cluster may take to start or to fail over.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Store {
    Etcd,
    Strong,
    /// Strong keys, with a cluster-aware client that sends each request to the key's home node.
    StrongAtHome,
    Plain,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    connections: u64,
    is_read: bool,
    store: Store,
}

/// Requests per second, p50 and p99 in microseconds, and the servers' CPU time per request in microseconds.
type Figures = [f64; 4];

struct Cluster(Vec<Child>);

impl Cluster {
    fn start(command: impl Fn(u16) -> Command) -> Result<Cluster> {
        let mut cluster = Cluster(Vec::new());
        for number in 0..3 {
            let mut command = command(number);
            let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
            cluster.0.push(child.map_err(|error| format!("cannot start {command:?}: {error}"))?);
        }
        Ok(cluster)
    }

    /// Returns the total CPU time of all server threads, in microseconds.
    fn busy(&self) -> f64 {
        let tasks = self.0.iter().flat_map(|child| fs::read_dir(format!("/proc/{}/task", child.id())));
        let texts =
            tasks.flatten().flatten().flat_map(|task| fs::read_to_string(task.path().join("schedstat")));
        texts.filter_map(|text| text.split(' ').next()?.parse::<f64>().ok()).sum::<f64>() / 1_000.0
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

fn etcd(directory: &Path, number: u16) -> Command {
    let url = |offset: u16| format!("http://127.0.0.1:{}", ETCD_PORT + offset);
    let members: Vec<String> = (0..3).map(|member| format!("e{member}={}", url(10 + member))).collect();
    let mut command = Command::new("etcd");
    command.args(["--name", &format!("e{number}"), "--initial-cluster", &members.join(",")]);
    command.args(["--listen-client-urls", &url(number), "--advertise-client-urls", &url(number)]);
    command.args([
        "--listen-peer-urls",
        &url(10 + number),
        "--initial-advertise-peer-urls",
        &url(10 + number),
    ]);
    command.arg("--data-dir").arg(directory.join(format!("e{number}")));
    command
}

fn kvnode(directory: &Path, number: u16) -> Command {
    let address = |offset: u16| format!("127.0.0.1:{}", KVNODE_PORT + offset);
    let mut command = Command::new(env::var("KVNODE").unwrap_or(env!("CARGO_BIN_EXE_kvnode").into()));
    command.args(["serve", "--listen-client", &address(number), "--listen-peer", &address(10 + number)]);
    command.args(["--seed", &address(10), "--data"]).arg(directory.join(format!("n{number}")));
    command
}

enum Connection {
    Grpc(SendRequest<Bytes>),
    Redis(TcpStream),
}

impl Connection {
    async fn open(store: Store, number: u64) -> Result<Connection> {
        let first = if store == Store::Etcd { ETCD_PORT } else { KVNODE_PORT };
        let stream = TcpStream::connect(("127.0.0.1", first + (number % 3) as u16)).await?;
        stream.set_nodelay(true)?;
        if store != Store::Etcd {
            return Ok(Connection::Redis(stream));
        }
        let (sender, connection) = h2::client::handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Connection::Grpc(sender))
    }

    async fn request(&mut self, key: &str, is_read: bool) -> Result<()> {
        match self {
            Connection::Grpc(sender) => grpc(sender, key, is_read).await,
            Connection::Redis(stream) => redis(stream, key, is_read).await,
        }
    }
}

/// Calls `Range`, which is linearizable by default, or `Put`. In both messages, the key is field 1.
async fn grpc(sender: &mut SendRequest<Bytes>, key: &str, is_read: bool) -> Result<()> {
    let value = if is_read { Vec::new() } else { [&[0x12, VALUE.len() as u8][..], &VALUE].concat() };
    let message = [&[0x0a, key.len() as u8], key.as_bytes(), &value].concat();
    let method =
        if is_read { "http://etcd/etcdserverpb.KV/Range" } else { "http://etcd/etcdserverpb.KV/Put" };
    let request = http::Request::post(method).header("content-type", "application/grpc").body(())?;
    std::future::poll_fn(|context| sender.poll_ready(context)).await?;
    let (response, mut stream) = sender.send_request(request, false)?;
    stream.send_data([&[0, 0, 0, 0, message.len() as u8][..], &message].concat().into(), true)?;
    let mut body = response.await?.into_body();
    while let Some(data) = body.data().await {
        body.flow_control().release_capacity(data?.len())?;
    }
    match body.trailers().await? {
        Some(trailers) if trailers.get("grpc-status").is_some_and(|status| status == "0") => Ok(()),
        other => Err(format!("etcd replied with {other:?}").into()),
    }
}

async fn redis(stream: &mut TcpStream, key: &str, is_read: bool) -> Result<()> {
    let (head, key) = (if is_read { "*2\r\n$3\r\nGET" } else { "*3\r\n$3\r\nSET" }, (key.len(), key));
    let mut request = format!("{head}\r\n${}\r\n{}\r\n", key.0, key.1).into_bytes();
    if !is_read {
        request.extend([b"$100\r\n", &VALUE[..], b"\r\n"].concat());
    }
    stream.write_all(&request).await?;
    let mut reply = Vec::with_capacity(256);
    while !reply.ends_with(b"\r\n") || reply == b"$100\r\n" {
        if stream.read_buf(&mut reply).await? == 0 {
            return Err("kvnode closed the connection".into());
        }
    }
    if reply[0] == b'-' { Err(String::from_utf8_lossy(&reply).into()) } else { Ok(()) }
}

/// Returns the keys that connection `number` uses.
async fn keys(store: Store, number: u64) -> Result<Vec<String>> {
    let prefix = if store == Store::Plain { "normal:" } else { "strong:" };
    let keys = (0..KEYS).map(|key| format!("{prefix}{key:05}"));
    if store != Store::StrongAtHome {
        return Ok(keys.collect());
    }
    let mut stream = TcpStream::connect(("127.0.0.1", KVNODE_PORT + (number % 3) as u16)).await?;
    stream.write_all(b"CLUSTER NODES\r\nQUIT\r\n").await?;
    let mut nodes = String::new();
    stream.read_to_string(&mut nodes).await?;
    let mut is_own = vec![false; 1 << 14];
    for range in nodes.lines().filter(|line| line.contains("myself")).flat_map(|line| line.split(' ').skip(8))
    {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        is_own[first.parse()?..=last.parse()?].fill(true);
    }
    Ok(keys.filter(|key| is_own[usize::from(slot_of(key.as_bytes()).0)]).collect())
}

/// Returns the latency of every request, in microseconds.
async fn client(load: Load, number: u64, keys: Arc<[String]>, until: Instant) -> Result<Vec<f64>> {
    let mut connection = Connection::open(load.store, number).await?;
    let (mut state, mut latencies) = (number, Vec::new());
    while Instant::now() < until {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let began = Instant::now();
        connection.request(&keys[(state >> 33) as usize % keys.len()], load.is_read).await?;
        latencies.push(began.elapsed().as_secs_f64() * 1e6);
    }
    Ok(latencies)
}

async fn measure(load: Load, cluster: &Cluster, span: Duration) -> Result<Figures> {
    let mut of_nodes: Vec<Arc<[String]>> = Vec::new();
    for number in 0..3 {
        of_nodes.push(keys(load.store, number).await?.into());
    }
    let (busy, began) = (cluster.busy(), Instant::now());
    let client = |number| client(load, number, of_nodes[number as usize % 3].clone(), began + span);
    let clients = (0..load.connections).map(|number| tokio::spawn(client(number)));
    let mut all = Vec::new();
    for client in clients.collect::<Vec<_>>() {
        all.extend(client.await??);
    }
    let (count, elapsed) = (all.len() as f64, began.elapsed().as_secs_f64());
    all.sort_by(f64::total_cmp);
    Ok([count / elapsed, all[all.len() / 2], all[all.len() * 99 / 100], (cluster.busy() - busy) / count])
}

/// Suspends each server in turn and, every 5 ms, sends a put for the same key to another server. Returns the longest
/// delay between a suspension and the first successful put.
async fn longest_gap(store: Store, cluster: &Cluster) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    for (number, server) in (0..).zip(&cluster.0) {
        measure(Load { connections: 3, is_read: false, store }, cluster, Duration::from_secs(2)).await?;
        let signal = |name: &str| Command::new("kill").args([name, &server.id().to_string()]).status();
        signal("-STOP")?;
        let (began, mut puts) = (Instant::now(), tokio::task::JoinSet::<Result<()>>::new());
        while !matches!(puts.try_join_next(), Some(Ok(Ok(())))) && began.elapsed() < PATIENCE {
            puts.spawn(async move {
                Connection::open(store, number + 1).await?.request("strong:gap", false).await
            });
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        longest = longest.max(began.elapsed());
        signal("-CONT")?;
        drop(puts);
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    Ok(longest)
}

/// Waits until all three servers accept a put.
async fn await_start(store: Store) -> Result<()> {
    let began = Instant::now();
    for number in 0..3 {
        while let Err(error) =
            async { Connection::open(store, number).await?.request("first", false).await }.await
        {
            if began.elapsed() > PATIENCE {
                return Err(format!("{store:?} did not start: {error}").into());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// For each metric, prints the median value and the median per-round ratio to etcd.
fn print(results: &BTreeMap<Load, Vec<Figures>>) {
    println!("| connections | request | store | requests/s | p50 in µs | p99 in µs | CPU time in µs |");
    println!("|---|---|---|---|---|---|---|");
    for (load, rounds) in results {
        print!("| {} | {} | {:?} |", load.connections, if load.is_read { "get" } else { "put" }, load.store);
        let theirs = &results[&Load { store: Store::Etcd, ..*load }];
        for figure in 0..4 {
            let ratio = median(rounds.iter().zip(theirs).map(|(ours, theirs)| ours[figure] / theirs[figure]));
            print!(" {:.0} ({ratio:.2}) |", median(rounds.iter().map(|round| round[figure])));
        }
        println!();
    }
}

async fn compare(directory: &Path, rounds: u64, span: Duration) -> Result<()> {
    let theirs = Cluster::start(|number| etcd(directory, number))?;
    let ours = Cluster::start(|number| kvnode(directory, number))?;
    await_start(Store::Etcd).await?;
    await_start(Store::Plain).await?;
    // Wait for the new cluster to complete its layout changes.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let mut results: BTreeMap<Load, Vec<Figures>> = BTreeMap::new();
    for round in 0..=rounds {
        eprintln!("round {round} of {rounds}");
        for (connections, is_read) in [(50, false), (50, true), (1, false), (1, true)] {
            for store in [Store::Etcd, Store::Strong, Store::StrongAtHome, Store::Plain] {
                let load = Load { connections, is_read, store };
                let cluster = if store == Store::Etcd { &theirs } else { &ours };
                // Round 0 only populates the keys.
                if round > 0 {
                    let span = if connections == 1 { span / 3 } else { span };
                    results.entry(load).or_default().push(measure(load, cluster, span).await?);
                } else if connections > 1 && !is_read && store != Store::StrongAtHome {
                    measure(load, cluster, Duration::from_secs(5)).await?;
                }
            }
        }
    }
    print(&results);
    for (store, cluster) in [(Store::Etcd, &theirs), (Store::Strong, &ours)] {
        println!(
            "{store:?}: puts resume within {:.0?} of a server's suspension",
            longest_gap(store, cluster).await?
        );
    }
    Ok(())
}

fn main() -> Result<()> {
    let mut numbers = env::args().filter_map(|argument| argument.parse().ok());
    let (rounds, seconds) = (numbers.next().unwrap_or(5), numbers.next().unwrap_or(3));
    let directory = env::temp_dir().join(format!("against-etcd-{}", std::process::id()));
    fs::create_dir(&directory)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let compared = runtime.block_on(compare(&directory, rounds, Duration::from_secs(seconds)));
    let _ = fs::remove_dir_all(&directory);
    compared
}
