//! The parameters reported by `CONFIG GET`: the Redis parameters that tools query, with this node's values.

use std::borrow::ToOwned;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::real::redis::glob;
use crate::real::redis::server::Server;
use crate::real::redis::word::quoted;

fn all(server: &Server) -> [(&'static str, String); 16] {
    let text = str::to_owned;
    [
        ("appendfsync", text(if server.settings.syncs { "always" } else { "no" })),
        ("appendonly", text("yes")),
        ("cluster-enabled", text("no")),
        ("databases", text("1")),
        ("maxclients", server.settings.clients_max.to_string()),
        ("maxmemory", text("0")),
        ("maxmemory-clients", server.settings.clients_bytes_max.to_string()),
        ("maxmemory-policy", text("noeviction")),
        ("notify-keyspace-events", text("")),
        ("proto-max-bulk-len", server.node.value_max.to_string()),
        ("requirepass", text("")),
        ("save", text("")),
        ("slowlog-log-slower-than", text("-1")),
        ("slowlog-max-len", text("0")),
        ("tcp-keepalive", text("60")),
        ("timeout", text("0")),
    ]
}

const PATTERNS_MAX: usize = 256;

/// Returns the parameters whose names match at least one of the patterns.
pub fn matching(server: &Server, patterns: &[Vec<u8>]) -> Result<Vec<(&'static str, String)>, String> {
    if patterns.len() > PATTERNS_MAX {
        return Err(format!("ERR CONFIG GET accepts at most {PATTERNS_MAX} patterns"));
    }
    let patterns = patterns.iter().map(|pattern| glob::Pattern::new(&pattern.to_ascii_lowercase()));
    let patterns = patterns.collect::<Result<Vec<_>, _>>()?;
    let is_meant = |name: &str| patterns.iter().any(|pattern| pattern.matches(name.as_bytes()));
    Ok(all(server).into_iter().filter(|(name, _)| is_meant(name)).collect())
}

/// Checks that the name-value pairs in `words` match the current parameters. A different value is rejected,
/// because parameters can be changed only in `node.toml`.
pub fn confirm(server: &Server, words: &[Vec<u8>]) -> Result<(), String> {
    for pair in words.chunks(2) {
        let (name, value) = (quoted(&pair[0]).to_ascii_lowercase(), &pair[1]);
        match all(server).iter().find(|(known, _)| *known == name) {
            Some((_, now)) if now.as_bytes() == value => {}
            Some(_) => {
                return Err(format!(
                    "ERR CONFIG SET failed (possibly related to argument '{name}') - can't set immutable config"
                ));
            }
            None => {
                return Err(format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'"));
            }
        }
    }
    Ok(())
}
