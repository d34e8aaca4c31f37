//! Put, DeleteRange, Txn and Compact: validates each request and proposes it. The proposal normally contains the
//! request's bytes exactly as the client sent them.

use crate::{continuation::ReadStep, env::Env, long_txns::LongTxns, range::Ranges, request::Call, status};
use bytes::Bytes;
use call::Status;
use member::proposal::Payload;
use proto::{Message, etcdserverpb as pb};
use state::{
    command::Put,
    kv::{check, is_read_only, is_serializable},
    limits::Write,
};

pub fn put(call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let request = Put::read(&call.body).map_err(|error| status::undecodable(&error))?;
    env.check_quota(&call, state::put_cost(request.key, request.value))?;
    check::put(request).map_err(status::of_invalid)?;
    env.propose_write(&call, Payload::Put(&call.body), Write::Put(request))
}

pub fn delete_range(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let request =
        pb::DeleteRangeRequest::decode(call.body.clone()).map_err(|error| status::undecodable(&error))?;
    check::delete_range(&request).map_err(status::of_invalid)?;

    if request.encoded_len() != call.body.len() {
        call.body = reencode(&request);
    }
    env.propose_write(&call, Payload::DeleteRange(&call.body), Write::Delete(&request))
}

/// Validates and proposes a transaction. A read-only one bypasses the log, and `ranges` serves it.
pub fn txn(mut call: Call, ranges: &mut Ranges, env: &mut Env<'_>) -> Result<(), Status> {
    if proto::txn::may_be_long(&call.body) {
        check_outline(&call, &mut ranges.long_txns, env)?;
    }

    let request = proto::txn::decode(call.body.clone()).map_err(|error| status::undecodable(&error))?;
    env.check_quota(&call, state::txn_cost(&request))?;
    check::txn(&request, env.config.txn_ops_max).map_err(status::of_invalid)?;

    if is_read_only(&request) {
        let serializable = is_serializable(&request);
        ranges.schedule(call.id, ReadStep::Txn(request, call.credentials), serializable, call.deadline, env);
        return Ok(());
    }

    if request.encoded_len() != call.body.len() || has_negative_enum(&request) {
        call.body = reencode(&request);
    }

    // Go members older than 3.7 do not check at apply whether a transaction reads a compacted or future revision. So this
    // member checks such a transaction before proposing it, after a read index has brought the local state up to date.
    if env.member.state().may_have_older_go() && state::past_reads(&request).next().is_some() {
        env.postpone(&call, Payload::Txn(&call.body));
        return Ok(());
    }
    env.propose_write(&call, Payload::Txn(&call.body), Write::Txn(&request))
}

/// Checks the quota and the operation limits of a transaction without decoding it, because decoding a long one may take
/// too much memory. The checks run in the same order as in [`txn`].
fn check_outline(call: &Call, long_txns: &mut LongTxns, env: &mut Env<'_>) -> Result<(), Status> {
    let (outline, items) =
        proto::txn::fold::<check::Outline>(call.body.clone()).map_err(|error| status::undecodable(&error))?;
    env.check_quota(call, outline.cost())?;
    outline.check(env.config.txn_ops_max).map_err(status::of_invalid)?;

    if items > proto::txn::UNCHECKED_ITEMS_MAX {
        long_txns.admit(call.id, items, env)?;
    }
    Ok(())
}

pub fn compact(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let request: pb::CompactionRequest = call.decode()?;
    if request.physical {
        // A physical compaction can take longer than the server's request timeout, so only the client's deadline applies.
        call.deadline = call.deadline.client_only();
    }
    env.propose(&call, Payload::Compaction(&request))
}

/// Encodes a decoded request again, which drops any redundant fields that the client sent. This keeps an explicitly
/// empty `range_end` out of the log, because Go members would read it as "every key from here on".
fn reencode(request: &impl Message) -> Bytes {
    request.encode_to_vec().into()
}

/// True if a compare at any nesting level has a negative enum value.
///
/// Such a transaction is always re-encoded. Normally [`txn`] detects redundant fields because they make the request
/// longer than prost's encoding. But a client can encode a negative enum, and nothing else, in fewer bytes than prost
/// does. The saved bytes could hide a redundant field.
fn has_negative_enum(txn: &pb::TxnRequest) -> bool {
    let is_nested_in = |op: &pb::RequestOp| matches!(&op.request, Some(pb::request_op::Request::RequestTxn(txn)) if has_negative_enum(txn));
    txn.compare.iter().any(|compare| compare.result < 0 || compare.target < 0)
        || txn.success.iter().chain(&txn.failure).any(is_nested_in)
}
