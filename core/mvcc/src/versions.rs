//! The current and the earlier, uncompacted versions of keys.
//!
//! The current version is stored in the index itself. Earlier versions are in separate lists, which only historical
//! reads and compaction access. Invariant: the revisions of a key ascend.

mod dropped;
mod list;

pub(crate) use dropped::Dropped;

use self::list::VersionList;
use crate::{Error, Revision, error::corrupt, lists::Lists};
use backend::row_key::RowKey;

/// Number of superseded key versions that are buffered before they are appended to their keys' lists. The lists are
/// scattered in memory, and appending in a batch lets the CPU cache misses overlap.
const PENDING_MAX: usize = 64;

/// [`KeyState::version`] of a tombstone.
const DELETED: i64 = -1;

const NO_LIST: u32 = u32::MAX;

/// One version of a key, corresponding to one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyState {
    main: i64,
    /// Main revision of the put that created the key.
    pub created: i64,
    /// Number of puts of the key, counted from the put that created it; [`DELETED`] for a tombstone.
    pub version: i64,
    sub: u32,
    /// Identifies the key's list of earlier versions in [`EarlierVersions`]; `NO_LIST` if it has none.
    list: u32,
}

/// The version of a key that is visible at some revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub modified: Revision,
    /// Main revision of the put that created the key.
    pub created: i64,
    pub version: i64,
    /// True if this is the key's newest version. Only [`EarlierVersions::find`] sets it.
    pub is_latest: bool,
}

impl KeyState {
    /// The state that a stored row describes. An error means that the file is corrupt.
    pub fn read(row: RowKey, created: i64, version: i64) -> Result<KeyState, Error> {
        let sub = u32::try_from(row.sub).map_err(|_| corrupt(format!("change {} of a revision", row.sub)))?;
        let (created, version) = if row.tombstone { (0, DELETED) } else { (created, version) };
        Ok(KeyState { main: row.main, created, version, sub, list: NO_LIST })
    }

    /// The first put of a key.
    pub fn first(at: Revision) -> KeyState {
        KeyState { main: at.main, created: at.main, version: 1, sub: sub(at), list: NO_LIST }
    }

    /// The state after a further put at `at`.
    pub fn put(&self, at: Revision) -> KeyState {
        let first = KeyState::first(at);
        if self.is_live() {
            KeyState { created: self.created, version: self.version + 1, ..first }
        } else {
            first
        }
    }

    pub fn tombstone(at: Revision) -> KeyState {
        KeyState { created: 0, version: DELETED, ..KeyState::first(at) }
    }

    pub fn is_live(&self) -> bool {
        self.version != DELETED
    }

    /// Converts this version of a key to a lookup result; `None` if it is a tombstone.
    pub fn found(&self) -> Option<Found> {
        self.is_live().then(|| Found {
            modified: self.at(),
            created: self.created,
            version: self.version,
            is_latest: false,
        })
    }

    pub fn row(&self) -> RowKey {
        RowKey { tombstone: !self.is_live(), ..self.at().into() }
    }

    fn is_before(&self, change: Revision) -> bool {
        self.main < change.main || (self.main == change.main && i64::from(self.sub) < change.sub)
    }

    fn at(&self) -> Revision {
        Revision { main: self.main, sub: i64::from(self.sub) }
    }
}

fn sub(at: Revision) -> u32 {
    at.sub.try_into().expect("an entry changes fewer keys than that")
}

/// The earlier versions of all keys, one list per key, oldest first.
#[derive(Debug, Default)]
pub(crate) struct EarlierVersions {
    lists: Lists<VersionList>,
    /// Superseded versions that are not yet appended to their keys' lists. They are newer than the versions in the lists.
    pending: Vec<KeyState>,
}

impl EarlierVersions {
    /// Saves the key's current state `now` as an earlier version, and overwrites it with `by`.
    pub fn replace(&mut self, now: &mut KeyState, by: KeyState) {
        assert!((now.main, now.sub) < (by.main, by.sub), "revision {}.{} does not ascend", by.main, by.sub);
        if now.list == NO_LIST {
            now.list = self.lists.insert() as u32;
        }

        self.pending.push(*now);
        *now = KeyState { list: now.list, ..by };
        if self.pending.len() == PENDING_MAX {
            self.flush_pending();
        }
    }

    pub fn flush_pending(&mut self) {
        for list in self.pending.iter().filter_map(|state| self.lists.get(state.list as usize)) {
            list.prefetch_end();
        }

        for state in self.pending.drain(..) {
            self.lists.get_mut(state.list as usize).expect("a key has its list").push(state);
        }
    }

    /// The key's state just before the revision `before`; `None` if it did not exist.
    pub fn find(&self, now: &KeyState, before: Revision) -> Option<Found> {
        if now.is_before(before) {
            return now.found().map(|found| Found { is_latest: true, ..found });
        }

        // The versions in `pending` are newer than those in the key's list, so search them first.
        let list = self.lists.get(now.list as usize)?;
        let is_visible = |state: &&KeyState| state.list == now.list && state.is_before(before);
        if let Some(state) = self.pending.iter().rfind(is_visible) {
            return state.found();
        }
        list.get(list.count_before(before).checked_sub(1)?).found()
    }

    /// The rows of the key's versions from the main revision `from` on, oldest first.
    pub fn rows_from(&self, now: KeyState, from: i64) -> impl Iterator<Item = RowKey> {
        let first = Revision { main: from, sub: 0 };
        let list = self.lists.get(now.list as usize).into_iter();
        let listed =
            list.flat_map(move |list| (list.count_before(first)..list.len()).map(|index| list.get(index)));
        let pending = self.pending.iter().copied().filter(move |state| state.list == now.list);
        listed.chain(pending).chain([now]).filter(move |state| state.main >= from).map(|state| state.row())
    }

    /// Drops the key's versions that a compaction at `revision` makes unreachable.
    /// Returns true if no version is left.
    ///
    /// The rule is that of etcd 3.5.16 and later: keep the newest version up to `revision`, but keep a tombstone only
    /// if it is exactly at `revision`.
    ///
    /// One case differs from etcd. If the transaction at `revision` deletes a key and puts it again, both rows are
    /// kept. etcd deletes the new row, although its index still refers to it.
    pub fn compact(&mut self, now: &mut KeyState, revision: i64, dropped: &mut Dropped) -> bool {
        self.flush_pending();

        if let Some(list) = self.lists.get_mut(now.list as usize) {
            let gone = if now.main < revision { list.len() } else { unreachable(list, now, revision) };
            if gone == list.len() {
                dropped.add_list(self.lists.remove(now.list as usize));
                now.list = NO_LIST;
            } else {
                dropped.add_list(list.remove_oldest(gone));
                dropped.has_survivor |= list.get(0).main <= revision;
            }
        }

        let is_gone = now.main < revision && !now.is_live();
        if is_gone {
            dropped.add(now.row());
        }
        dropped.has_survivor |= now.main <= revision && !is_gone;
        is_gone
    }
}

/// The number of oldest versions in `list` that no read at `revision` or later can see. `now` is the key's current
/// version, which is not in the list and is not older than `revision`.
fn unreachable(list: &VersionList, now: &KeyState, revision: i64) -> usize {
    let before = list.count_before(Revision { main: revision, sub: 0 });
    let until = list.count_before(Revision::after(revision));
    match (before..until).find(|index| !list.get(*index).is_live()) {
        // A tombstone exactly at `revision` is kept, with all that follows it.
        Some(tombstone) => tombstone,
        None if now.main == revision => until,
        // A read at `revision` sees the newest version up to it, if that is a put.
        None if until > 0 && list.get(until - 1).is_live() => until - 1,
        None => until,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a key's history from a script such as `2 3 5t 8.1`. Each word is the revision of a put, or of a tombstone
    /// if it ends in `t`. A sub-revision follows a dot.
    fn key(script: &str) -> (KeyState, EarlierVersions) {
        let mut earlier = EarlierVersions::default();
        let mut now: Option<KeyState> = None;
        for word in script.split(' ') {
            let (number, tombstone) = word.strip_suffix('t').map_or((word, false), |n| (n, true));
            let (main, sub) = number.split_once('.').unwrap_or((number, "0"));
            let at = Revision { main: main.parse().unwrap(), sub: sub.parse().unwrap() };
            let next = match &now {
                _ if tombstone => KeyState::tombstone(at),
                Some(now) => now.put(at),
                None => KeyState::first(at),
            };
            match &mut now {
                Some(now) => earlier.replace(now, next),
                None => now = Some(next),
            }
        }
        (now.unwrap(), earlier)
    }

    fn name(at: Revision) -> String {
        if at.sub == 0 { format!("{}", at.main) } else { format!("{}.{}", at.main, at.sub) }
    }

    fn show(now: &KeyState, earlier: &EarlierVersions) -> String {
        let list = earlier.lists.get(now.list as usize).into_iter().flat_map(VersionList::iter);
        let one = |state: KeyState| name(state.at()) + if state.is_live() { "" } else { "t" };
        list.chain([*now]).map(one).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_key_with_one_version_costs_32_bytes() {
        assert_eq!(size_of::<KeyState>(), 32);
    }

    #[test]
    fn finds_the_state_at_every_revision() {
        let (now, mut earlier) = key("2 3 5t 8 8.1 9t 9.1");
        let expected = [
            (1, None),
            (2, Some((2, 0, 2, 1))),
            (3, Some((3, 0, 2, 2))),
            (4, Some((3, 0, 2, 2))),
            (5, None),
            (7, None),
            (8, Some((8, 1, 8, 2))),
            (9, Some((9, 1, 9, 1))),
            (99, Some((9, 1, 9, 1))),
        ];
        // In the first iteration, the earlier versions are still buffered in `pending`. In the second, they are in the key's
        // list.
        for _ in 0..2 {
            for (revision, state) in expected {
                let found = earlier.find(&now, Revision::after(revision));
                let found = found.map(|f| (f.modified.main, f.modified.sub, f.created, f.version));
                assert_eq!(found, state, "at {revision}");
            }
            earlier.flush_pending();
        }
    }

    /// Columns: history, compaction revision, remaining history, kept revisions. The rule is the one in etcd's
    /// documentation and tests.
    #[test]
    fn compaction_keeps_what_etcd_keeps() {
        let table = [
            ("1 2 3t 4 5t", 0, "1 2 3t 4 5t", ""),
            ("1 2 3t 4 5t", 1, "1 2 3t 4 5t", "1"),
            ("1 2 3t 4 5t", 2, "2 3t 4 5t", "2"),
            ("1 2 3t 4 5t", 3, "3t 4 5t", "3"),
            ("1 2 3t 4 5t", 4, "4 5t", "4"),
            ("1 2 3t 4 5t", 5, "5t", "5"),
            ("1 2 3t 4 5t", 6, "", ""),
            ("1 2 3t 7", 5, "7", ""),
            ("1 2 3t 7", 7, "7", "7"),
            ("2", 1, "2", ""),
            ("2", 2, "2", "2"),
            ("2", 3, "2", "2"),
            ("2 4", 9, "4", "4"),
            ("5t", 5, "5t", "5"),
            ("5t", 6, "", ""),
            ("2 5t 5.1 5.2t 5.3", 5, "5t 5.1 5.2t 5.3", "5 5.1 5.2 5.3"),
            ("2 5 5.1 6", 5, "5.1 6", "5.1"),
        ];
        for (script, revision, left, kept) in table {
            let (mut now, mut earlier) = key(script);
            let mut dropped = Dropped::default();
            let empty = earlier.compact(&mut now, revision, &mut dropped);
            assert_eq!(
                if empty { String::new() } else { show(&now, &earlier) },
                left,
                "{script} at {revision}"
            );
            assert_eq!(dropped.has_survivor, !kept.is_empty(), "{script} at {revision}");
            dropped.file(usize::MAX);
            let gone = std::iter::from_fn(|| dropped.pop_if(|_| true));
            let gone: String =
                gone.map(|row| name(row.into()) + if row.tombstone { "t " } else { " " }).collect();
            assert_eq!((gone + left).trim_end(), script, "at {revision}");
            assert_eq!(earlier.lists.len(), usize::from(left.contains(' ')), "{script} at {revision}");
        }
    }

    #[test]
    fn version_and_creation_survive_compaction() {
        let (mut now, mut earlier) = key("2 3 4 7");
        earlier.compact(&mut now, 4, &mut Dropped::default());
        let found =
            Found { modified: Revision { main: 4, sub: 0 }, created: 2, version: 3, is_latest: false };
        assert_eq!(earlier.find(&now, Revision::after(4)), Some(found));
        earlier.compact(&mut now, 8, &mut Dropped::default());
        assert_eq!(now.put(Revision { main: 9, sub: 0 }).version, 5);
    }

    /// No request produces a sub-revision this large, but a damaged file may contain one.
    #[test]
    fn a_sub_revision_above_32_bits_is_rejected() {
        for (sub, fits) in [(i64::from(u32::MAX), true), (i64::from(u32::MAX) + 1, false)] {
            let row = RowKey { main: 9, sub, tombstone: false };
            let read = KeyState::read(row, 3, 1 << 40).ok().and_then(|state| state.found());
            let found = Found { modified: row.into(), created: 3, version: 1 << 40, is_latest: false };
            assert_eq!(read, fits.then_some(found));
        }
    }
}
