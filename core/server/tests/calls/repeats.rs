//! Client writes that are on their way to a leader when it fails.

use crate::cluster::{Cluster, FOLLOWER, LEADER};
use proto::{Message, etcdserverpb as pb};
use server::{Exit, PeerEvent};

/// Sends a put through the follower to a leader that has stopped. Returns the outcome, and the key's version afterwards.
fn put_to_dead_leader(honored: bool) -> (Result<(), String>, Option<i64>) {
    let mut cluster = Cluster::start();
    let id = cluster.processes[LEADER].server.member().settings().member_id;
    cluster.processes[FOLLOWER].driver.peer_events.push(PeerEvent::TermTags { id, honored });
    cluster.processes[LEADER].exit = Some(Exit::ShutDown);
    let put = pb::PutRequest { key: "k".into(), ..Default::default() };
    let call = cluster.send(FOLLOWER, "root", "Put", put.encode_to_vec());
    let outcome = cluster.response(call);
    let range = pb::RangeRequest { key: "k".into(), ..Default::default() };
    let call = cluster.send(FOLLOWER, "root", "Range", range.encode_to_vec());
    (outcome, cluster.response::<pb::RangeResponse>(call).unwrap().kvs.first().map(|kv| kv.version))
}

#[test]
fn a_put_survives_the_death_of_the_leader() {
    assert_eq!(put_to_dead_leader(true), (Ok(()), Some(1)));
}

#[test]
fn a_put_to_a_leader_that_ignores_term_tags_times_out() {
    let (outcome, version) = put_to_dead_leader(false);
    assert!(outcome.unwrap_err().starts_with("etcdserver: request timed out"));
    assert_eq!(version, None);
}
