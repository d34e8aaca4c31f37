//! The peer thread's HTTP client. A connection carries one request at a time and is then pooled for reuse.

use super::{
    connection::{Connection, ReadResult},
    context::{Context, Task},
    outgoing::{Exchange, ExchangeError, Purpose, Target},
    role::{CloseReason, Requesting, ResponseState, Role},
};
use crate::ReceivedResponse;
use bytes::BytesMut;
use link::http1::{ParseError, response_head};
use proto::raftpb::MessageType;
use std::{collections::HashMap, time::Duration};
use tls::Standing;

/// Limit on idle connections for one URL.
const IDLE_MAX: usize = 64;
/// An idle connection is closed after this time, before a Go member closes it at 5 s.
const IDLE_TIMEOUT: Duration = Duration::from_millis(4500);

#[derive(Default)]
pub(super) struct HttpClient {
    /// Keys of idle connections for each URL, the most recently used last.
    idle: HashMap<String, Vec<usize>>,
}

impl HttpClient {
    pub(super) fn start(&mut self, cx: &mut Context, exchange: Exchange) {
        while let Some(key) = self.idle.get_mut(exchange.endpoint.url.as_str()).and_then(Vec::pop) {
            // A connection from before a change of the CA may lose its trust during the request.
            if cx.connections[key].socket.standing(cx.now) == Standing::Current {
                send(cx, exchange, key, true);
                return;
            }
            cx.connections.discard(key);
        }
        dial(cx, exchange);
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

        let Some(result) = advance(&mut requesting, connection, read.eof).transpose() else {
            connection.role = Role::Requesting(requesting);
            if read.eof {
                cx.close(key, CloseReason::Eof);
            }
            return !read.eof;
        };

        let drained = connection.input.is_empty() && connection.output.is_empty();
        let is_reusable = result.is_ok() && drained && !read.eof && !requesting.closes();
        if is_reusable {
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
            cx.connections.discard(key);
            return;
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

fn dial(cx: &mut Context, exchange: Exchange) {
    cx.queue(Task::Dial {
        endpoint: exchange.endpoint.clone(),
        target: Target::Exchange(Box::new(exchange)),
    });
}

/// Writes the request to an established connection.
pub(super) fn send(cx: &mut Context, exchange: Exchange, key: usize, reused: bool) {
    let connection = &mut cx.connections[key];
    connection.output.extend_from_slice(&exchange.request);

    let requesting = Requesting { exchange, reused, state: ResponseState::Head };
    let deadline = requesting.deadline(cx.now, cx.config.read_timeout);
    connection.deadline = Some(deadline);
    connection.role = Role::Requesting(requesting);

    cx.wake_at(deadline);
    cx.flush(key);
}

/// Retries or fails an exchange whose connection closed before the response was complete.
pub(super) fn on_closed(cx: &mut Context, requesting: Requesting, reason: &CloseReason) {
    // Retry on a new connection if the server may have closed the idle connection just as it was reused.
    let stale = requesting.reused
        && matches!(requesting.state, ResponseState::Head)
        && *reason != CloseReason::TimedOut;
    // Never retry a proposal. The server may have received it before the connection broke, and a second copy would make
    // the cluster apply it twice.
    let is_proposal =
        matches!(requesting.exchange.purpose, Purpose::Post(post) if post.kind == MessageType::MsgProp);
    if stale && !is_proposal && cx.now < requesting.exchange.deadline {
        dial(cx, requesting.exchange);
        return;
    }

    let error = match reason {
        CloseReason::TimedOut => ExchangeError::TimedOut,
        CloseReason::Eof | CloseReason::Refused | CloseReason::Error(_) => {
            ExchangeError::Error(reason.to_string())
        }
    };
    cx.queue(Task::ExchangeDone(requesting.exchange, Err(error)));
}

/// Returns the response once it is complete.
fn advance(
    requesting: &mut Requesting,
    connection: &mut Connection,
    eof: bool,
) -> Result<Option<ReceivedResponse>, ExchangeError> {
    let convert = |error| match error {
        ParseError::TooLarge => ExchangeError::TooLarge,
        ParseError::Malformed | ParseError::Unsupported => ExchangeError::Error(error.to_string()),
    };

    if matches!(requesting.state, ResponseState::Head) {
        let Some(head) = response_head(&mut connection.input).map_err(convert)? else { return Ok(None) };
        requesting.state = ResponseState::Body { body: head.body(), head, bytes: BytesMut::new() };
    }

    let ResponseState::Body { head, body, bytes } = &mut requesting.state else {
        unreachable!("the head was read")
    };
    body.advance(&mut connection.input, bytes).map_err(convert)?;
    if bytes.len() > requesting.exchange.response_bytes_max {
        return Err(ExchangeError::TooLarge);
    }

    let complete = body.is_done() || (eof && body.ends_with_connection());
    Ok(complete.then(|| ReceivedResponse {
        status: head.status,
        headers: std::mem::take(&mut head.headers),
        body: std::mem::take(bytes).freeze(),
    }))
}
