//! Checks that the documentation refers only to files, tests and scenarios that exist.

use std::fs;
use std::path::{Path, PathBuf};

use crate::finish;
use crate::source::collect;

/// Returns the project's Markdown files: the README and the manual.
fn documents() -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let manual = fs::read_dir(root.join("src/manual")).expect("the manual exists");
    let paths = manual.map(|entry| entry.expect("an entry is readable").path());
    let pages = paths.filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let documents = pages.chain([root.join("README.md")]).map(|path| {
        let text = fs::read_to_string(&path).expect("a document is readable");
        (path, text)
    });
    documents.collect()
}

/// Returns a heading's link anchor.
fn slug(line: &str) -> String {
    line.trim_start_matches(['#', ' ']).to_lowercase().replace(' ', "-")
}

/// Every link (`[text](target)` or `[label]: target`) and every path in a code span refers to a file that exists.
#[test]
fn documents_refer_only_to_files_that_exist() {
    const ROOTS: [&str; 6] = ["src/", "tests/", "benches/", "scenarios/", "sim-results/", "deploy/"];
    // This directory does not exist until a user's first run writes its results.
    const CREATED: &str = "sim-results/runs/";
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut findings = Vec::new();
    let mut links = 0;
    for (path, text) in documents() {
        let folder = path.parent().expect("every file has a parent directory");
        let inline = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        let labels = text.lines().filter(|line| line.starts_with('['));
        let labels = labels.filter_map(|line| line.split_once("]: ").map(|(_, target)| target));
        for target in inline.chain(labels).filter(|target| !target.contains("://")) {
            links += 1;
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let linked = if file.is_empty() { path.clone() } else { folder.join(file) };
            let has_heading = || {
                fs::read_to_string(&linked).is_ok_and(|text| text.lines().any(|line| slug(line) == heading))
            };
            if !linked.exists() || !heading.is_empty() && !has_heading() {
                findings.push(format!("{}: broken link to {target}", path.display()));
            }
        }
        let spans = text.split('`').skip(1).step_by(2);
        let spans = spans.filter(|span| ROOTS.iter().any(|root| span.starts_with(root)));
        for span in spans.filter(|span| !span.contains([' ', '*']) && *span != CREATED) {
            if !root.join(span).exists() {
                findings.push(format!("{}: {span} does not exist", path.display()));
            }
        }
    }
    assert!(links > 30, "too few links were recognised");
    finish(findings);
}

/// Every manual page is listed in `mod.rs` and is therefore part of the documentation.
#[test]
fn every_manual_page_is_included_in_the_documentation() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/manual");
    let [modules, links] =
        ["mod.rs", "links.txt"].map(|file| fs::read_to_string(root.join(file)).expect("readable"));
    let mut findings = Vec::new();
    for (path, _) in
        documents().iter().filter(|(path, _)| path.starts_with(&root) && !path.ends_with("README.md"))
    {
        let name = path.file_stem().expect("a file has a name").to_string_lossy();
        if !modules.contains(&format!("    {name},\n"))
            || !links.contains(&format!("[{name}]: crate::manual::{name}\n"))
        {
            findings.push(format!("{}: missing from mod.rs or links.txt", path.display()));
        }
    }
    finish(findings);
}

/// The manual must list tests, scenarios or regressions for each pitfall that is not marked `next`. Everything
/// listed must exist.
#[test]
fn everything_listed_in_the_pitfall_table_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut texts = String::new();
    for folder in ["src", "tests"] {
        let mut paths = Vec::new();
        collect(&root.join(folder), &mut paths);
        paths.iter().for_each(|path| texts += &fs::read_to_string(path).expect("readable"));
    }
    let table = fs::read_to_string(root.join("src/manual/pitfalls.md")).expect("the table exists");
    let rows: Vec<&str> = table.lines().filter(|line| line.starts_with("| ")).skip(1).collect();
    let mut findings = Vec::new();
    for row in &rows {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let names: Vec<&str> = cells[4].split('`').skip(1).step_by(2).collect();
        let open = cells[5].starts_with("next");
        if names.is_empty() && !open {
            findings.push(format!("no test, scenario or regression covers this pitfall: {row}"));
        }
        for name in names {
            let file = |folder: &str| root.join(folder).join(name).exists();
            let exists = texts.contains(&format!("fn {name}("))
                || file("scenarios")
                || file("scenarios/large")
                || file("sim-results/regressions");
            if !exists {
                findings.push(format!("{name} does not exist"));
            }
        }
    }
    assert_eq!(rows.len(), 31, "the table should have one row per pitfall");
    finish(findings);
}
