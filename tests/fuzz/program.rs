//! The fuzzer. libFuzzer feeds generated inputs to one of the targets and keeps the inputs that increase coverage.
//! `tests/fuzz/run` builds and runs this program.

#![no_main]

#[allow(dead_code, reason = "the fuzzer uses only part of this module")]
#[path = "../conformance/driver.rs"]
mod driver;
mod forgery;
#[allow(dead_code, reason = "the fuzzer uses only part of this module")]
#[path = "../node/table.rs"]
mod table;
mod targets;

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;

static TARGET: LazyLock<String> = LazyLock::new(|| {
    let name = std::env::var("TARGET").expect("the environment variable TARGET must name a target");
    // libFuzzer does not read the corpus directory until this code has run, so the seed inputs can be written here.
    if let Ok(folder) = std::env::var("SEEDS") {
        for (number, seed) in targets::seeds(&name).into_iter().enumerate() {
            std::fs::write(format!("{folder}/seed-{number}"), seed).expect("the directory is writable");
        }
    }
    name
});

fuzz_target!(init: LazyLock::force(&TARGET), |data: &[u8]| targets::run(&TARGET, data));
