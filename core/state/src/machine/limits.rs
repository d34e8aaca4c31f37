//! Connects the state to [`crate::limits`], which counts the bytes under key prefixes that have size limits.

use crate::{
    ApplyChecks, State,
    auth::{Caller, Refusal},
    limits::{Claim, Count, Gain, GainStep, Limits, Write},
};

impl State {
    #[inline]
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    pub fn limits_mut(&mut self) -> &mut Limits {
        &mut self.limits
    }

    /// Returns the job that sums the stored bytes of all size-limited key prefixes whose size is not known yet. Only
    /// one such job may run at a time.
    pub fn begin_count(&mut self) -> Count {
        self.limits.begin_count(&mut self.store.buffer)
    }

    /// Returns the job that checks whether a compaction at `revision` would give useful room to a prefix that nears its
    /// limit, or `None` if there is no such prefix.
    pub fn begin_gain(&self, revision: i64) -> Option<Gain> {
        Gain::new(&self.limits, &self.store.mvcc, revision)
    }

    pub fn advance_gain(&mut self, gain: Gain) -> GainStep {
        gain.advance(&self.limits, &self.store.mvcc, &mut self.store.buffer)
    }

    /// Returns the bytes that a write may add to each key prefix that has a size limit.
    #[inline]
    pub fn claims<'a>(&self, write: Write<'a>) -> Vec<Claim<'a>> {
        let mut claims = Vec::new();
        self.limits.claim(write, &self.store, &mut claims);
        claims
    }

    /// Checks, before a write is proposed, the permissions that will be checked when it is applied. A write that sets
    /// or removes a rule of a limit or a move also needs the role `root`.
    #[inline]
    pub fn check_write(&self, caller: &Caller, write: Write<'_>) -> Result<(), Refusal> {
        let (auth, leases) = (&self.auth, &self.store.leases);
        if !auth.is_enabled() {
            return Ok(());
        }

        match write {
            Write::Put(put) => auth.check_put(caller, leases, put)?,
            Write::Delete(delete) => auth.check_delete(caller, delete)?,
            Write::Txn(txn) => auth.check_txn(caller, leases, txn, ApplyChecks::All)?,
        }
        if self.may_change_rules(write) { auth.check_root(caller) } else { Ok(()) }
    }

    /// True if a rule of a limit or a move may refuse the write, or the write may change such a rule.
    #[inline]
    pub fn concerns_rules(&self, write: Write<'_>) -> bool {
        !self.limits.is_empty() || !self.moves.is_empty() || self.may_change_rules(write)
    }

    #[inline]
    fn may_change_rules(&self, write: Write<'_>) -> bool {
        self.limits.may_change_rules(write) || self.moves.may_change_rules(write)
    }
}
