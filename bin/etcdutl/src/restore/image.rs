//! Copying a saved database and testing its checksum: the file of `snapshot save` ends with the SHA-256 of all before it.

use std::path::Path;

use backend::Bucket;
use disk::{Disk, OpenMode};
use notation::os_error;
use sha2::{Digest, Sha256};

/// Bytes copied in one go.
const CHUNK_BYTES: usize = 1 << 20;
/// A database is a multiple of the sector; what is over is the checksum.
const SECTOR_BYTES: u64 = 512;
const CHECKSUM_BYTES: u64 = 32;

/// Copies `saved` without its checksum to `target`, which is durable then.
///
/// # Errors
/// Go's texts for a file that cannot be read, or (if it is to be `checked`) whose checksum is missing or wrong.
pub fn copy(disk: &dyn Disk, saved: &Path, target: &Path, checked: bool) -> Result<(), String> {
    let named =
        |what: &str, error: std::io::Error| format!("{what} {}: {}", saved.display(), os_error(&error));
    let source = disk.open(saved, OpenMode::Read).map_err(|error| named("open", error))?;
    let len = source.len().map_err(|error| named("stat", error))?;
    if len < CHECKSUM_BYTES {
        return Err(format!("seek {}: invalid argument", saved.display()));
    }
    let has_checksum = len % SECTOR_BYTES == CHECKSUM_BYTES;
    if checked && !has_checksum {
        return Err("snapshot missing hash but --skip-hash-check=false".into());
    }
    let end = if has_checksum { len - CHECKSUM_BYTES } else { len };
    let copy = disk.open(target, OpenMode::Truncate).map_err(|error| error.to_string())?;
    let mut hash = Sha256::new();
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut at = 0;
    while at < end {
        let wanted = (end - at).min(CHUNK_BYTES as u64) as usize;
        let read = source.read_at(&mut chunk[..wanted], at).map_err(|error| named("read", error))?;
        if read < wanted {
            return Err(format!("read {}: unexpected EOF", saved.display()));
        }
        if checked {
            hash.update(&chunk[..read]);
        }
        copy.write_at(&chunk[..read], at).map_err(|error| error.to_string())?;
        at += read as u64;
    }
    if checked {
        let mut expected = [0; CHECKSUM_BYTES as usize];
        source.read_at(&mut expected, end).map_err(|error| named("read", error))?;
        let found = hash.finalize();
        if expected[..] != found[..] {
            return Err(format!("expected sha256 {}, got {}", numbers(&expected), numbers(&found)));
        }
    }
    copy.sync_data().map_err(|error| error.to_string())
}

/// Refuses a file that no member has written. Opened for writing, zeros would pass for a database whose creation was
/// interrupted, and missing buckets would be created: the result would be an empty cluster.
pub fn check(disk: &dyn Disk, database: &Path) -> Result<(), String> {
    let root = bolt::Store::read(disk, database, CHUNK_BYTES).map_err(|error| error.to_string())?;
    let buckets = root.buckets().map_err(|error| error.to_string())?;
    match [Bucket::Key, Bucket::Meta]
        .map(Bucket::name)
        .into_iter()
        .find(|name| !buckets.iter().any(|bucket| bucket == name))
    {
        Some(name) => Err(format!("it has no bucket \"{}\"", name.escape_ascii())),
        None => Ok(()),
    }
}

/// Bytes as Go prints a slice of them.
fn numbers(bytes: &[u8]) -> String {
    let numbers: Vec<String> = bytes.iter().map(u8::to_string).collect();
    format!("[{}]", numbers.join(" "))
}
