//! A sweep's ledger: a JSON Lines file. The first line describes the sweep; one line is appended for each finished run.
//!
//! If a sweep was killed, the last line of its ledger may be incomplete. A resumed sweep discards that line and
//! executes the missing runs. The result matches that of an uninterrupted sweep, because a run depends only on its
//! scenario and its seed. If `kvsim` or a scenario has changed in the meantime, the first line no longer matches the
//! sweep, and the ledger is rejected.

use core::ops::Range;
use std::fs::{self, File};
use std::io::{BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::vec::Vec;
use std::{env, format};

use serde::{Deserialize, Serialize};

use super::load::{self, Loaded};
use super::record::Record;
use crate::base::checksum::checksum;
use crate::sim::report::json;

/// The first line of a ledger, which describes the sweep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Head {
    /// The checksum of the `kvsim` executable.
    pub build: String,
    pub scenarios: Vec<Source>,
    pub seeds: Range<u64>,
    /// This shard's 1-based index and the total number of shards.
    pub shard: (u64, u64),
}

/// A scenario in a sweep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Source {
    pub path: String,
    pub name: String,
    /// The checksum of the scenario file, which also reflects `--vary`.
    pub text: String,
}

/// A run's result and wall-clock duration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Line {
    #[serde(flatten)]
    pub record: Record,
    pub wall_ns: u64,
}

impl Head {
    pub fn new(scenarios: &[Loaded], seeds: Range<u64>, shard: (u64, u64)) -> Result<Head, String> {
        let source = |loaded: &Loaded| Source {
            path: loaded.path.display().to_string(),
            // Many regressions have kept the name of the scenario that they came from.
            name: if loaded.regression.is_some() {
                load::stem(&loaded.path)
            } else {
                loaded.scenario.name.0.clone()
            },
            text: json::hash(checksum(loaded.varies.into(), loaded.text.as_bytes())),
        };
        let scenarios = scenarios.iter().map(source).collect();
        Ok(Head { build: build()?, scenarios, seeds, shard })
    }

    /// Returns the ledger's default path. The path does not depend on the `kvsim` build, so a different build finds the
    /// existing ledger and refuses to resume it.
    pub fn default_path(&self) -> PathBuf {
        let swept = Head { build: String::new(), ..self.clone() };
        let name = format!("sweep-{}.jsonl", json::hash(checksum(0, to_line(&swept).as_bytes())));
        Path::new("sim-results/runs").join(name)
    }
}

/// Returns the checksum of the running executable.
fn build() -> Result<String, String> {
    let path = env::current_exe()
        .map_err(|error| format!("kvsim: cannot locate the current executable: {error}"))?;
    let mut program = Vec::new();
    let read = File::open(&path).and_then(|file| BufReader::new(file).read_to_end(&mut program));
    read.map_err(|error| load::complain(&path, &error))?;
    Ok(json::hash(checksum(0, &program)))
}

fn to_line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all keys are strings") + "\n"
}

/// A ledger open for writing.
pub(super) struct Ledger {
    path: PathBuf,
    file: File,
}

impl Ledger {
    /// Creates a ledger at `path`. Overwrites an existing ledger, but never any other kind of file.
    pub fn create(path: &Path, head: &Head) -> Result<Ledger, String> {
        let is_other = |text: &str| !text.is_empty() && !text.starts_with("{\"build\":");
        if path.is_file() && load::text(path).map_or(true, |text| is_other(&text)) {
            let path = path.display();
            return Err(format!(
                "kvsim: {path}: refusing to overwrite a file that does not contain sweep results"
            ));
        }
        let begin = || {
            if let Some(folder) = path.parent() {
                fs::create_dir_all(folder)?;
            }
            let mut file = File::create(path)?;
            file.write_all(to_line(head).as_bytes())?;
            Ok(Ledger { path: path.into(), file })
        };
        begin().map_err(|error| load::complain(path, &error))
    }

    /// Reopens the ledger at `path` and returns its runs. Creates the ledger if it does not exist.
    pub fn resume(path: &Path, head: &Head) -> Result<(Ledger, Vec<Line>), String> {
        // If a sweep was killed just after it started, even the first line of its ledger may be incomplete. In that
        // case, the ledger is recreated.
        if !path.exists() || to_line(head).starts_with(&load::text(path)?) {
            return Ok((Ledger::create(path, head)?, Vec::new()));
        }
        let (theirs, lines, bytes) = read(path)?;
        let rebuilt = (theirs.build != head.build).then_some("it was written by a different build of kvsim");
        if let Some(what) = rebuilt.or(difference(&theirs, head)) {
            let path = path.display();
            return Err(format!("kvsim: {path}: {what}; to replace it, omit --resume"));
        }
        let open = || {
            let file = File::options().append(true).open(path)?;
            file.set_len(bytes)?;
            Ok(Ledger { path: path.into(), file })
        };
        Ok((open().map_err(|error| load::complain(path, &error))?, lines))
    }

    /// Appends a run's result in a single write, so that only the last line can be incomplete if the process is killed.
    pub fn append(&mut self, line: &Line) -> Result<(), String> {
        self.file.write_all(to_line(line).as_bytes()).map_err(|error| load::complain(&self.path, &error))
    }
}

/// Returns the reason two ledgers cannot belong to the same sweep, or `None` if they can. The `kvsim` builds may
/// differ, because shards may run on different machines. If the builds behave differently, a run that appears in both
/// ledgers can have two different results.
pub(super) fn difference(theirs: &Head, ours: &Head) -> Option<&'static str> {
    if theirs.scenarios != ours.scenarios {
        Some(
            "it belongs to a sweep with different scenarios, different versions of them, or another choice of --vary",
        )
    } else if theirs.seeds != ours.seeds || theirs.shard.1 != ours.shard.1 {
        Some("it belongs to a sweep with different seeds or shards")
    } else {
        None
    }
}

/// Reads a ledger. The last element of the returned tuple is the total length of the complete lines, in bytes.
pub(super) fn read(path: &Path) -> Result<(Head, Vec<Line>, u64), String> {
    let text = load::text(path)?;
    let whole = text.rfind('\n').map_or(0, |at| at + 1);
    let wrong = |line: usize, why: String| format!("kvsim: {}:{line}: {why}", path.display());
    let mut lines = text[..whole].lines();
    let head = lines.next().ok_or_else(|| wrong(1, "the first line must describe the sweep".into()))?;
    let head: Head = serde_json::from_str(head).map_err(|error| wrong(1, error.to_string()))?;
    let line = |(number, line)| serde_json::from_str(line).map_err(|error| wrong(number, error.to_string()));
    let lines: Vec<Line> = (2..).zip(lines).map(line).collect::<Result<_, String>>()?;
    Ok((head, lines, whole as u64))
}
