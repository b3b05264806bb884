//! Tests for house rules that the compiler does not enforce. Each finding gives the file, line and rule.
//!
//! The code rules ignore comments and string literals.

use std::collections::{BTreeMap, BTreeSet};

use source::{sources, words};

mod circles;
mod documents;
mod encoded;
mod source;

/// The top-level modules of `src` (`src/NAME` or `src/NAME.rs`): each module's name, its layer, and the other modules
/// it may import from that layer. A module may import any module in a lower layer.
const LAYERS: &[(&str, u8, &[&str])] = &[
    ("base", 0, &[]),
    ("disk", 1, &[]),
    ("causal", 1, &[]),
    ("ring", 1, &[]),
    ("storage", 2, &[]),
    ("quorum", 2, &[]),
    ("member", 2, &[]),
    ("repair", 2, &[]),
    ("node", 3, &[]),
    ("file", 4, &[]),
    ("sim", 4, &["file"]),
    ("real", 4, &["file"]),
    ("cli", 5, &[]),
    ("manual", 5, &[]),
];

/// The highest layer of the core. Code in the core is pure, deterministic and `no_std`.
const CORE: u8 = 3;

/// Words that are banned in the core, and what to use instead.
const CORE_BANS: &[(&str, &str)] = &[
    ("f32", "integers (base::rng::Ppm, base::time::Duration)"),
    ("f64", "integers (base::rng::Ppm, base::time::Duration)"),
    ("Cell", "&mut"),
    ("RefCell", "&mut"),
    ("OnceCell", "&mut"),
    ("Mutex", "&mut"),
    ("Atomic", "&mut"),
    ("HashMap", "SortedMap, or base::map::Map where order cannot matter"),
    ("HashSet", "SortedSet"),
    ("std", "core and alloc"),
    ("unsafe", "safe code"),
    ("println", "a Fact"),
    ("unwrap", "a match, or an expect that says why it cannot fail"),
    ("thread_rng", "base::rng::Stream"),
];

/// Words that are banned everywhere in `src`.
const BANS: &[(&str, &str)] = &[
    ("todo", "finished code"),
    ("unimplemented", "finished code"),
    ("dbg", "a debugger or a test"),
    (concat!("FIX", "ME"), "finished code, or a note in the manual"),
];

/// Words that are each restricted to one file. Outside the core, the rule applies only to `bincode`.
const DOORS: &[(&str, &str)] = &[("bincode", "src/base/codec.rs"), ("HashMap", "src/base/map.rs")];

/// Type names that several modules may define, because the module name disambiguates them.
const SHARED_NAMES: &[&str] = &["Config", "OpenError"];

const FILE_LINES_MAX: usize = 800;
const FUNCTION_LINES_MAX: usize = 70;
const LINE_MAX: usize = 120;

/// Returns the line at which a file's unit tests start.
fn tests_begin(code: &str) -> usize {
    code.lines().position(|line| line.trim() == "#[cfg(test)]").unwrap_or(usize::MAX)
}

fn layer(room: &str) -> Option<u8> {
    LAYERS.iter().find(|entry| entry.0 == room).map(|entry| entry.1)
}

pub(crate) fn finish(findings: Vec<String>) {
    assert!(findings.is_empty(), "\n{}\n", findings.join("\n"));
}

#[test]
fn lower_layers_never_import_higher_ones() {
    let mut findings = Vec::new();
    let mut imports = 0;
    for source in sources() {
        if source.room == "lib" || source.room == "bin" {
            continue;
        }
        let Some((_, own, friends)) = LAYERS.iter().find(|entry| entry.0 == source.room) else {
            findings.push(format!("{}: {} has no layer", source.path.display(), source.room));
            continue;
        };
        for (index, line) in source.code.lines().enumerate() {
            for used in line.split("crate::").skip(1) {
                let room: String = used.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
                let Some(theirs) = layer(&room) else { continue };
                imports += 1;
                let allowed = room == source.room || theirs < *own || friends.contains(&room.as_str());
                if !allowed {
                    let place = format!("{}:{}", source.path.display(), index + 1);
                    findings.push(format!("{place}: {} may not import {room}", source.room));
                }
            }
        }
    }
    assert!(imports > 100, "too few imports were recognised");
    finish(findings);
}

/// Returns a finding for each line in `folder` that refers to one of the `banned` modules. Ignores unit tests.
fn references(folder: &str, banned: &[String]) -> Vec<String> {
    let sources: Vec<_> =
        sources().iter().filter(|source| source.path.with_extension("").starts_with(folder)).collect();
    assert!(!sources.is_empty(), "{folder} does not exist");
    let mut findings = Vec::new();
    for source in sources.iter().filter(|source| !source.path.ends_with("tests.rs")) {
        for (index, line) in source.code.lines().enumerate().take(tests_begin(&source.code)) {
            let used = banned.iter().filter(|module| line.contains(*module));
            findings
                .extend(used.map(|module| format!("{}:{}: uses {module}", source.path.display(), index + 1)));
        }
    }
    findings
}

/// The replica is exempt from this rule, because every mechanism stores its data there.
#[test]
fn mechanisms_never_import_each_other() {
    const MECHANISMS: [&str; 7] =
        ["replica", "coordinate", "hints", "expiry", "repair", "cluster", "duplicate"];
    for own in MECHANISMS {
        let siblings = MECHANISMS[1..].iter().filter(|other| **other != own).chain(&["mechanisms", "Node"]);
        let banned: Vec<String> = siblings.map(|other| format!("crate::node::{other}")).collect();
        finish(references(&format!("src/node/{own}"), &banned));
    }
}

#[test]
fn the_world_never_uses_the_judge() {
    finish(references("src/sim/world", &["crate::sim::judge".into()]));
}

#[test]
fn the_world_never_accesses_node_internals() {
    let internals = [".look(", ".store(", "crate::node::replica", "crate::node::identity"];
    finish(references("src/sim/world", &internals.map(String::from)));
}

#[test]
fn the_router_stays_thin() {
    assert!(include_str!("../../src/node/router.rs").lines().count() < 250);
}

#[test]
fn the_core_is_pure() {
    let mut findings = Vec::new();
    for source in sources() {
        if layer(&source.room).is_none_or(|layer| layer > CORE) {
            continue;
        }
        let end = tests_begin(&source.code);
        for (index, line) in source.code.lines().enumerate().take(end) {
            let mut found = |what: &str, instead: &str| {
                let place = format!("{}:{}", source.path.display(), index + 1);
                findings.push(format!("{place}: no {what} in the core; use {instead}"));
            };
            let file = source.path.to_string_lossy().replace('\\', "/");
            let used: Vec<&str> = words(line).collect();
            for (word, instead) in CORE_BANS {
                let door = DOORS.iter().any(|(open, home)| open == word && *home == file);
                if !door && used.contains(word) {
                    found(word, instead);
                }
            }
            if line.contains("cfg(feature") {
                found("cfg(feature)", "one core for all drivers");
            }
        }
    }
    finish(findings);
}

/// Each use of these generates a large amount of code, and the simulator is rebuilt often.
#[test]
fn the_simulator_avoids_what_is_slow_to_compile() {
    let slow = ["BTreeMap", "BTreeSet", "sort", "sort_by", "sort_by_key", "sort_by_cached_key"];
    let exempt = [
        ("src/base/sorted/order.rs", "sort"),
        ("src/base/sorted/order.rs", "sort_by"),
        // Computing a key applies an operation to the model.
        ("src/sim/judge/check/linear/search.rs", "sort_by_cached_key"),
        // The hints may number millions.
        ("src/repair/hint.rs", "BTreeMap"),
        ("src/repair/hint.rs", "BTreeSet"),
        // These need the standard type for bincode or for the JSON Schema.
        ("src/member/notices.rs", "BTreeMap"),
        ("src/sim/scenario/expect.rs", "BTreeMap"),
        ("src/sim/scenario/faults.rs", "BTreeMap"),
        ("src/sim/scenario/file.rs", "BTreeMap"),
        ("src/sim/scenario/limits.rs", "BTreeMap"),
    ];
    let mut findings = Vec::new();
    for source in sources() {
        let path = &source.path;
        if source.room == "real" || path.ends_with("tests.rs") {
            continue;
        }
        let is_exempt = |word: &str| exempt.iter().any(|it| path.ends_with(it.0) && word == it.1);
        for (index, line) in source.code.lines().enumerate().take(tests_begin(&source.code)) {
            let found = words(line).filter(|word| slow.contains(word) && !is_exempt(word));
            findings.extend(
                found.map(|word| format!("{}:{}: no {word}; use base::sorted", path.display(), index + 1)),
            );
        }
    }
    finish(findings);
}

/// Type names in the core are unique so that they are easy to search for.
#[test]
fn core_type_names_are_unique() {
    let mut places: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for source in sources() {
        let in_core = layer(&source.room).is_some_and(|layer| layer <= CORE);
        let is_test = source.path.ends_with("tests.rs");
        if !in_core || is_test {
            continue;
        }
        for (index, line) in source.code.lines().enumerate().take(tests_begin(&source.code)) {
            let mut words = words(line).skip_while(|word| ["pub", "crate", "super", "in"].contains(word));
            let is_type = ["struct", "enum", "trait", "type"].contains(&words.next().unwrap_or_default());
            if let Some(name) = words.next().filter(|_| is_type && !line.starts_with(' ')) {
                let place = format!("{}:{}", source.path.display(), index + 1);
                places.entry(name.into()).or_default().push(place);
            }
        }
    }
    assert!(places.len() > 100, "too few types were recognised");
    places.retain(|name, places| places.len() > 1 && !SHARED_NAMES.contains(&name.as_str()));
    finish(
        places.iter().map(|(name, places)| format!("{name} is defined more than once: {places:?}")).collect(),
    );
}

#[test]
fn banned_words_do_not_occur() {
    let mut findings = Vec::new();
    for source in sources() {
        let file = source.path.to_string_lossy().replace('\\', "/");
        for (index, line) in source.code.lines().enumerate() {
            let used: Vec<&str> = words(line).collect();
            for (word, instead) in BANS {
                if used.contains(word) {
                    findings.push(format!("{file}:{}: no {word}; use {instead}", index + 1));
                }
            }
            let in_core = layer(&source.room).is_some_and(|layer| layer <= CORE);
            for (word, home) in DOORS.iter().filter(|(word, _)| in_core || *word == "bincode") {
                if file != *home && used.contains(word) {
                    findings.push(format!("{file}:{}: {word} belongs in {home}", index + 1));
                }
            }
        }
    }
    finish(findings);
}

#[test]
fn files_functions_and_lines_stay_within_length_limits() {
    let mut findings = Vec::new();
    for source in sources() {
        let file = source.path.display();
        let count = source.text.lines().count();
        if count > FILE_LINES_MAX {
            findings.push(format!("{file}: {count} lines (limit {FILE_LINES_MAX}): split it by mechanism"));
        }
        for (index, line) in source.text.lines().enumerate() {
            // A table row cannot be wrapped.
            if line.chars().count() > LINE_MAX && !line.starts_with("//! |") {
                findings.push(format!("{file}:{}: line exceeds {LINE_MAX} characters", index + 1));
            }
        }
        for (line, name, length) in functions(&source.code) {
            if length > FUNCTION_LINES_MAX {
                findings.push(format!(
                    "{file}:{line}: fn {name} has {length} lines (limit {FUNCTION_LINES_MAX})"
                ));
            }
        }
    }
    finish(findings);
}

/// Returns the line, name and length of each function. Relies on rustfmt's formatting: the closing brace has the same
/// indentation as the `fn`.
fn functions(code: &str) -> Vec<(usize, String, usize)> {
    let lines: Vec<&str> = code.lines().collect();
    let mut found = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let Some(rest) = line.trim_start().split_once("fn ").filter(|(head, _)| is_fn_head(head)) else {
            continue;
        };
        let name: String = rest.1.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
        let indent = line.len() - line.trim_start().len();
        let closing = format!("{}}}", " ".repeat(indent));
        let end = lines[index..].iter().position(|line| *line == closing);
        if let Some(end) = end.filter(|_| !line.trim_end().ends_with(';')) {
            found.push((index + 1, name, end + 1));
        }
    }
    found
}

fn is_fn_head(head: &str) -> bool {
    let allowed = ["pub", "const", "async", "extern", "default", "crate", "super", "in", "self", "node"];
    words(head).all(|word| allowed.contains(&word))
}

#[test]
fn every_file_is_part_of_the_crate() {
    let sources = sources();
    let mut declared = BTreeSet::new();
    for source in sources {
        let folder = source.path.parent().expect("every file has a parent directory");
        let stem = source.path.file_stem().expect("a file has a name").to_string_lossy().to_string();
        let home = if stem == "mod" || stem == "lib" { folder.to_path_buf() } else { folder.join(&stem) };
        for line in source.code.lines() {
            let line = line.trim();
            let Some(name) = line.split("mod ").nth(1).and_then(|rest| rest.strip_suffix(';')) else {
                continue;
            };
            declared.insert(home.join(format!("{name}.rs")));
            declared.insert(home.join(name).join("mod.rs"));
        }
    }
    let orphans: Vec<String> = sources
        .iter()
        .filter(|source| source.room != "lib" && source.room != "bin" && !declared.contains(&source.path))
        .map(|source| format!("{}: not declared by any module", source.path.display()))
        .collect();
    finish(orphans);
}
