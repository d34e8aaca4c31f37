//! Builds the request for a key-value operation in one of several equivalent forms, and interprets the response.
//!
//! Responses are checked here only for internal consistency: a transaction's reads must match its writes.

use crate::rpc::{CallResult, Request};
use bytes::Bytes;
use history::{Call, Keys, Kv, Observed, Outcome, Response};
use proto::{
    etcdserverpb::{self as pb, compare, request_op::Request as Op, response_op::Response as Done},
    mvccpb,
};
use seeded::Rng;

/// The RPC through which an operation is sent. All forms have the same effect on the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestForm {
    /// `Put`, `DeleteRange` or `Range`. A compare-and-swap is a transaction in every form.
    Plain,
    /// `RangeStream`.
    Stream,
    /// A transaction that also reads the keys that it changes.
    Txn,
}

impl RequestForm {
    /// Picks a random form that suits `call`.
    pub fn draw(call: &Call, draw: &mut Rng) -> RequestForm {
        match (call, draw.below(10)) {
            (Call::Get { .. }, 0..=1) => RequestForm::Stream,
            (_, 2..=4) => RequestForm::Txn,
            _ => RequestForm::Plain,
        }
    }
}

/// The request for an operation.
pub fn request(call: &Call, form: RequestForm) -> Request {
    match (call.clone(), form) {
        (Call::Put { key, value, lease }, form) => {
            let put = pb::PutRequest { key: key.clone(), value, lease, ..Default::default() };
            match form {
                RequestForm::Txn => txn(vec![Op::RequestPut(put), Op::RequestRange(range(&Keys::One(key)))]),
                RequestForm::Plain | RequestForm::Stream => Request::Put(put),
            }
        }
        (Call::Delete { keys }, form) => {
            let (key, range_end) = range_end(&keys);
            let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: form == RequestForm::Txn };
            let look = Op::RequestRange(range(&keys));
            match form {
                RequestForm::Txn => txn(vec![look.clone(), Op::RequestDeleteRange(delete), look]),
                RequestForm::Plain | RequestForm::Stream => Request::DeleteRange(delete),
            }
        }
        (Call::Get { keys, revision, serializable }, form) => {
            let range = pb::RangeRequest { revision, serializable, ..range(&keys) };
            match form {
                RequestForm::Plain => Request::Range(range),
                RequestForm::Stream => Request::RangeStream(range),
                RequestForm::Txn => txn(vec![Op::RequestRange(range)]),
            }
        }
        (Call::Swap { key, expected, value }, _) => swap(key, expected, value),
    }
}

/// Returns a request's `key` and `range_end`.
pub fn range_end(keys: &Keys) -> (Bytes, Bytes) {
    match keys {
        Keys::One(key) => (key.clone(), Bytes::new()),
        Keys::Between(first, end) => (first.clone(), end.clone()),
        Keys::From(first) => (first.clone(), Bytes::from_static(b"\0")),
    }
}

fn range(keys: &Keys) -> pb::RangeRequest {
    let (key, range_end) = range_end(keys);
    pb::RangeRequest { key, range_end, ..Default::default() }
}

fn ops(ops: Vec<Op>) -> Vec<pb::RequestOp> {
    ops.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect()
}

fn txn(success: Vec<Op>) -> Request {
    Request::Txn(pb::TxnRequest { success: ops(success), ..Default::default() })
}

fn swap(key: Bytes, expected: i64, value: Bytes) -> Request {
    let compare = pb::Compare {
        result: compare::CompareResult::Equal as i32,
        target: compare::CompareTarget::Mod as i32,
        key: key.clone(),
        target_union: Some(compare::TargetUnion::ModRevision(expected)),
        ..Default::default()
    };
    let put = pb::PutRequest { key: key.clone(), value, ..Default::default() };
    Request::Txn(pb::TxnRequest {
        compare: vec![compare],
        success: ops(vec![Op::RequestPut(put)]),
        failure: ops(vec![Op::RequestRange(range(&Keys::One(key)))]),
    })
}

/// Converts a response to an outcome for the history. Returns an error if the response is inconsistent.
pub fn outcome(call: &Call, form: RequestForm, response: &CallResult) -> Result<Outcome, String> {
    match response {
        CallResult::Lost | CallResult::Full => return Ok(Outcome::Unknown),
        CallResult::NotDone(_) => return Ok(Outcome::Failed),
        CallResult::Done(_) => {}
    }
    let in_txn = form == RequestForm::Txn || matches!(call, Call::Swap { .. });
    let answer = if in_txn { of_txn(call, response) } else { of_method(call, form, response) };
    answer.map(Outcome::Succeeded).ok_or_else(|| format!("no answer to {call} ({form:?}): {response:?}"))
}

/// Interprets the response to a request that is not a transaction. Returns `None` if it is inconsistent.
fn of_method(call: &Call, form: RequestForm, response: &CallResult) -> Option<Response> {
    let (header, seen) = match call {
        Call::Put { .. } => (response.message::<pb::PutResponse>()?.header, Observed::Put),
        Call::Delete { .. } => {
            let deleted: pb::DeleteRangeResponse = response.message()?;
            (deleted.header, Observed::Deleted(deleted.deleted as u64))
        }
        Call::Get { .. } => {
            let found = match form {
                RequestForm::Stream => response.message::<pb::RangeStreamResponse>()?.range_response?,
                RequestForm::Plain | RequestForm::Txn => response.message::<pb::RangeResponse>()?,
            };
            (found.header, Observed::Found(whole(found)?))
        }
        Call::Swap { .. } => unreachable!("a transaction"),
    };
    Some(Response { revision: header?.revision, observed: seen })
}

/// Returns a transaction's `succeeded` flag, its revision and the responses of its operations.
fn parts(response: &CallResult) -> Option<(bool, i64, Vec<Done>)> {
    let txn: pb::TxnResponse = response.message()?;
    let parts = txn.responses.into_iter().map(|op| op.response).collect::<Option<_>>()?;
    Some((txn.succeeded, txn.header?.revision, parts))
}

fn of_txn(call: &Call, response: &CallResult) -> Option<Response> {
    let (succeeded, revision, parts) = parts(response)?;
    let seen = match (call, &parts[..]) {
        (Call::Put { value, .. }, [Done::ResponsePut(_), Done::ResponseRange(now)]) => {
            let own = |kv: &mvccpb::KeyValue| (&kv.value, kv.mod_revision) == (value, revision);
            (now.kvs.len() == 1 && own(&now.kvs[0])).then_some(Observed::Put)?
        }
        (
            Call::Delete { .. },
            [Done::ResponseRange(before), Done::ResponseDeleteRange(deleted), Done::ResponseRange(after)],
        ) => {
            let all = deleted.deleted as usize == before.kvs.len() && deleted.prev_kvs == before.kvs;
            (all && after.kvs.is_empty()).then_some(Observed::Deleted(deleted.deleted as u64))?
        }
        (Call::Get { .. }, [Done::ResponseRange(found)]) => Observed::Found(whole(found.clone())?),
        (Call::Swap { .. }, [Done::ResponsePut(_)]) if succeeded => Observed::Swapped,
        (Call::Swap { .. }, [Done::ResponseRange(found)]) if !succeeded => {
            Observed::NotSwapped(whole(found.clone())?.pop())
        }
        _ => return None,
    };
    Some(Response { revision, observed: seen })
}

/// Returns the key-value pairs of a range that had no limit, or `None` if `more` or `count` shows that some are
/// missing.
fn whole(found: pb::RangeResponse) -> Option<Vec<Kv>> {
    let is_whole = !found.more && found.count as usize == found.kvs.len();
    is_whole.then(|| found.kvs.into_iter().map(kv).collect())
}

fn kv(kv: mvccpb::KeyValue) -> Kv {
    let mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease } = kv;
    Kv { key, value, create_revision, mod_revision, version, lease }
}
