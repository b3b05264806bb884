//! Saves a failed run as a regression file, which contains the scenario and the result of the run.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::string::String;
use std::vec::Vec;
use std::{format, string::ToString};

use toml::Value;

use super::load::{self, Loaded};
use super::record::Record;
use crate::sim::scenario::edition::Edition;

const FOLDER: &str = "sim-results/regressions";

/// Writes the regression file and returns its path. Fails if the file already exists, because someone may have edited
/// its description.
pub(super) fn save(loaded: &Loaded, record: &Record) -> Result<PathBuf, String> {
    let path = path(&format!("{}-seed{}-{}", loaded.scenario.name, record.seed, record.verdict));
    if loaded.regression.is_some() {
        let path = loaded.path.display();
        return Err(format!(
            "kvsim: not saved: {path} is already a regression; edit its [regression] table instead"
        ));
    }
    let create = || {
        fs::create_dir_all(FOLDER)?;
        File::create_new(&path)?.write_all(text(loaded, record).as_bytes())
    };
    create().map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            format!("kvsim: not saved: {} already exists; remove or rename it", path.display())
        }
        _ => load::complain(&path, &error),
    })?;
    Ok(path)
}

/// Returns the path of the regression file called `name`.
fn path(name: &str) -> PathBuf {
    Path::new(FOLDER).join(format!("{name}.toml").replace(['/', '\\'], "-"))
}

/// Returns the path for a new regression file, appending a number if the name is already taken.
pub(super) fn free_path(name: &str) -> PathBuf {
    let mut paths = [path(name)].into_iter().chain((2..).map(|number| path(&format!("{name}-{number}"))));
    paths.find(|path| !path.exists()).expect("some number should be unused")
}

/// Checks that [`write()`] can write to `path`. Shrinking can take minutes, so this check runs first. An existing file
/// may be overwritten only if its first comment begins with `title`.
pub(super) fn check_place(path: &Path, title: &str) -> Result<(), String> {
    if path.exists() && !load::text(path)?.starts_with(&format!("# {title}")) {
        return Err(format!(
            "kvsim: {}: refusing to overwrite a file that the shrinker has not written: choose another --out",
            path.display()
        ));
    }
    let is_new = !path.exists();
    let open = || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        File::options().append(true).create(true).open(path)?;
        if is_new { fs::remove_file(path) } else { Ok(()) }
    };
    open().map_err(|error| load::complain(path, &error))
}

/// Writes the regression to `path`, overwriting any existing file.
pub(super) fn write(path: &Path, loaded: &Loaded, record: &Record) -> Result<(), String> {
    let write = || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(path, text(loaded, record))
    };
    write().map_err(|error| load::complain(path, &error))
}

/// Names the edition after the opening comment, so that later corrections to the simulator do not change the run.
fn with_edition(text: &str) -> String {
    if text.parse::<toml::Table>().is_ok_and(|table| table.contains_key("edition")) {
        return text.into();
    }
    let comment = text.split_inclusive('\n').take_while(|line| line.starts_with('#'));
    let (comment, rest) = text.split_at(comment.map(str::len).sum());
    let gap = if rest.starts_with('[') { "\n" } else { "" };
    format!("{comment}edition = {}\n{gap}{rest}", Edition::LATEST as u8)
}

fn text(loaded: &Loaded, record: &Record) -> String {
    let quoted = |text: &str| Value::from(text).to_string();
    let failed: Vec<String> = record.failed.iter().map(|name| quoted(name)).collect();
    // If the text has no `name` field, add one so that reports show the original scenario's name.
    let named = loaded.text.parse::<toml::Table>().is_ok_and(|table| table.contains_key("name"));
    let name = if named { String::new() } else { format!("name = {}\n\n", quoted(&loaded.scenario.name)) };
    let seed = if loaded.scenario.needs_seed() { format!("seed = {}\n", record.seed) } else { String::new() };
    format!(
        "{name}{}\n\n\
         # The result of {}. Once the cause is fixed, set verdict = \"pass\".\n\
         [regression]\n\
         {seed}\
         verdict = {}\n\
         trace_hash = {}\n\
         state_hash = {}\n\
         recorded = {{ events = {}, ok = {}, rejected = {}, unknown = {}, failed = [{}] }}\n\
         story = {}\n",
        with_edition(loaded.text.trim_end()),
        record.replay,
        quoted(record.verdict.name()),
        quoted(&record.trace_hash),
        quoted(&record.state_hash),
        record.events,
        record.ops.ok,
        record.ops.rejected,
        record.ops.unknown,
        failed.join(", "),
        quoted(&record.reason),
    )
}
