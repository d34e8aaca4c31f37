//! Gathers all that the decision about a start needs to know of a data directory. It changes no file.
//!
//! An ordinary start must not read its WAL twice. So a fact that needs the whole WAL is gathered only beside the marker or the
//! missing file that makes it matter.

use crate::{
    Damage, DamageMarker, DataDir, EarlierCluster, FailedRead, Ids, Marker, NewerData, Part, Ticket,
    consistent_index, switch,
};
use backend::ReadTx;
use state::{Auth, Membership, member::Member};
use std::io;
use units::Index;

/// Which of a member's files exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Data {
    /// There is no WAL, and no database that has applied an entry.
    #[default]
    Missing,
    /// There is no WAL, but a database that has applied entries, or a `.snap` file.
    DatabaseOnly,
    /// The snapshot directory is empty, and the WAL is in a directory of its own. A WAL without a snapshot `is_whole`: it can
    /// rebuild the database.
    LogOnly { is_whole: bool },
    /// The first start of a host under `auto` was interrupted: its ticket is still there, and its WAL has no term.
    Unused,
    /// There is a WAL. The files may be corrupt, which only opening them shows.
    Present,
}

impl Data {
    pub fn has_log(self) -> bool {
        match self {
            Data::Missing | Data::DatabaseOnly => false,
            Data::LogOnly { .. } | Data::Unused | Data::Present => true,
        }
    }
}

/// A change of many files that a crash has interrupted. Until it is finished, the directory holds a mix of old and new files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfinished {
    Restore,
    MoveAside,
}

/// Where the data of a member with the marker [`Marker::Stray`] comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// The files hold no more than a bootstrap writes.
    Bootstrap,
    /// The member began empty, and has run.
    Empty,
    /// The data was restored from a backup, or is so old that the WAL no longer shows how it began.
    Restored,
}

/// The result of [`DataDir::inspect`].
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// If this is set, no other field is.
    pub unfinished: Option<Unfinished>,
    pub data: Data,
    /// The error, if the device has failed a read of the database.
    pub unreadable: Option<Damage>,
    pub newer: Option<NewerData>,
    /// The IDs in the WAL and the members in the database, as far as they are intact.
    pub ids: Option<Ids>,
    pub members: Vec<Member>,
    /// True if Go etcd made the database's last commit, and authentication is enabled.
    pub has_users_of_go: bool,

    pub is_cloned: bool,
    pub stray: Option<Past>,
    pub earlier_cluster: Option<EarlierCluster>,
    /// True if `--force-new-cluster` was set at the last start.
    pub was_force_set: bool,
    /// If it was: the only other voter, if there is exactly one.
    pub partner: Option<Member>,

    pub repair: Option<DamageMarker>,
    pub failed_read: Option<FailedRead>,
    /// The number of repairs in the last hour.
    pub recent_repairs: usize,
}

impl DataDir {
    pub fn inspect(&self, unix_ms: u64) -> io::Result<Found> {
        let ticket: Option<Ticket> = self.ticket()?;
        let unfinished = match switch::is_unfinished(&*self.disk, &self.layout)? {
            true => Some(Unfinished::Restore),
            false => ticket.as_ref().and_then(|ticket| ticket.moving_to).map(|_| Unfinished::MoveAside),
        };
        if unfinished.is_some() {
            return Ok(Found { unfinished, ..Found::default() });
        }

        let ids = wal::find_metadata(&*self.disk, &self.layout.wal_dir);
        let mut found = Found {
            ids: ids.map(|ids| Ids { member_id: ids.member_id(), cluster_id: ids.cluster_id() }),
            is_cloned: self.has(Marker::Cloned)?,
            stray: if self.has(Marker::Stray)? { Some(self.past()?) } else { None },
            earlier_cluster: self.earlier_cluster()?,
            was_force_set: self.has(Marker::ForceUsed)?,
            repair: self.damage_marker()?,
            failed_read: self.failed_read(),
            recent_repairs: self.recent_repairs(unix_ms)?.len(),
            ..Found::default()
        };

        let applied =
            match self.peek().and_then(|read_tx| read_tx.map(|it| read_rows(&it, &mut found)).transpose()) {
                Ok(applied) => applied,
                Err(backend::Error::Io(error)) if disk::error::is_unreadable(&error) => {
                    let damage = Damage::new(Part::Database, &self.layout, error);
                    found.unreadable = Some(Damage { is_failed_read: true, ..damage });
                    None
                }
                Err(_) => None,
            };
        found.data = self.data(applied, ticket.is_some())?;

        if found.was_force_set
            && let Some((ids, applied)) = found.ids.zip(applied)
            && let Some(mut voters) = self.possible_voters(found.members.clone(), applied)
            // A member that is still catching up knows the voters of an earlier time.
            && found.repair.is_none()
            && voters.iter().any(|voter| voter.id == ids.member_id)
        {
            voters.retain(|voter| voter.id != ids.member_id);
            found.partner = voters.pop().filter(|_| voters.is_empty());
        }
        Ok(found)
    }

    fn snapshot_files(&self) -> io::Result<Vec<String>> {
        let snap_dir = &self.layout.snap_dir;
        if self.disk.exists(snap_dir)? { self.disk.list(snap_dir) } else { Ok(Vec::new()) }
    }

    /// True if there is a database or a `.snap` file, even an empty or a corrupt one.
    pub fn has_snapshot_files(&self) -> io::Result<bool> {
        Ok(self.snapshot_files()?.iter().any(|name| name == "db" || name.ends_with(".snap")))
    }

    fn data(&self, applied: Option<Index>, has_ticket: bool) -> io::Result<Data> {
        let names = self.snapshot_files()?;
        let has_applied = applied > Some(Index::ZERO) || names.iter().any(|name| name.ends_with(".snap"));

        Ok(match self.has_log()? {
            false if has_applied => Data::DatabaseOnly,
            false => Data::Missing,
            true if has_ticket && self.is_log_unused() => Data::Unused,
            true if self.layout.is_split() && names.is_empty() => {
                Data::LogOnly { is_whole: !self.needs_database() }
            }
            true => Data::Present,
        })
    }

    /// Says where the data comes from. If the files cannot tell, the answer is the one that keeps the member from starting.
    pub fn past(&self) -> io::Result<Past> {
        let is_blank = (!self.has_log()? || self.has_only_bootstrap_entries())
            && (!self.disk.exists(&self.layout.backend())? || self.is_database_blank());

        Ok(match is_blank {
            true => Past::Bootstrap,
            false if self.began_empty().unwrap_or(true) => Past::Empty,
            false => Past::Restored,
        })
    }
}

/// Fills in what the database tells, and returns its consistent index.
fn read_rows(read_tx: &ReadTx, found: &mut Found) -> backend::Result<Index> {
    found.members = Membership::restore(read_tx, usize::MAX).unwrap_or_default().iter().cloned().collect();
    found.has_users_of_go =
        !read_tx.is_last_commit_checksummed() && Auth::is_enabled_in(read_tx).unwrap_or(false);
    found.newer = NewerData::find(read_tx)?;
    consistent_index(read_tx)
}
