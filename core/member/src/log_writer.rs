//! The log writer stage: makes entries, hard states and snapshot markers durable.
//!
//! It never reorders jobs and never waits: whatever is queued when a sync ends goes into the next one. Any error is
//! a fault: the process must stop, since what a failed sync left on disk is unknown.

use crate::raft::Persist;
use disk::Disk;
use proto::{raftpb, walpb};
use std::{path::PathBuf, sync::Arc};
use wal::Wal;

/// Work for the stage, done in order.
#[derive(Debug)]
pub enum LogJob {
    Persist(Persist),
    /// The state machine is durable up to this snapshot's index: record it, and let go of segments before it.
    Snapshot(raftpb::Snapshot),
}

#[derive(Debug, PartialEq, Eq)]
pub enum LogDone {
    /// This job and all before it are durable.
    Persisted(u64),
    SnapshotSaved {
        index: u64,
    },
}

/// What is written and perhaps not durable.
#[derive(Debug)]
pub struct Pending {
    persisted: Option<u64>,
    /// A snapshot file was made durable on the way.
    pub saved: Option<u64>,
    pub sync: bool,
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

    /// The segment file a background thread should make ready (see [`wal::prepare_segment`]).
    pub fn wants_segment(&self) -> Option<PathBuf> {
        self.wal.wants_segment()
    }

    /// That file is ready, or could not be made, for want of room most likely; the log goes on without it.
    pub fn segment_prepared(&mut self, ready: bool) {
        if ready { self.wal.segment_ready() } else { self.wal.segment_failed() }
    }

    /// Makes everything durable and removes what was prepared for later. No segment may be in the making.
    pub fn close(self) -> wal::Result<()> {
        self.wal.close()
    }

    /// Does everything queued with one sync for all of it.
    pub fn handle(&mut self, jobs: Vec<LogJob>) -> wal::Result<Vec<LogDone>> {
        let pending = self.write(jobs)?;
        self.finish(pending)
    }

    /// Totals since the start.
    pub fn written(&self) -> wal::Written {
        self.wal.written()
    }

    /// The first half of [`LogWriter::handle`].
    pub fn write(&mut self, jobs: Vec<LogJob>) -> wal::Result<Pending> {
        self.write_with(jobs, &mut wal::snap::encode)
    }

    /// As [`LogWriter::write`], for a caller that times [`wal::snap::encode`].
    pub fn write_with(
        &mut self,
        jobs: Vec<LogJob>,
        encode: &mut dyn FnMut(&raftpb::Snapshot) -> Vec<u8>,
    ) -> wal::Result<Pending> {
        let mut persisted = None;
        let mut sync = false;
        let mut saved = None;
        for job in jobs {
            match job {
                LogJob::Persist(job) => {
                    sync |= job.sync;
                    persisted = Some(job.number);
                    self.append(job)?;
                }
                LogJob::Snapshot(snapshot) => {
                    let index = self.append_snapshot(&snapshot, &encode(&snapshot))?;
                    saved = Some(index);
                    sync = true;
                }
            }
        }
        Ok(Pending { persisted, saved, sync })
    }

    /// The second half: what is durable when this returns is done.
    pub fn finish(&mut self, pending: Pending) -> wal::Result<Vec<LogDone>> {
        let Pending { persisted, saved, sync } = pending;
        let mut done = Vec::new();
        if sync {
            self.wal.sync()?;
        }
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
        if let Some(state) = &job.hard_state {
            self.wal.append_state(state);
        }
        Ok(())
    }

    /// The `.snap` file first, then its marker: a marker without a file could not be opened by etcd 3.4 to 3.6.
    fn append_snapshot(&mut self, snapshot: &raftpb::Snapshot, file: &[u8]) -> wal::Result<u64> {
        wal::snap::save_encoded(&*self.disk, &self.snap_dir, snapshot, file)?;
        let metadata = snapshot.metadata.clone().unwrap_or_default();
        self.wal.append_snapshot(&walpb::Snapshot {
            index: metadata.index,
            term: metadata.term,
            conf_state: metadata.conf_state.clone(),
        });
        Ok(metadata.index())
    }
}
