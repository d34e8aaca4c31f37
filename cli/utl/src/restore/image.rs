//! Copies the database out of a snapshot file, and checks that it is intact.

use std::path::Path;

use backend::Bucket;
use disk::{Appender, Disk, OpenMode};
use member::restart::restored;
use terminal::Progress;

use crate::checksum::{self, Mismatch};

/// Bytes of pages cached while the buckets are listed.
const CACHE_BYTES: usize = 1 << 20;

/// Copies `snapshot` without its checksum to `target`, and syncs the copy.
///
/// # Errors
/// I/O fails, or `verify_checksum` is set and the checksum is missing or wrong. The messages are Go's.
pub fn copy(disk: &dyn Disk, snapshot: &Path, target: &Path, verify_checksum: bool) -> Result<(), String> {
    let text = |error: std::io::Error| error.to_string();
    let source = disk.open(snapshot, OpenMode::Read).map_err(text)?;
    let len = source.len().map_err(text)?;
    if len < checksum::BYTES {
        return Err(format!("seek {}: invalid argument", snapshot.display()));
    }

    let has_checksum = checksum::trailer_bytes(len) == checksum::BYTES;
    if verify_checksum && !has_checksum {
        return Err("snapshot missing hash but --skip-hash-check=false".into());
    }

    let end = if has_checksum { len - checksum::BYTES } else { len };
    let copy = disk.open(target, OpenMode::Truncate).map_err(text)?;
    let mut progress = Progress::job("restoring the snapshot", end);
    let mut appender = Appender::new(&*copy);
    let write = |chunk: &[u8]| appender.append(chunk).map(|len| progress.set(len, end));
    if !verify_checksum {
        checksum::read(&*source, end, write).map_err(text)?;
    } else if let Some(Mismatch { stored, computed }) =
        checksum::verify(&*source, end, write).map_err(text)?
    {
        return Err(format!("expected sha256 {}, got {}", numbers(&stored), numbers(&computed)));
    }
    copy.sync_data().map_err(text)
}

/// Refuses a file that is not an etcd database. Without this check, such a file could be restored as an empty cluster:
/// opening it for writing initializes a file of zeros and adds any missing buckets.
pub fn check(disk: &dyn Disk, database: &Path) -> Result<(), String> {
    let describe = |error| restored::Error::of_database(error).to_string();
    let read_tx = bolt::Store::read(disk, database, CACHE_BYTES).map_err(describe)?;
    let buckets = read_tx.buckets().map_err(describe)?;

    let required = [Bucket::Key, Bucket::Meta].map(Bucket::name);
    match required.into_iter().find(|name| !buckets.iter().any(|bucket| bucket == name)) {
        Some(name) => Err(format!("it has no bucket \"{}\"", name.escape_ascii())),
        None => Ok(()),
    }
}

/// Formats bytes as Go's `%v` does.
fn numbers(bytes: &[u8]) -> String {
    let numbers: Vec<String> = bytes.iter().map(u8::to_string).collect();
    format!("[{}]", numbers.join(" "))
}
