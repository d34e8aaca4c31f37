//! Resumes calls whose wait has ended. Each call goes to the service that is named in its [`Continuation`].
//!
//! A read whose ReadIndex request is aborted by a leader change is retried with a new one. Only a health check fails instead.

use super::Services;
use crate::{
    auth,
    continuation::Continuation,
    continuation::LeaseStep,
    env::Env,
    forward::{self, LeaderResponse},
    headers, lease,
    maintenance::downgrade,
    peer,
    range::READ_BYTES_PER_TURN,
    slow::CallTiming,
    status,
    waits::{Requester, Ticket, Wait, WaitFor},
};
use call::{CallId, Status, peer::ReceivedResponse};
use member::reader::ReadDone;
use state::{Reject, Reply};
use std::mem;

impl Services {
    /// Runs after every `Member::turn`. Resumes the calls whose proposal was applied or whose other wait has ended,
    /// then lets each service do a bounded amount of pending work.
    pub fn after_turn(&mut self, env: &mut Env<'_>) {
        if !env.out.logins.is_empty() {
            self.auth.observe(mem::take(&mut env.out.logins), env);
        }
        self.start_deferred_calls(env);
        self.resume_unblocked(env);

        self.ranges.advance(env);
        env.timer.current = CallTiming::default();
        self.maintenance.advance(env);
        self.leases.after_turn(env);

        self.timeouts.observe_leadership(env);
        for wait in self.forwarder.send_due(env) {
            self.serve_as_leader(wait, env);
        }

        self.watches.advance(env);
        // Advance the lock and election calls last, because they consume the responses that the other services have
        // just produced for their internal requests.
        let (concurrency, mut keys) = self.concurrency();
        concurrency.advance(&mut keys, env);
    }

    fn resume_unblocked(&mut self, env: &mut Env<'_>) {
        let mut replies = mem::take(&mut env.out.replies);
        for (request_id, result) in replies.drain(..) {
            env.room.on_applied(request_id);
            self.on_proposal_result(request_id, result, env);
        }
        // Put the drained vector back, so that the next iteration of the main loop reuses its allocation.
        replies.append(&mut env.out.replies);
        env.out.replies = replies;

        env.room.take_read(env.out);
        if env.room.has_woken() {
            env.resume_held();
        }

        for request_id in mem::take(&mut env.out.dropped) {
            if let Some(wait) = env.waits.take(request_id) {
                self.abandon(&wait, &status::proposal_dropped(), env);
            }
        }
        for ticket in mem::take(&mut env.out.cut_off) {
            self.on_read_cut_off(ticket, env);
        }

        env.waits.mark_readable(mem::take(&mut env.out.readable));
        let bytes_max = env.outbox.bytes() + READ_BYTES_PER_TURN;
        while env.outbox.bytes() < bytes_max
            && let Some(ticket) = env.waits.next_readable()
        {
            if let Some(wait) = env.waits.take(ticket) {
                self.resume(wait, env);
            }
        }

        // The backend commits nothing while a snapshot is being installed, so the database file may lack applied
        // entries. The calls that wait for a commit stay waiting until the installation ends.
        let is_installing = env.member.installing_index().is_some();
        if !is_installing {
            for wait in env.waits.take_committed(env.member.batches_committed()) {
                self.resume(wait, env);
            }
        }

        for wait in env.waits.take_applied(env.member.applied_index()) {
            self.resume(wait, env);
        }
    }

    /// Retries a read whose ReadIndex request was aborted by a leader change. The call keeps its deadline. A health
    /// probe fails instead, because its caller asks whether the member can serve now.
    fn on_read_cut_off(&mut self, ticket: Ticket, env: &mut Env<'_>) {
        let Some(wait) = env.waits.get(ticket) else { return };
        if !matches!(wait.next, Continuation::Probe) {
            env.member.read(ticket);
        } else if let Some(wait) = env.waits.take(ticket) {
            self.abandon(&wait, &status::leader_changed(), env);
        }
    }

    /// Resumes a call that has waited for an event without a result value, such as a read index, an applied index or a
    /// backend commit.
    fn resume(&mut self, wait: Wait, env: &mut Env<'_>) {
        let Wait { requester, reason, next, since, timing } = wait;
        env.timer.current = CallTiming { read_index_ms: env.now - since, ..timing };

        match next {
            Continuation::Propose(postponed) => env.propose_postponed(requester.client(), postponed),
            Continuation::Read(step) => self.ranges.read(requester.client(), step, env),
            Continuation::Lease(step) => self.leases.resume(requester, step, reason, env),
            Continuation::Auth(step) => self.auth.resume(requester.client(), step, env),
            Continuation::Cluster(step) => self.cluster.resume(requester, step, env),
            Continuation::Downgrade(step) => downgrade::resume(requester, step, env),
            Continuation::Maintenance(step) => self.maintenance.resume(requester.client(), &step, env),
            Continuation::Probe => self.health.finish_probe(requester.client(), Ok(())),
            Continuation::Respond
            | Continuation::Granted(_)
            | Continuation::Held
            | Continuation::Fetch { .. }
            | Continuation::Watch { .. }
            | Continuation::Recipe => {
                unreachable!("{next:?} does not wait for {reason:?}")
            }
        }
    }

    fn on_proposal_result(&mut self, request_id: u64, result: Result<Reply, Reject>, env: &mut Env<'_>) {
        let Some(Wait { requester, reason, next, since, timing }) = env.waits.take(request_id) else {
            // No client waits for this result any more. If it is a transaction whose range reads were left for after
            // the apply, release the revision that those reads have pinned against compaction.
            if let Ok(Reply::Deferred(unread)) = result {
                env.member.state_mut().discard_deferred(&unread);
            }
            return;
        };

        env.timer.current = timing;
        env.timer.record_write(request_id, since, &result, env.member, env.now);

        match (next, result) {
            (Continuation::Respond, Ok(reply)) => self.respond(requester.client(), reply, env),
            (Continuation::Granted(granting), Ok(Reply::LeaseGrant(response))) => {
                env.member.state_mut().set_lease_hold(response.id, granting.hold);
                self.respond(requester.client(), Reply::LeaseGrant(response), env);
            }
            // A lease renewal has waited for a proposal that clears the lease's checkpoint. Retry the renewal, even if
            // that proposal was rejected.
            (Continuation::Lease(step), _) => self.leases.resume(requester, step, reason, env),
            (Continuation::Auth(step), Ok(Reply::Auth { revision, response: answer })) => {
                self.auth.on_applied(requester.client(), step, revision, answer, env);
            }
            (Continuation::Cluster(step), Ok(Reply::Members(members))) => {
                self.cluster.on_applied(requester, &step, members, env)
            }
            (Continuation::Downgrade(_), Ok(_)) => downgrade::respond(requester.client(), env),
            (next, Ok(_)) => unreachable!("{next:?} does not expect this result"),
            (next, Err(reject)) => self.fail(requester, reason, &next, &env.status_of(&reject), env),
        }
    }

    /// Sends the result of a proposal to its client.
    fn respond(&mut self, id: CallId, reply: Reply, env: &mut Env<'_>) {
        macro_rules! reply_with_header {
            ($response:expr) => {{
                let mut response = $response;
                response.header = headers::fill(env.member, &response.header);
                env.reply(id, &response);
            }};
        }

        match reply {
            Reply::Put(answer) | Reply::DeleteRange(answer) | Reply::Txn(answer) => {
                self.ranges.respond_to_write(id, answer, env)
            }
            Reply::Deferred(unread) => {
                self.ranges.start_scan(id, env.member.state_mut().read_deferred(*unread), env)
            }
            Reply::Compaction(response) => reply_with_header!(response),
            Reply::LeaseGrant(response) => reply_with_header!(response),
            Reply::LeaseRevoke(response) => reply_with_header!(response),
            Reply::LeaseCheckpoint(response) => reply_with_header!(response),
            Reply::Alarm(response) => reply_with_header!(response),
            Reply::Auth { revision, response: answer } => auth::respond(id, revision, answer, env),
            Reply::Members(_) | Reply::Done => env.outbox.reply(id, |_| {}),
        }
    }

    pub fn on_reader_result(&mut self, done: ReadDone, env: &mut Env<'_>) {
        let ticket = match &done {
            ReadDone::Range { tag, .. }
            | ReadDone::Skipped { tag }
            | ReadDone::HashKv { tag, .. }
            | ReadDone::Hash { tag, .. }
            | ReadDone::Chunk { tag, .. }
            | ReadDone::Events { tag, .. }
            | ReadDone::Image { tag, .. } => *tag,
            ReadDone::History(_)
            | ReadDone::Compaction(_)
            | ReadDone::Count(_)
            | ReadDone::Gain(_)
            | ReadDone::Rows
            | ReadDone::Log(_) => {
                unreachable!("the member started this job")
            }
            ReadDone::Compared(_) | ReadDone::Scrub(_) | ReadDone::Usage { .. } => {
                unreachable!("the server started this job")
            }
        };

        // Tell the services that this reader-thread job has ended, even if its client has gone, so that they can start
        // their queued jobs.
        self.ranges.on_job_finished(ticket);
        self.watches.on_job_finished(ticket);
        self.maintenance.on_job_finished(ticket, env);

        let Some(Wait { requester, next, timing, .. }) = env.waits.take(ticket) else { return };
        env.timer.current = timing;
        match next {
            Continuation::Fetch { step, .. } => self.ranges.on_fetched(requester.client(), step, done, env),
            Continuation::Watch { .. } => self.watches.on_loaded(requester.client(), done, env),
            Continuation::Maintenance(step) => self.maintenance.on_read(requester, step, done, env),
            _ => unreachable!("{next:?} does not wait for a reader"),
        }
    }

    /// Handles the leader's response to a forwarded request. `answer` is `None` after a transport failure.
    pub fn on_leader_response(
        &mut self,
        ticket: Ticket,
        answer: Option<ReceivedResponse>,
        env: &mut Env<'_>,
    ) {
        let Some((Wait { requester, next, .. }, response)) = forward::complete(ticket, answer, env) else {
            return;
        };

        match (response, next) {
            (LeaderResponse::Renewed(renewed), _) => {
                self.leases.on_renewed_by_leader(requester.client(), &renewed, env)
            }
            (
                LeaderResponse::TimeToLive(found),
                Continuation::Lease(LeaseStep::TimeToLive(request, credentials)),
            ) => {
                lease::send_time_to_live(requester.client(), &credentials, request.id, found, None, env);
            }
            (LeaderResponse::Promoted(result), _) => self.cluster.finish_promotion(requester, result, env),
            (response, next) => unreachable!("{next:?} does not expect {response:?}"),
        }
    }

    /// Serves a request locally instead of forwarding it, because this member has become the leader meanwhile.
    fn serve_as_leader(&mut self, wait: Wait, env: &mut Env<'_>) {
        // A lease renewal need not wait here for committed entries to be applied. Its keep-alive stream waits for them
        // when necessary.
        if env.is_all_applied() || matches!(wait.next, Continuation::Lease(LeaseStep::Forward(_))) {
            self.resume(Wait { timing: env.timer.current, ..wait }, env);
        } else {
            env.wait_for_apply(wait.requester, wait.next);
        }
    }

    pub fn fail_expired(&mut self, env: &mut Env<'_>) {
        for (wait, status) in self.timeouts.take_expired(env) {
            self.abandon(&wait, &status, env);
        }
    }

    /// Fails a call whose wait has ended without a result.
    fn abandon(&mut self, wait: &Wait, status: &Status, env: &mut Env<'_>) {
        env.timer.current = wait.timing;
        let op = match wait.reason {
            WaitFor::Read => wait.timing.read_op(),
            WaitFor::Proposal => wait.timing.write_op(),
            _ => None,
        };
        if let Some(op) = op {
            env.member.times_mut().requested(op, false, env.now - wait.since);
        }

        self.fail(wait.requester, wait.reason, &wait.next, status, env);
    }

    fn fail(
        &mut self,
        requester: Requester,
        reason: WaitFor,
        next: &Continuation,
        status: &Status,
        env: &mut Env<'_>,
    ) {
        match (next, requester) {
            (Continuation::Lease(step), _) => self.leases.fail(requester, step, reason, status, env),
            (Continuation::Cluster(step), _) => self.cluster.fail(requester, step, status, env),
            (Continuation::Downgrade(step), _) => downgrade::fail(requester, *step, status, env),
            (Continuation::Probe, _) => self.health.finish_probe(requester.client(), Err(status.clone())),
            (Continuation::Recipe, _) => {
                let (concurrency, mut keys) = self.concurrency();
                concurrency.abort(requester.client(), status, &mut keys, env);
            }
            (_, Requester::Client(id)) => env.fail(id, status),
            (_, Requester::Peer(id)) => env.outbox.respond(id, peer::text(400, &status.message)),
        }
    }
}
