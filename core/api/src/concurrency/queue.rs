//! The queue behind a lock or an election: the keys under one prefix, ordered by create revision.
//!
//! Each waiter watches only its predecessor, so a deletion wakes one waiter.

use super::recipe::{Step, Subrequest, decode};
use crate::status;
use bytes::Bytes;
use proto::{
    etcdserverpb::{
        self as pb, compare, range_request, request_op::Request, response_op::Response,
        watch_create_request::FilterType,
    },
    mvccpb::{KeyValue, event::EventType},
};

pub fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// The key of the waiter with this lease. The ID is formatted as by Go's `%x`.
pub fn key(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}

/// Returns the `key` and `range_end` that cover a queue.
fn key_range(prefix: &Bytes) -> (Bytes, Bytes) {
    let mut end = prefix.to_vec();
    *end.last_mut().expect("a slash") += 1;
    (prefix.clone(), end.into())
}

/// Reads the oldest key of a queue.
pub fn owner(prefix: &Bytes) -> pb::RangeRequest {
    let (key, range_end) = key_range(prefix);
    pb::RangeRequest {
        key,
        range_end,
        limit: 1,
        sort_order: range_request::SortOrder::Ascend as i32,
        sort_target: range_request::SortTarget::Create as i32,
        ..Default::default()
    }
}

pub fn get(key: &Bytes) -> pb::RangeRequest {
    pb::RangeRequest { key: key.clone(), ..Default::default() }
}

/// Runs `then` if the key was created at `revision`, and `otherwise` if not. Revision 0 matches a missing key.
pub fn if_created(key: &Bytes, revision: i64, then: Vec<Request>, otherwise: Vec<Request>) -> Subrequest {
    let operations = |all: Vec<_>| all.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    Subrequest::Txn(pb::TxnRequest {
        compare: vec![pb::Compare {
            result: compare::CompareResult::Equal as i32,
            target: compare::CompareTarget::Create as i32,
            key: key.clone(),
            target_union: Some(compare::TargetUnion::CreateRevision(revision)),
            ..Default::default()
        }],
        success: operations(then),
        failure: operations(otherwise),
    })
}

pub fn put(key: &Bytes, value: Bytes, lease: i64) -> Request {
    Request::RequestPut(pb::PutRequest { key: key.clone(), value, lease, ..Default::default() })
}

/// Deletes a waiter's key, unless a later call has created it again.
pub fn leave(key: &Bytes, revision: i64) -> Subrequest {
    let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
    if_created(key, revision, vec![Request::RequestDeleteRange(delete)], Vec::new())
}

/// True if the waiter's key, as read in `own`, still has the create revision `revision`. A key that was deleted and
/// created again has lost its place in the queue.
pub fn has_kept_place(own: &pb::RangeResponse, revision: i64) -> bool {
    own.kvs.first().is_some_and(|kv| kv.create_revision == revision)
}

/// Creates the waiter's key, or reads it if it exists. `extra` runs afterwards in both cases.
pub fn enter(key: &Bytes, value: Bytes, lease: i64, extra: Option<Request>) -> Subrequest {
    let with = |first| [first].into_iter().chain(extra.clone()).collect();
    if_created(key, 0, with(put(key, value, lease)), with(Request::RequestRange(get(key))))
}

/// Returns the create revision of the waiter's key from the response to [`enter`].
pub fn create_revision(entered: &pb::TxnResponse) -> i64 {
    if !entered.succeeded
        && let Some(existing) = entered.responses.first().and_then(first_kv)
    {
        return existing.create_revision;
    }
    entered.header.unwrap_or_default().revision
}

/// Returns the first key of a range response within a transaction.
pub fn first_kv(response: &pb::ResponseOp) -> Option<&KeyValue> {
    match response.response.as_ref()? {
        Response::ResponseRange(range) => range.kvs.first(),
        _ => None,
    }
}

pub fn watch(key: Bytes, range_end: Bytes, revision: i64, without: Option<FilterType>) -> Subrequest {
    Subrequest::Watch(pb::WatchCreateRequest {
        key,
        range_end,
        start_revision: revision,
        filters: without.into_iter().map(|filter| filter as i32).collect(),
        ..Default::default()
    })
}

/// Watches for keys that are put into a queue.
pub fn watch_all(prefix: &Bytes, revision: i64) -> Subrequest {
    let (key, range_end) = key_range(prefix);
    watch(key, range_end, revision, Some(FilterType::Nodelete))
}

/// Waits until all older keys of a queue are deleted.
#[derive(Debug)]
pub struct Waiter {
    prefix: Bytes,
    /// The create revision of the waiter's key.
    revision: i64,
    is_watching: bool,
}

impl Waiter {
    pub fn new(prefix: Bytes, revision: i64) -> Waiter {
        Waiter { prefix, revision, is_watching: false }
    }

    /// Returns the request that reads the waiter's predecessor: the newest key that is older than the waiter's own.
    pub fn lookup(&mut self) -> Step {
        self.is_watching = false;
        Step::Request(Subrequest::Range(pb::RangeRequest {
            sort_order: range_request::SortOrder::Descend as i32,
            max_create_revision: self.revision - 1,
            keys_only: true,
            ..owner(&self.prefix)
        }))
    }

    /// Returns `None` when no predecessor is left.
    pub fn on_response(&mut self, response: Bytes) -> Option<Step> {
        if !self.is_watching {
            let found: pb::RangeResponse = decode(response);
            let revision = found.header.unwrap_or_default().revision;
            let last = found.kvs.into_iter().next()?;
            self.is_watching = true;
            return Some(Step::Request(watch(last.key, Bytes::new(), revision + 1, Some(FilterType::Noput))));
        }

        let response: pb::WatchResponse = decode(response);
        if !response.cancel_reason.is_empty() {
            return Some(Step::Fail(status::new(status::UNKNOWN, &response.cancel_reason)));
        }

        // A cancellation without a reason means that the watch's events were compacted. The predecessor's deletion may
        // be among those events, so look the predecessor up again.
        let gone =
            response.canceled || response.events.iter().any(|event| event.r#type() == EventType::Delete);
        Some(if gone { self.lookup() } else { Step::WAIT })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    fn encode(message: &impl Message) -> Bytes {
        message.encode_to_vec().into()
    }

    #[test]
    fn keys_are_named_as_go_prints_leases() {
        assert_eq!(key(b"a/b", 0x2040), "a/b/2040");
        assert_eq!(key(b"", -5), "/-5");
        assert_eq!(key_range(&prefix(b"m")), ("m/".into(), "m0".into()));
    }

    #[test]
    fn a_wait_looks_again_when_its_watch_is_compacted() {
        let mut waiter = Waiter::new("m/".into(), 9);
        let lookup = waiter.lookup();
        let Step::Request(Subrequest::Range(range)) = &lookup else { panic!("{lookup:?}") };
        assert_eq!((range.max_create_revision, range.limit), (8, 1));

        let header = Some(pb::ResponseHeader { revision: 20, ..Default::default() });
        let kvs = vec![KeyValue { key: "m/1".into(), ..Default::default() }];
        let step = waiter.on_response(encode(&pb::RangeResponse { header, kvs, ..Default::default() }));
        let Some(Step::Request(Subrequest::Watch(watch))) = step else { panic!("{step:?}") };
        assert_eq!((&watch.key[..], watch.start_revision), (&b"m/1"[..], 21));

        let created = pb::WatchResponse { created: true, ..Default::default() };
        assert_eq!(waiter.on_response(encode(&created)), Some(Step::WAIT));
        let compacted = pb::WatchResponse { canceled: true, compact_revision: 30, ..Default::default() };
        assert_eq!(waiter.on_response(encode(&compacted)), Some(lookup));
        assert_eq!(waiter.on_response(encode(&pb::RangeResponse::default())), None, "nobody is before it");
    }
}
