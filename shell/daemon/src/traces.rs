//! Traces calls for `/debug/requests` and for export to an OTLP collector.
//!
//! The main loop neither blocks nor decodes messages for tracing: once per turn, the [`Tracer`] passes its events to a
//! thread that does the work. While too many calls are traced or too many events are pending, new calls are not traced.
//! If both the page and the export are disabled, there is no tracer and no thread.

mod context;
mod operation;
mod pages;
mod spans;
mod thread;

use crate::{
    web::http::{Deferred, Headers},
    workers::stages::ResultSender,
};
use call::{Budget, CallId, Charge, Event, HttpRequest, Metadata, Outbox, ResponsePart, Status, code};
use config::Config;
use context::{Context, Sampler};
use proto::method::Rpc;
use std::{
    collections::HashSet,
    io, mem,
    net::SocketAddr,
    sync::mpsc::{SyncSender, TrySendError},
    thread::JoinHandle,
    time::{Duration, SystemTime},
};

/// Limit on calls traced at the same time.
const TRACED_MAX: usize = 16_384;
/// Limit on events not yet passed to the tracing thread. At the limit, new calls and stream messages are not traced.
/// The end of a traced call is always recorded.
const PENDING_MAX: usize = 4096;
/// Capacity of the channel to the tracing thread, in batches. A batch holds the events of a turn of the main loop.
const TURNS_MAX: usize = 64;
/// Unary responses of up to this many bytes are copied into their trace event, so that a span can show the ID of a
/// granted lease.
const SHORT_RESPONSE_BYTES: usize = 64;

/// An event of one call.
#[derive(Debug)]
struct TraceEvent {
    id: CallId,
    at: SystemTime,
    kind: EventKind,
}

#[derive(Debug)]
enum EventKind {
    Started(Box<Started>),
    /// A message on a client stream.
    Received(Message),
    /// A message of a streaming response, with its size in bytes.
    Sent(usize),
    /// The end of a unary response. `bytes` is the size of the response, or of its last chunk if it is chunked.
    /// `response` is a copy of the response; it is empty for a chunked one and beyond [`SHORT_RESPONSE_BYTES`].
    Responded {
        bytes: usize,
        response: Vec<u8>,
    },
    /// The end of a stream, or an error.
    Ended(Option<Box<Status>>),
    /// A request for a debug page.
    Page(Deferred, Headers, Box<HttpRequest>),
}

#[derive(Debug)]
struct Started {
    rpc: Rpc,
    peer: Option<SocketAddr>,
    timeout: Option<Duration>,
    /// `None` if the call is not sampled.
    context: Option<Context>,
    request: Option<Message>,
}

/// A request message. `body` is `None` if the memory budget could not cover it.
#[derive(Debug)]
struct Message {
    bytes: usize,
    body: Option<(bytes::Bytes, Charge)>,
}

/// Collects trace events on the main loop.
#[derive(Debug)]
pub struct Tracer {
    /// True if every call is traced, for `/debug/requests`.
    all: bool,
    sampler: Option<Sampler>,
    traced: HashSet<CallId>,
    pending: Vec<TraceEvent>,
    sender: SyncSender<Vec<TraceEvent>>,
    thread: JoinHandle<()>,
    budget: Budget,
}

impl Tracer {
    /// Returns `None` if both tracing and `/debug/requests` are disabled.
    pub fn start(config: &Config, budget: &Budget, to_main: &ResultSender) -> io::Result<Option<Tracer>> {
        if config.tracing.is_none() && !config.http.requests {
            return Ok(None);
        }

        let (sender, thread) = thread::start(config, to_main, TURNS_MAX)?;
        Ok(Some(Tracer {
            all: config.http.requests,
            sampler: config.tracing.as_ref().map(|tracing| Sampler::new(tracing.samples_per_million)),
            traced: HashSet::default(),
            pending: Vec::new(),
            sender,
            thread,
            budget: budget.clone(),
        }))
    }

    /// Waits until the remaining spans are exported or their export times out.
    pub fn stop(self) {
        let _ = self.sender.send(self.pending);
        drop(self.sender);
        let _ = self.thread.join();
    }

    /// Records an event from a client.
    pub fn record_event(&mut self, event: &Event) {
        match event {
            Event::Call { id, method, metadata, body } => self.started(*id, *method, metadata, Some(body)),
            Event::Open { id, method, metadata } => self.started(*id, *method, metadata, None),
            Event::Message { id, body } if self.traced.contains(id) && self.has_room() => {
                let message = self.retain_message(body);
                self.push(*id, EventKind::Received(message));
            }
            Event::Closed { id } if self.traced.remove(id) => {
                let cancelled = Status { code: code::CANCELLED, message: "context canceled".to_owned() };
                self.push(*id, EventKind::Ended(Some(Box::new(cancelled))));
            }
            _ => {}
        }
    }

    fn started(&mut self, id: CallId, method: usize, metadata: &Metadata, body: Option<&bytes::Bytes>) {
        if !self.has_room() {
            return;
        }

        let context = self.sampler.as_mut().and_then(|sampler| sampler.sample(&metadata.headers));
        if context.is_none() && !self.all {
            return;
        }

        self.traced.insert(id);
        let request = body.map(|body| self.retain_message(body));
        let rpc = Rpc::ALL[method];
        let started = Started { rpc, peer: metadata.peer, timeout: metadata.timeout, context, request };
        self.push(id, EventKind::Started(Box::new(started)));
    }

    fn has_room(&self) -> bool {
        self.pending.len() < PENDING_MAX && self.traced.len() < TRACED_MAX
    }

    fn retain_message(&self, body: &bytes::Bytes) -> Message {
        let charge = self.budget.try_charge(body.len());
        Message { bytes: body.len(), body: charge.map(|charge| (body.clone(), charge)) }
    }

    fn push(&mut self, id: CallId, kind: EventKind) {
        self.pending.push(TraceEvent { id, at: SystemTime::now(), kind });
    }

    /// Passes a request for a debug page to the thread, which responds to it.
    pub fn page(&mut self, id: CallId, page: Deferred, headers: Headers, request: HttpRequest) {
        self.push(id, EventKind::Page(page, headers, Box::new(request)));
    }

    /// Records the responses in the outbox, and sends the turn's events to the thread.
    pub fn record_responses(&mut self, outbox: &mut Outbox) {
        for batch in outbox.batches_mut() {
            if self.traced.is_empty() {
                break;
            }

            batch.each(|id, part, message| {
                if !self.traced.contains(&id) {
                    return;
                }

                let kind = match part {
                    ResponsePart::Chunk { len, remaining: 0, .. } => {
                        EventKind::Responded { bytes: *len, response: Vec::new() }
                    }
                    ResponsePart::Message { len } | ResponsePart::Chunk { len, .. }
                        if self.pending.len() < PENDING_MAX =>
                    {
                        EventKind::Sent(*len)
                    }
                    ResponsePart::Head { len, remaining, .. } if self.pending.len() < PENDING_MAX => {
                        EventKind::Sent(len + remaining)
                    }
                    ResponsePart::Reply { len } => {
                        let response =
                            if *len <= SHORT_RESPONSE_BYTES { message.to_vec() } else { Vec::new() };
                        EventKind::Responded { bytes: *len, response }
                    }
                    ResponsePart::Finish => EventKind::Ended(None),
                    ResponsePart::Fail(status) => EventKind::Ended(Some(status.clone())),
                    _ => return,
                };

                if !matches!(kind, EventKind::Sent(_)) {
                    self.traced.remove(&id);
                }
                self.pending.push(TraceEvent { id, at: SystemTime::now(), kind });
            });
        }

        if self.pending.is_empty() {
            return;
        }
        // The main loop must not block. If the channel is full, the events wait for the next turn.
        if let Err(TrySendError::Full(events)) = self.sender.try_send(mem::take(&mut self.pending)) {
            self.pending = events;
        }
    }
}
