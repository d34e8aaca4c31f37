//! Tests messages between transports: all types, in bulk, across restarts, and after a removal.

use crate::member::{Member, TIMEOUT, heartbeat, message};
use bytes::Bytes;
use peer::Event;
use proto::raftpb::{Entry, EntryType, Message, MessageType};
use std::{
    collections::BTreeMap,
    net::TcpListener,
    time::{Duration, Instant},
};
use units::{Index, MemberId, Term};

const SENT: [MessageType; 14] = [
    MessageType::MsgProp,
    MessageType::MsgApp,
    MessageType::MsgAppResp,
    MessageType::MsgVote,
    MessageType::MsgVoteResp,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResp,
    MessageType::MsgTransferLeader,
    MessageType::MsgTimeoutNow,
    MessageType::MsgReadIndex,
    MessageType::MsgReadIndexResp,
    MessageType::MsgPreVote,
    MessageType::MsgPreVoteResp,
    MessageType::MsgForgetLeader,
];

const LOCAL: [MessageType; 9] = [
    MessageType::MsgHup,
    MessageType::MsgBeat,
    MessageType::MsgUnreachable,
    MessageType::MsgSnapStatus,
    MessageType::MsgCheckQuorum,
    MessageType::MsgStorageAppend,
    MessageType::MsgStorageAppendResp,
    MessageType::MsgStorageApply,
    MessageType::MsgStorageApplyResp,
];

fn full(kind: MessageType, from: u64, to: u64) -> Message {
    Message {
        log_term: Some(7),
        index: Some(8),
        commit: Some(6),
        reject: Some(true),
        reject_hint: Some(5),
        context: Some(Bytes::from_static(b"\x01\0\0\0\0\0\0\0")),
        entries: vec![Entry::new(EntryType::EntryNormal, Term(9), Index(9), Bytes::from_static(b"data"))],
        ..message(kind, from, to)
    }
}

#[test]
fn three_members_exchange_every_message_type() {
    let members = [Member::start(1), Member::start(2), Member::start(3)];
    for member in &members {
        members.iter().filter(|other| other.id != member.id).for_each(|other| member.add_peer(other));
    }
    for member in &members {
        for other in members.iter().filter(|other| other.id != member.id) {
            let local = LOCAL.map(|kind| full(kind, member.id, other.id));
            let sent = SENT.map(|kind| full(kind, member.id, other.id));
            let unused = message(MessageType::MsgApp, member.id, 0);
            member.transport.send([local.as_slice(), &[unused], &sent].concat());
        }
    }
    for member in &members {
        let mut got: BTreeMap<(u64, i32), Message> = BTreeMap::new();
        for message in member.messages(2 * SENT.len()) {
            assert!(got.insert((message.from(), message.r#type() as i32), message).is_none());
        }
        for other in members.iter().filter(|other| other.id != member.id) {
            for kind in SENT {
                assert_eq!(got.remove(&(other.id, kind as i32)), Some(full(kind, other.id, member.id)));
            }
        }
        assert!(got.is_empty(), "kinds that raft keeps to itself: {got:?}");
    }
}

/// All appends arrive intact when they are sent with a bounded window, as raft sends them.
#[test]
fn appends_in_bulk() {
    const APPENDS: u64 = 2000;
    const ENTRIES: u64 = 50;
    const WINDOW: u64 = 32;
    let leader = Member::start(1);
    let follower = Member::start(2);
    leader.add_peer(&follower);
    follower.add_peer(&leader);
    let data = |index: u64| Bytes::from(index.to_string().repeat(20));
    let append = |number: u64| {
        let first = number * ENTRIES;
        let entries = (1..=ENTRIES).map(|offset| {
            let index = first + offset;
            Entry::new(EntryType::EntryNormal, Term(1), Index(index), data(index))
        });
        Message {
            log_term: Some(1),
            index: Some(first),
            commit: Some(first),
            entries: entries.collect(),
            ..message(MessageType::MsgApp, 1, 2)
        }
    };
    let mut sent = 0;
    let mut got = vec![false; APPENDS as usize];
    let mut arrived = 0;
    while arrived < APPENDS {
        while sent < APPENDS && sent < arrived + WINDOW {
            leader.transport.send(vec![append(sent)]);
            sent += 1;
        }
        for message in follower.messages(1) {
            let number = message.index() / ENTRIES;
            assert_eq!(message, append(number));
            assert!(!std::mem::replace(&mut got[number as usize], true), "append {number} came twice");
            arrived += 1;
        }
    }
    let totals = leader.transport.totals();
    assert!(totals.peers[&MemberId(2)].sent_bytes > APPENDS * ENTRIES * 20);
    assert_eq!(
        (totals.peers[&MemberId(2)].sent_failures, totals.peers[&MemberId(2)].active),
        (0, Some(true))
    );
}

#[test]
fn a_restarted_member_is_found_again() {
    let first = Member::start(1);
    let second = Member::start(2);
    first.add_peer(&second);
    second.add_peer(&first);
    first.wait_active(2);
    let address = second.address.clone();
    drop(second);
    first.wait("an inactive peer", |event| {
        matches!(event, Event::Inactive { id: MemberId(2), .. }).then_some(())
    });
    let second = Member::start_at(2, &address);
    second.add_peer(&first);
    first.wait_active(2);
    first.transport.send(vec![heartbeat(1, 2)]);
    assert_eq!(second.messages(1), [heartbeat(1, 2)]);
    second.transport.send(vec![heartbeat(2, 1)]);
    assert_eq!(first.messages(1), [heartbeat(2, 1)]);
}

#[test]
fn a_stopped_member_is_reported_unreachable() {
    let member = Member::start(1);
    let gone = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    member.transport.add_peer(MemberId(2), vec![format!("http://{gone}")]);
    member.transport.send(vec![heartbeat(1, 2)]);
    member
        .wait("an unreachable peer", |event| matches!(event, Event::Unreachable(MemberId(2))).then_some(()));
}

#[test]
fn the_end_of_a_connected_member_is_reported() {
    let first = Member::start(1);
    let second = Member::start(2);
    first.add_peer(&second);
    // The second cannot reach the first, so it becomes active only by a stream that the first reads.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    second.transport.add_peer(MemberId(1), vec![format!("http://{}", silent.local_addr().unwrap())]);
    first.wait_active(2);
    drop(second);
    first.wait("the refusal", |event| matches!(event, Event::Refused(MemberId(2))).then_some(()));
}

/// The second URL of a member is tried when the first fails.
#[test]
fn the_next_url_is_tried_after_a_failure() {
    let first = Member::start(1);
    let second = Member::start(2);
    let gone = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    first.transport.add_peer(MemberId(2), vec![format!("http://{gone}"), second.url()]);
    second.add_peer(&first);
    first.wait_active(2);
    let name = format!("http://localhost:{}", second.address.tcp().unwrap().port());
    first.transport.update_peer(MemberId(2), vec![name]);
    first.transport.send(vec![heartbeat(1, 2)]);
    assert_eq!(second.messages(1), [heartbeat(1, 2)]);
}

#[test]
fn a_removed_member_is_told() {
    let first = Member::start(1);
    let second = Member::start(2);
    first.add_peer(&second);
    second.add_peer(&first);
    first.wait_active(2);
    first.transport.remove_peer(MemberId(2));
    first.wait("the end of a peer", |event| {
        matches!(event, Event::Inactive { id: MemberId(2), .. }).then_some(())
    });
    second.wait("the removal event", |event| matches!(event, Event::Removed).then_some(()));
    second.transport.send(vec![heartbeat(2, 1)]);
    second.wait("a refusal", |event| matches!(event, Event::Unreachable(MemberId(1))).then_some(()));
    assert!(
        first.events.try_iter().all(|event| !matches!(event, Event::Messages(_))),
        "nothing of a removed member is handed up"
    );
}

/// The joining member knows the leader only through `add_remote`, so it opens no streams. The two exchange messages as
/// POST requests (the pipeline).
#[test]
fn a_joining_member_is_reached_through_the_pipeline() {
    let leader = Member::start(1);
    let joiner = Member::start(2);
    joiner.transport.add_remote(MemberId(1), vec![leader.url()]);
    leader.add_peer(&joiner);
    leader.transport.send(vec![heartbeat(1, 2)]);
    assert_eq!(joiner.messages(1), [heartbeat(1, 2)]);
    joiner.transport.send(vec![message(MessageType::MsgHeartbeatResp, 2, 1)]);
    assert_eq!(leader.messages(1), [message(MessageType::MsgHeartbeatResp, 2, 1)]);
}

/// The backlog of received messages is bounded, and delivery resumes once they are taken.
#[test]
fn messages_not_taken_are_dropped() {
    const BACKLOG_MAX: usize = 4096;
    let first = Member::start(1);
    let second = Member::start(2);
    first.add_peer(&second);
    second.add_peer(&first);
    second.wait_active(1);
    let mut batches = Vec::new();
    let mut waiting = 0;
    let end = Instant::now() + TIMEOUT;
    while second.transport.totals().peers.get(&MemberId(1)).is_none_or(|totals| totals.received_failures == 0)
    {
        assert!(Instant::now() < end, "nothing is ever dropped");
        first.transport.send(vec![heartbeat(1, 2); 16]);
        for event in second.events.try_iter() {
            if let Event::Messages(batch) = event {
                batches.push(batch);
            }
        }
        std::thread::yield_now();
    }
    for batch in batches {
        waiting += batch.take().len();
    }
    // Wait for the remaining batches: the peer thread counts a drop before it delivers the events of the same
    // iteration.
    while waiting < BACKLOG_MAX {
        assert!(Instant::now() < end, "only {waiting} waited");
        if let Ok(Event::Messages(batch)) = second.events.recv_timeout(Duration::from_millis(10)) {
            waiting += batch.take().len();
        }
    }
    let proposal = message(MessageType::MsgVote, 1, 2);
    // Retry, because this message may also be dropped while the queues drain.
    let mut arrived = false;
    while !arrived {
        assert!(Instant::now() < end, "nothing comes after the drops");
        first.transport.send(vec![proposal.clone()]);
        if let Ok(Event::Messages(batch)) = second.events.recv_timeout(Duration::from_millis(10)) {
            arrived = batch.take().contains(&proposal);
        }
    }
}

#[test]
fn an_inline_transport_works_whether_or_not_its_owner_polls() {
    let polled = Member::start(1);
    let stalled = Member::start(2);
    let mut poll = mio::Poll::new().unwrap();
    let descriptor = polled.transport.run_inline();
    let mut source = mio::unix::SourceFd(&descriptor);
    poll.registry().register(&mut source, mio::Token(0), mio::Interest::READABLE).unwrap();
    stalled.transport.run_inline();
    polled.add_peer(&stalled);
    stalled.add_peer(&polled);
    stalled.wait_active(1);
    polled.transport.send(vec![heartbeat(1, 2)]);
    assert_eq!(stalled.messages(1), [heartbeat(1, 2)]);

    // The message is longer than one iteration reads.
    let long = Message { context: Some(vec![7; 3 << 20].into()), ..heartbeat(2, 1) };
    stalled.transport.send(vec![long.clone()]);
    let deadline = Instant::now() + TIMEOUT;
    let batch = loop {
        match polled.events.try_recv() {
            Ok(Event::Messages(batch)) => break batch,
            _ => assert!(Instant::now() < deadline, "no message"),
        }
        poll.poll(&mut mio::Events::with_capacity(1), Some(Duration::from_millis(10))).unwrap();
        polled.transport.poll();
    };
    assert!(batch.take() == [long]);
}
