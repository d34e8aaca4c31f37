//! Opens the backup or the snapshot that `quorate undo --from` names.

use proto::keys::KeyRange;
use std::path::Path;

use backup::{
    Replayed, Source, Target,
    flags::{CHAIN, FROM, IDENTITY, INSTANCE, TO_TIME, UNENCRYPTED},
};
use client::method;
use cobra::{
    exit::{self, Failure, bad_args},
    flag::Flags,
};
use follow::{Interrupt, Remains, Replica, Scratch};
use proto::etcdserverpb::MemberListRequest;
use state::State;
use tokio::runtime::Handle;
use units::MemberId;

use super::undo_report::Backup;
use crate::{cluster::Cluster, pages::count};

/// The owner of the keys that are read.
pub enum Stored {
    Backup(Box<Replica>),
    Snapshot(Box<Remains>),
}

impl Stored {
    pub fn state(&self) -> &State {
        match self {
            Stored::Backup(replica) => replica.state(),
            Stored::Snapshot(remains) => &remains.state,
        }
    }
}

pub struct Opened {
    pub stored: Stored,
    pub revision: i64,
    pub is_other_cluster: bool,
    /// `None` for a snapshot.
    pub backup: Option<Backup>,
}

/// The backup or the snapshot that `--from` names, and the state to take from it.
pub struct Origin<'a> {
    location: &'a str,
    pub target: Target,
    chain: &'a str,
    /// The first given flag that needs a backup's store.
    store_flag: Option<&'static str>,
}

impl<'a> Origin<'a> {
    /// Returns `None` without `--from`.
    pub fn parse(flags: &'a Flags, target: Target) -> Option<Origin<'a>> {
        let store_flags = [TO_TIME, IDENTITY, UNENCRYPTED, INSTANCE, CHAIN].map(|flag| flag.name);
        flags.changed(FROM.name).then(|| Origin {
            location: flags.string(FROM.name),
            target,
            chain: flags.string(CHAIN.name),
            store_flag: store_flags.into_iter().find(|name| flags.changed(name)),
        })
    }
}

pub fn snapshot_path(location: &str) -> Option<&Path> {
    Some(Path::new(location)).filter(|path| path.is_file())
}

/// Blocks until the copy is complete. `flags` serve only the store's connection and the work directory.
pub fn open(
    cluster: &Cluster,
    span: &KeyRange,
    origin: &Origin<'_>,
    flags: &Flags,
    interrupt: &Interrupt,
) -> Result<Opened, Failure> {
    // A copy takes long, so a cluster that is down or refuses the user must be noticed before it.
    let cluster_id = Handle::current().block_on(count(cluster, span, 0))?.cluster_id;

    if let Some(path) = snapshot_path(origin.location) {
        if let Some(name) = origin.store_flag {
            return Err(bad_args(format!("--{name} needs a continuous backup, and {path:?} is a file")));
        }
        return open_snapshot(
            cluster,
            follow::snapshot::read(path, Ok).map_err(exit::with(exit::ERROR))?,
            origin.target,
        );
    }

    let mut scratch = Scratch::new(&follow::flags::work_dir(flags)?).map_err(backup::Error::from)?;
    let source = Source::open(origin.location, flags)?;
    let database_bytes = Handle::current().block_on(cluster.status()).map_or(0, |status| status.db_size);
    scratch.limit_space(database_bytes as u64).map_err(backup::Error::from)?;
    let replayed = source.replay(origin.target, origin.chain, true, scratch, interrupt)?;

    let backup = Some(Backup::new(&replayed));
    let Replayed { replica, chain, .. } = replayed;
    Ok(Opened {
        revision: replica.revision(),
        stored: Stored::Backup(Box::new(replica)),
        is_other_cluster: chain.cluster_id != cluster_id,
        backup,
    })
}

fn open_snapshot(cluster: &Cluster, snapshot: Remains, target: Target) -> Result<Opened, Failure> {
    let first = snapshot.state.mvcc().compact_revision().max(1);
    let last = snapshot.state.revision();
    let revision = if let Target::Revision(revision) = target { revision } else { last };
    if !(first..=last).contains(&revision) {
        return Err(Failure::new(
            exit::ERROR,
            format!("the snapshot has the revisions {first} to {last}, and not {revision}"),
        ));
    }

    // A snapshot has no cluster ID, but its members. A proxy lists itself with the ID 0.
    let list = cluster.client.call(&method::MEMBER_LIST, cluster.call(), MemberListRequest::default());
    let members = Handle::current().block_on(list).map_err(crate::error::Error::from)?.members;
    let is_other_cluster =
        members.iter().all(|it| it.id != 0 && snapshot.state.members().get(MemberId(it.id)).is_none());
    Ok(Opened { stored: Stored::Snapshot(Box::new(snapshot)), revision, is_other_cluster, backup: None })
}
