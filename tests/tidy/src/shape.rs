//! The shape of functions and types: a long function has paragraphs, a type has few fields, and its methods stay
//! beside it. Clippy limits the length of functions.
//!
//! The rules read the text line by line. They rely on rustfmt, which indents an item's closing brace like its first
//! line.

use crate::{Tree, tree::lines_before_tests};

/// A function of the product needs a blank line from this length on, in lines.
const LONG_FUNCTION_LINES: usize = 20;

/// A long function with fewer statements is exempt. It is mostly one `match` or one literal, which has no paragraphs.
const STATEMENTS_MIN: usize = 4;

/// Maximum number of fields of a struct in `core/` or `net/`.
const FIELDS_MAX: usize = 15;

/// A struct may exceed [`FIELDS_MAX`] if its comment has these words, followed by the reason.
const REASON: &str = "Many fields:";

/// An item with a body in braces.
struct Item<'a> {
    name: &'a str,
    /// Index of its first line in the file.
    start: usize,
    lines: &'a [&'a str],
}

pub(crate) fn check_paragraphs(tree: &Tree) -> Vec<String> {
    let is_product =
        |path: &str| !path.contains("tests/") && !path.ends_with("tests.rs") && !path.starts_with("bench/");

    let mut findings = Vec::new();
    for (path, text) in tree.rust_sources().filter(|(path, _)| is_product(path)) {
        for Item { name, start, lines } in items(&lines_before_tests(text), "fn") {
            let is_long = lines.len() >= LONG_FUNCTION_LINES && statements(lines) >= STATEMENTS_MIN;
            if is_long && !lines.contains(&"") {
                findings.push(format!("{path}:{}: {name} has no blank line", start + 1));
            }
        }
    }
    findings
}

/// Counts the outermost statements of a function by their last lines.
fn statements(function: &[&str]) -> usize {
    let body_indent = indent(function[0]) + 4;
    function.iter().filter(|line| indent(line) == body_indent && line.ends_with([';', '}'])).count()
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

pub(crate) fn check_fields(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in
        tree.rust_sources().filter(|(path, _)| path.starts_with("core/") || path.starts_with("net/"))
    {
        let all: Vec<&str> = text.lines().collect();
        for Item { name, start, lines } in items(&all, "struct") {
            let fields = lines[1..].iter().filter(|line| !is_annotation(line) && line.contains(": ")).count();
            let mut comment = all[..start].iter().rev().take_while(|line| is_annotation(line));
            if fields > FIELDS_MAX && !comment.any(|line| line.contains(REASON)) {
                findings
                    .push(format!("{path}:{}: {name} has {fields} fields and no \"{REASON}\"", start + 1));
            }
        }
    }
    findings
}

/// Checks that each inherent `impl` is in the file that declares its type, or in a submodule of that file. For a type
/// declared in a crate's root, only the root file counts.
pub(crate) fn check_impls(tree: &Tree) -> Vec<String> {
    let mut types = Vec::new();
    for (path, text) in tree.files().filter(|(path, _)| path.ends_with(".rs")) {
        let names = text.lines().filter_map(|line| declared(line, "struct").or(declared(line, "enum")));
        types.extend(names.map(|name| (name, path)));
    }
    let mut findings = Vec::new();
    for (path, text) in tree.rust_sources() {
        for name in text.lines().filter_map(inherent_impl) {
            if !types.iter().any(|(other, home)| *other == name && is_within(path, home)) {
                findings.push(format!("{path}: impl {name}"));
            }
        }
    }
    findings
}

fn is_within(path: &str, home: &str) -> bool {
    // Generated files are not edited, so the methods of their types may be anywhere in the crate.
    let generated = home.split_once("/generated/").map(|(src, _)| src);
    let folder = generated.or(home.strip_suffix("/mod.rs")).or(home.strip_suffix(".rs"));
    path == home
        || folder.and_then(|folder| path.strip_prefix(folder)).is_some_and(|rest| rest.starts_with('/'))
}

/// Returns the type's name if the line starts an inherent `impl`.
fn inherent_impl(line: &str) -> Option<&str> {
    let rest =
        line.strip_prefix("impl").filter(|rest| rest.starts_with([' ', '<']) && !rest.contains(" for "))?;
    let mut depth = 0;
    let start = rest.char_indices().find(|&(at, c)| {
        depth += i32::from(c == '<') - i32::from(c == '>' && !rest[..at].ends_with('-'));
        depth == 0 && c.is_uppercase()
    })?;
    Some(identifier(&rest[start.0..]))
}

fn items<'a>(lines: &'a [&'a str], keyword: &'a str) -> impl Iterator<Item = Item<'a>> {
    lines.iter().enumerate().filter_map(move |(start, first)| {
        let name = declared(first, keyword)?;
        let is_last = |line: &&str| {
            let closes = line == first || line.trim_start().starts_with(['}', ')']);
            indent(line) == indent(first) && closes && line.ends_with(['}', ';'])
        };
        let end = start + lines[start..].iter().position(is_last)?;
        Some(Item { name, start, lines: &lines[start..=end] })
    })
}

/// Returns the item's name if the line declares an item with this keyword.
fn declared<'a>(line: &'a str, keyword: &str) -> Option<&'a str> {
    let is_qualifier = |word: &&str| {
        word.starts_with("pub") || word.ends_with(')') || ["async", "const", "unsafe"].contains(word)
    };
    let mut words = line.split_whitespace().skip_while(is_qualifier);
    words.next().filter(|word| *word == keyword).and(words.next()).map(identifier)
}

fn identifier(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or(text)
}

fn is_annotation(line: &str) -> bool {
    line.trim_start().starts_with(['/', '#'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_planted_function_without_paragraphs_is_found() {
        let calls = |count| "    f();\n".repeat(count);
        let function = |name, body: String| format!("pub async fn {name}(\n) {{\n{body}}}\n");
        let text = [
            "fn declared();\nfn empty() {}\n".to_string(),
            function("packed", calls(17)),
            function("short", calls(16)),
            function("spaced", calls(9) + "\n" + &calls(9)),
            function("table", format!("    match x {{\n{}    }}\n", "        1 => 2,\n".repeat(30))),
        ]
        .concat();

        let tree = Tree::of_files(&[("core/a.rs", &text), ("bench/a.rs", &text)]);
        assert_eq!(check_paragraphs(&tree), ["core/a.rs:3: packed has no blank line"]);
    }

    #[test]
    fn a_planted_wide_type_is_found() {
        let with = |fields| {
            format!("#[derive(Debug)]\nstruct S {{\n{}}}\n", "    /// A: b\n    a: u8,\n".repeat(fields))
        };
        let excused = format!("/// {REASON} one for each flag.\n{}", with(16));
        let files = [
            ("net/a.rs", &*with(16)),
            ("net/b.rs", &with(15)),
            ("net/c.rs", &excused),
            ("bin/d.rs", &with(16)),
        ];
        assert_eq!(
            check_fields(&Tree::of_files(&files)),
            ["net/a.rs:2: S has 16 fields and no \"Many fields:\""]
        );
    }

    #[test]
    fn a_planted_distant_impl_is_found() {
        let tree = Tree::of_files(&[
            ("a/src/lib.rs", "pub struct Root;\nimpl Root {}"),
            ("a/src/node.rs", "pub(crate) struct Node<T>(T);\nimpl Root {}\nimpl Drop for Root {}"),
            ("a/src/node/dial.rs", "impl<T: Fn() -> Vec<u8>> Node<T> {}"),
            ("a/src/nodes.rs", "impl<T> super::Node<T> {}"),
        ]);
        assert_eq!(check_impls(&tree), ["a/src/node.rs: impl Root", "a/src/nodes.rs: impl Node"]);
    }
}
