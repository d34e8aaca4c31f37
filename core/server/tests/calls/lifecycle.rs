//! The server's own decisions: timeouts, shutdown, removal and the peer port.

use crate::cluster::{Cluster, FOLLOWER, LEADER, Process};
use call::{HttpRequest, peer::RequestId};
use proto::{Message, etcdserverpb as pb};
use server::{Exit, Output, PeerEvent};

fn put() -> Vec<u8> {
    pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec()
}

/// Starts a member without its peers and sends a request to its peer port. Returns the response's status and body.
fn request_peer_port(method: &str, path: &str) -> (u16, String) {
    let Process { mut server, mut driver, .. } = Process::start("a");
    let method = method.into();
    let path = path.into();
    let request = HttpRequest { method, path, query: String::new(), headers: Vec::new(), body: "".into() };
    driver.peer_events.push(PeerEvent::Request { id: RequestId(1), request });
    server.turn(&mut driver).unwrap();
    let response = |output| if let Output::Response(_, response) = output { Some(response) } else { None };
    let response = driver.run_jobs().unwrap().into_iter().find_map(response).unwrap();
    (response.status, String::from_utf8(response.body.into()).unwrap())
}

#[test]
fn the_peer_port_reports_undecided_versions() {
    let release = state::Options::default().release;
    let body = format!(r#"{{"etcdserver":"{release}","etcdcluster":"not_decided","storage":"unknown"}}"#);
    assert_eq!(request_peer_port("GET", "/version"), (200, body));
    assert_eq!(request_peer_port("HEAD", "/version").0, 405);
    assert_eq!(request_peer_port("GET", "//version").0 / 100, 3);
}

#[test]
fn the_peer_port_serves_no_pages_for_clients() {
    assert_eq!(request_peer_port("GET", "/members").0, 200);
    for path in ["/health", "/metrics", "/livez", "/debug/vars"] {
        assert_eq!(request_peer_port("GET", path).0, 404, "{path}");
    }
}

#[test]
fn a_leader_transfers_its_leadership_before_it_exits() {
    let mut cluster = Cluster::start();
    let follower = cluster.processes[FOLLOWER].server.member().settings().member_id;
    cluster.processes[LEADER].driver.peer_events.push(PeerEvent::Connected(follower));
    cluster.processes[LEADER].server.shut_down();
    cluster.run();
    assert_eq!(cluster.processes[LEADER].exit, Some(Exit::ShutDown));
    assert!(cluster.processes[FOLLOWER].server.member().consensus().is_leader());
}

#[test]
fn a_shutdown_waits_for_open_calls() {
    let mut cluster = Cluster::start();
    cluster.follower_is_cut_off = true;
    let call = cluster.send(FOLLOWER, "root", "Put", put());
    cluster.processes[FOLLOWER].server.shut_down();
    cluster.run();
    assert_eq!(cluster.processes[FOLLOWER].exit, None);
    cluster.follower_is_cut_off = false;
    cluster.response::<pb::PutResponse>(call).unwrap();
    assert_eq!(cluster.processes[FOLLOWER].exit, Some(Exit::ShutDown));
}

#[test]
fn a_removed_member_does_not_wait_for_open_calls() {
    let mut cluster = Cluster::start();
    cluster.follower_is_cut_off = true;
    cluster.send(FOLLOWER, "root", "Put", put());
    cluster.processes[FOLLOWER].driver.peer_events.push(PeerEvent::Removed);
    cluster.run();
    assert_eq!(cluster.processes[FOLLOWER].exit, Some(Exit::Removed));
}

#[test]
fn a_write_that_times_out_may_have_been_applied_once() {
    let mut cluster = Cluster::start();
    cluster.follower_is_cut_off = true;
    let call = cluster.send(FOLLOWER, "root", "Put", put());
    assert!(cluster.response::<()>(call).unwrap_err().starts_with("etcdserver: request timed out"));
    assert_eq!(cluster.processes[LEADER].server.member().state().revision(), 2);
}
