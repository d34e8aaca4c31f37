//! `snapshot status`: checks a snapshot or a member's database, and prints a summary. The file is opened read-only.
//!
//! A copy of `member/snap/db` has no checksum at its end. A changed byte within a value is then noticed only in a page
//! that has a checksum of its own, which Go's pages lack.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;
use std::thread;

use backend::{Bucket, FileHash, HashScope, meta, row_key::RowKey};
use bolt::{ReadTx, Store};
use cobra::exit::{self, Failure, Outcome};
use cobra::format::Format;
use disk::{Disk as _, OpenMode, RealDisk};
use member::restart::restored::SALVAGE_HINT;
use mvcc::KeyValueRef;
use notation::si_size;
use rustc_hash::FxHashSet;

use crate::checksum;
use crate::files;
use crate::print::{Item, Value, show};
use crate::table::Invocation;

pub fn run(run: &Invocation) -> Outcome {
    let [path] = run.args.as_slice() else {
        return Err(Failure::new(exit::BAD_ARGS, "snapshot status requires exactly one argument"));
    };
    let path = files::argument(path);
    // As in Go, a missing file is reported before an invalid format.
    files::must_exist(&path)?;
    let format = Format::of(&run.flags)?;

    // As in Go, wait for the file lock without a timeout.
    let opened = files::open(None, || match Store::read(&RealDisk, &path, files::CACHE_BYTES) {
        Err(locked @ bolt::Error::Locked(_)) => Err(locked),
        opened => Ok(opened),
    })?;
    let read_tx = opened.map_err(unreadable)?;

    let trailer =
        thread::Builder::new().spawn(move || check_trailer(&path)).map_err(exit::with(exit::ERROR))?;
    let problems = read_tx.check().map_err(unreadable)?;
    let items = problems.is_empty().then(|| summary(&read_tx));

    let wrong_checksum =
        trailer.join().expect("the check does not panic").map_err(exit::with(exit::ERROR))?;
    let Some(items) = items else {
        let count = problems.len();
        let list = problems.join("\n");
        let verdict = damaged(wrong_checksum.as_deref().unwrap_or("its pages are inconsistent"));
        let text = format!("snapshot file integrity check failed. {count} errors found.\n{list}\n{verdict}");
        return Err(Failure::new(exit::ERROR, text));
    };
    if let Some(reason) = wrong_checksum {
        return Err(Failure::new(exit::ERROR, damaged(&reason)));
    }

    show(format, &items.map_err(unreadable)?)
}

/// Returns what is wrong with the checksum at the end of the file, or `None` if it is correct or entirely absent.
fn check_trailer(path: &Path) -> io::Result<Option<String>> {
    let file = RealDisk.open(path, OpenMode::Read)?;
    let len = file.len()?;
    Ok(match checksum::trailer_bytes(len) {
        0 => None,
        checksum::BYTES => checksum::verify(&*file, len - checksum::BYTES, |_| Ok(()))?
            .map(|_| "checksum does not match".into()),
        bytes => Some(format!("the file ends with {bytes} bytes where a checksum has {}", checksum::BYTES)),
    })
}

fn damaged(reason: &str) -> String {
    format!("DAMAGED: {reason}. Use another backup, or save a new one. {SALVAGE_HINT}")
}

/// Converts an error into a failure that reports the file as damaged. An I/O error, such as a missing permission, is
/// passed on without that verdict, because it says nothing about the file's content.
fn unreadable(error: bolt::Error) -> Failure {
    match error {
        bolt::Error::Io(error) => Failure::new(exit::ERROR, error),
        error => {
            Failure::new(exit::ERROR, format!("{error}\n{}", damaged("this is not a complete etcd database")))
        }
    }
}

/// Computes the values to print. `read_tx` is a read transaction on the database.
fn summary(read_tx: &ReadTx) -> backend::Result<[Item; 5]> {
    let (hash, revision, keys) = read_rows(read_tx)?;
    let size = read_tx.size();
    let version = read_tx.get(Bucket::Meta.name(), meta::STORAGE_VERSION)?.unwrap_or_default();
    let version = String::from_utf8_lossy(&version).into_owned();

    Ok([
        Item { cell: format!("{hash:x}"), ..Item::number("hash", "Hash", "hash", i64::from(hash)) },
        Item::number("revision", "Revision", "revision", revision),
        Item::number("total keys", "Keys", "totalKey", keys as i64),
        Item { cell: si_size(size), ..Item::number("total size", "Size", "totalSize", size as i64) },
        Item {
            heading: "version",
            field: "Version",
            json: "version",
            cell: version.clone(),
            value: Value::Text(version),
        },
    ])
}

/// Returns the hash, the latest revision and the number of live keys. Holds a digest of each live key while counting.
fn read_rows(read_tx: &ReadTx) -> backend::Result<(u32, i64, usize)> {
    let mut revision = 0;
    // With 128 bits and secret seeds, two keys do not collide by chance or on purpose.
    let seeds = [RandomState::new(), RandomState::new()];
    let mut live = FxHashSet::default();
    let mut count = |row: &[u8], value: &[u8]| {
        let row = RowKey::read(row)?;
        let key = KeyValueRef::decode(value)?.key;
        revision = row.main;
        let digest = seeds.each_ref().map(|seed| seed.hash_one(key));
        _ = if row.tombstone { live.remove(&digest) } else { live.insert(digest) };
        Ok(())
    };

    let mut work = FileHash::new(read_tx.clone(), HashScope::Everything);
    let hash = loop {
        if let Some(hash) = work.visit_slice(usize::MAX, &mut count)? {
            break hash;
        }
    };
    Ok((hash, revision, live.len()))
}
