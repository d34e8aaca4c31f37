//! Lease calls to a leader that has to confirm its leadership.

use crate::{
    cluster::{Cluster, FOLLOWER, HEARTBEAT_MS, LEADER, Process},
    hosts::Hosts,
};
use call::{CallId, Event, ResponsePart};
use proto::{Message, etcdserverpb as pb};
use server::PeerEvent;
use units::MemberId;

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
    driver.now += server.member().settings().request_timeout_ms;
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
fn a_leader_answers_only_on_the_word_of_a_majority() {
    let time_to_live = pb::LeaseTimeToLiveRequest { id: LEASE, keys: false }.encode_to_vec();
    for (method, body) in [("LeaseKeepAlive", keep_alive()), ("LeaseTimeToLive", time_to_live)] {
        for to in [LEADER, THIRD] {
            let mut cluster = Cluster::start();
            cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
            cluster.leader_is_cut_off = true;
            let call = cluster.send(to, "root", method, body.clone());
            // A follower that forwards the request makes a majority with the leader.
            assert_eq!(cluster.messages.contains_key(&call), to == THIRD, "{method} to {to}");
            cluster.leader_is_cut_off = false;
            // Both responses have the TTL in the same field.
            assert!(cluster.response::<pb::LeaseKeepAliveResponse>(call).unwrap().ttl > 0);
        }
    }
}

/// `Cluster::run` has too few turns for a round per request.
#[test]
fn a_burst_of_renewals_shares_its_round_trips() {
    const BURST: usize = 3000;
    for to in [LEADER, FOLLOWER] {
        let mut cluster = Cluster::start();
        cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
        let id = cluster.send(to, "root", "LeaseKeepAlive", keep_alive());
        let expected: Vec<_> = [(8, 0), (LEASE, 100), (9, 0)].into_iter().cycle().take(BURST).collect();
        renew_at_once(&mut cluster, to, id, expected.iter().map(|(lease, _)| *lease));
        assert!(renewals(&cluster, id)[1..] == expected);
    }
}

pub fn renew_at_once(cluster: &mut Cluster, to: usize, id: CallId, leases: impl Iterator<Item = i64>) {
    let bodies = leases.map(|id| pb::LeaseKeepAliveRequest { id }.encode_to_vec().into());
    cluster.processes[to].driver.client_events.extend(bodies.map(|body| Event::Message { id, body }));
    cluster.run();
}

/// The lease and the TTL of each response.
pub fn renewals(cluster: &Cluster, id: CallId) -> Vec<(i64, i64)> {
    let responses =
        cluster.messages[&id].iter().map(|body| pb::LeaseKeepAliveResponse::decode(&body[..]).unwrap());
    responses
        .inspect(|response| assert!(response.header.is_some()))
        .map(|response| (response.id, response.ttl))
        .collect()
}

#[test]
fn only_a_voter_in_the_same_term_confirms_a_leader_and_only_of_up_to_three() {
    for (names, is_majority) in [("abc", true), ("abcde", false)] {
        let hosts = Hosts::found(names, |_| {});
        let [leader, follower] = [0, 1].map(|host| hosts.all[host].member());
        let id = follower.settings().member_id;
        let term = leader.consensus().status().term;
        assert_eq!(leader.is_confirmed_by(id, term), is_majority);
        for (id, term) in [(id, term + 1), (MemberId(id.0 + 1), term), (leader.settings().member_id, term)] {
            assert!(!leader.is_confirmed_by(id, term) && !follower.is_confirmed_by(id, term));
        }
    }
}

/// A Go leader that is cut off renews leases for up to two election timeouts.
#[test]
fn a_new_leader_extends_leases_for_longer_if_a_voter_may_be_go() {
    for (is_known, extension_s) in [(true, 1), (false, 2)] {
        let mut hosts = Hosts::found("abc", |_| {});
        hosts.call(0, "LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
        let ids: Vec<MemberId> = hosts.all.iter().map(|host| host.member().settings().member_id).collect();
        for (id, honored) in [(ids[0], is_known), (ids[2], true)] {
            hosts.all[1].driver.peer_events.push(PeerEvent::TermTags { id, honored });
        }
        hosts.step();
        hosts.all[0].server.member_mut().transfer_leader(ids[1]);
        hosts.until(|all| all[1].member().remaining(LEASE).is_some());
        assert_eq!(hosts.all[1].member().remaining(LEASE), Some(100 + extension_s));
    }
}

fn pass(cluster: &mut Cluster, ms: u64) {
    for _ in 0..ms / HEARTBEAT_MS {
        cluster.processes.iter_mut().for_each(|process| process.driver.now += HEARTBEAT_MS);
        cluster.run();
    }
}

fn remaining(cluster: &Cluster, lease: i64) -> i64 {
    cluster.processes[LEADER].server.member().remaining(lease).unwrap()
}

#[test]
fn a_permitted_renewal_extends_its_lease_on_arrival_and_with_its_response() {
    let queued = 8;
    let forbidden = 9;
    let mut cluster = crate::cluster_with_users();
    for (id, key) in [(queued, "own"), (forbidden, "secret")] {
        cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id, ttl: 100 });
        cluster.write("Put", &pb::PutRequest { key: key.into(), lease: id, ..Default::default() });
    }
    let all_remaining = |cluster: &Cluster| [LEASE, queued, forbidden].map(|id| remaining(cluster, id));
    pass(&mut cluster, 2300);

    cluster.leader_is_cut_off = true;
    let call = cluster.send(LEADER, "alice", "LeaseKeepAlive", keep_alive());
    renew_at_once(&mut cluster, LEADER, call, [queued, forbidden].into_iter());
    assert_eq!(all_remaining(&cluster), [100, 100, 97]);

    pass(&mut cluster, HEARTBEAT_MS);
    assert_eq!((all_remaining(&cluster), cluster.messages.get(&call)), ([99, 99, 97], None));

    cluster.leader_is_cut_off = false;
    cluster.response::<()>(call).unwrap();
    assert_eq!(all_remaining(&cluster), [100, 100, 97]);
}

#[test]
fn a_long_wait_for_a_confirmation_takes_little_from_a_lease() {
    let mut cluster = Cluster::start();
    cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
    pass(&mut cluster, 500);

    cluster.leader_is_cut_off = true;
    cluster.send(LEADER, "root", "LeaseKeepAlive", pb::LeaseKeepAliveRequest { id: 8 }.encode_to_vec());
    pass(&mut cluster, 900);
    assert_eq!(remaining(&cluster, LEASE), 99);

    cluster.leader_is_cut_off = false;
    pass(&mut cluster, 2000);
    assert_eq!(remaining(&cluster, LEASE), 97);
}

/// A Go follower needs one round trip for each renewal, and none for a read index.
#[test]
fn a_follower_gets_the_read_index_of_queued_renewals_while_it_forwards() {
    let mut cluster = crate::cluster_with_users();
    cluster.renews_like_go = true;
    cluster.held_responses = Some(Vec::new());
    let call = cluster.send(FOLLOWER, "alice", "LeaseKeepAlive", keep_alive());
    renew_at_once(&mut cluster, FOLLOWER, call, [LEASE; 2].into_iter());

    // No further read index arrives, and the earlier ones are too old for this renewal.
    cluster.follower_is_cut_off = true;
    renew_at_once(&mut cluster, FOLLOWER, call, [LEASE].into_iter());

    for (to, response) in cluster.held_responses.take().unwrap() {
        cluster.processes[to].driver.peer_events.push(response);
    }
    (0..3).for_each(|_| cluster.run());
    assert_eq!(renewals(&cluster, call), [(LEASE, 100); 3]);
}

#[test]
fn a_renewal_that_names_no_term_skips_the_confirmation_only_if_a_voter_may_be_go() {
    for is_go in [true, false] {
        let mut cluster = Cluster::start();
        for (peer, honored) in [(FOLLOWER, !is_go), (THIRD, true)] {
            let id = cluster.processes[peer].server.member().settings().member_id;
            cluster.processes[LEADER].driver.peer_events.push(PeerEvent::TermTags { id, honored });
        }
        cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
        pass(&mut cluster, 2000);

        cluster.renews_like_go = true;
        cluster.leader_is_cut_off = true;
        let call = cluster.send(FOLLOWER, "root", "LeaseKeepAlive", keep_alive());
        assert_eq!(cluster.messages.contains_key(&call), is_go);
        assert_eq!(remaining(&cluster, LEASE), 100, "a forwarded renewal extends its lease on arrival");
    }
}
