//! One keep-alive stream. Its requests are answered strictly in order.
//!
//! The oldest request may have to wait for a confirmation of the leadership, for a read index, for entries to be applied,
//! for a checkpoint to be cleared or for the leader's response. After a wait it is tried again from the start. A follower
//! forwards the oldest request to the leader together with the later ones, so that they share one round trip.

use crate::{
    auth::{access, credentials::Credentials},
    continuation::LeaseStep,
    env::Env,
    headers,
    holders::Lasting,
    peer::leases::{FURTHER_MAX, Renewals, Renewed, TTL_MOVED},
    status,
    waits::WaitFor,
};
use bytes::Bytes;
use call::{CallId, Charge, Status};
use member::Confirmation;
use prost::Message;
use proto::etcdserverpb as pb;
use state::{auth::Access, kv::HeaderFields, lease::Renewal};
use std::collections::VecDeque;
use units::Time;

/// Maximum number of unanswered requests per stream. The stream fails if its client sends more. A client may renew all its
/// leases at once, and all those requests queue up while the leader confirms its leadership.
const QUEUED_MAX: usize = 100_000;

/// A queue with room for at most this many requests (1 KiB) is not charged to the memory budget.
const UNCHARGED_MAX: usize = 64;

/// Limits the lease renewals that a follower forwards in one request: at most this factor times the number that the leader
/// answered in its last response. A Go leader answers only one renewal per request, so long batches would be wasted on it.
const FORWARD_GROWTH: usize = 64;

/// The renewal of a moved lease waits this long for the requests that its client has sent along with it.
const BURST_MS: u64 = 50;

/// A request to renew a lease.
#[derive(Clone, Copy, Debug)]
struct KeepAlive {
    lease: i64,
    confirmation: Confirmation,
}

#[derive(Debug)]
pub struct Stream {
    id: CallId,
    credentials: Credentials,
    requires_leader: bool,
    is_half_closed: bool,
    /// The unanswered requests after the oldest one. The queue is usually empty and unallocated.
    queue: VecDeque<KeepAlive>,
    /// Counts `queue` against the memory budget; `None` while the queue is small (a capacity of at most [`UNCHARGED_MAX`]
    /// requests).
    charge: Option<Charge>,
    oldest: Progress,
    /// Maximum number of queued requests that are forwarded to the leader along with the oldest one.
    further_max: usize,
    /// True once the renewal of an ordinary lease has waited behind that of a moved one.
    is_mixed: bool,
    _lasting: Lasting,
}

/// The state of the oldest unanswered request on a keep-alive stream.
#[derive(Debug, Default)]
struct Progress {
    /// The oldest unanswered request; `None` if all requests are answered.
    request: Option<KeepAlive>,
    is_waiting: bool,
    /// The response's header and revision. They are read before the lease is renewed, so that the revision is never
    /// newer than the renewal.
    header: Option<(HeaderFields, i64)>,
    has_waited_for_apply: bool,
    /// When the request was first found to be for a moved lease.
    refused_at: Option<Time>,
}

/// What a ReadIndex round must establish before a lease renewal can be answered.
#[derive(Clone, Copy, Debug)]
pub enum Proof {
    Leadership(Confirmation),
    /// The round must show that this follower has applied all entries that were committed when the keep-alive request
    /// arrived. The follower then knows all keys of the lease, and can check the client's permission for them.
    CurrentKeys(Confirmation),
}

impl Proof {
    /// True if the renewal must still wait for its ReadIndex round. Starts a round if necessary.
    pub fn is_pending(self, env: &mut Env<'_>) -> bool {
        match self {
            Proof::Leadership(round) => env.member.awaits_confirmation(round),
            Proof::CurrentKeys(round) => env.member.awaits_catch_up(round),
        }
    }
}

pub enum StreamState {
    Open,
    /// The lease of the oldest request has expired or moved. Call [`Stream::retry`] after the next turn of the main loop, by
    /// which time the lease may be revoked.
    AwaitsRevocation,
    /// The oldest request waits for a ReadIndex round. Call [`Stream::retry`] once [`Proof::is_pending`] is false.
    AwaitsProof(Proof),
    /// The client has closed its side, and all its requests are answered.
    Finished,
}

impl Stream {
    pub fn new(id: CallId, credentials: Credentials, requires_leader: bool, lasting: Lasting) -> Stream {
        Stream {
            id,
            credentials,
            requires_leader,
            is_half_closed: false,
            queue: VecDeque::new(),
            charge: None,
            oldest: Progress::default(),
            further_max: FURTHER_MAX,
            is_mixed: false,
            _lasting: lasting,
        }
    }

    pub fn requires_leader(&self) -> bool {
        self.requires_leader
    }

    pub fn on_request(&mut self, body: Bytes, env: &mut Env<'_>) -> Result<StreamState, Status> {
        let request = pb::LeaseKeepAliveRequest::decode(&body[..])
            .map_err(|error| status::undecodable_in_stream(&error))?;
        let request = KeepAlive { lease: request.id, confirmation: env.member.next_confirmation() };
        self.enqueue(request, env)?;

        let state = self.serve(env)?;
        if self.oldest.request.is_some() {
            self.prepare(request, env);
        }
        Ok(state)
    }

    /// Does the urgent part of a keep-alive request that cannot be answered yet. A leader extends the lease, so that it does
    /// not expire meanwhile. A follower starts the ReadIndex round that it needs before it can check the client's
    /// permissions.
    fn prepare(&self, request: KeepAlive, env: &mut Env<'_>) {
        // As in Go etcd, this permission check sees only the keys that applied entries have attached to the lease. `serve`
        // checks the permission again before it responds.
        if env.is_leader() && self.is_permitted(request.lease, env) {
            env.member.extend_lease(request.lease);
        }

        // Start this request's ReadIndex round now, so that it runs while earlier requests are being forwarded to the
        // leader. Forwarding can take long, because a Go leader answers one renewal at a time.
        self.awaits_current_keys(request.confirmation, env);
    }

    /// True if this member is a follower that must catch up with the leader's commit index before it can check the client's
    /// permission for the lease's keys. Starts a ReadIndex round if necessary.
    #[inline]
    fn awaits_current_keys(&self, confirmation: Confirmation, env: &mut Env<'_>) -> bool {
        !env.is_leader()
            && access::is_restricted_user(&self.credentials, env)
            && env.member.awaits_catch_up(confirmation)
    }

    fn is_permitted(&self, lease: i64, env: &mut Env<'_>) -> bool {
        access::check_leased_keys(&self.credentials, Access::Write, Some(lease), env).is_ok()
    }

    fn enqueue(&mut self, request: KeepAlive, env: &Env<'_>) -> Result<(), Status> {
        if 1 + self.queue.len() >= QUEUED_MAX {
            return Err(status::too_many_requests());
        }

        match self.oldest.request {
            None => self.oldest.request = Some(request),
            Some(_) => self.queue.push_back(request),
        }

        if self.queue.capacity() > UNCHARGED_MAX {
            let charge = self.charge.get_or_insert_with(|| env.budget.charge(0));
            if !charge.try_set(self.queue.capacity() * size_of::<KeepAlive>()) {
                return Err(status::too_many_requests());
            }
        }
        Ok(())
    }

    pub fn half_close(&mut self) {
        self.is_half_closed = true;
    }

    pub fn retry(&mut self) {
        self.oldest.is_waiting = false;
    }

    /// Lets the stream's oldest request be tried again after a wait. If it has waited for committed entries to be applied,
    /// it does not wait for that a second time.
    pub fn end_wait(&mut self, waited_for: WaitFor) {
        self.oldest.has_waited_for_apply |= matches!(waited_for, WaitFor::Applied(_));
        self.retry();
    }

    pub fn on_renewed_by_leader(&mut self, renewed: &Renewed, env: &mut Env<'_>) {
        // This member has yet to apply the rule of a move. Once it has, it refuses the renewal with the reason.
        if renewed.ttl == TTL_MOVED {
            return env.wait_for_read_index(self.id, LeaseStep::Renew, env.server_deadline());
        }

        let header = self.oldest.header;
        // The responses to all renewals of the forwarded batch use the same header. `respond` clears `oldest.header`, so set
        // it again for each response.
        for ttl in [renewed.ttl].iter().chain(&renewed.further) {
            self.oldest.header = header;
            self.respond(*ttl, env);
        }
        self.further_max = FURTHER_MAX.min(FORWARD_GROWTH * (1 + renewed.further.len()));
    }

    /// Makes the next request the oldest.
    fn advance(&mut self) {
        self.oldest = Progress { request: self.queue.pop_front(), ..Progress::default() };
        // If the queue had grown large enough to be charged to the memory budget and is empty again, free its memory and the
        // charge.
        if self.queue.is_empty() && self.charge.take().is_some() {
            self.queue = VecDeque::new();
        }
    }

    /// Answers the oldest request. A `ttl` of 0 means that the lease does not exist.
    fn respond(&mut self, ttl: i64, env: &mut Env<'_>) {
        let Some(KeepAlive { lease, .. }) = self.oldest.request else { return };
        let header = self.oldest.header.take();
        self.advance();
        env.outbox.send(self.id, |out| {
            if let Some((fields, revision)) = header {
                fields.encode(revision, out);
            }
            pb::LeaseKeepAliveResponse { header: None, id: lease, ttl }.encode_raw(out);
        });
    }

    /// Answers requests in order until a request has to wait.
    pub fn serve(&mut self, env: &mut Env<'_>) -> Result<StreamState, Status> {
        while !self.oldest.is_waiting {
            let Some(KeepAlive { lease, confirmation }) = self.oldest.request else {
                return Ok(if self.is_half_closed { StreamState::Finished } else { StreamState::Open });
            };

            self.oldest
                .header
                .get_or_insert_with(|| (headers::fields(env.member), env.member.state().revision()));
            // Assume that the request has to wait, which ends the loop. If it is answered, `respond` clears the flag.
            self.oldest.is_waiting = true;

            if env.member.awaits_confirmation(confirmation) {
                return Ok(StreamState::AwaitsProof(Proof::Leadership(confirmation)));
            }
            if self.awaits_current_keys(confirmation, env) {
                return Ok(StreamState::AwaitsProof(Proof::CurrentKeys(confirmation)));
            }
            if self.must_apply_first(env) {
                env.wait_for_apply(self.id, LeaseStep::Renew);
                break;
            }

            access::check_leased_keys(&self.credentials, Access::Write, Some(lease), env)?;
            let next = LeaseStep::Renew;
            match env.member.renew(lease) {
                Renewal::Renewed { ttl } => self.respond(ttl, env),
                Renewal::NotFound if self.is_caught_up(env) => self.respond(0, env),
                // The lease's grant may be committed but not applied yet, so apply all committed entries before reporting it
                // as missing.
                Renewal::NotFound => env.wait_for_apply(self.id, next),
                Renewal::NotPrimary => self.forward(lease, env),
                Renewal::Expired => return Ok(StreamState::AwaitsRevocation),
                // A frozen lease may return to service, so its client must not give it up. It repeats an unanswered renewal.
                Renewal::Refused(_) if self.is_mixed && Self::is_frozen(lease, env) => self.advance(),
                Renewal::Refused(_) if self.is_mixed => self.respond(0, env),
                Renewal::Refused(reject) => return self.refuse(&reject, env),
                Renewal::ClearCheckpoint => {
                    let request_id = env.member.clear_checkpoint(lease).map_err(status::of_refused)?;
                    env.wait_for_proposal(request_id, self.id, next, env.server_deadline());
                }
            }
        }
        Ok(StreamState::Open)
    }

    fn is_frozen(lease: i64, env: &Env<'_>) -> bool {
        let state = env.member.state();
        state.moves().freezing_lease(state.leases(), lease).is_some()
    }

    /// Handles the renewal of a moved lease. Only an error can name the lease's new cluster, but it ends the stream, and the
    /// leases behind this one would expire. So if there are any, the moved lease is reported as gone.
    #[cold]
    fn refuse(&mut self, reject: &state::Reject, env: &mut Env<'_>) -> Result<StreamState, Status> {
        if env.now >= *self.oldest.refused_at.get_or_insert(env.now) + BURST_MS {
            let state = env.member.state();
            self.is_mixed =
                self.queue.iter().any(|it| state.moves().check_renewal(state.leases(), it.lease).is_ok());
            if !self.is_mixed {
                return Err(env.status_of(reject));
            }
        }
        Ok(StreamState::AwaitsRevocation)
    }

    /// Forwards the stream's oldest renewal to the leader, in one batch with those queued behind it. The batch ends before
    /// the first renewal that the client is not permitted to make, or whose permissions cannot be checked yet.
    fn forward(&mut self, lease: i64, env: &mut Env<'_>) {
        let further = self.queue.iter().take(self.further_max).take_while(|request| {
            !self.awaits_current_keys(request.confirmation, env) && self.is_permitted(request.lease, env)
        });
        let further = further.map(|request| request.lease).collect();

        // The responses to the whole batch of renewals share one header. Take the revision now, so that it is not older than
        // the arrival of any request in the batch.
        self.oldest.header = Some((headers::fields(env.member), env.member.state().revision()));
        env.forward(self.id, LeaseStep::Forward(Renewals { lease, follower: None, further }));
    }

    /// True if this member leads, and must apply all committed entries before it answers the oldest renewal.
    fn must_apply_first(&self, env: &mut Env<'_>) -> bool {
        env.is_leader()
            && !self.is_caught_up(env)
            && (!env.config.renews_before_apply || access::is_restricted_user(&self.credentials, env))
    }

    fn is_caught_up(&self, env: &Env<'_>) -> bool {
        self.oldest.has_waited_for_apply || env.is_all_applied()
    }
}
