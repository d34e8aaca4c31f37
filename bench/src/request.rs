//! Encodes the requests of the loads. Keys have 8 bytes and values 256 by default. A generator with a fixed seed picks
//! the keys, so both servers see the same sequence.

use crate::response::{WATCH_CREATED, WATCH_EVENTS, fields};
use prost::Message;
use prost::bytes::Bytes;
use proto::etcdserverpb::{self as pb, compare, request_op, watch_request};

/// Method paths, indexed by the constants of [`path`].
pub const PATHS: &[&str] = &[
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.Maintenance/Defragment",
    "/etcdserverpb.Maintenance/Snapshot",
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.Auth/UserAdd",
    "/etcdserverpb.Auth/RoleAdd",
    "/etcdserverpb.Auth/UserGrantRole",
    "/etcdserverpb.Auth/AuthEnable",
    "/etcdserverpb.KV/RangeStream",
    "/etcdserverpb.Maintenance/HashKV",
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Auth/RoleGrantPermission",
    "/v3lockpb.Lock/Lock",
    "/v3lockpb.Lock/Unlock",
];

pub mod path {
    pub const PUT: usize = 0;
    pub const RANGE: usize = 1;
    pub const TXN: usize = 2;
    pub const LEASE_GRANT: usize = 3;
    pub const LEASE_KEEP_ALIVE: usize = 4;
    pub const WATCH: usize = 5;
    pub const COMPACT: usize = 6;
    pub const DEFRAGMENT: usize = 7;
    pub const SNAPSHOT: usize = 8;
    pub const AUTHENTICATE: usize = 9;
    pub const USER_ADD: usize = 10;
    pub const ROLE_ADD: usize = 11;
    pub const USER_GRANT_ROLE: usize = 12;
    pub const AUTH_ENABLE: usize = 13;
    pub const RANGE_STREAM: usize = 14;
    pub const HASH_KV: usize = 15;
    pub const LEASE_TIME_TO_LIVE: usize = 16;
    pub const LEASE_REVOKE: usize = 17;
    pub const STATUS: usize = 18;
    pub const ROLE_GRANT_PERMISSION: usize = 19;
    pub const LOCK: usize = 20;
    pub const UNLOCK: usize = 21;
}

pub const VALUE_BYTES: usize = 256;
/// Keys per request of the `range` load.
pub const RANGE_KEYS: u64 = 1000;
/// The TTL of the `lease` load's leases, in seconds. It is long enough that none expires during a run.
const LEASE_TTL: i64 = 3600;

/// The number of distinct keys that [`key`] can generate.
pub const KEYS_MAX: u64 = 100_000_000;

/// Returns the key for `number`: a letter from `k` to `t` for the tens of millions, then seven digits. Keys sort in
/// numerical order.
pub fn key(number: u64) -> [u8; 8] {
    assert!(number < KEYS_MAX, "ten letters are enough");
    let mut key = *b"k0000000";
    let mut rest = number;
    for digit in key[1..].iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    key[0] += rest as u8;
    key
}

/// Appends a put of `key(number)`.
pub fn put(number: u64, out: &mut Vec<u8>) {
    put_sized(number, VALUE_BYTES, out);
}

/// Like [`put`], with a value of `value_bytes` bytes, which must be from 128 to 16,383.
pub fn put_sized(number: u64, value_bytes: usize, out: &mut Vec<u8>) {
    // Encoded directly, because this is the generator's hottest path. Field 1 is the key, field 2 the value.
    out.extend_from_slice(&[0x0a, 8]);
    out.extend_from_slice(&key(number));
    out.extend_from_slice(&[0x12, 0x80 | (value_bytes & 0x7f) as u8, (value_bytes >> 7) as u8]);
    out.resize(out.len() + value_bytes, b'v');
}

/// Appends a range of one key.
pub fn get(number: u64, serializable: bool, out: &mut Vec<u8>) {
    out.extend_from_slice(&[0x0a, 8]);
    out.extend_from_slice(&key(number));
    if serializable {
        out.extend_from_slice(&[0x38, 1]);
    }
}

/// Appends a linearizable range request for `keys` keys.
pub fn range(first: u64, keys: u64, out: &mut Vec<u8>) {
    let request = pb::RangeRequest {
        key: Bytes::copy_from_slice(&key(first)),
        range_end: Bytes::copy_from_slice(&key(first + keys)),
        ..Default::default()
    };
    request.encode(out).expect("a Vec takes everything");
}

pub fn compact(revision: u64, out: &mut Vec<u8>) {
    let revision = i64::try_from(revision).expect("a revision");
    let request = pb::CompactionRequest { revision, physical: true };
    request.encode(out).expect("a Vec takes everything");
}

/// Appends a transaction: if the key's version is above -1 (always), put it.
pub fn txn(number: u64, out: &mut Vec<u8>) {
    let key = Bytes::copy_from_slice(&key(number));
    let compare = pb::Compare {
        result: compare::CompareResult::Greater as i32,
        target: compare::CompareTarget::Version as i32,
        key: key.clone(),
        target_union: Some(compare::TargetUnion::Version(-1)),
        ..Default::default()
    };
    let put = pb::PutRequest { key, value: Bytes::from_static(&[b'v'; VALUE_BYTES]), ..Default::default() };
    let put = pb::RequestOp { request: Some(request_op::Request::RequestPut(put)) };
    let request = pb::TxnRequest { compare: vec![compare], success: vec![put], ..Default::default() };
    request.encode(out).expect("a Vec takes everything");
}

pub fn lease_grant(id: i64) -> Vec<u8> {
    pb::LeaseGrantRequest { ttl: LEASE_TTL, id }.encode_to_vec()
}

pub fn lease_keep_alive(id: i64) -> Vec<u8> {
    pb::LeaseKeepAliveRequest { id }.encode_to_vec()
}

/// A watch of one key.
pub fn watch(number: u64) -> Vec<u8> {
    let create = pb::WatchCreateRequest { key: Bytes::copy_from_slice(&key(number)), ..Default::default() };
    let request = watch_request::RequestUnion::CreateRequest(create);
    pb::WatchRequest { request_union: Some(request) }.encode_to_vec()
}

/// Encodes a watch of the keys `first..end`, starting at `revision` (0 for new events only).
pub fn watch_range(first: u64, end: u64, revision: i64) -> Vec<u8> {
    let create = pb::WatchCreateRequest {
        key: Bytes::copy_from_slice(&key(first)),
        range_end: Bytes::copy_from_slice(&key(end)),
        start_revision: revision,
        ..Default::default()
    };
    let request = watch_request::RequestUnion::CreateRequest(create);
    pb::WatchRequest { request_union: Some(request) }.encode_to_vec()
}

/// Returns a watch response's `created` flag and its number of events, without decoding the events.
pub fn watch_response(body: &[u8]) -> (bool, u64) {
    fields(body).fold((false, 0), |(created, events), field| {
        (created || field.number == WATCH_CREATED, events + u64::from(field.number == WATCH_EVENTS))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_by_hand_equals_the_message() {
        let mut out = Vec::new();
        put(42, &mut out);
        let put = pb::PutRequest::decode(&out[..]).unwrap();
        assert_eq!((&put.key[..], put.value.len()), (&b"k0000042"[..], VALUE_BYTES));
        assert_eq!(put.encode_to_vec(), out);
        out.clear();
        get(9_999_999, true, &mut out);
        let get = pb::RangeRequest::decode(&out[..]).unwrap();
        assert_eq!((&get.key[..], get.serializable), (&b"k9999999"[..], true));
        assert_eq!(get.encode_to_vec(), out);
    }

    #[test]
    fn watch_responses_are_counted() {
        let header = Some(pb::ResponseHeader { cluster_id: u64::MAX, revision: 5, ..Default::default() });
        let event = proto::mvccpb::Event { kv: Some(Default::default()), ..Default::default() };
        let response = pb::WatchResponse { header, events: vec![event; 3], ..Default::default() };
        assert_eq!(watch_response(&response.encode_to_vec()), (false, 3));
        let response = pb::WatchResponse { header, watch_id: 7, created: true, ..Default::default() };
        assert_eq!(watch_response(&response.encode_to_vec()), (true, 0));
    }
}
