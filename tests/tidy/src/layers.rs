//! Checks that no crate imports a crate of a higher layer. Within a layer, Cargo itself refuses a cycle.
//!
//! Only direct dependencies count. A crate's tests may also import the test libraries. A package with its own workspace
//! represents an outside user, and may import none of our crates.

use crate::Tree;
use std::collections::BTreeMap;
use toml::{Table, Value};

/// The layers, lowest first, each as the start of its paths. `notation` has Go's text formats, which `lib/` needs too.
const LAYERS: [&str; 10] =
    ["core/notation/", "lib/", "core/", "net/", "shell/", "cli/", "tools/", "bin/", TESTS, "bench/"];
const TESTS: &str = "tests/";

/// The programs that are built without the tools, and so without the tools' dependencies.
const WITHOUT_TOOLS: &str = "bin/etcd";

/// Libraries that the deterministic core may not use, because they do network I/O or draw random numbers.
const NOT_IN_CORE: [&str; 14] = [
    "futures",
    "getrandom",
    "h2",
    "http",
    "httparse",
    "hyper",
    "hyper-util",
    "mio",
    "rand",
    "rustls",
    "socket2",
    "tokio-stream",
    "tokio-util",
    "tonic",
];

/// Features of tokio that the core may use: channels.
const TOKIO_IN_CORE: [&str; 1] = ["sync"];

/// Pairs of a library and the only crate that may import it.
const HOMES: [(&str, &str); 1] = [("raft", "member")];

/// The directory of the packages that represent outside users.
const USERS: &str = "tests/conformance/";

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    let mut manifests = Vec::new();
    for (path, text) in tree.files().filter(|(path, _)| path.ends_with("/Cargo.toml")) {
        match text.parse::<Table>() {
            Ok(manifest) => manifests.push((path, manifest)),
            Err(error) => findings.push(format!("{path}: {error}")),
        }
    }

    let ours: Crates<'_> =
        manifests.iter().filter_map(|(path, manifest)| Some((name_of(manifest)?, *path))).collect();
    for (path, manifest) in &manifests {
        if manifest.contains_key("workspace") {
            check_user(path, manifest, &ours, &mut findings);
        } else if rank(path).is_none() {
            findings.push(format!("{path}: its folder is no layer"));
        } else {
            check_crate(path, manifest, &ours, &mut findings);
        }
    }
    findings
}

/// The path of the manifest of each of our crates, by its name.
type Crates<'a> = BTreeMap<&'a str, &'a str>;

fn name_of(manifest: &Table) -> Option<&str> {
    manifest.get("package")?.get("name")?.as_str()
}

fn rank(path: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| path.starts_with(layer))
}

/// Checks a package outside the workspace.
fn check_user(path: &str, manifest: &Table, ours: &Crates<'_>, findings: &mut Vec<String>) {
    if !path.starts_with(USERS) {
        findings.push(format!("{path}: a workspace of its own belongs into {USERS}"));
    }
    for section in ["dependencies", "build-dependencies", "dev-dependencies"] {
        for (name, how) in dependencies(manifest, section) {
            if how.get("path").is_some() || ours.contains_key(name) {
                findings.push(format!("{path}: a user knows nothing of ours, but imports {name}"));
            }
        }
    }
}

fn check_crate(path: &str, manifest: &Table, ours: &Crates<'_>, findings: &mut Vec<String>) {
    let core = path.starts_with("core/");
    for (section, test) in
        [("dependencies", false), ("build-dependencies", false), ("dev-dependencies", true)]
    {
        for (name, how) in dependencies(manifest, section) {
            if let Some(imported) = ours.get(name) {
                let is_higher = rank(imported) > rank(path) && !(test && imported.starts_with(TESTS));
                if is_higher || !test && path.starts_with(WITHOUT_TOOLS) && imported.starts_with("tools/") {
                    findings.push(format!("{path}: may not import {name}"));
                }
            }
            if !test && core && NOT_IN_CORE.contains(&name) {
                findings.push(format!("{path}: the core may not use {name}"));
            }
            if !test && core && name == "tokio" && !only_channels(how) {
                findings.push(format!("{path}: of tokio the core may use only {TOKIO_IN_CORE:?}"));
            }
            if let Some((_, home)) =
                HOMES.iter().find(|(library, home)| *library == name && name_of(manifest) != Some(home))
            {
                findings.push(format!("{path}: {name} stays inside {home}"));
            }
        }
    }
}

/// Returns the dependencies in a section of a manifest, including target-specific ones.
fn dependencies<'a>(manifest: &'a Table, section: &'a str) -> impl Iterator<Item = (&'a str, &'a Value)> {
    let targets = manifest.get("target").and_then(Value::as_table).into_iter().flat_map(Table::values);
    let tables = std::iter::once(manifest).chain(targets.filter_map(Value::as_table));
    let sections = tables.filter_map(move |table| table.get(section)?.as_table());
    sections.flatten().map(|(name, how)| {
        let package = how.get("package").and_then(Value::as_str);
        (package.unwrap_or(name), how)
    })
}

/// True if a dependency on tokio enables only channels. It must inherit the workspace's declaration, which turns
/// tokio's default features off.
fn only_channels(how: &Value) -> bool {
    let workspace = how.get("workspace").and_then(Value::as_bool) == Some(true);
    let features = how.get("features").and_then(Value::as_array);
    workspace
        && features.is_none_or(|names| {
            names.iter().all(|name| name.as_str().is_some_and(|name| TOKIO_IN_CORE.contains(&name)))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks one manifest beside a crate of each layer.
    fn findings(path: &str, text: &str) -> Vec<String> {
        check(&Tree::of_files(&[
            ("core/notation/Cargo.toml", "package.name = 'notation'"),
            ("lib/zap/Cargo.toml", "package.name = 'zap'"),
            ("core/proto/Cargo.toml", "package.name = 'proto'"),
            ("net/rpc/Cargo.toml", "package.name = 'rpc'"),
            ("cli/ctl/Cargo.toml", "package.name = 'ctl'"),
            ("tools/backup/Cargo.toml", "package.name = 'backup'"),
            ("tests/kit/Cargo.toml", "package.name = 'kit'"),
            (path, text),
        ]))
    }

    #[test]
    fn planted_edges_are_found() {
        for (path, text) in [
            ("lib/a/Cargo.toml", "dependencies.proto.path = 'x'"),
            ("core/a/Cargo.toml", "dependencies.net = { package = 'rpc', path = 'x' }"),
            ("core/a/Cargo.toml", "dev-dependencies.rpc.path = 'x'"),
            ("core/a/Cargo.toml", "[target.'cfg(unix)'.dependencies]\nrpc.path = 'x'"),
            ("core/a/Cargo.toml", "dependencies.mio.workspace = true"),
            ("core/a/Cargo.toml", "dependencies.tokio = '1'"),
            ("core/a/Cargo.toml", "dependencies.tokio = { workspace = true, features = ['rt', 'sync'] }"),
            ("core/a/Cargo.toml", "dependencies.raft.workspace = true"),
            ("shell/a/Cargo.toml", "dependencies.ctl.path = 'x'"),
            ("cli/a/Cargo.toml", "build-dependencies.backup.path = 'x'"),
            ("bin/etcdctl/Cargo.toml", "dependencies.backup.path = 'x'"),
            ("bin/quorate/Cargo.toml", "dependencies.kit.path = 'x'"),
            ("extra/a/Cargo.toml", ""),
            ("tests/a/Cargo.toml", "[workspace]"),
            ("tests/conformance/a/Cargo.toml", "dependencies.x.path = '../x'\n[workspace]"),
            ("tests/conformance/a/Cargo.toml", "dependencies.proto = '1'\n[workspace]"),
        ] {
            assert_eq!(findings(path, text).len(), 1, "{path} {text}: {:?}", findings(path, text));
        }
    }

    #[test]
    fn allowed_edges_pass() {
        for (path, text) in [
            ("lib/a/Cargo.toml", "[dependencies]\nnotation.path = 'x'\nzap.path = 'x'\nlog = '0.4'"),
            ("core/a/Cargo.toml", "[dev-dependencies]\nkit.path = 'x'\ntokio = '1'"),
            ("core/member/Cargo.toml", "package.name = 'member'\ndependencies.raft.workspace = true"),
            ("core/a/Cargo.toml", "dependencies.tokio = { workspace = true, features = ['sync'] }"),
            ("bin/quorate/Cargo.toml", "dependencies.backup.path = 'x'"),
            ("tests/conformance/a/Cargo.toml", "dependencies.tokio = '1'\n[workspace]"),
        ] {
            assert_eq!(findings(path, text), [""; 0], "{path} {text}");
        }
    }
}
