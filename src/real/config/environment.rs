//! Reads a node's configuration from environment variables so that all containers in a cluster can share one manifest.
//! A variable's name is `KVNODE_` followed by the setting's name in upper case, with each `.` replaced by `_`. For
//! example, `KVNODE_LIMITS_VALUE_MAX` sets `limits.value_max`.

use std::borrow::ToOwned;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use toml::{Table, Value};

use crate::file;

/// The prefix of the environment variables that hold settings.
const PREFIX: &str = "KVNODE_";
/// Variables that share the prefix but are not settings.
const OTHERS: [&str; 2] = ["KVNODE_LOG", "KVNODE_USER"];

/// Settings whose values are always strings, even if they look like numbers.
const TEXTS: [&str; 11] = [
    "cluster",
    "data",
    "zone",
    "host",
    "tls.certificate",
    "tls.key",
    "tls.clients_ca",
    "peer_tls.certificate",
    "peer_tls.key",
    "peer_tls.ca",
    "peer_tls.name",
];
/// Settings whose values must not appear in error messages.
const CONFIDENTIAL: [&str; 3] = ["secret", "second_secret", "password"];
const OTHER_SETTINGS: [&str; 41] = [
    "sync",
    "client",
    "peer",
    "http",
    "advertise",
    "advertise_client",
    "node",
    "members",
    "capacity",
    "seeds",
    "join",
    "founders",
    "strong",
    "insecure",
    "replication.n",
    "replication.consistency",
    "replication.r",
    "replication.w",
    "replication.pr",
    "replication.pw",
    "replication.dw",
    "replication.zones",
    "replication.sloppy",
    "limits.value_max",
    "limits.request_timeout",
    "limits.ops_max",
    "limits.backlog_max",
    "limits.hints_bytes_max",
    "limits.hint_age_max",
    "limits.clients_max",
    "storage.memtable_bytes",
    "storage.cache_bytes",
    "timing.gossip_every",
    "timing.suspect_after",
    "timing.exchange_every",
    "timing.scrub_every",
    "timing.sweep_every",
    "timing.grow_after",
    "timing.shrink_after",
    "timing.clock_skew_max",
    "redis.transactions",
];

/// Settings read from environment variables.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// The settings, in `node.toml` format.
    pub text: String,
    /// The variables that have the prefix but do not match any setting.
    pub unknown: Vec<String>,
}

impl Environment {
    pub fn of(variables: impl Iterator<Item = (String, String)>) -> Environment {
        let mut found = Environment::default();
        for (variable, value) in variables.filter(|(variable, _)| variable.starts_with(PREFIX)) {
            let mut settings = TEXTS.iter().chain(&CONFIDENTIAL).chain(&OTHER_SETTINGS);
            match settings.find(|setting| name_of(setting) == variable) {
                Some(setting) => {
                    found.text += &format!("{setting} = {}\n", field(setting, &variable, &value));
                }
                None if OTHERS.contains(&&*variable) => {}
                None => found.unknown.push(variable),
            }
        }
        found
    }
}

/// Returns the variable name for a setting.
fn name_of(setting: &str) -> String {
    format!("{PREFIX}{}", setting.to_ascii_uppercase().replace('.', "_"))
}

/// Formats a value in TOML syntax.
fn field(setting: &str, variable: &str, value: &str) -> String {
    let quoted = |text: &str| Value::String(text.to_owned()).to_string();
    if CONFIDENTIAL.contains(&setting) && !value.starts_with("file:") {
        return quoted(&format!("env:{variable}"));
    }
    if ["seeds", "strong"].contains(&setting) {
        let items: Vec<String> = value.split(',').map(|item| quoted(item.trim())).collect();
        return format!("[{}]", items.join(", "));
    }
    // Numbers and booleans are written without quotes.
    let parsed = file::read::<Table>(&format!("value = {value}")).ok();
    let is_plain =
        |table: Table| table.len() == 1 && matches!(table["value"], Value::Integer(_) | Value::Boolean(_));
    let is_text = TEXTS.contains(&setting) || !parsed.is_some_and(is_plain);
    if is_text { quoted(value) } else { value.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::config::explain::explain;
    use crate::real::config::{Overrides, read};
    use std::collections::BTreeSet;

    fn of(variables: &[(&str, &str)]) -> Environment {
        let required =
            [("CLUSTER", "7"), ("DATA", "/data"), ("CLIENT", "127.0.0.1:1"), ("PEER", "127.0.0.1:2")];
        let all = required
            .iter()
            .chain(variables)
            .map(|(name, value)| (format!("{PREFIX}{name}"), value.to_string()));
        Environment::of(all.chain([("PATH".to_owned(), "/bin".to_owned())]))
    }

    #[test]
    fn every_knob_of_consistency_is_a_setting() {
        // The default for `timeout` is set by `limits.request_timeout`.
        for name in crate::node::consistency::Options::NAMES.iter().filter(|name| **name != "timeout") {
            assert!(OTHER_SETTINGS.contains(&format!("replication.{name}").as_str()), "{name}");
        }
    }

    #[test]
    fn every_setting_has_an_environment_variable() {
        let text = of(&[]).text;
        let settings = explain(&text, &Overrides::default()).expect("the configuration is valid");
        let known: BTreeSet<&str> = TEXTS.into_iter().chain(CONFIDENTIAL).chain(OTHER_SETTINGS).collect();
        let mut settings: BTreeSet<&str> = settings.iter().map(|setting| &*setting.name).collect();
        // `users` is a table, and `consistency` is only shorthand for other settings.
        assert!(settings.remove("users") && settings.insert("replication.consistency"));
        assert_eq!(known, settings);
    }

    #[test]
    fn variables_can_hold_numbers_lists_strings_and_confidential_values() {
        let found = of(&[
            ("LIMITS_VALUE_MAX", "77"),
            ("SEEDS", "a:1, b:2"),
            ("STRONG", "lock:, cfg:"),
            ("REPLICATION_R", "one"),
            ("INSECURE", "true"),
            ("ZONE", "3"),
            ("PASSWORD", "12345"),
            ("SECRET", "file:/nowhere"),
            ("LOG", "info"),
            ("LIMIT", "1"),
        ]);
        assert_eq!(found.unknown, ["KVNODE_LIMIT"]);
        assert!(
            !found.text.contains("12345") && found.text.contains("\"env:KVNODE_PASSWORD\""),
            "{}",
            found.text
        );
        let problem = read(&found.text, &Overrides::default()).expect_err("the secret file does not exist");
        assert!(problem.message.contains("/nowhere"), "{problem:?}");

        let text =
            found.text.replace("secret = \"file:/nowhere\"\n", "").replace("env:KVNODE_PASSWORD", "env:PATH");
        let config = read(&text, &Overrides::default()).expect("the configuration is valid");
        assert_eq!((config.node.value_max, config.node.seeds.len()), (77, 2));
        assert_eq!(config.node.strong.to_string(), "strong:, cfg: or lock:");
        assert_eq!(config.node.site.zone.to_string(), "3");
    }

    #[test]
    fn a_value_cannot_inject_other_settings() {
        let found = of(&[("LIMITS_OPS_MAX", "1\nlimits.value_max = 5")]);
        assert!(read(&found.text, &Overrides::default()).is_err(), "{}", found.text);
    }
}
