//! Lease calls to a leader that has to confirm its leadership.

use crate::{
    cluster::{Cluster, FOLLOWER, LEADER, Process},
    hosts::Hosts,
};
use call::{Event, ResponsePart};
use proto::{Message, etcdserverpb as pb};
use server::PeerEvent;

const LEASE: i64 = 7;
const THIRD: usize = 2;

/// [`FOLLOWER`] has become the leader and has granted [`LEASE`]. [`LEADER`] has heard of neither.
fn cluster_with_replaced_leader() -> Cluster {
    let mut cluster = Cluster::start();
    let successor = cluster.processes[FOLLOWER].server.member().settings().member_id;
    cluster.leader_is_cut_off = true;
    cluster.processes[LEADER].server.member_mut().transfer_leader(successor);
    let grant = pb::LeaseGrantRequest { id: LEASE, ttl: 100 };
    cluster.run();
    let call = cluster.send(FOLLOWER, "root", "LeaseGrant", grant.encode_to_vec());
    cluster.response::<()>(call).unwrap();
    assert!(cluster.processes[LEADER].server.member().consensus().is_leader());
    cluster
}

fn keep_alive() -> Vec<u8> {
    pb::LeaseKeepAliveRequest { id: LEASE }.encode_to_vec()
}

#[test]
fn a_replaced_leader_passes_a_renewal_to_its_successor() {
    let mut cluster = cluster_with_replaced_leader();
    let call = cluster.send(LEADER, "root", "LeaseKeepAlive", keep_alive());
    cluster.leader_is_cut_off = false;
    assert_eq!(cluster.response::<pb::LeaseKeepAliveResponse>(call).unwrap().ttl, 100);
}

#[test]
fn a_renewal_times_out_on_a_leader_whose_raft_stands_still() {
    let mut cluster = cluster_with_replaced_leader();
    let call = cluster.send(LEADER, "root", "LeaseKeepAlive", keep_alive());
    let Process { server, driver, .. } = &mut cluster.processes[LEADER];
    driver.now_ms += server.member().settings().request_timeout_ms;
    server.turn_for_clients_only(driver).unwrap();
    let mut failures = Vec::new();
    driver.responses.drain(|id, part, _| {
        if let ResponsePart::Fail(status) = part {
            failures.push((id, status.message));
        }
    });
    assert_eq!(failures, [(call, "etcdserver: request timed out".to_owned())]);
}

#[test]
fn a_replaced_leader_does_not_report_a_live_lease_as_missing() {
    let mut cluster = cluster_with_replaced_leader();
    let request = pb::LeaseTimeToLiveRequest { id: LEASE, keys: false };
    let call = cluster.send(LEADER, "root", "LeaseTimeToLive", request.encode_to_vec());
    cluster.leader_is_cut_off = false;
    assert_eq!(cluster.response::<pb::LeaseTimeToLiveResponse>(call).unwrap().granted_ttl, 100);
}

#[test]
fn a_leader_answers_only_once_a_majority_has_responded() {
    let time_to_live = pb::LeaseTimeToLiveRequest { id: LEASE, keys: false }.encode_to_vec();
    for (method, body) in [("LeaseKeepAlive", keep_alive()), ("LeaseTimeToLive", time_to_live)] {
        for to in [LEADER, THIRD] {
            let mut cluster = Cluster::start();
            cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
            cluster.leader_is_cut_off = true;
            let call = cluster.send(to, "root", method, body.clone());
            assert_eq!(cluster.message_counts.get(&call), None, "{method} to {to}");
            cluster.leader_is_cut_off = false;
            // Both responses have the TTL in the same field.
            assert!(cluster.response::<pb::LeaseKeepAliveResponse>(call).unwrap().ttl > 0);
        }
    }
}

/// `Cluster::run` has too few turns for a round per request.
#[test]
fn a_burst_of_renewals_shares_a_confirmation() {
    const BURST: usize = 3000;
    let mut cluster = Cluster::start();
    cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
    let id = cluster.send(LEADER, "root", "LeaseKeepAlive", keep_alive());
    let burst = (0..BURST).map(|_| Event::Message { id, body: keep_alive().into() });
    cluster.processes[LEADER].driver.client_events.extend(burst);
    cluster.run();
    assert_eq!(cluster.message_counts[&id], 1 + BURST);
}

/// A Go leader that is cut off renews leases for up to two election timeouts.
#[test]
fn a_new_leader_extends_leases_for_longer_if_a_voter_may_be_go() {
    for (is_known, extension_s) in [(true, 1), (false, 2)] {
        let mut hosts = Hosts::found("abc", |_| {});
        hosts.call(0, "LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
        let ids: Vec<u64> = hosts.all.iter().map(|host| host.member().settings().member_id).collect();
        for (id, honored) in [(ids[0], is_known), (ids[2], true)] {
            hosts.all[1].driver.peer_events.push(PeerEvent::TermTags { id, honored });
        }
        hosts.step();
        hosts.all[0].server.member_mut().transfer_leader(ids[1]);
        hosts.until(|all| all[1].member().remaining(LEASE).is_some());
        assert_eq!(hosts.all[1].member().remaining(LEASE), Some(100 + extension_s));
    }
}
