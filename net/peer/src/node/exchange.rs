//! The peer thread's HTTP client. A connection carries one request at a time and is then pooled for reuse.

use super::{
    connection::{Connection, ReadResult},
    context::{Context, Task},
    dial::Target,
    pipeline::Post,
    probe::Probe,
    request::PendingRequest,
    role::{CloseReason, Role},
};
use crate::{Answer, RequestError, endpoint::Endpoint};
use bytes::{Bytes, BytesMut};
use link::http1::{Body, Broken, ResponseHead, response_head};
use std::{
    collections::HashMap,
    fmt,
    time::{Duration, Instant},
};

/// Limit on idle connections for one URL.
const IDLE_MAX: usize = 64;
/// An idle connection is closed after this time, before a Go member closes it at 5 s.
const IDLE_TIMEOUT: Duration = Duration::from_millis(4500);

/// One request to one URL, and the limits on its response.
#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) purpose: Purpose,
    pub(super) endpoint: Endpoint,
    /// The encoded head and body.
    pub(super) request: Bytes,
    pub(super) response_bytes_max: usize,
    pub(super) deadline: Instant,
    /// If false, the server may stay silent until `deadline`.
    pub(super) uses_read_timeout: bool,
}

/// Selects the component that receives the result of an exchange.
#[derive(Debug)]
pub(super) enum Purpose {
    Post(Post),
    Probe(Probe),
    Request(Box<PendingRequest>),
    MemberLookup,
}

/// The state of a connection with an exchange in flight.
#[derive(Debug)]
pub(super) struct Requesting {
    exchange: Exchange,
    /// True if the connection came from the idle pool.
    reused: bool,
    state: State,
}

#[derive(Debug)]
enum State {
    Head,
    Body { head: ResponseHead, body: Body, bytes: BytesMut },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ExchangeError {
    TimedOut,
    TooLarge,
    Error(String),
}

impl fmt::Display for ExchangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ExchangeError::TimedOut => "i/o timeout",
            ExchangeError::TooLarge => "http: response body too large",
            ExchangeError::Error(error) => error,
        })
    }
}

impl From<ExchangeError> for RequestError {
    fn from(error: ExchangeError) -> RequestError {
        match error {
            ExchangeError::TimedOut => RequestError::TimedOut,
            ExchangeError::TooLarge => RequestError::TooLarge,
            ExchangeError::Error(error) => RequestError::Failed(error),
        }
    }
}

#[derive(Default)]
pub(super) struct HttpClient {
    /// Keys of idle connections for each URL, the most recently used last.
    idle: HashMap<String, Vec<usize>>,
}

impl HttpClient {
    pub(super) fn start(&mut self, cx: &mut Context, exchange: Exchange) {
        match self.idle.get_mut(exchange.endpoint.url.as_str()).and_then(Vec::pop) {
            Some(key) => exchange.send(cx, key, true),
            None => exchange.dial(cx),
        }
    }

    /// Parses buffered input. Returns true if the connection still waits for the rest of the response.
    pub(super) fn on_input(
        &mut self,
        cx: &mut Context,
        key: usize,
        mut requesting: Requesting,
        read: ReadResult,
    ) -> bool {
        let connection = &mut cx.connections[key];
        if read.bytes > 0 {
            connection.deadline = Some(requesting.deadline(cx.now, cx.config.read_timeout));
        }
        let Some(result) = requesting.advance(connection, read.eof).transpose() else {
            connection.role = Role::Requesting(requesting);
            if read.eof {
                cx.close(key, CloseReason::Eof);
            }
            return !read.eof;
        };
        let drained = connection.input.is_empty() && connection.output.is_empty();
        if result.is_ok() && drained && !read.eof && !requesting.closes() {
            self.add_idle(cx, key, requesting.exchange.endpoint.url.as_str().to_owned());
        } else {
            cx.connections.discard(key);
        }
        cx.queue(Task::ExchangeDone(requesting.exchange, result));
        false
    }

    fn add_idle(&mut self, cx: &mut Context, key: usize, url: String) {
        let keys = self.idle.entry(url.clone()).or_default();
        if keys.len() >= IDLE_MAX {
            return cx.connections.discard(key);
        }
        keys.push(key);
        let connection = &mut cx.connections[key];
        connection.role = Role::Idle(url);
        connection.deadline = Some(cx.now + IDLE_TIMEOUT);
        cx.wake_at(cx.now + IDLE_TIMEOUT);
    }

    pub(super) fn remove_idle(&mut self, url: &str, key: usize) {
        if let Some(keys) = self.idle.get_mut(url) {
            keys.retain(|other| *other != key);
            if keys.is_empty() {
                self.idle.remove(url);
            }
        }
    }
}

impl Exchange {
    /// Returns the member whose removal cancels this exchange.
    pub(super) fn peer(&self) -> Option<u64> {
        match &self.purpose {
            Purpose::Post(post) => Some(post.peer),
            Purpose::Probe(probe) => Some(probe.peer),
            Purpose::Request(_) | Purpose::MemberLookup => None,
        }
    }

    fn dial(self, cx: &mut Context) {
        cx.queue(Task::Dial { endpoint: self.endpoint.clone(), target: Target::Exchange(Box::new(self)) });
    }

    /// Writes the request to an established connection.
    pub(super) fn send(self, cx: &mut Context, key: usize, reused: bool) {
        let connection = &mut cx.connections[key];
        connection.output.extend_from_slice(&self.request);
        let requesting = Requesting { exchange: self, reused, state: State::Head };
        let deadline = requesting.deadline(cx.now, cx.config.read_timeout);
        connection.deadline = Some(deadline);
        connection.role = Role::Requesting(requesting);
        cx.wake_at(deadline);
        cx.flush(key);
    }
}

impl Requesting {
    pub(super) fn peer(&self) -> Option<u64> {
        self.exchange.peer()
    }

    /// Returns the time by which the server must make progress.
    pub(super) fn deadline(&self, now: Instant, read_timeout: Duration) -> Instant {
        let exchange = &self.exchange;
        if exchange.uses_read_timeout { exchange.deadline.min(now + read_timeout) } else { exchange.deadline }
    }

    /// Retries or fails an exchange whose connection closed before the response was complete.
    pub(super) fn on_closed(self, cx: &mut Context, reason: &CloseReason) {
        // The server may have closed the idle connection just as it was reused.
        let stale = self.reused && matches!(self.state, State::Head) && *reason != CloseReason::TimedOut;
        if stale && cx.now < self.exchange.deadline {
            return self.exchange.dial(cx);
        }
        let error = match reason {
            CloseReason::TimedOut => ExchangeError::TimedOut,
            CloseReason::Eof | CloseReason::Error(_) => ExchangeError::Error(reason.to_string()),
        };
        cx.queue(Task::ExchangeDone(self.exchange, Err(error)));
    }

    /// Returns the response once it is complete.
    fn advance(&mut self, connection: &mut Connection, eof: bool) -> Result<Option<Answer>, ExchangeError> {
        let convert = |error| match error {
            Broken::TooLarge => ExchangeError::TooLarge,
            Broken::Malformed | Broken::Unsupported => ExchangeError::Error(error.to_string()),
        };
        if matches!(self.state, State::Head) {
            let Some(head) = response_head(&mut connection.input).map_err(convert)? else { return Ok(None) };
            self.state = State::Body { body: head.body(), head, bytes: BytesMut::new() };
        }
        let State::Body { head, body, bytes } = &mut self.state else { unreachable!("the head was read") };
        body.advance(&mut connection.input, bytes).map_err(convert)?;
        if bytes.len() > self.exchange.response_bytes_max {
            return Err(ExchangeError::TooLarge);
        }
        let complete = body.is_done() || eof && body.ends_with_connection();
        Ok(complete.then(|| Answer {
            status: head.status,
            headers: std::mem::take(&mut head.headers),
            body: std::mem::take(bytes).freeze(),
        }))
    }

    /// True if the server closes the connection after this response.
    fn closes(&self) -> bool {
        matches!(&self.state, State::Body { head, .. } if head.close)
    }
}
