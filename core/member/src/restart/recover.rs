//! Re-forms a cluster from one survivor's data, after the majority is lost. [`inspect`] describes a stopped member, and
//! [`prepare`] followed by [`Prepared::commit`] makes it the only member of a new cluster. [`prepare_from`] takes a backup or
//! any other [`Remains`] instead, and [`prepare_joined`] serves the other hosts.
//!
//! The whole log is applied, including entries that the survivor never saw committed: the lost leader may have
//! acknowledged them. The new log continues the old terms and indexes, so the old database never fits it.
//!
//! The caller decides whether recovery is safe. This module only refuses data that is in use or damaged.

mod origin;
mod remains;
mod survivor;
mod switch;
#[cfg(test)]
mod tests;

pub use origin::{Fate, Origin, RecoveryPoint};
pub use remains::{Likeness, Remains, read_file, read_member};
pub use survivor::describe_running;
pub use switch::{finish, is_unfinished};

use super::Layout;
use super::restored::{self, Log};
use backend::{Bucket, Buffer, Committer};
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
use units::MemberId;
use wal::Wal;

/// The text with which a host without data answers on its peer port. It proves that the member at that address is lost.
pub const EMPTY_HOST: &str = "this host is not a member of a cluster yet";

/// The row of the bucket `meta` with the [`Origin`]. Members keep and ignore it, so every snapshot has it.
const ORIGIN_KEY: &[u8] = b"quorateRecoveredAt";
/// The row of the bucket `meta` that says from which backup the data is.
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
    #[error("the log is older than the restore that has written the database")]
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

/// Describes a stopped member. Like [`prepare`], it applies entries, and needs a stack of [`state::STACK_BYTES`].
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

/// New data that is durable beside the old data, but not yet in effect. The member cannot start while this exists.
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

/// The only member of a new cluster, and the way in which that cluster begins.
#[derive(Clone, Debug)]
pub struct Founder {
    pub name: String,
    pub peer_urls: Vec<String>,
    /// The new member and cluster IDs are derived from it.
    pub random: u64,
    /// The first revision, which is marked as compacted. It must be above that of the data.
    pub revision: i64,
    pub origin: Origin,
    /// A new value for [`LABEL_KEY`]. An empty one ends the tie to a backup.
    pub label: Option<Vec<u8>>,
}

/// Writes the data of a new cluster whose only member is this survivor. The revision is raised by `bump`.
pub fn prepare(disk: &Arc<dyn Disk>, layout: &Layout, random: u64, bump: i64) -> Result<Prepared, Error> {
    let old = read_member(disk, layout)?;
    let Peer { name, peer_urls, .. } =
        old.survivor.peer(old.survivor.member_id).ok_or(Error::NotMember)?.clone();
    let revision =
        old.state.revision().checked_add(bump).ok_or(Error::Database(restored::Error::RevisionTooLarge))?;

    let origin = Origin {
        point: RecoveryPoint { revision, ..old.point()? },
        members: old.survivor.members.clone(),
        others: old.origin().iter().flat_map(Origin::points).cloned().collect(),
        is_newest: true,
        is_unconfirmed: false,
    };
    let founder = Founder { name, peer_urls, random, revision, origin, label: None };
    prepare_from(disk, layout, old, founder)
}

/// Like [`prepare`], from any data. The files in `layout` may be damaged or missing.
pub fn prepare_from(
    disk: &Arc<dyn Disk>,
    layout: &Layout,
    mut old: Remains,
    founder: Founder,
) -> Result<Prepared, Error> {
    let Founder { name, peer_urls, random, revision, origin, label } = founder;
    let old_revision = old.state.revision();
    assert!(revision > old_revision, "watchers must notice the recovery");

    let Survivor { cluster_id: old_cluster_id, last, .. } = old.survivor;
    let member_id = state::member::member_id(&peer_urls, &format!("{old_cluster_id:x} {random:x}"), None);
    let cluster_id = state::member::cluster_id(&[member_id]);
    let attributes = Attributes { name, ..Attributes::default() };
    let members = [Member { id: member_id, peer_urls, is_learner: false, attributes }];

    // The backup's writer takes a directory named `before-recovery-…` as proof that the new data continues the old.
    let cause =
        if label.is_none() && old.database.starts_with(&layout.snap_dir) { "recovery" } else { "restore" };

    stage(disk, layout, |paths, new| {
        switch::copy(&**disk, &old.database, &new.backend())?;
        let mut committer = Committer::open(disk.clone(), &new.backend(), bolt::Options::default())?;
        // The old log was applied only in memory so far.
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

        // The last row is older than the revision if a compaction has removed the newest rows.
        let bump = revision - restored::latest_revision(&committer.reader())?;
        drop((rows, committer));

        let first = EntryId { term: old.term + 1, index: last.index + 1 };
        restored::write_database(disk, &new.backend(), &members, first, bump).map_err(Error::Database)?;
        let log = Log { dir: &new.wal_dir, snap_dir: &new.snap_dir, segment_bytes: new.segment_bytes, first };
        log.write(disk, &members, member_id)?;

        let aside = paths.seal(&**disk, Some(&origin), &format!("before-{cause}-{cluster_id:x}"))?;
        Ok(Recovered { cluster_id, member_id, old_revision, revision, aside })
    })
}

/// Writes the data of a member that a running cluster has added, as if it had received `snapshot` from the leader. It
/// then needs no flags that name the cluster. `snapshot.survivor` must have the IDs.
pub fn prepare_joined(disk: &Arc<dyn Disk>, layout: &Layout, snapshot: &Remains) -> Result<Prepared, Error> {
    let Survivor { cluster_id, member_id, last, revision, .. } = snapshot.survivor;
    let members = snapshot.state.members();
    if members.get(member_id).is_none() {
        return Err(Error::NotMember);
    }

    stage(disk, layout, |paths, new| {
        switch::copy(&**disk, &snapshot.database, &new.backend())?;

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
    Ok(Prepared { paths, recovered, locks })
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
