//! The output of `INFO`: the sections that Redis tools expect, plus kvnode-specific sections.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::real::redis::process;
use crate::real::redis::resp::{Dialect, Value};
use crate::real::redis::server::Server;

/// The Redis version that the node reports. Client libraries use it to decide which commands they can send.
pub const REDIS_VERSION: &str = "7.2.0";

/// A section's name and lines.
type Section = (String, String);

/// Returns the sections named (in upper case) in `wanted`, or all sections if `wanted` is empty. `node` contains the
/// sections provided by the [node](crate::real::host::info) itself.
pub fn text(node: &str, server: &Server, wanted: &[String]) -> String {
    let mut sections = own(server);
    for section in node.split("\r\n\r\n") {
        let (title, lines) = section.split_once("\r\n").unwrap_or((section, ""));
        let (name, lines) = (title.trim_start_matches("# "), format!("{}\r\n", lines.trim_end()));
        match sections.iter_mut().find(|(known, _)| known == name) {
            Some((_, known)) => known.push_str(&lines),
            None => sections.push((name.to_string(), lines)),
        }
    }
    let is_wanted = |name: &str| {
        let all = ["ALL", "EVERYTHING", "DEFAULT"];
        let wants = |word: &String| all.contains(&word.as_str()) || word.eq_ignore_ascii_case(name);
        wanted.is_empty() || wanted.iter().any(wants)
    };
    let shown = sections.iter().filter(|(name, _)| is_wanted(name));
    shown.map(|(name, lines)| format!("# {name}\r\n{lines}")).collect::<Vec<_>>().join("\r\n")
}

/// Returns the reply to `HELLO` on connection `number`.
pub fn introduction(dialect: Dialect, number: u64) -> Value {
    let proto = if dialect == Dialect::Resp2 { 2 } else { 3 };
    let text = |key: &str, value: &str| (Value::bulk(key), Value::bulk(value));
    let pairs = [
        text("server", "redis"),
        text("version", REDIS_VERSION),
        (Value::bulk("proto"), Value::Integer(proto)),
        (Value::bulk("id"), Value::Integer(number as i64)),
        text("mode", "standalone"),
        text("role", "master"),
        (Value::bulk("modules"), Value::Array(Vec::new())),
    ];
    Value::Map(pairs.into())
}

fn own(server: &Server) -> Vec<Section> {
    let sections = [
        ("Server", about(server)),
        (
            "Clients",
            format!(
                "connected_clients:{}\r\nmaxclients:{}\r\nblocked_clients:0\r\n",
                server.roll.count(),
                server.settings.clients_max
            ),
        ),
        ("Memory", memory(server)),
        (
            "Persistence",
            "loading:0\r\nrdb_bgsave_in_progress:0\r\naof_enabled:1\r\naof_rewrite_in_progress:0\r\n"
                .to_string(),
        ),
        ("Stats", stats(server)),
        ("Replication", "role:master\r\nconnected_slaves:0\r\n".to_string()),
        ("CPU", process::processor()),
        ("Cluster", "cluster_enabled:0\r\n".to_string()),
    ];
    sections.map(|(name, lines)| (name.to_string(), lines)).into()
}

fn about(server: &Server) -> String {
    format!(
        "redis_version:{REDIS_VERSION}\r\nredis_mode:standalone\r\nos:{} {}\r\narch_bits:{}\r\nrun_id:{}\r\n\
         tcp_port:{}\r\n",
        std::env::consts::OS,
        std::env::consts::ARCH,
        usize::BITS,
        server.run,
        server.port
    )
}

fn memory(server: &Server) -> String {
    format!(
        "{}maxmemory:0\r\nmaxmemory_policy:noeviction\r\nmem_clients_normal:{}\r\nmaxmemory_clients:{}\r\n",
        process::memory(),
        server.budget.bytes(),
        server.settings.clients_bytes_max
    )
}

/// Returns the client connection counters. `evicted_keys` is always zero, because keys are never evicted.
fn stats(server: &Server) -> String {
    let traffic = &server.traffic;
    format!(
        "total_connections_received:{}\r\ntotal_commands_processed:{}\r\ninstantaneous_ops_per_sec:{}\r\n\
         total_net_input_bytes:{}\r\ntotal_net_output_bytes:{}\r\nrejected_connections:{}\r\nevicted_keys:0\r\n\
         evicted_clients:{}\r\nacl_access_denied_auth:{}\r\n",
        server.roll.total(),
        traffic.commands.get(),
        traffic.rate(),
        traffic.received.get(),
        traffic.sent.get(),
        traffic.refused.get(),
        server.budget.evictions(),
        server.users.denied.get()
    )
}
