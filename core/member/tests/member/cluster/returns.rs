//! A follower that is behind the leader's log in memory: when it gets the WAL, and when a snapshot.

use super::{Cluster, NAMES, Payload, Settings, V3_5, pb};
use proto::Message;

/// Returns the cluster, and the places of its leader and of a follower.
fn start(change: impl Fn(&mut Settings)) -> (Cluster, usize, usize) {
    let mut cluster = Cluster::start(|_, settings| {
        settings.trim_entries = 30;
        settings.sends_from_wal = true;
        change(settings);
    });
    let leader = cluster.leader();
    cluster.write(leader, 10);
    (cluster, leader, (leader + 1) % NAMES.len())
}

/// The first member leads, and only the last has a quota.
fn with_small_quota() -> Cluster {
    let mut cluster = Cluster::start(|place, settings| {
        settings.trim_entries = 30;
        settings.sends_from_wal = true;
        settings.quota_bytes = (place == 2).then_some(300_000);
    });
    let first = cluster.leader();
    let id = cluster.worlds[0].member.settings().member_id;
    cluster.worlds[first].member.transfer_leader(id);
    cluster.until(|c| c.worlds[0].member.consensus().is_leader());
    cluster.write(0, 10);
    cluster
}

impl Cluster {
    fn write(&mut self, place: usize, puts: usize) {
        (0..puts).for_each(|n| self.put(place, &format!("k{n}")));
    }

    fn propose(&mut self, place: usize, payload: Payload<'_>) {
        let id = self.worlds[place].member.propose(payload).unwrap();
        self.until(|c| c.worlds[place].replies.iter().any(|(done, _)| *done == id));
    }

    fn add_role(&mut self, place: usize) {
        let request = state::auth::Request::RoleAdd(pb::AuthRoleAddRequest { name: "role".into() });
        self.propose(place, Payload::Auth(&request));
    }

    /// Lets the follower miss `meanwhile` and some puts. Returns the number of snapshots that its return takes.
    fn snapshots_after(&mut self, behind: usize, meanwhile: impl FnOnce(&mut Cluster)) -> u64 {
        let leader = self.leader();
        let before = self.worlds[behind].member.snapshots_installed();
        self.isolated = Some(behind);
        self.write(leader, 70);
        meanwhile(self);

        self.isolated = None;
        self.until(|c| c.revision(behind) == c.revision(leader));
        self.write(behind, 5);
        assert_eq!(self.worlds[leader].member.consensus().node().returns().count(), 0);
        self.worlds[behind].member.snapshots_installed() - before
    }
}

#[test]
fn the_wal_serves_a_follower_unless_it_is_larger_than_the_database() {
    let (mut cluster, leader, behind) = start(|_| {});
    assert_eq!(cluster.snapshots_after(behind, |_| {}), 0);

    // Deleting a missing key adds to the log, and not to the database.
    let delete = pb::DeleteRangeRequest { key: vec![1; 20_000].into(), ..Default::default() }.encode_to_vec();
    let deletes = |c: &mut Cluster| (0..10).for_each(|_| c.propose(leader, Payload::DeleteRange(&delete)));
    assert_eq!(cluster.snapshots_after(behind, deletes), 1);
}

#[test]
fn the_room_must_suffice_for_deleting_every_key() {
    let (mut cluster, leader, behind) = start(|settings| settings.quota_bytes = Some(900_000));
    for n in 0..3000 {
        let put = pb::PutRequest { key: format!("{n:0100}").into(), ..Default::default() };
        cluster.worlds[leader].member.propose(Payload::Put(&put.encode_to_vec())).unwrap();
    }
    cluster.write(leader, 50);

    assert_eq!(cluster.snapshots_after(behind, |_| {}), 1);
    assert!(cluster.worlds[behind].member.state().read_tx().size() < 800_000);
}

#[test]
fn the_followers_own_room_counts() {
    let mut cluster = with_small_quota();
    let put = pb::PutRequest { key: "k".into(), value: vec![1; 75_000].into(), ..Default::default() }
        .encode_to_vec();
    let large_put = |c: &mut Cluster| {
        c.propose(0, Payload::Put(&put));
        (0..20).for_each(|_| c.turn());
    };
    assert_eq!(cluster.snapshots_after(2, |_| {}), 0);
    assert_eq!(cluster.snapshots_after(2, large_put), 1);
}

#[test]
fn the_wal_serves_no_entries_that_could_fill_the_quota() {
    let (mut cluster, leader, behind) = start(|settings| settings.quota_bytes = Some(1_500_000));
    let put = pb::PutRequest { key: "k".into(), value: vec![1; 50_000].into(), ..Default::default() }
        .encode_to_vec();
    let puts = |c: &mut Cluster| (0..4).for_each(|_| c.propose(leader, Payload::Put(&put)));
    puts(&mut cluster);
    cluster.write(leader, 10);

    assert_eq!(cluster.snapshots_after(behind, puts), 0);
    assert!((0..5).any(|_| cluster.snapshots_after(behind, puts) == 1));
    assert!((800_000..1_500_000).contains(&cluster.worlds[leader].member.state().read_tx().size()));
}

#[test]
fn the_wal_serves_no_entries_that_may_have_met_other_permission_checks() {
    let (mut cluster, leader, behind) = start(|_| {});
    assert_eq!(cluster.snapshots_after(behind, |c| c.add_role(leader)), 1);
    assert_eq!(cluster.snapshots_after(behind, |_| {}), 0);

    let (mut cluster, leader, behind) = start(|settings| settings.release = V3_5);
    assert_eq!(cluster.snapshots_after(behind, |_| {}), 0);
    cluster.add_role(leader);
    cluster.write(leader, 10);
    assert_eq!(cluster.snapshots_after(behind, |_| {}), 1);
}

#[test]
fn a_follower_that_has_nothing_to_compare_gets_a_snapshot() {
    let (mut cluster, leader, behind) = start(|_| {});
    for _ in 0..4 {
        cluster.worlds[leader].member.append_empty();
        cluster.turn();
    }
    assert_eq!(cluster.snapshots_after(behind, |_| {}), 1);
}

#[test]
fn a_go_follower_gets_a_snapshot_first() {
    let (mut cluster, _, follower) = start(|_| {});
    cluster.answers_like_go = true;
    assert_eq!([(); 2].map(|()| cluster.snapshots_after(follower, |_| {})), [1, 1]);
}

#[test]
fn an_entry_follows_the_snapshot_for_a_go_follower_in_an_idle_cluster() {
    let (mut cluster, leader, follower) = start(|_| {});
    cluster.answers_like_go = true;
    cluster.isolated = Some(follower);
    cluster.write(leader, 70);
    let index = cluster.worlds[leader].member.applied_index();

    cluster.isolated = None;
    cluster.until(|c| c.worlds[follower].member.applied_index() > index);
    assert_eq!(cluster.worlds[follower].member.snapshots_installed(), 1);
}

#[test]
fn a_limit_on_catching_up_holds_again_once_a_receiver_has_caught_up() {
    let (mut cluster, _, behind) = start(|settings| settings.sends_from_wal = false);
    assert_eq!([(); 2].map(|()| cluster.snapshots_after(behind, |_| {})), [1, 1]);
}

#[test]
fn a_snapshot_on_its_way_keeps_the_wal_and_no_memory() {
    let (mut cluster, leader, behind) = start(|settings| settings.sends_from_wal = false);
    cluster.isolated = Some(behind);
    cluster.write(leader, 70);
    let index = cluster.worlds[leader].member.applied_index();
    cluster.isolated = None;
    cluster.snapshots_hang = true;
    (0..5).for_each(|_| cluster.turn());
    cluster.write(leader, 200);

    let member = &cluster.worlds[leader].member;
    assert_eq!(member.retention(|_| true).for_receiver, Some(index));
    assert_eq!(member.consensus().node().entry(index + 100), None);
}

#[test]
fn a_given_count_of_segments_holds_beside_an_absent_member() {
    for keeps in [true, false] {
        let (cluster, leader, _) = start(|settings| settings.keeps_wal_for_absent = keeps);
        assert_eq!(cluster.worlds[leader].member.retention(|_| false).for_absent, keeps);
    }
}

#[test]
fn a_returned_member_raises_no_alarm_before_it_has_tried_to_make_room() {
    let put = pb::PutRequest { key: "k".into(), value: vec![1; 50_000].into(), ..Default::default() }
        .encode_to_vec();
    let fill = |c: &mut Cluster| (0..8).for_each(|_| c.propose(0, Payload::Put(&put)));
    let compact = |c: &mut Cluster| {
        c.propose(0, Payload::Compaction(&pb::CompactionRequest { revision: c.revision(0), physical: true }))
    };
    let has_alarm = |c: &mut Cluster| {
        (0..3).for_each(|_| {
            c.propose(
                0,
                Payload::LeaseGrant(&pb::LeaseGrantRequest { id: c.worlds[0].now.0 as i64, ttl: 999 }),
            )
        });
        c.worlds[0].member.state().alarms().any(pb::AlarmType::Nospace)
    };

    for (can_defragment, leads) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut cluster = with_small_quota();
        cluster.isolated = Some(2);
        fill(&mut cluster);
        cluster.write(0, 70);
        compact(&mut cluster);

        cluster.isolated = None;
        cluster.until(|c| c.revision(2) == c.revision(0));
        if leads {
            let id = cluster.worlds[2].member.settings().member_id;
            cluster.worlds[0].member.transfer_leader(id);
            cluster.until(|c| c.worlds[2].member.is_settled_leader());
        }
        assert!(cluster.worlds[2].member.state().read_tx().size() > 300_000);
        assert!(cluster.worlds[2].member.has_room(1), "it passes its clients' writes on");
        assert!(!has_alarm(&mut cluster));

        let world = &mut cluster.worlds[2];
        if can_defragment {
            world.member.defragmentation_ended(Ok(world.committer.defragment().unwrap().unwrap())).unwrap();
            assert!(!has_alarm(&mut cluster));
            fill(&mut cluster);
        } else {
            world.member.defragmentation_ended(Err(backend::Abandoned::NoSpace)).unwrap_err();
        }
        // A follower tries again and again, and a new leader once more.
        if leads && !can_defragment {
            let due = cluster.worlds[2].now + 3100;
            cluster.until(|c| c.worlds[2].now > due);
            cluster.worlds[2].member.defragmentation_ended(Err(backend::Abandoned::NoSpace)).unwrap_err();
        }
        assert_eq!((0..3).any(|_| has_alarm(&mut cluster)), can_defragment || leads);
    }
}
