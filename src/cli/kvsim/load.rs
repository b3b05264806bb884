//! Reads scenario files and builds the command line that reproduces a run.

use std::borrow::Cow;
use std::fs;
use std::path::{Path, PathBuf};
use std::string::String;
use std::sync::Arc;
use std::time::Instant as RealInstant;
use std::{eprintln, format, string::ToString};

use serde::de::DeserializeOwned;

use super::terminal;
use super::typed::Subject;
use crate::file::Problem;
use crate::sim::debug::address;
use crate::sim::drive::run::Ended;
use crate::sim::report::Setting;
use crate::sim::scenario::swarm::variation;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::scenario::{Regression, Scenario, swarm};

/// The built-in scenario, whose cluster, clients and faults are generated from the seed. On the command line, `swarm`
/// refers to this scenario unless a file with that name exists.
const SWARM: &str = include_str!("../../../scenarios/swarm.toml");

/// The directories searched when a scenario is given by name.
const FOLDERS: [&str; 4] =
    ["scenarios", "scenarios/large", "sim-results/regressions", "sim-results/regressions/large"];

/// Where those directories are sought: in the current directory, and then in the sources of this build.
const ROOTS: [&str; 2] = ["", env!("CARGO_MANIFEST_DIR")];

/// The contents of a scenario file.
#[derive(Clone)]
pub(super) struct Loaded {
    pub path: PathBuf,
    pub text: String,
    /// The scenario. The `regression` table is omitted because it must not affect the run or its hashes.
    pub scenario: Arc<Scenario>,
    pub regression: Option<Regression>,
    /// Whether each seed selects a [variation] of the scenario.
    pub varies: bool,
}

/// Returns the contents of the scenario file at `path`, or an error message. `path` may also be a scenario name.
pub(super) fn scenario(path: &Path) -> Result<Loaded, String> {
    let path = &named(path).unwrap_or_else(|| path.into());
    let text = match is_swarm(path) {
        true => SWARM.into(),
        false => text(path).map_err(|wrong| {
            let similar = similar(path).map_or_default(|name| format!("\n\nDid you mean {name}?"));
            format!("{wrong}{similar}\n\n    kvsim list    # shows all scenarios")
        })?,
    };
    if !swarm::is_drawn(&text) {
        return read(path, text);
    }
    // Generating the scenario for one seed is enough to validate the file.
    Ok(Loaded { text: text.clone(), ..read(path, draw(path, &text, 0)?)? })
}

/// Returns the scenario that a command is about.
pub(super) fn subject(typed: &Subject) -> Result<Loaded, String> {
    Ok(scenario(&typed.scenario)?.varied_if(typed.vary))
}

/// Returns the path of the scenario called `name`. Returns `None` if there is no such scenario, or if `name` is already
/// a file path.
fn named(name: &Path) -> Option<PathBuf> {
    let is_bare = name.extension().is_none() && name.components().count() == 1;
    let is_name = is_bare && !name.exists() && !is_swarm(name);
    let folders = ROOTS.iter().flat_map(|root| FOLDERS.map(|folder| Path::new(root).join(folder)));
    folders.map(|folder| folder.join(name).with_extension("toml")).find(|file| is_name && file.exists())
}

/// Returns the nearest directory of scenarios.
pub(super) fn default_folder() -> PathBuf {
    let folders = ROOTS.map(|root| Path::new(root).join(FOLDERS[0]));
    folders.into_iter().find(|folder| folder.exists()).unwrap_or_else(|| FOLDERS[0].into())
}

/// Returns a scenario name that closely matches the mistyped name `path`, if there is one.
fn similar(path: &Path) -> Option<String> {
    let typed = path.file_stem()?.to_string_lossy().to_string();
    let files = fs::read_dir(default_folder()).ok()?.filter_map(|file| Some(file.ok()?.path()));
    let names = files.filter_map(|file| Some(file.file_stem()?.to_string_lossy().to_string()));
    let rated = names.map(|name| (strsim::damerau_levenshtein(&name, &typed), name));
    rated.min().filter(|(edits, _)| *edits <= 1 + typed.len() / 4).map(|(_, name)| name)
}

/// Returns true if `path` is `swarm` and there is no file with that name.
fn is_swarm(path: &Path) -> bool {
    path == Path::new("swarm") && !path.exists()
}

/// Parses `text` as the contents of the scenario file at `path`.
pub(super) fn read(path: &Path, text: String) -> Result<Loaded, String> {
    let mut scenario = Scenario::read(&text, &stem(path))
        .map_err(|wrong| wrong.render(&path.display().to_string(), &text))?;
    let regression = scenario.regression.take();
    Ok(Loaded { path: path.into(), text, scenario: Arc::new(scenario), regression, varies: false })
}

pub(super) fn stem(path: &Path) -> String {
    path.file_stem().map_or_default(|stem| stem.to_string_lossy().to_string())
}

fn draw(path: &Path, text: &str, seed: u64) -> Result<String, String> {
    swarm::draw(text, seed).map_err(|wrong| wrong.render(&path.display().to_string(), text))
}

impl Loaded {
    pub fn varied_if(self, varies: bool) -> Loaded {
        Loaded { varies, ..self }
    }

    /// Returns the seed given on the command line, falling back to the file's regression seed. If the run does
    /// not depend on the seed, any will do.
    pub fn seed(&self, typed: Option<u64>) -> Option<u64> {
        let recorded = self.regression.as_ref().map(|regression| regression.seed);
        let implied = recorded.or((!self.scenario.needs_seed()).then_some(0));
        typed.or(implied.filter(|_| !self.varies))
    }

    /// Returns the arguments that select the scenario.
    pub fn argument(&self) -> String {
        format!("{}{}", quoted(&self.path), if self.varies { " --vary" } else { "" })
    }

    /// Returns the arguments that select the run with `seed`. The seed is omitted if the file implies it.
    pub fn arguments(&self, seed: u64) -> String {
        let scenario = self.argument();
        if self.seed(None) == Some(seed) { scenario } else { format!("{scenario} --seed {seed}") }
    }

    /// Returns the command line that reproduces a run.
    pub fn replay_line(&self, ended: &Ended) -> String {
        // Only a determinism check can detect nondeterminism, so the replay command must enable that check.
        let twin = if ended.verdict == Verdict::Nondeterminism { " --check-determinism" } else { "" };
        format!("kvsim run {}{twin}", self.arguments(ended.seed))
    }

    /// Returns the report context (replay command, wall-clock time and line width) for a run that has just finished.
    pub fn setting(&self, ended: &Ended, began: RealInstant) -> Setting {
        let wall_ns = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
        Setting { replay: self.replay_line(ended), wall_ns, width: terminal::width() }
    }

    /// Returns the scenario for a seed. It depends on the seed only if it varies or if its file has a `draw` key.
    pub fn for_seed(&self, seed: u64) -> Result<Cow<'_, Loaded>, String> {
        let is_drawn = swarm::is_drawn(&self.text);
        if !is_drawn && !self.varies {
            return Ok(Cow::Borrowed(self));
        }
        let mut text = if is_drawn { draw(&self.path, &self.text, seed)? } else { self.text.clone() };
        if self.varies {
            let render = |wrong: Problem| wrong.render(&self.path.display().to_string(), &text);
            text = variation::vary(&text, &stem(&self.path), seed).map_err(render)?;
        }
        Ok(Cow::Owned(read(&self.path, text)?.varied_if(self.varies)))
    }
}

/// Returns the text of the file at `path`, or an error message.
pub(super) fn text(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| complain(path, &error))
}

/// Reads the baseline with which a sweep compares itself. If there is none yet, creates it and returns `None`.
pub(super) fn baseline<T: DeserializeOwned>(
    path: &Path,
    first: impl Fn() -> String,
) -> Result<Option<T>, String> {
    if !path.exists() {
        fs::write(path, first()).map_err(|error| complain(path, &error))?;
        eprintln!("wrote {}", path.display());
        return Ok(None);
    }
    let wrong = |error| format!("kvsim: {}: {error}; delete the file and rerun the sweep", path.display());
    serde_json::from_str(&text(path)?).map(Some).map_err(wrong)
}

/// Returns an error message for the file at `path`.
pub(super) fn complain(path: &Path, error: &std::io::Error) -> String {
    format!("kvsim: {}: {error}", path.display())
}

/// Formats a path for a command line, quoting it if it contains shell metacharacters.
pub(super) fn quoted(path: &Path) -> String {
    address::quoted(&path.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_shell_quoted() {
        assert_eq!(quoted(Path::new("scenarios/partition.toml")), "scenarios/partition.toml");
        assert_eq!(quoted(Path::new("my dir/it's.toml")), r"'my dir/it'\''s.toml'");
    }
}
