//! One accepted client connection: protocol detection, input and output buffers, and timeouts.
//!
//! The socket has no `TCP_USER_TIMEOUT`, which would end the connection of a slow reader while its window is closed. grpc-go
//! asks for one, but that has no effect behind etcd's listeners.

use crate::{
    CallId, Event, Limits, Origin,
    grpc::{Context, PlainHttp, Session, too_many_partial},
    holdings::{Holdings, Unsent},
    http1::{Exchange, Progress},
    http2::{Input, Keepalive, PREFACE, Size},
    listener::{Accepted, Protocols},
    request_body::BODY_FACTOR,
    stall::StallDetector,
};
use bytes::{Bytes, BytesMut};
use call::Budget;
use link::Stream;
use std::{
    io,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};
use tls::Standing;

/// Time that a client has to send enough bytes for protocol detection, or to complete an HTTP/1.1 head or body.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the socket stays open after its write side is shut down, so that the client can read the last bytes.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time allowed for writing the remaining output of a closing connection.
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of pipelined HTTP/1.1 requests to buffer while a response is pending.
const PIPELINE_BYTES_MAX: usize = 64 << 10;
/// An HTTP/1.1 request body of up to this many bytes is accepted even if the memory budget has no room.
const SMALL_BODY_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(crate) enum Protocol {
    Unknown,
    Grpc(Box<Session>),
    Http(Box<Exchange>),
    /// The write side is shut down, and input is discarded.
    Lingering,
}

/// Whether to keep a connection or close it immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disposition {
    Keep,
    Close,
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) id: u64,
    pub(crate) stream: Stream,
    pub(crate) protocol: Protocol,
    pub(crate) out: BytesMut,
    pub(crate) flags: Flags,
    /// Input left unhandled because the output buffer was full.
    stalled: Input,
    pub(crate) holdings: Holdings,
    pub(crate) stall: StallDetector,
    peer: Option<SocketAddr>,
    protocols: Protocols,
    listener_tag: u8,
    /// Counts the connection's memory for its host, with the amount that it had when it was accepted.
    hold: Option<(usize, shares::Hold)>,
    /// Input that does not yet form a complete frame or request.
    tail: BytesMut,
    /// Start of the current timeout: when the connection was accepted, was last seen between two HTTP/1.1 requests,
    /// began a request's body, or began to close.
    since: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Flags {
    /// The socket may have more to read.
    pub(crate) readable: bool,
    /// The peer has closed its side, but the EOF has not been read yet.
    pub(crate) hangup: bool,
    /// Input handling is paused until the output buffer has room.
    pub(crate) stalled: bool,
    /// The connection is in the worker's `ready` list, where it waits to be read.
    pub(crate) queued: bool,
    /// The connection is in the worker's `dirty` list, where it waits to be flushed.
    pub(crate) dirty: bool,
    /// The last write returned `WouldBlock`.
    pub(crate) blocked: bool,
    /// The socket failed, or the client's protocol is not allowed. The worker closes the connection when it next takes
    /// it from the `ready` list.
    pub(crate) dead: bool,
    /// The connection closes once its output is written.
    pub(crate) closing: bool,
    /// The connection lingers after HTTP/2, whose client sends frames as it reads. A closed socket would answer them with a
    /// reset, and drop the output that is still in the kernel.
    pub(crate) awaits_close: bool,
}

impl Connection {
    pub(crate) fn new(id: u64, accepted: Accepted, budget: &Budget, now: Instant) -> Connection {
        let Accepted { stream, peer, protocols, listener_tag, hold } = accepted;
        Connection {
            id,
            stream,
            protocol: Protocol::Unknown,
            out: BytesMut::new(),
            flags: Flags { readable: true, ..Flags::default() },
            stalled: Input::default(),
            holdings: Holdings::new(budget),
            stall: StallDetector::new(now),
            peer,
            protocols,
            listener_tag,
            hold: hold.map(|hold| (hold.amount(), hold)),
            tail: BytesMut::new(),
            since: now,
        }
    }

    pub(crate) fn peer(&self) -> Option<SocketAddr> {
        self.peer
    }

    /// Charges the buffered input and output to the memory budget, and reports a change of the congestion.
    pub(crate) fn update_holdings(&mut self, events: &mut Vec<Event>) {
        let change = self.holdings.update(self.tail.len() + self.incomplete_bytes(), self.unsent());
        self.report_congestion(change, events);
    }

    /// Counts the memory that is too small for the budget to see, but that each connection can keep.
    fn update_hold(&mut self) {
        let session = if let Protocol::Grpc(session) = &self.protocol { session.kept_bytes() } else { 0 };
        let input = (self.tail.len() + self.incomplete_bytes()) % call::CHARGE_STEP_BYTES;
        if let Some((accepted_bytes, hold)) = &mut self.hold {
            hold.set(*accepted_bytes + session + input);
        }
    }

    /// Call this when the connection closes.
    pub(crate) fn release_holdings(&mut self, events: &mut Vec<Event>) {
        let change = self.holdings.update(0, Unsent::default());
        self.report_congestion(change, events);
    }

    fn report_congestion(&self, change: Option<bool>, events: &mut Vec<Event>) {
        if let Some(is_congested) = change {
            events.push(Event::Congestion { id: CallId { connection: self.id, stream: 0 }, is_congested });
        }
    }

    /// The bytes of the requests that have arrived in part.
    pub(crate) fn incomplete_bytes(&self) -> usize {
        match &self.protocol {
            Protocol::Grpc(session) => session.incomplete_bytes(),
            Protocol::Http(exchange) => exchange.buffered_bytes(),
            Protocol::Unknown | Protocol::Lingering => 0,
        }
    }

    /// The streams of those requests, each with the time of its last bytes. Over HTTP/1.1, that is the body's start.
    pub(crate) fn incomplete_requests(&self) -> Vec<(u32, Instant)> {
        match &self.protocol {
            Protocol::Grpc(session) => session.incomplete().collect(),
            Protocol::Http(exchange) if exchange.buffered_bytes() > 0 => vec![(0, self.since)],
            _ => Vec::new(),
        }
    }

    /// Fails an incomplete request for lack of memory.
    pub(crate) fn drop_incomplete(&mut self, stream: u32, cx: &mut Context) {
        match &mut self.protocol {
            Protocol::Grpc(session) => {
                session.fail_incomplete(stream, &too_many_partial(), cx, &mut self.out)
            }
            Protocol::Http(exchange) => {
                exchange.refuse(503, &mut self.out);
                self.close_soon(cx.now);
            }
            Protocol::Unknown | Protocol::Lingering => {}
        }
    }

    /// The time since which the connection, or one of its streams, has left output unread.
    pub(crate) fn unread_since(&mut self) -> Option<Instant> {
        let stream =
            if let Protocol::Grpc(session) = &mut self.protocol { session.unread_since() } else { None };
        let connection = if self.waits_for_client() { self.holdings.waiting_since } else { None };
        stream.into_iter().chain(connection).min()
    }

    /// Resets the streams whose windows have been closed for `patience`. Returns the bytes that they had queued.
    pub(crate) fn reset_unread(&mut self, patience: Duration, cx: &mut Context) -> usize {
        let Protocol::Grpc(session) = &mut self.protocol else { return 0 };
        let before = session.queued_size().total;
        session.reset_unread(patience, cx, &mut self.out);
        before - session.queued_size().total
    }

    /// Whether the output buffer exceeds `output_bytes_max`. No input is then handled until the client reads.
    pub(crate) fn full(&self, limits: &Limits) -> bool {
        self.out.len() > limits.output_bytes_max
    }

    /// Whether the worker should read this connection: input is waiting, and no full buffer blocks its handling.
    pub(crate) fn due(&self, limits: &Limits) -> bool {
        !self.full(limits) && (self.flags.stalled || (self.flags.readable && !self.pipelined()))
    }

    /// Whether the buffer for pipelined HTTP/1.1 requests is full.
    pub(crate) fn pipelined(&self) -> bool {
        matches!(&self.protocol, Protocol::Http(exchange)
            if exchange.has_request() && self.tail.len() > PIPELINE_BYTES_MAX)
    }

    /// Handles bytes just read.
    pub(crate) fn receive(&mut self, bytes: &[u8], cx: &mut Context) {
        if self.flags.closing {
            return;
        }
        if let Protocol::Unknown = self.protocol {
            self.tail.extend_from_slice(bytes);
            self.sniff(cx);
            return;
        }

        match &mut self.protocol {
            Protocol::Lingering | Protocol::Unknown => {}
            Protocol::Http(_) => {
                self.tail.extend_from_slice(bytes);
                self.http(cx);
            }
            Protocol::Grpc(_) => {
                let input = if self.tail.is_empty() {
                    Bytes::copy_from_slice(bytes)
                } else {
                    self.tail.extend_from_slice(bytes);
                    std::mem::take(&mut self.tail).freeze()
                };
                self.grpc(Input::new(input), cx);
            }
        }
    }

    /// Handles input that waited for room in the output buffer or for the previous response.
    pub(crate) fn resume(&mut self, cx: &mut Context) {
        let stalled = std::mem::take(&mut self.flags.stalled);
        match &self.protocol {
            Protocol::Grpc(_) if stalled => {
                let input = std::mem::take(&mut self.stalled);
                self.grpc(input, cx);
            }
            Protocol::Http(_) if !self.tail.is_empty() => self.http(cx),
            _ => {}
        }
    }

    /// Detects HTTP/2 or HTTP/1.1 from the first bytes, and passes those bytes to the detected protocol.
    fn sniff(&mut self, cx: &mut Context) {
        let length = self.tail.len().min(PREFACE.len());
        // With TLS, HTTP/2 is allowed even on a listener that does not serve gRPC. Once a client has negotiated HTTP/2
        // with ALPN, it sends plain HTTP requests over HTTP/2 too.
        let secure = self.stream.is_secure();
        let allows_http2 = self.protocols != Protocols::Http || secure;
        let http2 = allows_http2 && self.tail[..length] == PREFACE[..length];
        if http2 && length < PREFACE.len() {
            return;
        }

        if http2 {
            let input = std::mem::take(&mut self.tail).freeze().slice(PREFACE.len()..);
            let plain_http = match self.protocols {
                Protocols::Both if secure => PlainHttp::ByContentType,
                Protocols::Http => PlainHttp::Always,
                Protocols::Both | Protocols::Grpc => PlainHttp::Never,
            };
            let mut session = Session::new(cx.limits, cx.counts.clone(), plain_http, cx.now, &mut self.out);
            session.origin = self.origin(cx.limits);
            self.protocol = Protocol::Grpc(Box::new(session));
            self.grpc(Input::new(input), cx);
            return;
        }

        if self.protocols == Protocols::Grpc || self.stream.agreed_on_http2() {
            self.flags.dead = true;
            return;
        }

        self.protocol = Protocol::Http(Box::new(Exchange::new(
            cx.limits.message_bytes_max * BODY_FACTOR,
            cx.limits.streaming_paths,
        )));
        self.http(cx);
    }

    fn grpc(&mut self, mut input: Input, cx: &mut Context) {
        let Protocol::Grpc(session) = &mut self.protocol else { return };
        match session.receive(&mut input, cx, &mut self.out) {
            Ok(()) if self.out.len() > cx.limits.output_bytes_max => {
                self.stalled = input;
                self.flags.stalled = true;
            }
            Ok(()) => self.tail.extend_from_slice(input.rest()),
            Err(fatal) => {
                log::debug!(peer:? = self.peer, code:? = fatal.code, reason = fatal.reason; "HTTP/2 error");
                self.close_soon(cx.now);
            }
        }
    }

    fn http(&mut self, cx: &mut Context) {
        let Protocol::Http(exchange) = &mut self.protocol else { return };
        let id = CallId { connection: self.id, stream: 0 };
        let has_request = exchange.has_request();
        let was_in_body = exchange.in_body();

        let mut progress = exchange.receive(&mut self.tail, &mut self.out);
        if exchange.buffered_bytes() > SMALL_BODY_BYTES && cx.limits.budget.remaining() == 0 {
            progress = exchange.refuse(503, &mut self.out);
        }
        // An idle connection must not keep the buffer of its largest request.
        if self.tail.is_empty() {
            self.tail = BytesMut::new();
        }

        match progress {
            Progress::Wait if exchange.in_body() && !was_in_body => self.since = cx.now,
            Progress::Wait => {}
            Progress::Close => {
                if has_request {
                    cx.events.push(Event::Closed { id });
                }
                self.close_soon(cx.now);
            }
            Progress::Request(request, body) => {
                self.since = cx.now;
                let origin = self.origin(cx.limits);
                cx.events.push(Event::Http { id, origin, request, body });
            }
            Progress::Bytes { bytes, end } => cx.events.push(Event::HttpBody { id, bytes, end }),
        }
    }

    fn origin(&self, limits: &Limits) -> Origin {
        let common_name = if limits.certificates_name_clients { self.stream.common_name() } else { None };
        Origin {
            listener_tag: self.listener_tag,
            secure: self.stream.is_secure(),
            peer: self.peer,
            common_name: common_name.map(Arc::from),
            needs_authentication: self.stream.needs_authentication(),
        }
    }

    /// Discards further input, and closes the connection once its output is written.
    fn close_soon(&mut self, now: Instant) {
        self.flags.closing = true;
        self.tail = BytesMut::new();
        self.since = now;
    }

    /// Handles EOF. The connection stays open only if the response to an HTTP/1.1 request is unfinished, or
    /// if a complete response is not written yet. The request's handler is told of the EOF, and may still respond or cancel
    /// the request.
    pub(crate) fn end_of_input(&mut self, events: &mut Vec<Event>) -> Disposition {
        self.flags.readable = false;
        match &mut self.protocol {
            Protocol::Http(exchange) if exchange.has_request() && !exchange.is_tunnel() => {
                exchange.close_after();
                self.flags.hangup = false;
                let id = CallId { connection: self.id, stream: 0 };
                events.push(Event::HalfClose { id });
                Disposition::Keep
            }
            Protocol::Http(exchange)
                if !exchange.has_request() && (exchange.closed() || !self.out.is_empty()) =>
            {
                exchange.close_after();
                // A failed socket ends the connection at the next write.
                self.flags.blocked = false;
                Disposition::Keep
            }
            _ => Disposition::Close,
        }
    }

    /// Whether the protocol has ended, so that the connection can close once its output is written.
    pub(crate) fn finished(&self) -> bool {
        match &self.protocol {
            Protocol::Grpc(session) => session.drained(),
            Protocol::Http(exchange) => exchange.closed(),
            Protocol::Unknown | Protocol::Lingering => false,
        }
    }

    /// Shuts down the write side after the last byte of output. If the socket has no room for TLS's `close_notify`, the
    /// connection is blocked, and this must be repeated.
    pub(crate) fn linger(&mut self, now: Instant) -> Disposition {
        match self.stream.shutdown_write() {
            Ok(()) => {
                self.flags.closing = false;
                self.flags.awaits_close = matches!(self.protocol, Protocol::Grpc(_));
                self.protocol = Protocol::Lingering;
                self.tail = BytesMut::new();
                self.since = now;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.flags.blocked = true,
            Err(_) => return Disposition::Close,
        }
        Disposition::Keep
    }

    #[inline]
    pub(crate) fn unsent(&self) -> Unsent {
        let mut unsent = Unsent { all: Size::own(self.out.len()), ..Unsent::default() };
        if let Protocol::Grpc(session) = &self.protocol {
            unsent.all += session.queued_size();
            unsent.blocked = session.blocked_size();
        }
        unsent
    }

    /// True if the output buffer has bytes, or flow control lets queued payload enter it.
    #[inline]
    pub(crate) fn can_write(&self) -> bool {
        !self.out.is_empty() || matches!(&self.protocol, Protocol::Grpc(session) if session.can_pump())
    }

    /// True if a full socket or flow control holds back any output that there is.
    pub(crate) fn waits_for_client(&self) -> bool {
        self.flags.blocked || (self.out.is_empty() && !self.flags.dirty)
    }

    /// Checks the connection's timeouts, and whether its client is still trusted.
    pub(crate) fn tick(&mut self, cx: &mut Context) -> Disposition {
        let now = cx.now;
        self.holdings.on_sweep();
        self.update_hold();

        // The rest of a message may be in the input that the server has not read.
        if let Protocol::Grpc(session) = &mut self.protocol
            && !self.flags.readable
            && !self.flags.stalled
        {
            session.time_out_incomplete(cx, &mut self.out);
        }

        match self.stream.standing(now) {
            Standing::Current | Standing::Outdated => {}
            Standing::Withdrawn => self.drain(now),
            Standing::Ended => return Disposition::Close,
        }

        let age = now.saturating_duration_since(self.since);
        let late = match &mut self.protocol {
            _ if self.flags.closing => age >= FINAL_FLUSH_TIMEOUT,
            Protocol::Grpc(session) => session.tick(now, &mut self.out) == Keepalive::Dead,
            Protocol::Unknown => age >= REQUEST_TIMEOUT,
            Protocol::Http(exchange) => {
                // Only a request that has arrived in part can time out, not an idle connection or a slow response.
                let is_in_head = !exchange.has_request() && !self.tail.is_empty();
                let begun = exchange.in_body() || is_in_head;
                if !begun {
                    self.since = now;
                }
                begun && age >= REQUEST_TIMEOUT
            }
            Protocol::Lingering => age >= LINGER_TIMEOUT,
        };
        if late { Disposition::Close } else { Disposition::Keep }
    }

    pub(crate) fn drain(&mut self, now: Instant) {
        match &mut self.protocol {
            Protocol::Grpc(session) => session.drain(now, &mut self.out),
            Protocol::Http(exchange) => exchange.close_after(),
            Protocol::Unknown => self.close_soon(now),
            Protocol::Lingering => {}
        }
    }

    /// True until a gRPC client has acknowledged the GOAWAY, and its calls have ended.
    pub(crate) fn may_get_calls(&self) -> bool {
        matches!(&self.protocol, Protocol::Grpc(session) if !session.drained())
    }

    /// The number of open calls and HTTP exchanges.
    pub(crate) fn calls(&self) -> usize {
        match &self.protocol {
            Protocol::Grpc(session) => session.calls(),
            Protocol::Http(exchange) => usize::from(exchange.has_request()),
            Protocol::Unknown | Protocol::Lingering => 0,
        }
    }

    /// Cancels the calls of a closing HTTP/2 connection. Adds those that need an [`Event::Closed`] to `abandoned`.
    pub(crate) fn abandon_streams(&mut self, abandoned: &mut Vec<CallId>) {
        if let Protocol::Grpc(session) = &mut self.protocol {
            session.abandon(self.id, abandoned);
        }
    }

    /// The HTTP/1.1 request whose response is unfinished.
    pub(crate) fn open_request(&self) -> Option<CallId> {
        let is_open = matches!(&self.protocol, Protocol::Http(exchange) if exchange.has_request());
        is_open.then_some(CallId { connection: self.id, stream: 0 })
    }
}
