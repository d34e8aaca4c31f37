//! Quorate's state machine on a private copy of a database, without raft, a clock or a quota.

use std::{fs::File, io, os::unix::fs::FileExt as _, path::Path, sync::Arc};

use backend::Committer;
use disk::RealDisk;
use mvcc::{CompactionStep, HashJob, Indexer};
use proto::raftpb::{Entry, EntryType};
use sha2::{Digest as _, Sha256};
use state::{ApplyChecks, Context, Effect, Options, Reply, State, Unreadable};
use terminal::Progress;
use units::Index;

use crate::{CHECKSUM_BYTES, Error, Hash, Scratch};

/// The open batch is committed at this many changes, or at this many bytes of entries.
const BATCH_CHANGES: usize = 50_000;
const BATCH_BYTES: usize = 16 << 20;
/// A database's size is a multiple of this, so a checksum after it shows in the file's size.
const SECTOR_BYTES: u64 = 512;
/// Bytes read at a time for the checksum.
const CHUNK_BYTES: u64 = 1 << 20;

/// The kind of an applied entry, as etcd's metrics name it.
pub type Kind = &'static str;

pub struct Replica {
    scratch: Scratch,
    committer: Committer,
    state: State,
    batch_bytes: usize,
}

impl Replica {
    /// Opens a snapshot, whose checksum the caller has verified.
    pub fn open(scratch: Scratch) -> Result<Replica, Error> {
        let file = &scratch.file;
        let cut = file
            .metadata()
            .and_then(|file_info| file.set_len(file_info.len().saturating_sub(CHECKSUM_BYTES)));
        cut.map_err(|error| scratch.failed(error))?;
        Replica::open_database(scratch)
    }

    /// Opens a copy of a snapshot, or of a stopped member's database, which has no checksum.
    pub fn open_file(path: &Path, mut scratch: Scratch) -> Result<Replica, Error> {
        let unusable = |reason: String| Error::File { path: path.into(), reason };
        let unreadable = |error| unusable(notation::os_error(&error));

        let file = File::open(path).map_err(unreadable)?;
        let length = file.metadata().map_err(unreadable)?.len();
        let bytes = length - length % SECTOR_BYTES;
        if bytes == 0 || ![0, CHECKSUM_BYTES].contains(&(length - bytes)) {
            return Err(unusable("it is truncated, compressed, or not a snapshot".into()));
        }

        scratch.limit_space(bytes)?;
        let mut hash = Sha256::new();
        let mut buffer = vec![0; CHUNK_BYTES as usize];
        for offset in (0..bytes).step_by(CHUNK_BYTES as usize) {
            let chunk = &mut buffer[..(bytes - offset).min(CHUNK_BYTES) as usize];
            file.read_exact_at(chunk, offset).map_err(unreadable)?;
            hash.update(&chunk);
            scratch.append(chunk)?;
        }

        let checksum = &mut buffer[..(length - bytes) as usize];
        file.read_exact_at(checksum, bytes).map_err(unreadable)?;
        // A database file has no checksum, and the empty prefix always matches.
        if !hash.finalize().starts_with(checksum) {
            return Err(unusable("its checksum is wrong; `quorate salvage` reads what is intact".into()));
        }

        let (committer, state) = load(&scratch).map_err(|error| unusable(error.to_string()))?;
        Ok(Replica { scratch, committer, state, batch_bytes: 0 })
    }

    /// Opens a database that ends without a checksum.
    pub fn open_database(scratch: Scratch) -> Result<Replica, Error> {
        match load(&scratch) {
            Ok((committer, state)) => Ok(Replica { scratch, committer, state, batch_bytes: 0 }),
            Err(source) => Err(Error::Replay { dir: scratch.dir.clone(), source }),
        }
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    pub fn index(&self) -> Index {
        self.state.consistent_index()
    }

    pub fn revision(&self) -> i64 {
        self.state.revision()
    }

    /// 0 before the first compaction.
    pub fn compact_revision(&self) -> i64 {
        self.state.mvcc().compact_revision().max(0)
    }

    /// Applies the entry after [`Replica::index`], with the checks of the member that has applied it first.
    pub fn apply(&mut self, entry: &Entry, apply_checks: ApplyChecks) -> Result<Kind, Error> {
        // There is no quota. A member over its quota applies the entry all the same, and raises the alarm with a later entry.
        let kind =
            self.try_apply(entry, &Context { apply_checks, ..Context::default() }).map_err(|error| {
                match error {
                    state::Error::Backend(_) => self.failed(error),
                    error => Error::Unapplied(error),
                }
            })?;

        self.batch_bytes += entry.data().len();
        if self.batch_bytes >= BATCH_BYTES || self.state.buffer_pending() >= BATCH_CHANGES {
            self.commit().map_err(|error| self.failed(error))?;
            // For the sake of a member on the same disk; see `Scratch`.
            self.scratch.file.sync_data().map_err(|error| self.scratch.failed(error))?;
            self.scratch.check_growth()?;
        }
        Ok(kind)
    }

    /// Like [`Replica::apply`], but skips a write through the v2 API, whose data no snapshot holds.
    pub fn apply_unless_v2(&mut self, entry: &Entry, apply_checks: ApplyChecks) -> Result<Kind, Error> {
        match self.apply(entry, apply_checks) {
            Err(Error::Unapplied(state::Error::Entry { reason: Unreadable::Request { v3, v2 }, .. }))
                if [&*v3, &*v2].iter().any(|reason| matches!(reason, Unreadable::V2UserRequest { .. })) =>
            {
                self.apply(&Entry { data: None, ..entry.clone() }, apply_checks)
            }
            applied => applied,
        }
    }

    /// Computes `HashKV`. Returns `None` if the revision is compacted, or does not exist yet.
    pub fn hash(&mut self, revision: i64) -> Result<Option<Hash>, Error> {
        // 0 avoids the hash that a compaction at the current revision has stored.
        let is_compacted = revision == self.revision() && revision == self.compact_revision();
        let found = match self.state.hash_kv(if is_compacted { 0 } else { revision }) {
            Err(_) => return Ok(None),
            Ok(HashJob::Done(found)) if found.hash_revision != revision => return Ok(None),
            Ok(HashJob::Done(found)) => found,
            Ok(HashJob::Work(work)) => {
                work.run().map_err(|error| self.failed(state::Error::from_mvcc(error)))?
            }
        };
        Ok(Some(Hash { revision, compact_revision: found.compact_revision.max(0), hash: found.hash }))
    }

    /// False if a sound member may have another hash. Without any live key, `HashKV` covers the rows that a running
    /// compaction has not removed yet.
    pub fn is_hash_certain(&self) -> bool {
        self.state.mvcc().keys_live() > 0 || self.compact_revision() == 0
    }

    /// Turns the copy into a snapshot of the present state, and returns the file. It is not synced.
    pub fn into_snapshot(self) -> Result<Scratch, Error> {
        self.finish(None)
    }

    /// Like [`Replica::into_snapshot`]. Each [`crate::Base`] of a cluster that is restored from the file has `label`.
    pub fn into_labeled_snapshot(self, label: Vec<u8>) -> Result<Scratch, Error> {
        self.finish(Some(label))
    }

    /// Like [`Replica::into_snapshot`], without the checksum at the end.
    pub fn into_database(mut self) -> Result<Scratch, Error> {
        self.settle()?;
        Ok(self.scratch)
    }

    fn settle(&mut self) -> Result<(), Error> {
        // The schema follows the cluster's version, which an upgrade or a downgrade may have changed.
        if let Some(target) = self.state.storage_target() {
            let _left_to_the_member = self.state.migrate_storage(target, None);
        }
        self.commit().map_err(|error| self.failed(error))
    }

    fn finish(mut self, label: Option<Vec<u8>>) -> Result<Scratch, Error> {
        self.settle()?;

        let mut buffer = backend::Buffer::new(self.committer.reader());
        if let Some(label) = label {
            buffer.put(backend::Bucket::Meta, member::restart::recover::LABEL_KEY.into(), label.into());
        }
        if let Some(batch) = buffer.seal() {
            self.committer.commit(&batch).map_err(|error| self.failed(error.into()))?;
        }

        let bytes = self.committer.reader().size();
        let Replica { scratch, .. } = self;
        append_checksum(&scratch, bytes).map_err(|error| scratch.failed(error))?;
        Ok(scratch)
    }

    fn try_apply(&mut self, entry: &Entry, context: &Context) -> Result<Kind, state::Error> {
        let applied = match self.state.apply(entry, context) {
            // The member rows of etcd 3.5 may be incomplete. A restore replaces them anyway.
            Err(state::Error::Entry { reason: Unreadable::UnknownMember(_), .. }) => {
                self.state.apply(&Entry { data: None, ..entry.clone() }, context)
            }
            applied => applied,
        }?;

        if let Ok(Reply::Deferred(ranges)) = &applied.result {
            self.state.discard_deferred(ranges);
        }
        if matches!(applied.effect, Some(Effect::Compaction { .. })) {
            compact(&mut self.state, &mut self.committer)?;
        }

        Ok(match applied.op {
            Some(op) => op.name(),
            None if entry.r#type() == EntryType::EntryNormal => "NoEffect",
            None => "ConfChange",
        })
    }

    fn commit(&mut self) -> Result<(), state::Error> {
        self.batch_bytes = 0;
        commit(&mut self.state, &mut self.committer)
    }

    fn failed(&self, source: state::Error) -> Error {
        Error::Replay { dir: self.scratch.dir.clone(), source }
    }
}

fn load(scratch: &Scratch) -> Result<(Committer, State), state::Error> {
    let file = bolt::Options { no_sync: true, ..bolt::Options::default() };
    let mut rows = Indexer::new(None);
    let mut committer =
        Committer::open_reading(Arc::new(RealDisk), &scratch.path(), file, &mut |key, row| {
            rows.add(key, row)
        })?;

    // Any `replay_from` but 0 keeps the member rows of etcd 3.5. The limit on learners is the members' own affair.
    let options = Options { replay_from: Index(1), learners_max: usize::MAX, ..Options::default() };
    let mut state = State::open_with(committer.reader(), rows, options)?;
    compact(&mut state, &mut committer)?;
    Ok((committer, state))
}

fn commit(state: &mut State, committer: &mut Committer) -> Result<(), state::Error> {
    if let Some(batch) = state.seal() {
        state.committed(committer.commit(&batch)?);
    }
    Ok(())
}

/// Finishes the queued compactions.
fn compact(state: &mut State, committer: &mut Committer) -> Result<(), state::Error> {
    loop {
        match state.compaction_step() {
            CompactionStep::Idle => return Ok(()),
            CompactionStep::NeedsCommit => commit(state, committer)?,
            CompactionStep::Read => {
                if let Some(read) = state.compaction_read() {
                    state.compaction_walked(read.run().map_err(state::Error::from_mvcc)?);
                }
                if state.buffer_pending() >= BATCH_CHANGES {
                    commit(state, committer)?;
                }
            }
            CompactionStep::Again | CompactionStep::Pause | CompactionStep::Finished { .. } => {}
        }
    }
}

/// Cuts the file to the `bytes` of its database, and appends their checksum.
fn append_checksum(scratch: &Scratch, bytes: u64) -> io::Result<()> {
    scratch.file.set_len(bytes)?;

    let mut hash = Sha256::new();
    let mut buffer = vec![0; CHUNK_BYTES as usize];
    let mut progress = Progress::bytes("computing the checksum", bytes);
    for offset in (0..bytes).step_by(CHUNK_BYTES as usize) {
        let chunk = &mut buffer[..(bytes - offset).min(CHUNK_BYTES) as usize];
        scratch.file.read_exact_at(chunk, offset)?;
        hash.update(&chunk);
        progress.add(chunk.len() as u64);
    }

    scratch.file.write_all_at(&hash.finalize(), bytes)
}
