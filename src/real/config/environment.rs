//! Reads a node's settings from environment variables so that all containers in a cluster can share one manifest.
//! A variable's name is `KVNODE_` followed by the setting's name in upper case, with each `.` replaced by `_`. For
//! example, `KVNODE_LIMITS_VALUE_MAX` sets `limits.value_max`, and `KVNODE_USERS_SHOP_RIGHTS` sets `users.shop.rights`.

use std::borrow::ToOwned;
use std::collections::BTreeMap;
use std::string::{String, ToString};
use std::vec::Vec;
use std::{env, format};

use toml::{Table, Value};

use crate::file;
use crate::real::redis::users::DEFAULT;

/// The prefix of the environment variables that hold settings.
const PREFIX: &str = "KVNODE_";
/// The variable that holds the log filter.
pub const LOG: &str = "KVNODE_LOG";
/// The variable that holds the path to the configuration file.
pub const CONFIG: &str = "KVNODE_CONFIG";
/// The variable that holds the username with which the tools log in. The `default` user can leave it unset.
pub const USER: &str = "KVNODE_USER";
/// The variable that holds either a password or `file:` followed by the path to a password file. The tools log in with
/// this password, and a node assigns it to the user `default`.
pub const PASSWORD: &str = "KVNODE_PASSWORD";

/// The prefix of the variables that describe users.
const USERS: &str = "KVNODE_USERS_";
/// The settings of each user.
pub const USER_SETTINGS: [&str; 3] = ["password", "rights", "prefixes"];

/// Settings whose values are always strings, even if they look like numbers.
const TEXTS: [&str; 12] = [
    "cluster",
    "node",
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
const OTHER_SETTINGS: [&str; 44] = [
    "sync",
    "client",
    "peer",
    "http",
    "advertise",
    "advertise_client",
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
    "limits.hints_max",
    "limits.tolerated_micros",
    "limits.hint_age_max",
    "limits.clients_max",
    "limits.clients_bytes_max",
    "storage.memtable_bytes",
    "storage.cache_bytes",
    "storage.abandon_damage",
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// The settings, in `node.toml` format. A comment on each line names the variable, for the sake of error messages.
    pub text: String,
    /// The variable that sets each setting, keyed by the setting's name.
    pub sources: BTreeMap<String, String>,
    /// The variables that have the prefix but no known purpose.
    pub unknown: Vec<String>,
}

/// Returns the process's variables that have the prefix, with their values.
pub fn variables() -> impl Iterator<Item = (String, String)> {
    let all = env::vars_os().map(|(name, value)| (name.display().to_string(), value.display().to_string()));
    all.filter(|(name, _)| name.starts_with(PREFIX))
}

/// Returns whether the configuration file `text` reads a confidential value from `variable`.
pub fn is_referenced(variable: &str, text: &str) -> bool {
    ['"', '\''].into_iter().any(|quote| text.contains(&format!("{quote}env:{variable}{quote}")))
}

/// Returns whether `variable` seems to restrict access. If a node ignored a misspelled one, it would allow too much.
pub fn restricts_access(variable: &str) -> bool {
    [USERS, "KVNODE_TLS_", "KVNODE_PEER_TLS_"].iter().any(|prefix| variable.starts_with(prefix))
}

impl Environment {
    /// Converts the result of [`variables`] to settings.
    pub fn of(variables: impl Iterator<Item = (String, String)>) -> Result<Environment, String> {
        let variables: BTreeMap<String, String> = variables.collect();
        if let Some(user) =
            variables.get(USER).filter(|user| *user != DEFAULT && variables.contains_key(PASSWORD))
        {
            return Err(format!(
                "{USER} is set, so {PASSWORD} holds the password of `{user}`, but a node would make it the password of \
                 `{DEFAULT}`, who may run any command: unset both variables or, if that is intended, only {USER}"
            ));
        }
        let mut found = Environment::default();
        for (variable, value) in &variables {
            let mut settings = TEXTS.into_iter().chain(CONFIDENTIAL).chain(OTHER_SETTINGS);
            let (name, key, setting) = if let Some(setting) =
                settings.find(|setting| name_of(setting) == *variable)
            {
                (setting.to_owned(), setting.to_owned(), setting)
            } else if let Some((user, setting)) = of_user(variable, &variables) {
                // TOML reads a JSON string as a quoted key.
                let key = format!("users.{}.{setting}", serde_json::Value::from(&*user));
                (format!("users.{user}.{setting}"), key, setting)
            } else {
                found.unknown.extend((!has_other_purpose(variable, &variables)).then(|| variable.clone()));
                continue;
            };
            if value.contains(char::REPLACEMENT_CHARACTER) {
                return Err(format!("{variable} contains invalid text: encode the value in UTF-8"));
            }
            found.text +=
                &format!("{key} = {}  # {}\n", field(setting, variable, value), variable.escape_debug());
            found.sources.insert(name, variable.clone());
        }
        Ok(found)
    }
}

/// Returns the variable name for a setting.
fn name_of(setting: &str) -> String {
    format!("{PREFIX}{}", setting.to_ascii_uppercase().replace('.', "_"))
}

/// Returns the user and the setting that `variable` describes. `KVNODE_USERS_SHOP_RIGHTS` describes the user `shop`,
/// unless `KVNODE_USERS_SHOP_NAME` holds another name.
fn of_user(variable: &str, all: &BTreeMap<String, String>) -> Option<(String, &'static str)> {
    let (label, last) = variable.strip_prefix(USERS)?.rsplit_once('_')?;
    let setting = USER_SETTINGS.into_iter().find(|setting| setting.to_ascii_uppercase() == last)?;
    let name = all.get(&format!("{USERS}{label}_NAME")).cloned();
    Some((name.unwrap_or_else(|| label.to_ascii_lowercase()), setting))
}

/// Returns whether a variable that is not a setting has a known purpose.
fn has_other_purpose(variable: &str, all: &BTreeMap<String, String>) -> bool {
    let is_username = variable.starts_with(USERS) && variable.ends_with("_NAME");
    // For a service S, Kubernetes injects S_SERVICE_HOST and variables that start with S_SERVICE_PORT or S_PORT.
    let mut services = all.keys().filter_map(|other| other.strip_suffix("_SERVICE_HOST"));
    let is_injected = services.any(|service| {
        variable
            .strip_prefix(service)
            .is_some_and(|rest| rest.starts_with("_SERVICE_") || rest.starts_with("_PORT"))
    });
    [LOG, CONFIG, USER].contains(&variable) || is_username || is_injected
}

/// Formats a value in TOML syntax.
fn field(setting: &str, variable: &str, value: &str) -> String {
    let quoted = |text: &str| Value::String(text.to_owned()).to_string();
    if CONFIDENTIAL.contains(&setting) && !value.starts_with("file:") {
        return quoted(&format!("env:{variable}"));
    }
    let parsed = file::read::<Table>(&format!("value = {value}")).ok().filter(|table| table.len() == 1);
    let is_list = ["seeds", "strong", "prefixes"].contains(&setting);
    match parsed.as_ref().and_then(|table| table.get("value")) {
        // A list in TOML syntax can hold items that contain commas.
        Some(list @ Value::Array(_)) if is_list => list.to_string(),
        _ if is_list && value.trim().is_empty() => "[]".to_owned(),
        _ if is_list => Value::from(value.split(',').map(str::trim).collect::<Vec<_>>()).to_string(),
        Some(plain @ (Value::Integer(_) | Value::Boolean(_))) if !TEXTS.contains(&setting) => {
            plain.to_string()
        }
        _ => quoted(value),
    }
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
        Environment::of(all).expect("the variables are consistent")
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
        // `users` only lists the users' names, and `consistency` is only shorthand for other settings.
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
            found.text.replace("secret = \"file:/nowhere\"", "").replace("env:KVNODE_PASSWORD", "env:PATH");
        let config = read(&text, &Overrides::default()).expect("the configuration is valid");
        assert_eq!((config.node.value_max, config.node.seeds.len()), (77, 2));
        assert_eq!(config.node.strong.to_string(), "strong:, cfg: or lock:");
        assert_eq!(config.node.site.zone.to_string(), "3");
    }

    #[test]
    fn an_empty_variable_is_an_empty_list() {
        let config = read(&of(&[("SEEDS", "")]).text, &Overrides::default()).expect("the list may be empty");
        assert_eq!(config.node.seeds, [config.node.address]);
    }

    fn over(variables: &[(&str, &str)]) -> Overrides {
        Overrides { environment: of(variables), ..Overrides::default() }
    }

    #[test]
    fn the_environment_overrides_the_file_setting_by_setting() {
        let text = "cluster = 'c'\nzone = 'z'\n[limits]\nvalue_max = 5\nops_max = 6";
        let over = Overrides { data: Some("flag".into()), ..over(&[("LIMITS_VALUE_MAX", "7")]) };
        let config = read(text, &over).expect("the configuration is valid");
        assert_eq!((config.node.value_max, config.node.limits.ops_max), (7, 6));
        assert_eq!((config.node.site.zone.to_string(), config.data), ("z".into(), "flag".into()));
    }

    #[test]
    fn an_error_points_to_the_file_or_to_the_variable() {
        let over = over(&[("CAPACITY", "0")]);
        let problem = read("capacity = 1", &over).expect_err("the variable is invalid");
        let report =
            problem.in_overlay("capacity = 1").expect("an overlay").render("x", &over.environment.text);
        assert!(report.contains("capacity = 0  # KVNODE_CAPACITY"), "{report}");
        for text in ["zone = 7", "zone ="] {
            let problem = read(text, &over).expect_err("the file is invalid");
            assert!(problem.span.is_some() && problem.in_overlay(text).is_none(), "{problem:?}");
        }
    }

    #[test]
    fn variables_define_users_and_amend_those_in_the_file() {
        let over = over(&[
            ("USERS_WEB_SHOP_RIGHTS", "write"),
            ("USERS_WEB_SHOP_PREFIXES", "a:, b:"),
            ("USERS_2_NAME", "Mr.\"X'"),
            ("USERS_2_PREFIXES", "['c,d']"),
            ("USERS_2_RIGHT", "read"),
        ]);
        assert_eq!(over.environment.unknown, ["KVNODE_USERS_2_RIGHT"]);
        let text = "users.web_shop = { password = 'p', rights = 'admin' }\n\
                    users.\"Mr.\\\"X'\" = { password = 'p', rights = 'read' }";
        let settings = explain(text, &over).expect("the configuration is valid");
        for (name, value, source) in [
            ("users.web_shop.password", "(hidden)", "file"),
            ("users.web_shop.rights", "write", "environment variable KVNODE_USERS_WEB_SHOP_RIGHTS"),
            ("users.web_shop.prefixes", "a:, b:", "environment variable KVNODE_USERS_WEB_SHOP_PREFIXES"),
            ("users.Mr.\"X'.prefixes", "c,d", "environment variable KVNODE_USERS_2_PREFIXES"),
        ] {
            let setting = settings.iter().find(|setting| setting.name == name).expect(name);
            assert_eq!((&*setting.value, &*setting.source), (value, source));
        }
    }

    #[test]
    fn the_variables_that_kubernetes_injects_are_ignored_silently() {
        let injected = ["SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_CLIENTS", "PORT", "PORT_6379_TCP_ADDR"];
        assert_eq!(of(&injected.map(|name| (name, "1"))), of(&[]));
        assert_eq!(of(&[("PORT", "1")]).unknown, ["KVNODE_PORT"]);
    }

    #[test]
    fn the_login_of_another_user_does_not_become_the_admin_password() {
        let login = |user: &str| {
            Environment::of([(USER.into(), user.into()), (PASSWORD.into(), "p".into())].into_iter())
        };
        assert!(login("reader").expect_err("the password is ambiguous").contains("unset"));
        assert!(login(DEFAULT).expect("the password is the default user's").sources.contains_key("password"));
    }

    #[test]
    fn a_value_cannot_inject_other_settings() {
        let found = of(&[("LIMITS_OPS_MAX", "1\nlimits.value_max = 5")]);
        assert!(read(&found.text, &Overrides::default()).is_err(), "{}", found.text);
    }
}
