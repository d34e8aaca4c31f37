//! Decides whether one copy of the database contains all writes of another, by comparing the key history that compaction
//! has left in each. A restore, the installation of a received snapshot and the deletion of old data all depend on this.
//!
//! Comparing raft log positions would not be enough. `etcdutl snapshot restore`, or a start on empty disks, produces a
//! different history with the same IDs, terms and indexes.
//!
//! Only the newer copy needs its in-memory key index. So the older copy can be that of a running member: a reader thread
//! compares it while the member keeps its index.

use backend::{RowCursor, View, row_key::RowKey};
use bytes::Bytes;
use mvcc::{KeyValueRef, Mvcc, Revision};
use sha2::{Digest, Sha256};
use state::{State, auth::Auth};
use std::collections::BTreeMap;

/// Whether a newer database continues the history of an older one. This decides whether the older one may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// The newer database is proven to have all writes of the older one.
    Contained,
    /// No difference was found, and both databases have a key that comes from the same write. But it is not proven that the
    /// newer has all writes of the older, because compaction has removed history, or because their users differ.
    Related,
    /// Nothing shows that the two databases have a common history, or reading one of them has failed.
    Unknown,
    Differs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Likeness {
    Differs,
    /// No difference was found, but compaction has removed the older database's last write from the newer database.
    /// `missing` counts the keys whose last write in the older database is absent from the newer. The newer has either
    /// overwritten those writes, or never had them.
    Hidden {
        missing: u64,
        /// False if the two databases have no key in common, as after a start on empty disks.
        is_related: bool,
    },
    /// No difference was found, and both databases have the same write at the compared revision.
    SameWrite,
    /// Both databases have the same keys and values at the compared revision.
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

    fn pair(&self) -> backend::Result<KeyValueRef<'_>> {
        KeyValueRef::decode(&self.value)
    }
}

/// Returns the next put or delete from the key bucket. Skips the empty row that a restore writes to bump the revision.
fn next_write(rows: &mut RowCursor) -> backend::Result<Option<Row>> {
    while let Some((key, value)) = rows.next()? {
        if !value.is_empty() {
            return Ok(Some(Row { key, value }));
        }
    }
    Ok(None)
}

/// Iterates over the key buckets of two databases side by side, in revision order.
struct Pairs {
    cursors: [RowCursor; 2],
    rows: [Option<Row>; 2],
}

impl Pairs {
    fn new(one: &Writes, other: &Writes) -> backend::Result<Pairs> {
        Ok(Pairs { cursors: [one.view.rows(0, 0)?, other.view.rows(0, 0)?], rows: [None, None] })
    }

    /// Returns the next revision, up to `last`, at which either database has a write, and each database's row at that revision.
    fn next(&mut self, last: i64) -> backend::Result<Option<(Revision, [Option<Row>; 2])>> {
        for (row, cursor) in self.rows.iter_mut().zip(&mut self.cursors).filter(|(row, _)| row.is_none()) {
            *row = next_write(cursor)?;
        }
        let at = self.rows.iter().flatten().map(Row::revision).min().filter(|at| at.main <= last);
        Ok(at.map(|at| (at, self.rows.each_mut().map(|row| row.take_if(|row| row.revision() == at)))))
    }
}

/// A read-only view of one database, with its revisions and users. Any thread can read it.
#[derive(Debug)]
pub struct Writes {
    view: View,
    revision: i64,
    compacted: i64,
    auth: Auth,
}

impl Writes {
    pub fn of(state: &mut State) -> Writes {
        Writes {
            view: state.view(),
            revision: state.revision(),
            compacted: state.mvcc().compact_revision(),
            auth: state.auth().clone(),
        }
    }
}

/// True if no client has ever stored a key or a user.
pub fn is_blank(state: &State) -> bool {
    state.revision() <= 1 && !state.auth().was_changed()
}

/// The last write to a key in the older of the two databases that are compared.
struct LastWrite {
    at: Revision,
    /// The key's create revision; `None` if the write deleted the key.
    created: Option<i64>,
}

/// A read-only view of one database, together with its in-memory key index.
#[derive(Clone, Copy)]
pub struct Indexed<'a> {
    pub writes: &'a Writes,
    pub mvcc: &'a Mvcc,
}

impl Indexed<'_> {
    pub fn continuity(self, older: &Writes) -> Continuity {
        let Writes { revision, auth, .. } = self.writes;
        if *revision < older.revision {
            return Continuity::Differs;
        }

        let (has_keys, is_related) = match self.compare(older, older.revision) {
            Err(_) => return Continuity::Unknown,
            Ok(Likeness::Differs) => return Continuity::Differs,
            Ok(Likeness::Hidden { missing, is_related }) => (missing == 0, is_related),
            Ok(Likeness::SameWrite | Likeness::SameState) => (true, older.revision > 1),
        };

        // The database keeps no history of users. So if the older database has auth changes, only identical users prove
        // that the newer one contains them.
        if has_keys && (!older.auth.was_changed() || auth.has_same_users(&older.auth)) {
            Continuity::Contained
        } else if is_related && auth.revision() >= older.auth.revision() {
            Continuity::Related
        } else {
            Continuity::Unknown
        }
    }

    /// Returns the first revision, up to `last`, at which the two databases are proven to differ. Both may have later writes.
    pub fn first_conflict(self, other: Indexed<'_>, last: i64) -> backend::Result<Option<i64>> {
        let mut pairs = Pairs::new(self.writes, other.writes)?;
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

    /// True if this database may lack the write `row` only because a compaction has removed it. If it still has an earlier
    /// version of that key, it has never had the write.
    fn may_have_removed(self, row: &Row) -> backend::Result<bool> {
        let at = row.revision();
        Ok(at.main <= self.writes.compacted && self.version(row, at.main)?.is_none_or(|kept| kept > at))
    }

    /// Compares this database's writes with those of `older`, up to `revision`. Both databases must have reached that revision.
    pub fn compare(self, older: &Writes, revision: i64) -> backend::Result<Likeness> {
        // The key versions that were current at revision `floor` must be in both databases. Compaction may have removed the
        // other rows up to that revision.
        let floor = self.writes.compacted.max(older.compacted.min(revision));
        let is_exact = floor <= revision;
        let last_writes = self.replaced_writes(older, floor.min(revision).max(older.compacted), revision)?;
        let mut proof = is_exact.then_some(Likeness::SameState);
        let mut missing = 0;
        let mut is_related = false;

        let mut pairs = Pairs::new(self.writes, older)?;
        while let Some((at, [new, old])) = pairs.next(revision)? {
            // A row that only one database has is a difference, unless a compaction can have removed it from the other database.
            let fits = match (new, old) {
                (Some(new), None) => at.main <= older.compacted && !self.is_current(&new, floor)?,
                (None, Some(old)) => {
                    // Only the older database has this row. If it is a deletion, `last_writes` lists it only if the key
                    // exists in the newer database.
                    let is_last = last_writes.get(old.pair()?.key).is_some_and(|last| last.at == at);
                    let kept = self.version(&old, floor)?;
                    missing += u64::from(is_last);

                    at.main <= self.writes.compacted
                        && kept.is_none_or(|kept| kept > at)
                        && !(is_exact && is_last && !old.key.tombstone)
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

        // Also check the newer database's later rows. Even if a key was overwritten after `revision`, its create revision
        // must match the older database's.
        while !is_exact && let Some((_, [new, _])) = pairs.next(i64::MAX)? {
            let Some(row) = new else { continue };
            let KeyValueRef { key, create_revision, .. } = row.pair()?;
            if (1..=revision).contains(&create_revision) {
                if last_writes.get(key).is_none_or(|last| last.created != Some(create_revision)) {
                    return Ok(Likeness::Differs);
                }
                is_related = true;
            }
        }

        Ok(proof.unwrap_or(Likeness::Hidden { missing, is_related }))
    }

    /// Returns, for each key of `older`, its last write up to revision `last`. To save memory, leaves out the writes up to
    /// `revision` that are still in effect in this database.
    fn replaced_writes(
        self,
        older: &Writes,
        last: i64,
        revision: i64,
    ) -> backend::Result<BTreeMap<Box<[u8]>, LastWrite>> {
        let mut writes = BTreeMap::new();
        let mut rows = older.view.rows(0, 0)?;
        while let Some(row) = next_write(&mut rows)?.filter(|row| row.key.main <= last) {
            let KeyValueRef { key, create_revision, .. } = row.pair()?;
            let still_holds = match row.key.tombstone {
                true => self.version(&row, last)?.is_none(),
                false => row.key.main <= revision && self.is_current(&row, self.writes.revision)?,
            };

            if still_holds {
                writes.remove(key);
            } else {
                let created = (!row.key.tombstone).then_some(create_revision);
                writes.insert(key.into(), LastWrite { at: row.revision(), created });
            }
        }
        Ok(writes)
    }

    /// Feeds the rows of the current keys into `hash`.
    pub(crate) fn hash_keys(
        self,
        hash: &mut Sha256,
        on_progress: &mut dyn FnMut(u64, u64),
    ) -> backend::Result<()> {
        let view = &self.writes.view;
        view.read_tx.begin_pass();
        let mut rows = view.rows(0, 0)?.in_runs();
        let mut current = self.mvcc.current_rows().peekable();
        let mut read_bytes = 0;
        while let Some((at, row)) = rows.next_borrowed()? {
            if current.next_if_eq(&at).is_some() {
                hash.update(row);
            }
            read_bytes += row.len() as u64;
            on_progress(read_bytes, view.read_tx.size_in_use());
        }

        // Each row of the index was read from this database.
        debug_assert!(current.next().is_none());
        Ok(())
    }

    /// Returns the revision of the version that the row's key had at `revision`. If `revision` is compacted, looks at the
    /// oldest readable revision instead.
    fn version(self, row: &Row, revision: i64) -> backend::Result<Option<Revision>> {
        Ok(self.mvcc.row(row.pair()?.key, revision.max(self.writes.compacted)))
    }

    fn is_current(self, row: &Row, revision: i64) -> backend::Result<bool> {
        Ok(self.version(row, revision)? == Some(row.revision()))
    }
}
