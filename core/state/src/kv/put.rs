//! Applies puts. A put writes a row, updates the key index, and attaches the key to its lease.

use super::{
    KvStore, decode_row,
    draft::{Draft, Part},
};
use crate::{Error, Failure, Leases, Reject, Reply, command::Put};
use mvcc::Write;
use proto::mvccpb::KeyValue;

impl KvStore {
    pub(crate) fn put(&mut self, request: Put<'_>) -> Result<Reply, Failure> {
        check(&self.leases, request, |key| self.mvcc.row(key, self.mvcc.revision()).is_some())?;

        let mut write = self.mvcc.write(&mut self.buffer);
        let draft = execute(&mut write, &mut self.leases, request);
        write.end();
        Ok(Reply::Put(self.respond_to_write(draft?)?))
    }
}

/// Rejects a put whose lease is unknown, or that uses `ignore_value` or `ignore_lease` on a missing key.
pub(super) fn check(
    leases: &Leases,
    request: Put<'_>,
    exists: impl FnOnce(&[u8]) -> bool,
) -> Result<(), Reject> {
    if request.lease != 0 && leases.get(request.lease).is_none() {
        return Err(Reject::LeaseNotFound);
    }
    if (request.ignore_value || request.ignore_lease) && !exists(request.key) {
        return Err(Reject::KeyNotFound);
    }
    Ok(())
}

/// Executes a put that passed [`check`].
#[inline(always)]
pub(super) fn execute(write: &mut Write<'_>, leases: &mut Leases, request: Put<'_>) -> Result<Draft, Error> {
    let Put { key, mut value, mut lease, prev_kv, ignore_value, ignore_lease } = request;
    let previous = if prev_kv || ignore_value || ignore_lease {
        write.count_range();
        write.row(key)
    } else {
        None
    };

    let kept;
    if ignore_value || ignore_lease {
        // The key existed when the transaction was validated, but an earlier open-ended delete in the same transaction may
        // have removed it. `ignore_value` then gives an empty value, and `ignore_lease` no lease. Go etcd crashes in this
        // case.
        kept = match previous {
            Some(at) => decode_row(write.value(at).map_err(Error::from_mvcc)?)?,
            None => KeyValue::default(),
        };
        if ignore_value {
            value = &kept.value;
        }
        if ignore_lease {
            lease = kept.lease;
        }
    }

    // With `ignore_lease`, the lease ID comes from the key's stored row, and that lease may not exist. Validation has
    // checked only a lease that the request itself names.
    let is_attached = leases.attach(key, lease);
    assert!(is_attached || lease == 0 || ignore_lease, "the lease of a put exists");
    write.put(key, value, lease);

    let previous = if prev_kv { previous } else { None };
    Ok(Draft { revision: write.revision(), part: Part::Put { previous } })
}
