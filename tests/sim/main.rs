//! Tests for the simulator from the user's perspective: reproducible worlds, errors in scenario files, and the command
//! line.
//!
//! A debug build simulates about fifteen times more slowly than an optimised one, so it skips the longest tests.
//! `.ci/run` and `cargo test --release --test sim` run them.

mod command;
mod damage;
mod epilogue;
mod explain;
mod faults;
mod generator;
mod histories;
mod limits;
mod oracles;
mod problems;
mod regressions;
mod scenarios;
mod schema;
mod second_opinion;
mod service;
mod shrink;
mod shrink_limits;
mod sweeps;
mod twins;
mod worlds;

use std::path::PathBuf;

/// Returns the path of a file in this test directory.
fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/sim").join(name)
}
