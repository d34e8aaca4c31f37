//! Names, selects and preallocates segment files.

use crate::{Error, Result};
use disk::{Disk, File};
use std::{fmt, io, path::Path};
use units::Index;

/// The size in bytes to which a segment is preallocated. Once a segment holds this much, the log starts a new one.
pub const SEGMENT_BYTES: u64 = 64 * 1000 * 1000;

/// Bytes per read or write call when a whole file is zeroed, scanned or copied.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// The name of the subdirectory, inside a WAL or snapshot directory, into which corrupt files are moved when a member is
/// repaired.
pub const DAMAGED_DIR: &str = "damaged";

const DIGITS: usize = 16;
const SUFFIX: &str = ".wal";

/// `<seq>-<index>.wal`, 16 lower-case hex digits each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentName {
    /// The segment's sequence number. Segments are numbered consecutively from 0.
    pub(crate) seq: u64,
    /// The log's last index + 1 at the time the segment was created; 0 for the first segment.
    pub(crate) index: Index,
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}{SUFFIX}", self.seq, self.index)
    }
}

impl SegmentName {
    pub(crate) fn parse(name: &str) -> Option<SegmentName> {
        let (seq, index) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        Some(SegmentName { seq: parse_hex(seq)?, index: Index(parse_hex(index)?) })
    }
}

pub(crate) fn parse_hex(digits: &str) -> Option<u64> {
    // Check the digits first, because `from_str_radix` also accepts a leading `+`.
    if digits.len() != DIGITS || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u64::from_str_radix(digits, 16).ok()
}

/// The segments in `dir`, oldest first.
///
/// # Errors
/// [`Error::FileNotFound`] when there is none.
pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<SegmentName>> {
    list_with(disk, dir, |name| log::warn!(path:% = name; "ignored file in WAL directory"))
}

/// Like [`list`], but does not warn about files that are not segments. It suits callers that list the directory repeatedly.
pub(crate) fn list_quietly(disk: &dyn Disk, dir: &Path) -> Result<Vec<SegmentName>> {
    list_with(disk, dir, |_| {})
}

fn list_with(disk: &dyn Disk, dir: &Path, on_foreign: fn(&str)) -> Result<Vec<SegmentName>> {
    let mut segments = Vec::new();
    for name in disk.list(dir)? {
        match SegmentName::parse(&name) {
            Some(segment) => segments.push(segment),
            None if name.ends_with(".tmp") || name == DAMAGED_DIR => {}
            None => on_foreign(&name),
        }
    }

    if segments.is_empty() {
        return Err(Error::FileNotFound);
    }
    segments.sort_by_key(|segment| (segment.seq, segment.index));
    Ok(segments)
}

/// Selects the segments needed to replay from a snapshot at `index`: the last segment that begins at or below `index`,
/// and all newer ones.
///
/// # Errors
/// [`Error::Corrupt`] when no segment reaches back that far, or a segment is missing.
pub(crate) fn select(mut segments: Vec<SegmentName>, index: Index) -> Result<Vec<SegmentName>> {
    let Some(first) = segments.iter().rposition(|segment| segment.index <= index) else {
        return Err(Error::Corrupt(format!("file not found which matches the snapshot index '{index}'")));
    };
    segments.drain(..first);
    check_sequence(&segments)?;
    Ok(segments)
}

/// Checks that the segments have consecutive sequence numbers.
///
/// # Errors
/// [`Error::Corrupt`] when a segment is missing.
pub(crate) fn check_sequence(segments: &[SegmentName]) -> Result<()> {
    if segments.windows(2).any(|pair| pair[0].seq.checked_add(1) != Some(pair[1].seq)) {
        return Err(Error::Corrupt(format!(
            "file sequence numbers (starting from {}) do not increase continuously",
            segments[0].seq
        )));
    }
    Ok(())
}

/// Preallocates the file to `bytes` if the disk has the space. Otherwise the file grows as it is written, and shares
/// the remaining space with the database.
pub(crate) fn reserve(file: &dyn File, bytes: u64) -> io::Result<()> {
    match file.allocate(bytes) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {
            log::warn!(bytes, error:% = error; "failed to preallocate space for a WAL segment; it will grow instead");
            Ok(())
        }
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names() {
        let cases = [
            ("0000000000000000-0000000000000000.wal", Some((0, 0))),
            ("0000000000000001-0000000000000045.wal", Some((1, 0x45))),
            ("ffffffffffffffff-ABCDEFabcdef0123.wal", Some((u64::MAX, 0xabcd_efab_cdef_0123))),
            ("000000000000000-0000000000000000.wal", None),
            ("0000000000000000-0000000000000000.wal.broken", None),
            ("0000000000000000-0000000000000000", None),
            ("+000000000000000-0000000000000000.wal", None),
            ("0.tmp", None),
        ];
        for (name, expected) in cases {
            let parsed = SegmentName::parse(name).map(|segment| (segment.seq, segment.index.0));
            assert_eq!(parsed, expected, "{name}");
        }
        let name = SegmentName { seq: 16, index: Index(0xabc) }.to_string();
        assert_eq!(name, "0000000000000010-0000000000000abc.wal");
    }

    #[test]
    fn selection_starts_at_or_below_the_snapshot() {
        let segments = |list: &[(u64, u64)]| -> Vec<SegmentName> {
            list.iter().map(|&(seq, index)| SegmentName { seq, index: Index(index) }).collect()
        };
        let log = [(3, 10), (4, 20), (5, 20), (6, 31)];
        let cases: [(u64, Option<u64>); 6] =
            [(9, None), (10, Some(3)), (19, Some(3)), (20, Some(5)), (30, Some(5)), (31, Some(6))];
        for (index, first) in cases {
            let selected = select(segments(&log), Index(index)).ok().map(|chosen| chosen[0].seq);
            assert_eq!(selected, first, "snapshot at {index}");
        }
        assert!(matches!(select(segments(&[(0, 0), (2, 5)]), Index(3)), Err(Error::Corrupt(_))));
        assert!(
            select(segments(&[(0, 0), (2, 5)]), Index(5)).is_ok(),
            "a hole before the first needed segment is none"
        );
    }
}
