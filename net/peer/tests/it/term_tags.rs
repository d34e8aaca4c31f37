//! Tests that a proposal with a term tag reaches only a process that honors the tag.

use crate::{
    member::{Member, TIMEOUT, heartbeat, message},
    raw::{open_stream, read_head, read_messages},
};
use peer::Event;
use proto::raftpb::{Entry, Message, MessageType};
use std::{
    io::{BufReader, Write},
    net::TcpListener,
};
use units::MemberId;

fn proposal(term_tag: u64, bytes: usize) -> Message {
    let entries = vec![Entry { data: Some(vec![7; bytes].into()), ..Entry::default() }];
    Message { term: Some(0), log_term: Some(term_tag), entries, ..message(MessageType::MsgProp, 1, 2) }
}

fn next_report(member: &Member) -> bool {
    member.wait("a report on term tags", |event| match event {
        Event::TermTags { id: MemberId(2), honored } => Some(honored),
        _ => None,
    })
}

#[test]
fn members_announce_that_they_honor_tags() {
    let sender = Member::start(1);
    let receiver = Member::start(2);
    sender.add_peer(&receiver);
    receiver.add_peer(&sender);
    assert_eq!([next_report(&sender), next_report(&sender)], [true; 2], "one report for each stream");
    sender.transport.send(vec![proposal(5, 1)]);
    assert_eq!(receiver.messages(1), [proposal(5, 1)]);
}

#[test]
fn a_tagged_proposal_of_any_size_is_posted_without_a_stream() {
    let sender = Member::start(1);
    let receiver = Member::start(2);
    sender.transport.add_remote(MemberId(2), vec![receiver.url()]);
    receiver.transport.add_remote(MemberId(1), vec![sender.url()]);
    // The receiver knows the sender once it has posted to it.
    receiver.transport.send(vec![heartbeat(2, 1)]);
    sender.messages(1);
    let large = proposal(5, 2 * peer::BODY_BYTES_MAX);
    sender.transport.send(vec![large.clone()]);
    assert_eq!(receiver.messages(1), [large]);
}

/// The scripted peer behaves like Go etcd: it requests a stream without the header, and does not serve the path.
#[test]
fn a_tagged_proposal_takes_no_route_of_a_process_that_ignores_tags() {
    let member = Member::start(1);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    member.transport.add_peer(MemberId(2), vec![format!("http://{}", listener.local_addr().unwrap())]);
    // The transport has learned of the peer once it dials.
    listener.accept().unwrap();
    let mut stream = open_stream(&member, "/raft/stream/message/2");
    assert!(!next_report(&member));
    member.transport.send(vec![proposal(5, 1), proposal(0, 2)]);
    assert_eq!(read_messages(&mut stream, 1), [proposal(0, 2)]);
    let (head, mut post) = loop {
        let (connection, _) = listener.accept().unwrap();
        connection.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut connection = BufReader::new(connection);
        let head = read_head(&mut connection);
        if head.starts_with("POST") {
            break (head, connection);
        }
    };
    assert!(head.starts_with("POST /raft/tagged "), "{head}");
    post.get_mut().write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n").unwrap();
    assert!(!next_report(&member));
}
