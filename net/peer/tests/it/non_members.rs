//! Tests with non-members that know the cluster ID. They must not be able to displace members' connections, occupy
//! threads or deliver messages.

use crate::{
    member::{INVALID_DATABASE, Member, NON_MEMBERS_MAX, TIMEOUT, message},
    raw::{MEMBER_HEADERS, exchange, get, post},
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
use units::MemberId;

fn connect(member: &Member, request: &[u8]) -> TcpStream {
    let mut stream = member.connect();
    stream.write_all(request).unwrap();
    stream
}

fn vote(from: u64) -> Vec<u8> {
    post(
        "/raft",
        &MEMBER_HEADERS.replace("From: 2", &format!("From: {from:x}")),
        &message(MessageType::MsgVote, from, 1).encode_to_vec(),
    )
}

#[test]
fn slow_requests_are_evicted() {
    let member = Member::start(1);
    let other = Member::start(2);
    let slow: Vec<TcpStream> =
        (0..2 * NON_MEMBERS_MAX).map(|_| connect(&member, b"GET /members HTT")).collect();
    // Connections that have sent nothing are evicted too.
    let silent: Vec<TcpStream> = (0..2 * NON_MEMBERS_MAX).map(|_| connect(&member, b"")).collect();
    let (status, ..) = exchange(&member, &get("/raft/probing", ""));
    assert_eq!(status, 200);
    member.add_peer(&other);
    other.add_peer(&member);
    member.wait_active(2);
    other.wait_active(1);
    drop((slow, silent));
}

/// The URLs that a non-member advertises are ignored. If it were contacted, the non-member could claim that the local
/// member was removed.
#[test]
fn a_non_member_is_rejected_and_never_contacted() {
    let member = Member::start(1);
    let non_member = TcpListener::bind("127.0.0.1:0").unwrap();
    let urls = format!("X-PeerURLs: http://{}\r\n", non_member.local_addr().unwrap());
    let vote = message(MessageType::MsgVote, 2, 1).encode_to_vec();
    let (status, _, body) = exchange(&member, &post("/raft", &format!("{MEMBER_HEADERS}{urls}"), &vote));
    assert_eq!((status, &body[..]), (404, &b"error sender not found\n"[..]));
    let (status, ..) =
        exchange(&member, &get("/raft/stream/message/2", &format!("{MEMBER_HEADERS}{urls}X-Raft-To: 1\r\n")));
    assert_eq!(status, 404);
    member.transport.send(vec![message(MessageType::MsgVoteResp, 1, 2)]);
    // Once this request completes, the peer thread has processed the earlier commands.
    exchange(&member, &get("/raft/probing", ""));
    non_member.set_nonblocking(true).unwrap();
    assert!(non_member.accept().is_err(), "it was written to");
    assert!(
        member.events.try_iter().all(|event| matches!(event, Event::UnknownCaller { id: MemberId(2), .. }))
    );
}

/// The local member has not yet applied the addition of member 3. It learns of member 3 from the member list of member
/// 2, which it already knows.
#[test]
fn a_member_that_others_know_is_accepted() {
    let member = Member::start(1);
    let other = Member::start(2);
    member.transport.add_remote(MemberId(2), vec![other.url()]);
    introduce(&member, &other);
}

/// A member knows no peers if it was stopped before its log listed any. It then fetches the member list from
/// `seed_urls`.
#[test]
fn seed_urls_are_used_while_no_member_is_known() {
    let other = Member::start(2);
    let any = Address::Tcp("127.0.0.1:0".parse().unwrap());
    let member = Member::start_with(1, &any, None, |config| config.seed_urls = vec![other.url()]);
    introduce(&member, &other);
}

/// Checks that `member` first rejects the unknown member 3, and accepts it after `other` has served a member list that
/// includes member 3.
fn introduce(member: &Member, other: &Member) {
    assert_eq!(exchange(member, &vote(3)).0, 404);
    let (id, request) = other.wait("a question", |event| match event {
        Event::Http { id, request } => Some((id, request)),
        _ => None,
    });
    assert_eq!((request.method.as_str(), request.path.as_str()), ("GET", "/members"));
    let headers = vec![("X-Etcd-Cluster-ID", "c0ffee".to_owned())];
    let body = "[{\"id\":3,\"peerURLs\":[\"http://127.0.0.1:1\"]},{\"id\":1,\"peerURLs\":null}]\n".into();
    other.transport.respond(id, HttpResponse { status: 200, headers, body });
    let end = Instant::now() + TIMEOUT;
    while exchange(member, &vote(3)).0 != 204 {
        assert!(Instant::now() < end, "it is never heard");
    }
    assert_eq!(member.messages(1), [message(MessageType::MsgVote, 3, 1)]);
}

fn threads_that_receive() -> usize {
    let tasks = fs::read_dir("/proc/self/task").unwrap();
    let names = tasks.map(|task| fs::read_to_string(task.unwrap().path().join("comm")).unwrap_or_default());
    names.filter(|name| name.trim_end() == "peer-snap-recv").count()
}

#[test]
fn refused_snapshots_take_no_thread() {
    /// Threads are counted for the whole process, so this bound leaves room for the snapshot threads of concurrent
    /// tests.
    const THREADS_MAX: usize = 50;
    let member = Member::start(1);
    let members = 2..20;
    for id in members.clone() {
        member.transport.add_remote(MemberId(id), vec!["http://127.0.0.1:1".into()]);
    }
    let upload = |from: u64| {
        let ours = MEMBER_HEADERS.replace("From: 2", &format!("From: {from:x}"));
        format!("POST /raft/snapshot HTTP/1.1\r\n{ours}Transfer-Encoding: chunked\r\n\r\n").into_bytes()
    };
    let begun: Vec<TcpStream> = members.map(|id| connect(&member, &upload(id))).collect();
    // The last upload exceeds the thread limit and is rejected. Read its response now, before the first uploads time
    // out and free their threads.
    let mut start = [0; 12];
    begun.last().unwrap().read_exact(&mut start).unwrap();
    assert_eq!(start[9..], b"500"[..]);
    let non_members: Vec<TcpStream> = (100..250).map(|id| connect(&member, &upload(id))).collect();
    assert!(threads_that_receive() < THREADS_MAX);
    drop((begun, non_members));
}

#[test]
fn invalid_databases_are_rejected() {
    let member = Member::start(1);
    member.transport.add_remote(MemberId(2), vec!["http://127.0.0.1:1".into()]);
    let send = |from: u64| {
        let metadata = SnapshotMetadata { index: Some(5), term: Some(1), ..Default::default() };
        let snapshot = Some(Snapshot { data: None, metadata: Some(metadata) }.into());
        let message = Message { snapshot, ..message(MessageType::MsgSnap, from, 1) }.encode_to_vec();
        let body = [&(message.len() as u64).to_be_bytes()[..], &message, INVALID_DATABASE].concat();
        let mut stream = connect(&member, &post("/raft/snapshot", MEMBER_HEADERS, &body));
        if from == 2 {
            crate::snapshots::admit(&member, 204);
        }
        let response = std::io::read_to_string(&mut stream).unwrap();
        (response[9..12].parse::<u16>().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
    };
    assert_eq!(send(2), (500, "failed to save KV snapshot (no database)\n".into()));
    assert_eq!(send(3), (400, "snapshot of another member\n".into()));
    assert_eq!(fs::read_dir(&member.directory).unwrap().count(), 0);
    assert!(member.events.try_iter().next().is_none());
}

/// The peer port keeps serving after messages that are corrupted at each byte position.
#[test]
fn damaged_posts_do_no_harm() {
    let member = Member::start(1);
    member.transport.add_remote(MemberId(2), vec!["http://127.0.0.1:1".into()]);
    let entry = proto::raftpb::Entry { data: Some("data".into()), index: Some(9), ..Default::default() };
    let whole = Message { entries: vec![entry; 2], ..message(MessageType::MsgApp, 2, 1) }.encode_to_vec();
    for at in 0..whole.len() {
        for byte in [0, 0x7f, 0x80, 0xff] {
            let mut damaged = whole.clone();
            damaged[at] = byte;
            let framed = [&(damaged.len() as u64).to_be_bytes()[..], &damaged].concat();
            assert!(matches!(
                exchange(&member, &post("/raft", MEMBER_HEADERS, &damaged)).0,
                204 | 400 | 403 | 404 | 500
            ));
            assert!(matches!(
                exchange(&member, &post("/raft/snapshot", MEMBER_HEADERS, &framed)).0,
                400 | 403
            ));
        }
    }
    assert_eq!(exchange(&member, &get("/raft/probing", "")).0, 200);
}

#[test]
fn a_web_page_cannot_post_a_message() {
    let member = Member::start(1);
    member.add_peer(&Member::start(2));
    let vote = message(MessageType::MsgVote, 2, 1).encode_to_vec();
    let status = |headers: &str| exchange(&member, &post("/raft", headers, &vote)).0;
    assert_eq!(status(&format!("{MEMBER_HEADERS}Origin: http://page.example:2380\r\n")), 403);
    assert_eq!(status(&format!("{MEMBER_HEADERS}Accept-Language: en\r\n")), 403);
    assert_eq!(status(MEMBER_HEADERS), 204);
}
