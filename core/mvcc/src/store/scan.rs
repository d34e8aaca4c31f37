//! Reads of the key index. A long scan is spread over several turns of the main loop, so that it does not delay applies.
//!
//! Revisions are immutable, so a scan needs no copy of the index; it only pins its revision against compaction.

use super::counts::Count;
use crate::{
    Error, KeyInfo, KeyRange, Mvcc, RangeEnd, Reject, Revision, error::corrupt, key::Key,
    row_cache::RowCache, versions::Found,
};
use backend::Buffer;
use bytes::Bytes;

/// Even if a scan's limit is lower, one step may walk this many index keys, because most of them may be deleted keys that do
/// not count towards the limit.
const PAGE_KEYS_MIN: usize = 64;

/// Selects the data that a scan collects for each key. The number in a variant is a limit: `Rows(10)` collects data for
/// only the first ten keys of the range. Use `usize::MAX` for all keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Collect {
    #[default]
    Nothing,
    /// Only the revision of each key's row, which is enough to build a response.
    Rows(usize),
    /// A [`KeyInfo`] for each key.
    Keys(usize),
}

impl Collect {
    /// The maximum number of keys to collect; `None` if the scan collects all keys or none.
    fn limit(self) -> Option<usize> {
        match self {
            Collect::Rows(limit) | Collect::Keys(limit) if limit < usize::MAX => Some(limit),
            Collect::Nothing | Collect::Rows(_) | Collect::Keys(_) => None,
        }
    }
}

/// A resumable scan of a key range.
#[derive(Debug)]
pub struct Scan {
    /// The revision being read. It is fixed at the start, so that all steps see the same state.
    pub revision: i64,
    /// The first revision that this scan does not see (exclusive upper bound).
    before: Revision,
    pub hits: Hits,
    /// True when all keys of the range are counted.
    pub done: bool,
    range: KeyRange,
    /// The last key walked; `None` before the first.
    resume: Option<Key>,
    /// The last key collected, once the number of collected keys has reached the limit.
    limit_key: Option<Key>,
    /// A cached count from the scan of an earlier page: how many keys of the range follow a certain key. This scan need not
    /// walk those keys to count them.
    known: Option<Box<Count>>,
    /// The number of keys in the whole range. It is set early if the walk reaches a key for which the number of following
    /// keys is cached (`known`).
    total: Option<i64>,
}

/// The results of a scan so far. The caller may drain `keys` and `rows` between steps.
#[derive(Clone, Debug, Default)]
pub struct Hits {
    /// Number of keys found, whether collected or not.
    pub count: i64,
    /// Filled by [`Collect::Keys`], in key order.
    pub keys: Vec<KeyInfo>,
    /// Filled by [`Collect::Rows`], in key order.
    pub rows: Vec<Revision>,
    collect: Collect,
    key_bytes: usize,
}

impl Scan {
    /// Prepares a scan. `revision` must be pinned or otherwise stay readable until the scan is done.
    pub fn new(range: KeyRange, revision: i64, collect: Collect) -> Scan {
        Scan::before(range, Revision::after(revision), collect)
    }

    /// Prepares a scan of the state just before `change`, which may be in the middle of a transaction. The revision
    /// `change.main - 1` must be pinned.
    pub fn before(range: KeyRange, change: Revision, collect: Collect) -> Scan {
        let hits = Hits { collect, ..Hits::default() };
        Scan {
            revision: change.main - 1,
            before: change,
            hits,
            done: false,
            range,
            resume: None,
            limit_key: None,
            known: None,
            total: None,
        }
    }

    /// The last key that the scan has collected, once the number of collected keys has reached the scan's limit; `None`
    /// until then.
    pub fn limit_key(&self) -> Option<&[u8]> {
        self.limit_key.as_ref().map(Key::as_slice)
    }
}

impl Hits {
    /// Approximate heap memory in bytes.
    pub fn bytes(&self) -> usize {
        self.keys.capacity() * size_of::<KeyInfo>()
            + self.key_bytes
            + self.rows.capacity() * size_of::<Revision>()
    }

    /// Keeps the collected `keys` for which `is_kept` returns true. It is called for each, in order.
    pub fn retain(&mut self, is_kept: impl FnMut(&KeyInfo) -> bool) {
        self.keys.retain(is_kept);
        self.key_bytes = self.keys.iter().map(|info| info.key.len()).sum();
    }

    /// False if further keys are only counted.
    fn wants_more(&self) -> bool {
        matches!(self.collect, Collect::Rows(limit) | Collect::Keys(limit) if (self.count as usize) < limit)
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
    /// Checks that `revision` is readable and returns it, or the current one for 0 or less. That revision is protected from
    /// physical compaction until [`Mvcc::unpin`].
    pub fn pin(&mut self, revision: i64) -> Result<i64, Reject> {
        let revision = self.readable(revision)?;
        *self.pins.entry(revision).or_default() += 1;
        Ok(revision)
    }

    /// Releases a revision that [`Mvcc::pin`] has protected. Compaction may then delete the rows that a scan has found at
    /// that revision, so read their values, or take a read snapshot of the database, before this call.
    pub fn unpin(&mut self, revision: i64) {
        let pins = self.pins.get_mut(&revision).expect("a pin is taken back once");
        *pins -= 1;
        if *pins == 0 {
            self.pins.remove(&revision);
        }
    }

    /// Advances the scan by up to `keys` index keys, and returns how many it visited. A scan with a limit may visit fewer
    /// without being done.
    pub fn step_scan(&self, scan: &mut Scan, mut keys: usize) -> usize {
        let Scan { before, hits, done, range, resume, limit_key, known, total, .. } = scan;
        if *done {
            return 0;
        }
        if range.end == RangeEnd::Single {
            if let Some(found) = self.index.find_before(&range.key, *before) {
                hits.collect(&range.key, found);
            }
            *done = true;
            return 1;
        }

        let limit = hits.collect.limit();
        if limit.is_some() && resume.is_none() {
            *known = self.counts.nearest(range, *before).cloned().map(Box::new);
        }
        // The number of remaining keys is cached from an earlier page, so the scan can usually stop once it has collected
        // `limit` keys. Keep this step from walking far beyond that.
        if let (Some(limit), Some(_), None) = (limit, &known, &limit_key) {
            keys = keys.min(limit.max(PAGE_KEYS_MIN));
        }

        let mut walked = 0;
        *resume = self.index.walk(range, resume.as_ref(), keys, |key, latest| {
            walked += 1;
            if hits.wants_more() {
                let Some(found) = self.index.version_before(latest, *before) else { return };
                hits.collect(key.as_slice(), found);
            } else if self.index.existed_before(latest, *before) {
                hits.count += 1;
            } else {
                return;
            }

            if limit == Some(hits.count as usize) {
                *limit_key = Some(key.clone());
            }
            if let Some(known) = known.as_ref().filter(|known| total.is_none() && known.key == *key) {
                *total = Some(hits.count + known.following);
            }
        });

        *done = resume.is_none();
        if let (Some(total), Some(_)) = (*total, limit_key) {
            hits.count = total;
            *done = true;
        }
        walked
    }

    /// Caches how many keys follow the last key that a finished scan has collected. The scan for the next page of the
    /// range then need not count them again.
    pub fn remember_count(&mut self, scan: &Scan) {
        assert!(scan.done && scan.revision <= self.current, "the count is final");
        if let (Some(key), Some(limit)) = (scan.limit_key.clone(), scan.hits.collect.limit()) {
            let following = scan.hits.count - limit as i64;
            let count = Count { before: scan.before, end: scan.range.end.clone(), key, following };
            self.counts.add(count, scan.known.as_deref());
        }
    }

    /// Counts the index keys in a range, including deleted ones, up to `max`.
    pub fn keys_within(&self, range: &KeyRange, max: usize) -> usize {
        let mut keys = 0;
        self.index.walk(range, None, max, |_, _| keys += 1);
        keys
    }

    /// Looks up a key as of `revision`, which must be neither compacted nor in the future.
    pub fn find(&self, key: &[u8], revision: i64) -> Option<KeyInfo> {
        let found = self.index.find(key, revision)?;
        Some(KeyInfo::new(Bytes::copy_from_slice(key), found))
    }

    /// Like [`Mvcc::find`], but cheaper: returns only the revision of the row that holds the key's value.
    pub fn row(&self, key: &[u8], revision: i64) -> Option<Revision> {
        Some(self.index.find(key, revision)?.modified)
    }

    /// The key's current row, if it is in the row cache. A hit counts as a read in the metrics.
    pub fn read_cached(&mut self, key: &[u8]) -> Option<&[u8]> {
        self.row_cache.prefetch_expected();
        let row = self.row_cache.get(key)?;
        self.operations.count_read(1);
        Some(row)
    }

    /// Notes that [`Mvcc::read_cached`] will soon be called for `key`, so that its row can be prefetched into the CPU cache.
    pub fn expect_read(&mut self, key: &[u8]) {
        self.row_cache.expect(key);
    }

    /// Empties the row cache and sets its size in bytes. Nothing is cached before the first call.
    pub fn set_row_cache_bytes(&mut self, bytes: usize) {
        self.row_cache = RowCache::with_bytes(bytes);
    }

    /// Adds a row to the row cache. It must be the current version of its key.
    pub fn cache_row(&mut self, row: &[u8]) {
        self.row_cache.put(row);
    }

    /// The encoded `mvccpb.KeyValue` at a revision obtained from the index.
    pub fn value(&self, buffer: &Buffer, revision: Revision) -> Result<Bytes, Error> {
        Ok(buffer.row(revision.into())?.ok_or_else(|| missing(revision))?)
    }

    /// Like [`Mvcc::value`], but `None` if the file would have to be read.
    pub fn value_in_memory(&self, buffer: &Buffer, revision: Revision) -> Result<Option<Bytes>, Error> {
        match buffer.row_in_memory(revision.into()) {
            Some(None) => Err(missing(revision).into()),
            row => Ok(row.flatten()),
        }
    }
}

pub(crate) fn missing(at: Revision) -> backend::Error {
    corrupt(format!("the row of revision {}.{} is missing", at.main, at.sub))
}
