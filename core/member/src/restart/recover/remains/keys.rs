//! Compares the keys of two sources, as far as compaction has left them.
//!
//! Positions in the log cannot replace this. `etcdutl snapshot restore`, or a start on empty disks, gives another past
//! the same IDs, terms and indexes.

use super::Remains;
use backend::{RowCursor, row_key::RowKey};
use bytes::Bytes;
use mvcc::{KeyValueRef, Revision};
use sha2::{Digest, Sha256};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Likeness {
    Differs,
    /// Nothing differs, but compaction has removed the older source's last write from the newer one. The newer lacks `missing`
    /// of the older one's last writes to a key. It has either replaced them, or never had them.
    Hidden {
        missing: u64,
        /// False if they have no key in common, as after a start on empty disks.
        is_related: bool,
    },
    /// Nothing differs, and both have that write.
    SameWrite,
    /// Both have the same keys and values at the revision.
    SameState,
}

/// A row of the key bucket: one put or delete.
#[derive(PartialEq)]
struct Row {
    key: RowKey,
    value: Bytes,
}

impl Row {
    fn revision(&self) -> Revision {
        Revision::from(self.key)
    }
}

/// Skips the empty row with which a restore raises the revision.
fn next_write(rows: &mut RowCursor) -> backend::Result<Option<Row>> {
    while let Some((key, value)) = rows.next()? {
        if !value.is_empty() {
            return Ok(Some(Row { key, value }));
        }
    }
    Ok(None)
}

/// Walks the writes of two sources side by side.
struct Pairs {
    cursors: [RowCursor; 2],
    rows: [Option<Row>; 2],
}

impl Pairs {
    fn new(one: &Remains, other: &Remains) -> backend::Result<Pairs> {
        Ok(Pairs { cursors: [one.view.rows(0, 0)?, other.view.rows(0, 0)?], rows: [None, None] })
    }

    /// The next revision up to `last` that either source has, with the row of each.
    fn next(&mut self, last: i64) -> backend::Result<Option<(Revision, [Option<Row>; 2])>> {
        for (row, cursor) in self.rows.iter_mut().zip(&mut self.cursors).filter(|(row, _)| row.is_none()) {
            *row = next_write(cursor)?;
        }
        let at = self.rows.iter().flatten().map(Row::revision).min().filter(|at| at.main <= last);
        Ok(at.map(|at| (at, self.rows.each_mut().map(|row| row.take_if(|row| row.revision() == at)))))
    }
}

impl Remains {
    /// The first revision up to `last` at which the sources are proved to differ. Both may have gone on since.
    pub fn first_conflict(&self, other: &Remains, last: i64) -> backend::Result<Option<i64>> {
        let mut pairs = Pairs::new(self, other)?;
        while let Some((at, rows)) = pairs.next(last)? {
            let fits = match rows {
                [Some(own), None] => other.may_have_removed(&own)?,
                [None, Some(theirs)] => self.may_have_removed(&theirs)?,
                [own, theirs] => own == theirs,
            };
            if !fits {
                return Ok(Some(at.main));
            }
        }
        Ok(None)
    }

    /// A source that still has an earlier version of the key has never had this write.
    fn may_have_removed(&self, row: &Row) -> backend::Result<bool> {
        let at = row.revision();
        Ok(at.main <= self.compacted() && self.version(row, at.main)?.is_none_or(|kept| kept > at))
    }

    /// Compares the writes up to `revision`, which both sources must have reached.
    pub fn compare(&self, older: &Remains, revision: i64) -> backend::Result<Likeness> {
        // The versions that were current at `floor` must be in both sources. The other rows up to it may be compacted.
        let floor = self.compacted().max(older.compacted().min(revision));
        let is_exact = floor <= revision;
        let mut proof = is_exact.then_some(Likeness::SameState);
        let mut missing = 0;
        let mut is_related = false;

        let mut pairs = Pairs::new(self, older)?;
        while let Some((at, [new, old])) = pairs.next(revision)? {
            // A row that only one source has must be one that a compaction can have removed from the other.
            let fits = match (new, old) {
                (Some(new), None) => at.main <= older.compacted() && !self.is_current(&new, floor)?,
                (None, Some(old)) => {
                    let is_current = older.is_current(&old, floor.min(revision))?;
                    let kept = self.version(&old, floor)?;
                    let is_undeleted =
                        old.key.tombstone && kept.is_some() && older.version(&old, revision)?.is_none();
                    missing += u64::from(is_current || is_undeleted);

                    at.main <= self.compacted()
                        && kept.is_none_or(|kept| kept > at)
                        && !(is_exact && is_current)
                }
                (new, old) => {
                    if at.main == revision && !is_exact {
                        proof = Some(Likeness::SameWrite);
                    }
                    is_related = true;
                    new == old
                }
            };
            if !fits {
                return Ok(Likeness::Differs);
            }
        }

        // A key that was overwritten since still tells when it was created.
        while !is_exact && let Some((_, [new, _])) = pairs.next(i64::MAX)? {
            let Some(row) = new else { continue };
            let KeyValueRef { key, create_revision, .. } = KeyValueRef::decode(&row.value)?;
            let earlier = older.state.mvcc().find(key, revision.max(older.compacted()));
            if (1..=revision).contains(&create_revision) {
                if earlier.is_none_or(|earlier| earlier.created.main != create_revision) {
                    return Ok(Likeness::Differs);
                }
                is_related = true;
            }
        }

        Ok(proof.unwrap_or(Likeness::Hidden { missing, is_related }))
    }

    /// Hashes the current keys, the IDs of the leases, and the state of authentication. Restores store the result.
    pub(super) fn digest(&self) -> backend::Result<u64> {
        let mut hash = Sha256::new();
        let mut rows = self.view.rows(0, 0)?;
        while let Some(row) = next_write(&mut rows)? {
            if self.is_current(&row, self.state.revision())? {
                hash.update(&row.value);
            }
        }

        let mut leases: Vec<i64> = self.state.leases().iter().map(|lease| lease.id).collect();
        leases.sort_unstable();
        for id in leases {
            hash.update(id.to_be_bytes());
        }

        hash.update(self.state.auth().revision().to_be_bytes());
        hash.update([u8::from(self.state.auth().is_enabled())]);

        Ok(u64::from_be_bytes(*hash.finalize().first_chunk().expect("it has 32 bytes")))
    }

    fn compacted(&self) -> i64 {
        self.state.mvcc().compact_revision()
    }

    /// The version of the row's key at `revision`, or else at the oldest revision that can be read.
    fn version(&self, row: &Row, revision: i64) -> backend::Result<Option<Revision>> {
        let key = KeyValueRef::decode(&row.value)?.key;
        Ok(self.state.mvcc().row(key, revision.max(self.compacted())))
    }

    fn is_current(&self, row: &Row, revision: i64) -> backend::Result<bool> {
        Ok(self.version(row, revision)? == Some(row.revision()))
    }
}
