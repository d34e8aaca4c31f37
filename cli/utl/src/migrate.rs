//! `migrate`: upgrades or downgrades the storage version of a data directory.
//!
//! A downgrade requires that the older release understands all WAL entries after the last snapshot. The database is
//! changed in a single transaction.

use std::path::Path;
use std::sync::Arc;

use backend::{Bucket, Buffer, Committer, ReadTx, meta};
use bytes::Bytes;
use cobra::exit::{self, Failure, Outcome};
use disk::RealDisk;
use notation::{parse_int, quote};
use state::Version;
use state::version::{V3_5, detect_storage, entry_version, migration, storage_row};
use units::Term;
use wal::Wal;

use crate::files;
use crate::table::Invocation;

pub fn run(run: &Invocation) -> Outcome {
    let target = target(run.flags.string("target-version")).map_err(exit::with(exit::BAD_ARGS))?;
    let data_dir = Path::new(run.flags.string("data-dir"));
    let path = files::backend(data_dir);
    files::must_exist(&path)?;

    let open = || Committer::open(Arc::new(RealDisk), &path, bolt::Options::default());
    let mut backend = files::open(files::timeout(&run.flags), open)?;
    let read_tx = backend.reader();
    let Some(current) = current(&read_tx).map_err(exit::with(exit::ERROR))? else {
        log::error!(
            "failed to detect storage version. Please make sure you are using data dir from etcd v3.5 and older"
        );
        return Err(Failure::new(exit::ERROR, "missing term information"));
    };

    if current == target {
        log::info!("storage-version":% = target.short(); "storage version up-to-date");
        return Ok(());
    }

    let log_version = log_version(&files::wal(data_dir)).map_err(|error| {
        log::error!(error:% = error; "Failed to finalize config");
        Failure::new(exit::ERROR, error)
    })?;
    if current.major != target.major {
        log::error!(
            "storage-version":% = current, "target-storage-version":% = target;
            "Changing major storage version is not supported"
        );
    }

    match migration(current, target, log_version) {
        Ok(steps) => {
            commit(&mut backend, target)?;
            for step in steps {
                log::info!("new-storage-version":% = step; "updated storage version");
            }
        }
        Err(error) if !run.flags.bool("force") => return Err(Failure::new(exit::ERROR, error)),
        Err(error) => {
            log::info!(error:% = error; "normal migrate failed, trying with force");
            commit(&mut backend, target)?;
            match storage_row(target) {
                Some(_) => {
                    log::warn!("storage-version":% = target.short(); "forcefully set storage version");
                }
                None => log::warn!("forcefully cleared storage version"),
            }
        }
    }
    Ok(())
}

/// Parses `--target-version`.
fn target(text: &str) -> Result<Version, String> {
    let Some((major, minor)) = text.split_once('.').filter(|(_, minor)| !minor.contains('.')) else {
        return Err(format!("wrong target version format, expected \"X.Y\", got {}", quote(text)));
    };

    let number = |text| match parse_int(text, 10) {
        Ok(number) => u64::try_from(number).map_err(|_| format!("failed to parse target version: {text}")),
        Err(error) => Err(format!("failed to parse target version: {error}")),
    };
    let version = Version::new(number(major)?, number(minor)?);
    if version < V3_5 {
        return Err(format!("target version \"{}\" not supported. Minimal \"3.5\"", version.short()));
    }
    Ok(version)
}

/// Detects the database's storage version. Returns `None` if the database is older than etcd 3.5, or is from a 3.5
/// member that has not taken a raft snapshot yet.
fn current(read_tx: &ReadTx) -> Result<Option<Version>, String> {
    let row = read_tx.get(Bucket::Meta.name(), meta::STORAGE_VERSION).map_err(|error| error.to_string())?;
    let row = row
        .map(|row| Version::parse(&String::from_utf8_lossy(&row)))
        .transpose()
        .map_err(|error| error.to_string())?;
    let term = meta::number(read_tx, meta::TERM).map(Term).map_err(|error| error.to_string())?;
    Ok(detect_storage(row, term))
}

/// Returns the oldest etcd version that understands all WAL entries after the last snapshot.
fn log_version(dir: &Path) -> Result<Option<Version>, String> {
    let snapshots = Wal::valid_snapshots(&RealDisk, dir)
        .map_err(|error| format!("failed to get the lastest snapshot: {error}"))?;
    let last = snapshots.last().cloned().unwrap_or_default();
    let replay = Wal::read(&RealDisk, dir, &last).map_err(|error| format!("failed to read wal: {error}"))?;
    Ok(replay.entries.iter().filter_map(entry_version).max())
}

fn commit(backend: &mut Committer, version: Version) -> Outcome {
    let mut buffer = Buffer::new(backend.reader());
    let key = Bytes::from_static(meta::STORAGE_VERSION);
    match storage_row(version) {
        Some(row) => buffer.put(Bucket::Meta, key, row),
        None => buffer.delete(Bucket::Meta, key),
    }

    let Some(batch) = buffer.seal() else { unreachable!("it holds one change") };
    backend.commit_unlogged(&batch).map_err(exit::with(exit::ERROR))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected error messages are those of Go's etcdutl 3.7.1.
    #[test]
    fn targets() {
        assert_eq!(target("3.6"), Ok(Version::new(3, 6)));
        for (text, error) in [
            ("3", "wrong target version format, expected \"X.Y\", got \"3\""),
            ("3.6.0", "wrong target version format, expected \"X.Y\", got \"3.6.0\""),
            ("a.b", "failed to parse target version: strconv.ParseInt: parsing \"a\": invalid syntax"),
            ("3.", "failed to parse target version: strconv.ParseInt: parsing \"\": invalid syntax"),
            ("3.4", "target version \"3.4\" not supported. Minimal \"3.5\""),
        ] {
            assert_eq!(target(text), Err(error.to_owned()));
        }
    }
}
