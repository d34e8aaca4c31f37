//! Tests a transport against scripted peers: invalid requests, broken streams and stalled readers.

use crate::member::{Member, TIMEOUT, heartbeat, message};
use peer::Event;
use proto::{
    Message as _,
    raftpb::{Message, MessageType},
};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
};
use units::MemberId;

/// Sends one request on a new connection. Returns the status, head and body of the response.
pub fn exchange(member: &Member, request: &[u8]) -> (u16, String, Vec<u8>) {
    let mut stream = member.connect();
    stream.write_all(request).unwrap();
    let mut reader = BufReader::new(stream);
    let head = read_head(&mut reader);
    let length = head
        .lines()
        .find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length: ").map(str::to_owned));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body).unwrap();
    (head[9..12].parse().unwrap(), head, body)
}

pub fn read_head(reader: &mut BufReader<TcpStream>) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(reader.read_line(&mut head).unwrap() > 0, "it ended in its head: {head:?}");
    }
    head
}

/// Headers of member 2 of the cluster.
pub const MEMBER_HEADERS: &str = "X-Server-From: 2\r\nX-Server-Version: 3.7.1\r\nX-Min-Cluster-Version: 3.0.0\r\nX-Etcd-Cluster-ID: c0ffee\r\n";

pub fn post(path: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("POST {path} HTTP/1.1\r\nHost: x\r\n{headers}Content-Length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

pub fn get(path: &str, headers: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nHost: x\r\n{headers}\r\n").into_bytes()
}

#[test]
fn invalid_requests_get_etcds_responses() {
    let member = Member::start(1);
    let other = Member::start(2);
    member.add_peer(&other);
    member.transport.mark_removed(vec![MemberId(7)]);
    let foreign = MEMBER_HEADERS.replace("c0ffee", "bad");
    let old = MEMBER_HEADERS.replace("X-Server-Version: 3.7.1\r\n", "");
    let new = MEMBER_HEADERS.replace("3.0.0", "3.8.0");
    let ours = MEMBER_HEADERS.to_owned();
    let from = |id: &str| MEMBER_HEADERS.replace("X-Server-From: 2", &format!("X-Server-From: {id}"));
    let to = |id: &str| format!("{MEMBER_HEADERS}X-Raft-To: {id}\r\n");
    let vote = |from, to| message(MessageType::MsgVote, from, to).encode_to_vec();
    let mismatch = "{\"message\":\"cannot process message to mismatch member\"}";
    let removed = "{\"message\":\"cannot process message from removed member\"}";
    let script: Vec<(Vec<u8>, u16, &str)> = vec![
        (get("/raft", &ours), 405, "Method Not Allowed\n"),
        (get("/raft/snapshot", &ours), 405, "Method Not Allowed\n"),
        (post("/raft/stream/message/2", &ours, b""), 405, "Method Not Allowed\n"),
        (post("/raft", "", &vote(2, 1)), 412, "incompatible version\n"),
        (post("/raft", &old, &vote(2, 1)), 412, "incompatible version\n"),
        (post("/raft", &new, &vote(2, 1)), 412, "incompatible version\n"),
        (post("/raft", &foreign, &vote(2, 1)), 412, "cluster ID mismatch\n"),
        (post("/raft/snapshot", &foreign, b""), 412, "cluster ID mismatch\n"),
        (get("/raft/stream/message/2", &foreign), 412, "cluster ID mismatch\n"),
        (get("/raft/stream/msgapp/2", &old), 412, "incompatible version\n"),
        (get("/raft/stream/other/2", &ours), 404, "invalid path\n"),
        (get("/raft/stream/message/2/", &ours), 404, "invalid path\n"),
        (get("/raft/stream/message/x", &ours), 404, "invalid from\n"),
        (get("/raft/stream/message/7", &ours), 410, "removed member\n"),
        (get("/raft/stream/message/3", &ours), 404, "error sender not found\n"),
        (get("/raft/stream/message/2", &to("3")), 412, "to field mismatch\n"),
        (post("/raft", &ours, b"\xff"), 400, "error unmarshalling raft message\n"),
        (post("/raft", &ours, &vote(2, 3)), 403, mismatch),
        (post("/raft", &ours, &vote(7, 1)), 403, removed),
        (post("/raft", &from("7"), &vote(2, 1)), 403, removed),
        (post("/raft/snapshot", &from("7"), b""), 403, removed),
        (post("/raft", &from("9"), &vote(2, 1)), 404, "error sender not found\n"),
        (post("/raft", &from("x"), &vote(2, 1)), 404, "error sender not found\n"),
        (post("/raft/snapshot", &from("9"), b""), 404, "error sender not found\n"),
        (post("/raft", &ours, &vote(9, 1)), 404, "error sender not found\n"),
        (post("/raft", &ours, &vote(1, 1)), 404, "error sender not found\n"),
        (post("/raft", &ours, &message(MessageType::MsgHup, 2, 1).encode_to_vec()), 204, ""),
        (post("/raft", &ours, &vote(2, 1)), 204, ""),
        (b"NONSENSE\r\n\r\n".to_vec(), 400, "400 Bad Request\n"),
        (post("/members", "", &vec![0; peer::BODY_BYTES_MAX + 1]), 413, "request body too large\n"),
    ];
    for (request, status, body) in script {
        let text = String::from_utf8_lossy(&request[..request.len().min(200)]).into_owned();
        let (got, head, got_body) = exchange(&member, &request);
        assert_eq!((got, String::from_utf8_lossy(&got_body).as_ref()), (status, body), "{text}");
        if text.contains("/raft") && ![400, 405].contains(&status) {
            assert!(head.contains("X-Etcd-Cluster-ID: c0ffee\r\n"), "{text} {head}");
        }
        if text.contains("/raft/stream") && status != 405 {
            assert!(head.contains("X-Server-Version: 3.7.1\r\n"), "{text} {head}");
        }
    }
    assert_eq!(member.messages(1), [message(MessageType::MsgVote, 2, 1)]);
    let (status, head, body) = exchange(&member, &get("/raft/probing", ""));
    assert_eq!(status, 200, "{head}");
    assert!(body.starts_with(b"{\"OK\":true,\"Now\":\""), "{head}");
    assert!(body.ends_with(b"\"}\n"), "{head}");
    assert_eq!(member.transport.totals().malformed_requests.len(), 1);
}

/// Pipelined requests on one connection are served in order.
#[test]
fn requests_on_one_connection() {
    let member = Member::start(1);
    for id in [2, 3, 4] {
        member.transport.add_remote(MemberId(id), vec!["http://127.0.0.1:1".into()]);
    }
    let votes: Vec<Message> =
        [2, 3, 4].map(|from| message(MessageType::MsgVote, from, 1)).into_iter().collect();
    let request = votes
        .iter()
        .flat_map(|vote| post("/raft", MEMBER_HEADERS, &vote.encode_to_vec()))
        .collect::<Vec<u8>>();
    let mut stream = member.connect();
    for chunk in request.chunks(7) {
        stream.write_all(chunk).unwrap();
    }
    let mut reader = BufReader::new(stream);
    for _ in &votes {
        assert!(read_head(&mut reader).starts_with("HTTP/1.1 204 No Content\r\n"));
    }
    assert_eq!(member.messages(3), votes);
}

/// Accepts connections until one requests `path`, and sends the given response on it.
fn serve_next(listener: &TcpListener, path: &str, response: &[u8]) -> TcpStream {
    serve_request(listener, &format!("GET {path} "), response)
}

/// Like [`serve_next`], for a request whose head begins with `start`.
fn serve_request(listener: &TcpListener, start: &str, response: &[u8]) -> TcpStream {
    loop {
        let (stream, _) = listener.accept().unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut reader = BufReader::new(stream);
        if read_head(&mut reader).starts_with(start) {
            let mut stream = reader.into_inner();
            stream.write_all(response).unwrap();
            return stream;
        }
    }
}

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.1\r\nTransfer-Encoding: chunked\r\n\r\n";

#[test]
fn a_peer_is_active_again_while_its_stream_lives() {
    let member = Member::start(1);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    member.transport.add_peer(MemberId(2), vec![format!("http://{}", listener.local_addr().unwrap())]);
    let mut stream = serve_next(&listener, "/raft/stream/msgapp/1", OK);
    drop(listener);
    member.wait("an inactive peer", |event| {
        matches!(event, Event::Inactive { id: MemberId(2), .. }).then_some(())
    });
    assert!(member.transport.totals().dial_faults.contains_key(&MemberId(2)));
    stream.write_all(b"1\r\n\0\r\n").unwrap();
    member.wait("an active peer", |event| matches!(event, Event::Active(MemberId(2))).then_some(()));
}

#[test]
fn streams_that_break_are_dialled_again() {
    let member = Member::start(1);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    member.transport.add_peer(MemberId(2), vec![format!("http://{}", listener.local_addr().unwrap())]);
    let path = "/raft/stream/msgapp/1";
    // Break the stream in four ways: an unknown frame type, an oversized frame, the end of the response, and a dropped
    // connection.
    for broken in [&b"1\r\n\x09\r\n"[..], b"9\r\n\x02\xff\xff\xff\xff\xff\xff\xff\xff\r\n", b"0\r\n\r\n", b""]
    {
        let mut stream = serve_next(&listener, path, OK);
        stream.write_all(broken).unwrap();
        if !broken.is_empty() {
            let mut rest = Vec::new();
            assert_eq!(stream.read_to_end(&mut rest).unwrap_or(0), 0, "it is closed from the other side");
        }
    }
    // The member must also dial again after each of these responses: one from a release too old for this stream type,
    // then three rejections.
    for refusal in [
        "HTTP/1.1 200 OK\r\nX-Server-Version: 2.0.0\r\nTransfer-Encoding: chunked\r\n\r\n",
        "HTTP/1.1 404 Not Found\r\nX-Server-Version: 3.4.23\r\nContent-Length: 0\r\n\r\n",
        "HTTP/1.1 412 P\r\nX-Server-Version: 3.4.23\r\nContent-Length: 20\r\n\r\ncluster ID mismatch\n",
        "HTTP/1.1 302 Found\r\nX-Server-Version: 3.4.23\r\nLocation: /\r\nContent-Length: 0\r\n\r\n",
    ] {
        serve_next(&listener, path, refusal.as_bytes());
    }
    // A link heartbeat and an append, split across two chunks, are decoded.
    let mut stream = serve_next(&listener, path, OK);
    let append = message(MessageType::MsgApp, 2, 1).encode_to_vec();
    let mut frame = vec![0, 2];
    frame.extend_from_slice(&(append.len() as u64).to_be_bytes());
    frame.extend_from_slice(&append);
    for half in frame.chunks(frame.len() / 2 + 1) {
        stream.write_all(format!("{:x}\r\n", half.len()).as_bytes()).unwrap();
        stream.write_all(half).unwrap();
        stream.write_all(b"\r\n").unwrap();
    }
    assert_eq!(member.messages(1), [message(MessageType::MsgApp, 2, 1)]);
    assert_eq!(member.transport.totals().peers[&MemberId::NONE].received_bytes, 2, "one heartbeat");
    serve_next(
        &listener,
        "/raft/stream/message/1",
        b"HTTP/1.1 410 Gone\r\nX-Server-Version: 3.7.1\r\nContent-Length: 0\r\n\r\n",
    );
    member.wait("the removal event", |event| matches!(event, Event::Removed).then_some(()));
}

/// Requests a stream and returns its connection, positioned after the response head.
pub fn open_stream(member: &Member, path: &str) -> BufReader<TcpStream> {
    let mut stream = member.connect();
    stream.write_all(&get(path, &format!("{MEMBER_HEADERS}X-Raft-To: {:x}\r\n", member.id))).unwrap();
    let mut reader = BufReader::new(stream);
    let head = read_head(&mut reader);
    assert!(
        head.starts_with("HTTP/1.1 200 OK\r\n") && head.contains("Transfer-Encoding: chunked\r\n"),
        "{head}"
    );
    reader
}

/// Reads messages from a `message` stream, skipping link heartbeats.
pub fn read_messages(reader: &mut BufReader<TcpStream>, count: usize) -> Vec<Message> {
    let mut bytes = Vec::new();
    let mut messages = Vec::new();
    while messages.len() < count {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        let size = usize::from_str_radix(line.trim_end(), 16).unwrap();
        let start = bytes.len();
        bytes.resize(start + size, 0);
        reader.read_exact(&mut bytes[start..]).unwrap();
        reader.read_exact(&mut [0; 2]).unwrap();
        while let Some(length) = bytes.first_chunk::<8>().map(|length| u64::from_be_bytes(*length) as usize)
            && bytes.len() >= 8 + length
        {
            let message = Message::decode(&bytes[8..8 + length]).unwrap();
            bytes.drain(..8 + length);
            messages.extend((message.from() != 0).then_some(message));
        }
    }
    messages
}

/// A stalled reader fills the bounded send queue. The queued messages arrive in order once it resumes.
#[test]
fn a_slow_reader_is_unreachable_and_loses_the_rest() {
    let member = Member::start(1);
    let unused = TcpListener::bind("127.0.0.1:0").unwrap();
    member.transport.add_peer(MemberId(2), vec![format!("http://{}", unused.local_addr().unwrap())]);
    let mut reader = open_stream(&member, "/raft/stream/message/2");
    member.wait_active(2);
    let numbered =
        |index: u64| Message { index: Some(index), context: Some(vec![7; 4096].into()), ..heartbeat(1, 2) };
    let mut sent = 0;
    while member.transport.totals().peers.get(&MemberId(2)).is_none_or(|totals| totals.sent_failures == 0) {
        assert!(sent < 100_000, "nothing is ever dropped");
        member.transport.send((sent..sent + 64).map(numbered).collect());
        sent += 64;
        std::thread::yield_now();
    }
    member
        .wait("an unreachable peer", |event| matches!(event, Event::Unreachable(MemberId(2))).then_some(()));
    // At least one full queue of messages arrives without a gap.
    let messages = read_messages(&mut reader, 4096);
    for (index, message) in messages.iter().enumerate() {
        assert_eq!(message.index(), index as u64);
    }
}

/// A new stream replaces the existing one.
#[test]
fn streams_are_replaced() {
    let member = Member::start(1);
    let unused = TcpListener::bind("127.0.0.1:0").unwrap();
    member.transport.add_peer(MemberId(2), vec![format!("http://{}", unused.local_addr().unwrap())]);
    let mut older = open_stream(&member, "/raft/stream/message/2");
    let mut newer = open_stream(&member, "/raft/stream/message/2");
    member.transport.send(vec![heartbeat(1, 2)]);
    assert_eq!(read_messages(&mut newer, 1), [heartbeat(1, 2)]);
    let mut rest = String::new();
    older.read_to_string(&mut rest).unwrap();
    assert_eq!(rest, "0\r\n\r\n", "it ends well");
    drop(newer);
    member.wait("an inactive peer", |event| {
        matches!(event, Event::Inactive { id: MemberId(2), .. }).then_some(())
    });
}

#[test]
fn a_client_that_reads_no_responses_is_disconnected() {
    let member = Member::start(1);
    let mut stream = member.connect();
    let requests = get("/raft/probing", "").repeat(1000);
    assert!((0..2000).any(|_| stream.write_all(&requests).is_err()));
}

#[test]
fn a_posted_proposal_is_not_sent_again_when_its_connection_breaks() {
    let member = Member::start(1);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    member.transport.add_remote(MemberId(2), vec![format!("http://{}", listener.local_addr().unwrap())]);
    let accept = || BufReader::new(listener.accept().unwrap().0);
    let send = |kind| {
        member.transport.send(vec![message(kind, 1, 2)]);
        message(kind, 1, 2).encode_to_vec()
    };
    let expect = |sent: Vec<u8>, connection: &mut BufReader<TcpStream>| {
        read_head(connection);
        let mut body = vec![0; sent.len()];
        connection.read_exact(&mut body).unwrap();
        assert_eq!(body, sent);
    };
    let vote = send(MessageType::MsgVote);
    let mut first = accept();
    expect(vote, &mut first);
    first.get_mut().write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
    member.wait_active(2);
    expect(send(MessageType::MsgProp), &mut first);
    drop(first);
    member.wait("the failure", |event| matches!(event, Event::Unreachable(MemberId(2))).then_some(()));
    expect(send(MessageType::MsgVote), &mut accept());
}

const FORWARDED: [MessageType; 3] =
    [MessageType::MsgProp, MessageType::MsgReadIndex, MessageType::MsgTransferLeader];

#[test]
fn a_peer_that_forwards_for_a_removed_member_is_not_refused() {
    let member = Member::start(1);
    member.transport.mark_removed(vec![MemberId(7)]);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    member.transport.add_peer(MemberId(2), vec![format!("http://{}", silent.local_addr().unwrap())]);
    // The transport has learned of both members once it dials.
    silent.accept().unwrap();
    for message in FORWARDED.map(|kind| message(kind, 7, 1)).into_iter().chain([heartbeat(2, 1)]) {
        assert_eq!(exchange(&member, &post("/raft", MEMBER_HEADERS, &message.encode_to_vec())).0, 204);
    }
    assert_eq!(member.messages(1), [heartbeat(2, 1)]);
}

#[test]
fn only_the_refusal_of_an_own_message_means_removal() {
    let member = Member::start(1);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    member.transport.add_peer(MemberId(2), vec![format!("http://{}", listener.local_addr().unwrap())]);
    // Sends a message, responds as a Go member does, and waits until the member has read the response.
    let answer = |message: Message, status: &str, body: &str| {
        member.transport.send(vec![message]);
        let length = body.len();
        let response =
            format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}");
        let mut stream = serve_request(&listener, "POST /raft ", response.as_bytes());
        stream.read_to_end(&mut Vec::new()).unwrap();
    };
    let removed = "{\"message\":\"cannot process message from removed member\"}";
    FORWARDED.into_iter().for_each(|kind| answer(message(kind, 7, 2), "403 Forbidden", removed));
    answer(heartbeat(1, 2), "204 No Content", "");
    member.wait("the delivery", |event| {
        assert!(!matches!(event, Event::Removed));
        matches!(event, Event::Active(MemberId(2))).then_some(())
    });
    answer(message(MessageType::MsgProp, 1, 2), "403 Forbidden", removed);
    member.wait("the removal event", |event| matches!(event, Event::Removed).then_some(()));
}
