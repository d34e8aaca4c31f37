//! Re-forms a cluster from one survivor's data, after the majority is lost. [`inspect`] describes a stopped member, and
//! [`prepare`] followed by [`Prepared::commit`] makes it the only member of a new cluster. [`prepare_from`] takes a backup or
//! any other [`Remains`] instead, and [`prepare_joined`] serves the other hosts.
//!
//! The whole log is applied, including entries that the survivor never saw committed: the lost leader may have
//! acknowledged them. The new log continues the old terms and indexes, so the old database never fits it.
//!
//! The caller decides whether recovery is safe. This module only refuses data that is in use or damaged.
//!
//! The point of a recovery is also a row of the database. A joining host reads it from a snapshot, even one that Go etcd
//! sends, and sees whether its own data is newer.

mod remains;
mod survivor;
mod switch;
#[cfg(test)]
mod tests;

pub use remains::{Remains, read_file, read_member};
pub use survivor::describe_running;
pub use switch::{RECOVERED_AT, RECOVERED_FROM, finish, is_unfinished};

use super::Layout;
use super::restored::{self, Log};
use backend::{Bucket, Buffer, Committer};
use bytes::Bytes;
use disk::{Disk, File, LockKind, OpenMode};
use messages::log::{EntryId, Peer, Survivor};
use proto::{etcdserverpb, raftpb};
use state::member::{Attributes, Member};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use switch::Paths;
use wal::Wal;

/// The text with which a host without data answers on its peer port. It proves that the member at that address is lost.
pub const EMPTY_HOST: &str = "this host is not a member of a cluster yet";

/// The row of the bucket `meta` with the [`Origin`]. Members keep and ignore it, so every snapshot has it.
const ORIGIN_KEY: &[u8] = b"quorateRecoveredAt";

/// A failure to read or recover a survivor's data.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the data is in use by another process")]
    InUse,
    #[error("there is no log in {0}")]
    NoLog(PathBuf),
    #[error("an interrupted recovery has not been finished")]
    Unfinished,
    #[error("the member was removed from its cluster, or never finished joining it")]
    NotMember,
    #[error(transparent)]
    Database(restored::Error),
    #[error(transparent)]
    Data(super::Error),
}

impl Error {
    /// True if the files are at fault, and not the host, the permissions or the release.
    pub fn is_damage(&self) -> bool {
        let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
        let cause = match self {
            Error::Database(restored::Error::Database(backend::Error::Io(error))) if is_missing(error) => {
                return true;
            }
            Error::NoLog(_) => return true,
            Error::Database(restored::Error::Database(error)) => crate::fault::of_backend(error),
            Error::Data(error) => crate::fault::of_start(error),
            _ => return false,
        };
        matches!(cause, crate::Cause::Damage(_) | crate::Cause::FailedRead(_))
    }
}

impl<E: Into<super::Error>> From<E> for Error {
    fn from(error: E) -> Error {
        Error::Data(error.into())
    }
}

/// Describes a stopped member. Like [`prepare`], it applies entries, and needs a stack of [`state::STACK_BYTES`].
pub fn inspect(disk: &Arc<dyn Disk>, layout: &Layout) -> Result<Survivor, Error> {
    read_member(disk, layout).map(|remains| remains.survivor)
}

/// The identity and revision of a recovered cluster.
#[derive(Clone, Debug)]
pub struct Recovered {
    pub cluster_id: u64,
    pub member_id: u64,
    /// The revision after the last entry of the old log.
    pub old_revision: i64,
    pub revision: i64,
    /// The directory that keeps the old data. It is a complete data directory, with the log in `member/wal`.
    pub aside: PathBuf,
}

/// The place in the old cluster's history from which a recovery has continued. It is stored in [`RECOVERED_AT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RecoveryPoint {
    /// The IDs of the old cluster, and of the survivor in it.
    pub cluster_id: u64,
    pub member_id: u64,
    /// The survivor's last entry.
    pub last: EntryId,
    /// The revision after that entry, and the revision at which the new cluster began.
    pub old_revision: i64,
    pub revision: i64,
    /// True if the operator has knowingly given up the entries after `last`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_choice: bool,
}

/// The last recovery that a database has gone through.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Origin {
    pub point: RecoveryPoint,
    /// The members of the old cluster.
    pub members: Vec<Peer>,
}

/// New data that is durable beside the old data, but not yet in effect. The member cannot start while this exists.
#[derive(Debug)]
#[must_use = "the old data stays in effect until `commit`"]
pub struct Prepared {
    paths: Paths,
    recovered: Recovered,
    _locks: Vec<Arc<dyn File>>,
}

impl Prepared {
    /// The directories that hold all new files, for a caller that must change their owner.
    pub fn directories(&self) -> [&Path; 3] {
        [&self.paths.staging, &self.paths.wal_staging, &self.paths.aside]
    }

    /// Puts the new data into effect. After an error or a crash, the member starts with either the old or the new data.
    pub fn commit(self, disk: &dyn Disk) -> io::Result<Recovered> {
        self.paths.commit(disk)?;
        Ok(self.recovered)
    }
}

/// The only member of a new cluster, and the way in which that cluster begins.
#[derive(Clone, Debug)]
pub struct Founder {
    pub name: String,
    pub peer_urls: Vec<String>,
    /// The new member and cluster IDs are derived from it.
    pub random: u64,
    /// The first revision, which is marked as compacted. It must be above that of the data.
    pub revision: i64,
    /// See [`RecoveryPoint::is_choice`].
    pub is_choice: bool,
    /// A further row of the bucket `meta`, which says where the data is from.
    pub label: Option<(Bytes, Bytes)>,
}

/// Writes the data of a new cluster whose only member is this survivor. The revision is raised by `bump`.
pub fn prepare(disk: &Arc<dyn Disk>, layout: &Layout, random: u64, bump: i64) -> Result<Prepared, Error> {
    let old = read_member(disk, layout)?;
    let Peer { name, peer_urls, .. } =
        old.survivor.peer(old.survivor.member_id).ok_or(Error::NotMember)?.clone();
    let revision =
        old.state.revision().checked_add(bump).ok_or(Error::Database(restored::Error::RevisionTooLarge))?;
    prepare_from(
        disk,
        layout,
        old,
        Founder { name, peer_urls, random, revision, is_choice: false, label: None },
    )
}

/// Like [`prepare`], from any data. The files in `layout` may be damaged or missing.
pub fn prepare_from(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    mut old: Remains,
    founder: Founder,
) -> Result<Prepared, Error> {
    let Founder { name, peer_urls, random, revision, is_choice, label } = founder;
    let old_revision = old.state.revision();
    assert!(revision > old_revision, "watchers must notice the recovery");
    let Survivor { cluster_id, member_id, last, .. } = old.survivor;
    let point = RecoveryPoint { cluster_id, member_id, last, old_revision, revision, is_choice };
    let member_id = state::member::member_id(&peer_urls, &format!("{cluster_id:x} {random:x}"), None);
    let cluster_id = state::member::cluster_id(&[member_id]);
    let attributes = Attributes { name, ..Attributes::default() };
    let members = [Member { id: member_id, peer_urls, is_learner: false, attributes }];
    // A backup's writer takes the first name as proof that the new data continues the old.
    let cause =
        if label.is_none() && old.database.starts_with(&layout.snap_dir) { "recovery" } else { "restore" };
    stage(disk, layout, |paths, new| {
        switch::copy(&**disk, &old.database, &new.backend())?;
        let mut committer = Committer::open(disk.clone(), &new.backend(), bolt::Options::default())?;
        if let Some(batch) = old.state.seal() {
            committer.commit(&batch)?;
        }
        let origin = Origin { point, members: old.survivor.members.clone() };
        let mut rows = Buffer::new(committer.reader());
        rows.put(
            Bucket::Meta,
            ORIGIN_KEY.into(),
            serde_json::to_vec(&origin).map_err(io::Error::from)?.into(),
        );
        if let Some((key, value)) = label {
            rows.put(Bucket::Meta, key, value);
        }
        committer.commit(&rows.seal().expect("it holds a row"))?;
        // The last row is older than the revision if a compaction has removed the newest rows.
        let bump = revision - restored::latest_revision(&committer.reader())?;
        drop((rows, committer));
        let first = EntryId { term: old.term + 1, index: last.index + 1 };
        restored::write_database(disk, &new.backend(), &members, first, bump).map_err(Error::Database)?;
        let log = Log { dir: &new.wal_dir, snap_dir: &new.snap_dir, segment_bytes: new.segment_bytes, first };
        log.write(disk, &members, member_id)?;
        let known = (point.cluster_id != 0).then_some(&point);
        let aside = paths.seal(&**disk, known, &format!("before-{cause}-{cluster_id:x}"))?;
        Ok(Recovered { cluster_id, member_id, old_revision, revision, aside })
    })
}

/// Writes the data of a member that a running cluster has added, as if it had received `snapshot` from the leader. It
/// then needs no flags that name the cluster. `snapshot.survivor` must have the IDs.
pub fn prepare_joined(disk: &Arc<dyn Disk>, layout: &Layout, snapshot: &Remains) -> Result<Prepared, Error> {
    let Survivor { cluster_id, member_id, last, revision, .. } = snapshot.survivor;
    let members = snapshot.state.members();
    members.get(member_id).ok_or(Error::NotMember)?;
    stage(disk, layout, |paths, new| {
        switch::copy(&**disk, &snapshot.database, &new.backend())?;
        let metadata = etcdserverpb::Metadata { node_id: Some(member_id), cluster_id: Some(cluster_id) };
        let mut log = Wal::create_sized(disk.clone(), &new.wal_dir, &metadata, new.segment_bytes)?;
        restored::log_snapshot(
            &**disk,
            &new.snap_dir,
            &mut log,
            (members.conf_state(), members.to_v2()),
            last,
        )?;
        log.append_state(&raftpb::HardState::new(last.term, 0, last.index));
        log.close()?;
        let aside = paths.seal(&**disk, None, &format!("before-join-{member_id:x}"))?;
        Ok(Recovered { cluster_id, member_id, old_revision: revision, revision, aside })
    })
}

/// Locks the old data, and lets `write` fill and seal the staging directories.
fn stage(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    write: impl FnOnce(&Paths, &Layout) -> Result<Recovered, Error>,
) -> Result<Prepared, Error> {
    let locks = lock(&**disk, layout)?;
    let paths = Paths::new(layout);
    let written = paths.begin(&**disk).map_err(Error::from).and_then(|new| write(&paths, &new));
    let recovered = written.inspect_err(|_| {
        // Free the space, but report the first error.
        _ = paths.remove_staging(&**disk);
    })?;
    Ok(Prepared { paths, recovered, _locks: locks })
}

/// Locks the backend and the last segment, if they exist. Only the second lock excludes another recovery.
fn lock(disk: &dyn Disk, layout: &Layout) -> Result<Vec<Arc<dyn File>>, Error> {
    remains::check_unused(disk, layout)?;
    let mut files = Vec::new();
    if disk.exists(&layout.backend())? {
        files.push((disk.open(&layout.backend(), OpenMode::Read)?, LockKind::SharedFlock));
    }
    if let Some(last) = switch::segments(disk, &layout.wal_dir)?.pop() {
        files.push((
            disk.open(&layout.wal_dir.join(last), OpenMode::ReadWrite)?,
            LockKind::OpenFileDescription,
        ));
    }
    files
        .into_iter()
        .map(|(file, kind)| if file.try_lock(kind)? { Ok(file) } else { Err(Error::InUse) })
        .collect()
}
