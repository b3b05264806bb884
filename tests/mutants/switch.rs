//! Code shared by the programs in this directory. This module creates a copy of the repository in which an environment
//! variable selects the active mutation, so that many mutations need only one build.

use std::fs;
use std::path::Path;
use std::process::Command;

/// The source code of the module that activates the mutations listed in `KVSIM_MUTANT`, separated by commas. If
/// `KVSIM_REACHED` names a file, the module also records in that file which threads reach each mutation.
const SWITCH: &str = "//! The active change.

use std::sync::LazyLock;

static CHOSEN: LazyLock<std::vec::Vec<bool>> = LazyLock::new(|| {
    let mut chosen = std::vec::Vec::new();
    for number in std::env::var(\"KVSIM_MUTANT\").unwrap_or_default().split(',').flat_map(str::parse::<usize>) {
        chosen.resize(chosen.len().max(number + 1), false);
        chosen[number] = true;
    }
    chosen
});

static REACHED: LazyLock<Option<std::fs::File>> = LazyLock::new(|| {
    std::fs::File::options().append(true).open(std::env::var(\"KVSIM_REACHED\").ok()?).ok()
});
std::thread_local!(static NOTED: std::cell::RefCell<std::collections::BTreeSet<u32>> = Default::default());

pub fn on(number: u32) -> bool {
    if let Some(file) = &*REACHED {
        note(number, file);
    }
    CHOSEN.get(number as usize) == Some(&true)
}

#[cold]
fn note(number: u32, mut file: &std::fs::File) {
    if NOTED.with_borrow_mut(|noted| noted.insert(number)) {
        let line = std::format!(\"{number} {}\\n\", std::thread::current().name().unwrap_or(\"unnamed\"));
        std::io::Write::write_all(&mut file, line.as_bytes()).expect(\"a writable file\");
    }
}

static MARKS: LazyLock<bool> = LazyLock::new(|| std::env::var(\"KVSIM_MARKS\").is_ok());
std::thread_local!(static RAN: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });

pub fn mark() {
    RAN.set(true);
}

pub fn watch(event: u64, step: impl FnOnce()) {
    RAN.set(false);
    step();
    if *MARKS && RAN.get() {
        std::eprintln!(\"marked {event}\");
    }
}
";

/// Returns the paths of all files in the repository, relative to its root.
pub fn files(root: &Path) -> Vec<String> {
    let listed = Command::new("git").arg("ls-files").current_dir(root).output().expect("git is installed");
    let names = String::from_utf8(listed.stdout).expect("names are ASCII");
    names.lines().map(String::from).collect()
}

/// Copies the repository to `tree`. `change` returns the new text of a file, or `None` to leave the file unchanged.
pub fn copy(root: &Path, tree: &Path, files: &[String], change: impl Fn(&str) -> Option<String>) {
    for name in files {
        let mut text =
            change(name).map_or_else(|| fs::read(root.join(name)).unwrap_or_default(), String::into_bytes);
        if name == "src/lib.rs" {
            text.splice(..0, *b"#![allow(warnings)]\n");
        }
        if name == "src/base/mod.rs" {
            text.extend_from_slice(b"\npub mod mutant;\n");
        }
        write(&tree.join(name), &text);
    }
    write(&tree.join("src/base/mutant.rs"), SWITCH.as_bytes());
}

/// Writes a file only if its contents have changed, so that the next build recompiles as little as possible.
fn write(path: &Path, text: &[u8]) {
    if fs::read(path).is_ok_and(|old| old == text) {
        return;
    }
    fs::create_dir_all(path.parent().expect("every file has a parent directory"))
        .expect("a writable directory");
    fs::write(path, text).expect("a writable file");
}
