//! Forms a new cluster from one surviving member's data, after the majority is lost. [`inspect`] describes a stopped
//! member, and [`prepare`] followed by [`Prepared::commit`] makes it the only member of a new cluster. [`prepare_from`]
//! starts from a backup or any other [`Remains`] instead. [`prepare_joined`] writes the data of the members that then join
//! the new cluster.
//!
//! The whole log is applied, including entries that the survivor never saw committed: the lost leader may have acknowledged
//! them. The new log starts above the old log's last term and index, so the old database can never be mistaken for a match
//! with it.
//!
//! The caller decides whether recovery is safe. This module only refuses data that is in use or damaged.

mod origin;
mod remains;
mod survivor;
#[cfg(test)]
mod tests;

pub use origin::{Fate, Origin, RecoveryPoint};
pub(super) use remains::apply_to_database;
pub use remains::{OnProgress, Reader, Remains, offline_options, read_file, read_member};
pub use survivor::describe_running;

use super::restored::{self, Log};
use backend::{Bucket, Buffer, Committer};
use data_dir::{
    DataDir, Layout,
    switch::{self, Ancestry, Paths},
};
use disk::{Disk, File, LockKind, OpenMode};
use messages::log::{EntryId, Peer, Survivor};
use proto::{etcdserverpb, raftpb};
use state::member::{Attributes, Member};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use units::MemberId;
use wal::Wal;

/// The text with which a host without data responds on its peer port. It proves that the member which had that address has
/// lost its data.
pub const EMPTY_HOST: &str = "this host is not a member of a cluster yet";

/// The key in the bucket `meta` under which a restore records the data that it has kept and discarded, as an [`Origin`].
/// Members keep and ignore this row, so every snapshot has it.
const ORIGIN_KEY: &[u8] = b"quorateRecoveredAt";
/// The key in the bucket `meta` whose value names the backup from which the data was restored.
pub const LABEL_KEY: &[u8] = b"quorateRestoredFrom";

/// A failure to read or recover a survivor's data.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the data is in use by another process")]
    InUse,
    #[error("there is no WAL in {0}")]
    NoLog(PathBuf),
    #[error("an interrupted recovery has not been finished")]
    Unfinished,
    #[error("the member was removed from its cluster, or never finished joining it")]
    NotMember,
    #[error("the WAL is older than the restore that has written the database")]
    OtherLog,
    #[error(transparent)]
    Database(restored::Error),
    #[error(transparent)]
    Data(super::Error),
}

impl<E: Into<super::Error>> From<E> for Error {
    fn from(error: E) -> Error {
        Error::Data(error.into())
    }
}

/// Reads a stopped member's files, and returns its IDs, log position and membership. It applies the log in memory, so the
/// thread needs a stack of [`state::STACK_BYTES`].
pub fn inspect(disk: &Arc<dyn Disk>, layout: &Layout) -> Result<Survivor, Error> {
    read_member(disk, layout).map(|remains| remains.survivor)
}

/// The identity and revision of a recovered cluster.
#[derive(Clone, Debug)]
pub struct Recovered {
    pub cluster_id: u64,
    pub member_id: MemberId,
    /// The revision after the last entry of the old log.
    pub old_revision: i64,
    pub revision: i64,
    /// The directory that keeps the old data. It is a complete data directory, with the log in `member/wal`.
    pub aside: PathBuf,
}

/// The files of a restore, written durably beside the old data but not yet in effect. This value holds locks that keep the
/// member from starting.
#[derive(Debug)]
#[must_use = "the old data stays in effect until `commit`"]
pub struct Prepared {
    paths: Paths,
    recovered: Recovered,
    locks: Vec<Arc<dyn File>>,
}

impl Prepared {
    /// The directories that hold all new files, for a caller that must change their owner.
    pub fn directories(&self) -> [&Path; 3] {
        [&self.paths.staging, &self.paths.wal_staging, &self.paths.aside]
    }

    /// Puts the new data into effect. After an error or a crash, the member starts with either the old or the new data.
    pub fn commit(self, disk: &dyn Disk) -> io::Result<Recovered> {
        self.paths.commit(disk, self.locks)?;
        Ok(self.recovered)
    }
}

/// The settings for a new cluster that a restore creates with a single member: that member's name and URLs, and the first
/// revision.
#[derive(Clone, Debug)]
pub struct Founder {
    pub name: String,
    pub peer_urls: Vec<String>,
    /// A random number from which the new member ID and cluster ID are derived.
    pub random: u64,
    /// The new cluster's first revision, which is marked as compacted. It must be above the revision of the restored data.
    pub revision: i64,
    pub origin: Origin,
    /// The name of the backup from which the data is restored, to store under [`LABEL_KEY`]. An empty value deletes the
    /// stored name, and `None` keeps it.
    pub label: Option<Vec<u8>>,
}

/// Writes the data of a new cluster whose only member is the stopped member at `layout`, and raises the revision by `bump`.
/// The simulation calls this instead of running the planner of `quorate restore`.
pub fn prepare(disk: &Arc<dyn Disk>, layout: &Layout, random: u64, bump: i64) -> Result<Prepared, Error> {
    let old = read_member(disk, layout)?;
    let Peer { name, peer_urls, .. } =
        old.survivor.peer(old.survivor.member_id).ok_or(Error::NotMember)?.clone();
    let revision =
        old.state.revision().checked_add(bump).ok_or(Error::Database(restored::Error::RevisionTooLarge))?;

    let origin = Origin {
        point: RecoveryPoint { revision, ..old.point(&mut |_, _| {})? },
        members: old.survivor.members.clone(),
        others: old.origin().iter().flat_map(Origin::points).cloned().collect(),
        is_newest: true,
        is_unconfirmed: false,
    };
    let founder = Founder { name, peer_urls, random, revision, origin, label: None };
    prepare_from(disk, layout, old, founder, &mut |_, _| {})
}

/// Writes the data of a new single-member cluster from `old`, which may be a member's data or a backup. The existing files
/// at `layout` may be corrupted or missing.
pub fn prepare_from(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    mut old: Remains,
    founder: Founder,
    on_progress: OnProgress<'_>,
) -> Result<Prepared, Error> {
    let Founder { name, peer_urls, random, revision, origin, label } = founder;
    let old_revision = old.state.revision();
    assert!(revision > old_revision, "watchers must notice the recovery");

    let Survivor { cluster_id: old_cluster_id, last, .. } = old.survivor;
    let member_id = state::member::member_id(&peer_urls, &format!("{old_cluster_id:x} {random:x}"), None);
    let cluster_id = state::member::cluster_id(&[member_id]);
    let attributes = Attributes { name, ..Attributes::default() };
    let members = [Member { id: member_id, peer_urls, is_learner: false, attributes }];

    // Choose the name of the directory that keeps the old data. The backup agent takes the name `before-recovery-…` as
    // proof that the new data continues the old data's history.
    let is_own = old.path.as_ref().is_some_and(|path| path.starts_with(&layout.snap_dir));
    let cause = if label.is_none() && is_own { "recovery" } else { "restore" };

    stage(disk, layout, |paths, new| {
        let copy = old.file.copy(disk.clone(), &new.backend(), bolt::Options::default(), on_progress)?;
        let mut committer = Committer::from_store(copy)?;
        // The old WAL's entries were applied only in memory so far. Commit their changes to the new copy of the database.
        if let Some(batch) = old.state.seal() {
            committer.commit(&batch)?;
        }

        let mut rows = Buffer::new(committer.reader());
        let record = serde_json::to_vec(&origin).map_err(io::Error::from)?;
        rows.put(Bucket::Meta, ORIGIN_KEY.into(), record.into());
        match label {
            Some(label) if label.is_empty() => rows.delete(Bucket::Meta, LABEL_KEY.into()),
            Some(label) => rows.put(Bucket::Meta, LABEL_KEY.into(), label.into()),
            None => {}
        }
        committer.commit(&rows.seal().expect("it holds a row"))?;

        // Compute the bump from the last row of the key bucket. That row is older than the store's revision if a compaction
        // has removed the newest rows.
        let bump = revision - restored::latest_revision(&committer.reader())?;

        let first = EntryId { term: old.term + 1, index: last.index + 1 };
        restored::write_rows(&mut committer, &members, first, bump).map_err(Error::Database)?;
        let log = Log { dir: &new.wal_dir, snap_dir: &new.snap_dir, segment_bytes: new.segment_bytes, first };
        log.write(disk, &members, member_id)?;

        let aside = paths.seal(&**disk, &ancestry(&origin)?, &format!("before-{cause}-{cluster_id:x}"))?;
        Ok(Recovered { cluster_id, member_id, old_revision, revision, aside })
    })
}

/// Writes the data of a member that a running cluster has added, as if it had received `snapshot` from the leader. The
/// member then needs no flags that name the cluster. The caller must set the cluster ID and member ID in
/// `snapshot.survivor`.
pub fn prepare_joined(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    snapshot: Remains,
    on_progress: OnProgress<'_>,
) -> Result<Prepared, Error> {
    let Survivor { cluster_id, member_id, last, revision, .. } = snapshot.survivor;
    let members = snapshot.state.members();
    if members.get(member_id).is_none() {
        return Err(Error::NotMember);
    }

    stage(disk, layout, |paths, new| {
        Committer::from_store(snapshot.file.copy(
            disk.clone(),
            &new.backend(),
            bolt::Options::default(),
            on_progress,
        )?)?;

        let metadata = etcdserverpb::Metadata { node_id: Some(member_id.0), cluster_id: Some(cluster_id) };
        let mut log = Wal::create_sized(disk.clone(), &new.wal_dir, &metadata, new.segment_bytes)?;
        restored::log_snapshot(
            &**disk,
            &new.snap_dir,
            &mut log,
            members.conf_state(),
            members.to_v2(),
            last,
        )?;
        log.append_state(&raftpb::HardState::new(last.term, MemberId::NONE, last.index));
        log.close()?;

        let aside = paths.seal(&**disk, &Ancestry::default(), &format!("before-join-{member_id:x}"))?;
        Ok(Recovered { cluster_id, member_id, old_revision: revision, revision, aside })
    })
}

fn ancestry(origin: &Origin) -> io::Result<Ancestry> {
    let mut ancestry = Ancestry::default();
    for point in origin.points().filter(|point| point.cluster_id != 0) {
        let id = notation::hex(point.cluster_id);
        if ancestry.cluster_ids.lines().all(|listed| listed != id) {
            ancestry.cluster_ids += &(id + "\n");
        }
        ancestry.points += &format!("{}\n", serde_json::to_string(point)?);
    }
    Ok(ancestry)
}

/// Locks the old data, creates the staging directories, and calls `write` to put the new files there and make them durable.
fn stage(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    write: impl FnOnce(&Paths, &Layout) -> Result<Recovered, Error>,
) -> Result<Prepared, Error> {
    let locks = lock(&DataDir::new(disk, layout))?;
    let paths = Paths::new(layout);

    let written = paths.begin(&**disk).map_err(Error::from).and_then(|new| write(&paths, &new));
    let recovered = written.inspect_err(|_| {
        // Remove the staging directories to free their space. If that fails too, still report the error from writing them.
        _ = paths.remove_staging(&**disk);
    })?;
    Ok(Prepared { paths, recovered, locks })
}

/// Locks the database file and the last WAL segment, if they exist. The database's lock is shared, so only the segment's
/// lock keeps out a concurrent recovery.
fn lock(dir: &DataDir) -> Result<Vec<Arc<dyn File>>, Error> {
    remains::check_unused(dir)?;
    let (disk, layout) = (&*dir.disk, &dir.layout);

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
