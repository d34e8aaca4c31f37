//! Reads over the index that may be taken in turns, so that a long one never holds up applies.

use crate::{
    Error, KeyInfo, KeyRange, Mvcc, RangeEnd, Reject, Revision, error::corrupt, key::Key, versions::Found,
};
use backend::Buffer;
use bytes::Bytes;

/// What is noted of the keys a scan finds: of so many at most, the first in key order. `usize::MAX`: of all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Collect {
    #[default]
    Nothing,
    /// Where their rows are: all that is needed to answer with these.
    Rows(usize),
    Keys(usize),
}

/// A range over the index.
#[derive(Debug)]
pub struct Scan {
    /// The revision read at; fixed when the scan begins, so turns see one state.
    pub revision: i64,
    /// What comes first of all that it does not see.
    before: Revision,
    pub hits: Hits,
    /// True when the range has been walked to its end.
    pub done: bool,
    range: KeyRange,
    /// The last key walked; `None` before the first.
    resume: Option<Key>,
}

/// What a scan has found so far. Keys and rows may be taken out between turns.
#[derive(Clone, Debug, Default)]
pub struct Hits {
    /// Keys in the range, noted or not.
    pub count: i64,
    /// By [`Note::Keys`], ascending.
    pub keys: Vec<KeyInfo>,
    /// By [`Note::Rows`], in key order.
    pub rows: Vec<Revision>,
    collect: Collect,
    key_bytes: usize,
}

impl Scan {
    /// A scan at a revision that is pinned, or readable until the scan is done. Walks nothing yet.
    pub fn new(range: KeyRange, revision: i64, collect: Collect) -> Scan {
        Scan::before(range, Revision::after(revision), collect)
    }

    /// The same as keys were just before a change, which may be one of several in an entry. The revision before the change's is
    /// pinned.
    pub fn before(range: KeyRange, change: Revision, collect: Collect) -> Scan {
        let hits = Hits { collect, ..Hits::default() };
        Scan { revision: change.main - 1, before: change, hits, done: false, range, resume: None }
    }
}

impl Hits {
    /// Memory it holds, about.
    pub fn bytes(&self) -> usize {
        self.keys.capacity() * size_of::<KeyInfo>()
            + self.key_bytes
            + self.rows.capacity() * size_of::<Revision>()
    }

    fn collect(&mut self, key: &[u8], found: Found) {
        match self.collect {
            Collect::Keys(limit) if (self.count as usize) < limit => {
                self.key_bytes += key.len();
                self.keys.push(KeyInfo::new(Bytes::copy_from_slice(key), found));
            }
            Collect::Rows(limit) if (self.count as usize) < limit => self.rows.push(found.modified),
            Collect::Nothing | Collect::Rows(_) | Collect::Keys(_) => {}
        }
        self.count += 1;
    }
}

impl Mvcc {
    /// Resolves a requested revision as [`Mvcc::readable`] does, and has compaction keep what reads at it need, until
    /// [`Mvcc::unpin`].
    pub fn pin(&mut self, revision: i64) -> Result<i64, Reject> {
        let revision = self.readable(revision)?;
        *self.pins.entry(revision).or_default() += 1;
        Ok(revision)
    }

    /// Once for each pin. Values found are fetched before, or from a view taken before.
    pub fn unpin(&mut self, revision: i64) {
        let pins = self.pins.get_mut(&revision).expect("a pin is taken back once");
        *pins -= 1;
        if *pins == 0 {
            self.pins.remove(&revision);
        }
    }

    /// Walks at most `keys` index keys of the scan; the number it walked.
    pub fn step_scan(&self, scan: &mut Scan, keys: usize) -> usize {
        let Scan { before, hits, done, range, resume, .. } = scan;
        if *done {
            return 0;
        }
        let mut walked = 0;
        let mut visit = |key: &[u8], found: Option<Found>| {
            walked += 1;
            if let Some(found) = found {
                hits.collect(key, found);
            }
        };
        if range.end == RangeEnd::Single {
            visit(&range.key, self.index.find_before(&range.key, *before));
            *done = true;
        } else {
            *resume = self.index.walk(range, resume.as_ref(), keys, *before, |key, found| {
                visit(key.as_slice(), found);
            });
            *done = resume.is_none();
        }
        walked
    }

    /// How many keys of the index a walk of the range meets, deleted ones too; none are counted beyond `max`.
    pub fn keys_within(&self, range: &KeyRange, max: usize) -> usize {
        let mut keys = 0;
        self.index.walk(range, None, max, Revision::after(self.current), |_, _| keys += 1);
        keys
    }

    /// One key at a readable revision.
    pub fn find(&self, key: &[u8], revision: i64) -> Option<KeyInfo> {
        let found = self.index.find(key, revision)?;
        Some(KeyInfo::new(Bytes::copy_from_slice(key), found))
    }

    /// The row of one key at a readable revision. Cheaper than [`Mvcc::find`].
    pub fn row(&self, key: &[u8], revision: i64) -> Option<Revision> {
        Some(self.index.find(key, revision)?.modified)
    }

    /// Reads the row of what a key is now, if it was read lately: [`Mvcc::remember`].
    pub fn read_cached(&mut self, key: &[u8]) -> Option<&[u8]> {
        let row = self.row_cache.get(key)?;
        self.operations.count_read(1);
        Some(row)
    }

    /// For a [`Mvcc::read_recent`] that comes soon.
    pub fn fetch_recent(&self, key: &[u8]) {
        self.row_cache.prefetch(key);
    }

    /// Keeps a copy of a row at hand that holds what a key is now.
    pub fn cache_row(&mut self, row: &[u8]) {
        self.row_cache.put(row);
    }

    /// The encoded `mvccpb.KeyValue` of a row that the index named.
    pub fn value(&self, buffer: &Buffer, revision: Revision) -> Result<Bytes, Error> {
        Ok(buffer.row(revision.into())?.ok_or_else(|| missing(revision))?)
    }

    /// As [`Mvcc::value`], but `None` if the file would have to be read.
    pub fn value_in_memory(&self, buffer: &Buffer, revision: Revision) -> Result<Option<Bytes>, Error> {
        match buffer.row_in_memory(revision.into()) {
            Some(None) => Err(missing(revision).into()),
            row => Ok(row.flatten()),
        }
    }
}

fn missing(at: Revision) -> backend::Error {
    corrupt(format!("the row of revision {}.{} is missing", at.main, at.sub))
}
