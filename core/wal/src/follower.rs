//! Reads a log while a member appends to it.
//!
//! A [`Follower`] takes no lock and keeps no file open between reads, so the member can purge any segment. Each read
//! begins by decoding the previous read's last record again. The running CRC covers all earlier records, so a log that
//! was replaced meanwhile is detected.

use crate::{
    Error, Result,
    decoder::{Decoder, Segment, Stop},
    records::{self, Record},
    replay::{check_entry_type, check_state_type},
    segment::{self, SegmentName},
};
use disk::{Disk, OpenMode};
use proto::etcdserverpb::Metadata;
use std::{io::ErrorKind, path::Path};
use units::{Index, Term};

/// Why [`Follower::read`] has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Followed {
    /// All records that were complete when the read began have been returned.
    ToEnd,
    /// The read has reached its `bytes_max`; more records may follow.
    ToLimit,
    /// Reading cannot continue, because the last record that was returned is gone: its segment was purged, or the log was
    /// replaced.
    Lost,
}

/// A reader that tails a WAL while a member appends to it, like `tail -f`. It is unrelated to a raft follower.
#[derive(Clone, Debug)]
pub struct Follower {
    segment: SegmentName,
    /// The position of the last record that was read from `segment`.
    last: Option<Bookmark>,
    /// The running CRC after the last record that was read; 0 before the first.
    crc: u32,
    /// The term of the last hard state read. No CRC covers a record's type, so a corrupt type is detected by comparing
    /// later records with this term and with `metadata`, the first metadata read.
    term: Term,
    metadata: Option<Metadata>,
}

/// The offset of a record, and the running CRC before it.
#[derive(Clone, Copy, Debug)]
struct Bookmark {
    offset: u64,
    crc: u32,
}

impl Follower {
    /// Creates a reader that will reach the entry `index`: it starts at the last segment whose first index is at most
    /// `index`. Returns `None` if that segment has been purged.
    ///
    /// # Errors
    /// `dir` cannot be listed, or holds no segment.
    pub fn before(disk: &dyn Disk, dir: &Path, index: Index) -> Result<Option<Follower>> {
        let segment = segment::list_quietly(disk, dir)?.into_iter().rfind(|segment| segment.index <= index);
        Ok(segment.map(|segment| Follower { segment, last: None, crc: 0, term: Term::ZERO, metadata: None }))
    }

    /// Appends the next records to `records`, until they exceed `bytes_max`.
    ///
    /// # Errors
    /// A file cannot be read, or a record is damaged. The records before it have been appended. A write in progress can
    /// look like damage, so a later read may succeed.
    pub fn read(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        bytes_max: usize,
        records: &mut Vec<Record>,
    ) -> Result<Followed> {
        // A segment is complete once its successor exists, so the names must be listed before the records are read.
        let names = match segment::list_quietly(disk, dir) {
            Err(error) if is_missing(&error) => return Ok(Followed::Lost),
            names => names?,
        };

        let mut bytes_left = bytes_max;
        loop {
            let next = names.iter().find(|name| Some(name.seq) == self.segment.seq.checked_add(1));
            match (self.read_segment(disk, dir, &mut bytes_left, records), next) {
                (Err(error), _) if is_missing(&error) => return Ok(Followed::Lost),
                // Go on to the next segment. Its first record repeats the running CRC, which proves that no record was skipped.
                (Ok(Followed::ToEnd), Some(next)) => {
                    self.segment = *next;
                    self.last = None;
                }
                (outcome, _) => return outcome,
            }
        }
    }

    fn read_segment(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        bytes_left: &mut usize,
        records: &mut Vec<Record>,
    ) -> Result<Followed> {
        let file = disk.open(&dir.join(self.segment.to_string()), OpenMode::Read)?;
        let segments = [Segment { name: self.segment, file }];
        let start = self.last.unwrap_or(Bookmark { offset: 0, crc: self.crc });
        let mut decoder = Decoder::resume(&segments, start.offset, start.crc)?;

        // Check that the log has not been replaced since the previous read. The first record decoded here must be the last
        // record of that read again, or the CRC record that begins a segment, and its CRC must match.
        match decoder.next_of_any_kind() {
            Ok(Some(_)) if self.last.is_some() && decoder.crc() == self.crc => {}
            Ok(Some(record)) if self.last.is_none() => {
                records.push(records::typed(record, decoder.crc())?);
                self.last = Some(start);
                self.crc = decoder.crc();
            }
            Err(Stop::Fault(error @ Error::Io(_))) => return Err(error),
            _ => return Ok(Followed::Lost),
        }

        while *bytes_left > 0 {
            let bookmark = Bookmark { offset: decoder.offset(), crc: self.crc };
            match decoder.next_of_any_kind() {
                Ok(Some(record)) => records.push(self.check_type(records::typed(record, decoder.crc())?)?),
                Ok(None) | Err(Stop::Torn(_)) => return Ok(Followed::ToEnd),
                Err(Stop::Fault(error)) => return Err(error),
            }

            *bytes_left = bytes_left.saturating_sub((decoder.offset() - bookmark.offset) as usize);
            self.last = Some(bookmark);
            self.crc = decoder.crc();
        }
        Ok(Followed::ToLimit)
    }

    fn check_type(&mut self, record: Record) -> Result<Record> {
        match &record {
            Record::Entry(entry) => check_entry_type(entry)?,
            Record::State(state) => {
                check_state_type(state, self.term)?;
                self.term = state.raft_term();
            }
            Record::Metadata(metadata) if self.metadata.get_or_insert(*metadata) != metadata => {
                return Err(Error::MetadataConflict);
            }
            Record::Metadata(_) | Record::Crc(_) | Record::Snapshot(_) => {}
        }
        Ok(record)
    }
}

fn is_missing(error: &Error) -> bool {
    matches!(error, Error::FileNotFound) || matches!(error, Error::Io(io) if io.kind() == ErrorKind::NotFound)
}
