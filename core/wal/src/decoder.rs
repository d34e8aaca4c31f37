//! Decodes records: parses frames, verifies the CRC chain, and detects torn writes.
//!
//! Segments are read piecewise. At most [`WINDOW_BYTES`] are in memory at a time, or one record if that is longer.

use crate::{
    Error, Place, Shrinkage,
    encoder::{FRAME_BYTES, Kind, PAD_FLAG},
    segment::SegmentName,
};
use bytes::Bytes;
use disk::File;
use prost::Message;
use proto::walpb;
use std::{io, sync::Arc};

/// Bytes of a segment read at once.
const WINDOW_BYTES: usize = 256 << 10;
/// Bytes that a disk writes atomically.
const SECTOR_BYTES: u64 = 512;

/// An open segment file. If the log was opened for appending, the file is also locked.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) name: SegmentName,
    pub(crate) file: Arc<dyn File>,
}

/// A record with a valid CRC.
#[derive(Debug)]
pub(crate) struct Record {
    /// The raw record type, which may not be a known [`Kind`].
    pub(crate) kind: i64,
    /// The record's payload. It is a separate allocation, so that it does not keep the read buffer in memory.
    pub(crate) data: Bytes,
}

/// Why the decoder cannot return a next record: a torn write, or an error.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The last write reached the disk only in part. The records read so far are the whole log.
    Torn(&'static str),
    Fault(Error),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Stop::Fault(Error::Io(error))
    }
}

/// Reads the records of consecutive segments.
#[derive(Debug)]
pub(crate) struct Decoder<'a> {
    /// The remaining segments, starting with the current one.
    segments: &'a [Segment],
    window: Window,
    /// Running CRC after the last good record.
    crc: u32,
    /// Where the previous segment's records ended, if that was before the end of its file.
    early_end: Option<Place>,
    /// The offset in the current segment at which the last record read begins.
    record_offset: u64,
    /// The offset of the last sync point read in the current segment, or 0. A sync point is a record that marks
    /// everything before it as durable.
    synced_offset: u64,
    /// The WAL stores the length of each segment file in records of that segment, so that truncation can be detected. This
    /// is the last such length read from the current segment, or 0 if none was read yet.
    noted_bytes: u64,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(segments: &'a [Segment]) -> io::Result<Self> {
        let window = match segments.first() {
            Some(segment) => Window::new(&*segment.file, Vec::new())?,
            None => Window::default(),
        };
        Ok(Decoder {
            segments,
            window,
            crc: 0,
            early_end: None,
            record_offset: 0,
            synced_offset: 0,
            noted_bytes: 0,
        })
    }

    /// Creates a decoder that starts in the middle of the first segment, at `offset`. A record must begin there, and `crc`
    /// must be the running CRC before that record.
    pub(crate) fn resume(segments: &'a [Segment], offset: u64, crc: u32) -> io::Result<Self> {
        let mut decoder = Decoder { crc, ..Decoder::new(segments)? };
        decoder.window.offset = offset.min(decoder.window.len);
        Ok(decoder)
    }

    /// The running CRC after the last good record.
    pub(crate) fn crc(&self) -> u32 {
        self.crc
    }

    /// The byte offset in the current segment at which the last valid record ends.
    pub(crate) fn offset(&self) -> u64 {
        self.window.offset
    }

    /// The offset in the current segment before which all bytes are known to be durable.
    pub(crate) fn synced_offset(&self) -> u64 {
        self.synced_offset
    }

    /// Detects truncation: returns `Some` if the current segment's file is shorter than the length that the WAL has stored
    /// for it, in the records read so far.
    pub(crate) fn shrinkage(&self) -> Option<Shrinkage> {
        (self.window.len < self.noted_bytes)
            .then_some(Shrinkage { bytes: self.window.len, former_bytes: self.noted_bytes })
    }

    /// The position to report for corruption: normally the end of the last valid record. If the current segment has no
    /// valid record, and the previous segment's records stopped before the end of its file, the position where they stopped
    /// is returned instead, because the corruption more likely begins there.
    pub(crate) fn place(&self) -> Place {
        match &self.early_end {
            Some(hole) if self.window.offset == 0 => hole.clone(),
            _ => self.place_at(self.window.offset),
        }
    }

    /// The position at which the last returned record begins.
    pub(crate) fn record_place(&self) -> Place {
        self.place_at(self.record_offset)
    }

    fn place_at(&self, offset: u64) -> Place {
        let file = self.segments.first().map(|segment| segment.name.to_string()).unwrap_or_default();
        Place { file, offset }
    }

    /// True when the current segment is the last.
    pub(crate) fn in_last_segment(&self) -> bool {
        self.segments.len() == 1
    }

    /// The next record, or `None` at the clean end of the log. CRC records are verified and skipped.
    pub(crate) fn next(&mut self) -> Result<Option<Record>, Stop> {
        loop {
            match self.next_of_any_kind()? {
                Some(record) if record.kind == Kind::Crc as i64 => {}
                found => return Ok(found),
            }
        }
    }

    /// Like [`Decoder::next`], but also returns CRC records. After such a record, [`Decoder::crc`] gives its value.
    pub(crate) fn next_of_any_kind(&mut self) -> Result<Option<Record>, Stop> {
        loop {
            if let Some(record) = self.next_in_segment()? {
                return Ok(Some(record));
            }
            if self.segments.len() <= 1 {
                return Ok(None);
            }

            self.early_end = (self.window.left() > 0).then(|| self.place_at(self.window.offset));
            self.segments = &self.segments[1..];
            self.synced_offset = 0;
            self.noted_bytes = 0;
            self.window = Window::new(&*self.segments[0].file, std::mem::take(&mut self.window.bytes))?;
        }
    }

    fn next_in_segment(&mut self) -> Result<Option<Record>, Stop> {
        let Some(segment) = self.segments.first() else { return Ok(None) };
        let left = self.window.left();
        if left == 0 {
            return Ok(None);
        }

        let head = self.window.peek(&*segment.file, FRAME_BYTES)?;
        let Ok(field) = <[u8; FRAME_BYTES]>::try_from(head) else {
            return Err(Stop::Torn("a frame's length field ends the file"));
        };
        let field = u64::from_le_bytes(field);
        if field == 0 {
            // The records have ended, and the preallocated zeroes begin.
            return Ok(None);
        }

        let (len, pad) = frame_size(field);
        // `len` has 56 bits, so the sum cannot overflow.
        let frame = FRAME_BYTES as u64 + len + pad;
        if frame > left {
            return Err(Stop::Torn("a record is longer than the rest of the file"));
        }

        let is_last_segment = self.in_last_segment();
        let offset = self.window.offset;
        let bytes = self.window.peek(&*segment.file, frame as usize)?;
        if bytes.len() < frame as usize {
            return Err(Stop::Torn("the file became shorter"));
        }

        let body = &bytes[FRAME_BYTES..];
        match decode(&body[..len as usize], self.crc) {
            // No CRC covers the size of the padding, and a wrong size would hide all later frames.
            Ok(_) if !frame.is_multiple_of(FRAME_BYTES as u64) => {
                Err(Stop::Fault(Error::Corrupt("a frame has wrong padding".into()).at(self.place())))
            }
            Ok((record, crc)) => {
                self.crc = crc;
                self.record_offset = offset;
                if record.kind == Kind::Crc as i64 {
                    match record.data.as_chunks() {
                        ([at], []) if *at == offset.to_le_bytes() => self.synced_offset = offset,
                        ([bytes, check], []) if bytes.map(|byte| !byte) == *check => {
                            self.noted_bytes = u64::from_le_bytes(*bytes)
                        }
                        _ => {}
                    }
                }
                self.window.advance(frame as usize);
                Ok(Some(record))
            }
            // Only the last segment can be torn, because a segment is synced before the next one is started.
            Err(_) if is_last_segment && has_zero_sector(body, offset + FRAME_BYTES as u64) => {
                Err(Stop::Torn("record with an unwritten sector"))
            }
            Err(error) => Err(Stop::Fault(error.at(self.place()))),
        }
    }
}

/// Splits a frame's length field into the bytes of the record and the bytes of padding after it.
pub(crate) fn frame_size(field: u64) -> (u64, u64) {
    let top = (field >> 56) as u8;
    let pad = if top & PAD_FLAG != 0 { u64::from(top & 7) } else { 0 };
    (field & !(0xff << 56), pad)
}

/// Parses a record and checks it against the running CRC; returns the CRC after it.
fn decode(bytes: &[u8], crc: u32) -> Result<(Record, u32), Error> {
    let record = walpb::Record::decode(bytes).map_err(|error| Error::Corrupt(format!("record: {error}")))?;
    let kind = record.r#type();
    let stored = record.crc();
    let data = record.data.unwrap_or_default();

    let after = if kind == Kind::Crc as i64 {
        // When reading starts, the running CRC is 0, because older segments are not read. So the CRC record that begins the
        // first segment cannot be verified, and only sets the starting value.
        if crc != 0 && stored != crc {
            return Err(Error::CrcMismatch);
        }
        stored
    } else {
        let after = crc32c::crc32c_append(crc, &data);
        if stored != after {
            return Err(Error::CrcMismatch);
        }
        after
    };

    Ok((Record { kind, data }, after))
}

/// Splits `frame` at disk sector boundaries, and returns true if any part is all zero. That is the sign of a torn
/// write. `frame` starts at file offset `offset`.
fn has_zero_sector(frame: &[u8], offset: u64) -> bool {
    let first = (SECTOR_BYTES - offset % SECTOR_BYTES) as usize;
    let (head, rest) = frame.split_at(first.min(frame.len()));
    std::iter::once(head)
        .chain(rest.chunks(SECTOR_BYTES as usize))
        .any(|sector| !sector.is_empty() && sector.iter().all(|byte| *byte == 0))
}

/// The part of a file that is in memory.
#[derive(Debug, Default)]
struct Window {
    bytes: Vec<u8>,
    /// Index in `bytes` of the first byte that is not consumed yet.
    start: usize,
    /// File offset of `bytes[start]`.
    offset: u64,
    /// Length of the file.
    len: u64,
}

impl Window {
    /// A window at the start of `file` that reuses the buffer `bytes`.
    fn new(file: &dyn File, mut bytes: Vec<u8>) -> io::Result<Self> {
        bytes.clear();
        bytes.shrink_to(WINDOW_BYTES);
        Ok(Window { bytes, start: 0, offset: 0, len: file.len()? })
    }

    /// Bytes of the file not yet consumed.
    fn left(&self) -> u64 {
        self.len - self.offset
    }

    /// The next `count` bytes, or as many as the file has.
    fn peek(&mut self, file: &dyn File, count: usize) -> io::Result<&[u8]> {
        if self.bytes.len() - self.start < count {
            self.fill(file, count)?;
        }
        let end = self.bytes.len().min(self.start + count);
        Ok(&self.bytes[self.start..end])
    }

    fn fill(&mut self, file: &dyn File, count: usize) -> io::Result<()> {
        self.bytes.drain(..self.start);
        self.start = 0;

        let have = self.bytes.len();
        let target = (count.max(WINDOW_BYTES) as u64).min(self.left()) as usize;
        if target > have {
            self.bytes.resize(target, 0);
            let read = file.read_at(&mut self.bytes[have..], self.offset + have as u64)?;
            self.bytes.truncate(have + read);
        }
        Ok(())
    }

    fn advance(&mut self, count: usize) {
        self.start += count;
        self.offset += count as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoder::Encoder;
    use disk::{Disk, OpenMode, RealDisk};
    use proto::{etcdserverpb, raftpb};
    use std::path::Path;
    use units::Index;

    #[test]
    fn frame_sizes() {
        assert_eq!(frame_size(16), (16, 0));
        assert_eq!(frame_size(0x8400_0000_0000_0004), (4, 4));
        assert_eq!(frame_size(0x0300_0000_0000_0004), (4, 0), "padding counts only with the flag");
        assert_eq!(frame_size(u64::MAX), ((1 << 56) - 1, 7));
    }

    #[test]
    fn zero_sectors() {
        let full = vec![1; 1500];
        assert!(!has_zero_sector(&full, 8));
        let mut hole = full.clone();
        hole[504..1016].fill(0);
        assert!(has_zero_sector(&hole, 8), "sector 1 of the file");
        assert!(!has_zero_sector(&hole, 16), "no whole part is zero at another offset");
        let mut end = full.clone();
        end[1016 + 480..].fill(0);
        assert!(!has_zero_sector(&end, 8));
        assert!(has_zero_sector(&[1, 0, 0], 511), "short parts count too");
        assert!(!has_zero_sector(&[], 8));
    }

    /// Parsing and re-encoding every record of a Go server's log reproduces the bytes that Go wrote.
    #[test]
    fn reencoding_gives_the_same_bytes() {
        for version in ["3.4.23", "3.5.33", "3.7.1"] {
            let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("golden/live-{version}/wal"));
            let name = SegmentName { seq: 0, index: Index::ZERO };
            let file = RealDisk.open(&dir.join(name.to_string()), OpenMode::Read).unwrap();
            let mut original = vec![0; file.len().unwrap() as usize];
            file.read_at(&mut original, 0).unwrap();

            let mut encoder = Encoder::new(0);
            encoder.crc_mark();
            let segments = [Segment { name, file }];
            let mut decoder = Decoder::new(&segments).unwrap();
            let mut entries = 0;
            while let Some(Record { kind, data }) = decoder.next().unwrap() {
                match Kind::from_wire(kind).unwrap() {
                    kind @ Kind::Metadata => {
                        encoder.message(kind, &etcdserverpb::Metadata::decode(data).unwrap());
                    }
                    kind @ Kind::Entry => {
                        entries += 1;
                        encoder.message(kind, &raftpb::Entry::decode(data).unwrap());
                    }
                    kind @ Kind::State => encoder.message(kind, &raftpb::HardState::decode(data).unwrap()),
                    kind @ Kind::Snapshot => encoder.message(kind, &walpb::Snapshot::decode(data).unwrap()),
                    Kind::Crc => unreachable!("the decoder keeps these"),
                }
            }
            assert_eq!(entries, 39, "{version}");
            assert!(encoder.pending() == original, "{version}");
        }
    }
}
