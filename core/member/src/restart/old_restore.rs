//! Completes a restore that `etcdctl` 3.4 has made from the backup of a later release.
//!
//! That program resets the consistent index, but leaves the old cluster's member rows and term in the database. etcd 3.4
//! reads the membership from the v2 store of the `.snap` file instead. Later releases trust the rows, and would wait for
//! the old members forever.

use super::{Error, restored};
use backend::{Buffer, Committer, meta};
use data_dir::Layout;
use disk::Disk;
use messages::log::EntryId;
use proto::walpb;
use state::Membership;
use units::{Index, Term};

/// Writes the new cluster's members and term into the database, if `snapshot` is the WAL record of a restore by
/// `etcdctl` 3.4 and no entry after it is applied. The key bucket is not changed.
pub(super) fn complete(
    disk: &dyn Disk,
    layout: &Layout,
    snapshot: &walpb::Snapshot,
    committer: &mut Committer,
) -> Result<(), Error> {
    let read_tx = committer.reader();
    // Recognize a newer database restored by etcdctl 3.4: only 3.4 writes snapshot records without a `conf_state`, and only
    // later releases store a term in the database.
    if snapshot.conf_state.is_some()
        || snapshot.raft_term() != EntryId::FIRST.term
        || Index(meta::number(&read_tx, meta::CONSISTENT_INDEX)?) != snapshot.raft_index()
        || Term(meta::number(&read_tx, meta::TERM)?) <= snapshot.raft_term()
    {
        return Ok(());
    }

    let file = wal::snap::load_newest(disk, &layout.snap_dir, std::slice::from_ref(snapshot))?;
    let store = file.and_then(|file| file.data).ok_or(Error::OldRestore(None))?;
    let members = Membership::from_v2(&store, 0).map_err(|reason| Error::OldRestore(Some(reason)))?;

    let mut buffer = Buffer::new(read_tx.clone());
    members.overwrite_rows(&read_tx, &mut buffer)?;
    restored::put_position(&mut buffer, EntryId { term: snapshot.raft_term(), index: snapshot.raft_index() });
    let Some(batch) = buffer.seal() else { unreachable!("it holds changes") };
    committer.commit(&batch)?;

    log::info!(members = members.len(); "completed a restore that etcdctl 3.4 has made");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restart::{self, InitialMember, NewCluster, Opened, change_entry};
    use backend::Bucket;
    use disk::sim::SimDisk;
    use proto::{etcdserverpb, raftpb};
    use std::sync::Arc;
    use units::MemberId;
    use wal::Wal;

    fn members(token: &str, names: &[&str]) -> Vec<state::member::Member> {
        let initial = |name: &&str| InitialMember {
            name: (*name).into(),
            peer_urls: vec![format!("http://{name}:2380")],
        };
        NewCluster { token: token.into(), name: "a".into(), members: names.iter().map(initial).collect() }
            .members()
    }

    fn layout() -> Layout {
        Layout { wal_dir: "d/member/wal".into(), snap_dir: "d/member/snap".into(), segment_bytes: 16 << 10 }
    }

    /// Writes the data directory that `etcdctl` 3.4 produces when it restores, as a single member, a backup that a cluster
    /// of three took in term 7.
    fn restore(keeps_snap_file: bool) -> (Arc<dyn Disk>, MemberId) {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let layout = layout();
        disk.create_dir_all(&layout.snap_dir).unwrap();
        let mut committer =
            Committer::open(disk.clone(), &layout.backend(), bolt::Options::default()).unwrap();
        let mut buffer = Buffer::new(committer.reader());
        Membership::initial(members("old", &["a", "b", "c"]))
            .overwrite_rows(&committer.reader(), &mut buffer)
            .unwrap();
        buffer.put(Bucket::Meta, meta::STORAGE_VERSION.into(), "3.6.0".into());
        restored::put_position(&mut buffer, EntryId { term: Term(7), index: Index(1) });
        committer.commit(&buffer.seal().unwrap()).unwrap();

        let new = members("new", &["a"]);
        let id = new[0].id;
        let metadata = etcdserverpb::Metadata { node_id: Some(id.0), cluster_id: Some(1) };
        let mut log =
            Wal::create_sized(disk.clone(), &layout.wal_dir, &metadata, layout.segment_bytes).unwrap();
        log.append_entry(&change_entry(Term(1), Index(1), &restart::add_change(&new[0])));
        log.append_state(&raftpb::HardState::new(Term(1), id, Index(1)));
        log.append_snapshot(&walpb::Snapshot { index: Some(1), term: Some(1), conf_state: None });
        log.close().unwrap();
        if keeps_snap_file {
            let conf_state = Some(raftpb::ConfState::simple(vec![id], Vec::new()));
            let metadata = Some(raftpb::SnapshotMetadata { conf_state, index: Some(1), term: Some(1) });
            let snapshot = raftpb::Snapshot { data: Some(Membership::initial(new).to_v2()), metadata };
            wal::snap::save(&*disk, &layout.snap_dir, &snapshot).unwrap();
        }
        (disk, id)
    }

    fn open(disk: &Arc<dyn Disk>) -> Result<Opened, Error> {
        restart::open(&data_dir::DataDir::new(disk, &layout()), Default::default(), Default::default(), None)
    }

    #[test]
    fn the_restored_member_belongs_to_the_new_cluster() {
        let (disk, id) = restore(true);
        for _ in 0..2 {
            let opened = open(&disk).unwrap();
            assert_eq!((opened.log.conf_state.voters, opened.state.consistent_term()), (vec![id.0], Term(1)));
        }
    }

    #[test]
    fn without_the_list_of_members_the_error_names_the_remedy() {
        let error = open(&restore(false).0).unwrap_err().to_string();
        assert!(error.contains("`quorate restore`"), "{error}");
    }
}
