//! Describes the child span of a call, with etcd's names and attributes. Stored values are never included.

use otlp::messages::KeyValue;
use proto::{
    Message,
    etcdserverpb::{
        CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
        LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchRequest,
        request_op::Request, watch_request::RequestUnion,
    },
    method::Rpc,
};

#[derive(Debug, PartialEq)]
pub struct Operation {
    pub name: &'static str,
    pub attributes: Vec<KeyValue>,
    /// True if the operation is a raft proposal.
    pub proposes: bool,
    /// True if the span ends with the call instead of with the next response.
    pub ends_with_call: bool,
}

/// Describes the operation that a request of the method `rpc` starts. Returns `None` if the request has no child span
/// or cannot be decoded, or is a very long transaction.
pub fn of(rpc: Rpc, body: &[u8]) -> Option<Operation> {
    let read = |name, attributes| Operation { name, attributes, proposes: false, ends_with_call: false };
    let write = |name, attributes| Operation { proposes: true, ..read(name, attributes) };

    Some(match rpc {
        Rpc::Range => {
            let request = RangeRequest::decode(body).ok()?;
            let mut attributes = range(&request);
            attributes.push(KeyValue::new("keys_only", request.keys_only));
            read("range", attributes)
        }
        Rpc::RangeStream => read("range_streaming", range(&RangeRequest::decode(body).ok()?)),
        Rpc::Put => write("put", vec![KeyValue::new("key", &PutRequest::decode(body).ok()?.key)]),
        Rpc::DeleteRange => {
            let request = DeleteRangeRequest::decode(body).ok()?;
            let attributes = [("range_begin", &request.key), ("range_end", &request.range_end)];
            write("delete_range", attributes.map(|(name, key)| KeyValue::new(name, key)).to_vec())
        }
        Rpc::Txn if !proto::txn::is_short(&body.to_vec().into()) => return None,
        Rpc::Txn => {
            let request = TxnRequest::decode(body).ok()?;
            let reads = reads_only(&request);
            Operation { proposes: !reads, ..read("txn", txn(&request, reads)) }
        }
        Rpc::Compact => {
            let request = CompactionRequest::decode(body).ok()?;
            let attributes =
                vec![KeyValue::new("is_physical", request.physical), KeyValue::new("rev", request.revision)];
            write("compact", attributes)
        }
        Rpc::LeaseGrant => {
            let request = LeaseGrantRequest::decode(body).ok()?;
            write("lease_grant", vec![KeyValue::new("id", request.id), KeyValue::new("ttl", request.ttl)])
        }
        Rpc::LeaseRevoke => {
            write("lease_revoke", vec![KeyValue::new("id", LeaseRevokeRequest::decode(body).ok()?.id)])
        }
        Rpc::LeaseKeepAlive => {
            read("lease_renew", vec![KeyValue::new("id", LeaseKeepAliveRequest::decode(body).ok()?.id)])
        }
        Rpc::Watch => match WatchRequest::decode(body).ok()?.request_union? {
            RequestUnion::CreateRequest(request) => {
                let attributes = vec![
                    KeyValue::new("key", &request.key),
                    KeyValue::new("range_end", &request.range_end),
                    KeyValue::new("start_rev", request.start_revision),
                    KeyValue::new("progress_notify", request.progress_notify),
                    KeyValue::new("prev_kv", request.prev_kv),
                    KeyValue::new("fragment", request.fragment),
                ];
                Operation { ends_with_call: true, ..read("watch", attributes) }
            }
            _ => return None,
        },
        _ => return None,
    })
}

fn range(request: &RangeRequest) -> Vec<KeyValue> {
    vec![
        KeyValue::new("range_begin", &request.key),
        KeyValue::new("range_end", &request.range_end),
        KeyValue::new("rev", request.revision),
        KeyValue::new("limit", request.limit),
        KeyValue::new("count_only", request.count_only),
    ]
}

fn txn(request: &TxnRequest, reads_only: bool) -> Vec<KeyValue> {
    let TxnRequest { compare, success, failure } = request;
    let key = compare.iter().map(|Compare { key, .. }| key).find(|key| !key.is_empty());
    let first_key = success.iter().filter_map(key_of).find(|key| !key.is_empty());
    let lease = success.iter().find_map(|op| match &op.request {
        Some(Request::RequestPut(put)) => Some(put.lease),
        _ => None,
    });

    let none = bytes::Bytes::new();
    vec![
        KeyValue::new("compare_first_key", key.unwrap_or(&none)),
        KeyValue::new("success_first_key", first_key.unwrap_or(&none)),
        KeyValue::new("success_first_type", success.iter().find_map(kind_of).unwrap_or_default()),
        KeyValue::new("success_first_lease", lease.unwrap_or(-1)),
        KeyValue::new("compare_len", compare.len() as i64),
        KeyValue::new("success_len", success.len() as i64),
        KeyValue::new("failure_len", failure.len() as i64),
        KeyValue::new("read_only", reads_only),
    ]
}

fn key_of(op: &RequestOp) -> Option<&bytes::Bytes> {
    match op.request.as_ref()? {
        Request::RequestPut(request) => Some(&request.key),
        Request::RequestRange(request) => Some(&request.key),
        Request::RequestDeleteRange(request) => Some(&request.key),
        Request::RequestTxn(_) => None,
    }
}

fn kind_of(op: &RequestOp) -> Option<&'static str> {
    Some(match op.request.as_ref()? {
        Request::RequestPut(_) => "put",
        Request::RequestRange(_) => "range",
        Request::RequestDeleteRange(_) => "delete_range",
        Request::RequestTxn(_) => "txn",
    })
}

/// True if the transaction contains only ranges. As in etcd, a nested transaction counts as a write.
fn reads_only(request: &TxnRequest) -> bool {
    let mut operations = request.success.iter().chain(&request.failure);
    operations.all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(rpc: Rpc, request: &impl Message) -> String {
        let Some(Operation { name, attributes, proposes, .. }) = of(rpc, &request.encode_to_vec()) else {
            return "none".to_owned();
        };
        let attribute = |KeyValue { key, value }: &KeyValue| {
            let value = value.as_ref().and_then(|value| value.value.as_ref());
            format!("{key}={:?}", value.expect("always there"))
        };
        let attributes: Vec<String> = attributes.iter().map(attribute).collect();
        format!("{name} {} {}", if proposes { "writes" } else { "reads" }, attributes.join(" "))
    }

    /// Attributes are those that etcd 3.7.1 has exported for the same requests.
    #[test]
    fn operations_have_etcds_attributes() {
        let put = PutRequest { key: "a".into(), value: "secret".into(), lease: 7, ..Default::default() };
        assert_eq!(shown(Rpc::Put, &put), "put writes key=Text(\"a\")");
        let range = RangeRequest { key: "a".into(), range_end: "b".into(), limit: 3, ..Default::default() };
        assert_eq!(
            shown(Rpc::Range, &range),
            "range reads range_begin=Text(\"a\") range_end=Text(\"b\") rev=Number(0) limit=Number(3) \
             count_only=Flag(false) keys_only=Flag(false)"
        );
        let txn = TxnRequest {
            compare: vec![Compare { key: "c".into(), ..Default::default() }],
            success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
            failure: Vec::new(),
        };
        assert_eq!(
            shown(Rpc::Txn, &txn),
            "txn writes compare_first_key=Text(\"c\") success_first_key=Text(\"a\") success_first_type=Text(\"put\") \
             success_first_lease=Number(7) compare_len=Number(1) success_len=Number(1) failure_len=Number(0) \
             read_only=Flag(false)"
        );
        assert_eq!(shown(Rpc::Status, &txn), "none");
    }
}
