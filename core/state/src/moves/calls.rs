//! Decides which calls a move refuses. A transaction is refused if either of its branches would be.

use super::{Move, Moves};
use crate::{Leases, Reject, command::Command, limits::Write};
use messages::moves::{BEYOND_QUOTA, REVISION_END, RULES, Rule, Side, Stage, WATCH_ID};
use mvcc::KeyRange;
use proto::etcdserverpb::{
    RangeRequest, RequestOp, TxnRequest,
    compare::{CompareResult, TargetUnion},
    request_op::Request,
};

/// The rules that a check applies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Frozen,
    Closed,
}

/// True for a transaction of `quorate move`, which no rule refuses.
#[inline]
pub fn is_movers(txn: &TxnRequest) -> bool {
    txn.compare.first().is_some_and(|compare| compare.key.starts_with(RULES))
}

/// True if the transaction asks to put a rule although the database may be full.
#[inline]
pub fn is_beyond_quota(txn: &TxnRequest) -> bool {
    let is_rule =
        |op: &RequestOp| matches!(&op.request, Some(Request::RequestPut(put)) if put.key.starts_with(RULES));
    txn.compare.last().is_some_and(|compare| compare.key == BEYOND_QUOTA)
        && matches!((&txn.success[..], &txn.failure[..]), ([op], []) if is_rule(op))
}

/// A cluster's first rule skips up to this many revisions. It is small, since a compaction by revision counts them.
const GAP_MAX: u64 = 500;

/// Returns the revision to which a transaction raises the store from `revision`, if its compares hold. Only `quorate move`
/// does that, when it begins with a rule. The target rises above the source. Either leaves a gap, because a mirror may have
/// the same revisions until then, and its copy of the rule must not get the same create revision.
#[inline]
pub fn raised_revision(txn: &TxnRequest, revision: i64) -> Option<i64> {
    if !is_movers(txn) {
        return None;
    }
    let Some(Request::RequestPut(put)) = &txn.success.first()?.request else { return None };
    let (side, rule) = (Side::of_key(&put.key)?.0, Rule::of_value(&put.value)?);
    let floor = if rule.created == 0 { revision + 2 + (rule.id % GAP_MAX) as i64 } else { 0 };
    let base = if side == Side::Target && rule.stage == Stage::Arriving { rule.base } else { 0 };
    Some(floor.max(base)).filter(|raised| (1..REVISION_END).contains(raised))
}

impl Moves {
    /// Checks a read. The history of a prefix that has arrived begins with the switch, and no filter may end at a revision
    /// of the source. A lock's waiter would otherwise find no key before its own, and take the lock.
    #[inline]
    pub fn check_range(&self, request: &RangeRequest) -> Result<(), Reject> {
        if self.is_empty() {
            return Ok(());
        }
        let Some(found) = self.arrival(&request.key, &request.range_end)? else { return Ok(()) };
        let is_old = (1..found.revision).contains(&request.revision)
            || [request.max_create_revision, request.max_mod_revision]
                .iter()
                .any(|it| (1..=found.rule.base).contains(it));
        if is_old { Err(Reject::Compacted) } else { Ok(()) }
    }

    /// Checks a watcher, and returns the first revision of its range's history, or 0 if no move limits that.
    pub fn check_watcher(&self, watch_id: i64, range: &KeyRange) -> Result<i64, Reject> {
        if watch_id == WATCH_ID {
            return Ok(0);
        }
        Ok(self.arrival(&range.key, range.range_end())?.map_or(0, |found| found.revision))
    }

    /// Returns the move that has brought a range here, and fails if one has closed it.
    fn arrival(&self, key: &[u8], range_end: &[u8]) -> Result<Option<&Move>, Reject> {
        match self.deciding(key, range_end) {
            Some(found) if found.rule.stage.is_closed() => Err(found.refusal()),
            found => Ok(found),
        }
    }

    /// Checks a request before it is proposed, or a read-only transaction.
    #[inline]
    pub fn check_write(&self, leases: &Leases, write: Write<'_>) -> Result<(), Reject> {
        if self.is_empty() {
            return Ok(());
        }
        match (self.refusing(leases, write, Scope::Closed), write) {
            (Some(found), _) => Err(found.refusal()),
            (None, Write::Txn(txn)) if !is_movers(txn) => self.check_ranges(txn),
            (None, _) => Ok(()),
        }
    }

    fn check_ranges(&self, txn: &TxnRequest) -> Result<(), Reject> {
        // A lock's holder knows its key by the create revision. If that compare just failed, the holder would take its
        // resignation for done.
        for compare in txn.compare.iter().filter(|compare| compare.result() == CompareResult::Equal) {
            if let Some(TargetUnion::CreateRevision(revision)) = compare.target_union
                && self
                    .arrival(&compare.key, &compare.range_end)?
                    .is_some_and(|it| (1..=it.rule.base).contains(&revision))
            {
                return Err(Reject::Compacted);
            }
        }

        txn.success.iter().chain(&txn.failure).try_for_each(|op| match &op.request {
            Some(Request::RequestRange(range)) => self.check_range(range),
            Some(Request::RequestTxn(nested)) => self.check_ranges(nested),
            _ => Ok(()),
        })
    }

    /// Checks the renewal of a lease. A client that renewed it here would trust a lock whose copy expires.
    #[inline]
    pub fn check_renewal(&self, leases: &Leases, id: i64) -> Result<(), Reject> {
        if self.is_empty() {
            return Ok(());
        }
        self.closing_lease(leases, id).map_or(Ok(()), |found| Err(found.refusal()))
    }

    /// True if the lease now lives in another cluster, and only waits for its end here.
    pub fn has_lease_left(&self, leases: &Leases, id: i64) -> bool {
        self.check_renewal(leases, id).is_err() && self.freezing_lease(leases, id).is_none()
    }

    /// Checks the revocation of a lease, before it is proposed.
    pub fn check_revocation(&self, leases: &Leases, id: i64) -> Result<(), Reject> {
        self.refusing_revocation(leases, id, Scope::Closed).map_or(Ok(()), |found| Err(found.refusal()))
    }

    /// Returns the ID of the move that refuses a committed command.
    pub(crate) fn refusing_command(
        &self,
        leases: &Leases,
        command: &Command<'_>,
        scope: Scope,
    ) -> Option<u64> {
        let found = match command {
            Command::LeaseRevoke(request) => self.refusing_revocation(leases, request.id, scope),
            _ => self.refusing(leases, Write::of_command(command)?, scope),
        };
        found.map(|found| found.rule.id)
    }

    /// `--finish` revokes the leases, since they could be renewed again if it deleted only their keys.
    fn refusing_revocation(&self, leases: &Leases, id: i64, scope: Scope) -> Option<&Move> {
        self.refusing_lease(leases, id, scope).filter(|found| found.rule.stage != Stage::Deleting)
    }

    fn refusing_lease(&self, leases: &Leases, id: i64, scope: Scope) -> Option<&Move> {
        match scope {
            Scope::Frozen => self.freezing_lease(leases, id),
            Scope::Closed => self.closing_lease(leases, id),
        }
    }

    fn refusing_range(&self, key: &[u8], range_end: &[u8], scope: Scope) -> Option<&Move> {
        self.deciding(key, range_end).filter(|found| match scope {
            Scope::Frozen => found.rule.stage.is_frozen(),
            Scope::Closed => found.rule.stage.is_closed(),
        })
    }

    fn refusing(&self, leases: &Leases, write: Write<'_>, scope: Scope) -> Option<&Move> {
        match write {
            Write::Put(put) => self
                .refusing_range(put.key, b"", scope)
                .or_else(|| self.refusing_lease(leases, put.lease, scope)),
            Write::Delete(delete) => self
                .freezing(&KeyRange::new(delete.key.clone(), delete.range_end.clone()))
                .or_else(|| self.refusing_range(&delete.key, &delete.range_end, scope)),
            Write::Txn(txn) if is_movers(txn) => None,
            Write::Txn(txn) => self.refusing_txn(leases, txn, scope),
        }
    }

    fn refusing_txn(&self, leases: &Leases, txn: &TxnRequest, scope: Scope) -> Option<&Move> {
        let by_compare = txn.compare.iter().find_map(|it| self.refusing_range(&it.key, &it.range_end, scope));
        by_compare.or_else(|| {
            txn.success.iter().chain(&txn.failure).find_map(|op| match op.request.as_ref()? {
                Request::RequestRange(range) => self.refusing_range(&range.key, &range.range_end, scope),
                Request::RequestPut(put) => self.refusing(leases, Write::Put(put.into()), scope),
                Request::RequestDeleteRange(delete) => self.refusing(leases, Write::Delete(delete), scope),
                Request::RequestTxn(nested) => self.refusing_txn(leases, nested, scope),
            })
        })
    }

    /// True if the write belongs to `quorate move`, or may change one of its rules. It then needs the role `root`.
    #[inline]
    pub fn may_change_rules(&self, write: Write<'_>) -> bool {
        match write {
            Write::Put(put) => put.key.starts_with(RULES),
            Write::Delete(delete) => !self.is_empty() && crate::limits::covers(delete, RULES),
            Write::Txn(txn) => self.txn_may_change_rules(txn),
        }
    }

    fn txn_may_change_rules(&self, txn: &TxnRequest) -> bool {
        is_movers(txn) || Write::branches(txn).into_iter().flatten().any(|write| self.may_change_rules(write))
    }
}
