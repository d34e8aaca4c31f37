//! HTTP/1.1 without I/O, for the endpoints beside gRPC: one request at a time, pipelined ones wait their turn.
//!
//! Bodies are whole, below a bound, except those of streams in both directions.
//! A connection may leave HTTP when a request has asked for that.

use crate::{HttpRequest, HttpResponse, sent_bytes::SentBytes};
use bytes::{Bytes, BytesMut};
use link::http1::{
    Body, Broken, Framing, Manner, RequestHead, in_words, put_response, put_response_head, request_head,
};

/// What the bytes at hand amount to.
#[derive(Debug)]
pub(crate) enum Progress {
    /// More bytes are needed, or the answer to the request at hand.
    Wait,
    Request(HttpRequest),
    /// More of an open request's body, or bytes on a connection that has left HTTP.
    Bytes {
        bytes: Bytes,
        end: bool,
    },
    /// The connection is to be closed once the output is written; an error may be in it.
    Close,
}

#[derive(Debug)]
enum State {
    Idle,
    Body {
        head: RequestHead,
        body: Body,
        bytes: BytesMut,
    },
    /// With the caller.
    AwaitingResponse(Manner),
    /// The answer has begun.
    Streaming(Manner),
    /// No HTTP any more: bytes go both ways as they are.
    Tunnel,
    Closed,
}

#[derive(Debug)]
pub(crate) struct Exchange {
    state: State,
    body_bytes_max: usize,
    streaming_paths: &'static [&'static str],
    /// The rest of the body of a request that was handed over before it was whole.
    open_body: Option<Body>,
    /// Of an answer in parts.
    sent_bytes: SentBytes,
}

impl Exchange {
    pub(crate) fn new(body_bytes_max: usize, streaming_paths: &'static [&'static str]) -> Exchange {
        Exchange {
            state: State::Idle,
            body_bytes_max,
            streaming_paths,
            open_body: None,
            sent_bytes: SentBytes::default(),
        }
    }

    /// A request waits for its answer.
    pub(crate) fn has_request(&self) -> bool {
        matches!(self.state, State::AwaitingResponse(_) | State::Streaming(_) | State::Tunnel)
    }

    pub(crate) fn streaming(&self) -> bool {
        matches!(self.state, State::Streaming(_) | State::Tunnel)
    }

    /// So much output is not written yet. Gives what has left of an answer in parts, if it is to be told.
    pub(crate) fn report_sent(&mut self, waiting: usize) -> Option<usize> {
        self.sent_bytes.report(waiting)
    }

    pub(crate) fn has_open_body(&self) -> bool {
        self.open_body.is_some()
    }

    /// Part of a request has come.
    pub(crate) fn in_body(&self) -> bool {
        matches!(self.state, State::Body { .. })
    }

    /// Bytes of a body that is not whole.
    pub(crate) fn buffered_bytes(&self) -> usize {
        if let State::Body { bytes, .. } = &self.state { bytes.len() } else { 0 }
    }

    pub(crate) fn closed(&self) -> bool {
        matches!(self.state, State::Closed)
    }

    /// No further request after the one at hand.
    pub(crate) fn close_after(&mut self) {
        match &mut self.state {
            State::Idle => self.state = State::Closed,
            State::Body { head: RequestHead { manner, .. }, .. }
            | State::AwaitingResponse(manner)
            | State::Streaming(manner) => manner.close = true,
            State::Tunnel | State::Closed => {}
        }
    }

    /// Goes on with the bytes read and not yet used.
    pub(crate) fn receive(&mut self, buffer: &mut BytesMut, out: &mut BytesMut) -> Progress {
        let progress = match std::mem::replace(&mut self.state, State::Closed) {
            State::Idle => self.head(buffer, out),
            State::Body { head, body, bytes } => self.body(head, body, bytes, buffer),
            State::Closed => Ok(Progress::Close),
            State::Tunnel => {
                self.state = State::Tunnel;
                Ok(if buffer.is_empty() {
                    Progress::Wait
                } else {
                    Progress::Bytes { bytes: buffer.split().freeze(), end: false }
                })
            }
            state @ (State::AwaitingResponse(_) | State::Streaming(_)) => {
                self.state = state;
                Ok(self.continue_body(buffer))
            }
        };
        progress.unwrap_or_else(|status| self.refuse(status, out))
    }

    fn continue_body(&mut self, buffer: &mut BytesMut) -> Progress {
        let Some(body) = &mut self.open_body else { return Progress::Wait };
        let mut bytes = BytesMut::new();
        if body.advance(buffer, &mut bytes).is_err() {
            self.state = State::Closed;
            return Progress::Close;
        }
        let end = self.open_body.take_if(|body| body.is_done()).is_some();
        if bytes.is_empty() && !end { Progress::Wait } else { Progress::Bytes { bytes: bytes.freeze(), end } }
    }

    /// Ends the connection with a status instead of going on with what it sends.
    pub(crate) fn refuse(&mut self, status: u16, out: &mut BytesMut) -> Progress {
        put_response(out, &in_words(status), Manner::default().last());
        self.state = State::Closed;
        Progress::Close
    }

    /// The error is the HTTP status to answer with.
    fn head(&mut self, buffer: &mut BytesMut, out: &mut BytesMut) -> Result<Progress, u16> {
        let Some(head) = request_head(buffer).map_err(Broken::status)? else {
            self.state = State::Idle;
            return Ok(Progress::Wait);
        };
        if !head.has_valid_host() {
            return Err(400);
        }
        if matches!(head.framing, Framing::Length(length) if length > self.body_bytes_max as u64) {
            return Err(413);
        }
        let body = Body::new(head.framing);
        if head.expects_continue && buffer.is_empty() && !body.is_done() {
            out.extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
        }
        self.body(head, body, BytesMut::new(), buffer)
    }

    fn body(
        &mut self,
        head: RequestHead,
        mut body: Body,
        mut bytes: BytesMut,
        buffer: &mut BytesMut,
    ) -> Result<Progress, u16> {
        let result = body.advance(buffer, &mut bytes);
        if bytes.len() > self.body_bytes_max {
            return Err(413);
        }
        result.map_err(|_| 400u16)?;
        if !body.is_done() {
            // Any other body is just slow to arrive, and its client expects to use the connection again.
            let may_be_endless = head.framing == Framing::Chunked || head.manner.close;
            if !may_be_endless || !self.streaming_paths.contains(&head.path.as_str()) {
                self.state = State::Body { head, body, bytes };
                return Ok(Progress::Wait);
            }
            self.open_body = Some(body);
        }
        self.state = State::AwaitingResponse(head.manner);
        Ok(Progress::Request(head.into_request(bytes.freeze())))
    }

    /// Answers the request at hand; without one, nothing happens.
    pub(crate) fn reply(&mut self, response: &HttpResponse, out: &mut BytesMut) {
        if let State::AwaitingResponse(manner) = self.state {
            let manner = if self.has_open_body() { manner.last() } else { manner };
            put_response(out, response, manner);
            self.state = if manner.close { State::Closed } else { State::Idle };
        }
    }

    /// Begins an answer in parts. `response.body` is its first part.
    pub(crate) fn open(&mut self, response: &HttpResponse, out: &mut BytesMut) {
        if let State::AwaitingResponse(manner) = self.state {
            let framing = if manner.old { Framing::UntilClose } else { Framing::Chunked };
            put_response_head(out, response.status, &response.headers, manner, framing);
            (self.state, self.sent_bytes) = (State::Streaming(manner), SentBytes::default());
            self.send(&response.body, out);
        }
    }

    /// Leaves HTTP with this answer.
    pub(crate) fn upgrade(&mut self, response: &HttpResponse, out: &mut BytesMut) {
        if let State::AwaitingResponse(_) = self.state {
            let manner = Manner::default();
            put_response_head(out, response.status, &response.headers, manner, Framing::UntilClose);
            (self.state, self.sent_bytes) = (State::Tunnel, SentBytes::default());
        }
    }

    pub(crate) fn send(&mut self, part: &[u8], out: &mut BytesMut) {
        let manner = match self.state {
            State::Streaming(manner) => Some(manner),
            State::Tunnel => None,
            _ => return,
        };
        if part.is_empty() || manner.is_some_and(|manner| manner.head_only) {
            return;
        }
        self.sent_bytes.sent(part.len());
        if manner.is_none_or(|manner| manner.old) {
            out.extend_from_slice(part);
            return;
        }
        out.extend_from_slice(format!("{:x}\r\n", part.len()).as_bytes());
        out.extend_from_slice(part);
        out.extend_from_slice(b"\r\n");
    }

    pub(crate) fn finish(&mut self, out: &mut BytesMut) {
        if let State::Tunnel = self.state {
            self.state = State::Closed;
        }
        let State::Streaming(manner) = self.state else { return };
        if !manner.old && !manner.head_only {
            out.extend_from_slice(b"0\r\n\r\n");
        }
        self.state =
            if manner.close || manner.old || self.has_open_body() { State::Closed } else { State::Idle };
    }
}
