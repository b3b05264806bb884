//! The command table.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::vec::Vec;

use crate::real::redis::commands::{
    cluster, connection, expiry, hashes, keys, migration, numbers, own, scans, scripts, server, sets, strings,
};
use crate::real::redis::spec::Spec;

/// The command families and their names, in the order used in the manual.
pub const FAMILIES: &[(&str, &[Spec])] = &[
    ("Strings", strings::TABLE),
    ("Counters", numbers::TABLE),
    ("Hashes", hashes::TABLE),
    ("Sets", sets::TABLE),
    ("Keys", keys::TABLE),
    ("All keys", scans::TABLE),
    ("Lifetimes", expiry::TABLE),
    ("Migration", migration::TABLE),
    ("Scripts", scripts::TABLE),
    ("Connection", connection::TABLE),
    ("Server", server::TABLE),
    ("Cluster clients", cluster::TABLE),
    ("Additional commands", own::TABLE),
    ("Additional commands for convergent values", hashes::OWN),
];

static INDEX: LazyLock<HashMap<&str, &Spec, foldhash::fast::FixedState>> =
    LazyLock::new(|| all().map(|spec| (spec.name, spec)).collect());

/// Returns all commands.
pub fn all() -> impl Iterator<Item = &'static Spec> {
    FAMILIES.iter().flat_map(|(_, specs)| specs.iter())
}

/// Looks up a command by `name`, which must be in upper case.
pub fn find(name: &str) -> Option<&'static Spec> {
    INDEX.get(name).copied()
}

/// Returns all commands, sorted by name.
pub fn sorted() -> Vec<&'static Spec> {
    let mut sorted: Vec<&Spec> = all().collect();
    sorted.sort_unstable_by_key(|spec| spec.name);
    sorted
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::redis::commands::refused;
    use crate::real::redis::spec::Likeness;
    use std::collections::BTreeSet;
    use std::format;
    use std::path::Path;
    use std::string::String;

    const START: &str = "<!-- The rest of this page is generated from the table of commands. -->\n";

    fn code(names: impl Iterator<Item = &'static str>) -> String {
        names.map(|name| format!("`{name}`")).collect::<Vec<_>>().join(" ")
    }

    /// Returns a table of the commands for which `text_of` returns text. Commands with the same text share a row.
    fn explained(text_of: fn(Likeness) -> Option<&'static str>) -> String {
        let mut rows = String::new();
        let mut told = BTreeSet::new();
        for (spec, text) in all().filter_map(|spec| Some((spec, text_of(spec.likeness)?))) {
            if told.insert(text) {
                let names = all().filter(|other| other.likeness == spec.likeness).map(|other| other.name);
                rows += &format!("| {} | {text} |\n", code(names));
            }
        }
        rows
    }

    /// Returns the generated part of the manual page.
    fn generated() -> String {
        let mut text = String::from("\n## Same as in Redis\n\n");
        for (family, specs) in FAMILIES {
            let same = specs.iter().filter(|spec| spec.likeness == Likeness::Same).map(|spec| spec.name);
            let names = code(same);
            text += &if names.is_empty() { String::new() } else { format!("- **{family}**: {names}\n") };
        }
        text += "\n## Same replies, with a limitation\n\n| Commands | Limitation |\n|---|---|\n";
        text += &explained(|likeness| if let Likeness::Alike(how) = likeness { Some(how) } else { None });
        text += "\n## Different from Redis\n\n[A separate page][redis_differences] lists all command lines whose \
                 replies differ.\n\n| Commands | What differs |\n|---|---|\n";
        text += &explained(|likeness| if let Likeness::Differs(how) = likeness { Some(how) } else { None });
        text += "\n## Refused\n\nThe error begins with `UNSUPPORTED`.\n\n";
        text += "| Commands | Reason | Instead |\n|---|---|---|\n";
        for refusal in refused::TABLE {
            let names = code(refusal.names.iter().copied());
            text += &format!("| {names} | {} | {} |\n", refusal.why, refusal.instead);
        }
        text += "\n## Additional commands\n\n| Command | Purpose |\n|---|---|\n";
        for spec in all() {
            if let Likeness::Own(arguments, purpose) = spec.likeness {
                let usage = spec.usage(arguments).replace('|', "\\|");
                text += &format!("| `{usage}` | {purpose} |\n");
            }
        }
        text
    }

    /// If `KVNODE_WRITE_MANUAL` is set, this test regenerates the manual page instead of checking it.
    #[test]
    fn the_manual_matches_the_command_table() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/manual/redis.md");
        let page = std::fs::read_to_string(&path).expect("the page exists");
        let (written, rest) = page.split_once(START).expect("the page must have a generated part");
        if std::env::var_os("KVNODE_WRITE_MANUAL").is_some() {
            let page = [written, START, &generated()].concat();
            std::fs::write(&path, page).expect("the page must be writable");
        } else {
            let advice = "run this test with KVNODE_WRITE_MANUAL=1";
            assert!(rest == generated(), "src/manual/redis.md differs from the command table: {advice}");
        }
    }

    #[test]
    fn commands_have_unique_names_and_consistent_read_write_flags() {
        let names: BTreeSet<&str> = all().map(|spec| spec.name).collect();
        assert_eq!(names.len(), all().count());
        for spec in all().filter(|spec| spec.keys.0 > 0) {
            let is_write = spec.flags.split(' ').any(|flag| flag == "write");
            assert_ne!(is_write, spec.flags.contains("readonly"), "{}", spec.name);
        }
    }
}
