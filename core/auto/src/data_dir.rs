//! The files of a host under `auto`: the durable state of a newcomer (its *ticket*), and old data that is set aside.
//!
//! A crash may interrupt any function here. The next start then either finds the old log whole, or becomes a newcomer.
//! `tests/models/founding.pml` checks these rules.

mod aside;
mod lineage_file;

pub(crate) use aside::MarkedCopy;

use crate::{
    Rejoin,
    protocol::{Host, Plan},
};
use disk::{Disk, OpenMode};
use member::restart::{Error, Layout, markers, outvoted_note, recover};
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
    /// The directory that holds `member`.
    pub path: PathBuf,
    pub layout: Layout,
}

/// The durable state of a newcomer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ticket {
    pub host: Option<Host>,
    /// The plans that this host has endorsed, in ascending order of their ballots.
    pub plans: Vec<Plan>,
    /// True if the host knows that a cluster has existed. It must not found a second one while the first is unreachable.
    pub joins_only: bool,
    /// The `N` of `aside/N`, while the member's files are being moved there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving_to: Option<u32>,
    /// True if those files may hold writes that no running cluster has.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_moved: bool,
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
        let temporary = self.ticket_path().with_extension("tmp");
        // A killed process of another user may have left the file.
        if self.disk.exists(&temporary)? {
            self.disk.remove_file(&temporary)?;
        }

        let file = self.disk.open(&temporary, OpenMode::Truncate)?;
        file.write_at(&serde_json::to_vec(ticket)?, 0)?;
        file.sync_data()?;

        self.disk.rename(&temporary, &self.ticket_path())?;
        self.disk.sync_dir(&self.path)?;
        disk::ancestors::sync(&*self.disk, &self.path, 1)
    }

    pub(crate) fn has_database(&self) -> io::Result<bool> {
        self.disk.exists(&self.layout.backend())
    }

    /// The members that a database without a log lists. An unreadable database lists none.
    pub(crate) fn members_of_remains(&self) -> Vec<MemberId> {
        let remains = recover::read_file(&*self.disk, &self.layout.backend());
        remains.iter().flat_map(|remains| &remains.survivor.members).map(|peer| peer.id).collect()
    }

    /// Sets aside a database whose log is lost, and makes room, before a new member starts in the directory.
    pub(crate) fn clear_remains(&self) -> io::Result<()> {
        if self.has_database()? {
            let path = self.move_aside()?;
            // The newcomer has compared this database with the cluster already.
            self.confirm_mark(&path)?;
            log::warn!(path:% = path.display(); "moved aside a database that has no log");
        }
        self.make_room()
    }

    /// True if the log has an entry from a leader. The founders write the entries of term 1 themselves.
    fn has_entry_of_leader(&self) -> bool {
        let snapshot =
            Wal::newest_snapshot(&*self.disk, &self.layout.wal_dir).ok().flatten().unwrap_or_default();
        let replay = Wal::read(&*self.disk, &self.layout.wal_dir, &snapshot);
        snapshot.raft_term() > Term(1)
            || replay.is_ok_and(|replay| replay.entries.iter().any(|entry| entry.raft_term() > Term(1)))
    }

    /// True if the log records no term. Its member has then never voted or acknowledged an entry.
    fn is_log_blank(&self) -> wal::Result<bool> {
        let Layout { wal_dir, segment_bytes, .. } = &self.layout;
        let snapshot = Wal::newest_snapshot(&*self.disk, wal_dir)?.unwrap_or_default();
        let (_, replay) = Wal::open_sized(self.disk.clone(), wal_dir, &snapshot, *segment_bytes)?;
        Ok(snapshot.raft_index() == Index::ZERO && replay.hard_state.raft_term() == Term::ZERO)
    }
}

/// Returns true if the host has a log to go on with. Sets aside the files of an interrupted first start.
///
/// A database without a log stays until a cluster has admitted the host. The cause may be only a wrong `--wal-dir`.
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

    if has_log {
        dir.move_aside()?;
    } else if !has_ticket && dir.has_database()? {
        log::warn!("wal-dir":% = dir.layout.wal_dir.display(); "found a database but no log; if the log is elsewhere, correct --wal-dir");
        dir.write_ticket(&Ticket { joins_only: true, ..Ticket::default() })?;
    }
    Ok(false)
}

/// Deletes the ticket, so that the member's ID cannot be taken again if its log is lost.
pub fn finish_start(dir: &DataDir) -> io::Result<()> {
    if dir.disk.exists(&dir.ticket_path())? {
        dir.disk.remove_file(&dir.ticket_path())?;
    }
    dir.disk.sync_dir(&dir.path)
}

/// Turns a stopped member into a newcomer. Returns the directory that now holds its old data.
pub fn set_aside(dir: &DataDir, reason: Rejoin) -> io::Result<PathBuf> {
    if reason == Rejoin::FoundingFailed && dir.has_entry_of_leader() {
        return Err(io::Error::other(
            "the founding seemed to have failed, but this member has an entry of a leader; its data stays. Start it again",
        ));
    }

    // The disk may have no room even for the ticket.
    dir.make_room()?;

    // The files are never deleted if they may hold writes that no running cluster has.
    let is_redundant = matches!(reason, Rejoin::Removed | Rejoin::FoundingFailed | Rejoin::Cloned);
    let keeps_moved = !is_redundant || outvoted_note::exists(&*dir.disk, &dir.layout)?;
    dir.write_ticket(&Ticket {
        joins_only: reason != Rejoin::FoundingFailed,
        keeps_moved,
        ..Ticket::default()
    })?;
    dir.move_aside()
}
