//! Checks that a member's database is consistent with its WAL. Both are opened read-only.
//!
//! `snapshot restore` runs the check if `ETCD_VERIFY` enables it, and `quorate verify` runs it on request.

use std::{fmt::Display, path::Path, time::Duration};

use backend::meta;
use cobra::exit::{self, Outcome};
use disk::RealDisk;
use units::{Index, Term};
use wal::Wal;

use crate::files;

/// The values of `ETCD_VERIFY` that enable this check.
const ENABLING_VALUES: [&str; 2] = ["all", "storage_wal"];

/// Waits up to `timeout` for the database's lock. With `exact`, the database must have applied the whole log.
pub fn directory(data_dir: &Path, timeout: Option<Duration>, exact: bool) -> Outcome {
    let read_tx = files::read(&files::backend(data_dir), timeout)?;
    report(data_dir, check(&read_tx, &files::wal(data_dir), exact))
}

/// Checks a newly restored directory if `ETCD_VERIFY` enables the check.
pub fn restored(data_dir: &Path, wal_dir: &Path) -> Outcome {
    let setting = std::env::var("ETCD_VERIFY").unwrap_or_default().to_lowercase();
    if !ENABLING_VALUES.contains(&setting.as_str()) {
        return Ok(());
    }

    log::info!("data-dir":% = data_dir.display(); "verification of persisted state");
    let read_tx = files::read(&files::backend(data_dir), None)?;
    report(data_dir, check(&read_tx, wal_dir, true))
}

fn report(data_dir: &Path, found: Result<(), String>) -> Outcome {
    let data_dir = data_dir.display();
    match &found {
        Ok(()) => log::info!("data-dir":% = data_dir; "verification of persisted state successful"),
        Err(error) => {
            log::error!("data-dir":% = data_dir, error:% = error; "verification of persisted state failed");
        }
    }
    found.map_err(exit::with(exit::ERROR))
}

/// Checks the database (`read_tx`) against the WAL. The database's consistent index and term must not exceed the WAL's
/// commit index and term; with `exact`, they must be equal. The consistent index must also be at least the index of the
/// last snapshot.
fn check(read_tx: &bolt::ReadTx, wal: &Path, exact: bool) -> Result<(), String> {
    let text = |error: &dyn std::error::Error| error.to_string();
    let snapshots = Wal::valid_snapshots(&RealDisk, wal).map_err(|error| text(&error))?;
    let snapshot = snapshots.last().cloned().unwrap_or_default();
    let wal::Replay { hard_state: state, entries, .. } =
        Wal::read(&RealDisk, wal, &snapshot).map_err(|error| text(&error))?;
    let index = meta::number(read_tx, meta::CONSISTENT_INDEX).map(Index).map_err(|error| text(&error))?;
    let term = meta::number(read_tx, meta::TERM).map(Term).map_err(|error| text(&error))?;

    // Quorate may log a new commit index only with the next entries. An entry that it has applied was committed.
    let is_logged = entries.iter().any(|entry| (entry.raft_index(), entry.raft_term()) == (index, term));
    let commit = if is_logged && !exact { state.commit_index().max(index) } else { state.commit_index() };

    check_stored("backend.ConsistentIndex", index, "WAL.HardState.commit", commit, exact)?;
    check_stored("backend.Term", term, "WAL.HardState.term", state.raft_term(), exact)?;

    if index < snapshot.raft_index() {
        let last = snapshot.raft_index();
        return Err(format!("backend.ConsistentIndex ({index}) must be >= last snapshot index ({last})"));
    }

    log::info!(
        "backend-consistent-index" = index, "hardstate-commit" = state.commit_index();
        "verification: consistentIndex OK"
    );
    Ok(())
}

/// Checks a number in the database against its counterpart in the WAL.
fn check_stored<T: Ord + Display>(
    name: &str,
    stored: T,
    log_name: &str,
    logged: T,
    exact: bool,
) -> Result<(), String> {
    if exact && stored != logged {
        return Err(format!("{name} ({stored}) expected == {log_name} ({logged})"));
    }
    if stored > logged {
        return Err(format!("{name} ({stored}) must be <= {log_name} ({logged})"));
    }
    Ok(())
}
