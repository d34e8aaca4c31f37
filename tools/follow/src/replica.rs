//! Quorate's state machine on a private copy of a database, without raft, a clock or a quota.

use std::{io, os::unix::fs::FileExt as _, sync::Arc};

use backend::Committer;
use disk::{BACKGROUND_STEP_BYTES, RealDisk};
use member::restart::recover::{self, Remains};
use mvcc::{CompactionStep, HashJob, Indexer};
use proto::raftpb::{Entry, EntryType};
use sha2::{Digest as _, Sha256};
use startup::memory::Sizes;
use state::{ApplyChecks, Context, Reply, State, Unreadable};
use terminal::Progress;
use units::Index;

use crate::{CHECKSUM_BYTES, Error, Hash, Scratch, commits::Commits, snapshot};

/// The open batch is committed at this many changes, or when its entries fill a member's batch or a step of [`Scratch`].
const BATCH_CHANGES: usize = 50_000;
/// A compaction takes effect at once, but each pass that deletes rows walks the whole index. So a pass waits until the entries
/// since the last one amount to this part of the database. The copy gets larger than the member's by as much, and must fit its quota.
const GROWTH_DIVISOR: u64 = 32;
/// Bytes read at a time for the checksum.
const CHUNK_BYTES: u64 = 1 << 20;

/// The kind of an applied entry, as etcd's metrics name it.
pub type Kind = &'static str;

pub struct Replica {
    scratch: Scratch,
    commits: Commits,
    state: State,
    batch_bytes: usize,
    batch_bytes_max: usize,
    /// The bytes of the entries since rows were last deleted.
    grown_bytes: u64,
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

    /// Opens a database that ends without a checksum.
    pub fn open_database(scratch: Scratch) -> Result<Replica, Error> {
        match load(&scratch) {
            Ok((commits, state)) => Ok(Replica {
                scratch,
                commits,
                state,
                batch_bytes: 0,
                batch_bytes_max: Sizes::of_host().batch.min(BACKGROUND_STEP_BYTES as usize),
                grown_bytes: 0,
            }),
            Err(source) => Err(failed(&scratch, source)),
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
        if self.batch_bytes >= self.batch_bytes_max || self.state.buffer_pending() >= BATCH_CHANGES {
            self.batch_bytes = 0;
            self.commits.start_synced(&mut self.state).map_err(|error| self.failed(error.into()))?;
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
        let found = match self.state.hash_kv(revision) {
            Err(_) => return Ok(None),
            Ok(HashJob::Done(found)) => found,
            Ok(HashJob::Work(work)) => {
                work.run().map_err(|error| self.failed(state::Error::from_mvcc(error)))?
            }
        };

        // Without any key at that revision, the hash covers the rows that a compaction has yet to delete.
        if found.depends_on_compaction && self.state.mvcc().compactions_queued() > 0 {
            compact(&mut self.state, &mut self.commits).map_err(|error| self.failed(error))?;
            return self.hash(revision);
        }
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

    /// Turns the replica into a source of a restore, with the index that it has. The working copy must outlive that.
    pub fn into_remains(self) -> Result<(Remains, Scratch), Error> {
        let (scratch, committer, state) = self.settle()?;
        Ok((Remains::of_database(committer.into_verified(), state), scratch))
    }

    /// Finishes the compactions too, because their rows would count against the restored member's quota.
    fn settle(mut self) -> Result<(Scratch, Committer, State), Error> {
        compact(&mut self.state, &mut self.commits).map_err(|error| self.failed(error))?;
        let Replica { scratch, commits, mut state, .. } = self;
        // The schema follows the cluster's version, which an upgrade or a downgrade may have changed.
        if let Some(target) = state.storage_target() {
            let _left_to_the_member = state.migrate_storage(target, None);
        }
        let committer = commits.finish(&mut state).map_err(|error| failed(&scratch, error.into()))?;
        Ok((scratch, committer, state))
    }

    fn finish(self, label: Option<Vec<u8>>) -> Result<Scratch, Error> {
        let (scratch, mut committer, _) = self.settle()?;

        let mut buffer = backend::Buffer::new(committer.reader());
        if let Some(label) = label {
            buffer.put(backend::Bucket::Meta, recover::LABEL_KEY.into(), label.into());
        }
        if let Some(batch) = buffer.seal() {
            committer.commit(&batch).map_err(|error| failed(&scratch, error.into()))?;
        }

        append_checksum(&scratch, committer.reader().size()).map_err(|error| scratch.failed(error))?;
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
        self.grown_bytes += entry.data().len() as u64;
        if self.state.mvcc().compactions_queued() > 0
            && self.grown_bytes >= self.state.read_tx().size_in_use() / GROWTH_DIVISOR
        {
            self.grown_bytes = 0;
            compact(&mut self.state, &mut self.commits)?;
        }

        Ok(match applied.op {
            Some(op) => op.name(),
            None if entry.r#type() == EntryType::EntryNormal => "NoEffect",
            None => "ConfChange",
        })
    }

    fn failed(&self, source: state::Error) -> Error {
        failed(&self.scratch, source)
    }
}

fn failed(scratch: &Scratch, source: state::Error) -> Error {
    Error::Replay { dir: scratch.dir.clone(), source }
}

/// The options for a database in a [`Scratch`], which serves no lists, and which no restart reads.
pub fn working_copy_options() -> bolt::Options {
    bolt::Options {
        no_sync: true,
        cache_bytes: Sizes::of_host().cache / 2,
        places_bytes: 0,
        ..bolt::Options::default()
    }
}

fn load(scratch: &Scratch) -> Result<(Commits, State), state::Error> {
    let file = scratch.file.try_clone().map_err(backend::Error::from)?;
    let mut progress = Progress::bytes("reading the database", file.metadata().map_or(0, |file| file.len()));
    let mut rows = Indexer::new(Some(snapshot::spawn));
    let add = &mut |key: &[u8], row: &[u8]| {
        rows.add(key, row);
        progress.add((key.len() + row.len()) as u64);
    };
    let committer =
        Committer::open_reading(Arc::new(RealDisk), &scratch.path(), working_copy_options(), add)?;

    // No member compares the hashes of these compactions.
    let options = state::Options { compaction_hashed_bytes_max: 0, ..recover::offline_options() };
    let state = State::open_with(committer.reader(), rows, options)?;
    Ok((Commits::new(committer, file), state))
}

/// Finishes the queued compactions.
fn compact(state: &mut State, commits: &mut Commits) -> Result<(), state::Error> {
    loop {
        match state.compaction_step() {
            CompactionStep::Idle => return Ok(()),
            CompactionStep::NeedsCommit => commits.flush(state)?,
            CompactionStep::Read => {
                if let Some(read) = state.compaction_read() {
                    state.compaction_walked(read.run().map_err(state::Error::from_mvcc)?);
                }
                // The commit finds the pages that were just read in the cache.
                commits.start(state)?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{Message as _, etcdserverpb as pb};
    use units::Term;

    /// Like kube-apiserver's, each compaction that frees something closely follows one that does not.
    #[test]
    fn compactions_keep_the_copy_as_small_as_the_member() {
        let mut replica = Replica::open_database(Scratch::new(&std::env::temp_dir()).unwrap()).unwrap();
        for id in 1..=3000 {
            let mut request = pb::InternalRaftRequest { id, ..Default::default() };
            match id % 1000 {
                997 => {
                    request.delete_range = Some(pb::DeleteRangeRequest {
                        key: "0".into(),
                        range_end: ":".into(),
                        prev_kv: false,
                    })
                }
                turn @ (998 | 999) => {
                    let revision = replica.revision() - i64::from(turn == 998) * 990;
                    request.compaction = Some(pb::CompactionRequest { revision, physical: false });
                }
                key => {
                    let (key, value) = (key.to_string().into(), vec![7; 8000].into());
                    request.put = Some(pb::PutRequest { key, value, ..Default::default() });
                }
            }
            let entry =
                Entry::new(EntryType::EntryNormal, Term(2), Index(id), request.encode_to_vec().into());
            replica.apply(&entry, ApplyChecks::All).unwrap();
        }

        // The member never holds more than 8 MB of values.
        let bytes = replica.into_snapshot().unwrap().file.metadata().unwrap().len();
        assert!(bytes < 12_000_000, "{bytes}");
    }

    #[test]
    fn the_hash_of_a_store_without_keys_is_that_of_a_finished_compaction() {
        let mut replica = Replica::open_database(Scratch::new(&std::env::temp_dir()).unwrap()).unwrap();
        let mut requests: [pb::InternalRaftRequest; 5] = Default::default();
        for at in [0, 2] {
            requests[at].put = Some(pb::PutRequest { key: "lock".into(), ..Default::default() });
            requests[at + 1].delete_range =
                Some(pb::DeleteRangeRequest { key: "lock".into(), ..Default::default() });
        }
        requests[4].compaction = Some(pb::CompactionRequest { revision: 4, physical: false });
        for (id, request) in (1..).zip(requests) {
            let data = pb::InternalRaftRequest { id, ..request }.encode_to_vec().into();
            replica
                .apply(&Entry::new(EntryType::EntryNormal, Term(2), Index(id), data), ApplyChecks::All)
                .unwrap();
        }

        let hash = replica.hash(5).unwrap().unwrap();
        assert_eq!(Replica::open(replica.into_snapshot().unwrap()).unwrap().hash(5).unwrap(), Some(hash));
    }
}
