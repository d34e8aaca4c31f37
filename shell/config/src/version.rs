//! The etcd version that this program reports, and Quorate's own version.

use std::sync::OnceLock;

pub use state::version::SERVER as ETCD;

/// Our own release.
pub const OWN: &str = env!("CARGO_PKG_VERSION");

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Takes the commit that `bin/build.rs` has found, which is empty if it is unknown. A program calls this first.
pub fn set_commit(commit: &'static str) {
    COMMIT.set(commit).expect("a program sets its commit once");
}

/// The source commit.
pub fn commit() -> &'static str {
    let known = COMMIT.get().copied().filter(|commit| !commit.is_empty());
    known.unwrap_or("Not provided (set QUORATE_GIT_SHA when building)")
}

/// The text shown in place of etcd's Go version.
pub fn toolchain() -> String {
    format!("none (Quorate {OWN}, Rust)")
}

/// The operating system in Go's naming.
pub fn os() -> &'static str {
    match std::env::consts::OS {
        "macos" => "darwin",
        other => other,
    }
}

/// The processor architecture in Go's naming.
pub fn arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" if cfg!(target_endian = "little") => "ppc64le",
        "powerpc64" => "ppc64",
        other => other,
    }
}

/// The output of `--version`. The last line has the tag of the image and the tarball. kubespray restarts a member at each
/// run unless it finds that text.
pub fn report() -> String {
    format!(
        "etcd Version: {ETCD}\nGit SHA: {}\nGo Version: {}\nGo OS/Arch: {}/{}\nRelease: {ETCD}-quorate.{OWN}\n",
        commit(),
        toolchain(),
        os(),
        arch()
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_report_has_etcds_four_lines_and_the_release() {
        let report = super::report();
        let keys: Vec<&str> = report.lines().filter_map(|line| line.split(':').next()).collect();
        assert_eq!(keys, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch", "Release"]);
        assert!(report.starts_with("etcd Version: 3.7.5\n"));
    }
}
