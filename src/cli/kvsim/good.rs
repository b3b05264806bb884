//! [`GoodBuild`]: a build of `kvsim` without the bug, on which a shrunk plan must pass.
//!
//! The faulty build alone cannot tell a plan that shows the bug from one that asks too much of any store.

use std::format;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::string::String;

use super::load;
use crate::sim::shrink::attempt::{Miss, Tried};

pub(super) struct GoodBuild<'a>(&'a Path);

impl<'a> GoodBuild<'a> {
    /// Verifies that `program` passes the `original` run, given as a scenario that needs no seed.
    pub fn open(program: &'a Path, original: &str) -> Result<GoodBuild<'a>, String> {
        let (good, name) = (GoodBuild(program), load::quoted(program));
        let output = good.run(original).map_err(|error| {
            format!("kvsim: cannot run {name}: {error}; --good takes the path of a kvsim without the bug")
        })?;
        if output.status.success() {
            return Ok(good);
        }
        let said =
            String::from_utf8_lossy(if output.stdout.is_empty() { &output.stderr } else { &output.stdout });
        Err(format!(
            "kvsim: the original run does not pass on {name} either ({}). Choose another build, or leave out --good.",
            said.lines().next().unwrap_or("it prints nothing")
        ))
    }

    /// Discards the plan that an attempt has found, unless this build passes it.
    pub fn vet(&self, mut tried: Tried) -> Tried {
        let passes = |text: &str| self.run(text).is_ok_and(|output| output.status.success());
        if let Some((_, seen)) = tried.found.take_if(|(plan, _)| !passes(&plan.text())) {
            // The runs count against the search's budget. No run has this identity, so none is skipped later.
            tried.misses.push(Miss { identity: 0, events: 2 * seen.events, failure: None });
        }
        tried
    }

    fn run(&self, scenario: &str) -> io::Result<Output> {
        let mut child = Command::new(self.0)
            .args(["run", "/dev/stdin", "--seed", "0"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        // If the program exits without reading, its output says why.
        let _ = child.stdin.take().expect("the input is a pipe").write_all(scenario.as_bytes());
        child.wait_with_output()
    }
}
