//! Calls as they come and go, for who looks into a running member: the page `/debug/requests`, and spans for a collector.
//!
//! The loop never waits for it and never looks into a message for it: a [`Follower`] hands over what was heard and said, once
//! a turn, to a thread that does the rest. Calls that there is no room for are not followed. Where nobody looks, there is no
//! follower and no thread.

mod collector;
mod context;
pub mod messages;
mod operation;
mod pages;
mod spans;
mod thread;

use crate::{
    config::Config,
    host::stages::ResultSender,
    web::http::{Deferred, Headers},
};
use call::{Budget, CallId, Charge, Event, HttpRequest, Metadata, Outbox, Status, Word, code};
use context::{Context, Sampler};
use rustc_hash::FxHashSet;
use std::{
    io, mem,
    net::SocketAddr,
    sync::mpsc::{SyncSender, TrySendError},
    thread::JoinHandle,
    time::{Duration, SystemTime},
};

/// Calls followed at the same time.
const TRACED_MAX: usize = 16_384;
/// News that may wait for the thread; beyond that, only ends are told.
const PENDING_MAX: usize = 4096;
/// Turns' news on their way to the thread.
const TURNS_MAX: usize = 64;
/// Answers up to this length are told whole.
const SHORT_RESPONSE_BYTES: usize = 64;

/// Something about one call.
#[derive(Debug)]
struct TraceEvent {
    id: CallId,
    at: SystemTime,
    kind: EventKind,
}

#[derive(Debug)]
enum EventKind {
    Started(Box<Started>),
    /// A further message of the client.
    Received(Message),
    /// A message of a streaming response, so long.
    Sent(usize),
    /// With the answer, if it is short.
    Responded {
        bytes: usize,
        response: Vec<u8>,
    },
    /// After messages, or with an error.
    Ended(Option<Box<Status>>),
    /// Somebody wants to see a page.
    Page(Deferred, Headers, Box<HttpRequest>),
}

#[derive(Debug)]
struct Started {
    path: &'static str,
    peer: Option<SocketAddr>,
    timeout: Option<Duration>,
    /// If it belongs to a trace that is exported.
    context: Option<Context>,
    request: Option<Message>,
}

/// A request's message, if there was memory left for it.
#[derive(Debug)]
struct Message {
    bytes: usize,
    body: Option<(bytes::Bytes, Charge)>,
}

/// The loop's side.
#[derive(Debug)]
pub struct Tracer {
    methods: Vec<call::Method>,
    /// Follow all calls, for the pages.
    all: bool,
    sampler: Option<Sampler>,
    traced: FxHashSet<CallId>,
    pending: Vec<TraceEvent>,
    sender: SyncSender<Vec<TraceEvent>>,
    thread: JoinHandle<()>,
    budget: Budget,
}

impl Tracer {
    /// `None` if nobody looks.
    pub fn start(config: &Config, budget: &Budget, to_main: &ResultSender) -> io::Result<Option<Tracer>> {
        if config.tracing.is_none() && !config.http.requests {
            return Ok(None);
        }
        let (sender, thread) = thread::start(config, to_main, TURNS_MAX)?;
        Ok(Some(Tracer {
            methods: api::table(),
            all: config.http.requests,
            sampler: config.tracing.as_ref().map(|tracing| Sampler::new(tracing.samples_per_million)),
            traced: FxHashSet::default(),
            pending: Vec::new(),
            sender,
            thread,
            budget: budget.clone(),
        }))
    }

    /// Waits until what there is has left, or the collector has had its time.
    pub fn stop(self) {
        let _ = self.sender.send(self.pending);
        drop(self.sender);
        let _ = self.thread.join();
    }

    /// What the network has heard.
    pub fn record_event(&mut self, event: &Event) {
        match event {
            Event::Call { id, method, metadata, body } => self.started(*id, *method, metadata, Some(body)),
            Event::Open { id, method, metadata } => self.started(*id, *method, metadata, None),
            Event::Message { id, body } if self.traced.contains(id) && self.has_room() => {
                let message = self.retain_message(body);
                self.push(*id, EventKind::Received(message));
            }
            Event::Gone { id } if self.traced.remove(id) => {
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
        let path = self.methods[method].path;
        let started = Started { path, peer: metadata.peer, timeout: metadata.timeout, context, request };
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

    /// Somebody wants to see a page: the thread answers.
    pub fn page(&mut self, id: CallId, page: Deferred, headers: Headers, request: HttpRequest) {
        self.push(id, EventKind::Page(page, headers, Box::new(request)));
    }

    /// The turn is over, and this is said to clients.
    pub fn record_responses(&mut self, outbox: &mut Outbox) {
        for batch in outbox.batches_mut() {
            if self.traced.is_empty() {
                break;
            }
            batch.each(|id, word, message| {
                let kind = match word {
                    _ if !self.traced.contains(&id) => return,
                    Word::Piece { len, remaining: 0 } => {
                        EventKind::Responded { bytes: *len, response: Vec::new() }
                    }
                    Word::Message { len } | Word::Piece { len, .. } if self.pending.len() < PENDING_MAX => {
                        EventKind::Sent(*len)
                    }
                    Word::Reply { len } => {
                        let response =
                            if *len <= SHORT_RESPONSE_BYTES { message.to_vec() } else { Vec::new() };
                        EventKind::Responded { bytes: *len, response }
                    }
                    Word::Finish => EventKind::Ended(None),
                    Word::Fail(status) => EventKind::Ended(Some(status.clone())),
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
        if let Err(TrySendError::Full(events)) = self.sender.try_send(mem::take(&mut self.pending)) {
            self.pending = events;
        }
    }
}
