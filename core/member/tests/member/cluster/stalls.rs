//! Leases while the leader answers no renewal, and snapshots that a follower does not take.

use super::{Cluster, NAMES, Outputs, Payload, Renewal, pb};
use proto::Message;
use units::MemberId;

const LEASE: i64 = 7;

/// Returns a cluster with a lease of three seconds, and its leader.
fn cluster_with_lease() -> (Cluster, usize) {
    let mut cluster = Cluster::start(|_, settings| settings.entry_keys_max = 5);
    let leader = cluster.leader();
    (0..10).for_each(|n| cluster.put(leader, &format!("k{n}")));
    let grant = pb::LeaseGrantRequest { id: LEASE, ttl: 3 };
    cluster.worlds[leader].member.propose(Payload::LeaseGrant(&grant)).unwrap();
    cluster.put(leader, "after the grant");
    cluster.worlds[leader].defers_long_entries = true;
    (cluster, leader)
}

impl Cluster {
    fn commit_long_entry(&mut self, leader: usize) {
        let compare = vec![pb::Compare { key: "k".into(), range_end: "l".into(), ..Default::default() }];
        let txn = pb::TxnRequest { compare, ..Default::default() };
        self.worlds[leader].member.propose(Payload::Txn(&txn.encode_to_vec())).unwrap();
        self.until(|c| c.worlds[leader].member.has_long_entry());
    }

    fn apply_long_entry(&mut self, leader: usize, takes_ms: u64) {
        let world = &mut self.worlds[leader];
        let applied = world.member.take_long_entry().unwrap().0.apply().unwrap();
        world.now += takes_ms;
        world.member.set_time(world.now);
        let mut out = Outputs::default();
        world.member.long_entry_applied(applied, &mut out);
        world.messages.append(&mut out.messages);
    }

    fn has_lease(&self, place: usize) -> bool {
        self.worlds[place].member.state().leases().get(LEASE).is_some()
    }

    /// Counts the turns of 100 ms until `leader` sends a snapshot, and lets that one fail.
    fn fail_next_snapshot(&mut self, leader: usize, peer: MemberId) -> usize {
        let mut turns = 0;
        while !self.worlds[leader].member.is_sending_snapshot(peer) {
            self.turn();
            turns += 1;
        }
        self.worlds[leader].member.snapshot_sent(peer, false);
        turns
    }
}

#[test]
fn a_pause_of_the_leader_does_not_count() {
    let (mut cluster, leader) = cluster_with_lease();
    cluster.worlds[leader].now += 60_000;
    (0..10).for_each(|_| cluster.turn());
    assert_eq!(cluster.worlds[leader].member.renew(LEASE), Renewal::Renewed { ttl: 3 });
    (0..40).for_each(|_| cluster.turn());
    assert!(!cluster.has_lease(leader));
}

#[test]
fn a_wait_for_committed_entries_does_not_count() {
    let (mut cluster, leader) = cluster_with_lease();
    cluster.commit_long_entry(leader);
    (0..100).for_each(|_| cluster.turn());
    assert_eq!(cluster.worlds[leader].member.renew(LEASE), Renewal::Renewed { ttl: 3 });
}

#[test]
fn a_renewal_may_wait_at_a_slower_follower() {
    let (mut cluster, leader) = cluster_with_lease();
    cluster.commit_long_entry(leader);
    cluster.apply_long_entry(leader, 6000);
    (0..60).for_each(|_| cluster.turn());
    assert_eq!(cluster.worlds[leader].member.renew(LEASE), Renewal::Renewed { ttl: 3 });
    (0..40).for_each(|_| cluster.turn());
    assert!(!cluster.has_lease(leader));
}

#[test]
fn a_lease_without_renewals_expires_between_long_entries() {
    let (mut cluster, leader) = cluster_with_lease();
    let outlives_entry = |_: &usize| {
        cluster.commit_long_entry(leader);
        cluster.apply_long_entry(leader, 6000);
        cluster.has_lease(leader)
    };
    let entries = (0..30).take_while(outlives_entry).count();
    assert!((5..20).contains(&entries), "{entries}");
}

#[test]
fn the_pause_between_failed_snapshots_grows_until_the_follower_is_restarted() {
    let mut cluster = Cluster::start(|_, settings| settings.trim_entries = 30);
    let leader = cluster.leader();
    let behind = (leader + 1) % NAMES.len();
    let id = cluster.worlds[behind].member.settings().member_id;
    cluster.isolated = Some(behind);
    (0..100).for_each(|n| cluster.put(leader, &format!("k{n}")));
    cluster.isolated = None;
    cluster.snapshots_hang = true;
    cluster.fail_next_snapshot(leader, id);
    let seconds = [(); 7].map(|()| cluster.fail_next_snapshot(leader, id) / 10);
    assert_eq!(seconds, [1, 2, 4, 8, 16, 30, 30]);

    // The transfer itself may have broken the connection.
    cluster.worlds[leader].member.resume_snapshots(id);
    assert_eq!(cluster.fail_next_snapshot(leader, id) / 10, 30);

    (0..20).for_each(|_| cluster.turn());
    cluster.worlds[leader].member.resume_snapshots(id);
    assert_eq!([(); 2].map(|()| cluster.fail_next_snapshot(leader, id) / 10), [0, 30]);
}

#[test]
fn offers_of_a_database_pause_too_until_one_arrives() {
    let mut cluster = Cluster::start(|_, _| {});
    let id = cluster.worlds[1].member.settings().member_id;
    let world = &mut cluster.worlds[0];
    // The time since the last transfer, whether an offer is sent then, and whether it arrives.
    for (ms, is_sent, delivered) in [
        (0, true, false),
        (900, false, false),
        (100, true, false),
        (1900, false, false),
        (100, true, true),
        (0, true, false),
        (1000, true, false),
    ] {
        world.idle(ms);
        world.member.offer_database(id);
        assert_eq!(world.member.is_sending_snapshot(id), is_sent);
        if is_sent {
            world.member.snapshot_sent(id, delivered);
        }
    }
}
