//! Checks which crate imports which. A new dependency between our crates is a design change: add it to
//! `ARCHITECTURE.md` first, then here.
//!
//! Only direct dependencies count. A crate's tests may import any crate that precedes it in [`LAYERS`]. A package with
//! its own workspace represents an outside user, and may import none of our crates.

use crate::Tree;
use toml::{Table, Value};

/// One crate of the workspace.
struct Layer {
    name: &'static str,
    /// Its directory, relative to the repository's root.
    dir: &'static str,
    /// Crates of ours that it may import.
    imports: &'static [&'static str],
}

const fn layer(name: &'static str, dir: &'static str, imports: &'static [&'static str]) -> Layer {
    Layer { name, dir, imports }
}

/// All crates, lowest layer first. No crate may import a later one, not even for its tests.
const LAYERS: &[Layer] = &[
    layer("arguments", "tests/arguments", &[]),
    layer("sample", "tests/sample", &[]),
    layer("manual", "tests/manual", &[]),
    layer("kit", "tests/kit", &["arguments"]),
    layer("allocator", "lib/allocator", &[]),
    layer("sampler", "lib/sampler", &[]),
    layer("platform", "lib/platform", &[]),
    layer("units", "core/units", &[]),
    layer("notation", "core/notation", &[]),
    layer("call", "core/call", &["units", "notation"]),
    layer("seeded", "core/seeded", &[]),
    layer("intervals", "core/intervals", &[]),
    layer("proto", "core/proto", &["units"]),
    layer("messages", "core/messages", &["units"]),
    layer("disk", "core/disk", &["seeded", "notation", "platform"]),
    layer("bolt", "core/bolt", &["disk"]),
    layer("wal", "core/wal", &["units", "disk", "proto"]),
    layer("backend", "core/backend", &["bolt", "disk", "proto"]),
    layer("mvcc", "core/mvcc", &["backend", "bolt", "intervals", "proto", "messages"]),
    layer(
        "state",
        "core/state",
        &["units", "call", "mvcc", "backend", "bolt", "proto", "notation", "messages"],
    ),
    layer(
        "member",
        "core/member",
        &[
            "units", "seeded", "state", "mvcc", "backend", "bolt", "wal", "disk", "proto", "notation",
            "messages",
        ],
    ),
    layer(
        "api",
        "core/api",
        &[
            "units", "seeded", "member", "state", "mvcc", "backend", "bolt", "wal", "disk", "proto",
            "notation", "call", "messages",
        ],
    ),
    layer(
        "auto",
        "core/auto",
        &[
            "units", "seeded", "api", "member", "state", "wal", "disk", "proto", "notation", "call",
            "messages",
        ],
    ),
    layer(
        "upkeep",
        "core/upkeep",
        &[
            "units", "seeded", "member", "state", "mvcc", "backend", "bolt", "wal", "disk", "proto",
            "notation", "call", "messages",
        ],
    ),
    layer(
        "server",
        "core/server",
        &[
            "units", "upkeep", "auto", "api", "member", "state", "mvcc", "backend", "proto", "notation",
            "call", "messages",
        ],
    ),
    layer("dns", "net/dns", &["notation"]),
    layer("tls", "net/tls", &["dns", "notation"]),
    layer("link", "net/link", &["call", "tls"]),
    layer("rpc", "net/rpc", &["call", "link", "tls", "notation"]),
    layer("gateway", "net/gateway", &["call", "rpc", "proto", "notation"]),
    layer("peer", "net/peer", &["units", "call", "dns", "link", "tls", "proto", "notation", "messages"]),
    layer("client", "net/client", &["units", "dns", "link", "tls", "proto", "notation"]),
    layer("zap", "lib/zap", &[]),
    layer("cobra", "lib/cobra", &["notation"]),
    layer("terminal", "lib/terminal", &["notation"]),
    layer("initial_cluster", "shell/initial_cluster", &["member", "notation"]),
    layer(
        "utl",
        "cli/utl",
        &[
            "terminal",
            "units",
            "member",
            "state",
            "mvcc",
            "backend",
            "bolt",
            "wal",
            "disk",
            "proto",
            "notation",
            "cobra",
            "initial_cluster",
            "zap",
            "messages",
            "platform",
        ],
    ),
    layer(
        "ctl",
        "cli/ctl",
        &[
            "units", "utl", "member", "state", "wal", "disk", "client", "tls", "proto", "notation", "cobra",
            "terminal", "zap", "messages", "platform",
        ],
    ),
    layer("otlp", "net/otlp", &["link"]),
    layer("logging", "lib/logging", &["notation", "zap", "platform"]),
    layer(
        "config",
        "shell/config",
        &["backend", "initial_cluster", "logging", "notation", "state", "tls", "zap"],
    ),
    layer(
        "startup",
        "shell/startup",
        &[
            "units",
            "api",
            "auto",
            "upkeep",
            "bolt",
            "call",
            "client",
            "config",
            "disk",
            "gateway",
            "initial_cluster",
            "logging",
            "member",
            "messages",
            "mvcc",
            "notation",
            "peer",
            "platform",
            "proto",
            "rpc",
            "server",
            "state",
            "tls",
            "wal",
        ],
    ),
    layer(
        "telemetry",
        "shell/telemetry",
        &["units", "allocator", "sampler", "call", "config", "logging", "notation", "proto", "rpc"],
    ),
    layer("proxy", "net/proxy", &["cobra", "client", "link", "tls", "intervals", "proto", "notation"]),
    layer(
        "daemon",
        "shell/daemon",
        &[
            "units",
            "auto",
            "upkeep",
            "member",
            "state",
            "backend",
            "bolt",
            "wal",
            "disk",
            "proto",
            "notation",
            "call",
            "api",
            "server",
            "rpc",
            "gateway",
            "peer",
            "link",
            "tls",
            "proxy",
            "otlp",
            "logging",
            "config",
            "startup",
            "allocator",
            "sampler",
            "telemetry",
            "messages",
            "platform",
        ],
    ),
    layer(
        "follow",
        "tools/follow",
        &[
            "units", "ctl", "client", "cobra", "terminal", "member", "state", "mvcc", "backend", "bolt",
            "wal", "disk", "proto", "messages", "notation",
        ],
    ),
    layer(
        "backup",
        "tools/backup",
        &[
            "units", "follow", "ctl", "member", "client", "link", "tls", "cobra", "terminal", "proto",
            "notation", "platform",
        ],
    ),
    layer(
        "restore",
        "tools/restore",
        &[
            "units", "backup", "follow", "ctl", "config", "client", "cobra", "terminal", "member", "wal",
            "disk", "proto", "notation", "messages",
        ],
    ),
    layer("trial", "tools/trial", &["units", "follow", "ctl", "cobra"]),
    layer(
        "salvage",
        "tools/salvage",
        &["units", "follow", "cobra", "terminal", "mvcc", "backend", "bolt", "disk", "proto", "notation"],
    ),
    layer("top", "tools/top", &["ctl", "client", "cobra", "terminal", "proto", "notation", "messages"]),
    layer("pod", "tools/pod", &["follow", "tls", "cobra", "terminal", "notation"]),
    layer("kube", "tools/kube", &[]),
    layer(
        "keys",
        "tools/keys",
        &[
            "units", "kube", "backup", "follow", "ctl", "client", "cobra", "terminal", "mvcc", "backend",
            "bolt", "disk", "proto", "notation", "messages",
        ],
    ),
    layer(
        "doctor",
        "tools/doctor",
        &[
            "units", "keys", "backup", "config", "ctl", "client", "tls", "cobra", "terminal", "proto",
            "notation", "messages",
        ],
    ),
    layer(
        "console",
        "tools/console",
        &[
            "units", "doctor", "top", "keys", "kube", "backup", "follow", "ctl", "client", "link", "cobra",
            "terminal", "proto", "notation",
        ],
    ),
    layer("demo", "tools/demo", &["console", "ctl", "client", "cobra", "terminal", "proto", "notation"]),
    layer("secret", "tools/secret", &["tls", "cobra", "terminal", "notation", "platform"]),
    layer(
        "toolbox",
        "tools/toolbox",
        &[
            "demo",
            "console",
            "doctor",
            "top",
            "keys",
            "backup",
            "restore",
            "trial",
            "salvage",
            "secret",
            "pod",
            "daemon",
            "config",
            "proxy",
            "ctl",
            "utl",
            "cobra",
            "state",
            "allocator",
        ],
    ),
    layer("etcd", "bin/etcd", &["daemon", "allocator", "platform"]),
    layer("etcdctl", "bin/etcdctl", &["ctl", "platform"]),
    layer("etcdutl", "bin/etcdutl", &["utl", "platform"]),
    layer("quorate", "bin/quorate", &["toolbox", "daemon", "ctl", "utl", "allocator", "platform"]),
    layer("history", "tests/history", &[]),
    layer(
        "sim",
        "tests/sim",
        &[
            "units",
            "arguments",
            "seeded",
            "server",
            "auto",
            "upkeep",
            "api",
            "call",
            "member",
            "state",
            "mvcc",
            "backend",
            "bolt",
            "wal",
            "disk",
            "proto",
            "history",
            "messages",
        ],
    ),
    layer(
        "fuzz",
        "tests/fuzz",
        &[
            "units", "server", "api", "backend", "bolt", "call", "disk", "gateway", "link", "member", "peer",
            "proto", "rpc", "state", "tls",
        ],
    ),
    layer(
        "recorded",
        "tests/recorded",
        &["arguments", "kit", "call", "seeded", "client", "tls", "proto", "history"],
    ),
    layer("cluster", "tests/drills/cluster", &["arguments", "kit", "seeded", "client", "proto", "history"]),
    layer("hostile", "tests/drills/hostile", &["arguments", "kit", "link", "tls", "proto"]),
    layer("hosts", "tests/drills/hosts", &["arguments", "kit", "seeded"]),
    layer("bench", "bench", &["arguments", "kit", "hosts", "notation", "seeded", "link", "tls", "proto"]),
    layer("tidy", "tests/tidy", &[]),
];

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
    for (path, text) in tree.files() {
        let Some(dir) = path.strip_suffix("/Cargo.toml") else { continue };
        let manifest: Table = match text.parse() {
            Ok(manifest) => manifest,
            Err(error) => {
                findings.push(format!("{path}: {error}"));
                continue;
            }
        };
        let Some(name) = manifest.get("package").and_then(|package| package.get("name")?.as_str()) else {
            findings.push(format!("{path}: no package"));
            continue;
        };
        if manifest.contains_key("workspace") {
            check_user(path, &manifest, &mut findings);
            continue;
        }
        match LAYERS.iter().position(|layer| layer.name == name) {
            Some(rank) if LAYERS[rank].dir == dir => check_crate(path, rank, &manifest, &mut findings),
            _ => findings.push(format!("{path}: crate {name} in {dir} has no place among the layers")),
        }
    }
    findings
}

/// Checks a package outside the workspace.
fn check_user(path: &str, manifest: &Table, findings: &mut Vec<String>) {
    if !path.starts_with(USERS) {
        findings.push(format!("{path}: a workspace of its own belongs into {USERS}"));
    }
    for section in ["dependencies", "build-dependencies", "dev-dependencies"] {
        for (name, how) in dependencies(manifest, section) {
            if how.get("path").is_some() || LAYERS.iter().any(|layer| layer.name == name) {
                findings.push(format!("{path}: a user knows nothing of ours, but imports {name}"));
            }
        }
    }
}

fn check_crate(path: &str, rank: usize, manifest: &Table, findings: &mut Vec<String>) {
    let layer = &LAYERS[rank];
    let core = layer.dir.starts_with("core/");
    for (section, test) in
        [("dependencies", false), ("build-dependencies", false), ("dev-dependencies", true)]
    {
        for (name, how) in dependencies(manifest, section) {
            // A crate lists itself to enable a feature for its own tests.
            let below = LAYERS[..=rank].iter().any(|lower| lower.name == name);
            let ours = LAYERS.iter().any(|other| other.name == name);
            if ours && !layer.imports.contains(&name) && !(test && below) {
                findings.push(format!("{path}: {} may not import {name}", layer.name));
            }
            if !test && core && NOT_IN_CORE.contains(&name) {
                findings.push(format!("{path}: the core may not use {name}"));
            }
            if !test && core && name == "tokio" && !only_channels(how) {
                findings.push(format!("{path}: of tokio the core may use only {TOKIO_IN_CORE:?}"));
            }
            if let Some((_, home)) =
                HOMES.iter().find(|(library, home)| *library == name && *home != layer.name)
            {
                findings.push(format!("{path}: {name} stays inside {home}"));
            }
        }
    }
}

/// Returns the dependencies in a section of a manifest, including target-specific ones.
pub(crate) fn dependencies<'a>(
    manifest: &'a Table,
    section: &'a str,
) -> impl Iterator<Item = (&'a str, &'a Value)> {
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

    fn findings(path: &str, name: &str, rest: &str) -> Vec<String> {
        check(&Tree::of_files(&[(path, &format!("[package]\nname = \"{name}\"\n{rest}"))]))
    }

    #[test]
    fn layers_import_down_only() {
        for (rank, layer) in LAYERS.iter().enumerate() {
            for import in layer.imports {
                let below = LAYERS[..rank].iter().any(|lower| lower.name == *import);
                assert!(below, "{} imports {import}", layer.name);
            }
        }
    }

    #[test]
    fn planted_edges_are_found() {
        let bad = [
            ("core/bolt/Cargo.toml", "bolt", "[dependencies]\nmvcc.workspace = true"),
            ("core/wal/Cargo.toml", "wal", "[dependencies]\nbolt = { path = \"../bolt\" }"),
            ("core/state/Cargo.toml", "state", "[dependencies]\nrpc.workspace = true"),
            ("core/state/Cargo.toml", "state", "[dependencies]\nnet = { package = \"rpc\", path = \"x\" }"),
            ("core/mvcc/Cargo.toml", "mvcc", "[dev-dependencies]\nstate.workspace = true"),
            ("core/mvcc/Cargo.toml", "mvcc", "[target.'cfg(unix)'.dependencies]\nstate.workspace = true"),
            ("core/mvcc/Cargo.toml", "mvcc", "[dependencies]\nmio.workspace = true"),
            ("core/mvcc/Cargo.toml", "mvcc", "[dependencies]\ntokio = \"1\""),
            (
                "core/mvcc/Cargo.toml",
                "mvcc",
                "[dependencies]\ntokio = { workspace = true, features = [\"rt\", \"sync\"] }",
            ),
            ("core/state/Cargo.toml", "state", "[dependencies]\nraft.workspace = true"),
            ("core/extra/Cargo.toml", "extra", ""),
            ("core/rpc/Cargo.toml", "rpc", ""),
            ("tests/sim/Cargo.toml", "sim", "[workspace]"),
            ("tests/conformance/rust/Cargo.toml", "rust", ""),
            (
                "tests/conformance/rust/Cargo.toml",
                "rust",
                "[dependencies]\nx = { path = \"../x\" }\n[workspace]",
            ),
            ("tests/conformance/rust/Cargo.toml", "rust", "[dependencies]\nproto = \"1\"\n[workspace]"),
        ];
        for (path, name, rest) in bad {
            assert_eq!(
                findings(path, name, rest).len(),
                1,
                "{path} {rest}: {:?}",
                findings(path, name, rest)
            );
        }
    }

    #[test]
    fn allowed_edges_pass() {
        let good = [
            ("core/bolt/Cargo.toml", "bolt", "[dependencies]\ndisk.workspace = true\nbytes = \"1\""),
            ("core/mvcc/Cargo.toml", "mvcc", "[dev-dependencies]\ndisk.workspace = true\ntokio = \"1\""),
            (
                "core/member/Cargo.toml",
                "member",
                "[dependencies]\nraft.workspace = true\ntokio = { workspace = true, features = [\"sync\"] }",
            ),
            ("net/client/Cargo.toml", "client", "[dependencies]\ntonic.workspace = true\ntokio = \"1\""),
            ("tests/conformance/rust/Cargo.toml", "rust", "[dependencies]\ntokio = \"1\"\n[workspace]"),
        ];
        for (path, name, rest) in good {
            assert_eq!(findings(path, name, rest), [""; 0], "{path} {rest}");
        }
    }
}
