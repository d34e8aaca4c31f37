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
    host::stages::Signal,
    web::http::{Headers, Later},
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
const FOLLOWED_MAX: usize = 16_384;
/// News that may wait for the thread; beyond that, only ends are told.
const WAITING_MAX: usize = 4096;
/// Turns' news on their way to the thread.
const TURNS_MAX: usize = 64;
/// Answers up to this length are told whole.
const SHORT_ANSWER_BYTES: usize = 64;

/// Something about one call.
#[derive(Debug)]
struct News {
    id: CallId,
    at: SystemTime,
    what: What,
}

#[derive(Debug)]
enum What {
    Begun(Box<Begun>),
    /// A further message of the client.
    Asked(Message),
    /// A message of a streaming response, so long.
    Sent(usize),
    /// With the answer, if it is short.
    Answered {
        bytes: usize,
        answer: Vec<u8>,
    },
    /// After messages, or with an error.
    Ended(Option<Box<Status>>),
    /// Somebody wants to see a page.
    Page(Later, Headers, Box<HttpRequest>),
}

#[derive(Debug)]
struct Begun {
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
pub struct Follower {
    methods: Vec<call::Method>,
    /// Follow all calls, for the pages.
    all: bool,
    sampler: Option<Sampler>,
    followed: FxHashSet<CallId>,
    waiting: Vec<News>,
    told: SyncSender<Vec<News>>,
    thread: JoinHandle<()>,
    budget: Budget,
}

impl Follower {
    /// `None` if nobody looks.
    pub fn start(config: &Config, budget: &Budget, signal: &Signal) -> io::Result<Option<Follower>> {
        if config.tracing.is_none() && !config.http.requests {
            return Ok(None);
        }
        let (told, thread) = thread::start(config, signal, TURNS_MAX)?;
        Ok(Some(Follower {
            methods: api::table(),
            all: config.http.requests,
            sampler: config.tracing.as_ref().map(|tracing| Sampler::new(tracing.samples_per_million)),
            followed: FxHashSet::default(),
            waiting: Vec::new(),
            told,
            thread,
            budget: budget.clone(),
        }))
    }

    /// Waits until what there is has left, or the collector has had its time.
    pub fn stop(self) {
        let _ = self.told.send(self.waiting);
        drop(self.told);
        let _ = self.thread.join();
    }

    /// What the network has heard.
    pub fn heard(&mut self, event: &Event) {
        match event {
            Event::Call { id, method, metadata, body } => self.begun(*id, *method, metadata, Some(body)),
            Event::Open { id, method, metadata } => self.begun(*id, *method, metadata, None),
            Event::Message { id, body } if self.followed.contains(id) && self.has_room() => {
                let message = self.hold(body);
                self.tell(*id, What::Asked(message));
            }
            Event::Gone { id } if self.followed.remove(id) => {
                let cancelled = Status { code: code::CANCELLED, message: "context canceled".to_owned() };
                self.tell(*id, What::Ended(Some(Box::new(cancelled))));
            }
            _ => {}
        }
    }

    fn begun(&mut self, id: CallId, method: usize, metadata: &Metadata, body: Option<&bytes::Bytes>) {
        if !self.has_room() {
            return;
        }
        let context = self.sampler.as_mut().and_then(|sampler| sampler.sample(&metadata.headers));
        if context.is_none() && !self.all {
            return;
        }
        self.followed.insert(id);
        let request = body.map(|body| self.hold(body));
        let path = self.methods[method].path;
        let begun = Begun { path, peer: metadata.peer, timeout: metadata.timeout, context, request };
        self.tell(id, What::Begun(Box::new(begun)));
    }

    fn has_room(&self) -> bool {
        self.waiting.len() < WAITING_MAX && self.followed.len() < FOLLOWED_MAX
    }

    fn hold(&self, body: &bytes::Bytes) -> Message {
        let charge = self.budget.try_charge(body.len());
        Message { bytes: body.len(), body: charge.map(|charge| (body.clone(), charge)) }
    }

    fn tell(&mut self, id: CallId, what: What) {
        self.waiting.push(News { id, at: SystemTime::now(), what });
    }

    /// Somebody wants to see a page: the thread answers.
    pub fn page(&mut self, id: CallId, page: Later, headers: Headers, request: HttpRequest) {
        self.tell(id, What::Page(page, headers, Box::new(request)));
    }

    /// The turn is over, and this is said to clients.
    pub fn said(&mut self, outbox: &mut Outbox) {
        for batch in outbox.batches_mut() {
            if self.followed.is_empty() {
                break;
            }
            batch.each(|id, word, message| {
                let what = match word {
                    _ if !self.followed.contains(&id) => return,
                    Word::Piece { len, remaining: 0 } => What::Answered { bytes: *len, answer: Vec::new() },
                    Word::Message { len } | Word::Piece { len, .. } if self.waiting.len() < WAITING_MAX => {
                        What::Sent(*len)
                    }
                    Word::Reply { len } => {
                        let answer = if *len <= SHORT_ANSWER_BYTES { message.to_vec() } else { Vec::new() };
                        What::Answered { bytes: *len, answer }
                    }
                    Word::Finish => What::Ended(None),
                    Word::Fail(status) => What::Ended(Some(status.clone())),
                    _ => return,
                };
                if !matches!(what, What::Sent(_)) {
                    self.followed.remove(&id);
                }
                self.waiting.push(News { id, at: SystemTime::now(), what });
            });
        }
        if self.waiting.is_empty() {
            return;
        }
        if let Err(TrySendError::Full(news)) = self.told.try_send(mem::take(&mut self.waiting)) {
            self.waiting = news;
        }
    }
}
