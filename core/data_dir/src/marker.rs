//! The small files that Quorate adds to etcd's data directory, and what a restore does with each.
//!
//! Most are directly in `member/`, a directory that Go etcd never lists. Their names are part of the stored format.
//! A test compares the list of files in this module with `docs/data-directory.md` and `tools/restore/README.md`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnRestore {
    /// The file describes a problem with the old data, so a restore moves it to the directory `aside` together with that data.
    SetAside,
    Deleted,
    /// A restore moves the old file to the directory `aside` together with the old data, and writes a new file.
    Rewritten,
    /// A restore leaves the file in place, and puts a copy of it in the directory `aside` together with the old data.
    Kept,
}

/// Defines each marker file together with its row in `ALL`, so that every file has a name and a rule for restores.
macro_rules! markers {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, $on_restore:ident;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Marker {
            $($(#[$doc])* $variant,)*
        }

        const ALL: &[(&str, OnRestore)] = &[$(($name, OnRestore::$on_restore)),*];
    };
}

markers! {
    /// Another process is already running as this member, so this copy of its data must not start.
    Cloned = "cloned", SetAside;
    /// This member has bootstrapped a second cluster with the same IDs as a running one.
    Stray = "stray", SetAside;
    /// This member's keys differ from the majority's, so it reports that it is not ready.
    Differs = "differs", SetAside;
    /// A read from the disk has failed, so the member checks its files at the next start.
    FailedRead = "failed-read.json", SetAside;
    /// A repair of corrupted data has started, and has not finished.
    Damaged = "damaged.json", Deleted;
    /// The times at which this member's data was last repaired after corruption.
    Repairs = "repairs", Kept;
    /// The index up to which the database may be ahead of the log.
    AppliedAhead = "applied-ahead", Kept;
    /// The permission checks that the Go members make when they apply entries, so that this member makes the same ones.
    ApplyChecks = "apply-checks.json", Kept;
    /// `--force-new-cluster` has once acted on this data.
    Forced = "forced", Kept;
    /// `--force-new-cluster` was set at the last start. This file keeps it from taking effect at the next one.
    ForceUsed = "force-new-cluster-used", Kept;
    /// The IDs of the clusters from which this data was restored, in hexadecimal, one per line.
    RecoveredFrom = "recovered-from", Rewritten;
    /// For each source of data that a restore has examined, where its raft log ended: one
    /// JSON object per line. A restored directory may lack this file.
    RecoveredAt = "recovered-at", Rewritten;
    /// The name of the directory under `aside` that holds the data from before the restore.
    Replaced = "replaced", Rewritten;
    /// With `--initial-cluster-state=auto`, lists the restores that this member knows of. During a split brain, it also
    /// lists the other clusters.
    Lineage = "lineage.json", Kept;
    /// The time of the first start on data from `etcdutl snapshot restore`, in milliseconds since 1970.
    RestoredAt = "restored-at", Deleted;
    /// Marks an empty host that waits to bootstrap or join a cluster under `--initial-cluster-state=auto`. It is beside
    /// `member/`.
    Newcomer = "newcomer.json", Kept;
    /// The reason why a member without data must not bootstrap. It lies beside `member/`.
    EarlierCluster = "earlier-cluster", Deleted;
}

impl Marker {
    pub const fn name(self) -> &'static str {
        ALL[self as usize].0
    }

    /// True for the markers of a host without data. They are outside `member/`, because a restore replaces that as a whole.
    pub(crate) fn is_beside_member(self) -> bool {
        matches!(self, Marker::Newcomer | Marker::EarlierCluster)
    }
}

pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    ALL.iter().map(|(name, _)| *name)
}

/// Returns the names of the marker files whose treatment by a restore is one of `ways`.
pub(crate) fn treated(ways: &[OnRestore]) -> impl Iterator<Item = &'static str> {
    ALL.iter().filter(|(_, way)| ways.contains(way)).map(|(name, _)| *name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_same_table() {
        let page = include_str!("../../../docs/data-directory.md");
        let (_, section) = page.split_once("## Marker files").unwrap();
        let rows: Vec<_> = section.lines().filter(|line| line.starts_with("| `")).collect();
        assert_eq!(rows.len(), ALL.len());
        let readme = include_str!("../../../tools/restore/README.md");
        let (_, lists) = readme.split_once("## What a restore does with the marker files").unwrap();

        for (row, (name, way)) in rows.iter().zip(ALL) {
            let words = match way {
                OnRestore::SetAside => "- It moves to `aside`",
                OnRestore::Deleted => "- It deletes:",
                OnRestore::Rewritten => "- It rewrites:",
                OnRestore::Kept => "It keeps the others:",
            };
            assert!(row.starts_with(&format!("| `{name}` |")), "{row}");
            let list = lists.lines().find(|line| line.starts_with(words)).unwrap();
            assert!(list.contains(&format!("`{name}`")), "{name} is missing from: {list}");
        }
    }
}
