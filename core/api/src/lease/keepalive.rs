//! One keep-alive stream. Its requests are answered strictly in order.
//!
//! The oldest request may have to wait for a read index, for entries to be applied, for a checkpoint to be cleared or
//! for the leader's response. After a wait it is tried again from the start.

use crate::{
    auth::{access, credentials::Credentials},
    continuation::LeaseStep,
    env::Env,
    headers, status,
    waits::WaitFor,
};
use bytes::Bytes;
use call::{CallId, Status};
use prost::Message;
use proto::etcdserverpb as pb;
use state::{auth::Access, kv::HeaderFields, lease::Renewal};
use std::{collections::VecDeque, mem};

/// Maximum number of unanswered requests per stream. The stream fails if its client sends more.
const QUEUED_MAX: usize = 1000;

#[derive(Debug)]
pub struct Stream {
    id: CallId,
    credentials: Credentials,
    requires_leader: bool,
    is_half_closed: bool,
    /// The lease IDs of the unanswered requests after the oldest. It is usually empty and unallocated.
    queue: VecDeque<i64>,
    oldest: Progress,
}

/// The progress of a stream's oldest request.
#[derive(Debug, Default)]
struct Progress {
    /// `None` if all requests are answered.
    lease: Option<i64>,
    is_waiting: bool,
    /// The response's header and revision. They are read first, so that the revision is never newer than the renewal.
    header: Option<(HeaderFields, i64)>,
    has_waited_for_apply: bool,
    has_read_index: bool,
}

pub enum StreamState {
    Open,
    /// The lease of the oldest request has expired. Call [`Stream::retry`] after the next turn.
    AwaitsRevocation {
        lease: i64,
    },
    /// The client has closed its side, and all its requests are answered.
    Finished,
}

impl Stream {
    pub fn new(id: CallId, credentials: Credentials, requires_leader: bool) -> Stream {
        Stream {
            id,
            credentials,
            requires_leader,
            is_half_closed: false,
            queue: VecDeque::new(),
            oldest: Progress::default(),
        }
    }

    pub fn requires_leader(&self) -> bool {
        self.requires_leader
    }

    pub fn enqueue(&mut self, body: Bytes) -> Result<(), Status> {
        let request = pb::LeaseKeepAliveRequest::decode(&body[..])
            .map_err(|error| status::undecodable_in_stream(&error))?;
        if 1 + self.queue.len() >= QUEUED_MAX {
            return Err(status::too_many_requests());
        }
        match self.oldest.lease {
            None => self.oldest.lease = Some(request.id),
            Some(_) => self.queue.push_back(request.id),
        }
        Ok(())
    }

    pub fn half_close(&mut self) {
        self.is_half_closed = true;
    }

    pub fn retry(&mut self) {
        self.oldest.is_waiting = false;
    }

    /// Records a successful wait, so that the next attempt does not repeat it.
    pub fn end_wait(&mut self, waited_for: WaitFor) {
        self.oldest.has_waited_for_apply |= matches!(waited_for, WaitFor::Applied(_));
        self.oldest.has_read_index |= waited_for == WaitFor::Read;
        self.retry();
    }

    /// Answers the oldest request. A `ttl` of 0 means that the lease does not exist.
    pub fn respond(&mut self, ttl: i64, env: &mut Env<'_>) {
        let Some(lease) = self.oldest.lease else { return };
        let header = mem::take(&mut self.oldest).header;
        self.oldest.lease = self.queue.pop_front();
        env.outbox.send(self.id, |out| {
            if let Some((fields, revision)) = header {
                fields.encode(revision, out);
            }
            pb::LeaseKeepAliveResponse { header: None, id: lease, ttl }.encode_raw(out);
        });
    }

    /// Answers requests in order until a request has to wait. `has_stalled` is true if this member has missed several
    /// ticks, so that another leader may have been elected without its knowledge.
    pub fn serve(&mut self, has_stalled: bool, env: &mut Env<'_>) -> Result<StreamState, Status> {
        while !self.oldest.is_waiting {
            let Some(lease) = self.oldest.lease else {
                return Ok(if self.is_half_closed { StreamState::Finished } else { StreamState::Open });
            };
            self.oldest
                .header
                .get_or_insert_with(|| (headers::fields(env.member), env.member.state().revision()));
            self.oldest.is_waiting = true;
            if self.wait_if_stale(lease, has_stalled, env) {
                break;
            }
            access::check_leased_keys(&self.credentials, Access::Write, Some(lease), env)?;
            let next = LeaseStep::Renew { lease };
            match env.member.renew(lease) {
                Renewal::Renewed { ttl } => self.respond(ttl, env),
                Renewal::NotFound if self.is_caught_up(env) => self.respond(0, env),
                // The grant may be committed but not applied yet.
                Renewal::NotFound => env.wait_for_apply(self.id, next),
                Renewal::NotPrimary => env.forward(self.id, next),
                Renewal::Expired => return Ok(StreamState::AwaitsRevocation { lease }),
                Renewal::ClearCheckpoint => {
                    let request_id = env.member.clear_checkpoint(lease).map_err(status::of_refused)?;
                    env.wait_for_proposal(request_id, self.id, next, env.server_deadline());
                }
            }
        }
        Ok(StreamState::Open)
    }

    /// Starts a wait, and returns true, if the local state may be too old to decide the oldest request.
    fn wait_if_stale(&self, lease: i64, has_stalled: bool, env: &mut Env<'_>) -> bool {
        let (is_leader, has_read_index) = (env.is_leader(), self.oldest.has_read_index);
        let needs_current_keys = |env: &mut Env<'_>| access::is_restricted_user(&self.credentials, env);
        if is_leader && has_stalled && !has_read_index {
            env.wait_for_read_index(self.id, LeaseStep::Renew { lease }, env.server_deadline());
        } else if is_leader
            && !self.is_caught_up(env)
            && (!env.config.renews_before_apply || needs_current_keys(env))
        {
            env.wait_for_apply(self.id, LeaseStep::Renew { lease });
        } else if !is_leader && !has_read_index && needs_current_keys(env) {
            env.wait_for_read_index(self.id, LeaseStep::CheckRenewal, env.server_deadline());
        } else {
            return false;
        }
        true
    }

    fn is_caught_up(&self, env: &Env<'_>) -> bool {
        self.oldest.has_waited_for_apply || env.is_all_applied()
    }
}
