//! `--namespace`: adds a prefix to every key in a request and strips it from every key in a response.

use bytes::{Bytes, BytesMut};
use client::prefix_range_end;
use proto::{
    etcdserverpb::{
        LeaseTimeToLiveResponse, RangeResponse, RequestOp, ResponseOp, TxnRequest, TxnResponse,
        request_op::Request, response_op::Response,
    },
    mvccpb::KeyValue,
};

#[derive(Clone, Debug, Default)]
pub struct Namespace(Bytes);

impl Namespace {
    pub fn new(prefix: impl Into<Bytes>) -> Namespace {
        Namespace(prefix.into())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the prefix to a request's key and range end.
    pub fn add_prefix(&self, key: &mut Bytes, end: &mut Bytes) {
        if self.is_empty() {
            return;
        }

        *key = self.prefixed(key);
        match end.as_ref() {
            b"" => {}
            // An unbounded range stops at the end of the namespace.
            b"\0" => *end = prefix_range_end(&self.0).into(),
            _ => *end = self.prefixed(end),
        }
    }

    fn prefixed(&self, key: &[u8]) -> Bytes {
        let mut whole = BytesMut::with_capacity(self.0.len() + key.len());
        whole.extend_from_slice(&self.0);
        whole.extend_from_slice(key);
        whole.freeze()
    }

    pub fn prefix_txn(&self, txn: &mut TxnRequest) {
        for compare in &mut txn.compare {
            self.add_prefix(&mut compare.key, &mut compare.range_end);
        }
        for part in txn.success.iter_mut().chain(&mut txn.failure) {
            self.prefix_op(part);
        }
    }

    fn prefix_op(&self, part: &mut RequestOp) {
        match &mut part.request {
            Some(Request::RequestRange(range)) => self.add_prefix(&mut range.key, &mut range.range_end),
            Some(Request::RequestPut(put)) => self.add_prefix(&mut put.key, &mut Bytes::new()),
            Some(Request::RequestDeleteRange(delete)) => {
                self.add_prefix(&mut delete.key, &mut delete.range_end)
            }
            Some(Request::RequestTxn(txn)) => self.prefix_txn(txn),
            None => {}
        }
    }

    pub fn strip_pairs<'a>(&self, pairs: impl IntoIterator<Item = &'a mut KeyValue>) {
        for pair in pairs {
            self.strip_key(&mut pair.key);
        }
    }

    pub fn strip_key(&self, key: &mut Bytes) {
        if key.starts_with(&self.0) {
            *key = key.slice(self.0.len()..);
        }
    }

    pub fn strip_range(&self, mut range: RangeResponse) -> RangeResponse {
        self.strip_pairs(&mut range.kvs);
        range
    }

    pub fn strip_txn(&self, txn: &mut TxnResponse) {
        for ResponseOp { response } in &mut txn.responses {
            match response {
                Some(Response::ResponseRange(range)) => self.strip_pairs(&mut range.kvs),
                Some(Response::ResponsePut(put)) => self.strip_pairs(&mut put.prev_kv),
                Some(Response::ResponseDeleteRange(delete)) => self.strip_pairs(&mut delete.prev_kvs),
                Some(Response::ResponseTxn(txn)) => self.strip_txn(txn),
                None => {}
            }
        }
    }

    /// Strips the prefix from a lease's keys, and hides the keys outside the namespace.
    pub fn strip_lease(&self, lease: &mut LeaseTimeToLiveResponse) {
        lease.keys.retain(|key| key.starts_with(&self.0));
        for key in &mut lease.keys {
            self.strip_key(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefixed(namespace: &Namespace, key: &'static str, end: &'static str) -> (Bytes, Bytes) {
        let mut key = key.into();
        let mut end = end.into();
        namespace.add_prefix(&mut key, &mut end);
        (key, end)
    }

    #[test]
    fn ranges_stay_inside() {
        let namespace = Namespace::new("pfx/");
        for (key, end, expected) in [
            ("a", "", ("pfx/a", "")),
            ("a", "c", ("pfx/a", "pfx/c")),
            ("a", "\0", ("pfx/a", "pfx0")),
            ("", "\0", ("pfx/", "pfx0")),
        ] {
            assert_eq!(prefixed(&namespace, key, end), (expected.0.into(), expected.1.into()));
        }
        assert_eq!(prefixed(&Namespace::default(), "a", "\0"), ("a".into(), "\0".into()));
        assert_eq!(prefixed(&Namespace::new(b"\xff\xff".as_slice()), "a", "\0").1, "\0");
    }

    #[test]
    fn a_lease_shows_its_keys_of_the_namespace() {
        let keys = ["a/1", "b/2", "a/3"].map(Bytes::from).into();
        let mut lease = LeaseTimeToLiveResponse { keys, ..LeaseTimeToLiveResponse::default() };
        Namespace::new("a/").strip_lease(&mut lease);
        assert_eq!(lease.keys, ["1", "3"]);
    }
}
