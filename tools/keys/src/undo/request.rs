//! The description of an undo.

use follow::Replica;

use crate::window::Span;

#[derive(Clone, Copy)]
pub struct Undo<'a> {
    /// An empty prefix selects all keys.
    pub prefix: &'a [u8],
    /// True if `prefix` is one whole key.
    pub is_exact: bool,
    pub past: Past<'a>,
    /// True if keys that did not exist in the past are deleted.
    pub deletes_new: bool,
}

/// The state to return to.
#[derive(Clone, Copy)]
pub enum Past<'a> {
    /// A revision of the cluster's own history.
    Revision(i64),
    /// A replayed backup, and the ID of the cluster that it was taken from.
    Backup { replica: &'a Replica, cluster_id: u64 },
}

impl Undo<'_> {
    pub(crate) fn span(&self) -> Span {
        if self.is_exact { Span::key(self.prefix) } else { Span::prefix(self.prefix) }
    }
}

impl Past<'_> {
    #[must_use]
    pub fn revision(self) -> i64 {
        match self {
            Past::Revision(revision) => revision,
            Past::Backup { replica, .. } => replica.revision(),
        }
    }
}
