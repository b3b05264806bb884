//! Layer 4: reads TOML files (scenarios and node configurations) and reports the position of each error.

mod item;
mod sorted;

use core::ops::Range;
use std::format;
use std::string::{String, ToString};

use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use serde::de::DeserializeOwned;

use self::item::{Item, Mismatch};

/// An error in a TOML file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub message: String,
    /// The byte range of the error in the file; `None` for a missing setting.
    pub span: Option<Range<usize>>,
    /// A description of the allowed values.
    pub allowed: Option<String>,
}

impl Problem {
    /// Creates an error at `span`. `allowed` describes the values that are valid there.
    pub fn at(span: Range<usize>, message: impl Into<String>, allowed: impl Into<String>) -> Problem {
        Problem { message: message.into(), span: Some(span), allowed: Some(allowed.into()) }
    }

    /// If the error lies in the overlay of `text` ([`read_overlaid`]), returns it with its position in that overlay.
    pub fn in_overlay(&self, text: &str) -> Option<Problem> {
        let (span, start) = (self.span.as_ref()?, overlay_start(text));
        Some(Problem { span: Some(span.start.checked_sub(start)?..span.end - start), ..self.clone() })
    }

    /// Formats the error like a compiler diagnostic, with the file name, the position, a caret and the allowed values.
    /// The result has no trailing newline. `text` is the file's contents.
    pub fn render(&self, path: &str, text: &str) -> String {
        let (message, text) = match self.bare_password(text) {
            Some((before, rest)) => ("invalid type", before.to_string() + &starred(rest)),
            None => (&*self.message, text.to_string()),
        };
        let text = &*masked(&text);
        let title = Level::ERROR.primary_title(message);
        let allowed = self.allowed.as_ref().map(|allowed| format!("allowed: {allowed}"));
        let report: Group = match &self.span {
            Some(span) => {
                let mark = AnnotationKind::Primary.span(span.clone()).label(allowed);
                title.element(Snippet::source(text).path(path).annotation(mark))
            }
            None => {
                let allowed = allowed.map_or_default(|allowed| format!("; {allowed}"));
                title.element(Level::NOTE.message(format!("in {path}{allowed}")))
            }
        };
        Renderer::plain().render(&[report])
    }

    /// Splits `text` at the error if another value stands in place of a table of users. It probably holds a password.
    fn bare_password<'a>(&self, text: &'a str) -> Option<(&'a str, &'a str)> {
        let (before, rest) = text.split_at_checked(self.span.as_ref()?.start)?;
        let is_mistyped = self.message.starts_with("invalid type");
        (is_mistyped && self.allowed.as_deref() == Some("a table") && before.contains("users"))
            .then_some((before, rest))
    }
}

/// Hides the passwords and secrets in `text`, because diagnostics end up in logs. Keeps the length.
fn masked(text: &str) -> String {
    let toggles = |part: &str| (part.matches("\"\"\"").count() + part.matches("'''").count()) % 2 == 1;
    let (mut awaits_value, mut is_in_string, mut is_in_list) = (false, false, false);
    let mask = |line: &str| {
        let (shown, hidden) = if awaits_value || is_in_string { ("", line) } else { split_at_secret(line) };
        is_in_string ^= toggles(hidden);
        is_in_list = (is_in_list || hidden.trim_start().starts_with('[')) && !hidden.contains(']');
        awaits_value = is_in_list
            || hidden.trim().is_empty() && (awaits_value || !hidden.is_empty() && shown.contains('='));
        shown.to_string() + &starred(hidden)
    };
    text.split_inclusive('\n').map(mask).collect()
}

/// Splits a line before whatever follows the name of a password or a secret.
fn split_at_secret(line: &str) -> (&str, &str) {
    let lower = line.to_ascii_lowercase();
    // A misspelled name is a likely reason for the diagnostic.
    let is_in_name = |&at: &usize| {
        let rest =
            lower[at..].trim_start_matches(|it: char| it.is_ascii_alphanumeric() || "_-'\" ".contains(it));
        rest.starts_with('=') || !lower[..at].contains('=') && rest.contains('=')
    };
    let parts = ["pas", "pwd", "secr", "private"].into_iter().flat_map(|part| lower.match_indices(part));
    let misspelled = parts.map(|(at, _)| at).filter(is_in_name);
    let names = ["password", "secret", "requirepass"].iter().filter_map(|name| lower.find(name));
    let name = names.chain(misspelled).min();
    // The line may be in the syntax of another program.
    let value = name.and_then(|name| {
        let end = name + line[name..].find(['=', ':', ' ', '\t'])?;
        Some(line.len() - line[end..].trim_start_matches(['=', ':', ' ', '\t']).len())
    });
    line.split_at(value.unwrap_or(line.len()))
}

/// Replaces each byte of `text` with an asterisk, except for white space.
fn starred(text: &str) -> String {
    text.bytes().map(|byte| if byte.is_ascii_whitespace() { char::from(byte) } else { '*' }).collect()
}

/// Parses `text`, the contents of a TOML file.
pub fn read<T: DeserializeOwned>(text: &str) -> Result<T, Problem> {
    Item::parse(text, 0).and_then(T::deserialize).map_err(problem)
}

/// Parses `text`, with the values in a second TOML document, `over`, taking precedence. The positions in `over` follow
/// those in `text`; [`Problem::in_overlay`] tells them apart.
pub fn read_overlaid<T: DeserializeOwned>(text: &str, over: &str) -> Result<T, Problem> {
    let mut root = Item::parse(text, 0).map_err(problem)?;
    root.overlay(Item::parse(over, overlay_start(text)).map_err(problem)?);
    T::deserialize(root).map_err(problem)
}

/// Returns the first position of an overlay. An error can be at the very end of `text`, so that position is skipped.
fn overlay_start(text: &str) -> usize {
    text.len() + 1
}

fn problem(Mismatch(error): Mismatch) -> Problem {
    let (message, allowed) = split_expected(&error.0);
    Problem { message, span: error.1, allowed }
}

/// Splits a parser error message into the error itself and a description of the expected input.
fn split_expected(message: &str) -> (String, Option<String>) {
    let Some((wrong, expected)) = message.split_once(", expected ") else { return (message.into(), None) };
    let expected = match expected {
        "u8" => "a whole number up to 255",
        "u16" => "a whole number up to 65535",
        "u32" => "a whole number up to 4294967295",
        "u64" | "usize" => "a whole number",
        "i32" => "a whole number from -2147483648 to 2147483647",
        "a sequence" => {
            "a list in square brackets; a list of lists or tables needs two, as in [[\"n1\"]] or [[fault]]"
        }
        "a string" => "a quoted string",
        "a boolean" => "true or false",
        other if other == "a map" || other.starts_with("struct ") => "a table",
        other => other.strip_prefix("one of ").unwrap_or(other),
    };
    (wrong.into(), Some(expected.to_string()))
}

/// Builds a table. `collect` would compile another copy of the standard sort for each type of iterator.
pub fn table_of(entries: impl IntoIterator<Item = (String, toml::Value)>) -> toml::Table {
    let mut table = toml::Table::new();
    table.extend(entries);
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diagnostic_does_not_reveal_a_password() {
        let shown = Problem::at(0..5, "wrong", "other").render("f", "users.x = { password = \"hünter\" }\n");
        assert!(shown.contains("users.x = { password = *") && !shown.contains("nter"), "{shown}");
    }

    #[test]
    fn a_parser_error_describes_the_allowed_values() {
        let (wrong, allowed) = split_expected("unknown field `nodse`, expected one of `n`, `nodes`");
        assert_eq!((wrong.as_str(), allowed.as_deref()), ("unknown field `nodse`", Some("`n`, `nodes`")));
        let (_, allowed) = split_expected("invalid type: string \"x\", expected u16");
        assert_eq!(allowed.as_deref(), Some("a whole number up to 65535"));
        assert_eq!(split_expected("missing field `nodes`").1, None);
    }

    #[test]
    fn the_reader_matches_the_toml_crate_on_every_kind_of_value() {
        let text = "a = 'x'\n\"b\\u0021\" = \"\\t\"\nc = [-1_000, +7, 0xff, 0b11, 1.5e3, -inf, true]\n[[d.e]]\nf = {}";
        assert_eq!(read::<toml::Table>(text), Ok(text.parse().expect("valid TOML")));
    }

    #[test]
    fn values_and_errors_carry_their_source_positions() {
        #[derive(Debug, serde::Deserialize)]
        struct Outer {
            inner: Inner,
        }
        #[derive(Debug, serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Inner {
            seed: toml::Spanned<u64>,
        }
        let seed = read::<Outer>("inner.seed = 18446744073709551615").expect("the largest seed").inner.seed;
        assert_eq!((seed.span(), seed.into_inner()), (13..33, u64::MAX));
        for (text, wrong) in [
            ("inner.seed = 18446744073709551616", "18446744073709551616"),
            ("inner.seed = -1", "-1"),
            ("inner.seed = 2026-01-01", "2026-01-01"),
            ("inner.sede = 1", "sede"),
            ("inner = {}", "{}"),
            ("inner = [1]", "[1]"),
        ] {
            let span = read::<Outer>(text).expect_err(text).span.expect("a position");
            assert_eq!(&text[span], wrong);
        }
    }

    #[test]
    fn a_report_shows_the_position_and_the_allowed_values() {
        let text = "a = 1\ncapacity = 'big'\n";
        let report = Problem::at(17..22, "'big' is not a number", "1 to 9").render("node.toml", text);
        assert!(report.contains("node.toml:2:12"), "{report}");
        assert!(report.contains("^^^^^ allowed: 1 to 9"), "{report}");
    }

    #[test]
    fn a_password_is_masked_in_any_syntax() {
        for start in ["password = ", "password: ", "PASSWORD=", "requirepass ", "pasword = ", "pwd="] {
            assert_eq!(masked(&format!("{start}ab=c")), format!("{start}****"));
        }
        for text in
            ["users.x = { passwd = 'hunter' }", "password = [\n'x',\n'hunter'\n]", "private_key = 'hunter'"]
        {
            assert!(!masked(text).contains("hunter"), "{text}");
        }
        assert_eq!(masked("zone = 'el-paso'"), "zone = 'el-paso'");
    }
}
