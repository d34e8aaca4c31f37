//! Put, DeleteRange, Txn and Compact: checked here, proposed as they came.

use super::{
    Api, Context, READ_BYTES_PER_TURN,
    auth::caller::{Credentials, of_refusal},
    decode, status,
    waits::{Asker, Deadline, Then},
};
use bytes::Bytes;
use call::{CallId, Status};
use member::proposal::Payload;
use proto::{Message, etcdserverpb as pb, txn};
use state::{
    auth::Refusal,
    command::Put,
    kv::{check, is_read_only, is_serializable},
};

impl Api {
    pub(super) fn put(
        &mut self,
        id: CallId,
        body: Bytes,
        who: Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request = Put::read(&body).map_err(|error| status::undecodable(&error))?;
        self.room(state::put_cost(request.key, request.value), cx)?;
        check::put(request).map_err(status::of_invalid)?;
        self.propose(id, Payload::Put(&body), &who, by, cx)
    }

    pub(super) fn delete_range(
        &mut self,
        id: CallId,
        body: Bytes,
        who: Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::DeleteRangeRequest = decode(body.clone())?;
        check::delete_range(&request).map_err(status::of_invalid)?;
        let body = if request.encoded_len() == body.len() { body } else { reencode(&request) };
        self.propose(id, Payload::DeleteRange(&body), &who, by, cx)
    }

    pub(super) fn txn(
        &mut self,
        id: CallId,
        body: Bytes,
        who: Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request = txn::decode(body.clone()).map_err(|error| status::undecodable(&error))?;
        self.room(state::txn_cost(&request), cx)?;
        check::txn(&request, self.config.txn_ops_max).map_err(status::of_invalid)?;
        if !is_read_only(&request) {
            let is_minimal = request.encoded_len() == body.len() && !has_negative_enum(&request);
            let body = if is_minimal { body } else { reencode(&request) };
            return self.propose(id, Payload::Txn(&body), &who, by, cx);
        }
        if !is_serializable(&request) {
            self.after_read(Asker::Client(id), Then::Txn(request, who), by, cx);
        } else if cx.outbox.bytes() < READ_BYTES_PER_TURN {
            self.txn_now(id, request, &who, cx);
        } else {
            self.after_others(id, Then::Txn(request, who), by, cx);
        }
        Ok(())
    }

    /// Runs a read-only transaction on the state as it is.
    pub(super) fn txn_now(
        &mut self,
        id: CallId,
        request: pb::TxnRequest,
        who: &Credentials,
        cx: &mut Context<'_>,
    ) {
        let state = cx.member.state();
        let allowed = self.caller(who, cx).and_then(|c| state.auth().check_txn(&c, state.leases(), &request));
        if let Err(refusal) = allowed {
            return self.refuse(id, refusal, cx);
        }
        let answer = cx.member.state_mut().txn_read(request);
        self.range_begun(id, None, answer, cx);
    }

    pub(super) fn compact(
        &mut self,
        id: CallId,
        body: Bytes,
        who: Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::CompactionRequest = decode(body)?;
        // A client that waits for the physical work waits as long as that takes.
        let by = if request.physical { by.of_client() } else { by };
        self.propose(id, Payload::Compaction(&request), &who, by, cx)
    }

    /// Hands a request to raft; its result is answered by [`Api::settle`].
    pub(super) fn propose(
        &mut self,
        id: CallId,
        payload: Payload<'_>,
        who: &Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let caller = self.caller(who, cx).map_err(of_refusal)?;
        if matches!(payload, Payload::Auth(request) if !cx.member.state().auth().may_propose(request)) {
            return Err(of_refusal(Refusal::TooLarge));
        }
        let request_id = cx.member.propose_for(&caller, payload).map_err(status::of_refused)?;
        self.after_proposal(request_id, Asker::Client(id), Then::Respond, by, cx);
        Ok(())
    }

    /// Refuses a write the backend has no room for, and sees to the alarm.
    pub(super) fn room(&mut self, cost: u64, cx: &mut Context<'_>) -> Result<(), Status> {
        if cx.member.has_room(cost) {
            return Ok(());
        }
        cx.member.raise_no_space(cx.out);
        Err(status::no_space())
    }
}

/// Encodes a request without the redundant fields that its client sent. Go members read a `range_end` that is present but empty
/// as "every key from here on", so such a field must not enter the log.
fn reencode(request: &impl Message) -> Bytes {
    request.encode_to_vec().into()
}

/// A negative enum is the only value that a client can encode in fewer bytes than we do. It could hide a redundant field from a
/// comparison of lengths.
fn has_negative_enum(txn: &pb::TxnRequest) -> bool {
    let is_nested_in = |op: &pb::RequestOp| matches!(&op.request, Some(pb::request_op::Request::RequestTxn(txn)) if has_negative_enum(txn));
    txn.compare.iter().any(|compare| compare.result < 0 || compare.target < 0)
        || txn.success.iter().chain(&txn.failure).any(is_nested_in)
}
