//! Requests that are well-formed but unreasonably expensive or numerous.

use super::{context, streams::server_gave_up};
use crate::{
    http2::{self, Connection, END_STREAM},
    target::Target,
};
use proto::{
    Message,
    etcdserverpb::{
        DefragmentRequest, DeleteRangeRequest, HashKvRequest, PutRequest, RangeRequest, RequestOp,
        TxnRequest, request_op::Request,
    },
};
use std::{
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

const TXN: &str = "/etcdserverpb.KV/Txn";
/// The default limit on operations in a transaction (`--max-txn-ops`).
const OPS: usize = 128;
/// The number of 40 MB ranges that still fit into one response.
const RANGES_PER_RESPONSE: usize = 12;
/// A nesting depth that must be accepted. At two messages a level, it exceeds prost's default recursion limit of 100.
const DEPTH: usize = 60;
/// Nesting depth of a transaction that the server may reject, but must survive.
const DEPTH_EXTREME: usize = 5_000;
const REFUSING_CONNECTIONS: usize = 10;
/// The number of calls to an unknown method on each connection.
const REFUSED_CALLS: usize = 10_000;
const PATH_BYTES: usize = 8_000;
const CALLERS: usize = 10;
/// The number of Defragment calls that are started and abandoned.
const ABANDONED: usize = 100;
const HASHES: i64 = 1000;
/// The longest that a normal range request for 10,000 keys may take.
const LIST_MAX: Duration = Duration::from_secs(2);

fn txn(ops: impl Iterator<Item = Request>) -> Vec<u8> {
    let success = ops.map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..TxnRequest::default() }.encode_to_vec()
}

/// Writes `keys` keys with values of `value_bytes` bytes, batched into transactions.
pub fn fill(address: SocketAddr, prefix: &str, keys: usize, value_bytes: usize) -> Result<(), String> {
    let mut connection = Connection::open(address).map_err(context("connecting"))?;
    // Choose the number of puts per transaction so that a request stays below this client's limit of 64 KB.
    let step = (48_000 / (value_bytes + 50)).clamp(1, OPS);
    let value = vec![b'v'; value_bytes];
    for first in (0..keys).step_by(step) {
        let put = |n| {
            let key = format!("{prefix}{n:08}").into();
            Request::RequestPut(PutRequest { key, value: value.clone().into(), ..Default::default() })
        };
        let body = txn((first..keys.min(first + step)).map(put));
        connection.call(TXN, &body).map_err(context("filling"))?.ok_or("a put was refused")?;
    }
    Ok(())
}

/// Calls an unknown method with a long name many times, without reading the responses.
pub fn refused(target: &Target, leader: usize) -> Result<(), String> {
    let path = format!("/{}", "x".repeat(PATH_BYTES));
    let mut open = Vec::new();
    for _ in 0..REFUSING_CONNECTIONS {
        let mut connection = Connection::open(target.client(leader)).map_err(context("connecting"))?;
        connection.socket.set_timeout(Duration::from_millis(500)).map_err(context("a timeout"))?;
        for _ in 0..REFUSED_CALLS {
            let stream = connection.stream();
            if server_gave_up(connection.send(&http2::headers(stream, &path, END_STREAM)))? {
                break;
            }
        }
        open.push(connection);
    }
    Ok(())
}

/// Sends nested transactions. A depth that Go etcd accepts must succeed, and no depth may crash a member.
pub fn nested(target: &Target, leader: usize) -> Result<(), String> {
    let put = PutRequest { key: "nested".into(), value: "v".into(), ..Default::default() };
    let nest = |levels| {
        (0..levels).fold(txn([Request::RequestPut(put.clone())].into_iter()), |inner, _| {
            // Wrap `inner` in the field `RequestOp.request_txn` (tag 0x22), and that in `TxnRequest.success` (0x12).
            let mut op = vec![0x22];
            put_length(inner.len(), &mut op);
            op.extend(inner);
            let mut outer = vec![0x12];
            put_length(op.len(), &mut outer);
            outer.extend(op);
            outer
        })
    };
    let mut connection = Connection::open(target.client(leader)).map_err(context("connecting"))?;
    connection
        .call(TXN, &nest(DEPTH))
        .map_err(context("nesting"))?
        .ok_or("a nested transaction was refused")?;
    let mut connection = Connection::open(target.client(leader)).map_err(context("connecting"))?;
    connection.call(TXN, &nest(DEPTH_EXTREME)).map(drop).map_err(context("nesting absurdly"))
}

fn put_length(mut length: usize, out: &mut Vec<u8>) {
    while length >= 128 {
        out.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
}

/// Makes the same call from [`CALLERS`] clients at once. The server may reject the calls.
fn in_parallel(address: SocketAddr, path: &'static str, body: &[u8]) -> Result<(), String> {
    let callers: Vec<_> = (0..CALLERS)
        .map(|_| {
            let body = body.to_vec();
            thread::spawn(move || Connection::open(address)?.call(path, &body).map(drop))
        })
        .collect();
    for caller in callers {
        caller.join().map_err(|_| "a caller panicked")?.map_err(context("calling"))?;
    }
    Ok(())
}

fn count_of_all() -> RangeRequest {
    let all = b"\0".to_vec();
    RangeRequest { key: all.clone().into(), range_end: all.into(), count_only: true, ..Default::default() }
}

/// Sends transactions in which every operation counts all keys.
pub fn many_counts(target: &Target, leader: usize) -> Result<(), String> {
    let count = count_of_all();
    let counts = txn((0..OPS).map(|_| Request::RequestRange(count.clone())));
    in_parallel(target.client(leader), TXN, &counts)
}

/// Sends transactions in which every operation reads 40 MB, several gigabytes in total.
pub fn many_ranges(target: &Target, leader: usize) -> Result<(), String> {
    let all = RangeRequest { key: "range".into(), range_end: "rangf".into(), ..Default::default() };
    for ranges in [OPS, RANGES_PER_RESPONSE] {
        let ranges = txn((0..ranges).map(|_| Request::RequestRange(all.clone())));
        in_parallel(target.client(leader), TXN, &ranges)?;
    }
    Ok(())
}

/// Deletes many keys with one request.
pub fn mass_deletion(target: &Target, leader: usize) -> Result<(), String> {
    let mut connection = Connection::open(target.client(leader)).map_err(context("connecting"))?;
    let all = DeleteRangeRequest { key: "mass".into(), range_end: "mast".into(), prev_kv: false };
    let response = connection.call("/etcdserverpb.KV/DeleteRange", &all.encode_to_vec());
    response.map_err(context("deleting"))?.ok_or("a delete was refused").map(drop).map_err(str::to_owned)
}

/// Sends transactions in which every operation reads many small keys.
pub fn many_rows(target: &Target, leader: usize) -> Result<(), String> {
    let all = RangeRequest { key: "count".into(), range_end: "couny".into(), ..Default::default() };
    let ranges = txn((0..OPS).map(|_| Request::RequestRange(all.clone())));
    in_parallel(target.client(leader), TXN, &ranges)
}

/// Like [`many_counts`], but each transaction also writes, so it goes through the raft log to every member.
pub fn written_counts(target: &Target, leader: usize) -> Result<(), String> {
    let count = count_of_all();
    let put = PutRequest { key: "counted".into(), ..Default::default() };
    let counts = (1..OPS).map(|_| Request::RequestRange(count.clone()));
    in_parallel(target.client(leader), TXN, &txn(counts.chain([Request::RequestPut(put)])))
}

/// Starts and abandons HashKV calls for many revisions, then checks that a range request is still fast. The server runs
/// hashes and long ranges on the same reader threads.
pub fn hashes(target: &Target, leader: usize) -> Result<(), String> {
    let address = target.client(leader);
    for revision in 0..HASHES {
        let body = HashKvRequest { revision: revision + 2 }.encode_to_vec();
        let mut connection = Connection::open(address).map_err(context("connecting"))?;
        let stream = connection.stream();
        let mut call = http2::headers(stream, "/etcdserverpb.Maintenance/HashKV", 0);
        call.extend(http2::message(stream, &body, END_STREAM));
        connection.send(&call).map_err(context("calling"))?;
    }
    let all =
        RangeRequest { key: "hash".into(), range_end: "hasi".into(), limit: 10_000, ..Default::default() };
    let started = Instant::now();
    let mut connection = Connection::open(address).map_err(context("connecting"))?;
    connection.call("/etcdserverpb.KV/Range", &all.encode_to_vec()).map_err(context("listing"))?;
    match started.elapsed() {
        long if long > LIST_MAX => Err(format!("a list took {long:?}")),
        _ => Ok(()),
    }
}

/// Starts and abandons many Defragment calls.
pub fn defragmentations(target: &Target, leader: usize) -> Result<(), String> {
    let body = DefragmentRequest {}.encode_to_vec();
    for _ in 0..ABANDONED {
        let mut connection = Connection::open(target.client(leader)).map_err(context("connecting"))?;
        let stream = connection.stream();
        let mut call = http2::headers(stream, "/etcdserverpb.Maintenance/Defragment", 0);
        call.extend(http2::message(stream, &body, END_STREAM));
        connection.send(&call).map_err(context("calling"))?;
    }
    Ok(())
}
