//! The keys of one Kubernetes resource, and the requests that an API server makes for them.
//!
//! Objects are numbered from 0. A value begins with the scheduled time of its write, from which watchers compute delays.

use prost::{Message, bytes::Bytes};
use proto::etcdserverpb::{self as pb, compare, request_op::Request, watch_request};
use seeded::Rng;
use std::time::Duration;

/// The length of the object's number at the end of a key.
const DIGITS: usize = 9;

#[derive(Debug)]
pub struct Resource {
    /// The common prefix of the keys, without the final slash.
    prefix: String,
    /// The number of objects that exist before the measurement.
    pub initial_objects: usize,
    /// Random bytes, so that a compressing file system gains nothing.
    value: Vec<u8>,
    /// A linearizable get of the prefix itself. No such key exists, so the response has only the revision.
    pub revision_read: Vec<u8>,
}

impl Resource {
    pub fn new(name: &str, initial_objects: usize, value_bytes: usize) -> Resource {
        let mut numbers = Rng::default();
        let value = (0..value_bytes).map(|_| numbers.below(256) as u8).collect();
        let prefix = format!("/registry/{name}");
        let read = pb::RangeRequest { key: prefix.clone().into(), limit: 1, ..Default::default() };
        Resource { prefix, initial_objects, value, revision_read: read.encode_to_vec() }
    }

    pub fn value_bytes(&self) -> usize {
        self.value.len()
    }

    fn key(&self, object: usize) -> Bytes {
        format!("{}/object-{object:0DIGITS$}", self.prefix).into()
    }

    fn range(&self) -> (Bytes, Bytes) {
        (format!("{}/", self.prefix).into(), format!("{}0", self.prefix).into())
    }

    /// A transaction that puts the object if it was last modified at `revision` (0 to create it).
    pub fn write(&self, object: usize, revision: u64, lease: i64, due: Duration) -> Vec<u8> {
        let key = self.key(object);
        let time = (due.as_millis() as u64).to_le_bytes();
        let value = [&time, &self.value[time.len()..]].concat().into();
        let put = pb::PutRequest { key: key.clone(), value, lease, ..Default::default() };
        transaction(key, revision, Request::RequestPut(put))
    }

    /// A transaction that deletes the object if it was last modified at `revision`.
    pub fn delete(&self, object: usize, revision: u64) -> Vec<u8> {
        let key = self.key(object);
        let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
        transaction(key, revision, Request::RequestDeleteRange(delete))
    }

    pub fn list(&self) -> Vec<u8> {
        let (key, range_end) = self.range();
        pb::RangeRequest { key, range_end, ..Default::default() }.encode_to_vec()
    }

    /// A watch of the changes after `revision`.
    pub fn watch(&self, revision: u64) -> Vec<u8> {
        let (key, range_end) = self.range();
        let create = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: revision as i64 + 1,
            progress_notify: true,
            ..Default::default()
        };
        pb::WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) }
            .encode_to_vec()
    }
}

/// The transaction has no failure branch: after a conflict, an API server reads the object from its cache.
fn transaction(key: Bytes, revision: u64, request: Request) -> Vec<u8> {
    let compare = pb::Compare {
        result: compare::CompareResult::Equal as i32,
        target: compare::CompareTarget::Mod as i32,
        key,
        target_union: Some(compare::TargetUnion::ModRevision(revision as i64)),
        ..Default::default()
    };
    let success = vec![pb::RequestOp { request: Some(request) }];
    pb::TxnRequest { compare: vec![compare], success, failure: Vec::new() }.encode_to_vec()
}

pub fn progress_request() -> Vec<u8> {
    let request = watch_request::RequestUnion::ProgressRequest(pb::WatchProgressRequest::default());
    pb::WatchRequest { request_union: Some(request) }.encode_to_vec()
}

/// The number of the object with this key.
pub fn object(key: &[u8]) -> Option<usize> {
    str::from_utf8(key.last_chunk::<DIGITS>()?).ok()?.parse().ok()
}

/// The scheduled time of the write of this value.
pub fn written_at(value: &[u8]) -> Duration {
    Duration::from_millis(value.first_chunk().copied().map_or(0, u64::from_le_bytes))
}
