//! Checks what the top-level folders promise, whatever the table of layers allows.
//!
//! - `bin/` holds programs, and no library.
//! - Only `quorate` links `tools/`, so the other programs are built without the tools' dependencies.
//! - `lib/` knows nothing of etcd.
//! - A module with children is `x.rs` beside `x/`.

use std::collections::BTreeMap;

use crate::{Tree, layers::dependencies};
use toml::Table;

/// The folders whose crates may link a tool. No other crate may link these, or it would link the tool through them.
const WITH_TOOLS: [&str; 4] = ["tools/", "bin/quorate/", "tests/", "bench/"];

/// The only crate outside `lib/` that `lib/` may import: it has Go's notations for numbers, durations and strings.
const NOTATION: &str = "notation";

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, _) in tree.rust() {
        if path.ends_with("/mod.rs") {
            findings.push(format!("{path}: a module with children is x.rs beside x/"));
        }
        if path.starts_with("bin/") && path.ends_with("/src/lib.rs") {
            findings.push(format!("{path}: bin/ holds no library"));
        }
    }
    // The rule of layers reports a manifest that does not parse.
    let manifests: Vec<(&str, Table)> = tree
        .files()
        .filter(|(path, _)| path.ends_with("/Cargo.toml"))
        .filter_map(|(path, text)| Some((path, text.parse().ok()?)))
        .collect();
    let paths: BTreeMap<&str, &str> = manifests
        .iter()
        .filter_map(|(path, manifest)| Some((manifest.get("package")?.get("name")?.as_str()?, *path)))
        .collect();
    for (path, manifest) in &manifests {
        if path.starts_with("bin/") && manifest.contains_key("lib") {
            findings.push(format!("{path}: bin/ holds no library"));
        }
        check_imports(path, manifest, &paths, &mut findings);
    }
    findings
}

/// `paths` holds the manifest's path for each of our crates.
fn check_imports(path: &str, manifest: &Table, paths: &BTreeMap<&str, &str>, findings: &mut Vec<String>) {
    let has_tools = |path: &str| WITH_TOOLS.iter().any(|folder| path.starts_with(folder));
    for section in ["dependencies", "build-dependencies", "dev-dependencies"] {
        for (name, _) in dependencies(manifest, section) {
            let Some(imported) = paths.get(name) else { continue };
            if path.starts_with("lib/") && !imported.starts_with("lib/") && name != NOTATION {
                findings.push(format!("{path}: lib/ imports only lib/ and {NOTATION}, not {name}"));
            } else if section != "dev-dependencies" && has_tools(imported) && !has_tools(path) {
                findings.push(format!("{path}: only {} may import {name}", WITH_TOOLS.join(", ")));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks one file among some crates that it may import.
    fn findings(path: &str, text: &str) -> Vec<String> {
        check(&Tree::of_files(&[
            ("tools/backup/Cargo.toml", "package.name = 'backup'"),
            ("tests/kit/Cargo.toml", "package.name = 'kit'"),
            ("core/proto/Cargo.toml", "package.name = 'proto'"),
            ("core/notation/Cargo.toml", "package.name = 'notation'"),
            ("lib/zap/Cargo.toml", "package.name = 'zap'"),
            (path, text),
        ]))
    }

    #[test]
    fn planted_violations_are_found() {
        for (path, text) in [
            ("bin/etcd/src/lib.rs", ""),
            ("bin/etcd/Cargo.toml", "[lib]\npath = 'src/server.rs'"),
            ("core/wal/src/read/mod.rs", ""),
            ("bin/etcd/Cargo.toml", "dependencies.backup.path = 'x'"),
            ("bin/etcd/Cargo.toml", "dependencies.kit.path = 'x'"),
            ("bin/quorate-extra/Cargo.toml", "build-dependencies.backup.path = 'x'"),
            ("cli/ctl/Cargo.toml", "dependencies.other = { package = 'backup', path = 'x' }"),
            ("shell/daemon/Cargo.toml", "[target.'cfg(unix)'.dependencies]\nbackup.path = 'x'"),
            ("lib/cobra/Cargo.toml", "dependencies.proto.path = 'x'"),
            ("lib/cobra/Cargo.toml", "dev-dependencies.proto.path = 'x'"),
        ] {
            assert_eq!(findings(path, text).len(), 1, "{path} {text}: {:?}", findings(path, text));
        }
    }

    #[test]
    fn allowed_files_pass() {
        for (path, text) in [
            ("cli/ctl/src/lib.rs", ""),
            ("core/wal/src/chmod.rs", ""),
            ("bin/quorate/Cargo.toml", "dependencies.backup.path = 'x'"),
            ("tools/doctor/Cargo.toml", "dependencies.backup.path = 'x'"),
            ("tests/sim/Cargo.toml", "dependencies.backup.path = 'x'"),
            ("bin/etcd/Cargo.toml", "dev-dependencies.kit.path = 'x'"),
            ("lib/cobra/Cargo.toml", "[dependencies]\nnotation.path = 'x'\nzap.path = 'x'\nlog = '0.4'"),
        ] {
            assert_eq!(findings(path, text), [""; 0], "{path} {text}");
        }
    }
}
