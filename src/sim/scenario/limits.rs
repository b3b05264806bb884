//! The `[limits]` and `[storage]` tables, which set limits by name.

use std::collections::BTreeMap;
use std::format;
use std::string::String;

use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value};

use super::checked::{Checked, refuse};
use super::place::Spanned;
use crate::base::chosen::Limit;
use crate::node::config::Config;
use crate::node::limits;
use crate::storage;

/// The limit values set in a scenario file, keyed by name.
pub(super) type Chosen = BTreeMap<Spanned<String>, Spanned<u64>>;

/// Applies the limits from both tables to `config`. `[storage]` may contain only storage engine limits.
pub(super) fn set(config: &mut Config, limits: &Chosen, storage: &Chosen) -> Checked<()> {
    let of_storage = |name: &str| storage::Config::ALL.iter().any(|limit| limit.name == name);
    if let Some((name, _)) = storage.iter().find(|(name, _)| !of_storage(name.get_ref())) {
        let allowed = storage::Config::ALL.iter().map(|limit| limit.name).collect::<std::vec::Vec<_>>();
        return refuse(name.span(), format!("unknown setting {}", name.get_ref()), allowed.join(", "));
    }
    let names = || storage.keys().map(Spanned::get_ref);
    if let Some(name) = limits.keys().find(|name| names().any(|other| other == name.get_ref())) {
        let message = format!("{} is set twice", name.get_ref());
        return refuse(name.span(), message, "either here or in [storage]");
    }
    for (name, value) in storage.iter().chain(limits) {
        if let Err(allowed) = config.set_limit(name.get_ref(), *value.get_ref()) {
            let is_known = config.limit(name.get_ref()).is_some();
            return if is_known {
                let message = format!("{} = {} is not valid", name.get_ref(), value.get_ref());
                refuse(value.span(), message, allowed)
            } else {
                refuse(name.span(), format!("unknown limit {}", name.get_ref()), allowed)
            };
        }
    }
    Ok(())
}

/// Returns the JSON Schema for `[limits]`.
pub(super) fn all(_: &mut SchemaGenerator) -> Schema {
    schema(limits::all())
}

/// Returns the JSON Schema for `[storage]`.
pub(super) fn of_storage(_: &mut SchemaGenerator) -> Schema {
    schema(storage::Config::ALL.iter())
}

fn schema<'a>(limits: impl Iterator<Item = &'a Limit>) -> Schema {
    let rule = |limit: &Limit| {
        let Limit { min, default, max, about, .. } = *limit;
        json_schema!({
            "type": "integer", "minimum": min, "maximum": max, "default": default, "description": about.trim(),
        })
    };
    let rules: Map<String, Value> = limits.map(|limit| (limit.name.into(), rule(limit).to_value())).collect();
    json_schema!({ "type": "object", "properties": rules, "additionalProperties": false })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::string::ToString;
    use std::vec::Vec;

    /// The scenario reference and the code must describe each limit in the same words.
    #[test]
    fn the_scenario_reference_lists_every_limit_with_its_range() {
        let number = |value: u64| {
            let digits = value.to_string();
            let groups = digits.as_bytes().rchunks(3).rev();
            let groups: Vec<_> = groups.map(|group| String::from_utf8_lossy(group).into_owned()).collect();
            groups.join(",")
        };
        let row = |limit: &Limit| {
            let about = limit.about.trim().trim_end_matches('.').replace("[`LEVEL0_STALL`]", "5");
            let Limit { name, min, default, max, .. } = *limit;
            let range = format!("{} to {}", number(min), number(max));
            format!("| `{name}` | {about} | {} | {range} |", number(default))
        };
        let rows: Vec<String> = limits::all().map(row).collect();
        let reference = include_str!("../../manual/scenarios.md");
        assert!(reference.contains(&rows.join("\n")), "the table must be:\n{}", rows.join("\n"));
    }
}
