//! Examines the bytes after the last valid record, to tell a torn last write from a hole inside the log.
//!
//! The sectors of a torn write may reach the disk in any order, so intact records after a gap do not prove corruption by
//! themselves. Two things do: a sync point (a record that marks everything before it as durable), and records that lie
//! further from the gap than one write can reach.

use crate::{
    Error, Place, Result,
    decoder::frame_size,
    encoder::{ALIGN_BYTES, FRAME_BYTES, Kind, TAG_CRC, TAG_TYPE},
    segment::CHUNK_BYTES,
};
use disk::File;
use prost::Message;
use proto::walpb;

/// The assumed maximum size of one unsynced WAL write. If intact records lie more than this many bytes after a gap in the
/// log, the gap is corruption and not a torn write. For a WAL that Go etcd wrote, this is the only way to tell the two
/// apart, because Go etcd does not record which bytes were synced.
const WRITE_BYTES_MAX: u64 = 32 << 20;

/// The contents of the last segment after its last valid record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Remains {
    /// Only zeroes.
    #[default]
    Nothing,
    /// Bytes that hold no verifiable record.
    Fragments,
    /// Intact records after a gap. One torn write may have left them, because its sectors can reach the disk in any order.
    Records,
}

/// The end offset and the CRC of a parsed record. They are used to verify the record that begins at that offset, because
/// each record's CRC is seeded with the CRC of the one before it.
#[derive(Clone, Copy)]
struct RecordEnd {
    at: usize,
    crc: u32,
}

/// Classifies the bytes of `file` after `end`, the end of the last valid record. Fails if they contain records from a later
/// write than the one that broke off at `end`, because the log then has a hole rather than a torn tail.
pub(crate) fn examine(file: &dyn File, end: &Place) -> Result<Remains> {
    let bytes = read_used(file, end.offset)?;
    let mut remains = if bytes.is_empty() { Remains::Nothing } else { Remains::Fragments };

    let mut previous: Option<RecordEnd> = None;
    let mut at = 0;
    while at < bytes.len() {
        let Some((record, frame_bytes)) = parse_frame(&bytes[at..]) else {
            at += ALIGN_BYTES;
            continue;
        };

        let offset = end.offset + at as u64;
        let is_sync_point = record.r#type() == Kind::Crc as i64 && record.data() == offset.to_le_bytes();
        let is_intact = previous.is_some_and(|previous| {
            previous.at == at && crc32c::crc32c_append(previous.crc, record.data()) == record.crc()
        });
        let is_later_write = is_sync_point || is_intact && at as u64 > WRITE_BYTES_MAX;
        if at > 0 && is_later_write {
            let reason = format!("a hole, followed by a later write at position {offset}");
            return Err(Error::Corrupt(reason).at(end.clone()));
        }
        if is_intact {
            remains = Remains::Records;
        }

        // Remember this record for verifying the next one, unless it starts inside the previously parsed record. In that
        // case it may be only payload bytes that look like a record.
        if previous.is_none_or(|previous| previous.at <= at) {
            previous = Some(RecordEnd { at: at + frame_bytes, crc: record.crc() });
        }
        // Jump to the end of this record only if its CRC was verified. Otherwise its length may be wrong, and the jump
        // could miss real records, so try the next aligned offset.
        at += if is_intact { frame_bytes } else { ALIGN_BYTES };
    }
    Ok(remains)
}

/// Parses the frame at the start of `bytes`, and returns its record and its length.
fn parse_frame(bytes: &[u8]) -> Option<(walpb::Record, usize)> {
    let (len, pad) = frame_size(u64::from_le_bytes(*bytes.first_chunk()?));
    let frame_bytes = usize::try_from(FRAME_BYTES as u64 + len + pad).ok()?;
    let body = bytes.get(FRAME_BYTES..frame_bytes - pad as usize)?;

    let starts_with_type =
        matches!(body, [TAG_TYPE, kind, TAG_CRC, ..] if Kind::from_wire((*kind).into()).is_some());
    if !starts_with_type || !frame_bytes.is_multiple_of(ALIGN_BYTES) {
        return None;
    }
    Some((walpb::Record::decode(body).ok()?, frame_bytes))
}

/// Reads the file from the offset `from`, leaving out most of its trailing zeroes. One chunk (1 MiB) of those zeroes is
/// included, because the last record may itself end in zero bytes.
fn read_used(file: &dyn File, from: u64) -> Result<Vec<u8>> {
    let len = file.len()?;
    let zeroes = vec![0; CHUNK_BYTES.min(len.saturating_sub(from) as usize)];
    let mut chunk = zeroes.clone();

    let mut offset = from;
    let mut used_end = from;
    while let count @ 1.. = file.read_at(&mut chunk, offset)? {
        offset += count as u64;
        if chunk[..count] != zeroes[..count] {
            used_end = len.min(offset + CHUNK_BYTES as u64);
        }
    }

    let mut bytes = vec![0; used_end.saturating_sub(from) as usize];
    let count = file.read_at(&mut bytes, from)?;
    bytes.truncate(count);
    Ok(bytes)
}
