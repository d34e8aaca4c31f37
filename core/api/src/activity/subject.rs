//! Extracts the key from an encoded request or watch response for the request statistics, without decoding the whole
//! message. A transaction is attributed to its first key.

use proto::{
    fields::{self, Value},
    method::{Kind, Rpc},
};

/// The number of path segments by which keys are grouped. With 2, a prefix looks like `/registry/pods/`.
const DEPTH: usize = 2;

/// Returns the key that an encoded request names, or the empty key if it names none.
pub fn key(rpc: Rpc, request: &[u8]) -> &[u8] {
    use Rpc::{
        Campaign, DeleteRange, Leader, Lock, Observe, Proclaim, Put, Range, RangeStream, Resign, Txn, Unlock,
    };

    // The numbers are paths of protobuf fields. Field 1 of a transaction is a comparison, and fields 1 to 3 of an
    // operation are a range, a put and a deletion.
    let key = match rpc {
        Range | RangeStream | Put | DeleteRange | Lock | Unlock | Campaign | Leader | Observe => {
            fields::bytes(request, &[1])
        }
        Proclaim | Resign => fields::bytes(request, &[1, 1]),
        Txn => match fields::all(request).next() {
            Some((1, Value::Bytes(compare))) => fields::bytes(compare, &[3]),
            Some((_, Value::Bytes(operation))) => {
                (1..=3).find_map(|kind| fields::bytes(operation, &[kind, 1]))
            }
            _ => None,
        },
        _ => None,
    };
    key.unwrap_or_default()
}

/// The key of a request that creates a watcher.
pub fn watched_key(request: &[u8]) -> &[u8] {
    fields::bytes(request, &[1, 1]).unwrap_or_default()
}

/// The key of the first event in a watch response.
pub fn event_key(response: &[u8]) -> &[u8] {
    fields::bytes(response, &[11, 2, 1]).unwrap_or_default()
}

/// True for a watch response that has a `cancel_reason`. That field precedes the events, which need not be walked.
pub fn is_refused_watcher(response: &[u8]) -> bool {
    const CANCEL_REASON: u32 = 6;
    fields::all(response).map(|(number, _)| number).find(|number| *number >= CANCEL_REASON)
        == Some(CANCEL_REASON)
}

/// Returns the prefix under which a key is counted: at most [`DEPTH`] path segments, up to and including a slash. It is
/// empty for a key without a slash.
pub fn folder(key: &[u8]) -> &[u8] {
    let group = mvcc::group_of(key, DEPTH);
    &group[..group.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)]
}

/// True for the frequent calls whose response usually holds at most one value. The request statistics may count only a
/// sample of these calls, but count all other calls exactly.
#[inline]
pub fn is_brief(rpc: Rpc, request: &[u8]) -> bool {
    const KEY_TAG: u8 = 0x0a;
    const RANGE_END_TAG: u8 = 0x12;

    match (rpc, request) {
        // A length below 0x80 is a varint of one byte. Without a `range_end` after the key, the call reads one key.
        (Rpc::Range, [KEY_TAG, length @ ..0x80, rest @ ..]) => {
            rest.get(usize::from(*length)) != Some(&RANGE_END_TAG)
        }
        (Rpc::Txn, _) => !is_compaction(rpc, key(rpc, request)),
        (rpc, _) => {
            matches!(rpc, Rpc::Put | Rpc::DeleteRange | Rpc::LeaseGrant | Rpc::LeaseRevoke)
        }
    }
}

/// True for a `Compact` request, and for the transaction on `compact_rev_key` that kube-apiserver sends before it compacts.
#[inline]
pub fn is_compaction(rpc: Rpc, key: &[u8]) -> bool {
    rpc == Rpc::Compact || rpc == Rpc::Txn && key == b"compact_rev_key"
}

/// True for streams and blocking calls such as `Lock`, whose long duration does not mean that the member is slow.
pub fn waits_by_design(rpc: Rpc) -> bool {
    rpc.kind() == Kind::Bidirectional
        || matches!(rpc, Rpc::Lock | Rpc::Campaign | Rpc::Observe | Rpc::HealthWatch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{
        Message as _,
        etcdserverpb::{self as pb, request_op::Request},
    };

    #[test]
    fn a_folder_has_two_levels_at_most() {
        for (key, expected) in
            [("/a/b/c/d", "/a/b/"), ("/a/b", "/a/"), ("/a", "/"), ("a", ""), ("a/b/c", "a/b/")]
        {
            assert_eq!(folder(key.as_bytes()), expected.as_bytes());
        }
    }

    #[test]
    fn a_transaction_counts_for_its_first_key() {
        let put = Request::RequestPut(pb::PutRequest { key: "put".into(), ..Default::default() });
        let mut txn =
            pb::TxnRequest { failure: vec![pb::RequestOp { request: Some(put) }], ..Default::default() };
        assert_eq!(key(Rpc::Txn, &txn.encode_to_vec()), b"put");
        txn.compare.push(pb::Compare { key: "compared".into(), target: 2, ..Default::default() });
        assert_eq!(key(Rpc::Txn, &txn.encode_to_vec()), b"compared");
    }

    #[test]
    fn a_list_is_never_passed_over() {
        let range = |end: &'static str| pb::RangeRequest {
            key: "k".into(),
            range_end: end.into(),
            limit: 1,
            ..Default::default()
        };
        assert!(
            is_brief(Rpc::Range, &range("").encode_to_vec())
                && !is_brief(Rpc::Range, &range("l").encode_to_vec())
        );
    }
}
