//! Watch streams: requests to the hub, deliveries to the wire.

use super::{
    Api, Config, Context,
    auth::{caller::Credentials, tokens::Tokens},
    headers,
    pace::Pace,
    status,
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
use proto::etcdserverpb::{
    self as pb, ResponseHeader, watch_create_request::FilterType, watch_request::RequestUnion,
};
use rustc_hash::FxHashMap;
use state::auth::Refusal;

/// Bytes from which a watcher that asked for fragments gets them: request limit plus gRPC overhead.
const FRAGMENT_OVERHEAD_BYTES: usize = 512 * 1024;

/// Field of the events in a `WatchResponse`.
const FIELD_EVENTS: u32 = 11;

#[derive(Debug)]
struct Stream {
    call: CallId,
    who: Credentials,
    needs_leader: bool,
    /// Next periodic progress notification, and its period.
    tick_ms: u64,
    period_ms: u64,
    blocked: bool,
    /// Events queued since the client fell behind by half of the allowed backlog.
    pending_events: usize,
    notifies: bool,
}

/// Open watch streams.
#[derive(Debug)]
pub struct Watches {
    by_call: FxHashMap<CallId, StreamId>,
    streams: FxHashMap<StreamId, Stream>,
    next_stream: StreamId,
    interval_ms: u64,
    backlog_bytes_max: usize,
    /// Memory of all watchers. They stay, so they have their own: no answer waits for it.
    bytes_max: usize,
    jitter: u64,
}

impl Watches {
    pub fn new(config: &Config, bytes_max: usize, jitter: u64) -> Self {
        Watches {
            by_call: FxHashMap::default(),
            streams: FxHashMap::default(),
            next_stream: 0,
            interval_ms: config.progress_interval_ms,
            backlog_bytes_max: config.backlog_bytes_max,
            bytes_max,
            jitter: jitter | 1,
        }
    }

    pub fn has(&self, id: CallId) -> bool {
        self.by_call.contains_key(&id)
    }

    pub fn open(&mut self, id: CallId, who: Credentials, needs_leader: bool, cx: &mut Context<'_>) {
        self.next_stream += 1;
        // Up to a tenth more, so that streams opened together do not all notify together.
        self.jitter ^= self.jitter << 13;
        self.jitter ^= self.jitter >> 7;
        self.jitter ^= self.jitter << 17;
        let period_ms = self.interval_ms + self.jitter % (self.interval_ms / 10).max(1);
        let stream = Stream {
            call: id,
            who,
            needs_leader,
            tick_ms: cx.now_ms + period_ms,
            period_ms,
            blocked: false,
            pending_events: 0,
            notifies: false,
        };
        self.by_call.insert(id, self.next_stream);
        self.streams.insert(self.next_stream, stream);
        cx.member.hub_mut().open(self.next_stream);
    }

    pub fn gone(&mut self, id: CallId, cx: &mut Context<'_>) {
        if let Some(stream) = self.by_call.remove(&id) {
            cx.member.hub_mut().close(stream);
            self.streams.remove(&stream);
        }
    }

    fn request(&mut self, id: CallId, body: Bytes, tokens: &mut Tokens, cx: &mut Context<'_>) {
        let Some(stream) = self.by_call.get(&id).copied() else { return };
        let request = match pb::WatchRequest::decode(body) {
            Ok(request) => request,
            Err(error) => {
                self.gone(id, cx);
                return cx.outbox.fail(id, &status::undecodable_in_stream(&error));
            }
        };
        let revision = cx.member.state().revision();
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(stream, create, revision, tokens, cx),
            Some(RequestUnion::CancelRequest(cancel)) => {
                cx.member.hub_mut().cancel(stream, cancel.watch_id, revision);
            }
            Some(RequestUnion::ProgressRequest(_)) => cx.member.hub_mut().progress(stream, revision),
            None => {}
        }
    }

    fn create(
        &mut self,
        stream: StreamId,
        request: pb::WatchCreateRequest,
        revision: i64,
        tokens: &mut Tokens,
        cx: &mut Context<'_>,
    ) {
        if request.start_revision < 0 {
            let reason = "etcdserver: mvcc: required revision has been compacted";
            return self.refuse(stream, revision, reason, cx);
        }
        // Copies: what a message holds is a slice of a whole read buffer, and a watcher lives long.
        let key = if request.key.is_empty() { &b"\0"[..] } else { &request.key };
        let who = self.streams.get(&stream).map(|stream| &stream.who);
        if let Some(Err(refusal)) = who.map(|who| tokens.may_read(who, key, &request.range_end, cx)) {
            return self.refuse(stream, revision, &reason(refusal), cx);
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
        if cx.member.hub().bytes() + create.bytes() > self.bytes_max {
            return self.refuse(stream, revision, "etcdserver: too many requests", cx);
        }
        if let Err(refused) = cx.member.hub_mut().create(stream, create, revision) {
            return self.refuse(stream, revision, &refused.to_string(), cx);
        }
        if request.progress_notify
            && let Some(stream) = self.streams.get_mut(&stream)
        {
            stream.notifies = true;
        }
    }

    /// A watcher that is not created: the stream stays open.
    fn refuse(&mut self, stream: StreamId, revision: i64, reason: &str, cx: &mut Context<'_>) {
        let Some(stream) = self.streams.get(&stream) else { return };
        let response = pb::WatchResponse {
            header: headers::at(cx.member, revision),
            watch_id: -1,
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..Default::default()
        };
        cx.outbox.send_message(stream.call, &response);
    }

    /// A client has taken some of what it was sent: a stream that was too far behind may go on.
    pub fn taken(&mut self, id: CallId, pace: &Pace, cx: &mut Context<'_>) {
        let Some(stream_id) = self.by_call.get(&id) else { return };
        let Some(stream) = self.streams.get_mut(stream_id) else { return };
        if pace.behind(id) >= self.backlog_bytes_max / 2 {
            return;
        }
        stream.pending_events = 0;
        if std::mem::take(&mut stream.blocked) {
            cx.member.hub_mut().set_blocked(*stream_id, false);
        }
    }

    /// Holds a stream back, or lets it go on.
    pub fn set_blocked(&mut self, id: CallId, blocked: bool, cx: &mut Context<'_>) {
        if let Some(stream) = self.by_call.get(&id) {
            cx.member.hub_mut().set_blocked(*stream, blocked);
        }
    }

    fn send_one(&mut self, delivery: Delivery, fragment_bytes: usize, pace: &mut Pace, cx: &mut Context<'_>) {
        let at = |revision| headers::at(cx.member, revision);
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
                let header = headers::fields(cx.member).with_revision(revision);
                let Some(stream_state) = self.streams.get_mut(&stream) else { return };
                let call = stream_state.call;
                let limit = if fragment { fragment_bytes } else { usize::MAX };
                cx.member.times_mut().watched(events.len());
                pace.sent(call, send_events(cx.outbox, call, &header, watch_id, &events, limit));
                let behind = pace.behind(call);
                if behind >= self.backlog_bytes_max / 2 {
                    stream_state.pending_events += events.len();
                }
                if !stream_state.blocked && behind > self.backlog_bytes_max {
                    stream_state.blocked = true;
                    cx.member.hub_mut().set_blocked(stream, true);
                }
                return;
            }
        };
        if let Some(stream) = self.streams.get(&stream) {
            cx.member.times_mut().watched(0);
            pace.sent(stream.call, cx.outbox.send_message(stream.call, &response));
        }
    }

    /// Periodic progress notifications.
    pub fn tick(&mut self, cx: &mut Context<'_>) {
        let revision = cx.member.state().revision();
        for (id, stream) in &mut self.streams {
            if stream.notifies && cx.now_ms >= stream.tick_ms {
                stream.tick_ms = cx.now_ms + stream.period_ms;
                cx.member.times_mut().swept_watches();
                cx.member.hub_mut().progress_tick(*id, revision);
            }
        }
    }

    pub fn no_leader(&mut self, pace: &mut Pace, cx: &mut Context<'_>) {
        let cut: Vec<_> = self.streams.values().filter(|s| s.needs_leader).map(|s| s.call).collect();
        for call in cut {
            self.gone(call, cx);
            cx.outbox.fail(call, &status::no_leader());
            pace.close(call);
        }
    }
}

impl Api {
    /// Events that wait for clients which read too slowly.
    pub fn pending_events(&self) -> usize {
        self.watches.streams.values().map(|stream| stream.pending_events).sum()
    }

    pub(super) fn watch_request(&mut self, id: CallId, body: Bytes, cx: &mut Context<'_>) {
        self.watches.request(id, body, &mut self.tokens, cx);
        if !self.watches.has(id) {
            // It was ended for what it said.
            self.pace.close(id);
        }
        // What was queued must leave in order with later events.
        self.deliver(cx);
    }

    /// Sends what the hub has queued.
    pub(super) fn deliver(&mut self, cx: &mut Context<'_>) {
        let fragment_bytes = cx.member.settings().request_bytes_max + FRAGMENT_OVERHEAD_BYTES;
        cx.member.hub_mut().set_paused(self.budget.is_overdrawn());
        for delivery in cx.member.hub_mut().take() {
            self.watches.send_one(delivery, fragment_bytes, &mut self.pace, cx);
        }
    }
}

/// As Go prints an error of gRPC. Whatever else is wrong with a user is a lack of permission here.
fn reason(refusal: Refusal) -> String {
    let (code, text) = match refusal {
        Refusal::InvalidToken | Refusal::OldRevision | Refusal::UserEmpty => refusal,
        _ => Refusal::Denied,
    }
    .status();
    format!("rpc error: code = {code:?} desc = {text}")
}

/// Length of an event as a field of the response.
fn field_len(event: &Event) -> usize {
    let len = event.encoded_len();
    1 + encoded_len_varint(len as u64) + len
}

/// Sends the events of one delivery, in pieces below `limit` bytes if they are larger. A single event is never split.
/// Returns the bytes sent.
fn send_events(
    outbox: &mut Outbox,
    call: CallId,
    header: &ResponseHeader,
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
        let (piece, left) = rest.split_at(count);
        rest = left;
        let head = pb::WatchResponse {
            header: Some(*header),
            watch_id,
            fragment: !left.is_empty(),
            ..Default::default()
        };
        sent += outbox.send(call, |out| {
            head.encode(out).expect("BytesMut grows");
            piece.iter().for_each(|event| put_event(event, out));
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
