//! Tests for the simulator from the user's perspective: reproducible worlds, errors in scenario files, and the command
//! line.

mod command;
mod damage;
mod explain;
mod faults;
mod histories;
mod limits;
mod oracles;
mod problems;
mod regressions;
mod scenarios;
mod schema;
mod second_opinion;
mod shrink;
mod sweeps;
mod twins;
mod worlds;

use std::path::PathBuf;

/// Returns the path of a file in this test directory.
fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/sim").join(name)
}
