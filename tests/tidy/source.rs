//! Helpers for reading source files and blanking out their comments and literals.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

pub(crate) struct Source {
    pub(crate) path: PathBuf,
    /// The top-level directory in `src` that contains the file. For a file directly in `src`, this is the file name
    /// without its extension.
    pub(crate) room: String,
    pub(crate) text: String,
    /// The text with comments and literals blanked out, preserving line numbers.
    pub(crate) code: String,
}

/// Returns all files in `src`. The tests share one copy.
pub(crate) fn sources() -> &'static [Source] {
    static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_sources);
    &SOURCES
}

fn read_sources() -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut paths = Vec::new();
    collect(&root.join("src"), &mut paths);
    paths.sort();
    let sources: Vec<Source> = paths
        .into_iter()
        .map(|path| {
            let text = fs::read_to_string(&path).expect("a source file is readable");
            let relative = path.strip_prefix(root).expect("below the root").to_path_buf();
            let first = relative.components().nth(1).expect("below src").as_os_str().to_string_lossy();
            let room = first.trim_end_matches(".rs").to_string();
            Source { code: blank(&text), room, text, path: relative }
        })
        .collect();
    assert!(sources.len() > 40, "the sources were not found");
    sources
}

pub(crate) fn collect(folder: &Path, paths: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a source directory is readable") {
        let path = entry.expect("an entry is readable").path();
        if path.is_dir() {
            collect(&path, paths);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            paths.push(path);
        }
    }
}

/// Replaces comments, strings and character literals with spaces, preserving line breaks.
pub(crate) fn blank(text: &str) -> String {
    let chars: Vec<char> = text.chars().collect();
    let mut out = String::with_capacity(text.len());
    let mut at = 0;
    let keep = |c: char| if c == '\n' { '\n' } else { ' ' };
    while at < chars.len() {
        let rest = &chars[at..];
        let length = match rest {
            ['/', '/', ..] => rest.iter().position(|&c| c == '\n').unwrap_or(rest.len()),
            ['/', '*', ..] => block_comment(rest),
            ['r', '"' | '#', ..] if !previous_is_word(&chars, at) => raw_string(rest),
            ['"', ..] => string(rest),
            ['\'', '\\', ..] => rest.iter().skip(3).position(|&c| c == '\'').map_or(1, |n| n + 4),
            ['\'', _, '\'', ..] => 3,
            _ => 0,
        };
        if length == 0 {
            out.push(chars[at]);
            at += 1;
        } else {
            out.extend(rest[..length].iter().map(|&c| keep(c)));
            at += length;
        }
    }
    out
}

fn previous_is_word(chars: &[char], at: usize) -> bool {
    at > 0 && (chars[at - 1].is_alphanumeric() || chars[at - 1] == '_')
}

fn block_comment(rest: &[char]) -> usize {
    let end = rest.windows(2).skip(2).position(|pair| pair == ['*', '/']);
    end.map_or(rest.len(), |n| n + 4)
}

fn string(rest: &[char]) -> usize {
    let mut at = 1;
    while at < rest.len() {
        match rest[at] {
            '\\' => at += 2,
            '"' => return at + 1,
            _ => at += 1,
        }
    }
    rest.len()
}

fn raw_string(rest: &[char]) -> usize {
    let hashes = rest[1..].iter().take_while(|&&c| c == '#').count();
    if rest.get(1 + hashes) != Some(&'"') {
        return 0;
    }
    let mut end = vec!['"'];
    end.extend(std::iter::repeat_n('#', hashes));
    let found = rest[2 + hashes..].windows(end.len()).position(|window| window == end);
    found.map_or(rest.len(), |n| n + 2 + hashes + end.len())
}

pub(crate) fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// All code rules rely on the `blank` function.
#[test]
fn blanking_removes_comments_and_literals_and_nothing_else() {
    let text =
        "let a = \"f64 \\\" //\"; // f32\n/* unwrap\n */ let b = r#\"dbg \" \"#; 'x'; fn f<'a>(x: &'a u8) {}";
    let code = blank(text);
    assert_eq!(code.lines().count(), text.lines().count());
    assert!(["f64", "f32", "unwrap", "dbg"].iter().all(|word| !code.contains(word)), "{code}");
    assert!(
        code.contains("let a =") && code.contains("let b =") && code.contains("fn f<'a>(x: &'a u8)"),
        "{code}"
    );
}
