//! Copies of a database that changes meanwhile, and files with lost pages. The report must explain every wrong key.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use backend::{
    Bucket, Committer, meta,
    row_key::{self, RowKey},
};
use bolt::{Store, loose::Pages};
use bytes::Bytes;
use disk::{Disk as _, OpenMode, sim::SimDisk};
use proto::{Message as _, mvccpb::KeyValue};
use seeded::Rng;

use crate::{finds::Finds, rebuild, report::Report, rows::Rows};

const PAGE: usize = 4096;

struct Source {
    rng: Rng,
    disk: SimDisk,
    store: Store,
    /// Every row that was ever written.
    history: BTreeMap<RowKey, KeyValue>,
    revision: i64,
    compacted: i64,
}

impl Source {
    fn new(seed: u64) -> Source {
        let disk = SimDisk::new();
        let mut store =
            Store::open(Arc::new(disk.clone()), Path::new("db"), bolt::Options::default()).unwrap();
        let mut tx = store.begin();
        Bucket::ALL.iter().for_each(|bucket| tx.create_bucket_if_missing(bucket.name()).unwrap());
        tx.commit().unwrap();
        let mut source =
            Source { rng: Rng::new(seed), disk, store, history: BTreeMap::new(), revision: 1, compacted: 0 };
        for round in 1..=source.rng.between(20, 200) {
            source.write();
            if round % 50 == 0 && !seed.is_multiple_of(3) {
                source.compact();
            }
        }
        source
    }

    fn write(&mut self) {
        let mut tx = self.store.begin();
        for _ in 0..self.rng.between(1, 6) {
            self.revision += 1;
            for sub in 0..*self.rng.pick(&[1, 1, 1, 5]) {
                let row = RowKey { main: self.revision, sub, tombstone: self.rng.percent(25) };
                let key = format!("{sub}/{}", self.rng.below(150)).into();
                let value = vec![row.main as u8; *self.rng.pick(&[10, 500, 900, 5000])].into();
                let kv = KeyValue { key, value, mod_revision: row.main, ..KeyValue::default() };
                tx.put(b"key", row.encode(&mut Default::default()), &kv.encode_to_vec()).unwrap();
                self.history.insert(row, kv);
            }
        }
        tx.put(b"meta", meta::CONSISTENT_INDEX, &self.revision.to_be_bytes()).unwrap();
        tx.commit().unwrap();
    }

    fn compact(&mut self) {
        let revision = self.revision - 10;
        self.compacted = revision;
        let last = self.last_rows(revision);
        let mut tx = self.store.begin();
        for (row, kv) in self.history.iter().filter(|(row, _)| row.main < revision) {
            if row.tombstone || last[&kv.key] != *row {
                tx.delete(b"key", row.encode(&mut Default::default())).unwrap();
            }
        }
        for mark in [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT] {
            tx.put(b"meta", mark, &row_key::encode_put(revision, 0)).unwrap();
        }
        tx.commit().unwrap();
    }

    fn last_rows(&self, revision: i64) -> BTreeMap<Bytes, RowKey> {
        self.history
            .iter()
            .filter(|(row, _)| row.main <= revision)
            .map(|(row, kv)| (kv.key.clone(), *row))
            .collect()
    }

    /// Reads the file from its start, and commits `commits` times after each twenty pages.
    fn copy(&mut self, commits: u64) -> Vec<u8> {
        let file = self.disk.open(Path::new("db"), OpenMode::Read).unwrap();
        let mut bytes = vec![0; self.store.reader().size() as usize + 100 * PAGE];
        for (index, piece) in bytes.chunks_mut(20 * PAGE).enumerate() {
            file.read_at(piece, (index * 20 * PAGE) as u64).unwrap();
            (0..commits).for_each(|_| self.write());
        }
        bytes
    }

    /// Returns the report, and the number of keys that are not as at its revision.
    fn salvage(&self, bytes: &[u8], revision: Option<i64>) -> (Report, usize) {
        let disk = SimDisk::new();
        disk.open(Path::new("copy"), OpenMode::Create).unwrap().write_at(bytes, 0).unwrap();
        let pages = Pages::open(&disk, Path::new("copy")).unwrap();
        let finds = Finds::collect(&pages).unwrap();
        let rows = Rows::choose(&finds);
        let mut target = Committer::open(Arc::new(disk), Path::new("new"), bolt::Options::default()).unwrap();
        let report =
            rebuild::write(&pages, &finds, &rows, revision.unwrap_or(rows.revision()), &mut target).unwrap();
        let mut found = BTreeMap::new();
        let keep = |row: &[u8], value: &[u8]| {
            let row = RowKey::read(row).unwrap();
            let kv = KeyValue::decode(value).unwrap();
            assert_eq!(self.history[&row], kv);
            found.extend((!row.tombstone).then_some((kv.key, row)));
        };
        target.reader().for_each(b"key", keep).unwrap();
        let mut wrong = self.last_rows(report.revision);
        wrong.retain(|key, row| found.get(key) != Some(&*row).filter(|row| !row.tombstone));
        for (key, row) in &wrong {
            let is_in_gap = report.lost.iter().chain(&report.unknown).any(|range| range.contains(&row.main));
            assert!(
                is_in_gap || report.maybe_deleted.contains(&key.to_vec()),
                "{key:?} {row:?} {:?}\n{}",
                found.get(key),
                report.text()
            );
        }
        (report, wrong.len())
    }
}

fn sources() -> impl Iterator<Item = Source> {
    (0..sample::size(12, 400)).map(Source::new)
}

#[test]
fn an_intact_file_leaves_no_doubt() {
    for mut source in sources() {
        let copy = source.copy(0);
        let (report, wrong) = source.salvage(&copy, None);
        assert_eq!(
            (report.revision, wrong, report.text().lines().count()),
            (source.revision, 0, 2),
            "{}",
            report.text()
        );
        assert_eq!(source.salvage(&copy, Some(source.revision - 5)).1, 0);
    }
}

#[test]
fn a_torn_copy_loses_only_the_writes_around_its_time() {
    let mut gaps = 0;
    for mut source in sources() {
        let start = source.revision;
        let commits = source.rng.between(1, 3);
        let copy = source.copy(commits);
        let (report, _) = source.salvage(&copy, None);
        // A copy without any root since the last compaction cannot tell its removals from losses.
        let unseen = if report.compacted < Some(source.compacted) { source.compacted } else { 0 };
        let mut lost = report.lost.iter().cloned().flatten();
        assert!(
            lost.all(|revision| revision > start - 20 || revision < unseen),
            "{start} {unseen} {}",
            report.text()
        );
        gaps += report.lost.len();
    }
    assert!(gaps > 0);
}

#[test]
fn lost_pages_are_reported() {
    let mut wrong = 0;
    for mut source in sources() {
        let mut copy = source.copy(0);
        let percent = *source.rng.pick(&[1, 10, 50]);
        for page in copy.chunks_mut(PAGE) {
            if source.rng.percent(percent) {
                page[40] ^= 1;
            }
        }
        wrong += source.salvage(&copy, None).1;
        copy.truncate(copy.len() / 2 + 7);
        wrong += source.salvage(&copy, None).1;
    }
    assert!(wrong > 0);
}

#[test]
fn authentication_is_kept_or_reported() {
    let root = proto::authpb::User { name: "root".into(), ..Default::default() }.encode_to_vec();
    // Large rows give each bucket a page of its own.
    let [in_users, in_switch] = ["u", "s"].map(|letter| letter.repeat(2000));
    for (is_enabled, spoiled, may_open_cluster) in [
        (1, None, false),
        (1, Some(&in_users), true),
        (1, Some(&in_switch), true),
        (0, Some(&in_users), false),
    ] {
        let mut source = Source::new(0);
        let mut tx = source.store.begin();
        let other =
            proto::authpb::User { name: "z".into(), password: in_users.clone().into(), ..Default::default() };
        tx.put(b"authUsers", b"root", &root).unwrap();
        tx.put(b"authUsers", b"z", &other.encode_to_vec()).unwrap();
        tx.put(b"auth", b"authEnabled", &[is_enabled]).unwrap();
        tx.put(b"auth", b"filler", in_switch.as_bytes()).unwrap();
        tx.commit().unwrap();
        // The older root must not have whole buckets from before.
        source.write();

        let mut copy = source.copy(0);
        if let Some(text) = spoiled {
            let at = copy.windows(text.len()).position(|bytes| bytes == text.as_bytes()).unwrap();
            copy[at] ^= 1;
        }
        assert_eq!(source.salvage(&copy, None).0.may_open_cluster, may_open_cluster);
    }
}
