//! Clients that request much data and read it slowly or not at all.

use super::context;
use crate::{
    http2::{self, Connection, DATA, END_STREAM},
    target::Target,
};
use proto::{
    Message,
    etcdserverpb::{
        RangeRequest, SnapshotRequest, WatchCreateRequest, WatchRequest, watch_request::RequestUnion,
    },
};
use std::{thread, time::Duration};

const CONNECTIONS: usize = 20;
/// The number of watchers that [`long_watchers`] creates.
const LONG_WATCHERS: u32 = 40_000;
const LONG_KEY_BYTES: usize = 60_000;
/// Bytes of flow-control window that the snapshot reader grants at a time.
const CREDIT_BYTES: u32 = 4096;
const UNREAD_FOR: Duration = Duration::from_secs(5);

/// Sends one request on each of many connections, then reads nothing for a while.
fn request_without_reading(
    target: &Target,
    leader: usize,
    path: &str,
    body: &[u8],
    flags: u8,
) -> Result<(), String> {
    let mut open = Vec::new();
    for _ in 0..CONNECTIONS {
        let mut connection = Connection::open(target.client(leader)).map_err(context("connecting"))?;
        let stream = connection.stream();
        let mut call = http2::headers(stream, path, 0);
        call.extend(http2::message(stream, body, flags));
        connection.send(&call).map_err(context("sending the request"))?;
        open.push(connection);
    }
    thread::sleep(UNREAD_FOR);
    Ok(())
}

/// Requests ranges of 40 MB without reading the responses.
pub fn lists(target: &Target, leader: usize) -> Result<(), String> {
    let all = RangeRequest { key: "range".into(), range_end: "rangf".into(), ..Default::default() };
    request_without_reading(target, leader, "/etcdserverpb.KV/Range", &all.encode_to_vec(), END_STREAM)
}

/// Watches all keys from revision 1 without reading the events.
pub fn watchers(target: &Target, leader: usize) -> Result<(), String> {
    let create = WatchCreateRequest {
        key: b"\0".to_vec().into(),
        range_end: b"\0".to_vec().into(),
        start_revision: 1,
        ..Default::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    request_without_reading(target, leader, "/etcdserverpb.Watch/Watch", &request.encode_to_vec(), 0)
}

/// Creates many watchers with very long keys, one after another. The server may reject them.
pub fn long_watchers(target: &Target, leader: usize) -> Result<(), String> {
    let mut connection = Connection::open(target.client(leader)).map_err(context("connecting"))?;
    let stream = connection.stream();
    connection.send(&http2::headers(stream, "/etcdserverpb.Watch/Watch", 0)).map_err(context("opening"))?;
    for n in 0..LONG_WATCHERS {
        let mut key = vec![b'w'; LONG_KEY_BYTES];
        key.extend(n.to_be_bytes());
        let create = WatchCreateRequest { key: key.into(), ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        connection
            .send(&http2::message(stream, &request.encode_to_vec(), 0))
            .map_err(context("creating a watcher"))?;
        while connection.frame().map_err(context("a watcher"))?.kind != DATA {}
    }
    Ok(())
}

/// Reads a snapshot to its end, in small flow-control increments.
pub fn backup(target: &Target, leader: usize) -> Result<(), String> {
    let mut connection =
        Connection::with_window(target.client(leader), 1 << 16).map_err(context("connecting"))?;
    let stream = connection.stream();
    let mut call = http2::headers(stream, "/etcdserverpb.Maintenance/Snapshot", 0);
    call.extend(http2::message(stream, &SnapshotRequest {}.encode_to_vec(), END_STREAM));
    connection.send(&call).map_err(context("sending the request"))?;
    let mut bytes = 0;
    let mut uncredited = 0_u32;
    loop {
        let frame = connection.frame().map_err(|e| format!("after {bytes} bytes of a backup: {e}"))?;
        bytes += frame.payload.len();
        if frame.flags & END_STREAM != 0 && frame.kind != http2::SETTINGS {
            break;
        }
        if frame.kind == DATA {
            uncredited += frame.payload.len() as u32;
            while uncredited >= CREDIT_BYTES {
                uncredited -= CREDIT_BYTES;
                let credit = http2::window_update(stream, CREDIT_BYTES);
                connection.send(&credit).map_err(context("giving credit"))?;
            }
        }
    }
    let whole = target.status(leader)?.db_size as usize;
    if bytes >= whole / 2 { Ok(()) } else { Err(format!("{bytes} bytes of {whole}")) }
}
