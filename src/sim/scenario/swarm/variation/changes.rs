//! Lists the differences between a scenario and its variation.

use std::format;
use std::string::String;
use std::vec::Vec;

use toml::{Table, Value};

use crate::base::sorted::SortedSet;

/// The number of removed lines, and of added lines, that the comment shows.
const LINES_MAX: usize = 8;

/// Returns a TOML comment with the settings, faults and operations that only one of the two files has.
pub fn comment(original: &Table, variation: &Table) -> String {
    let [before, after] = [original, variation].map(lines);
    let mut comment = String::from("# This variation differs from the original as follows:\n");
    for (sign, lines, others) in [('-', &before, &after), ('+', &after, &before)] {
        let lines: Vec<&String> = lines.difference(others).collect();
        comment.extend(
            lines.iter().take(LINES_MAX).map(|line| format!("#   {sign} {}\n", line.replace('\n', "\\n"))),
        );
        if lines.len() > LINES_MAX {
            comment += &format!("#   {sign} and {} more\n", lines.len() - LINES_MAX);
        }
    }
    comment
}

fn lines(file: &Table) -> SortedSet<String> {
    let mut lines = SortedSet::new();
    for (name, value) in file {
        match value {
            Value::Table(table) => lines.extend(table.iter().map(|(key, it)| format!("{name}.{key} = {it}"))),
            Value::Array(entries) => {
                for entry in entries {
                    match entry.get("operations").and_then(Value::as_array) {
                        Some(listed) => lines.extend(listed.iter().map(|it| format!("operation = {it}"))),
                        None => lines.extend([format!("{name} = {entry}")]),
                    }
                }
            }
            _ => {}
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_differences_are_listed() {
        let file = |at: &str| {
            let faults = format!("[{{ stop = {{ at = '1s' }} }}, {{ wipe = {{ at = '{at}' }} }}]");
            format!("cluster.nodes = 3\nfault = {faults}").parse().expect("valid TOML")
        };
        let comment = comment(&file("2s"), &file("3s"));
        let changes: Vec<&str> = comment.lines().skip(1).collect();
        assert_eq!(
            changes,
            [r#"#   - fault = { wipe = { at = "2s" } }"#, r#"#   + fault = { wipe = { at = "3s" } }"#]
        );
    }
}
