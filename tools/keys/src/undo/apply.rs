//! Writes a plan, in transactions that compare the mod revision of each of their keys.

use std::{ops::ControlFlow, time::Duration};

use client::{Code, EtcdError};
use proto::etcdserverpb::{TxnRequest, response_op::Response};
use serde::Serialize;
use terminal::Raw;

use super::{
    comparison::{Action, Comparison, is_equivalent},
    plan::Plan,
    request::Undo,
    write::Write,
};
use crate::{
    cluster::Cluster,
    error::Error,
    progress::{OnProgress, report},
};

/// The most keys in a transaction, which is the default of `--max-txn-ops`.
const BATCH_KEYS: usize = 128;
/// The most bytes of keys and values in a transaction of several keys. `--max-request-bytes` is 1.5 MiB by default.
const BATCH_BYTES: usize = 1 << 20;
/// A transaction is sent this many times while the cluster is unavailable. With the pauses, that outlasts an election.
const ATTEMPTS_MAX: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Default, Serialize)]
pub struct Applied {
    pub written: u64,
    /// Keys that already had their past state: an earlier run wrote them, or a request whose response was lost.
    pub already_written: u64,
    pub skipped: u64,
    /// The first of the skipped keys.
    pub skipped_keys: Vec<Skipped>,
    /// The error that ended the run early.
    #[serde(skip)]
    pub error: Option<Error>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Skipped {
    pub key: Raw,
    pub reason: Reason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// Another client has written or deleted the key since the plan's revision.
    ChangedMeanwhile,
    LeaseEnded,
    /// The user may not write the key, or not attach keys to its lease.
    LeaseDenied,
    /// A transaction with only this key exceeds a limit in bytes.
    TooLarge,
}

impl Reason {
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Reason::ChangedMeanwhile => "it has changed meanwhile",
            Reason::LeaseEnded => "its lease has ended",
            Reason::LeaseDenied => "this user may not write it with its lease",
            Reason::TooLarge => {
                "its transaction exceeds --max-request-bytes, of the member or of this command"
            }
        }
    }
}

struct Writer<'a> {
    cluster: &'a Cluster,
    /// The limits of a transaction. They shrink when one is refused.
    keys_max: usize,
    bytes_max: usize,
    listed_max: usize,
    applied: Applied,
}

/// Writes what `plan` has counted, and lists up to `limit` skipped keys. The progress is in keys.
pub async fn apply(
    cluster: &Cluster,
    undo: Undo<'_>,
    plan: &Plan,
    limit: Option<usize>,
    on_progress: OnProgress<'_>,
) -> Applied {
    let listed_max = limit.unwrap_or(usize::MAX);
    let applied = Applied::default();
    let mut writer = Writer { cluster, keys_max: BATCH_KEYS, bytes_max: BATCH_BYTES, listed_max, applied };
    let error = writer.run(undo, plan, on_progress).await.err();
    Applied { error, ..writer.applied }
}

impl Writer<'_> {
    async fn run(&mut self, undo: Undo<'_>, plan: &Plan, on_progress: OnProgress<'_>) -> Result<(), Error> {
        let mut comparison = Comparison::begin(self.cluster, undo, plan.revision).await?;
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        while let ControlFlow::Continue(mismatch) = comparison.step().await? {
            let done = self.applied.written + self.applied.already_written + self.applied.skipped;
            report(on_progress, done, plan.counts.writes() + plan.counts.lease_ended)?;
            let Some(mismatch) = mismatch.filter(|mismatch| mismatch.action != Action::Keep) else {
                continue;
            };
            if mismatch.action == Action::LeaseEnded {
                self.skip(&mismatch.row().key, Reason::LeaseEnded);
                continue;
            }
            let write = Write::new(&mismatch);
            if batch.len() >= self.keys_max || batch_bytes + write.bytes() > self.bytes_max {
                self.write(std::mem::take(&mut batch)).await?;
                batch_bytes = 0;
            }
            batch_bytes += write.bytes();
            batch.push(write);
        }
        self.write(batch).await
    }

    /// Writes or skips each key. A refused transaction is halved, until it passes or has only one key.
    async fn write(&mut self, batch: Vec<Write>) -> Result<(), Error> {
        let mut pending = vec![batch];
        let mut attempts = 0;
        while let Some(mut batch) = pending.pop() {
            if batch.is_empty() {
                continue;
            }
            match self.attempt(&mut batch).await {
                Ok(()) => attempts = 0,
                Err(error) if is_transient(&error) && attempts + 1 < ATTEMPTS_MAX => {
                    attempts += 1;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => match (self.learn(&error, &batch), &batch[..]) {
                    (Some(reason), [write]) => {
                        self.skip(&write.key, reason);
                        continue;
                    }
                    (None, _) if batch.len() <= self.keys_max => return Err(error.into()),
                    _ => pending.push(batch.split_off(batch.len() / 2)),
                },
            }
            pending.push(batch);
        }
        Ok(())
    }

    /// Lowers the limit that `error` names. Returns the reason, if the error may be that of a single key.
    fn learn(&mut self, error: &client::Error, batch: &[Write]) -> Option<Reason> {
        if error.is(EtcdError::TooManyOperations) {
            self.keys_max = self.keys_max.min(batch.len().div_ceil(2));
        } else if error.is_too_large() {
            if batch.len() > 1 {
                self.bytes_max = self.bytes_max.min(batch.iter().map(Write::bytes).sum::<usize>() / 2);
            }
            return Some(Reason::TooLarge);
        } else if error.is(EtcdError::LeaseNotFound) {
            return Some(Reason::LeaseEnded);
        } else if error.is_denied() && batch.iter().any(|write| write.lease() != 0) {
            return Some(Reason::LeaseDenied);
        }
        None
    }

    /// Sends one transaction, and leaves in `batch` the keys that are still to be written.
    async fn attempt(&mut self, batch: &mut Vec<Write>) -> Result<(), client::Error> {
        let (compare, success) = batch.iter().map(|write| (write.guard(), write.operation())).unzip();
        if self.cluster.txn(TxnRequest { compare, success, failure: Vec::new() }).await?.succeeded {
            self.applied.written += batch.drain(..).count() as u64;
            return Ok(());
        }
        let success = batch.iter().map(Write::read).collect();
        let found = self.cluster.txn(TxnRequest { success, ..TxnRequest::default() }).await?.responses;
        if found.len() != batch.len() {
            return Err(client::Error::UnexpectedEof);
        }
        for (write, found) in std::mem::take(batch).into_iter().zip(found) {
            let Some(Response::ResponseRange(found)) = found.response else {
                return Err(client::Error::UnexpectedEof);
            };
            let row = found.kvs.first();
            if row.map_or(0, |row| row.mod_revision) == write.mod_revision {
                batch.push(write);
            } else if is_equivalent(row, write.past.as_ref()) {
                self.applied.already_written += 1;
            } else {
                self.skip(&write.key, Reason::ChangedMeanwhile);
            }
        }
        Ok(())
    }

    fn skip(&mut self, key: &[u8], reason: Reason) {
        self.applied.skipped += 1;
        if self.applied.skipped_keys.len() < self.listed_max {
            self.applied.skipped_keys.push(Skipped { key: Raw(key.to_vec()), reason });
        }
    }
}

/// True if the same request may succeed later. It may also have been applied.
fn is_transient(error: &client::Error) -> bool {
    matches!(error.code(), Some(Code::Unavailable | Code::DeadlineExceeded))
        || error.is(EtcdError::TooManyRequests)
}
