//! Validates the catalogue of planted bugs: every patch must state what it breaks and what detects it (scenarios or a
//! test), and must still apply to the code. `just mutants` checks that the bugs are actually detected.

use std::fs;
use std::path::{Path, PathBuf};

const AREAS: [&str; 4] = ["replication", "liveness", "storage", "determinism"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn patches() -> Vec<(PathBuf, String)> {
    let entries = |folder| fs::read_dir(root().join(folder)).expect("the patch directory");
    let files = [
        "tests/mutants",
        "tests/mutants/compound",
        "tests/mutants/exam",
        "tests/mutants/second-exam",
        "tests/mutants/third-exam",
        "tests/mutants/fourth-exam",
        "tests/mutants/fifth-exam",
        "tests/mutants/sixth-exam",
    ]
    .into_iter()
    .flat_map(entries)
    .map(|entry| entry.expect("a readable directory").path());
    let mut patches: Vec<PathBuf> =
        files.filter(|file| file.extension().is_some_and(|ext| ext == "patch")).collect();
    patches.sort();
    let read = |file: PathBuf| {
        let text = fs::read_to_string(&file).expect("patches are text");
        (file, text)
    };
    patches.into_iter().map(read).collect()
}

fn field<'a>(text: &'a str, name: &str) -> &'a str {
    text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().trim()
}

/// Returns whether any file under `folder` contains `text`.
fn contains(folder: &Path, text: &str) -> bool {
    fs::read_dir(folder).expect("a directory").any(|entry| {
        let path = entry.expect("a readable directory").path();
        if path.is_dir() {
            return contains(&path, text);
        }
        fs::read_to_string(&path).is_ok_and(|source| source.contains(text))
    })
}

/// Returns the target file and the expected text of each hunk in a patch.
fn hunks(text: &str) -> Vec<(String, String)> {
    let mut hunks: Vec<(String, String)> = Vec::new();
    let mut file = String::new();
    for line in text.lines().skip_while(|line| !line.starts_with("--- a/")) {
        if let Some(name) = line.strip_prefix("--- a/") {
            file = name.into();
        } else if line.starts_with("@@") {
            hunks.push((file.clone(), String::new()));
        } else if let (Some(hunk), Some(kept)) =
            (hunks.last_mut(), line.strip_prefix(' ').or_else(|| line.strip_prefix('-')))
        {
            hunk.1.push_str(kept);
            hunk.1.push('\n');
        }
    }
    hunks
}

#[test]
fn every_patch_states_what_it_breaks_and_what_detects_it() {
    let patches = patches();
    for area in AREAS {
        assert!(patches.iter().any(|(_, text)| field(text, "Area:") == area), "area {area} has no mutants");
    }
    for (file, text) in &patches {
        let is_apart = file.parent().is_some_and(|folder| !folder.ends_with("mutants"));
        let is_left_to_worlds = is_apart && field(text, "Scenarios:").is_empty();
        let file = file.display();
        assert!(
            !text.starts_with("---") && !text.starts_with("Area:"),
            "{file}: the patch has no description"
        );
        assert!(AREAS.contains(&field(text, "Area:")), "{file}: the area must be one of {AREAS:?}");
        if let Some((tests, name)) = field(text, "Test:").split_once(' ') {
            let folder = if tests == "lib" { "src".into() } else { format!("tests/{tests}") };
            let function = format!("fn {}(", name.rsplit("::").next().unwrap_or(name));
            assert!(contains(&root().join(folder), &function), "{file}: test {name} does not exist");
            continue;
        }
        for name in field(text, "Scenarios:").split(' ').filter(|_| !is_left_to_worlds) {
            let scenario = root().join(format!("scenarios/{name}.toml"));
            assert!(scenario.is_file(), "{file}: {} does not exist", scenario.display());
        }
    }
}

/// The `patch` program relies on the line counts in each hunk header.
#[test]
fn every_hunk_header_states_the_correct_lengths() {
    for (file, text) in patches() {
        let mut lines = text.lines().peekable();
        while let Some(line) = lines.next() {
            let Some(head) = line.strip_prefix("@@ -") else { continue };
            let numbers: Vec<usize> =
                head.split([' ', ',', '+']).filter_map(|number| number.parse().ok()).collect();
            let (mut old, mut new) = (0, 0);
            while let Some(line) = lines.next_if(|line| !line.starts_with("@@") && !line.starts_with("---")) {
                old += usize::from(!line.starts_with('+'));
                new += usize::from(!line.starts_with('-'));
            }
            assert_eq!((numbers[1], numbers[3]), (old, new), "{}: {line}", file.display());
        }
    }
}

#[test]
fn every_patch_applies_in_exactly_one_place() {
    for (file, text) in patches() {
        let hunks = hunks(&text);
        assert!(!hunks.is_empty(), "{}: the patch changes nothing", file.display());
        for (target, expected) in hunks {
            let code = fs::read_to_string(root().join(&target)).unwrap_or_default();
            let times = code.matches(&expected).count();
            assert_eq!(times, 1, "{}: {target} must have exactly one match for\n{expected}", file.display());
        }
    }
}
