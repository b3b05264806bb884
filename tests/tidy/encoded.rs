//! Detects any change to an encoded type. Tests against recorded frames and files would miss a new enum variant, even
//! though the previous version could not decode it.

use crate::source::sources;

const ADVICE: &str = "A type that is part of a frame or a file has changed. Follow the rules for developers in \
                      src/manual/upgrades.md, unless the encoding is unchanged. Then accept this snapshot.";

/// Returns the definitions of the types that derive `Encode`, one per line. Includes the type defined by `knobs!`.
fn definitions(code: &str) -> Vec<String> {
    let (mut lines, mut found) = (code.lines(), Vec::new());
    while lines.any(|line| line.starts_with("#[derive(") && line.contains("Encode") || line == "knobs! {") {
        let mut words = Vec::new();
        for line in lines.by_ref().filter(|line| !line.trim_start().starts_with('#')) {
            // A knob's default value is not part of the format.
            let line = line.split(" = ").next().filter(|_| line.starts_with(' ')).unwrap_or(line);
            let line = line.replace("pub(in crate::node) ", "");
            words.extend(line.split_whitespace().filter(|word| !word.starts_with("pub")).map(String::from));
            if !line.starts_with(' ') && line.trim_end().ends_with(['}', ';']) {
                break;
            }
        }
        found.push(words.join(" ").replace(", }", " }"));
    }
    found
}

#[test]
fn encoded_types_do_not_change_accidentally() {
    let mut types: Vec<String> = sources().iter().flat_map(|source| definitions(&source.code)).collect();
    types.sort();
    insta::with_settings!({ description => ADVICE, omit_expression => true }, {
        insta::assert_snapshot!("types", types.join("\n"));
    });
}
