//! Finds tests that Cargo would not run. Most manifests set `test = false` or `doctest = false` to save build time,
//! so a test that is added to such a target would be skipped silently.

use crate::Tree;
use toml::{Table, Value};

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in tree.files() {
        let Some(dir) = path.strip_suffix("/Cargo.toml") else { continue };
        // Skip a manifest that does not parse; `layers::check` reports it.
        let Ok(manifest) = text.parse::<Table>() else { continue };
        let library = manifest.get("lib");
        let programs = manifest.get("bin").and_then(Value::as_array).into_iter().flatten();
        for target in library.into_iter().chain(programs) {
            let off = |kind| target.get(kind).and_then(Value::as_bool) == Some(false);
            let default = if Some(target) == library { "src/lib.rs" } else { "src/main.rs" };
            let source = target.get("path").and_then(Value::as_str).unwrap_or(default);
            for (file, line, kind) in written_tests(tree, &format!("{dir}/{source}")) {
                if off(kind) {
                    findings.push(format!("{file}:{line}: never run, since {path} has `{kind} = false`"));
                }
            }
        }
    }
    findings
}

/// Finds the tests of the target whose root file is `source`. Returns the file, the line and the manifest setting that
/// enables the test (`test` or `doctest`). If `source` is a `main.rs` beside a `lib.rs`, only `main.rs` is searched,
/// because the other files are assumed to belong to the library.
fn written_tests<'a>(
    tree: &'a Tree,
    source: &str,
) -> impl Iterator<Item = (&'a str, usize, &'static str)> + use<'a> {
    let (dir, name) = source.rsplit_once('/').unwrap_or(("", source));
    let alone = name == "main.rs" && tree.files().any(|(path, _)| path == format!("{dir}/lib.rs"));
    let files = if alone { source.to_owned() } else { format!("{dir}/") };
    tree.rust().filter(move |(path, _)| path.starts_with(&files)).flat_map(|(path, text)| {
        let mut in_example = false;
        text.lines().enumerate().filter_map(move |(at, line)| {
            let line = line.trim_start();
            let documentation = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
            if let Some(language) = documentation.and_then(|text| text.trim().strip_prefix("```")) {
                in_example = !in_example;
                return (in_example && language.is_empty()).then_some((path, at + 1, "doctest"));
            }
            (line == "#[test]").then_some((path, at + 1, "test"))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_in_targets_without_are_found() {
        let manifest =
            "[lib]\ndoctest = false\n[[bin]]\nname = \"a\"\npath = \"src/main.rs\"\ntest = false\n";
        let source = "//! ```text\n//! ```\n/// ```\n/// f();\n/// ```\n#[test]\nfn f() {}\n";
        let files =
            [("core/a/Cargo.toml", manifest), ("core/a/src/lib.rs", source), ("core/a/src/main.rs", source)];
        let reason = |kind| format!("never run, since core/a/Cargo.toml has `{kind} = false`");
        let expected = [
            format!("core/a/src/lib.rs:3: {}", reason("doctest")),
            format!("core/a/src/main.rs:3: {}", reason("doctest")),
            format!("core/a/src/main.rs:6: {}", reason("test")),
        ];
        assert_eq!(check(&Tree::of_files(&files)), expected);
    }
}
