//! The description of an undo.

use proto::keys::KeyRange;
use state::State;

#[derive(Clone, Copy)]
pub struct Undo<'a> {
    /// An empty prefix selects all keys.
    pub prefix: &'a [u8],
    /// True if `prefix` is one whole key.
    pub is_exact: bool,
    pub past: Past<'a>,
    /// True if keys that did not exist in the past are deleted.
    pub deletes_new: bool,
    /// True if keys that had or have a lease are written too. They are often locks.
    pub touches_leased: bool,
    /// Selects this namespace of Kubernetes, and its objects.
    pub namespace: Option<&'a str>,
    /// True if the plan's revision ends the writes to take back. A key that was written after it then stays as it is.
    pub keeps_later: bool,
}

/// The state to return to.
#[derive(Clone, Copy)]
pub enum Past<'a> {
    /// A revision of the cluster's own history.
    Revision(i64),
    /// A revision of a snapshot or of a replayed backup.
    Backup { state: &'a State, revision: i64, is_other_cluster: bool },
}

impl Undo<'_> {
    pub(crate) fn span(&self) -> KeyRange {
        if self.is_exact { KeyRange::one(self.prefix.to_vec()) } else { KeyRange::prefix(self.prefix) }
    }
}

impl Past<'_> {
    #[must_use]
    pub fn revision(self) -> i64 {
        match self {
            Past::Revision(revision) | Past::Backup { revision, .. } => revision,
        }
    }
}
