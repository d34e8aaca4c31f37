//! Writes a plan, in transactions that compare the mod revision of each of their keys.
//!
//! Kubernetes assumes that a revision changes one object. A watcher that reconnects goes on after the revision of the last
//! object that it has seen, and never sees the others of that transaction. So each object gets a revision of its own.

use std::{ops::ControlFlow, time::Duration};

use client::{Code, EtcdError};
use proto::etcdserverpb::{TxnRequest, response_op::Response};
use serde::Serialize;
use terminal::Raw;

use super::{
    comparison::{Action, Comparison, is_equivalent},
    order::{Held, Turn, arrange},
    plan::Plan,
    request::{Past, Undo},
    rows,
    warnings::Warning,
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
/// The time in which Kubernetes' controllers notice one wave of objects.
const WAVE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default, Serialize)]
pub struct Applied {
    pub written: u64,
    /// The part of `written` that are deletions.
    #[serde(skip)]
    pub deleted: u64,
    /// Keys that already had their past state: an earlier run wrote them, or a request whose response was lost.
    pub already_written: u64,
    pub skipped: u64,
    /// The first of the skipped keys.
    pub skipped_keys: Vec<Skipped>,
    /// The first and the last revision of each run of writes that no other client has interrupted.
    pub revisions: Vec<(i64, i64)>,
    /// Objects of Kubernetes that shared a transaction with their owner, and were then written again alone.
    pub written_twice: u64,
    /// Set if the run has ended early in a way that another run may not mend.
    pub warning: Option<Warning>,
    /// True if deleted objects of Kubernetes were to come back.
    #[serde(skip)]
    pub restores_objects: bool,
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
    Terminating,
}

impl Reason {
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Reason::ChangedMeanwhile => "it has changed meanwhile",
            Reason::LeaseEnded => "its lease has ended",
            Reason::Terminating => {
                "Kubernetes was already deleting it; choose an earlier revision from its history"
            }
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
    /// The writes of the next transaction, and their size.
    batch: Vec<Write>,
    batch_bytes: usize,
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
    let mut writer = Writer {
        cluster,
        keys_max: BATCH_KEYS,
        bytes_max: BATCH_BYTES,
        listed_max: limit.unwrap_or(usize::MAX),
        batch: Vec::new(),
        batch_bytes: 0,
        applied: Applied::default(),
    };

    let error = writer.run(undo, plan, on_progress).await.err();
    Applied { error, ..writer.applied }
}

impl Writer<'_> {
    async fn run(&mut self, undo: Undo<'_>, plan: &Plan, on_progress: OnProgress<'_>) -> Result<(), Error> {
        if plan.lacks_room {
            return Err(Error::NoRoom);
        }

        let mut comparison = Comparison::begin(self.cluster, undo, plan.revision).await?;
        let mut held = Vec::new();
        let total = plan.counts.writes() + plan.counts.lease_ended + plan.counts.terminating;
        let mut show =
            |it: &Applied| report(on_progress, it.written + it.already_written + it.skipped, total);

        while let ControlFlow::Continue(mismatch) = comparison.step().await? {
            show(&self.applied)?;
            let Some(mut mismatch) = mismatch else { continue };
            match (mismatch.action, mismatch.object.take()) {
                (Action::Keep | Action::Leased | Action::WrittenLater, _) => {}
                (Action::LeaseEnded, _) => self.skip(&mismatch.row().key, Reason::LeaseEnded),
                (Action::Terminating, _) => self.skip(&mismatch.row().key, Reason::Terminating),
                (Action::Restore | Action::ChangeBack, Some(object)) => {
                    self.applied.restores_objects |= mismatch.action == Action::Restore;
                    let Write { key, mod_revision, .. } = Write::new(&mismatch);
                    held.push(Held { key, mod_revision, object });
                }
                (Action::Delete, Some(_)) => self.write(vec![Write::new(&mismatch)]).await?,
                (_, None) => self.queue(Write::new(&mismatch)).await?,
            }
        }
        self.flush().await?;

        // The order of Kubernetes' objects depends on their owners, so they are written only once all are known.
        for (at, wave) in arrange(held).chunk_by(|(a, _), (b, _)| a.wave == b.wave).enumerate() {
            if at > 0 {
                tokio::time::sleep(WAVE_PAUSE).await;
            }
            let families = wave.chunk_by(|(a, _), (b, _)| a.family == b.family);
            for family in families.flat_map(|it| it.chunks(BATCH_KEYS)) {
                show(&self.applied)?;
                let written = self.applied.written;
                if let Err(error) = self.write_family(family, undo.past).await {
                    // After other errors, the failed transaction may have been applied.
                    let is_untouched = error.is_denied() && self.applied.written == written;
                    self.applied.warning = (family.len() > 1 && !is_untouched).then(Warning::shared_revision);
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Writes the objects together. All but the first are then written again, one by one, unless they have changed.
    async fn write_family(&mut self, family: &[(Turn, Held)], state: Past<'_>) -> Result<(), Error> {
        let mut writes = Vec::new();
        for (_, Held { key, mod_revision, .. }) in family {
            let lost = || Error::NotFound { key: Raw(key.clone()), revision: state.revision() };
            let past = Some(rows::get(self.cluster, key, state).await?.ok_or_else(lost)?);
            writes.push(Write { key: key.clone(), mod_revision: *mod_revision, past, is_repeat: false });
        }
        self.write(writes.clone()).await?;

        for write in writes.into_iter().skip(1) {
            let (present, _) = self.cluster.get(&write.key, 0).await?;
            if let Some(row) = present.filter(|row| is_equivalent(Some(row), write.past.as_ref())) {
                self.write(vec![Write { mod_revision: row.mod_revision, is_repeat: true, ..write }]).await?;
            }
        }
        Ok(())
    }

    async fn queue(&mut self, write: Write) -> Result<(), Error> {
        if self.batch.len() >= self.keys_max || self.batch_bytes + write.bytes() > self.bytes_max {
            self.flush().await?;
        }
        self.batch_bytes += write.bytes();
        self.batch.push(write);
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Error> {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        self.write(batch).await
    }

    /// Writes or skips each key, in their order. A refused transaction is halved, until it passes or has only one key.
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
        let response = self.cluster.txn(TxnRequest { compare, success, failure: Vec::new() }).await?;
        if response.succeeded {
            let revision = response.header.unwrap_or_default().revision;
            match self.applied.revisions.last_mut() {
                Some((_, last)) if *last + 1 == revision => *last = revision,
                _ => self.applied.revisions.push((revision, revision)),
            }
            for write in batch.drain(..) {
                if write.is_repeat {
                    self.applied.written_twice += 1;
                } else {
                    self.applied.written += 1;
                    self.applied.deleted += u64::from(write.past.is_none());
                }
            }
            return Ok(());
        }

        // The response does not say which comparison has failed, so all keys are read.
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
            } else if write.is_repeat {
                // The other write has given the object a revision of its own.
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
