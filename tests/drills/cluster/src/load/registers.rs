//! A client that reads, puts, swaps and deletes a few keys that all clients share.

use super::{CALL_TIMEOUT, Clients, PAUSE, PAUSE_UNCONNECTED, Recorded, error_outcome};
use crate::api::{Api, CallError};
use client::method;
use history::{Call, Keys, Kv, Observed, Operation, Outcome, Response};
use prost::bytes::Bytes;
use proto::etcdserverpb as pb;
use proto::mvccpb::KeyValue;
use seeded::Rng;
use std::sync::Arc;

/// The number of keys that the clients share. With few keys, clients often use the same key at once. With too few, each
/// key would collect a long history for the linearizability check.
const KEYS: usize = 8;
/// On average, one value in this many is padded with [`LARGE_SIZE`] bytes.
const LARGE_ONE_IN: usize = 10;
const LARGE_SIZE: usize = 2000;

pub async fn run(clients: Arc<Clients>, member: usize, client: u64, mut random: Rng) -> Recorded {
    let mut api = Api::new(member, CALL_TIMEOUT);
    let mut operations = Vec::new();
    // The mod revision that this client last saw for each key, used for compare-and-swap.
    let mut seen = [0; KEYS];
    for number in 0.. {
        if clients.are_stopped() {
            break;
        }
        let key = random.index(KEYS);
        // Values are unique within a run, as the checkers require.
        let mut value = format!("{}.{client}.{number}", clients.round);
        if random.index(LARGE_ONE_IN) == 0 {
            value += &".".repeat(LARGE_SIZE);
        }
        let call = draw(&format!("register/{:04}/{key}", clients.round), value, seen[key], &mut random);
        let called = clients.clock.now();
        let response = perform(&mut api, &call).await;
        let ended = clients.clock.now();
        let outcome = match response {
            Ok(response) => {
                if let Some(revision) = mod_revision(&call, &response) {
                    seen[key] = revision;
                }
                clients.count();
                Outcome::Succeeded(response)
            }
            Err(error) => error_outcome(&error),
        };
        let pause = if outcome == Outcome::Failed { PAUSE_UNCONNECTED } else { PAUSE };
        operations.push(Operation { client, call, called, ended, outcome });
        tokio::time::sleep(pause).await;
    }
    Recorded { operations, ..Recorded::default() }
}

/// Picks a random operation on `key`. `expected` is the mod revision that the client last saw for it.
fn draw(key: &str, value: String, expected: i64, random: &mut Rng) -> Call {
    let name = key.to_owned().into();
    let value = value.into();
    let get = |keys, revision, serializable| Call::Get { keys, revision, serializable };
    match random.index(24) {
        0..8 => get(Keys::one(key), 0, false),
        8 => get(Keys::one(key), 0, true),
        // Read at the last seen mod revision; 0 reads the current state.
        9 => get(Keys::one(key), expected, false),
        10..12 => get(all_of_round(key), 0, false),
        12..18 => Call::Put { key: name, value, lease: 0 },
        18..22 => Call::Swap { key: name, expected, value },
        _ => Call::Delete { keys: Keys::one(key) },
    }
}

/// Returns the range of all keys that the clients share: for example, the prefix `register/0003/` for the key
/// `register/0003/5`.
fn all_of_round(key: &str) -> Keys {
    let prefix = &key[..=key.rfind('/').expect("keys have slashes")];
    Keys::Between(prefix.to_owned().into(), client::prefix_range_end(prefix.as_bytes()).into())
}

/// Returns the key's mod revision according to a response: 0 if the key does not exist, and `None` for a range read.
fn mod_revision(call: &Call, response: &Response) -> Option<i64> {
    match &response.observed {
        Observed::Put | Observed::Swapped => Some(response.revision),
        Observed::Found(kvs) if matches!(call, Call::Get { keys: Keys::One(_), .. }) => {
            Some(kvs.first().map_or(0, |kv| kv.mod_revision))
        }
        Observed::Found(_) => None,
        Observed::NotSwapped(kv) => Some(kv.as_ref().map_or(0, |kv| kv.mod_revision)),
        Observed::Deleted(_) => Some(0),
    }
}

async fn perform(api: &mut Api, call: &Call) -> Result<Response, CallError> {
    match call.clone() {
        Call::Get { keys, revision, serializable } => {
            let (key, range_end) = ends(keys);
            let request = pb::RangeRequest { key, range_end, revision, serializable, ..Default::default() };
            let response = api.call(&method::RANGE, request).await?;
            let found = response.kvs.into_iter().map(kv).collect();
            Ok(Response { revision: header_revision(response.header), observed: Observed::Found(found) })
        }
        Call::Put { key, value, lease } => {
            let request = pb::PutRequest { key, value, lease, ..Default::default() };
            let response = api.call(&method::PUT, request).await?;
            Ok(Response { revision: header_revision(response.header), observed: Observed::Put })
        }
        Call::Delete { keys } => {
            let (key, range_end) = ends(keys);
            let request = pb::DeleteRangeRequest { key, range_end, ..Default::default() };
            let response = api.call(&method::DELETE_RANGE, request).await?;
            let seen = Observed::Deleted(response.deleted.unsigned_abs());
            Ok(Response { revision: header_revision(response.header), observed: seen })
        }
        Call::Swap { key, expected, value } => {
            let put = pb::PutRequest { key: key.clone(), value, ..Default::default() };
            let response = api.call(&method::TXN, swap(expected, put)).await?;
            let seen = if response.succeeded { Observed::Swapped } else { not_swapped(&response)? };
            Ok(Response { revision: header_revision(response.header), observed: seen })
        }
    }
}

/// Builds a transaction that puts the key if it has `mod_revision`, and otherwise gets it.
fn swap(mod_revision: i64, put: pb::PutRequest) -> pb::TxnRequest {
    let compare = pb::Compare {
        result: pb::compare::CompareResult::Equal.into(),
        target: pb::compare::CompareTarget::Mod.into(),
        key: put.key.clone(),
        target_union: Some(pb::compare::TargetUnion::ModRevision(mod_revision)),
        ..Default::default()
    };
    let range = pb::RangeRequest { key: put.key.clone(), ..Default::default() };
    let operation = |request| pb::RequestOp { request: Some(request) };
    pb::TxnRequest {
        compare: vec![compare],
        success: vec![operation(pb::request_op::Request::RequestPut(put))],
        failure: vec![operation(pb::request_op::Request::RequestRange(range))],
    }
}

fn not_swapped(response: &pb::TxnResponse) -> Result<Observed, CallError> {
    match response.responses.first().and_then(|first| first.response.as_ref()) {
        Some(pb::response_op::Response::ResponseRange(range)) => {
            Ok(Observed::NotSwapped(range.kvs.first().cloned().map(kv)))
        }
        _ => Err(CallError::Unknown("a txn failed without the read it asked for".to_owned())),
    }
}

/// Converts `keys` to a request's key and range end.
fn ends(keys: Keys) -> (Bytes, Bytes) {
    match keys {
        Keys::One(key) => (key, Bytes::new()),
        Keys::Between(key, end) => (key, end),
        Keys::From(key) => (key, Bytes::from_static(b"\0")),
    }
}

fn header_revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.unwrap_or_default().revision
}

fn kv(kv: KeyValue) -> Kv {
    let KeyValue { key, value, create_revision, mod_revision, version, lease } = kv;
    Kv { key, value, create_revision, mod_revision, version, lease }
}
