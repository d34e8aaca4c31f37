//! Waits in the [`queue`] of a lock or an election.
//!
//! Each waiter watches only its predecessor, so a deletion wakes one waiter.

use super::recipe::{Step, Subrequest, decode};
use crate::status;
use bytes::Bytes;
use proto::{
    etcdserverpb::{self as pb, watch_create_request::FilterType},
    keys::prefix_range_end,
    mvccpb::event::EventType,
    queue,
};

pub fn watch(key: Bytes, range_end: Bytes, revision: i64, without: Option<FilterType>) -> Subrequest {
    Subrequest::Watch(pb::WatchCreateRequest {
        key,
        range_end,
        start_revision: revision,
        filters: without.into_iter().map(|filter| filter as i32).collect(),
        ..Default::default()
    })
}

/// Returns a watch for puts under `prefix`, the prefix of a lock's or election's keys, from `revision` on.
pub fn watch_all(prefix: &Bytes, revision: i64) -> Subrequest {
    watch(prefix.clone(), prefix_range_end(prefix).into(), revision, Some(FilterType::Nodelete))
}

/// Waits for a client's turn at a lock or election: until all keys under `prefix` that were created before the client's own
/// key are deleted.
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
        Step::Request(Subrequest::Range(queue::predecessor(&self.prefix, self.revision)))
    }

    /// Handles the response to this waiter's Range or Watch request for the key ahead of it in the queue, and returns the
    /// next step. Returns `None` once no key is ahead of it.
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
    use proto::mvccpb::KeyValue;
    use queue::{key, owner, prefix};

    fn encode(message: &impl Message) -> Bytes {
        message.encode_to_vec().into()
    }

    #[test]
    fn keys_are_named_as_go_prints_leases() {
        assert_eq!(key(b"a/b", 0x2040), "a/b/2040");
        assert_eq!(key(b"", -5), "/-5");
        assert_eq!(owner(&prefix(b"m")).range_end, "m0");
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
