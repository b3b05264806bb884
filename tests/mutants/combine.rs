//! Combines the planted bugs into one copy of the repository, in which an environment variable selects the active bug.
//! The whole catalogue then needs a single build instead of one per patch.
//!
//!     combine-mutants TREE [NAME...]      writes the combined tree and lists each bug's number, name and functions
//!
//! In the combined tree, each patched function contains its original body plus one variant for each patch that modifies
//! it. A patch that changes anything other than function bodies is assigned the number 0 and must be built separately.
//!
//! Each variant also sets a mark at its first changed line. If `KVSIM_MARKS` is set, the combined program prints the
//! index of each event during which a marked line runs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::{env, fs};

use syn::spanned::Spanned;
use syn::visit::{self, Visit};

mod switch;

/// The statement that processes one simulation event, the file that contains this statement, and a replacement
/// statement that also reports marks.
const STEP: [&str; 3] = [
    "self.happen(event);",
    "src/sim/world.rs",
    "crate::base::mutant::watch(self.events, || self.happen(event));",
];
const MARK: &str = "crate::base::mutant::mark();";

/// The bodies of all functions in a file, and the text around them.
struct Functions {
    bodies: Vec<Body>,
    around: String,
}

struct Body {
    range: Range<usize>,
    /// Whether the function returns `impl Iterator`. Each variant then has its own type, and must be collected.
    is_iterator: bool,
}

struct Finder(Vec<Body>);

impl Finder {
    /// Adds a function body. Skips `const` functions, which cannot check which bug is active.
    fn add(&mut self, signature: &syn::Signature, body: &syn::Block) {
        let output = signature.output.span().source_text().unwrap_or_default();
        let is_iterator = output.starts_with("-> impl Iterator");
        if signature.constness.is_none() && (is_iterator || !output.contains("impl ")) {
            self.0.push(Body { range: body.span().byte_range(), is_iterator });
        }
    }
}

impl<'ast> Visit<'ast> for Finder {
    fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
        self.add(&item.sig, &item.block);
    }

    fn visit_impl_item_fn(&mut self, item: &'ast syn::ImplItemFn) {
        self.add(&item.sig, &item.block);
    }

    fn visit_trait_item_fn(&mut self, item: &'ast syn::TraitItemFn) {
        if let Some(body) = &item.default {
            self.add(&item.sig, body);
        }
        visit::visit_signature(self, &item.sig);
    }
}

fn functions(text: &str) -> Option<Functions> {
    let mut finder = Finder(Vec::new());
    finder.visit_file(&syn::parse_file(text).ok()?);
    let (mut around, mut from) = (String::new(), 0);
    for Body { range: body, .. } in &finder.0 {
        around.push_str(&text[from..body.start]);
        around.push_str("{}");
        from = body.end;
    }
    around.push_str(&text[from..]);
    Some(Functions { bodies: finder.0, around })
}

/// Finds the innermost position at which a mark would be set whenever the code at byte offset `at` runs.
struct Marker {
    at: usize,
    /// The expression that the mark precedes, or an empty range at the beginning of a statement.
    place: Range<usize>,
}

impl<'ast> Visit<'ast> for Marker {
    fn visit_block(&mut self, block: &'ast syn::Block) {
        let range = block.span().byte_range();
        if range.start < self.at && self.at < range.end {
            let statements: Vec<_> =
                block.stmts.iter().map(|statement| statement.span().byte_range()).collect();
            let statement = statements.iter().find(|range| self.at < range.end).or(statements.last());
            let start = statement.map_or(range.start + 1, |range| range.start);
            self.place = start..start;
            visit::visit_block(self, block);
        }
    }

    fn visit_arm(&mut self, arm: &'ast syn::Arm) {
        if arm.span().byte_range().contains(&self.at) {
            let guard = if let syn::Pat::Guard(pat) = &arm.pat { Some(&pat.guard) } else { None };
            let changed = guard.filter(|guard| guard.span().byte_range().contains(&self.at));
            self.place = changed.unwrap_or(&arm.body).span().byte_range();
            visit::visit_arm(self, arm);
        }
    }
}

/// Returns the function body `new` with a mark inserted at the first difference from `old`.
fn marked(old: &str, new: &str) -> String {
    let same = old.bytes().zip(new.bytes()).take_while(|(was, is)| was == is).count();
    let at = same + new.bytes().skip(same).take_while(u8::is_ascii_whitespace).count();
    let mut marker = Marker { at, place: 1..1 };
    marker.visit_block(&syn::parse_str(new).expect("a function body is a block"));
    let Range { start, end } = marker.place;
    let mark = if start == end { MARK.into() } else { format!("{{ {MARK} {} }}", &new[start..end]) };
    [&new[..start], &mark, &new[end..]].concat()
}

/// Returns the file, old text and new text of each hunk in a patch.
fn hunks(patch: &str) -> Vec<(String, String, String)> {
    let (mut hunks, mut file): (Vec<(String, String, String)>, _) = (Vec::new(), String::new());
    for line in patch.lines().skip_while(|line| !line.starts_with("--- a/")) {
        if let Some(name) = line.strip_prefix("--- a/") {
            file = name.into();
        } else if line.starts_with("@@") {
            hunks.push((file.clone(), String::new(), String::new()));
        } else if !line.starts_with("+++")
            && let Some((_, old, new)) = hunks.last_mut()
        {
            let (mark, text) = line.split_at(line.len().min(1));
            if mark != "+" {
                old.push_str(text);
                old.push('\n');
            }
            if mark != "-" {
                new.push_str(text);
                new.push('\n');
            }
        }
    }
    hunks
}

/// For each function that a patch changes, returns the function's file, its index within that file, and its new body.
/// Returns `None` if the patch changes anything outside function bodies.
fn changes(root: &Path, patch: &str) -> Option<Vec<(String, usize, String)>> {
    let mut texts: BTreeMap<String, String> = BTreeMap::new();
    for (file, old, new) in hunks(patch) {
        let text = texts
            .entry(file.clone())
            .or_insert_with(|| fs::read_to_string(root.join(&file)).unwrap_or_default());
        assert!(text.contains(&old), "the patch does not apply to {file}");
        *text = text.replacen(&old, &new, 1);
    }
    let mut changes = Vec::new();
    for (file, new) in texts {
        let old = fs::read_to_string(root.join(&file)).ok()?;
        let (before, after) = (functions(&old)?, functions(&new)?);
        if before.around != after.around {
            return None;
        }
        for (at, (was, is)) in before.bodies.into_iter().zip(after.bodies).enumerate() {
            let (was, is) = (&old[was.range], &new[is.range]);
            if was != is {
                changes.push((file.clone(), at, marked(was, is)));
            }
        }
    }
    Some(changes)
}

fn main() {
    let mut arguments = env::args().skip(1);
    let tree = arguments.next().expect("usage: combine-mutants TREE [NAME...]");
    let (root, names): (&Path, Vec<String>) = (Path::new(env!("CARGO_MANIFEST_DIR")), arguments.collect());
    // The changed bodies of each function, by file.
    let mut bodies: BTreeMap<String, BTreeMap<usize, Vec<(usize, String)>>> = BTreeMap::new();
    for (at, name) in names.iter().enumerate() {
        let patch = fs::read_to_string(root.join(format!("tests/mutants/{name}.patch")));
        let changes = changes(root, &patch.expect("the named patch exists"));
        let patched: Vec<_> = changes.iter().flatten().map(|(file, at, _)| format!("{file}:{at}")).collect();
        println!("{}\t{name}\t{}", if changes.is_some() { at + 1 } else { 0 }, patched.join(","));
        for (file, function, body) in changes.into_iter().flatten() {
            bodies.entry(file).or_default().entry(function).or_default().push((at + 1, body));
        }
    }
    switch::copy(root, Path::new(&tree), &switch::files(root), |file| {
        if file == STEP[1] {
            let text = fs::read_to_string(root.join(file)).expect("a readable file");
            assert!(text.contains(STEP[0]), "{file} no longer contains `{}`: update STEP", STEP[0]);
            return Some(text.replace(STEP[0], STEP[2]));
        }
        let changed = bodies.get(file)?;
        let mut text = fs::read_to_string(root.join(file)).expect("a readable file");
        let functions = functions(&text).expect("the tree compiles");
        for (&at, mutants) in changed.iter().rev() {
            let Body { range, is_iterator } = &functions.bodies[at];
            let (collect, iterate) =
                if *is_iterator { (".collect::<std::vec::Vec<_>>()", ".into_iter()") } else { ("", "") };
            let chain: String = mutants
                .iter()
                .map(|(number, body)| {
                    format!("if crate::base::mutant::on({number}) {{ ({body}){collect} }} else ")
                })
                .collect();
            let body = format!("{{ ({chain}{{ ({}){collect} }}){iterate} }}", &text[range.clone()]);
            text.replace_range(range.clone(), &body);
        }
        Some(text)
    });
}
