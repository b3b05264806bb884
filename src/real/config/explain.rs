//! Lists the effective settings and where each one was set.

use std::borrow::ToOwned;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use toml::{Table, Value};

use crate::file::{self, Problem};
use crate::node::consistency::Options;
use crate::real::config::environment::USER_SETTINGS;
use crate::real::config::{CLUSTER, NodeConfig, Overrides, read};
use crate::real::tls::mutual;

/// The settings with confidential values, which are never shown.
const CONFIDENTIAL: [&str; 3] = ["secret", "second_secret", "password"];

/// An effective setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The setting's name, qualified by its table, such as `limits.value_max`.
    pub name: String,
    pub value: String,
    /// The source of the value: `default`, `file`, `command line`, another file, or an environment variable.
    pub source: String,
}

/// Returns the effective settings for the given configuration file and `overrides`.
pub fn explain(text: &str, overrides: &Overrides) -> Result<Vec<Setting>, Problem> {
    let config = read(text, overrides)?;
    let table: Table = file::read_overlaid(text, &overrides.environment.text)?;
    let written: Table = file::read(text)?;
    let settings = values(&config, &table).into_iter().map(|(name, value)| {
        let place = source(&name, &written, overrides);
        let is_confidential = name.rsplit('.').next().is_some_and(|last| CONFIDENTIAL.contains(&last));
        let reference = find(&table, &name).and_then(Value::as_str).filter(|_| is_confidential);
        let source = match reference.and_then(|text| text.split_once(':')) {
            Some(("file", path)) if place == "file" => format!("file {path}"),
            Some(("file", path)) => format!("file {path}, named by {place}"),
            Some(("env", variable)) => format!("environment variable {variable}"),
            _ => place,
        };
        Setting { name, value, source }
    });
    Ok(settings.collect())
}

/// Returns where the setting `name` is set. `written` holds the contents of the file alone.
fn source(name: &str, written: &Table, overrides: &Overrides) -> String {
    let is_flag = match name {
        "data" => overrides.data.is_some(),
        "client" => overrides.client.is_some(),
        "peer" => overrides.peer.is_some(),
        "seeds" => !overrides.seeds.is_empty(),
        _ => false,
    };
    let (variables, is_written) = (&overrides.environment.sources, find(written, name).is_some());
    match variables.get(name) {
        _ if is_flag => "command line".to_owned(),
        Some(variable) => format!("environment variable {variable}"),
        None if name == "users" && variables.keys().any(|name| name.starts_with("users.")) => {
            if is_written { "file and environment" } else { "environment" }.to_owned()
        }
        None if is_written => "file".to_owned(),
        None if ["replication.r", "replication.w", "replication.sloppy"].contains(&name) => {
            source("replication.consistency", written, overrides)
        }
        None => "default".to_owned(),
    }
}

fn find<'a>(table: &'a Table, name: &str) -> Option<&'a Value> {
    let Some((first, rest)) = name.split_once('.') else { return table.get(name) };
    // Only a user's settings have a middle part, and a username may itself contain dots.
    match rest.rsplit_once('.') {
        Some((user, last)) => table.get(first)?.get(user)?.get(last),
        None => table.get(first)?.get(rest),
    }
}

/// Returns each setting's name and value, in the order used in `deploy/node.toml`, followed by the users.
fn values(config: &NodeConfig, table: &Table) -> Vec<(String, String)> {
    let text =
        |name: &str, default: &str| find(table, name).and_then(Value::as_str).unwrap_or(default).to_owned();
    let hidden = |is_set: bool| if is_set { "(hidden)" } else { "none" }.to_owned();
    let (node, redis) = (&config.node, &config.redis);
    let none = || "none".to_owned();
    let first = [
        ("cluster", text("cluster", CLUSTER)),
        ("data", config.data.display().to_string()),
        ("sync", config.syncs.to_string()),
        ("client", config.client.to_string()),
        ("peer", config.peer.to_string()),
        ("http", config.http.map_or_else(none, |http| http.to_string())),
        ("advertise", node.address.to_string()),
        ("advertise_client", node.clients.as_ref().map_or_else(none, ToString::to_string)),
        ("node", node.node.map_or_else(none, |node| node.to_string())),
        ("zone", node.site.zone.to_string()),
        ("host", node.site.host.as_ref().map_or_else(none, ToString::to_string)),
        ("members", config.members.to_string()),
        ("capacity", node.capacity.to_string()),
        ("seeds", node.seeds.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")),
        ("join", node.join.name().to_owned()),
        ("founders", node.founders.to_string()),
        ("strong", node.strong.all().collect::<Vec<_>>().join(", ")),
        ("secret", hidden(!config.trust.secrets.all().is_empty())),
        ("second_secret", hidden(config.trust.secrets.all().len() > 1)),
        ("password", hidden(table.contains_key("password"))),
        ("users", config.users.names().join(", ")),
        ("insecure", find(table, "insecure").and_then(Value::as_bool).unwrap_or(false).to_string()),
        ("tls.certificate", text("tls.certificate", "none")),
        ("tls.key", text("tls.key", "none")),
        ("tls.clients_ca", text("tls.clients_ca", "none")),
        ("peer_tls.certificate", text("peer_tls.certificate", "none")),
        ("peer_tls.key", text("peer_tls.key", "none")),
        ("peer_tls.ca", text("peer_tls.ca", "none")),
        ("peer_tls.name", text("peer_tls.name", mutual::NAME)),
        ("replication.n", node.n.to_string()),
    ];
    let knobs = Options { timeout: None, ..node.consistency.into() };
    let knobs =
        knobs.values().map(|(name, value)| (format!("replication.{name}"), value)).collect::<Vec<_>>();
    let transactions = format!("{:?}", redis.transactions).to_lowercase();
    let last = [
        ("limits.value_max", node.value_max.to_string()),
        ("limits.request_timeout", node.consistency.timeout.to_string()),
        ("limits.ops_max", node.limits.ops_max.to_string()),
        ("limits.backlog_max", node.limits.backlog_max.to_string()),
        ("limits.hints_bytes_max", node.limits.hints_bytes_max.to_string()),
        ("limits.hints_max", node.limits.hints_max.to_string()),
        ("limits.tolerated_micros", node.limits.tolerated_micros.to_string()),
        ("limits.hint_age_max", node.hint_age_max.to_string()),
        ("limits.clients_max", redis.clients_max.to_string()),
        ("limits.clients_bytes_max", redis.clients_bytes_max.to_string()),
        ("storage.memtable_bytes", node.storage.memtable_bytes.to_string()),
        ("storage.cache_bytes", node.storage.cache_bytes.to_string()),
        ("storage.abandon_damage", node.abandon_damage.to_string()),
        ("timing.gossip_every", node.gossip_every.to_string()),
        ("timing.suspect_after", node.suspect_after.to_string()),
        ("timing.exchange_every", node.exchange_every.to_string()),
        ("timing.scrub_every", node.scrub_every.to_string()),
        ("timing.sweep_every", node.sweep_every.to_string()),
        ("timing.grow_after", node.grow_after.to_string()),
        ("timing.shrink_after", node.shrink_after.to_string()),
        ("timing.clock_skew_max", node.clock_skew_max.to_string()),
        ("redis.transactions", transactions),
    ];
    let named = |(name, value): (&str, String)| (name.to_owned(), value);
    first.into_iter().map(named).chain(knobs).chain(last.into_iter().map(named)).chain(users(table)).collect()
}

/// Returns the name and value of each setting in `[users]`.
fn users(table: &Table) -> impl Iterator<Item = (String, String)> {
    let users = table.get("users").and_then(Value::as_table).into_iter().flatten();
    users.flat_map(|(user, entry)| {
        USER_SETTINGS.map(|setting| {
            let value = match entry.get(setting) {
                _ if setting == "password" => "(hidden)".to_owned(),
                Some(Value::Array(list)) => {
                    list.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(", ")
                }
                value => value.and_then(Value::as_str).unwrap_or("all keys").to_owned(),
            };
            (format!("users.{user}.{setting}"), value)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = include_str!("../../../deploy/node.toml");

    fn example() -> String {
        let text = EXAMPLE.replace("file:/etc/kvnode/secret", &"5e".repeat(32));
        text.replace("file:/etc/kvnode/password", "open sesame")
    }

    /// Returns the names of all settings in `table` and its nested tables.
    fn names(table: &Table, prefix: &str) -> Vec<String> {
        let names = table.iter().flat_map(|(name, value)| match value {
            Value::Table(inner) => names(inner, &format!("{name}.")),
            _ => [format!("{prefix}{name}")].into(),
        });
        names.collect()
    }

    #[test]
    fn every_setting_in_the_example_is_listed() {
        let settings = explain(&example(), &Overrides::default()).expect("the example is valid");
        let table: Table = file::read(&example()).expect("the example is valid");
        // `consistency` itself is not listed, because it is only shorthand for r, w and sloppy.
        for name in names(&table, "").into_iter().filter(|name| name != "replication.consistency") {
            let setting = settings.iter().find(|setting| setting.name == name);
            assert_eq!(setting.unwrap_or_else(|| panic!("{name} is missing")).source, "file");
        }
        let shown = format!("{settings:?}");
        assert!(!shown.contains("5e5e") && !shown.contains("sesame"), "{shown}");
    }

    #[test]
    fn a_setting_that_consistency_implies_has_the_same_source() {
        let settings =
            explain("replication.consistency = 'quorum'", &Overrides::default()).expect("a valid file");
        let source = |name| &settings.iter().find(|setting| setting.name == name).expect("a setting").source;
        assert_eq!([source("replication.sloppy"), source("replication.pr")], ["file", "default"]);
    }

    #[test]
    fn a_setting_shows_its_value_and_where_it_was_set() {
        let text = "cluster = 'c'\ndata = 'd'\nclient = '127.0.0.1:1'\npeer = '127.0.0.1:2'\nlimits.value_max = 7\n\
                    password = 'env:PATH'";
        let over = Overrides { client: "127.0.0.1:9".parse().ok(), ..Overrides::default() };
        let settings = explain(text, &over).expect("the file is valid");
        for (name, value, source) in [
            ("client", "127.0.0.1:9", "command line"),
            ("peer", "127.0.0.1:2", "file"),
            ("limits.value_max", "7", "file"),
            ("replication.w", "quorum", "default"),
            ("limits.request_timeout", "2s", "default"),
            ("password", "(hidden)", "environment variable PATH"),
            ("secret", "none", "default"),
        ] {
            let setting = Setting { name: name.into(), value: value.into(), source: source.into() };
            assert!(settings.contains(&setting), "{name}: {settings:?}");
        }
    }
}
