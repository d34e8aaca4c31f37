//! The calls of one HTTP/2 connection: turns HTTP/2 events into [`Event`]s, and responses into output bytes.
//!
//! The API learns of a call through one [`Event::Call`] or [`Event::Open`]; the call is then *announced*. An announced
//! call ends exactly once, with its final response or with [`Event::Closed`]. If a call fails before it is announced,
//! this module sends the error, and the API never sees the call.

mod exchanges;
mod incomplete;

use super::{
    head::{self, CallHead, Head, ResponseHeaders},
    message::{self, Encoding, Partial},
    methods::Methods,
    status,
    web::{Exchange, PlainHttp},
};
use crate::{
    CallId, Event, Limits, Metadata, Origin, Status,
    counts::Counts,
    http2::{self, Block, CACHED_BLOCKS, Connection, Fatal, Input, Keepalive, Key, Size},
    sent_bytes::{SentBytes, push_report},
};
use bytes::{Bytes, BytesMut};
use call::{Budget, Headers, Payload, SharedBytes, code};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

/// Limit on the bytes of incomplete messages and HTTP bodies that one connection may buffer.
const PARTIAL_BYTES_MAX: usize = 256 << 20;
/// The lower limit that replaces [`PARTIAL_BYTES_MAX`] while the memory budget is exhausted.
const PARTIAL_BYTES_MIN: usize = 64 << 10;
/// A message of up to this many bytes is copied even if it has its own buffer, since it can then leave without a queue.
const COPIED_BYTES_MAX: usize = 16 << 10;

/// The worker's state that a session borrows while it handles input.
pub(crate) struct Context<'a> {
    pub(crate) methods: &'a Methods,
    pub(crate) counts: &'a Arc<Counts>,
    pub(crate) limits: &'a Limits,
    pub(crate) connection: u64,
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) now: Instant,
    pub(crate) events: &'a mut Vec<Event>,
}

impl Context<'_> {
    fn id(&self, stream: u32) -> CallId {
        CallId { connection: self.connection, stream }
    }
}

#[derive(Debug)]
struct Call {
    method: usize,
    client_stream: bool,
    encoding: Encoding,
    /// The response headers have been sent.
    opened: bool,
    /// The request's metadata headers; `None` once the call is announced.
    headers: Option<Headers>,
    timeout: Option<Duration>,
    partial: Partial,
    response_headers: Option<Arc<ResponseHeaders>>,
    sent_bytes: SentBytes,
    /// When the call began; `None` unless calls are timed.
    began: Option<Instant>,
}

impl Call {
    fn new(head: &CallHead, timeout: Option<Duration>, client_stream: bool, began: Option<Instant>) -> Call {
        Call {
            method: head.method,
            client_stream,
            encoding: head.encoding,
            opened: false,
            headers: Some(head.headers.clone()),
            timeout,
            partial: None,
            response_headers: head.response_headers.clone(),
            sent_bytes: SentBytes::default(),
            began,
        }
    }

    fn announced(&self) -> bool {
        self.headers.is_none()
    }

    /// Takes the call's metadata and marks the call as announced.
    fn announce(&mut self, peer: Option<SocketAddr>, origin: &Origin) -> Metadata {
        let headers = self.headers.take().unwrap_or_default();
        let (common_name, needs_authentication) = (origin.common_name.clone(), origin.needs_authentication);
        Metadata { headers, timeout: self.timeout, peer, common_name, needs_authentication }
    }

    /// Bytes received of an incomplete message.
    fn buffered_bytes(&self) -> usize {
        self.partial.as_ref().map_or(0, |partial| partial.len())
    }
}

/// The session's state for one HTTP/2 stream.
#[derive(Debug)]
enum Stream {
    Call(Call),
    Web(Box<Exchange>),
}

impl Stream {
    fn buffered_bytes(&self) -> usize {
        match self {
            Stream::Call(call) => call.buffered_bytes(),
            Stream::Web(exchange) => exchange.buffered_bytes(),
        }
    }

    /// Counts a call as cancelled. Returns true if the stream was announced and so needs an [`Event::Closed`].
    fn record_cancellation(&self, counts: &Counts) -> bool {
        match self {
            Stream::Call(call) => {
                counts.handled(call.method, code::CANCELLED, call.began);
                call.announced()
            }
            Stream::Web(exchange) => exchange.announced(),
        }
    }

    fn sent_bytes(&mut self) -> &mut SentBytes {
        match self {
            Stream::Call(call) => &mut call.sent_bytes,
            Stream::Web(exchange) => &mut exchange.sent_bytes,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Session {
    http2: Connection<Stream>,
    plain_http: PlainHttp,
    pub(crate) origin: Origin,
    /// The result of `head::interpret` for each header block that the HPACK decoder has cached. The index is the
    /// block's slot in the decoder's cache.
    heads: [Option<Head>; CACHED_BLOCKS],
    /// Total size of all streams' incomplete messages and bodies.
    partial_bytes: usize,
    /// The time at which each of those streams last received data. An ended stream may stay until its timeout.
    progress: BTreeMap<u32, Instant>,
    /// The socket takes no more. Messages of streams then wait in their queues, where they count as unsent.
    pub(crate) is_socket_full: bool,
    counts: Arc<Counts>,
}

impl Session {
    pub(crate) fn new(
        limits: &Limits,
        counts: Arc<Counts>,
        plain_http: PlainHttp,
        now: Instant,
        out: &mut BytesMut,
    ) -> Session {
        let timers = http2::Timers {
            interval: limits.keepalive_interval,
            timeout: limits.keepalive_timeout,
            peer_interval_min: (plain_http == PlainHttp::Never).then_some(limits.ping_interval_min),
        };
        let settings = http2::Settings {
            streams_max: limits.streams_max,
            timers,
            queued_bytes_max: limits.budget.response_bytes_max(),
            output_bytes_max: limits.output_bytes_max,
        };

        Session {
            http2: Connection::new(&settings, &limits.budget, now, out),
            plain_http,
            origin: Origin::default(),
            heads: Default::default(),
            partial_bytes: 0,
            progress: BTreeMap::new(),
            is_socket_full: false,
            counts,
        }
    }

    /// Handles the frames in `input`, stopping at an incomplete frame or when the output buffer is full.
    pub(crate) fn receive(
        &mut self,
        input: &mut Input,
        cx: &mut Context,
        out: &mut BytesMut,
    ) -> Result<(), Fatal> {
        self.http2.alive(cx.now);
        while let Some(event) = self.http2.poll(input, cx.now, out)? {
            match event {
                http2::Event::Request { stream, block, end } => self.request(stream, block, end, cx, out),
                http2::Event::Data { key, payload, end } => {
                    let stream = self.http2.stream_id(key);
                    self.data(key, stream, payload, end, cx, out);
                    self.note_progress(stream, cx.now);
                }
                http2::Event::Reset { stream, state } => self.on_reset(stream, &state, cx),
            }
        }
        self.http2.trim_headers();
        Ok(())
    }

    fn request(&mut self, stream: u32, block: Block, end: bool, cx: &mut Context, out: &mut BytesMut) {
        let fresh;
        let head = match block {
            Block::Cached(slot) => self.heads[slot].as_ref().expect("cached blocks are interpreted"),
            Block::Cacheable(slot) => {
                self.heads[slot].insert(head::interpret(self.http2.fields(), cx.methods, self.plain_http))
            }
            Block::Uncacheable | Block::TooLarge => {
                fresh = head::interpret(self.http2.fields(), cx.methods, self.plain_http);
                &fresh
            }
        };

        let bytes = head.stream_bytes();
        if !cx.limits.budget.admits_stream(self.http2.stream_bytes(), bytes) {
            return self.http2.refuse(stream, &head::too_many_streams(head), !end, out);
        }

        let head = match head {
            Head::Refusal(block) => return self.http2.refuse(stream, block, !end, out),
            Head::Call(head) => head,
            Head::Web(request) => {
                let exchange = Box::new(Exchange::new(request));
                let key = self.http2.open(stream, end, Stream::Web(exchange), bytes);
                self.begin_web(key, end, cx);
                return;
            }
        };

        // A cached head has the timeout of the call that filled the cache, so this call's own value takes precedence.
        let own_timeout = if let Block::Cached(_) = block { self.http2.volatile() } else { None };
        let timeout = own_timeout.or(head.timeout.as_deref());
        let timeout =
            match timeout.map(|text| head::timeout_of(text, head.response_headers.as_deref())).transpose() {
                Ok(timeout) => timeout,
                Err(block) => return self.http2.refuse(stream, &block, !end, out),
            };

        let began = cx.limits.timed.then_some(cx.now);
        let mut call = Call::new(head, timeout, cx.methods.client_stream(head.method), began);
        self.counts.started(call.method);
        if call.client_stream {
            // Any other call is announced together with its only request message.
            let metadata = call.announce(cx.peer, &self.origin);
            cx.events.push(Event::Open { id: cx.id(stream), method: call.method, metadata });
        }

        let key = self.http2.open(stream, end, Stream::Call(call), bytes);
        if end {
            self.on_half_close(key, cx, out);
        }
    }

    fn data(
        &mut self,
        key: Key,
        stream: u32,
        mut payload: Bytes,
        end: bool,
        cx: &mut Context,
        out: &mut BytesMut,
    ) {
        let call = match self.http2.state(key) {
            Some(Stream::Call(call)) => call,
            Some(Stream::Web(_)) => return self.web_data(key, &payload, end, cx, out),
            None => return,
        };
        if !call.client_stream && call.announced() {
            // This method takes one request message; ignore any others.
            return;
        }

        let buffered_bytes = call.buffered_bytes();
        let bytes_max = cx.limits.message_bytes_max;
        let failure = loop {
            match message::next(&mut call.partial, &mut payload, call.encoding, bytes_max) {
                Ok(None) => break None,
                Err(status) => break Some(status),
                Ok(Some(body)) if call.client_stream => {
                    self.counts.received(call.method, body.len());
                    cx.events.push(Event::Message { id: cx.id(stream), body });
                }
                Ok(Some(body)) => {
                    self.counts.received(call.method, body.len());
                    let metadata = call.announce(cx.peer, &self.origin);
                    cx.events.push(Event::Call { id: cx.id(stream), method: call.method, metadata, body });
                    self.partial_bytes -= buffered_bytes;
                    return;
                }
            }
        };

        self.partial_bytes = self.partial_bytes - buffered_bytes + call.buffered_bytes();
        match failure {
            Some(status) => self.reject(key, &status, cx, out),
            None if self.exceeds_partial_limit(&cx.limits.budget) => {
                self.reject(key, &too_many_partial(), cx, out)
            }
            None if end => self.on_half_close(key, cx, out),
            None => {}
        }
    }

    fn exceeds_partial_limit(&self, budget: &Budget) -> bool {
        self.partial_bytes > PARTIAL_BYTES_MAX
            || (self.partial_bytes > PARTIAL_BYTES_MIN && budget.remaining() == 0)
    }

    /// The memory of the header tables and cached heads, and of the streams that the budget does not count.
    pub(crate) fn kept_bytes(&self) -> usize {
        let heads = self
            .heads
            .iter()
            .flatten()
            .map(|head| head.stream_bytes().saturating_sub(call::GRPC_STREAM_BYTES));
        self.http2.header_bytes() + heads.sum::<usize>() + self.http2.stream_bytes() % call::CHARGE_STEP_BYTES
    }

    /// Bytes of incomplete requests.
    pub(crate) fn incomplete_bytes(&self) -> usize {
        self.partial_bytes
    }

    pub(crate) fn queued_size(&self) -> Size {
        self.http2.queued_size()
    }

    pub(crate) fn blocked_size(&self) -> Size {
        self.http2.blocked_size()
    }

    pub(crate) fn unread_since(&mut self) -> Option<Instant> {
        self.http2.unread_since()
    }

    /// See [`Connection::reset_unread`].
    pub(crate) fn reset_unread(&mut self, patience: Duration, cx: &mut Context, out: &mut BytesMut) {
        for event in self.http2.reset_unread(patience, cx.now, out) {
            if let http2::Event::Reset { stream, state } = event {
                self.on_reset(stream, &state, cx);
            }
        }
    }

    /// Handles the client's END_STREAM.
    fn on_half_close(&mut self, key: Key, cx: &mut Context, out: &mut BytesMut) {
        let stream = self.http2.stream_id(key);
        let Some(call) = self.call(key) else { return };

        // As in grpc-go, a message counts as truncated only if its whole length prefix has arrived. A partial prefix is
        // ignored.
        let cut = call.buffered_bytes() >= message::PREFIX_BYTES;
        if call.client_stream && !cut {
            cx.events.push(Event::HalfClose { id: cx.id(stream) });
        } else if cut || !call.announced() {
            let code = if call.client_stream { code::INTERNAL } else { code::UNKNOWN };
            let message = if cut { "unexpected EOF" } else { "EOF" };
            self.reject(key, &Status { code, message: message.into() }, cx, out);
        }
    }

    /// Fails a call because of the client's input.
    fn reject(&mut self, key: Key, status: &Status, cx: &mut Context, out: &mut BytesMut) {
        let stream = self.http2.stream_id(key);
        if self.call(key).is_some_and(|call| call.announced()) {
            cx.events.push(Event::Closed { id: cx.id(stream) });
        }
        self.fail_at(key, status, out);
    }

    fn on_reset(&mut self, stream: u32, state: &Stream, cx: &mut Context) {
        self.partial_bytes -= state.buffered_bytes();
        self.progress.remove(&stream);
        if state.record_cancellation(&self.counts) {
            cx.events.push(Event::Closed { id: cx.id(stream) });
        }
    }

    fn call(&mut self, key: Key) -> Option<&mut Call> {
        match self.http2.state(key)? {
            Stream::Call(call) => Some(call),
            Stream::Web(_) => None,
        }
    }

    /// Cancels all calls because the connection is closing. Adds those that need an [`Event::Closed`] to `abandoned`.
    pub(crate) fn abandon(&mut self, connection: u64, abandoned: &mut Vec<CallId>) {
        for (stream, state) in self.http2.abandon() {
            if state.record_cancellation(&self.counts) {
                abandoned.push(CallId { connection, stream });
            }
        }
        self.partial_bytes = 0;
    }

    /// Sends a unary response and ends the call.
    pub(crate) fn reply(&mut self, stream: u32, message: Payload<'_>, out: &mut BytesMut) {
        if let Some(key) = self.payload_message(stream, message, false, out) {
            self.succeed_at(key, out);
        }
    }

    /// Sends one message of a streaming response. Returns the byte count to report in an [`Event::Sent`], if a report
    /// is due.
    pub(crate) fn send(&mut self, stream: u32, message: Payload<'_>, out: &mut BytesMut) -> Option<usize> {
        let len = message.len();
        let key = self.payload_message(stream, message, self.is_socket_full, out)?;
        let queued = self.http2.queued(key);
        let call = self.call(key)?;
        call.sent_bytes.sent(len);
        call.sent_bytes.report(queued)
    }

    /// Begins a message of a streaming response, with `remaining` shared bytes to follow. It is not compressed, since
    /// that would give each stream a copy.
    pub(crate) fn begin(&mut self, stream: u32, head: &[u8], remaining: usize, out: &mut BytesMut) {
        let Some(key) = self.http2.find(stream) else { return };
        let Some(call) = self.call(key) else { return };
        call.sent_bytes.sent(head.len());
        let method = call.method;
        self.counts.sent(method, head.len() + remaining);

        self.open_response(key, out);
        self.http2.queue_data(key, |queue| {
            queue.reserve(message::PREFIX_BYTES + head.len());
            message::begin(queue, head.len() + remaining);
            queue.extend_from_slice(head);
        });
    }

    pub(crate) fn send_shared(&mut self, stream: u32, bytes: Arc<SharedBytes>) {
        let Some(key) = self.http2.find(stream) else { return };
        let Some(call) = self.call(key) else { return };
        call.sent_bytes.sent(bytes.len());
        self.http2.queue_shared(key, bytes);
    }

    /// Sends a chunk of a unary response, always uncompressed, with `remaining` bytes to follow. Returns the byte count
    /// to report in an [`Event::Sent`], if a report is due.
    pub(crate) fn chunk(
        &mut self,
        stream: u32,
        chunk: Payload<'_>,
        remaining: usize,
        out: &mut BytesMut,
    ) -> Option<usize> {
        let key = self.http2.find(stream)?;
        let call = self.call(key)?;
        let method = call.method;
        let begins = !call.opened;
        self.open_response(key, out)?;

        let len = chunk.len();
        if begins {
            self.counts.sent(method, len + remaining);
            self.http2.queue_data(key, |queue| message::begin(queue, len + remaining));
        }
        match chunk {
            Payload::Owned(chunk) => self.http2.queue_owned(key, chunk),
            Payload::Borrowed(chunk) => self.http2.queue_owned(key, Bytes::copy_from_slice(chunk)),
        }

        if remaining == 0 {
            self.succeed_at(key, out);
            return None;
        }

        let queued = self.http2.queued(key);
        let call = self.call(key)?;
        call.sent_bytes.sent(len);
        call.sent_bytes.report(queued)
    }

    #[inline]
    fn payload_message(
        &mut self,
        stream: u32,
        message: Payload<'_>,
        must_queue: bool,
        out: &mut BytesMut,
    ) -> Option<Key> {
        match message {
            Payload::Owned(message) if message.len() > COPIED_BYTES_MAX => {
                self.large_message(stream, message, out)
            }
            _ => self.message(stream, &message, must_queue, out),
        }
    }

    /// Queues a message without copying it, unless it is compressed.
    fn large_message(&mut self, stream: u32, message: Bytes, out: &mut BytesMut) -> Option<Key> {
        let key = self.http2.find(stream)?;
        if self.open_response(key, out)? {
            return self.message(stream, &message, self.is_socket_full, out);
        }

        let method = self.call(key)?.method;
        self.counts.sent(method, message.len());
        self.http2.queue_data(key, |queue| message::begin(queue, message.len()));
        self.http2.queue_owned(key, message);
        Some(key)
    }

    fn message(&mut self, stream: u32, message: &[u8], must_queue: bool, out: &mut BytesMut) -> Option<Key> {
        let key = self.http2.find(stream)?;
        let gzip = self.open_response(key, out)?;
        if let Some(Stream::Call(call)) = self.http2.state(key) {
            self.counts.sent(call.method, message.len());
        }

        self.payload(key, must_queue, out, |out| {
            if gzip { message::write_gzip(out, message) } else { message::write(out, message) }
        });
        Some(key)
    }

    #[inline]
    fn payload(
        &mut self,
        key: Key,
        must_queue: bool,
        out: &mut BytesMut,
        encode: impl FnOnce(&mut BytesMut),
    ) {
        if must_queue { self.http2.queue_data(key, encode) } else { self.http2.data(key, out, encode) }
    }

    pub(crate) fn finish(&mut self, stream: u32, out: &mut BytesMut) {
        let Some(key) = self.http2.find(stream) else { return };
        let Some(call) = self.call(key) else { return };
        if call.opened {
            self.succeed_at(key, out);
            return;
        }

        let subtype =
            call.response_headers.as_ref().map_or(&[][..], |response_headers| &response_headers.subtype);
        let block = status::trailers_only(200, subtype, &Status { code: code::OK, message: String::new() });
        self.finish_at(key, code::OK, &block, out);
    }

    pub(crate) fn fail(&mut self, stream: u32, status: &Status, out: &mut BytesMut) {
        if let Some(key) = self.http2.find(stream) {
            self.fail_at(key, status, out);
        }
    }

    /// Sends the response headers if necessary. Returns whether to compress, or `None` if the call has ended.
    fn open_response(&mut self, key: Key, out: &mut BytesMut) -> Option<bool> {
        let call = self.call(key)?;
        let gzip = call.encoding == Encoding::Gzip;
        if !std::mem::replace(&mut call.opened, true) {
            match call.response_headers.clone() {
                None => self.http2.headers(key, status::RESPONSE_HEADERS, out),
                Some(response_headers) => self.http2.headers(key, &response_headers.block, out),
            }
        }
        Some(gzip)
    }

    fn succeed_at(&mut self, key: Key, out: &mut BytesMut) {
        // Where gRPC shares HTTP/2 with other requests, Go serves it through net/http, which omits the empty message.
        let block = if self.plain_http == PlainHttp::Never { status::OK } else { status::OK_WITHOUT_MESSAGE };
        self.finish_at(key, code::OK, block, out);
    }

    fn fail_at(&mut self, key: Key, status: &Status, out: &mut BytesMut) {
        let Some(call) = self.call(key) else { return };
        let block = if call.opened {
            status::trailers(status)
        } else {
            let subtype =
                call.response_headers.as_ref().map_or(&[][..], |response_headers| &response_headers.subtype);
            status::trailers_only(200, subtype, status)
        };
        self.finish_at(key, status.code, &block, out);
    }

    fn finish_at(&mut self, key: Key, code: u8, block: &[u8], out: &mut BytesMut) {
        if let Some(Stream::Call(call)) = self.http2.finish(key, block, out) {
            self.counts.handled(call.method, code, call.began);
            self.partial_bytes -= call.buffered_bytes();
        }
    }

    /// Moves queued payload to `out`, as far as flow control and the output limit allow.
    pub(crate) fn pump(&mut self, connection: u64, out: &mut BytesMut, events: &mut Vec<Event>) {
        self.http2.pump(out, |stream, state, queued| {
            let id = CallId { connection, stream };
            if let Some(bytes) = state.sent_bytes().report(queued) {
                push_report(events, id, bytes);
            }
        });
    }

    #[inline]
    pub(crate) fn can_pump(&self) -> bool {
        self.http2.can_pump()
    }

    pub(crate) fn tick(&mut self, now: Instant, out: &mut BytesMut) -> Keepalive {
        self.http2.tick(now, out)
    }

    pub(crate) fn drain(&mut self, now: Instant, out: &mut BytesMut) {
        self.http2.drain(now, out);
    }

    pub(crate) fn drained(&self) -> bool {
        self.http2.drained()
    }

    /// The number of open streams.
    pub(crate) fn calls(&self) -> usize {
        self.http2.streams()
    }
}

pub(crate) fn too_many_partial() -> Status {
    Status {
        code: code::RESOURCE_EXHAUSTED,
        message: "grpc: incomplete messages of the connection exceed the memory for them".into(),
    }
}
