//! Makes the target's keys equal to the source's, while the source changes.
//!
//! Each job takes a revision `until`, after which the caller will pass every changed key again. So it may copy a newer value.
//!
//! A lock's holder is the key with the lowest create revision in its folder. So the leased keys of a folder are created in
//! the source's order. One that was created after `until` waits for the next job, since an
//! older one may not be known yet.

use std::{
    collections::{BTreeSet, VecDeque},
    mem,
};

use bytes::Bytes;
use futures_util::try_join;
use proto::{keys::KeyRange, mvccpb::KeyValue};
use terminal::{Progress, name};

use crate::{
    changes::Change,
    error::{Error, Result},
    party::Reader,
    writer::{Put, Writer, folder},
};

/// A leased key of the source, with the create revision of its copy, or 0 without one.
struct Leased {
    change: Change,
    copied_at: i64,
}

pub struct Copier<'a> {
    pub writer: Writer<'a>,
    /// A copy that was created up to this revision is written again, because a client may have seen a higher one.
    pub base: i64,
}

impl Copier<'_> {
    /// Compares all keys of `range`, and mends the target. Returns a key that differed although it has not changed since `until`.
    pub async fn reconcile(
        &self,
        range: KeyRange,
        until: i64,
        progress: &mut Progress,
    ) -> Result<Option<Bytes>> {
        let mut rows = self.writer.source.reader(range.clone(), false);
        let mut copies = Copies { reader: self.writer.target.reader(range, false), page: VecDeque::new() };
        let (mut leased, mut differing) = (Vec::new(), None);
        loop {
            let page = rows.page().await?;
            let (count, mut strays, mut puts, mut vacated) =
                (page.len(), Vec::new(), Vec::new(), BTreeSet::new());
            for row in page {
                let mut copy = self.seek(&mut copies, Some(&row.key), &mut strays).await?;
                strays.extend(copy.take_if(|copy| copy.create_revision <= self.base));
                let is_equal = copy.as_ref().is_some_and(|copy| is_copy(copy, &row));
                if !is_equal && row.mod_revision <= until {
                    differing.get_or_insert_with(|| row.key.clone());
                }

                if row.lease != 0 && row.create_revision > until {
                    continue;
                }
                if row.lease != 0 {
                    let (key, value_bytes) = (row.key[..].into(), row.value.len());
                    let copied_at = copy.as_ref().map_or(0, |copy| copy.create_revision);
                    leased.push(Leased {
                        change: Change { key, created: row.create_revision, value_bytes },
                        copied_at,
                    });
                }
                if !is_equal && (row.lease == 0 || copy.is_some()) {
                    vacated.extend(lost_lease(copy.as_ref(), &row));
                    puts.push(Put { row, is_ordered: false });
                }
            }

            if count == 0 {
                self.seek(&mut copies, None, &mut strays).await?;
                self.writer.delete(&mut strays).await?;
                self.copy_batches(misplaced(leased), 0, until).await?;
                return Ok(differing);
            }
            self.writer.delete(&mut strays).await?;
            self.put(&mut puts, vacated).await?;
            progress.add(count as u64);
        }
    }

    /// Returns the target's copy of `key`, and adds the target's keys before it to `strays`. `None` is the end of the range.
    async fn seek(
        &self,
        copies: &mut Copies<'_>,
        key: Option<&[u8]>,
        strays: &mut Vec<KeyValue>,
    ) -> Result<Option<KeyValue>> {
        loop {
            if copies.page.is_empty() {
                // Each of these keys holds its whole page in memory.
                self.writer.delete(strays).await?;
                copies.page = copies.reader.page().await?.into();
            }
            match copies.page.pop_front_if(|copy| key.is_none_or(|key| copy.key <= key)) {
                Some(copy) if Some(&copy.key[..]) != key => strays.push(copy),
                copy => return Ok(copy),
            }
        }
    }

    /// Copies the keys that have changed after `since`, and compares each copy.
    pub async fn copy(&self, changes: Vec<Change>, since: i64, until: i64) -> Result<()> {
        for folder in self.copy_batches(changes, since, until).await? {
            let range = KeyRange::prefix(if folder.len() > self.writer.source.prefix.len() {
                &folder
            } else {
                &self.writer.source.prefix
            });
            self.reconcile(range, until, &mut Progress::count("ordering a folder", 0)).await?;
        }
        Ok(())
    }

    /// Returns the folders in which an old key has got a lease, and so may be out of order.
    async fn copy_batches(
        &self,
        mut changes: Vec<Change>,
        since: i64,
        until: i64,
    ) -> Result<BTreeSet<Vec<u8>>> {
        changes.sort_unstable_by(|a, b| (a.created, &a.key).cmp(&(b.created, &b.key)));
        let mut unordered = BTreeSet::new();
        for batch in
            self.writer.sizes.batches(&changes, |change| (change.key.len() + change.value_bytes, None))
        {
            let keys = || batch.iter().map(|change| Bytes::copy_from_slice(&change.key));
            let (rows, copies) =
                try_join!(self.writer.source.get(keys(), false), self.writer.target.get(keys(), true))?;

            let (mut strays, mut puts, mut vacated) = (Vec::new(), Vec::new(), BTreeSet::new());
            for (row, copy) in rows.into_iter().zip(copies) {
                let Some(row) = row.filter(|row| row.lease == 0 || row.create_revision <= until) else {
                    strays.extend(copy);
                    continue;
                };
                let is_ordered = row.lease != 0 && row.create_revision > since;
                vacated.extend(lost_lease(copy.as_ref(), &row).filter(|_| !is_ordered));
                if is_ordered {
                    strays.extend(copy);
                } else if row.lease != 0 && copy.is_none_or(|copy| copy.lease == 0) {
                    unordered.insert(folder(&row.key).to_vec());
                }
                puts.push(Put { row, is_ordered });
            }

            self.writer.delete(&mut strays).await?;
            self.put(&mut puts, vacated).await?;
            self.compare(&puts).await?;
        }
        Ok(unordered)
    }

    /// Writes keys, and releases the leases that their earlier copies had.
    async fn put(&self, puts: &mut Vec<Put>, vacated: BTreeSet<i64>) -> Result<()> {
        self.writer.put(puts).await?;
        self.writer.target.release(self.writer.claim, vacated).await
    }

    async fn compare(&self, puts: &[Put]) -> Result<()> {
        let copies = self.writer.target.get(puts.iter().map(|put| put.row.key.clone()), false).await?;
        let differs = |(put, copy): &(&Put, Option<KeyValue>)| {
            !copy.as_ref().is_some_and(|copy| is_copy(copy, &put.row))
        };
        puts.iter().zip(copies).find(differs).map_or(Ok(()), |(put, _)| Err(difference(&put.row.key)))
    }
}

/// The target's keys, in order.
struct Copies<'a> {
    reader: Reader<'a>,
    page: VecDeque<KeyValue>,
}

pub fn difference(key: &[u8]) -> Error {
    Error::Passing(format!("the copy of the key {} differs from the source", name(key)))
}

/// The lease that a copy loses when `row` replaces it.
fn lost_lease(copy: Option<&KeyValue>, row: &KeyValue) -> Option<i64> {
    copy.map(|copy| copy.lease).filter(|id| ![0, row.lease].contains(id))
}

fn is_copy(copy: &KeyValue, row: &KeyValue) -> bool {
    copy.lease == row.lease && copy.value == row.value
}

/// Returns the keys to create again: in each folder, those from the first whose copy is missing or out of order.
fn misplaced(mut leased: Vec<Leased>) -> Vec<Change> {
    fn place(it: &Leased) -> (&[u8], i64, &[u8]) {
        (folder(&it.change.key), it.change.created, &it.change.key)
    }

    leased.sort_unstable_by(|a, b| place(a).cmp(&place(b)));
    for keys in leased.chunk_by_mut(|a, b| place(a).0 == place(b).0) {
        let mut last = 0;
        let kept = keys.iter().take_while(|it| it.copied_at > mem::replace(&mut last, it.copied_at)).count();
        keys[kept..].iter_mut().for_each(|it| it.copied_at = 0);
    }
    leased.into_iter().filter(|it| it.copied_at == 0).map(|it| it.change).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_created_again_from_its_first_misplaced_key() {
        let keys = [
            ("a/1", 1, 11),
            ("a/2", 3, 12),
            ("a/3", 2, 13),
            ("a/4", 4, 14),
            ("b/1", 5, 0),
            ("b/2", 6, 9),
            ("c", 7, 8),
        ];
        let leased = keys.map(|(key, created, copied_at)| Leased {
            change: Change { key: key.as_bytes().into(), created, value_bytes: 0 },
            copied_at,
        });
        let again: Vec<_> = misplaced(leased.into()).iter().map(|it| name(&it.key)).collect();
        assert_eq!(again, ["a/2", "a/4", "b/1", "b/2"]);
    }
}
