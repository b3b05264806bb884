//! The commands of the worlds that list their operations.

use std::format;
use std::string::String;

use super::draws::pick;
use crate::base::rng::Stream;

/// Commands that affect each other. The first one of each group creates the key.
pub const VOCABULARIES: [&[&str]; 8] = [
    &["put", "expire"],
    &["put", "expire", "keepttl", "del"],
    &["incr", "incr", "del", "put"],
    &["incr", "expire"],
    &["sadd", "srem", "sadd", "del"],
    &["sadd", "expire"],
    &["hincr", "hdel"],
    &["hset", "hdel", "hincr", "expire", "del"],
];

/// Returns the `value` setting of a listed operation, with a leading comma, or nothing if `op` takes no value. `unique`
/// is a number that no other command has used.
pub fn value(draws: &mut Stream, op: &str, unique: u64) -> String {
    let (name, step) = (pick(draws, &["a", "a", "b"]), 1 + draws.below(1_000_000));
    match op {
        "put" | "keepttl" | "getset" => format!(", value = '{unique}'"),
        "incr" => format!(", value = '{step}'"),
        "sadd" | "srem" | "hdel" => format!(", value = '{name}'"),
        "hset" => format!(", value = '{name}={unique}'"),
        "hincr" => format!(", value = '{name}={step}'"),
        _ => String::new(),
    }
}
