//! A validator for the subset of JSON Schema that `kvsim schema` uses. A complete validator would pull in thirty more
//! crates.

use std::cell::RefCell;
use std::collections::HashMap;

use regex::Regex;
use serde_json::Value;

/// Returns whether `string` matches `pattern`. Compiling a pattern for each value would dominate the tests' time.
fn matches(pattern: &str, string: &str) -> bool {
    thread_local!(static COMPILED: RefCell<HashMap<String, Regex>> = RefCell::default());
    let compile = || Regex::new(pattern).expect("a regular expression");
    COMPILED.with_borrow_mut(|all| all.entry(pattern.into()).or_insert_with(compile).is_match(string))
}

/// A JSON Schema.
pub struct Schema(pub Value);

impl Schema {
    pub fn accepts(&self, value: &Value) -> bool {
        self.fits(&self.0, value)
    }

    /// Returns whether `value` satisfies every keyword of `schema`. Panics on an unknown or malformed keyword.
    fn fits(&self, schema: &Value, value: &Value) -> bool {
        if let Some(all) = schema.as_bool() {
            return all;
        }
        let schema = schema.as_object().expect("a schema is an object or a boolean");
        let no_properties = serde_json::Map::new();
        let properties = schema.get("properties").map_or(&no_properties, object);
        schema.iter().all(|(keyword, rule)| match keyword.as_str() {
            "$schema" | "$defs" | "title" | "description" | "default" | "format" => true,
            "$ref" => {
                let pointer = text(rule).strip_prefix('#').expect("a reference within the schema");
                self.fits(self.0.pointer(pointer).expect("the reference can be resolved"), value)
            }
            "type" if rule.is_array() => list(rule).iter().any(|one| is_a(text(one), value)),
            "type" => is_a(text(rule), value),
            "enum" => list(rule).contains(value),
            "const" => rule == value,
            "anyOf" => list(rule).iter().any(|one| self.fits(one, value)),
            "oneOf" => list(rule).iter().filter(|one| self.fits(one, value)).count() == 1,
            "minimum" => value.as_f64().is_none_or(|number| number >= rule.as_f64().expect("a number")),
            "maximum" => value.as_f64().is_none_or(|number| number <= rule.as_f64().expect("a number")),
            "pattern" => value.as_str().is_none_or(|string| matches(text(rule), string)),
            "items" => value.as_array().is_none_or(|items| items.iter().all(|item| self.fits(rule, item))),
            "required" => value.as_object().is_none_or(|table| {
                let mut keys = list(rule).iter();
                keys.all(|key| table.contains_key(text(key)))
            }),
            "properties" => value.as_object().is_none_or(|table| {
                properties.iter().all(|(key, rule)| table.get(key).is_none_or(|value| self.fits(rule, value)))
            }),
            "additionalProperties" => value.as_object().is_none_or(|table| {
                let mut others = table.iter().filter(|(key, _)| !properties.contains_key(*key));
                others.all(|(_, value)| self.fits(rule, value))
            }),
            unknown => panic!("this validator does not support the keyword {unknown}"),
        })
    }
}

fn is_a(kind: &str, value: &Value) -> bool {
    match kind {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "null" => value.is_null(),
        unknown => panic!("unknown type {unknown}"),
    }
}

fn object(value: &Value) -> &serde_json::Map<String, Value> {
    value.as_object().expect("an object")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}
