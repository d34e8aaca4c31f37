//! Writes keys and leases to the target, in transactions of bounded size.
//!
//! The leased keys of one folder are created in transactions of their own, so that they get distinct revisions. Such a
//! transaction does not wait for the response to the one before. Instead, it compares that the earlier key exists.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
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

use crate::{
    error::{Error, Result},
    party::{Claim, LEASES_IN_FLIGHT, Party, delete, leases_of},
};

/// The bytes of keys and values in one transaction. A larger one would delay the other tenants' writes.
const BATCH_BYTES_MAX: usize = 512 << 10;
const BATCH_KEYS_MAX: usize = 512;
/// The bytes that one operation adds to a request, besides its key and value.
const OPERATION_BYTES: usize = 32;
/// The transactions in flight of keys whose order does not matter. Ordered ones are small, and are all sent at once.
const BATCHES_IN_FLIGHT: usize = 4;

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
    pub fn batches<T>(self, items: &[T], describe: impl Fn(&T) -> (usize, Option<&[u8]>)) -> Vec<&[T]> {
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

/// A key to write.
pub struct Put {
    pub row: KeyValue,
    /// True if the put creates a leased key, whose order matters.
    pub is_ordered: bool,
}

#[derive(Clone, Copy)]
pub struct Writer<'a> {
    pub source: &'a Party,
    pub target: &'a Party,
    pub claim: Claim,
    pub sizes: Sizes,
}

impl Writer<'_> {
    /// Deletes copies, and the leases that they leave without a key.
    pub async fn delete(&self, copies: &mut Vec<KeyValue>) -> Result<()> {
        let copies = mem::take(copies);
        for batch in self.sizes.batches(&copies, |copy| (copy.key.len(), None)) {
            let deletes = batch.iter().map(|copy| delete(&KeyRange::one(copy.key.clone()))).collect();
            self.target.write(self.claim, deletes).await?;
        }
        self.target.release(self.claim, leases_of(&copies)).await
    }

    /// Writes keys with their leases. It drops a key from `puts` whose lease has ended at the source, which has deleted it.
    pub async fn put(&self, puts: &mut Vec<Put>) -> Result<()> {
        let ids = leases_of(puts.iter().map(|put| &put.row));
        let copies = stream::iter(ids).map(|id| self.copy_lease(id)).buffer_unordered(LEASES_IN_FLIGHT);
        let ttls: HashMap<i64, i64> = copies.try_filter_map(async |lease| Ok(lease)).try_collect().await?;
        puts.retain(|put| put.row.lease == 0 || ttls.contains_key(&put.row.lease));

        let batches = self.sizes.batches(puts, |Put { row, is_ordered }| {
            (row.key.len() + row.value.len(), is_ordered.then(|| folder(&row.key)))
        });
        let in_flight = if puts.iter().any(|put| put.is_ordered) { batches.len() } else { BATCHES_IN_FLIGHT };
        let (mut rest, mut window) = (&batches[..], batches.len());
        while !rest.is_empty() {
            let mut last = None;
            let writes = rest.iter().take(window).map(|batch| {
                let after = last;
                last = batch.iter().rfind(|put| put.is_ordered).map(|put| &put.row.key).or(after);
                self.put_batch(batch, after, &ttls)
            });
            // All responses are awaited, so that no write is left to land on a newer value.
            let written: Vec<bool> = stream::iter(writes).buffered(in_flight).try_collect().await?;
            let done = written.iter().take_while(|is_written| **is_written).count();
            if done == 0 {
                return Err(Error::Overtaken);
            }
            (rest, window) = (&rest[done..], 2 * done);
        }
        Ok(())
    }

    /// Returns false if the key `after` does not exist yet, or the claim is lost.
    async fn put_batch(
        &self,
        batch: &[Put],
        after: Option<&Bytes>,
        ttls: &HashMap<i64, i64>,
    ) -> Result<bool> {
        let put = |Put { row, .. }: &Put| {
            let (key, value) = (row.key.clone(), row.value.clone());
            Request::RequestPut(PutRequest { key, value, lease: row.lease, ..PutRequest::default() })
        };

        loop {
            match self.target.write_after(self.claim, after, batch.iter().map(put).collect()).await {
                // A lease at the target can expire while it has no key there.
                Err(Error::Call(_, error)) if error.is(EtcdError::LeaseNotFound) => {
                    let ids: BTreeSet<i64> = leases_of(batch.iter().map(|put| &put.row));
                    let grants = stream::iter(ids).map(|id| self.grant(id, ttls[&id]));
                    grants.buffer_unordered(LEASES_IN_FLIGHT).try_collect::<()>().await?;
                }
                written => return written,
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

pub fn taken_lease(id: i64) -> Error {
    Error::Refused(format!(
        "the target has another lease with the ID {id:x}, and a moved lease must keep its ID; wait until one of them has ended"
    ))
}

/// A key up to its last slash.
pub fn folder(key: &[u8]) -> &[u8] {
    &key[..key.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_ends_at_a_limit_and_before_a_second_key_of_a_folder() {
        let items = [(1, ""), (1, ""), (1, ""), (1, "a"), (1, "b"), (1, "a"), (5000, ""), (1, "")];
        let batches = Sizes { keys_max: 3, row_bytes_max: 1000 }
            .batches(&items, |(bytes, folder)| (*bytes, Some(folder.as_bytes()).filter(|it| !it.is_empty())));
        assert_eq!(batches.iter().map(|batch| batch.len()).collect::<Vec<_>>(), [3, 2, 1, 1, 1]);
    }
}
