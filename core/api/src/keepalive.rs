//! Keep-alives: streams whose requests are answered one after the other, and those other members send on.
//!
//! The leader renews from its deadlines; other members ask it. The first request of a stream may have to wait: for an
//! apply, a read that confirms the leader, a checkpoint to be cleared, or the leader's answer. Nothing overtakes it.

use super::{
    Api, Context,
    auth::caller::Credentials,
    headers,
    leader::is_all_applied,
    peer, status,
    waits::{Asker, For, Then},
};
use bytes::Bytes;
use call::{CallId, Status, peer::RequestId};
use prost::Message;
use proto::etcdserverpb as pb;
use rustc_hash::FxHashMap;
use state::{
    auth::{Access, Refusal},
    lease::Renewal,
};
use std::collections::VecDeque;

/// Keep-alives of one stream that may wait behind one that is not answered yet; more end the stream.
const QUEUED_MAX: usize = 1000;

/// Heartbeats without a tick after which a leader asks the others whether it still is one.
const TICKS_MISSED_MAX: u64 = 3;

#[derive(Debug, Default)]
struct Stream {
    queue: VecDeque<i64>,
    half_closed: bool,
    needs_leader: bool,
    who: Credentials,
    /// The first keep-alive waits for something that will go on with it.
    waits: bool,
    /// Of the first keep-alive, made before it is renewed: its revision must not be newer than the renewal.
    header: Option<pb::ResponseHeader>,
    /// The first keep-alive has waited for what was committed to be applied.
    applied: bool,
    /// The leader has been confirmed for the first keep-alive.
    confirmed: bool,
}

#[derive(Debug, Default)]
pub struct KeepAlives {
    streams: FxHashMap<CallId, Stream>,
    /// Streams whose first keep-alive is to be tried again after the next apply: its lease is being revoked.
    expiring: Vec<CallId>,
    /// The same for those other members have sent on.
    expiring_for: Vec<(RequestId, i64)>,
}

impl KeepAlives {
    pub fn open(&mut self, id: CallId, who: Credentials, needs_leader: bool) {
        self.streams.insert(id, Stream { needs_leader, who, ..Stream::default() });
    }

    pub fn has(&self, id: CallId) -> bool {
        self.streams.contains_key(&id)
    }

    pub fn gone(&mut self, id: CallId) {
        self.streams.remove(&id);
    }
}

impl Api {
    pub(super) fn keep_alive(&mut self, id: CallId, body: Bytes, cx: &mut Context<'_>) {
        let Some(stream) = self.keepalives.streams.get_mut(&id) else { return };
        match pb::LeaseKeepAliveRequest::decode(body) {
            Ok(request) if stream.queue.len() < QUEUED_MAX => stream.queue.push_back(request.id),
            Ok(_) => {
                let refused = status::of_refused(member::proposal::Refused::TooManyRequests);
                return self.fail_keep_alives(id, &refused, cx);
            }
            Err(error) => return self.fail_keep_alives(id, &status::undecodable_in_stream(&error), cx),
        }
        self.run_keep_alives(id, cx);
    }

    pub(super) fn end_keep_alives(&mut self, id: CallId, cx: &mut Context<'_>) {
        if let Some(stream) = self.keepalives.streams.get_mut(&id) {
            stream.half_closed = true;
        }
        self.run_keep_alives(id, cx);
    }

    pub(super) fn fail_keep_alives(&mut self, id: CallId, status: &Status, cx: &mut Context<'_>) {
        if self.keepalives.streams.remove(&id).is_some() {
            cx.outbox.fail(id, status);
        }
    }

    /// What the first keep-alive waited for has come.
    pub(super) fn resume_keep_alives(&mut self, id: CallId, cx: &mut Context<'_>) {
        if let Some(stream) = self.keepalives.streams.get_mut(&id) {
            stream.waits = false;
        }
        self.run_keep_alives(id, cx);
    }

    /// What stood in the first keep-alive's way is out of it.
    pub(super) fn keep_alive_cleared(&mut self, id: CallId, what: For, cx: &mut Context<'_>) {
        if let Some(stream) = self.keepalives.streams.get_mut(&id) {
            match what {
                // If there is no such lease now, there is none.
                For::Applied(_) => stream.applied = true,
                For::Read => stream.confirmed = true,
                _ => {}
            }
        }
        self.resume_keep_alives(id, cx);
    }

    /// The leader has renewed the lease of the first keep-alive; 0: there is none.
    pub(super) fn renewed(&mut self, id: CallId, ttl: i64, cx: &mut Context<'_>) {
        self.answer_first(id, ttl, cx);
        self.run_keep_alives(id, cx);
    }

    fn answer_first(&mut self, id: CallId, ttl: i64, cx: &mut Context<'_>) {
        let Some(stream) = self.keepalives.streams.get_mut(&id) else { return };
        let Some(lease) = stream.queue.pop_front() else { return };
        let header = stream.header.take();
        (stream.waits, stream.applied, stream.confirmed) = (false, false, false);
        let response = pb::LeaseKeepAliveResponse { header, id: lease, ttl };
        cx.outbox.send_message(id, &response);
    }

    fn run_keep_alives(&mut self, id: CallId, cx: &mut Context<'_>) {
        while let Some(stream) = self.keepalives.streams.get_mut(&id)
            && !stream.waits
        {
            let Some(lease) = stream.queue.front().copied() else {
                if stream.half_closed {
                    self.keepalives.streams.remove(&id);
                    cx.outbox.finish(id);
                }
                return;
            };
            stream.header = stream.header.take().or_else(|| headers::current(cx.member));
            stream.waits = true;
            let (applied, confirmed) = (stream.applied, stream.confirmed);
            self.try_first(id, lease, applied, confirmed, cx);
        }
    }

    /// Answers the first keep-alive, or makes it wait.
    fn try_first(&mut self, id: CallId, lease: i64, applied: bool, confirmed: bool, cx: &mut Context<'_>) {
        let (asker, then) = (Asker::Client(id), Then::Renew { lease });
        let by = self.own_deadline(cx);
        if cx.member.consensus().is_leader() && !confirmed && self.is_behind(cx.now_ms) {
            return self.after_read(asker, then, by, cx);
        }
        if !cx.member.consensus().is_leader() {
            if !confirmed && self.depends_on_keys(id, cx) {
                return self.after_read(asker, Then::CheckRenewal, by, cx);
            }
        } else if !applied
            && !is_all_applied(cx.member)
            && (!self.config.renews_at_once || self.depends_on_keys(id, cx))
        {
            return self.after_applied(asker, then, cx);
        }
        if let Err(status) = self.may_renew(id, lease, cx) {
            return self.fail_keep_alives(id, &status, cx);
        }
        match cx.member.renew(lease) {
            Renewal::Renewed { ttl } => self.answer_first(id, ttl, cx),
            Renewal::NotFound if applied || is_all_applied(cx.member) => self.answer_first(id, 0, cx),
            // It may have been granted a moment ago.
            Renewal::NotFound => self.after_applied(asker, then, cx),
            Renewal::NotPrimary => self.ask_leader(asker, then, cx),
            Renewal::Expired => self.keepalives.expiring.push(id),
            Renewal::ClearCheckpoint => match cx.member.clear_checkpoint(lease) {
                Ok(request_id) => self.after_proposal(request_id, asker, then, by, cx),
                Err(refused) => self.fail_keep_alives(id, &status::of_refused(refused), cx),
            },
        }
    }

    /// True if the keys of a lease decide whether this stream's user may renew it.
    fn depends_on_keys(&mut self, id: CallId, cx: &Context<'_>) -> bool {
        let auth = cx.member.state().auth();
        auth.is_enabled()
            && self.keepalives.streams.get(&id).is_some_and(|stream| {
                self.tokens
                    .caller(&stream.who, cx)
                    .is_ok_and(|caller| auth.check_root(&caller) == Err(Refusal::Denied))
            })
    }

    /// Whoever may write the keys of a lease may keep them.
    fn may_renew(&mut self, id: CallId, lease: i64, cx: &Context<'_>) -> Result<(), Status> {
        if !cx.member.state().auth().is_enabled() {
            return Ok(());
        }
        let who = self.keepalives.streams.get(&id).map(|stream| stream.who.clone()).unwrap_or_default();
        self.check_leases(&who, Access::Write, Some(lease), cx)
    }

    /// True if ticks have been missed: others may have elected a leader meanwhile.
    fn is_behind(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_tick_ms) > TICKS_MISSED_MAX * self.config.heartbeat_ms
    }

    /// A keep-alive that another member has sent on, when everything committed is applied.
    pub(super) fn renew_for(&mut self, call: RequestId, lease: i64, cx: &mut Context<'_>) {
        let response = match cx.member.renew(lease) {
            Renewal::Renewed { ttl } => peer::renewed(lease, ttl),
            Renewal::NotFound => peer::text(404, "lease not found"),
            Renewal::NotPrimary => peer::text(400, "not a primary lessor"),
            Renewal::Expired => return self.keepalives.expiring_for.push((call, lease)),
            Renewal::ClearCheckpoint => match cx.member.clear_checkpoint(lease) {
                Ok(request_id) => {
                    let (asker, by) = (Asker::Peer(call), self.own_deadline(cx));
                    return self.after_proposal(request_id, asker, Then::Renew { lease }, by, cx);
                }
                Err(refused) => peer::text(400, &refused.to_string()),
            },
        };
        cx.outbox.respond(call, response);
    }

    /// Tries again what waited for a revoke.
    pub(super) fn step_keep_alives(&mut self, cx: &mut Context<'_>) {
        for id in std::mem::take(&mut self.keepalives.expiring) {
            self.resume_keep_alives(id, cx);
        }
        for (call, lease) in std::mem::take(&mut self.keepalives.expiring_for) {
            self.renew_for(call, lease, cx);
        }
    }

    pub(super) fn cut_keep_alives(&mut self, cx: &mut Context<'_>) {
        let streams = self.keepalives.streams.iter();
        let cut: Vec<_> = streams.filter(|(_, stream)| stream.needs_leader).map(|(id, _)| *id).collect();
        for id in cut {
            self.fail_keep_alives(id, &status::no_leader(), cx);
        }
    }
}
