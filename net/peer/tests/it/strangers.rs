//! Tests that a non-member that knows the cluster ID cannot displace members' connections, occupy threads or deliver
//! messages.

use crate::{
    party::{PATIENCE, Party, STRANGERS_MAX, UNFIT, message},
    raw::{OURS, exchange, get, post},
};
use link::Address;
use peer::{Event, HttpResponse};
use proto::{
    Message as _,
    raftpb::{Message, MessageType, Snapshot, SnapshotMetadata},
};
use std::{
    fs,
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    time::Instant,
};

fn connect(party: &Party, request: &[u8]) -> TcpStream {
    let mut stream = party.connect();
    stream.write_all(request).unwrap();
    stream
}

fn vote(from: u64) -> Vec<u8> {
    post(
        "/raft",
        &OURS.replace("From: 2", &format!("From: {from:x}")),
        &message(MessageType::MsgVote, from, 1).encode_to_vec(),
    )
}

#[test]
fn slow_requests_make_room() {
    let (party, other) = (Party::start(1), Party::start(2));
    let slow: Vec<TcpStream> = (0..2 * STRANGERS_MAX).map(|_| connect(&party, b"GET /members HTT")).collect();
    // Connections that have sent nothing are evicted too.
    let silent: Vec<TcpStream> = (0..2 * STRANGERS_MAX).map(|_| connect(&party, b"")).collect();
    let (status, ..) = exchange(&party, &get("/raft/probing", ""));
    assert_eq!(status, 200);
    party.knows(&other);
    other.knows(&party);
    party.wait_active(2);
    other.wait_active(1);
    drop((slow, silent));
}

/// The URLs that a non-member advertises are ignored. If contacted, it could claim that the local member was removed.
#[test]
fn nobody_unknown_is_heard_or_written_to() {
    let party = Party::start(1);
    let stranger = TcpListener::bind("127.0.0.1:0").unwrap();
    let urls = format!("X-PeerURLs: http://{}\r\n", stranger.local_addr().unwrap());
    let vote = message(MessageType::MsgVote, 2, 1).encode_to_vec();
    let (status, _, body) = exchange(&party, &post("/raft", &format!("{OURS}{urls}"), &vote));
    assert_eq!((status, &body[..]), (404, &b"error sender not found\n"[..]));
    let (status, ..) =
        exchange(&party, &get("/raft/stream/message/2", &format!("{OURS}{urls}X-Raft-To: 1\r\n")));
    assert_eq!(status, 404);
    party.transport.send(vec![message(MessageType::MsgVoteResp, 1, 2)]);
    // Once this request completes, the peer thread has processed the earlier commands.
    exchange(&party, &get("/raft/probing", ""));
    stranger.set_nonblocking(true).unwrap();
    assert!(stranger.accept().is_err(), "it was written to");
    assert!(party.events.try_iter().next().is_none());
}

/// A member whose addition is not applied locally yet is learned from a known member.
#[test]
fn a_member_that_others_know_is_heard() {
    let (party, other) = (Party::start(1), Party::start(2));
    party.transport.add_remote(2, vec![other.url()]);
    introduce(&party, &other);
}

/// Covers a member that was stopped before its log listed any other member.
#[test]
fn introducers_are_asked_while_nobody_is_known() {
    let other = Party::start(2);
    let any = Address::Tcp("127.0.0.1:0".parse().unwrap());
    let party = Party::start_with(1, &any, None, |config| config.introducers = vec![other.url()]);
    introduce(&party, &other);
}

/// Posts as member 3 until a message is accepted, while `other` serves the member list.
fn introduce(party: &Party, other: &Party) {
    assert_eq!(exchange(party, &vote(3)).0, 404);
    let (id, request) = other.wait("a question", |event| match event {
        Event::Http { id, request } => Some((id, request)),
        _ => None,
    });
    assert_eq!((request.method.as_str(), request.path.as_str()), ("GET", "/members"));
    let headers = vec![("X-Etcd-Cluster-ID", "c0ffee".to_owned())];
    let body = "[{\"id\":3,\"peerURLs\":[\"http://127.0.0.1:1\"]},{\"id\":1,\"peerURLs\":null}]\n".into();
    other.transport.respond(id, HttpResponse { status: 200, headers, body });
    let end = Instant::now() + PATIENCE;
    while exchange(party, &vote(3)).0 != 204 {
        assert!(Instant::now() < end, "it is never heard");
    }
    assert_eq!(party.messages(1), [message(MessageType::MsgVote, 3, 1)]);
}

fn threads_that_receive() -> usize {
    let tasks = fs::read_dir("/proc/self/task").unwrap();
    let names = tasks.map(|task| fs::read_to_string(task.unwrap().path().join("comm")).unwrap_or_default());
    names.filter(|name| name.trim_end() == "peer-snap-recv").count()
}

#[test]
fn refused_snapshots_take_no_thread() {
    /// Exceeds the number of snapshot threads that all concurrent tests can have together.
    const THREADS_MAX: usize = 50;
    let party = Party::start(1);
    let members = 2..20;
    for id in members.clone() {
        party.transport.add_remote(id, vec!["http://127.0.0.1:1".into()]);
    }
    let upload = |from: u64| {
        let ours = OURS.replace("From: 2", &format!("From: {from:x}"));
        format!("POST /raft/snapshot HTTP/1.1\r\n{ours}Transfer-Encoding: chunked\r\n\r\n").into_bytes()
    };
    let begun: Vec<TcpStream> = members.map(|id| connect(&party, &upload(id))).collect();
    // Read the rejection now: the first uploads time out after a few seconds, which frees their threads.
    let mut start = [0; 12];
    begun.last().unwrap().read_exact(&mut start).unwrap();
    assert_eq!(start[9..], b"500"[..]);
    let strangers: Vec<TcpStream> = (100..250).map(|id| connect(&party, &upload(id))).collect();
    assert!(threads_that_receive() < THREADS_MAX);
    drop((begun, strangers));
}

#[test]
fn databases_that_do_not_fit_are_refused() {
    let party = Party::start(1);
    party.transport.add_remote(2, vec!["http://127.0.0.1:1".into()]);
    let send = |from: u64| {
        let metadata = SnapshotMetadata { index: Some(5), term: Some(1), ..Default::default() };
        let snapshot = Some(Snapshot { data: None, metadata: Some(metadata) });
        let message = Message { snapshot, ..message(MessageType::MsgSnap, from, 1) }.encode_to_vec();
        let body = [&(message.len() as u64).to_be_bytes()[..], &message, UNFIT].concat();
        let (status, _, body) = exchange(&party, &post("/raft/snapshot", OURS, &body));
        (status, String::from_utf8(body).unwrap())
    };
    assert_eq!(send(2), (500, "failed to save KV snapshot (no database)\n".into()));
    assert_eq!(send(3), (400, "snapshot of another member\n".into()));
    assert_eq!(fs::read_dir(&party.directory).unwrap().count(), 0);
    assert!(party.events.try_iter().next().is_none());
}

/// The peer port keeps serving after messages that are corrupted at each byte position.
#[test]
fn damaged_posts_do_no_harm() {
    let party = Party::start(1);
    party.transport.add_remote(2, vec!["http://127.0.0.1:1".into()]);
    let entry = proto::raftpb::Entry { data: Some("data".into()), index: Some(9), ..Default::default() };
    let whole = Message { entries: vec![entry; 2], ..message(MessageType::MsgApp, 2, 1) }.encode_to_vec();
    for at in 0..whole.len() {
        for byte in [0, 0x7f, 0x80, 0xff] {
            let mut damaged = whole.clone();
            damaged[at] = byte;
            let framed = [&(damaged.len() as u64).to_be_bytes()[..], &damaged].concat();
            assert!(matches!(
                exchange(&party, &post("/raft", OURS, &damaged)).0,
                204 | 400 | 403 | 404 | 500
            ));
            assert!(matches!(exchange(&party, &post("/raft/snapshot", OURS, &framed)).0, 400 | 403));
        }
    }
    assert_eq!(exchange(&party, &get("/raft/probing", "")).0, 200);
}
