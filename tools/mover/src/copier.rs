//! Makes the target's keys equal to the source's, while the source changes.
//!
//! Each job takes a revision `until`, after which the caller will pass every changed key again. So it may copy a newer value.
//!
//! A lock's holder is the key with the lowest create revision in its folder. So the leased keys of a folder are created in
//! the source's order, each in a transaction of its own. One that was created after `until` waits for the next job, since an
//! older one may not be known yet.

use std::{
    collections::{BTreeSet, HashMap, HashSet, VecDeque},
    mem,
};

use bytes::Bytes;
use client::{EtcdError, method};
use futures_util::{StreamExt as _, TryStreamExt as _, stream, try_join};
use messages::moves::Report;
use proto::{
    etcdserverpb::{LeaseGrantRequest, PutRequest, request_op::Request},
    keys::KeyRange,
    mvccpb::KeyValue,
};
use terminal::{Progress, name};

use crate::{
    changes::Change,
    error::{Error, Result},
    party::{Claim, Party, Reader, delete},
};

/// The bytes of keys and values in one transaction. A larger one would delay the other tenants' writes.
const BATCH_BYTES_MAX: usize = 512 << 10;
const BATCH_KEYS_MAX: usize = 512;
/// The bytes that one operation adds to a request, besides its key and value.
const OPERATION_BYTES: usize = 32;
/// The transactions in flight whose order does not matter.
const BATCHES_IN_FLIGHT: usize = 4;
/// The requests for leases in flight.
pub const LEASES_IN_FLIGHT: usize = 64;

/// The size of a transaction that every member of both clusters accepts.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    keys_max: usize,
    /// The bytes of a key and its value that fit into one request to the target.
    pub row_bytes_max: usize,
}

impl Sizes {
    pub fn of(prefix: &[u8], source: &[Report], target: &[Report]) -> Sizes {
        /// A request's header and its compare, without the prefix.
        const GUARD_BYTES: usize = 256;

        let keys_max = source.iter().chain(target).map(|it| it.txn_ops_max).fold(BATCH_KEYS_MAX, usize::min);
        let request_bytes = target.iter().map(|report| report.request_bytes_max).min().unwrap_or(0);
        Sizes {
            keys_max: keys_max.max(1),
            row_bytes_max: request_bytes.saturating_sub(GUARD_BYTES + prefix.len()),
        }
    }

    /// Cuts `items` into batches, and keeps their order. `describe` returns an item's bytes, and a folder that no other item
    /// of its batch may have.
    fn batches<T>(self, items: &[T], describe: impl Fn(&T) -> (usize, Option<&[u8]>)) -> Vec<&[T]> {
        let mut batches = Vec::new();
        let (mut start, mut bytes, mut folders) = (0, 0, HashSet::new());
        for (at, item) in items.iter().enumerate() {
            let (size, folder) = describe(item);
            let is_full = at - start == self.keys_max
                || bytes + size + OPERATION_BYTES > BATCH_BYTES_MAX.min(self.row_bytes_max)
                || folder.is_some_and(|folder| folders.contains(folder));
            if is_full && at > start {
                batches.push(&items[start..at]);
                (start, bytes) = (at, 0);
                folders.clear();
            }
            bytes += size + OPERATION_BYTES;
            folders.extend(folder);
        }
        batches.extend(Some(&items[start..]).filter(|rest| !rest.is_empty()));
        batches
    }
}

/// A leased key of the source, with the create revision of its copy, or 0 without one.
struct Leased {
    change: Change,
    copied_at: i64,
}

/// A key to write.
struct Put {
    row: KeyValue,
    /// True if the put creates a leased key, whose order matters.
    is_ordered: bool,
}

pub struct Copier<'a> {
    pub source: &'a Party,
    pub target: &'a Party,
    pub claim: Claim,
    /// A copy that was created up to this revision is written again, because a client may have seen a higher one.
    pub base: i64,
    pub sizes: Sizes,
}

impl Copier<'_> {
    /// Compares all keys of `range`, and mends the target. Returns a key that differed although it has not changed since `until`.
    pub async fn reconcile(
        &self,
        range: KeyRange,
        until: i64,
        progress: &mut Progress,
    ) -> Result<Option<Bytes>> {
        let mut rows = self.source.reader(range.clone(), false);
        let mut copies = Copies { reader: self.target.reader(range, false), page: VecDeque::new() };
        let (mut leased, mut differing) = (Vec::new(), None);
        loop {
            let page = rows.page().await?;
            let (count, mut strays, mut puts) = (page.len(), Vec::new(), Vec::new());
            for row in page {
                let mut copy = self.seek(&mut copies, Some(&row.key), &mut strays).await?;
                strays
                    .extend(copy.take_if(|copy| copy.create_revision <= self.base).map(|_| row.key.clone()));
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
                    puts.push(Put { row, is_ordered: false });
                }
            }

            if count == 0 {
                self.seek(&mut copies, None, &mut strays).await?;
                self.delete(&mut strays).await?;
                self.copy_batches(misplaced(leased), 0, until).await?;
                return Ok(differing);
            }
            self.delete(&mut strays).await?;
            self.put(&mut puts, BATCHES_IN_FLIGHT).await?;
            progress.add(count as u64);
        }
    }

    /// Returns the target's copy of `key`, and adds the target's keys before it to `strays`. `None` is the end of the range.
    async fn seek(
        &self,
        copies: &mut Copies<'_>,
        key: Option<&[u8]>,
        strays: &mut Vec<Bytes>,
    ) -> Result<Option<KeyValue>> {
        loop {
            if copies.page.is_empty() {
                // Each of these keys holds its whole page in memory.
                self.delete(strays).await?;
                copies.page = copies.reader.page().await?.into();
            }
            match copies.page.pop_front_if(|copy| key.is_none_or(|key| copy.key <= key)) {
                Some(copy) if Some(&copy.key[..]) != key => strays.push(copy.key),
                copy => return Ok(copy),
            }
        }
    }

    /// Copies the keys that have changed after `since`, and compares each copy.
    pub async fn copy(&self, changes: Vec<Change>, since: i64, until: i64) -> Result<()> {
        for folder in self.copy_batches(changes, since, until).await? {
            let range = KeyRange::prefix(if folder.len() > self.source.prefix.len() {
                &folder
            } else {
                &self.source.prefix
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
        for batch in self.sizes.batches(&changes, |change| (change.key.len() + change.value_bytes, None)) {
            let keys = || batch.iter().map(|change| Bytes::copy_from_slice(&change.key));
            let (rows, copies) = try_join!(self.source.get(keys(), false), self.target.get(keys(), true))?;

            let (mut strays, mut puts) = (Vec::new(), Vec::new());
            for (row, copy) in rows.into_iter().zip(copies) {
                let Some(row) = row.filter(|row| row.lease == 0 || row.create_revision <= until) else {
                    strays.extend(copy.map(|copy| copy.key));
                    continue;
                };
                let is_ordered = row.lease != 0 && row.create_revision > since;
                if is_ordered {
                    strays.extend(copy.map(|copy| copy.key));
                } else if row.lease != 0 && copy.is_none_or(|copy| copy.lease == 0) {
                    unordered.insert(folder(&row.key).to_vec());
                }
                puts.push(Put { row, is_ordered });
            }

            self.delete(&mut strays).await?;
            self.put(&mut puts, 1).await?;
            self.compare(&puts).await?;
        }
        Ok(unordered)
    }

    async fn compare(&self, puts: &[Put]) -> Result<()> {
        let copies = self.target.get(puts.iter().map(|put| put.row.key.clone()), false).await?;
        let differs = |(put, copy): &(&Put, Option<KeyValue>)| {
            !copy.as_ref().is_some_and(|copy| is_copy(copy, &put.row))
        };
        puts.iter().zip(copies).find(differs).map_or(Ok(()), |(put, _)| Err(difference(&put.row.key)))
    }

    async fn delete(&self, keys: &mut Vec<Bytes>) -> Result<()> {
        for batch in self.sizes.batches(&mem::take(keys), |key| (key.len(), None)) {
            self.target
                .write(self.claim, batch.iter().map(|key| delete(&KeyRange::one(key.clone()))).collect())
                .await?;
        }
        Ok(())
    }

    /// Writes keys with their leases. It drops a key from `puts` whose lease has ended at the source, which has deleted it.
    async fn put(&self, puts: &mut Vec<Put>, in_flight: usize) -> Result<()> {
        let ids: BTreeSet<i64> = puts.iter().map(|put| put.row.lease).filter(|id| *id != 0).collect();
        let copies = stream::iter(ids).map(|id| self.copy_lease(id)).buffer_unordered(LEASES_IN_FLIGHT);
        let ttls: HashMap<i64, i64> = copies.try_filter_map(async |lease| Ok(lease)).try_collect().await?;
        puts.retain(|put| put.row.lease == 0 || ttls.contains_key(&put.row.lease));

        let batches = self.sizes.batches(puts, |Put { row, is_ordered }| {
            (row.key.len() + row.value.len(), is_ordered.then(|| folder(&row.key)))
        });
        stream::iter(batches)
            .map(|batch| self.put_batch(batch, &ttls))
            .buffered(in_flight)
            .try_collect()
            .await
    }

    async fn put_batch(&self, batch: &[Put], ttls: &HashMap<i64, i64>) -> Result<()> {
        let write = || {
            let put = |Put { row, .. }: &Put| {
                let (key, value) = (row.key.clone(), row.value.clone());
                Request::RequestPut(PutRequest { key, value, lease: row.lease, ..PutRequest::default() })
            };
            self.target.write(self.claim, batch.iter().map(put).collect())
        };

        loop {
            match write().await {
                // A lease at the target can expire while it has no key there.
                Err(Error::Call(_, error)) if error.is(EtcdError::LeaseNotFound) => {
                    let ids: BTreeSet<i64> =
                        batch.iter().map(|put| put.row.lease).filter(|id| *id != 0).collect();
                    let grants = stream::iter(ids).map(|id| self.grant(id, ttls[&id]));
                    grants.buffer_unordered(LEASES_IN_FLIGHT).try_collect::<()>().await?;
                }
                written => return written.map(drop),
            }
        }
    }

    /// Makes sure that the target has a lease. Returns its ID and TTL, or `None` if it has ended at the source.
    async fn copy_lease(&self, id: i64) -> Result<Option<(i64, i64)>> {
        let (lease, copy) = try_join!(self.source.lease(id, false), self.target.lease(id, false))?;
        let Some(ttl) = lease.map(|lease| lease.granted_ttl) else { return Ok(None) };
        match copy {
            None => self.grant(id, ttl).await?,
            Some(copy) if copy.granted_ttl < ttl => return Err(taken_lease(id)),
            Some(_) => {}
        }
        Ok(Some((id, ttl)))
    }

    async fn grant(&self, id: i64, ttl: i64) -> Result<()> {
        match self.target.call(&method::LEASE_GRANT, LeaseGrantRequest { id, ttl }).await {
            Err(Error::Call(_, error)) if error.is(EtcdError::LeaseExists) => Ok(()),
            granted => granted.map(drop),
        }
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

pub fn taken_lease(id: i64) -> Error {
    Error::Refused(format!(
        "the target has another lease with the ID {id:x}, and a moved lease must keep its ID; wait until one of them has ended"
    ))
}

fn is_copy(copy: &KeyValue, row: &KeyValue) -> bool {
    copy.lease == row.lease && copy.value == row.value
}

/// A key up to its last slash.
fn folder(key: &[u8]) -> &[u8] {
    &key[..key.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)]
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

    #[test]
    fn a_batch_ends_at_a_limit_and_before_a_second_key_of_a_folder() {
        let items = [(1, ""), (1, ""), (1, ""), (1, "a"), (1, "b"), (1, "a"), (5000, ""), (1, "")];
        let batches = Sizes { keys_max: 3, row_bytes_max: 1000 }
            .batches(&items, |(bytes, folder)| (*bytes, Some(folder.as_bytes()).filter(|it| !it.is_empty())));
        assert_eq!(batches.iter().map(|batch| batch.len()).collect::<Vec<_>>(), [3, 2, 1, 1, 1]);
    }
}
