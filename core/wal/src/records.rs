//! Read-only access to the raw records, including overwritten entries, for tools that display the log.

use crate::{
    Error, Result,
    decoder::{self, Decoder, Stop},
    encoder::Kind,
    replay::{open_for_reading, parse},
    segment,
};
use disk::Disk;
use proto::{etcdserverpb, raftpb, walpb};
use std::path::Path;

/// One record.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    Metadata(etcdserverpb::Metadata),
    Entry(raftpb::Entry),
    State(raftpb::HardState),
    /// The running CRC of all earlier records.
    Crc(u32),
    Snapshot(walpb::Snapshot),
}

/// Calls `visit` for every record of the log in `dir`, oldest first, up to the end or a torn record.
///
/// # Errors
/// Fails if `visit` fails or the log cannot be read.
pub fn visit_records<E: From<Error>>(
    disk: &dyn Disk,
    dir: &Path,
    mut visit: impl FnMut(Record) -> Result<(), E>,
) -> Result<(), E> {
    let names = segment::list(disk, dir)?;
    segment::check_sequence(&names)?;
    let segments = open_for_reading(disk, dir, names)?;

    let mut decoder = Decoder::new(&segments).map_err(Error::from)?;
    loop {
        let record = match decoder.next_of_any_kind() {
            Ok(Some(record)) => record,
            Ok(None) | Err(Stop::Torn(_)) => return Ok(()),
            Err(Stop::Fault(error)) => return Err(error.into()),
        };
        visit(typed(record, decoder.crc())?)?;
    }
}

/// Parses a record's payload. `crc` is the running CRC after the record.
pub(crate) fn typed(record: decoder::Record, crc: u32) -> Result<Record> {
    let Some(kind) = Kind::from_wire(record.kind) else {
        return Err(Error::Corrupt(format!("unexpected block type {}", record.kind)));
    };

    Ok(match kind {
        Kind::Metadata => Record::Metadata(parse(kind, record.data)?),
        Kind::Entry => Record::Entry(parse(kind, record.data)?),
        Kind::State => Record::State(parse(kind, record.data)?),
        Kind::Crc => Record::Crc(crc),
        Kind::Snapshot => Record::Snapshot(parse(kind, record.data)?),
    })
}

/// Returns the member and cluster IDs from the newest segment in `dir` whose first records are intact.
pub fn find_metadata(disk: &dyn Disk, dir: &Path) -> Option<etcdserverpb::Metadata> {
    segment::list(disk, dir).ok()?.into_iter().rev().find_map(|name| {
        let segments = open_for_reading(disk, dir, vec![name]).ok()?;
        let record = Decoder::new(&segments).ok()?.next().ok()??;
        if record.kind != Kind::Metadata as i64 {
            return None;
        }
        parse(Kind::Metadata, record.data).ok()
    })
}
