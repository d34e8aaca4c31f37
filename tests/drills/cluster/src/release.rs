//! Detects a server binary's release, and chooses the flags that it supports.

use crate::Failure;
use std::path::Path;
use std::process::Command;

/// A minor release of etcd 3, ordered from oldest to newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    minor: u32,
    /// True for Quorate, false for Go etcd. Only Quorate can announce an earlier release than its own.
    ours: bool,
}

impl Release {
    /// Runs `server --version`.
    ///
    /// # Errors
    /// The program cannot be run, or its output is not recognized.
    pub fn of(server: &Path) -> Result<Release, Failure> {
        let named = server.display();
        let output =
            Command::new(server).arg("--version").output().map_err(|error| format!("{named}: {error}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        parse(&text).ok_or_else(|| format!("{named} --version says '{}'", text.trim()))
    }

    pub fn is_ours(self) -> bool {
        self.ours
    }

    /// Returns the flags that make this release snapshot every `count` entries and keep `catch_up` entries for slow
    /// followers. Release 3.4 has no flag for `catch_up`. Quorate is also told to announce `lowest`, the oldest release
    /// in the cluster.
    pub fn flags(self, count: u32, catch_up: u32, lowest: Release) -> Vec<String> {
        let mut flags = vec![format!("--snapshot-count={count}")];
        match self.minor {
            ..5 => {}
            5 => flags.push(format!("--experimental-snapshot-catchup-entries={catch_up}")),
            6.. => flags.push(format!("--snapshot-catchup-entries={catch_up}")),
        }
        if self.ours && self.minor > lowest.minor {
            flags.push(format!("--quorate-cluster-version-max={lowest}"));
        }
        flags
    }
}

impl std::fmt::Display for Release {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "3.{}", self.minor)
    }
}

fn parse(text: &str) -> Option<Release> {
    let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: 3."))?;
    let minor = version.split('.').next()?.parse().ok()?;
    Some(Release { minor, ours: text.contains("Quorate") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_and_flags_follow() {
        let old = parse("etcd Version: 3.4.23\nGit SHA: x\n").unwrap();
        let go = parse("etcd Version: 3.7.1\nGo Version: go1.26\n").unwrap();
        let ours = parse("etcd Version: 3.7.1\nGo Version: none (Quorate 0.1.0, Rust)\n").unwrap();
        assert!(old < go);
        assert_eq!(old.to_string(), "3.4");
        assert!(parse("etcdctl version: 3.7.1\n").is_none());
        assert_eq!(old.flags(9, 1, old), ["--snapshot-count=9"]);
        assert_eq!(go.flags(9, 1, old), ["--snapshot-count=9", "--snapshot-catchup-entries=1"]);
        assert_eq!(ours.flags(9, 1, old)[2], "--quorate-cluster-version-max=3.4");
        assert_eq!(ours.flags(9, 1, go).len(), 2);
    }
}
