//! Calls that wait for a silent leader, and continue under the next one without a timer.

use crate::cluster::{Cluster, FOLLOWER, LEADER};
use call::{CallId, Metadata};
use proto::{Message, etcdserverpb as pb, v3electionpb::LeaderRequest};
use server::PeerEvent;
use units::MemberId;

const LEASE: i64 = 7;
const THIRD: usize = 2;

/// Sends the request while the leader hears nothing, and then makes [`FOLLOWER`] the leader. No time passes. Returns the
/// responses of the old leader, the new leader and the third member.
fn across_election<M: Message + Default>(method: &str, request: &impl Message) -> [Result<M, String>; 3] {
    [LEADER, FOLLOWER, THIRD].map(|to| {
        let mut cluster = Cluster::start();
        cluster.write("LeaseGrant", &pb::LeaseGrantRequest { id: LEASE, ttl: 100 });
        cluster.write("Put", &pb::PutRequest { key: "k".into(), ..Default::default() });
        let begun_at = cluster.processes[to].driver.now;
        cluster.leader_is_cut_off = true;
        cluster.leader_ignores_requests = true;
        let call = cluster.send(to, "root", method, request.encode_to_vec());
        assert_eq!(cluster.messages.get(&call), None, "{method} to {to} does not wait");
        let successor = cluster.processes[FOLLOWER].server.member().settings().member_id;
        cluster.processes[LEADER].server.member_mut().transfer_leader(successor);
        cluster.run();
        if to == LEADER {
            // The old leader learns of its successor from a heartbeat.
            cluster.leader_is_cut_off = false;
            return cluster.response(call);
        }
        let response = cluster.response(call);
        assert_eq!(cluster.processes[to].driver.now, begun_at, "{method} to {to} waits for a timer");
        response
    })
}

#[test]
fn reads_continue() {
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    for response in across_election::<pb::RangeResponse>("Range", &range) {
        assert_eq!(response.unwrap().count, 1);
    }
    for response in across_election::<pb::TxnResponse>("Txn", &pb::TxnRequest::default()) {
        assert!(response.unwrap().succeeded);
    }
    let list = pb::MemberListRequest { linearizable: true };
    for response in across_election::<pb::MemberListResponse>("MemberList", &list) {
        assert_eq!(response.unwrap().members.len(), 3);
    }
}

#[test]
fn the_read_of_an_election_continues() {
    for response in across_election::<()>("Leader", &LeaderRequest { name: "e".into() }) {
        assert_eq!(response.unwrap_err(), "election: no leader");
    }
}

/// A login reads the state of authentication only after its read round.
#[test]
fn a_login_continues() {
    for response in across_election::<()>("Authenticate", &pb::AuthenticateRequest::default()) {
        assert_eq!(response.unwrap_err(), "etcdserver: authentication is not enabled");
    }
}

#[test]
fn lease_requests_go_to_the_next_leader() {
    let renewal = pb::LeaseKeepAliveRequest { id: LEASE };
    for response in across_election::<pb::LeaseKeepAliveResponse>("LeaseKeepAlive", &renewal) {
        assert_eq!(response.unwrap().ttl, 100);
    }
    let query = pb::LeaseTimeToLiveRequest { id: LEASE, keys: false };
    for response in across_election::<pb::LeaseTimeToLiveResponse>("LeaseTimeToLive", &query) {
        assert_eq!(response.unwrap().granted_ttl, 100);
    }
}

#[test]
fn a_read_without_a_next_leader_ends_at_its_deadline() {
    let mut cluster = Cluster::start();
    cluster.follower_is_cut_off = true;
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    let call = cluster.send(FOLLOWER, "root", "Range", range.encode_to_vec());
    assert_eq!(cluster.response::<()>(call).unwrap_err(), "etcdserver: request timed out");
}

#[test]
fn a_call_that_requires_a_leader_is_refused_only_an_election_timeout_after_its_death() {
    let mut cluster = Cluster::start();
    cluster.follower_is_cut_off = true;
    let leader = cluster.processes[LEADER].server.member().settings().member_id;
    cluster.processes[FOLLOWER].driver.peer_events.push(PeerEvent::Refused(leader));
    cluster.run();
    assert_eq!(cluster.processes[FOLLOWER].server.member().consensus().status().leader, MemberId::NONE);
    let read = |cluster: &mut Cluster| {
        let headers = vec![("hasleader".into(), "true".into())].into();
        let range = pb::RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
        let metadata = Metadata { headers, ..Metadata::default() };
        let call = cluster.send_with(FOLLOWER, metadata, "Range", range.encode_to_vec());
        cluster.response::<()>(call)
    };
    assert_eq!(read(&mut cluster), Ok(()));
    cluster.turn_ms = 10;
    (0..25).for_each(|_| cluster.run());
    assert_eq!(read(&mut cluster).unwrap_err(), "etcdserver: no leader");
}

#[test]
fn a_health_check_reports_the_loss_of_the_leader() {
    let mut cluster = Cluster::start();
    cluster.follower_is_cut_off = true;
    let call = CallId { connection: 2, stream: 1 };
    cluster.processes[FOLLOWER].server.with_api(|api, cx| api.probe(call, false, cx));
    cluster.turn_ms = 10;
    (0..25).for_each(|_| cluster.run());
    let probes = cluster.processes[FOLLOWER].server.with_api(|api, _| api.take_probes());
    assert_eq!(
        probes,
        [api::Probe {
            call,
            result: Err(call::Status {
                code: call::code::UNAVAILABLE,
                message: "etcdserver: leader changed".into()
            })
        }]
    );
}
