//! The history of the key space: the changes of each revision.
//!
//! The first source to report a revision defines it, and a later report that differs is a violation. Revision 1 is the
//! empty key space; the first change is revision 2.

use crate::{
    Violation,
    operation::{Escaped, Keys},
};
use bytes::Bytes;
use std::{collections::BTreeMap, fmt};

/// One key's change in a revision.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    pub key: Bytes,
    /// The new value, or `None` for a delete.
    pub value: Option<Bytes>,
    /// The key's lease after the change, or 0 for none.
    pub lease: i64,
}

impl Change {
    pub fn put(key: Bytes, value: Bytes, lease: i64) -> Change {
        Change { key, value: Some(value), lease }
    }

    pub fn delete(key: Bytes) -> Change {
        Change { key, value: None, lease: 0 }
    }
}

#[derive(Clone, Debug)]
struct Reported {
    source: String,
    changes: Vec<Change>,
}

/// The changes of each revision. Within a revision, they are in the order in which they were made.
#[derive(Clone, Debug, Default)]
pub struct Revisions {
    known: BTreeMap<i64, Reported>,
    /// The number of revisions with changes before this history begins.
    skipped: i64,
}

/// The first revision that can change something.
pub(crate) const FIRST: i64 = 2;

impl Revisions {
    /// Begins a history after a revision at which the key space is empty.
    pub fn after(revision: i64) -> Revisions {
        Revisions { known: BTreeMap::new(), skipped: revision + 1 - FIRST }
    }

    /// Records the changes that `source` (a member) reports for a revision.
    ///
    /// # Errors
    /// Another source reported different changes.
    pub fn record(&mut self, source: &str, revision: i64, changes: Vec<Change>) -> Result<(), Violation> {
        let Some(known) = self.known.get(&revision) else {
            self.known.insert(revision, Reported { source: source.to_owned(), changes });
            return Ok(());
        };
        if known.changes == changes {
            return Ok(());
        }
        Err(Violation::Disagreement {
            revision,
            source_a: known.source.clone(),
            a: list(&known.changes),
            source_b: source.to_owned(),
            b: list(&changes),
        })
    }

    /// The last revision known, or else the one after which the history begins.
    pub fn last(&self) -> i64 {
        self.known.last_key_value().map_or(FIRST + self.skipped - 1, |(revision, _)| *revision)
    }

    /// Returns the changes of a revision, or an empty slice if it is unknown.
    pub fn changes(&self, revision: i64) -> &[Change] {
        self.known.get(&revision).map_or(&[], |known| &known.changes)
    }

    /// Every revision and its changes, ascending.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &[Change])> {
        self.known.iter().map(|(revision, known)| (*revision, &known.changes[..]))
    }

    /// # Errors
    /// A revision before the last one is missing.
    pub fn check_complete(&self) -> Result<(), Violation> {
        match (FIRST + self.skipped..).zip(self.known.keys()).find(|(expected, known)| expected != *known) {
            Some((revision, _)) => Err(Violation::Gap { revision }),
            None => Ok(()),
        }
    }

    /// The changes to `keys` in one revision.
    pub(crate) fn changes_to<'a>(
        &'a self,
        revision: i64,
        keys: &'a Keys,
    ) -> impl Iterator<Item = &'a Change> {
        self.changes(revision).iter().filter(|change| keys.contains(&change.key))
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "put {}={}", Escaped(&self.key), Escaped(value))?,
            None => write!(f, "delete {}", Escaped(&self.key))?,
        }
        if self.lease == 0 { Ok(()) } else { write!(f, " with lease {}", self.lease) }
    }
}

pub(crate) fn list(changes: &[Change]) -> String {
    if changes.is_empty() {
        return "nothing".to_owned();
    }
    changes.iter().map(Change::to_string).collect::<Vec<_>>().join(", ")
}
