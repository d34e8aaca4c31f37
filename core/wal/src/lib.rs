//! The write-ahead log: the `member/wal/*.wal` segments, and the `.snap` files next to the backend. Start at [`Wal`];
//! [`snap`] handles the snapshot files.
//!
//! The format is etcd's. A segment `<seq>-<index>.wal` (16 hex digits each; `index` is the next entry index at the time
//! of its creation) is a sequence of 8-byte aligned frames. Each frame is a length field and a `walpb.Record`. The
//! sequence ends at a length field of 0, or at the end of the file. Each record's CRC covers only its data, and is
//! seeded with the previous record's CRC, across segments. A segment begins with this running CRC, the metadata and,
//! except in the first segment, the hard state.
//!
//! Invariants:
//! - Records are durable once [`Wal::sync`] returns. A crash preserves a prefix of the records appended after that.
//! - Only zeroes follow the last record of the tail segment, so a later torn write cannot combine with old bytes.
//! - A *sync point* is a CRC record whose data is its own offset. Everything before it was durable when it was
//!   written, so a gap before a sync point is corruption and not a torn write. Go etcd reads it as any CRC record.
//! - A *length note* is a CRC record that states a durable length of its segment file, up to the segment size. One is
//!   written after the first sync point of each segment, and one after the first sync point since the log was opened. A
//!   file that is shorter than its last length note has been truncated.
//! - Entry indexes may step back, when a new leader overwrites entries, but never leave a gap.
//!
//! Limits: a new segment is started once the current one has reached [`SEGMENT_BYTES`]; a decoded record is no larger
//! than its segment; buffered records are written out once they reach [`PENDING_MAX_BYTES`].

mod decoder;
mod directory;
mod encoder;
mod follower;
mod purge;
mod records;
mod remains;
mod replay;
mod segment;
pub mod snap;
mod tail;
mod writer;

pub use directory::{SegmentSize, move_segments, segment_names, segment_sizes};
pub use encoder::{PENDING_MAX_BYTES, Written};
pub use follower::{Followed, Follower};
pub use purge::{purge, purge_before, purge_except};
pub use records::{Record, find_metadata, visit_records};
pub use remains::Remains;
pub use replay::Replay;
pub use segment::{DAMAGED_DIR, SEGMENT_BYTES};
pub use writer::Wal;

/// Why a log could not be created, opened or written. Every variant is fatal: the process must stop using the log.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("lock {0}: fileutil: file already locked")]
    Locked(std::path::PathBuf),
    #[error("walpb: crc mismatch")]
    CrcMismatch,
    #[error("wal: snapshot not found")]
    SnapshotNotFound,
    #[error("wal: snapshot mismatch")]
    SnapshotMismatch,
    #[error("wal: slice bounds out of range")]
    SliceOutOfRange,
    #[error("wal: conflicting metadata found")]
    MetadataConflict,
    #[error(
        "wal: no metadata found: the first record of the WAL, which says whose it is, is missing or corrupted"
    )]
    NoMetadata,
    #[error("wal: file not found")]
    FileNotFound,
    #[error("wal: {0}")]
    Corrupt(String),
    /// Corruption, with the segment and the offset at which it begins.
    #[error("{damage}: {place}")]
    At { damage: Box<Error>, place: Place },
}

impl Error {
    /// Adds the segment and the offset at which the corruption begins.
    pub fn at(self, place: Place) -> Error {
        Error::At { damage: Box::new(self), place }
    }
}

/// Describes a segment file that has been truncated: its length, and the greater length that the log recorded for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shrinkage {
    pub bytes: u64,
    pub former_bytes: u64,
}

/// A position in the log: a segment and a byte offset in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The name of the segment.
    pub file: String,
    pub offset: u64,
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "in file '{}' at position: {}", self.file, self.offset)
    }
}

pub type Result<T, E = Error> = std::result::Result<T, E>;
