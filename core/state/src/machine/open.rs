//! Restores the state from a database, and adds the few rows that must exist before the first entry.

use crate::{
    Alarms, Auth, Error, Leases, Membership, State, Unreadable, Version, kv::KvStore, limits::Limits,
    moves::Moves, rows, version,
};
use backend::{Bucket, Buffer, ReadTx, meta};
use bytes::Bytes;
use mvcc::{Indexer, Mvcc, Restored};
use units::{Index, Term};

/// The member's settings, and the point from which its log is replayed.
#[derive(Clone, Debug)]
pub struct Options {
    /// The etcd release that this member announces. A newer cluster version is fatal.
    pub release: Version,
    /// Minimum lease TTL in seconds: 1.5 election timeouts, rounded up. Shorter TTLs are raised to it.
    pub lease_ttl_min_s: i64,
    /// `--max-learners`.
    pub learners_max: usize,
    /// Spawns a second thread to build a large index at startup; `None` keeps the work on one thread.
    pub spawn_thread: Option<mvcc::SpawnThread>,
    /// `--compaction-batch-limit`: the number of rows that a compaction deletes between pauses. 0 selects the default.
    pub compaction_batch_rows: usize,
    /// A compaction hashes the key space only if at most this many bytes of the database are in use; see
    /// [`mvcc::HASHED_BYTES_MAX`].
    pub compaction_hashed_bytes_max: u64,
    pub row_cache_bytes: usize,
    /// Number of keys that the range reads in a write transaction may visit while the entry is applied. Ranges beyond
    /// this limit are read afterwards.
    pub txn_keys_max: usize,
    /// The feature gate `LeaseCheckpointPersist`: persists checkpoints even below cluster version 3.6.
    pub checkpoint_persist: bool,
    /// The index of the log's snapshot, or 0 without a snapshot. The replay starts with the following entry.
    pub replay_from: Index,
    /// The v2 store in the `.snap` file of the snapshot at `replay_from`. Needed only if [`is_legacy`] is true for the database.
    pub v2_store: Option<Bytes>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            release: version::SERVER,
            lease_ttl_min_s: 2,
            learners_max: 1,
            spawn_thread: None,
            compaction_batch_rows: 0,
            compaction_hashed_bytes_max: mvcc::HASHED_BYTES_MAX,
            row_cache_bytes: 32 << 20,
            txn_keys_max: 1000,
            checkpoint_persist: false,
            replay_from: Index::ZERO,
            v2_store: None,
        }
    }
}

/// True if the database has no `storageVersion` row: it is new, or was last written by etcd 3.5 or older. Its
/// membership then comes from the v2 store and the log, not from its own rows.
pub fn is_legacy(read_tx: &ReadTx) -> Result<bool, Error> {
    Ok(read_tx.get(Bucket::Meta.name(), meta::STORAGE_VERSION)?.is_none())
}

impl State {
    /// Restores the state from `read_tx`. Restoring may already put rows into the write buffer. Commit them (see
    /// [`State::seal`]) before, or together with, the first entry's changes.
    pub fn open(read_tx: ReadTx, options: Options) -> Result<State, Error> {
        let rows = Indexer::read(&read_tx).map_err(Error::from_mvcc)?;
        State::open_with(read_tx, rows, options)
    }

    /// Like [`State::open`], for a caller that has already passed every row of the `key` bucket to the indexer `rows`.
    pub fn open_with(read_tx: ReadTx, rows: Indexer, options: Options) -> Result<State, Error> {
        let index = Index(meta::number(&read_tx, meta::CONSISTENT_INDEX)?);
        let term = Term(meta::number(&read_tx, meta::TERM)?);
        let storage_version = read_storage_version(&read_tx)?;

        let Restored { mut mvcc, leases, resume_compaction, value_sizes } =
            Mvcc::restore(&read_tx, rows).map_err(Error::from_mvcc)?;
        mvcc.set_row_cache_bytes(options.row_cache_bytes);
        mvcc.set_compaction_batch(options.compaction_batch_rows);
        mvcc.set_hashed_bytes_max(options.compaction_hashed_bytes_max);
        let leases = Leases::restore(&read_tx, options.lease_ttl_min_s, leases)?;

        let mut buffer = Buffer::new(read_tx.clone());
        let (members, replay_members) = open_members(&read_tx, &mut buffer, storage_version, &options)?;
        if let Some(cluster) = members.version().filter(|cluster| *cluster > options.release.minor_only()) {
            return Err(Error::ClusterNewer { server: options.release, cluster });
        }

        let auth = Auth::restore(&read_tx, &mut buffer)?;
        let mut state = State {
            alarms: Alarms::restore(&read_tx)?,
            auth,
            limits: Limits::default(),
            moves: Moves::restore(&mvcc, &buffer)?,
            store: KvStore { buffer, mvcc, leases, is_memory_short: false },
            members,
            storage_version,
            options,
            index,
            term,
            applied_term: Term::ZERO,
            sealed_index: index,
            conf_state_changed: false,
            replay_members,
        };

        // Resume a compaction that the database records as scheduled but not finished.
        if let Some(revision) = resume_compaction {
            state
                .store
                .mvcc
                .compact(&mut state.store.buffer, revision)
                .map_err(|reject| Error::Inconsistent(format!("scheduled compaction: {reject}")))?;
        }
        state.limits = Limits::restore(&state.store.mvcc, &state.store.buffer, &value_sizes)?;
        Ok(state)
    }
}

fn read_storage_version(read_tx: &ReadTx) -> Result<Option<Version>, Error> {
    let Some(row) = read_tx.get(Bucket::Meta.name(), meta::STORAGE_VERSION)? else {
        return Ok(None);
    };

    let fault = |reason| Error::row(Bucket::Meta, reason);
    let storage = Version::parse(rows::text(Bucket::Meta, &row)?).map_err(fault)?;
    version::storage_supported(storage).map_err(fault)?;
    Ok(Some(storage))
}

/// Loads the membership. The returned flag is true if replayed entries must still be applied to it.
///
/// Releases up to 3.5 may leave wrong member rows, for example after a promotion or a removal. For their databases, the
/// membership is rebuilt from the v2 store and the log.
fn open_members(
    read_tx: &ReadTx,
    buffer: &mut Buffer,
    storage_version: Option<Version>,
    options: &Options,
) -> Result<(Membership, bool), Error> {
    let stored = Membership::restore(read_tx, options.learners_max)?;
    let legacy = storage_version.is_none();
    let members = match &options.v2_store {
        Some(store) if legacy => {
            Membership::from_v2(store, options.learners_max).map_err(|reason| match reason {
                Unreadable::V2UserData(directory) => Error::V2UserData(directory),
                reason => Error::row(Bucket::Members, reason),
            })?
        }
        // Without a snapshot, the replay begins at the first entry and adds every member.
        None if legacy && options.replay_from == Index::ZERO => Membership::new(options.learners_max),
        _ => return Ok((stored, false)),
    };

    let members = members.with_downgrade_of(stored);
    members.overwrite_rows(read_tx, buffer)?;
    Ok((members, true))
}
