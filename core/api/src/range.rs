//! Reads of the key space: Range, RangeStream, read-only transactions, and the values that writes return.
//!
//! A short read is answered at once. A long one scans the key index over several turns of the main loop, a reader thread
//! then fetches its values, and [`chunked`] sends a large response as fast as its client reads. A scan pins a revision, so
//! any code that drops an unfinished scan must call `State::end_range` or `State::end_stream`.

mod chunked;
mod fetches;
mod scans;
mod views;

use self::{
    chunked::ChunkedResponses,
    fetches::Fetches,
    scans::{Scan, Scans, Task},
};
use crate::{
    auth::{access, credentials::Credentials},
    call_queue::{CallQueue, StreamQueue},
    continuation::{Continuation, FetchStep, ReadStep},
    env::Env,
    headers,
    long_txns::LongTxns,
    request::Call,
    slow::CallTiming,
    status,
    waits::{Deadline, Ticket, Wait, WaitFor},
};
use bytes::BytesMut;
use call::{Budget, CallId, Charge, Purpose, Status};
use member::reader::{Interest, ReadDone, ReadJob, Wanted};
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::etcdserverpb as pb;
use state::{
    Bounds, ChunkedResponse, Failure, Fetched, KvReply, KvResponse, RangeFetch, RangeStart, RangeStep,
    RangeTask, Reject,
    kv::{Invalid, MessageSizes, RangeStream, StreamStep, check},
    limits::Write,
};

/// Once a turn of the main loop has produced this many bytes of responses, further reads wait for the next turn. This keeps
/// turns short.
pub const READ_BYTES_PER_TURN: usize = 256 << 10;

/// The size in bytes of the largest message that Go's gRPC sends.
pub const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// Maximum bytes of the KeyValues in a `RangeStream` message that has several. By default, Go etcd aims for at most this
/// size. It is also below the 4 MiB that most gRPC clients accept by default.
const STREAM_MESSAGE_BYTES_MAX: usize = 3 << 20;

/// Maximum number of steps that long range reads take in one turn of the main loop. Each step walks a bounded number of keys
/// in the key index.
const SLICES_PER_TURN: usize = 4;

/// Maximum number of postponed reads (see `Ranges::postponed`) that start in one turn of the main loop. The limit keeps
/// turns short, because each read may walk many keys of the index.
const POSTPONED_PER_TURN: usize = 32;

/// A range read whose list of keys takes at most this many bytes (about 500 keys) holds too little memory to delay other
/// reads. It may therefore be paused while its connection is congested, and is never failed to free memory.
const FEW_KEYS_BYTES: usize = 8 << 10;

#[derive(Debug)]
struct PostponedRead {
    step: ReadStep,
    timing: CallTiming,
    charge: Charge,
}

/// The reads in progress. Each collection is bounded by the number of open calls.
#[derive(Debug, Default)]
pub struct Ranges {
    /// The reads that have not begun, because memory is short and their connection is congested with earlier responses.
    postponed: CallQueue<PostponedRead>,
    scans: Scans,
    /// The RangeStream calls that are between two messages, each with the charge for the rows that it keeps.
    streams: StreamQueue<(Box<RangeStream>, Charge)>,
    fetches: Fetches,
    chunked: ChunkedResponses,
    pub long_txns: LongTxns,
    fault: Option<state::Error>,
}

impl Ranges {
    pub fn range(&mut self, mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
        let request: pb::RangeRequest = call.decode()?;
        check::range(&request).map_err(status::of_invalid)?;

        let serializable = request.serializable;
        if !serializable {
            env.member.state_mut().expect_read(&request.key);
        }
        self.schedule(call.id, ReadStep::Range(request, call.credentials), serializable, call.deadline, env);
        Ok(())
    }

    pub fn range_stream(&mut self, mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
        let request: pb::RangeRequest = call.decode_for_stream()?;
        check::range_stream(&request).map_err(status::of_invalid)?;

        let serializable = request.serializable;
        let step = ReadStep::Stream(request, call.credentials);
        match serializable {
            true => self.read(call.id, step, env),
            false => env.wait_for_read_index(call.id, step, call.deadline),
        }
        Ok(())
    }

    /// Runs a read now, or makes it wait. A linearizable read waits for a read index. A serializable one waits for the next
    /// turn of the main loop, but only if this turn has already produced [`READ_BYTES_PER_TURN`] bytes of responses.
    #[inline]
    pub fn schedule(
        &mut self,
        id: CallId,
        step: ReadStep,
        serializable: bool,
        deadline: Deadline,
        env: &mut Env<'_>,
    ) {
        if !serializable {
            env.wait_for_read_index(id, step, deadline);
        } else if env.outbox.bytes() < READ_BYTES_PER_TURN {
            self.read(id, step, env);
        } else {
            let ticket = env.wait(id, WaitFor::Read, step, deadline);
            env.waits.mark_readable([ticket]);
        }
    }

    /// Checks the caller's permissions and starts the read on the current state.
    #[inline]
    pub fn read(&mut self, id: CallId, step: ReadStep, env: &mut Env<'_>) {
        if env.backlogs.must_wait(id.connection) {
            self.postpone(id, step, env);
            return;
        }

        let allowed = match step {
            ReadStep::Range(request, credentials) => self.read_range(id, request, &credentials, env),
            ReadStep::Stream(request, credentials) => self.open_stream(id, request, &credentials, env),
            ReadStep::Txn(request, credentials) => self.read_txn(id, request, &credentials, env),
        };
        if let Err(reject) = allowed {
            env.fail(id, &env.status_of(&reject));
        }
    }

    #[cold]
    fn postpone(&mut self, id: CallId, step: ReadStep, env: &mut Env<'_>) {
        let charge = env.budget.charge(step.bytes());
        if env.budget.used_for(Purpose::Requests) > env.budget.waiting_request_bytes_max() {
            env.fail(id, &status::too_many_requests());
            return;
        }
        self.postponed.push(id, PostponedRead { step, timing: env.timer.current, charge });
    }

    fn read_range(
        &mut self,
        id: CallId,
        request: pb::RangeRequest,
        credentials: &Credentials,
        env: &mut Env<'_>,
    ) -> Result<(), Reject> {
        access::check_read(credentials, &request.key, &request.range_end, env)?;
        env.member.state().moves().check_range(&request)?;

        // A read that has already taken long enough to be logged as slow bypasses the row cache, because that fast path
        // records no details for the slow-request log.
        let is_slow = env.timer.is_slow_read(env.now);
        let header = headers::fields(env.member);
        if !is_slow && let Some(row) = env.member.state_mut().range_cached(&request) {
            env.outbox.reply(id, |out| row.encode(header, out));
            env.timer.count_read(false, env.member, env.now);
            return Ok(());
        }

        let logged_request = is_slow.then(|| request.clone());
        self.respond_or_scan(id, logged_request, env.member.state_mut().range(request), env);
        Ok(())
    }

    fn read_txn(
        &mut self,
        id: CallId,
        request: pb::TxnRequest,
        credentials: &Credentials,
        env: &mut Env<'_>,
    ) -> Result<(), Reject> {
        access::check(credentials, env, |state, caller| {
            state.auth().check_txn(caller, state.leases(), &request, state::ApplyChecks::All)
        })?;
        let state = env.member.state();
        state.moves().check_write(state.leases(), Write::Txn(&request))?;
        self.respond_or_scan(id, None, env.member.state_mut().txn_read(request), env);
        Ok(())
    }

    fn open_stream(
        &mut self,
        id: CallId,
        request: pb::RangeRequest,
        credentials: &Credentials,
        env: &mut Env<'_>,
    ) -> Result<(), Reject> {
        access::check_read(credentials, &request.key, &request.range_end, env)?;
        env.member.state().moves().check_range(&request)?;

        let max = STREAM_MESSAGE_BYTES_MAX.min(env.budget.limit() / 4);
        let sizes = MessageSizes { target: env.config.request_bytes_max, max };
        match env.member.state_mut().begin_stream(request, sizes) {
            Ok(stream) => {
                env.backlogs.open(id);
                self.queue_stream(id, Box::new(stream), env);
            }
            Err(failure) => self.fail(id, failure, env),
        }
        Ok(())
    }

    /// Queues a stream for its next message. The long keys and sorted rows that streams keep meanwhile may take half of the budget.
    fn queue_stream(&mut self, id: CallId, stream: Box<RangeStream>, env: &mut Env<'_>) {
        let charge = env.budget.charge_for(Purpose::Windows, stream.kept_bytes());
        let (bytes, bytes_max) = (env.budget.used_for(Purpose::Windows), env.budget.limit() / 2);
        if charge.bytes() > call::GRPC_STREAM_BYTES && bytes > bytes_max {
            env.fail(id, &status::response_exceeds_memory(bytes, bytes_max, true));
            return;
        }
        self.streams.push(id, (stream, charge), env.backlogs);
    }

    fn respond_or_scan(
        &mut self,
        id: CallId,
        logged_request: Option<pb::RangeRequest>,
        answer: Result<RangeStart, Failure>,
        env: &mut Env<'_>,
    ) {
        match answer {
            Ok(RangeStart::Reply(reply)) => {
                env.timer.record_read(logged_request, &reply, None, false, env.member, env.now);
                env.reply_kv(id, reply);
            }
            Ok(RangeStart::Task(task)) => self.start_scan(id, task, env),
            Err(failure) => self.fail(id, failure, env),
        }
    }

    /// Responds to an applied write, after fetching the values that it returns if they are not in memory.
    #[inline]
    pub fn respond_to_write(&mut self, id: CallId, answer: KvResponse, env: &mut Env<'_>) {
        match answer {
            KvResponse::Reply(reply) => env.reply_kv(id, reply),
            KvResponse::Fetch(fetch) => self.fetch(id, FetchStep::Response(None), fetch, env),
        }
    }

    pub fn start_scan(&mut self, id: CallId, task: Box<RangeTask>, env: &mut Env<'_>) {
        let charge = env.budget.charge_for(Purpose::Scans, 0);
        self.queue_scan(id, Scan { task: Task::Unary(task), timing: env.timer.current, charge }, env);
    }

    /// Advances the reads in progress by a bounded amount of work. Called once per turn of the main loop.
    pub fn advance(&mut self, env: &mut Env<'_>) {
        if self.is_idle() {
            return;
        }

        let bytes_max = env.outbox.bytes() + READ_BYTES_PER_TURN;
        self.chunked.advance(env);
        if let Some((id, (stream, _))) = self.streams.ready.pop_with_memory(env) {
            let charge = env.budget.charge_for(Purpose::Scans, 0);
            self.queue_scan(
                id,
                Scan { task: Task::Stream(stream), timing: CallTiming::default(), charge },
                env,
            );
        }

        self.scans.admit(env.budget);
        for _ in 0..SLICES_PER_TURN.min(self.scans.running_count()) {
            if env.outbox.bytes() < bytes_max
                && let Some((id, scan)) = self.scans.pop()
            {
                self.step_scan(id, scan, env);
            }
        }

        self.fetches.start(env);
        self.start_postponed(env);
    }

    fn start_postponed(&mut self, env: &mut Env<'_>) {
        let bytes_max = env.outbox.bytes() + READ_BYTES_PER_TURN;
        for _ in 0..POSTPONED_PER_TURN {
            let must_wait = |connection| env.backlogs.must_wait(connection);
            let Some((id, PostponedRead { step, timing, charge })) = self.postponed.pop_unless(must_wait)
            else {
                break;
            };
            drop(charge);

            env.timer.current = timing;
            self.read(id, step, env);
            if env.outbox.bytes() >= bytes_max {
                break;
            }
        }
    }

    fn step_scan(&mut self, id: CallId, scan: Scan, env: &mut Env<'_>) {
        env.timer.current = scan.timing;
        let unfinished = match scan.task {
            Task::Unary(task) => self.step_unary(id, task, env),
            Task::Stream(stream) => self.step_stream(id, stream, env),
        };
        if let Some(task) = unfinished {
            self.queue_scan(id, Scan { task, ..scan }, env);
        }
    }

    /// Queues an unfinished scan of the key index for its next step. Fails its call instead if the keys found so far exceed
    /// the whole memory budget.
    fn queue_scan(&mut self, id: CallId, scan: Scan, env: &mut Env<'_>) {
        let bytes = scan.task.bytes();
        let bytes_max = env.budget.limit();
        if bytes <= bytes_max {
            self.scans.push(id, scan, env.member.state_mut(), env.budget);
            return;
        }

        let in_stream = matches!(scan.task, Task::Stream(_));
        scan.task.end(env.member.state_mut());
        env.timer.count_failed_read(env.member, env.now);
        env.fail(id, &status::response_exceeds_memory(bytes, bytes_max, in_stream));
    }

    /// Scans the next batch of index keys for a `Range` or `Txn` call. Returns the task if it has more keys to scan.
    fn step_unary(&mut self, id: CallId, mut task: Box<RangeTask>, env: &mut Env<'_>) -> Option<Task> {
        match env.member.state_mut().step_range(&mut task) {
            Ok(RangeStep::Again) => return Some(Task::Unary(task)),
            Ok(RangeStep::Reply(reply)) => {
                env.timer.record_read(task.take_request(), &reply, None, true, env.member, env.now);
                env.reply_kv(id, reply);
            }
            Ok(RangeStep::Fetch(fetch)) => {
                self.fetch(id, FetchStep::Response(task.take_request()), fetch, env)
            }
            Err(failure) => self.fail(id, failure, env),
        }
        None
    }

    /// Scans the next batch of index keys for a `RangeStream` call. Returns the task if its next message needs more keys.
    fn step_stream(&mut self, id: CallId, mut stream: Box<RangeStream>, env: &mut Env<'_>) -> Option<Task> {
        match env.member.state_mut().step_stream(&mut stream) {
            Ok(StreamStep::Again) => return Some(Task::Stream(stream)),
            Ok(StreamStep::Chunk { reply, last }) => self.send_stream_message(id, stream, reply, last, env),
            Ok(StreamStep::Fetch { fetch, last }) => {
                self.fetch(id, FetchStep::StreamMessage { stream, is_last: last }, fetch, env)
            }
            Ok(StreamStep::TooManyToSort) => env.fail(id, &status::of_invalid(Invalid::StreamSortOrder)),
            Err(failure) => self.fail(id, failure, env),
        }
        None
    }

    /// Sends one message of a `RangeStream` response. Only the last message has a header and a count.
    fn send_stream_message(
        &mut self,
        id: CallId,
        mut stream: Box<RangeStream>,
        reply: KvReply,
        is_last: bool,
        env: &mut Env<'_>,
    ) {
        let header = headers::fields(env.member);
        let len = if is_last { reply.encoded_len(header) } else { reply.body_len() };

        // The reply is field 1 of a `RangeStreamResponse`.
        let mut head = BytesMut::new();
        encode_key(1, WireType::LengthDelimited, &mut head);
        encode_varint(len as u64, &mut head);
        if is_last {
            header.encode(reply.revision, &mut head);
        }
        let sent = env.outbox.send_owned(id, reply.after(&head));

        if is_last {
            env.finish(id);
            return;
        }

        stream.sent_bytes(len);
        env.backlogs.add(id, sent);
        self.queue_stream(id, stream, env);
    }

    /// Hands a response to a reader thread, which reads its values from the database and encodes it. The job for a small
    /// response starts at once; that for a large one is queued in `fetches`.
    fn fetch(&mut self, id: CallId, step: FetchStep, fetch: Box<RangeFetch>, env: &mut Env<'_>) {
        if fetch.is_small() {
            start_fetch(id, step, fetch, env);
            return;
        }
        self.fetches.push(id, step, fetch, env);
    }

    pub fn on_job_finished(&mut self, ticket: Ticket) {
        self.fetches.on_job_finished(ticket);
        self.chunked.on_job_finished(ticket);
    }

    pub fn on_fetched(&mut self, id: CallId, step: FetchStep, done: ReadDone, env: &mut Env<'_>) {
        let fetched = match done {
            ReadDone::Range { fetched, .. } => fetched,
            ReadDone::Chunk { rest, piece, .. } => {
                self.chunked.send_next(id, rest, piece, env);
                return;
            }
            _ => unreachable!("{step:?} does not expect {done:?}"),
        };

        let record = |request: Option<pb::RangeRequest>,
                      reply: &KvReply,
                      rest: Option<&ChunkedResponse>,
                      env: &mut Env<'_>| {
            if request.is_some() {
                env.timer.record_read(request, reply, rest, true, env.member, env.now);
            }
        };

        match (fetched, step) {
            (Fetched::Reply(reply), FetchStep::Response(request)) => {
                record(request, &reply, None, env);
                env.reply_kv(id, reply);
            }
            (Fetched::Chunked { first, rest }, FetchStep::Response(request)) => {
                record(request, &first, Some(&rest), env);
                self.chunked.send_first(id, first, rest, env);
            }
            (Fetched::Reply(reply), FetchStep::StreamMessage { stream, is_last }) => {
                self.send_stream_message(id, stream, reply, is_last, env);
            }
            (Fetched::Partial { reply, unsent }, FetchStep::StreamMessage { mut stream, .. }) => {
                stream.put_back(unsent);
                self.send_stream_message(id, stream, reply, false, env);
            }
            (Fetched::Unfinished(fetch), step) => self.fetch(id, step, fetch, env),
            (Fetched::TooLarge { bytes }, step) => {
                let in_stream = matches!(step, FetchStep::StreamMessage { .. });
                let status = match bytes > MESSAGE_BYTES_MAX {
                    true => status::response_too_large(bytes, MESSAGE_BYTES_MAX, in_stream),
                    false => status::response_exceeds_memory(bytes, unchunked_bytes_max(env), in_stream),
                };
                env.fail(id, &status);
            }
            (fetched, step) => unreachable!("{step:?} does not expect {fetched:?}"),
        }
    }

    pub fn on_room(&mut self, id: CallId) {
        self.streams.on_room(id);
        self.chunked.on_room(id);
    }

    pub fn resume_connection(&mut self, connection: u64) {
        self.postponed.resume(connection);
        self.streams.ready.resume(connection);
        self.fetches.resume_connection(connection);
    }

    pub fn tick(&mut self, env: &mut Env<'_>) {
        self.chunked.release_old_views(env);
        self.fetches.release_old_views(env);
        if self.scans.has_waiting() {
            self.scans.renew_waiting(env);
            self.chunked.evict_stopped(env);
        }
    }

    /// Drops the read of a canceled call. `wait` is what the call was waiting for, if anything. It is needed because it
    /// holds the call's `RangeStream` while a reader thread builds a message.
    pub fn cancel(&mut self, id: CallId, wait: Option<Wait>, env: &mut Env<'_>) {
        let state = env.member.state_mut();
        self.postponed.remove(id);
        if let Some(scan) = self.scans.remove(id) {
            scan.task.end(state);
        }
        if let Some((mut stream, _)) = self.streams.remove(id) {
            state.end_stream(&mut stream);
        }

        let step = match wait.map(|wait| wait.next) {
            Some(Continuation::Fetch { step, .. }) => Some(step),
            _ => self.fetches.remove(id),
        };
        if let Some(FetchStep::StreamMessage { mut stream, .. }) = step {
            state.end_stream(&mut stream);
        }
        self.chunked.cancel(id);
    }

    /// Fails all index scans and `RangeStream` calls after a raft snapshot has replaced the store. The revisions that they
    /// pinned against compaction need no release, because the pins were dropped with the old store.
    pub fn on_state_replaced(&mut self, env: &mut Env<'_>) {
        for id in self.scans.take_calls().chain(self.streams.take_calls()) {
            env.fail(id, &status::leader_changed());
        }
    }

    fn fail(&mut self, id: CallId, failure: Failure, env: &mut Env<'_>) {
        env.timer.count_failed_read(env.member, env.now);
        match failure {
            Failure::Reject(reject) => env.fail(id, &status::of_reject(&reject)),
            Failure::Fault(fault) => self.fault = Some(fault),
        }
    }

    pub fn take_fault(&mut self) -> Option<state::Error> {
        self.fault.take()
    }

    /// True if a read can make progress even when the memory budget has no room for long responses.
    #[inline]
    pub fn has_work(&self, budget: &Budget) -> bool {
        self.scans.has_work(budget) || self.postponed.has_turns()
    }

    /// True if a read is ready to continue, provided that the memory budget has room for long responses.
    #[inline]
    pub fn has_long_responses(&self) -> bool {
        self.streams.ready.has_turns() || self.fetches.has_work() || self.chunked.has_work()
    }

    pub fn has_waiting_scans(&self) -> bool {
        self.scans.has_waiting()
    }

    pub fn is_idle(&self) -> bool {
        self.postponed.is_empty()
            && self.scans.is_empty()
            && self.streams.is_empty()
            && self.fetches.is_empty()
            && self.chunked.is_empty()
    }
}

fn start_fetch(id: CallId, step: FetchStep, mut fetch: Box<RangeFetch>, env: &mut Env<'_>) -> Ticket {
    if env.budget.is_short() {
        fetch.start_slowly();
    }
    if id.is_json() {
        fetch.measure_json();
    }

    let may_chunk = matches!(step, FetchStep::Response(_)) && env.outbox.accepts_chunks(id);
    let bounds = Bounds { whole: unchunked_bytes_max(env), chunked: may_chunk.then_some(MESSAGE_BYTES_MAX) };
    run_while_wanted(id, step, env, |tag, wanted| ReadJob::Range { tag, wanted, fetch, bounds })
}

/// Starts a reader job that is skipped if the call ends before a thread takes it.
fn run_while_wanted(
    id: CallId,
    step: FetchStep,
    env: &mut Env<'_>,
    job: impl FnOnce(Ticket, Wanted) -> ReadJob,
) -> Ticket {
    let (_interest, wanted) = Interest::new(id.connection);
    env.run_on_reader(id, Continuation::Fetch { step, _interest }, |tag| job(tag, wanted))
}

fn unchunked_bytes_max(env: &Env<'_>) -> usize {
    MESSAGE_BYTES_MAX.min(env.budget.limit())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{backlog::Backlogs, call_map::KeyedHash};
    use disk::sim::SimDisk;
    use std::{path::Path, sync::Arc};

    #[test]
    fn a_stream_is_work_while_its_client_has_room() {
        let disk = Arc::new(SimDisk::new());
        let committer = backend::Committer::open(disk, Path::new("db"), bolt::Options::default());
        let read_tx = committer.expect("a new file").reader();
        let mut state = state::State::open(read_tx, state::Options::default()).expect("an empty state");
        let mut ranges = Ranges::default();
        let mut backlogs = Backlogs::new(1000, KeyedHash::default());
        assert!(!ranges.has_long_responses());
        let id = CallId { connection: 1, stream: 1 };
        let sizes = MessageSizes { target: 1024, max: 4096 };
        let stream = state.begin_stream(pb::RangeRequest::default(), sizes).expect("a stream");
        let charge = Budget::new(1 << 20).charge(0);
        backlogs.open(id);
        ranges.streams.push(id, (Box::new(stream), charge), &backlogs);
        assert!(ranges.has_long_responses(), "nothing else would wake the loop for the next message");
        let (_, stream) = ranges.streams.ready.pop().expect("it has room");
        backlogs.add(id, 500);
        ranges.streams.push(id, stream, &backlogs);
        assert!(!ranges.has_long_responses(), "its client must read first");
        assert!(!ranges.is_idle());
        ranges.on_room(id);
        assert!(ranges.has_long_responses());
    }
}
