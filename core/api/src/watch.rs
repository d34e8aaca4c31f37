//! The Watch service: passes requests to the member's watch hub and encodes the hub's deliveries.

use crate::{
    auth::{access, credentials::Credentials},
    call_map::{CallMap, KeyedHash},
    env::Env,
    headers, status,
};
use bytes::{BufMut, Bytes, BytesMut};
use call::{CallId, Outbox};
use mvcc::{
    KeyRange,
    watch::{Create, Delivery, Event, Filters, StreamId},
};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint, encoded_len_varint},
};
use proto::etcdserverpb::{self as pb, watch_create_request::FilterType, watch_request::RequestUnion};
use rustc_hash::FxHashMap;
use state::{auth::Refusal, kv::HeaderFields};
use std::collections::BTreeSet;

/// Responses are fragmented at the request size limit plus this many bytes, as in etcd.
const FRAGMENT_OVERHEAD_BYTES: usize = 512 * 1024;

/// The field number of `events` in a `WatchResponse`.
const FIELD_EVENTS: u32 = 11;

#[derive(Debug)]
struct Stream {
    call: CallId,
    credentials: Credentials,
    requires_leader: bool,
    next_progress_ms: u64,
    /// The interval between this stream's progress notifications.
    period_ms: u64,
    is_blocked: bool,
    /// The number of events queued since the stream's backlog reached half of its limit.
    pending_events: usize,
}

#[derive(Debug, Default)]
pub struct Watches {
    by_call: CallMap<StreamId>,
    streams: FxHashMap<StreamId, Stream>,
    next_stream: StreamId,
    /// The streams on which a watcher has asked for progress notifications, by their `next_progress_ms`.
    progress_timers: BTreeSet<(u64, StreamId)>,
    /// The streams that are blocked until their connection, a slow client, has its turn.
    waiting: BTreeSet<CallId>,
    /// The sum of the streams' `pending_events`.
    pending_events: usize,
    /// The random number generator that varies the streams' progress periods.
    jitter: seeded::Xorshift,
}

impl Watches {
    pub fn new(seed: u64, hash: KeyedHash) -> Watches {
        Watches {
            by_call: CallMap::with_hasher(hash),
            jitter: seeded::Xorshift::new(seed),
            ..Watches::default()
        }
    }

    pub fn contains(&self, id: CallId) -> bool {
        self.by_call.contains_key(&id)
    }

    pub fn open(&mut self, id: CallId, credentials: Credentials, requires_leader: bool, env: &mut Env<'_>) {
        self.next_stream += 1;
        // Lengthen the period by up to a tenth, so that streams opened together do not notify together.
        let interval_ms = env.config.progress_interval_ms;
        let period_ms = interval_ms + self.jitter.below((interval_ms / 10).max(1));
        let stream = Stream {
            call: id,
            credentials,
            requires_leader,
            next_progress_ms: env.now_ms + period_ms,
            period_ms,
            is_blocked: false,
            pending_events: 0,
        };
        self.by_call.insert(id, self.next_stream);
        self.streams.insert(self.next_stream, stream);
        env.member.hub_mut().open(self.next_stream);
    }

    pub fn close(&mut self, id: CallId, env: &mut Env<'_>) {
        if let Some(stream) = self.by_call.remove(&id) {
            env.member.hub_mut().close(stream);
            self.waiting.remove(&id);
            if let Some(closed) = self.streams.remove(&stream) {
                self.progress_timers.remove(&(closed.next_progress_ms, stream));
                self.pending_events -= closed.pending_events;
            }
        }
    }

    pub fn on_request(&mut self, id: CallId, body: Bytes, env: &mut Env<'_>) {
        self.apply_request(id, body, env);
        // Send the hub's queued responses now, to keep responses in order. If the next request is refused, the refusal
        // goes straight to the outbox and would overtake them.
        self.deliver(env);
    }

    fn apply_request(&mut self, id: CallId, body: Bytes, env: &mut Env<'_>) {
        let Some(stream) = self.by_call.get(&id).copied() else { return };
        let request = match pb::WatchRequest::decode(body) {
            Ok(request) => request,
            Err(error) => {
                self.close(id, env);
                return env.fail(id, &status::undecodable_in_stream(&error));
            }
        };
        let revision = env.member.state().revision();
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(stream, create, revision, env),
            Some(RequestUnion::CancelRequest(cancel)) => {
                env.member.hub_mut().cancel(stream, cancel.watch_id, revision);
            }
            Some(RequestUnion::ProgressRequest(_)) => env.member.hub_mut().progress(stream, revision),
            None => {}
        }
    }

    fn create(
        &mut self,
        stream: StreamId,
        request: pb::WatchCreateRequest,
        revision: i64,

        env: &mut Env<'_>,
    ) {
        if request.start_revision < 0 {
            let reason = "etcdserver: mvcc: required revision has been compacted";
            return self.refuse(stream, revision, reason, env);
        }
        // The keys are copied below. The request's keys are slices of a read buffer, which a long-lived watcher would
        // keep in memory.
        let key = if request.key.is_empty() { &b"\0"[..] } else { &request.key };
        let credentials = self.streams.get(&stream).map(|stream| &stream.credentials);
        if let Some(Err(refusal)) =
            credentials.map(|credentials| access::check_read(credentials, key, &request.range_end, env))
        {
            return self.refuse(stream, revision, &cancel_reason(refusal), env);
        }
        let range = KeyRange::new(Bytes::copy_from_slice(key), Bytes::copy_from_slice(&request.range_end));
        let mut filters = Filters::default();
        for filter in request.filters {
            match FilterType::try_from(filter) {
                Ok(FilterType::Noput) => filters.no_put = true,
                Ok(FilterType::Nodelete) => filters.no_delete = true,
                Err(_) => {}
            }
        }
        let create = Create {
            range,
            start_revision: request.start_revision,
            watch_id: request.watch_id,
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress_notify: request.progress_notify,
            filters,
        };
        // All watchers together may use half as many bytes as the memory budget. They are counted separately from that
        // budget because they are long-lived.
        if env.member.hub().bytes() + create.bytes() > env.budget.limit() / 2 {
            return self.refuse(stream, revision, "etcdserver: too many requests", env);
        }
        if let Err(refused) = env.member.hub_mut().create(stream, create, revision) {
            return self.refuse(stream, revision, &refused.to_string(), env);
        }
        if request.progress_notify
            && let Some(state) = self.streams.get(&stream)
        {
            self.progress_timers.insert((state.next_progress_ms, stream));
        }
    }

    /// Reports that a watcher was not created. The stream stays open.
    fn refuse(&mut self, stream: StreamId, revision: i64, reason: &str, env: &mut Env<'_>) {
        // Clients match responses to create requests by their order, so a refusal must not overtake held responses.
        self.deliver(env);
        env.member.hub().load_cold_rows(stream);
        self.deliver(env);
        let Some(stream) = self.streams.get(&stream) else { return };
        let response = pb::WatchResponse {
            header: headers::at(env.member, revision),
            watch_id: -1,
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..Default::default()
        };
        env.outbox.send_message(stream.call, &response);
    }

    /// Unblocks a stream whose client has caught up, unless that client must wait for memory.
    pub fn on_room(&mut self, id: CallId, env: &mut Env<'_>) {
        let Some(stream_id) = self.by_call.get(&id) else { return };
        let Some(stream) = self.streams.get_mut(stream_id) else { return };
        self.pending_events -= std::mem::take(&mut stream.pending_events);
        if !stream.is_blocked {
            return;
        }
        if env.slow_clients.must_wait(id.connection, env.now_ms) {
            self.waiting.insert(id);
        } else {
            stream.is_blocked = false;
            env.member.hub_mut().set_blocked(*stream_id, false);
        }
    }

    pub fn resume_connection(&mut self, connection: u64, env: &mut Env<'_>) {
        let calls: Vec<CallId> = self.waiting.range(CallId::all_of(connection)).copied().collect();
        for id in calls {
            self.waiting.remove(&id);
            if env.backlogs.has_room(id) {
                self.on_room(id, env);
            }
        }
    }

    /// Blocks or unblocks the internal stream of a lock or election call, which has no backlog of its own.
    pub fn set_blocked(&mut self, id: CallId, is_blocked: bool, env: &mut Env<'_>) {
        if let Some(stream) = self.by_call.get(&id) {
            env.member.hub_mut().set_blocked(*stream, is_blocked);
        }
    }

    fn send_one(&mut self, delivery: Delivery, fragment_bytes: usize, env: &mut Env<'_>) {
        let at = |revision| headers::at(env.member, revision);
        let (stream, response) = match delivery {
            Delivery::Created { stream, watch_id, revision } => (
                stream,
                pb::WatchResponse { header: at(revision), watch_id, created: true, ..Default::default() },
            ),
            Delivery::Canceled { stream, watch_id, revision } => (
                stream,
                pb::WatchResponse { header: at(revision), watch_id, canceled: true, ..Default::default() },
            ),
            Delivery::Compacted { stream, watch_id, compact_revision } => {
                let header = at(0);
                let response = pb::WatchResponse {
                    header,
                    watch_id,
                    canceled: true,
                    compact_revision,
                    ..Default::default()
                };
                (stream, response)
            }
            Delivery::Progress { stream, watch_id, revision } => {
                (stream, pb::WatchResponse { header: at(revision), watch_id, ..Default::default() })
            }
            Delivery::Events { stream, watch_id, revision, fragment, events } => {
                let header = (headers::fields(env.member), revision);
                let Some(stream_state) = self.streams.get_mut(&stream) else { return };
                let call = stream_state.call;
                let limit = if fragment { fragment_bytes } else { usize::MAX };
                env.member.times_mut().watched(events.len());
                let bytes = send_events(env.outbox, call, header, watch_id, &events, limit);
                let has_room = env.backlogs.add(call, bytes);
                let must_wait = env.slow_clients.must_wait(call.connection, env.now_ms);
                if must_wait {
                    self.waiting.insert(call);
                }
                if !has_room {
                    stream_state.pending_events += events.len();
                    self.pending_events += events.len();
                }
                let is_over_limit = !has_room && env.backlogs.is_over_limit(call);
                if (must_wait || is_over_limit) && !stream_state.is_blocked {
                    stream_state.is_blocked = true;
                    env.member.hub_mut().set_blocked(stream, true);
                }
                return;
            }
        };
        if let Some(stream) = self.streams.get(&stream) {
            env.member.times_mut().watched(0);
            env.backlogs.add(stream.call, env.outbox.send_message(stream.call, &response));
        }
    }

    /// Requests the periodic progress notifications that are due.
    pub fn tick(&mut self, env: &mut Env<'_>) {
        let revision = env.member.state().revision();
        while let Some(&(_, id)) = self.progress_timers.first().filter(|(at_ms, _)| *at_ms <= env.now_ms) {
            self.progress_timers.pop_first();
            let stream = self.streams.get_mut(&id).expect("a closed stream has no timer");
            stream.next_progress_ms = env.now_ms + stream.period_ms.max(1);
            self.progress_timers.insert((stream.next_progress_ms, id));
            env.member.times_mut().swept_watches();
            env.member.hub_mut().progress_tick(id, revision);
        }
    }

    pub fn on_no_leader(&mut self, env: &mut Env<'_>) {
        let calls: Vec<_> = self.streams.values().filter(|s| s.requires_leader).map(|s| s.call).collect();
        for call in calls {
            self.close(call, env);
            env.fail(call, &status::no_leader());
        }
    }

    pub fn pending_events(&self) -> usize {
        self.pending_events
    }

    /// Sends the deliveries that the hub has queued.
    pub fn deliver(&mut self, env: &mut Env<'_>) {
        let fragment_bytes = env.member.settings().request_bytes_max + FRAGMENT_OVERHEAD_BYTES;
        for delivery in env.member.hub_mut().take() {
            self.send_one(delivery, fragment_bytes, env);
        }
    }
}

/// Formats a refusal as Go prints a gRPC error. An invalid token, an old auth revision and an empty user name keep
/// their own texts. Every other refusal is reported as "permission denied".
fn cancel_reason(refusal: Refusal) -> String {
    let (code, text) = match refusal {
        Refusal::InvalidToken | Refusal::OldRevision | Refusal::UserEmpty => refusal,
        _ => Refusal::Denied,
    }
    .status();
    format!("rpc error: code = {} desc = {text}", call::code::GO_NAMES[usize::from(code)])
}

/// The encoded size of an event, including its tag and length.
fn field_len(event: &Event) -> usize {
    let len = event.encoded_len();
    1 + encoded_len_varint(len as u64) + len
}

/// Sends the events of one delivery in fragments below `limit` bytes, and returns the bytes sent. An event is never
/// split. All fragments have the same header, because clientv3 joins them under the header of the first.
fn send_events(
    outbox: &mut Outbox,
    call: CallId,
    (header, revision): (HeaderFields, i64),
    watch_id: i64,
    events: &[Event],
    limit: usize,
) -> usize {
    let mut rest = events;
    let mut sent = 0;
    while !rest.is_empty() {
        let mut bytes = 0;
        let mut count = 0;
        while count < rest.len() && (count == 0 || bytes + field_len(&rest[count]) < limit) {
            bytes += field_len(&rest[count]);
            count += 1;
        }
        let (fragment, left) = rest.split_at(count);
        rest = left;
        let head = pb::WatchResponse { watch_id, fragment: !left.is_empty(), ..Default::default() };
        sent += outbox.send(call, |out| {
            header.encode(revision, out);
            head.encode_raw(out);
            fragment.iter().for_each(|event| put_event(event, out));
        });
    }
    sent
}

fn put_event(event: &Event, out: &mut BytesMut) {
    out.reserve(field_len(event));
    encode_key(FIELD_EVENTS, WireType::LengthDelimited, out);
    encode_varint(event.encoded_len() as u64, out);
    event.encode(out);
    debug_assert!(out.has_remaining_mut());
}
