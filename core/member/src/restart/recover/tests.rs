//! Tests recovery on a simulated disk, with a crash or a full disk at every disk operation.

use super::*;
use crate::restart::{self, Bootstrap, InitialMember, NewCluster, Opened};
use disk::sim::{Crash, Fault, FaultOn, SimDisk};
use messages::apply_checks::{ApplyChecks, Choice};
use proto::{Message, etcdserverpb as pb};
use units::{Index, MemberId, Term};

const BUMP: i64 = 1000;

fn layout(data_dir: &Path, wal_dir: &str) -> Layout {
    Layout {
        wal_dir: data_dir.join(wal_dir),
        snap_dir: data_dir.join("member/snap"),
        segment_bytes: 16 << 10,
    }
}

fn open(disk: &Arc<dyn Disk>, layout: &Layout, start: Option<Bootstrap>) -> Result<Opened, restart::Error> {
    switch::finish(&**disk, layout)?;
    restart::open(&DataDir::new(disk, layout), Default::default(), Default::default(), start)
}

/// Creates a member of three. Its log ends with the puts 4 to 9, of which it knows two to be committed.
fn survivor(wal_dir: &str) -> (Arc<SimDisk>, Arc<dyn Disk>, Layout) {
    let sim = Arc::new(SimDisk::new());
    let layout = layout(Path::new("/d"), wal_dir);
    let disk: Arc<dyn Disk> = sim.clone();
    let member =
        |name: &str| InitialMember { name: name.into(), peer_urls: vec![format!("http://{name}:2380")] };
    let cluster =
        NewCluster { token: "t".into(), name: "a".into(), members: ["a", "b", "c"].map(member).into() };
    let mut wal = open(&disk, &layout, Some(Bootstrap::NewCluster(cluster))).unwrap().wal;
    for index in 4..=9 {
        let put = pb::PutRequest {
            key: vec![index as u8].into(),
            value: vec![1; 4000].into(),
            ..Default::default()
        };
        let request = pb::InternalRaftRequest { id: index, put: Some(put), ..Default::default() };
        wal.append_entry(&raftpb::Entry::new(
            raftpb::EntryType::EntryNormal,
            Term(2),
            Index(index),
            request.encode_to_vec().into(),
        ));
        wal.append_state(&raftpb::HardState::new(Term(7), MemberId::NONE, Index(index.min(5))));
        wal.sync().unwrap();
    }
    (sim, disk, layout)
}

fn recover(disk: &Arc<dyn Disk>, layout: &Layout) -> Result<Recovered, Error> {
    Ok(prepare(disk, layout, 1, BUMP)?.commit(&**disk)?)
}

fn former_ids(disk: &dyn Disk) -> Option<String> {
    String::from_utf8(disk::small_file::read(disk, Path::new("/d/member/recovered-from")).ok()??).ok()
}

/// Starts the member, and repeats the recovery if it has the old data. Then checks the new data and the data set aside.
fn check(disk: &Arc<dyn Disk>, dirs: &Layout, old: &Survivor, new: &Recovered) {
    if open(disk, dirs, None).unwrap().cluster_id == old.cluster_id {
        assert_eq!((&inspect(disk, dirs).unwrap(), former_ids(&**disk)), (old, None));
        recover(disk, dirs).unwrap();
    }
    let opened = open(disk, dirs, None).unwrap();
    assert_eq!((opened.cluster_id, opened.state.revision()), (new.cluster_id, 7 + BUMP));
    assert_eq!(opened.log.conf_state.voters, [new.member_id.0]);
    assert_eq!(former_ids(&**disk), Some(format!("{:x}\n", old.cluster_id)));
    let point = disk::small_file::read(&**disk, Path::new("/d/member/recovered-at")).unwrap().unwrap();
    let point: RecoveryPoint = serde_json::from_slice(&point).unwrap();
    assert_eq!((point.member_id, point.last, point.revision), (old.member_id, old.last, new.revision));
    assert_eq!(&inspect(disk, &layout(&new.aside, "member/wal")).unwrap(), old);
}

#[test]
fn uncommitted_entries_and_former_cluster_ids_are_kept() {
    let (_, disk, layout) = survivor("member/wal");
    let old = inspect(&disk, &layout).unwrap();
    assert_eq!(
        (old.last, old.commit, old.revision),
        (EntryId { term: Term(2), index: Index(9) }, Index(5), 3)
    );
    let first = recover(&disk, &layout).unwrap();
    assert_eq!(first.old_revision, 7);
    let second = recover(&disk, &layout).unwrap();
    assert_eq!(second.revision, 7 + 2 * BUMP);
    assert_eq!(former_ids(&*disk), Some(format!("{:x}\n{:x}\n", old.cluster_id, first.cluster_id)));
    let read_tx = remains::read_database(&*disk, &layout.backend()).unwrap();
    let mut rows = read_tx.cursor(backend::Bucket::Key.name()).unwrap();
    assert_eq!(
        std::iter::from_fn(|| rows.next().unwrap()).filter(|(_, value)| value.len() > 4000).count(),
        6
    );
}

#[test]
fn a_recovery_works_on_smb() {
    for wal_dir in ["member/wal", "apart"] {
        let (sim, disk, layout) = survivor(wal_dir);
        sim.protect_open_files();
        let old = inspect(&disk, &layout).unwrap();
        let new = recover(&disk, &layout).unwrap();
        check(&disk, &layout, &old, &new);
    }
}

#[test]
fn a_received_database_counts_before_it_is_installed() {
    let (_, disk, layout) = survivor("member/wal");
    let first = recover(&disk, &layout).unwrap();
    // The log now ends with a snapshot at index 10. Put an older database beside that snapshot's.
    disk.rename(&layout.backend(), &layout.snap_dir.join("000000000000000a.snap.db")).unwrap();
    disk.rename(&first.aside.join("member/snap/db"), &layout.backend()).unwrap();
    assert_eq!(recover(&disk, &layout).unwrap().old_revision, first.revision);
}

#[test]
fn a_recovery_excludes_the_member_and_other_recoveries() {
    let (_, disk, layout) = survivor("member/wal");
    let running = open(&disk, &layout, None).unwrap();
    assert!(matches!(inspect(&disk, &layout), Err(Error::InUse)));
    assert!(matches!(recover(&disk, &layout), Err(Error::InUse)));
    drop(running);
    let prepared = prepare(&disk, &layout, 2, BUMP).unwrap();
    assert!(open(&disk, &layout, None).is_err());
    assert!(matches!(recover(&disk, &layout), Err(Error::InUse)));
    prepared.commit(&*disk).unwrap();
}

#[test]
fn a_crash_leaves_the_old_or_the_new_data() {
    for wal_dir in ["member/wal", "/log"] {
        let (sim, disk, layout) = survivor(wal_dir);
        let old = inspect(&disk, &layout).unwrap();
        sim.record_crash_points(1000);
        let new = recover(&disk, &layout).unwrap();
        for (seed, point) in sim.take_crash_points().into_iter().step_by(sample::size(5, 1)) {
            for crash in [Crash::Killed, Crash::DropUnsynced, Crash::Torn { seed }] {
                let crashed = point.fork();
                crashed.crash(crash);
                assert!(Wal::exists(&crashed, &layout.wal_dir).unwrap());
                crashed.create_dir_all(&layout.snap_dir).unwrap();
                check(&(Arc::new(crashed) as _), &layout, &old, &new);
            }
        }
        sim.crash(Crash::DropUnsynced);
        assert_eq!(inspect(&disk, &layout).unwrap().cluster_id, new.cluster_id);
    }
}

#[test]
fn a_full_disk_leaves_the_old_or_the_new_data() {
    let (sim, disk, layout) = survivor("member/wal");
    let old = inspect(&disk, &layout).unwrap();
    let original = sim.fork();
    let before = sim.changes();
    let new = recover(&disk, &layout).unwrap();
    for after in 0..sim.changes() - before {
        let full = Arc::new(original.fork());
        full.inject(Fault { on: FaultOn::Change, after, error: io::ErrorKind::StorageFull, lasting: false });
        _ = recover(&(full.clone() as _), &layout);
        full.clear_faults();
        check(&(full as _), &layout, &old, &new);
    }
}

/// Restores the member at `from` into `to`.
fn restore(disk: &Arc<dyn Disk>, from: &Layout, to: &Layout) -> Recovered {
    let peer_urls = vec!["http://n:2380".into()];
    let founder = Founder {
        name: "n".into(),
        peer_urls,
        random: 1,
        revision: 99,
        origin: Origin::default(),
        label: None,
    };
    prepare_from(disk, to, read_member(disk, from).unwrap(), founder, &mut |_, _| {})
        .unwrap()
        .commit(&**disk)
        .unwrap()
}

#[test]
fn a_restore_into_an_empty_directory_can_be_repeated_after_a_crash() {
    for wal_dir in ["member/wal", "/new-log"] {
        let (sim, disk, from) = survivor("member/wal");
        let to = layout(Path::new("/new"), wal_dir);
        sim.record_crash_points(1000);
        let new = restore(&disk, &from, &to);
        for (seed, point) in sim.take_crash_points().into_iter().step_by(sample::size(9, 1)) {
            for crash in [Crash::Killed, Crash::DropUnsynced, Crash::Torn { seed }] {
                let crashed = point.fork();
                crashed.crash(crash);
                let crashed: Arc<dyn Disk> = Arc::new(crashed);
                if !Wal::exists(&*crashed, &to.wal_dir).unwrap() {
                    restore(&crashed, &from, &to);
                }
                let opened = open(&crashed, &to, None).unwrap();
                assert_eq!((opened.cluster_id, opened.state.revision()), (new.cluster_id, 99));
            }
        }
        sim.crash(Crash::DropUnsynced);
        assert_eq!(read_member(&disk, &to).unwrap().point(&mut |_, _| {}).unwrap().first_revision, 99);
    }
}

#[test]
fn a_bad_sector_in_the_old_files_does_not_block_a_restore() {
    let (sim, disk, from) = survivor("member/wal");
    let to = layout(Path::new("/new"), "/log-that-is-copied");
    restore(&disk, &from, &to);
    let segment = switch::segments(&*disk, &to.wal_dir).unwrap().remove(0);
    sim.make_unreadable(&to.wal_dir.join(&segment), 5000).unwrap();
    DataDir::new(&disk, &to).write_apply_checks(Choice::default()).unwrap();
    sim.make_unreadable(Path::new("/new/member/apply-checks.json"), 0).unwrap();

    let new = restore(&disk, &from, &to);
    assert_eq!(open(&disk, &to, None).unwrap().state.revision(), 99);
    assert!(wal::find_metadata(&*disk, &new.aside.join("member/wal")).is_some());
}

#[test]
fn a_restore_removes_the_scratch_database_of_a_repair() {
    let (_, disk, layout) = survivor("member/wal");
    let dir = DataDir::new(&disk, &layout);
    let ids = dir.inspect(0).unwrap().ids.unwrap();
    drop(restart::damaged::open_without_data(&dir, Default::default(), ids).unwrap());
    let scratch = Path::new("/d/member/stand-in");
    assert!(disk.exists(scratch).unwrap());

    recover(&disk, &layout).unwrap();
    assert!(!disk.exists(scratch).unwrap());
}

#[test]
fn a_request_that_only_an_older_go_accepts_is_counted() {
    let (_, disk, layout) = survivor("member/wal");
    let mut requests: [pb::InternalRaftRequest; 5] = Default::default();
    requests[0].auth_user_add = Some(pb::AuthUserAddRequest {
        name: "root".into(),
        options: Some(proto::authpb::UserAddOptions { no_password: true }),
        ..Default::default()
    });
    requests[1].auth_role_add = Some(pb::AuthRoleAddRequest { name: "root".into() });
    requests[2].auth_user_grant_role =
        Some(pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() });
    requests[3].auth_enable = Some(pb::AuthEnableRequest {});

    // Older releases check no permissions inside a nested transaction.
    let wrap = |request| pb::TxnRequest {
        success: vec![pb::RequestOp { request: Some(request) }],
        ..Default::default()
    };
    let put = pb::request_op::Request::RequestPut(pb::PutRequest { key: "key".into(), ..Default::default() });
    requests[4].txn = Some(wrap(pb::request_op::Request::RequestTxn(wrap(put))));

    let mut wal = open(&disk, &layout, None).unwrap().wal;
    for (index, request) in (10..).zip(requests) {
        let data = pb::InternalRaftRequest { id: index, ..request }.encode_to_vec();
        wal.append_entry(&raftpb::Entry::new(
            raftpb::EntryType::EntryNormal,
            Term(2),
            Index(index),
            data.into(),
        ));
    }
    wal.sync().unwrap();
    drop(wal);
    assert_eq!(read_member(&disk, &layout).unwrap().disputed, 1);

    for (checks, refused) in [(ApplyChecks::All, 1), (ApplyChecks::AnyGrant, 0)] {
        DataDir::new(&disk, &layout).write_apply_checks(Choice { checks, ..Choice::default() }).unwrap();
        assert_eq!(read_member(&disk, &layout).unwrap().disputed, refused);
    }

    let aside = self::layout(&recover(&disk, &layout).unwrap().aside, "member/wal");
    assert_eq!(read_member(&disk, &aside).unwrap().disputed, 0);
}

/// Restores store the digest, so its definition cannot change.
#[test]
fn the_digest_covers_the_current_rows_in_the_order_of_their_revisions() {
    use sha2::Digest as _;

    let (_, disk, layout) = survivor("member/wal");
    let key = |byte: u8| vec![byte].into();
    let requests = [
        pb::InternalRaftRequest {
            put: Some(pb::PutRequest { key: key(5), ..Default::default() }),
            ..Default::default()
        },
        pb::InternalRaftRequest {
            delete_range: Some(pb::DeleteRangeRequest { key: key(7), ..Default::default() }),
            ..Default::default()
        },
    ];
    let mut wal = open(&disk, &layout, None).unwrap().wal;
    for (index, request) in (10..).zip(requests) {
        let data = pb::InternalRaftRequest { id: index, ..request }.encode_to_vec();
        wal.append_entry(&raftpb::Entry::new(
            raftpb::EntryType::EntryNormal,
            Term(2),
            Index(index),
            data.into(),
        ));
    }
    wal.close().unwrap();

    let old = read_member(&disk, &layout).unwrap();
    let mut hash = sha2::Sha256::new();
    for main in [2, 4, 6, 7, 8] {
        hash.update(old.state.buffer().row(mvcc::Revision { main, sub: 0 }.into()).unwrap().unwrap());
    }
    hash.update(old.state.auth().revision().to_be_bytes());
    hash.update([0]);
    let digest = old.point(&mut |_, _| {}).unwrap().digest;
    assert_eq!(digest.unwrap().to_be_bytes(), hash.finalize()[..8]);
}
