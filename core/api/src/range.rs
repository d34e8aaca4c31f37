//! Range and RangeStream: answered at once when short, in slices and by reader threads when long.

use super::{
    Api, Context, READ_BYTES_PER_TURN,
    auth::caller::Credentials,
    decode, decode_for_stream, headers, status,
    waits::{Asker, Begun, Deadline, Then, Ticket},
};
use bytes::Bytes;
use call::{CallId, Charge, Status};
use member::reader::{LARGE_ROWS, ReadJob};
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::etcdserverpb as pb;
use rustc_hash::FxHashMap;
use state::{
    Bounds, Failure, KvReply, RangeAnswer, RangeFetch, RangeStep, RangeTask,
    kv::{Invalid, RangeStream, StreamStep, check},
};
use std::collections::VecDeque;

/// Bytes of the largest message that Go's gRPC sends.
pub(super) const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// Slices of long ranges taken in one turn, all calls together.
const SLICES_PER_TURN: usize = 4;

/// A read that is walked in slices.
#[derive(Debug)]
struct Walk {
    id: CallId,
    task: Box<RangeTask>,
    begun: Begun,
    /// For what it has found.
    held: Charge,
}

/// A large answer whose values are still to be read.
#[derive(Debug)]
struct Unbuilt {
    id: CallId,
    then: Then,
    fetch: Box<RangeFetch>,
    begun: Begun,
    held: Charge,
}

/// Ranges under way on this thread.
#[derive(Debug, Default)]
pub struct Ranges {
    walks: Vec<Walk>,
    /// To be stepped when their clients have room.
    streams: FxHashMap<CallId, Box<RangeStream>>,
    turn: usize,
    /// In order. Bounded by the calls that may be open.
    waiting: VecDeque<Unbuilt>,
    /// The one that a reader thread builds.
    building: Option<(Ticket, Charge)>,
}

impl Ranges {
    pub fn is_empty(&self) -> bool {
        self.walks.is_empty() && self.streams.is_empty() && self.waiting.is_empty()
    }

    pub fn gone(&mut self, id: CallId, cx: &mut Context<'_>) {
        self.walks.retain_mut(|walk| {
            if walk.id == id {
                cx.member.state_mut().end_range(&mut walk.task);
            }
            walk.id != id
        });
        if let Some(mut stream) = self.streams.remove(&id) {
            cx.member.state_mut().end_stream(&mut stream);
        }
        self.waiting.retain_mut(|waiting| {
            if let (true, Then::ChunkFetched { stream, .. }) = (waiting.id == id, &mut waiting.then) {
                cx.member.state_mut().end_stream(stream);
            }
            waiting.id != id
        });
    }

    /// Memory for what was found and is not answered.
    fn held(&self) -> usize {
        let charges = self.walks.iter().map(|walk| &walk.held).chain(self.waiting.iter().map(|w| &w.held));
        charges.map(Charge::bytes).sum()
    }

    /// The state that scans under way walk is gone; who waited for one.
    fn forget(&mut self) -> Vec<CallId> {
        let mut calls: Vec<CallId> = self.walks.drain(..).map(|walk| walk.id).collect();
        calls.extend(self.streams.drain().map(|(id, _)| id));
        calls
    }

    /// True when a slice is waiting for the next turn.
    pub fn has_slices(&self) -> bool {
        !self.walks.is_empty()
    }
}

impl Api {
    pub(super) fn range(
        &mut self,
        id: CallId,
        body: Bytes,
        who: Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::RangeRequest = decode(body)?;
        check::range(&request).map_err(status::of_invalid)?;
        if !request.serializable {
            cx.member.state().mvcc().fetch_recent(&request.key);
            self.after_read(Asker::Client(id), Then::Range(request, who), by, cx);
        } else if cx.outbox.bytes() < READ_BYTES_PER_TURN {
            self.range_now(id, request, &who, cx);
        } else {
            self.after_others(id, Then::Range(request, who), by, cx);
        }
        Ok(())
    }

    pub(super) fn range_stream(
        &mut self,
        id: CallId,
        body: Bytes,
        who: Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::RangeRequest = decode_for_stream(body)?;
        check::range_stream(&request).map_err(status::of_invalid)?;
        if request.serializable {
            self.stream_now(id, request, &who, cx);
        } else {
            self.after_read(Asker::Client(id), Then::RangeStream(request, who), by, cx);
        }
        Ok(())
    }

    /// A read whose index is applied.
    pub(super) fn range_now(
        &mut self,
        id: CallId,
        request: pb::RangeRequest,
        who: &Credentials,
        cx: &mut Context<'_>,
    ) {
        if let Err(refusal) = self.tokens.may_read(who, &request.key, &request.range_end, cx) {
            return self.refuse(id, refusal, cx);
        }
        let slow = self.is_slow(cx);
        let header = headers::fields(cx.member);
        if !slow && let Some(row) = cx.member.state_mut().range_recent(&request) {
            cx.outbox.reply(id, |out| row.encode(header, out));
            return self.count_read(false, cx);
        }
        let asked = slow.then(|| request.clone());
        let answer = cx.member.state_mut().range(request);
        self.range_begun(id, asked, answer, cx);
    }

    /// A range, or a transaction of ranges, which may be answered already.
    pub(super) fn range_begun(
        &mut self,
        id: CallId,
        asked: Option<pb::RangeRequest>,
        answer: Result<RangeAnswer, Failure>,
        cx: &mut Context<'_>,
    ) {
        match answer {
            Ok(RangeAnswer::Reply(reply)) => {
                send(id, &reply, cx);
                self.time_read(asked, &reply, false, cx);
            }
            Ok(RangeAnswer::Task(task)) => self.walk(id, task),
            Err(failure) => self.fail_range(id, failure, cx),
        }
    }

    pub(super) fn walk(&mut self, id: CallId, task: Box<RangeTask>) {
        let held = self.budget.charge(task.bytes());
        self.ranges.walks.push(Walk { id, task, begun: self.begun, held });
    }

    /// Goes on with a read another time. When there is no memory for what it finds, the one that has found most is refused.
    fn walk_on(&mut self, mut walk: Walk, cx: &mut Context<'_>) {
        let bytes = walk.task.bytes();
        while !walk.held.try_set(bytes) {
            let walks = &mut self.ranges.walks;
            let largest = (0..walks.len()).max_by_key(|place| walks[*place].held.bytes());
            let Some(place) = largest.filter(|place| walks[*place].held.bytes() > bytes) else {
                return self.refuse_walk(walk, bytes, cx);
            };
            let largest = walks.swap_remove(place);
            let bytes = largest.held.bytes();
            self.refuse_walk(largest, bytes, cx);
        }
        self.ranges.walks.push(walk);
    }

    fn refuse_walk(&mut self, mut walk: Walk, bytes: usize, cx: &mut Context<'_>) {
        self.begun = walk.begun;
        self.time_refused(cx);
        cx.member.state_mut().end_range(&mut walk.task);
        cx.outbox.fail(walk.id, &status::answer_too_large(bytes, self.budget.left(), false));
    }

    pub(super) fn stream_now(
        &mut self,
        id: CallId,
        request: pb::RangeRequest,
        who: &Credentials,
        cx: &mut Context<'_>,
    ) {
        if let Err(refusal) = self.tokens.may_read(who, &request.key, &request.range_end, cx) {
            return self.refuse(id, refusal, cx);
        }
        match cx.member.state_mut().begin_stream(request, self.config.request_bytes_max) {
            Ok(stream) => {
                self.pace.open(id);
                self.ranges.streams.insert(id, Box::new(stream));
            }
            Err(failure) => self.fail_range(id, failure, cx),
        }
    }

    /// A few slices of what is long, in turns, unless their answers are more than leaves in a turn.
    pub(super) fn step_ranges(&mut self, cx: &mut Context<'_>) {
        let full = cx.outbox.bytes() + READ_BYTES_PER_TURN;
        for _ in 0..SLICES_PER_TURN.min(self.ranges.walks.len()) {
            if self.ranges.walks.is_empty() || cx.outbox.bytes() >= full {
                break;
            }
            self.ranges.turn = (self.ranges.turn + 1) % self.ranges.walks.len();
            let mut walk = self.ranges.walks.swap_remove(self.ranges.turn);
            self.begun = walk.begun;
            let (id, task) = (walk.id, &mut walk.task);
            match cx.member.state_mut().step_range(task) {
                Ok(RangeStep::Again) => self.walk_on(walk, cx),
                Ok(RangeStep::Reply(reply)) => {
                    send(id, &reply, cx);
                    self.time_read(task.take_request(), &reply, true, cx);
                }
                Ok(RangeStep::Fetch(fetch)) => {
                    self.fetch(id, Then::RangeFetched(task.take_request()), fetch, cx);
                }
                Err(failure) => self.fail_range(id, failure, cx),
            }
        }
        let here: Vec<CallId> = self.streams_with_room().take(SLICES_PER_TURN).collect();
        for id in here {
            self.step_stream(id, cx);
        }
    }

    /// Streams whose clients can take more.
    fn streams_with_room(&self) -> impl Iterator<Item = CallId> {
        let has_room = move |id: &&CallId| self.pace.behind(**id) < self.config.backlog_bytes_max / 2;
        self.ranges.streams.keys().filter(has_room).copied()
    }

    pub(super) fn may_step_stream(&self) -> bool {
        self.streams_with_room().next().is_some()
    }

    fn step_stream(&mut self, id: CallId, cx: &mut Context<'_>) {
        let Some(mut stream) = self.ranges.streams.remove(&id) else { return };
        match cx.member.state_mut().step_stream(&mut stream) {
            Ok(StreamStep::Again) => drop(self.ranges.streams.insert(id, stream)),
            Ok(StreamStep::TooManyToSort) => {
                cx.outbox.fail(id, &status::of_invalid(Invalid::StreamSortOrder));
                self.pace.close(id);
            }
            Ok(StreamStep::Chunk { reply, last }) => self.chunk(id, stream, &reply, last, cx),
            Ok(StreamStep::Fetch { fetch, last }) => {
                self.fetch(id, Then::ChunkFetched { stream, last }, fetch, cx);
            }
            Err(failure) => self.fail_range(id, failure, cx),
        }
    }

    /// Has the values of an answer read, and the answer built, by a reader thread. Large ones wait for their turn and
    /// for memory.
    pub(super) fn fetch(&mut self, id: CallId, then: Then, fetch: Box<RangeFetch>, cx: &mut Context<'_>) {
        if fetch.len() < LARGE_ROWS {
            self.fetch_now(id, then, fetch, cx);
            return;
        }
        let held = self.budget.charge(fetch.bytes());
        self.ranges.waiting.push_back(Unbuilt { id, then, fetch, begun: self.begun, held });
        self.step_fetches(cx);
    }

    fn fetch_now(&mut self, id: CallId, then: Then, fetch: Box<RangeFetch>, cx: &mut Context<'_>) -> Ticket {
        let in_pieces = matches!(then, Then::RangeFetched(_)) && cx.outbox.takes_pieces(id);
        let bounds = Bounds {
            whole: MESSAGE_BYTES_MAX.min(self.budget.limit()),
            pieces: in_pieces.then_some(MESSAGE_BYTES_MAX),
        };
        let job = |tag| ReadJob::Range { tag, fetch, bounds };
        self.send_away(Asker::Client(id), then, job, cx)
    }

    /// A reader thread is through with something; the next large answer may be built.
    pub(super) fn built(&mut self, ticket: Ticket) {
        self.ranges.building.take_if(|(building, _)| *building == ticket);
    }

    /// Begins the next large answer if none is being built and what waits for clients leaves room.
    pub(super) fn step_fetches(&mut self, cx: &mut Context<'_>) {
        if self.ranges.building.is_some() || self.ranges.waiting.is_empty() {
            return;
        }
        // What waits here goes on only if this does.
        let others = self.budget.used().saturating_sub(self.ranges.held());
        if others <= self.budget.limit() / 2
            && let Some(Unbuilt { id, then, fetch, begun, held }) = self.ranges.waiting.pop_front()
        {
            self.begun = begun;
            self.ranges.building = Some((self.fetch_now(id, then, fetch, cx), held));
        }
    }

    /// Sends one message of a stream; all but the last carry key-values only.
    pub(super) fn chunk(
        &mut self,
        id: CallId,
        mut stream: Box<RangeStream>,
        reply: &KvReply,
        last: bool,
        cx: &mut Context<'_>,
    ) {
        let header = headers::fields(cx.member);
        let len = if last { reply.encoded_len(header) } else { reply.body_len() };
        let sent = cx.outbox.send(id, |out| {
            encode_key(1, WireType::LengthDelimited, out);
            encode_varint(len as u64, out);
            if last { reply.encode(header, out) } else { reply.encode_body(out) }
        });
        if last {
            cx.outbox.finish(id);
            self.pace.close(id);
        } else {
            stream.sent_bytes(len);
            self.pace.sent(id, sent);
            self.ranges.streams.insert(id, stream);
        }
    }

    /// The whole state was replaced. Long ranges under way cannot go on; their clients may ask again.
    pub fn state_replaced(&mut self, cx: &mut Context<'_>) {
        for id in self.ranges.forget() {
            cx.outbox.fail(id, &status::leader_changed());
            self.pace.close(id);
        }
    }

    fn fail_range(&mut self, id: CallId, failure: Failure, cx: &mut Context<'_>) {
        self.time_refused(cx);
        self.pace.close(id);
        match failure {
            Failure::Reject(reject) => cx.outbox.fail(id, &status::of_reject(&reject)),
            Failure::Fault(fault) => self.fault = Some(fault),
        }
    }
}

pub(super) fn send(id: CallId, reply: &KvReply, cx: &mut Context<'_>) {
    let header = headers::fields(cx.member);
    cx.outbox.reply(id, |out| reply.encode(header, out));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;
    use call::Budget;
    use disk::sim::SimDisk;
    use std::{path::Path, sync::Arc};

    #[test]
    fn a_stream_is_work_while_its_client_has_room() {
        let disk = Arc::new(SimDisk::new());
        let committer = backend::Committer::open(disk, Path::new("db"), bolt::Options::default());
        let root = committer.expect("a new file").reader();
        let mut state = state::State::open(root, state::Options::default()).expect("an empty state");
        let config = Config {
            txn_ops_max: 128,
            request_bytes_max: 1024,
            request_timeout_ms: 7000,
            heartbeat_ms: 100,
            slow_read_ms: 100,
            slow_request_ms: 300,
            strict_reconfig_check: true,
            healthy_after_ms: 5000,
            backlog_bytes_max: 1000,
            progress_interval_ms: 1000,
            renews_at_once: true,
            serves_while_defragmenting: true,
            quota_shown: 0,
            version: "3.7.0".to_owned(),
            unix_origin_ms: 0,
            tokens: crate::auth::tokens::Kind::None,
        };
        let mut api = Api::new(config, Budget::new(usize::MAX), 1);
        assert!(!api.has_work());
        let id = CallId { connection: 1, stream: 1 };
        let stream = state.begin_stream(pb::RangeRequest::default(), 1024).expect("a stream");
        api.pace.open(id);
        api.ranges.streams.insert(id, Box::new(stream));
        assert!(api.has_work(), "nothing else would wake the loop for the next message");
        api.pace.sent(id, 500);
        assert!(!api.has_work(), "its client must read first");
        api.pace.taken(id, 1);
        assert!(api.has_work());
        api.ranges.streams.clear();
        assert!(!api.has_work());
        api.readable.push_back(1);
        assert!(api.has_work(), "a read that one turn has left is for the next");
    }
}
