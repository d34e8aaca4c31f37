//! Turns the shape of a workload into its writes, round by round. They depend on nothing but the seed.

use super::shape::Shape;
use crate::{
    client::Call,
    request::{self, path},
};
use prost::{Message, bytes::Bytes};
use proto::etcdserverpb::{self as pb, request_op::Request};
use seeded::Rng;
use std::collections::BTreeSet;

/// The keys of all objects lie between these.
pub const OBJECTS: [&str; 2] = ["/o/", "/o0"];
/// A transaction ends at this size, well below the servers' limit.
const CALL_BYTES: usize = 512 << 10;
/// Each round grants this many leases, and revokes half of those that the round before has granted.
const LEASES_PER_ROUND: u64 = 20;
/// Values are slices of this many random bytes.
const NOISE_BYTES: usize = 1 << 20;

pub struct Writes<'a> {
    shape: &'a Shape,
    rng: Rng,
    noise: Bytes,
    created: u64,
}

pub fn object_key(shape: &Shape, number: u64) -> Bytes {
    let name = if shape.is_ordered { number } else { Rng::new(number).number() };
    format!("{:-<1$}", format!("{}{name:016x}", OBJECTS[0]), shape.key_bytes).into()
}

impl Writes<'_> {
    pub fn new(shape: &Shape) -> Writes<'_> {
        let mut rng = Rng::new(shape.seed).fork();
        let noise = (0..NOISE_BYTES).map(|_| rng.number() as u8).collect();
        Writes { shape, rng, noise, created: 0 }
    }

    /// The calls that must have ended before the round's other writes begin.
    pub fn leases(&self, round: u64) -> Vec<Call> {
        if self.shape.leased_percent == 0 {
            return Vec::new();
        }

        let ids =
            |round: u64| (1..=LEASES_PER_ROUND).map(move |n| (round * LEASES_PER_ROUND + n).cast_signed());
        let grants = ids(round).map(|id| (path::LEASE_GRANT, request::lease_grant(id)));
        let ended = round.checked_sub(1).into_iter().flat_map(ids).step_by(2);
        grants
            .chain(ended.map(|id| (path::LEASE_REVOKE, pb::LeaseRevokeRequest { id }.encode_to_vec())))
            .collect()
    }

    pub fn round(&mut self, round: u64) -> Vec<Call> {
        let shape = self.shape;
        let mut ops = Vec::new();
        while self.created < shape.objects * (round + 1) / shape.rounds {
            if self.rng.below(shape.objects + shape.heartbeats) < shape.heartbeats {
                let key = format!("/h/{:01$}", self.rng.below(shape.hot_keys), shape.key_bytes - 3);
                let size = shape.heartbeat_sizes.pick(&mut self.rng);
                ops.push(self.put(key.into(), size, 0));
                continue;
            }

            ops.push(self.put_object(self.created, round));
            self.created += 1;

            if self.rng.percent(shape.updates_percent) {
                let number = self.rng.below(self.created);
                ops.push(self.put_object(number, round));
            }
            if self.rng.percent(shape.deletions_percent) {
                let key = object_key(shape, self.rng.below(self.created));
                let deletion = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
                ops.push((key, Request::RequestDeleteRange(deletion)));
            }
        }
        transactions(ops, shape.ops_per_call)
    }

    fn put_object(&mut self, number: u64, round: u64) -> (Bytes, Request) {
        let size = self.shape.object_sizes.pick(&mut self.rng);
        let lease = match self.rng.percent(self.shape.leased_percent) {
            true => round * LEASES_PER_ROUND + self.rng.between(1, LEASES_PER_ROUND),
            false => 0,
        };
        self.put(object_key(self.shape, number), size, lease.cast_signed())
    }

    fn put(&mut self, key: Bytes, size: usize, lease: i64) -> (Bytes, Request) {
        let start = self.rng.below((NOISE_BYTES - size) as u64) as usize;
        let value = self.noise.slice(start..start + size);
        (key.clone(), Request::RequestPut(pb::PutRequest { key, value, lease, ..Default::default() }))
    }
}

/// A transaction may write a key only once, so a repeated key ends it early.
fn transactions(ops: Vec<(Bytes, Request)>, ops_max: usize) -> Vec<Call> {
    let mut calls = Vec::new();
    let mut ops = ops.into_iter().peekable();
    while ops.peek().is_some() {
        let mut keys = BTreeSet::new();
        let mut txn = pb::TxnRequest::default();
        let mut bytes = 0;
        while keys.len() < ops_max
            && bytes < CALL_BYTES
            && let Some((_, request)) = ops.next_if(|(key, _)| keys.insert(key.clone()))
        {
            bytes += request.encoded_len();
            txn.success.push(pb::RequestOp { request: Some(request) });
        }
        calls.push((path::TXN, txn.encode_to_vec()));
    }
    calls
}
