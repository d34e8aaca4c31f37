//! Attacks by non-members on the peer port, which most clusters expose to the network.

use super::context;
use crate::target::{MEMBERS, Target};
use kit::http::Endpoint;
use proto::{
    Message,
    raftpb::{self, ConfChange, ConfChangeType, Entry, EntryType, MessageType},
};
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::{Duration, Instant},
};

const SLOW_REQUESTS: usize = 1024;
const SLOW_FOR: Duration = Duration::from_secs(8);
const UPLOADS: usize = 5000;
const THREADS_MAX: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(10);
const NON_MEMBER_ID: u64 = 0x1234;

fn connect(address: SocketAddr) -> Result<TcpStream, String> {
    let socket = TcpStream::connect_timeout(&address, TIMEOUT).map_err(context("connecting"))?;
    socket.set_read_timeout(Some(TIMEOUT)).map_err(context("a timeout"))?;
    Ok(socket)
}

/// Sends a request and reads until the server closes the connection.
fn round_trip(address: SocketAddr, request: &[u8]) -> Result<String, String> {
    let mut socket = connect(address)?;
    socket.write_all(request).map_err(context("sending the request"))?;
    let mut response = Vec::new();
    // The server may reset the connection without reading the request.
    if let Err(error) = socket.read_to_end(&mut response)
        && error.kind() != std::io::ErrorKind::ConnectionReset
    {
        return Err(format!("no answer: {error}"));
    }
    Ok(String::from_utf8_lossy(&response).into_owned())
}

fn get(address: SocketAddr, path: &str) -> Result<String, String> {
    Ok(Endpoint::new(address).with_timeout(TIMEOUT).request(format!("GET {path}"))?.text().into_owned())
}

/// Sends endless requests one byte at a time. Other requests must still be served.
pub fn slow_requests(target: &Target, leader: usize) -> Result<(), String> {
    let mut open = Vec::new();
    for _ in 0..SLOW_REQUESTS {
        let Ok(mut socket) = connect(target.peer(leader)) else { break };
        socket.write_all(b"POST /raft HTTP/1.1\r\nX-Slow: ").map_err(context("beginning"))?;
        open.push(socket);
    }
    let end = Instant::now() + SLOW_FOR;
    while Instant::now() < end {
        // The server is expected to close some of these connections.
        open.retain_mut(|socket| socket.write_all(b"x").is_ok());
        thread::sleep(Duration::from_millis(500));
    }
    let response = get(target.peer(leader), "/version")?;
    if response.contains("etcdserver") { Ok(()) } else { Err(format!("the peer port answers {response:?}")) }
}

/// Starts many snapshot uploads with a wrong cluster ID. The member's thread count must stay bounded.
pub fn refused_uploads(target: &Target, leader: usize) -> Result<(), String> {
    let request = "POST /raft/snapshot HTTP/1.1\r\nHost: x\r\nX-Etcd-Cluster-ID: 1\r\nX-Server-From: 1\r\n\
                   X-Server-Version: 3.7.1\r\nX-Min-Cluster-Version: 3.0.0\r\nContent-Length: 1000000\r\n\r\n";
    let mut open = Vec::new();
    for n in 0..UPLOADS {
        let Ok(mut socket) = connect(target.peer(leader)) else { break };
        // A failed write means that the server has already rejected the connection.
        if socket.write_all(request.as_bytes()).is_ok() {
            open.push(socket);
        }
        if open.len() >= 400 {
            open.clear();
        }
        if n % 1000 == 0 && target.threads(leader) > THREADS_MAX {
            return Err(format!("{} threads after {n} uploads", target.threads(leader)));
        }
    }
    Ok(())
}

/// Sends raft messages from a non-member, and invalid ones under a member's ID. The membership must not change.
pub fn invalid_messages(target: &Target, leader: usize) -> Result<(), String> {
    let to = target.status(leader)?;
    let header = to.header.unwrap_or_default();
    let follower = (leader + 1) % MEMBERS;
    let member = target.status(follower)?.header.unwrap_or_default().member_id;
    let entry = |kind: EntryType, data: Vec<u8>| Entry {
        r#type: Some(kind as i32),
        data: Some(data.into()),
        ..Default::default()
    };
    let removal = ConfChange {
        id: Some(7),
        r#type: Some(ConfChangeType::ConfChangeRemoveNode as i32),
        node_id: Some(member),
        context: None,
    };
    let proposal = |from, entries| raftpb::Message {
        r#type: Some(MessageType::MsgProp as i32),
        from: Some(from),
        to: Some(header.member_id),
        entries,
        ..Default::default()
    };
    let messages = [
        proposal(NON_MEMBER_ID, vec![entry(EntryType::EntryConfChange, removal.encode_to_vec())]),
        proposal(member, vec![entry(EntryType::EntryNormal, b"\xff\xff\xff".to_vec())]),
        proposal(member, vec![entry(EntryType::EntryConfChange, b"\xff\xff\xff".to_vec())]),
        proposal(member, Vec::new()),
        raftpb::Message {
            r#type: Some(MessageType::MsgApp as i32),
            from: Some(NON_MEMBER_ID),
            to: Some(header.member_id),
            term: Some(u64::MAX - 1),
            commit: Some(u64::MAX),
            ..Default::default()
        },
        raftpb::Message {
            r#type: Some(MessageType::MsgSnap as i32),
            from: Some(member),
            to: Some(header.member_id),
            term: Some(header.raft_term),
            ..Default::default()
        },
        raftpb::Message { r#type: Some(999), from: Some(member), ..Default::default() },
    ];
    for message in messages {
        let body = message.encode_to_vec();
        let head = format!(
            "POST /raft HTTP/1.1\r\nHost: x\r\nConnection: close\r\nX-Etcd-Cluster-ID: {:x}\r\nX-Server-From: {:x}\r\n\
             X-Server-Version: 3.7.1\r\nX-Min-Cluster-Version: 3.0.0\r\nContent-Type: application/protobuf\r\n\
             Content-Length: {}\r\n\r\n",
            header.cluster_id,
            message.from(),
            body.len()
        );
        round_trip(target.peer(leader), &[head.as_bytes(), &body].concat())?;
    }
    thread::sleep(Duration::from_secs(1));
    let members = get(target.peer(leader), "/members")?;
    let count = members.matches("\"peerURLs\"").count();
    if count == MEMBERS { Ok(()) } else { Err(format!("{count} members are left")) }
}
