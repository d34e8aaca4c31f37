//! Tells an observer which proposal has created which revision. A response cannot show that: its header has the store's
//! revision even if the request has changed nothing, and a request may be applied after its client has stopped waiting.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    /// This member has proposed to revoke a lease that has expired.
    Expiring { request_id: u64, lease: i64 },
    /// A proposal, made by any member, was applied. `revision` is the revision that it created, or `None` if it changed no key.
    Applied { request_id: u64, is_rejected: bool, revision: Option<i64> },
}

/// A buffer of records for an observer. It keeps nothing until it is first drained, so a member without an observer
/// pays only one branch for each entry.
#[derive(Debug)]
pub struct Journal<T>(Option<Vec<T>>);

impl<T> Default for Journal<T> {
    fn default() -> Self {
        Journal(None)
    }
}

impl<T> Journal<T> {
    #[inline]
    pub fn add(&mut self, record: impl FnOnce() -> T) {
        if let Some(records) = &mut self.0 {
            records.push(record());
        }
    }

    /// Removes and returns the records. The first call turns recording on, so from then on call this in every turn of
    /// the main loop.
    pub fn drain(&mut self) -> std::vec::Drain<'_, T> {
        self.0.get_or_insert_default().drain(..)
    }
}

impl Record {
    pub(crate) fn of(applied: &state::Applied, changed_keys: usize) -> Record {
        let revision = (changed_keys > 0).then_some(applied.revision);
        let is_rejected =
            !matches!(applied.result, Ok(_) | Err(state::Reject::Moved { is_applied: true, .. }));
        Record::Applied { request_id: applied.request_id, is_rejected, revision }
    }
}
