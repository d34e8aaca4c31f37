//! The queue behind a lock and an election: keys under one prefix, of which the one created first owns.
//!
//! It never asks anything itself: it says which request comes next and what an answer means. Whoever waits watches the
//! one before it alone, so one end wakes one waiter.

use super::{
    errands::{Ask, Step, decoded},
    status,
};
use bytes::Bytes;
use proto::{
    etcdserverpb::{
        self as pb, compare, range_request, request_op::Request, response_op::Response,
        watch_create_request::FilterType,
    },
    mvccpb::{KeyValue, event::EventType},
};

/// Where the keys of a queue's members begin.
pub fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// The key by which the owner of a lease stands in the queue.
pub fn key(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}

/// All keys of a queue, as requests have a range.
fn all(prefix: &Bytes) -> (Bytes, Bytes) {
    let mut end = prefix.to_vec();
    // The prefix ends in a slash.
    *end.last_mut().expect("a slash") += 1;
    (prefix.clone(), end.into())
}

/// The first of a queue: its owner.
pub fn owner(prefix: &Bytes) -> pb::RangeRequest {
    let (key, range_end) = all(prefix);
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

/// Does `then` if the key was created at this revision (0: if there is none), `otherwise` if not.
pub fn if_created(key: &Bytes, revision: i64, then: Vec<Request>, otherwise: Vec<Request>) -> Ask {
    let operations = |all: Vec<_>| all.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
    Ask::Txn(pb::TxnRequest {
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
pub fn leave(key: &Bytes, revision: i64) -> Ask {
    let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
    if_created(key, revision, vec![Request::RequestDeleteRange(delete)], Vec::new())
}

/// True if a read of a waiter's key found the one created at `revision`. A key that was created again is further back in the queue.
pub fn has_kept_place(own: &pb::RangeResponse, revision: i64) -> bool {
    own.kvs.first().is_some_and(|kv| kv.create_revision == revision)
}

/// Takes a place in the queue, or finds the one that this lease has already; and does the same besides in either case.
pub fn enter(key: &Bytes, value: Bytes, lease: i64, besides: Option<Request>) -> Ask {
    let with = |first| [first].into_iter().chain(besides.clone()).collect();
    if_created(key, 0, with(put(key, value, lease)), with(Request::RequestRange(get(key))))
}

/// When the key was created by which somebody has entered.
pub fn created(entered: &pb::TxnResponse) -> i64 {
    let before = entered.responses.first().and_then(found).filter(|_| !entered.succeeded);
    before.map_or(entered.header.unwrap_or_default().revision, |own| own.create_revision)
}

/// The first that an operation has found, if it was a range.
pub fn found(answer: &pb::ResponseOp) -> Option<&KeyValue> {
    match answer.response.as_ref()? {
        Response::ResponseRange(range) => range.kvs.first(),
        _ => None,
    }
}

/// Watches one key, or a range, from this revision on.
pub fn watch(key: Bytes, range_end: Bytes, revision: i64, without: Option<FilterType>) -> Ask {
    Ask::Watch(pb::WatchCreateRequest {
        key,
        range_end,
        start_revision: revision,
        filters: without.into_iter().map(|filter| filter as i32).collect(),
        ..Default::default()
    })
}

/// Watches for the first key of a queue.
pub fn watch_all(prefix: &Bytes, revision: i64) -> Ask {
    let (key, range_end) = all(prefix);
    watch(key, range_end, revision, Some(FilterType::Nodelete))
}

/// A wait for all those before one to be gone.
#[derive(Debug)]
pub struct Wait {
    prefix: Bytes,
    /// When its own key was created.
    revision: i64,
    watches: bool,
}

impl Wait {
    pub fn new(prefix: Bytes, revision: i64) -> Wait {
        Wait { prefix, revision, watches: false }
    }

    /// Looks for the last one before it.
    pub fn look(&mut self) -> Step {
        self.watches = false;
        Step::Ask(Ask::Range(pb::RangeRequest {
            sort_order: range_request::SortOrder::Descend as i32,
            max_create_revision: self.revision - 1,
            keys_only: true,
            ..owner(&self.prefix)
        }))
    }

    /// What comes after an answer; `None`: nobody is before it any more.
    pub fn next(&mut self, answer: Bytes) -> Option<Step> {
        if !self.watches {
            let found: pb::RangeResponse = decoded(answer);
            let revision = found.header.unwrap_or_default().revision;
            let last = found.kvs.into_iter().next()?;
            self.watches = true;
            return Some(Step::Ask(watch(last.key, Bytes::new(), revision + 1, Some(FilterType::Noput))));
        }
        let seen: pb::WatchResponse = decoded(answer);
        if !seen.cancel_reason.is_empty() {
            return Some(Step::Fail(status::new(status::UNKNOWN, &seen.cancel_reason)));
        }
        // Canceled: what happened meanwhile is compacted away, and only a look tells.
        let gone = seen.canceled || seen.events.iter().any(|event| event.r#type() == EventType::Delete);
        Some(if gone { self.look() } else { Step::WAIT })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    fn answer(message: &impl Message) -> Bytes {
        message.encode_to_vec().into()
    }

    #[test]
    fn keys_are_named_as_go_prints_leases() {
        assert_eq!(key(b"a/b", 0x2040), "a/b/2040");
        assert_eq!(key(b"", -5), "/-5");
        assert_eq!(all(&prefix(b"m")), ("m/".into(), "m0".into()));
    }

    #[test]
    fn a_wait_looks_again_when_its_watch_is_compacted() {
        let mut wait = Wait::new("m/".into(), 9);
        let look = wait.look();
        let Step::Ask(Ask::Range(range)) = &look else { panic!("{look:?}") };
        assert_eq!((range.max_create_revision, range.limit), (8, 1));

        let header = Some(pb::ResponseHeader { revision: 20, ..Default::default() });
        let kvs = vec![KeyValue { key: "m/1".into(), ..Default::default() }];
        let step = wait.next(answer(&pb::RangeResponse { header, kvs, ..Default::default() }));
        let Some(Step::Ask(Ask::Watch(watch))) = step else { panic!("{step:?}") };
        assert_eq!((&watch.key[..], watch.start_revision), (&b"m/1"[..], 21));

        let created = pb::WatchResponse { created: true, ..Default::default() };
        assert_eq!(wait.next(answer(&created)), Some(Step::WAIT));
        let compacted = pb::WatchResponse { canceled: true, compact_revision: 30, ..Default::default() };
        assert_eq!(wait.next(answer(&compacted)), Some(look));
        assert_eq!(wait.next(answer(&pb::RangeResponse::default())), None, "nobody is before it");
    }
}
