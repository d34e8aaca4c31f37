//! Revisions: positions in the history of the key space.

use backend::row_key::{self, RowKey};

/// `main` is the transaction's revision, `sub` the change number within it (from 0).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision {
    pub main: i64,
    pub sub: i64,
}

impl Revision {
    /// The first revision after all changes of `main`.
    pub fn after(main: i64) -> Revision {
        Revision { main: main.saturating_add(1), sub: 0 }
    }

    /// The encoded row key of a put at this revision.
    pub fn row_key(self) -> [u8; row_key::PUT_BYTES] {
        row_key::encode_put(self.main, self.sub)
    }
}

/// Converts a revision to the row key of a put, not of a tombstone.
impl From<Revision> for RowKey {
    fn from(at: Revision) -> RowKey {
        RowKey { main: at.main, sub: at.sub, tombstone: false }
    }
}

impl From<RowKey> for Revision {
    fn from(at: RowKey) -> Revision {
        Revision { main: at.main, sub: at.sub }
    }
}
