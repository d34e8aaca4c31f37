//! Finds the *cold* rows of an entry: rows that it needs and that are not in memory. A reader thread loads them first,
//! so that the entry does not wait for the disk while it is applied.
//!
//! Only compares of values or leases, and puts with `ignore_value` or `ignore_lease`, need rows.

use super::{KvStore, compare, txn::ops};
use crate::{
    Error,
    command::{Command, Put},
};
use backend::View;
use mvcc::{Collect, Revision, Scan};
use proto::etcdserverpb::{TxnRequest, request_op::Request};

/// Why [`crate::State::try_apply`] did not apply an entry. The state is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum Stop {
    #[error("it looks at many keys, or hashes a password")]
    LongEntry,
    #[error("it needs rows that are not in memory")]
    Cold(ColdRows),
    #[error("its result depends on checks that are in doubt")]
    Disputed,
    #[error(transparent)]
    Fault(#[from] Error),
}

/// The rows to load before an entry is applied.
#[derive(Clone, Debug)]
pub struct ColdRows {
    view: View,
    /// The revisions of the rows to load. The list is never empty.
    pub rows: Vec<Revision>,
}

impl ColdRows {
    /// Reads the rows into the page cache. Runs on any thread.
    pub fn warm(&self) -> Result<(), Error> {
        for at in &self.rows {
            self.view.row((*at).into())?;
        }
        Ok(())
    }
}

impl KvStore {
    /// The rows that a command would have to read from the file, if any.
    pub(crate) fn cold_rows(&mut self, command: &Command<'_>) -> Result<Option<ColdRows>, Error> {
        let mut rows = Vec::new();
        match command {
            Command::Put(request) => self.cold_row_of_put(*request, &mut rows)?,
            Command::Txn(request) => self.cold_rows_of_txn(request, &mut rows)?,
            _ => {}
        }

        if rows.is_empty() {
            return Ok(None);
        }
        Ok(Some(ColdRows { view: self.buffer.view(), rows }))
    }

    fn cold_row_of_put(&self, request: Put<'_>, rows: &mut Vec<Revision>) -> Result<(), Error> {
        if (request.ignore_value || request.ignore_lease)
            && let Some(at) = self.mvcc.row(request.key, self.mvcc.revision())
        {
            self.push_if_cold(at, rows)?;
        }
        Ok(())
    }

    /// Adds to `rows` the rows that a transaction needs and that are not in memory. Both branches are included, because
    /// evaluating the compares to find the branch could itself need such rows.
    fn cold_rows_of_txn(&self, request: &TxnRequest, rows: &mut Vec<Revision>) -> Result<(), Error> {
        for compare in request.compare.iter().filter(|compare| compare::needs_rows(compare)) {
            let mut scan =
                Scan::new(compare::range(compare), self.mvcc.revision(), Collect::Rows(usize::MAX));
            self.mvcc.step_scan(&mut scan, usize::MAX);
            for at in scan.hits.rows {
                self.push_if_cold(at, rows)?;
            }
        }

        for op in ops(request) {
            match &op.request {
                Some(Request::RequestPut(request)) => self.cold_row_of_put(request.into(), rows)?,
                Some(Request::RequestTxn(nested)) => self.cold_rows_of_txn(nested, rows)?,
                Some(Request::RequestRange(_) | Request::RequestDeleteRange(_)) | None => {}
            }
        }
        Ok(())
    }

    fn push_if_cold(&self, at: Revision, rows: &mut Vec<Revision>) -> Result<(), Error> {
        if self.row_in_memory(at)?.is_none() {
            rows.push(at);
        }
        Ok(())
    }
}
