//! The facts that a start passes from the data directory to the running member.

use crate::repair::Plan;
use messages::apply_checks::Choice;

#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The repair to run, if the WAL or the database is corrupt.
    pub repair: Option<Plan>,
    /// True if the member has bootstrapped with an ID that the flags give, and has not logged an entry of a leader since.
    pub has_just_bootstrapped: bool,
    /// True if this member's data was known to differ from the majority's before this start.
    pub is_outvoted: bool,
    /// True if the last run on this data exited because it had bootstrapped a second cluster with the IDs of a running one.
    pub was_stray: bool,
    /// True if `--force-new-cluster` has ever acted on this data.
    pub was_forced: bool,
    /// The Unix time of this start, if it has read the member's files successfully after an earlier read had failed.
    pub read_again_unix_ms: Option<u64>,
    /// The stored choice of which Go release's permission checks the member applies.
    pub apply_checks: Option<Choice>,
    /// For this many more milliseconds, the member cancels any watch that starts at a future revision. That is done for a
    /// while after a snapshot restore, because such a watch probably resumes from a revision of before the restore.
    pub cancels_watches_ms: u64,
    /// The peer URLs of the other members, according to the flags and to the cluster that this member joins.
    pub seeds: Vec<Vec<String>>,
}
