//! The state machine's top-level type, which owns all replicated state and the consistent index.

mod admission;
mod apply;
mod leases;
mod limits;
mod older_go;
mod open;
mod reads;

pub use admission::Inadmissible;
pub use older_go::past_reads;
pub use open::{Options, is_legacy};

use crate::{
    Alarms, Auth, Leases, Membership, Reject, Version, kv::KvStore, limits::Limits, moves::Moves, rows,
    version,
};
use backend::{Batch, Bucket, Buffer, ReadTx, View, meta};
use bytes::Bytes;
use units::{Index, Term};

/// The state machine of one member.
#[derive(Debug)]
pub struct State {
    store: KvStore,
    members: Membership,
    alarms: Alarms,
    auth: Auth,
    limits: Limits,
    moves: Moves,
    storage_version: Option<Version>,
    options: Options,
    /// The consistent index: the last entry whose effects are in the buffer or the backend. Never decreases.
    index: Index,
    /// The term of the entry at `index`.
    term: Term,
    /// Term of the last entry applied by this process, replayed ones included; 0 before the first.
    applied_term: Term,
    /// The consistent index that was written into the last batch that [`State::seal`] handed out for commit.
    sealed_index: Index,
    /// True if raft's `ConfState` has changed since the last [`State::seal`], so that the next batch must store it.
    conf_state_changed: bool,
    /// True if the cluster membership is being rebuilt from etcd's old v2 store and the log. Entries at or below the
    /// consistent index then still apply their membership changes.
    replay_members: bool,
}

impl State {
    /// Writes the consistent index into the open batch, then closes and returns the batch. Returns `None` if there is
    /// nothing to commit.
    pub fn seal(&mut self) -> Option<Batch> {
        if self.index != self.sealed_index {
            assert!(self.index > self.sealed_index, "the consistent index went back");
            self.put_meta(meta::CONSISTENT_INDEX, rows::be64(self.index.0));
            if self.term != Term::ZERO {
                self.put_meta(meta::TERM, rows::be64(self.term.0));
            }
            self.sealed_index = self.index;
        }

        if self.conf_state_changed {
            self.put_meta(meta::CONF_STATE, self.members.conf_state_row());
            self.conf_state_changed = false;
        }

        self.store.buffer.seal()
    }

    /// Records that the oldest uncommitted batch from [`State::seal`] was committed. `read_tx` is a read transaction
    /// that sees the result.
    pub fn committed(&mut self, read_tx: ReadTx) {
        self.store.buffer.committed(read_tx);
        self.limits.on_committed(&self.store.buffer);
    }

    /// Number of buffered changes that are not yet handed out for a backend commit. By default, the caller starts a
    /// commit with [`State::seal`] when this number reaches [`backend::BATCH_CHANGES_MAX`].
    pub fn buffer_pending(&self) -> usize {
        self.store.buffer.pending()
    }

    /// A read transaction on the database file as of the last commit. It does not see buffered changes.
    pub fn read_tx(&self) -> &ReadTx {
        self.store.buffer.read_tx()
    }

    pub fn buffer(&self) -> &Buffer {
        &self.store.buffer
    }

    /// The key-value store and the write buffer, from which watch events are built. The buffer is mutable only so that
    /// snapshots of it can be taken; watchers write nothing.
    pub fn keys_for_watchers(&mut self) -> (&mvcc::Mvcc, &mut Buffer) {
        (&self.store.mvcc, &mut self.store.buffer)
    }

    /// An immutable snapshot of the database, including uncommitted rows, for reader threads.
    pub fn view(&mut self) -> View {
        self.store.buffer.view()
    }

    /// Switches reads to `read_tx`, a read transaction with the same contents, such as one on the defragmented file.
    pub fn reopened(&mut self, read_tx: ReadTx) {
        self.store.buffer.defragmented(read_tx);
    }

    /// Identifies the backend batch that is collecting changes, so that [`State::is_committed`] can later tell whether
    /// it is committed.
    pub fn ticket(&self) -> backend::Ticket {
        self.store.buffer.ticket()
    }

    pub fn is_committed(&self, ticket: backend::Ticket) -> bool {
        self.store.buffer.is_committed(ticket)
    }

    /// Index of the last entry whose effects are in the buffer or the backend.
    pub fn consistent_index(&self) -> Index {
        self.index
    }

    /// Term of the entry at the consistent index; 0 if the backend never stored one.
    pub fn consistent_term(&self) -> Term {
        self.term
    }

    /// The term of the last entry that this process applied, which response headers report as `raft_term`.
    pub fn applied_term(&self) -> Term {
        self.applied_term
    }

    pub fn revision(&self) -> i64 {
        self.store.mvcc.revision()
    }

    pub fn mvcc(&self) -> &mvcc::Mvcc {
        &self.store.mvcc
    }

    /// The key changes of the last applied entry, for watchers. They share one revision and are in sub-revision order.
    pub fn changes(&self) -> &[mvcc::Change] {
        self.store.mvcc.changes()
    }

    /// Frees [`State::changes`] now instead of at the next apply.
    pub fn clear_changes(&mut self) {
        self.store.mvcc.clear_changes();
    }

    pub fn leases(&self) -> &Leases {
        &self.store.leases
    }

    pub fn members(&self) -> &Membership {
        &self.members
    }

    pub fn alarms(&self) -> &Alarms {
        &self.alarms
    }

    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    #[inline]
    pub fn moves(&self) -> &Moves {
        &self.moves
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Does one step of the queued physical compaction; see [`mvcc::Mvcc::compaction_step`].
    pub fn compaction_step(&mut self) -> mvcc::CompactionStep {
        self.store.mvcc.compaction_step(&self.store.buffer)
    }

    /// The running compaction's next job for a reader thread, if any; see [`mvcc::Mvcc::compaction_read`].
    pub fn compaction_read(&mut self) -> Option<mvcc::CompactionRead> {
        self.store.mvcc.compaction_read(&self.store.buffer)
    }

    /// Deletes the rows that a finished compaction job has selected; see [`mvcc::Mvcc::compaction_walked`].
    pub fn compaction_walked(&mut self, read: mvcc::CompactionRead) -> mvcc::CompactionStep {
        let (step, removed) = self.store.mvcc.compaction_walked(&mut self.store.buffer, read);
        self.limits.on_removed(self.store.buffer.ticket(), removed);
        step
    }

    /// Returns the HashKV result at `revision` (0 means the current one), or a job that computes it.
    pub fn hash_kv(&mut self, revision: i64) -> Result<mvcc::HashJob, Reject> {
        Ok(self.store.mvcc.hash_kv(&mut self.store.buffer, revision)?)
    }

    /// The backend's storage schema version, if it can be detected.
    pub fn storage_version(&self) -> Option<Version> {
        version::detect_storage(self.storage_version, self.term)
    }

    /// The schema version to migrate to: the cluster version, if that is decided and differs from the current schema.
    pub fn storage_target(&self) -> Option<Version> {
        version::storage_target(self.storage_version(), self.members.version())
    }

    /// Migrates the schema to `target`. `log_version` is the highest [`version::entry_version`] since the last
    /// snapshot; a downgrade below it fails.
    pub fn migrate_storage(
        &mut self,
        target: Version,
        log_version: Option<Version>,
    ) -> Result<(), version::MigrationError> {
        let current = self.storage_version().ok_or(version::MigrationError::Undetected)?;
        version::migration(current, target, log_version)?;

        match version::storage_row(target) {
            Some(text) => self.put_meta(meta::STORAGE_VERSION, text),
            None => self.store.buffer.delete(Bucket::Meta, Bytes::from_static(meta::STORAGE_VERSION)),
        }
        self.storage_version = (target >= version::V3_6).then_some(target);
        Ok(())
    }

    fn put_meta(&mut self, key: &'static [u8], value: Bytes) {
        self.store.buffer.put(Bucket::Meta, Bytes::from_static(key), value);
    }
}
