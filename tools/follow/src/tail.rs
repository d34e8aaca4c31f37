//! The committed entries of a running member's log.
//!
//! [`member::committed`] has the rules. The log's last entries count once the member reports them as applied.
//!
//! The member's report is two equal `Status` responses around a linearizable read. That read also gives the entry a time.
//! It fails on a member that is cut off, so the backup's writer there goes stale.

use std::{path::PathBuf, sync::Arc};

use disk::Disk;
use member::committed::{CommittedEntries, Position};
use proto::{etcdserverpb::Metadata, raftpb::Entry};
use units::Index;
use wal::{Followed, Follower, Record};

use crate::{Error, Lost, Probe, held::Held};

/// Bytes of records in memory at a time.
const READ_BYTES: usize = 1 << 20;

/// A member's log directory.
#[derive(Clone, Debug)]
pub struct Log {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
}

impl Log {
    /// Reads the IDs of the member and its cluster.
    pub fn metadata(&self) -> Result<Metadata, Error> {
        self.follower(Index::MAX)?;
        wal::find_metadata(&*self.disk, &self.dir).ok_or_else(|| self.failed(wal::Error::NoMetadata))
    }

    /// Reads to the end of the log.
    pub fn end(&self) -> Result<LogEnd, Error> {
        let follower = self.follower(Index::MAX)?.ok_or_else(|| self.failed(wal::Error::FileNotFound))?;
        let mut end =
            LogEnd { log: self.clone(), follower, metadata: Metadata::default(), commit: Index::ZERO };
        end.advance()?;
        Ok(end)
    }

    fn follower(&self, index: Index) -> Result<Option<Follower>, Error> {
        Follower::before(&*self.disk, &self.dir, index).map_err(|error| self.failed(error))
    }

    fn read(&self, follower: &mut Follower, records: &mut Vec<Record>) -> Result<Followed, Error> {
        follower.read(&*self.disk, &self.dir, READ_BYTES, records).map_err(|error| self.failed(error))
    }

    fn failed(&self, source: wal::Error) -> Error {
        Error::Log { dir: self.dir.clone(), source }
    }
}

/// The end of a log, as evidence that the log belongs to the running member and has not been replaced.
#[derive(Debug)]
pub struct LogEnd {
    log: Log,
    follower: Follower,
    metadata: Metadata,
    commit: Index,
}

impl LogEnd {
    /// Reads on to the present end.
    ///
    /// # Errors
    /// The log was replaced, or purged beyond the previous end.
    pub fn advance(&mut self) -> Result<(), Error> {
        let mut records = Vec::new();
        loop {
            let followed = self.log.read(&mut self.follower, &mut records)?;
            for record in records.drain(..) {
                match record {
                    Record::Metadata(metadata) => self.metadata = metadata,
                    Record::State(state) => self.commit = state.commit_index(),
                    _ => {}
                }
            }

            match followed {
                Followed::ToLimit => {}
                Followed::ToEnd => return Ok(()),
                Followed::Lost => return Err(Lost::Purged(self.commit).into()),
            }
        }
    }

    /// Checks that the member of a later probe writes this log. A directory that was moved aside before a restore has
    /// the same IDs, but is usually ahead.
    pub fn check(&self, probe: &Probe) -> Result<(), Error> {
        let ids = (self.metadata.cluster_id(), self.metadata.member_id());
        let is_same = ids == (probe.cluster_id, probe.member_id) && self.commit <= probe.commit;
        if is_same { Ok(()) } else { Err(Error::OtherLog(self.log.dir.clone())) }
    }
}

/// Yields the committed entries after a position, in order and once.
#[derive(Debug)]
pub struct Tail {
    log: Log,
    /// Set while `log` includes held segments: the log as it is now.
    present: Option<Log>,
    follower: Follower,
    entries: CommittedEntries,
}

impl Tail {
    /// Finds the committed entry `start` in the log. Returns the tail after it, and `start` with its request ID.
    ///
    /// # Errors
    /// [`Error::Lost`] if the log does not hold the entry.
    pub fn after(log: &Log, start: Position) -> Result<(Tail, Position), Error> {
        let mut tail = Tail {
            log: log.clone(),
            present: None,
            follower: log.follower(start.index)?.ok_or(Lost::Purged(start.index))?,
            entries: CommittedEntries::after(start),
        };
        while tail.entries.start().is_none() {
            if tail.read()? {
                tail.entries.confirm(start.index, start.term);
                break;
            }
        }

        let start = tail.entries.start().ok_or(Lost::Behind(start.index))?;
        Ok((tail, start))
    }

    /// Like [`Tail::after`], and reads the held segments too, until it first reaches the end of the log.
    pub(crate) fn after_held(log: &Log, held: Held, start: Position) -> Result<(Tail, Position), Error> {
        let (tail, start) = Tail::after(&Log { disk: Arc::new(held), dir: log.dir.clone() }, start)?;
        Ok((Tail { present: Some(log.clone()), ..tail }, start))
    }

    /// The index of the last entry that is known to be committed.
    pub fn committed(&self) -> Index {
        self.entries.committed()
    }

    /// Bytes of the entries that wait for [`Tail::take`].
    pub fn ready_bytes(&self) -> usize {
        self.entries.ready_bytes()
    }

    /// Reads until `bytes_max` of entries are ready, or to the end of the log. Returns true in the second case.
    /// `probe` must be complete before this call.
    ///
    /// # Errors
    /// After [`Error::Lost`] no further entry becomes ready. After other errors, a later call may succeed.
    pub fn advance(&mut self, probe: Option<&Probe>, bytes_max: usize) -> Result<bool, Error> {
        while self.ready_bytes() < bytes_max {
            if self.read()? {
                // The held files may be of a log that was replaced. Only the present one can confirm the probe.
                if let Some(present) = self.present.take() {
                    self.log = present;
                    continue;
                }

                if let Some(applied) = probe.and_then(|probe| probe.applied) {
                    self.entries.confirm(applied.index, applied.term);
                }
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the highest index of the entries that the log has replaced since the last call.
    pub fn take_overwritten(&mut self) -> Option<Index> {
        self.entries.take_overwritten()
    }

    /// Takes the next committed entry, if it is ready and its index is at most `index_max`.
    pub fn take(&mut self, index_max: Index) -> Option<Entry> {
        self.entries.take(index_max)
    }

    /// Reads some records. Returns true at the end of the log.
    fn read(&mut self) -> Result<bool, Error> {
        let mut records = Vec::new();
        let followed = self.log.read(&mut self.follower, &mut records);
        for record in records {
            self.entries.on_record(record).map_err(Lost::from)?;
        }

        match followed? {
            Followed::Lost => Err(Lost::Purged(self.committed()).into()),
            followed => Ok(followed == Followed::ToEnd),
        }
    }
}
