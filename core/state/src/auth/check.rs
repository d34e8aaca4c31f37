//! Permission checks, based on the caller's auth revision and the current roles.
//!
//! All checks pass while authentication is disabled.

use super::{Account, Auth, Caller, Refusal, ranges::Ranges};
use crate::{ApplyChecks, Leases, command::Put, lease::Lease};
use bytes::Bytes;
use proto::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest, request_op::Request};

/// The kind of access to keys that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

impl Account {
    fn ranges(&self, access: Access) -> &Ranges {
        match access {
            Access::Read => &self.reads,
            Access::Write => &self.writes,
        }
    }
}

impl Auth {
    /// Requires an authenticated caller, with any roles.
    pub fn check_authenticated(&self, caller: &Caller) -> Result<(), Refusal> {
        if self.enabled && caller.revision == 0 { Err(Refusal::UserEmpty) } else { Ok(()) }
    }

    /// Requires a user with the role `root`.
    pub fn check_root(&self, caller: &Caller) -> Result<(), Refusal> {
        if !self.enabled {
            return Ok(());
        }
        if caller.name.is_empty() {
            return Err(Refusal::UserEmpty);
        }

        let account = self.users.get(&caller.name).ok_or(Refusal::UserNotFound)?;
        if account.is_root { Ok(()) } else { Err(Refusal::Denied) }
    }

    /// Requires `access` to a key or range, given as in a request.
    pub fn check(
        &self,
        caller: &Caller,
        access: Access,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), Refusal> {
        if !self.enabled {
            return Ok(());
        }

        let account = self.current_account(caller)?;
        if account.is_root || account.ranges(access).cover(key, range_end) {
            Ok(())
        } else {
            Err(Refusal::Denied)
        }
    }

    /// Returns the caller's account. Fails if the caller has no credentials, or if they predate the last change of
    /// users or roles.
    fn current_account(&self, caller: &Caller) -> Result<&Account, Refusal> {
        if caller.revision == 0 {
            return Err(Refusal::UserEmpty);
        }
        if caller.revision < self.revision {
            return Err(Refusal::OldRevision);
        }
        self.users.get(&caller.name).ok_or(Refusal::Denied)
    }

    /// Requires `access` to all of `keys`, or the role `root`.
    pub fn check_keys<'a>(
        &self,
        caller: &Caller,
        access: Access,
        mut keys: impl Iterator<Item = &'a Bytes>,
    ) -> Result<(), Refusal> {
        if self.check_root(caller).is_ok() {
            return Ok(());
        }
        keys.try_for_each(|key| self.check(caller, access, key, b""))
    }

    /// Requires `access` to all keys attached to `leases`, or the role `root`. The cost depends on the number of the user's
    /// permitted ranges, not on the number of keys.
    pub fn check_leased<'a>(
        &self,
        caller: &Caller,
        access: Access,
        leases: impl IntoIterator<Item = &'a Lease>,
    ) -> Result<(), Refusal> {
        if self.check_root(caller).is_ok() {
            return Ok(());
        }

        for lease in leases.into_iter().filter(|lease| !lease.keys.is_empty()) {
            if !self.current_account(caller)?.ranges(access).cover_all(&lease.keys) {
                return Err(Refusal::Denied);
            }
        }
        Ok(())
    }

    /// Requires write access to all keys of the lease, because revoking it deletes them. An unknown lease has no keys.
    pub fn check_lease(&self, caller: &Caller, leases: &Leases, lease: i64) -> Result<(), Refusal> {
        self.check_leased(caller, Access::Write, leases.get(lease))
    }

    pub(crate) fn check_revoke(
        &self,
        caller: &Caller,
        leases: &Leases,
        lease: i64,
        checks: ApplyChecks,
    ) -> Result<(), Refusal> {
        // In etcd before 3.4.27 and 3.5.10, even root needs the current auth revision to revoke a lease with keys.
        if self.enabled
            && checks <= ApplyChecks::CurrentRoot
            && leases.get(lease).is_some_and(|lease| !lease.keys.is_empty())
        {
            self.current_account(caller)?;
        }

        self.check_lease(caller, leases, lease)
    }

    pub(crate) fn check_put(
        &self,
        caller: &Caller,
        leases: &Leases,
        request: Put<'_>,
    ) -> Result<(), Refusal> {
        self.check(caller, Access::Write, request.key, b"")?;
        self.check_lease(caller, leases, request.lease)?;
        if request.prev_kv { self.check(caller, Access::Read, request.key, b"") } else { Ok(()) }
    }

    pub(crate) fn check_delete(&self, caller: &Caller, request: &DeleteRangeRequest) -> Result<(), Refusal> {
        self.check(caller, Access::Write, &request.key, &request.range_end)?;
        if request.prev_kv {
            self.check(caller, Access::Read, &request.key, &request.range_end)
        } else {
            Ok(())
        }
    }

    /// Checks the compares and both branches, regardless of which branch will run.
    pub fn check_txn(
        &self,
        caller: &Caller,
        leases: &Leases,
        request: &TxnRequest,
        checks: ApplyChecks,
    ) -> Result<(), Refusal> {
        if !self.enabled {
            return Ok(());
        }

        for compare in &request.compare {
            self.check(caller, Access::Read, &compare.key, &compare.range_end)?;
        }

        request.success.iter().chain(&request.failure).try_for_each(|op: &RequestOp| match &op.request {
            Some(Request::RequestRange(range)) => {
                self.check(caller, Access::Read, &range.key, &range.range_end)
            }
            // Depending on its release, Go etcd skips the checks of a put's lease and `prev_kv`, and of nested
            // transactions. `checks` says which release to match.
            Some(Request::RequestPut(put)) if checks.is_all() => self.check_put(caller, leases, put.into()),
            Some(Request::RequestPut(put)) => self.check(caller, Access::Write, &put.key, b""),
            Some(Request::RequestDeleteRange(request)) => self.check_delete(caller, request),
            Some(Request::RequestTxn(nested)) if checks >= ApplyChecks::Nested => {
                self.check_txn(caller, leases, nested, checks)
            }
            Some(Request::RequestTxn(_)) | None => Ok(()),
        })
    }
}
