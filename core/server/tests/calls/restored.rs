//! Members that were restored from backups.

use crate::hosts::{Host, Hosts, layout, like_go, new_cluster};
use disk::{Disk, OpenMode, sim::SimDisk};
use member::{
    Cause, Fault,
    restart::restored::{self, Log},
};
use messages::log::EntryId;
use proto::{etcdserverpb as pb, raftpb::MessageType};
use std::sync::Arc;
use units::{Index, Term};

/// True if the member has exited for the operator to decide. No repair follows such a cause.
fn has_refused(host: &Host) -> bool {
    matches!(host.end, Some(Err(Fault::RestoredBesideOthers { .. })))
        && host.damage() == Some(Cause::Environment)
        && !host.accepts_clients
}

/// Returns the database of the first host, once it holds all applied entries.
fn backup(hosts: &mut Hosts) -> Vec<u8> {
    hosts.pass_seconds(1);
    let mut image = hosts.all[0].member().state().read_tx().image();
    let mut bytes = Vec::new();
    while image.remaining() > 0 {
        bytes.extend_from_slice(&image.read(1 << 20).unwrap());
    }
    bytes
}

/// Returns a backup of a cluster that has put these values.
fn backup_of(values: &[&str]) -> Vec<u8> {
    let mut hosts = Hosts::found("z", |_| {});
    values.iter().for_each(|value| hosts.put(0, value));
    backup(&mut hosts)
}

/// Restores member `name` of the cluster `abc`, and starts it. A disk snapshot is due after every entry.
fn restore(hosts: &mut Hosts, name: char, backup: &[u8]) -> usize {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
    let layout = layout();
    let cluster = new_cluster("abc", name);
    disk.create_dir_all(&layout.snap_dir).unwrap();
    disk.open(&layout.backend(), OpenMode::Truncate).unwrap().write_at(backup, 0).unwrap();
    restored::write_database(&disk, &layout.backend(), &cluster.members(), EntryId::FIRST, 0).unwrap();
    let log = Log {
        dir: &layout.wal_dir,
        snap_dir: &layout.snap_dir,
        segment_bytes: layout.segment_bytes,
        first: EntryId::FIRST,
    };
    log.write(&disk, &cluster.members(), cluster.local_id().unwrap()).unwrap();
    hosts.start(disk, cluster, |config| config.member.snapshot_entries = 0)
}

fn restore_all(backups: &[&[u8]]) -> Hosts {
    let mut hosts = Hosts::default();
    for (name, backup) in "abc".chars().zip(backups) {
        restore(&mut hosts, name, backup);
    }
    hosts
}

/// Returns a cluster `abc` whose member `c` has never run.
fn running_without_c() -> Hosts {
    let mut hosts = Hosts::default();
    for name in ['a', 'b'] {
        hosts.start(Arc::new(SimDisk::new()), new_cluster("abc", name), |_| {});
    }
    hosts.until(|all| all.iter().all(|host| host.accepts_clients));
    hosts
}

#[test]
fn a_majority_with_one_backup_serves_as_soon_as_it_has_a_leader() {
    let backup = backup_of(&["1", "2"]);
    for is_go in [false, true] {
        let mut hosts = restore_all(&[&backup, &backup]);
        if is_go {
            hosts.all[1].interceptor = like_go;
        }
        hosts.until(|all| all[0].member().is_published());
        assert!(hosts.all[0].accepts_clients);
        hosts.until(|all| all.iter().all(|host| host.accepts_clients && host.disk_snapshots > 0));
    }
}

#[test]
fn a_late_member_serves_after_writes_and_a_compaction() {
    let backup = backup_of(&["1", "2"]);
    let mut hosts = restore_all(&[&backup, &backup]);
    hosts.until(|all| all.iter().all(|host| host.accepts_clients));
    hosts.put(0, "3");
    hosts.call(0, "Compact", &pb::CompactionRequest { revision: 4, physical: true });
    hosts.pass_seconds(1);
    let late = restore(&mut hosts, 'c', &backup);
    hosts.until(|all| all[late].accepts_clients);
}

#[test]
fn one_member_restored_into_a_running_cluster_never_serves() {
    for has_load in [false, true] {
        let mut hosts = running_without_c();
        ["1", "2", "3"].iter().for_each(|value| hosts.put(0, value));
        let backup = backup(&mut hosts);
        let odd = restore(&mut hosts, 'c', &backup);
        for _ in 0..200 {
            if has_load { hosts.put(0, "more") } else { hosts.step() }
        }
        let host = &hosts.all[odd];
        assert!(has_refused(host));
        assert_eq!(host.disk_snapshots, 0);
    }
}

#[test]
fn the_member_with_another_backup_than_the_majority_never_serves() {
    let common = backup_of(&["1", "2"]);
    for other in [&["1"][..], &["1", "other"], &["1", "2", "3"]] {
        let mut hosts = restore_all(&[&backup_of(other), &common, &common]);
        hosts.until(|all| all[0].end.is_some() && all[1..].iter().all(|host| host.accepts_clients));
        assert!(has_refused(&hosts.all[0]));
    }
}

/// Returns three backups with equal keys, and with none, one and two leases.
fn backups_with_leases() -> [Vec<u8>; 3] {
    let mut hosts = Hosts::found("z", |_| {});
    hosts.put(0, "1");
    [1, 2, 3].map(|id| {
        let backup = backup(&mut hosts);
        hosts.call(0, "LeaseGrant", &pb::LeaseGrantRequest { id, ttl: 900 });
        backup
    })
}

#[test]
fn backups_that_differ_only_in_leases_are_told_apart() {
    let [none, one, two] = backups_with_leases();
    let mut hosts = restore_all(&[&none, &one, &one]);
    hosts.until(|all| all[0].end.is_some() && all[1..].iter().all(|host| host.accepts_clients));
    assert!(has_refused(&hosts.all[0]));

    let mut hosts = restore_all(&[&none, &one, &two]);
    hosts.pass_seconds(90);
    assert!(hosts.all.iter().all(|host| has_refused(host) || host.end.is_none() && !host.accepts_clients));
}

#[test]
fn a_late_member_is_judged_by_its_leases_after_catching_up() {
    let [none, one, _] = backups_with_leases();
    for (backup, is_equal) in [(&one, true), (&none, false)] {
        let mut hosts = restore_all(&[&one, &one]);
        hosts.until(|all| all.iter().all(|host| host.accepts_clients));
        hosts.call(0, "LeaseGrant", &pb::LeaseGrantRequest { id: 7, ttl: 900 });
        let late = restore(&mut hosts, 'c', backup);
        hosts.until(|all| all[late].accepts_clients || all[late].end.is_some());
        assert_eq!((has_refused(&hosts.all[late]), hosts.all[late].accepts_clients), (!is_equal, is_equal));
    }
}

#[test]
fn without_an_agreeing_majority_no_member_serves_or_gives_up_its_data() {
    let [old, middle, new] = [&["1"][..], &["1", "2"], &["1", "2", "3"]].map(backup_of);
    for backups in [&[&old[..], &middle, &new][..], &[&old, &new]] {
        let mut hosts = restore_all(backups);
        hosts.pass_seconds(90);
        for host in &hosts.all {
            assert!(host.member().is_published() && (host.end.is_none() || has_refused(host)));
            assert_eq!(
                (host.accepts_clients, host.disk_snapshots),
                (false, 0),
                "a restart must repeat the check"
            );
        }
    }
}

#[test]
fn a_third_member_decides_between_two_backups() {
    let [old, new] = [&["1"][..], &["1", "2"]].map(backup_of);
    let mut hosts = restore_all(&[&old, &new]);
    hosts.pass_seconds(20);
    restore(&mut hosts, 'c', &old);
    hosts.until(|all| all[0].accepts_clients && all[1].end.is_some() && all[2].accepts_clients);
    assert!(has_refused(&hosts.all[1]));
}

#[test]
fn a_restore_host_by_host_takes_nothing_from_the_old_cluster_and_serves_after_the_last_host() {
    for is_go in [false, true] {
        let mut hosts = Hosts::found("abc", |_| {});
        if is_go {
            for host in &mut hosts.all {
                host.interceptor = like_go;
            }
        }
        hosts.put(0, "good");
        let backup = backup(&mut hosts);
        hosts.put(0, "wrong");
        for (old, name) in [(2, 'c'), (1, 'b')] {
            hosts.kill(old);
            let new = restore(&mut hosts, name, &backup);
            hosts.until(|all| all[new].end.is_some());
            let node = hosts.all[new].member().consensus().node();
            assert!(has_refused(&hosts.all[new]));
            assert_eq!((node.status().term, node.last_index()), (Term(1), Index(3)));
        }
        hosts.kill(0);
        let new = ['a', 'b', 'c'].map(|name| restore(&mut hosts, name, &backup));
        hosts.until(|all| new.iter().all(|host| all[*host].accepts_clients));
        assert_eq!(new.map(|host| hosts.all[host].member().state().revision()), [2; 3]);
    }
}

#[test]
fn a_restored_member_whose_earlier_run_was_never_published_keeps_its_data() {
    let mut hosts = running_without_c();
    hosts.put(0, "good");
    let backup = backup(&mut hosts);

    // The earlier run acknowledges entries, but its proposal of client URLs never arrives.
    hosts.all.iter_mut().for_each(|host| host.lost_type = Some(MessageType::MsgProp));
    let old = hosts.start(Arc::new(SimDisk::new()), new_cluster("abc", 'c'), |_| {});
    hosts.until(|all| all[old].member().state().revision() == 2);
    assert!(!hosts.all[old].member().is_published());
    hosts.kill(old);

    let new = restore(&mut hosts, 'c', &backup);
    hosts.until(|all| all[new].end.is_some());
    assert!(has_refused(&hosts.all[new]), "{:?}", hosts.all[new].end);
}

#[test]
fn a_restored_member_does_not_hear_a_leader_that_has_shown_no_list() {
    let mut hosts = Hosts::found("abc", |_| {});
    let backup = backup(&mut hosts);
    hosts.kill(2);
    hosts.all.iter_mut().for_each(|host| host.interceptor = |_, _| Some(call::http::text_error(503, "")));
    let new = restore(&mut hosts, 'c', &backup);
    hosts.pass_seconds(10);
    assert!(hosts.all[new].end.is_none());
    assert_eq!(hosts.all[new].member().consensus().status().term, Term(1));
}
