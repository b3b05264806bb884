//! Formats the fields of a node's JSON reply.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use serde_json::Value;

pub fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), String::from)
}

pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the nodes in a list, separated by spaces, or `None` if the list is empty.
pub fn spaced(nodes: &Value) -> Option<String> {
    let names: Vec<String> = list(nodes).iter().map(text).collect();
    (!names.is_empty()).then(|| names.join(" "))
}

/// Returns the names of the members whose `flag` is true, if there are any.
pub fn marked(members: &[Value], flag: &str) -> Option<String> {
    spaced(
        &members.iter().filter(|member| member[flag] == true).map(|member| member["node"].clone()).collect(),
    )
}

pub fn size(bytes: &Value) -> String {
    match bytes.as_f64().unwrap_or(0.0) {
        bytes if bytes < 1e6 => format!("{:.0} kB", bytes / 1e3),
        bytes if bytes < 1e9 => format!("{:.1} MB", bytes / 1e6),
        bytes => format!("{:.1} GB", bytes / 1e9),
    }
}

pub fn span(seconds: u64) -> String {
    if seconds < 120 { format!("{seconds} s") } else { format!("{} min", seconds / 60) }
}
