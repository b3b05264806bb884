//! The JSON Schema for scenario files, for use in text editors. The schema is generated from the parser's types, so it
//! always agrees with the parser. It does not express rules that involve several keys (for example, that a fault must
//! start before the run ends).

use std::format;
use std::string::String;
use std::vec::Vec;

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::{Transform, transform_subschemas};
use serde_json::Value;

use super::faults::typed::Fault;
use super::file::File;

/// Returns the schema as JSON.
pub fn schema() -> String {
    let settings = SchemaSettings::draft2020_12().for_deserialize().with_transform(WithoutNull);
    let mut schema = settings.into_generator().into_root_schema_for::<File>();
    schema.insert("title".into(), "kvsim scenario".into());
    // A file with `draw = true` may omit any key, because missing values are generated from the seed.
    schema.remove("required");
    for table in ["Cluster", "Run"] {
        let table = schema.pointer_mut(&format!("/$defs/{table}")).and_then(Value::as_object_mut);
        table.expect("the schema defines this table").remove("required");
    }
    serde_json::to_string_pretty(&schema).expect("all keys are strings")
}

/// Returns the names of the faults that a scenario file may contain.
pub fn fault_kinds() -> Vec<String> {
    let schema = SchemaSettings::draft2020_12().into_generator().into_root_schema_for::<Fault>();
    let kinds = schema.get("oneOf").and_then(Value::as_array).into_iter().flatten();
    kinds.filter_map(|kind| kind["required"][0].as_str()).map(String::from).collect()
}

/// A transformation that removes null from the schema. TOML has no null, so a file omits optional keys instead.
#[derive(Clone, Debug)]
struct WithoutNull;

impl Transform for WithoutNull {
    fn transform(&mut self, schema: &mut Schema) {
        transform_subschemas(self, schema);
        let Some(object) = schema.as_object_mut() else { return };
        if let Some(Value::Array(types)) = object.get_mut("type") {
            types.retain(|name| name != "null");
        }
        if let Some(Value::Array(choices)) = object.get_mut("anyOf") {
            choices.retain(|choice| choice.get("type") != Some(&"null".into()));
        }
        if object.get("default") == Some(&Value::Null) {
            object.remove("default");
        }
    }
}
