//! Tests snapshot transfers: large, duplicate, rejected and truncated ones.

use crate::{
    member::{Member, TIMEOUT, heartbeat, message},
    raw::{MEMBER_HEADERS, exchange},
};
use peer::{Event, HttpResponse, Image};
use proto::{
    Message as _,
    raftpb::{Message, MessageType, Snapshot, SnapshotMetadata},
};
use std::{
    fs,
    io::{self, Read},
    sync::mpsc::{Receiver, Sender, channel},
    time::Instant,
};
use units::MemberId;

const INDEX: u64 = 0x1234;
const NAME: &str = "0000000000001234.snap.db";

pub fn snapshot(from: u64, to: u64) -> Message {
    let metadata = SnapshotMetadata { index: Some(INDEX), term: Some(3), ..SnapshotMetadata::default() };
    let snapshot = Snapshot { data: Some("{}".into()), metadata: Some(metadata) };
    Message { snapshot: Some(snapshot.into()), ..message(MessageType::MsgSnap, from, to) }
}

/// The byte at an offset of the image.
fn byte(offset: u64) -> u8 {
    (offset ^ (offset >> 8) ^ (offset >> 16)) as u8
}

/// An image reader that can pause halfway until the test resumes it.
struct PausingReader {
    at: u64,
    length: u64,
    half_way: Option<(Sender<()>, Receiver<()>)>,
}

impl Read for PausingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.at * 2 >= self.length
            && let Some((arrived, resume)) = self.half_way.take()
        {
            arrived.send(()).unwrap();
            resume.recv_timeout(TIMEOUT).unwrap();
        }
        let taken = buffer.len().min((self.length - self.at) as usize);
        for place in &mut buffer[..taken] {
            *place = byte(self.at);
            self.at += 1;
        }
        Ok(taken)
    }
}

pub fn image(bytes: u64) -> Image {
    Image { bytes, reader: Box::new(PausingReader { at: 0, length: bytes, half_way: None }) }
}

/// An endless image that takes no CPU time to speak of.
struct Trickle;

impl Read for Trickle {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        std::thread::sleep(std::time::Duration::from_millis(10));
        Ok(buffer.len().min(4096))
    }
}

#[test]
fn a_transfer_ends_when_the_receivers_ca_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    let [own, other] = ["own", "other"]
        .map(|name| tls::self_signed(&directory.path().join(name), &["127.0.0.1".into()], 1).unwrap());
    let ca_file = directory.path().join("trusted");
    let trust = |settings: &tls::Settings| {
        fs::copy(&settings.certificate.as_ref().unwrap().certificate, &ca_file).unwrap()
    };
    trust(&own);

    let verifying = tls::Settings { ca_file: Some(ca_file.clone()), ..tls::Settings::default() };
    let connector = std::sync::Arc::new(tls::Connector::new(verifying, &[]).unwrap());
    let address = link::Address::Tcp("127.0.0.1:0".parse().unwrap());
    let leader = Member::start_with(1, &address, Some(own.clone()), |config| {
        config.dialer.connector = connector.clone()
    });
    let follower = Member::start_with(2, &address, Some(own), |_| ());
    leader.add_peer(&follower);
    follower.add_peer(&leader);
    leader.wait_active(2);

    leader.transport.send_snapshot(snapshot(1, 2), Image { bytes: 1 << 30, reader: Box::new(Trickle) });
    admit(&follower, 204);
    trust(&other);
    for seconds in 0..2 {
        connector.refresh(Instant::now() + std::time::Duration::from_secs(seconds));
    }
    assert!(!sent(&leader));
}

fn pair() -> (Member, Member) {
    let leader = Member::start(1);
    let follower = Member::start(2);
    leader.add_peer(&follower);
    follower.add_peer(&leader);
    leader.wait_active(2);
    (leader, follower)
}

pub fn sent(member: &Member) -> bool {
    member.wait("the snapshot's end", |event| match event {
        Event::SnapshotSent { to: MemberId(2), delivered, .. } => Some(delivered),
        _ => None,
    })
}

/// Waits for the next snapshot's message, and responds with `status` before its database is read.
pub fn admit(member: &Member, status: u16) {
    let id = member.wait("an announcement", |event| match event {
        Event::SnapshotAnnounced { request_id, .. } => Some(request_id),
        _ => None,
    });
    member.transport.respond(id, HttpResponse { status, headers: Vec::new(), body: "no\n".into() });
}

/// Waits for the whole next snapshot and responds with `status`.
pub fn receive(member: &Member, status: u16) -> Message {
    admit(member, 204);
    receive_admitted(member, status)
}

fn receive_admitted(member: &Member, status: u16) -> Message {
    let (message, id) = member.wait("a snapshot", |event| match event {
        Event::SnapshotReceived { message, request_id: id, .. } => Some((message, id)),
        _ => None,
    });
    member.transport.respond(id, HttpResponse { status, headers: Vec::new(), body: "no\n".into() });
    *message
}

#[test]
fn heartbeats_flow_during_a_large_transfer() {
    const BYTES: u64 = 100 << 20;
    let (leader, follower) = pair();
    let (arrived, half_way) = channel();
    let (resume, resumed) = channel();
    let reader = PausingReader { at: 0, length: BYTES, half_way: Some((arrived, resumed)) };
    leader.transport.send_snapshot(snapshot(1, 2), Image { bytes: BYTES, reader: Box::new(reader) });
    admit(&follower, 204);
    half_way.recv_timeout(TIMEOUT).unwrap();
    for _ in 0..20 {
        leader.transport.send(vec![heartbeat(1, 2)]);
        assert_eq!(follower.messages(1), [heartbeat(1, 2)]);
        follower.transport.send(vec![message(MessageType::MsgHeartbeatResp, 2, 1)]);
        assert_eq!(leader.messages(1).len(), 1);
    }
    assert!(!follower.directory.path().join(NAME).exists(), "it appears whole or not at all");
    assert_eq!(leader.transport.totals().peers[&MemberId(2)].snapshots_sending, Some(1));
    assert_eq!(follower.transport.totals().peers[&MemberId(1)].snapshots_receiving, Some(1));
    resume.send(()).unwrap();
    assert_eq!(receive_admitted(&follower, 204), snapshot(1, 2));
    assert!(sent(&leader));
    let file = fs::read(follower.directory.path().join(NAME)).unwrap();
    assert_eq!(file.len() as u64, BYTES);
    assert!(file.iter().enumerate().all(|(offset, got)| *got == byte(offset as u64)));
    assert_eq!(fs::read_dir(&follower.directory).unwrap().count(), 1, "nothing else is left");
    follower.wait("its own end", |event| {
        matches!(event, Event::SnapshotAccepted { from: MemberId(1), .. }).then_some(())
    });
    let ours = &leader.transport.totals().peers[&MemberId(2)];
    let theirs = &follower.transport.totals().peers[&MemberId(1)];
    assert_eq!((ours.snapshots_sent, ours.snapshots_sending, ours.snapshot_send_failures), (1, Some(0), 0));
    assert_eq!((theirs.snapshots_received, theirs.snapshots_receiving), (1, Some(0)));
    assert!(ours.sent_bytes > BYTES && theirs.received_bytes > BYTES);
}

#[test]
fn an_existing_database_is_kept() {
    let (leader, follower) = pair();
    fs::write(follower.directory.path().join(NAME), "kept").unwrap();
    fs::write(follower.directory.path().join("tmp0000000000"), "of a crash").unwrap();
    leader.transport.send_snapshot(snapshot(1, 2), image(1000));
    receive(&follower, 204);
    assert!(sent(&leader));
    assert_eq!(fs::read(follower.directory.path().join(NAME)).unwrap(), b"kept");
    assert_eq!(fs::read_dir(&follower.directory).unwrap().count(), 2);
}

#[test]
fn failed_transfers_are_reported() {
    let (leader, follower) = pair();
    // The receiver's main loop rejects the snapshot.
    leader.transport.send_snapshot(snapshot(1, 2), image(0));
    receive(&follower, 500);
    assert!(!sent(&leader));
    // The image is shorter than announced.
    leader.transport.send_snapshot(snapshot(1, 2), Image { bytes: 10, reader: Box::new(&b"short"[..]) });
    admit(&follower, 204);
    assert!(!sent(&leader));
    // The recipient is unknown.
    leader.transport.send_snapshot(snapshot(1, 9), image(1));
    leader.wait("the end", |event| {
        matches!(event, Event::SnapshotSent { to: MemberId(9), delivered: false, .. }).then_some(())
    });
    // The snapshot directory is missing. Removal is retried, because the truncated transfer above may still create a
    // file in it.
    let end = Instant::now() + TIMEOUT;
    while let Err(error) = fs::remove_dir_all(&follower.directory) {
        assert!(Instant::now() < end, "{error}");
    }
    leader.transport.send_snapshot(snapshot(1, 2), image(10 << 20));
    admit(&follower, 204);
    assert!(!sent(&leader));
    assert_eq!(leader.transport.totals().peers[&MemberId(2)].snapshot_send_failures, 3);
}

#[test]
fn a_removed_sender_learns_of_it() {
    let (leader, follower) = pair();
    follower.transport.remove_peer(MemberId(1));
    leader.transport.send_snapshot(snapshot(1, 2), image(10));
    leader.wait("the removal event", |event| matches!(event, Event::Removed).then_some(()));
}

#[test]
fn malformed_requests_leave_no_files() {
    let member = Member::start(1);
    member.transport.add_remote(MemberId(2), vec!["http://127.0.0.1:1".into()]);
    let post = |message: &[u8], announced: usize| {
        let head =
            format!("POST /raft/snapshot HTTP/1.1\r\n{MEMBER_HEADERS}Content-Length: {announced}\r\n\r\n");
        [head.as_bytes(), message].concat()
    };
    let framed = |message: &Message| {
        let message = message.encode_to_vec();
        [&(message.len() as u64).to_be_bytes()[..], &message].concat()
    };
    let long = ((64u64 << 20) + 1).to_be_bytes();
    let (status, _, body) = exchange(&member, &post(&long, 8));
    assert_eq!(
        (status, &body[..]),
        (400, &b"failed to decode raft message (rafthttp: error limit exceeded)\n"[..])
    );
    let (status, _, body) = exchange(&member, &post(&[0, 0, 0, 0], 4));
    assert_eq!((status, &body[..]), (400, &b"failed to decode raft message (unexpected EOF)\n"[..]));
    let vote = framed(&message(MessageType::MsgVote, 2, 1));
    let (status, _, body) = exchange(&member, &post(&vote, vote.len()));
    assert_eq!((status, &body[..]), (400, &b"wrong raft message type\n"[..]));
    // The sender disconnects halfway.
    let whole = framed(&snapshot(2, 1));
    let mut stream = member.connect();
    io::Write::write_all(&mut stream, &post(&whole, whole.len() + 1000)).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    admit(&member, 204);
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.ends_with("failed to save KV snapshot (unexpected EOF)\n"), "{response}");
    assert_eq!(fs::read_dir(&member.directory).unwrap().count(), 0);
    assert_eq!(member.transport.totals().peers[&MemberId(2)].snapshot_receive_failures, 2);
}

#[test]
fn a_snapshot_is_refused_until_its_directory_is_synced() {
    let leader = Member::start(1);
    let address = link::Address::Tcp("127.0.0.1:0".parse().unwrap());
    let follower = Member::start_with(2, &address, None, |config| {
        config.sync_snap_dir = |_| Err(io::Error::other("no sync"));
    });
    leader.add_peer(&follower);
    follower.add_peer(&leader);
    leader.wait_active(2);
    // The second attempt finds the file that the first attempt left. It must fail too, because the directory is still
    // not synced.
    for _attempt in 0..2 {
        leader.transport.send_snapshot(snapshot(1, 2), image(1000));
        admit(&follower, 204);
        assert!(!sent(&leader));
        assert!(follower.directory.path().join(NAME).exists());
        assert!(!follower.events.try_iter().any(|event| matches!(event, Event::SnapshotReceived { .. })));
    }
}

#[test]
fn only_an_unwanted_database_is_deleted() {
    for (status, stays) in [(503, true), (call::peer::SNAPSHOT_UNWANTED, false)] {
        let (leader, follower) = pair();
        leader.transport.send_snapshot(snapshot(1, 2), image(100));
        receive(&follower, status);
        assert!(!sent(&leader));
        assert_eq!(follower.directory.path().join(NAME).exists(), stays);
    }
}

#[test]
fn a_refusal_of_the_message_stops_the_database_and_leaves_the_peer_active() {
    const BYTES: u64 = 100 << 20;
    let (leader, follower) = pair();
    let (arrived, half_way) = channel();
    let (_resume, resumed) = channel();
    let reader = PausingReader { at: 0, length: BYTES, half_way: Some((arrived, resumed)) };
    leader.transport.send_snapshot(snapshot(1, 2), Image { bytes: BYTES, reader: Box::new(reader) });
    admit(&follower, call::peer::SNAPSHOT_UNWANTED);

    leader.wait("the refusal", |event| {
        assert!(!matches!(event, Event::Inactive { .. }), "{event:?}");
        matches!(event, Event::SnapshotSent { delivered: false, .. }).then_some(())
    });
    assert!(half_way.try_recv().is_err());
    assert_eq!(fs::read_dir(&follower.directory).unwrap().count(), 0);
}
