//! `node.toml`, a node's configuration file. Errors are reported with their position in the file.
//!
#![doc = "```toml"]
#![doc = include_str!("../../deploy/node.toml")]
#![doc = "```"]

mod access;
pub mod buffers;
pub mod environment;
pub mod explain;
mod field;
pub mod members;
mod tls;

use std::collections::BTreeMap;
use std::format;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::vec::Vec;

use serde::Deserialize;
use toml::{Spanned, Value};

use self::environment::Environment;
use self::field::{Field, host, identity, name, refuse, socket, span, span_or_zero, truth, whole};
pub use self::field::{is_host, listen_address};
use crate::base::id::{Address, ClusterId, Zone};
use crate::base::limits::{N_MAX, VALUE_MAX};
use crate::base::name::Name;
use crate::file::{self, Problem};
use crate::member::gossip::Join;
use crate::node::config::Config;
use crate::node::consistency::{Options, Word};
use crate::real::host::folder;
use crate::real::host::inbox::Capacity;
use crate::real::peers::link::RECONNECT;
use crate::real::peers::trust::Trust;
use crate::real::redis::server::{Settings, Transactions};
use crate::real::redis::users::Users;
use crate::real::tls::entrance::Entrance;
use crate::ring::strong::StrongPrefixes;

/// Default settings, suitable for a single node with clients on the same machine.
const CLUSTER: &str = "kvnode";
const DATA: &str = "kvnode-data";
const CLIENT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 6379);
pub const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7379);
const VALUE_USUAL_MAX: u32 = 128 << 10;

/// A node's configuration: the settings for the core and the driver.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub node: Config,
    /// The number of nodes that the process runs. The other fields describe the first node.
    pub members: u16,
    /// The data directory.
    pub data: PathBuf,
    /// Whether acknowledged writes survive a machine crash, not just a process crash.
    pub syncs: bool,
    /// The address on which the node listens for clients.
    pub client: SocketAddr,
    /// The address on which the node listens for peers.
    pub peer: SocketAddr,
    /// The address on which the node serves HTTP requests from operators.
    pub http: Option<SocketAddr>,
    /// The security requirements for peer connections.
    pub trust: Trust,
    /// The user accounts for client authentication.
    pub users: Users,
    /// The security requirements for client connections.
    pub entrance: Entrance,
    /// The client interface settings.
    pub redis: Settings,
    /// The size of each member's inbox.
    pub inbox: Capacity,
}

impl NodeConfig {
    /// Returns the configuration for each member that the process runs.
    pub fn of_members(&self) -> impl Iterator<Item = NodeConfig> {
        (0..self.members).map(|index| NodeConfig {
            node: members::later_node(&self.node, index),
            data: folder::of_member(&self.data, index.into()),
            peer: members::later_socket(self.peer, index),
            http: self.http.map(|http| members::later_socket(http, index)),
            ..self.clone()
        })
    }
}

/// The settings that override those in the file. The command line also overrides the environment.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    pub data: Option<PathBuf>,
    pub client: Option<SocketAddr>,
    pub peer: Option<SocketAddr>,
    pub seeds: Vec<String>,
    pub environment: Environment,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    cluster: Option<Field>,
    data: Option<Field>,
    sync: Option<Field>,
    client: Option<Field>,
    peer: Option<Field>,
    http: Option<Field>,
    advertise: Option<Field>,
    advertise_client: Option<Field>,
    node: Option<Field>,
    zone: Option<Field>,
    host: Option<Field>,
    members: Option<Field>,
    capacity: Option<Field>,
    seeds: Option<Vec<Field>>,
    founders: Option<Field>,
    strong: Option<Vec<Field>>,
    join: Option<Field>,
    secret: Option<Field>,
    second_secret: Option<Field>,
    password: Option<Field>,
    insecure: Option<Field>,
    #[serde(default)]
    users: BTreeMap<Spanned<String>, access::Entry>,
    tls: Option<tls::Table>,
    peer_tls: Option<tls::PeerTable>,
    #[serde(default)]
    replication: Replication,
    #[serde(default)]
    limits: Limits,
    #[serde(default)]
    storage: Storage,
    #[serde(default)]
    timing: Timing,
    #[serde(default)]
    redis: Redis,
}

/// The settings in `[replication]`, by name: `n`, `consistency`, and individual settings such as `r` and `w`.
type Replication = BTreeMap<Spanned<String>, Field>;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Limits {
    value_max: Option<Field>,
    request_timeout: Option<Field>,
    ops_max: Option<Field>,
    backlog_max: Option<Field>,
    hints_bytes_max: Option<Field>,
    hints_max: Option<Field>,
    tolerated_micros: Option<Field>,
    hint_age_max: Option<Field>,
    clients_max: Option<Field>,
    clients_bytes_max: Option<Field>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Storage {
    memtable_bytes: Option<Field>,
    cache_bytes: Option<Field>,
    abandon_damage: Option<Field>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Timing {
    gossip_every: Option<Field>,
    suspect_after: Option<Field>,
    exchange_every: Option<Field>,
    scrub_every: Option<Field>,
    sweep_every: Option<Field>,
    grow_after: Option<Field>,
    shrink_after: Option<Field>,
    clock_skew_max: Option<Field>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Redis {
    transactions: Option<Field>,
}

/// Parses the contents of `node.toml`.
pub fn read(text: &str, overrides: &Overrides) -> Result<NodeConfig, Problem> {
    let file: File = file::read_overlaid(text, &overrides.environment.text)?;
    let cluster = given(None, &file.cluster, name)?.unwrap_or_else(|| CLUSTER.into());
    let data = given(overrides.data.clone(), &file.data, |field| Ok(name(field)?.into()))?;
    let data = data.unwrap_or_else(|| DATA.into());
    let client = given(overrides.client, &file.client, socket)?.unwrap_or(CLIENT);
    let peer = peer(&file, overrides)?;
    let mut node = Config::new(ClusterId::of_name(&cluster), address(&file, peer)?);
    node.clients = Some(match &file.advertise_client {
        Some(field) => advertised(field, "clients")?,
        None => client_address(client, &node.address),
    });
    node.value_max = VALUE_USUAL_MAX;
    if let Some(field) = &file.node {
        node.node = Some(identity(field)?);
    }
    set(&mut node.site.zone, &file.zone, |field| Ok(Zone(name(field)?.into())))?;
    set(&mut node.capacity, &file.capacity, |field| whole(field, 1..=1000))?;
    node.seeds = seeds(&file, overrides, &node.address)?;
    set(&mut node.founders, &file.founders, |field| whole(field, 1..=1000))?;
    node.strong = strong(&file.strong)?;
    set(&mut node.join, &file.join, |field| {
        let join = Join::ALL.into_iter().find(|join| field.get_ref().as_str() == Some(join.name()));
        join.map_or_else(|| refuse(field, "auto, manual or spare"), Ok)
    })?;
    replication(&mut node, &file.replication)?;
    timing(&mut node, &file.timing)?;
    node.probe_rounds = probe_rounds(&node, peer);
    let syncs = file.sync.as_ref().map(truth).transpose()?.unwrap_or(true);
    let redis = redis(&file, syncs)?;
    let http = file.http.as_ref().map(socket).transpose()?;
    members::check_ports((client, peer, http))?;
    let members = members::read(&file.members, &file.host, &mut node, (client, peer, http))?;
    members::default_host(&mut node, members, &data);
    let memory = buffers::memory_share(members);
    buffers::fit(&mut node, memory);
    limits(&mut node, &file.limits)?;
    storage(&mut node, &file.storage, &data, members)?;

    // The core checks that the settings are mutually consistent.
    node.validate().map_err(|error| Problem {
        span: place(&file, error.field),
        message: error.message,
        allowed: Some(error.allowed),
    })?;
    let is_insecure = file.insecure.as_ref().map(truth).transpose()?.unwrap_or(false);
    let config = NodeConfig {
        node,
        members,
        data,
        syncs,
        client,
        peer,
        http,
        trust: trust(&file)?,
        users: access::users(&file.password, &file.users)?,
        entrance: tls::entrance(&file.tls, !is_insecure)?,
        redis,
        inbox: buffers::inbox(memory),
    };
    if !is_insecure {
        guard(&config, &file, overrides)?;
    }
    Ok(config)
}

fn redis(file: &File, syncs: bool) -> Result<Settings, Problem> {
    let mut redis = Settings { syncs, ..Settings::default() };
    set(&mut redis.clients_max, &file.limits.clients_max, |field| whole(field, 1..=65_536))?;
    set(&mut redis.clients_bytes_max, &file.limits.clients_bytes_max, |field| {
        whole(field, 1 << 20..=1 << 40)
    })?;
    set(&mut redis.transactions, &file.redis.transactions, |field| match field.get_ref().as_str() {
        Some("ordered") => Ok(Transactions::Ordered),
        Some("pipelined") => Ok(Transactions::Pipelined),
        Some("refused") => Ok(Transactions::Refused),
        _ => refuse(field, "ordered, pipelined or refused"),
    })?;
    Ok(redis)
}

fn trust(file: &File) -> Result<Trust, Problem> {
    Ok(Trust {
        secrets: access::secrets(&file.secret, &file.second_secret)?,
        certificates: file.peer_tls.as_ref().map(tls::certificates).transpose()?,
    })
}

/// Returns the seeds. A node without seeds is its own seed and founds a cluster.
fn seeds(file: &File, overrides: &Overrides, own: &Address) -> Result<Vec<Address>, Problem> {
    let mut seeds = match &file.seeds {
        _ if !overrides.seeds.is_empty() => {
            overrides.seeds.iter().map(|seed| Address(seed.as_str().into())).collect()
        }
        Some(seeds) => seeds.iter().map(host).collect::<Result<Vec<_>, _>>()?,
        None => Vec::new(),
    };
    if seeds.is_empty() {
        seeds.push(own.clone());
    }
    Ok(seeds)
}

/// Returns an error if other machines could connect to this node without authenticating.
fn guard(config: &NodeConfig, file: &File, overrides: &Overrides) -> Result<(), Problem> {
    let is_guarded = !config.users.is_empty() || config.entrance.demands_certificate();
    let (is_shown, place) = (overrides.peer.is_none(), file.peer.as_ref().map(Spanned::span));
    access::guard("secret", config.trust.proofs() > 0, config.peer, place.filter(|_| is_shown))?;
    let (is_shown, place) = (overrides.client.is_none(), file.client.as_ref().map(Spanned::span));
    access::guard("password", is_guarded, config.client, place.filter(|_| is_shown))?;
    if let (Some(http), Some(field)) = (config.http, &file.http) {
        access::guard("password", is_guarded, http, Some(field.span()))?;
    }
    Ok(())
}

/// Returns the address on which the node listens for peers.
fn peer(file: &File, overrides: &Overrides) -> Result<SocketAddr, Problem> {
    let has_seeds = file.seeds.as_ref().is_some_and(|seeds| !seeds.is_empty()) || !overrides.seeds.is_empty();
    match given(overrides.peer, &file.peer, socket)? {
        Some(peer) => Ok(peer),
        None if has_seeds => Err(Problem {
            span: None,
            message: "`peer` is required for a node with seeds".into(),
            allowed: Some("peer = \"10.0.0.5:7379\", or --listen-peer".into()),
        }),
        None => Ok(PEER),
    }
}

/// Returns the address that peers use to reach this node.
fn address(file: &File, peer: SocketAddr) -> Result<Address, Problem> {
    match &file.advertise {
        Some(field) => advertised(field, "other nodes"),
        None if peer.ip().is_unspecified() => Err(Problem {
            span: file.peer.as_ref().map(Spanned::span),
            message: format!("peers cannot connect to {peer}"),
            allowed: Some("the address of one interface, or any address if `advertise` names a host".into()),
        }),
        None => Ok(Address(peer.to_string().into())),
    }
}

/// Reads an address that this node gives to `callers`.
fn advertised(field: &Field, callers: &str) -> Result<Address, Problem> {
    let address = host(field)?;
    match address.0.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_unspecified()) {
        true => refuse(field, format!("a host name or an IP address that {callers} can connect to")),
        false => Ok(address),
    }
}

/// Returns the address that clients use to reach this node. If the node listens for clients on all interfaces, the host
/// is taken from `peers`, the address that peers use.
fn client_address(client: SocketAddr, peers: &Address) -> Address {
    let text = match peers.0.rsplit_once(':') {
        Some((host, _)) if client.ip().is_unspecified() => format!("{host}:{}", client.port()),
        _ => client.to_string(),
    };
    Address(text.as_str().into())
}

fn strong(fields: &Option<Vec<Field>>) -> Result<StrongPrefixes, Problem> {
    let prefixes = fields.iter().flatten().map(|field| Ok(Name::from(name(field)?)));
    Ok(StrongPrefixes::new(prefixes.collect::<Result<Vec<_>, _>>()?))
}

fn replication(node: &mut Config, file: &Replication) -> Result<(), Problem> {
    let (mut options, mut word) = (Options::default(), Word::Available);
    for (key, field) in file {
        match key.get_ref().as_str() {
            "n" => node.n = whole(field, 1..=N_MAX.into())?,
            "consistency" => {
                let text = field.get_ref().as_str().unwrap_or_default();
                word = Word::parse(text).or_else(|allowed| refuse(field, allowed))?;
            }
            // The timeout is set with `limits.request_timeout`, not in the `[replication]` table.
            name if Options::NAMES.contains(&name) && name != "timeout" => {
                let value = match field.get_ref() {
                    Value::String(text) => text.clone(),
                    value => value.to_string(),
                };
                options.set(name, &value).or_else(|allowed| refuse(field, allowed))?;
            }
            name => {
                let allowed =
                    format!("consistency, n, {}", Options::NAMES.join(", ").replace(", timeout", ""));
                return Err(Problem::at(key.span(), format!("unknown field `{name}`"), allowed));
            }
        }
    }
    node.consistency = options.or(&Options::of(word)).resolve(&node.consistency);
    Ok(())
}

fn limits(node: &mut Config, file: &Limits) -> Result<(), Problem> {
    set(&mut node.value_max, &file.value_max, |field| whole(field, 1..=VALUE_MAX as i64))?;
    set(&mut node.consistency.timeout, &file.request_timeout, span)?;
    set(&mut node.limits.ops_max, &file.ops_max, |field| whole(field, 1..=1 << 20))?;
    set(&mut node.limits.backlog_max, &file.backlog_max, |field| whole(field, 1..=1 << 20))?;
    set(&mut node.limits.hints_bytes_max, &file.hints_bytes_max, |field| whole(field, 0..=u32::MAX.into()))?;
    set(&mut node.limits.hints_max, &file.hints_max, |field| whole(field, 0..=u32::MAX.into()))?;
    set(&mut node.limits.tolerated_micros, &file.tolerated_micros, |field| whole(field, 0..=60_000_000))?;
    set(&mut node.hint_age_max, &file.hint_age_max, span)
}

fn storage(node: &mut Config, file: &Storage, data: &Path, members: u16) -> Result<(), Problem> {
    // While one memtable is being flushed, the next one must have room for more than a few values.
    let least = (32 * node.value_max).max(1 << 20);
    node.storage.memtable_bytes = buffers::memtable_bytes(data, members).max(least.into());
    set(&mut node.storage.memtable_bytes, &file.memtable_bytes, |field| {
        whole(field, least.into()..=256 << 20)
    })?;
    // If the disk is full when the node restarts, the reserve must be large enough to flush everything that the node
    // had in memory: two memtables, each of which can grow to twice its size while flushes are behind.
    node.storage.reserve_bytes = (5 * node.storage.memtable_bytes).min(1 << 30);
    set(&mut node.abandon_damage, &file.abandon_damage, truth)?;
    set(&mut node.storage.cache_bytes, &file.cache_bytes, |field| whole(field, 1 << 20..=1 << 40))
}

/// A duplicate's answer needs a new connection in each direction, however short the gossip rounds are.
fn probe_rounds(node: &Config, peer: SocketAddr) -> u64 {
    let wait = if peer.ip().is_loopback() { 0 } else { RECONNECT.as_nanos() as u64 };
    wait.div_ceil(node.gossip_every.as_nanos()).max(node.probe_rounds)
}

fn timing(node: &mut Config, file: &Timing) -> Result<(), Problem> {
    set(&mut node.gossip_every, &file.gossip_every, span)?;
    set(&mut node.suspect_after, &file.suspect_after, span)?;
    set(&mut node.exchange_every, &file.exchange_every, span)?;
    set(&mut node.scrub_every, &file.scrub_every, span)?;
    set(&mut node.sweep_every, &file.sweep_every, span_or_zero)?;
    set(&mut node.grow_after, &file.grow_after, span)?;
    set(&mut node.shrink_after, &file.shrink_after, span)?;
    set(&mut node.clock_skew_max, &file.clock_skew_max, span)
}

/// Returns the position of a setting, if the file contains it. `field` is the core's name for the setting.
fn place(file: &File, field: &str) -> Option<Range<usize>> {
    if let Some((_, field)) = file.replication.iter().find(|(key, _)| key.get_ref() == field) {
        return Some(field.span());
    }
    let field = match field {
        "strong" => return file.strong.as_ref()?.first().map(Spanned::span),
        "timeout" => &file.limits.request_timeout,
        "suspect_after" => &file.timing.suspect_after,
        _ => &None,
    };
    field.as_ref().map(Spanned::span)
}

fn set<T>(
    slot: &mut T,
    field: &Option<Field>,
    read: impl Fn(&Field) -> Result<T, Problem>,
) -> Result<(), Problem> {
    if let Some(field) = field {
        *slot = read(field)?;
    }
    Ok(())
}

/// Returns the command-line value, falling back to the value in the file. An error in the file is reported even if the
/// command line overrides the value.
fn given<T>(
    over: Option<T>,
    field: &Option<Field>,
    read: impl Fn(&Field) -> Result<T, Problem>,
) -> Result<Option<T>, Problem> {
    let written = field.as_ref().map(read).transpose()?;
    Ok(over.or(written))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::base::time::Duration;
    use crate::node::consistency::Consistency;
    use crate::quorum::tally::{LEVELS, Level};
    use std::borrow::ToOwned;

    const MINIMAL: &str = "cluster = 'c'\ndata = 'd'\nclient = '127.0.0.1:1'\npeer = '127.0.0.1:2'\n";

    fn problem(more: &str) -> (String, String) {
        let text = format!("{MINIMAL}{more}");
        let problem = read(&text, &Overrides::default()).expect_err(more);
        let place = problem.span.map_or_default(|span| text[span].to_owned());
        (place, problem.allowed.unwrap_or(problem.message))
    }

    #[test]
    fn an_empty_configuration_uses_the_defaults() {
        let over = Overrides::default();
        let config = read("", &over).expect("an empty file is enough");
        assert_eq!((config.client, config.peer), (CLIENT, PEER));
        assert_eq!(config.node.cluster, ClusterId::of_name("kvnode"));
        assert_eq!(config.data, PathBuf::from("kvnode-data"));
        let missing =
            read("seeds = ['node1:7379']", &over).expect_err("node1 cannot connect to a loopback address");
        assert_eq!(missing.message, "`peer` is required for a node with seeds");

        let config = read(MINIMAL, &over).expect("the file is valid");
        let mut defaults = Config::new(ClusterId::of_name("c"), Address("127.0.0.1:2".into()));
        defaults.storage.memtable_bytes = buffers::memtable_bytes(Path::new("d"), 1);
        defaults.storage.reserve_bytes = 5 * defaults.storage.memtable_bytes;
        buffers::fit(&mut defaults, buffers::memory_share(1));
        defaults.value_max = VALUE_USUAL_MAX;
        defaults.clients = Some(Address("127.0.0.1:1".into()));
        assert_eq!(config.node, defaults);
        assert_eq!(config.data, PathBuf::from("d"));
    }

    #[test]
    fn the_example_configuration_is_valid() {
        let example = include_str!("../../deploy/node.toml");
        let example = example.replace("file:/etc/kvnode/secret", &"5e".repeat(32));
        let example = example.replace("file:/etc/kvnode/password", "open sesame");
        let config = read(&example, &Overrides::default()).expect("the example is valid");
        assert_eq!(config.node.address, Address("node5:7379".into()));
        assert_eq!(config.node.clients, Some(Address("node5:6379".into())));
        assert_eq!(config.node.node, Some(NodeId(5)));
        assert_eq!(config.node.seeds.len(), 2);
        assert_eq!(config.node.suspect_after, Duration::from_secs(5));
        assert_eq!(config.redis, Settings::default());
        let defaults = Config::new(config.node.cluster, config.node.address.clone());
        assert_eq!(config.node.consistency, defaults.consistency, "the example should show the defaults");
    }

    #[test]
    fn an_operator_can_trade_latency_for_faster_transfers() {
        let config =
            read("limits.tolerated_micros = 2000", &Overrides::default()).expect("the file is valid");
        assert_eq!(config.node.limits.tolerated_micros, 2000);
    }

    #[test]
    fn the_command_line_overrides_the_file() {
        let over = Overrides {
            data: Some("elsewhere".into()),
            client: "127.0.0.1:9".parse().ok(),
            peer: "127.0.0.1:8".parse().ok(),
            seeds: ["a:1".to_owned()].into(),
            ..Overrides::default()
        };
        let config = read("cluster = 'c'\npeer = '127.0.0.1:2'", &over).expect("the configuration is valid");
        assert_eq!((config.client.port(), config.peer.port()), (9, 8));
        assert_eq!(config.node.address, Address("127.0.0.1:8".into()));
        assert_eq!(config.node.seeds, [Address("a:1".into())]);
        assert_eq!(config.node.founders, 1);
        let alone = read(&format!("{MINIMAL}seeds = []"), &Overrides::default())
            .expect("the configuration is valid")
            .node;
        assert_eq!(alone.seeds, [alone.address]);
    }

    #[test]
    fn individual_settings_take_precedence_over_consistency() {
        let consistency = |more: &str| {
            let config = read(&format!("{MINIMAL}{more}"), &Overrides::default()).expect("the file is valid");
            config.node.consistency
        };
        let quorum = Consistency { sloppy: false, ..Consistency::default() };
        assert_eq!(consistency("replication.consistency = 'available'"), Consistency::default());
        assert_eq!(consistency("replication.consistency = 'quorum'"), quorum);
        let refined = Consistency { w: Level::One, ..quorum };
        assert_eq!(consistency("replication = { w = 'one', consistency = 'quorum' }"), refined);
    }

    #[test]
    fn errors_show_the_position_and_the_allowed_values() {
        let (place, said) = problem("colour = 'red'");
        assert_eq!(place, "colour");
        assert!(said.starts_with("`cluster`, `data`, "), "{said}");
        let (place, said) = problem("replication.timeout = 5");
        assert_eq!(
            (place.as_str(), said.as_str()),
            ("timeout", "consistency, n, r, w, pr, pw, dw, zones, sloppy")
        );
        let floors = "0 to 3, one, quorum, all, local-quorum or each-quorum";
        for (line, place, allowed) in [
            ("capacity = 'big'", "'big'", "a whole number from 1 to 1000"),
            ("capacity = 0", "0", "a whole number from 1 to 1000"),
            ("advertise = '1.2.3.4'", "'1.2.3.4'", "a host and a port, such as \"node1:7379\""),
            ("members = 2\nnode = 'n1'", "2", "1 if `node` is set or `join` is \"spare\""),
            ("members = 2\nhttp = '127.0.0.1:3'", "2", "2 free ports starting at both `peer` and `http`"),
            ("zone = 7", "7", "a string of 1 to 256 bytes"),
            ("join = 'no'", "'no'", "auto, manual or spare"),
            ("redis.transactions = true", "true", "ordered, pipelined or refused"),
            ("seeds = ['a:1', 'b']", "'b'", "a host and a port, such as \"node1:7379\""),
            ("seeds = ['a:1,b:1']", "'a:1,b:1'", "a host and a port, such as \"node1:7379\""),
            ("seeds = ['tcp://a:1']", "'tcp://a:1'", "a host and a port, such as \"node1:7379\""),
            (
                "advertise = '0.0.0.0:1'",
                "'0.0.0.0:1'",
                "a host name or an IP address that other nodes can connect to",
            ),
            (
                "advertise_client = '[::]:1'",
                "'[::]:1'",
                "a host name or an IP address that clients can connect to",
            ),
            ("http = '127.0.0.1:1'", "", "a different port for each"),
            ("seeds = ['a:0']", "'a:0'", "a host and a port, such as \"node1:7379\""),
            ("replication.n = 8", "8", "a whole number from 1 to 7"),
            ("replication.r = 'most'", "'most'", LEVELS),
            ("replication.dw = 'most'", "'most'", &format!("w, {LEVELS}")),
            ("replication.consistency = 'strong'", "'strong'", "available or quorum"),
            ("replication.consistency = 2", "2", "available or quorum"),
            ("replication.zones = 4", "4", "0 to 3"),
            ("replication.pw = 4", "4", floors),
            ("replication.dw = 4", "4", floors),
            ("limits.request_timeout = '61s'", "'61s'", "more than 0s, up to 60s"),
            ("replication.sloppy = 'yes'", "'yes'", "true or false"),
            ("limits.value_max = 0", "0", &format!("a whole number from 1 to {VALUE_MAX}")),
            ("timing.suspect_after = '1s'", "'1s'", "longer than gossip_every"),
            ("replication.r = 4", "4", "1 to 3, one, quorum, all, local-quorum or each-quorum"),
        ] {
            assert_eq!(problem(line), (place.to_owned(), allowed.to_owned()), "{line}");
        }
        for bad in ["2", "'2'", "'s'", "'-1s'", "'0s'", "'1 s'", "'99999999999999999999s'"] {
            let (place, said) = problem(&format!("limits.request_timeout = {bad}"));
            assert_eq!(place, bad);
            assert!(said.starts_with("more than 0s: a number with a unit"), "{said}");
        }
        for bad in ["'5'", "'n01'", "'n1000001'", "'00000000000000ff'", "'n'"] {
            assert_eq!(problem(&format!("node = {bad}")).0, bad);
        }
    }

    #[test]
    fn a_node_requires_an_address_reachable_by_peers() {
        let text = MINIMAL.replace("127.0.0.1:2", "0.0.0.0:2");
        let problem = read(&text, &Overrides::default()).expect_err("0.0.0.0 is not routable");
        assert_eq!(problem.message, "peers cannot connect to 0.0.0.0:2");
        let text = format!("{text}advertise = 'here:2'\ninsecure = true");
        assert!(read(&text, &Overrides::default()).is_ok());
    }
}
