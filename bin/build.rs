//! Finds the commit from which `etcd` and `quorate` are built. Only these two crates depend on it, so a commit recompiles no other.
#![expect(clippy::disallowed_macros, reason = "cargo reads this script's output to its end")]

use std::{env, path::Path, process::Command};

/// Overrides the commit, for a build without git's files.
const VARIABLE: &str = "QUORATE_GIT_SHA";
/// Cargo runs this script in the folder of a crate in `bin/`.
const ROOT: &str = "../..";
/// A change in one of these marks the build as dirty.
const SOURCES: [&str; 9] = ["Cargo.toml", "Cargo.lock", "bin", "cli", "core", "lib", "net", "shell", "tools"];

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let commit = env::var(VARIABLE).ok().or_else(commit_of_checkout);
    println!("cargo::rustc-env=QUORATE_COMMIT={}", commit.unwrap_or_default());
}

fn commit_of_checkout() -> Option<String> {
    // Unpacked sources may lie inside another project's repository.
    if !Path::new(ROOT).join(".git").exists() {
        return None;
    }
    let references = ["HEAD", "refs/heads", "reftable"].map(|name| git(&["rev-parse", "--git-path", name]));
    for name in references.iter().flatten().map(String::as_str).chain(SOURCES) {
        let path = Path::new(ROOT).join(name);
        // A missing path would make cargo run this script at every build.
        if path.exists() {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
    let commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    let changes = git(&[&["status", "--porcelain", "--untracked-files=no", "--"], &SOURCES[..]].concat())?;
    Some(if changes.is_empty() { commit } else { format!("{commit}-dirty") })
}

fn git(arguments: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(["--no-optional-locks", "-C", ROOT]).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
