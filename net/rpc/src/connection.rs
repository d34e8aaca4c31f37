//! One accepted connection: which protocol it turned out to speak, what is read and not used, what is to be
//! written. It never waits.

use crate::{
    CallId, Event, Limits, Origin,
    grpc::{Beside, Context, Session},
    http1::{Exchange, Progress},
    http2::{Input, Keepalive, PREFACE},
    listener::{Accepted, Protocols},
    stall::StallDetector,
};
use bytes::{Bytes, BytesMut};
use call::{Budget, Charge};
use link::Stream;
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

/// A connection that has not shown its protocol, or whose HTTP/1.1 request is incomplete, ends after this.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a connection that we ended may take to read our last words.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long they may take to leave.
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a client may leave its output unread while the budget is overdrawn.
const OVERDRAWN_STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes of pipelined HTTP/1.1 requests taken from the socket while one is being answered.
const PIPELINE_BYTES_MAX: usize = 64 << 10;
/// What a connection holds is accounted for in whole steps of this many bytes.
const CHARGE_STEP_BYTES: usize = 64 << 10;
/// HTTP/1.1 bodies may be this many times the message bound: JSON with base64 in it.
const HTTP_BODY_FACTOR: usize = 2;

#[derive(Debug)]
pub(crate) enum Protocol {
    Unknown,
    Grpc(Box<Session>),
    Http(Box<Exchange>),
    /// Over: what comes is thrown away.
    Lingering,
}

/// Whether a connection goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disposition {
    Keep,
    /// To be closed at once.
    Close,
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) id: u64,
    pub(crate) stream: Stream,
    pub(crate) protocol: Protocol,
    pub(crate) out: BytesMut,
    pub(crate) flags: Flags,
    /// Read, and not handled since the output was full.
    stalled: Input,
    charge: Charge,
    pub(crate) stall: StallDetector,
    peer: Option<SocketAddr>,
    protocols: Protocols,
    /// Of the listener it came by.
    listener_tag: u8,
    /// Read, and not yet a whole frame or request.
    tail: BytesMut,
    /// Accepted, or last heard of where that matters, or ended.
    since: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Flags {
    /// The socket may have more to read.
    pub(crate) readable: bool,
    /// The peer has closed its side; the end is still to be read.
    pub(crate) hangup: bool,
    /// Something is to be gone on with once output has left.
    pub(crate) stalled: bool,
    /// In the server's list of connections to read.
    pub(crate) queued: bool,
    /// In the server's list of connections to write.
    pub(crate) dirty: bool,
    /// The socket takes no more for now.
    pub(crate) blocked: bool,
    /// The socket is broken, or we gave up on it: to be closed at the next look.
    pub(crate) dead: bool,
    /// To be ended once the output is written.
    pub(crate) closing: bool,
}

impl Connection {
    pub(crate) fn new(id: u64, accepted: Accepted, budget: &Budget, now: Instant) -> Connection {
        let Accepted { stream, peer, protocols, listener_tag } = accepted;
        Connection {
            id,
            stream,
            protocol: Protocol::Unknown,
            out: BytesMut::new(),
            flags: Flags { readable: true, ..Flags::default() },
            stalled: Input::default(),
            charge: budget.charge(0),
            stall: StallDetector::new(now),
            peer,
            protocols,
            listener_tag,
            tail: BytesMut::new(),
            since: now,
        }
    }

    pub(crate) fn peer(&self) -> Option<SocketAddr> {
        self.peer
    }

    /// Keeps the account of what is held for the peer.
    pub(crate) fn update_charge(&mut self) {
        let incomplete = match &self.protocol {
            Protocol::Grpc(session) => session.buffered_bytes(),
            Protocol::Http(exchange) => exchange.buffered_bytes(),
            Protocol::Unknown | Protocol::Lingering => 0,
        };
        let buffered_bytes = self.out.len() + self.tail.len() + incomplete;
        let steps = buffered_bytes - buffered_bytes % CHARGE_STEP_BYTES;
        if steps != self.charge.bytes() {
            self.charge.set(steps);
        }
    }

    /// Nothing is to be read or handled until output has left: what the peer asks for, it has to read.
    pub(crate) fn full(&self, limits: &Limits) -> bool {
        self.out.len() > limits.output_bytes_max
    }

    /// There is something to read or to handle, and it may be.
    pub(crate) fn due(&self, limits: &Limits) -> bool {
        !self.full(limits) && (self.flags.stalled || self.flags.readable && !self.pipelined())
    }

    /// The next HTTP/1.1 requests wait for the answer to the one before.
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
            return self.sniff(cx);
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

    /// Goes on with what waited for output to leave, or for an answer to the request before.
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

    fn sniff(&mut self, cx: &mut Context) {
        let length = self.tail.len().min(PREFACE.len());
        // Who agrees on HTTP/2 by TLS has it for all he asks.
        let secure = self.stream.is_secure();
        let http2 = (self.protocols != Protocols::Http || secure) && self.tail[..length] == PREFACE[..length];
        if http2 && length < PREFACE.len() {
            return;
        }
        if http2 {
            let input = std::mem::take(&mut self.tail).freeze().slice(PREFACE.len()..);
            self.stream.set_user_timeout(cx.limits.keepalive_timeout);
            let plain_http = match self.protocols {
                Protocols::Both if secure => Beside::Others,
                Protocols::Http => Beside::Everything,
                Protocols::Both | Protocols::Grpc => Beside::Nothing,
            };
            let mut session = Session::new(cx.limits, cx.counts.clone(), plain_http, cx.now, &mut self.out);
            session.origin = self.origin(cx.limits);
            self.protocol = Protocol::Grpc(Box::new(session));
            return self.grpc(Input::new(input), cx);
        }
        if self.protocols == Protocols::Grpc || self.stream.agreed_on_http2() {
            self.flags.dead = true;
            return;
        }
        self.protocol = Protocol::Http(Box::new(Exchange::new(
            cx.limits.message_bytes_max * HTTP_BODY_FACTOR,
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
            Ok(()) => {
                self.tail.extend_from_slice(input.rest());
                session.pump(self.id, &mut self.out, cx.events);
            }
            Err(fatal) => {
                log::debug!(peer:? = self.peer, code:? = fatal.code, reason = fatal.reason; "HTTP/2 error");
                session.abandon(self.id, cx.events);
                self.close_soon(cx.now);
            }
        }
    }

    fn http(&mut self, cx: &mut Context) {
        let Protocol::Http(exchange) = &mut self.protocol else { return };
        let id = CallId { connection: self.id, stream: 0 };
        let has_request = exchange.has_request();
        let mut progress = exchange.receive(&mut self.tail, &mut self.out);
        if exchange.buffered_bytes() > CHARGE_STEP_BYTES && cx.limits.budget.left() == 0 {
            progress = exchange.refuse(503, &mut self.out);
        }
        match progress {
            Progress::Wait => {}
            Progress::Close => {
                cx.events.extend(has_request.then_some(Event::Gone { id }));
                self.close_soon(cx.now);
            }
            Progress::Request(request) => {
                self.since = cx.now;
                let open = exchange.has_open_body();
                let origin = self.origin(cx.limits);
                cx.events.push(Event::Http { id, origin, request, open });
            }
            Progress::Bytes { bytes, end } => cx.events.push(Event::HttpBody { id, bytes, end }),
        }
    }

    fn origin(&self, limits: &Limits) -> Origin {
        let named = self.stream.common_name().filter(|_| limits.certificates_name_clients);
        Origin { door: self.listener_tag, secure: self.stream.is_secure(), common_name: named.map(Arc::from) }
    }

    /// To be ended once the output is written; nothing is read any more.
    fn close_soon(&mut self, now: Instant) {
        self.flags.closing = true;
        self.tail = BytesMut::new();
        self.since = now;
    }

    /// The peer has closed its side. What it asked is answered nevertheless, unless whoever answers gives it up.
    pub(crate) fn end_of_input(&mut self, events: &mut Vec<Event>) -> Disposition {
        self.flags.readable = false;
        match &mut self.protocol {
            Protocol::Http(exchange)
                if exchange.has_request() && !exchange.streaming() && !exchange.has_open_body() =>
            {
                exchange.close_after();
                self.flags.hangup = false;
                let id = CallId { connection: self.id, stream: 0 };
                events.push(Event::HttpBody { id, bytes: Bytes::new(), end: true });
                Disposition::Keep
            }
            _ => Disposition::Close,
        }
    }

    /// Nothing is left to do but to write the output.
    pub(crate) fn finished(&self) -> bool {
        match &self.protocol {
            Protocol::Grpc(session) => session.drained(),
            Protocol::Http(exchange) => exchange.closed(),
            Protocol::Unknown | Protocol::Lingering => false,
        }
    }

    /// All is said: the peer reads the end after our last byte.
    pub(crate) fn linger(&mut self, now: Instant) -> Disposition {
        self.flags.closing = false;
        self.protocol = Protocol::Lingering;
        self.tail = BytesMut::new();
        self.since = now;
        match self.stream.end_output() {
            Ok(()) => Disposition::Keep,
            Err(_) => Disposition::Close,
        }
    }

    fn unsent_bytes(&self) -> usize {
        self.out.len() + if let Protocol::Grpc(session) = &self.protocol { session.queued() } else { 0 }
    }

    /// Since when the peer has not read, and how much output its full socket or window holds up, if that is worth freeing.
    pub(crate) fn blocked_output(&self) -> Option<(Instant, usize)> {
        let (bytes, waits_for_peer) = (self.unsent_bytes(), self.flags.blocked || self.out.is_empty());
        (waits_for_peer && bytes >= CHARGE_STEP_BYTES).then(|| (self.stall.since(), bytes))
    }

    pub(crate) fn log_eviction(&self) {
        let bytes = self.unsent_bytes();
        log::warn!(peer:? = self.peer, bytes; "memory for clients is short; closed one that does not read");
    }

    /// The periodic look at the clock.
    pub(crate) fn tick(&mut self, limits: &Limits, now: Instant) -> Disposition {
        let urgent = limits.budget.is_overdrawn() && self.blocked_output().is_some();
        let timeout = if urgent { OVERDRAWN_STALL_TIMEOUT } else { limits.stall_timeout };
        if self.stall.is_stalled(self.unsent_bytes() > 0, timeout, now) && limits.budget.is_short() {
            self.log_eviction();
            return Disposition::Close;
        }
        let age = now.saturating_duration_since(self.since);
        let late = match &mut self.protocol {
            _ if self.flags.closing => age >= FINAL_FLUSH_TIMEOUT,
            Protocol::Grpc(session) => session.tick(now, &mut self.out) == Keepalive::Dead,
            Protocol::Unknown => age >= REQUEST_TIMEOUT,
            Protocol::Http(exchange) => {
                let begun = exchange.in_body() || !exchange.has_request() && !self.tail.is_empty();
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

    /// Calls and exchanges not yet over.
    pub(crate) fn calls(&self) -> usize {
        match &self.protocol {
            Protocol::Grpc(session) => session.calls(),
            Protocol::Http(exchange) => usize::from(exchange.has_request()),
            Protocol::Unknown | Protocol::Lingering => 0,
        }
    }

    /// Reports what the connection's end does to its calls.
    pub(crate) fn abandon(&mut self, events: &mut Vec<Event>) {
        match &mut self.protocol {
            Protocol::Grpc(session) => session.abandon(self.id, events),
            Protocol::Http(exchange) if exchange.has_request() => {
                events.push(Event::Gone { id: CallId { connection: self.id, stream: 0 } });
            }
            Protocol::Http(_) | Protocol::Unknown | Protocol::Lingering => {}
        }
    }
}
