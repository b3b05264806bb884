//! Ordered collections and a stable sort that are cheap to compile.
//!
//! The standard library generates a whole B-tree for each pair of key and value types, and a whole sort for each
//! closure and each `collect` into a map. This crate has some two hundred map types, most with only a few entries, and
//! those copies used to make up two fifths of the simulator's generated code.
//!
//! [`SortedMap`] and [`SortedSet`] iterate, hash and print exactly like their standard counterparts. The core and the
//! simulator use a `BTreeMap` only for millions of entries, or where a library requires one.

mod chunks;
mod map;
mod order;
mod set;
#[cfg(test)]
mod tests;

pub use map::{MapEntry, SortedMap};
pub use order::{OrderBy, byte_order};
pub use set::SortedSet;
