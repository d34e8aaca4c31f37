//! The log writer stage: makes entries, hard states and snapshot records (*markers*) durable.
//!
//! Jobs run in order. All jobs that arrive during an fdatasync are written together and share the next fdatasync. Every
//! error is fatal, because the content of the disk is unknown after a failed sync.

use crate::raft::Persist;
use disk::{Disk, Lost};
use proto::{raftpb, walpb};
use std::{path::PathBuf, sync::Arc};
use units::Index;
use wal::Wal;

/// A job for the log writer. Jobs run in order.
#[derive(Debug)]
pub enum LogJob {
    Persist(Persist),
    /// Records a snapshot and releases the log segments before it. The backend must already be durable up to the
    /// snapshot's index.
    Snapshot(raftpb::Snapshot),
}

#[derive(Debug, PartialEq, Eq)]
pub enum LogDone {
    /// The [`Persist`] job with this number, and all before it, are durable.
    Persisted(u64),
    SnapshotSaved {
        index: Index,
    },
}

/// Jobs that are written but not yet synced.
#[derive(Debug)]
pub struct Pending {
    persisted: Option<u64>,
    /// The index of a snapshot file that these jobs saved.
    pub saved: Option<Index>,
}

#[derive(Debug)]
pub struct LogWriter {
    disk: Arc<dyn Disk>,
    wal: Wal,
    snap_dir: PathBuf,
}

impl LogWriter {
    pub fn new(disk: Arc<dyn Disk>, wal: Wal, snap_dir: PathBuf) -> Self {
        LogWriter { disk, wal, snap_dir }
    }

    /// Syncs and closes the WAL, and removes the file that was preallocated for its next segment.
    pub fn close(mut self) -> wal::Result<()> {
        // Append a record that marks all earlier writes as complete. A restart can then tell corruption of the last write
        // from a torn write.
        self.wal.append_sync_point();
        self.wal.close()
    }

    /// Checks that the open segment is still in the log's directory.
    pub fn check_file(&self) -> Result<(), Lost> {
        self.wal.check_file()
    }

    /// Call this after [`LogWriter::check_file`] has failed. Returns true if the WAL directory may still hold segments of
    /// this log, which a restart could mistake for the whole log. See [`Wal::may_remain`].
    pub fn may_remain(&self) -> bool {
        self.wal.may_remain()
    }

    /// Writes all jobs and syncs once.
    pub fn handle(&mut self, jobs: Vec<LogJob>) -> wal::Result<Vec<LogDone>> {
        let pending = self.write(jobs)?;
        self.finish(pending)
    }

    /// The records and bytes written since the log was opened.
    pub fn written(&self) -> wal::Written {
        self.wal.written()
    }

    /// The first half of [`LogWriter::handle`]: appends the jobs to the log. [`LogWriter::finish`] then syncs it.
    pub fn write(&mut self, jobs: Vec<LogJob>) -> wal::Result<Pending> {
        self.write_with(jobs, &mut wal::snap::encode)
    }

    /// Like [`LogWriter::write`], but encodes local snapshots with `encode`. This lets the caller measure how long
    /// [`wal::snap::encode`] takes.
    pub fn write_with(
        &mut self,
        jobs: Vec<LogJob>,
        encode: &mut dyn FnMut(&raftpb::Snapshot) -> Vec<u8>,
    ) -> wal::Result<Pending> {
        self.wal.append_sync_point();

        let mut persisted = None;
        let mut saved = None;
        for job in jobs {
            match job {
                LogJob::Persist(job) => {
                    persisted = Some(job.number);
                    self.append(job)?;
                }
                LogJob::Snapshot(snapshot) => {
                    let index = self.append_snapshot(&snapshot, &encode(&snapshot))?;
                    saved = Some(index);
                }
            }
        }

        Ok(Pending { persisted, saved })
    }

    /// The second half of [`LogWriter::handle`]: syncs, and returns the completed jobs.
    pub fn finish(&mut self, pending: Pending) -> wal::Result<Vec<LogDone>> {
        let Pending { persisted, saved } = pending;
        self.wal.sync()?;
        self.wal.reserve_spare();

        let mut done = Vec::new();
        if let Some(index) = saved {
            self.wal.release_to(index)?;
            done.push(LogDone::SnapshotSaved { index });
        }
        done.extend(persisted.map(LogDone::Persisted));
        Ok(done)
    }

    fn append(&mut self, job: Persist) -> wal::Result<()> {
        if let Some(snapshot) = &job.snapshot {
            self.append_snapshot(snapshot, &wal::snap::encode(snapshot))?;
        }

        for entry in &job.entries {
            self.wal.append_entry(entry);
        }
        // The hard state comes last, so that a torn write cannot leave a commit index without its entries.
        if let Some(state) = &job.hard_state {
            self.wal.append_state(state);
        }
        Ok(())
    }

    /// Saves the `.snap` file, and then appends its snapshot record to the WAL. The order matters, because etcd 3.4 to
    /// 3.6 cannot open a WAL with a snapshot record whose file is missing.
    fn append_snapshot(&mut self, snapshot: &raftpb::Snapshot, file: &[u8]) -> wal::Result<Index> {
        wal::snap::save_encoded(&*self.disk, &self.snap_dir, snapshot, file)?;
        let metadata = snapshot.metadata.clone().unwrap_or_default();
        self.wal.append_snapshot(&walpb::Snapshot {
            index: metadata.index,
            term: metadata.term,
            conf_state: metadata.conf_state.clone(),
        });
        Ok(metadata.raft_index())
    }
}
