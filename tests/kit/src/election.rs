//! Starts the first election of a new cluster, so that a long election timeout costs no time.
//!
//! etcd's advance of the first timeout does not suffice: it needs three members, and leaves the random part of the
//! timeout. The kit therefore sends the first member raft's `MsgTimeoutNow`, with which a leader hands over. The message
//! has the term of a new cluster, so a member ignores it once any election has begun, and it can be repeated safely.

use crate::{Error, Member, Result, error::About, http::Request};
use serde_json::Value;
use std::time::Duration;

/// The value of `raftpb.MessageType`.
const MSG_TIMEOUT_NOW: u64 = 14;
/// The term in which the members of a new cluster begin.
const FIRST_TERM: u64 = 1;
/// The message is repeated if the member does not serve within this time. A member ignores the message while it
/// applies its first configuration.
const REPEAT_AFTER: Duration = Duration::from_millis(250);

/// Makes the first of at least two running members campaign, and waits until it serves clients.
pub(crate) fn start_first(members: &mut [Member]) -> Result<()> {
    let size = members.len();
    let mut ids = Vec::new();
    // A vote request is lost if its receiver does not know the sender yet.
    for member in members.iter_mut() {
        ids.push(member.wait_for(|member| identify(member, size))?);
    }
    let [(cluster, to), (_, from), ..] = &ids[..] else { unreachable!("there are two members") };
    let versions = members[1].peer_endpoint()?.request("GET /version")?;
    let versions: Value = serde_json::from_slice(&versions.body).about("/version")?;
    let request = Request::from("POST /raft")
        .header("X-Server-Version", versions["etcdserver"].as_str().unwrap_or_default())
        .header("X-Etcd-Cluster-ID", cluster)
        .header("X-Server-From", format_args!("{from:x}"))
        .body(encode(&[MSG_TIMEOUT_NOW, *to, *from, FIRST_TERM]));
    members[0].wait_for(|member| {
        let response = member.peer_endpoint()?.request(request.clone())?;
        if response.status != 204 {
            return Err(Error(format!("/raft: {response:?}")));
        }
        member.endpoint()?.with_timeout(REPEAT_AFTER).request("GET /version").map(drop)
    })
}

/// Returns the cluster's ID in hexadecimal and the member's ID, once the member knows `size` members.
fn identify(member: &Member, size: usize) -> Result<(String, u64)> {
    let response = member.peer_endpoint()?.request("GET /members")?;
    let rows: Vec<Value> = serde_json::from_slice(&response.body).about("/members")?;
    let own =
        rows.iter().find(|row| row["peerURLs"][0] == member.peer_url()).and_then(|row| row["id"].as_u64());
    match (response.header("X-Etcd-Cluster-ID"), own) {
        (Some(cluster), Some(own)) if rows.len() == size => Ok((cluster.to_owned(), own)),
        _ => Err(Error(format!("/members: {response:?}"))),
    }
}

/// Encodes a protobuf message whose fields 1, 2 and so on are these numbers.
fn encode(fields: &[u64]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (number, mut value) in (1..).zip(fields.iter().copied()) {
        bytes.push(number << 3);
        while value >= 0x80 {
            bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        bytes.push(value as u8);
    }
    bytes
}
