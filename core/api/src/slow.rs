//! Measures the duration of every call, and keeps the details of slow ones for the log.

use crate::{Config, headers, methods};
use member::{Member, timeline::Steps};
use proto::{
    etcdserverpb::{RangeRequest, RangeResponse},
    method::Rpc,
    raftpb,
};
use state::{ChunkedResponse, KvReply, KvResponse, Op, Reject, Reply};
use std::{mem, net::SocketAddr};
use units::Time;

/// Maximum number of slow calls whose details are buffered until the server logs them. Further ones are only counted, so
/// that they cannot flood the log.
const SLOW_CALLS_MAX: usize = 10;

/// A slow range's response is decoded to count its keys for the log, but only if it has at most this many bytes.
const COUNTED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq)]
pub struct SlowCall {
    pub path: &'static str,
    pub remote: Option<SocketAddr>,
    pub since: Time,
    pub took_ms: u64,
    pub request: SlowRequest,
    pub response_bytes: usize,
    /// The number of keys in a range response, unless it is too large to count them.
    pub response_rows: Option<i64>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SlowRequest {
    /// A write, with its raft log entry and the time that each processing step took. Both fields are `None` if the entry is
    /// not in the in-memory log any more.
    Write {
        entry: Option<raftpb::Entry>,
        steps: Option<Steps>,
    },
    Range {
        request: Option<RangeRequest>,
        read_index_ms: u64,
    },
    /// A read-only transaction.
    Txn {
        read_index_ms: u64,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CallTiming {
    /// The call's method; `None` for stream messages and requests of other members, which are not measured.
    pub rpc: Option<Rpc>,
    pub remote: Option<SocketAddr>,
    pub since: Time,
    /// Milliseconds from the start of a linearizable read until its ReadIndex round completed.
    pub read_index_ms: u64,
}

impl CallTiming {
    pub fn start(rpc: Rpc, remote: Option<SocketAddr>, now: Time) -> CallTiming {
        CallTiming { rpc: Some(rpc), remote, since: now, read_index_ms: 0 }
    }

    pub fn read_op(&self) -> Option<Op> {
        match self.rpc? {
            Rpc::Range => Some(Op::Range),
            Rpc::Txn => Some(Op::ReadonlyTxn),
            _ => None,
        }
    }

    pub fn write_op(&self) -> Option<Op> {
        methods::op(self.rpc?)
    }
}

#[derive(Debug, Default)]
pub(crate) struct CallTimer {
    /// The timing of the call that is being handled. Code that suspends a call saves this, and restores it when the
    /// call resumes.
    pub current: CallTiming,
    slow_read_ms: u64,
    slow_request_ms: u64,
    slow_calls: Vec<SlowCall>,
    /// The number of slow calls that did not fit into `slow_calls`.
    omitted: u64,
    slow_reads: u64,
}

impl CallTimer {
    pub fn new(config: &Config) -> CallTimer {
        CallTimer {
            slow_read_ms: config.slow_read_ms,
            slow_request_ms: config.slow_request_ms,
            ..CallTimer::default()
        }
    }

    pub fn take_slow(&mut self) -> (Vec<SlowCall>, u64) {
        (mem::take(&mut self.slow_calls), mem::take(&mut self.omitted))
    }

    pub fn has_slow(&self) -> bool {
        !self.slow_calls.is_empty()
    }

    pub fn slow_reads(&self) -> u64 {
        self.slow_reads
    }

    /// True if the current read has already taken long enough to be logged.
    pub fn is_slow_read(&self, now: Time) -> bool {
        now - self.current.since >= self.slow_read_ms.min(self.slow_request_ms)
    }

    pub fn record_write(
        &mut self,
        request_id: u64,
        proposed_at: Time,
        result: &Result<Reply, Reject>,
        member: &mut Member,
        now: Time,
    ) {
        let Some(rpc) = self.current.rpc else { return };
        if let Some(op) = methods::op(rpc) {
            member.times_mut().requested(op, true, now - proposed_at);
        }

        if now - self.current.since < self.slow_request_ms || self.omit_if_full() {
            return;
        }

        let trace = member.trace_request(request_id, self.current.since);
        let (entry, steps) = trace.map_or((None, None), |(entry, steps)| (Some(entry), steps));
        let response_bytes = match result {
            Ok(Reply::Put(answer) | Reply::DeleteRange(answer) | Reply::Txn(answer)) => match answer {
                KvResponse::Reply(reply) => reply.encoded_len(headers::fields(member)),
                KvResponse::Fetch(_) => 0,
            },
            _ => 0,
        };
        self.keep(rpc, SlowRequest::Write { entry, steps }, response_bytes, None, now);
    }

    /// Records a successful read in the metrics and, if it was slow, for the log. `spans_turns` is true if it finished in a
    /// later turn of the main loop than it started in. If `rest` is given, `reply` is only the first chunk of the response.
    pub fn record_read(
        &mut self,
        request: Option<RangeRequest>,
        reply: &KvReply,
        rest: Option<&ChunkedResponse>,
        spans_turns: bool,
        member: &mut Member,
        now: Time,
    ) {
        self.count_read(spans_turns, member, now);
        if self.current.read_op().is_some() && self.is_slow_read(now) {
            self.keep_read(request, reply, rest, member, now);
        }
    }

    /// Records a successful read in the metrics only.
    pub fn count_read(&self, spans_turns: bool, member: &mut Member, now: Time) {
        let Some(op) = self.current.read_op() else { return };
        let took_ms = now - self.current.since;
        let times = member.times_mut();
        times.requested(op, true, took_ms);
        match (op, spans_turns) {
            (Op::Range, false) => times.ranged(true),
            (Op::Range, true) => times.ranged_in(took_ms - self.current.read_index_ms),
            _ => {}
        }
    }

    pub fn count_failed_read(&self, member: &mut Member, now: Time) {
        let Some(op) = self.current.read_op() else { return };
        member.times_mut().requested(op, false, now - self.current.since);
        if op == Op::Range {
            member.times_mut().ranged(false);
        }
    }

    #[cold]
    fn keep_read(
        &mut self,
        request: Option<RangeRequest>,
        reply: &KvReply,
        rest: Option<&ChunkedResponse>,
        member: &Member,
        now: Time,
    ) {
        let CallTiming { rpc: Some(rpc), since, read_index_ms, .. } = self.current else { return };
        self.slow_reads += u64::from(now - since >= self.slow_read_ms);
        if self.omit_if_full() {
            return;
        }

        let bytes = reply.encoded_len(headers::fields(member));
        let is_range = rpc == Rpc::Range;
        let response = if is_range && bytes <= COUNTED_BYTES_MAX { reply.message().ok() } else { None };
        let (rest_bytes, rest_rows) = rest.map_or((0, 0), |rest| (rest.remaining(), rest.remaining_rows()));
        let rows = response.map(|response: RangeResponse| (response.kvs.len() + rest_rows) as i64);

        let request = if is_range {
            SlowRequest::Range { request, read_index_ms }
        } else {
            SlowRequest::Txn { read_index_ms }
        };
        self.keep(rpc, request, bytes + rest_bytes, rows, now);
    }

    /// Returns true if the buffer of slow calls to log is full, and then counts the current call as omitted from the log.
    fn omit_if_full(&mut self) -> bool {
        let is_full = self.slow_calls.len() >= SLOW_CALLS_MAX;
        self.omitted += u64::from(is_full);
        is_full
    }

    fn keep(
        &mut self,
        rpc: Rpc,
        request: SlowRequest,
        response_bytes: usize,
        response_rows: Option<i64>,
        now: Time,
    ) {
        let CallTiming { remote, since, .. } = self.current;
        self.slow_calls.push(SlowCall {
            path: rpc.path(),
            remote,
            since,
            took_ms: now - since,
            request,
            response_bytes,
            response_rows,
        });
    }
}
