//! The replicated lease table: granted TTLs and attached keys, stored in the bucket `lease`. The leader tracks expiry
//! separately, in [`Deadlines`].
//!
//! The bucket does not store which keys are attached. That is rebuilt from the keys' own rows at startup. Invariants: a
//! key is attached to at most one lease, and that lease exists; the leases' key sets agree with `by_key`.

mod deadlines;

pub use deadlines::{CheckpointPlan, Deadlines, Renewal, Timing};

use crate::{Error, Reject, rows};
use backend::{Bucket, Buffer, ReadTx};
use bytes::Bytes;
use proto::{Message, leasepb};
use shares::Hold;
use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

/// Maximum TTL of a lease in seconds.
pub const TTL_MAX_S: i64 = 9_000_000_000;

/// An applied lease change, to be passed to [`Deadlines::observe`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Granted { id: i64, ttl: i64 },
    Revoked { id: i64 },
    Checkpointed { ids: Vec<i64> },
}

#[derive(Debug)]
pub struct Lease {
    /// The lease ID. It is never 0, and may be negative.
    pub id: i64,
    /// The granted TTL in seconds.
    pub ttl: i64,
    /// Seconds remaining at the last checkpoint; 0 if there is none.
    pub remaining_ttl: i64,
    /// Attached keys, ascending.
    pub keys: BTreeSet<Bytes>,
    /// Counts the lease for its holder while it has no keys. Only the member that was asked for the lease knows the holder.
    hold: Option<Hold>,
}

impl Lease {
    fn new(id: i64, ttl: i64, remaining_ttl: i64) -> Lease {
        Lease { id, ttl, remaining_ttl, keys: BTreeSet::new(), hold: None }
    }

    fn update_hold(&mut self) {
        if let Some(hold) = &mut self.hold {
            hold.set(self.keys.is_empty().into());
        }
    }

    /// The TTL in seconds with which a new leader restarts the lease.
    pub fn effective_ttl(&self) -> i64 {
        if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl }
    }

    fn row(&self) -> Bytes {
        let row = leasepb::Lease { id: self.id, ttl: self.ttl, remaining_ttl: self.remaining_ttl };
        row.encode_to_vec().into()
    }
}

/// All leases.
#[derive(Debug, Default)]
pub struct Leases {
    by_id: BTreeMap<i64, Lease>,
    /// The lease ID of each attached key.
    by_key: BTreeMap<Bytes, i64>,
    /// Minimum TTL in seconds; shorter TTLs are raised to it.
    ttl_min_s: i64,
    /// The number of leases that have keys.
    keyed: usize,
}

impl Leases {
    /// Loads the leases and attaches their keys. Stored TTLs are also raised to the minimum.
    pub(crate) fn restore(
        read_tx: &ReadTx,
        ttl_min_s: i64,
        attachments: Vec<(Bytes, i64)>,
    ) -> Result<Leases, Error> {
        let mut leases = Leases { ttl_min_s, ..Leases::default() };
        for (_, row) in rows::all(read_tx, Bucket::Lease)? {
            let leasepb::Lease { id, ttl, remaining_ttl } =
                leasepb::Lease::decode(row).map_err(|e| Error::row(Bucket::Lease, e))?;
            leases.by_id.insert(id, Lease::new(id, ttl.max(ttl_min_s), remaining_ttl));
        }

        for (key, id) in attachments {
            leases.attach(&key, id);
        }
        Ok(leases)
    }

    pub fn get(&self, id: i64) -> Option<&Lease> {
        self.by_id.get(&id)
    }

    /// The lease a key is attached to.
    pub fn of_key(&self, key: &[u8]) -> Option<i64> {
        self.by_key.get(key).copied()
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The number of leases without keys.
    #[inline]
    pub fn empty_count(&self) -> usize {
        self.len() - self.keyed
    }

    /// Gives a lease its holder, for whom it counts as 1 whenever it has no keys. This changes no replicated state.
    pub(crate) fn set_hold(&mut self, id: i64, hold: Hold) {
        if let Some(lease) = self.by_id.get_mut(&id) {
            lease.hold = Some(hold);
            lease.update_hold();
        }
    }

    /// All leases, in ascending order of ID.
    pub fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.by_id.values()
    }

    /// Grants a lease and returns its actual TTL in seconds. ID 0 is rejected; the API layer replaces it beforehand.
    pub(crate) fn grant(&mut self, buffer: &mut Buffer, id: i64, ttl: i64) -> Result<i64, Reject> {
        if id == 0 {
            return Err(Reject::LeaseNotFound);
        }
        if ttl > TTL_MAX_S {
            return Err(Reject::LeaseTtlTooLarge);
        }
        let Entry::Vacant(entry) = self.by_id.entry(id) else { return Err(Reject::LeaseExists) };

        let lease = entry.insert(Lease::new(id, ttl.max(self.ttl_min_s), 0));
        buffer.put(Bucket::Lease, rows::be64(id as u64), lease.row());
        Ok(lease.ttl)
    }

    /// Removes a lease and returns its keys, which the caller must delete in the same batch.
    pub(crate) fn remove(&mut self, buffer: &mut Buffer, id: i64) -> Result<BTreeSet<Bytes>, Reject> {
        let lease = self.by_id.remove(&id).ok_or(Reject::LeaseNotFound)?;
        for key in &lease.keys {
            self.by_key.remove(key);
        }
        self.keyed -= usize::from(!lease.keys.is_empty());
        buffer.delete(Bucket::Lease, rows::be64(id as u64));
        Ok(lease.keys)
    }

    /// Records the remaining TTL in seconds; 0 clears it. With `persist`, also updates the lease's row in the database.
    /// An unknown lease is ignored.
    pub(crate) fn checkpoint(&mut self, buffer: &mut Buffer, id: i64, remaining_ttl: i64, persist: bool) {
        let Some(lease) = self.by_id.get_mut(&id) else { return };
        lease.remaining_ttl = remaining_ttl;
        if persist {
            buffer.put(Bucket::Lease, rows::be64(id as u64), lease.row());
        }
    }

    /// Moves a key to `lease`. With 0 or an unknown lease, the key is only detached, and the result is false.
    pub(crate) fn attach(&mut self, key: &[u8], lease: i64) -> bool {
        self.detach(key);
        if lease == 0 {
            return false;
        }
        let Some(lease) = self.by_id.get_mut(&lease) else { return false };

        // Copy the key, so that it does not keep its whole log entry in memory.
        let key = Bytes::copy_from_slice(key);
        self.by_key.insert(key.clone(), lease.id);
        lease.keys.insert(key);
        if lease.keys.len() == 1 {
            lease.update_hold();
            self.keyed += 1;
        }
        true
    }

    pub(crate) fn detach(&mut self, key: &[u8]) {
        if let Some(id) = self.by_key.remove(key) {
            let lease = self.by_id.get_mut(&id).expect("a key is attached to a lease that exists");
            lease.keys.remove(key);
            if lease.keys.is_empty() {
                // An emptied set would keep its node, which is larger than the lease.
                lease.keys = BTreeSet::new();
                lease.update_hold();
                self.keyed -= 1;
            }
        }
    }
}
