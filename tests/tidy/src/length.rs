//! A file has at most [`LINES_MAX`] lines of code, so that it can be read in one sitting.
//!
//! Blank lines and comments do not count, or the limit would reward leaving them out. Neither do tests: a package's
//! `tests/`, and the test module at a file's end.

use crate::{Tree, tree::lines_before_tests};

/// The maximum number of lines of code in a file.
const LINES_MAX: usize = 600;

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in tree.rust_sources() {
        let lines = code_lines(text);
        if lines > LINES_MAX {
            findings.push(format!("{path}: {lines} lines of code, at most {LINES_MAX}"));
        }
    }
    findings
}

fn code_lines(text: &str) -> usize {
    let is_code = |line: &&str| !line.is_empty() && !line.starts_with("//");
    lines_before_tests(text).into_iter().map(str::trim).filter(is_code).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_planted_long_file_is_found() {
        let long = "fn f() {}\n".repeat(LINES_MAX + 1);
        let tested = format!("{}#[cfg(test)]\nmod tests {{\n{long}}}\n", "fn f() {}\n".repeat(LINES_MAX));
        let tree = Tree::of_files(&[
            ("core/wal/src/long.rs", &long),
            ("core/wal/src/tested.rs", &tested),
            ("core/wal/src/explained.rs", &"/// Why.\nfn f() {}\n\n".repeat(LINES_MAX)),
            ("core/wal/tests/it/long.rs", &long),
            ("tests/sim/src/long.rs", &long),
            ("core/proto/src/generated/long.rs", &long),
        ]);
        let found = check(&tree);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(
            found[0].starts_with("core/wal/src/long.rs") && found[1].starts_with("tests/sim/src/long.rs")
        );
    }
}
