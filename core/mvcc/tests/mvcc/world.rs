//! A key space with its backend, driven the way the shell drives them: applies, seals and commits interleave.

use backend::{Batch, Bucket, Buffer, Committer};
use bytes::Bytes;
use mvcc::{
    Change, Collect, CompactionStep, HashJob, HashKv, Indexer, KeyInfo, KeyRange, Mvcc, Reject, Restored,
    Scan,
};
use std::{collections::VecDeque, path::Path, sync::Arc};

/// Number of steps within which a test's compaction must finish.
const STEPS_MAX: usize = 10_000;

pub struct World {
    pub committer: Committer,
    pub buffer: Buffer,
    pub mvcc: Mvcc,
    pub leases: Vec<(Bytes, i64)>,
    sealed: VecDeque<Batch>,
}

impl World {
    pub fn new() -> World {
        let committer = crate::open_committer();
        World::restored(committer)
    }

    /// Opens what the committer has committed, and resumes an unfinished compaction as a member does.
    pub fn restored(committer: Committer) -> World {
        let mut buffer = Buffer::new(committer.reader());
        let rows = Indexer::read(buffer.read_tx()).unwrap();
        let Restored { mut mvcc, leases, resume_compaction, .. } =
            Mvcc::restore(buffer.read_tx(), rows).unwrap();
        mvcc.set_row_cache_bytes(1 << 20);
        if let Some(revision) = resume_compaction {
            mvcc.compact(&mut buffer, revision).unwrap();
        }
        World { committer, buffer, mvcc, leases, sealed: VecDeque::new() }
    }

    /// Everything applied becomes durable, then the process restarts.
    pub fn restart(mut self) -> World {
        self.commit_all();
        World::restored(self.committer)
    }

    /// Restarts, losing all uncommitted changes.
    pub fn crash(self) -> World {
        World::restored(self.committer)
    }

    pub fn seal(&mut self) {
        self.sealed.extend(self.buffer.seal());
    }

    /// Commits the oldest sealed batch, if there is one.
    pub fn commit(&mut self) {
        if let Some(batch) = self.sealed.pop_front() {
            let read_tx = self.committer.commit(&batch).unwrap();
            self.buffer.committed(read_tx);
        }
    }

    pub fn commit_all(&mut self) {
        self.seal();
        while !self.sealed.is_empty() {
            self.commit();
        }
    }

    pub fn put(&mut self, key: &str, value: &str) -> Vec<Change> {
        self.put_leased(key, value, 0)
    }

    pub fn put_leased(&mut self, key: &str, value: &str, lease: i64) -> Vec<Change> {
        let mut write = self.mvcc.write(&mut self.buffer);
        write.put(key.as_bytes(), value.as_bytes(), lease);
        write.end();
        self.mvcc.changes().to_vec()
    }

    pub fn delete(&mut self, key: &str, end: &str) -> Vec<Change> {
        let mut write = self.mvcc.write(&mut self.buffer);
        write.delete_range(&range(key, end), |_, _| {});
        write.end();
        self.mvcc.changes().to_vec()
    }

    pub fn begin_scan(&mut self, range: KeyRange, revision: i64, collect: Collect) -> Result<Scan, Reject> {
        Ok(Scan::new(range, self.mvcc.pin(revision)?, collect))
    }

    pub fn range(&mut self, range: &KeyRange, revision: i64) -> Result<Vec<KeyInfo>, Reject> {
        let mut scan = self.begin_scan(range.clone(), revision, Collect::Keys(usize::MAX))?;
        while !scan.done {
            assert!(self.mvcc.step_scan(&mut scan, 2) <= 2);
        }
        self.mvcc.unpin(scan.revision);
        assert_eq!(scan.hits.count, scan.hits.keys.len() as i64);
        Ok(scan.hits.keys)
    }

    pub fn hash(&mut self, revision: i64) -> Result<HashKv, Reject> {
        match self.mvcc.hash_kv(&mut self.buffer, revision)? {
            HashJob::Done(hash) => Ok(hash),
            HashJob::Work(mut work) => {
                Ok((0..STEPS_MAX).find_map(|_| work.read_slice(100).unwrap()).unwrap())
            }
        }
    }

    pub fn step(&mut self) -> CompactionStep {
        match self.mvcc.compaction_step(&self.buffer) {
            CompactionStep::Read => {
                let read = self.mvcc.compaction_read(&self.buffer).expect("nobody else reads");
                assert_eq!(self.mvcc.compaction_step(&self.buffer), CompactionStep::Read);
                assert!(self.mvcc.compaction_read(&self.buffer).is_none(), "it is away");
                self.mvcc.compaction_walked(&mut self.buffer, read.run().unwrap()).0
            }
            step => step,
        }
    }

    /// Steps until the running compaction is finished, committing when it asks for it.
    pub fn finish_compaction(&mut self) -> Option<CompactionStep> {
        for _ in 0..STEPS_MAX {
            match self.step() {
                CompactionStep::Idle => return None,
                CompactionStep::Again | CompactionStep::Pause | CompactionStep::Read => {}
                CompactionStep::NeedsCommit => {
                    self.seal();
                    assert!(!self.sealed.is_empty(), "waits for a commit that nothing would cause");
                    self.commit();
                }
                finished @ CompactionStep::Finished { .. } => return Some(finished),
            }
        }
        panic!("compaction does not end");
    }

    /// Raw keys of the committed `key` rows.
    pub fn row_keys(&self) -> Vec<Bytes> {
        let mut cursor = self.buffer.read_tx().cursor(Bucket::Key.name()).unwrap();
        let mut keys = Vec::new();
        while let Some((key, _)) = cursor.next().unwrap() {
            keys.push(key);
        }
        keys
    }
}

pub fn range(key: &str, end: &str) -> KeyRange {
    KeyRange::new(Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(end.as_bytes()))
}

pub fn open(disk: Arc<dyn disk::Disk>, path: &Path) -> Committer {
    Committer::open(disk, path, bolt::Options::default()).unwrap()
}
