//! Samples small mutations of the core and writes all of them into one copy of the repository. An environment variable
//! selects the active mutation, so fifty mutations need only one build.
//!
//! The bugs in this directory were planted by people who knew the code. A random sample shows how well the tests catch
//! other bugs. `tests/mutants/sampled` runs this program and then runs the tests against each mutation.
//!
//! Every rule replaces an expression with another of the same type, so the result compiles:
//!
//! | rule | change |
//! |---|---|
//! | comparison | `<` becomes `<=`, `==` becomes `!=`, and so on |
//! | logic | `&&` becomes `\|\|`, and vice versa |
//! | condition | an `if` condition that is a call, field or variable is negated |
//! | number | an integer is decremented, except that 0 becomes 1 |
//! | extreme | `min` becomes `max`, and vice versa |
//! | omission | a call or an assignment is omitted |

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::{env, fs};

use kvsim::base::rng::Stream;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{BinOp, Expr, Lit, Stmt};

mod switch;

/// The directories that make up the core.
const CORE: [&str; 8] = ["base", "causal", "ring", "storage", "quorum", "member", "repair", "node"];
/// A source location that a rule can mutate.
struct Site {
    rule: &'static str,
    /// The byte range to replace.
    range: Range<usize>,
    before: String,
    /// The replacement text (empty for an omission).
    after: String,
}

struct Finder<'a> {
    text: &'a str,
    sites: Vec<Site>,
}

impl Finder<'_> {
    fn source(&self, part: &impl Spanned) -> String {
        self.text[part.span().byte_range()].into()
    }

    fn add(&mut self, rule: &'static str, part: &impl Spanned, after: String) {
        let range = part.span().byte_range();
        self.sites.push(Site { rule, before: self.text[range.clone()].into(), range, after });
    }

    /// Negates a condition that is a single call, field or variable. Comparisons have a rule of their own.
    fn condition(&mut self, condition: &Expr) {
        if matches!(condition, Expr::MethodCall(_) | Expr::Call(_) | Expr::Field(_) | Expr::Path(_)) {
            let after = format!("!({})", self.source(condition));
            self.add("condition", condition, after);
        }
    }
}

fn is_test(attributes: &[syn::Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let tokens = match &attribute.meta {
            syn::Meta::List(list) => list.tokens.to_string(),
            _ => String::new(),
        };
        attribute.path().is_ident("test") || attribute.path().is_ident("cfg") && tokens.contains("test")
    })
}

fn has_let(expression: &Expr) -> bool {
    match expression {
        Expr::Let(_) => true,
        Expr::Binary(binary) => has_let(&binary.left) || has_let(&binary.right),
        _ => false,
    }
}

/// Skips constants, patterns and types. These are fixed at compile time, so they cannot depend on which mutation is
/// active.
impl<'ast> Visit<'ast> for Finder<'_> {
    fn visit_item_const(&mut self, _: &'ast syn::ItemConst) {}
    fn visit_item_static(&mut self, _: &'ast syn::ItemStatic) {}
    fn visit_item_macro(&mut self, _: &'ast syn::ItemMacro) {}
    fn visit_impl_item_const(&mut self, _: &'ast syn::ImplItemConst) {}
    fn visit_trait_item_const(&mut self, _: &'ast syn::TraitItemConst) {}
    fn visit_item_enum(&mut self, _: &'ast syn::ItemEnum) {}
    fn visit_expr_const(&mut self, _: &'ast syn::ExprConst) {}
    fn visit_pat(&mut self, _: &'ast syn::Pat) {}
    fn visit_type(&mut self, _: &'ast syn::Type) {}
    fn visit_attribute(&mut self, _: &'ast syn::Attribute) {}
    fn visit_generic_argument(&mut self, _: &'ast syn::GenericArgument) {}

    fn visit_item_mod(&mut self, item: &'ast syn::ItemMod) {
        if !is_test(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
        if item.sig.constness.is_none() && !is_test(&item.attrs) {
            visit::visit_item_fn(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, item: &'ast syn::ImplItemFn) {
        if item.sig.constness.is_none() && !is_test(&item.attrs) {
            visit::visit_impl_item_fn(self, item);
        }
    }

    fn visit_expr_repeat(&mut self, repeat: &'ast syn::ExprRepeat) {
        self.visit_expr(&repeat.expr);
    }

    fn visit_expr_binary(&mut self, binary: &'ast syn::ExprBinary) {
        let other = match binary.op {
            BinOp::Eq(_) => Some(("comparison", "!=")),
            BinOp::Ne(_) => Some(("comparison", "==")),
            BinOp::Lt(_) => Some(("comparison", "<=")),
            BinOp::Le(_) => Some(("comparison", "<")),
            BinOp::Gt(_) => Some(("comparison", ">=")),
            BinOp::Ge(_) => Some(("comparison", ">")),
            BinOp::And(_) => Some(("logic", "||")),
            BinOp::Or(_) => Some(("logic", "&&")),
            _ => None,
        };
        if let Some((rule, other)) = other.filter(|_| !has_let(&binary.left) && !has_let(&binary.right)) {
            let after = format!("({}) {other} ({})", self.source(&binary.left), self.source(&binary.right));
            self.add(rule, binary, after);
        }
        visit::visit_expr_binary(self, binary);
    }

    fn visit_expr_if(&mut self, expression: &'ast syn::ExprIf) {
        self.condition(&expression.cond);
        visit::visit_expr_if(self, expression);
    }

    fn visit_expr_method_call(&mut self, call: &'ast syn::ExprMethodCall) {
        let other = match call.method.to_string().as_str() {
            "min" => Some("max"),
            "max" => Some("min"),
            _ => None,
        };
        if let (Some(other), [argument]) = (other, &*call.args.iter().collect::<Vec<&Expr>>()) {
            let after = format!("({}).{other}({})", self.source(&call.receiver), self.source(argument));
            self.add("extreme", call, after);
        }
        visit::visit_expr_method_call(self, call);
    }

    fn visit_expr_lit(&mut self, literal: &'ast syn::ExprLit) {
        let Lit::Int(number) = &literal.lit else { return };
        let Ok(value) = number.base10_parse::<u64>() else { return };
        let other = value.checked_sub(1).unwrap_or(1);
        self.add("number", literal, format!("{other}{}", number.suffix()));
    }

    fn visit_stmt(&mut self, statement: &'ast Stmt) {
        if let Stmt::Expr(Expr::MethodCall(_) | Expr::Call(_) | Expr::Assign(_), Some(_)) = statement {
            self.add("omission", statement, String::new());
        }
        visit::visit_stmt(self, statement);
    }
}

fn sites(text: &str) -> Vec<Site> {
    let file = syn::parse_file(text).expect("the core compiles");
    let mut finder = Finder { text, sites: Vec::new() };
    finder.visit_file(&file);
    finder.sites
}

/// Returns a file's text, rewritten so that each sampled site contains both the original and the mutated code. Sites
/// must not be nested.
fn mutated(text: &str, sample: &[(u32, &Site)]) -> String {
    let mut sample = sample.to_vec();
    sample.sort_by_key(|(_, site)| site.range.start);
    let mut text = text.to_string();
    for (number, Site { range, before, after, .. }) in sample.into_iter().rev() {
        let on = format!("crate::base::mutant::on({number})");
        let new = match after.as_str() {
            "" => format!("if !{on} {{ {before} }}"),
            after => format!("(if {on} {{ {after} }} else {{ {before} }})"),
        };
        text.replace_range(range.clone(), &new);
    }
    text
}

fn main() {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [tree, count, commit] = arguments.as_slice() else {
        panic!("usage: sample-mutants TREE COUNT COMMIT")
    };
    let (root, tree) = (Path::new(env!("CARGO_MANIFEST_DIR")), Path::new(tree));
    let count: usize = count.parse().expect("COUNT is a number");
    let seed = u64::from_str_radix(commit.get(..16).unwrap_or(commit), 16).expect("COMMIT is hexadecimal");

    let files = switch::files(root);
    let is_core = |name: &&String| {
        let folder = name.strip_prefix("src/").and_then(|name| name.split(['/', '.']).next());
        folder.is_some_and(|folder| CORE.contains(&folder)) && name.ends_with(".rs") && !name.contains("test")
    };
    let mut all: Vec<(&String, Site)> = Vec::new();
    for name in files.iter().filter(is_core) {
        let text = fs::read_to_string(root.join(name)).expect("the file is readable");
        all.extend(sites(&text).into_iter().map(|site| (name, site)));
    }
    let mut order: Vec<usize> = (0..all.len()).collect();
    Stream::new(seed, "mutants", 0).shuffle(&mut order);
    let mut sample: BTreeMap<&String, Vec<(u32, &Site)>> = BTreeMap::new();
    let mut taken = 0;
    for (name, site) in order.into_iter().map(|place| &all[place]) {
        let others = sample.entry(name).or_default();
        let apart = |(_, other): &(u32, &Site)| {
            other.range.end <= site.range.start || site.range.end <= other.range.start
        };
        if taken < count && others.iter().all(apart) {
            taken += 1;
            others.push((taken as u32, site));
        }
    }

    switch::copy(root, tree, &files, |name| {
        let sites = sample.iter().find(|(file, _)| file.as_str() == name)?.1;
        Some(mutated(&fs::read_to_string(root.join(name)).expect("the file is readable"), sites))
    });
    eprintln!("{taken} of {} possible mutations", all.len());
    let mut lines: Vec<(u32, String)> = Vec::new();
    for (name, sites) in &sample {
        let text = fs::read_to_string(root.join(name)).expect("the file is readable");
        for (number, Site { rule, range, before, after }) in sites {
            let line = text[..range.start].lines().count().max(1);
            let flat = |text: &str| text.split_whitespace().collect::<Vec<&str>>().join(" ");
            let (before, after) = (flat(before), flat(after));
            lines.push((*number, format!("{number}\t{name}:{line}\t{rule}\t{before}\t{after}")));
        }
    }
    lines.sort();
    lines.iter().for_each(|(_, line)| println!("{line}"));
}
