//! Large unary responses, encoded chunk by chunk as their clients read them.
//!
//! A response keeps a view (an immutable snapshot) of the database open, which prevents the reuse of that view's pages. The
//! response switches to a newer view whenever the newer view still has all rows that it needs.
//!
//! To release its view, the rest of the response is loaded into memory after [`VIEW_MS_MAX`], or sooner if the pinned
//! pages take too much of the database's quota. If the rest does not fit in memory, the call fails once its client
//! stops reading, or before the pages fill the quota.

use super::views::{self, Job};
use crate::{call_queue::CallQueue, continuation::FetchStep, env::Env, headers, status, waits::Ticket};
use bytes::{Bytes, BytesMut};
use call::{CallId, Charge, Purpose, SENT_REPORT_BYTES, Status, Work};
use member::reader::ReadJob;
use state::{ChunkedResponse, KvReply, space::PinnedSpace};
use std::collections::BTreeMap;
use units::Time;

/// Maximum number of chunks that reader threads encode at a time. The memory budget does not count these chunks, so they
/// need a limit. Four are enough to keep busy the two reader threads that run long jobs.
const JOBS_MAX: usize = 4;

/// Milliseconds after which a chunked response loads all its remaining rows into memory, if they fit. It can then close its
/// read snapshot of the database, whose pages cannot be reused while it is open.
const VIEW_MS_MAX: u64 = 60_000;

/// A client that takes this many milliseconds to read one chunk, less than a kilobyte a second, counts as having stopped.
const CHUNK_MS_MAX: u64 = 300_000;

/// While other range reads wait for memory, a chunked response may be failed to free its memory once its client has read
/// nothing for this many milliseconds.
const SILENT_MS_MAX: u64 = 2000;

#[derive(Debug, Default)]
pub struct ChunkedResponses {
    responses: BTreeMap<CallId, Response>,
    /// The calls that are ready for their next chunk: the client has read enough of the earlier ones, and no reader thread
    /// is encoding one.
    ready: CallQueue<()>,
    jobs: Vec<Job>,
}

#[derive(Debug)]
struct Response {
    /// The part of the response that is still to be sent; `None` while a reader thread encodes the next chunk.
    rest: Option<Box<ChunkedResponse>>,
    started_at: Time,
    last_chunk_at: Time,
    /// Counts the list of rows that are still to be sent against the memory budget.
    charge: Charge,
}

/// What a chunked response does about the view (read snapshot) of the database that it keeps open.
#[derive(Debug)]
enum ViewAction {
    Keep,
    /// Reads all remaining rows of the response into memory, so that its read snapshot of the database can be closed.
    LoadRest,
    Fail(Status),
}

impl Response {
    /// Moves the response to the newest read snapshot (view) of the database if possible. Then decides whether the response
    /// keeps its snapshot, loads its remaining rows into memory, or fails. `may_load` is true if a reader job may start to
    /// load the rows.
    fn review(
        &mut self,
        id: CallId,
        waits_for_client: bool,
        may_load: bool,
        env: &mut Env<'_>,
    ) -> ViewAction {
        let Some(rest) = &mut self.rest else { return ViewAction::Keep };
        let pinned = views::renew(rest.view_mut(), env);
        let age_ms = env.now - self.started_at;

        // Several responses (up to `JOBS_MAX`) may load all their remaining rows at the same time, so each gets only its
        // share of the free memory.
        let bytes_max = env.budget.room(Work::SlowClients) / JOBS_MAX;
        let is_due = age_ms >= VIEW_MS_MAX || pinned >= PinnedSpace::High;
        if is_due && may_load && rest.remaining() <= bytes_max {
            return ViewAction::LoadRest;
        }

        let unread_ms = env.now - self.last_chunk_at;
        let silent_ms = unread_ms.min(env.backlogs.silent_ms(id));
        if pinned == PinnedSpace::Critical || waits_for_client && pinned.ends_call(silent_ms, age_ms) {
            ViewAction::Fail(status::response_crowds_quota())
        } else if waits_for_client && unread_ms >= CHUNK_MS_MAX {
            ViewAction::Fail(status::response_exceeds_memory(rest.remaining(), bytes_max, false))
        } else {
            ViewAction::Keep
        }
    }
}

impl ChunkedResponses {
    pub fn send_first(&mut self, id: CallId, first: KvReply, rest: Box<ChunkedResponse>, env: &mut Env<'_>) {
        let header = headers::fields(env.member);
        let json_len = mvcc::json_len::message(header.json_len(first.revision) + rest.json_len());
        let mut head = BytesMut::new();
        header.encode(first.revision, &mut head);
        let sent = env.outbox.chunk(id, rest.remaining(), json_len, first.after(&head));

        let response = Response {
            started_at: env.now,
            last_chunk_at: env.now,
            charge: env.budget.charge_for(Purpose::Lists, rest.bytes()),
            rest: Some(rest),
        };
        self.responses.insert(id, response);

        env.backlogs.open(id);
        self.count_sent(id, sent, env);
    }

    pub fn send_next(&mut self, id: CallId, rest: Box<ChunkedResponse>, chunk: Bytes, env: &mut Env<'_>) {
        let Some(response) = self.responses.get_mut(&id) else { return };
        let sent = env.outbox.chunk(id, rest.remaining(), 0, chunk);
        if rest.remaining() == 0 {
            self.responses.remove(&id);
            env.backlogs.close(id);
            return;
        }

        response.charge.set(rest.bytes());
        response.last_chunk_at = env.now;
        response.rest = Some(rest);
        self.count_sent(id, sent, env);
    }

    fn count_sent(&mut self, id: CallId, bytes: usize, env: &mut Env<'_>) {
        if env.backlogs.add(id, bytes) {
            self.on_room(id);
        }
    }

    pub fn on_room(&mut self, id: CallId) {
        if self.responses.get(&id).is_some_and(|response| response.rest.is_some()) && !self.ready.contains(id)
        {
            self.ready.push(id, ());
        }
    }

    pub fn advance(&mut self, env: &mut Env<'_>) {
        while self.has_work()
            && let Some((id, ())) = self.ready.pop_holder_with_memory(env)
        {
            let response = self.responses.get_mut(&id).expect("a canceled response is not queued");
            let action = response.review(id, false, true, env);
            self.continue_with(id, action, env);
        }
    }

    /// Starts the next reader job of a response, or fails the response, as `action` says. No job of the response may be
    /// running.
    fn continue_with(&mut self, id: CallId, action: ViewAction, env: &mut Env<'_>) {
        self.ready.remove(id);
        let rest = self.responses.get_mut(&id).and_then(|response| response.rest.take());
        let mut rest = rest.expect("the response has no job");
        match action {
            ViewAction::Keep => rest.limit_chunks(env.backlogs.chunk_bytes(id).max(SENT_REPORT_BYTES)),
            ViewAction::LoadRest => rest.disable_chunking(),
            ViewAction::Fail(status) => {
                self.responses.remove(&id);
                return env.fail(id, &status);
            }
        }

        let read_tx = rest.view_mut().read_tx().clone();
        let job = |tag, wanted| ReadJob::Chunk { tag, wanted, rest };
        self.jobs.push(Job { ticket: super::run_while_wanted(id, FetchStep::NextChunk, env, job), read_tx });
    }

    pub fn on_job_finished(&mut self, ticket: Ticket) {
        self.jobs.retain(|job| job.ticket != ticket);
    }

    pub fn release_old_views(&mut self, env: &mut Env<'_>) {
        for job in &self.jobs {
            env.member.report_view(&job.read_tx);
        }

        for id in Vec::from_iter(self.responses.keys().copied()) {
            let response = self.responses.get_mut(&id).expect("only its own action ends a response");
            match response.review(id, !self.ready.contains(id), self.jobs.len() < JOBS_MAX, env) {
                ViewAction::Keep => {}
                action => self.continue_with(id, action, env),
            }
        }
    }

    /// Frees memory by failing the chunked responses whose clients have stopped reading, longest idle first. Stops once the
    /// key lists of the remaining responses fit the memory budget.
    pub fn evict_stopped(&mut self, env: &mut Env<'_>) {
        let mut paused = Vec::new();
        for (id, response) in &self.responses {
            let waits_for_client = response.rest.is_some() && !self.ready.contains(*id);
            if waits_for_client && response.charge.bytes() > super::FEW_KEYS_BYTES {
                // Count the client as idle only since its last chunk was queued. Before that, it may have been waiting for
                // the server.
                paused.push((env.backlogs.silent_ms(*id).min(env.now - response.last_chunk_at), *id));
            }
        }
        paused.sort_unstable();

        while let Some((silent_ms, id)) = paused.pop()
            && silent_ms >= SILENT_MS_MAX
            && env.budget.used_for(Purpose::Lists) > env.budget.limit()
        {
            let status = status::response_exceeds_memory(
                env.budget.used_for(Purpose::Lists),
                env.budget.limit(),
                false,
            );
            env.fail(id, &status);
            self.cancel(id);
        }
    }

    pub fn cancel(&mut self, id: CallId) {
        self.responses.remove(&id);
        self.ready.remove(id);
    }

    pub fn has_work(&self) -> bool {
        self.ready.has_turns() && self.jobs.len() < JOBS_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.responses.is_empty()
    }
}
