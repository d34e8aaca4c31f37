//! Key ranges in the form that requests use, and a test for overlap.

use bytes::Bytes;
use proto::etcdserverpb::{RequestOp, TxnRequest, request_op::Request};

/// The range from `key` to `end` (exclusive). An empty `end` means only `key`, and `\0` means no upper bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys {
    pub key: Bytes,
    pub end: Bytes,
}

impl Keys {
    pub fn one(key: &Bytes) -> Keys {
        Keys { key: key.clone(), end: Bytes::new() }
    }

    pub fn of(key: &Bytes, end: &Bytes) -> Keys {
        Keys { key: key.clone(), end: end.clone() }
    }

    /// Returns the ranges that either branch of a transaction may write.
    pub fn written_by(txn: &TxnRequest) -> Vec<Keys> {
        let mut written = Vec::new();
        for RequestOp { request } in txn.success.iter().chain(&txn.failure) {
            match request {
                Some(Request::RequestPut(put)) => written.push(Keys::one(&put.key)),
                Some(Request::RequestDeleteRange(delete)) => {
                    written.push(Keys::of(&delete.key, &delete.range_end));
                }
                Some(Request::RequestTxn(txn)) => written.extend(Keys::written_by(txn)),
                Some(Request::RequestRange(_)) | None => {}
            }
        }
        written
    }

    /// Returns a copy that does not keep the buffer of the whole request alive.
    pub fn detached(&self) -> Keys {
        Keys { key: Bytes::copy_from_slice(&self.key), end: Bytes::copy_from_slice(&self.end) }
    }

    pub fn overlap(&self, other: &Keys) -> bool {
        self.starts_before_end_of(other) && other.starts_before_end_of(self)
    }

    fn starts_before_end_of(&self, other: &Keys) -> bool {
        match other.end.as_ref() {
            b"" => self.key <= other.key,
            b"\0" => true,
            end => self.key.as_ref() < end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(key: &'static str, end: &'static str) -> Keys {
        Keys { key: key.into(), end: end.into() }
    }

    #[test]
    fn ranges_overlap() {
        for (a, b, overlap) in [
            (("a", ""), ("a", ""), true),
            (("a", ""), ("b", ""), false),
            (("a", "c"), ("b", ""), true),
            (("a", "c"), ("c", ""), false),
            (("a", "c"), ("b", "d"), true),
            (("b", "\0"), ("a", ""), false),
            (("b", "\0"), ("a", "c"), true),
            (("b", "\0"), ("x", ""), true),
        ] {
            let a = keys(a.0, a.1);
            let b = keys(b.0, b.1);
            assert_eq!((a.overlap(&b), b.overlap(&a)), (overlap, overlap), "{a:?} {b:?}");
        }
    }
}
