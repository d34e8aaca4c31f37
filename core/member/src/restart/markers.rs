//! The small files that Quorate adds to etcd's data directory, and what a restore does with each.
//!
//! They are directly in `member/`, a directory that Go etcd never lists. Their names are part of the stored format.
//! A test compares the table with the one in `docs/data-directory.md`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRestore {
    /// The file passes a verdict on the old data, and goes with it.
    SetAside,
    Deleted,
    /// The old file goes with the old data, and the restore writes a new one.
    Rewritten,
    /// The file stays, and the old data gets a copy.
    Kept,
}

/// Defines each name together with its row, so that no marker can lack one.
macro_rules! markers {
    ($($(#[$doc:meta])* $constant:ident = $name:literal, $on_restore:ident;)*) => {
        $($(#[$doc])* pub const $constant: &str = $name;)*
        pub const ALL: &[(&str, OnRestore)] = &[$(($name, OnRestore::$on_restore)),*];
    };
}

markers! {
    /// Another process answers for this member, so this copy must not start.
    CLONED = "cloned", SetAside;
    /// The data has bootstrapped a second cluster with the IDs of a running one.
    STRAY = "stray", SetAside;
    /// A majority has other keys.
    DIFFERS = "differs", SetAside;
    /// A read has failed in the last run.
    FAILED_READ = "failed-read.json", SetAside;
    /// A repair is not finished.
    DAMAGED = "damaged.json", Deleted;
    /// The times of the last repairs.
    REPAIRS = "repairs", Kept;
    /// The index up to which the database may be ahead of the log.
    APPLIED_AHEAD = "applied-ahead", Kept;
    /// The checks of the Go members, with which entries are applied.
    APPLY_CHECKS = "apply-checks.json", Kept;
    /// `--force-new-cluster` has once acted on this data.
    FORCED = "forced", Kept;
    /// `--force-new-cluster` has acted, and has been set at each start since.
    FORCE_USED = "force-new-cluster-used", Kept;
    /// The former cluster IDs in hexadecimal, one per line.
    RECOVERED_FROM = "recovered-from", Rewritten;
    /// A [`super::recover::RecoveryPoint`] in JSON on each line. Recoveries by earlier releases have none.
    RECOVERED_AT = "recovered-at", Rewritten;
    /// The name of the folder under `aside` with the data that was there before.
    REPLACED = "replaced", Rewritten;
    /// The recoveries and rivals that a member under `auto` knows.
    LINEAGE = "lineage.json", Kept;
    /// The ticket of a host that waits for a cluster. It alone lies beside `member/`.
    NEWCOMER = "newcomer.json", Kept;
}

/// The names of the markers that a restore treats in one of these ways.
pub(super) fn treated(ways: &[OnRestore]) -> impl Iterator<Item = &'static str> {
    ALL.iter().filter(|(_, way)| ways.contains(way)).map(|(name, _)| *name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_same_table() {
        let page = include_str!("../../../../docs/data-directory.md");
        let (_, section) = page.split_once("## Marker files").unwrap();
        let rows: Vec<_> = section.lines().filter(|line| line.starts_with("| `")).collect();
        assert_eq!(rows.len(), ALL.len());

        for (row, (name, way)) in rows.iter().zip(ALL) {
            let words = match way {
                OnRestore::SetAside => "moves it to `aside`",
                OnRestore::Deleted => "deletes it",
                OnRestore::Rewritten => "rewrites it",
                OnRestore::Kept => "keeps it",
            };
            assert!(row.starts_with(&format!("| `{name}` |")), "{row}");
            assert!(row.ends_with(&format!("| {words} |")), "{row}");
        }
    }
}
