//! `kvsim new`, `kvsim list` and `kvsim schema`: commands for scenario authors.

use std::format;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::string::{String, ToString};
use std::vec::Vec;

use comfy_table::{ContentArrangement, Table, presets};
use serde::Serialize;

use super::load::{self, Loaded};
use super::replay::collect;
use super::terminal;
use super::typed::{List, New};
use crate::sim::scenario;

/// The default directory for scenarios.
const FOLDER: &str = "scenarios";

/// Writes an annotated example scenario that passes unmodified.
pub(super) fn new(typed: &New) -> Result<u8, String> {
    let path = place(&typed.name);
    let text = include_str!("new.toml").replace("PATH", &path.display().to_string());
    let write = || {
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }
        File::create_new(&path)?.write_all(text.as_bytes())
    };
    write().map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            format!("kvsim: {} already exists: remove it or choose a different name", path.display())
        }
        _ => load::complain(&path, &error),
    })?;
    say!("wrote {0}\n\n    kvsim run {0} --seed 42", load::quoted(&path));
    Ok(0)
}

/// Returns the path for `name`. A name with no directory or extension refers to a file in the default directory.
fn place(name: &Path) -> PathBuf {
    let is_bare = name.extension().is_none() && name.components().count() == 1;
    if is_bare { Path::new(FOLDER).join(name).with_extension("toml") } else { name.into() }
}

/// Prints the JSON Schema for scenario files.
pub(super) fn schema() -> Result<u8, String> {
    say!("{}", scenario::schema::schema());
    Ok(0)
}

#[derive(Serialize)]
struct Listed {
    scenario: String,
    path: String,
    /// The first paragraph of the file's header comment.
    proves: String,
    nodes: u64,
    duration_ns: u64,
    faults: u64,
}

/// Lists scenarios and what each one proves.
pub(super) fn list(typed: &List) -> Result<u8, String> {
    let mut paths = Vec::new();
    match typed.paths.as_slice() {
        [] => collect(&load::default_folder(), &mut paths)?,
        typed => typed.iter().try_for_each(|path| collect(path, &mut paths))?,
    }
    let listed: Vec<Listed> =
        paths.iter().map(|path| Ok(listed(&load::scenario(path)?))).collect::<Result<_, String>>()?;
    if typed.json {
        say!("{}", serde_json::to_string_pretty(&listed).expect("the list contains no maps"));
    } else {
        say!("{}", table(&listed));
    }
    Ok(0)
}

fn listed(loaded: &Loaded) -> Listed {
    let scenario = &loaded.scenario;
    Listed {
        scenario: scenario.name.0.clone(),
        path: loaded.path.display().to_string(),
        proves: first_paragraph(&loaded.text),
        nodes: scenario.nodes.len() as u64,
        duration_ns: scenario.duration.0,
        faults: scenario.faults.len() as u64,
    }
}

/// Returns the first paragraph of a file's header comment.
fn first_paragraph(text: &str) -> String {
    let lines = text.lines().map_while(|line| line.strip_prefix('#')).map(str::trim);
    lines.take_while(|line| !line.is_empty()).collect::<Vec<&str>>().join(" ")
}

fn table(listed: &[Listed]) -> String {
    let (mut table, width) = (Table::new(), u16::try_from(terminal::width()).unwrap_or(u16::MAX));
    table.load_style(presets::NOTHING).set_width(width).set_content_arrangement(ContentArrangement::Dynamic);
    table.set_header(["scenario", "what it proves"]);
    for Listed { scenario, proves, nodes, duration_ns, faults, .. } in listed {
        let span = crate::base::time::Duration(*duration_ns);
        table.add_row([
            scenario.clone(),
            format!("{proves}\n(nodes: {nodes}, duration: {span}, scripted faults: {faults})"),
        ]);
    }
    table.trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_refers_to_a_file_in_the_default_directory() {
        assert_eq!(place(Path::new("outage")), Path::new("scenarios/outage.toml"));
        assert_eq!(place(Path::new("outage.toml")), Path::new("outage.toml"));
        assert_eq!(place(Path::new("mine/outage")), Path::new("mine/outage"));
    }

    #[test]
    fn the_header_comment_describes_what_a_scenario_proves() {
        assert_eq!(first_paragraph("# One\n# two.\n#\n# three\n[run]"), "One two.");
        assert_eq!(first_paragraph("# One.\n\n# two\n"), "One.");
        assert_eq!(first_paragraph("[run] # one\n"), "");
    }
}
