//! Limits on functions and types: a function fits on a screen, a type has few fields, and its methods stay beside it.
//!
//! The rules read the text line by line. They rely on rustfmt, which indents an item's closing brace like its first
//! line.

use crate::Tree;

const FUNCTION_LINES_MAX: usize = 70;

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

pub(crate) fn check_functions(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in tree.rust() {
        let lines: Vec<&str> = text.lines().collect();
        for Item { name, start, lines } in items(&lines, "fn") {
            if lines.len() > FUNCTION_LINES_MAX {
                findings.push(format!("{path}:{}: {name} has {} lines", start + 1, lines.len()));
            }
        }
    }
    findings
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
    let indent = |line: &str| line.len() - line.trim_start().len();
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
    fn a_planted_long_function_is_found() {
        let function =
            |name, lines| format!("pub async fn {name}(\n) {{\n{}}}\n", "    f();\n".repeat(lines));
        let text =
            format!("fn declared();\nfn empty() {{}}\n{}{}", function("long", 68), function("short", 67));
        assert_eq!(check_functions(&Tree::of_files(&[("a.rs", &text)])), ["a.rs:3: long has 71 lines"]);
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
