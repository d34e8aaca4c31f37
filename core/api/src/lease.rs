//! Leases: grant and revoke through raft; how long one lives, from the leader's deadlines.

use super::{
    Api, Context,
    auth::caller::Credentials,
    decode, headers, peer, status,
    waits::{Asker, Deadline, Then},
};
use bytes::Bytes;
use call::{CallId, Status, peer::RequestId};
use member::proposal::Payload;
use proto::etcdserverpb as pb;
use state::auth::Access;

impl Api {
    pub(super) fn lease_grant(
        &mut self,
        id: CallId,
        body: Bytes,
        who: &Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let mut request: pb::LeaseGrantRequest = decode(body)?;
        self.room(state::lease_grant_cost(), cx)?;
        while request.id == 0 {
            request.id = (cx.member.next_id() & i64::MAX as u64) as i64;
        }
        self.propose(id, Payload::LeaseGrant(&request), who, by, cx)
    }

    pub(super) fn lease_revoke(
        &mut self,
        id: CallId,
        body: Bytes,
        who: &Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::LeaseRevokeRequest = decode(body)?;
        self.propose(id, Payload::LeaseRevoke(&request), who, by, cx)
    }

    /// The leader answers, once everything committed is applied; other members ask it.
    pub(super) fn lease_time_to_live(
        &mut self,
        id: CallId,
        body: Bytes,
        who: &Credentials,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::LeaseTimeToLiveRequest = decode(body)?;
        if cx.member.consensus().is_leader() {
            self.after_applied(Asker::Client(id), Then::TimeToLive(request, who.clone()), cx);
        } else {
            self.ask_leader(Asker::Client(id), Then::TimeToLive(request, who.clone()), cx);
        }
        Ok(())
    }

    /// The answer, as far as this member knows it; its own clients are also told what it lacks.
    pub(super) fn time_to_live_now(
        &mut self,
        asker: Asker,
        request: &pb::LeaseTimeToLiveRequest,
        who: &Credentials,
        cx: &mut Context<'_>,
    ) {
        let found = cx.member.state().leases().get(request.id).map(|lease| {
            let keys = if request.keys { lease.keys.iter().cloned().collect() } else { Vec::new() };
            let ttl = cx.member.remaining(request.id);
            ttl.map(|ttl| pb::LeaseTimeToLiveResponse {
                header: Some(pb::ResponseHeader::default()),
                id: request.id,
                ttl,
                granted_ttl: lease.ttl,
                keys,
            })
        });
        match (asker, found) {
            (Asker::Client(id), None) => self.send_time_to_live(id, who, request.id, None, cx),
            (Asker::Client(id), Some(Some(found))) => {
                self.send_time_to_live(id, who, request.id, Some(found), cx)
            }
            // Only the leader keeps deadlines, and it has been leader when this began.
            (Asker::Client(id), Some(None)) => cx.outbox.fail(id, &status::leader_changed()),
            (Asker::Peer(call), found) => answer_time_to_live(call, found, cx),
        }
    }

    pub(super) fn lease_leases(
        &mut self,
        id: CallId,
        body: Bytes,
        who: &Credentials,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let _: pb::LeaseLeasesRequest = decode(body)?;
        self.check_leases(who, Access::Read, None, cx)?;
        let ids = cx.member.deadlines().by_remaining(cx.member.state().leases());
        let response = pb::LeaseLeasesResponse {
            header: headers::current(cx.member),
            leases: ids.into_iter().map(|id| pb::LeaseStatus { id }).collect(),
        };
        cx.reply(id, &response);
        Ok(())
    }

    /// Responds to a client that may read all the keys found. An unknown lease has a TTL of -1.
    pub(super) fn send_time_to_live(
        &mut self,
        call: CallId,
        who: &Credentials,
        lease: i64,
        found: Option<pb::LeaseTimeToLiveResponse>,
        cx: &mut Context<'_>,
    ) {
        let unknown = pb::LeaseTimeToLiveResponse { id: lease, ttl: -1, ..Default::default() };
        let mut response = found.unwrap_or(unknown);
        let auth = cx.member.state().auth();
        let allowed = self
            .caller(who, cx)
            .and_then(|caller| auth.check_keys(&caller, Access::Read, response.keys.iter()));
        if let Err(refusal) = allowed {
            return self.refuse(call, refusal, cx);
        }
        response.header = headers::current(cx.member);
        cx.reply(call, &response);
    }
}

/// Answers another member.
fn answer_time_to_live(
    call: RequestId,
    found: Option<Option<pb::LeaseTimeToLiveResponse>>,
    cx: &mut Context<'_>,
) {
    let response = match found {
        None => peer::text(404, "lease not found"),
        Some(None) => peer::text(500, "not a primary lessor"),
        Some(Some(response)) => peer::time_to_live(response),
    };
    cx.outbox.respond(call, response);
}
