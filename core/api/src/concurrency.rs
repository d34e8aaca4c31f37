//! The Lock and Election services. As in etcd, they run inside the server but act as clients of the other services.
//!
//! Each call runs a [`Recipe`]: a state machine that makes KV, lease and watch requests (*subrequests*), one at a time.
//! Subrequests go to the ordinary handlers with the caller's credentials, so they get the usual checks, errors and
//! headers. This module takes their responses out of the queue of outgoing responses, so they never reach the network.

mod election;
mod lock;
mod recipe;
mod waiter;

use self::recipe::{Recipe, Step, Subrequest, decode};
use crate::{
    auth::{access, credentials::Credentials},
    continuation::Continuation,
    env::Env,
    holders::Lasting,
    kv, lease, metadata,
    outage::Outage,
    range::Ranges,
    request::Call,
    slow::CallTiming,
    status,
    waits::{Ticket, WaitFor},
    watch::Watches,
};
use bytes::{BufMut, Bytes};
use call::{CallId, Metadata, ResponsePart, Status};
use proto::{etcdserverpb as pb, method::Rpc};
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;

/// If a call names no lease, the server grants it a lease with this TTL in seconds, as etcd does. The server never
/// renews that lease.
const LEASE_TTL_S: i64 = 60;

/// The memory of a call that waits, beside its stream and its request: its state, and its watcher.
const RUN_BYTES: usize = 3072;
/// A call that waits keeps its name in its request, its key, its prefix and its watcher.
const REQUEST_COPIES: usize = 4;

/// The services that handle the range and watch requests which a lock or election call makes internally.
pub struct KeySpace<'a> {
    pub ranges: &'a mut Ranges,
    pub watches: &'a mut Watches,
}

/// A lock or election call in progress.
#[derive(Debug)]
struct Run {
    recipe: Box<dyn Recipe>,
    call: CallId,
    /// The call ID of the current internal request: its `connection` field identifies this lock or election call, and
    /// its `stream` field numbers that call's internal requests.
    subcall: CallId,
    /// Identifies this call's entry in the API's table of waiting calls. That entry only enforces the client's deadline.
    ticket: Ticket,
    credentials: Credentials,
    lasting: Lasting,
    requires_leader: bool,
    /// True once this lock or election call has sent an internal request that may have written to the store. From then
    /// on, the call must not fail with a status that makes the client retry.
    may_have_written: bool,
    phase: Phase,
    /// The parts of a watch response that have arrived so far. It is complete at `response_len` bytes.
    response: Vec<u8>,
    response_len: usize,
}

#[derive(Debug)]
enum Phase {
    GrantingLease,
    Running,
    /// The lock or election call was aborted, and the request that deletes its key is in flight. When that request
    /// ends, the call fails with this status.
    CleaningUp(Status),
}

/// The lock and election calls in progress. The tables are bounded by the number of open calls.
#[derive(Debug, Default)]
pub struct Concurrency {
    /// The lock and election calls in progress, keyed by the pseudo connection ID that their internal requests carry.
    runs: FxHashMap<u64, Run>,
    by_call: BTreeMap<CallId, u64>,
    runs_started: u64,
}

impl Concurrency {
    /// If `id` belongs to an internal request of a lock or election call, returns the ID of the client's call. Returns
    /// any other ID unchanged.
    pub fn call_of(&self, id: CallId) -> CallId {
        self.runs.get(&id.connection).map_or(id, |run| run.call)
    }

    pub fn start(
        &mut self,
        rpc: Rpc,
        mut call: Call,
        metadata: &Metadata,
        keys: &mut KeySpace<'_>,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        // The request is a slice of a network buffer, which a call that waits would keep in memory.
        call.body = Bytes::copy_from_slice(&call.body);
        let bytes = RUN_BYTES + REQUEST_COPIES * call.body.len();
        let mut recipe = match rpc {
            Rpc::Lock | Rpc::Unlock => lock::recipe(rpc, &mut call)?,
            _ => election::recipe(rpc, &mut call)?,
        };
        // Only these methods wait for other clients.
        let lasting = match rpc {
            Rpc::Lock | Rpc::Campaign | Rpc::Observe => {
                env.admit_lasting(call.id, metadata, &call.credentials, bytes)?
            }
            _ => Lasting::uncounted(env.holder(call.id, metadata, &call.credentials)),
        };
        if recipe.is_stream() {
            env.backlogs.open(call.id);
        }

        let (phase, step) = match recipe.lease() {
            0 => {
                let grant = pb::LeaseGrantRequest { ttl: LEASE_TTL_S, id: 0 };
                (Phase::GrantingLease, Step::Request(Subrequest::LeaseGrant(grant)))
            }
            lease => (Phase::Running, recipe.start(lease)),
        };

        self.runs_started += 1;
        // Responses to a connection ID with `INTERNAL_WORKER` in it are not sent to the network. They stay queued until
        // `Concurrency::advance` collects them.
        let connection = CallId::INTERNAL_WORKER << CallId::WORKER_SHIFT | self.runs_started;
        self.by_call.insert(call.id, connection);
        let run = Run {
            call: call.id,
            subcall: CallId { connection, stream: 0 },
            ticket: env.wait(call.id, WaitFor::Recipe, Continuation::Recipe, call.deadline.client_only()),
            credentials: call.credentials,
            lasting,
            requires_leader: recipe.is_stream() && metadata::requires_leader(metadata),
            may_have_written: false,
            recipe,
            phase,
            response: Vec::new(),
            response_len: 0,
        };
        self.execute(run, step, keys, env);
        Ok(())
    }

    /// Passes the responses to internal requests to the lock and election calls that made them, until none are left.
    pub fn advance(&mut self, keys: &mut KeySpace<'_>, env: &mut Env<'_>) {
        loop {
            let mut responses = env.outbox.take_internal();
            if responses.is_empty() {
                return;
            }

            responses.drain(|id, part, message| match part {
                ResponsePart::Fail(status) => self.on_response(id, Err(as_client_error(*status)), keys, env),
                ResponsePart::Head { remaining, .. } => self.on_part(id, message, Some(remaining), keys, env),
                ResponsePart::Shared(bytes) => self.on_part(id, &bytes, None, keys, env),
                _ => self.on_response(id, Ok(Bytes::copy_from_slice(message)), keys, env),
            });
        }
    }

    /// Collects the parts of a watch response, and handles the response once it is whole. `remaining` is given only
    /// with the first part, and is the number of bytes that follow it.
    fn on_part(
        &mut self,
        subcall: CallId,
        bytes: &[u8],
        remaining: Option<usize>,
        keys: &mut KeySpace<'_>,
        env: &mut Env<'_>,
    ) {
        let Some(run) = self.runs.get_mut(&subcall.connection).filter(|run| run.subcall == subcall) else {
            return;
        };
        if let Some(remaining) = remaining {
            run.response_len = bytes.len() + remaining;
            run.response = Vec::with_capacity(run.response_len);
        }

        run.response.extend_from_slice(bytes);
        if run.response.len() == run.response_len {
            let response = std::mem::take(&mut run.response);
            self.on_response(subcall, Ok(response.into()), keys, env);
        }
    }

    fn on_response(
        &mut self,
        subcall: CallId,
        response: Result<Bytes, Status>,
        keys: &mut KeySpace<'_>,
        env: &mut Env<'_>,
    ) {
        let Some(mut run) = self.take_run_if(subcall.connection, |run| run.subcall == subcall) else {
            return;
        };

        let step = match (&run.phase, response) {
            (Phase::CleaningUp(status), _) => Step::Fail(status.clone()),
            (Phase::GrantingLease, Err(status)) => Step::Fail(status),
            (Phase::GrantingLease, Ok(response)) => {
                run.phase = Phase::Running;
                run.recipe.start(decode::<pb::LeaseGrantResponse>(response).id)
            }
            (Phase::Running, Ok(response)) => run.recipe.on_response(response),
            (Phase::Running, Err(status)) => run.recipe.on_error(status),
        };
        self.execute(run, step, keys, env);
    }

    /// Carries out the next step of a lock or election call, and puts `run` back into `runs` unless the call has ended.
    fn execute(&mut self, mut run: Run, step: Step, keys: &mut KeySpace<'_>, env: &mut Env<'_>) {
        let call = run.call;
        match step {
            Step::Request(request) => {
                self.suspend(run, Some(request), keys, env);
                return;
            }
            Step::Send(messages, request) => {
                for message in messages {
                    env.backlogs.add(call, env.outbox.send(call, |out| out.put(message)));
                }
                self.suspend(run, request, keys, env);
                return;
            }
            Step::Abort(status) => {
                let step = run.recipe.cleanup().map_or(Step::Fail(status.clone()), Step::Request);
                run.phase = Phase::CleaningUp(status);
                // As in etcd, the key of an aborted lock or election call is deleted without the caller's credentials.
                run.credentials = Credentials::default();
                self.execute(run, step, keys, env);
                return;
            }
            Step::Reply(message) => env.outbox.reply(call, |out| out.put(message)),
            Step::Finish => env.finish(call),
            Step::Fail(status) if run.may_have_written && status::invites_retry(&status) => {
                env.fail(call, &status::timeout())
            }
            Step::Fail(status) => env.fail(call, &status),
        }

        keys.watches.close(run.subcall, env);
        self.by_call.remove(&call);
        env.waits.take(run.ticket);
    }

    /// Sends the next internal request of a lock or election call, and stores the call's state `run` until the response
    /// arrives. If `request` is `None`, the call waits for more events of its current watch instead.
    fn suspend(
        &mut self,
        mut run: Run,
        request: Option<Subrequest>,
        keys: &mut KeySpace<'_>,
        env: &mut Env<'_>,
    ) {
        if let Some(request) = request
            && let Err(status) = run.send(request, keys, env)
        {
            // Queue the error as the internal request's response, so that the lock or election call handles it like any other.
            env.fail(run.subcall, &status);
        }

        if env.backlogs.is_over_limit(run.call) {
            keys.watches.set_blocked(run.subcall, true, env);
        }
        self.runs.insert(run.subcall.connection, run);
    }

    /// Fails a lock or election call with `status`, after trying to delete the key with which it waits for the lock or
    /// the leadership. A proposal that is already in flight still takes effect.
    pub fn abort(&mut self, call: CallId, status: &Status, keys: &mut KeySpace<'_>, env: &mut Env<'_>) {
        let Some(key) = self.by_call.get(&call).copied() else { return };
        let Some(run) = self.take_run_if(key, |run| !matches!(run.phase, Phase::CleaningUp(_))) else {
            return;
        };

        keys.ranges.cancel(run.subcall, env.waits.cancel(run.subcall), env);
        self.execute(run, Step::Abort(status.clone()), keys, env);
    }

    pub fn on_outage(&mut self, outage: Outage, keys: &mut KeySpace<'_>, env: &mut Env<'_>) {
        let ended =
            self.runs.values().filter_map(|run| Some((run.call, outage.status(run.requires_leader)?)));
        for (call, status) in ended.collect::<Vec<_>>() {
            self.abort(call, &status, keys, env);
        }
    }

    /// Resumes the internal watch that feeds an `Observe` stream, after the client has read enough of its queued responses.
    pub fn on_room(&self, call: CallId, watches: &mut Watches, env: &mut Env<'_>) {
        if let Some(run) = self.by_call.get(&call).and_then(|key| self.runs.get(key)) {
            watches.set_blocked(run.subcall, false, env);
        }
    }

    fn take_run_if(&mut self, key: u64, condition: impl FnOnce(&Run) -> bool) -> Option<Run> {
        if condition(self.runs.get(&key)?) { self.runs.remove(&key) } else { None }
    }
}

impl Run {
    /// Sends the call's next internal request. Late responses to the previous one are ignored.
    fn send(
        &mut self,
        request: Subrequest,
        keys: &mut KeySpace<'_>,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        keys.watches.close(self.subcall, env);
        self.subcall.stream = self.subcall.stream.wrapping_add(1);

        let (rpc, body) = request.encode();
        self.may_have_written |= !matches!(rpc, Rpc::Range | Rpc::Watch);
        env.timer.current = CallTiming::start(rpc, None, env.now);
        access::check_role(rpc.role(), &self.credentials, env)?;

        let call = Call {
            id: self.subcall,
            body,
            credentials: self.credentials.clone(),
            deadline: env.server_deadline(),
        };
        match rpc {
            Rpc::LeaseGrant => lease::grant(call, &self.lasting.holder, env),
            Rpc::Range => keys.ranges.range(call, env),
            Rpc::DeleteRange => kv::delete_range(call, env),
            Rpc::Txn => kv::txn(call, keys.ranges, env),
            Rpc::Watch => {
                keys.watches.open(
                    call.id,
                    call.credentials,
                    false,
                    Lasting::uncounted(self.lasting.holder.clone()),
                    env,
                );
                keys.watches.on_request(call.id, call.body, env);
                Ok(())
            }
            _ => unreachable!("{rpc:?} is not a subrequest"),
        }
    }
}

/// Changes the gRPC code of an `etcdserver:` error to Unknown, as etcd does. In etcd, the internal client converts
/// these errors into plain Go errors, which have no code.
fn as_client_error(status: Status) -> Status {
    let is_known = status.message.starts_with("etcdserver: ");
    if is_known { Status { code: status::UNKNOWN, ..status } } else { status }
}
