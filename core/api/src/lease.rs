//! The Lease service. Grants and revocations go through the log. Only the leader knows each lease's remaining TTL.
//!
//! A leader may have been replaced without knowing it. Unless it is the only voter, it confirms its leadership before it
//! answers a renewal or reports a TTL. The one exception is a renewal from a Go follower.
//!
//! A renewal that cannot be answered at once extends its lease twice. It does so on arrival, so that the lease does not
//! expire meanwhile, and again when it is answered, because the client counts the TTL from the response.
//!
//! The model `tests/models/reads.pml` checks this leadership confirmation for a single renewal.

mod keepalive;

use self::keepalive::{Proof, Stream, StreamState};
use crate::{
    auth::{access, credentials::Credentials},
    call_map::{CallMap, KeyedHash},
    continuation::{Continuation, LeaseStep},
    env::Env,
    headers,
    holders::{Holder, Lasting},
    outage::Outage,
    peer::{
        self,
        leases::{Follower, Renewals, Renewed, TTL_MOVED, TimeToLive},
    },
    request::Call,
    status,
    waits::{Requester, WaitFor},
};
use bytes::Bytes;
use call::{CallId, HttpResponse, Status, peer::RequestId};
use member::{Confirmation, proposal::Payload};
use prost::{
    Message,
    encoding::{WireType, encode_key},
};
use proto::etcdserverpb as pb;
use state::State;
use state::{auth::Access, lease::Renewal};
use std::{
    collections::{BTreeMap, VecDeque},
    mem,
};
use units::{MemberId, Term, Time};

/// The sender of a lease renewal that has to be tried again: a client's keep-alive stream, or a follower that has
/// forwarded it.
#[derive(Debug)]
enum Waiter {
    Stream(CallId),
    Peer(RequestId, Renewals, Confirmation),
}

/// A lease renewal that waits for a ReadIndex round. `proof` says why: to confirm that this member still leads, or to bring
/// this follower up to date for a permission check.
#[derive(Debug)]
struct Unconfirmed {
    waiter: Waiter,
    proof: Proof,
    since: Time,
}

/// The keep-alive streams, and the lease renewals that are waiting.
#[derive(Debug, Default)]
pub struct Leases {
    streams: CallMap<Stream>,
    /// Renewals of leases that have expired and are being revoked. They are retried after each turn of the main loop.
    expired: Vec<Waiter>,
    /// Renewals that wait for a ReadIndex round, in the order in which they began to wait.
    unconfirmed: VecDeque<Unconfirmed>,
}

impl Leases {
    pub fn new(hash: KeyedHash) -> Leases {
        Leases { streams: CallMap::with_hasher(hash), ..Leases::default() }
    }

    pub fn open(&mut self, id: CallId, credentials: Credentials, requires_leader: bool, lasting: Lasting) {
        self.streams.insert(id, Stream::new(id, credentials, requires_leader, lasting));
    }

    pub fn close(&mut self, id: CallId) {
        self.streams.remove(&id);
    }

    pub fn on_keep_alive(&mut self, id: CallId, body: Bytes, env: &mut Env<'_>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let state = stream.on_request(body, env);
        self.track(id, state, env);
    }

    pub fn on_half_close(&mut self, id: CallId, env: &mut Env<'_>) {
        self.advance(id, env, |stream, _| stream.half_close());
    }

    pub fn on_renewed_by_leader(&mut self, id: CallId, renewed: &Renewed, env: &mut Env<'_>) {
        self.advance(id, env, |stream, env| stream.on_renewed_by_leader(renewed, env));
    }

    pub fn on_forwarded_renewals(&mut self, id: RequestId, renewals: Renewals, env: &mut Env<'_>) {
        // Keep the leases from expiring while the renewals wait. The follower has already checked its client's permissions.
        for lease in [renewals.lease].iter().chain(&renewals.further) {
            env.member.extend_lease(*lease);
        }

        // Normally the leader confirms its leadership before it renews a lease. A request from a Go follower is answered
        // without that, as a Go leader would answer it. Such a request carries no term that could serve as confirmation, and
        // Go forwards only one renewal per stream at a time, so a ReadIndex round for each would halve the leases that a
        // stream can keep alive. In case this member was already deposed, the next leader extends all leases by an
        // additional election timeout.
        let is_from_go = renewals.follower.is_none() && env.member.may_have_go_voter();
        let confirmation = if is_from_go || is_confirmed_by(renewals.follower, env) {
            Confirmation::GIVEN
        } else {
            env.member.next_confirmation()
        };

        match env.is_all_applied() {
            true => self.renew_for_peer(id, renewals, confirmation, env),
            false => env.wait_for_apply(id, LeaseStep::RenewForPeer(renewals, confirmation)),
        }
    }

    pub fn resume(&mut self, requester: Requester, step: LeaseStep, waited_for: WaitFor, env: &mut Env<'_>) {
        match (requester, step) {
            (_, LeaseStep::TimeToLive(request, credentials)) => match waited_for {
                WaitFor::Read => read_time_to_live(requester, request, credentials, env),
                _ => time_to_live_when_confirmed(requester, request, credentials, env),
            },
            (_, LeaseStep::ConfirmedTimeToLive(request)) => {
                read_time_to_live(requester, request, Credentials::default(), env)
            }
            (Requester::Peer(id), LeaseStep::RenewForPeer(renewals, confirmation)) => {
                self.renew_for_peer(id, renewals, confirmation, env)
            }
            _ => self.advance(requester.client(), env, |stream, _| stream.end_wait(waited_for)),
        }
    }

    /// Retries the renewals that wait for a ReadIndex round, or for their expired lease to be revoked.
    pub fn after_turn(&mut self, env: &mut Env<'_>) {
        while let Some(&Unconfirmed { proof, since, .. }) = self.unconfirmed.front() {
            let awaits = proof.is_pending(env);
            if awaits && env.now < since + env.member.settings().request_timeout_ms {
                break;
            }

            let Some(Unconfirmed { waiter, .. }) = self.unconfirmed.pop_front() else { break };
            match waiter {
                waiter if !awaits => self.retry(waiter, env),
                // The ReadIndex round has not finished within the request timeout. Fail the renewal, so that the client
                // tries another member before its lease expires.
                Waiter::Stream(id) => self.fail_stream(id, &status::timeout(), env),
                Waiter::Peer(id, ..) => env.outbox.respond(id, peer::text(400, &status::timeout().message)),
            }
        }

        for waiter in mem::take(&mut self.expired) {
            self.retry(waiter, env);
        }
    }

    fn retry(&mut self, waiter: Waiter, env: &mut Env<'_>) {
        match waiter {
            Waiter::Stream(id) => self.advance(id, env, |stream, _| stream.retry()),
            Waiter::Peer(id, renewals, confirmation) => self.renew_for_peer(id, renewals, confirmation, env),
        }
    }

    pub fn fail(
        &mut self,
        requester: Requester,
        step: &LeaseStep,
        waited_for: WaitFor,
        status: &Status,
        env: &mut Env<'_>,
    ) {
        match (requester, step, waited_for) {
            (Requester::Peer(id), _, WaitFor::Applied(_)) => {
                let text = "waiting for node to catch up its applied index has timed out";
                env.outbox.respond(id, peer::text(408, text));
            }
            (Requester::Peer(id), ..) => env.outbox.respond(id, peer::text(400, &status.message)),
            (Requester::Client(id), LeaseStep::TimeToLive(..), _) => env.fail(id, status),
            // This member lost its leadership while its proposal to clear the lease's checkpoint was pending. The retry
            // forwards the renewal to the next leader.
            (Requester::Client(id), LeaseStep::Renew, WaitFor::Proposal) if !env.is_leader() => {
                self.advance(id, env, |stream, _| stream.retry());
            }
            (Requester::Client(id), ..) => self.fail_stream(id, status, env),
        }
    }

    pub fn on_outage(&mut self, outage: Outage, env: &mut Env<'_>) {
        let ended =
            self.streams.iter().filter_map(|(id, it)| Some((*id, outage.status(it.requires_leader())?)));
        for (id, status) in ended.collect::<BTreeMap<_, _>>() {
            self.fail_stream(id, &status, env);
        }
    }

    /// Applies `change` to the keep-alive stream `id`, if it is still open, and then answers as many of its requests as
    /// possible.
    fn advance(&mut self, id: CallId, env: &mut Env<'_>, change: impl FnOnce(&mut Stream, &mut Env<'_>)) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        change(stream, env);
        let state = stream.serve(env);
        self.track(id, state, env);
    }

    /// Handles the result of serving the keep-alive stream `id`. Queues the stream for a retry if its oldest request must
    /// wait, and ends it if it has finished or failed.
    #[inline(always)]
    fn track(&mut self, id: CallId, state: Result<StreamState, Status>, env: &mut Env<'_>) {
        match state {
            Ok(StreamState::Open) => {}
            Ok(StreamState::AwaitsRevocation) => self.expired.push(Waiter::Stream(id)),
            Ok(StreamState::AwaitsProof(proof)) => {
                self.unconfirmed.push_back(Unconfirmed { waiter: Waiter::Stream(id), proof, since: env.now })
            }
            Ok(StreamState::Finished) => {
                self.close(id);
                env.finish(id);
            }
            Err(status) => self.fail_stream(id, &status, env),
        }
    }

    fn fail_stream(&mut self, id: CallId, status: &Status, env: &mut Env<'_>) {
        if self.streams.remove(&id).is_some() {
            env.fail(id, status);
        }
    }

    fn renew_for_peer(
        &mut self,
        id: RequestId,
        renewals: Renewals,
        confirmation: Confirmation,
        env: &mut Env<'_>,
    ) {
        if env.member.awaits_confirmation(confirmation) {
            self.unconfirmed.push_back(Unconfirmed {
                waiter: Waiter::Peer(id, renewals, confirmation),
                proof: Proof::Leadership(confirmation),
                since: env.now,
            });
            return;
        }

        let response = match env.member.renew(renewals.lease) {
            Renewal::Renewed { ttl } => renew_further(&renewals, ttl, env),
            Renewal::NotFound if renewals.further.is_empty() => peer::text(404, "lease not found"),
            Renewal::NotFound => renew_further(&renewals, 0, env),
            Renewal::NotPrimary => peer::text(400, "not a primary lessor"),
            Renewal::Refused(_) => {
                peer::protobuf(&Renewed { lease: renewals.lease, ttl: TTL_MOVED, further: Vec::new() })
            }
            Renewal::Expired => {
                self.expired.push(Waiter::Peer(id, renewals, confirmation));
                return;
            }
            Renewal::ClearCheckpoint => match env.member.clear_checkpoint(renewals.lease) {
                Ok(request_id) => {
                    let next = LeaseStep::RenewForPeer(renewals, confirmation);
                    env.wait_for_proposal(request_id, id, next, env.server_deadline());
                    return;
                }
                Err(refused) => peer::text(400, &refused.to_string()),
            },
        };
        env.outbox.respond(id, response);
    }
}

fn is_confirmed_by(follower: Option<Follower>, env: &Env<'_>) -> bool {
    follower.is_some_and(|Follower { id, term }| env.member.is_confirmed_by(MemberId(id), Term(term)))
}

/// Finishes a batch of lease renewals that a follower has forwarded, and builds the response. The first lease is already
/// handled, with the result `ttl`. This renews the others (`renewals.further`), and stops at the first that cannot be
/// renewed at once.
fn renew_further(renewals: &Renewals, ttl: i64, env: &mut Env<'_>) -> HttpResponse {
    let further = renewals.further.iter().map_while(|lease| match env.member.renew(*lease) {
        Renewal::Renewed { ttl } => Some(ttl),
        Renewal::NotFound => Some(0),
        Renewal::NotPrimary | Renewal::Expired | Renewal::ClearCheckpoint | Renewal::Refused(_) => None,
    });
    peer::protobuf(&Renewed { lease: renewals.lease, ttl, further: further.collect() })
}

pub fn grant(mut call: Call, holder: &Holder, env: &mut Env<'_>) -> Result<(), Status> {
    let mut request: pb::LeaseGrantRequest = call.decode()?;
    env.check_quota(&call, state::lease_grant_cost())?;
    let granting = env.holders.admit_lease(holder, env.budget, env.member, env.now)?;

    while request.id == 0 {
        // The mask keeps the ID from being negative.
        request.id = (env.member.next_id() & i64::MAX as u64) as i64;
    }
    env.propose_then(&call, Payload::LeaseGrant(&request), || Continuation::Granted(granting))
}

pub fn revoke(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let request: pb::LeaseRevokeRequest = call.decode()?;
    let state = env.member.state();
    if let Err(reject) = state.moves().check_revocation(state.leases(), request.id) {
        access::check_leased_keys(&call.credentials, Access::Write, Some(request.id), env)?;
        return Err(env.status_of(&reject));
    }
    env.propose(&call, Payload::LeaseRevoke(&request))
}

pub fn list(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let _: pb::LeaseLeasesRequest = call.decode()?;
    access::check_leased_keys(&call.credentials, Access::Read, None, env)?;

    let ids = env.member.deadlines().by_remaining(env.member.state().leases());
    let leases = ids.into_iter().map(|id| pb::LeaseStatus { id }).collect();
    env.reply(call.id, &pb::LeaseLeasesResponse { header: headers::current(env.member), leases });
    Ok(())
}

pub fn time_to_live(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let request = call.decode()?;
    match env.is_leader() {
        true => time_to_live_when_applied(call.id.into(), request, call.credentials, env),
        false => env.forward(call.id, LeaseStep::TimeToLive(request, call.credentials)),
    }
    Ok(())
}

/// Serves a `LeaseTimeToLive` request that a follower has forwarded. It needs no credentials, because the follower
/// checks its client's permission to read the keys.
pub fn on_forwarded_time_to_live(id: RequestId, query: TimeToLive, env: &mut Env<'_>) {
    let request = query.request.unwrap_or_default();
    if !is_confirmed_by(query.follower, env) {
        time_to_live_when_applied(id.into(), request, Credentials::default(), env);
    } else if env.is_all_applied() {
        read_time_to_live(id.into(), request, Credentials::default(), env);
    } else {
        env.wait_for_apply(id, LeaseStep::ConfirmedTimeToLive(request));
    }
}

/// Serves a `LeaseTimeToLive` request once all committed entries are applied and the leadership is confirmed.
fn time_to_live_when_applied(
    requester: Requester,
    request: pb::LeaseTimeToLiveRequest,
    credentials: Credentials,
    env: &mut Env<'_>,
) {
    match env.is_all_applied() {
        true => time_to_live_when_confirmed(requester, request, credentials, env),
        false => env.wait_for_apply(requester, LeaseStep::TimeToLive(request, credentials)),
    }
}

fn time_to_live_when_confirmed(
    requester: Requester,
    request: pb::LeaseTimeToLiveRequest,
    credentials: Credentials,
    env: &mut Env<'_>,
) {
    match env.member.consensus().node().leads_alone() {
        true => read_time_to_live(requester, request, credentials, env),
        false => env.wait_for_read_index(
            requester,
            LeaseStep::TimeToLive(request, credentials),
            env.server_deadline(),
        ),
    }
}

fn read_time_to_live(
    requester: Requester,
    request: pb::LeaseTimeToLiveRequest,
    credentials: Credentials,
    env: &mut Env<'_>,
) {
    let state = env.member.state();
    let lease = state.leases().get(request.id);
    let found = lease.and_then(|lease| {
        let remaining = env.member.remaining(request.id)?;
        Some(pb::LeaseTimeToLiveResponse {
            header: Some(pb::ResponseHeader::default()),
            id: request.id,
            // After a failed renewal, a gRPC proxy sends this TTL in its place.
            ttl: if state.moves().has_lease_left(state.leases(), request.id) { 0 } else { remaining },
            granted_ttl: lease.ttl,
            keys: Vec::new(),
        })
    });
    let keys_of = request.keys.then_some(request.id);

    match (requester, found) {
        // The lease exists, but this member does not know its remaining TTL, so it is not the leader. Forward the request.
        (Requester::Client(id), None) if lease.is_some() => {
            env.forward(id, LeaseStep::TimeToLive(request, credentials))
        }
        (Requester::Peer(id), None) if lease.is_some() => {
            env.outbox.respond(id, peer::text(500, "not a primary lessor"))
        }
        (Requester::Client(id), found) => {
            send_time_to_live(id, &credentials, request.id, found, keys_of, env)
        }
        (Requester::Peer(id), None) => env.outbox.respond(id, peer::text(404, "lease not found")),
        (Requester::Peer(id), Some(mut found)) => {
            found.keys.extend(attached_keys(env.member.state(), keys_of).cloned());
            env.outbox.respond(id, peer::time_to_live(found));
        }
    }
}

fn attached_keys(state: &State, lease: Option<i64>) -> impl Iterator<Item = &Bytes> {
    lease.and_then(|id| state.leases().get(id)).into_iter().flat_map(|lease| &lease.keys)
}

/// Sends the TimeToLive response, or an error if the client may not read one of the keys in it. An unknown lease is
/// reported with a TTL of -1. `keys_of` is a lease whose keys are added to the response, straight from the state.
pub fn send_time_to_live(
    id: CallId,
    credentials: &Credentials,
    lease: i64,
    found: Option<pb::LeaseTimeToLiveResponse>,
    keys_of: Option<i64>,
    env: &mut Env<'_>,
) {
    /// The field number of `keys`, the last field of the response.
    const KEYS: u32 = 5;

    let mut response =
        found.unwrap_or(pb::LeaseTimeToLiveResponse { id: lease, ttl: -1, ..Default::default() });
    response.header = headers::current(env.member);

    let allowed = access::check(credentials, env, |state, caller| {
        state.auth().check_keys(
            caller,
            Access::Read,
            response.keys.iter().chain(attached_keys(state, keys_of)),
        )
    });
    match allowed {
        Ok(()) => env.outbox.reply(id, |out| {
            response.encode(out).expect("BytesMut grows");
            for key in attached_keys(env.member.state(), keys_of) {
                encode_key(KEYS, WireType::LengthDelimited, out);
                proto::put_varint(key.len() as u64, out);
                out.extend_from_slice(key);
            }
        }),
        Err(refusal) => env.fail(id, &status::of_auth(refusal)),
    }
}
