//! The files of a host with `--initial-cluster-state=auto`: the state that an empty host persists before it becomes a
//! member (its *ticket*), and old member data that was moved to the directory `aside/N`.
//!
//! A crash may interrupt any function here. The next start then either finds the old WAL intact, or starts as an empty host.
//! `tests/models/founding.pml` checks these rules.

mod aside;
mod lineage_file;

use crate::{
    Rejoin,
    protocol::{Host, Plan},
};
use disk::{Disk, OpenMode};
use member::restart::{Error, Layout, earlier_cluster, markers, recover};
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use units::{Index, MemberId, Term};
use wal::Wal;

#[derive(Clone, Debug)]
pub struct DataDir {
    pub disk: Arc<dyn Disk>,
    /// The data directory (`--data-dir`), which contains the directory `member`.
    pub path: PathBuf,
    pub layout: Layout,
}

/// The state that an empty host persists in `newcomer.json` until it starts as a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ticket {
    pub host: Option<Host>,
    /// The proposals for bootstrapping a new cluster that this host has accepted, in ascending order of their ballot numbers.
    pub plans: Vec<Plan>,
    /// True if the host knows that a cluster has existed. It must not bootstrap a second one while the first is unreachable.
    pub joins_only: bool,
    /// Set while old member files are being moved to the directory `aside/N`, so that the move can resume after a crash.
    /// Holds `N`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving_to: Option<u32>,
}

impl DataDir {
    pub(crate) fn ticket_path(&self) -> PathBuf {
        self.path.join(markers::NEWCOMER)
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        if !self.disk.exists(path)? {
            return Ok(None);
        }

        let file = self.disk.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_at(&mut bytes, 0)?;
        Ok(Some(bytes))
    }

    pub(crate) fn read_ticket(&self) -> io::Result<Option<Ticket>> {
        let path = self.ticket_path();
        let Some(bytes) = self.read(&path)? else { return Ok(None) };
        let damaged =
            |error| format!("{} is damaged ({error}); it holds no keys, so delete it", path.display());
        serde_json::from_slice(&bytes).map(Some).map_err(|error| io::Error::other(damaged(error)))
    }

    pub(crate) fn write_ticket(&self, ticket: &Ticket) -> io::Result<()> {
        self.disk.create_dir_all(&self.path)?;
        disk::small_file::replace(&*self.disk, &self.ticket_path(), &serde_json::to_vec(ticket)?)?;
        disk::ancestors::sync(&*self.disk, &self.path, 1)
    }

    pub(crate) fn has_database(&self) -> io::Result<bool> {
        self.disk.exists(&self.layout.backend())
    }

    /// Returns the member IDs stored in a database whose WAL is lost. Returns none if the database is unreadable.
    pub(crate) fn members_of_remains(&self) -> Vec<MemberId> {
        let remains = recover::read_file(&*self.disk, &self.layout.backend());
        remains.iter().flat_map(|remains| &remains.survivor.members).map(|peer| peer.id).collect()
    }

    /// Moves a database whose WAL is lost to `aside/N`, before a new member starts in the data directory.
    pub(crate) fn clear_remains(&self) -> io::Result<()> {
        if self.has_database()? {
            let path = self.move_aside()?;
            log::warn!(path:% = path.display(); "moved aside a database that has no log");
        }
        Ok(())
    }

    /// True if the WAL has an entry from a leader. Term 1 does not count: each initial member writes those entries itself.
    fn has_entry_of_leader(&self) -> bool {
        let snapshot =
            Wal::newest_snapshot(&*self.disk, &self.layout.wal_dir).ok().flatten().unwrap_or_default();
        let replay = Wal::read(&*self.disk, &self.layout.wal_dir, &snapshot);
        snapshot.raft_term() > Term(1)
            || replay.is_ok_and(|replay| replay.entries.iter().any(|entry| entry.raft_term() > Term(1)))
    }

    /// True if the WAL has neither a snapshot nor a term. Its member has then never voted or acknowledged an entry.
    fn is_log_blank(&self) -> wal::Result<bool> {
        let Layout { wal_dir, segment_bytes, .. } = &self.layout;
        let snapshot = Wal::newest_snapshot(&*self.disk, wal_dir)?.unwrap_or_default();
        let (_, replay) = Wal::open_sized(self.disk.clone(), wal_dir, &snapshot, *segment_bytes)?;
        Ok(snapshot.raft_index() == Index::ZERO && replay.hard_state.raft_term() == Term::ZERO)
    }
}

/// Returns true if the host has a WAL to restart from. Moves the files of an interrupted first start to `aside/N`.
///
/// A database without a WAL stays in place until a cluster has admitted the host, because `--wal-dir` may just be wrong.
pub fn has_data(dir: &DataDir) -> Result<bool, Error> {
    recover::finish(&*dir.disk, &dir.layout)?;
    let has_ticket = dir.disk.exists(&dir.ticket_path())?;
    if dir.read_ticket()?.is_some_and(|ticket| ticket.moving_to.is_some()) {
        dir.move_aside()?;
    }

    let has_log = Wal::exists(&*dir.disk, &dir.layout.wal_dir)?;
    let is_interrupted_first_start = has_log && has_ticket && dir.is_log_blank()?;
    if has_log && !is_interrupted_first_start {
        return Ok(true);
    }

    if earlier_cluster::evidence(&*dir.disk, &dir.layout)?.is_some() {
        // A marker file says that this host has belonged to a cluster, and so must not bootstrap a new one. Move that
        // fact into `newcomer.json`, so that an operator who does want a new cluster has only one file to delete.
        dir.write_ticket(&Ticket { joins_only: true, ..dir.read_ticket()?.unwrap_or_default() })?;
        earlier_cluster::forget(&*dir.disk, &dir.layout)?;
    }

    if has_log {
        dir.move_aside()?;
    } else if !has_ticket && dir.has_database()? {
        log::warn!("wal-dir":% = dir.layout.wal_dir.display(); "found a database but no log; if the log is elsewhere, correct --wal-dir");
        dir.write_ticket(&Ticket { joins_only: true, ..Ticket::default() })?;
    }
    Ok(false)
}

/// Deletes `newcomer.json` once the member has a WAL. The member ID derives from that file, and the host must not take
/// the same ID again if it loses the WAL.
pub fn finish_start(dir: &DataDir) -> io::Result<()> {
    if dir.disk.exists(&dir.ticket_path())? {
        dir.disk.remove_file(&dir.ticket_path())?;
    }
    dir.disk.sync_dir(&dir.path)
}

/// Moves a stopped member's data to `aside/N`, so that the host starts again as an empty one. Returns that directory.
pub fn set_aside(dir: &DataDir, reason: Rejoin) -> io::Result<PathBuf> {
    if reason == Rejoin::FoundingFailed && dir.has_entry_of_leader() {
        return Err(io::Error::other(
            "the founding seemed to have failed, but this member has an entry of a leader; its data stays. Start it again",
        ));
    }

    dir.write_ticket(&Ticket { joins_only: reason != Rejoin::FoundingFailed, ..Ticket::default() })?;
    dir.move_aside()
}
