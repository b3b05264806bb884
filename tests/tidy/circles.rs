//! Finds circular imports among the files in `src`.
//!
//! File A depends on file B if any path in A, whether in a `use` declaration or elsewhere, refers to an item in B. A
//! path through a re-export counts as a dependency on the file that defines the item. Unit tests, `mod` declarations
//! and imports of whole modules do not count.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::source::{Source, blank, sources};

#[test]
fn imports_between_files_are_never_circular() {
    let sources = sources();
    let path = |source: &Source| source.path.to_string_lossy().replace('\\', "/");
    let files: Vec<_> = sources.iter().map(|source| (path(source), source.code.clone())).collect();
    let imports = Tree::new(&files).imports();
    assert!(imports.values().map(BTreeMap::len).sum::<usize>() > 20, "too few imports were recognised");
    crate::finish(circles(&imports));
}

/// A word, `::` or a single punctuation character, with its line number.
type Token<'a> = (usize, &'a str);

fn tokens(code: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    for (index, line) in code.lines().enumerate() {
        let mut rest = line.trim_start();
        while let Some(first) = rest.chars().next() {
            let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
            let length = match word {
                0 if rest.starts_with("::") => 2,
                0 => first.len_utf8(),
                word => word,
            };
            tokens.push((index + 1, &rest[..length]));
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

/// Returns the number of tokens in the first item of `tokens`, including its terminating `;` or closing brace.
fn item_length(tokens: &[Token]) -> usize {
    let mut depth = 0;
    for (index, (_, token)) in tokens.iter().enumerate() {
        match *token {
            "{" | "(" | "[" => depth += 1,
            "}" | ")" | "]" => depth -= 1,
            _ => {}
        }
        let ends = *token == ";" || (*token == "}" && tokens.get(index + 1).is_none_or(|next| next.1 != ";"));
        if depth == 0 && ends {
            return index + 1;
        }
    }
    tokens.len()
}

fn is_word(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphanumeric() || c == '_')
}

type Words<'a> = Vec<&'a str>;

/// Returns the paths in a `use` declaration, each with its line number and the name it binds. For a glob, that name is
/// `*`.
fn leaves<'a>(tree: &[Token<'a>]) -> Vec<(usize, Words<'a>, &'a str)> {
    let mut leaves = Vec::new();
    let (mut path, mut name) = (Words::new(), None);
    let mut stems = vec![0];
    for &(line, token) in tree {
        match token {
            "{" => stems.push(path.len()),
            "," | "}" | ";" => {
                let stem = stems.last().copied().unwrap_or(0);
                if path.len() > stem {
                    let whole = if path.last() == Some(&"self") { &path[..path.len() - 1] } else { &path };
                    leaves.push((line, whole.to_vec(), name.unwrap_or(whole[whole.len() - 1])));
                }
                if token == "}" {
                    stems.pop();
                }
                path.truncate(if token == "}" { stems.last().copied().unwrap_or(0) } else { stem });
                name = None;
            }
            "as" => name = Some("_"),
            "::" => {}
            word if name.is_some() => name = Some(word),
            word => path.push(word),
        }
    }
    leaves
}

/// The module, item or `use` declaration that a name refers to.
#[derive(Clone)]
enum Named<'a> {
    Module(Words<'a>),
    /// An item, identified by the path of the file that defines it.
    Item(&'a str),
    /// The path imported by a `use` declaration in the module.
    Alias(Words<'a>),
}

#[derive(Default)]
struct Module<'a> {
    file: &'a str,
    names: Vec<(&'a str, Named<'a>)>,
    globs: Vec<Words<'a>>,
    /// All paths in the module's code, with their line numbers.
    mentions: Vec<(usize, Words<'a>)>,
}

/// All modules, keyed by their path from the crate root, plus the set of test-only modules.
#[derive(Default)]
struct Tree<'a> {
    modules: BTreeMap<Words<'a>, Module<'a>>,
    tests: Vec<Words<'a>>,
}

const ITEMS: &[&str] = &["struct", "enum", "union", "trait", "type", "fn", "const", "static", "macro_rules"];
const TEST: &[&str] = &["#", "[", "cfg", "(", "test", ")", "]"];

impl<'a> Tree<'a> {
    fn new(files: &'a [(String, String)]) -> Tree<'a> {
        let mut tree = Tree::default();
        for (file, code) in files {
            let path = file.trim_start_matches("src/").trim_end_matches(".rs");
            let module = path.split('/').filter(|name| !["mod", "lib"].contains(name)).collect();
            tree.read(file, module, &tokens(code));
        }
        tree
    }

    fn read(&mut self, file: &'a str, path: Words<'a>, tokens: &[Token<'a>]) {
        let mut module = Module { file, ..Module::default() };
        let (mut at, mut depth) = (0, 0);
        while let Some(&(line, token)) = tokens.get(at) {
            let rest = &tokens[at..];
            let next = |n: usize| rest.get(n).map_or("", |token| token.1);
            let inner = |name| [&path[..], &[name]].concat();
            at += match token {
                "#" if (0..TEST.len()).map(next).eq(TEST.iter().copied()) => {
                    let item = &rest[TEST.len()..];
                    let name = item.iter().skip_while(|token| token.1 != "mod").nth(1);
                    self.tests.extend(name.map(|name| inner(name.1)));
                    TEST.len() + item_length(item)
                }
                "mod" => {
                    let length = item_length(rest);
                    module.names.push((next(1), Named::Module(inner(next(1)))));
                    if next(2) == "{" {
                        self.read(file, inner(next(1)), &rest[3..length - 1]);
                    }
                    length
                }
                "use" if next(1) != "<" => {
                    let length = item_length(rest);
                    for (line, path, name) in leaves(&rest[1..length]) {
                        match name {
                            "*" => module.globs.push(path.clone()),
                            _ => module.names.push((name, Named::Alias(path.clone()))),
                        }
                        module.mentions.push((line, path));
                    }
                    length
                }
                _ if ITEMS.contains(&token) && depth == 0 => {
                    let name = if next(1) == "!" { next(2) } else { next(1) };
                    module.names.push((name, Named::Item(file)));
                    1
                }
                _ if is_word(token) => {
                    let more = rest[1..].as_chunks::<2>().0.iter().map(|pair| (pair[0].1, pair[1].1));
                    let more = more.take_while(|(colons, word)| *colons == "::" && is_word(word));
                    let words: Words = std::iter::once(token).chain(more.map(|pair| pair.1)).collect();
                    let length = 2 * words.len() - 1;
                    // A word after a dot is a field or a method. A word after `::` belongs to a path that starts with a
                    // generic type. Neither starts a path of its own.
                    if at == 0 || ![".", "::"].contains(&tokens[at - 1].1) {
                        module.mentions.push((line, words));
                    }
                    length
                }
                _ => {
                    depth += i32::from(token == "{") - i32::from(token == "}");
                    1
                }
            };
        }
        self.modules.insert(path, module);
    }

    /// Returns the module or item that `path` refers to in module `from`, or `None` for other crates and local names.
    /// `steps` limits how many aliases are followed, since aliases can refer to each other.
    fn resolve(&self, from: &[&'a str], path: &[&'a str], steps: usize) -> Option<Named<'a>> {
        let mut at = from.to_vec();
        for (index, word) in path.iter().enumerate() {
            match *word {
                "crate" => at.clear(),
                "self" | "*" => {}
                "super" => drop(at.pop()),
                name => match self.look_up(&at, name, index + 1 == path.len(), steps) {
                    Some(Named::Module(inner)) => at = inner,
                    // The item was generated by a macro, so it is attributed to the module's file.
                    None if index > 0 => return Some(Named::Item(self.modules.get(&at)?.file)),
                    found => return found,
                },
            }
        }
        Some(Named::Module(at))
    }

    /// Returns what `name` refers to in a module. If a module and a function share a name, that name means the function
    /// when it is the last segment of a path, and the module otherwise.
    fn look_up(&self, module: &[&'a str], name: &str, last: bool, steps: usize) -> Option<Named<'a>> {
        let steps = steps.checked_sub(1)?;
        let found = self.modules.get(module)?;
        let own = found.names.iter().filter(|(own, _)| *own == name).filter_map(|(_, named)| match named {
            Named::Alias(path) => self.resolve(module, path, steps),
            named => Some(named.clone()),
        });
        let own = own.min_by_key(|named| matches!(named, Named::Module(_)) == last);
        own.or_else(|| {
            found.globs.iter().find_map(|glob| match self.resolve(module, glob, steps) {
                Some(Named::Module(inner)) => self.look_up(&inner, name, last, steps),
                _ => None,
            })
        })
    }

    fn imports(&self) -> Imports<'a> {
        let mut imports = Imports::new();
        let is_test = |path: &Words| self.tests.iter().any(|test| path.starts_with(test));
        for (path, module) in self.modules.iter().filter(|(path, _)| !is_test(path)) {
            for (line, mention) in &module.mentions {
                if let Some(Named::Item(file)) = self.resolve(path, mention, ALIASES_MAX)
                    && file != module.file
                {
                    let file = imports.entry(module.file).or_default().entry(file);
                    file.or_insert_with(|| (*line, mention.join("::")));
                }
            }
        }
        imports
    }
}

/// The files that each file depends on, with the line and path of the first reference.
type Imports<'a> = BTreeMap<&'a str, BTreeMap<&'a str, (usize, String)>>;

/// The maximum number of re-exports and renames to follow per path.
const ALIASES_MAX: usize = 8;

/// Returns the shortest cycle through `start` that avoids the files in `done`.
fn circle<'a>(imports: &Imports<'a>, start: &'a str, done: &BTreeSet<&str>) -> Option<Vec<&'a str>> {
    let mut ways = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(way) = ways.pop_front() {
        for &next in imports.get(way[way.len() - 1]).into_iter().flat_map(BTreeMap::keys) {
            if next == start {
                return Some(way);
            }
            if !done.contains(next) && seen.insert(next) {
                ways.push_back([&way[..], &[next]].concat());
            }
        }
    }
    None
}

/// Reports the shortest cycle, then the shortest cycle among the remaining files, and so on.
fn circles(imports: &Imports) -> Vec<String> {
    let mut done = BTreeSet::new();
    let mut findings = Vec::new();
    let shortest = |done: &BTreeSet<&str>| {
        let open = imports.keys().filter(|file| !done.contains(*file));
        open.filter_map(|file| circle(imports, file, done)).min_by_key(Vec::len)
    };
    while let Some(files) = shortest(&done) {
        let mut finding = format!("a cycle of {} files:", files.len());
        for (file, next) in files.iter().zip(files.iter().cycle().skip(1)) {
            let (line, path) = &imports[file][next];
            finding += &format!("\n    {file}:{line} needs {path} ({next})");
        }
        findings.push(finding);
        done.extend(files);
    }
    findings
}

/// Asserts that a synthetic source tree contains exactly the `expected` cycles.
#[track_caller]
fn expect(files: &[(&str, &str)], expected: &[&str]) {
    let files: Vec<_> = files.iter().map(|(file, code)| (format!("src/{file}"), blank(code))).collect();
    assert_eq!(circles(&Tree::new(&files).imports()), expected);
}

const ROOT: (&str, &str) = ("lib.rs", "pub mod a; pub mod b; pub mod c;");

#[test]
fn a_cycle_is_reported_file_by_file() {
    let a = ("a.rs", "use crate::b::{self, Other as B};\npub struct A(B);");
    let b = ("b.rs", "//! See [`crate::a::A`].\npub struct Other(u8);\nfn f(c: &super::c::C) {}");
    let tests = "#[cfg(test)]\nmod tests { use crate::a::A; }";
    expect(&[ROOT, a, b, ("c.rs", &format!("pub struct C;\n{tests}"))], &[]);
    for (import, name) in [("use crate::a::A;", "crate::a::A"), ("use crate::a::*; fn g(a: A) {}", "A")] {
        let found = format!(
            "a cycle of 3 files:\n    src/a.rs:1 needs crate::b::Other (src/b.rs)\
             \n    src/b.rs:3 needs super::c::C (src/c.rs)\n    src/c.rs:2 needs {name} (src/a.rs)"
        );
        expect(&[ROOT, a, b, ("c.rs", &format!("pub struct C;\n{import}"))], &[&found]);
    }
}

#[test]
fn a_re_export_resolves_to_the_file_that_defines_the_item() {
    let facade = ("a/mod.rs", "mod inner;\nmod user;\npub use inner::Item;");
    let user = ("a/user.rs", "use super::Item;");
    expect(&[ROOT, facade, ("a/inner.rs", "pub struct Item;"), user], &[]);
    let found = "a cycle of 2 files:\n    src/a/inner.rs:1 needs crate::b::B (src/b.rs)\
                 \n    src/b.rs:2 needs a::Item (src/a/inner.rs)";
    let inner = ("a/inner.rs", "use crate::b::B; pub struct Item;");
    expect(
        &[ROOT, facade, inner, user, ("b.rs", "pub struct B;\nuse crate::a; fn f() { a::Item; }")],
        &[found],
    );
}
