//! The keys that a call has touched. Requests are decoded as the API decodes them, so no encoding can hide a key.

use super::json::Json;
use bytes::Bytes;
use messages::moves::{Rule, Side, Stage};
use proto::{
    Message,
    etcdserverpb::{self as pb, request_op::Request},
    fields::{self, Value},
    method::Rpc,
    v3electionpb as election, v3lockpb as lock,
};
use state::command::Put;

// Fields of `TxnResponse`, `ResponseOp` and `DeleteRangeResponse`.
pub const SUCCEEDED_FIELD: u32 = 2;
const RESPONSES_FIELD: u32 = 3;
const RESPONSE_DELETE_FIELD: u32 = 3;
const RESPONSE_TXN_FIELD: u32 = 4;
const DELETED_FIELD: u32 = 2;

pub struct Touch {
    op: &'static str,
    key: Bytes,
    range_end: Bytes,
    lease: i64,
    deleted: Option<u64>,
    /// The stage that the put of a move's rule sets.
    stage: Option<Stage>,
}

impl Touch {
    pub fn new(op: &'static str, key: Bytes, range_end: Bytes) -> Touch {
        Touch { op, key, range_end, lease: 0, deleted: None, stage: None }
    }

    fn leased(op: &'static str, key: Bytes, lease: i64) -> Touch {
        Touch { lease, ..Touch::new(op, key, Bytes::new()) }
    }

    fn put(key: Bytes, value: &[u8], lease: i64) -> Touch {
        let stage = Side::of_key(&key).and_then(|_| Rule::of_value(value)).map(|rule| rule.stage);
        Touch { stage, ..Touch::leased("put", key, lease) }
    }

    fn deletion(request: pb::DeleteRangeRequest, response: Option<&[u8]>) -> Touch {
        let deleted = response.map(|response| fields::number(response, DELETED_FIELD).unwrap_or(0));
        Touch { deleted, ..Touch::new("delete", request.key, request.range_end) }
    }

    pub fn is_write(&self) -> bool {
        matches!(self.op, "put" | "delete")
    }

    /// True if all its keys begin with `prefix`, which is UTF-8 and not empty.
    pub fn is_within(&self, prefix: &[u8]) -> bool {
        // The `range_end` of a prefix has its last byte incremented. UTF-8 has no byte 0xff, so that cannot overflow.
        let is_end = |end: &[u8]| match (end.split_last(), prefix.split_last()) {
            (Some((last, start)), Some((before, same))) => start == same && *last == before + 1,
            _ => false,
        };
        self.key.starts_with(prefix)
            && (self.range_end.is_empty() || self.range_end.starts_with(prefix) || is_end(&self.range_end))
    }

    pub fn write(&self, json: &mut Json) {
        json.raw("{\"op\":\"").raw(self.op).raw("\"").text("key", &self.key);
        if !self.range_end.is_empty() {
            json.text("range_end", &self.range_end);
        }
        if self.lease != 0 {
            json.id("lease", self.lease as u64);
        }
        if let Some(deleted) = self.deleted {
            json.number("deleted", deleted as i64);
        }
        if let Some(stage) = self.stage {
            json.word("stage", stage.name());
        }
        json.raw("}");
    }
}

/// Adds the keys of a call to `found`. `response` may be cut short. Returns false for a transaction that cannot write.
pub fn collect(rpc: Rpc, body: &Bytes, response: Option<&[u8]>, found: &mut Vec<Touch>) -> bool {
    let leader = |key: Option<election::LeaderKey>| key.unwrap_or_default().key;
    found.push(match rpc {
        Rpc::Put => {
            let put = Put::read(body).unwrap_or_default();
            Touch::put(body.slice_ref(put.key), put.value, put.lease)
        }
        Rpc::DeleteRange => Touch::deletion(decode(body), response),
        Rpc::Range | Rpc::RangeStream => read(decode(body)),
        Rpc::Txn => {
            let Ok(txn) = proto::txn::decode(body.clone()) else { return true };
            let may_write = !state::kv::is_read_only(&txn);
            transaction(txn, response, may_write, found);
            return may_write;
        }
        Rpc::Lock => {
            let lock::LockRequest { name, lease } = decode(body);
            Touch::leased("lock", name, lease)
        }
        Rpc::Campaign => {
            let election::CampaignRequest { name, lease, .. } = decode(body);
            Touch::leased("lock", name, lease)
        }
        Rpc::Unlock => Touch::leased("delete", decode::<lock::UnlockRequest>(body).key, 0),
        Rpc::Resign => Touch::leased("delete", leader(decode::<election::ResignRequest>(body).leader), 0),
        Rpc::Proclaim => Touch::leased("put", leader(decode::<election::ProclaimRequest>(body).leader), 0),
        Rpc::Leader | Rpc::Observe => Touch::leased("get", decode::<election::LeaderRequest>(body).name, 0),
        _ => return true,
    });
    true
}

/// True if a request has so many list elements that it is costly to decode.
pub fn is_long(rpc: Rpc, body: &Bytes) -> bool {
    match rpc {
        Rpc::Txn => !proto::txn::is_short(body),
        Rpc::MemberAdd | Rpc::MemberUpdate => fields::count(body) > proto::txn::UNCHECKED_ITEMS_MAX,
        _ => false,
    }
}

/// A request that cannot be decoded has failed, and is shown as empty.
pub fn decode<M: Message + Default>(body: &Bytes) -> M {
    M::decode(body.clone()).unwrap_or_default()
}

fn read(request: pb::RangeRequest) -> Touch {
    Touch::new("get", request.key, request.range_end)
}

/// Adds the branch that has run, or both if the response does not tell. A write that has succeeded needs no comparisons.
fn transaction(txn: pb::TxnRequest, response: Option<&[u8]>, may_write: bool, found: &mut Vec<Touch>) {
    let succeeded = response.map(|response| fields::number(response, SUCCEEDED_FIELD) == Some(1));
    if succeeded != Some(true) || !may_write {
        found.extend(
            txn.compare.into_iter().map(|compare| Touch::new("compare", compare.key, compare.range_end)),
        );
    }

    let branches = [(txn.success, true), (txn.failure, false)];
    let operations = branches.into_iter().filter(|(_, taken)| succeeded.is_none_or(|found| found == *taken));
    let mut responses = fields::all(response.unwrap_or_default()).filter_map(|field| match field {
        (RESPONSES_FIELD, Value::Bytes(response)) => Some(response),
        _ => None,
    });

    for operation in operations.flat_map(|(operations, _)| operations) {
        // A response that is cut within its first fields would read as a failed comparison, or as no deletion.
        let response = responses.next();
        let part = |field| fields::bytes(response?, &[field]).filter(|part| is_start_whole(part, response));
        match operation.request {
            Some(Request::RequestPut(put)) => found.push(Touch::put(put.key, &put.value, put.lease)),
            Some(Request::RequestRange(range)) => found.push(read(range)),
            Some(Request::RequestDeleteRange(delete)) => {
                found.push(Touch::deletion(delete, part(RESPONSE_DELETE_FIELD)))
            }
            Some(Request::RequestTxn(nested)) => {
                transaction(nested, part(RESPONSE_TXN_FIELD), may_write, found)
            }
            None => {}
        }
    }
}

/// True if `part`, the only field of `operation`, is whole, or long enough to hold its header and the next field.
fn is_start_whole(part: &[u8], operation: Option<&[u8]>) -> bool {
    const START_BYTES: usize = 64;
    part.len() >= START_BYTES
        || operation.and_then(|bytes| bytes.get(1)).is_some_and(|length| usize::from(*length) == part.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use pb::response_op::Response;

    fn shown(request: &pb::TxnRequest, response: Option<&[u8]>) -> Vec<String> {
        let mut found = Vec::new();
        assert!(collect(Rpc::Txn, &request.encode_to_vec().into(), response, &mut found));
        let show = |touch: &Touch| format!("{} {} {:?}", touch.op, touch.key.escape_ascii(), touch.deleted);
        found.iter().map(show).collect()
    }

    #[test]
    fn a_transaction_shows_the_branches_that_have_run() {
        let operation = |request| pb::RequestOp { request: Some(request) };
        let delete = |key: &'static str| {
            operation(Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key: key.into(),
                ..Default::default()
            }))
        };
        let nested =
            pb::TxnRequest { compare: vec![], success: vec![delete("a")], failure: vec![delete("b")] };
        let compare = vec![pb::Compare { key: "c".into(), ..Default::default() }];
        let request = pb::TxnRequest {
            compare,
            success: vec![delete("d")],
            failure: vec![operation(Request::RequestTxn(nested))],
        };
        let txn = |succeeded, response| pb::TxnResponse {
            header: None,
            succeeded,
            responses: vec![pb::ResponseOp { response: Some(response) }],
        };
        let deleted =
            Response::ResponseDeleteRange(pb::DeleteRangeResponse { deleted: 7, ..Default::default() });
        let response = txn(false, Response::ResponseTxn(txn(true, deleted))).encode_to_vec();
        assert_eq!(shown(&request, Some(&response)), ["compare c None", "delete a Some(7)"]);
        assert_eq!(
            shown(&request, Some(&response[..4])),
            ["compare c None", "delete a None", "delete b None"]
        );
        assert_eq!(
            shown(&request, None),
            ["compare c None", "delete d None", "delete a None", "delete b None"]
        );
    }

    #[test]
    fn a_range_that_reaches_beyond_a_prefix_is_not_within_it() {
        for (key, end, is_within) in [
            ("/a/b", "", true),
            ("/a/", "/a0", true),
            ("/a/b", "/a/c", true),
            ("/a/", "/a1", false),
            ("/a/", "\0", false),
            ("/", "/a0", false),
        ] {
            assert_eq!(
                Touch::new("delete", key.into(), end.into()).is_within(b"/a/"),
                is_within,
                "{key} {end}"
            );
        }
    }
}
